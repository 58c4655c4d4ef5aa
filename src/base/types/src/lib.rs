//! The types that all of Thalweg shares: ids, record batches, errors, settings and limits. The crate only contains
//! values and pure functions. Time and randomness are passed in as arguments, so that the same code runs in a service,
//! in a test and in a deterministic simulation.
#![forbid(unsafe_code)]

pub mod access;
pub mod backoff;
pub mod batch;
pub mod compression;
pub mod config;
pub mod crc32c;
pub mod delay;
mod endpoint;
pub mod error;
pub mod feature_level;
pub mod follower_reads;
pub mod group;
pub mod ids;
pub mod internal_topics;
pub mod limits;
pub mod message_id;
pub mod msgpack;
pub mod partitioner;
pub mod pattern;
pub mod planted;
pub mod queue;
pub mod replication;
pub mod retention;
pub mod shard;
pub mod stored_read;
pub mod successor;
pub mod tier;
pub mod time;
pub mod topic_changes;
pub mod transaction;
pub mod units;
pub mod wildcard;

pub use endpoint::{Endpoint, EndpointError};
pub use error::{ErrorCode, Refusal, Retriable};
pub use ids::{
    BrokerEpoch, BrokerId, ClusterId, CoordinatorEpoch, CoordinatorId, LeaderEpoch, LeaseEpoch,
    MetadataVersion, NodeId, Offset, PartitionEpoch, PartitionId, ProducerEpoch, ProducerId, Sequence,
    TopicId, TopicIdPartition, TopicName, TopicNameError, TopicPartition,
};
pub use time::{Clock, Moment, Timestamp};
