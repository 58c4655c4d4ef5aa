//! How much of its time a cleaner works, so that it does not slow down appends.
//!
//! A cleaner works all the time while no log is synced. While logs are synced, it works at most two thirds of
//! the time. From time to time it pauses for as long as one step takes. It compares the sync times during
//! such pauses with the sync times during its work, and works less while the latter are much longer:
//!
//! ```text
//!   share of the time   1 ──┐ a log is synced
//!                       2/3 └─┐ syncs take > 2 x as long during work as in pauses: half the share
//!                             └─┐   ┌── < 1.6 x: a quarter more, up to 2/3
//!                               └───┘   no sync for two seconds: all of the time
//! ```
//!
//! The share also holds within each step, between one write and the next: see [`super::duty_cycle`].

use std::time::Duration;

/// The largest share of its time that a cleaner works while logs are synced.
const MAX_SHARE_DURING_SYNCS: f64 = 2.0 / 3.0;
/// The cleaner works less if syncs take this many times as long during its work as in pauses.
const TOO_SLOW_RATIO: f64 = 2.0;
/// The cleaner works more if the same ratio is below this.
const GOOD_RATIO: f64 = 1.6;
/// The smallest share of its time that a cleaner works.
const MIN_SHARE: f64 = 1.0 / 16.0;
/// The number of syncs of each kind that a comparison needs. Fewer syncs give no reliable mean.
const MIN_SYNCS: u64 = 16;
/// After this many steps with concurrent syncs the cleaner pauses for the length of one step, to measure
/// syncs without its work.
const STEPS_BETWEEN_PAUSES: u32 = 8;
/// After this time without a sync the cleaner assumes that nobody appends.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// The longest pause.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The number of syncs in pauses that are remembered. Above it the count and the time are halved, so that
/// newer syncs count more.
const MAX_PAUSE_SYNCS: u64 = 8 * MIN_SYNCS;

/// The syncs of the logs in one data directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Syncs {
    /// Number of syncs.
    pub count: u64,
    /// Sum of their durations.
    pub took: Duration,
}

impl Syncs {
    /// The syncs since `before`.
    #[must_use]
    pub fn since(self, before: Syncs) -> Syncs {
        Syncs { count: self.count.saturating_sub(before.count), took: self.took.saturating_sub(before.took) }
    }

    pub(crate) fn add(&mut self, more: Syncs) {
        self.count += more.count;
        self.took += more.took;
    }

    fn mean(self) -> f64 {
        self.took.as_secs_f64() / self.count.max(1) as f64
    }
}

/// The pace of one cleaner. The caller reports each step and each pause, and gets the length of the next
/// pause.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    share: f64,
    /// Syncs during work since the last comparison.
    during_work: Syncs,
    /// Syncs in pauses. Newer ones count more.
    during_pauses: Syncs,
    /// Time since the last sync.
    since_last_sync: Duration,
    steps: u32,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace {
            share: 1.0,
            during_work: Syncs::default(),
            during_pauses: Syncs::default(),
            since_last_sync: Duration::ZERO,
            // Makes the first comparison early.
            steps: STEPS_BETWEEN_PAUSES,
        }
    }
}

impl Pace {
    /// The share of its time that the cleaner works: above 0 and at most 1.
    pub fn share(&self) -> f64 {
        self.share
    }

    /// Falls to the smallest share. For delays that the comparison cannot see, because they go on in the
    /// pauses.
    pub fn slow_down(&mut self) {
        self.share = MIN_SHARE;
    }

    /// Reports a step that took `took`, and the syncs during it. Returns how long to pause, so that syncs can
    /// be measured without the cleaner's work.
    pub fn worked(&mut self, took: Duration, syncs: Syncs) -> Duration {
        self.track_idle_time(took, syncs);
        self.during_work.add(syncs);
        if self.since_last_sync >= IDLE_AFTER {
            // Measurements of earlier appends say nothing about later ones.
            *self = Pace::default();
        } else if self.during_work.count > 0 {
            self.share = self.share.min(MAX_SHARE_DURING_SYNCS);
            if self.during_work.count >= MIN_SYNCS && self.during_pauses.count >= MIN_SYNCS {
                let slower = self.during_work.mean() / self.during_pauses.mean().max(f64::MIN_POSITIVE);
                if slower > TOO_SLOW_RATIO {
                    self.share = (self.share / 2.0).max(MIN_SHARE);
                } else if slower < GOOD_RATIO {
                    self.share = (self.share * 1.25).min(MAX_SHARE_DURING_SYNCS);
                }
                self.during_work = Syncs::default();
            }
            self.steps += 1;
        }
        if self.steps <= STEPS_BETWEEN_PAUSES {
            return Duration::ZERO;
        }
        self.steps = 0;
        took.min(MAX_PAUSE)
    }

