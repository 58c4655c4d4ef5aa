import { setImmediate, setTimeout } from "node:timers/promises";

/** A loop that never has to wait lets the event loop serve the network after so many milliseconds. */
const TIME_SLICE_MS = 10;
let yieldedAt = 0;

/** Returns a promise if the caller should let the event loop run. */
export function turnOfEventLoop(): Promise<void> | undefined {
  if (performance.now() - yieldedAt < TIME_SLICE_MS) return undefined;
  return setImmediate().then(() => {
    yieldedAt = performance.now();
  });
}

/** Waits for the time, or until the signal is aborted. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await setTimeout(Math.max(ms, 0), undefined, { signal }).catch(() => {});
}

/** Returns the milliseconds to wait after this many failures in a row. */
export function backoff(failures: number): number {
  return Math.min(25 * 2 ** failures, 1000) * (1 - 0.3 * Math.random());
}

/** Lets tasks wait until another task reports a change. */
export class Notifier {
  #waiters = new Set<() => void>();

  /** Waits for the next `notify`, or at most for the time. */
  wait(ms?: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.#waiters.delete(wake);
        resolve();
      };
      const timer = ms === undefined ? undefined : globalThis.setTimeout(wake, Math.max(ms, 0));
      this.#waiters.add(wake);
    });
  }

  /** Wakes all waiting tasks. */
  notify(): void {
    for (const wake of this.#waiters) wake();
  }
}
