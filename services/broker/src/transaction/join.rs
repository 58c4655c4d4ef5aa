//! Adds partitions to a transaction before its first batch is appended there.

use super::markers::MARKERS_A_TURN;
use super::{call, check, markers, shards};
use crate::access::Caller;
use crate::transaction::Transactions;
use std::collections::BTreeMap;
use thalweg_core::group::OFFSETS_TOPIC;
use thalweg_core::metadata::features::SECURE_KAFKA_LEVEL;
use thalweg_core::transaction::{EndMarker, TransactionalId};
use thalweg_core::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_partition::append::Write;
use thalweg_partition::transaction::MarkerHold;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};

/// A producer's open transaction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transaction {
    /// The producer's transactional id.
    pub id: TransactionalId,
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
}

impl Transaction {
    /// Checks the fields of a request that name a transaction.
    pub fn named(id: &str, producer_id: i64, producer_epoch: i32) -> Result<Transaction, ApiError> {
        let id = check::transactional_id(id, "transactional_id")?;
        let (producer_id, producer_epoch) = check::producer(producer_id, producer_epoch)?;
        Ok(Transaction { id, producer_id, producer_epoch })
    }
}

/// Markers of a producer's previous transaction, which a leader has appended before the records of the next
/// one.
pub type EarlyMarkers = Vec<(Write, MarkerHold)>;

/// Adds these partitions to the transaction. Returns when that is durable, so that the coordinator ends the
/// transaction there too. Returns the markers of the previous transaction that it has appended. Keep them
/// until the records are appended: both are then synced and replicated together.
///
/// Errors: `CONCURRENT_TRANSACTIONS` if the previous transaction is not complete at the caller's deadline;
/// `PRODUCER_FENCED`, `TRANSACTION_TIMED_OUT` or `TRANSACTION_ABORTED` if the transaction has ended.
pub async fn join(
    transactions: &Transactions,
    caller: &Caller,
    transaction: &Transaction,
    partitions: impl IntoIterator<Item = (&str, i32)>,
) -> Result<EarlyMarkers, ApiError> {
    let partitions = Vec::from_iter(partitions);
    let joined = ask(transactions, caller, transaction, &partitions, false).await?;
    write_markers(transactions, transaction, &joined, &partitions).await
}

/// Like [`join`], for a transaction that may end without a new epoch. Before records are appended, pass the answer
/// to [`write_markers`]. With `only_verifies`, the producer must have added the partitions.
///
/// Errors: as `join`, and `INVALID_TRANSACTION_STATE`, `INCOMPATIBLE_FEATURE_LEVEL`.
pub async fn join_in_shared_epoch(
    transactions: &Transactions,
    caller: &Caller,
    transaction: &Transaction,
    partitions: &[(&str, i32)],
    only_verifies: bool,
) -> Result<internal::JoinTransactionReply, ApiError> {
    shards::check_level(transactions, SECURE_KAFKA_LEVEL)?;
    ask(transactions, caller, transaction, partitions, only_verifies).await
}

async fn ask(
    transactions: &Transactions,
    caller: &Caller,
    transaction: &Transaction,
    partitions: &[(&str, i32)],
    only_verifies: bool,
) -> Result<internal::JoinTransactionReply, ApiError> {
    let image = transactions.engine.metadata.snapshot();
    let metadata_version = image.version().get();
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topic = |(topic, partitions): (&str, Vec<i32>)| {
        // The records go to the replica, which may be of an earlier topic than the metadata has.
        let replica = partitions.first().and_then(|first| transactions.engine.led_here(topic, *first).ok());
        let id =
            replica.map(|replica| replica.topic_id()).or_else(|| image.topic(topic).map(|topic| topic.id));
        let topic_id = id.map(|id| id.0.to_vec().into()).unwrap_or_default();
        v1::TopicPartitions { topic: topic.to_owned(), partitions, topic_id }
    };
    let request = internal::JoinTransaction {
        transactional_id: transaction.id.to_string(),
        producer_id: transaction.producer_id.get(),
        producer_epoch: transaction.producer_epoch.get().into(),
        topics: topics.into_iter().map(topic).collect(),
        metadata_version,
        only_verifies,
    };
    drop(image);
    let joined = call::join(transactions, caller, &transaction.id, request).await?;
    if transactions.access.is_on() {
        transactions.producers.confirm(transaction);
    }
    Ok(joined)
}

/// Appends the markers that must come before the transaction's first batch in these partitions.
pub async fn write_markers(
    transactions: &Transactions,
    transaction: &Transaction,
    joined: &internal::JoinTransactionReply,
    partitions: &[(&str, i32)],
) -> Result<EarlyMarkers, ApiError> {
    let mut written = Vec::new();
    let with_records = partitions.iter().filter(|(topic, _)| *topic != OFFSETS_TOPIC);
    for (index, &(topic, partition)) in with_records.enumerate() {
        if let Some(previous) = &joined.previous {
            // The coordinator writes this marker too. If it cannot be written here, the partition refuses the
            // records.
            match markers::write_early(transactions, topic, partition, previous) {
                Ok(write) => written.push(write),
                Err(error) => {
                    tracing::debug!(%topic, partition, %error, "the previous transaction's end could not be written");
                }
            }
        } else if joined.began_after.is_some() {
            let Transaction { producer_id, producer_epoch, .. } = *transaction;
            let marker = EndMarker::before_transaction(producer_id, producer_epoch, joined.last_marker);
            written.push(markers::write_before_transaction(transactions, topic, partition, &marker)?);
        } else {
            break;
        }
        if index % MARKERS_A_TURN == MARKERS_A_TURN - 1 {
            tokio::task::yield_now().await;
        }
    }
    Ok(written)
}

/// Whether a partition may have refused a batch because the transaction has ended.
pub fn is_ended(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::InvalidProducerEpoch | ErrorCode::ConcurrentTransactions)
}

/// The reason why a partition refused a batch of the transaction with `error`. If the transaction has ended,
/// the partition only knows that the epoch is old. The coordinator knows why the transaction has ended.
pub async fn explain(
    transactions: &Transactions,
    caller: &Caller,
    transaction: &Transaction,
    partition: (&str, i32),
    error: ApiError,
) -> ApiError {
    if !is_ended(&error) {
        return error;
    }
    join(transactions, caller, transaction, [partition]).await.err().unwrap_or(error)
}
