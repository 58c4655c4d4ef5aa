//! The lag of a whole group.

use crate::v1::GroupDescription;
use thalweg_core::group::total_lag;

impl GroupDescription {
    /// The lag in all partitions, by the rule of [`total_lag`]. With entries in `uncommitted`, it may be too low.
    /// `None` also if the group has partitions and no committed offset.
    pub fn total_lag(&self) -> Option<i64> {
        let committed = self.partitions.iter().filter(|partition| partition.committed_offset.is_some());
        if !self.partitions.is_empty() && committed.clone().next().is_none() {
            return None;
        }
        total_lag(committed.map(|partition| partition.lag), !self.uncommitted.is_empty())
    }
}
