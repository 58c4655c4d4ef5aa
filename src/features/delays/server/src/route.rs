//! Finds the shards, and sends a call to the broker that must serve it.

use super::Delays;
use futures_util::{FutureExt, TryFutureExt};
use thalweg_cluster_logs::local::{InternalTopic, time_left};
use thalweg_cluster_logs::peers::MeteredChannel;
use thalweg_cluster_logs::peers::failure::{PeerError, interrupted};
use thalweg_cluster_logs::retry::{Leader, LeaderCall};
use thalweg_cluster_logs::{CallFuture, LocalBroker};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::delay_shard_service_client::DelayShardServiceClient;
use thalweg_types::ErrorCode;
use thalweg_types::internal_topics::DELAYED_TOPIC;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// The largest answer of a shard, in bytes.
const MAX_ANSWER_BYTES: usize = 64 << 20;

/// The client for another broker's shards.
pub type ShardClient = DelayShardServiceClient<MeteredChannel>;

/// An idempotent call to the leader of a partition.
pub fn to_partition(topic: &str, partition: i32, until: Instant) -> LeaderCall<'_> {
    LeaderCall {
        topic,
        topic_id: &[],
        partition,
        is_idempotent: true,
        if_invalid: |error| PeerError::of_error(of_shard(error)),
        until,
    }
}

/// An idempotent call to the leader of a shard.
pub fn to_shard(number: i32, until: Instant) -> LeaderCall<'static> {
    to_partition(DELAYED_TOPIC, number, until)
}

/// The number of shards. `None` before the first delayed record.
pub fn shard_count(delays: &Delays) -> Option<u32> {
    let image = delays.context.metadata.image();
    let topic = image.topic(DELAYED_TOPIC).filter(|topic| topic.internal)?;
    u32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)
}

/// Creates `__delayed` if it does not exist, and returns the number of shards.
///
/// Errors: those of the controllers.
pub async fn create_topic(delays: &Delays, until: Instant) -> Result<u32, ApiError> {
    if let Some(count) = shard_count(delays) {
        return Ok(count);
    }
    let local = &delays.local;
    let version = local.controller.create_internal_topic(InternalTopic::Delayed, time_left(until)).await?;
    let _ = local.wait_applied(version.get(), until).await;
    shard_count(delays).ok_or_else(not_known_yet)
}

fn not_known_yet() -> ApiError {
    ApiError::new(
        ErrorCode::LeaderNotAvailable,
        format!("the broker does not know the topic {DELAYED_TOPIC} yet; retry"),
    )
}

/// The error of a shard's lookup. A client must not conclude that its own topic is unknown.
pub fn of_shard(error: ApiError) -> ApiError {
    if matches!(error.code, ErrorCode::UnknownTopic | ErrorCode::UnknownPartition) {
        not_known_yet()
    } else {
        error
    }
}

/// Serves a call with `here` if this broker is the leader, and otherwise sends it with `there`. Retries while
/// the leader changes.
pub fn call<'a, Q, A, F>(
    local: &'a LocalBroker,
    to: LeaderCall<'a>,
    request: Q,
    here: impl Fn(Q) -> CallFuture<'a, A> + Send + Sync + 'a,
    there: impl Fn(ShardClient, Request<Q>) -> F + Copy + Send + Sync + 'a,
) -> CallFuture<'a, A>
where
    Q: Clone + Send + Sync + 'static,
    A: Send + 'static,
    F: Future<Output = Result<Response<A>, Status>> + Send + 'a,
{
    let send = move |channel: MeteredChannel, request: Request<Q>| {
        there(ShardClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES), request)
    };
    local.at_leader(to, move |leader| match leader {
        Leader::Local => here(request.clone()).map_err(PeerError::of_error).boxed(),
        Leader::Remote(id) => local.peers.call(id, to.until, request.clone(), send).map_err(of_peer).boxed(),
    })
}

/// Reports an unknown outcome as `WRITE_INTERRUPTED`, also after the deadline.
fn of_peer(failure: PeerError) -> PeerError {
    match failure {
        PeerError::Unknown(error) => PeerError::Unknown(interrupted(error)),
        other => other,
    }
}
