"""Records, and their conversion from and to the messages of the API."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypedDict

from opentelemetry import trace
from opentelemetry.context import Context, get_current

from ._errors import Error
from ._propagation import extract, missing_headers
from .v1 import common_pb2, consumer_pb2, delay_pb2, queue_pb2

Data = bytes | str | None
"""A key or a value to write. Text is encoded as UTF-8. None is null, which differs from an empty value."""
Headers = Mapping[str, Data] | Iterable[tuple[str, Data]]
"""Headers to write. A list of pairs may repeat a name."""

_MAX_ID_BYTES = 249
# Milliseconds before March 1973 can only be meant as seconds, and those after the year 9999 as a smaller unit.
_FIRST_TIME_MS, _LAST_TIME_MS = 100_000_000_000, 253_402_300_799_999


class Message(NamedTuple):
    """A record for `send_all` that has more than a value."""

    value: Data
    key: Data = None
    headers: Headers = ()
    timestamp_ms: int | None = None


class _Place(NamedTuple):
    partition: int
    offset: int


class Position(_Place):
    """The `partition` and the `offset` of a written record, as a named tuple.

    The offset is -1 if the record is delayed, or if the broker recognised a retry but forgot its offset.
    """

    delay_id: str | None = None
    """The id of a delayed record. It is no item of the tuple."""
    repeat: bool = False
    """Whether the record was not stored because of its message id. The offset is then that of the first record."""


class Bookmark(TypedDict, total=False):
    """Where a read without a group resumes. Begin with an empty one: the read fills it. It can be stored as JSON."""

    topic_id: str
    """The `id` of the `Topic`."""
    offsets: dict[str, int]
    """The next offset of each partition. A partition that was added later starts at 0."""
    epochs: dict[str, int]
    """The leader epoch of each offset. It shows whether other records have replaced those that were read."""


class TopicPartition(NamedTuple):
    """A partition of a topic."""

    topic: str
    partition: int


@dataclass(slots=True)
class Record:
    """A record that was read."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    """Milliseconds since the Unix epoch."""
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]

    def text(self) -> str:
        """Returns the value as UTF-8 text. A null value is empty."""
        return (self.value or b"").decode()

    def json(self) -> Any:
        """Parses the value as JSON. A null value is None."""
        return None if self.value is None else json.loads(self.value)

    def header(self, name: str) -> bytes | None:
        """Returns the value of the last header with this name."""
        return dict(self.headers).get(name)

    def trace_context(self) -> Context:
        """Returns the OpenTelemetry context in which the record was sent. Handlers continue it, or link to it."""
        return extract(self.headers, Context())


@dataclass(slots=True)
class Job(Record):
    """A record of a queue, which is locked for this worker."""

    delivery_count: int
    """How often the record has been delivered, this time included."""
    is_last_delivery: bool
    """Whether the record is dead if this delivery fails."""
    timeout: float | None = None
    """The seconds from the delivery to the queue's job timeout. None if the queue has no job timeout."""
    _is_cancelled: bool = field(default=False, repr=False, compare=False)

    def raise_if_cancelled(self) -> None:
        """Raises `Error` after the job timeout, and if the lock is lost. A long handler should call it regularly."""
        if self._is_cancelled:
            raise Error("LOCK_LOST", "the job has timed out, or its lock is lost")


@dataclass(slots=True)
class DelayedRecord(Record):
    """A record that waits for its time. Its offset is -1."""

    delay_id: str
    due_ms: int
    """Milliseconds since the Unix epoch."""
    undeliverable: bool
    """Whether the topic that the record was written to is deleted."""


def to_messages(records: Iterable[Data | Message], key: Data, expected_offset: int) -> list[Message]:
    """Checks and converts the arguments of `send_all`. The headers of the result can be read more than once."""
    if isinstance(records, str | bytes | Message) or expected_offset is None:
        raise TypeError("send_all needs a list of records, and a number as expected_offset")
    messages = []
    for one in records:
        value, own_key, headers, timestamp_ms = one if isinstance(one, Message) else Message(one)
        headers = headers if isinstance(headers, Mapping) else list(headers)
        messages.append(Message(value, key if own_key is None else own_key, headers, timestamp_ms))
    if not messages:
        raise ValueError("send_all needs at least one record")
    return messages


def to_bytes(data: Data) -> bytes | None:
    """Encodes text, and refuses types that have no single encoding."""
    if data is None or isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"keys, values and headers must be bytes, str or None, not {type(data).__name__}")


