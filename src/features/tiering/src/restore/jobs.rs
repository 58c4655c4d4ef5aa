//! [`Jobs`]: the restores of one broker, with their progress and their outcomes.

use super::{Request, Response};
use crate::SMALL_REQUESTS_AT_ONCE;
use futures_util::{StreamExt, TryStreamExt, stream};
use thalweg_cluster_logs::CallFuture;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::Reader;
use tokio::sync::{Mutex, watch};

/// The most jobs that a broker runs or remembers.
const MAX_JOBS: usize = 16;

type Outcome = Result<Response, ApiError>;

#[derive(Default)]
struct State {
    progress: v1::RestoreProgress,
    outcome: Option<Outcome>,
}

/// The running jobs and the latest ended ones, oldest first.
#[derive(Default)]
pub(crate) struct Jobs(Mutex<Vec<Entry>>);

struct Entry {
    /// Only this caller sees the job, because the outcome depends on its permissions.
    owner: Reader,
    /// The request, without its `job_id`.
    request: Request,
    job: Job,
}

impl Jobs {
    /// Finds the owner's job for this request, or calls `start` for a new one. A job that has ended is found
    /// only by its id, so that a new command looks at the cluster again.
    pub(super) async fn find_or_start(
        &self,
        owner: Reader,
        mut request: Request,
        start: impl FnOnce(Request, Progress),
    ) -> Result<Job, ApiError> {
        let id = match std::mem::take(&mut request.job_id) {
            0 => rand::random_range(1..=u64::MAX),
            id => id,
        };
        let mut entries = self.0.lock().await;
        for entry in entries.iter() {
            let is_same = entry.owner == owner && entry.request == request;
            if is_same && (entry.job.id == id || entry.job.is_running()) {
                return Ok(entry.job.clone());
            }
        }
        if entries.len() >= MAX_JOBS {
            let Some(ended) = entries.iter().position(|entry| !entry.job.is_running()) else {
                let message = format!("this broker runs {MAX_JOBS} restores already; wait for one of them");
                return Err(ApiError::new(ErrorCode::Throttled, message));
            };
            entries.remove(ended);
        }
        let (sender, state) = watch::channel(State::default());
        let job = Job { id, state };
        start(request.clone(), Progress(sender));
        entries.push(Entry { owner, request, job: job.clone() });
        Ok(job)
    }
}

/// A caller's view of a job. Dropping it does not stop the job.
#[derive(Clone)]
pub(super) struct Job {
    pub id: u64,
    state: watch::Receiver<State>,
}

impl Job {
    fn is_running(&self) -> bool {
        let has_task = self.state.has_changed().is_ok();
        has_task && self.state.borrow().outcome.is_none()
    }

    pub fn progress(&self) -> v1::RestoreProgress {
        self.state.borrow().progress.clone()
    }

    /// Waits until the job has ended.
    pub async fn outcome(&mut self) -> Outcome {
        let ended = self.state.wait_for(|state| state.outcome.is_some()).await;
        let outcome = ended.ok().and_then(|state| state.outcome.clone());
        outcome.unwrap_or_else(|| {
            Err(ApiError::new(ErrorCode::ShuttingDown, "the broker has stopped the restore; repeat it"))
        })
    }
}

/// The handle through which a job reports to its callers.
pub(super) struct Progress(watch::Sender<State>);

impl Progress {
    /// Begins a step with `total` items, or 0 if they are not counted.
    pub fn begin(&self, step: &str, total: usize) {
        let progress = v1::RestoreProgress { step: step.to_owned(), done: 0, total: total as u64 };
        self.0.send_modify(|state| state.progress = progress);
    }

    /// Counts one item of the current step.
    pub fn advance(&self) {
        self.0.send_modify(|state| state.progress.done += 1);
    }

    /// Runs a step on many items concurrently, until the first error. Returns the results in the items' order.
    pub fn each<'a, I, T, F>(
        &'a self,
        step: &str,
        items: Vec<I>,
        work: impl FnMut(I) -> F + Send + 'a,
    ) -> CallFuture<'a, Vec<T>>
    where
        I: Send + 'a,
        T: Send + 'a,
        F: Future<Output = Result<T, ApiError>> + Send + 'a,
    {
        self.begin(step, items.len());
        let results = stream::iter(items).map(work).buffered(SMALL_REQUESTS_AT_ONCE);
        Box::pin(results.inspect(move |_| self.advance()).try_collect::<Vec<T>>())
    }

    pub fn end(&self, outcome: Outcome) {
        self.0.send_modify(|state| state.outcome = Some(outcome));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the job, and its handle if it is new.
    async fn ask(jobs: &Jobs, owner: Reader, name: &str, job_id: u64) -> (Job, Option<Progress>) {
        let request = Request { name: name.to_owned(), job_id, ..Default::default() };
        let mut started = None;
        let job = jobs.find_or_start(owner, request, |_, progress| started = Some(progress)).await.unwrap();
        (job, started)
    }

    #[tokio::test]
    async fn only_the_same_request_of_the_same_caller_finds_a_job() {
        let jobs = Jobs::default();
        let (job, progress) = ask(&jobs, Reader::unknown(), "a", 0).await;
        let progress = progress.unwrap();
        progress.begin("step", 2);
        progress.advance();
        let (joined, _) = ask(&jobs, Reader::unknown(), "a", 0).await;
        assert_eq!(joined.progress().done, 1);
        let other = Reader { is_super_user: true, ..Reader::unknown() };
        assert!(ask(&jobs, other, "a", job.id).await.1.is_some());
        assert!(ask(&jobs, Reader::unknown(), "b", job.id).await.1.is_some());

        progress.end(Ok(Response::default()));
        drop(progress);
        let (mut ended, _) = ask(&jobs, Reader::unknown(), "a", job.id).await;
        assert_eq!(ended.outcome().await, Ok(Response::default()));
        assert!(ask(&jobs, Reader::unknown(), "a", 0).await.1.is_some());
    }

    #[tokio::test]
    async fn only_running_jobs_keep_their_place() {
        let jobs = Jobs::default();
        let mut running = Vec::new();
        for number in 0..MAX_JOBS {
            running.push(ask(&jobs, Reader::unknown(), &number.to_string(), 0).await);
        }
        let refused = jobs.find_or_start(Reader::unknown(), Request::default(), |_, _| ()).await;
        assert_eq!(refused.err().unwrap().code, ErrorCode::Throttled);
        running.pop();
        assert!(ask(&jobs, Reader::unknown(), "next", 0).await.1.is_some());
    }
}
