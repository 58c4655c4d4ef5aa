//! Finds the trace context that a write belongs to.

use http::HeaderMap;
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, TraceContextExt};
pub use thalweg_client::trace::Tracing;
use thalweg_client::trace::{TRACEPARENT, TRACESTATE, context_of, parse, parse_bytes, remote};
use thalweg_core::batch::BatchIter;
use thalweg_partition::replicas::{Partition, Role};
use thalweg_partition::trace::AppendSpan;
use thalweg_proto::v1::{self, produce_request::Payload};

/// How many headers of a record are searched for a trace context.
const MAX_LOOKED_AT: usize = 32;
/// The most trace contexts that the span of one batch refers to.
const MAX_CONTEXTS: usize = 128;

/// The context in which to serve a unary Produce, if it differs from the current one.
///
/// A caller may send its trace context in the call's metadata, or only in the headers of its records. In the
/// second case the context of the first record is used, and the call's own span is linked to it.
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
            let context = of_first_record(request)?;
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
        None => of_first_record(request.produce.as_ref()?),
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

/// Starts the span for the append of a batch that came without a trace context. The span continues the trace
/// of the first sampled record, and is linked to those of the others.
pub(crate) fn span_of_records(
    partition: &Partition,
    role: &Role,
    batch: &[u8],
    max_inflated_bytes: usize,
) -> Option<AppendSpan> {
    let tracing = partition.traces().tracing();
    if !tracing.propagates() {
        return None;
    }
    let mut contexts = of_batch(batch, max_inflated_bytes).into_iter();
    let span = AppendSpan::begin(tracing, &contexts.next()?, partition, role)?;
    contexts.for_each(|context| span.link(context));
    Some(span)
}

/// The contexts of the first sampled records in a batch, which may be malformed.
fn of_batch(bytes: &[u8], max_inflated_bytes: usize) -> Vec<SpanContext> {
    let Some(Ok(batch)) = BatchIter::new(bytes).next() else { return Vec::new() };
    let found = batch.walk_with_permit(&mut Vec::new(), max_inflated_bytes, |records| {
        let sampled = records.map_while(Result::ok).filter_map(|record| {
            context_of(record.headers.iter().take(MAX_LOOKED_AT).map(|header| (header.key, header.value)))
        });
        Ok(Vec::from_iter(sampled.take(MAX_CONTEXTS)))
    });
    let mut contexts = found.unwrap_or_default();
    contexts.dedup();
    contexts
}

/// Looks only at plain records, because the broker decodes them anyway. An encoded batch is not decoded for
/// this.
fn of_first_record(request: &v1::ProduceRequest) -> Option<SpanContext> {
    let Some(Payload::Records(set)) = &request.payload else { return None };
    let headers = set.records.first()?.headers.iter().take(MAX_LOOKED_AT);
    context_of(headers.map(|header| (header.key.as_bytes(), header.value.as_deref())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry::global::BoxedTracer;
    use opentelemetry::trace::noop::NoopTracer;
    use thalweg_core::Timestamp;
    use thalweg_core::batch::{BatchBuilder, Header, ProducerStamp};
    use thalweg_core::compression::Compression;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    const OTHER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn on() -> Tracing {
        Tracing::with(BoxedTracer::new(Box::new(NoopTracer::new())))
    }

    fn records(parent: Option<&'static str>) -> v1::ProduceRequest {
        let header = |value: &'static str| v1::Header {
            key: TRACEPARENT.to_owned(),
            value: Some(value.as_bytes().into()),
            ..Default::default()
        };
        let headers = parent.map(header).into_iter().collect();
        let records = vec![v1::Record { headers, ..Default::default() }, v1::Record::default()];
        let payload = Some(Payload::Records(v1::RecordSet { records }));
        v1::ProduceRequest { payload, ..Default::default() }
    }

    fn trace_of(context: &Context) -> String {
        context.span().span_context().trace_id().to_string()
    }

    #[test]
    fn trace_context_comes_from_call_metadata_or_first_record() {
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

    #[test]
    fn a_batch_has_the_contexts_of_its_sampled_records() {
        let not_sampled = PARENT.replace("-01", "-00");
        let mut builder = BatchBuilder::new(Compression::Lz4, 1 << 10);
        for parent in [not_sampled.as_str(), OTHER, OTHER, "nonsense", PARENT] {
            let header = Header { key: TRACEPARENT.as_bytes(), value: Some(parent.as_bytes()) };
            builder.append(Timestamp(1), None, None, &[header]);
        }
        let batch = builder.finish(ProducerStamp::NONE);
        assert_eq!(of_batch(&batch, 1 << 20), [OTHER, PARENT].map(|parent| parse(parent, "").unwrap()));
        assert!(of_batch(&batch[..batch.len() - 1], 1 << 20).is_empty());
    }
}
