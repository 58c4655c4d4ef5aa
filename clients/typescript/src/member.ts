import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Command, Logger } from "./connection.js";
import { fromField } from "./error.js";
import type { PartitionData } from "./gen/thalweg/v1/consumer_pb.js";
import type {
  AssignedPartition,
  OffsetToCommitSchema,
  SubscribeResponse,
  TopicPartitions,
} from "./gen/thalweg/v1/group_pb.js";
import { type ConsumerRecord, dataBytes, decode } from "./record.js";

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
  chunks: Chunk[] = [];
  queuedBytes = 0;
  job: Job | undefined;
  /** Increases when earlier jobs must no longer move `done`. */
  generation = 0;
  isReading = false;
  isPaused = false;
  isReady = false;
  /** Whether the broker may send finished records again, because the partition was assigned again. */
  isResumed = false;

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
  readonly #log: Logger;
  readonly #partitions = new Map<string, PartitionState>();
  readonly #ready: PartitionState[] = [];
  readonly #revocations = new Map<bigint, PartitionState[]>();
  #missingTopics = "";
  #send: ((command: Command) => void) | undefined;
  #credit = 0;
  #queuedBytes = 0;
  #reading = 0;

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Begins to use a new stream. */
  connect(send: (command: Command) => void): void {
    this.#send = send;
    this.#credit = 0;
    this.#grant();
  }

  /** Drops the queued records. Running jobs go on, and their offsets can still be committed. */
  disconnect(): void {
    this.#send = undefined;
    this.#revocations.clear();
    for (const partition of this.#partitions.values()) this.#stopReading(partition);
  }

  /** Applies an event of the stream. */
  handle({ event }: SubscribeResponse): void {
    if (event.case === "records") {
      this.#receive(event.value);
    } else if (event.case === "assigned") {
      this.epoch = event.value.memberEpoch;
      const partitions = event.value.partitions.map((one) => this.#assign(one));
      this.#log.info?.(`assigned ${partitions.join(" ")}`);
    } else if (event.case === "revoke") {
      const partitions = this.#takeAway(event.value.partitions);
      this.#revocations.set(event.value.revocationId, partitions);
      this.#log.info?.(`revoked ${partitions.join(" ")}`);
    } else if (event.case === "lost") {
      this.#log.warn(`lost ${this.#takeAway(event.value.partitions).join(" ")}: ${event.value.error?.message}`);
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
    return found;
  }

  #assign(assigned: AssignedPartition): PartitionState {
    const [name, offset] = [`${assigned.topic}-${assigned.partition}`, Number(assigned.offset)];
    const partition = this.#partitions.get(name) ?? new PartitionState(assigned.topic, assigned.partition);
    this.#partitions.set(name, partition);
    this.#stopReading(partition);
    // Finished records stay finished, unless the topic is a new one or somebody has moved the group back.
    partition.isResumed = partition.topicId === hex(assigned.topicId) && partition.committed <= offset;
    if (!partition.isResumed) partition.generation++;
    if (!partition.isResumed || partition.done < offset) {
      partition.done = offset;
      partition.leaderEpoch = -1;
    }
    partition.topicId = hex(assigned.topicId);
    partition.committed = offset;
    partition.isReading = true;
    this.#reading++;
    return partition;
  }

  #stopReading(partition: PartitionState): void {
    if (partition.isReading) this.#reading--;
    this.#queuedBytes -= partition.queuedBytes;
    partition.chunks = [];
    partition.queuedBytes = 0;
    partition.isReading = partition.isPaused = false;
    this.#grant();
  }

  #receive(data: PartitionData): void {
    const name = `${data.topic}-${data.partition}`;
    if (data.error) {
      this.#log.warn(`cannot read ${name}; retrying: ${fromField(data.error).message}`);
      return;
    }
    const encoded = data.data.case === "records" ? data.data.value.records : [];
    const credit = encoded.reduce((sum, record) => sum + RECORD_CREDIT + dataBytes(record), 0);
    this.#credit -= credit;
    const partition = this.#partitions.get(name);
    if (partition?.isReading) {
      // An event without records costs no credit, but it takes memory.
      const size = Math.max(credit, RECORD_CREDIT);
      const [nextOffset, leaderEpoch] = [Number(data.nextOffset), data.lastLeaderEpoch ?? -1];
      partition.chunks.push({ records: decode(data), index: 0, nextOffset, leaderEpoch, size });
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
      if (!chunk) continue;
      // After an unclean election, other records have the same offsets, but a higher leader epoch.
      const skips = partition.isResumed && (this.isTransactional || chunk.leaderEpoch <= partition.leaderEpoch);
      while (skips && (chunk.records[chunk.index]?.offset ?? partition.done) < partition.done) chunk.index++;
      const records = chunk.records.slice(chunk.index, chunk.index + limit);
      chunk.index += records.length;
      const nextOffset = chunk.records[chunk.index]?.offset ?? chunk.nextOffset;
      if (chunk.index === chunk.records.length) {
        partition.chunks.shift();
        this.#count(partition, -chunk.size);
        this.#grant();
      }
      if (skips && nextOffset <= partition.done) {
        this.#schedule(partition);
        continue;
      }
      const { generation } = partition;
      partition.isResumed = false;
      partition.job = {
        partition,
        records,
        nextOffset,
        leaderEpoch: chunk.leaderEpoch,
        generation,
        memberEpoch: this.epoch,
      };
      return partition.job;
    }
    return undefined;
  }

  /** Puts the records of a job after the first `handled` ones back in the queue. */
  shorten(job: Job, handled: number): void {
    const { partition, nextOffset, leaderEpoch } = job;
    const firstLeft = job.records[handled];
    if (!firstLeft) return;
    // If the partition was assigned again, the broker sends these records again.
    if (partition.isReading && !partition.isResumed && job.generation === partition.generation) {
      partition.chunks.unshift({ records: job.records, index: handled, nextOffset, leaderEpoch, size: 0 });
    }
    job.nextOffset = firstLeft.offset;
  }

  /** Marks the records of a job as handled. */
  finish(job: Job): void {
    const { partition } = job;
    if (partition.job !== job) return;
    if (job.generation === partition.generation && !(partition.isResumed && job.nextOffset < partition.done)) {
      partition.done = job.nextOffset;
      partition.leaderEpoch = job.leaderEpoch;
    }
    partition.job = undefined;
    this.#schedule(partition);
  }

  /** Ends a job unfinished. Its partition gives no later record until it is assigned again. */
  abandon(job: Job): void {
    if (job.partition.job !== job) return;
    job.partition.job = undefined;
    this.#stopReading(job.partition);
  }

  /** Returns the running jobs. */
  jobs(): Job[] {
    return [...this.#partitions.values()].flatMap((partition) => partition.job ?? []);
  }

  #isUncommitted(partition: PartitionState): boolean {
    return partition.done !== partition.committed && !this.isTransactional;
  }

  /** Returns the offsets to commit. */
  uncommitted(): PendingOffset[] {
    return [...this.#partitions.values()]
      .filter((partition) => this.#isUncommitted(partition))
      .map((one) => ({ partition: one, generation: one.generation, offset: one.done, leaderEpoch: one.leaderEpoch }));
  }

  /** Notes offsets that need no further commit. */
  markCommitted(offsets: PendingOffset[]): void {
    for (const { partition, generation, offset } of offsets) {
      if (partition.generation === generation) partition.committed = offset;
    }
  }

  /** Gives back revoked partitions whose jobs are finished and committed. Returns whether some need a commit. */
  giveBack(): boolean {
    let needsCommit = false;
    for (const [revocationId, partitions] of this.#revocations) {
      if (partitions.some((partition) => partition.job)) continue;
      if (partitions.some((partition) => this.#isUncommitted(partition))) {
        needsCommit = true;
      } else {
        this.#revocations.delete(revocationId);
        this.#send?.({ case: "revoked", value: { revocationId } });
      }
    }
    return needsCommit;
  }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
