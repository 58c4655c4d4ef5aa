//! [`Input`]: how the body of a write is divided into records.

use crate::body::{as_utf8, refuse_utf16};
use crate::cloud_events;
use crate::error::HttpError;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use thalweg_json::walk;

/// The content types of JSON lines.
const JSON_LINES: [&str; 5] = [
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/jsonlines",
    "application/x-jsonlines",
];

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
    /// JSON lines without the parameter `input`. Like `Values`, but a single array is an error.
    JsonLines,
    /// CloudEvents in an array.
    Events,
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

    /// The form of a request's body. `named` is the parameter `input`.
    pub(crate) fn of_request(named: Option<Input>, request: &HeaderMap) -> Input {
        let media_type = media_type(request);
        match named {
            None | Some(Input::Array) if media_type == cloud_events::JSON_BATCH => Input::Events,
            Some(named) => named,
            None if JSON_LINES.contains(&&*media_type) && !cloud_events::is_binary(request) => {
                Input::JsonLines
            }
            None => Input::Body,
        }
    }

    /// Calls `visit` with the line number and the bytes of each record. Its error says why they are not a record.
    pub(crate) fn split<'a>(
        self,
        body: &'a [u8],
        mut visit: impl FnMut(usize, &'a [u8]) -> Result<(), String>,
    ) -> Result<(), HttpError> {
        let mut numbers = LineNumbers::new(body);
        let mut visit = |bytes: &'a [u8]| {
            let line = numbers.of(bytes);
            visit(line, bytes).map_err(|why| self.error(format!("not a record: {why}")).in_line(line))
        };
        match self {
            Input::Body => visit(body),
            Input::Lines => {
                refuse_utf16(body)?;
                let mut lines = body.split_inclusive(|byte| *byte == b'\n');
                lines.try_for_each(|line| visit(line.strip_suffix(b"\n").unwrap_or(line)))
            }
            Input::Array | Input::Events => self.split_array(json_text(body)?, visit),
            Input::Json if as_utf8(body)?.trim_ascii_start().starts_with(b"[") => {
                self.split_array(json_text(body)?, visit)
            }
            Input::JsonLines if is_one_array(json_text(body)?) => Err(HttpError::invalid(
                "the content type says NDJSON, but the body is one JSON array",
                "use input=array to store each element, input=values to store the array as one value, or send one value on each line",
            )),
            Input::Json | Input::Values | Input::JsonLines => self.split_values(json_text(body)?, visit),
        }
    }

    fn split_array<'a>(
        self,
        text: &'a str,
        mut visit: impl FnMut(&'a [u8]) -> Result<(), HttpError>,
    ) -> Result<(), HttpError> {
        let mut visited = Ok(());
        let mut rest = text.trim_ascii_start();
        let walked = walk::elements(text, |json| {
            if visited.is_ok() {
                visited = visit(json.as_bytes());
            }
            let element = after_separator(rest);
            rest = element.strip_prefix(json).unwrap_or(element).trim_ascii_start();
            Ok(())
        });
        visited?;
        walked.map_err(|why| {
            let line = LineNumbers::new(text.as_bytes()).of(after_separator(rest).as_bytes());
            self.error(why).in_line(line)
        })
    }

    fn split_values<'a>(
        self,
        text: &'a str,
        mut visit: impl FnMut(&'a [u8]) -> Result<(), HttpError>,
    ) -> Result<(), HttpError> {
        let mut rest = text.trim_ascii_start();
        for json in walk::values(text) {
            // The parser notices a missing bracket only in a later line, so name the line where the value begins.
            let json = json.map_err(|why| {
                let line = LineNumbers::new(text.as_bytes()).of(rest.as_bytes());
                self.error(format!("not valid JSON: {why}")).in_line(line)
            })?;
            visit(json.as_bytes())?;
            rest = rest.strip_prefix(json).unwrap_or(rest).trim_ascii_start();
        }
        Ok(())
    }

    fn error(self, message: String) -> HttpError {
        let remedy = match self {
            Input::Json => {
                r#"write each record like {"key": "k", "value": "text"}. To store JSON as it is, use input=body, input=values or input=array"#
            }
            Input::Array => "send an array of JSON, or use input=values for JSON lines",
            Input::Events => "send an array of CloudEvents, or one event as application/cloudevents+json",
            Input::Body | Input::Lines | Input::Values | Input::JsonLines => {
                "send JSON, or use input=lines for lines of any text"
            }
        };
        HttpError::invalid(message, remedy)
    }
}

/// Whether the text is a JSON array and nothing else.
fn is_one_array(text: &str) -> bool {
    let text = text.trim_ascii();
    text.starts_with('[')
        && walk::values(text).next().is_some_and(|first| first.is_ok_and(|json| json == text))
}

/// The text after the bracket or the comma that comes before an element of an array.
fn after_separator(text: &str) -> &str {
    text.strip_prefix(['[', ',']).unwrap_or(text).trim_ascii_start()
}

/// The content type of a request, in lowercase and without parameters.
pub(crate) fn media_type(request: &HeaderMap) -> String {
    let name = request.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    name.unwrap_or_default().trim().to_ascii_lowercase()
}

/// Finds the line numbers of slices of a body, which must come in order.
struct LineNumbers<'a> {
    rest: &'a [u8],
    /// The line in which `rest` begins, from 1 on.
    line: usize,
}

impl<'a> LineNumbers<'a> {
    fn new(body: &'a [u8]) -> LineNumbers<'a> {
        LineNumbers { rest: body, line: 1 }
    }

    fn of(&mut self, slice: &[u8]) -> usize {
        let (before, rest) = self.rest.split_at(slice.as_ptr().addr() - self.rest.as_ptr().addr());
        self.rest = rest;
        self.line += before.iter().filter(|byte| **byte == b'\n').count();
        self.line
    }
}

fn json_text(body: &[u8]) -> Result<&str, HttpError> {
    let body = as_utf8(body)?;
    str::from_utf8(body).map_err(|error| {
        let message = format!("the body is not UTF-8 at byte {}", error.valid_up_to());
        let line = LineNumbers::new(body).of(&body[error.valid_up_to()..]);
        HttpError::invalid(message, "convert it, or use input=lines for lines of any bytes").in_line(line)
    })
}
