import { setMaxListeners } from "node:events";
import { performance } from "node:perf_hooks";
import type { Span } from "@opentelemetry/api";
import { METADATA_AGE_MS, metadata } from "./admin.js";
import type { Connection, Control } from "./connection.js";
import { delayHeaders } from "./delays.js";
import type { Duration } from "./duration.js";
import { asThalwegError, copyOf, hasCode, invalid, OffsetConflict, ThalwegError } from "./error.js";
import { Routing, type Record as WireRecord } from "./gen/thalweg/v1/common_pb.js";
import { type ProduceResponse, ProducerService } from "./gen/thalweg/v1/producer_pb.js";
import { parse, toNumber } from "./options.js";
import { partitionForKey } from "./partitioner.js";
import { dataBytes, encode, type Message, messageIdOf, type Position } from "./record.js";
import { endSend, startSend } from "./tracing.js";
import { Notifier, now, parseWait, turnOfEventLoop, type WaitOptions, within } from "./waiting.js";

/** A batch stays below the 1 MiB that nginx allows for a request by default. */
const BATCH_BYTES = 512 << 10;
const MAX_RECORD_BYTES = 63 << 20;
const MAX_FAILED_BATCHES = 1_000;
/** Without the option `lingerMs`, a batch waits at most this long for the requests that are under way. */
const MAX_ADAPTIVE_LINGER_MS = 5;
/** A number of partitions routes keys only this long after its request. Adding partitions waits as long. */
const COUNT_LEASE_MS = 2_000;
/** The bytes that a record and a header count beside their data. */
const RECORD_OVERHEAD = 64;
const HEADER_OVERHEAD = 16;
/** With these codes, one record can cause the refusal of its whole batch. */
const INVALID_RECORD = [
  "INVALID_RECORD",
  "MESSAGE_TOO_LARGE",
  "INVALID_TIMESTAMP",
  "INVALID_REQUEST",
  "POLICY_VIOLATION",
];
/** With these codes, the broker has forgotten the producer's sequence, for example after a quiet week. */
export const SEQUENCE_LOST = ["UNKNOWN_PRODUCER_ID", "OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH"];

/** Options of a producer. */
export interface ProducerOptions {
  /** How long a batch waits for more records. Default: only while a request is under way, and at most 5. */
  lingerMs?: Duration;
  /** The most bytes of records without an acknowledgement. Further records wait for room. Default 32 MiB. */
  bufferBytes?: number;
  /** The time limit for a record in the buffer, with retries. It also limits the wait for room. Default 120,000. */
  deliveryTimeoutMs?: Duration;
}

/** A producer id and its epoch. */
export interface Identity {
  producerId: bigint;
  producerEpoch: number;
}

/** The position or the failure of each record of a batch. */
type Outcomes = (Position | ThalwegError)[];

class Batch {
  readonly created = now();
  readonly records: WireRecord[] = [];
  /** The records with a span, or whose caller waits for the outcome, by their index. */
  readonly watched = new Map<number, Entry>();
  size = 0;
  isHurried = false;
  /** The expected offset of a conditional write, which is a batch of its own. */
  expected: number | undefined;
  /** The first failure of a record that is not awaited. */
  failure: ThalwegError | undefined;
  readonly done = Promise.withResolvers<void>();
}

/** The ordinary or the delayed batches of one partition. One task writes them, one after the other. */
interface Queue {
  topic: TopicState;
  partition: number;
  isDelayed: boolean;
  control: Control;
  waiting: Batch[];
  /** The newest batch, until the queue is idle. */
  last?: Batch;
  /** Ends the linger. */
  hurry: Notifier;
  identity?: Identity;
  sequence: number;
  /** Whether the next write needs a new epoch, because the broker's sequence is not known. */
  isInDoubt: boolean;
  /** When the write began that is under way. */
  writingSince?: number | undefined;
}

