// Manages the filters of queues and groups.

import { call, describeGroup } from "./admin.js";
import type { Connection } from "./connection.js";
import { GroupService } from "./gen/thalweg/v1/group_pb.js";
import { QueueService } from "./gen/thalweg/v1/queue_pb.js";
import type { TopicPartition } from "./record.js";

/** The offset from which a new filter applies in one partition. */
export interface FilterStart extends TopicPartition {
  offset: number;
}

/** Changes the filter of a queue. */
export async function setQueueFilter(
  connection: Connection,
  groupId: string,
  filter: string | null,
): Promise<FilterStart[]> {
  const set = { "share.filter": toText(filter) };
  return (await call(connection, QueueService.method.configureQueue, { groupId, set })).filterStarts.map(toStart);
}

/** Changes the filter of a group. */
export async function setGroupFilter(
  connection: Connection,
  groupId: string,
  filter: string | null,
): Promise<FilterStart[]> {
  const request = { groupId, filter: toText(filter) };
  return (await call(connection, GroupService.method.configureGroup, request)).offsets.map(toStart);
}

/** Reads the filter of a group. */
export async function groupFilter(connection: Connection, group: string): Promise<string | null> {
  return (await describeGroup(connection, group))?.filter || null;
}

/** Refuses `undefined`, so that a missing variable does not remove a filter. */
function toText(filter: string | null): string {
  if (filter !== null && typeof filter !== "string") {
    throw new TypeError(`a filter must be text or null, not ${filter}`);
  }
  return filter ?? "";
}

function toStart({ topic, partition, offset }: TopicPartition & { offset: bigint }): FilterStart {
  return { topic, partition, offset: Number(offset) };
}
