//! Finds the shards, and sends a call to the broker that must serve it.

use super::{Delays, check_level};
use crate::local::time_left;
use crate::peers::failure::{Failure, can_retry, interrupted, without_routing};
use crate::peers::{LeaderRetry, MeteredChannel};
use thalweg_core::metadata::shards::DELAYED_TOPIC;
use thalweg_core::{BrokerId, ErrorCode, PartitionId};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::delay_shard_service_client::DelayShardServiceClient;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// The largest answer of a shard, in bytes.
const MAX_ANSWER_BYTES: usize = 64 << 20;

/// The client for another broker's shards.
pub(super) type ShardClient = DelayShardServiceClient<MeteredChannel>;

/// Where a call goes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Destination<'a> {
    /// The topic and the partition whose leader serves the call.
    pub leader_of: (&'a str, i32),
    /// Whether the call may be sent again if its result is not known.
    pub is_repeatable: bool,
    /// When to give up.
    pub until: Instant,
}

impl Destination<'_> {
    /// A repeatable call to a shard.
    pub fn shard(number: i32, until: Instant) -> Destination<'static> {
        Destination { leader_of: (DELAYED_TOPIC, number), is_repeatable: true, until }
    }
}

/// The number of shards. `None` before the first delayed record.
pub(super) fn shard_count(delays: &Delays) -> Option<u32> {
    let image = delays.engine.metadata.image();
    let topic = image.topic(DELAYED_TOPIC).filter(|topic| topic.internal)?;
    u32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)
}

/// Creates `__delayed` if it does not exist, and returns the number of shards.
///
/// Errors: `INCOMPATIBLE_FEATURE_LEVEL`, and those of the controllers.
pub(super) async fn create_topic(delays: &Delays, until: Instant) -> Result<u32, ApiError> {
    if let Some(count) = shard_count(delays) {
        return Ok(count);
    }
    check_level(&delays.engine)?;
    let local = &delays.transactions.local;
    let version = local.controller.create_delayed_topic(time_left(until)).await?;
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
pub(super) fn of_shard(error: ApiError) -> ApiError {
    if matches!(error.code, ErrorCode::UnknownTopic | ErrorCode::UnknownPartition) {
        not_known_yet()
    } else {
        error
    }
}

/// Serves a call with `here` if this broker is the leader, and otherwise sends it with `there`. Retries while the
/// leader changes.
pub(super) async fn call<Q, A, H, T>(
    delays: &Delays,
    to: Destination<'_>,
    request: Q,
    here: impl Fn(Q) -> H,
    there: impl Fn(ShardClient, Request<Q>) -> T,
) -> Result<A, ApiError>
where
    Q: Clone,
    H: Future<Output = Result<A, ApiError>>,
    T: Future<Output = Result<Response<A>, Status>>,
{
    let (engine, Destination { leader_of: (topic, partition), is_repeatable, until }) = (&delays.engine, to);
    let mut retry = LeaderRetry::new(engine, until);
    // The error of an earlier attempt that may have had its effect.
    let mut earlier = None;
    loop {
        retry.begin_attempt();
        let leader = engine
            .metadata
            .image()
            .topic(topic)
            .and_then(|found| Some(found.partition(PartitionId(partition))?.leader));
        let outcome = match leader.filter(|leader| *leader != BrokerId::NONE) {
            None => Err(Failure::NotDone(of_shard(engine.not_led_here(topic, partition)))),
            Some(leader) if leader == engine.me => here(request.clone()).await.map_err(Failure::of_error),
            Some(leader) => {
                let send = |channel, request| {
                    there(ShardClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES), request)
                };
                delays.transactions.peers.call(leader, until, request.clone(), send).await
            }
        };
        let (error, may_retry) = match outcome {
            Ok(answer) => return Ok(answer),
            Err(Failure::NotDone(error)) => (without_routing(error), true),
            Err(Failure::Unknown(error)) => (interrupted(error), is_repeatable),
            Err(Failure::Rejected(error)) => {
                let is_interrupted = error.code == ErrorCode::NotLeader && !can_retry(&error);
                (without_routing(error), is_interrupted && is_repeatable)
            }
        };
        if !may_retry || !retry.wait(engine).await {
            return Err(earlier.unwrap_or(error));
        }
        if error.maybe_written() {
            earlier = Some(error);
        }
    }
}
