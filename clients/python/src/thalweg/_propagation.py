"""Carries OpenTelemetry's context in the headers of records, with the application's propagators."""

from collections.abc import Iterable

from opentelemetry.context import Context
from opentelemetry.propagators.textmap import TextMapPropagator
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

try:
    from opentelemetry.propagate import get_global_textmap
except ValueError:
    # OTEL_PROPAGATORS names one that is not installed. That must not stop a program without OpenTelemetry.
    def get_global_textmap() -> TextMapPropagator:
        """Returns the propagator for W3C Trace Context."""
        return TraceContextTextMapPropagator()


def extract(headers: Iterable[tuple[str, bytes | None]], base: Context) -> Context:
    """Returns `base` with the context that these headers carry."""
    carrier = {name: value.decode("latin-1") for name, value in headers if value}
    return get_global_textmap().extract(carrier, base) if carrier else base


def missing_headers(context: Context, present: set[str]) -> dict[str, str]:
    """Returns the headers that carry the context, except those that a record has already."""
    carrier: dict[str, str] = {}
    get_global_textmap().inject(carrier, context)
    if "traceparent" in present:
        # It describes another span.
        carrier.pop("tracestate", None)
    return {name: value for name, value in carrier.items() if name not in present}
