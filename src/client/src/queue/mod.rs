//! [`Worker`]: runs a handler for each record of a queue.
//!
//! ```text
//!   handlers, or the application ── next, settle ──► WorkerSession ◄── events, outcomes ──► run ── Link ──► broker
//! ```

mod handlers;
mod held;
mod link;
mod notice;
mod run;
mod session;
mod settlements;

pub use notice::{JobPosition, WorkerNotice};
pub use session::{JobId, JobLock, WorkerEvent, WorkerSession};

use crate::setters::setters;
use crate::trace::{JobSpan, SpanFailure};
use crate::{Client, ClientError, ConfigError, proto};
use handlers::Tasks;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::queue::{LOCK_DURATIONS, MAX_RECORDS};
use thalweg_types::{Offset, PartitionId};

/// The settings of a [`Worker`]. All others belong to the queue: see [`Admin::configure_queue`](crate::Admin::configure_queue).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct WorkerConfig {
    /// The queue's id.
    pub group: String,
    /// The topics to read.
    pub topics: Vec<String>,
    /// How many jobs run at the same time. Default 1; at most 10,000.
    pub concurrency: usize,
    /// The duration of a lock. Records wait this long if the worker dies. Default: the queue's setting.
    pub lock: Option<Duration>,
    /// The worker stops after this many jobs. Default: no limit.
    pub max_jobs: Option<u64>,
    /// Whether a handler's future is dropped when its lock is lost. Default: the handler runs on, and its
    /// success counts unless another worker has the job.
    pub cancel_lost_jobs: bool,
}

impl WorkerConfig {
    /// The settings of a worker of this queue and these topics.
    pub fn new(
        group: impl Into<String>,
        topics: impl IntoIterator<Item = impl Into<String>>,
    ) -> WorkerConfig {
        WorkerConfig {
            group: group.into(),
            topics: topics.into_iter().map(Into::into).collect(),
            concurrency: 1,
            lock: None,
            max_jobs: None,
            cancel_lost_jobs: false,
        }
    }

    fn check(&self) -> Result<(), ConfigError> {
        if !(1..=MAX_RECORDS as usize).contains(&self.concurrency) {
            return Err(ConfigError::new("concurrency", format!("it must be from 1 to {MAX_RECORDS}")));
        }
        if self.lock.is_some_and(|lock| !LOCK_DURATIONS.contains(&lock)) {
            return Err(ConfigError::new("lock", "it must be from 1 s to 12 h"));
        }
        Ok(())
    }
}

setters!(WorkerConfig { concurrency: usize, some lock: Duration, some max_jobs: u64, cancel_lost_jobs: bool, });

/// A record that is locked for this worker.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Job {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionId,
    /// The record, with its offset.
    pub record: proto::Record,
    /// How often the record has been delivered, this time included.
    pub delivery_count: u32,
    /// Whether the record is dead if this job fails.
    pub is_last_delivery: bool,
}

impl Job {
    /// The place of the record.
    pub fn position(&self) -> JobPosition {
        JobPosition {
            topic: Arc::clone(&self.topic),
            partition: self.partition,
            offset: Offset(self.record.offset),
        }
    }
}

/// Why a job is not done. Each error converts to [`JobError::failed`], so a handler can use `?`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobError {
    outcome: proto::Outcome,
    pause: Option<Duration>,
    reason: String,
}

impl JobError {
    /// The record is delivered again after the queue's pause. After its last delivery, it is dead.
    pub fn failed(reason: impl fmt::Display) -> JobError {
        JobError { outcome: proto::Outcome::Release, pause: None, reason: reason.to_string() }
    }

    /// Like [`failed`](Self::failed), with this pause. At most 24 hours.
    pub fn retry_after(pause: Duration) -> JobError {
        JobError { pause: Some(pause), ..JobError::failed("") }
    }

    /// The job cannot run yet. The record is delivered again after this pause of at most 24 hours, and this
    /// delivery does not count.
    pub fn snooze(pause: Duration) -> JobError {
        JobError { outcome: proto::Outcome::Snooze, ..JobError::retry_after(pause) }
    }

    /// The record can never be processed. It is dead.
    pub fn reject(reason: impl fmt::Display) -> JobError {
        JobError { outcome: proto::Outcome::Reject, ..JobError::failed(reason) }
    }

    /// The work has not begun. The record is delivered again at once, and this delivery does not count.
    pub fn not_begun() -> JobError {
        JobError { outcome: proto::Outcome::Return, ..JobError::failed("") }
    }
}

impl SpanFailure for JobError {
    fn as_failure(&self) -> Option<(&'static str, &str)> {
        match self.outcome {
            proto::Outcome::Release => Some(("failed", &self.reason)),
            proto::Outcome::Reject => Some(("rejected", &self.reason)),
            _ => None,
        }
    }
}

