//! The metadata that this broker had before it started, from its data directories.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use thalweg_log::storage::Storage;
use thalweg_log::{IsForeign, KnownTopicId, Log, read_saved_metadata};
use thalweg_metadata::codec::decode_image;
use thalweg_metadata::{Continuity, MetadataImage};
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{BrokerId, LeaderEpoch, TopicPartition};

/// The metadata that this broker had before it started. Empty if none was saved.
#[derive(Debug, Clone, Default)]
pub struct PreviousMetadata(Option<Arc<MetadataImage>>);

/// Reads the newest metadata that was saved in the data directories.
pub fn load_saved_metadata(storage: &dyn Storage, dirs: &[PathBuf]) -> PreviousMetadata {
    let decode = |bytes: &Vec<u8>| match decode_image(bytes) {
        Ok(image) => Some(image),
        Err(error) => {
            tracing::warn!(%error, "saved metadata cannot be read; it is ignored");
            None
        }
    };
    let saved = read_saved_metadata(storage, dirs);
    PreviousMetadata(saved.iter().filter_map(decode).max_by_key(MetadataImage::version).map(Arc::new))
}

impl PreviousMetadata {
    /// The metadata, if there is any.
    pub fn image(&self) -> Option<&MetadataImage> {
        self.0.as_deref()
    }

    /// Returns this metadata if it belongs to another history than `now`; otherwise an empty value.
    pub fn if_other_history(self, now: &MetadataImage) -> PreviousMetadata {
        let is_other = |known: &Arc<MetadataImage>| {
            known.cluster_id() != now.cluster_id()
                || now.continues(known.position()) == Continuity::OtherHistory
        };
        PreviousMetadata(self.0.filter(is_other))
    }

    /// The leader epoch of a log's partition in this metadata.
    pub fn leader_epoch(&self, of: &Log) -> Option<LeaderEpoch> {
        let topic = self.0.as_ref()?.topic_by_id(of.topic_id()?)?;
        topic.partition(of.topic_partition().partition).map(|partition| partition.leader_epoch)
    }

    /// Recognizes folders that a user has put into a data directory, and that are not partitions of the
    /// cluster. A folder without a topic id is foreign if the metadata does not place its partition here. A
    /// folder with a topic id is foreign if that topic has another name, as after the copy of a folder.
    pub fn is_foreign(&self, now: &Arc<MetadataImage>, me: BrokerId) -> IsForeign {
        let (known, now) = (self.clone(), Arc::clone(now));
        Arc::new(move |partition, topic_id| match topic_id {
            None => !is_placed_here(&now, partition, me),
            Some(id) => {
                let known = || known.0.as_ref().and_then(|known| known.topic_by_id(id));
                now.topic_by_id(id).or_else(known).is_some_and(|topic| topic.name != partition.topic)
            }
        })
    }

    /// Knows the topic of a partition's folder if this metadata and `now` agree on it.
    pub fn known_topic_id(&self, now: &Arc<MetadataImage>, me: BrokerId) -> KnownTopicId {
        let (known, now) = (self.clone(), Arc::clone(now));
        Arc::new(move |partition| {
            let known = known.0.as_ref().filter(|known| is_placed_here(known, partition, me))?;
            let id = known.topic(partition.topic.as_str())?.id;
            now.topic(partition.topic.as_str()).is_some_and(|topic| topic.id == id).then_some(id)
        })
    }

    /// The report to the controllers if `now` is older than what this broker or its logs know. `None` if it
    /// is not older.
    pub fn outdated(
        &self,
        now: &MetadataImage,
        logs: &[Arc<Log>],
        me: BrokerId,
    ) -> Option<internal::OutdatedMetadata> {
        let went_back = self.0.as_deref().filter(|known| now.needs_recovery(known));
        if went_back.is_none() && !logs.iter().any(|log| has_later_epoch(log, now, me)) {
            return None;
        }
        let parted_at = self.0.as_ref().map_or_else(Default::default, |known| now.last_common_version(known));
        let newer = went_back.into_iter().flat_map(MetadataImage::topics).filter(|topic| {
            let now = now.topic_by_id(topic.id);
            topic.configured > parted_at && now.is_some_and(|now| now.overrides != topic.overrides)
        });
        let configs = newer.map(|topic| internal::KnownConfig {
            topic_id: topic.id.0.to_vec().into(),
            overrides: BTreeMap::clone(&topic.overrides),
        });
        Some(internal::OutdatedMetadata {
            version: now.version().get(),
            parted_at: parted_at.get(),
            configs: configs.collect(),
            added_partitions: went_back.map(|known| added_partitions(known, now)).unwrap_or_default(),
        })
    }
}

/// The partitions that `known` has and `now` lacks, of topics that both have.
fn added_partitions(known: &MetadataImage, now: &MetadataImage) -> Vec<internal::KnownPartition> {
    let mut added = Vec::new();
    for topic in known.topics() {
        let Some(older) = now.topic_by_id(topic.id) else { continue };
        for (index, partition) in topic.partitions().skip(older.partitions.len()) {
            added.push(internal::KnownPartition {
                topic_id: topic.id.0.to_vec().into(),
                partition: index.get(),
                replicas: partition.replicas.iter().map(|id| id.get()).collect(),
            });
        }
    }
    added
}

fn is_placed_here(image: &MetadataImage, partition: &TopicPartition, me: BrokerId) -> bool {
    image.partition(partition).is_some_and(|state| state.replicas.contains(&me))
}

/// Whether the log has a later leader epoch than the metadata. Then the metadata went back in time.
fn has_later_epoch(log: &Log, image: &MetadataImage, me: BrokerId) -> bool {
    let topic = log.topic_id().and_then(|id| image.topic_by_id(id));
    let partition = topic.and_then(|topic| topic.partition(log.topic_partition().partition));
    let Some(partition) = partition.filter(|one| one.replicas.contains(&me) && !one.isr.is_empty()) else {
        return false;
    };
    log.latest_epoch().is_some_and(|newest| newest > partition.leader_epoch)
}
