"""Kafka's share consumers and workers with gRPC in one queue, and Kafka's tools for share groups.

The value of each record is a number. A worker releases the first delivery of a number that ends in 1, rejects a number
that ends in 2, and accepts all else. It prints these lines, with times in milliseconds since 1970:

    delivered VALUE COUNT TIME    TIME is when the worker last had no records in its buffers
    confirmed VALUE TIME          the server has confirmed that the record is accepted or rejected

The command line prints no confirmations. KAFKA_SECONDS is the duration of the faults, 120 by default.
"""

import itertools
import os
import random
import re
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from servers import Cluster, Process, wait_until

from .programs import ROOT, events, java, jvm, run, tool

SOURCE = ROOT / "tests/kafka"
GROUP = "workers"
# What `thalweg queue work` runs for each record.
JOB = """value=$(cat); echo "delivered $value $QUEUE_DELIVERY $(date +%s%3N)"
case "$value $QUEUE_DELIVERY" in *"1 1") exit 1 ;; *"2 "*) exit 65 ;; esac"""
# A delivery that began before a confirmation can reach its worker after it. This bounds that time, in milliseconds.
IN_TRANSIT = 2_000


class Workers(ExitStack):
    """One worker with each client. They read the topic `jobs`, and each reads a topic with its own name."""

    NAMES = ("java", "franz-go", "confluent-kafka", "grpc", "command-line")

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        super().__init__()
        self.cluster, self._franz_go = cluster, folder / "franz-go"
        run(["go", "build", "-C", str(SOURCE / "share"), "-o", str(self._franz_go), "."])
        self.processes: dict[str, Process] = {}
        # The output of the processes that were killed.
        self._earlier = dict.fromkeys(self.NAMES, "")

    def _command(self, name: str) -> Sequence[str | Path]:
        cluster, python = self.cluster, [str(SOURCE / "python_workers.py"), name]
        if name == "command-line":
            work = ["queue", "work", GROUP, "jobs", name, "--", "sh", "-c", JOB]
            return [cluster.binary, "--bootstrap", cluster.bootstrap, *work]
        programs = {
            "java": [*jvm("kafka-jars"), str(SOURCE / "ShareWorker.java")],
            "franz-go": [str(self._franz_go)],
            "confluent-kafka": [tool("kafka-python"), *python],
            "grpc": ["env", f"PYTHONPATH={ROOT}/clients/python/src", tool("python-grpc"), *python],
        }
        bootstrap = cluster.bootstrap if name == "grpc" else cluster.kafka_bootstrap()
        return [*programs[name], bootstrap, GROUP, "jobs", name]

    def start(self, *settings: str) -> None:
        """Creates the topics, sets the group's settings with Kafka's tool, and starts the workers."""
        self.cluster.run("topic create jobs --partitions 3")
        self.cluster.run(f"topic create dead {' '.join(self.NAMES)} --partitions 1")
        settings += ("share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dead")
        configs(self.cluster, f"--alter --add-config {','.join(settings)}", "^Completed")
        for name in self.NAMES:
            self.processes[name] = self.enter_context(Process(name, self._command(name)))
        self.callback(self.kill_all)

    def kill(self, name: str) -> None:
        """Kills a worker, and starts it again."""
        self.processes[name].stop(signal.SIGKILL)
        self._earlier[name] += self.processes[name].log.read_text(errors="replace") + "\n"
        self.processes[name].start_again(signal.SIGKILL)

    def kill_all(self) -> None:
        """Kills all workers."""
        for process in self.processes.values():
            process.stop(signal.SIGKILL)

    def lines(self, word: str, *names: str) -> list[list[int]]:
        """Returns the numbers in the lines that begin with a word, of these workers or of all. Each must still run."""
        found: list[str] = []
        for name in names or self.NAMES:
            if (code := self.processes[name].child.poll()) is not None:
                sys.exit(f"failed: the worker {name} ended with code {code}")
            output = self._earlier[name] + self.processes[name].log.read_text(errors="replace")
            found += re.findall(rf"^{word} ([\d ]+ \d{{13}})\n", output, re.MULTILINE)
        return [[int(number) for number in line.split()] for line in found]

    def wait_for_each(self, when: str) -> None:
        """Waits until each worker has got another record."""
        before = {name: len(self.lines("delivered", name)) for name in self.NAMES}

        def have_more() -> bool:
            time.sleep(0.5)
            return all(len(self.lines("delivered", name)) > count for name, count in before.items())

        wait_until(f"each worker gets a record {when}", have_more)

    def values(self, topic: str) -> list[int]:
        """Returns the values in a topic."""
        return sorted(map(int, self.cluster.run(f"consume {topic} --from-beginning --until-end").split()))

    def is_done(self) -> bool:
        """Returns whether each record of the queue is accepted, or is dead and has its copy."""
        self.lines("delivered")
        time.sleep(0.2)
        partitions = self.cluster.json(f"queue describe {GROUP}")["partitions"]
        return not any(one[state] for one in partitions for state in ("waiting", "locked", "retrying", "uncopied"))


