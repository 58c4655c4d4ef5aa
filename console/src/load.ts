/** Loads data for a view, and keeps it current while the view is visible. */
import { useEffect, useState } from "preact/hooks";
import { type Failure, toFailure } from "./api.js";

/** The usual time between two loads, in milliseconds. */
export const REFRESH_MS = 3000;

/** Data that is being loaded. After a failed refresh it has both the old value and the failure. */
export interface Loading<T> {
  value?: T;
  failure?: Failure;
  reload: () => void;
}

/** Waits for this time, and then until the page is visible. Returns at once when the signal aborts. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
  const wait = (begin: (done: () => void, signal: AbortSignal) => void): Promise<void> =>
    new Promise((resolve) => {
      const listening = new AbortController();
      const done = (): void => {
        listening.abort();
        resolve();
      };
      signal.addEventListener("abort", done, { signal: listening.signal });
      begin(done, listening.signal);
    });
  if (!signal.aborted) await wait((done) => setTimeout(done, ms));
  while (document.hidden && !signal.aborted) {
    await wait((done, until) => document.addEventListener("visibilitychange", done, { signal: until }));
  }
}

/**
 * Calls `load` now, whenever `key` changes, and every `everyMs` unless that is 0. `load` gets its last result for the
 * same key.
 */
export function useLoad<T>(
  key: string,
  load: (options: { signal: AbortSignal }, last: T | undefined) => Promise<T>,
  everyMs: number = REFRESH_MS,
): Loading<T> {
  const [state, setState] = useState<{ key: string; value?: T; failure?: Failure }>({ key });
  const [reloads, setReloads] = useState(0);
  const current = state.key === key ? state : { key, value: undefined, failure: undefined };
  // The key stands for all that `load` uses.
  useEffect(() => {
    const stop = new AbortController();
    const { signal } = stop;
    const run = async (): Promise<void> => {
      let value = current.value;
      while (!signal.aborted) {
        let failure: Failure | undefined;
        try {
          value = await load({ signal }, value);
        } catch (error) {
          failure = toFailure(error);
          if (failure.kind === "refused" || failure.kind === "missing") value = undefined;
        }
        if (signal.aborted) return;
        setState({ key, value, failure });
        // Each refusal is a line in the audit log.
        if (everyMs === 0 || failure?.kind === "refused") return;
        await pause(everyMs, signal);
      }
    };
    void run();
    return () => stop.abort();
  }, [key, reloads, everyMs]);
  return { value: current.value, failure: current.failure, reload: () => setReloads((count) => count + 1) };
}

/** The value, once it has not changed for a moment. */
export function useSettled<T>(value: T, ms: number = 200): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value, ms]);
  return settled;
}
