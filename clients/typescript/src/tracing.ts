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
import { type ConsumerRecord, Job, type Position } from "./record.js";

const MAX_LINKS = 128;
/** The age from which a job no longer joins the trace of its sender. */
const LONG_WAIT_MS = 600_000;
/** The headers of delayed and redriven records, which have new timestamps. */
const WAIT_HEADERS = ["thalweg-due-ms", "thalweg-redrive-group"];

/** Returns undefined unless the application has a tracer provider. */
function tracer(): Tracer | undefined {
  const provider = trace.getTracerProvider() as ProxyTracerProvider;
  return provider.getDelegateTracer ? provider.getDelegateTracer("thalweg") : provider.getTracer("thalweg");
}

/** Returns the attributes that name the server at HOST:PORT. */
export function serverAttributes(address: string): Attributes {
  const colon = address.lastIndexOf(":");
  const host = address.slice(0, colon).replace(/^\[|\]$/g, "");
  return { "server.address": host, "server.port": Number(address.slice(colon + 1)) };
}

function describe(operation: string, topic: string | undefined, server: Attributes): Attributes {
  return {
    ...server,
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
export function startSend(topic: string, server: Attributes): Span | undefined {
  return tracer()?.startSpan(`send ${topic}`, { kind: SpanKind.PRODUCER, attributes: describe("send", topic, server) });
}

/** Ends the span of a record. */
export function endSend(span: Span | undefined, error: unknown, position?: Position): void {
  if (!span) return;
  if (position) span.setAttributes(place(position));
  else fail(span, error);
  span.end();
}

/** Whether the sender's trace may have ended long ago. */
function hasWaitedLong(record: ConsumerRecord): boolean {
  if (record instanceof Job && Date.now() - record.timestampMs > LONG_WAIT_MS) return true;
  return record.headers.some(([name]) => WAIT_HEADERS.includes(name));
}

/**
 * Calls a handler. Its span links to the senders of the records. It gets the context of a single record, such as its
 * baggage. It continues that record's trace too, unless the record has waited long.
 */
export async function traced(
  records: ConsumerRecord[],
  group: string,
  server: Attributes,
  handle: () => unknown,
): Promise<unknown> {
  const only = records.length === 1 ? records[0] : undefined;
  const own = tracer();
  const sent = only?.traceContext() ?? context.active();
  if (!own) return context.with(sent, handle);
  const parent = only && hasWaitedLong(only) ? context.active() : sent;
  const topic = records.every((one) => one.topic === records[0]?.topic) ? records[0]?.topic : undefined;
  const attributes = {
    ...describe("process", topic, server),
    "messaging.consumer.group.name": group,
    ...(only ? place(only) : { "messaging.batch.message_count": records.length }),
    "thalweg.delivery_count": only instanceof Job ? only.deliveryCount : undefined,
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
    return await context.with(trace.setSpan(sent, span), handle);
  } catch (error) {
    if (!Object(error).isSnooze) fail(span, error);
    throw error;
  } finally {
    span.end();
  }
}