def configs(cluster: Cluster, arguments: str, *wanted: str, group: str = GROUP) -> None:
    """Runs kafka-configs.sh for a group."""
    entity = f"--bootstrap-server {cluster.kafka_bootstrap()} --entity-type groups --entity-name {group}"
    run(java("tools.ConfigCommand", f"{entity} {arguments}"), *wanted)


def share_groups(cluster: Cluster, arguments: str, *wanted: str) -> None:
    """Runs kafka-share-groups.sh."""
    command = f"--bootstrap-server {cluster.kafka_bootstrap()} {arguments}"
    run(java("tools.consumer.group.ShareGroupCommand", command), *wanted)


def share_consumers(cluster: Cluster, folder: Path) -> None:
    """Each worker accepts, releases and rejects a record of its own topic. Then all share one partition."""
    with Workers(cluster, folder) as workers:
        workers.start("share.retry.backoff.ms=100", "share.heartbeat.interval.ms=500")
        firsts = {name: 10 * index for index, name in enumerate(workers.NAMES)}
        for name, first in firsts.items():
            cluster.run(f"produce {name}", f"{first}\n{first + 1}\n{first + 2}\n")
        wait_until("each worker has got four records", lambda: len(workers.lines("delivered")) >= 4 * len(firsts))
        wait_until("the workers' own records are settled", workers.is_done)
        for name, first in firsts.items():
            found = sorted((value - first, count) for value, count, _ in workers.lines("delivered", name))
            if found != [(0, 1), (1, 1), (1, 2), (2, 1)]:
                sys.exit(f"failed: {name} got these offsets and delivery counts: {found}")
        if (dead := workers.values("dead")) != [first + 2 for first in firsts.values()]:
            sys.exit(f"failed: the dead letters are {dead}")

        shared: list[int] = []

        def all_have_shared() -> bool:
            shared.append(100 + 10 * len(shared))
            cluster.run("produce jobs --partition 0", f"{shared[-1]}\n")
            return all(len(workers.lines("delivered", name)) > 4 for name in workers.NAMES)

        wait_until("each worker has got a record of the shared partition", all_have_shared)
        wait_until("the shared records are accepted", workers.is_done)
        if (got := sorted(value for value, *_ in workers.lines("delivered") if value >= 100)) != shared:
            sys.exit(f"failed: {shared} were written, and {got} were delivered")
        wait_until(
            "each client reports four confirmations",
            lambda: all(len(workers.lines("confirmed", name)) > 3 for name in workers.NAMES if name != "command-line"),
        )
        describe = f"--describe --group {GROUP}"
        share_groups(cluster, f"{describe} --offsets", rf"^{GROUP} +jobs +0 +{len(shared)} +0\b")
        members = [rf"^{GROUP} .*(jobs:0,1,2;{name}:0|{name}:0;jobs:0,1,2)" for name in workers.NAMES[:3]]
        share_groups(cluster, f"{describe} --members", *members)
        share_groups(cluster, f"{describe} --state", rf"^{GROUP} .* Stable +4\b")


