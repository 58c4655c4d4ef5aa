"""Cases that write and read records."""

from typing import Any
from uuid import UUID

from .batches import CONTROL, GZIP, LOG_APPEND_TIME, ONE, TIME, TRANSACTIONAL, batch
from .peer import Peer
from .wire import Message

UNKNOWN_ID = UUID(int=7)
FUTURE = 4_000_000_000_000


def write(topic: str, data: bytes | None, partition: int = 0, **fields: Any) -> Message:
    """Returns a Produce with one batch. It names the topic by its name, so it has version 12 by default."""
    topics = [{"name": topic, "partition_data": [{"index": partition, "records": data}]}]
    return {"version": 12, "acks": -1, "timeout_ms": 10_000, "topic_data": topics} | fields


def read(topic: str, offset: int = 0, of_partition: Message | None = None, **fields: Any) -> Message:
    """Returns a Fetch for one partition that does not wait, in version 12 by default."""
    partition = {"fetch_offset": offset, "partition_max_bytes": 1 << 20} | (of_partition or {})
    return {"version": 12, "topics": [{"topic": topic, "partitions": [partition]}]} | fields


def offsets(topic: str, time: int, **of_partition: Any) -> Message:
    """Returns a ListOffsets for one partition."""
    return {"replica_id": -1, "topics": [{"name": topic, "partitions": [{"timestamp": time} | of_partition]}]}


def produce(peer: Peer) -> None:
    """Writes in each version, and writes that are invalid."""
    topic_id = peer.create("produce")
    for version in peer.versions["Produce"][3:]:
        request = write("produce", batch(), version=version)
        request["topic_data"][0]["topic_id"] = topic_id
        peer.ask(f"version {version}", "Produce", **request)
    peer.ask(
        "an unknown id",
        "Produce",
        13,
        acks=-1,
        topic_data=[{"topic_id": UNKNOWN_ID, "partition_data": [{"records": batch()}]}],
    )
    good = batch()
    for label, data in {
        "nulls": batch([(None, None, TIME), (b"", b"", -1)]),
        "gzip": batch([ONE, ONE], flags=GZIP),
        "no bytes": b"",
        "no records": batch([]),
        "a cut batch": good[:-3],
        "a cut header": good[:30],
        "two batches": good + good,
        "bytes after the batch": good + b"\0\0",
        "a wrong checksum": good[:-1] + b"\1",
        "an old format": good[:16] + b"\1" + good[17:],
        "an unknown format": good[:16] + b"\3" + good[17:],
        "a first offset": (5).to_bytes(8) + good[8:],
        "too few records": batch(count=2),
        "too many records": batch([ONE, ONE], count=1),
        "an unknown codec": batch(flags=6),
        "a marker": batch(flags=CONTROL),
        "the broker's time": batch(flags=LOG_APPEND_TIME),
        "a transaction without its id": batch(producer=(5, 0, 0), flags=TRANSACTIONAL),
        "a sequence without a producer": batch(producer=(-1, 0, 0)),
        "a producer without a sequence": batch(producer=(5, 0, -1)),
        "times in the future": batch([ONE, (b"", b"", FUTURE), ONE, (b"", b"", FUTURE)]),
    }.items():
        peer.create(topic := f"produce-{len(peer.answers)}")
        peer.ask(label, "Produce", **write(topic, data))
        peer.ask(f"after {label}", "Fetch", **read(topic))
    for acks in (1, 2, -2):
        peer.ask(f"acks {acks}", "Produce", **write("produce", good, acks=acks))
    for topic, partition in ("produce", 1), ("produce", -1), ("missing", 0), ("", 0), ("a b", 0):
        peer.ask(f"{topic!r} {partition}", "Produce", **write(topic, good, partition))
    peer.ask("no topics", "Produce", acks=-1, topic_data=[])
    peer.ask("a topic twice", "Produce", **write("", good) | {"topic_data": write("produce", good)["topic_data"] * 2})


