"""The thread that keeps a table up to date, and the waits for it."""

import math
import operator
import threading
import time
import weakref
from collections.abc import Callable, Iterable
from typing import NamedTuple

from . import _admin
from ._connection import Connection, backoff
from ._durations import Timeout
from ._errors import Error, copy, log
from ._fetcher import Fetcher, Outage
from ._records import Position, Record
from ._table_copy import Change, Copy, differences
from ._table_order import Order, UnknownOrder
from ._table_progress import Bounds, MissedTombstones, Outdated, Progress, has_reached, look_up
from ._waiting import after_fork, cancellable, deadline_in, now, sleep, wait

Notify = Callable[[Iterable[Change]], object]
"""Hands changes to the application."""

# The seconds between two lookups, and the greatest age of the last round of a table that has caught up.
_LOOKUP_INTERVAL, _MAX_AGE = 2.0, 10.0
# The most loads in a row that may miss tombstones, or leave keys undecided.
_MAX_FAILED_LOADS = 3


class _Target(NamedTuple):
    """The offsets to wait for, with the topic's id. The table may still have a deleted topic."""

    topic_id: str
    starts: dict[int, int]
    ends: dict[int, int]


class Feed:
    """Reads a topic into a copy. If that copy may be wrong, it loads a new one, which then replaces it."""

    def __init__(self, connection: Connection, topic: str, notify: Notify | None, max_bytes: int) -> None:
        if operator.index(max_bytes) < 1:
            raise ValueError(f"max_bytes must be positive, not {max_bytes}")
        self._connection, self._topic, self._notify, self._max_bytes = connection, topic, notify, max_bytes
        self._thread: threading.Thread | None = None
        self._changed = threading.Condition()
        self._served: Copy | None = None
        self._is_open = False
        self._failed_loads = 0
        # The topic's id, and the offsets below which all changes are visible. A problem empties them.
        self._visible: tuple[str, dict[int, int]] = "", {}
        # The first offsets. The keys of all earlier records are gone.
        self._starts: dict[int, int] = {}
        self._caught_up_at = -math.inf
        self._problem: Exception | None = None
        self._failure: Error | None = None
        _feeds.add(self)

    def open(self) -> None:
        """Starts the thread, and waits for the first load."""
        try:
            bounds = self._retry(lambda: look_up(self._connection, self._topic), now() + self._connection.timeout)
            self._thread = threading.Thread(target=self._run, args=[bounds], name="thalweg-table", daemon=True)
            self._thread.start()
            self._wait(lambda: self._is_open, math.inf)
        except BaseException:
            self.close()
            raise

    def records(self) -> dict[bytes, Record]:
        """Returns the records, which the thread goes on changing. Raises the table's failure."""
        served = self._served
        self._check()
        assert served
        return served.records

    def is_caught_up(self) -> bool:
        """See `Table.is_caught_up`."""
        return not self._failure and not self._problem and time.time() - self._caught_up_at < _MAX_AGE

    def wait_for(self, position: Position | None, timeout: Timeout | None) -> None:
        """Waits for a write, or for all acknowledged ones."""
        self._check()
        if threading.current_thread() is self._thread:
            raise Error("INVALID_REQUEST", "on_change cannot wait for its own table")
        if getattr(position, "delay_id", None):
            raise Error("INVALID_REQUEST", "a delayed record has no offset yet, so a table cannot wait for it")
        deadline = deadline_in(self._connection.timeout if timeout is None else timeout)
        target = self._retry(lambda: self._target(position, deadline), deadline)
        if not self._wait(lambda: self._shows(target), deadline):
            cause = self._problem or "it is behind, or an open transaction hides records"
            raise Error("WAIT_TIMED_OUT", f"the table of {self._topic} lacks the records: {cause}", retriable=True)

    def _target(self, position: Position | None, deadline: float) -> _Target:
        if position is None or position.offset < 0:
            bounds = look_up(self._connection, self._topic, deadline)
            return _Target(bounds.topic_id, bounds.starts, bounds.ends)
        ends = {position.partition: position.offset + 1}
        try:
            bounds = look_up(self._connection, self._topic, deadline)
        except Error as error:
            if not error.retriable or now() >= deadline:
                raise
            # Another partition may be offline, which must not hold up this wait.
            return _Target(_admin.metadata(self._connection, self._topic, deadline).topic_id, {}, ends)
        return _Target(bounds.topic_id, bounds.starts, ends)

    def _shows(self, target: _Target) -> bool:
        topic_id, visible = self._visible
        has_offsets = has_reached(self._starts, target.starts) and has_reached(visible, target.ends)
        return topic_id == target.topic_id and has_offsets

    def _retry[Result](self, call: Callable[[], Result], deadline: float) -> Result:
        failures = 0
        while True:
            try:
                return call()
            except Error as error:
                failures += 1
                if not error.retriable or error.code == "UNKNOWN_TOPIC" or now() + backoff(failures) >= deadline:
                    raise
            sleep(backoff(failures))

    def _wait(self, holds: Callable[[], object], deadline: float) -> bool:
        def is_over(seconds: float) -> object:
            with self._changed:
                return self._changed.wait_for(lambda: self._failure or holds(), seconds)

        has_held = wait(is_over, deadline)
        self._check()
        return has_held

    def _check(self) -> None:
        if self._failure:
            raise copy(self._failure) from self._failure.__cause__

    def close(self) -> None:
        """Ends the thread. It does not wait for a running callback."""
        self._fail(Error("CLOSED", "the table is closed"))

    def _fail(self, error: Error) -> None:
        with self._changed:
            self._failure, self._served = self._failure or error, None
            self._changed.notify_all()

    def _run(self, bounds: Bounds) -> None:
        try:
            with cancellable(lambda: self._failure):
                self._follow(bounds)
        except BaseException as cause:  # noqa: BLE001 (the table's calls raise it)
            failure = copy(cause) if isinstance(cause, Error) else Error("INTERNAL", repr(cause))
            failure.__cause__ = cause.__cause__
            if self._is_open and not self._failure:
                log.error("the table of %s has failed: %s", self._topic, failure)
            self._fail(failure)

    def _follow(self, bounds: Bounds | None) -> None:
        """Makes one pass over the topic after the other."""
        outage = Outage(self._connection, self._topic)
        while not self._failure:
            try:
                bounds = bounds or look_up(self._connection, self._topic)
            except Error as error:
                outage.endure([error], False)
                continue
            try:
                self._read(bounds, outage)
            except Outdated as reason:
                self._failed_loads += isinstance(reason, MissedTombstones | UnknownOrder)
                if self._failed_loads > _MAX_FAILED_LOADS:
                    if isinstance(reason, UnknownOrder):
                        raise Error("INVALID_RECORD", str(reason)) from None
                    text = f"loading {self._topic} takes longer than its delete.retention.ms; raise that setting"
                    raise Error("INVALID_CONFIG", text) from None
                log.warning("the table of %s loads again: %s", self._topic, reason)
                self._note_problem(Outdated(f"it loads again: {reason}"))
                bounds = None
                sleep(backoff(1))

    def _read(self, bounds: Bounds, outage: Outage) -> None:
        """Reads the topic from its beginning into a new copy, until that is outdated."""
        held = Copy(self._topic, self._max_bytes, Order(self._topic, bounds))
        progress = Progress(self._topic, bounds)
        fetcher = Fetcher(self._connection, self._topic, bounds.topic_id)
        for index, start in bounds.starts.items():
            fetcher.seek(index, start)
        self._take_bounds(bounds, held, progress)
        failures: list[Error] = []
        while not self._failure:
            is_due = bool(failures) or not 0 <= time.time() - progress.bounds.at < _LOOKUP_INTERVAL
            failures = []
            if is_due:
                try:
                    bounds = look_up(self._connection, self._topic)
                except Error as error:
                    failures.append(error)
                else:
                    self._take_bounds(bounds, held, progress)
            # The broker does not end its wait for the marker of a transaction, which may be all that a round lacks.
            chunks, refused = fetcher.fetch(100 if progress.round else 1000)
            if any(one.code == "OFFSET_OUT_OF_RANGE" for one in refused.values()):
                raise Outdated("the topic has lost records, or has deleted them before they were read")
            if failures := [*failures, *refused.values()]:
                progress.round = None
                self._note_problem(failures[0])
            changes: list[Change] | None = [] if self._notify and held is self._served else None
            for chunk in chunks:
                progress.note_chunk(chunk)
            for chunk in chunks:
                held.apply(chunk.records, changes)
            if held is self._served:
                self._call(changes or ())
                held.order.check()
                self._show(progress, {chunk.partition: chunk.next for chunk in chunks})
            self._end_round(held, progress)
            outage.endure(failures, bool(chunks))

    def _take_bounds(self, bounds: Bounds, held: Copy, progress: Progress) -> None:
        before = progress.bounds
        if not progress.round:
            held.begin_round(progress.offsets)
        progress.note_bounds(bounds)
        if not has_reached(before.starts, bounds.starts):
            gone = held.drop_before(bounds.starts)
            if held is self._served:
                self._call(gone)
                self._show(progress, {})
        self._end_round(held, progress)

    def _end_round(self, held: Copy, progress: Progress) -> None:
        """Serves a copy that has become complete."""
        if (caught_up_at := progress.end_round()) is None:
            return
        held.end_round()
        if held is not self._served:
            held.order.note_loaded(held.records, progress.bounds.starts)
            held.order.check()
        with self._changed:
            old, self._served = self._served, None if self._failure else held
        if held is not old:
            self._call(differences(old.records if old else {}, held.records))
        self._caught_up_at, self._problem, self._failed_loads, self._is_open = caught_up_at, None, 0, True
        self._show(progress, progress.offsets)

    def _call(self, changes: Iterable[Change]) -> None:
        if self._notify and changes and not self._failure:
            try:
                self._notify(changes)
            except BaseException as cause:
                raise Error("HANDLER_FAILED", f"on_change of the table of {self._topic}: {cause!r}") from cause

    def _show(self, progress: Progress, offsets: dict[int, int]) -> None:
        with self._changed:
            self._visible = progress.bounds.topic_id, self._visible[1] | offsets
            self._starts = progress.bounds.starts
            self._changed.notify_all()

    def _note_problem(self, problem: Exception) -> None:
        if not self._problem or isinstance(problem, Outdated):
            self._visible = "", {}
        self._problem = problem


_feeds: weakref.WeakSet[Feed] = weakref.WeakSet()


def _fail_all() -> None:
    """Fails the tables of a forked process, which lacks their threads."""
    for feed in _feeds:
        feed._changed = threading.Condition()
        feed._fail(Error("UNSUPPORTED", "the table does not follow its topic after a fork; open it in this process"))


after_fork(_fail_all)
