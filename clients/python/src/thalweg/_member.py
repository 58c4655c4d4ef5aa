"""The state of a group member: its partitions, their queues and offsets, and its credit. It does no I/O."""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial

from ._errors import Error, from_field, log
from ._records import Record, TopicPartition, decode
from .v1 import consumer_pb2, group_pb2
from .v1.group_pb2 import SubscribeRequest

# The most bytes of records that are queued or on their way.
_BUFFER_BYTES = 16 << 20
# The most bytes that are on their way. A partition that is paused can still get so many.
_WINDOW_BYTES = 2 << 20
# The bytes of credit that a record costs beside its data.
_RECORD_CREDIT = 24


@dataclass(slots=True)
class _Chunk:
    """The records of one event. Those before `index` are taken."""

    records: list[Record]
    next_offset: int
    leader_epoch: int
    size: int
    index: int = 0


@dataclass(eq=False, slots=True)
class PartitionState:
    """A partition that the member has, or had on an earlier stream."""

    topic: str
    index: int
    topic_id: bytes = b""
    # The offset after the last finished record, and the leader epoch that belongs to it.
    done: int = -1
    leader_epoch: int = -1
    committed: int = -1
    # The offset and the leader epoch that the application has asked to commit.
    marked: tuple[int, int] = (-1, -1)
    # The offset of the application's last record or seek, until it has asked to commit that. Otherwise -1.
    last_unmarked: int = -1
    chunks: deque[_Chunk] = field(default_factory=deque)
    queued_bytes: int = 0
    queued_records: int = 0
    # The number of the last seek on this stream. Events with a lower tag are outdated.
    last_seek: int = 0
    # The number of callbacks that must run before the next record.
    notices: int = 0
    job: Job | None = None
    # Increases when earlier jobs must no longer move `done`.
    generation: int = 0
    is_reading: bool = False
    is_paused: bool = False
    is_ready: bool = False
    # Whether the broker may send finished records again, because the partition was assigned again.
    is_resumed: bool = False
    # Whether the member has it, as far as it knows. That outlasts a stream.
    is_owned: bool = False
    # Whether the application has been told that the member has it.
    is_announced: bool = False
    # Whether `done` comes from a seek that is not committed yet.
    is_sought: bool = False
    # `done` and its leader epoch before the running job has sought. The seek counts only if the job finishes.
    before_seek: tuple[int, int] | None = None


@dataclass(eq=False, slots=True)
class Job:
    """Records that the application has. A partition has one job at a time."""

    partition: PartitionState
    records: list[Record]
    next_offset: int
    leader_epoch: int
    generation: int
    member_epoch: int
    worker: object
    first_seen: float | None = None
    # The jobs of the other partitions of a batch or a callback. `records` has their records too.
    others: Sequence[Job] = ()
    # The application's callback, if the job is a notice of assigned or revoked partitions.
    notice: Callable[[], object] | None = None


Callback = Callable[[list[TopicPartition]], object]


@dataclass
class _Notice:
    """A change of the assignment that the application does not know yet."""

    callback: Callback
    partitions: list[PartitionState]
    is_revocation: bool


Offsets = list[tuple[PartitionState, int, group_pb2.OffsetToCommit]]
"""Offsets to commit, each with its partition and the partition's generation."""


def offset_to_commit(partition: PartitionState, offset: int, leader_epoch: int) -> group_pb2.OffsetToCommit:
    """Builds the message for one offset."""
    return group_pb2.OffsetToCommit(
        topic=partition.topic,
        topic_id=partition.topic_id,
        partition=partition.index,
        offset=offset,
        leader_epoch=leader_epoch if leader_epoch >= 0 else None,
    )


