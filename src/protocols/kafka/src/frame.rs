//! Frames: the length and the header of requests and responses.

use crate::apis::{APIS, Api};
use crate::failure::{ErrorFields, Failures};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_wire_core::{ApiVersion, DecodeError, DecodeLimits, Decoder, EncodeError, KafkaEncode, StrBytes};
use thalweg_proto::ApiError;

/// The bytes of the length before each frame.
pub(crate) const LEN_BYTES: usize = 4;
/// The shortest header of a request: key, version, correlation id and the length of the client id.
const MIN_HEADER_BYTES: usize = 10;

/// Why a connection is closed. Kafka's protocol has no answer for these cases.
#[derive(Debug, thiserror::Error)]
pub enum ProtocolError {
    /// The peer speaks another protocol.
    #[error("the peer speaks {0}, and this port speaks Kafka's protocol; use the port of --listen")]
    OtherProtocol(&'static str),
    /// The peer wants TLS, and the port has none.
    #[error("the peer begins TLS, and this port is not encrypted")]
    Tls,
    /// The length of a request is impossible, or above the limit of its API.
    #[error("a request has the length {len}; the limit is {max} bytes")]
    Length {
        /// The length that the peer has sent.
        len: i32,
        /// The limit.
        max: usize,
    },
    /// The API is not served, or not in this version.
    #[error("version {version} of the API with the key {key} is not served")]
    Unsupported {
        /// The API's key.
        key: i16,
        /// The version.
        version: i16,
    },
    /// The request cannot be decoded.
    #[error("a request is malformed or above a limit: {0}")]
    Malformed(String),
    /// A write without acknowledgement has failed. Only the end of the connection can tell the producer.
    #[error("a write with acks=0 was refused")]
    RefusedWithoutAcks(Failures),
    /// The peer does not follow the steps of SASL.
    #[error("the login has failed: {0}")]
    Login(String),
    /// The peer could not log in, or has sent a request before it has.
    #[error("the login has failed: {}", .0.message)]
    LoginRefused(Box<ApiError>),
    /// The answer cannot be expressed in the version of the request.
    #[error("an answer cannot be encoded: {0}")]
    Unencodable(String),
}

impl From<DecodeError> for ProtocolError {
    fn from(error: DecodeError) -> ProtocolError {
        ProtocolError::Malformed(error.to_string())
    }
}

impl From<EncodeError> for ProtocolError {
    fn from(error: EncodeError) -> ProtocolError {
        ProtocolError::Unencodable(error.to_string())
    }
}

/// The size in bytes of the request that begins with `received`, with its length. `None` if more bytes are
/// needed to tell. A request that cannot be served is refused by its first 8 bytes.
pub fn frame_len(received: &[u8]) -> Result<Option<usize>, ProtocolError> {
    Ok(frame_head(received)?.map(|(len, _)| len))
}

/// The name of the API of the request that begins with `received`, also if it cannot be served.
pub fn api_name(received: &[u8]) -> Option<&'static str> {
    let key = received.get(LEN_BYTES..)?.try_get_i16().ok()?;
    APIS.iter().find(|api| api.key == key).map(Api::name)
}

/// Like [`frame_len`], with the request's API.
pub(crate) fn frame_head(received: &[u8]) -> Result<Option<(usize, &'static Api)>, ProtocolError> {
    let Some((len, mut rest)) = received.split_first_chunk::<LEN_BYTES>() else { return Ok(None) };
    match len {
        b"PRI " => return Err(ProtocolError::OtherProtocol("gRPC or HTTP/2")),
        [0x16, 3, ..] => return Err(ProtocolError::Tls),
        [b'A'..=b'Z', b'A'..=b'Z', b'A'..=b'Z', _] => return Err(ProtocolError::OtherProtocol("HTTP")),
        _ => {}
    }
    let len = i32::from_be_bytes(*len);
    let api = match (rest.try_get_i16(), rest.try_get_i16()) {
        (Ok(key), Ok(version)) => Some(Api::find(key, version)?),
        _ => None,
    };
    let max = api.map_or(crate::apis::MAX_PRODUCE_BYTES, |api| api.max_bytes);
    let size = usize::try_from(len).ok().filter(|size| (MIN_HEADER_BYTES..=max).contains(size));
    let size = size.ok_or(ProtocolError::Length { len, max })?;
    Ok(api.map(|api| (LEN_BYTES + size, api)))
}

