/** Reads the matching records of several partitions in the order of their times. The brokers search. */
import { ErrorCode, IsolationLevel, type Record as StoredRecord } from "../gen/common_pb.js";
import { OffsetSpec, RecordOutcome, type SearchResult } from "../gen/consumer_pb.js";
import type { DecodedRecord } from "../gen/schema_pb.js";
import { consumer, errorCodeOf, toFailure } from "./api.js";
import { sum } from "./format.js";
import { pause } from "./load.js";

/** About this many records are asked for first, over all partitions. Each further call takes more. */
const FIRST_RECORDS = 100;
const MOST_RECORDS = 10_000;
const UNDECODED = "Some records are left out, but might match.";
/** A reader of new records gets at most this many of a partition at once, and skips the older ones. */
const MAX_LIVE_RECORDS = 200;
/** The wait before a call is repeated, in milliseconds. */
const RETRY_MS = 1000;
/** A partition is given up after this many errors in a row that may pass, as during an election. */
const MAX_FAILURES = 8;
/** A smaller time probably counts seconds. */
const MIN_TIME_MS = 100_000_000_000n;
/** The note of a search that has gone on without the registry. */
export const NO_REGISTRY = "The schema registry does not answer. Records are shown and searched as bytes.";

/** A record, and its JSON. */
export interface Decodable {
  record: StoredRecord;
  /** The key and the value as JSON. Absent: the broker was not asked, or could not reach the registry. */
  decoded?: DecodedRecord;
}

/** A record with its partition, and with what has become of its transaction. */
export interface Row extends Decodable {
  partition: number;
  outcome: RecordOutcome;
}

/** Where reading begins. */
export type Start = { from: "newest" | "oldest" } | { from: "offset" | "time"; at: bigint };

/** What is read. */
export interface Source {
  topic: string;
  partitions: number[];
  filter: string;
  /** Whether records of open and aborted transactions are left out. */
  committedOnly: boolean;
  /** Whether decoded dates and times are ISO 8601 text. */
  isoTimes?: boolean;
}

/** Whether searches ask for JSON. A search that cannot reach the registry turns it off, and adds a note. */
export interface Decoding {
  isOn: boolean;
  notes: Set<string>;
}

/** Offsets of a partition. Without an end, they reach to that of the partition. */
interface Range {
  partition: number;
  firstOffset: bigint;
  endOffset?: bigint;
}

/** One partition. Its range is what is not searched yet. */
interface Part extends Required<Range> {
  /** Where new records begin. */
  liveOffset: bigint;
  /** The time of the last record that was searched. */
  reached?: bigint;
  /** The matches that are not returned yet. The next one is the last. */
  found: Row[];
  failures: number;
}

const least = (one: bigint, other: bigint): bigint => (one < other ? one : other);
const most = (one: bigint, other: bigint): bigint => (one > other ? one : other);
const sizeOf = (range?: Range): number => Math.max(0, Number((range?.endOffset ?? 0n) - (range?.firstOffset ?? 0n)));

function isolation(source: Pick<Source, "committedOnly">): IsolationLevel {
  return source.committedOnly ? IsolationLevel.READ_COMMITTED : IsolationLevel.READ_UNCOMMITTED;
}

/** One step of a search. It waits while the user's quota is used up, and goes on without an unreachable registry. */
async function search(
  source: Omit<Source, "partitions">,
  ranges: Range[],
  limits: { backwards?: boolean; maxRecords: number },
  decoding: Decoding,
  signal: AbortSignal,
): Promise<SearchResult[]> {
  const request = { topic: source.topic, filter: source.filter, isolationLevel: isolation(source), ranges, ...limits };
  for (;;) {
    const decode = decoding.isOn;
    try {
      const { results } = await consumer.search({ ...request, decode, isoTimes: source.isoTimes }, { signal });
      if (!decode || !results.some(({ error }) => error?.code === ErrorCode.COORDINATOR_NOT_AVAILABLE)) return results;
    } catch (error) {
      if (toFailure(error).kind === "throttled" && !signal.aborted) {
        await pause(RETRY_MS, signal);
        continue;
      }
      if (!decode || errorCodeOf(error) !== "COORDINATOR_NOT_AVAILABLE") throw error;
    }
    decoding.isOn = false;
    decoding.notes.add(NO_REGISTRY);
  }
}

function rowsOf({ records, rest }: SearchResult): Row[] {
  return records.flatMap(({ record, outcome, decoded }) =>
    record && rest ? [{ partition: rest.partition, record, outcome, decoded }] : [],
  );
}

/** Whether readers of committed records get the record. */
export function isCommitted({ outcome }: Row): boolean {
  return outcome !== RecordOutcome.ABORTED && outcome !== RecordOutcome.PENDING;
}