def settings_of_writes(peer: Peer) -> None:
    """Writes that the settings of a topic refuse or change."""
    mixed = [ONE, (None, b"", TIME), ONE, (None, None, TIME)]
    for label, settings, data in [
        ("no keys", {"cleanup.policy": "compact"}, batch(mixed)),
        ("no keys with gzip", {"cleanup.policy": "compact"}, batch(mixed, flags=GZIP)),
        ("no key and a wrong time", {"cleanup.policy": "compact"}, batch([mixed[1], (b"", b"", FUTURE)])),
        ("too large", {"max.message.bytes": "100"}, batch([ONE] * 9)),
        ("no size at all", {"max.message.bytes": "0"}, batch()),
        ("too old", {"message.timestamp.before.max.ms": "1000"}, batch([ONE, (b"", b"", -1)])),
        ("the broker's time", {"message.timestamp.type": "LogAppendTime"}, batch([(b"", b"", FUTURE)])),
        ("another codec", {"compression.type": "uncompressed"}, batch(flags=GZIP)),
        ("more replicas than there are", {"min.insync.replicas": "2"}, batch()),
    ]:
        peer.create(topic := f"settings-{len(peer.answers)}", settings=settings)
        peer.ask(label, "Produce", **write(topic, data))
        peer.ask(label, "Fetch", **read(topic))


def idempotence(peer: Peer) -> None:
    """Sequences and epochs of a producer, also of one that the partition does not know."""
    peer.create("idempotence", 2)
    peer.ask_all("no transactional id", "InitProducerId", transactional_id=None, transaction_timeout_ms=-1)
    producer = peer.call("InitProducerId", transactional_id=None)["producer_id"]
    steps = [(0, 0), (0, 0), (0, 2), *((0, n) for n in range(1, 8)), (0, 6), (0, 0), (1, 3), (1, 0), (0, 8)]
    for partition, sequences in enumerate([steps, [(0, 7), (0, 8), (0, 7), (0, 3), (0, 0), (0, 10)]]):
        for step, (epoch, sequence) in enumerate(sequences):
            data = batch(producer=(producer, epoch, sequence))
            label = f"partition {partition}, step {step}: epoch {epoch}, sequence {sequence}"
            peer.ask(label, "Produce", **write("idempotence", data, partition))
    for topic, partitions in ("idempotence", [0, 1, 2, -1]), ("idempotence", []), ("missing", [0]), ("a b", [0]):
        peer.ask(
            f"{topic} {partitions}", "DescribeProducers", topics=[{"name": topic, "partition_indexes": partitions}]
        )


def fetch(peer: Peer) -> None:
    """Reads in each version, at each kind of offset, and with small limits."""
    topic_id = peer.create("fetch", 2)
    for step in range(3):
        peer.call("Produce", **write("fetch", batch([ONE, (b"", b"", TIME + step)])))
    partitions = [{"partition": index, "partition_max_bytes": 1 << 20} for index in (0, 1, 2)]
    peer.ask_all("all", "Fetch", topics=[{"topic": "fetch", "topic_id": topic_id, "partitions": partitions}])
    peer.ask("an unknown id", "Fetch", topics=[{"topic_id": UNKNOWN_ID, "partitions": partitions}])
    for offset in (-2, -1, 1, 5, 6, 7):
        peer.ask(f"offset {offset}", "Fetch", **read("fetch", offset))
    for name, values in {"partition_max_bytes": [0, 1, 200], "current_leader_epoch": [-2, 0, 1]}.items():
        for value in values:
            peer.ask(f"{name} {value}", "Fetch", **read("fetch", 0, {name: value}))
    for name, values in {"max_bytes": [0, 200], "min_bytes": [-1, 1 << 30], "isolation_level": [1]}.items():
        for value in values:
            peer.ask(f"{name} {value}", "Fetch", **read("fetch") | {name: value})
    for session, epoch in (-1, -1), (5, -1), (5, 0), (0, 0), (5, 1), (0, 1), (5, -2):
        peer.ask(f"session {session}, epoch {epoch}", "Fetch", **read("fetch", session_id=session, session_epoch=epoch))
    for topic in ("missing", "", "a b"):
        peer.ask(repr(topic), "Fetch", **read(topic))
    peer.ask("no topics", "Fetch", topics=[])
    peer.ask("a partition twice", "Fetch", 12, topics=read("fetch", 0)["topics"] + read("fetch", 4)["topics"])


