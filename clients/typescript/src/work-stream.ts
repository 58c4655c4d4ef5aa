import { performance } from "node:perf_hooks";
import { setImmediate } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ServiceError } from "@grpc/grpc-js";
import type { Connection, Stream } from "./connection.js";
import { isRetriable, ThalwegError } from "./error.js";
import {
  Outcome,
  QueueService,
  type WorkRequestSchema,
  type WorkResponse,
  type WorkResponseSchema,
  type WorkStartSchema,
} from "./gen/thalweg/v1/queue_pb.js";
import { type Lock, Locks, type Verdict } from "./locks.js";
import { Job } from "./record.js";
import { backoff, now, sleep } from "./waiting.js";

const TICK_MS = 100;
/** The jobs of a series that end within this time may share a message. */
const SHARING_MS = 5;
/** A stream that has lasted this long resets the backoff. */
const STABLE_AFTER_MS = 3_000;

type Start = MessageInitShape<typeof WorkStartSchema> & { groupId: string };
/** Runs a job. If it throws, both the job and the worker fail. */
type Handle = (job: Job, lock: Lock) => Promise<Verdict>;

/** Keeps a worker connected to its queue. It runs once. */
export class WorkStream {
  /** Whether no further job begins. */
  isStopping = false;
  readonly #connection: Connection;
  readonly #start: Start;
  readonly #locks: Locks;
  readonly #leaving = new AbortController();
  readonly #disconnected = new AbortController();
  #stream: Stream<typeof WorkRequestSchema, typeof WorkResponseSchema> | undefined;
  #failure: unknown;
  #isFlushDue = false;
  /** The jobs that wait for their turn to begin. The first one has its turn. */
  readonly #waiting: { job: Job; lock: Lock }[] = [];
  #tickedAt = performance.now();
  /** The duration of the newest lock. */
  #lockMs = Number.POSITIVE_INFINITY;

  constructor(connection: Connection, start: Start) {
    this.#connection = connection;
    this.#start = start;
    this.#locks = new Locks(connection.log, start.groupId);
  }

  /** Handles jobs until the worker stops. Ends when the running jobs are settled, and the stream has ended. */
  async run(handle: Handle, concurrency: number): Promise<void> {
    const [locks, disconnected] = [this.#locks, this.#disconnected.signal];
    locks.concurrency = concurrency;
    this.#receive(handle).finally(() => this.#disconnected.abort());
    await this.#tickUntil(() => this.isStopping && !locks.isBusy());
    const deadline = now() + this.#connection.timeoutMs;
    await this.#tickUntil(() => locks.unsettled() === 0 || disconnected.aborted || now() > deadline);
    if (locks.unsettled() > 0) {
      const text = `${locks.unsettled()} job(s) are not settled, and may be delivered again`;
      const more = { retriable: true, maybeWritten: true, cause: this.#connection.lastFailure };
      this.#fail(new ThalwegError("CONNECTION_FAILED", text, more));
    }
    this.#leaving.abort();
    this.#stream?.end();
    if (locks.isConnected) await sleep(deadline - now(), disconnected);
    this.#stream?.cancel();
    if (this.#failure) throw this.#failure;
  }

  async #tickUntil(isOver: () => boolean): Promise<void> {
    for (; !isOver(); await sleep(TICK_MS)) this.#tick();
  }

  #tick(): void {
    const blockedMs = Math.round(performance.now() - this.#tickedAt);
    if (blockedMs > this.#lockMs / 2) {
      const advice = "which can let locks expire; raise lockMs, lower the concurrency, or use worker threads";
      this.#connection.log.warn(
        `queue ${this.#start.groupId}: the event loop was blocked for ${blockedMs} ms, ${advice}`,
      );
    }
    this.#tickedAt = performance.now();
    this.#locks.tick(this.#tickedAt);
    this.#flush();
  }

  #fail(failure: unknown): void {
    this.isStopping = true;
    this.#failure ??= failure;
  }

