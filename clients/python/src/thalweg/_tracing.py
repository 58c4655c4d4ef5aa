"""Spans for sending and handling, by OpenTelemetry's conventions for messaging."""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext

from opentelemetry import trace
from opentelemetry.trace import Span, SpanKind, Status, StatusCode

from ._errors import Error
from ._records import Position, Record

_MAX_LINKS = 128
_UNTRACED = nullcontext()
_tracer = trace.get_tracer("thalweg")


def _is_on() -> bool:
    """Whether the application has a tracer provider. The public way to ask is too slow for each record."""
    return getattr(trace, "_TRACER_PROVIDER", True) is not None


def _attributes(operation: str, topic: str) -> dict[str, str | int]:
    return {
        "messaging.system": "thalweg",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
    }


def start_send(topic: str) -> Span | None:
    """Starts the span of one record, if the application uses OpenTelemetry."""
    if not _is_on():
        return None
    return _tracer.start_span(f"send {topic}", kind=SpanKind.PRODUCER, attributes=_attributes("send", topic))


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


def traced(records: Sequence[Record], group: str) -> AbstractContextManager[object]:
    """Returns the block for a call of a handler. It continues the trace of a single record, and links to many."""
    if _is_on():
        return _process(records, group)
    if len(records) > 1 or not records[0].headers or not records[0].header("traceparent"):
        return _UNTRACED
    return trace.use_span(trace.get_current_span(records[0].trace_context()), record_exception=False)


@contextmanager
def _process(records: Sequence[Record], group: str) -> Iterator[None]:
    first = records[0]
    attributes = _attributes("process", first.topic) | {"messaging.consumer.group.name": group}
    senders = (trace.get_current_span(one.trace_context()).get_span_context() for one in records[:_MAX_LINKS])
    links = [trace.Link(sender) for sender in senders if sender.is_valid]
    name, parent = f"process {first.topic}", None
    if len(records) == 1:
        parent = first.trace_context() if links else None
        attributes["messaging.destination.partition.id"] = str(first.partition)
        attributes["thalweg.offset"] = first.offset
    else:
        attributes["messaging.batch.message_count"] = len(records)
        if any(one.topic != first.topic for one in records):
            name = "process"
            del attributes["messaging.destination.name"]
    with _tracer.start_as_current_span(name, parent, SpanKind.CONSUMER, attributes, links) as span:
        try:
            yield
        except Exception as failure:
            _fail(span, failure)
            raise
