import type { Connection } from "./connection.js";
import { asThalwegError, checkFinished, ThalwegError } from "./error.js";
import { type Chunk, Fetcher, Outage } from "./fetcher.js";
import { type Change, Copy, differences, type EntryChange, toChange } from "./table-copy.js";
import { type Entry, Order, UnknownOrder } from "./table-order.js";
import {
  type Bounds,
  hasReached,
  lookUp,
  MissedTombstones,
  type Offsets,
  Outdated,
  Progress,
} from "./table-progress.js";
import { backoff, Notifier, sleep, turnOfEventLoop } from "./waiting.js";

const LOOKUP_INTERVAL_MS = 2_000;
/** The most loads in a row that may miss tombstones, or leave keys undecided. */
const MAX_FAILED_LOADS = 3;

interface FeedOptions {
  onChange?: (change: Change) => unknown;
  maxBytes: number;
  /** Ends the feed. */
  signal: AbortSignal;
}

/** One pass over the topic. */
interface Pass {
  held: Copy;
  progress: Progress;
}

/** Keeps a table up to date. If its copy may be wrong, it loads a new one, which then replaces it. */
export class Feed {
  readonly changed = new Notifier();
  /** The entries that the application reads. */
  entries = new Map<string, Entry>();
  /** The id of their topic. It is empty until the first load has ended. */
  topicId = "";
  /** The offsets below which all changes are visible. A problem empties them. */
  visible: Offsets = new Map();
  /** The first offsets. The keys of all earlier records are gone. */
  starts: Offsets = new Map();
  caughtUpAt = 0;
  problem: string | undefined;
  readonly #connection: Connection;
  readonly #topic: string;
  readonly #options: FeedOptions;
  readonly #outage: Outage;
  #failedLoads = 0;

  constructor(connection: Connection, topic: string, options: FeedOptions) {
    this.#connection = connection;
    this.#topic = topic;
    this.#options = options;
    this.#outage = new Outage(connection, topic, options.signal);
  }

  /** Makes one pass over the topic after the other. It only ends with an error. */
  async follow(first: Bounds): Promise<never> {
    for (let bounds = first; ; bounds = await this.#lookUpAgain()) {
      const reason = await this.#read(bounds).catch((thrown: unknown) => thrown);
      if (!(reason instanceof Outdated)) throw reason;
      if (reason instanceof MissedTombstones || reason instanceof UnknownOrder) this.#failedLoads++;
      if (this.#failedLoads > MAX_FAILED_LOADS) {
        if (reason instanceof UnknownOrder) throw new ThalwegError("INVALID_RECORD", reason.message);
        const text = `loading ${this.#topic} takes longer than its delete.retention.ms; raise that setting`;
        throw new ThalwegError("INVALID_CONFIG", text);
      }
      this.#connection.log.warn(`the table of ${this.#topic} loads again: ${reason.message}`);
      this.problem = `it loads again: ${reason.message}`;
      this.visible.clear();
      await sleep(backoff(1), this.#options.signal);
    }
  }

  #lookUp(): Promise<Bounds | ThalwegError> {
    return lookUp(this.#connection, this.#topic, this.#options.signal).catch(asThalwegError);
  }

  async #lookUpAgain(): Promise<Bounds> {
    for (;;) {
      const found = await this.#lookUp();
      if (!(found instanceof ThalwegError)) return found;
      await this.#outage.endure([found], false);
    }
  }

  /** Reads the topic from its beginning into a new copy, until that is outdated. */
  async #read(first: Bounds): Promise<never> {
    const { maxBytes, signal } = this.#options;
    const held = new Copy(this.#topic, maxBytes, new Order(this.#topic, first), this.#connection.log);
    const progress = new Progress(this.#topic, first);
    const fetcher = new Fetcher(this.#connection, this.#topic, first.topicId, { signal });
    for (const [partition, start] of first.starts) fetcher.seek(partition, BigInt(start));
    const pass = { held, progress };
    await this.#takeBounds(pass, first);
    for (let failures: ThalwegError[] = []; ;) {
      const isDue = failures.length > 0 || Math.abs(Date.now() - progress.bounds.at) >= LOOKUP_INTERVAL_MS;
      const found = isDue ? await this.#lookUp() : undefined;
      failures = found instanceof ThalwegError ? [found] : [];
      if (found && !(found instanceof ThalwegError)) await this.#takeBounds(pass, found);
      // The broker does not end its wait for the marker of a transaction, which may be all that a round lacks.
      const [chunks, refused] = await fetcher.fetch(progress.round ? 100 : 1000);
      if (refused.values().some((error) => error.code === "OFFSET_OUT_OF_RANGE")) {
        throw new Outdated("the topic has lost records, or has deleted them before they were read");
      }
      failures.push(...refused.values());
      if (failures[0]) {
        progress.round = undefined;
        if (!this.problem) this.visible.clear();
        this.problem = failures[0].message;
      }
      await this.#apply(pass, chunks);
      await this.#outage.endure(failures, chunks.length > 0);
    }
  }

  async #apply(pass: Pass, chunks: Chunk[]): Promise<void> {
    const isServed = pass.held.entries === this.entries;
    const changes = isServed && this.#options.onChange ? [] : undefined;
    for (const chunk of chunks) pass.progress.noteChunk(chunk);
    for (const chunk of chunks) pass.held.apply(chunk.records, changes);
    if (isServed) {
      await this.#call(changes ?? []);
      pass.held.order.check();
      for (const { partition, next } of chunks) this.visible.set(partition, next);
      this.changed.notify();
    }
    await this.#endRound(pass);
  }

  async #takeBounds(pass: Pass, bounds: Bounds): Promise<void> {
    const { held, progress } = pass;
    const before = progress.bounds;
    if (!progress.round) held.beginRound(progress.offsets);
    progress.noteBounds(bounds);
    if (!hasReached(before.starts, bounds.starts)) {
      const gone = held.dropBefore(bounds.starts);
      if (held.entries === this.entries) {
        await this.#call(gone);
        this.starts = bounds.starts;
        this.changed.notify();
      }
    }
    await this.#endRound(pass);
  }

  /** Serves a copy that has become complete. */
  async #endRound({ held, progress }: Pass): Promise<void> {
    const caughtUpAt = progress.endRound();
    if (caughtUpAt === undefined) return;
    held.endRound();
    const old = this.entries;
    if (old !== held.entries) {
      held.order.noteLoaded(held.entries, progress.bounds.starts);
      held.order.check();
    }
    this.entries = held.entries;
    if (old !== held.entries) await this.#call(differences(old, held.entries));
    this.topicId = progress.bounds.topicId;
    this.visible = new Map(progress.offsets);
    this.starts = progress.bounds.starts;
    this.caughtUpAt = caughtUpAt;
    this.problem = undefined;
    this.#failedLoads = 0;
    this.changed.notify();
  }

  async #call(changes: Iterable<EntryChange>): Promise<void> {
    const { onChange, signal } = this.#options;
    if (!onChange) return;
    for (const change of changes) {
      if (signal.aborted) return;
      try {
        checkFinished(await onChange(toChange(this.#topic, change)));
      } catch (cause) {
        throw new ThalwegError("HANDLER_FAILED", `onChange of the table of ${this.#topic}: ${cause}`, { cause });
      }
      await turnOfEventLoop();
    }
  }
}
