from thalweg.v1 import common_pb2 as _common_pb2
from thalweg.v1 import trace_pb2 as _trace_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Acks(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACKS_UNSPECIFIED: _ClassVar[Acks]
    ACKS_NONE: _ClassVar[Acks]
    ACKS_LEADER: _ClassVar[Acks]
    ACKS_ALL: _ClassVar[Acks]
ACKS_UNSPECIFIED: Acks
ACKS_NONE: Acks
ACKS_LEADER: Acks
ACKS_ALL: Acks

class ProduceRequest(_message.Message):
    __slots__ = ("topic", "partition", "records", "record_batch", "acks", "timeout_ms", "compression", "routing", "producer", "transactional_id", "topic_id", "delay", "expected_offset", "write_id", "positions_optional", "records_to_encode")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BATCH_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    COMPRESSION_FIELD_NUMBER: _ClassVar[int]
    ROUTING_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    WRITE_ID_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    RECORDS_TO_ENCODE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    records: _common_pb2.RecordSet
    record_batch: bytes
    acks: Acks
    timeout_ms: int
    compression: _common_pb2.Compression
    routing: _common_pb2.Routing
    producer: ProducerSequence
    transactional_id: str
    topic_id: bytes
    delay: Delay
    expected_offset: int
    write_id: str
    positions_optional: bool
    records_to_encode: RecordsToEncode
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., records: _Optional[_Union[_common_pb2.RecordSet, _Mapping]] = ..., record_batch: _Optional[bytes] = ..., acks: _Optional[_Union[Acks, str]] = ..., timeout_ms: _Optional[int] = ..., compression: _Optional[_Union[_common_pb2.Compression, str]] = ..., routing: _Optional[_Union[_common_pb2.Routing, str]] = ..., producer: _Optional[_Union[ProducerSequence, _Mapping]] = ..., transactional_id: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., delay: _Optional[_Union[Delay, _Mapping]] = ..., expected_offset: _Optional[int] = ..., write_id: _Optional[str] = ..., positions_optional: _Optional[bool] = ..., records_to_encode: _Optional[_Union[RecordsToEncode, _Mapping]] = ...) -> None: ...

class RecordsToEncode(_message.Message):
    __slots__ = ("records", "key_encoding", "value_encoding")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    KEY_ENCODING_FIELD_NUMBER: _ClassVar[int]
    VALUE_ENCODING_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_common_pb2.Record]
    key_encoding: _common_pb2.Encoding
    value_encoding: _common_pb2.Encoding
    def __init__(self, records: _Optional[_Iterable[_Union[_common_pb2.Record, _Mapping]]] = ..., key_encoding: _Optional[_Union[_common_pb2.Encoding, _Mapping]] = ..., value_encoding: _Optional[_Union[_common_pb2.Encoding, _Mapping]] = ...) -> None: ...

class Delay(_message.Message):
    __slots__ = ("after_ms", "at_ms", "id", "replace")
    AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    after_ms: int
    at_ms: int
    id: str
    replace: bool
    def __init__(self, after_ms: _Optional[int] = ..., at_ms: _Optional[int] = ..., id: _Optional[str] = ..., replace: _Optional[bool] = ...) -> None: ...

class ProducerSequence(_message.Message):
    __slots__ = ("producer_id", "producer_epoch", "sequence")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    sequence: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., sequence: _Optional[int] = ...) -> None: ...

