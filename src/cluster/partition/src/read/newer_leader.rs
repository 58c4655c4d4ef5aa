//! Lets a leader without the controllers find out whether another one has acknowledged records
//! (design/replication.md).

use crate::Engine;
use crate::repair::other_replicas;
use crate::replicas::Partition;
use futures_util::future::try_join_all;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::ReadReplicaResponse;
use thalweg_types::{BrokerId, ErrorCode, LeaderEpoch, Offset};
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
    let ask = |broker: BrokerId| async move {
        let state = other_replicas::read(engine, partition, broker, Offset::ZERO, None, 0);
        let why = match timeout_at(until, state).await {
            Ok(Ok(state)) if is_newer(&state, epoch, partition.log().high_watermark()) => "has newer records",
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

/// Whether a replica's state shows a later leader than one with this epoch and high watermark. A later leader
/// can commit records without appending any, so the epoch alone does not tell.
fn is_newer(replica: &ReadReplicaResponse, epoch: LeaderEpoch, high_watermark: Offset) -> bool {
    LeaderEpoch(replica.last_epoch) > epoch || Offset(replica.high_watermark) > high_watermark
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_epoch_or_a_higher_high_watermark_shows_a_later_leader() {
        let shows_later = |last_epoch, high_watermark| {
            let replica = ReadReplicaResponse { last_epoch, high_watermark, ..Default::default() };
            is_newer(&replica, LeaderEpoch(3), Offset(10))
        };
        assert!(!shows_later(3, 10));
        assert!(!shows_later(2, 4), "a follower that lags");
        assert!(shows_later(4, 4));
        assert!(shows_later(3, 11));
    }
}
