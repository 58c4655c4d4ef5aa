//! Parses the values of flags.

use thalweg_core::units::{parse_bytes, parse_duration, whole_millis};

/// Parses a number of milliseconds, such as `500`, or a time with a unit, such as `5s`.
pub fn millis(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| {
        let time = parse_duration(text).map_err(|error| error.to_string())?;
        whole_millis(time).ok_or_else(|| "the time is too long".to_owned())
    })
}

/// Parses a number of seconds, such as `2.5`, or a time with a unit, such as `10min`.
pub fn seconds(text: &str) -> Result<f64, String> {
    text.parse().or_else(|_| Ok(parse_duration(text).map_err(|error| error.to_string())?.as_secs_f64()))
}

/// Parses a number of bytes, such as `65536` or `64KiB`.
pub fn size(text: &str) -> Result<usize, String> {
    let bytes = parse_bytes(text).map_err(|error| error.to_string())?;
    usize::try_from(bytes).map_err(|error| error.to_string())
}

/// Parses `KEY=VALUE`.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}
