//! Counts rebalances, removed members, refused calls and load times, for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_runtime::observe::Histogram;
use thalweg_types::ErrorCode;

/// Counts of events in groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupCounts {
    /// Computed assignments.
    pub rebalances: u64,
    /// Members that were removed because their session or their time to release partitions has expired.
    pub expired_members: u64,
}

/// Counts events since the coordinator started, without locks.
#[derive(Debug, Default)]
pub struct Counters {
    /// Computed assignments of groups.
    pub rebalances: AtomicU64,
    /// Members that were put out of their group.
    pub expired: AtomicU64,
    /// Calls that were refused with THROTTLED.
    pub throttled: AtomicU64,
    /// Time to load a shard.
    pub loads: Histogram,
}

impl Counters {
    /// Adds the counts of a shard.
    pub fn count(&self, counts: GroupCounts) {
        if counts != GroupCounts::default() {
            self.rebalances.fetch_add(counts.rebalances, Ordering::Relaxed);
            self.expired.fetch_add(counts.expired_members, Ordering::Relaxed);
        }
    }

    /// Counts a refused call.
    pub fn refused(&self, code: ErrorCode) {
        if code == ErrorCode::Throttled {
            self.throttled.fetch_add(1, Ordering::Relaxed);
        }
    }
}
