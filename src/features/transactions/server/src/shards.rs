//! The topic `__transaction_state`. Its partitions are the shards of transactional ids. The topic does not
//! exist before the first transactional id is used.

use crate::Transactions;
use thalweg_cluster_logs::local::{InternalTopic, time_left};
use thalweg_proto::ApiError;
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;
use thalweg_types::{ErrorCode, PartitionId, TopicPartition};
use tokio::time::Instant;

/// Whether this broker's metadata has the topic.
fn has_topic(transactions: &Transactions) -> bool {
    transactions.context.metadata.image().topic(TRANSACTIONS_TOPIC).is_some()
}

/// Whether the cluster has the topic.
///
/// Errors: `COORDINATOR_NOT_AVAILABLE` if nobody can tell yet.
pub async fn exists(transactions: &Transactions) -> Result<bool, ApiError> {
    transactions.local.has_internal_topic(TRANSACTIONS_TOPIC).await
}

/// All shards. None before the topic exists.
pub fn all(transactions: &Transactions) -> Vec<TopicPartition> {
    let image = transactions.context.metadata.image();
    let Some(topic) = image.topic(TRANSACTIONS_TOPIC) else { return Vec::new() };
    (0..)
        .zip(topic.partitions.iter())
        .map(|(at, _)| TopicPartition::new(topic.name.clone(), PartitionId(at)))
        .collect()
}

/// Checks that transactional ids can exist, for a call that does not create one.
///
/// Errors: `COORDINATOR_NOT_AVAILABLE`, `UNKNOWN_TRANSACTIONAL_ID`.
pub async fn check_topic(transactions: &Transactions) -> Result<(), ApiError> {
    if has_topic(transactions) || exists(transactions).await? {
        return Ok(());
    }
    let message =
        "no transactional id was used in this cluster yet. A producer creates one with InitProducer";
    Err(ApiError::new(ErrorCode::UnknownTransactionalId, message).with_field("transactional_id"))
}

/// Creates the topic if it does not exist, and waits until this broker knows it.
///
/// Errors: `COORDINATOR_NOT_AVAILABLE`, and those of the controllers.
pub async fn create_topic(transactions: &Transactions, until: Instant) -> Result<(), ApiError> {
    if has_topic(transactions) {
        return Ok(());
    }
    let within = time_left(until);
    let version =
        transactions.local.controller.create_internal_topic(InternalTopic::Transactions, within).await?;
    let mut versions = transactions.context.metadata.watch();
    let created = versions.wait_for(|here| *here >= version);
    if tokio::time::timeout_at(until, created).await.is_err() {
        let message = "this broker does not know the new topic for transactions yet; retry";
        return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
    }
    Ok(())
}
