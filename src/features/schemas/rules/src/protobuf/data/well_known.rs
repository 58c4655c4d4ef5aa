//! The messages that have a form of their own in JSON, and the texts of those that are strings there.

use super::types::{Field, Shape};
use crate::protobuf::names::json_name;
use crate::protobuf::print::type_name;
use prost_types::{Duration, Timestamp};
use std::ops::RangeInclusive;
use thalweg_json::time::{IsoTime, TimeKind};

const NANOS_PER_SECOND: i128 = 1_000_000_000;
/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i128> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
const MAX_DURATION_SECONDS: i128 = 315_576_000_000;

/// The form of a message in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// An object with its fields. A wrapper, a time, a field mask and an `Any` fall back to this if their own form cannot
    /// hold their value.
    Object,
    /// `Empty`: an object too, but an `Any` has it under `value`.
    Empty,
    /// The value of its only field.
    Wrapper,
    /// `Struct` and `ListValue`: the map or the list of its only field.
    Collection,
    /// `Value`: any JSON. It has one field for each [`JsonType`].
    Value,
    Any,
    FieldMask,
    Time(Time),
}

/// The fields of `google.protobuf.Value`, in the order of their places.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonType {
    Null,
    Number,
    String,
    Bool,
    Object,
    Array,
}

/// A message of integers that has a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Time {
    Timestamp,
    Duration,
    Date,
    OfDay,
}

impl Form {
    /// A schema can define these names itself. Its message has the form only if it also has the usual fields.
    pub(super) fn of(full_name: &str, fields: &[Field]) -> Form {
        let (form, usual): (Form, &[&str]) = match full_name {
            "google.protobuf.Empty" => (Form::Empty, &[]),
            "google.protobuf.DoubleValue" => (Form::Wrapper, &["double"]),
            "google.protobuf.FloatValue" => (Form::Wrapper, &["float"]),
            "google.protobuf.Int64Value" => (Form::Wrapper, &["int64"]),
            "google.protobuf.UInt64Value" => (Form::Wrapper, &["uint64"]),
            "google.protobuf.Int32Value" => (Form::Wrapper, &["int32"]),
            "google.protobuf.UInt32Value" => (Form::Wrapper, &["uint32"]),
            "google.protobuf.BoolValue" => (Form::Wrapper, &["bool"]),
            "google.protobuf.StringValue" => (Form::Wrapper, &["string"]),
            "google.protobuf.BytesValue" => (Form::Wrapper, &["bytes"]),
            "google.protobuf.Struct" => (Form::Collection, &["map"]),
            "google.protobuf.ListValue" => (Form::Collection, &["repeated Value"]),
            "google.protobuf.Value" => {
                (Form::Value, &["NullValue", "double", "string", "bool", "Struct", "ListValue"])
            }
            "google.protobuf.Any" => (Form::Any, &["string", "bytes"]),
            "google.protobuf.FieldMask" => (Form::FieldMask, &["repeated string"]),
            "google.protobuf.Timestamp" => (Form::Time(Time::Timestamp), &["int64", "int32"]),
            "google.protobuf.Duration" => (Form::Time(Time::Duration), &["int64", "int32"]),
            "google.type.Date" => (Form::Time(Time::Date), &["int32"; 3]),
            "google.type.TimeOfDay" => (Form::Time(Time::OfDay), &["int32"; 4]),
            _ => return Form::Object,
        };
        if fields.iter().map(declaration).eq(usual.iter().copied()) { form } else { Form::Object }
    }

    /// Whether Protobuf's own JSON treats the message like any other.
    pub(super) fn is_ordinary(self) -> bool {
        matches!(self, Form::Object | Form::Time(Time::Date | Time::OfDay))
    }
}

/// The label and the type of a field.
fn declaration(field: &Field) -> String {
    let name = type_name(&field.kind).replace(".google.protobuf.", "");
    match field.shape {
        Shape::Implicit | Shape::Optional => name,
        Shape::Required => format!("required {name}"),
        Shape::List { .. } => format!("repeated {name}"),
        Shape::Map { .. } => "map".to_owned(),
    }
}

