//! The client's side of Kafka's protocol: the requests with which a mirror reads another cluster
//! (design/mirror.md).
//!
//! Each request has a version that Kafka serves from 3.1 on, or from the first release with that API. A response is
//! outside input: its size and its lists are limited, and its values are checked before a caller gets them.

mod code;
mod groups;
mod login;
mod records;
mod topics;

pub use code::Code;
pub use groups::{GroupOffset, ListedGroup, group_offsets, list_groups, queue_offsets};
pub use login::{Versions, api_versions, authenticate, begin_grpc, handshake};
pub use records::{Bound, Fetched, FetchedPartition, Located, Position, epoch_ends, fetch, list_offsets};
pub use topics::{
    Acl, Metadata, SourcePartition, SourceTopic, describe_acls, describe_configs, metadata, set_configs,
};

use crate::apis::API_VERSIONS;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_wire::{KafkaMessage, RequestResponsePair};
use kafka_wire_core::{ApiVersion, DecodeError, DecodeLimits, Decoder, KafkaDecode};

/// The name by which a source knows its mirrors, for example in quotas.
pub(crate) const CLIENT_ID: &str = "thalweg-mirror";
/// The most entries in a list of a response.
const MAX_ENTRIES: usize = 1_000_000;
/// The longest text of a source that is shown, in characters.
const MAX_SHOWN: usize = 300;
const MIB: usize = 1 << 20;

/// A request cannot be encoded, or its response is malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WireError(String);

impl From<DecodeError> for WireError {
    fn from(error: DecodeError) -> WireError {
        WireError(error.to_string())
    }
}

fn malformed<T>(why: &str) -> Result<T, WireError> {
    Err(WireError(why.to_owned()))
}

/// Decodes and checks the body of a response.
type ReadResponse<T> = Box<dyn Fn(&mut Decoder) -> Result<T, WireError> + Send + Sync>;

/// A request whose response is a `T`.
pub struct Request<T> {
    name: &'static str,
    key: i16,
    version: i16,
    is_flexible: bool,
    max_response_bytes: usize,
    body: Result<Bytes, WireError>,
    read: ReadResponse<T>,
    /// The same request for brokers that do not serve this version.
    older: Option<Box<Request<T>>>,
}

impl<T> Request<T> {
    fn new<R: RequestResponsePair>(
        request: &R,
        version: i16,
        max_response_bytes: usize,
        convert: impl Fn(R::Response) -> Result<T, WireError> + Send + Sync + 'static,
    ) -> Request<T> {
        let api_version = ApiVersion::new(version);
        let mut body = BytesMut::new();
        let encoded = request.encode_into(&mut body, api_version);
        Request {
            name: <R as KafkaMessage>::NAME.trim_end_matches("Request"),
            key: R::API_KEY.value(),
            version,
            is_flexible: R::is_flexible(api_version),
            max_response_bytes,
            body: encoded.map(|_| body.freeze()).map_err(|error| WireError(error.to_string())),
            read: Box::new(move |decoder| convert(R::Response::decode(decoder, api_version)?)),
            older: None,
        }
    }

    /// Kafka's name of the API.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Encodes the whole frame.
    pub fn encode(&self, correlation_id: i32) -> Result<Bytes, WireError> {
        let body = self.body.as_ref().map_err(Clone::clone)?;
        let mut header = Vec::new();
        header.put_i16(self.key);
        header.put_i16(self.version);
        header.put_i32(correlation_id);
        header.put_i16(CLIENT_ID.len() as i16);
        header.put_slice(CLIENT_ID.as_bytes());
        if self.is_flexible {
            header.put_u8(0);
        }
        let len = i32::try_from(header.len() + body.len()).or_else(|_| malformed("it exceeds 2 GiB"))?;
        Ok([&len.to_be_bytes()[..], &header, body].concat().into())
    }

    /// The size of a response, from the four bytes before it.
    pub fn response_len(&self, prefix: [u8; 4]) -> Result<usize, WireError> {
        match (prefix, usize::try_from(i32::from_be_bytes(prefix))) {
            ([0x15 | 0x16, 3, ..], _) => malformed("the port expects TLS"),
            (_, Ok(len)) if len <= self.max_response_bytes => Ok(len),
            _ => malformed("it is too large, or the port does not speak Kafka's protocol"),
        }
    }

    /// Decodes a response without its length. Records are not copied.
    pub fn decode(&self, correlation_id: i32, mut response: Bytes) -> Result<T, WireError> {
        if response.try_get_i32() != Ok(correlation_id) {
            return malformed("it belongs to another request, or the port does not speak Kafka's protocol");
        }
        let mut limits = DecodeLimits::default();
        limits.max_array_elements = MAX_ENTRIES;
        limits.max_bytes_bytes = self.max_response_bytes;
        limits.max_string_bytes = i16::MAX as usize;
        limits.max_tagged_fields = 16;
        let mut decoder = Decoder::new(response, limits)?;
        if self.is_flexible && self.key != API_VERSIONS {
            decoder.read_tagged_fields()?;
        }
        (self.read)(&mut decoder)
    }
}

/// A source's text as it can stand in a message: short, and without control characters.
pub fn shown(text: &str) -> String {
    text.chars()
        .take(MAX_SHOWN)
        .map(|character| if character.is_control() { '?' } else { character })
        .collect()
}

/// Decodes bytes as the response to each request. Returns for how many they are valid. For fuzzing.
pub fn check_response(response: &Bytes) -> usize {
    fn is_valid<T>(request: Request<T>, response: &Bytes) -> bool {
        request.decode(0, response.clone()).is_ok()
            | request.older.is_some_and(|older| is_valid(*older, response))
    }
    let results = [
        is_valid(api_versions(), response),
        is_valid(handshake(""), response),
        is_valid(authenticate(Bytes::new()), response),
        is_valid(metadata(None), response),
        is_valid(describe_configs(&[], &[]), response),
        is_valid(set_configs("", &[], false), response),
        is_valid(describe_acls(), response),
        is_valid(fetch(&[], 0, std::time::Duration::ZERO), response),
        is_valid(list_offsets(&[], Bound::Start), response),
        is_valid(epoch_ends(&[]), response),
        is_valid(list_groups(), response),
        is_valid(group_offsets(&[], false), response),
        is_valid(queue_offsets(&[]), response),
    ];
    results.into_iter().filter(|is_valid| *is_valid).count()
}

#[cfg(test)]
mod tests;
