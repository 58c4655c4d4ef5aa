//! The parts of [`StateKind::Groups`](crate::StateKind::Groups).
//!
//! They are the only parts that a carrier may read and write: tiered storage keeps weeks of offsets, and a restore
//! chooses among them for each group.

use serde::{Deserialize, Serialize};
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId};

/// Some offsets of a group. A part is a list of these.
#[derive(Debug, Serialize, Deserialize)]
pub struct SavedGroup {
    /// The group's id.
    pub id: String,
    /// Its filter, which can be empty.
    pub filter: String,
    /// Whether it had committed offsets when it got this filter. An import ignores this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_changed_filter: bool,
    /// Empty if the group has a filter, and has not read any topic yet.
    pub offsets: Vec<SavedOffset>,
}

/// The committed offset of a group in one partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SavedOffset {
    /// The topic's id in the cut.
    pub topic: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The next offset to read.
    pub offset: Offset,
    /// The epoch of the last record that was read, or [`LeaderEpoch::NONE`].
    pub leader_epoch: LeaderEpoch,
    /// The free text of the commit.
    pub metadata: String,
}
