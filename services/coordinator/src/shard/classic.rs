//! Serves groups with Kafka's classic protocol. They have the same offsets as other groups.

use super::timers::Timer;
use super::{CallId, ClientOfCall, ImageTopics, Now, Output, Shard, wire};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_group_rules::Committer;
use thalweg_group_rules::classic::{
    ClassicGroup, ClassicJoinRequest, ClassicMember, ClassicRefusal, ClassicResponse, ConsumerAssignment,
    Effects, Limits, Sender,
};
use thalweg_proto::internal::v1::classic_call::Step;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{self as internal, ClassicRefusal as Refused, ClassicReply};
use thalweg_proto::v1;
use thalweg_runtime::server::LogLimit;
use thalweg_types::access::{OWNED_BY_OTHER, Reader};
use thalweg_types::group::{CONSUMER_PROTOCOL_TYPE, GroupId, InstanceId, MemberId};
use thalweg_types::{ErrorCode, Refusal, TopicName};

/// The most bytes of the protocols and assignments of one group.
const MAX_GROUP_BYTES: usize = 8 << 20;
/// The most bytes of the protocols and assignments of all groups of a shard.
pub(super) const MAX_SHARD_BYTES: usize = 64 << 20;
/// The longest name of a protocol or of its type, in bytes.
const MAX_NAME_BYTES: usize = 249;

static FILTER_WARNINGS: LogLimit = LogLimit::new();

impl Shard {
    /// Handles a step of a member.
    pub(super) fn classic(
        &mut self,
        call: CallId,
        request: internal::ClassicCall,
        client: ClientOfCall,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        if let Err(refusal) = self.classic_step(call, request, client, topics, now, out) {
            out.replies.push((call, Err(refusal)));
        }
    }

