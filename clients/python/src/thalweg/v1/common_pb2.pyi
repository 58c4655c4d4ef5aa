from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ErrorCode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ERROR_CODE_UNSPECIFIED: _ClassVar[ErrorCode]
    ERROR_CODE_INTERNAL: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_REQUEST: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_TOPIC: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_PARTITION: _ClassVar[ErrorCode]
    ERROR_CODE_TOPIC_ALREADY_EXISTS: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_TOPIC_NAME: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_PARTITIONS: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_REPLICATION_FACTOR: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_CONFIG: _ClassVar[ErrorCode]
    ERROR_CODE_CORRUPT_BATCH: _ClassVar[ErrorCode]
    ERROR_CODE_MESSAGE_TOO_LARGE: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_TIMESTAMP: _ClassVar[ErrorCode]
    ERROR_CODE_UNSUPPORTED_COMPRESSION: _ClassVar[ErrorCode]
    ERROR_CODE_OFFSET_OUT_OF_RANGE: _ClassVar[ErrorCode]
    ERROR_CODE_NOT_LEADER: _ClassVar[ErrorCode]
    ERROR_CODE_LEADER_NOT_AVAILABLE: _ClassVar[ErrorCode]
    ERROR_CODE_FENCED_LEADER_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_LEADER_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_OUT_OF_ORDER_SEQUENCE: _ClassVar[ErrorCode]
    ERROR_CODE_DUPLICATE_SEQUENCE: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_PRODUCER_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_PRODUCER_ID: _ClassVar[ErrorCode]
    ERROR_CODE_NOT_ENOUGH_REPLICAS: _ClassVar[ErrorCode]
    ERROR_CODE_NOT_ENOUGH_REPLICAS_AFTER_APPEND: _ClassVar[ErrorCode]
    ERROR_CODE_REQUEST_TIMED_OUT: _ClassVar[ErrorCode]
    ERROR_CODE_STORAGE_ERROR: _ClassVar[ErrorCode]
    ERROR_CODE_THROTTLED: _ClassVar[ErrorCode]
    ERROR_CODE_SHUTTING_DOWN: _ClassVar[ErrorCode]
    ERROR_CODE_CONTROLLER_NOT_AVAILABLE: _ClassVar[ErrorCode]
    ERROR_CODE_STALE_BROKER_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_DUPLICATE_BROKER_ID: _ClassVar[ErrorCode]
    ERROR_CODE_BROKER_NOT_REGISTERED: _ClassVar[ErrorCode]
    ERROR_CODE_INCONSISTENT_CLUSTER_ID: _ClassVar[ErrorCode]
    ERROR_CODE_POLICY_VIOLATION: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_PARTITION_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_UNSUPPORTED: _ClassVar[ErrorCode]
    ERROR_CODE_OFFSET_NOT_AVAILABLE: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_BROKER: _ClassVar[ErrorCode]
    ERROR_CODE_NO_REASSIGNMENT_IN_PROGRESS: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_VOTERS: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_MEMBER: _ClassVar[ErrorCode]
    ERROR_CODE_FENCED_MEMBER_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_STALE_MEMBER_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_FENCED_INSTANCE: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_GROUP: _ClassVar[ErrorCode]
    ERROR_CODE_GROUP_NOT_EMPTY: _ClassVar[ErrorCode]
    ERROR_CODE_COORDINATOR_NOT_AVAILABLE: _ClassVar[ErrorCode]
    ERROR_CODE_NOT_COORDINATOR: _ClassVar[ErrorCode]
    ERROR_CODE_STALE_COORDINATOR_EPOCH: _ClassVar[ErrorCode]
    ERROR_CODE_INCOMPATIBLE_FEATURE_LEVEL: _ClassVar[ErrorCode]
    ERROR_CODE_UNRELEASED_INSTANCE: _ClassVar[ErrorCode]
    ERROR_CODE_CONCURRENT_TRANSACTIONS: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_TRANSACTION_STATE: _ClassVar[ErrorCode]
    ERROR_CODE_TRANSACTION_ABORTED: _ClassVar[ErrorCode]
    ERROR_CODE_PRODUCER_FENCED: _ClassVar[ErrorCode]
    ERROR_CODE_TRANSACTION_TIMED_OUT: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_TRANSACTIONAL_ID: _ClassVar[ErrorCode]
    ERROR_CODE_UNSTABLE_OFFSETS: _ClassVar[ErrorCode]
    ERROR_CODE_UNAUTHENTICATED: _ClassVar[ErrorCode]
    ERROR_CODE_PERMISSION_DENIED: _ClassVar[ErrorCode]
    ERROR_CODE_ACCESS_CHANGED: _ClassVar[ErrorCode]
    ERROR_CODE_WRITE_INTERRUPTED: _ClassVar[ErrorCode]
    ERROR_CODE_LOCK_LOST: _ClassVar[ErrorCode]
    ERROR_CODE_WRONG_GROUP_KIND: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_SUBJECT: _ClassVar[ErrorCode]
    ERROR_CODE_UNKNOWN_SCHEMA: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_SCHEMA: _ClassVar[ErrorCode]
    ERROR_CODE_INCOMPATIBLE_SCHEMA: _ClassVar[ErrorCode]
    ERROR_CODE_SCHEMA_IN_USE: _ClassVar[ErrorCode]
    ERROR_CODE_INVALID_RECORD: _ClassVar[ErrorCode]
    ERROR_CODE_OFFSET_CONFLICT: _ClassVar[ErrorCode]
    ERROR_CODE_DELAY_LIMIT_REACHED: _ClassVar[ErrorCode]
    ERROR_CODE_FORCE_REQUIRED: _ClassVar[ErrorCode]
    ERROR_CODE_RECORD_NOT_PENDING: _ClassVar[ErrorCode]

