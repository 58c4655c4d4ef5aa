"""The clock of all time limits, and waits that can be cancelled."""

import math
import os
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from contextvars import ContextVar, copy_context

from ._durations import Timeout, timeout_seconds
from ._errors import Error

STEP = 0.1
"""The seconds after which a wait notices that it is cancelled."""
# If the clock's thread has not run for so many seconds, the process is frozen.
_FROZEN_AFTER = 2.0

cancellation: ContextVar[Callable[[], object] | None] = ContextVar("thalweg.cancellation", default=None)
"""Tells whether the waits of the current call must end."""


class Cancelled(Error):
    """A wait has ended because its task was cancelled, or its consumer stops."""


class _Clock:
    """Counts seconds while the process runs. Otherwise all time limits would end when a frozen process wakes."""

    def __init__(self) -> None:
        # A reading, the monotonic time of that reading, and how far the clock may advance from there.
        self._last = 0.0, time.monotonic(), math.inf
        self.reset()

    def reset(self) -> None:
        """Forgets the thread, which a forked process lacks."""
        self._last = self.now(), time.monotonic(), math.inf
        self._lock, self._is_ticking = threading.Lock(), False
        self.users: weakref.WeakSet[object] = weakref.WeakSet()

    def now(self) -> float:
        """Returns the seconds since some moment."""
        reading, at, most = self._last
        passed = time.monotonic() - at
        return reading + (min(most, passed))

    def keep_ticking(self, user: object) -> None:
        """Notices frozen times for as long as the user is in `users`."""
        with self._lock:
            self.users.add(user)
            was_ticking, self._is_ticking = self._is_ticking, True
        try:
            # Not under the lock: it can be older than gevent's patch, and then blocks all greenlets.
            if not was_ticking:
                threading.Thread(target=self._tick, name="thalweg-clock", daemon=True).start()
        except RuntimeError:
            # The interpreter ends.
            self._is_ticking = False

    def _tick(self) -> None:
        while True:
            with self._lock:
                self._is_ticking = bool(self.users)
                self._last = self.now(), time.monotonic(), _FROZEN_AFTER if self._is_ticking else math.inf
                if not self._is_ticking:
                    return
            time.sleep(_FROZEN_AFTER / 4)


clock = _Clock()
now = clock.now


def after_fork(reset: Callable[[], object]) -> None:
    """Calls the function in each forked process."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=reset)


after_fork(clock.reset)


def deadline_in(timeout: Timeout | None) -> float:
    """Returns the end of a time limit. None means no limit."""
    return math.inf if timeout is None else now() + timeout_seconds(timeout)


@contextmanager
def cancellable(is_cancelled: Callable[[], object] | None) -> Iterator[None]:
    """Returns a block whose waits raise `Cancelled` when the function returns true."""
    token = cancellation.set(is_cancelled)
    try:
        yield
    finally:
        cancellation.reset(token)


def wait(is_over: Callable[[float], object], deadline: float = math.inf) -> bool:
    """Repeats a wait such as `Event.wait` until it returns true. Returns false at the deadline."""
    is_cancelled = cancellation.get()
    while not is_over(max(min(deadline - now(), STEP), 0)):
        if is_cancelled and is_cancelled():
            raise Cancelled("CLOSED", "the call was cancelled", maybe_written=True)
        if now() >= deadline:
            return False
    return True


def sleep_until(holds: Callable[[], object], deadline: float) -> bool:
    """Waits for a condition that nothing announces. Returns false at the deadline."""

    def is_over(seconds: float) -> object:
        time.sleep(0 if holds() else seconds)
        return holds()

    return wait(is_over, deadline)


def sleep(seconds: float) -> None:
    """Sleeps, unless the call is cancelled."""
    wait(time.sleep, now() + seconds)


@contextmanager
def holding(lock: threading.Lock) -> Iterator[None]:
    """Holds a lock. The wait for it can be cancelled."""
    wait(lambda seconds: lock.acquire(timeout=seconds))
    try:
        yield
    finally:
        lock.release()


class Flag:
    """Like `threading.Event` without `clear`, for one thread that sets it. It needs a fraction of the time."""

    __slots__ = ("_is_set", "_lock")

    def __init__(self) -> None:
        self._is_set = False
        self._lock = threading.Lock()
        self._lock.acquire()

    def set(self) -> None:
        """Wakes all waiting threads. Call it only once."""
        self._is_set = True
        self._lock.release()

    def wait(self, seconds: float) -> bool:
        """Returns whether the flag is set within this time."""
        if not self._is_set and self._lock.acquire(timeout=seconds):
            self._lock.release()
        return self._is_set


class Line:
    """Runs calls one after the other, in a thread that lives while there are any. It belongs to no event loop."""

    def __init__(self) -> None:
        self.calls: deque[Callable[[], None]] = deque()
        """The running call, and the waiting ones."""
        self._lock = threading.Lock()

    def submit[Result](
        self, call: Callable[[], Result], is_cancelled: Callable[[], object] | None = None
    ) -> Future[Result]:
        """Adds a call, which runs in the caller's context."""
        future: Future[Result] = Future()
        context = copy_context()
        context.run(cancellation.set, is_cancelled)

        def run() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(context.run(call))
                except BaseException as failure:  # noqa: BLE001 (the future raises it)
                    future.set_exception(failure)

        with self._lock:
            if not self.calls:
                threading.Thread(target=self._work, name="thalweg-aio", daemon=True).start()
            self.calls.append(run)
        return future

    def _work(self) -> None:
        with self._lock:
            run = self.calls[0]
        while True:
            run()
            with self._lock:
                self.calls.popleft()
                if not self.calls:
                    return
                run = self.calls[0]
