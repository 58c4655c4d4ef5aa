//! Groups with Kafka's classic protocol, as a pure state machine (design/groups.md). The members compute the
//! assignment themselves, and the coordinator does not need to understand it.
//!
//! ```text
//!   Empty ─ join ─► Joining ─ all have joined, or time is over ─► Syncing ─ the leader's sync ─► Stable
//!                      ▲──────── a member comes, goes or changes ────┴───────────────────────────┘
//! ```
//! Only a complete [`Generation`] is stored. A coordinator that takes over during a round starts from the last
//! one, and the members join again. No member gets an assignment before it is stored.

mod consumer;
mod join;
mod mixed;
mod stored;
#[cfg(test)]
mod tests;

pub use consumer::{ConsumerAssignment, ConsumerSubscription, NamedPartitions};
pub use join::{ClassicJoinRequest, Joined, JoinedMember};
pub use mixed::existing;
pub use stored::{ClassicMember, Generation};

use super::GroupState;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::access::Reader;
use thalweg_types::group::{InstanceId, MemberId};

/// Names a request whose response may come later. The caller chooses the numbers.
pub type CallNumber = u64;

/// Why a request of a member is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClassicRefusal {
    /// The member is not in the group.
    UnknownMember,
    /// The member has missed a round.
    IllegalGeneration,
    /// A new round has begun, and the member must join again.
    RebalanceInProgress,
    /// Another process has taken over the instance id.
    FencedInstance,
    /// The member has no protocol that all others have.
    InconsistentProtocol,
    /// The member must join again with its new id.
    MemberIdRequired,
    /// The group has no room for the member.
    GroupFull,
    /// The assignments are too large to be stored.
    TooLarge,
}

/// The response to a join or a sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClassicResponse {
    /// The round is complete.
    Joined(Joined),
    /// The member's assignment.
    Assigned(Bytes),
}

/// What the caller must do after a step. It stores first, and responds when that is durable.
#[derive(Debug, Default)]
pub struct Effects {
    /// The generation to store. `Some(None)`: the group has no members any more.
    pub store: Option<Option<Arc<Generation>>>,
    /// The responses to send.
    pub responses: Vec<(CallNumber, Result<ClassicResponse, ClassicRefusal>)>,
    /// How many rounds were completed.
    pub rounds: u64,
    /// The members that were removed because they were silent for too long.
    pub expired: Vec<MemberId>,
}

/// The limits of a group.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The most members, with those that have only got their id.
    pub max_members: usize,
    /// The most bytes of all members' protocols and assignments.
    pub max_bytes: usize,
    /// The most bytes of a stored generation.
    pub max_stored_bytes: usize,
    /// How long the first round waits for a further member.
    pub initial_delay: Duration,
}

/// Who sends a request.
#[derive(Debug, Clone, Copy)]
pub struct Sender<'a> {
    /// The member's id.
    pub member: &'a str,
    /// The instance id of a static member.
    pub instance: Option<&'a InstanceId>,
    /// The generation that the member knows.
    pub generation: i32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Empty,
    /// Members join until all are there, but from `not_before` to `until`.
    Joining {
        not_before: Option<Duration>,
        until: Duration,
    },
    /// The members wait for the leader's assignments, at most until then.
    Syncing {
        until: Duration,
    },
    Stable,
}

/// A member with the state that only this coordinator has.
#[derive(Debug)]
struct Live {
    member: ClassicMember,
    /// The member's protocols with their metadata, the preferred one first.
    protocols: Vec<(Arc<str>, Bytes)>,
    /// When its session ends, unless it waits for a response.
    expires_at: Duration,
    /// Its join or its sync, whichever the phase collects.
    waiting: Option<CallNumber>,
}

impl Live {
    /// About the bytes that the member takes in memory.
    fn bytes(&self) -> usize {
        protocol_bytes(&self.protocols) + self.member.assignment.len()
    }
}

fn protocol_bytes(protocols: &[(Arc<str>, Bytes)]) -> usize {
    protocols.iter().map(|one| size_of_val(one) + one.0.len() + one.1.len()).sum()
}

