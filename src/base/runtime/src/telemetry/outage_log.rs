//! [`OutageLog`]: decides when to log that a collector is unreachable or reachable again, so that not every
//! attempt is logged.

use std::time::Duration;

use tokio::time::Instant;

use super::counts::Signal;

/// The shortest time between two warnings, so that an unstable collector does not fill the log.
const MIN_REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Whether a collector accepts telemetry, as far as known.
#[derive(Debug, Default)]
pub(super) struct OutageLog {
    /// The signals whose last export failed, one bit each. A single signal may fail for a long time.
    failing: u8,
    /// Whether the log says that the collector is unreachable, and does not say yet that it is reachable
    /// again.
    reported: bool,
    last_report: Option<Instant>,
}

impl OutageLog {
    /// Records a failed export. Returns whether to log it.
    pub(super) fn failed(&mut self, signal: Signal, now: Instant) -> bool {
        self.failing |= bit(signal);
        if self.reported
            || self.last_report.is_some_and(|last| now.saturating_duration_since(last) < MIN_REPORT_INTERVAL)
        {
            return false;
        }
        self.reported = true;
        self.last_report = Some(now);
        true
    }

    /// Records a successful export. Returns whether to log it.
    pub(super) fn succeeded(&mut self, signal: Signal) -> bool {
        self.failing &= !bit(signal);
        self.failing == 0 && std::mem::take(&mut self.reported)
    }
}

fn bit(signal: Signal) -> u8 {
    1 << signal as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_and_its_end_are_logged_once() {
        let mut log = OutageLog::default();
        let start = Instant::now();
        assert!(!log.succeeded(Signal::Logs));
        assert!(log.failed(Signal::Traces, start));
        for second in 0..1_000 {
            let now = start + Duration::from_secs(second);
            assert!(!log.failed(Signal::Traces, now) && !log.failed(Signal::Logs, now));
        }
        assert!(!log.succeeded(Signal::Traces), "the log still fails");
        assert!(!log.succeeded(Signal::Metrics));
        assert!(log.succeeded(Signal::Logs));
        assert!(!log.succeeded(Signal::Logs));
        assert!(log.failed(Signal::Logs, start + Duration::from_secs(1_000)), "another outage");
    }

    #[test]
    fn an_unstable_collector_is_logged_rarely() {
        let mut log = OutageLog::default();
        let start = Instant::now();
        let mut lines = 0;
        for second in 0..600 {
            lines += u32::from(log.failed(Signal::Traces, start + Duration::from_secs(second)));
            lines += u32::from(log.succeeded(Signal::Traces));
        }
        assert_eq!(lines, 20);
    }
}
