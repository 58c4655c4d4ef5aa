"""The same clients of Kafka against Thalweg and against Apache Kafka. Needs Java, Maven and Go.

Both acknowledge a write before it is on disk: Thalweg's topics have write.caching=true.
"""

import os
import re
import signal
import socket
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import servers

from .common import Settings, Table

RECORD_BYTES = 1024
HERE = Path(__file__).resolve().parent


@dataclass
class Side:
    """A cluster with Kafka's protocol."""

    bootstrap: str
    processes: list[servers.Process]
    topic_settings: list[str]

    def cpu_seconds(self) -> float:
        """Returns the processor time that the servers have used."""
        stats = [Path(f"/proc/{one.child.pid}/stat").read_text().rpartition(")")[2].split() for one in self.processes]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def java(heap: str, *arguments: str) -> list[str]:
    """Returns the command for a class of Apache Kafka, with the collector that Kafka's own scripts choose."""
    jars = subprocess.check_output([HERE.parent / "tool", "kafka-jars"], text=True).strip()
    return ["java", f"-Xmx{heap}", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", f"{jars}/*", *arguments]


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
def kafka(nodes: int, more_settings: dict[str, str] | None = None) -> Iterator[Side]:
    """Runs Apache Kafka with its defaults and `more_settings`. Each process is a broker and a controller."""
    addresses = servers.free_addresses(2 * nodes)
    brokers, voters = addresses[:nodes], addresses[nodes:]
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        processes = []
        for node, (broker, voter) in enumerate(zip(brokers, voters, strict=True)):
            file = Path(directory) / f"{node}.properties"
            settings = {
                "process.roles": "broker,controller",
                "node.id": node,
                "controller.quorum.voters": ",".join(f"{number}@{one}" for number, one in enumerate(voters)),
                "listeners": f"PLAINTEXT://{broker},CONTROLLER://{voter}",
                "controller.listener.names": "CONTROLLER",
                "log.dirs": f"{directory}/{node}",
                "offsets.topic.replication.factor": nodes,
                "log.segment.delete.delay.ms": 0,
                "log.initial.task.delay.ms": 0,
                **(more_settings or {}),
            }
            file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
            formatting = java("1g", "kafka.tools.StorageTool", "format", "-t", "B" * 21 + "A", "-c", str(file))
            subprocess.run(formatting, stdout=subprocess.DEVNULL, check=True)
            processes.append(stack.enter_context(servers.Process("Kafka", java("1g", "kafka.Kafka", str(file)))))
            stack.callback(processes[-1].stop, signal.SIGKILL)
        servers.wait_until("Kafka runs", lambda: all(map(is_open, brokers)))
        yield Side(",".join(brokers), processes, [])


@contextmanager
def thalweg(binary: Path, nodes: int) -> Iterator[Side]:
    """Runs `dev`, or as many controllers as brokers and a coordinator."""
    with (
        servers.dev(binary, "--kafka-listen", "127.0.0.1:0")
        if nodes == 1
        else servers.separate(binary, controllers=nodes, brokers=nodes, coordinators=1, kafka=True)
    ) as cluster:
        yield Side(cluster.kafka_bootstrap(), list(cluster.servers.values()), ["write.caching=true"])


def take_turn(settings: Settings, load: Path, side: Side, nodes: int, topic: str) -> Iterator[tuple[str, float]]:
    """Measures each case once."""
    count = settings.size(1_000_000 if nodes == 1 else 500_000, 1_000)

    def franz_go(action: str, number: int, *more: str) -> list[str]:
        return [str(load), side.bootstrap, topic, action, str(number), *more]

    def tool(name: str, number: int, flags: str) -> list[str]:
        flags = f"--bootstrap-server {side.bootstrap} --topic {topic} --num-records {number} {flags}"
        return java("1g", f"org.apache.kafka.tools.{name}", *flags.split())

    producing = f"--record-size {RECORD_BYTES} --throughput -1 --command-property batch.size=262144 linger.ms=5"
    # Each case has its number of records, and a pattern for the records per second in its output. The consumers read
    # what both producers wrote, because a short turn of Java measures mostly the warm-up of its JVM.
    cases = [
        ("produce, franz-go", count, franz_go("produce", count), r"(.+)"),
        ("produce, Java", count, tool("ProducerPerformance", count, producing), r"([\d.]+) records/sec.*99th"),
        ("consume, franz-go", 2 * count, franz_go("consume", 2 * count), r"(.+)"),
        ("consume, Java", 2 * count, tool("ConsumerPerformance", 2 * count, "--timeout 60000"), r", ([\d.]+)$"),
    ]
    subprocess.run(franz_go("create", nodes, "file.delete.delay.ms=0", *side.topic_settings), check=True)
    for case, records, command, pattern in cases:
        # The pages of the earlier cases would otherwise be written during this one.
        os.sync()
        before = side.cpu_seconds()
        output = subprocess.check_output(command, text=True, timeout=servers.WAIT_LIMIT).strip()
        yield f"{case}: records/s", float(re.findall(pattern, output)[-1])
        yield f"{case}: server CPU, s/GB", (side.cpu_seconds() - before) / (records * RECORD_BYTES / 1e9)
    os.sync()
    p99 = subprocess.check_output(franz_go("latency", settings.size(3_000, 100)), timeout=servers.WAIT_LIMIT)
    yield "one at a time, 1,000/s: p99, us", float(p99)
    yield "memory of the servers, MiB", sum(one.resident_mib() for one in side.processes)
    subprocess.run(franz_go("delete", 0), check=True)


def measure(settings: Settings) -> Table:
    """The two sides take turns. The first round lets the JVM compile its code, and does not count."""
    yield ["brokers", "case", "Kafka", "Thalweg", "ratio"]
    with load_program() as load:
        for nodes in (1, 3):
            figures: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
            with kafka(nodes) as first, thalweg(settings.binary, nodes) as second:
                for number in range(settings.size(4, 2)):
                    for index, side in enumerate((first, second)):
                        for case, figure in take_turn(settings, load, side, nodes, f"round-{number}"):
                            figures[case][index].append(figure)
            for case, both in figures.items():
                theirs, ours = (median(one[1:]) for one in both)
                yield [str(nodes), case, theirs, ours, f"{ours / theirs:.2f}" if theirs else ""]
