//! Wall-clock time as a value. Nothing in this crate reads a clock: callers pass in a [`Timestamp`].

use serde::{Deserialize, Serialize};
use std::fmt;

/// Milliseconds since the Unix epoch (UTC). `-1` means "no timestamp", as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// A record or batch without a timestamp.
    pub const NONE: Timestamp = Timestamp(-1);

    /// Milliseconds since the Unix epoch.
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    /// This timestamp plus `millis`. Saturates.
    pub const fn saturating_add_millis(self, millis: i64) -> Timestamp {
        Timestamp(self.0.saturating_add(millis))
    }

    /// Milliseconds from `earlier` to `self`; negative if `earlier` is later. Saturates.
    pub const fn millis_since(self, earlier: Timestamp) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The same point in time on two clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// The wall clock, used for records and messages. It jumps when someone changes it.
    pub wall: Timestamp,
    /// A monotonic clock, which the wall clock does not affect. It is valid while the process runs, and is
    /// used to measure ages.
    pub steady: Timestamp,
}

impl From<Timestamp> for Moment {
    /// Both clocks have the same value.
    fn from(time: Timestamp) -> Moment {
        Moment { wall: time, steady: time }
    }
}

/// The interface through which a service reads the wall clock. The simulation provides its own
/// implementation.
pub trait Clock: Send + Sync + 'static {
    /// The current wall-clock time.
    fn now(&self) -> Timestamp;
}
