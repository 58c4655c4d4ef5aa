// The records of a table, and the rules by which they change. docs/internals/design/tables.md explains them.

import { isDeepStrictEqual } from "node:util";
import type { Logger } from "./connection.js";
import { ThalwegError } from "./error.js";
import type { Record as WireRecord } from "./gen/thalweg/v1/common_pb.js";
import { ConsumerRecord, type Header } from "./record.js";
import { type Entry, hasSameData, type Order } from "./table-order.js";

/** The bytes that a record and a header count beside their data. */
const [RECORD_BYTES, HEADER_BYTES] = [256, 128];
/** The most entries of a `Map`, with room for the deleted ones that it still counts. */
const MAX_KEYS = 2 ** 23;
const FULL_REMEDY =
  "raise maxBytes. Deleted keys count too, until compaction removes their tombstones. A topic that has grown keeps " +
  "them: to drop them, write all keys again, trim the earlier records, and then remove the setting " +
  "former.partition.counts. " +
  "With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1";
const NO_HEADERS: Header<string | null>[] = [];

/** A change of one key of a table. */
export interface Change {
  key: Buffer;
  /** The key's new record. `undefined` if the key is deleted. */
  record: ConsumerRecord | undefined;
  /** The key's record until now. `undefined` if the key is new. */
  previous: ConsumerRecord | undefined;
}

/** A key with its new and its previous entry. */
export type EntryChange = [key: string, entry: Entry | undefined, previous: Entry | undefined];

function pack(bytes: Buffer | null): string | null {
  return bytes ? bytes.toString("latin1") : null;
}

function unpack(text: string | null): Buffer | undefined {
  return text === null ? undefined : Buffer.from(text, "latin1");
}

function toEntry({ partition, offset, timestampMs, value, headers }: ConsumerRecord): Entry {
  const packed = headers.length > 0 ? headers.map(([name, data]) => [name, pack(data)] as const) : NO_HEADERS;
  return { partition, offset, timestampMs, value: pack(value), headers: packed };
}

/** Returns a record with its own bytes. */
export function toRecord(topic: string, key: string, entry: Entry): ConsumerRecord {
  return new ConsumerRecord(topic, entry.partition, {
    offset: BigInt(entry.offset),
    timestampMs: BigInt(entry.timestampMs),
    key: unpack(key),
    value: unpack(entry.value),
    headers: entry.headers.map(([name, data]) => ({ key: name, value: unpack(data) })),
  } as WireRecord);
}

/** Converts a change for the application. */
export function toChange(topic: string, [key, entry, previous]: EntryChange): Change {
  return {
    key: Buffer.from(key, "latin1"),
    record: entry && toRecord(topic, key, entry),
    previous: previous && toRecord(topic, key, previous),
  };
}

function size(key: string, entry: Entry): number {
  let bytes = RECORD_BYTES + key.length + (entry.value?.length ?? 0);
  for (const [name, data] of entry.headers) bytes += HEADER_BYTES + name.length + (data?.length ?? 0);
  return bytes;
}

/** The latest record of each key, from one pass over a topic. */
export class Copy {
  readonly entries = new Map<string, Entry>();
  readonly order: Order;
  /** The last entry in each partition, for the keys that are deleted or in several, and the round of the last change. */
  readonly #candidates = new Map<string, { entries: Entry[]; round: number }>();
  readonly #topic: string;
  readonly #maxBytes: number;
  readonly #log: Logger;
  #round = 0;
  /** The offsets that were read before the running round. */
  #beforeRound = new Map<number, number>();
  /** The same for the last complete round. All unread records were written after those below these offsets. */
  #settled = new Map<number, number>();
  #bytes = 0;
  #hasWarned = false;

  constructor(topic: string, maxBytes: number, order: Order, log: Logger) {
    this.order = order;
    this.#topic = topic;
    this.#maxBytes = maxBytes;
    this.#log = log;
  }

  /** Applies the next records of a partition, and adds the changes to the list. */
  apply(records: ConsumerRecord[], changes: EntryChange[] | undefined): void {
    for (const record of records) {
      const key = pack(record.key);
      if (key === null) {
        this.#warnOfMissingKey(record);
        continue;
      }
      const entry = toEntry(record);
      const previous = this.entries.get(key);
      this.#bytes += size(key, entry);
      let latest: Entry | undefined = entry;
      const hasMoved = previous && previous.partition !== entry.partition;
      if (hasMoved || entry.value === null || this.#candidates.has(key)) {
        latest = this.#choose(key, entry, this.#note(key, entry, previous));
      } else if (previous) {
        this.#bytes -= size(key, previous);
      }
      this.#checkLimits();
      if (!latest || latest === previous) continue;
      if (latest.value === null) this.entries.delete(key);
      else this.entries.set(key, latest);
      if (changes && (previous || latest.value !== null)) changes.push([key, this.entries.get(key), previous]);
    }
  }

