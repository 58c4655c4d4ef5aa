//! [`Supervisor`]: runs named tasks, and shuts the service down if one fails.

use parking_lot::Mutex;
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio_util::task::TaskTracker;

use crate::Shutdown;

/// Any error of a task.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a task has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// The task returned this error. The text includes the error's sources, joined with `: `.
    Error(String),
    /// The task panicked with this message.
    Panicked(String),
    /// The task should have run until the shutdown, but ended earlier.
    EndedEarly,
}

impl fmt::Display for FailureCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(error) => write!(f, "{error}"),
            Self::Panicked(message) => write!(f, "panicked: {message}"),
            Self::EndedEarly => write!(f, "ended before the shutdown"),
        }
    }
}

/// The failure of one task.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("task `{task}` failed: {cause}")]
pub struct TaskFailure {
    /// The task's name.
    pub task: String,
    /// The cause.
    pub cause: FailureCause,
}

/// The error of [`Supervisor::join`]. Do not retry: the process should end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SupervisorError {
    /// At least one task failed. Holds the first failure.
    #[error(transparent)]
    Failed(TaskFailure),
    /// Some tasks were still running at the deadline, and were aborted.
    #[error("{} still running {deadline:?} after the shutdown: {}{}", tasks.len(), tasks.join(", "), AfterFailure(first))]
    Stuck {
        /// The names of these tasks, in the order they were started.
        tasks: Vec<String>,
        /// The deadline.
        deadline: Duration,
        /// The first failure of another task, if there was one.
        first: Option<TaskFailure>,
    },
}

struct AfterFailure<'a>(&'a Option<TaskFailure>);

impl fmt::Display for AfterFailure<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(failure) => write!(f, " (after {failure})"),
            None => Ok(()),
        }
    }
}

/// The return value of a task: nothing, or a `Result`.
pub trait TaskOutput {
    /// An error means that the task has failed.
    fn into_result(self) -> Result<(), BoxError>;
}

impl TaskOutput for () {
    fn into_result(self) -> Result<(), BoxError> {
        Ok(())
    }
}

impl<E: Into<BoxError>> TaskOutput for Result<(), E> {
    fn into_result(self) -> Result<(), BoxError> {
        self.map_err(Into::into)
    }
}

/// Runs the tasks of a service. Cheap to clone.
///
/// If a task returns an error or panics, the supervisor logs and counts the failure, keeps the first one, and
/// triggers the service's [`Shutdown`]. So a service does not continue with a missing part. The service
/// manager should restart the process.
#[derive(Clone)]
pub struct Supervisor {
    inner: Arc<Inner>,
}

struct Inner {
    shutdown: Shutdown,
    tracker: TaskTracker,
    next_id: AtomicU64,
    failures: AtomicU64,
    first: Mutex<Option<TaskFailure>>,
    /// Sorted by start order, so that reports name the tasks in this order. A task has no handle while it is
    /// being spawned.
    running: Mutex<BTreeMap<u64, (String, Option<AbortHandle>)>>,
}

impl Supervisor {
    /// A supervisor that triggers `shutdown` when a task fails.
    pub fn new(shutdown: Shutdown) -> Self {
        Self {
            inner: Arc::new(Inner {
                shutdown,
                tracker: TaskTracker::new(),
                next_id: AtomicU64::new(0),
                failures: AtomicU64::new(0),
                first: Mutex::new(None),
                running: Mutex::new(BTreeMap::new()),
            }),
        }
    }

    /// The signal that a failure triggers.
    pub fn shutdown(&self) -> &Shutdown {
        &self.inner.shutdown
    }

    /// Runs `task`, which may end at any time.
    pub fn spawn<F>(&self, name: impl Into<String>, task: F)
    where
        F: Future + Send + 'static,
        F::Output: TaskOutput + Send,
    {
        self.start(name.into(), false, Box::pin(async move { task.await.into_result() }));
    }