  async #receive(handle: Handle): Promise<void> {
    const { signal } = this.#leaving;
    for (let failures = 0; !signal.aborted; await sleep(backoff(failures), signal)) {
      const began = now();
      try {
        await this.#readStream(handle);
      } catch (error) {
        if (signal.aborted) return;
        if (!isRetriable(error)) {
          this.#fail(error);
          for (const lock of this.#locks.held) lock.lost.abort(error);
          return;
        }
        failures = now() - began > STABLE_AFTER_MS ? 1 : failures + 1;
        if (failures % 30 === 1) this.#connection.log.warn(`queue ${this.#start.groupId}: reconnecting: ${error}`);
      }
    }
  }

  async #readStream(handle: Handle): Promise<void> {
    const [link, stream] = await this.#connection.stream(QueueService.method.work);
    const { signal } = this.#leaving;
    const ended = new Promise<void>((resolve, reject) => {
      stream.on("data", (response: WorkResponse) => {
        try {
          if (this.#stream === stream) this.#apply(response, handle);
        } catch (error) {
          reject(error);
        }
      });
      stream.on("error", (status: ServiceError) => {
        // A call that the worker has cancelled says nothing about the address.
        if (this.#stream === stream && !signal.aborted) reject(this.#connection.failed(link, status));
      });
      stream.on("status", () => resolve());
    });
    this.#stream = stream;
    try {
      if (signal.aborted) return;
      stream.write({ start: this.#start });
      await ended;
    } finally {
      this.#stream = undefined;
      this.#locks.disconnect();
      stream.cancel();
    }
  }

  #apply({ event }: WorkResponse, handle: Handle): void {
    if (event.case === "started") {
      this.#locks.connect(event.value);
      this.#flush();
    } else if (event.case === "settled") {
      this.#locks.settled(event.value);
    } else if (event.case === "delivered") {
      const arrival = performance.now();
      const wasIdle = this.#waiting.length === 0;
      for (const delivery of event.value.deliveries) {
        this.#lockMs = delivery.lockMs;
        for (const record of delivery.records) {
          const lock = this.#locks.hold(delivery, record, arrival);
          if (lock) this.#waiting.push({ job: new Job(delivery, record, lock.lost.signal), lock });
        }
      }
      if (wasIdle) void this.#beginWaiting(handle);
    }
  }

  /** Begins one job in each turn of the event loop, because any handler may block it. */
  async #beginWaiting(handle: Handle): Promise<void> {
    for (let next = this.#waiting[0]; next; next = this.#waiting[0]) {
      const { job, lock } = next;
      if (this.isStopping || performance.now() > lock.beginBy) {
        this.#locks.finish(lock, { outcome: Outcome.RETURN });
      } else {
        void this.#work(job, lock, handle);
        await this.#sendBetweenHandlers();
      }
      this.#waiting.shift();
    }
    this.#flush();
  }

  /** Sends the settlements and renewals that are due. While an answer is outstanding, very short jobs share a message. */
  async #sendBetweenHandlers(): Promise<void> {
    await setImmediate();
    if (performance.now() - this.#tickedAt > SHARING_MS) this.#tick();
    else if (this.#locks.awaitsAnswer()) return;
    else this.#flush();
    // HTTP/2 writes a message in the next turn of the event loop.
    await setImmediate();
  }

  async #work(job: Job, lock: Lock, handle: Handle): Promise<void> {
    try {
      this.#locks.finish(lock, await handle(job, lock));
    } catch (failure) {
      this.#fail(failure);
      // The delivery counts. Otherwise one job could end each worker that gets it, and never die.
      this.#locks.finish(lock, { outcome: Outcome.RELEASE, reason: "the job has ended its worker" });
    }
    if (this.#waiting.length > 0) return;
    // The jobs that end in one turn of the event loop share a message.
    if (!this.#isFlushDue) setImmediate().then(() => this.#flush());
    this.#isFlushDue = true;
  }

  #flush(): void {
    this.#isFlushDue = false;
    while (!this.#leaving.signal.aborted) {
      const request = this.#locks.request(this.isStopping);
      if (!request) return;
      this.#stream?.write(request);
    }
  }
}
