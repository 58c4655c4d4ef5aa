//! Handles the heartbeats of members: joining, leaving, changes of the subscription, acknowledgements, and
//! the next step of the assignment.
//!
//! The handlers do not change the group. They return the records that change it. The caller replays and
//! writes these records, and responds to the member when they are durable. After each prefix of the records the
//! group is in a valid state.

use super::reconcile::{self, Report};
use super::records::{Change, GroupValue, MemberValue};
use super::state::{Attempt, Current, Group, Member};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::access::{OWNED_BY_OTHER, Reader};
use thalweg_types::group::ids::{InstanceId, MemberEpoch, MemberId};
use thalweg_types::group::{Partitions, Subscription};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, Refusal, Timestamp, TopicId, TopicIdPartition, TopicName};

/// The maximum number of members of a group (`group.max.size`).
pub const MAX_MEMBERS: usize = 10_000;
/// The maximum number of topic names in a subscription.
pub const MAX_TOPICS: usize = 10_000;
/// The maximum length of these topic names in total, in bytes. The coordinator stores them for each member.
pub const MAX_SUBSCRIPTION_BYTES: usize = 256 << 10;
/// The maximum length of a pattern, in bytes.
pub const MAX_PATTERN: usize = 4096;

/// A heartbeat of a member.
#[derive(Debug, Clone, PartialEq)]
pub struct Heartbeat {
    /// The member.
    pub member: MemberId,
    /// The member's epoch; [`MemberEpoch::JOIN`] or another special value for a request.
    pub epoch: MemberEpoch,
    /// The instance id of a static member.
    pub instance: Option<InstanceId>,
    /// The member's subscription. Required when joining; otherwise only set when it changes.
    pub subscription: Option<Subscription>,
    /// Who sends the heartbeat. `None`: the broker does not check access.
    pub reader: Option<Reader>,
    /// The member's partitions, if they have changed. A joining member has none.
    pub has: Option<Partitions>,
    /// The [`step`](Current::step) of the last assignment that the member has applied; `None` if the member
    /// does not report it.
    pub heard: Option<u64>,
    /// The number of this attempt to join, to leave or to change the subscription; `None` if the member does
    /// not number its attempts.
    pub attempt: Option<Attempt>,
    /// The name that the client has given itself.
    pub client_id: Arc<str>,
    /// The address from which the client connects.
    pub host: Arc<str>,
    /// `session.timeout.ms`.
    pub session_timeout: Duration,
    /// `max.poll.interval.ms`.
    pub rebalance_timeout: Duration,
    /// The current epoch of a member that leaves; `None`: not checked.
    pub leaving: Option<MemberEpoch>,
}

/// The response to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatOutcome {
    /// The epoch to send from now on.
    pub epoch: MemberEpoch,
    /// The member's assignment; `None` if it has not changed.
    pub assignment: Option<Partitions>,
}

/// The existing topics, by name, with the data that groups need.
///
/// An implementation is a snapshot: a method returns the same result for the same arguments, and does no I/O.
/// The rules of groups and queues rely on this, because they look up a topic several times in one step.
pub trait TopicLookup {
    /// The id and the partition count of the topic with this name. `None` if there is no such topic.
    fn topic(&self, name: &TopicName) -> Option<(TopicId, i32)>;
    /// The topics whose whole name matches a pattern, without internal topics. Empty if the pattern is invalid.
    fn matching(&self, pattern: &str) -> Arc<BTreeSet<TopicName>>;
    /// Whether the access rules let the principal read a topic. True if there is no access control.
    fn may_read(&self, _reader: &Reader, _topic: &TopicName) -> bool {
        true
    }
    /// Whether a mirror copies the topic from another cluster.
    fn is_mirror(&self, _topic: &TopicName) -> bool {
        false
    }
    /// Whether the readers of the topic wait for their saved state, in a restore or after a loss.
    fn awaits_saved_state(&self, _topic: &TopicName) -> bool {
        false
    }
}

