"""Delayed records: the speed of their writes, their memory, their lateness, and the takeover of a shard."""

import json
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import servers

from .common import Settings, Table

VALUE = "x" * 100
PARTITIONS = 8
DUE_PER_SECOND = 10_000


def write(cluster: servers.Cluster, topic: str, lines: Path, flags: str = "") -> float:
    """Writes the file with the command line. Returns the seconds."""
    began = time.perf_counter()
    cluster.run(f"produce {topic} {lines} {flags}")
    return time.perf_counter() - began


def memory(cluster: servers.Cluster) -> float:
    """The resident memory of all brokers in MiB."""
    return sum(server.resident_mib() for name, server in cluster.servers.items() if name.startswith("broker"))


def due_ms(line: bytes) -> int:
    """Returns the due time of a record that `thalweg consume` has printed as JSON."""
    [value] = (header["value"] for header in json.loads(line)["headers"] if header["key"] == "thalweg-due-ms")
    return int(value)


def lateness(cluster: servers.Cluster, seconds: int) -> list[int]:
    """Lets records become due evenly. Returns how long after its time a reader got each, in ms and sorted."""
    cluster.run(f"topic create due --partitions {PARTITIONS} --replication-factor 3")
    start = int(time.time() * 1000) + 2_000 + 2_000 * seconds
    for due in range(start, start + 1000 * seconds, 10):
        url = f"{cluster.http_url()}/topics/due/records?input=lines&deliver_at={due}"
        urllib.request.urlopen(url, f"{VALUE}\n".encode() * (DUE_PER_SECOND // 100)).close()
    # A reader that starts after the first record is due would measure its own delay.
    if time.time() + 1 > start / 1000:
        sys.exit("failed: the first delayed records are due before all are written")
    command = [str(cluster.binary), f"--bootstrap={cluster.bootstrap}", "consume", "due", "--from-beginning", "-ojson"]
    with subprocess.Popen([*command, f"-n{seconds * DUE_PER_SECOND}"], stdout=subprocess.PIPE) as reader:
        arrivals = [(time.time(), line) for line in reader.stdout or []]
    return sorted(int(at * 1000) - due_ms(line) for at, line in arrivals)


def takeover(cluster: servers.Cluster) -> float:
    """Kills a broker. Returns the seconds until all shards answer again."""
    began = time.perf_counter()
    cluster.servers["broker-3"].stop(signal.SIGKILL)
    cluster.run("delayed describe")
    return time.perf_counter() - began


def measure(settings: Settings) -> Table:
    """Three brokers, and topics with three replicas."""
    count, turns = settings.size(1_000_000, 1_000), settings.size(10, 1)
    yield ["case", "result"]
    with servers.separate(settings.binary, brokers=3, broker_flags=lambda _: ["--http-listen=127.0.0.1:0"]) as cluster:
        lines = cluster.data / "lines"
        lines.write_text(f"{VALUE}\n" * count)
        for topic in ("plain", "later"):
            cluster.run(f"topic create {topic} --partitions {PARTITIONS} --replication-factor 3")
        plain = sum(write(cluster, "plain", lines) for _ in range(turns))
        cluster.run("topic delete plain")
        before = memory(cluster)
        delayed = sum(write(cluster, "later", lines, "--delay 30d") for _ in range(turns))
        yield ["plain writes, records/s", count * turns / plain]
        yield ["delayed writes, share of that", plain / delayed]
        yield [f"more memory of all brokers with {count * turns:,} waiting records, MiB", memory(cluster) - before]
        late = lateness(cluster, settings.size(20, 1))
        yield [f"from the time to the reader at {DUE_PER_SECOND:,} due records/s, median, ms", late[len(late) // 2]]
        yield ["the same, p99, ms", late[len(late) * 99 // 100]]
        yield ["from the kill of a broker until its shards answer, s", takeover(cluster)]
