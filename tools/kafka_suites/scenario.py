"""One scenario for eight of Kafka's clients, which run at the same time and are restarted only where Kafka needs it.

Each program gets its name and the brokers. It reads the topics in $READ in a group with its name, from the beginning,
and writes to those in $WRITTEN for ever. It prints "read", "wrote" or "failed", the topic and the value of each record.
It writes one record in a second, because kafka-go commits each record that it reads, and waits for that.
Its rack is $RACK, and its other settings are the defaults. KAFKA_CLIENTS can name some of the clients.
"""

import os
import re
import shutil
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from servers import Cluster, Process

from .programs import ROOT, jvm, run, tool

SOURCE = ROOT / "tests/kafka/scenario"
# The topics that all clients write to, and those that are filled before they start.
WRITTEN, FILLED = ["events", "recreated"], ["table", "trimmed", "damaged"]
# How long a step may take, in seconds. Some clients look for new metadata only after five minutes.
STEP_LIMIT = int(os.environ.get("KAFKA_STEP_LIMIT", "420"))


def commands(folder: Path) -> dict[str, list[str]]:
    """Returns the program of each client. Those that end in -consumer have group.protocol=consumer."""
    run(["go", "build", "-C", str(SOURCE), "-o", str(folder / "go"), "."])
    programs = {
        "kafka-go sarama franz-go": [str(folder / "go")],
        "kafka-python aiokafka librdkafka librdkafka-consumer": [tool("kafka-python"), str(SOURCE / "python.py")],
        "java java-consumer": [*jvm("kafka-jars"), str(SOURCE.parent / "Scenario.java")],
        "kafkajs": [f"NODE_PATH={tool('kafkajs')}", "node", str(SOURCE / "kafkajs.cjs")],
    }
    topics = ["env", f"READ={' '.join(WRITTEN + FILLED)}", f"WRITTEN={' '.join(WRITTEN)}"]
    return {name: [*topics, *program, name] for names, program in programs.items() for name in names.split()}


def values(client: Process, what: str, topic: str) -> list[str]:
    """Returns the values of a topic that a client has read or written."""
    return re.findall(rf"^{what} {topic} (\S+)", client.log.read_text(errors="replace"), re.MULTILINE)


