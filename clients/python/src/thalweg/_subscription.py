"""Keeps a member in its group. One thread reads the stream. Another one commits, watches the time, and leaves."""

import math
import os
import queue
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import grpc

from ._connection import Connection, backoff
from ._durations import to_milliseconds, to_seconds
from ._errors import Error, from_field, log
from ._member import Job, Member, offset_to_commit
from ._options import ConsumerOptions, check_names
from ._records import Record, TopicPartition, isolation
from ._waiting import Cancelled, cancellable, cancellation, holding, now, wait
from .v1 import group_pb2
from .v1.group_pb2 import SubscribeRequest

# All times are in seconds.
_TICK = 0.1
# The broker sends a heartbeat every 3 s. A stream that is silent for this long is replaced.
_SILENCE = 12.0
# The time limit for leaving, and for a commit that will be repeated.
_SHORT_TIMEOUT = 3.0
# After a stop, a job waits so long for its dead letter or its transaction.
_LAST_WAIT = 5.0
_CHUNK_BYTES = 256 << 10
_MAX_COMMIT_PARTITIONS = 10_000
_NOT_A_MEMBER = {"UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"}
_STARTS = {"earliest": group_pb2.OFFSET_RESET_EARLIEST, "latest": group_pb2.OFFSET_RESET_LATEST}


@dataclass(frozen=True)
class Health:
    """The state of a consumer, for a health check."""

    problem: str | None
    """Why the consumer is not a working member of its group."""
    partitions: list[TopicPartition]
    """The partitions that it reads. A healthy member has none if the group has more members than partitions."""

    @property
    def is_healthy(self) -> bool:
        """Whether the consumer is a working member of its group."""
        return self.problem is None

    def __bool__(self) -> bool:
        return self.is_healthy


@dataclass(eq=False)
class _Stream:
    # None half-closes the stream.
    commands: queue.SimpleQueue[SubscribeRequest | None]
    events: Any
    silent_ticks: int = 0


