//! Removes a drained broker from the metadata after it has stopped. Runs on the leader.

use crate::quorum::Quorum;
use std::time::Duration;
use thalweg_metadata::command::BrokerRef;
use thalweg_metadata::deleted::drain_obstacle;
use thalweg_metadata::{Command, MetadataImage};
use thalweg_proto::{ApiError, v1};
use thalweg_types::{BrokerId, ErrorCode};

/// How long a request waits until a drained broker is fenced. A script sends it right after it has stopped the process.
/// This is shorter than the time limit of a broker's call to the controllers.
const STOP_WAIT: Duration = Duration::from_secs(3);

/// Removes a broker from the metadata. The broker must be down, and hold no data that the cluster needs.
///
/// Errors: `UNKNOWN_BROKER`, `POLICY_VIOLATION`, and `REQUEST_TIMED_OUT` while a drained broker is stopping.
pub async fn unregister(
    quorum: &Quorum,
    request: v1::UnregisterBrokerRequest,
) -> Result<v1::UnregisterBrokerResponse, ApiError> {
    let id = BrokerId(request.broker_id);
    quorum.current_image().await?;
    let mut changed = quorum.published().feed.version();
    let stopped = changed.wait_for(|_| !is_drained_and_alive(&quorum.published().image(), id));
    // `check` explains why the wait has failed.
    let _ = tokio::time::timeout(STOP_WAIT, stopped).await;
    let broker = check(&quorum.published().image(), id)?;
    let (version, _) = quorum.propose(&Command::UnregisterBroker(broker)).await?;
    tracing::info!(broker = %id, "broker unregistered");
    Ok(v1::UnregisterBrokerResponse { metadata_version: version.get() })
}

/// Fences a drained broker that has asked to stop and closed its session, so that it can be unregistered at once.
pub async fn fence_if_drained(quorum: &Quorum, broker: BrokerRef) {
    if !is_drained_and_alive(&quorum.published().image(), broker.id) {
        return;
    }
    if let Err(error) = quorum.propose(&Command::FenceBroker(broker)).await {
        tracing::debug!(broker = %broker.id, %error, "the stopped broker is fenced when its session expires");
    }
}

fn is_drained_and_alive(image: &MetadataImage, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.draining && !broker.fenced) && image.replicas_of(id) == 0
}

/// The registration of a broker that may be unregistered.
fn check(image: &MetadataImage, id: BrokerId) -> Result<BrokerRef, ApiError> {
    let refuse = |code: ErrorCode, message: String| Err(ApiError::new(code, message).with_field("broker_id"));
    let Some(known) = image.broker(id) else {
        return refuse(ErrorCode::UnknownBroker, format!("there is no broker {id}"));
    };
    if known.in_controlled_shutdown && is_drained_and_alive(image, id) {
        return refuse(ErrorCode::RequestTimedOut, format!("broker {id} is still stopping; retry"));
    }
    if !known.fenced {
        let message = format!("broker {id} is alive at {}; stop it first", known.internal_endpoint);
        return refuse(ErrorCode::PolicyViolation, message);
    }
    let left = image.replicas_of(id);
    if left > 0 {
        let message = format!("broker {id} holds {left} replicas; drain it first, or delete their topics");
        return refuse(ErrorCode::PolicyViolation, message);
    }
    if let Some(obstacle) = drain_obstacle(image.needed_deleted_copies(id)) {
        return refuse(ErrorCode::PolicyViolation, format!("broker {id}: {obstacle}"));
    }
    Ok(BrokerRef { id, epoch: known.epoch })
}
