/** Says why a group lags, as far as what was seen supports it. */
import { type GroupDescription, type GroupPartition, GroupState } from "../gen/group_pb.js";
import { ago, count, duration, plural, sum } from "./format.js";
import type { Finding } from "./health.js";
import { hasOldCommit, hasPartialLag, lastCommit, type Progress, type Seen, STUCK_MS, totalLag } from "./progress.js";

/** After this time before an open transaction, a group seems to wait for it. */
const HELD_MS = 6000;
/** After this time without a commit, a program that is no member seems to have stopped. */
const SILENT_MS = 900_000;
/** The time over which the lag is compared. Members commit only every few seconds. */
const TREND_MS = 30_000;
/** A lag that grows by fewer records shows no trend: they can have arrived just before a commit. */
const LEAST_GROWTH = 10;
/** The epoch of a static member that has stopped for now. */
const AWAY = -2;

const NOTHING_TO_DO = "There is nothing to do.";

/** One possible finding. `behind` begins a sentence about the lag. */
type Check = (progress: Progress, behind: string) => Finding | undefined;

const warning = (state: string, next: string): Finding => ({ tone: "warning", state, next });
const neutral = (state: string, next: string): Finding => ({ tone: "neutral", state, next });
const nameOf = ({ topic, partition }: GroupPartition): string => `partition ${partition} of ${topic}`;
const isWaiting = ({ partition, ahead }: Seen): boolean =>
  !!partition.lag && ahead !== "markers" && ahead !== "aborted";

const onlyHidden: Check = ({ group }) =>
  group.hasHiddenTopics && group.partitions.length === 0
    ? neutral("The group reads only topics that you may not see.", "So its lag is not known.")
    : undefined;

const noOffsets: Check = ({ group }) => {
  if (group.partitions.length > 0 && (group.uncommitted.length > 0 || lastCommit(group))) return undefined;
  const isOther = group.protocolType !== "" && group.protocolType !== "consumer";
  const next = isOther
    ? "Its members are no consumers. Kafka Connect keeps its offsets in a topic."
    : "The lag appears after the first commit.";
  return neutral("The group has no offsets that can be compared.", next);
};

/** Whether the lag is not known, because the leader of a partition does not answer. */
export function lacksLeader(group: GroupDescription): boolean {
  const isBlind = group.partitions.some((one) => one.committedOffset !== undefined && one.lag === undefined);
  return isBlind || group.uncommitted.some((some) => some.records === undefined);
}

/** Whether the group has no members, and no program seems to commit from outside. */
function isAbandoned(group: GroupDescription): boolean {
  return group.members.length === 0 && (!group.neverJoined || (lastCommit(group) ?? 0) < Date.now() - SILENT_MS);
}

/** Whether a member has unread records and no recent commit. It can be too early to say that the member hangs. */
export function mayHang({ group, partitions }: Progress): boolean {
  const isSilent = (seen: Seen): boolean => isWaiting(seen) && hasOldCommit(seen.partition);
  return group.members.length > 0 && (group.uncommitted.length > 0 || partitions.some(isSilent));
}

const noLeader: Check = ({ group }) => {
  if (!lacksLeader(group)) return undefined;
  const state = "The lag is not known, because the leader of a partition does not answer.";
  return { tone: "bad", state, next: "The overview shows which brokers are down." };
};

const beyondEnd: Check = ({ group }) => {
  const found = group.partitions.find((one) => (one.committedOffset ?? 0n) > (one.logEndOffset ?? 0n));
  const next = "Its consumers may miss new records. Stop them, and reset the offset.";
  return found && warning(`The committed offset is beyond the end of ${nameOf(found)}.`, next);
};

