import { randomUUID } from "node:crypto";
import { create, toBinary } from "@bufbuild/protobuf";
import type { ServiceError } from "@grpc/grpc-js";
import type { Connection, SubscribeStream } from "./connection.js";
import { checkNames, fromField, hasCode, isRetriable, NOT_A_MEMBER, ThalwegError } from "./error.js";
import {
  GroupService,
  type MemberOptions,
  MemberOptionsSchema,
  OffsetReset,
  type SubscribeResponse,
} from "./gen/thalweg/v1/group_pb.js";
import { type Job, Member } from "./member.js";
import { isolation } from "./record.js";
import type { Offsets } from "./transaction.js";
import { backoff, Notifier, sleep, turnOfEventLoop } from "./waiting.js";

const TICK_MS = 100;
/** The broker sends a heartbeat every 3 s. A stream that is silent for this long is replaced. */
const SILENCE_MS = 12_000;
/** The time limit for leaving, and for a commit that will be repeated. */
const SHORT_TIMEOUT_MS = 3_000;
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
  commitIntervalMs?: number;
  /** The time limit for handling one record. After it the consumer leaves the group and fails. Default one hour. */
  jobTimeoutMs?: number;
  /** How long the group waits for a member that has vanished. Default: the coordinators' setting, usually 45,000. */
  sessionTimeoutMs?: number;
  /** Makes the member static: it keeps its partitions through a restart within the session timeout. */
  instanceId?: string;
}

/** Keeps a member in its group, and gives out its jobs. One task reads the stream. Another one commits and leaves. */
export class Subscription {
  /** Whether no further job begins. */
  isStopping = false;
  readonly topics: string[];
  readonly #connection: Connection;
  readonly #options: MemberOptions;
  readonly #commitIntervalMs: number;
  readonly #jobTimeoutMs: number;
  readonly #member: Member;
  readonly #changed = new Notifier();
  readonly #leaving = new AbortController();
  #stream: SubscribeStream | undefined;
  /** Ticks are counted, because the clock also advances while a handler blocks the event loop. */
  #silentTicks = 0;
  #lastCommit: Promise<unknown> = Promise.resolve();
  #commits = 0n;
  #failures: unknown[] = [];
  #hasLeft = false;
  #ended: Promise<void> | undefined;

  constructor(connection: Connection, topics: string | readonly string[], options: ConsumerOptions) {
    if (!options?.group) throw new TypeError("a consumer needs the option `group`");
    checkNames(
      options,
      "group",
      "start",
      "readUncommitted",
      "commitIntervalMs",
      "jobTimeoutMs",
      "sessionTimeoutMs",
      "instanceId",
    );
    const { start = "earliest", jobTimeoutMs = 3_600_000 } = options;
    if (start !== "earliest" && start !== "latest") throw new TypeError('start must be "earliest" or "latest"');
    if (!(jobTimeoutMs >= 1000 && jobTimeoutMs <= 86_400_000))
      throw new RangeError("jobTimeoutMs must be from 1 s to 24 h");
    this.topics = typeof topics === "string" ? [topics] : [...topics];
    this.#connection = connection;
    this.#commitIntervalMs = options.commitIntervalMs ?? 5_000;
    this.#jobTimeoutMs = jobTimeoutMs;
    this.#member = new Member(connection.log);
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
    this.#member.isTransactional = isTransactional;
    this.#ended = this.#keep(this.#guarded(this.#receive()));
  }

  /** Finishes a job and takes the next one. Returns undefined after a stop. */
  async next(finished: Job | undefined, limit = 1): Promise<Job | undefined> {
    if (finished) this.#member.finish(finished);
    const turn = turnOfEventLoop();
    if (turn) await turn;
    while (!this.isStopping) {
      const job = this.#member.take(limit);
      if (job) return job;
      await this.#changed.wait();
    }
    return undefined;
  }

  /** Stops the member, and leaves the job uncommitted. `ended` throws the first failure. */
  abandon(job?: Job, ...failure: [] | [unknown]): void {
    this.isStopping = true;
    this.#failures.push(...failure);
    if (job) this.#member.abandon(job);
    this.#changed.notify();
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

  #guarded(work: Promise<void>): Promise<void> {
    return work.catch((error) => this.abandon(undefined, error));
  }

