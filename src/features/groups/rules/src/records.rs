//! The keys and values of the internal topic `__consumer_offsets`.
//!
//! A key starts with a big-endian version, which is also the kind of the record. Committed offsets have
//! Kafka's layout (key version 1, value version 3 or 4), so that Kafka's own formatter can read them. The
//! other kinds are specific to Thalweg: the key holds the group and the member as Kafka writes strings, and
//! the value is a version byte followed by MessagePack with field names. A record without a value is a
//! tombstone.

use super::classic::Generation;
use super::offset_value::{decode_offset, encode_offset};
use super::pending::PendingOffset;
use super::state::{Attempt, CommittedOffset, Current};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::group::ids::{GroupId, InstanceId, MemberEpoch, MemberId};
use thalweg_types::group::{Partitions, Subscription};
use thalweg_types::shard::bytes::{Reader, put_text};
use thalweg_types::shard::{RecordError, pack, unpack};
use thalweg_types::{PartitionId, Timestamp, TopicId, TopicIdPartition, TopicName};

/// The maximum length of the text that is committed with an offset, in bytes (`offset.metadata.max.bytes`).
pub const MAX_OFFSET_METADATA: usize = 4096;

const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 100;
const MEMBER_KEY: i16 = 101;
const TARGET_KEY: i16 = 102;
const CURRENT_KEY: i16 = 103;
const PENDING_KEY: i16 = 104;
const CLASSIC_KEY: i16 = 105;
const REPLACED_KEY: i16 = 106;

/// A decoded record of a group. A change to `None` deletes what the key names.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupRecord {
    /// The group.
    pub group: GroupId,
    /// The change.
    pub change: Change,
}

/// The change that one record makes.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// A committed offset.
    Offset(TopicName, PartitionId, Option<CommittedOffset>),
    /// An offset that is part of an open transaction.
    Pending(TopicName, PartitionId, Option<PendingOffset>),
    /// An offset of a deleted topic whose name a new topic has taken.
    Replaced(TopicId, PartitionId, Option<CommittedOffset>),
    /// The state of the group itself.
    Group(Option<GroupValue>),
    /// A member and its subscription.
    Member(MemberId, Option<MemberValue>),
    /// The target partitions of a member.
    Target(MemberId, Option<Arc<Partitions>>),
    /// The current partitions of a member.
    Current(MemberId, Option<Current>),
    /// The members with Kafka's classic protocol, and their assignments.
    Classic(Option<Arc<Generation>>),
}

/// The state of the group itself.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupValue {
    /// See [`Group::epoch`](super::state::Group::epoch).
    pub epoch: MemberEpoch,
    /// See [`Group::target_epoch`](super::state::Group::target_epoch).
    pub target_epoch: MemberEpoch,
    /// The assignor's name.
    pub assignor: String,
    /// See [`Group::topics_hash`](super::state::Group::topics_hash).
    pub topics_hash: u64,
    /// See [`Group::empty_since`](super::state::Group::empty_since).
    pub empty_since: Option<Timestamp>,
    /// See [`Group::filter`](super::state::Group::filter).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub filter: String,
    /// See [`Group::has_changed_filter`](super::state::Group::has_changed_filter).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_changed_filter: bool,
}

/// A member and its subscription.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MemberValue {
    /// See [`Member::subscription`](super::state::Member::subscription).
    pub subscription: Subscription,
    /// See [`Member::instance`](super::state::Member::instance).
    pub instance: Option<InstanceId>,
    /// See [`Member::client_id`](super::state::Member::client_id).
    pub client_id: Arc<str>,
    /// See [`Member::host`](super::state::Member::host).
    pub host: Arc<str>,
    /// In milliseconds.
    pub session_timeout_ms: u64,
    /// In milliseconds.
    pub rebalance_timeout_ms: u64,
    /// See [`Member::classic_protocols`](super::state::Member::classic_protocols).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classic_protocols: Vec<Arc<str>>,
}

