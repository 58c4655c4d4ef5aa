//! [`Point`]: the content of a restore point.
//!
//! It is stored as MessagePack with field names, and with the checksum of `thalweg_object_store::objects::put_checked`.
//! A field must never be renamed, and a new one needs a default.

use crate::{ObjectId, PointId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use thalweg_metadata::access::SET_ASIDE_ACCESS;
use thalweg_metadata::{LeadershipId, Position};
use thalweg_object_store::objects::MAX_BYTES;
use thalweg_types::access::AccessChange;
use thalweg_types::batch::BatchHeader;
use thalweg_types::config::Overrides;
use thalweg_types::limits::MAX_PARTITIONS_PER_TOPIC;
use thalweg_types::{LeaderEpoch, MetadataVersion, Offset, PartitionId, TopicId, TopicName, msgpack};

/// The state of a cluster at one moment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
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
    /// Its batches, without gaps between the extents. The first extent can begin before `start`.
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
    /// Its checksum.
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
