//! Deletes the objects of deleted topics after their grace period.

use crate::api_error;
use crate::backup::load_description;
use std::collections::BTreeSet;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::tier::TierChange;
use thalweg_object_store::{TierError, topics};
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, TopicId};

/// The state between two rounds.
#[derive(Default)]
pub(crate) struct Purges {
    /// The purged topics of the last round. Their readers have had time to learn of the deletion.
    seen: BTreeSet<TopicId>,
}

impl Purges {
    /// Does one round. A failure holds back no other topic. Returns the first error.
    pub(crate) async fn run(
        &mut self,
        local: &LocalBroker,
        tier: &BrokerTier,
        image: &MetadataImage,
    ) -> Result<(), ApiError> {
        let before = std::mem::replace(&mut self.seen, image.topics_to_purge().clone());
        let mut result = Ok(());
        for id in &self.seen {
            if is_in_use(local, *id).await? || !tier.may_delete() {
                continue;
            }
            let marked = mark_deleted(tier, *id).await;
            let done = if before.contains(id) { purge(local, tier, *id).await } else { marked };
            result = result.and(done);
        }
        result.map_err(api_error)
    }
}

/// Whether a purged topic was undeleted in a history that the controllers have lost. Brokers have
/// then set it aside, and a user decides about it.
async fn is_in_use(local: &LocalBroker, id: TopicId) -> Result<bool, ApiError> {
    if !local.context.metadata.snapshot().was_recovered() {
        return Ok(false);
    }
    let set_aside = local.all_set_aside_topics().await.ok_or_else(|| {
        ApiError::new(ErrorCode::ControllerNotAvailable, "the controllers do not list the set-aside topics")
    })?;
    let is_restored = !local.context.metadata.snapshot().topics_to_purge().contains(&id);
    Ok(is_restored || set_aside.values().any(|topic| topic.id == id))
}

/// Keeps a restore of all topics from bringing this one back, also if the store refuses to delete it.
async fn mark_deleted(tier: &BrokerTier, id: TopicId) -> Result<(), TierError> {
    match load_description(tier, id).await? {
        Some(mut description) if !description.is_deleted => {
            description.is_deleted = true;
            description.store(tier.objects(), tier.owner(), id).await
        }
        _ => Ok(()),
    }
}

async fn purge(local: &LocalBroker, tier: &BrokerTier, id: TopicId) -> Result<(), TierError> {
    topics::purge(tier.objects(), tier.owner(), id).await?;
    if let Err(error) = local.partitions.change_tier(TierChange::Purged(id)).await {
        tracing::debug!(%error, "the controllers have not noted that a topic's objects are deleted");
    }
    Ok(())
}
