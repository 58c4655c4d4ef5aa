//! Spans of reading: `poll TOPIC` for received records, and `process TOPIC` for the processing of one record.

use super::propagation::{extract, sender_in};
use super::{Tracing, context_of, messaging, operation_type, partition_id};
use crate::consumer::ConsumerRecord;
use crate::reader::Chunk;
use opentelemetry::trace::{Link, Span, SpanBuilder, SpanContext, SpanKind, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use std::time::SystemTime;
use thalweg_types::{PartitionId, TopicName};

/// The most links of one span.
pub(super) const MAX_LINKS: usize = 128;

/// A running call for records. It makes no span if it is cancelled or returns no records.
#[derive(Debug)]
pub(crate) struct Receiving {
    since: Option<SystemTime>,
}

/// The reader or consumer that receives the records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Receiver<'a> {
    pub(crate) tracing: &'a Tracing,
    pub(crate) client_id: &'a str,
    pub(crate) group: Option<&'a str>,
}

impl Receiving {
    /// Notes the start of the call.
    pub(crate) fn begin(tracing: &Tracing) -> Receiving {
        Receiving { since: tracing.is_on().then(SystemTime::now) }
    }

    /// Makes the span for these records of one partition.
    pub(crate) fn records(&self, who: Receiver<'_>, records: &[ConsumerRecord]) {
        let (Some(since), Some(first)) = (self.since, records.first()) else { return };
        let contexts = records.iter().filter_map(ConsumerRecord::trace_context);
        let links = contexts.take(MAX_LINKS).map(Link::with_context).collect();
        make_poll_span(who, since, &first.topic, first.partition, Some(records.len()), links);
    }

    /// Makes the span for this chunk. This reads all record headers, so a chunk costs more with tracing.
    pub(crate) fn chunk(&self, who: Receiver<'_>, chunk: &Chunk) {
        let Some(since) = self.since else { return };
        let mut links = Vec::new();
        let (mut count, mut scratch) = (0, Vec::new());
        // Damage is ignored here. The application gets the error when it reads the records.
        let whole = chunk.for_each_record(&mut scratch, |record| {
            count += 1;
            if links.len() < MAX_LINKS {
                let headers = record.headers.iter().map(|header| (header.key, header.value));
                links.extend(context_of(headers).map(Link::with_context));
            }
        });
        make_poll_span(who, since, &chunk.topic.0, chunk.partition, whole.is_ok().then_some(count), links);
    }
}

/// Makes the span `poll TOPIC`, if a record or the caller belongs to a trace. Otherwise the span would only
/// show that somebody polls.
fn make_poll_span(
    who: Receiver<'_>,
    since: SystemTime,
    topic: &TopicName,
    partition: PartitionId,
    count: Option<usize>,
    links: Vec<Link>,
) {
    let current = Context::current();
    if links.is_empty() && !current.span().span_context().is_sampled() {
        return;
    }
    let builder = SpanBuilder::from_name(format!("poll {topic}"))
        .with_kind(SpanKind::Client)
        .with_start_time(since)
        .with_links(links);
    let Some(mut span) = who.tracing.start(builder, &current) else { return };
    span.set_attributes(messaging("poll", topic.as_str()));
    span.set_attribute(operation_type("receive"));
    span.set_attribute(partition_id(partition));
    span.set_attribute(KeyValue::new("messaging.client.id", who.client_id.to_owned()));
    if let Some(count) = count {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        span.set_attribute(KeyValue::new("messaging.batch.message_count", count));
    }
    if let Some(group) = who.group {
        span.set_attribute(KeyValue::new("messaging.consumer.group.name", group.to_owned()));
    }
    span.end();
}

impl ConsumerRecord {
    /// The context of the span that sent this record, from the record's headers. `None` if the span was not
    /// sampled.
    pub fn trace_context(&self) -> Option<SpanContext> {
        context_of(self.headers.iter().map(|header| (&*header.key, header.value.as_deref())))
    }
}

/// Starts a span `process TOPIC` for one record. It is a child of the current span, and is linked to the span
/// that sent the record. The result also has the rest of the record's context, such as its baggage. Without a
/// tracer this returns the current context. See [`Consumer::process_span`](crate::Consumer::process_span).
pub(crate) fn process(who: Receiver<'_>, record: &ConsumerRecord) -> Context {
    let current = Context::current();
    if !who.tracing.is_on() {
        return current;
    }
    let sent = extract(&current, record.headers.iter().map(|header| (&*header.key, header.value.as_deref())));
    let sender =
        sender_in(&sent, &current).filter(SpanContext::is_sampled).or_else(|| record.trace_context());
    let builder = SpanBuilder::from_name(format!("process {}", record.topic))
        .with_kind(SpanKind::Consumer)
        .with_links(Vec::from_iter(sender.map(Link::with_context)));
    let Some(mut span) = who.tracing.start_even_if_unrecorded(builder, &current) else { return current };
    span.set_attributes(messaging("process", record.topic.as_str()));
    span.set_attribute(operation_type("process"));
    span.set_attribute(partition_id(record.partition));
    span.set_attribute(KeyValue::new("thalweg.offset", record.offset.get()));
    span.set_attribute(KeyValue::new("messaging.client.id", who.client_id.to_owned()));
    if let Some(group) = who.group {
        span.set_attribute(KeyValue::new("messaging.consumer.group.name", group.to_owned()));
    }
    sent.with_span(span)
}
