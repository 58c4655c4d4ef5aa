from thalweg.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTCOME_UNSPECIFIED: _ClassVar[Outcome]
    OUTCOME_ACCEPT: _ClassVar[Outcome]
    OUTCOME_RELEASE: _ClassVar[Outcome]
    OUTCOME_REJECT: _ClassVar[Outcome]
    OUTCOME_RENEW: _ClassVar[Outcome]
    OUTCOME_RETURN: _ClassVar[Outcome]
    OUTCOME_SNOOZE: _ClassVar[Outcome]
OUTCOME_UNSPECIFIED: Outcome
OUTCOME_ACCEPT: Outcome
OUTCOME_RELEASE: Outcome
OUTCOME_REJECT: Outcome
OUTCOME_RENEW: Outcome
OUTCOME_RETURN: Outcome
OUTCOME_SNOOZE: Outcome

class WorkRequest(_message.Message):
    __slots__ = ("start", "credit", "settlements", "settle_id")
    START_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    SETTLE_ID_FIELD_NUMBER: _ClassVar[int]
    start: WorkStart
    credit: int
    settlements: _containers.RepeatedCompositeFieldContainer[Settlement]
    settle_id: int
    def __init__(self, start: _Optional[_Union[WorkStart, _Mapping]] = ..., credit: _Optional[int] = ..., settlements: _Optional[_Iterable[_Union[Settlement, _Mapping]]] = ..., settle_id: _Optional[int] = ...) -> None: ...

class WorkStart(_message.Message):
    __slots__ = ("group_id", "topics", "client_id", "lock_ms", "decoding")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    LOCK_MS_FIELD_NUMBER: _ClassVar[int]
    DECODING_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    client_id: str
    lock_ms: int
    decoding: _common_pb2.Decoding
    def __init__(self, group_id: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., client_id: _Optional[str] = ..., lock_ms: _Optional[int] = ..., decoding: _Optional[_Union[_common_pb2.Decoding, _Mapping]] = ...) -> None: ...

class WorkResponse(_message.Message):
    __slots__ = ("started", "delivered", "settled")
    STARTED_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    started: WorkStarted
    delivered: Deliveries
    settled: WorkSettled
    def __init__(self, started: _Optional[_Union[WorkStarted, _Mapping]] = ..., delivered: _Optional[_Union[Deliveries, _Mapping]] = ..., settled: _Optional[_Union[WorkSettled, _Mapping]] = ...) -> None: ...

class WorkStarted(_message.Message):
    __slots__ = ("worker_id", "missing_topics")
    WORKER_ID_FIELD_NUMBER: _ClassVar[int]
    MISSING_TOPICS_FIELD_NUMBER: _ClassVar[int]
    worker_id: str
    missing_topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, worker_id: _Optional[str] = ..., missing_topics: _Optional[_Iterable[str]] = ...) -> None: ...

class Deliveries(_message.Message):
    __slots__ = ("deliveries",)
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    def __init__(self, deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ...) -> None: ...