impl Group {
    /// Handles a heartbeat.
    ///
    /// Errors: `UNKNOWN_MEMBER`, `FENCED_MEMBER_EPOCH`, `FENCED_INSTANCE`, `INVALID_REQUEST`, `THROTTLED`
    /// (the group is full).
    pub fn heartbeat(
        &self,
        beat: &Heartbeat,
        now: Timestamp,
    ) -> Result<(Vec<Change>, HeartbeatOutcome), Refusal> {
        self.check_owners(beat)?;
        match beat.epoch {
            MemberEpoch::LEAVE => self.leave(beat, now),
            MemberEpoch::LEAVE_FOR_NOW => self.leave_for_now(beat),
            MemberEpoch::JOIN => self.join(beat, false),
            epoch if epoch.0 < 0 => {
                Err(Refusal::field(ErrorCode::InvalidRequest, "member_epoch", "an epoch is -2 or more"))
            }
            _ => self.beat(beat),
        }
    }

    /// Handles the heartbeat with which a new process of a static member joins, if the caller knows that the
    /// previous process is gone although it did not leave the group.
    ///
    /// Errors: as [`heartbeat`](Self::heartbeat).
    pub fn replace(&self, beat: &Heartbeat) -> Result<(Vec<Change>, HeartbeatOutcome), Refusal> {
        self.check_owners(beat)?;
        self.join(beat, true)
    }

    /// Checks that a member, if it exists, does not belong to another principal than the caller.
    ///
    /// Errors: `UNKNOWN_MEMBER`. A client that has become another principal joins when its session has ended.
    pub fn check_owner(&self, member: &str, caller: &Reader) -> Result<(), Refusal> {
        let owner = self.members.get(member).and_then(|member| member.subscription.reader.as_ref());
        if caller.may_act_for(owner) {
            return Ok(());
        }
        Err(Refusal::field(ErrorCode::UnknownMember, "member_id", OWNED_BY_OTHER))
    }

    /// Checks the owners of the member id and of the instance id in a heartbeat.
    fn check_owners(&self, beat: &Heartbeat) -> Result<(), Refusal> {
        let Some(caller) = &beat.reader else { return Ok(()) };
        let by_instance = beat.instance.as_ref().and_then(|instance| self.instances.get(instance));
        by_instance.into_iter().chain([&beat.member]).try_for_each(|id| self.check_owner(id.as_str(), caller))
    }

