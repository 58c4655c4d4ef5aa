//! Encodes commands and images: one format byte, then MessagePack with field names. So a new field needs no
//! new format.

use super::backup::{BackupState, Restoring};
use super::balancer_state::BalancerState;
use super::command::Command;
use super::counts::PartitionCounts;
use super::deleted::{DeletedTopic, DeletedTopics, GracePeriod};
use super::history::Leadership;
use super::image::{BrokerRegistration, MetadataImage, PartitionImage, TopicImage};
use super::invariants::{self, Violation};
use super::mirror::{MirrorState, TopicMirror};
use super::shards::{CoordinatorRegistration, ShardLease};
use crate::access::{AccessImage, StoredAccess};
use imbl::OrdMap;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_types::config::{Overrides, TopicConfig};
use thalweg_types::feature_level::FeatureLevels;
use thalweg_types::{
    ClusterId, Endpoint, MetadataVersion, NodeId, TopicId, TopicName, TopicPartition, msgpack,
};

/// The first byte of an encoded command.
pub const COMMAND_FORMAT: u8 = 1;
/// The first byte of an encoded image.
pub const IMAGE_FORMAT: u8 = 1;
/// The maximum length of an encoded command in bytes, which is also the limit of the Raft log. Large enough
/// for the largest explicit assignment, and for ISR changes of [`MAX_PARTITION_CHANGES`] partitions with ten
/// replicas each.
///
/// [`MAX_PARTITION_CHANGES`]: thalweg_types::limits::MAX_PARTITION_CHANGES
pub const MAX_COMMAND_BYTES: usize = 4 << 20;
/// The maximum length of an encoded image in bytes. Much more than the limits of the metadata allow.
pub const MAX_IMAGE_BYTES: usize = 480 << 20;

/// An image is encoded in parts of about this size in bytes.
pub const IMAGE_PART_BYTES: usize = 1 << 20;

/// MessagePack's first bytes of maps and lists. A short one has its length in the lower bits.
const SHORT_MAP: u8 = 0x80;
const SHORT_ARRAY: u8 = 0x90;
const MAX_SHORT_LEN: u8 = 0x0f;
const ARRAY_16: u8 = 0xdc;
const ARRAY_32: u8 = 0xdd;
const MAP_16: u8 = 0xde;

/// The bytes are not a valid command or image of this version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input is empty.
    #[error("the bytes are empty")]
    Empty,
    /// A newer version wrote the bytes.
    #[error("format {format} is not known, only formats up to {known}; a newer version wrote it")]
    UnknownFormat {
        /// The format byte.
        format: u8,
        /// The newest format that this version reads.
        known: u8,
    },
    /// The bytes are longer than allowed.
    #[error("{len} bytes are more than the {limit} that are allowed")]
    TooLarge {
        /// The length.
        len: usize,
        /// The limit.
        limit: usize,
    },
    /// The bytes belong to a cluster at a feature level that this version does not support.
    #[error(
        "the metadata is at feature level {level}, this program supports {}; start another version of it",
        FeatureLevels::SUPPORTED
    )]
    UnsupportedLevel {
        /// The feature level.
        level: u16,
    },
    /// The bytes do not match the format, or hold a command that only a newer version knows.
    #[error("the bytes are malformed: {0}")]
    Malformed(String),
    /// The bytes are well-formed, but the content is invalid.
    #[error("the metadata contradicts itself: {0}")]
    Inconsistent(#[from] Violation),
}

impl CodecError {
    /// The error code for a caller. Retrying never helps, because the bytes do not change.
    pub const fn code(&self) -> thalweg_types::ErrorCode {
        match self {
            CodecError::TooLarge { .. } => thalweg_types::ErrorCode::InvalidRequest,
            CodecError::UnknownFormat { .. } => thalweg_types::ErrorCode::Unsupported,
            CodecError::UnsupportedLevel { .. } => thalweg_types::ErrorCode::IncompatibleFeatureLevel,
            _ => thalweg_types::ErrorCode::Internal,
        }
    }
}

