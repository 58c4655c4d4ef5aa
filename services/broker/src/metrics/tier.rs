//! The metrics of the object store.

use std::sync::atomic::Ordering;
use thalweg_partition::replicas::Partition;
use thalweg_partition::tier::BrokerTier;
use thalweg_runtime::observe::{Family, Samples};
use thalweg_types::Timestamp;

pub(super) static BYTES: Family = Family::gauge(
    "thalweg_store_size_bytes",
    "Bytes in the object store, of the partitions that this broker leads.",
    &["topic"],
);
pub(super) static LAG_BYTES: Family = Family::gauge(
    "thalweg_store_upload_lag_bytes",
    "Bytes that are not uploaded yet, with the active segments, of the partitions that this broker leads.",
    &["topic"],
);
pub(super) static LAG_SECONDS: Family = Family::gauge(
    "thalweg_store_upload_lag_seconds",
    "How long ago the oldest closed segment was last written that is not uploaded yet.",
    &["topic"],
);
pub(super) static UPLOADED: Family = Family::counter(
    "thalweg_store_uploaded_bytes_total",
    "Bytes of batches that this broker has uploaded.",
    &[],
);
pub(super) static DOWNLOADED: Family = Family::counter(
    "thalweg_store_downloaded_bytes_total",
    "Bytes of records and indexes that this broker has downloaded for readers.",
    &[],
);
pub(super) static FAILURES: Family = Family::counter(
    "thalweg_store_failures_total",
    "Reads, uploads and other work with the object store that have failed.",
    &[],
);
pub(super) static CACHE: Family = Family::gauge(
    "thalweg_store_cache_bytes",
    "Bytes of running and kept downloads from the object store.",
    &[],
);

/// The totals of the led partitions of a topic that uses the store.
#[derive(Default)]
pub(super) struct InStore {
    bytes: u64,
    lag_bytes: u64,
    lag_millis: u64,
}

impl InStore {
    pub(super) fn add(&mut self, partition: &Partition, now: Timestamp) {
        let lag = partition.upload_lag(now).unwrap_or_default();
        self.bytes += partition.tier_state().map_or(0, |tier| tier.bytes);
        self.lag_bytes += lag.bytes;
        self.lag_millis = self.lag_millis.max(lag.millis);
    }

    pub(super) fn report(&self, topic: &str, samples: &mut Samples<'_>) {
        samples.count(&BYTES, &[topic], self.bytes);
        samples.count(&LAG_BYTES, &[topic], self.lag_bytes);
        samples.number(&LAG_SECONDS, &[topic], self.lag_millis as f64 / 1e3);
    }
}

/// Reports the counters of the store.
pub(super) fn report(store: &BrokerTier, samples: &mut Samples<'_>) {
    samples.count(&UPLOADED, &[], store.counts().uploaded_bytes.load(Ordering::Relaxed));
    samples.count(&DOWNLOADED, &[], store.reads().downloaded_bytes());
    samples.count(&FAILURES, &[], store.counts().failures.load(Ordering::Relaxed));
    samples.count(&CACHE, &[], store.reads().memory_bytes() as u64);
}
