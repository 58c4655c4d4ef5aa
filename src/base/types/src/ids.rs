//! Ids and positions as separate types, so that an offset is never used as an epoch by mistake.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl $name {
            /// The plain number, for a wire format or a log message.
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                $name(value)
            }
        }
    };
}

number!(
    /// A broker's id. Unique in the cluster, never changes and is never negative. `-1` means "no broker".
    BrokerId(i32)
);
number!(
    /// A controller's id in the Raft group. Never 0. Not reused after the controller has lost its data.
    NodeId(u64)
);
number!(
    /// The epoch of a broker's registration: the metadata version at which its process was registered
    /// (KIP-903).
    BrokerEpoch(i64)
);
number!(
    /// A coordinator's id. Unique in the cluster and never negative.
    CoordinatorId(i32)
);
number!(
    /// The epoch of a coordinator's registration: the metadata version at which its process was registered.
    CoordinatorEpoch(i64)
);
number!(
    /// The epoch of a shard's lease. It increases with each change of the owner. Only the owner with the
    /// newest epoch may write to the shard's partition.
    LeaseEpoch(i32)
);
number!(
    /// A partition's index in its topic, starting at 0.
    PartitionId(i32)
);
number!(
    /// A record's position in the log of its partition, starting at 0.
    Offset(i64)
);
number!(
    /// The leader epoch of a partition (KIP-101). It increases with each new leader. `-1` means "unknown".
    LeaderEpoch(i32)
);
number!(
    /// The partition epoch. It increases with each change of the partition's metadata, and fences outdated
    /// AlterPartition requests.
    PartitionEpoch(i32)
);
number!(
    /// An idempotent producer's id. `-1` means "none".
    ProducerId(i64)
);
number!(
    /// A producer's epoch. Requests with an older epoch are fenced. `-1` means "none".
    ProducerEpoch(i16)
);
number!(
    /// The sequence number of a producer in one partition. After `i32::MAX` it continues with 0. `-1` means
    /// "none".
    Sequence(i32)
);
number!(
    /// The version of the cluster's metadata: the Raft index of the last applied command.
    MetadataVersion(u64)
);

impl BrokerId {
    /// No broker: a partition without a leader.
    pub const NONE: BrokerId = BrokerId(-1);
}

impl Offset {
    /// The first offset of a new log.
    pub const ZERO: Offset = Offset(0);
    /// No offset: nothing was found.
    pub const NONE: Offset = Offset(-1);

    /// The offset `n` records later. Saturates at `i64::MAX`.
    pub const fn advance(self, n: i64) -> Offset {
        Offset(self.0.saturating_add(n))
    }
}

impl LeaderEpoch {
    /// The epoch is unknown.
    pub const NONE: LeaderEpoch = LeaderEpoch(-1);
}

impl ProducerId {
    /// The batch does not come from an idempotent producer.
    pub const NONE: ProducerId = ProducerId(-1);

    /// The ids with which shards deliver delayed records.
    pub const OF_DELIVERIES: std::ops::Range<i64> = 7 << 48..1 << 51;

    /// The ids that stand for the `write_id` of a conditional write. No producer gets them.
    pub const OF_WRITES: std::ops::Range<i64> = 1 << 51..1 << 52;

    /// The ids that belong to an owner. They are below 2^53, so that readers of JSON do not round them.
    pub const OWNED: std::ops::Range<i64> = 1 << 52..1 << 53;

    /// Whether only one principal, or only the producer of one transactional id, may write with this id.
    pub fn has_owner(self) -> bool {
        ProducerId::OWNED.contains(&self.0)
    }

    /// The id in [`OF_DELIVERIES`](Self::OF_DELIVERIES) that a hash selects.
    pub fn for_deliveries(hash: u64) -> ProducerId {
        let ids = ProducerId::OF_DELIVERIES;
        ProducerId(ids.start + (hash % ids.end.abs_diff(ids.start)).cast_signed())
    }

    /// Whether a shard delivers delayed records with this id.
    pub fn is_for_deliveries(self) -> bool {
        ProducerId::OF_DELIVERIES.contains(&self.0)
    }

    /// Whether this is the id of an idempotent producer.
    pub const fn is_some(self) -> bool {
        self.0 >= 0
    }
}

impl ProducerEpoch {
    /// No epoch.
    pub const NONE: ProducerEpoch = ProducerEpoch(-1);
}

impl Sequence {
    /// No sequence.
    pub const NONE: Sequence = Sequence(-1);

    /// The sequence `n` records later. After `i32::MAX` it continues with 0, as in Kafka. `n` must not be
    /// negative.
    pub const fn advance(self, n: i32) -> Sequence {
        if self.0 > i32::MAX - n { Sequence(n - (i32::MAX - self.0) - 1) } else { Sequence(self.0 + n) }
    }
}

/// The id of a cluster. It never changes, so that a broker with the data of another cluster is refused.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub Arc<str>);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The id of a topic. A topic that is deleted and created again under the same name has another id (KIP-516).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TopicId(pub [u8; 16]);

