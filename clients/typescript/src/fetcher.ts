import { create } from "@bufbuild/protobuf";
import type { Connection } from "./connection.js";
import { asThalwegError, fromField, hasCode, ThalwegError } from "./error.js";
import {
  ConsumerService,
  type FetchPartition,
  FetchPartitionSchema,
  type FetchResponse,
  type SkippedRecords,
} from "./gen/thalweg/v1/consumer_pb.js";
import { type ConsumerRecord, decode, isolation } from "./record.js";
import { backoff, now, sleep } from "./waiting.js";

/** An outage is logged after this time, and then in this interval. */
const [WARN_AFTER_MS, WARN_INTERVAL_MS] = [3_000, 30_000];

/** The records of one partition from the offset `first` up to `next`. */
export interface Chunk {
  partition: number;
  first: number;
  next: number;
  records: ConsumerRecord[];
  /** The gaps whose records the object store has lost. */
  lost: SkippedRecords[];
  /** The leader epoch of the records, if it is known. */
  epoch?: number | undefined;
}

interface FetchOptions {
  readUncommitted?: boolean;
  filter?: string;
  signal?: AbortSignal;
}

/** Lets a call end at its first failure. */
export function noRetry(cause: ThalwegError): never {
  throw cause;
}

/** Makes the long polls of a reader or a table, and keeps the positions. */
export class Fetcher {
  readonly positions = new Map<number, FetchPartition>();
  readonly #connection: Connection;
  readonly #topic: string;
  readonly #topicId: Uint8Array;
  readonly #options: FetchOptions;

  constructor(connection: Connection, topic: string, topicId: string, options: FetchOptions) {
    this.#connection = connection;
    this.#topic = topic;
    this.#topicId = Buffer.from(topicId, "hex");
    this.#options = options;
  }

  /** Reads a partition from this offset on. */
  seek(partition: number, offset: bigint): void {
    const position = create(FetchPartitionSchema, { topic: this.#topic, topicId: this.#topicId, partition, offset });
    this.positions.set(partition, position);
  }

  /** Makes one attempt, and advances the positions. Returns the data, and the failures by partition. */
  async fetch(maxWaitMs = 1000): Promise<[Chunk[], Map<number, ThalwegError>]> {
    const { filter, readUncommitted, signal } = this.#options;
    const partitions = [...this.positions.values()];
    const request = { partitions, maxWaitMs, isolationLevel: isolation(readUncommitted), filter };
    let answer: FetchResponse;
    try {
      const control = { signal, onRetry: noRetry };
      answer = await this.#connection.call(ConsumerService.method.fetch, request, undefined, control);
    } catch (thrown) {
      return [[], new Map(partitions.map((one) => [one.partition, asThalwegError(thrown)]))];
    }
    if (filter && !answer.isFiltered) {
      throw new ThalwegError("UNSUPPORTED", "the broker is too old to filter a read; upgrade it");
    }
    const chunks: Chunk[] = [];
    const failures = new Map<number, ThalwegError>();
    for (const data of answer.partitions) {
      const { partition, lost } = data;
      if (data.error) {
        failures.set(partition, fromField(data.error));
        continue;
      }
      const position = this.positions.get(partition) as FetchPartition;
      const [first, next] = [Number(position.offset), Number(data.nextOffset)];
      position.offset = data.nextOffset;
      position.lastLeaderEpoch = data.lastLeaderEpoch ?? position.lastLeaderEpoch;
      chunks.push({ partition, first, next, records: decode(data), lost, epoch: position.lastLeaderEpoch });
      // The next answer serves the other partitions first.
      this.positions.delete(partition);
      this.positions.set(partition, position);
    }
    return [chunks, failures];
  }
}

/** The failures in a row of one reader or table. */
export class Outage {
  readonly #connection: Connection;
  readonly #topic: string;
  readonly #signal: AbortSignal | undefined;
  #count = 0;
  #warnAt = 0;
  #unknownSince: number | undefined;

  constructor(connection: Connection, topic: string, signal?: AbortSignal) {
    this.#connection = connection;
    this.#topic = topic;
    this.#signal = signal;
  }

  /** Notes the outcome of an attempt, and pauses if it has only failed. Throws a failure that does not pass. */
  async endure(failures: ThalwegError[], hasProgress: boolean): Promise<void> {
    const unknown = failures.find((one) => hasCode(one, "UNKNOWN_TOPIC", "UNKNOWN_PARTITION"));
    this.#unknownSince = unknown && (this.#unknownSince ?? now());
    if (!failures[0]) {
      this.#count = 0;
      return;
    }
    const permanent = failures.find((one) => !one.retriable);
    if (permanent) throw permanent;
    if (now() - (this.#unknownSince ?? now()) > this.#connection.timeoutMs) throw unknown;
    if (++this.#count === 1) this.#warnAt = now() + WARN_AFTER_MS;
    if (now() >= this.#warnAt) {
      this.#warnAt = now() + WARN_INTERVAL_MS;
      this.#connection.log.warn(`cannot read ${this.#topic}; retrying: ${failures[0].message}`);
    }
    if (!hasProgress) await sleep(backoff(this.#count), this.#signal);
  }
}
