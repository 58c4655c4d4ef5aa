//! The jobs with topics.

use super::Job;
use super::effect::{lacks, shows};

const CREATE: &str = "topic create TOPIC";
const DESCRIBE: &str = "topic describe TOPIC";

pub const JOBS: &[Job] = &[
    ("list topics", |job| {
        job.prepare(&[CREATE]);
        job.lists("topic list", "TOPIC");
    }),
    ("see a topic's partitions, offsets and usage", |job| {
        job.prepare(&[CREATE]);
        shows(DESCRIBE, "high_watermark").wait(job);
        job.reads(DESCRIBE, "Offsets: 0-0");
        job.reads("topic usage TOPIC", "TOPIC");
    }),
    ("see all settings of a topic", |job| {
        job.prepare(&[CREATE]);
        job.reads("topic describe TOPIC --all-configs", "retention.ms");
    }),
    ("create a topic", |job| {
        job.changes(CREATE, &[shows(DESCRIBE, "TOPIC")]);
        job.reads("topic create TOPIC --if-not-exists", "exists already");
    }),
    ("change a topic's settings", |job| {
        job.prepare(&[CREATE]);
        let changed = shows("topic describe TOPIC --all-configs", "123456789");
        job.changes("topic alter TOPIC --config retention.ms=123456789", &[changed]);
    }),
    ("add partitions", |job| {
        job.prepare(&[CREATE]);
        let added = shows("topic list --search TOPIC", r#""partitions":2"#);
        job.changes("topic alter TOPIC --partitions 2", &[added]);
    }),
    ("delete a topic", |job| {
        job.prepare(&[CREATE]);
        job.changes("topic delete TOPIC", &[lacks("topic list --search TOPIC", "TOPIC")]);
    }),
    ("list deleted topics", |job| {
        job.prepare(&[CREATE, "topic delete TOPIC"]);
        job.lists("topic list --deleted", "TOPIC");
    }),
    ("undelete a topic", |job| {
        job.prepare(&[CREATE, "topic delete TOPIC"]);
        job.changes("topic undelete TOPIC", &[shows("topic list --search TOPIC", "TOPIC")]);
    }),
    ("purge a deleted topic", |job| {
        job.prepare(&[CREATE, "topic delete TOPIC"]);
        job.changes("topic purge TOPIC", &[lacks("topic list --deleted --search TOPIC", "TOPIC")]);
    }),
];
