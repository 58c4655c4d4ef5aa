import { METADATA_AGE_MS, metadata } from "./admin.js";
import type { Connection } from "./connection.js";
import { asThalwegError, checkNames, hasCode, ThalwegError } from "./error.js";
import type { Record as WireRecord } from "./gen/thalweg/v1/common_pb.js";
import { ProducerService } from "./gen/thalweg/v1/producer_pb.js";
import { partitionForKey } from "./partitioner.js";
import { dataBytes, encode, type Message, type Position } from "./record.js";
import { Notifier, turnOfEventLoop } from "./waiting.js";

/** A batch stays below the 1 MiB that nginx allows for a request by default. */
const BATCH_BYTES = 512 << 10;
const MAX_RECORD_BYTES = 63 << 20;
/** The bytes that a record and a header count beside their data. */
const RECORD_OVERHEAD = 64;
const HEADER_OVERHEAD = 16;
/** With these codes, one record can cause the refusal of its whole batch. */
const INVALID_RECORD = ["MESSAGE_TOO_LARGE", "INVALID_TIMESTAMP", "INVALID_REQUEST", "POLICY_VIOLATION"];
/** With these codes, the broker has forgotten the producer's sequence, for example after a quiet week. */
export const SEQUENCE_LOST = ["UNKNOWN_PRODUCER_ID", "OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH"];

/** Options of a producer. */
export interface ProducerOptions {
  /** How long a batch waits for more records. Default 5. */
  lingerMs?: number;
  /** The most bytes of records without an acknowledgement. Further records wait for room. Default 32 MiB. */
  bufferBytes?: number;
  /** The time limit for a record in the buffer, with retries. It also limits the wait for room. Default 120,000. */
  deliveryTimeoutMs?: number;
}

/** A producer id and its epoch. */
export interface Identity {
  producerId: bigint;
  producerEpoch: number;
}

/** The offset or the failure of each record of a batch. */
type Outcomes = (number | ThalwegError)[];

class Batch {
  readonly created = performance.now();
  readonly records: WireRecord[] = [];
  /** The indexes of the records whose caller waits for the outcome. `flush` reports the failures of the others. */
  readonly awaited = new Set<number>();
  size = 0;
  isHurried = false;
  /** The first failure of a record that is not awaited. */
  failure: ThalwegError | undefined;
  end!: (outcomes: Outcomes) => void;
  readonly done = new Promise<Outcomes>((resolve) => {
    this.end = resolve;
  });
}

/** The batches of one partition. One task writes them, one after the other. */
interface Queue {
  topic: TopicState;
  partition: number;
  waiting: Batch[];
  /** The newest batch, until the queue is idle. */
  last?: Batch;
  /** Ends the linger. */
  hurry: Notifier;
  identity?: Identity;
  sequence: number;
  /** Whether the next write needs a new epoch, because the broker's sequence is not known. */
  isInDoubt: boolean;
}

interface TopicState {
  name: string;
  partitions: number;
  lookedUpAt: number;
  /** The partition for records without a key. It changes with each batch. */
  sticky: number;
  queues: Map<number, Queue>;
}

/** A record on its way into a batch. */
interface Entry {
  topic: string;
  partition: number | undefined;
  record: WireRecord;
  size: number;
  /** Gets the outcome. */
  report?: (outcome: Promise<Position>) => void;
}

/** Collects records in batches, and writes each batch once. */
export class Sender {
  readonly timeoutMs: number;
  readonly transactionalId: string;
  readonly #connection: Connection;
  readonly #lingerMs: number;
  readonly #bufferBytes: number;
  readonly #topics = new Map<string, TopicState>();
  readonly #room = new Notifier();
  #usedBytes = 0;
  /** The end of the line of records that wait for room or for their topic. The line keeps their order. */
  #line: Promise<void> | undefined;
  #identity: Promise<Identity> | undefined;
  readonly #unfinished = new Set<Batch>();
  /** The first batch with a failure since the last flush. */
  #failed: Batch | undefined;
  #isClosed = false;

