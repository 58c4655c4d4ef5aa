// Carries OpenTelemetry's context in the headers of records, with the application's propagator. If it has set none, the
// headers are those of W3C Trace Context.

import { type Context, createTraceState, isSpanContextValid, propagation, trace } from "@opentelemetry/api";

/** The text of headers, by their names. */
export type Carrier = Record<string, string>;

const TRACEPARENT = /^(?!ff)[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})/;

/** Returns `base` with the context that these headers carry. */
export function extract(base: Context, carrier: Carrier): Context {
  if (propagation.fields().length > 0) return propagation.extract(base, carrier);
  const [, traceId, spanId, flags] = carrier.traceparent?.match(TRACEPARENT) ?? [];
  if (!traceId || !spanId || !flags) return base;
  const traceState = createTraceState(carrier.tracestate);
  const sender = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), traceState, isRemote: true };
  return isSpanContextValid(sender) ? trace.setSpanContext(base, sender) : base;
}

/** Returns the headers that carry the context. */
export function inject(from: Context): Carrier {
  const carrier: Carrier = {};
  if (propagation.fields().length > 0) {
    propagation.inject(from, carrier);
    return carrier;
  }
  const span = trace.getSpanContext(from);
  if (!span || !isSpanContextValid(span)) return carrier;
  carrier.traceparent = `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, "0")}`;
  const state = span.traceState?.serialize();
  if (state) carrier.tracestate = state;
  return carrier;
}
