//! The state of one group: its members, their target and current partitions, and the committed offsets.

use super::classic::Generation;
use super::offset_epoch::OffsetEpoch;
use super::pending::PendingOffsets;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::Assignor;
use thalweg_types::group::ids::{InstanceId, MemberEpoch, MemberId};
use thalweg_types::group::{Partitions, Subscription};
use thalweg_types::{LeaderEpoch, Offset, PartitionId, Timestamp, TopicId, TopicIdPartition, TopicName};

/// Stands before a group's last known filter if its earlier one is lost. Nobody can join the group until an operator sets
/// a filter. No strict filter begins like this, and as a part of the filter it reaches backups and mirrors too.
pub const UNCHOSEN_FILTER: &str = "(lost; the later filter was) ";

/// A consumer group. Only [`replay`](super::records) changes it, so that the state in memory matches the log.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Group {
    /// Increases with each change that may affect the assignment: members, subscriptions, topics.
    pub epoch: MemberEpoch,
    /// The group epoch for which the target assignment was computed.
    pub target_epoch: MemberEpoch,
    /// The target assignment: the partitions that each member should have.
    pub target: BTreeMap<MemberId, Arc<Partitions>>,
    /// The assignor of the target assignment.
    pub assignor: Assignor,
    /// A hash of the subscribed topics and their partition counts when the target was computed; see
    /// [`topics_hash`](super::target::topics_hash).
    pub topics_hash: u64,
    /// The members, by id.
    pub members: BTreeMap<MemberId, Arc<Member>>,
    /// The static members, by instance id.
    pub instances: BTreeMap<InstanceId, MemberId>,
    /// The member that has each partition, or has not given it back yet.
    pub owners: BTreeMap<TopicIdPartition, MemberId>,
    /// The committed offsets.
    pub offsets: BTreeMap<(TopicName, PartitionId), CommittedOffset>,
    /// The offsets that are part of open transactions.
    pub pending: PendingOffsets,
    /// The offsets of deleted topics whose names new topics have taken. They return with an undelete.
    pub replaced: BTreeMap<(TopicId, PartitionId), CommittedOffset>,
    /// The time since which the group has had no members. Offsets of deleted topics expire relative to this time.
    pub empty_since: Option<Timestamp>,
    /// The filter that brokers apply to the records of all members. Empty: there is none.
    pub filter: String,
    /// Whether the group had committed offsets when it got this filter, so that it may have read with another one.
    pub has_changed_filter: bool,
    /// The last stored generation of members with Kafka's classic protocol. `None` if there are none.
    pub classic: Option<Arc<Generation>>,
    /// Only used while a compacted log is replayed: the current partitions of members whose own record comes
    /// later.
    pub(super) pending_current: BTreeMap<MemberId, Current>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// The member's subscription. Shared with members that have the same subscription.
    pub subscription: Arc<Subscription>,
    /// The instance id of a static member.
    pub instance: Option<InstanceId>,
    /// The name that the client has given itself, shown to people.
    pub client_id: Arc<str>,
    /// The address from which the client connects, shown to people.
    pub host: Arc<str>,
    /// A member without a heartbeat for this time is removed (`session.timeout.ms`).
    pub session_timeout: Duration,
    /// The maximum time for giving back revoked partitions, and between two polls (`max.poll.interval.ms`).
    pub rebalance_timeout: Duration,
    /// The assignors of a member with the classic protocol, the preferred one first. Empty for other members.
    pub classic_protocols: Vec<Arc<str>>,
    /// The member's current partitions.
    pub current: Current,
}

/// The current partitions of a member, and its progress towards the target.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Current {
    /// The group epoch that the member has reached.
    pub epoch: MemberEpoch,
    /// The previous epoch. The member may still send it if a response was lost.
    pub previous_epoch: MemberEpoch,
    /// The member's partitions, each with the epoch at which the member got it. A commit with an older epoch
    /// may come from the time of another owner.
    pub owned: BTreeMap<TopicIdPartition, MemberEpoch>,
    /// Partitions that the member must give back before it continues.
    pub revoking: BTreeMap<TopicIdPartition, MemberEpoch>,
    /// Whether the member waits for partitions that other members have not given back.
    pub waiting: bool,
    /// Counts the changes of the assignment. The coordinator sends this number with the assignment, and the
    /// member repeats it when it reports its partitions. So a delayed report from before a revocation does
    /// not count as giving partitions back, whichever broker forwards it.
    pub step: u64,
    /// The attempt with which the member joined, or last changed its subscription; `None` if the member does
    /// not number its attempts.
    pub joined_by: Option<Attempt>,
    /// The target epoch at which this static member replaced one with another member id; `JOIN` if it has
    /// not. An earlier process may have had this member id, and it knows no later epoch.
    pub replaced_at: MemberEpoch,
}

