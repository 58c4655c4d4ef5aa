//! Checks retries and redrives of dead jobs. A job is known by its value, because a redrive gives it a new
//! offset.
//!
//! - No job is delivered after its acceptance was answered.
//! - A job stays in its partition.
//! - After the last redrive, each job was accepted, and a reader of the topic gets no copy.

use super::anomaly::{Anomaly, Kind};
use super::history::{Partition, Value};
use std::collections::BTreeMap;

/// One delivery of a job. There is only one worker, so deliveries do not overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobRun {
    /// The partition of the record.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Whether the worker has accepted the job. Otherwise it has rejected it.
    pub is_accepted: bool,
    /// Whether the settlement was answered with success.
    pub is_acknowledged: bool,
}

/// The runs of each job that was written or delivered, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Redrives {
    /// The runs.
    pub jobs: BTreeMap<Value, Vec<JobRun>>,
    /// Whether the queue is idle, and a redrive has found nothing more.
    pub is_settled: bool,
    /// The jobs whose copies a reader of the topic has got.
    pub leaked: Vec<Value>,
}

impl Redrives {
    /// Returns all anomalies.
    pub fn check(&self) -> Vec<Anomaly> {
        let anomalies = self.jobs.iter().filter_map(|(value, runs)| {
            let kind = self.fault_of(runs)?;
            let detail = format!("redrives: {value:?} has run as {runs:?}");
            Some(Anomaly { kind, partition: Partition(u32::MAX), detail })
        });
        let leaks = self.leaked.iter().map(|value| Anomaly {
            kind: Kind::Duplicate,
            partition: Partition(u32::MAX),
            detail: format!("redrives: a reader has got a copy of {value:?}"),
        });
        anomalies.chain(leaks).collect()
    }

    fn fault_of(&self, runs: &[JobRun]) -> Option<Kind> {
        if runs.windows(2).any(|pair| pair[0].is_accepted && pair[0].is_acknowledged) {
            return Some(Kind::DeliveredAfterAcceptance);
        }
        if runs.windows(2).any(|pair| pair[0].partition != pair[1].partition) {
            return Some(Kind::OutOfKeyOrder);
        }
        let is_lost = self.is_settled && !runs.iter().any(|run| run.is_accepted);
        is_lost.then_some(Kind::Undelivered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_is_checked() {
        let settled = Redrives { is_settled: true, ..Redrives::default() };
        let rejected = JobRun { partition: 0, offset: 0, is_accepted: false, is_acknowledged: true };
        let accepted = JobRun { offset: 1, is_accepted: true, ..rejected };
        assert_eq!(
            settled.fault_of(&[rejected, JobRun { is_acknowledged: false, ..accepted }, accepted]),
            None
        );
        assert_eq!(settled.fault_of(&[accepted, rejected]), Some(Kind::DeliveredAfterAcceptance));
        assert_eq!(
            settled.fault_of(&[JobRun { partition: 1, ..rejected }, accepted]),
            Some(Kind::OutOfKeyOrder)
        );
        assert_eq!(settled.fault_of(&[rejected]), Some(Kind::Undelivered));
    }
}
