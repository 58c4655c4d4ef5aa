//! Sends the markers to the brokers.

use super::{MarkerQueues, MarkerRequest, Pauses, Receipt};
use crate::leaders::{ChannelUse, Leader};
use crate::mailboxes::Message;
use crate::node::Node;
use crate::transactions::{MarkerOrder, TransactionCall};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::{Controllers, Repeat, timed};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::DescribeQuorumRequest;
use thalweg_proto::internal::v1::transaction_marker_service_client::TransactionMarkerServiceClient;
use thalweg_runtime::BatchHistory;
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, PartitionId};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Request;

/// Number of orders that are taken at once.
const MAX_ORDERS_AT_ONCE: usize = 1024;

/// The number of a request, and its response.
type MarkerResponse = (u64, Result<Vec<Option<ErrorCode>>, ErrorCode>);

/// Sends the markers of all shards until the shutdown.
pub async fn run(node: Arc<Node>, mut orders: mpsc::UnboundedReceiver<MarkerOrder>) {
    let intervals = &node.config.intervals;
    let mut queues = MarkerQueues::new(Pauses { first: intervals.retry_first, most: intervals.retry_most });
    let mut metadata = node.metadata.watch();
    let mut responses = FuturesUnordered::new();
    let mut versions = FuturesUnordered::new();
    let mut taken = Vec::with_capacity(MAX_ORDERS_AT_ONCE);
    let mut history = BatchHistory::default();
    loop {
        let is_owned = |shard, epoch| node.transactions.is_open(shard, epoch);
        for request in queues.next_requests(node.now().mono, is_owned) {
            responses.push(write(&node, request));
        }
        if versions.is_empty() {
            versions.extend(
                queues
                    .take_version_check()
                    .map(|check| current_version(&node).map(move |current| (check, current))),
            );
        }
        let wake = queues.next_wake().map(|at| node.started + at);
        let receipts = tokio::select! {
            () = node.shutdown.triggered() => return,
            Some((number, response)) = responses.next(), if !responses.is_empty() => {
                queues.handle_response(number, response, node.now().mono)
            }
            Some((check, current)) = versions.next(), if !versions.is_empty() => {
                queues.finish_version_check(check, current, &node.metadata.snapshot(), node.now().mono)
            }
            count = orders.recv_many(&mut taken, MAX_ORDERS_AT_ONCE) => {
                if count == 0 {
                    return;
                }
                // Other shards may be about to order markers too. They then go into the same requests.
                history.yield_if_busy().await;
                while taken.len() < MAX_ORDERS_AT_ONCE && let Ok(order) = orders.try_recv() {
                    taken.push(order);
                }
                history.sent(taken.len());
                let (image, now) = (node.metadata.snapshot(), node.now().mono);
                taken.drain(..).flat_map(|order| queues.add(order, &image, now)).collect()
            }
            Ok(()) = metadata.changed() => queues.image_changed(&node.metadata.snapshot(), node.now().mono),
            () = sleep_until(wake) => Vec::new(),
        };
        deliver(&node, receipts);
    }
}

/// The version of the controllers' metadata at this moment. Retries until they respond.
async fn current_version(node: &Node) -> MetadataVersion {
    let (within, mut backoff) = (node.controllers.timing().call, node.config.intervals.backoff());
    loop {
        let call = node.controllers.call(Repeat::Safe, within, |target| {
            let mut client = Controllers::client(&target.channel);
            let request = timed(DescribeQuorumRequest { current: true, ..Default::default() }, within);
            async move { Ok(client.describe_quorum(request).await?.into_inner().metadata_version) }
        });
        match call.await {
            Ok(Some(version)) => return MetadataVersion(version),
            response => tracing::debug!(?response, "could not get the version of the metadata; retrying"),
        }
        tokio::time::sleep(backoff.next_pause(rand::random())).await;
    }
}

/// Tells the shards what became of their markers.
fn deliver(node: &Node, receipts: Vec<Receipt>) {
    let mut by_shard: BTreeMap<PartitionId, Vec<_>> = BTreeMap::new();
    for Receipt { shard, marked } in receipts {
        by_shard.entry(shard).or_default().push(marked);
    }
    for (shard, marked) in by_shard {
        // If the shard has moved, its next owner sends the markers again.
        let _ = node.transactions.send(shard, Message::Notice(TransactionCall::Marked(marked)));
    }
}

async fn write(node: &Node, request: MarkerRequest) -> MarkerResponse {
    let MarkerRequest { number, leader, markers } = request;
    let within = node.config.intervals.leader_call;
    let written = async {
        let channel = node.leaders.channel(&address(node, leader)?, ChannelUse::Markers)?;
        let mut request = Request::new(markers);
        request.set_timeout(within);
        let response = TransactionMarkerServiceClient::new(channel).write_markers(request).await;
        let response = response.map_err(|status| {
            let unreachable = || ApiError::new(ErrorCode::LeaderNotAvailable, status.message());
            ApiError::from_status(&status).unwrap_or_else(unreachable)
        })?;
        let code = |result: &thalweg_proto::internal::v1::MarkerResult| {
            result.error.as_ref().map(|error| ApiError::from_proto(error).code)
        };
        Ok(response.get_ref().results.iter().map(code).collect())
    };
    let late = || Err(ApiError::new(ErrorCode::RequestTimedOut, "no answer in time"));
    let response: Result<Vec<_>, ApiError> =
        tokio::time::timeout(within + LATE, written).await.unwrap_or_else(|_| late());
    let response = response.map_err(|error| {
        tracing::debug!(broker = %leader, %error, "could not write markers; repeating them");
        error.code
    });
    (number, response)
}

/// Time for the response to arrive, in addition to the broker's own deadline.
const LATE: Duration = Duration::from_secs(1);

fn address(node: &Node, leader: BrokerId) -> Result<Leader, ApiError> {
    let image = node.metadata.image();
    let broker = image.broker(leader);
    let broker = broker.ok_or_else(|| {
        ApiError::new(ErrorCode::LeaderNotAvailable, format!("broker {leader} is not registered"))
    })?;
    Ok(Leader { id: leader, endpoint: broker.internal_endpoint.to_string().into() })
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
