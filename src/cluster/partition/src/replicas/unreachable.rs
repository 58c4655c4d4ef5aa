//! The brokers from which this broker cannot copy records, because it does not reach them. Each heartbeat
//! reports them to the controllers, which then choose leaders that can be reached.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_types::BrokerId;
use tokio::time::Instant;

/// How long a broker must be unreachable before it is reported. A broker that restarts is back or fenced
/// before that.
const REPORTED_AFTER: Duration = Duration::from_secs(2);

/// The brokers that could not be reached at the last attempt, each with the time of the first failure.
#[derive(Debug, Default)]
pub struct Unreachable {
    since: Mutex<BTreeMap<BrokerId, Instant>>,
}

impl Unreachable {
    /// That broker could not be connected to, or did not answer.
    pub fn failed(&self, id: BrokerId, now: Instant) {
        self.since.lock().entry(id).or_insert(now);
    }

    /// That broker was reached, or has left the cluster.
    pub fn forget(&self, id: BrokerId) {
        self.since.lock().remove(&id);
    }

    /// Whether that broker could not be reached at the last attempt.
    pub fn contains(&self, id: BrokerId) -> bool {
        self.since.lock().contains_key(&id)
    }

    /// The brokers that have been unreachable for long enough to be reported.
    pub fn lasting(&self, now: Instant) -> Vec<BrokerId> {
        let lasts = |since: &Instant| now.saturating_duration_since(*since) >= REPORTED_AFTER;
        self.since.lock().iter().filter(|(_, since)| lasts(since)).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_reported_after_a_while_and_until_it_is_reached() {
        let (unreachable, start) = (Unreachable::default(), Instant::now());
        unreachable.failed(BrokerId(2), start);
        assert!(unreachable.contains(BrokerId(2)) && unreachable.lasting(start).is_empty());
        // Another failure keeps the time of the first one.
        unreachable.failed(BrokerId(2), start + REPORTED_AFTER / 2);
        unreachable.failed(BrokerId(3), start + REPORTED_AFTER / 2);
        assert_eq!(unreachable.lasting(start + REPORTED_AFTER), [BrokerId(2)]);
        unreachable.forget(BrokerId(2));
        assert_eq!(unreachable.lasting(start + 2 * REPORTED_AFTER), [BrokerId(3)]);
    }
}