def encode_id(name: str, given: str) -> bytes:
    """Checks and converts the id of a message or a delay."""
    if not isinstance(given, str):
        raise TypeError(f"{name} must be text, not {type(given).__name__}")
    encoded = given.encode()
    if not 1 <= len(encoded) <= _MAX_ID_BYTES:
        raise Error("INVALID_REQUEST", f"{name} must have 1 to {_MAX_ID_BYTES} bytes, not {len(encoded)}")
    return encoded


def check_time(name: str, time_ms: int) -> int:
    """Returns milliseconds since the Unix epoch. Refuses a time that can only be meant in another unit."""
    if 0 < time_ms < _FIRST_TIME_MS or time_ms > _LAST_TIME_MS:
        unit = "seconds" if time_ms < _FIRST_TIME_MS else "microseconds or nanoseconds"
        text = f"{name} is {time_ms} ms after 1970, which can only be meant as {unit}; give milliseconds"
        raise Error("INVALID_REQUEST", text)
    return time_ms


def encode_headers(headers: Headers, span: trace.Span | None) -> list[common_pb2.Header]:
    """Converts headers. Adds those of the current OpenTelemetry context, with the span, unless they are there."""
    encoded = []
    if headers:
        pairs = headers.items() if isinstance(headers, Mapping) else headers
        encoded = [common_pb2.Header(key=name, value=to_bytes(value)) for name, value in pairs]
    context = trace.set_span_in_context(span) if span else get_current()
    if not context:
        return encoded
    if span and encoded:
        _link(span, encoded)
    added = missing_headers(context, {header.key for header in encoded})
    return encoded + [common_pb2.Header(key=name, value=value.encode()) for name, value in added.items()]


def _link(span: trace.Span, headers: list[common_pb2.Header]) -> None:
    """Links the span of a send to the context that its record already has."""
    context = extract(((header.key, header.value) for header in headers), Context())
    creator = trace.get_current_span(context).get_span_context()
    if creator.is_valid:
        span.add_link(creator)


def encode(message: Message, span: trace.Span | None) -> common_pb2.Record:
    """Converts a record to write."""
    if message.timestamp_ms is not None:
        check_time("timestamp_ms", message.timestamp_ms)
    key, value, headers = to_bytes(message.key), to_bytes(message.value), encode_headers(message.headers, span)
    return common_pb2.Record(key=key, value=value, headers=headers, timestamp_ms=message.timestamp_ms)


def decode(data: consumer_pb2.PartitionData) -> list[Record]:
    """Converts the records of one partition."""
    return decode_records(data.topic, data.partition, data.records.records)


def decode_jobs(delivery: queue_pb2.Delivery) -> list[Job]:
    """Converts the records of one delivery."""
    timeout = delivery.timeout_ms / 1000 if delivery.HasField("timeout_ms") else None
    more = delivery.delivery_count, delivery.is_last_delivery, timeout
    return [
        Job(one.topic, one.partition, one.offset, one.timestamp_ms, one.key, one.value, one.headers, *more)
        for one in decode_records(delivery.topic, delivery.partition, delivery.records)
    ]


def decode_delayed(topic: str, delayed: delay_pb2.DelayedRecord) -> DelayedRecord:
    """Converts a record that waits."""
    [one] = decode_records(topic, delayed.partition, [delayed.record])
    more = delayed.id, delayed.due_ms, delayed.undeliverable
    return DelayedRecord(topic, one.partition, -1, one.timestamp_ms, one.key, one.value, one.headers, *more)


def decode_records(topic: str, partition: int, records: Iterable[common_pb2.Record]) -> list[Record]:
    """Converts records of one partition."""
    return [
        Record(
            topic,
            partition,
            one.offset,
            one.timestamp_ms,
            one.key if one.HasField("key") else None,
            one.value or (b"" if one.HasField("value") else None),
            tuple((h.key, h.value if h.HasField("value") else None) for h in one.headers) if one.headers else (),
        )
        for one in records
    ]


def isolation(read_uncommitted: bool) -> common_pb2.IsolationLevel:
    """Converts the option `read_uncommitted`."""
    return (
        common_pb2.ISOLATION_LEVEL_READ_UNCOMMITTED if read_uncommitted else common_pb2.ISOLATION_LEVEL_READ_COMMITTED
    )
