import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Logger } from "./connection.js";
import { fromField, ThalwegError } from "./error.js";
import type { Record as WireRecord } from "./gen/thalweg/v1/common_pb.js";
import {
  type Delivery,
  Outcome,
  type WorkRequestSchema,
  type WorkSettled,
  type WorkStarted,
} from "./gen/thalweg/v1/queue_pb.js";

const SETTLEMENTS_PER_REQUEST = 1_000;
/** A handler that still runs this long after its timeout is stuck. Its job must not block the worker for ever. */
const STUCK_AFTER_MS = 1_000;
/** Only so many stuck handlers do not count towards the concurrency. */
const MAX_STUCK = 100;
/** The reason of a job that fails after its timeout. */
export const TIMED_OUT = "the job has timed out";

/** The lock of one job. */
export interface Lock {
  id: { topic: string; partition: number; offset: bigint; lockId: bigint };
  /** Names the record. It includes the timestamp, which tells the records of a recreated topic apart. */
  readonly identity: string;
  readonly deliveryCount: number;
  renewIntervalMs: number;
  /** Infinite while a renewal is unanswered, and after one was refused. */
  renewAt: number;
  /** When the last renewal was made. Its answer is read late if a handler blocks the event loop. */
  renewedAt: number;
  /** A job that has not begun by then is given back. Other handlers must not use up its time. */
  readonly beginBy: number;
  readonly timeoutAt: number;
  /** Tells the handler that the lock is lost, or that the job has timed out. */
  readonly lost: AbortController;
}

/** The fields of a settlement that do not name the record. */
export interface Verdict {
  outcome: Outcome;
  reason?: string;
  durationMs?: number;
}

/** A settlement that the server has not confirmed. */
interface Pending {
  lock: Lock;
  verdict: Verdict;
  /** For a renewal: the id of the lock at that time. */
  lockId?: bigint;
  /** Whether it was sent before. That attempt may have ended the lock. */
  isRepeated?: boolean;
}

/** The state of a queue's worker: its locks, their settlements, and its credit. It does no I/O. */
export class Locks {
  concurrency = 1;
  /** Whether the current stream has started. */
  isConnected = false;
  /** The locks of the jobs that run or wait for their turn. */
  readonly held = new Set<Lock>();
  readonly #stuck = new Set<Lock>();
  readonly #log: Logger;
  readonly #group: string;
  readonly #unanswered = new Map<bigint, Pending[]>();
  #unsent: Pending[] = [];
  /** The next tick sends these settlements again. */
  #failed: Pending[] = [];
  #missingTopics = "";
  #credit = 0;
  #settleId = 0n;

  constructor(log: Logger, group: string) {
    this.#log = log;
    this.#group = group;
  }

