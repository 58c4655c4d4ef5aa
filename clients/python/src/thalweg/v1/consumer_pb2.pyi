from thalweg.v1 import common_pb2 as _common_pb2
from thalweg.v1 import schema_pb2 as _schema_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RecordFormat(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECORD_FORMAT_UNSPECIFIED: _ClassVar[RecordFormat]
    RECORD_FORMAT_RECORDS: _ClassVar[RecordFormat]
    RECORD_FORMAT_BATCHES: _ClassVar[RecordFormat]

class TailStart(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TAIL_START_UNSPECIFIED: _ClassVar[TailStart]
    TAIL_START_LATEST: _ClassVar[TailStart]
    TAIL_START_EARLIEST: _ClassVar[TailStart]
    TAIL_START_OFFSET: _ClassVar[TailStart]
    TAIL_START_TIMESTAMP: _ClassVar[TailStart]

class OffsetSpec(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OFFSET_SPEC_UNSPECIFIED: _ClassVar[OffsetSpec]
    OFFSET_SPEC_LATEST: _ClassVar[OffsetSpec]
    OFFSET_SPEC_EARLIEST: _ClassVar[OffsetSpec]
    OFFSET_SPEC_TIMESTAMP: _ClassVar[OffsetSpec]
    OFFSET_SPEC_MAX_TIMESTAMP: _ClassVar[OffsetSpec]
    OFFSET_SPEC_NEXT_RECORD: _ClassVar[OffsetSpec]
    OFFSET_SPEC_EARLIEST_LOCAL: _ClassVar[OffsetSpec]
    OFFSET_SPEC_UPLOADED_END: _ClassVar[OffsetSpec]

class RecordOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECORD_OUTCOME_UNSPECIFIED: _ClassVar[RecordOutcome]
    RECORD_OUTCOME_COMMITTED: _ClassVar[RecordOutcome]
    RECORD_OUTCOME_ABORTED: _ClassVar[RecordOutcome]
    RECORD_OUTCOME_PENDING: _ClassVar[RecordOutcome]
RECORD_FORMAT_UNSPECIFIED: RecordFormat
RECORD_FORMAT_RECORDS: RecordFormat
RECORD_FORMAT_BATCHES: RecordFormat
TAIL_START_UNSPECIFIED: TailStart
TAIL_START_LATEST: TailStart
TAIL_START_EARLIEST: TailStart
TAIL_START_OFFSET: TailStart
TAIL_START_TIMESTAMP: TailStart
OFFSET_SPEC_UNSPECIFIED: OffsetSpec
OFFSET_SPEC_LATEST: OffsetSpec
OFFSET_SPEC_EARLIEST: OffsetSpec
OFFSET_SPEC_TIMESTAMP: OffsetSpec
OFFSET_SPEC_MAX_TIMESTAMP: OffsetSpec
OFFSET_SPEC_NEXT_RECORD: OffsetSpec
OFFSET_SPEC_EARLIEST_LOCAL: OffsetSpec
OFFSET_SPEC_UPLOADED_END: OffsetSpec
RECORD_OUTCOME_UNSPECIFIED: RecordOutcome
RECORD_OUTCOME_COMMITTED: RecordOutcome
RECORD_OUTCOME_ABORTED: RecordOutcome
RECORD_OUTCOME_PENDING: RecordOutcome

class FetchRequest(_message.Message):
    __slots__ = ("partitions", "min_bytes", "max_wait_ms", "max_bytes", "isolation_level", "format", "routing", "rack", "with_redriven_jobs", "filter", "decoding")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    MIN_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    ROUTING_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    WITH_REDRIVEN_JOBS_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    DECODING_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[FetchPartition]
    min_bytes: int
    max_wait_ms: int
    max_bytes: int
    isolation_level: _common_pb2.IsolationLevel
    format: RecordFormat
    routing: _common_pb2.Routing
    rack: str
    with_redriven_jobs: bool
    filter: str
    decoding: _common_pb2.Decoding
    def __init__(self, partitions: _Optional[_Iterable[_Union[FetchPartition, _Mapping]]] = ..., min_bytes: _Optional[int] = ..., max_wait_ms: _Optional[int] = ..., max_bytes: _Optional[int] = ..., isolation_level: _Optional[_Union[_common_pb2.IsolationLevel, str]] = ..., format: _Optional[_Union[RecordFormat, str]] = ..., routing: _Optional[_Union[_common_pb2.Routing, str]] = ..., rack: _Optional[str] = ..., with_redriven_jobs: _Optional[bool] = ..., filter: _Optional[str] = ..., decoding: _Optional[_Union[_common_pb2.Decoding, _Mapping]] = ...) -> None: ...

class FetchPartition(_message.Message):
    __slots__ = ("topic", "partition", "offset", "max_bytes", "current_leader_epoch", "last_leader_epoch", "topic_id", "accepts_follower")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    CURRENT_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    LAST_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_FOLLOWER_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    max_bytes: int
    current_leader_epoch: int
    last_leader_epoch: int
    topic_id: bytes
    accepts_follower: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., max_bytes: _Optional[int] = ..., current_leader_epoch: _Optional[int] = ..., last_leader_epoch: _Optional[int] = ..., topic_id: _Optional[bytes] = ..., accepts_follower: _Optional[bool] = ...) -> None: ...

class FetchResponse(_message.Message):
    __slots__ = ("partitions", "is_filtered")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    IS_FILTERED_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionData]
    is_filtered: bool
    def __init__(self, partitions: _Optional[_Iterable[_Union[PartitionData, _Mapping]]] = ..., is_filtered: _Optional[bool] = ...) -> None: ...

class PartitionData(_message.Message):
    __slots__ = ("topic", "partition", "next_offset", "high_watermark", "last_stable_offset", "log_start_offset", "tag", "error", "records", "record_batches", "last_leader_epoch", "skipped", "lost")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LAST_STABLE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BATCHES_FIELD_NUMBER: _ClassVar[int]
    LAST_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    next_offset: int
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    tag: int
    error: _common_pb2.Error
    records: _common_pb2.RecordSet
    record_batches: bytes
    last_leader_epoch: int
    skipped: SkippedRecords
    lost: _containers.RepeatedCompositeFieldContainer[SkippedRecords]
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., next_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., last_stable_offset: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., tag: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., records: _Optional[_Union[_common_pb2.RecordSet, _Mapping]] = ..., record_batches: _Optional[bytes] = ..., last_leader_epoch: _Optional[int] = ..., skipped: _Optional[_Union[SkippedRecords, _Mapping]] = ..., lost: _Optional[_Iterable[_Union[SkippedRecords, _Mapping]]] = ...) -> None: ...

