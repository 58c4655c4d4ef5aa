//! [`Snapshot`]: turns an export of the offsets in tiered topics into a checkpoint.

use super::LiveOffsets;
use super::lost_topics::Remains;
use crate::{Tiering, count};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::logs::{FoundOffset, Isolation, PartitionRef, find_ends};
use thalweg_metadata::{MetadataImage, PartitionImage, TopicImage};
use thalweg_object_store::checkpoint::{Checkpoint, CheckpointTopic, PartitionEnd};
use thalweg_object_store::topics::SavedOffset;
use thalweg_proto::ApiError;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::shard::shard_of;
use thalweg_types::{ErrorCode, PartitionId, Timestamp, TopicId};

/// The time limit of the search for lost topics.
const CALL_TIME: Duration = Duration::from_secs(5);

/// A new checkpoint, and what it lacks.
pub(crate) struct Snapshot {
    /// The metadata after the offsets were read. It has every topic to which the groups had written by then.
    pub image: Arc<MetadataImage>,
    pub checkpoint: Checkpoint,
    /// The metadata before the offsets were read.
    before: MetadataImage,
    /// The partitions of `__consumer_offsets` whose groups are missing or unreliable, with the causes.
    gaps: BTreeMap<PartitionId, ApiError>,
}

impl Snapshot {
    /// Adds the ends to offsets that were read at `taken_at`. Fails only if the controllers or the object store fail.
    pub async fn take(
        tiering: &Tiering,
        before: &MetadataImage,
        offsets: LiveOffsets,
        taken_at: Timestamp,
    ) -> Result<Snapshot, ApiError> {
        let remains = Remains::find(&tiering.local, tiering.tier()?, CALL_TIME).await?;
        if !tiering.local.wait_for_current_metadata().await {
            let message = "the controllers do not confirm the metadata";
            return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
        }
        let image = tiering.local.context.metadata.snapshot();
        let ends = read_ends(tiering, &image).await;
        let LiveOffsets { topics: mut offsets, failed_shards: mut gaps, mut filters, .. } = offsets;
        filters.retain(|_, filter| !filter.text.is_empty());
        for shard in image.unreliable_offset_shards(before) {
            gaps.insert(shard, ApiError::new(ErrorCode::CoordinatorNotAvailable, "it may have lost records"));
        }

        let unsaved = image.topics().filter(|topic| !topic.internal && !is_uploading(topic));
        let unsaved_topics = unsaved.map(|topic| topic.name.clone()).collect();
        let deleted = image.deleted_topics().filter(|deleted| deleted.topic.uses_tier());
        let deleted_topics = deleted.map(|deleted| deleted.topic.id).collect();
        let checkpoint = Checkpoint {
            taken_at,
            topics: Vec::new(),
            unsaved_topics,
            deleted_topics,
            lost_topics: remains.lost_in(&image),
            has_stale_descriptions: false,
            filters,
        };
        let mut snapshot = Snapshot { image: Arc::clone(&image), checkpoint, before: before.clone(), gaps };
        for topic in image.topics().filter(|topic| topic.uses_tier()) {
            let mut groups = offsets.remove(&topic.id).unwrap_or_default();
            groups.retain(|group, _| snapshot.knows(topic.id, group));
            let ends = topic.partitions().map(|(index, state)| end_of(state, *ends.get(&(topic.id, index))?));
            let name = topic.name.clone();
            snapshot.checkpoint.topics.push(CheckpointTopic {
                id: topic.id,
                name,
                groups,
                ends: ends.collect(),
            });
        }
        Ok(snapshot)
    }

    /// Gives each offset without a leader epoch the earliest epoch in which it can have been committed. So a
    /// restored group reads the records that an unclean election has put at its old offsets since.
    pub fn add_missing_epochs(&mut self, earlier: Option<&Checkpoint>) {
        let earlier = earlier.iter().flat_map(|checkpoint| &checkpoint.topics);
        let earlier = BTreeMap::from_iter(earlier.map(|topic| (topic.id, topic)));
        for topic in &mut self.checkpoint.topics {
            let Some(current) = self.before.topic_by_id(topic.id) else { continue };
            for (group, offsets) in &mut topic.groups {
                add_epochs(group, offsets, current, earlier.get(&topic.id).copied());
            }
        }
    }

