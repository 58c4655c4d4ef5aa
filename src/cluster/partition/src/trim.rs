//! Waits until a trim is durable on all in-sync replicas.
//!
//! The leader sends its log start with each message. A follower writes it to its disk, and reports that with its
//! position. A replica that was not in sync must do the same before it joins the ISR.

use crate::replicas::Partition;
use crate::replicas::leader_state::TrimProgress;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::time::{Instant, timeout_at};

/// Waits until no replica that can become the leader has records below `start` after a crash. This broker must have
/// [deleted](crate::retention::delete_before) them as the leader in `epoch`.
///
/// Errors: `NOT_LEADER`, `NOT_ENOUGH_REPLICAS_AFTER_APPEND`, `REQUEST_TIMED_OUT`. The trim can be repeated.
pub async fn confirm(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    start: Offset,
    until: Instant,
) -> Result<(), ApiError> {
    // The controllers have committed the start of a tiered partition.
    if partition.uses_tier() && partition.tier_state().is_some_and(|tier| tier.start >= start) {
        return Ok(());
    }
    let unconfirmed = |code, why: &str| {
        let name = partition.topic_partition();
        ApiError::new(
            code,
            format!("the trim of {name} is not durable yet, so its records can return: {why}"),
        )
    };
    let (waiter, registration) = partition.new_waiter();
    loop {
        registration.acknowledge();
        let follower = match partition.trim_progress(epoch, start) {
            Some(TrimProgress::Durable) => return Ok(()),
            Some(TrimProgress::WaitsFor(follower)) => follower,
            Some(TrimProgress::TooFewInSync) => {
                let why =
                    "fewer replicas are in sync than min.insync.replicas requires; retry when they are back";
                return Err(unconfirmed(ErrorCode::NotEnoughReplicasAfterAppend, why));
            }
            Some(TrimProgress::NotReportedBy(follower)) => {
                let why = format!(
                    "broker {follower} has a version that cannot confirm it; retry after its upgrade"
                );
                return Err(unconfirmed(ErrorCode::NotEnoughReplicasAfterAppend, &why));
            }
            None => return Err(unconfirmed(ErrorCode::NotLeader, "the leader has changed; retry")),
        };
        if timeout_at(until, waiter.marked()).await.is_err() {
            let why = format!("broker {follower} has not stored it in time; retry");
            return Err(unconfirmed(ErrorCode::RequestTimedOut, &why));
        }
        waiter.take_ready(&mut Vec::new());
    }
}
