//! Limits the share of time that a cleaner works.

use std::time::{Duration, Instant};

/// Work that takes less time than this is not followed by a pause. The system's timers are not much finer.
const MIN_WORK: Duration = Duration::from_micros(100);
/// The longest pause. Longer work counts as work of this length.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// Makes a cleaner pause after each piece of work, so that appends are not delayed.
///
/// The pauses are short and frequent. They let the disk finish its queue, so that a sync finds little work
/// before it. Long pauses between long steps would give the same share of time, but every sync during a step
/// would wait.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DutyCycle {
    share: f64,
    work_started: Instant,
}

impl DutyCycle {
    /// A duty cycle for a cleaner that works `share` of its time. `share` is above 0 and at most 1.
    pub fn new(share: f64) -> DutyCycle {
        DutyCycle { share, work_started: Instant::now() }
    }

    /// Changes the share of time.
    pub fn set_share(&mut self, share: f64) {
        *self = DutyCycle::new(share);
    }

    /// Whether the cleaner works all the time.
    pub fn is_unlimited(&self) -> bool {
        self.share >= 1.0
    }

    /// Pauses if the share of time requires it. Call this after each piece of work.
    pub fn pause(&mut self) {
        if self.is_unlimited() {
            // The kernel may let a thread that only computes run for some milliseconds while other threads
            // wait. That is long for an append.
            std::thread::yield_now();
            return;
        }
        let worked = self.work_started.elapsed();
        if worked >= MIN_WORK {
            std::thread::sleep(pause_after(worked, self.share));
            self.work_started = Instant::now();
        }
    }
}

fn pause_after(worked: Duration, share: f64) -> Duration {
    worked.min(MAX_PAUSE).mul_f64(1.0 / share - 1.0).min(MAX_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rest_makes_the_work_its_share_of_the_time() {
        let ms = Duration::from_millis;
        assert_eq!(pause_after(ms(1), 0.5), ms(1));
        assert_eq!(pause_after(ms(1), 0.125), ms(7));
        assert_eq!(pause_after(ms(900), 0.5), MAX_PAUSE);
        assert_eq!(pause_after(ms(50), 0.125), MAX_PAUSE);
    }

    #[test]
    fn alone_it_does_not_rest() {
        let mut duty_cycle = DutyCycle::new(1.0);
        let began = Instant::now();
        duty_cycle.work_started = began - Duration::from_secs(60);
        duty_cycle.pause();
        assert!(began.elapsed() < Duration::from_secs(30));
    }
}
