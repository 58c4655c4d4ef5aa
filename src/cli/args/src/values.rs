//! Parses the values of flags.

/// Parses a number of milliseconds, such as `500`, or a time with a unit, such as `5s`.
pub fn millis(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| {
        let time = thalweg_core::units::parse_duration(text).map_err(|error| error.to_string())?;
        u64::try_from(time.as_millis()).map_err(|error| error.to_string())
    })
}

/// Parses a number of bytes, such as `65536` or `64KiB`.
pub fn size(text: &str) -> Result<usize, String> {
    let bytes = thalweg_core::units::parse_bytes(text).map_err(|error| error.to_string())?;
    usize::try_from(bytes).map_err(|error| error.to_string())
}

/// Parses `KEY=VALUE`.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}
