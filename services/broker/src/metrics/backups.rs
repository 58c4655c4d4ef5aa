//! The metrics of backups.

use std::sync::atomic::Ordering;
use thalweg_backup::Backups;
use thalweg_runtime::observe::{Family, Samples};

pub(super) static AGE: Family = Family::gauge(
    "thalweg_backup_age_seconds",
    "The age of the newest complete restore point. Absent until there is one.",
    &[],
);
pub(super) static INTERVAL: Family = Family::gauge(
    "thalweg_backup_interval_seconds",
    "The time between two scheduled restore points. Absent without a schedule.",
    &[],
);
pub(super) static UPLOADED: Family = Family::counter(
    "thalweg_backup_uploaded_bytes_total",
    "Bytes of records that this broker has uploaded for restore points.",
    &[],
);
pub(super) static PAUSE: Family = Family::gauge(
    "thalweg_backup_commit_pause_seconds",
    "For how long this broker paused its commits for the last restore point.",
    &[],
);

/// Reports all of them, if the broker has a store for backups.
pub(super) fn report(backups: &Backups, samples: &mut Samples<'_>) {
    let status = backups.status();
    if !status.is_enabled {
        return;
    }
    if let Some(age_ms) = status.newest_complete_age_ms {
        samples.number(&AGE, &[], age_ms as f64 / 1e3);
    }
    if status.interval_ms > 0 {
        samples.number(&INTERVAL, &[], status.interval_ms as f64 / 1e3);
    }
    let counts = backups.counts();
    samples.count(&UPLOADED, &[], counts.uploaded_bytes.load(Ordering::Relaxed));
    samples.number(&PAUSE, &[], counts.last_pause_us.load(Ordering::Relaxed) as f64 / 1e6);
}
