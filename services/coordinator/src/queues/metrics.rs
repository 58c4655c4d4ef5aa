//! The metrics of queues.

use crate::lag::QueueStatistics;
use thalweg_proto::v1::QueuePartition;
use thalweg_runtime::observe::{Family, Samples};

/// The most pairs of a queue and a topic that have series. A queue that does not fit has none.
const MAX_TOPICS: usize = 5_000;

pub static RECORDS: Family = Family::gauge(
    "thalweg_queue_records",
    "Records of a queue in a topic, as of the last look (every 10 s): waiting for a worker, locked, retrying after a pause, dead and listed, or dead and uncopied to the dead-letter topic. The waiting ones are absent while a leader does not answer.",
    &["group", "topic", "state"],
);
pub static BACKLOG: Family = Family::gauge(
    "thalweg_queue_backlog_records",
    "Records of a queue in a topic that are waiting or locked: the work by which to scale the workers. Absent for all topics of the queue while one of them is not known.",
    &["group", "topic"],
);
pub static OLDEST: Family = Family::gauge(
    "thalweg_queue_oldest_record_age_seconds",
    "Age of the oldest record of a queue in a topic that is neither accepted nor dead, by its timestamp. 0 if there is none.",
    &["group", "topic"],
);
pub static DEAD: Family = Family::counter(
    "thalweg_queue_dead_records_total",
    "Records of a queue in a topic that were rejected, or whose last delivery has failed.",
    &["group", "topic"],
);
pub static ACCEPTED: Family = Family::counter(
    "thalweg_queue_accepted_records_total",
    "Records of a queue in a topic that workers have accepted.",
    &["group", "topic"],
);
pub static RETRIED: Family = Family::counter(
    "thalweg_queue_retried_records_total",
    "Failed deliveries of a queue in a topic after which the record was retried.",
    &["group", "topic"],
);
pub static EXPIRED: Family = Family::counter(
    "thalweg_queue_expired_records_total",
    "Records of a queue in a topic that retention, a trim or compaction deleted while they were unfinished, or dead without a dead-letter topic.",
    &["group", "topic"],
);
pub static PAUSED: Family =
    Family::gauge("thalweg_queue_is_paused", "1 while the deliveries of a queue are paused.", &["group"]);
pub static PROBLEM: Family = Family::gauge(
    "thalweg_queue_has_problem",
    "1 while a queue cannot read a partition of a topic, cannot copy its dead letters, or is at a limit of its state.",
    &["group", "topic"],
);
pub static WORKERS: Family = Family::gauge(
    "thalweg_queue_workers",
    "Workers of a queue that have a stream or use Kafka's protocol.",
    &["group"],
);

/// Returns the number of queues without series.
pub fn collect(queues: &[QueueStatistics], samples: &mut Samples<'_>) -> u64 {
    let mut room = MAX_TOPICS;
    let mut left_out = 0;
    for queue in queues {
        match room.checked_sub(queue.topics.len().max(1)) {
            Some(left) => {
                room = left;
                collect_queue(queue, samples);
            }
            None => left_out += 1,
        }
    }
    left_out
}

fn collect_queue(queue: &QueueStatistics, samples: &mut Samples<'_>) {
    let id = queue.id.as_str();
    samples.count(&WORKERS, &[id], queue.workers as u64);
    samples.count(&PAUSED, &[id], u64::from(queue.is_paused));
    // An autoscaler adds up the topics. A sum that lacks one of them could make it remove workers.
    let is_backlog_known = QueuePartition::backlog(&queue.topics).is_some();
    for sum in &queue.topics {
        if is_backlog_known {
            samples.number(&BACKLOG, &[id, &sum.topic], (sum.waiting + sum.locked) as f64);
        }
        collect_topic(id, sum, samples);
    }
}

fn collect_topic(id: &str, sum: &QueuePartition, samples: &mut Samples<'_>) {
    let labels = [id, &sum.topic];
    for (state, count) in [
        ("waiting", sum.known_waiting()),
        ("locked", Some(sum.locked)),
        ("retrying", Some(sum.retrying)),
        ("dead", Some(sum.dead)),
        ("uncopied", Some(sum.uncopied)),
    ] {
        if let Some(count) = count {
            samples.number(&RECORDS, &[id, &sum.topic, state], count as f64);
        }
    }
    for (family, total) in [
        (&ACCEPTED, sum.accepted_total),
        (&RETRIED, sum.retried_total),
        (&DEAD, Some(sum.dead_total)),
        (&EXPIRED, sum.expired_total),
    ] {
        if let Some(total) = total {
            samples.count(family, &labels, total.unsigned_abs());
        }
    }
    samples.number(&OLDEST, &labels, sum.oldest_age_ms.unwrap_or(0) as f64 / 1000.0);
    samples.count(&PROBLEM, &labels, u64::from(!sum.problem.is_empty()));
}