    fn join(&self, beat: &Heartbeat, replaces: bool) -> Result<(Vec<Change>, HeartbeatOutcome), Refusal> {
        let subscription = beat.subscription.as_ref().ok_or_else(|| {
            let message = "a joining member must name its topics";
            Refusal::field(ErrorCode::InvalidRequest, "subscription", message)
        })?;
        check(subscription)?;
        let id = &beat.member;
        // A static member that comes back takes over the partitions of its previous process.
        let by_instance = beat.instance.as_ref().and_then(|instance| self.instances.get(instance));
        let former = by_instance.filter(|former| *former != id);
        let mut before = self.members.get(id);
        let known = before.filter(|_| former.is_none());
        if let Some(member) = known
            && let (Some(attempt), Some(joined_by)) = (beat.attempt, member.current.joined_by)
            && attempt.is_no_later_than(joined_by)
        {
            return self.repeated_join(id, &member.current);
        }
        // Reports to a previous membership must not count for this one.
        let step = before.map_or(0, |member| member.current.step + 1);
        let replaced_at = known.map_or(MemberEpoch::JOIN, |member| member.current.replaced_at);
        let mut current = Current { step, joined_by: beat.attempt, replaced_at, ..Current::default() };
        // Whether a process before the former one may have had this member id at the current target.
        let mut is_id_known = false;
        if let Some(former) = former {
            before = self.members.get(former);
            let is_there = |member: &Arc<Member>| member.current.epoch != MemberEpoch::LEAVE_FOR_NOW;
            if !replaces && before.is_some_and(is_there) {
                let message = "a member with this instance id is alive; stop it, or use another id";
                return Err(Refusal::field(ErrorCode::FencedInstance, "instance_id", message));
            }
            let had = before.map(|member| member.current.clone()).unwrap_or_default();
            is_id_known = had.replaced_at == self.target_epoch;
            let kept = had.owned.into_keys().filter(|_| !is_id_known);
            current = Current {
                // Not the epoch at which the former process got them: an earlier process with this member id
                // may know that one.
                owned: kept.map(|at| (at, self.target_epoch)).collect(),
                step: step.max(had.step + 1),
                joined_by: beat.attempt,
                replaced_at: self.target_epoch,
                // The previous process has stopped reading, so partitions that it should give back are free.
                ..Current::default()
            };
        } else if before.is_none() && self.members.len() >= MAX_MEMBERS {
            let message = format!("the group has {MAX_MEMBERS} members, the most it can have");
            return Err(Refusal::new(ErrorCode::Throttled, message));
        }
        let empty = Arc::default();
        let target = self.target.get(former.unwrap_or(id));
        // A previous process with the same id may still have commits on their way. So the member gets its
        // partitions with an epoch that the previous process cannot know: with the next target, which assigns
        // the same partitions. If the previous process never reached the current target, the epoch of the
        // current target is new enough. So a member that only repeats its join because a response was lost
        // does not wait again and again.
        let may_know = |epoch: MemberEpoch| epoch == MemberEpoch::LEAVE_FOR_NOW || epoch >= self.target_epoch;
        let was_known = known
            .is_some_and(|known| known.current.epoch != MemberEpoch::JOIN && may_know(known.current.epoch));
        let needs_next_target = (was_known || is_id_known) && target.is_some_and(|target| !target.is_empty());
        // A joining member has no partitions, whatever it reports. Partitions that its previous process
        // should give back are free.
        let current = if needs_next_target || (known.is_some() && self.waits_for_target(&current)) {
            current
        } else {
            let nothing = Report { has: &empty, heard: None };
            self.step(id, former, &current, Some(nothing), target.unwrap_or(&empty))
        };
        let outcome = HeartbeatOutcome {
            epoch: current.epoch,
            assignment: Some(current.owned.keys().copied().collect()),
        };

        let same = before.is_some_and(|member| *member.subscription == *subscription);
        // A member that was in the group with its own id gives up its target partitions.
        let was_another = former.is_some() && self.members.contains_key(id);
        let mut changes = Vec::new();
        if !same || needs_next_target || was_another || self.epoch.0 == 0 {
            changes.push(Change::Group(Some(GroupValue { empty_since: None, ..self.with_next_epoch() })));
        }
        let value = MemberValue::of(beat, subscription);
        if self.members.get(id).is_none_or(|member| member.value() != value) {
            changes.push(Change::Member(id.clone(), Some(value)));
        }
        if let Some(former) = former {
            // If the former member has no target, remove the one that this member had before.
            if target.is_some() || was_another {
                changes.push(Change::Target(id.clone(), target.map(Arc::clone)));
            }
            changes.push(Change::Current(former.clone(), None));
        }
        changes.push(Change::Current(id.clone(), Some(current)));
        if let Some(former) = former {
            changes.push(Change::Target(former.clone(), None));
            changes.push(Change::Member(former.clone(), None));
        }
        Ok((changes, outcome))
    }

    /// Handles a join that has already been applied: a delayed copy of an earlier attempt, or a repetition
    /// because the response was lost. The member is in the group, and its assignment may have changed since.
    /// Starting again would treat revoked partitions as given back. If the member still waits for this
    /// response, it has not received the response to a later attempt either, so it can start with the current
    /// assignment.
    fn repeated_join(
        &self,
        id: &MemberId,
        current: &Current,
    ) -> Result<(Vec<Change>, HeartbeatOutcome), Refusal> {
        if current.epoch == MemberEpoch::LEAVE_FOR_NOW {
            let message = "the member has left the group temporarily since it sent this request";
            return Err(Refusal::field(ErrorCode::FencedMemberEpoch, "join_attempt", message));
        }
        // The assignment may have been computed since.
        let next = match current.epoch {
            MemberEpoch::JOIN => self.next(id, current, None),
            _ => current.clone(),
        };
        let outcome = outcome_of(&next, true);
        let change = (next != *current).then(|| Change::Current(id.clone(), Some(next)));
        Ok((change.into_iter().collect(), outcome))
    }