const noMembers: Check = ({ group, samples }, behind) => {
  if (group.members.length > 0) return undefined;
  // One change can be a reset, or the last commit of a member.
  const moves = samples.filter((one, index) => one.hasMoved && one.members + (samples[index - 1]?.members ?? 0) === 0);
  const ofProgram = "Programs that choose their partitions themselves, such as Flink, commit without being members.";
  if (moves.length > 1 && (moves.at(-1)?.at ?? 0) > Date.now() - STUCK_MS) {
    return neutral(`${behind}. It has no members, but its offsets advance.`, ofProgram);
  }
  if (group.neverJoined) {
    const state = `${behind}. It has never had a member, and its last commit was ${ago(lastCommit(group) ?? 0)}.`;
    return isAbandoned(group) ? warning(state, "Start its program, or delete the group.") : neutral(state, ofProgram);
  }
  return warning(
    `${behind}, because it has no members.`,
    "Start its consumers, or reset its offsets to skip these records.",
  );
};

/** Comes before `rebalance`, because a group is not stable while a member is away. */
const away: Check = ({ group, partitions }, behind) => {
  const owners = new Set(partitions.filter(isWaiting).map((seen) => seen.partition.memberId));
  const found = group.members.find((member) => member.memberEpoch === AWAY && owners.has(member.memberId));
  const next = "Start it again. Otherwise the others get its partitions when its session ends.";
  return found && warning(`${behind}, and the static member ${found.instanceId} has stopped.`, next);
};

const rebalance: Check = ({ group }, behind) => {
  const next = "If this lasts, look for a member that restarts, or that does not give up its partitions.";
  const isOnlyAway = group.members.every(({ memberEpoch }) => [AWAY, group.groupEpoch].includes(memberEpoch));
  return group.state === GroupState.STABLE || (isOnlyAway && group.members.some((one) => one.memberEpoch === AWAY))
    ? undefined
    : warning(`${behind}, and its partitions are being assigned again.`, next);
};

const unread: Check = ({ group, partitions }, behind) => {
  const waiting = partitions.filter(isWaiting).map((seen) => seen.partition);
  const unowned = waiting.find((one) => !one.memberId);
  if (!unowned) return undefined;
  const isWhole = !group.partitions.some((one) => one.topic === unowned.topic && one.memberId);
  const next = "Subscribe a member to that topic, or delete the group's offsets of it.";
  return warning(`${behind}, and no member reads ${isWhole ? unowned.topic : nameOf(unowned)}.`, next);
};

const held: Check = ({ partitions }, behind) => {
  const found = partitions.find(({ ahead, since }) => ahead === "transaction" && since <= Date.now() - HELD_MS);
  const next = "Readers of committed records wait for its end. The view Transactions lists it.";
  return found && warning(`${behind}, and has read up to an open transaction in ${nameOf(found.partition)}.`, next);
};

const stuck: Check = ({ partitions }, behind) => {
  const found = partitions.find(({ ahead, since }) => ahead === "records" && since <= Date.now() - STUCK_MS);
  if (!found) return undefined;
  const state = `${behind}. In ${nameOf(found.partition)}, its offset has not moved for at least ${duration(Date.now() - found.since)}.`;
  return warning(state, `Look at the member ${found.partition.memberId}: it may hang on a record, or commit rarely.`);
};

const tooSlow: Check = ({ group, samples }, behind) => {
  // The lag is lowest directly after a commit, so only those samples can be compared.
  const moves = samples.filter((sample) => sample.hasMoved);
  const newest = moves.at(-1);
  const earlier = moves.findLast((sample) => newest && sample.at <= newest.at - TREND_MS);
  if (earlier?.lag === undefined || newest?.lag === undefined || newest.at < Date.now() - TREND_MS) return undefined;
  const [least, growth] = [earlier.lag, newest.lag - earlier.lag];
  const later = moves.filter((sample) => sample.at > earlier.at);
  if (later.length < 2 || later.some((sample) => (sample.lag ?? 0) <= least)) return undefined;
  // More than was written is the backlog of a partition that has got its first commit.
  const written = newest.end - earlier.end;
  if (growth < LEAST_GROWTH || growth <= written / 10 || growth > written) return undefined;
  const more = group.members.length < group.partitions.length ? "members" : "partitions and members";
  return warning(
    `${behind}, and the lag has grown by ${count(growth)}: producers are faster than its members.`,
    `Make the members faster, or add ${more}.`,
  );
};

