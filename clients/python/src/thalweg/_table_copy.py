"""The records of a table, and the rules by which they change. docs/internals/design/tables.md explains them."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ._errors import Error, log
from ._records import Record
from ._table_order import Order

DEFAULT_MAX_BYTES = 256 << 20
# The bytes that a record and a header count beside their data.
_RECORD_BYTES, _HEADER_BYTES = 256, 128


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
        # The recent tombstones, with the number of their round. Another partition may still bring an older value.
        self._tombstones: dict[bytes, tuple[Record, int]] = {}
        self._round = 0
        # The offsets that were read before the running round, and before the last complete one.
        # All unread records were written after those below the settled offsets.
        self._before_round: dict[int, int] = {}
        self._settled: dict[int, int] = {}
        self._bytes = 0
        self._has_warned = False

    def apply(self, records: Iterable[Record], changes: list[Change] | None) -> None:
        """Applies the next records of a partition, and adds the changes to the list."""
        held, tombstones = self.records, self._tombstones
        for record in records:
            if (key := record.key) is None:
                self._warn_of_missing_key(record)
                continue
            latest = previous = held.get(key)
            if not previous and key in tombstones:
                latest = tombstones[key][0]
            if latest:
                if latest.partition != record.partition and not self._replaces(key, record, latest):
                    continue
                self.order.note_stored(key, record)
                self._bytes -= _size(latest)
                tombstones.pop(key, None)
            self._bytes += _size(record)
            if self._bytes > self._max_bytes:
                text = f"the table of {self._topic} needs more than {self._max_bytes} bytes; raise max_bytes"
                raise Error("TABLE_FULL", text)
            if record.value is None:
                tombstones[key] = record, self._round
                held.pop(key, None)
            else:
                held[key] = record
            if changes is not None and (previous or record.value is not None):
                changes.append(Change(key, held.get(key), previous))

    def _replaces(self, key: bytes, record: Record, held: Record) -> bool:
        """Returns whether a record replaces one of another partition. Refuses to drop one that was written later."""
        later = self.order.later(key, record, held)
        if later is held and held.offset < self._settled.get(held.partition, 0):
            place = f"offset {record.offset} of {self._topic}-{record.partition}"
            text = f"{place} has an older timestamp than an earlier record of its key in another partition"
            raise Error("INVALID_RECORD", f"{text}; write the right value with a newer timestamp")
        return later is record

    def _warn_of_missing_key(self, record: Record) -> None:
        if not self._has_warned:
            self._has_warned = True
            text = "the table of %s ignores records without a key, such as offset %d of partition %d"
            log.warning(text, self._topic, record.offset, record.partition)

    def drop_before(self, starts: dict[int, int]) -> list[Change]:
        """Removes the records that the topic no longer has."""
        gone = [Change(key, None, one) for key, one in self.records.items() if one.offset < starts[one.partition]]
        for change in gone:
            self._bytes -= _size(self.records.pop(change.key))
        return gone

    def begin_round(self, read: dict[int, int]) -> None:
        """Notes that the ends of a new round were looked up after all records so far."""
        self._round += 1
        self._before_round = read.copy()

    def end_round(self) -> None:
        """Forgets the tombstones from before this round. All older values have been read."""
        self._settled = self._before_round
        for key in [key for key, (_, number) in self._tombstones.items() if number < self._round]:
            self._bytes -= _size(self._tombstones.pop(key)[0])


def differences(old: dict[bytes, Record], new: dict[bytes, Record]) -> Iterator[Change]:
    """Yields the changes that lead from the old records to the new ones."""
    for key, previous in old.items():
        if key not in new:
            yield Change(key, None, previous)
    for key, record in new.items():
        if old.get(key) != record:
            yield Change(key, record, old.get(key))
