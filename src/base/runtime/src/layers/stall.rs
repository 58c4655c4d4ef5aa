//! [`StallBody`]: ends calls whose request has started to arrive but does not continue.
//!
//! A client stream may be silent between two messages for any time. The time limit applies only within a
//! message. A unary request must arrive completely.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tokio::time::{Instant, Sleep};
use tonic::Status;
use tower::BoxError;

use crate::framing::Framing;
use crate::methods::MethodTable;

/// The beginning of the message of the status that ends a stalled request.
pub const STALL_MESSAGE: &str = "nothing came of the rest of the request";

/// Adds [`StallBody`] to request bodies.
#[derive(Clone, Debug)]
pub struct StallGuard {
    timeout: Option<Duration>,
    methods: Arc<MethodTable>,
}

impl StallGuard {
    /// `timeout` is the longest time without data. `None` means no limit.
    pub fn new(timeout: Option<Duration>, methods: Arc<MethodTable>) -> Self {
        Self { timeout, methods }
    }

    /// Wraps the request body of a call to `path`.
    pub fn guard<B>(&self, path: &str, body: B) -> StallBody<B> {
        StallBody {
            inner: body,
            timeout: self.timeout,
            single: !self.methods.is_client_streaming(path),
            framing: Framing::new(),
            sleep: None,
            waiting: false,
        }
    }
}

/// A request body that fails with DEADLINE_EXCEEDED when no data arrives for too long.
pub struct StallBody<B> {
    inner: B,
    timeout: Option<Duration>,
    /// Whether the body has exactly one message.
    single: bool,
    framing: Framing,
    sleep: Option<Pin<Box<Sleep>>>,
    /// Whether `sleep` measures the current wait.
    waiting: bool,
}

// === impl StallBody ===

impl<B> StallBody<B> {
    /// Ready when no data has arrived for too long.
    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(timeout) = self.timeout else { return Poll::Pending };
        if !self.single && self.framing.half_received() == 0 {
            return Poll::Pending;
        }
        let deadline = || Instant::now() + timeout;
        let sleep = match &mut self.sleep {
            Some(sleep) => {
                if !self.waiting {
                    sleep.as_mut().reset(deadline());
                }
                sleep
            }
            none => none.insert(Box::pin(tokio::time::sleep_until(deadline()))),
        };
        self.waiting = true;
        sleep.as_mut().poll(cx)
    }
}

impl<B> HttpBody for StallBody<B>
where
    B: HttpBody<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        let Poll::Ready(frame) = Pin::new(&mut this.inner).poll_frame(cx) else {
            ready!(this.poll_stalled(cx));
            let seconds = this.timeout.unwrap_or_default().as_secs_f64();
            let status = format!("{STALL_MESSAGE} for {seconds} s");
            return Poll::Ready(Some(Err(Status::deadline_exceeded(status).into())));
        };
        this.waiting = false;
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            this.framing.advance(data);
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
