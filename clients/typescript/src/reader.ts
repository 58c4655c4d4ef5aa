import { METADATA_AGE_MS, metadata, parseStart, type Start } from "./admin.js";
import { advance, type Bookmark, checked } from "./bookmark.js";
import type { Connection } from "./connection.js";
import { asThalwegError, fromField, ThalwegError } from "./error.js";
import { type Chunk, Fetcher, Outage } from "./fetcher.js";
import { ConsumerService, type ListOffsetsResult, OffsetSpec } from "./gen/thalweg/v1/consumer_pb.js";
import { skipped } from "./member.js";
import { parse, toNumber } from "./options.js";
import { type ConsumerRecord, isolation } from "./record.js";
import { now, sleep } from "./waiting.js";

const RETRY_PAUSE_MS = 200;

/** Options for reading without a group. */
export interface ReadOptions {
  /** Where to start in each partition: at one of its ends, at an offset or at a time. Default: earliest. */
  start?: Start;
  /**
   * The read resumes here, or at `start` if the bookmark is empty. The bookmark passes a record when the loop asks for
   * the next one, so a resumed read repeats the record that was being handled. To store it together with a record's
   * result, store a copy in which the offset of the record's partition is `record.offset + 1`.
   */
  bookmark?: Bookmark;
  /** The partitions to read. Default: all, including those that are added later. */
  partitions?: readonly number[];
  /**
   * Whether to stop at the end that the topic has when reading begins. Default: wait for new records. It first waits for
   * the transactions that are open then, and fails with WAIT_TIMED_OUT after the client's `timeoutMs`.
   */
  untilEnd?: boolean;
  /** Whether to get the records of open and aborted transactions too. Default false. */
  readUncommitted?: boolean;
  /** The broker skips the records that fail this filter, such as "key=order-7". Default: none. */
  filter?: string;
  /** Ends the loop without an error. */
  signal?: AbortSignal;
}

/** Reads partitions with long polls. */
export class Reader {
  readonly #connection: Connection;
  readonly #topic: string;
  readonly #options: ReadOptions;
  readonly #outage: Outage;
  #topicId: Uint8Array = new Uint8Array();
  #ends = new Map<number, bigint>();
  #lookedUpAt = now();
  #bookmark: Required<Bookmark> | undefined;
  /** The leader epochs of the latest lookup of offsets. */
  #epochs = new Map<number, number>();
  /** The partitions whose stored epoch no fetch has checked yet. */
  #unchecked = new Set<number>();

