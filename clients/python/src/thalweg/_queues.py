"""Configures, pauses and describes queues."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from ._admin import _call
from ._connection import Connection
from ._settings import Setting, to_set, to_unset
from .v1 import queue_pb2


@dataclass(frozen=True)
class QueuePartition:
    """The records of a queue in one partition, counted by their state."""

    topic: str
    partition: int
    waiting: int
    locked: int
    retrying: int
    dead: int
    oldest_age_ms: int | None
    """The age of the first record that is neither accepted nor dead."""
    problem: str | None
    """The reason why records are not delivered, or not copied to the dead-letter topic."""
    dead_total: int = 0
    """The number of jobs that have died."""
    accepted_total: int | None = None
    """The number of accepted jobs."""
    retried_total: int | None = None
    """The number of failed deliveries that were followed by a retry."""
    expired_total: int | None = None
    """The number of jobs that were deleted from their topic before they were done."""
    is_partial: bool = False
    """Whether more records may wait than `waiting` says, for example because the leader does not answer."""
    skipped_total: int | None = None
    """The number of records that the queue's filter has skipped."""
    priority: int = 0
    """The rank of the topic: 1 is the highest. 0 if the queue has no priorities."""
    is_lookahead_full: bool = False
    """Whether the filter and fairness do not see all waiting records yet."""


@dataclass(frozen=True)
class QueueTenant:
    """The unfinished jobs of one tenant of a fair queue."""

    name: bytes | None
    """The first 256 bytes of the key or header. None if the jobs have none, or if it could not be read in time."""
    is_unnamed: bool
    """Whether the jobs name no tenant."""
    waiting: int
    locked: int
    retrying: int


@dataclass(frozen=True)
class Queue:
    """The description of a queue."""

    group: str
    workers: int
    """The number of connected workers."""
    partitions: list[QueuePartition]
    settings: dict[str, str]
    """All settings, also those that have their defaults."""
    is_paused: bool = False
    backlog: int | None = None
    """The number of waiting and running jobs, for autoscalers. None if it is not known."""
    tenants: list[QueueTenant] = field(default_factory=list)
    """The 10 largest tenants of a fair queue, largest first. Empty unless the caller may read all its topics."""


def configure_queue(connection: Connection, group: str, settings: Mapping[str, Setting | None]) -> None:
    """Changes settings of a queue."""
    request = queue_pb2.ConfigureQueueRequest(group_id=group, set=to_set(settings), unset=to_unset(settings))
    _call(connection, "QueueService/ConfigureQueue", request, queue_pb2.ConfigureQueueResponse)


def describe_queue(connection: Connection, group: str) -> Queue:
    """Describes a queue."""
    request = queue_pb2.DescribeQueueRequest(group_id=group, with_tenants=True)
    queue = _call(connection, "QueueService/DescribeQueue", request, queue_pb2.DescribeQueueResponse)
    partitions = [
        QueuePartition(
            one.topic,
            one.partition,
            one.waiting,
            one.locked,
            one.retrying,
            one.dead,
            one.oldest_age_ms if one.HasField("oldest_age_ms") else None,
            one.problem or None,
            one.dead_total,
            one.accepted_total if one.HasField("accepted_total") else None,
            one.retried_total if one.HasField("retried_total") else None,
            one.expired_total if one.HasField("expired_total") else None,
            not (one.HasField("start_offset") and one.HasField("log_end_offset")),
            one.skipped_total if one.HasField("skipped_total") else None,
            one.priority,
            one.is_lookahead_full,
        )
        for one in queue.partitions
    ]
    tenants = [
        QueueTenant(one.name if one.HasField("name") else None, one.is_unnamed, one.waiting, one.locked, one.retrying)
        for one in queue.tenants
    ]
    settings = {one.name: one.value for one in queue.settings}
    backlog = queue.backlog if queue.HasField("backlog") else None
    return Queue(group, len(queue.workers), partitions, settings, queue.is_paused, backlog, tenants)


def set_paused(connection: Connection, group: str, is_paused: bool) -> None:
    """Pauses or resumes a queue. It looks the queue up first, because a misspelled id would create a new queue."""
    request = queue_pb2.DescribeQueueRequest(group_id=group, settings_only=True)
    _call(connection, "QueueService/DescribeQueue", request, queue_pb2.DescribeQueueResponse)
    configure_queue(connection, group, {"share.paused": "true" if is_paused else None})
