//! Drains brokers. Runs on the leader.

use crate::balancer::{Balancer, View};
use crate::quorum::Quorum;
use std::sync::Arc;
use thalweg_metadata::command::DrainBroker;
use thalweg_metadata::{Command, deleted};
use thalweg_proto::{ApiError, v1};
use thalweg_types::BrokerId;

/// Starts or cancels moving all replicas off a broker.
pub async fn drain(
    quorum: &Quorum,
    balancer: &Arc<Balancer>,
    request: v1::DrainBrokerRequest,
) -> Result<v1::DrainBrokerResponse, ApiError> {
    let id = BrokerId(request.broker_id);
    let command = Command::DrainBroker(DrainBroker { id, cancel: request.cancel });
    let (version, _) = quorum.propose(&command).await?;
    let image = quorum.published().image();
    let deleted = image.needed_deleted_copies(id);
    let left = image.replicas_of(id) + deleted;
    let mut obstacles = balancer.with_view(move |view| obstacles(&view, id)).await?;
    obstacles.extend(deleted::drain_obstacle(deleted));
    tracing::info!(broker = %id, cancel = request.cancel, replicas = left, "broker is to be drained");
    Ok(v1::DrainBrokerResponse {
        replicas_left: u32::try_from(left).unwrap_or(u32::MAX),
        metadata_version: version.get(),
        obstacles,
    })
}

/// Why replicas cannot leave the broker, by a new plan. The latest plan may not know the drain yet.
fn obstacles(view: &View, id: BrokerId) -> Vec<String> {
    let is_draining = view.image.broker(id).is_some_and(|broker| broker.draining);
    if !is_draining || view.image.replicas_of(id) == 0 {
        return Vec::new();
    }
    let mut obstacles = view.plan().stuck_drains.remove(&id).unwrap_or_default().obstacles();
    if view.image.balancer().paused {
        obstacles.push("the balancer is paused; run `thalweg cluster balancer resume`".to_owned());
    }
    obstacles
}
