// Delayed records: their headers, and the calls that list, count, cancel and reschedule them.

import { types } from "node:util";
import { create } from "@bufbuild/protobuf";
import { call } from "./admin.js";
import type { Connection } from "./connection.js";
import type { Duration } from "./duration.js";
import { fromField, invalid, ThalwegError } from "./error.js";
import { RecordSchema } from "./gen/thalweg/v1/common_pb.js";
import { DelayService, type DelayedRecord as WireDelayedRecord } from "./gen/thalweg/v1/delay_pb.js";
import { parse, toMilliseconds, toNumber } from "./options.js";
import { ConsumerRecord, checkId, type Header, type Message } from "./record.js";
import { within } from "./waiting.js";

const MAX_DELAY_MS = 366 * 86_400_000;
const YEAR_2001_MS = 978_307_200_000;
/** The most ids of a request, and the most records of a page. */
const PAGE = 1_000;

/** The result of `cancelDelayed`. The numbers can be too low if the client had to repeat the call. */
export interface Cancellation {
  /** The number of records that never appear in the topic. */
  cancelled: number;
  /** The number of records whose delivery has begun. From version 0.12 on, a broker fails the call instead. */
  tooLate: number;
}

/** The new time for `rescheduleDelayed`. Give one of the two fields. */
export interface Due {
  /** The delay from now on. At most 366 days. */
  delayMs?: Duration;
  /** The time. A number counts milliseconds since the Unix epoch. */
  deliverAt?: Date | number;
}

/** The result of `rescheduleDelayed`. */
export interface Rescheduling {
  /** The number of records that have the new time. */
  rescheduled: number;
  /** The number of records whose delivery has begun. From version 0.12 on, a broker fails the call instead. */
  tooLate: number;
}

/** Options of `listDelayed`. */
export interface ListDelayedOptions {
  /** Selects the records with this id. Default: all. */
  delayId?: string;
  /** The most records of the list. Default 100. */
  limit?: number;
}

/** A record that waits for its time. Its offset is -1. */
export class DelayedRecord extends ConsumerRecord {
  readonly delayId: string;
  /** Milliseconds since the Unix epoch. */
  readonly dueMs: number;
  /** Whether the topic that the record was written to is deleted. */
  readonly undeliverable: boolean;

  /** @internal */
  constructor(topic: string, delayed: WireDelayedRecord) {
    super(topic, delayed.partition, delayed.record ?? create(RecordSchema));
    this.delayId = delayed.id;
    this.dueMs = Number(delayed.dueMs);
    this.undeliverable = delayed.undeliverable;
  }
}

/** Checks the delay of a message, and returns it as headers. */
export function delayHeaders(message: Message): Header<string>[] | undefined {
  const { delayMs, deliverAt, delayId, replace, expectedOffset } = message;
  if (delayMs == null && deliverAt == null) {
    if (delayId || replace) throw invalid(`${delayId ? "delayId" : "replace"} needs delayMs or deliverAt`);
    return undefined;
  }
  if ([delayMs, deliverAt, expectedOffset].filter((one) => one != null).length > 1) {
    throw invalid("give only one of delayMs, deliverAt and expectedOffset");
  }
  const name = deliverAt == null ? "thalweg-delay" : "thalweg-deliver-at";
  if (replace && (message.key == null || !(delayId || message.messageId))) {
    throw invalid("replace needs a key, and delayId or messageId");
  }
  const suffix = replace ? ";replace" : "";
  const headers: Header<string>[] = [[name, `${dueMs({ delayMs, deliverAt })}${suffix}`]];
  if (delayId) headers.push(["thalweg-delay-id", checkId("delayId", delayId)]);
  return headers;
}

/** Checks the delay, or else the time, and returns it in milliseconds. It rounds up, so that no record is early. */
function dueMs({ delayMs, deliverAt }: Due): number {
  if (delayMs != null) {
    const ms = toMilliseconds("delayMs", delayMs);
    if (!(ms >= 0 && ms <= MAX_DELAY_MS)) throw invalid(`delayMs must be from 0 to 366 days, not ${ms}`);
    return Math.ceil(ms);
  }
  const ms = types.isDate(deliverAt) ? deliverAt.getTime() : toNumber("deliverAt", deliverAt);
  if (!(ms >= YEAR_2001_MS && ms <= Date.now() + MAX_DELAY_MS)) {
    const range = "from the year 2001 to 366 days from now";
    throw invalid(`deliverAt must be ${range}, as a Date or in milliseconds, not ${deliverAt}`);
  }
  return Math.ceil(ms);
}

/** Waits for the earlier messages that the client's producers have for a topic. */
async function waitForSends(connection: Connection, topic: string): Promise<void> {
  const sent = Promise.all([...connection.busy].map((producer) => producer.waitForTopic(topic)));
  const text = `earlier records for ${topic} have no acknowledgement yet`;
  const timedOut = () => new ThalwegError("WAIT_TIMED_OUT", text, { retriable: true, cause: connection.lastFailure });
  await within(sent, { timeoutMs: connection.timeoutMs }, timedOut);
}

/** Gives the records with this id a new time. */
export async function reschedule(connection: Connection, topic: string, id: string, given: Due): Promise<Rescheduling> {
  const to = parse(given, { delayMs: "duration", deliverAt: "any" });
  if (Object.keys(to).length !== 1) throw invalid("give either delayMs or deliverAt");
  const due = { case: to.delayMs === undefined ? "atMs" : "afterMs", value: BigInt(dueMs(to)) } as const;
  const ids = [checkId("the id", id)];
  await waitForSends(connection, topic);
  const answer = await call(connection, DelayService.method.rescheduleDelayedRecords, { topic, ids, due });
  if (answer.error) throw fromField(answer.error);
  return { rescheduled: Number(answer.rescheduled), tooLate: Number(answer.tooLate) };
}

/** Cancels the records with these ids. */
export async function cancel(connection: Connection, topic: string, all: readonly string[]): Promise<Cancellation> {
  await waitForSends(connection, topic);
  const result = { cancelled: 0, tooLate: 0 };
  let failure: ThalwegError | undefined;
  for (let start = 0; start < all.length; start += PAGE) {
    const ids = all.slice(start, start + PAGE);
    const answer = await call(connection, DelayService.method.cancelDelayedRecords, { topic, ids });
    result.cancelled += Number(answer.cancelled);
    result.tooLate += Number(answer.tooLate);
    if (answer.error) failure ??= fromField(answer.error);
  }
  if (failure) throw failure;
  return result;
}

/** Reads pages of the list until the limit. */
export async function list(connection: Connection, topic: string, given: ListDelayedOptions): Promise<DelayedRecord[]> {
  const { delayId: id, limit = 100 } = parse(given, { delayId: "string", limit: "number" });
  const records: DelayedRecord[] = [];
  for (let pageToken = ""; records.length < limit;) {
    const request = { topic, id, pageToken, limit: Math.min(limit - records.length, PAGE) };
    const page = await call(connection, DelayService.method.listDelayedRecords, request);
    records.push(...page.records.map((one) => new DelayedRecord(topic, one)));
    pageToken = page.nextPageToken;
    if (!pageToken) break;
  }
  return records;
}

/** Counts the records that wait. */
export async function count(connection: Connection, topic: string): Promise<number> {
  const { topics } = await call(connection, DelayService.method.describeDelays, { topic });
  return topics.reduce((sum, one) => sum + Number(one.records), 0);
}
