//! Transactions: records in several partitions, and consumer offsets, that are committed atomically.
//!
//! ```text
//!   Transaction ── send ──────────► Producer ── its batches carry the transaction's epoch ──► leaders
//!        │       └ send_offsets ─┐
//!        └ commit, abort, drop ──┴► Coordinator (calls through any broker)
//! ```
//!
//! Each transaction has its own producer epoch, which the end of the previous one returned. So a delayed
//! batch of an ended transaction has an older epoch, and the servers refuse it.

mod background;
mod config;
mod coordinator;
mod error;

pub use config::TransactionalProducerConfig;
pub use error::{AbortReason, TransactionError};

use crate::consumer::{OffsetsToSend, SentOffsets};
use crate::ids::random_number;
use crate::producer::{Identity, Outcomes};
use crate::{
    Client, ClientError, CommitError, Consumer, Delay, DelayedDelivery, DelayedRecord, Delivery,
    DeliveryError, OffsetAndMetadata, Producer, ProducerRecord, RecordMetadata, SendError, proto,
};
use background::BackgroundCommit;
use coordinator::{Coordinator, End};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicName, TopicPartition};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Sends records in transactions. Made by [`Client::transactional_producer`].
///
/// By default, readers get the records of a transaction when it is committed, and never those of an aborted
/// one. If the transaction also has the offsets of a consumer, a program that reads, processes and writes counts
/// each record exactly once, even if it is killed and restarted. [`Processor::transform`](crate::Processor::transform)
/// runs such a loop. You can also write it yourself:
///
/// ```no_run
/// use std::time::Duration;
/// use thalweg_client::{Client, ConsumerConfig, Record};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::connect("127.0.0.1:9292").await?;
/// let config = ConsumerConfig::new("billing").enable_auto_commit(false);
/// let mut consumer = client.consumer(config)?;
/// consumer.subscribe(["orders"])?;
/// let mut producer = client.transactional_producer("billing-1").await?;
/// loop {
///     let orders = consumer.poll(Duration::from_secs(1)).await?;
///     let mut transaction = producer.begin().await?;
///     for order in &orders {
///         transaction.send(Record::new("invoices").value(&order.value.as_deref().unwrap_or_default())).await?;
///     }
///     transaction.send_offsets(&consumer).await?;
///     transaction.commit().await?;
/// }
/// # }
/// ```
///
/// This program ends at the first error, and continues correctly when it is started again. To continue
/// without a restart, go back to the committed offsets:
///
/// ```no_run
/// # use std::time::Duration;
/// # use thalweg_client::{Consumer, ConsumerRecord, Record, TransactionError, TransactionalProducer};
/// async fn process(
///     producer: &mut TransactionalProducer,
///     consumer: &Consumer,
///     orders: &[ConsumerRecord],
/// ) -> Result<(), TransactionError> {
///     let mut transaction = producer.begin().await?;
///     for order in orders {
///         transaction.send(Record::new("invoices").value(&order.value.as_deref().unwrap_or_default())).await?;
///     }
///     transaction.send_offsets(consumer).await?;
///     transaction.commit().await
/// }
///
/// # async fn example(mut producer: TransactionalProducer, mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
/// loop {
///     let orders = consumer.poll(Duration::from_secs(1)).await?;
///     match process(&mut producer, &consumer, &orders).await {
///         // The transaction is aborted. Read its input again.
///         Err(error) if error.retriable() => consumer.seek_to_committed(),
///         other => other?,
///     }
/// }
/// # }
/// ```
pub struct TransactionalProducer {
    producer: Producer,
    coordinator: Coordinator,
    /// Runs the abort of a dropped transaction. It may be dropped outside of an async function.
    runtime: Handle,
    next: Next,
    /// The last commit in the background, until it is known that the application has its result.
    last_commit: Option<Arc<BackgroundCommit>>,
    /// A random number for this producer, and how many offset commits it has sent. With them, a coordinator
    /// ignores a delayed commit.
    life: u64,
    commits_sent: u64,
    /// When the coordinator is last known to have used the id, and after which time `begin` renews the id.
    used_at: Instant,
    renew_after: Duration,
}

