from thalweg.v1 import common_pb2 as _common_pb2
from thalweg.v1 import consumer_pb2 as _consumer_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OffsetReset(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OFFSET_RESET_UNSPECIFIED: _ClassVar[OffsetReset]
    OFFSET_RESET_LATEST: _ClassVar[OffsetReset]
    OFFSET_RESET_EARLIEST: _ClassVar[OffsetReset]
    OFFSET_RESET_NONE: _ClassVar[OffsetReset]

class GroupState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_STATE_UNSPECIFIED: _ClassVar[GroupState]
    GROUP_STATE_EMPTY: _ClassVar[GroupState]
    GROUP_STATE_ASSIGNING: _ClassVar[GroupState]
    GROUP_STATE_RECONCILING: _ClassVar[GroupState]
    GROUP_STATE_STABLE: _ClassVar[GroupState]

class GroupKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_KIND_UNSPECIFIED: _ClassVar[GroupKind]
    GROUP_KIND_CONSUMER: _ClassVar[GroupKind]
    GROUP_KIND_QUEUE: _ClassVar[GroupKind]
OFFSET_RESET_UNSPECIFIED: OffsetReset
OFFSET_RESET_LATEST: OffsetReset
OFFSET_RESET_EARLIEST: OffsetReset
OFFSET_RESET_NONE: OffsetReset
GROUP_STATE_UNSPECIFIED: GroupState
GROUP_STATE_EMPTY: GroupState
GROUP_STATE_ASSIGNING: GroupState
GROUP_STATE_RECONCILING: GroupState
GROUP_STATE_STABLE: GroupState
GROUP_KIND_UNSPECIFIED: GroupKind
GROUP_KIND_CONSUMER: GroupKind
GROUP_KIND_QUEUE: GroupKind

class GroupSubscription(_message.Message):
    __slots__ = ("topics", "pattern", "assignor", "rack")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    ASSIGNOR_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    pattern: str
    assignor: str
    rack: str
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., pattern: _Optional[str] = ..., assignor: _Optional[str] = ..., rack: _Optional[str] = ...) -> None: ...

class MemberOptions(_message.Message):
    __slots__ = ("group_id", "member_id", "instance_id", "subscription", "client_id", "session_timeout_ms", "max_poll_interval_ms", "offset_reset", "auto_commit_interval_ms", "format", "isolation_level")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_POLL_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    OFFSET_RESET_FIELD_NUMBER: _ClassVar[int]
    AUTO_COMMIT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    instance_id: str
    subscription: GroupSubscription
    client_id: str
    session_timeout_ms: int
    max_poll_interval_ms: int
    offset_reset: OffsetReset
    auto_commit_interval_ms: int
    format: _consumer_pb2.RecordFormat
    isolation_level: _common_pb2.IsolationLevel
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., subscription: _Optional[_Union[GroupSubscription, _Mapping]] = ..., client_id: _Optional[str] = ..., session_timeout_ms: _Optional[int] = ..., max_poll_interval_ms: _Optional[int] = ..., offset_reset: _Optional[_Union[OffsetReset, str]] = ..., auto_commit_interval_ms: _Optional[int] = ..., format: _Optional[_Union[_consumer_pb2.RecordFormat, str]] = ..., isolation_level: _Optional[_Union[_common_pb2.IsolationLevel, str]] = ...) -> None: ...

class TopicPartitions(_message.Message):
    __slots__ = ("topic_id", "topic", "partitions")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    topic: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic_id: _Optional[bytes] = ..., topic: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class SubscribeRequest(_message.Message):
    __slots__ = ("start", "credit", "commit", "revoked", "seek", "pause", "resume", "subscription", "alive", "dealt_with")
    START_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    SEEK_FIELD_NUMBER: _ClassVar[int]
    PAUSE_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    ALIVE_FIELD_NUMBER: _ClassVar[int]
    DEALT_WITH_FIELD_NUMBER: _ClassVar[int]
    start: SubscribeStart
    credit: _consumer_pb2.FetchStreamCredit
    commit: SubscribeCommit
    revoked: SubscribeRevoked
    seek: SubscribeSeek
    pause: SubscribePause
    resume: SubscribeResume
    subscription: GroupSubscription
    alive: SubscribeAlive
    dealt_with: int
    def __init__(self, start: _Optional[_Union[SubscribeStart, _Mapping]] = ..., credit: _Optional[_Union[_consumer_pb2.FetchStreamCredit, _Mapping]] = ..., commit: _Optional[_Union[SubscribeCommit, _Mapping]] = ..., revoked: _Optional[_Union[SubscribeRevoked, _Mapping]] = ..., seek: _Optional[_Union[SubscribeSeek, _Mapping]] = ..., pause: _Optional[_Union[SubscribePause, _Mapping]] = ..., resume: _Optional[_Union[SubscribeResume, _Mapping]] = ..., subscription: _Optional[_Union[GroupSubscription, _Mapping]] = ..., alive: _Optional[_Union[SubscribeAlive, _Mapping]] = ..., dealt_with: _Optional[int] = ...) -> None: ...

