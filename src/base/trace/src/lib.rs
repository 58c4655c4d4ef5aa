//! Trace contexts and spans, for the SDK and the servers. It uses only OpenTelemetry's API, and does nothing in a
//! process without a tracer provider.
#![forbid(unsafe_code)]

mod wire;

pub use wire::{
    MAX_TRACEPARENT, MAX_TRACESTATE, TRACEPARENT, TRACESTATE, current, inject, parse, parse_bytes, to_wire,
    wire_size,
};

pub use opentelemetry;

use opentelemetry::global::{BoxedSpan, BoxedTracer};
use opentelemetry::trace::{
    Span, SpanBuilder, SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState, Tracer,
};
use opentelemetry::{Context, KeyValue, global};
use std::fmt;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::codegen::http::Uri;

/// The value of `messaging.system` in all spans.
pub const SYSTEM: &str = "thalweg";
/// The most open spans of sent records of one client. An open span takes about 1 KiB outside the producer's
/// buffer memory until the record's outcome. Further records are sent without a span.
pub const MAX_OPEN_SENDS: usize = 8192;
/// A trace id that no real context has. [`Tracing::of_client`] tests the tracer with it.
const PROBE_TRACE_ID: u128 = 1;
/// The span id for that test.
const PROBE_SPAN_ID: u64 = 1;

/// The process's tracer, if there is one. Cheap to clone and to query.
#[derive(Clone, Default)]
pub struct Tracing(Option<Arc<Inner>>);

struct Inner {
    tracer: BoxedTracer,
    propagates: bool,
    /// The attributes that name the server in each span of a client.
    server: Vec<KeyValue>,
    /// One permit for each further span of a sent record.
    sends: Arc<Semaphore>,
}

impl Inner {
    fn new(tracer: BoxedTracer, propagates: bool, server: Vec<KeyValue>) -> Inner {
        Inner { tracer, propagates, server, sends: Arc::new(Semaphore::new(MAX_OPEN_SENDS)) }
    }
}

impl Tracing {
    /// Uses the tracer provider that the process has at this moment. A provider that is installed later has
    /// no effect.
    pub fn of_process(library: &'static str) -> Tracing {
        Tracing::of_client(library, &[])
    }

    /// Like [`of_process`](Self::of_process). The spans name the first bootstrap address as their server: it
    /// stands for the cluster, whichever broker has a record.
    pub fn of_client(library: &'static str, bootstrap: &[String]) -> Tracing {
        let tracer = global::tracer(library);
        // A no-op tracer returns the context that it is given. Any other tracer makes no span while telemetry
        // is suppressed, so this test is never exported.
        let probe = SpanContext::new(
            TraceId::from_bytes(PROBE_TRACE_ID.to_be_bytes()),
            SpanId::from_bytes(PROBE_SPAN_ID.to_be_bytes()),
            TraceFlags::NOT_SAMPLED,
            true,
            TraceState::default(),
        );
        let context = Context::new().with_remote_span_context(probe.clone()).with_telemetry_suppressed();
        let answer = tracer.start_with_context("probe", &context);
        if *answer.span_context() == probe {
            return Tracing(None);
        }
        let server = bootstrap.first().map(|endpoint| server_attributes(endpoint)).unwrap_or_default();
        Tracing(Some(Arc::new(Inner::new(tracer, propagates(), server))))
    }

    /// Tracing without a tracer.
    pub const fn off() -> Tracing {
        Tracing(None)
    }

    /// Uses this tracer, and propagates its contexts.
    pub fn with(tracer: BoxedTracer) -> Tracing {
        Tracing(Some(Arc::new(Inner::new(tracer, true, Vec::new()))))
    }

    /// Whether there is a tracer.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Whether trace contexts are sent to other processes and accepted from them. This needs a tracer, and a
    /// propagator that knows `traceparent`.
    #[inline]
    pub fn propagates(&self) -> bool {
        self.0.as_ref().is_some_and(|inner| inner.propagates)
    }

