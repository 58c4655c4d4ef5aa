import type { Message, Position } from "./record.js";
import type { Sender } from "./sender.js";

/** Writes records to one topic, each once. Within a partition they keep the order of the calls. */
export class Producer {
  readonly #sender: Sender;
  readonly #topic: string;
  readonly #onClose: () => void;

  constructor(sender: Sender, topic: string, onClose: () => void) {
    this.#sender = sender;
    this.#topic = topic;
    this.#onClose = onClose;
  }

  /** Writes a message, and waits for the acknowledgement. Calls at the same time share batches. */
  send(message: Message): Promise<Position> {
    return this.#sender.send(this.#topic, message);
  }

  /** Copies a message into the buffer, and waits only for room. This is the fast way to write many. */
  async enqueue(message: Message): Promise<void> {
    return this.#sender.enqueue(this.#topic, message);
  }

  /** Waits for all earlier messages. Throws the first failure of an enqueued message since the last flush. */
  flush(): Promise<void> {
    return this.#sender.flush();
  }

  /** Flushes, and refuses further messages. */
  close(): Promise<void> {
    return this.#sender.close().finally(this.#onClose);
  }
}
