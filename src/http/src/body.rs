//! Reads the bodies of requests, within limits of size, time and memory.

use crate::error::HttpError;
use crate::upstream::Upstream;
use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http::request::Parts;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use std::time::Duration;
use thalweg_proto::v1::DescribeCallerRequest;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::body::Body;

/// A body of at most this many bytes is read before its caller is known.
const SMALL_BYTES: usize = 64 << 10;
/// How many bodies of the largest size are in memory at once. Further requests wait.
const LARGEST_AT_ONCE: usize = 8;
/// The longest time for a whole body.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The memory for large bodies.
#[derive(Debug)]
pub(crate) struct Bodies {
    max_bytes: usize,
    /// One permit for each byte.
    room: Semaphore,
}

/// A body, which counts against the memory until it is dropped.
pub(crate) struct HeldBody<'a> {
    pub(crate) bytes: Bytes,
    _room: Option<SemaphorePermit<'a>>,
}

impl Bodies {
    pub(crate) fn new(max_bytes: usize) -> Bodies {
        let max_bytes = max_bytes.min(u32::MAX as usize);
        Bodies { max_bytes, room: Semaphore::new(max_bytes * LARGEST_AT_ONCE) }
    }

    /// Reads a body. A large one is read only if the caller has a valid credential.
    pub(crate) async fn read(
        &self,
        upstream: Upstream,
        head: &Parts,
        body: Body,
    ) -> Result<HeldBody<'_>, HttpError> {
        let (len, mut room) = (announced(head).unwrap_or(self.max_bytes), None);
        if (SMALL_BYTES + 1..=self.max_bytes).contains(&len) {
            AccessServiceClient::new(upstream).describe_caller(DescribeCallerRequest {}).await?;
            room = self.room.acquire_many(len as u32).await.ok();
        }
        Ok(HeldBody { bytes: read(head, body, self.max_bytes).await?, _room: room })
    }
}

/// Reads a body that has no records.
pub(crate) async fn read_small(head: &Parts, body: Body) -> Result<Bytes, HttpError> {
    read(head, body, SMALL_BYTES).await
}

/// The length of the body, if the request tells it.
fn announced(head: &Parts) -> Option<usize> {
    head.headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

async fn read(head: &Parts, body: Body, max_bytes: usize) -> Result<Bytes, HttpError> {
    if head.headers.get(CONTENT_ENCODING).is_some_and(|coding| coding != "identity") {
        let remedy = "send it without Content-Encoding";
        return Err(HttpError::refused(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the body is compressed", remedy));
    }
    let too_large = || {
        let message = format!("a body has at most {max_bytes} bytes");
        HttpError::refused(
            StatusCode::PAYLOAD_TOO_LARGE,
            message,
            "send less at once, or use `thalweg produce`",
        )
    };
    if announced(head).is_some_and(|len| len > max_bytes) {
        return Err(too_large());
    }
    match tokio::time::timeout(TIME_LIMIT, Limited::new(body, max_bytes).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
        _ => Err(HttpError::refused(
            StatusCode::REQUEST_TIMEOUT,
            "the body has not arrived completely",
            "send it again, within a minute",
        )),
    }
}

/// A body that must be JSON, without its byte-order mark.
pub(crate) fn as_utf8(body: &[u8]) -> Result<&[u8], HttpError> {
    if body.starts_with(b"\xff\xfe")
        || body.starts_with(b"\xfe\xff")
        || body.iter().take(2).any(|byte| *byte == 0)
    {
        return Err(HttpError::invalid("the body is UTF-16 text", "convert it: iconv -f UTF-16 -t UTF-8"));
    }
    Ok(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body))
}
