import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Command, Logger } from "./connection.js";
import { fromField, ThalwegError } from "./error.js";
import type { PartitionData } from "./gen/thalweg/v1/consumer_pb.js";
import type {
  AssignedPartition,
  OffsetToCommitSchema,
  SubscribeResponse,
  TopicPartitions,
} from "./gen/thalweg/v1/group_pb.js";
import { type ConsumerRecord, dataBytes, decode, type TopicPartition } from "./record.js";

/** The most bytes of records that are queued or on their way. */
const BUFFER_BYTES = 16 << 20;
/** The most bytes that are on their way. A partition that is paused can still get so many. */
const WINDOW_BYTES = 2 << 20;
/** The bytes of credit that a record costs beside its data. */
const RECORD_CREDIT = 24;

/** The records of one event. Those before `index` are taken. */
interface Chunk {
  records: ConsumerRecord[];
  index: number;
  nextOffset: number;
  leaderEpoch: number;
  size: number;
}

/** A partition that the member has, or had on an earlier stream. */
class PartitionState {
  topicId = "";
  /** The offset after the last finished record, and the leader epoch that belongs to it. */
  done = -1;
  leaderEpoch = -1;
  committed = -1;
  /** The offset and the leader epoch that the application has asked to commit. */
  marked: [offset: number, leaderEpoch: number] = [-1, -1];
  /** The offset of the application's last record or seek, until it has asked to commit that. Otherwise -1. */
  lastUnmarked = -1;
  chunks: Chunk[] = [];
  queuedBytes = 0;
  queuedRecords = 0;
  /** The number of the last seek on this stream. Events with a lower tag are outdated. */
  lastSeek = 0;
  /** The number of callbacks that must run before the next record. */
  notices = 0;
  job: Job | undefined;
  /** Increases when earlier jobs must no longer move `done`. */
  generation = 0;
  isReading = false;
  isPaused = false;
  isReady = false;
  /** Whether the broker may send finished records again, because the partition was assigned again. */
  isResumed = false;
  /** Whether the member has it, as far as it knows. That outlasts a stream. */
  isOwned = false;
  /** Whether the application has been told that the member has it. */
  isAnnounced = false;
  /** Whether `done` comes from a seek that is not committed yet. */
  isSought = false;
  /** `done` and its leader epoch before the running job has sought. The seek counts only if the job finishes. */
  beforeSeek: [offset: number, leaderEpoch: number] | undefined;

  constructor(
    readonly topic: string,
    readonly index: number,
  ) {}

  /** Builds the message for one offset. */
  offsetToCommit(offset: number, leaderEpoch: number): MessageInitShape<typeof OffsetToCommitSchema> {
    return {
      topic: this.topic,
      topicId: Buffer.from(this.topicId, "hex"),
      partition: this.index,
      offset: BigInt(offset),
      leaderEpoch: leaderEpoch >= 0 ? leaderEpoch : undefined,
    };
  }

  toString(): string {
    return `${this.topic}-${this.index}`;
  }
}

/** Records that the application has. A partition has one job at a time. */
export interface Job {
  partition: PartitionState;
  records: ConsumerRecord[];
  nextOffset: number;
  leaderEpoch: number;
  generation: number;
  memberEpoch: number;
  firstSeen?: number;
  /** The jobs of the other partitions of a batch or a callback. `records` has their records too. */
  others?: Job[];
  /** The application's callback, if the job is a notice of assigned or revoked partitions. */
  notice?: () => unknown;
}

/** Gets a change of a member's partitions. It runs where the handler or the loop runs. An error stops the consumer. */
export type PartitionsCallback = (partitions: TopicPartition[]) => unknown;

/** How the application controls a member. */
interface Settings {
  autoCommit: boolean;
  onAssigned?: PartitionsCallback;
  onRevoked?: PartitionsCallback;
}

/** A change of the assignment that the application does not know yet. */
interface Notice {
  callback: PartitionsCallback;
  partitions: PartitionState[];
  isRevocation: boolean;
}

/** An offset to commit. */
export interface PendingOffset {
  partition: PartitionState;
  generation: number;
  offset: number;
  leaderEpoch: number;
}

/** Returns the warning about records that retention has deleted. */
export function skipped(topic: string, partition: number, first: bigint, next: bigint): string {
  return `${topic}-${partition}: the offsets ${first} to ${next - 1n} were deleted before they were read`;
}

