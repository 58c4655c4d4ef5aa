//! [`Progress`]: notices when a worker is idle or done, and tells the user why it gets no jobs.

use crate::open_transactions::{DEFAULT_WAIT, HeldBack};
use crate::stalls::{CHECK_LIMIT, FailureWarning, check_object_store, end_not_reached, unread};
use parking_lot::Mutex;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::queue_error;
use thalweg_client::proto::{DescribeQueueResponse, QueuePartition};
use thalweg_client::{Client, ClientError, WorkerConfig, WorkerNotice};
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicName, TopicPartition};
use tokio::sync::watch;

/// How often to look whether the work is done, or the reader of the output is gone.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a worker is idle before it asks whether its queue has a problem.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(5);

/// Watches a worker and its queue.
pub struct Progress {
    client: Client,
    config: WorkerConfig,
    /// The number of running jobs.
    running: watch::Sender<usize>,
    /// The last error, while the worker cannot reach its queue.
    outage: Mutex<Option<String>>,
}

/// Counts a job as running until it ends or is cancelled.
struct RunningJob(watch::Sender<usize>);

impl Drop for RunningJob {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

impl Progress {
    pub fn new(client: Client, config: WorkerConfig) -> Progress {
        Progress { client, config, running: watch::Sender::new(0), outage: Mutex::default() }
    }

    /// Counts a job as running while the returned future exists.
    pub fn track<F: Future>(&self, handling: F) -> impl Future<Output = F::Output> + use<F> {
        self.running.send_modify(|count| *count += 1);
        let running = RunningJob(self.running.clone());
        async move {
            let _running = running;
            handling.await
        }
    }

    /// Prints a notice of the worker.
    pub fn report(&self, notice: &WorkerNotice) {
        match notice {
            WorkerNotice::Unreachable(_) => {
                if self.outage.lock().replace(notice.to_string()).is_none() {
                    eprintln!("warning: {notice}; retrying");
                }
            }
            WorkerNotice::Reconnected => {
                *self.outage.lock() = None;
                eprintln!("{notice}");
            }
            // This repeats with each attempt. It is printed once, as the queue's problem.
            WorkerNotice::Unreadable(_) => {}
            WorkerNotice::LockLost(_) | WorkerNotice::TimedOut(_) => {
                eprintln!("warning: {notice}; stopping this job");
            }
            _ => eprintln!("warning: {notice}"),
        }
    }

    /// Waits until no job has run for this long.
    async fn until_idle(&self, time: Duration) {
        let mut running = self.running.subscribe();
        while running.wait_for(|count| *count == 0).await.is_ok()
            && tokio::time::timeout(time, running.changed()).await.is_ok()
        {}
    }

    /// Waits until no job has run for `timeout`. With `until_end`, fails unless all work is done then.
    pub async fn until_timeout(&self, timeout: Duration, until_end: bool) -> Result<(), CliError> {
        self.until_idle(timeout).await;
        self.check_all_read().await?;
        if !until_end {
            return Ok(());
        }
        self.wait_for_replication(Duration::ZERO).await?;
        let queue = self.describe().await.map_err(|error| queue_error(error, &self.config.group))?;
        if let Some(held_back) = self.held_back(&queue).await {
            return Err(held_back.into_error(timeout));
        }
        let unfinished = self.config.topics.iter().find(|topic| !is_done(&queue, topic));
        unfinished.map_or(Ok(()), |topic| Err(end_not_reached(topic)))
    }

    /// Waits until the worker has been idle for [`DEFAULT_WAIT`], and an open transaction holds back jobs.
    pub async fn until_held_back(&self) -> CliError {
        loop {
            self.until_idle(DEFAULT_WAIT).await;
            if let Ok(queue) = self.describe().await
                && let Some(held_back) = self.held_back(&queue).await
            {
                return held_back.into_error(DEFAULT_WAIT);
            }
        }
    }

    /// An open transaction that the queue has not read past. Partitions whose leader does not respond are left out.
    async fn held_back(&self, queue: &DescribeQueueResponse) -> Option<HeldBack> {
        for one in queue.partitions.iter().filter(|one| one.waiting > 0) {
            let (Ok(topic), Some(end)) = (TopicName::new(&one.topic), one.log_end_offset) else { continue };
            let at = TopicPartition::new(topic, PartitionId(one.partition));
            if let Ok(Some(held_back)) = HeldBack::before(&self.client, &at, Offset(end)).await
                && one.scanned_offset <= held_back.from.get()
            {
                return Some(held_back);
            }
        }
        None
    }

