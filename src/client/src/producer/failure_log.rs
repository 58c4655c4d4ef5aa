//! Logs the records that fail while nothing waits for them, with one line in five seconds for the whole process.

use super::error::DeliveryError;
use parking_lot::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use thalweg_types::TopicName;

const INTERVAL: Duration = Duration::from_secs(5);

struct State {
    last_line: Option<Instant>,
    /// The number of records that have failed since, with the topic and the error of the last one.
    failed: Option<(u64, TopicName, DeliveryError)>,
}

fn state() -> MutexGuard<'static, State> {
    static STATE: Mutex<State> = Mutex::new(State { last_line: None, failed: None });
    STATE.lock()
}

/// Notes failed records.
pub(super) fn add(topic: &TopicName, records: u32, error: &DeliveryError) {
    let mut state = state();
    let earlier = state.failed.as_ref().map_or(0, |(count, ..)| *count);
    state.failed = Some((earlier + u64::from(records), topic.clone(), error.clone()));
    if state.last_line.is_none_or(|at| at.elapsed() >= INTERVAL) {
        state.last_line = Some(Instant::now());
        drop(state);
        flush();
    }
}

/// Logs the failures since the last line.
pub(super) fn flush() {
    let failed = state().failed.take();
    if let Some((records, topic, error)) = failed {
        tracing::warn!(records, %topic, %error, "records were not written");
    }
}
