// The timers come from their modules, so that the fake timers of a test do not stop them.
import { performance } from "node:perf_hooks";
import { clearInterval, clearTimeout, setInterval, setTimeout } from "node:timers";
import { setImmediate } from "node:timers/promises";
import type { Duration } from "./duration.js";
import { parse } from "./options.js";

/** A loop that never has to wait lets the event loop serve the network after so many milliseconds. */
const TIME_SLICE_MS = 10;
/** If the clock's timer has not fired for this long, the process is frozen. */
const FROZEN_AFTER_MS = 2_000;
/** A timer for a longer time would fire at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;
let yieldedAt = 0;
/** A reading of the clock, the real time of that reading, and what needs the clock. */
const clock = { reading: 0, at: 0, users: 0, timer: undefined as NodeJS.Timeout | undefined };

/** Limits a wait. The work goes on when the wait has ended. */
export interface WaitOptions {
  /** After this time the wait fails with WAIT_TIMED_OUT. */
  timeoutMs?: Duration;
  /** Ends the wait with the signal's reason. */
  signal?: AbortSignal;
}

/** Checks the options of a wait. A method that is used as a callback gets other arguments, such as a signal's name. */
export function parseWait(options: WaitOptions): { timeoutMs: number; signal?: AbortSignal } {
  const isPlain = Object.prototype.toString.call(options) === "[object Object]";
  return {
    timeoutMs: Number.POSITIVE_INFINITY,
    ...(isPlain && parse(options, { timeoutMs: "duration", signal: "any" })),
  };
}

/** Returns the milliseconds that the process has run. Otherwise all time limits would end when a frozen one wakes. */
export function now(): number {
  const passed = performance.now() - clock.at;
  return clock.reading + (clock.timer && passed > FROZEN_AFTER_MS ? FROZEN_AFTER_MS : passed);
}

/** Lets the clock notice frozen times, until the returned function is called. */
export function useClock(): () => void {
  const tick = (): void => {
    [clock.reading, clock.at] = [now(), performance.now()];
  };
  tick();
  if (clock.users++ === 0) clock.timer = setInterval(tick, FROZEN_AFTER_MS / 4).unref();
  return () => {
    tick();
    if (--clock.users > 0) return;
    clearInterval(clock.timer);
    clock.timer = undefined;
  };
}

/** Returns a promise if the caller should let the event loop run. */
export function turnOfEventLoop(): Promise<void> | undefined {
  if (performance.now() - yieldedAt < TIME_SLICE_MS) return undefined;
  return setImmediate().then(() => {
    yieldedAt = performance.now();
  });
}

/** Calls the function after the time, or when a signal is aborted. Returns a function that prevents this. */
export function after(ms: number, signals: (AbortSignal | undefined)[], callback: () => void): () => void {
  const deadline = now() + ms;
  let timer: NodeJS.Timeout | undefined;
  const cancel = (): void => {
    clearTimeout(timer);
    for (const signal of signals) signal?.removeEventListener("abort", fire);
  };
  const fire = (): void => {
    cancel();
    callback();
  };
  const arm = (left: number): void => {
    timer = setTimeout(() => (deadline - now() > 1 ? arm(deadline - now()) : fire()), Math.min(left, LONGEST_TIMER_MS));
  };
  if (signals.some((signal) => signal?.aborted)) timer = setTimeout(fire);
  else if (ms < Number.POSITIVE_INFINITY) arm(Math.max(ms, 0));
  for (const signal of signals) signal?.addEventListener("abort", fire);
  return cancel;
}

/** Waits for the time, or until a signal is aborted. */
export function sleep(ms: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
  return new Promise((resolve) => after(ms, signals, resolve));
}

/** Waits for the work within the limits. `timedOut` makes the error. */
export function within<T>(work: Promise<T>, options: WaitOptions, timedOut: () => unknown): Promise<T> {
  return new Promise((resolve, reject) => {
    work.catch(() => {});
    const { timeoutMs, signal } = parseWait(options);
    const cancel = after(timeoutMs, [signal], () => reject(signal?.aborted ? signal.reason : timedOut()));
    work.finally(cancel).then(resolve, reject);
  });
}

/** Returns the milliseconds to wait after this many failures in a row. */
export function backoff(failures: number): number {
  return Math.min(25 * 2 ** failures, 1000) * (1 - 0.3 * Math.random());
}

/** Lets tasks wait until another task reports a change. */
export class Notifier {
  #waiters = new Set<() => void>();

  /** Waits for the next `notify`, or at most for the time. */
  wait(ms = Number.POSITIVE_INFINITY): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        cancel();
        this.#waiters.delete(wake);
        resolve();
      };
      const cancel = after(ms, [], wake);
      this.#waiters.add(wake);
    });
  }

  /** Wakes all waiting tasks. */
  notify(): void {
    for (const wake of this.#waiters) wake();
  }
}
