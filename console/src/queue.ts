/** The figures of a queue, and its state in one sentence. */
import type { CallOptions } from "@connectrpc/connect";
import type { DescribeQueueResponse, QueuePartition } from "../gen/queue_pb.js";
import { queues } from "./api.js";
import { count, duration, plural, sum } from "./format.js";
import type { Finding } from "./health.js";

/** The setting that names the topic for copies of dead records. */
export const DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name";
/** The setting that stops deliveries. */
export const PAUSED = "share.paused";
/** A record is too old if it is unfinished for longer. The alert has the same limit. */
const TOO_OLD_MS = 3_600_000;

/** The sums of some partitions. */
export interface Totals {
  waiting: number;
  /** Whether a leader does not answer. `waiting` is then a lower bound. */
  isPartial: boolean;
  locked: number;
  retrying: number;
  dead: number;
  /** Absent if each record is accepted or dead. */
  oldestAgeMs?: number;
}

/** Adds up partitions. */
export function totalsOf(partitions: QueuePartition[]): Totals {
  const ages = partitions.flatMap(({ oldestAgeMs }) => (oldestAgeMs === undefined ? [] : [Number(oldestAgeMs)]));
  return {
    waiting: sum(partitions, (one) => one.waiting),
    isPartial: partitions.some((one) => one.logEndOffset === undefined || one.startOffset === undefined),
    locked: sum(partitions, (one) => one.locked),
    retrying: sum(partitions, (one) => one.retrying),
    dead: sum(partitions, (one) => one.dead),
    oldestAgeMs: ages.length > 0 ? ages.reduce((one, other) => Math.max(one, other)) : undefined,
  };
}

/** Adds up a whole queue. Without a backlog, it may have more partitions than the user sees. */
export function totalsOfQueue({ partitions, backlog }: DescribeQueueResponse): Totals {
  const totals = totalsOf(partitions);
  return { ...totals, isPartial: totals.isPartial || backlog === undefined };
}

/** The queue's dead-letter topic. Empty if it has none. */
export function deadLetterTopic(queue: DescribeQueueResponse): string {
  return queue.settings.find((setting) => setting.name === DEAD_LETTER_TOPIC)?.value ?? "";
}

/** A queue's description, and the dead records that it does not count. */
export interface QueueState {
  queue: DescribeQueueResponse;
  /** The number of dead records that only the dead-letter topic has. It is only loaded if no other record is dead. */
  onlyInLetters: bigint;
}

/** Loads the state of a queue. */
export async function loadQueue(groupId: string, call: CallOptions): Promise<QueueState> {
  const queue = await queues.describeQueue({ groupId }, call);
  const mayHaveLetters = !!deadLetterTopic(queue) && queue.partitions.some((one) => one.deadTotal > 0n);
  if (!mayHaveLetters || totalsOf(queue.partitions).dead > 0) return { queue, onlyInLetters: 0n };
  const { onlyInLetters } = await queues.listDeadRecords({ groupId, pageSize: 1 }, call);
  return { queue, onlyInLetters };
}

/** A finding, with the tab of the queue's view that has its details. */
type QueueFinding = Finding & { tab?: string };

/** One possible finding. */
type Check = (state: QueueState, totals: Totals) => QueueFinding | undefined;

const problem: Check = ({ queue }) => {
  const [troubled, ...others] = queue.partitions.filter((one) => one.problem);
  if (!troubled) return undefined;
  const state = `In partition ${troubled.partition} of ${troubled.topic}, ${troubled.problem}.`;
  const more = `${plural(others.length, "other partition has", "other partitions have")} a problem too.`;
  return { tone: "bad", state, next: others.length > 0 ? more : "Repair the cause. The queue tries again by itself." };
};

const noLeader: Check = ({ queue }) => {
  if (queue.partitions.every((one) => one.logEndOffset !== undefined)) return undefined;
  const state = "The number of waiting records is not known, because the leader of a partition does not answer.";
  return { tone: "bad", state, next: "The overview shows which brokers are down." };
};