    fn beat(&self, beat: &Heartbeat) -> Result<(Vec<Change>, HeartbeatOutcome), Refusal> {
        let id = &beat.member;
        let member = self.check_member(id, beat.instance.as_ref())?;
        let current = &member.current;
        // A member that has not received the last response still uses the previous epoch. The epoch advanced
        // only after the member had given back all revoked partitions, so it may keep all partitions that it
        // has.
        let owned = |has: &Partitions| has.iter().all(|at| current.holds(at).is_some());
        let behind = beat.epoch != current.epoch && beat.epoch == current.previous_epoch;
        let repeated = behind && beat.has.as_ref().is_none_or(owned);
        if beat.epoch != current.epoch && !repeated {
            let message = format!(
                "the member is at epoch {}, not {}; give up all partitions and join again",
                current.epoch, beat.epoch
            );
            return Err(Refusal::field(ErrorCode::FencedMemberEpoch, "member_epoch", message));
        }
        // A delayed request from before a later join or a later change of the subscription is outdated.
        let is_outdated =
            beat.attempt.zip(current.joined_by).is_some_and(|(said, last)| said.is_no_later_than(last));
        let requested = beat.subscription.as_ref().filter(|_| !is_outdated);
        // Access control may have been turned on since the member has joined, or the member has other
        // roles.
        let has_new_reader =
            requested.is_none() && beat.reader.is_some() && beat.reader != member.subscription.reader;
        let limited = has_new_reader
            .then(|| Subscription { reader: beat.reader.clone(), ..(*member.subscription).clone() });
        let changed = requested.filter(|wanted| **wanted != *member.subscription).or(limited.as_ref());
        // The attempt is recorded even if the subscription is the same, because an earlier, different request
        // may still arrive.
        let new_attempt = beat.attempt.filter(|_| requested.is_some());
        let settled = self.epoch == self.target_epoch && current.is_settled(self.target_epoch);
        // The most common case: nothing to do. A member that has not received the last response gets the response
        // again before it advances. So it is never two epochs behind, however many responses are lost.
        if changed.is_none() && new_attempt.is_none() && (settled || repeated) {
            return Ok((Vec::new(), outcome_of(current, beat.has.is_some() || repeated)));
        }
        let mut changes = Vec::new();
        let mut current = Cow::Borrowed(current);
        if new_attempt.is_some() {
            current.to_mut().joined_by = new_attempt;
        }
        if let Some(wanted) = changed {
            check(wanted)?;
            let value = MemberValue { subscription: wanted.clone(), ..member.value() };
            changes.push(Change::Group(Some(self.with_next_epoch())));
            changes.push(Change::Member(id.clone(), Some(value)));
        }
        if repeated {
            let outcome = outcome_of(&current, true);
            if *current != member.current {
                changes.push(Change::Current(id.clone(), Some(current.into_owned())));
            }
            return Ok((changes, outcome));
        }
        let report = beat.has.as_ref().map(|has| Report { has, heard: beat.heard });
        let next = self.next(id, &current, report);
        let outcome = outcome_of(&next, next.owned != current.owned || beat.has.is_some());
        if next != member.current {
            changes.push(Change::Current(id.clone(), Some(next)));
        }
        Ok((changes, outcome))
    }

    fn leave(&self, beat: &Heartbeat, now: Timestamp) -> Result<(Vec<Change>, HeartbeatOutcome), Refusal> {
        self.check_leave(beat)?;
        let outcome = HeartbeatOutcome { epoch: MemberEpoch::LEAVE, assignment: None };
        Ok((self.removal_changes(std::slice::from_ref(&beat.member), now), outcome))
    }

