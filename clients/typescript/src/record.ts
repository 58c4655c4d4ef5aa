import { types } from "node:util";
import { type Context, context, ROOT_CONTEXT, type Span, trace } from "@opentelemetry/api";
import type { Duration } from "./duration.js";
import { invalid } from "./error.js";
import { IsolationLevel, type Record as WireRecord } from "./gen/thalweg/v1/common_pb.js";
import type { PartitionData } from "./gen/thalweg/v1/consumer_pb.js";
import type { Delivery } from "./gen/thalweg/v1/queue_pb.js";
import { checkNames } from "./options.js";
import { type Carrier, extract, inject } from "./propagation.js";

/** A key or a value to write. Text is encoded as UTF-8. `null` differs from an empty value. */
export type Data = Uint8Array | string | null;

/** The name and the value of a header. */
export type Header<Value = Buffer | null> = readonly [name: string, value: Value];

/** A record to write. */
export interface Message {
  value: Data;
  /** Messages with the same key go to the same partition. */
  key?: Data;
  /** A list may repeat a name. */
  headers?: Record<string, Data> | Iterable<Header<Data>>;
  /** Replaces the choice by the key. */
  partition?: number;
  /** Milliseconds since the Unix epoch. Default: the time at which the broker gets the message. */
  timestampMs?: number;
  /**
   * How long the cluster keeps the message before it appears in the topic. At most 366 days. Give at most one of
   * `delayMs`, `deliverAt` and `expectedOffset`.
   */
  delayMs?: Duration;
  /** When the message appears in the topic. A number counts milliseconds since the Unix epoch. */
  deliverAt?: Date | number;
  /** The id for `cancelDelayed`, of at most 249 bytes. Messages may share it. Default: a new id. */
  delayId?: string;
  /** Whether the delayed message replaces the waiting records that have its key and its id. Not in a transaction. */
  replace?: boolean;
  /**
   * Where the partition must end: the offset after its last record. Otherwise the message fails with `OffsetConflict`.
   * It needs a key, a partition, or a topic with one partition.
   */
  expectedOffset?: number;
  /**
   * Deduplicates the message: a repeat within the topic's `dedup.window.ms` is not stored. From 1 to 249 bytes. Without
   * a key or a partition, the id chooses the partition.
   */
  messageId?: string;
}

/** The place of a written record. */
export interface Position {
  partition: number;
  /** It is -1 if the record is delayed, or if the broker recognised a retry but forgot its offset. */
  offset: number;
  /** The id of a delayed record. */
  delayId?: string;
  /** True if the record was not stored because of its `messageId`. The offset is then that of the first record. */
  repeat?: boolean;
}

/** A partition of a topic. */
export interface TopicPartition {
  topic: string;
  partition: number;
}

/** A record that was read. */
export class ConsumerRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** Milliseconds since the Unix epoch. */
  readonly timestampMs: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly Header[];

  constructor(topic: string, partition: number, record: WireRecord) {
    this.topic = topic;
    this.partition = partition;
    this.offset = Number(record.offset);
    this.timestampMs = Number(record.timestampMs);
    this.key = asBuffer(record.key);
    this.value = asBuffer(record.value);
    this.headers = record.headers.map((header) => [header.key, asBuffer(header.value)]);
  }

  /** Returns the value as UTF-8 text. A null value is empty. */
  text(): string {
    return this.value?.toString() ?? "";
  }

  /** Parses the value as JSON. A null value is null. */
  json(): unknown {
    return this.value && JSON.parse(this.text());
  }

  /** Returns the value of the last header with this name. */
  header(name: string): Buffer | null | undefined {
    return this.headers.findLast((header) => header[0] === name)?.[1];
  }

  /** Returns the OpenTelemetry context in which the record was sent. Handlers continue it, or link to it. */
  traceContext(base: Context = context.active()): Context {
    return contextOf(this.headers, base);
  }
}

/** A record of a queue, which is locked for this worker. */
export class Job extends ConsumerRecord {
  /** How often the record has been delivered, this time included. */
  readonly deliveryCount: number;
  /** Whether the record is dead if this delivery fails. */
  readonly isLastDelivery: boolean;
  /**
   * Is aborted at the queue's job timeout, if the lock is lost, and if the worker fails. Its reason is a `ThalwegError`,
   * such as JOB_TIMED_OUT or LOCK_LOST.
   */
  readonly signal: AbortSignal;

  /** @internal */
  constructor(delivery: Delivery, record: WireRecord, signal: AbortSignal) {
    super(delivery.topic, delivery.partition, record);
    this.deliveryCount = delivery.deliveryCount;
    this.isLastDelivery = delivery.isLastDelivery;
    this.signal = signal;
  }
}

/** Returns `base` with the OpenTelemetry context in these headers. */
function contextOf(headers: readonly Header<Data>[], base: Context): Context {
  if (headers.length === 0) return base;
  const carrier: Carrier = Object.create(null);
  for (const [name, value] of headers) {
    if (value != null) carrier[name] = typeof value === "string" ? value : String(copy(value));
  }
  return extract(base, carrier);
}

