//! Rounds: members join, the group chooses a protocol and a leader, and all learn the new generation.

use super::{
    CallNumber, ClassicGroup, ClassicMember, ClassicRefusal, ClassicResponse, Effects, Limits, Live, Phase,
    protocol_bytes,
};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::{InstanceId, MemberId};

/// The request of a member to take part in the next round.
#[derive(Debug, Clone)]
pub struct ClassicJoinRequest {
    /// The member's id; empty if it has none yet.
    pub member_id: String,
    /// The id that a member without one gets.
    pub new_member_id: MemberId,
    /// Whether a new member first gets its id, and joins again with it. Then a client that gives up and tries
    /// again leaves no member behind.
    pub confirms_member_id: bool,
    /// Whether the member understands [`Joined::skip_assignment`].
    pub can_skip_assignment: bool,
    /// The kind of the member, such as `consumer`.
    pub protocol_type: Arc<str>,
    /// The member's protocols with their metadata, the preferred one first.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// The member. Its metadata and assignment are ignored.
    pub member: ClassicMember,
}

/// The response to a join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    /// The number of the generation.
    pub generation: i32,
    /// The member's id.
    pub member_id: MemberId,
    /// The member that computes the assignments.
    pub leader: MemberId,
    /// Whether the leader must not compute them, because it only takes the place of its former process.
    pub skip_assignment: bool,
    /// For the leader: all members.
    pub members: Vec<JoinedMember>,
}

/// A member, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    /// Its id.
    pub id: MemberId,
    /// The instance id of a static member.
    pub instance: Option<InstanceId>,
    /// What it has sent for the chosen protocol.
    pub metadata: Bytes,
}

impl ClassicGroup {
    /// Handles a join. The response comes when the round is complete, or at once if no round is needed.
    pub fn join(
        &mut self,
        call: CallNumber,
        mut join: ClassicJoinRequest,
        limits: &Limits,
        now: Duration,
        effects: &mut Effects,
    ) {
        if self.size() == 0 {
            // An empty group gets no ticks, so this time may be long past.
            self.wake_at = None;
        }
        let mut names = BTreeSet::new();
        join.protocols.retain(|(name, _)| names.insert(Arc::clone(name)));
        let (id, former) = match self.admit(&join, limits, now) {
            Ok(admitted) => admitted,
            Err(refusal) => return effects.responses.push((call, Err(refusal))),
        };
        let replaces = former.as_ref().is_some_and(|former| *former != id);
        let refusal =
            if replaces { ClassicRefusal::FencedInstance } else { ClassicRefusal::RebalanceInProgress };
        let before = former.as_ref().and_then(|former| self.remove(former, refusal, effects));
        let leads = former.is_some() && self.leader == former;
        let is_same = before.as_ref().is_some_and(|before| before.protocols == join.protocols);
        let ClassicMember { assignment, instance, .. } =
            before.map(|before| before.member).unwrap_or_default();
        // A static member stays one, also if it does not repeat its instance id.
        let instance = instance.or(join.member.instance);
        let member = ClassicMember { metadata: Bytes::new(), assignment, instance, ..join.member };
        let expires_at = now.saturating_add(member.session_timeout());
        self.protocol_type = join.protocol_type;
        self.insert(id.clone(), Live { member, protocols: join.protocols, expires_at, waiting: None });
        if leads {
            self.leader = Some(id.clone());
        }
        let needs_round = match self.phase {
            Phase::Empty | Phase::Joining { .. } => true,
            // The leader may be assigning to the former id.
            Phase::Syncing { .. } => replaces || !is_same,
            Phase::Stable if replaces => {
                self.choose_protocol() != self.protocol || self.current().bytes() > limits.max_stored_bytes
            }
            // A leader joins when it has noticed a change of the topics.
            Phase::Stable => leads || !is_same,
        };
        if needs_round {
            self.begin_round(limits, now, effects);
            self.hold(&id, call, effects);
            self.wait_for_more(former.is_none(), limits, now);
            return self.complete_round_if_due(now, effects);
        }
        let mut joined = self.joined(&id);
        if let Some(former) = former.filter(|_| replaces) {
            effects.store = Some(Some(Arc::new(self.current())));
            joined.skip_assignment = leads && join.can_skip_assignment;
            if leads && !join.can_skip_assignment {
                // An older client assigns whenever it is named as the leader.
                (joined.leader, joined.members) = (former, Vec::new());
            }
        }
        effects.responses.push((call, Ok(ClassicResponse::Joined(joined))));
    }

