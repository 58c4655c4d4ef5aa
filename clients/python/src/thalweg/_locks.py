"""The state of a queue's worker: its locks, their settlements, and its credit. It does no I/O."""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from ._errors import from_field, log
from ._records import Job, decode_jobs
from .v1 import queue_pb2
from .v1.common_pb2 import ERROR_CODE_LOCK_LOST
from .v1.queue_pb2 import OUTCOME_RENEW, OUTCOME_RETURN, Settlement, WorkRequest

_SETTLEMENTS_PER_REQUEST = 1_000
# A handler that still runs so many seconds after its timeout is stuck. Its job must not block the worker for ever.
_STUCK_AFTER = 1.0
# Only so many stuck handlers do not count towards the concurrency.
_MAX_STUCK = 100


@dataclass(eq=False, slots=True)
class Lock:
    """The lock of one job. Its times are in seconds."""

    job: Job
    id: int
    renew_interval: float
    # Infinite while a renewal is unanswered, and after one was refused.
    renew_at: float
    # A job that has not begun by then is given back. Other handlers must not use up its time.
    begin_by: float
    timeout_at: float
    is_timed_out: bool = False
    on_timeout: Callable[[], object] | None = None
    # Whether the job's outcome is sent again. The first attempt may have ended the lock.
    is_repeated: bool = False


_Pending = tuple[Lock, Settlement]


