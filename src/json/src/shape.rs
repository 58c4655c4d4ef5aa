//! [`Shape`]: tells records from a sender's own JSON, if the sender has not said which it writes.

use crate::parse::{fields, is_export};
use std::ops::Range;

/// The years 2001 to 2286 in seconds. As milliseconds they would be in January 1970.
const TIMES_IN_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;

/// The kind of one JSON line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A complete record, as `consume -o json` prints it.
    Export,
    /// A record with its partition and its offset, in which other fields are missing or changed.
    EditedExport,
    /// An object with `value`, and only fields that a record keeps.
    Record,
    /// An object with the field names of a record, of which a record would lose or misread one.
    Lookalike,
    /// Any other JSON. This includes measurements: objects whose `value` is a number or a Boolean.
    Other,
}

impl Shape {
    /// Classifies a line.
    pub fn of(line: &[u8]) -> Shape {
        let Ok(([_, _, offset, partition, timestamp, topic, Some(value)], decodings)) = fields(line) else {
            return Shape::Other;
        };
        let has_position = partition.is_some() && offset.is_some();
        let has_decoding = decodings.iter().any(|decoding| decoding.is_present);
        let is_measurement = !value.starts_with(['"', '{', '[', 'n']);
        // An export has a number or a Boolean as its value only if it is decoded.
        if has_position && (has_decoding || !is_measurement) {
            return if is_export(line) { Shape::Export } else { Shape::EditedExport };
        }
        if is_measurement && !has_position {
            return Shape::Other;
        }
        let would_lose_data =
            topic.is_some() || offset.is_some() || has_decoding || !timestamp.is_none_or(is_record_time);
        if would_lose_data { Shape::Lookalike } else { Shape::Record }
    }
}

/// Whether this JSON can be the timestamp of a record: null, or whole milliseconds.
fn is_record_time(json: &str) -> bool {
    json == "null" || json.parse().is_ok_and(|time| !TIMES_IN_SECONDS.contains(&time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_record_only_if_it_loses_nothing() {
        for (line, shape) in [
            (
                r#"{"partition":0,"offset":1,"timestamp":2,"key":null,"value":"v","headers":[],"topic":"t"}"#,
                Shape::Export,
            ),
            (r#"{"partition":0,"offset":1,"value":"v"}"#, Shape::EditedExport),
            (r#"{"value":{"id":1}}"#, Shape::Record),
            (r#"{"key":"k","value":null,"timestamp":1798825001000}"#, Shape::Record),
            (r#"{"value":"open","timestamp":1798825001}"#, Shape::Lookalike),
            (r#"{"value":"open","timestamp":1798825001.5}"#, Shape::Lookalike),
            (r#"{"value":"open","timestamp":"2027-01-03T08:00:00Z"}"#, Shape::Lookalike),
            (r#"{"partition":3,"offset":120,"value":21.5}"#, Shape::Lookalike),
            (r#"{"topic":"door","value":"open"}"#, Shape::Lookalike),
            (r#"{"offset":"+01:00","value":"noon"}"#, Shape::Lookalike),
            (r#"{"value":"a","value_problem":"too low"}"#, Shape::Lookalike),
            (r#"{"value":"a","value":"b"}"#, Shape::Other),
            (r#"{"value":"1","unit":"s"}"#, Shape::Other),
            (r#"{"key":"cpu","value":0.5,"timestamp":1}"#, Shape::Other),
            (r#"{"error":"x"}"#, Shape::Other),
            ("[]", Shape::Other),
        ] {
            assert_eq!(Shape::of(line.as_bytes()), shape, "{line}");
        }
    }
}
