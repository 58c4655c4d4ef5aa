//! The jobs with queues.

use super::Job;
use super::effect::{lacks, shows};
use super::records::FILLED_TOPIC;
use super::scope::Scope;

const CREATE: &str = "queue configure QUEUE --deliveries 3";
const DESCRIBE: &str = "queue describe QUEUE";
const SET_LETTERS: &str = "queue configure QUEUE --dead-letter-topic LETTERS";

pub const JOBS: &[Job] = &[
    ("work on a queue", |job| {
        job.prepare(FILLED_TOPIC);
        job.changes("queue work QUEUE TOPIC --until-end", &[shows(DESCRIBE, r#""start_offset":1"#)]);
    }),
    ("list queues", |job| {
        job.prepare(&[CREATE]);
        job.lists("queue list", "QUEUE");
    }),
    ("see a queue", |job| {
        job.prepare(&[CREATE]);
        job.reads(DESCRIBE, "QUEUE");
    }),
    ("see a queue's settings", |job| {
        job.prepare(&["queue configure QUEUE --deliveries 77"]);
        job.reads("queue configure QUEUE", "77");
    }),
    ("change a queue's settings", |job| {
        job.changes("queue configure QUEUE --deliveries 77", &[shows(DESCRIBE, r#""77""#)]);
    }),
    ("pause or resume a queue", |job| {
        job.prepare(&[CREATE]);
        job.changes("queue pause QUEUE", &[shows(DESCRIBE, r#""share.paused":"true""#)]);
    }),
    ("add a topic to a queue", |job| {
        job.prepare(FILLED_TOPIC);
        job.changes("queue configure QUEUE --topic TOPIC", &[shows(DESCRIBE, r#""backlog":1"#)]);
    }),
    ("set a dead-letter topic", |job| {
        job.prepare(&["topic create LETTERS"]);
        job.changes(SET_LETTERS, &[shows(DESCRIBE, "LETTERS")]);
        reject_a_record(job);
        shows(DESCRIBE, r#""uncopied":1"#).wait(job);
        job.prepare(&[&format!("acl add {} read TOPIC", job.permitted)]);
        shows("consume LETTERS --from-beginning --until-end", "hello").wait(job);
    }),
    ("see the dead records of a topic", |job| {
        reject_a_record(job);
        job.reads("queue dead QUEUE --topic TOPIC", "TOPIC");
    }),
    ("see one dead record", |job| {
        reject_a_record(job);
        job.reads("queue dead QUEUE --topic TOPIC:0 --offset 0", "hello");
    }),
    ("discard dead records", |job| {
        reject_a_record(job);
        job.changes("queue discard QUEUE --topic TOPIC --all", &[shows(DESCRIBE, r#""dead":0"#)]);
    }),
    ("retry dead records", |job| {
        reject_a_record(job);
        job.changes("queue retry QUEUE --topic TOPIC", &[shows(DESCRIBE, r#""dead":0"#)]);
    }),
    ("redrive dead letters", |job| {
        job.prepare(&["topic create LETTERS", SET_LETTERS]);
        reject_a_record(job);
        shows("queue dead QUEUE", r#""copied":true"#).wait(job);
        let written = shows(DESCRIBE, r#""waiting":1"#);
        let remembered = shows(DESCRIBE, r#""dead":0"#);
        job.changes("queue retry QUEUE --from-dead-letter-topic", &[written, remembered]);
    }),
    ("reset a queue", |job| {
        reject_a_record(job);
        job.prepare(&["queue discard QUEUE --topic TOPIC --all"]);
        let waits_again = shows(DESCRIBE, r#""waiting":1"#);
        job.changes("queue reset QUEUE --topic TOPIC --to-earliest --execute", &[waits_again]);
    }),
    ("delete a queue", |job| {
        job.prepare(&[CREATE]);
        job.changes("queue delete QUEUE", &[lacks(DESCRIBE, "QUEUE")]);
    }),
];

/// Creates `TOPIC` with one record that is dead in `QUEUE`.
fn reject_a_record(job: &Scope) {
    job.prepare(FILLED_TOPIC);
    job.prepare(&["queue work QUEUE TOPIC --max-records 1 --reject-status 1 -- false"]);
    shows(DESCRIBE, r#""workers":[]"#).wait(job);
}
