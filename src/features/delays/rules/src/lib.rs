//! Delayed records (design/writes.md). They wait in a shard, which is a partition of the compacted topic
//! `__delayed`, until its leader appends them to their own partition.
//!
//! ```text
//!   write ──► waiting record ──due──► delivery (which records, which producer epoch) ──appended──► tombstones
//!                   └─────────────────────────────── cancelled ──────────────────────────────────►
//! ```
//!
//! A [`Shard`] is built only from the batches of its log, when it is loaded and after each append.
#![forbid(unsafe_code)]

mod message_ids;
pub mod mirrored;
mod shard;
pub mod stored;
#[cfg(test)]
mod tests;
pub mod transfer;
mod waiting;

pub use message_ids::{ContentChecksum, IdDigest, IdStatus, RecentIds};
pub use shard::{MAX_SHARD_MEMORY, SequenceFault, Shard};
pub use waiting::Waiting;

use thalweg_types::partitioner::murmur2;
use thalweg_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Timestamp, TopicId};

/// The partition that records wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
}

/// Identifies a record in its shard. Records are delivered in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// When the record is due.
    pub due: Timestamp,
    /// Its offset in the shard.
    pub offset: Offset,
}

impl Place {
    /// Comes before all records.
    pub const FIRST: Place = Place { due: Timestamp(0), offset: Offset::ZERO };
}

/// Records that are being appended to their partition as one batch. It is stored before the batch is sent, so the
/// shard's next leader sends the same batch, which the partition recognises as a retry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// The producer id of the batch.
    pub producer_id: ProducerId,
    /// The epoch of the batch. Each delivery to a partition has a higher one, and begins with the sequence 0.
    pub producer_epoch: ProducerEpoch,
    /// The records, in their order.
    pub places: Vec<Place>,
}

/// The shard of a partition's records, among `shards`, which is above 0.
pub fn shard_of(topic: &str, partition: i32, shards: u32) -> i32 {
    let first = murmur2(topic.as_bytes()).cast_unsigned() % shards;
    ((first + partition.cast_unsigned() % shards) % shards).cast_signed()
}