const backlog: Check = ({ queue }, { waiting, locked, retrying, oldestAgeMs = 0 }) => {
  if (queue.isPaused) {
    return { tone: "warning", state: "The queue is paused.", next: "“Resume” continues its deliveries." };
  }
  if (waiting > 0 && locked === 0 && queue.workers.length === 0) {
    const state = `${plural(waiting, "record waits", "records wait")}, and no worker is connected.`;
    const next = "Start its workers. Workers that poll with Receive or over HTTP are not listed.";
    return { tone: "warning", state, next };
  }
  if (waiting + locked + retrying === 0 || oldestAgeMs <= TOO_OLD_MS) return undefined;
  const state = `The oldest unfinished record is ${duration(oldestAgeMs)} old.`;
  const next =
    waiting + locked === 0 ? "Find out why its deliveries fail." : "Add workers, or look for one that hangs.";
  return { tone: "warning", state, next };
};

const deadRecords: Check = ({ onlyInLetters }, { dead }) => {
  if (dead > 0) {
    const next = "“Dead records” shows the reasons. Repair the cause, and send the records back.";
    return { tone: "warning", state: `${plural(dead, "record is", "records are")} dead.`, next, tab: "dead" };
  }
  if (onlyInLetters === 0n) return undefined;
  const state = `${plural(onlyInLetters, "dead record is", "dead records are")} left in the dead-letter topic.`;
  return { tone: "warning", state, next: "Redrive or discard the letters under “Dead records”.", tab: "dead" };
};

const unfinished: Check = (_, { waiting, locked, retrying, oldestAgeMs }) => {
  if (waiting + locked + retrying === 0) return undefined;
  const wait = plural(waiting, "record waits", "records wait");
  const state = `${wait} for a worker, ${count(retrying)} for a retry, and ${plural(locked, "is", "are")} locked.`;
  return { tone: "neutral", state, next: oldestAgeMs ? `The oldest is ${duration(oldestAgeMs)} old.` : "" };
};

const starting: Check = (_, { isPartial }) =>
  isPartial ? { tone: "neutral", state: "The queue looks for its start in a partition.", next: "" } : undefined;

/** The number of records that retention has deleted before they were finished. It never falls. */
export function expiredCount({ queue }: QueueState): number {
  return sum(queue.partitions, (one) => one.expiredTotal);
}

const expired: Check = (queueState) => {
  const records = expiredCount(queueState);
  if (records === 0) return undefined;
  const state = `${plural(records, "record has", "records have")} expired unfinished since the queue was created.`;
  return { tone: "warning", state, next: "The topic's setting retention.queues makes retention wait for the queue." };
};

/** All findings about a queue for the overview. `expiredBefore` is the count when the overview first saw the queue. */
export function queueFindings(state: QueueState, expiredBefore: number): QueueFinding[] {
  const totals = totalsOf(state.queue.partitions);
  const current = [problem, backlog, deadRecords].flatMap((check) => check(state, totals) ?? []);
  const lost = expired(state, totals);
  if (!lost) return current;
  // A warning about earlier losses would stay for ever.
  return [...current, expiredCount(state) > expiredBefore ? lost : { ...lost, tone: "neutral" }];
}

/** The most urgent finding about a queue. With `mayMissTopics`, the user may lack the right to see some of its topics. */
export function explainQueue(state: QueueState, mayMissTopics: boolean): Finding {
  const totals = totalsOf(state.queue.partitions);
  for (const check of [problem, noLeader, backlog, deadRecords, unfinished, starting, expired]) {
    const finding = check(state, totals);
    if (finding) return finding;
  }
  if (state.queue.partitions.length === 0) {
    const none = mayMissTopics ? "The queue reads no topic that you may see." : "The queue reads no topic yet.";
    return { tone: "neutral", state: none, next: "A topic appears when a worker asks for its records." };
  }
  const next = mayMissTopics ? "This holds for the topics that you may see." : "There is nothing to do.";
  return { tone: "good", state: "All records are done.", next };
}