class Locks:
    """Turns the events of Work streams into jobs, and the outcomes of jobs into requests."""

    def __init__(self, group: str) -> None:
        self.concurrency = 1
        self.is_stopping = False
        """Whether no further job begins."""
        self.is_connected = False
        """Whether the current stream has started."""
        self.running: set[Lock] = set()
        self._group = group
        self._waiting: deque[Lock] = deque()
        self._unsent: deque[_Pending] = deque()
        self._unanswered: dict[int, list[_Pending]] = {}
        # The next tick sends these settlements again.
        self._failed: list[_Pending] = []
        self._held: set[Lock] = set()
        self._stuck: set[Lock] = set()
        self._missing_topics: list[str] = []
        self._credit = self._settle_id = 0

    def handle(self, event: queue_pb2.WorkResponse, now: float) -> None:
        """Applies an event of the stream. Raises an error that ends the worker."""
        match event.WhichOneof("event"):
            case "started":
                self.is_connected, self._credit = True, 0
                self.tick(now)
                missing = list(event.started.missing_topics)
                if missing and missing != self._missing_topics:
                    log.warning("waiting for topics that do not exist: %s", ", ".join(missing))
                self._missing_topics = missing
            case "delivered":
                for delivery in event.delivered.deliveries:
                    locks = _locks_of(delivery, now)
                    self._credit -= len(locks)
                    locks = [lock for lock in locks if not self._adopt(lock, now)]
                    self._held.update(locks)
                    self._waiting.extend(locks)
            case "settled":
                self._settled(event.settled, now)

    def _adopt(self, new: Lock, now: float) -> bool:
        """Gives the lock of a redelivered job to its handler, if that still runs in time. Returns whether it does."""
        if new.job.delivery_count == 1:
            return False
        for lock in self.running:
            is_same = _identity(lock.job) == _identity(new.job)
            if is_same and lock.job.delivery_count < new.job.delivery_count and now < lock.timeout_at:
                lock.id, lock.renew_interval, lock.renew_at = new.id, new.renew_interval, new.renew_at
                return True
        return False

    def _settled(self, answer: queue_pb2.WorkSettled, now: float) -> None:
        if answer.HasField("error") and not answer.error.retriable:
            raise from_field(answer.error)
        errors = {failure.index: failure.error for failure in answer.failures}
        for index, (lock, settlement) in enumerate(self._unanswered.pop(answer.settle_id, ())):
            error = answer.error if answer.HasField("error") else errors.get(index)
            if error is None:
                lock.renew_at = now + lock.renew_interval
            elif error.retriable:
                self._repeat(lock, settlement)
            elif self._is_needed(lock, settlement):
                verb = "renew" if settlement.outcome == OUTCOME_RENEW else "settle"
                write = log.info if lock.is_repeated else log.warning
                write("queue %s: cannot %s %s: %s", self._group, verb, place(lock.job), from_field(error))
                lock.job._is_cancelled |= error.code == ERROR_CODE_LOCK_LOST

    def _repeat(self, lock: Lock, settlement: Settlement) -> None:
        lock.is_repeated |= settlement.outcome != OUTCOME_RENEW
        self._failed.append((lock, settlement))

    def _is_needed(self, lock: Lock, settlement: Settlement) -> bool:
        """A renewal has no purpose after its job has ended, or has got a new lock."""
        return settlement.outcome != OUTCOME_RENEW or (lock in self._held and settlement.lock_id == lock.id)

    def disconnect(self) -> None:
        """Keeps the unanswered settlements for the next stream. Running jobs go on."""
        self.is_connected = False
        for pending in self._unanswered.values():
            for lock, settlement in pending:
                self._repeat(lock, settlement)
        self._unanswered.clear()

    def take(self) -> Lock | None:
        """Begins the next job."""
        if self.is_stopping or not self._waiting:
            return None
        lock = self._waiting.popleft()
        self.running.add(lock)
        return lock

    def finish(self, lock: Lock, settlement: Settlement) -> None:
        """Ends a job with its outcome."""
        self.running.discard(lock)
        self._stuck.discard(lock)
        self._held.remove(lock)
        self._add(lock, settlement)

    def return_waiting(self, now: float) -> None:
        """Gives back the jobs that have not begun: all after a stop, and otherwise those that have waited too long."""
        while self._waiting and (self.is_stopping or self._waiting[0].begin_by < now):
            self.finish(self._waiting.popleft(), Settlement(outcome=OUTCOME_RETURN))

    def _add(self, lock: Lock, settlement: Settlement) -> None:
        settlement.topic, settlement.partition = lock.job.topic, lock.job.partition
        settlement.offset, settlement.lock_id = lock.job.offset, lock.id
        self._unsent.append((lock, settlement))

    def tick(self, now: float) -> None:
        """Adds the renewals that are due, and the settlements to repeat. Cancels the jobs that have timed out."""
        self._unsent += self._failed
        self._failed.clear()
        for lock in self._held:
            if lock.renew_at <= now:
                lock.renew_at = math.inf
                self._add(lock, Settlement(outcome=OUTCOME_RENEW))
        for lock in self.running:
            if lock.timeout_at <= now and not lock.is_timed_out:
                log.warning("queue %s: %s has reached the job timeout", self._group, place(lock.job))
                lock.is_timed_out = lock.job._is_cancelled = True
                if lock.on_timeout:
                    lock.on_timeout()
            if lock.timeout_at + _STUCK_AFTER <= now:
                self._stuck.add(lock)

    def is_busy(self) -> bool:
        """Returns whether a handler runs that is not stuck."""
        return len(self.running) > len(self._stuck)

    def capacity(self) -> int:
        """Returns the most jobs that the worker may have."""
        return self.concurrency + min(len(self._stuck), _MAX_STUCK)

    def request(self) -> WorkRequest | None:
        """Returns the next message for the stream, if there is one."""
        if not self.is_connected:
            return None
        credit = 0 if self.is_stopping else self.capacity() - len(self._held) - self._credit
        self._credit += credit
        pending: list[_Pending] = []
        while self._unsent and len(pending) < _SETTLEMENTS_PER_REQUEST:
            if self._is_needed(*(one := self._unsent.popleft())):
                pending.append(one)
        if not pending:
            return WorkRequest(credit=credit) if credit else None
        self._settle_id += 1
        self._unanswered[self._settle_id] = pending
        return WorkRequest(credit=credit, settle_id=self._settle_id, settlements=[one for _, one in pending])

    def unsettled(self) -> int:
        """Returns the number of jobs whose outcome the server has not confirmed."""
        lists = (self._unsent, self._failed, *self._unanswered.values())
        return sum(one.outcome != OUTCOME_RENEW for pending in lists for _, one in pending)


def _identity(job: Job) -> tuple[int, int, str, int]:
    """The timestamp tells the records of a recreated topic apart."""
    return job.offset, job.partition, job.topic, job.timestamp_ms


def _locks_of(delivery: queue_pb2.Delivery, now: float) -> list[Lock]:
    duration = delivery.lock_ms / 1000
    timeout = delivery.timeout_ms / 1000 if delivery.HasField("timeout_ms") else math.inf
    interval = duration / 3
    begin_by = now + min(duration, timeout) / 4
    jobs = decode_jobs(delivery)
    return [Lock(job, delivery.lock_id, interval, now + interval, begin_by, now + timeout) for job in jobs]


def place(job: Job) -> str:
    """Names a job in the log."""
    return f"{job.topic}-{job.partition} at offset {job.offset}"
