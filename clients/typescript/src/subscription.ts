import { randomUUID } from "node:crypto";
import { setMaxListeners } from "node:events";
import { create, toBinary } from "@bufbuild/protobuf";
import type { ServiceError } from "@grpc/grpc-js";
import type { Connection, Stream } from "./connection.js";
import type { Duration } from "./duration.js";
import { checkFinished, fromField, hasCode, isRetriable, NOT_A_MEMBER, ThalwegError } from "./error.js";
import {
  GroupService,
  type MemberOptions,
  MemberOptionsSchema,
  OffsetReset,
  type SubscribeRequestSchema,
  type SubscribeResponse,
  type SubscribeResponseSchema,
} from "./gen/thalweg/v1/group_pb.js";
import { type Job, Member, type PartitionsCallback } from "./member.js";
import { parse, toNumber } from "./options.js";
import { type ConsumerRecord, isolation, type TopicPartition } from "./record.js";
import type { Offsets } from "./transaction.js";
import { after, backoff, Notifier, now, sleep, turnOfEventLoop } from "./waiting.js";

const TICK_MS = 100;
/** The broker sends a heartbeat every 3 s. A stream that is silent for this long is replaced. */
const SILENCE_MS = 12_000;
/** The time limit for leaving, and for a commit that will be repeated. */
const SHORT_TIMEOUT_MS = 3_000;
/** After a stop, a job waits so long for its dead letter or its transaction. */
const LAST_WAIT_MS = 5_000;
const CHUNK_BYTES = 256 << 10;
const MAX_COMMIT_PARTITIONS = 10_000;

/** Options of a member of a group. */
export interface ConsumerOptions {
  /** The members of a group share the partitions of the topics. */
  group: string;
  /** Where to start in a partition without a committed offset. Default: earliest. */
  start?: "earliest" | "latest";
  /** Whether to get the records of open and aborted transactions too. Default false. */
  readUncommitted?: boolean;
  /** The time between two commits. Default 5,000. */
  commitIntervalMs?: Duration;
  /** The time limit for handling one record. After it the consumer leaves the group and fails. Default one hour. */
  jobTimeoutMs?: Duration;
  /** How long the group waits for a member that has vanished. Default: the coordinators' setting, usually 45,000. */
  sessionTimeoutMs?: Duration;
  /** Makes the member static: it keeps its partitions through a restart within the session timeout. */
  instanceId?: string;
  /** Whether finished records are committed. If false, only `commit` commits them. Default true. */
  autoCommit?: boolean;
  /** Gets the member's new partitions, before their first record. It may call `seek`. */
  onAssigned?: PartitionsCallback;
  /** Gets the partitions that the member gives back or has lost, after their last record. It may commit. */
  onRevoked?: PartitionsCallback;
}

/** The state of a consumer, for a health check. */
export interface Health {
  /** Whether the consumer is a working member of its group. */
  isHealthy: boolean;
  /** Why it is not. */
  problem: string | null;
  /** The partitions that it reads. A healthy member has none if the group has more members than partitions. */
  partitions: TopicPartition[];
}

/** Keeps a member in its group, and gives out its jobs. One task reads the stream. Another one commits and leaves. */
export class Subscription {
  /** Whether no further job begins. */
  isStopping = false;
  hasManyWorkers = false;
  /** While a failed batch is handled record by record: those that the handler has got so far. */
  handedSingly: ConsumerRecord[] | undefined;
  readonly topics: string[];
  readonly group: string;
  readonly #stopping = new AbortController();
  readonly #connection: Connection;
  readonly #options: MemberOptions;
  readonly #commitIntervalMs: number | undefined;
  readonly #jobTimeoutMs: number;
  readonly #member: Member;
  readonly #changed = new Notifier();
  readonly #leaving = new AbortController();
  /** Ends the step of `asMember`. */
  #membership: AbortController | undefined;
  #stream: Stream<typeof SubscribeRequestSchema, typeof SubscribeResponseSchema> | undefined;
  /** Ticks are counted, because the clock also advances while a handler blocks the event loop. */
  #silentTicks = 0;
  #lastCommit: Promise<unknown> = Promise.resolve();
  #commits = 0n;
  /** The number of offsets that the group has refused, because the member had lost their partitions. */
  #refusals = 0;
  #failures: unknown[] = [];
  #hasLeft = false;
  #ended: Promise<void> | undefined;

