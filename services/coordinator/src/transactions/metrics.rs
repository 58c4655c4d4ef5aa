//! Counts transactions for metrics. All shards of a coordinator share one [`TransactionMetrics`].

use parking_lot::Mutex;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use thalweg_runtime::observe::{Family, Histogram, Samples};
use thalweg_types::Timestamp;

/// Open transactions.
pub static OPEN: Family = Family::gauge(
    "thalweg_transactions_open",
    "Open transactions of the transactional ids that this coordinator serves.",
    &[],
);
/// The age of the oldest open transaction.
pub static OLDEST: Family = Family::gauge(
    "thalweg_transactions_oldest_open_seconds",
    "How long the oldest open transaction has been open; 0 if none is open.",
    &[],
);
/// Transactions that have ended.
pub static ENDED: Family = Family::counter(
    "thalweg_transactions_ended_total",
    "Transactions that were committed or aborted. A transaction that timed out counts as aborted.",
    &["outcome"],
);
/// Transactions that have timed out.
pub static TIMED_OUT: Family = Family::counter(
    "thalweg_transactions_timed_out_total",
    "Transactions that were aborted because they were open for longer than their timeout.",
    &[],
);
/// The time until the last marker.
pub static COMPLETION: Family = Family::histogram(
    "thalweg_transactions_completion_seconds",
    "The time from the decision about a transaction until its last partition had its marker. Readers wait for the marker, and so does the commit of the producer's next transaction.",
    &[],
);
/// Partitions without their marker.
pub static PENDING_MARKERS: Family = Family::gauge(
    "thalweg_transactions_pending_markers",
    "Partitions that do not have the marker of a committed or aborted transaction yet.",
    &[],
);

/// What happened in a shard since the last look.
#[derive(Debug, Default)]
pub(super) struct TransactionCounts {
    pub(super) commits: u64,
    pub(super) aborts: u64,
    pub(super) timeouts: u64,
    /// The time that the markers of each completed transaction took.
    pub(super) completions: Vec<Duration>,
}

/// The current numbers of one shard.
#[derive(Debug, Default)]
pub struct ShardGauges {
    open: AtomicUsize,
    /// When the oldest open transaction began, in milliseconds since the Unix epoch.
    oldest: AtomicI64,
    unmarked: AtomicUsize,
}

impl ShardGauges {
    pub(super) fn set(&self, open: usize, oldest: Option<Timestamp>, unmarked: usize) {
        self.open.store(open, Ordering::Relaxed);
        self.oldest.store(oldest.map_or(i64::MAX, Timestamp::as_millis), Ordering::Relaxed);
        self.unmarked.store(unmarked, Ordering::Relaxed);
    }
}

/// The transactions of all shards of a coordinator.
#[derive(Debug, Default)]
pub struct TransactionMetrics {
    shards: Mutex<Vec<Weak<ShardGauges>>>,
    commits: AtomicU64,
    aborts: AtomicU64,
    timeouts: AtomicU64,
    completion: Histogram,
}

impl TransactionMetrics {
    /// Adds a shard. It counts until the returned value is dropped.
    pub fn add_shard(&self) -> Arc<ShardGauges> {
        let gauges = Arc::new(ShardGauges::default());
        gauges.set(0, None, 0);
        let mut shards = self.shards.lock();
        shards.retain(|shard| shard.strong_count() > 0);
        shards.push(Arc::downgrade(&gauges));
        gauges
    }

    /// Takes what was counted in a shard.
    pub(super) fn count(&self, counts: &mut TransactionCounts) {
        let TransactionCounts { commits, aborts, timeouts, completions } = std::mem::take(counts);
        for (total, more) in [(&self.commits, commits), (&self.aborts, aborts), (&self.timeouts, timeouts)] {
            if more > 0 {
                total.fetch_add(more, Ordering::Relaxed);
            }
        }
        completions.into_iter().for_each(|took| self.completion.record(took));
    }

    /// Reports the metrics. `now` is the time of the wall clock.
    pub fn collect(&self, now: Timestamp, samples: &mut Samples<'_>) {
        let shards = self.shards.lock();
        let (mut open, mut unmarked, mut oldest) = (0, 0, i64::MAX);
        for shard in shards.iter().filter_map(Weak::upgrade) {
            open += shard.open.load(Ordering::Relaxed);
            unmarked += shard.unmarked.load(Ordering::Relaxed);
            oldest = oldest.min(shard.oldest.load(Ordering::Relaxed));
        }
        drop(shards);
        let age_ms = if open == 0 { 0 } else { now.as_millis().saturating_sub(oldest).max(0) };
        samples.count(&OPEN, &[], open as u64);
        samples.number(&OLDEST, &[], age_ms as f64 / 1000.0);
        samples.count(&ENDED, &["commit"], self.commits.load(Ordering::Relaxed));
        samples.count(&ENDED, &["abort"], self.aborts.load(Ordering::Relaxed));
        samples.count(&TIMED_OUT, &[], self.timeouts.load(Ordering::Relaxed));
        samples.histogram(&COMPLETION, &[], self.completion.snapshot());
        samples.count(&PENDING_MARKERS, &[], unmarked as u64);
    }
}
