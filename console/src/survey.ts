/**
 * Checks all queues, groups, topics and mirrors that the user may see, while the overview is open.
 *
 * A check works in steps of a fixed size, and pauses after each. So a larger cluster makes a round longer, and does not
 * raise the rate of calls.
 */
import { useEffect, useState } from "preact/hooks";
import { ErrorCode } from "../gen/common_pb.js";
import { GroupKind } from "../gen/group_pb.js";
import { admin, cluster, delays, groups, mirrors, toFailure } from "./api.js";
import { type Checked, concern, delayConcerns, gap, joinChecked, type Survey, uploadConcerns } from "./attention.js";
import { plural } from "./format.js";
import { explainLag, lacksLeader, mayHang } from "./lag.js";
import { pause } from "./load.js";
import { progressFindings } from "./mirror.js";
import { observe, type Progress } from "./progress.js";
import { expiredCount, loadQueue, queueFindings } from "./queue.js";
import { useIsSuperUser } from "./rights.js";

const QUEUES_PER_STEP = 10;
const GROUPS_PER_STEP = 100;
const TOPICS_PER_STEP = 1000;
const IDS_PER_PAGE = 5000;
const STEP_PAUSE_MS = 250;
/** The pause after a round is this long for each of its steps, up to the maximum. */
const ROUND_PAUSE_MS = 5000;
const MAX_ROUND_PAUSE_MS = 60_000;
/** The timeout of a call. A list of groups waits up to 10 seconds for a coordinator. */
export const TIMEOUT_MS = 15_000;
/** The samples that are kept of a group with lag. They cover the 30 seconds in which a trend is seen. */
const GROUP_SAMPLES = 12;
const NO_LEADER = "The leader of a partition does not answer.";

interface Call {
  signal: AbortSignal;
  timeoutMs: number;
}

/** Runs one round of a check, and yields the result of each step. */
type Check = (call: Call) => AsyncGenerator<Checked>;

/** Whether groups or queues can exist. Their topic is created when the cluster gets its first coordinator. */
async function canHaveGroups(call: Call): Promise<boolean> {
  const { topics } = await admin.listTopics({ nameContains: "__consumer_offsets", includeInternal: true }, call);
  // The topic can be hidden from the user.
  return topics.length > 0 || (await cluster.describeCluster({}, call)).coordinators.length > 0;
}

/** Yields the ids of all queues or consumer groups, some at a time. Throws at the end if some are missing. */
async function* listIds(kind: GroupKind, perStep: number, call: Call): AsyncGenerator<string[]> {
  if (!(await canHaveGroups(call))) return;
  const missing = new Set<number>();
  let pageToken = "";
  do {
    const page = await groups.listGroups(
      { kinds: [kind], pageToken, pageSize: IDS_PER_PAGE, allowPartial: true },
      call,
    );
    for (const shard of page.missingShards) missing.add(shard);
    for (let from = 0; from < page.groups.length; from += perStep) {
      yield page.groups.slice(from, from + perStep).map((group) => group.groupId);
    }
    pageToken = page.nextPageToken;
  } while (pageToken);
  if (missing.size > 0) throw new Error(`No coordinator answers for ${plural(missing.size, "shard")}.`);
}

/** Checks a queue. `firstExpired` has the number of expired records that each queue had when it was first checked. */
async function checkQueue(id: string, firstExpired: Map<string, number>, call: Call): Promise<Checked> {
  try {
    const state = await loadQueue(id, call);
    // The count is lower if the queue was created again.
    const expiredBefore = Math.min(firstExpired.get(id) ?? Number.POSITIVE_INFINITY, expiredCount(state));
    firstExpired.set(id, expiredBefore);
    const isBlind = state.queue.partitions.some((one) => one.logEndOffset === undefined);
    return {
      concerns: queueFindings(state, expiredBefore).map((finding) => concern("Queue", id, finding, finding.tab)),
      gaps: isBlind ? [gap("Some queues", NO_LEADER)] : [],
    };
  } catch (error) {
    const { kind, message } = toFailure(error);
    // A missing queue was deleted after it was listed.
    return { concerns: [], gaps: kind === "missing" ? [] : [gap("Some queues", message)] };
  }
}

/** Makes the check of queues. It notices records that expire while the overview is open. */
function queueCheck(): Check {
  const firstExpired = new Map<string, number>();
  return async function* (call) {
    for await (const ids of listIds(GroupKind.QUEUE, QUEUES_PER_STEP, call)) {
      const results: Checked[] = [];
      // One at a time, because a browser has only six connections for the whole page.
      for (const id of ids) results.push(await checkQueue(id, firstExpired, call));
      yield joinChecked(results);
    }
  };
}

