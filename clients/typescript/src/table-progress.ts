// Decides when a table has caught up, and when it must load again. See docs/internals/design/tables.md.

import { isDeepStrictEqual } from "node:util";
import { metadata } from "./admin.js";
import type { Connection } from "./connection.js";
import { fromField, ThalwegError } from "./error.js";
import { type Chunk, noRetry } from "./fetcher.js";
import { ConsumerService } from "./gen/thalweg/v1/consumer_pb.js";
import { isolation } from "./record.js";

const DEFAULT_TOMBSTONE_MS = 86_400_000;

/** An offset for each partition. */
export type Offsets = Map<number, number>;

/** The state of a topic, from after the time `at`. Times are by the wall clock, which counts a suspension too. */
export interface Bounds {
  at: number;
  topicId: string;
  tombstoneMs: number;
  /** The numbers of partitions that the topic has had, with the present one last. */
  counts: number[];
  hasBrokerTimes: boolean;
  starts: Offsets;
  /** The ends of the acknowledged records. */
  ends: Offsets;
}

/** The records that were read may differ from the topic. The message is the reason. */
export class Outdated extends Error {}

/** Compaction may have removed tombstones before they were read. */
export class MissedTombstones extends Outdated {}

/** Returns the bounds of the topic that has this name now. */
export async function lookUp(
  connection: Connection,
  topic: string,
  signal?: AbortSignal,
  deadline?: number,
): Promise<Bounds> {
  const at = Date.now();
  const { topicId, configs, partitions } = await metadata(connection, topic, deadline, { signal });
  checkRetention(topic, configs);
  const id = Buffer.from(topicId, "hex");
  const request = {
    partitions: partitions.map(({ partition }) => ({ topic, topicId: id, partition })),
    isolationLevel: isolation(true),
  };
  const control = { signal, onRetry: noRetry };
  const { results } = await connection.call(ConsumerService.method.listOffsets, request, deadline, control);
  const error = results.find((result) => result.error)?.error;
  if (error) throw fromField(error);
  const formerCounts = (configs["former.partition.counts"] ?? "").split(",").filter((count) => count !== "");
  return {
    at,
    topicId,
    tombstoneMs: Number(configs["delete.retention.ms"] ?? DEFAULT_TOMBSTONE_MS),
    counts: [...formerCounts.map(Number), partitions.length],
    hasBrokerTimes: configs["message.timestamp.type"] === "LogAppendTime",
    starts: new Map(results.map((one) => [one.partition, Number(one.logStartOffset ?? 0)])),
    ends: new Map(results.map((one) => [one.partition, Number(one.acknowledgedEndOffset ?? one.offset)])),
  };
}

/** Refuses a topic whose retention deletes the latest records of keys, unless `compact,delete` asks for that. */
function checkRetention(topic: string, configs: Record<string, string>): void {
  const hasLimit = configs["retention.ms"] !== "-1" || Number(configs["retention.bytes"] ?? -1) >= 0;
  if (hasLimit && (configs["cleanup.policy"] ?? "delete") === "delete") {
    throw new ThalwegError(
      "INVALID_CONFIG",
      `a table of ${topic} would lack the keys that retention deletes; set cleanup.policy=compact on the topic, ` +
        "or keep its records for ever with retention.ms=-1 and retention.bytes=-1",
    );
  }
}

/** Whether each of these partitions is read up to its end. */
export function hasReached(offsets: Offsets, ends: Offsets): boolean {
  return ends.entries().every(([partition, end]) => (offsets.get(partition) ?? -1) >= end);
}

/** The offsets and rounds of one pass over a topic. A round reads up to the ends of one lookup. */
export class Progress {
  bounds: Bounds;
  readonly offsets: Offsets;
  round: { at: number; ends: Offsets } | undefined;
  readonly #topic: string;
  readonly #begun = new Set<number>();
  /** No tombstone from before this time is missing. */
  #completeAt: number;
  /** The shortest life of tombstones since then, and how long after that time a gap in the offsets was read. */
  #tombstoneMs: number;
  #gapAfterMs = 0;

  constructor(topic: string, bounds: Bounds) {
    this.#topic = topic;
    this.bounds = bounds;
    this.offsets = new Map(bounds.starts);
    this.#completeAt = bounds.at;
    this.#tombstoneMs = bounds.tombstoneMs;
  }

  /** Takes the result of a lookup, and begins a round if none runs. */
  noteBounds(bounds: Bounds): void {
    if (bounds.topicId !== this.bounds.topicId) throw new Outdated("the topic was deleted and created again");
    if (!isDeepStrictEqual(bounds.counts, this.bounds.counts)) throw new Outdated("the topic has more partitions");
    if (bounds.hasBrokerTimes !== this.bounds.hasBrokerTimes) {
      throw new Outdated("the topic has another message.timestamp.type");
    }
    if (!hasReached(bounds.ends, this.offsets)) throw new Outdated("the topic has lost records that were read");
    this.bounds = bounds;
    this.#tombstoneMs = Math.min(this.#tombstoneMs, bounds.tombstoneMs);
    this.#checkGaps();
    this.round ??= { at: bounds.at, ends: new Map(bounds.ends) };
    // A new leader may lack records that only the previous one had.
    for (const [index, end] of this.round.ends) this.round.ends.set(index, Math.min(end, bounds.ends.get(index) ?? 0));
  }

  /** Takes the next data of a partition. */
  noteChunk({ partition, first, next, records, lost }: Chunk): void {
    if (lost.length > 0) {
      const text = `the object store has lost records of ${this.#topic}-${partition}, so values may be outdated`;
      throw new ThalwegError("STORAGE_ERROR", `${text}; trim the partition to offset ${lost.at(-1)?.nextOffset}`);
    }
    if (this.#begun.has(partition) && records.length < next - first) {
      this.#gapAfterMs = Date.now() - this.#completeAt;
      this.#checkGaps();
    }
    this.#begun.add(partition);
    this.offsets.set(partition, next);
  }

  #checkGaps(): void {
    if (this.#gapAfterMs > this.#tombstoneMs) {
      throw new MissedTombstones("it was behind for longer than delete.retention.ms, and may have missed tombstones");
    }
  }

  /** Ends the round if all its records are read, and then returns its time. */
  endRound(): number | undefined {
    if (!this.round || !hasReached(this.offsets, this.round.ends)) return undefined;
    this.#completeAt = this.round.at;
    this.round = undefined;
    this.#tombstoneMs = this.bounds.tombstoneMs;
    this.#gapAfterMs = 0;
    return this.#completeAt;
  }
}
