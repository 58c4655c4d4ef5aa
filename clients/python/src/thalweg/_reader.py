"""Reads partitions without a group, with long polls."""

from bisect import bisect_left
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from itertools import chain

from . import _admin
from ._bookmark import advancing, checked
from ._connection import Connection
from ._errors import Error, from_field, log
from ._fetcher import Chunk, Fetcher, Outage
from ._options import ReadOptions, check_names
from ._records import Bookmark, Record, check_time, isolation
from ._waiting import now, sleep
from .v1 import consumer_pb2
from .v1.consumer_pb2 import OFFSET_SPEC_EARLIEST, OFFSET_SPEC_LATEST, OFFSET_SPEC_TIMESTAMP

# The seconds between two lookups of the number of partitions.
_METADATA_AGE = 30.0
_RETRY_PAUSE = 0.2


def _before(chunk: Chunk, end: int) -> Chunk:
    """Drops the records from the offset `end` on."""
    count = bisect_left(chunk.records, end, key=lambda record: record.offset)
    if count == len(chunk.records):
        return chunk
    return chunk._replace(records=chunk.records[:count], next=chunk.records[count].offset)


class Reader:
    """The positions of one reader."""

    def __init__(self, connection: Connection, topic: str, options: ReadOptions) -> None:
        check_names(options, ReadOptions)
        self._connection, self._topic = connection, topic
        self._start = options.get("start", "earliest")
        if not isinstance(self._start, int | datetime) and self._start not in ("earliest", "latest"):
            raise ValueError(f'start must be "earliest", "latest", an offset or a datetime, not {self._start!r}')
        self._bookmark = options.get("bookmark")
        if "bookmark" in options and not isinstance(self._bookmark, dict):
            raise TypeError(f"bookmark must be a dict, which is empty for the first read, not {self._bookmark!r}")
        read_uncommitted = options.get("read_uncommitted", False)
        self._isolation = isolation(read_uncommitted)
        known = _admin.metadata(connection, topic)
        stored = checked(self._bookmark, topic, known.topic_id, len(known.partitions)) if self._bookmark else None
        # The leader epochs of the latest lookup of offsets.
        self._epochs: dict[int, int] = {}
        self._fetcher = Fetcher(connection, topic, known.topic_id, read_uncommitted, options.get("filter", ""))
        self._outage = Outage(connection, topic)
        partitions = options.get("partitions", range(len(known.partitions)))
        self._ends = self._stable_ends(partitions) if options.get("until_end") else None
        self._follows_new_partitions = "partitions" not in options and self._ends is None
        self._looked_up_at = now()
        for index, offset in self._first_offsets(partitions, stored).items():
            self._fetcher.seek(index, offset)
        # The partitions whose stored epoch no fetch has checked yet.
        self._unchecked = set(self._fetcher.positions if stored else ())
        if self._bookmark is not None:
            self._bookmark.update(self._completed(stored or Bookmark(topic_id=known.topic_id, offsets={}, epochs={})))

    def _completed(self, bookmark: Bookmark) -> Bookmark:
        """Adds the partitions that the bookmark lacks, and gives its epochs to the positions."""
        for index, position in self._fetcher.positions.items():
            bookmark["offsets"][str(index)] = position.offset
            position.last_leader_epoch = bookmark["epochs"].setdefault(str(index), self._epochs[index])
        return bookmark

    def _stable_ends(self, partitions: Iterable[int]) -> dict[int, int]:
        """Returns the ends of all acknowledged records, once they are replicated and no open transaction hides them."""
        ends = self._offsets(partitions, OFFSET_SPEC_LATEST, acknowledged=True)
        deadline = now() + self._connection.timeout
        while held := [index for index, end in self._offsets(ends, OFFSET_SPEC_LATEST).items() if end < ends[index]]:
            if now() > deadline:
                cause = "an open transaction hides them, or they are not replicated yet"
                text = f"records of {self._topic}-{held[0]} cannot be read: {cause}; read again later"
                raise Error("WAIT_TIMED_OUT", text, True)
            sleep(_RETRY_PAUSE)
        return ends

    def _first_offsets(self, partitions: Iterable[int], stored: Bookmark | None) -> dict[int, int]:
        if stored:
            return self._in_range({index: stored["offsets"].get(str(index), 0) for index in partitions})
        if isinstance(self._start, int):
            return self._in_range(dict.fromkeys(partitions, self._start), "; for a time, give a datetime")
        if self._start == "earliest":
            return self._offsets(partitions, OFFSET_SPEC_EARLIEST)
        latest = self._offsets(partitions, OFFSET_SPEC_LATEST)
        if isinstance(self._start, datetime):
            time_ms = check_time("start", round(self._start.timestamp() * 1000))
            found = self._offsets(partitions, OFFSET_SPEC_TIMESTAMP, time_ms)
            return {index: offset if offset >= 0 else latest[index] for index, offset in found.items()}
        return latest

    def _in_range(self, offsets: dict[int, int], advice: str = "") -> dict[int, int]:
        """Refuses offsets that are deleted, or beyond the end at which the read stops."""
        latest = self._offsets(offsets, OFFSET_SPEC_LATEST)
        for index, earliest in self._offsets(offsets, OFFSET_SPEC_EARLIEST).items():
            offset = offsets[index]
            if offset < earliest or (offset > latest[index] and self._ends is not None):
                message = f"{self._topic}-{index} has the offsets {earliest} to {latest[index]}, not {offset}"
                raise Error("OFFSET_OUT_OF_RANGE", message + advice)
        return offsets

    def _offsets(
        self, partitions: Iterable[int], spec: consumer_pb2.OffsetSpec, time_ms: int = 0, acknowledged: bool = False
    ) -> dict[int, int]:
        request = consumer_pb2.ListOffsetsRequest(isolation_level=isolation(True) if acknowledged else self._isolation)
        for index in partitions:
            request.partitions.add(
                topic=self._topic, topic_id=self._fetcher.topic_id, partition=index, spec=spec, timestamp_ms=time_ms
            )
        deadline = now() + self._connection.timeout
        while True:
            answer = self._connection.call("ConsumerService/ListOffsets", request, consumer_pb2.ListOffsetsResponse)
            error = next((from_field(result.error) for result in answer.results if result.HasField("error")), None)
            self._epochs = {result.partition: result.leader_epoch for result in answer.results}
            if not error and acknowledged:
                return {one.partition: max(one.offset, one.acknowledged_end_offset) for one in answer.results}
            if not error:
                return {result.partition: result.offset for result in answer.results}
            if not error.retriable or now() > deadline:
                raise error
            sleep(_RETRY_PAUSE)

    def poll(self) -> Iterable[Record] | None:
        """Returns the next records, or none after a second. Iterating moves the bookmark. Returns None at the end."""
        ends, positions = self._ends, self._fetcher.positions
        if ends is not None:
            for index in {index for index, one in positions.items() if one.offset >= ends[index]} - self._unchecked:
                del positions[index]
        if not positions:
            return None
        self._add_new_partitions()
        chunks, failures = self._fetcher.fetch(0 if self._unchecked else 1000)
        self._unchecked.intersection_update(failures)
        for chunk in chunks:
            for gap in chunk.lost:
                self._warn_of_gap(chunk.partition, gap.first_offset, gap.next_offset)
        if ends is not None:
            chunks = [_before(chunk, ends[chunk.partition]) for chunk in chunks]
        remaining = [left for index, error in failures.items() if (left := self._skip_deleted(index, error))]
        self._outage.endure(remaining, any(chunk.records for chunk in chunks))
        if self._bookmark is not None:
            return advancing(self._bookmark, chunks)
        return chain.from_iterable(chunk.records for chunk in chunks)

    def _skip_deleted(self, index: int, error: Error) -> Error | None:
        """Continues after deleted records, if they have caused the error. Otherwise returns an error."""
        if error.code != "OFFSET_OUT_OF_RANGE":
            return error
        try:
            earliest = self._offsets([index], OFFSET_SPEC_EARLIEST)[index]
        except Error as failure:
            return failure
        offset = self._fetcher.positions[index].offset
        if offset >= earliest:
            return error
        self._warn_of_gap(index, offset, earliest)
        self._fetcher.seek(index, earliest)
        return None

    def _warn_of_gap(self, index: int, first: int, end: int) -> None:
        text = "%s-%d: the offsets %d to %d were deleted before they were read"
        log.warning(text, self._topic, index, first, end - 1)

    def _add_new_partitions(self) -> None:
        if self._follows_new_partitions and now() - self._looked_up_at > _METADATA_AGE:
            self._looked_up_at = now()
            # The next fetch reports a failure that lasts.
            with suppress(Error):
                count = len(_admin.metadata(self._connection, self._topic).partitions)
                for index in range(len(self._fetcher.positions), count):
                    self._fetcher.seek(index, 0)