/// Encodes a command. Only fails if the result is longer than [`MAX_COMMAND_BYTES`].
pub fn encode_command(command: &Command) -> Result<Vec<u8>, CodecError> {
    let bytes = encode(COMMAND_FORMAT, command);
    if bytes.len() > MAX_COMMAND_BYTES {
        return Err(CodecError::TooLarge { len: bytes.len(), limit: MAX_COMMAND_BYTES });
    }
    Ok(bytes)
}

/// Decodes a command. A command that raises the feature level above the levels of this version is an error: a
/// process that skipped it would have other metadata than the rest of the cluster.
pub fn decode_command(bytes: &[u8]) -> Result<Command, CodecError> {
    match decode(bytes, COMMAND_FORMAT, MAX_COMMAND_BYTES)? {
        Command::FinalizeFeatureLevel(command) if command.level > FeatureLevels::SUPPORTED.max => {
            Err(CodecError::UnsupportedLevel { level: command.level })
        }
        command => Ok(command),
    }
}

/// Encodes a complete image: a snapshot.
pub fn encode_image(image: &MetadataImage) -> Vec<u8> {
    encode_image_parts(image.clone()).collect::<Vec<_>>().concat()
}

/// Encodes a complete image in parts of about [`IMAGE_PART_BYTES`]. Each part is encoded when it is taken.
pub fn encode_image_parts(image: MetadataImage) -> impl Iterator<Item = Vec<u8>> + Send {
    let (head, tail) = encode_frame(&image);
    let (mut head, mut tail) = (Some(head), Some(tail));
    let mut last: Option<TopicName> = None;
    std::iter::from_fn(move || {
        // The tail is the end of the last part.
        tail.as_ref()?;
        let mut part = head.take().unwrap_or_default();
        let before = last.take();
        for topic in image.topics_after(before.as_ref().map_or("", |before| before.as_str())) {
            msgpack::write(&mut part, &StoredTopic::of(topic));
            last = Some(topic.name.clone());
            if part.len() >= IMAGE_PART_BYTES {
                return Some(part);
            }
        }
        part.extend(tail.take()?);
        Some(part)
    })
}

/// Encodes what comes before and after the topics. Together with them it is one map, as [`StoredImage`] reads
/// it.
fn encode_frame(image: &MetadataImage) -> (Vec<u8>, Vec<u8>) {
    let (mut first, mut rest) = (Vec::new(), Vec::new());
    msgpack::write(
        &mut first,
        &FirstFields {
            version: image.version,
            cluster_id: image.cluster_id.as_ref(),
            feature_level: image.feature_level,
            next_producer_id: image.next_producer_id,
            brokers: image.brokers().collect(),
        },
    );
    msgpack::write(
        &mut rest,
        &LastFields {
            controllers: image.controllers().collect(),
            coordinators: image.coordinators().collect(),
            leases: image.leases().collect(),
            leaderships: Arc::clone(&image.leaderships),
            recovered: image.recovered,
            access: image.access.to_stored(),
            owners_key: image.owners_key,
            to_purge: &image.to_purge,
            deleted: image.deleted_topics().map(|deleted| StoredDeletedTopic::of(deleted)).collect(),
            backup: &image.backup,
            mirrors: &image.mirrors,
            balancer: &image.balancer,
        },
    );
    // A map of up to 15 fields begins with one byte, which holds their number.
    let fields = (first[0] & MAX_SHORT_LEN) + 1 + (rest[0] & MAX_SHORT_LEN);
    let mut head = match fields {
        ..=MAX_SHORT_LEN => vec![IMAGE_FORMAT, SHORT_MAP | fields],
        _ => vec![IMAGE_FORMAT, MAP_16, 0, fields],
    };
    head.extend_from_slice(&first[1..]);
    msgpack::write(&mut head, &"topics");
    let count = image.topics.len();
    match (u8::try_from(count), u16::try_from(count)) {
        (Ok(count), _) if count <= MAX_SHORT_LEN => head.push(SHORT_ARRAY | count),
        (_, Ok(count)) => {
            head.push(ARRAY_16);
            head.extend_from_slice(&count.to_be_bytes());
        }
        _ => {
            head.push(ARRAY_32);
            head.extend_from_slice(&u32::try_from(count).expect("MAX_TOPICS is less").to_be_bytes());
        }
    }
    rest.remove(0);
    (head, rest)
}

