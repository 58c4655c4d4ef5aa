//! Lists, describes and deletes groups.

use super::call::{CallId, Now, Output};
use super::offsets::is_position;
use super::topics::ImageTopics;
use super::{Shard, wire};
use std::collections::BTreeMap;
use thalweg_group_rules::{CommittedOffset, Group, Member};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_types::group::{GroupId, MemberId};
use thalweg_types::{PartitionId, Refusal, TopicName};

/// Maximum number of bytes for all members' subscriptions in one description. Each member gets an equal
/// share.
const MAX_TOLD_BYTES: usize = 4 << 20;

impl Shard {
    /// Responds at once, even if the log accepts no writes, so that operators can see the groups then.
    pub(super) fn list_groups(
        &mut self,
        call: CallId,
        request: &v1::ListGroupsRequest,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let wanted =
            |state: v1::GroupState| request.states.is_empty() || request.states.contains(&(state as i32));
        let reads = |id: &GroupId, group: &Group| {
            let has_offset = group.offsets.iter().any(|((name, _), offset)| {
                name.as_str() == request.topic && is_position(name, offset, topics)
            });
            let mut owned = group.owners.keys().filter_map(|at| topics.name(at.topic));
            if has_offset || owned.any(|name| name.as_str() == request.topic) {
                return true;
            }
            let mut read = v1::GroupDescription::default();
            if let Some(members) = self.classic_members(id) {
                super::classic::describe(members, topics, &mut read);
            }
            read.partitions.iter().any(|partition| partition.topic == request.topic)
        };
        let consumers = self.groups.iter().filter(|_| request.wants(v1::GroupKind::Consumer));
        let of_topic = consumers.filter(|(id, entry)| request.topic.is_empty() || reads(id, &entry.group));
        let listed = of_topic.filter_map(|(id, entry)| {
            let state = wire::state(entry.state());
            let members =
                u32::try_from(entry.group.members.len() + entry.classic.member_count()).unwrap_or(u32::MAX);
            wanted(state).then(|| v1::ListedGroup {
                group_id: id.to_string(),
                state: state as i32,
                members,
                protocol_type: entry.classic.protocol_type().to_owned(),
                ..Default::default()
            })
        });
        let queues = self.listed_queues(&request.topic, topics, now);
        let listed =
            listed.chain(queues.filter(|queue| request.wants(v1::GroupKind::Queue) && wanted(queue.state())));
        let reply =
            Reply::ListGroups(v1::ListGroupsResponse { groups: listed.collect(), ..Default::default() });
        out.replies.push((call, Ok(reply)));
    }

