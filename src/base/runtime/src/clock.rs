//! [`SystemClock`]: the machine's clocks.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The machine's clocks. Code that must run with a fake time uses its own clock trait, and implements the
/// trait for this type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SystemClock;

impl SystemClock {
    /// Wall-clock time in milliseconds since 1970-01-01 UTC. Negative before that date. It jumps when the
    /// clock is set.
    pub fn now_millis(self) -> i64 {
        self.since_epoch(1_000_000)
    }

    /// Wall-clock time in nanoseconds since 1970-01-01 UTC. The type's range ends in the year 2262.
    pub fn now_nanos(self) -> i64 {
        self.since_epoch(1)
    }

    /// A clock that never goes back, for measuring durations.
    pub fn monotonic(self) -> Instant {
        Instant::now()
    }

    fn since_epoch(self, nanos_per_unit: u128) -> i64 {
        let clamp = |nanos: u128| i64::try_from(nanos / nanos_per_unit).unwrap_or(i64::MAX);
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(after) => clamp(after.as_nanos()),
            Err(before) => -clamp(before.duration().as_nanos()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_units_agree() {
        let before = SystemClock.now_millis();
        let nanos = SystemClock.now_nanos();
        // A time after 2020 shows that the epoch and the unit are right. The order of the two reads is not
        // checked, because the clock may be set in between.
        assert!(before > 1_577_836_800_000);
        assert!((nanos / 1_000_000 - before).abs() < 60_000);
    }
}
