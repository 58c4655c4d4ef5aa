/** The state of the list of records: pages, the search, and the live tail. */
import { useEffect, useRef, useState } from "preact/hooks";
import { RecordOutcome } from "../gen/consumer_pb.js";
import { type Failure, toFailure } from "./api.js";
import { pause } from "./load.js";
import { type Decodable, Reader, type Row, type Source, type Start } from "./reader.js";

/** The number of records that each step adds. */
const PAGE = 50;
/** A search stops after this time, and asks whether to go on. */
const SEARCH_MS = 30_000;
/** The list keeps at most this many records and bytes. */
const MAX_ROWS = 500;
const MAX_BYTES = 64 << 20;
/** The least time between two fetches of new records, in milliseconds. */
const LIVE_PAUSE_MS = 600;
/** The time between two looks at records whose transactions are open. */
const PENDING_MS = 3000;

/** What the list shows. */
export interface Listing {
  rows: Row[];
  /** The number of offsets that were looked at, and that there are. */
  looked: number;
  total: number;
  found: number;
  /** New records that were added, and that came too fast. */
  arrived: number;
  skipped: number;
  isBusy: boolean;
  /** Whether the live tail has pushed older records out, so that the next page would leave a gap. */
  isCut: boolean;
  /** Whether further pages have pushed the first records out, so that new ones would leave a gap. */
  lacksFirst: boolean;
  notes: string[];
  failure?: Failure;
}

/** The listing with its commands. */
export interface Browser extends Listing {
  more: () => void;
  stop: () => void;
}

const OPENING: Listing = {
  rows: [],
  looked: 0,
  total: 0,
  found: 0,
  arrived: 0,
  skipped: 0,
  isBusy: true,
  isCut: false,
  lacksFirst: false,
  notes: [],
};

/** `PARTITION:OFFSET` */
export function placeOf({ partition, record }: Row): string {
  return `${partition}:${record.offset}`;
}

/** The bytes of a record's key, value and headers. */
export function sizeOf({ record }: Decodable): number {
  const headers = record.headers.reduce((total, { key, value }) => total + key.length + (value?.length ?? 0), 0);
  return (record.key?.length ?? 0) + (record.value?.length ?? 0) + headers;
}

/** About the memory that a row takes. Its JSON can be much larger than its bytes. */
function memoryOf(row: Row): number {
  return sizeOf(row) + (row.decoded?.key?.json.length ?? 0) + (row.decoded?.value?.json.length ?? 0);
}

/** The first rows that fit the limits. */
function fitting(rows: Row[]): Row[] {
  let bytes = 0;
  const beyond = rows.findIndex((row, index) => {
    bytes += memoryOf(row);
    return index >= MAX_ROWS || (index > 0 && bytes > MAX_BYTES);
  });
  return beyond < 0 ? rows : rows.slice(0, beyond);
}

/** Reads records. It begins again when `key` changes. With `isLive`, new records are added at the top. */
export function useBrowser(key: string, source: Source, start: Start, isLive: boolean): Browser {
  const [listing, setListing] = useState(OPENING);
  const [reader, setReader] = useState<Reader>();
  const paging = useRef(new AbortController());
  const change = (changes: (before: Listing) => Partial<Listing>): void =>
    setListing((before) => ({ ...before, ...changes(before) }));

  const readPage = async (open: (signal: AbortSignal) => Promise<Reader>): Promise<void> => {
    paging.current = new AbortController();
    const { signal } = paging.current;
    change(() => ({ isBusy: true, failure: undefined }));
    try {
      const from = await open(signal);
      const until = Date.now() + SEARCH_MS;
      let [wanted, bytes] = [PAGE, 0];
      do {
        const rows = await from.next(wanted, signal);
        if (signal.aborted && paging.current.signal !== signal) return;
        wanted -= rows.length;
        bytes += rows.reduce((total, row) => total + memoryOf(row), 0);
        const progress = { looked: from.total - from.unread, total: from.total, notes: [...from.notes] };
        change((before) => {
          const kept = fitting([...before.rows, ...rows].reverse()).reverse();
          const lacksFirst = before.lacksFirst || kept.length < before.rows.length + rows.length;
          return { ...progress, lacksFirst, found: before.found + rows.length, rows: kept };
        });
      } while (wanted > 0 && bytes < MAX_BYTES / 4 && from.unread > 0 && Date.now() < until && !signal.aborted);
    } catch (error) {
      if (!signal.aborted) change(() => ({ failure: toFailure(error) }));
    }
    if (paging.current.signal === signal) change(() => ({ isBusy: false }));
  };

  // The key stands for the source and the start.
  useEffect(() => {
    setListing(OPENING);
    setReader(undefined);
    void readPage(async (signal) => {
      const opened = await Reader.open(source, start, signal);
      if (!signal.aborted) setReader(opened);
      return opened;
    });
    return () => paging.current.abort();
  }, [key]);

  useEffect(() => {
    if (!reader || !isLive || listing.lacksFirst) return;
    const stop = new AbortController();
    const { signal } = stop;
    const follow = async (): Promise<void> => {
      while (!signal.aborted) {
        try {
          const arrived = await reader.arrivals(signal);
          change((before) => {
            const rows = fitting([...arrived, ...before.rows]);
            const isCut = before.isCut || rows.length < arrived.length + before.rows.length;
            const notes = [...reader.notes];
            return {
              rows,
              isCut,
              notes,
              arrived: before.arrived + arrived.length,
              skipped: reader.skipped,
              failure: undefined,
            };
          });
          await pause(LIVE_PAUSE_MS, signal);
        } catch (error) {
          const failure = toFailure(error);
          if (!signal.aborted) change(() => ({ failure }));
          if (failure.kind === "refused") return;
          await pause(5 * LIVE_PAUSE_MS, signal);
        }
      }
    };
    void follow();
    return () => stop.abort();
  }, [reader, isLive, listing.lacksFirst]);

  const pending = listing.rows.filter(({ outcome }) => outcome === RecordOutcome.PENDING);
  const latestPending = useRef(pending);
  latestPending.current = pending;
  useEffect(() => {
    if (!reader || pending.length === 0) return;
    const stop = new AbortController();
    const update = async (): Promise<void> => {
      for (await pause(PENDING_MS, stop.signal); !stop.signal.aborted; await pause(PENDING_MS, stop.signal)) {
        // After a failure, the records stay pending.
        const again = await reader.readAgain(latestPending.current, stop.signal).catch(() => []);
        const byPlace = new Map(again.map((row) => [placeOf(row), row]));
        change((before) => ({ rows: before.rows.map((row) => byPlace.get(placeOf(row)) ?? row) }));
      }
    };
    void update();
    return () => stop.abort();
  }, [reader, pending.length > 0]);

  const more = (): void => {
    if (reader && !listing.isBusy) void readPage(async () => reader);
  };
  return { ...listing, more, stop: () => paging.current.abort() };
}
