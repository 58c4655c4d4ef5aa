"""Schedules two reminders, cancels one, and receives the other."""

import sys
import uuid
from datetime import timedelta

import thalweg

topic = f"reminders-{uuid.uuid4().hex[:8]}"
with thalweg.Client(sys.argv[1]) as client:
    client.create_topic(topic)
    with client.producer(topic) as producer:
        producer.send("order 17 is not paid", delay=timedelta(days=3), delay_id="order-17")
        producer.send("the tea is ready", delay=timedelta(seconds=1))

    # The customer has paid.
    print("cancelled:", client.cancel_delayed(topic, "order-17").cancelled)

    # A reader needs no change: the record appears in the topic when it is due.
    print("received:", next(client.read(topic)).text())
