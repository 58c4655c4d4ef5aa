import type { Connection } from "./connection.js";
import { checkFinished, checkHandler, hasCode, isRetriable, ThalwegError } from "./error.js";
import type { Job } from "./member.js";
import { toMilliseconds, toNumber } from "./options.js";
import type { ConsumerRecord } from "./record.js";
import { type BatchOptions, handlerFailed, Run, type RunOptions } from "./run.js";
import type { Health, Subscription } from "./subscription.js";
import { traced } from "./tracing.js";
import { isTransient, type Transaction, TransactionalProducer } from "./transaction.js";
import { now, type WaitOptions, within } from "./waiting.js";

/** The most records of one transaction. */
const TRANSACTION_RECORDS = 500;
/** A transaction takes no further record after this time. */
const TRANSACTION_MS = 1_000;
/** After so many transactions in a row have timed out, the next one would too. */
const MAX_TIMEOUTS = 3;

/**
 * Reads topics as a member of a group, and commits only finished records.
 *
 * Use it once: with `for await`, `run`, `runBatches` or `transform`. It leaves the group when that ends.
 */
export class Consumer implements AsyncIterable<ConsumerRecord> {
  readonly #connection: Connection;
  readonly #subscription: Subscription;
  readonly #onEnd: () => void;
  #loopJob: Job | undefined;

  #isLoop = false;

  /** @internal */
  constructor(connection: Connection, subscription: Subscription, onEnd: () => void) {
    this.#connection = connection;
    this.#subscription = subscription;
    this.#onEnd = onEnd;
  }

  /**
   * Yields records until `stop`. A record is finished when the loop asks for the next one. So `break`, `return` or an
   * exception leaves the current record uncommitted, and the group gets it again.
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<ConsumerRecord, void> {
    const subscription = this.#subscription;
    subscription.start();
    this.#isLoop = true;
    try {
      for (let job = await subscription.next(undefined); job; job = await subscription.next(job)) {
        this.#loopJob = job;
        if (job.records[0]) yield job.records[0];
      }
    } finally {
      await this.close();
    }
  }

  /**
   * Awaits the handler for each record until `stop`. A record is finished when the handler returns. If it throws in all
   * attempts, or a `PermanentError`, and there is no dead-letter topic, this fails with HANDLER_FAILED.
   */
  async run(handler: (record: ConsumerRecord) => unknown, options: RunOptions = {}): Promise<void> {
    checkHandler(handler);
    const handleOne = (records: ConsumerRecord[]): unknown => handler(records[0] as ConsumerRecord);
    await this.#run(new Run(this.#connection, this.#subscription, handleOne, options), 1);
  }

  /**
   * Like `run`, but the handler gets a list with records of any partitions. All are finished when it returns. If the
   * list fails in all attempts and there is a dead-letter topic, the handler gets each record in a list of its own.
   */
  async runBatches(handler: (records: ConsumerRecord[]) => unknown, options: BatchOptions = {}): Promise<void> {
    checkHandler(handler);
    const { maxRecords, maxWaitMs, ...others } = options;
    const [limit, wait] = [toNumber("maxRecords", maxRecords ?? 500), toMilliseconds("maxWaitMs", maxWaitMs ?? 1000)];
    if (!(Number.isInteger(limit) && limit >= 1 && wait >= 0))
      throw new RangeError("maxRecords must be at least 1, and maxWaitMs at least 0");
    await this.#run(new Run(this.#connection, this.#subscription, handler, others), limit, wait);
  }

