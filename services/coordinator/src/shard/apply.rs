//! Applies changes to a group: in memory, as records for the log, in responses to held heartbeats, and on the
//! timers.

use super::call::{Now, Output, ShardRecord};
use super::group_entry::{Applied, GroupEntry, MemberSession};
use super::pending_replies::PendingReply;
use super::timers::Timer;
use super::topics::ImageTopics;
use super::{Shard, size, wire};
use std::collections::BTreeSet;
use std::time::Duration;
use thalweg_group_rules::{Change, GroupRecord, Member};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_types::group::{GroupId, MemberId};
use thalweg_types::{ErrorCode, Refusal};

impl Shard {
    /// Applies changes of a group. Members with a held heartbeat take the steps that become possible. Outputs
    /// all records as one write.
    pub(super) fn apply(
        &mut self,
        id: &GroupId,
        mut changes: Vec<Change>,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        if changes.is_empty() {
            return;
        }
        self.save_replaced_offsets(id, &mut changes, topics.image());
        let most = self.most_bytes(topics);
        let write = self.replies.next_write();
        let entry = self.groups.entry(id.clone()).or_default();
        let (members, offsets) = (entry.group.members.len(), entry.group.offset_count());
        entry.last_write = write;
        let mut applied = Applied::default();
        changes.iter().for_each(|change| entry.apply(change, &mut applied));
        let movable = if applied.assigned {
            entry.reachable()
        } else {
            std::mem::take(&mut applied.movable).into_iter().collect()
        };
        let advanced = advance_members(id, entry, movable, most, &mut applied);
        changes.extend(advanced);

        self.members = self.members + entry.group.members.len() - members;
        self.offsets = self.offsets + entry.group.offset_count() - offsets;
        for producer in std::mem::take(&mut applied.producers) {
            self.transactions.set_group(producer, id, entry.group.pending.has_producer(producer));
        }
        let record = |change| ShardRecord::Group(GroupRecord { group: id.clone(), change });
        let records = changes.into_iter().map(record);
        out.writes.push((write, records.collect()));
        for member in &applied.touched {
            self.update_session(id, member, topics, now, out);
        }
        self.arm_assignment(id, now);
        if self.groups.get(id).is_some_and(GroupEntry::is_empty) {
            self.groups.remove(id);
        }
        if applied.decided {
            self.retry_reads(id, topics, now, out);
        }
    }

    /// Updates a member's session after a change. Responds to its held heartbeat if there is news.
    fn update_session(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let Some(entry) = self.groups.get_mut(group) else { return };
        let Some(member) = entry.group.members.get(id).cloned() else {
            if let Some(mut session) = entry.sessions.remove(id) {
                self.timers.set(Timer::Member(group.clone(), id.clone()), session.timer_at.take(), None);
                if let Some(held) = session.held {
                    self.held.remove(&held.call);
                    let message = format!("the member {id} is not in the group any more; join again");
                    let refusal = Refusal::field(ErrorCode::UnknownMember, "member_id", message);
                    self.respond(group, held.call, Err(refusal), out);
                }
            }
            return;
        };
        let session = entry.sessions.entry(id.clone());
        let session = session.or_insert_with(|| MemberSession::new(now.mono, member.session_timeout));
        session.start_revocation(&member, Some(entry.last_write), now.mono);
        if let Some(held) = &session.held
            && (held.epoch != member.current.epoch || session.resend_assignment)
        {
            let whole = session.resend_assignment;
            self.respond_to_held(group, id, whole, topics, now, out);
        }
        self.with_session(group, id, |_, _| ());
    }

    /// Responds to a member's held heartbeat, if there is one, with the member's epoch. `whole`: also with its
    /// assignment.
    pub(super) fn respond_to_held(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        whole: bool,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let Some(session) = self.groups.get_mut(group).and_then(|entry| entry.sessions.get_mut(id)) else {
            return;
        };
        if let Some(held) = session.held.take() {
            self.held.remove(&held.call);
            self.respond_to_heartbeat(group, id, held.call, whole, topics, now, out);
        }
    }

