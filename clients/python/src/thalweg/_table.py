"""The latest record of each key of a topic."""

from collections.abc import Callable, ItemsView, Iterable, Iterator, KeysView, Mapping, ValuesView
from typing import Self

from ._durations import Timeout
from ._handling import check_finished, check_handler
from ._records import Position, Record, to_bytes
from ._table_copy import Change
from ._table_feed import Feed, Notify


class TableView(Mapping[bytes | str, Record]):
    """The part of a table that never waits."""

    def __init__(self, feed: Feed) -> None:
        self._feed = feed

    def __getitem__(self, key: bytes | str) -> Record:
        if (encoded := to_bytes(key)) is None:
            raise KeyError(key)
        return self._feed.records()[encoded]

    def __len__(self) -> int:
        return len(self._feed.records())

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.keys())

    def keys(self) -> KeysView[bytes]:
        """Returns a snapshot of the keys."""
        return self._feed.records().copy().keys()

    def values(self) -> ValuesView[Record]:
        """Returns a snapshot of the records."""
        return self._feed.records().copy().values()

    def items(self) -> ItemsView[bytes, Record]:
        """Returns a snapshot of the keys with their records."""
        return self._feed.records().copy().items()

    @property
    def is_caught_up(self) -> bool:
        """Whether the table follows its topic, and has every write that was acknowledged 10 s ago."""
        return self._feed.is_caught_up()


class Table(TableView):
    """A mapping from each key of a topic to its latest committed record. Threads may share it.

    A key can be given as text. In an outage, the table keeps its records. After a failure, all reads and waits raise
    its `Error`. The end of a `with` block closes it.
    """

    def catch_up(self, timeout: Timeout | None = None) -> None:
        """Waits until the table has all writes and commits that were acknowledged before this call.

        Raises a retriable `Error` after `timeout`. Default: the client's.
        """
        self._feed.wait_for(None, timeout)

    def wait_for(self, position: Position, timeout: Timeout | None = None) -> None:
        """Waits until the table has this write to its topic. `timeout` is as for `catch_up`."""
        self._feed.wait_for(position, timeout)

    def close(self) -> None:
        """Stops following the topic, and frees the records."""
        self._feed.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def calling(on_change: Callable[[Change], object]) -> Notify:
    """Returns a function that calls the callback for each change."""
    check_handler(on_change)

    def notify(changes: Iterable[Change]) -> None:
        for change in changes:
            check_finished(on_change(change))

    return notify
