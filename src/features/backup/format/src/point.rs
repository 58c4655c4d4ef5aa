//! [`Point`]: the content of a restore point.
//!
//! It is stored as MessagePack with field names, and with the checksum of `thalweg_object_store::objects::put_checked`.
//! A field must never be renamed, and a new one needs a default.

use crate::{ObjectId, PointId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use thalweg_metadata::access::SET_ASIDE_ACCESS;
use thalweg_metadata::{Continuity, LeadershipId, MetadataImage, Position};
use thalweg_object_store::objects::MAX_BYTES;
use thalweg_types::access::AccessChange;
use thalweg_types::batch::BatchHeader;
use thalweg_types::config::Overrides;
use thalweg_types::limits::MAX_PARTITIONS_PER_TOPIC;
use thalweg_types::{LeaderEpoch, MetadataVersion, Offset, PartitionId, TopicId, TopicName, msgpack};

/// The state of a cluster at one moment.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Point {
    /// The version of the cluster's metadata.
    pub metadata_version: MetadataVersion,
    /// The leadership of the controllers that made this version.
    pub leadership: Option<LeadershipId>,
    /// The cluster's feature level.
    pub feature_level: u16,
    /// The topics, internal ones included, ordered by name.
    pub topics: Vec<SavedTopic>,
    /// The changes that build the access data, in parts. `None` if the cluster had lost that data.
    pub access: Option<Vec<Vec<AccessChange>>>,
    /// Whether the cluster has required access control. `None` in the points of 0.11.
    #[serde(default)]
    pub requires_access: Option<bool>,
    /// The version at which the cluster last recovered from a loss of its metadata, or 0.
    #[serde(default)]
    pub recovered_at: MetadataVersion,
    /// The longest `--backup-retention` of the brokers, in milliseconds. No broker deletes the point earlier.
    #[serde(default)]
    pub retention_ms: i64,
    /// When small extents were last merged.
    #[serde(default)]
    pub merged: Merged,
    /// The records that logs have lost, until a user accepts that.
    #[serde(default)]
    pub losses: BTreeSet<Loss>,
}

/// The last point of a series that has merged small extents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Merged {
    /// Its id, or 0.
    pub at: PointId,
    /// The number of points since then.
    pub points_since: usize,
}

/// Committed records that a log has lost, and that an earlier point has.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Loss {
    /// The topic's name.
    pub topic: TopicName,
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The first lost offset.
    pub first: Offset,
    /// The offset after the last one.
    pub end: Offset,
    /// The last point that has them, or the last complete one if the partition was missing afterwards.
    pub point: PointId,
    /// A later, partial point that may have further ones.
    #[serde(default)]
    pub partial_point: Option<PointId>,
    /// Whether the metadata has lost the partition. Its data is then set aside, and can return.
    #[serde(default)]
    pub is_set_aside: bool,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Loss { topic, partition, first, point, .. } = self;
        let last = self.end.advance(-1);
        write!(f, "{topic}-{partition} has lost the offsets {first} to {last}, which point {point} has")
    }
}

/// A topic in a restore point.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SavedTopic {
    /// Its id.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
    /// Whether it is internal.
    pub is_internal: bool,
    /// The settings that are set on it.
    pub overrides: Overrides,
    /// The number of replicas of each partition.
    pub replication_factor: i32,
    /// Whether its records are left out. Its partitions then start at their ends.
    pub is_excluded: bool,
    /// Its partitions, by index.
    pub partitions: Vec<SavedPartition>,
}

/// A partition in a restore point.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SavedPartition {
    /// Its first offset.
    pub start: Offset,
    /// The offset after its last record.
    pub end: Offset,
    /// Its leader epoch. No batch has a higher one.
    pub leader_epoch: LeaderEpoch,
    /// Its batches, without gaps between the extents. The first extent can begin before `start`, as in the points of
    /// 0.11.
    pub extents: Vec<Extent>,
    /// Whether any record has had a message id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_message_ids: bool,
    /// The message ids of the records below `start`, while they still count. Each id is a record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub id_extents: Vec<Extent>,
    /// Why the partition lacks records that it had at the moment of the point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    /// The end of the partition in the parent point, if the records from there to `start` are in neither point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsaved_from: Option<Offset>,
    /// Its last committed record. Later ones can be truncated without a loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed: Option<Committed>,
    /// The offset up to which the log was compacted when its first extent was uploaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleaned_end: Option<Offset>,
    /// The topics whose records it has or leaves out, if it is an internal partition that stores such records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Content>,
    /// The offsets whose records the log had dropped when they were uploaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped: Vec<Range<Offset>>,
}

