"""A web service that writes an order for each request. A greenlet of each worker handles the orders."""

import os

import gevent

import thalweg

TOPIC = os.environ["TOPIC"]
client = thalweg.Client()
orders, invoices = client.producer(TOPIC), client.producer(f"{TOPIC}-invoices")
consumer = client.consumer(TOPIC, group=TOPIC)
gevent.spawn(consumer.run, lambda record: invoices.send(record.value).result(), concurrency=2)


def application(request, respond):
    position = orders.send(request["QUERY_STRING"]).result()
    respond("200 OK", [])
    return [str(position.offset).encode()]
