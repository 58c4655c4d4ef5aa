/** Sizes and rates. The brokers report counters, and a rate is the difference between two reports. */
import type { BrokerUsage, Usage } from "../gen/cluster_pb.js";
import { cluster } from "./api.js";
import { sum } from "./format.js";
import { type Loading, useLoad } from "./load.js";

/** The time between two reports, in milliseconds. */
const INTERVAL_MS = 2000;
/** The number of rates that a chart shows: five minutes. */
const KEPT = 150;

/** Traffic per second. It is not known while a broker does not answer. */
export interface Rates {
  at: number;
  recordsIn?: number;
  bytesIn?: number;
  recordsOut?: number;
  bytesOut?: number;
}

/** A topic, or all topics, on all brokers. */
export interface Figures {
  /** The size on the disks and in the object store. A record that is in both counts once. */
  totalBytes: number;
  logBytes: number;
  offsets: number;
  remoteBytes: number;
  uploadLagBytes: number;
  /** How long the oldest closed segment has waited for its upload. */
  uploadLagMs: number;
  /** The number of partitions that these sums count. */
  partitions: number;
  /** Oldest first. Empty until the second report. */
  rates: Rates[];
}

/** The last report. */
export interface Report {
  at: number;
  brokers: BrokerUsage[];
  /** By the topic's name. The sum of all topics has the empty name. */
  figures: Map<string, Figures>;
  /** The brokers that have not answered. Their partitions are missing in the figures. */
  silent: BrokerUsage[];
}

function find(broker: BrokerUsage | undefined, topic: string): Usage | undefined {
  return topic === "" ? broker?.total : broker?.topics.find((usage) => usage.topic === topic);
}

function figuresOf(topic: string, at: number, brokers: BrokerUsage[], last: Report | undefined): Figures {
  const rates = last?.figures.get(topic)?.rates.slice(1 - KEPT) ?? [];
  if (last && [...brokers, ...last.brokers].some((broker) => broker.error)) {
    rates.push({ at });
  } else if (last) {
    const rate = (counter: Exclude<keyof Rates, "at">): number =>
      sum(brokers, (broker) => {
        const earlier = last.brokers.find((one) => one.brokerId === broker.brokerId);
        const [now, before] = [find(broker, topic)?.[counter], find(earlier, topic)?.[counter]];
        // A counter begins again after a restart.
        return now !== undefined && before !== undefined && now > before ? now - before : 0;
      }) /
      ((at - last.at) / 1000);
    const [recordsIn, recordsOut] = [rate("recordsIn"), rate("recordsOut")];
    rates.push({ at, recordsIn, recordsOut, bytesIn: rate("bytesIn"), bytesOut: rate("bytesOut") });
  }
  const usages = brokers.flatMap((broker) => find(broker, topic) ?? []);
  return {
    totalBytes: sum(usages, (one) => one.totalBytes ?? 0n),
    logBytes: sum(usages, (one) => one.logBytes),
    offsets: sum(usages, (one) => one.offsets),
    remoteBytes: sum(usages, (one) => one.remoteBytes),
    uploadLagBytes: sum(usages, (one) => one.uploadLagBytes),
    uploadLagMs: Math.max(0, ...usages.map((one) => Number(one.uploadLagMs))),
    partitions: sum(usages, (one) => one.ledPartitions),
    rates,
  };
}

async function measure(names: string[], last: Report | undefined, signal: AbortSignal): Promise<Report> {
  const request = { topics: names.filter(Boolean), includeBrokers: names.includes("") };
  const { brokers } = await cluster.describeUsage(request, { signal });
  const at = Date.now();
  const silent = brokers.filter((broker) => broker.error);
  return { at, brokers, silent, figures: new Map(names.map((name) => [name, figuresOf(name, at, brokers, last)])) };
}

/** The sizes and rates of these topics. */
export function useTopicUsage(topics: string[]): Loading<Report | undefined> {
  const load = async ({ signal }: { signal: AbortSignal }, last: Report | undefined): Promise<Report | undefined> =>
    topics.length > 0 ? measure(topics, last, signal) : undefined;
  return useLoad<Report | undefined>(topics.join(), load, INTERVAL_MS);
}

/** Kept between views, so that the charts do not begin again. */
let lastOfCluster: Report | undefined;

/** The brokers' descriptions, and the sum of all topics. */
export function useClusterUsage(isAllowed: boolean): Loading<Report | undefined> {
  const load = async ({ signal }: { signal: AbortSignal }): Promise<Report | undefined> => {
    lastOfCluster = isAllowed ? await measure([""], lastOfCluster, signal) : undefined;
    return lastOfCluster;
  };
  return useLoad(`${isAllowed}`, load, INTERVAL_MS);
}
