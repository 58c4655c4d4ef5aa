"""Keeps a member in its group. One thread reads the stream. Another one commits, watches the time, and leaves."""

import queue
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import grpc

from ._connection import Connection, backoff
from ._errors import Error, from_field, log
from ._member import Job, Member, offset_to_commit
from ._options import ConsumerOptions, check_names
from ._records import isolation
from .v1 import group_pb2
from .v1.group_pb2 import SubscribeRequest

# All times are in seconds.
_TICK = 0.1
# The broker sends a heartbeat every 3 s. A stream that is silent for this long is replaced.
_SILENCE = 12.0
# The time limit for leaving, and for a commit that will be repeated.
_SHORT_TIMEOUT = 3.0
_CHUNK_BYTES = 256 << 10
_MAX_COMMIT_PARTITIONS = 10_000
_NOT_A_MEMBER = {"UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"}
_STARTS = {"earliest": group_pb2.OFFSET_RESET_EARLIEST, "latest": group_pb2.OFFSET_RESET_LATEST}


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
        self._commit_interval = options.get("commit_interval", 5.0)
        self._job_timeout = options.get("job_timeout", 3600.0)
        if (start := options.get("start", "earliest")) not in _STARTS:
            raise ValueError('start must be "earliest" or "latest"')
        if not 1 <= self._job_timeout <= 86_400:
            raise ValueError("job_timeout must be from 1 to 86,400 seconds")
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
            session_timeout_ms=round(options["session_timeout"] * 1000) if "session_timeout" in options else None,
        )
        self.topics = list(self._options.subscription.topics)
        self.is_stopping = False
        """Whether no further job begins. Setting it takes no lock, so a signal handler may do that."""
        self.on_change: Callable[[], object] | None = None
        """Called, in any thread, when there may be a new job or the member stops."""
        self._member = Member(False)
        self._changed = threading.Condition(threading.Lock())
        self._commit_lock = threading.Lock()
        self._commits = 0
        self._stream: _Stream | None = None
        self._failure: BaseException | None = None
        self._is_started = self._has_left = False
        self._leaving, self._ended = threading.Event(), threading.Event()
        self._receiver = threading.Thread(
            target=self._guarded, args=[self._receive], name="thalweg-stream", daemon=True
        )

    def start(self, is_transactional: bool = False) -> None:
        """Joins the group."""
        if self._is_started:
            raise Error("CLOSED", "a consumer runs only once; create a new one")
        self._is_started, self._member = True, Member(is_transactional)
        self._receiver.start()
        threading.Thread(target=self._keep, name="thalweg-member", daemon=True).start()

    def next(self, worker: object, finished: Job | None, limit: int = 1, block: bool = True) -> Job | None:
        """Finishes a job and takes the next one. Returns None after a stop, and instead of a wait without `block`."""
        with self._changed:
            if finished:
                self._member.finish(finished)
            while not self.is_stopping:
                try:
                    job = self._member.take(worker, limit)
                except BaseException:
                    # Ctrl-C may have dropped a record. No other worker may take the next one.
                    self.is_stopping = True
                    raise
                if job or not block:
                    return job
                self._changed.wait()
        return None

    def abandon(self, worker: object, failure: BaseException | None = None) -> None:
        """Stops the member, and leaves the worker's job uncommitted. `close` raises the first failure."""
        with self._changed:
            self.is_stopping, self._failure = True, self._failure or failure
            self._member.abandon(worker)

    def shorten(self, job: Job, handled: int) -> None:
        """Leaves the records of a job after the first `handled` ones to a later job."""
        with self._changed:
            self._member.shorten(job, handled)

    def rewind(self, job: Job) -> None:
        """Leaves the job unfinished, and reads all partitions again from their committed offsets."""
        with self._changed:
            self._member.abandon(job.worker)
            self._disconnect()

    def offsets_of(self, job: Job) -> group_pb2.CommitOffsetsRequest:
        """Returns the commit of one job. The group refuses it if another member has had the partition since."""
        offset = offset_to_commit(job.partition, job.next_offset, job.leader_epoch)
        return self._commit_request(job.member_epoch, [offset])

    def close(self) -> None:
        """Waits until running jobs are finished and committed, and the member has left."""
        self.is_stopping = True
        if self._is_started:
            self._ended.wait()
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

    def _receive(self) -> None:
        failures = 0
        while not self._leaving.is_set():
            began = time.monotonic()
            try:
                self._read_stream()
            except Error as error:
                if not (error.retriable or error.code in _NOT_A_MEMBER):
                    raise
                failures = 1 if time.monotonic() - began > _SHORT_TIMEOUT else failures + 1
                if failures % 30 == 1 and not self._leaving.is_set():
                    log.warning("group %s: reconnecting: %s", self._options.group_id, error)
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
            with self._changed:
                self._stream = stream
                if self._leaving.is_set():
                    return
                self._member.connect(commands.put)
            for event in events:
                with self._changed:
                    if self._stream is not stream:
                        return
                    stream.silent_ticks = 0
                    self._member.handle(event)
                    self._notify()
            self._has_left = self._leaving.is_set()
        except grpc.RpcError as status:
            if self._stream is stream:
                raise self._connection.failed(link, status) from None
        finally:
            with self._changed:
                self._disconnect()

    def _keep(self) -> None:
        self._guarded(self._watch)
        self._guarded(lambda: self._commit(self._connection.timeout))
        self._guarded(self._leave)
        with self._changed:
            self._notify()
        self._ended.set()

    def _watch(self) -> None:
        """Runs until the member stops and no job runs."""
        committed_at = alive_at = time.monotonic()
        while True:
            time.sleep(_TICK)
            now = time.monotonic()
            with self._changed:
                jobs = self._member.jobs()
                if self.is_stopping:
                    self._notify()
                    if not jobs:
                        return
                self._check_jobs(jobs, now)
                needs_commit = self._member.give_back()
                if stream := self._stream:
                    stream.silent_ticks += 1
                    if stream.silent_ticks * _TICK > _SILENCE:
                        stream.events.cancel()
                    elif now - alive_at > min(self._job_timeout / 4, 10):
                        alive_at = now
                        stream.commands.put(SubscribeRequest(alive=group_pb2.SubscribeAlive()))
            if needs_commit or now - committed_at >= self._commit_interval:
                committed_at = now
                self._try_commit()

    def _check_jobs(self, jobs: list[Job], now: float) -> None:
        for job in jobs:
            job.first_seen = job.first_seen or now
            if now - job.first_seen > self._job_timeout:
                place = f"{job.partition.topic}-{job.partition.index} at offset {job.partition.done}"
                error = Error(
                    "JOB_TIMED_OUT", f"{place} was not finished within the job_timeout of {self._job_timeout} s"
                )
                log.error("leaving group %s: %s", self._options.group_id, error)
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
            log.warning("group %s: cannot commit; retrying: %s", self._options.group_id, error)

    def _commit(self, timeout: float) -> None:
        """Commits all finished records. Partitions that the member has lost cause only a warning."""
        with self._commit_lock:
            with self._changed:
                epoch, uncommitted = self._member.epoch, self._member.uncommitted()
            for first in range(0, len(uncommitted), _MAX_COMMIT_PARTITIONS):
                offsets = uncommitted[first : first + _MAX_COMMIT_PARTITIONS]
                request = self._commit_request(epoch, [offset for *_, offset in offsets])
                # The numbers keep a late request from replacing a newer one.
                self._commits += 1
                request.commit_number, request.commit_life = self._commits, 1
                try:
                    method, response = "GroupService/CommitOffsets", group_pb2.CommitOffsetsResponse
                    results = self._connection.call(method, request, response, time.monotonic() + timeout).results
                    errors = [from_field(result.error) for result in results if result.HasField("error")]
                except Error as error:
                    errors = [error]
                for refusal in errors:
                    if refusal.code not in _NOT_A_MEMBER and refusal.code != "UNKNOWN_TOPIC":
                        raise refusal
                    log.warning("group %s: finished records will be read again: %s", self._options.group_id, refusal)
                with self._changed:
                    self._member.committed(offsets)

    def _leave(self) -> None:
        with self._changed:
            self._leaving.set()
            self._member.disconnect()
            if self._stream:
                self._stream.commands.put(None)
        self._receiver.join(_SHORT_TIMEOUT)
        with self._changed:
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
                deadline = time.monotonic() + _SHORT_TIMEOUT
                self._connection.call("GroupService/Leave", request, group_pb2.LeaveResponse, deadline)
