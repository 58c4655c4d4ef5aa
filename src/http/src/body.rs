//! Reads the bodies of requests, within limits of size, time and memory.

use crate::error::HttpError;
use crate::upstream::Upstream;
use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http::request::Parts;
use http_body_util::BodyExt;
use std::time::Duration;
use thalweg_core::ErrorCode;
use thalweg_proto::ApiError;
use thalweg_proto::v1::DescribeCallerRequest;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::body::Body;

/// A body of at most this many bytes is read before its caller is known.
pub(crate) const SMALL_BYTES: usize = 64 << 10;
/// So are this many records.
const FEW_RECORDS: usize = 64;
/// How many bodies of the largest size are in memory at once. Further requests wait.
const LARGEST_AT_ONCE: usize = 8;
/// How many records of bodies are in memory at once. Each takes up to 1 KiB besides its contents.
const RECORDS_AT_ONCE: usize = 200_000;
/// The longest wait for memory.
const WAIT_LIMIT: Duration = Duration::from_secs(10);
/// The longest time for a whole body.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The memory for large bodies.
#[derive(Debug)]
pub(crate) struct Bodies {
    max_bytes: usize,
    /// One permit for each byte.
    bytes: Semaphore,
    /// One permit for each record.
    records: Semaphore,
}

/// A body, which counts against the memory until it is dropped.
pub(crate) struct HeldBody<'a> {
    pub(crate) bytes: Bytes,
    _room: Vec<SemaphorePermit<'a>>,
}

impl Bodies {
    pub(crate) fn new(max_bytes: usize) -> Bodies {
        let max_bytes = max_bytes.min(u32::MAX as usize);
        Bodies {
            max_bytes,
            bytes: Semaphore::new(max_bytes * LARGEST_AT_ONCE),
            records: Semaphore::new(RECORDS_AT_ONCE),
        }
    }

    /// Reads a body. One with many bytes or, if it `has_lines`, many records needs a valid credential.
    pub(crate) async fn read(
        &self,
        upstream: Upstream,
        head: &Parts,
        body: Body,
        has_lines: bool,
    ) -> Result<HeldBody<'_>, HttpError> {
        let (mut reader, mut room) = (Reader::new(head, body, self.max_bytes)?, Vec::new());
        if announced(head).is_some_and(|len| len > SMALL_BYTES) || !reader.read_up_to(SMALL_BYTES).await? {
            room.push(
                reserve(upstream.clone(), &self.bytes, announced(head).unwrap_or(self.max_bytes)).await?,
            );
            reader.read_up_to(self.max_bytes).await?;
        }
        let bytes = reader.bytes.freeze();
        let records = if has_lines { bytes.iter().filter(|byte| **byte == b'\n').count() } else { 1 };
        if records > FEW_RECORDS {
            room.push(reserve(upstream, &self.records, records.min(RECORDS_AT_ONCE)).await?);
        }
        Ok(HeldBody { bytes, _room: room })
    }
}

/// Takes permits for a caller with a valid credential.
async fn reserve<'a>(
    upstream: Upstream,
    room: &'a Semaphore,
    count: usize,
) -> Result<SemaphorePermit<'a>, HttpError> {
    AccessServiceClient::new(upstream).describe_caller(DescribeCallerRequest {}).await?;
    let permit = timeout(WAIT_LIMIT, room.acquire_many(count as u32)).await.ok().and_then(Result::ok);
    permit
        .ok_or_else(|| ApiError::new(ErrorCode::Throttled, "too many large requests are in progress").into())
}

/// Reads a body that has no records.
pub(crate) async fn read_small(head: &Parts, body: Body) -> Result<Bytes, HttpError> {
    let mut reader = Reader::new(head, body, SMALL_BYTES)?;
    reader.read_up_to(SMALL_BYTES).await?;
    Ok(reader.bytes.freeze())
}

/// The length of the body, if the request tells it.
fn announced(head: &Parts) -> Option<usize> {
    head.headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

fn too_large(max_bytes: usize) -> HttpError {
    let message = format!("a body has at most {max_bytes} bytes");
    HttpError::refused(StatusCode::PAYLOAD_TOO_LARGE, message, "send less at once, or use `thalweg produce`")
}

/// A body, and what has arrived of it.
struct Reader {
    body: Body,
    bytes: BytesMut,
    max_bytes: usize,
    deadline: Instant,
}

impl Reader {
    fn new(head: &Parts, body: Body, max_bytes: usize) -> Result<Reader, HttpError> {
        if head.headers.get(CONTENT_ENCODING).is_some_and(|coding| coding != "identity") {
            let remedy = "send it without Content-Encoding";
            return Err(HttpError::refused(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "the body is compressed",
                remedy,
            ));
        }
        match announced(head) {
            Some(len) if len > max_bytes => Err(too_large(max_bytes)),
            _ => {
                Ok(Reader { body, bytes: BytesMut::new(), max_bytes, deadline: Instant::now() + TIME_LIMIT })
            }
        }
    }

    /// Reads until the body ends, or until more than `len` bytes have arrived. Returns whether it has ended.
    async fn read_up_to(&mut self, len: usize) -> Result<bool, HttpError> {
        while self.bytes.len() <= len {
            let frame = match timeout_at(self.deadline, self.body.frame()).await {
                Ok(None) => return Ok(true),
                Ok(Some(Ok(frame))) => frame,
                _ => {
                    let (message, remedy) =
                        ("the body has not arrived completely", "send it again, within a minute");
                    return Err(HttpError::refused(StatusCode::REQUEST_TIMEOUT, message, remedy));
                }
            };
            self.bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            if self.bytes.len() > self.max_bytes {
                return Err(too_large(self.max_bytes));
            }
        }
        Ok(false)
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