  constructor(connection: Connection, topics: string | readonly string[], given: ConsumerOptions) {
    if (!given?.group) throw new TypeError("a consumer needs the option `group`");
    const options = parse(given, {
      group: "string",
      start: "string",
      readUncommitted: "boolean",
      commitIntervalMs: "duration",
      jobTimeoutMs: "duration",
      sessionTimeoutMs: "duration",
      instanceId: "string",
      autoCommit: "boolean",
      onAssigned: "function",
      onRevoked: "function",
    });
    this.group = options.group;
    setMaxListeners(0, this.#stopping.signal);
    const { start = "earliest", jobTimeoutMs = 3_600_000 } = options;
    if (start !== "earliest" && start !== "latest") throw new TypeError('start must be "earliest" or "latest"');
    if (!(jobTimeoutMs >= 1000 && jobTimeoutMs <= 86_400_000))
      throw new RangeError("jobTimeoutMs must be from 1 s to 24 h");
    this.topics = typeof topics === "string" ? [topics] : [...topics];
    this.#connection = connection;
    this.#commitIntervalMs = options.commitIntervalMs;
    this.#jobTimeoutMs = jobTimeoutMs;
    this.#member = new Member(connection.log, { autoCommit: true, ...options });
    this.#options = create(MemberOptionsSchema, {
      groupId: options.group,
      memberId: randomUUID(),
      instanceId: options.instanceId,
      clientId: "thalweg-node",
      subscription: { topics: this.topics },
      offsetReset: start === "latest" ? OffsetReset.LATEST : OffsetReset.EARLIEST,
      isolationLevel: isolation(options.readUncommitted),
      // This also limits how long a rebalance waits for a job.
      maxPollIntervalMs: jobTimeoutMs,
      sessionTimeoutMs: options.sessionTimeoutMs,
    });
    // On a stream, an option that cannot be encoded would look like a fault of the network.
    toBinary(MemberOptionsSchema, this.#options);
  }

  /** Joins the group. With `isTransactional`, transactions commit the offsets. */
  start(isTransactional = false): void {
    if (this.#ended) throw new ThalwegError("CLOSED", "a consumer runs only once; create a new one");
    if (isTransactional && this.#commitIntervalMs !== undefined) {
      throw new TypeError("commitIntervalMs has no effect in transform, whose transactions commit the offsets");
    }
    this.#member.isTransactional = isTransactional;
    this.#ended = this.#keep(this.#guarded(this.#receive()));
  }

  /** Aborted when the member stops. */
  get stopping(): AbortSignal {
    return this.#stopping.signal;
  }

  /**
   * Finishes a job and takes the next one. Runs the callbacks before that, and returns undefined after a stop. With
   * `maxWaitMs`, the job is a batch of several partitions.
   */
  async next(finished: Job | undefined, limit = 1, maxWaitMs?: number): Promise<Job | undefined> {
    const member = this.#member;
    if (finished) member.finish(finished);
    if (finished?.others) this.#changed.notify();
    const turn = turnOfEventLoop();
    if (turn) await turn;
    for (;;) {
      if (this.isStopping) member.stop();
      const notice = member.takeNotice();
      if (notice) {
        await this.#runNotice(notice);
        continue;
      }
      if (this.isStopping) return undefined;
      const job = maxWaitMs === undefined ? member.take(limit) : member.takeBatch(limit, maxWaitMs, now());
      // Another worker must watch the time of the remaining records.
      if (job?.others) this.#changed.notify();
      if (job) return job;
      await this.#changed.wait(member.batchDue === undefined ? undefined : member.batchDue - now());
    }
  }

  async #runNotice(job: Job): Promise<void> {
    try {
      checkFinished(await job.notice?.());
      this.#member.finish(job);
      this.#changed.notify();
    } catch (error) {
      this.abandon(job, error);
    }
  }

