//! [`ClusterClock`]: the time for a service that must tolerate wrong machine clocks. A machine's clock may be
//! wrong, and it may be set at any moment.
//!
//! - [`now`](ClusterClock::now) is the machine's clock. It is for timestamps of records and output for
//!   people.
//! - [`steady`](ClusterClock::steady) decides whether data is old enough to be deleted. It is the clock at
//!   the start plus the elapsed time. If the leading controller's clock was behind at the start, that clock
//!   counts.
//! - [`latest`](ClusterClock::latest) has the steady time, and a time to store that later decides when data
//!   is deleted: the later of the machine's clock and the leading controller's clock.
//! - [`range`](ClusterClock::range) has both clocks. It decides when delayed records are due.
//!
//! So a wrong clock, here or at the controller, can delay a deletion or a delivery, but does not cause an early one.

use parking_lot::{Mutex, MutexGuard};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use thalweg_types::delay::{JumpGuard, TimeRange, WRONG_CLOCK_MS};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{Clock, Moment, Timestamp};
use tokio::sync::watch;
use tokio::time::Instant;

/// The difference between this machine's clock and the leading controller's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockDifference {
    /// How far this machine's clock is ahead, in milliseconds. Negative if it is behind.
    pub ahead_ms: i64,
    /// The largest error of `ahead_ms`, in milliseconds. It exists because the answer's travel time is
    /// unknown.
    pub within_ms: i64,
}

impl ClockDifference {
    /// The smallest difference that is certain, in milliseconds. At least 0.
    pub fn at_least_ms(&self) -> i64 {
        self.ahead_ms.saturating_abs().saturating_sub(self.within_ms).max(0)
    }

    /// Whether one of the two clocks must be wrong: they differ by at least 10 s.
    pub fn is_wrong(&self) -> bool {
        self.at_least_ms() >= WRONG_CLOCK_MS
    }
}

/// The latest values from heartbeat responses.
#[derive(Debug, Clone, Copy)]
struct ClockReadings {
    difference: ClockDifference,
    /// What the leading controller's clock would have shown at the start of this process. It is a range because the
    /// answer's travel time is unknown.
    controller_start: TimeRange,
}

/// The time of this process, compared with the leading controller's clock.
pub struct ClusterClock {
    machine: Arc<dyn Clock>,
    started: Instant,
    /// The steady time at the start, in milliseconds.
    steady_start: AtomicI64,
    heard: watch::Sender<Option<ClockReadings>>,
    jumps: Mutex<JumpGuard>,
}

impl fmt::Debug for ClusterClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterClock").field("difference", &self.difference()).finish_non_exhaustive()
    }
}

impl Clock for ClusterClock {
    fn now(&self) -> Timestamp {
        self.machine.now()
    }
}

impl ClusterClock {
    /// A clock that starts now.
    pub fn new(machine: Arc<dyn Clock>) -> ClusterClock {
        let steady_start = AtomicI64::new(machine.now().as_millis());
        ClusterClock {
            machine,
            started: Instant::now(),
            steady_start,
            heard: watch::Sender::default(),
            jumps: Mutex::default(),
        }
    }

    /// The time of the machine's clock.
    pub fn now(&self) -> Timestamp {
        self.machine.now()
    }

    /// The steady time. It does not change when the machine's clock is set.
    pub fn steady(&self) -> Timestamp {
        if planted(Bug::RetentionTrustsClocks) {
            return self.now();
        }
        Timestamp(self.steady_start.load(Ordering::Relaxed)).saturating_add_millis(self.elapsed_ms())
    }

    fn elapsed_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// The time by the machine's clock and by the leading controller's, as far as they certainly differ. For a while after
    /// both have jumped, it also has the time without the jump. `None` until a controller has sent its time.
    pub fn range(&self) -> Option<TimeRange> {
        let start = self.heard.borrow().as_ref()?.controller_start;
        let machine = self.now();
        let elapsed = self.elapsed_ms();
        if planted(Bug::DelayTrustsClock) {
            return Some(machine.into());
        }
        let [earliest, latest] =
            [start.earliest, start.latest].map(|start| start.saturating_add_millis(elapsed));
        let clocks = match machine {
            _ if machine < earliest => TimeRange { earliest: machine, latest },
            _ if machine > latest => TimeRange { earliest, latest: machine },
            _ => machine.into(),
        };
        Some(self.jumps().widen(clocks, elapsed))
    }

    /// Whether both clocks have jumped, and [`range`](Self::range) does not believe them yet.
    pub fn has_jumped(&self) -> bool {
        self.range().is_some() && self.jumps().doubts()
    }

