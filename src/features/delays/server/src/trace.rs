//! The span `schedule TOPIC`: the time until delayed records are durable in their shard.

use crate::Delays;
use thalweg_cluster_logs::trace::{Senders, StepSpan, TracedStep};
use thalweg_proto::internal::v1::StoreDelayedRequest;
use thalweg_types::PartitionId;
use thalweg_types::delay::Delay;

/// Starts the span, if the call or one of the delayed records is traced.
pub fn schedule_span(delays: &Delays, request: &StoreDelayedRequest) -> StepSpan {
    let tracing = &delays.context.tracing;
    let senders = Senders::of_batches(tracing, &request.batch, delays.max_inflated_bytes, |record| {
        request.delay.is_some() || Delay::is_named(record.headers.iter())
    });
    let partition = PartitionId(request.partition);
    let step = TracedStep { operation: "schedule", topic: &request.topic, partition, queue: None };
    step.begin_on_arrival(tracing, senders)
}
