//! Finds the trace context that a write belongs to, and links the broker's spans to the senders of records.

mod senders;
mod step;

pub use senders::Senders;
pub use step::{StepSpan, TracedStep};

use http::HeaderMap;
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, TraceContextExt};
use thalweg_partition::replicas::{Partition, Role};
use thalweg_partition::trace::AppendSpan;
use thalweg_proto::v1::{self, produce_request::Payload};
pub use thalweg_trace::Tracing;
use thalweg_trace::{TRACEPARENT, TRACESTATE, parse, parse_bytes, remote};
use thalweg_types::batch::BatchIter;

/// The context in which to serve a unary Produce, if it differs from the current one.
///
/// A caller may send its trace context in the call's metadata, or only in the headers of its records. In the
/// second case the context of the first sampled record is used, and the call's own span is linked to it.
pub fn of_call(tracing: &Tracing, headers: &HeaderMap, request: &v1::ProduceRequest) -> Option<Context> {
    if !tracing.propagates() {
        return None;
    }
    match headers.get(TRACEPARENT) {
        // The server's tracing layer has already read the header.
        Some(_) if Context::map_current(Context::has_active_span) => None,
        Some(parent) => {
            let state = headers.get(TRACESTATE).map(http::HeaderValue::as_bytes);
            parse_bytes(parent.as_bytes(), state.unwrap_or_default()).map(remote)
        }
        None => {
            let context = first_sender(request)?;
            Context::map_current(|current| current.span().add_link(context.clone(), Vec::new()));
            Some(remote(context))
        }
    }
}

/// The span of a request on a stream, if the request is traced.
pub fn of_stream(tracing: &Tracing, request: &v1::ProduceStreamRequest) -> Option<SpanContext> {
    if !tracing.propagates() {
        return None;
    }
    match &request.trace_context {
        Some(told) => parse(&told.traceparent, &told.tracestate).filter(SpanContext::is_sampled),
        None => first_sender(request.produce.as_ref()?),
    }
}

/// The span in which the current call is served, if the call is traced.
pub fn current(tracing: &Tracing) -> Option<SpanContext> {
    if !tracing.is_on() {
        return None;
    }
    Context::map_current(|context| {
        let span = context.span();
        span.span_context().is_sampled().then(|| span.span_context().clone())
    })
}

/// The parent of the span of an append.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AppendParent<'a> {
    /// The span that has sent the request.
    Caller(&'a SpanContext),
    /// The sender of the first sampled record. This is for requests that cannot have a trace context.
    FirstSender,
    /// The span begins a trace. This is for records whose own traces may have ended long ago.
    None,
}

/// Starts the span of an append, with links to the senders of its records. `None` if neither the request nor a
/// record is traced.
pub(crate) fn append_span(
    parent: AppendParent<'_>,
    partition: &Partition,
    role: &Role,
    batch: &[u8],
    max_inflated_bytes: usize,
) -> Option<AppendSpan> {
    let tracing = partition.traces().tracing();
    if !tracing.is_on() {
        return None;
    }
    // The bytes are not checked yet. Further batches in them must not be decompressed: the append refuses them.
    let batch =
        BatchIter::new(batch).next().and_then(Result::ok).map(|first| first.bytes).unwrap_or_default();
    let senders = Senders::of_batches(tracing, batch, max_inflated_bytes, |_| true);
    let parent = match (parent, senders.first()) {
        (AppendParent::Caller(span), _) | (AppendParent::FirstSender, Some(span)) => Some(span.clone()),
        (AppendParent::None, Some(_)) => None,
        (_, None) => return None,
    };
    let links = senders.into_links(parent.as_ref());
    AppendSpan::begin(tracing, parent, links, partition, role)
}

/// Looks only at plain records, because the broker decodes them anyway. An encoded batch is not decoded for
/// this.
fn first_sender(request: &v1::ProduceRequest) -> Option<SpanContext> {
    let Some(Payload::Records(set)) = &request.payload else { return None };
    set.records.iter().find_map(|record| senders::sender_of(record.stored_headers()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry::global::BoxedTracer;
    use opentelemetry::trace::noop::NoopTracer;

    pub(super) const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    pub(super) const OTHER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    pub(super) fn on() -> Tracing {
        Tracing::with(BoxedTracer::new(Box::new(NoopTracer::new())))
    }

    fn records(parent: Option<&'static str>) -> v1::ProduceRequest {
        let header = |value: &'static str| v1::Header {
            key: TRACEPARENT.to_owned(),
            value: Some(value.as_bytes().into()),
            ..Default::default()
        };
        let headers = parent.map(header).into_iter().collect();
        let records = vec![v1::Record::default(), v1::Record { headers, ..Default::default() }];
        let payload = Some(Payload::Records(v1::RecordSet { records }));
        v1::ProduceRequest { payload, ..Default::default() }
    }

    fn trace_of(context: &Context) -> String {
        context.span().span_context().trace_id().to_string()
    }

    #[test]
    fn trace_context_comes_from_call_metadata_or_first_sampled_record() {
        let mut headers = HeaderMap::new();
        assert!(of_call(&on(), &headers, &records(None)).is_none());
        let found = of_call(&on(), &headers, &records(Some(OTHER))).unwrap();
        assert_eq!(trace_of(&found), "4bf92f3577b34da6a3ce929d0e0e4736");
        headers.insert(TRACEPARENT, PARENT.parse().unwrap());
        let found = of_call(&on(), &headers, &records(Some(OTHER))).unwrap();
        assert_eq!(trace_of(&found), "0af7651916cd43dd8448eb211c80319c");
        // A malformed context in the metadata is ignored. The record's context does not replace it.
        headers.insert(TRACEPARENT, "00-xyz".parse().unwrap());
        assert!(of_call(&on(), &headers, &records(Some(OTHER))).is_none());
        assert!(of_call(&Tracing::off(), &headers, &records(Some(OTHER))).is_none());
    }

    #[test]
    fn a_context_that_the_server_has_read_is_not_read_again() {
        let mut headers = HeaderMap::new();
        headers.insert(TRACEPARENT, PARENT.parse().unwrap());
        let _served = remote(parse(OTHER, "").unwrap()).attach();
        assert!(of_call(&on(), &headers, &records(None)).is_none());
        assert_eq!(current(&on()), parse(OTHER, ""));
        assert_eq!(current(&Tracing::off()), None);
    }

    #[test]
    fn trace_context_comes_from_the_stream_request() {
        let told = |parent: &str| v1::ProduceStreamRequest {
            trace_context: Some(v1::TraceContext { traceparent: parent.to_owned(), ..Default::default() }),
            produce: Some(records(Some(OTHER))),
            ..Default::default()
        };
        assert_eq!(of_stream(&on(), &told(PARENT)), parse(PARENT, ""));
        assert_eq!(of_stream(&Tracing::off(), &told(PARENT)), None);
        for bad in ["", "nonsense", &"0".repeat(10_000), &format!("{}00", &PARENT[..53])] {
            assert_eq!(of_stream(&on(), &told(bad)), None, "{bad}");
        }
        let plain = v1::ProduceStreamRequest { trace_context: None, ..told("") };
        assert_eq!(of_stream(&on(), &plain), parse(OTHER, ""));
    }
}
