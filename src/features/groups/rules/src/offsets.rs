//! Commits and expires the offsets of a group.

use super::heartbeat::TopicLookup;
use super::records::{Change, GroupValue, MAX_OFFSET_METADATA};
use super::state::{CommittedOffset, Group};
use std::collections::BTreeSet;
use std::time::Duration;
use thalweg_types::group::ids::{InstanceId, MemberEpoch, MemberId};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::{ErrorCode, PartitionId, Refusal, Timestamp, TopicId, TopicIdPartition, TopicName};

/// The caller of a commit.
#[derive(Debug, Clone, PartialEq)]
pub enum Committer {
    /// A member, for its own partitions.
    Member(MemberId, MemberEpoch, Option<InstanceId>),
    /// A caller that is not a member: an operator, or a consumer that chooses its partitions itself. Only
    /// allowed while the group is empty.
    Outside,
}

impl Group {
    /// Checks whether the caller may commit at all.
    ///
    /// Errors: `UNKNOWN_MEMBER`, `FENCED_MEMBER_EPOCH`, `FENCED_INSTANCE`, `GROUP_NOT_EMPTY`.
    pub fn check_committer(&self, by: &Committer) -> Result<(), Refusal> {
        match by {
            Committer::Outside if self.members.is_empty() => Ok(()),
            Committer::Outside => {
                let message = "the group has members; stop them first, or commit as one of them";
                Err(Refusal::new(ErrorCode::GroupNotEmpty, message))
            }
            Committer::Member(..) if planted(Bug::CommitOfAnybody) => Ok(()),
            Committer::Member(id, epoch, instance) => {
                let member = self.check_member(id, instance.as_ref())?;
                if *epoch > member.current.epoch {
                    let message = format!("the member is at epoch {}, not {epoch}", member.current.epoch);
                    return Err(Refusal::field(ErrorCode::FencedMemberEpoch, "member_epoch", message));
                }
                Ok(())
            }
        }
    }

    /// Commits the offset of one partition. A member may commit if it has had the partition since the epoch
    /// of the commit. This includes partitions that it must give back, and commits from before its epoch
    /// advanced: no other member has had the partition in between.
    ///
    /// Errors: `STALE_MEMBER_EPOCH`, `INVALID_REQUEST`.
    pub fn commit(
        &self,
        by: &Committer,
        topic: &TopicName,
        topic_id: TopicId,
        partition: PartitionId,
        offset: CommittedOffset,
    ) -> Result<Change, Refusal> {
        if let Committer::Member(id, epoch, _) = by
            && !planted(Bug::CommitOfAnybody)
        {
            let at = TopicIdPartition { topic: topic_id, partition };
            let since = self.members.get(id).and_then(|member| member.current.holds(&at));
            if since.is_none_or(|since| *epoch < since) {
                let message = format!(
                    "member {id} at epoch {epoch} does not have partition {topic}-{partition}; another member may have continued"
                );
                return Err(Refusal::field(ErrorCode::StaleMemberEpoch, "member_epoch", message));
            }
        }
        if offset.metadata.len() > MAX_OFFSET_METADATA {
            let message = format!("an offset's metadata has at most {MAX_OFFSET_METADATA} bytes");
            return Err(Refusal::field(ErrorCode::InvalidRequest, "metadata", message));
        }
        Ok(Change::Offset(topic.clone(), partition, Some(offset)))
    }

    /// The changes that delete the group and its offsets.
    ///
    /// Errors: `GROUP_NOT_EMPTY`, `UNSTABLE_OFFSETS`.
    pub fn delete(&self) -> Result<Vec<Change>, Refusal> {
        self.check_committer(&Committer::Outside)?;
        if let Some(at) = self.pending.first_open() {
            return Err(unstable(at));
        }
        let mut changes = self.forget_offsets(|_, _| true);
        changes.extend(self.replaced.keys().map(|(id, partition)| Change::Replaced(*id, *partition, None)));
        changes.push(Change::Group(None));
        Ok(changes)
    }

