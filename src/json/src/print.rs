//! Records as JSON, for `consume`, `log dump` and the HTTP API.

use serde_json::{Value, json};
use thalweg_core::batch::RecordView;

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
