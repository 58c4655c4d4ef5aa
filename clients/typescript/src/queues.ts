// Configures, pauses and describes queues.

import { call, known } from "./admin.js";
import type { Connection } from "./connection.js";
import { QueueService } from "./gen/thalweg/v1/queue_pb.js";
import type { TopicPartition } from "./record.js";
import { changes, type Setting } from "./settings.js";

/** The records of a queue in one partition, counted by their state. */
export interface QueuePartition extends TopicPartition {
  waiting: number;
  locked: number;
  retrying: number;
  dead: number;
  /** The age of the first record that is neither accepted nor dead. */
  oldestAgeMs: number | null;
  /** The reason why records are not delivered, or not copied to the dead-letter topic. */
  problem: string | null;
  /** The number of jobs that have died. */
  deadTotal: number;
  /** The number of accepted jobs. */
  acceptedTotal: number | null;
  /** The number of failed deliveries that were followed by a retry. */
  retriedTotal: number | null;
  /** The number of jobs that were deleted from their topic before they were done. */
  expiredTotal: number | null;
  /** Whether more records may wait than `waiting` says, for example because the leader does not answer. */
  isPartial: boolean;
  /** The number of records that the queue's filter has skipped. */
  skippedTotal: number | null;
  /** The rank of the topic: 1 is the highest. It is 0 if the queue has no priorities. */
  priority: number;
  /** Whether the filter and fairness do not see all waiting records yet. */
  isLookaheadFull: boolean;
}

/** The unfinished jobs of one tenant of a fair queue. */
export interface QueueTenant {
  /** The first 256 bytes of the key or header. It is null if the jobs have none, or if it could not be read in time. */
  name: Buffer | null;
  /** Whether the jobs name no tenant. */
  isUnnamed: boolean;
  waiting: number;
  locked: number;
  retrying: number;
}

/** The description of a queue. */
export interface Queue {
  group: string;
  /** The number of connected workers. */
  workers: number;
  partitions: QueuePartition[];
  /** All settings, also those that have their defaults. */
  settings: Record<string, string>;
  isPaused: boolean;
  /** The number of waiting and running jobs, for autoscalers. It is null if it is not known. */
  backlog: number | null;
  /** The 10 largest tenants of a fair queue, largest first. It is empty unless the caller may read all its topics. */
  tenants: QueueTenant[];
}

/** Changes settings of a queue. */
export async function configureQueue(
  connection: Connection,
  groupId: string,
  settings: Record<string, Setting | null>,
): Promise<void> {
  await call(connection, QueueService.method.configureQueue, { groupId, ...changes(settings) });
}

/** Describes a queue. */
export async function describeQueue(connection: Connection, group: string): Promise<Queue> {
  const queue = await call(connection, QueueService.method.describeQueue, { groupId: group, withTenants: true });
  const partitions = queue.partitions.map((one) => ({
    topic: one.topic,
    partition: one.partition,
    waiting: Number(one.waiting),
    locked: Number(one.locked),
    retrying: Number(one.retrying),
    dead: Number(one.dead),
    oldestAgeMs: known(one.oldestAgeMs),
    problem: one.problem || null,
    deadTotal: Number(one.deadTotal),
    acceptedTotal: known(one.acceptedTotal),
    retriedTotal: known(one.retriedTotal),
    expiredTotal: known(one.expiredTotal),
    isPartial: one.startOffset === undefined || one.logEndOffset === undefined,
    skippedTotal: known(one.skippedTotal),
    priority: one.priority,
    isLookaheadFull: one.isLookaheadFull,
  }));
  const tenants = queue.tenants.map((one) => ({
    name: one.name ? Buffer.from(one.name) : null,
    isUnnamed: one.isUnnamed,
    waiting: Number(one.waiting),
    locked: Number(one.locked),
    retrying: Number(one.retrying),
  }));
  const settings = Object.fromEntries(queue.settings.map(({ name, value }) => [name, value]));
  return {
    group,
    workers: queue.workers.length,
    partitions,
    settings,
    isPaused: queue.isPaused,
    backlog: known(queue.backlog),
    tenants,
  };
}

/** Pauses or resumes a queue. It looks the queue up first, because a misspelled id would create a new queue. */
export async function setPaused(connection: Connection, groupId: string, isPaused: boolean): Promise<void> {
  await call(connection, QueueService.method.describeQueue, { groupId, settingsOnly: true });
  await configureQueue(connection, groupId, { "share.paused": isPaused ? "true" : null });
}
