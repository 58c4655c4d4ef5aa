//! The jobs with records.

use super::Job;
use super::effect::{Effect, lacks, shows};

/// Creates `TOPIC` with one record.
pub const FILLED_TOPIC: &[&str] = &["topic create TOPIC", "produce TOPIC"];
/// `TOPIC` has a record.
pub const IN_TOPIC: Effect = shows("consume TOPIC --from-beginning --until-end", "hello");
/// `TARGET` has a record.
pub const IN_TARGET: Effect = shows("consume TARGET --from-beginning --until-end", "hello");

const DELAY: &str = "produce TOPIC --delay 1h --delay-id reminder";
const CANCELLED: Effect = lacks("delayed list TOPIC", "reminder");

pub const JOBS: &[Job] = &[
    ("write records, also delayed ones", |job| {
        job.prepare(&["topic create TOPIC"]);
        job.changes("produce TOPIC", &[IN_TOPIC]);
        job.changes(DELAY, &[shows("delayed list TOPIC", "reminder")]);
    }),
    ("read and search records", |job| {
        job.prepare(FILLED_TOPIC);
        job.reads("consume TOPIC --from-beginning --until-end", "hello");
        job.reads("consume TOPIC --tail 1 --until-end --filter hello", "hello");
    }),
    ("copy records to an existing topic", |job| {
        job.prepare(&["topic create SOURCE TARGET", "produce SOURCE"]);
        job.changes("topic copy SOURCE TARGET", &[IN_TARGET]);
    }),
    ("copy records to a new topic", |job| {
        job.prepare(&["topic create SOURCE", "produce SOURCE"]);
        job.changes("topic copy SOURCE TARGET", &[IN_TARGET]);
    }),
    ("delete old records", |job| {
        job.prepare(FILLED_TOPIC);
        job.changes(
            "topic trim TOPIC --offset 1",
            &[shows("topic describe TOPIC", r#""log_start_offset":1"#)],
        );
    }),
    ("count delayed records", |job| {
        job.prepare(&["topic create TOPIC", DELAY]);
        job.reads("delayed describe TOPIC", "TOPIC");
    }),
    ("read delayed records", |job| {
        job.prepare(&["topic create TOPIC", DELAY]);
        job.reads("delayed list TOPIC", "hello");
    }),
    ("reschedule delayed records", |job| {
        job.prepare(&["topic create TOPIC", DELAY]);
        job.changes("delayed reschedule TOPIC reminder --delay 0s", &[IN_TOPIC]);
    }),
    ("cancel delayed records by id", |job| {
        job.prepare(&["topic create TOPIC", DELAY]);
        job.changes("delayed cancel TOPIC reminder", &[CANCELLED]);
    }),
    ("cancel all delayed records, or the undeliverable ones", |job| {
        job.prepare(&["topic create TOPIC", DELAY]);
        job.changes("delayed cancel TOPIC --all", &[CANCELLED]);
        job.prepare(&[DELAY, "topic delete TOPIC"]);
        shows("delayed list TOPIC", r#""undeliverable":true"#).wait(job);
        job.changes("delayed cancel TOPIC --undeliverable", &[CANCELLED]);
    }),
    ("read an internal topic", |job| {
        job.prepare(super::groups::GROUP_AT_START);
        job.reads(
            "consume __consumer_offsets --include-internal --from-beginning --until-end -f %k",
            "GROUP",
        );
    }),
    ("read the internal topic `__delayed`", |job| {
        job.prepare(&["topic create TOPIC", DELAY]);
        job.reads("consume __delayed --include-internal --from-beginning --until-end", "hello");
    }),
];
