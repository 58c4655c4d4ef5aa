//! [`Trace`]: counts calls by method and code, logs each call at debug level, and adds spans if the process
//! exports spans.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Request, Response, Uri};
use http_body::{Body as HttpBody, Frame, SizeHint};
use opentelemetry::Context;
use opentelemetry::context::FutureExt;
use opentelemetry_sdk::trace::SdkTracer;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{Layer, Service};

use super::span::ServerSpan;
use crate::methods::MethodKind;
use crate::metrics::{CallMetrics, MethodStats};
use crate::server::{CallObserver, ObservedCall};

/// Adds [`Trace`] to a service.
#[derive(Clone, Debug)]
pub struct TraceLayer {
    metrics: CallMetrics,
    tracer: Option<SdkTracer>,
    observer: Option<Arc<dyn CallObserver>>,
}

impl TraceLayer {
    /// Counts calls in `metrics`. Calls get spans if the process exports spans when this layer is made.
    pub fn new(metrics: CallMetrics) -> Self {
        Self { metrics, tracer: crate::telemetry::server_tracer(), observer: None }
    }

    pub(crate) fn with_observer(self, observer: Option<Arc<dyn CallObserver>>) -> Self {
        Self { observer, ..self }
    }

    #[cfg(test)]
    pub(crate) fn with_tracer(metrics: CallMetrics, tracer: SdkTracer) -> Self {
        Self { metrics, tracer: Some(tracer), observer: None }
    }

    pub(crate) fn metrics(&self) -> &CallMetrics {
        &self.metrics
    }
}

impl<S> Layer<S> for TraceLayer {
    type Service = Trace<S>;

    fn layer(&self, inner: S) -> Trace<S> {
        Trace {
            inner,
            metrics: self.metrics.clone(),
            tracer: self.tracer.clone(),
            observer: self.observer.clone(),
        }
    }
}

/// Counts the calls of the inner service.
///
/// - **Unary calls** count when their trailers are written, with their code and duration.
/// - **Streams** count when they are accepted or refused. Their messages and their end are not observed,
///   because that would have a cost for each message. Only a stream with a recorded span or an observer is
///   watched until its end.
///
/// The handler runs in the context of the span until the response headers. So the effects of a stream's
/// messages belong to the traces that the messages name, not to the stream's trace.
#[derive(Clone, Debug)]
pub struct Trace<S> {
    inner: S,
    metrics: CallMetrics,
    tracer: Option<SdkTracer>,
    observer: Option<Arc<dyn CallObserver>>,
}

// === impl Trace ===

impl<S> Service<Request<Body>> for Trace<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let observed = self.observer.as_ref().and_then(|observer| observer.begin(&mut request));
        let stats = self.metrics.of(request.uri().path());
        let kind = stats.kind;
        let tracer = self.tracer.as_ref();
        let span = tracer.and_then(|tracer| ServerSpan::begin(tracer, stats.traced, &request));
        let context = span.as_ref().map(ServerSpan::context);
        let mut call =
            Call { stats, uri: request.uri().clone(), started: Instant::now(), counted: false, span };
        // A handler may start its work before its future is polled.
        let attached = context.clone().map(Context::attach);
        let response = self.inner.call(request);
        drop(attached);
        Box::pin(async move {
            let response = match context {
                Some(context) => response.with_context(context).await?,
                None => response.await?,
            };
            if let Some(observed) = &observed {
                // The observer's log lines belong to the call's trace.
                let _attached = call.span.as_ref().map(|span| span.context().attach());
                observed.answered(&response);
            }
            let code = code_in(response.headers());
            Ok(match (kind, code) {
                (MethodKind::Unary, None) => {
                    response.map(|body| Body::new(TracedBody { inner: body, call, observed: None }))
                }
                (MethodKind::Unary, Some(code)) => {
                    call.ended(code);
                    response
                }
                (MethodKind::Streaming, code) => {
                    call.begun(code);
                    let has_span = call.span.as_ref().is_some_and(ServerSpan::is_recording);
                    if code.is_none() && (has_span || observed.is_some()) {
                        response.map(|body| Body::new(TracedBody { inner: body, call, observed }))
                    } else {
                        response
                    }
                }
            })
        })
    }
}

/// A running call. If it is dropped without a result, the client has disconnected, which counts as CANCELLED.
struct Call {
    stats: Arc<MethodStats>,
    uri: Uri,
    started: Instant,
    counted: bool,
    span: Option<ServerSpan>,
}

// === impl Call ===

impl Call {
    fn ended(&mut self, code: Code) {
        let span = self.span.take();
        if !std::mem::replace(&mut self.counted, true) {
            let duration = self.started.elapsed();
            self.stats.ended(code, duration);
            // This log line belongs to the call's trace.
            let attached = span.as_ref().map(|span| span.context().attach());
            tracing::debug!(method = self.uri.path(), ?code, ?duration, "call ended");
            drop(attached);
        }
        if let Some(span) = span {
            span.end(code);
        }
    }

    fn begun(&mut self, refusal: Option<Code>) {
        self.counted = true;
        let duration = self.started.elapsed();
        match refusal {
            Some(code) => {
                self.stats.refused(code);
                if let Some(span) = self.span.take() {
                    span.end(code);
                }
                tracing::debug!(method = self.uri.path(), ?code, ?duration, "stream refused");
            }
            None => {
                self.stats.opened();
                tracing::debug!(method = self.uri.path(), ?duration, "stream opened");
            }
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.ended(Code::Cancelled);
    }
}

/// The body of a unary response, or of a stream with a span or an observer. Reads the code from the trailers.
struct TracedBody {
    inner: Body,
    call: Call,
    /// Only for a stream.
    observed: Option<Arc<dyn ObservedCall>>,
}

// === impl TracedBody ===

impl TracedBody {
    fn ended(&mut self, code: Code, status: impl FnOnce() -> Option<Status>) {
        if code != Code::Ok
            && let Some(observed) = self.observed.take()
            && let Some(status) = status()
        {
            observed.stream_failed(&status);
        }
        self.call.ended(code);
    }
}

impl HttpBody for TracedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(trailers) = frame.trailers_ref() {
                    self.ended(code_in(trailers).unwrap_or(Code::Unknown), || {
                        Status::from_header_map(trailers)
                    });
                }
            }
            Poll::Ready(Some(Err(status))) => self.ended(status.code(), || Some(status.clone())),
            Poll::Ready(None) => self.call.ended(Code::Unknown),
            Poll::Pending => {}
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|value| Code::from_bytes(value.as_bytes()))
}
