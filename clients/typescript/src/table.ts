import { metadata } from "./admin.js";
import type { Connection } from "./connection.js";
import { asThalwegError, checkHandler, copyOf, hasCode, invalid, isRetriable, ThalwegError } from "./error.js";
import { parse } from "./options.js";
import type { ConsumerRecord, Position } from "./record.js";
import { type Change, toRecord } from "./table-copy.js";
import { Feed } from "./table-feed.js";
import type { Entry } from "./table-order.js";
import { type Bounds, hasReached, lookUp } from "./table-progress.js";
import { after, backoff, now, parseWait, sleep, type WaitOptions } from "./waiting.js";

/** The greatest age of the last round of a table that has caught up. */
const MAX_AGE_MS = 10_000;

/** Options of a table. */
export interface TableOptions {
  /**
   * Gets each loaded key and each later change. The table awaits it, so it must not wait for the table. If it throws, the
   * table fails with HANDLER_FAILED.
   */
  onChange?: (change: Change) => unknown;
  /** Limits the records. Above it, the table fails with TABLE_FULL. Default 256 MiB. */
  maxBytes?: number;
  /** Ends the first load with the signal's reason. */
  signal?: AbortSignal;
}

/**
 * The latest committed record of each key of a topic. In an outage, it keeps its records. After a failure, all reads and
 * waits throw that error. It keeps the process alive until it or its client is closed.
 */
export class Table {
  readonly #connection: Connection;
  readonly #topic: string;
  readonly #feed: Feed;
  readonly #loadSignal: AbortSignal | undefined;
  readonly #onEnd: () => void;
  /** The reason is the table's failure. */
  readonly #ended = new AbortController();

  /** @internal */
  constructor(connection: Connection, topic: string, options: TableOptions, onEnd: () => void) {
    const parsed = parse(options, { onChange: "function", maxBytes: "number", signal: "any" });
    const { onChange, maxBytes = 256 << 20 } = parsed;
    if (onChange) checkHandler(onChange);
    if (maxBytes < 1) throw new TypeError(`maxBytes must be positive, not ${maxBytes}`);
    this.#connection = connection;
    this.#topic = topic;
    this.#feed = new Feed(connection, topic, { onChange, maxBytes, signal: this.#ended.signal });
    this.#loadSignal = parsed.signal;
    this.#onEnd = onEnd;
  }

  /** @internal Begins to follow the topic, and waits for the first load. */
  async open(): Promise<void> {
    const signal = this.#loadSignal;
    try {
      const first = await this.#lookUp(now() + this.#connection.timeoutMs, signal);
      this.#feed.follow(first).catch((thrown) => {
        const error = asThalwegError(thrown);
        if (this.#feed.topicId && !this.#ended.signal.aborted) {
          this.#connection.log.warn(`the table of ${this.#topic} has failed: ${error.message}`);
        }
        this.#fail(error);
      });
      await this.#wait(() => this.#feed.topicId !== "", Number.POSITIVE_INFINITY, signal);
    } catch (error) {
      this.close();
      throw signal?.aborted ? signal.reason : error;
    }
  }

  /** Returns the record of a key. Text is encoded as UTF-8. */
  get(key: Uint8Array | string): ConsumerRecord | undefined {
    const packed = Buffer.from(key).toString("latin1");
    const entry = this.#entries().get(packed);
    return entry && toRecord(this.#topic, packed, entry);
  }

  /** The number of keys. */
  get size(): number {
    return this.#entries().size;
  }

  /** Iterates over a snapshot of the records, in no order. */
  [Symbol.iterator](): IteratorObject<ConsumerRecord, undefined> {
    return [...this.#entries()].values().map(([key, entry]) => toRecord(this.#topic, key, entry));
  }

  /** Whether the table follows its topic, and has every write that was acknowledged 10 s ago. */
  get isCaughtUp(): boolean {
    return !this.#ended.signal.aborted && !this.#feed.problem && Date.now() - this.#feed.caughtUpAt < MAX_AGE_MS;
  }

  /**
   * Waits until the table has all writes and commits that were acknowledged before this call. Throws a retriable error
   * after `timeoutMs`. Default: the client's.
   */
  catchUp(options: WaitOptions = {}): Promise<void> {
    return this.waitFor({ partition: 0, offset: -1 }, options);
  }

  /** Waits until the table has this write to its topic. The options are as for `catchUp`. */
  async waitFor({ partition, offset, delayId }: Position, options: WaitOptions = {}): Promise<void> {
    this.#entries();
    if (!Number.isInteger(offset)) throw new TypeError("waitFor needs the position of a write; await the send");
    if (delayId) throw invalid("a delayed record has no offset yet, so a table cannot wait for it");
    const { timeoutMs, signal } = parseWait(options);
    const deadline = now() + (options.timeoutMs === undefined ? this.#connection.timeoutMs : timeoutMs);
    try {
      // The table may still have a deleted topic, so the wait needs the topic's id.
      const { topicId, starts, ends } =
        offset < 0
          ? await this.#lookUp(deadline, signal)
          : { ...(await this.#lookUpStarts(deadline, signal)), ends: new Map([[partition, offset + 1]]) };
      const feed = this.#feed;
      const holds = () => feed.topicId === topicId && hasReached(feed.starts, starts) && hasReached(feed.visible, ends);
      await this.#wait(holds, deadline, signal);
    } catch (error) {
      throw signal?.aborted ? signal.reason : error;
    }
  }

  /** Stops following the topic, and frees the records. It does not wait for a running `onChange`. */
  close(): void {
    this.#fail(new ThalwegError("CLOSED", "the table is closed"));
  }

  /** Closes the table at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close();
  }

  #entries(): Map<string, Entry> {
    if (this.#ended.signal.aborted) throw copyOf(this.#ended.signal.reason);
    return this.#feed.entries;
  }

  async #lookUp(deadline: number, signal: AbortSignal | undefined): Promise<Bounds> {
    for (let failures = 1; ; await sleep(backoff(failures++), signal)) {
      try {
        return await lookUp(this.#connection, this.#topic, signal, deadline);
      } catch (error) {
        if (!isRetriable(error) || hasCode(error, "UNKNOWN_TOPIC") || now() + backoff(failures) >= deadline)
          throw error;
      }
    }
  }

  async #lookUpStarts(deadline: number, signal: AbortSignal | undefined): Promise<Pick<Bounds, "topicId" | "starts">> {
    try {
      return await lookUp(this.#connection, this.#topic, signal, deadline);
    } catch (error) {
      if (!isRetriable(error) || now() >= deadline) throw error;
      // Another partition may be offline, which must not hold up the wait for one write.
      const { topicId } = await metadata(this.#connection, this.#topic, deadline, { signal });
      return { topicId, starts: new Map() };
    }
  }

  async #wait(holds: () => boolean, deadline: number, signal: AbortSignal | undefined): Promise<void> {
    const { changed } = this.#feed;
    const forget = after(Number.POSITIVE_INFINITY, [signal], () => changed.notify());
    while (!holds() && now() < deadline && !signal?.aborted && !this.#ended.signal.aborted) {
      await changed.wait(deadline - now());
    }
    forget();
    this.#entries();
    if (holds()) return;
    const cause = this.#feed.problem ?? "it is behind, or an open transaction hides records";
    const text = `the table of ${this.#topic} lacks the records: ${cause}`;
    throw new ThalwegError("WAIT_TIMED_OUT", text, { retriable: true });
  }

  #fail(error: ThalwegError): void {
    this.#ended.abort(error);
    this.#feed.entries = new Map();
    this.#feed.changed.notify();
    this.#onEnd();
  }
}