  /** Lets no further job begin. */
  stop(): void {
    this.isStopping = true;
    this.#stopping.abort();
    this.#membership?.abort();
    this.#changed.notify();
  }

  /** Stops the member, and leaves the job uncommitted. `ended` throws the first failure. */
  abandon(job?: Job, ...failure: [] | [unknown]): void {
    this.#failures.push(...failure);
    if (job) this.#member.abandon(job);
    this.#member.dropNotices();
    this.stop();
  }

  /** Repeats a step before the start until the cluster answers. Returns false after a stop. */
  async prepare(step: (signal: AbortSignal) => Promise<void>): Promise<boolean> {
    for (; !this.isStopping; await sleep(TICK_MS)) {
      try {
        await step(this.stopping);
        return true;
      } catch (error) {
        if (!this.isStopping && (!isRetriable(error) || hasCode(error, "UNKNOWN_TOPIC"))) throw error;
      }
    }
    return false;
  }

  /** Like `prepare`, but the step runs only while the member has its place in the group. Its failure stops the member. */
  async asMember(step: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const whileJoined = async (): Promise<void> => {
      while (!this.isStopping) {
        if (!this.#member.isJoined) {
          await this.#changed.wait();
          continue;
        }
        this.#membership = new AbortController();
        const { signal } = this.#membership;
        try {
          return await step(signal);
        } catch (error) {
          if (!signal.aborted) throw error;
        }
      }
    };
    await this.#guarded(this.prepare(whileJoined));
  }

  /** Does work whose last waits get signals. Each signal is aborted some seconds after a stop, or after it was made. */
  async untilStop<T>(work: (limit: () => AbortSignal) => Promise<T>): Promise<T> {
    const cancels: (() => void)[] = [];
    const limit = (): AbortSignal => {
      const overdue = new AbortController();
      const onStop = (): number => cancels.push(after(LAST_WAIT_MS, [], () => overdue.abort()));
      cancels.push(after(Number.POSITIVE_INFINITY, [this.stopping], onStop));
      return overdue.signal;
    };
    try {
      return await work(limit);
    } finally {
      for (const cancel of cancels) cancel();
    }
  }