class WorkSettled(_message.Message):
    __slots__ = ("settle_id", "failures", "error")
    SETTLE_ID_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    settle_id: int
    failures: _containers.RepeatedCompositeFieldContainer[SettleFailure]
    error: _common_pb2.Error
    def __init__(self, settle_id: _Optional[int] = ..., failures: _Optional[_Iterable[_Union[SettleFailure, _Mapping]]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class Delivery(_message.Message):
    __slots__ = ("topic", "partition", "records", "lock_id", "lock_ms", "delivery_count", "is_last_delivery", "timeout_ms")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    LOCK_ID_FIELD_NUMBER: _ClassVar[int]
    LOCK_MS_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_COUNT_FIELD_NUMBER: _ClassVar[int]
    IS_LAST_DELIVERY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    records: _containers.RepeatedCompositeFieldContainer[_common_pb2.Record]
    lock_id: int
    lock_ms: int
    delivery_count: int
    is_last_delivery: bool
    timeout_ms: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., records: _Optional[_Iterable[_Union[_common_pb2.Record, _Mapping]]] = ..., lock_id: _Optional[int] = ..., lock_ms: _Optional[int] = ..., delivery_count: _Optional[int] = ..., is_last_delivery: _Optional[bool] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class Settlement(_message.Message):
    __slots__ = ("topic", "partition", "offset", "last_offset", "lock_id", "outcome", "duration_ms", "reason")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOCK_ID_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    last_offset: int
    lock_id: int
    outcome: Outcome
    duration_ms: int
    reason: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., last_offset: _Optional[int] = ..., lock_id: _Optional[int] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., duration_ms: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class SettleFailure(_message.Message):
    __slots__ = ("index", "error")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    index: int
    error: _common_pb2.Error
    def __init__(self, index: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class ReceiveRequest(_message.Message):
    __slots__ = ("group_id", "topics", "max_records", "max_bytes", "max_wait_ms", "lock_ms", "decoding")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    LOCK_MS_FIELD_NUMBER: _ClassVar[int]
    DECODING_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    max_records: int
    max_bytes: int
    max_wait_ms: int
    lock_ms: int
    decoding: _common_pb2.Decoding
    def __init__(self, group_id: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., max_records: _Optional[int] = ..., max_bytes: _Optional[int] = ..., max_wait_ms: _Optional[int] = ..., lock_ms: _Optional[int] = ..., decoding: _Optional[_Union[_common_pb2.Decoding, _Mapping]] = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("deliveries",)
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    def __init__(self, deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ...) -> None: ...

class SettleRequest(_message.Message):
    __slots__ = ("group_id", "settlements")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    settlements: _containers.RepeatedCompositeFieldContainer[Settlement]
    def __init__(self, group_id: _Optional[str] = ..., settlements: _Optional[_Iterable[_Union[Settlement, _Mapping]]] = ...) -> None: ...

class SettleResponse(_message.Message):
    __slots__ = ("failures",)
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    failures: _containers.RepeatedCompositeFieldContainer[SettleFailure]
    def __init__(self, failures: _Optional[_Iterable[_Union[SettleFailure, _Mapping]]] = ...) -> None: ...

class ConfigureQueueRequest(_message.Message):
    __slots__ = ("group_id", "set", "unset", "validate_only", "topics")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    UNSET_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    set: _containers.ScalarMap[str, str]
    unset: _containers.RepeatedScalarFieldContainer[str]
    validate_only: bool
    topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, group_id: _Optional[str] = ..., set: _Optional[_Mapping[str, str]] = ..., unset: _Optional[_Iterable[str]] = ..., validate_only: _Optional[bool] = ..., topics: _Optional[_Iterable[str]] = ...) -> None: ...

class ConfigureQueueResponse(_message.Message):
    __slots__ = ("settings", "topics", "filter_starts")
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    FILTER_STARTS_FIELD_NUMBER: _ClassVar[int]
    settings: _containers.RepeatedCompositeFieldContainer[QueueSetting]
    topics: _containers.RepeatedScalarFieldContainer[str]
    filter_starts: _containers.RepeatedCompositeFieldContainer[QueueFilterStart]
    def __init__(self, settings: _Optional[_Iterable[_Union[QueueSetting, _Mapping]]] = ..., topics: _Optional[_Iterable[str]] = ..., filter_starts: _Optional[_Iterable[_Union[QueueFilterStart, _Mapping]]] = ...) -> None: ...

class QueueFilterStart(_message.Message):
    __slots__ = ("topic", "partition", "offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class QueueSetting(_message.Message):
    __slots__ = ("name", "value", "is_overridden", "doc")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    IS_OVERRIDDEN_FIELD_NUMBER: _ClassVar[int]
    DOC_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    is_overridden: bool
    doc: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ..., is_overridden: _Optional[bool] = ..., doc: _Optional[str] = ...) -> None: ...

class DescribeQueueRequest(_message.Message):
    __slots__ = ("group_id", "settings_only", "with_tenants")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_ONLY_FIELD_NUMBER: _ClassVar[int]
    WITH_TENANTS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    settings_only: bool
    with_tenants: bool
    def __init__(self, group_id: _Optional[str] = ..., settings_only: _Optional[bool] = ..., with_tenants: _Optional[bool] = ...) -> None: ...

class DescribeQueueResponse(_message.Message):
    __slots__ = ("group_id", "settings", "workers", "partitions", "coordinator_id", "is_paused", "backlog", "tenants")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    IS_PAUSED_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    settings: _containers.RepeatedCompositeFieldContainer[QueueSetting]
    workers: _containers.RepeatedCompositeFieldContainer[QueueWorker]
    partitions: _containers.RepeatedCompositeFieldContainer[QueuePartition]
    coordinator_id: int
    is_paused: bool
    backlog: int
    tenants: _containers.RepeatedCompositeFieldContainer[QueueTenant]
    def __init__(self, group_id: _Optional[str] = ..., settings: _Optional[_Iterable[_Union[QueueSetting, _Mapping]]] = ..., workers: _Optional[_Iterable[_Union[QueueWorker, _Mapping]]] = ..., partitions: _Optional[_Iterable[_Union[QueuePartition, _Mapping]]] = ..., coordinator_id: _Optional[int] = ..., is_paused: _Optional[bool] = ..., backlog: _Optional[int] = ..., tenants: _Optional[_Iterable[_Union[QueueTenant, _Mapping]]] = ...) -> None: ...

class QueueTenant(_message.Message):
    __slots__ = ("name", "is_unnamed", "waiting", "locked", "retrying", "topic", "partition", "offset")
    NAME_FIELD_NUMBER: _ClassVar[int]
    IS_UNNAMED_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    LOCKED_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    name: bytes
    is_unnamed: bool
    waiting: int
    locked: int
    retrying: int
    topic: str
    partition: int
    offset: int
    def __init__(self, name: _Optional[bytes] = ..., is_unnamed: _Optional[bool] = ..., waiting: _Optional[int] = ..., locked: _Optional[int] = ..., retrying: _Optional[int] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class QueueWorker(_message.Message):
    __slots__ = ("worker_id", "client_id", "host", "topics", "locked", "member_epoch")
    WORKER_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    LOCKED_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    worker_id: str
    client_id: str
    host: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    locked: int
    member_epoch: int
    def __init__(self, worker_id: _Optional[str] = ..., client_id: _Optional[str] = ..., host: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., locked: _Optional[int] = ..., member_epoch: _Optional[int] = ...) -> None: ...

class QueuePartition(_message.Message):
    __slots__ = ("topic", "partition", "start_offset", "waiting", "locked", "retrying", "dead", "uncopied", "dead_total", "oldest_age_ms", "problem", "scanned_offset", "log_end_offset", "accepted_total", "retried_total", "expired_total", "skipped_total", "priority", "is_lookahead_full")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    LOCKED_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    UNCOPIED_FIELD_NUMBER: _ClassVar[int]
    DEAD_TOTAL_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    SCANNED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    RETRIED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    IS_LOOKAHEAD_FULL_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    start_offset: int
    waiting: int
    locked: int
    retrying: int
    dead: int
    uncopied: int
    dead_total: int
    oldest_age_ms: int
    problem: str
    scanned_offset: int
    log_end_offset: int
    accepted_total: int
    retried_total: int
    expired_total: int
    skipped_total: int
    priority: int
    is_lookahead_full: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., start_offset: _Optional[int] = ..., waiting: _Optional[int] = ..., locked: _Optional[int] = ..., retrying: _Optional[int] = ..., dead: _Optional[int] = ..., uncopied: _Optional[int] = ..., dead_total: _Optional[int] = ..., oldest_age_ms: _Optional[int] = ..., problem: _Optional[str] = ..., scanned_offset: _Optional[int] = ..., log_end_offset: _Optional[int] = ..., accepted_total: _Optional[int] = ..., retried_total: _Optional[int] = ..., expired_total: _Optional[int] = ..., skipped_total: _Optional[int] = ..., priority: _Optional[int] = ..., is_lookahead_full: _Optional[bool] = ...) -> None: ...

class ListDeadRecordsRequest(_message.Message):
    __slots__ = ("group_id", "topic", "page_size", "after")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    page_size: int
    after: DeadRecords
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., page_size: _Optional[int] = ..., after: _Optional[_Union[DeadRecords, _Mapping]] = ...) -> None: ...

class ListDeadRecordsResponse(_message.Message):
    __slots__ = ("ranges", "has_more", "only_in_letters")
    RANGES_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    ONLY_IN_LETTERS_FIELD_NUMBER: _ClassVar[int]
    ranges: _containers.RepeatedCompositeFieldContainer[DeadRecords]
    has_more: bool
    only_in_letters: int
    def __init__(self, ranges: _Optional[_Iterable[_Union[DeadRecords, _Mapping]]] = ..., has_more: _Optional[bool] = ..., only_in_letters: _Optional[int] = ...) -> None: ...

class DeadRecords(_message.Message):
    __slots__ = ("topic", "partition", "offset", "last_offset", "delivery_count", "reason", "is_copied")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_COUNT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    IS_COPIED_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    last_offset: int
    delivery_count: int
    reason: str
    is_copied: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., last_offset: _Optional[int] = ..., delivery_count: _Optional[int] = ..., reason: _Optional[str] = ..., is_copied: _Optional[bool] = ...) -> None: ...

class RetryDeadRecordsRequest(_message.Message):
    __slots__ = ("group_id", "topic", "partition", "offset")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partition: int
    offset: int
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class RetryDeadRecordsResponse(_message.Message):
    __slots__ = ("records", "only_in_letters")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    ONLY_IN_LETTERS_FIELD_NUMBER: _ClassVar[int]
    records: int
    only_in_letters: int
    def __init__(self, records: _Optional[int] = ..., only_in_letters: _Optional[int] = ...) -> None: ...

class RedriveDeadLettersRequest(_message.Message):
    __slots__ = ("group_id", "topic", "partition", "offset", "include_unknown", "resume")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partition: int
    offset: int
    include_unknown: bool
    resume: RedrivePosition
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., include_unknown: _Optional[bool] = ..., resume: _Optional[_Union[RedrivePosition, _Mapping]] = ...) -> None: ...

