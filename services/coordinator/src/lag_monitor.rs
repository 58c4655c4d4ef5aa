//! The background task that measures the lag of all groups and queues, for the metrics.

use crate::lag::{
    self, GroupSize, LagSnapshot, PartitionLag, QueueStatistics, topic_partition, with_records,
};
use crate::mailboxes::{Call, Message};
use crate::node::Node;
use crate::reply_queue::Responder;
use crate::shard::ShardCall;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{QueueCall, queue_call};
use thalweg_proto::v1;
use thalweg_types::group::GroupId;
use thalweg_types::{Offset, PartitionId};
use tokio::time::Instant;

/// Timeout for a shard's response about one group.
const SHARD_TIMEOUT: Duration = Duration::from_secs(5);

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
    let mut groups = Vec::new();
    let mut partitions = Vec::new();
    for shard in node.groups.list_served() {
        let all = ShardCall::ListGroups(v1::ListGroupsRequest::default());
        let Some(Reply::ListGroups(list)) = ask(node, shard, all).await else { continue };
        // A shard responds only when the group's last commit is durable. If its log accepts no writes, wait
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
    let queues = queue_statistics(node).await;
    let now = node.now();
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
        let at = topic_partition(partition)?;
        let committed = Offset(partition.committed_offset?);
        Some(PartitionLag { group: id.clone(), at, committed, known: None })
    });
    partitions.collect()
}

/// The statistics of all queues that are served here.
async fn queue_statistics(node: &Node) -> Vec<QueueStatistics> {
    let mut queues = Vec::new();
    for shard in node.groups.list_served() {
        let all = v1::ListGroupsRequest { kinds: vec![v1::GroupKind::Queue as i32], ..Default::default() };
        let Some(Reply::ListGroups(list)) = ask(node, shard, ShardCall::ListGroups(all)).await else {
            continue;
        };
        for id in list.groups.iter().filter_map(|group| GroupId::of_any_protocol(&group.group_id).ok()) {
            let request = QueueCall {
                step: Some(queue_call::Step::Describe(Default::default())),
                ..Default::default()
            };
            if let Some(Reply::Queue(reply)) =
                ask(node, shard, ShardCall::Queue { id, request, client: "".into() }).await
            {
                queues.extend(reply.description);
            }
        }
    }
    lag::queues::complete(
        &node.lag,
        queues.iter_mut().flat_map(|queue| &mut queue.partitions),
        Instant::now(),
    )
    .await;
    let statistics = queues.into_iter().map(|queue| QueueStatistics {
        topics: queue
            .partitions
            .chunk_by(|one, other| one.topic == other.topic)
            .map(v1::QueuePartition::sum)
            .collect(),
        workers: queue.workers.len(),
        is_paused: queue.is_paused,
        id: queue.group_id,
    });
    statistics.collect()
}

async fn ask(node: &Node, shard: PartitionId, what: ShardCall) -> Option<Reply> {
    let (responder, told) = Responder::local();
    let call = Call { id: node.next_call(), what, responder, until: Some(Instant::now() + SHARD_TIMEOUT) };
    node.groups.send(shard, Message::Calls(vec![call])).ok()?;
    told.await.ok()?.ok()
}