  constructor(connection: Connection, topic: string, options: ReadOptions) {
    this.#connection = connection;
    this.#topic = topic;
    this.#options = parse(options, {
      start: "any",
      bookmark: "any",
      partitions: "any",
      untilEnd: "boolean",
      readUncommitted: "boolean",
      filter: "string",
      signal: "any",
    });
    // `JSON.parse(null)` gives this, and the read would then keep no position.
    if (options.bookmark === null) throw new TypeError("bookmark must not be null; give {} for the first read");
    this.#outage = new Outage(connection, topic, this.#options.signal);
  }

  /** Yields the records. */
  async *records(): AsyncGenerator<ConsumerRecord, void> {
    try {
      yield* this.#read();
    } catch (error) {
      if (!this.#options.signal?.aborted) throw error;
    }
  }

  async *#read(): AsyncGenerator<ConsumerRecord, void> {
    const { signal } = this.#options;
    const fetcher = await this.#begin();
    while (!signal?.aborted) {
      await this.#addNewPartitions(fetcher);
      for (const { partition, offset } of fetcher.positions.values()) {
        if (!this.#isWanted(partition, offset) && !this.#unchecked.has(partition)) fetcher.positions.delete(partition);
      }
      if (fetcher.positions.size === 0) return;
      for (const chunk of await this.#poll(fetcher)) {
        let count = 0;
        for (const record of chunk.records) {
          if (this.#bookmark) advance(this.#bookmark, chunk, count);
          if (signal?.aborted) return;
          yield record;
          count++;
        }
        if (this.#bookmark) advance(this.#bookmark, chunk, count);
      }
    }
  }

  #isWanted(partition: number, offset: number | bigint): boolean {
    return !this.#options.untilEnd || offset < (this.#ends.get(partition) ?? 0);
  }

  async #begin(): Promise<Fetcher> {
    const known = await metadata(this.#connection, this.#topic, undefined, this.#options);
    const { start: given = "earliest", bookmark, untilEnd } = this.#options;
    const stored = bookmark === undefined ? undefined : checked(bookmark, known);
    const start = stored ? 0 : parseStart(given);
    const fetcher = new Fetcher(this.#connection, this.#topic, known.topicId, this.#options);
    const partitions =
      this.#options.partitions?.map((one) => toNumber("a partition", one)) ??
      known.partitions.map((one) => one.partition);
    this.#topicId = Buffer.from(known.topicId, "hex");
    this.#ends = await (untilEnd ? this.#stableEnds(partitions) : this.#offsets(partitions, OffsetSpec.LATEST));
    const firsts = await (typeof start === "object"
      ? this.#offsets(partitions, OffsetSpec.TIMESTAMP, BigInt(start.getTime()))
      : this.#offsets(partitions, OffsetSpec.EARLIEST));
    for (const [partition, end] of this.#ends) {
      const first = firsts.get(partition) ?? -1n;
      const wanted = typeof start === "number" ? (stored?.offsets[partition] ?? start) : undefined;
      if (wanted !== undefined && (wanted < first || (untilEnd && wanted > end))) {
        const text = `${this.#topic}-${partition} has the offsets ${first} to ${end}, not ${wanted}`;
        throw new ThalwegError("OFFSET_OUT_OF_RANGE", stored ? text : `${text}; for a time, give a Date`);
      }
      fetcher.seek(partition, BigInt(wanted ?? (start === "latest" || first < 0 ? end : first)));
    }
    if (stored) this.#unchecked = new Set(partitions);
    if (bookmark) {
      const filled = stored ?? { topic_id: known.topicId, offsets: {}, epochs: {} };
      this.#bookmark = Object.assign(bookmark, this.#completed(filled, fetcher));
    }
    return fetcher;
  }

  /** Adds the partitions that the bookmark lacks, and gives its epochs to the positions. */
  #completed(bookmark: Required<Bookmark>, fetcher: Fetcher): Required<Bookmark> {
    for (const [partition, position] of fetcher.positions) {
      bookmark.offsets[partition] = Number(position.offset);
      bookmark.epochs[partition] ??= this.#epochs.get(partition) ?? -1;
      position.lastLeaderEpoch = bookmark.epochs[partition];
    }
    return bookmark;
  }

  /** Returns the ends of all acknowledged records, once they are replicated and no open transaction hides them. */
  async #stableEnds(partitions: readonly number[]): Promise<Map<number, bigint>> {
    const ends = await this.#offsets(partitions, OffsetSpec.LATEST, 0n, true);
    for (const deadline = now() + this.#connection.timeoutMs; ; await sleep(RETRY_PAUSE_MS)) {
      const stable = await this.#offsets(partitions, OffsetSpec.LATEST);
      const held = partitions.find((one) => (stable.get(one) ?? 0n) < (ends.get(one) ?? 0n));
      if (held === undefined) return ends;
      if (now() > deadline) {
        const cause = "an open transaction hides them, or they are not replicated yet";
        const text = `records of ${this.#topic}-${held} cannot be read: ${cause}; read again later`;
        throw new ThalwegError("WAIT_TIMED_OUT", text, { retriable: true });
      }
    }
  }

  async #offsets(
    indexes: readonly number[],
    spec: OffsetSpec,
    timestampMs = 0n,
    acknowledged = false,
  ): Promise<Map<number, bigint>> {
    const partitions = indexes.map((partition) => ({
      topic: this.#topic,
      topicId: this.#topicId,
      partition,
      spec,
      timestampMs,
    }));
    const request = { partitions, isolationLevel: isolation(acknowledged || this.#options.readUncommitted) };
    const offsetOf = (result: ListOffsetsResult): bigint =>
      acknowledged ? (result.acknowledgedEndOffset ?? result.offset) : result.offset;
    for (const deadline = now() + this.#connection.timeoutMs; ; await sleep(RETRY_PAUSE_MS)) {
      const { results } = await this.#connection.call(
        ConsumerService.method.listOffsets,
        request,
        undefined,
        this.#options,
      );
      this.#epochs = new Map(results.map((result) => [result.partition, result.leaderEpoch]));
      const error = results.find((result) => result.error)?.error;
      if (!error) return new Map(results.map((result) => [result.partition, offsetOf(result)]));
      if (!error.retriable || now() > deadline) throw fromField(error);
    }
  }

  /** Returns the next records, or none after a second. */
  async #poll(fetcher: Fetcher): Promise<Chunk[]> {
    const [chunks, refused] = await fetcher.fetch(this.#unchecked.size > 0 ? 0 : 1000);
    this.#unchecked = new Set(refused.keys().filter((partition) => this.#unchecked.has(partition)));
    for (const { partition, lost } of chunks) {
      for (const gap of lost)
        this.#connection.log.warn(skipped(this.#topic, partition, gap.firstOffset, gap.nextOffset));
    }
    const failures: ThalwegError[] = [];
    for (const [partition, error] of refused) {
      await this.#skipDeleted(fetcher, partition, error).catch((left) => failures.push(asThalwegError(left)));
    }
    for (const chunk of chunks) {
      const late = chunk.records.find((record) => !this.#isWanted(record.partition, record.offset));
      if (!late) continue;
      chunk.next = late.offset;
      chunk.records = chunk.records.slice(0, chunk.records.indexOf(late));
    }
    const hasRecords = chunks.some((chunk) => chunk.records.length > 0);
    await this.#outage.endure(failures, hasRecords);
    return chunks;
  }

  /** Continues after deleted records, if they have caused the error. Otherwise throws an error. */
  async #skipDeleted(fetcher: Fetcher, partition: number, error: ThalwegError): Promise<void> {
    if (error.code !== "OFFSET_OUT_OF_RANGE") throw error;
    const first = (await this.#offsets([partition], OffsetSpec.EARLIEST)).get(partition) ?? 0n;
    const offset = fetcher.positions.get(partition)?.offset ?? first;
    if (offset >= first) throw error;
    this.#connection.log.warn(skipped(this.#topic, partition, offset, first));
    fetcher.seek(partition, first);
  }

  async #addNewPartitions(fetcher: Fetcher): Promise<void> {
    if (this.#options.partitions || this.#options.untilEnd || now() - this.#lookedUpAt < METADATA_AGE_MS) return;
    this.#lookedUpAt = now();
    // The next fetch reports a failure that lasts.
    const known = await metadata(this.#connection, this.#topic, undefined, this.#options).catch(() => undefined);
    while (fetcher.positions.size < (known?.partitions.length ?? 0)) fetcher.seek(fetcher.positions.size, 0n);
  }
}
