//! [`TimeType`]: the logical types of dates and times, and their ISO 8601 text.

use serde_json::Value;
use std::fmt;
use thalweg_json::time::{IsoTime, NANOS_OF_DAY, TimeKind};

/// What an `int` or a `long` counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TimeType {
    kind: TimeKind,
    unit: Unit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Days,
    Millis,
    Micros,
    Nanos,
}

impl TimeType {
    /// Reads the logical type of a schema, or the name that Debezium or Kafka Connect writes in its place.
    pub(super) fn of(schema: &Value) -> Option<TimeType> {
        use TimeKind::{Date, Instant, Local, TimeOfDay};
        let name = schema["logicalType"].as_str().or(schema["connect.name"].as_str())?;
        let (kind, unit) = match (schema["type"].as_str()?, name) {
            ("int", "date" | "io.debezium.time.Date" | "org.apache.kafka.connect.data.Date") => {
                (Date, Unit::Days)
            }
            ("int", "time-millis" | "io.debezium.time.Time" | "org.apache.kafka.connect.data.Time") => {
                (TimeOfDay, Unit::Millis)
            }
            ("long", "time-micros" | "io.debezium.time.MicroTime") => (TimeOfDay, Unit::Micros),
            ("long", "io.debezium.time.NanoTime") => (TimeOfDay, Unit::Nanos),
            ("long", "timestamp-millis" | "org.apache.kafka.connect.data.Timestamp") => {
                (Instant, Unit::Millis)
            }
            ("long", "timestamp-micros") => (Instant, Unit::Micros),
            ("long", "timestamp-nanos") => (Instant, Unit::Nanos),
            ("long", "local-timestamp-millis" | "io.debezium.time.Timestamp") => (Local, Unit::Millis),
            ("long", "local-timestamp-micros" | "io.debezium.time.MicroTimestamp") => (Local, Unit::Micros),
            ("long", "local-timestamp-nanos" | "io.debezium.time.NanoTimestamp") => (Local, Unit::Nanos),
            _ => return None,
        };
        Some(TimeType { kind, unit })
    }

    /// The text for a number. `None` if it is outside the range of [`IsoTime::text`].
    pub(super) fn text(self, number: i64) -> Option<String> {
        IsoTime { kind: self.kind, nanos: i128::from(number) * self.unit.nanos() }.text(self.unit.decimals())
    }

    /// The number of a time to show in an example: noon, on 31 January 2026.
    pub(super) fn example(self) -> i64 {
        let day = if self.kind == TimeKind::TimeOfDay { 0 } else { 20_484 };
        ((day * NANOS_OF_DAY + NANOS_OF_DAY / 2) / self.unit.nanos()) as i64
    }

    /// The number for a text. `None` if that would need rounding, or a guess of the time zone.
    pub(super) fn number(self, text: &str) -> Option<i64> {
        let time = IsoTime::parse(text)?;
        if time.kind != self.kind || time.nanos % self.unit.nanos() != 0 {
            return None;
        }
        i64::try_from(time.nanos / self.unit.nanos()).ok()
    }
}

impl fmt::Display for TimeType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            TimeKind::Date => "a date",
            TimeKind::TimeOfDay => "a time of day",
            TimeKind::Local => "a local timestamp",
            TimeKind::Instant => "a timestamp",
        };
        let unit = match self.unit {
            Unit::Days => "days",
            Unit::Millis => "milliseconds",
            Unit::Micros => "microseconds",
            Unit::Nanos => "nanoseconds",
        };
        write!(f, "{kind} in {unit}")
    }
}

impl Unit {
    fn nanos(self) -> i128 {
        match self {
            Unit::Days => NANOS_OF_DAY,
            Unit::Millis => 1_000_000,
            Unit::Micros => 1_000,
            Unit::Nanos => 1,
        }
    }

    /// The decimals of a second that the unit needs.
    fn decimals(self) -> usize {
        match self {
            Unit::Days => 0,
            Unit::Millis => 3,
            Unit::Micros => 6,
            Unit::Nanos => 9,
        }
    }
}
