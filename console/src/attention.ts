/** The rules for the overview's list "Needs attention", and for its first line. They make no calls. */
import type { BrokerUsage, DurabilityWarning } from "../gen/cluster_pb.js";
import type { TopicDelays } from "../gen/delay_pb.js";
import { bytes, duration, fullSentence, plural, sum } from "./format.js";
import type { Finding, Tone } from "./health.js";
import { href } from "./route.js";

/** A delayed record is late if it has been due for longer. The alert has the same limit. */
export const LATE_DELIVERY_MS = 60_000;
/** An upload is late if a closed segment has waited for longer. The alert has the same limit. */
export const LATE_UPLOAD_MS = 900_000;

/** One entry of the list. */
export interface Concern extends Finding {
  /** The affected queue, group, mirror or topics, each with a link to the view that has the details. */
  places: { name: string; link: string }[];
  /** The kind of the places, such as "Queue". */
  kind: string;
}

/** The result of some checks. */
export interface Checked {
  concerns: Concern[];
  /** The checks that have failed, each with its reason. */
  gaps: Finding[];
}

/** The results of all checks so far. */
export interface Survey extends Checked {
  /** Whether each check has run to its end at least once. */
  isComplete: boolean;
}

/** A finding about one queue, group, topic or mirror. */
export function concern(
  kind: "Queue" | "Group" | "Topic" | "Mirror",
  name: string,
  finding: Finding,
  tab?: string,
): Concern {
  const link = href([`${kind.toLowerCase()}s`, name], { tab });
  return { ...finding, kind, places: [{ name, link }] };
}

/** Says that something could not be checked. */
export function gap(subject: string, reason: string): Finding {
  return { tone: "warning", state: `${subject} could not be checked.`, next: fullSentence(reason) };
}

/** The late and the undeliverable delayed records of a topic. */
export function delayConcerns({ topic, latenessMs, undeliverableRecords }: TopicDelays): Concern[] {
  const findings: Finding[] = [];
  if (latenessMs > LATE_DELIVERY_MS) {
    const state = `Delayed records are up to ${duration(latenessMs)} late.`;
    findings.push({ tone: "warning", state, next: "Check that the topic's partitions accept writes." });
  }
  if (undeliverableRecords > 0n) {
    const state = `${plural(undeliverableRecords, "delayed record is", "delayed records are")} undeliverable.`;
    findings.push({ tone: "warning", state, next: "The topic was deleted. Restore it, or cancel the records." });
  }
  return findings.map((finding) => concern("Topic", topic, finding, "delayed"));
}

/** The topics whose uploads to the object store are late on any broker. */
export function uploadConcerns(brokers: BrokerUsage[]): Concern[] {
  const usages = brokers.flatMap((broker) => broker.topics);
  const late = new Set(usages.filter((usage) => usage.uploadLagMs > LATE_UPLOAD_MS).map((usage) => usage.topic));
  return [...late].sort().map((topic) => {
    const parts = usages.filter((usage) => usage.topic === topic);
    const lag = duration(Math.max(...parts.map((usage) => Number(usage.uploadLagMs))));
    const size = bytes(sum(parts, (usage) => usage.uploadLagBytes));
    return concern("Topic", topic, {
      tone: "warning",
      state: `Uploads are ${lag} behind, with ${size} only on the disks.`,
      next: "Check the object store, open transactions, and the setting remote.log.copy.disable.",
    });
  });
}

/** The topics that can lose acknowledged records for the same reason. */
export function durabilityConcern({ topics, topicCount, message, remedy }: DurabilityWarning): Concern {
  const unnamed = topicCount - topics.length;
  const kind = topicCount === 1 ? "Topic" : "Topics";
  return {
    tone: "warning",
    state: fullSentence(message),
    next: fullSentence(remedy),
    kind: unnamed > 0 ? `and ${plural(unnamed, "more topic")}` : kind,
    places: topics.map((name) => ({ name, link: href(["topics", name], { tab: "partitions" }) })),
  };
}

/** A text that differs between the entries of the list. It has no figures, so a link keeps the focus when they change. */
export function keyOfConcern({ places, state }: Concern): string {
  return `${places[0]?.link} ${state.replace(/[\d,.]+/g, "")}`;
}

const URGENCY: Tone[] = ["bad", "warning", "neutral", "good"];

/** Joins results, the most urgent concern first. It keeps one reason for each kind of gap. */
export function joinChecked(results: Checked[]): Checked {
  const concerns = new Map(results.flatMap((result) => result.concerns).map((one) => [keyOfConcern(one), one]));
  const gaps = new Map(results.flatMap((result) => result.gaps).map((one) => [one.state, one]));
  return {
    concerns: [...concerns.values()].sort((one, other) => URGENCY.indexOf(one.tone) - URGENCY.indexOf(other.tone)),
    gaps: [...gaps.values()],
  };
}

/** How much the user may see: everything, the cluster's problems and some resources, or only some resources. */
export type Sight = "everything" | "cluster" | "resources";

/** The first line for a cluster whose servers have no problem. It is only good if every check has succeeded. */
export function summarize({ concerns, gaps, isComplete }: Survey, sight: Sight): Finding {
  const running = "All brokers run, and all replicas are in sync.";
  const urgent = concerns.filter(({ tone }) => tone !== "neutral");
  if (urgent[0]) {
    const bound = isComplete && gaps.length === 0 ? "" : "At least ";
    const state = `${bound}${plural(urgent.length, "item needs", "items need")} attention.`;
    return { tone: urgent[0].tone, state, next: running };
  }
  if (gaps.length > 0) return { tone: "warning", state: "Some checks have failed.", next: "The console tries again." };
  if (!isComplete) return { tone: "neutral", state: running, next: "Checking queues, groups and topics…" };
  const limited = "Nothing that you may see needs attention.";
  if (sight === "resources") return { tone: "neutral", state: running, next: limited };
  const state = "The cluster is healthy: all brokers run, and all replicas are in sync.";
  if (concerns.length > 0) return { tone: "neutral", state, next: "See the notes below." };
  return { tone: "good", state, next: sight === "everything" ? "There is nothing to do." : limited };
}