/// A group with the classic protocol. Times are counted from any start that does not change.
#[derive(Debug, Default)]
pub struct ClassicGroup {
    phase: Phase,
    generation: i32,
    protocol_type: Arc<str>,
    protocol: Arc<str>,
    leader: Option<MemberId>,
    members: BTreeMap<MemberId, Live>,
    instances: BTreeMap<InstanceId, MemberId>,
    /// Ids that were given out, and until when a member can join with each.
    offered: BTreeMap<MemberId, Duration>,
    /// How many members have each protocol.
    support: BTreeMap<Arc<str>, usize>,
    /// How many members wait for a response.
    waiting: usize,
    bytes: usize,
    /// Nothing expires before this time. A heartbeat does not move it, so it costs the same in any group.
    wake_at: Option<Duration>,
}

impl ClassicGroup {
    /// The number of members.
    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// The number of members and of ids that were given out. The group has no state if it is 0.
    pub fn size(&self) -> usize {
        self.members.len() + self.offered.len()
    }

    /// About the bytes of the members' protocols and assignments.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The kind of the members, such as `consumer` or `connect`. Empty if there are none.
    pub fn protocol_type(&self) -> &str {
        &self.protocol_type
    }

    /// The protocol of the last round. For consumers it is the assignor.
    pub fn protocol(&self) -> &str {
        &self.protocol
    }