/** Turns the events of Subscribe streams into jobs. It does no I/O. */
export class Member {
  epoch = 0;
  /** Whether transactions commit the offsets. */
  isTransactional = false;
  /** Whether the current stream works. */
  isJoined = false;
  /** The callbacks to run, in order. The first one may be running. */
  notices: Notice[] = [];
  /** When the queued records stop waiting for more. */
  batchDue: number | undefined;
  #settings: Settings;
  #isStopping = false;
  #seeks = 0;
  readonly #log: Logger;
  readonly #partitions = new Map<string, PartitionState>();
  readonly #ready: PartitionState[] = [];
  readonly #revocations = new Map<bigint, PartitionState[]>();
  #missingTopics = "";
  #send: ((command: Command) => void) | undefined;
  #credit = 0;
  #queuedBytes = 0;
  #reading = 0;

  constructor(log: Logger, settings: Settings) {
    this.#settings = settings;
    this.#log = log;
  }

  /** Begins to use a new stream. */
  connect(send: (command: Command) => void): void {
    this.#send = send;
    this.#credit = this.#seeks = 0;
    this.#grant();
  }

  /** Drops the queued records. Running jobs go on, and their offsets can still be committed. */
  disconnect(): void {
    this.#send = undefined;
    this.#revocations.clear();
    for (const partition of this.#partitions.values()) this.#stopReading(partition);
    this.isJoined = false;
    this.#revokeAll();
  }

  /** Applies an event of the stream. Throws an error that ends the member. */
  handle({ event }: SubscribeResponse): void {
    this.isJoined ||= event.case !== "lost";
    if (event.case === "records") {
      this.#receive(event.value);
    } else if (event.case === "assigned") {
      this.epoch = event.value.memberEpoch;
      const partitions = event.value.partitions.map((one) => this.#assign(one));
      if (!this.#isStopping) this.#addNotice(this.#settings.onAssigned, partitions, false);
      this.#log.info?.(`assigned ${partitions.join(" ")}`);
    } else if (event.case === "revoke") {
      const partitions = this.#takeAway(event.value.partitions);
      this.#revocations.set(event.value.revocationId, partitions);
      this.#log.info?.(`revoked ${partitions.join(" ")}`);
    } else if (event.case === "lost") {
      const partitions = this.#takeAway(event.value.partitions);
      disown(partitions);
      this.#log.warn(`lost ${partitions.join(" ")}: ${event.value.error?.message}`);
    } else if (event.case === "heartbeat") {
      for (const gap of event.value.skipped) {
        this.#log.warn(skipped(gap.topic, gap.partition, gap.firstOffset, gap.nextOffset));
      }
      const missing = event.value.missingTopics.join(", ");
      if (missing && missing !== this.#missingTopics)
        this.#log.warn(`waiting for topics that do not exist: ${missing}`);
      this.#missingTopics = missing;
    }
  }

  /** Stops reading the named partitions, and returns them. A deleted topic has only its id. */
  #takeAway(topics: TopicPartitions[]): PartitionState[] {
    const named = new Set(topics.flatMap((topic) => topic.partitions.map((index) => `${hex(topic.topicId)}-${index}`)));
    const found = [...this.#partitions.values()].filter((one) => named.has(`${one.topicId}-${one.index}`));
    for (const partition of found) this.#stopReading(partition);
    this.#announceRevoked(found);
    return found;
  }

  #assign(assigned: AssignedPartition): PartitionState {
    const [name, offset] = [`${assigned.topic}-${assigned.partition}`, Number(assigned.offset)];
    const partition = this.#partitions.get(name) ?? new PartitionState(assigned.topic, assigned.partition);
    this.#partitions.set(name, partition);
    this.#stopReading(partition);
    // Finished records stay finished, unless the topic is a new one or somebody has moved the group back.
    partition.isResumed = partition.topicId === hex(assigned.topicId) && partition.committed <= offset;
    if (!partition.isResumed) [partition.generation, partition.beforeSeek] = [partition.generation + 1, undefined];
    const seeksAgain = partition.isSought && partition.isResumed && partition.committed === offset;
    if (!seeksAgain && (!partition.isResumed || partition.done < offset))
      [partition.done, partition.leaderEpoch] = [offset, -1];
    if (!partition.isResumed || partition.marked[0] < offset) partition.marked = [offset, -1];
    if (!seeksAgain && (!partition.isResumed || partition.lastUnmarked < offset)) partition.lastUnmarked = -1;
    partition.topicId = hex(assigned.topicId);
    partition.committed = offset;
    partition.lastSeek = 0;
    partition.isReading = partition.isOwned = true;
    partition.isAnnounced = !this.#isStopping;
    partition.isSought = seeksAgain;
    this.#reading++;
    if (seeksAgain) this.#sendSeek(partition);
    return partition;
  }

  #announceRevoked(partitions: PartitionState[]): void {
    const { autoCommit, onRevoked } = this.#settings;
    const announced = partitions.filter((partition) => partition.isAnnounced);
    for (const partition of announced) {
      partition.isAnnounced = false;
      partition.isSought &&= autoCommit || !onRevoked;
    }
    this.#addNotice(onRevoked, announced, true);
  }

  #addNotice(callback: PartitionsCallback | undefined, partitions: PartitionState[], isRevocation: boolean): void {
    if (!callback || partitions.length === 0) return;
    this.notices.push({ callback, partitions, isRevocation });
    for (const partition of partitions) partition.notices++;
  }

  /** Revokes all partitions, and announces no further ones. No worker may be left to run that callback. */
  stop(): void {
    this.#isStopping = true;
    this.#revokeAll();
  }

  #revokeAll(): void {
    if (this.#settings.onRevoked) this.#announceRevoked([...this.#partitions.values()]);
  }

  /** Runs no further callback. The member must stop. */
  dropNotices(): void {
    this.#settings = { autoCommit: this.#settings.autoCommit };
    this.notices = [];
  }

  /** Returns the next callback, if its partitions have no jobs. */
  takeNotice(): Job | undefined {
    const notice = this.notices[0];
    if (!notice || notice.partitions.some((partition) => partition.job)) return undefined;
    const [first, ...others] = notice.partitions.map((partition) => {
      // With this generation, the job moves no offset.
      partition.job = {
        partition,
        records: [],
        nextOffset: -1,
        leaderEpoch: -1,
        generation: -1,
        memberEpoch: this.epoch,
      };
      return partition.job;
    });
    return Object.assign(first as Job, { others, notice: () => notice.callback(sorted(notice.partitions)) });
  }

  #endNotice(): void {
    const notice = this.notices.shift();
    // The application may have dropped what it has not committed.
    const forgets = notice?.isRevocation && !this.#settings.autoCommit && !this.isTransactional;
    for (const partition of notice?.partitions ?? []) {
      partition.notices--;
      if (forgets) [partition.done, partition.leaderEpoch] = partition.marked;
    }
  }

