import { context } from "@opentelemetry/api";
import type { Connection } from "./connection.js";
import { asThalwegError, checkNames, hasCode, isRetriable, ThalwegError } from "./error.js";
import type { Job } from "./member.js";
import type { ConsumerRecord, Data, Header } from "./record.js";
import { Sender } from "./sender.js";
import type { Subscription } from "./subscription.js";
import { type Transaction, TransactionalProducer } from "./transaction.js";
import { sleep } from "./waiting.js";

/** The most records of one transaction. */
const TRANSACTION_RECORDS = 500;
/** A transaction takes no further record after this time. */
const TRANSACTION_MS = 1_000;
/** After so many transactions in a row have timed out, the next one would too. */
const MAX_TIMEOUTS = 3;

/** Options of {@link Consumer.run}. */
export interface RunOptions {
  /** The most partitions that are handled at the same time. Default 1. */
  concurrency?: number;
  /** How often the handler is called for a record that fails. Default 3. */
  attempts?: number;
  /** The topic for records that have failed in all attempts. Without it the consumer stops at such a record. */
  deadLetter?: string;
}

/**
 * Reads topics as a member of a group, and commits only finished records.
 *
 * Use it once: with `for await`, `run` or `transform`. It leaves the group when that ends.
 */
export class Consumer implements AsyncIterable<ConsumerRecord> {
  readonly #connection: Connection;
  readonly #subscription: Subscription;
  readonly #onEnd: () => void;
  #loopJob: Job | undefined;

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
   * attempts and there is no dead-letter topic, this fails with HANDLER_FAILED.
   */
  async run(handler: (record: ConsumerRecord) => unknown, options: RunOptions = {}): Promise<void> {
    checkNames(options, "concurrency", "attempts", "deadLetter");
    const { concurrency = 1, attempts = 3, deadLetter } = options;
    if (!(concurrency >= 1 && attempts >= 1)) throw new RangeError("concurrency and attempts must be at least 1");
    checkHandler(handler);
    const subscription = this.#subscription;
    if (deadLetter !== undefined && subscription.topics.includes(deadLetter)) {
      throw new TypeError("the consumer reads its dead-letter topic, so a failed record would come back for ever");
    }
    const deadLetters = new Sender(this.#connection, { lingerMs: 0, bufferBytes: 64 << 20 });
    try {
      if (deadLetter !== undefined) await deadLetters.lookUp(deadLetter);
    } catch (error) {
      throw Object.assign(asThalwegError(error), {
        message: `${asThalwegError(error).message} (the dead-letter topic)`,
      });
    }

    /** Returns whether the record is finished. A stop ends its retries. */
    const handle = async (record: ConsumerRecord): Promise<boolean> => {
      for (let attempt = 1; attempt === 1 || !subscription.isStopping; attempt++) {
        try {
          await context.with(record.traceContext(), handler, undefined, record);
          return true;
        } catch (cause) {
          const error = handlerFailed(record, cause);
          this.#connection.log.warn(`attempt ${attempt} of ${attempts}: ${error.message}`);
          if (attempt >= attempts) {
            if (deadLetter === undefined) throw error;
            await deadLetters.send(deadLetter, {
              key: record.key,
              value: record.value,
              headers: withOrigin(record, cause),
            });
            return true;
          }
        }
        await sleep(Math.min(100 * 2 ** attempt, 10_000));
      }
      return false;
    };
    subscription.start();
    for (let worker = 0; worker < concurrency; worker++) {
      void this.#work(1, async (job) => {
        if (job.records[0] && !(await handle(job.records[0]))) subscription.abandon(job);
      });
    }
    await subscription.ended().finally(this.#onEnd);
  }

  async #work(limit: number, handle: (job: Job) => Promise<void>): Promise<void> {
    const subscription = this.#subscription;
    for (let job = await subscription.next(undefined, limit); job; job = await subscription.next(job, limit)) {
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
   */
  async transform(
    producer: TransactionalProducer,
    handler: (record: ConsumerRecord, transaction: Transaction) => unknown,
  ): Promise<void> {
    checkHandler(handler);
    if (!(producer instanceof TransactionalProducer)) {
      throw new TypeError("the first argument must come from client.transactionalProducer");
    }
    // An open transaction of an earlier process would hold back the offsets.
    await producer.takeOver();
    const subscription = this.#subscription;
    subscription.start(true);
    let timeouts = 0;
    void this.#work(TRANSACTION_RECORDS, async (job) => {
      let handled = 0;
      const fill = async (transaction: Transaction): Promise<void> => {
        const until = performance.now() + TRANSACTION_MS;
        for (const record of job.records) {
          try {
            await context.with(record.traceContext(), handler, undefined, record, transaction);
          } catch (cause) {
            throw handlerFailed(record, cause);
          }
          handled++;
          if (performance.now() > until) return;
        }
      };
      try {
        await producer.transactionWithOffsets(fill, () => subscription.offsetsOf(job, handled));
        timeouts = 0;
      } catch (error) {
        if (hasCode(error, "TRANSACTION_TIMED_OUT")) timeouts++;
        if (!isRetriable(error) || timeouts >= MAX_TIMEOUTS) throw error;
        this.#connection.log.warn(`a transaction has failed; continuing at the committed offsets: ${error}`);
        subscription.rewind(job);
      }
    });
    await subscription.ended().finally(this.#onEnd);
  }

  /** Asks the consumer to finish its current records, commit and leave. */
  stop(): void {
    this.#subscription.abandon();
  }

  /** Stops the consumer and waits until it has left. A handler must call `stop` instead. */
  close(): Promise<void> {
    this.#subscription.abandon(this.#loopJob);
    return this.#subscription.ended().finally(this.#onEnd);
  }
}

/** Refuses what cannot be called. It would count as a failure of each record. */
function checkHandler(handler: unknown): void {
  if (typeof handler !== "function") throw new TypeError(`the handler must be a function, not ${typeof handler}`);
}

function handlerFailed(record: ConsumerRecord, cause: unknown): ThalwegError {
  const text = `${record.topic}-${record.partition} at offset ${record.offset}: ${cause}`;
  return new ThalwegError("HANDLER_FAILED", text, { cause });
}

function withOrigin(record: ConsumerRecord, cause: unknown): Header<Data>[] {
  return [
    ...record.headers,
    ["thalweg-dead-letter-topic", record.topic],
    ["thalweg-dead-letter-partition", String(record.partition)],
    ["thalweg-dead-letter-offset", String(record.offset)],
    ["thalweg-dead-letter-error", String(cause).slice(0, 1000)],
  ];
}
