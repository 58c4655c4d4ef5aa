from thalweg.v1 import admin_pb2 as _admin_pb2
from thalweg.v1 import backup_pb2 as _backup_pb2
from thalweg.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DurabilityRisk(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DURABILITY_RISK_UNSPECIFIED: _ClassVar[DurabilityRisk]
    DURABILITY_RISK_SINGLE_REPLICA: _ClassVar[DurabilityRisk]
    DURABILITY_RISK_MIN_INSYNC_ABOVE_REPLICAS: _ClassVar[DurabilityRisk]
    DURABILITY_RISK_TWO_REPLICAS: _ClassVar[DurabilityRisk]

class ProblemKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PROBLEM_KIND_UNSPECIFIED: _ClassVar[ProblemKind]
    PROBLEM_KIND_DAMAGED_DATA: _ClassVar[ProblemKind]
    PROBLEM_KIND_DATA_SET_ASIDE: _ClassVar[ProblemKind]
    PROBLEM_KIND_FULL_DISK: _ClassVar[ProblemKind]
    PROBLEM_KIND_WRONG_CLOCK: _ClassVar[ProblemKind]
    PROBLEM_KIND_UNREACHABLE: _ClassVar[ProblemKind]
    PROBLEM_KIND_WAITING_PARTITION: _ClassVar[ProblemKind]
    PROBLEM_KIND_UNKNOWN_OUTCOME: _ClassVar[ProblemKind]
    PROBLEM_KIND_OBJECT_STORE: _ClassVar[ProblemKind]
    PROBLEM_KIND_HELD_RETENTION: _ClassVar[ProblemKind]
    PROBLEM_KIND_BACKUP: _ClassVar[ProblemKind]
    PROBLEM_KIND_MIRROR: _ClassVar[ProblemKind]
    PROBLEM_KIND_SLOW_BROKER: _ClassVar[ProblemKind]
DURABILITY_RISK_UNSPECIFIED: DurabilityRisk
DURABILITY_RISK_SINGLE_REPLICA: DurabilityRisk
DURABILITY_RISK_MIN_INSYNC_ABOVE_REPLICAS: DurabilityRisk
DURABILITY_RISK_TWO_REPLICAS: DurabilityRisk
PROBLEM_KIND_UNSPECIFIED: ProblemKind
PROBLEM_KIND_DAMAGED_DATA: ProblemKind
PROBLEM_KIND_DATA_SET_ASIDE: ProblemKind
PROBLEM_KIND_FULL_DISK: ProblemKind
PROBLEM_KIND_WRONG_CLOCK: ProblemKind
PROBLEM_KIND_UNREACHABLE: ProblemKind
PROBLEM_KIND_WAITING_PARTITION: ProblemKind
PROBLEM_KIND_UNKNOWN_OUTCOME: ProblemKind
PROBLEM_KIND_OBJECT_STORE: ProblemKind
PROBLEM_KIND_HELD_RETENTION: ProblemKind
PROBLEM_KIND_BACKUP: ProblemKind
PROBLEM_KIND_MIRROR: ProblemKind
PROBLEM_KIND_SLOW_BROKER: ProblemKind

class DescribeClusterRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeClusterResponse(_message.Message):
    __slots__ = ("cluster_id", "brokers", "controllers", "controller_leader_id", "controller_term", "metadata_version", "topic_count", "partition_count", "under_replicated_partitions", "offline_partitions", "coordinators", "groups_wait", "problems", "security_warnings", "durability_warnings", "backup", "balancer_obstacles")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    BROKERS_FIELD_NUMBER: _ClassVar[int]
    CONTROLLERS_FIELD_NUMBER: _ClassVar[int]
    CONTROLLER_LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    CONTROLLER_TERM_FIELD_NUMBER: _ClassVar[int]
    METADATA_VERSION_FIELD_NUMBER: _ClassVar[int]
    TOPIC_COUNT_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNDER_REPLICATED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    OFFLINE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_WAIT_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    SECURITY_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    BALANCER_OBSTACLES_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    brokers: _containers.RepeatedCompositeFieldContainer[Broker]
    controllers: _containers.RepeatedCompositeFieldContainer[Controller]
    controller_leader_id: int
    controller_term: int
    metadata_version: int
    topic_count: int
    partition_count: int
    under_replicated_partitions: int
    offline_partitions: int
    coordinators: _containers.RepeatedCompositeFieldContainer[Coordinator]
    groups_wait: GroupsWait
    problems: _containers.RepeatedCompositeFieldContainer[Problem]
    security_warnings: _containers.RepeatedScalarFieldContainer[str]
    durability_warnings: _containers.RepeatedCompositeFieldContainer[DurabilityWarning]
    backup: _backup_pb2.BackupStatus
    balancer_obstacles: _containers.RepeatedCompositeFieldContainer[_admin_pb2.BalancerObstacle]
    def __init__(self, cluster_id: _Optional[str] = ..., brokers: _Optional[_Iterable[_Union[Broker, _Mapping]]] = ..., controllers: _Optional[_Iterable[_Union[Controller, _Mapping]]] = ..., controller_leader_id: _Optional[int] = ..., controller_term: _Optional[int] = ..., metadata_version: _Optional[int] = ..., topic_count: _Optional[int] = ..., partition_count: _Optional[int] = ..., under_replicated_partitions: _Optional[int] = ..., offline_partitions: _Optional[int] = ..., coordinators: _Optional[_Iterable[_Union[Coordinator, _Mapping]]] = ..., groups_wait: _Optional[_Union[GroupsWait, _Mapping]] = ..., problems: _Optional[_Iterable[_Union[Problem, _Mapping]]] = ..., security_warnings: _Optional[_Iterable[str]] = ..., durability_warnings: _Optional[_Iterable[_Union[DurabilityWarning, _Mapping]]] = ..., backup: _Optional[_Union[_backup_pb2.BackupStatus, _Mapping]] = ..., balancer_obstacles: _Optional[_Iterable[_Union[_admin_pb2.BalancerObstacle, _Mapping]]] = ...) -> None: ...

class DurabilityWarning(_message.Message):
    __slots__ = ("risk", "topic_count", "topics", "message", "remedy")
    RISK_FIELD_NUMBER: _ClassVar[int]
    TOPIC_COUNT_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    risk: DurabilityRisk
    topic_count: int
    topics: _containers.RepeatedScalarFieldContainer[str]
    message: str
    remedy: str
    def __init__(self, risk: _Optional[_Union[DurabilityRisk, str]] = ..., topic_count: _Optional[int] = ..., topics: _Optional[_Iterable[str]] = ..., message: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class Problem(_message.Message):
    __slots__ = ("kind", "broker_id", "subject", "message", "remedy")
    KIND_FIELD_NUMBER: _ClassVar[int]
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    kind: ProblemKind
    broker_id: int
    subject: str
    message: str
    remedy: str
    def __init__(self, kind: _Optional[_Union[ProblemKind, str]] = ..., broker_id: _Optional[int] = ..., subject: _Optional[str] = ..., message: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class GroupsWait(_message.Message):
    __slots__ = ("brokers", "needed_brokers")
    BROKERS_FIELD_NUMBER: _ClassVar[int]
    NEEDED_BROKERS_FIELD_NUMBER: _ClassVar[int]
    brokers: int
    needed_brokers: int
    def __init__(self, brokers: _Optional[int] = ..., needed_brokers: _Optional[int] = ...) -> None: ...

class Broker(_message.Message):
    __slots__ = ("id", "endpoint", "rack", "fenced", "epoch", "stopping", "draining", "replica_count", "leader_count", "drain_nowhere_to_go", "drain_offline", "drain_waiting", "kafka_endpoints", "drain_no_room", "drain_deleted")
    ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    FENCED_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    STOPPING_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    REPLICA_COUNT_FIELD_NUMBER: _ClassVar[int]
    LEADER_COUNT_FIELD_NUMBER: _ClassVar[int]
    DRAIN_NOWHERE_TO_GO_FIELD_NUMBER: _ClassVar[int]
    DRAIN_OFFLINE_FIELD_NUMBER: _ClassVar[int]
    DRAIN_WAITING_FIELD_NUMBER: _ClassVar[int]
    KAFKA_ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    DRAIN_NO_ROOM_FIELD_NUMBER: _ClassVar[int]
    DRAIN_DELETED_FIELD_NUMBER: _ClassVar[int]
    id: int
    endpoint: str
    rack: str
    fenced: bool
    epoch: int
    stopping: bool
    draining: bool
    replica_count: int
    leader_count: int
    drain_nowhere_to_go: int
    drain_offline: int
    drain_waiting: int
    kafka_endpoints: _containers.RepeatedScalarFieldContainer[str]
    drain_no_room: int
    drain_deleted: int
    def __init__(self, id: _Optional[int] = ..., endpoint: _Optional[str] = ..., rack: _Optional[str] = ..., fenced: _Optional[bool] = ..., epoch: _Optional[int] = ..., stopping: _Optional[bool] = ..., draining: _Optional[bool] = ..., replica_count: _Optional[int] = ..., leader_count: _Optional[int] = ..., drain_nowhere_to_go: _Optional[int] = ..., drain_offline: _Optional[int] = ..., drain_waiting: _Optional[int] = ..., kafka_endpoints: _Optional[_Iterable[str]] = ..., drain_no_room: _Optional[int] = ..., drain_deleted: _Optional[int] = ...) -> None: ...

class Coordinator(_message.Message):
    __slots__ = ("id", "endpoint", "rack", "fenced", "stopping", "epoch", "shard_count")
    ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    FENCED_FIELD_NUMBER: _ClassVar[int]
    STOPPING_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SHARD_COUNT_FIELD_NUMBER: _ClassVar[int]
    id: int
    endpoint: str
    rack: str
    fenced: bool
    stopping: bool
    epoch: int
    shard_count: int
    def __init__(self, id: _Optional[int] = ..., endpoint: _Optional[str] = ..., rack: _Optional[str] = ..., fenced: _Optional[bool] = ..., stopping: _Optional[bool] = ..., epoch: _Optional[int] = ..., shard_count: _Optional[int] = ...) -> None: ...

class Controller(_message.Message):
    __slots__ = ("id", "voter", "endpoint", "silent")
    ID_FIELD_NUMBER: _ClassVar[int]
    VOTER_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    SILENT_FIELD_NUMBER: _ClassVar[int]
    id: int
    voter: bool
    endpoint: str
    silent: bool
    def __init__(self, id: _Optional[int] = ..., voter: _Optional[bool] = ..., endpoint: _Optional[str] = ..., silent: _Optional[bool] = ...) -> None: ...

class DescribeBrokerRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeBrokerResponse(_message.Message):
    __slots__ = ("id", "version", "uptime_ms", "cpu_seconds", "resident_bytes", "in_flight_bytes", "partition_count", "log_directories", "process_id", "problems")
    ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    UPTIME_MS_FIELD_NUMBER: _ClassVar[int]
    CPU_SECONDS_FIELD_NUMBER: _ClassVar[int]
    RESIDENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_BYTES_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    LOG_DIRECTORIES_FIELD_NUMBER: _ClassVar[int]
    PROCESS_ID_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    id: int
    version: str
    uptime_ms: int
    cpu_seconds: float
    resident_bytes: int
    in_flight_bytes: int
    partition_count: int
    log_directories: _containers.RepeatedCompositeFieldContainer[LogDirectory]
    process_id: str
    problems: _containers.RepeatedCompositeFieldContainer[Problem]
    def __init__(self, id: _Optional[int] = ..., version: _Optional[str] = ..., uptime_ms: _Optional[int] = ..., cpu_seconds: _Optional[float] = ..., resident_bytes: _Optional[int] = ..., in_flight_bytes: _Optional[int] = ..., partition_count: _Optional[int] = ..., log_directories: _Optional[_Iterable[_Union[LogDirectory, _Mapping]]] = ..., process_id: _Optional[str] = ..., problems: _Optional[_Iterable[_Union[Problem, _Mapping]]] = ...) -> None: ...

class LogDirectory(_message.Message):
    __slots__ = ("path", "id", "partition_count", "log_bytes", "available_bytes", "failure", "capacity_bytes")
    PATH_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    path: str
    id: str
    partition_count: int
    log_bytes: int
    available_bytes: int
    failure: str
    capacity_bytes: int
    def __init__(self, path: _Optional[str] = ..., id: _Optional[str] = ..., partition_count: _Optional[int] = ..., log_bytes: _Optional[int] = ..., available_bytes: _Optional[int] = ..., failure: _Optional[str] = ..., capacity_bytes: _Optional[int] = ...) -> None: ...

class DescribeUsageRequest(_message.Message):
    __slots__ = ("topics", "include_brokers")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_BROKERS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    include_brokers: bool
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., include_brokers: _Optional[bool] = ...) -> None: ...

class DescribeUsageResponse(_message.Message):
    __slots__ = ("brokers",)
    BROKERS_FIELD_NUMBER: _ClassVar[int]
    brokers: _containers.RepeatedCompositeFieldContainer[BrokerUsage]
    def __init__(self, brokers: _Optional[_Iterable[_Union[BrokerUsage, _Mapping]]] = ...) -> None: ...

class BrokerUsage(_message.Message):
    __slots__ = ("broker_id", "error", "topics", "total", "broker")
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    BROKER_FIELD_NUMBER: _ClassVar[int]
    broker_id: int
    error: _common_pb2.Error
    topics: _containers.RepeatedCompositeFieldContainer[Usage]
    total: Usage
    broker: DescribeBrokerResponse
    def __init__(self, broker_id: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[Usage, _Mapping]]] = ..., total: _Optional[_Union[Usage, _Mapping]] = ..., broker: _Optional[_Union[DescribeBrokerResponse, _Mapping]] = ...) -> None: ...

