//! [`Export`]: the offsets of this cluster's groups, and the ends that its logs had afterwards.

use crate::{OffsetImporter, PARALLEL_GROUPS, READ_TIME, caller};
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_cluster_logs::logs::{FoundOffset, Isolation, PartitionRef};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::{ApiError, v1};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{ErrorCode, PartitionId, TopicId};

/// Offsets that may be imported wherever the logs have reached `ends`.
pub struct Export {
    /// The committed offsets of each group.
    pub groups: BTreeMap<String, Vec<v1::CommittedOffset>>,
    /// The offsets that could not be read.
    pub gaps: ExportGaps,
    /// The metadata after the offsets were read. It has every topic to which the groups had written by then.
    pub image: Arc<MetadataImage>,
    /// The high watermarks of the partitions whose leaders have responded.
    pub ends: BTreeMap<(TopicId, PartitionId), FoundOffset>,
}

/// The offsets that an export lacks.
#[derive(Default)]
pub struct ExportGaps {
    /// The reason, if not even the list of groups is known.
    pub of_all: Option<ApiError>,
    /// The partitions of `__consumer_offsets` whose groups are missing or unreliable.
    pub shards: BTreeSet<PartitionId>,
    /// The single groups that have failed.
    pub groups: BTreeMap<String, ApiError>,
}

/// The first half of an export. The offsets are only available together with later ends.
pub struct OffsetsWithoutEnds<'a> {
    importer: &'a OffsetImporter,
    before: &'a MetadataImage,
    is_exported: fn(&TopicImage) -> bool,
    groups: BTreeMap<String, Vec<v1::CommittedOffset>>,
    gaps: ExportGaps,
}

impl OffsetImporter {
    /// Reads the offsets of all groups in the topics that `is_exported` selects. `before` must be current.
    pub async fn begin_export<'a>(
        &'a self,
        before: &'a MetadataImage,
        is_exported: fn(&TopicImage) -> bool,
    ) -> OffsetsWithoutEnds<'a> {
        let mut read = OffsetsWithoutEnds {
            importer: self,
            before,
            is_exported,
            groups: BTreeMap::new(),
            gaps: ExportGaps::default(),
        };
        if before.topic(OFFSETS_TOPIC).is_some() {
            read.gaps.of_all = read.read_groups().await.err();
        }
        read
    }
}

impl OffsetsWithoutEnds<'_> {
    async fn read_groups(&mut self) -> Result<(), ApiError> {
        let store = self.importer.groups();
        let request = v1::ListGroupsRequest { allow_partial: true, ..Default::default() };
        let listed = store.list_groups(&caller(READ_TIME), request).await?;
        self.gaps.shards.extend(listed.missing_shards.into_iter().map(PartitionId));
        let fetch = |group: v1::ListedGroup| async move {
            let request = v1::FetchOffsetsRequest {
                group_id: group.group_id.clone(),
                require_stable: Some(false),
                ..Default::default()
            };
            let fetched = store.fetch_offsets(&caller(READ_TIME), request).await;
            (group.group_id, fetched)
        };
        let mut fetched = stream::iter(listed.groups).map(fetch).buffer_unordered(PARALLEL_GROUPS);
        while let Some((group, result)) = fetched.next().await {
            match result {
                Ok(v1::FetchOffsetsResponse { mut offsets }) => {
                    offsets.retain(|one| {
                        self.before.topic(&one.topic).is_some_and(|topic| (self.is_exported)(topic))
                    });
                    offsets.shrink_to_fit();
                    self.groups.insert(group, offsets);
                }
                Err(error) => _ = self.gaps.groups.insert(group, error),
            }
        }
        Ok(())
    }

    /// Reads the ends of the exported topics. Fails only if the controllers do not confirm the metadata.
    pub async fn read_ends(mut self) -> Result<Export, ApiError> {
        let local = &self.importer.local;
        if !local.wait_for_current_metadata().await {
            let message = "the controllers do not confirm the metadata";
            return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
        }
        let image = local.context.metadata.snapshot();
        self.gaps.shards.extend(image.unreliable_offset_shards(self.before));
        let mut keys = Vec::new();
        let mut online = Vec::new();
        for topic in image.topics().filter(|topic| (self.is_exported)(topic)) {
            for (index, _) in topic.partitions().filter(|(_, state)| state.is_online()) {
                keys.push((topic.id, index));
                online.push(PartitionRef { topic: topic.name.to_string(), topic_id: Some(topic.id), index });
            }
        }
        let found = self.importer.find_ends(&online, Isolation::ReadUncommitted).await;
        let ends = keys.into_iter().zip(found).filter_map(|(key, found)| Some((key, found?))).collect();
        Ok(Export { groups: self.groups, gaps: self.gaps, image, ends })
    }
}
