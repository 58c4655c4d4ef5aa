//! [`Backups`]: saves the settings of topics and the offsets of their groups in the object store.

use crate::{AT_ONCE, GroupOffsets, Tiering};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::logs::{
    Deadlines, FoundOffset, Isolation, MAX_PARTITIONS, OffsetQuery, OffsetsRequest, PartitionRef,
};
use thalweg_core::group::OFFSETS_TOPIC;
use thalweg_core::metadata::{MetadataImage, TopicImage};
use thalweg_core::{Offset, PartitionId, TopicId};
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::{ApiError, v1};
use thalweg_tier::TierError;
use thalweg_tier::topics::{SavedOffset, SavedTopic};
use tokio::time::Instant;

/// The time limit of one call to coordinators or leaders.
const CALL_TIME: Duration = Duration::from_secs(5);

/// The offsets of each group, by the name of the topic.
type Offsets = HashMap<String, BTreeMap<String, Vec<SavedOffset>>>;

/// The descriptions that the object store has, each with its checksum if this broker has written it.
#[derive(Default)]
pub struct Backups {
    saved: HashMap<TopicId, Option<u32>>,
}

impl Backups {
    /// Saves the descriptions that have changed. Without `may_replace`, only those that the object store
    /// lacks.
    pub async fn save(
        &mut self,
        tiering: &Tiering,
        tier: &BrokerTier,
        image: &MetadataImage,
        may_replace: bool,
    ) -> Result<(), TierError> {
        let topics = Vec::from_iter(image.topics().filter(|topic| topic.uses_tier()).map(Arc::clone));
        self.saved.retain(|id, _| image.topic_by_id(*id).is_some());
        if topics.iter().all(|topic| !may_replace && self.saved.contains_key(&topic.id)) {
            return Ok(());
        }
        let offsets = committed_offsets(&*tiering.groups, image).await;
        let offsets = offsets.inspect_err(
            |error| tracing::warn!(%error, "the offsets of groups are not saved in the object store"),
        );
        let has_offsets = offsets.is_ok();
        let mut offsets = offsets.unwrap_or_default();
        let high_watermarks = high_watermarks(&*tiering.logs, &topics).await;
        let mut changed = Vec::new();
        for topic in topics {
            let name = topic.name.as_str();
            let end_of =
                |index: PartitionId| high_watermarks.get(&(name.to_owned(), index)).map(|end| end.get());
            let uploaded = topic.partitions.iter().filter_map(|partition| partition.tier.as_ref());
            let description = SavedTopic {
                name: topic.name.clone(),
                replication_factor: topic.replication_factor(),
                settings: (*topic.overrides).clone(),
                ends: topic.partitions().map(|(index, _)| end_of(index)).collect(),
                bytes: uploaded.map(|state| state.bytes).sum(),
                groups: offsets.remove(name).unwrap_or_default(),
            };
            let needs_saving = match self.saved.get(&topic.id) {
                Some(checksum) => may_replace && *checksum != Some(description.checksum()),
                None => true,
            };
            if needs_saving {
                changed.push((topic.id, description));
            }
        }
        let save = |(id, mut description): (TopicId, SavedTopic)| async move {
            if !may_replace || !has_offsets {
                match SavedTopic::load(tier.objects(), tier.owner(), id).await {
                    // Older offsets are better than none.
                    Ok((before, _)) if may_replace => description.groups = before.groups,
                    Ok(_) => return Ok((id, None)),
                    Err(error) if error.is_loss() => {}
                    Err(error) => return Err(error),
                }
            }
            description.store(tier.objects(), tier.owner(), id).await?;
            Ok((id, Some(description.checksum())))
        };
        let mut saving = stream::iter(changed).map(save).buffer_unordered(AT_ONCE);
        while let Some((id, checksum)) = saving.try_next().await? {
            self.saved.insert(id, checksum);
        }
        Ok(())
    }
}

fn caller() -> Caller {
    Caller::of_broker(Instant::now() + CALL_TIME)
}

/// The committed offsets of all groups in the topics that use the object store.
async fn committed_offsets(groups: &dyn GroupOffsets, image: &MetadataImage) -> Result<Offsets, ApiError> {
    let mut all = Offsets::new();
    if image.topic(OFFSETS_TOPIC).is_none() {
        return Ok(all);
    }
    let listed = groups.list_groups(&caller(), v1::ListGroupsRequest::default()).await?.0.groups;
    let fetch = |group: v1::ListedGroup| async move {
        let request = v1::FetchOffsetsRequest {
            group_id: group.group_id.clone(),
            require_stable: Some(false),
            ..Default::default()
        };
        let fetched = groups.fetch_offsets(&caller(), request).await;
        fetched.map(|(response, _)| (group.group_id, response.offsets))
    };
    for topic in image.topics().filter(|topic| topic.uses_tier()) {
        all.insert(topic.name.to_string(), BTreeMap::new());
    }
    let mut fetched = stream::iter(listed).map(fetch).buffer_unordered(AT_ONCE);
    while let Some((group, offsets)) = fetched.try_next().await? {
        for v1::CommittedOffset { topic, partition, offset, metadata, .. } in offsets {
            if offset >= 0
                && let Some(of_topic) = all.get_mut(&topic)
            {
                of_topic.entry(group.clone()).or_default().push(SavedOffset { partition, offset, metadata });
            }
        }
    }
    Ok(all)
}

/// The high watermarks of the partitions whose leaders answer.
async fn high_watermarks(
    logs: &dyn Logs,
    topics: &[Arc<TopicImage>],
) -> HashMap<(String, PartitionId), Offset> {
    let mut online = Vec::new();
    for topic in topics {
        for (index, state) in topic.partitions() {
            if state.is_online() {
                online.push(PartitionRef::named(topic.name.as_str(), index));
            }
        }
    }
    let mut found = HashMap::new();
    for partitions in online.chunks(MAX_PARTITIONS) {
        let request = OffsetsRequest {
            partitions: partitions.to_vec(),
            query: OffsetQuery::Latest,
            isolation: Isolation::ReadUncommitted,
            deadlines: Deadlines::of_listing(partitions.len(), Instant::now() + CALL_TIME),
        };
        let results = logs.offsets(request).await.unwrap_or_default();
        for (partition, result) in partitions.iter().zip(results) {
            if let Ok(FoundOffset { offset: Some(offset), .. }) = result {
                found.insert((partition.topic.clone(), partition.index), offset);
            }
        }
    }
    found
}
