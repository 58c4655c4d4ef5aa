//! A group in the shard: its state from the log, and the state that only this coordinator has.

use super::call::{CallId, WriteId};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;
use thalweg_group_rules::classic::ClassicGroup;
use thalweg_group_rules::{Attempt, Change, Group, GroupState, Member};
use thalweg_types::group::{MemberEpoch, MemberId};
use thalweg_types::{ProducerId, TopicIdPartition};

/// A group and the sessions of its members.
#[derive(Debug, Default)]
pub(super) struct GroupEntry {
    /// The state from the log. Only [`GroupEntry::apply`] changes it.
    pub(super) group: Group,
    /// The session of each member.
    pub(super) sessions: BTreeMap<MemberId, MemberSession>,
    /// The inverse of the target assignment: which member shall get a partition.
    target_owners: HashMap<TopicIdPartition, MemberId>,
    /// The last commit of each partition by consumers that are not members. Used to ignore an older commit
    /// that arrives later.
    pub(super) outside_commits: BTreeMap<TopicIdPartition, Attempt>,
    /// The last write of the group. Responses about the group wait until it is durable.
    pub(super) last_write: WriteId,
    /// When the next assignment is computed, if one is needed.
    pub(super) assign_at: Option<Duration>,
    /// The members with Kafka's classic protocol.
    pub(super) classic: ClassicGroup,
    /// The time for which their timer is set.
    pub(super) classic_at: Option<Duration>,
}

/// What only this coordinator knows about a member. A new owner of the shard starts with new sessions.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct MemberSession {
    /// When the session expires. Does not count while a heartbeat is held or its response waits for a write.
    pub(super) expires_at: Duration,
    /// When the member is removed if it has not released its revoked partitions.
    pub(super) revoke_at: Option<Duration>,
    /// The partitions that the member must release.
    pub(super) revoking: BTreeMap<TopicIdPartition, MemberEpoch>,
    /// The write with the revocation, until it is durable and a response can be sent. The member's time to
    /// release the partitions starts then.
    pub(super) revoked_by: Option<WriteId>,
    /// The heartbeat that is held until there is news.
    pub(super) held: Option<HeldHeartbeat>,
    /// The number of responses to this member that wait for a write.
    pub(super) pending_replies: u32,
    /// Whether the caller cancelled the last heartbeat while it was held, and no other heartbeat came since.
    /// This happens when a process is killed and its connection breaks.
    pub(super) is_disconnected: bool,
    /// Whether to send the assignment once more with the next heartbeat. The member was sent it but has not
    /// confirmed it, so the response may have been lost.
    pub(super) resend_assignment: bool,
    /// Whether the member has not reported its partitions since it was sent its assignment.
    pub(super) unconfirmed: bool,
    /// The member's last commit of each partition. Used to ignore an older commit that arrives later.
    pub(super) commits: BTreeMap<TopicIdPartition, Attempt>,
    /// The time for which the member's timer is set.
    pub(super) timer_at: Option<Duration>,
}

/// A heartbeat that is held until there is news.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct HeldHeartbeat {
    /// The call to respond to.
    pub(super) call: CallId,
    /// The member epoch in the heartbeat.
    pub(super) epoch: MemberEpoch,
    /// When to respond at the latest.
    pub(super) until: Duration,
}

impl MemberSession {
    /// The session of a member that has just sent a heartbeat.
    pub(super) fn new(now: Duration, timeout: Duration) -> MemberSession {
        MemberSession {
            expires_at: now.saturating_add(timeout),
            revoke_at: None,
            revoking: BTreeMap::new(),
            revoked_by: None,
            held: None,
            pending_replies: 0,
            is_disconnected: false,
            resend_assignment: true,
            unconfirmed: true,
            commits: BTreeMap::new(),
            timer_at: None,
        }
    }

    /// Starts the member's time to release its revoked partitions, unless they are the same as before.
    pub(super) fn start_revocation(&mut self, member: &Member, by: Option<WriteId>, now: Duration) {
        let revoking = &member.current.revoking;
        if *revoking != self.revoking {
            self.revoking.clone_from(revoking);
            let until = now.saturating_add(member.rebalance_timeout);
            self.revoke_at = (!revoking.is_empty()).then_some(until);
            self.revoked_by = by.filter(|_| !revoking.is_empty());
        }
    }

