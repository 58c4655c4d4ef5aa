//! Adds partitions to a transaction before its first batch is appended there.

use super::markers::MARKERS_PER_YIELD;
use super::{call, markers};
use crate::Transactions;
use std::collections::BTreeMap;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::hooks::{EarlyMarkers, JoinMode};
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::transaction::EndMarker;

/// See [`TransactionHook::join`](thalweg_cluster_logs::hooks::TransactionHook::join).
pub async fn join(
    transactions: &Transactions,
    caller: &Caller,
    transaction: &Transaction,
    partitions: &[(&str, i32)],
    mode: JoinMode,
) -> Result<internal::JoinTransactionReply, ApiError> {
    let only_verifies = match mode {
        JoinMode::OwnEpoch => false,
        JoinMode::SharedEpoch { only_verifies } => only_verifies,
    };
    let image = transactions.context.metadata.snapshot();
    let metadata_version = image.version().get();
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topic = |(topic, partitions): (&str, Vec<i32>)| {
        // The records go to the replica, which may be of an earlier topic than the metadata has.
        let replica =
            partitions.first().and_then(|first| transactions.local.partitions.led(topic, *first).ok());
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
    if transactions.owners.is_enforced() {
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
        if index % MARKERS_PER_YIELD == MARKERS_PER_YIELD - 1 {
            tokio::task::yield_now().await;
        }
    }
    Ok(written)
}
