"""Thalweg's mirror: beside MirrorMaker 2, and its planned switchover. Needs Java, Maven and Go."""

import os
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

import servers
from kafka_suites.admin import END, Admin, one_record
from kafka_suites.programs import tool

from .common import Settings, Table
from .kafka_protocol import RECORD_BYTES, kafka, load_program, run
from .partitions import cpu_seconds, write_to_each
from .turns import TURNS, Figures, against_warm_peer

PARTITIONS = 3
# MirrorMaker gets a task for each partition and large batches, which make it faster than its defaults. It copies no
# group offsets. Its timeouts let it sleep while a backlog is written.
MIRROR_MAKER_SETTINGS = {
    "clusters": "old, new",
    "old->new.enabled": "true",
    "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
    "offset-syncs.topic.location": "target",
    "emit.heartbeats.enabled": "false",
    "emit.checkpoints.enabled": "false",
    "sync.topic.acls.enabled": "false",
    "tasks.max": str(PARTITIONS),
    "new.producer.batch.size": "262144",
    "new.session.timeout.ms": "120000",
    "replication.factor": "1",
    **{f"{topic}.replication.factor": "1" for topic in ("checkpoints.topic", "offset-syncs.topic")},
    **{f"{topic}.storage.replication.factor": "1" for topic in ("config", "offset", "status")},
}


@dataclass
class Copier:
    """A way to copy one topic into a Thalweg broker."""

    topic: str
    destination: Admin
    # The destination's server, and MirrorMaker if it is used.
    processes: list[servers.Process]
    pause: Callable[[], object]
    resume: Callable[[], object]
    # Whether the copy's log start follows the source's.
    follows_trims: bool = False


def destination(settings: Settings) -> AbstractContextManager[servers.Cluster]:
    """Runs a `dev` with a port for Kafka's protocol."""
    return servers.dev(settings.binary, "--kafka-listen", "127.0.0.1:0")


@contextmanager
def built_in(settings: Settings, source: Admin) -> Iterator[Copier]:
    """Runs a broker with a mirror."""
    source.create_topic("built-in", PARTITIONS)
    with destination(settings) as cluster:
        cluster.run(f"mirror create old --from {source.bootstrap} --topic built-in --topic-config write.caching=true")
        pause, resume = (partial(cluster.run, f"mirror {action} old") for action in ("pause", "resume"))
        processes = list(cluster.servers.values())
        yield Copier("built-in", Admin(cluster.kafka_bootstrap()), processes, pause, resume, follows_trims=True)


@contextmanager
def mirror_maker(settings: Settings, source: Admin) -> Iterator[Copier]:
    """Runs a broker and MirrorMaker. One JVM serves all turns, so that it stays warm."""
    topic = "mirror-maker"
    source.create_topic(topic, PARTITIONS)
    with destination(settings) as cluster, tempfile.NamedTemporaryFile("w", suffix=".properties") as file:
        cluster.run(f"topic create {topic} --partitions {PARTITIONS} --config write.caching=true")
        addresses = {"old.bootstrap.servers": source.bootstrap, "new.bootstrap.servers": cluster.kafka_bootstrap()}
        properties = MIRROR_MAKER_SETTINGS | addresses | {"old->new.topics": topic}
        print(*map("=".join, properties.items()), sep="\n", file=file, flush=True)
        # The heap and the collector are those of Kafka's own script.
        command = ["java", "-Xmx2g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", f"{tool('kafka-3-jars')}/*"]
        command += ["org.apache.kafka.connect.mirror.MirrorMaker", file.name]
        with servers.Process("MirrorMaker", command) as process:
            pause, resume = (partial(process.child.send_signal, how) for how in (signal.SIGSTOP, signal.SIGCONT))
            processes = [*cluster.servers.values(), process]
            yield Copier(topic, Admin(cluster.kafka_bootstrap()), processes, pause, resume)
            process.stop(signal.SIGKILL)


def total(admin: Admin, topic: str) -> int:
    """Returns the number of records that were ever written to a topic."""
    return sum(admin.offsets(END, topic).values())


