//! Refuses a position in time that does not count milliseconds. One in seconds would select all records.

use thalweg_proto::{ApiError, v1};
use thalweg_types::units::check_epoch_millis;

fn check(field: &str, millis: i64) -> Result<(), ApiError> {
    check_epoch_millis(millis).map(drop).map_err(|error| ApiError::invalid(field, error.to_string()))
}

fn check_position(field: &str, position: &v1::ListOffsetsPartition) -> Result<(), ApiError> {
    if position.spec() == v1::OffsetSpec::Timestamp { check(field, position.timestamp_ms) } else { Ok(()) }
}

pub fn list_offsets(request: &v1::ListOffsetsRequest) -> Result<(), ApiError> {
    request.partitions.iter().try_for_each(|position| check_position("timestamp_ms", position))
}

pub fn tail(request: &v1::TailRequest) -> Result<(), ApiError> {
    check("timestamp_ms", request.timestamp_ms)
}

pub fn reset_offsets(request: &v1::ResetOffsetsRequest) -> Result<(), ApiError> {
    let Some(v1::reset_offsets_request::To::Position(position)) = &request.to else { return Ok(()) };
    check_position("position.timestamp_ms", position)
}

pub fn restore_stored_topics(request: &v1::RestoreStoredTopicsRequest) -> Result<(), ApiError> {
    request.offsets_before_ms.map_or(Ok(()), |millis| check("offsets_before_ms", millis))
}
