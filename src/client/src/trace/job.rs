//! The span `process TOPIC` of a handler's call.

use super::propagation::{extract, sender_in};
use super::receive::MAX_LINKS;
use super::{TRACEPARENT, TRACESTATE, messaging, operation_type, parse_bytes, partition_id};
use crate::{Client, ConsumerRecord, Job, JobError};
use opentelemetry::trace::{FutureExt, Link, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt};
use opentelemetry::{Context, ContextGuard, KeyValue};
use std::time::{Duration, SystemTime};
use thalweg_types::delay::DUE_HEADER;
use thalweg_types::queue::REDRIVE_HEADER;

/// The age from which a job no longer joins the trace of its sender.
const LONG_WAIT: Duration = Duration::from_secs(600);

impl Job {
    /// The context of the span that has sent the record, even if that span is not sampled.
    pub fn trace_context(&self) -> Option<SpanContext> {
        parse_bytes(self.header(TRACEPARENT)?, self.header(TRACESTATE).unwrap_or_default())
    }

    fn header(&self, name: &str) -> Option<&[u8]> {
        self.record.stored_headers().find(|header| header.key == name.as_bytes())?.value
    }

    /// Whether the sender's trace may have ended long ago. Delayed and redriven records have new timestamps.
    fn has_waited_long(&self) -> bool {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let written = Duration::from_millis(self.record.timestamp_ms().try_into().unwrap_or(u64::MAX));
        now.saturating_sub(written) > LONG_WAIT
            || self.header(DUE_HEADER).is_some()
            || self.header(REDRIVE_HEADER).is_some()
    }
}

/// The span of one call of a handler. If it is dropped before the handler returns, it ends as failed.
#[derive(Debug)]
pub(crate) struct JobSpan(Context);

/// The error of a handler.
pub(crate) trait SpanFailure {
    /// The kind of the failure and its reason. `None` if the call does not count as failed.
    fn as_failure(&self) -> Option<(&'static str, &str)>;
}

impl JobSpan {
    /// Starts a span that links to the record's sender. It is also the sender's child, unless the job has waited
    /// long. The rest of the record's context, such as its baggage, always applies. `None` without a tracer.
    pub(crate) fn begin(client: &Client, queue: &str, job: &Job) -> Option<JobSpan> {
        if !client.tracing().is_on() {
            return None;
        }
        let current = Context::current();
        let sent = extract(&current, job.record.stored_headers().map(|header| (header.key, header.value)));
        let sender = sender_in(&sent, &current).or_else(|| job.trace_context());
        let parent = if job.has_waited_long() { &current } else { &sent };
        let span = JobSpan::start(client, queue, Some(&job.topic), Vec::from_iter(sender), parent, &sent)?;
        span.0.span().set_attributes([
            partition_id(job.partition),
            KeyValue::new("thalweg.offset", job.record.offset),
            KeyValue::new("thalweg.delivery_count", i64::from(job.delivery_count)),
        ]);
        Some(span)
    }

    /// Like [`begin`](Self::begin), for the records of a group. The span of several records only links to their
    /// senders.
    pub(crate) fn of_records(client: &Client, group: &str, records: &[ConsumerRecord]) -> Option<JobSpan> {
        if !client.tracing().is_on() {
            return None;
        }
        let current = Context::current();
        let first = records.first()?;
        if records.len() > 1 {
            let senders = records.iter().filter_map(ConsumerRecord::trace_context).take(MAX_LINKS).collect();
            let topic = records.iter().all(|one| one.topic == first.topic).then_some(first.topic.as_str());
            let span = JobSpan::start(client, group, topic, senders, &current, &current)?;
            span.0.span().set_attribute(KeyValue::new("messaging.batch.message_count", records.len() as i64));
            return Some(span);
        }
        let headers = || first.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
        let sent = extract(&current, headers());
        let sender = sender_in(&sent, &current).or_else(|| first.trace_context());
        let was_delayed = headers().any(|(key, _)| key == DUE_HEADER.as_bytes());
        let parent = if was_delayed { &current } else { &sent };
        let span =
            JobSpan::start(client, group, Some(first.topic.as_str()), Vec::from_iter(sender), parent, &sent)?;
        span.0.span().set_attributes([
            partition_id(first.partition),
            KeyValue::new("thalweg.offset", first.offset.get()),
        ]);
        Some(span)
    }