class Usage(_message.Message):
    __slots__ = ("topic", "led_partitions", "log_bytes", "offsets", "records_in", "bytes_in", "records_out", "bytes_out", "remote_bytes", "upload_lag_bytes", "upload_lag_ms", "total_bytes")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    LED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    RECORDS_IN_FIELD_NUMBER: _ClassVar[int]
    BYTES_IN_FIELD_NUMBER: _ClassVar[int]
    RECORDS_OUT_FIELD_NUMBER: _ClassVar[int]
    BYTES_OUT_FIELD_NUMBER: _ClassVar[int]
    REMOTE_BYTES_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_LAG_BYTES_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_LAG_MS_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    topic: str
    led_partitions: int
    log_bytes: int
    offsets: int
    records_in: int
    bytes_in: int
    records_out: int
    bytes_out: int
    remote_bytes: int
    upload_lag_bytes: int
    upload_lag_ms: int
    total_bytes: int
    def __init__(self, topic: _Optional[str] = ..., led_partitions: _Optional[int] = ..., log_bytes: _Optional[int] = ..., offsets: _Optional[int] = ..., records_in: _Optional[int] = ..., bytes_in: _Optional[int] = ..., records_out: _Optional[int] = ..., bytes_out: _Optional[int] = ..., remote_bytes: _Optional[int] = ..., upload_lag_bytes: _Optional[int] = ..., upload_lag_ms: _Optional[int] = ..., total_bytes: _Optional[int] = ...) -> None: ...