/// Decodes an image, and checks its invariants.
pub fn decode_image(bytes: &[u8]) -> Result<MetadataImage, CodecError> {
    let stored: StoredImage = decode(bytes, IMAGE_FORMAT, MAX_IMAGE_BYTES)?;
    // A cluster that is not initialized has no level.
    if stored.feature_level != 0 && !FeatureLevels::SUPPORTED.contain(stored.feature_level) {
        return Err(CodecError::UnsupportedLevel { level: stored.feature_level });
    }
    let (broker_count, topic_count) = (stored.brokers.len(), stored.topics.len());
    let brokers: BTreeMap<_, _> = stored.brokers.into_iter().map(|broker| (broker.id, broker)).collect();
    let mut topics = OrdMap::new();
    let mut topic_names = OrdMap::new();
    let mut counts = PartitionCounts::default();
    for topic in stored.topics {
        counts.add(&topic.partitions);
        topic_names.insert(topic.id, topic.name.clone());
        topics.insert(topic.name.clone(), Arc::new(topic.into_image()));
    }
    let (coordinator_count, lease_count) = (stored.coordinators.len(), stored.leases.len());
    let coordinators: BTreeMap<_, _> = stored.coordinators.into_iter().map(|one| (one.id, one)).collect();
    let leases: BTreeMap<_, _> = stored.leases.into_iter().collect();
    if brokers.len() != broker_count
        || topics.len() != topic_count
        || coordinators.len() != coordinator_count
        || leases.len() != lease_count
    {
        return Err(CodecError::Malformed("an entry occurs twice".to_owned()));
    }
    let mut deleted = DeletedTopics::default();
    for StoredDeletedTopic { topic, version, grace } in stored.deleted {
        deleted.insert(DeletedTopic { topic: Arc::new(topic.into_image()), version, grace });
    }
    let image = MetadataImage {
        version: stored.version,
        cluster_id: stored.cluster_id,
        feature_level: stored.feature_level,
        brokers: Arc::new(brokers),
        topics,
        topic_names,
        counts,
        next_producer_id: stored.next_producer_id,
        controllers: Arc::new(stored.controllers.into_iter().collect()),
        coordinators: Arc::new(coordinators),
        leases: Arc::new(leases),
        leaderships: stored.leaderships,
        recovered: stored.recovered,
        access: AccessImage::from_stored(stored.access),
        owners_key: stored.owners_key,
        to_purge: Arc::new(stored.to_purge),
        deleted,
        backup: stored.backup,
        mirrors: Arc::new(stored.mirrors),
        balancer: Arc::new(stored.balancer),
    };
    invariants::check(&image)?;
    Ok(image)
}

/// An image as it is stored, without the values that can be computed.
#[derive(Deserialize)]
struct StoredImage {
    version: MetadataVersion,
    cluster_id: Option<ClusterId>,
    feature_level: u16,
    next_producer_id: i64,
    brokers: Vec<Arc<BrokerRegistration>>,
    topics: Vec<StoredTopic>,
    #[serde(default)]
    controllers: Vec<(NodeId, Endpoint)>,
    #[serde(default)]
    coordinators: Vec<Arc<CoordinatorRegistration>>,
    #[serde(default)]
    leases: Vec<(TopicPartition, ShardLease)>,
    #[serde(default)]
    leaderships: Arc<Vec<Leadership>>,
    #[serde(default)]
    recovered: MetadataVersion,
    #[serde(default)]
    access: StoredAccess,
    #[serde(default)]
    owners_key: Option<[u8; 16]>,
    #[serde(default)]
    to_purge: BTreeSet<TopicId>,
    #[serde(default)]
    deleted: Vec<StoredDeletedTopic>,
    #[serde(default)]
    backup: BackupState,
    #[serde(default)]
    mirrors: MirrorState,
    #[serde(default)]
    balancer: BalancerState,
}

/// The fields of [`StoredImage`] before the topics.
#[derive(Serialize)]
struct FirstFields<'a> {
    version: MetadataVersion,
    cluster_id: Option<&'a ClusterId>,
    feature_level: u16,
    next_producer_id: i64,
    brokers: Vec<&'a Arc<BrokerRegistration>>,
}