/** The first record of a range, decoded. `undefined` if it has none. `notes` gets the reason if nothing is decoded. */
export async function readFirst(
  source: Pick<Source, "topic" | "committedOnly" | "isoTimes">,
  range: Range,
  signal: AbortSignal,
  notes: Set<string> = new Set(),
): Promise<Row | undefined> {
  const decoding = { isOn: true, notes };
  for (let rest: Range | undefined = range; rest;) {
    const [result]: SearchResult[] = await search(
      { ...source, filter: "" },
      [rest],
      { maxRecords: 1 },
      decoding,
      signal,
    );
    if (result?.error) throw new Error(result.error.message);
    if (result?.records.length) return rowsOf(result)[0];
    rest = sizeOf(result?.rest) > 0 ? result?.rest : undefined;
  }
  return undefined;
}

/** The result of reading one offset. Without a row and an error, the topic has no record there. */
export interface Lookup {
  row?: Row;
  error?: string;
}

/** Reads and decodes single records in one step of a search. A result is `undefined` if the step did not get that far. */
export async function readEach(
  topic: string,
  places: { partition: number; offset: bigint }[],
  signal: AbortSignal,
): Promise<(Lookup | undefined)[]> {
  const source = { topic, filter: "", committedOnly: false };
  const ranges = places.map(({ partition, offset }) => ({ partition, firstOffset: offset, endOffset: offset + 1n }));
  const results = await search(source, ranges, { maxRecords: 1 }, { isOn: true, notes: new Set() }, signal);
  return results.map((result) => {
    const [row] = rowsOf(result);
    if (!row && result.error) return { error: result.error.message };
    return row || sizeOf(result.rest) === 0 ? { row } : undefined;
  });
}

/** Reads the records that existed when it was opened, and those that arrive later. */
export class Reader {
  /** The number of offsets that can be read. */
  total: number;
  /** What could not be read, for the user. */
  readonly notes = new Set<string>();
  /** The number of new offsets that arrived too fast to be read. */
  skipped = 0;
  /** Whether the records are decoded. */
  readonly decoding: Decoding = { isOn: true, notes: this.notes };
  private recordsAtOnce = FIRST_RECORDS;

  private constructor(
    private readonly source: Source,
    private readonly parts: Part[],
    private readonly backwards: boolean,
  ) {
    this.total = this.unread;
  }

  /** Finds the offsets at which reading begins and ends. */
  static async open(source: Source, start: Start, signal: AbortSignal): Promise<Reader> {
    if (start.from === "time" && start.at > 0n && start.at < MIN_TIME_MS) {
      throw new Error("The time is before March 1973. In a link, it must count milliseconds, not seconds.");
    }
    const list = async (spec: OffsetSpec, timestampMs: bigint = 0n, isolationLevel = isolation(source)) => {
      const partitions = source.partitions.map((partition) => ({ topic: source.topic, partition, spec, timestampMs }));
      return (await consumer.listOffsets({ partitions, isolationLevel }, { signal })).results;
    };
    // These come first, so that they exceed the other ends only if a transaction is open.
    const written = source.committedOnly ? await list(OffsetSpec.LATEST, 0n, IsolationLevel.READ_UNCOMMITTED) : [];
    const ends = await list(OffsetSpec.LATEST);
    const byTime = start.from === "time" ? await list(OffsetSpec.TIMESTAMP, start.at) : [];
    const parts: Part[] = [];
    const failed: string[] = [];
    for (const [index, { partition, offset: end, logStartOffset = 0n, error }] of ends.entries()) {
      const failure = error ?? byTime[index]?.error;
      const wanted = start.from === "offset" ? start.at : (byTime[index]?.offset ?? 0n);
      const firstOffset = wanted < 0n ? end : least(most(logStartOffset, wanted), end);
      if (failure) failed.push(`Partition ${partition} cannot be read: ${failure.message}`);
      else parts.push({ partition, firstOffset, endOffset: end, liveOffset: end, found: [], failures: 0 });
    }
    const reader = new Reader(source, parts, start.from === "newest");
    for (const note of failed) reader.notes.add(note);
    const held = ends.filter(({ offset, error }, index) => !error && (written[index]?.offset ?? 0n) > offset);
    if (held.length > 0) {
      const numbers = held.map(({ partition }) => partition).join(", ");
      reader.notes.add(`When reading began, an open transaction held back the newest records of partition ${numbers}.`);
    }
    return reader;
  }

  /** The number of offsets that `next` has not passed yet. */
  get unread(): number {
    return sum(this.parts, (part) => sizeOf(part) + part.found.length);
  }

  /** When a partition's next match comes at the earliest, in the order of reading. */
  private turnOf(part: Part): number {
    const time = part.found.at(-1)?.record.timestampMs ?? part.reached;
    return time === undefined ? Number.NEGATIVE_INFINITY : Number(this.backwards ? -time : time);
  }