    fn classic_step(
        &mut self,
        call: CallId,
        request: internal::ClassicCall,
        client: ClientOfCall,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> Result<(), Refusal> {
        let (id, instance) = (wire::group_id(&request.group_id)?, wire::instance_id(&request.instance_id)?);
        let sender = Sender {
            member: &request.member_id,
            instance: instance.as_ref(),
            generation: request.generation,
        };
        let step = request.step.ok_or_else(|| wire::invalid("step", "it is missing"))?;
        let is_own = |caller| self.check_owner(&id, caller, sender.member, sender.instance).is_ok();
        let has_other_owner = !client.reader.as_ref().is_none_or(is_own);
        let is_mixed = !self.group(&id).members.is_empty();
        let refusal = match step {
            // A client that has no member id cannot recover from an unknown one.
            Step::Join(_) if sender.member.is_empty() && has_other_owner => Refused::FencedInstance,
            _ if has_other_owner => Refused::UnknownMember,
            Step::Join(join) => match self.refuse_join(&id, &join) {
                Some(refusal) => refusal,
                None => {
                    let join = parse_join(join, &request.member_id, instance.clone(), client)?;
                    if is_mixed {
                        let joined = self.join_mixed(&id, join, topics, now, out);
                        self.respond_to_classic(&id, call, joined, out);
                        return Ok(());
                    }
                    self.with_classic(&id, topics, now, out, |group, limits, effects| {
                        group.join(call.0, join, limits, now.mono, effects)
                    });
                    return Ok(());
                }
            },
            step if is_mixed => {
                let outcome = self.step_in_mixed(&id, sender, step, topics, now, out);
                self.respond_to_classic(&id, call, outcome, out);
                return Ok(());
            }
            Step::Sync(sync) => {
                let assignments = sync.assignments.into_iter().map(|one| (one.name, one.data)).collect();
                self.with_classic(&id, topics, now, out, |group, limits, effects| {
                    group.sync(
                        call.0,
                        sender,
                        (&sync.protocol_type, &sync.protocol),
                        assignments,
                        limits,
                        now.mono,
                        effects,
                    );
                });
                return Ok(());
            }
            Step::Heartbeat(_) => {
                let outcome =
                    self.with_classic(&id, topics, now, out, |group, _, _| group.heartbeat(sender, now.mono));
                outcome.map_or_else(refused, |()| Refused::Unspecified)
            }
            Step::Leave(_) => {
                let outcome = self.with_classic(&id, topics, now, out, |group, limits, effects| {
                    group.leave(sender, limits, now.mono, effects)
                });
                outcome.map_or_else(refused, |()| Refused::Unspecified)
            }
        };
        self.respond(
            &id,
            call,
            Ok(Reply::Classic(ClassicReply {
                refusal: refusal.into(),
                has_other_owner,
                ..Default::default()
            })),
            out,
        );
        Ok(())
    }

    fn respond_to_classic(
        &mut self,
        id: &GroupId,
        call: CallId,
        outcome: Result<ClassicReply, ClassicRefusal>,
        out: &mut Output,
    ) {
        let reply =
            outcome.unwrap_or_else(|why| ClassicReply { refusal: refused(why).into(), ..Default::default() });
        self.respond(id, call, Ok(Reply::Classic(reply)), out);
    }

    /// Checks that no member with this id or instance id belongs to another principal than the caller.
    ///
    /// Errors: `UNKNOWN_MEMBER`.
    pub(super) fn check_owner(
        &self,
        id: &GroupId,
        caller: &Reader,
        member: &str,
        instance: Option<&InstanceId>,
    ) -> Result<(), Refusal> {
        if self.classic_members(id).is_some_and(|classic| !classic.may_act_as(caller, member, instance)) {
            return Err(Refusal::field(ErrorCode::UnknownMember, "member_id", OWNED_BY_OTHER));
        }
        let group = self.group(id);
        let by_instance = instance.and_then(|instance| group.instances.get(instance)).map(MemberId::as_str);
        by_instance.into_iter().chain([member]).try_for_each(|member| group.check_owner(member, caller))
    }

    /// Why the shard refuses a join before the group sees it.
    fn refuse_join(&self, id: &GroupId, join: &internal::ClassicJoin) -> Option<Refused> {
        let mut names = join.protocols.iter().map(|protocol| &protocol.name).chain([&join.protocol_type]);
        if !self.config.session_timeouts.contains(&Duration::from_millis(join.session_timeout_ms.into())) {
            Some(Refused::InvalidSessionTimeout)
        } else if names.any(|name| name.len() > MAX_NAME_BYTES) {
            Some(Refused::InconsistentProtocol)
        } else if let Err(refusal) = self.check_unfiltered(id) {
            // The response has no field for the reason.
            if FILTER_WARNINGS.is_due() {
                tracing::warn!(group = %id, reason = %refusal.message, "a Kafka consumer may not join its group");
            }
            Some(Refused::InconsistentProtocol)
        } else {
            self.room_for_group(id).err().map(|_| Refused::GroupFull)
        }
    }

    /// Takes a step of a classic group. Stores its result, responds, and sets the group's timer.
    pub(super) fn with_classic<T>(
        &mut self,
        id: &GroupId,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
        step: impl FnOnce(&mut ClassicGroup, &Limits, &mut Effects) -> T,
    ) -> T {
        let max_stored_bytes = self.most_bytes(topics);
        let entry = self.groups.entry(id.clone()).or_default();
        let (size, bytes) = (entry.classic.size(), entry.classic.bytes());
        let limits = Limits {
            max_members: self
                .config
                .max_group_size
                .min(size + self.config.max_members.saturating_sub(self.members)),
            max_bytes: MAX_GROUP_BYTES.min(bytes + MAX_SHARD_BYTES.saturating_sub(self.classic_bytes)),
            max_stored_bytes,
            initial_delay: self.config.initial_rebalance_delay,
        };
        let mut effects = Effects::default();
        let result = step(&mut entry.classic, &limits, &mut effects);
        self.members = self.members + entry.classic.size() - size;
        self.classic_bytes = self.classic_bytes + entry.classic.bytes() - bytes;
        out.counts.rebalances += effects.rounds;
        out.counts.expired_members += effects.expired.len() as u64;
        for member in &effects.expired {
            tracing::info!(group = %id, %member, "a member was silent for too long and was removed");
        }
        if effects.responses.iter().any(|(_, response)| *response == Err(ClassicRefusal::TooLarge)) {
            tracing::error!(group = %id, max_stored_bytes, "the assignments of a group are too large to be stored");
        }
        let replies = Vec::from_iter(
            effects
                .responses
                .into_iter()
                .map(|(call, response)| (CallId(call), reply(&entry.classic, response))),
        );
        let changes = effects.store.map(|generation| entry.group.store_generation(generation, now.wall));
        self.arm_classic(id);
        self.apply(id, changes.unwrap_or_default(), topics, now, out);
        if self.groups.get(id).is_some_and(|entry| entry.is_empty()) {
            self.groups.remove(id);
        }
        for (call, reply) in replies {
            self.respond(id, call, Ok(Reply::Classic(reply)), out);
        }
        result
    }

    /// Loads a group's classic members from its stored generation.
    pub(super) fn start_classic(&mut self, id: &GroupId, now: Now) {
        let Some(entry) = self.groups.get_mut(id) else { return };
        let Some(stored) = &entry.group.classic else { return };
        entry.classic = ClassicGroup::load(stored, now.mono);
        self.members += entry.classic.size();
        self.classic_bytes += entry.classic.bytes();
        self.arm_classic(id);
    }

    fn arm_classic(&mut self, id: &GroupId) {
        let Some(entry) = self.groups.get_mut(id) else { return };
        let at = entry.classic.next_wake().filter(|_| entry.classic.size() > 0);
        self.timers.set(Timer::Classic(id.clone()), std::mem::replace(&mut entry.classic_at, at), at);
    }

    /// The classic members of a group, if it has any.
    pub(super) fn classic_members(&self, id: &GroupId) -> Option<&ClassicGroup> {
        self.groups.get(id).map(|entry| &entry.classic).filter(|classic| classic.member_count() > 0)
    }

    /// Refuses what needs a group without classic members.
    ///
    /// Errors: `GROUP_NOT_EMPTY`.
    pub(super) fn check_not_classic(&self, id: &GroupId) -> Result<(), Refusal> {
        let message = "the group has members that use Kafka's classic protocol; stop them first";
        self.classic_members(id).map_or(Ok(()), |_| Err(Refusal::new(ErrorCode::GroupNotEmpty, message)))
    }

    /// Checks a commit if its group or its member has the classic protocol, and returns whether it has. Such a
    /// member may commit for every partition.
    ///
    /// Errors: `GROUP_NOT_EMPTY`, `UNKNOWN_MEMBER`, `FENCED_INSTANCE`. With the field `generation`:
    /// `FENCED_MEMBER_EPOCH` for another generation, and `STALE_MEMBER_EPOCH` while assignments are awaited.
    pub(super) fn check_classic_committer(
        &mut self,
        id: &GroupId,
        by: &Committer,
        now: Now,
    ) -> Result<bool, Refusal> {
        let (Some(entry), Committer::Member(member, generation, instance)) = (self.groups.get_mut(id), by)
        else {
            return self.check_not_classic(id).map(|()| false);
        };
        let sender =
            Sender { member: member.as_str(), instance: instance.as_ref(), generation: generation.0 };
        let checked = match entry.group.members.get(member) {
            _ if entry.classic.member_count() > 0 => entry.classic.check_commit(sender, now.mono),
            Some(member) if member.is_classic() => self.hear_from_mixed(id, sender, now).map(drop),
            _ => return Ok(false),
        };
        let (code, field, message) = match checked {
            Ok(()) => return Ok(true),
            Err(ClassicRefusal::IllegalGeneration) => {
                (ErrorCode::FencedMemberEpoch, "generation", "the member has missed a rebalance")
            }
            Err(ClassicRefusal::RebalanceInProgress) => {
                (ErrorCode::StaleMemberEpoch, "generation", "the group is rebalancing")
            }
            Err(ClassicRefusal::FencedInstance) => {
                (ErrorCode::FencedInstance, "instance_id", "another process has the instance id")
            }
            Err(_) => (ErrorCode::UnknownMember, "member_id", "the member is not in the group"),
        };
        Err(Refusal::field(code, field, message))
    }
}

fn parse_join(
    join: internal::ClassicJoin,
    member_id: &str,
    instance: Option<InstanceId>,
    client: ClientOfCall,
) -> Result<ClassicJoinRequest, Refusal> {
    if join.client_id.len() > MAX_NAME_BYTES {
        return Err(wire::invalid("client_id", format!("it has at most {MAX_NAME_BYTES} bytes")));
    }
    let internal::ClassicJoin { session_timeout_ms, rebalance_timeout_ms, .. } = join;
    // A copy, because the bytes may be a small part of a large buffer.
    let protocols =
        join.protocols.iter().map(|one| (one.name.as_str().into(), Bytes::copy_from_slice(&one.data)));
    Ok(ClassicJoinRequest {
        member_id: member_id.to_owned(),
        new_member_id: MemberId::new(&join.new_member_id)
            .map_err(|error| wire::invalid("new_member_id", error.to_string()))?,
        confirms_member_id: join.confirms_member_id,
        can_skip_assignment: join.can_skip_assignment,
        protocols: protocols.collect(),
        protocol_type: join.protocol_type.into(),
        member: ClassicMember {
            instance,
            client_id: join.client_id.into(),
            host: client.host,
            reader: client.reader,
            session_timeout_ms,
            rebalance_timeout_ms,
            ..Default::default()
        },
    })
}

fn refused(refusal: ClassicRefusal) -> Refused {
    match refusal {
        ClassicRefusal::UnknownMember => Refused::UnknownMember,
        ClassicRefusal::IllegalGeneration => Refused::IllegalGeneration,
        ClassicRefusal::RebalanceInProgress => Refused::RebalanceInProgress,
        ClassicRefusal::FencedInstance => Refused::FencedInstance,
        ClassicRefusal::InconsistentProtocol => Refused::InconsistentProtocol,
        ClassicRefusal::MemberIdRequired => Refused::MemberIdRequired,
        ClassicRefusal::GroupFull => Refused::GroupFull,
        ClassicRefusal::TooLarge => Refused::TooLarge,
    }
}

fn reply(group: &ClassicGroup, response: Result<ClassicResponse, ClassicRefusal>) -> ClassicReply {
    let accepted = || ClassicReply {
        protocol_type: group.protocol_type().to_owned(),
        protocol: group.protocol().to_owned(),
        ..Default::default()
    };
    match response {
        Err(refusal) => ClassicReply { refusal: refused(refusal).into(), ..Default::default() },
        Ok(ClassicResponse::Assigned(assignment)) => ClassicReply { assignment, ..accepted() },
        Ok(ClassicResponse::Joined(joined)) => ClassicReply {
            generation: joined.generation,
            member_id: joined.member_id.to_string(),
            leader: joined.leader.to_string(),
            skip_assignment: joined.skip_assignment,
            members: Vec::from_iter(joined.members.into_iter().map(|member| internal::ClassicMember {
                member_id: member.id.to_string(),
                instance_id: member.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
                metadata: member.metadata,
            })),
            ..accepted()
        },
    }
}

/// Adds classic members to the description of their group, which has the committed offsets.
pub(super) fn describe(classic: &ClassicGroup, topics: &dyn ImageTopics, group: &mut v1::GroupDescription) {
    group.never_joined = false;
    let generation = classic.current();
    let partitions = std::mem::take(&mut group.partitions).into_iter();
    let mut partitions = BTreeMap::from_iter(partitions.map(|one| ((one.topic.clone(), one.partition), one)));
    let are_consumers = &*generation.protocol_type == CONSUMER_PROTOCOL_TYPE;
    for (id, member) in generation.members {
        let named = ConsumerAssignment::decode(&member.assignment).filter(|_| are_consumers);
        let named = named.unwrap_or_default().partitions;
        let existing = named.into_iter().filter_map(|(topic, mut partitions)| {
            let (topic_id, count) = topics.topic(&TopicName::new(topic).ok()?)?;
            partitions.retain(|partition| (0..count).contains(partition));
            Some(v1::TopicPartitions {
                topic_id: topic_id.0.to_vec().into(),
                topic: topic.to_owned(),
                partitions,
            })
        });
        let assigned = Vec::from_iter(existing);
        for (topic, partition) in
            assigned.iter().flat_map(|one| one.partitions.iter().map(|partition| (&one.topic, *partition)))
        {
            let unread = || v1::GroupPartition { topic: topic.clone(), partition, ..Default::default() };
            partitions.entry((topic.clone(), partition)).or_insert_with(unread).member_id = id.to_string();
        }
        group.members.push(v1::GroupMember {
            member_id: id.to_string(),
            instance_id: member.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
            client_id: member.client_id.to_string(),
            host: member.host.to_string(),
            member_epoch: generation.number,
            target: assigned.clone(),
            assigned,
            classic_metadata: member.metadata,
            classic_assignment: member.assignment,
            ..Default::default()
        });
    }
    group.state = wire::state(classic.state()).into();
    (group.group_epoch, group.assignment_epoch) = (generation.number, generation.number);
    (group.protocol_type, group.assignor) =
        (generation.protocol_type.to_string(), generation.protocol.to_string());
    group.partitions = partitions.into_values().collect();
}