interface TopicState {
  id: string;
  name: string;
  partitions: number;
  /**
   * When the answered lookup began. The lease also runs while the process is frozen, so this and the next field are times
   * of `performance.now`.
   */
  leasedAt: number;
  /** When the newest lookup began. */
  renewedAt: number;
  /** The partitions that have a leader, or all if none has. */
  online: number[];
  /** Selects the one that gets the records without a key. It changes with each batch. */
  sticky: number;
  /** The key is the partition, or `~partition` for its delayed records. */
  queues: Map<number, Queue>;
}

/** What waits for the outcome of a record. Without `report`, the failure is logged, and `flush` throws it. */
interface Waiter {
  report?: (outcome: Position | ThalwegError) => void;
}

/** The expected offset of a conditional write, and its records after the first one. */
interface Condition {
  expected: number;
  rest: WireRecord[];
}

/** A record on its way into a batch. */
interface Entry {
  topic: string;
  partition: number | undefined;
  record: WireRecord;
  isDelayed: boolean;
  condition: Condition | undefined;
  size: number;
  span: Span | undefined;
  /** When the caller began to wait. */
  began: number;
  /** Whether the number of partitions decides where it must go. */
  needsLease: boolean;
  /** When it became the next record to enter a batch, as a time of `performance.now`. */
  nextAt: number;
  waiter: Waiter | undefined;
  /** The writes of the sender when the caller began. */
  control: Control;
}

/** Collects records in batches, and writes each batch once. */
export class Sender {
  readonly timeoutMs: number;
  readonly transactionalId: string;
  readonly #connection: Connection;
  readonly #lingerMs: number;
  /** Whether a batch lingers only while a request is under way. */
  readonly #isAdaptive: boolean;
  /** The number of batches that are being written. */
  #inFlight = 0;
  /** The queues whose batches linger. */
  readonly #lingering = new Set<Queue>();
  readonly #bufferBytes: number;
  readonly #topics = new Map<string, TopicState>();
  readonly #room = new Notifier();
  #usedBytes = 0;
  /** The end of the line of records that wait for room or for their topic. The line keeps their order. */
  #line: Promise<void> | undefined;
  readonly #topicsInLine = new Set<string>();
  #identity: Promise<Identity> | undefined;
  readonly #unfinished = new Set<Batch>();
  /** The batches with a failure that no flush has waited for. */
  readonly #failed = new Set<Batch>();
  #isClosed = false;
  /** Aborted when the sender gives its records up, with their error as the reason. */
  #writing = new AbortController();
  #control = this.#allowWriting();
  /** Why the last attempt to write has failed. */
  #cause: ThalwegError | undefined;
  #failedLookup: { topic: string; at: number; error: ThalwegError } | undefined;

