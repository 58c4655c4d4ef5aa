//! [`HeldJobs`]: the jobs that the application has got and has not settled. It does no I/O.

use super::settlements::{Finished, Locked};
use super::{Job, JobError, JobId, JobPosition};
use crate::proto::Outcome;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// The reason with which a job is released at its timeout.
pub(super) const TIMED_OUT: &str = "the job has timed out";
/// The reason with which a job is released whose lock the application has dropped.
const DROPPED: &str = "the worker has dropped the job without an outcome";

/// The application's outcome of a job. `None`: it has dropped the job.
pub(super) type Ended = Option<Result<(), JobError>>;

/// The state of a job's delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Held,
    Lost,
    TimedOut,
}

/// The timestamp, key and value of a record. A recreated topic has other records at the same positions.
type Content = (Option<i64>, Option<Bytes>, Option<Bytes>);

struct HeldJob {
    locked: Locked,
    content: Content,
    /// The job timeout, until it has passed.
    deadline: Option<Instant>,
    delivery: Delivery,
    /// Whether the job has lost the lock of an earlier delivery.
    has_taken_over: bool,
}

impl HeldJob {
    /// The outcome to send, if any.
    fn outcome(self, ended: Ended) -> Option<Finished> {
        let result = match (ended, self.delivery) {
            (Some(Ok(())), _) => Ok(()),
            (Some(Err(error)), _) if error.outcome == Outcome::Reject => Err(error),
            // The queue has counted this delivery as failed already.
            (_, Delivery::Lost) => return None,
            (_, Delivery::TimedOut) => Err(JobError::failed(TIMED_OUT)),
            (Some(Err(error)), Delivery::Held) => Err(error),
            // The application has cancelled the job because of its earlier delivery.
            (None, Delivery::Held) if self.has_taken_over => Err(JobError::not_begun()),
            (None, Delivery::Held) => Err(JobError::failed(DROPPED)),
        };
        Some((self.locked, result))
    }
}

/// A job counts until the application has ended it, even after its lock is lost.
#[derive(Default)]
pub(super) struct HeldJobs {
    jobs: BTreeMap<JobId, HeldJob>,
    last_id: u64,
    /// No job has an earlier deadline.
    next_deadline: Option<Instant>,
}

impl HeldJobs {
    pub(super) fn count(&self) -> usize {
        self.jobs.len()
    }

    /// The time at which to call [`time_out`](Self::time_out).
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// The locks to renew.
    pub(super) fn locks(&self) -> impl Iterator<Item = &Locked> {
        self.jobs.values().filter(|job| job.delivery == Delivery::Held).map(|job| &job.locked)
    }

    /// Adds a delivery, and returns the id of its new job. If a job still runs for an earlier delivery of the
    /// record, it takes this one over, unless it has timed out: it may hang, and would use up all deliveries.
    pub(super) fn add(&mut self, job: &Job, locked: Locked, deadline: Option<Instant>) -> Option<JobId> {
        self.next_deadline = self.next_deadline.into_iter().chain(deadline).min();
        let content = (job.record.timestamp_ms, job.record.key.clone(), job.record.value.clone());
        let added = HeldJob { locked, content, deadline, delivery: Delivery::Held, has_taken_over: false };
        if job.delivery_count > 1
            && let Some(earlier) = self.earlier_job(&added)
        {
            *earlier = HeldJob { has_taken_over: true, ..added };
            return None;
        }
        self.last_id += 1;
        let id = JobId(self.last_id);
        self.jobs.insert(id, added);
        Some(id)
    }

    fn earlier_job(&mut self, added: &HeldJob) -> Option<&mut HeldJob> {
        self.jobs
            .values_mut()
            .filter(|one| one.locked.at == added.locked.at && one.content == added.content)
            .filter(|one| one.delivery != Delivery::TimedOut)
            .max_by_key(|one| one.locked.lock_id)
    }

    /// Removes a job, and returns the outcome to send, if any.
    pub(super) fn end(&mut self, id: JobId, ended: Ended) -> Option<Finished> {
        self.jobs.remove(&id)?.outcome(ended)
    }

