//! The spans of a queue's traced jobs. They link to the spans that have sent the jobs.

use crate::read::{Format, PartitionRecords};
use thalweg_cluster_logs::BrokerContext;
use thalweg_cluster_logs::logs::PartitionRef;
use thalweg_cluster_logs::trace::{Senders, StepSpan, TracedStep};
use thalweg_proto::internal::v1::LockedRange;
use thalweg_proto::v1;
use thalweg_types::PartitionId;

/// Makes the span `deliver TOPIC`, which marks the moment at which a worker of any protocol gets records.
pub fn mark_delivery(context: &BrokerContext, queue: &str, read: &PartitionRecords, format: Format) {
    let tracing = &context.tracing;
    let max_inflated_bytes = context.config.limits.max_inflated_bytes;
    let senders = match format {
        Format::Records => Senders::of_records(tracing, &read.records),
        // The batches also have the records of other workers.
        Format::Batches => Senders::of_batches(tracing, &read.batches, max_inflated_bytes, |record| {
            contains(&read.found, record.offset.get())
        }),
    };
    let partition = PartitionId(read.partition.partition);
    let step =
        TracedStep { operation: "deliver", topic: &read.partition.topic, partition, queue: Some(queue) };
    let span = step.begin_after_wait(tracing, senders);
    let lengths = read.found.iter().map(|range| range.end_offset - range.offset);
    span.set_number("messaging.batch.message_count", || lengths.sum());
    let delivery_counts = read.found.iter().map(|range| i64::from(range.delivery_count));
    span.set_number("thalweg.delivery_count", || delivery_counts.max().unwrap_or_default());
}

/// Whether one of these sorted ranges has the offset.
fn contains(ranges: &[LockedRange], offset: i64) -> bool {
    let index = ranges.partition_point(|range| range.end_offset <= offset);
    ranges.get(index).is_some_and(|range| range.offset <= offset)
}

/// Starts the span of a write that copies jobs to or from the queue's dead-letter topic.
pub fn copy_span<'a>(
    context: &BrokerContext,
    operation: &'static str,
    queue: &str,
    to: &PartitionRef,
    copies: impl IntoIterator<Item = &'a v1::Record>,
) -> StepSpan {
    let step = TracedStep { operation, topic: &to.topic, partition: to.index, queue: Some(queue) };
    step.begin_after_wait(&context.tracing, Senders::of_records(&context.tracing, copies))
}