  constructor(connection: Connection, given: ProducerOptions, transactionalId = "") {
    const options = parse(given, { lingerMs: "duration", bufferBytes: "number", deliveryTimeoutMs: "duration" });
    this.#connection = connection;
    this.transactionalId = transactionalId;
    this.#isAdaptive = options.lingerMs == null;
    this.#lingerMs = options.lingerMs ?? MAX_ADAPTIVE_LINGER_MS;
    this.#bufferBytes = options.bufferBytes ?? 32 << 20;
    this.timeoutMs = options.deliveryTimeoutMs ?? 120_000;
    if (!(this.#lingerMs >= 0 && this.#lingerMs < this.timeoutMs && this.#bufferBytes > 0)) {
      throw new RangeError("lingerMs must be from 0 to below deliveryTimeoutMs, and bufferBytes above 0");
    }
  }

  #allowWriting(): Control {
    this.#writing = new AbortController();
    setMaxListeners(0, this.#writing.signal);
    const onRetry = (cause: ThalwegError): void => {
      this.#cause = cause;
    };
    return { signal: this.#writing.signal, onRetry };
  }

  /** Returns the error of a wait that ran out of time, with the reason why records are not written. */
  timedOut(code: string, text: string, maybeWritten = false): ThalwegError {
    const cause = this.#cause ? `; the last failure: ${this.#cause.message}` : "";
    return new ThalwegError(code, text + cause, { retriable: true, maybeWritten });
  }

  /** Gets the number of partitions. Fails if the topic does not exist. */
  async lookUp(name: string, deadline: number, control: Control): Promise<void> {
    const leasedAt = performance.now();
    const { topicId: id, partitions: found } = await metadata(this.#connection, name, deadline, control);
    const known = this.#topics.get(name);
    if (leasedAt < (known?.leasedAt ?? 0)) return;
    const [partitions, led] = [found.length, found.filter((one) => one.leaderId >= 0)];
    const online = (led.length > 0 ? led : found).map((one) => one.partition);
    this.#cause = undefined;
    const lease = { leasedAt, renewedAt: leasedAt };
    // A topic never loses partitions, so a lower number is outdated.
    if (known?.id === id && partitions < known.partitions) {
      Object.assign(known, lease);
      return;
    }
    const topic = known ?? { name, sticky: Math.floor(Math.random() * partitions), queues: new Map() };
    this.#topics.set(name, Object.assign(topic, { id, partitions, online }, lease));
  }

  /** Writes messages with one expected offset. Returns the position of the first one. */
  async sendAll(
    topic: string,
    messages: Iterable<Message>,
    expected: number,
    options?: WaitOptions,
  ): Promise<Position> {
    const all = [...messages];
    const [first, ...rest] = all;
    if (!first || all.some((one) => delayHeaders(one) || one.expectedOffset != null)) {
      throw invalid("sendAll needs at least one message, and none with a delay or an expectedOffset");
    }
    if (rest.some((one) => one.partition !== first.partition)) throw invalid("the messages name different partitions");
    return this.send(topic, { ...first, expectedOffset: toNumber("expectedOffset", expected) }, options, rest);
  }

  /** Adds a message to its batch, and waits for the acknowledgement. */
  async send(topic: string, message: Message, options?: WaitOptions, rest?: Message[]): Promise<Position> {
    // A message with wrong options must not be sent.
    if (options) parseWait(options);
    const waiter: Waiter = {};
    const outcome = new Promise<Position>((resolve, reject) => {
      waiter.report = (one) => (one instanceof ThalwegError ? reject(one) : resolve(one));
      this.enqueue(topic, message, waiter, rest)?.catch((error) => {
        if (!waiter.report) this.#connection.failures.add(1, topic, error);
        reject(error);
      });
    });
    if (!options) return outcome;
    const timedOut = () => this.timedOut("WAIT_TIMED_OUT", "the record has no acknowledgement yet", true);
    return within(outcome, options, timedOut).finally(() => {
      waiter.report = undefined;
    });
  }

  /**
   * Adds a message to its batch. Returns a promise only if the caller must wait. `rest` has the further messages of a
   * conditional write.
   */
  enqueue(topic: string, message: Message, waiter?: Waiter, rest?: Message[]): Promise<void> | undefined {
    const span = startSend(topic, this.#connection.server);
    let entry: Entry;
    try {
      if (this.#isClosed || this.#connection.isClosing) throw new ThalwegError("CLOSED", "the producer is closed");
      const added = message ? delayHeaders(message) : undefined;
      const record = encode(message, span, added);
      let size = bufferBytes(record);
      let condition: Condition | undefined;
      if (message.expectedOffset != null) {
        const expected = toNumber("expectedOffset", message.expectedOffset);
        if (!Number.isSafeInteger(expected) || expected < 0) {
          throw invalid(`expectedOffset must be an integer from 0 on, not ${expected}`);
        }
        condition = { expected, rest: rest?.map((one) => encode(one, span)) ?? [] };
        for (const one of condition.rest) size += bufferBytes(one);
      }
      const limit = Math.min(this.#bufferBytes, MAX_RECORD_BYTES);
      if (size > limit) {
        throw new ThalwegError(
          "MESSAGE_TOO_LARGE",
          `the record needs ${size} bytes, and this producer's limit is ${limit}`,
        );
      }
      const partition = message.partition == null ? undefined : toNumber("partition", message.partition);
      entry = {
        topic,
        partition,
        record,
        isDelayed: !!added,
        condition,
        size,
        span,
        began: 0,
        needsLease: partition === undefined && !!(record.key ?? messageIdOf(record) ?? condition),
        nextAt: performance.now(),
        waiter,
        control: this.#control,
      };
      if (!this.#line && this.#tryAdd(entry)) return turnOfEventLoop();
    } catch (error) {
      endSend(span, error);
      throw error;
    }
    entry.began = now();
    this.#connection.failures.buffer(1);
    const added = Promise.resolve(this.#line).then(() => this.#addLater(entry));
    const line: Promise<void> = added
      .catch((error) => endSend(span, error))
      .then(() => {
        if (this.#line === line) {
          this.#line = undefined;
          this.#topicsInLine.clear();
        }
        this.#connection.failures.buffer(-1);
        this.#tellClient();
      });
    this.#line = line;
    this.#topicsInLine.add(topic);
    this.#tellClient();
    return line.then(() => added);
  }

  /** The client keeps only the senders that it must flush. A transactional producer does that itself. */
  #tellClient(): void {
    if (this.transactionalId) return;
    const hasFailure = this.#failed.size > 0;
    if (this.#line || hasFailure || this.#unfinished.size > 0) this.#connection.busy.add(this);
    else this.#connection.busy.delete(this);
    this.#connection.failures.setUnreported(this, hasFailure);
  }

  #knownTopic({ topic, partition = 0, needsLease, nextAt }: Entry): TopicState | undefined {
    const known = this.#topics.get(topic);
    if (!known || (needsLease && nextAt - known.leasedAt > COUNT_LEASE_MS)) return undefined;
    return Number.isInteger(partition) && partition >= 0 && partition < known.partitions ? known : undefined;
  }

  async #addLater(entry: Entry): Promise<void> {
    const deadline = entry.began + this.timeoutMs;
    const { signal } = entry.control;
    entry.nextAt = performance.now();
    if (!this.#knownTopic(entry)) {
      // Calls at the same time share one lookup.
      const failed = this.#failedLookup;
      if (failed?.topic === entry.topic && failed.at > entry.began) throw copyOf(failed.error);
      await this.lookUp(entry.topic, Math.max(deadline, now() + 1000), entry.control).catch((error) => {
        if (signal?.aborted) return;
        this.#failedLookup = { topic: entry.topic, at: now(), error };
        throw error;
      });
    }
    for (signal?.throwIfAborted(); !this.#tryAdd(entry); signal?.throwIfAborted()) {
      if (!this.#knownTopic(entry)) {
        throw new ThalwegError("UNKNOWN_PARTITION", `topic ${entry.topic} has no partition ${entry.partition}`);
      }
      if (now() >= deadline) throw this.timedOut("BUFFER_FULL", `the buffer had no room for ${this.timeoutMs} ms`);
      this.#hurryAll();
      await this.#room.wait(deadline - now());
    }
  }

  #tryAdd(entry: Entry): boolean {
    const topic = this.#knownTopic(entry);
    if (!topic || this.#usedBytes + entry.size > this.#bufferBytes) return false;
    if (entry.nextAt - topic.renewedAt > (entry.needsLease ? COUNT_LEASE_MS / 2 : METADATA_AGE_MS)) {
      topic.renewedAt = entry.nextAt;
      // After a failure, the lease ends, and a later record reports the cause.
      this.lookUp(topic.name, now() + COUNT_LEASE_MS / 2, {}).catch(() => {});
    }
    const { key } = entry.record;
    const hashed = key ?? messageIdOf(entry.record);
    const partition = entry.partition ?? (hashed ? partitionForKey(hashed, topic.partitions) : keyless(topic));
    const rest = entry.condition?.rest;
    if (rest && entry.partition === undefined && topic.partitions > 1) {
      if (!key || rest.some((one) => !one.key || partitionForKey(one.key, topic.partitions) !== partition)) {
        throw invalid("an expected offset needs a partition, or keys that all have the same one");
      }
    }
    const batch = this.#batchFor(topic, partition, entry);
    const index = batch.records.push(entry.record) - 1;
    if (rest) for (const one of rest) batch.records.push(one);
    batch.size += entry.size;
    this.#usedBytes += entry.size;
    this.#connection.failures.buffer(1 + (rest?.length ?? 0));
    if (entry.waiter || entry.span) batch.watched.set(index, entry);
    return true;
  }

  #batchFor(topic: TopicState, partition: number, { size, isDelayed, condition }: Entry): Batch {
    const lane = isDelayed ? ~partition : partition;
    let queue = topic.queues.get(lane);
    if (!queue) {
      queue = {
        topic,
        partition,
        isDelayed,
        control: this.#control,
        waiting: [],
        hurry: new Notifier(),
        sequence: 0,
        isInDoubt: false,
      };
      topic.queues.set(lane, queue);
    }
    const open = queue.waiting.at(-1);
    if (open) {
      // All records of a batch share its deadline, so an old batch takes no further ones.
      const isYoung = now() - open.created <= this.#lingerMs + this.timeoutMs / 100;
      if (isYoung && open.size + size <= BATCH_BYTES && !condition && open.expected === undefined) return open;
      leaveSticky(queue);
      queue.hurry.notify();
    }
    const batch = new Batch();
    batch.expected = condition?.expected;
    batch.isHurried = !!condition;
    const isIdle = !queue.last;
    queue.waiting.push(batch);
    this.#unfinished.add(batch);
    this.#tellClient();
    queue.last = batch;
    if (isIdle) void this.#writeQueue(queue);
    return batch;
  }

  async #writeQueue(queue: Queue): Promise<void> {
    for (let batch = queue.waiting[0]; batch; batch = queue.waiting[0]) {
      const lingerMs = batch.created + this.#lingerMs - now();
      const isProducerIdle = this.#isAdaptive && this.#inFlight === 0;
      if (queue.waiting.length === 1 && !batch.isHurried && !isProducerIdle && lingerMs > 0) {
        this.#lingering.add(queue);
        await queue.hurry.wait(lingerMs);
        this.#lingering.delete(queue);
      } else {
        // The caller adds its record after it has opened the batch.
        await undefined;
      }
      queue.waiting.shift();
      queue.writingSince = now();
      leaveSticky(queue);
      const deadline = batch.created + this.timeoutMs;
      this.#inFlight++;
      const outcomes = await this.#write(queue, batch.records, deadline, batch.expected);
      this.#inFlight--;
      if (this.#isAdaptive && this.#inFlight === 0) for (const other of this.#lingering) other.hurry.notify();
      this.#finish(queue, batch, outcomes);
    }
    queue.last = undefined;
    queue.writingSince = undefined;
  }

  #finish({ topic }: Queue, batch: Batch, outcomes: Outcomes): void {
    let unawaited = 0;
    for (const [index, outcome] of outcomes.entries()) {
      if (!(outcome instanceof ThalwegError)) continue;
      // The records of a conditional write share the waiter of the first one.
      const waiter = batch.watched.get(batch.expected === undefined ? index : 0)?.waiter;
      if (waiter?.report && !this.transactionalId) continue;
      batch.failure ??= outcome;
      unawaited++;
    }
    if (batch.failure && this.#failed.size < MAX_FAILED_BATCHES) this.#failed.add(batch);
    this.#unfinished.delete(batch);
    this.#usedBytes -= batch.size;
    this.#tellClient();
    this.#connection.failures.buffer(-outcomes.length);
    if (batch.failure && !this.transactionalId) this.#connection.failures.add(unawaited, topic.name, batch.failure);
    for (const [index, { span, waiter }] of batch.watched) {
      const outcome = outcomes[index] as Outcomes[number];
      endSend(span, outcome, outcome instanceof ThalwegError ? undefined : outcome);
      waiter?.report?.(outcome);
    }
    // A failed batch is kept until a flush.
    batch.records.length = 0;
    batch.watched.clear();
    batch.done.resolve();
    this.#room.notify();
  }

  /** Writes a batch. If the broker refuses a record of it, writes its halves, so that the record fails alone. */
  async #write(queue: Queue, records: WireRecord[], deadline: number, expected?: number): Promise<Outcomes> {
    try {
      return await this.#writeOnce(queue, records, deadline, expected);
    } catch (thrown) {
      const { signal } = queue.control;
      let error = asThalwegError(thrown);
      if (signal?.aborted) error = Object.assign(copyOf(signal.reason), { maybeWritten: error.maybeWritten });
      if (!hasCode(error, ...INVALID_RECORD) || error.maybeWritten || records.length === 1 || expected !== undefined) {
        return records.map(() => error);
      }
    }
    const first = await this.#write(queue, records.slice(0, records.length >> 1), deadline);
    return first.concat(await this.#write(queue, records.slice(records.length >> 1), deadline));
  }

  async #writeOnce(queue: Queue, records: WireRecord[], deadline: number, expected?: number): Promise<Outcomes> {
    if (now() >= deadline) {
      throw this.timedOut("REQUEST_TIMED_OUT", `earlier records of the partition took ${this.timeoutMs} ms`);
    }
    if (!queue.identity || queue.isInDoubt) {
      queue.identity = await this.#nextIdentity(queue, deadline);
      queue.sequence = 0;
      queue.isInDoubt = false;
    }
    const hasOptions = queue.isDelayed || expected !== undefined || records.some(messageIdOf);
    const request = {
      topic: queue.topic.name,
      partition: queue.partition,
      payload: { case: "records" as const, value: { records } },
      producer: { ...queue.identity, sequence: queue.sequence },
      transactionalId: this.transactionalId,
      delay: queue.isDelayed ? {} : undefined,
      expectedOffset: expected === undefined ? undefined : BigInt(expected),
      positionsOptional: true,
      // A broker that would ignore the options refuses this routing.
      routing: hasOptions ? Routing.ANY_RECENT_BROKER : undefined,
    };
    let positions: Position[];
    try {
      const answer = await this.#connection.call(ProducerService.method.produce, request, deadline, queue.control);
      positions = positionsOf(queue, answer, records.length);
    } catch (thrown) {
      const error = asThalwegError(thrown);
      if (error.code !== "DUPLICATE_SEQUENCE") {
        queue.isInDoubt = !this.transactionalId && (hasCode(error, ...SEQUENCE_LOST) || error.maybeWritten);
        if (queue.isInDoubt && !error.maybeWritten && queue.sequence > 0)
          return this.#writeOnce(queue, records, deadline, expected);
        if (error instanceof OffsetConflict) {
          if (error.maybeWritten && error.mayFitLater) {
            const text = `an attempt without an answer may still be written. The last one: ${error.message}`;
            throw new ThalwegError("WRITE_INTERRUPTED", text, { retriable: true, maybeWritten: true });
          }
          // The broker would have recognised an earlier attempt that it has written.
          error.maybeWritten = false;
        }
        throw error;
      }
      positions = records.map(() => ({ partition: queue.partition, offset: -1 }));
    }
    queue.sequence = (queue.sequence + records.length) & 0x7fffffff;
    this.#cause = undefined;
    return positions;
  }

  /** A partition begins with the producer's identity. Later, a higher epoch makes the broker refuse late requests. */
  #nextIdentity(queue: Queue, deadline: number): Promise<Identity> {
    if (queue.identity) return this.initProducer(queue.identity, deadline, queue.control);
    this.#identity ??= this.initProducer(undefined, deadline, queue.control).catch((error) => {
      this.#identity = undefined;
      throw error;
    });
    return this.#identity;
  }

  /** Gets a new identity, or the one after `current`. */
  async initProducer(
    current: Identity | undefined,
    deadline: number,
    control: Control,
    transactionTimeoutMs?: number,
  ): Promise<Identity> {
    const request = { ...current, transactionalId: this.transactionalId, transactionTimeoutMs };
    try {
      const answer = await this.#connection.call(ProducerService.method.initProducer, request, deadline, control);
      return { producerId: answer.producerId, producerEpoch: answer.producerEpoch };
    } catch (error) {
      throw Object.assign(asThalwegError(error), { maybeWritten: false });
    }
  }

  /** Starts all sequences at 0. No batch may be unfinished. */
  beginTransaction(identity: Identity): void {
    this.#identity = Promise.resolve(identity);
    this.#failed.clear();
    this.#control = this.#allowWriting();
    for (const topic of this.#topics.values()) topic.queues.clear();
  }

  /** Ends the linger of all batches. */
  #hurryAll(): void {
    for (const batch of this.#unfinished) batch.isHurried = true;
    for (const queue of this.#lingering) queue.hurry.notify();
  }

  /** Waits until the earlier records of a topic are written or have failed. `flush` still reports failures. */
  async waitForTopic(topic: string): Promise<void> {
    if (this.#topicsInLine.has(topic)) await this.#line;
    const queues = [...(this.#topics.get(topic)?.queues.values() ?? [])];
    if (queues.length > 0) this.#hurryAll();
    await Promise.all(queues.map((queue) => queue.last?.done.promise));
  }

  /** Waits for all earlier records. Throws their first failure, also if another flush has thrown it meanwhile. */
  async flush(options: WaitOptions = {}): Promise<void> {
    const waiting = async (): Promise<Batch[]> => {
      const earlier = [...this.#failed, ...this.#unfinished];
      await this.#line;
      const batches = [...earlier, ...this.#failed, ...this.#unfinished];
      this.#hurryAll();
      await Promise.all(batches.map((batch) => batch.done.promise));
      return batches;
    };
    const timedOut = () => this.timedOut("WAIT_TIMED_OUT", "some records have no acknowledgement yet", true);
    const batches = await within(waiting(), options, timedOut);
    for (const batch of batches) this.#failed.delete(batch);
    this.#tellClient();
    for (const batch of batches) if (batch.failure) throw batch.failure;
  }

  /** Lets all unfinished records fail, and waits until they have. That needs no answer of a broker. */
  async giveUp(error: ThalwegError): Promise<void> {
    this.#writing.abort(Object.assign(error, { retriable: false }));
    this.#room.notify();
    await this.flush().catch(() => {});
  }

  /** Refuses further records, and flushes. The records that are left when the wait ends fail. */
  async close(options: WaitOptions = {}): Promise<void> {
    this.#isClosed = true;
    try {
      await this.flush(options);
    } finally {
      await this.giveUp(this.timedOut("CLOSED", "the producer was closed before the acknowledgement"));
    }
  }
}

function positionsOf({ partition, isDelayed }: Queue, answer: ProduceResponse, count: number): Position[] {
  if (answer.positions.length === 0) {
    const first = Number(answer.results[0]?.baseOffset);
    return Array.from({ length: count }, (_, index) => ({ partition, offset: first + index }));
  }
  return answer.positions.map(({ offset, repeat }, index) => {
    const position: Position = { partition, offset: Number(offset) };
    if (isDelayed) position.delayId = answer.delayIds[index];
    if (repeat) position.repeat = true;
    return position;
  });
}

/** The bytes that a record counts in the buffer. */
function bufferBytes(record: WireRecord): number {
  return dataBytes(record) + RECORD_OVERHEAD + HEADER_OVERHEAD * record.headers.length;
}

/** A partition whose write takes longer gets no further records without a key. */
const STALL_MS = 1000;

/** The partition for a record without a key. */
function keyless({ online, sticky }: TopicState): number {
  return online[sticky % online.length] ?? 0;
}

function leaveSticky({ topic, partition }: Queue): void {
  if (keyless(topic) !== partition) return;
  // One step more than a round, so that it also moves on if all partitions are stalled.
  for (let steps = 0; steps <= topic.online.length; steps++) {
    topic.sticky++;
    const since = topic.queues.get(keyless(topic))?.writingSince;
    if (since === undefined || now() - since < STALL_MS) return;
  }
}