/// The last committed record of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// The offset after it.
    pub end: Offset,
    /// Its leader epoch.
    pub epoch: LeaderEpoch,
    /// The epoch of the leader that has reported it.
    pub seen_in: LeaderEpoch,
}

/// The topics to which the records of an internal partition belong.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Content {
    /// The topics whose records are saved.
    pub kept: BTreeSet<TopicId>,
    /// The topics whose records are left out.
    pub withheld: BTreeSet<TopicId>,
}

impl Content {
    /// Whether exactly the records of these topics are saved.
    pub fn is_of(&self, topics: &BTreeSet<TopicId>) -> bool {
        self.kept.is_subset(topics) && self.withheld.is_disjoint(topics)
    }
}

/// Whole batches of one partition, in one range of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredExtent", into = "StoredExtent")]
pub struct Extent {
    /// The object.
    pub object: ObjectId,
    /// The place of the first byte in the object.
    pub position: u32,
    /// The number of bytes.
    pub len: u32,
    /// Their CRC-32C. The checksum of a batch leaves out its offset and its leader epoch.
    pub crc: u32,
    /// Whether other partitions may use the object too.
    pub is_shared: bool,
    /// The first offset that it covers. After compaction, its first batch can begin later.
    pub base: Offset,
    /// Its last batch.
    pub last: LastBatch,
}

/// Identifies the last batch of an extent, so that a leader can tell whether its log continues it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBatch {
    /// The offset after it.
    pub end: Offset,
    /// Its leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Its checksum in the log. The saved batch can lack some of its records.
    pub crc: u32,
}

/// An [`Extent`] as a list of its fields. Their names would take most of a point.
#[derive(Serialize, Deserialize)]
struct StoredExtent(PointId, u64, u32, u32, u32, bool, Offset, Offset, LeaderEpoch, u32);

impl From<Extent> for StoredExtent {
    fn from(extent: Extent) -> StoredExtent {
        let Extent { object, position, len, crc, is_shared, base, last } = extent;
        let ObjectId { point, random } = object;
        StoredExtent(
            point,
            random,
            position,
            len,
            crc,
            is_shared,
            base,
            last.end,
            last.leader_epoch,
            last.crc,
        )
    }
}

impl From<StoredExtent> for Extent {
    fn from(stored: StoredExtent) -> Extent {
        let StoredExtent(point, random, position, len, crc, is_shared, base, end, leader_epoch, last_crc) =
            stored;
        let last = LastBatch { end, leader_epoch, crc: last_crc };
        Extent { object: ObjectId { point, random }, position, len, crc, is_shared, base, last }
    }
}

impl From<&BatchHeader> for LastBatch {
    fn from(header: &BatchHeader) -> LastBatch {
        LastBatch { end: header.next_offset(), leader_epoch: header.leader_epoch, crc: header.crc }
    }
}

impl Extent {
    /// The offsets that it covers.
    pub fn offsets(&self) -> Range<Offset> {
        self.base..self.last.end
    }

    /// The least size of its object.
    pub fn object_bytes(&self) -> u64 {
        u64::from(self.position) + u64::from(self.len)
    }
}

impl SavedPartition {
    /// The offset at which a restored log begins.
    pub fn first_offset(&self) -> Offset {
        self.extents.first().map_or(self.end, |first| first.base)
    }

    /// The size of its batches.
    pub fn bytes(&self) -> u64 {
        self.extents.iter().map(|extent| u64::from(extent.len)).sum()
    }

    /// The extents with its batches, and then those with message ids.
    pub fn all_extents(&self) -> impl Iterator<Item = &Extent> {
        self.extents.iter().chain(&self.id_extents)
    }

    /// Keeps only the first `count` of [`all_extents`](Self::all_extents).
    pub fn truncate(&mut self, count: usize) {
        self.id_extents.truncate(count.saturating_sub(self.extents.len()));
        self.extents.truncate(count);
        self.end = self.extents.last().map_or(self.start, |last| last.last.end);
    }

    fn is_valid(&self) -> bool {
        let mut next = self.first_offset();
        let starts_in_range = Offset::ZERO <= next && next <= self.start && self.start <= self.end;
        for extent in &self.extents {
            if extent.base != next || extent.last.end <= next {
                return false;
            }
            next = extent.last.end;
        }
        let has_valid_sizes =
            self.all_extents().all(|extent| (1..=MAX_BYTES).contains(&(extent.len as usize)));
        starts_in_range && has_valid_sizes && next == self.end && self.leader_epoch.get() >= 0
    }
}

