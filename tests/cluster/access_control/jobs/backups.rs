//! The jobs with backups.

use super::Job;
use super::effect::shows;

/// They run in this order.
pub const JOBS: &[Job] = &[
    ("take and list restore points", |job| {
        job.changes("backup create", &[shows("backup list", "complete")]);
        job.reads("backup list", "complete");
    }),
    ("restore from a backup", |job| {
        job.prepare(&["topic create SOURCE", "backup create"]);
        job.changes("backup restore SOURCE --as TARGET", &[shows("topic describe TARGET", "TARGET")]);
    }),
];
