// Delayed records: their headers, and the calls that list, count and cancel them.

import { types } from "node:util";
import { create } from "@bufbuild/protobuf";
import { call } from "./admin.js";
import type { Connection } from "./connection.js";
import { invalid } from "./error.js";
import { RecordSchema } from "./gen/thalweg/v1/common_pb.js";
import { DelayService, type DelayedRecord as WireDelayedRecord } from "./gen/thalweg/v1/delay_pb.js";
import { parse, toNumber } from "./options.js";
import { ConsumerRecord, type Header, type Message } from "./record.js";

const MAX_DELAY_MS = 366 * 86_400_000;
const YEAR_2001_MS = 978_307_200_000;
const MAX_ID_BYTES = 249;
/** The most ids of a request, and the most records of a page. */
const PAGE = 1_000;

/** The result of `cancelDelayed`. The numbers can be too low if the client had to repeat the call. */
export interface Cancellation {
  /** The number of records that never appear in the topic. */
  cancelled: number;
  /** The number of records whose delivery has begun. Records that are already delivered do not count. */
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

/** Checks the delay of a message, and returns it as headers. It rounds up, so that no record is early. */
export function delayHeaders({ delayMs, deliverAt, delayId, expectedOffset }: Message): Header<string>[] | undefined {
  if (delayMs == null && deliverAt == null) {
    if (delayId) throw invalid("delayId needs delayMs or deliverAt");
    return undefined;
  }
  if ([delayMs, deliverAt, expectedOffset].filter((one) => one != null).length > 1) {
    throw invalid("give only one of delayMs, deliverAt and expectedOffset");
  }
  let ms: number;
  if (deliverAt == null) {
    ms = toNumber("delayMs", delayMs);
    if (!(ms >= 0 && ms <= MAX_DELAY_MS)) throw invalid(`delayMs must be from 0 to 366 days, not ${delayMs}`);
  } else {
    ms = types.isDate(deliverAt) ? deliverAt.getTime() : toNumber("deliverAt", deliverAt);
    if (!(ms >= YEAR_2001_MS && ms <= Date.now() + MAX_DELAY_MS)) {
      const range = "from the year 2001 to 366 days from now";
      throw invalid(`deliverAt must be ${range}, as a Date or in milliseconds, not ${deliverAt}`);
    }
  }
  const due: Header<string> = [deliverAt == null ? "thalweg-delay" : "thalweg-deliver-at", String(Math.ceil(ms))];
  if (!delayId) return [due];
  const bytes = Buffer.byteLength(delayId);
  if (bytes > MAX_ID_BYTES) throw invalid(`delayId has ${bytes} bytes, and the limit is ${MAX_ID_BYTES}`);
  return [due, ["thalweg-delay-id", delayId]];
}

/** Cancels the records with these ids. */
export async function cancel(connection: Connection, topic: string, all: readonly string[]): Promise<Cancellation> {
  const result = { cancelled: 0, tooLate: 0 };
  for (let start = 0; start < all.length; start += PAGE) {
    const ids = all.slice(start, start + PAGE);
    const answer = await call(connection, DelayService.method.cancelDelayedRecords, { topic, ids });
    result.cancelled += Number(answer.cancelled);
    result.tooLate += Number(answer.tooLate);
  }
  return result;
}

/** Reads pages of the list until the limit. */
export async function list(connection: Connection, topic: string, given: ListDelayedOptions): Promise<DelayedRecord[]> {
  const { delayId: id, limit = 100 } = parse(given, { delayId: "string", limit: "number" });
  const records: DelayedRecord[] = [];
  for (let pageToken = ""; records.length < limit; ) {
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
