//! [`Input`]: how the body of a write is divided into records.

use crate::body::as_utf8;
use crate::error::HttpError;
use thalweg_json::walk;

/// How the lines of a read begin that are not records.
const NOTICES: [&str; 3] =
    [r#"{"error":{"code":"#, r#"{"skipped":{"partition":"#, r#"{"heartbeat":{"from":"#];

/// The form of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Input {
    /// One value.
    Body,
    /// A value in each line.
    Lines,
    /// Records as JSON: one after another, or in an array.
    Json,
    /// Values of JSON, one after another.
    Values,
    /// Values of JSON in an array.
    Array,
}

impl Input {
    pub(crate) fn named(name: &str) -> Option<Input> {
        match name {
            "body" => Some(Input::Body),
            "lines" => Some(Input::Lines),
            "json" => Some(Input::Json),
            "values" => Some(Input::Values),
            "array" => Some(Input::Array),
            _ => None,
        }
    }

    /// Whether JSON lines are an export, and not a sender's own. One line of an export is enough, so that a damaged
    /// export stays an error.
    pub(crate) fn is_export(body: &[u8]) -> bool {
        let is_notice = |json: &str| NOTICES.iter().any(|start| json.starts_with(start));
        let mut values = walk::values(json_text(body).unwrap_or_default()).map_while(Result::ok);
        values.any(|json| is_notice(json) || thalweg_json::is_record(json.as_bytes()))
    }

    /// Whether the first value has all fields of an exported record.
    pub(crate) fn begins_with_whole_record(body: &[u8]) -> bool {
        let first = walk::values(json_text(body).unwrap_or_default()).next();
        matches!(first, Some(Ok(json)) if thalweg_json::is_export(json.as_bytes()))
    }

    /// Calls `visit` with the bytes of each record. Its error says why they are not a record.
    pub(crate) fn split<'a>(
        self,
        body: &'a [u8],
        mut visit: impl FnMut(&'a [u8]) -> Result<(), String>,
    ) -> Result<(), HttpError> {
        let remedy = match self {
            Input::Json => {
                r#"write each record like {"key": "k", "value": "text"}. To store JSON as it is, use input=body, input=values or input=array"#
            }
            Input::Array => "send an array of JSON, or use input=values for JSON lines",
            _ => "send JSON, or use input=lines for lines of any text",
        };
        let mut visit = |bytes: &'a [u8]| {
            visit(bytes).map_err(|why| {
                let before = &body[..bytes.as_ptr().addr() - body.as_ptr().addr()];
                format!(
                    "line {} is not a record: {why}",
                    before.iter().filter(|byte| **byte == b'\n').count() + 1
                )
            })
        };
        let split = match self {
            Input::Body => visit(body),
            Input::Lines => {
                let mut lines = body.split_inclusive(|byte| *byte == b'\n');
                lines.try_for_each(|line| visit(line.strip_suffix(b"\n").unwrap_or(line)))
            }
            Input::Json | Input::Values | Input::Array => {
                let text = json_text(body)?;
                if self == Input::Array || (self == Input::Json && text.trim_start().starts_with('[')) {
                    walk::elements(text, |json| visit(json.as_bytes()))
                } else {
                    let not_json = |why| format!("the body is not valid JSON: {why}");
                    walk::values(text).try_for_each(|json| visit(json.map_err(not_json)?.as_bytes()))
                }
            }
        };
        split.map_err(|message| HttpError::invalid(message, remedy))
    }
}

fn json_text(body: &[u8]) -> Result<&str, HttpError> {
    str::from_utf8(as_utf8(body)?).map_err(|error| {
        let message = format!("the body is not UTF-8 at byte {}", error.valid_up_to());
        HttpError::invalid(message, "convert it, or use input=lines for lines of any bytes")
    })
}