    /// Gives up the jobs whose deadline has passed, and returns them.
    pub(super) fn time_out(&mut self, now: Instant) -> Vec<(JobId, JobPosition)> {
        let overdue =
            self.give_up(Delivery::TimedOut, |job| job.deadline.is_some_and(|deadline| deadline <= now));
        for job in self.jobs.values_mut() {
            if job.delivery == Delivery::TimedOut {
                job.deadline = None;
            }
        }
        self.next_deadline = self.jobs.values().filter_map(|job| job.deadline).min();
        overdue
    }

    /// Notes that these locks are lost. Returns the jobs that still held them.
    pub(super) fn lose(&mut self, locks: &BTreeSet<Locked>) -> Vec<(JobId, JobPosition)> {
        self.give_up(Delivery::Lost, |job| job.delivery == Delivery::Held && locks.contains(&job.locked))
    }

    fn give_up(
        &mut self,
        delivery: Delivery,
        is_chosen: impl Fn(&HeldJob) -> bool,
    ) -> Vec<(JobId, JobPosition)> {
        let mut chosen = Vec::new();
        for (id, job) in &mut self.jobs {
            if is_chosen(job) {
                job.delivery = delivery;
                chosen.push((*id, job.locked.at.clone()));
            }
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use thalweg_types::{Offset, PartitionId};

    fn locked(offset: i64) -> Locked {
        let at = JobPosition { topic: "t".into(), partition: PartitionId(0), offset: Offset(offset) };
        Locked { lock_id: 1, at }
    }

    fn add(held: &mut HeldJobs, offset: i64, deadline: Option<Instant>) -> Option<JobId> {
        let job = Job {
            topic: "t".into(),
            partition: PartitionId(0),
            record: crate::proto::Record { offset, ..Default::default() },
            delivery_count: 2,
            is_last_delivery: false,
        };
        held.add(&job, locked(offset), deadline)
    }

    #[test]
    fn a_lost_job_sends_only_a_final_outcome() {
        let mut held = HeldJobs::default();
        for (result, is_sent) in
            [(Ok(()), true), (Err(JobError::reject("")), true), (Err(JobError::failed("")), false)]
        {
            let id = add(&mut held, 0, None).unwrap();
            let lost = BTreeSet::from([locked(0)]);
            assert_eq!(held.lose(&lost).len(), 1);
            assert_eq!(held.lose(&lost), []);
            assert_eq!((held.count(), held.locks().count()), (1, 0));
            assert_eq!(held.end(id, Some(result)).is_some(), is_sent);
        }
    }

    #[test]
    fn a_dropped_job_counts_as_failed() {
        let mut held = HeldJobs::default();
        let id = add(&mut held, 0, None).unwrap();
        assert_eq!(held.end(id, None).unwrap().1, Err(JobError::failed(DROPPED)));
    }

    #[test]
    fn a_running_job_takes_a_redelivery_over() {
        let mut held = HeldJobs::default();
        let id = add(&mut held, 0, None).unwrap();
        held.lose(&BTreeSet::from([locked(0)]));
        assert_eq!(add(&mut held, 0, None), None);
        assert_eq!((held.count(), held.locks().count()), (1, 1));
        assert_eq!(held.end(id, None).unwrap().1, Err(JobError::not_begun()));
    }

    #[test]
    fn the_redelivery_of_a_job_that_has_timed_out_is_a_new_job() {
        let mut held = HeldJobs::default();
        let deadline = Instant::now();
        add(&mut held, 0, Some(deadline));
        assert_eq!(held.time_out(deadline).len(), 1);
        assert!(add(&mut held, 0, None).is_some());
        assert_eq!((held.count(), held.locks().count()), (2, 1));
    }

    #[test]
    fn a_timeout_concerns_only_the_overdue_job() {
        let mut held = HeldJobs::default();
        let early = Instant::now();
        let late = early + Duration::from_secs(1);
        add(&mut held, 0, Some(late));
        let overdue = add(&mut held, 1, Some(early)).unwrap();
        assert_eq!(held.next_deadline(), Some(early));
        assert_eq!(held.time_out(early), [(overdue, locked(1).at)]);
        assert_eq!(held.end(overdue, None).unwrap().1, Err(JobError::failed(TIMED_OUT)));
        assert_eq!((held.count(), held.next_deadline()), (1, Some(late)));
    }
}
