//! Turns the id of a write request into message ids for its records, so that a sender can repeat the request.

use crate::error::HttpError;
use crate::line::Line;
use crate::query::Query;
use crate::record_headers;
use crate::upstream::Upstream;
use bytes::Bytes;
use http::HeaderMap;
use thalweg_core::ErrorCode;
use thalweg_core::crc32c;
use thalweg_core::message_id::{self, ID_HEADER};
use thalweg_core::partitioner::{murmur2, partition_for_key};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::{ApiError, v1};
use tonic::Status;

const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The longest id that leaves room for the number of a record, in bytes.
const MAX_PLAIN_BYTES: usize = message_id::MAX_ID_BYTES - " (record 100000)".len();

/// The warning for a write whose `Idempotency-Key` had no effect.
pub(crate) const KEY_IGNORED: &str =
    "Idempotency-Key has no effect until the feature level is raised: thalweg cluster features upgrade";

/// The id of a write request.
#[derive(Debug, Clone)]
pub(crate) struct RequestId {
    id: String,
    /// Whether the id comes from `Idempotency-Key`, which senders add without being asked.
    is_implicit: bool,
}

impl RequestId {
    /// Takes the id from the parameter `message_id`, the header that `id_header` names,
    /// `thalweg-message-id` or `Idempotency-Key`.
    pub(crate) fn parse(query: &mut Query, request: &HeaderMap) -> Result<Option<RequestId>, HttpError> {
        let (value, is_implicit) = match (query.bytes("message_id")?, query.bytes("id_header")?) {
            (Some(_), Some(_)) => {
                return Err(HttpError::invalid("message_id and id_header exclude each other", "remove one"));
            }
            (Some(id), None) => (id, false),
            (None, Some(name)) => (record_headers::required(request, &name)?, false),
            (None, None) if request.contains_key(ID_HEADER) => {
                (record_headers::required(request, &ID_HEADER.into())?, false)
            }
            (None, None) => match request.get(IDEMPOTENCY_KEY).map(|key| unquoted(key.as_bytes())) {
                None | Some([]) => return Ok(None),
                Some(key) => (Bytes::copy_from_slice(key), true),
            },
        };
        if value.is_empty() {
            return Err(HttpError::invalid("the message id is empty", "correct message_id or id_header"));
        }
        Ok(Some(RequestId { id: shortened(&value), is_implicit }))
    }

    /// About the memory that the id adds to each record, in bytes.
    pub(crate) fn added_bytes(&self) -> usize {
        self.id.len()
    }

    /// Gives an id to each record that has none. Those without a key stay together, in the partition of the
    /// request's id among `partitions`. With 0 partitions the broker chooses.
    pub(crate) fn apply(&self, lines: &mut [Line], partitions: usize) {
        let common = (partitions > 0).then(|| partition_for_key(self.id.as_bytes(), partitions as u32).get());
        for (index, Line { record, partition, .. }) in lines.iter_mut().enumerate() {
            if message_id::requested(record.stored_headers()) != Ok(None) {
                continue;
            }
            let id = message_id::numbered(&self.id, index);
            record.headers.push(v1::Header::new(ID_HEADER.as_bytes(), Some(id.into())));
            if record.key.is_none() {
                *partition = partition.or(common);
            }
        }
    }
}

/// Sends a write. Also returns whether its `Idempotency-Key` was ignored because the feature level is too
/// low: an upgrade must not lock out the senders that have always sent this header.
pub(crate) async fn produce(
    upstream: Upstream,
    mut request: v1::ProduceRequest,
    id: Option<&RequestId>,
) -> Result<(v1::ProduceResponse, bool), Status> {
    let mut client = ProducerServiceClient::new(upstream);
    if !id.is_some_and(|id| id.is_implicit) {
        return Ok((client.produce(request).await?.into_inner(), false));
    }
    match client.produce(request.clone()).await {
        Err(status) if is_level_too_low(&status) => {}
        result => return Ok((result?.into_inner(), false)),
    }
    if let Some(Payload::Records(set)) = &mut request.payload {
        for record in &mut set.records {
            record.headers.retain(|header| header.key != ID_HEADER);
        }
    }
    Ok((client.produce(request).await?.into_inner(), true))
}

fn is_level_too_low(status: &Status) -> bool {
    ApiError::from_status(status).is_some_and(|error| error.code == ErrorCode::IncompatibleFeatureLevel)
}

/// The id for a sender's key. A key that is too long or not UTF-8 is cut, and ends with two hashes.
fn shortened(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if text.len() <= MAX_PLAIN_BYTES => text.to_owned(),
        _ => {
            let hashes = format!("{:08x}{:08x}", crc32c::of(key), murmur2(key));
            let start = key.escape_ascii().take(MAX_PLAIN_BYTES - hashes.len());
            start.map(char::from).chain(hashes.chars()).collect()
        }
    }
}

/// Removes the quotes that the IETF's draft of `Idempotency-Key` asks for. Most senders leave them out.
fn unquoted(value: &[u8]) -> &[u8] {
    value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(value)
}
