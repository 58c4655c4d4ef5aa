//! Parses durations, times and sizes, for flags and topic settings. Each parser can be the `value_parser` of a
//! command-line flag.

mod duration;
mod epoch;

pub use duration::{parse_duration, whole_millis};
pub use epoch::{check_epoch_millis, parse_epoch_millis};

/// Why a value with a unit is not valid, and how to write it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    /// The text is not a duration.
    #[error("`{text}` is not a duration: {reason}; write it like 500ms, 5s, 10min, 1h30m, 1.5h, 7d or PT10M")]
    Duration {
        /// The text.
        text: String,
        /// The reason.
        reason: &'static str,
    },
    /// The text is not a time in milliseconds since 1970.
    #[error("`{text}` is not a time in milliseconds since 1970: {reason}")]
    Time {
        /// The text.
        text: String,
        /// The reason.
        reason: &'static str,
    },
    /// The text is not a size.
    #[error(
        "`{text}` is not a size: {reason}; write a whole number with a unit: 512B, 64KiB, 1MiB, 2GiB, or 10MB for powers of ten"
    )]
    Bytes {
        /// The text.
        text: String,
        /// The reason.
        reason: &'static str,
    },
}

/// Parses a size in bytes: a whole number without a unit, with `B`, `KiB`/`K`, `MiB`/`M`, `GiB`/`G` or
/// `TiB`/`T` (powers of 1024), or with `kB`, `MB`, `GB` or `TB` (powers of 1000). Case does not matter.
pub fn parse_bytes(text: &str) -> Result<u64, UnitError> {
    let fail = |reason| UnitError::Bytes { text: text.to_owned(), reason };
    let (number, unit) = split_number(text.trim()).map_err(fail)?;
    let each: u64 = match unit.to_ascii_lowercase().as_str() {
        "" | "b" | "bytes" => 1,
        "k" | "kib" => 1 << 10,
        "m" | "mib" => 1 << 20,
        "g" | "gib" => 1 << 30,
        "t" | "tib" => 1 << 40,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        _ => return Err(fail("the unit is unknown")),
    };
    number.checked_mul(each).ok_or_else(|| fail("the number is too large"))
}

/// Like [`parse_bytes`], for a flag whose name does not say that it counts bytes. Only `0` may lack the unit.
pub fn parse_size(text: &str) -> Result<u64, UnitError> {
    match parse_bytes(text)? {
        1.. if text.trim_end().ends_with(|last: char| last.is_ascii_digit()) => {
            Err(UnitError::Bytes { text: text.to_owned(), reason: "the unit is missing" })
        }
        bytes => Ok(bytes),
    }
}

/// Splits `12 MB` into 12 and `MB`.
fn split_number(text: &str) -> Result<(u64, &str), &'static str> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    if number.is_empty() {
        return Err("it does not begin with a whole number");
    }
    if unit.starts_with(['.', ',']) {
        return Err("fractions are not taken, use a smaller unit");
    }
    let number = number.parse().map_err(|_| "the number is too large")?;
    Ok((number, unit.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zero_may_lack_the_unit_where_the_name_has_none() {
        assert_eq!(["0", "20B", "2 KiB"].map(parse_size), [Ok(0), Ok(20), Ok(2_048)]);
        assert!(parse_size("20").unwrap_err().to_string().contains("the unit is missing"));
    }

    #[test]
    fn sizes() {
        for (text, wanted) in [
            ("0", 0),
            ("512", 512),
            ("512B", 512),
            ("64k", 65_536),
            ("64KiB", 65_536),
            ("1MiB", 1_048_576),
            ("1 mib", 1_048_576),
            ("2G", 2_147_483_648),
            ("1TiB", 1_099_511_627_776),
            ("10MB", 10_000_000),
            ("10kB", 10_000),
        ] {
            assert_eq!(parse_bytes(text), Ok(wanted), "{text}");
        }
        for (text, reason) in [
            ("", "does not begin"),
            ("MiB", "does not begin"),
            ("-1", "does not begin"),
            ("1.5GiB", "fractions"),
            ("1PiB", "unit is unknown"),
            ("18446744073709551616", "too large"),
            ("16777216TiB", "too large"),
        ] {
            let error = parse_bytes(text).unwrap_err().to_string();
            assert!(error.contains(reason) && error.contains("64KiB"), "{text}: {error}");
        }
    }
}