  /** Commits for the application. Returns whether the group has confirmed all records. */
  async commit(records: readonly ConsumerRecord[] | undefined): Promise<boolean> {
    this.#checkControlled("commit");
    if (!records && this.hasManyWorkers) throw new TypeError("with a concurrency above 1, name the records to commit");
    const [hasAll, refusals] = [this.#member.mark(records ?? this.handedSingly), this.#refusals];
    try {
      await this.untilStop((limit) => this.#commit(this.#connection.timeoutMs, limit()));
    } catch (error) {
      if (!isRetriable(error) && !(this.isStopping && hasCode(error, "CLOSED"))) throw error;
      this.#warn(`cannot commit; retrying: ${error}`);
      return false;
    }
    return hasAll && refusals === this.#refusals;
  }

  /** Continues a partition at an offset. */
  seek(topic: string, partition: number, given: number): void {
    this.#checkControlled("seek");
    const offset = toNumber("the offset", typeof given === "bigint" ? Number(given) : given);
    if (!Number.isSafeInteger(offset) || offset < 0)
      throw new RangeError(`an offset is a whole number from 0 on, not ${offset}`);
    this.#member.seek(topic, partition, offset);
  }

  /** Takes back the seeks of a failed attempt. */
  undoSeeks(records: ConsumerRecord[]): void {
    this.#member.undoSeeks(records);
  }

  #checkControlled(call: string): void {
    if (!this.#ended || this.#leaving.signal.aborted)
      throw new ThalwegError("CLOSED", `${call} works only while the consumer runs; at a stop, commit in onRevoked`);
    if (this.#member.isTransactional) {
      throw new ThalwegError(
        "INVALID_REQUEST",
        `${call} does not work in transform, whose transactions decide the offsets`,
      );
    }
  }

  /** Describes the member. */
  health(): Health {
    if (this.#member.isJoined && !this.isStopping)
      return { isHealthy: true, problem: null, partitions: this.#member.assignment() };
    const cause = this.#connection.lastFailure?.message;
    let problem = cause ? `the consumer is not in its group: ${cause}` : "the consumer has not joined yet";
    if (this.isStopping)
      problem =
        this.#failures.length > 0 ? `the consumer has failed: ${this.#failures[0]}` : "the consumer is stopping";
    return { isHealthy: false, problem, partitions: [] };
  }

  /** Leaves the job unfinished, and reads all partitions again from their committed offsets. */
  rewind(job: Job): void {
    this.#member.abandon(job);
    this.#disconnect();
  }

  /**
   * Returns the commit of the first records of a job, and leaves the others to a later job. The group refuses the commit
   * if another member has had the partition since.
   */
  offsetsOf(job: Job, handled: number): Offsets {
    this.#member.shorten(job, handled);
    const offsets = [job.partition.offsetToCommit(job.nextOffset, job.leaderEpoch)];
    return { ...this.#ids(), memberEpoch: job.memberEpoch, offsets };
  }

  /** Waits until the member has stopped, committed and left. */
  async ended(): Promise<void> {
    await this.#ended;
    const failures = this.#failures.splice(0);
    if (failures.length > 0) throw failures[0];
  }

  #ids(): { groupId: string; memberId: string; instanceId: string } {
    const { groupId, memberId, instanceId } = this.#options;
    return { groupId, memberId, instanceId };
  }

  #warn(text: string): void {
    this.#connection.log.warn(`group ${this.#options.groupId}: ${text}`);
  }

  async #guarded(work: Promise<unknown>): Promise<void> {
    await work.catch((error) => this.abandon(undefined, error));
  }

  #disconnect(): void {
    const stream = this.#stream;
    this.#stream = undefined;
    this.#membership?.abort();
    this.#member.disconnect();
    this.#changed.notify();
    stream?.cancel();
  }

  async #receive(): Promise<void> {
    const { signal } = this.#leaving;
    for (let failures = 0; !signal.aborted; await sleep(backoff(failures), signal)) {
      const began = now();
      try {
        await this.#readStream();
      } catch (error) {
        if (signal.aborted) return;
        if (!isRetriable(error) && !hasCode(error, ...NOT_A_MEMBER)) throw error;
        failures = now() - began > SHORT_TIMEOUT_MS ? 1 : failures + 1;
        if (failures % 30 === 1) this.#warn(`reconnecting: ${error}`);
      }
      // The new stream begins at the committed offsets.
      if (!signal.aborted) await this.#tryCommit();
    }
  }

