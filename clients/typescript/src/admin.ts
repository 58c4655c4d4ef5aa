import { randomUUID } from "node:crypto";
import { types } from "node:util";
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { Connection, Control } from "./connection.js";
import { asThalwegError, fromField, hasCode, ThalwegError } from "./error.js";
import { AdminService, type DescribeTopicResult, type Topic as WireTopic } from "./gen/thalweg/v1/admin_pb.js";
import { ClusterService, type MetadataResponse } from "./gen/thalweg/v1/cluster_pb.js";
import { OffsetSpec } from "./gen/thalweg/v1/consumer_pb.js";
import { type GroupDescription, GroupService } from "./gen/thalweg/v1/group_pb.js";
import { parse, toNumber } from "./options.js";
import { checkTime, type TopicPartition } from "./record.js";
import { changes, type Setting } from "./settings.js";
import { now, sleep } from "./waiting.js";

/** The time between two lookups of a topic's number of partitions, for readers and for records without a key. */
export const METADATA_AGE_MS = 30_000;
/** A topic that was created through another broker can be unknown for a moment. */
const NEW_TOPIC_MS = 2_000;
/** How long to look for a broker with current metadata. It is a small part of a producer's lease. */
const OTHER_BROKERS_MS = 500;

/** Options of a new topic. The cluster has the defaults. */
export interface TopicOptions {
  partitions?: number;
  replicationFactor?: number;
  /** Settings such as "retention.ms". */
  configs?: Record<string, Setting>;
  /** Accepts a topic that exists already, and leaves it as it is. */
  existOk?: boolean;
}

