"""The state of a group member: its partitions, their queues and offsets, and its credit. It does no I/O."""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from ._errors import from_field, log
from ._records import Record, decode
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
    chunks: deque[_Chunk] = field(default_factory=deque)
    queued_bytes: int = 0
    job: "Job | None" = None
    # Increases when earlier jobs must no longer move `done`.
    generation: int = 0
    is_reading: bool = False
    is_paused: bool = False
    is_ready: bool = False
    # Whether the broker may send finished records again, because the partition was assigned again.
    is_resumed: bool = False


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
    """Turns the events of Subscribe streams into jobs. With `is_transactional`, transactions commit the offsets."""

    def __init__(self, is_transactional: bool) -> None:
        self.epoch = 0
        self._is_transactional = is_transactional
        self._partitions: dict[tuple[str, int], PartitionState] = {}
        self._ready: deque[PartitionState] = deque()
        self._revocations: dict[int, list[PartitionState]] = {}
        self._missing_topics: list[str] = []
        self._send: Callable[[SubscribeRequest], None] | None = None
        self._credit = self._queued_bytes = self._reading = 0

    def connect(self, send: Callable[[SubscribeRequest], None]) -> None:
        """Begins to use a new stream."""
        self._send, self._credit = send, 0
        self._grant()

    def disconnect(self) -> None:
        """Drops the queued records. Running jobs go on, and their offsets can still be committed."""
        self._send = None
        self._revocations.clear()
        self._stop_reading(self._partitions.values())

    def handle(self, event: group_pb2.SubscribeResponse) -> None:
        """Applies an event of the stream."""
        match event.WhichOneof("event"):
            case "records":
                self._receive(event.records)
            case "assigned":
                self.epoch = event.assigned.member_epoch
                for assigned in event.assigned.partitions:
                    self._assign(assigned)
                log.info("assigned %s", " ".join(f"{one.topic}-{one.partition}" for one in event.assigned.partitions))
            case "revoke":
                partitions = self._revocations[event.revoke.revocation_id] = self._find(event.revoke.partitions)
                self._stop_reading(partitions)
                log.info("revoked %s", _names(partitions))
            case "lost":
                partitions = self._find(event.lost.partitions)
                self._stop_reading(partitions)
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

    def _assign(self, assigned: group_pb2.AssignedPartition) -> None:
        place = assigned.topic, assigned.partition
        partition = self._partitions.setdefault(place, PartitionState(*place))
        self._stop_reading([partition])
        # Finished records stay finished, unless the topic is a new one or somebody has moved the group back.
        partition.is_resumed = partition.topic_id == assigned.topic_id and partition.committed <= assigned.offset
        if not partition.is_resumed:
            partition.generation += 1
        if not partition.is_resumed or partition.done < assigned.offset:
            partition.done, partition.leader_epoch = assigned.offset, -1
        partition.topic_id, partition.committed, partition.is_reading = assigned.topic_id, assigned.offset, True
        self._reading += 1

    def _stop_reading(self, partitions: Iterable[PartitionState]) -> None:
        for partition in partitions:
            self._queued_bytes -= partition.queued_bytes
            self._reading -= partition.is_reading
            partition.chunks.clear()
            partition.queued_bytes, partition.is_reading, partition.is_paused = 0, False, False
        self._grant()

    def _receive(self, data: consumer_pb2.PartitionData) -> None:
        if data.HasField("error"):
            log.warning("cannot read %s-%d; retrying: %s", data.topic, data.partition, from_field(data.error))
            return
        records = decode(data)
        size = _RECORD_CREDIT * len(records)
        for record in records:
            size += len(record.key or b"") + len(record.value or b"")
            for name, value in record.headers:
                size += len(name.encode()) + len(value or b"")
        self._credit -= size
        partition = self._partitions.get((data.topic, data.partition))
        if partition and partition.is_reading:
            epoch = data.last_leader_epoch if data.HasField("last_leader_epoch") else -1
            # An event without records costs no credit, but it takes memory.
            partition.chunks.append(_Chunk(records, data.next_offset, epoch, max(size, _RECORD_CREDIT)))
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
            if not partition.chunks:
                continue
            chunk = partition.chunks[0]
            # After an unclean election, other records have the same offsets, but a higher leader epoch.
            skips = partition.is_resumed and (self._is_transactional or chunk.leader_epoch <= partition.leader_epoch)
            while skips and chunk.index < len(chunk.records) and chunk.records[chunk.index].offset < partition.done:
                chunk.index += 1
            records = chunk.records[chunk.index : chunk.index + limit]
            chunk.index += len(records)
            if chunk.index < len(chunk.records):
                next_offset = records[-1].offset + 1
            else:
                next_offset = partition.chunks.popleft().next_offset
                self._count(partition, -chunk.size)
            if skips and next_offset <= partition.done:
                self._schedule(partition)
                continue
            partition.is_resumed = False
            generation = partition.generation
            partition.job = Job(partition, records, next_offset, chunk.leader_epoch, generation, self.epoch, worker)
            return partition.job
        return None

    def shorten(self, job: Job, handled: int) -> None:
        """Puts the records of a job after the first `handled` ones back in the queue."""
        rest, partition = job.records[handled:], job.partition
        if rest:
            # If the partition was assigned again, the broker sends these records again.
            if partition.is_reading and not partition.is_resumed and job.generation == partition.generation:
                partition.chunks.appendleft(_Chunk(rest, job.next_offset, job.leader_epoch, 0))
            job.next_offset = job.records[handled - 1].offset + 1

    def finish(self, job: Job) -> None:
        """Marks the records of a job as handled."""
        partition = job.partition
        if job.generation == partition.generation and not (partition.is_resumed and job.next_offset < partition.done):
            partition.done, partition.leader_epoch = job.next_offset, job.leader_epoch
        partition.job = None
        self._schedule(partition)

    def abandon(self, worker: object) -> None:
        """Ends the worker's job unfinished. Its partition gives no later record until it is assigned again."""
        for job in self.jobs():
            if job.worker is worker:
                job.partition.job = None
                self._stop_reading([job.partition])

    def jobs(self) -> list[Job]:
        """Returns the running jobs."""
        return [partition.job for partition in self._partitions.values() if partition.job]

    def _is_uncommitted(self, partition: PartitionState) -> bool:
        return partition.done != partition.committed and not self._is_transactional

    def uncommitted(self) -> Offsets:
        """Returns the offsets to commit."""
        partitions = filter(self._is_uncommitted, self._partitions.values())
        return [(one, one.generation, offset_to_commit(one, one.done, one.leader_epoch)) for one in partitions]

    def committed(self, offsets: Offsets) -> None:
        """Notes offsets that need no further commit."""
        for partition, generation, offset in offsets:
            if partition.generation == generation:
                partition.committed = offset.offset

    def give_back(self) -> bool:
        """Gives back revoked partitions whose jobs are finished and committed. Returns whether some need a commit."""
        needs_commit = False
        for revocation_id, partitions in list(self._revocations.items()):
            if any(partition.job for partition in partitions):
                continue
            if any(map(self._is_uncommitted, partitions)):
                needs_commit = True
            elif self._send:
                del self._revocations[revocation_id]
                self._send(SubscribeRequest(revoked=group_pb2.SubscribeRevoked(revocation_id=revocation_id)))
        return needs_commit


def _names(partitions: Iterable[PartitionState]) -> str:
    return " ".join(f"{partition.topic}-{partition.index}" for partition in partitions)
