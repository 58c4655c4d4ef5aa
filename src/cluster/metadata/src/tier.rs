//! The commands about the records of a partition in the object store (design/tiering.md).

use super::command::{BrokerRef, CreateTopic};
use serde::{Deserialize, Serialize};
use thalweg_types::tier::{ManifestId, TierState};
use thalweg_types::{LeaderEpoch, MetadataVersion, Offset, PartitionId, TopicId, TopicPartition};

/// See [`Command::Tier`](super::Command::Tier).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum TierChange {
    /// Moves the start of a partition. The store need not be reachable for that.
    RaiseStart {
        /// The leader.
        by: PartitionLeader,
        /// The new start. A lower one than before changes nothing.
        start: Offset,
    },
    /// Lets a manifest count. Repeating the command succeeds.
    Commit {
        /// The leader.
        by: PartitionLeader,
        /// The manifest that counts now.
        replaces: Option<ManifestId>,
        /// The new state.
        state: TierState,
    },
    /// Creates a topic whose partitions have records in the store already.
    Restore {
        /// The topic.
        topic: CreateTopic,
        /// The state of each partition.
        partitions: Vec<TierState>,
    },
    /// The objects of a deleted topic are deleted.
    Purged(TopicId),
    /// The groups of a restored topic have their offsets, and may start.
    OffsetsRestored(TopicId),
    /// The groups of topics have got saved offsets in place of lost ones.
    OffsetsRecovered {
        /// The topics.
        topics: Vec<TopicId>,
        /// The last loss that the broker knew. After a later one, the groups still wait.
        lost_at: MetadataVersion,
    },
    /// A replica is about to give up damaged records of a shard, whose saved state must then be restored.
    RecordsDropped(TopicPartition),
}

/// The leader of a partition in one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLeader {
    /// The broker.
    pub broker: BrokerRef,
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The epoch in which the broker leads.
    pub leader_epoch: LeaderEpoch,
}
