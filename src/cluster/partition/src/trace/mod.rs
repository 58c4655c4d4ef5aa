//! OpenTelemetry spans of traced batches.
//!
//! ```text
//!   caller's span ──► append TOPIC ──┬──► replicate TOPIC, for each follower in the ISR ──► append TOPIC
//!   (call, or beside the batch)      └──► commit TOPIC, until the high watermark has passed
//! ```
//! Nothing is traced unless the process has a tracer, and the request or one of its records is sampled.

mod append;
mod follower;
mod open_spans;
mod partition;

pub use append::AppendSpan;
pub use follower::FollowerSpans;
pub use partition::{TracedBatch, Traces};
pub use thalweg_trace::Tracing;

use opentelemetry::KeyValue;
use thalweg_trace::{messaging, partition_id};
use thalweg_types::{BrokerId, LeaderEpoch, TopicPartition};

/// The attributes that every span of a broker has.
fn attributes(
    operation: &'static str,
    at: &TopicPartition,
    me: BrokerId,
    epoch: LeaderEpoch,
) -> impl Iterator<Item = KeyValue> {
    messaging(operation, at.topic.as_str()).into_iter().chain([
        partition_id(at.partition),
        KeyValue::new("thalweg.broker.id", i64::from(me.get())),
        KeyValue::new("thalweg.leader_epoch", i64::from(epoch.get())),
    ])
}