class Subscription:
    """Gives out the jobs of one member. It can be started once."""

    def __init__(
        self, connection: Connection, topics: str | Sequence[str], group: str, options: ConsumerOptions
    ) -> None:
        check_names(options, ConsumerOptions)
        self._connection = connection
        self._has_commit_interval = "commit_interval" in options
        self._commit_interval = to_seconds("commit_interval", options.get("commit_interval", timedelta(seconds=5)))
        self._job_timeout = to_seconds("job_timeout", options.get("job_timeout", timedelta(hours=1)))
        if (start := options.get("start", "earliest")) not in _STARTS:
            raise ValueError('start must be "earliest" or "latest"')
        if not 1 <= self._job_timeout <= 86_400:
            raise ValueError("job_timeout must be from 1 s to 24 h")
        self._options = group_pb2.MemberOptions(
            group_id=group,
            member_id=str(uuid.uuid4()),
            instance_id=options.get("instance_id"),
            client_id="thalweg-python",
            subscription=group_pb2.GroupSubscription(topics=[topics] if isinstance(topics, str) else topics),
            offset_reset=_STARTS[start],
            isolation_level=isolation(options.get("read_uncommitted", False)),
            # This also limits how long a rebalance waits for a job.
            max_poll_interval_ms=round(self._job_timeout * 1000),
        )
        if "session_timeout" in options:
            seconds = to_seconds("session_timeout", options["session_timeout"])
            self._options.session_timeout_ms = to_milliseconds(seconds)
        self.topics = list(self._options.subscription.topics)
        self.group = group
        self.server = connection.server
        self.is_stopping = False
        """Whether no further job begins. Setting it takes no lock, so a signal handler may do that."""
        self.on_change: Callable[[], object] | None = None
        """Called, in any thread, when there may be a new job or the member stops."""
        self.has_many_workers = False
        self.handed_singly: list[Record] | None = None
        """While a failed batch is handled record by record: those that the handler has got so far."""
        self.callbacks = [options.get("on_assigned"), options.get("on_revoked")]
        self._member = Member(options.get("auto_commit", True), *self.callbacks)
        self._pid: int | None = None
        self._lock = threading.Lock()
        self._changed = threading.Condition(self._lock)
        self._commit_lock = threading.Lock()
        self._commits = 0
        # The number of offsets that the group has refused, because the member had lost their partitions.
        self._refusals = 0
        self._stream: _Stream | None = None
        self._failure: BaseException | None = None
        self._has_left = False
        self._leaving, self._ended = threading.Event(), threading.Event()
        self._receiver = threading.Thread(
            target=self._guarded, args=[self._receive], name="thalweg-stream", daemon=True
        )

    def start(self, is_transactional: bool = False) -> None:
        """Joins the group."""
        if self._pid:
            raise Error("CLOSED", "a consumer runs only once; create a new one")
        if is_transactional and self._has_commit_interval:
            raise ValueError("commit_interval has no effect in transform, whose transactions commit the offsets")
        self._pid, self._member.is_transactional = os.getpid(), is_transactional
        self._receiver.start()
        threading.Thread(target=self._keep, name="thalweg-member", daemon=True).start()

    @property
    def is_inherited(self) -> bool:
        """Whether the member belongs to the process from which this one was forked."""
        return self._pid not in (None, os.getpid())

    def next(
        self, worker: object, finished: Job | None, limit: int = 1, max_wait: float | None = None, block: bool = True
    ) -> Job | None:
        """Finishes a job and takes the next one. Returns None after a stop, and instead of a wait without `block`.

        With `max_wait`, the job is a batch of several partitions.
        """
        member = self._member
        with self._lock:
            if finished:
                member.finish(finished)
                if finished.others or finished.notice:
                    self._notify()
            while True:
                try:
                    if self.is_stopping:
                        member.stop()
                        return member.take_notice(worker) if member.notices else None
                    if not (member.notices and (job := member.take_notice(worker))):
                        if max_wait is None:
                            job = member.take(worker, limit)
                        elif job := member.take_batch(worker, limit, max_wait, now()):
                            # Another worker must watch the time of the remaining records.
                            self._notify()
                except BaseException:
                    # Ctrl-C may have dropped a record. No other worker may take the next one.
                    self.is_stopping = True
                    raise
                if job or not block:
                    return job
                self._changed.wait(self.batch_wait())

    def batch_wait(self) -> float | None:
        """Returns the seconds until an incomplete batch is due."""
        due = self._member.batch_due
        return None if due is None else max(due - now(), 0)

    def abandon(self, worker: object, failure: BaseException | None = None) -> None:
        """Stops the member, and leaves the worker's job uncommitted. `close` raises the first failure."""
        if self.is_inherited:
            self._failure = self._failure or failure
            return
        with self._lock:
            self.is_stopping, self._failure = True, self._failure or failure
            self._member.abandon(worker)
            self._member.drop_notices()

    def commit(self, given: Record | Iterable[Record] | None) -> bool:
        """Commits for the application. Returns whether the group has confirmed all records."""
        self._check_controlled("commit")
        if given is None and self.has_many_workers:
            raise ValueError("with a concurrency above 1, name the records to commit")
        records = self.handed_singly if given is None else [given] if isinstance(given, Record) else list(given)
        with self._lock:
            has_all, refusals = self._member.mark(records), self._refusals
        try:
            with self.until_stop(), holding(self._commit_lock):
                self._commit_now(self._connection.timeout)
        except Error as error:
            if not (error.retriable or isinstance(error, Cancelled)):
                raise
            log.warning("group %s: cannot commit; retrying: %s", self.group, error)
            return False
        return has_all and refusals == self._refusals

    def seek(self, topic: str, partition: int, offset: int) -> None:
        """Continues a partition at an offset."""
        self._check_controlled("seek")
        if not isinstance(offset, int) or not 0 <= offset < 1 << 63:
            raise ValueError(f"an offset is a whole number from 0 on, not {offset!r}")
        with self._lock:
            self._member.seek(topic, partition, offset)

    def undo_seeks(self, records: Sequence[Record]) -> None:
        """Takes back the seeks of a failed attempt."""
        with self._lock:
            self._member.undo_seeks(records)

    def _check_controlled(self, call: str) -> None:
        if self._pid != os.getpid() or self._leaving.is_set():
            raise Error("CLOSED", f"{call} works only while the consumer runs; at a stop, commit in on_revoked")
        if self._member.is_transactional:
            raise Error("INVALID_REQUEST", f"{call} does not work in transform, whose transactions decide the offsets")

    def health(self) -> Health:
        """Describes the member."""
        if self.is_inherited:
            return Health("the consumer runs in the parent process", [])
        with self._lock:
            if self.is_stopping:
                return Health(
                    f"the consumer has failed: {self._failure}" if self._failure else "the consumer is stopping", []
                )
            if self._member.is_joined:
                return Health(None, self._member.assignment())
        cause = self._connection.last_failure
        return Health(f"the consumer is not in its group: {cause}" if cause else "the consumer has not joined yet", [])

    def prepare(self, step: Callable[[], object], as_member: bool = False) -> bool:
        """Repeats a step before the first job until the cluster answers. Returns false after a stop.

        With `as_member`, the step runs only while the member has its place in the group.
        """
        outer = cancellation.get()

        def is_stopped() -> object:
            return self.is_stopping or (outer and outer())

        def must_pause() -> object:
            return is_stopped() or (as_member and not self._member.is_joined)

        while not is_stopped():
            try:
                if not must_pause():
                    with cancellable(must_pause):
                        step()
                    return True
            except Error as error:
                if not isinstance(error, Cancelled) and (not error.retriable or error.code == "UNKNOWN_TOPIC"):
                    raise
            time.sleep(_TICK)
        self.is_stopping = True
        return False

    def until_stop(self) -> AbstractContextManager[None]:
        """Returns a block for the last waits of a job. They are cancelled some seconds after a stop."""
        outer, stopped_at = cancellation.get(), math.inf

        def is_overdue() -> object:
            nonlocal stopped_at
            if self.is_stopping:
                stopped_at = min(stopped_at, now())
            return now() - stopped_at > _LAST_WAIT or (outer and outer())

        return cancellable(is_overdue)

    def shorten(self, job: Job, handled: int) -> None:
        """Leaves the records of a job after the first `handled` ones to a later job."""
        with self._lock:
            self._member.shorten(job, handled)

    def rewind(self, job: Job) -> None:
        """Leaves the job unfinished, and reads all partitions again from their committed offsets."""
        with self._lock:
            self._member.abandon(job.worker)
            self._disconnect()

    def offsets_of(self, job: Job) -> group_pb2.CommitOffsetsRequest:
        """Returns the commit of one job. The group refuses it if another member has had the partition since."""
        offset = offset_to_commit(job.partition, job.next_offset, job.leader_epoch)
        return self._commit_request(job.member_epoch, [offset])

    def close(self, deadline: float) -> None:
        """Waits until running jobs are finished and committed, and the member has left."""
        self.is_stopping = True
        if self._pid == os.getpid() and not wait(self._ended.wait, deadline):
            cause = f"the last failure: {self._connection.last_failure}" if not self._member.is_joined else "a job runs"
            raise Error("WAIT_TIMED_OUT", f"the consumer has not left group {self.group} yet; {cause}", True)
        failure, self._failure = self._failure, None
        if failure:
            raise failure

    def _guarded(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 (`close` raises it)
            self.abandon(None, error)

    def _notify(self) -> None:
        self._changed.notify_all()
        if self.on_change:
            self.on_change()

    def _disconnect(self) -> None:
        if self._stream:
            self._stream.commands.put(None)
            self._stream.events.cancel()
        self._stream = None
        self._member.disconnect()
        self._notify()

    def _receive(self) -> None:
        failures = 0
        while not self._leaving.is_set():
            began = now()
            try:
                self._read_stream()
            except Error as error:
                if not (error.retriable or error.code in _NOT_A_MEMBER):
                    raise
                failures = 1 if now() - began > _SHORT_TIMEOUT else failures + 1
                if failures % 30 == 1 and not self._leaving.is_set():
                    log.warning("group %s: reconnecting: %s", self.group, error)
            # The new stream begins at the committed offsets.
            self._try_commit()
            self._leaving.wait(backoff(failures))

    def _read_stream(self) -> None:
        commands: queue.SimpleQueue[SubscribeRequest | None] = queue.SimpleQueue()
        commands.put(
            SubscribeRequest(start=group_pb2.SubscribeStart(options=self._options, max_chunk_bytes=_CHUNK_BYTES))
        )
        link, events = self._connection.subscribe(iter(commands.get, None))
        stream = _Stream(commands, events)
        try:
            with self._lock:
                self._stream = stream
                if self._leaving.is_set():
                    return
                self._member.connect(commands.put)
            for event in events:
                with self._lock:
                    if self._stream is not stream:
                        return
                    stream.silent_ticks = 0
                    if not self._leaving.is_set():
                        self._member.handle(event)
                    self._notify()
            self._has_left = self._leaving.is_set()
        except grpc.RpcError as status:
            if self._stream is stream:
                raise self._connection.failed(link, status) from None
        finally:
            with self._lock:
                self._disconnect()

    def _keep(self) -> None:
        self._guarded(self._watch)
        self._guarded(lambda: self._commit(self._connection.timeout))
        self._guarded(self._leave)
        with self._lock:
            self._notify()
        self._ended.set()

    def _watch(self) -> None:
        """Runs until the member stops and no job runs."""
        committed_at = alive_at = now()
        while True:
            time.sleep(_TICK)
            with self._lock:
                jobs = self._member.jobs()
                if self.is_stopping:
                    self._member.stop()
                    self._notify()
                    if not jobs and not self._member.notices:
                        return
                self._check_jobs(jobs)
                needs_commit = self._member.give_back()
                if stream := self._stream:
                    stream.silent_ticks += 1
                    if stream.silent_ticks * _TICK > _SILENCE:
                        stream.events.cancel()
                    elif now() - alive_at > min(self._job_timeout / 4, 10):
                        alive_at = now()
                        stream.commands.put(SubscribeRequest(alive=group_pb2.SubscribeAlive()))
            if needs_commit or now() - committed_at >= self._commit_interval:
                committed_at = now()
                self._try_commit()

    def _check_jobs(self, jobs: list[Job]) -> None:
        for job in jobs:
            job.first_seen = job.first_seen or now()
            if now() - job.first_seen > self._job_timeout:
                place = f"{job.partition.topic}-{job.partition.index} at offset {job.partition.done}"
                error = Error(
                    "JOB_TIMED_OUT", f"{place} was not finished within the job_timeout of {self._job_timeout} s"
                )
                log.error("leaving group %s: %s", self.group, error)
                raise error

    def _commit_request(self, epoch: int, offsets: list[group_pb2.OffsetToCommit]) -> group_pb2.CommitOffsetsRequest:
        options = self._options
        return group_pb2.CommitOffsetsRequest(
            group_id=options.group_id,
            member_id=options.member_id,
            instance_id=options.instance_id,
            member_epoch=epoch,
            offsets=offsets,
        )

    def _try_commit(self) -> None:
        try:
            self._commit(_SHORT_TIMEOUT)
        except Error as error:
            if not error.retriable:
                raise
            log.warning("group %s: cannot commit; retrying: %s", self.group, error)

    def _commit(self, timeout: float) -> None:
        """Commits all finished records. Partitions that the member has lost cause only a warning."""
        with self._commit_lock:
            self._commit_now(timeout)

    def _commit_now(self, timeout: float) -> None:
        """Needs the lock for commits."""
        with self._lock:
            epoch, uncommitted = self._member.epoch, self._member.uncommitted()
        for first in range(0, len(uncommitted), _MAX_COMMIT_PARTITIONS):
            offsets = uncommitted[first : first + _MAX_COMMIT_PARTITIONS]
            request = self._commit_request(epoch, [offset for *_, offset in offsets])
            # The numbers keep a late request from replacing a newer one.
            self._commits += 1
            request.commit_number, request.commit_life = self._commits, 1
            try:
                method, response = "GroupService/CommitOffsets", group_pb2.CommitOffsetsResponse
                results = self._connection.call(method, request, response, now() + timeout).results
                errors = [from_field(result.error) for result in results if result.HasField("error")]
            except Error as error:
                errors = [error]
            for refusal in errors:
                if refusal.code not in _NOT_A_MEMBER and refusal.code != "UNKNOWN_TOPIC":
                    raise refusal
                self._refusals += 1
                log.warning("group %s: finished records will be read again: %s", self.group, refusal)
            with self._lock:
                self._member.committed(offsets)

    def _leave(self) -> None:
        with self._lock:
            self._leaving.set()
            self._member.disconnect()
            if self._stream:
                self._stream.commands.put(None)
        self._receiver.join(_SHORT_TIMEOUT)
        with self._lock:
            self._disconnect()
        if not self._has_left:
            options = self._options
            request = group_pb2.LeaveRequest(
                group_id=options.group_id,
                member_id=options.member_id,
                instance_id=options.instance_id,
                for_now=bool(options.instance_id),
            )
            # Otherwise the member leaves when its session ends.
            with suppress(Error):
                deadline = now() + _SHORT_TIMEOUT
                self._connection.call("GroupService/Leave", request, group_pb2.LeaveResponse, deadline)
