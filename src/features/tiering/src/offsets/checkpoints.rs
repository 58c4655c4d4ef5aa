//! Writes new checkpoints, and thins out the old ones.

use super::Snapshot;
use thalweg_cluster_logs::local::partitions::{BrokerTier, Work};
use thalweg_object_store::TierError;
use thalweg_object_store::checkpoint::{self, Checkpoint, CheckpointId, Series};
use thalweg_types::internal_topics::OFFSETS_TOPIC;

pub(crate) const THINNING: Work =
    Work { name: "old checkpoints", consequence: "old copies of the groups' offsets are not deleted" };
/// The most checkpoints that one round deletes.
const DELETED_AT_ONCE: usize = 100;

/// Saves the checkpoint, unless the store's newest one is the same. So one that vanishes is saved again.
pub(crate) async fn save_checkpoint(tier: &BrokerTier, snapshot: &mut Snapshot) -> Result<(), TierError> {
    let Some(offsets_topic) = snapshot.image.topic(OFFSETS_TOPIC) else { return Ok(()) };
    let series = Series { offsets_topic: offsets_topic.id, recovered_at: snapshot.image.recovered_at() };
    let ids = checkpoint::list(tier.objects(), tier.owner()).await?;
    let complete_id = ids.iter().find(|id| id.series == series && !id.is_partial);
    let complete = load_if_readable(tier, complete_id).await?;
    snapshot.add_missing_epochs(complete.as_ref());

    let new = &snapshot.checkpoint;
    let lacks_ends = new.uploading().any(|topic| topic.ends.contains(&None));
    let is_partial = lacks_ends || !new.topics.iter().all(|topic| snapshot.knows_all(topic.id));
    let last_id = ids.first().filter(|id| id.series == series && id.is_partial == is_partial);
    let last = if last_id == complete_id { complete } else { load_if_readable(tier, last_id).await? };
    // A checkpoint that cannot be read any more, for example in an archive, is replaced too.
    if !last.is_some_and(|last| last.has_content_of(new)) {
        let number = ids.first().map_or(0, |id| id.number.saturating_add(1));
        let id = CheckpointId { number, series, attempt: rand::random(), is_partial };
        new.store(tier.objects(), tier.owner(), id).await?;
    }
    if tier.may_delete() {
        thin_out(tier, &ids, series).await;
    }
    Ok(())
}

/// Fails only during an outage.
async fn load_if_readable(
    tier: &BrokerTier,
    id: Option<&CheckpointId>,
) -> Result<Option<Checkpoint>, TierError> {
    let Some(id) = id else { return Ok(None) };
    match Checkpoint::load(tier.objects(), tier.owner(), *id).await {
        Err(error @ TierError::Unavailable(_)) => Err(error),
        loaded => Ok(loaded.unwrap_or_default()),
    }
}

async fn thin_out(tier: &BrokerTier, ids: &[CheckpointId], series: Series) {
    // The oldest go first, because their Object Lock ends first.
    let oldest = checkpoint::superfluous(ids, series).into_iter().rev().take(DELETED_AT_ONCE);
    let keys = Vec::from_iter(oldest.map(|id| id.key(tier.owner())));
    let deleted = thalweg_object_store::delete(tier.objects(), keys).await;
    tier.report(THINNING, "", &deleted);
}
