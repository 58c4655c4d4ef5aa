//! Carries OpenTelemetry's context in the headers of records, with the process's propagator.

use super::{MAX_TRACESTATE, SendSpan, TRACEPARENT, TRACESTATE, Tracing};
use crate::producer::ProducerRecord;
use opentelemetry::propagation::{Extractor, Injector};
use opentelemetry::trace::{SpanContext, TraceContextExt};
use opentelemetry::{Context, global};
use std::borrow::Cow;
use thalweg_types::batch::{HEADER_LEN, Header, record_size_bound};

/// The names and values of the headers that carry a context.
#[derive(Debug, Default)]
pub(crate) struct ContextHeaders(Vec<(String, String)>);

impl ContextHeaders {
    /// The headers for the context of a record's span, or without one for the current context. Empty without a
    /// tracer.
    pub(crate) fn of(tracing: &Tracing, span: Option<&SendSpan>) -> ContextHeaders {
        let mut headers = ContextHeaders::default();
        if tracing.is_on() {
            let context = span.map_or_else(Context::current, |span| span.context().clone());
            global::get_text_map_propagator(|propagator| propagator.inject_context(&context, &mut headers));
        }
        headers
    }

    /// The record's headers, followed by those that it lacks. None is added if the record would exceed `max_size`.
    pub(crate) fn added_to<'a>(
        &'a self,
        record: &ProducerRecord<'a>,
        max_size: usize,
    ) -> Cow<'a, [Header<'a>]> {
        if self.0.is_empty() {
            return Cow::Borrowed(record.headers);
        }
        let has = |name: &str| record.headers.iter().any(|header| header.key == name.as_bytes());
        let mut headers = record.headers.to_vec();
        for (name, value) in &self.0 {
            let is_of_other_span = name == TRACESTATE && has(TRACEPARENT);
            if !has(name) && !is_of_other_span {
                headers.push(Header { key: name.as_bytes(), value: Some(value.as_bytes()) });
            }
        }
        if HEADER_LEN + record_size_bound(record.key, record.value, &headers) > max_size {
            headers.truncate(record.headers.len());
        }
        Cow::Owned(headers)
    }
}

impl Injector for ContextHeaders {
    fn set(&mut self, key: &str, value: String) {
        let is_too_long = key == TRACESTATE && value.len() > MAX_TRACESTATE;
        if !value.is_empty() && !is_too_long {
            self.0.push((key.to_owned(), value));
        }
    }
}

/// Those headers of a record that are text.
struct TextHeaders<'a>(Vec<(&'a str, &'a str)>);

impl Extractor for TextHeaders<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| *value)
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(|(name, _)| *name).collect()
    }
}

/// Returns `base` with the context that these headers (names and values) carry for the process's propagator, such
/// as the sender's span and its baggage.
pub fn extract<'a>(
    base: &Context,
    headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Context {
    let mut texts = TextHeaders(Vec::new());
    for (name, value) in headers {
        if let (Ok(name), Some(Ok(value))) = (str::from_utf8(name), value.map(str::from_utf8)) {
            texts.0.push((name, value));
        }
    }
    global::get_text_map_propagator(|propagator| propagator.extract_with_context(base, &texts))
}

/// The span that [`extract`] has put into the context `sent`, in place of the span of `base`.
pub(super) fn sender_in(sent: &Context, base: &Context) -> Option<SpanContext> {
    let sender = sent.span().span_context().clone();
    let is_new = sender != *base.span().span_context();
    (sender.is_valid() && is_new).then_some(sender)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(state: &str) -> ContextHeaders {
        let mut headers = ContextHeaders::default();
        for (name, value) in [(TRACEPARENT, "parent"), (TRACESTATE, state), ("baggage", "tenant=small")] {
            headers.set(name, value.to_owned());
        }
        headers
    }

    /// The names of the headers of a record that has one of its own.
    fn names(context: &ContextHeaders, own: &str) -> Vec<String> {
        let own = [Header { key: own.as_bytes(), value: None }];
        let headers = context.added_to(&ProducerRecord::new("t").headers(&own), 1 << 20);
        headers.iter().map(|header| String::from_utf8_lossy(header.key).into_owned()).collect()
    }

    #[test]
    fn the_context_follows_the_records_own_headers() {
        assert_eq!(names(&context("a=1"), "mine"), ["mine", TRACEPARENT, TRACESTATE, "baggage"]);
        assert_eq!(names(&context(""), "mine"), ["mine", TRACEPARENT, "baggage"]);
    }

    #[test]
    fn the_applications_own_headers_are_kept() {
        assert_eq!(names(&context("a=1"), TRACEPARENT), [TRACEPARENT, "baggage"]);
        assert_eq!(names(&context("a=1"), "baggage"), ["baggage", TRACEPARENT, TRACESTATE]);
    }

    #[test]
    fn without_a_context_the_headers_are_not_copied() {
        let own = [Header { key: b"mine", value: None }];
        let context = ContextHeaders::default();
        let headers = context.added_to(&ProducerRecord::new("t").headers(&own), 1 << 20);
        assert!(matches!(headers, Cow::Borrowed([_])));
    }

    #[test]
    fn a_context_never_makes_a_record_too_large() {
        let context = context(&"a".repeat(200));
        let value = [0; 900];
        let record = ProducerRecord::new("t").value(&value);
        assert!(context.added_to(&record, 1_000).is_empty());
        assert_eq!(context.added_to(&record, 2_000).len(), 3);
    }
}