function checkGroup(progress: Progress): Checked {
  if (lacksLeader(progress.group)) return { concerns: [], gaps: [gap("Some groups", NO_LEADER)] };
  const finding = explainLag(progress);
  const isListed = finding.tone === "warning" || mayHang(progress);
  return { concerns: isListed ? [concern("Group", progress.group.groupId, finding)] : [], gaps: [] };
}

/** Makes the check of groups. It remembers those with lag, to see in the next round whether they have moved. */
function groupCheck(): Check {
  let lastRound = new Map<string, Progress>();
  return async function* (call) {
    const before = lastRound;
    lastRound = new Map();
    for await (const groupIds of listIds(GroupKind.CONSUMER, GROUPS_PER_STEP, call)) {
      const results: Checked[] = [];
      for (const { groupId, group, error } of (await groups.describeGroups({ groupIds }, call)).groups) {
        if (error && error.code !== ErrorCode.UNKNOWN_GROUP) {
          results.push({ concerns: [], gaps: [gap("Some groups", error.message)] });
        }
        if (!group) continue;
        const progress = await observe(group, before.get(groupId), call.signal, "stopped");
        if (group.partitions.some((one) => one.lag)) {
          lastRound.set(groupId, { ...progress, samples: progress.samples.slice(-GROUP_SAMPLES) });
        }
        results.push(checkGroup(progress));
      }
      yield joinChecked(results);
    }
  };
}

async function* checkDelays(call: Call): AsyncGenerator<Checked> {
  const { topics } = await delays.describeDelays({}, call);
  yield { concerns: topics.flatMap(delayConcerns), gaps: [] };
}

async function* checkUploads(call: Call): AsyncGenerator<Checked> {
  let pageToken = "";
  do {
    const page = await admin.listTopics({ pageToken, pageSize: TOPICS_PER_STEP }, call);
    const { brokers } = await cluster.describeUsage({ topics: page.topics.map((topic) => topic.name) }, call);
    // The cluster's description lacks the problems of such a broker too.
    const gaps = brokers.flatMap(({ brokerId, error }) => (error ? [gap(`Broker ${brokerId}`, error.message)] : []));
    yield { concerns: uploadConcerns(brokers), gaps };
    pageToken = page.nextPageToken;
  } while (pageToken);
}

/** Makes the check of mirrors. It makes no call for a user whom the broker would refuse. */
function mirrorCheck(isSuperUser: boolean): Check {
  return async function* (call) {
    const all = isSuperUser ? (await mirrors.describeMirrors({}, call)).mirrors : [];
    const concerns = all.flatMap((one) => progressFindings(one).map((finding) => concern("Mirror", one.name, finding)));
    yield { concerns, gaps: [] };
  };
}

/** Repeats a check until the signal aborts. Each step replaces the result of the same step of the last round. */
async function repeat(
  subject: string,
  check: Check,
  signal: AbortSignal,
  show: (survey: Survey) => void,
): Promise<void> {
  let lastRound: Checked[] | undefined;
  while (!signal.aborted) {
    const steps: Checked[] = [];
    try {
      for await (const step of check({ signal, timeoutMs: TIMEOUT_MS })) {
        if (signal.aborted) return;
        steps.push(step);
        const older = lastRound?.slice(steps.length) ?? [];
        show({ ...joinChecked([...steps, ...older]), isComplete: !!lastRound });
        await pause(STEP_PAUSE_MS, signal);
      }
      lastRound = steps;
      show({ ...joinChecked(steps), isComplete: true });
    } catch (error) {
      lastRound = undefined;
      steps.push({ concerns: [], gaps: [gap(subject, toFailure(error).message)] });
      show({ ...joinChecked(steps), isComplete: false });
    }
    await pause(Math.min(Math.max(1, steps.length) * ROUND_PAUSE_MS, MAX_ROUND_PAUSE_MS), signal);
  }
}

/** The results of a check. Only the arguments of the first call count. */
function useCheck(subject: string, check: Check): Survey {
  const [survey, setSurvey] = useState<Survey>({ concerns: [], gaps: [], isComplete: false });
  useEffect(() => {
    const stop = new AbortController();
    void repeat(subject, check, stop.signal, setSurvey);
    return () => stop.abort();
  }, []);
  return survey;
}

/** The results of all checks, after those that the caller already has. */
export function useSurvey(known: Checked): Survey {
  const surveys = [
    useCheck("Queues", queueCheck()),
    useCheck("Delayed records", checkDelays),
    useCheck("Uploads", checkUploads),
    useCheck("Mirrors", mirrorCheck(useIsSuperUser())),
    // Last, because a cluster can have many abandoned groups.
    useCheck("Groups", groupCheck()),
  ];
  return { ...joinChecked([known, ...surveys]), isComplete: surveys.every((survey) => survey.isComplete) };
}