impl JsonType {
    pub(super) fn of(json: &str) -> JsonType {
        match json.bytes().next() {
            Some(b'n') => JsonType::Null,
            Some(b'"') => JsonType::String,
            Some(b't' | b'f') => JsonType::Bool,
            Some(b'{') => JsonType::Object,
            Some(b'[') => JsonType::Array,
            _ => JsonType::Number,
        }
    }
}

impl Time {
    /// The text for the values of the fields. `None` if no text gives these values again, as for a date without a year.
    pub(super) fn text(self, numbers: &[i128]) -> Option<String> {
        let text = match (self, numbers) {
            (Time::Timestamp, &[seconds, nanos]) if TIMESTAMP_SECONDS.contains(&seconds) => {
                Timestamp { seconds: seconds.try_into().ok()?, nanos: nanos.try_into().ok()? }.to_string()
            }
            (Time::Duration, &[seconds, nanos]) if seconds.abs() <= MAX_DURATION_SECONDS => {
                Duration { seconds: seconds.try_into().ok()?, nanos: nanos.try_into().ok()? }.to_string()
            }
            (Time::Date, [year, month, day]) => format!("{year:04}-{month:02}-{day:02}"),
            (Time::OfDay, [hours, minutes, seconds, nanos]) => {
                let text = format!("{hours:02}:{minutes:02}:{seconds:02}.{nanos:09}");
                text.trim_end_matches("000").trim_end_matches('.').to_owned()
            }
            _ => return None,
        };
        (self.numbers(&text)? == numbers).then_some(text)
    }

    /// The values of the fields for a text.
    pub(super) fn numbers(self, text: &str) -> Option<Vec<i128>> {
        if self == Time::Duration {
            return duration(text);
        }
        let time = IsoTime::parse(text)?;
        let seconds = time.nanos.div_euclid(NANOS_PER_SECOND);
        let nanos = time.nanos.rem_euclid(NANOS_PER_SECOND);
        match (self, time.kind) {
            _ if !TIMESTAMP_SECONDS.contains(&seconds) => None,
            (Time::Timestamp, TimeKind::Instant) => Some(vec![seconds, nanos]),
            (Time::Date, TimeKind::Date) => time.text(0)?.split('-').map(|part| part.parse().ok()).collect(),
            (Time::OfDay, TimeKind::TimeOfDay) => {
                Some(vec![seconds / 3600, seconds / 60 % 60, seconds % 60, nanos])
            }
            _ => None,
        }
    }

    /// The JSON that the message needs, for people.
    pub(super) fn expected(self) -> &'static str {
        match self {
            Time::Timestamp => r#"a timestamp with an offset, such as "2026-01-31T12:00:00Z""#,
            Time::Duration => r#"a duration such as "1.5s""#,
            Time::Date => r#"a date such as "2026-01-31""#,
            Time::OfDay => r#"a time such as "12:00:00""#,
        }
    }
}

/// The seconds and the nanoseconds of a text such as `-1.5s`. Both have its sign.
fn duration(text: &str) -> Option<Vec<i128>> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let number = text.strip_suffix('s')?;
    let (seconds, fraction) = number.split_once('.').unwrap_or((number, ""));
    let fraction = fraction.trim_end_matches('0');
    if fraction.len() > 9 || !seconds.bytes().chain(fraction.bytes()).all(|one| one.is_ascii_digit()) {
        return None;
    }
    let seconds: i128 = seconds.parse().ok()?;
    let nanos: i128 = format!("{fraction:0<9}").parse().ok()?;
    (seconds <= MAX_DURATION_SECONDS).then(|| vec![sign * seconds, sign * nanos])
}

/// The text of a field mask: its paths in camel case, with commas. `None` if that would give other paths again.
pub(super) fn mask_text(paths: &[&str]) -> Option<String> {
    let text = json_name(&paths.join(","));
    let is_exact = mask_paths(&text)?.eq(paths.iter().copied());
    is_exact.then_some(text)
}

/// The paths for the text of a field mask.
pub(super) fn mask_paths(text: &str) -> Option<impl Iterator<Item = String>> {
    let paths = text.split(',').filter(|path| !path.is_empty()).map(snake_case);
    (!text.contains('_')).then_some(paths)
}

fn snake_case(name: &str) -> String {
    let mut out = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() {
            out.push('_');
        }
        out.push(letter.to_ascii_lowercase());
    }
    out
}
