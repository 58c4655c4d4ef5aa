//! The span `join TOPIC` of a traced write: the time until its partition has joined the transaction.

use crate::local::LocalBroker;
use opentelemetry::KeyValue;
use opentelemetry::global::BoxedSpan;
use opentelemetry::trace::{Span, SpanBuilder, SpanContext, Status};
use thalweg_proto::ApiError;
use thalweg_trace::{messaging, partition_id, remote};
use thalweg_types::PartitionId;

/// An open span.
pub struct JoinSpan(BoxedSpan);

impl JoinSpan {
    /// Starts the span. `caller` is the trace context of the write. `None` if the write is not traced.
    pub fn begin(
        local: &LocalBroker,
        caller: Option<&SpanContext>,
        topic: &str,
        partition: i32,
    ) -> Option<JoinSpan> {
        let parent = remote(caller?.clone());
        let builder = SpanBuilder::from_name(format!("join {topic}"));
        let mut span = local.engine.replicas.tracing().start(builder, &parent)?;
        span.set_attributes(messaging("join", topic));
        span.set_attribute(partition_id(PartitionId(partition)));
        span.set_attribute(KeyValue::new("thalweg.broker.id", i64::from(local.config.node_id.get())));
        Some(JoinSpan(span))
    }

    /// Ends the span.
    pub fn end<T>(mut self, outcome: &Result<T, ApiError>) {
        if let Err(error) = outcome {
            self.0.set_attribute(KeyValue::new("error.type", error.code.as_str()));
            self.0.set_status(Status::error(error.message.clone()));
        }
        self.0.end();
    }
}
