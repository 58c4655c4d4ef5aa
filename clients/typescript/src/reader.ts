import { create } from "@bufbuild/protobuf";
import { METADATA_AGE_MS, metadata, parseStart } from "./admin.js";
import type { Connection } from "./connection.js";
import { asThalwegError, fromField, ThalwegError } from "./error.js";
import {
  ConsumerService,
  type FetchPartition,
  FetchPartitionSchema,
  type ListOffsetsResult,
  OffsetSpec,
} from "./gen/thalweg/v1/consumer_pb.js";
import { skipped } from "./member.js";
import { parse, toNumber } from "./options.js";
import { type ConsumerRecord, decode, isolation } from "./record.js";
import { now, sleep } from "./waiting.js";

const RETRY_PAUSE_MS = 200;

/** Options for reading without a group. */
export interface ReadOptions {
  /** Where to start in each partition: at one of its ends, at an offset, or at a time. Default: earliest. */
  start?: "earliest" | "latest" | number | Date;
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
  readonly #positions = new Map<number, FetchPartition>();
  #topicId: Uint8Array = new Uint8Array();
  #ends = new Map<number, bigint>();
  #failingSince = new Map<number, number>();
  #lookedUpAt = now();

  constructor(connection: Connection, topic: string, options: ReadOptions) {
    this.#connection = connection;
    this.#topic = topic;
    this.#options = parse(options, {
      start: "any",
      partitions: "any",
      untilEnd: "boolean",
      readUncommitted: "boolean",
      filter: "string",
      signal: "any",
    });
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
    await this.#begin();
    while (!signal?.aborted) {
      await this.#addNewPartitions();
      const positions = [...this.#positions.values()].filter((one) => this.#isWanted(one.partition, one.offset));
      if (positions.length === 0) return;
      for (const record of await this.#poll(positions)) {
        if (signal?.aborted) return;
        if (this.#isWanted(record.partition, record.offset)) yield record;
      }
    }
  }

  #isWanted(partition: number, offset: number | bigint): boolean {
    return !this.#options.untilEnd || offset < (this.#ends.get(partition) ?? 0);
  }

  async #begin(): Promise<void> {
    const known = await metadata(this.#connection, this.#topic, undefined, this.#options);
    const [start, { untilEnd }] = [parseStart(this.#options.start ?? "earliest"), this.#options];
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
      if (typeof start === "number" && (start < first || (untilEnd && start > end))) {
        const text = `${this.#topic}-${partition} has the offsets ${first} to ${end}, not ${start}; for a time, give a Date`;
        throw new ThalwegError("OFFSET_OUT_OF_RANGE", text);
      }
      this.#add(partition, typeof start === "number" ? BigInt(start) : start === "latest" || first < 0 ? end : first);
    }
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

  #add(partition: number, offset: bigint): void {
    const position = create(FetchPartitionSchema, { topic: this.#topic, topicId: this.#topicId, partition, offset });
    this.#positions.set(partition, position);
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
      const error = results.find((result) => result.error)?.error;
      if (!error) return new Map(results.map((result) => [result.partition, offsetOf(result)]));
      if (!error.retriable || now() > deadline) throw fromField(error);
    }
  }

  /** Returns the next records, or none after a second. */
  async #poll(partitions: FetchPartition[]): Promise<ConsumerRecord[]> {
    const { filter, readUncommitted } = this.#options;
    const request = { partitions, maxWaitMs: 1000, isolationLevel: isolation(readUncommitted), filter };
    const answer = await this.#connection
      .call(ConsumerService.method.fetch, request, undefined, this.#options)
      .catch((thrown) => {
        const error = asThalwegError(thrown);
        if (!partitions[0] || partitions.length > 1 || error.retriable) throw error;
        return this.#recover(partitions[0], error);
      });
    if (filter && answer && !answer.isFiltered) {
      throw new ThalwegError("UNSUPPORTED", "the broker is too old to filter a read; upgrade it");
    }
    const answered = answer?.partitions ?? [];
    for (const data of answered) {
      const position = this.#positions.get(data.partition) as FetchPartition;
      if (data.error) {
        await this.#recover(position, fromField(data.error));
        continue;
      }
      for (const gap of data.lost) {
        this.#connection.log.warn(skipped(this.#topic, data.partition, gap.firstOffset, gap.nextOffset));
      }
      position.offset = data.nextOffset;
      position.lastLeaderEpoch = data.lastLeaderEpoch ?? position.lastLeaderEpoch;
      // The next answer serves the other partitions first.
      this.#positions.delete(data.partition);
      this.#positions.set(data.partition, position);
    }
    const failing = new Set(answered.filter((data) => data.error).map((data) => data.partition));
    this.#failingSince = new Map([...this.#failingSince].filter(([partition]) => failing.has(partition)));
    const records = answered.flatMap(decode);
    if (failing.size > 0 && records.length === 0) await sleep(RETRY_PAUSE_MS);
    return records;
  }

  /** Continues after deleted records, and after passing errors. Throws all other errors. */
  async #recover(position: FetchPartition, error: ThalwegError): Promise<undefined> {
    const { partition, offset } = position;
    if (error.code === "OFFSET_OUT_OF_RANGE") {
      const first = (await this.#offsets([partition], OffsetSpec.EARLIEST)).get(partition) ?? 0n;
      if (offset < first) {
        this.#connection.log.warn(skipped(this.#topic, partition, offset, first));
        this.#add(partition, first);
        return;
      }
    }
    if (error.code === "STORAGE_ERROR" && !this.#failingSince.has(partition)) {
      this.#connection.log.warn(`cannot read ${this.#topic}-${partition}; retrying: ${error.message}`);
    }
    const since = this.#failingSince.get(partition) ?? now();
    this.#failingSince.set(partition, since);
    if (!error.retriable || now() - since > this.#connection.timeoutMs) throw error;
  }

  async #addNewPartitions(): Promise<void> {
    if (this.#options.partitions || this.#options.untilEnd || now() - this.#lookedUpAt < METADATA_AGE_MS) return;
    this.#lookedUpAt = now();
    const count = (await metadata(this.#connection, this.#topic, undefined, this.#options)).partitions.length;
    while (this.#positions.size < count) this.#add(this.#positions.size, 0n);
  }
}
