"""Writes records, reads them back without a group, and shows an error. Uses asyncio."""

import asyncio
import sys
import uuid

import thalweg.aio


async def main(endpoint: str) -> None:
    """Works in a topic of its own."""
    topic = f"python-{uuid.uuid4().hex[:8]}"
    async with thalweg.aio.Client(endpoint) as client:
        await client.create_topic(topic, partitions=2)
        producer = client.producer(topic)
        sent = [f"event {number}" for number in range(10)]
        for number, value in enumerate(sent):
            delivery = await producer.send(value, key=f"user-{number % 3}", headers={"lang": "python"})
            print(f"sent {value}: {await delivery.result()}")

        if sorted([record.text() async for record in client.read(topic, until_end=True)]) != sent:
            sys.exit("the topic has other records than were sent")
        print(f"read {len(sent)} records")

        await client.delete_topic(topic)
        try:
            await client.producer(topic).send("too late")
            sys.exit("a deleted topic accepted a record")
        except thalweg.Error as error:
            print(f"refused: {error}; retriable: {error.retriable}")


asyncio.run(main(sys.argv[1]))
