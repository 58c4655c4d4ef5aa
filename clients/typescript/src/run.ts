import { context } from "@opentelemetry/api";
import type { Connection } from "./connection.js";
import type { Duration } from "./duration.js";
import { asThalwegError, checkFinished, hasCode, isRetriable, type PermanentError, ThalwegError } from "./error.js";
import { type Parsed, parse } from "./options.js";
import type { ConsumerRecord, Data, Header, Message } from "./record.js";
import { Sender } from "./sender.js";
import type { Subscription } from "./subscription.js";
import { traced } from "./tracing.js";
import { now, sleep } from "./waiting.js";

/** Options for calling a handler. */
export interface RunOptions {
  /** The most calls at the same time. Each partition is in one call at a time. Default 1. */
  concurrency?: number;
  /** How often the handler is called for a record that fails. Default 3. */
  attempts?: number;
  /** The pause before the second attempt. Each further pause is twice as long. Default 200. */
  retryPauseMs?: Duration;
  /** The longest pause between two attempts. Default: 10,000, or `retryPauseMs` if that is longer. */
  maxRetryPauseMs?: Duration;
  /** The topic for records that have failed in all attempts. Without it the consumer stops at such a record. */
  deadLetter?: string;
}

/** Options for calling a handler with lists. */
export interface BatchOptions extends RunOptions {
  /** The most records of one call. Default 500. */
  maxRecords?: number;
  /** How long records wait for more. Default 1,000. */
  maxWaitMs?: Duration;
}

/** Calls a handler, and decides about the records for which it fails. */
export class Run {
  readonly concurrency: number;
  readonly #connection: Connection;
  readonly #subscription: Subscription;
  readonly #handler: (records: ConsumerRecord[]) => unknown;
  readonly #options: Parsed<RunOptions>;
  readonly #attempts: number;
  readonly #deadLetters: Sender;

  constructor(
    connection: Connection,
    subscription: Subscription,
    handler: (records: ConsumerRecord[]) => unknown,
    given: RunOptions,
  ) {
    this.#options = parse(given, {
      concurrency: "number",
      attempts: "number",
      retryPauseMs: "duration",
      maxRetryPauseMs: "duration",
      deadLetter: "string",
    });
    const { concurrency = 1, attempts = 3, deadLetter } = this.#options;
    if (!(concurrency >= 1 && attempts >= 1)) throw new RangeError("concurrency and attempts must be at least 1");
    if (attempts === 1 && (this.#options.retryPauseMs ?? this.#options.maxRetryPauseMs) !== undefined) {
      throw new TypeError("retryPauseMs and maxRetryPauseMs have no effect with one attempt");
    }
    if (deadLetter !== undefined && subscription.topics.includes(deadLetter)) {
      throw new TypeError("the consumer reads its dead-letter topic, so a failed record would come back for ever");
    }
    this.concurrency = concurrency;
    this.#attempts = attempts;
    this.#connection = connection;
    this.#subscription = subscription;
    this.#handler = handler;
    this.#deadLetters = new Sender(connection, { lingerMs: 0, bufferBytes: 64 << 20 });
    subscription.hasManyWorkers = concurrency > 1;
  }

  /** Checks that the dead-letter topic exists, as soon as the cluster answers. Returns false after a stop. */
  async prepare(): Promise<boolean> {
    const [sender, topic] = [this.#deadLetters, this.#options.deadLetter];
    if (topic === undefined) return true;
    try {
      return await this.#subscription.prepare((signal) => sender.lookUp(topic, now() + sender.timeoutMs, { signal }));
    } catch (thrown) {
      const error = asThalwegError(thrown);
      throw Object.assign(error, { message: `${error.message} (the dead-letter topic)` });
    }
  }

  /** Returns whether the records are finished. A stop ends their retries. */
  async handle(records: ConsumerRecord[]): Promise<boolean> {
    const { retryPauseMs = 200, maxRetryPauseMs = Math.max(10_000, retryPauseMs) } = this.#options;
    const subscription = this.#subscription;
    for (let attempt = 1; attempt === 1 || !subscription.isStopping; attempt++) {
      let result: unknown;
      try {
        result = await traced(records, subscription.group, this.#connection.server, () => this.#handler([...records]));
      } catch (cause) {
        subscription.undoSeeks(records);
        this.#connection.log.warn(`attempt ${attempt} of ${this.#attempts}: ${handlerFailed(records, cause).message}`);
        if (attempt >= this.#attempts || (cause as PermanentError)?.isPermanentForThalweg)
          return this.#giveUp(records, cause);
        await sleep(Math.min(retryPauseMs * 2 ** Math.min(attempt - 1, 64), maxRetryPauseMs), subscription.stopping);
        continue;
      }
      checkFinished(result);
      return true;
    }
    return false;
  }

  async #giveUp(records: ConsumerRecord[], cause: unknown): Promise<boolean> {
    const topic = this.#options.deadLetter;
    if (topic === undefined) throw handlerFailed(records, cause);
    const [subscription, first] = [this.#subscription, records[0] as ConsumerRecord];
    if (records.length === 1) {
      return subscription.untilStop((limit) =>
        context.with(first.traceContext(), () => this.#writeLetter(topic, first, cause, limit())),
      );
    }
    const handed: ConsumerRecord[] = [];
    subscription.handedSingly = handed;
    for (const record of records) {
      handed.push(record);
      if (subscription.isStopping || !(await this.handle([record]))) return false;
    }
    subscription.handedSingly = undefined;
    return true;
  }

  /** Waits for the cluster until the signal is aborted, and then returns false. */
  async #writeLetter(topic: string, record: ConsumerRecord, cause: unknown, signal: AbortSignal): Promise<boolean> {
    while (!signal.aborted) {
      try {
        await this.#deadLetters.send(topic, deadLetter(record, cause), { signal });
        return true;
      } catch (error) {
        if (hasCode(error, "MESSAGE_TOO_LARGE")) {
          const text = `the dead letter of ${placeOf(record)} does not fit; raise max.message.bytes of ${topic}`;
          throw new ThalwegError("MESSAGE_TOO_LARGE", text, { cause: error });
        }
        if (!signal.aborted && (!isRetriable(error) || hasCode(error, "UNKNOWN_TOPIC"))) throw error;
        await sleep(1000, signal);
      }
    }
    return false;
  }

  /** Drops the dead letters for which nothing waits any more. Their records are not committed. */
  close(): Promise<void> {
    return this.#deadLetters.giveUp(new ThalwegError("CLOSED", "the consumer has stopped"));
  }
}

/** Returns the error with which a consumer stops at a record or a batch. */
export function handlerFailed(records: ConsumerRecord[], cause: unknown): ThalwegError {
  const place = placeOf(records[0] as ConsumerRecord);
  const more = records.length > 1 ? ` and ${records.length - 1} more` : "";
  return new ThalwegError("HANDLER_FAILED", `${place}${more}: ${cause}`, { cause });
}

function placeOf({ topic, partition, offset }: ConsumerRecord): string {
  return `${topic}-${partition} at offset ${offset}`;
}

/** Returns a copy of the record that names its origin and its failure. */
function deadLetter({ topic, partition, offset, key, value, headers }: ConsumerRecord, cause: unknown): Message {
  const origin = Object.entries({ topic, partition, offset, error: String(cause).slice(0, 1000) });
  const added = origin.map(([name, text]): Header<Data> => [`thalweg-dead-letter-${name}`, String(text)]);
  return { key, value, headers: [...headers, ...added] };
}
