"""The client libraries, through the drivers of the conformance suite."""

import json
import subprocess
import sys
from functools import partial
from pathlib import Path

import servers
from conformance import drivers

from .common import Settings, Table
from .turns import Figures, alternate

RECORD_BYTES = 100
PARTITIONS = 3
# Each library gets as many records as it writes in some seconds.
RECORDS = {"python": 1_000_000, "asyncio": 1_000_000, "typescript": 1_500_000, "go": 4_000_000}

SINGLE_RECORDS = 3_000


def run(command: list[str], job: drivers.Json) -> tuple[float, float]:
    """Runs a job. Returns its records per second, and the highest resident memory of the driver in MiB."""
    with subprocess.Popen([*command, json.dumps(job)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as driver:
        assert driver.stdout
        began, finished = (json.loads(driver.stdout.readline()) for _ in range(2))
        if finished["event"] != "finished":
            sys.exit(f"failed: {finished}")
        # The driver lives until its input ends.
        peak_kib = int(Path(f"/proc/{driver.pid}/status").read_text().split("VmHWM:")[1].split()[0])
    return job["records"] * 1000 / max(finished["time_ms"] - began["time_ms"], 1), peak_kib / 1024


def measure(settings: Settings) -> Table:
    """Writes records without keys, and then reads them as the only member of a group."""
    yield ["library", "written records/s", "MiB", "read records/s", "MiB"]
    for library, records in RECORDS.items():
        command = drivers.build(library)
        with servers.dev(settings.binary) as cluster:
            cluster.run(f"topic create bench --partitions {PARTITIONS}")
            job = {"addresses": cluster.bootstrap, "topic": "bench", "group": "bench", "size": RECORD_BYTES}
            sized: drivers.Json = {**job, "records": settings.size(records, 1_000)}
            yield [library, *run(command, sized | {"job": "write_many"}), *run(command, sized | {"job": "read_many"})]


def lingers(settings: Settings) -> Table:
    """Compares the default of each library with a fixed linger: none for single records, and 5 ms for many."""
    yield ["library", "case", "fixed linger, ms", "with it, records/s", "default, records/s", "ratio"]

    def turn(command: list[str], options: drivers.Json, topic: str) -> Figures:
        with servers.dev(settings.binary) as cluster:
            cluster.run(f"topic create {topic} --partitions {PARTITIONS}")
            job = {"job": "write_many", "addresses": cluster.bootstrap, "topic": topic, "group": topic}
            return {"rate": run(command, job | {"size": RECORD_BYTES} | options)[0]}

    for library, records in RECORDS.items():
        command = drivers.build(library)
        for case, linger_ms, options in [
            ("send and wait", 0, {"waits": True, "records": settings.size(SINGLE_RECORDS, 20)}),
            ("bulk", 5, {"records": settings.size(records // 2, 1_000)}),
        ]:
            # In Go, zero stands for the default.
            fixed = options | {"linger_ms": -1 if library == "go" and not linger_ms else linger_ms}
            sides = [partial(turn, command, one) for one in (fixed, options)]
            with_fixed, with_default = alternate(settings, sides)["rate"]
            yield [library, case, linger_ms, with_fixed, with_default, f"{with_default / with_fixed:.2f}"]

    def rust_turn(flags: str, _topic: str) -> Figures:
        with servers.dev(settings.binary) as cluster:
            sizes = f"--record-size {RECORD_BYTES} --partitions {PARTITIONS} --seconds {settings.seconds}"
            return {"rate": cluster.json(f"bench produce {sizes} {flags}")["records_per_second"]}

    # The default of the Rust SDK is a linger of 0, so its single records need no comparison.
    for case, flags in [("bulk", ""), ("bulk without acks", "--acks 0")]:
        sides = [partial(rust_turn, one) for one in (f"{flags} --linger-ms 5", flags)]
        with_fixed, with_default = alternate(settings, sides)["rate"]
        yield ["rust", case, 5, with_fixed, with_default, f"{with_default / with_fixed:.2f}"]
