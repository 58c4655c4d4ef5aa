import { clearTimeout, setTimeout } from "node:timers";
import type { Logger } from "./connection.js";

/** The least time between two lines. */
const INTERVAL_MS = 5_000;
/** The logs that have something to say if the process ends. */
const pending = new Set<FailureLog>();

function onExit(): void {
  for (const log of pending) log.end();
}

/**
 * Logs the records that fail while nobody waits for them: the first at once, then one line for each interval. If the
 * process ends with records whose loss the program has not seen, its exit code is not 0.
 */
export class FailureLog {
  readonly #log: Logger;
  /** The records in all buffers. */
  #buffered = 0;
  /** The producers with a failure that no flush has thrown. */
  readonly #unreported = new Set<object>();
  #count = 0;
  #last = "";
  #pause: NodeJS.Timeout | undefined;

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Counts records that enter or leave a buffer. `process.exit` would lose them. */
  buffer(change: number): void {
    const before = this.#buffered;
    this.#buffered += change;
    if (before === 0 || this.#buffered === 0) this.#watchExit();
  }

  /** Notes whether a producer has a failure that no flush has thrown. */
  setUnreported(producer: object, hasFailure: boolean): void {
    if (hasFailure === this.#unreported.has(producer)) return;
    if (hasFailure) this.#unreported.add(producer);
    else this.#unreported.delete(producer);
    this.#watchExit();
  }

  /** Notes failed records. */
  add(count: number, topic: string, error: Error): void {
    this.#count += count;
    this.#last = `${topic}: ${error.message}`;
    if (this.#pause) this.#watchExit();
    else this.flush();
  }

  /** Logs the failures since the last line, and pauses if there were any. */
  flush(): void {
    const count = this.#count;
    clearTimeout(this.#pause);
    this.#pause = count > 0 ? setTimeout(() => this.flush(), INTERVAL_MS).unref() : undefined;
    this.#count = 0;
    this.#watchExit();
    if (count > 0) this.#log.warn(`${count} record(s) failed, the last one for ${this.#last}`);
  }

  /** Logs what is lost when the process ends, and sets the exit code. */
  end(): void {
    const hasLoss = this.#buffered > 0 || this.#unreported.size > 0;
    if (hasLoss && !Number(process.exitCode)) process.exitCode = 1;
    if (this.#buffered > 0) {
      this.#log.warn(
        `the process ends before ${this.#buffered} record(s) are acknowledged; await client.close() first`,
      );
    }
    this.flush();
  }

  #watchExit(): void {
    if (pending.size === 0) process.on("exit", onExit);
    if (this.#buffered + this.#count + this.#unreported.size > 0) pending.add(this);
    else pending.delete(this);
    if (pending.size === 0) process.off("exit", onExit);
  }
}
