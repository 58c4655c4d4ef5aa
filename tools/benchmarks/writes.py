"""Cached writes under full load, and the cost of records that the broker must encode. Needs Go."""

import os
from statistics import median

import servers
from conformance import drivers

from .clients import run
from .common import Settings, Table
from .partitions import cpu_seconds

CACHED = "--config write.caching=true"


def full_load(settings: Settings) -> Table:
    """Each case has a new server, and begins when the disk has nothing left to write."""
    yield ["cached writes of 1 KiB", "MB/s", "p99, ms", "longest wait, ms", "server CPU, s/GB"]
    cases = {
        "one producer, 30 s": f"--partitions 3 --seconds {settings.size(30, 0.1)}",
        "four producers, 2 GB": f"--partitions 4 --producers 4 --records {settings.size(2_000_000, 1_000)}",
    }
    for case, flags in cases.items():
        os.sync()
        with servers.dev(settings.binary) as cluster:
            report = cluster.json(f"bench produce {flags} {CACHED}")
        waits = (report[key] / 1000 for key in ("p99_us", "max_us"))
        yield [case, report["mb_per_second"], *waits, report["server_cpu_seconds_per_gb"]]


def plain_records(settings: Settings) -> Table:
    """The Go library sends plain records. The Rust SDK sends batches in the stored format."""
    yield ["bytes of a record", "batches, server CPU, s/GB", "plain records, server CPU, s/GB", "ratio"]
    driver = drivers.build("go")

    def cpu_per_gb(size: int, records: int, *, is_plain: bool) -> float:
        os.sync()
        with servers.dev(settings.binary) as cluster:
            cluster.run(f"topic create bench --partitions 3 {CACHED}")
            before = cpu_seconds(cluster.servers["dev"])
            if is_plain:
                job: drivers.Json = {"addresses": cluster.bootstrap, "topic": "bench", "group": "bench"}
                run(driver, job | {"job": "write_many", "size": size, "records": records})
            else:
                cluster.run(f"bench produce --topic bench --record-size {size} --records {records}")
            return (cpu_seconds(cluster.servers["dev"]) - before) / (size * records / 1e9)

    for size, records in settings.size([(1024, 500_000), (100, 3_000_000)], [(1024, 10_000)]):
        turns = [[cpu_per_gb(size, records, is_plain=is_plain) for is_plain in (False, True)] for _ in range(3)]
        batches, plain = map(median, zip(*turns, strict=True))
        yield [size, batches, plain, f"{plain / batches:.2f}" if batches else ""]
