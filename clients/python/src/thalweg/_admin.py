"""Manages topics, and the offsets of groups."""

import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from google.protobuf.message import Message

from ._connection import Connection
from ._errors import Error, from_field
from ._records import check_time
from ._settings import Setting, to_set, to_unset
from ._waiting import now, sleep
from .v1 import admin_pb2, cluster_pb2, consumer_pb2, group_pb2

# A topic that was created through another broker can be unknown for a moment.
_NEW_TOPIC_SECONDS = 2.0
# How long to look for a broker with current metadata. It is a small part of a producer's lease.
_OTHER_BROKERS_SECONDS = 0.5


@dataclass(frozen=True)
class Partition:
    """The brokers of a partition, by their ids."""

    index: int
    leader: int | None
    replicas: list[int]
    in_sync_replicas: list[int]


@dataclass(frozen=True)
class Topic:
    """The description of a topic."""

    name: str
    id: str
    """Differs from the id of each earlier topic with this name."""
    partitions: list[Partition]
    configs: dict[str, str]
    """The settings that differ from their defaults."""


@dataclass(frozen=True)
class PartitionLag:
    """How far a group has read one partition. A number that is not known is None."""

    topic: str
    partition: int
    committed: int | None
    """The next offset to read."""
    end: int | None
    lag: int | None


ResetTarget = Literal["earliest", "latest"] | int | datetime
"""Where a group goes on: at an end of each partition, at an offset, or at a time."""


def _call[Response: Message](
    connection: Connection, method: str, request: Message, response: type[Response]
) -> Response:
    """Makes a call. It waits only a moment for a topic that is unknown."""
    patience = now() + _NEW_TOPIC_SECONDS

    def on_retry(cause: Error) -> None:
        if cause.code == "UNKNOWN_TOPIC" and now() > patience:
            raise cause

    return connection.call(method, request, response, on_retry=on_retry)


def create_topic(
    connection: Connection,
    name: str,
    partitions: int | None,
    replication_factor: int | None,
    configs: Mapping[str, Setting] | None,
    exist_ok: bool,
) -> None:
    """Creates a topic. The request id lets the broker recognise a retry."""
    topic = admin_pb2.NewTopic(
        name=name,
        partitions=partitions,
        replication_factor=replication_factor,
        configs=to_set(configs or {}),
        request_id=uuid.uuid4().hex,
    )
    request = admin_pb2.CreateTopicsRequest(topics=[topic])
    try:
        _call(connection, "AdminService/CreateTopics", request, admin_pb2.CreateTopicsResponse)
    except Error as error:
        if not (exist_ok and error.code == "TOPIC_ALREADY_EXISTS"):
            raise


def list_topics(connection: Connection) -> list[str]:
    """Reads all pages of the list."""
    request = admin_pb2.ListTopicsRequest()
    names: list[str] = []
    while True:
        page = _call(connection, "AdminService/ListTopics", request, admin_pb2.ListTopicsResponse)
        names += (topic.name for topic in page.topics)
        if not page.next_page_token:
            return names
        request.page_token = page.next_page_token


def describe_topic(connection: Connection, name: str) -> Topic:
    """Describes a topic."""
    request = admin_pb2.DescribeTopicsRequest(names=[name])
    topic = _found(
        _call(connection, "AdminService/DescribeTopics", request, admin_pb2.DescribeTopicsResponse).results[0]
    )
    partitions = [
        Partition(one.partition, one.leader_id if one.leader_id >= 0 else None, list(one.replicas), list(one.isr))
        for one in topic.partitions
    ]
    return Topic(topic.name, topic.topic_id, partitions, dict(topic.configs))


def delete_topic(connection: Connection, name: str) -> None:
    """Deletes a topic."""
    request = admin_pb2.DeleteTopicsRequest(names=[name])
    try:
        _call(connection, "AdminService/DeleteTopics", request, admin_pb2.DeleteTopicsResponse)
    except Error as error:
        # An attempt without an answer may have deleted the topic.
        if not (error.maybe_written and error.code == "UNKNOWN_TOPIC"):
            raise


def grow_topic(connection: Connection, name: str, partitions: int, force: bool) -> None:
    """Raises the number of partitions."""
    request = admin_pb2.CreatePartitionsRequest(topic=name, total_partitions=partitions, force=force)
    try:
        _call(connection, "AdminService/CreatePartitions", request, admin_pb2.CreatePartitionsResponse)
    except Error as error:
        if error.code != "INVALID_PARTITIONS" or len(describe_topic(connection, name).partitions) != partitions:
            raise


