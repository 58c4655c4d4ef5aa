//! Tells the controllers that a shard loses records, so that brokers restore its saved state (ADR 55).

use crate::tier::TierContext;
use thalweg_core::TopicPartition;
use thalweg_core::metadata::features::SHARD_LOSS_LEVEL;
use thalweg_core::metadata::shards::SAVED_TOPICS;
use thalweg_core::metadata::tier::TierChange;
use thalweg_proto::ApiError;

/// Must succeed before records of a partition are dropped. Afterwards, a crash would hide the loss.
pub(super) async fn announce(context: &TierContext, partition: &TopicPartition) -> Result<(), ApiError> {
    if !SAVED_TOPICS.contains(&partition.topic.as_str()) {
        return Ok(());
    }
    if context.engine.metadata.snapshot().feature_level() < SHARD_LOSS_LEVEL {
        tracing::warn!(
            %partition,
            "below feature level {SHARD_LOSS_LEVEL}, lost offsets and schemas do not return from an object \
             store by themselves; keep the clients stopped, and see docs/guides/restore.md"
        );
        return Ok(());
    }
    (context.propose)(TierChange::RecordsDropped(partition.clone())).await
}