impl GroupRecord {
    /// Encodes the key and the value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let group = self.group.as_str();
        let key = |kind: i16, rest: &dyn Fn(&mut Vec<u8>)| {
            let mut key = kind.to_be_bytes().to_vec();
            put_text(&mut key, group);
            rest(&mut key);
            key
        };
        let member_key = |kind, member: &MemberId| key(kind, &|key| put_text(key, member.as_str()));
        let partition_key = |kind, topic: &TopicName, partition: &PartitionId| {
            key(kind, &|key| {
                put_text(key, topic.as_str());
                key.extend(partition.get().to_be_bytes());
            })
        };
        match &self.change {
            Change::Offset(topic, partition, value) => {
                (partition_key(OFFSET_KEY, topic, partition), value.as_ref().map(encode_offset))
            }
            Change::Pending(topic, partition, value) => {
                (partition_key(PENDING_KEY, topic, partition), value.as_ref().map(pack))
            }
            Change::Replaced(topic, partition, value) => {
                let place = [&topic.0[..], &partition.get().to_be_bytes()[..]].concat();
                (key(REPLACED_KEY, &|key| key.extend(&place)), value.as_ref().map(encode_offset))
            }
            Change::Group(value) => (key(GROUP_KEY, &|_| {}), value.as_ref().map(pack)),
            Change::Classic(value) => (key(CLASSIC_KEY, &|_| {}), value.as_deref().map(pack)),
            Change::Member(member, value) => (member_key(MEMBER_KEY, member), value.as_ref().map(pack)),
            Change::Target(member, value) => {
                (member_key(TARGET_KEY, member), value.as_ref().map(|target| pack(&by_topic(target.iter()))))
            }
            Change::Current(member, value) => (
                member_key(CURRENT_KEY, member),
                value.as_ref().map(|current| pack(&StoredCurrent::from(current))),
            ),
        }
    }

    /// Decodes a record from its key and value.
    ///
    /// Errors: an unknown kind, which a reader may skip, or damage, which a reader must not ignore.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<GroupRecord, RecordError> {
        let mut key = Reader::new(key);
        let kind = i16::from_be_bytes(key.take()?);
        let known = [
            OFFSET_KEY,
            GROUP_KEY,
            MEMBER_KEY,
            TARGET_KEY,
            CURRENT_KEY,
            PENDING_KEY,
            CLASSIC_KEY,
            REPLACED_KEY,
        ];
        if !known.contains(&kind) {
            return Err(RecordError::UnknownKind(kind));
        }
        let group =
            GroupId::of_any_protocol(key.text()?).map_err(|_| RecordError::Malformed("the group's id"))?;
        let change = match kind {
            OFFSET_KEY | PENDING_KEY => {
                let topic = TopicName::new(key.text()?).map_err(|_| RecordError::Malformed("the topic"))?;
                let partition = PartitionId(i32::from_be_bytes(key.take()?));
                if kind == OFFSET_KEY {
                    Change::Offset(topic, partition, value.map(decode_offset).transpose()?)
                } else {
                    Change::Pending(topic, partition, value.map(unpack).transpose()?)
                }
            }
            REPLACED_KEY => {
                let topic = TopicId(key.take()?);
                let partition = PartitionId(i32::from_be_bytes(key.take()?));
                Change::Replaced(topic, partition, value.map(decode_offset).transpose()?)
            }
            CLASSIC_KEY => Change::Classic(value.map(unpack).transpose()?.map(Arc::new)),
            GROUP_KEY => Change::Group(value.map(unpack).transpose()?),
            _ => {
                let member = MemberId::of_any_protocol(key.text()?)
                    .map_err(|_| RecordError::Malformed("the member's id"))?;
                match kind {
                    MEMBER_KEY => Change::Member(member, value.map(unpack).transpose()?),
                    TARGET_KEY => {
                        let target = value.map(unpack::<ByTopic>).transpose()?;
                        Change::Target(member, target.map(|target| Arc::new(flat(target).collect())))
                    }
                    _ => {
                        let current = value.map(unpack::<StoredCurrent>).transpose()?;
                        Change::Current(member, current.map(Current::from))
                    }
                }
            }
        };
        if key.is_empty() {
            Ok(GroupRecord { group, change })
        } else {
            Err(RecordError::Malformed("bytes follow the key"))
        }
    }
}

type ByTopic = Vec<(TopicId, Vec<i32>)>;

fn by_topic<'a>(partitions: impl Iterator<Item = &'a TopicIdPartition>) -> ByTopic {
    let mut topics: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for at in partitions {
        topics.entry(at.topic).or_default().push(at.partition.get());
    }
    topics.into_iter().collect()
}

fn flat(topics: ByTopic) -> impl Iterator<Item = TopicIdPartition> {
    topics.into_iter().flat_map(|(topic, list)| {
        list.into_iter().map(move |n| TopicIdPartition { topic, partition: PartitionId(n) })
    })
}

#[derive(Serialize, Deserialize)]
struct StoredCurrent {
    epoch: MemberEpoch,
    previous_epoch: MemberEpoch,
    owned: Vec<(MemberEpoch, ByTopic)>,
    revoking: Vec<(MemberEpoch, ByTopic)>,
    waiting: bool,
    #[serde(default)]
    step: u64,
    #[serde(default)]
    joined_by: Option<Attempt>,
    #[serde(default)]
    replaced_at: MemberEpoch,
}