  /** Makes an entry the last one of its key in its partition. Returns the last ones of all partitions. */
  #note(key: string, entry: Entry, previous: Entry | undefined): Entry[] {
    const entries = [entry];
    for (const one of this.#candidates.get(key)?.entries ?? (previous ? [previous] : [])) {
      if (one.partition === entry.partition) this.#bytes -= size(key, one);
      else entries.push(one);
    }
    if (entries.length > 1 || entry.value === null) this.#candidates.set(key, { entries, round: this.#round });
    else this.#candidates.delete(key);
    return entries;
  }

  /** Returns the latest candidate, if that is known. Refuses one that was written before the entry just read. */
  #choose(key: string, read: Entry, candidates: Entry[]): Entry | undefined {
    if (candidates.length === 1) return read;
    const latest = this.order.latest(key, candidates);
    const isSettled = latest && latest.offset < (this.#settled.get(latest.partition) ?? 0);
    if (!isSettled || hasSameData(latest, read)) return latest;
    const place = `offset ${read.offset} of ${this.#topic}-${read.partition}`;
    const text = `${place} has an older timestamp than an earlier record of its key in another partition`;
    throw new ThalwegError("INVALID_RECORD", `${text}; write the right value with a newer timestamp`);
  }

  #checkLimits(): void {
    if (this.#bytes > this.#maxBytes) {
      const text = `the table of ${this.#topic} needs more than ${this.#maxBytes} bytes; ${FULL_REMEDY}`;
      throw new ThalwegError("TABLE_FULL", text);
    }
    if (Math.max(this.entries.size, this.#candidates.size) >= MAX_KEYS) {
      throw new ThalwegError("TABLE_FULL", `the table of ${this.#topic} has ${MAX_KEYS} keys, the limit in Node.js`);
    }
  }

  #warnOfMissingKey({ partition, offset }: ConsumerRecord): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const example = `offset ${offset} of partition ${partition}`;
    this.#log.warn(`the table of ${this.#topic} ignores records without a key, such as ${example}`);
  }

  /** Removes the records that the topic no longer has. A candidate with the same data takes the place of one. */
  dropBefore(starts: ReadonlyMap<number, number>): EntryChange[] {
    const isKept = (entry: Entry) => entry.offset >= (starts.get(entry.partition) ?? 0);
    const changes: EntryChange[] = [];
    for (const [key, previous] of this.entries) {
      if (isKept(previous)) continue;
      const known = this.#candidates.get(key);
      if (!known) this.#bytes -= size(key, previous);
      const twins = known?.entries.filter((one) => isKept(one) && hasSameData(one, previous));
      const twin = twins?.sort((one, other) => one.timestampMs - other.timestampMs).at(-1);
      if (twin) this.entries.set(key, twin);
      else this.entries.delete(key);
      changes.push([key, twin, previous]);
    }
    for (const [key, known] of this.#candidates) {
      for (const entry of known.entries) if (!isKept(entry)) this.#bytes -= size(key, entry);
      known.entries = known.entries.filter(isKept);
      if (known.entries.length === 0) this.#candidates.delete(key);
    }
    return changes;
  }

  /** Notes that the ends of a new round were looked up after all records so far. */
  beginRound(read: ReadonlyMap<number, number>): void {
    this.#round++;
    this.#beforeRound = new Map(read);
  }

  /** Forgets the tombstones from before this round, unless the topic has grown and keeps them too. */
  endRound(): void {
    this.#settled = this.#beforeRound;
    if (this.order.hasGrown) return;
    for (const [key, { entries, round }] of this.#candidates) {
      if (round >= this.#round) continue;
      this.#candidates.delete(key);
      for (const entry of entries) this.#bytes -= size(key, entry);
    }
  }
}

/** Yields the changes that lead from the old entries to the new ones. */
export function* differences(old: Map<string, Entry>, current: Map<string, Entry>): Generator<EntryChange> {
  for (const [key, previous] of old) if (!current.has(key)) yield [key, undefined, previous];
  for (const [key, entry] of current) if (!isDeepStrictEqual(old.get(key), entry)) yield [key, entry, old.get(key)];
}