class RedriveDeadLettersResponse(_message.Message):
    __slots__ = ("records", "unverified", "skipped", "refused", "resume", "uncopied")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    UNVERIFIED_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    UNCOPIED_FIELD_NUMBER: _ClassVar[int]
    records: int
    unverified: int
    skipped: int
    refused: _containers.RepeatedCompositeFieldContainer[RefusedLetter]
    resume: RedrivePosition
    uncopied: int
    def __init__(self, records: _Optional[int] = ..., unverified: _Optional[int] = ..., skipped: _Optional[int] = ..., refused: _Optional[_Iterable[_Union[RefusedLetter, _Mapping]]] = ..., resume: _Optional[_Union[RedrivePosition, _Mapping]] = ..., uncopied: _Optional[int] = ...) -> None: ...

class RedrivePosition(_message.Message):
    __slots__ = ("redrive_id", "topic_id", "next_offsets", "end_offsets")
    REDRIVE_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    END_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    redrive_id: int
    topic_id: bytes
    next_offsets: _containers.RepeatedScalarFieldContainer[int]
    end_offsets: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, redrive_id: _Optional[int] = ..., topic_id: _Optional[bytes] = ..., next_offsets: _Optional[_Iterable[int]] = ..., end_offsets: _Optional[_Iterable[int]] = ...) -> None: ...

