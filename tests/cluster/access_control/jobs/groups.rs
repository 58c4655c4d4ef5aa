//! The jobs with consumer groups.

use super::Job;
use super::effect::{Effect, lacks, shows};
use super::records::FILLED_TOPIC;

/// Creates `TOPIC` with one record, and `GROUP` with an offset before that record.
pub const GROUP_AT_START: &[&str] = &[
    "topic create TOPIC",
    "produce TOPIC",
    "group reset-offsets GROUP --topic TOPIC --to-earliest --execute",
];
/// The offset of `GROUP` is after the first record.
pub const GROUP_AT_END: Effect = shows(DESCRIBE, r#""current_offset":1"#);

const DESCRIBE: &str = "group describe GROUP";

pub const JOBS: &[Job] = &[
    ("read as a member of a group", |job| {
        job.prepare(FILLED_TOPIC);
        job.changes("consume TOPIC --group GROUP --from-beginning --until-end", &[GROUP_AT_END]);
    }),
    ("list groups", |job| {
        job.prepare(GROUP_AT_START);
        job.lists("group list", "GROUP");
    }),
    ("see a group", |job| {
        job.prepare(GROUP_AT_START);
        job.reads(DESCRIBE, "GROUP");
    }),
    ("reset a group's offsets", |job| {
        job.prepare(GROUP_AT_START);
        job.changes("group reset-offsets GROUP --topic TOPIC --to-latest --execute", &[GROUP_AT_END]);
    }),
    ("change a group's filter", |job| {
        job.prepare(GROUP_AT_START);
        job.changes("group configure GROUP --filter key=wanted", &[shows(DESCRIBE, "key=wanted")]);
    }),
    ("delete a group's offsets", |job| {
        job.prepare(GROUP_AT_START);
        job.changes("group delete-offsets GROUP --topic TOPIC", &[lacks(DESCRIBE, "TOPIC")]);
    }),
    ("delete a group", |job| {
        job.prepare(GROUP_AT_START);
        job.changes("group delete GROUP", &[lacks(DESCRIBE, "GROUP")]);
    }),
];
