"""The long polls of readers and tables, and their patience in an outage."""

from collections.abc import Collection, Sequence
from typing import NamedTuple, NoReturn

from ._connection import Connection, backoff
from ._errors import Error, from_field, log
from ._records import Record, decode, isolation
from ._waiting import now, sleep
from .v1 import consumer_pb2

# An outage is logged after this many seconds, and then in this interval.
_WARN_AFTER, _WARN_INTERVAL = 3.0, 30.0


class Chunk(NamedTuple):
    """The records of one partition from the offset `first` up to `next`."""

    partition: int
    first: int
    next: int
    records: list[Record]
    lost: Sequence[consumer_pb2.SkippedRecords]
    """The gaps whose records the object store has lost."""
    epoch: int = -1
    """The leader epoch of the records, or -1 if it is not known."""


def no_retry(cause: Error) -> NoReturn:
    """Lets a call end at its first failure."""
    raise cause


class Fetcher:
    """The positions in the partitions of one topic."""

    def __init__(
        self, connection: Connection, topic: str, topic_id: str, read_uncommitted: bool = False, filter: str = ""
    ) -> None:
        self._connection, self._topic, self.topic_id = connection, topic, bytes.fromhex(topic_id)
        self._isolation, self._filter = isolation(read_uncommitted), filter
        self.positions: dict[int, consumer_pb2.FetchPartition] = {}

    def seek(self, partition: int, offset: int) -> None:
        """Reads a partition from this offset on."""
        self.positions[partition] = consumer_pb2.FetchPartition(
            topic=self._topic, topic_id=self.topic_id, partition=partition, offset=offset
        )

    def fetch(self, max_wait_ms: int = 1000) -> tuple[list[Chunk], dict[int, Error]]:
        """Makes one attempt, and advances the positions. Returns the data, and the failures by partition."""
        request = consumer_pb2.FetchRequest(
            partitions=self.positions.values(),
            max_wait_ms=max_wait_ms,
            isolation_level=self._isolation,
            filter=self._filter,
        )
        try:
            answer = self._connection.call("ConsumerService/Fetch", request, consumer_pb2.FetchResponse, None, no_retry)
        except Error as error:
            return [], dict.fromkeys(self.positions, error)
        if self._filter and not answer.is_filtered:
            raise Error("UNSUPPORTED", "the broker is too old to filter a read; upgrade it")
        chunks, failures = [], {}
        for data in answer.partitions:
            if data.HasField("error"):
                failures[data.partition] = from_field(data.error)
                continue
            # The next answer serves the other partitions first.
            position = self.positions[data.partition] = self.positions.pop(data.partition)
            first = position.offset
            position.offset = data.next_offset
            if data.HasField("last_leader_epoch"):
                position.last_leader_epoch = data.last_leader_epoch
            epoch = position.last_leader_epoch if position.HasField("last_leader_epoch") else -1
            chunks.append(Chunk(data.partition, first, data.next_offset, decode(data), data.lost, epoch))
        return chunks, failures


class Outage:
    """The failures in a row of one reader or table."""

    def __init__(self, connection: Connection, topic: str) -> None:
        self._timeout, self._topic = connection.timeout, topic
        self._count = 0
        self._warn_at = 0.0
        self._unknown_since: float | None = None

    def endure(self, failures: Collection[Error], has_progress: bool) -> None:
        """Notes the outcome of an attempt, and pauses if it has only failed. Raises a failure that does not pass."""
        unknown = next((one for one in failures if one.code in ("UNKNOWN_TOPIC", "UNKNOWN_PARTITION")), None)
        self._unknown_since = (self._unknown_since or now()) if unknown else None
        if not failures:
            self._count = 0
            return
        if permanent := next((one for one in failures if not one.retriable), None):
            raise permanent
        if unknown and self._unknown_since and now() - self._unknown_since > self._timeout:
            raise unknown
        self._count += 1
        if self._count == 1:
            self._warn_at = now() + _WARN_AFTER
        if now() >= self._warn_at:
            self._warn_at = now() + _WARN_INTERVAL
            log.warning("cannot read %s; retrying: %s", self._topic, next(iter(failures)))
        if not has_progress:
            sleep(backoff(self._count))
