//! Times that people give as a number of milliseconds since 1970.

use super::UnitError;
use crate::Timestamp;

/// As milliseconds this is in 1973, and as seconds in the year 5138. So a smaller number counts seconds.
const MIN_MILLIS: i64 = 100_000_000_000;
/// The end of the year 9999. A larger number counts microseconds or nanoseconds.
const MAX_MILLIS: i64 = 253_402_300_799_999;

/// Takes a number as milliseconds since 1970, unless it can only be meant in another unit. 0 is the same in all
/// units.
pub fn check_epoch_millis(number: i64) -> Result<Timestamp, UnitError> {
    let fail = |reason| Err(UnitError::Time { text: number.to_string(), reason });
    match number {
        0 | MIN_MILLIS..=MAX_MILLIS => Ok(Timestamp(number)),
        ..0 => fail("it is negative"),
        1..MIN_MILLIS => fail("it is before March 1973; count milliseconds, not seconds"),
        _ => fail("it is after the year 9999; count milliseconds, not microseconds or nanoseconds"),
    }
}

/// Like [`check_epoch_millis`], for the text of a number.
pub fn parse_epoch_millis(text: &str) -> Result<Timestamp, UnitError> {
    let fail = |_| UnitError::Time { text: text.to_owned(), reason: "it is not a whole number of 64 bits" };
    check_epoch_millis(text.trim().parse().map_err(fail)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_in_another_unit_is_refused() {
        for millis in [0, MIN_MILLIS, 1_800_000_000_000, MAX_MILLIS] {
            assert_eq!(parse_epoch_millis(&millis.to_string()), Ok(Timestamp(millis)));
        }
        for (text, reason) in [
            ("3600", "not seconds"),
            ("1800000000", "not seconds"),
            ("1800000000000000", "not microseconds"),
            ("1800000000000000000", "nanoseconds"),
            ("-1", "negative"),
            ("1800000000.5", "whole number"),
        ] {
            let error = parse_epoch_millis(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