impl<E: std::error::Error> From<E> for JobError {
    fn from(error: E) -> JobError {
        JobError::failed(error)
    }
}

/// A worker of a queue. Any number of workers can share a partition.
///
/// ```no_run
/// use thalweg_client::{Client, WorkerConfig};
/// use tokio::signal::unix::{SignalKind, signal};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::connect("127.0.0.1:9292").await?;
/// let worker = client.worker(WorkerConfig::new("mailers", ["mails"]).concurrency(8));
/// // After SIGTERM, the running jobs finish.
/// let mut terminate = signal(SignalKind::terminate())?;
/// let stop = async { terminate.recv().await.unwrap_or_default() };
/// worker.run_until(stop, |job| async move { Ok(println!("{:?}", job.record.value)) }).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Worker {
    client: Client,
    config: WorkerConfig,
    listener: Option<Listener>,
}

type Listener = Arc<dyn Fn(&WorkerNotice) + Send + Sync>;

impl Client {
    /// Makes a worker of a queue. It does nothing until it runs.
    pub fn worker(&self, config: WorkerConfig) -> Worker {
        self.begin_use();
        Worker { client: self.clone(), config, listener: None }
    }
}

impl Worker {
    /// Reports lost locks, outages and the like to `listener`, which must not block. By default, they are
    /// logged with `tracing`.
    #[must_use]
    pub fn on_notice(self, listener: impl Fn(&WorkerNotice) + Send + Sync + 'static) -> Worker {
        Worker { listener: Some(Arc::new(listener)), ..self }
    }

    /// Starts the worker as a task, without a handler: the application takes the jobs from the session, and settles
    /// them. Call this within a Tokio runtime.
    pub fn start(&self) -> Result<WorkerSession, ClientError> {
        let (session, serve) = WorkerSession::open(self.clone())?;
        tokio::spawn(serve);
        Ok(session)
    }

    /// Calls `handler` for each record, and runs the returned future as a task. Its lock is renewed meanwhile. `Ok`
    /// accepts the record, and a panic counts as [`JobError::failed`]. The worker connects again after errors that may
    /// pass, and returns others.
    ///
    /// At the queue's job timeout, the handler's future is dropped. A handler that blocks its thread delays
    /// renewals and settlements: use [`run_blocking_until`](Self::run_blocking_until) for it.
    ///
    /// Dropping the future aborts the handlers. Their records are delivered again when their locks have expired.
    pub async fn run<F>(&self, handler: impl FnMut(Job) -> F) -> Result<(), ClientError>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        self.run_until(std::future::pending(), handler).await
    }

    /// Like [`run`](Self::run), until `stop` ends. The worker then begins no job, waits for the running ones and for
    /// their settlements, and gives back all other records.
    pub async fn run_until<F>(
        &self,
        stop: impl Future<Output = ()>,
        mut handler: impl FnMut(Job) -> F,
    ) -> Result<(), ClientError>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let spawn = move |tasks: &mut Tasks, job: Job| match self.begin_span(&job) {
            None => tasks.spawn(handler(job)),
            Some(span) => {
                let _attached = span.attach();
                tasks.spawn(span.run(handler(job)))
            }
        };
        handlers::run(self, stop, spawn).await
    }

    /// Like [`run_until`](Self::run_until), for a handler that computes or uses blocking I/O. It runs on the
    /// runtime's blocking threads, where it cannot be cancelled. After a job timeout or a lost lock, it still
    /// counts towards the concurrency, and its success counts unless the job is locked again. After a timeout,
    /// the job's next delivery goes to a free handler.
    pub async fn run_blocking_until(
        &self,
        stop: impl Future<Output = ()>,
        handler: impl Fn(Job) -> Result<(), JobError> + Send + Sync + 'static,
    ) -> Result<(), ClientError> {
        let handler = Arc::new(handler);
        let spawn = move |tasks: &mut Tasks, job: Job| {
            let handler = Arc::clone(&handler);
            let span = self.begin_span(&job);
            tasks.spawn_blocking(move || match span {
                None => handler(job),
                Some(span) => span.run_blocking(|| handler(job)),
            })
        };
        handlers::run(self, stop, spawn).await
    }

    fn begin_span(&self, job: &Job) -> Option<JobSpan> {
        JobSpan::begin(&self.client, &self.config.group, job)
    }

    fn notify(&self, notice: WorkerNotice) {
        match (&self.listener, &notice) {
            (Some(listener), _) => listener(&notice),
            (None, WorkerNotice::Reconnected) => tracing::info!(group = self.config.group, "{notice}"),
            (None, _) => tracing::warn!(group = self.config.group, "{notice}"),
        }
    }
}
