"""Creates, lists, describes and deletes topics."""

import time
import uuid
from collections.abc import Mapping
from dataclasses import dataclass

from ._connection import Connection
from ._errors import Error, from_field
from .v1 import admin_pb2, cluster_pb2

# A topic that was created through another broker can be unknown for a moment.
_NEW_TOPIC_SECONDS = 2.0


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


def create_topic(
    connection: Connection,
    name: str,
    partitions: int | None,
    replication_factor: int | None,
    configs: Mapping[str, str] | None,
    exist_ok: bool,
) -> None:
    """Creates a topic. The request id lets the broker recognise a retry."""
    topic = admin_pb2.NewTopic(
        name=name,
        partitions=partitions,
        replication_factor=replication_factor,
        configs=configs,
        request_id=uuid.uuid4().hex,
    )
    request = admin_pb2.CreateTopicsRequest(topics=[topic])
    try:
        connection.call("AdminService/CreateTopics", request, admin_pb2.CreateTopicsResponse)
    except Error as error:
        if not (exist_ok and error.code == "TOPIC_ALREADY_EXISTS"):
            raise


def list_topics(connection: Connection) -> list[str]:
    """Reads all pages of the list."""
    request = admin_pb2.ListTopicsRequest()
    names: list[str] = []
    while True:
        page = connection.call("AdminService/ListTopics", request, admin_pb2.ListTopicsResponse)
        names += (topic.name for topic in page.topics)
        if not page.next_page_token:
            return names
        request.page_token = page.next_page_token


def describe_topic(connection: Connection, name: str) -> Topic:
    """Describes a topic."""
    request = admin_pb2.DescribeTopicsRequest(names=[name])
    topic = _found(connection.call("AdminService/DescribeTopics", request, admin_pb2.DescribeTopicsResponse).results[0])
    partitions = [
        Partition(one.partition, one.leader_id if one.leader_id >= 0 else None, list(one.replicas), list(one.isr))
        for one in topic.partitions
    ]
    return Topic(topic.name, topic.topic_id, partitions, dict(topic.configs))


def delete_topic(connection: Connection, name: str) -> None:
    """Deletes a topic."""
    request = admin_pb2.DeleteTopicsRequest(names=[name])
    try:
        connection.call("AdminService/DeleteTopics", request, admin_pb2.DeleteTopicsResponse)
    except Error as error:
        # An attempt without an answer may have deleted the topic.
        if not (error.maybe_written and error.code == "UNKNOWN_TOPIC"):
            raise


def metadata(connection: Connection, name: str, deadline: float | None = None) -> admin_pb2.Topic:
    """Returns what the broker knows about a topic. It needs no right to administer, and no controller."""
    request = cluster_pb2.MetadataRequest(topics=[name])
    patience = time.monotonic() + _NEW_TOPIC_SECONDS
    while True:
        try:
            answer = connection.call("ClusterService/Metadata", request, cluster_pb2.MetadataResponse, deadline)
        except Error as error:
            error.maybe_written = False
            raise
        if not answer.topics[0].error.retriable or time.monotonic() > patience:
            return _found(answer.topics[0])
        time.sleep(0.1)


def _found(result: admin_pb2.DescribeTopicResult) -> admin_pb2.Topic:
    if result.HasField("error"):
        raise from_field(result.error)
    return result.topic