    /// Waits until the queue can see the records that were written with `acks=1`. Topics and partitions that cannot be
    /// read are left out, because the queue reports them as its problems.
    async fn wait_for_replication(&self, limit: Duration) -> Result<(), CliError> {
        let admin = self.client.admin();
        for topic in &self.config.topics {
            let Ok(metadata) = self.client.metadata(topic).await else { continue };
            for known in &metadata.partitions {
                if let Err(error) = admin.acknowledged_end(topic, known.partition, limit).await
                    && error.code() == Some(ErrorCode::OffsetNotAvailable)
                {
                    return Err(unread(error));
                }
            }
        }
        Ok(())
    }

    /// Waits until all records of the worker's topics are accepted or dead. `timeout` limits the wait for their replication.
    pub async fn until_end(&self, timeout: Option<Duration>) -> Result<(), CliError> {
        self.wait_for_replication(timeout.unwrap_or(DEFAULT_WAIT)).await?;
        let mut last_problem = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let described = self.describe().await;
            let problem = self.problem(&described);
            if problem != last_problem
                && let Some(text) = &problem
            {
                eprintln!("warning: {text}");
            }
            last_problem = problem;
            match described {
                Ok(queue) if self.config.topics.iter().all(|topic| is_done(&queue, topic)) => return Ok(()),
                Ok(_) => {}
                // The worker may not have created the queue yet.
                Err(error) if error.retriable() || error.code() == Some(ErrorCode::UnknownGroup) => {}
                Err(error) => return Err(queue_error(error, &self.config.group)),
            }
        }
    }

    /// Prints a lasting problem of the queue while the worker is idle. Never returns.
    pub async fn warn_of_problems(&self) {
        let mut warning = FailureWarning::default();
        loop {
            self.until_idle(PROBLEM_INTERVAL).await;
            warning.update(self.problem(&self.describe().await));
        }
    }

    /// Fails if the worker is idle only because it cannot reach its queue, or because its records do not
    /// arrive from the object store.
    async fn check_all_read(&self) -> Result<(), CliError> {
        if let Some(error) = &*self.outage.lock() {
            return Err(unread(error));
        }
        let Ok(Ok(queue)) = tokio::time::timeout(CHECK_LIMIT, self.describe()).await else {
            eprintln!("warning: the queue cannot be described, so some records may be unread");
            return Ok(());
        };
        if queue.is_paused {
            eprintln!("warning: {}", self.paused());
            return Ok(());
        }
        let mut positions = Vec::new();
        for one in queue.partitions {
            // Records can also wait for others with the same key, which are locked or will be retried.
            let is_stuck = one.waiting > 0 && (one.locked + one.retrying == 0 || !one.problem.is_empty());
            if is_stuck || one.start_offset.is_none() {
                let topic = TopicName::new(&one.topic).map_err(CliError::failed)?;
                let at = TopicPartition::new(topic, PartitionId(one.partition));
                positions.push((at, Offset(one.start_offset.unwrap_or(0))));
            }
        }
        check_object_store(&self.client, positions).await
    }

    /// The queue, with only the partitions of the worker's topics.
    async fn describe(&self) -> Result<DescribeQueueResponse, ClientError> {
        let mut queue = self.client.admin().describe_queue(&self.config.group).await?;
        queue.partitions.retain(|one| self.config.topics.contains(&one.topic));
        Ok(queue)
    }

    /// The reason why the queue delivers no jobs, if it has one.
    fn problem(&self, described: &Result<DescribeQueueResponse, ClientError>) -> Option<String> {
        match described {
            Ok(queue) if queue.is_paused => Some(self.paused()),
            Ok(queue) => Some(QueuePartition::sum(&queue.partitions).problem).filter(|text| !text.is_empty()),
            // The worker's stream stays open while only the coordinator is down.
            Err(error) if error.retriable() && self.outage.lock().is_none() => {
                Some(format!("the queue does not respond: {error}"))
            }
            Err(_) => None,
        }
    }

    fn paused(&self) -> String {
        format!("the queue is paused until `thalweg queue resume {}`", self.config.group)
    }
}

/// Whether all records of a topic are accepted or dead.
fn is_done(queue: &DescribeQueueResponse, topic: &str) -> bool {
    let mut partitions = queue.partitions.iter().filter(|one| one.topic == topic).peekable();
    partitions.peek().is_some()
        && partitions.all(|one| {
            one.start_offset.and(one.log_end_offset).is_some()
                && one.waiting + one.locked + one.retrying + one.uncopied == 0
        })
}
