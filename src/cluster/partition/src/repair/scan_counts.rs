//! [`ScanCounts`]: how much the scan for damaged records has checked.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters of the scan.
#[derive(Debug, Default)]
pub struct ScanCounts {
    pub(super) bytes: AtomicU64,
    pub(super) rounds: AtomicU64,
}

impl ScanCounts {
    /// Bytes of batches that were checked.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// How often all logs were checked.
    pub fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }
}
