"""The applications of tools/backup-drill. Each runs until it is killed.

backup_clients.py shop|grpc|kafka|worker BOOTSTRAP KAFKA_BOOTSTRAP LEDGER

THALWEG_TLS_CA_FILE and THALWEG_TOKEN_FILE name the credentials. The shop appends a line to the ledger for each
acknowledged write: the topic, the number, and the milliseconds since the Unix epoch.
"""

import io
import itertools
import json
import os
import sys
import time
from datetime import timedelta
from pathlib import Path

import confluent_kafka
import fastavro
import thalweg

ROLE, BOOTSTRAP, KAFKA_BOOTSTRAP, LEDGER = sys.argv[1:]
ORDERS_PER_SCHEMA = 20
# tools/backup-drill has these two values too.
STOCK_KEYS, DELETE_EVERY = 10, 7
# The numbers of a restarted shop differ from all earlier ones.
NUMBERS_PER_START = 1_000_000
ID_FIELD = {"name": "id", "type": "long"}
# An encoded value begins with a zero and the schema's id.
HEADER_BYTES = 5


def order_schema(number: int) -> thalweg.Schema:
    """Returns a schema that changes regularly, so that a point must have the newest versions too."""
    note = {"name": f"note{number // ORDERS_PER_SCHEMA}", "type": "string", "default": ""}
    return thalweg.Schema("avro", json.dumps({"type": "record", "name": "Order", "fields": [ID_FIELD, note]}))


def shop() -> None:
    """Writes each number to four topics, and waits for each acknowledgement before the next write."""
    first = NUMBERS_PER_START if Path(LEDGER).exists() else 0
    client = thalweg.Client(BOOTSTRAP)
    producers = {topic: client.producer(topic) for topic in ("orders", "stock", "jobs", "reminders")}
    with open(LEDGER, "a", buffering=1) as ledger:

        def write(topic: str, number: int, value: bytes | str | None, **options: object) -> None:
            producers[topic].send(value, **options).result()
            print(topic, number, time.time_ns() // 1_000_000, file=ledger)

        for number in itertools.count(first):
            order = client.encode("orders-value", {"id": number}, order_schema(number))
            write("orders", number, order, key=str(number))
            level = str(number) if number % DELETE_EVERY else None
            write("stock", number, level, key=str(number % STOCK_KEYS))
            write("jobs", number, str(number))
            write("reminders", number, str(number), delay=timedelta(seconds=1 + number % 12))
            time.sleep(0.02)


def bill_with_grpc() -> None:
    client = thalweg.Client(BOOTSTRAP)

    def bill(order: thalweg.Record, transaction: thalweg.Transaction) -> None:
        number = client.decode(order)["id"]
        transaction.send("invoices", f"{number} grpc", key=str(number))

    client.consumer("orders", group="billing").transform(client.transactional_producer("billing-grpc"), bill)


def bill_with_kafka() -> None:
    settings = {
        "bootstrap.servers": KAFKA_BOOTSTRAP,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": os.environ["THALWEG_TLS_CA_FILE"],
        "sasl.mechanism": "PLAIN",
        "sasl.username": "token",
        "sasl.password": Path(os.environ["THALWEG_TOKEN_FILE"]).read_text().strip(),
    }
    producer = confluent_kafka.Producer({**settings, "transactional.id": "billing-kafka"})
    producer.init_transactions()
    # gRPC consumers cannot join a group with the classic protocol.
    group = {"group.id": "billing", "group.protocol": "consumer"}
    offsets = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = confluent_kafka.Consumer(settings | group | offsets)
    consumer.subscribe(["orders"])
    while True:
        order = consumer.poll(1)
        if order is None:
            continue
        if order.error():
            raise confluent_kafka.KafkaException(order.error())
        # The id is the first field of all versions.
        number = fastavro.schemaless_reader(io.BytesIO(order.value()[HEADER_BYTES:]), ID_FIELD["type"])
        following = confluent_kafka.TopicPartition("orders", order.partition(), order.offset() + 1)
        producer.begin_transaction()
        producer.produce("invoices", f"{number} kafka", key=str(number))
        producer.send_offsets_to_transaction([following], consumer.consumer_group_metadata())
        # The transaction stays open for a moment, so that points often fall into one.
        producer.flush()
        time.sleep(0.02)
        producer.commit_transaction()


def worker() -> None:
    """Writes the result of each job before it accepts the job."""
    client = thalweg.Client(BOOTSTRAP)
    results = client.producer("results")

    def work(job: thalweg.Job) -> None:
        results.send(job.value).result()

    client.worker("workers", "jobs", lock=timedelta(seconds=5)).run(work, concurrency=4)


{"shop": shop, "grpc": bill_with_grpc, "kafka": bill_with_kafka, "worker": worker}[ROLE]()
