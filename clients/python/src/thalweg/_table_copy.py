"""The records of a table, and the rules by which they change. docs/internals/design/tables.md explains them."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ._errors import Error, log
from ._records import Record
from ._table_order import Order, has_same_data

DEFAULT_MAX_BYTES = 256 << 20
# The bytes that a record and a header count beside their data.
_RECORD_BYTES, _HEADER_BYTES = 256, 128
_FULL_REMEDY = (
    "raise max_bytes. Deleted keys count too, until compaction removes their tombstones. A topic that has grown keeps "
    "them: to drop them, write all keys again, trim the earlier records, and then remove the setting "
    "former.partition.counts. "
    "With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1"
)


class Change(NamedTuple):
    """A change of one key of a table."""

    key: bytes
    record: Record | None
    """The key's new record. None if the key is deleted."""
    previous: Record | None
    """The key's record until now. None if the key is new."""


def _size(record: Record) -> int:
    size = _RECORD_BYTES + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += _HEADER_BYTES + len(name) + len(value or b"")
    return size


class Copy:
    """The latest record of each key, from one pass over a topic. One thread changes it."""

    def __init__(self, topic: str, max_bytes: int, order: Order) -> None:
        self._topic, self._max_bytes = topic, max_bytes
        self.order = order
        self.records: dict[bytes, Record] = {}
        # The last record in each partition, for the keys that are deleted or in several partitions, and the round
        # of the last change.
        self._candidates: dict[bytes, tuple[list[Record], int]] = {}
        self._round = 0
        # The offsets that were read before the running round, and before the last complete one.
        # All unread records were written after those below the settled offsets.
        self._before_round: dict[int, int] = {}
        self._settled: dict[int, int] = {}
        self._bytes = 0
        self._has_warned = False

    def apply(self, records: Iterable[Record], changes: list[Change] | None) -> None:
        """Applies the next records of a partition, and adds the changes to the list."""
        for record in records:
            if (key := record.key) is None:
                self._warn_of_missing_key(record)
                continue
            previous = self.records.get(key)
            self._bytes += _size(record)
            has_moved = previous is not None and previous.partition != record.partition
            latest: Record | None = record
            if has_moved or record.value is None or key in self._candidates:
                latest = self._choose(key, record, self._note(key, record, previous))
            elif previous is not None:
                self._bytes -= _size(previous)
            if self._bytes > self._max_bytes:
                text = f"the table of {self._topic} needs more than {self._max_bytes} bytes"
                raise Error("TABLE_FULL", f"{text}; {_FULL_REMEDY}")
            if latest is None or latest is previous:
                continue
            if latest.value is None:
                self.records.pop(key, None)
            else:
                self.records[key] = latest
            if changes is not None and (previous or latest.value is not None):
                changes.append(Change(key, self.records.get(key), previous))

    def _note(self, key: bytes, record: Record, previous: Record | None) -> list[Record]:
        """Makes a record the last one of its key in its partition. Returns the last ones of all partitions."""
        before, _ = self._candidates.pop(key, ([previous] if previous else [], 0))
        candidates = [record]
        for one in before:
            if one.partition == record.partition:
                self._bytes -= _size(one)
            else:
                candidates.append(one)
        if len(candidates) > 1 or record.value is None:
            self._candidates[key] = candidates, self._round
        return candidates

    def _choose(self, key: bytes, read: Record, candidates: list[Record]) -> Record | None:
        """Returns the latest candidate, if that is known. Refuses one that was written before the record just read."""
        if len(candidates) == 1:
            return read
        latest = self.order.latest(key, candidates)
        if latest and latest.offset < self._settled.get(latest.partition, 0) and not has_same_data(latest, read):
            place = f"offset {read.offset} of {self._topic}-{read.partition}"
            text = f"{place} has an older timestamp than an earlier record of its key in another partition"
            raise Error("INVALID_RECORD", f"{text}; write the right value with a newer timestamp")
        return latest

    def _warn_of_missing_key(self, record: Record) -> None:
        if not self._has_warned:
            self._has_warned = True
            text = "the table of %s ignores records without a key, such as offset %d of partition %d"
            log.warning(text, self._topic, record.offset, record.partition)

    def drop_before(self, starts: dict[int, int]) -> list[Change]:
        """Removes the records that the topic no longer has. A candidate with the same data takes the place of one."""
        changes = []
        gone = {key: one for key, one in self.records.items() if one.offset < starts[one.partition]}
        for key, previous in gone.items():
            candidates, _ = self._candidates.get(key, ([], 0))
            if not candidates:
                self._bytes -= _size(previous)
            twins = [one for one in candidates if one.offset >= starts[one.partition] and has_same_data(one, previous)]
            if twins:
                self.records[key] = max(twins, key=lambda one: one.timestamp_ms)
            else:
                del self.records[key]
            changes.append(Change(key, self.records.get(key), previous))
        for key, (candidates, _) in list(self._candidates.items()):
            self._bytes -= sum(_size(one) for one in candidates if one.offset < starts[one.partition])
            candidates[:] = [one for one in candidates if one.offset >= starts[one.partition]]
            if not candidates:
                del self._candidates[key]
        return changes

    def begin_round(self, read: dict[int, int]) -> None:
        """Notes that the ends of a new round were looked up after all records so far."""
        self._round += 1
        self._before_round = read.copy()

    def end_round(self) -> None:
        """Forgets the tombstones from before this round, unless the topic has grown and keeps them too."""
        self._settled = self._before_round
        if self.order.has_grown:
            return
        for key in [key for key, (_, number) in self._candidates.items() if number < self._round]:
            candidates, _ = self._candidates.pop(key)
            self._bytes -= sum(map(_size, candidates))


def differences(old: dict[bytes, Record], new: dict[bytes, Record]) -> Iterator[Change]:
    """Yields the changes that lead from the old records to the new ones."""
    for key, previous in old.items():
        if key not in new:
            yield Change(key, None, previous)
    for key, record in new.items():
        if old.get(key) != record:
            yield Change(key, record, old.get(key))
