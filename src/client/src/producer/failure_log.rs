//! [`FailureLog`]: logs the records that fail while nothing waits for them.

use super::error::DeliveryError;
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use thalweg_types::TopicName;

const INTERVAL: Duration = Duration::from_secs(5);

/// Writes one line in five seconds for all producers of a client.
#[derive(Debug, Default)]
pub(crate) struct FailureLog(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last_line: Option<Instant>,
    /// The number of records that have failed since, with the topic and the error of the last one.
    failed: Option<(u64, TopicName, DeliveryError)>,
}

impl FailureLog {
    /// Notes failed records.
    pub(super) fn add(&self, topic: &TopicName, records: u32, error: &DeliveryError) {
        let mut state = self.0.lock();
        let earlier = state.failed.as_ref().map_or(0, |(count, ..)| *count);
        state.failed = Some((earlier + u64::from(records), topic.clone(), error.clone()));
        if state.last_line.is_none_or(|at| at.elapsed() >= INTERVAL) {
            state.last_line = Some(Instant::now());
            drop(state);
            self.flush();
        }
    }

    /// Logs the failures since the last line.
    pub(super) fn flush(&self) {
        let failed = self.0.lock().failed.take();
        if let Some((records, topic, error)) = failed {
            tracing::warn!(records, %topic, %error, "records were not written");
        }
    }
}