impl From<&Current> for StoredCurrent {
    fn from(current: &Current) -> StoredCurrent {
        let by_epoch = |held: &BTreeMap<TopicIdPartition, MemberEpoch>| {
            let mut epochs: BTreeMap<MemberEpoch, Vec<&TopicIdPartition>> = BTreeMap::new();
            held.iter().for_each(|(at, epoch)| epochs.entry(*epoch).or_default().push(at));
            epochs.into_iter().map(|(epoch, list)| (epoch, by_topic(list.into_iter()))).collect()
        };
        StoredCurrent {
            epoch: current.epoch,
            previous_epoch: current.previous_epoch,
            owned: by_epoch(&current.owned),
            revoking: by_epoch(&current.revoking),
            waiting: current.waiting,
            step: current.step,
            joined_by: current.joined_by,
            replaced_at: current.replaced_at,
        }
    }
}

impl From<StoredCurrent> for Current {
    fn from(stored: StoredCurrent) -> Current {
        let held = |epochs: Vec<(MemberEpoch, ByTopic)>| {
            epochs.into_iter().flat_map(|(epoch, list)| flat(list).map(move |at| (at, epoch))).collect()
        };
        Current {
            epoch: stored.epoch,
            previous_epoch: stored.previous_epoch,
            owned: held(stored.owned),
            revoking: held(stored.revoking),
            waiting: stored.waiting,
            step: stored.step,
            joined_by: stored.joined_by,
            replaced_at: stored.replaced_at,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::state::Group;
    use super::*;
    use thalweg_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

    fn offset() -> GroupRecord {
        let value = CommittedOffset {
            offset: Offset(258),
            leader_epoch: LeaderEpoch(7),
            metadata: "m".into(),
            at: Timestamp(3),
            topic: None,
            is_mirrored: false,
        };
        let change = Change::Offset(TopicName::new("t").unwrap(), PartitionId(2), Some(value));
        GroupRecord { group: GroupId::new("g").unwrap(), change }
    }

    #[test]
    fn records_decode_to_the_same_value_and_damage_is_an_error() {
        let (group, member) = (GroupId::new("g").unwrap(), MemberId::new("m").unwrap());
        let at = |n| TopicIdPartition { topic: TopicId([n; 16]), partition: PartitionId(i32::from(n)) };
        let current = Current {
            epoch: MemberEpoch(4),
            previous_epoch: MemberEpoch(3),
            owned: BTreeMap::from([(at(1), MemberEpoch(2)), (at(2), MemberEpoch(4))]),
            revoking: BTreeMap::from([(at(3), MemberEpoch(1))]),
            waiting: true,
            step: 9,
            joined_by: Some(Attempt { life: u64::MAX, number: 2 }),
            replaced_at: MemberEpoch(2),
        };
        let value = MemberValue {
            subscription: Subscription::default(),
            instance: Some(InstanceId::new("i").unwrap()),
            client_id: "c".into(),
            host: "h".into(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 300_000,
            classic_protocols: vec!["range".into()],
        };
        let Change::Offset(_, _, Some(committed)) = offset().change else { unreachable!("it has an offset") };
        let pending = PendingOffset {
            producer_id: ProducerId(5),
            producer_epoch: ProducerEpoch(3),
            offset: CommittedOffset { topic: Some(TopicId([9; 16])), ..committed },
            is_superseded: false,
            last_marker: None,
        };
        let changes = [
            offset().change,
            Change::Replaced(TopicId([9; 16]), PartitionId(2), Some(pending.offset.clone())),
            Change::Replaced(TopicId([9; 16]), PartitionId(2), None),
            Change::Offset(TopicName::new("t").unwrap(), PartitionId(0), None),
            Change::Pending(TopicName::new("t").unwrap(), PartitionId(2), Some(pending)),
            Change::Pending(TopicName::new("t").unwrap(), PartitionId(0), None),
            Change::Group(Some(Group::default().value())),
            Change::Group(Some(GroupValue { filter: "key=a".to_owned(), ..Group::default().value() })),
            Change::Group(None),
            Change::Member(member.clone(), Some(value)),
            Change::Member(member.clone(), None),
            Change::Target(member.clone(), Some(Arc::new(Partitions::from([at(1), at(2)])))),
            Change::Current(member, Some(current)),
        ];
        for change in changes {
            let record = GroupRecord { group: group.clone(), change };
            let (key, value) = record.encode();
            assert_eq!(GroupRecord::decode(&key, value.as_deref()), Ok(record));
            for cut in 0..key.len() {
                assert!(GroupRecord::decode(&key[..cut], value.as_deref()).is_err());
            }
            if let Some(value) = value {
                assert!(GroupRecord::decode(&key, Some(&value[..value.len() - 1])).is_err());
            }
        }
        assert_eq!(GroupRecord::decode(&[0, 99, 0, 1, b'g'], None), Err(RecordError::UnknownKind(99)));
    }
}
