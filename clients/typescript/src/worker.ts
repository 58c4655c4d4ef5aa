import { AsyncResource } from "node:async_hooks";
import { inspect, types } from "node:util";
import type { Connection } from "./connection.js";
import type { Duration } from "./duration.js";
import { checkFinished, checkHandler, hasCode, type PermanentError, type Retry, ThalwegError } from "./error.js";
import { Outcome } from "./gen/thalweg/v1/queue_pb.js";
import { type Lock, place, TIMED_OUT, type Verdict } from "./locks.js";
import { parse } from "./options.js";
import type { Job } from "./record.js";
import { traced } from "./tracing.js";
import { type WaitOptions, within } from "./waiting.js";
import { WorkStream } from "./work-stream.js";

const MAX_PAUSE_MS = 86_400_000;
/** The server keeps 256 bytes of a reason. */
const REASON_LENGTH = 256;

/** Options of a worker. */
export interface WorkerOptions {
  /**
   * The duration of a lock, from 1 s to 12 h. The records of a worker that has vanished are delivered again after that
   * time. Default: the queue's setting.
   */
  lockMs?: Duration;
}

/** Options for calling the handler of a queue. */
export interface WorkOptions {
  /** The most calls at the same time. Default 1. */
  concurrency?: number;
}

/** Handles the records of a queue, and renews their locks meanwhile. It runs once. */
export class Worker {
  readonly #connection: Connection;
  readonly #group: string;
  readonly #stream: WorkStream;
  readonly #onEnd: () => void;
  #ended: Promise<unknown> | undefined;

  /** @internal */
  constructor(
    connection: Connection,
    group: string,
    topics: string | readonly string[],
    options: WorkerOptions,
    onEnd: () => void,
  ) {
    const { lockMs } = parse(options, { lockMs: "duration" });
    const names = [topics].flat();
    if (![group, ...names].every((name) => typeof name === "string")) {
      throw new TypeError("the first argument is the queue's id, and the second has the topics");
    }
    if (lockMs !== undefined && !(lockMs >= 1_000 && lockMs <= 43_200_000)) {
      throw new RangeError("lockMs must be from 1,000 to 43,200,000");
    }
    const start = { groupId: group, topics: names, clientId: "thalweg-node", lockMs: lockMs && Math.round(lockMs) };
    this.#connection = connection;
    this.#group = group;
    this.#stream = new WorkStream(connection, start);
    this.#onEnd = onEnd;
  }

  /**
   * Awaits the handler for each job until `stop`. If the handler returns, the record is accepted. If it throws, the queue
   * delivers the record again, or the record is dead if that was its last delivery. `Reject` makes it dead at once, and
   * `Retry` chooses the pause. With `Snooze`, the delivery does not count.
   *
   * Locks are renewed between handlers, but not while the event loop is blocked. Keep each block below a third of the lock.
   */
  async run(handler: (job: Job) => unknown, options: WorkOptions = {}): Promise<void> {
    checkHandler(handler);
    const { concurrency = 1 } = parse(options, { concurrency: "number" });
    if (!(Number.isInteger(concurrency) && concurrency >= 1 && concurrency < 2 ** 32)) {
      throw new RangeError("concurrency must be a whole number from 1 on");
    }
    if (this.#ended) throw new ThalwegError("CLOSED", "a worker runs only once; create a new one");
    // Handlers run in the caller's context, and not in that of the connection.
    const handle = AsyncResource.bind((job: Job, lock: Lock) => this.#handle(handler, job, lock));
    const running = this.#stream.run(handle, concurrency).finally(this.#onEnd);
    this.#ended = running.catch(() => {});
    return running;
  }

  async #handle(handler: (job: Job) => unknown, job: Job, lock: Lock): Promise<Verdict> {
    let result: unknown;
    try {
      result = await traced([job], this.#group, this.#connection.server, async () => {
        const returned = await handler(job);
        // A handler that returns an error, as in Go, has not done its job.
        if (types.isNativeError(returned)) throw returned;
        return returned;
      });
    } catch (cause) {
      return Object(cause).isRetryForThalweg ? this.#paused(lock, cause as Retry) : this.#failed(job, lock, cause);
    }
    checkFinished(result);
    return { outcome: Outcome.ACCEPT };
  }

  #failed(job: Job, lock: Lock, cause: unknown): Verdict {
    const { isPermanentForThalweg, name, message }: PermanentError = Object(cause);
    const text = name === "Reject" ? String(message) : describe(cause);
    this.#warn(`delivery ${job.deliveryCount} of ${place(lock)} has failed: ${text}`);
    const reason = text.slice(0, REASON_LENGTH);
    if (isPermanentForThalweg) return { outcome: Outcome.REJECT, reason };
    return { outcome: Outcome.RELEASE, reason: hasCode(job.signal.reason, "JOB_TIMED_OUT") ? TIMED_OUT : reason };
  }

  #paused(lock: Lock, { message, delayMs, isSnooze }: Retry): Verdict {
    if (delayMs > MAX_PAUSE_MS) this.#warn(`the pause of ${place(lock)} is shortened to the limit of 24 h`);
    return {
      outcome: isSnooze ? Outcome.SNOOZE : Outcome.RELEASE,
      reason: message.slice(0, REASON_LENGTH),
      durationMs: Math.round(Math.min(Math.max(delayMs, 0), MAX_PAUSE_MS)),
    };
  }

  #warn(text: string): void {
    this.#connection.log.warn(`queue ${this.#group}: ${text}`);
  }

  /** Asks the worker to finish its running jobs, and to give back the others. */
  stop(): void {
    this.#stream.isStopping = true;
  }

  /** Stops the worker and waits until it has left. `run` throws its failure. A handler must call `stop` instead. */
  async close(options: WaitOptions = {}): Promise<void> {
    this.stop();
    if (!this.#ended) return this.#onEnd();
    const text = `the worker has not left queue ${this.#group} yet`;
    const timedOut = () =>
      new ThalwegError("WAIT_TIMED_OUT", text, { retriable: true, cause: this.#connection.lastFailure });
    await within(this.#ended, options, timedOut);
  }
}

/** Returns the text of anything that was thrown. */
function describe(cause: unknown): string {
  return typeof cause === "string" || types.isNativeError(cause) ? String(cause) : inspect(cause);
}
