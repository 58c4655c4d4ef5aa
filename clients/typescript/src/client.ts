import type { DescMessage, DescService, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import * as admin from "./admin.js";
import { type ClientOptions, Connection } from "./connection.js";
import { Consumer } from "./consumer.js";
import * as dead from "./dead-records.js";
import * as delays from "./delays.js";
import * as filters from "./filters.js";
import { parse } from "./options.js";
import { Producer } from "./producer.js";
import * as queues from "./queues.js";
import { Reader, type ReadOptions } from "./reader.js";
import type { ConsumerRecord } from "./record.js";
import { type Schema, Schemas } from "./schemas.js";
import { type ProducerOptions, Sender } from "./sender.js";
import type { Setting } from "./settings.js";
import { type Stub, stub } from "./stubs.js";
import { type ConsumerOptions, Subscription } from "./subscription.js";
import { Table, type TableOptions } from "./table.js";
import { TransactionalProducer, type TransactionOptions } from "./transaction.js";
import { now, parseWait, type WaitOptions } from "./waiting.js";
import { Worker, type WorkerOptions } from "./worker.js";

/** A connection to a cluster. It connects at its first call. */
export class Client {
  readonly #connection: Connection;
  readonly #schemas: Schemas;
  readonly #consumers = new Set<Consumer | Worker>();
  readonly #tables = new Set<Table>();

  /**
   * @param addresses One or more brokers or proxies as HOST:PORT, in a list or separated by commas. The default is
   * THALWEG_BOOTSTRAP, or else 127.0.0.1:9292.
   */
  constructor(addresses?: string | readonly string[], options: ClientOptions = {}) {
    this.#connection = new Connection(addresses ?? (process.env.THALWEG_BOOTSTRAP || "127.0.0.1:9292"), options);
    this.#schemas = new Schemas(this.#connection);
  }

  /** Returns a producer for the topic. Keep it for many records. */
  producer(topic: string, options: ProducerOptions = {}): Producer {
    return new Producer(new Sender(this.#connection, options), topic);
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

  /** Returns a worker of the queue `group`. The workers share the single records of the topics. */
  worker(group: string, topics: string | readonly string[], options: WorkerOptions = {}): Worker {
    const worker: Worker = new Worker(this.#connection, group, topics, options, () => this.#consumers.delete(worker));
    this.#consumers.add(worker);
    return worker;
  }

  /** Reads a topic without a group, and commits nothing. Each partition's records come in order. */
  read(topic: string, options: ReadOptions = {}): AsyncGenerator<ConsumerRecord, void> {
    return new Reader(this.#connection, topic, options).records();
  }

  /** Loads the latest record of each key into memory, and returns a table that follows the topic. */
  async table(topic: string, options: TableOptions = {}): Promise<Table> {
    const table: Table = new Table(this.#connection, topic, options, () => this.#tables.delete(table));
    this.#tables.add(table);
    await table.open();
    return table;
  }

  /**
   * Returns a key or a value that names its schema, in the form of Confluent's serializers. `null` stays `null`.
   *
   * The subject is usually TOPIC-value or TOPIC-key. The schema is registered. Without one, the value uses the version
   * that was the latest at the first call. A value that does not fit fails with INVALID_RECORD.
   */
  encode(subject: string, value: unknown, schema?: Schema): Promise<Buffer | null>;
  /** Encodes a Protobuf message. The file of its type is registered with its imports. */
  encode<Type extends DescMessage>(
    subject: string,
    value: MessageInitShape<Type> | null,
    type: Type,
  ): Promise<Buffer | null>;
  encode(subject: string, value: unknown, schema?: Schema | DescMessage): Promise<Buffer | null> {
    return this.#schemas.encode(subject, value, schema, subject.endsWith("-key"));
  }

  /** Like `encode`, for a key, so equal ones get equal bytes. `encode` does that if the subject ends in `-key`. */
  encodeKey(subject: string, key: unknown, schema?: Schema): Promise<Buffer | null>;
  /** Encodes a key that is a Protobuf message. */
  encodeKey<Type extends DescMessage>(
    subject: string,
    key: MessageInitShape<Type> | null,
    type: Type,
  ): Promise<Buffer | null>;
  encodeKey(subject: string, key: unknown, schema?: Schema | DescMessage): Promise<Buffer | null> {
    return this.#schemas.encode(subject, key, schema, true);
  }

  /**
   * Reads the value of a record with the schema that it names. A null is `null`. Data that does not fit fails with
   * INVALID_RECORD, after which a handler gets no further attempts.
   *
   * For Avro, `reader` can be your own schema. Records of other versions get its form, with its defaults and aliases.
   */
  decode(record: ConsumerRecord, reader?: Schema): Promise<unknown>;
  /** Reads a Protobuf message of this type. */
  decode<Type extends DescMessage>(record: ConsumerRecord, type: Type): Promise<MessageShape<Type> | null>;
  decode(record: ConsumerRecord, own?: Schema | DescMessage): Promise<unknown> {
    return this.#schemas.decode(record, "value", own);
  }

  /** Like `decode`, for the key. */
  decodeKey(record: ConsumerRecord, reader?: Schema): Promise<unknown>;
  /** Reads a key that is a Protobuf message of this type. */
  decodeKey<Type extends DescMessage>(record: ConsumerRecord, type: Type): Promise<MessageShape<Type> | null>;
  decodeKey(record: ConsumerRecord, own?: Schema | DescMessage): Promise<unknown> {
    return this.#schemas.decode(record, "key", own);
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

  /** Deletes a topic. By default, the cluster keeps its data for a day. */
  deleteTopic(name: string): Promise<void> {
    return admin.deleteTopic(this.#connection, name);
  }

  /**
   * Adds partitions until the topic has this many. Keys then go to other partitions than before. That breaks their order,
   * deduplication, conditional writes and tombstones. So if the topic may hold records that depend on their key's
   * partition, it fails with FORCE_REQUIRED, unless `force` is true.
   */
  growTopic(name: string, partitions: number, options: admin.GrowOptions = {}): Promise<void> {
    return admin.growTopic(this.#connection, name, partitions, options);
  }

  /** Returns all settings of a topic, also those that have their defaults. */
  topicConfigs(name: string): Promise<Record<string, string>> {
    return admin.topicConfigs(this.#connection, name);
  }

  /** Changes these settings of a topic. `null` brings a default back. */
  configureTopic(name: string, configs: Record<string, Setting | null>): Promise<void> {
    return admin.configureTopic(this.#connection, name, configs);
  }

  /** Returns how far a group has read each of its partitions. */
  groupLag(group: string): Promise<admin.PartitionLag[]> {
    return admin.groupLag(this.#connection, group);
  }

  /** Moves a group without members to "earliest", "latest", an offset or a time. Default: all partitions. */
  async resetGroup(
    group: string,
    topic: string,
    to: admin.Start,
    options: { partitions?: readonly number[] } = {},
  ): Promise<void> {
    return admin.resetGroup(this.#connection, group, topic, to, parse(options, { partitions: "any" }).partitions);
  }

  /** Changes these settings of a queue, and creates the queue if necessary. `null` brings a default back. */
  configureQueue(group: string, settings: Record<string, Setting | null>): Promise<void> {
    return queues.configureQueue(this.#connection, group, settings);
  }

  /**
   * Lets a queue skip the records that fail a filter, and creates the queue if necessary. `null` removes the filter.
   * Returns the offsets from which the filter applies. In other partitions, it applies to all records.
   */
  setQueueFilter(group: string, filter: string | null): Promise<filters.FilterStart[]> {
    return filters.setQueueFilter(this.#connection, group, filter);
  }

  /**
   * Lets a group without members skip the records that fail a filter, and creates the group if necessary. `null`
   * removes the filter. Returns the committed offsets, from which the filter applies.
   */
  setGroupFilter(group: string, filter: string | null): Promise<filters.FilterStart[]> {
    return filters.setGroupFilter(this.#connection, group, filter);
  }

  /** Returns the filter of a group, or `null`. */
  groupFilter(group: string): Promise<string | null> {
    return filters.groupFilter(this.#connection, group);
  }

  /** Returns the settings of a queue, and counts its workers and records. */
  describeQueue(group: string): Promise<queues.Queue> {
    return queues.describeQueue(this.#connection, group);
  }

  /** Stops the deliveries of a queue. Its workers stay connected, and running jobs go on. */
  pauseQueue(group: string): Promise<void> {
    return queues.setPaused(this.#connection, group, true);
  }

  /** Lets a paused queue deliver again. */
  resumeQueue(group: string): Promise<void> {
    return queues.setPaused(this.#connection, group, false);
  }

  /** Returns the positions and reasons of a queue's dead records. */
  listDeadRecords(group: string, options: dead.ListDeadOptions = {}): Promise<dead.DeadRecord[]> {
    return dead.list(this.#connection, group, options);
  }

  /** Returns a dead record with its content. Fails with OFFSET_OUT_OF_RANGE if the queue does not list it as dead. */
  async getDeadRecord(group: string, place: dead.RecordPlace): Promise<dead.DeadRecord> {
    return dead.get(this.#connection, dead.select(group, place));
  }

  /** Redelivers one dead record, with a new count. Returns whether the queue listed it as dead. */
  async retryDeadRecord(group: string, place: dead.RecordPlace): Promise<boolean> {
    return (await dead.retry(this.#connection, dead.select(group, place))) > 0;
  }

  /** Gives up one dead record, so that no retry or redrive delivers it. Returns whether it was dead. */
  async discardDeadRecord(group: string, place: dead.RecordPlace): Promise<boolean> {
    return dead.discard(this.#connection, dead.select(group, place));
  }

  /**
   * Writes the letters of jobs that are still dead to their topics again.
   * Only this queue gets the copies. All other readers skip them.
   */
  redriveDeadLetters(group: string, options: dead.RedriveOptions = {}): Promise<dead.Redrive> {
    return dead.redrive(this.#connection, group, options);
  }

  /** Delivers the dead records of a queue again, with a new count. Returns their number. Default: all topics. */
  retryDeadRecords(group: string, topic?: string): Promise<number> {
    return dead.retry(this.#connection, { groupId: group, topic });
  }

  /**
   * Cancels the delayed records that have this id, or one of these ids, after this client's earlier sends. Throws
   * RECORD_NOT_PENDING if an id has no waiting record, or the delivery of one has begun. The other records are then
   * cancelled.
   */
  async cancelDelayed(topic: string, ids: string | Iterable<string>): Promise<delays.Cancellation> {
    return delays.cancel(this.#connection, topic, typeof ids === "string" ? [ids] : [...ids]);
  }

  /**
   * Atomically moves the delayed records with this id to a new time, after this client's earlier sends. Throws
   * RECORD_NOT_PENDING if no such record waits, or the delivery of one has begun.
   */
  rescheduleDelayed(topic: string, id: string, to: delays.Due): Promise<delays.Rescheduling> {
    return delays.reschedule(this.#connection, topic, id, to);
  }

  /** Returns records that wait, the next one first. Omits those of open transactions. */
  listDelayed(topic: string, options: delays.ListDelayedOptions = {}): Promise<delays.DelayedRecord[]> {
    return delays.list(this.#connection, topic, options);
  }

  /** Returns the number of records that wait, with those of open transactions. */
  countDelayed(topic: string): Promise<number> {
    return delays.count(this.#connection, topic);
  }

  /** Returns the calls of a service, such as `AdminService` of `thalweg/v1/admin`, with this client's credentials. */
  stub<Service extends DescService>(service: Service): Stub<Service> {
    return stub(this.#connection, service);
  }

  /**
   * Closes the consumers and workers, then the producers, then the connections. Throws the first failure of their
   * `close`. It aborts open transactions. If the options end the wait, the messages that are left fail.
   */
  async close(options: WaitOptions = {}): Promise<void> {
    const { timeoutMs, signal } = parseWait(options);
    const deadline = now() + timeoutMs;
    const closeAll = (parts: Connection["busy"] | Set<Consumer | Worker>) =>
      Promise.allSettled([...parts].map((part) => part.close({ timeoutMs: deadline - now(), signal })));
    const results = await closeAll(this.#consumers);
    this.#connection.isClosing = true;
    results.push(...(await closeAll(this.#connection.busy)));
    for (const table of this.#tables) table.close();
    this.#connection.close();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }
}
