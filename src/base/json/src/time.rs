//! Dates and times as ISO 8601 text.

use jiff::SignedDuration;
use jiff::civil::{DateTime, Time, date};
use jiff::fmt::temporal::Pieces;

/// The nanoseconds of a day.
pub const NANOS_OF_DAY: i128 = 86_400 * NANOS_OF_SECOND;
const NANOS_OF_SECOND: i128 = 1_000_000_000;
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// The parts that a time has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeKind {
    /// `2026-01-31`
    Date,
    /// `12:00:00`
    TimeOfDay,
    /// `2026-01-31T12:00:00`, in an unknown time zone.
    Local,
    /// `2026-01-31T12:00:00Z`, or with another offset.
    Instant,
}

/// A date, a time of day, or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IsoTime {
    /// The parts that it has.
    pub kind: TimeKind,
    /// The nanoseconds since 1970 or, for a time of day, since midnight.
    pub nanos: i128,
}

impl IsoTime {
    /// Parses the forms of [`TimeKind`]. Seconds are optional, and can have up to nine decimals. A leap second is refused,
    /// because it has no number of its own.
    pub fn parse(text: &str) -> Option<IsoTime> {
        match text.as_bytes() {
            [_, _, b':', ..] => IsoTime::parse_time_of_day(text),
            [_, _, _, _, b'-', _, _, b'-', ..] => IsoTime::parse_with_date(text),
            _ => None,
        }
    }

    fn parse_time_of_day(text: &str) -> Option<IsoTime> {
        // The library would ignore an offset, a time zone and a leap second.
        if text.contains(['+', '-', '[']) || text.contains(":60") {
            return None;
        }
        let nanos = text.parse::<Time>().ok()?.duration_since(Time::midnight()).as_nanos();
        Some(IsoTime { kind: TimeKind::TimeOfDay, nanos })
    }

    fn parse_with_date(text: &str) -> Option<IsoTime> {
        let is_leap_second = text.get(16..19) == Some(":60") || text.get(15..17) == Some("60");
        if is_leap_second {
            return None;
        }
        // Not `jiff::Timestamp`, whose range ends before 9999-12-31.
        let pieces = Pieces::parse(text).ok()?;
        let (kind, offset_seconds) = match (pieces.time(), pieces.to_numeric_offset()) {
            (_, Some(offset)) => (TimeKind::Instant, offset.seconds()),
            _ if pieces.time_zone_annotation().is_some() => return None,
            (Some(_), None) => (TimeKind::Local, 0),
            (None, None) => (TimeKind::Date, 0),
        };
        let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
        let nanos = local.duration_since(EPOCH).as_nanos() - i128::from(offset_seconds) * NANOS_OF_SECOND;
        Some(IsoTime { kind, nanos })
    }

    /// The text with this many decimals of a second. `None` outside the years 0 to 9999, or for a time of day outside
    /// the day.
    pub fn text(self, decimals: usize) -> Option<String> {
        let seconds = i64::try_from(self.nanos / NANOS_OF_SECOND).ok()?;
        let rest = i32::try_from(self.nanos % NANOS_OF_SECOND).ok()?;
        let time = EPOCH.checked_add(SignedDuration::new(seconds, rest)).ok()?;
        match self.kind {
            _ if time.year() < 0 => None,
            TimeKind::Date => Some(time.date().to_string()),
            TimeKind::TimeOfDay if time.date() != EPOCH.date() => None,
            TimeKind::TimeOfDay => Some(format!("{:.decimals$}", time.time())),
            TimeKind::Local => Some(format!("{time:.decimals$}")),
            TimeKind::Instant => Some(format!("{time:.decimals$}Z")),
        }
    }
}
