/** Takes records out of the list: into a file, or into another topic. */
import { base64Encode } from "@bufbuild/protobuf/wire";
import { failedItems, PartlyFailed, producer, toFailure } from "./api.js";
import { sizeOf } from "./browse.js";
import { bytes, count, plural } from "./format.js";
import { Reader, type Row, type Source, type Start } from "./reader.js";
import { toText } from "./text.js";

/** The most that the page holds. */
const MAX_ROWS = 100_000;
const MAX_BYTES = 128 << 20;
/** The most bytes of one write. It stays below the 1 MiB that proxies usually accept. */
const WRITE_BYTES = 512 << 10;
/** About what a record and a header take in a request, besides their contents. */
const OVERHEAD = 24;

/** The matches so far, oldest first. */
export interface Collected {
  rows: Row[];
  /** The share of the offsets that is searched, from 0 to 1. */
  share: number;
  isComplete: boolean;
  /** What could not be read. */
  notes: string[];
}

/** Finds all matches, and tells how far it is after each step. Throws if they are too many. */
export async function* collect(source: Source, start: Start, signal: AbortSignal): AsyncGenerator<Collected> {
  const reader = await Reader.open(source, "at" in start ? start : { from: "oldest" }, signal);
  // Only the filter needs the JSON. Files and copies get the stored bytes.
  reader.decoding.isOn = source.filter !== "";
  const rows: Row[] = [];
  let size = 0;
  do {
    for (const row of await reader.next(MAX_ROWS, signal)) {
      rows.push({ ...row, decoded: undefined });
      size += sizeOf(row);
    }
    if (rows.length > MAX_ROWS || size > MAX_BYTES) {
      const limit = `${count(MAX_ROWS)} records or ${bytes(MAX_BYTES)}`;
      throw new Error(`There are more than ${limit}. Narrow the search, or use thalweg consume --filter.`);
    }
    yield { rows, share: 1 - reader.unread / reader.total, isComplete: reader.unread === 0, notes: [...reader.notes] };
  } while (reader.unread > 0);
}

/** A record as `thalweg consume -o json` prints it. */
export function jsonLine(topic: string, { partition, record }: Row): string {
  const json = (data?: Uint8Array) => (data ? (toText(data) ?? { base64: base64Encode(data) }) : null);
  const headers = record.headers.map(({ key, rawKey, value }) => ({
    key: rawKey.length > 0 ? json(rawKey) : key,
    value: json(value),
  }));
  const rest = JSON.stringify({ key: json(record.key), value: json(record.value), headers, topic });
  // A number of JavaScript is too small for these.
  return `{"partition":${partition},"offset":${record.offset},"timestamp":${record.timestampMs ?? -1},${rest.slice(1)}\n`;
}

/** Lets the browser save a file. */
export function download(name: string, parts: BlobPart[]): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** Where copies go. */
export interface Target {
  topic: string;
  keepsPartitions: boolean;
  keepsTimes: boolean;
}

/** The rows in groups that fit one write, each of one partition and in its order. */
function* writesOf(rows: Row[]): Generator<Row[]> {
  let [group, size]: [Row[], number] = [[], 0];
  for (const row of rows) {
    const added = sizeOf(row) + OVERHEAD * (1 + row.record.headers.length);
    if (group[0] && (size + added > WRITE_BYTES || group[0].partition !== row.partition)) {
      yield group;
      [group, size] = [[], 0];
    }
    group.push(row);
    size += added;
  }
  if (group[0]) yield group;
}

/** The error for rows of one partition. It names the largest, because that may be what the topic refuses. */
function failure(message: string, rows: Row[], items: string[] = []): Error {
  const [largest] = rows.toSorted((one, other) => sizeOf(other) - sizeOf(one));
  if (!largest) return new PartlyFailed(message, items);
  const place = `offset ${count(largest.record.offset)} of partition ${largest.partition}`;
  const text = `${message}. The largest record of this write is at ${place}, with ${bytes(sizeOf(largest))}.`;
  return new PartlyFailed(text, items);
}

/** Writes the rows, and calls `onWritten` with those that are acknowledged. Throws at the first failure. */
export async function copyTo(
  target: Target,
  rows: Row[],
  onWritten: (rows: Row[]) => void,
  signal: AbortSignal,
): Promise<void> {
  for (const group of writesOf(rows.toSorted((one, other) => one.partition - other.partition))) {
    if (signal.aborted) throw new Error("The copy was stopped.");
    const records = group.map(({ record: { key, value, headers, timestampMs = -1n } }) => ({
      key,
      value,
      headers,
      timestampMs: target.keepsTimes && timestampMs >= 0n ? timestampMs : undefined,
    }));
    const partition = target.keepsPartitions ? group[0]?.partition : undefined;
    const { positions, results } = await producer
      .produce({
        topic: target.topic,
        partition,
        payload: { case: "records", value: { records } },
      })
      .catch((error: unknown) => {
        throw failure(toFailure(error).message, group);
      });
    const isWritten = (index: number): boolean => (positions[index]?.offset ?? -1n) >= 0n;
    onWritten(group.filter((_, index) => isWritten(index)));
    const failed = failedItems(results, (result) => `Partition ${result.partition}`);
    const rest = group.filter((_, index) => !isWritten(index));
    if (failed.length > 0) throw failure(`The write has failed in ${plural(failed.length, "partition")}`, rest, failed);
  }
}
