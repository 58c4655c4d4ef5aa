//! [`StepSpan`]: the span of something that a feature does with records, such as a delivery to a worker.

use super::{Senders, Tracing, current};
use crate::CallFuture;
use opentelemetry::trace::{FutureExt, Span, SpanBuilder, SpanContext, Status, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use thalweg_trace::{messaging, partition_id, remote};
use thalweg_types::PartitionId;

/// The name and the attributes of a span `OPERATION TOPIC`.
#[derive(Debug, Clone, Copy)]
pub struct TracedStep<'a> {
    /// The operation.
    pub operation: &'static str,
    /// The topic.
    pub topic: &'a str,
    /// The partition.
    pub partition: PartitionId,
    /// The queue on whose behalf the broker acts.
    pub queue: Option<&'a str>,
}

impl TracedStep<'_> {
    /// Starts the span for records that are arriving. It is a child of the current call, or else of the first
    /// sender.
    pub fn begin_on_arrival(self, tracing: &Tracing, senders: Senders) -> StepSpan {
        match current(tracing).or_else(|| senders.first().cloned()) {
            Some(parent) => self.begin(tracing, Some(parent), senders),
            None => StepSpan(None),
        }
    }

    /// Starts the span for stored records, if one of them is traced. Their traces may have ended long ago, so
    /// the span only links to them. It is a child of the current call, or else begins a trace.
    pub fn begin_after_wait(self, tracing: &Tracing, senders: Senders) -> StepSpan {
        match senders.first() {
            Some(_) => self.begin(tracing, current(tracing), senders),
            None => StepSpan(None),
        }
    }

    fn begin(self, tracing: &Tracing, parent: Option<SpanContext>, senders: Senders) -> StepSpan {
        let TracedStep { operation, topic, partition, queue } = self;
        let links = senders.into_links(parent.as_ref());
        let builder = SpanBuilder::from_name(format!("{operation} {topic}")).with_links(links);
        let parent = parent.map_or_else(Context::new, remote);
        let Some(mut span) = tracing.start(builder, &parent) else { return StepSpan(None) };
        span.set_attributes(messaging(operation, topic));
        span.set_attribute(partition_id(partition));
        if let Some(queue) = queue {
            span.set_attribute(KeyValue::new("messaging.consumer.group.name", queue.to_owned()));
        }
        StepSpan(Some(parent.with_span(span)))
    }
}

/// The span of a step, if the step is traced. It ends when it is dropped.
#[derive(Debug)]
pub struct StepSpan(Option<Context>);

impl StepSpan {
    /// Sets an attribute. `value` is called only if the step is traced.
    pub fn set_number(&self, name: &'static str, value: impl FnOnce() -> i64) {
        if let Some(context) = &self.0 {
            context.span().set_attribute(KeyValue::new(name, value()));
        }
    }

    /// Runs a call in the span, and ends the span with the call's result.
    pub fn around<'a, T: 'a>(self, call: CallFuture<'a, T>) -> CallFuture<'a, T> {
        let Some(context) = self.0 else { return call };
        Box::pin(async move {
            let result = call.with_context(context.clone()).await;
            let span = context.span();
            if let Err(error) = &result {
                span.set_attribute(KeyValue::new("error.type", error.code.as_str()));
                span.set_status(Status::error(error.message.clone()));
            }
            span.end();
            result
        })
    }
}