def take_turn(settings: Settings, load: Path, source: Admin, copier: Copier, _name: str) -> Figures:
    """Copies a backlog, and then a steady load."""
    count = settings.size(1_000_000, 20_000)

    def franz_go(*arguments: object) -> str:
        return run([str(load), source.bootstrap, copier.topic, *map(str, arguments)])

    def wait_for_copy(records: int) -> None:
        servers.wait_until("the records are copied", lambda: total(copier.destination, copier.topic) >= records)

    franz_go("produce", 1)
    wait_for_copy(total(source, copier.topic))
    copier.pause()
    # A mirror's fetches end a moment after the command.
    time.sleep(1)
    franz_go("produce", count)
    after = total(source, copier.topic)
    # A fetch that waited at the source may have delivered some records.
    before = total(copier.destination, copier.topic)
    os.sync()
    cpu_before, began = sum(map(cpu_seconds, copier.processes)), time.monotonic()
    copier.resume()
    wait_for_copy(after)
    seconds, cpu = time.monotonic() - began, sum(map(cpu_seconds, copier.processes)) - cpu_before
    os.sync()
    lag = float(franz_go("lag", settings.size(100_000, 1_000), copier.destination.bootstrap))
    for side in [source] if copier.follows_trims else [source, copier.destination]:
        for at, end in side.offsets(END, copier.topic).items():
            side.trim(at, end)
    return {
        "catch-up: records/s": (after - before) / seconds,
        "catch-up: server CPU, s/GB": cpu / ((after - before) * RECORD_BYTES / 1e9),
        "lag at 10 MB/s: p99, ms": lag / 1000,
    }


def against_mirror_maker(settings: Settings) -> Table:
    """Both copy from one node of Kafka to one broker of Thalweg. No server syncs."""
    yield ["case", "MirrorMaker 2", "mirror", "ratio"]
    with load_program() as load, kafka(1, {"log.retention.check.interval.ms": "5000"}) as side:
        source = Admin(side.bootstrap)
        with mirror_maker(settings, source) as theirs, built_in(settings, source) as ours:
            turns = (partial(take_turn, settings, load, source, copier) for copier in (theirs, ours))
            figures = against_warm_peer(settings, *turns)
    for case, (of_mirror_maker, of_mirror) in figures.items():
        yield [case, of_mirror_maker, of_mirror, of_mirror / of_mirror_maker]


def fill(source: Admin, partitions: int) -> None:
    """Creates the topic `events`. Each partition gets a record, and an offset of the group `readers`."""
    source.create_topic("events", partitions)
    for at in source.partitions("events"):
        source.call("Produce", at, **one_record(at))
    offsets = [{"partition_index": number, "committed_offset": 1} for number in range(partitions)]
    source.call("OffsetCommit", "readers", group_id="readers", topics=[{"name": "events", "partitions": offsets}])


def add_queues(source: servers.Cluster, count: int) -> None:
    """Each queue gets a topic with one partition, and finishes half of its 100 jobs."""
    for number in range(count):
        source.run(f"topic create jobs-{number} --partitions 1")
        source.run(f"produce jobs-{number}", "job\n" * 100)
        source.run(f"queue work workers-{number} jobs-{number} --max-records 50")


def switch_over(settings: Settings, source_bootstrap: str) -> float:
    """Returns the seconds from the start of the promotion until each partition has accepted a write."""
    partitions = settings.size(1_000, 20)
    fill(Admin(source_bootstrap), partitions)
    with three_brokers(settings) as cluster:
        cluster.run(f"mirror create old --from {source_bootstrap}")
        copy = Admin(cluster.kafka_bootstrap())
        servers.wait_until("the mirror has caught up", lambda: len(copy.committed("readers")) == partitions)
        os.sync()
        began = time.monotonic()
        cluster.run("mirror promote old")
        write_to_each(cluster, partitions)
        return time.monotonic() - began


def three_brokers(settings: Settings) -> AbstractContextManager[servers.Cluster]:
    """Runs a cluster whose topics have three replicas."""
    return servers.separate(settings.binary, brokers=3, coordinators=1, kafka=True)


def switchover(settings: Settings) -> Table:
    """The mirror has no lag, and the source takes no writes."""

    def from_thalweg() -> float:
        with three_brokers(settings) as source:
            add_queues(source, settings.size(100, 2))
            return switch_over(settings, source.kafka_bootstrap())

    def from_kafka() -> float:
        with kafka(1) as source:
            return switch_over(settings, source.bootstrap)

    yield ["source", "partitions", "until each partition has accepted a write, s"]
    for name, turn in (("Thalweg", from_thalweg), ("Kafka", from_kafka)):
        yield [name, settings.size(1_000, 20), median(turn() for _ in range(settings.size(TURNS, 1)))]
