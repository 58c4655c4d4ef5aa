//! The domain model of Thalweg: ids, record batches, errors, topic configuration, cluster metadata,
//! consumer groups, queues, delayed records, transactions and access rules. The crate only contains values and pure functions. Time
//! and randomness are passed in as arguments, so that the same code runs in a service, in a test and in a
//! deterministic simulation.
#![forbid(unsafe_code)]

pub mod access;
pub mod backoff;
pub mod batch;
pub mod compression;
pub mod config;
pub mod crc32c;
pub mod delay;
pub mod error;
pub mod follower_reads;
pub mod group;
pub mod ids;
pub mod message_id;
pub mod metadata;
pub mod msgpack;
pub mod partitioner;
pub mod pattern;
pub mod planted;
pub mod queue;
pub mod replication;
pub mod stored_read;
pub mod time;
pub mod topic_changes;
pub mod transaction;
pub mod units;

pub use error::{ErrorCode, Retriable};
pub use ids::{
    BrokerEpoch, BrokerId, ClusterId, CoordinatorEpoch, CoordinatorId, LeaderEpoch, LeaseEpoch,
    MetadataVersion, NodeId, Offset, PartitionEpoch, PartitionId, ProducerEpoch, ProducerId, Sequence,
    TopicId, TopicName, TopicNameError, TopicPartition,
};
pub use time::{Clock, Moment, Timestamp};