    /// Decides whether a member may join. Returns its id, and the id under which it is in the group so far.
    fn admit(
        &mut self,
        join: &ClassicJoinRequest,
        limits: &Limits,
        now: Duration,
    ) -> Result<(MemberId, Option<MemberId>), ClassicRefusal> {
        let instance = join.member.instance.as_ref();
        let (id, former) = if join.member_id.is_empty() {
            // A broker repeats a join with the same new id if it gets no response.
            let repeated = self.members.contains_key(&join.new_member_id).then_some(&join.new_member_id);
            (
                join.new_member_id.clone(),
                instance.and_then(|instance| self.instances.get(instance)).or(repeated).cloned(),
            )
        } else if let Some((id, _)) =
            self.offered.get_key_value(join.member_id.as_str()).filter(|_| instance.is_none())
        {
            (id.clone(), None)
        } else {
            let id = self.find(&join.member_id, instance)?;
            (id.clone(), Some(id))
        };
        let before = former.as_ref().and_then(|former| self.members.get(former));
        let others = self.members.len() - usize::from(before.is_some());
        let own =
            BTreeSet::from_iter(before.iter().flat_map(|before| &before.protocols).map(|(name, _)| name));
        let is_common = |name: &Arc<str>| {
            self.support.get(name).copied().unwrap_or(0) == others + usize::from(own.contains(name))
        };
        let has_common = join.protocols.iter().any(|(name, _)| is_common(name));
        if join.protocol_type.is_empty()
            || !has_common
            || (others > 0 && join.protocol_type != self.protocol_type)
        {
            return Err(ClassicRefusal::InconsistentProtocol);
        }
        let is_new = former.is_none() && !self.offered.contains_key(&id);
        let grows = protocol_bytes(&join.protocols)
            .saturating_sub(before.map_or(0, |before| protocol_bytes(&before.protocols)));
        if (is_new && self.size() >= limits.max_members)
            || (grows > 0 && self.bytes + grows > limits.max_bytes)
        {
            return Err(ClassicRefusal::GroupFull);
        }
        if join.member_id.is_empty() && former.is_none() && instance.is_none() && join.confirms_member_id {
            let until = now.saturating_add(join.member.session_timeout());
            self.offered.insert(id, until);
            self.wake_by(until);
            return Err(ClassicRefusal::MemberIdRequired);
        }
        self.offered.remove(&id);
        Ok((id, former))
    }

    /// Begins a round, unless one is going on. The members learn of it with their next heartbeat.
    pub fn begin_round(&mut self, limits: &Limits, now: Duration, effects: &mut Effects) {
        if matches!(self.phase, Phase::Joining { .. }) {
            return;
        }
        self.refuse_waiting(ClassicRefusal::RebalanceInProgress, now, effects);
        let until = self.end_of_phase(now);
        let not_before =
            (self.phase == Phase::Empty).then(|| now.saturating_add(limits.initial_delay).min(until));
        self.phase = Phase::Joining { not_before, until };
        self.wake_by(not_before.unwrap_or(until));
    }

    /// In a group's first round, each new member makes the round wait for another one. So members that start
    /// together need one round.
    fn wait_for_more(&mut self, is_new: bool, limits: &Limits, now: Duration) {
        if let (true, Phase::Joining { not_before: Some(at), until }) = (is_new, &mut self.phase) {
            *at = now.saturating_add(limits.initial_delay).min(*until);
            let at = *at;
            self.wake_by(at);
        }
    }

    /// When a phase ends that begins now: the slowest member must have had its time.
    fn end_of_phase(&self, now: Duration) -> Duration {
        let longest = self.members.values().map(|live| live.member.rebalance_timeout_ms).max();
        now.saturating_add(Duration::from_millis(longest.unwrap_or(0).into()))
    }

    /// Completes the round if all members have joined, or if its time is over.
    pub(super) fn complete_round_if_due(&mut self, now: Duration, effects: &mut Effects) {
        let Phase::Joining { not_before, until } = self.phase else { return };
        let are_all_there = self.waiting == self.size() && not_before.is_none_or(|at| at <= now);
        if !are_all_there && now < until && !self.members.is_empty() {
            return;
        }
        // A static member keeps its place until its session ends.
        self.expire(|live| live.waiting.is_none() && live.member.instance.is_none(), effects);
        if self.members.is_empty() {
            let (offered, wake_at) = (std::mem::take(&mut self.offered), self.wake_at);
            *self = ClassicGroup { offered, wake_at, generation: self.generation, ..ClassicGroup::default() };
            effects.store = Some(None);
            return;
        }
        let joined = self.waiting_members();
        let until = self.end_of_phase(now.saturating_add(Duration::from_millis(1)));
        self.wake_by(until);
        if joined.is_empty() {
            self.phase = Phase::Joining { not_before: None, until };
            return;
        }
        self.leader =
            self.leader.take().filter(|leader| joined.contains(leader)).or_else(|| joined.first().cloned());
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        self.phase = Phase::Syncing { until };
        self.clear_assignments();
        effects.rounds += 1;
        for id in joined {
            self.respond(&id, Ok(ClassicResponse::Joined(self.joined(&id))), now, effects);
        }
    }

    /// Of the protocols that all members have, the one that most prefer.
    fn choose_protocol(&self) -> Arc<str> {
        let is_common = |name: &&Arc<str>| self.support.get(*name) == Some(&self.members.len());
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for preferred in self
            .members
            .values()
            .filter_map(|live| live.protocols.iter().map(|(name, _)| name).find(is_common))
        {
            *votes.entry(preferred).or_default() += 1;
        }
        // The present protocol wins a tie.
        let chosen = votes.into_iter().max_by_key(|(name, votes)| (*votes, **name == self.protocol));
        chosen.map(|(name, _)| Arc::clone(name)).unwrap_or_default()
    }

    /// What a member is told about the current generation.
    fn joined(&self, id: &MemberId) -> Joined {
        let leader = self.leader.clone().unwrap_or_else(|| id.clone());
        let all = self.members.iter().map(|(id, live)| JoinedMember {
            id: id.clone(),
            instance: live.member.instance.clone(),
            metadata: self.metadata_of(live),
        });
        let members = if leader == *id { all.collect() } else { Vec::new() };
        Joined { generation: self.generation, member_id: id.clone(), leader, skip_assignment: false, members }
    }

    /// What a member has sent for the chosen protocol.
    pub(super) fn metadata_of(&self, live: &Live) -> Bytes {
        live.protocols
            .iter()
            .find(|(name, _)| *name == self.protocol)
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }
}
