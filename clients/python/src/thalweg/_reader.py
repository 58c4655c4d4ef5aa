"""Reads partitions without a group, with long polls."""

import operator
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime

from . import _admin
from ._connection import Connection
from ._errors import Error, from_field, log
from ._fetcher import Fetcher, Outage
from ._options import ReadOptions, check_names
from ._records import Bookmark, Record, check_time, isolation
from ._waiting import now, sleep
from .v1 import consumer_pb2
from .v1.consumer_pb2 import OFFSET_SPEC_EARLIEST, OFFSET_SPEC_LATEST, OFFSET_SPEC_TIMESTAMP

# The seconds between two lookups of the number of partitions.
_METADATA_AGE = 30.0
_RETRY_PAUSE = 0.2


def _checked(bookmark: Bookmark, topic: str, topic_id: str, partitions: int) -> Bookmark:
    """Refuses a bookmark that does not belong to the topic."""
    if bookmark.topic_id != topic_id:
        text = f"the bookmark is not from the present topic {topic}, which may have been created again"
        raise Error("OFFSET_OUT_OF_RANGE", f"{text}; start with a new one")
    # JSON turns the partitions into text.
    offsets = {int(index): operator.index(offset) for index, offset in bookmark.offsets.items()}
    if unknown := offsets.keys() - range(partitions):
        raise Error("UNKNOWN_PARTITION", f"the bookmark names {topic}-{min(unknown)}, which does not exist")
    return Bookmark(topic_id, offsets)


class Reader:
    """The positions of one reader."""

    def __init__(self, connection: Connection, topic: str, options: ReadOptions) -> None:
        check_names(options, ReadOptions)
        self._connection, self._topic = connection, topic
        self._start = options.get("start", "earliest")
        if not isinstance(self._start, int | datetime | Bookmark) and self._start not in ("earliest", "latest"):
            kinds = '"earliest", "latest", an offset, a datetime or a thalweg.Bookmark'
            raise ValueError(f"start must be {kinds}, not {self._start!r}")
        read_uncommitted = options.get("read_uncommitted", False)
        self._isolation = isolation(read_uncommitted)
        known = _admin.metadata(connection, topic)
        if isinstance(self._start, Bookmark):
            self._start = _checked(self._start, topic, known.topic_id, len(known.partitions))
        self._fetcher = Fetcher(connection, topic, known.topic_id, read_uncommitted, options.get("filter", ""))
        self._outage = Outage(connection, topic)
        partitions = options.get("partitions", range(len(known.partitions)))
        self._ends = self._stable_ends(partitions) if options.get("until_end") else None
        self._follows_new_partitions = "partitions" not in options and self._ends is None
        self._looked_up_at = now()
        for index, offset in self._first_offsets(partitions).items():
            self._fetcher.seek(index, offset)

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

    def _first_offsets(self, partitions: Iterable[int]) -> dict[int, int]:
        if self._start == "earliest":
            return self._offsets(partitions, OFFSET_SPEC_EARLIEST)
        latest = self._offsets(partitions, OFFSET_SPEC_LATEST)
        if isinstance(self._start, datetime):
            time_ms = check_time("start", round(self._start.timestamp() * 1000))
            found = self._offsets(partitions, OFFSET_SPEC_TIMESTAMP, time_ms)
            return {index: offset if offset >= 0 else latest[index] for index, offset in found.items()}
        if isinstance(self._start, str):
            return latest
        firsts = self._offsets(partitions, OFFSET_SPEC_EARLIEST)
        for index, earliest in firsts.items():
            offset = self._start if isinstance(self._start, int) else self._start.offsets.get(index, earliest)
            if offset < earliest or (offset > latest[index] and self._ends is not None):
                message = f"{self._topic}-{index} has the offsets {earliest} to {latest[index]}, not {offset}"
                advice = "; for a time, give a datetime" if isinstance(self._start, int) else ""
                raise Error("OFFSET_OUT_OF_RANGE", message + advice)
            firsts[index] = offset
        return firsts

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
            if not error and acknowledged:
                return {one.partition: max(one.offset, one.acknowledged_end_offset) for one in answer.results}
            if not error:
                return {result.partition: result.offset for result in answer.results}
            if not error.retriable or now() > deadline:
                raise error
            sleep(_RETRY_PAUSE)

    def poll(self) -> list[Record] | None:
        """Returns the next records, or an empty list after a second without any. Returns None at the end."""
        ends, positions = self._ends, self._fetcher.positions
        if ends is not None:
            for index in [index for index, one in positions.items() if one.offset >= ends[index]]:
                del positions[index]
        if not positions:
            return None
        self._add_new_partitions()
        chunks, failures = self._fetcher.fetch()
        records: list[Record] = []
        for chunk in chunks:
            for gap in chunk.lost:
                self._warn_of_gap(chunk.partition, gap.first_offset, gap.next_offset)
            records += (one for one in chunk.records if ends is None or one.offset < ends[one.partition])
        remaining = [left for index, error in failures.items() if (left := self._skip_deleted(index, error))]
        self._outage.endure(remaining, bool(records))
        return records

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
