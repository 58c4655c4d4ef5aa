//! Chooses a follower near a reader, and remembers which partitions must be read at their leaders for a
//! while.

use std::collections::HashMap;
use thalweg_metadata::{MetadataImage, PartitionImage};
use thalweg_types::follower_reads::{STAY_AT_LEADER, follower_in_rack};
use thalweg_types::{BrokerId, PartitionId, TopicId};
use tokio::time::Instant;

/// The follower in a rack that is in sync and running. `None` if there is none, or the leader is in that
/// rack.
pub fn follower_in(
    rack: &str,
    image: &MetadataImage,
    index: PartitionId,
    state: &PartitionImage,
) -> Option<BrokerId> {
    let is_near = |id| {
        image.broker(id).is_some_and(|broker| broker.is_active() && broker.rack.as_deref() == Some(rack))
    };
    follower_in_rack(index, state.leader, &state.isr, is_near)
}

/// The partitions that are read at their leaders for [`STAY_AT_LEADER`], although a follower is nearer.
#[derive(Debug, Default)]
pub struct LeaderReads {
    until: HashMap<(TopicId, PartitionId), Instant>,
    /// When expired entries are removed next.
    clean_at: Option<Instant>,
}

impl LeaderReads {
    /// The memory of one entry, in bytes.
    pub const ENTRY_BYTES: usize = 64;

    /// The number of entries, also expired ones.
    pub fn len(&self) -> usize {
        self.until.len()
    }

    /// Whether the partition must be read at its leader.
    pub fn contains(&self, topic: TopicId, partition: PartitionId) -> bool {
        self.until.get(&(topic, partition)).is_some_and(|until| Instant::now() < *until)
    }

    /// Lets the partition be read at its leader from now on.
    pub fn insert(&mut self, topic: TopicId, partition: PartitionId) {
        let now = Instant::now();
        if self.clean_at.is_none_or(|at| at <= now) {
            self.until.retain(|_, until| now < *until);
            self.until.shrink_to_fit();
            self.clean_at = Some(now + STAY_AT_LEADER);
        }
        self.until.insert((topic, partition), now + STAY_AT_LEADER);
    }
}