class ProduceResponse(_message.Message):
    __slots__ = ("results", "positions", "delay_ids")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    DELAY_IDS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[ProduceResult]
    positions: _containers.RepeatedCompositeFieldContainer[RecordPosition]
    delay_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, results: _Optional[_Iterable[_Union[ProduceResult, _Mapping]]] = ..., positions: _Optional[_Iterable[_Union[RecordPosition, _Mapping]]] = ..., delay_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class ProduceResult(_message.Message):
    __slots__ = ("partition", "base_offset", "last_offset", "log_append_time_ms", "log_start_offset", "duplicate", "durability", "error", "delay_id_prefix", "repeats")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BASE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_APPEND_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    DELAY_ID_PREFIX_FIELD_NUMBER: _ClassVar[int]
    REPEATS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    base_offset: int
    last_offset: int
    log_append_time_ms: int
    log_start_offset: int
    duplicate: bool
    durability: Durability
    error: _common_pb2.Error
    delay_id_prefix: str
    repeats: _containers.RepeatedCompositeFieldContainer[Repeat]
    def __init__(self, partition: _Optional[int] = ..., base_offset: _Optional[int] = ..., last_offset: _Optional[int] = ..., log_append_time_ms: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., duplicate: _Optional[bool] = ..., durability: _Optional[_Union[Durability, _Mapping]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., delay_id_prefix: _Optional[str] = ..., repeats: _Optional[_Iterable[_Union[Repeat, _Mapping]]] = ...) -> None: ...

class Repeat(_message.Message):
    __slots__ = ("index", "offset")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    index: int
    offset: int
    def __init__(self, index: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class Durability(_message.Message):
    __slots__ = ("replicas", "fsynced", "leader_epoch")
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    FSYNCED_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    replicas: int
    fsynced: bool
    leader_epoch: int
    def __init__(self, replicas: _Optional[int] = ..., fsynced: _Optional[bool] = ..., leader_epoch: _Optional[int] = ...) -> None: ...

class RecordPosition(_message.Message):
    __slots__ = ("partition", "offset", "repeat")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    REPEAT_FIELD_NUMBER: _ClassVar[int]
    partition: int
    offset: int
    repeat: bool
    def __init__(self, partition: _Optional[int] = ..., offset: _Optional[int] = ..., repeat: _Optional[bool] = ...) -> None: ...

class ProduceStreamRequest(_message.Message):
    __slots__ = ("correlation_id", "produce", "trace_context", "commit")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCE_FIELD_NUMBER: _ClassVar[int]
    TRACE_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    produce: ProduceRequest
    trace_context: _trace_pb2.TraceContext
    commit: ProduceStreamCommit
    def __init__(self, correlation_id: _Optional[int] = ..., produce: _Optional[_Union[ProduceRequest, _Mapping]] = ..., trace_context: _Optional[_Union[_trace_pb2.TraceContext, _Mapping]] = ..., commit: _Optional[_Union[ProduceStreamCommit, _Mapping]] = ...) -> None: ...

class ProduceStreamCommit(_message.Message):
    __slots__ = ("transactional_id", "producer_id", "producer_epoch", "next_transaction_follows")
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    NEXT_TRANSACTION_FOLLOWS_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    producer_id: int
    producer_epoch: int
    next_transaction_follows: bool
    def __init__(self, transactional_id: _Optional[str] = ..., producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., next_transaction_follows: _Optional[bool] = ...) -> None: ...

class ProduceStreamResponse(_message.Message):
    __slots__ = ("opened", "ack")
    OPENED_FIELD_NUMBER: _ClassVar[int]
    ACK_FIELD_NUMBER: _ClassVar[int]
    opened: ProduceStreamOpened
    ack: ProduceStreamAck
    def __init__(self, opened: _Optional[_Union[ProduceStreamOpened, _Mapping]] = ..., ack: _Optional[_Union[ProduceStreamAck, _Mapping]] = ...) -> None: ...

class ProduceStreamOpened(_message.Message):
    __slots__ = ("max_in_flight_bytes", "max_request_bytes", "accepts_commits", "accepts_next_transaction", "accepts_delays_and_conditions", "accepts_message_ids")
    MAX_IN_FLIGHT_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_REQUEST_BYTES_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_COMMITS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_NEXT_TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_DELAYS_AND_CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_MESSAGE_IDS_FIELD_NUMBER: _ClassVar[int]
    max_in_flight_bytes: int
    max_request_bytes: int
    accepts_commits: bool
    accepts_next_transaction: bool
    accepts_delays_and_conditions: bool
    accepts_message_ids: bool
    def __init__(self, max_in_flight_bytes: _Optional[int] = ..., max_request_bytes: _Optional[int] = ..., accepts_commits: _Optional[bool] = ..., accepts_next_transaction: _Optional[bool] = ..., accepts_delays_and_conditions: _Optional[bool] = ..., accepts_message_ids: _Optional[bool] = ...) -> None: ...

class ProduceStreamAck(_message.Message):
    __slots__ = ("correlation_id", "response", "error", "next_transaction", "partial_response")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    NEXT_TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_RESPONSE_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    response: ProduceResponse
    error: _common_pb2.Error
    next_transaction: InitProducerResponse
    partial_response: ProduceResponse
    def __init__(self, correlation_id: _Optional[int] = ..., response: _Optional[_Union[ProduceResponse, _Mapping]] = ..., error: _Optional[_Union[_common_pb2.Error, _Mapping]] = ..., next_transaction: _Optional[_Union[InitProducerResponse, _Mapping]] = ..., partial_response: _Optional[_Union[ProduceResponse, _Mapping]] = ...) -> None: ...

class InitProducerRequest(_message.Message):
    __slots__ = ("producer_id", "producer_epoch", "transactional_id", "transaction_timeout_ms")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    transactional_id: str
    transaction_timeout_ms: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., transactional_id: _Optional[str] = ..., transaction_timeout_ms: _Optional[int] = ...) -> None: ...

class InitProducerResponse(_message.Message):
    __slots__ = ("producer_id", "producer_epoch")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ...) -> None: ...
