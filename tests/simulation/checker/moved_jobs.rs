//! Checks the delayed jobs of a queue that moves to a standby.

use super::anomaly::{Anomaly, Kind};
use super::history::Value;
use super::side::NO_PARTITION;
use std::collections::{BTreeMap, BTreeSet};

/// What the source's clients know about a job.
#[derive(Debug, Clone, Copy, Default)]
pub struct SourceJob {
    /// Whether its write was acknowledged, and no cancellation may have had an effect.
    pub must_exist: bool,
    /// Whether its cancellation was acknowledged.
    pub is_cancelled: bool,
    /// Whether it is due long after the run.
    pub is_far: bool,
    /// Whether a worker has sent its acceptance or rejection.
    pub may_be_settled: bool,
    /// Whether that was acknowledged.
    pub is_settled: bool,
    /// Whether the last one that was sent was a rejection.
    pub is_rejected: bool,
}

/// The ledger of the jobs.
#[derive(Debug, Clone, Default)]
pub struct MovedJobs {
    /// All jobs that were sent to the source.
    pub jobs: BTreeMap<Value, SourceJob>,
    /// The records of the standby's topic at the end.
    pub in_topic: Vec<Value>,
    /// The records that wait at the standby then.
    pub waiting: Vec<Value>,
    /// The records that the failback has set aside.
    pub set_aside: BTreeSet<Value>,
    /// The jobs that the standby's queue has delivered.
    pub run: BTreeSet<Value>,
    /// The jobs that it has delivered after its dead jobs were retried.
    pub retried: BTreeSet<Value>,
    /// Whether all of this was read.
    pub is_complete: bool,
}

impl MovedJobs {
    /// Returns all anomalies. A forced failover may repeat work, and may leave the newest jobs at the source.
    pub fn check(&self, is_forced: bool) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for (value, job) in self.jobs.iter().filter(|_| self.is_complete) {
            let copies = self.in_topic.iter().chain(&self.waiting).filter(|other| *other == value).count();
            let has_run = self.run.contains(value) || self.retried.contains(value);
            let is_lost = job.must_exist && copies == 0;
            let is_dead = job.is_settled && job.is_rejected;
            let kind = if self.in_topic.contains(value) && !job.may_be_settled && !has_run {
                Kind::Undelivered
            } else if is_lost && (!is_forced || (job.is_far && !self.set_aside.contains(value))) {
                Kind::LostDelayed
            } else if copies > 1 && (!is_forced || job.is_far) {
                Kind::DoubledDelayed
            } else if is_forced {
                continue;
            } else if job.is_cancelled && copies > 0 {
                Kind::DeliveredAfterCancellation
            } else if job.is_settled && (self.run.contains(value) || (!is_dead && has_run)) {
                Kind::DeliveredAfterAcceptance
            } else if is_dead && !self.retried.contains(value) {
                Kind::Undelivered
            } else {
                continue;
            };
            let detail = format!("the moved job {} is there {copies} times: {job:?}", value.0);
            found.push(Anomaly { kind, partition: NO_PARTITION, detail });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wrong_fate_of_a_job_is_an_anomaly() {
        let value = Value(1);
        let kinds = |job: SourceJob, copies: usize, has_run: bool, is_forced: bool| {
            let ledger = MovedJobs {
                jobs: [(value, job)].into(),
                in_topic: vec![value; copies],
                run: BTreeSet::from_iter(has_run.then_some(value)),
                is_complete: true,
                ..MovedJobs::default()
            };
            Vec::from_iter(ledger.check(is_forced).iter().map(|anomaly| anomaly.kind))
        };
        let written = SourceJob { must_exist: true, ..SourceJob::default() };
        let accepted = SourceJob { may_be_settled: true, is_settled: true, ..written };
        assert_eq!(kinds(written, 1, true, false), []);
        assert_eq!(kinds(written, 1, false, true), [Kind::Undelivered]);
        assert_eq!(kinds(written, 0, false, false), [Kind::LostDelayed]);
        assert_eq!(kinds(written, 0, false, true), []);
        assert_eq!(kinds(SourceJob { is_far: true, ..written }, 0, false, true), [Kind::LostDelayed]);
        assert_eq!(kinds(written, 2, true, false), [Kind::DoubledDelayed]);
        assert_eq!(kinds(accepted, 1, true, false), [Kind::DeliveredAfterAcceptance]);
        assert_eq!(kinds(accepted, 1, true, true), []);
        assert_eq!(kinds(SourceJob { is_rejected: true, ..accepted }, 1, false, false), [Kind::Undelivered]);
        let cancelled = SourceJob { is_cancelled: true, ..SourceJob::default() };
        assert_eq!(kinds(cancelled, 1, true, false), [Kind::DeliveredAfterCancellation]);
    }
}
