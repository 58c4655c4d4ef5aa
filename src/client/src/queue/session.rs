//! [`WorkerSession`]: a worker from which the application takes the jobs itself.

use super::held::Ended;
use super::{Job, JobError, Worker, run};
use crate::ClientError;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Mutex, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};

/// A running worker that calls no handler. It renews the locks and sends the settlements. Made by
/// [`Worker::start`].
///
/// Cloning is cheap, and any thread may use a clone. If the last one is dropped, the worker ends at once, and its
/// records are delivered again when their locks have expired.
///
/// ```no_run
/// use thalweg_client::{Client, WorkerConfig, WorkerEvent};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let session = client.worker(WorkerConfig::new("mailers", ["mails"])).start()?;
/// while let Some(events) = session.next().await? {
///     for event in events {
///         if let WorkerEvent::Job(job, lock) = event {
///             println!("{:?}", job.record.value);
///             lock.settle(Ok(()));
///         }
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct WorkerSession {
    inner: Arc<Inner>,
}

struct Inner {
    /// The concurrency bounds the jobs, and each delivery has at most two further events.
    events: Mutex<mpsc::UnboundedReceiver<WorkerEvent>>,
    stop: CancellationToken,
    /// The result of the worker's loop. It is set before `events` is closed.
    outcome: Arc<OnceLock<Result<(), ClientError>>>,
    _ends_loop: DropGuard,
}

/// An event of a [`WorkerSession`].
#[derive(Debug)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "almost all events are jobs")]
pub enum WorkerEvent {
    /// A new job. It counts towards the concurrency until its lock is settled or dropped.
    Job(Job, JobLock),
    /// The job has lost its lock, and may run at another worker. Its success still counts, unless another worker
    /// has the record. If this worker gets the record again, the job continues under the new lock.
    LockLost(JobId),
    /// The job has reached the queue's job timeout. Cancel it, and drop its lock.
    TimedOut(JobId),
}

/// The id of a job within its [`WorkerSession`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId(pub(super) u64);

/// The lock of a job, which the worker renews until the job is settled. Dropping it counts as
/// [`JobError::failed`], except after [`WorkerEvent::LockLost`]: the queue has counted that delivery already. If the
/// job has continued under a new lock since, dropping gives the record back without a further failure.
#[derive(Debug)]
#[must_use = "a lock that is dropped counts as a failed job"]
pub struct JobLock {
    id: JobId,
    outcome: Ended,
    outcomes: mpsc::UnboundedSender<(JobId, Ended)>,
}

/// The ends of a session's channels that the worker's loop has.
pub(super) struct Application {
    events: mpsc::UnboundedSender<WorkerEvent>,
    /// At most one for each job.
    pub(super) outcomes: mpsc::UnboundedReceiver<(JobId, Ended)>,
    outcomes_sender: mpsc::UnboundedSender<(JobId, Ended)>,
    pub(super) stop: CancellationToken,
}

impl WorkerSession {
    /// Returns a session, and the loop that serves it.
    pub(super) fn open(
        worker: Worker,
    ) -> Result<(WorkerSession, impl Future<Output = ()> + Send + 'static), ClientError> {
        worker.config.check()?;
        let (events_sender, events) = mpsc::unbounded_channel();
        let (outcomes_sender, outcomes) = mpsc::unbounded_channel();
        let dropped = CancellationToken::new();
        let inner = Inner {
            events: Mutex::new(events),
            stop: CancellationToken::new(),
            outcome: Arc::default(),
            _ends_loop: dropped.clone().drop_guard(),
        };
        let mut application =
            Application { events: events_sender, outcomes, outcomes_sender, stop: inner.stop.clone() };
        let outcome = Arc::clone(&inner.outcome);
        let serve = async move {
            if let Some(result) = dropped.run_until_cancelled(run::run(&worker, &mut application)).await {
                outcome.get_or_init(|| result);
            }
        };
        Ok((WorkerSession { inner: Arc::new(inner) }, serve))
    }

    /// Waits for events, and returns all that have arrived. Cancel safe.
    ///
    /// Returns `None` when the worker has stopped, and the queue has the outcomes of all its jobs. The worker
    /// connects again after errors that may pass. Other errors end it, and each further call returns them.
    pub async fn next(&self) -> Result<Option<Vec<WorkerEvent>>, ClientError> {
        let mut receiver = self.inner.events.lock().await;
        let mut events = Vec::new();
        while events.is_empty() {
            let count = receiver.recv_many(&mut events, usize::MAX).await;
            if let Some(outcome) = self.inner.outcome.get() {
                return outcome.clone().map(|()| None);
            }
            if count == 0 {
                return Err(ClientError::Protocol("the task of the worker has ended without a result"));
            }
            if self.inner.stop.is_cancelled() {
                for event in events.extract_if(.., |event| matches!(event, WorkerEvent::Job(..))) {
                    if let WorkerEvent::Job(_, lock) = event {
                        lock.settle(Err(JobError::not_begun()));
                    }
                }
            }
        }
        Ok(Some(events))
    }

    /// Hands out no further job, and gives back the records that the application has not got. Settle the other
    /// jobs, and call [`next`](Self::next) until it returns `None`.
    pub fn stop(&self) {
        self.inner.stop.cancel();
    }
}

impl JobLock {
    /// The id with which later events name the job.
    pub fn id(&self) -> JobId {
        self.id
    }

    /// Ends the job. `Ok` accepts the record. This call does not wait: the worker sends the outcome, and reports a
    /// refusal as [`WorkerNotice::NotSettled`](super::WorkerNotice::NotSettled).
    pub fn settle(mut self, outcome: Result<(), JobError>) {
        self.outcome = Some(outcome);
    }
}

impl Drop for JobLock {
    fn drop(&mut self) {
        // This fails if the worker has ended. The lock then expires.
        let _ = self.outcomes.send((self.id, self.outcome.take()));
    }
}

impl Application {
    /// Hands out a job.
    pub(super) fn give(&self, id: JobId, job: Job) {
        let lock = JobLock { id, outcome: None, outcomes: self.outcomes_sender.clone() };
        self.tell(WorkerEvent::Job(job, lock));
    }

    /// Queues an event.
    pub(super) fn tell(&self, event: WorkerEvent) {
        // This fails if the session is dropped, which also ends the loop.
        let _ = self.events.send(event);
    }
}
