/** Reads the records of several partitions in the order of their times, forwards or backwards. */
import { IsolationLevel, type Record as StoredRecord } from "../gen/common_pb.js";
import { OffsetSpec, type PartitionData } from "../gen/consumer_pb.js";
import { consumer } from "./api.js";
import { plural, sum } from "./format.js";

/** About this many bytes are fetched at once, over all partitions. */
const FETCH_BYTES = 4 << 20;
/** About this many records are fetched first. Each further fetch takes more. */
const FIRST_RECORDS = 100;
/** A reader of new records skips those that are further than this from the end of their partition. */
const MAX_LIVE_LAG = 200n;

/** A record with its partition. */
export interface Row {
  partition: number;
  record: StoredRecord;
}

/** Where reading begins. */
export type Start = { from: "newest" | "oldest" } | { from: "offset" | "time"; at: bigint };

/** What is read. */
export interface Source {
  topic: string;
  partitions: number[];
  /** Whether records of open and aborted transactions are left out. */
  committedOnly: boolean;
}

/** One partition. The offsets from `low` to before `high` are not fetched yet. */
interface Part {
  partition: number;
  low: bigint;
  high: bigint;
  /** Where new records begin. */
  end: bigint;
  recordBytes: number;
  /** The number of records that the last fetch aimed at. */
  share: number;
  /** Backwards: a fetch covers this many offsets for each record. It grows in the gaps of a compacted log. */
  stride: bigint;
  /** The fetched records. The next one is the last. */
  fetched: StoredRecord[];
}

const least = (one: bigint, other: bigint): bigint => (one < other ? one : other);
const most = (one: bigint, other: bigint): bigint => (one > other ? one : other);

function recordsOf(data: PartitionData): StoredRecord[] {
  return data.data.case === "records" ? data.data.value.records : [];
}

function isolation(source: Source): IsolationLevel {
  return source.committedOnly ? IsolationLevel.READ_COMMITTED : IsolationLevel.READ_UNCOMMITTED;
}

/** Reads one record. `undefined` if the offset has none. */
export async function readOne(
  topic: string,
  partition: number,
  offset: bigint,
  signal: AbortSignal,
): Promise<Row | undefined> {
  const answer = await consumer.fetch(
    { partitions: [{ topic, partition, offset, maxBytes: 1 }], minBytes: 0 },
    { signal },
  );
  const record = answer.partitions.flatMap(recordsOf).find((one) => one.offset === offset);
  return record && { partition, record };
}

/** Reads the records that existed when it was opened, and those that arrive later. */
export class Reader {
  /** The number of offsets to read. */
  readonly total: number;
  /** What could not be read, for the user. */
  readonly notes = new Set<string>();
  /** The number of records that `next` has looked at. */
  examined = 0;
  private recordsAtOnce = FIRST_RECORDS;
  private skippedLive = 0n;

  private constructor(
    private readonly source: Source,
    private readonly parts: Part[],
    private readonly isBackwards: boolean,
  ) {
    this.total = this.unread;
  }

  /** Finds the offsets at which reading begins and ends. */
  static async open(source: Source, start: Start, signal: AbortSignal): Promise<Reader> {
    const list = async (spec: OffsetSpec, timestampMs: bigint = 0n) => {
      const partitions = source.partitions.map((partition) => ({ topic: source.topic, partition, spec, timestampMs }));
      return (await consumer.listOffsets({ partitions, isolationLevel: isolation(source) }, { signal })).results;
    };
    const ends = await list(OffsetSpec.LATEST);
    const byTime = start.from === "time" ? await list(OffsetSpec.TIMESTAMP, start.at) : [];
    const parts: Part[] = [];
    const failed: string[] = [];
    for (const [index, { partition, offset: end, logStartOffset = 0n, logBytes = 0n, error }] of ends.entries()) {
      const failure = error ?? byTime[index]?.error;
      const wanted = start.from === "offset" ? start.at : (byTime[index]?.offset ?? 0n);
      const low = wanted < 0n ? end : least(most(logStartOffset, wanted), end);
      const recordBytes = Number(logBytes) / Number(most(1n, end - logStartOffset)) + 50;
      if (failure) failed.push(failure.message);
      else parts.push({ partition, low, high: end, end, recordBytes, share: 0, stride: 1n, fetched: [] });
    }
    const reader = new Reader(source, parts, start.from === "newest");
    if (failed[0]) reader.notes.add(`${plural(failed.length, "partition")} cannot be read: ${failed[0]}`);
    return reader;
  }

  /** The number of offsets that `next` has not passed yet. */
  get unread(): number {
    return sum(this.parts, (part) => Number(part.high - part.low) + part.fetched.length);
  }