impl LeaderEpoch {
    /// The epoch after this one.
    #[must_use]
    pub const fn next(self) -> LeaderEpoch {
        LeaderEpoch(self.0.saturating_add(1))
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TopicId({self})")
    }
}

impl FromStr for TopicId {
    type Err = TopicNameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).map_err(|_| TopicNameError::NotAnId)?;
        bytes.try_into().map(TopicId).map_err(|_| TopicNameError::NotAnId)
    }
}

/// A valid topic name: 1 to 249 characters of `[a-zA-Z0-9._-]`, neither `.` nor `..`. This is Kafka's rule,
/// because the name is also the name of a folder. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TopicName(Arc<str>);

/// The reason why a text is not a valid topic name or topic id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    /// The name is empty.
    #[error("a topic name cannot be empty")]
    Empty,
    /// The name is longer than [`TopicName::MAX_LEN`].
    #[error("a topic name cannot be longer than 249 characters")]
    TooLong,
    /// The name is `.` or `..`.
    #[error("a topic cannot be named \".\" or \"..\"")]
    Dots,
    /// The name has an invalid character.
    #[error("a topic name can only have the characters a-z, A-Z, 0-9, '.', '_' and '-'")]
    IllegalCharacter,
    /// The text is not a topic id of 32 hexadecimal digits.
    #[error("a topic id is 32 hexadecimal digits")]
    NotAnId,
}

impl TopicName {
    /// The maximum length of a name. With the suffix `-<partition>` it still fits a file name of 255 bytes.
    pub const MAX_LEN: usize = 249;

    /// Checks a name.
    pub fn new(name: &str) -> Result<TopicName, TopicNameError> {
        if name.is_empty() {
            return Err(TopicNameError::Empty);
        }
        if name == "." || name == ".." {
            return Err(TopicNameError::Dots);
        }
        if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
            return Err(TopicNameError::IllegalCharacter);
        }
        if name.len() > Self::MAX_LEN {
            return Err(TopicNameError::TooLong);
        }
        Ok(TopicName(Arc::from(name)))
    }

    /// The name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::borrow::Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl FromStr for TopicName {
    type Err = TopicNameError;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        TopicName::new(name)
    }
}

impl TryFrom<String> for TopicName {
    type Error = TopicNameError;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        TopicName::new(&name)
    }
}

impl From<TopicName> for String {
    fn from(name: TopicName) -> String {
        name.0.as_ref().to_owned()
    }
}

/// A partition of a topic. The text form is the name of its folder: `<topic>-<partition>`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: TopicName,
    /// The partition's index.
    pub partition: PartitionId,
}

impl TopicPartition {
    /// Creates the id of a partition.
    pub fn new(topic: TopicName, partition: PartitionId) -> Self {
        TopicPartition { topic, partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl FromStr for TopicPartition {
    type Err = TopicNameError;

    /// Parses the name of a folder. The number after the last `-` is the partition.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (topic, partition) = text.rsplit_once('-').ok_or(TopicNameError::IllegalCharacter)?;
        let canonical = partition == "0" || (!partition.starts_with('0') && !partition.is_empty());
        if !canonical || !partition.bytes().all(|b| b.is_ascii_digit()) {
            return Err(TopicNameError::IllegalCharacter);
        }
        let partition = partition.parse().map_err(|_| TopicNameError::IllegalCharacter)?;
        Ok(TopicPartition::new(TopicName::new(topic)?, PartitionId(partition)))
    }
}

/// A partition of a topic that is identified by its id. A topic that was created again under the same name
/// has another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicIdPartition {
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub partition: PartitionId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_wrap_from_the_largest_to_zero() {
        assert_eq!(Sequence(5).advance(3), Sequence(8));
        assert_eq!(Sequence(i32::MAX).advance(1), Sequence(0));
        assert_eq!(Sequence(i32::MAX - 1).advance(5), Sequence(3));
    }

    #[test]
    fn topic_names_follow_kafkas_rule() {
        for good in ["a", "a.b_c-D9", "__consumer_offsets", "...", &"x".repeat(249)] {
            assert!(TopicName::new(good).is_ok(), "{good}");
        }
        for (bad, why) in [
            ("", TopicNameError::Empty),
            (".", TopicNameError::Dots),
            ("..", TopicNameError::Dots),
            ("a/b", TopicNameError::IllegalCharacter),
            ("ä", TopicNameError::IllegalCharacter),
            (&"x".repeat(250), TopicNameError::TooLong),
        ] {
            assert_eq!(TopicName::new(bad), Err(why), "{bad}");
        }
    }

    #[test]
    fn a_partitions_folder_name_parses_back() {
        let tp: TopicPartition = "my-topic-12".parse().unwrap();
        assert_eq!((tp.topic.as_str(), tp.partition), ("my-topic", PartitionId(12)));
        assert_eq!(tp.to_string(), "my-topic-12");
        for bad in ["topic", "topic-", "topic-x", "topic-01", "-1", "topic-99999999999"] {
            assert!(bad.parse::<TopicPartition>().is_err(), "{bad}");
        }
    }
}
