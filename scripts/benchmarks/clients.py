"""The client libraries, through the drivers of the conformance suite."""

import json
import subprocess
import sys
from pathlib import Path

import servers
from conformance import drivers

from .common import Settings, Table

RECORD_BYTES = 100
PARTITIONS = 3
# Each library gets as many records as it writes in some seconds.
RECORDS = {"python": 1_000_000, "asyncio": 1_000_000, "typescript": 1_500_000, "go": 4_000_000}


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
