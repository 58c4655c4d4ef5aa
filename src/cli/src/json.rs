//! Records as JSON, for `consume` and `log dump`.

use serde_json::{Value, json};
use thalweg_core::batch::RecordView;

/// Converts a record to a JSON object.
pub fn record_json(partition: i32, record: &RecordView<'_>) -> Value {
    let headers: Vec<Value> = record
        .headers
        .iter()
        .map(|header| json!({"key": bytes_json(Some(header.key)), "value": bytes_json(header.value)}))
        .collect();
    json!({
        "partition": partition,
        "offset": record.offset.get(),
        "timestamp": record.timestamp.as_millis(),
        "key": bytes_json(record.key),
        "value": bytes_json(record.value),
        "headers": headers,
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
