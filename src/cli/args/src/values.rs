//! Parses the values of flags.

use thalweg_types::units::{UnitError, parse_bytes, parse_duration, parse_size, whole_millis};

/// Parses a flag whose name ends in `-ms`: a number of milliseconds, such as `500`, or a time with a unit.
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

/// Checks that a duration has a unit, and keeps its text for the server.
pub fn duration_text(text: &str) -> Result<String, UnitError> {
    parse_duration(text).map(|_| text.to_owned())
}

/// Parses a size with a unit, such as `64KiB`.
pub fn size(text: &str) -> Result<usize, String> {
    let bytes = parse_size(text).map_err(|error| error.to_string())?;
    usize::try_from(bytes).map_err(|error| error.to_string())
}

/// Parses a number of bytes, such as `65536` or `64KiB`.
pub fn bytes(text: &str) -> Result<usize, String> {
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
