import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Logger } from "./connection.js";
import { fromField } from "./error.js";
import {
  type Delivery,
  Outcome,
  type WorkRequestSchema,
  type WorkSettled,
  type WorkStarted,
} from "./gen/thalweg/v1/queue_pb.js";

const SETTLEMENTS_PER_REQUEST = 1_000;

/** The lock of one job. */
export interface Lock {
  readonly id: { topic: string; partition: number; offset: bigint; lockId: bigint };
  readonly renewIntervalMs: number;
  /** Infinite while a renewal is unanswered, and after one was refused. */
  renewAt: number;
  /** Tells the handler that the lock is lost. */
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
  /** Whether it was sent before. That attempt may have ended the lock. */
  isRepeated?: boolean;
}

/** The state of a queue's worker: its locks, their settlements, and its credit. It does no I/O. */
export class Locks {
  concurrency = 1;
  /** Whether the current stream has started. */
  isConnected = false;
  /** The locks of running jobs. */
  readonly held = new Set<Lock>();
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

  /** Adds the lock of a delivered record. */
  hold({ topic, partition, lockId, lockMs }: Delivery, offset: bigint, now: number): Lock {
    const [id, renewIntervalMs] = [{ topic, partition, offset, lockId }, lockMs / 3];
    const lock = { id, renewIntervalMs, renewAt: now + renewIntervalMs, lost: new AbortController() };
    this.held.add(lock);
    this.#credit--;
    return lock;
  }

  /** Applies an answer. Throws an error that ends the worker. */
  settled(answer: WorkSettled, now: number): void {
    if (answer.error && !answer.error.retriable) throw fromField(answer.error);
    const errors = new Map(answer.failures.map(({ index, error }) => [index, error]));
    for (const [index, pending] of this.#unanswered.get(answer.settleId)?.entries() ?? []) {
      const [{ lock, verdict }, field] = [pending, answer.error ?? errors.get(index)];
      if (!field) {
        lock.renewAt = now + lock.renewIntervalMs;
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

  /** A renewal has no purpose after its job has ended. */
  #isNeeded({ lock, verdict }: Pending): boolean {
    return verdict.outcome !== Outcome.RENEW || this.held.has(lock);
  }

  /** Ends a job with its outcome. */
  finish(lock: Lock, verdict: Verdict): void {
    this.held.delete(lock);
    this.#unsent.push({ lock, verdict });
  }

  /** Adds the renewals that are due, and the settlements to repeat. */
  tick(now: number): void {
    this.#unsent = this.#unsent.concat(this.#failed);
    this.#failed = [];
    for (const lock of this.held) {
      if (lock.renewAt > now) continue;
      lock.renewAt = Number.POSITIVE_INFINITY;
      this.#unsent.push({ lock, verdict: { outcome: Outcome.RENEW } });
    }
  }

  /** Returns the next message for the stream, if there is one. */
  request(isStopping: boolean): MessageInitShape<typeof WorkRequestSchema> | undefined {
    if (!this.isConnected) return undefined;
    const credit = isStopping ? 0 : this.concurrency - this.held.size - this.#credit;
    this.#credit += credit;
    this.#unsent = this.#unsent.filter((one) => this.#isNeeded(one));
    const pending = this.#unsent.splice(0, SETTLEMENTS_PER_REQUEST);
    if (pending.length === 0) return credit > 0 ? { credit } : undefined;
    this.#unanswered.set(++this.#settleId, pending);
    const settlements = pending.map(({ lock, verdict }) => ({ ...lock.id, ...verdict }));
    return { credit, settleId: this.#settleId, settlements };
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