class SkippedRecords(_message.Message):
    __slots__ = ("topic", "partition", "first_offset", "next_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first_offset: int
    next_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ...) -> None: ...

class FetchStreamRequest(_message.Message):
    __slots__ = ("start", "assign", "unassign", "credit")
    START_FIELD_NUMBER: _ClassVar[int]
    ASSIGN_FIELD_NUMBER: _ClassVar[int]
    UNASSIGN_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    start: FetchStreamStart
    assign: FetchStreamAssign
    unassign: FetchStreamUnassign
    credit: FetchStreamCredit
    def __init__(self, start: _Optional[_Union[FetchStreamStart, _Mapping]] = ..., assign: _Optional[_Union[FetchStreamAssign, _Mapping]] = ..., unassign: _Optional[_Union[FetchStreamUnassign, _Mapping]] = ..., credit: _Optional[_Union[FetchStreamCredit, _Mapping]] = ...) -> None: ...

class FetchStreamStart(_message.Message):
    __slots__ = ("format", "isolation_level", "max_chunk_bytes", "routing", "report_failures", "offsets_only")
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    MAX_CHUNK_BYTES_FIELD_NUMBER: _ClassVar[int]
    ROUTING_FIELD_NUMBER: _ClassVar[int]
    REPORT_FAILURES_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_ONLY_FIELD_NUMBER: _ClassVar[int]
    format: RecordFormat
    isolation_level: _common_pb2.IsolationLevel
    max_chunk_bytes: int
    routing: _common_pb2.Routing
    report_failures: bool
    offsets_only: bool
    def __init__(self, format: _Optional[_Union[RecordFormat, str]] = ..., isolation_level: _Optional[_Union[_common_pb2.IsolationLevel, str]] = ..., max_chunk_bytes: _Optional[int] = ..., routing: _Optional[_Union[_common_pb2.Routing, str]] = ..., report_failures: _Optional[bool] = ..., offsets_only: _Optional[bool] = ...) -> None: ...

class FetchStreamAssign(_message.Message):
    __slots__ = ("partitions", "rack")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[FetchStreamPartition]
    rack: str
    def __init__(self, partitions: _Optional[_Iterable[_Union[FetchStreamPartition, _Mapping]]] = ..., rack: _Optional[str] = ...) -> None: ...