class RefusedLetter(_message.Message):
    __slots__ = ("partition", "offset", "error", "is_unusable")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    IS_UNUSABLE_FIELD_NUMBER: _ClassVar[int]
    partition: int
    offset: int
    error: _common_pb2.Error
    is_unusable: bool
    def __init__(self, partition: _Optional[int] = ..., offset: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., is_unusable: _Optional[bool] = ...) -> None: ...

class GetDeadRecordRequest(_message.Message):
    __slots__ = ("group_id", "topic", "partition", "offset")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partition: int
    offset: int
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class GetDeadRecordResponse(_message.Message):
    __slots__ = ("dead", "record")
    DEAD_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    dead: DeadRecords
    record: _common_pb2.Record
    def __init__(self, dead: _Optional[_Union[DeadRecords, _Mapping]] = ..., record: _Optional[_Union[_common_pb2.Record, _Mapping]] = ...) -> None: ...

class DiscardDeadRecordsRequest(_message.Message):
    __slots__ = ("group_id", "topic", "partition", "offset", "all")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partition: int
    offset: int
    all: bool
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., all: _Optional[bool] = ...) -> None: ...

class DiscardDeadRecordsResponse(_message.Message):
    __slots__ = ("records",)
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    records: int
    def __init__(self, records: _Optional[int] = ...) -> None: ...
