from thalweg.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DescribeDelaysRequest(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    def __init__(self, topic: _Optional[str] = ...) -> None: ...

class DescribeDelaysResponse(_message.Message):
    __slots__ = ("topics", "has_message_ids")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    HAS_MESSAGE_IDS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[TopicDelays]
    has_message_ids: bool
    def __init__(self, topics: _Optional[_Iterable[_Union[TopicDelays, _Mapping]]] = ..., has_message_ids: _Optional[bool] = ...) -> None: ...

class TopicDelays(_message.Message):
    __slots__ = ("topic", "records", "bytes", "next_due_ms", "lateness_ms", "undeliverable_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    NEXT_DUE_MS_FIELD_NUMBER: _ClassVar[int]
    LATENESS_MS_FIELD_NUMBER: _ClassVar[int]
    UNDELIVERABLE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    records: int
    bytes: int
    next_due_ms: int
    lateness_ms: int
    undeliverable_records: int
    def __init__(self, topic: _Optional[str] = ..., records: _Optional[int] = ..., bytes: _Optional[int] = ..., next_due_ms: _Optional[int] = ..., lateness_ms: _Optional[int] = ..., undeliverable_records: _Optional[int] = ...) -> None: ...

class ListDelayedRecordsRequest(_message.Message):
    __slots__ = ("topic", "partition", "id", "limit", "page_token")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    id: str
    limit: int
    page_token: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., id: _Optional[str] = ..., limit: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListDelayedRecordsResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[DelayedRecord]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[DelayedRecord, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class DelayedRecord(_message.Message):
    __slots__ = ("id", "partition", "due_ms", "stored_ms", "record", "undeliverable")
    ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    STORED_MS_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    UNDELIVERABLE_FIELD_NUMBER: _ClassVar[int]
    id: str
    partition: int
    due_ms: int
    stored_ms: int
    record: _common_pb2.Record
    undeliverable: bool
    def __init__(self, id: _Optional[str] = ..., partition: _Optional[int] = ..., due_ms: _Optional[int] = ..., stored_ms: _Optional[int] = ..., record: _Optional[_Union[_common_pb2.Record, _Mapping]] = ..., undeliverable: _Optional[bool] = ...) -> None: ...

class CancelDelayedRecordsRequest(_message.Message):
    __slots__ = ("topic", "ids", "all", "undeliverable", "partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    UNDELIVERABLE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    ids: _containers.RepeatedScalarFieldContainer[str]
    all: bool
    undeliverable: bool
    partition: int
    def __init__(self, topic: _Optional[str] = ..., ids: _Optional[_Iterable[str]] = ..., all: _Optional[bool] = ..., undeliverable: _Optional[bool] = ..., partition: _Optional[int] = ...) -> None: ...

class CancelDelayedRecordsResponse(_message.Message):
    __slots__ = ("cancelled", "too_late", "missing_ids", "error")
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    TOO_LATE_FIELD_NUMBER: _ClassVar[int]
    MISSING_IDS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    cancelled: int
    too_late: int
    missing_ids: _containers.RepeatedScalarFieldContainer[str]
    error: _common_pb2.Error
    def __init__(self, cancelled: _Optional[int] = ..., too_late: _Optional[int] = ..., missing_ids: _Optional[_Iterable[str]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...

class RescheduleDelayedRecordsRequest(_message.Message):
    __slots__ = ("topic", "ids", "partition", "after_ms", "at_ms")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    ids: _containers.RepeatedScalarFieldContainer[str]
    partition: int
    after_ms: int
    at_ms: int
    def __init__(self, topic: _Optional[str] = ..., ids: _Optional[_Iterable[str]] = ..., partition: _Optional[int] = ..., after_ms: _Optional[int] = ..., at_ms: _Optional[int] = ...) -> None: ...

class RescheduleDelayedRecordsResponse(_message.Message):
    __slots__ = ("rescheduled", "too_late", "due_ms", "missing_ids", "error")
    RESCHEDULED_FIELD_NUMBER: _ClassVar[int]
    TOO_LATE_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    MISSING_IDS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    rescheduled: int
    too_late: int
    due_ms: int
    missing_ids: _containers.RepeatedScalarFieldContainer[str]
    error: _common_pb2.Error
    def __init__(self, rescheduled: _Optional[int] = ..., too_late: _Optional[int] = ..., due_ms: _Optional[int] = ..., missing_ids: _Optional[_Iterable[str]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ...) -> None: ...