def fetch_sessions(peer: Peer) -> None:
    """Reads in a session, in which partitions get records, change, fail and leave."""
    topic = {"topic": "sessions", "topic_id": peer.create("sessions", 3)}
    for version in (7, 12, peer.versions["Fetch"][-1]):
        ends = [peer.call("ListOffsets", **offsets("sessions", -1, partition_index=index)) for index in range(3)]
        first, second, third = (end["topics"][0]["partitions"][0]["offset"] for end in ends)
        steps: list[tuple[str, dict[int, int], Message]] = [
            ("begin", {0: first, 1: second, 2: third}, {}),
            ("no news", {}, {}),
            ("a record", {}, {"writes_to": 1}),
            ("the same offset", {}, {}),
            ("the next offset", {1: second + 1}, {}),
            ("room for no record", {}, {"writes_to": 0, "max_bytes": 0}),
            ("room for one of two", {}, {"writes_to": 2, "max_bytes": 1}),
            ("the turn of the other", {}, {"max_bytes": 1}),
            ("forgotten", {}, {"forgotten_topics_data": [topic | {"partitions": [0, 2]}]}),
            ("errors", {1: second + 5, 9: 0}, {}),
            ("errors again", {}, {}),
            ("mended", {1: second + 1}, {"forgotten_topics_data": [topic | {"partitions": [9]}]}),
            ("a wrong epoch", {}, {"session_epoch": 99}),
            ("the other way to name topics", {}, {"version": 13 if version < 13 else 12}),
            ("no partition is left", {}, {"forgotten_topics_data": [topic | {"partitions": [1]}]}),
            ("after the end", {}, {"session_epoch": 1}),
        ]
        session = epoch = 0
        for label, moved, fields in steps:
            if (index := fields.pop("writes_to", None)) is not None:
                peer.call("Produce", **write("sessions", batch(), index))
            partitions = [
                {"partition": n, "fetch_offset": at, "partition_max_bytes": 1 << 20} for n, at in moved.items()
            ]
            request: Message = {"session_id": session, "session_epoch": epoch}
            request["topics"] = [topic | {"partitions": partitions}] if moved else []
            answer = peer.call("Fetch", version, **request | fields)
            peer.keep(f"{label}, version {version}", "Fetch", answer | {"has_session": answer["session_id"] != 0})
            if not answer["error_code"]:
                session, epoch = answer["session_id"] or session, epoch + 1


def list_offsets(peer: Peer) -> None:
    """Looks up offsets by time and by epoch, and deletes records."""
    peer.create("offsets", 2)
    for time in (TIME, TIME + 20, TIME + 10):
        peer.call("Produce", **write("offsets", batch([(b"", b"", time)]), acks=1))
    for time in (-1, -2, -3, -4, -5, -6, -7, 0, TIME + 5):
        peer.ask_all(f"time {time}", "ListOffsets", **offsets("offsets", time))
        peer.ask(f"time {time} without records", "ListOffsets", **offsets("offsets", time, partition_index=1))
    peer.ask("after the last time", "ListOffsets", **offsets("offsets", FUTURE))
    for epoch in (0, 1, -2):
        peer.ask(f"leader epoch {epoch}", "ListOffsets", **offsets("offsets", -1, current_leader_epoch=epoch))
    peer.ask("no topics", "ListOffsets", replica_id=-1, topics=[])
    peer.ask("a partition twice", "ListOffsets", replica_id=-1, topics=offsets("offsets", -1)["topics"] * 2)
    places = [("offsets", 0), ("offsets", 1), ("offsets", 2), ("offsets", -1), ("missing", 0), ("a b", 0)]
    for topic, partition in places:
        peer.ask(f"{topic} {partition}", "ListOffsets", **offsets(topic, -1, partition_index=partition))
        for epoch in (-1, 0, 1):
            wanted = [{"topic": topic, "partitions": [{"partition": partition, "leader_epoch": epoch}]}]
            peer.ask(f"{topic} {partition}, epoch {epoch}", "OffsetForLeaderEpoch", replica_id=-1, topics=wanted)
    peer.create("table", settings={"cleanup.policy": "compact"})
    deletions = [("offsets", 0, offset) for offset in (1, 0, 4, -2, -1)] + [(*at, 0) for at in places[1:]]
    for topic, partition, offset in [*deletions, ("table", 0, 0)]:
        wanted = [{"name": topic, "partitions": [{"partition_index": partition, "offset": offset}]}]
        peer.ask(label := f"{topic} {partition} below {offset}", "DeleteRecords", topics=wanted, timeout_ms=10_000)
        peer.ask(f"after deleting {label}", "ListOffsets", **offsets("offsets", -2))
    peer.ask("below the start", "Fetch", **read("offsets", 0))
    peer.ask("no topics", "DeleteRecords", topics=[])


CASES = [produce, settings_of_writes, idempotence, fetch, fetch_sessions, list_offsets]