    /// Starts a child of `parent`, and adds it to `context`. Records of several topics have no `topic`.
    fn start(
        client: &Client,
        group: &str,
        topic: Option<&str>,
        senders: Vec<SpanContext>,
        parent: &Context,
        context: &Context,
    ) -> Option<JobSpan> {
        let builder =
            SpanBuilder::from_name(topic.map_or("process".to_owned(), |topic| format!("process {topic}")))
                .with_kind(SpanKind::Consumer)
                .with_links(senders.into_iter().map(Link::with_context).collect());
        // The handler also gets a span that is not sampled, so that its own spans follow this decision.
        let context = context.with_span(client.tracing().start_even_if_unrecorded(builder, parent)?);
        let span = context.span();
        if span.is_recording() {
            let applies =
                |one: &KeyValue| topic.is_some() || one.key.as_str() != "messaging.destination.name";
            span.set_attributes(messaging("process", topic.unwrap_or_default()).into_iter().filter(applies));
            span.set_attributes([
                operation_type("process"),
                KeyValue::new("messaging.client.id", client.config().client_id.clone()),
                KeyValue::new("messaging.consumer.group.name", group.to_owned()),
            ]);
        }
        Some(JobSpan(context))
    }

    /// Makes the span the current one of this thread.
    pub(crate) fn attach(&self) -> ContextGuard {
        self.0.clone().attach()
    }

    /// Runs a handler's future in the span.
    pub(crate) async fn run<E: SpanFailure>(
        self,
        handling: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let result = handling.with_context(self.0.clone()).await;
        self.end(result.as_ref().err().and_then(E::as_failure));
        result
    }

    /// Calls a blocking handler in the span.
    pub(crate) fn run_blocking(self, handler: impl FnOnce() -> Result<(), JobError>) -> Result<(), JobError> {
        let _attached = self.attach();
        let result = handler();
        self.end(result.as_ref().err().and_then(JobError::as_failure));
        result
    }

    /// Ends the span, unless it has ended. A failure has a kind and a reason.
    fn end(&self, failure: Option<(&'static str, &str)>) {
        let span = self.0.span();
        if !span.is_recording() {
            return;
        }
        if let Some((kind, reason)) = failure {
            span.set_attribute(KeyValue::new("error.type", kind));
            span.set_status(Status::error(reason.to_owned()));
        }
        span.end();
    }
}

impl Drop for JobSpan {
    fn drop(&mut self) {
        let kind = if std::thread::panicking() { "panic" } else { "cancelled" };
        self.end(Some((kind, "the handler has not returned")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry::trace::Span;
    use std::borrow::Cow;
    use std::sync::mpsc::{Sender, channel};

    /// A span that sends the values of its attributes until it ends.
    struct Reporting(Option<Sender<String>>, SpanContext);

    impl Span for Reporting {
        fn add_event_with_timestamp<T: Into<Cow<'static, str>>>(
            &mut self,
            _: T,
            _: SystemTime,
            _: Vec<KeyValue>,
        ) {
        }
        fn set_status(&mut self, _: Status) {}
        fn update_name<T: Into<Cow<'static, str>>>(&mut self, _: T) {}
        fn add_link(&mut self, _: SpanContext, _: Vec<KeyValue>) {}
        fn span_context(&self) -> &SpanContext {
            &self.1
        }
        fn is_recording(&self) -> bool {
            self.0.is_some()
        }
        fn set_attribute(&mut self, attribute: KeyValue) {
            self.0.as_ref().unwrap().send(attribute.value.to_string()).unwrap();
        }
        fn end_with_timestamp(&mut self, _: SystemTime) {
            self.0 = None;
        }
    }

    /// Checks the `error.type` of a handler's span, both in a task and on a blocking thread.
    async fn check(handler: fn() -> Result<(), JobError>, expected: &[&str]) {
        let handler = move || {
            assert!(Context::current().has_active_span());
            handler()
        };
        let (sender, errors) = channel();
        let span = || JobSpan(Context::new().with_span(Reporting(Some(sender.clone()), SpanContext::NONE)));
        let _ = tokio::spawn(span().run(async move { handler() })).await;
        assert_eq!(Vec::from_iter(errors.try_iter()), expected);
        let blocking = span();
        let _ = tokio::task::spawn_blocking(move || blocking.run_blocking(handler)).await;
        assert_eq!(Vec::from_iter(errors.try_iter()), expected);
    }

    #[tokio::test]
    async fn a_span_fails_if_its_delivery_counts_as_failed() {
        check(|| Ok(()), &[]).await;
        check(|| Err(JobError::snooze(Duration::ZERO)), &[]).await;
        check(|| Err(JobError::failed("")), &["failed"]).await;
        check(|| Err(JobError::reject("")), &["rejected"]).await;
        check(|| panic!("on purpose"), &["panic"]).await;
    }
}
