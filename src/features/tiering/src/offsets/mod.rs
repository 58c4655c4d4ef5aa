//! Saves the offsets of groups in checkpoints, and brings them back.

mod checkpoints;
mod export;
mod lost_topics;
mod recover;
mod snapshot;

pub(crate) use checkpoints::{THINNING, save_checkpoint};
pub(crate) use export::LiveOffsets;
pub(crate) use snapshot::{Snapshot, is_uploading};
pub(crate) use thalweg_object_store::offsets_plan::{Choice, OffsetsPlan, SourceTopic, TopicOffsets};

use crate::Tiering;
use crate::state::as_itself;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_metadata::tier::TierChange;
use thalweg_object_store::{TierError, offsets_plan, topics};
use thalweg_proto::ApiError;
use thalweg_state_transfer::{Import, Mode, SavedGroup, SavedOffset, StateKind, TopicCopy, encode_part};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, Retriable, TopicId};

/// How many groups get their offsets at the same time.
const PARALLEL_GROUPS: usize = 32;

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
    let topics = [as_itself(topic)];
    let how = Import { is_in_use: !topic.awaits_offsets, ..Import::of(&topics, Mode::Apply) };
    let failed = import(tiering, &topics[0], offsets, how).await;
    if topic.awaits_offsets && failed.values().all(is_permanent) {
        tiering.local.partitions.change_tier(TierChange::OffsetsRestored(id)).await?;
    }
    Ok(failed)
}

/// The groups whose ids a queue has. Changes nothing, and leaves other failures to [`apply`].
pub(crate) async fn conflicts(
    tiering: &Tiering,
    topic: TopicCopy,
    offsets: &TopicOffsets,
) -> BTreeMap<String, ApiError> {
    let topics = [topic];
    let mut failed = import(tiering, &topics[0], offsets, Import::of(&topics, Mode::Check)).await;
    failed.retain(|_, error| error.code == ErrorCode::WrongGroupKind);
    failed
}

/// Imports the planned offsets and filters of all groups in a topic, and returns the groups that have failed.
async fn import(
    tiering: &Tiering,
    topic: &TopicCopy,
    offsets: &TopicOffsets,
    import: Import<'_>,
) -> BTreeMap<String, ApiError> {
    let mut imports = Vec::new();
    for (id, planned) in &offsets.groups {
        let offsets = planned.offsets.iter().map(|saved| SavedOffset {
            topic: topic.source_id,
            partition: PartitionId(saved.partition),
            offset: Offset(saved.offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: saved.metadata.clone(),
        });
        let part = encode_part(&vec![SavedGroup {
            id: id.clone(),
            filter: planned.filter().to_owned(),
            has_changed_filter: false,
            offsets: offsets.collect(),
        }]);
        imports.push(async move { (id, tiering.states.of(StateKind::Groups).import(part, import).await) });
    }
    let mut failed = BTreeMap::new();
    let mut imports = stream::iter(imports).buffer_unordered(PARALLEL_GROUPS);
    while let Some((id, result)) = imports.next().await {
        if let Err(error) = result {
            // The error's field is an option of backups.
            failed.insert(id.clone(), ApiError::new(error.code, error.message));
        }
    }
    failed
}

/// Whether a retry cannot help, for example because a queue has the group's id.
fn is_permanent(error: &ApiError) -> bool {
    error.retriable() == Retriable::No
}