    /// The changes that give the group another filter. It applies from the committed offsets on, so nobody may be
    /// about to commit others.
    ///
    /// Errors: `GROUP_NOT_EMPTY`, `UNSTABLE_OFFSETS`.
    pub fn set_filter(&self, filter: String) -> Result<Vec<Change>, Refusal> {
        if !self.members.is_empty() {
            let message = "the group has members; stop them before you change its filter";
            return Err(Refusal::new(ErrorCode::GroupNotEmpty, message));
        }
        if let Some(at) = self.pending.first_open() {
            return Err(unstable(at));
        }
        let has_changed_filter = !self.offsets.is_empty();
        Ok(vec![Change::Group(Some(GroupValue { filter, has_changed_filter, ..self.value() }))])
    }

    /// Checks whether the caller may read committed offsets. Callers that are not members always may. A
    /// member with an old epoch gets an error, so that it does not take a response for "nothing was
    /// committed".
    ///
    /// Errors: `UNKNOWN_MEMBER`, `FENCED_MEMBER_EPOCH`.
    pub fn check_reader(&self, by: &Committer) -> Result<(), Refusal> {
        let Committer::Member(id, epoch, instance) = by else { return Ok(()) };
        let current = &self.check_member(id, instance.as_ref())?.current;
        // The epoch advances shortly before the member receives the new one.
        if *epoch == current.epoch || *epoch == current.previous_epoch {
            return Ok(());
        }
        let message = format!("the member is at epoch {}, not {epoch}; join again", current.epoch);
        Err(Refusal::field(ErrorCode::FencedMemberEpoch, "member_epoch", message))
    }

    /// The changes that delete expired offsets. Only those for which `is_gone` says that their topic is gone for good
    /// expire. Without any other offset, the group would repeat records, or skip them if it starts at the end. That is
    /// also true of a partition that is empty now, because records may arrive before the group returns.
    ///
    /// The offsets expire when they are older than `retention`, and no member has subscribed to their topic. Without
    /// members, the group must also have been empty for this time. A group without members, offsets and filter is deleted
    /// immediately. Offsets that are part of an open transaction never expire, and neither does their group.
    pub fn expire(
        &self,
        retention: Duration,
        now: Timestamp,
        topics: &(impl TopicLookup + ?Sized),
        is_gone: impl Fn(&TopicName) -> bool,
    ) -> Vec<Change> {
        if !self.members.is_empty() {
            return self.expire_unread(retention, now, || Some(self.subscribed(topics)), is_gone);
        }
        let old = |since| is_old(since, retention, now);
        let is_open = self.pending.first_open().is_some();
        if is_open || self.empty_since.is_some_and(|since| !old(since)) && !self.offsets.is_empty() {
            return Vec::new();
        }
        let is_expired = |name: &TopicName, offset: &CommittedOffset| old(offset.at) && is_gone(name);
        let mut changes = self.forget_offsets(|(name, _), offset| is_expired(name, offset));
        if self.filter.is_empty() && self.offsets.iter().all(|((name, _), offset)| is_expired(name, offset)) {
            changes.push(Change::Group(None));
        }
        changes
    }

    /// Like [`expire`](Group::expire), for a group with members. `subscribed` returns the topics that they read, or
    /// `None` if those are not known.
    pub fn expire_unread(
        &self,
        retention: Duration,
        now: Timestamp,
        subscribed: impl FnOnce() -> Option<BTreeSet<TopicName>>,
        is_gone: impl Fn(&TopicName) -> bool,
    ) -> Vec<Change> {
        let may_expire =
            |name: &TopicName, offset: &CommittedOffset| is_old(offset.at, retention, now) && is_gone(name);
        let is_any = self.offsets.iter().any(|((name, _), offset)| may_expire(name, offset));
        let Some(subscribed) = is_any.then(subscribed).flatten() else { return Vec::new() };
        self.forget_offsets(|(name, _), offset| may_expire(name, offset) && !subscribed.contains(name))
    }

