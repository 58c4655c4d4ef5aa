//! [`Backups`]: saves the settings of topics and the offsets of their groups in the object store.

use super::AT_ONCE;
use crate::access::Caller;
use crate::forward::scatter;
use crate::group::{Groups, list, member};
use crate::read::list_offsets::MAX_PARTITIONS;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::TopicId;
use thalweg_core::group::OFFSETS_TOPIC;
use thalweg_core::metadata::{MetadataImage, TopicImage};
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::{ApiError, v1};
use thalweg_tier::TierError;
use thalweg_tier::topics::{SavedOffset, SavedTopic};
use tokio::time::Instant;

/// The time limit of one call to coordinators or leaders.
const CALL_TIME: Duration = Duration::from_secs(5);

/// The offsets of each group, by the name of the topic.
type Offsets = HashMap<String, BTreeMap<String, Vec<SavedOffset>>>;

/// The descriptions that the store has, each with its checksum if this broker has written it.
#[derive(Default)]
pub struct Backups {
    saved: HashMap<TopicId, Option<u32>>,
}

impl Backups {
    /// Saves the descriptions that have changed. Without `may_replace`, only those that the store lacks.
    pub async fn save(
        &mut self,
        groups: &Groups,
        store: &BrokerTier,
        image: &MetadataImage,
        may_replace: bool,
    ) -> Result<(), TierError> {
        let topics = Vec::from_iter(image.topics().filter(|topic| topic.uses_tier()).map(Arc::clone));
        self.saved.retain(|id, _| image.topic_by_id(*id).is_some());
        if topics.iter().all(|topic| !may_replace && self.saved.contains_key(&topic.id)) {
            return Ok(());
        }
        let offsets = offsets(groups, image).await;
        let offsets = offsets.inspect_err(
            |error| tracing::warn!(%error, "the offsets of groups are not saved in the object store"),
        );
        let has_offsets = offsets.is_ok();
        let (mut offsets, mut ends) = (offsets.unwrap_or_default(), ends(groups, &topics).await);
        let mut changed = Vec::new();
        for topic in topics {
            let name = topic.name.as_str();
            let description = SavedTopic {
                name: topic.name.clone(),
                replication_factor: topic.replication_factor(),
                settings: (*topic.overrides).clone(),
                ends: topic
                    .partitions()
                    .map(|(index, _)| ends.remove(&(name.to_owned(), index.get())))
                    .collect(),
                bytes: topic
                    .partitions
                    .iter()
                    .filter_map(|one| one.tier.as_ref())
                    .map(|tier| tier.bytes)
                    .sum(),
                groups: offsets.remove(name).unwrap_or_default(),
            };
            if self
                .saved
                .get(&topic.id)
                .is_none_or(|known| may_replace && *known != Some(description.checksum()))
            {
                changed.push((topic.id, description));
            }
        }
        let save = |(id, mut description): (TopicId, SavedTopic)| async move {
            if !may_replace || !has_offsets {
                match SavedTopic::load(store.objects(), store.owner(), id).await {
                    // Older offsets are better than none.
                    Ok((before, _)) if may_replace => description.groups = before.groups,
                    Err(error) if error.is_loss() => {}
                    exists => return exists.map(|_| (id, None)),
                }
            }
            description
                .store(store.objects(), store.owner(), id)
                .await
                .map(|()| (id, Some(description.checksum())))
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

/// The committed offsets of all groups in the topics that use the store.
async fn offsets(groups: &Groups, image: &MetadataImage) -> Result<Offsets, ApiError> {
    let mut all = Offsets::new();
    if image.topic(OFFSETS_TOPIC).is_none() {
        return Ok(all);
    }
    let listed = list::list(groups, &caller(), v1::ListGroupsRequest::default()).await?.0.groups;
    let fetch = |group: v1::ListedGroup| async move {
        let request = v1::FetchOffsetsRequest {
            group_id: group.group_id.clone(),
            require_stable: Some(false),
            ..Default::default()
        };
        member::fetch_offsets(groups, &caller(), request)
            .await
            .map(|(answer, _)| (group.group_id, answer.offsets))
    };
    all.extend(
        image
            .topics()
            .filter(|topic| topic.uses_tier())
            .map(|topic| (topic.name.to_string(), BTreeMap::new())),
    );
    let mut fetched = stream::iter(listed).map(fetch).buffer_unordered(AT_ONCE);
    while let Some((group, offsets)) = fetched.try_next().await? {
        for v1::CommittedOffset { topic, partition, offset, metadata, .. } in offsets {
            if let Some(of_topic) = all.get_mut(&topic).filter(|_| offset >= 0) {
                of_topic.entry(group.clone()).or_default().push(SavedOffset { partition, offset, metadata });
            }
        }
    }
    Ok(all)
}

/// The high watermarks of the partitions whose leaders answer.
async fn ends(groups: &Groups, topics: &[Arc<TopicImage>]) -> HashMap<(String, i32), i64> {
    let mut wanted = Vec::new();
    for topic in topics {
        let online = topic.partitions().filter(|(_, state)| state.is_online());
        let named = |(index, _): (thalweg_core::PartitionId, _)| v1::ListOffsetsPartition {
            topic: topic.name.to_string(),
            partition: index.get(),
            ..Default::default()
        };
        wanted.extend(online.map(named));
    }
    let mut ends = HashMap::new();
    for some in wanted.chunks(MAX_PARTITIONS) {
        let request = v1::ListOffsetsRequest { partitions: some.to_vec(), ..Default::default() };
        let answer = scatter::list_available_offsets(
            Arc::clone(&groups.forwarder),
            request,
            Instant::now() + CALL_TIME,
        )
        .await;
        let results =
            answer.into_iter().flat_map(|answer| answer.results).filter(|result| result.error.is_none());
        ends.extend(results.map(|result| ((result.topic, result.partition), result.offset)));
    }
    ends
}
