//! Carries out the orders of queues at the leaders of their partitions, and gives the results back to the shard.

use crate::leaders::ChannelUse;
use crate::mailboxes::Message;
use crate::node::Node;
use crate::queue_messages::{STORAGE_ERROR, dead_records, scan_request, scan_result};
use crate::shard::{QueueOrder, QueueResult, ShardCall};
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::queue_log_service_client::QueueLogServiceClient;
use thalweg_queue_rules::{CopyOrder, Order, ScanOrder, ScanResult};
use thalweg_types::access::Reader;
use thalweg_types::group::GroupId;
use thalweg_types::{ErrorCode, PartitionId, TopicPartition};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// How long a scan waits for records.
const SCAN_WAIT: Duration = Duration::from_secs(50);
/// The timeout for a leader's response, in addition to that wait.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure, and between scans that may not wait. New metadata ends it.
const PAUSE: Duration = Duration::from_millis(500);

/// Carries out one order.
pub async fn carry_out(node: Arc<Node>, shard: PartitionId, QueueOrder { group, order, owner }: QueueOrder) {
    let mut versions = node.metadata.watch();
    versions.mark_unchanged();
    let result = match order {
        Order::Scan(order) => {
            let result = scan(&node, &group, &order).await;
            QueueResult::Scan(Box::new(order), result)
        }
        Order::Copy(order) => {
            let result = copy(&node, &group, &order, owner.as_ref()).await;
            QueueResult::Copy(order, result)
        }
    };
    if matches!(result, QueueResult::Scan(_, Err(_)) | QueueResult::Copy(_, Err(_))) {
        // The queue repeats the order at once.
        let _ = tokio::time::timeout(PAUSE, versions.changed()).await;
    }
    let _ = node.groups.send(shard, Message::Notice(ShardCall::QueueResult(group, result)));
}

async fn scan(node: &Node, group: &GroupId, order: &ScanOrder) -> Result<ScanResult, String> {
    let waiting = order.waits.then(|| node.waiting_scans.try_acquire().ok()).flatten();
    if order.waits && waiting.is_none() {
        tokio::time::sleep(PAUSE).await;
    }
    let wait = if waiting.is_some() { SCAN_WAIT } else { Duration::ZERO };
    let at = TopicPartition::new(order.topic.clone(), order.at.partition);
    let request = scan_request(group.as_str(), order, wait);
    let response =
        ask_leader(node, &at, wait, request, async |mut client, request| client.scan(request).await);
    Ok(scan_result(response.await?))
}

async fn copy(
    node: &Node,
    group: &GroupId,
    order: &CopyOrder,
    owner: Option<&Reader>,
) -> Result<i64, String> {
    if let Some(owner) = owner {
        node.copy_rights.check(&node.metadata.image(), group, owner, order)?;
    }
    let request = internal::CopyDeadLettersRequest {
        group_id: group.to_string(),
        partition: Some(internal::QueuedPartition::new(&order.topic, order.at)),
        dead_letter_topic: order.to.to_string(),
        ranges: order.ranges.iter().cloned().map(dead_records).collect(),
    };
    let at = TopicPartition::new(order.topic.clone(), order.at.partition);
    let response = ask_leader(node, &at, Duration::ZERO, request, async |mut client, request| {
        client.copy_dead_letters(request).await
    });
    Ok(response.await?.next_offset)
}

/// Calls the leader of a partition, which may hold the call for `wait`. Gives up when the partition gets another leader.
async fn ask_leader<R, T>(
    node: &Node,
    at: &TopicPartition,
    wait: Duration,
    request: R,
    call: impl AsyncFnOnce(QueueLogServiceClient<Channel>, Request<R>) -> Result<Response<T>, Status>,
) -> Result<T, String> {
    let leader = node.leaders.leader_of(at).map_err(|error| error.message)?;
    let channel = node.leaders.channel(&leader, ChannelUse::Queues).map_err(|error| error.message)?;
    let _busy = if wait.is_zero() { Some(node.busy_orders(leader.id).acquire().await) } else { None };
    let mut request = Request::new(request);
    request.set_timeout(wait + LEADER_TIMEOUT);
    let mut versions = node.metadata.watch();
    let moved = async {
        while node.leaders.leader_of(at).is_ok_and(|now| now == leader) && versions.changed().await.is_ok() {}
    };
    let response = tokio::select! {
        response = tokio::time::timeout(wait + LEADER_TIMEOUT, call(QueueLogServiceClient::new(channel), request)) => response,
        () = moved => return Err(format!("broker {} no longer leads the partition", leader.id)),
    };
    let response = response.map_err(|_| format!("broker {} does not answer", leader.id))?;
    response.map(Response::into_inner).map_err(|status| match ApiError::from_status(&status) {
        Some(error) if error.code == ErrorCode::StorageError => format!("{STORAGE_ERROR}{}", error.message),
        Some(error) => error.message,
        None => format!("broker {}: {}", leader.id, status.message()),
    })
}
