//! The span `append TOPIC` of a traced batch on a follower. The leader cannot see this part.

use super::partition::MAX_WAITING;
use super::{Traces, attributes};
use opentelemetry::KeyValue;
use opentelemetry::global::BoxedSpan;
use opentelemetry::trace::{Span, SpanBuilder, Status};
use thalweg_proto::internal::v1::BatchTrace;
use thalweg_trace::{parse, remote};
use thalweg_types::{BrokerId, LeaderEpoch, TopicPartition};

impl Traces {
    /// Starts the spans of traced batches that are about to be appended here. `epoch` is the leader epoch.
    /// Costs nothing if no batch is traced.
    pub fn start_follower_spans(
        &self,
        at: &TopicPartition,
        me: BrokerId,
        epoch: LeaderEpoch,
        traces: &[BatchTrace],
    ) -> FollowerSpans {
        if traces.is_empty() || !self.tracing().is_on() {
            return FollowerSpans(Vec::new());
        }
        // The same limit as on the leader.
        let spans = traces.iter().take(MAX_WAITING).filter_map(|trace| {
            let told = trace.context.as_ref()?;
            let leader = parse(&told.traceparent, &told.tracestate)?;
            let builder = SpanBuilder::from_name(format!("append {}", at.topic));
            let mut span = self.tracing().start(builder, &remote(leader))?;
            span.set_attributes(attributes("append", at, me, epoch));
            span.set_attribute(KeyValue::new("thalweg.last_offset", trace.last_offset));
            Some(span)
        });
        FollowerSpans(spans.collect())
    }
}

/// The spans of an append on a follower.
#[derive(Debug)]
pub struct FollowerSpans(Vec<BoxedSpan>);

impl FollowerSpans {
    /// Ends the spans with the outcome of the append.
    pub fn end<T, E: std::fmt::Display>(self, outcome: &Result<T, E>) {
        for mut span in self.0 {
            if let Err(error) = outcome {
                span.set_status(Status::error(error.to_string()));
            }
            span.end();
        }
    }
}
