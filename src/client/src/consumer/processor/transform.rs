//! [`Processor::transform`]: reads, processes and writes in transactions.

use super::error::is_transient;
use super::handlers::call;
use super::ledger::Mode;
use super::partition::Commits;
use super::{Batching, HandlerError, Processor, ProcessorError, ProcessorSession, Ticket, Work};
use crate::consumer::OffsetsToSend;
use crate::{
    AbortReason, ConfigError, ConsumerRecord, Transaction, TransactionError, TransactionalProducer,
    TransactionalProducerConfig,
};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::ErrorCode;
use thalweg_types::backoff::Backoff;
use tokio::time::{Instant, sleep, timeout};

/// The input of one transaction.
const BATCHING: Batching = Batching { max_records: 500, max_wait: Duration::ZERO };
/// A transaction takes no further record after this time.
const TRANSACTION_TIME: Duration = Duration::from_secs(1);
/// After this many transactions in a row have timed out, the next one would too.
const MAX_TIMEOUTS: u32 = 3;
/// The wait for an abort. The next transaction repeats it, or the cluster's timeout ends the transaction.
const ABORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the start checks whether the group has accepted the member.
const JOIN_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Why a transaction has not committed its job.
enum Failure {
    /// The transaction does not count, and a further one may succeed.
    Transient(ProcessorError),
    Fatal(ProcessorError),
    /// The processor stops, and the cluster has not answered in time.
    Overdue,
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Failure {
        // An undecided transaction may count, so its records must not be handled again.
        let is_undecided = matches!(error, TransactionError::Undecided(_));
        if is_transient(error.retriable(), error.code()) && !is_undecided {
            Failure::Transient(error.into())
        } else {
            Failure::Fatal(error.into())
        }
    }
}

