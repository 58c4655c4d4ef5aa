//! [`Coverage`]: compares the ends in checkpoints with the records in the store.

use super::SourceTopic;
use crate::checkpoint::{Checkpoint, CheckpointTopic, Series};
use crate::{Folder, Listing, Manifest, TierError, TierReader};
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use std::collections::BTreeMap;
use thalweg_log::leader_epoch::LeaderEpochs;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId, TopicName};

/// How many partitions are looked up at the same time.
const PARALLEL_PARTITIONS: usize = 16;

/// The extent of a partition's records in the store.
#[derive(Debug, Default)]
pub(super) struct StoredRecords {
    end: Offset,
    epochs: LeaderEpochs,
}

impl StoredRecords {
    pub fn of(manifest: &Manifest) -> StoredRecords {
        StoredRecords { end: manifest.end(), epochs: manifest.epochs().clone() }
    }

    /// The end of the records that were written up to this leader epoch. `None` stands for any epoch.
    pub fn end_in(&self, epoch: Option<LeaderEpoch>) -> Offset {
        let later = self.epochs.entries().iter().find(|entry| epoch.is_some_and(|epoch| entry.epoch > epoch));
        later.map_or(self.end, |entry| entry.start.min(self.end))
    }
}

/// The records of a cluster's folder, as far as they were needed so far.
pub(super) struct Coverage<'a> {
    store: &'a dyn ObjectStore,
    reader: &'a TierReader,
    owner: &'a str,
    partitions: BTreeMap<(TopicId, PartitionId), StoredRecords>,
    /// The topics that still uploaded in the newest checkpoint of each series. The others were paused or
    /// deleted on purpose, and hold no group back.
    uploading: BTreeMap<Series, BTreeMap<TopicId, TopicName>>,
    /// The deleted topics that are restored anyway. They count like uploading ones.
    revived: BTreeMap<TopicId, TopicName>,
    /// The topics that are restored, that uploaded at the end of a series, or that are still set aside. A
    /// checkpoint in which one of them was deleted or lost is not covered.
    needed: BTreeMap<TopicId, TopicName>,
}

impl<'a> Coverage<'a> {
    pub fn new(
        store: &'a dyn ObjectStore,
        reader: &'a TierReader,
        owner: &'a str,
        sources: &[SourceTopic<'_>],
    ) -> Coverage<'a> {
        let mut partitions = BTreeMap::new();
        for source in sources {
            for (index, manifest) in (0..).zip(source.manifests) {
                partitions.insert((source.id, PartitionId(index)), StoredRecords::of(manifest));
            }
        }
        let deleted = sources.iter().filter(|source| source.saved.is_deleted);
        let revived = deleted.map(|source| (source.id, source.saved.name.clone())).collect();
        let needed = sources.iter().map(|source| (source.id, source.saved.name.clone())).collect();
        Coverage { store, reader, owner, partitions, uploading: BTreeMap::new(), revived, needed }
    }

    /// Call this for each checkpoint, the newest first.
    pub fn note(&mut self, series: Series, checkpoint: &Checkpoint) {
        if self.uploading.contains_key(&series) {
            return;
        }
        if self.uploading.is_empty() {
            let lost = checkpoint.lost_topics.iter();
            self.needed.extend(lost.filter_map(|topic| Some((topic.id, topic.set_aside_as.clone()?))));
        }
        let mut uploading = self.revived.clone();
        uploading.extend(checkpoint.uploading().map(|topic| (topic.id, topic.name.clone())));
        self.needed.extend(uploading.clone());
        self.uploading.insert(series, uploading);
    }

    /// The topics in which the store does not cover the checkpoint.
    pub async fn lagging_topics(
        &mut self,
        series: Series,
        checkpoint: &Checkpoint,
    ) -> Result<Vec<TopicName>, TierError> {
        let mut topics = Vec::from_iter(&checkpoint.topics);
        topics.retain(|topic| self.uploading.get(&series).is_none_or(|ids| ids.contains_key(&topic.id)));
        let unknown = self.unknown_partitions(&topics);
        let found: Vec<_> = stream::iter(unknown.clone())
            .map(|(topic, index)| self.look_up(topic, index))
            .buffered(PARALLEL_PARTITIONS)
            .try_collect()
            .await?;
        self.partitions.extend(unknown.into_iter().zip(found));
        topics.retain(|topic| !self.covers(topic));
        let lost = checkpoint.lost_topics.iter().map(|topic| &topic.id);
        let absent = checkpoint.deleted_topics.iter().chain(lost).filter_map(|id| self.needed.get(id));
        Ok(topics.into_iter().map(|topic| &topic.name).chain(absent).cloned().collect())
    }

    /// Whether all these topics were deleted, and are restored anyway.
    pub fn are_revived(&self, names: &[TopicName]) -> bool {
        names.iter().all(|name| self.revived.values().any(|revived| revived == name))
    }

    /// The partitions that had records to upload, and were not looked up yet.
    fn unknown_partitions(&self, topics: &[&CheckpointTopic]) -> Vec<(TopicId, PartitionId)> {
        let mut unknown = Vec::new();
        for topic in topics {
            for (index, end) in (0..).zip(&topic.ends) {
                let at = (topic.id, PartitionId(index));
                if end.is_some_and(|end| !end.is_uploaded) && !self.partitions.contains_key(&at) {
                    unknown.push(at);
                }
            }
        }
        unknown
    }

    async fn look_up(&self, topic: TopicId, index: PartitionId) -> Result<StoredRecords, TierError> {
        let Some(folder) = Folder::new(self.owner, topic, index) else { return Ok(StoredRecords::default()) };
        let listing = Listing::of(self.store, folder).await?;
        match listing.newest(self.store, self.reader).await {
            Ok(manifest) => Ok(StoredRecords::of(&manifest)),
            Err(TierError::Missing(_) | TierError::Damaged(_) | TierError::Refused(_)) => {
                Ok(StoredRecords::default())
            }
            Err(error) => Err(error),
        }
    }

    fn covers(&self, topic: &CheckpointTopic) -> bool {
        (0..).zip(&topic.ends).all(|(index, end)| {
            let Some(end) = end else { return false };
            match self.partitions.get(&(topic.id, PartitionId(index))) {
                Some(stored) => stored.end_in(Some(end.leader_epoch)) >= end.offset,
                None => end.is_uploaded,
            }
        })
    }
}
