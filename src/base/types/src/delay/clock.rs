//! The time by which records are due, if clocks may be wrong.

use crate::Timestamp;

/// The difference from which a clock counts as wrong, in milliseconds. Clocks with NTP differ by a few
/// milliseconds. A machine that was paused needs some seconds until its clock is right again.
pub const WRONG_CLOCK_MS: i64 = 10_000;

/// A jump of all clocks is believed when it has lasted for this fraction of its length: one of 8 hours after a minute,
/// and one of a year after 18 hours.
const JUMP_PER_WAIT: i64 = 500;

/// The present time by several clocks. It is in this range if one of them is right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeRange {
    /// By the clock that is furthest behind. Records before this time are due.
    pub earliest: Timestamp,
    /// By the clock that is furthest ahead. Delays count from this time.
    pub latest: Timestamp,
}

impl TimeRange {
    /// Whether one of the clocks must be wrong.
    pub fn has_wrong_clock(self) -> bool {
        self.latest.millis_since(self.earliest) >= WRONG_CLOCK_MS
    }

    /// The smallest range that also has this time.
    #[must_use]
    pub fn with(self, time: Timestamp) -> TimeRange {
        TimeRange { earliest: self.earliest.min(time), latest: self.latest.max(time) }
    }
}

impl From<Timestamp> for TimeRange {
    fn from(time: Timestamp) -> TimeRange {
        TimeRange { earliest: time, latest: time }
    }
}

/// Notices if all clocks jump together, as they do if they belong to one machine.
#[derive(Debug, Default)]
pub struct JumpGuard {
    /// The time at which no time had elapsed. `None` until the clocks have agreed once.
    start: Option<Timestamp>,
    /// The elapsed milliseconds at a jump that is not believed yet.
    jumped_at: Option<i64>,
}

impl JumpGuard {
    /// Returns `clocks`. For a while after a jump, the range also has the time that it would be without the jump.
    /// `elapsed_ms` is from a monotonic clock.
    pub fn widen(&mut self, clocks: TimeRange, elapsed_ms: i64) -> TimeRange {
        let Some(start) = &mut self.start else {
            let start = clocks.earliest.saturating_add_millis(-elapsed_ms);
            self.start = (!clocks.has_wrong_clock()).then_some(start);
            return clocks;
        };
        let steady = start.saturating_add_millis(elapsed_ms);
        let jump = steady.clamp(clocks.earliest, clocks.latest).millis_since(steady);
        let length = jump.saturating_abs();
        if length >= WRONG_CLOCK_MS
            && elapsed_ms - *self.jumped_at.get_or_insert(elapsed_ms) < length / JUMP_PER_WAIT
        {
            return clocks.with(steady);
        }
        (*start, self.jumped_at) = (start.saturating_add_millis(jump), None);
        clocks
    }

    /// Whether the last call of [`widen`](Self::widen) has not believed the clocks.
    pub fn doubts(&self) -> bool {
        self.jumped_at.is_some()
    }
}