  #disconnect(): void {
    const stream = this.#stream;
    this.#stream = undefined;
    this.#member.disconnect();
    stream?.cancel();
  }

  async #receive(): Promise<void> {
    const { signal } = this.#leaving;
    for (let failures = 0; !signal.aborted; await sleep(backoff(failures), signal)) {
      const began = performance.now();
      try {
        await this.#readStream();
      } catch (error) {
        if (signal.aborted) return;
        if (!isRetriable(error) && !hasCode(error, ...NOT_A_MEMBER)) throw error;
        failures = performance.now() - began > SHORT_TIMEOUT_MS ? 1 : failures + 1;
        if (failures % 30 === 1) this.#warn(`reconnecting: ${error}`);
      }
      // The new stream begins at the committed offsets.
      if (!signal.aborted) await this.#tryCommit();
    }
  }

  async #readStream(): Promise<void> {
    const [address, stream] = await this.#connection.subscribe();
    const { signal } = this.#leaving;
    const ended = new Promise<void>((resolve, reject) => {
      stream.on("data", (event: SubscribeResponse) => {
        if (this.#stream !== stream || signal.aborted) return;
        this.#silentTicks = 0;
        this.#member.handle(event);
        this.#changed.notify();
      });
      stream.on("error", (status: ServiceError) => {
        if (this.#stream === stream) reject(this.#connection.failed(address, status));
      });
      stream.on("status", () => resolve());
    });
    this.#stream = stream;
    this.#silentTicks = 0;
    try {
      if (signal.aborted) return;
      stream.write({ case: "start", value: { options: this.#options, maxChunkBytes: CHUNK_BYTES } });
      this.#member.connect((command) => stream.write(command));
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
    let committedAt = performance.now();
    let aliveAt = committedAt;
    for (;;) {
      await sleep(TICK_MS);
      const [now, jobs] = [performance.now(), this.#member.jobs()];
      if (this.isStopping && jobs.length === 0) return;
      for (const job of jobs) this.#checkTime(job, now);
      if (++this.#silentTicks * TICK_MS > SILENCE_MS) {
        this.#stream?.cancel();
      } else if (now - aliveAt > Math.min(this.#jobTimeoutMs / 4, 10_000)) {
        aliveAt = now;
        this.#stream?.write({ case: "alive", value: {} });
      }
      if (this.#member.giveBack() || now - committedAt >= this.#commitIntervalMs) {
        committedAt = now;
        await this.#tryCommit();
      }
    }
  }

  #checkTime(job: Job, now: number): void {
    job.firstSeen ??= now;
    if (now - job.firstSeen <= this.#jobTimeoutMs) return;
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

  #commit(timeoutMs: number): Promise<void> {
    const commit = this.#lastCommit.then(() => this.#commitNow(timeoutMs));
    this.#lastCommit = commit.catch(() => {});
    return commit;
  }

  /** Commits all finished records. Partitions that the member has lost cause only a warning. */
  async #commitNow(timeoutMs: number): Promise<void> {
    const [memberEpoch, uncommitted] = [this.#member.epoch, this.#member.uncommitted()];
    while (uncommitted.length > 0) {
      const pending = uncommitted.splice(0, MAX_COMMIT_PARTITIONS);
      const offsets = pending.map((one) => one.partition.offsetToCommit(one.offset, one.leaderEpoch));
      // The numbers keep a late request from replacing a newer one.
      const request = { ...this.#ids(), memberEpoch, offsets, commitNumber: ++this.#commits, commitLife: 1n };
      const errors = await this.#connection
        .call(GroupService.method.commitOffsets, request, performance.now() + timeoutMs)
        .then(
          (answer) => answer.results.flatMap(({ error }) => (error ? fromField(error) : [])),
          (error: unknown) => [error],
        );
      for (const error of errors) {
        if (!hasCode(error, ...NOT_A_MEMBER, "UNKNOWN_TOPIC")) throw error;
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
    const timer = setTimeout(() => this.#disconnect(), SHORT_TIMEOUT_MS);
    await receiving;
    clearTimeout(timer);
    if (this.#hasLeft) return;
    const request = { ...this.#ids(), forNow: this.#options.instanceId !== "" };
    // After a failure, the member leaves when its session ends.
    await this.#connection
      .call(GroupService.method.leave, request, performance.now() + SHORT_TIMEOUT_MS)
      .catch(() => {});
  }
}
