//! Commits, reads and deletes offsets.

use super::call::{CallId, Now, Output, Rules};
use super::held_reads::HeldRead;
use super::topics::ImageTopics;
use super::transactions::Transaction;
use super::{Shard, wire};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_group_rules::classic::ClassicGroup;
use thalweg_group_rules::offsets::unstable;
use thalweg_group_rules::{Attempt, Change, CommittedOffset, Committer, Group, PendingOffset};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_types::group::{GroupId, MemberEpoch};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, Refusal, TopicIdPartition, TopicName};

/// Whether the offset belongs to the topic that has this name now, and not to a deleted one. Offsets of the
/// deleted topic are kept: they show that the group has read it.
pub(super) fn is_current(name: &TopicName, offset: &CommittedOffset, topics: &dyn ImageTopics) -> bool {
    topics.topic(name).is_some_and(|(id, _)| offset.is_of(id))
}

/// Whether the offset is current, and names a place in its partition. Kafka's clients can commit negative ones.
pub(super) fn is_position(name: &TopicName, offset: &CommittedOffset, topics: &dyn ImageTopics) -> bool {
    offset.offset >= Offset::ZERO && is_current(name, offset, topics)
}

/// Why offsets are not returned.
enum Unreadable {
    Refused(Refusal),
    /// The offset of this partition is part of an open transaction.
    Undecided((TopicName, PartitionId)),
}

impl From<Refusal> for Unreadable {
    fn from(refusal: Refusal) -> Unreadable {
        Unreadable::Refused(refusal)
    }
}

