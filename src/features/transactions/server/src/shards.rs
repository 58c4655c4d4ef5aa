//! The topic `__transaction_state`. Its partitions are the shards of transactional ids. The topic does not
//! exist before the first transactional id is used.

use crate::Transactions;
use thalweg_cluster_logs::local::{InternalTopic, time_left};
use thalweg_core::metadata::features::TRANSACTIONS_LEVEL;
use thalweg_core::metadata::shards::TRANSACTIONS_TOPIC;
use thalweg_core::{ErrorCode, PartitionId, TopicPartition};
use thalweg_proto::ApiError;
use tokio::time::Instant;

/// Whether this broker's metadata has the topic.
fn has_topic(transactions: &Transactions) -> bool {
    transactions.engine.metadata.image().topic(TRANSACTIONS_TOPIC).is_some()
}

/// Whether the cluster has the topic.
///
/// Errors: `COORDINATOR_NOT_AVAILABLE` if nobody can tell yet.
pub async fn exists(transactions: &Transactions) -> Result<bool, ApiError> {
    transactions.local.has_internal_topic(TRANSACTIONS_TOPIC).await
}

/// All shards. None before the topic exists.
pub fn all(transactions: &Transactions) -> Vec<TopicPartition> {
    let image = transactions.engine.metadata.image();
    let Some(topic) = image.topic(TRANSACTIONS_TOPIC) else { return Vec::new() };
    (0..)
        .zip(topic.partitions.iter())
        .map(|(at, _)| TopicPartition::new(topic.name.clone(), PartitionId(at)))
        .collect()
}

/// Checks that transactional ids can exist, for a call that does not create one.
///
/// Errors: `INCOMPATIBLE_FEATURE_LEVEL`, `COORDINATOR_NOT_AVAILABLE`, `UNKNOWN_TRANSACTIONAL_ID`.
pub async fn check_topic(transactions: &Transactions) -> Result<(), ApiError> {
    if has_topic(transactions) {
        return Ok(());
    }
    check_level(transactions, TRANSACTIONS_LEVEL)?;
    if exists(transactions).await? {
        return Ok(());
    }
    let message =
        "no transactional id was used in this cluster yet. A producer creates one with InitProducer";
    Err(ApiError::new(ErrorCode::UnknownTransactionalId, message).with_field("transactional_id"))
}

/// Creates the topic if it does not exist, and waits until this broker knows it.
///
/// Errors: `INCOMPATIBLE_FEATURE_LEVEL`, `COORDINATOR_NOT_AVAILABLE`, and those of the controllers.
pub async fn create_topic(transactions: &Transactions, until: Instant) -> Result<(), ApiError> {
    check_level(transactions, TRANSACTIONS_LEVEL)?;
    if has_topic(transactions) {
        return Ok(());
    }
    let within = time_left(until);
    let version =
        transactions.local.controller.create_internal_topic(InternalTopic::Transactions, within).await?;
    let mut versions = transactions.engine.metadata.watch();
    let created = versions.wait_for(|here| *here >= version);
    if tokio::time::timeout_at(until, created).await.is_err() {
        let message = "this broker does not know the new topic for transactions yet; retry";
        return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
    }
    Ok(())
}

/// Checks that the cluster has the feature level that a kind of transactions needs.
pub fn check_level(transactions: &Transactions, needed: u16) -> Result<(), ApiError> {
    let level = transactions.engine.metadata.image().feature_level();
    if level >= needed {
        return Ok(());
    }
    let message = format!(
        "transactions need feature level {needed}, and the cluster is at level {level}; when every \
         process is new enough, raise it: thalweg cluster features upgrade"
    );
    Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message))
}
