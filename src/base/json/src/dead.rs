//! Dead records of queues as JSON, for the command line and the HTTP API.

use crate::fields_json;
use serde_json::{Value, json};
use thalweg_proto::{ApiError, v1};

/// Converts an entry of the list of dead records.
pub fn dead_range_json(range: &v1::DeadRecords) -> Value {
    json!({
        "topic": range.topic,
        "partition": range.partition,
        "offset": range.offset,
        "last_offset": range.last_offset,
        "deliveries": range.delivery_count,
        "reason": range.reason,
        "copied": range.is_copied,
    })
}

/// Converts one dead record. Its field `record` is null if the topic no longer has it.
pub fn dead_record_json(found: v1::GetDeadRecordResponse) -> Value {
    let dead = found.dead.unwrap_or_default();
    let mut object = dead_range_json(&dead);
    object["record"] = found.record.map_or(Value::Null, |record| {
        let place = (dead.partition, record.offset, record.timestamp_ms());
        let headers = record.headers.iter().map(|header| (header.stored_key(), header.value.as_deref()));
        fields_json(place, record.key.as_deref(), record.value.as_deref(), headers)
    });
    object
}

/// Converts the result of a retry.
pub fn retry_json(queue: &str, result: &v1::RetryDeadRecordsResponse) -> Value {
    json!({"queue": queue, "records": result.records, "only_in_letters": result.only_in_letters})
}

/// Converts the result of a redrive.
pub fn redrive_json(queue: &str, result: &v1::RedriveDeadLettersResponse) -> Value {
    json!({
        "queue": queue,
        "records": result.records,
        "unverified": result.unverified,
        "skipped": result.skipped,
        "uncopied": result.uncopied,
        "refused": Vec::from_iter(result.refused.iter().map(refused_json)),
    })
}

fn refused_json(letter: &v1::RefusedLetter) -> Value {
    let error = letter.error.as_ref().map(ApiError::from_proto);
    json!({
        "partition": letter.partition,
        "offset": letter.offset,
        "code": error.as_ref().map(|error| error.code.as_str()),
        "message": error.as_ref().map(|error| &error.message),
        "unusable": letter.is_unusable,
    })
}
