//! Parses records that `consume -o json` has printed. The inverse of
//! [`record_json`](crate::record_json).

use base64::Engine;
use serde_json::{Map, Value};
use thalweg_core::Timestamp;

/// The fields of an exported record.
const FIELDS: [&str; 7] = ["headers", "key", "offset", "partition", "timestamp", "topic", "value"];

/// An exported record, to be written again. Its old topic and offset are ignored.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Option<Vec<u8>>,
    /// The name and the value of each header.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// `None` if the record has no timestamp.
    pub timestamp: Option<Timestamp>,
    /// The partition that the record was in, if the line names it.
    pub partition: Option<i32>,
}

/// Returns whether a line is certainly an exported record: it has all fields and no others.
pub fn is_export(line: &[u8]) -> bool {
    // Fast path: most lines are no JSON objects.
    if !line.trim_ascii_start().starts_with(b"{") {
        return false;
    }
    let Ok(Value::Object(fields)) = serde_json::from_slice(line) else { return false };
    let is = |name: &str, kind: fn(&Value) -> bool| fields.get(name).is_some_and(kind);
    FIELDS.iter().all(|name| fields.contains_key(*name))
        && ["offset", "partition", "timestamp"].iter().all(|name| is(name, Value::is_i64))
        && is("topic", Value::is_string)
        // Also refuses unknown fields.
        && record(fields).is_ok()
}