    pub(super) fn describe_group(
        &mut self,
        call: CallId,
        request: &v1::DescribeGroupsRequest,
        topics: &dyn ImageTopics,
        out: &mut Output,
    ) {
        let id = match only_one(&request.group_ids) {
            Ok(id) => id,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let result = match self.known_group(&id) {
            Ok(group) => {
                let mut description = describe(&id, group, topics);
                description.partitions.extend(self.set_aside_partitions(group, topics));
                if let Some(members) = self.classic_members(&id) {
                    super::classic::describe(members, topics, &mut description);
                }
                result(&id, Some(description), None)
            }
            Err(refusal) => result(&id, None, Some(refusal)),
        };
        let reply = Reply::DescribeGroup(v1::DescribeGroupsResponse { groups: vec![result] });
        self.respond(&id, call, Ok(reply), out);
    }

    /// The offsets in topics that may be set aside. Their lag is unknown. Without them, the group would seem to have none.
    fn set_aside_partitions(&self, group: &Group, topics: &dyn ImageTopics) -> Vec<v1::GroupPartition> {
        let set_aside = group.offsets.iter().filter(|((name, _), _)| self.may_be_set_aside(name, topics));
        set_aside.map(|((name, partition), offset)| committed_partition(name, *partition, offset)).collect()
    }

    /// The offsets for the calculation of the lag. The response does not grow with the number of members.
    pub(super) fn describe_offsets(
        &mut self,
        call: CallId,
        id: &GroupId,
        topics: &dyn ImageTopics,
        out: &mut Output,
    ) {
        let result = match self.known_group(id) {
            Ok(group) => {
                let offsets = v1::GroupDescription {
                    group_id: id.to_string(),
                    state: wire::state(self.groups[id].state()) as i32,
                    partitions: group
                        .offsets
                        .iter()
                        .filter(|((name, _), offset)| is_position(name, offset, topics))
                        .map(|((name, partition), offset)| v1::GroupPartition {
                            topic: name.to_string(),
                            partition: partition.get(),
                            committed_offset: Some(offset.offset.get()),
                            ..v1::GroupPartition::default()
                        })
                        .collect(),
                    ..v1::GroupDescription::default()
                };
                result(id, Some(offsets), None)
            }
            Err(refusal) => result(id, None, Some(refusal)),
        };
        let reply = Reply::DescribeGroup(v1::DescribeGroupsResponse { groups: vec![result] });
        self.respond(id, call, Ok(reply), out);
    }

    pub(super) fn delete_group(
        &mut self,
        call: CallId,
        request: &v1::DeleteGroupsRequest,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let id = match only_one(&request.group_ids) {
            Ok(id) => id,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let deleted = if self.queues.has(id.as_str()) {
            self.delete_queue(&id, now, out)
        } else {
            let changes = self.check_not_classic(&id).and_then(|()| self.known_group(&id)?.delete());
            changes.map(|changes| self.apply(&id, changes, topics, now, out))
        };
        let results = vec![result(&id, None, deleted.err())];
        self.respond(&id, call, Ok(Reply::DeleteGroup(v1::DeleteGroupsResponse { results })), out);
    }
}

fn only_one(ids: &[String]) -> Result<GroupId, Refusal> {
    match ids {
        [id] => {
            wire::group_id(id).map_err(|refusal| Refusal { field: Some("group_ids".to_owned()), ..refusal })
        }
        _ => Err(wire::invalid("group_ids", "a shard is asked for one group at a time")),
    }
}

fn result(id: &GroupId, group: Option<v1::GroupDescription>, error: Option<Refusal>) -> v1::GroupResult {
    v1::GroupResult { group_id: id.to_string(), group, error: error.map(wire::error) }
}

fn describe(id: &GroupId, group: &Group, topics: &dyn ImageTopics) -> v1::GroupDescription {
    v1::GroupDescription {
        group_id: id.to_string(),
        state: wire::state(group.state()) as i32,
        group_epoch: group.epoch.0,
        assignment_epoch: group.target_epoch.0,
        assignor: group.assignor.to_string(),
        // The caller adds its id and endpoint.
        coordinator_id: 0,
        coordinator_endpoint: String::new(),
        members: group
            .members
            .iter()
            .map(|(id, member)| describe_member(id, member, group, topics))
            .collect(),
        partitions: partitions(group, topics),
        protocol_type: String::new(),
        uncommitted: Vec::new(),
        has_hidden_topics: false,
        // Classic members leave the epoch as it is.
        never_joined: group.epoch.0 == 0 && group.empty_since.is_none(),
        filter: group.filter.clone(),
    }
}

fn describe_member(
    id: &MemberId,
    member: &Member,
    group: &Group,
    topics: &dyn ImageTopics,
) -> v1::GroupMember {
    let current = &member.current;
    let target = group.target.get(id);
    let subscription = wire::wish(&member.subscription, MAX_TOLD_BYTES / group.members.len().max(1));
    let pattern = member.subscription.pattern.as_deref().unwrap_or_default();
    v1::GroupMember {
        member_id: id.to_string(),
        instance_id: member.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
        client_id: member.client_id.to_string(),
        host: member.host.to_string(),
        member_epoch: current.epoch.0,
        subscription_truncated: subscription.topics.len() < member.subscription.topics.len()
            || subscription.pattern != pattern,
        subscription: Some(subscription),
        assigned: wire::by_topic(current.owned.keys().chain(current.revoking.keys()), topics),
        target: wire::by_topic(target.iter().flat_map(|target| target.iter()), topics),
        classic_metadata: if member.is_classic() { member.classic_metadata() } else { Default::default() },
        ..Default::default()
    }
}

fn committed_partition(
    name: &TopicName,
    partition: PartitionId,
    offset: &CommittedOffset,
) -> v1::GroupPartition {
    v1::GroupPartition {
        topic: name.to_string(),
        partition: partition.get(),
        committed_offset: Some(offset.offset.get()),
        metadata: offset.metadata.to_string(),
        committed_at_ms: Some(offset.at.as_millis()),
        ..v1::GroupPartition::default()
    }
}

/// The partitions that have a committed offset or an owner.
fn partitions(group: &Group, topics: &dyn ImageTopics) -> Vec<v1::GroupPartition> {
    let mut found: BTreeMap<(String, PartitionId), v1::GroupPartition> = BTreeMap::new();
    for ((name, partition), offset) in
        group.offsets.iter().filter(|((name, _), offset)| is_position(name, offset, topics))
    {
        found.insert((name.to_string(), *partition), committed_partition(name, *partition, offset));
    }
    for (at, owner) in &group.owners {
        // A partition of a deleted topic has no name to report.
        let Some(name) = topics.name(at.topic) else { continue };
        let told = found.entry((name.to_string(), at.partition)).or_insert_with(|| v1::GroupPartition {
            topic: name.to_string(),
            partition: at.partition.get(),
            ..v1::GroupPartition::default()
        });
        told.member_id = owner.to_string();
    }
    found.into_values().collect()
}
