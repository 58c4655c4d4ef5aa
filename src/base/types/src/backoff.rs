//! Exponential backoff: the pauses between retries double up to a limit. Jitter keeps many processes from
//! retrying at the same time.

use std::time::Duration;

/// How much shorter than the doubled pause a pause can be, as a share of the doubled pause.
const JITTER: f64 = 0.2;

/// The pauses of one sequence of retries.
///
/// ```
/// use std::time::Duration;
/// use thalweg_types::backoff::Backoff;
///
/// let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// // Pass a random number from 0 to 1, or a fixed one in tests.
/// assert_eq!(backoff.next_pause(0.0), Duration::from_millis(50));
/// assert_eq!(backoff.next_pause(0.0), Duration::from_millis(100));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    attempt: u32,
}

impl Backoff {
    /// Starts with pauses of at most `first`. No pause is longer than `max`.
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, attempt: 0 }
    }

    /// The next pause: 80 to 100 % of `first * 2^n`, or of `max` if that is shorter. `random` is from 0 to 1.
    pub fn next_pause(&mut self, random: f64) -> Duration {
        let pause = doubled(self.first, self.max, self.attempt);
        self.attempt = self.attempt.saturating_add(1);
        pause.mul_f64(1.0 - JITTER * random)
    }

    /// Whether nothing has failed since the last reset.
    pub fn is_fresh(&self) -> bool {
        self.attempt == 0
    }

    /// Starts again with the shortest pause.
    pub fn reset(&mut self) {
        self.attempt = 0;
    }

    /// The next pauses are the longest ones, until a reset.
    pub fn skip_to_max(&mut self) {
        self.attempt = u32::MAX;
    }
}

/// The pause before a retry, without jitter: `first * 2^attempt`, at most `max`. `attempt` counts the retries
/// from 0.
pub fn doubled(first: Duration, max: Duration, attempt: u32) -> Duration {
    first.saturating_mul(1u32.checked_shl(attempt).unwrap_or(u32::MAX)).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Duration = Duration::from_millis(20);
    const MAX: Duration = Duration::from_secs(1);

    #[test]
    fn the_pause_doubles_up_to_its_limit() {
        let at = |attempt| doubled(FIRST, MAX, attempt).as_millis();
        assert_eq!(
            [at(0), at(1), at(5), at(6), at(31), at(32), at(u32::MAX)],
            [20, 40, 640, 1000, 1000, 1000, 1000]
        );
    }

    #[test]
    fn jitter_shortens_each_pause_and_a_reset_starts_again() {
        let (mut long, mut short) = (Backoff::new(FIRST, MAX), Backoff::new(FIRST, MAX));
        for attempt in 0..40 {
            let pause = doubled(FIRST, MAX, attempt);
            assert_eq!((long.next_pause(0.0), short.next_pause(1.0)), (pause, pause.mul_f64(0.8)));
        }
        long.reset();
        assert!(long.is_fresh());
        assert_eq!(long.next_pause(0.0), FIRST);
        long.skip_to_max();
        assert_eq!([long.next_pause(0.0), long.next_pause(0.0)], [MAX, MAX]);
    }
}
