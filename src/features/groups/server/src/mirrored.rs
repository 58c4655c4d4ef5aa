//! Lets the groups of mirror topics follow their source's filters and deletions. The mirror commits the offsets.

use crate::state::{SavedShard, has_only_filter};
use crate::{Groups, call};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_group_rules::CommittedOffset;
use thalweg_proto::internal::v1::{MirroredOffsets, RestoreOffsets};
use thalweg_proto::{ApiError, v1};
use thalweg_state_transfer::{
    Cut, Mirrored, Replaced, Replacement, SavedGroup, TopicCopy, caller, decode_part, shards,
};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::successor::MirrorEra;
use thalweg_types::{ErrorCode, PartitionId, TopicId};

/// How many groups are changed at the same time.
const PARALLEL_GROUPS: usize = 32;

/// The groups of both clusters, by their ids.
pub(crate) struct MirroredGroups<'a> {
    groups: &'a Groups,
    mirrored: Mirrored<'a>,
    all: BTreeMap<String, Difference>,
}

#[derive(Default)]
struct Difference {
    own_filter: String,
    /// `None` if the source has no such group in these topics.
    source_filter: Option<String>,
    /// The partitions with a copied offset that the source lacks, by the id of the source's topic.
    removed: BTreeSet<(TopicId, PartitionId)>,
    /// Whether the group has a filter here, and no offsets.
    has_only_filter: bool,
    /// Whether it has an offset in a topic that a forced failover has moved, so that the source may never have got it.
    is_from_before_failover: bool,
}

impl<'a> MirroredGroups<'a> {
    /// Must end before the source's export begins. A later copy of an offset would look like a deleted one.
    pub async fn read(
        groups: &'a Groups,
        own: &dyn Cut,
        mirrored: Mirrored<'a>,
    ) -> Result<MirroredGroups<'a>, ApiError> {
        let topics = BTreeMap::from_iter(mirrored.topics.iter().map(|topic| (&topic.name, topic)));
        let image = groups.context.metadata.snapshot();
        let mut all = BTreeMap::new();
        for shard in shards(own, OFFSETS_TOPIC) {
            for (id, group) in SavedShard::load(own, shard).await?.groups {
                if !own.has_reader(id.as_str())? {
                    continue;
                }
                let era_of =
                    |topic: &TopicCopy| Some(image.topic_by_id(topic.id)?.mirror.as_ref()?.era(id.as_str()));
                let is_copied = |topic: &TopicCopy, offset: &CommittedOffset| {
                    offset.is_of(topic.id)
                        && era_of(topic).is_some_and(|era| era.shares_offset(offset.at, offset.is_mirrored))
                };
                let copied = group.offsets.iter().filter_map(|((name, partition), offset)| {
                    let topic = topics.get(name).filter(|topic| is_copied(topic, offset))?;
                    Some((topic.source_id, *partition))
                });
                let mut read_topics = group.offsets.keys().filter_map(|(name, _)| topics.get(name));
                let difference = Difference {
                    is_from_before_failover: read_topics
                        .any(|topic| era_of(topic).is_some_and(MirrorEra::follows_failover)),
                    removed: copied.collect(),
                    has_only_filter: has_only_filter(&group),
                    own_filter: group.filter,
                    source_filter: None,
                };
                all.insert(id.to_string(), difference);
            }
        }
        Ok(MirroredGroups { groups, mirrored, all })
    }

    /// Returns notes about what the group keeps.
    async fn change(&self, id: &str, difference: &Difference) -> Result<Vec<String>, ApiError> {
        let Difference { own_filter, source_filter, removed, has_only_filter, is_from_before_failover } =
            difference;
        let filter = source_filter.clone().filter(|filter| filter != own_filter);
        if filter.is_none() && removed.is_empty() {
            if *is_from_before_failover && source_filter.is_none() {
                return Ok(vec![format!(
                    "group {id} stays, although the source lacks it; if it was deleted there, delete it here"
                )]);
            }
            let is_only_here = *has_only_filter && source_filter.is_none() && self.mirrored.is_whole;
            return Ok(Vec::from_iter(
                is_only_here.then(|| format!("group {id} has a filter only in this cluster")),
            ));
        }
        let in_topic = |topic: &TopicCopy| {
            let all = (topic.source_id, PartitionId(0))..=(topic.source_id, PartitionId(i32::MAX));
            let partitions = Vec::from_iter(removed.range(all).map(|(_, partition)| partition.get()));
            let topic = topic.name.to_string();
            (!partitions.is_empty()).then(|| v1::TopicPartitions { topic, partitions, ..Default::default() })
        };
        let stage = if self.mirrored.is_final { MirroredOffsets::Final } else { MirroredOffsets::Running };
        let request = RestoreOffsets {
            group_id: id.to_owned(),
            mirrored: stage.into(),
            filter,
            removed: self.mirrored.topics.iter().filter_map(in_topic).collect(),
            is_deleted: source_filter.is_none(),
            mirror: self.mirrored.mirror.to_owned(),
            ..RestoreOffsets::default()
        };
        match call::import(self.groups, &caller(), request).await {
            Ok(_) => Ok(Vec::new()),
            Err(error) if matches!(error.code, ErrorCode::GroupNotEmpty | ErrorCode::OffsetConflict) => {
                Ok(vec![format!(
                    "group {id} keeps its own filter or offsets, because it runs or reads other topics in this cluster"
                )])
            }
            Err(error) => Err(ApiError::new(error.code, format!("group {id}: {}", error.message))),
        }
    }
}

impl Replacement for MirroredGroups<'_> {
    fn add(&mut self, part: Bytes) -> Result<(), ApiError> {
        for SavedGroup { id, filter, offsets, .. } in decode_part::<Vec<SavedGroup>>(&part)? {
            if offsets.is_empty() && !self.mirrored.is_whole {
                continue;
            }
            let difference = self.all.entry(id).or_default();
            difference.source_filter = Some(filter);
            for offset in offsets {
                difference.removed.remove(&(offset.topic, offset.partition));
            }
        }
        Ok(())
    }

    fn apply<'a>(self: Box<Self>, _: &'a [TopicCopy]) -> BoxFuture<'a, Replaced>
    where
        Self: 'a,
    {
        Box::pin(async move {
            let changes = Vec::from_iter(self.all.iter().map(|(id, difference)| self.change(id, difference)));
            stream::iter(changes).buffered(PARALLEL_GROUPS).collect::<Vec<_>>().await.into_iter().collect()
        })
    }
}
