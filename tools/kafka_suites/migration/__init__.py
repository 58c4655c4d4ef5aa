"""Migrates from a real Kafka with Thalweg's built-in mirror."""

import signal
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from benchmarks.kafka_protocol import is_open
from servers import WAIT_LIMIT, Cluster, Process, dev, separate, wait_until

from ..admin import END, START, Admin, offsets_of, one_record
from . import checks
from .checks import COMPACTED, expect, expect_same
from .clients import Clients, Position, Records, build, build_franz_go, read_by, records_in
from .source import LISTENERS, Source, secured_kafka

# The topics that the groups read.
READ = ["events", "payments"]
# The id of the Streams application, which is also the name of its group.
STREAMS = "totals"
# The listener and the SASL mechanism of each way to connect.
LOGINS = [
    ("PLAINTEXT", ""),
    *((listener, name) for listener in ("SASL", "SASL_TLS") for name in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")),
    ("TLS", ""),
    ("MTLS", ""),
]


def logins(binary: Path, folder: Path) -> None:
    """Copies a topic from one node of Kafka with each way to connect, and promotes it."""
    commands = {"franz-go": build_franz_go(folder)}
    with secured_kafka(binary, folder, 1, list(LISTENERS)) as source, dev(binary, "--kafka-listen=127.0.0.1:0") as new:
        create_client = [str(binary), "cert", "create-client", "mirror", "--dir", str(source.certs)]
        subprocess.run(create_client, stdout=subprocess.DEVNULL, check=True)
        copy = Admin(new.kafka_bootstrap())
        for listener, mechanism in LOGINS:
            name = f"{listener}-{mechanism}".strip("-").lower().replace("_", "-")
            source.admin.create_topic(name, 2)
            written = Clients(commands, source.side.bootstrap).records(f"write {name} 20")
            new.run(f"mirror create {name} --topic {name} {source.mirror_flags(listener, mechanism)}")
            new.run(f"mirror promote {name} --wait 1m")
            expect_same(f"the copy with {name}", written, Clients(commands, copy.bootstrap).stored(copy, name))
            print(f"copied with {name}", flush=True)
        checks.same_batches(source.admin, copy)


class Application(ExitStack):
    """The producers, the groups and the Streams application, while they use one cluster."""

    def __init__(self, clients: Clients, state: Path) -> None:
        super().__init__()
        self.load = self.enter_context(clients.start("franz-go", "load"))
        self.streams = self.enter_context(clients.start("java", f"totals {STREAMS} {state}"))
        self.callback(self.streams.stop, signal.SIGKILL)
        self.members = {
            name: self.enter_context(clients.start(name, f"group {name} {' '.join(READ)}")) for name in clients.commands
        }

    def written(self, outcome: str = "committed") -> Records:
        """Returns the records that the producers have written with this outcome."""
        expect(not self.load.child.poll(), "the producers have failed")
        return records_in(self.load.log.read_text(), outcome)

    def wait_for_writes(self) -> None:
        """Waits until the producers have written more to each topic."""
        before = self.written().keys()

        def has_written() -> bool:
            topics = [at.topic for at in self.written().keys() - before]
            return all(topics.count(topic) >= 20 for topic in (*READ, "trimmed", COMPACTED))

        wait_until("the producers write", has_written)

    def wait_for_reads(self, wanted: set[Position]) -> None:
        """Waits until each group has read these records."""
        for name, member in self.members.items():

            def has_read(member: Process = member) -> bool:
                expect(member.child.poll() is None, f"{member.name} has ended")
                return wanted <= set(read_by(member))

            wait_until(f"group {name} has read the records", has_read)

    def wait_for_progress(self) -> None:
        """Waits until the producers have written more, and the groups have read it."""
        self.wait_for_writes()
        self.wait_for_reads({at for at in self.written() if at.topic in READ})

    def stop_members(self) -> dict[str, list[Position]]:
        """Lets the members commit and leave. Returns what each group has read."""
        for member in self.members.values():
            expect(member.stop() != -signal.SIGKILL, f"{member.name} has not stopped in time")
        return {name: read_by(member) for name, member in self.members.items()}

    def stop_producers(self) -> dict[str, Records]:
        """Lets the producers end their transactions. Returns their records by outcome."""
        expect(self.load.stop() == 0, "the producers have not stopped in time")
        return {outcome: self.written(outcome) for outcome in ("committed", "aborted", "unknown")}


class Migration:
    """Both clusters. Each public method is a step."""

    def __init__(self, source: Source, cluster: Cluster, commands: dict[str, list[str]]) -> None:
        self.source, self.cluster = source, cluster
        self.old, self.new = source.admin, Admin(cluster.kafka_bootstrap())
        self.old_clients = Clients(commands, source.side.listeners["SASL_TLS"], source.login("app"))
        self.new_clients = Clients(commands, self.new.bootstrap)
        self.groups = [*commands, STREAMS]
        # The records that were written beside the application.
        self.others: Records = {}
        self._began = time.monotonic()

    def _say(self, what: str) -> None:
        print(f"{time.monotonic() - self._began:4.0f} s: {what}", flush=True)

    def _expect_no_problem(self) -> None:
        mirror = self.cluster.json("mirror describe old")
        for topic in mirror["topics"]:
            warnings = topic["warnings"]
            if topic["name"].endswith("-repartition"):
                # Streams deletes these records as soon as it has processed them, so the mirror can miss some.
                warnings = [one for one in warnings if not one.endswith("before they were copied")]
            expect(topic["state"] != "failed" and not warnings, f"the mirror reports {topic}")

    def _wait_for_copy(self) -> None:
        """Waits until the copy has all records and group offsets that the source has now."""
        ends, committed = self.old.offsets(END), {group: self.old.committed(group) for group in self.groups}

        def has_all() -> bool:
            self._expect_no_problem()
            copied = {group: self.new.committed(group) for group in self.groups}
            own_ends = self.new.offsets(END)
            for group, offsets in copied.items():
                ahead = {at: offset for at, offset in offsets.items() if offset > own_ends[at]}
                expect(not ahead, f"group {group} is ahead of the copy: {ahead}")
            return all(own_ends.get(at, -1) >= end for at, end in ends.items()) and all(
                copied[group].get(at, -1) >= offset for group in committed for at, offset in committed[group].items()
            )

        wait_until("the records and the group offsets are copied", has_all)

    def _trim_inside_batch(self) -> None:
        """Moves the start of `trimmed` to the second record of a batch in the middle of its log."""
        at = ("trimmed", 0)
        large = [offsets for offsets in map(offsets_of, self.old.batches(at)) if len(offsets) > 1]
        self.old.trim(at, large[len(large) // 2][1])

    def create_topics(self) -> None:
        """Creates the topics of the application in Kafka."""
        for topic, partitions in {"events": 3, "payments": 3, "totals": 3, "trimmed": 1}.items():
            self.old.create_topic(topic, partitions)
        compaction = {"cleanup.policy": "compact", "segment.ms": "5000", "min.cleanable.dirty.ratio": "0.01"}
        self.old.create_topic(COMPACTED, 2, compaction)

    def create_mirror(self, application: Application) -> None:
        """Starts the copy when Kafka has gaps, a trimmed log and offsets of all groups."""
        application.wait_for_progress()
        wait_until("all groups commit", lambda: all(map(self.old.committed, self.groups)))
        rows = {at for at in application.written() if at.topic == COMPACTED}
        wait_until("Kafka compacts", lambda: rows - self.old_clients.stored(self.old, COMPACTED).keys())
        self._trim_inside_batch()
        as_mirror = Clients(self.old_clients.commands, self.old_clients.bootstrap, self.source.login("mirror"))
        refusal = as_mirror.attempt("write events 1").stderr
        expect("AUTHORIZATION_FAILED" in refusal, f"Kafka lets the mirror's user write: {refusal}")
        self.cluster.run(f"mirror create old {self.source.mirror_flags('SASL_TLS', 'SCRAM-SHA-512')}")
        self._wait_for_copy()
        refusal = str(self.new.attempt("Produce", ("events", 0), **one_record(("events", 0))))
        expect("because mirror old copies it" in refusal, f"a write to the copy is not refused: {refusal}")
        self._say("the mirror has caught up")

    def change_topics(self) -> None:
        """Adds partitions and a topic, and trims a log again."""
        self.old.add_partitions("events", 5)
        self.old.create_topic("late", 2)
        self.others |= self.old_clients.records("write late 20")
        self._trim_inside_batch()

    def kill_brokers(self, application: Application, index: int) -> None:
        """Kills a node of Kafka and a broker of Thalweg. The copy must continue without them, and with them."""
        node, broker = self.source.side.processes[index], self.cluster.servers[f"broker-{index + 1}"]
        node.stop(signal.SIGKILL)
        application.wait_for_writes()
        broker.stop(signal.SIGKILL)
        application.wait_for_writes()
        self._wait_for_copy()
        node.start_again(signal.SIGKILL)
        broker.restart()
        wait_until("Kafka's node runs", lambda: is_open(self.old.bootstrap.split(",")[index]))
        wait_until("all replicas are in sync", lambda: self.old.is_in_sync() and self.new.is_in_sync())
        application.wait_for_progress()
        self._say(f"the copy has continued through the kills of node {index + 1} on both sides")

    def refuse_promotion(self) -> None:
        """A promotion must change nothing while Kafka takes writes."""
        command = [str(self.cluster.binary), "--bootstrap", self.cluster.bootstrap, "mirror", "promote", "old"]
        for flags in (["--dry-run"], []):
            done = subprocess.run([*command, *flags], capture_output=True, text=True, timeout=WAIT_LIMIT, check=False)
            expect(done.returncode != 0 and "still takes writes" in done.stderr, f"no refusal: {done}")
        states = {topic["state"] for topic in self.cluster.json("mirror describe old")["topics"]}
        expect(states == {"mirroring"}, f"the refused promotion has left topics in the states {states}")
        self._say("the promotion is refused while Kafka takes writes")

    def promote(self) -> None:
        """Promotes the mirror, and compares the clusters."""
        # Kafka aborts the transaction of the killed Streams application after its timeout. That is a write too.
        wait_until("no transaction is open", lambda: self.old.offsets(END, is_stable=True) == self.old.offsets(END))
        promotion = self.cluster.json("mirror promote old --wait 2m")
        expect(not any(topic["aborted"] for topic in promotion["topics"]), f"the promotion has aborted: {promotion}")
        self._expect_no_problem()
        for group in self.groups:
            expect_same(f"the offsets of group {group}", self.old.committed(group), self.new.committed(group))
        codecs = checks.same_batches(self.old, self.new)
        expect(len(codecs) == 5, f"some codecs are not used: {codecs}")
        expect(all(self.old.offsets(END, "events").values()), "an added partition has no records")
        wanted, found = self.old_clients.stored(self.old), self.new_clients.stored(self.new)
        expect_same("the committed records", checks.compacted(wanted), checks.compacted(found))
        self._say(f"promoted: {len(found)} committed records and {codecs.total()} batches are the same")

    def finish(self, application: Application, read: dict[str, list[Position]], written: dict[str, Records]) -> None:
        """Lets the application continue in Thalweg. `read` and `written` are from its time in Kafka."""
        application.wait_for_progress()
        outcomes = {name: written[name] | records for name, records in application.stop_producers().items()}
        outcomes["committed"] |= self.others
        expect(written["aborted"], "no transaction was aborted in Kafka")

        def has_all_totals() -> bool:
            topics = [at.topic for at in self.new_clients.stored(self.new, "payments", "totals")]
            return topics.count("totals") >= topics.count("payments")

        def has_consumed_all() -> bool:
            committed, stored = self.new.committed(STREAMS), self.new_clients.stored(self.new, "payments")
            return all(at.offset < committed.get((at.topic, at.partition), 0) for at in stored)

        wait_until("Streams has read all payments", has_consumed_all)
        wait_until("Streams has written all totals", has_all_totals)
        stored = self.new_clients.stored(self.new, "totals", *{at.topic for at in outcomes["committed"]})
        checks.as_written(stored, self.new.offsets(START), outcomes)
        checks.right_totals(stored)
        to_read = {at for at in stored if at.topic in READ}
        application.wait_for_reads({at for at in application.written() if at.topic in READ})
        for group, after in application.stop_members().items():
            checks.continued(group, read[group], after, to_read)
            lag = len({at for at in written["committed"] if at.topic in READ} - set(read[group]))
            expect(lag, f"group {group} had no lag at the promotion")
            self._say(f"group {group} had a lag of {lag}, and has read exactly its {len(after)} remaining records")
        self._say(f"Streams has the right totals for {sum(at.topic == 'payments' for at in stored)} payments")


def migration(binary: Path, folder: Path) -> None:
    """Moves an application from a secured Kafka with three nodes, while each broker on both sides is killed once."""
    commands = build(folder)
    with (
        secured_kafka(binary, folder, 3, ["SASL_TLS"]) as source,
        separate(binary, brokers=3, coordinators=1, kafka=True, broker_flags=lambda _: ["--cleaner-backoff=2s"]) as new,
    ):
        steps = Migration(source, new, commands)
        steps.create_topics()
        with Application(steps.old_clients, folder / "old-state") as application:
            steps.create_mirror(application)
            steps.change_topics()
            for index in range(3):
                steps.kill_brokers(application, index)
            # The consumers stop first, so that they must continue in the middle of the copied records.
            read = application.stop_members()
            application.streams.stop(signal.SIGKILL)
            steps.refuse_promotion()
            application.wait_for_writes()
            written = application.stop_producers()
        steps.promote()
        for node in source.side.processes:
            node.stop(signal.SIGKILL)
        # With an empty folder, Streams must restore its state from the copied changelog.
        with Application(steps.new_clients, folder / "new-state") as application:
            steps.finish(application, read, written)
