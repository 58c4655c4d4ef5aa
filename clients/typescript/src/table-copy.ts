// The records of a table, and the rules by which they change. docs/internals/design/tables.md explains them.

import { isDeepStrictEqual } from "node:util";
import type { Logger } from "./connection.js";
import { ThalwegError } from "./error.js";
import type { Record as WireRecord } from "./gen/thalweg/v1/common_pb.js";
import { ConsumerRecord, type Header } from "./record.js";
import type { Order, Written } from "./table-order.js";

/** The bytes that a record and a header count beside their data. */
const [RECORD_BYTES, HEADER_BYTES] = [256, 128];
/** The most entries of a `Map`, with room for the deleted ones that it still counts. */
const MAX_KEYS = 2 ** 23;
const NO_HEADERS: Header<string | null>[] = [];

/** A change of one key of a table. */
export interface Change {
  key: Buffer;
  /** The key's new record. `undefined` if the key is deleted. */
  record: ConsumerRecord | undefined;
  /** The key's record until now. `undefined` if the key is new. */
  previous: ConsumerRecord | undefined;
}

/** A record whose bytes are Latin-1 text. A `Buffer` would keep its whole response in memory. */
export interface Entry extends Written {
  value: string | null;
  headers: Header<string | null>[];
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
  /** The recent tombstones. Another partition may still bring an older value. */
  readonly #tombstones = new Map<string, { entry: Entry; round: number }>();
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
      const latest = previous ?? this.#tombstones.get(key)?.entry;
      if (latest) {
        if (latest.partition !== entry.partition && !this.#replaces(key, entry, latest)) continue;
        this.order.noteStored(key, entry);
        this.#bytes -= size(key, latest);
        this.#tombstones.delete(key);
      }
      this.#bytes += size(key, entry);
      if (entry.value === null) {
        this.#tombstones.set(key, { entry, round: this.#round });
        this.entries.delete(key);
      } else {
        this.entries.set(key, entry);
      }
      this.#checkLimits();
      if (changes && (previous || entry.value !== null)) changes.push([key, this.entries.get(key), previous]);
    }
  }

  /** Whether an entry replaces one of another partition. Refuses to drop one that was written later. */
  #replaces(key: string, entry: Entry, held: Entry): boolean {
    const later = this.order.later(key, entry, held);
    if (later !== held || held.offset >= (this.#settled.get(held.partition) ?? 0)) return later === entry;
    const place = `offset ${entry.offset} of ${this.#topic}-${entry.partition}`;
    const text = `${place} has an older timestamp than an earlier record of its key in another partition`;
    throw new ThalwegError("INVALID_RECORD", `${text}; write the right value with a newer timestamp`);
  }

  #checkLimits(): void {
    if (this.#bytes > this.#maxBytes) {
      const text = `the table of ${this.#topic} needs more than ${this.#maxBytes} bytes; raise maxBytes`;
      throw new ThalwegError("TABLE_FULL", text);
    }
    if (this.entries.size + this.#tombstones.size >= MAX_KEYS) {
      throw new ThalwegError("TABLE_FULL", `the table of ${this.#topic} has ${MAX_KEYS} keys, the limit in Node.js`);
    }
  }

  #warnOfMissingKey({ partition, offset }: ConsumerRecord): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const example = `offset ${offset} of partition ${partition}`;
    this.#log.warn(`the table of ${this.#topic} ignores records without a key, such as ${example}`);
  }

  /** Removes the records that the topic no longer has. */
  dropBefore(starts: ReadonlyMap<number, number>): EntryChange[] {
    const gone: EntryChange[] = [];
    for (const [key, entry] of this.entries) {
      if (entry.offset >= (starts.get(entry.partition) ?? 0)) continue;
      this.entries.delete(key);
      this.#bytes -= size(key, entry);
      gone.push([key, undefined, entry]);
    }
    return gone;
  }

  /** Notes that the ends of a new round were looked up after all records so far. */
  beginRound(read: ReadonlyMap<number, number>): void {
    this.#round++;
    this.#beforeRound = new Map(read);
  }

  /** Forgets the tombstones from before this round. All older values have been read. */
  endRound(): void {
    this.#settled = this.#beforeRound;
    for (const [key, { entry, round }] of this.#tombstones) {
      if (round >= this.#round) continue;
      this.#tombstones.delete(key);
      this.#bytes -= size(key, entry);
    }
  }
}

/** Yields the changes that lead from the old entries to the new ones. */
export function* differences(old: Map<string, Entry>, current: Map<string, Entry>): Generator<EntryChange> {
  for (const [key, previous] of old) if (!current.has(key)) yield [key, undefined, previous];
  for (const [key, entry] of current) if (!isDeepStrictEqual(old.get(key), entry)) yield [key, entry, old.get(key)];
}