/** Options of `growTopic`. */
export interface GrowOptions {
  /** Adds the partitions although records may depend on their key's partition. */
  force?: boolean;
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

/** How far a group has read one partition. A number that is not known is null. */
export interface PartitionLag extends TopicPartition {
  /** The next offset to read. */
  committed: number | null;
  end: number | null;
  lag: number | null;
}

/** A place in each partition: one of its ends, an offset or a time. */
export type Start = "earliest" | "latest" | number | Date;

/** Checks a start. An offset may come as text. */
export function parseStart(start: Start): Start {
  const parsed = typeof start === "string" && /^\d+$/.test(start) ? Number(start) : start;
  if (types.isDate(parsed)) checkTime("the start", parsed.getTime());
  if (
    parsed === "earliest" ||
    parsed === "latest" ||
    Number.isInteger(types.isDate(parsed) ? parsed.getTime() : parsed)
  )
    return parsed;
  throw new TypeError(`a start must be "earliest", "latest", an offset or a Date, not ${start}`);
}

/** Makes a call. It waits only a moment for a topic that is unknown. */
export function call<Input extends DescMessage, Output extends DescMessage>(
  connection: Connection,
  method: DescMethodUnary<Input, Output>,
  request: MessageInitShape<Input>,
): Promise<MessageShape<Output>> {
  const patience = now() + NEW_TOPIC_MS;
  const onRetry = (cause: ThalwegError): void => {
    if (cause.code === "UNKNOWN_TOPIC" && now() > patience) throw cause;
  };
  return connection.call(method, request, undefined, { onRetry });
}

/** Creates a topic. The request id lets the broker recognise a retry. */
export async function createTopic(connection: Connection, name: string, options: TopicOptions): Promise<void> {
  const {
    existOk,
    configs = {},
    ...sizes
  } = parse(options, {
    partitions: "number",
    replicationFactor: "number",
    configs: "any",
    existOk: "boolean",
  });
  try {
    await call(connection, AdminService.method.createTopics, {
      topics: [{ name, requestId: randomUUID(), configs: changes(configs).set, ...sizes }],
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
    const page = await call(connection, AdminService.method.listTopics, { pageToken });
    names.push(...page.topics.map((topic) => topic.name));
    pageToken = page.nextPageToken;
  } while (pageToken);
  return names;
}

/** Describes a topic. */
export async function describeTopic(connection: Connection, name: string): Promise<Topic> {
  const topic = onlyTopic((await call(connection, AdminService.method.describeTopics, { names: [name] })).results);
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
    await call(connection, AdminService.method.deleteTopics, { names: [name] });
  } catch (error) {
    // An attempt without an answer may have deleted the topic.
    if (!(hasCode(error, "UNKNOWN_TOPIC") && asThalwegError(error).maybeWritten)) throw error;
  }
}

/** Raises the number of partitions. */
export async function growTopic(
  connection: Connection,
  topic: string,
  partitions: number,
  options: GrowOptions,
): Promise<void> {
  const { force } = parse(options, { force: "boolean" });
  const totalPartitions = toNumber("partitions", partitions);
  try {
    await call(connection, AdminService.method.createPartitions, { topic, totalPartitions, force });
  } catch (error) {
    if (!hasCode(error, "INVALID_PARTITIONS")) throw error;
    if ((await describeTopic(connection, topic)).partitions.length !== totalPartitions) throw error;
  }
}

/** Reads all settings of a topic. */
export async function topicConfigs(connection: Connection, topic: string): Promise<Record<string, string>> {
  const { configs } = await call(connection, AdminService.method.describeConfigs, { topic });
  return Object.fromEntries(configs.map(({ name, value }) => [name, value]));
}

/** Changes settings of a topic. */
export async function configureTopic(
  connection: Connection,
  topic: string,
  configs: Record<string, Setting | null>,
): Promise<void> {
  await call(connection, AdminService.method.alterConfigs, { topic, ...changes(configs) });
}

/** Converts a number that may not be known. */
export function known(value: bigint | undefined): number | null {
  return value === undefined ? null : Number(value);
}

/** Describes a group. */
export async function describeGroup(connection: Connection, group: string): Promise<GroupDescription | undefined> {
  const [result] = (await call(connection, GroupService.method.describeGroups, { groupIds: [group] })).groups;
  if (result?.error) throw fromField(result.error);
  return result?.group;
}

/** Describes the partitions of a group. */
export async function groupLag(connection: Connection, group: string): Promise<PartitionLag[]> {
  const described = await describeGroup(connection, group);
  return (described?.partitions ?? []).map(({ topic, partition, committedOffset, logEndOffset, lag }) => ({
    topic,
    partition,
    committed: known(committedOffset),
    end: known(logEndOffset),
    lag: known(lag),
  }));
}

/** Moves the committed offsets of a group. */
export async function resetGroup(
  connection: Connection,
  groupId: string,
  topic: string,
  start: Start,
  partitions?: readonly number[],
): Promise<void> {
  if (partitions?.length === 0) throw new RangeError("partitions is empty; omit it to reset all partitions");
  const target = parseStart(start);
  const position =
    typeof target === "object"
      ? { spec: OffsetSpec.TIMESTAMP, timestampMs: BigInt(target.getTime()) }
      : { spec: target === "latest" ? OffsetSpec.LATEST : OffsetSpec.EARLIEST };
  const topics = [{ topic, partitions: partitions?.map((one) => toNumber("a partition", one)) }];
  const to =
    typeof target === "number"
      ? { case: "offset" as const, value: BigInt(target) }
      : { case: "position" as const, value: position };
  if (to.case === "offset") {
    // With an offset after the end of a partition, the group would skip all records that it has not read.
    const trial = await call(connection, GroupService.method.resetOffsets, { groupId, topics, to, dryRun: true });
    const short = trial.results.find(({ error, after }) => !error && after < to.value);
    if (short) {
      const text = `${topic}-${short.partition} ends at ${short.after}, before ${target}; for a time, give a Date`;
      throw new ThalwegError("OFFSET_OUT_OF_RANGE", text);
    }
  }
  const { results } = await call(connection, GroupService.method.resetOffsets, { groupId, topics, to });
  for (const { error } of results) if (error) throw fromField(error);
}

/** Returns what the broker knows about a topic. It needs no right to administer, and no controller. */
export async function metadata(
  connection: Connection,
  name: string,
  deadline?: number,
  control?: Control,
): Promise<WireTopic> {
  try {
    for (const patience = now() + NEW_TOPIC_MS; ; await sleep(100)) {
      const answer = await connection.call(ClusterService.method.metadata, { topics: [name] }, deadline, control);
      const { topics } = answer.maybeOutdated ? await bestMetadata(connection, name, answer) : answer;
      if (!topics[0]?.error?.retriable || now() > patience) return onlyTopic(topics);
    }
  } catch (error) {
    throw Object.assign(asThalwegError(error), { maybeWritten: false });
  }
}

/**
 * Asks the other addresses after an answer that may be outdated, and moves to the one with the best answer. The first
 * answer stands if none is better, because an outage of the controllers must not stop writes.
 */
async function bestMetadata(connection: Connection, name: string, first: MetadataResponse): Promise<MetadataResponse> {
  const deadline = now() + OTHER_BROKERS_MS;
  const answers = await connection.askOthers(name, deadline);
  let best = first;
  for (const [address, answer] of answers) {
    if (answer.maybeOutdated === best.maybeOutdated ? answer.version > best.version : best.maybeOutdated) {
      best = answer;
      connection.moveTo(address);
    }
  }
  return best;
}

function onlyTopic([result]: DescribeTopicResult[]): WireTopic {
  if (result?.topic) return result.topic;
  throw result?.error ? fromField(result.error) : new ThalwegError("INTERNAL", "the answer describes no topic");
}
