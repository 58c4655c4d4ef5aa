//! Handles heartbeats: members join, stay, confirm their assignment and leave. Decides whether the response is
//! held.

use super::call::{CallId, ClientOfCall, Now, Output, Rules};
use super::group_entry::HeldHeartbeat;
use super::pending_replies::PendingReply;
use super::topics::ImageTopics;
use super::{Shard, wire};
use std::time::Duration;
use thalweg_group_rules::{Current, Heartbeat, HeartbeatOutcome};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_types::group::ids::MAX_ID_LEN;
use thalweg_types::group::{GroupId, InstanceId, MemberEpoch, MemberId, Partitions};
use thalweg_types::{ErrorCode, Refusal};

/// The heartbeat of a new member waits for the first assignment, for at least this time if necessary. The
/// assignment takes only `assignment_delay`, so it comes before this time is over.
const FIRST_ASSIGNMENT: Duration = Duration::from_secs(5);
/// Maximum number of responses to one member that wait for a write. A member gives up on a call and sends
/// another one, so they would add up.
const MAX_PENDING_REPLIES: u32 = 16;
/// The most bytes of the ids above [`MAX_ID_LEN`] in a group or in a shard, so that their lists fit into a response.
const MAX_LONG_ID_BYTES: usize = 1 << 20;

impl Shard {
    pub(super) fn heartbeat(
        &mut self,
        call: CallId,
        request: v1::HeartbeatRequest,
        client: ClientOfCall,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let rules = client.rules;
        let applies_filter = request.applies_filter;
        let (group, beat, wait) = match wire::heartbeat(request, client, &self.config) {
            Ok(parsed) => parsed,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let check_filter = if applies_filter { Shard::check_filter_chosen } else { Shard::check_unfiltered };
        if beat.epoch == MemberEpoch::JOIN
            && let Err(refusal) = check_filter(self, &group)
        {
            return self.respond(&group, call, Err(refusal), out);
        }
        if rules == Rules::Kafka
            && let Err(refusal) = self.prepare_for_kafka(&group, &beat, topics, now, out)
        {
            return self.respond(&group, call, Err(refusal), out);
        }
        self.apply_heartbeat(call, (&group, &beat, wait), topics, now, out);
        self.return_to_classic(&group, topics, now, out);
    }

    /// Lets a member with `group.protocol=consumer` join a group of classic consumers.
    ///
    /// Errors: `UNKNOWN_GROUP` if the member leaves a group that does not exist.
    fn prepare_for_kafka(
        &mut self,
        group: &GroupId,
        beat: &Heartbeat,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> Result<(), Refusal> {
        if beat.epoch != MemberEpoch::JOIN {
            // Kafka also refuses an active member of an unknown group, which is fatal for its clients. Here
            // the group may be lost and about to be restored, so `UNKNOWN_MEMBER` lets the member join again.
            let is_leaving = beat.epoch < MemberEpoch::JOIN;
            return if is_leaving { self.known_group(group).map(drop) } else { Ok(()) };
        }
        if let Some(classic) = self.classic_members(group) {
            // A join that fails must not disturb the group.
            self.check_pattern(group, beat, topics)?;
            if let Some(caller) = &beat.reader {
                self.check_owner(group, caller, beat.member.as_str(), beat.instance.as_ref())?;
            }
            if let Some(changes) = classic.move_into(self.group(group), topics) {
                self.check_size(group, &changes, topics)?;
                self.apply(group, changes, topics, now, out);
                self.with_classic(group, topics, now, out, |classic, _, effects| {
                    classic.clear(now.mono, effects)
                });
            }
        }
        Ok(())
    }

    fn apply_heartbeat(
        &mut self,
        call: CallId,
        (group, beat, wait): (&GroupId, &Heartbeat, Duration),
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let session = self.groups.get(group).and_then(|entry| entry.sessions.get(&beat.member));
        if session.is_some_and(|session| session.pending_replies >= MAX_PENDING_REPLIES) {
            let message = "what changed in the group before cannot be written at the moment; retry";
            return out.replies.push((call, Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message))));
        }
        let released = self.room_for(group, beat).and_then(|()| self.may_take_over(group, beat));
        let done = released.and_then(|replaces| match replaces {
            true => self.group(group).replace(beat),
            false => self.group(group).heartbeat(beat, now.wall),
        });
        let outcome = done.and_then(|done| {
            // Check the pattern only for accepted members, because compiling it is expensive.
            self.check_pattern(group, beat, topics)?;
            self.check_size(group, &done.0, topics)?;
            Ok(done)
        });
        let (changes, response) = match outcome {
            Ok(outcome) => outcome,
            Err(refusal) => return self.respond(group, call, Err(refusal), out),
        };
        let before = self.owned(group, &beat.member);
        // The member has sent a new heartbeat, so respond to the held one without news.
        self.respond_to_held(group, &beat.member, false, topics, now, out);
        self.apply(group, changes, topics, now, out);
        match beat.epoch {
            MemberEpoch::LEAVE | MemberEpoch::LEAVE_FOR_NOW => {
                self.left(group, beat, call, &response, now, out)
            }
            _ => self.stays(group, beat, call, wait, &before, topics, now, out),
        }
    }

