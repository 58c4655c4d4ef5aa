"""Filters, priorities and fairness: what they cost the server. All topics have one partition and cached writes."""

import json
import os
import sys
import time
from collections.abc import Callable
from functools import partial

import servers

from .common import Settings, Table
from .partitions import cpu_seconds
from .turns import Figures, alternate

RECORD_BYTES = 100
TOPIC_FLAGS = "--partitions 1 --config write.caching=true"
FILTER = "header.event=delivered"
# The records that match the filter. Each follows a long run of others. They are shorter, so their size identifies them.
MATCHES = [f"parcel-{number}" for number in range(10)]
TENANTS = 100
# Below the limit on the locks of a partition, at which lower topics would overtake the urgent one.
CONCURRENCY = 1_000
# The flags of the queues that are compared with a plain one.
QUEUES = {"priorities": "--priority urgent,bulk", f"fairness among {TENANTS} tenants": "--fair-by header.tenant"}


def timed[Result](cluster: servers.Cluster, records: int, action: Callable[[], Result]) -> tuple[Result, Figures]:
    """Returns the result of the action, and its rates. They include the start of its commands."""
    server = cluster.servers["dev"]
    began, before = time.perf_counter(), cpu_seconds(server)
    result = action()
    seconds = time.perf_counter() - began
    # A quick run can need less than one tick of the clock.
    used = max(cpu_seconds(server) - before, 1 / os.sysconf("SC_CLK_TCK"))
    return result, {"records/s": records / seconds, "records per second of server CPU": records / used}


def work(cluster: servers.Cluster, queue: str, topics: list[str], flags: str, jobs: int) -> list[str]:
    """Creates a queue, and returns the values of so many jobs."""
    cluster.run(f"queue configure {queue} {flags}")
    limits = f"--concurrency {CONCURRENCY} --max-records {jobs} --timeout-ms 30000"
    return cluster.run(f"queue work {queue} {' '.join(topics)} {limits}").splitlines()


def skipping(settings: Settings, cluster: servers.Cluster) -> Table:
    """A queue and a group read a backlog in which nearly no record has the wanted header."""
    run = settings.size(300_000, 100)
    skipped = run * len(MATCHES)
    cluster.run(f"topic create parcels {TOPIC_FLAGS}")
    for value in MATCHES:
        cluster.run("produce parcels --header event=scanned", f"{'x' * RECORD_BYTES}\n" * run)
        cluster.run("produce parcels --header event=delivered", value)
    os.sync()

    def queue(turn: str) -> Figures:
        read = partial(work, cluster, f"filtered-{turn}", ["parcels"], f"--filter {FILTER}", len(MATCHES))
        values, figures = timed(cluster, skipped, read)
        if sorted(values) != MATCHES:
            sys.exit(f"failed: the queue with a filter delivered {values}")
        return figures

    def group(_turn: str) -> Figures:
        command = f"group subscribe --topic parcels --records {len(MATCHES)} --filter {FILTER}"
        report, figures = timed(cluster, skipped, partial(settings.load, cluster, command))
        if (report["records"], report["bytes"]) != (len(MATCHES), sum(map(len, MATCHES))):
            sys.exit(f"failed: the group with a filter got other records than those that match: {report}")
        return figures

    for unit, figures in alternate(settings, (queue, group)).items():
        for reader, figure in zip(("queue", "group"), figures, strict=True):
            yield [f"a {reader} skips by a header, {unit}", figure, "", "", ""]


def ordering(settings: Settings, cluster: servers.Cluster) -> Table:
    """One worker empties two topics. The tenants alternate, which is the most work for a fair queue."""
    topics, jobs = ["urgent", "bulk"], []
    for topic in topics:
        values = [f"{topic}-{number}".ljust(RECORD_BYTES, "x") for number in range(settings.size(100_000, 200))]
        records = (
            {"value": value, "headers": [{"key": "tenant", "value": str(number % TENANTS)}]}
            for number, value in enumerate(values)
        )
        cluster.run(f"topic create {topic} {TOPIC_FLAGS}")
        cluster.run(f"produce {topic} --input json", "\n".join(map(json.dumps, records)))
        jobs += values
    os.sync()

    def take_turn(side: int, flags: str, turn: str) -> Figures:
        values, figures = timed(cluster, len(jobs), partial(work, cluster, f"{turn}-{side}", topics, flags, len(jobs)))
        if sorted(values) != sorted(jobs):
            sys.exit(f"failed: the queue with the flags '{flags}' did not deliver each job once")
        # The jobs that the worker has at the same time can end in any order.
        late = values[len(jobs) // 2 + CONCURRENCY :]
        if "--priority" in flags and any(value.startswith("urgent") for value in late):
            sys.exit("failed: urgent jobs waited for bulk jobs")
        return figures

    sides = [partial(take_turn, side, flags) for side, flags in enumerate(["", *QUEUES.values()])]
    for unit, (plain, *figures) in alternate(settings, sides).items():
        for case, figure in zip(QUEUES, figures, strict=True):
            yield [f"a queue with {case}, {unit}", figure, "a plain queue", plain, f"{figure / plain:.2f}"]


def live_readers(settings: Settings, cluster: servers.Cluster) -> Table:
    """Each reader follows one key, while the same records are written. thalweg-load checks what each reader gets."""
    many, records = settings.size((200, 10_000), (4, 200))

    def take_turn(readers: int, keys: int, _turn: str) -> Figures:
        flags = f"--readers {readers} --keys {keys} --records {records} --record-size {RECORD_BYTES}"
        return {"CPU": settings.load(cluster, f"group tail {flags} {TOPIC_FLAGS}")["server_cpu_percent"]}

    # With as many keys as readers, the server sends each record to a reader. With more keys, it skips most records.
    for keys in (many, 25 * many):
        one, all_readers = alternate(settings, [partial(take_turn, readers, keys) for readers in (1, many)])["CPU"]
        ratio = f"{all_readers / one:.2f}" if one else ""
        yield [f"{many} live readers among {keys:,} keys, server CPU, % of a core", all_readers, "1 reader", one, ratio]


def measure(settings: Settings) -> Table:
    """Each part has a new `thalweg dev`, so the server's CPU time includes that of the coordinator."""
    yield ["case", "figure", "compared with", "its figure", "ratio"]
    for part in (skipping, ordering, live_readers):
        with servers.dev(settings.binary) as cluster:
            yield from part(settings, cluster)
