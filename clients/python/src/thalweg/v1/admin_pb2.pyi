from thalweg.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BalancerState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    BALANCER_STATE_UNSPECIFIED: _ClassVar[BalancerState]
    BALANCER_STATE_IDLE: _ClassVar[BalancerState]
    BALANCER_STATE_MOVING: _ClassVar[BalancerState]
    BALANCER_STATE_STALLED: _ClassVar[BalancerState]
    BALANCER_STATE_PAUSED: _ClassVar[BalancerState]

class MoveReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MOVE_REASON_UNSPECIFIED: _ClassVar[MoveReason]
    MOVE_REASON_MANUAL: _ClassVar[MoveReason]
    MOVE_REASON_DRAIN: _ClassVar[MoveReason]
    MOVE_REASON_REPAIR: _ClassVar[MoveReason]
    MOVE_REASON_DISK: _ClassVar[MoveReason]
    MOVE_REASON_RACKS: _ClassVar[MoveReason]
    MOVE_REASON_TRAFFIC: _ClassVar[MoveReason]
    MOVE_REASON_COUNTS: _ClassVar[MoveReason]
    MOVE_REASON_REDIRECT: _ClassVar[MoveReason]

class ObstacleKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OBSTACLE_KIND_UNSPECIFIED: _ClassVar[ObstacleKind]
    OBSTACLE_KIND_NO_ROOM: _ClassVar[ObstacleKind]
    OBSTACLE_KIND_NO_BROKER: _ClassVar[ObstacleKind]
    OBSTACLE_KIND_OFFLINE: _ClassVar[ObstacleKind]
    OBSTACLE_KIND_REPAIR_PAUSED: _ClassVar[ObstacleKind]
    OBSTACLE_KIND_STALLED_MOVE: _ClassVar[ObstacleKind]
    OBSTACLE_KIND_PAUSED: _ClassVar[ObstacleKind]
    OBSTACLE_KIND_REPLICA_DOWN: _ClassVar[ObstacleKind]

class ProcessKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PROCESS_KIND_UNSPECIFIED: _ClassVar[ProcessKind]
    PROCESS_KIND_CONTROLLER: _ClassVar[ProcessKind]
    PROCESS_KIND_BROKER: _ClassVar[ProcessKind]
    PROCESS_KIND_COORDINATOR: _ClassVar[ProcessKind]

class RestoreState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESTORE_STATE_UNSPECIFIED: _ClassVar[RestoreState]
    RESTORE_STATE_PLANNED: _ClassVar[RestoreState]
    RESTORE_STATE_UNFINISHED: _ClassVar[RestoreState]
    RESTORE_STATE_RESTORED: _ClassVar[RestoreState]
    RESTORE_STATE_RESTORED_BEFORE: _ClassVar[RestoreState]
BALANCER_STATE_UNSPECIFIED: BalancerState
BALANCER_STATE_IDLE: BalancerState
BALANCER_STATE_MOVING: BalancerState
BALANCER_STATE_STALLED: BalancerState
BALANCER_STATE_PAUSED: BalancerState
MOVE_REASON_UNSPECIFIED: MoveReason
MOVE_REASON_MANUAL: MoveReason
MOVE_REASON_DRAIN: MoveReason
MOVE_REASON_REPAIR: MoveReason
MOVE_REASON_DISK: MoveReason
MOVE_REASON_RACKS: MoveReason
MOVE_REASON_TRAFFIC: MoveReason
MOVE_REASON_COUNTS: MoveReason
MOVE_REASON_REDIRECT: MoveReason
OBSTACLE_KIND_UNSPECIFIED: ObstacleKind
OBSTACLE_KIND_NO_ROOM: ObstacleKind
OBSTACLE_KIND_NO_BROKER: ObstacleKind
OBSTACLE_KIND_OFFLINE: ObstacleKind
OBSTACLE_KIND_REPAIR_PAUSED: ObstacleKind
OBSTACLE_KIND_STALLED_MOVE: ObstacleKind
OBSTACLE_KIND_PAUSED: ObstacleKind
OBSTACLE_KIND_REPLICA_DOWN: ObstacleKind
PROCESS_KIND_UNSPECIFIED: ProcessKind
PROCESS_KIND_CONTROLLER: ProcessKind
PROCESS_KIND_BROKER: ProcessKind
PROCESS_KIND_COORDINATOR: ProcessKind
RESTORE_STATE_UNSPECIFIED: RestoreState
RESTORE_STATE_PLANNED: RestoreState
RESTORE_STATE_UNFINISHED: RestoreState
RESTORE_STATE_RESTORED: RestoreState
RESTORE_STATE_RESTORED_BEFORE: RestoreState

