"""Transactions, beside the same work without them."""

import os
import re
import subprocess
from pathlib import Path

import servers

from .common import Settings, Table

# The heading of each row, the index of its case in the report of `thalweg-load transactions`, and its key there.
ROWS = [
    ("produce 1 KiB, a commit every 100 ms, records/s", 0, "transactional_records_per_second"),
    ("the same without transactions", 0, "plain_records_per_second"),
    ("a transaction of one record, p50, us", 1, "p50_us"),
    ("a write without a transaction, p50, us", 1, "plain_write_p50_us"),
    ("64 producers, transactions of one record per second", 2, "transactions_per_second"),
    ("fetch with `read_committed`, records/s", 3, "read_committed_records_per_second"),
    ("fetch with `read_uncommitted`, records/s", 3, "read_uncommitted_records_per_second"),
]


def column(settings: Settings, replicas: int, *, cached: bool) -> list[float]:
    """Measures all rows on a new cluster."""
    with servers.dev(settings.binary, "--brokers", str(replicas)) as cluster:
        if cached:
            # The first transaction creates the topic of the states. The benchmark's topics copy its setting.
            cluster.run("topic create first")
            cluster.run("produce first --transactional-id first", "record\n")
            cluster.run("topic alter __transaction_state --config write.caching=true")
        flags = f"--replication-factor {replicas} --rounds 1 --seconds {settings.size(2, 0.1)}"
        cases = settings.load(cluster, f"transactions {flags}")["cases"]
    return [cases[index][key] for _, index, key in ROWS]


def kafka(settings: Settings, bootstrap: str) -> float:
    """Returns Kafka's transactions per second in its best round."""
    source = str(Path(__file__).with_name("KafkaTransactions.java"))
    seconds_and_rounds = settings.size(["10", "6"], ["1", "1"])
    command = ["java", "-cp", f"{os.environ['KAFKA_LIBS']}/*", source, bootstrap, "64", *seconds_and_rounds]
    return max(map(float, re.findall(r"(\d+) transactions/s", subprocess.check_output(command, text=True))))


def measure(settings: Settings) -> Table:
    yield ["case", "one broker, fsync", "three replicas, fsync", "three replicas, cached"]
    columns = [column(settings, replicas, cached=cached) for replicas, cached in [(1, False), (3, False), (3, True)]]
    for (heading, _, _), *figures in zip(ROWS, *columns, strict=True):
        yield [heading, *figures]
    if bootstrap := os.environ.get("KAFKA_BOOTSTRAP"):
        yield ["Apache Kafka, 64 producers, transactions of one record per second", "", "", kafka(settings, bootstrap)]