/// The fields of [`StoredImage`] after the topics.
#[derive(Serialize)]
struct LastFields<'a> {
    controllers: Vec<(NodeId, &'a Endpoint)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    coordinators: Vec<&'a Arc<CoordinatorRegistration>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    leases: Vec<(&'a TopicPartition, &'a ShardLease)>,
    #[serde(skip_serializing_if = "is_empty")]
    leaderships: Arc<Vec<Leadership>>,
    #[serde(skip_serializing_if = "is_zero")]
    recovered: MetadataVersion,
    #[serde(skip_serializing_if = "StoredAccess::is_empty")]
    access: StoredAccess,
    #[serde(skip_serializing_if = "Option::is_none")]
    owners_key: Option<[u8; 16]>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    to_purge: &'a BTreeSet<TopicId>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deleted: Vec<StoredDeletedTopic>,
    #[serde(skip_serializing_if = "BackupState::is_empty")]
    backup: &'a BackupState,
    #[serde(skip_serializing_if = "MirrorState::is_empty")]
    mirrors: &'a MirrorState,
    #[serde(skip_serializing_if = "BalancerState::is_default")]
    balancer: &'a BalancerState,
}

fn is_empty(leaderships: &Arc<Vec<Leadership>>) -> bool {
    leaderships.is_empty()
}

pub(super) fn is_zero(version: &MetadataVersion) -> bool {
    *version == MetadataVersion(0)
}

#[derive(Serialize, Deserialize)]
struct StoredTopic {
    id: TopicId,
    name: TopicName,
    internal: bool,
    overrides: Arc<Overrides>,
    partitions: Vec<Arc<PartitionImage>>,
    #[serde(default, skip_serializing_if = "is_zero")]
    configured: MetadataVersion,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    awaits_offsets: bool,
    #[serde(default, skip_serializing_if = "is_zero")]
    offsets_recovered: MetadataVersion,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restoring: Option<Arc<Restoring>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mirror: Option<Arc<TopicMirror>>,
}

impl StoredTopic {
    fn of(topic: &TopicImage) -> StoredTopic {
        StoredTopic {
            id: topic.id,
            name: topic.name.clone(),
            internal: topic.internal,
            overrides: Arc::clone(&topic.overrides),
            partitions: topic.partitions.clone(),
            configured: topic.configured,
            awaits_offsets: topic.awaits_offsets,
            offsets_recovered: topic.offsets_recovered,
            restoring: topic.restoring.clone(),
            mirror: topic.mirror.clone(),
        }
    }

    fn into_image(self) -> TopicImage {
        TopicImage {
            id: self.id,
            name: self.name,
            partitions: self.partitions,
            config: Arc::new(TopicConfig::resolve_lossy(&self.overrides)),
            overrides: self.overrides,
            internal: self.internal,
            configured: self.configured,
            awaits_offsets: self.awaits_offsets,
            offsets_recovered: self.offsets_recovered,
            restoring: self.restoring,
            mirror: self.mirror,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredDeletedTopic {
    topic: StoredTopic,
    version: MetadataVersion,
    grace: GracePeriod,
}

impl StoredDeletedTopic {
    fn of(deleted: &DeletedTopic) -> StoredDeletedTopic {
        let topic = StoredTopic::of(&deleted.topic);
        StoredDeletedTopic { topic, version: deleted.version, grace: deleted.grace }
    }
}

fn encode<T: Serialize>(format: u8, value: &T) -> Vec<u8> {
    let mut bytes = vec![format];
    msgpack::write(&mut bytes, value);
    bytes
}

fn decode<T: DeserializeOwned>(bytes: &[u8], known: u8, limit: usize) -> Result<T, CodecError> {
    if bytes.len() > limit {
        return Err(CodecError::TooLarge { len: bytes.len(), limit });
    }
    let (&format, body) = bytes.split_first().ok_or(CodecError::Empty)?;
    if format != known {
        return Err(CodecError::UnknownFormat { format, known });
    }
    match msgpack::read(body).map_err(|error| CodecError::Malformed(error.to_string()))? {
        (value, []) => Ok(value),
        (_, rest) => Err(CodecError::Malformed(format!("{} bytes follow the value", rest.len()))),
    }
}