class CreateTopicsRequest(_message.Message):
    __slots__ = ("topics", "validate_only")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[NewTopic]
    validate_only: bool
    def __init__(self, topics: _Optional[_Iterable[_Union[NewTopic, _Mapping]]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class NewTopic(_message.Message):
    __slots__ = ("name", "partitions", "replication_factor", "configs", "assignments", "request_id")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    partitions: int
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    assignments: _containers.RepeatedCompositeFieldContainer[ReplicaAssignment]
    request_id: str
    def __init__(self, name: _Optional[str] = ..., partitions: _Optional[int] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., assignments: _Optional[_Iterable[_Union[ReplicaAssignment, _Mapping]]] = ..., request_id: _Optional[str] = ...) -> None: ...

class ReplicaAssignment(_message.Message):
    __slots__ = ("broker_ids",)
    BROKER_IDS_FIELD_NUMBER: _ClassVar[int]
    broker_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, broker_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class CreateTopicsResponse(_message.Message):
    __slots__ = ("results", "metadata_version")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[CreateTopicResult]
    metadata_version: int
    def __init__(self, results: _Optional[_Iterable[_Union[CreateTopicResult, _Mapping]]] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class CreateTopicResult(_message.Message):
    __slots__ = ("name", "topic", "error", "partition_count", "replication_factor", "warnings")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic: Topic
    error: _common_pb2.Error
    partition_count: int
    replication_factor: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., topic: _Optional[_Union[Topic, _Mapping]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., partition_count: _Optional[int] = ..., replication_factor: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteTopicsRequest(_message.Message):
    __slots__ = ("names", "validate_only", "purge")
    NAMES_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    PURGE_FIELD_NUMBER: _ClassVar[int]
    names: _containers.RepeatedScalarFieldContainer[str]
    validate_only: bool
    purge: bool
    def __init__(self, names: _Optional[_Iterable[str]] = ..., validate_only: _Optional[bool] = ..., purge: _Optional[bool] = ...) -> None: ...

class DeleteTopicsResponse(_message.Message):
    __slots__ = ("results", "metadata_version")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[DeleteTopicResult]
    metadata_version: int
    def __init__(self, results: _Optional[_Iterable[_Union[DeleteTopicResult, _Mapping]]] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class DeleteTopicResult(_message.Message):
    __slots__ = ("name", "error")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    name: str
    error: _common_pb2.Error
    def __init__(self, name: _Optional[str] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class ListDeletedTopicsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListDeletedTopicsResponse(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[DeletedTopic]
    def __init__(self, topics: _Optional[_Iterable[_Union[DeletedTopic, _Mapping]]] = ...) -> None: ...

class DeletedTopic(_message.Message):
    __slots__ = ("name", "topic_id", "partition_count", "lost_partitions", "deleted_at_ms", "purge_at_ms", "needed_broker_ids")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    LOST_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    DELETED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PURGE_AT_MS_FIELD_NUMBER: _ClassVar[int]
    NEEDED_BROKER_IDS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: str
    partition_count: int
    lost_partitions: _containers.RepeatedScalarFieldContainer[int]
    deleted_at_ms: int
    purge_at_ms: int
    needed_broker_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[str] = ..., partition_count: _Optional[int] = ..., lost_partitions: _Optional[_Iterable[int]] = ..., deleted_at_ms: _Optional[int] = ..., purge_at_ms: _Optional[int] = ..., needed_broker_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class UndeleteTopicRequest(_message.Message):
    __slots__ = ("name", "topic_id", "accept_loss")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_LOSS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: str
    accept_loss: bool
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[str] = ..., accept_loss: _Optional[bool] = ...) -> None: ...

class UndeleteTopicResponse(_message.Message):
    __slots__ = ("topic", "lost_partitions", "metadata_version")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    LOST_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    lost_partitions: _containers.RepeatedScalarFieldContainer[int]
    metadata_version: int
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ..., lost_partitions: _Optional[_Iterable[int]] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class PurgeDeletedTopicRequest(_message.Message):
    __slots__ = ("name", "topic_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: str
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[str] = ...) -> None: ...

class PurgeDeletedTopicResponse(_message.Message):
    __slots__ = ("topic_ids", "metadata_version")
    TOPIC_IDS_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    topic_ids: _containers.RepeatedScalarFieldContainer[str]
    metadata_version: int
    def __init__(self, topic_ids: _Optional[_Iterable[str]] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class ListTopicsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "include_internal", "name_contains", "only_unhealthy")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_INTERNAL_FIELD_NUMBER: _ClassVar[int]
    NAME_CONTAINS_FIELD_NUMBER: _ClassVar[int]
    ONLY_UNHEALTHY_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    include_internal: bool
    name_contains: str
    only_unhealthy: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_internal: _Optional[bool] = ..., name_contains: _Optional[str] = ..., only_unhealthy: _Optional[bool] = ...) -> None: ...

class ListTopicsResponse(_message.Message):
    __slots__ = ("topics", "next_page_token")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[TopicListing]
    next_page_token: str
    def __init__(self, topics: _Optional[_Iterable[_Union[TopicListing, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class TopicListing(_message.Message):
    __slots__ = ("name", "topic_id", "partition_count", "replication_factor", "internal")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: str
    partition_count: int
    replication_factor: int
    internal: bool
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[str] = ..., partition_count: _Optional[int] = ..., replication_factor: _Optional[int] = ..., internal: _Optional[bool] = ...) -> None: ...

class DescribeTopicsRequest(_message.Message):
    __slots__ = ("names",)
    NAMES_FIELD_NUMBER: _ClassVar[int]
    names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, names: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeTopicsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[DescribeTopicResult]
    def __init__(self, results: _Optional[_Iterable[_Union[DescribeTopicResult, _Mapping]]] = ...) -> None: ...

class DescribeTopicResult(_message.Message):
    __slots__ = ("name", "topic", "error")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic: Topic
    error: _common_pb2.Error
    def __init__(self, name: _Optional[str] = ..., topic: _Optional[_Union[Topic, _Mapping]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class Topic(_message.Message):
    __slots__ = ("name", "topic_id", "partitions", "replication_factor", "configs", "internal", "warnings")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: str
    partitions: _containers.RepeatedCompositeFieldContainer[Partition]
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    internal: bool
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[Partition, _Mapping]]] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., internal: _Optional[bool] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class Partition(_message.Message):
    __slots__ = ("partition", "leader_id", "leader_epoch", "partition_epoch", "replicas", "isr", "eligible_leader_replicas", "adding_replicas", "removing_replicas")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    PARTITION_EPOCH_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    ISR_FIELD_NUMBER: _ClassVar[int]
    ELIGIBLE_LEADER_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    ADDING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REMOVING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    leader_id: int
    leader_epoch: int
    partition_epoch: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    isr: _containers.RepeatedScalarFieldContainer[int]
    eligible_leader_replicas: _containers.RepeatedScalarFieldContainer[int]
    adding_replicas: _containers.RepeatedScalarFieldContainer[int]
    removing_replicas: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, partition: _Optional[int] = ..., leader_id: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., partition_epoch: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ..., isr: _Optional[_Iterable[int]] = ..., eligible_leader_replicas: _Optional[_Iterable[int]] = ..., adding_replicas: _Optional[_Iterable[int]] = ..., removing_replicas: _Optional[_Iterable[int]] = ...) -> None: ...

class CreatePartitionsRequest(_message.Message):
    __slots__ = ("topic", "total_partitions", "assignments", "validate_only", "force")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOTAL_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    total_partitions: int
    assignments: _containers.RepeatedCompositeFieldContainer[ReplicaAssignment]
    validate_only: bool
    force: bool
    def __init__(self, topic: _Optional[str] = ..., total_partitions: _Optional[int] = ..., assignments: _Optional[_Iterable[_Union[ReplicaAssignment, _Mapping]]] = ..., validate_only: _Optional[bool] = ..., force: _Optional[bool] = ...) -> None: ...

class CreatePartitionsResponse(_message.Message):
    __slots__ = ("topic", "metadata_version", "warnings")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    metadata_version: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ..., metadata_version: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeConfigsRequest(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    def __init__(self, topic: _Optional[str] = ...) -> None: ...

class DescribeConfigsResponse(_message.Message):
    __slots__ = ("configs",)
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    configs: _containers.RepeatedCompositeFieldContainer[ConfigEntry]
    def __init__(self, configs: _Optional[_Iterable[_Union[ConfigEntry, _Mapping]]] = ...) -> None: ...

class ConfigEntry(_message.Message):
    __slots__ = ("name", "value", "default_value", "is_overridden", "unit", "documentation")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_VALUE_FIELD_NUMBER: _ClassVar[int]
    IS_OVERRIDDEN_FIELD_NUMBER: _ClassVar[int]
    UNIT_FIELD_NUMBER: _ClassVar[int]
    DOCUMENTATION_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    default_value: str
    is_overridden: bool
    unit: str
    documentation: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ..., default_value: _Optional[str] = ..., is_overridden: _Optional[bool] = ..., unit: _Optional[str] = ..., documentation: _Optional[str] = ...) -> None: ...

class AlterConfigsRequest(_message.Message):
    __slots__ = ("topic", "set", "unset", "validate_only")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    UNSET_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    set: _containers.ScalarMap[str, str]
    unset: _containers.RepeatedScalarFieldContainer[str]
    validate_only: bool
    def __init__(self, topic: _Optional[str] = ..., set: _Optional[_Mapping[str, str]] = ..., unset: _Optional[_Iterable[str]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class AlterConfigsResponse(_message.Message):
    __slots__ = ("configs", "metadata_version", "warnings")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    configs: _containers.ScalarMap[str, str]
    metadata_version: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, configs: _Optional[_Mapping[str, str]] = ..., metadata_version: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteRecordsRequest(_message.Message):
    __slots__ = ("partitions", "routing", "force")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ROUTING_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[DeleteRecordsPartition]
    routing: _common_pb2.Routing
    force: bool
    def __init__(self, partitions: _Optional[_Iterable[_Union[DeleteRecordsPartition, _Mapping]]] = ..., routing: _Optional[_Union[_common_pb2.Routing, str]] = ..., force: _Optional[bool] = ...) -> None: ...

class DeleteRecordsPartition(_message.Message):
    __slots__ = ("topic", "partition", "before_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BEFORE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    before_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., before_offset: _Optional[int] = ...) -> None: ...

class DeleteRecordsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[DeleteRecordsResult]
    def __init__(self, results: _Optional[_Iterable[_Union[DeleteRecordsResult, _Mapping]]] = ...) -> None: ...

class DeleteRecordsResult(_message.Message):
    __slots__ = ("topic", "partition", "log_start_offset", "error")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    log_start_offset: int
    error: _common_pb2.Error
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class TopicPartition(_message.Message):
    __slots__ = ("topic", "partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ...) -> None: ...

class ElectLeadersRequest(_message.Message):
    __slots__ = ("partitions", "unclean")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    UNCLEAN_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[TopicPartition]
    unclean: bool
    def __init__(self, partitions: _Optional[_Iterable[_Union[TopicPartition, _Mapping]]] = ..., unclean: _Optional[bool] = ...) -> None: ...

class ElectLeadersResponse(_message.Message):
    __slots__ = ("elected", "metadata_version")
    ELECTED_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    elected: _containers.RepeatedCompositeFieldContainer[TopicPartition]
    metadata_version: int
    def __init__(self, elected: _Optional[_Iterable[_Union[TopicPartition, _Mapping]]] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class ReassignPartitionsRequest(_message.Message):
    __slots__ = ("reassignments", "validate_only", "add_replicas")
    REASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    ADD_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    reassignments: _containers.RepeatedCompositeFieldContainer[PartitionReassignment]
    validate_only: bool
    add_replicas: AddReplicas
    def __init__(self, reassignments: _Optional[_Iterable[_Union[PartitionReassignment, _Mapping]]] = ..., validate_only: _Optional[bool] = ..., add_replicas: _Optional[_Union[AddReplicas, _Mapping]] = ...) -> None: ...

class AddReplicas(_message.Message):
    __slots__ = ("topics", "min_replicas")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MIN_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    min_replicas: int
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., min_replicas: _Optional[int] = ...) -> None: ...

class PartitionReassignment(_message.Message):
    __slots__ = ("topic", "partition", "replicas")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ...) -> None: ...

class ReassignPartitionsResponse(_message.Message):
    __slots__ = ("results", "metadata_version", "extended_partitions")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    EXTENDED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[ReassignResult]
    metadata_version: int
    extended_partitions: int
    def __init__(self, results: _Optional[_Iterable[_Union[ReassignResult, _Mapping]]] = ..., metadata_version: _Optional[int] = ..., extended_partitions: _Optional[int] = ...) -> None: ...

class ReassignResult(_message.Message):
    __slots__ = ("topic", "partition", "error", "obstacle")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    error: _common_pb2.Error
    obstacle: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., obstacle: _Optional[str] = ...) -> None: ...

class ListReassignmentsRequest(_message.Message):
    __slots__ = ("topics", "after_topic", "after_partition")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    AFTER_TOPIC_FIELD_NUMBER: _ClassVar[int]
    AFTER_PARTITION_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    after_topic: str
    after_partition: int
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., after_topic: _Optional[str] = ..., after_partition: _Optional[int] = ...) -> None: ...

class ListReassignmentsResponse(_message.Message):
    __slots__ = ("reassignments", "truncated")
    REASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    reassignments: _containers.RepeatedCompositeFieldContainer[Reassignment]
    truncated: bool
    def __init__(self, reassignments: _Optional[_Iterable[_Union[Reassignment, _Mapping]]] = ..., truncated: _Optional[bool] = ...) -> None: ...

class Reassignment(_message.Message):
    __slots__ = ("topic", "partition", "replicas", "adding_replicas", "removing_replicas", "log_bytes", "lag", "obstacle")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    ADDING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REMOVING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    adding_replicas: _containers.RepeatedScalarFieldContainer[int]
    removing_replicas: _containers.RepeatedScalarFieldContainer[int]
    log_bytes: int
    lag: int
    obstacle: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ..., adding_replicas: _Optional[_Iterable[int]] = ..., removing_replicas: _Optional[_Iterable[int]] = ..., log_bytes: _Optional[int] = ..., lag: _Optional[int] = ..., obstacle: _Optional[str] = ...) -> None: ...

class DrainBrokerRequest(_message.Message):
    __slots__ = ("broker_id", "cancel")
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    broker_id: int
    cancel: bool
    def __init__(self, broker_id: _Optional[int] = ..., cancel: _Optional[bool] = ...) -> None: ...

class DrainBrokerResponse(_message.Message):
    __slots__ = ("replicas_left", "metadata_version", "obstacles")
    REPLICAS_LEFT_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    OBSTACLES_FIELD_NUMBER: _ClassVar[int]
    replicas_left: int
    metadata_version: int
    obstacles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, replicas_left: _Optional[int] = ..., metadata_version: _Optional[int] = ..., obstacles: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeBalancerRequest(_message.Message):
    __slots__ = ("dry_run", "check_drains")
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    CHECK_DRAINS_FIELD_NUMBER: _ClassVar[int]
    dry_run: bool
    check_drains: bool
    def __init__(self, dry_run: _Optional[bool] = ..., check_drains: _Optional[bool] = ...) -> None: ...

class DescribeBalancerResponse(_message.Message):
    __slots__ = ("state", "throttle_bytes_per_second", "moves", "planned_moves", "recent_moves", "obstacles", "brokers")
    STATE_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    PLANNED_MOVES_FIELD_NUMBER: _ClassVar[int]
    RECENT_MOVES_FIELD_NUMBER: _ClassVar[int]
    OBSTACLES_FIELD_NUMBER: _ClassVar[int]
    BROKERS_FIELD_NUMBER: _ClassVar[int]
    state: BalancerState
    throttle_bytes_per_second: int
    moves: _containers.RepeatedCompositeFieldContainer[BalancerMove]
    planned_moves: _containers.RepeatedCompositeFieldContainer[BalancerMove]
    recent_moves: _containers.RepeatedCompositeFieldContainer[BalancerMove]
    obstacles: _containers.RepeatedCompositeFieldContainer[BalancerObstacle]
    brokers: _containers.RepeatedCompositeFieldContainer[BrokerLoad]
    def __init__(self, state: _Optional[_Union[BalancerState, str]] = ..., throttle_bytes_per_second: _Optional[int] = ..., moves: _Optional[_Iterable[_Union[BalancerMove, _Mapping]]] = ..., planned_moves: _Optional[_Iterable[_Union[BalancerMove, _Mapping]]] = ..., recent_moves: _Optional[_Iterable[_Union[BalancerMove, _Mapping]]] = ..., obstacles: _Optional[_Iterable[_Union[BalancerObstacle, _Mapping]]] = ..., brokers: _Optional[_Iterable[_Union[BrokerLoad, _Mapping]]] = ...) -> None: ...

class BalancerMove(_message.Message):
    __slots__ = ("topic", "partition", "from_replicas", "to_replicas", "reason", "message", "size_bytes", "copied_bytes", "obstacle")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FROM_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    TO_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    from_replicas: _containers.RepeatedScalarFieldContainer[int]
    to_replicas: _containers.RepeatedScalarFieldContainer[int]
    reason: MoveReason
    message: str
    size_bytes: int
    copied_bytes: int
    obstacle: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., from_replicas: _Optional[_Iterable[int]] = ..., to_replicas: _Optional[_Iterable[int]] = ..., reason: _Optional[_Union[MoveReason, str]] = ..., message: _Optional[str] = ..., size_bytes: _Optional[int] = ..., copied_bytes: _Optional[int] = ..., obstacle: _Optional[str] = ...) -> None: ...

class BalancerObstacle(_message.Message):
    __slots__ = ("kind", "broker_id", "message", "replica_count")
    KIND_FIELD_NUMBER: _ClassVar[int]
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_COUNT_FIELD_NUMBER: _ClassVar[int]
    kind: ObstacleKind
    broker_id: int
    message: str
    replica_count: int
    def __init__(self, kind: _Optional[_Union[ObstacleKind, str]] = ..., broker_id: _Optional[int] = ..., message: _Optional[str] = ..., replica_count: _Optional[int] = ...) -> None: ...

class BrokerLoad(_message.Message):
    __slots__ = ("broker_id", "has_report", "capacity_bytes", "free_bytes", "log_bytes", "bytes_in_per_second", "bytes_out_per_second", "drain_obstacle", "slow")
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    HAS_REPORT_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    BYTES_IN_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    BYTES_OUT_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    DRAIN_OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    SLOW_FIELD_NUMBER: _ClassVar[int]
    broker_id: int
    has_report: bool
    capacity_bytes: int
    free_bytes: int
    log_bytes: int
    bytes_in_per_second: int
    bytes_out_per_second: int
    drain_obstacle: str
    slow: bool
    def __init__(self, broker_id: _Optional[int] = ..., has_report: _Optional[bool] = ..., capacity_bytes: _Optional[int] = ..., free_bytes: _Optional[int] = ..., log_bytes: _Optional[int] = ..., bytes_in_per_second: _Optional[int] = ..., bytes_out_per_second: _Optional[int] = ..., drain_obstacle: _Optional[str] = ..., slow: _Optional[bool] = ...) -> None: ...

class AlterBalancerRequest(_message.Message):
    __slots__ = ("paused", "throttle_bytes_per_second", "reset_throttle")
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    RESET_THROTTLE_FIELD_NUMBER: _ClassVar[int]
    paused: bool
    throttle_bytes_per_second: int
    reset_throttle: bool
    def __init__(self, paused: _Optional[bool] = ..., throttle_bytes_per_second: _Optional[int] = ..., reset_throttle: _Optional[bool] = ...) -> None: ...

class AlterBalancerResponse(_message.Message):
    __slots__ = ("paused", "throttle_bytes_per_second", "metadata_version")
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    paused: bool
    throttle_bytes_per_second: int
    metadata_version: int
    def __init__(self, paused: _Optional[bool] = ..., throttle_bytes_per_second: _Optional[int] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class UnregisterBrokerRequest(_message.Message):
    __slots__ = ("broker_id",)
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    broker_id: int
    def __init__(self, broker_id: _Optional[int] = ...) -> None: ...

class UnregisterBrokerResponse(_message.Message):
    __slots__ = ("metadata_version",)
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    metadata_version: int
    def __init__(self, metadata_version: _Optional[int] = ...) -> None: ...

class UnregisterCoordinatorRequest(_message.Message):
    __slots__ = ("coordinator_id",)
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    coordinator_id: int
    def __init__(self, coordinator_id: _Optional[int] = ...) -> None: ...

class UnregisterCoordinatorResponse(_message.Message):
    __slots__ = ("metadata_version",)
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    metadata_version: int
    def __init__(self, metadata_version: _Optional[int] = ...) -> None: ...

class AddVoterRequest(_message.Message):
    __slots__ = ("node_id", "endpoint")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    endpoint: str
    def __init__(self, node_id: _Optional[int] = ..., endpoint: _Optional[str] = ...) -> None: ...

class AddVoterResponse(_message.Message):
    __slots__ = ("voters",)
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, voters: _Optional[_Iterable[int]] = ...) -> None: ...

class RemoveVoterRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class RemoveVoterResponse(_message.Message):
    __slots__ = ("voters",)
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, voters: _Optional[_Iterable[int]] = ...) -> None: ...

class DescribeFeaturesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeFeaturesResponse(_message.Message):
    __slots__ = ("level", "newest_level", "processes", "metadata_version")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    NEWEST_LEVEL_FIELD_NUMBER: _ClassVar[int]
    PROCESSES_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    level: int
    newest_level: int
    processes: _containers.RepeatedCompositeFieldContainer[FeatureSupport]
    metadata_version: int
    def __init__(self, level: _Optional[int] = ..., newest_level: _Optional[int] = ..., processes: _Optional[_Iterable[_Union[FeatureSupport, _Mapping]]] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class FeatureSupport(_message.Message):
    __slots__ = ("kind", "id", "known", "min_level", "max_level", "fenced")
    KIND_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    MIN_LEVEL_FIELD_NUMBER: _ClassVar[int]
    MAX_LEVEL_FIELD_NUMBER: _ClassVar[int]
    FENCED_FIELD_NUMBER: _ClassVar[int]
    kind: ProcessKind
    id: int
    known: bool
    min_level: int
    max_level: int
    fenced: bool
    def __init__(self, kind: _Optional[_Union[ProcessKind, str]] = ..., id: _Optional[int] = ..., known: _Optional[bool] = ..., min_level: _Optional[int] = ..., max_level: _Optional[int] = ..., fenced: _Optional[bool] = ...) -> None: ...

class UpgradeFeaturesRequest(_message.Message):
    __slots__ = ("level", "validate_only")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    level: int
    validate_only: bool
    def __init__(self, level: _Optional[int] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class UpgradeFeaturesResponse(_message.Message):
    __slots__ = ("level", "previous_level", "metadata_version")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_LEVEL_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    level: int
    previous_level: int
    metadata_version: int
    def __init__(self, level: _Optional[int] = ..., previous_level: _Optional[int] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class ListSetAsideRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListSetAsideResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: _containers.RepeatedCompositeFieldContainer[SetAsideData]
    def __init__(self, data: _Optional[_Iterable[_Union[SetAsideData, _Mapping]]] = ...) -> None: ...

class SetAsideData(_message.Message):
    __slots__ = ("topic", "topic_id", "partition", "broker_id", "path", "log_bytes", "removed_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: str
    partition: int
    broker_id: int
    path: str
    log_bytes: int
    removed_records: bool
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[str] = ..., partition: _Optional[int] = ..., broker_id: _Optional[int] = ..., path: _Optional[str] = ..., log_bytes: _Optional[int] = ..., removed_records: _Optional[bool] = ...) -> None: ...

class RestoreSetAsideRequest(_message.Message):
    __slots__ = ("topics", "new_name", "without_missing")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEW_NAME_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_MISSING_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    new_name: str
    without_missing: bool
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., new_name: _Optional[str] = ..., without_missing: _Optional[bool] = ...) -> None: ...

class RestoreSetAsideResponse(_message.Message):
    __slots__ = ("results", "metadata_version")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[RestoreSetAsideResult]
    metadata_version: int
    def __init__(self, results: _Optional[_Iterable[_Union[RestoreSetAsideResult, _Mapping]]] = ..., metadata_version: _Optional[int] = ...) -> None: ...

class RestoreSetAsideResult(_message.Message):
    __slots__ = ("topic", "partition_count", "error")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition_count: int
    error: _common_pb2.Error
    def __init__(self, topic: _Optional[str] = ..., partition_count: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class DeleteSetAsideRequest(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topics: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteSetAsideResponse(_message.Message):
    __slots__ = ("deleted",)
    DELETED_FIELD_NUMBER: _ClassVar[int]
    deleted: int
    def __init__(self, deleted: _Optional[int] = ...) -> None: ...

class ListStoredTopicsRequest(_message.Message):
    __slots__ = ("cluster_id", "page_token")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    page_token: str
    def __init__(self, cluster_id: _Optional[str] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListStoredTopicsResponse(_message.Message):
    __slots__ = ("topics", "next_page_token")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[StoredTopic]
    next_page_token: str
    def __init__(self, topics: _Optional[_Iterable[_Union[StoredTopic, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class StoredTopic(_message.Message):
    __slots__ = ("cluster_id", "topic_id", "name", "partition_count", "bytes", "saved_at_ms", "group_count", "error", "is_deleted")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    SAVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    GROUP_COUNT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    IS_DELETED_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    topic_id: str
    name: str
    partition_count: int
    bytes: int
    saved_at_ms: int
    group_count: int
    error: _common_pb2.Error
    is_deleted: bool
    def __init__(self, cluster_id: _Optional[str] = ..., topic_id: _Optional[str] = ..., name: _Optional[str] = ..., partition_count: _Optional[int] = ..., bytes: _Optional[int] = ..., saved_at_ms: _Optional[int] = ..., group_count: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., is_deleted: _Optional[bool] = ...) -> None: ...

class RestoreStoredTopicsRequest(_message.Message):
    __slots__ = ("topics", "all", "except_topics", "cluster_id", "name", "replication_factor", "configs", "without_schemas", "skip_denied_groups", "allow_missing", "allow_expiry", "newest_offsets", "offsets_before_ms", "validate_only", "job_id")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    EXCEPT_TOPICS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    SKIP_DENIED_GROUPS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_MISSING_FIELD_NUMBER: _ClassVar[int]
    ALLOW_EXPIRY_FIELD_NUMBER: _ClassVar[int]
    NEWEST_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_BEFORE_MS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    all: bool
    except_topics: _containers.RepeatedScalarFieldContainer[str]
    cluster_id: str
    name: str
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    without_schemas: bool
    skip_denied_groups: bool
    allow_missing: bool
    allow_expiry: bool
    newest_offsets: bool
    offsets_before_ms: int
    validate_only: bool
    job_id: int
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., all: _Optional[bool] = ..., except_topics: _Optional[_Iterable[str]] = ..., cluster_id: _Optional[str] = ..., name: _Optional[str] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., without_schemas: _Optional[bool] = ..., skip_denied_groups: _Optional[bool] = ..., allow_missing: _Optional[bool] = ..., allow_expiry: _Optional[bool] = ..., newest_offsets: _Optional[bool] = ..., offsets_before_ms: _Optional[int] = ..., validate_only: _Optional[bool] = ..., job_id: _Optional[int] = ...) -> None: ...

class RestoreStoredTopicsResponse(_message.Message):
    __slots__ = ("job_id", "progress", "topics", "error", "warnings", "not_restored")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    NOT_RESTORED_FIELD_NUMBER: _ClassVar[int]
    job_id: int
    progress: RestoreProgress
    topics: _containers.RepeatedCompositeFieldContainer[RestoreStoredTopicResponse]
    error: _common_pb2.Error
    warnings: _containers.RepeatedScalarFieldContainer[str]
    not_restored: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, job_id: _Optional[int] = ..., progress: _Optional[_Union[RestoreProgress, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[RestoreStoredTopicResponse, _Mapping]]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., warnings: _Optional[_Iterable[str]] = ..., not_restored: _Optional[_Iterable[str]] = ...) -> None: ...

class RestoreProgress(_message.Message):
    __slots__ = ("step", "done", "total")
    STEP_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    step: str
    done: int
    total: int
    def __init__(self, step: _Optional[str] = ..., done: _Optional[int] = ..., total: _Optional[int] = ...) -> None: ...

class RestoreStoredTopicRequest(_message.Message):
    __slots__ = ("cluster_id", "topic_id", "name", "replication_factor", "configs", "without_schemas", "skip_denied_groups")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    SKIP_DENIED_GROUPS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    topic_id: str
    name: str
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    without_schemas: bool
    skip_denied_groups: bool
    def __init__(self, cluster_id: _Optional[str] = ..., topic_id: _Optional[str] = ..., name: _Optional[str] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., without_schemas: _Optional[bool] = ..., skip_denied_groups: _Optional[bool] = ...) -> None: ...

class RestoreStoredTopicResponse(_message.Message):
    __slots__ = ("name", "partitions", "groups", "saved_at_ms", "is_folder_shared", "schema_count", "skipped_subject_count", "skipped_registry_settings", "skipped_group_count", "ambiguous_schema_ids", "cluster_id", "topic_id", "state", "replication_factor", "refusals", "warnings")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    SAVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    IS_FOLDER_SHARED_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_COUNT_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_SUBJECT_COUNT_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_REGISTRY_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_GROUP_COUNT_FIELD_NUMBER: _ClassVar[int]
    AMBIGUOUS_SCHEMA_IDS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    REFUSALS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    partitions: _containers.RepeatedCompositeFieldContainer[RestoredPartition]
    groups: _containers.RepeatedCompositeFieldContainer[RestoredGroup]
    saved_at_ms: int
    is_folder_shared: bool
    schema_count: int
    skipped_subject_count: int
    skipped_registry_settings: str
    skipped_group_count: int
    ambiguous_schema_ids: _containers.RepeatedScalarFieldContainer[int]
    cluster_id: str
    topic_id: str
    state: RestoreState
    replication_factor: int
    refusals: _containers.RepeatedCompositeFieldContainer[_common_pb2.Error]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[RestoredPartition, _Mapping]]] = ..., groups: _Optional[_Iterable[_Union[RestoredGroup, _Mapping]]] = ..., saved_at_ms: _Optional[int] = ..., is_folder_shared: _Optional[bool] = ..., schema_count: _Optional[int] = ..., skipped_subject_count: _Optional[int] = ..., skipped_registry_settings: _Optional[str] = ..., skipped_group_count: _Optional[int] = ..., ambiguous_schema_ids: _Optional[_Iterable[int]] = ..., cluster_id: _Optional[str] = ..., topic_id: _Optional[str] = ..., state: _Optional[_Union[RestoreState, str]] = ..., replication_factor: _Optional[int] = ..., refusals: _Optional[_Iterable[_Union[_common_pb2.Error, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class RestoredPartition(_message.Message):
    __slots__ = ("partition", "start_offset", "end_offset", "known_end_offset", "last_written_ms", "missing_segments", "skipped_segments", "expired_offset_count")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    KNOWN_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_WRITTEN_MS_FIELD_NUMBER: _ClassVar[int]
    MISSING_SEGMENTS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_SEGMENTS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_OFFSET_COUNT_FIELD_NUMBER: _ClassVar[int]
    partition: int
    start_offset: int
    end_offset: int
    known_end_offset: int
    last_written_ms: int
    missing_segments: _containers.RepeatedScalarFieldContainer[int]
    skipped_segments: _containers.RepeatedScalarFieldContainer[int]
    expired_offset_count: int
    def __init__(self, partition: _Optional[int] = ..., start_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., known_end_offset: _Optional[int] = ..., last_written_ms: _Optional[int] = ..., missing_segments: _Optional[_Iterable[int]] = ..., skipped_segments: _Optional[_Iterable[int]] = ..., expired_offset_count: _Optional[int] = ...) -> None: ...

class RestoredGroup(_message.Message):
    __slots__ = ("group_id", "partitions_ahead", "error", "repeated_offset_count", "saved_at_ms")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_AHEAD_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    REPEATED_OFFSET_COUNT_FIELD_NUMBER: _ClassVar[int]
    SAVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    partitions_ahead: int
    error: _common_pb2.Error
    repeated_offset_count: int
    saved_at_ms: int
    def __init__(self, group_id: _Optional[str] = ..., partitions_ahead: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., repeated_offset_count: _Optional[int] = ..., saved_at_ms: _Optional[int] = ...) -> None: ...

class SkipLostSegmentRequest(_message.Message):
    __slots__ = ("topic", "partition", "offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class SkipLostSegmentResponse(_message.Message):
    __slots__ = ("first_offset", "next_offset")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    next_offset: int
    def __init__(self, first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ...) -> None: ...

class ClaimStoreRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ClaimStoreResponse(_message.Message):
    __slots__ = ("other_users",)
    OTHER_USERS_FIELD_NUMBER: _ClassVar[int]
    other_users: int
    def __init__(self, other_users: _Optional[int] = ...) -> None: ...
