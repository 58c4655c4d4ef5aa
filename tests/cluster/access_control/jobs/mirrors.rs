//! The jobs with mirrors.

use super::Job;
use super::effect::shows;
use crate::harness::Commands;
use crate::mirrors::Site;

pub const JOBS: &[Job] = &[("manage mirrors", |job| {
    let source = Site::start();
    source.ok("topic create mirrored --partitions 1");
    let create = format!("mirror create copy --from {} --schemas=false", source.kafka);
    job.changes(&create, &[shows("mirror list", "copy"), shows("topic list", "mirrored")]);
    job.reads("mirror describe copy", "mirrored");
    job.changes("mirror pause copy", &[shows("mirror list", "paused")]);
    job.changes("mirror promote copy --force", &[shows("mirror list", "promoted")]);
    job.changes("mirror delete copy --force", &[shows("mirror list", "no mirrors")]);
})];
