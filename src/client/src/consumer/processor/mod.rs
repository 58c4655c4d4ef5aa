//! [`Processor`]: a member of a consumer group that runs handlers, and commits only finished records.
//!
//! ```text
//!   handlers, or the application                                  ┌─ Heartbeats ──► coordinator
//!        │ next, finish                 assignments, records      ├─ CommitLane ──► coordinator
//!   ProcessorSession ──► Ledger (pure) ◄──────────────────► member ┼─ PartitionReader ──► leaders
//!                                              orders             └─ DeadLetters ──► leaders
//! ```

mod config;
mod dead_letters;
mod error;
mod handlers;
mod jobs;
mod ledger;
#[cfg(test)]
mod ledger_tests;
mod member;
mod partition;
mod session;
mod shared;
mod transform;

pub use config::{Batching, ProcessorConfig};
pub use error::{HandlerError, ProcessorError};
pub use session::{PartitionChange, ProcessorSession, Ticket, Work};

use crate::{Client, ClientError, CommitError, ConfigError, ConsumerError, ConsumerRecord};
use futures_util::FutureExt;
use handlers::Callback;
use ledger::{Ledger, Mode};
use partition::Commits;
use shared::Shared;
use std::sync::Arc;
use thalweg_types::{Offset, TopicPartition};

/// A member of a consumer group that calls a handler for each record, as the consumers of the libraries for Python,
/// Go and Node.js do.
///
/// - **At least once:** a record is committed only when its handler has returned `Ok`, or when the dead-letter
///   topic has it.
/// - **Order:** each partition is in one call at a time, so the records of a key keep their order.
/// - **Failures:** a handler that fails or panics gets the record again. After the last attempt, the record goes to
///   the [dead-letter topic](ProcessorConfig::dead_letter). Without that topic, the processor stops at the record.
/// - **Rebalances:** another member gets a partition only after its running call is finished and committed.
///
/// A processor runs once. Cloning is cheap, and a handler or another thread may use a clone.
///
/// ```no_run
/// use thalweg_client::{Client, ProcessorConfig};
/// use tokio::signal::unix::{SignalKind, signal};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::connect("127.0.0.1:9292").await?;
/// let config = ProcessorConfig::new("billing", ["orders"]).concurrency(8).dead_letter("failed-orders");
/// // After SIGTERM, the running calls finish and are committed.
/// let mut terminate = signal(SignalKind::terminate())?;
/// let stop = async { terminate.recv().await.unwrap_or_default() };
/// client.processor(config)?.run_until(stop, |order| async move { Ok(println!("{:?}", order.value)) }).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Processor {
    shared: Arc<Shared>,
    listener: Option<Callback<PartitionChange>>,
}

/// The state of a [`Processor`], for a health check.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Why the processor is not a working member of its group. `None` if it is.
    pub problem: Option<String>,
    /// The partitions that it reads. A healthy member has none if the group has more members than partitions.
    pub partitions: Vec<TopicPartition>,
}

impl Client {
    /// Makes a processor. It joins its group when it runs.
    pub fn processor(&self, config: ProcessorConfig) -> Result<Processor, ProcessorError> {
        self.begin_use();
        Ok(Processor { shared: Arc::new(Shared::new(self.clone(), config)?), listener: None })
    }
}

impl Processor {
    /// Calls `listener` when the member gets or loses partitions, if the returned processor runs a handler. The call
    /// counts towards the concurrency, and its failure stops the processor.
    #[must_use]
    pub fn on_change<F>(self, listener: impl Fn(PartitionChange) -> F + Send + Sync + 'static) -> Processor
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        Processor { listener: Some(Arc::new(move |change| listener(change).boxed())), ..self }
    }

