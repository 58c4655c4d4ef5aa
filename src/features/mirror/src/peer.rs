//! The calls between brokers.

use crate::{Mirrors, promote};
use futures_util::future::join_all;
use std::time::Duration;
use thalweg_cluster_logs::peers::failure::PeerError;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::mirror_peer_service_client::MirrorPeerServiceClient as Client;
use thalweg_proto::internal::v1::{
    CloseMirrorPartitionsRequest, ClosedMirrorPartition, GetMirrorStatusRequest, GetMirrorStatusResponse,
};
use thalweg_types::BrokerId;
use tokio::time::Instant;

/// The time limit for a broker's status.
const STATUS_TIME: Duration = Duration::from_secs(2);
/// The time limit for closing a broker's partitions.
const CLOSE_TIME: Duration = Duration::from_secs(10);
/// The largest response, in bytes.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

fn active_brokers(mirrors: &Mirrors) -> Vec<BrokerId> {
    mirrors.context.metadata.image().active_brokers().map(|broker| broker.id).collect()
}

/// What each active broker knows about a mirror.
pub async fn statuses(
    mirrors: &Mirrors,
    name: &str,
) -> Vec<(BrokerId, Result<GetMirrorStatusResponse, ApiError>)> {
    let ask = |broker| async move {
        let request = GetMirrorStatusRequest { name: name.to_owned() };
        if broker == mirrors.context.me {
            return (broker, Ok(mirrors.mirror_status(&request)));
        }
        let call = |channel, request| async move {
            Client::new(channel)
                .max_decoding_message_size(MAX_RESPONSE_BYTES)
                .get_mirror_status(request)
                .await
        };
        let response = mirrors.local.peers.call(broker, Instant::now() + STATUS_TIME, request, call).await;
        (broker, response.map_err(PeerError::into_error))
    };
    join_all(active_brokers(mirrors).into_iter().map(ask)).await
}

/// The partitions that their leaders have closed. Those of a broker that fails are missing.
pub async fn close(mirrors: &Mirrors, request: &CloseMirrorPartitionsRequest) -> Vec<ClosedMirrorPartition> {
    let ask = |broker| async move {
        if broker == mirrors.context.me {
            return promote::close_here(mirrors, request.clone()).await;
        }
        let call = |channel, request| async move {
            let mut client = Client::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
            client.close_mirror_partitions(request).await
        };
        let response =
            mirrors.local.peers.call(broker, Instant::now() + CLOSE_TIME, request.clone(), call).await;
        response.map_err(PeerError::into_error)
    };
    let responses = join_all(active_brokers(mirrors).into_iter().map(ask)).await;
    responses.into_iter().flatten().flat_map(|response| response.partitions).collect()
}
