"""Manages the filters of queues and groups."""

from dataclasses import dataclass

from ._admin import _call, describe_group
from ._connection import Connection
from .v1 import group_pb2, queue_pb2


@dataclass(frozen=True)
class FilterStart:
    """The offset from which a new filter applies in one partition."""

    topic: str
    partition: int
    offset: int


def set_queue_filter(connection: Connection, group: str, filter: str | None) -> list[FilterStart]:
    """Changes the filter of a queue."""
    request = queue_pb2.ConfigureQueueRequest(group_id=group, set={"share.filter": filter or ""})
    answer = _call(connection, "QueueService/ConfigureQueue", request, queue_pb2.ConfigureQueueResponse)
    return [FilterStart(one.topic, one.partition, one.offset) for one in answer.filter_starts]


def set_group_filter(connection: Connection, group: str, filter: str | None) -> list[FilterStart]:
    """Changes the filter of a group."""
    request = group_pb2.ConfigureGroupRequest(group_id=group, filter=filter or "")
    answer = _call(connection, "GroupService/ConfigureGroup", request, group_pb2.ConfigureGroupResponse)
    return [FilterStart(one.topic, one.partition, one.offset) for one in answer.offsets]


def group_filter(connection: Connection, group: str) -> str | None:
    """Reads the filter of a group."""
    return describe_group(connection, group).filter or None
