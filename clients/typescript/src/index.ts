/** The Node.js client of Thalweg. Begin with {@link Client}. */

export type { Partition, Topic, TopicOptions } from "./admin.js";
export { Client } from "./client.js";
export type { ClientOptions, Logger } from "./connection.js";
export type { Consumer, RunOptions } from "./consumer.js";
export { ThalwegError } from "./error.js";
export { partitionForKey } from "./partitioner.js";
export type { Producer } from "./producer.js";
export type { ReadOptions } from "./reader.js";
export type { ConsumerRecord, Data, Header, Message, Position } from "./record.js";
export type { ProducerOptions } from "./sender.js";
export type { ConsumerOptions } from "./subscription.js";
export type { Transaction, TransactionalProducer, TransactionOptions } from "./transaction.js";
