//! Counts elections and silent voters, and times commands, for the metrics.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_metadata::election_count::Elections;
use thalweg_runtime::observe::Histogram;
use thalweg_types::NodeId;

/// Counts events since the controller started, without locks.
#[derive(Debug, Default)]
pub struct Counters {
    /// Partitions that got a leader.
    pub elections: AtomicU64,
    /// Those of them that may have lost records.
    pub unclean: AtomicU64,
    /// The voters that did not answer in the last check. `None` if this controller does not lead or has not
    /// checked yet.
    silent: Mutex<Option<Vec<NodeId>>>,
    /// Time from proposing a command until it is applied.
    pub commits: Histogram,
    /// Time to apply a command.
    pub applies: Histogram,
    /// Time to compute one plan of the balancer.
    pub plans: Histogram,
}

impl Counters {
    /// Counts partitions that got a leader.
    pub fn elected(&self, found: Elections) {
        self.elections.fetch_add(found.all, Ordering::Relaxed);
        self.unclean.fetch_add(found.unclean, Ordering::Relaxed);
    }

    /// Stores which voters do not answer; `None` while that is not known.
    pub fn silent_voters(&self, silent: Option<Vec<NodeId>>) {
        *self.silent.lock() = silent;
    }

    /// Whether the voter did not answer in the last check. `None` while that is not known.
    pub fn is_silent(&self, voter: NodeId) -> Option<bool> {
        let silent = self.silent.lock();
        silent.as_ref().map(|silent| silent.contains(&voter))
    }
}
