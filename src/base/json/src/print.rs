//! Records as JSON, for `consume`, `log dump` and the HTTP API.

use serde_json::{Value, json};
use thalweg_proto::v1::{
    CancelDelayedRecordsResponse, DecodedRecord, DelayedRecord, RescheduleDelayedRecordsResponse, TopicDelays,
};
use thalweg_types::batch::RecordView;

/// Separates the names in `DecodedData.message` if the data can be either of two Protobuf messages.
pub const BETWEEN_MESSAGES: &str = " or ";

/// Says that a record may have been decoded as the wrong message. `parts` says whether the key and the value count.
pub fn ambiguity_in(decoded: &DecodedRecord, parts: [bool; 2]) -> Option<String> {
    let named = [("key", &decoded.key), ("value", &decoded.value)];
    named.into_iter().zip(parts).find_map(|((name, data), counts)| {
        let (shown, other) = data.as_ref()?.message.split_once(BETWEEN_MESSAGES)?;
        counts.then(|| format!("its {name} is read as {shown}, but is {other} if its writer does not count maps among nested messages"))
    })
}

/// Converts a record to a JSON object.
pub fn record_json(partition: i32, record: &RecordView<'_>) -> Value {
    let headers = record.headers.iter().map(|header| (header.key, header.value));
    fields_json(
        (partition, record.offset.get(), record.timestamp.as_millis()),
        record.key,
        record.value,
        headers,
    )
}

/// Like [`record_json`], for a record that is not in a batch.
pub fn fields_json<'a>(
    (partition, offset, timestamp): (i32, i64, i64),
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Value {
    let headers =
        headers.map(|(key, value)| json!({"key": bytes_json(Some(key)), "value": bytes_json(value)}));
    json!({
        "partition": partition,
        "offset": offset,
        "timestamp": timestamp,
        "key": bytes_json(key),
        "value": bytes_json(value),
        "headers": Vec::from_iter(headers),
    })
}

/// A record that waits: the fields of [`record_json`], and those of its delay.
pub fn delayed_json(delayed: &DelayedRecord) -> Value {
    let record = delayed.record.clone().unwrap_or_default();
    let headers = record.stored_headers().map(|header| (header.key, header.value));
    let position = (delayed.partition, record.offset, record.timestamp_ms.unwrap_or_default());
    let mut json = fields_json(position, record.key.as_deref(), record.value.as_deref(), headers);
    (json["delay_id"], json["due_ms"]) = (json!(delayed.id), json!(delayed.due_ms));
    (json["stored_ms"], json["undeliverable"]) = (json!(delayed.stored_ms), json!(delayed.undeliverable));
    json
}

/// The result of a cancellation of delayed records.
pub fn cancellation_json(response: &CancelDelayedRecordsResponse) -> Value {
    json!({"cancelled": response.cancelled, "too_late": response.too_late, "missing_ids": response.missing_ids})
}

/// The result of a rescheduling of delayed records.
pub fn rescheduling_json(response: &RescheduleDelayedRecordsResponse) -> Value {
    json!({
        "rescheduled": response.rescheduled,
        "too_late": response.too_late,
        "due_ms": response.due_ms,
        "missing_ids": response.missing_ids,
    })
}

/// The counts of a topic's delayed records.
pub fn delays_json(counts: &TopicDelays) -> Value {
    json!({
        "topic": counts.topic,
        "records": counts.records,
        "bytes": counts.bytes,
        "next_due_ms": counts.next_due_ms,
        "lateness_ms": counts.lateness_ms,
        "undeliverable_records": counts.undeliverable_records,
    })
}

/// The text of a record's object, with the JSON of its key and its value. Their numbers keep all digits. Adds the fields
/// `value_schema_id`, `value_schema_guid`, `value_message` and `value_problem` where they apply, and the same for the key.
pub fn decoded_line(mut record: Value, decoded: &DecodedRecord) -> String {
    for (part, data) in [("key", &decoded.key), ("value", &decoded.value)] {
        let Some(data) = data else { continue };
        if let Some(id) = data.schema_id {
            record[format!("{part}_schema_id")] = json!(id);
        }
        let texts =
            [("schema_guid", &data.schema_guid), ("message", &data.message), ("problem", &data.problem)];
        for (name, text) in texts {
            if !text.is_empty() {
                record[format!("{part}_{name}")] = json!(text);
            }
        }
    }
    let field = |(name, own): (&String, &Value)| match (name.as_str(), decoded.json()) {
        ("key", [Some(json), _]) | ("value", [_, Some(json)]) => format!("\"{name}\":{json}"),
        _ => format!("\"{name}\":{own}"),
    };
    format!("{{{}}}", Vec::from_iter(record.as_object().into_iter().flatten().map(field)).join(","))
}

/// Converts bytes to JSON: a string if they are UTF-8, else `{"base64": …}`. `None` becomes null.
pub fn bytes_json(bytes: Option<&[u8]>) -> Value {
    use base64::Engine;
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => Value::Null,
        Some((_, Ok(text))) => Value::String(text.to_owned()),
        Some((bytes, Err(_))) => json!({"base64": base64::engine::general_purpose::STANDARD.encode(bytes)}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_text_become_base64() {
        assert_eq!(bytes_json(Some("grün".as_bytes())), json!("grün"));
        assert_eq!(bytes_json(Some(b"\xff")), json!({"base64": "/w=="}));
        assert_eq!(bytes_json(None), Value::Null);
    }
}