  /** Begins to use a new stream. */
  connect({ missingTopics }: WorkStarted): void {
    this.isConnected = true;
    this.#credit = 0;
    const missing = missingTopics.join(", ");
    if (missing && missing !== this.#missingTopics) this.#log.warn(`waiting for topics that do not exist: ${missing}`);
    this.#missingTopics = missing;
  }

  /** Keeps the unanswered settlements for the next stream. Running jobs go on. */
  disconnect(): void {
    this.isConnected = false;
    for (const one of [...this.#unanswered.values()].flat()) this.#unsent.push({ ...one, isRepeated: true });
    this.#unanswered.clear();
  }

  /** Adds the lock of a record. If the handler of an earlier delivery still runs in time, it gets the lock instead. */
  hold(delivery: Delivery, { offset, timestampMs }: WireRecord, now: number): Lock | undefined {
    this.#credit--;
    const { topic, partition, lockId, lockMs, deliveryCount, timeoutMs = Number.POSITIVE_INFINITY } = delivery;
    const identity = `${offset} ${partition} ${timestampMs} ${topic}`;
    const renewIntervalMs = lockMs / 3;
    const id = { topic, partition, offset, lockId };
    const renewal = { id, renewIntervalMs, renewAt: now + renewIntervalMs, renewedAt: now };
    for (const earlier of deliveryCount > 1 ? this.held : []) {
      if (earlier.identity === identity && earlier.deliveryCount < deliveryCount && now < earlier.timeoutAt) {
        Object.assign(earlier, renewal);
        return undefined;
      }
    }
    const lock = {
      ...renewal,
      identity,
      deliveryCount,
      beginBy: now + Math.min(lockMs, timeoutMs) / 4,
      timeoutAt: now + timeoutMs,
      lost: new AbortController(),
    };
    this.held.add(lock);
    return lock;
  }

  /** Whether the worker has a job whose handler is not stuck. */
  isBusy(): boolean {
    return this.held.size > this.#stuck.size;
  }

  /** Applies an answer. Throws an error that ends the worker. */
  settled(answer: WorkSettled): void {
    const sent = this.#unanswered.get(answer.settleId) ?? [];
    if (answer.error && !answer.error.retriable) throw fromField(answer.error);
    const errors = new Map(answer.failures.map(({ index, error }) => [index, error]));
    for (const [index, pending] of sent.entries()) {
      const [{ lock, verdict }, field] = [pending, answer.error ?? errors.get(index)];
      if (!field) {
        lock.renewAt = lock.renewedAt + lock.renewIntervalMs;
      } else if (field.retriable) {
        this.#failed.push({ ...pending, isRepeated: true });
      } else if (this.#isNeeded(pending)) {
        const [error, verb] = [fromField(field), verdict.outcome === Outcome.RENEW ? "renew" : "settle"];
        const level = pending.isRepeated && !this.held.has(lock) ? "info" : "warn";
        this.#log[level]?.(`queue ${this.#group}: cannot ${verb} ${place(lock)}: ${error.message}`);
        if (error.code === "LOCK_LOST" && this.held.has(lock)) lock.lost.abort(error);
      }
    }
    this.#unanswered.delete(answer.settleId);
  }

  /** A renewal has no purpose after its job has ended, or has got a new lock. */
  #isNeeded({ lock, verdict, lockId }: Pending): boolean {
    return verdict.outcome !== Outcome.RENEW || (this.held.has(lock) && lockId === lock.id.lockId);
  }

  /** Ends a job with its outcome. */
  finish(lock: Lock, verdict: Verdict): void {
    this.held.delete(lock);
    this.#stuck.delete(lock);
    this.#unsent.push({ lock, verdict });
  }

  /** Adds the renewals that are due, and the settlements to repeat. Aborts the jobs that have timed out. */
  tick(now: number): void {
    this.#unsent = this.#unsent.concat(this.#failed);
    this.#failed = [];
    for (const lock of this.held) {
      if (lock.timeoutAt <= now && !lock.lost.signal.aborted) {
        this.#log.warn(`queue ${this.#group}: ${place(lock)} has reached the job timeout`);
        lock.lost.abort(new ThalwegError("JOB_TIMED_OUT", TIMED_OUT));
      }
      if (lock.timeoutAt + STUCK_AFTER_MS <= now) this.#stuck.add(lock);
      if (lock.renewAt > now) continue;
      lock.renewedAt = now;
      lock.renewAt = Number.POSITIVE_INFINITY;
      this.#unsent.push({ lock, verdict: { outcome: Outcome.RENEW }, lockId: lock.id.lockId });
    }
  }

  /** Returns the next message for the stream, if there is one. */
  request(isStopping: boolean): MessageInitShape<typeof WorkRequestSchema> | undefined {
    if (!this.isConnected) return undefined;
    const capacity = this.concurrency + Math.min(this.#stuck.size, MAX_STUCK);
    const credit = isStopping ? 0 : capacity - this.held.size - this.#credit;
    this.#credit += credit;
    this.#unsent = this.#unsent.filter((one) => this.#isNeeded(one));
    const pending = this.#unsent.splice(0, SETTLEMENTS_PER_REQUEST);
    if (pending.length === 0) return credit > 0 ? { credit } : undefined;
    this.#unanswered.set(++this.#settleId, pending);
    const settlements = pending.map(({ lock, verdict }) => ({ ...lock.id, ...verdict }));
    return { credit, settleId: this.#settleId, settlements };
  }

  /** Whether a message with settlements has no answer yet. */
  awaitsAnswer(): boolean {
    return this.#unanswered.size > 0;
  }

  /** Returns the number of jobs whose outcome the server has not confirmed. */
  unsettled(): number {
    const all = [this.#unsent, this.#failed, ...this.#unanswered.values()].flat();
    return all.filter(({ verdict }) => verdict.outcome !== Outcome.RENEW).length;
  }
}

/** Names a job in the log. */
export function place({ id }: Lock): string {
  return `${id.topic}-${id.partition} at offset ${id.offset}`;
}
