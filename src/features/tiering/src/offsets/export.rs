//! [`LiveOffsets`]: lets the groups export their offsets, shard by shard.

use crate::state::as_itself;
use crate::{AT_ONCE, Tiering};
use futures_util::future::try_join;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_object_store::checkpoint::GroupFilter;
use thalweg_object_store::topics::{SavedGroups, SavedOffset};
use thalweg_proto::ApiError;
use thalweg_state_transfer::{LiveCut, Parts, SavedGroup, StateKind, TopicCopy, decode_part};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{ErrorCode, PartitionId, TopicId};

/// The committed offsets of this cluster's groups in some topics.
#[derive(Default)]
pub(crate) struct LiveOffsets {
    pub topics: BTreeMap<TopicId, SavedGroups>,
    /// The filters of those groups, which can be empty, and of the groups that have nothing else.
    pub filters: BTreeMap<String, GroupFilter>,
    /// The groups that have only a filter, by their ids.
    pub unstarted: BTreeMap<String, SavedGroup>,
    /// The partitions of `__consumer_offsets` whose groups are missing, with the causes.
    pub failed_shards: BTreeMap<PartitionId, ApiError>,
    /// How much of `__consumer_offsets` was read.
    pub read_bytes: usize,
}

impl LiveOffsets {
    /// Reads the offsets in the topics that `is_exported` selects. A shard that fails holds back no other.
    pub async fn export(
        tiering: &Tiering,
        image: &Arc<MetadataImage>,
        is_exported: impl Fn(&TopicImage) -> bool,
    ) -> LiveOffsets {
        let mut offsets = LiveOffsets::default();
        let exported = image.topics().filter(|topic| is_exported(topic));
        let topics = &Vec::from_iter(exported.map(|topic| as_itself(topic)));
        let Some(shards) = image.topic(OFFSETS_TOPIC) else { return offsets };
        let mut exports = Vec::new();
        for (shard, state) in shards.partitions() {
            if !state.is_online() {
                let error = ApiError::new(ErrorCode::CoordinatorNotAvailable, "it has no leader");
                offsets.failed_shards.insert(shard, error);
                continue;
            }
            exports.push(async move {
                let cut = LiveCut::new(&*tiering.logs, Arc::clone(image)).with_shard(shard);
                let groups = export_groups(tiering, &cut, topics).await;
                (shard, groups, cut.read_bytes())
            });
        }
        let mut exports = stream::iter(exports).buffer_unordered(AT_ONCE);
        while let Some((shard, groups, read_bytes)) = exports.next().await {
            offsets.read_bytes += read_bytes;
            match groups {
                Ok(groups) => groups.into_iter().for_each(|group| offsets.add(group, image)),
                Err(error) => _ = offsets.failed_shards.insert(shard, error),
            }
        }
        offsets
    }

    fn add(&mut self, group: SavedGroup, image: &MetadataImage) {
        let filter = GroupFilter { text: group.filter.clone(), is_changed: group.has_changed_filter };
        self.filters.insert(group.id.clone(), filter);
        if group.offsets.is_empty() {
            self.unstarted.insert(group.id.clone(), group);
            return;
        }
        for one in group.offsets {
            let topic = image.topic_by_id(one.topic);
            let Some(state) = topic.and_then(|topic| topic.partition(one.partition)) else { continue };
            // Not every client commits an epoch, and one that has outlived a cluster can commit a wrong one.
            let epoch = one.leader_epoch.get();
            let offsets = self.topics.entry(one.topic).or_default().entry(group.id.clone()).or_default();
            let filter = if offsets.is_empty() { group.filter.clone() } else { String::new() };
            offsets.push(SavedOffset {
                partition: one.partition.get(),
                offset: one.offset.get(),
                metadata: one.metadata,
                leader_epoch: (0..=state.leader_epoch.get()).contains(&epoch).then_some(epoch),
                filter,
            });
        }
    }
}

async fn export_groups(
    tiering: &Tiering,
    cut: &LiveCut<'_>,
    topics: &[TopicCopy],
) -> Result<Vec<SavedGroup>, ApiError> {
    let (parts, mut receiver) = Parts::channel();
    let collect = async move {
        let mut groups = Vec::new();
        while let Some(part) = receiver.recv().await {
            groups.extend(decode_part::<Vec<SavedGroup>>(&part)?);
        }
        Ok(groups)
    };
    let (groups, ()) =
        try_join(collect, tiering.states.of(StateKind::Groups).export(cut, topics, parts)).await?;
    Ok(groups)
}
