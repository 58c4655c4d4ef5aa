//! Turns the id of a write request into message ids for its records, so that a sender can repeat the request.

use crate::error::HttpError;
use crate::line::Line;
use crate::query::Query;
use crate::record_headers;
use bytes::Bytes;
use http::HeaderMap;
use thalweg_proto::v1;
use thalweg_types::crc32c;
use thalweg_types::message_id::{self, ID_HEADER, IdFingerprint, MAX_REQUEST_ID_BYTES};
use thalweg_types::partitioner::murmur2;

const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// About the memory of a fingerprint with its header, in bytes.
const FINGERPRINT_BYTES: usize = 40;

/// The id of a write request.
#[derive(Debug, Clone)]
pub(crate) struct RequestId {
    id: String,
}

impl RequestId {
    /// Takes the id from the parameter `message_id`, the header that `id_header` names,
    /// `thalweg-message-id` or `Idempotency-Key`.
    pub(crate) fn parse(query: &mut Query, request: &HeaderMap) -> Result<Option<RequestId>, HttpError> {
        let value = match (query.bytes("message_id")?, query.bytes("id_header")?) {
            (Some(_), Some(_)) => {
                return Err(HttpError::invalid("message_id and id_header exclude each other", "remove one"));
            }
            (Some(id), None) => id,
            (None, Some(name)) => record_headers::required(request, &name)?,
            (None, None) if request.contains_key(ID_HEADER) => {
                record_headers::required(request, &ID_HEADER.into())?
            }
            (None, None) => match request.get(IDEMPOTENCY_KEY).map(|key| unquoted(key.as_bytes())) {
                None | Some([]) => return Ok(None),
                Some(key) => Bytes::copy_from_slice(key),
            },
        };
        if value.is_empty() {
            return Err(HttpError::invalid("the message id is empty", "correct message_id or id_header"));
        }
        let id = shortened(&value);
        if message_id::unnumbered(&id) != id {
            let message = "the message id must not end with \"(record N)\", which the server adds itself";
            let remedy = "to send a record with exactly this id, use header=thalweg-message-id:ID";
            return Err(HttpError::invalid(message, remedy));
        }
        Ok(Some(RequestId { id }))
    }

    /// About the memory that the id adds to each record, in bytes.
    pub(crate) fn added_bytes(&self) -> usize {
        self.id.len() + FINGERPRINT_BYTES
    }

    /// The bytes that select the partition of the records without a key, so that they stay together.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.id.as_bytes()
    }

    /// Gives an id and a fingerprint to each record without an id.
    pub(crate) fn apply(&self, lines: &mut [Line]) {
        let count = lines.len();
        for (index, Line { record, fingerprint, .. }) in lines.iter_mut().enumerate() {
            if message_id::requested(record.stored_headers()) != Ok(None) {
                continue;
            }
            let id = message_id::numbered(&self.id, index);
            record.headers.push(v1::Header::new(ID_HEADER.as_bytes(), Some(id.into())));
            *fingerprint =
                Some(IdFingerprint::of(record.key.as_deref(), record.value.as_deref(), Some(count)));
        }
    }
}

/// The id for a sender's key. A key that is too long or not UTF-8 is cut, and ends with two hashes.
fn shortened(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if text.len() <= MAX_REQUEST_ID_BYTES => text.to_owned(),
        _ => {
            let hashes = format!("{:08x}{:08x}", crc32c::of(key), murmur2(key));
            let start = key.escape_ascii().take(MAX_REQUEST_ID_BYTES - hashes.len());
            start.map(char::from).chain(hashes.chars()).collect()
        }
    }
}

/// Removes the quotes that the IETF's draft of `Idempotency-Key` asks for. Most senders leave them out.
fn unquoted(value: &[u8]) -> &[u8] {
    value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(value)
}