  async #run(run: Run, limit: number, maxWaitMs?: number): Promise<void> {
    const subscription = this.#subscription;
    if (!(await run.prepare())) return this.#onEnd();
    subscription.start();
    for (let worker = 0; worker < run.concurrency; worker++) {
      void this.#work(limit, maxWaitMs, async (job) => {
        if (job.records.length > 0 && !(await run.handle(job.records))) subscription.abandon(job);
      });
    }
    await subscription
      .ended()
      .finally(this.#onEnd)
      .finally(() => run.close());
  }

  async #work(limit: number, maxWaitMs: number | undefined, handle: (job: Job) => Promise<void>): Promise<void> {
    const subscription = this.#subscription;
    const next = (finished?: Job): Promise<Job | undefined> => subscription.next(finished, limit, maxWaitMs);
    for (let job = await next(); job; job = await next(job)) {
      try {
        await handle(job);
      } catch (error) {
        subscription.abandon(job, error);
      }
    }
  }

  /**
   * Awaits the handler for each record until `stop`, so that the messages it sends count exactly once.
   *
   * Each transaction commits the sent messages together with the offsets of their input. After an aborted transaction,
   * the handler gets that input again. If it throws, the transaction is aborted, and this fails with HANDLER_FAILED.
   * After a retriable `ThalwegError` other than UNKNOWN_TOPIC, it goes on.
   *
   * Of two processes with the same ids, one goes on. With an `instanceId`, the later one fails with FENCED_INSTANCE.
   * Otherwise the earlier one fails with PRODUCER_FENCED.
   */
  async transform(
    producer: TransactionalProducer,
    handler: (record: ConsumerRecord, transaction: Transaction) => unknown,
  ): Promise<void> {
    checkHandler(handler);
    if (!(producer instanceof TransactionalProducer)) {
      throw new TypeError("the first argument must come from client.transactionalProducer");
    }
    const subscription = this.#subscription;
    subscription.start(true);
    // Taking the id over fences its last process, so the group must first have accepted this one.
    await subscription.asMember((signal) => producer.takeOver(signal));
    let timeouts = 0;
    void this.#work(TRANSACTION_RECORDS, undefined, async (job) => {
      let handled = 0;
      const fill = async (transaction: Transaction): Promise<void> => {
        const until = now() + TRANSACTION_MS;
        for (const record of job.records) {
          const handling = traced([record], subscription.group, this.#connection.server, () =>
            handler(record, transaction),
          );
          // A transient error, as of a send, is retried.
          const failure = (cause: unknown) => (isTransient(cause) ? cause : handlerFailed([record], cause));
          checkFinished(await handling.catch((cause) => Promise.reject(failure(cause))));
          handled++;
          if (now() > until) return;
        }
      };
      try {
        const offsets = () => subscription.offsetsOf(job, handled);
        await subscription.untilStop((limit) => producer.transactionWithOffsets(fill, limit, offsets));
        timeouts = 0;
      } catch (error) {
        if (hasCode(error, "TRANSACTION_TIMED_OUT")) timeouts++;
        const isStopped = subscription.isStopping && hasCode(error, "CLOSED");
        if (!(isRetriable(error) || isStopped) || timeouts >= MAX_TIMEOUTS) throw error;
        this.#connection.log.warn(`a transaction has failed; continuing at the committed offsets: ${error}`);
        subscription.rewind(job);
      }
    });
    await subscription.ended().finally(this.#onEnd);
  }

  /**
   * Commits these records and all before them, or else all records that the application has got. It logs and returns
   * false if some records may be read again: because the member no longer has their partition, or because the cluster
   * does not answer. In that case it goes on trying.
   */
  commit(records?: ConsumerRecord | readonly ConsumerRecord[]): Promise<boolean> {
    return this.#subscription.commit(records && [records].flat());
  }

  /** Lets a partition of this member continue at an offset. Call it in a handler, a loop or `onAssigned`. */
  seek(topic: string, partition: number, offset: number): void {
    this.#subscription.seek(topic, partition, offset);
  }

  /** Returns whether the consumer is a working member of its group. */
  health(): Health {
    return this.#subscription.health();
  }

  /** Asks the consumer to finish its current records, commit and leave. */
  stop(): void {
    this.#subscription.stop();
  }

  /** Stops the consumer and waits until it has left. A handler must call `stop` instead. */
  close(options: WaitOptions = {}): Promise<void> {
    const subscription = this.#subscription;
    // A loop that is left may never go on.
    if (this.#isLoop) subscription.abandon(this.#loopJob);
    subscription.stop();
    const text = `the consumer has not left group ${subscription.group} yet`;
    const timedOut = () =>
      new ThalwegError("WAIT_TIMED_OUT", text, { retriable: true, cause: this.#connection.lastFailure });
    return within(subscription.ended().finally(this.#onEnd), options, timedOut);
  }
}