  /** Fetches at most once, and returns up to `count` of the next records that `accepts` takes. */
  async next(count: number, signal: AbortSignal, accepts: (record: StoredRecord) => boolean): Promise<Row[]> {
    const isDry = (part: Part): boolean => part.fetched.length === 0 && part.low < part.high;
    // Those that will soon be dry use the same call.
    const isLow = (part: Part): boolean => part.fetched.length <= part.share / 2 && part.low < part.high;
    if (this.parts.some(isDry)) await this.fetch(this.parts.filter(isLow), signal);
    const rows: Row[] = [];
    // A partition without a fetched record may have the next one.
    if (this.parts.some(isDry)) return rows;
    const time = (part: Part): bigint => (part.fetched.at(-1)?.timestampMs ?? 0n) * (this.isBackwards ? -1n : 1n);
    while (rows.length < count) {
      let first: Part | undefined;
      for (const part of this.parts) if (part.fetched.length > 0 && (!first || time(part) < time(first))) first = part;
      const record = first?.fetched.pop();
      if (!first || !record) break;
      this.examined++;
      if (accepts(record)) rows.push({ partition: first.partition, record });
      if (isDry(first)) break;
    }
    return rows;
  }

  /** Fetches the next piece of each of these partitions. */
  private async fetch(parts: Part[], signal: AbortSignal): Promise<void> {
    const shares = this.parts.filter((part) => part.low < part.high).length;
    const pieces = parts.map((part) => {
      part.share = Math.ceil(Math.min(this.recordsAtOnce, FETCH_BYTES / part.recordBytes) / shares);
      const size = least(BigInt(part.share) * part.stride, part.high - part.low);
      const from = this.isBackwards ? part.high - size : part.low;
      return { part, from, at: from, to: from + size, records: [] as StoredRecord[] };
    });
    const isTooFull = ({ part, records }: (typeof pieces)[0]): boolean => records.length > part.share;
    for (let open = pieces; open.length > 0; open = open.filter((piece) => piece.at < piece.to && !isTooFull(piece))) {
      const partitions = open.map(({ part, at, to }) => {
        const maxBytes = Math.min(
          Math.ceil(Math.min(Number(to - at), part.share) * part.recordBytes * 2) + 16_384,
          FETCH_BYTES,
        );
        return { topic: this.source.topic, partition: part.partition, offset: at, maxBytes };
      });
      const request = { partitions, minBytes: 0, maxBytes: FETCH_BYTES, isolationLevel: isolation(this.source) };
      const answers = new Map(
        (await consumer.fetch(request, { signal })).partitions.map((one) => [one.partition, one]),
      );
      let hasMoved = false;
      for (const piece of open) {
        const data = answers.get(piece.part.partition);
        if (!data) continue;
        if (data.error) throw new Error(data.error.message);
        piece.records = piece.records.concat(
          recordsOf(data).filter(({ offset }) => offset >= piece.at && offset < piece.to),
        );
        hasMoved ||= data.nextOffset > piece.at;
        piece.at = recordsOf(data).find(({ offset }) => offset >= piece.to)?.offset ?? most(piece.at, data.nextOffset);
      }
      if (!hasMoved) throw new Error("The topic has changed since this view was opened. Press Refresh.");
    }
    // Only now, so that a fetch that was stopped can be repeated.
    for (const piece of pieces) {
      const { part, from, at, records } = piece;
      if (isTooFull(piece)) {
        part.stride = most(1n, part.stride / 8n);
      } else if (this.isBackwards) {
        [part.fetched, part.high] = [records.concat(part.fetched), from];
        if (records.length < part.share / 4) part.stride *= 2n;
      } else {
        [part.fetched, part.low] = [records.reverse().concat(part.fetched), least(at, part.high)];
      }
    }
    this.recordsAtOnce = Math.min(this.recordsAtOnce * 2, 20_000);
  }

  /** Waits a few seconds for records after those that it has returned. Returns the newest first. */
  async arrivals(signal: AbortSignal): Promise<Row[]> {
    const partitions = this.parts.map(({ partition, end }) => ({ topic: this.source.topic, partition, offset: end }));
    const request = { partitions, maxWaitMs: 5000, maxBytes: FETCH_BYTES, isolationLevel: isolation(this.source) };
    const answers = new Map((await consumer.fetch(request, { signal })).partitions.map((one) => [one.partition, one]));
    const failure = [...answers.values()].find((data) => data.error)?.error;
    if (failure && [...answers.values()].every((data) => data.error)) throw new Error(failure.message);
    const rows = this.parts.flatMap((part) => {
      const data = answers.get(part.partition);
      if (data?.error) this.notes.add(`Partition ${part.partition} has failed: ${data.error.message}`);
      if (!data || data.error) return [];
      const records = recordsOf(data).filter(({ offset }) => offset >= part.end);
      const readable = this.source.committedOnly ? data.lastStableOffset : data.highWatermark;
      part.end = most(data.nextOffset, readable - MAX_LIVE_LAG);
      this.skippedLive += part.end - data.nextOffset;
      return records.map((record) => ({ partition: part.partition, record })).reverse();
    });
    return rows.sort((one, other) => Number((other.record.timestampMs ?? 0n) - (one.record.timestampMs ?? 0n)));
  }

  /** The number of new records that arrived too fast to be fetched. */
  get skipped(): number {
    return Number(this.skippedLive);
  }
}
