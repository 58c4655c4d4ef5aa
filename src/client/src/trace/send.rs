//! The span `send TOPIC` of one record. It lasts from `send` to the record's outcome.

use super::{Tracing, context_of, messaging, operation_type, partition_id, to_wire};
use crate::producer::{DeliveryError, ProducerRecord, RecordMetadata, SendError};
use crate::proto;
use opentelemetry::trace::{Span, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use std::sync::Arc;
use thalweg_types::Offset;
use tokio::sync::OwnedSemaphorePermit;

/// The span of one sent record. It ends with the record's outcome, or when the last copy is dropped.
#[derive(Debug, Clone)]
pub(crate) struct SendSpan {
    span: Context,
    /// The context for the broker. `None` if the span is not sampled or contexts are not propagated.
    wire: Option<proto::TraceContext>,
    /// Releases the permit with the last copy.
    _open: Option<Arc<OwnedSemaphorePermit>>,
}

/// The trace context that is sent to the broker with a batch. It is that of the batch's first traced record,
/// which has waited longest, so its trace shows everything that happened to the batch. The spans of the other
/// records are linked to it.
#[derive(Debug, Clone)]
pub(crate) struct BatchContext {
    context: SpanContext,
    wire: proto::TraceContext,
}

impl SendSpan {
    /// Starts a record's span as a child of the current span. `None` if it is not recorded or too many spans
    /// are open.
    pub(crate) fn begin(tracing: &Tracing, client_id: &str, record: &ProducerRecord<'_>) -> Option<SendSpan> {
        let open = tracing.try_open_send()?;
        let name = format!("send {}", record.topic);
        let builder = SpanBuilder::from_name(name).with_kind(SpanKind::Producer);
        let current = Context::current();
        let mut span = tracing.start(builder, &current)?;
        span.set_attributes(messaging("send", record.topic));
        span.set_attribute(operation_type("send"));
        span.set_attribute(KeyValue::new("messaging.client.id", client_id.to_owned()));
        if let Some(value) = record.value {
            let bytes = i64::try_from(value.len()).unwrap_or(i64::MAX);
            span.set_attribute(KeyValue::new("messaging.message.body.size", bytes));
        }
        // A context in the application's own headers belongs to the record's creation, before it is sent.
        if let Some(own) = context_of(record.headers.iter().map(|header| (header.key, header.value))) {
            span.add_link(own, Vec::new());
        }
        let told = tracing.propagates() && span.span_context().is_sampled();
        let wire = told.then(|| to_wire(span.span_context()));
        Some(SendSpan { span: current.with_span(span), wire, _open: Some(Arc::new(open)) })
    }

    /// The caller's context, with this span.
    pub(super) fn context(&self) -> &Context {
        &self.span
    }

    /// The context to send with a batch whose first traced record is this one. `None` if the context is not
    /// propagated.
    pub(crate) fn batch_context(&self) -> Option<BatchContext> {
        let wire = self.wire.clone()?;
        Some(BatchContext { context: self.span.span().span_context().clone(), wire })
    }

    /// Links the span to the context of the record's batch, which belongs to another record.
    pub(crate) fn link_to(&self, batch_context: &BatchContext) {
        self.span.span().add_link(batch_context.context.clone(), Vec::new());
    }

    /// Ends the span with the record's outcome.
    pub(crate) fn delivered(&self, outcome: &Result<RecordMetadata, DeliveryError>) {
        let span = self.span.span();
        match outcome {
            Ok(metadata) => {
                span.set_attribute(partition_id(metadata.partition));
                if metadata.offset != Offset::NONE {
                    span.set_attribute(KeyValue::new("thalweg.offset", metadata.offset.get()));
                }
            }
            Err(error) => {
                if let Some(code) = error.code() {
                    span.set_attribute(KeyValue::new("error.type", code.as_str()));
                }
                span.set_status(Status::error(error.to_string()));
            }
        }
        span.end();
    }

    /// Ends the span of a record that the producer did not accept.
    pub(crate) fn refused(&self, error: &SendError) {
        let span = self.span.span();
        if let Some(code) = error.code() {
            span.set_attribute(KeyValue::new("error.type", code.as_str()));
        }
        span.set_status(Status::error(error.to_string()));
        span.end();
    }
}

impl BatchContext {
    /// The context as it is sent to the broker.
    pub(crate) fn wire(&self) -> &proto::TraceContext {
        &self.wire
    }
}

#[cfg(test)]
impl SendSpan {
    /// A span with this context that is not recorded.
    pub(crate) fn of(context: SpanContext) -> SendSpan {
        SendSpan { wire: Some(to_wire(&context)), span: super::remote(context), _open: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::MAX_OPEN_SENDS;
    use opentelemetry::global::BoxedTracer;
    use opentelemetry::trace::noop::NoopTracer;

    #[test]
    fn the_number_of_open_spans_is_limited() {
        let tracing = Tracing::with(BoxedTracer::new(Box::new(NoopTracer::new())));
        let mut open: Vec<_> = std::iter::from_fn(|| tracing.try_open_send()).collect();
        assert_eq!(open.len(), MAX_OPEN_SENDS);
        assert!(SendSpan::begin(&tracing, "c", &ProducerRecord::new("t")).is_none());
        open.truncate(1);
        assert!(tracing.try_open_send().is_some());
    }

    #[test]
    fn without_a_tracer_there_is_no_span() {
        assert!(SendSpan::begin(&Tracing::off(), "c", &ProducerRecord::new("t")).is_none());
    }
}
