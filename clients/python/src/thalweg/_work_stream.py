"""Keeps a worker connected to its queue. One thread reads the stream. Another one watches the time, and ends it."""

import math
import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import grpc

from ._connection import Connection, backoff
from ._durations import to_seconds
from ._errors import Error, PermanentError, Reject, Retry, Snooze, log, ungrouped
from ._locks import Lock, Locks, place
from ._waiting import now, wait
from .v1 import queue_pb2
from .v1.queue_pb2 import Settlement, WorkRequest

# All times are in seconds.
_TICK = 0.1
# A stream that has lasted this long resets the backoff.
_STABLE_AFTER = 3.0
_MAX_PAUSE = 86_400.0
# The server keeps 256 bytes of a reason.
_REASON_LENGTH = 256


@dataclass(eq=False)
class _Call:
    events: Any = None


class WorkStream:
    """Gives out the jobs of one worker. It can be started once."""

    def __init__(self, connection: Connection, group: str, topics: str | Sequence[str], lock: timedelta | None) -> None:
        seconds = None if lock is None else to_seconds("lock", lock)
        if seconds is not None and not 1 <= seconds <= 43_200:
            raise ValueError("lock must be from 1 s to 12 h")
        self.group = group
        self.server = connection.server
        self.on_change: Callable[[], object] | None = None
        """Called, in any thread, when there is a new job or the worker has ended."""
        self.ended = threading.Event()
        self._connection, self._locks = connection, Locks(group)
        self._start = queue_pb2.WorkStart(
            group_id=group,
            topics=[topics] if isinstance(topics, str) else topics,
            client_id="thalweg-python",
            lock_ms=None if seconds is None else round(seconds * 1000),
        )
        self._pid: int | None = None
        self._mutex = threading.Lock()
        self._has_jobs, self._has_requests = threading.Condition(self._mutex), threading.Condition(self._mutex)
        self._call: _Call | None = None
        self._failure: BaseException | None = None
        self._leaving = threading.Event()
        self._receiver = threading.Thread(target=self._receive, name="thalweg-stream", daemon=True)

    def start(self, concurrency: int) -> None:
        """Opens the stream."""
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency must be a whole number from 1 on, not {concurrency!r}")
        if self._pid:
            raise Error("CLOSED", "a worker runs only once; create a new one")
        self._pid, self._locks.concurrency = os.getpid(), concurrency
        self._receiver.start()
        threading.Thread(target=self._keep, name="thalweg-worker", daemon=True).start()

    def capacity(self) -> int:
        """Returns the most handlers that may run. Those that ignore their timeout are added to the concurrency."""
        return self._locks.capacity()

    def take(self, block: bool = True) -> Lock | None:
        """Begins the next job. Returns None after a stop, and instead of a wait without `block`."""
        with self._mutex:
            while not (lock := self._locks.take()) and block and not self._locks.is_stopping:
                self._has_jobs.wait()
            return lock

    def finish(self, lock: Lock, result: object) -> None:
        """Settles a job, unless it is settled. An exception counts the same if the handler raises or returns it."""
        # A process that the handler has forked must not settle the job of its parent.
        if lock not in self._locks.running or self._pid != os.getpid():
            return
        if isinstance(result, BaseException):
            settlement = self._failed(lock, ungrouped(result))
        elif isinstance(result, type) and issubclass(result, BaseException):
            mistake = TypeError(f"the handler has returned the class {result.__name__}; raise it instead")
            settlement = self._failed(lock, mistake)
        else:
            settlement = Settlement(outcome=queue_pb2.OUTCOME_ACCEPT)
        with self._mutex:
            self._locks.finish(lock, settlement)
            self._has_requests.notify_all()

    def _failed(self, lock: Lock, cause: BaseException) -> Settlement:
        is_rejected = isinstance(cause, PermanentError)
        reason = "the job has timed out" if lock.is_timed_out and not is_rejected else _describe(cause)
        settlement = Settlement(
            outcome=queue_pb2.OUTCOME_REJECT if is_rejected else queue_pb2.OUTCOME_RELEASE,
            reason=reason[:_REASON_LENGTH].encode(errors="replace").decode(),
        )
        job = lock.job
        if isinstance(cause, Snooze):
            settlement.outcome = queue_pb2.OUTCOME_SNOOZE
        if isinstance(cause, Retry):
            if cause.delay > _MAX_PAUSE:
                log.warning("queue %s: the pause of %s is shortened to the limit of 24 h", self.group, place(job))
            settlement.duration_ms = round(min(max(0.0, cause.delay), _MAX_PAUSE) * 1000)
        else:
            text, traceback = "queue %s: delivery %d of %s has failed: %s", cause if job.is_last_delivery else None
            log.warning(text, self.group, job.delivery_count, place(job), reason, exc_info=traceback)
        return settlement

    def fail(self, failure: BaseException, lock: Lock | None = None) -> None:
        """Stops the worker. `close` raises the first failure.

        The job's delivery counts as failed. Otherwise one job could end each worker that gets it, and never die.
        """
        self._locks.is_stopping, self._failure = True, self._failure or failure
        if lock:
            self.finish(lock, failure)

    def stop(self) -> None:
        """Begins no further job. It takes no lock, so a signal handler may call it."""
        self._locks.is_stopping = True

    def close(self, deadline: float = math.inf) -> None:
        """Waits until running jobs are finished and settled, and the stream has ended."""
        self.stop()
        if self._pid == os.getpid() and not wait(self.ended.wait, deadline):
            cause = "a job runs" if self._locks.running else f"the last failure: {self._connection.last_failure}"
            raise Error("WAIT_TIMED_OUT", f"the worker has not left queue {self.group} yet; {cause}", True)
        failure, self._failure = self._failure, None
        if failure:
            raise failure

    def _receive(self) -> None:
        failures = 0
        while not self._leaving.is_set():
            began = now()
            try:
                self._read_stream()
            except Exception as error:  # noqa: BLE001 (`close` raises it)
                if self._leaving.is_set():
                    return
                if not (isinstance(error, Error) and error.retriable):
                    return self.fail(error)
                failures = 1 if now() - began > _STABLE_AFTER else failures + 1
                if failures % 30 == 1:
                    log.warning("queue %s: reconnecting: %s", self.group, error)
            self._leaving.wait(backoff(failures))

    def _read_stream(self) -> None:
        call = self._call = _Call()
        try:
            link, call.events = self._connection.work(self._requests(call))
            for event in call.events:
                with self._mutex:
                    self._locks.handle(event, time.monotonic())
                    if event.HasField("started"):
                        self._has_requests.notify_all()
                    if count := sum(len(one.records) for one in event.delivered.deliveries):
                        self._has_jobs.notify(count)
                if count and self.on_change:
                    self.on_change()
        except grpc.RpcError as status:
            # A call that the worker has cancelled says nothing about the address.
            if not self._leaving.is_set():
                raise self._connection.failed(link, status) from None
        finally:
            # The cancellation comes first, because a half-close would give back the records of running jobs.
            if call.events is not None:
                call.events.cancel()
            with self._mutex:
                self._call = None
                self._locks.disconnect()
                self._has_requests.notify_all()

    def _requests(self, call: _Call) -> Iterator[WorkRequest]:
        """Runs in a thread of gRPC. Each message has all that is ready. The end half-closes the stream."""
        request: WorkRequest | None = WorkRequest(start=self._start)
        while request is not None:
            yield request
            with self._mutex:
                request = None
                while self._call is call and not self._leaving.is_set() and (request := self._locks.request()) is None:
                    self._has_requests.wait()

    def _keep(self) -> None:
        self._tick_until(lambda: self._locks.is_stopping and not self._locks.is_busy())
        deadline = now() + self._connection.timeout
        self._tick_until(lambda: not self._locks.unsettled() or not self._receiver.is_alive() or now() > deadline)
        with self._mutex:
            unsettled, is_connected = self._locks.unsettled(), self._locks.is_connected
            self._leaving.set()
            self._has_requests.notify_all()
        if unsettled:
            text = f"{unsettled} job(s) are not settled, and may be delivered again; the last failure: "
            self.fail(Error("CONNECTION_FAILED", f"{text}{self._connection.last_failure}", True, True))
        if is_connected:
            self._receiver.join(max(deadline - now(), 0))
        if (call := self._call) and call.events is not None:
            call.events.cancel()
        self.ended.set()
        if self.on_change:
            self.on_change()

    def _tick_until(self, is_over: Callable[[], object]) -> None:
        while True:
            with self._mutex:
                self._locks.return_waiting(time.monotonic())
                if self._locks.is_stopping:
                    self._has_jobs.notify_all()
                if is_over():
                    return
                self._locks.tick(time.monotonic())
                self._has_requests.notify_all()
            time.sleep(_TICK)


def _describe(cause: BaseException) -> str:
    """Returns the reason of a failure."""
    try:
        return str(cause) if isinstance(cause, Reject | Retry) else f"{type(cause).__name__}: {cause}"
    except Exception:  # noqa: BLE001 (the application's `__str__` must not keep the job from being settled)
        return type(cause).__name__
