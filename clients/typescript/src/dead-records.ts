// Lists, inspects, retries, discards and redrives the dead records of a queue.

import { call } from "./admin.js";
import type { Connection } from "./connection.js";
import { fromField, ThalwegError } from "./error.js";
import { type DeadRecords, QueueService, type RedrivePosition } from "./gen/thalweg/v1/queue_pb.js";
import { parse, toNumber } from "./options.js";
import { ConsumerRecord, type TopicPartition } from "./record.js";

/** Names a record. A `DeadRecord` and a `Job` have these fields. */
export interface RecordPlace extends TopicPartition {
  offset: number;
}

/** A record that a queue no longer delivers. */
export interface DeadRecord extends RecordPlace {
  deliveryCount: number;
  reason: string;
  /** The key, value and headers. Only `getDeadRecord` sets it, if the topic still has the record. */
  record?: ConsumerRecord;
}

/** Options of `listDeadRecords`. */
export interface ListDeadOptions {
  /** Selects the records of one topic. Default: all. */
  topic?: string;
  /** The most records of the list. Default 100. */
  limit?: number;
}

/** Options of `redriveDeadLetters`. */
export interface RedriveOptions {
  /** Selects the letters for the records of one topic. Default: all. */
  topic?: string;
  /** Adds the letters whose jobs the queue does not remember. Those jobs may be done already. */
  includeUnknown?: boolean;
}

/** The result of `redriveDeadLetters`. */
export interface Redrive {
  /** The number of letters that were written to their topics. */
  records: number;
  /** The number of written letters that the queue could not check, such as those that a user has changed. */
  unverified: number;
  /** The number of letters whose jobs are no longer dead. */
  skipped: number;
  /** The number of dead jobs that have no letter yet. */
  uncopied: number;
  /** The letters that could not be written, with their positions in the dead-letter topic. Their jobs stay dead. */
  refused: { partition: number; offset: number; error: ThalwegError }[];
}

/** The fields of a request that select dead records. */
interface Selection {
  groupId: string;
  topic?: string;
  partition?: number;
  offset?: bigint;
}

/** Selects one record. A missing field is refused, because it would select more. */
export function select(groupId: string, { topic, partition, offset }: RecordPlace): Selection {
  return { groupId, topic, partition: toNumber("partition", partition), offset: BigInt(toNumber("offset", offset)) };
}

function deadRecordAt({ topic, partition, deliveryCount, reason }: DeadRecords, offset: number): DeadRecord {
  return { topic, partition, offset, deliveryCount, reason };
}

function warnOfLetters({ log }: Connection, group: string, count: bigint): void {
  if (count > 0) log.warn(`queue ${group}: ${count} more dead job(s) are only in the dead-letter topic; redrive them`);
}

/** Reads pages of the list until the limit, and splits their ranges. */
export async function list(connection: Connection, groupId: string, given: ListDeadOptions): Promise<DeadRecord[]> {
  const { topic, limit = 100 } = parse(given, { topic: "string", limit: "number" });
  const records: DeadRecord[] = [];
  let after: DeadRecords | undefined;
  do {
    const page = await call(connection, QueueService.method.listDeadRecords, { groupId, topic, after });
    warnOfLetters(connection, groupId, page.onlyInLetters);
    for (const dead of page.ranges) {
      for (let offset = Number(dead.offset); offset <= dead.lastOffset && records.length < limit; offset++) {
        records.push(deadRecordAt(dead, offset));
      }
    }
    after = page.hasMore ? page.ranges.at(-1) : undefined;
  } while (after && records.length < limit);
  return records;
}

/** Reads one dead record. */
export async function get(connection: Connection, selection: Selection): Promise<DeadRecord> {
  const { dead, record } = await call(connection, QueueService.method.getDeadRecord, selection);
  if (!dead) throw new ThalwegError("INTERNAL", "the answer describes no record");
  const content = record && new ConsumerRecord(dead.topic, dead.partition, record);
  return { ...deadRecordAt(dead, Number(selection.offset)), record: content };
}

/** Redelivers the selected records. Returns their number. */
export async function retry(connection: Connection, selection: Selection): Promise<number> {
  if (typeof (selection.topic ?? "") !== "string") throw new TypeError("the topic must be a string");
  const answer = await call(connection, QueueService.method.retryDeadRecords, selection);
  warnOfLetters(connection, selection.groupId, answer.onlyInLetters);
  return Number(answer.records);
}

/** Discards one record. Returns whether it was dead. */
export async function discard(connection: Connection, selection: Selection): Promise<boolean> {
  return (await call(connection, QueueService.method.discardDeadRecords, selection)).records > 0;
}

/** Runs all steps of a redrive, and adds up their results. */
export async function redrive(connection: Connection, groupId: string, given: RedriveOptions): Promise<Redrive> {
  const options = parse(given, { topic: "string", includeUnknown: "boolean" });
  const result: Redrive = { records: 0, unverified: 0, skipped: 0, uncopied: 0, refused: [] };
  let resume: RedrivePosition | undefined;
  do {
    const step = await call(connection, QueueService.method.redriveDeadLetters, { groupId, ...options, resume });
    for (const name of ["records", "unverified", "skipped", "uncopied"] as const) result[name] += Number(step[name]);
    for (const { partition, offset, error } of step.refused) {
      if (error) result.refused.push({ partition, offset: Number(offset), error: fromField(error) });
    }
    resume = step.resume;
  } while (resume);
  return result;
}
