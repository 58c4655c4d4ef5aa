//! [`Output`]: records, heartbeats and failures as text.

use super::position;
use crate::error::HttpError;
use serde_json::json;
use std::fmt::Write;
use thalweg_json::{decoded_line, fields_json};
use thalweg_proto::v1;

/// The id of the last event of a stream that has an end.
pub(super) const END_ID: &str = "end";
/// The most partitions of a stream of events. Its id must fit into a header that proxies accept.
const MAX_EVENT_PARTITIONS: usize = 400;
/// With more partitions, only the last event of those that are sent together has an id.
const FEW_PARTITIONS: usize = 32;

/// The form of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// JSON lines.
    Lines,
    /// Server-sent events. The id of each is the position behind it.
    Events,
}

impl Format {
    pub(super) fn content_type(self) -> &'static str {
        match self {
            Format::Lines => "application/x-ndjson",
            Format::Events => "text/event-stream",
        }
    }

    /// The last text after a failure. `EventSource` has the name `error` for its own events.
    pub(super) fn failure(self, error: &HttpError) -> String {
        let line = json!({"error": error.to_json()});
        match self {
            Format::Lines => format!("{line}\n"),
            Format::Events => format!("event: failure\ndata: {line}\n\n"),
        }
    }
}

/// The records of one partition that a caller gets.
pub(super) struct Matches {
    pub(super) partition: i32,
    pub(super) skipped: Option<v1::SkippedRecords>,
    /// Each with its JSON, if the caller asks for that.
    pub(super) records: Vec<(v1::Record, Option<v1::DecodedRecord>)>,
    /// The records that the filter has left out although they might match.
    pub(super) undecoded: Vec<v1::UndecodedRecord>,
    /// The offset behind the records that were looked at.
    pub(super) next_offset: i64,
}

/// Writes the text of one answer.
pub(super) struct Output {
    topic: String,
    pub(super) format: Format,
    /// Where the caller would go on, if it wants to know.
    position: Option<v1::TailPosition>,
}

impl Output {
    /// Also returns the first text. With it, `EventSource` knows where it has started before any record arrives.
    pub(super) fn begin(
        topic: String,
        format: Format,
        position: Option<v1::TailPosition>,
    ) -> Result<(Output, String), HttpError> {
        if format == Format::Events
            && position.as_ref().is_some_and(|at| at.offsets.len() > MAX_EVENT_PARTITIONS)
        {
            let message = format!("a stream of events has at most {MAX_EVENT_PARTITIONS} partitions");
            return Err(HttpError::invalid(
                message,
                "open several streams, and name their partitions with partition=",
            ));
        }
        let output = Output { topic, format, position };
        let first = if output.position.is_some() { output.heartbeat() } else { String::new() };
        Ok((output, first))
    }

    /// Shows that the stream is alive, and where it is.
    pub(super) fn heartbeat(&self) -> String {
        match (self.format, self.position.as_ref().map(position::print)) {
            // JSON may begin with a space, so the lines stay records.
            (_, None) => " ".to_owned(),
            (Format::Lines, Some(from)) => format!("{}\n", json!({"heartbeat": {"from": from}})),
            (Format::Events, Some(id)) => format!("id: {id}\nevent: heartbeat\ndata: {{}}\n\n"),
        }
    }

    /// The last text of a stream that has reached its end.
    pub(super) fn end(&self) -> String {
        match self.format {
            Format::Events => format!("id: {END_ID}\nevent: end\ndata: {{}}\n\n"),
            Format::Lines if self.position.is_some() => self.heartbeat(),
            Format::Lines => String::new(),
        }
    }

    /// The text of the records.
    pub(super) fn records(&mut self, message: &Matches) -> String {
        let mut text = String::new();
        if let Some(v1::SkippedRecords { partition, first_offset, next_offset, .. }) = message.skipped {
            let line = json!({"skipped": {"partition": partition, "first_offset": first_offset, "next_offset": next_offset}});
            let _ = match self.format {
                Format::Lines => writeln!(text, "{line}"),
                Format::Events => writeln!(text, "event: skipped\ndata: {line}\n"),
            };
        }
        if let Some(first) = message.undecoded.first() {
            let line = json!({"undecoded": {
                "partition": message.partition,
                "count": message.undecoded.len(),
                "first_offset": first.offset,
                "problem": first.problem,
            }});
            let _ = match self.format {
                Format::Lines => writeln!(text, "{line}"),
                Format::Events => writeln!(text, "event: undecoded\ndata: {line}\n"),
            };
        }
        for ((record, decoded), number) in message.records.iter().zip(1..) {
            let place = (message.partition, record.offset, record.timestamp_ms.unwrap_or(-1));
            let pairs = record.stored_headers().map(|header| (header.key, header.value));
            let mut line = fields_json(place, record.key.as_deref(), record.value.as_deref(), pairs);
            line["topic"] = json!(self.topic);
            let line = match decoded {
                Some(decoded) => decoded_line(line, decoded),
                None => line.to_string(),
            };
            let _ = match (self.format, &mut self.position) {
                (Format::Events, Some(at))
                    if at.offsets.len() <= FEW_PARTITIONS || number == message.records.len() =>
                {
                    at.offsets.insert(message.partition, record.offset + 1);
                    writeln!(text, "id: {}\ndata: {line}\n", position::print(at))
                }
                (Format::Events, _) => writeln!(text, "data: {line}\n"),
                (Format::Lines, _) => writeln!(text, "{line}"),
            };
        }
        if let Some(at) = &mut self.position {
            at.offsets.insert(message.partition, message.next_offset);
        }
        text
    }
}
