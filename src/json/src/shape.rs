//! [`Shape`]: tells records from a sender's own JSON, if the sender has not said which it writes.

use crate::parse::{fields, is_export};
use std::ops::Range;

/// The years 2001 to 2286 in seconds. As milliseconds they are in 1970, and retention would delete the record.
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
        if partition.is_some() && offset.is_some() {
            return if is_export(line) { Shape::Export } else { Shape::EditedExport };
        }
        if !value.starts_with(['"', '{', '[', 'n']) {
            return Shape::Other;
        }
        let time = timestamp.and_then(|number| number.parse::<i64>().ok());
        let would_lose_data = topic.is_some()
            || offset.is_some()
            || decodings.iter().any(|decoding| decoding.is_present)
            || time.is_some_and(|time| TIMES_IN_SECONDS.contains(&time));
        if would_lose_data { Shape::Lookalike } else { Shape::Record }
    }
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