  async #readStream(): Promise<void> {
    const [link, stream] = await this.#connection.stream(GroupService.method.subscribe);
    const { signal } = this.#leaving;
    const ended = new Promise<void>((resolve, reject) => {
      stream.on("data", (event: SubscribeResponse) => {
        if (this.#stream !== stream || signal.aborted) return;
        this.#silentTicks = 0;
        try {
          this.#member.handle(event);
        } catch (error) {
          this.#disconnect();
          reject(error);
        }
        this.#changed.notify();
      });
      stream.on("error", (status: ServiceError) => {
        if (this.#stream === stream) reject(this.#connection.failed(link, status));
      });
      stream.on("status", () => resolve());
    });
    this.#stream = stream;
    this.#silentTicks = 0;
    try {
      if (signal.aborted) return;
      stream.write({ command: { case: "start", value: { options: this.#options, maxChunkBytes: CHUNK_BYTES } } });
      this.#member.connect((command) => stream.write({ command }));
      await ended;
      this.#hasLeft = signal.aborted && this.#stream === stream;
    } finally {
      this.#disconnect();
    }
  }

  async #keep(receiving: Promise<void>): Promise<void> {
    await this.#guarded(this.#watch());
    await this.#guarded(this.#commit(this.#connection.timeoutMs));
    await this.#leave(receiving);
  }

  /** Runs until the member stops and no job runs. */
  async #watch(): Promise<void> {
    let committedAt = now();
    let aliveAt = committedAt;
    for (;;) {
      await sleep(TICK_MS);
      const jobs = this.#member.jobs();
      if (this.isStopping) this.#member.stop();
      if (this.isStopping && jobs.length === 0 && this.#member.notices.length === 0) return;
      for (const job of jobs) this.#checkTime(job);
      if (++this.#silentTicks * TICK_MS > SILENCE_MS) {
        this.#stream?.cancel();
      } else if (now() - aliveAt > Math.min(this.#jobTimeoutMs / 4, 10_000)) {
        aliveAt = now();
        this.#stream?.write({ command: { case: "alive", value: {} } });
      }
      if (this.#member.giveBack() || now() - committedAt >= (this.#commitIntervalMs ?? 5_000)) {
        committedAt = now();
        await this.#tryCommit();
      }
    }
  }

  #checkTime(job: Job): void {
    job.firstSeen ??= now();
    if (now() - job.firstSeen <= this.#jobTimeoutMs) return;
    const text = `${job.partition} at offset ${job.partition.done} was not finished within ${this.#jobTimeoutMs} ms`;
    const error = new ThalwegError("JOB_TIMED_OUT", text);
    this.#warn(`leaving: ${error.message}`);
    throw error;
  }

  async #tryCommit(): Promise<void> {
    try {
      await this.#commit(SHORT_TIMEOUT_MS);
    } catch (error) {
      if (!isRetriable(error)) throw error;
      this.#warn(`cannot commit; retrying: ${error}`);
    }
  }

  #commit(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const commit = this.#lastCommit.then(() => this.#commitNow(timeoutMs, signal));
    this.#lastCommit = commit.catch(() => {});
    return commit;
  }

  /** Commits all finished records. Partitions that the member has lost cause only a warning. */
  async #commitNow(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const [memberEpoch, uncommitted] = [this.#member.epoch, this.#member.uncommitted()];
    while (uncommitted.length > 0) {
      const pending = uncommitted.splice(0, MAX_COMMIT_PARTITIONS);
      const offsets = pending.map((one) => one.partition.offsetToCommit(one.offset, one.leaderEpoch));
      // The numbers keep a late request from replacing a newer one.
      const request = { ...this.#ids(), memberEpoch, offsets, commitNumber: ++this.#commits, commitLife: 1n };
      const errors = await this.#connection
        .call(GroupService.method.commitOffsets, request, now() + timeoutMs, { signal })
        .then(
          (answer) => answer.results.flatMap(({ error }) => (error ? fromField(error) : [])),
          (error: unknown) => [error],
        );
      for (const error of errors) {
        if (!hasCode(error, ...NOT_A_MEMBER, "UNKNOWN_TOPIC")) throw error;
        this.#refusals++;
        this.#warn(`finished records will be read again: ${error}`);
      }
      this.#member.markCommitted(pending);
    }
  }

  /** Half-closes the stream. If that does not work, makes a call. */
  async #leave(receiving: Promise<void>): Promise<void> {
    this.#leaving.abort();
    this.#member.disconnect();
    this.#stream?.end();
    const cancel = after(SHORT_TIMEOUT_MS, [], () => this.#disconnect());
    await receiving;
    cancel();
    if (this.#hasLeft) return;
    const request = { ...this.#ids(), forNow: this.#options.instanceId !== "" };
    // After a failure, the member leaves when its session ends.
    await this.#connection.call(GroupService.method.leave, request, now() + SHORT_TIMEOUT_MS).catch(() => {});
  }
}