    /// Runs `task`, which must not end before the shutdown. If it ends earlier, it has failed, even with
    /// `Ok`.
    pub fn spawn_critical<F>(&self, name: impl Into<String>, task: F)
    where
        F: Future + Send + 'static,
        F::Output: TaskOutput + Send,
    {
        self.start(name.into(), true, Box::pin(async move { task.await.into_result() }));
    }

    fn start(&self, name: String, critical: bool, task: BoxFuture<'static, Result<(), BoxError>>) {
        let id = self.inner.next_id.fetch_add(1, Ordering::Relaxed);
        let entry = Entry { inner: Arc::clone(&self.inner), id };
        let label = name.clone();
        self.inner.running.lock().insert(id, (name, None));
        // The lock must be free here: a runtime that is shutting down drops the task inside `spawn`, and the
        // task then removes its entry.
        let handle = self.inner.tracker.spawn(async move {
            let cause = match AssertUnwindSafe(task).catch_unwind().await {
                Err(payload) => Some(FailureCause::Panicked(panic_message(payload.as_ref()))),
                Ok(result) => match result {
                    Err(error) => Some(FailureCause::Error(error_chain(error.as_ref()))),
                    Ok(()) if critical && !entry.inner.shutdown.is_triggered() => {
                        Some(FailureCause::EndedEarly)
                    }
                    Ok(()) => None,
                },
            };
            match cause {
                Some(cause) => entry.inner.fail(TaskFailure { task: label, cause }),
                None => tracing::debug!(task = %label, "task ended"),
            }
        });
        if let Some((_, abort)) = self.inner.running.lock().get_mut(&id) {
            *abort = Some(handle.abort_handle());
        }
    }

    /// The first failure, if a task has failed.
    pub fn first_failure(&self) -> Option<TaskFailure> {
        self.inner.first.lock().clone()
    }

    /// The number of failed tasks.
    pub fn failures(&self) -> u64 {
        self.inner.failures.load(Ordering::Relaxed)
    }

    /// The names of the running tasks, in the order they were started.
    pub fn running(&self) -> Vec<String> {
        self.inner.running.lock().values().map(|(name, _)| name.clone()).collect()
    }

    /// Waits for all tasks. After the shutdown is triggered, the tasks have `deadline` to end. Tasks that
    /// take longer are aborted. Before the shutdown there is no time limit.
    pub async fn join(&self, deadline: Duration) -> Result<(), SupervisorError> {
        self.inner.tracker.close();
        let late = async {
            self.inner.shutdown.triggered().await;
            tokio::time::sleep(deadline).await;
        };
        tokio::select! {
            biased;
            () = self.inner.tracker.wait() => {}
            () = late => return Err(self.abort_stuck(deadline)),
        }
        self.first_failure().map_or(Ok(()), |failure| Err(SupervisorError::Failed(failure)))
    }

    fn abort_stuck(&self, deadline: Duration) -> SupervisorError {
        let mut tasks = Vec::new();
        let running: Vec<_> = self.inner.running.lock().values().cloned().collect();
        for (name, handle) in running {
            tracing::error!(task = %name, ?deadline, "task did not end in time, aborting it");
            tasks.push(name);
            if let Some(handle) = handle {
                handle.abort();
            }
        }
        SupervisorError::Stuck { tasks, deadline, first: self.first_failure() }
    }
}

impl Inner {
    fn fail(&self, failure: TaskFailure) {
        tracing::error!(task = %failure.task, cause = %failure.cause, "task failed, shutting down");
        self.failures.fetch_add(1, Ordering::Relaxed);
        self.first.lock().get_or_insert(failure);
        self.shutdown.trigger();
    }
}

/// Removes the task from the list of running tasks, however it ends.
struct Entry {
    inner: Arc<Inner>,
    id: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.inner.running.lock().remove(&self.id);
    }
}

/// The message of a panic, if it is text.
pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&'static str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "a value that is not text".to_owned()
    }
}

fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        // A transparent wrapper has the same text as its source.
        if !text.ends_with(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
#[path = "supervisor/tests.rs"]
mod tests;
