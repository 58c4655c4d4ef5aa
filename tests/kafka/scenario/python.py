"""The clients for Python in the common scenario. tools/kafka_suites/scenario.py describes what each does.

python.py CLIENT BOOTSTRAP
"""

import asyncio
import itertools
import os
import sys
import threading
import time

NAME, BOOTSTRAP = sys.argv[1:]
READ, WRITTEN = os.environ["READ"].split(), os.environ["WRITTEN"].split()


def say(*words):
    os.write(1, " ".join(map(str, words)).encode() + b"\n")


def writes():
    return ((topic, f"{NAME}-{n}") for n in itertools.count() for topic in WRITTEN)


def write_for_ever(write):
    def run():
        for topic, value in writes():
            try:
                write(topic, value.encode())
                say("wrote", topic, value)
            except Exception as error:  # noqa: BLE001
                say("failed", topic, value, repr(error))
            time.sleep(1)

    threading.Thread(target=run, daemon=True).start()


def kafka_python():
    from kafka import KafkaConsumer, KafkaProducer, errors

    servers = BOOTSTRAP.split(",")
    producer = KafkaProducer(bootstrap_servers=servers)
    write_for_ever(lambda topic, value: producer.send(topic, value).get())
    consumer = KafkaConsumer(*READ, bootstrap_servers=servers, group_id=NAME, auto_offset_reset="earliest")
    while True:
        try:
            record = next(consumer)
            say("read", record.topic, record.value.decode().strip())
        except errors.KafkaConnectionError as error:
            # This client can pass on that a stopped broker has refused its connection.
            say(error)


def librdkafka(protocol):
    from confluent_kafka import Consumer, KafkaException, Producer

    producer = Producer({"bootstrap.servers": BOOTSTRAP})

    def write(topic, value):
        errors = []
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors[0]:
            raise KafkaException(errors[0])

    write_for_ever(write)
    settings = {"group.id": NAME, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "client.rack": os.environ.get("RACK", "")} | settings)
    consumer.subscribe(READ)
    while True:
        if record := consumer.poll():
            say("read", record.topic(), record.value().decode().strip()) if not record.error() else say(record.error())


async def aiokafka():
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

    async def write(producer):
        for topic, value in writes():
            try:
                await producer.send_and_wait(topic, value.encode())
                say("wrote", topic, value)
            except Exception as error:  # noqa: BLE001
                say("failed", topic, value, repr(error))
            await asyncio.sleep(1)

    async with (
        AIOKafkaProducer(bootstrap_servers=BOOTSTRAP, enable_idempotence=True) as producer,
        AIOKafkaConsumer(*READ, bootstrap_servers=BOOTSTRAP, group_id=NAME, auto_offset_reset="earliest") as consumer,
    ):
        _writing = asyncio.create_task(write(producer))
        async for record in consumer:
            say("read", record.topic, record.value.decode().strip())


def fill_table():
    """Fills a compacted topic in transactions. Each third one aborts, and most records are replaced later."""
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": NAME})
    producer.init_transactions()
    for n in range(30):
        producer.begin_transaction()
        key = f"aborted-{n}" if n % 3 == 2 else f"row-{n}" if n % 10 < 5 else "replaced"
        producer.produce("table", key.ljust(240_000), key)
        producer.flush()
        producer.produce("table", "counter", "counter")
        producer.flush()
        producer.abort_transaction() if n % 3 == 2 else producer.commit_transaction()


{
    "kafka-python": kafka_python,
    "librdkafka": lambda: librdkafka("classic"),
    "librdkafka-consumer": lambda: librdkafka("consumer"),
    "aiokafka": lambda: asyncio.run(aiokafka()),
    "fill-table": fill_table,
}[NAME]()