    /// Whether a new process may take over a static member's instance id from one that was killed. An id
    /// whose process may still be alive stays reserved until the session expires. If the process is certainly
    /// alive, `Group::heartbeat` refuses the new one.
    fn may_take_over(&self, group: &GroupId, beat: &Heartbeat) -> Result<bool, Refusal> {
        let Some(rival) = self.group(group).rival(beat) else { return Ok(false) };
        let session = self.groups.get(group).and_then(|entry| entry.sessions.get(rival));
        if session.is_some_and(|session| session.held.is_some()) {
            return Ok(false);
        }
        // A classic static member does not say when it stops.
        let is_classic = self.group(group).members.get(rival).is_some_and(|member| member.is_classic());
        if is_classic || session.is_some_and(|session| session.is_disconnected) {
            return Ok(true);
        }
        let message =
            "another process had this instance id and fell silent; the id is free when its session is over";
        Err(Refusal::field(ErrorCode::UnreleasedInstance, "instance_id", message))
    }

    /// Checks a pattern that the member did not have before.
    fn check_pattern(
        &self,
        group: &GroupId,
        beat: &Heartbeat,
        topics: &dyn ImageTopics,
    ) -> Result<(), Refusal> {
        let wish = beat.subscription.as_ref();
        let Some(pattern) = wish.and_then(|wish| wish.pattern.as_ref()) else { return Ok(()) };
        let known = self.group(group).members.get(&beat.member);
        if known.is_some_and(|member| member.subscription.pattern.as_ref() == Some(pattern)) {
            return Ok(());
        }
        topics.check_pattern(pattern).map_err(|wrong| wire::invalid("subscription.pattern", wrong))
    }

    /// Checks that the group and the shard have room for a new member.
    pub(super) fn room_for(&self, id: &GroupId, beat: &Heartbeat) -> Result<(), Refusal> {
        if beat.epoch == MemberEpoch::JOIN {
            self.check_not_classic(id)?;
        }
        let group = self.group(id);
        let returns = beat.instance.as_ref().is_some_and(|instance| group.instances.contains_key(instance));
        if beat.epoch != MemberEpoch::JOIN || returns || group.members.contains_key(&beat.member) {
            return Ok(());
        }
        let full = |message: String| Err(Refusal::new(ErrorCode::Throttled, message));
        if group.members.len() >= self.config.max_group_size {
            return full(format!("the group has {} members, the most it can have", group.members.len()));
        }
        let ids =
            group.members.keys().map(MemberId::as_str).chain(group.instances.keys().map(InstanceId::as_str));
        room_for_long_id(
            beat.member.as_str().len().max(beat.instance.as_ref().map_or(0, |id| id.as_str().len())),
            ids,
        )?;
        if self.members >= self.config.max_members {
            return full(format!("the shard {} has {} members, the most it can have", self.at, self.members));
        }
        self.room_for_group(id)
    }

    /// Checks that the shard has room for a new group.
    pub(super) fn room_for_group(&self, id: &GroupId) -> Result<(), Refusal> {
        if self.groups.contains_key(id) {
            return Ok(());
        }
        if self.groups.len() < self.config.max_groups {
            return room_for_long_id(id.as_str().len(), self.groups.keys().map(GroupId::as_str));
        }
        let message = format!(
            "the shard {} has {} groups, the most it can have; delete unused groups, or raise --shard-max-groups",
            self.at,
            self.groups.len()
        );
        Err(Refusal::new(ErrorCode::Throttled, message))
    }

    fn current(&self, group: &GroupId, member: &MemberId) -> Option<&Current> {
        self.group(group).members.get(member).map(|member| &member.current)
    }

    fn owned(&self, group: &GroupId, member: &MemberId) -> Partitions {
        self.current(group, member).map(|current| current.owned.keys().copied().collect()).unwrap_or_default()
    }

