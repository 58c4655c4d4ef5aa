//! What is known about the records of a partition in the object store (design/tiering.md).

use crate::{LeaderEpoch, Offset};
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
