"""Consumers in the rack b must read there, also after a rolling restart, a move and an unclean election.

Brokers 1 to 4 are in the racks a, b, c and b. Each consumer has a topic with its name, so the brokers' metrics show
where it reads. Kafka's clients and the Rust SDK name their rack. The libraries call the brokers of their rack.
"""

import itertools
import re
import signal
import sys
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from servers import Cluster, Process, free_addresses, separate

from .programs import ROOT
from .scenario import STEP_LIMIT, commands

RACKS = {1: "a", 2: "b", 3: "c", 4: "b"}
KAFKA_CLIENTS = ("java", "librdkafka", "franz-go", "sarama")
PARTITIONS = 3
# The least part of its bytes that each consumer must read in its rack.
IN_RACK = 0.95
# The memory of the fetch sessions of Java and franz-go. librdkafka and sarama have no sessions.
SESSION_BYTES = 2 * PARTITIONS * 400


class Racks:
    """The cluster and its consumers. Each public method is a step."""

    def __init__(self, cluster: Cluster, metrics: list[str]) -> None:
        self.cluster, self.metrics = cluster, metrics
        self.clients: list[Process] = []
        self.rounds = itertools.count()

    def _metric(self, broker: int, name: str, label: str) -> float:
        if self.cluster.servers[f"broker-{broker}"].child.poll() is not None:
            return 0
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.metrics[broker - 1]}/metrics", timeout=30) as answer:
            return sum(map(float, re.findall(rf"^{name}{{.*{label}.* (\S+)$", answer.read().decode(), re.MULTILINE)))

    def _bytes(self, client: Process) -> list[float]:
        return [self._metric(broker, "thalweg_log_read_bytes_total", f'topic="{client.name}"') for broker in RACKS]

    def _round(self) -> tuple[list[str], dict[str, float]]:
        """Writes to all partitions. Returns the values, and the part that each consumer has read in its rack."""
        before = {client: self._bytes(client) for client in self.clients}
        number = next(self.rounds)
        values = [f"round-{number}-{partition}." for partition in range(PARTITIONS)]
        for client, (partition, value) in itertools.product(self.clients, enumerate(values)):
            self.cluster.run(f"produce {client.name} --partition {partition}", f"{value}\n")
        deadline = time.monotonic() + 5
        while any(lacks(client, values) for client in self.clients) and time.monotonic() < deadline:
            time.sleep(0.1)
        parts = {}
        for client in self.clients:
            read = [now - earlier for now, earlier in zip(self._bytes(client), before[client], strict=True)]
            near = sum(count for count, rack in zip(read, RACKS.values(), strict=True) if rack == "b")
            parts[client.name] = 0 if lacks(client, values) else near / sum(read)
        return values, parts

    def _settle(self, what: str, *, may_skip: bool = False) -> None:
        """Writes until each consumer reads in its rack. None may skip a record, unless records were lost."""
        start, written = time.monotonic(), []
        while True:
            values, parts = self._round()
            written += values
            if min(parts.values()) >= IN_RACK:
                break
            if time.monotonic() > start + STEP_LIMIT or any(one.child.poll() is not None for one in self.clients):
                sys.exit(f"failed: {what}: the parts that are read in the rack are {parts}")
        if not may_skip and (skipping := [client.name for client in self.clients if lacks(client, written)]):
            sys.exit(f"failed: {what}: records were skipped by {', '.join(skipping)}")
        near = [broker for broker, rack in RACKS.items() if rack == "b"]
        sessions = sum(self._metric(broker, "thalweg_broker_budget_bytes", "fetch_sessions") for broker in near)
        if sessions < SESSION_BYTES:
            sys.exit(f"failed: {what}: the fetch sessions in the rack have only {sessions} bytes")
        print(f"{what}: {min(parts.values()):.0%} in the rack after {time.monotonic() - start:.0f} s", flush=True)

    def start(self) -> None:
        """The follower in the rack serves all."""
        self._settle("start")

    def restart(self) -> None:
        """Each broker is stopped and started."""
        for broker in RACKS:
            self.cluster.servers[f"broker-{broker}"].restart()
            self.cluster.run("cluster health --timeout-ms 120000")
            self._settle(f"broker {broker} restarted")

    def move(self) -> None:
        """The replicas in the rack move to its other broker, under the same leader."""
        for client in self.clients:
            self.cluster.run(f"topic reassign {client.name} --replicas 1,4,3 --wait")
        self._settle("moved")

    def unclean_election(self) -> None:
        """A replica becomes the leader that lacks records which the consumers have read."""
        servers = self.cluster.servers
        servers["broker-3"].stop()
        self._settle("a follower stopped")
        for broker in (4, 1):
            servers[f"broker-{broker}"].stop(signal.SIGKILL)
        servers["broker-3"].restart()
        for client in self.clients:
            self.cluster.run(f"topic alter {client.name} --config unclean.leader.election.enable=true")
        for client in self.clients:
            self.cluster.run(f"produce {client.name}", "waits for a leader\n" * 50)
        for broker in (4, 1):
            servers[f"broker-{broker}"].restart()
        self._settle("unclean election", may_skip=True)


def lacks(client: Process, values: list[str]) -> bool:
    """Whether a consumer has not printed one of the values."""
    printed = client.log.read_text(errors="replace")
    return any(value not in printed for value in values)


def racks(binary: Path, folder: Path) -> None:
    """Runs all steps."""
    metrics, kafka_programs = free_addresses(len(RACKS)), commands(folder)

    def flags(broker: int) -> list[str]:
        return [f"--rack={RACKS[broker]}", f"--metrics-listen={metrics[broker - 1]}"]

    with separate(binary, brokers=4, coordinators=1, kafka=True, broker_flags=flags) as cluster, ExitStack() as stack:
        near, bootstrap = ",".join(cluster.bootstrap.split(",")[1::2]), cluster.kafka_bootstrap()
        programs: dict[str, list[str | Path]] = {
            name: ["env", f"READ={name}", "WRITTEN=written", "RACK=b", *kafka_programs[name][3:], bootstrap]
            for name in KAFKA_CLIENTS
        }
        programs["rust"] = [binary, "consume", "rust", "--group=rust", "--from-beginning", "--rack=b"]
        programs["rust"].append(f"--bootstrap={cluster.bootstrap}")
        for name in ("python", "go", "node"):
            programs[name] = [ROOT / "examples" / name / "run.sh", near, "consume", "--topic", name, "--group", name]
        steps = Racks(cluster, metrics)
        cluster.run("topic create written")
        for name, program in programs.items():
            cluster.run(f"topic create {name} --partitions {PARTITIONS} --config min.insync.replicas=1")
            cluster.run(f"topic reassign {name} --replicas 1,2,3 --wait")
            cluster.run(f"topic elect-leaders {name}")
            steps.clients.append(stack.enter_context(Process(name, program)))
        for step in (steps.start, steps.restart, steps.move, steps.unclean_election):
            step()
