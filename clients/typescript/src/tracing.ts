// Spans for sending and handling, by OpenTelemetry's conventions for messaging.

import {
  type Attributes,
  context,
  type ProxyTracerProvider,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  trace,
} from "@opentelemetry/api";
import { ThalwegError } from "./error.js";
import type { ConsumerRecord, Position } from "./record.js";

const MAX_LINKS = 128;

/** Returns undefined unless the application has a tracer provider. */
function tracer(): Tracer | undefined {
  const provider = trace.getTracerProvider() as ProxyTracerProvider;
  return provider.getDelegateTracer ? provider.getDelegateTracer("thalweg") : provider.getTracer("thalweg");
}

function describe(operation: string, topic: string | undefined): Attributes {
  return {
    "messaging.system": "thalweg",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": topic,
  };
}

function place({ partition, offset }: Position): Attributes {
  return { "messaging.destination.partition.id": String(partition), "thalweg.offset": offset };
}

function fail(span: Span, error: unknown): void {
  span.setAttribute("error.type", error instanceof ThalwegError ? error.code : ((error as Error)?.name ?? "_OTHER"));
  span.setStatus({ code: SpanStatusCode.ERROR, message: String(error) });
}

/** Starts the span of one record, if the application uses OpenTelemetry. */
export function startSend(topic: string): Span | undefined {
  return tracer()?.startSpan(`send ${topic}`, { kind: SpanKind.PRODUCER, attributes: describe("send", topic) });
}

/** Ends the span of a record. */
export function endSend(span: Span | undefined, error: unknown, position?: Position): void {
  if (!span) return;
  if (position) span.setAttributes(place(position));
  else fail(span, error);
  span.end();
}

/** Calls a handler. Its context continues the trace of a single record, and its span links to many. */
export async function traced(records: ConsumerRecord[], group: string, handle: () => unknown): Promise<unknown> {
  const only = records.length === 1 ? records[0] : undefined;
  const [parent, own] = [only?.traceContext() ?? context.active(), tracer()];
  if (!own) return context.with(parent, handle);
  const topic = records.every((one) => one.topic === records[0]?.topic) ? records[0]?.topic : undefined;
  const attributes = {
    ...describe("process", topic),
    "messaging.consumer.group.name": group,
    ...(only ? place(only) : { "messaging.batch.message_count": records.length }),
  };
  const senders = records
    .slice(0, MAX_LINKS)
    .flatMap((one) => trace.getSpanContext(one.traceContext(ROOT_CONTEXT)) ?? []);
  const links = senders.map((sender) => ({ context: sender }));
  const span = own.startSpan(
    topic ? `process ${topic}` : "process",
    { kind: SpanKind.CONSUMER, attributes, links },
    parent,
  );
  try {
    return await context.with(trace.setSpan(parent, span), handle);
  } catch (error) {
    fail(span, error);
    throw error;
  } finally {
    span.end();
  }
}
