/** How far a group is behind, and why. */
import { IsolationLevel } from "../gen/common_pb.js";
import { OffsetSpec } from "../gen/consumer_pb.js";
import { type GroupDescription, type GroupPartition, GroupState } from "../gen/group_pb.js";
import { consumer } from "./api.js";
import { ago, count, plural, sum } from "./format.js";
import type { Finding } from "./health.js";

/** After this time without a commit, a member that has records to read seems stuck. */
const STUCK_MS = 30_000;
/** The time over which the lag is compared. Members commit only every few seconds. */
const TREND_MS = 15_000;

/** After this time without a commit, a partition is checked for an open transaction. */
const IDLE_MS = 6000;
/** The most partitions that are checked for open transactions. */
const MAX_ASKED = 100;

/** The lag at one time. */
export interface LagSample {
  at: number;
  lag: number;
}

/** The lag of all partitions. `undefined` if no partition has one. */
export function totalLag(group: GroupDescription): number | undefined {
  return group.partitions.some(({ lag }) => lag !== undefined) ? sum(group.partitions, ({ lag }) => lag) : undefined;
}

/** The time of the group's newest commit. */
export function lastCommit(group: GroupDescription): number | undefined {
  return group.partitions.reduce((newest, one) => Math.max(newest, Number(one.committedAtMs ?? 0)), 0) || undefined;
}

/** The partitions that have records to read, and no recent commit. */
function idlePartitions(group: GroupDescription): GroupPartition[] {
  return group.partitions.filter((one) => one.lag && one.memberId && Number(one.committedAtMs) < Date.now() - IDLE_MS);
}

/** A partition in which the group has read up to an open transaction. `undefined` also if the brokers do not tell. */
export async function findHeld(group: GroupDescription, signal: AbortSignal): Promise<GroupPartition | undefined> {
  const idle = idlePartitions(group).slice(0, MAX_ASKED);
  if (idle.length === 0) return undefined;
  const partitions = idle.map(({ topic, partition }) => ({ topic, partition, spec: OffsetSpec.LATEST }));
  const request = { partitions, isolationLevel: IsolationLevel.READ_COMMITTED };
  const stable = (await consumer.listOffsets(request, { signal }).catch(() => undefined))?.results ?? [];
  // A reader may not have committed the position behind the last marker.
  return idle.find(({ committedOffset = 0n, logEndOffset = 0n }, index) => {
    const { offset = -1n, error } = stable[index] ?? {};
    return !error && offset < logEndOffset && offset >= committedOffset && offset <= committedOffset + 1n;
  });
}

/** Says why the group lags, if it does. `samples` has the oldest first. `held` is the result of `findHeld`. */
export function explainLag(group: GroupDescription, samples: LagSample[], held?: GroupPartition): Finding {
  const lag = totalLag(group);
  if (lag === undefined) {
    const next =
      group.protocolType === "connect"
        ? "Connect keeps its offsets in a topic."
        : "The lag appears after the first commit.";
    return { tone: "neutral", state: "The group has no offsets that can be compared.", next };
  }
  const blind = group.partitions.filter((one) => one.committedOffset !== undefined && one.lag === undefined);
  if (blind.length > 0) {
    const state = `The lag of ${plural(blind.length, "partition")} is not known, because no leader answers.`;
    return { tone: "bad", state, next: "The overview shows which brokers are down." };
  }
  if (lag === 0) return { tone: "good", state: "The group has read everything.", next: "There is nothing to do." };
  const behind = `The group is ${plural(lag, "record")} behind`;
  if (group.members.length === 0) {
    const next = "Start its consumers, or reset its offsets to skip these records.";
    return { tone: "warning", state: `${behind}, because it has no members.`, next };
  }
  if (group.state !== GroupState.STABLE) {
    const next = "If this lasts, look for a member that restarts, or that does not give up its partitions.";
    return { tone: "warning", state: `${behind}, and its partitions are being assigned again.`, next };
  }
  const lagging = group.partitions.filter((one) => one.lag);
  const unowned = lagging.find((one) => !one.memberId);
  if (unowned) {
    const next = "Subscribe a member to that topic, or delete the group's offsets of it.";
    return { tone: "warning", state: `${behind}, and no member reads ${unowned.topic}.`, next };
  }
  if (held) {
    const state = `${behind}, and has read up to an open transaction in partition ${held.partition} of ${held.topic}.`;
    return {
      tone: "warning",
      state,
      next: "Readers of committed records wait for its end. The view Transactions lists it.",
    };
  }
  const earlier = samples.findLast((sample) => sample.at <= Date.now() - TREND_MS);
  const stuck = lagging.find((one) => Number(one.committedAtMs) < Date.now() - STUCK_MS);
  if (stuck) {
    const state = `${behind}. The last commit in partition ${stuck.partition} of ${stuck.topic} was ${ago(stuck.committedAtMs ?? 0)}.`;
    return {
      tone: "warning",
      state,
      next: `If this stays, look at the member ${stuck.memberId}: it may hang on a record.`,
    };
  }
  const since = samples.filter((sample) => earlier && sample.at > earlier.at);
  if (earlier && lag > earlier.lag && since.every((sample) => sample.lag >= earlier.lag)) {
    const canGrow = group.members.length < group.partitions.length;
    const state = `${behind}, and the lag has grown by ${count(lag - earlier.lag)}: producers are faster than its members.`;
    return {
      tone: "warning",
      state,
      next: `Make the members faster, or add ${canGrow ? "members" : "partitions and members"}.`,
    };
  }
  return {
    tone: "neutral",
    state: `${behind}, and its members read and commit.`,
    next: "The chart shows whether they catch up.",
  };
}
