//! Deleted topics that can still be undeleted (design/metadata.md).

use super::command::BrokerRef;
use super::image::{MetadataImage, PartitionImage, TopicImage};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use thalweg_types::limits::{MAX_DELETED_PARTITIONS, MAX_DELETED_TOPICS};
use thalweg_types::{BrokerId, MetadataVersion, PartitionId, Timestamp, TopicId, TopicName};

/// See [`Command::Deletion`](super::Command::Deletion).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Deletion {
    /// Deletes a topic for clients, and keeps its data. Above the limits, the oldest deleted topics are
    /// purged.
    Begin {
        /// The topic.
        name: TopicName,
        /// The time for which the data is kept.
        grace: GracePeriod,
    },
    /// Notes that a broker no longer has its copies of some partitions.
    LoseCopies {
        /// The broker.
        broker: BrokerRef,
        /// The metadata with which the broker has compared its disks. Later deletions are not affected.
        compared: MetadataVersion,
        /// The partitions of each topic.
        topics: Vec<(TopicId, Vec<PartitionId>)>,
    },
    /// Undeletes a topic.
    Undo {
        /// The topic.
        id: TopicId,
        /// Whether partitions without a complete copy may return with fewer records, or none.
        accept_loss: bool,
    },
    /// Ends the grace period of these topics. Other ids are ignored.
    Purge(Vec<TopicId>),
}

/// The time in which a topic can be undeleted, by the clock of the controller that has deleted it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct GracePeriod {
    /// The time of the deletion.
    pub start: Timestamp,
    /// The latest time of the purge.
    pub end: Timestamp,
}

/// A deleted topic whose data is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic at its deletion. Brokers that have lost their copy since are in neither `isr` nor `elr`.
    pub topic: Arc<TopicImage>,
    /// The version of the deletion.
    pub version: MetadataVersion,
    /// The time for which the data is kept.
    pub grace: GracePeriod,
}

impl DeletedTopic {
    /// The partitions whose committed records no registered broker has completely.
    pub fn lost_partitions(&self, image: &MetadataImage) -> Vec<PartitionId> {
        let lost = self.topic.partitions().filter(|(_, partition)| {
            !partition.is_isr_unknown() && partition.complete_copies(image).is_empty()
        });
        lost.map(|(index, _)| index).collect()
    }

    /// The number of partitions that could not be undeleted without this broker. Copies on brokers that are down or
    /// draining do not replace the broker's own, because they may leave too.
    pub fn copies_needed_on(&self, image: &MetadataImage, id: BrokerId) -> usize {
        let stays = |other: BrokerId| {
            other != id && image.broker(other).is_some_and(|broker| !broker.fenced && !broker.draining)
        };
        let needs_broker = |partition: &PartitionImage| {
            if partition.is_isr_unknown() {
                return partition.replicas.contains(&id);
            }
            let copies = partition.complete_copies(image);
            copies.contains(&id) && !copies.into_iter().any(stays)
        };
        self.topic.partitions.iter().filter(|partition| needs_broker(partition)).count()
    }
}

/// The obstacle, with its remedy, of a broker that has this many [needed copies](MetadataImage::needed_deleted_copies).
pub fn drain_obstacle(copies: usize) -> Option<String> {
    let plural = if copies == 1 { "" } else { "s" };
    (copies > 0).then(|| {
        format!(
            "it has the last copy of {copies} partition{plural} of deleted topics that can still be undeleted; undelete \
             or purge the topics, or wait until their grace period ends"
        )
    })
}

impl PartitionImage {
    /// Whether this partition of a deleted topic was waiting for a comparison of its replicas.
    fn is_isr_unknown(&self) -> bool {
        self.isr.is_empty() && self.elr.is_empty() && !self.lost
    }

    /// The registered brokers that have all committed records of this partition of a deleted topic. The last
    /// leader comes first, because it may also have records that were written with `acks=1`.
    pub(super) fn complete_copies(&self, image: &MetadataImage) -> Vec<BrokerId> {
        let is_complete = |id: &BrokerId| self.is_eligible(*id) && image.broker(*id).is_some();
        let mut brokers = Vec::from_iter(self.settled_replicas().filter(is_complete));
        brokers.sort_by_key(|id| *id != self.leader);
        brokers
    }
}

/// The deleted topics of an image. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct DeletedTopics {
    by_age: OrdMap<(MetadataVersion, TopicId), Arc<DeletedTopic>>,
    versions: OrdMap<TopicId, MetadataVersion>,
    partitions: usize,
}

impl DeletedTopics {
    /// Adds a topic, or replaces the one with its id.
    pub(super) fn insert(&mut self, deleted: DeletedTopic) {
        let id = deleted.topic.id;
        self.remove(id);
        self.partitions += deleted.topic.partitions.len();
        self.versions.insert(id, deleted.version);
        self.by_age.insert((deleted.version, id), Arc::new(deleted));
    }

    pub(super) fn remove(&mut self, id: TopicId) -> Option<Arc<DeletedTopic>> {
        let version = self.versions.remove(&id)?;
        let removed = self.by_age.remove(&(version, id))?;
        self.partitions -= removed.topic.partitions.len();
        Some(removed)
    }

    /// The oldest topic, if there are more topics or partitions than the limits allow.
    pub(super) fn excess(&self) -> Option<TopicId> {
        if self.by_age.len() <= MAX_DELETED_TOPICS && self.partitions <= MAX_DELETED_PARTITIONS {
            return None;
        }
        self.by_age.keys().next().map(|(_, id)| *id)
    }
}

impl MetadataImage {
    /// The topics that can be undeleted, in the order of their deletion.
    pub fn deleted_topics(&self) -> impl ExactSizeIterator<Item = &Arc<DeletedTopic>> {
        self.deleted.by_age.values()
    }

    /// The number of partitions of deleted topics that could not be undeleted without this broker. Their logs are
    /// closed, so a drain cannot move them.
    pub fn needed_deleted_copies(&self, id: BrokerId) -> usize {
        self.deleted_topics().map(|deleted| deleted.copies_needed_on(self, id)).sum()
    }

    /// Whether any topic can be undeleted.
    pub fn has_deleted_topics(&self) -> bool {
        !self.deleted.by_age.is_empty()
    }

    /// The deleted topic with this id, if it can be undeleted.
    pub fn deleted_topic(&self, id: TopicId) -> Option<&Arc<DeletedTopic>> {
        self.deleted.by_age.get(&(*self.deleted.versions.get(&id)?, id))
    }

    /// Whether the deleted topics may differ from those of an older image. Takes constant time.
    pub fn deleted_topics_may_differ(&self, older: &MetadataImage) -> bool {
        !self.deleted.by_age.ptr_eq(&older.deleted.by_age)
    }
}
