//! Calls to the coordinator of one transactional id. Any broker passes them on.

use super::error::{AbortReason, TransactionError};
use crate::admin::resolve;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::producer::{Identity, to_identity};
use crate::proto::consumer_service_client::ConsumerServiceClient;
use crate::proto::partition_data::Data;
use crate::proto::producer_service_client::ProducerServiceClient;
use crate::proto::transaction_service_client::TransactionServiceClient;
use crate::{Client, ClientError, DeliveryError, Isolation, Start, proto};
use proto::TransactionOutcome as Outcome;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::backoff::Backoff;
use thalweg_types::batch::BatchHeader;
use thalweg_types::{ErrorCode, Offset, TopicPartition};
use tokio::time::Instant;

/// The coordinator of one transactional id.
#[derive(Clone)]
pub(super) struct Coordinator {
    pub(super) client: Client,
    pub(super) id: Arc<str>,
    /// How long a transaction may be open.
    pub(super) timeout: Duration,
    /// Time limit for each call, retries included.
    pub(super) limit: Duration,
}

/// How a transaction has ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct End {
    pub(super) committed: bool,
    /// The identity for the next transaction. `None`: another producer has taken over.
    pub(super) next: Option<Identity>,
}

impl Coordinator {
    /// Gets a producer id and epoch. Fences earlier producers with this name, and aborts their transaction.
    /// With `current`, this fails with PRODUCER_FENCED if another producer has taken over since.
    pub(super) async fn init_producer(&self, current: Option<Identity>) -> Result<Identity, ClientError> {
        let request = proto::InitProducerRequest {
            producer_id: current.map(|identity| identity.id.get()),
            producer_epoch: current.map(|identity| identity.epoch.get().into()),
            transactional_id: self.id.to_string(),
            transaction_timeout_ms: Some(u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX)),
        };
        let answer = self
            .client
            .call_within(self.limit, |channel| {
                let request = request.clone();
                async move { ProducerServiceClient::new(channel).init_producer(request).await }
            })
            .await?;
        to_identity(answer.producer_id, answer.producer_epoch, true)
    }

    /// Ends a transaction. The call may be repeated: it then gives the same answer.
    async fn end(&self, identity: Identity, outcome: Outcome) -> Result<Identity, ClientError> {
        let request = proto::EndTransactionRequest {
            transactional_id: self.id.to_string(),
            producer_id: identity.id.get(),
            producer_epoch: identity.epoch.get().into(),
            outcome: outcome.into(),
        };
        let (answer, _) = self
            .client
            .change(self.limit, |channel| {
                let request = request.clone();
                async move { TransactionServiceClient::new(channel).end_transaction(request).await }
            })
            .await;
        answer.and_then(|answer| to_identity(answer.producer_id, answer.producer_epoch, true))
    }

    /// Commits a transaction. `maybe_committed` tells whether an earlier call may have committed it, and is
    /// set if this call may have. `written` is the position of one of its records.
    pub(super) async fn commit(
        &self,
        identity: Identity,
        written: Option<&(TopicPartition, Offset)>,
        maybe_committed: &mut bool,
    ) -> Result<End, TransactionError> {
        // Set before the call: the application may stop waiting for it.
        *maybe_committed = true;
        let answer = self.end(identity, Outcome::Commit).await;
        let error = match answer {
            Ok(next) => return Ok(End { committed: true, next: Some(next) }),
            Err(error) if !is_decision(&error) => return Err(TransactionError::Undecided(error)),
            Err(error) => error,
        };
        // A broker may have repeated this call. If the coordinator has lost the id or has given it to another
        // producer since, it may not know how the transaction ended. Readers can tell.
        if let Some(code @ (ErrorCode::ProducerFenced | ErrorCode::UnknownTransactionalId)) = error.code() {
            // No reader can tell if it has only delayed records.
            if written.is_some_and(|(_, offset)| *offset == Offset::NONE) {
                return Err(TransactionError::Undecided(error));
            }
            if self.is_committed(identity, written).await.map_err(TransactionError::Undecided)? {
                let next = self.next_after(code, identity).await.map_err(TransactionError::Undecided)?;
                return Ok(End { committed: true, next });
            }
        }
        *maybe_committed = false;
        Err(self.explain(error))
    }

    /// Aborts a transaction, unless an earlier call may have committed it and has.
    pub(super) async fn abort(
        &self,
        identity: Identity,
        written: Option<&(TopicPartition, Offset)>,
        maybe_committed: bool,
    ) -> Result<End, ClientError> {
        let error = match self.end(identity, Outcome::Abort).await {
            Ok(next) => return Ok(End { committed: false, next: Some(next) }),
            Err(error) => error,
        };
        let (committed, next) = match error.code() {
            Some(ErrorCode::InvalidTransactionState) if maybe_committed => {
                (true, self.end(identity, Outcome::Commit).await?)
            }
            // The server has aborted the transaction itself.
            Some(ErrorCode::TransactionTimedOut | ErrorCode::TransactionAborted) => {
                (false, self.init_producer(Some(identity)).await?)
            }
            Some(code @ (ErrorCode::ProducerFenced | ErrorCode::UnknownTransactionalId)) => {
                let committed = maybe_committed && self.is_committed(identity, written).await?;
                return Ok(End { committed, next: self.next_after(code, identity).await? });
            }
            _ => return Err(error),
        };
        Ok(End { committed, next: Some(next) })
    }

    /// The identity for the next transaction, after the coordinator has refused this one with `code`. `None`:
    /// another producer has taken over.
    async fn next_after(&self, code: ErrorCode, identity: Identity) -> Result<Option<Identity>, ClientError> {
        if code == ErrorCode::ProducerFenced {
            return Ok(None);
        }
        match self.init_producer(Some(identity)).await {
            Err(error) if error.code() == Some(ErrorCode::ProducerFenced) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Adds a consumer's offsets to a transaction. Returns one result for each offset.
    pub(super) async fn add_offsets(
        &self,
        identity: Identity,
        commit: &proto::CommitOffsetsRequest,
    ) -> Result<Vec<proto::CommitResult>, ClientError> {
        let request = proto::AddOffsetsRequest {
            transactional_id: self.id.to_string(),
            producer_id: identity.id.get(),
            producer_epoch: identity.epoch.get().into(),
            commit: Some(commit.clone()),
        };
        let answer = self
            .client
            .call_within(self.limit, |channel| {
                let request = request.clone();
                async move {
                    let service = TransactionServiceClient::new(channel);
                    service.max_decoding_message_size(MAX_CONTROL_MESSAGE).add_offsets(request).await
                }
            })
            .await?;
        if answer.results.len() != commit.offsets.len() {
            return Err(ClientError::Protocol("a commit has another number of results"));
        }
        Ok(answer.results)
    }

    /// Whether readers of committed records see this record of a transaction. Waits until the transaction has
    /// ended in the partition. A transaction without records there counts as aborted, also if they were lost.
    async fn is_committed(
        &self,
        identity: Identity,
        written: Option<&(TopicPartition, Offset)>,
    ) -> Result<bool, ClientError> {
        let Some(&(ref at, offset)) = written.filter(|(_, offset)| *offset != Offset::NONE) else {
            return Ok(false);
        };
        if !self.wait_until_stable(at, offset).await? {
            return Ok(false);
        }
        // After a loss, another producer's record can have the offset.
        let is_own = |batch: BatchHeader| {
            batch.producer_id == identity.id
                && batch.producer_epoch == identity.epoch
                && batch.base_offset <= offset
                && batch.record_count > 0
        };
        Ok(self.next_committed_batch(at, offset).await?.is_some_and(is_own))
    }

    /// Waits until no transaction is open at the offset of an acknowledged record. Returns `false` if the
    /// partition ends before it, as it can after an unclean election or a restore.
    async fn wait_until_stable(&self, at: &TopicPartition, offset: Offset) -> Result<bool, ClientError> {
        let config = self.client.config();
        let mut backoff = Backoff::new(config.retry_backoff, config.retry_backoff_max);
        let begun = Instant::now();
        let topic = at.topic.as_str();
        let end = |isolation| resolve(&self.client, topic, None, at.partition, Start::Latest, isolation);
        while end(Isolation::ReadCommitted).await? <= offset {
            if end(Isolation::ReadUncommitted).await? <= offset {
                return Ok(false);
            }
            if begun.elapsed() >= self.limit {
                let message = format!("the transaction has not ended in {at} yet");
                return Err(ApiError::new(ErrorCode::ConcurrentTransactions, message).into());
            }
            tokio::time::sleep(backoff.next_pause(rand::random())).await;
        }
        Ok(true)
    }

    /// The first batch that a reader of committed records gets from this offset on.
    async fn next_committed_batch(
        &self,
        at: &TopicPartition,
        offset: Offset,
    ) -> Result<Option<BatchHeader>, ClientError> {
        let request = proto::FetchRequest {
            partitions: vec![proto::FetchPartition {
                topic: at.topic.to_string(),
                partition: at.partition.get(),
                offset: offset.get(),
                max_bytes: Some(1),
                ..Default::default()
            }],
            min_bytes: Some(0),
            isolation_level: proto::IsolationLevel::ReadCommitted.into(),
            format: proto::RecordFormat::Batches.into(),
            ..Default::default()
        };
        let answer = self
            .client
            .call_within(self.limit, |channel| {
                let request = request.clone();
                async move {
                    let service = ConsumerServiceClient::new(channel);
                    service.max_decoding_message_size(MAX_CONTROL_MESSAGE).fetch(request).await
                }
            })
            .await?;
        match answer.partitions.into_iter().next() {
            Some(proto::PartitionData { error: Some(error), .. }) => Err(ApiError::from_proto(&error).into()),
            Some(proto::PartitionData { data: Some(Data::RecordBatches(bytes)), .. })
                if !bytes.is_empty() =>
            {
                let header = BatchHeader::parse(&bytes);
                header.map(Some).map_err(|_| ClientError::Protocol("a fetched batch has no valid header"))
            }
            _ => Ok(None),
        }
    }

    /// The error of a producer that was replaced.
    pub(super) fn fenced(&self) -> TransactionError {
        TransactionError::Fenced { id: Arc::clone(&self.id) }
    }

    /// Converts the refusal of a commit.
    fn explain(&self, error: ClientError) -> TransactionError {
        self.of_code(error.code()).unwrap_or_else(|| TransactionError::MustAbort(AbortReason::Refused(error)))
    }

    /// Converts the refusal of offsets.
    pub(super) fn explain_offsets(&self, error: ClientError) -> TransactionError {
        let code = error.code();
        self.of_code(code).unwrap_or_else(|| TransactionError::MustAbort(AbortReason::Offsets(error.into())))
    }

    /// Converts the error of a record.
    pub(super) fn explain_delivery(&self, error: &DeliveryError) -> TransactionError {
        let other = || TransactionError::MustAbort(AbortReason::Delivery(error.clone()));
        self.of_code(error.code()).unwrap_or_else(other)
    }

    /// The error for a code that says how the transaction has ended.
    fn of_code(&self, code: Option<ErrorCode>) -> Option<TransactionError> {
        match code? {
            ErrorCode::ProducerFenced => Some(self.fenced()),
            ErrorCode::TransactionTimedOut => Some(TransactionError::TimedOut { timeout: self.timeout }),
            _ => None,
        }
    }
}

/// Whether the coordinator would refuse a repeated commit in the same way.
fn is_decision(error: &ClientError) -> bool {
    use ErrorCode as E;
    matches!(
        error.code(),
        Some(
            E::ProducerFenced
                | E::TransactionTimedOut
                | E::TransactionAborted
                | E::InvalidTransactionState
                | E::UnknownTransactionalId
        )
    )
}
