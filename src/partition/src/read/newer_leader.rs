//! Lets a leader without the controllers find out whether another one has acknowledged records (ADR 13).

use crate::Engine;
use crate::repair::other_replicas;
use crate::replicas::Partition;
use futures_util::future::try_join_all;
use std::sync::Arc;
use thalweg_core::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::ReadReplicaResponse;
use tokio::time::{Instant, timeout_at};

/// Checks that no other replica has records of a later leader epoch, or a higher high watermark.
///
/// Errors: `LEADER_NOT_AVAILABLE` if one has, or does not answer before `until`.
pub async fn rule_out_newer_leader(
    engine: &Arc<Engine>,
    partition: &Partition,
    until: Instant,
) -> Result<(), ApiError> {
    let epoch = partition.role().leader_epoch;
    let is_newer = move |state: &ReadReplicaResponse| {
        LeaderEpoch(state.last_epoch) > epoch
            || Offset(state.high_watermark) > partition.log().high_watermark()
    };
    let ask = |broker: BrokerId| async move {
        let state = other_replicas::read(engine, partition, broker, Offset::ZERO, None, 0);
        let why = match timeout_at(until, state).await {
            Ok(Ok(state)) if is_newer(&state) => "has newer records",
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(_)) | Err(_) => "does not answer",
        };
        let message = format!(
            "the end of {} is not known: no controller confirms that broker {} still leads it, and broker \
             {broker} {why}; retry",
            partition.topic_partition(),
            engine.me
        );
        Err(ApiError::new(ErrorCode::LeaderNotAvailable, message))
    };
    let questions: Vec<_> = other_replicas::others(engine, partition).into_iter().map(ask).collect();
    try_join_all(questions).await.map(drop)
}