class Scenario:
    """The cluster and its clients. Each public method is a step."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.clients: list[Process] = []

    def _wait(self, what: str, is_done: Callable[[Process], object]) -> None:
        start, late = time.monotonic(), self.clients
        while late := [client for client in late if not is_done(client)]:
            if time.monotonic() > start + STEP_LIMIT or any(client.child.poll() is not None for client in late):
                sys.exit(f"failed: {what}: not {', '.join(client.name for client in late)}")
            time.sleep(0.5)
        print(f"{what}: {time.monotonic() - start:.0f} s", flush=True)

    def _wait_for_reads(self, what: str, topic: str, wanted: set[str]) -> None:
        self._wait(f"{what}, all read {topic}", lambda client: wanted <= set(values(client, "read", topic)))

    def _go_on(self, what: str, topic: str = "events") -> None:
        """Waits until each client has written again, and has read all that any has written."""
        before = {client: len(values(client, "wrote", topic)) for client in self.clients}
        self._wait(f"{what}, all write {topic}", lambda client: len(values(client, "wrote", topic)) > before[client])
        self._wait_for_reads(what, topic, {one for client in self.clients for one in values(client, "wrote", topic)})

    def _stored(self, topic: str) -> list[str]:
        return self.cluster.run(f"consume {topic} --from-beginning --until-end").split()

    def fill(self, fill_table: list[str], groups: list[str]) -> None:
        """Makes a compacted topic, one whose start has passed the groups' offsets, and one with a damaged file."""
        thalweg, small = self.cluster.run, "--config segment.bytes=1048576"
        thalweg("topic create events --partitions 3 --replication-factor 2")
        thalweg("topic create recreated trimmed")
        thalweg(f"topic create damaged {small}")
        thalweg(f"topic create table {small} --config cleanup.policy=compact --config min.cleanable.dirty.ratio=0.01")
        run(fill_table)
        thalweg("produce trimmed", "".join(f"{n}\n" for n in range(20)))
        for group in groups:
            thalweg(f"group reset-offsets {group} --topic trimmed --to-offset 2 --execute")
        thalweg("topic trim trimmed --offset 10")
        thalweg("produce damaged", "".join(f"amount={n}".ljust(100_000) + "\n" for n in range(12)))
        leader = re.findall(r'"leader\w*": *(\d+)', thalweg("topic describe damaged --output json"))[0]
        with min(self.cluster.data.glob(f"broker-{leader}/**/damaged-0/*.log")).open("r+b") as file:
            file.seek(file.read().index(b"amount=3") + len("amount="))
            file.write(b"x")
        while self._stored("table").count("counter") > 4:
            time.sleep(0.5)

    def start(self) -> None:
        """The clients read what was there before them."""
        self._wait_for_reads("compaction", "table", {one for one in self._stored("table") if "aborted" not in one})
        self._wait_for_reads("retention", "trimmed", {str(n) for n in range(10, 20)})
        self._wait_for_reads("damage", "damaged", {f"amount={n}" for n in range(12)})
        self._wait("damage, none read it", lambda client: "amount=x" not in values(client, "read", "damaged"))
        self._go_on("start")

    def move(self) -> None:
        """All partitions of a topic go to one broker, and then to the others."""
        for replicas in ("1", "2,3"):
            self.cluster.run(f"topic reassign events --replicas {replicas} --wait")
            self._go_on(f"moved to {replicas}")

    def restart(self) -> None:
        """Each broker and coordinator is stopped, and later killed."""
        for how in (signal.SIGTERM, signal.SIGKILL):
            for name, server in self.cluster.servers.items():
                if not name.startswith("controller"):
                    server.restart(how)
                    self.cluster.run("cluster health --timeout-ms 120000")
            self._go_on(how.name)

    def set_aside(self) -> None:
        """The controller loses its data, so all topics are set aside until they are restored."""
        before = {client: len(values(client, "read", "table")) for client in self.clients}
        properties = (self.cluster.data / "broker-1/meta.properties").read_text()
        controller = self.cluster.servers["controller-1"]
        controller.stop()
        shutil.rmtree(self.cluster.data / "controller-1")
        controller.command += ["--cluster-id", re.findall(r"cluster\.id *= *(\S+)", properties)[0]]
        controller.restart()
        time.sleep(30)
        self.cluster.run("cluster set-aside restore")
        self._go_on("set aside")
        self._wait("set aside, none began again", lambda client: len(values(client, "read", "table")) == before[client])

    def recreate(self) -> None:
        """A topic is deleted and created again. As on Kafka, a running consumer may skip some of its records."""
        self.cluster.run("topic delete recreated")
        self.cluster.run("topic create recreated")
        # These need a restart on Kafka 4.4 too: franz-go keeps the old topic's id, and librdkafka its leader epoch.
        stuck = [client for client in self.clients if client.name.startswith(("franz-go", "librdkafka"))]
        for client in stuck:
            client.start_again(signal.SIGTERM)
        self._wait(
            "recreated, all write",
            lambda client: any(value.rpartition("-")[0] == client.name for value in self._stored("recreated")),
        )
        self._wait(
            "recreated, all read",
            lambda client: set(self._stored("recreated")).intersection(values(client, "read", "recreated")),
        )
        # The restart has emptied their logs.
        self.clients = [client for client in self.clients if client not in stuck]
        self._go_on("recreated")


def scenario(cluster: Cluster, folder: Path) -> None:
    """Runs all steps."""
    programs, steps = commands(folder), Scenario(cluster)
    names = os.environ.get("KAFKA_CLIENTS", "").split() or list(programs)
    steps.fill([*programs["librdkafka"][:-1], "fill-table", cluster.kafka_bootstrap()], names)
    with ExitStack() as stack:
        for name in names:
            steps.clients.append(stack.enter_context(Process(name, [*programs[name], cluster.kafka_bootstrap()])))
        for step in (steps.start, steps.move, steps.restart, steps.set_aside):
            step()
        for client in steps.clients:
            if client.name == "franz-go" and not re.search(
                r"^guessed .*v(3\.9|4)", client.log.read_text(), re.MULTILINE
            ):
                sys.exit(f"failed: franz-go takes the broker for an old Kafka: {client.log.read_text()[:100]}")
        steps.recreate()
