"""Orders the records that a key has in different partitions. See docs/internals/design/tables.md."""

from collections.abc import Iterable

from ._partitioner import partition_for_key
from ._records import Record
from ._table_progress import Bounds, Outdated

_NO_COUNTS = (
    "the key is also in another partition; if the topic has grown, list its earlier numbers of partitions in its "
    "setting former.partition.counts"
)
_AGAINST_MOVES = "the key's moves between partitions do not confirm its timestamp; write the key again"
_NO_WITNESS = (
    "the key has moved back to a former partition, or a writer has another partitioner; set "
    "message.timestamp.type=LogAppendTime to let timestamps decide, also those that writers gave the existing records"
)
_DELETED = "the key belongs to another partition, whose first records are deleted; write the key again"
_DELETED_NO_WITNESS = (
    "the key may have been in another partition, whose first records are deleted; write all keys again, each to one "
    "partition, trim the earlier records, and then remove the setting former.partition.counts. "
    "With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1"
)


class UnknownOrder(Outdated):
    """The latest record of some keys is unknown."""


class Order:
    """Decides between the records of a key, and remembers the keys for which it cannot."""

    def __init__(self, topic: str, bounds: Bounds) -> None:
        self._topic = topic
        self._counts = bounds.counts
        self.has_grown = len(bounds.counts) > 1
        self._has_broker_times = bounds.has_broker_times
        # A record of each undecided key, and the cause.
        self._doubts: dict[bytes, tuple[Record, str]] = {}

    def latest(self, key: bytes, records: list[Record]) -> Record | None:
        """Returns the latest of a key's last records in several partitions. If that is unknown, it notes a doubt."""
        homes = self._homes(key)
        arrivals = {home: at for at, home in enumerate(homes)}
        newest = max(records, key=lambda one: (one.timestamp_ms, arrivals.get(one.partition, -1), one.partition))
        rivals = [one.partition for one in records if self._is_rival(one, newest)]
        if not self.has_grown:
            cause = _NO_COUNTS
        elif _follows(homes, newest.partition, rivals):
            self._doubts.pop(key, None)
            return newest
        elif self._has_broker_times or _follows(homes, homes[-1], [one.partition for one in records]):
            cause = _AGAINST_MOVES
        else:
            cause = _NO_WITNESS
        self._doubts[key] = newest, cause
        return None

    def _is_rival(self, one: Record, newest: Record) -> bool:
        """Returns whether the key's moves must prove that this record is older than the newest."""
        is_older = self._has_broker_times and one.timestamp_ms < newest.timestamp_ms
        return not is_older and not has_same_data(one, newest)

    def note_loaded(self, records: dict[bytes, Record], starts: dict[int, int]) -> None:
        """Doubts the records whose successor in another partition may be deleted."""
        trimmed = [partition for partition, start in starts.items() if start]
        if not self.has_grown or not trimmed:
            return
        for key, record in records.items():
            homes = self._homes(key)
            # A writer with another partitioner may have used any partition.
            rivals = [home for home in homes if starts.get(home)] if record.partition in homes else trimmed
            if not _follows(homes, record.partition, rivals):
                can_rewrite = _follows(homes, homes[-1], [*rivals, record.partition])
                self._doubts[key] = record, _DELETED if can_rewrite else _DELETED_NO_WITNESS

    def check(self) -> None:
        """Raises `UnknownOrder` if there is a doubt."""
        if self._doubts:
            record, cause = next(iter(self._doubts.values()))
            place = f"offset {record.offset} of {self._topic}-{record.partition}"
            count = f"undecided keys: {len(self._doubts)}"
            raise UnknownOrder(f"{place} may not be the latest record of its key ({count}): {cause}")

    def _homes(self, key: bytes) -> list[int]:
        """Returns the partitions that the key has had, with its present one last."""
        return [partition_for_key(key, count) for count in self._counts]


def has_same_data(one: Record, other: Record) -> bool:
    """Returns whether both records are tombstones, or have the same value and headers."""
    return one.value == other.value and (one.value is None or one.headers == other.headers)


def _follows(homes: list[int], partition: int, others: Iterable[int]) -> bool:
    """Returns whether a key with these homes had left all other partitions for good when it came to `partition`."""
    arrival = homes.index(partition) if partition in homes else 0
    return all(other == partition or (other in homes[:arrival] and other not in homes[arrival:]) for other in others)