    /// Responds to a member's heartbeat. The member's session begins when the response is sent.
    #[expect(
        clippy::too_many_arguments,
        reason = "a step has a group, a member, the world, the time and the output"
    )]
    pub(super) fn respond_to_heartbeat(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        call: super::CallId,
        whole: bool,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let heartbeat_interval_ms = millis(self.config.heartbeat_interval);
        let Some(entry) = self.groups.get_mut(group) else { return };
        let Some(member) = entry.group.members.get(id) else { return };
        let assignment = whole
            .then(|| v1::AssignedPartitions { topics: wire::by_topic(member.current.owned.keys(), topics) });
        let member_epoch = member.current.epoch.0;
        let reply = Reply::Heartbeat(v1::HeartbeatResponse {
            member_epoch,
            assignment,
            heartbeat_interval_ms,
            assignment_step: whole.then_some(member.current.step),
            session_timeout_ms: Some(millis(member.session_timeout)),
            filter: entry.group.filter.clone(),
        });
        let response = PendingReply { call, reply: Ok(reply), member: Some((group.clone(), id.clone())) };
        let waits = self.replies.add(entry.last_write, response, out);
        self.with_session(group, id, |session, member| {
            session.resend_assignment = whole;
            session.is_disconnected = false;
            session.unconfirmed |= whole;
            session.pending_replies += u32::from(waits);
            session.expires_at = now.mono.saturating_add(member.session_timeout);
        });
    }

    /// Changes a member's session and updates its timer.
    pub(super) fn with_session(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        change: impl FnOnce(&mut MemberSession, &Member),
    ) {
        let Some(entry) = self.groups.get_mut(group) else { return };
        let Some(session) = entry.sessions.get_mut(id) else { return };
        let Some(member) = entry.group.members.get(id) else { return };
        change(session, member);
        let due = session.due();
        if due != session.timer_at {
            self.timers.set(Timer::Member(group.clone(), id.clone()), session.timer_at, due);
            session.timer_at = due;
        }
    }

    /// Sets the time of a group's next assignment, or clears it.
    pub(super) fn arm_assignment(&mut self, group: &GroupId, now: Now) {
        let Some(entry) = self.groups.get_mut(group) else { return };
        let members = u32::try_from(entry.group.members.len()).unwrap_or(u32::MAX);
        let needed = entry.group.epoch != entry.group.target_epoch;
        let at = match entry.assign_at {
            _ if !needed => None,
            None => {
                let longer = self.config.assignment_delay_per_member.saturating_mul(members);
                Some(now.mono.saturating_add(self.config.assignment_delay).saturating_add(longer))
            }
            since => since,
        };
        self.timers.set(Timer::Assign(group.clone()), entry.assign_at, at);
        entry.assign_at = at;
    }
}

/// Advances members that can take their next step: those with a held heartbeat, which can be told at once,
/// and static members that are away. Skips steps whose record would be too large for the log.
fn advance_members(
    group: &GroupId,
    entry: &mut GroupEntry,
    movable: Vec<MemberId>,
    most: usize,
    applied: &mut Applied,
) -> Vec<Change> {
    let mut advanced = Vec::new();
    // A step does not free partitions, except the step of a member that is away. Then others may be able to
    // advance.
    let mut next: BTreeSet<MemberId> = movable.into_iter().collect();
    while let Some(id) = next.pop_first() {
        let Some(member) = entry.group.members.get(&id) else { continue };
        let away = member.current.epoch == thalweg_types::group::MemberEpoch::LEAVE_FOR_NOW;
        let held = entry.sessions.get(&id).is_some_and(|session| session.held.is_some());
        if !away && !held {
            continue;
        }
        let Some(change) = entry.group.next_step(&id) else { continue };
        if !size::fits(group, &change, most) {
            tracing::error!(%group, member = %id, most, "a member has more partitions than one record can hold");
            continue;
        }
        let before = member.current.owned.clone();
        entry.apply(&change, applied);
        let moved = entry.group.members.get(&id).is_some_and(|member| member.current.owned != before);
        if let Some(session) = entry.sessions.get_mut(&id) {
            session.resend_assignment |= moved;
        }
        advanced.push(change);
        next.extend(std::mem::take(&mut applied.movable));
    }
    advanced
}

pub(super) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
