"""The cost of many partitions and topics: when idle, in a restart, in a failover, and at their creation."""

import os
import signal
import sys
import tempfile
import time
from pathlib import Path

import servers

from .common import Settings, Table


def write_to_each(cluster: servers.Cluster, partitions: int) -> None:
    """Writes one record to each partition of the topic `events`."""
    lines = "".join(f'{{"value":"x","partition":{partition}}}\n' for partition in range(partitions))
    cluster.run("produce events --input json --keep-partitions", lines)


def cpu_seconds(server: servers.Process) -> float:
    user, system = Path(f"/proc/{server.child.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def leaderships(cluster: servers.Cluster, broker: int) -> int:
    return next(int(one["leaders"]) for one in cluster.json("broker list") if one["id"] == broker)


def idle(settings: Settings) -> Table:
    yield ["partitions, each with one record", "resident memory, MiB", "% of a core"]
    seconds = settings.size(5, 0.2)
    with servers.dev(settings.binary) as cluster:
        server = cluster.servers["dev"]
        for partitions in (0, settings.size(1_000, 10)):
            if partitions:
                cluster.run(f"topic create events --partitions {partitions}")
                write_to_each(cluster, partitions)
            # The server first finishes its background work.
            time.sleep(settings.seconds)
            before = cpu_seconds(server)
            time.sleep(seconds)
            yield [partitions, server.resident_mib(), 100 * (cpu_seconds(server) - before) / seconds]


def idle_brokers(settings: Settings) -> Table:
    """Measures brokers whose partitions have one replica and no records."""
    yield ["partitions on three brokers", "resident memory, MiB", "% of a core"]
    topics, partitions, seconds = 10, settings.size(10_000, 10), settings.size(20, 0.2)
    with servers.separate(settings.binary, brokers=3) as cluster:
        for topic in range(topics):
            cluster.run(f"topic create t{topic} --partitions {partitions} --replication-factor 1")
        brokers = [server for name, server in cluster.servers.items() if name.startswith("broker")]
        time.sleep(seconds)
        before = sum(map(cpu_seconds, brokers))
        time.sleep(seconds)
        used = sum(map(cpu_seconds, brokers)) - before
        yield [topics * partitions, sum(broker.resident_mib() for broker in brokers), 100 * used / seconds]


def restart(settings: Settings) -> Table:
    yield ["partitions that were just written to", "stop, s", "start after SIGKILL, s"]
    for partitions in settings.size([100, 10_000], [10]):
        with tempfile.TemporaryDirectory() as data:
            with servers.dev(settings.binary, "--data-dir", data) as cluster:
                cluster.run(f"topic create events --partitions {partitions}")
                write_to_each(cluster, partitions)
                began = time.monotonic()
                if code := cluster.servers["dev"].stop():
                    sys.exit(f"failed: dev stopped with code {code}")
                stopped = time.monotonic() - began
            with servers.dev(settings.binary, "--data-dir", data) as cluster:
                write_to_each(cluster, partitions)
                cluster.servers["dev"].stop(signal.SIGKILL)
            began = time.monotonic()
            with servers.dev(settings.binary, "--data-dir", data) as cluster:
                started = time.monotonic() - began
                records = cluster.run("consume events --from-beginning --until-end").count("\n")
                if records != 2 * partitions:
                    sys.exit(f"failed: {records} of {2 * partitions} records are left")
        yield [partitions, stopped, started]


def failover(settings: Settings) -> Table:
    yield ["partitions with two replicas", "SIGKILL of one of three brokers, until others lead, s", "controller, MiB"]
    for partitions in settings.size([100, 10_000], [10]):
        with servers.separate(settings.binary, brokers=3) as cluster:
            # The client must not wait for the killed broker.
            cluster.bootstrap = cluster.bootstrap.rpartition(",")[0]
            cluster.run(f"topic create events --partitions {partitions} --replication-factor 2")
            # An acknowledged write shows that the follower has the partition, and can become its leader.
            write_to_each(cluster, partitions)
            memory = cluster.servers["controller-1"].resident_mib()
            began = time.monotonic()
            cluster.servers["broker-3"].stop(signal.SIGKILL)
            servers.wait_until("other brokers lead all partitions", lambda: leaderships(cluster, 3) == 0)
            yield [partitions, time.monotonic() - began, memory]


def many_topics(settings: Settings) -> Table:
    yield ["topics", "created per second", "`topic list`, ms", "`cluster health`, ms", "`/metrics`, ms"]
    [metrics] = servers.free_addresses(1)
    flags = f"--topics {settings.size(1_000, 5)} --steps 2 --data 0 --seconds 0.1 --keep --metrics {metrics}"
    with servers.dev(settings.binary, "--metrics-listen", metrics) as cluster:
        for step in settings.load(cluster, f"scale {flags}"):
            yield [step[key] for key in ("topics", "created_per_second", "list_ms", "health_ms", "metrics_ms")]