    /// Whether the checkpoint has the offsets of a group in a topic, if the group has any.
    pub fn knows(&self, topic: TopicId, group: &str) -> bool {
        let Some(shards) = self.before.topic(OFFSETS_TOPIC) else { return false };
        self.knows_shard(topic, shard_of(group, count(shards.partitions.len())))
    }

    /// Whether the checkpoint has all offsets in a topic.
    pub fn knows_all(&self, topic: TopicId) -> bool {
        let Some(shards) = self.before.topic(OFFSETS_TOPIC) else { return false };
        shards.partitions().all(|(shard, _)| self.knows_shard(topic, shard))
    }

    fn knows_shard(&self, topic: TopicId, shard: PartitionId) -> bool {
        let Some(topic) = self.before.topic_by_id(topic) else { return false };
        topic.uses_tier()
            && !self.gaps.contains_key(&shard)
            && self.before.offsets_wait(topic, shard).is_none()
    }

    /// Fails if a restore cannot take the offsets of all groups from this checkpoint.
    pub fn check(&self) -> Result<(), ApiError> {
        if let Some((shard, error)) = self.gaps.first_key_value() {
            let message =
                format!("the groups of {OFFSETS_TOPIC}-{shard} keep their older offsets: {}", error.message);
            return Err(ApiError::new(error.code, message));
        }
        if self.checkpoint.topics.iter().all(|topic| topic.groups.is_empty()) {
            return Ok(());
        }
        for topic in self.checkpoint.uploading() {
            if let Some(index) = topic.ends.iter().position(Option::is_none) {
                let message = format!("no leader of {}-{index} reports its end", topic.name);
                return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message));
            }
        }
        Ok(())
    }
}

/// See [`Snapshot::add_missing_epochs`].
fn add_epochs(
    group: &str,
    offsets: &mut [SavedOffset],
    topic: &TopicImage,
    earlier: Option<&CheckpointTopic>,
) {
    let known = earlier.and_then(|earlier| earlier.groups.get(group)).into_iter().flatten();
    let known = BTreeMap::from_iter(known.map(|saved| ((saved.partition, saved.offset), saved.leader_epoch)));
    let epoch_before = |partition: i32| {
        let end = earlier?.ends.get(usize::try_from(partition).ok()?)?.as_ref()?;
        Some(end.leader_epoch.get())
    };
    for saved in offsets.iter_mut().filter(|saved| saved.leader_epoch.is_none()) {
        let unchanged = known.get(&(saved.partition, saved.offset)).copied().flatten();
        let current = topic.partition(PartitionId(saved.partition)).map(|state| state.leader_epoch.get());
        saved.leader_epoch = unchanged.or(epoch_before(saved.partition)).or(current);
    }
}

pub(crate) fn is_uploading(topic: &TopicImage) -> bool {
    topic.config.remote_storage_enable && !topic.config.remote_log_copy_disable
}

/// The high watermarks of the tiered partitions whose leaders respond.
async fn read_ends(
    tiering: &Tiering,
    image: &MetadataImage,
) -> BTreeMap<(TopicId, PartitionId), FoundOffset> {
    let mut keys = Vec::new();
    let mut online = Vec::new();
    for topic in image.topics().filter(|topic| topic.uses_tier()) {
        for (index, _) in topic.partitions().filter(|(_, state)| state.is_online()) {
            keys.push((topic.id, index));
            online.push(PartitionRef { topic: topic.name.to_string(), topic_id: Some(topic.id), index });
        }
    }
    let found = find_ends(&*tiering.logs, &online, Isolation::ReadUncommitted).await;
    keys.into_iter().zip(found).filter_map(|(key, found)| Some((key, found?))).collect()
}

fn end_of(state: &PartitionImage, found: FoundOffset) -> Option<PartitionEnd> {
    let offset = found.offset?;
    let uploaded = state.tier.as_ref().map(|tier| tier.end);
    let is_uploaded = offset <= uploaded.max(found.log_start).unwrap_or_default();
    Some(PartitionEnd { offset, leader_epoch: state.leader_epoch, is_uploaded })
}
