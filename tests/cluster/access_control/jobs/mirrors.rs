//! The jobs with mirrors.

use super::Job;
use super::effect::{lacks, shows};
use crate::harness::Commands;
use crate::mirrors::Site;

pub const JOBS: &[Job] = &[
    ("manage mirrors", |job| {
        let source = Site::start();
        source.ok("topic create mirrored --partitions 1");
        // With all groups, the mirror's notes would name the queues of other jobs.
        let create = format!("mirror create copy --from {} --schemas=false --group first", source.kafka);
        // Each effect is a settled state, so that the next step sees no change that it has not caused.
        job.changes(&create, &[shows("mirror list", r#""state":"mirroring","partitions":1,"lag":0"#)]);
        job.changes("mirror alter copy --group other", &[shows("mirror list", r#""groups":["other"]"#)]);
        job.changes(
            "mirror promote copy",
            &[shows("mirror list", r#""state":"promoted","partitions":1,"lag":null"#)],
        );
        job.changes("mirror delete copy", &[lacks("mirror list", "copy")]);
    }),
    ("see mirrors", |job| {
        let source = Site::start();
        source.ok("topic create watched --partitions 1");
        job.prepare(&[&format!("mirror create seen --from {} --schemas=false", source.kafka)]);
        job.prepare(&["mirror promote seen"]);
        job.reads("mirror describe seen", "watched");
        job.prepare(&["mirror delete seen"]);
    }),
];
