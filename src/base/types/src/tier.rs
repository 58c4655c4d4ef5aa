//! The metadata about the records of a partition in the object store (ADR 49).

use super::command::{BrokerRef, CreateTopic};
use crate::{LeaderEpoch, MetadataVersion, Offset, PartitionId, TopicId, TopicPartition};
use serde::{Deserialize, Serialize};

/// Names one manifest: the list of a partition's segments in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ManifestId {
    /// Higher than the number of the manifest before it. The first one is 1.
    pub number: u64,
    /// The epoch of the leader that has written it.
    pub leader_epoch: LeaderEpoch,
    /// A random number. Take a new one for each attempt.
    pub attempt: u64,
}

/// The committed part of a partition in the store. Each leader's log reaches at least to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierState {
    /// The partition's first offset. It never falls, and can be above the start of the manifest.
    pub start: Offset,
    /// The offset after the last uploaded record. Not below `start`.
    pub end: Offset,
    /// The manifest. `None` before the first one.
    pub manifest: Option<ManifestId>,
    /// The size of the uploaded batches.
    pub bytes: u64,
    /// The leader epoch of the last uploaded record.
    pub last_epoch: LeaderEpoch,
    /// Whether metadata was lost since, so that the store may have newer manifests. Until the leader has looked, no
    /// replica reads from the store or deletes anything.
    pub is_outdated: bool,
}

impl TierState {
    /// The state before the first commit.
    pub const EMPTY: TierState = TierState {
        start: Offset::ZERO,
        end: Offset::ZERO,
        manifest: None,
        bytes: 0,
        last_epoch: LeaderEpoch::NONE,
        is_outdated: false,
    };

    /// Whether the store has records of the partition.
    pub fn has_records(&self) -> bool {
        self.start < self.end
    }

    /// Whether the store has records of the partition, or may have some.
    pub fn may_have_records(&self) -> bool {
        self.has_records() || self.is_outdated
    }

    /// The same state, without the records before `start`.
    pub fn starting_at(self, start: Offset) -> TierState {
        let start = start.max(self.start);
        let bytes = if start < self.end { self.bytes } else { 0 };
        TierState { start, end: self.end.max(start), bytes, ..self }
    }
}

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