    /// When the member's timer must fire.
    pub(super) fn due(&self) -> Option<Duration> {
        let alive = match (&self.held, self.pending_replies) {
            (Some(held), _) => Some(held.until),
            (None, 0) => Some(self.expires_at),
            (None, _) => None,
        };
        alive.into_iter().chain(self.revoke_at).min()
    }
}

/// The effects of applied changes.
#[derive(Debug, Default)]
pub(super) struct Applied {
    /// Members that may be able to advance, because a partition of their target became free.
    pub(super) movable: BTreeSet<MemberId>,
    /// Members whose record or partitions changed.
    pub(super) touched: BTreeSet<MemberId>,
    /// Whether there is a new target assignment.
    pub(super) assigned: bool,
    /// Producers that have got or lost a pending offset in the group.
    pub(super) producers: BTreeSet<ProducerId>,
    /// Whether an offset is no longer part of an open transaction.
    pub(super) decided: bool,
}

impl GroupEntry {
    /// Applies a change to the group and updates `target_owners`.
    pub(super) fn apply(&mut self, change: &Change, applied: &mut Applied) {
        match change {
            Change::Target(id, target) => {
                for at in self.group.target.get(id).iter().flat_map(|before| before.iter()) {
                    if self.target_owners.get(at) == Some(id) {
                        self.target_owners.remove(at);
                    }
                }
                for at in target.iter().flat_map(|target| target.iter()) {
                    self.target_owners.insert(*at, id.clone());
                }
                self.group.replay(change);
            }
            Change::Current(id, _) => {
                let before = self.group.members.get(id).cloned();
                self.group.replay(change);
                if let Some(before) = before {
                    let had = before.current.owned.keys().chain(before.current.revoking.keys());
                    let free = had.filter(|at| !self.group.owners.contains_key(*at));
                    applied.movable.extend(free.filter_map(|at| self.target_owners.get(at)).cloned());
                }
                applied.touched.insert(id.clone());
            }
            Change::Member(id, _) => {
                self.group.replay(change);
                applied.touched.insert(id.clone());
            }
            Change::Group(value) => {
                let before = self.group.target_epoch;
                applied.assigned |= value.as_ref().is_some_and(|value| value.target_epoch != before);
                self.group.replay(change);
            }
            Change::Classic(_) | Change::Replaced(..) => self.group.replay(change),
            Change::Offset(..) if self.group.pending.is_empty() => self.group.replay(change),
            Change::Offset(topic, partition, _) | Change::Pending(topic, partition, _) => {
                let at = (topic.clone(), *partition);
                let was_open = self.group.pending.is_open(&at);
                let producer = |group: &Group| group.pending.get(&at).map(|pending| pending.producer_id);
                applied.producers.extend(producer(&self.group));
                self.group.replay(change);
                applied.producers.extend(producer(&self.group));
                applied.decided |= was_open && !self.group.pending.is_open(&at);
            }
        }
    }

    /// Must be called when the whole log is replayed.
    pub(super) fn replayed(&mut self) {
        self.group.replayed();
        self.target_owners.clear();
        for (id, target) in &self.group.target {
            self.target_owners.extend(target.iter().map(|at| (*at, id.clone())));
        }
    }

    /// The members that can advance without a new heartbeat: those with a held heartbeat, and static members
    /// that are away.
    pub(super) fn reachable(&self) -> Vec<MemberId> {
        let away = |id: &MemberId| {
            let member = self.group.members.get(id);
            member.is_some_and(|member| member.current.epoch == MemberEpoch::LEAVE_FOR_NOW)
        };
        let reachable = self.sessions.iter().filter(|(id, session)| session.held.is_some() || away(id));
        reachable.map(|(id, _)| id.clone()).collect()
    }

    /// The state of the group, whichever protocol its members use.
    pub(super) fn state(&self) -> GroupState {
        if self.classic.member_count() > 0 { self.classic.state() } else { self.group.state() }
    }

    /// Whether the group has no state left.
    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty() && self.classic.size() == 0 && self.group.is_empty()
    }
}
