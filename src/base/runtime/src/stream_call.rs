//! A gRPC call with a stream of responses, which keeps no buffer between two messages.
//!
//! A generated client keeps the buffer of its largest message until the call ends. A broker has several calls
//! for each reader, and thousands of readers that wait.

use crate::framing::PREFIX_BYTES;
use bytes::{Buf, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderValue, Method, Request, Response, Uri, Version};
use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::codec::{EncodeBody, Encoder};
use tonic::{Code, Status};
use tower::{BoxError, Service, ServiceExt};

/// Calls the method at `path`, and returns its encoded responses. Each may have `max_message_bytes`.
pub async fn call<S, E>(
    service: S,
    path: &'static str,
    encoder: E,
    requests: impl Stream<Item = E::Item> + Send + 'static,
    max_message_bytes: usize,
) -> Result<BoxStream<'static, Result<Bytes, Status>>, Status>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Error: Into<BoxError>,
    E: Encoder<Error = Status> + Send + 'static,
    E::Item: 'static,
{
    let mut request = Request::new(Body::new(EncodeBody::new_client(encoder, requests.map(Ok), None, None)));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static(path);
    *request.version_mut() = Version::HTTP_2;
    request.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let response = service.oneshot(request).await.map_err(|error| Status::from_error(error.into()))?;
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() == Code::Ok => Ok(stream::empty().boxed()),
        Some(status) => Err(status),
        None => Ok(messages(response.into_body(), max_message_bytes)),
    }
}

fn messages(body: Body, max_message_bytes: usize) -> BoxStream<'static, Result<Bytes, Status>> {
    let responses = Responses { body, unread: Bytes::new(), max_message_bytes };
    stream::try_unfold(responses, |mut responses| async move {
        Ok(responses.next().await?.map(|message| (message, responses)))
    })
    .boxed()
}

struct Responses {
    body: Body,
    /// The rest of the last frame.
    unread: Bytes,
    max_message_bytes: usize,
}

impl Responses {
    /// The next message. `None` if the call has ended with OK.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if !self.fill().await? {
            return Ok(None);
        }
        let mut prefix = self.take(PREFIX_BYTES).await?;
        // The request accepts no compression.
        prefix.advance(1);
        let length = prefix.get_u32() as usize;
        if length > self.max_message_bytes {
            let limit = self.max_message_bytes;
            return Err(Status::out_of_range(format!(
                "a message of {length} bytes, the limit is {limit} bytes"
            )));
        }
        self.take(length).await.map(Some)
    }

    /// Copies the next bytes. A slice would keep the whole buffer of the connection in memory.
    async fn take(&mut self, length: usize) -> Result<Bytes, Status> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            if !self.fill().await? {
                return Err(Status::internal("the response ended in the middle of a message"));
            }
            let count = self.unread.len().min(length - bytes.len());
            bytes.extend_from_slice(&self.unread[..count]);
            self.unread.advance(count);
        }
        Ok(bytes.into())
    }

    /// Waits until there are unread bytes. Returns `false` if the call has ended with OK.
    async fn fill(&mut self) -> Result<bool, Status> {
        let no_status = || Status::unknown("the response ended without a status");
        while self.unread.is_empty() {
            // An empty slice still owns its buffer.
            self.unread = Bytes::new();
            let frame = self.body.frame().await.ok_or_else(no_status)??;
            match frame.into_data() {
                Ok(data) => self.unread = data,
                Err(frame) => {
                    let status =
                        frame.trailers_ref().and_then(Status::from_header_map).ok_or_else(no_status)?;
                    return if status.code() == Code::Ok { Ok(false) } else { Err(status) };
                }
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderMap;
    use http_body::Frame;
    use http_body_util::StreamBody;

    /// The lengths of the messages, and the error, of a body that arrives in frames of `step` bytes.
    async fn read(data: &[u8], step: usize, end: Option<Code>) -> Vec<Result<usize, Code>> {
        let trailers = end.map(|code| {
            let mut trailers = HeaderMap::new();
            Status::new(code, "").add_header(&mut trailers).unwrap();
            Frame::trailers(trailers)
        });
        let frames =
            data.chunks(step).map(|piece| Frame::data(Bytes::copy_from_slice(piece))).chain(trailers);
        let body = Body::new(StreamBody::new(stream::iter(Vec::from_iter(frames.map(Ok::<_, Status>)))));
        let read = messages(body, 3).map(|message| message.map(|bytes| bytes.len()));
        read.map(|length| length.map_err(|status| status.code())).collect().await
    }

    #[tokio::test]
    async fn messages_and_the_status_are_found_in_frames_of_any_size() {
        let data = [0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 7, 7, 7];
        for step in 1..=data.len() {
            assert_eq!(read(&data, step, Some(Code::Ok)).await, [Ok(0), Ok(3)]);
            assert_eq!(read(&data, step, Some(Code::Aborted)).await, [Ok(0), Ok(3), Err(Code::Aborted)]);
            assert_eq!(read(&data, step, None).await, [Ok(0), Ok(3), Err(Code::Unknown)]);
            assert_eq!(read(&data[..12], step, Some(Code::Ok)).await, [Ok(0), Err(Code::Internal)]);
        }
        assert_eq!(read(&[0, 0, 0, 0, 4], 5, None).await, [Err(Code::OutOfRange)]);
    }
}
