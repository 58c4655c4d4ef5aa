//! [`ProcessorSession`]: a processor from which the application takes the records itself.

use super::jobs::JobNumber;
use super::ledger::Mode;
use super::shared::Shared;
use super::{HandlerError, ProcessorError, member};
use crate::{ConfigError, ConsumerRecord};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::TopicPartition;
use tokio_util::sync::DropGuard;

/// A running processor that calls no handler. It hands out records, and is told when they are finished. Concurrency,
/// order, retries, dead letters and commits are as with a handler. Made by [`Processor::start`](super::Processor::start).
///
/// Cloning is cheap, and any number of tasks may wait for work. If the last clone is dropped, the member leaves its
/// group without a last commit.
///
/// ```no_run
/// use thalweg_client::{Batching, Client, ProcessorConfig, Work};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let processor = client.processor(ProcessorConfig::new("billing", ["orders"]))?;
/// let session = processor.start(Batching::default())?;
/// while let Some((work, ticket)) = session.next().await? {
///     if let Work::Records(records) = work {
///         println!("{} orders", records.len());
///     }
///     ticket.finish(Ok(()));
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct ProcessorSession {
    pub(super) shared: Arc<Shared>,
    _ends_task: Arc<DropGuard>,
}

/// The next work of a [`ProcessorSession`]. Its partitions get no other work until it is finished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Work {
    /// At least one record. The records of each partition are in order. After a failure, they come again.
    Records(Vec<ConsumerRecord>),
    /// A change of the member's partitions. A failure stops the processor.
    Change(PartitionChange),
}

/// A change of the partitions of a [`Processor`](super::Processor).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionChange {
    /// The member has got these partitions. Their records come after this change, which may
    /// [seek](super::Processor::seek).
    Assigned(Vec<TopicPartition>),
    /// The member gives these partitions back, or has lost them. This change comes after their last record, and may
    /// [commit](super::Processor::commit).
    Revoked(Vec<TopicPartition>),
}

/// Reports the outcome of one [`Work`]. Dropping it stops the processor, and leaves the records uncommitted.
#[must_use = "a ticket that is dropped stops the processor"]
pub struct Ticket {
    shared: Arc<Shared>,
    pub(super) job: JobNumber,
    outcome: Option<Result<(), HandlerError>>,
}

impl ProcessorSession {
    /// Starts the member's task.
    pub(super) fn open(shared: &Arc<Shared>, mode: Mode) -> Result<ProcessorSession, ProcessorError> {
        if mode.batching.max_records == 0 {
            return Err(ConfigError::new("max_records", "it must be at least 1").into());
        }
        if shared.is_started.swap(true, Ordering::AcqRel) {
            return Err(ProcessorError::AlreadyStarted);
        }
        shared.with(|ledger, _| ledger.mode = mode);
        let reports_end = shared.ended.clone().drop_guard();
        let own = Arc::clone(shared);
        tokio::spawn(async move {
            if let Some(result) = own.ended.run_until_cancelled(member::run(&own)).await {
                own.outcome.get_or_init(|| result);
            }
            drop(reports_end);
        });
        Ok(ProcessorSession {
            shared: Arc::clone(shared),
            _ends_task: Arc::new(shared.ended.clone().drop_guard()),
        })
    }

    /// Waits for work. At most [`concurrency`](super::ProcessorConfig::concurrency) tickets are open at the same
    /// time. Cancel safe. If work waits for the [`job_timeout`](super::ProcessorConfig::job_timeout) while no ticket
    /// is open, the processor fails.
    ///
    /// Returns `None` after a [stop](super::Processor::stop), when all tickets are finished and committed, and the
    /// member has left its group. If an error has stopped the processor, each call returns that error instead.
    pub async fn next(&self) -> Result<Option<(Work, Ticket)>, ProcessorError> {
        // A full buffer must not keep the runtime's other tasks waiting.
        tokio::task::coop::consume_budget().await;
        let shared = &self.shared;
        while !shared.ended.is_cancelled() {
            if let Some((job, work)) = shared.with(|ledger, now| ledger.take(now)) {
                return Ok(Some((work, Ticket { shared: Arc::clone(shared), job, outcome: None })));
            }
            shared.ended.run_until_cancelled(shared.has_work.notified()).await;
        }
        self.ended().await.map(|()| None)
    }

    /// Stops the processor without a further [`PartitionChange`]. Waits until the open tickets are finished and
    /// committed, and the member has left its group. So finish or drop the caller's own ticket first.
    pub async fn close(&self) -> Result<(), ProcessorError> {
        self.shared.with(|ledger, _| ledger.close());
        self.ended().await
    }

    /// Waits for the end of the processor, and stops it when `stop` ends.
    pub(super) async fn run_until(&self, stop: impl Future<Output = ()>) -> Result<(), ProcessorError> {
        if self.shared.ended.run_until_cancelled(stop).await.is_some() {
            self.shared.with(|ledger, _| ledger.stop());
        }
        self.ended().await
    }

    async fn ended(&self) -> Result<(), ProcessorError> {
        self.shared.ended.cancelled().await;
        self.shared.outcome.get().cloned().unwrap_or(Err(ProcessorError::TaskGone))
    }
}

impl PartitionChange {
    /// The partitions that change.
    pub fn partitions(&self) -> &[TopicPartition] {
        match self {
            PartitionChange::Assigned(partitions) | PartitionChange::Revoked(partitions) => partitions,
        }
    }
}

impl Ticket {
    /// Ends this attempt. `Ok` means that all its records are finished, and may be committed. This call does not wait,
    /// and any thread may make it.
    pub fn finish(mut self, outcome: Result<(), HandlerError>) {
        self.outcome = Some(outcome);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let outcome = self.outcome.take();
        self.shared.with(|ledger, now| match outcome {
            Some(outcome) => ledger.finish(self.job, outcome, now),
            None => ledger.abandon(self.job),
        });
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket").field("job", &self.job).finish_non_exhaustive()
    }
}
