//! [`Series`]: the counters of one operation in one protocol.

use super::outcome::{Kind, Outcome};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_runtime::observe::{Family, Histogram, Samples};
use thalweg_types::ErrorCode;
use tokio::time::Instant;

pub(crate) static REQUESTS: Family = Family::counter(
    "thalweg_requests_total",
    "Requests of clients with gRPC, HTTP and Kafka's protocol, and messages of their streams.",
    &["protocol", "operation"],
);
pub(crate) static ERRORS: Family = Family::counter(
    "thalweg_request_errors_total",
    "Requests that have failed as a whole or for an item, by Thalweg's error code. A series appears with its first error.",
    &["protocol", "operation", "code"],
);
pub(crate) static OUTCOMES: Family = Family::counter(
    "thalweg_request_outcomes_total",
    "Requests by kind (write, read, other) and outcome (ok, cancelled, retry, throttled, refused, denied, failed). All series exist from the start.",
    &["protocol", "kind", "outcome"],
);
pub(crate) static DURATION: Family = Family::histogram(
    "thalweg_request_duration_seconds",
    "How long requests took until their answer was ready, including waits for records and quotas.",
    &["protocol", "operation"],
);

/// The least time between two log lines about one error code of a series.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Series {
    pub(super) protocol: &'static str,
    pub(super) operation: &'static str,
    pub(super) kind: Kind,
    requests: AtomicU64,
    outcomes: [AtomicU64; Outcome::ALL.len()],
    durations: Histogram,
    /// By the name of the code.
    errors: Mutex<BTreeMap<&'static str, Errors>>,
}

#[derive(Debug, Default)]
struct Errors {
    total: u64,
    since_last_line: u64,
    last_line: Option<Instant>,
}

impl Series {
    pub(super) fn new(protocol: &'static str, operation: &'static str) -> Series {
        let kind = Kind::of(operation);
        let mut errors = BTreeMap::new();
        if kind == Kind::Write {
            // Dashboards then show 0 errors instead of no data.
            errors.insert(ErrorCode::Internal.as_str(), Errors::default());
        }
        Series {
            protocol,
            operation,
            kind,
            requests: AtomicU64::new(0),
            outcomes: Default::default(),
            durations: Histogram::default(),
            errors: Mutex::new(errors),
        }
    }

    pub(super) fn count_request(&self, duration: Option<Duration>) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        if let Some(duration) = duration {
            self.durations.record(duration);
        }
    }

    pub(super) fn count_outcome(&self, outcome: Outcome) {
        self.outcomes[outcome as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an error. If a log line is due, returns the number of errors that it stands for.
    pub(super) fn count_error(&self, code: ErrorCode) -> Option<u64> {
        let now = Instant::now();
        let mut all = self.errors.lock();
        let errors = all.entry(code.as_str()).or_default();
        errors.total += 1;
        errors.since_last_line += 1;
        if errors.last_line.is_some_and(|last| now < last + LOG_INTERVAL) {
            return None;
        }
        errors.last_line = Some(now);
        Some(std::mem::take(&mut errors.since_last_line))
    }

    fn report(&self, samples: &mut Samples<'_>) {
        let labels = [self.protocol, self.operation];
        let requests = self.requests.load(Ordering::Relaxed);
        if requests > 0 || self.operation == "Produce" {
            samples.count(&REQUESTS, &labels, requests);
            samples.histogram(&DURATION, &labels, self.durations.snapshot());
            for (code, errors) in self.errors.lock().iter() {
                samples.count(&ERRORS, &[self.protocol, self.operation, code], errors.total);
            }
        }
    }
}

/// Reports the series of Produce and of the operations that were used, and the sums of all outcomes.
pub(super) fn report<'a>(all: impl Iterator<Item = &'a Series>, samples: &mut Samples<'_>) {
    let mut sums = BTreeMap::<_, u64>::new();
    for series in all {
        series.report(samples);
        for outcome in Outcome::ALL {
            let sum = sums.entry([series.protocol, series.kind.label(), outcome.label()]).or_default();
            *sum += series.outcomes[outcome as usize].load(Ordering::Relaxed);
        }
    }
    for (labels, sum) in sums {
        samples.count(&OUTCOMES, &labels, sum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_code_gets_one_line_in_an_interval() {
        let series = Series::new("grpc", "Produce");
        assert_eq!(series.count_error(ErrorCode::UnknownTopic), Some(1));
        assert_eq!(series.count_error(ErrorCode::UnknownTopic), None);
        assert_eq!(series.count_error(ErrorCode::StorageError), Some(1));
        tokio::time::advance(LOG_INTERVAL).await;
        assert_eq!(series.count_error(ErrorCode::UnknownTopic), Some(2));
    }
}
