"""The driver of the conformance suite for `thalweg.aio.Client`."""

import asyncio
import signal
import sys
from contextlib import suppress

import events
from events import emit, emit_error, emit_record, job, options, topic

import thalweg.aio


async def report(number, delivery):
    try:
        emit("written", number=number, **(await delivery.result())._asdict())
    except thalweg.Error as error:
        emit_error("failed", error, number=number)


async def produce(client):
    reports = []
    async with client.producer(topic, **options("buffer_bytes", "delivery_timeout")) as producer:
        while line := await asyncio.to_thread(sys.stdin.readline):
            delivery = await producer.send(**events.parse_message(line))
            if job.get("bulk"):
                emit("accepted")
            else:
                reports.append(asyncio.create_task(report(len(reports), delivery)))
        await asyncio.gather(*reports)


async def handle(record):
    emit_record("began", record)
    await asyncio.sleep(events.seconds_of_work(record))
    emit_record("finished", record)


def join(client):
    consumer = client.consumer(topic, **events.consumer_options())
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, consumer.stop)
    return consumer


async def consume(client):
    if job.get("loop"):
        async for record in join(client):
            await handle(record)
    else:
        await join(client).run(handle, **options("concurrency", "dead_letter"))


async def transform(client):
    async def copy(record, transaction):
        await transaction.send(job["to"], record.value, partition=record.partition)
        await handle(record)

    await join(client).transform(client.transactional_producer(job["transactional_id"]), copy)


async def transactions(client):
    producer = client.transactional_producer(job["group"])
    with suppress(KeyError):
        async with producer.transaction() as transaction:
            await (await transaction.send(topic, "aborted")).result()
            raise KeyError
    async with producer.transaction() as transaction:
        await transaction.send(topic, "committed")


async def read(client):
    async for record in client.read(topic, **events.read_options()):
        emit_record("record", record)


async def topics(client):
    await client.create_topic(topic, partitions=3, configs={"retention.ms": "3600000"})
    await client.create_topic(topic, exist_ok=True)
    try:
        await client.create_topic(topic)
    except thalweg.Error as error:
        events.emit_topic(await client.describe_topic(topic), topic in await client.list_topics(), error.code)
    await client.delete_topic(topic)


async def write_many(client):
    value = b"x" * job["size"]
    emit("began")
    async with client.producer(topic) as producer:
        for _ in range(job["records"]):
            await producer.send(value)
    emit("finished")


async def read_many(client):
    consumer, count = join(client), 0
    async for _ in consumer:
        count += 1
        if count == 1:
            emit("began")
        if count == job["records"]:
            emit("finished")
            consumer.stop()


async def main():
    async with thalweg.aio.Client(job["addresses"]) as client:
        await globals()[job["job"]](client)


events.run(lambda: asyncio.run(main()))