/// An open transaction of a [`TransactionalProducer`].
///
/// [`commit`](Self::commit) makes its records and offsets count. If the transaction is dropped instead, it is
/// aborted in the background. After an error, drop it; the [error](TransactionError) says how to continue.
pub struct Transaction<'a> {
    owner: &'a mut TransactionalProducer,
    open: Open,
    /// Whether the application has sent anything, so that the servers may know the transaction.
    is_used: AtomicBool,
    /// Why the transaction cannot be committed, if its offsets were refused or not sent completely.
    failure: Option<TransactionError>,
    /// The error of the first record that the producer has refused. It also prevents the commit.
    refused_record: OnceLock<SendError>,
    /// Whether the transaction was committed, once it has ended.
    ended: Option<bool>,
}

/// What comes before the next transaction.
enum Next {
    /// Nothing. The next transaction has this producer id and epoch.
    Ready(Identity),
    /// The last transaction must be ended.
    Open(Open),
    /// A task ends the last transaction.
    Ending(Open, JoinHandle<Result<End, ClientError>>),
    /// Another producer has taken over: there is no next transaction.
    Fenced,
}

/// A transaction that has not ended, as far as the producer knows.
#[derive(Clone)]
struct Open {
    /// The producer id and epoch. While `previous` is set, these are those of the previous transaction.
    identity: Identity,
    /// The commit of the previous transaction, until its result has given this one its identity.
    previous: Option<Arc<BackgroundCommit>>,
    outcomes: Arc<Outcomes>,
    /// Whether a commit was sent that has no answer yet.
    maybe_committed: bool,
    /// The offsets in the transaction, of which the consumers must learn.
    offsets: Vec<SentOffsets>,
}

impl TransactionalProducer {
    pub(crate) async fn start(
        client: Client,
        config: TransactionalProducerConfig,
    ) -> Result<TransactionalProducer, TransactionError> {
        config.check().map_err(ClientError::from)?;
        let TransactionalProducerConfig { id, timeout, renew_after, producer } = config;
        let (id, limit): (Arc<str>, _) = (id.into(), producer.max_block);
        let coordinator = Coordinator { client: client.clone(), id: Arc::clone(&id), timeout, limit };
        client.static_members().joined(limit).await?;
        let identity = coordinator.init_producer(None).await?;
        let producer = Producer::start_transactional(client, producer, id);
        let next = Next::Ready(identity);
        Ok(TransactionalProducer {
            producer,
            coordinator,
            runtime: Handle::current(),
            next,
            last_commit: None,
            life: random_number(),
            commits_sent: 0,
            used_at: Instant::now(),
            renew_after,
        })
    }

