//! The span `append TOPIC` of a traced batch on the leader.

use super::partition::TracedBatch;
use super::{Tracing, attributes};
use crate::replicas::{Partition, Role};
use opentelemetry::trace::{Link, SpanBuilder, SpanContext, Status, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use std::time::SystemTime;
use thalweg_log::Appended;
use thalweg_proto::ApiError;
use thalweg_trace::remote;

/// The span of one append. It ends when the batch is in the log, or when the batch is refused.
#[derive(Debug)]
pub struct AppendSpan {
    tracing: Tracing,
    context: Context,
    since: SystemTime,
}

impl AppendSpan {
    /// Starts the span before the batch is checked. `None` if the tracer does not sample it.
    pub fn begin(
        tracing: &Tracing,
        parent: Option<SpanContext>,
        links: Vec<Link>,
        partition: &Partition,
        role: &Role,
    ) -> Option<AppendSpan> {
        let at = partition.topic_partition();
        let since = SystemTime::now();
        let builder = SpanBuilder::from_name(format!("append {}", at.topic)).with_start_time(since);
        let parent = parent.map_or_else(Context::new, remote);
        let span = tracing.start(builder.with_links(links), &parent)?;
        let context = parent.with_span(span);
        // Only the leader appends, so this broker is the leader.
        context.span().set_attributes(attributes("append", at, role.leader, role.leader_epoch));
        Some(AppendSpan { tracing: tracing.clone(), context, since })
    }

    /// Ends the span: the batch is in the log. Also starts the spans that follow the batch to the followers
    /// and to the high watermark. Call this before anybody is told of the append.
    pub fn appended(&self, partition: &Partition, role: &Role, appended: &Appended) {
        let span = self.context.span();
        span.set_attribute(KeyValue::new("thalweg.offset", appended.base_offset.get()));
        let records = appended.last_offset.get() - appended.base_offset.get() + 1;
        span.set_attribute(KeyValue::new("messaging.batch.message_count", records));
        if appended.duplicate {
            span.set_attribute(KeyValue::new("thalweg.duplicate", true));
        }
        span.end();
        if !appended.duplicate {
            let batch = TracedBatch::new(&self.tracing, &self.context, self.since, partition, role, appended);
            partition.traced(batch);
        }
    }

    /// Ends the span: the batch was refused.
    pub fn refused(&self, error: &ApiError) {
        let span = self.context.span();
        span.set_attribute(KeyValue::new("error.type", error.code.as_str()));
        span.set_status(Status::error(error.message.clone()));
        span.end();
    }
}
