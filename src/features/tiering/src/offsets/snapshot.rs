//! [`Snapshot`]: turns an export of the offsets in tiered topics into a checkpoint.

use super::lost_topics::Remains;
use crate::{Tiering, count};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::logs::FoundOffset;
use thalweg_metadata::{MetadataImage, PartitionImage, TopicImage};
use thalweg_object_store::checkpoint::{Checkpoint, CheckpointTopic, PartitionEnd};
use thalweg_object_store::topics::{SavedGroups, SavedOffset};
use thalweg_offset_import::{Export, ExportGaps, OffsetsWithoutEnds};
use thalweg_proto::{ApiError, v1};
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
    gaps: ExportGaps,
}

impl Snapshot {
    /// Completes an export that has begun at `taken_at`. Fails only if the controllers or the object store fail.
    pub async fn take(
        tiering: &Tiering,
        before: &MetadataImage,
        begun: OffsetsWithoutEnds<'_>,
        taken_at: Timestamp,
    ) -> Result<Snapshot, ApiError> {
        let remains = Remains::find(&tiering.local, tiering.tier()?, CALL_TIME).await?;
        let Export { groups, gaps, image, ends } = begun.read_ends().await?;
        let mut offsets = BTreeMap::new();
        for (group, committed) in groups {
            add_group(&mut offsets, &group, committed, before);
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
        let shard = shard_of(group, count(shards.partitions.len()));
        self.knows_shard(topic, shard) && !self.gaps.groups.contains_key(group)
    }

    /// Whether the checkpoint has all offsets in a topic.
    pub fn knows_all(&self, topic: TopicId) -> bool {
        let Some(shards) = self.before.topic(OFFSETS_TOPIC) else { return false };
        self.gaps.groups.is_empty() && shards.partitions().all(|(shard, _)| self.knows_shard(topic, shard))
    }

    fn knows_shard(&self, topic: TopicId, shard: PartitionId) -> bool {
        let Some(topic) = self.before.topic_by_id(topic) else { return false };
        topic.uses_tier()
            && self.gaps.of_all.is_none()
            && !self.gaps.shards.contains(&shard)
            && self.before.offsets_wait(topic, shard).is_none()
    }

    /// Fails if a restore cannot take the offsets of all groups from this checkpoint.
    pub fn check(&self) -> Result<(), ApiError> {
        if let Some(error) = &self.gaps.of_all {
            return Err(error.clone());
        }
        if let Some(shard) = self.gaps.shards.first() {
            let message = format!("the groups of {OFFSETS_TOPIC}-{shard} cannot be read");
            return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
        }
        if let Some((group, error)) = self.gaps.groups.first_key_value() {
            let message = format!("the group {group} keeps its older offsets: {}", error.message);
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

/// Adds the offsets of a group to those of their topics.
fn add_group(
    all: &mut BTreeMap<TopicId, SavedGroups>,
    group: &str,
    offsets: Vec<v1::CommittedOffset>,
    image: &MetadataImage,
) {
    for v1::CommittedOffset { topic, partition, offset, metadata, leader_epoch, .. } in offsets {
        if offset >= 0
            && let Some(topic) = image.topic(&topic)
            && let Some(state) = topic.partition(PartitionId(partition))
        {
            // Not every client commits an epoch, and one that has outlived a cluster can commit a wrong one.
            let current = state.leader_epoch.get();
            let leader_epoch = leader_epoch.filter(|epoch| (0..=current).contains(epoch));
            let saved = SavedOffset { partition, offset, metadata, leader_epoch };
            all.entry(topic.id).or_default().entry(group.to_owned()).or_default().push(saved);
        }
    }
}

fn end_of(state: &PartitionImage, found: FoundOffset) -> Option<PartitionEnd> {
    let offset = found.offset?;
    let uploaded = state.tier.as_ref().map(|tier| tier.end);
    let is_uploaded = offset <= uploaded.max(found.log_start).unwrap_or_default();
    Some(PartitionEnd { offset, leader_epoch: state.leader_epoch, is_uploaded })
}
