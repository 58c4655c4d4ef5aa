"""Spans for sending and handling, by OpenTelemetry's conventions for messaging."""

import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress

from opentelemetry import context, trace
from opentelemetry.trace import Span, SpanKind, Status, StatusCode

from ._errors import Error, Snooze, ungrouped
from ._propagation import extract
from ._records import Job, Position, Record

Attributes = dict[str, str | int]

_MAX_LINKS = 128
# The age from which a job no longer joins the trace of its sender.
_LONG_WAIT_MS = 600_000
# The headers of delayed and redriven records, which have new timestamps.
_WAIT_HEADERS = ("thalweg-due-ms", "thalweg-redrive-group")
_UNTRACED = nullcontext()
_tracer = trace.get_tracer("thalweg")


def _is_on() -> bool:
    """Whether the application has a tracer provider. The public way to ask is too slow for each record."""
    return getattr(trace, "_TRACER_PROVIDER", True) is not None


def server_attributes(address: str) -> Attributes:
    """Returns the attributes that name the server at HOST:PORT."""
    host, _, port = address.rpartition(":")
    return {"server.address": host.strip("[]"), "server.port": int(port)}


def _attributes(operation: str, topic: str) -> Attributes:
    return {
        "messaging.system": "thalweg",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
    }


def start_send(topic: str, server: Attributes) -> Span | None:
    """Starts the span of one record, if the application uses OpenTelemetry."""
    if not _is_on():
        return None
    return _tracer.start_span(f"send {topic}", kind=SpanKind.PRODUCER, attributes=_attributes("send", topic) | server)


def end_send(span: Span, outcome: Position | BaseException) -> None:
    """Ends the span of a record."""
    if isinstance(outcome, Position):
        span.set_attribute("messaging.destination.partition.id", str(outcome.partition))
        span.set_attribute("thalweg.offset", outcome.offset)
    else:
        _fail(span, outcome)
    span.end()


def _fail(span: Span, failure: BaseException) -> None:
    span.set_attribute("error.type", failure.code if isinstance(failure, Error) else type(failure).__name__)
    span.set_status(Status(StatusCode.ERROR, str(failure)))


def note_result(span: Span | None, result: object) -> None:
    """Marks the span of a handler as failed if the result is an exception. A snooze is no failure."""
    if span is None or not span.is_recording():
        return
    if isinstance(result, BaseException) and not isinstance(ungrouped(result), Snooze):
        # A failure of the application's `__str__` must not replace the handler's result.
        with suppress(Exception):
            _fail(span, result)
            span.record_exception(result)


def traced(records: Sequence[Record], group: str, server: Attributes) -> AbstractContextManager[Span | None]:
    """Returns the block for a call of a handler. Its span links to the senders of the records.

    It has the context of a single record, such as its baggage. It continues its trace too, unless it has waited long.
    """
    if _is_on():
        return _process(records, group, server)
    if len(records) > 1 or not records[0].headers:
        return _UNTRACED
    return _attached(extract(records[0].headers, context.get_current()))


@contextmanager
def _attached(current: context.Context) -> Iterator[None]:
    token = context.attach(current)
    try:
        yield
    finally:
        context.detach(token)


def _has_waited_long(record: Record) -> bool:
    """Whether the sender's trace may have ended long ago."""
    if isinstance(record, Job) and time.time() * 1000 - record.timestamp_ms > _LONG_WAIT_MS:
        return True
    return any(name in _WAIT_HEADERS for name, _ in record.headers)


@contextmanager
def _process(records: Sequence[Record], group: str, server: Attributes) -> Iterator[Span]:
    first = records[0]
    attributes = _attributes("process", first.topic) | server | {"messaging.consumer.group.name": group}
    senders = (trace.get_current_span(one.trace_context()).get_span_context() for one in records[:_MAX_LINKS])
    links = [trace.Link(sender) for sender in senders if sender.is_valid]
    name = f"process {first.topic}"
    sent = parent = context.get_current()
    if len(records) == 1:
        sent = extract(first.headers, sent)
        parent = parent if _has_waited_long(first) else sent
        attributes["messaging.destination.partition.id"] = str(first.partition)
        attributes["thalweg.offset"] = first.offset
        if isinstance(first, Job):
            attributes["thalweg.delivery_count"] = first.delivery_count
    else:
        attributes["messaging.batch.message_count"] = len(records)
        if any(one.topic != first.topic for one in records):
            name = "process"
            del attributes["messaging.destination.name"]
    span = _tracer.start_span(name, parent, SpanKind.CONSUMER, attributes, links)
    with _attached(sent), trace.use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False):
        try:
            yield span
        except BaseException as failure:
            note_result(span, failure)
            raise