/** Returns the headers that carry the context, except those that are `present`. */
function missingHeaders(from: Context, present: readonly Header<Data>[]): Header<Data>[] {
  const has = (name: string) => present.some((header) => header[0] === name);
  // With the record's own `traceparent`, the state would describe another span.
  return Object.entries(inject(from)).filter(([name]) => !has(name) && !(name === "tracestate" && has("traceparent")));
}

function asBuffer(bytes: Uint8Array | undefined): Buffer | null {
  if (!bytes) return null;
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Converts the records of one partition. */
export function decode({ topic, partition, data }: PartitionData): ConsumerRecord[] {
  return data.case === "records" ? data.value.records.map((one) => new ConsumerRecord(topic, partition, one)) : [];
}

const OPTIONS = ["delayMs", "deliverAt", "delayId", "replace", "expectedOffset", "messageId"] as const;
const FIELDS = ["value", "key", "headers", "partition", "timestampMs", ...OPTIONS] as const;
const MESSAGE_ID = "thalweg-message-id";
const DELAY_HEADER = /^thalweg-(delay|delay-id|deliver-at)$/;
const MAX_ID_BYTES = 249;
/** Milliseconds before March 1973 can only be meant as seconds, and those after the year 9999 as a smaller unit. */
const [FIRST_TIME_MS, LAST_TIME_MS] = [100_000_000_000, 253_402_300_799_999];

/** Returns milliseconds since the Unix epoch. Refuses a time that can only be meant in another unit. */
export function checkTime(name: string, ms: number): number {
  if ((ms > 0 && ms < FIRST_TIME_MS) || ms > LAST_TIME_MS) {
    const unit = ms < FIRST_TIME_MS ? "seconds" : "microseconds or nanoseconds";
    throw invalid(`${name} is ${ms} ms after 1970, which can only be meant as ${unit}; give milliseconds`);
  }
  return ms;
}

/** Checks the id of a message or a delay. */
export function checkId(name: string, id: string): string {
  if (typeof id !== "string") throw new TypeError(`${name} must be a string, not ${typeof id}`);
  const bytes = Buffer.byteLength(id);
  if (bytes < 1 || bytes > MAX_ID_BYTES) throw invalid(`${name} must have 1 to ${MAX_ID_BYTES} bytes, not ${bytes}`);
  return id;
}

/** Returns the message id of a record to write. */
export function messageIdOf({ headers }: WireRecord): Uint8Array | undefined {
  return headers.findLast(({ key }) => key === MESSAGE_ID)?.value;
}

/**
 * Copies a message, so that the caller may reuse its buffers. If it has a trace context, links the span to it. Adds the
 * headers of the active context that it lacks.
 */
export function encode(message: Message, own?: Span, added?: Header<Data>[]): WireRecord {
  if (message?.value === undefined) throw new TypeError("a message is an object with a `value`, which may be null");
  checkNames(message, ...FIELDS);
  const given = message.headers ?? [];
  let headers: Header<Data>[] = Symbol.iterator in given ? [...given] : Object.entries(given);
  const creator = own && trace.getSpanContext(contextOf(headers, ROOT_CONTEXT));
  // The spans of older tracers lack this method.
  if (creator) own.addLink?.({ context: creator });
  headers.push(...missingHeaders(own ? trace.setSpan(context.active(), own) : context.active(), headers));
  if (message.messageId != null) headers.push([MESSAGE_ID, checkId("messageId", message.messageId)]);
  // A record that is delayed again may still have the headers of its last delay.
  if (added) headers = [...headers.filter(([name]) => !DELAY_HEADER.test(name)), ...added];
  return {
    $typeName: "thalweg.v1.Record",
    key: copy(message.key),
    value: copy(message.value),
    headers: headers.map(([key, value]) => ({
      $typeName: "thalweg.v1.Header",
      key: String(key),
      value: copy(value),
      rawKey: NO_BYTES,
    })),
    timestampMs:
      message.timestampMs === undefined
        ? undefined
        : BigInt.asIntN(64, BigInt(checkTime("timestampMs", message.timestampMs))),
    offset: 0n,
    timestampType: 0,
  };
}

const NO_BYTES = new Uint8Array();

function copy(data: Data | undefined): Buffer | undefined {
  if (data === null || data === undefined) return undefined;
  if (typeof data === "string" || types.isUint8Array(data)) return Buffer.from(data);
  throw new TypeError(
    `keys, values and headers must be strings, bytes or null, not ${typeof data}; use JSON.stringify`,
  );
}

/** Returns the bytes of the key, the value and the headers. */
export function dataBytes(record: WireRecord): number {
  let size = (record.key?.length ?? 0) + (record.value?.length ?? 0);
  for (const { key, value } of record.headers) size += Buffer.byteLength(key) + (value?.length ?? 0);
  return size;
}

/** Converts the option `readUncommitted`. */
export function isolation(readUncommitted: boolean | undefined): IsolationLevel {
  return readUncommitted ? IsolationLevel.READ_UNCOMMITTED : IsolationLevel.READ_COMMITTED;
}