    /// Begins a transaction. If the previous one was dropped, first waits until it is aborted.
    ///
    /// The servers learn about the transaction with its first record or offset, and its timeout begins then.
    /// After a [quiet time](TransactionalProducerConfig::renew_after), this call first renews the id.
    pub async fn begin(&mut self) -> Result<Transaction<'_>, TransactionError> {
        let mut identity = self.end_last_and_report().await?.ok_or_else(|| self.coordinator.fenced())?;
        if self.used_at.elapsed() >= self.renew_after {
            identity = self.renew(identity).await?;
        }
        let outcomes = self.producer.begin_transaction(identity);
        let open = Open::new(identity, outcomes);
        // In case the application leaks the transaction.
        self.next = Next::Open(open.clone());
        Ok(Transaction {
            owner: self,
            open,
            is_used: AtomicBool::new(false),
            failure: None,
            refused_record: OnceLock::new(),
            ended: None,
        })
    }

    /// Closes the producer. If the last transaction was dropped, first waits until it is aborted.
    pub async fn close(mut self) -> Result<(), TransactionError> {
        self.end_last_and_report().await?;
        self.producer.close().await?;
        Ok(())
    }

    /// The name of the producer.
    pub fn transactional_id(&self) -> &str {
        &self.coordinator.id
    }

    /// Gets the next identity between two transactions, which creates the id again if it has expired. The
    /// call names the current identity, so it never replaces a successor.
    async fn renew(&mut self, current: Identity) -> Result<Identity, TransactionError> {
        match self.coordinator.init_producer(Some(current)).await {
            Ok(identity) => {
                self.used_at = Instant::now();
                Ok(identity)
            }
            Err(error) if error.code() == Some(ErrorCode::ProducerFenced) => {
                self.next = Next::Fenced;
                Err(self.coordinator.fenced())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Like [`end_last`](Self::end_last), but first reports a commit in the background that has failed or is
    /// undecided.
    async fn end_last_and_report(&mut self) -> Result<Option<Identity>, TransactionError> {
        let ended = self.end_last().await;
        let Some(commit) = &self.last_commit else { return Ok(ended?) };
        commit.check_reported()?;
        let identity = ended.map_err(|error| commit.explain(error))?;
        self.last_commit = None;
        Ok(identity)
    }

    /// Waits until the last transaction has ended. Returns the identity for the next one, or `None` if
    /// another producer has taken over. Cancel safe.
    async fn end_last(&mut self) -> Result<Option<Identity>, ClientError> {
        loop {
            self.next = match &mut self.next {
                Next::Ready(identity) => return Ok(Some(*identity)),
                Next::Fenced => return Ok(None),
                Next::Ending(open, task) => match task.await {
                    Ok(Ok(end)) => end.into(),
                    // No server answered in time, or the runtime of the task has ended.
                    Ok(Err(_)) | Err(_) => Next::Open(open.clone()),
                },
                Next::Open(open) => {
                    open.clone().abort(self.producer.clone(), self.coordinator.clone()).await?.into()
                }
            };
        }
    }
}

impl From<End> for Next {
    fn from(end: End) -> Next {
        end.next.map_or(Next::Fenced, Next::Ready)
    }
}

impl Open {
    fn new(identity: Identity, outcomes: Arc<Outcomes>) -> Open {
        Open { identity, previous: None, outcomes, maybe_committed: false, offsets: Vec::new() }
    }

    /// Aborts the transaction, unless it turns out to be committed. First waits for the commit of the
    /// previous one.
    async fn abort(mut self, producer: Producer, coordinator: Coordinator) -> Result<End, ClientError> {
        if let Some(previous) = self.previous.take() {
            producer.fail_held();
            match previous.result().await? {
                Ok(End { next: Some(identity), .. }) => self.identity = identity,
                Ok(End { next: None, .. }) => return Ok(End { committed: false, next: None }),
                // No record of this transaction was sent. The servers know only the previous one.
                Err(_) => self = previous.open.clone(),
            }
        }
        producer.end_transaction().await;
        let end = coordinator.abort(self.identity, self.outcomes.written(), self.maybe_committed).await?;
        if end.committed {
            self.offsets.iter().for_each(SentOffsets::committed);
        }
        Ok(end)
    }
}

impl<'a> Transaction<'a> {
    /// Sends a record like [`Producer::send`](crate::Producer::send), as a part of the transaction. There is
    /// no need to await the returned [`Delivery`]: [`commit`](Self::commit) waits for all records.
    pub fn send<'r>(
        &self,
        record: impl Into<ProducerRecord<'r>>,
    ) -> impl Future<Output = Result<Delivery, TransactionError>> {
        self.send_record(record.into())
    }

    async fn send_record(&self, record: ProducerRecord<'_>) -> Result<Delivery, TransactionError> {
        self.check_usable()?;
        self.accepted(self.owner.producer.send(record).await)
    }

    /// Sends a record like [`send`](Self::send), but never waits: see
    /// [`Producer::try_send`](crate::Producer::try_send). After `BufferFull` or `MetadataNotReady`, send the
    /// record again: the transaction can still be committed.
    pub fn try_send<'r>(&self, record: impl Into<ProducerRecord<'r>>) -> Result<Delivery, TransactionError> {
        self.check_usable()?;
        match self.owner.producer.try_send(record) {
            // The caller is expected to send the record again.
            Err(error @ (SendError::BufferFull { .. } | SendError::MetadataNotReady { .. })) => {
                Err(error.into())
            }
            sent => self.accepted(sent),
        }
    }

    /// The topic's current number of partitions: see [`Producer::partition_count`](crate::Producer::partition_count).
    pub async fn partition_count(&self, topic: &str) -> Result<u32, TransactionError> {
        Ok(self.owner.producer.partition_count(topic).await?)
    }

    /// Sends a record like [`send`](Self::send), and calls `callback` with its outcome: see
    /// [`Producer::send_with`](crate::Producer::send_with).
    pub fn send_with<'r>(
        &self,
        record: impl Into<ProducerRecord<'r>>,
        callback: impl FnOnce(Result<RecordMetadata, DeliveryError>) + Send + 'static,
    ) -> impl Future<Output = Result<(), TransactionError>> {
        let usable = self.check_usable();
        let sent = self.owner.producer.send_with(record, callback);
        async move {
            usable?;
            self.accepted(sent.await)
        }
    }

    /// Sends a record like [`Producer::send_delayed`](crate::Producer::send_delayed). It is delivered only if the
    /// transaction is committed.
    pub async fn send_delayed<'r>(
        &self,
        record: impl Into<ProducerRecord<'r>>,
        delay: Delay<'_>,
    ) -> Result<DelayedDelivery, TransactionError> {
        self.check_usable()?;
        self.accepted(self.owner.producer.send_delayed(record, delay).await)
    }

    /// Sends a record like [`send_delayed`](Self::send_delayed), and calls `callback` with its outcome.
    pub async fn send_delayed_with<'r>(
        &self,
        record: impl Into<ProducerRecord<'r>>,
        delay: Delay<'_>,
        callback: impl FnOnce(Result<DelayedRecord, DeliveryError>) + Send + 'static,
    ) -> Result<(), TransactionError> {
        self.check_usable()?;
        self.accepted(self.owner.producer.send_delayed_with(record, delay, callback).await)
    }

    /// Sends records like [`Producer::send_conditional`](crate::Producer::send_conditional), as a part of the
    /// transaction. After a conflict the transaction cannot be committed.
    pub async fn send_conditional<'r>(
        &self,
        records: impl IntoIterator<Item = impl Into<ProducerRecord<'r>>>,
        expected: Offset,
    ) -> Result<Delivery, TransactionError> {
        self.check_usable()?;
        self.accepted(self.owner.producer.send_conditional(records, expected).await)
    }

    /// Commits the offsets of all records that the consumer has returned, as a part of the transaction. They
    /// count when the transaction is committed.
    ///
    /// Call this after the records are processed, and before the next call for records. The consumer must not
    /// commit the same offsets itself, so its
    /// [`enable_auto_commit`](crate::ConsumerConfig::enable_auto_commit) must be false.
    ///
    /// If the future is dropped before it is ready, the transaction cannot be committed any more.
    pub fn send_offsets<'t>(
        &'t mut self,
        consumer: &Consumer,
    ) -> impl Future<Output = Result<(), TransactionError>> + Send + use<'t, 'a> {
        self.add_offsets(consumer.offsets_to_send())
    }

    /// Commits these offsets of a consumer like [`send_offsets`](Self::send_offsets). Each offset is that of
    /// the next record to read. This is for transactions with only some of the returned records.
    pub fn send_chosen_offsets<'t, O: IntoIterator<Item = (TopicPartition, OffsetAndMetadata)>>(
        &'t mut self,
        consumer: &Consumer,
        offsets: O,
    ) -> impl Future<Output = Result<(), TransactionError>> + Send + use<'t, 'a, O> {
        self.add_offsets(consumer.chosen_offsets_to_send(offsets))
    }

    /// Not an `async fn`: the failure must also be set if the future is dropped before its first poll.
    pub(crate) fn add_offsets<'t>(
        &'t mut self,
        offsets: Result<OffsetsToSend, TransactionError>,
    ) -> impl Future<Output = Result<(), TransactionError>> + Send + use<'t, 'a> {
        // Without the offsets, a commit would let the records be processed again.
        let cancelled = TransactionError::MustAbort(AbortReason::OffsetsCancelled);
        let earlier = self.check_open().map(|()| self.failure.replace(cancelled));
        async move {
            let earlier = earlier?;
            let outcome = match offsets {
                Ok(offsets) => self.send_all_offsets(offsets).await,
                Err(error) => Err(error),
            };
            self.failure = outcome.clone().err().or(earlier);
            outcome
        }
    }

    async fn send_all_offsets(&mut self, offsets: OffsetsToSend) -> Result<(), TransactionError> {
        match self.wait_for_identity().await {
            // Whatever becomes of the previous transaction, this one lacks its offsets.
            Err(TransactionError::PreviousUndecided(error)) => {
                return Err(self.owner.coordinator.explain_offsets(error));
            }
            other => other?,
        }
        let TransactionalProducer { coordinator, life, commits_sent, .. } = &mut *self.owner;
        for mut part in offsets.requests() {
            self.is_used.store(true, Ordering::Relaxed);
            *commits_sent += 1;
            (part.commit_life, part.commit_number) = (Some(*life), Some(*commits_sent));
            let results = coordinator.add_offsets(self.open.identity, &part).await;
            let results = results.map_err(|error| coordinator.explain_offsets(error))?;
            let refused = |(offset, result): (&proto::OffsetToCommit, proto::CommitResult)| {
                let topic = TopicName::new(&offset.topic).expect("the name of a known topic");
                let at = TopicPartition::new(topic, PartitionId(offset.partition));
                Some((at, ApiError::from_proto(&result.error?)))
            };
            let refused: Vec<_> = part.offsets.iter().zip(results).filter_map(refused).collect();
            if !refused.is_empty() {
                return Err(TransactionError::MustAbort(AbortReason::Offsets(CommitError::Partitions(
                    refused,
                ))));
            }
        }
        self.open.offsets.push(offsets.into_sent());
        Ok(())
    }

    /// Commits the transaction. Waits until every record is acknowledged, and until the result is durable.
    /// Readers see the records shortly afterwards.
    ///
    /// If this fails, the transaction is not committed, with one exception: after
    /// [`Undecided`](TransactionError::Undecided), call `commit` again to find out. That only happens if no
    /// server answers within [`max_block`](crate::ProducerConfig::max_block). After
    /// [`commit_and_begin`](Self::commit_and_begin), this first waits for the [previous
    /// commit](Self::previous_commit), and returns its errors.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        match self.ended {
            Some(true) => return Ok(()),
            Some(committed) => return Err(TransactionError::Ended { committed }),
            None => {}
        }
        self.previous_commit().await?;
        // If the previous commit gave no identity, another producer has taken over.
        let identity = self.open.previous.is_none().then_some(self.open.identity);
        let TransactionalProducer { producer, coordinator, .. } = &*self.owner;
        if !self.open.maybe_committed {
            self.check_complete()?;
            if !self.is_used.load(Ordering::Relaxed) {
                self.end(End { committed: true, next: identity });
                return Ok(());
            }
            if identity.is_none() {
                return Err(coordinator.fenced());
            }
            let delivered = producer.flush_transaction().written().await;
            delivered.map_err(|error| coordinator.explain_delivery(&error))?;
            producer.end_transaction().await;
            // Set before the attempt: the application may stop waiting for it.
            self.open.maybe_committed = true;
            if let Some(next) = producer.commit_on_stream(self.open.identity).await {
                self.end(End { committed: true, next: Some(next) });
                return Ok(());
            }
        }
        let (identity, written) = (self.open.identity, self.open.outcomes.written());
        let end = coordinator.commit(identity, written, &mut self.open.maybe_committed).await?;
        self.end(end);
        Ok(())
    }

    /// Aborts the transaction: none of its records and offsets count. Fails if the transaction is already
    /// committed, or if no server answers; then the servers abort it after its timeout.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        if self.ended.is_none() {
            let end = match self.needs_abort() {
                false => End { committed: false, next: Some(self.open.identity) },
                true => {
                    let (producer, coordinator) =
                        (self.owner.producer.clone(), self.owner.coordinator.clone());
                    self.open.clone().abort(producer, coordinator).await?
                }
            };
            self.end(end);
        }
        match self.ended {
            Some(true) => Err(TransactionError::Ended { committed: true }),
            _ => Ok(()),
        }
    }

    /// Whether the servers may know this transaction, or the end of the previous one is not known.
    fn needs_abort(&self) -> bool {
        self.is_used.load(Ordering::Relaxed) || self.open.previous.is_some()
    }

    fn end(&mut self, end: End) {
        if end.committed {
            self.open.offsets.iter().for_each(SentOffsets::committed);
        }
        // The servers do not see an empty transaction.
        if self.is_used.load(Ordering::Relaxed) {
            self.owner.used_at = Instant::now();
        }
        self.ended = Some(end.committed);
        self.owner.next = end.into();
    }

    /// Fails if the transaction has ended or is being committed.
    fn check_open(&self) -> Result<(), TransactionError> {
        match self.ended {
            Some(committed) => Err(TransactionError::Ended { committed }),
            None if self.open.maybe_committed => Err(TransactionError::Committing),
            None => Ok(()),
        }
    }

    /// Marks the transaction as used if the producer has accepted a record. The servers refuse the commit of
    /// a transaction without records and offsets.
    #[inline]
    fn accepted<T>(&self, sent: Result<T, SendError>) -> Result<T, TransactionError> {
        if sent.is_ok() && !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        if let Err(error) = &sent {
            self.refused_record.get_or_init(|| error.clone());
        }
        Ok(sent?)
    }

    /// Fails if the transaction lacks a record or offsets that the application has sent.
    fn check_complete(&self) -> Result<(), TransactionError> {
        match (&self.failure, self.refused_record.get()) {
            (Some(failure), _) => Err(failure.clone()),
            (None, Some(error)) => Err(error.clone().into()),
            (None, None) => Ok(()),
        }
    }

    /// Fails if a further record would be useless.
    #[inline]
    fn check_usable(&self) -> Result<(), TransactionError> {
        if self.ended.is_some() || self.open.maybe_committed || self.open.outcomes.failed_records() > 0 {
            self.check_open()?;
            if let Some(previous) = &self.open.previous
                && let Some(failure) = previous.failure(&self.owner.coordinator)
            {
                return Err(failure);
            }
            let failure = self.open.outcomes.first_failure().cloned();
            let failure = failure.unwrap_or(DeliveryError::TransactionAborted);
            return Err(self.owner.coordinator.explain_delivery(&failure));
        }
        Ok(())
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.ended.is_some() {
            return;
        }
        self.owner.next = match self.needs_abort() {
            false => Next::Ready(self.open.identity),
            true => {
                let (producer, coordinator) = (self.owner.producer.clone(), self.owner.coordinator.clone());
                let abort = self.open.clone().abort(producer, coordinator);
                Next::Ending(self.open.clone(), self.owner.runtime.spawn(abort))
            }
        };
    }
}