  /** Returns the partitions that are being read. */
  assignment(): TopicPartition[] {
    return sorted([...this.#partitions.values()].filter((partition) => partition.isReading));
  }

  /** Drops the queued records of a partition, and continues at the offset. */
  seek(topic: string, index: number, offset: number): void {
    const partition = this.#partitions.get(`${topic}-${index}`);
    if (!partition || !(partition.isOwned || partition.job)) {
      throw new ThalwegError("UNKNOWN_PARTITION", `the member does not have the partition ${topic}-${index}`);
    }
    if (partition.job && !partition.beforeSeek) {
      partition.beforeSeek = [partition.done, partition.leaderEpoch];
      if (partition.job.generation !== partition.generation) {
        // An outdated job must not move the partition when `undoSeeks` renews it.
        [partition.job.nextOffset, partition.job.leaderEpoch] = partition.beforeSeek;
      }
    }
    partition.generation++;
    partition.lastUnmarked = offset;
    partition.isResumed = false;
    [partition.done, partition.leaderEpoch, partition.isSought] = [offset, -1, true];
    if (!partition.isReading) return;
    [partition.chunks, partition.queuedRecords] = [[], 0];
    this.#sendSeek(partition);
    this.#count(partition, -partition.queuedBytes);
    this.#grant();
  }

  /** Takes back the seeks of a failed attempt. The partitions of its records continue after their jobs. */
  undoSeeks(records: ConsumerRecord[]): void {
    for (const record of records) {
      const partition = this.#partitions.get(`${record.topic}-${record.partition}`);
      if (!partition?.job || !partition.beforeSeek) continue;
      this.seek(partition.topic, partition.index, partition.job.nextOffset);
      [partition.done, partition.leaderEpoch] = partition.beforeSeek;
      partition.beforeSeek = undefined;
      partition.job.generation = partition.generation;
    }
  }

  #sendSeek(partition: PartitionState): void {
    partition.lastSeek = ++this.#seeks;
    const position = { topic: partition.topic, partition: partition.index, offset: BigInt(partition.done) };
    this.#send?.({ case: "seek", value: { positions: [position] } });
  }

  #stopReading(partition: PartitionState): void {
    if (partition.isReading) this.#reading--;
    this.#queuedBytes -= partition.queuedBytes;
    partition.chunks = [];
    partition.queuedBytes = partition.queuedRecords = 0;
    partition.isReading = partition.isPaused = false;
    this.#grant();
  }

