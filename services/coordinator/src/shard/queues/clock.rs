//! [`LockClock`]: the clock for locks and pauses.

use crate::shard::{Now, WriteId};
use std::collections::VecDeque;
use std::time::Duration;
use thalweg_queue_rules::Time;

/// The clock stops when a write has taken this long.
const SLOW_WRITE: Duration = Duration::from_millis(200);

/// A clock that stands still while the shard's log takes no writes. Workers can then neither get their records nor
/// settle them, so an outage must not use up their locks and their records' deliveries.
#[derive(Debug, Default)]
pub(super) struct LockClock {
    /// How far the clock is behind [`Now::mono`].
    behind: Duration,
    /// The writes that are not durable, each with its time.
    writes: VecDeque<(WriteId, Duration)>,
    /// When a write last became durable.
    progress_at: Duration,
    last: Time,
}

impl LockClock {
    pub(super) fn time(&mut self, now: Now) -> Time {
        let mono = self.stops_at().map_or(now.mono, |stop| now.mono.min(stop));
        self.last = Time { steady: mono.saturating_sub(self.behind).max(self.last.steady), wall: now.wall };
        self.last
    }

    /// The last result of [`time`](Self::time).
    pub(super) fn last(&self) -> Time {
        self.last
    }

    /// When the clock shows this time, as [`Now::mono`]. `None`: not before a write is durable.
    pub(super) fn when(&self, steady: Duration) -> Option<Duration> {
        Some(steady + self.behind).filter(|mono| self.stops_at().is_none_or(|stop| *mono <= stop))
    }

    pub(super) fn wrote(&mut self, write: WriteId, mono: Duration) {
        self.writes.push_back((write, mono));
    }

    pub(super) fn durable(&mut self, upto: WriteId, mono: Duration) {
        self.behind += self.stops_at().map_or(Duration::ZERO, |stop| mono.saturating_sub(stop));
        self.writes.drain(..self.writes.partition_point(|(write, _)| *write <= upto));
        // Later writes count from now on, or the clock would never run while the log is slow.
        self.progress_at = mono;
    }

    pub(super) fn postpone(&mut self, by: Duration) {
        self.behind += by;
    }

    fn stops_at(&self) -> Option<Duration> {
        self.writes.front().map(|(_, since)| self.progress_at.max(*since) + SLOW_WRITE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::Timestamp;

    #[test]
    fn the_clock_stands_still_while_a_write_is_slow() {
        let ms = Duration::from_millis;
        let at = |clock: &mut LockClock, mono| {
            clock.time(Now { mono: ms(mono), steady: Timestamp(0), wall: Timestamp(0) }).steady
        };
        let mut clock = LockClock::default();
        clock.wrote(WriteId(1), ms(0));
        clock.durable(WriteId(1), ms(150));
        assert_eq!((at(&mut clock, 1_000), clock.when(ms(5_000))), (ms(1_000), Some(ms(5_000))));
        clock.wrote(WriteId(2), ms(1_000));
        assert_eq!((at(&mut clock, 60_000), clock.when(ms(5_000))), (ms(1_200), None));
        clock.durable(WriteId(2), ms(61_200));
        assert_eq!((at(&mut clock, 61_300), clock.when(ms(5_000))), (ms(1_300), Some(ms(65_000))));
    }
}
