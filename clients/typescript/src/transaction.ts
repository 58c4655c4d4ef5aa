import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Connection, Control } from "./connection.js";
import type { Duration } from "./duration.js";
import {
  asThalwegError,
  checkFinished,
  copyOf,
  fromField,
  hasCode,
  isRetriable,
  NOT_A_MEMBER,
  ThalwegError,
} from "./error.js";
import type { CommitOffsetsRequestSchema } from "./gen/thalweg/v1/group_pb.js";
import { TransactionOutcome, TransactionService } from "./gen/thalweg/v1/transaction_pb.js";
import { checkNames, refuseOptions, toMilliseconds } from "./options.js";
import type { SendAllOptions } from "./producer.js";
import type { Message, Position } from "./record.js";
import { type Identity, type ProducerOptions, SEQUENCE_LOST, Sender } from "./sender.js";
import { after, now, parseWait, type WaitOptions, within } from "./waiting.js";

/** After so long without a transaction, the id may have expired. */
const RENEW_AFTER_MS = 600_000;
/** An abort waits only so long. The next transaction repeats it, or the cluster's timeout ends the transaction. */
const ABORT_TIMEOUT_MS = 3_000;
/** After these errors, a new transaction with the same records may succeed. */
const TRY_AGAIN = ["TRANSACTION_ABORTED", "TRANSACTION_TIMED_OUT", ...SEQUENCE_LOST, ...NOT_A_MEMBER];
const CLOSED = "the producer was closed, which has aborted the transaction";
const { ABORT, COMMIT } = TransactionOutcome;

/** A commit of a group's offsets. */
export type Offsets = MessageInitShape<typeof CommitOffsetsRequestSchema>;

/** Options of a producer of transactions. */
export interface TransactionOptions extends ProducerOptions {
  /** How long a transaction may be open before the cluster aborts it. Default 60,000. */
  transactionTimeoutMs?: Duration;
}

/** An open transaction. If one of its calls fails, or the broker refuses a message, the commit fails. */
export interface Transaction {
  /** Adds a message, and waits only for room in the buffer. */
  enqueue(topic: string, message: Message): Promise<void>;
  /** Adds a message, and waits until the broker has it. It counts only after the commit. */
  send(topic: string, message: Message): Promise<Position>;
  /** Adds messages, as `Producer.sendAll` does. After a conflict, the commit fails. */
  sendAll(topic: string, messages: Iterable<Message>, options: SendAllOptions): Promise<Position>;
}

/** @internal Whether a new transaction may succeed after this failure. A missing topic would fail each further one too. */
export function isTransient(cause: unknown): boolean {
  return isRetriable(cause) && !hasCode(cause, "UNKNOWN_TOPIC");
}

/** The calls that add messages to one transaction. */
class Sends {
  /** Why no further message is accepted. */
  ended: string | undefined;
  /** The error for the commit, once a call has failed. */
  failure: ThalwegError | undefined;
  readonly #running = new Set<Promise<void>>();

