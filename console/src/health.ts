/** The state of the cluster in one sentence. */
import { type DescribeClusterResponse, ProblemKind } from "../gen/cluster_pb.js";
import { fullSentence, plural } from "./format.js";

/** How good something is. It chooses a colour and an icon. */
export type Tone = "good" | "warning" | "bad" | "neutral";

/** What is the case, and what to do about it. */
export interface Finding {
  tone: Tone;
  state: string;
  next: string;
}

/** `Broker 3 is`, `Brokers 2, 3 are` */
function subject(kind: string, members: { id: number | bigint }[]): string {
  const ids = members.map((member) => member.id).join(", ");
  return members.length === 1 ? `${kind} ${ids} is` : `${kind}s ${ids} are`;
}

/** The most urgent finding about the servers, partitions and mirrors. `undefined` if they have no problem. */
export function assess(cluster: DescribeClusterResponse): Finding | undefined {
  const down = cluster.brokers.filter((broker) => broker.fenced);
  const downAnd = (effect: string): string =>
    down.length > 0 ? `${subject("Broker", down)} down, and ${effect}` : effect;
  const start = "Start it again, or drain it to move its replicas to other brokers.";
  const silent = cluster.controllers.filter((controller) => controller.silent);
  const { offlinePartitions: offline, underReplicatedPartitions: short, problems, groupsWait } = cluster;
  if (cluster.controllerLeaderId === 0n) {
    const state = "The controllers have no leader, so topics cannot change and no new leader can be elected.";
    return { tone: "bad", state, next: "Start a majority of the controllers." };
  }
  if (offline > 0) {
    const state = downAnd(`${plural(offline, "partition is", "partitions are")} offline.`);
    return { tone: "bad", state, next: "Start the brokers that hold them. Until then nobody can write or read there." };
  }
  const ofBroker = problems.find((problem) => problem.kind !== ProblemKind.MIRROR);
  if (ofBroker) {
    const { brokerId, message, remedy } = ofBroker;
    return {
      tone: "bad",
      state: `Broker ${brokerId}: ${message}`,
      next: remedy || "The cluster repairs this by itself.",
    };
  }
  const [obstacle] = cluster.balancerObstacles;
  // A broker that is down comes first, because it is often the cause.
  if (obstacle && down.length === 0) {
    return { tone: "warning", state: "The balancer is stalled.", next: fullSentence(obstacle.message) };
  }
  if (short > 0) {
    const state = downAnd(`${plural(short, "partition is", "partitions are")} under-replicated.`);
    return { tone: "warning", state, next: down.length > 0 ? start : "Wait until the replicas have caught up." };
  }
  if (down.length > 0) return { tone: "warning", state: `${subject("Broker", down)} down.`, next: start };
  if (silent.length > 0) {
    return {
      tone: "warning",
      state: `${subject("Controller", silent)} silent.`,
      next: "Start it again, or replace it.",
    };
  }
  if (cluster.coordinators.length > 0 && cluster.coordinators.every((coordinator) => coordinator.fenced)) {
    return {
      tone: "bad",
      state: "No coordinator runs, so groups and transactions wait.",
      next: "Start a coordinator.",
    };
  }
  if (groupsWait) {
    const state = `Groups need ${plural(groupsWait.neededBrokers, "broker")}, and there are fewer.`;
    return { tone: "warning", state, next: "Start more brokers." };
  }
  // Last, because a mirror's warning stays until it is cleared, and must not hide a stopped server.
  const ofMirror = problems.find((problem) => problem.kind === ProblemKind.MIRROR);
  return ofMirror && { tone: "warning", state: fullSentence(ofMirror.message), next: ofMirror.remedy };
}