    fn jumps(&self) -> MutexGuard<'_, JumpGuard> {
        self.jumps.lock()
    }

    /// The current time of the machine's clock and the steady time.
    pub fn moment(&self) -> Moment {
        Moment { wall: self.now(), steady: self.steady() }
    }

    /// Like [`moment`](Self::moment), with the later of the machine's clock and the controller's clock.
    pub fn latest(&self) -> Moment {
        let Moment { wall, steady } = self.moment();
        let behind = self.difference().map_or(0, |difference| difference.ahead_ms.saturating_neg().max(0));
        Moment { wall: wall.saturating_add_millis(behind), steady }
    }

    /// The difference to the leading controller's clock. `None` until a controller has sent its time.
    pub fn difference(&self) -> Option<ClockDifference> {
        self.heard.borrow().map(|readings| readings.difference)
    }

    /// Compares the clocks. `controller_time_ms` is the leading controller's time in the response to a heartbeat
    /// that was sent at `asked`. A response without it changes nothing.
    pub fn heard(&self, controller_time_ms: Option<i64>, asked: Instant) {
        let Some(sent) = controller_time_ms.map(Timestamp) else { return };
        let way = i64::try_from(asked.elapsed().as_millis()).unwrap_or(i64::MAX);
        let within_ms = way / 2 + 1;
        let theirs = sent.saturating_add_millis(way / 2);
        let difference = ClockDifference { ahead_ms: self.now().millis_since(theirs), within_ms };
        if self.difference().is_none() {
            // The machine's clock may have been set since the start, so its difference says nothing about the
            // steady time.
            let ahead_ms = self.steady().millis_since(theirs);
            if ahead_ms > within_ms {
                self.steady_start.fetch_sub(ahead_ms, Ordering::Relaxed);
            }
        }
        let start = sent.saturating_add_millis(-self.elapsed_ms());
        // The margin is for the rounding of three clocks to milliseconds.
        let controller_start = TimeRange {
            earliest: start.saturating_add_millis(-2),
            latest: start.saturating_add_millis(way.saturating_add(3)),
        };
        self.heard.send_replace(Some(ClockReadings { difference, controller_start }));
    }

    /// Waits until the clocks are compared. Deletion by age waits for this, however long it takes.
    pub async fn first_comparison(&self) {
        // This cannot fail, because the clock itself holds the sender.
        let _ = self.heard.subscribe().wait_for(Option::is_some).await;
    }

    /// Like [`first_comparison`](Self::first_comparison), but returns at the latest `most` after the start.
    pub async fn compared(&self, most: Duration) {
        let most = most.saturating_sub(self.started.elapsed());
        let _ = tokio::time::timeout(most, self.first_comparison()).await;
    }

    /// Waits for the next comparison of the clocks.
    pub async fn compared_again(&self) {
        // This cannot fail, because the clock itself holds the sender.
        let _ = self.heard.subscribe().changed().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    /// A clock that the test sets.
    #[derive(Default)]
    struct Machine(Mutex<i64>);

    impl Clock for Machine {
        fn now(&self) -> Timestamp {
            Timestamp(*self.0.lock())
        }
    }

    const HOUR: i64 = 3_600_000;

    fn clock(at: i64) -> (Arc<Machine>, ClusterClock) {
        let machine = Arc::new(Machine(Mutex::new(at)));
        (Arc::clone(&machine), ClusterClock::new(machine))
    }

    #[tokio::test(start_paused = true)]
    async fn setting_the_clock_does_not_change_the_steady_time() {
        let (machine, clock) = clock(100 * HOUR);
        tokio::time::advance(Duration::from_secs(60)).await;
        *machine.0.lock() = 900 * HOUR;
        assert_eq!(
            clock.moment(),
            Moment { wall: Timestamp(900 * HOUR), steady: Timestamp(100 * HOUR + 60_000) }
        );
    }

    #[tokio::test(start_paused = true)]
    async fn steady_uses_the_earlier_clock_and_latest_the_later_one() {
        let half = Duration::from_millis(200);
        // This machine's clock is one day ahead.
        let (_, ahead) = clock(124 * HOUR);
        let asked = Instant::now();
        tokio::time::advance(half).await;
        ahead.heard(Some(100 * HOUR - 100), asked);
        assert_eq!(ahead.difference(), Some(ClockDifference { ahead_ms: 24 * HOUR, within_ms: 101 }));
        assert_eq!(ahead.steady(), Timestamp(100 * HOUR));
        assert_eq!(ahead.latest().wall, Timestamp(124 * HOUR));
        // The next leading controller has another clock. The steady time does not change.
        ahead.heard(Some(0), Instant::now());
        assert_eq!(ahead.steady(), Timestamp(100 * HOUR));
        // This machine's clock is one day behind.
        let (_, behind) = clock(76 * HOUR);
        behind.heard(Some(100 * HOUR), Instant::now());
        assert_eq!(behind.steady(), Timestamp(76 * HOUR));
        assert_eq!(behind.latest().wall, Timestamp(100 * HOUR));
        assert_eq!(behind.difference().unwrap().at_least_ms(), 24 * HOUR - 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_set_before_the_first_comparison_does_not_decide_the_steady_time() {
        for (at_start, then) in [(900, 100), (100, 900), (900, 50)] {
            let (machine, clock) = clock(at_start * HOUR);
            *machine.0.lock() = then * HOUR;
            clock.heard(Some(100 * HOUR), Instant::now());
            assert_eq!(clock.steady(), Timestamp(100 * HOUR), "{at_start}, then {then}");
        }
    }
}
