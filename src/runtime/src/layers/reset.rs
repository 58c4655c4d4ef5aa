//! [`ResetBody`]: makes a request that was cut off differ from one that has ended.
//!
//! hyper reports a normal end if an HTTP/2 stream is reset with NO_ERROR, which also happens when a ping times out.
//! tonic does the same for CANCEL. A handler would then act on a half-close that the client has never sent, or on a
//! part of a body.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Version;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tonic::{Code, Status};
use tower::BoxError;

/// A request body that fails with ABORTED if its stream is reset before the client has ended it.
pub(crate) struct ResetBody<B> {
    inner: B,
    /// With HTTP/1.1, hyper reports each cut as an error, and does not tell whether a chunked body has ended.
    is_http2: bool,
}

impl<B> ResetBody<B> {
    /// Wraps hyper's body of a request with this version of HTTP.
    pub(crate) fn new(inner: B, version: Version) -> Self {
        Self { inner, is_http2: version == Version::HTTP_2 }
    }
}

impl<B> HttpBody for ResetBody<B>
where
    B: HttpBody<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        let frame = frame.map(|frame| frame.map_err(|error| Status::from_error(error.into())));
        let is_reset = match &frame {
            None => self.is_http2 && !self.inner.is_end_stream(),
            Some(frame) => frame.as_ref().is_err_and(|status| status.code() == Code::Cancelled),
        };
        Poll::Ready(if is_reset { Some(Err(Status::aborted("the request was cut off"))) } else { frame })
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