    /// The state, in the terms of Thalweg's own groups.
    pub fn state(&self) -> GroupState {
        match self.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Joining { .. } => GroupState::Assigning,
            Phase::Syncing { .. } => GroupState::Reconciling,
            Phase::Stable => GroupState::Stable,
        }
    }

    /// When [`tick`](Self::tick) must be called.
    pub fn next_wake(&self) -> Option<Duration> {
        self.wake_at
    }

    /// Handles a sync. The leader's has the assignments, by member id. `protocol` has the type and the name
    /// that the member expects; an empty text is not compared.
    #[expect(
        clippy::too_many_arguments,
        reason = "a step has its request, the limits, the time and the effects"
    )]
    pub fn sync(
        &mut self,
        call: CallNumber,
        sender: Sender<'_>,
        protocol: (&str, &str),
        assignments: Vec<(String, Bytes)>,
        limits: &Limits,
        now: Duration,
        effects: &mut Effects,
    ) {
        let fits = |expected: &str, actual: &str| expected.is_empty() || expected == actual;
        let checked = self.check(sender).and_then(|id| match self.phase {
            Phase::Empty | Phase::Joining { .. } => Err(ClassicRefusal::RebalanceInProgress),
            _ if fits(protocol.0, &self.protocol_type) && fits(protocol.1, &self.protocol) => Ok(id),
            _ => Err(ClassicRefusal::InconsistentProtocol),
        });
        let id = match checked {
            Ok(id) => id,
            Err(refusal) => return effects.responses.push((call, Err(refusal))),
        };
        self.hold(&id, call, effects);
        if self.phase == Phase::Stable {
            self.respond_with_assignment(&id, now, effects);
        } else if self.leader.as_ref() == Some(&id) {
            self.assign(assignments, limits, now, effects);
        }
    }

    fn assign(
        &mut self,
        assignments: Vec<(String, Bytes)>,
        limits: &Limits,
        now: Duration,
        effects: &mut Effects,
    ) {
        for (id, assignment) in assignments {
            if let Some(live) = self.members.get_mut(id.as_str()) {
                self.bytes = self.bytes - live.member.assignment.len() + assignment.len();
                // A copy, because the bytes may be a small part of a large buffer.
                live.member.assignment = Bytes::copy_from_slice(&assignment);
            }
        }
        let generation = self.current();
        if self.bytes > limits.max_bytes || generation.bytes() > limits.max_stored_bytes {
            self.clear_assignments();
            self.refuse_waiting(ClassicRefusal::TooLarge, now, effects);
            return self.begin_round(limits, now, effects);
        }
        self.phase = Phase::Stable;
        effects.store = Some(Some(Arc::new(generation)));
        for id in self.waiting_members() {
            self.respond_with_assignment(&id, now, effects);
        }
    }

    fn clear_assignments(&mut self) {
        for live in self.members.values_mut() {
            self.bytes -= std::mem::take(&mut live.member.assignment).len();
        }
    }

    fn respond_with_assignment(&mut self, id: &MemberId, now: Duration, effects: &mut Effects) {
        let assignment = self.members.get(id).map(|live| live.member.assignment.clone());
        self.respond(id, Ok(ClassicResponse::Assigned(assignment.unwrap_or_default())), now, effects);
    }

    /// Handles a heartbeat. It tells the member if a round has begun.
    pub fn heartbeat(&mut self, sender: Sender<'_>, now: Duration) -> Result<(), ClassicRefusal> {
        let id = self.check(sender)?;
        self.renew_session(&id, now);
        match self.phase {
            Phase::Joining { .. } => Err(ClassicRefusal::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Checks whether a member may commit offsets. It may until the next round is complete, so that it can
    /// commit before it joins again. A commit keeps the member alive, like a heartbeat.
    pub fn check_commit(&mut self, sender: Sender<'_>, now: Duration) -> Result<(), ClassicRefusal> {
        let id = self.check(sender)?;
        if let Phase::Syncing { .. } = self.phase {
            return Err(ClassicRefusal::RebalanceInProgress);
        }
        self.renew_session(&id, now);
        Ok(())
    }

    /// Whether the caller may act as the member with this id, and as the one with this instance id.
    pub fn may_act_as(&self, caller: &Reader, member: &str, instance: Option<&InstanceId>) -> bool {
        let by_instance = instance.and_then(|instance| self.instances.get(instance)).map(MemberId::as_str);
        let mut named = by_instance.into_iter().chain([member]).filter_map(|id| self.members.get(id));
        named.all(|live| caller.may_act_for(live.member.reader.as_ref()))
    }

    /// Removes a member. An administrator names a static member by its instance id alone.
    pub fn leave(
        &mut self,
        sender: Sender<'_>,
        limits: &Limits,
        now: Duration,
        effects: &mut Effects,
    ) -> Result<(), ClassicRefusal> {
        if self.offered.remove(sender.member).is_none() {
            let by_instance = sender.instance.and_then(|instance| self.instances.get(instance));
            let id = match by_instance.filter(|_| sender.member.is_empty()) {
                Some(id) => id.clone(),
                None => self.find(sender.member, sender.instance)?,
            };
            self.remove(&id, ClassicRefusal::UnknownMember, effects);
            self.begin_round(limits, now, effects);
        }
        self.complete_round_if_due(now, effects);
        Ok(())
    }

    /// Removes the members whose time is over, and completes a round whose time is over.
    pub fn tick(&mut self, limits: &Limits, now: Duration, effects: &mut Effects) {
        self.offered.retain(|_, until| *until > now);
        let is_sync_over = matches!(self.phase, Phase::Syncing { until } if until <= now);
        let is_over = |live: &Live| live.waiting.is_none() && (is_sync_over || live.expires_at <= now);
        if self.expire(is_over, effects) {
            self.begin_round(limits, now, effects);
        }
        self.complete_round_if_due(now, effects);
        let sessions =
            self.members.values().filter(|live| live.waiting.is_none()).map(|live| live.expires_at);
        let phase = match self.phase {
            Phase::Joining { not_before, until } => Some(not_before.filter(|at| *at > now).unwrap_or(until)),
            Phase::Syncing { until } => Some(until),
            Phase::Empty | Phase::Stable => None,
        };
        self.wake_at = sessions.chain(self.offered.values().copied()).chain(phase).min();
    }

    /// Extends all times by the time for which the caller stood still.
    pub fn postpone(&mut self, by: Duration) {
        let sessions = self.members.values_mut().map(|live| &mut live.expires_at);
        let phase = match &mut self.phase {
            Phase::Joining { until, .. } | Phase::Syncing { until } => Some(until),
            Phase::Empty | Phase::Stable => None,
        };
        sessions.chain(self.offered.values_mut()).chain(phase).for_each(|at| *at = at.saturating_add(by));
    }

    /// Removes the members that `is_over` selects. Returns whether there were any.
    fn expire(&mut self, is_over: impl Fn(&Live) -> bool, effects: &mut Effects) -> bool {
        let over =
            Vec::from_iter(self.members.iter().filter(|(_, live)| is_over(live)).map(|(id, _)| id.clone()));
        for id in &over {
            self.remove(id, ClassicRefusal::UnknownMember, effects);
        }
        effects.expired.extend_from_slice(&over);
        !over.is_empty()
    }

    /// Finds a member. A static member must be the process that has its instance id now.
    fn find(&self, member: &str, instance: Option<&InstanceId>) -> Result<MemberId, ClassicRefusal> {
        if let Some(instance) = instance {
            let id = self.instances.get(instance).ok_or(ClassicRefusal::UnknownMember)?;
            return if id.as_str() == member { Ok(id.clone()) } else { Err(ClassicRefusal::FencedInstance) };
        }
        self.members.get_key_value(member).map(|(id, _)| id.clone()).ok_or(ClassicRefusal::UnknownMember)
    }

    /// Finds a member that knows the current generation.
    fn check(&self, sender: Sender<'_>) -> Result<MemberId, ClassicRefusal> {
        let id = self.find(sender.member, sender.instance)?;
        if sender.generation == self.generation { Ok(id) } else { Err(ClassicRefusal::IllegalGeneration) }
    }

    fn insert(&mut self, id: MemberId, live: Live) {
        for (name, _) in &live.protocols {
            *self.support.entry(Arc::clone(name)).or_default() += 1;
        }
        self.instances.extend(live.member.instance.clone().map(|instance| (instance, id.clone())));
        self.bytes += live.bytes();
        self.wake_by(live.expires_at);
        self.members.insert(id, live);
    }

    /// Removes a member. If it waits for a response, it gets `refusal`.
    fn remove(&mut self, id: &MemberId, refusal: ClassicRefusal, effects: &mut Effects) -> Option<Live> {
        let live = self.members.remove(id)?;
        for (name, _) in &live.protocols {
            match self.support.get_mut(name) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.support.remove(name)),
            }
        }
        if let Some(instance) = &live.member.instance {
            self.instances.remove(instance);
        }
        if let Some(call) = live.waiting {
            self.waiting -= 1;
            effects.responses.push((call, Err(refusal)));
        }
        self.bytes -= live.bytes();
        Some(live)
    }

    /// Keeps a member's request until it can get its response. The member has given up on an earlier one.
    fn hold(&mut self, id: &MemberId, call: CallNumber, effects: &mut Effects) {
        let Some(live) = self.members.get_mut(id) else { return };
        match live.waiting.replace(call) {
            Some(earlier) => effects.responses.push((earlier, Err(ClassicRefusal::RebalanceInProgress))),
            None => self.waiting += 1,
        }
    }

    /// Responds to the request for which a member waits. Its session counts from now.
    fn respond(
        &mut self,
        id: &MemberId,
        response: Result<ClassicResponse, ClassicRefusal>,
        now: Duration,
        effects: &mut Effects,
    ) {
        if let Some(call) = self.members.get_mut(id).and_then(|live| live.waiting.take()) {
            self.waiting -= 1;
            effects.responses.push((call, response));
            self.renew_session(id, now);
        }
    }

    fn refuse_waiting(&mut self, refusal: ClassicRefusal, now: Duration, effects: &mut Effects) {
        for id in self.waiting_members() {
            self.respond(&id, Err(refusal), now, effects);
        }
    }

    fn waiting_members(&self) -> Vec<MemberId> {
        self.members.iter().filter(|(_, live)| live.waiting.is_some()).map(|(id, _)| id.clone()).collect()
    }

    fn renew_session(&mut self, id: &MemberId, now: Duration) {
        if let Some(live) = self.members.get_mut(id) {
            live.expires_at = now.saturating_add(live.member.session_timeout());
            let expires_at = live.expires_at;
            self.wake_by(expires_at);
        }
    }

    fn wake_by(&mut self, at: Duration) {
        self.wake_at = Some(self.wake_at.map_or(at, |planned| planned.min(at)));
    }
}
