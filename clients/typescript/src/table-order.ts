// Orders the records that a key has in different partitions. See docs/internals/design/tables.md.

import { isDeepStrictEqual } from "node:util";
import { partitionForKey } from "./partitioner.js";
import type { Header } from "./record.js";
import { type Bounds, type Offsets, Outdated } from "./table-progress.js";

const NO_COUNTS =
  "the key is also in another partition; if the topic has grown, list its earlier numbers of partitions in its " +
  "setting former.partition.counts";
const AGAINST_MOVES = "the key's moves between partitions do not confirm its timestamp; write the key again";
const NO_WITNESS =
  "the key has moved back to a former partition, or a writer has another partitioner; set " +
  "message.timestamp.type=LogAppendTime to let timestamps decide, also those that writers gave the existing records";
const DELETED = "the key belongs to another partition, whose first records are deleted; write the key again";
const DELETED_NO_WITNESS =
  "the key may have been in another partition, whose first records are deleted; write all keys again, each to one " +
  "partition, trim the earlier records, and then remove the setting former.partition.counts. " +
  "With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1";

/** A record whose bytes are Latin-1 text. A `Buffer` would keep its whole response in memory. */
export interface Entry {
  partition: number;
  offset: number;
  timestampMs: number;
  value: string | null;
  headers: Header<string | null>[];
}

/** The latest record of some keys is unknown. */
export class UnknownOrder extends Outdated {}

/** Decides between the records of a key, and remembers the keys for which it cannot. Keys are Latin-1 text. */
export class Order {
  readonly hasGrown: boolean;
  readonly #topic: string;
  readonly #counts: number[];
  readonly #hasBrokerTimes: boolean;
  /** A record of each undecided key, and the cause. */
  readonly #doubts = new Map<string, { record: Entry; cause: string }>();

  constructor(topic: string, bounds: Bounds) {
    this.#topic = topic;
    this.#counts = bounds.counts;
    this.hasGrown = bounds.counts.length > 1;
    this.#hasBrokerTimes = bounds.hasBrokerTimes;
  }

  /** Returns the latest of a key's last records in several partitions. If that is unknown, it notes a doubt. */
  latest(key: string, records: Entry[]): Entry | undefined {
    const homes = this.#homes(key);
    const newest = records.reduce((one, other) => (isNewer(homes, one, other) ? one : other));
    const isOlder = (one: Entry) => this.#hasBrokerTimes && one.timestampMs < newest.timestampMs;
    const rivals = records.filter((one) => !isOlder(one) && !hasSameData(one, newest)).map((one) => one.partition);
    if (!this.hasGrown) {
      this.#doubts.set(key, { record: newest, cause: NO_COUNTS });
      return undefined;
    }
    if (follows(homes, newest.partition, rivals)) {
      this.#doubts.delete(key);
      return newest;
    }
    const partitions = records.map((one) => one.partition);
    const canRewrite = this.#hasBrokerTimes || follows(homes, homes.at(-1), partitions);
    this.#doubts.set(key, { record: newest, cause: canRewrite ? AGAINST_MOVES : NO_WITNESS });
    return undefined;
  }

  /** Doubts the records whose successor in another partition may be deleted. */
  noteLoaded(records: ReadonlyMap<string, Entry>, starts: Offsets): void {
    const trimmed = [...starts.keys()].filter((partition) => starts.get(partition));
    if (!this.hasGrown || trimmed.length === 0) return;
    for (const [key, record] of records) {
      const homes = this.#homes(key);
      // A writer with another partitioner may have used any partition.
      const rivals = homes.includes(record.partition) ? homes.filter((home) => starts.get(home)) : trimmed;
      if (follows(homes, record.partition, rivals)) continue;
      const canRewrite = follows(homes, homes.at(-1), [...rivals, record.partition]);
      this.#doubts.set(key, { record, cause: canRewrite ? DELETED : DELETED_NO_WITNESS });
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

  /** Returns the partitions that the key has had, with its present one last. */
  #homes(key: string): number[] {
    const bytes = Buffer.from(key, "latin1");
    return this.#counts.map((count) => partitionForKey(bytes, count));
  }
}

/** Whether both records are tombstones, or have the same value and headers. */
export function hasSameData(one: Entry, other: Entry): boolean {
  return one.value === other.value && (one.value === null || isDeepStrictEqual(one.headers, other.headers));
}

/** Compares the timestamps. If they are equal, the record in the key's later home is newer. */
function isNewer(homes: number[], one: Entry, other: Entry): boolean {
  const byArrival = homes.lastIndexOf(one.partition) - homes.lastIndexOf(other.partition);
  return (one.timestampMs - other.timestampMs || byArrival || one.partition - other.partition) > 0;
}

/** Whether a key with these homes had left all other partitions for good when it came to `partition`. */
function follows(homes: (number | undefined)[], partition: number | undefined, others: number[]): boolean {
  const arrival = homes.indexOf(partition);
  return others.every((other) => other === partition || (homes.includes(other) && homes.lastIndexOf(other) < arrival));
}
