//! [`Handlers`]: the tasks of a worker's running jobs.

use super::settlements::{Finished, Locked};
use super::{Job, JobError, JobPosition};
use crate::proto::Outcome;
use bytes::Bytes;
use std::collections::{BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::Instant;

/// The reason with which a job is released at its timeout.
pub(super) const TIMED_OUT: &str = "the job has timed out";

/// The tasks of handlers.
pub(super) type Tasks = JoinSet<Result<(), JobError>>;
/// The result of a task, or its panic or cancellation.
pub(super) type Ended = Result<(Id, Result<(), JobError>), JoinError>;

/// Starts the application's handler for a job, as one of the tasks.
pub(super) trait Spawn: FnMut(&mut Tasks, Job) -> AbortHandle {}

impl<F: FnMut(&mut Tasks, Job) -> AbortHandle> Spawn for F {}

/// The state of a running job's delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Held,
    Lost,
    TimedOut,
}

/// The timestamp, key and value of a record. A recreated topic has other records at the same positions.
type Content = (Option<i64>, Option<Bytes>, Option<Bytes>);

struct Running {
    locked: Locked,
    content: Content,
    task: AbortHandle,
    /// The job timeout, until it has passed.
    deadline: Option<Instant>,
    delivery: Delivery,
}

impl Running {
    /// The outcome to send when the task has ended, if any.
    fn outcome(self, ended: Ended) -> Option<Finished> {
        let result = match (ended, self.delivery) {
            (Ok((_, Ok(()))), _) => Ok(()),
            (Ok((_, Err(error))), _) if error.outcome == Outcome::Reject => Err(error),
            // The queue has counted this delivery as failed already.
            (_, Delivery::Lost) => return None,
            (_, Delivery::TimedOut) => Err(JobError::failed(TIMED_OUT)),
            (Ok((_, Err(error))), Delivery::Held) => Err(error),
            // The task was cancelled just before it took this delivery over.
            (Err(error), Delivery::Held) if error.is_cancelled() => Err(JobError::not_begun()),
            (Err(panic), Delivery::Held) => Err(JobError::failed(panic)),
        };
        Some((self.locked, result))
    }
}

/// A job counts as running until its task has ended, even if it is cancelled.
#[derive(Default)]
pub(super) struct Handlers {
    tasks: Tasks,
    running: HashMap<Id, Running>,
    /// No running job has an earlier deadline.
    next_deadline: Option<Instant>,
}

impl Handlers {
    pub(super) fn count(&self) -> usize {
        self.running.len()
    }

    /// The time at which to call [`time_out`](Self::time_out).
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// The locks to renew, in no order.
    pub(super) fn held(&self) -> impl Iterator<Item = &Locked> {
        self.running.values().filter(|job| job.delivery == Delivery::Held).map(|job| &job.locked)
    }

    /// Starts a handler. If one still runs for an earlier delivery of the record, it takes this one over,
    /// unless it has timed out: it may hang, and would use up all deliveries.
    pub(super) fn start(
        &mut self,
        spawn: &mut impl Spawn,
        job: Job,
        locked: Locked,
        deadline: Option<Instant>,
    ) {
        self.next_deadline = self.next_deadline.into_iter().chain(deadline).min();
        let content = (job.record.timestamp_ms, job.record.key.clone(), job.record.value.clone());
        let is_same = |one: &&Running| one.locked.at == locked.at && one.content == content;
        let is_in_time = |one: &&Running| one.delivery != Delivery::TimedOut;
        let earlier = if job.delivery_count > 1 {
            self.running.values().filter(is_same).filter(is_in_time).max_by_key(|one| one.locked.lock_id)
        } else {
            None
        };
        let task = match earlier {
            Some(earlier) => earlier.task.clone(),
            // A handler can also panic before it returns its future.
            None => catch_unwind(AssertUnwindSafe(|| spawn(&mut self.tasks, job)))
                .unwrap_or_else(|panic| self.tasks.spawn(async move { resume_unwind(panic) })),
        };
        self.running.insert(task.id(), Running { locked, content, task, deadline, delivery: Delivery::Held });
    }

    /// Waits until a task ends. `None` if there is no task. Cancel safe.
    pub(super) async fn next_ended(&mut self) -> Option<Ended> {
        self.tasks.join_next_with_id().await
    }

    /// The outcomes to send for this task, and for all others that have ended.
    pub(super) fn outcomes(&mut self, first: Ended) -> Vec<Finished> {
        let others = std::iter::from_fn(|| self.tasks.try_join_next_with_id());
        let outcome = |ended: Ended| {
            let id = ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
            self.running.remove(&id)?.outcome(ended)
        };
        std::iter::once(first).chain(others).filter_map(outcome).collect()
    }

