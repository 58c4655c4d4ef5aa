//! [`CatchPanic`]: answers INTERNAL when a handler panics, and logs the panic.
//!
//! This covers a call until its response headers, where unary handlers run. A panic in a response stream
//! resets only that stream. Catching those panics would have a cost for each message.

use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

use super::status_response;
use crate::supervisor::panic_message;

/// The message of the status after a panic.
pub const PANIC_MESSAGE: &str = "the handler failed; the server's log says why";

/// Adds [`CatchPanic`] to a service.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatchPanicLayer;

impl<S> Layer<S> for CatchPanicLayer {
    type Service = CatchPanic<S>;

    fn layer(&self, inner: S) -> CatchPanic<S> {
        CatchPanic { inner }
    }
}

/// Converts panics of the inner service to INTERNAL.
#[derive(Clone, Debug)]
pub struct CatchPanic<S> {
    inner: S,
}

// === impl CatchPanic ===

impl<S> Service<Request<Body>> for CatchPanic<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let uri = request.uri().clone();
        // The service is used again after a panic. This is safe: each call has its own clone of the handler,
        // and the locks of shared state stay usable.
        let started = catch_unwind(AssertUnwindSafe(|| self.inner.call(request)));
        Box::pin(async move {
            let ended = match started {
                Ok(call) => AssertUnwindSafe(call).catch_unwind().await,
                Err(payload) => Err(payload),
            };
            ended.unwrap_or_else(|payload| {
                let message = panic_message(payload.as_ref());
                tracing::error!(method = uri.path(), panic = message, "handler panicked");
                // The message may contain internal details, so only the log contains it.
                Ok(status_response(Status::internal(PANIC_MESSAGE)))
            })
        })
    }
}
