//! The metrics of delayed records, for the shards that this broker leads.

use thalweg_delays::Delays;
use thalweg_runtime::observe::{Family, Samples};

pub(super) static RECORDS: Family = Family::gauge(
    "thalweg_delayed_records",
    "Delayed records that wait in the shards that this broker leads.",
    &["topic"],
);
pub(super) static BYTES: Family =
    Family::gauge("thalweg_delayed_bytes", "About the size of these records, without replicas.", &["topic"]);
pub(super) static UNDELIVERABLE: Family = Family::gauge(
    "thalweg_delayed_undeliverable_records",
    "Those of these records whose topic is deleted. They stay until they are cancelled.",
    &["topic"],
);
pub(super) static LATENESS: Family = Family::gauge(
    "thalweg_delayed_lateness_seconds",
    "The longest time for which one of these records has been due without being appended.",
    &["topic"],
);
pub(super) static LIMIT_RATIO: Family = Family::gauge(
    "thalweg_delayed_limit_ratio",
    "The used share of the nearest limit: delay.max.records or delay.max.bytes of a partition, or the memory of its shard. At 1, delayed writes are refused.",
    &["topic"],
);
pub(super) static DELIVERED: Family = Family::counter(
    "thalweg_delayed_delivered_records_total",
    "Delayed records that this broker's shards have delivered.",
    &[],
);
pub(super) static CANCELLED: Family = Family::counter(
    "thalweg_delayed_cancelled_records_total",
    "Delayed records that were cancelled in this broker's shards.",
    &[],
);

/// Reports all of them.
pub(super) fn report(delays: &Delays, samples: &mut Samples<'_>) {
    for counts in delays.recent_counts() {
        let topic = &[counts.topic.as_str()];
        samples.count(&RECORDS, topic, counts.records);
        samples.count(&BYTES, topic, counts.bytes);
        samples.count(&UNDELIVERABLE, topic, counts.undeliverable_records);
        samples.number(&LATENESS, topic, counts.lateness_ms as f64 / 1e3);
    }
    for (topic, ratio) in delays.recent_limit_ratios() {
        samples.number(&LIMIT_RATIO, &[topic.as_str()], ratio);
    }
    samples.count(&DELIVERED, &[], delays.delivered());
    samples.count(&CANCELLED, &[], delays.cancelled());
}
