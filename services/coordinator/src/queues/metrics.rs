//! The metrics of queues.

use crate::queues::lag::QueueFigures;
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
    "Records of a queue in a topic that are waiting or locked: the work by which to scale the workers. Absent while a leader does not answer.",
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
pub fn collect(queues: &[QueueFigures], samples: &mut Samples<'_>) -> u64 {
    let (mut room, mut left_out) = (MAX_TOPICS, 0);
    for QueueFigures { id, workers, topics } in queues {
        let Some(left) = room.checked_sub(topics.len().max(1)) else {
            left_out += 1;
            continue;
        };
        room = left;
        samples.count(&WORKERS, &[id], *workers as u64);
        for sum in topics {
            let (labels, topic) = ([id.as_str(), &sum.topic], sum.topic.as_str());
            // A sum that is too small could make an autoscaler remove workers.
            if sum.log_end_offset.is_some() {
                samples.number(&RECORDS, &[id, topic, "waiting"], sum.waiting as f64);
                samples.number(&BACKLOG, &labels, (sum.waiting + sum.locked) as f64);
            }
            for (state, count) in [
                ("locked", sum.locked),
                ("retrying", sum.retrying),
                ("dead", sum.dead),
                ("uncopied", sum.uncopied),
            ] {
                samples.number(&RECORDS, &[id, topic, state], count as f64);
            }
            samples.number(&OLDEST, &labels, sum.oldest_age_ms.unwrap_or(0) as f64 / 1000.0);
            samples.count(&DEAD, &labels, sum.dead_total.unsigned_abs());
            samples.count(&PROBLEM, &labels, u64::from(!sum.problem.is_empty()));
        }
    }
    left_out
}
