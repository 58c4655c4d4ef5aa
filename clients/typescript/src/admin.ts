import { randomUUID } from "node:crypto";
import type { Connection } from "./connection.js";
import { asThalwegError, checkNames, fromField, hasCode, ThalwegError } from "./error.js";
import { AdminService, type DescribeTopicResult, type Topic as WireTopic } from "./gen/thalweg/v1/admin_pb.js";
import { ClusterService } from "./gen/thalweg/v1/cluster_pb.js";
import { sleep } from "./waiting.js";

/** The time between two lookups of a topic's number of partitions. */
export const METADATA_AGE_MS = 30_000;
/** A topic that was created through another broker can be unknown for a moment. */
const NEW_TOPIC_MS = 2_000;

/** Options of a new topic. The cluster has the defaults. */
export interface TopicOptions {
  partitions?: number;
  replicationFactor?: number;
  /** Settings such as "retention.ms". */
  configs?: Record<string, string>;
  /** Accepts a topic that exists already, and leaves it as it is. */
  existOk?: boolean;
}

/** The brokers of a partition, by their ids. */
export interface Partition {
  index: number;
  leader: number | null;
  replicas: number[];
  inSyncReplicas: number[];
}

/** The description of a topic. */
export interface Topic {
  name: string;
  /** Differs from the id of each earlier topic with this name. */
  id: string;
  partitions: Partition[];
  /** The settings that differ from their defaults. */
  configs: Record<string, string>;
}

/** Creates a topic. The request id lets the broker recognise a retry. */
export async function createTopic(connection: Connection, name: string, options: TopicOptions): Promise<void> {
  checkNames(options, "partitions", "replicationFactor", "configs", "existOk");
  const { existOk, ...settings } = options;
  try {
    await connection.call(AdminService.method.createTopics, {
      topics: [{ name, requestId: randomUUID(), ...settings }],
    });
  } catch (error) {
    if (!(existOk && hasCode(error, "TOPIC_ALREADY_EXISTS"))) throw error;
  }
}

/** Reads all pages of the list. */
export async function listTopics(connection: Connection): Promise<string[]> {
  const names: string[] = [];
  let pageToken = "";
  do {
    const page = await connection.call(AdminService.method.listTopics, { pageToken });
    names.push(...page.topics.map((topic) => topic.name));
    pageToken = page.nextPageToken;
  } while (pageToken);
  return names;
}

/** Describes a topic. */
export async function describeTopic(connection: Connection, name: string): Promise<Topic> {
  const topic = onlyTopic((await connection.call(AdminService.method.describeTopics, { names: [name] })).results);
  const partitions = topic.partitions.map((one) => ({
    index: one.partition,
    leader: one.leaderId >= 0 ? one.leaderId : null,
    replicas: one.replicas,
    inSyncReplicas: one.isr,
  }));
  return { name, id: topic.topicId, partitions, configs: topic.configs };
}

/** Deletes a topic. */
export async function deleteTopic(connection: Connection, name: string): Promise<void> {
  try {
    await connection.call(AdminService.method.deleteTopics, { names: [name] });
  } catch (error) {
    // An attempt without an answer may have deleted the topic.
    if (!(hasCode(error, "UNKNOWN_TOPIC") && asThalwegError(error).maybeWritten)) throw error;
  }
}

/** Returns what the broker knows about a topic. It needs no right to administer, and no controller. */
export async function metadata(connection: Connection, name: string, deadline?: number): Promise<WireTopic> {
  try {
    for (const patience = performance.now() + NEW_TOPIC_MS; ; await sleep(100)) {
      const { topics } = await connection.call(ClusterService.method.metadata, { topics: [name] }, deadline);
      if (!topics[0]?.error?.retriable || performance.now() > patience) return onlyTopic(topics);
    }
  } catch (error) {
    throw Object.assign(asThalwegError(error), { maybeWritten: false });
  }
}

function onlyTopic([result]: DescribeTopicResult[]): WireTopic {
  if (result?.topic) return result.topic;
  throw result?.error ? fromField(result.error) : new ThalwegError("INTERNAL", "the answer describes no topic");
}
