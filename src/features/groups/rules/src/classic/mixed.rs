//! Groups whose members change their protocol one by one (design/groups.md).
//!
//! While a group has a member that is not classic, the coordinator assigns all partitions, and the classic
//! consumers are members of the [`Group`] too. When the last other member has gone, they are a [`ClassicGroup`] again.
//! In both directions the stored [`Generation`] goes last and comes first. So if a log has both, that one is complete.

use super::consumer::{ConsumerAssignment, ConsumerSubscription, NamedPartitions};
use super::{ClassicGroup, ClassicMember, ClassicRefusal, Effects, Generation, Live};
use crate::reconcile::Report;
use crate::records::{GroupValue, MemberValue};
use crate::{Change, Current, Group, Member, TopicLookup};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::CONSUMER_PROTOCOL_TYPE;
use thalweg_types::group::{MemberEpoch, MemberId, Partitions};
use thalweg_types::{PartitionId, TopicIdPartition, TopicName};

/// The partitions that exist, by the ids of their topics.
pub fn existing(named: &NamedPartitions<'_>, topics: &(impl TopicLookup + ?Sized)) -> Partitions {
    let found =
        named.iter().filter_map(|(name, some)| Some((topics.topic(&TopicName::new(name).ok()?)?, some)));
    let all = found.flat_map(|((topic, count), some)| {
        let existing = some.iter().filter(move |partition| (0..count).contains(*partition));
        existing.map(move |partition| TopicIdPartition { topic, partition: PartitionId(*partition) })
    });
    all.collect()
}

impl Live {
    fn subscription(&self) -> Option<ConsumerSubscription<'_>> {
        ConsumerSubscription::decode(&self.protocols.first()?.1)
    }
}

impl ClassicGroup {
    /// The topics that the members read. `None` unless all of them are consumers.
    pub fn subscribed(&self) -> Option<BTreeSet<TopicName>> {
        let mut topics = BTreeSet::new();
        for live in self.members.values() {
            topics.extend(live.subscription()?.topic_names());
        }
        (&*self.protocol_type == CONSUMER_PROTOCOL_TYPE).then_some(topics)
    }

    /// The changes that make the members those of `group`, each with its partitions and with the generation as its
    /// epoch. `None` unless they are consumers whose assignor the coordinator can replace.
    pub fn move_into(&self, group: &Group, topics: &(impl TopicLookup + ?Sized)) -> Option<Vec<Change>> {
        let generation = MemberEpoch(self.generation);
        let epoch = group.epoch.max(generation);
        let mut changes = vec![Change::Group(Some(GroupValue {
            epoch,
            target_epoch: epoch,
            empty_since: None,
            ..group.value()
        }))];
        let mut taken = Partitions::new();
        for (id, live) in &self.members {
            let (wanted, member) = (live.subscription()?, &live.member);
            let assigned = ConsumerAssignment::decode(&member.assignment).filter(|one| !one.has_user_data)?;
            // During a round, a member has no assignment, but may keep partitions.
            let named = if member.assignment.is_empty() { &wanted.owned } else { &assigned.partitions };
            let owned =
                Partitions::from_iter(existing(named, topics).into_iter().filter(|at| taken.insert(*at)));
            let value = MemberValue {
                subscription: wanted.to_subscription(member.reader.clone()),
                instance: member.instance.clone(),
                client_id: Arc::clone(&member.client_id),
                host: Arc::clone(&member.host),
                session_timeout_ms: member.session_timeout_ms.into(),
                rebalance_timeout_ms: member.rebalance_timeout_ms.into(),
                classic_protocols: live.protocols.iter().map(|(name, _)| Arc::clone(name)).collect(),
            };
            let held = owned.iter().map(|at| (*at, generation)).collect();
            let current = Current { epoch: generation, owned: held, ..Current::default() };
            changes.push(Change::Member(id.clone(), Some(value)));
            changes.push(Change::Target(id.clone(), Some(Arc::new(owned))));
            changes.push(Change::Current(id.clone(), Some(current)));
        }
        changes.push(Change::Classic(None));
        (&*self.protocol_type == CONSUMER_PROTOCOL_TYPE).then_some(changes)
    }

    /// Forgets all members after [`move_into`](Self::move_into). Those that wait for a response join again.
    pub fn clear(&mut self, now: Duration, effects: &mut Effects) {
        self.refuse_waiting(ClassicRefusal::RebalanceInProgress, now, effects);
        *self = ClassicGroup::default();
    }
}

impl Member {
    /// What a classic member would send when it joins.
    pub fn classic_metadata(&self) -> Bytes {
        let topics = self.subscription.topics.iter().map(TopicName::as_str).collect();
        ConsumerSubscription { topics, owned: Vec::new() }.encode()
    }
}

impl Group {
    /// The first of these protocols that all classic members have, apart from the member `except`.
    pub fn common_protocol<'a>(
        &self,
        names: &'a [Arc<str>],
        except: Option<&MemberId>,
    ) -> Option<&'a Arc<str>> {
        let mut common = BTreeSet::from_iter(names);
        for (_, other) in
            self.members.iter().filter(|(id, member)| Some(*id) != except && member.is_classic())
        {
            common = other.classic_protocols.iter().filter_map(|name| common.get(name).copied()).collect();
        }
        names.iter().find(|name| common.contains(name))
    }

    /// The change that notes the protocols of a classic member that has joined.
    pub fn set_classic_protocols(&self, id: &MemberId, classic_protocols: Vec<Arc<str>>) -> Option<Change> {
        let member = self.members.get(id).filter(|member| member.classic_protocols != classic_protocols)?;
        Some(Change::Member(id.clone(), Some(MemberValue { classic_protocols, ..member.value() })))
    }

    /// The step of a classic member that joins a round and keeps the partitions `kept`. It has given back all
    /// others, and its next sync returns those that it may have.
    pub fn classic_step(&self, id: &MemberId, kept: &Partitions) -> Option<Change> {
        let step = |current: &Current| {
            let has = kept.iter().chain(current.owned.keys()).copied().collect();
            self.next(id, current, Some(Report { has: &has, heard: None }))
        };
        let current = &self.members.get(id)?.current;
        // The first step may revoke partitions that the member has given back already.
        let next = step(&step(current));
        (next != *current).then(|| Change::Current(id.clone(), Some(next)))
    }

    /// The members as a generation, if all of them are classic. It has no leader, because a round must follow.
    /// `assignment` encodes the partitions that a member may still read.
    pub fn as_generation(&self, assignment: impl Fn(&Partitions) -> Bytes) -> Option<Generation> {
        if !self.members.values().all(|member| member.is_classic()) {
            return None;
        }
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        let classic = |member: &Member| ClassicMember {
            instance: member.instance.clone(),
            client_id: Arc::clone(&member.client_id),
            host: Arc::clone(&member.host),
            session_timeout_ms: millis(member.session_timeout),
            rebalance_timeout_ms: millis(member.rebalance_timeout),
            metadata: member.classic_metadata(),
            assignment: assignment(
                &member.current.owned.keys().chain(member.current.revoking.keys()).copied().collect(),
            ),
            reader: member.subscription.reader.clone(),
        };
        let protocols = &self.members.values().next()?.classic_protocols;
        Some(Generation {
            number: self.members.values().map(|member| member.current.epoch.0).max()?,
            protocol_type: CONSUMER_PROTOCOL_TYPE.into(),
            protocol: Arc::clone(self.common_protocol(protocols, None)?),
            leader: None,
            members: self.members.iter().map(|(id, member)| (id.clone(), classic(member))).collect(),
        })
    }
}