const uncommitted: Check = ({ group }) => {
  const [first] = group.uncommitted;
  if (!first) return undefined;
  const [partition = 0] = first.partitions;
  const number = sum(group.uncommitted, (some) => some.partitions.length);
  const where =
    number === 1
      ? `partition ${partition} of ${first.topic}`
      : `${count(number)} partitions, such as ${partition} of ${first.topic}`;
  const state = `The group has committed nothing in ${where}, with ${plural(
    sum(group.uncommitted, (some) => some.records),
    "record",
  )}.`;
  const owner = group.partitions.find((one) => one.topic === first.topic && one.partition === partition)?.memberId;
  const cause = owner
    ? `The member ${owner} may commit rarely or never, may have started at the end, or may hang on its first record.`
    : "No member reads there now.";
  const next = `So the lag there is not known. ${cause}`;
  return isAbandoned(group) ? warning(state, next) : neutral(state, next);
};

const moving: Check = ({ samples }, behind) => {
  const hasMoved = samples.some((sample) => sample.hasMoved && sample.at > Date.now() - STUCK_MS);
  return hasMoved
    ? neutral(`${behind}, and its members read and commit.`, "The chart shows whether they catch up.")
    : undefined;
};

const deleted: Check = ({ group }) => {
  const gaps = group.partitions.map(
    ({ committedOffset, logEndOffset = 0n, lag = 0n }) => logEndOffset - lag - (committedOffset ?? logEndOffset),
  );
  const missed = sum(gaps, (gap) => gap);
  if (gaps.some((gap) => gap > 1n)) {
    const state = `Nothing is left to read, but up to ${count(missed)} records were deleted before the group read that far.`;
    return warning(state, "If it needs all records, keep them for longer.");
  }
  const next = `It had not passed the last offset of ${plural(missed, "partition")}, which is deleted. That was a record, or the marker of a transaction.`;
  return missed > 0 ? neutral("Nothing is left to read.", next) : undefined;
};

const onlyMarkers: Check = ({ group, partitions }) => {
  const lag = totalLag(group);
  if (!lag) return undefined;
  const hasAborted = partitions.some(({ ahead }) => ahead === "aborted");
  return {
    tone: "good",
    state: `The group has read every ${hasAborted ? "committed " : ""}record.`,
    next: `Its lag of ${count(lag)} counts only ${hasAborted ? "aborted records and " : ""}the markers that end transactions.`,
  };
};

/** The most urgent finding about a group. */
export function explainLag(progress: Progress): Finding {
  const finding = findCause(progress);
  if (!progress.group.hasHiddenTopics || finding.tone !== "good") return finding;
  const more = finding.next === NOTHING_TO_DO ? "" : ` ${finding.next}`;
  return neutral(finding.state, `This holds only for the topics that you may see. The group also reads others.${more}`);
}

function findCause(progress: Progress): Finding {
  const { group, partitions } = progress;
  const behind = `The group is ${hasPartialLag(group) ? "at least " : ""}${plural(totalLag(group) ?? 0, "record")} behind`;
  const waits = partitions.some(isWaiting);
  const causes = waits
    ? [noMembers, away, rebalance, unread, held, stuck, tooSlow, uncommitted, moving]
    : [uncommitted, deleted, onlyMarkers];
  for (const check of [onlyHidden, noOffsets, noLeader, beyondEnd, ...causes]) {
    const finding = check(progress, behind);
    if (finding) return finding;
  }
  if (!waits) return { tone: "good", state: "The group has read everything.", next: NOTHING_TO_DO };
  const state = `${behind}. Its last commit was ${ago(lastCommit(group) ?? 0)}.`;
  if (partitions.every(({ ahead }) => !ahead))
    return neutral(state, "The brokers do not tell whether records follow, or only markers of transactions.");
  return neutral(state, `Keep this view open: within ${duration(STUCK_MS)} it shows whether the offsets move.`);
}
