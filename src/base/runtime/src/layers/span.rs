//! The SERVER span of each gRPC call. The handler's own spans and log lines belong to it.

use http::{HeaderMap, Request};
use opentelemetry::propagation::Extractor;
use opentelemetry::trace::{SpanBuilder, SpanKind, Status as SpanStatus, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue, global};
use opentelemetry_sdk::trace::SdkTracer;
use tonic::Code;
use tonic::transport::server::TcpConnectInfo;

use crate::metrics::code_name;

/// Which calls of a method get a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traced {
    /// All calls. A call without a trace starts one.
    Always,
    /// Only calls that belong to a trace. This is for frequent calls between servers.
    WithinTrace,
    /// No calls. This is for unknown methods, whose names come from the caller.
    Never,
}

impl Traced {
    /// The rule for a known method. Health, reflection and internal services are called by machines, so their
    /// calls do not start traces.
    pub(crate) fn of(path: &str) -> Traced {
        if path.starts_with("/grpc.") || path.contains(".internal.") {
            Traced::WithinTrace
        } else {
            Traced::Always
        }
    }
}

/// The span of a running call. The owner must end it.
#[derive(Debug)]
pub(super) struct ServerSpan {
    context: Context,
}

impl ServerSpan {
    /// Starts the span of `request`, if the call gets one.
    pub(super) fn begin<B>(tracer: &SdkTracer, traced: Traced, request: &Request<B>) -> Option<ServerSpan> {
        if traced == Traced::Never {
            return None;
        }
        let headers = Headers(request.headers());
        let parent =
            global::get_text_map_propagator(|known| known.extract_with_context(&Context::new(), &headers));
        if traced == Traced::WithinTrace && !parent.span().span_context().is_sampled() {
            return None;
        }
        let method = request.uri().path().trim_start_matches('/');
        let span = SpanBuilder::from_name(method.to_owned()).with_kind(SpanKind::Server);
        let span = tracer.build_with_context(span, &parent);
        let context = parent.with_span(span);
        let span = context.span();
        if span.is_recording() {
            span.set_attribute(KeyValue::new("rpc.system.name", "grpc"));
            span.set_attribute(KeyValue::new("rpc.method", method.to_owned()));
            let info = request.extensions().get::<TcpConnectInfo>();
            if let Some(remote) = info.and_then(|info| info.remote_addr) {
                span.set_attribute(KeyValue::new("client.address", remote.ip().to_string()));
                span.set_attribute(KeyValue::new("client.port", i64::from(remote.port())));
            }
        }
        Some(ServerSpan { context })
    }

    /// The context in which the handler runs.
    pub(super) fn context(&self) -> Context {
        self.context.clone()
    }

    /// Whether the span is recorded.
    pub(super) fn is_recording(&self) -> bool {
        self.context.span().is_recording()
    }

    /// Ends the span with the call's code.
    pub(super) fn end(self, code: Code) {
        let span = self.context.span();
        if span.is_recording() {
            let name = code_name(code);
            span.set_attribute(KeyValue::new("rpc.response.status_code", name));
            if is_servers_fault(code) {
                span.set_attribute(KeyValue::new("error.type", name));
                span.set_status(SpanStatus::error(""));
            }
        }
        span.end();
    }
}

/// Whether the code is an error of the server, as in OpenTelemetry's semantic conventions. All other codes
/// are errors of the caller.
fn is_servers_fault(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(code, Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss)
}

struct Headers<'a>(&'a HeaderMap);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(http::HeaderName::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_and_health_calls_start_no_trace() {
        assert_eq!(Traced::of("/thalweg.v1.ProducerService/Produce"), Traced::Always);
        assert_eq!(Traced::of("/thalweg.internal.v1.RaftService/Append"), Traced::WithinTrace);
        assert_eq!(Traced::of("/grpc.health.v1.Health/Check"), Traced::WithinTrace);
    }
}