  /** Makes a call, and remembers its failure. */
  add<T>(call: () => Promise<T> | undefined): Promise<T | undefined> {
    if (this.ended) return Promise.reject(new ThalwegError("CLOSED", this.ended));
    let work: Promise<T> | undefined;
    try {
      work = call();
    } catch (error) {
      work = Promise.reject(error);
    }
    if (!work) return Promise.resolve(undefined);
    // The commit reports the failure, so it is no unhandled rejection.
    const running: Promise<void> = work
      .catch((error) => this.#note(error))
      .then(() => void this.#running.delete(running));
    this.#running.add(running);
    return work;
  }

  /** Remembers the first failure. */
  #note(cause: unknown): void {
    const retriable = isTransient(cause);
    this.failure ??= new ThalwegError("TRANSACTION_ABORTED", `a send has failed: ${cause}`, { retriable, cause });
  }

  /** Waits for all calls. */
  async finished(): Promise<void> {
    await Promise.all(this.#running);
  }
}

function transactionOf(sender: Sender, sends: Sends): Transaction {
  return {
    enqueue: (topic, message, options?: unknown) =>
      sends.add(() => {
        refuseOptions(options);
        return sender.enqueue(topic, message);
      }),
    send: (topic, message, options?: unknown) =>
      sends.add(() => {
        refuseOptions(options);
        return sender.send(topic, message);
      }) as Promise<Position>,
    sendAll: (topic, messages, options) =>
      sends.add(() => {
        checkNames(options, "expectedOffset");
        return sender.sendAll(topic, messages, options.expectedOffset);
      }) as Promise<Position>,
  };
}

/** Runs one transaction at a time. A later producer with the same id ends this one: it gets PRODUCER_FENCED. */
export class TransactionalProducer {
  readonly #connection: Connection;
  readonly #sender: Sender;
  readonly #timeoutMs: number | undefined;
  #identity: Identity | undefined;
  #usedAt = 0;
  /** The outcome that the last transaction must still get. */
  #unsettled: TransactionOutcome | undefined;
  /** The end of the newest transaction. */
  #last: Promise<unknown> = Promise.resolve();

  /** The transaction whose function runs. */
  #open: Sends | undefined;
  /** The number of transactions that run or wait. */
  #pending = 0;
  #isClosed = false;
  #aborting: Promise<void> | undefined;
  /** When and why the last transaction could not begin. */
  #failedStart: { at: number; error: ThalwegError } | undefined;

  /** @internal */
  constructor(connection: Connection, id: string, { transactionTimeoutMs, ...options }: TransactionOptions) {
    if (!id) throw new TypeError("the transactional id is empty");
    this.#connection = connection;
    this.#sender = new Sender(connection, options, id);
    this.#timeoutMs =
      transactionTimeoutMs == null ? undefined : toMilliseconds("transactionTimeoutMs", transactionTimeoutMs);
  }

  /**
   * Calls `fill` in a new transaction. Commits when it returns, and aborts if it throws.
   *
   * If the commit fails with `maybeWritten`, the outcome is unknown. After all other errors nothing counts. The options
   * limit all waits for the cluster: the transaction is then aborted, unless its commit has begun.
   */
  async transaction<T>(fill: (transaction: Transaction) => T | Promise<T>, options: WaitOptions = {}): Promise<T> {
    const { timeoutMs, signal } = parseWait(options);
    const limit = new AbortController();
    if (signal?.aborted) limit.abort();
    const cancel = after(timeoutMs, [signal], () => limit.abort());
    const fillInTime = async (transaction: Transaction): Promise<T> => {
      const forget = after(Number.POSITIVE_INFINITY, [limit.signal], () => this.#sender.giveUp(cancelled()));
      try {
        return await fill(transaction);
      } finally {
        forget();
      }
    };
    try {
      return await this.transactionWithOffsets(fillInTime, () => limit.signal);
    } catch (error) {
      if (!limit.signal.aborted || !hasCode(error, "CLOSED")) throw error;
      const cause = this.#connection.lastFailure ? `; the last failure: ${this.#connection.lastFailure.message}` : "";
      const { maybeWritten } = asThalwegError(error);
      if (signal?.aborted) throw error;
      throw new ThalwegError("WAIT_TIMED_OUT", `the transaction took ${timeoutMs} ms${cause}`, {
        retriable: true,
        maybeWritten,
      });
    } finally {
      cancel();
    }
  }

  /** @internal Also commits the offsets that the function returns after `fill`. The signals end its waits. */
  transactionWithOffsets<T>(
    fill: (transaction: Transaction) => T | Promise<T>,
    limit: () => AbortSignal,
    offsets?: () => Offsets,
  ): Promise<T> {
    return this.#inTurn(limit(), async (identity) => {
      const [sends, sender] = [new Sends(), this.#sender];
      sender.beginTransaction(identity);
      [this.#open, this.#unsettled] = [sends, ABORT];
      let result: T;
      try {
        result = await fill(transactionOf(sender, sends));
        checkFinished(result);
      } finally {
        sends.ended ??= "the transaction has ended";
        this.#open = undefined;
      }
      if (sends.ended === CLOSED) throw new ThalwegError("CLOSED", CLOSED);
      await this.#commit(sends, offsets?.(), limit());
      return result;
    });
  }

  /** @internal See `Sender.waitForTopic`. */
  waitForTopic(topic: string): Promise<void> {
    return this.#sender.waitForTopic(topic);
  }

  /** @internal Ends the transaction of an earlier process with this id. */
  takeOver(signal: AbortSignal): Promise<void> {
    return this.#inTurn(signal, async () => {});
  }

  /** Aborts an open transaction, and refuses further ones. The options limit the wait for a running commit. */
  async close(options: WaitOptions = {}): Promise<void> {
    this.#isClosed = true;
    let ending = this.#last;
    if (this.#open) {
      this.#connection.log.warn(`closing aborts the open transaction of ${this.#sender.transactionalId}`);
      this.#open.ended = CLOSED;
      ending = this.#abort();
    }
    await within(ending, options, () =>
      this.#sender.timedOut("WAIT_TIMED_OUT", "a transaction has not ended yet", true),
    );
  }

  /** Does the work after all earlier transactions, with the identity for the next one. Aborts what it leaves open. */
  async #inTurn<T>(signal: AbortSignal, work: (identity: Identity) => Promise<T>): Promise<T> {
    const [began, earlier] = [now(), this.#last];
    const run = async (): Promise<T> => {
      await within(earlier, { signal }, () => {}).catch(() => {
        throw cancelled();
      });
      const identity = await this.#prepare(began, { signal });
      if (signal.aborted) throw cancelled();
      try {
        return await work(identity);
      } finally {
        // A cancelled call does not wait for the abort.
        await within(this.#abort(), { signal }, () => {}).catch(() => {});
      }
    };
    this.#pending++;
    this.#connection.busy.add(this);
    const result = run();
    this.#last = Promise.allSettled([earlier, result])
      .then(() => this.#aborting)
      .then(() => {
        if (--this.#pending === 0) this.#connection.busy.delete(this);
      });
    return result;
  }

  #deadline(): number {
    return now() + this.#sender.timeoutMs;
  }

  #checkOpen(): void {
    if (this.#isClosed || this.#connection.isClosing) throw new ThalwegError("CLOSED", "the producer is closed");
  }

  /** Ends the last transaction if necessary, and returns the identity for the next one. */
  async #prepare(began: number, control: Control): Promise<Identity> {
    this.#checkOpen();
    // Calls at the same time share one wait.
    if (this.#failedStart && this.#failedStart.at > began) throw copyOf(this.#failedStart.error);
    try {
      await this.#settle(this.#deadline(), control);
      const isFresh = now() - this.#usedAt < RENEW_AFTER_MS;
      const identity = this.#identity && isFresh ? this.#identity : await this.#renew(this.#deadline(), control);
      this.#checkOpen();
      return identity;
    } catch (thrown) {
      const error = Object.assign(asThalwegError(thrown), { maybeWritten: false });
      if (!control.signal?.aborted) this.#failedStart = { at: now(), error };
      throw error;
    }
  }

  /** Gets the next identity. The request names the current one, so it never fences a successor. */
  async #renew(deadline: number, control: Control): Promise<Identity> {
    return this.#useNext(await this.#sender.initProducer(this.#identity, deadline, control, this.#timeoutMs));
  }

  #useNext({ producerId, producerEpoch }: Identity): Identity {
    this.#identity = { producerId, producerEpoch };
    this.#usedAt = now();
    this.#unsettled = undefined;
    return this.#identity;
  }

  async #commit(sends: Sends, commit: Offsets | undefined, signal: AbortSignal): Promise<void> {
    try {
      await within(Promise.all([this.#sender.flush(), sends.finished()]), { signal }, () => {}).catch((error) => {
        throw signal.aborted ? cancelled() : error;
      });
      if (sends.failure) throw sends.failure;
      if (commit) {
        const request = { transactionalId: this.#sender.transactionalId, ...this.#identity, commit };
        const answer = await this.#connection.call(TransactionService.method.addOffsets, request, this.#deadline(), {
          signal,
        });
        for (const { error } of answer.results) if (error) throw fromField(error);
      }
      if (signal.aborted) throw cancelled();
      this.#unsettled = COMMIT;
      await this.#end(this.#deadline(), { signal });
    } catch (thrown) {
      const error = copyOf(asThalwegError(thrown));
      // With these codes, the coordinator may have forgotten an earlier attempt.
      const isUnknown = error.retriable || hasCode(error, "PRODUCER_FENCED", "UNKNOWN_TRANSACTIONAL_ID", "CLOSED");
      error.maybeWritten = this.#unsettled === COMMIT && isUnknown;
      if (thrown !== sends.failure) error.retriable ||= hasCode(error, ...TRY_AGAIN);
      if (!error.maybeWritten) this.#unsettled = ABORT;
      throw error;
    }
  }

  /** Aborts the transaction unless it has another outcome. */
  #abort(): Promise<void> {
    const abort = async (): Promise<void> => {
      await this.#sender.giveUp(new ThalwegError("TRANSACTION_ABORTED", "the transaction was aborted"));
      await this.#settle(now() + ABORT_TIMEOUT_MS, {}).catch((error) => {
        this.#connection.log.warn(`cannot abort a transaction; it ends after its timeout: ${error}`);
      });
      this.#aborting = undefined;
    };
    if (this.#unsettled === ABORT) this.#aborting ??= abort();
    return Promise.resolve(this.#aborting);
  }

  async #settle(deadline: number, control: Control): Promise<void> {
    try {
      if (this.#unsettled) await this.#end(deadline, control);
    } catch (error) {
      if (isRetriable(error) || hasCode(error, "CLOSED")) throw error;
      await this.#renew(deadline, control);
    }
  }

  async #end(deadline: number, control: Control): Promise<void> {
    const request = { transactionalId: this.#sender.transactionalId, ...this.#identity, outcome: this.#unsettled };
    this.#useNext(await this.#connection.call(TransactionService.method.endTransaction, request, deadline, control));
  }
}

function cancelled(): ThalwegError {
  return new ThalwegError("CLOSED", "the call was cancelled");
}
