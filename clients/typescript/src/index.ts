/**
 * The Node.js client of Thalweg. Begin with {@link Client}.
 *
 * @module thalweg
 */

export type { GrowOptions, Partition, PartitionLag, Start, Topic, TopicOptions } from "./admin.js";
export type { Bookmark } from "./bookmark.js";
export { Client } from "./client.js";
export type { ClientOptions, Logger } from "./connection.js";
export type { Consumer } from "./consumer.js";
export type { DeadRecord, ListDeadOptions, RecordPlace, Redrive, RedriveOptions } from "./dead-records.js";
export type { Cancellation, DelayedRecord, Due, ListDelayedOptions, Rescheduling } from "./delays.js";
export type { Duration, DurationFields } from "./duration.js";
export { OffsetConflict, PermanentError, Reject, Retry, Snooze, ThalwegError } from "./error.js";
export type { FilterStart } from "./filters.js";
export type { PartitionsCallback } from "./member.js";
export { partitionForKey } from "./partitioner.js";
export type { DeliveryCallback, Producer, SendAllOptions } from "./producer.js";
export type { Queue, QueuePartition, QueueTenant } from "./queues.js";
export type { ReadOptions } from "./reader.js";
export type { ConsumerRecord, Data, Header, Job, Message, Position, TopicPartition } from "./record.js";
export type { BatchOptions, RunOptions } from "./run.js";
export type { Schema, SchemaReference } from "./schemas.js";
export type { ProducerOptions } from "./sender.js";
export type { Setting } from "./settings.js";
export type { Requests, Stub, StubMethod } from "./stubs.js";
export type { ConsumerOptions, Health } from "./subscription.js";
export type { Table, TableOptions } from "./table.js";
export type { Change } from "./table-copy.js";
export type { Transaction, TransactionalProducer, TransactionOptions } from "./transaction.js";
export type { WaitOptions } from "./waiting.js";
export type { Worker, WorkerOptions, WorkOptions } from "./worker.js";