/// Parses a line. Only `value` is required.
pub fn parse(line: &[u8]) -> Result<Exported, String> {
    match serde_json::from_slice(line) {
        Ok(Value::Object(fields)) => record(fields),
        Ok(_) => Err("it is not a JSON object".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

fn record(mut fields: Map<String, Value>) -> Result<Exported, String> {
    if let Some(unknown) = fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
        return Err(format!("unknown field \"{unknown}\"; the known fields are {}", FIELDS.join(", ")));
    }
    let value =
        fields.remove("value").ok_or("\"value\" is missing; write null for a record without a value")?;
    let timestamp = match fields.remove("timestamp") {
        None | Some(Value::Null) => None,
        Some(millis) => {
            Some(Timestamp(millis.as_i64().ok_or("\"timestamp\" is not a number of milliseconds")?))
        }
    };
    let headers = match fields.remove("headers") {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(headers)) => headers.into_iter().map(header).collect::<Result<_, _>>()?,
        Some(_) => return Err("\"headers\" is not a list".to_owned()),
    };
    let partition = match fields.remove("partition") {
        None | Some(Value::Null) => None,
        Some(number) => {
            let number = number.as_i64().and_then(|number| i32::try_from(number).ok());
            Some(
                number
                    .filter(|number| *number >= 0)
                    .ok_or("\"partition\" is not the number of a partition")?,
            )
        }
    };
    Ok(Exported {
        partition,
        key: bytes("key", fields.remove("key").unwrap_or_default())?,
        value: bytes("value", value)?,
        headers,
        timestamp: timestamp.filter(|timestamp| *timestamp != Timestamp::NONE),
    })
}

fn header(header: Value) -> Result<(Vec<u8>, Option<Vec<u8>>), String> {
    let wrong = || "a header must be {\"key\": …, \"value\": …}".to_owned();
    let Value::Object(mut fields) = header else { return Err(wrong()) };
    let key = bytes("key", fields.remove("key").unwrap_or_default())?.ok_or_else(wrong)?;
    let value = bytes("value", fields.remove("value").unwrap_or_default())?;
    if fields.is_empty() { Ok((key, value)) } else { Err(wrong()) }
}

/// Decodes bytes that [`bytes_json`](crate::bytes_json) has written.
fn bytes(name: &str, value: Value) -> Result<Option<Vec<u8>>, String> {
    match value {
        Value::Null => return Ok(None),
        Value::String(text) => return Ok(Some(text.into_bytes())),
        Value::Object(fields) if fields.len() == 1 => {
            if let Some(Value::String(text)) = fields.get("base64") {
                let decoded = base64::engine::general_purpose::STANDARD.decode(text);
                return decoded.map(Some).map_err(|error| format!("\"{name}\" is not valid base64: {error}"));
            }
        }
        _ => {}
    }
    Err(format!("\"{name}\" must be a string, {{\"base64\": …}} or null"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record_json;
    use serde_json::json;
    use thalweg_core::batch::{BatchBuilder, BatchIter, Header, ProducerStamp};
    use thalweg_core::compression::Compression;

    fn line(key: Option<&[u8]>, value: Option<&[u8]>, timestamp: i64) -> Vec<u8> {
        let headers = [
            Header { key: b"source", value: Some(b"shop") },
            Header { key: b"\xff", value: None },
            Header { key: b"source", value: Some(b"\xfe") },
        ];
        let mut batch = BatchBuilder::new(Compression::None, 1 << 10);
        batch.append(Timestamp(timestamp), key, value, &headers);
        let (batch, mut scratch) = (batch.finish(ProducerStamp::NONE), Vec::new());
        let batch = BatchIter::new(&batch).next().unwrap().unwrap();
        let record = batch.records(&mut scratch, 1 << 10).unwrap().next().unwrap().unwrap();
        let mut printed = record_json(3, &record);
        printed["topic"] = json!("events");
        serde_json::to_vec(&printed).unwrap()
    }

    #[test]
    fn parses_what_record_json_writes() {
        type Part = Option<&'static [u8]>;
        let cases: [(Part, Part); 4] = [
            (Some(b"user:1"), Some("gr\u{fc}n \u{0}\n\"{".as_bytes())),
            (None, None),
            (Some(b""), Some(b"")),
            (Some(b"\xff\0"), Some(b"{\"base64\":\"eA==\"}")),
        ];
        for (key, value) in cases {
            let line = line(key, value, 1_700_000_000_000);
            assert!(is_export(&line));
            let back = parse(&line).unwrap();
            assert_eq!((back.key.as_deref(), back.value.as_deref()), (key, value));
            let owned = |bytes: &[u8]| bytes.to_vec();
            let headers = [
                (owned(b"source"), Some(owned(b"shop"))),
                (owned(b"\xff"), None),
                (owned(b"source"), Some(owned(b"\xfe"))),
            ];
            assert_eq!(
                (back.headers.as_slice(), back.timestamp),
                (&headers[..], Some(Timestamp(1_700_000_000_000)))
            );
        }
        assert_eq!(parse(&line(None, None, -1)).unwrap().timestamp, None);
    }

    #[test]
    fn other_json_is_not_taken_for_an_export() {
        let own = [
            json!({"key": "k", "value": "v"}),
            json!({"topic": "t", "partition": 0, "offset": 1, "timestamp": 2, "key": null, "value": {"id": 1}, "headers": []}),
            json!({"topic": "t", "partition": 0, "offset": 1, "timestamp": 2, "key": null, "value": "v"}),
            json!({"topic": "t", "partition": 0, "offset": 1, "timestamp": 2, "key": null, "value": "v", "headers": [], "id": 1}),
            json!({"topic": "t", "partition": "0", "offset": 1, "timestamp": 2, "key": null, "value": "v", "headers": []}),
            json!([1]),
            json!("text"),
        ];
        assert!(own.iter().all(|own| !is_export(own.to_string().as_bytes())));
        assert!(!is_export(b"") && !is_export(b"{") && !is_export(b"plain"));
    }

    #[test]
    fn only_the_value_is_required_and_errors_name_the_field() {
        let by_hand = parse(br#" {"value": "v", "headers": [{"key": "h"}]} "#).unwrap();
        assert_eq!((by_hand.value, by_hand.headers), (Some(b"v".to_vec()), vec![(b"h".to_vec(), None)]));
        for (line, named) in [
            ("{\"key\": \"k\"}", "value"),
            ("{\"value\": {\"id\": 1}}", "value"),
            ("{\"value\": \"v\", \"payload\": \"x\"}", "payload"),
            ("{\"value\": {\"base64\": \"?\"}}", "base64"),
            ("{\"value\": \"v\", \"timestamp\": \"now\"}", "timestamp"),
            ("{\"value\": \"v\", \"headers\": {\"a\": \"b\"}}", "headers"),
            ("[]", "object"),
            ("{", "EOF"),
        ] {
            let error = parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
