/** What the console has seen of a group since its view was opened. A single description cannot show that a member hangs. */
import { IsolationLevel } from "../gen/common_pb.js";
import { OffsetSpec } from "../gen/consumer_pb.js";
import type { GroupDescription, GroupPartition } from "../gen/group_pb.js";
import { consumer } from "./api.js";
import { sum } from "./format.js";

/** The number of samples that are kept: ten minutes. */
export const KEPT_SAMPLES = 300;
/** After this time with a record to read and no progress, a member seems stuck. */
export const STUCK_MS = 30_000;
/** The most partitions in one question to the brokers, and in all questions of one look. */
const ASKED_AT_ONCE = 100;
const MAX_ASKED = 500;

/** What follows a committed offset. `aborted` is only aborted records and markers. `transaction` is an open one. */
export type Ahead = "records" | "markers" | "aborted" | "transaction";

/** One partition. */
export interface Seen {
  partition: GroupPartition;
  /** Absent without lag, and if the brokers have not told. */
  ahead?: Ahead;
  /** Since when its offset, its member and `ahead` are the same. */
  since: number;
}

/** The group at one time. */
export interface Sample {
  at: number;
  lag?: number;
  /** The sum of the partitions' ends. */
  end: number;
  /** Whether a committed offset has risen since the sample before. */
  hasMoved: boolean;
  members: number;
}

/** A group, and what was seen of it. */
export interface Progress {
  group: GroupDescription;
  partitions: Seen[];
  /** Oldest first. */
  samples: Sample[];
}

/**
 * The lag of these partitions, by the rule of the command line and the metrics. `undefined` if it is not known. With
 * `isPartial`, the lag of other partitions is missing, so a lag of 0 says nothing.
 */
export function lagOf(partitions: GroupPartition[], isPartial: boolean): number | undefined {
  const committed = partitions.filter((one) => one.committedOffset !== undefined);
  if (committed.some((one) => one.lag === undefined) || (partitions.length > 0 && committed.length === 0))
    return undefined;
  const lag = sum(committed, (one) => one.lag);
  return lag > 0 || !isPartial ? lag : undefined;
}

/** Whether the group's lag leaves partitions out: they have no committed offset, or the user may not see them. */
export function hasPartialLag(group: GroupDescription): boolean {
  return group.uncommitted.length > 0 || group.hasHiddenTopics;
}

/** The lag of a whole group. It is a lower bound if `hasPartialLag` holds. */
export function totalLag(group: GroupDescription): number | undefined {
  return lagOf(group.partitions, hasPartialLag(group));
}

/** The time of the group's newest commit. */
export function lastCommit(group: GroupDescription): number | undefined {
  return group.partitions.reduce((newest, one) => Math.max(newest, Number(one.committedAtMs ?? 0)), 0) || undefined;
}

/** Whether the partition's offset was committed so long ago that its member may be stuck. */
export function hasOldCommit({ committedAtMs = 0n }: GroupPartition): boolean {
  return committedAtMs < Date.now() - STUCK_MS;
}

/** A name for a partition of a topic. */
export function keyOf({ topic, partition }: { topic: string; partition: number }): string {
  return `${topic} ${partition}`;
}

/** The names of the topics of some partitions. */
export function topicsOf(partitions: { topic: string }[]): string[] {
  return [...new Set(partitions.map((one) => one.topic))];
}

/** Asks what follows the committed offsets. */
async function lookAhead(asked: GroupPartition[], signal: AbortSignal): Promise<(Ahead | undefined)[]> {
  const list = async (spec: OffsetSpec, isolationLevel: IsolationLevel): Promise<(bigint | undefined)[]> => {
    const partitions = asked.map(({ topic, partition, committedOffset }) => ({
      topic,
      partition,
      spec,
      fromOffset: spec === OffsetSpec.NEXT_RECORD ? committedOffset : 0n,
    }));
    const answer = await consumer.listOffsets({ partitions, isolationLevel }, { signal }).catch(() => undefined);
    return answer?.results.map(({ offset, error }) => (error ? undefined : offset)) ?? [];
  };
  // First, so that a transaction that ends meanwhile shows its records.
  const stable = await list(OffsetSpec.LATEST, IsolationLevel.READ_COMMITTED);
  const anyRecord = await list(OffsetSpec.NEXT_RECORD, IsolationLevel.READ_UNCOMMITTED);
  const committedRecord = await list(OffsetSpec.NEXT_RECORD, IsolationLevel.READ_COMMITTED);
  return asked.map(({ committedOffset = 0n, logEndOffset = 0n }, index) => {
    const [stableEnd, any, committed] = [stable[index], anyRecord[index], committedRecord[index]];
    if (stableEnd === undefined || any === undefined || committed === undefined) return undefined;
    if (any < 0n) return "markers";
    // Only a reader of all records gets past an open transaction.
    if (committed >= 0n || committedOffset > stableEnd) return "records";
    return stableEnd < logEndOffset ? "transaction" : "aborted";
  });
}

/**
 * Adds a new description to what was seen. It asks what follows the offsets of "all" partitions with lag, or only of
 * the "stopped" ones: those that have no member or an old commit, or have not moved since the last description.
 */
export async function observe(
  group: GroupDescription,
  last: Progress | undefined,
  signal: AbortSignal,
  examined: "all" | "stopped" = "all",
): Promise<Progress> {
  const before = new Map(last?.partitions.map((seen) => [keyOf(seen.partition), seen]));
  const unmoved = (partition: GroupPartition): Seen | undefined => {
    const seen = before.get(keyOf(partition));
    return seen?.partition.committedOffset === partition.committedOffset ? seen : undefined;
  };
  const stillAhead = (partition: GroupPartition): Ahead | undefined => {
    const { ahead, partition: earlier } = unmoved(partition) ?? {};
    const isSame = ahead === "records" || (ahead !== "transaction" && earlier?.logEndOffset === partition.logEndOffset);
    return partition.lag && isSame ? ahead : undefined;
  };
  const isExamined = (one: GroupPartition): boolean =>
    examined === "all" || !one.memberId || hasOldCommit(one) || !!unmoved(one);
  const unknown = group.partitions.filter((one) => one.lag && isExamined(one) && !stillAhead(one)).slice(0, MAX_ASKED);
  const told = new Map<GroupPartition, Ahead | undefined>();
  for (let from = 0; from < unknown.length; from += ASKED_AT_ONCE) {
    const asked = unknown.slice(from, from + ASKED_AT_ONCE);
    const answers = await lookAhead(asked, signal);
    for (const [index, partition] of asked.entries()) told.set(partition, answers[index]);
  }
  const at = Date.now();
  const partitions = group.partitions.map((partition) => {
    const [ahead, seen] = [stillAhead(partition) ?? told.get(partition), unmoved(partition)];
    const isSame = seen && seen.ahead === ahead && seen.partition.memberId === partition.memberId;
    return { partition, ahead, since: isSame ? seen.since : at };
  });
  const hasMoved = group.partitions.some(
    (one) =>
      (one.committedOffset ?? 0n) >
      (before.get(keyOf(one))?.partition.committedOffset ?? (last ? 0 : Number.POSITIVE_INFINITY)),
  );
  const end = sum(group.partitions, (one) => one.logEndOffset);
  const sample = { at, lag: totalLag(group), end, hasMoved, members: group.members.length };
  return { group, partitions, samples: [...(last?.samples.slice(1 - KEPT_SAMPLES) ?? []), sample] };
}
