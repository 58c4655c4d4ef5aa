// Orders the records that a key has in different partitions. See docs/internals/design/tables.md.

import { partitionForKey } from "./partitioner.js";
import { type Bounds, type Offsets, Outdated } from "./table-progress.js";

const NO_COUNTS =
  "the key is also in another partition; if the topic has grown, list its earlier numbers of partitions in its " +
  "setting former.partition.counts";
const AGAINST_MOVES =
  "its timestamp contradicts the key's moves between partitions; write the key again, or set " +
  "message.timestamp.type=LogAppendTime to let timestamps decide";
const DELETED = "the key belongs to another partition, whose first records are deleted; write the key again";

/** Where and when a record was written. */
export interface Written {
  partition: number;
  offset: number;
  timestampMs: number;
}

/** The latest record of some keys is unknown. */
export class UnknownOrder extends Outdated {}

/** Decides between the records of a key, and remembers the keys for which it cannot. Keys are Latin-1 text. */
export class Order {
  readonly #topic: string;
  readonly #counts: number[];
  readonly #hasGrown: boolean;
  readonly #hasBrokerTimes: boolean;
  /** The newest record of each undecided key, and the cause. */
  readonly #doubts = new Map<string, { record: Written; cause: string }>();

  constructor(topic: string, bounds: Bounds) {
    this.#topic = topic;
    this.#counts = bounds.counts;
    this.#hasGrown = bounds.counts.length > 1;
    this.#hasBrokerTimes = bounds.hasBrokerTimes;
  }

  /** Returns the later of two records in different partitions. If that is unknown, it notes a doubt. */
  later(key: string, one: Written, other: Written): Written | undefined {
    const homes = this.#homes(key);
    const [older, newer] = isNewer(one, other, homes.at(-1)) ? [other, one] : [one, other];
    if (!this.#hasGrown) {
      this.#doubt(key, newer, NO_COUNTS);
      return undefined;
    }
    if (!this.#hasBrokerTimes && !canFollow(homes, older.partition, newer.partition)) {
      this.#doubt(key, newer, AGAINST_MOVES);
      return undefined;
    }
    return newer;
  }

  /** Ends the doubt about a key if this record is newer, and in the key's present partition. */
  noteStored(key: string, record: Written): void {
    const doubted = this.#doubts.get(key)?.record;
    if (!doubted || !this.#hasGrown) return;
    if (record.timestampMs >= doubted.timestampMs && record.partition === this.#homes(key).at(-1)) {
      this.#doubts.delete(key);
    }
  }

  /** Doubts the records whose successor in another partition may be deleted. */
  noteLoaded(records: ReadonlyMap<string, Written>, starts: Offsets): void {
    if (!this.#hasGrown || starts.values().every((start) => start === 0)) return;
    for (const [key, record] of records) {
      const homes = this.#homes(key);
      const hasDeletions = homes.some((home) => home !== record.partition && starts.get(home));
      if (record.partition !== homes.at(-1) && hasDeletions) this.#doubt(key, record, DELETED);
    }
  }

  /** Throws `UnknownOrder` if there is a doubt. */
  check(): void {
    const [first] = this.#doubts.values();
    if (!first) return;
    const place = `offset ${first.record.offset} of ${this.#topic}-${first.record.partition}`;
    const count = `undecided keys: ${this.#doubts.size}`;
    throw new UnknownOrder(`${place} may not be the latest record of its key (${count}): ${first.cause}`);
  }

  #doubt(key: string, record: Written, cause: string): void {
    const known = this.#doubts.get(key)?.record;
    if (!known || known.timestampMs < record.timestampMs) this.#doubts.set(key, { record, cause });
  }

  /** Returns the partitions that the key has had, with its present one last. */
  #homes(key: string): number[] {
    const bytes = Buffer.from(key, "latin1");
    return this.#counts.map((count) => partitionForKey(bytes, count));
  }
}

/** Compares the timestamps. If they are equal, the record in the key's present partition is newer. */
function isNewer(one: Written, other: Written, home: number | undefined): boolean {
  if (one.timestampMs !== other.timestampMs) return one.timestampMs > other.timestampMs;
  return one.partition === home || (other.partition !== home && one.partition > other.partition);
}

/** Whether a key with these partitions can be written to `later` after `earlier`. */
function canFollow(homes: number[], earlier: number, later: number): boolean {
  return later === homes.at(-1) || (homes.includes(earlier) && homes.includes(later, homes.indexOf(earlier)));
}
