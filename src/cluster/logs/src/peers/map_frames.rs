//! Passes the frames of an HTTP body through a function.

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;

/// Passes each frame of `body` through `map`. An error ends the body.
pub fn map_frames(
    body: Body,
    map: impl FnMut(Frame<Bytes>) -> Result<Frame<Bytes>, Status> + Send + Unpin + 'static,
) -> Body {
    Body::new(MappedBody { body, map })
}

struct MappedBody<F> {
    body: Body,
    map: F,
}

impl<F: FnMut(Frame<Bytes>) -> Result<Frame<Bytes>, Status> + Unpin> HttpBody for MappedBody<F> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { body, map } = self.get_mut();
        Pin::new(body).poll_frame(context).map(|frame| frame.map(|frame| frame.and_then(map)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
