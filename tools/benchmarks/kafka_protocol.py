"""The same clients of Kafka against Thalweg and against Apache Kafka. Needs Java, Maven and Go.

Kafka acknowledges a write before it is on disk. In `measure`, so does Thalweg. In `with_defaults`, Thalweg syncs.
"""

import os
import re
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import servers

from .common import Settings, Table
from .partitions import cpu_seconds
from .turns import Figures, against_warm_peer

RECORD_BYTES = 1024
# The numbers of brokers, and their names in the chart.
CLUSTERS = {1: "one broker", 3: "three brokers"}
HERE = Path(__file__).resolve().parent


@dataclass
class Side:
    """A cluster with Kafka's protocol."""

    bootstrap: str
    processes: list[servers.Process]
    topic_settings: list[str]
    # The bootstrap addresses of Kafka's further listeners, by their names.
    listeners: dict[str, str] = field(default_factory=dict)

    def cpu_seconds(self) -> float:
        """Returns the processor time that the servers have used."""
        return sum(map(cpu_seconds, self.processes))


def java(heap: str, *arguments: str) -> list[str]:
    """Returns the command for a class of Apache Kafka, with the collector that Kafka's own scripts choose."""
    jars = subprocess.check_output([HERE.parent / "tool", "kafka-jars"], text=True).strip()
    return ["java", f"-Xmx{heap}", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", f"{jars}/*", *arguments]


def server_java(*arguments: str) -> list[str]:
    """Returns the command for a class of Kafka's server, with the heap that Kafka's own scripts choose."""
    return java("1g", *arguments)


@contextmanager
def load_program() -> Iterator[Path]:
    """Builds the program in `load`."""
    with tempfile.TemporaryDirectory() as directory:
        load = Path(directory) / "load"
        subprocess.run(["go", "build", "-o", load, "."], cwd=HERE / "load", check=True)
        yield load


def is_open(address: str) -> bool:
    """Returns whether a server accepts connections at the address."""
    host, _, port = address.partition(":")
    with socket.socket() as connection:
        return connection.connect_ex((host, int(port))) == 0


@contextmanager
def kafka(
    nodes: int,
    more_settings: dict[str, str] | None = None,
    *,
    listeners: dict[str, str] | None = None,
    command: Callable[..., list[str]] = server_java,
) -> Iterator[Side]:
    """Runs Apache Kafka with its defaults and `more_settings`. Each process is a broker and a controller.

    `listeners` has the security protocol of each further listener. `command` returns the command for a Java class.
    """
    protocols = {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT", **(listeners or {})}
    addresses = {name: servers.free_addresses(nodes) for name in protocols}
    brokers, voters = addresses["PLAINTEXT"], addresses["CONTROLLER"]
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        processes = []
        for node in range(nodes):
            file = Path(directory) / f"{node}.properties"
            settings = {
                "process.roles": "broker,controller",
                "node.id": node,
                "controller.quorum.voters": ",".join(f"{number}@{one}" for number, one in enumerate(voters)),
                "listeners": ",".join(f"{name}://{of_nodes[node]}" for name, of_nodes in addresses.items()),
                "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
                "controller.listener.names": "CONTROLLER",
                "log.dirs": f"{directory}/{node}",
                "offsets.topic.replication.factor": nodes,
                "log.segment.delete.delay.ms": 0,
                "log.initial.task.delay.ms": 0,
                **(more_settings or {}),
            }
            file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
            formatting = command("kafka.tools.StorageTool", "format", "-t", "B" * 21 + "A", "-c", str(file))
            subprocess.run(formatting, stdout=subprocess.DEVNULL, check=True)
            processes.append(stack.enter_context(servers.Process("Kafka", command("kafka.Kafka", str(file)))))
            stack.callback(processes[-1].stop, signal.SIGKILL)
        servers.wait_until("Kafka runs", lambda: all(map(is_open, brokers)))
        yield Side(",".join(brokers), processes, [], {name: ",".join(addresses[name]) for name in listeners or {}})


@contextmanager
def thalweg(binary: Path, nodes: int) -> Iterator[Side]:
    """Runs `dev`, or as many controllers as brokers and a coordinator."""
    with (
        servers.dev(binary, "--kafka-listen", "127.0.0.1:0")
        if nodes == 1
        else servers.separate(binary, controllers=nodes, brokers=nodes, coordinators=1, kafka=True)
    ) as cluster:
        yield Side(cluster.kafka_bootstrap(), list(cluster.servers.values()), ["write.caching=true"])


def tool(side: Side, name: str, flags: str) -> list[str]:
    """Returns the command for one of Kafka's tools."""
    return java("1g", f"org.apache.kafka.tools.{name}", "--bootstrap-server", side.bootstrap, *flags.split())


def run(command: list[str]) -> str:
    """Returns the output of a command."""
    return subprocess.check_output(command, text=True, timeout=servers.WAIT_LIMIT).strip()


def throughput(side: Side, case: str, records: int, command: list[str], pattern: str = "(.+)") -> Figures:
    """Runs a client that moves so many records. The pattern finds the records per second in its output."""
    # The pages of the earlier cases would otherwise be written during this one.
    os.sync()
    before = side.cpu_seconds()
    rate = float(re.findall(pattern, run(command))[-1])
    cpu = (side.cpu_seconds() - before) / (records * RECORD_BYTES / 1e9)
    return {f"{case}: records/s": rate, f"{case}: server CPU, s/GB": cpu}


def java_producer(side: Side, topic: str, records: int, more_flags: str = "") -> Figures:
    """Writes records with Kafka's own tool."""
    flags = f"--topic {topic} --num-records {records} --record-size {RECORD_BYTES} --throughput -1 {more_flags}"
    command = tool(side, "ProducerPerformance", flags)
    return throughput(side, "produce, Java", records, command, r"([\d.]+) records/sec.*99th")


def java_consumer(side: Side, topic: str, records: int) -> Figures:
    """Reads records with Kafka's own tool."""
    command = tool(side, "ConsumerPerformance", f"--topic {topic} --num-records {records} --timeout 60000")
    return throughput(side, "consume, Java", records, command, r", ([\d.]+)$")


def take_turn(settings: Settings, load: Path, side: Side, nodes: int, topic: str) -> Figures:
    """Measures each case once."""
    count = settings.size(1_000_000 if nodes == 1 else 500_000, 1_000)

    def franz_go(action: str, number: int, *more: str) -> list[str]:
        return [str(load), side.bootstrap, topic, action, str(number), *more]

    run(franz_go("create", nodes, "file.delete.delay.ms=0", *side.topic_settings))
    figures = throughput(side, "produce, franz-go", count, franz_go("produce", count))
    figures |= java_producer(side, topic, count, "--command-property batch.size=262144 linger.ms=5")
    # The consumers read what both producers wrote, because a short turn of Java measures mostly its own warm-up.
    figures |= throughput(side, "consume, franz-go", 2 * count, franz_go("consume", 2 * count))
    figures |= java_consumer(side, topic, 2 * count)
    os.sync()
    figures["one at a time, 1,000/s: p99, us"] = float(run(franz_go("latency", settings.size(3_000, 100))))
    figures["memory of the servers, MiB"] = sum(one.resident_mib() for one in side.processes)
    run(franz_go("delete", 0))
    return figures


def measure(settings: Settings) -> Table:
    """Large batches, and neither side syncs."""
    yield ["brokers", "case", "Kafka", "Thalweg", "ratio"]
    with load_program() as load:
        for nodes, size in CLUSTERS.items():
            with kafka(nodes) as first, thalweg(settings.binary, nodes) as second:
                turns = (partial(take_turn, settings, load, side, nodes) for side in (first, second))
                figures = against_warm_peer(settings, *turns)
            heading = f"Kafka, {size}, large batches. Neither syncs"
            for case, (theirs, ours) in figures.items():
                yield [str(nodes), case, theirs, ours, settings.compare(heading, case, theirs, ours)]


def turn_with_defaults(settings: Settings, load: Path, side: Side, topic: str) -> Figures:
    """Writes to 12 partitions and reads them, with the default settings of the clients."""
    count = settings.size(500_000, 1_000)
    run(tool(side, "TopicCommand", f"--create --topic {topic} --partitions 12 --config file.delete.delay.ms=0"))
    figures = java_producer(side, topic, count) | java_consumer(side, topic, count)
    run([str(load), side.bootstrap, topic, "delete", "0"])
    return figures


def with_defaults(settings: Settings) -> Table:
    """One broker each. Only Thalweg syncs."""
    yield ["case", "Kafka", "Thalweg", "ratio"]
    with load_program() as load, kafka(1) as first, thalweg(settings.binary, 1) as second:
        turns = (partial(turn_with_defaults, settings, load, side) for side in (first, second))
        figures = against_warm_peer(settings, *turns)
    heading = "Kafka, one broker, default settings. Only Thalweg syncs"
    for case, (theirs, ours) in figures.items():
        yield [case, theirs, ours, settings.compare(heading, case, theirs, ours)]
