import * as admin from "./admin.js";
import { type ClientOptions, Connection } from "./connection.js";
import { Consumer } from "./consumer.js";
import { Producer } from "./producer.js";
import { Reader, type ReadOptions } from "./reader.js";
import type { ConsumerRecord } from "./record.js";
import { type ProducerOptions, Sender } from "./sender.js";
import { type ConsumerOptions, Subscription } from "./subscription.js";
import { TransactionalProducer, type TransactionOptions } from "./transaction.js";

/** A connection to a cluster. It connects at its first call. */
export class Client {
  readonly #connection: Connection;
  readonly #producers = new Set<Producer>();
  readonly #consumers = new Set<Consumer>();

  /**
   * @param addresses One or more brokers or proxies as HOST:PORT, in a list or separated by commas. The default is
   * THALWEG_BOOTSTRAP, or else 127.0.0.1:9292.
   */
  constructor(addresses?: string | readonly string[], options: ClientOptions = {}) {
    this.#connection = new Connection(addresses ?? (process.env.THALWEG_BOOTSTRAP || "127.0.0.1:9292"), options);
  }

  /** Returns a producer for the topic. Keep it for many records. */
  producer(topic: string, options: ProducerOptions = {}): Producer {
    const producer = new Producer(new Sender(this.#connection, options), topic, () => this.#producers.delete(producer));
    this.#producers.add(producer);
    return producer;
  }

  /** Returns a producer of transactions. Each process needs its own id, which it keeps through restarts. */
  transactionalProducer(id: string, options: TransactionOptions = {}): TransactionalProducer {
    return new TransactionalProducer(this.#connection, id, options);
  }

  /** Returns a member of a group. */
  consumer(topics: string | readonly string[], options: ConsumerOptions): Consumer {
    const subscription = new Subscription(this.#connection, topics, options);
    const consumer = new Consumer(this.#connection, subscription, () => this.#consumers.delete(consumer));
    this.#consumers.add(consumer);
    return consumer;
  }

  /** Reads a topic without a group, and commits nothing. Each partition's records come in order. */
  read(topic: string, options: ReadOptions = {}): AsyncGenerator<ConsumerRecord, void> {
    return new Reader(this.#connection, topic, options).records();
  }

  /** Creates a topic. */
  createTopic(name: string, options: admin.TopicOptions = {}): Promise<void> {
    return admin.createTopic(this.#connection, name, options);
  }

  /** Returns the names of all topics that are not internal, in order. */
  listTopics(): Promise<string[]> {
    return admin.listTopics(this.#connection);
  }

  /** Returns the partitions and the settings of a topic. */
  describeTopic(name: string): Promise<admin.Topic> {
    return admin.describeTopic(this.#connection, name);
  }

  /** Deletes a topic with all its records. */
  deleteTopic(name: string): Promise<void> {
    return admin.deleteTopic(this.#connection, name);
  }

  /** Closes the consumers, then the producers, then the connections. Throws the first failure of their `close`. */
  async close(): Promise<void> {
    const results = await Promise.allSettled([...this.#consumers].map((consumer) => consumer.close()));
    results.push(...(await Promise.allSettled([...this.#producers].map((producer) => producer.close()))));
    this.#connection.close();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }
}
