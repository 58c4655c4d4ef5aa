//! [`Line`]: the record that one line or element of a body stands for. It never depends on other lines.

use crate::input::Input;
use bytes::Bytes;
use thalweg_proto::{ApiError, v1};
use thalweg_types::message_id::IdFingerprint;
use thalweg_types::{ErrorCode, Timestamp};

/// A record, with what else its line says.
#[derive(Default)]
pub(crate) struct Line {
    /// The line of the body in which the record begins, from 1 on.
    pub(crate) number: usize,
    pub(crate) record: v1::Record,
    pub(crate) partition: Option<i32>,
    /// Whether `partition` must not be ignored, because the sender has chosen it. An export only says where its
    /// record was.
    pub(crate) needs_partition: bool,
    /// What the key and the value were decoded from. Few lines have that.
    pub(crate) origins: [Option<Box<v1::DataOrigin>>; 2],
    /// Set if the record has its id from the request.
    pub(crate) fingerprint: Option<IdFingerprint>,
}

impl Line {
    /// Parses one part of a body. `is_encoded` says whether keys and values will be encoded with a schema.
    pub(crate) fn parse(input: Input, bytes: Bytes, is_encoded: [bool; 2]) -> Result<Line, String> {
        match input {
            Input::Json => exported(&bytes, is_encoded),
            Input::Events if !bytes.starts_with(b"{") => Err("a CloudEvent is a JSON object".to_owned()),
            Input::Lines if is_encoded[1] && bytes.ends_with(b"\r") => {
                Ok(whole(bytes.slice(..bytes.len() - 1)))
            }
            Input::Body | Input::Lines | Input::Values | Input::JsonLines | Input::Array | Input::Events => {
                Ok(whole(bytes))
            }
        }
    }

    fn payload_bytes(&self) -> usize {
        let v1::Record { key, value, headers, .. } = &self.record;
        key.iter().chain(value).map(Bytes::len).chain(headers.iter().map(v1::Header::payload_bytes)).sum()
    }
}

fn whole(value: Bytes) -> Line {
    Line { record: v1::Record { value: Some(value), ..Default::default() }, ..Line::default() }
}

fn exported(line: &[u8], is_encoded: [bool; 2]) -> Result<Line, String> {
    let exported = thalweg_json::parse(line)?;
    if let Some(name) = exported.ignored_field {
        return Err(format!("its field {name} would not be stored"));
    }
    for (part, (name, parameter)) in [("key", "encode_key"), ("value", "encode")].into_iter().enumerate() {
        if exported.origins[part].is_some() && !is_encoded[part] {
            return Err(format!("its {name} is decoded, so it needs {parameter}"));
        }
        if exported.has_problem[part] && is_encoded[part] {
            return Err(format!("its {name} has not decoded, so it cannot be encoded again"));
        }
    }
    let record = v1::Record {
        key: exported.key.map(Bytes::from),
        value: exported.value.map(Bytes::from),
        headers: exported
            .headers
            .into_iter()
            .map(|(key, value)| v1::Header::new(&key, value.map(Bytes::from)))
            .collect(),
        timestamp_ms: exported.timestamp.map(Timestamp::as_millis),
        ..Default::default()
    };
    let origins = exported.origins.map(|origin| origin.map(Box::new));
    let needs_partition = exported.partition.is_some() && !exported.has_position;
    Ok(Line { record, partition: exported.partition, needs_partition, origins, ..Line::default() })
}

/// The line that has caused the refusal of a batch, among the lines that are not acknowledged. These errors
/// have no record index.
pub(crate) fn cause_of<'a>(error: &ApiError, mut lines: impl Iterator<Item = &'a Line>) -> Option<&'a Line> {
    let is_refused_time = |time: i64| error.message.contains(&format!(" {time},"));
    match error.code {
        ErrorCode::MessageTooLarge => lines.max_by_key(|line| line.payload_bytes()),
        ErrorCode::InvalidTimestamp => {
            lines.find(|line| line.record.timestamp_ms.is_some_and(is_refused_time))
        }
        _ => None,
    }
}