  /** The partition that has the next match, or that must be searched before that is known. */
  private get first(): Part | undefined {
    let first: Part | undefined;
    for (const part of this.parts) {
      if (part.found.length + sizeOf(part) > 0 && (!first || this.turnOf(part) < this.turnOf(first))) first = part;
    }
    return first;
  }

  /** Searches at most once, and returns up to `count` of the next matches. */
  async next(count: number, signal: AbortSignal): Promise<Row[]> {
    if (this.first?.found.length === 0) await this.searchOn(signal);
    const rows: Row[] = [];
    while (rows.length < count) {
      const row = this.first?.found.pop();
      if (!row) break;
      rows.push(row);
    }
    return rows;
  }

  /** Searches the partitions that have few matches left. */
  private async searchOn(signal: AbortSignal): Promise<void> {
    const open = this.parts.filter((part) => sizeOf(part) > 0);
    const maxRecords = Math.ceil(this.recordsAtOnce / open.length);
    // A broker that runs out of time has searched the first ones.
    const parts = open.filter((part) => part.found.length <= maxRecords / 2);
    parts.sort((one, other) => one.found.length - other.found.length || this.turnOf(one) - this.turnOf(other) || 0);
    const results = await search(this.source, parts, { backwards: this.backwards, maxRecords }, this.decoding, signal);
    for (const [index, result] of results.entries()) {
      const [part, { rest, error, deletedOffsets }] = [parts[index], result];
      if (!part || rest?.endOffset === undefined) continue;
      if ((result.endOffset ?? part.endOffset) < part.endOffset) {
        this.notes.add(`Partition ${part.partition} now ends earlier than before. Press Refresh.`);
      }
      [part.firstOffset, part.endOffset] = [rest.firstOffset, rest.endOffset];
      part.found = rowsOf(result).reverse().concat(part.found);
      part.reached = result.reachedTimestampMs ?? part.reached;
      this.total -= Number(deletedOffsets);
      if (deletedOffsets > 0n) this.notes.add("The oldest records were deleted before they were read.");
      if (result.lostOffsets > 0n) this.notes.add(`The object store has lost records of partition ${part.partition}.`);
      this.noteUndecoded(result);
      part.failures = error ? part.failures + 1 : 0;
      if (error && (!error.retriable || part.failures >= MAX_FAILURES)) {
        this.notes.add(`The rest of partition ${part.partition} cannot be read: ${error.message}`);
        this.total -= sizeOf(part);
        part.firstOffset = part.endOffset;
      }
    }
    if (results.some(({ error }) => error?.retriable)) await pause(RETRY_MS, signal);
    this.recordsAtOnce = Math.min(this.recordsAtOnce * 2, MOST_RECORDS);
  }

  /** The matches after those that it has returned, the newest first. */
  async arrivals(signal: AbortSignal): Promise<Row[]> {
    if (this.parts.length === 0) return [];
    const ranges = this.parts.map(({ partition, liveOffset }) => ({ partition, firstOffset: liveOffset }));
    const results = await search(
      this.source,
      ranges,
      { backwards: true, maxRecords: MAX_LIVE_RECORDS },
      this.decoding,
      signal,
    );
    if (results.every((result) => result.error)) throw new Error(results[0]?.error?.message);
    const rows = results.flatMap((result, index) => {
      const part = this.parts[index];
      if (result.error) this.notes.add(`Partition ${part?.partition} has failed: ${result.error.message}`);
      if (!part || result.error || result.endOffset === undefined) return [];
      part.liveOffset = most(part.liveOffset, result.endOffset);
      this.skipped += sizeOf(result.rest) + Number(result.deletedOffsets);
      this.noteUndecoded(result);
      return rowsOf(result);
    });
    return rows.sort((one, other) => Number((other.record.timestampMs ?? 0n) - (one.record.timestampMs ?? 0n)));
  }

  /** Adds one note for all records that the filter could not check. */
  private noteUndecoded({ undecoded, rest }: SearchResult): void {
    if (!undecoded || [...this.notes].some((note) => note.startsWith(UNDECODED))) return;
    this.notes.add(
      `${UNDECODED} One is at offset ${undecoded.offset} of partition ${rest?.partition}; ${undecoded.problem}`,
    );
  }

  /** Reads these rows again, and some between them, to learn what has become of their transactions. */
  async readAgain(rows: Row[], signal: AbortSignal): Promise<Row[]> {
    const ranges = new Map<number, Required<Range>>();
    for (const {
      partition,
      record: { offset },
    } of rows) {
      const { firstOffset = offset, endOffset = 0n } = ranges.get(partition) ?? {};
      ranges.set(partition, {
        partition,
        firstOffset: least(firstOffset, offset),
        endOffset: most(endOffset, offset + 1n),
      });
    }
    const limits = { maxRecords: rows.length };
    return (await search(this.source, [...ranges.values()], limits, this.decoding, signal)).flatMap(rowsOf);
  }
}