    /// Checks a request to leave. If the member has joined again with the same id, a request of the previous
    /// membership does not remove it.
    fn check_leave(&self, beat: &Heartbeat) -> Result<&Arc<Member>, Refusal> {
        let member = self.check_member(&beat.member, beat.instance.as_ref())?;
        let Current { epoch: now, previous_epoch: before, .. } = member.current;
        // The member may not know yet that its epoch has advanced.
        let is_former = |epoch: MemberEpoch| {
            epoch > MemberEpoch::JOIN && now != MemberEpoch::LEAVE_FOR_NOW && epoch != now && epoch != before
        };
        // A member that never received the response to its join has no epoch, but it has numbered its attempts.
        if let (Some(said), Some(joined_by)) = (beat.attempt, member.current.joined_by)
            && said.is_no_later_than(joined_by)
        {
            let message = "the member has joined again since it sent this request, so it stays in the group";
            return Err(Refusal::field(ErrorCode::FencedMemberEpoch, "join_attempt", message));
        }
        if let Some(epoch) = beat.leaving.filter(|epoch| is_former(*epoch)) {
            let message = format!(
                "the member is at epoch {now}, not {epoch}: it has joined again, so it stays in the group"
            );
            return Err(Refusal::field(ErrorCode::FencedMemberEpoch, "leaving_epoch", message));
        }
        Ok(member)
    }

    fn leave_for_now(&self, beat: &Heartbeat) -> Result<(Vec<Change>, HeartbeatOutcome), Refusal> {
        let member = self.check_leave(beat)?;
        if member.instance.is_none() {
            let message = "only a static member can come back; leave with -1";
            return Err(Refusal::field(ErrorCode::InvalidRequest, "member_epoch", message));
        }
        // The member has stopped reading. So revoked partitions count as given back, and its previous epochs
        // become invalid.
        let away = Current {
            epoch: MemberEpoch::LEAVE_FOR_NOW,
            previous_epoch: MemberEpoch::LEAVE_FOR_NOW,
            owned: self.owned_in_target(&beat.member, &member.current),
            revoking: BTreeMap::new(),
            waiting: false,
            ..member.current
        };
        let outcome = HeartbeatOutcome { epoch: MemberEpoch::LEAVE_FOR_NOW, assignment: None };
        let changed = away != member.current;
        Ok((changed.then(|| Change::Current(beat.member.clone(), Some(away))).into_iter().collect(), outcome))
    }

    /// The member that uses the instance id with which another process wants to join, unless this member is
    /// temporarily away.
    pub fn rival(&self, beat: &Heartbeat) -> Option<&MemberId> {
        let owner = self.instances.get(beat.instance.as_ref()?)?;
        let is_away = self.members.get(owner)?.current.epoch == MemberEpoch::LEAVE_FOR_NOW;
        (beat.epoch == MemberEpoch::JOIN && *owner != beat.member && !is_away).then_some(owner)
    }

    /// The changes that remove members who leave, or whose session or rebalance timeout has expired. Unknown
    /// members are ignored.
    pub fn removal_changes(&self, gone: &[MemberId], now: Timestamp) -> Vec<Change> {
        let gone: BTreeSet<&MemberId> = gone.iter().filter(|id| self.members.contains_key(*id)).collect();
        if gone.is_empty() {
            return Vec::new();
        }
        let empty_since = (gone.len() == self.members.len()).then_some(now);
        // The group's record comes first. If the log ends after it, the group only computes a new assignment,
        // which does no harm.
        let mut changes = vec![Change::Group(Some(GroupValue { empty_since, ..self.with_next_epoch() }))];
        for id in gone {
            changes.push(Change::Current(id.clone(), None));
            changes.push(Change::Target(id.clone(), None));
            changes.push(Change::Member(id.clone(), None));
        }
        changes
    }

    /// The next step of a member without a new heartbeat, if there is one. A member that is temporarily away
    /// gives back partitions that are not in its target any more.
    pub fn next_step(&self, id: &MemberId) -> Option<Change> {
        let current = &self.members.get(id)?.current;
        let next = if current.epoch == MemberEpoch::LEAVE_FOR_NOW {
            Current { owned: self.owned_in_target(id, current), ..current.clone() }
        } else {
            self.next(id, current, None)
        };
        (next != *current).then(|| Change::Current(id.clone(), Some(next)))
    }