/// Identifies an attempt of a member to join, to change its subscription, to commit or to leave. A request
/// that was repeated because of a missing response may arrive late: a broker with connection problems may
/// deliver it minutes later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// A random number for each start of the process that keeps the member's state. Two different values have
    /// no order.
    pub life: u64,
    /// Increases with each attempt within the same `life`.
    pub number: u64,
}

impl Attempt {
    /// Whether this attempt is older than `other`, or the same.
    pub fn is_no_later_than(self, other: Attempt) -> bool {
        self.life == other.life && self.number <= other.number
    }

    /// Whether this attempt is older than `other`.
    pub fn is_before(self, other: Attempt) -> bool {
        self.life == other.life && self.number < other.number
    }
}

/// An offset that a group has committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedOffset {
    /// The next offset to read. Kafka's clients commit a negative one to say that there is none.
    pub offset: Offset,
    /// The leader epoch of the last record that was read, as an encoded [`OffsetEpoch`].
    pub leader_epoch: LeaderEpoch,
    /// The text that the client committed with the offset.
    pub metadata: Arc<str>,
    /// The time of the commit.
    pub at: Timestamp,
    /// The topic's id; `None` if it was not known. A topic that is created again under the same name does not
    /// continue at this offset. Offsets of a deleted topic stay until they expire: they show that the group
    /// has read the topic.
    pub topic: Option<TopicId>,
    /// Whether a mirror has copied it from another cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_mirrored: bool,
}

/// The state of a group, for people.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupState {
    /// The group has no members.
    Empty,
    /// A new target assignment must be computed.
    Assigning,
    /// Some members have not reached the target assignment yet.
    Reconciling,
    /// All members have their target assignment.
    Stable,
}

impl CommittedOffset {
    /// The committed offset of a group that starts at the first record of a partition.
    pub fn beginning_of(topic: TopicId, at: Timestamp) -> CommittedOffset {
        CommittedOffset {
            offset: Offset::ZERO,
            leader_epoch: OffsetEpoch::Inferred(LeaderEpoch(0)).encode(),
            metadata: Arc::from(""),
            at,
            topic: Some(topic),
            is_mirrored: false,
        }
    }

    /// Whether the offset belongs to this topic, not to an earlier topic with the same name.
    pub fn is_of(&self, topic: TopicId) -> bool {
        self.topic.is_none_or(|of| of == topic)
    }
}

impl Member {
    /// Whether the member uses Kafka's classic protocol.
    pub fn is_classic(&self) -> bool {
        !self.classic_protocols.is_empty()
    }
}

impl Current {
    /// Whether the member has all partitions of the target assignment of `epoch`.
    pub fn is_settled(&self, epoch: MemberEpoch) -> bool {
        self.epoch == epoch && self.revoking.is_empty() && !self.waiting
    }

    /// The epoch at which the member got a partition that it still has.
    pub fn holds(&self, partition: &TopicIdPartition) -> Option<MemberEpoch> {
        self.owned.get(partition).or_else(|| self.revoking.get(partition)).copied()
    }
}

impl Group {
    /// The state of the group.
    pub fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch > self.target_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| member.current.is_settled(self.target_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// Replaces the current partitions of a member, and updates [`owners`](Group::owners).
    pub(super) fn set_current(&mut self, id: &MemberId, current: Current) {
        let Some(member) = self.members.get_mut(id) else { return };
        let member = Arc::make_mut(member);
        for partition in member.current.owned.keys().chain(member.current.revoking.keys()) {
            if self.owners.get(partition) == Some(id) {
                self.owners.remove(partition);
            }
        }
        for partition in current.owned.keys().chain(current.revoking.keys()) {
            self.owners.insert(*partition, id.clone());
        }
        member.current = current;
    }

    /// Removes a member and its partitions.
    pub(super) fn remove_member(&mut self, id: &MemberId) {
        self.set_current(id, Current::default());
        let Some(member) = self.members.remove(id) else { return };
        if let Some(instance) = &member.instance
            && self.instances.get(instance) == Some(id)
        {
            self.instances.remove(instance);
        }
    }
}