def topic_configs(connection: Connection, name: str) -> dict[str, str]:
    """Reads all settings of a topic."""
    request = admin_pb2.DescribeConfigsRequest(topic=name)
    answer = _call(connection, "AdminService/DescribeConfigs", request, admin_pb2.DescribeConfigsResponse)
    return {entry.name: entry.value for entry in answer.configs}


def configure_topic(connection: Connection, name: str, configs: Mapping[str, Setting | None]) -> None:
    """Changes settings of a topic."""
    request = admin_pb2.AlterConfigsRequest(topic=name, set=to_set(configs), unset=to_unset(configs))
    _call(connection, "AdminService/AlterConfigs", request, admin_pb2.AlterConfigsResponse)


def describe_group(connection: Connection, group: str) -> group_pb2.GroupDescription:
    """Describes a group."""
    request = group_pb2.DescribeGroupsRequest(group_ids=[group])
    result = _call(connection, "GroupService/DescribeGroups", request, group_pb2.DescribeGroupsResponse).groups[0]
    if result.HasField("error"):
        raise from_field(result.error)
    return result.group


def group_lag(connection: Connection, group: str) -> list[PartitionLag]:
    """Describes the partitions of a group."""
    return [
        PartitionLag(
            one.topic,
            one.partition,
            one.committed_offset if one.HasField("committed_offset") else None,
            one.log_end_offset if one.HasField("log_end_offset") else None,
            one.lag if one.HasField("lag") else None,
        )
        for one in describe_group(connection, group).partitions
    ]


def reset_group(
    connection: Connection, group: str, topic: str, to: ResetTarget, partitions: Sequence[int] | None
) -> None:
    """Moves the committed offsets of a group."""
    if partitions is not None and not partitions:
        raise ValueError("partitions is empty; omit it to reset all partitions")
    request = group_pb2.ResetOffsetsRequest(group_id=group)
    request.topics.add(topic=topic, partitions=partitions)
    if isinstance(to, datetime):
        request.position.spec = consumer_pb2.OFFSET_SPEC_TIMESTAMP
        request.position.timestamp_ms = check_time("the time", round(to.timestamp() * 1000))
    elif isinstance(to, int):
        request.offset = to
        _check_within_logs(connection, request)
    elif to in ("earliest", "latest"):
        is_start = to == "earliest"
        request.position.spec = consumer_pb2.OFFSET_SPEC_EARLIEST if is_start else consumer_pb2.OFFSET_SPEC_LATEST
    else:
        raise ValueError(f'to must be "earliest", "latest", an offset or a datetime, not {to!r}')
    for result in _call(connection, "GroupService/ResetOffsets", request, group_pb2.ResetOffsetsResponse).results:
        if result.HasField("error"):
            raise from_field(result.error)


def _check_within_logs(connection: Connection, reset: group_pb2.ResetOffsetsRequest) -> None:
    """Refuses an offset after the end of a partition. The group would skip all records that it has not read."""
    trial = group_pb2.ResetOffsetsRequest(dry_run=True)
    trial.MergeFrom(reset)
    for one in _call(connection, "GroupService/ResetOffsets", trial, group_pb2.ResetOffsetsResponse).results:
        if not one.HasField("error") and one.after < reset.offset:
            text = f"{one.topic}-{one.partition} ends at {one.after}, before {reset.offset}"
            raise Error("OFFSET_OUT_OF_RANGE", f"{text}; for a time, give a datetime")


def metadata(connection: Connection, name: str, deadline: float | None = None) -> admin_pb2.Topic:
    """Returns what the broker knows about a topic. It needs no right to administer, and no controller."""
    request = cluster_pb2.MetadataRequest(topics=[name])
    patience = now() + _NEW_TOPIC_SECONDS
    while True:
        try:
            answer = connection.call("ClusterService/Metadata", request, cluster_pb2.MetadataResponse, deadline)
        except Error as error:
            error.maybe_written = False
            raise
        if answer.maybe_outdated:
            answer = _best_metadata(connection, request, answer)
        if not answer.topics[0].error.retriable or now() > patience:
            return _found(answer.topics[0])
        sleep(0.1)


def _best_metadata(
    connection: Connection, request: cluster_pb2.MetadataRequest, best: cluster_pb2.MetadataResponse
) -> cluster_pb2.MetadataResponse:
    """Asks the other addresses after an answer that may be outdated, and moves to the one with the best answer.

    The first answer stands if none is better, because an outage of the controllers must not stop writes.
    """
    for address, answer in connection.ask_others(request, _OTHER_BROKERS_SECONDS).items():
        if (not answer.maybe_outdated, answer.version) > (not best.maybe_outdated, best.version):
            best = answer
            connection.move_to(address)
    return best


def _found(result: admin_pb2.DescribeTopicResult) -> admin_pb2.Topic:
    if result.HasField("error"):
        raise from_field(result.error)
    return result.topic