class SubscribeStart(_message.Message):
    __slots__ = ("options", "max_chunk_bytes", "revoke_timeout_ms", "decoding")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    MAX_CHUNK_BYTES_FIELD_NUMBER: _ClassVar[int]
    REVOKE_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    DECODING_FIELD_NUMBER: _ClassVar[int]
    options: MemberOptions
    max_chunk_bytes: int
    revoke_timeout_ms: int
    decoding: _common_pb2.Decoding
    def __init__(self, options: _Optional[_Union[MemberOptions, _Mapping]] = ..., max_chunk_bytes: _Optional[int] = ..., revoke_timeout_ms: _Optional[int] = ..., decoding: _Optional[_Union[_common_pb2.Decoding, _Mapping]] = ...) -> None: ...

class SubscribeCommit(_message.Message):
    __slots__ = ("commit_id", "offsets", "member_epoch")
    COMMIT_ID_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    commit_id: int
    offsets: _containers.RepeatedCompositeFieldContainer[OffsetToCommit]
    member_epoch: int
    def __init__(self, commit_id: _Optional[int] = ..., offsets: _Optional[_Iterable[_Union[OffsetToCommit, _Mapping]]] = ..., member_epoch: _Optional[int] = ...) -> None: ...

class SubscribeRevoked(_message.Message):
    __slots__ = ("revocation_id",)
    REVOCATION_ID_FIELD_NUMBER: _ClassVar[int]
    revocation_id: int
    def __init__(self, revocation_id: _Optional[int] = ...) -> None: ...

class SubscribeSeek(_message.Message):
    __slots__ = ("positions",)
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    positions: _containers.RepeatedCompositeFieldContainer[PartitionPosition]
    def __init__(self, positions: _Optional[_Iterable[_Union[PartitionPosition, _Mapping]]] = ...) -> None: ...