    fn track_idle_time(&mut self, time: Duration, syncs: Syncs) {
        self.since_last_sync = if syncs.count == 0 { self.since_last_sync + time } else { Duration::ZERO };
    }

    /// Reports a pause that took `took`, and the syncs during it.
    pub fn rested(&mut self, took: Duration, syncs: Syncs) {
        self.track_idle_time(took, syncs);
        self.during_pauses.add(syncs);
        if self.during_pauses.count > MAX_PAUSE_SYNCS {
            self.during_pauses =
                Syncs { count: self.during_pauses.count / 2, took: self.during_pauses.took / 2 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(20);

    fn syncs(count: u64, micros: u64) -> Syncs {
        Syncs { count, took: Duration::from_micros(count * micros) }
    }

    /// Runs steps and pauses with syncs that take `during_work` and `during_pauses` microseconds. Returns the
    /// total time of the steps and of the pauses.
    fn run(pace: &mut Pace, steps: usize, during_work: u64, during_pauses: u64) -> (Duration, Duration) {
        let mut rested = Duration::ZERO;
        for _ in 0..steps {
            let rest = pace.worked(STEP, syncs(10, during_work));
            if !rest.is_zero() {
                // One sync every two milliseconds.
                pace.rested(rest, syncs(rest.as_millis() as u64 / 2, during_pauses));
                rested += rest;
            }
        }
        (STEP * steps as u32, rested)
    }

    fn has(pace: &Pace, share: f64) -> bool {
        (pace.share() - share).abs() < 1e-9
    }

    #[test]
    fn alone_it_never_rests() {
        let mut pace = Pace::default();
        assert!((0..1_000).all(|_| pace.worked(STEP, Syncs::default()).is_zero()));
        assert!(has(&pace, 1.0));
    }

    #[test]
    fn beside_appends_it_works_two_thirds_of_the_time_and_rests_only_to_look() {
        let mut pace = Pace::default();
        let first = pace.worked(STEP, syncs(1, 220));
        assert!(has(&pace, MAX_SHARE_DURING_SYNCS) && first == STEP, "at once");
        let (worked, rested) = run(&mut pace, 1_600, 220, 200);
        assert!(has(&pace, MAX_SHARE_DURING_SYNCS));
        assert!(!rested.is_zero() && rested * 7 < worked, "{rested:?} of {worked:?}");
    }

    #[test]
    fn it_gives_way_to_appends_that_suffer_and_comes_back() {
        let mut pace = Pace::default();
        run(&mut pace, 1_000, 2_000, 200);
        assert!(has(&pace, MIN_SHARE));
        // Between the two limits the share does not change.
        run(&mut pace, 100, 360, 200);
        assert!(has(&pace, MIN_SHARE));
        run(&mut pace, 1_000, 220, 200);
        assert!(has(&pace, MAX_SHARE_DURING_SYNCS));
        // When the appends end, the share must become 1 soon and without a comparison.
        run(&mut pace, 1_000, 2_000, 200);
        let mut took = Duration::ZERO;
        while pace.share() < 1.0 {
            let rest = pace.worked(STEP, Syncs::default());
            pace.rested(rest, Syncs::default());
            took += STEP + rest;
        }
        assert!(took < IDLE_AFTER + Duration::from_secs(1), "{took:?}");
    }

    #[test]
    fn after_slowing_down_it_comes_back() {
        let mut pace = Pace::default();
        pace.slow_down();
        assert!(has(&pace, MIN_SHARE));
        run(&mut pace, 1_000, 220, 200);
        assert!(has(&pace, MAX_SHARE_DURING_SYNCS));
    }

    #[test]
    fn no_rest_is_endless() {
        assert_eq!(Pace::default().worked(Duration::from_secs(60), syncs(10, 2_000)), MAX_PAUSE);
    }

    #[test]
    fn counters_that_begin_again_are_no_negative_time() {
        assert_eq!(syncs(1, 5).since(syncs(3, 100)), Syncs::default());
        assert_eq!(syncs(5, 100).since(syncs(2, 100)), syncs(3, 100));
    }
}
