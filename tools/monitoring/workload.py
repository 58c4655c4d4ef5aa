"""Clients that use every port and feature correctly."""

import sys
from contextlib import ExitStack

import servers

from monitoring.deployment import PROTOCOLS, Deployment, repeating

# The settings of a topic whose records move to the object store at once.
TIERED = ["remote.storage.enable=true", "remote.max.lag.ms=1000", "local.retention.ms=1000"]


def start(system: Deployment, stack: ExitStack) -> None:
    """Creates the topics, and runs the clients until the stack ends."""
    system.create_topic("events", "min.insync.replicas=2", partitions=3)
    system.create_topic("orders", "value.schema.validation=full")
    system.create_topic("archive", *TIERED)
    system.create_topic("jobs")
    system.register("orders-value")
    system.source.run("topic create imports --partitions 1")
    system.cluster.run(f"mirror create old --from {system.source.kafka_bootstrap()}")
    system.cluster.run("produce events --delay 1d", "tomorrow")
    system.cluster.run("queue configure mailers --topic jobs")
    # Jobs that stay behind would raise an alert.
    stack.callback(system.cluster.run, "queue delete mailers")
    readers = {
        "gRPC consumer": system.thalweg("consume events --group billing"),
        "Kafka consumer": system.kcat("-G analytics events"),
        "worker": system.thalweg("queue work mailers jobs"),
    }
    for name, command in readers.items():
        reader = stack.enter_context(servers.Process(name, command))
        stack.callback(require_running, reader)
    stack.enter_context(repeating(use_everything, system))


def require_running(reader: servers.Process) -> None:
    if reader.child.poll() is not None:
        sys.exit(f"failed: the {reader.name} has ended")


def use_everything(system: Deployment) -> None:
    for protocol in PROTOCOLS:
        if not system.write(protocol, "events"):
            sys.exit(f"failed: a write over {protocol}")
    system.cluster.run("produce events --transactional-id checkout", "in a transaction")
    system.cluster.run("produce events --message-id once", "a duplicate")
    system.cluster.run("produce orders --encode", '{"id": 1}')
    system.cluster.run("produce jobs --delay 1s", "a job")
    system.cluster.run("produce archive", "for the store")
    system.source.run("produce imports", "for the mirror")
    if not system.http("GET", "/topics/archive/records"):
        sys.exit("failed: a read over http")