    /// The new start offsets after a topic has changed since its last known state `before`. The group starts
    /// at the beginning of added partitions. If the topic was deleted and created again, the group starts at
    /// the beginning of all partitions. Offsets that were committed for an earlier topic with the same name
    /// only show that the group has read the topic.
    pub fn follow_topic(
        &self,
        name: &TopicName,
        before: Option<KnownTopic>,
        topic: KnownTopic,
        now: Timestamp,
    ) -> Vec<Change> {
        let is_new = before.is_none_or(|before| before.id != topic.id);
        let is_former = |offset: &CommittedOffset| match offset.topic {
            Some(of) => of != topic.id,
            None => is_new,
        };
        let begins = |partition| {
            Change::Offset(name.clone(), partition, Some(CommittedOffset::beginning_of(topic.id, now)))
        };
        let mut changes = Vec::new();
        // The partitions of which the group has only read an earlier topic.
        let mut former: BTreeSet<PartitionId> = BTreeSet::new();
        for (at, _) in self.pending.of_topic(name).filter(|(_, pending)| is_former(&pending.offset)) {
            changes.push(Change::Pending(name.clone(), at.1, None));
            former.extend((!self.offsets.contains_key(at)).then_some(at.1));
        }
        let read = self.offsets_of(name).filter(|(_, offset)| is_former(offset));
        former.extend(read.map(|((_, partition), _)| *partition));
        for partition in &former {
            let pending = self.pending.get(&(name.clone(), *partition));
            if pending.is_some_and(|pending| !is_former(&pending.offset)) {
                // The group reads the new topic already. `end_transaction` sets the offset.
                continue;
            }
            match (0..topic.partitions).contains(&partition.get()) {
                true => changes.push(begins(*partition)),
                false => changes.push(Change::Offset(name.clone(), *partition, None)),
            }
        }
        // A group that never had members commits for a reader that chooses its partitions itself.
        let mut known =
            self.offsets_of(name).map(|(at, _)| at).chain(self.pending.of_topic(name).map(|(at, _)| at));
        if self.epoch > MemberEpoch::JOIN && known.next().is_some() {
            let before = before.filter(|_| former.is_empty());
            let new = topic.new_since(before).map(PartitionId);
            let unread = |partition: &PartitionId| {
                let at = (name.clone(), *partition);
                !self.offsets.contains_key(&at) && self.pending.get(&at).is_none()
            };
            changes.extend(new.filter(unread).map(begins));
        }
        changes
    }

    /// The offsets of all topics with this name, including earlier topics.
    pub fn offsets_of(
        &self,
        name: &TopicName,
    ) -> impl Iterator<Item = (&(TopicName, PartitionId), &CommittedOffset)> {
        let all = (name.clone(), PartitionId(i32::MIN))..=(name.clone(), PartitionId(i32::MAX));
        self.offsets.range(all)
    }

    /// The changes that delete the offsets selected by `which`, whether or not the group has members. Keeps
    /// offsets of partitions that are part of an open transaction.
    pub fn forget_offsets(
        &self,
        mut which: impl FnMut(&(TopicName, PartitionId), &CommittedOffset) -> bool,
    ) -> Vec<Change> {
        let picked =
            self.offsets.iter().filter(|(at, offset)| !self.pending.is_open(at) && which(at, offset));
        let forget = |at: &(TopicName, PartitionId)| {
            let (topic, partition) = at.clone();
            // A superseded pending offset goes first. Without the committed offset, it would count again.
            let superseded = self.pending.get(at).map(|_| Change::Pending(topic.clone(), partition, None));
            superseded.into_iter().chain([Change::Offset(topic, partition, None)])
        };
        picked.flat_map(|(at, _)| forget(at)).collect()
    }
}

fn is_old(since: Timestamp, retention: Duration, now: Timestamp) -> bool {
    u128::try_from(now.millis_since(since)).is_ok_and(|age| age >= retention.as_millis())
}

/// The error for an operation that must wait until a transaction has ended.
pub fn unstable((topic, partition): &(TopicName, PartitionId)) -> Refusal {
    let message =
        format!("the offset of {topic}-{partition} is part of a transaction that is still open; retry later");
    Refusal::new(ErrorCode::UnstableOffsets, message)
}
