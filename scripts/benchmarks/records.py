"""The throughput and latency of writing and reading records."""

from collections.abc import Callable
from contextlib import AbstractContextManager

import servers

from .common import Settings, Table

CACHED = "--config write.caching=true"
# A buffer of 4 MiB holds five batches in flight, and fits into the processor's caches.
PRODUCE = "produce --buffer-memory 4MiB"
# The arguments of `thalweg bench` for each case. All writes have acks=all.
CASES = {
    "produce 1 KiB, cached": f"{PRODUCE} {CACHED}",
    "produce 100 B, cached": f"{PRODUCE} --record-size 100 {CACHED}",
    "produce 1 KiB, fsync": PRODUCE,
    "64 appends of 4 KiB in flight, fsync": "latency --acks all --in-flight 64 --record-size 4096",
    "one at a time, 1,000/s, cached": f"latency --acks all {CACHED}",
    "one at a time, 1,000/s, fsync": "latency --acks all",
    "fetch 1 KiB from the page cache": "fetch --topic filled",
    "unary calls of 100 B, 64 callers, cached": f"unary --acks all --record-size 100 {CACHED}",
}


def prepare(settings: Settings, cluster: servers.Cluster, arguments: str) -> None:
    """Fills the topic that a case reads, if it reads one."""
    if "--topic filled" in arguments:
        cluster.run("topic create filled --partitions 1 --replication-factor 1")
        cluster.run(f"bench produce --topic filled --records {settings.size(1_000_000, 1_000)}")


def measure(
    settings: Settings, start: Callable[[], AbstractContextManager[servers.Cluster]], cases: list[str], flags: str = ""
) -> Table:
    """Runs each case on a new cluster, because a broker frees the disk space of a deleted topic slowly."""
    yield ["case", "records/s", "MB/s", "p50, us", "p99, us", "server CPU, s/GB"]
    # The first run is a warm-up: on some virtual machines, the first write to a page of memory is slow.
    for number, case in enumerate([cases[0], *cases]):
        with start() as cluster:
            prepare(settings, cluster, CASES[case])
            report = cluster.json(f"bench {CASES[case]} {flags} --seconds {settings.seconds}")
        if number == 0:
            continue
        row = [case, report["records_per_second"], report["mb_per_second"]]
        if CASES[case].startswith(("latency", "unary")):
            yield [*row, report["p50_us"], report["p99_us"], ""]
        else:
            yield [*row, "", "", report["server_cpu_seconds_per_gb"]]


def one_broker(settings: Settings) -> Table:
    return measure(settings, lambda: servers.dev(settings.binary), list(CASES))


def three_replicas(settings: Settings) -> Table:
    cases = [case for case in CASES if case.startswith(("produce", "one at a time"))]
    flags = "--replication-factor 3 --partitions 3 --config min.insync.replicas=2"
    return measure(settings, lambda: servers.separate(settings.binary, controllers=3, brokers=3), cases, flags)


def beside_other_work(settings: Settings) -> Table:
    yield ["1,000 writes/s with fsync, beside", "p99 alone, us", "p99 beside, us", "ratio"]
    sizes = settings.size("--data 2GB --seconds 2", "--data 20MB --seconds 0.1")
    with servers.dev(settings.binary, "--cleaner-backoff", "1s") as cluster:
        [report] = cluster.json(f"bench scale --topics 1 --steps 1 --keep {sizes}")
    for work, key in {
        "compaction": "beside_compaction",
        "deletion of segments": "while_segments_are_deleted",
        "a reader of old records": "beside_a_reader",
        "creation of topics": "while_topics_are_created",
    }.items():
        beside, ratio = report[f"produce_p99_us_{key}"], report[f"produce_p99_ratio_{key}"]
        yield [work, beside / ratio, beside, ratio]