  #receive(data: PartitionData): void {
    const name = `${data.topic}-${data.partition}`;
    const partition = this.#partitions.get(name);
    const isCurrent = partition?.isReading && data.tag >= partition.lastSeek;
    if (data.error) {
      const error = fromField(data.error);
      if (isCurrent && error.code === "OFFSET_OUT_OF_RANGE") throw failedSeek(partition);
      this.#log.warn(`cannot read ${name}; retrying: ${error.message}`);
      return;
    }
    const encoded = data.data.case === "records" ? data.data.value.records : [];
    const credit = encoded.reduce((sum, record) => sum + RECORD_CREDIT + dataBytes(record), 0);
    this.#credit -= credit;
    if (isCurrent) {
      const first = encoded[0]?.offset ?? partition.done;
      if (partition.isSought && !partition.isResumed && first < partition.done) {
        // A broker of version 0.11 has begun again at the first record.
        throw failedSeek(partition);
      }
      // An event without records costs no credit, but it takes memory.
      const size = Math.max(credit, RECORD_CREDIT);
      const [nextOffset, leaderEpoch] = [Number(data.nextOffset), data.lastLeaderEpoch ?? -1];
      partition.chunks.push({ records: decode(data), index: 0, nextOffset, leaderEpoch, size });
      partition.queuedRecords += encoded.length;
      this.#count(partition, size);
      this.#schedule(partition);
    }
    this.#grant();
  }

  /** Counts queued bytes. Pauses a partition above its share, so that a slow one does not stop the others. */
  #count(partition: PartitionState, change: number): void {
    partition.queuedBytes += change;
    this.#queuedBytes += change;
    const share = BUFFER_BYTES / 2 / this.#reading;
    const shouldPause = partition.queuedBytes > (partition.isPaused ? share / 2 : share);
    if (shouldPause === partition.isPaused) return;
    partition.isPaused = shouldPause;
    const value = { partitions: [{ topic: partition.topic, partitions: [partition.index] }] };
    this.#send?.(shouldPause ? { case: "pause", value } : { case: "resume", value });
  }

  #grant(): void {
    const more = Math.min(WINDOW_BYTES, BUFFER_BYTES - this.#queuedBytes) - this.#credit;
    if (more >= WINDOW_BYTES / 4 && this.#send) {
      this.#credit += more;
      this.#send({ case: "credit", value: { bytes: BigInt(more) } });
    }
  }

  #schedule(partition: PartitionState): void {
    if (partition.chunks.length > 0 && !partition.job && !partition.isReady) {
      partition.isReady = true;
      this.#ready.push(partition);
    }
  }

  /** Returns up to `limit` records of the partition that has waited longest. A job may only move the offset. */
  take(limit: number): Job | undefined {
    for (let partition = this.#ready.shift(); partition; partition = this.#ready.shift()) {
      partition.isReady = false;
      const chunk = partition.chunks[0];
      if (!chunk || partition.notices > 0) continue;
      // After an unclean election, other records have the same offsets, but a higher leader epoch.
      const skips = partition.isResumed && (this.isTransactional || chunk.leaderEpoch <= partition.leaderEpoch);
      while (skips && (chunk.records[chunk.index]?.offset ?? partition.done) < partition.done) {
        chunk.index++;
        partition.queuedRecords--;
      }
      const job: Job = {
        partition,
        records: [],
        nextOffset: -1,
        leaderEpoch: -1,
        generation: partition.generation,
        memberEpoch: this.epoch,
      };
      job.records = this.#pop(job, limit);
      if (skips && job.nextOffset <= partition.done) {
        this.#schedule(partition);
        continue;
      }
      partition.isResumed = false;
      partition.job = job;
      return job;
    }
    return undefined;
  }

  /** Takes records of the first chunk, and moves the job's end behind them. */
  #pop(job: Job, limit: number): ConsumerRecord[] {
    const { partition } = job;
    const chunk = partition.chunks[0] as Chunk;
    const records = chunk.records.slice(chunk.index, chunk.index + limit);
    chunk.index += records.length;
    partition.queuedRecords -= records.length;
    partition.lastUnmarked = records.at(-1)?.offset ?? partition.lastUnmarked;
    job.nextOffset = chunk.records[chunk.index]?.offset ?? chunk.nextOffset;
    job.leaderEpoch = chunk.leaderEpoch;
    if (chunk.index === chunk.records.length) {
      partition.chunks.shift();
      this.#count(partition, -chunk.size);
      this.#grant();
    }
    return records;
  }

  /** Returns records of all free partitions when there are `limit`, no more fit, or `maxWaitMs` has passed. */
  takeBatch(limit: number, maxWaitMs: number, now: number): Job | undefined {
    const ready = this.#ready.filter((partition) => partition.chunks.length > 0 && partition.notices === 0);
    const queued = ready.reduce((sum, partition) => sum + partition.queuedRecords, 0);
    const isFull = this.#queuedBytes > BUFFER_BYTES / 2 || ready.some((partition) => partition.isPaused);
    this.batchDue ??= now + maxWaitMs;
    if (ready.length > 0 && !isFull && queued < limit && now < this.batchDue) return undefined;
    this.batchDue = undefined;
    const [jobs, parts]: [Job[], ConsumerRecord[][]] = [[], []];
    for (let left = limit; left > 0;) {
      const last = jobs.at(-1);
      const job = last?.partition.chunks.length ? last : this.take(left);
      if (!job) break;
      const records = job === last ? this.#pop(job, left) : job.records;
      if (job !== last) jobs.push(job);
      parts.push(records);
      left -= records.length;
    }
    return jobs[0] && Object.assign(jobs[0], { records: parts.flat(), others: jobs.slice(1) });
  }

  /** Puts the records of a job after the first `handled` ones back in the queue. */
  shorten(job: Job, handled: number): void {
    const { partition, nextOffset, leaderEpoch } = job;
    const firstLeft = job.records[handled];
    if (!firstLeft) return;
    // If the partition was assigned again, the broker sends these records again.
    if (partition.isReading && !partition.isResumed && job.generation === partition.generation) {
      partition.chunks.unshift({ records: job.records, index: handled, nextOffset, leaderEpoch, size: 0 });
      partition.queuedRecords += job.records.length - handled;
    }
    job.nextOffset = firstLeft.offset;
  }

  /** Marks the records of a job as handled. */
  finish(job: Job): void {
    const { partition } = job;
    if (partition.job !== job) return;
    if (job.notice) this.#endNotice();
    if (job.others) for (const other of job.others) this.finish(other);
    advance(job);
    markSkipped(partition);
    partition.job = partition.beforeSeek = undefined;
    this.#schedule(partition);
  }

  /**
   * Lets the next commit include these records and all before them, or else all that the application has got. Returns
   * false if the member no longer has a partition of these records.
   */
  mark(records: readonly ConsumerRecord[] | undefined): boolean {
    const gone = new Set<string>();
    for (const partition of records ? [] : this.#partitions.values()) {
      if (partition.job) advance(partition.job);
      if (partition.isOwned) {
        [partition.marked, partition.beforeSeek] = [[partition.done, partition.leaderEpoch], undefined];
        partition.lastUnmarked = -1;
      } else if (partition.done > this.#toCommit(partition)[0]) {
        gone.add(String(partition));
        [partition.done, partition.leaderEpoch] = partition.marked;
      }
    }
    for (const record of records ?? []) {
      const [name, after] = [`${record.topic}-${record.partition}`, record.offset + 1];
      const partition = this.#partitions.get(name);
      if (!partition?.isOwned) {
        gone.add(name);
        continue;
      }
      const { job } = partition;
      if (job?.generation === partition.generation && partition.done < after && after <= job.nextOffset) {
        [partition.done, partition.leaderEpoch] = [after, after === job.nextOffset ? job.leaderEpoch : -1];
      }
      if (after > partition.done) {
        // The record is from before a seek or a revocation.
        gone.add(name);
        continue;
      }
      if (after > partition.marked[0] || partition.isSought) {
        partition.marked = [after, after === partition.done ? partition.leaderEpoch : -1];
      }
      if (record.offset >= partition.lastUnmarked) partition.lastUnmarked = -1;
      markSkipped(partition);
    }
    if (gone.size > 0)
      this.#log.warn(`some records of ${[...gone].join(" ")} are not committed, and will be read again`);
    return gone.size === 0;
  }

  /** Ends a job unfinished. Its partition gives no later record until it is assigned again. */
  abandon(job: Job): void {
    if (job.partition.job !== job) return;
    job.partition.job = undefined;
    this.#stopReading(job.partition);
    for (const other of job.others ?? []) this.abandon(other);
  }

  /** Returns the running jobs. */
  jobs(): Job[] {
    return [...this.#partitions.values()].flatMap((partition) => partition.job ?? []);
  }

  #toCommit(partition: PartitionState): [offset: number, leaderEpoch: number] {
    return this.#settings.autoCommit
      ? (partition.beforeSeek ?? [partition.done, partition.leaderEpoch])
      : partition.marked;
  }

  #isUncommitted(partition: PartitionState): boolean {
    return this.#toCommit(partition)[0] !== partition.committed && !this.isTransactional;
  }

  /** Returns the offsets to commit. */
  uncommitted(): PendingOffset[] {
    return [...this.#partitions.values()]
      .filter((partition) => this.#isUncommitted(partition))
      .map((partition) => {
        const [offset, leaderEpoch] = this.#toCommit(partition);
        return { partition, generation: partition.generation, offset, leaderEpoch };
      });
  }

  /** Notes offsets that need no further commit. */
  markCommitted(offsets: PendingOffset[]): void {
    for (const { partition, generation, offset } of offsets) {
      if (partition.generation === generation || partition.isSought) partition.committed = offset;
      if (offset === partition.done) partition.isSought = false;
    }
  }

  /** Gives back revoked partitions whose jobs are finished and committed. Returns whether some need a commit. */
  giveBack(): boolean {
    let needsCommit = false;
    for (const [revocationId, partitions] of this.#revocations) {
      if (partitions.some((partition) => partition.job || partition.notices > 0)) continue;
      if (partitions.some((partition) => this.#isUncommitted(partition))) {
        needsCommit = true;
      } else {
        this.#revocations.delete(revocationId);
        disown(partitions);
        this.#send?.({ case: "revoked", value: { revocationId } });
      }
    }
    return needsCommit;
  }
}

/** Counts the records of a job as finished. */
function advance({ partition, generation, nextOffset, leaderEpoch }: Job): void {
  if (generation !== partition.generation || (partition.isResumed && nextOffset < partition.done)) return;
  partition.done = nextOffset;
  partition.leaderEpoch = leaderEpoch;
}

/** Lets the next commit include the offsets that the broker has skipped, if no record before them is unmarked. */
function markSkipped(partition: PartitionState): void {
  if (partition.isOwned && partition.lastUnmarked < 0 && partition.done > partition.marked[0]) {
    partition.marked = [partition.done, partition.leaderEpoch];
  }
}

function disown(partitions: PartitionState[]): void {
  for (const partition of partitions) partition.isOwned = partition.isSought = false;
}

function sorted(partitions: PartitionState[]): TopicPartition[] {
  const named = partitions.map(({ topic, index }) => ({ topic, partition: index }));
  return named.sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

/** Takes back a seek beyond the end, so that it is not committed. Returns the error that ends the consumer. */
function failedSeek(partition: PartitionState): ThalwegError {
  const text = `the seek to ${partition.done} is after the end of ${partition.topic}-${partition.index}`;
  partition.marked = [partition.committed, -1];
  [partition.done, partition.leaderEpoch] = partition.marked;
  return new ThalwegError("OFFSET_OUT_OF_RANGE", text);
}
