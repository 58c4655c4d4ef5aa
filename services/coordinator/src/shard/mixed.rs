//! Serves classic consumers in a group that has other members too. The coordinator assigns the partitions, so no
//! step waits for another member.

use super::{ImageTopics, Now, Output, Shard, wire};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use thalweg_group_rules::classic::{
    ClassicGroup, ClassicJoinRequest, ClassicRefusal, ConsumerAssignment, ConsumerSubscription, Generation,
    Sender, existing,
};
use thalweg_group_rules::{Change, Group, Heartbeat, Member};
use thalweg_proto::internal::v1::ClassicReply;
use thalweg_proto::internal::v1::classic_call::Step;
use thalweg_types::TopicIdPartition;
use thalweg_types::group::{CONSUMER_PROTOCOL_TYPE, GroupId, MemberEpoch, MemberId};

impl Shard {
    /// Handles a join. The member's epoch is its generation, and it is never the leader.
    pub(super) fn join_mixed(
        &mut self,
        id: &GroupId,
        join: ClassicJoinRequest,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> Result<ClassicReply, ClassicRefusal> {
        let group = self.group(id);
        let wanted = join.protocols.first().and_then(|(_, metadata)| ConsumerSubscription::decode(metadata));
        let wanted = wanted.filter(|_| &*join.protocol_type == CONSUMER_PROTOCOL_TYPE);
        let wanted = wanted.ok_or(ClassicRefusal::InconsistentProtocol)?;
        let member = joining_member(group, &join)?;
        let former = join.member.instance.as_ref().and_then(|instance| group.instances.get(instance));
        let protocols = Vec::from_iter(join.protocols.iter().map(|(name, _)| Arc::clone(name)));
        group
            .common_protocol(&protocols, former.or(Some(&member)))
            .ok_or(ClassicRefusal::InconsistentProtocol)?;
        let beat = Heartbeat {
            epoch: group.members.get(&member).map_or(MemberEpoch::JOIN, |known| known.current.epoch),
            member,
            instance: join.member.instance,
            subscription: Some(wanted.to_subscription(join.member.reader.clone())),
            reader: join.member.reader,
            has: None,
            heard: None,
            attempt: None,
            client_id: join.member.client_id,
            host: join.member.host,
            session_timeout: Duration::from_millis(join.member.session_timeout_ms.into()),
            rebalance_timeout: Duration::from_millis(join.member.rebalance_timeout_ms.into()),
            leaving: None,
        };
        self.room_for(id, &beat).map_err(|_| ClassicRefusal::GroupFull)?;
        let joined = if beat.epoch == MemberEpoch::JOIN {
            group.replace(&beat)
        } else {
            group.heartbeat(&beat, now.wall)
        };
        let (mut changes, _) = joined.map_err(|_| ClassicRefusal::TooLarge)?;
        for change in &mut changes {
            if let Change::Member(_, Some(value)) = change {
                value.classic_protocols.clone_from(&protocols);
            }
        }
        self.check_size(id, &changes, topics).map_err(|_| ClassicRefusal::TooLarge)?;
        self.apply(id, changes, topics, now, out);
        let (member, protocol) = (beat.member, protocols[0].to_string());
        self.apply_if_it_fits(
            id,
            self.group(id).set_classic_protocols(&member, protocols),
            topics,
            now,
            out,
        )?;
        self.assign(id, topics, now, out);
        let step = self.group(id).classic_step(&member, &existing(&wanted.owned, topics));
        self.apply_if_it_fits(id, step, topics, now, out)?;
        self.renew_session(id, &member, now);
        let generation = self.group(id).members.get(&member).map_or(0, |joined| joined.current.epoch.0);
        // A static member may have replaced the last one with the other protocol.
        self.return_to_classic(id, topics, now, out);
        Ok(ClassicReply { generation, member_id: member.to_string(), ..accepted(protocol) })
    }

    fn apply_if_it_fits(
        &mut self,
        id: &GroupId,
        change: Option<Change>,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> Result<(), ClassicRefusal> {
        self.check_size(id, change.as_slice(), topics).map_err(|_| ClassicRefusal::TooLarge)?;
        self.apply(id, change.into_iter().collect(), topics, now, out);
        Ok(())
    }

    /// Handles a sync, a heartbeat or a leave. An administrator can remove members of both protocols.
    pub(super) fn step_in_mixed(
        &mut self,
        id: &GroupId,
        sender: Sender<'_>,
        step: Step,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> Result<ClassicReply, ClassicRefusal> {
        if let Step::Leave(_) = step {
            let by_instance = sender.instance.and_then(|instance| self.group(id).instances.get(instance));
            let named =
                by_instance.filter(|_| sender.member.is_empty()).map_or(sender.member, MemberId::as_str);
            let (member, _) = find(self.group(id), Sender { member: named, ..sender })?;
            self.remove_members(id, &[member], topics, now, out);
            return Ok(ClassicReply::default());
        }
        let (member, state) = self.hear_from_mixed(id, sender, now)?;
        if let Step::Sync(sync) = step {
            let protocol = state.classic_protocols[0].to_string();
            let fits = |expected: &str, actual: &str| expected.is_empty() || expected == actual;
            if !fits(&sync.protocol_type, CONSUMER_PROTOCOL_TYPE) || !fits(&sync.protocol, &protocol) {
                return Err(ClassicRefusal::InconsistentProtocol);
            }
            return Ok(ClassicReply {
                assignment: encoded(state.current.owned.keys(), topics),
                ..accepted(protocol)
            });
        }
        let (group, next) = (self.group(id), self.group(id).next_step(&member));
        if next.is_none() && group.epoch == group.target_epoch && state.current.revoking.is_empty() {
            return Ok(ClassicReply::default());
        }
        // A revocation keeps the epoch. It begins now, so that a member that never joins is removed in time.
        let revokes =
            |change: &Change| matches!(change, Change::Current(_, Some(next)) if !next.revoking.is_empty());
        self.apply_if_it_fits(id, next.filter(revokes), topics, now, out)?;
        Err(ClassicRefusal::RebalanceInProgress)
    }

    /// Finds a classic member that knows its generation, and renews its session.
    pub(super) fn hear_from_mixed(
        &mut self,
        id: &GroupId,
        sender: Sender<'_>,
        now: Now,
    ) -> Result<(MemberId, Arc<Member>), ClassicRefusal> {
        let (member, state) = find(self.group(id), sender)?;
        if !state.is_classic() {
            return Err(ClassicRefusal::UnknownMember);
        }
        if state.current.epoch.0 != sender.generation {
            return Err(ClassicRefusal::IllegalGeneration);
        }
        self.renew_session(id, &member, now);
        Ok((member, state))
    }

    fn renew_session(&mut self, id: &GroupId, member: &MemberId, now: Now) {
        self.with_session(id, member, |session, member| {
            session.expires_at = now.mono.saturating_add(member.session_timeout);
        });
    }

    /// Removes members that the coordinator assigns.
    pub(super) fn remove_members(
        &mut self,
        id: &GroupId,
        members: &[MemberId],
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        self.apply(id, self.group(id).removal_changes(members, now.wall), topics, now, out);
        self.return_to_classic(id, topics, now, out);
    }

    /// If only classic members are left, lets them assign the partitions themselves again.
    pub(super) fn return_to_classic(
        &mut self,
        id: &GroupId,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let fits = |generation: &_| Generation::bytes(generation) <= self.most_bytes(topics);
        let Some(generation) =
            self.group(id).as_generation(|held| encoded(held.iter(), topics)).filter(fits).map(Arc::new)
        else {
            return;
        };
        let mut changes = vec![Change::Classic(Some(Arc::clone(&generation)))];
        changes.extend(
            self.group(id).removal_changes(&Vec::from_iter(generation.members.keys().cloned()), now.wall),
        );
        self.apply(id, changes, topics, now, out);
        self.with_classic(id, topics, now, out, |classic, limits, effects| {
            *classic = ClassicGroup::load(&generation, now.mono);
            classic.begin_round(limits, now.mono, effects);
        });
    }

    /// Finishes the changes of protocol of which the former owner of the shard has written only a part.
    pub(super) fn finish_changes_of_protocol(
        &mut self,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let lacks_round =
            |group: &Group| group.classic.as_ref().is_some_and(|stored| stored.leader.is_none());
        let changing = self
            .groups
            .iter()
            .filter(|(_, entry)| !entry.group.members.is_empty() || lacks_round(&entry.group));
        for id in Vec::from_iter(changing.map(|(id, _)| id.clone())) {
            let group = self.group(&id);
            let copies = Vec::from_iter(group.members.keys().filter(|_| group.classic.is_some()).cloned());
            let needs_round = !copies.is_empty() || lacks_round(group);
            if !group.members.is_empty() {
                self.remove_members(&id, &copies, topics, now, out);
            }
            if needs_round {
                self.with_classic(&id, topics, now, out, |classic, limits, effects| {
                    classic.begin_round(limits, now.mono, effects)
                });
            }
        }
    }
}

/// The id under which a member joins.
fn joining_member(group: &Group, join: &ClassicJoinRequest) -> Result<MemberId, ClassicRefusal> {
    let instance = join.member.instance.as_ref();
    if join.member_id.is_empty() {
        let must_confirm = join.confirms_member_id && instance.is_none();
        return if must_confirm {
            Err(ClassicRefusal::MemberIdRequired)
        } else {
            Ok(join.new_member_id.clone())
        };
    }
    match find(group, Sender { member: &join.member_id, instance, generation: 0 }) {
        Ok((id, member)) if member.is_classic() => Ok(id),
        Ok(_) => Err(ClassicRefusal::UnknownMember),
        // The group does not remember the ids that it has given out.
        Err(refusal) => MemberId::new(&join.member_id).ok().filter(|_| instance.is_none()).ok_or(refusal),
    }
}

/// Finds a member. A static member must be the process that has its instance id now.
fn find(group: &Group, sender: Sender<'_>) -> Result<(MemberId, Arc<Member>), ClassicRefusal> {
    match sender.instance.map(|instance| group.instances.get(instance)) {
        Some(None) => Err(ClassicRefusal::UnknownMember),
        Some(Some(owner)) if owner.as_str() != sender.member => Err(ClassicRefusal::FencedInstance),
        _ => {
            let (id, member) =
                group.members.get_key_value(sender.member).ok_or(ClassicRefusal::UnknownMember)?;
            Ok((id.clone(), Arc::clone(member)))
        }
    }
}

/// Encodes partitions as the assignment of a consumer.
fn encoded<'a>(partitions: impl Iterator<Item = &'a TopicIdPartition>, topics: &dyn ImageTopics) -> Bytes {
    let by_topic = wire::by_topic(partitions, topics);
    let named = by_topic.iter().filter(|one| !one.topic.is_empty());
    ConsumerAssignment::encode(&named.map(|one| (one.topic.as_str(), one.partitions.clone())).collect())
}

fn accepted(protocol: String) -> ClassicReply {
    ClassicReply { protocol_type: CONSUMER_PROTOCOL_TYPE.to_owned(), protocol, ..Default::default() }
}
