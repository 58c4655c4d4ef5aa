//! Keeps the digits of the numbers in a schema, such as the default of a decimal.
//!
//! A `Value` holds a number in 64 bits. So a longer number is wrapped in an object until the schema is printed.

use crate::json_text;
use serde_json::{Number, Value};
use std::borrow::Cow;
use thalweg_json::number::Exact;
use thalweg_proto::ApiError;

/// The JSON before a wrapped number.
const OPEN: &str = r#"{"\u0000thalweg.digits":""#;
/// The JSON after it.
const CLOSE: &str = r#""}"#;

/// Parses a schema, and wraps its long numbers.
pub(super) fn parse(text: &str) -> Result<Value, ApiError> {
    let (schema, compact) = json_text::parse(text)?;
    if !json_text::tokens(&compact).any(is_long) {
        return Ok(schema);
    }
    let tokens = json_text::tokens(&compact).map(|token| {
        if is_long(token) { Cow::from([OPEN, token, CLOSE].concat()) } else { Cow::from(token) }
    });
    Ok(json_text::parse(&String::from_iter(tokens))?.0)
}

/// Prints a value with its numbers unwrapped.
pub(super) fn to_text(value: &Value) -> String {
    let wrapped = value.to_string();
    let mut parts = wrapped.split(OPEN);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(CLOSE) {
            Some((number, rest)) if is_long(number) => text.extend([number, rest]),
            _ => text.extend([OPEN, part]),
        }
    }
    text
}

/// The value with the nearest `double` for each wrapped number.
pub(super) fn rounded(value: Value) -> Value {
    serde_json::from_str(&to_text(&value)).unwrap_or(value)
}

/// Whether a token is a number that a `Value` would change.
pub(super) fn is_long(token: &str) -> bool {
    let Some(exact) = Exact::parse(token) else { return false };
    token.parse::<Number>().is_ok_and(|held| Exact::parse(&held.to_string()) != Some(exact))
}