/// The header of a request.
#[derive(Debug)]
pub(crate) struct Header {
    pub(crate) api: &'static Api,
    pub(crate) version: i16,
    correlation_id: i32,
    /// The name that the client has given itself.
    pub(crate) client_id: StrBytes,
}

impl Header {
    /// Reads the header of a whole frame. The decoder is at the body.
    pub(crate) fn decode(mut frame: Bytes) -> Result<(Header, Decoder), ProtocolError> {
        if frame_len(&frame)? != Some(frame.len()) {
            return Err(ProtocolError::Malformed("the frame is not complete".to_owned()));
        }
        frame.advance(LEN_BYTES);
        let (key, version, correlation_id) = (frame.get_i16(), frame.get_i16(), frame.get_i32());
        let api = Api::find(key, version)?;
        let mut limits = DecodeLimits::default();
        (limits.max_array_elements, limits.max_bytes_bytes) = (api.max_elements, api.max_bytes);
        (limits.max_string_bytes, limits.max_tagged_fields) = (i16::MAX as usize, 16);
        let mut body = Decoder::new(frame, limits)?;
        let client_id = body.read_nullable_string()?.unwrap_or_default();
        let header = Header { api, version, correlation_id, client_id };
        if header.is_flexible() && header.is_served() {
            body.read_tagged_fields()?;
        }
        Ok((header, body))
    }

    /// Whether the version has compact lengths and tagged fields.
    pub(crate) fn is_flexible(&self) -> bool {
        self.api.is_flexible(self.version)
    }

    /// Whether the version is served. Only ApiVersions is answered otherwise.
    pub(crate) fn is_served(&self) -> bool {
        self.api.versions.contains(&self.version)
    }

    /// Begins the response: room for its length, and its header.
    pub(crate) fn begin_response(&self) -> ResponseWriter {
        let mut open = BytesMut::with_capacity(256);
        open.put_i32(0);
        open.put_i32(self.correlation_id);
        // A client reads the answer to ApiVersions before it knows which versions the broker has.
        if self.is_flexible() && self.api.key != crate::apis::API_VERSIONS {
            open.put_u8(0);
        }
        ResponseWriter { first: None, later: Vec::new(), open, failures: Failures::default() }
    }

    /// The response with this body.
    pub(crate) fn respond(&self, body: &(impl KafkaEncode + ErrorFields)) -> Result<Response, ProtocolError> {
        let mut writer = self.begin_response();
        let version = if self.is_served() { self.version } else { 0 };
        body.encode_into(&mut writer.open, ApiVersion::new(version))?;
        body.find_errors(&mut writer.failures);
        writer.finish()
    }
}

/// An encoded response.
#[derive(Debug, Default)]
pub struct Response {
    /// The pieces to send, in order. Empty if the request has no answer.
    pub pieces: Vec<Bytes>,
    /// The errors in them.
    pub failures: Failures,
}

/// Builds a response from encoded fields and from records that are not copied.
pub(crate) struct ResponseWriter {
    /// The piece with the length, which is known last.
    first: Option<BytesMut>,
    later: Vec<Bytes>,
    /// The piece that fields are added to.
    pub(crate) open: BytesMut,
    /// The errors in the fields.
    pub(crate) failures: Failures,
}

/// Fewer bytes of records than this are copied, because a piece of its own costs more.
const COPY_BELOW: usize = 1024;

impl ResponseWriter {
    /// Adds bytes, and does not copy many.
    pub(crate) fn put_shared(&mut self, piece: Bytes) {
        if piece.len() < COPY_BELOW {
            return self.open.put_slice(&piece);
        }
        let fields = self.open.split();
        match self.first {
            None => self.first = Some(fields),
            Some(_) if fields.is_empty() => {}
            Some(_) => self.later.push(fields.freeze()),
        }
        self.later.push(piece);
    }

    /// Sets the length, and returns the pieces.
    pub(crate) fn finish(mut self) -> Result<Response, ProtocolError> {
        let mut first = self.first.unwrap_or_else(|| self.open.split());
        self.later.extend(Some(self.open.freeze()).filter(|last| !last.is_empty()));
        let len = first.len() - LEN_BYTES + self.later.iter().map(Bytes::len).sum::<usize>();
        let len =
            i32::try_from(len).map_err(|_| ProtocolError::Unencodable("it exceeds 2 GiB".to_owned()))?;
        first[..LEN_BYTES].copy_from_slice(&len.to_be_bytes());
        self.later.insert(0, first.freeze());
        Ok(Response { pieces: self.later, failures: self.failures })
    }
}
