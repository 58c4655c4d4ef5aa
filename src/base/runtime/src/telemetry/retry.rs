//! Whether and when to retry a failed export, as the OTLP specification requires.

use std::time::Duration;

use tonic::{Code, Status};
use tonic_types::StatusExt;

/// The pause before the first retry. Each further pause is twice as long.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// The longest delay that a collector can request.
const LONGEST_DELAY: Duration = Duration::from_secs(300);
/// The range of the random part of a pause, as a share of the pause.
const JITTER: f64 = 0.4;

/// Whether to retry after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    /// No: the same request would fail again.
    Never,
    /// Yes: a retry may succeed.
    Soon,
    /// Yes, but only after this delay, because the collector is overloaded.
    After(Duration),
}

impl Retry {
    /// Reads the answer from a status.
    pub(super) fn of(status: &Status) -> Retry {
        use Code::{
            Aborted, Cancelled, DataLoss, DeadlineExceeded, OutOfRange, ResourceExhausted, Unavailable,
        };
        let delay = status.get_details_retry_info().and_then(|info| info.retry_delay);
        let delay = delay.filter(|delay| !delay.is_zero()).map(|delay| delay.min(LONGEST_DELAY));
        match (status.code(), delay) {
            // Without a delay, this code means that the request exceeds a limit.
            (ResourceExhausted, None) => Retry::Never,
            (
                Aborted | Cancelled | DataLoss | DeadlineExceeded | OutOfRange | ResourceExhausted
                | Unavailable,
                Some(delay),
            ) => Retry::After(delay),
            (Aborted | Cancelled | DataLoss | DeadlineExceeded | OutOfRange | Unavailable, None) => {
                Retry::Soon
            }
            // Only errors of the transport have a source.
            _ if std::error::Error::source(status).is_some() => Retry::Soon,
            _ => Retry::Never,
        }
    }
}

/// The pauses between the attempts of one request. They have jitter, so that many processes do not retry at
/// the same time.
#[derive(Debug)]
pub(super) struct OtlpBackoff {
    next: Duration,
}

impl OtlpBackoff {
    pub(super) fn new() -> OtlpBackoff {
        OtlpBackoff { next: FIRST_PAUSE }
    }

    /// The pause after a failure. `None` means no retry. `random` is between 0 and 1.
    pub(super) fn after(&mut self, failure: Retry, random: f64) -> Option<Duration> {
        match failure {
            Retry::Never => None,
            Retry::After(delay) => Some(delay.mul_f64(1.0 + JITTER * random)),
            Retry::Soon => {
                let pause = self.next.mul_f64(1.0 - JITTER / 2.0 + JITTER * random);
                self.next = (self.next * 2).min(LONGEST_PAUSE);
                Some(pause)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn throttled(code: Code, delay: Option<Duration>) -> Status {
        Status::with_error_details(code, "too much", ErrorDetails::with_retry_info(delay))
    }

    #[test]
    fn a_requested_delay_is_respected() {
        for code in [Code::ResourceExhausted, Code::Unavailable] {
            assert_eq!(Retry::of(&throttled(code, Some(7 * SECOND))), Retry::After(7 * SECOND));
            assert_eq!(Retry::of(&throttled(code, Some(SECOND * 86_400))), Retry::After(LONGEST_DELAY));
        }
        assert_eq!(Retry::of(&throttled(Code::InvalidArgument, Some(SECOND))), Retry::Never);
        let mut backoff = OtlpBackoff::new();
        for random in [0.0, 0.5, 1.0] {
            let pause = backoff.after(Retry::After(10 * SECOND), random).unwrap();
            assert!(pause >= 10 * SECOND && pause <= 14 * SECOND, "{pause:?}");
        }
    }

    #[test]
    fn without_a_delay_the_code_decides() {
        assert_eq!(Retry::of(&Status::resource_exhausted("larger than 4 MiB")), Retry::Never);
        assert_eq!(Retry::of(&throttled(Code::ResourceExhausted, None)), Retry::Never);
        assert_eq!(Retry::of(&throttled(Code::Unavailable, Some(Duration::ZERO))), Retry::Soon);
        assert_eq!(Retry::of(&Status::unavailable("away")), Retry::Soon);
        assert_eq!(Retry::of(&Status::invalid_argument("what?")), Retry::Never);
    }

    #[test]
    fn pauses_double_and_have_jitter() {
        let (mut short, mut long) = (OtlpBackoff::new(), OtlpBackoff::new());
        for doubled in [1, 2, 4, 8, 16, 30, 30] {
            let [short, long] = [(&mut short, 0.0), (&mut long, 1.0)]
                .map(|(backoff, random)| backoff.after(Retry::Soon, random));
            assert_eq!(short, Some(SECOND.mul_f64(0.8 * f64::from(doubled))));
            assert_eq!(long, Some(SECOND.mul_f64(1.2 * f64::from(doubled))));
        }
        assert_eq!(short.after(Retry::Never, 0.5), None);
    }
}
