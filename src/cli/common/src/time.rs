//! Points in time as command-line arguments.

use jiff::civil::{Time, date};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use regex::Regex;
use std::str::FromStr;
use thalweg_types::Timestamp;
use thalweg_types::units::{parse_duration, parse_epoch_millis};

/// A time that the user has given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// An absolute time.
    At(Timestamp),
    /// This number of milliseconds ago.
    Ago(i64),
}

impl Moment {
    /// Returns the absolute time, given the current time.
    pub fn resolve(self, now: Timestamp) -> Timestamp {
        match self {
            Moment::At(at) => at,
            Moment::Ago(millis) => now.saturating_add_millis(-millis),
        }
    }
}

/// Returns the current time.
pub fn now() -> Timestamp {
    Timestamp(thalweg_runtime::SystemClock.now_millis())
}

/// Formats a time as RFC 3339 in UTC, in whole seconds.
pub fn utc_text(time: Timestamp) -> String {
    let whole = jiff::Timestamp::from_second(time.as_millis().div_euclid(1_000));
    whole.map_or_else(|_| time.to_string(), |whole| whole.to_string())
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = || {
            format!(
                "{text:?} is not a valid time: use milliseconds since 1970, a date (2026-01-31), RFC 3339 with Z or an offset (2026-01-31T12:00:00Z), or -10m for ten minutes ago"
            )
        };
        if let Some(ago) = text.strip_prefix('-') {
            let millis = parse_duration(ago).ok().and_then(|ago| i64::try_from(ago.as_millis()).ok());
            return millis.map(Moment::Ago).ok_or_else(expected);
        }
        if !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
            let other_forms = "or write RFC 3339 (2026-01-31T12:00:00Z), or -10m for ten minutes ago";
            return parse_epoch_millis(text)
                .map(Moment::At)
                .map_err(|error| format!("{error}; {other_forms}"));
        }
        rfc3339_millis(text).map(|millis| Moment::At(Timestamp(millis))).ok_or_else(expected)
    }
}

/// Parses RFC 3339 with `Z` or an offset. A date without a time means midnight UTC.
fn rfc3339_millis(text: &str) -> Option<i64> {
    // jiff reads at most nine digits of a fraction, and reads a leap second as the second before it.
    let long_fraction = Regex::new(r"(\.[0-9]{9})[0-9]+").expect("the pattern is valid");
    let leap_millis = if text.get(16..19) == Some(":60") { 1_000 } else { 0 };
    let text = long_fraction.replace(text, "$1");
    // Not `jiff::Timestamp`, whose range ends before 9999-12-31. The name of a time zone would be ignored.
    let pieces = Pieces::parse(&*text).ok().filter(|pieces| pieces.time_zone_annotation().is_none())?;
    let (time, offset) = match pieces.time() {
        Some(time) => (time, pieces.to_numeric_offset()?),
        None => (Time::midnight(), Offset::UTC),
    };
    let local = pieces.date().to_datetime(time).duration_since(date(1970, 1, 1).into());
    i64::try_from((local - offset.duration_since(Offset::UTC)).as_nanos().div_euclid(1_000_000) + leap_millis)
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_form() {
        let at = |millis| Ok(Moment::At(Timestamp(millis)));
        assert_eq!("1700000000000".parse(), at(1_700_000_000_000));
        assert_eq!("1970-01-01".parse(), at(0));
        assert_eq!("2000-02-29T12:30:15Z".parse(), at(951_827_415_000));
        assert_eq!("2000-02-29T14:30:15.25+02:00".parse(), at(951_827_415_250));
        assert_eq!("2000-02-29 07:00:15.250999-05:30".parse(), at(951_827_415_250));
        assert_eq!("2000-02-29t12:30:15z".parse(), at(951_827_415_000));
        assert_eq!("1969-12-31T23:59:59.9999Z".parse(), at(-1));
        assert_eq!("1970-01-01T00:00:00.1234567890123Z".parse(), at(123));
        assert_eq!("1970-01-01T23:59:60Z".parse(), at(86_400_000));
        assert_eq!("9999-12-31".parse(), at(253_402_214_400_000));
        assert_eq!("-10m".parse(), Ok::<_, String>(Moment::Ago(600_000)));
        for bad in [
            "",
            "yesterday",
            "2026-02-30",
            "2026-13-01",
            "2026-01-01T25:00:00Z",
            "2026-01-01T00:00:00",
            "2026-01-31[Asia/Tokyo]",
            "-10",
            "1700000000",
            "1700000000000000000",
            "99999999999999999999",
        ] {
            assert!(bad.parse::<Moment>().is_err(), "{bad}");
        }
    }
}
