//! Runs a handler for each job of a [`WorkerSession`].

use super::{Job, JobError, JobId, JobLock, Worker, WorkerEvent, WorkerSession};
use crate::ClientError;
use futures_util::FutureExt;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};

/// The tasks of handlers.
pub(super) type Tasks = JoinSet<Result<(), JobError>>;
/// The result of a task, or its panic or cancellation.
type Ended = Result<(Id, Result<(), JobError>), JoinError>;

/// Starts the application's handler for a job, as one of the tasks.
pub(super) trait Spawn: FnMut(&mut Tasks, Job) -> AbortHandle {}

impl<F: FnMut(&mut Tasks, Job) -> AbortHandle> Spawn for F {}

/// A job keeps its lock until its task has ended, even if the task is cancelled.
#[derive(Default)]
struct Handlers {
    tasks: Tasks,
    locks: HashMap<Id, JobLock>,
    running: HashMap<JobId, AbortHandle>,
}

/// Runs the worker until it has stopped.
pub(super) async fn run(
    worker: &Worker,
    stop: impl Future<Output = ()>,
    mut spawn: impl Spawn,
) -> Result<(), ClientError> {
    let (session, serve) = WorkerSession::open(worker.clone())?;
    // The worker's loop runs in the caller's task, so that it does not queue behind the handlers.
    let mut serve = serve.boxed().fuse();
    let mut stop = pin!(stop.fuse());
    let mut handlers = Handlers::default();
    loop {
        tokio::select! {
            biased;
            () = &mut stop => session.stop(),
            // First, so that the loop does not time out a job that has ended.
            Some(ended) = handlers.tasks.join_next_with_id() => handlers.settle_ended(ended),
            () = &mut serve => {}
            events = session.next() => {
                let Some(events) = events? else { return Ok(()) };
                for event in events {
                    match event {
                        WorkerEvent::Job(job, lock) => handlers.start(&mut spawn, job, lock),
                        WorkerEvent::LockLost(_) if !worker.config.cancel_lost_jobs => {}
                        WorkerEvent::LockLost(id) | WorkerEvent::TimedOut(id) => handlers.cancel(id),
                    }
                }
            }
        }
    }
}

impl Handlers {
    fn start(&mut self, spawn: &mut impl Spawn, job: Job, lock: JobLock) {
        // A handler can also panic before it returns its future.
        let task = catch_unwind(AssertUnwindSafe(|| spawn(&mut self.tasks, job)))
            .unwrap_or_else(|panic| self.tasks.spawn(async move { resume_unwind(panic) }));
        self.running.insert(lock.id(), task.clone());
        self.locks.insert(task.id(), lock);
    }

    fn cancel(&self, id: JobId) {
        if let Some(task) = self.running.get(&id) {
            task.abort();
        }
    }

    /// Settles the job of this task, and those of all others that have ended.
    fn settle_ended(&mut self, first: Ended) {
        let others = std::iter::from_fn(|| self.tasks.try_join_next_with_id());
        for ended in std::iter::once(first).chain(others) {
            let task = ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
            let Some(lock) = self.locks.remove(&task) else { continue };
            self.running.remove(&lock.id());
            match ended {
                Ok((_, result)) => lock.settle(result),
                Err(error) if error.is_cancelled() => drop(lock),
                Err(panic) => lock.settle(Err(JobError::failed(panic))),
            }
        }
    }
}
