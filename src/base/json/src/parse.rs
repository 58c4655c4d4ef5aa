//! Parses records that `consume -o json` has printed. The inverse of
//! [`record_json`](crate::record_json).

use crate::walk;
use base64::Engine;
use serde::Deserialize;
use thalweg_proto::v1::DataOrigin;
use thalweg_types::Timestamp;
use thalweg_types::units::check_epoch_millis;

/// The fields of an exported record.
const FIELDS: [&str; 7] = ["headers", "key", "offset", "partition", "timestamp", "topic", "value"];
/// The most headers of a record.
const MAX_HEADERS: usize = 500_000;

/// The name and the value of a header.
type Header = (Vec<u8>, Option<Vec<u8>>);

/// An exported record, to be written again. Its old topic and offset are ignored.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Option<Vec<u8>>,
    /// The name and the value of each header.
    pub headers: Vec<Header>,
    /// `None` if the record has no timestamp.
    pub timestamp: Option<Timestamp>,
    /// The partition that the record was in, if the line names it.
    pub partition: Option<i32>,
    /// For the key and the value: what they were decoded from. They are then JSON, and must be encoded again.
    pub origins: [Option<DataOrigin>; 2],
    /// Whether the decoding of the key and of the value has failed. They are then bytes, and must not be encoded.
    pub has_problem: [bool; 2],
    /// Whether the line has a partition and an offset, as the records of a read do.
    pub has_position: bool,
    /// The name of an ignored field that may be the sender's own data, because the line has no position in a log.
    pub ignored_field: Option<&'static str>,
}

/// Returns whether a line is certainly an exported record: it has all fields, as they are printed, and no others.
pub fn is_export(line: &[u8]) -> bool {
    // Fast path: most lines are no JSON objects.
    line.trim_ascii_start().starts_with(b"{") && fields(line).is_ok_and(|fields| is_complete(&fields))
}

fn is_complete((found, decodings): &Fields<'_>) -> bool {
    let [Some(_), Some(key), Some(offset), Some(partition), Some(timestamp), Some(topic), Some(value)] =
        *found
    else {
        return false;
    };
    let are_bytes = |json: &str| json == "null" || json.starts_with('"') || base64_text(json).is_some();
    [offset, partition, timestamp].iter().all(|number| number.parse::<i64>().is_ok())
        && topic.starts_with('"')
        && [key, value]
            .into_iter()
            .zip(decodings)
            .all(|(json, decoding)| decoding.is_decoded() || are_bytes(json))
}

/// Parses a line. Only `value` is required.
pub fn parse(line: &[u8]) -> Result<Exported, String> {
    let ([headers, key, offset, partition, timestamp, topic, value], decodings) = fields(line)?;
    let has_position = partition.is_some() && offset.is_some();
    let ignored_field = match (topic, offset) {
        (Some(_), _) if !has_position => Some("topic"),
        (_, Some(_)) if !has_position => Some("offset"),
        _ => None,
    };
    let is_decoded = decodings.each_ref().map(Decoding::is_decoded);
    let value = value.ok_or("\"value\" is missing; write null for a record without a value")?;
    let [headers, partition, timestamp] =
        [headers, partition, timestamp].map(|field| field.filter(|json| *json != "null"));
    let timestamp = timestamp.map(|json| parse_timestamp(json, has_position));
    let partition = partition.map(|number| {
        let number = number.parse().ok().filter(|number| *number >= 0);
        number.ok_or("\"partition\" is not the number of a partition")
    });
    let data =
        |name, json: &str, is_decoded| if is_decoded { Ok(Some(json.into())) } else { bytes(name, json) };
    let mut headers = headers.map_or(Ok(Vec::new()), list_of_headers)?;
    // The new encoding names its schema itself.
    for (name, _) in
        ["__key_schema_id", "__value_schema_id"].iter().zip(is_decoded).filter(|(_, is_decoded)| *is_decoded)
    {
        headers.retain(|(key, _)| key != name.as_bytes());
    }
    Ok(Exported {
        partition: partition.transpose()?,
        key: data("key", key.unwrap_or("null"), is_decoded[0])?,
        value: data("value", value, is_decoded[1])?,
        headers,
        has_position,
        ignored_field,
        has_problem: decodings.each_ref().map(|decoding| decoding.has_problem),
        origins: decodings.map(|decoding| decoding.is_decoded().then_some(decoding.origin)),
        timestamp: timestamp.transpose()?.filter(|timestamp| *timestamp != Timestamp::NONE),
    })
}

/// Parses the field `timestamp`. It must not count seconds, unless the record `was_stored`: a copy stays exact.
fn parse_timestamp(json: &str, was_stored: bool) -> Result<Timestamp, String> {
    let millis = json.parse().or(Err("\"timestamp\" is not a number of milliseconds"))?;
    if was_stored || millis <= 0 {
        return Ok(Timestamp(millis));
    }
    check_epoch_millis(millis).map_err(|error| format!("\"timestamp\": {error}"))
}

/// The JSON of each of the [`FIELDS`], and how the key and the value were decoded.
type Fields<'a> = ([Option<&'a str>; FIELDS.len()], [Decoding; 2]);

