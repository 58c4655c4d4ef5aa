//! Reads the bodies of requests, within limits of size, time and memory.

use crate::error::HttpError;
use crate::upstream::Upstream;
use bytes::{Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use http::StatusCode;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http::request::Parts;
use http_body_util::{BodyExt, Limited};
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::v1::DescribeCallerRequest;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use thalweg_runtime::blocking;
use thalweg_types::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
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
/// gzip shrinks nothing by more than this factor.
const MAX_GZIP_RATIO: usize = 1_032;
/// The longest wait for memory.
const WAIT_LIMIT: Duration = Duration::from_secs(10);
/// The longest wait for a body that is not needed.
const DISCARD_LIMIT: Duration = Duration::from_secs(1);
/// The longest time for a whole body.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The memory for large bodies.
#[derive(Debug)]
pub(crate) struct Bodies {
    max_bytes: usize,
    /// One permit for each byte.
    bytes: Arc<Semaphore>,
    /// One permit for each record.
    records: Arc<Semaphore>,
}

/// A body, which counts against the memory until it is dropped.
pub(crate) struct HeldBody {
    pub(crate) bytes: Bytes,
    _room: Option<OwnedSemaphorePermit>,
}

impl Bodies {
    pub(crate) fn new(max_bytes: usize) -> Bodies {
        let max_bytes = max_bytes.min(u32::MAX as usize / 2);
        Bodies {
            max_bytes,
            bytes: Semaphore::new(max_bytes * LARGEST_AT_ONCE).into(),
            records: Semaphore::new(RECORDS_AT_ONCE).into(),
        }
    }

    /// Reads a body, and decompresses it. One with many bytes needs a valid credential.
    pub(crate) async fn read(
        &self,
        upstream: Upstream,
        head: &Parts,
        body: &mut Body,
    ) -> Result<HeldBody, HttpError> {
        let (is_gzip, max_bytes) = (is_gzip(head)?, self.max_bytes);
        let (mut reader, mut room) = (Reader::new(head, body, max_bytes)?, None);
        if announced(head).is_some_and(|len| len > SMALL_BYTES) || !reader.read_up_to(SMALL_BYTES).await? {
            let bytes = announced(head).unwrap_or(max_bytes) + if is_gzip { max_bytes } else { 0 };
            room = Some(reserve(upstream.clone(), &self.bytes, bytes).await?);
            reader.read_up_to(max_bytes).await?;
        }
        let mut bytes = reader.bytes.freeze();
        if is_gzip && room.is_none() {
            match inflate(&bytes, SMALL_BYTES.min(max_bytes))? {
                Some(small) => return Ok(HeldBody { bytes: small, _room: None }),
                None => room = Some(reserve(upstream, &self.bytes, max_bytes).await?),
            }
        }
        if is_gzip {
            // The permit goes along, because the work goes on if the caller leaves.
            let inflated;
            (inflated, room) = in_background(move || (inflate(&bytes, max_bytes), room)).await?;
            bytes = inflated?.ok_or_else(|| too_large(max_bytes, " when it is decompressed"))?;
        }
        let room = room.and_then(|mut room| room.split(bytes.len().min(room.num_permits())));
        Ok(HeldBody { bytes, _room: room })
    }

    /// Takes the memory for this many records. More than a few need a valid credential.
    pub(crate) async fn room_for_records(
        &self,
        upstream: Upstream,
        count: usize,
    ) -> Result<Option<OwnedSemaphorePermit>, HttpError> {
        if count <= FEW_RECORDS {
            return Ok(None);
        }
        reserve(upstream, &self.records, count.min(RECORDS_AT_ONCE)).await.map(Some)
    }
}

/// Runs long work on another thread.
pub(crate) async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, HttpError> {
    blocking::run(work).await.map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()).into())
}

/// Whether the body is compressed with gzip. Another coding is an error.
fn is_gzip(head: &Parts) -> Result<bool, HttpError> {
    let lines = head.headers.get_all(CONTENT_ENCODING).into_iter();
    let codings =
        Vec::from_iter(lines.map(|line| String::from_utf8_lossy(line.as_bytes()).to_ascii_lowercase()));
    match &*codings.join(", ") {
        "" | "identity" => Ok(false),
        "gzip" | "x-gzip" => Ok(true),
        other => {
            let (message, remedy) =
                (format!("the body is compressed with {other}"), "use gzip, or no compression");
            Err(HttpError::refused(StatusCode::UNSUPPORTED_MEDIA_TYPE, message, remedy))
        }
    }
}