    /// A permit for the span of one sent record. `None` if [`MAX_OPEN_SENDS`] spans are open.
    pub fn try_open_send(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0.as_ref()?.sends).try_acquire_owned().ok()
    }

    /// Starts a span. `None` if there is no tracer or the span is not recorded. Set attributes on the
    /// returned span, so that unrecorded spans cost little.
    pub fn start(&self, builder: SpanBuilder, parent: &Context) -> Option<BoxedSpan> {
        self.start_even_if_unrecorded(builder, parent).filter(Span::is_recording)
    }

    /// Like [`start`](Self::start), but also returns a span that is not recorded, so that its children follow the
    /// sampler's decision.
    pub fn start_even_if_unrecorded(&self, builder: SpanBuilder, parent: &Context) -> Option<BoxedSpan> {
        let inner = self.0.as_ref()?;
        let mut span = inner.tracer.build_with_context(builder, parent);
        if span.is_recording() {
            span.set_attributes(inner.server.iter().cloned());
        }
        Some(span)
    }
}

impl fmt::Debug for Tracing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tracing").field(&self.is_on()).finish()
    }
}

/// Whether the process's propagator knows `traceparent`. Without such a propagator, no context may be sent.
fn propagates() -> bool {
    global::get_text_map_propagator(|known| known.fields().any(|field| field == TRACEPARENT))
}

/// A context with a span of another process as its parent.
pub fn remote(span: SpanContext) -> Context {
    Context::new().with_remote_span_context(span)
}

/// The attributes that all messaging spans have.
pub fn messaging(operation: &'static str, topic: &str) -> [KeyValue; 3] {
    [
        KeyValue::new("messaging.system", SYSTEM),
        KeyValue::new("messaging.operation.name", operation),
        KeyValue::new("messaging.destination.name", topic.to_owned()),
    ]
}

/// `server.address` and `server.port` of an endpoint.
fn server_attributes(endpoint: &str) -> Vec<KeyValue> {
    let uri = endpoint.trim().parse::<Uri>().unwrap_or_default();
    let host =
        uri.host().map(|host| KeyValue::new("server.address", host.trim_matches(['[', ']']).to_owned()));
    let port = uri.port_u16().map(|port| KeyValue::new("server.port", i64::from(port)));
    host.into_iter().chain(port).collect()
}

/// The type of a client's operation, as in OpenTelemetry's semantic conventions.
pub fn operation_type(kind: &'static str) -> KeyValue {
    KeyValue::new("messaging.operation.type", kind)
}

/// The attribute for a partition. The semantic conventions require a string.
pub fn partition_id(partition: thalweg_types::PartitionId) -> KeyValue {
    KeyValue::new("messaging.destination.partition.id", partition.get().to_string())
}

/// Reads the context of the span that sent a record from the record's headers (names and values). `None` if
/// the span was not sampled.
pub fn context_of<'a>(
    headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Option<SpanContext> {
    let mut parent = None;
    let mut state = None;
    for (name, value) in headers {
        if name == TRACEPARENT.as_bytes() {
            parent = parent.or(value);
        } else if name == TRACESTATE.as_bytes() {
            state = state.or(value);
        }
    }
    parse_bytes(parent?, state.unwrap_or_default()).filter(SpanContext::is_sampled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_provider_there_is_no_tracer() {
        // No test of this crate installs a provider.
        let tracing = Tracing::of_process("test");
        assert!(!tracing.is_on());
        assert!(tracing.start(SpanBuilder::from_name("x"), &Context::new()).is_none());
    }

    #[test]
    fn the_server_is_named_without_scheme_and_brackets() {
        for (endpoint, host) in
            [("broker:9292", "broker"), ("https://broker:9292", "broker"), ("[::1]:9292", "::1")]
        {
            let expected = [KeyValue::new("server.address", host), KeyValue::new("server.port", 9292_i64)];
            assert_eq!(server_attributes(endpoint), expected);
        }
        assert!(server_attributes("no address").is_empty());
    }

    #[test]
    fn a_records_context_is_in_its_headers() {
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let header = |name: &'static str, value: &'static str| (name.as_bytes(), Some(value.as_bytes()));
        let context = context_of([header("a", "b"), header(TRACEPARENT, parent), header(TRACESTATE, "x=y")]);
        let context = context.unwrap();
        assert_eq!(context.trace_id().to_string(), "0af7651916cd43dd8448eb211c80319c");
        assert_eq!(context.trace_state().header(), "x=y");
        let unsampled = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";
        assert_eq!(context_of([header(TRACEPARENT, unsampled)]), None);
        assert_eq!(context_of([(TRACEPARENT.as_bytes(), None)]), None);
        assert_eq!(context_of([header(TRACESTATE, "x=y")]), None);
    }
}