class PartitionPosition(_message.Message):
    __slots__ = ("topic", "partition", "offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class SubscribePause(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    def __init__(self, partitions: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ...) -> None: ...

class SubscribeResume(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    def __init__(self, partitions: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ...) -> None: ...

class SubscribeAlive(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SubscribeResponse(_message.Message):
    __slots__ = ("joined", "assigned", "revoke", "lost", "records", "committed", "heartbeat")
    JOINED_FIELD_NUMBER: _ClassVar[int]
    ASSIGNED_FIELD_NUMBER: _ClassVar[int]
    REVOKE_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    joined: SubscribeJoined
    assigned: SubscribeAssigned
    revoke: SubscribeRevoke
    lost: SubscribeLost
    records: _consumer_pb2.PartitionData
    committed: SubscribeCommitted
    heartbeat: SubscribeHeartbeat
    def __init__(self, joined: _Optional[_Union[SubscribeJoined, _Mapping]] = ..., assigned: _Optional[_Union[SubscribeAssigned, _Mapping]] = ..., revoke: _Optional[_Union[SubscribeRevoke, _Mapping]] = ..., lost: _Optional[_Union[SubscribeLost, _Mapping]] = ..., records: _Optional[_Union[_consumer_pb2.PartitionData, _Mapping]] = ..., committed: _Optional[_Union[SubscribeCommitted, _Mapping]] = ..., heartbeat: _Optional[_Union[SubscribeHeartbeat, _Mapping]] = ...) -> None: ...

class SubscribeJoined(_message.Message):
    __slots__ = ("member_id", "member_epoch")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    member_epoch: int
    def __init__(self, member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ...) -> None: ...

class SubscribeAssigned(_message.Message):
    __slots__ = ("partitions", "member_epoch")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[AssignedPartition]
    member_epoch: int
    def __init__(self, partitions: _Optional[_Iterable[_Union[AssignedPartition, _Mapping]]] = ..., member_epoch: _Optional[int] = ...) -> None: ...

class AssignedPartition(_message.Message):
    __slots__ = ("topic_id", "topic", "partition", "offset")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    topic: str
    partition: int
    offset: int
    def __init__(self, topic_id: _Optional[bytes] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class SubscribeRevoke(_message.Message):
    __slots__ = ("revocation_id", "partitions", "timeout_ms")
    REVOCATION_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    revocation_id: int
    partitions: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    timeout_ms: int
    def __init__(self, revocation_id: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class SubscribeLost(_message.Message):
    __slots__ = ("partitions", "error")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    error: _common_pb2.Error
    def __init__(self, partitions: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class SubscribeCommitted(_message.Message):
    __slots__ = ("commit_id", "failures", "error")
    COMMIT_ID_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    commit_id: int
    failures: _containers.RepeatedCompositeFieldContainer[CommitResult]
    error: _common_pb2.Error
    def __init__(self, commit_id: _Optional[int] = ..., failures: _Optional[_Iterable[_Union[CommitResult, _Mapping]]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class SubscribeHeartbeat(_message.Message):
    __slots__ = ("member_epoch", "partitions", "skipped", "missing_topics")
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    MISSING_TOPICS_FIELD_NUMBER: _ClassVar[int]
    member_epoch: int
    partitions: int
    skipped: _containers.RepeatedCompositeFieldContainer[_consumer_pb2.SkippedRecords]
    missing_topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, member_epoch: _Optional[int] = ..., partitions: _Optional[int] = ..., skipped: _Optional[_Iterable[_Union[_consumer_pb2.SkippedRecords, _Mapping]]] = ..., missing_topics: _Optional[_Iterable[str]] = ...) -> None: ...

class JoinRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: MemberOptions
    def __init__(self, options: _Optional[_Union[MemberOptions, _Mapping]] = ...) -> None: ...

class JoinResponse(_message.Message):
    __slots__ = ("member_id", "member_epoch", "cursor")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    member_epoch: int
    cursor: bytes
    def __init__(self, member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., cursor: _Optional[bytes] = ...) -> None: ...

class PollRequest(_message.Message):
    __slots__ = ("group_id", "member_id", "cursor", "max_records", "min_bytes", "max_wait_ms", "max_bytes", "seek", "paused", "subscription", "decoding")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MIN_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    SEEK_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    DECODING_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    cursor: bytes
    max_records: int
    min_bytes: int
    max_wait_ms: int
    max_bytes: int
    seek: _containers.RepeatedCompositeFieldContainer[PartitionPosition]
    paused: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    subscription: GroupSubscription
    decoding: _common_pb2.Decoding
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., cursor: _Optional[bytes] = ..., max_records: _Optional[int] = ..., min_bytes: _Optional[int] = ..., max_wait_ms: _Optional[int] = ..., max_bytes: _Optional[int] = ..., seek: _Optional[_Iterable[_Union[PartitionPosition, _Mapping]]] = ..., paused: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., subscription: _Optional[_Union[GroupSubscription, _Mapping]] = ..., decoding: _Optional[_Union[_common_pb2.Decoding, _Mapping]] = ...) -> None: ...

class PollResponse(_message.Message):
    __slots__ = ("partitions", "cursor", "member_epoch", "assigned", "revoking", "lost", "partition_count", "skipped")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ASSIGNED_FIELD_NUMBER: _ClassVar[int]
    REVOKING_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[_consumer_pb2.PartitionData]
    cursor: bytes
    member_epoch: int
    assigned: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    revoking: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    lost: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    partition_count: int
    skipped: _containers.RepeatedCompositeFieldContainer[_consumer_pb2.SkippedRecords]
    def __init__(self, partitions: _Optional[_Iterable[_Union[_consumer_pb2.PartitionData, _Mapping]]] = ..., cursor: _Optional[bytes] = ..., member_epoch: _Optional[int] = ..., assigned: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., revoking: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., lost: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., partition_count: _Optional[int] = ..., skipped: _Optional[_Iterable[_Union[_consumer_pb2.SkippedRecords, _Mapping]]] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ("group_id", "member_id", "member_epoch", "instance_id", "subscription", "has", "client_id", "session_timeout_ms", "rebalance_timeout_ms", "max_wait_ms", "leaving_epoch", "heard_step", "join_life", "join_attempt", "applies_filter")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    HAS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    LEAVING_EPOCH_FIELD_NUMBER: _ClassVar[int]
    HEARD_STEP_FIELD_NUMBER: _ClassVar[int]
    JOIN_LIFE_FIELD_NUMBER: _ClassVar[int]
    JOIN_ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    APPLIES_FILTER_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    member_epoch: int
    instance_id: str
    subscription: GroupSubscription
    has: AssignedPartitions
    client_id: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    max_wait_ms: int
    leaving_epoch: int
    heard_step: int
    join_life: int
    join_attempt: int
    applies_filter: bool
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., instance_id: _Optional[str] = ..., subscription: _Optional[_Union[GroupSubscription, _Mapping]] = ..., has: _Optional[_Union[AssignedPartitions, _Mapping]] = ..., client_id: _Optional[str] = ..., session_timeout_ms: _Optional[int] = ..., rebalance_timeout_ms: _Optional[int] = ..., max_wait_ms: _Optional[int] = ..., leaving_epoch: _Optional[int] = ..., heard_step: _Optional[int] = ..., join_life: _Optional[int] = ..., join_attempt: _Optional[int] = ..., applies_filter: _Optional[bool] = ...) -> None: ...

class AssignedPartitions(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    def __init__(self, topics: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("member_epoch", "assignment", "heartbeat_interval_ms", "assignment_step", "session_timeout_ms", "filter")
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_STEP_FIELD_NUMBER: _ClassVar[int]
    SESSION_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    member_epoch: int
    assignment: AssignedPartitions
    heartbeat_interval_ms: int
    assignment_step: int
    session_timeout_ms: int
    filter: str
    def __init__(self, member_epoch: _Optional[int] = ..., assignment: _Optional[_Union[AssignedPartitions, _Mapping]] = ..., heartbeat_interval_ms: _Optional[int] = ..., assignment_step: _Optional[int] = ..., session_timeout_ms: _Optional[int] = ..., filter: _Optional[str] = ...) -> None: ...

class LeaveRequest(_message.Message):
    __slots__ = ("group_id", "member_id", "instance_id", "for_now", "leaving_epoch")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    FOR_NOW_FIELD_NUMBER: _ClassVar[int]
    LEAVING_EPOCH_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    instance_id: str
    for_now: bool
    leaving_epoch: int
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., for_now: _Optional[bool] = ..., leaving_epoch: _Optional[int] = ...) -> None: ...

class LeaveResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class OffsetToCommit(_message.Message):
    __slots__ = ("topic", "partition", "offset", "leader_epoch", "metadata", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    leader_epoch: int
    metadata: str
    topic_id: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., metadata: _Optional[str] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class CommitOffsetsRequest(_message.Message):
    __slots__ = ("group_id", "member_id", "member_epoch", "instance_id", "offsets", "cursor", "commit_number", "commit_life")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    COMMIT_NUMBER_FIELD_NUMBER: _ClassVar[int]
    COMMIT_LIFE_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    member_epoch: int
    instance_id: str
    offsets: _containers.RepeatedCompositeFieldContainer[OffsetToCommit]
    cursor: bytes
    commit_number: int
    commit_life: int
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., instance_id: _Optional[str] = ..., offsets: _Optional[_Iterable[_Union[OffsetToCommit, _Mapping]]] = ..., cursor: _Optional[bytes] = ..., commit_number: _Optional[int] = ..., commit_life: _Optional[int] = ...) -> None: ...

class CommitOffsetsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[CommitResult]
    def __init__(self, results: _Optional[_Iterable[_Union[CommitResult, _Mapping]]] = ...) -> None: ...

class CommitResult(_message.Message):
    __slots__ = ("topic", "partition", "error")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    error: _common_pb2.Error
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class FetchOffsetsRequest(_message.Message):
    __slots__ = ("group_id", "member_id", "member_epoch", "topics", "require_stable")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_STABLE_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    member_epoch: int
    topics: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    require_stable: bool
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., topics: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., require_stable: _Optional[bool] = ...) -> None: ...

class FetchOffsetsResponse(_message.Message):
    __slots__ = ("offsets",)
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    offsets: _containers.RepeatedCompositeFieldContainer[CommittedOffset]
    def __init__(self, offsets: _Optional[_Iterable[_Union[CommittedOffset, _Mapping]]] = ...) -> None: ...

class CommittedOffset(_message.Message):
    __slots__ = ("topic", "partition", "offset", "leader_epoch", "metadata", "committed_at_ms")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    leader_epoch: int
    metadata: str
    committed_at_ms: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., metadata: _Optional[str] = ..., committed_at_ms: _Optional[int] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ("states", "allow_partial", "topic", "id_contains", "page_size", "page_token", "kinds")
    STATES_FIELD_NUMBER: _ClassVar[int]
    ALLOW_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    ID_CONTAINS_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    states: _containers.RepeatedScalarFieldContainer[GroupState]
    allow_partial: bool
    topic: str
    id_contains: str
    page_size: int
    page_token: str
    kinds: _containers.RepeatedScalarFieldContainer[GroupKind]
    def __init__(self, states: _Optional[_Iterable[_Union[GroupState, str]]] = ..., allow_partial: _Optional[bool] = ..., topic: _Optional[str] = ..., id_contains: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., kinds: _Optional[_Iterable[_Union[GroupKind, str]]] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups", "missing_shards", "next_page_token")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    MISSING_SHARDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[ListedGroup]
    missing_shards: _containers.RepeatedScalarFieldContainer[int]
    next_page_token: str
    def __init__(self, groups: _Optional[_Iterable[_Union[ListedGroup, _Mapping]]] = ..., missing_shards: _Optional[_Iterable[int]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ListedGroup(_message.Message):
    __slots__ = ("group_id", "state", "members", "protocol_type", "kind")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_TYPE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    state: GroupState
    members: int
    protocol_type: str
    kind: GroupKind
    def __init__(self, group_id: _Optional[str] = ..., state: _Optional[_Union[GroupState, str]] = ..., members: _Optional[int] = ..., protocol_type: _Optional[str] = ..., kind: _Optional[_Union[GroupKind, str]] = ...) -> None: ...

class DescribeGroupsRequest(_message.Message):
    __slots__ = ("group_ids",)
    GROUP_IDS_FIELD_NUMBER: _ClassVar[int]
    group_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, group_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeGroupsResponse(_message.Message):
    __slots__ = ("groups",)
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[GroupResult]
    def __init__(self, groups: _Optional[_Iterable[_Union[GroupResult, _Mapping]]] = ...) -> None: ...

class GroupResult(_message.Message):
    __slots__ = ("group_id", "group", "error")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    group: GroupDescription
    error: _common_pb2.Error
    def __init__(self, group_id: _Optional[str] = ..., group: _Optional[_Union[GroupDescription, _Mapping]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class GroupDescription(_message.Message):
    __slots__ = ("group_id", "state", "group_epoch", "assignment_epoch", "assignor", "coordinator_id", "coordinator_endpoint", "members", "partitions", "protocol_type", "uncommitted", "never_joined", "filter", "has_hidden_topics")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    GROUP_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ASSIGNOR_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_TYPE_FIELD_NUMBER: _ClassVar[int]
    UNCOMMITTED_FIELD_NUMBER: _ClassVar[int]
    NEVER_JOINED_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    HAS_HIDDEN_TOPICS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    state: GroupState
    group_epoch: int
    assignment_epoch: int
    assignor: str
    coordinator_id: int
    coordinator_endpoint: str
    members: _containers.RepeatedCompositeFieldContainer[GroupMember]
    partitions: _containers.RepeatedCompositeFieldContainer[GroupPartition]
    protocol_type: str
    uncommitted: _containers.RepeatedCompositeFieldContainer[UncommittedPartitions]
    never_joined: bool
    filter: str
    has_hidden_topics: bool
    def __init__(self, group_id: _Optional[str] = ..., state: _Optional[_Union[GroupState, str]] = ..., group_epoch: _Optional[int] = ..., assignment_epoch: _Optional[int] = ..., assignor: _Optional[str] = ..., coordinator_id: _Optional[int] = ..., coordinator_endpoint: _Optional[str] = ..., members: _Optional[_Iterable[_Union[GroupMember, _Mapping]]] = ..., partitions: _Optional[_Iterable[_Union[GroupPartition, _Mapping]]] = ..., protocol_type: _Optional[str] = ..., uncommitted: _Optional[_Iterable[_Union[UncommittedPartitions, _Mapping]]] = ..., never_joined: _Optional[bool] = ..., filter: _Optional[str] = ..., has_hidden_topics: _Optional[bool] = ...) -> None: ...

class UncommittedPartitions(_message.Message):
    __slots__ = ("topic", "partitions", "records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    records: int
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., records: _Optional[int] = ...) -> None: ...

class GroupMember(_message.Message):
    __slots__ = ("member_id", "instance_id", "client_id", "host", "member_epoch", "subscription", "assigned", "target", "subscription_truncated", "classic_metadata", "classic_assignment")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    ASSIGNED_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    CLASSIC_METADATA_FIELD_NUMBER: _ClassVar[int]
    CLASSIC_ASSIGNMENT_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    instance_id: str
    client_id: str
    host: str
    member_epoch: int
    subscription: GroupSubscription
    assigned: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    target: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    subscription_truncated: bool
    classic_metadata: bytes
    classic_assignment: bytes
    def __init__(self, member_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., client_id: _Optional[str] = ..., host: _Optional[str] = ..., member_epoch: _Optional[int] = ..., subscription: _Optional[_Union[GroupSubscription, _Mapping]] = ..., assigned: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., target: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., subscription_truncated: _Optional[bool] = ..., classic_metadata: _Optional[bytes] = ..., classic_assignment: _Optional[bytes] = ...) -> None: ...

class GroupPartition(_message.Message):
    __slots__ = ("topic", "partition", "committed_offset", "log_end_offset", "lag", "member_id", "metadata", "committed_at_ms")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    committed_offset: int
    log_end_offset: int
    lag: int
    member_id: str
    metadata: str
    committed_at_ms: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., committed_offset: _Optional[int] = ..., log_end_offset: _Optional[int] = ..., lag: _Optional[int] = ..., member_id: _Optional[str] = ..., metadata: _Optional[str] = ..., committed_at_ms: _Optional[int] = ...) -> None: ...

class DeleteGroupsRequest(_message.Message):
    __slots__ = ("group_ids",)
    GROUP_IDS_FIELD_NUMBER: _ClassVar[int]
    group_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, group_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteGroupsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[GroupResult]
    def __init__(self, results: _Optional[_Iterable[_Union[GroupResult, _Mapping]]] = ...) -> None: ...

class DeleteOffsetsRequest(_message.Message):
    __slots__ = ("group_id", "topics")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topics: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    def __init__(self, group_id: _Optional[str] = ..., topics: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ...) -> None: ...

class DeleteOffsetsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[CommitResult]
    def __init__(self, results: _Optional[_Iterable[_Union[CommitResult, _Mapping]]] = ...) -> None: ...

class ResetOffsetsRequest(_message.Message):
    __slots__ = ("group_id", "topics", "position", "offset", "shift_by", "offsets", "dry_run", "kind")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    SHIFT_BY_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topics: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    position: _consumer_pb2.ListOffsetsPartition
    offset: int
    shift_by: int
    offsets: NewOffsets
    dry_run: bool
    kind: GroupKind
    def __init__(self, group_id: _Optional[str] = ..., topics: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ..., position: _Optional[_Union[_consumer_pb2.ListOffsetsPartition, _Mapping]] = ..., offset: _Optional[int] = ..., shift_by: _Optional[int] = ..., offsets: _Optional[_Union[NewOffsets, _Mapping]] = ..., dry_run: _Optional[bool] = ..., kind: _Optional[_Union[GroupKind, str]] = ...) -> None: ...

class NewOffsets(_message.Message):
    __slots__ = ("offsets",)
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    offsets: _containers.RepeatedCompositeFieldContainer[NewOffset]
    def __init__(self, offsets: _Optional[_Iterable[_Union[NewOffset, _Mapping]]] = ...) -> None: ...

class NewOffset(_message.Message):
    __slots__ = ("topic", "partition", "offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class ResetOffsetsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[ResetResult]
    def __init__(self, results: _Optional[_Iterable[_Union[ResetResult, _Mapping]]] = ...) -> None: ...

class ResetResult(_message.Message):
    __slots__ = ("topic", "partition", "before", "after", "error", "open_transaction_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    OPEN_TRANSACTION_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    before: int
    after: int
    error: _common_pb2.Error
    open_transaction_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., before: _Optional[int] = ..., after: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., open_transaction_offset: _Optional[int] = ...) -> None: ...

class ConfigureGroupRequest(_message.Message):
    __slots__ = ("group_id", "filter")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    filter: str
    def __init__(self, group_id: _Optional[str] = ..., filter: _Optional[str] = ...) -> None: ...

class ConfigureGroupResponse(_message.Message):
    __slots__ = ("filter", "offsets")
    FILTER_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    filter: str
    offsets: _containers.RepeatedCompositeFieldContainer[CommittedOffset]
    def __init__(self, filter: _Optional[str] = ..., offsets: _Optional[_Iterable[_Union[CommittedOffset, _Mapping]]] = ...) -> None: ...