class FetchStreamPartition(_message.Message):
    __slots__ = ("topic", "partition", "offset", "tag", "last_leader_epoch", "topic_id", "accepts_follower")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    LAST_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_FOLLOWER_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    tag: int
    last_leader_epoch: int
    topic_id: bytes
    accepts_follower: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., tag: _Optional[int] = ..., last_leader_epoch: _Optional[int] = ..., topic_id: _Optional[bytes] = ..., accepts_follower: _Optional[bool] = ...) -> None: ...

class FetchStreamUnassign(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[UnassignedPartition]
    def __init__(self, partitions: _Optional[_Iterable[_Union[UnassignedPartition, _Mapping]]] = ...) -> None: ...

class UnassignedPartition(_message.Message):
    __slots__ = ("topic", "partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ...) -> None: ...

class FetchStreamCredit(_message.Message):
    __slots__ = ("bytes", "records")
    BYTES_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    records: int
    def __init__(self, bytes: _Optional[int] = ..., records: _Optional[int] = ...) -> None: ...

class FetchStreamResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: PartitionData
    def __init__(self, data: _Optional[_Union[PartitionData, _Mapping]] = ...) -> None: ...

class TailRequest(_message.Message):
    __slots__ = ("topic", "partitions", "start", "offset", "timestamp_ms", "max_records", "until_end", "isolation_level", "position", "report_position", "filter", "decode", "iso_times", "decoding")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_END_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    REPORT_POSITION_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    DECODE_FIELD_NUMBER: _ClassVar[int]
    ISO_TIMES_FIELD_NUMBER: _ClassVar[int]
    DECODING_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    start: TailStart
    offset: int
    timestamp_ms: int
    max_records: int
    until_end: bool
    isolation_level: _common_pb2.IsolationLevel
    position: TailPosition
    report_position: bool
    filter: str
    decode: bool
    iso_times: bool
    decoding: _common_pb2.Decoding
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., start: _Optional[_Union[TailStart, str]] = ..., offset: _Optional[int] = ..., timestamp_ms: _Optional[int] = ..., max_records: _Optional[int] = ..., until_end: _Optional[bool] = ..., isolation_level: _Optional[_Union[_common_pb2.IsolationLevel, str]] = ..., position: _Optional[_Union[TailPosition, _Mapping]] = ..., report_position: _Optional[bool] = ..., filter: _Optional[str] = ..., decode: _Optional[bool] = ..., iso_times: _Optional[bool] = ..., decoding: _Optional[_Union[_common_pb2.Decoding, _Mapping]] = ...) -> None: ...

class TailPosition(_message.Message):
    __slots__ = ("offsets", "topic_id")
    class OffsetsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    offsets: _containers.ScalarMap[int, int]
    topic_id: bytes
    def __init__(self, offsets: _Optional[_Mapping[int, int]] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class TailResponse(_message.Message):
    __slots__ = ("partition", "records", "high_watermark", "skipped", "position", "next_offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    records: _containers.RepeatedCompositeFieldContainer[_common_pb2.Record]
    high_watermark: int
    skipped: SkippedRecords
    position: TailPosition
    next_offset: int
    def __init__(self, partition: _Optional[int] = ..., records: _Optional[_Iterable[_Union[_common_pb2.Record, _Mapping]]] = ..., high_watermark: _Optional[int] = ..., skipped: _Optional[_Union[SkippedRecords, _Mapping]] = ..., position: _Optional[_Union[TailPosition, _Mapping]] = ..., next_offset: _Optional[int] = ...) -> None: ...

class ListOffsetsRequest(_message.Message):
    __slots__ = ("partitions", "isolation_level", "routing")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    ROUTING_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[ListOffsetsPartition]
    isolation_level: _common_pb2.IsolationLevel
    routing: _common_pb2.Routing
    def __init__(self, partitions: _Optional[_Iterable[_Union[ListOffsetsPartition, _Mapping]]] = ..., isolation_level: _Optional[_Union[_common_pb2.IsolationLevel, str]] = ..., routing: _Optional[_Union[_common_pb2.Routing, str]] = ...) -> None: ...

class ListOffsetsPartition(_message.Message):
    __slots__ = ("topic", "partition", "spec", "timestamp_ms", "min_leader_epoch", "topic_id", "from_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    MIN_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    spec: OffsetSpec
    timestamp_ms: int
    min_leader_epoch: int
    topic_id: bytes
    from_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., spec: _Optional[_Union[OffsetSpec, str]] = ..., timestamp_ms: _Optional[int] = ..., min_leader_epoch: _Optional[int] = ..., topic_id: _Optional[bytes] = ..., from_offset: _Optional[int] = ...) -> None: ...

class ListOffsetsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[ListOffsetsResult]
    def __init__(self, results: _Optional[_Iterable[_Union[ListOffsetsResult, _Mapping]]] = ...) -> None: ...

class ListOffsetsResult(_message.Message):
    __slots__ = ("topic", "partition", "offset", "timestamp_ms", "leader_epoch", "error", "log_start_offset", "log_bytes", "total_bytes", "acknowledged_end_offset", "has_deleted_message_ids")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HAS_DELETED_MESSAGE_IDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    leader_epoch: int
    error: _common_pb2.Error
    log_start_offset: int
    log_bytes: int
    total_bytes: int
    acknowledged_end_offset: int
    has_deleted_message_ids: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., timestamp_ms: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., log_start_offset: _Optional[int] = ..., log_bytes: _Optional[int] = ..., total_bytes: _Optional[int] = ..., acknowledged_end_offset: _Optional[int] = ..., has_deleted_message_ids: _Optional[bool] = ...) -> None: ...

class SearchRequest(_message.Message):
    __slots__ = ("topic", "topic_id", "ranges", "filter", "backwards", "isolation_level", "max_records", "max_bytes", "max_searched_bytes", "max_time_ms", "decode", "iso_times")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    BACKWARDS_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_SEARCHED_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    DECODE_FIELD_NUMBER: _ClassVar[int]
    ISO_TIMES_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: bytes
    ranges: _containers.RepeatedCompositeFieldContainer[SearchRange]
    filter: str
    backwards: bool
    isolation_level: _common_pb2.IsolationLevel
    max_records: int
    max_bytes: int
    max_searched_bytes: int
    max_time_ms: int
    decode: bool
    iso_times: bool
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., ranges: _Optional[_Iterable[_Union[SearchRange, _Mapping]]] = ..., filter: _Optional[str] = ..., backwards: _Optional[bool] = ..., isolation_level: _Optional[_Union[_common_pb2.IsolationLevel, str]] = ..., max_records: _Optional[int] = ..., max_bytes: _Optional[int] = ..., max_searched_bytes: _Optional[int] = ..., max_time_ms: _Optional[int] = ..., decode: _Optional[bool] = ..., iso_times: _Optional[bool] = ...) -> None: ...

class SearchRange(_message.Message):
    __slots__ = ("partition", "first_offset", "end_offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    first_offset: int
    end_offset: int
    def __init__(self, partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., end_offset: _Optional[int] = ...) -> None: ...

class SearchResponse(_message.Message):
    __slots__ = ("results", "searched_bytes")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    SEARCHED_BYTES_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[SearchResult]
    searched_bytes: int
    def __init__(self, results: _Optional[_Iterable[_Union[SearchResult, _Mapping]]] = ..., searched_bytes: _Optional[int] = ...) -> None: ...

class SearchResult(_message.Message):
    __slots__ = ("records", "rest", "end_offset", "reached_timestamp_ms", "deleted_offsets", "error", "undecoded", "lost_offsets")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    REST_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    REACHED_TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    DELETED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    UNDECODED_FIELD_NUMBER: _ClassVar[int]
    LOST_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[FoundRecord]
    rest: SearchRange
    end_offset: int
    reached_timestamp_ms: int
    deleted_offsets: int
    error: _common_pb2.Error
    undecoded: UndecodedRecord
    lost_offsets: int
    def __init__(self, records: _Optional[_Iterable[_Union[FoundRecord, _Mapping]]] = ..., rest: _Optional[_Union[SearchRange, _Mapping]] = ..., end_offset: _Optional[int] = ..., reached_timestamp_ms: _Optional[int] = ..., deleted_offsets: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., undecoded: _Optional[_Union[UndecodedRecord, _Mapping]] = ..., lost_offsets: _Optional[int] = ...) -> None: ...

class UndecodedRecord(_message.Message):
    __slots__ = ("offset", "problem")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    offset: int
    problem: str
    def __init__(self, offset: _Optional[int] = ..., problem: _Optional[str] = ...) -> None: ...

class FoundRecord(_message.Message):
    __slots__ = ("record", "outcome", "decoded")
    RECORD_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    DECODED_FIELD_NUMBER: _ClassVar[int]
    record: _common_pb2.Record
    outcome: RecordOutcome
    decoded: _schema_pb2.DecodedRecord
    def __init__(self, record: _Optional[_Union[_common_pb2.Record, _Mapping]] = ..., outcome: _Optional[_Union[RecordOutcome, str]] = ..., decoded: _Optional[_Union[_schema_pb2.DecodedRecord, _Mapping]] = ...) -> None: ...