    /// The partitions that a member has and that are in its target. It keeps these while it is temporarily
    /// away.
    fn owned_in_target(&self, id: &MemberId, current: &Current) -> BTreeMap<TopicIdPartition, MemberEpoch> {
        let target = self.target.get(id);
        let meant = |at: &TopicIdPartition| target.is_some_and(|target| target.contains(at));
        current.owned.iter().filter(|(at, _)| meant(at)).map(|(at, since)| (*at, *since)).collect()
    }

    /// Returns the member, and checks that the caller may act for it.
    pub(super) fn check_member(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<&Arc<Member>, Refusal> {
        if let Some(instance) = instance
            && self.instances.get(instance).is_some_and(|owner| owner != id)
        {
            let message = format!("another process uses the instance id {instance}");
            return Err(Refusal::field(ErrorCode::FencedInstance, "instance_id", message));
        }
        self.members.get(id).ok_or_else(|| {
            let message =
                format!("the group has no member {id}: its session expired, or it left; join again");
            Refusal::field(ErrorCode::UnknownMember, "member_id", message)
        })
    }

    pub(super) fn next(&self, id: &MemberId, current: &Current, report: Option<Report<'_>>) -> Current {
        if self.waits_for_target(current) {
            return current.clone();
        }
        let empty = Arc::default();
        self.step(id, None, current, report, self.target.get(id).unwrap_or(&empty))
    }

    /// Whether a member must wait for the next target. A member without an epoch has joined after the current
    /// target was computed. The current target may belong to its previous process.
    fn waits_for_target(&self, current: &Current) -> bool {
        current.epoch == MemberEpoch::JOIN && self.epoch != self.target_epoch
    }

    /// One step of a member. The member may take the partitions of its `former` process.
    fn step(
        &self,
        id: &MemberId,
        former: Option<&MemberId>,
        current: &Current,
        report: Option<Report<'_>>,
        target: &Partitions,
    ) -> Current {
        let other = |owner: &&MemberId| *owner != id && former != Some(*owner);
        let owned_by_another = |at: &TopicIdPartition| {
            !planted(Bug::MoveBeforeGivenBack) && self.owners.get(at).filter(other).is_some()
        };
        reconcile::step(current, report, target, self.target_epoch, owned_by_another)
    }
}

fn outcome_of(current: &Current, whole: bool) -> HeartbeatOutcome {
    // A member that joined before the first target was computed is still at epoch 0.
    let assignment = whole.then(|| current.owned.keys().copied().collect());
    HeartbeatOutcome { epoch: current.epoch, assignment }
}

impl MemberValue {
    fn of(beat: &Heartbeat, subscription: &Subscription) -> MemberValue {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        MemberValue {
            subscription: subscription.clone(),
            instance: beat.instance.clone(),
            client_id: Arc::clone(&beat.client_id),
            host: Arc::clone(&beat.host),
            session_timeout_ms: millis(beat.session_timeout),
            rebalance_timeout_ms: millis(beat.rebalance_timeout),
            classic_protocols: Vec::new(),
        }
    }
}

fn check(subscription: &Subscription) -> Result<(), Refusal> {
    let wrong = |field: &str, message: String| Err(Refusal::field(ErrorCode::InvalidRequest, field, message));
    if subscription.topics.is_empty() && subscription.pattern.is_none() {
        return wrong("subscription.topics", "name at least one topic, or a pattern".to_owned());
    }
    if subscription.topics.len() > MAX_TOPICS {
        return wrong("subscription.topics", format!("a member names at most {MAX_TOPICS} topics"));
    }
    let bytes: usize = subscription.topics.iter().map(|topic| topic.as_str().len()).sum();
    if bytes > MAX_SUBSCRIPTION_BYTES {
        let message =
            format!("the names of a member's topics have at most {MAX_SUBSCRIPTION_BYTES} bytes together");
        return wrong("subscription.topics", message);
    }
    if subscription.pattern.as_ref().is_some_and(|pattern| pattern.len() > MAX_PATTERN) {
        return wrong("subscription.pattern", format!("a pattern has at most {MAX_PATTERN} bytes"));
    }
    if let Some(Err(error)) =
        subscription.assignor.as_deref().map(str::parse::<thalweg_types::group::Assignor>)
    {
        return wrong("subscription.assignor", error.to_string());
    }
    Ok(())
}
