"""Orders the records that a key has in different partitions. See docs/internals/design/tables.md."""

from ._partitioner import partition_for_key
from ._records import Record
from ._table_progress import Bounds, Outdated

_NO_COUNTS = (
    "the key is also in another partition; if the topic has grown, list its earlier numbers of partitions in its "
    "setting former.partition.counts"
)
_AGAINST_MOVES = (
    "its timestamp contradicts the key's moves between partitions; write the key again, or set "
    "message.timestamp.type=LogAppendTime to let timestamps decide"
)
_DELETED = "the key belongs to another partition, whose first records are deleted; write the key again"


class UnknownOrder(Outdated):
    """The latest record of some keys is unknown."""


class Order:
    """Decides between the records of a key, and remembers the keys for which it cannot."""

    def __init__(self, topic: str, bounds: Bounds) -> None:
        self._topic = topic
        self._counts = bounds.counts
        self._has_grown = len(bounds.counts) > 1
        self._has_broker_times = bounds.has_broker_times
        # The newest record of each undecided key, and the cause.
        self._doubts: dict[bytes, tuple[Record, str]] = {}

    def later(self, key: bytes, one: Record, other: Record) -> Record | None:
        """Returns the later of two records in different partitions. If that is unknown, it notes a doubt."""
        homes = self._homes(key)

        def rank(record: Record) -> tuple[int, bool, int]:
            return record.timestamp_ms, record.partition == homes[-1], record.partition

        older, newer = sorted((one, other), key=rank)
        if not self._has_grown:
            self._doubt(key, newer, _NO_COUNTS)
            return None
        if not self._has_broker_times and not _can_follow(homes, older.partition, newer.partition):
            self._doubt(key, newer, _AGAINST_MOVES)
            return None
        return newer

    def note_stored(self, key: bytes, record: Record) -> None:
        """Ends the doubt about a key if this record is newer, and in the key's present partition."""
        if key not in self._doubts or not self._has_grown:
            return
        doubted, _ = self._doubts[key]
        if record.timestamp_ms >= doubted.timestamp_ms and record.partition == self._homes(key)[-1]:
            del self._doubts[key]

    def note_loaded(self, records: dict[bytes, Record], starts: dict[int, int]) -> None:
        """Doubts the records whose successor in another partition may be deleted."""
        if not self._has_grown or not any(starts.values()):
            return
        for key, record in records.items():
            homes = self._homes(key)
            has_deletions = any(home != record.partition and starts.get(home) for home in homes)
            if record.partition != homes[-1] and has_deletions:
                self._doubt(key, record, _DELETED)

    def check(self) -> None:
        """Raises `UnknownOrder` if there is a doubt."""
        if self._doubts:
            record, cause = next(iter(self._doubts.values()))
            place = f"offset {record.offset} of {self._topic}-{record.partition}"
            count = f"undecided keys: {len(self._doubts)}"
            raise UnknownOrder(f"{place} may not be the latest record of its key ({count}): {cause}")

    def _doubt(self, key: bytes, record: Record, cause: str) -> None:
        if key not in self._doubts or self._doubts[key][0].timestamp_ms < record.timestamp_ms:
            self._doubts[key] = record, cause

    def _homes(self, key: bytes) -> list[int]:
        """Returns the partitions that the key has had, with its present one last."""
        return [partition_for_key(key, count) for count in self._counts]


def _can_follow(homes: list[int], earlier: int, later: int) -> bool:
    """Returns whether a key with these partitions can be written to `later` after `earlier`."""
    return later == homes[-1] or (earlier in homes and later in homes[homes.index(earlier) :])