def share_tools(cluster: Cluster) -> None:
    """Kafka's tools change, list and delete a share group without members."""
    cluster.run("topic create idle --partitions 1")
    cluster.run("produce idle", "a\nb\nc\n")
    configs(cluster, "--alter --add-config share.delivery.count.limit=3", "^Completed", group="idle")
    configs(cluster, "--describe", r"^ +share.delivery.count.limit=3 ", group="idle")
    share_groups(cluster, "--reset-offsets --group idle --topic idle --to-earliest --execute", r"^idle +idle +0 +0\b")
    share_groups(cluster, "--describe --group idle", r"^idle +idle +0 +0 +3\b")
    share_groups(cluster, "--list --state", r"^idle +Empty\b")
    share_groups(cluster, "--delete-offsets --group idle --topic idle", r"^idle +Successful")
    if partitions := cluster.json("queue describe idle")["partitions"]:
        sys.exit(f"failed: the queue still reads {partitions}")
    share_groups(cluster, "--delete --group idle", "was successful")
    if "idle" in cluster.run("group list").split():
        sys.exit("failed: the queue is not deleted")


def check_deliveries(workers: Workers, written: list[int]) -> None:
    """Each record is accepted or is a dead letter, and none was delivered after a confirmation."""
    delivered, dead = workers.lines("delivered"), set(workers.values("dead"))
    accepted = {value for value, count, _ in delivered if value % 10 != 2 and (value % 10, count) != (1, 1)}
    if lost := sorted(set(written) - accepted - dead):
        sys.exit(f"failed: {len(lost)} records are neither accepted nor dead letters: {lost[:20]}")
    # The earliest confirmation of a record counts.
    confirmed = {value: at for value, at in sorted(workers.lines("confirmed"), reverse=True)}
    late = [
        f"{value} to {name} with count {count}, {at - confirmed[value]} ms later"
        for name in workers.NAMES
        for value, count, at in workers.lines("delivered", name)
        if at > confirmed.get(value, at) + IN_TRANSIT
    ]
    if late:
        sys.exit(f"failed: {len(late)} deliveries came after a confirmation: {late[:20]}")
    by_worker = ", ".join(f"{name} {len(workers.lines('delivered', name))}" for name in workers.NAMES)
    print(f"{len(written)} records, {len(confirmed)} confirmed, {len(dead)} dead letters; deliveries: {by_worker}")


def queue_faults(cluster: Cluster, folder: Path) -> None:
    """All workers share a topic, while brokers, coordinators and workers are killed and started again."""
    (folder / "producer").write_text("enable.idempotence=true\nretries=2147483647\n")
    flags = f"--topic jobs --throughput 100 --acks -1 --command-config {folder}/producer"
    producing = java("tools.VerifiableProducer", f"--bootstrap-server {cluster.kafka_bootstrap()} {flags}")
    servers = [server for name, server in cluster.servers.items() if not name.startswith("controller")]
    with Workers(cluster, folder) as workers:
        workers.start("share.record.lock.duration.ms=5000", "share.retry.backoff.ms=100")
        with Process("producer", producing) as producer:
            workers.wait_for_each("before the faults")
            end, kills = time.monotonic() + int(os.environ.get("KAFKA_SECONDS", "120")), 0
            for server in itertools.cycle(random.sample(servers, len(servers))):
                server.stop(signal.SIGKILL)
                # After a long pause, another server has taken over.
                time.sleep(random.choice((0, 1, 10)))
                server.restart()
                cluster.run("cluster health --timeout-ms 120000")
                time.sleep(2)
                workers.kill(workers.NAMES[kills % len(workers.NAMES)])
                time.sleep(2)
                kills += 1
                if time.monotonic() > end:
                    break
            workers.wait_for_each("after the faults")
            producer.stop()
            acknowledged = {int(event["value"]) for event in events(producer, "producer_send_success")}
        wait_until("all records are settled", workers.is_done)
        print(f"{kills} servers and {kills} workers were killed")
        check_deliveries(workers, sorted(acknowledged.union(workers.values("jobs"))))
