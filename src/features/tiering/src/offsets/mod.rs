//! Saves the offsets of groups in checkpoints, and brings them back.

mod checkpoints;
mod lost_topics;
mod recover;
mod snapshot;

pub(crate) use checkpoints::{THINNING, save_checkpoint};
pub(crate) use snapshot::{Snapshot, is_uploading};
pub(crate) use thalweg_object_store::offsets_plan::{Choice, OffsetsPlan, SourceTopic, TopicOffsets};

use crate::Tiering;
use std::collections::BTreeMap;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_metadata::TopicImage;
use thalweg_metadata::tier::TierChange;
use thalweg_object_store::{TierError, offsets_plan, topics};
use thalweg_offset_import::{GroupOffsets, ImportRule, OutputPresent};
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, Retriable, TopicId};

/// Chooses the offsets for topics that the cluster `owner` has saved. Changes nothing.
pub(crate) async fn plan(
    tier: &BrokerTier,
    owner: &str,
    sources: &[SourceTopic<'_>],
    choice: Choice,
) -> Result<OffsetsPlan, TierError> {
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
pub(crate) async fn apply(
    tiering: &Tiering,
    id: TopicId,
    offsets: &TopicOffsets,
) -> Result<BTreeMap<String, ApiError>, ApiError> {
    let image = tiering.local.context.metadata.snapshot();
    let Some(topic) = image.topic_by_id(id) else {
        return Err(ApiError::new(ErrorCode::UnknownTopic, "the topic was deleted during its restore"));
    };
    let rule = if topic.awaits_offsets { ImportRule::Awaited } else { ImportRule::IfUnread };
    let failed = import(tiering, topic, offsets, rule).await;
    if topic.awaits_offsets && failed.values().all(is_permanent) {
        tiering.local.partitions.change_tier(TierChange::OffsetsRestored(id)).await?;
    }
    Ok(failed)
}

/// Imports the planned offsets of all groups in a topic, and returns the groups that have failed.
async fn import(
    tiering: &Tiering,
    topic: &TopicImage,
    offsets: &TopicOffsets,
    rule: ImportRule,
) -> BTreeMap<String, ApiError> {
    let mut groups = Vec::new();
    for (id, planned) in &offsets.groups {
        let offsets = planned.offsets.iter().map(|saved| v1::OffsetToCommit {
            topic: topic.name.to_string(),
            topic_id: topic.id.0.to_vec().into(),
            partition: saved.partition,
            offset: saved.offset,
            metadata: saved.metadata.clone(),
            leader_epoch: None,
        });
        groups.push(GroupOffsets { id: id.clone(), is_queue: false, offsets: offsets.collect() });
    }
    // The plan has compared the ends in the checkpoints with the records in the store.
    let results = tiering.offsets.import(&groups, rule, OutputPresent::CHECKED_BY_CALLER).await;
    groups.into_iter().zip(results).filter_map(|(group, result)| Some((group.id, result.err()?))).collect()
}

/// Whether a retry cannot help, for example because a queue has the group's id.
fn is_permanent(error: &ApiError) -> bool {
    error.retriable() == Retriable::No
}