fn fields(line: &[u8]) -> Result<Fields<'_>, String> {
    let line = str::from_utf8(line).or(Err("it is not UTF-8"))?;
    let mut found = [None; FIELDS.len()];
    let mut of_key = Decoding::default();
    let mut of_value = Decoding::default();
    walk::fields(line, |name, json| match name.split_once('_') {
        Some(("key", suffix)) => of_key.set(name, suffix, json),
        Some(("value", suffix)) => of_value.set(name, suffix, json),
        _ => {
            let at = FIELDS.iter().position(|known| *known == name).ok_or_else(|| unknown_field(name))?;
            match found[at].replace(json) {
                Some(_) => Err(format!("the field \"{name}\" is repeated")),
                None => Ok(()),
            }
        }
    })?;
    Ok((found, [of_key, of_value]))
}

fn unknown_field(name: &str) -> String {
    format!("unknown field \"{name}\"; the known fields are {}", FIELDS.join(", "))
}

/// The fields that [`decoded_line`](crate::decoded_line) adds for a key or a value.
#[derive(Default)]
struct Decoding {
    origin: DataOrigin,
    has_problem: bool,
}

impl Decoding {
    /// Reads the field `name`, which has `suffix` after `key_` or `value_`.
    fn set(&mut self, name: &str, suffix: &str, json: &str) -> Result<(), String> {
        let wrong = |error: serde_json::Error| format!("\"{name}\" is not valid: {error}");
        match suffix {
            "schema_id" => self.origin.schema_id = serde_json::from_str(json).map_err(wrong)?,
            "schema_guid" => self.origin.schema_guid = serde_json::from_str(json).map_err(wrong)?,
            "message" => self.origin.message = serde_json::from_str(json).map_err(wrong)?,
            "problem" => self.has_problem = true,
            _ => return Err(unknown_field(name)),
        }
        Ok(())
    }

    fn is_decoded(&self) -> bool {
        !self.has_problem && self.origin != DataOrigin::default()
    }
}

fn list_of_headers(list: &str) -> Result<Vec<Header>, String> {
    if !list.starts_with('[') {
        return Err("\"headers\" is not a list".to_owned());
    }
    let mut headers = Vec::new();
    walk::elements(list, |json| {
        if headers.len() == MAX_HEADERS {
            return Err(format!("it has more than {MAX_HEADERS} headers"));
        }
        headers.push(header(json)?);
        Ok(())
    })?;
    Ok(headers)
}

fn header(header: &str) -> Result<Header, String> {
    let wrong = || "a header must be {\"key\": …, \"value\": …}".to_owned();
    let (mut key, mut value) = ("null", "null");
    let walked = walk::fields(header, |name, json| {
        match name {
            "key" => key = json,
            "value" => value = json,
            _ => return Err(wrong()),
        }
        Ok(())
    });
    walked.map_err(|_| wrong())?;
    Ok((bytes("key", key)?.ok_or_else(wrong)?, bytes("value", value)?))
}

/// Decodes bytes that [`bytes_json`](crate::bytes_json) has written. Any other JSON stands for itself, as it is written.
fn bytes(name: &str, json: &str) -> Result<Option<Vec<u8>>, String> {
    if json == "null" {
        return Ok(None);
    }
    let bytes = if json.starts_with('"') {
        let text = serde_json::from_str(json).map(String::into_bytes);
        text.map_err(|error| format!("\"{name}\" is not valid text: {error}"))?
    } else if let Some(text) = base64_text(json) {
        let decoded = base64::engine::general_purpose::STANDARD.decode(text);
        decoded.map_err(|error| format!("\"{name}\" is not valid base64: {error}"))?
    } else {
        json.into()
    };
    Ok(Some(bytes))
}

/// The text in `{"base64": TEXT}`.
fn base64_text(json: &str) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Encoded {
        base64: String,
    }
    json.starts_with('{')
        .then(|| serde_json::from_str::<Encoded>(json).ok())
        .flatten()
        .map(|found| found.base64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record_json;
    use serde_json::json;
    use thalweg_types::batch::{BatchBuilder, BatchIter, Header, ProducerStamp};
    use thalweg_types::compression::Compression;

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
        assert_eq!(
            parse(&line(None, None, 1_798_825_001)).unwrap().timestamp,
            Some(Timestamp(1_798_825_001))
        );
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
    fn other_json_is_stored_as_it_is_written() {
        for json in
            [r#"{"id": 12345678901234567890123, "a":1.50}"#, "[1, 2]", "7", "false", r#"{"base64": 1}"#]
        {
            let record = parse(format!(r#"{{"key": {json}, "value":  {json} }}"#).as_bytes()).unwrap();
            assert_eq!((record.key, record.value), (Some(json.into()), Some(json.into())));
        }
    }

    #[test]
    fn only_the_value_is_required_and_errors_name_the_field() {
        let by_hand = parse(br#" {"value": "v", "headers": [{"key": "h"}]} "#).unwrap();
        assert_eq!((by_hand.value, by_hand.headers), (Some(b"v".to_vec()), vec![(b"h".to_vec(), None)]));
        for (line, named) in [
            ("{\"key\": \"k\"}", "value"),
            ("{\"value\": \"v\", \"payload\": \"x\"}", "payload"),
            ("{\"value\": {\"base64\": \"?\"}}", "base64"),
            ("{\"value\": \"v\", \"timestamp\": \"now\"}", "timestamp"),
            ("{\"value\": \"v\", \"timestamp\": 1798825001}", "seconds"),
            ("{\"value\": \"v\", \"headers\": {\"a\": \"b\"}}", "headers"),
            ("[]", "object"),
            ("{", "EOF"),
        ] {
            let error = parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
