//! Adds to the description of a queue what only the leaders know, and keeps its figures for the metrics.

use crate::lag::ask;
use crate::lag::extents::Lag;
use crate::node::Node;
use crate::shard::ShardCall;
use thalweg_core::group::GroupId;
use thalweg_core::{Offset, PartitionId, TopicName, TopicPartition};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{QueueCall, queue_call};
use thalweg_proto::v1;
use tokio::time::Instant;

/// The figures of one queue.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueFigures {
    /// The queue's id.
    pub id: String,
    /// The number of its workers.
    pub workers: usize,
    /// Whether its deliveries are paused.
    pub is_paused: bool,
    /// The sums of each topic, as [`v1::QueuePartition::sum`] returns them.
    pub topics: Vec<v1::QueuePartition>,
}

/// Adds the log ends, and the records that are not scanned yet. `since`: when the description was requested.
pub async fn complete<'a>(
    lag: &Lag,
    partitions: impl Iterator<Item = &'a mut v1::QueuePartition>,
    since: Instant,
) {
    let named = |one: &'a mut v1::QueuePartition| {
        Some((TopicPartition::new(TopicName::new(&one.topic).ok()?, PartitionId(one.partition)), one))
    };
    let partitions = Vec::from_iter(partitions.filter_map(named));
    let all = std::collections::BTreeSet::from_iter(partitions.iter().map(|(at, _)| at.clone()));
    let extents = lag.extents(all.into_iter().collect(), since).await;
    for (at, one) in partitions {
        let Some(extent) = extents.get(&at) else { continue };
        one.log_end_offset = Some(extent.end.get());
        if let Some(start) = &mut one.start_offset {
            // The queue learns of deleted records a little later.
            one.waiting =
                (one.waiting + extent.unread(Offset(one.scanned_offset))).min(extent.unread(Offset(*start)));
            *start = extent.start.get().max(*start);
        }
    }
}

/// The figures of all queues that are served here.
pub async fn figures(node: &Node) -> Vec<QueueFigures> {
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
    complete(&node.lag, queues.iter_mut().flat_map(|queue| &mut queue.partitions), Instant::now()).await;
    let figures = queues.into_iter().map(|queue| QueueFigures {
        topics: queue
            .partitions
            .chunk_by(|one, other| one.topic == other.topic)
            .map(v1::QueuePartition::sum)
            .collect(),
        workers: queue.workers.len(),
        is_paused: queue.is_paused,
        id: queue.group_id,
    });
    figures.collect()
}
