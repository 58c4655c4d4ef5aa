/** The figures of a queue, and its state in one sentence. */
import type { DescribeQueueResponse, QueuePartition } from "../gen/queue_pb.js";
import { count, duration, plural, sum } from "./format.js";
import type { Finding } from "./health.js";

/** The setting that names the topic for copies of dead records. */
export const DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name";
/** The setting that stops deliveries. */
export const PAUSED = "share.paused";
/** The setting that delivers the records of a key one after the other. */
export const ORDER_BY_KEY = "share.order.by.key";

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

/** The queue's dead-letter topic. Empty if it has none. */
export function deadLetterTopic(queue: DescribeQueueResponse): string {
  return queue.settings.find((setting) => setting.name === DEAD_LETTER_TOPIC)?.value ?? "";
}

/** The most urgent finding about a queue. With `mayMissTopics`, the user may lack the right to see some of its topics. */
export function explainQueue(queue: DescribeQueueResponse, mayMissTopics: boolean): Finding {
  const { partitions, workers, isPaused } = queue;
  const { waiting, isPartial, locked, retrying, dead, oldestAgeMs } = totalsOf(partitions);
  const [troubled, ...others] = partitions.filter((one) => one.problem);
  if (troubled) {
    const state = `In partition ${troubled.partition} of ${troubled.topic}, ${troubled.problem}.`;
    const more = others.length > 0 ? plural(others.length, "other partition has", "other partitions have") : "";
    return {
      tone: "bad",
      state,
      next: more ? `${more} a problem too.` : "Repair the cause. The queue tries again by itself.",
    };
  }
  if (partitions.some((one) => one.logEndOffset === undefined)) {
    const state = "The number of waiting records is not known, because the leader of a partition does not answer.";
    return { tone: "bad", state, next: "The overview shows which brokers are down." };
  }
  if (isPaused) return { tone: "warning", state: "The queue is paused.", next: "“Resume” continues its deliveries." };
  if (partitions.length === 0) {
    const state = mayMissTopics ? "The queue reads no topic that you may see." : "The queue reads no topic yet.";
    return { tone: "neutral", state, next: "A topic appears when a worker asks for its records." };
  }
  const wait = plural(waiting, "record waits", "records wait");
  if (waiting > 0 && locked === 0 && workers.length === 0) {
    const next = "Start its workers. Workers that poll with Receive or over HTTP are not listed.";
    return { tone: "warning", state: `${wait}, and no worker is connected.`, next };
  }
  if (dead > 0) {
    const next = "“Dead records” shows the reasons. Repair the cause, and send the records back.";
    return { tone: "warning", state: `${plural(dead, "record is", "records are")} dead.`, next };
  }
  if (waiting + locked + retrying > 0) {
    const state = `${wait} for a worker, ${count(retrying)} for a retry, and ${plural(locked, "is", "are")} locked.`;
    return { tone: "neutral", state, next: oldestAgeMs ? `The oldest is ${duration(oldestAgeMs)} old.` : "" };
  }
  if (isPartial) return { tone: "neutral", state: "The queue looks for its start in a partition.", next: "" };
  const expired = sum(partitions, (one) => one.expiredTotal ?? 0n);
  if (expired > 0) {
    const state = `No record waits, but ${plural(expired, "record has", "records have")} expired unfinished.`;
    return { tone: "warning", state, next: "The topic's setting retention.queues makes retention wait for the queue." };
  }
  const next = mayMissTopics ? "This holds for the topics that you may see." : "There is nothing to do.";
  return { tone: "good", state: "All records are done.", next };
}