/// Decompresses gzip. `None` as soon as the result exceeds `max_bytes`.
fn inflate(compressed: &[u8], max_bytes: usize) -> Result<Option<Bytes>, HttpError> {
    // Memory that is not written to costs nothing.
    let mut plain = Vec::with_capacity(max_bytes.min(compressed.len().saturating_mul(MAX_GZIP_RATIO)) + 1);
    MultiGzDecoder::new(compressed).take(max_bytes as u64 + 1).read_to_end(&mut plain).map_err(|error| {
        HttpError::invalid(
            format!("the body is not valid gzip: {error}"),
            "send all of it, or no Content-Encoding",
        )
    })?;
    plain.shrink_to_fit();
    Ok((plain.len() <= max_bytes).then(|| plain.into()))
}

/// Takes permits for a caller with a valid credential.
async fn reserve(
    upstream: Upstream,
    room: &Arc<Semaphore>,
    count: usize,
) -> Result<OwnedSemaphorePermit, HttpError> {
    AccessServiceClient::new(upstream).describe_caller(DescribeCallerRequest {}).await?;
    let permit = timeout(WAIT_LIMIT, Arc::clone(room).acquire_many_owned(count as u32))
        .await
        .ok()
        .and_then(Result::ok);
    permit
        .ok_or_else(|| ApiError::new(ErrorCode::Throttled, "too many large requests are in progress").into())
}

/// Reads a body that has no records.
pub(crate) async fn read_small(head: &Parts, body: &mut Body) -> Result<Bytes, HttpError> {
    let mut reader = Reader::new(head, body, SMALL_BYTES)?;
    reader.read_up_to(SMALL_BYTES).await?;
    match is_gzip(head)? {
        true => inflate(&reader.bytes, SMALL_BYTES)?
            .ok_or_else(|| too_large(SMALL_BYTES, " when it is decompressed")),
        false => Ok(reader.bytes.freeze()),
    }
}

/// Waits a moment for the end of a small body that was not read. Otherwise HTTP/2 resets the stream after the answer,
/// and some clients then report that in place of the answer.
pub(crate) async fn discard(body: Body) {
    if !http_body::Body::is_end_stream(&body) {
        let _ = timeout(DISCARD_LIMIT, Limited::new(body, SMALL_BYTES).collect()).await;
    }
}

/// The length of the body, if the request tells it.
fn announced(head: &Parts) -> Option<usize> {
    head.headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

fn too_large(max_bytes: usize, when: &str) -> HttpError {
    let message = format!("a body has at most {max_bytes} bytes{when}");
    HttpError::refused(StatusCode::PAYLOAD_TOO_LARGE, message, "send less at once, or use `thalweg produce`")
}

/// A body, and what has arrived of it.
struct Reader<'a> {
    body: &'a mut Body,
    bytes: BytesMut,
    max_bytes: usize,
    deadline: Instant,
}

impl<'a> Reader<'a> {
    fn new(head: &Parts, body: &'a mut Body, max_bytes: usize) -> Result<Reader<'a>, HttpError> {
        match announced(head) {
            Some(len) if len > max_bytes => Err(too_large(max_bytes, "")),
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
                return Err(too_large(self.max_bytes, ""));
            }
        }
        Ok(false)
    }
}

/// A body that must be JSON, without its byte-order mark.
pub(crate) fn as_utf8(body: &[u8]) -> Result<&[u8], HttpError> {
    refuse_utf16(body)?;
    Ok(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body))
}

/// Fails if a body that is to be divided or parsed is UTF-16 text.
pub(crate) fn refuse_utf16(body: &[u8]) -> Result<(), HttpError> {
    let Some(encoding) = thalweg_json::utf16_encoding(body) else { return Ok(()) };
    Err(HttpError::invalid(
        format!("the body is {encoding} text"),
        "convert it to UTF-8, for example with iconv",
    ))
}
