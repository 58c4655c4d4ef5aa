"""Decides when a table has caught up, and when it must load again. See docs/internals/design/tables.md."""

import time
from collections.abc import Mapping
from typing import NamedTuple

from . import _admin
from ._connection import Connection
from ._errors import Error, from_field
from ._fetcher import Chunk, no_retry
from ._records import isolation
from .v1 import consumer_pb2

_DEFAULT_TOMBSTONE_MS = 86_400_000


class Bounds(NamedTuple):
    """The state of a topic, from after the time `at`. Times are by the wall clock, which counts a suspension too."""

    at: float
    topic_id: str
    tombstone_seconds: float
    counts: list[int]
    """The numbers of partitions that the topic has had, with the present one last."""
    has_broker_times: bool
    starts: dict[int, int]
    ends: dict[int, int]
    """The ends of the acknowledged records."""


class Outdated(Exception):
    """The records that were read may differ from the topic. The argument is the reason."""


class MissedTombstones(Outdated):
    """Compaction may have removed tombstones before they were read."""


def look_up(connection: Connection, topic: str, deadline: float | None = None) -> Bounds:
    """Returns the bounds of the topic that has this name now."""
    at = time.time()
    known = _admin.metadata(connection, topic, deadline)
    _check_retention(topic, known.configs)
    request = consumer_pb2.ListOffsetsRequest(isolation_level=isolation(read_uncommitted=True))
    for index in range(len(known.partitions)):
        request.partitions.add(topic=topic, topic_id=bytes.fromhex(known.topic_id), partition=index)
    method = "ConsumerService/ListOffsets"
    results = connection.call(method, request, consumer_pb2.ListOffsetsResponse, deadline, no_retry).results
    if failed := next((one for one in results if one.HasField("error")), None):
        raise from_field(failed.error)
    tombstone_seconds = int(known.configs.get("delete.retention.ms", _DEFAULT_TOMBSTONE_MS)) / 1000
    starts = {one.partition: one.log_start_offset for one in results}
    ends = {one.partition: max(one.offset, one.acknowledged_end_offset) for one in results}
    former_counts = [int(count) for count in known.configs.get("former.partition.counts", "").split(",") if count]
    counts = [*former_counts, len(known.partitions)]
    has_broker_times = known.configs.get("message.timestamp.type") == "LogAppendTime"
    return Bounds(at, known.topic_id, tombstone_seconds, counts, has_broker_times, starts, ends)


def _check_retention(topic: str, configs: Mapping[str, str]) -> None:
    """Refuses a topic whose retention deletes the latest records of keys, unless `compact,delete` asks for that."""
    has_limit = configs.get("retention.ms") != "-1" or int(configs.get("retention.bytes", -1)) >= 0
    if has_limit and configs.get("cleanup.policy", "delete") == "delete":
        raise Error(
            "INVALID_CONFIG",
            f"a table of {topic} would lack the keys that retention deletes; set cleanup.policy=compact on the topic, "
            "or keep its records for ever with retention.ms=-1 and retention.bytes=-1",
        )


def has_reached(offsets: Mapping[int, int], ends: Mapping[int, int]) -> bool:
    """Returns whether each of these partitions is read up to its end."""
    return all(offsets.get(index, -1) >= end for index, end in ends.items())


class Progress:
    """The offsets and rounds of one pass over a topic. A round reads up to the ends of one lookup."""

    def __init__(self, topic: str, bounds: Bounds) -> None:
        self._topic, self.bounds = topic, bounds
        self.offsets = bounds.starts.copy()
        self.round: Bounds | None = None
        self._begun: set[int] = set()
        # No tombstone from before this time is missing.
        self._complete_at = bounds.at
        # The shortest life of tombstones since then, and how long after that time a gap in the offsets was read.
        self._tombstone_seconds = bounds.tombstone_seconds
        self._gap_after = 0.0

    def note_bounds(self, bounds: Bounds) -> None:
        """Takes the result of a lookup, and begins a round if none runs."""
        if bounds.topic_id != self.bounds.topic_id:
            raise Outdated("the topic was deleted and created again")
        if bounds.counts != self.bounds.counts:
            raise Outdated("the topic has more partitions")
        if bounds.has_broker_times != self.bounds.has_broker_times:
            raise Outdated("the topic has another message.timestamp.type")
        if not has_reached(bounds.ends, self.offsets):
            raise Outdated("the topic has lost records that were read")
        self.bounds = bounds
        self._tombstone_seconds = min(self._tombstone_seconds, bounds.tombstone_seconds)
        self._check_gaps()
        self.round = self.round or bounds
        # A new leader may lack records that only the previous one had.
        self.round = self.round._replace(ends={at: min(end, bounds.ends[at]) for at, end in self.round.ends.items()})

    def note_chunk(self, chunk: Chunk) -> None:
        """Takes the next data of a partition."""
        if chunk.lost:
            text = f"the object store has lost records of {self._topic}-{chunk.partition}, so values may be outdated"
            raise Error("STORAGE_ERROR", f"{text}; trim the partition to offset {chunk.lost[-1].next_offset}")
        if chunk.partition in self._begun and len(chunk.records) < chunk.next - chunk.first:
            self._gap_after = time.time() - self._complete_at
            self._check_gaps()
        self._begun.add(chunk.partition)
        self.offsets[chunk.partition] = chunk.next

    def _check_gaps(self) -> None:
        if self._gap_after > self._tombstone_seconds:
            raise MissedTombstones("it was behind for longer than delete.retention.ms, and may have missed tombstones")

    def end_round(self) -> float | None:
        """Ends the round if all its records are read, and then returns its time."""
        if not self.round or not has_reached(self.offsets, self.round.ends):
            return None
        self._complete_at, self.round = self.round.at, None
        self._tombstone_seconds, self._gap_after = self.bounds.tombstone_seconds, 0.0
        return self._complete_at