    fn left(
        &mut self,
        group: &GroupId,
        beat: &Heartbeat,
        call: CallId,
        response: &HeartbeatOutcome,
        now: Now,
        out: &mut Output,
    ) {
        // A static member that leaves for a while must come back before its session expires. The response does
        // not extend the session.
        self.with_session(group, &beat.member, |session, member| {
            session.expires_at = now.mono.saturating_add(member.session_timeout);
        });
        let reply = Reply::Heartbeat(v1::HeartbeatResponse {
            member_epoch: response.epoch.0,
            assignment: None,
            heartbeat_interval_ms: super::apply::millis(self.config.heartbeat_interval),
            assignment_step: None,
            session_timeout_ms: None,
            filter: String::new(),
        });
        let after = self.last_write(group);
        self.replies.add(after, PendingReply { call, reply: Ok(reply), member: None }, out);
    }

    /// Responds to a member that joins or stays: at once if there is news, otherwise the heartbeat is held.
    #[expect(
        clippy::too_many_arguments,
        reason = "a step has a group, a member, the world, the time and the output"
    )]
    fn stays(
        &mut self,
        group: &GroupId,
        beat: &Heartbeat,
        call: CallId,
        wait: Duration,
        before: &Partitions,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let owned = self.owned(group, &beat.member);
        let Some(member) = self.group(group).members.get(&beat.member) else { return };
        let (epoch, session_timeout) = (member.current.epoch, member.session_timeout);
        let revoking = member.current.revoking.clone();
        // The response with the revocation was lost. The member still reports the same partitions, and nothing
        // else would tell it soon.
        let unasked = !revoking.is_empty() && beat.heard.is_some_and(|heard| heard != member.current.step);
        let session = self.groups.get(group).and_then(|entry| entry.sessions.get(&beat.member));
        let resend_assignment = session.is_none_or(|session| session.resend_assignment);
        let unconfirmed = session.is_none_or(|session| session.unconfirmed);
        let joins = beat.epoch == MemberEpoch::JOIN;
        let has_nothing = owned.is_empty() && revoking.is_empty();
        // Whether the member may not know its assignment. It may still report partitions that it has not
        // released yet.
        let moved = owned != *before;
        let other = match &beat.has {
            _ if joins || moved => true,
            Some(has) => unasked || !has.iter().filter(|at| !revoking.contains_key(*at)).eq(owned.iter()),
            // A member without partitions has nothing to report. Hold its heartbeat anyway, otherwise it
            // would learn about its first partition one heartbeat interval too late.
            None => resend_assignment && !has_nothing,
        };
        let first = joins && epoch == MemberEpoch::JOIN;
        let news = !first && (other || epoch != beat.epoch);
        let mut wait = wait.min(session_timeout / 2);
        if first {
            wait = wait.max(FIRST_ASSIGNMENT);
        }
        if !revoking.is_empty() {
            // The response with the revocation may have been lost. A member that has not finished releasing
            // looks the same.
            wait = wait.min(self.config.heartbeat_interval);
        }
        if news || wait.is_zero() || self.held.len() >= self.config.max_held {
            // A member whose heartbeats are never held gets its assignment with each response until it confirms
            // it, because several responses may be lost.
            let unsure = !news && unconfirmed && beat.has.is_none() && !has_nothing;
            self.respond_to_heartbeat(group, &beat.member, call, other || unsure, topics, now, out);
            // The member does not report its partitions. It may have missed the last response, or it already
            // has the partitions, as after a failover. Send the assignment once more at once; after that,
            // hold its heartbeats as usual.
            let again = beat.has.is_none() && resend_assignment && !joins && !moved;
            return self.with_session(group, &beat.member, |session, _| session.resend_assignment &= !again);
        }
        self.held.insert(call, (group.clone(), beat.member.clone()));
        let until = now.mono.saturating_add(wait);
        self.with_session(group, &beat.member, |session, _| {
            session.resend_assignment = first;
            session.is_disconnected = false;
            session.unconfirmed &= beat.has.is_none();
            session.held = Some(HeldHeartbeat { call, epoch: beat.epoch, until });
        });
    }

    /// Handles that the caller of a held heartbeat is gone.
    pub(super) fn cancel(&mut self, call: CallId, now: Now) {
        let Some((group, member)) = self.held.remove(&call) else { return };
        self.with_session(&group, &member, |session, member| {
            if session.held.as_ref().is_some_and(|held| held.call == call) {
                session.held = None;
                session.is_disconnected = true;
                session.expires_at = now.mono.saturating_add(member.session_timeout);
            }
        });
    }
}

/// Checks that another id of `len` bytes fits into a list with the `others`.
fn room_for_long_id<'a>(len: usize, others: impl Iterator<Item = &'a str>) -> Result<(), Refusal> {
    if len <= MAX_ID_LEN
        || others.map(str::len).filter(|len| *len > MAX_ID_LEN).sum::<usize>() < MAX_LONG_ID_BYTES
    {
        return Ok(());
    }
    Err(Refusal::new(
        ErrorCode::Throttled,
        format!("there are too many ids with more than {MAX_ID_LEN} bytes"),
    ))
}
