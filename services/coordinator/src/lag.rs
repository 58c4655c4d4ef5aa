//! How many records each group still has to read.
//!
//! The leaders tell where their partitions begin and end, all partitions of a leader in one call. Several
//! descriptions can share one call. A description uses only calls that began after it was requested, so it
//! includes everything that was written before.

pub mod extents;
mod snapshot;

pub use snapshot::{GroupSize, KnownLag, LagSnapshot, PartitionLag};

use self::extents::Lag;
use crate::mailboxes::{Call, Message};
use crate::node::Node;
use crate::queues;
use crate::reply_queue::Responder;
use crate::shard::ShardCall;
use snapshot::Extent;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::group::GroupId;
use thalweg_core::{Offset, PartitionId, TopicName, TopicPartition};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use tokio::time::Instant;

/// Timeout for a shard's answer about one group.
const SHARD_TIMEOUT: Duration = Duration::from_secs(5);

/// Adds log ends and lag to a description. `since`: when the description was requested.
pub async fn complete(lag: &Lag, group: &mut v1::GroupDescription, since: Instant) {
    let all = lag.whole_topics(Vec::from_iter(group.partitions.iter().filter_map(topic_partition)).iter());
    let extents = lag.extents(all.clone(), since).await;
    let committed = group.partitions.iter().filter(|partition| partition.committed_offset.is_some());
    let committed = BTreeSet::from_iter(committed.filter_map(topic_partition));
    let unknown = Vec::from_iter(with_records(all, &extents).filter(|at| !committed.contains(at)));
    let of_topic = |partitions: &[TopicPartition]| v1::UncommittedPartitions {
        topic: partitions[0].topic.to_string(),
        partitions: partitions.iter().map(|at| at.partition.get()).collect(),
        records: partitions.iter().map(|at| Some(extents.get(at)?.unread(Offset::ZERO))).sum(),
    };
    group.uncommitted = unknown.chunk_by(|one, other| one.topic == other.topic).map(of_topic).collect();
    for partition in &mut group.partitions {
        let extent = topic_partition(partition).and_then(|at| extents.get(&at).copied());
        partition.log_end_offset = extent.map(|extent| extent.end.get());
        let committed = partition.committed_offset.map(Offset);
        partition.lag = committed.zip(extent).map(|(committed, extent)| extent.unread(committed));
    }
}

/// The partitions that are not known to be empty.
fn with_records(
    all: Vec<TopicPartition>,
    extents: &BTreeMap<TopicPartition, Extent>,
) -> impl Iterator<Item = TopicPartition> {
    all.into_iter().filter(|at| extents.get(at).is_none_or(|extent| extent.start < extent.end))
}

fn topic_partition(partition: &v1::GroupPartition) -> Option<TopicPartition> {
    let topic = TopicName::new(&partition.topic).ok()?;
    Some(TopicPartition::new(topic, PartitionId(partition.partition)))
}

/// Measures the lag of all groups at regular intervals, until the shutdown.
pub async fn update_snapshots(node: Arc<Node>) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(node.lag.interval()) => {}
            () = node.shutdown.triggered() => return,
        }
        let snapshot = tokio::select! {
            snapshot = take_snapshot(&node) => snapshot,
            () = node.shutdown.triggered() => return,
        };
        node.lag.set_snapshot(snapshot);
    }
}

async fn take_snapshot(node: &Node) -> LagSnapshot {
    let before = node.lag.snapshot();
    let (mut groups, mut partitions) = (Vec::new(), Vec::new());
    for shard in node.groups.list_served() {
        let all = ShardCall::ListGroups(v1::ListGroupsRequest::default());
        let Some(Reply::ListGroups(list)) = ask(node, shard, all).await else { continue };
        // A shard answers only when the group's last commit is durable. If its log accepts no writes, wait
        // once. For the other groups of the shard, use the previous offsets.
        let mut is_stuck = false;
        for group in list.groups {
            groups.extend(size(&group));
            let Ok(id) = GroupId::of_any_protocol(&group.group_id) else { continue };
            let offsets = ShardCall::DescribeOffsets(id.clone());
            let told = if is_stuck { None } else { ask(node, shard, offsets).await };
            let Some(Reply::DescribeGroup(told)) = told else {
                is_stuck = true;
                partitions.extend_from_slice(before.of(&id));
                continue;
            };
            let groups = told.groups.into_iter().filter_map(|result| result.group);
            partitions.extend(groups.flat_map(committed));
        }
    }
    // Without groups, no leader is asked.
    let all = node.lag.whole_topics(partitions.iter().map(|one| &one.at));
    let extents = node.lag.extents(all.clone(), Instant::now()).await;
    let with_records = with_records(all, &extents).collect();
    partitions.sort_by(|a, b| (&a.group, &a.at).cmp(&(&b.group, &b.at)));
    groups.sort_by(|a, b| a.id.cmp(&b.id));
    let (queues, now) = (queues::lag::figures(node).await, node.now());
    let mut snapshot = LagSnapshot { taken_at: Some(now.wall), groups, partitions, with_records, queues };
    snapshot.learn(&extents, &before, now.mono);
    snapshot
}

fn size(group: &v1::ListedGroup) -> Option<GroupSize> {
    let state = match group.state() {
        v1::GroupState::Unspecified => return None,
        v1::GroupState::Empty => "empty",
        v1::GroupState::Assigning => "assigning",
        v1::GroupState::Reconciling => "reconciling",
        v1::GroupState::Stable => "stable",
    };
    Some(GroupSize { id: GroupId::of_any_protocol(&group.group_id).ok()?, state, members: group.members })
}

fn committed(group: v1::GroupDescription) -> Vec<PartitionLag> {
    let Ok(id) = GroupId::of_any_protocol(&group.group_id) else { return Vec::new() };
    let partitions = group.partitions.iter().filter_map(|partition| {
        let (at, committed) = (topic_partition(partition)?, Offset(partition.committed_offset?));
        Some(PartitionLag { group: id.clone(), at, committed, known: None })
    });
    partitions.collect()
}

pub async fn ask(node: &Node, shard: PartitionId, what: ShardCall) -> Option<Reply> {
    let (responder, told) = Responder::local();
    let call = Call { id: node.next_call(), what, responder, until: Some(Instant::now() + SHARD_TIMEOUT) };
    node.groups.send(shard, Message::Calls(vec![call])).ok()?;
    told.await.ok()?.ok()
}
