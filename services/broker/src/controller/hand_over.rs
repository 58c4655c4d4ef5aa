//! Asks the controllers to elect other leaders for partitions that this broker leads but cannot serve. The
//! requests of all partitions are sent together, one call at a time.
//!
//! The controllers choose the new leader among the replicas that have all committed records. If there is
//! none, the leadership stays here. The broker learns the result from the metadata.

use super::Reports;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::replicas::{HandOver, HandOverReason};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::ErrorCode;
use thalweg_types::limits::MAX_PARTITION_CHANGES;

/// The pause between two calls, whatever the result. It also limits how often the broker asks about a
/// partition that no other replica can lead.
const PAUSE: Duration = Duration::from_secs(1);

/// Sends the requests until the broker stops.
pub async fn run(reports: Arc<Reports>) {
    loop {
        tokio::select! {
            () = reports.engine.hand_overs.requested() => {}
            () = reports.engine.shutdown.triggered() => return,
        }
        let requests = reports.engine.hand_overs.take(MAX_PARTITION_CHANGES);
        if !requests.is_empty() {
            send(&reports, &requests).await;
        }
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            () = reports.engine.shutdown.triggered() => return,
        }
    }
}

fn to_proto(request: &HandOver) -> internal::HandOverPartition {
    internal::HandOverPartition {
        topic_id: request.partition.topic_id().0.to_vec().into(),
        partition: request.partition.topic_partition().partition.get(),
        leader_epoch: request.leader_epoch.get(),
        damaged: request.reason == HandOverReason::Damaged,
        fit_followers: request.partition.active_followers().iter().map(|id| id.get()).collect(),
    }
}

async fn send(reports: &Reports, requests: &[HandOver]) {
    let Some(own_epoch) = reports.controller.epoch() else { return };
    let request = internal::HandOverPartitionsRequest {
        broker_id: reports.config.node_id.get(),
        broker_epoch: own_epoch.get(),
        partitions: requests.iter().map(to_proto).collect(),
    };
    match reports.controller.hand_over_partitions(request, reports.config.intervals.controller_call).await {
        Ok(answer) => {
            for (request, result) in requests.iter().zip(answer.results) {
                log_result(request, result.error.as_ref().map(ApiError::from_proto));
            }
        }
        Err(error) => {
            tracing::warn!(%error, partitions = requests.len(), "the controllers did not answer a request to hand over leaderships");
        }
    }
}

fn log_result(request: &HandOver, error: Option<ApiError>) {
    let (partition, reason) = (request.partition.topic_partition(), request.reason);
    match error {
        None => tracing::warn!(%partition, ?reason, "another replica leads instead of this one"),
        Some(error) if error.code == ErrorCode::LeaderNotAvailable => {
            tracing::debug!(%partition, ?reason, "no other replica can lead");
        }
        Some(error) => tracing::info!(%partition, ?reason, %error, "the leadership was not handed over"),
    }
}