impl Processor {
    /// Calls `handler` for each record until [`stop`](Self::stop), so that the records which it sends count exactly
    /// once. `producer` is a [`TransactionalProducerConfig`], or only the transactional id.
    ///
    /// Each transaction commits the sent records together with the offsets of their input. After an aborted
    /// transaction, the handler gets that input again. If the handler returns a retriable error of the SDK other than
    /// `UNKNOWN_TOPIC`, the processor goes on with a new transaction. Any other failure stops it at once. So the
    /// settings for attempts and commits do not apply, and those for concurrency and dead letters are refused.
    ///
    /// Of two processes with the same ids, one goes on. With an [`instance_id`](super::ProcessorConfig::instance_id),
    /// the later one fails with `FENCED_INSTANCE`. Otherwise the earlier one fails with `PRODUCER_FENCED`.
    ///
    /// ```no_run
    /// use thalweg_client::{Client, ProcessorConfig, Record};
    ///
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let processor = client.processor(ProcessorConfig::new("billing", ["orders"]))?;
    /// processor
    ///     .transform("billing-1", async |order, transaction| {
    ///         transaction.send(Record::new("invoices").value(order.value.as_deref().unwrap_or_default())).await?;
    ///         Ok(())
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn transform(
        &self,
        producer: impl Into<TransactionalProducerConfig>,
        handler: impl AsyncFnMut(&ConsumerRecord, &Transaction<'_>) -> Result<(), HandlerError>,
    ) -> Result<(), ProcessorError> {
        self.transform_until(std::future::pending(), producer, handler).await
    }

    /// Like [`transform`](Self::transform), and [stops](Self::stop) when `stop` ends. The running transaction then has
    /// five seconds for its commit.
    pub async fn transform_until(
        &self,
        stop: impl Future<Output = ()>,
        producer: impl Into<TransactionalProducerConfig>,
        handler: impl AsyncFnMut(&ConsumerRecord, &Transaction<'_>) -> Result<(), HandlerError>,
    ) -> Result<(), ProcessorError> {
        if self.shared.config.concurrency > 1 {
            let reason = "a transformation runs one transaction at a time; start more processors";
            return Err(ConfigError::new("concurrency", reason).into());
        }
        if self.shared.config.dead_letter.is_some() {
            let reason = "a transformation writes no dead letters; let the handler send them";
            return Err(ConfigError::new("dead_letter", reason).into());
        }
        let reports_changes = self.listener.is_some();
        let mode = Mode { batching: BATCHING, commits: Commits::Transactional, reports_changes };
        let session = ProcessorSession::open(&self.shared, mode)?;
        let producer = producer.into();
        let work = async {
            match self.shared.stopping.run_until_cancelled(self.take_over(producer)).await {
                Some(Ok(producer)) => self.transform_all(&session, producer, handler).await,
                Some(Err(error)) => self.shared.fail(error),
                None => {}
            }
            session.close().await
        };
        tokio::select! {
            result = session.run_until(stop) => result,
            result = work => result,
        }
    }

    /// Takes the transactional id over. That fences its last process, so the group must first have accepted this one.
    async fn take_over(
        &self,
        config: TransactionalProducerConfig,
    ) -> Result<TransactionalProducer, TransactionError> {
        loop {
            if self.shared.membership.epoch().is_some() {
                match self.shared.client.transactional_producer(config.clone()).await {
                    Err(error) if error.retriable() => {
                        tracing::warn!(id = config.id, %error, "cannot take the transactional id over; retrying");
                    }
                    outcome => return outcome,
                }
            }
            sleep(JOIN_CHECK_INTERVAL).await;
        }
    }

    async fn transform_all(
        &self,
        session: &ProcessorSession,
        mut producer: TransactionalProducer,
        mut handler: impl AsyncFnMut(&ConsumerRecord, &Transaction<'_>) -> Result<(), HandlerError>,
    ) {
        let shared = &self.shared;
        let mut backoff =
            Backoff::new(shared.client.config().retry_backoff, shared.client.config().retry_backoff_max);
        let mut timeouts = 0;
        while let Ok(Some((work, ticket))) = session.next().await {
            let records = match work {
                Work::Records(records) => records,
                Work::Change(change) => {
                    ticket.finish(self.report(change).await);
                    continue;
                }
            };
            match self.transact(&mut producer, &ticket, &records, &mut handler).await {
                Ok(()) => {
                    backoff.reset();
                    timeouts = 0;
                }
                Err(Failure::Transient(error)) => {
                    if error.code() == Some(ErrorCode::TransactionTimedOut) {
                        timeouts += 1;
                    }
                    if timeouts >= MAX_TIMEOUTS {
                        return shared.fail(error);
                    }
                    tracing::warn!(group = shared.config.group, %error, "a transaction has failed; repeating its input");
                    shared.with(|ledger, _| ledger.shorten(ticket.job, 0));
                    shared.stopping.run_until_cancelled(sleep(backoff.next_pause(rand::random()))).await;
                }
                Err(Failure::Fatal(error)) => return shared.fail(error),
                Err(Failure::Overdue) => return,
            }
            ticket.finish(Ok(()));
        }
    }

    /// Runs the transaction of one job.
    async fn transact(
        &self,
        producer: &mut TransactionalProducer,
        ticket: &Ticket,
        records: &[ConsumerRecord],
        handler: &mut impl AsyncFnMut(&ConsumerRecord, &Transaction<'_>) -> Result<(), HandlerError>,
    ) -> Result<(), Failure> {
        let shared = &self.shared;
        let mut transaction = shared.until_overdue(producer.begin()).await.ok_or(Failure::Overdue)??;
        let outcome = async {
            let handled = self.fill(&transaction, records, handler).await?;
            shared.with(|ledger, _| ledger.shorten(ticket.job, handled));
            match shared.until_overdue(self.commit_job(&mut transaction, ticket)).await {
                Some(outcome) => outcome.map_err(Failure::from),
                None => Err(Failure::Overdue),
            }
        }
        .await;
        if outcome.is_err() {
            // Dropping the transaction aborts it too, but the process may end before that.
            let _ = timeout(ABORT_TIMEOUT, transaction.abort()).await;
        }
        outcome
    }

    /// Calls the handler for the first records, as long as the transaction has time. Returns their number.
    async fn fill(
        &self,
        transaction: &Transaction<'_>,
        records: &[ConsumerRecord],
        handler: &mut impl AsyncFnMut(&ConsumerRecord, &Transaction<'_>) -> Result<(), HandlerError>,
    ) -> Result<usize, Failure> {
        let until = Instant::now() + TRANSACTION_TIME;
        for (index, record) in records.iter().enumerate() {
            let span = self.span(std::slice::from_ref(record));
            if let Err(error) = call(span, async { handler(record, transaction).await }).await {
                let is_transient = error.is_transient;
                let error = ProcessorError::HandlerFailed {
                    at: record.at(),
                    offset: record.offset,
                    records: 1,
                    error,
                };
                return Err(if is_transient { Failure::Transient(error) } else { Failure::Fatal(error) });
            }
            if Instant::now() > until || self.shared.stopping.is_cancelled() {
                return Ok(index + 1);
            }
        }
        Ok(records.len())
    }

    /// Commits the transaction with the offsets after the job's records.
    async fn commit_job(
        &self,
        transaction: &mut Transaction<'_>,
        ticket: &Ticket,
    ) -> Result<(), TransactionError> {
        let shared = &self.shared;
        let commit = shared.with(|ledger, _| ledger.begin_commit_of(ticket.job));
        let commit = commit.map_err(|lost| TransactionError::MustAbort(AbortReason::Lost(lost)))?;
        let identity = Arc::clone(&shared.identity);
        let offsets =
            OffsetsToSend::new(identity, Some(commit.epoch), commit.offsets.clone(), &shared.commits);
        transaction.add_offsets(Ok(offsets)).await?;
        loop {
            match transaction.commit().await {
                Err(TransactionError::Undecided(error)) if error.retriable() => {
                    tracing::warn!(group = shared.config.group, %error, "the outcome of a transaction is not known yet");
                }
                outcome => break outcome?,
            }
        }
        shared.with(|ledger, _| ledger.end_commit(&commit));
        Ok(())
    }
}