impl Shard {
    /// Commits offsets, at once or as a part of a transaction.
    pub(super) fn commit_offsets(
        &mut self,
        call: CallId,
        request: v1::CommitOffsetsRequest,
        (rules, transaction): (Rules, Option<Transaction>),
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let parsed = wire::group_id(&request.group_id).and_then(|group| {
            let by = wire::committer(&request.member_id, request.member_epoch, &request.instance_id)?;
            if request.offsets.is_empty() || request.offsets.len() > self.config.max_commit {
                let message = format!("a commit is of 1 to {} partitions", self.config.max_commit);
                return Err(wire::invalid("offsets", message));
            }
            Ok((group, by))
        });
        let (group, by) = match parsed {
            Ok(parsed) => parsed,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let allowed = transaction.map_or(Ok(()), |transaction| self.transactions.check(transaction));
        // Such a consumer may have chosen its partitions itself, and has then read all records.
        let allowed = allowed.and_then(|()| match rules {
            Rules::Kafka if by == Committer::Outside => self.check_unfiltered(&group),
            _ => Ok(()),
        });
        // Some of Kafka's clients never name a member in a transaction.
        let needs_no_member = transaction.is_some_and(|transaction| transaction.last_marker.is_some());
        let allowed = allowed.and_then(|()| match by {
            Committer::Outside if needs_no_member => Ok(by),
            by => self.check_committer(&group, by, rules, now),
        });
        let allowed = allowed.and_then(|by| self.room_for_group(&group).map(|()| by));
        let by = match allowed {
            Ok(by) => by,
            Err(refusal) => return self.respond(&group, call, Err(refusal), out),
        };
        let number = request.commit_life.zip(request.commit_number);
        let attempt = number.map(|(life, number)| Attempt { life, number });
        let mut changes = Vec::with_capacity(request.offsets.len());
        let mut results = Vec::with_capacity(request.offsets.len());
        let mut new = BTreeSet::new();
        for offset in request.offsets {
            let (topic, partition) = (offset.topic.clone(), offset.partition);
            let outcome =
                self.check_no_wait(self.group(&group), &topic, &[partition], topics).and_then(|()| {
                    self.commit_one(&group, &by, offset, (rules, transaction), &mut new, topics, now)
                });
            let outcome = outcome.map(|(at, change)| {
                if self.is_latest(&group, &by, at, attempt) {
                    changes.push(change);
                }
            });
            let error = outcome.err().map(wire::error);
            results.push(v1::CommitResult { topic, partition, error });
        }
        self.apply(&group, changes, topics, now, out);
        let response = v1::CommitOffsetsResponse { results };
        let reply = match transaction {
            None => Reply::CommitOffsets(response),
            Some(_) => Reply::CommitTransactionOffsets(response),
        };
        self.respond(&group, call, Ok(reply), out);
    }

    /// Checks whether the caller may commit at all. Returns [`Committer::Outside`] if it may for every partition.
    fn check_committer(
        &mut self,
        id: &GroupId,
        by: Committer,
        rules: Rules,
        now: Now,
    ) -> Result<Committer, Refusal> {
        if self.check_classic_committer(id, &by, now)? {
            return Ok(Committer::Outside);
        }
        let group = self.group(id);
        if rules == Rules::Kafka && by != Committer::Outside {
            self.known_group(id)?;
        }
        group.check_committer(&by)?;
        let is_current =
            |member, epoch| group.members.get(member).is_some_and(|one| one.current.epoch == epoch);
        match &by {
            Committer::Member(member, epoch, _) if rules == Rules::Kafka && is_current(member, *epoch) => {
                Ok(Committer::Outside)
            }
            _ => Ok(by),
        }
    }

    /// Whether this is the consumer's latest commit for the partition. A later commit may have arrived first
    /// through another broker. If it is the latest, remembers it.
    fn is_latest(
        &mut self,
        group: &GroupId,
        by: &Committer,
        at: TopicIdPartition,
        attempt: Option<Attempt>,
    ) -> bool {
        let Some(attempt) = attempt else { return true };
        let Some(entry) = self.groups.get_mut(group) else { return true };
        let Committer::Member(id, ..) = by else {
            if entry.outside_commits.get(&at).is_some_and(|last| attempt.is_before(*last)) {
                return false;
            }
            // Remove entries of deleted topics.
            if entry.outside_commits.len() > 2 * entry.group.offsets.len() {
                entry.outside_commits.clear();
            }
            entry.outside_commits.insert(at, attempt);
            return true;
        };
        let Some(session) = entry.sessions.get_mut(id) else { return true };
        if session.commits.get(&at).is_some_and(|last| attempt.is_before(*last)) {
            return false;
        }
        let held = entry.group.members.get(id).map(|member| &member.current);
        // Remove entries of partitions that the member no longer has.
        if session.commits.len() > held.map_or(0, |held| 2 * (held.owned.len() + held.revoking.len())) {
            session.commits.retain(|at, _| held.is_some_and(|held| held.holds(at).is_some()));
        }
        session.commits.insert(at, attempt);
        true
    }

    /// Checks one partition of a commit. `new` collects the partitions that need room for another offset.
    #[expect(
        clippy::too_many_arguments,
        reason = "a commit has a group, a caller, a transaction, the world and the time"
    )]
    pub(super) fn commit_one(
        &self,
        id: &GroupId,
        by: &Committer,
        wanted: v1::OffsetToCommit,
        (rules, transaction): (Rules, Option<Transaction>),
        new: &mut BTreeSet<(TopicName, PartitionId)>,
        topics: &dyn ImageTopics,
        now: Now,
    ) -> Result<(TopicIdPartition, Change), Refusal> {
        let group = self.group(id);
        let name =
            TopicName::new(&wanted.topic).map_err(|error| wire::invalid("topic", error.to_string()))?;
        let asked = wire::topic_id(&wanted.topic_id, "topic_id")?;
        let found = topics.topic(&name).filter(|(id, _)| asked.is_none_or(|asked| asked == *id));
        // The broker names the id of a topic that is set aside, and has checked the partition.
        let set_aside = asked.filter(|_| rules == Rules::Kafka && topics.topic(&name).is_none());
        let Some((topic, count)) = found.or(set_aside.map(|id| (id, i32::MAX))) else {
            let of_id = if asked.is_some() { " of that id" } else { "" };
            let message = format!("there is no topic {name}{of_id}; it may have been deleted");
            return Err(Refusal::field(ErrorCode::UnknownTopic, "topic", message));
        };
        let partition = PartitionId(wanted.partition);
        if !(0..count).contains(&wanted.partition) {
            let message = format!("the topic {name} has no partition {partition}");
            return Err(Refusal::field(ErrorCode::UnknownPartition, "partition", message));
        }
        if wanted.metadata.len() > self.config.max_offset_metadata {
            let message =
                format!("an offset's metadata has at most {} bytes", self.config.max_offset_metadata);
            return Err(wire::invalid("metadata", message));
        }
        if wanted.offset < 0 && rules != Rules::Kafka {
            return Err(wire::invalid("offset", "an offset is 0 or more"));
        }
        let offset = CommittedOffset {
            offset: Offset(wanted.offset),
            leader_epoch: wanted.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
            metadata: wanted.metadata.into(),
            at: now.wall,
            topic: Some(topic),
            is_mirrored: false,
        };
        let key = (name.clone(), partition);
        let (change, is_new) = match transaction {
            None => {
                let change = group.commit(by, &name, topic, partition, offset)?;
                (change, !group.offsets.contains_key(&key))
            }
            Some(Transaction { producer_id, producer_epoch, last_marker, .. }) => {
                let pending =
                    PendingOffset { producer_id, producer_epoch, last_marker, offset, is_superseded: false };
                let change = group.commit_in_transaction(by, &name, topic, partition, pending)?;
                (change, group.pending.get(&key).is_none())
            }
        };
        if is_new {
            if self.offsets + new.len() >= self.config.max_offsets {
                let message = format!(
                    "the shard {} has as many offsets as it can have; delete unused groups, or raise --shard-max-offsets",
                    self.at
                );
                return Err(Refusal::new(ErrorCode::Throttled, message));
            }
            new.insert(key);
        }
        Ok((TopicIdPartition { topic, partition }, change))
    }

    /// Responds with committed offsets. If a caller that is going to read asks for an offset that is part of
    /// an open transaction, it waits until the transaction has ended, at most until its time is over.
    pub(super) fn fetch_offsets(
        &mut self,
        call: CallId,
        (request, rules): (v1::FetchOffsetsRequest, Rules),
        until: Option<Duration>,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let group = match wire::group_id(&request.group_id) {
            Ok(group) => group,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let reply = match self.find_offsets(&group, &request, rules, topics) {
            Ok(offsets) => Ok(Reply::FetchOffsets(v1::FetchOffsetsResponse { offsets })),
            Err(Unreadable::Refused(refusal)) => Err(refusal),
            Err(Unreadable::Undecided(waits_for)) => {
                let until = until.unwrap_or_else(|| now.mono.saturating_add(self.config.max_hold));
                return self.hold_read(group, call, HeldRead { request, rules, until, waits_for }, now, out);
            }
        };
        self.respond(&group, call, reply, out);
    }

    fn find_offsets(
        &self,
        id: &GroupId,
        request: &v1::FetchOffsetsRequest,
        rules: Rules,
        topics: &dyn ImageTopics,
    ) -> Result<Vec<v1::CommittedOffset>, Unreadable> {
        // A consumer that chooses its partitions asks like this before it reads. Mirrors and most tools ask for all
        // topics.
        if rules == Rules::Kafka && !request.topics.is_empty() {
            self.check_unfiltered(id)?;
        }
        let group = self.group(id);
        // Some of Kafka's clients name a classic member. Kafka does not check that.
        let is_unchecked = rules == Rules::Kafka && group.epoch == MemberEpoch::JOIN;
        let member = if is_unchecked || self.classic_members(id).is_some() { "" } else { &request.member_id };
        let caller = wire::committer(member, request.member_epoch, "")?;
        group.check_reader(&caller)?;
        if let (Committer::Member(id, epoch, _), Rules::Kafka) = (&caller, rules)
            && group.members.get(id).is_some_and(|member| member.current.epoch != *epoch)
        {
            let message = "the member has a newer epoch; ask again after the next heartbeat";
            return Err(Refusal::field(ErrorCode::StaleMemberEpoch, "member_epoch", message).into());
        }
        wire::check_named(&request.topics, "topics", self.config.max_named)?;
        let mut found: BTreeMap<&(TopicName, PartitionId), &CommittedOffset> = BTreeMap::new();
        let must_be_stable = request.require_stable.unwrap_or(!request.member_id.is_empty());
        let is_shown = |name: &TopicName, offset: &CommittedOffset| {
            is_current(name, offset, topics) || (rules == Rules::Kafka && topics.topic(name).is_none())
        };
        let undecided = |(at, pending): &(&(TopicName, PartitionId), &PendingOffset)| {
            must_be_stable && !pending.is_superseded && is_shown(&at.0, &pending.offset)
        };
        // Kafka's clients do not say whether they are going to read.
        let may_read = must_be_stable || rules == Rules::Kafka || !request.member_id.is_empty();
        let mut waits_for = None;
        if request.topics.is_empty() {
            if may_read {
                self.check_no_member_waits(id, topics)?;
            }
            found.extend(&group.offsets);
            waits_for = group.pending.iter().find(undecided);
        }
        let mut unknown_ids = BTreeSet::new();
        for topic in &request.topics {
            let Some(name) = wire::named(topic, topics)? else {
                unknown_ids.insert(&topic.topic_id[..]);
                continue;
            };
            if may_read {
                self.check_no_wait(group, name.as_str(), &topic.partitions, topics)?;
            }
            if topic.partitions.is_empty() {
                found.extend(group.offsets_of(&name));
                waits_for = waits_for.or_else(|| group.pending.of_topic(&name).find(undecided));
            }
            for partition in &topic.partitions {
                let at = (name.clone(), PartitionId(*partition));
                found.extend(group.offsets.get_key_value(&at));
                waits_for = waits_for.or_else(|| group.pending.get_key_value(&at).filter(undecided));
            }
        }
        if let Some((at, _)) = waits_for {
            return Err(Unreadable::Undecided(at.clone()));
        }
        if !unknown_ids.is_empty() {
            let is_named =
                |offset: &CommittedOffset| offset.topic.is_some_and(|id| unknown_ids.contains(&id.0[..]));
            found.extend(group.offsets.iter().filter(|(_, offset)| is_named(offset)));
        }
        if let (Committer::Member(member, ..), Rules::Own) = (&caller, rules)
            && let Some(member) = group.members.get(member)
            && found.iter().any(|((name, partition), offset)| {
                let at = offset.topic.map(|topic| TopicIdPartition { topic, partition: *partition });
                topics.topic(name).is_none() && at.is_some_and(|at| member.current.holds(&at).is_some())
            })
        {
            // The topic may be set aside. Without its offset, the member would skip or repeat records after
            // the restore.
            let message = "a topic of the member does not exist at the moment; send a heartbeat, and retry";
            return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message).into());
        }
        if rules == Rules::Own {
            found.retain(|(name, _), offset| topics.topic(name).is_some() && offset.offset >= Offset::ZERO);
        }
        if found.iter().any(|((name, _), offset)| !is_shown(name, offset)) {
            // The topic was created again, and the group will start from its beginning. Or this coordinator's
            // image is older than the one with which the offset was committed. Neither response would be safe
            // until that is clear. The caller may have no right to see the topic's name.
            let message = "the coordinator does not know yet whether a topic of the group was created again";
            return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message).into());
        }
        Ok(found
            .into_iter()
            .map(|((name, partition), offset)| wire::committed(name, *partition, offset, rules))
            .collect())
    }

    pub(super) fn delete_offsets(
        &mut self,
        call: CallId,
        request: &v1::DeleteOffsetsRequest,
        rules: Rules,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let group = match wire::group_id(&request.group_id) {
            Ok(group) => group,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let named = self.known_group(&group).and_then(|found| {
            let subscribed = self.subscribed_for_deletion(&group, rules, topics)?;
            if request.topics.is_empty() {
                return Err(wire::invalid("topics", "name at least one topic"));
            }
            wire::check_named(&request.topics, "topics", self.config.max_named)?;
            let mut named = BTreeSet::new();
            for topic in &request.topics {
                let Some(name) = wire::named(topic, topics)? else { continue };
                if topic.partitions.is_empty() {
                    named.extend(found.offsets_of(&name).map(|(at, _)| at.clone()));
                }
                named
                    .extend(topic.partitions.iter().map(|partition| (name.clone(), PartitionId(*partition))));
            }
            let (read, unread): (BTreeSet<_>, BTreeSet<_>) =
                named.into_iter().partition(|(name, _)| subscribed.contains(name));
            match unread.iter().find(|at| found.pending.is_open(at)) {
                Some(at) => Err(unstable(at)),
                None => Ok((read, unread)),
            }
        });
        let (read, named) = match named {
            Ok(named) => named,
            Err(refusal) => return self.respond(&group, call, Err(refusal), out),
        };
        let there = |at: &(TopicName, PartitionId)| self.group(&group).offsets.contains_key(at);
        let named: BTreeSet<_> = named.into_iter().filter(there).collect();
        let changes = self.group(&group).forget_offsets(|at, _| named.contains(at));
        self.apply(&group, changes, topics, now, out);
        let result = |at: &(TopicName, PartitionId)| {
            let is_read = || Refusal::field(ErrorCode::GroupNotEmpty, "topic", "a member reads this topic");
            let error = read.contains(at).then(|| wire::error(is_read()));
            v1::CommitResult { topic: at.0.to_string(), partition: at.1.get(), error }
        };
        let results = named.union(&read).map(result).collect();
        self.respond(&group, call, Ok(Reply::DeleteOffsets(v1::DeleteOffsetsResponse { results })), out);
    }

    /// The topics whose offsets cannot be deleted, because members read them.
    ///
    /// Errors: `GROUP_NOT_EMPTY` if that applies to all topics.
    fn subscribed_for_deletion(
        &self,
        id: &GroupId,
        rules: Rules,
        topics: &dyn ImageTopics,
    ) -> Result<BTreeSet<TopicName>, Refusal> {
        let of_classic = self.classic_members(id).map(ClassicGroup::subscribed);
        let subscribed = of_classic.unwrap_or_else(|| Some(self.group(id).subscribed(topics)));
        if let Some(subscribed) = subscribed.filter(|_| rules == Rules::Kafka) {
            return Ok(subscribed);
        }
        self.check_not_classic(id)?;
        self.group(id).check_committer(&Committer::Outside).map(|()| BTreeSet::new())
    }

    /// The group, if it exists in this shard.
    pub(super) fn known_group(&self, id: &GroupId) -> Result<&Group, Refusal> {
        let entry = self.groups.get(id).map(|entry| &entry.group);
        entry.ok_or_else(|| {
            let message = format!("there is no group {id}: it has neither members nor committed offsets");
            Refusal::field(ErrorCode::UnknownGroup, "group_id", message)
        })
    }
}