impl SavedTopic {
    /// The partitions with their indexes.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &SavedPartition)> {
        (0..).map(PartitionId).zip(&self.partitions)
    }

    /// The partition with this index.
    pub fn partition(&self, index: PartitionId) -> Option<&SavedPartition> {
        self.partitions.get(usize::try_from(index.get()).ok()?)
    }

    /// The size of its batches.
    pub fn bytes(&self) -> u64 {
        self.partitions.iter().map(SavedPartition::bytes).sum()
    }

    /// The name of each partition that lacks records, and the cause.
    pub fn missing(&self) -> impl Iterator<Item = (String, &str)> {
        let name = |index| format!("{}-{index}", self.name);
        self.partitions().filter_map(move |(index, saved)| Some((name(index), saved.missing.as_deref()?)))
    }
}

impl Point {
    /// The position of the cluster's metadata.
    pub fn position(&self) -> Position {
        Position { version: self.metadata_version, leadership: self.leadership }
    }

    /// Whether it is in the past of a cluster that has the point's cluster id. `image` must be current.
    pub fn is_in_history_of(&self, image: &MetadataImage) -> bool {
        image.continues(self.position()) != Continuity::OtherHistory
    }

    /// Whether a cluster with the point's cluster id has recovered from a loss of metadata since the point. A point
    /// of another history is then its own too, and not that of a copy.
    pub fn is_before_recovery_of(&self, image: &MetadataImage) -> bool {
        image.was_recovered() && image.recovered_at() != self.recovered_at
    }

    /// The earlier points that have the records of its losses.
    pub fn points_of_losses(&self) -> impl Iterator<Item = PointId> {
        self.losses.iter().flat_map(|loss| [Some(loss.point), loss.partial_point]).flatten()
    }

    /// The topic with this name.
    pub fn topic(&self, name: &str) -> Option<&SavedTopic> {
        let index = self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?;
        self.topics.get(index)
    }

    /// The internal topic with this name.
    pub fn internal_topic(&self, name: &str) -> Option<&SavedTopic> {
        self.topic(name).filter(|topic| topic.is_internal)
    }

    /// The topics, by their ids.
    pub fn topics_by_id(&self) -> BTreeMap<TopicId, &SavedTopic> {
        self.topics.iter().map(|topic| (topic.id, topic)).collect()
    }

    /// The name of each part that the point lacks, and the cause.
    pub fn missing(&self) -> impl Iterator<Item = (String, &str)> {
        let access = (SET_ASIDE_ACCESS.to_owned(), "the access data was being restored from the brokers");
        self.topics.iter().flat_map(SavedTopic::missing).chain(self.access.is_none().then_some(access))
    }

    /// Whether it lacks nothing.
    pub fn is_complete(&self) -> bool {
        self.missing().next().is_none()
    }

    /// The size of all batches.
    pub fn bytes(&self) -> u64 {
        self.topics.iter().map(SavedTopic::bytes).sum()
    }

    /// All extents.
    pub fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.topics.iter().flat_map(|topic| &topic.partitions).flat_map(SavedPartition::all_extents)
    }

    /// All partitions.
    pub fn partitions_mut(&mut self) -> impl Iterator<Item = &mut SavedPartition> {
        self.topics.iter_mut().flat_map(|topic| &mut topic.partitions)
    }

    /// The objects that it needs.
    pub fn objects(&self) -> BTreeSet<ObjectId> {
        self.extents().map(|extent| extent.object).collect()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        msgpack::write(&mut bytes, self);
        bytes
    }

    /// Decodes a point, and checks that it is consistent in itself.
    pub(crate) fn decode(bytes: Bytes) -> Option<Point> {
        let (point, []) = msgpack::read::<Point>(&bytes).ok()? else { return None };
        point.is_valid().then_some(point)
    }

    pub(crate) fn is_valid(&self) -> bool {
        let is_valid = |topic: &SavedTopic| {
            (1..=MAX_PARTITIONS_PER_TOPIC).contains(&topic.partitions.len())
                && topic.partitions.iter().all(SavedPartition::is_valid)
        };
        self.topics.is_sorted_by(|one, next| one.name.as_str() < next.name.as_str())
            && self.topics.iter().all(is_valid)
    }
}
