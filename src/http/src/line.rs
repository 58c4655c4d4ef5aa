//! [`Line`]: the record that one line or element of a body stands for. It never depends on other lines.

use crate::input::Input;
use bytes::Bytes;
use thalweg_core::{ErrorCode, Timestamp};
use thalweg_json::Shape;
use thalweg_proto::{ApiError, v1};

/// The lines of a read that are not records: the start of each, and a later field.
const NOTICES: [(&str, &str); 4] = [
    (r#"{"error":{"code":"#, r#""remedy":"#),
    (r#"{"skipped":{"partition":"#, r#""next_offset":"#),
    (r#"{"undecoded":{"partition":"#, r#""first_offset":"#),
    (r#"{"heartbeat":{"from":"#, ""),
];

/// A record, with what else its line says.
#[derive(Default)]
pub(crate) struct Line {
    /// The line of the body in which the record begins, from 1 on.
    pub(crate) number: usize,
    pub(crate) record: v1::Record,
    pub(crate) partition: Option<i32>,
    /// Whether `partition` must not be ignored, because it may be the sender's own data.
    pub(crate) needs_partition: bool,
    /// Whether the timestamp may be the sender's own data.
    pub(crate) has_guessed_time: bool,
    /// What the key and the value were decoded from. Few lines have that.
    pub(crate) origins: [Option<Box<v1::DataOrigin>>; 2],
    /// Whether the line has the fields of a record. Otherwise the whole line is the value.
    is_record: bool,
    doubt: Option<Doubt>,
}

/// A reason why the sender may have meant a line differently.
#[derive(Clone, Copy)]
enum Doubt {
    /// The line is stored whole, although it has the field names of a record.
    Lookalike,
    /// With `input=json`: this field is not stored.
    IgnoredField(&'static str),
}

impl Line {
    /// Parses one part of a body. `is_encoded` says whether keys and values will be encoded with a schema.
    pub(crate) fn parse(input: Input, bytes: Bytes, is_encoded: [bool; 2]) -> Result<Line, String> {
        match input {
            Input::Json => exported(&bytes, is_encoded),
            Input::JsonLines => by_shape(bytes, is_encoded),
            Input::Events if !bytes.starts_with(b"{") => Err("a CloudEvent is a JSON object".to_owned()),
            Input::Lines if is_encoded[1] && bytes.ends_with(b"\r") => {
                Ok(whole(bytes.slice(..bytes.len() - 1)))
            }
            Input::Body | Input::Lines | Input::Values | Input::Array | Input::Events => Ok(whole(bytes)),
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

/// Parses a JSON line whose sender has not set `input`.
fn by_shape(bytes: Bytes, is_encoded: [bool; 2]) -> Result<Line, String> {
    if is_notice(&bytes) {
        return Err("it is a notice of a read, so the export may be incomplete".to_owned());
    }
    match Shape::of(&bytes) {
        Shape::Export => exported(&bytes, is_encoded),
        // JSON for a schema may have the fields of a record by chance.
        _ if is_encoded[1] => Ok(whole(bytes)),
        Shape::EditedExport => {
            Err("it has a partition and an offset, but other fields of an export are missing or changed"
                .to_owned())
        }
        Shape::Record => {
            let line = exported(&bytes, is_encoded)?;
            let has_guessed_time = line.record.timestamp_ms.is_some();
            Ok(Line { needs_partition: line.partition.is_some(), has_guessed_time, ..line })
        }
        Shape::Lookalike => Ok(Line { doubt: Some(Doubt::Lookalike), ..whole(bytes) }),
        Shape::Other => Ok(whole(bytes)),
    }
}

fn is_notice(line: &[u8]) -> bool {
    NOTICES.iter().any(|(start, field)| {
        line.starts_with(start.as_bytes()) && String::from_utf8_lossy(line).contains(field)
    })
}

fn exported(line: &[u8], is_encoded: [bool; 2]) -> Result<Line, String> {
    let exported = thalweg_json::parse(line)?;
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
    let doubt = exported.ignored_field.map(Doubt::IgnoredField);
    Ok(Line { record, partition: exported.partition, origins, is_record: true, doubt, ..Line::default() })
}

/// A warning if the sender may have meant some lines differently.
pub(crate) fn warning(lines: &[Line]) -> Option<String> {
    let problem = match lines.iter().find_map(|line| Some((line.number, line.doubt?))) {
        Some((number, Doubt::IgnoredField(name))) => {
            format!("the field {name} of line {number} is not stored")
        }
        Some((number, Doubt::Lookalike)) => {
            format!("line {number} looks like a record, but is stored as it is")
        }
        None => {
            let record = lines.iter().find(|line| line.is_record)?;
            let value = lines.iter().find(|line| !line.is_record)?;
            format!(
                "line {} is read as a record, but line {} is stored as it is",
                record.number, value.number
            )
        }
    };
    Some(format!("{problem}; input=values stores each line as it is, and input=json reads each as a record"))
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
