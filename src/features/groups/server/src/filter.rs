//! The filter of a group: how it is set, and how a poll applies it. The relay applies it for Subscribe.

use crate::Groups;
use bytes::Bytes;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::decode::{self, Decoded, RecordSelection};
use thalweg_cluster_logs::selection::{Decoding, Filter, ReaderFilter};
use thalweg_coordinator_client::ids::Ids;
use thalweg_coordinator_client::{Repeat, Subject, unexpected_reply};
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ErrorCode;
use thalweg_types::feature_level::FILTER_LEVEL;

/// How many bytes of records a poll looks through after a page without a match.
const SCAN_BYTES: usize = 1 << 20;

/// Serves ConfigureGroup. Keep the charge as long as the answer.
pub async fn configure(
    groups: &Groups,
    caller: &Caller,
    request: v1::ConfigureGroupRequest,
) -> Result<(v1::ConfigureGroupResponse, Charge), ApiError> {
    Filter::strict(request.filter()).map_err(|error| ApiError::invalid("filter", error.to_string()))?;
    store(groups, caller, request).await
}

/// Like [`configure`], for a saved filter, which need not be valid: see [`thalweg_group_rules::UNCHOSEN_FILTER`].
pub async fn store(
    groups: &Groups,
    caller: &Caller,
    request: v1::ConfigureGroupRequest,
) -> Result<(v1::ConfigureGroupResponse, Charge), ApiError> {
    let group = Ids::OF_GRPC.group(&request.group_id, "group_id")?;
    if groups.context.metadata.image().feature_level() < FILTER_LEVEL {
        let message = format!("filters of groups need feature level {FILTER_LEVEL}; finish the upgrade");
        return Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message));
    }
    let call = Call::ConfigureGroup(request);
    match groups.coordinators.ask(caller, Subject::Group(&group), call, Repeat::Safe).await? {
        (Reply::ConfigureGroup(answer), charge) => Ok((answer, charge)),
        _ => Err(unexpected_reply()),
    }
}

/// The filter that the answer to a member's heartbeat names.
pub fn of_member(
    groups: &Groups,
    caller: &Caller,
    answer: &v1::HeartbeatResponse,
) -> Result<Option<ReaderFilter>, ApiError> {
    groups.logs.selector().for_reader(&groups.context.metadata, caller, &answer.filter, Decoding::STORED)
}

/// Decodes the records of batches that the member gets.
///
/// Errors: `STORAGE_ERROR`, or the filter cannot decide yet.
pub async fn decode_matching(
    filter: Option<&ReaderFilter>,
    topic: &str,
    batches: &Bytes,
    wanted: RecordSelection,
    scratch: &mut Vec<u8>,
) -> Result<Decoded, ApiError> {
    let mut decoded = decode_stored(batches, wanted, scratch)?;
    let Some(filter) = filter else { return Ok(decoded) };
    filter.select(topic, &mut decoded.records).await?;
    // A member that asks for few records must not need a poll for each few that are skipped.
    if decoded.records.is_empty() && !decoded.is_complete {
        let from = decoded.next_offset;
        let further = RecordSelection { from, max_bytes: SCAN_BYTES, max_records: u64::MAX, ..wanted };
        decoded = decode_stored(batches, further, scratch)?;
        let left_at =
            filter.select_first(topic, &mut decoded.records, wanted.max_records, wanted.max_bytes).await?;
        if let Some(offset) = left_at {
            decoded.next_offset = offset;
            decoded.is_complete = false;
        }
    }
    decoded.bytes = decoded.records.iter().map(decode::weight).sum();
    Ok(decoded)
}

fn decode_stored(
    batches: &Bytes,
    wanted: RecordSelection,
    scratch: &mut Vec<u8>,
) -> Result<Decoded, ApiError> {
    decode::decode(batches, wanted, scratch).map_err(|error| {
        ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
    })
}