    /// Cancels the jobs whose deadline has passed, and returns them.
    pub(super) fn time_out(&mut self, now: Instant) -> Vec<JobPosition> {
        let overdue = self.give_up(Delivery::TimedOut, true, |job| {
            job.deadline.take_if(|deadline| *deadline <= now).is_some()
        });
        self.next_deadline = self.running.values().filter_map(|job| job.deadline).min();
        overdue
    }

    /// Notes that these locks are lost. Returns the jobs that still held them.
    pub(super) fn lose(&mut self, locks: &BTreeSet<Locked>, cancels: bool) -> Vec<JobPosition> {
        self.give_up(Delivery::Lost, cancels, |job| {
            job.delivery == Delivery::Held && locks.contains(&job.locked)
        })
    }

    fn give_up(
        &mut self,
        delivery: Delivery,
        cancels: bool,
        mut is_chosen: impl FnMut(&mut Running) -> bool,
    ) -> Vec<JobPosition> {
        let mut chosen =
            Vec::from_iter(self.running.values_mut().filter_map(|job| is_chosen(job).then_some(job)));
        // The order of a hash map would make the simulation nondeterministic.
        chosen.sort_unstable_by(|one, other| one.locked.cmp(&other.locked));
        for job in &mut chosen {
            job.delivery = delivery;
            if cancels {
                job.task.abort();
            }
        }
        chosen.iter().map(|job| job.locked.at.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};
    use std::time::Duration;
    use thalweg_types::{Offset, PartitionId};

    fn start(
        handlers: &mut Handlers,
        offset: i64,
        deadline: Option<Instant>,
        mut spawn: impl Spawn,
    ) -> Locked {
        let job = Job {
            topic: "t".into(),
            partition: PartitionId(0),
            record: crate::proto::Record { offset, ..Default::default() },
            delivery_count: 2,
            is_last_delivery: false,
        };
        let locked = Locked { lock_id: 1, at: job.position() };
        handlers.start(&mut spawn, job, locked.clone(), deadline);
        locked
    }

    #[tokio::test]
    async fn a_lost_job_sends_only_a_final_outcome() {
        let mut handlers = Handlers::default();
        for (result, is_sent) in
            [(Ok(()), true), (Err(JobError::reject("")), true), (Err(JobError::failed("")), false)]
        {
            let spawn = |tasks: &mut Tasks, _| tasks.spawn(ready(result.clone()));
            let lost = BTreeSet::from([start(&mut handlers, 0, None, spawn)]);
            assert_eq!(handlers.lose(&lost, false).len(), 1);
            assert_eq!(handlers.lose(&lost, false), []);
            assert_eq!((handlers.count(), handlers.held().count()), (1, 0));
            let ended = handlers.next_ended().await.unwrap();
            assert_eq!(handlers.outcomes(ended).len(), usize::from(is_sent));
        }
    }

    #[tokio::test]
    async fn a_running_handler_takes_a_redelivery_over() {
        let mut handlers = Handlers::default();
        let spawn = |tasks: &mut Tasks, _| tasks.spawn(pending());
        let lost = BTreeSet::from([start(&mut handlers, 0, None, spawn)]);
        for cancels in [false, true] {
            handlers.lose(&lost, cancels);
            start(&mut handlers, 0, None, spawn);
            assert_eq!((handlers.tasks.len(), handlers.held().count()), (1, 1));
        }
        let ended = handlers.next_ended().await.unwrap();
        assert_eq!(handlers.outcomes(ended)[0].1, Err(JobError::not_begun()));
    }

    #[tokio::test]
    async fn the_redelivery_of_a_job_that_has_timed_out_gets_a_new_handler() {
        let mut handlers = Handlers::default();
        let spawn = |tasks: &mut Tasks, _| tasks.spawn(pending());
        let deadline = Instant::now();
        start(&mut handlers, 0, Some(deadline), spawn);
        assert_eq!(handlers.time_out(deadline).len(), 1);
        start(&mut handlers, 0, None, spawn);
        assert_eq!((handlers.tasks.len(), handlers.held().count()), (2, 1));
    }

    #[tokio::test]
    async fn a_timeout_cancels_only_the_overdue_job() {
        let mut handlers = Handlers::default();
        let early = Instant::now();
        let late = early + Duration::from_secs(1);
        for (offset, deadline) in [(0, late), (1, early)] {
            start(&mut handlers, offset, Some(deadline), |tasks: &mut Tasks, _| tasks.spawn(pending()));
        }
        assert_eq!(handlers.next_deadline(), Some(early));
        assert_eq!(Vec::from_iter(handlers.time_out(early).iter().map(|job| job.offset)), [Offset(1)]);
        let ended = handlers.next_ended().await.unwrap();
        assert_eq!(handlers.outcomes(ended)[0].1, Err(JobError::failed(TIMED_OUT)));
        assert_eq!((handlers.count(), handlers.next_deadline()), (1, Some(late)));
    }
}
