//! The metrics of mirrors.

use thalweg_mirror::Mirrors;
use thalweg_runtime::observe::{Family, Samples};

pub(super) static COPIED: Family = Family::counter(
    "thalweg_mirror_copied_bytes_total",
    "Bytes of records that this broker has copied from a mirror's source.",
    &["mirror"],
);
pub(super) static LAG: Family = Family::gauge(
    "thalweg_mirror_lag_records",
    "Offsets that the source had at the last contact, and that the partitions led by this broker lack.",
    &["mirror"],
);
pub(super) static LAG_TIME: Family = Family::gauge(
    "thalweg_mirror_lag_seconds",
    "The longest time since a partition led by this broker had all records of its source. It also grows while the source does not answer.",
    &["mirror"],
);
pub(super) static OFFSETS_AGE: Family = Family::gauge(
    "thalweg_mirror_offsets_age_seconds",
    "How long ago the copied group offsets were read at the source. Only the first active broker reports it.",
    &["mirror"],
);
pub(super) static TOPICS: Family = Family::gauge(
    "thalweg_mirror_topics",
    "Topics of a mirror by state: mirroring, paused, failed, promoting or promoted. Only the first active broker reports it.",
    &["mirror", "state"],
);

/// Reports all of them, for each mirror.
pub(super) fn report(mirrors: &Mirrors, samples: &mut Samples<'_>) {
    for (name, figures) in mirrors.figures() {
        samples.count(&COPIED, &[&name], figures.copied_bytes);
        samples.count(&LAG, &[&name], figures.lag);
        samples.number(&LAG_TIME, &[&name], figures.lag_time.as_secs_f64());
        if let Some(age) = figures.offsets_age {
            samples.number(&OFFSETS_AGE, &[&name], age.as_secs_f64());
        }
        for (state, count) in figures.topics {
            samples.count(&TOPICS, &[&name, state], count);
        }
    }
}
