"""Reads partitions without a group, with long polls."""

from collections.abc import Iterable
from datetime import datetime

from . import _admin
from ._connection import Connection
from ._errors import Error, from_field, log
from ._options import ReadOptions, check_names
from ._records import Record, check_time, decode, isolation
from ._waiting import now, sleep
from .v1 import consumer_pb2
from .v1.consumer_pb2 import OFFSET_SPEC_EARLIEST, OFFSET_SPEC_LATEST, OFFSET_SPEC_TIMESTAMP

# The seconds between two lookups of the number of partitions.
_METADATA_AGE = 30.0
_RETRY_PAUSE = 0.2


class Reader:
    """The positions of one reader."""

    def __init__(self, connection: Connection, topic: str, options: ReadOptions) -> None:
        check_names(options, ReadOptions)
        self._connection, self._topic = connection, topic
        self._start = options.get("start", "earliest")
        if not isinstance(self._start, int | datetime) and self._start not in ("earliest", "latest"):
            raise ValueError(f'start must be "earliest", "latest", an offset or a datetime, not {self._start!r}')
        self._isolation = isolation(options.get("read_uncommitted", False))
        self._filter = options.get("filter", "")
        known = _admin.metadata(connection, topic)
        self._topic_id = bytes.fromhex(known.topic_id)
        partitions = options.get("partitions", range(len(known.partitions)))
        self._ends = self._stable_ends(partitions) if options.get("until_end") else None
        self._follows_new_partitions = "partitions" not in options and self._ends is None
        self._looked_up_at = now()
        self._positions = {
            index: consumer_pb2.FetchPartition(topic=topic, topic_id=self._topic_id, partition=index, offset=offset)
            for index, offset in self._first_offsets(partitions).items()
        }
        self._failing_since: dict[int, float] = {}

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
        if isinstance(self._start, int):
            for index, earliest in self._offsets(partitions, OFFSET_SPEC_EARLIEST).items():
                if self._start < earliest or (self._start > latest[index] and self._ends is not None):
                    message = f"{self._topic}-{index} has the offsets {earliest} to {latest[index]}, not {self._start}"
                    raise Error("OFFSET_OUT_OF_RANGE", f"{message}; for a time, give a datetime")
            return dict.fromkeys(partitions, self._start)
        return latest

    def _offsets(
        self, partitions: Iterable[int], spec: consumer_pb2.OffsetSpec, time_ms: int = 0, acknowledged: bool = False
    ) -> dict[int, int]:
        request = consumer_pb2.ListOffsetsRequest(isolation_level=isolation(True) if acknowledged else self._isolation)
        for index in partitions:
            request.partitions.add(
                topic=self._topic, topic_id=self._topic_id, partition=index, spec=spec, timestamp_ms=time_ms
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
        self._add_new_partitions()
        ends = self._ends
        positions = [one for one in self._positions.values() if ends is None or one.offset < ends[one.partition]]
        if not positions:
            return None
        request = consumer_pb2.FetchRequest(
            partitions=positions, max_wait_ms=1000, isolation_level=self._isolation, filter=self._filter
        )
        try:
            answer = self._connection.call("ConsumerService/Fetch", request, consumer_pb2.FetchResponse)
        except Error as error:
            if len(positions) > 1 or error.retriable:
                raise
            self._recover(positions[0], error)
            return []
        if self._filter and not answer.is_filtered:
            raise Error("UNSUPPORTED", "the broker is too old to filter a read; upgrade it")
        records: list[Record] = []
        for data in answer.partitions:
            position = self._positions[data.partition]
            if data.HasField("error"):
                self._recover(position, from_field(data.error))
                continue
            for gap in data.lost:
                self._warn_of_gap(data.partition, gap.first_offset, gap.next_offset)
            records += (one for one in decode(data) if ends is None or one.offset < ends[one.partition])
            position.offset = data.next_offset
            if data.HasField("last_leader_epoch"):
                position.last_leader_epoch = data.last_leader_epoch
            # The next answer serves the other partitions first.
            self._positions[data.partition] = self._positions.pop(data.partition)
        failing = {data.partition for data in answer.partitions if data.HasField("error")}
        self._failing_since = {index: since for index, since in self._failing_since.items() if index in failing}
        if failing and not records:
            sleep(_RETRY_PAUSE)
        return records

    def _recover(self, position: consumer_pb2.FetchPartition, error: Error) -> None:
        """Continues after deleted records, and after passing errors. Raises all other errors."""
        index = position.partition
        if error.code == "OFFSET_OUT_OF_RANGE":
            earliest = self._offsets([index], OFFSET_SPEC_EARLIEST)[index]
            if position.offset < earliest:
                self._warn_of_gap(index, position.offset, earliest)
                position.offset = earliest
                position.ClearField("last_leader_epoch")
                return
        if error.code == "STORAGE_ERROR" and index not in self._failing_since:
            log.warning("cannot read %s-%d; retrying: %s", self._topic, index, error)
        if not error.retriable or now() - self._failing_since.setdefault(index, now()) > self._connection.timeout:
            raise error

    def _warn_of_gap(self, index: int, first: int, end: int) -> None:
        text = "%s-%d: the offsets %d to %d were deleted before they were read"
        log.warning(text, self._topic, index, first, end - 1)

    def _add_new_partitions(self) -> None:
        if self._follows_new_partitions and now() - self._looked_up_at > _METADATA_AGE:
            self._looked_up_at = now()
            for index in range(len(self._positions), len(_admin.metadata(self._connection, self._topic).partitions)):
                self._positions[index] = consumer_pb2.FetchPartition(
                    topic=self._topic, topic_id=self._topic_id, partition=index
                )
