"""The throughput and latency of writing and reading records."""

import tomllib
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import servers

from .common import Settings, Table

CASES_FILE = Path(__file__).resolve().parents[1] / "load/src/suite/cases.toml"
STANDARD = tomllib.loads(CASES_FILE.read_text()).values()
# The number of records that each case for readers needs.
STORED = {case["name"]: case["stored_records"] for case in STANDARD if "stored_records" in case}
# The arguments of `thalweg bench` or `thalweg-load` for each case.
CASES = {case["name"]: case["arguments"] + (" --topic filled" if case["name"] in STORED else "") for case in STANDARD}


def run(settings: Settings, cluster: servers.Cluster, arguments: str) -> Any:
    """Runs a benchmark with the program that has it, and parses its output."""
    if arguments.startswith(("produce", "fetch", "latency")):
        return cluster.json(f"bench {arguments}")
    return settings.load(cluster, arguments)


def prepare(settings: Settings, cluster: servers.Cluster, case: str) -> None:
    """Fills the topic that a case reads, if it reads one."""
    if case in STORED:
        cluster.run("topic create filled --partitions 1 --replication-factor 1")
        cluster.run(f"bench produce --topic filled --records {settings.size(STORED[case], 1_000)}")


def measure(
    settings: Settings, start: Callable[[], AbstractContextManager[servers.Cluster]], cases: list[str], flags: str = ""
) -> Table:
    """Runs each case on a new cluster, because a broker frees the disk space of a deleted topic slowly."""
    yield ["case", "records/s", "MB/s", "p50, us", "p99, us", "server CPU, s/GB"]
    # The first run is a warm-up: on some virtual machines, the first write to a page of memory is slow.
    for number, case in enumerate([cases[0], *cases]):
        with start() as cluster:
            prepare(settings, cluster, case)
            report = run(settings, cluster, f"{CASES[case]} {flags} --seconds {settings.seconds}")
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
        [report] = settings.load(cluster, f"scale --topics 1 --steps 1 --keep {sizes}")
    for work, key in {
        "compaction": "beside_compaction",
        "deletion of segments": "while_segments_are_deleted",
        "a reader of old records": "beside_a_reader",
        "creation of topics": "while_topics_are_created",
    }.items():
        beside, ratio = report[f"produce_p99_us_{key}"], report[f"produce_p99_ratio_{key}"]
        yield [work, beside / ratio, beside, ratio]