class Member:
    """Turns the events of Subscribe streams into jobs."""

    def __init__(self, auto_commit: bool, on_assigned: Callback | None, on_revoked: Callback | None) -> None:
        self.epoch = 0
        self.is_transactional = False
        """Whether transactions commit the offsets."""
        self.is_joined = False
        """Whether the current stream works."""
        self.notices: deque[_Notice] = deque()
        """The callbacks to run, in order. The first one may be running."""
        self.batch_due: float | None = None
        """When the queued records stop waiting for more."""
        self._is_stopping = False
        self._auto_commit, self._on_assigned, self._on_revoked = auto_commit, on_assigned, on_revoked
        self._partitions: dict[tuple[str, int], PartitionState] = {}
        self._ready: deque[PartitionState] = deque()
        self._revocations: dict[int, list[PartitionState]] = {}
        self._missing_topics: list[str] = []
        self._send: Callable[[SubscribeRequest], None] | None = None
        self._credit = self._queued_bytes = self._reading = self._seeks = 0

    def connect(self, send: Callable[[SubscribeRequest], None]) -> None:
        """Begins to use a new stream."""
        self._send, self._credit, self._seeks = send, 0, 0
        self._grant()

    def disconnect(self) -> None:
        """Drops the queued records. Running jobs go on, and their offsets can still be committed."""
        self._send, self.is_joined = None, False
        self._revocations.clear()
        self._stop_reading(self._partitions.values())
        self._revoke_all()

    def handle(self, event: group_pb2.SubscribeResponse) -> None:
        """Applies an event of the stream. Raises an error that ends the member."""
        self.is_joined = self.is_joined or not event.HasField("lost")
        match event.WhichOneof("event"):
            case "records":
                self._receive(event.records)
            case "assigned":
                self.epoch = event.assigned.member_epoch
                partitions = [self._assign(assigned) for assigned in event.assigned.partitions]
                self._announce(partitions)
                log.info("assigned %s", _names(partitions))
            case "revoke":
                partitions = self._revocations[event.revoke.revocation_id] = self._find(event.revoke.partitions)
                self._stop_reading(partitions)
                self._announce_revoked(partitions)
                log.info("revoked %s", _names(partitions))
            case "lost":
                partitions = self._find(event.lost.partitions)
                self._stop_reading(partitions)
                self._announce_revoked(partitions)
                _disown(partitions)
                log.warning("lost %s: %s", _names(partitions), event.lost.error.message)
            case "heartbeat":
                for gap in event.heartbeat.skipped:
                    text = "%s-%d: the offsets %d to %d were deleted before they were read"
                    log.warning(text, gap.topic, gap.partition, gap.first_offset, gap.next_offset - 1)
                missing = list(event.heartbeat.missing_topics)
                if missing and missing != self._missing_topics:
                    log.warning("waiting for topics that do not exist: %s", ", ".join(missing))
                self._missing_topics = missing

    def _find(self, topics: Iterable[group_pb2.TopicPartitions]) -> list[PartitionState]:
        named = {(topic.topic_id, index) for topic in topics for index in topic.partitions}
        return [one for one in self._partitions.values() if (one.topic_id, one.index) in named]

    def _assign(self, assigned: group_pb2.AssignedPartition) -> PartitionState:
        place = assigned.topic, assigned.partition
        partition = self._partitions.setdefault(place, PartitionState(*place))
        self._stop_reading([partition])
        # Finished records stay finished, unless the topic is a new one or somebody has moved the group back.
        partition.is_resumed = partition.topic_id == assigned.topic_id and partition.committed <= assigned.offset
        if not partition.is_resumed:
            partition.generation, partition.before_seek = partition.generation + 1, None
        seeks_again = partition.is_sought and partition.is_resumed and partition.committed == assigned.offset
        if not seeks_again and (not partition.is_resumed or partition.done < assigned.offset):
            partition.done, partition.leader_epoch = assigned.offset, -1
        if not partition.is_resumed or partition.marked[0] < assigned.offset:
            partition.marked = assigned.offset, -1
        if not seeks_again and (not partition.is_resumed or partition.last_unmarked < assigned.offset):
            partition.last_unmarked = -1
        partition.topic_id, partition.committed, partition.last_seek = assigned.topic_id, assigned.offset, 0
        partition.is_reading, partition.is_owned, partition.is_sought = True, True, seeks_again
        self._reading += 1
        if seeks_again:
            self._send_seek(partition)
        return partition

    def _announce(self, partitions: list[PartitionState]) -> None:
        if self._is_stopping:
            return
        for partition in partitions:
            partition.is_announced = True
        self._add_notice(self._on_assigned, partitions, False)

    def _announce_revoked(self, partitions: Iterable[PartitionState]) -> None:
        announced = [partition for partition in partitions if partition.is_announced]
        for partition in announced:
            partition.is_announced = False
            partition.is_sought = partition.is_sought and (self._auto_commit or not self._on_revoked)
        self._add_notice(self._on_revoked, announced, True)

    def _add_notice(self, callback: Callback | None, partitions: list[PartitionState], is_revocation: bool) -> None:
        if callback and partitions:
            self.notices.append(_Notice(callback, partitions, is_revocation))
            for partition in partitions:
                partition.notices += 1

    def stop(self) -> None:
        """Revokes all partitions, and announces no further ones. No worker may be left to run that callback."""
        self._is_stopping = True
        self._revoke_all()

    def _revoke_all(self) -> None:
        if self._on_revoked:
            self._announce_revoked(self._partitions.values())

    def drop_notices(self) -> None:
        """Runs no further callback. The member must stop."""
        self._on_assigned = self._on_revoked = None
        self.notices.clear()

    def take_notice(self, worker: object) -> Job | None:
        """Returns the next callback, if its partitions have no jobs."""
        notice = self.notices[0]
        if any(partition.job for partition in notice.partitions):
            return None
        # With this generation, the jobs move no offset.
        first, *others = (Job(partition, [], -1, -1, -1, self.epoch, worker) for partition in notice.partitions)
        for job in (first, *others):
            job.partition.job = job
        named = [TopicPartition(partition.topic, partition.index) for partition in notice.partitions]
        first.others, first.notice = others, partial(notice.callback, named)
        return first

    def _end_notice(self) -> None:
        notice = self.notices.popleft()
        for partition in notice.partitions:
            partition.notices -= 1
            if notice.is_revocation and not self._auto_commit and not self.is_transactional:
                # The application may have dropped what it has not committed.
                partition.done, partition.leader_epoch = partition.marked

    def assignment(self) -> list[TopicPartition]:
        """Returns the partitions that are being read."""
        return sorted(TopicPartition(*place) for place, one in self._partitions.items() if one.is_reading)

    def seek(self, topic: str, index: int, offset: int) -> None:
        """Drops the queued records of a partition, and continues at the offset."""
        partition = self._partitions.get((topic, index))
        if not partition or not (partition.is_owned or partition.job):
            raise Error("UNKNOWN_PARTITION", f"the member does not have the partition {topic}-{index}")
        if partition.job and not partition.before_seek:
            partition.before_seek = partition.done, partition.leader_epoch
            if partition.job.generation != partition.generation:
                # An outdated job must not move the partition when `undo_seeks` renews it.
                partition.job.next_offset, partition.job.leader_epoch = partition.before_seek
        partition.generation += 1
        partition.last_unmarked = offset
        partition.done, partition.leader_epoch, partition.is_sought, partition.is_resumed = offset, -1, True, False
        if partition.is_reading:
            partition.chunks.clear()
            partition.queued_records = 0
            self._send_seek(partition)
            self._count(partition, -partition.queued_bytes)

    def undo_seeks(self, records: Sequence[Record]) -> None:
        """Takes back the seeks of a failed attempt. The partitions of its records continue after their jobs."""
        for place in {(record.topic, record.partition) for record in records}:
            partition = self._partitions.get(place)
            if partition and partition.job and partition.before_seek:
                self.seek(*place, partition.job.next_offset)
                partition.done, partition.leader_epoch = partition.before_seek
                partition.before_seek = None
                partition.job.generation = partition.generation

    def _send_seek(self, partition: PartitionState) -> None:
        assert self._send
        self._seeks += 1
        partition.last_seek = self._seeks
        command = SubscribeRequest()
        command.seek.positions.add(topic=partition.topic, partition=partition.index, offset=partition.done)
        self._send(command)

    def _stop_reading(self, partitions: Iterable[PartitionState]) -> None:
        for partition in partitions:
            self._queued_bytes -= partition.queued_bytes
            self._reading -= partition.is_reading
            partition.chunks.clear()
            partition.queued_bytes = partition.queued_records = 0
            partition.is_reading = partition.is_paused = False
        self._grant()

    def _receive(self, data: consumer_pb2.PartitionData) -> None:
        partition = self._partitions.get((data.topic, data.partition))
        if partition and not (partition.is_reading and data.tag >= partition.last_seek):
            partition = None
        if data.HasField("error"):
            error = from_field(data.error)
            if partition and error.code == "OFFSET_OUT_OF_RANGE":
                raise _failed_seek(partition)
            log.warning("cannot read %s-%d; retrying: %s", data.topic, data.partition, error)
            return
        records = decode(data)
        size = _RECORD_CREDIT * len(records)
        for record in records:
            size += len(record.key or b"") + len(record.value or b"")
            for name, value in record.headers:
                size += len(name.encode()) + len(value or b"")
        self._credit -= size
        if partition:
            if records and partition.is_sought and not partition.is_resumed and records[0].offset < partition.done:
                # A broker of version 0.11 has begun again at the first record.
                raise _failed_seek(partition)
            epoch = data.last_leader_epoch if data.HasField("last_leader_epoch") else -1
            # An event without records costs no credit, but it takes memory.
            partition.chunks.append(_Chunk(records, data.next_offset, epoch, max(size, _RECORD_CREDIT)))
            partition.queued_records += len(records)
            self._count(partition, partition.chunks[-1].size)
            self._schedule(partition)
        else:
            self._grant()

    def _count(self, partition: PartitionState, change: int) -> None:
        """Counts queued bytes. Pauses a partition above its share, so that a slow one does not stop the others."""
        partition.queued_bytes += change
        self._queued_bytes += change
        share = _BUFFER_BYTES // 2 // self._reading
        should_pause = partition.queued_bytes > (share // 2 if partition.is_paused else share)
        if should_pause != partition.is_paused and self._send:
            partition.is_paused = should_pause
            command = SubscribeRequest()
            partitions = command.pause.partitions if should_pause else command.resume.partitions
            partitions.add(topic=partition.topic, partitions=[partition.index])
            self._send(command)
        self._grant()

    def _grant(self) -> None:
        more = min(_WINDOW_BYTES, _BUFFER_BYTES - self._queued_bytes) - self._credit
        if more >= _WINDOW_BYTES // 4 and self._send:
            self._credit += more
            self._send(SubscribeRequest(credit=consumer_pb2.FetchStreamCredit(bytes=more)))

    def _schedule(self, partition: PartitionState) -> None:
        if partition.chunks and not partition.job and not partition.is_ready:
            partition.is_ready = True
            self._ready.append(partition)

    def take(self, worker: object, limit: int) -> Job | None:
        """Returns up to `limit` records of the partition that has waited longest. A job may only move the offset."""
        while self._ready:
            partition = self._ready.popleft()
            partition.is_ready = False
            if not partition.chunks or partition.notices:
                continue
            # After an unclean election, other records have the same offsets, but a higher leader epoch.
            chunk = partition.chunks[0]
            skips = partition.is_resumed and (self.is_transactional or chunk.leader_epoch <= partition.leader_epoch)
            while skips and chunk.index < len(chunk.records) and chunk.records[chunk.index].offset < partition.done:
                chunk.index += 1
                partition.queued_records -= 1
            records, next_offset = self._pop(partition, limit)
            if skips and next_offset <= partition.done:
                self._schedule(partition)
                continue
            partition.is_resumed = False
            generation = partition.generation
            partition.job = Job(partition, records, next_offset, chunk.leader_epoch, generation, self.epoch, worker)
            return partition.job
        return None

    def _pop(self, partition: PartitionState, limit: int) -> tuple[list[Record], int]:
        """Takes records of the first chunk. Returns them with the offset after them."""
        chunk = partition.chunks[0]
        records = chunk.records[chunk.index : chunk.index + limit]
        chunk.index += len(records)
        partition.queued_records -= len(records)
        if records:
            partition.last_unmarked = records[-1].offset
        if chunk.index < len(chunk.records):
            return records, records[-1].offset + 1
        partition.chunks.popleft()
        self._count(partition, -chunk.size)
        return records, chunk.next_offset

    def take_batch(self, worker: object, limit: int, max_wait: float, now: float) -> Job | None:
        """Returns records of all free partitions when there are `limit`, no more fit, or `max_wait` has passed."""
        ready = [partition for partition in self._ready if partition.chunks and not partition.notices]
        self.batch_due = (self.batch_due or now + max_wait) if ready else None
        is_full = self._queued_bytes > _BUFFER_BYTES // 2 or any(partition.is_paused for partition in ready)
        if not self.batch_due or not (
            is_full or now >= self.batch_due or sum(p.queued_records for p in ready) >= limit
        ):
            return None
        self.batch_due = None
        jobs: list[Job] = []
        while limit > 0 and (job := self.take(worker, limit)):
            while len(job.records) < limit and job.partition.chunks:
                job.leader_epoch = job.partition.chunks[0].leader_epoch
                records, job.next_offset = self._pop(job.partition, limit - len(job.records))
                job.records += records
            limit -= len(job.records)
            jobs.append(job)
        if not jobs:
            return None
        jobs[0].records, jobs[0].others = [record for job in jobs for record in job.records], jobs[1:]
        return jobs[0]

    def shorten(self, job: Job, handled: int) -> None:
        """Puts the records of a job after the first `handled` ones back in the queue."""
        rest, partition = job.records[handled:], job.partition
        if rest:
            # If the partition was assigned again, the broker sends these records again.
            if partition.is_reading and not partition.is_resumed and job.generation == partition.generation:
                partition.chunks.appendleft(_Chunk(rest, job.next_offset, job.leader_epoch, 0))
                partition.queued_records += len(rest)
            job.next_offset = job.records[handled - 1].offset + 1

    def finish(self, job: Job) -> None:
        """Marks the records of a job as handled."""
        if job.notice and self.notices:
            self._end_notice()
        for other in job.others:
            self.finish(other)
        _advance(job)
        _mark_skipped(job.partition)
        job.partition.job = job.partition.before_seek = None
        self._schedule(job.partition)

    def mark(self, records: Sequence[Record] | None) -> bool:
        """Lets the next commit include these records and all before them, or else all that the application has got.

        Returns false if the member no longer has a partition of these records.
        """
        gone: dict[str, None] = {}
        if records is None:
            for job in self.jobs():
                _advance(job)
            for one in self._partitions.values():
                if one.is_owned:
                    one.marked, one.before_seek = (one.done, one.leader_epoch), None
                    one.last_unmarked = -1
                elif one.done > self._to_commit(one)[0]:
                    gone[_names([one])] = None
                    one.done, one.leader_epoch = one.marked
        for record in records or ():
            partition, after = self._partitions.get((record.topic, record.partition)), record.offset + 1
            if not partition or not partition.is_owned:
                gone[f"{record.topic}-{record.partition}"] = None
                continue
            running = partition.job
            if running and running.generation == partition.generation and partition.done < after <= running.next_offset:
                partition.done, partition.leader_epoch = (
                    after,
                    running.leader_epoch if after == running.next_offset else -1,
                )
            if after > partition.done:
                # The record is from before a seek or a revocation.
                gone[_names([partition])] = None
                continue
            if after > partition.marked[0] or partition.is_sought:
                partition.marked = after, partition.leader_epoch if after == partition.done else -1
            if record.offset >= partition.last_unmarked:
                partition.last_unmarked = -1
            _mark_skipped(partition)
        if gone:
            log.warning("some records of %s are not committed, and will be read again", " ".join(gone))
        return not gone

    def abandon(self, worker: object) -> None:
        """Ends the worker's job unfinished. Its partition gives no later record until it is assigned again."""
        for job in self.jobs():
            if job.worker is worker:
                job.partition.job = None
                self._stop_reading([job.partition])

    def jobs(self) -> list[Job]:
        """Returns the running jobs."""
        return [partition.job for partition in self._partitions.values() if partition.job]

    def _to_commit(self, partition: PartitionState) -> tuple[int, int]:
        if self._auto_commit:
            return partition.before_seek or (partition.done, partition.leader_epoch)
        return partition.marked

    def _is_uncommitted(self, partition: PartitionState) -> bool:
        return self._to_commit(partition)[0] != partition.committed and not self.is_transactional

    def uncommitted(self) -> Offsets:
        """Returns the offsets to commit."""
        partitions = filter(self._is_uncommitted, self._partitions.values())
        return [(one, one.generation, offset_to_commit(one, *self._to_commit(one))) for one in partitions]

    def committed(self, offsets: Offsets) -> None:
        """Notes offsets that need no further commit."""
        for partition, generation, offset in offsets:
            if partition.generation == generation or partition.is_sought:
                partition.committed = offset.offset
            if offset.offset == partition.done:
                partition.is_sought = False

    def give_back(self) -> bool:
        """Gives back revoked partitions whose jobs are finished and committed. Returns whether some need a commit."""
        needs_commit = False
        for revocation_id, partitions in list(self._revocations.items()):
            if any(partition.job or partition.notices for partition in partitions):
                continue
            if any(map(self._is_uncommitted, partitions)):
                needs_commit = True
            elif self._send:
                _disown(self._revocations.pop(revocation_id))
                self._send(SubscribeRequest(revoked=group_pb2.SubscribeRevoked(revocation_id=revocation_id)))
        return needs_commit


def _advance(job: Job) -> None:
    """Counts the records of a job as finished."""
    partition = job.partition
    if job.generation == partition.generation and not (partition.is_resumed and job.next_offset < partition.done):
        partition.done, partition.leader_epoch = job.next_offset, job.leader_epoch


def _mark_skipped(partition: PartitionState) -> None:
    """Lets the next commit include the offsets that the broker has skipped, if no record before them is unmarked."""
    if partition.is_owned and partition.last_unmarked < 0 and partition.done > partition.marked[0]:
        partition.marked = partition.done, partition.leader_epoch


def _disown(partitions: Iterable[PartitionState]) -> None:
    for partition in partitions:
        partition.is_owned = partition.is_sought = False


def _failed_seek(partition: PartitionState) -> Error:
    """Takes back a seek beyond the end, so that it is not committed. Returns the error that ends the consumer."""
    text = f"the seek to {partition.done} is after the end of {_names([partition])}"
    partition.done, partition.leader_epoch = partition.marked = partition.committed, -1
    return Error("OFFSET_OUT_OF_RANGE", text)


def _names(partitions: Iterable[PartitionState]) -> str:
    return " ".join(f"{partition.topic}-{partition.index}" for partition in partitions)