  constructor(connection: Connection, options: ProducerOptions, transactionalId = "") {
    checkNames(options, "lingerMs", "bufferBytes", "deliveryTimeoutMs");
    this.#connection = connection;
    this.transactionalId = transactionalId;
    this.#lingerMs = options.lingerMs ?? 5;
    this.#bufferBytes = options.bufferBytes ?? 32 << 20;
    this.timeoutMs = options.deliveryTimeoutMs ?? 120_000;
    if (!(this.#lingerMs >= 0 && this.#lingerMs < this.timeoutMs && this.#bufferBytes > 0)) {
      throw new RangeError("lingerMs must be from 0 to below deliveryTimeoutMs, and bufferBytes above 0");
    }
  }

  /** Gets the number of partitions. Fails if the topic does not exist. */
  async lookUp(name: string, deadline: number = performance.now() + this.timeoutMs): Promise<void> {
    const partitions = (await metadata(this.#connection, name, deadline)).partitions.length;
    const topic = this.#topics.get(name) ?? { name, sticky: Math.floor(Math.random() * partitions), queues: new Map() };
    this.#topics.set(name, Object.assign(topic, { partitions, lookedUpAt: performance.now() }));
  }

  /** Adds a message to its batch, and waits for the acknowledgement. */
  send(topic: string, message: Message): Promise<Position> {
    return new Promise((resolve, reject) => {
      this.enqueue(topic, message, resolve)?.catch(reject);
    });
  }

  /** Adds a message to its batch. Returns a promise only if the caller must wait. */
  enqueue(topic: string, message: Message, report?: Entry["report"]): Promise<void> | undefined {
    if (this.#isClosed) throw new ThalwegError("CLOSED", "the producer is closed");
    const record = encode(message);
    const size = dataBytes(record) + RECORD_OVERHEAD + HEADER_OVERHEAD * record.headers.length;
    const limit = Math.min(this.#bufferBytes, MAX_RECORD_BYTES);
    if (size > limit) {
      throw new ThalwegError(
        "MESSAGE_TOO_LARGE",
        `the record needs ${size} bytes, and this producer's limit is ${limit}`,
      );
    }
    const entry = { topic, partition: message.partition, record, size, report };
    if (!this.#line && this.#tryAdd(entry)) return turnOfEventLoop();
    const deadline = performance.now() + this.timeoutMs;
    const added = Promise.resolve(this.#line).then(() => this.#addLater(entry, deadline));
    const line: Promise<void> = added
      .catch(() => {})
      .then(() => {
        if (this.#line === line) this.#line = undefined;
      });
    this.#line = line;
    return line.then(() => added);
  }

  #knownTopic({ topic, partition = 0 }: Entry): TopicState | undefined {
    const known = this.#topics.get(topic);
    return known && Number.isInteger(partition) && partition >= 0 && partition < known.partitions ? known : undefined;
  }

  async #addLater(entry: Entry, deadline: number): Promise<void> {
    if (!this.#knownTopic(entry)) await this.lookUp(entry.topic, deadline);
    while (!this.#tryAdd(entry)) {
      if (!this.#knownTopic(entry)) {
        throw new ThalwegError("UNKNOWN_PARTITION", `topic ${entry.topic} has no partition ${entry.partition}`);
      }
      if (performance.now() >= deadline) {
        throw new ThalwegError("BUFFER_FULL", `the buffer had no room for ${this.timeoutMs} ms`, { retriable: true });
      }
      this.#hurryAll();
      await this.#room.wait(deadline - performance.now());
    }
  }

  #tryAdd(entry: Entry): boolean {
    const topic = this.#knownTopic(entry);
    if (!topic || this.#usedBytes + entry.size > this.#bufferBytes) return false;
    const { key } = entry.record;
    const partition =
      entry.partition ?? (key ? partitionForKey(key, topic.partitions) : topic.sticky % topic.partitions);
    const batch = this.#batchFor(topic, partition, entry.size);
    const index = batch.records.push(entry.record) - 1;
    batch.size += entry.size;
    this.#usedBytes += entry.size;
    if (entry.report && !this.transactionalId) batch.awaited.add(index);
    entry.report?.(
      batch.done.then((outcomes) => {
        const offset = outcomes[index];
        if (typeof offset !== "number") throw offset;
        return { partition, offset };
      }),
    );
    return true;
  }

  #batchFor(topic: TopicState, partition: number, size: number): Batch {
    let queue = topic.queues.get(partition);
    if (!queue) {
      queue = { topic, partition, waiting: [], hurry: new Notifier(), sequence: 0, isInDoubt: false };
      topic.queues.set(partition, queue);
    }
    const open = queue.waiting.at(-1);
    if (open) {
      // All records of a batch share its deadline, so an old batch takes no further ones.
      const isYoung = performance.now() - open.created <= this.#lingerMs + this.timeoutMs / 100;
      if (isYoung && open.size + size <= BATCH_BYTES) return open;
      leaveSticky(queue);
      queue.hurry.notify();
    }
    const batch = new Batch();
    if (batch.created - topic.lookedUpAt > METADATA_AGE_MS) {
      topic.lookedUpAt = batch.created;
      // After a failure, the old number of partitions stays.
      this.lookUp(topic.name).catch(() => {});
    }
    const isIdle = !queue.last;
    queue.waiting.push(batch);
    this.#unfinished.add(batch);
    queue.last = batch;
    if (isIdle) void this.#writeQueue(queue);
    return batch;
  }

  async #writeQueue(queue: Queue): Promise<void> {
    for (let batch = queue.waiting[0]; batch; batch = queue.waiting[0]) {
      const lingerMs = batch.created + this.#lingerMs - performance.now();
      await (queue.waiting.length === 1 && !batch.isHurried && lingerMs > 0 ? queue.hurry.wait(lingerMs) : undefined);
      queue.waiting.shift();
      leaveSticky(queue);
      const outcomes = await this.#write(queue, batch.records, batch.created + this.timeoutMs);
      for (const [index, outcome] of outcomes.entries()) {
        if (typeof outcome !== "number" && !batch.awaited.has(index)) batch.failure ??= outcome;
      }
      if (batch.failure && !this.#failed) {
        this.#failed = batch;
        // The program may end without a flush.
        if (!this.transactionalId) this.#connection.log.warn(`an enqueued record has failed: ${batch.failure.message}`);
      }
      this.#unfinished.delete(batch);
      this.#usedBytes -= batch.size;
      batch.end(outcomes);
      this.#room.notify();
    }
    queue.last = undefined;
  }

  /** Writes a batch. If the broker refuses a record of it, writes its halves, so that the record fails alone. */
  async #write(queue: Queue, records: WireRecord[], deadline: number): Promise<Outcomes> {
    try {
      return await this.#writeOnce(queue, records, deadline);
    } catch (thrown) {
      const error = asThalwegError(thrown);
      if (!hasCode(error, ...INVALID_RECORD) || error.maybeWritten || records.length === 1) {
        return records.map(() => error);
      }
    }
    const first = await this.#write(queue, records.slice(0, records.length >> 1), deadline);
    return first.concat(await this.#write(queue, records.slice(records.length >> 1), deadline));
  }

  async #writeOnce(queue: Queue, records: WireRecord[], deadline: number): Promise<Outcomes> {
    if (performance.now() >= deadline) {
      const text = `earlier records of the partition took ${this.timeoutMs} ms`;
      throw new ThalwegError("REQUEST_TIMED_OUT", text, { retriable: true });
    }
    if (!queue.identity || queue.isInDoubt) {
      queue.identity = await this.#nextIdentity(queue, deadline);
      queue.sequence = 0;
      queue.isInDoubt = false;
    }
    const request = {
      topic: queue.topic.name,
      partition: queue.partition,
      payload: { case: "records" as const, value: { records } },
      producer: { ...queue.identity, sequence: queue.sequence },
      transactionalId: this.transactionalId,
    };
    let offsets: number[];
    try {
      const answer = await this.#connection.call(ProducerService.method.produce, request, deadline);
      offsets = answer.positions.map((position) => Number(position.offset));
    } catch (thrown) {
      const error = asThalwegError(thrown);
      if (error.code !== "DUPLICATE_SEQUENCE") {
        queue.isInDoubt = !this.transactionalId && (hasCode(error, ...SEQUENCE_LOST) || error.maybeWritten);
        if (queue.isInDoubt && !error.maybeWritten && queue.sequence > 0)
          return this.#writeOnce(queue, records, deadline);
        throw error;
      }
      offsets = records.map(() => -1);
    }
    queue.sequence = (queue.sequence + records.length) & 0x7fffffff;
    return offsets;
  }

  /** A partition begins with the producer's identity. Later, a higher epoch makes the broker refuse late requests. */
  #nextIdentity(queue: Queue, deadline: number): Promise<Identity> {
    if (queue.identity) return this.initProducer(queue.identity, deadline);
    this.#identity ??= this.initProducer(undefined, deadline).catch((error) => {
      this.#identity = undefined;
      throw error;
    });
    return this.#identity;
  }

  /** Gets a new identity, or the one after `current`. */
  async initProducer(
    current: Identity | undefined,
    deadline: number,
    transactionTimeoutMs?: number,
  ): Promise<Identity> {
    const request = { ...current, transactionalId: this.transactionalId, transactionTimeoutMs };
    try {
      const answer = await this.#connection.call(ProducerService.method.initProducer, request, deadline);
      return { producerId: answer.producerId, producerEpoch: answer.producerEpoch };
    } catch (error) {
      throw Object.assign(asThalwegError(error), { maybeWritten: false });
    }
  }

  /** Starts all sequences at 0. No batch may be unfinished. */
  beginTransaction(identity: Identity): void {
    this.#identity = Promise.resolve(identity);
    this.#failed = undefined;
    for (const topic of this.#topics.values()) topic.queues.clear();
  }

  /** Ends the linger of all batches. */
  #hurryAll(): void {
    for (const batch of this.#unfinished) batch.isHurried = true;
    for (const topic of this.#topics.values()) for (const queue of topic.queues.values()) queue.hurry.notify();
  }

  /** Waits for all earlier records. Throws their first failure, also if another flush has thrown it meanwhile. */
  async flush(): Promise<void> {
    const earlier = [this.#failed, ...this.#unfinished];
    await this.#line;
    const batches = [...earlier, this.#failed, ...this.#unfinished];
    this.#hurryAll();
    await Promise.all(batches.map((batch) => batch?.done));
    if (batches.includes(this.#failed)) this.#failed = undefined;
    for (const batch of batches) if (batch?.failure) throw batch.failure;
  }

  /** Refuses further records, and flushes. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.flush();
  }
}

function leaveSticky({ topic, partition }: Queue): void {
  if (topic.sticky % topic.partitions === partition) topic.sticky++;
}