class MetadataRequest(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topics: _Optional[_Iterable[str]] = ...) -> None: ...

class MetadataResponse(_message.Message):
    __slots__ = ("cluster_id", "version", "brokers", "topics", "maybe_outdated")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    BROKERS_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MAYBE_OUTDATED_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    version: int
    brokers: _containers.RepeatedCompositeFieldContainer[Broker]
    topics: _containers.RepeatedCompositeFieldContainer[_admin_pb2.DescribeTopicResult]
    maybe_outdated: bool
    def __init__(self, cluster_id: _Optional[str] = ..., version: _Optional[int] = ..., brokers: _Optional[_Iterable[_Union[Broker, _Mapping]]] = ..., topics: _Optional[_Iterable[_Union[_admin_pb2.DescribeTopicResult, _Mapping]]] = ..., maybe_outdated: _Optional[bool] = ...) -> None: ...

class WatchMetadataRequest(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topics: _Optional[_Iterable[str]] = ...) -> None: ...

class WatchMetadataResponse(_message.Message):
    __slots__ = ("metadata",)
    METADATA_FIELD_NUMBER: _ClassVar[int]
    metadata: MetadataResponse
    def __init__(self, metadata: _Optional[_Union[MetadataResponse, _Mapping]] = ...) -> None: ...
