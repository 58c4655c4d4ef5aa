/** The rules for the findings about mirrors. They make no calls. */
import type { Topic } from "../gen/admin_pb.js";
import { type Problem, ProblemKind } from "../gen/cluster_pb.js";
import { type MirrorDescription, MirrorState, type MirrorTopic } from "../gen/mirror_pb.js";
import { duration, plural, sum } from "./format.js";
import type { Finding } from "./health.js";

/** A copy is late if it has lacked records of its source for longer. The alert has the same limit. */
export const LATE_COPY_MS = 60_000;
/** Group offsets are old if they were read at the source longer ago. The alert has the same limit. */
export const OLD_OFFSETS_MS = 300_000;
/** The topic setting that makes the source of a promoted mirror read-only: `CLUSTER/TOPIC-ID/MILLISECONDS`. */
const REPLACED_BY = "mirror.replaced.by";

/** The topics of a mirror that are still read-only. */
export function unpromotedTopics(mirror: MirrorDescription): MirrorTopic[] {
  return mirror.topics.filter((topic) => topic.state !== MirrorState.PROMOTED);
}

/** The lag of a mirror's unpromoted topics. */
export interface Lag {
  /** The sum of the known lags. */
  offsets: number;
  /** Whether the lag of a topic is unknown. */
  isPartial: boolean;
  /** The longest time since a topic had all records of the source. */
  ms?: number;
}

/** The lag of these topics together. */
export function lagOf(topics: MirrorTopic[]): Lag {
  const times = topics.flatMap(({ lagMs }) => (lagMs === undefined ? [] : [Number(lagMs)]));
  return {
    offsets: sum(topics, (topic) => topic.lag),
    isPartial: topics.some((topic) => topic.lag === undefined),
    ms: times.length > 0 ? times.reduce((one, other) => Math.max(one, other)) : undefined,
  };
}

/** The findings about a mirror's progress, the most urgent first. They leave out what the brokers report as problems. */
export function progressFindings(mirror: MirrorDescription): Finding[] {
  const findings: Finding[] = [];
  const inState = (state: MirrorState): MirrorTopic[] => mirror.topics.filter((topic) => topic.state === state);
  const promoting = inState(MirrorState.PROMOTING).length;
  if (promoting > 0) {
    const state = `The promotion of ${plural(promoting, "topic")} is not complete.`;
    findings.push({ tone: "warning", state, next: "If no promotion runs now, repeat its command." });
  }
  const { ms = 0 } = lagOf(inState(MirrorState.MIRRORING));
  if (ms > LATE_COPY_MS) {
    const state = `The copy is ${duration(ms)} behind its source.`;
    findings.push({ tone: "warning", state, next: "A failover now would lose the records of that time." });
  }
  const { offsetsAgeMs = 0n } = mirror;
  if (mirror.state === MirrorState.MIRRORING && unpromotedTopics(mirror).length > 0 && offsetsAgeMs > OLD_OFFSETS_MS) {
    const state = `The group offsets were read ${duration(offsetsAgeMs)} ago.`;
    findings.push({ tone: "warning", state, next: "After a failover, groups would read records again." });
  }
  if (mirror.state === MirrorState.PAUSED) {
    const next = `Its topics stay read-only. To continue, run: thalweg mirror resume ${mirror.name}`;
    findings.push({ tone: "neutral", state: "The mirror is paused.", next });
  }
  return findings;
}

/** The name of the mirror that a broker's problem is about. The subject is the name, a space and a number. */
export function mirrorOfProblem({ kind, subject }: Problem): string | undefined {
  return kind === ProblemKind.MIRROR ? subject.split(" ")[0] : undefined;
}

/** The mirror of each topic that is read-only because it is copied, by the topic's name. */
export function mirrorsByTopic(mirrors: MirrorDescription[]): Map<string, string> {
  return new Map(mirrors.flatMap((mirror) => unpromotedTopics(mirror).map((topic) => [topic.name, mirror.name])));
}

/** Why a topic is read-only, if it is. `mirror` names the mirror that copies it. */
export function readOnlyFinding(topic: Topic, mirror: string | undefined): Finding | undefined {
  if (mirror !== undefined) {
    const state = `This topic is read-only, because the mirror ${mirror} copies it.`;
    return { tone: "neutral", state, next: "Write to the source, or promote the mirror." };
  }
  const successor = topic.configs[REPLACED_BY];
  if (!successor) return undefined;
  const cluster = successor.split("/").slice(0, -2).join("/");
  const state = `This topic is read-only, because its mirror in cluster ${cluster} has replaced it.`;
  return { tone: "neutral", state, next: "Write to that cluster." };
}
