//! How many markers of transactions this broker has written, for the metrics.

use std::sync::atomic::AtomicU64;

/// How many markers were written to partitions that this broker leads.
#[derive(Debug, Default)]
pub struct MarkerCounts {
    /// Of committed transactions.
    pub commit: AtomicU64,
    /// Of aborted transactions.
    pub abort: AtomicU64,
}