    /// Calls `handler` for each record, until [`stop`](Self::stop) or an error that a retry cannot mend. The handler
    /// must not block its thread: use `tokio::task::spawn_blocking` in it for that.
    ///
    /// Dropping the future cancels the handlers, and leaves the group without a last commit.
    pub async fn run<F>(
        &self,
        handler: impl Fn(ConsumerRecord) -> F + Send + Sync + 'static,
    ) -> Result<(), ProcessorError>
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        self.run_until(std::future::pending(), handler).await
    }

    /// Like [`run`](Self::run), and [stops](Self::stop) when `stop` ends.
    pub async fn run_until<F>(
        &self,
        stop: impl Future<Output = ()>,
        handler: impl Fn(ConsumerRecord) -> F + Send + Sync + 'static,
    ) -> Result<(), ProcessorError>
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        self.run_batches_until(stop, Batching::SINGLE, move |mut records| handler(records.swap_remove(0)))
            .await
    }

    /// Like [`run_until`](Self::run_until), but the handler gets batches. If a batch fails in all attempts and there
    /// is a dead-letter topic, the handler gets each of its records in a batch of its own.
    pub async fn run_batches_until<F>(
        &self,
        stop: impl Future<Output = ()>,
        batching: Batching,
        handler: impl Fn(Vec<ConsumerRecord>) -> F + Send + Sync + 'static,
    ) -> Result<(), ProcessorError>
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        let session = self.open(batching, self.listener.is_some())?;
        self.run_handlers(session, stop, Arc::new(move |records| handler(records).boxed())).await
    }

    /// Joins the group without a handler: the application takes the records and the changes of partitions from the
    /// session. Call this within a Tokio runtime.
    pub fn start(&self, batching: Batching) -> Result<ProcessorSession, ProcessorError> {
        self.open(batching, true)
    }

    fn open(&self, batching: Batching, reports_changes: bool) -> Result<ProcessorSession, ProcessorError> {
        let commits = if self.shared.config.auto_commit { Commits::Automatic } else { Commits::Manual };
        ProcessorSession::open(&self.shared, Mode { batching, commits, reports_changes })
    }

    /// Begins no further call or attempt. The running calls finish and are committed, and the member leaves its
    /// group. This call does not wait.
    pub fn stop(&self) {
        self.shared.with(|ledger, _| ledger.stop());
    }

    /// Commits all records that the application has got, and waits for the answer. With a concurrency above 1, use
    /// [`commit_records`](Self::commit_records).
    ///
    /// Returns false if some records may be read again. Either the member has lost or given back their partition
    /// before they were committed, which the next call after that reports once. Or the cluster does not answer, and
    /// the processor goes on trying.
    pub async fn commit(&self) -> Result<bool, CommitError> {
        if self.shared.config.concurrency > 1 {
            let reason = "other calls may not have finished their records; use commit_records";
            return Err(ClientError::from(ConfigError::new("concurrency", reason)).into());
        }
        self.commit_marked(Ledger::mark_all).await
    }

    /// Like [`commit`](Self::commit), for these records and all before them in their partitions.
    pub async fn commit_records(&self, records: &[ConsumerRecord]) -> Result<bool, CommitError> {
        self.commit_marked(|ledger| ledger.mark(records)).await
    }

    async fn commit_marked(&self, mark: impl FnOnce(&mut Ledger) -> bool) -> Result<bool, CommitError> {
        self.check_no_transactions()?;
        let shared = &self.shared;
        if shared.ended.is_cancelled() {
            return Err(CommitError::NotMember);
        }
        let has_all = shared.with(|ledger, _| mark(ledger));
        match shared.until_overdue(shared.commit()).await {
            Some(Ok(is_accepted)) => Ok(has_all && is_accepted),
            Some(Err(error)) if !error.retriable() => Err(error),
            Some(Err(error)) => {
                tracing::warn!(group = shared.config.group, %error, "cannot commit; retrying");
                Ok(false)
            }
            None => Ok(false),
        }
    }

    /// Continues one of the member's partitions at an offset. An offset beyond the partition's end fails with
    /// `OFFSET_OUT_OF_RANGE`.
    ///
    /// If a call has work of that partition, the seek belongs to that call, whoever makes it: it is committed only
    /// after the call, and undone if the attempt fails. Only a [`commit`](Self::commit) after the seek makes it final
    /// earlier. A seek in any other partition is final at once, even if the handler that makes it fails.
    pub async fn seek(&self, at: &TopicPartition, offset: Offset) -> Result<(), ConsumerError> {
        self.check_no_transactions()?;
        if offset < Offset::ZERO {
            return Err(ConfigError::new("offset", "it must not be negative").into());
        }
        self.shared.client.admin().check_not_beyond_end(at.topic.as_str(), at.partition, offset).await?;
        if self.shared.ended.is_cancelled() {
            return Err(ConsumerError::NotAssigned { at: at.clone() });
        }
        let is_assigned = self.shared.with(|ledger, _| ledger.seek(at, offset));
        if is_assigned { Ok(()) } else { Err(ConsumerError::NotAssigned { at: at.clone() }) }
    }

    fn check_no_transactions(&self) -> Result<(), ClientError> {
        if self.shared.with(|ledger, _| ledger.mode.commits) == Commits::Transactional {
            return Err(ConfigError::new("transform", "only its transactions may change the offsets").into());
        }
        Ok(())
    }

    /// Returns whether the processor is a working member of its group.
    pub fn health(&self) -> Health {
        let shared = &self.shared;
        let outcome = shared.outcome.get().cloned().and_then(Result::err);
        let problem =
            if let Some(failure) = outcome.or_else(|| shared.with(|ledger, _| ledger.failure.clone())) {
                format!("the processor has failed: {failure}")
            } else if shared.stopping.is_cancelled() {
                "the processor is stopping".to_owned()
            } else if let Some(refusal) = shared.membership.heartbeat_failure() {
                format!(
                    "the processor cannot reach its group at {}: {refusal}",
                    shared.client.config().bootstrap.join(",")
                )
            } else if shared.membership.epoch().is_none() {
                "the processor has not joined its group yet".to_owned()
            } else {
                return Health { problem: None, partitions: shared.with(|ledger, _| ledger.assignment()) };
            };
        Health { problem: Some(problem), partitions: Vec::new() }
    }
}
