"""Sends messages one at a time and works through a queue, with the usual Python library of a system.

    peer_client.py SYSTEM ADDRESS QUEUE create|fill|send|work COUNT [CONCURRENCY]

It prints `began` and `finished` around the measured part, as JSON lines. All settings that are not named here are the
defaults.
"""

import asyncio
import itertools
import json
import os
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import nats  # type: ignore[import-not-found]
import pika  # type: ignore[import-untyped, import-not-found, unused-ignore]
import thalweg  # type: ignore[import-not-found]

VALUE = os.urandom(1024)


@dataclass
class Job:
    """The arguments of the program."""

    address: str
    queue: str
    action: str
    count: int
    # The most messages that a worker has without an acknowledgement.
    concurrency: int = 1


def emit(event: str) -> None:
    """Prints an event with its time."""
    print(json.dumps({"event": event, "time": time.monotonic()}), flush=True)


def job_counter(count: int) -> Callable[[], bool]:
    """Returns a function to call for each message. It emits both events, and returns true for the last message."""
    numbers = itertools.count(1)

    def count_one() -> bool:
        number = next(numbers)
        if number == 1:
            emit("began")
        if number == count:
            emit("finished")
        return number == count

    return count_one


def with_thalweg(job: Job) -> None:
    """A topic with one partition."""
    is_last = job_counter(job.count)
    with thalweg.Client(job.address) as client:
        if job.action == "create":
            client.create_topic(job.queue, partitions=1)
        elif job.action == "work":
            worker = client.worker(job.queue, job.queue)
            worker.run(lambda _: is_last() and worker.stop(), concurrency=job.concurrency)
        else:
            producer = client.producer(job.queue)
            for _ in range(job.count):
                delivery = producer.send(VALUE)
                if job.action == "send":
                    delivery.result()
                    is_last()


def with_rabbitmq(job: Job) -> None:
    """A quorum queue, with publisher confirms."""
    is_last = job_counter(job.count)
    host, _, port = job.address.partition(":")
    with pika.BlockingConnection(pika.ConnectionParameters(host, int(port))) as connection:
        channel = connection.channel()

        def declare() -> Any:
            return channel.queue_declare(job.queue, durable=True, arguments={"x-queue-type": "quorum"}).method

        declare()
        if job.action == "work":
            channel.basic_qos(prefetch_count=job.concurrency)
            for method, _, _ in channel.consume(job.queue):
                channel.basic_ack(method.delivery_tag)
                if is_last():
                    break
        elif job.action == "send":
            channel.confirm_delivery()
            for _ in range(job.count):
                channel.basic_publish("", job.queue, VALUE)
                is_last()
        elif job.action == "fill":
            for _ in range(job.count):
                channel.basic_publish("", job.queue, VALUE)
            while declare().message_count < job.count:
                time.sleep(0.05)


async def with_nats(job: Job) -> None:
    """A stream with the retention of a work queue, and a pull consumer."""
    is_last = job_counter(job.count)
    connection = await nats.connect(f"nats://{job.address}")
    streams = connection.jetstream()
    if job.action == "create":
        await streams.add_stream(name=job.queue, subjects=[job.queue], retention="workqueue")
    elif job.action == "work":
        subscription = await streams.pull_subscribe(job.queue, durable=job.queue)
        left = job.count
        while left > 0:
            for message in await subscription.fetch(min(job.concurrency, left)):
                await message.ack()
                is_last()
                left -= 1
    else:
        for _ in range(job.count):
            await streams.publish(job.queue, VALUE)
            if job.action == "send":
                is_last()
    await connection.close()


def main() -> None:
    system, address, queue, action, *numbers = sys.argv[1:]
    job = Job(address, queue, action, *map(int, numbers))
    if system == "NATS":
        asyncio.run(with_nats(job))
    else:
        {"Thalweg": with_thalweg, "RabbitMQ": with_rabbitmq}[system](job)


if __name__ == "__main__":
    main()
