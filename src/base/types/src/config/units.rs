//! Units in the values of topic settings: `7d` instead of `604800000`.

use super::{ConfigKey, Unit};
use crate::units::{parse_bytes, parse_duration};

/// The units in which times are shown, in milliseconds.
const TIMES: [(&str, i64); 4] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];

/// The units in which sizes are shown, in bytes.
const SIZES: [(&str, i64); 8] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("kB", 1_000),
];

/// Converts a value with a unit to the plain number that is stored: `7d` becomes `604800000` for a key in
/// milliseconds, and `1GiB` becomes `1073741824` for a key in bytes. Returns every other text unchanged, so
/// that its check reports what is wrong.
pub fn expand_unit(key: &str, given: &str) -> String {
    let unit = ConfigKey::find(key).map_or(Unit::None, |key| key.unit);
    number_with_unit(unit, given).map_or_else(|| given.to_owned(), |number| number.to_string())
}

/// The plain number for a text with a unit.
pub(crate) fn number_with_unit(unit: Unit, text: &str) -> Option<i64> {
    match unit {
        Unit::Milliseconds => {
            let time = parse_duration(text).ok().filter(|time| time.subsec_nanos() % 1_000_000 == 0)?;
            time.as_millis().try_into().ok()
        }
        Unit::Bytes => parse_bytes(text).ok()?.try_into().ok(),
        _ => None,
    }
}

/// A stored value for people: with its largest whole unit if that is shorter to read, for example `604800000
/// (7d)`.
pub fn with_unit(key: &str, value: &str) -> String {
    let (Some(key), Ok(number)) = (ConfigKey::find(key), value.parse::<i64>()) else {
        return value.to_owned();
    };
    let units: &[(&str, i64)] = match key.unit {
        Unit::Milliseconds => &TIMES,
        Unit::Bytes => &SIZES,
        _ => &[],
    };
    // The largest unit gives the shortest text.
    match units
        .iter()
        .filter(|(_, factor)| number >= *factor && number % factor == 0)
        .max_by_key(|unit| unit.1)
    {
        Some((unit, factor)) => format!("{value} ({}{unit})", number / factor),
        None => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_with_a_unit_become_plain_numbers() {
        for (key, given, wanted) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", " 90 s ", "90000"),
            ("retention.ms", "1.5h", "5400000"),
            ("retention.ms", "1500ms", "1500"),
            ("segment.bytes", "1GB", "1000000000"),
            ("segment.bytes", "1GiB", "1073741824"),
            ("segment.bytes", "512M", "536870912"),
            ("segment.bytes", "2048 bytes", "2048"),
            // Everything else stays as it is.
            ("retention.ms", "1500us", "1500us"),
            ("retention.ms", "604800000", "604800000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "7 months", "7 months"),
            ("retention.ms", "1GB", "1GB"),
            ("retention.ms", "99999999999999999d", "99999999999999999d"),
            ("min.insync.replicas", "2m", "2m"),
            ("no.such.key", "7d", "7d"),
        ] {
            assert_eq!(expand_unit(key, given), wanted, "{key}={given}");
        }
    }

    #[test]
    fn stored_values_are_shown_with_their_largest_whole_unit() {
        assert_eq!(with_unit("retention.ms", "604800000"), "604800000 (7d)");
        assert_eq!(with_unit("retention.ms", "90000"), "90000 (90s)");
        assert_eq!(with_unit("segment.bytes", "1073741824"), "1073741824 (1GiB)");
        assert_eq!(with_unit("segment.bytes", "1000000000"), "1000000000 (1GB)");
        for plain in ["-1", "1500", "0"] {
            assert_eq!(with_unit("retention.ms", plain), plain);
        }
        assert_eq!(with_unit("cleanup.policy", "compact"), "compact");
    }
}
