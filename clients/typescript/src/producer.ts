import { ThalwegError } from "./error.js";
import { refuseOptions } from "./options.js";
import type { Message, Position } from "./record.js";
import type { Sender } from "./sender.js";
import type { WaitOptions } from "./waiting.js";

/** Gets the failure of a message, or null and its position. */
export type DeliveryCallback = (error: ThalwegError | null, position?: Position) => void;

/** Options of `sendAll`. */
export interface SendAllOptions {
  /** Where the partition must end: the offset after its last record. */
  expectedOffset: number;
}

/** Writes records to one topic, each once. Within a partition they keep the order of the calls. */
export class Producer {
  readonly #sender: Sender;
  readonly #topic: string;

  /** @internal */
  constructor(sender: Sender, topic: string) {
    this.#sender = sender;
    this.#topic = topic;
  }

  /**
   * Writes a message, and waits for the acknowledgement. Calls at the same time share batches. If the options end the
   * wait, the message may still be written.
   */
  send(message: Message, options?: WaitOptions): Promise<Position> {
    return this.#sender.send(this.#topic, message, options);
  }

  /**
   * Writes all messages to one partition if it ends at `expectedOffset`. Otherwise it writes none, and throws
   * `OffsetConflict`. Returns the position of the first message. Together the messages must fit the topic's
   * `max.message.bytes`.
   */
  async sendAll(
    messages: Iterable<Message>,
    { expectedOffset, ...wait }: SendAllOptions & WaitOptions,
  ): Promise<Position> {
    return this.#sender.sendAll(this.#topic, messages, expectedOffset, wait);
  }

  /**
   * Copies a message into the buffer. This is the fast way to write many. The callback gets the outcome. Without one, a
   * failure is logged, and `flush` throws it.
   *
   * It waits only for room, and for the topic's number of partitions. That number is looked up at the first call, and for
   * a key or a message id if it is older than 2 s.
   */
  async enqueue(message: Message, callback?: DeliveryCallback): Promise<void> {
    refuseOptions(callback);
    if (typeof callback !== "function") return this.#sender.enqueue(this.#topic, message);
    const report = (outcome: Position | ThalwegError): void =>
      queueMicrotask(() => (outcome instanceof ThalwegError ? callback(outcome) : callback(null, outcome)));
    return this.#sender.enqueue(this.#topic, message, { report });
  }

  /** Waits for all earlier messages. Throws the first failure of an enqueued message since the last flush. */
  flush(options?: WaitOptions): Promise<void> {
    return this.#sender.flush(options);
  }

  /** Flushes, and refuses further messages. If the options end the wait, the messages that are left fail. */
  close(options?: WaitOptions): Promise<void> {
    return this.#sender.close(options);
  }
}
