"""The librdkafka member of the migration suite. It logs in as the programs in franz-go/main.go do.

    librdkafka.py BOOTSTRAP group NAME TOPIC...

It reads committed records until SIGTERM. If the name ends in -consumer, it has group.protocol=consumer.
"""

import importlib
import os
import signal
import sys
import threading
import time
from typing import Any

# Only the Python of `tools/tool kafka-python` has this package, so the type checker may not find it.
kafka: Any = importlib.import_module("confluent_kafka")


def commit(consumer: Any) -> None:
    """Commits the member's positions, and repeats that while the coordinator is down."""
    while True:
        try:
            consumer.commit(asynchronous=False)
            return
        except kafka.KafkaException as error:
            if error.args[0].code() == kafka.KafkaError._NO_OFFSET:
                return
            print(error, flush=True)
            # A member that has lost its session joins again only when it polls.
            if error.args[0].code() == kafka.KafkaError.UNKNOWN_MEMBER_ID:
                return
            time.sleep(0.25)


def main() -> None:
    """Commits after a few records, so that many offsets lie inside a batch."""
    bootstrap, _, name, *topics = sys.argv[1:]
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": name,
        "group.protocol": "consumer" if name.endswith("-consumer") else "classic",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": "false",
        "isolation.level": "read_committed",
        "topic.metadata.refresh.interval.ms": "5000",
    }
    if user := os.environ.get("LOGIN_USER"):
        settings |= {"security.protocol": "SASL_SSL", "ssl.ca.location": os.environ["LOGIN_CA"]}
        settings |= {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user}
        settings |= {"sasl.password": os.environ["LOGIN_PASSWORD"]}
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    consumer = kafka.Consumer(settings)
    consumer.subscribe(topics)
    while not stopped.is_set():
        for record in consumer.consume(37, 0.5):
            line = record.error() or f"read {record.topic()} {record.partition()} {record.offset()}"
            # One write, because librdkafka's threads log to the same file.
            os.write(1, f"{line}\n".encode())
        commit(consumer)
    consumer.close()


if __name__ == "__main__":
    main()