class Compression(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    COMPRESSION_UNSPECIFIED: _ClassVar[Compression]
    COMPRESSION_NONE: _ClassVar[Compression]
    COMPRESSION_GZIP: _ClassVar[Compression]
    COMPRESSION_SNAPPY: _ClassVar[Compression]
    COMPRESSION_LZ4: _ClassVar[Compression]
    COMPRESSION_ZSTD: _ClassVar[Compression]

class TimestampType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TIMESTAMP_TYPE_UNSPECIFIED: _ClassVar[TimestampType]
    TIMESTAMP_TYPE_CREATE_TIME: _ClassVar[TimestampType]
    TIMESTAMP_TYPE_LOG_APPEND_TIME: _ClassVar[TimestampType]

class Routing(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROUTING_UNSPECIFIED: _ClassVar[Routing]
    ROUTING_ANY_BROKER: _ClassVar[Routing]
    ROUTING_LEADER_ONLY: _ClassVar[Routing]
    ROUTING_ANY_RECENT_BROKER: _ClassVar[Routing]

class IsolationLevel(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ISOLATION_LEVEL_UNSPECIFIED: _ClassVar[IsolationLevel]
    ISOLATION_LEVEL_READ_UNCOMMITTED: _ClassVar[IsolationLevel]
    ISOLATION_LEVEL_READ_COMMITTED: _ClassVar[IsolationLevel]

class DataForm(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DATA_FORM_UNSPECIFIED: _ClassVar[DataForm]
    DATA_FORM_PAYLOAD: _ClassVar[DataForm]
    DATA_FORM_JSON: _ClassVar[DataForm]
ERROR_CODE_UNSPECIFIED: ErrorCode
ERROR_CODE_INTERNAL: ErrorCode
ERROR_CODE_INVALID_REQUEST: ErrorCode
ERROR_CODE_UNKNOWN_TOPIC: ErrorCode
ERROR_CODE_UNKNOWN_PARTITION: ErrorCode
ERROR_CODE_TOPIC_ALREADY_EXISTS: ErrorCode
ERROR_CODE_INVALID_TOPIC_NAME: ErrorCode
ERROR_CODE_INVALID_PARTITIONS: ErrorCode
ERROR_CODE_INVALID_REPLICATION_FACTOR: ErrorCode
ERROR_CODE_INVALID_CONFIG: ErrorCode
ERROR_CODE_CORRUPT_BATCH: ErrorCode
ERROR_CODE_MESSAGE_TOO_LARGE: ErrorCode
ERROR_CODE_INVALID_TIMESTAMP: ErrorCode
ERROR_CODE_UNSUPPORTED_COMPRESSION: ErrorCode
ERROR_CODE_OFFSET_OUT_OF_RANGE: ErrorCode
ERROR_CODE_NOT_LEADER: ErrorCode
ERROR_CODE_LEADER_NOT_AVAILABLE: ErrorCode
ERROR_CODE_FENCED_LEADER_EPOCH: ErrorCode
ERROR_CODE_UNKNOWN_LEADER_EPOCH: ErrorCode
ERROR_CODE_OUT_OF_ORDER_SEQUENCE: ErrorCode
ERROR_CODE_DUPLICATE_SEQUENCE: ErrorCode
ERROR_CODE_INVALID_PRODUCER_EPOCH: ErrorCode
ERROR_CODE_UNKNOWN_PRODUCER_ID: ErrorCode
ERROR_CODE_NOT_ENOUGH_REPLICAS: ErrorCode
ERROR_CODE_NOT_ENOUGH_REPLICAS_AFTER_APPEND: ErrorCode
ERROR_CODE_REQUEST_TIMED_OUT: ErrorCode
ERROR_CODE_STORAGE_ERROR: ErrorCode
ERROR_CODE_THROTTLED: ErrorCode
ERROR_CODE_SHUTTING_DOWN: ErrorCode
ERROR_CODE_CONTROLLER_NOT_AVAILABLE: ErrorCode
ERROR_CODE_STALE_BROKER_EPOCH: ErrorCode
ERROR_CODE_DUPLICATE_BROKER_ID: ErrorCode
ERROR_CODE_BROKER_NOT_REGISTERED: ErrorCode
ERROR_CODE_INCONSISTENT_CLUSTER_ID: ErrorCode
ERROR_CODE_POLICY_VIOLATION: ErrorCode
ERROR_CODE_INVALID_PARTITION_EPOCH: ErrorCode
ERROR_CODE_UNSUPPORTED: ErrorCode
ERROR_CODE_OFFSET_NOT_AVAILABLE: ErrorCode
ERROR_CODE_UNKNOWN_BROKER: ErrorCode
ERROR_CODE_NO_REASSIGNMENT_IN_PROGRESS: ErrorCode
ERROR_CODE_INVALID_VOTERS: ErrorCode
ERROR_CODE_UNKNOWN_MEMBER: ErrorCode
ERROR_CODE_FENCED_MEMBER_EPOCH: ErrorCode
ERROR_CODE_STALE_MEMBER_EPOCH: ErrorCode
ERROR_CODE_FENCED_INSTANCE: ErrorCode
ERROR_CODE_UNKNOWN_GROUP: ErrorCode
ERROR_CODE_GROUP_NOT_EMPTY: ErrorCode
ERROR_CODE_COORDINATOR_NOT_AVAILABLE: ErrorCode
ERROR_CODE_NOT_COORDINATOR: ErrorCode
ERROR_CODE_STALE_COORDINATOR_EPOCH: ErrorCode
ERROR_CODE_INCOMPATIBLE_FEATURE_LEVEL: ErrorCode
ERROR_CODE_UNRELEASED_INSTANCE: ErrorCode
ERROR_CODE_CONCURRENT_TRANSACTIONS: ErrorCode
ERROR_CODE_INVALID_TRANSACTION_STATE: ErrorCode
ERROR_CODE_TRANSACTION_ABORTED: ErrorCode
ERROR_CODE_PRODUCER_FENCED: ErrorCode
ERROR_CODE_TRANSACTION_TIMED_OUT: ErrorCode
ERROR_CODE_UNKNOWN_TRANSACTIONAL_ID: ErrorCode
ERROR_CODE_UNSTABLE_OFFSETS: ErrorCode
ERROR_CODE_UNAUTHENTICATED: ErrorCode
ERROR_CODE_PERMISSION_DENIED: ErrorCode
ERROR_CODE_ACCESS_CHANGED: ErrorCode
ERROR_CODE_WRITE_INTERRUPTED: ErrorCode
ERROR_CODE_LOCK_LOST: ErrorCode
ERROR_CODE_WRONG_GROUP_KIND: ErrorCode
ERROR_CODE_UNKNOWN_SUBJECT: ErrorCode
ERROR_CODE_UNKNOWN_SCHEMA: ErrorCode
ERROR_CODE_INVALID_SCHEMA: ErrorCode
ERROR_CODE_INCOMPATIBLE_SCHEMA: ErrorCode
ERROR_CODE_SCHEMA_IN_USE: ErrorCode
ERROR_CODE_INVALID_RECORD: ErrorCode
ERROR_CODE_OFFSET_CONFLICT: ErrorCode
ERROR_CODE_DELAY_LIMIT_REACHED: ErrorCode
ERROR_CODE_FORCE_REQUIRED: ErrorCode
ERROR_CODE_RECORD_NOT_PENDING: ErrorCode
COMPRESSION_UNSPECIFIED: Compression
COMPRESSION_NONE: Compression
COMPRESSION_GZIP: Compression
COMPRESSION_SNAPPY: Compression
COMPRESSION_LZ4: Compression
COMPRESSION_ZSTD: Compression
TIMESTAMP_TYPE_UNSPECIFIED: TimestampType
TIMESTAMP_TYPE_CREATE_TIME: TimestampType
TIMESTAMP_TYPE_LOG_APPEND_TIME: TimestampType
ROUTING_UNSPECIFIED: Routing
ROUTING_ANY_BROKER: Routing
ROUTING_LEADER_ONLY: Routing
ROUTING_ANY_RECENT_BROKER: Routing
ISOLATION_LEVEL_UNSPECIFIED: IsolationLevel
ISOLATION_LEVEL_READ_UNCOMMITTED: IsolationLevel
ISOLATION_LEVEL_READ_COMMITTED: IsolationLevel
DATA_FORM_UNSPECIFIED: DataForm
DATA_FORM_PAYLOAD: DataForm
DATA_FORM_JSON: DataForm

class Error(_message.Message):
    __slots__ = ("code", "message", "field", "retriable", "not_leader", "offset_range", "coordinator", "record_index", "end_offset", "may_fit_later")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    RETRIABLE_FIELD_NUMBER: _ClassVar[int]
    NOT_LEADER_FIELD_NUMBER: _ClassVar[int]
    OFFSET_RANGE_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_FIELD_NUMBER: _ClassVar[int]
    RECORD_INDEX_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    MAY_FIT_LATER_FIELD_NUMBER: _ClassVar[int]
    code: ErrorCode
    message: str
    field: str
    retriable: bool
    not_leader: NotLeader
    offset_range: OffsetRange
    coordinator: GroupCoordinator
    record_index: int
    end_offset: int
    may_fit_later: bool
    def __init__(self, code: _Optional[_Union[ErrorCode, str]] = ..., message: _Optional[str] = ..., field: _Optional[str] = ..., retriable: _Optional[bool] = ..., not_leader: _Optional[_Union[NotLeader, _Mapping]] = ..., offset_range: _Optional[_Union[OffsetRange, _Mapping]] = ..., coordinator: _Optional[_Union[GroupCoordinator, _Mapping]] = ..., record_index: _Optional[int] = ..., end_offset: _Optional[int] = ..., may_fit_later: _Optional[bool] = ...) -> None: ...

class FailedItems(_message.Message):
    __slots__ = ("failures",)
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    failures: _containers.RepeatedCompositeFieldContainer[ItemFailure]
    def __init__(self, failures: _Optional[_Iterable[_Union[ItemFailure, _Mapping]]] = ...) -> None: ...

class ItemFailure(_message.Message):
    __slots__ = ("error", "items")
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    error: Error
    items: bytes
    def __init__(self, error: _Optional[_Union[Error, _Mapping]] = ..., items: _Optional[bytes] = ...) -> None: ...

class NotLeader(_message.Message):
    __slots__ = ("leader_id", "endpoint", "leader_epoch")
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    leader_id: int
    endpoint: str
    leader_epoch: int
    def __init__(self, leader_id: _Optional[int] = ..., endpoint: _Optional[str] = ..., leader_epoch: _Optional[int] = ...) -> None: ...

class GroupCoordinator(_message.Message):
    __slots__ = ("coordinator_id", "endpoint")
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    coordinator_id: int
    endpoint: str
    def __init__(self, coordinator_id: _Optional[int] = ..., endpoint: _Optional[str] = ...) -> None: ...

class OffsetRange(_message.Message):
    __slots__ = ("requested", "log_start_offset", "high_watermark", "parted_at")
    REQUESTED_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    PARTED_AT_FIELD_NUMBER: _ClassVar[int]
    requested: int
    log_start_offset: int
    high_watermark: int
    parted_at: int
    def __init__(self, requested: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., parted_at: _Optional[int] = ...) -> None: ...

class Header(_message.Message):
    __slots__ = ("key", "value", "raw_key")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    RAW_KEY_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: bytes
    raw_key: bytes
    def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ..., raw_key: _Optional[bytes] = ...) -> None: ...

class Record(_message.Message):
    __slots__ = ("key", "value", "headers", "timestamp_ms", "offset", "timestamp_type", "key_schema", "value_schema")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_TYPE_FIELD_NUMBER: _ClassVar[int]
    KEY_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    VALUE_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    headers: _containers.RepeatedCompositeFieldContainer[Header]
    timestamp_ms: int
    offset: int
    timestamp_type: TimestampType
    key_schema: DataSchema
    value_schema: DataSchema
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., headers: _Optional[_Iterable[_Union[Header, _Mapping]]] = ..., timestamp_ms: _Optional[int] = ..., offset: _Optional[int] = ..., timestamp_type: _Optional[_Union[TimestampType, str]] = ..., key_schema: _Optional[_Union[DataSchema, _Mapping]] = ..., value_schema: _Optional[_Union[DataSchema, _Mapping]] = ...) -> None: ...

class Encoding(_message.Message):
    __slots__ = ("form", "subject", "version", "message", "avro_base64")
    FORM_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    AVRO_BASE64_FIELD_NUMBER: _ClassVar[int]
    form: DataForm
    subject: str
    version: int
    message: str
    avro_base64: bool
    def __init__(self, form: _Optional[_Union[DataForm, str]] = ..., subject: _Optional[str] = ..., version: _Optional[int] = ..., message: _Optional[str] = ..., avro_base64: _Optional[bool] = ...) -> None: ...

class Decoding(_message.Message):
    __slots__ = ("key", "value", "iso_times", "key_reader_schema", "value_reader_schema", "avro_as_written")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ISO_TIMES_FIELD_NUMBER: _ClassVar[int]
    KEY_READER_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    VALUE_READER_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    AVRO_AS_WRITTEN_FIELD_NUMBER: _ClassVar[int]
    key: DataForm
    value: DataForm
    iso_times: bool
    key_reader_schema: str
    value_reader_schema: str
    avro_as_written: bool
    def __init__(self, key: _Optional[_Union[DataForm, str]] = ..., value: _Optional[_Union[DataForm, str]] = ..., iso_times: _Optional[bool] = ..., key_reader_schema: _Optional[str] = ..., value_reader_schema: _Optional[str] = ..., avro_as_written: _Optional[bool] = ...) -> None: ...

class DataSchema(_message.Message):
    __slots__ = ("id", "message", "problem", "form")
    ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    FORM_FIELD_NUMBER: _ClassVar[int]
    id: int
    message: str
    problem: str
    form: DataForm
    def __init__(self, id: _Optional[int] = ..., message: _Optional[str] = ..., problem: _Optional[str] = ..., form: _Optional[_Union[DataForm, str]] = ...) -> None: ...

class RecordSet(_message.Message):
    __slots__ = ("records",)
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Record]
    def __init__(self, records: _Optional[_Iterable[_Union[Record, _Mapping]]] = ...) -> None: ...
