//! The lag of a whole group.

use crate::v1::GroupDescription;
use thalweg_types::group::total_lag;

impl GroupDescription {
    /// The lag in all partitions, by the rule of [`total_lag`]. With entries in `uncommitted`, it may be too low.
    /// `None` also if the group has partitions and no committed offset, or has topics that the caller may not see.
    pub fn total_lag(&self) -> Option<i64> {
        let committed = self.partitions.iter().filter(|partition| partition.committed_offset.is_some());
        let has_no_offset = !self.partitions.is_empty() && committed.clone().next().is_none();
        if has_no_offset || self.has_hidden_topics {
            return None;
        }
        total_lag(committed.map(|partition| partition.lag), !self.uncommitted.is_empty())
    }
}
