"""The driver of the conformance suite for `thalweg.Client`."""

import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import events
from events import emit, emit_error, emit_record, job, options, topic

import thalweg


def report(number, delivery):
    try:
        emit("written", number=number, **delivery.result()._asdict())
    except thalweg.Error as error:
        emit_error("failed", error, number=number)


def produce(client):
    with (
        client.producer(topic, **options("buffer_bytes", "delivery_timeout")) as producer,
        ThreadPoolExecutor(1) as pool,
    ):
        for number, line in enumerate(sys.stdin):
            delivery = producer.send(**events.parse_message(line))
            if job.get("bulk"):
                emit("accepted")
            else:
                pool.submit(report, number, delivery)


def handle(record):
    emit_record("began", record)
    time.sleep(events.seconds_of_work(record))
    emit_record("finished", record)


def join(client):
    consumer = client.consumer(topic, **events.consumer_options())
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    return consumer


def consume(client):
    if job.get("loop"):
        for record in join(client):
            handle(record)
    else:
        join(client).run(handle, **options("concurrency", "dead_letter"))


def transform(client):
    def copy(record, transaction):
        transaction.send(job["to"], record.value, partition=record.partition)
        handle(record)

    join(client).transform(client.transactional_producer(job["transactional_id"]), copy)


def transactions(client):
    producer = client.transactional_producer(job["group"])
    with suppress(KeyError), producer.transaction() as transaction:
        transaction.send(topic, "aborted").result()
        raise KeyError
    with producer.transaction() as transaction:
        transaction.send(topic, "committed")


def read(client):
    for record in client.read(topic, **events.read_options()):
        emit_record("record", record)


def topics(client):
    client.create_topic(topic, partitions=3, configs={"retention.ms": "3600000"})
    client.create_topic(topic, exist_ok=True)
    try:
        client.create_topic(topic)
    except thalweg.Error as error:
        events.emit_topic(client.describe_topic(topic), topic in client.list_topics(), error.code)
    client.delete_topic(topic)


def write_many(client):
    value = b"x" * job["size"]
    emit("began")
    with client.producer(topic) as producer:
        for _ in range(job["records"]):
            producer.send(value)
    emit("finished")


def read_many(client):
    consumer = join(client)
    for count, _ in enumerate(consumer, 1):
        if count == 1:
            emit("began")
        if count == job["records"]:
            emit("finished")
            consumer.stop()


def main():
    with thalweg.Client(job["addresses"]) as client:
        globals()[job["job"]](client)


events.run(main)
