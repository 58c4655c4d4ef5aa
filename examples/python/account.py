"""An account that is stored as events. Three withdrawals compete, and the balance never falls below 0."""

import sys
import uuid
from concurrent.futures import ThreadPoolExecutor

import thalweg

topic = f"account-{uuid.uuid4().hex[:8]}"


def load(client: thalweg.Client) -> tuple[int, int]:
    """Returns the balance, and the offset after the last event."""
    balance = end = 0
    for event in client.read(topic, until_end=True):
        balance, end = balance + event.json(), event.offset + 1
    return balance, end


def withdraw(client: thalweg.Client, producer: thalweg.Producer, amount: int) -> bool:
    """Appends a withdrawal if the balance covers it."""
    while True:
        balance, end = load(client)
        if balance < amount:
            return False
        try:
            producer.send(str(-amount), expected_offset=end).result()
            return True
        except thalweg.OffsetConflict:
            continue  # Another event came first. Read again, and decide again.


with thalweg.Client(sys.argv[1]) as client, ThreadPoolExecutor() as pool:
    client.create_topic(topic, partitions=1, configs={"retention.ms": "-1"})
    producer = client.producer(topic)
    producer.send("100", expected_offset=0).result()
    accepted = sum(pool.map(lambda amount: withdraw(client, producer, amount), [40, 40, 40]))
    print(f"accepted: {accepted} of 3, balance: {load(client)[0]}")
