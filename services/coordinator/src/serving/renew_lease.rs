//! Gets a new lease for one shard when its memory may differ from its log.
//!
//! Writes that were sent under the old lease may still reach the log, so the shard must not write again with
//! the same producer epoch. The new lease has the next producer epoch. Its lease marker fences all earlier
//! writes, and the log is loaded up to the marker.

use crate::node::Node;
use std::time::Duration;
use thalweg_controller_client::{Controllers, Repeat, timed};
use thalweg_metadata::ShardLease;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::Shutdown;
use thalweg_types::{ErrorCode, LeaseEpoch, TopicPartition};
use tokio::time::Instant;

/// Minimum time between two leases of one shard. The cause may still exist, so do not retry too fast.
const MIN_LEASE_TIME: Duration = Duration::from_secs(2);

/// Asks the controllers for a new lease until there is one. Its epoch must be above `above`. `lease_over` is
/// triggered when the shard has another lease, or another owner. It first asks a little after `since`.
pub(super) async fn renew_lease(
    node: &Node,
    at: &TopicPartition,
    lease: &ShardLease,
    above: LeaseEpoch,
    lease_over: &Shutdown,
    since: Instant,
) {
    let asking = async {
        tokio::time::sleep_until(since + MIN_LEASE_TIME).await;
        let mut backoff = node.config.intervals.backoff();
        loop {
            match ask(node, at, lease, above).await {
                Ok(()) => return,
                // There is another lease already, or there will be: this process was fenced, or another one
                // has the shard.
                Err(error) if error.code == ErrorCode::StaleCoordinatorEpoch => {
                    tracing::info!(shard = %at, %error, "the lease is over");
                    return;
                }
                Err(error) => tracing::debug!(shard = %at, %error, "could not renew the lease; retrying"),
            }
            tokio::time::sleep(backoff.next_pause(rand::random())).await;
        }
    };
    tokio::select! {
        () = asking => {}
        () = lease_over.triggered() => {}
    }
}

async fn ask(
    node: &Node,
    at: &TopicPartition,
    lease: &ShardLease,
    above: LeaseEpoch,
) -> Result<(), ApiError> {
    let epoch = *node.membership.epoch.borrow();
    let request = internal::RenewShardLeaseRequest {
        coordinator_id: node.config.node_id.get(),
        coordinator_epoch: epoch.map_or(-1, |epoch| epoch.get()),
        topic: at.topic.to_string(),
        partition: at.partition.get(),
        lease_epoch: lease.epoch.get(),
        above_epoch: above.get(),
    };
    let within = node.controllers.timing().call;
    // If a first attempt succeeded, the second one is refused, because the lease epoch has changed.
    let call = node.controllers.call(Repeat::Safe, within, |target| {
        let mut client = Controllers::client(&target.channel);
        let request = timed(request.clone(), within);
        async move { client.renew_shard_lease(request).await.map(drop) }
    });
    call.await
}
