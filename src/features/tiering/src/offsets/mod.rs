//! Saves the offsets of groups in checkpoints, and brings them back (ADR 55).

mod checkpoints;
mod commit;
mod lost_topics;
mod recover;
mod snapshot;

pub(crate) use checkpoints::save_checkpoint;
pub(crate) use snapshot::Snapshot;
pub(crate) use thalweg_tier::offsets_plan::{Choice, Plan, Source, TopicOffsets};

use crate::Tiering;
use commit::Mode;
use std::collections::BTreeMap;
use thalweg_core::metadata::features::AWAITED_OFFSETS_LEVEL;
use thalweg_core::metadata::tier::TierChange;
use thalweg_core::{ErrorCode, TopicId};
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_tier::{TierError, offsets_plan, topics};

/// Chooses the offsets for topics that the cluster `owner` has saved. Changes nothing.
pub(crate) async fn plan(
    tier: &BrokerTier,
    owner: &str,
    sources: &[Source<'_>],
    choice: Choice,
) -> Result<Plan, TierError> {
    offsets_plan::plan(tier.objects(), tier.reads(), owner, sources, choice).await
}

/// Saves the offsets of a topic that is about to be created. Another restore of the topic uses them until
/// the store covers one of this cluster's checkpoints.
pub(crate) async fn prepare(tier: &BrokerTier, id: TopicId, offsets: &TopicOffsets) -> Result<(), TierError> {
    let groups =
        offsets.groups.iter().map(|(group, planned)| (group.clone(), planned.offsets.clone())).collect();
    topics::store_initial_offsets(tier.objects(), tier.owner(), id, &groups).await
}

/// Commits the offsets of a restored topic, and returns the groups that have failed. Consumers may then
/// start, unless a repeated call can help one of these groups. Once they may, a call changes only the groups
/// without any offset in the topic.
///
/// `is_new` says whether the caller has just created the topic. Below [`AWAITED_OFFSETS_LEVEL`], nothing else
/// shows that its groups have not started yet.
pub(crate) async fn apply(
    tiering: &Tiering,
    id: TopicId,
    offsets: &TopicOffsets,
    is_new: bool,
) -> Result<BTreeMap<String, ApiError>, ApiError> {
    let image = tiering.local.engine.metadata.snapshot();
    let Some(topic) = image.topic_by_id(id) else {
        return Err(ApiError::new(ErrorCode::UnknownTopic, "the topic was deleted during its restore"));
    };
    let mode = if topic.awaits_offsets {
        Mode::Awaited
    } else if is_new && image.feature_level() < AWAITED_OFFSETS_LEVEL {
        Mode::Plain
    } else {
        Mode::IfUnread
    };
    let failed = commit::commit_groups(tiering, topic, offsets, mode).await;
    if topic.awaits_offsets && failed.values().all(commit::is_final) {
        (tiering.local.tier.propose)(TierChange::OffsetsRestored(id)).await?;
    }
    Ok(failed)
}
