//! The one parser for durations: in flags, settings, parameters and headers.

use super::UnitError;
use std::time::Duration;

const SECOND: u128 = 1_000_000_000;
const MINUTE: u128 = 60 * SECOND;
const HOUR: u128 = 60 * MINUTE;
const DAY: u128 = 24 * HOUR;
const WEEK: u128 = 7 * DAY;

/// The length of a unit in nanoseconds, and its names.
type Unit = (u128, &'static [&'static str]);

const UNITS: &[Unit] = &[
    (WEEK, &["w", "week", "weeks"]),
    (DAY, &["d", "day", "days"]),
    (HOUR, &["h", "hr", "hrs", "hour", "hours"]),
    (MINUTE, &["m", "min", "mins", "minute", "minutes"]),
    (SECOND, &["s", "sec", "secs", "second", "seconds"]),
    (1_000_000, &["ms", "msec", "millis", "millisecond", "milliseconds"]),
    (1_000, &["us", "µs"]),
    (1, &["ns"]),
];
/// The units of ISO 8601 before the `T`.
const ISO_DATE_UNITS: &[Unit] = &[(WEEK, &["W"]), (DAY, &["D"])];
/// The units of ISO 8601 after the `T`.
const ISO_TIME_UNITS: &[Unit] = &[(HOUR, &["H"]), (MINUTE, &["M"]), (SECOND, &["S"])];
/// The units that are refused because their length varies.
const CALENDAR_UNITS: &[&str] = &["M", "mo", "month", "months", "Y", "y", "year", "years"];

/// Further digits of a fraction are less than a nanosecond, even of a week.
const MAX_FRACTION_DIGITS: usize = 18;

const NO_NUMBER: &str = "it does not begin with a number";
const TOO_LARGE: &str = "the number is too large";

/// Parses a duration: numbers with units from weeks to nanoseconds, the largest unit first (`1h30m`, `1.5h`,
/// `10 min`), or ISO 8601 (`PT10M`). Only `0` may lack the unit. `clients/duration-vectors.csv` has examples.
pub fn parse_duration(text: &str) -> Result<Duration, UnitError> {
    let fail = |reason| UnitError::Duration { text: text.to_owned(), reason };
    let nanos = nanoseconds(text.trim()).map_err(fail)?;
    let seconds = u64::try_from(nanos / SECOND).map_err(|_| fail(TOO_LARGE))?;
    Ok(Duration::new(seconds, (nanos % SECOND) as u32))
}

/// A duration in milliseconds, rounded up. `None` if the number is too large.
pub fn whole_millis(duration: Duration) -> Option<u64> {
    duration.as_nanos().div_ceil(1_000_000).try_into().ok()
}

fn nanoseconds(text: &str) -> Result<u128, &'static str> {
    if !text.contains(|c: char| c.is_ascii_digit()) {
        return Err(NO_NUMBER);
    }
    if text.bytes().all(|byte| byte == b'0') {
        return Ok(0);
    }
    let Some(iso) = text.strip_prefix(['P', 'p']) else { return sum(text, UNITS) };
    // Kafka allows a sign before each number.
    let iso = iso.to_ascii_uppercase().replace('+', " ");
    let (date, time) = iso.split_once('T').unwrap_or((&iso, ""));
    Ok(sum(date, ISO_DATE_UNITS)? + sum(time, ISO_TIME_UNITS)?)
}

/// Adds up numbers with units. The sum cannot overflow, because each unit occurs at most once.
fn sum(text: &str, units: &[Unit]) -> Result<u128, &'static str> {
    let mut rest = text.trim_start();
    let mut total = 0;
    let mut previous_unit = u128::MAX;
    while !rest.is_empty() {
        let number = take(&mut rest, |c| c.is_ascii_digit() || c == '.');
        if number.is_empty() {
            return Err(if rest == text { NO_NUMBER } else { "only a number can follow a unit" });
        }
        if rest.starts_with(',') {
            return Err("a number cannot have a comma");
        }
        let unit = unit_length(take(&mut rest, char::is_alphabetic), units)?;
        if unit >= previous_unit {
            return Err("each unit must be smaller than the one before it");
        }
        previous_unit = unit;
        total += multiply(number, unit)?;
    }
    Ok(total)
}

/// Removes the leading characters that match, and the spaces after them. Returns the former.
fn take<'a>(rest: &mut &'a str, matches: impl Fn(char) -> bool) -> &'a str {
    let (taken, after) = rest.split_at(rest.find(|c| !matches(c)).unwrap_or(rest.len()));
    *rest = after.trim_start();
    taken
}

fn unit_length(name: &str, units: &[Unit]) -> Result<u128, &'static str> {
    match units.iter().find(|(_, names)| names.contains(&name)) {
        Some((length, _)) => Ok(*length),
        None if name.is_empty() => Err("the unit is missing"),
        None if CALENDAR_UNITS.contains(&name) => Err("months and years have no fixed length"),
        None => Err("the unit is unknown"),
    }
}

/// Multiplies a number of digits and points by a unit, without the rounding errors of floating point.
fn multiply(number: &str, unit: u128) -> Result<u128, &'static str> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if number == "." || fraction.contains('.') {
        return Err("the number is not valid");
    }
    let value = |digits: &str| match digits {
        "" => Ok(0),
        _ => digits.parse::<u64>().map(u128::from).map_err(|_| TOO_LARGE),
    };
    let fraction = &fraction[..fraction.len().min(MAX_FRACTION_DIGITS)];
    Ok(value(whole)? * unit + value(fraction)? * unit / 10u128.pow(fraction.len() as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_vectors_hold() {
        let vectors = include_str!("../../../../../clients/duration-vectors.csv");
        for line in vectors.lines().filter(|line| !line.starts_with('#')) {
            let (text, nanos) = line.rsplit_once(',').unwrap();
            assert_eq!(parse_duration(text).ok().map(|time| time.as_nanos()), nanos.parse().ok(), "{text}");
        }
    }

    #[test]
    fn an_error_has_the_reason_and_examples() {
        for (text, reason) in [
            ("", "does not begin"),
            ("ms", "does not begin"),
            ("-1s", "does not begin"),
            ("+1s", "does not begin"),
            ("5", "unit is missing"),
            ("1h30", "unit is missing"),
            ("5 parsecs", "unit is unknown"),
            ("5S", "unit is unknown"),
            ("5é", "unit is unknown"),
            ("1,5s", "comma"),
            ("1h ago", "only a number"),
            ("30m1h", "smaller"),
            ("P1M", "months"),
            ("99999999999999999999s", "too large"),
            ("18446744073709551615d", "too large"),
        ] {
            let error = parse_duration(text).unwrap_err().to_string();
            assert!(error.contains(reason) && error.contains("500ms"), "{text}: {error}");
        }
    }
}
