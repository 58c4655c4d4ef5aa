import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Connection } from "./connection.js";
import { asThalwegError, fromField, hasCode, isRetriable, NOT_A_MEMBER, ThalwegError } from "./error.js";
import type { CommitOffsetsRequestSchema } from "./gen/thalweg/v1/group_pb.js";
import { TransactionOutcome, TransactionService } from "./gen/thalweg/v1/transaction_pb.js";
import type { Message, Position } from "./record.js";
import { type Identity, type ProducerOptions, SEQUENCE_LOST, Sender } from "./sender.js";

/** After so long without a transaction, the id may have expired. */
const RENEW_AFTER_MS = 600_000;
/** After these errors, a new transaction with the same records may succeed. */
const TRY_AGAIN = ["TRANSACTION_ABORTED", "TRANSACTION_TIMED_OUT", ...SEQUENCE_LOST, ...NOT_A_MEMBER];
const { ABORT, COMMIT } = TransactionOutcome;

/** A commit of a group's offsets. */
export type Offsets = MessageInitShape<typeof CommitOffsetsRequestSchema>;

/** Options of a producer of transactions. */
export interface TransactionOptions extends ProducerOptions {
  /** How long a transaction may be open before the cluster aborts it. Default 60,000. */
  transactionTimeoutMs?: number;
}

/** An open transaction. If the broker refuses one of its messages, the commit fails. */
export interface Transaction {
  /** Adds a message, and waits only for room in the buffer. */
  enqueue(topic: string, message: Message): Promise<void>;
  /** Adds a message, and waits until the broker has it. It counts only after the commit. */
  send(topic: string, message: Message): Promise<Position>;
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

  constructor(connection: Connection, id: string, { transactionTimeoutMs, ...options }: TransactionOptions) {
    if (!id) throw new TypeError("the transactional id is empty");
    this.#connection = connection;
    this.#sender = new Sender(connection, options, id);
    this.#timeoutMs = transactionTimeoutMs;
  }

  /**
   * Calls `fill` in a new transaction. Commits when it returns, and aborts if it throws.
   *
   * If the commit fails with `maybeWritten`, the outcome is unknown. After all other errors nothing counts.
   */
  transaction<T>(fill: (transaction: Transaction) => T | Promise<T>): Promise<T> {
    return this.transactionWithOffsets(fill);
  }

  /** @internal Also commits the offsets that the function returns after `fill`. */
  transactionWithOffsets<T>(fill: (transaction: Transaction) => T | Promise<T>, offsets?: () => Offsets): Promise<T> {
    return this.#inTurn(async () => {
      this.#sender.beginTransaction(await this.#prepare());
      this.#unsettled = ABORT;
      try {
        const result = await this.#fill(fill);
        await this.#commit(offsets?.());
        return result;
      } finally {
        if (this.#unsettled === ABORT) await this.#abort();
      }
    });
  }

  /** @internal Ends the transaction of an earlier process with this id. */
  async takeOver(): Promise<void> {
    await this.#inTurn(() => this.#prepare());
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => {});
    return result;
  }

  async #fill<T>(fill: (transaction: Transaction) => T | Promise<T>): Promise<T> {
    let isOpen = true;
    const sender = (): Sender => {
      if (!isOpen) throw new ThalwegError("CLOSED", "the transaction has ended");
      return this.#sender;
    };
    try {
      return await fill({
        enqueue: async (topic, message) => sender().enqueue(topic, message),
        send: async (topic, message) => sender().send(topic, message),
      });
    } finally {
      isOpen = false;
    }
  }

  #deadline(): number {
    return performance.now() + this.#sender.timeoutMs;
  }

  /** Ends the last transaction if necessary, and returns the identity for the next one. */
  async #prepare(): Promise<Identity> {
    try {
      await this.#settle();
    } catch (error) {
      throw Object.assign(asThalwegError(error), { maybeWritten: false });
    }
    return this.#identity && performance.now() - this.#usedAt < RENEW_AFTER_MS ? this.#identity : this.#renew();
  }

  /** Gets the next identity. The request names the current one, so it never fences a successor. */
  async #renew(): Promise<Identity> {
    return this.#useNext(await this.#sender.initProducer(this.#identity, this.#deadline(), this.#timeoutMs));
  }

  #useNext({ producerId, producerEpoch }: Identity): Identity {
    this.#identity = { producerId, producerEpoch };
    this.#usedAt = performance.now();
    this.#unsettled = undefined;
    return this.#identity;
  }

  async #commit(commit: Offsets | undefined): Promise<void> {
    try {
      await this.#sender.flush();
      if (commit) {
        const request = { transactionalId: this.#sender.transactionalId, ...this.#identity, commit };
        const answer = await this.#connection.call(TransactionService.method.addOffsets, request, this.#deadline());
        for (const { error } of answer.results) if (error) throw fromField(error);
      }
      this.#unsettled = COMMIT;
      await this.#end();
    } catch (thrown) {
      const error = asThalwegError(thrown);
      // With these codes, the coordinator may have forgotten an earlier attempt.
      const isUnknown = error.retriable || hasCode(error, "PRODUCER_FENCED", "UNKNOWN_TRANSACTIONAL_ID", "CLOSED");
      error.maybeWritten = this.#unsettled === COMMIT && isUnknown;
      error.retriable ||= hasCode(error, ...TRY_AGAIN);
      if (!error.maybeWritten) this.#unsettled = ABORT;
      throw error;
    }
  }

  async #abort(): Promise<void> {
    // The failures of messages no longer matter.
    await this.#sender.flush().catch(() => {});
    await this.#settle().catch((error) => {
      this.#connection.log.warn(`cannot abort a transaction; it ends after its timeout: ${error}`);
    });
  }

  async #settle(): Promise<void> {
    try {
      if (this.#unsettled) await this.#end();
    } catch (error) {
      if (isRetriable(error)) throw error;
      await this.#renew();
    }
  }

  async #end(): Promise<void> {
    const request = { transactionalId: this.#sender.transactionalId, ...this.#identity, outcome: this.#unsettled };
    this.#useNext(await this.#connection.call(TransactionService.method.endTransaction, request, this.#deadline()));
  }
}
