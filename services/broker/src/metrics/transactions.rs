//! The metrics of transactions in the partitions that this broker leads.

use std::sync::atomic::Ordering;
use thalweg_partition::replicas::Partition;
use thalweg_runtime::observe::{Family, Samples};
use thalweg_transactions::MarkerCounts;
use thalweg_transactions::Transactions;
use thalweg_types::Timestamp;

pub(super) static MARKERS: Family = Family::counter(
    "thalweg_transaction_markers_total",
    "Markers that ended a transaction in a partition led here, by the outcome of the transaction.",
    &["outcome"],
);
pub(super) static UNDECIDED: Family = Family::gauge(
    "thalweg_topic_undecided_records",
    "Records that read_committed consumers cannot read yet, because they are not below the last stable offset. Only of topics with an open transaction.",
    &["topic"],
);
pub(super) static IDLE: Family = Family::gauge(
    "thalweg_topic_transaction_idle_seconds",
    "How long ago the last record of an open transaction was written, by the broker's clock; the largest value of the topic. A restart of the broker resets it. Far above transaction.max.timeout.ms: the transaction hangs.",
    &["topic"],
);

/// The most open transactions of a partition that are looked at.
const MAX_OPEN: usize = 10_000;

/// The open transactions of one topic.
#[derive(Default)]
pub(super) struct OpenTransactions {
    undecided: u64,
    idle_ms: i64,
}

impl OpenTransactions {
    /// Adds a partition. Returns `None` if this broker does not lead it, or if no transaction holds its
    /// readers back.
    pub(super) fn of(partition: &Partition, now: Timestamp) -> Option<OpenTransactions> {
        let log = partition.log();
        let undecided = log.high_watermark().get() - log.last_stable_offset().get();
        partition.leading().filter(|_| undecided > 0)?;
        let idle = |last: Timestamp| now.millis_since(last).max(0);
        let open = log.producers(true, MAX_OPEN);
        let idle_ms = open.iter().map(|producer| idle(producer.last_seen)).max().unwrap_or(0);
        Some(OpenTransactions { undecided: undecided.unsigned_abs(), idle_ms })
    }

    pub(super) fn add(&mut self, other: OpenTransactions) {
        self.undecided += other.undecided;
        self.idle_ms = self.idle_ms.max(other.idle_ms);
    }

    pub(super) fn report(&self, topic: &str, samples: &mut Samples<'_>) {
        samples.count(&UNDECIDED, &[topic], self.undecided);
        samples.number(&IDLE, &[topic], self.idle_ms as f64 / 1000.0);
    }
}

/// Reports how many markers were written.
pub(super) fn report_markers(transactions: &Transactions, samples: &mut Samples<'_>) {
    let MarkerCounts { commit, abort } = transactions.marker_counts();
    samples.count(&MARKERS, &["commit"], commit.load(Ordering::Relaxed));
    samples.count(&MARKERS, &["abort"], abort.load(Ordering::Relaxed));
}
