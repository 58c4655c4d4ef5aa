//! Tells the controllers that a shard loses records, so that brokers restore its saved state
//! (design/tiering.md).

use crate::tier::TierContext;
use thalweg_metadata::shards::SAVED_TOPICS;
use thalweg_metadata::tier::TierChange;
use thalweg_proto::ApiError;
use thalweg_types::TopicPartition;

/// Must succeed before records of a partition are dropped. Afterwards, a crash would hide the loss.
pub(super) async fn announce(context: &TierContext, partition: &TopicPartition) -> Result<(), ApiError> {
    if !SAVED_TOPICS.contains(&partition.topic.as_str()) {
        return Ok(());
    }
    (context.propose)(TierChange::RecordsDropped(partition.clone())).await
}
