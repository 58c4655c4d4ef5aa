//! The unary Produce for partitions on any broker: forwards the records to their leaders.

use super::PARTS_AT_ONCE;
use super::idempotent::{self, is_idempotent};
use super::pieces::{oversized, produce_to_one};
use super::route::{Route, leads_all, route_by_id};
use super::split_request::{merge, split};
use crate::access::Access;
use crate::forward::Forwarder;
use crate::peers::LeaderRetry;
use crate::peers::failure::{Failure, can_retry, interrupted, results_without_routing, without_routing};
use crate::produce::fence::Writer;
use crate::produce::request::{ProduceOptions, has_no_answer};
use crate::produce::{unary, weight};
use futures_util::{StreamExt, stream};
use std::sync::atomic::Ordering;
use thalweg_core::{ErrorCode, Offset};
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// Serves one call. `deadline` is the time by which the answer must leave, if the call has a deadline.
pub async fn produce(
    forwarder: &Forwarder,
    request: v1::ProduceRequest,
    deadline: Option<Instant>,
) -> Result<v1::ProduceResponse, ApiError> {
    if request.routing() == v1::Routing::LeaderOnly && request.delay.is_none() {
        return unary::produce(&forwarder.writes, request, Writer::Client(Access::Unlimited), deadline).await;
    }
    // If this broker loses the leadership before the acks, it repeats an idempotent write at the next leader.
    let is_repeatable = request.partition.is_some() && is_idempotent(&request) && !has_no_answer(&request);
    let is_local = is_local(forwarder, &request);
    if is_local && !is_repeatable {
        let answer =
            unary::produce(&forwarder.writes, request, Writer::Client(Access::Unlimited), deadline).await;
        let mut answer = answer.map_err(without_routing)?;
        results_without_routing(&mut answer);
        return Ok(answer);
    }
    // A local write charges its memory by itself.
    let Some(_charge) = forwarder.in_flight.try_charge(if is_local { 0 } else { weight(&request) }) else {
        return Err(ApiError::new(
            ErrorCode::Throttled,
            "the memory limit for unacknowledged records is reached; retry after a pause",
        ));
    };
    let without_acks = has_no_answer(&request);
    let partition = request.partition.unwrap_or(-1);
    let until = Instant::now() + ProduceOptions::of(&request)?.timeout;
    let until = deadline.map_or(until, |deadline| until.min(deadline));
    if let (None, Some(v1::produce_request::Payload::Records(set))) = (request.partition, &request.payload) {
        crate::produce::records::check(&set.records)?;
    }
    let validated = match !is_local && needs_early_validation(&request) {
        true => forwarder.writes.schemas.validate(&Access::Unlimited, &request).await,
        false => Ok(()),
    };
    let answer = match (validated, request.partition) {
        (Err(error), _) => Err(error),
        (Ok(()), Some(_)) => produce_to_one(forwarder, request, until).await,
        (Ok(()), None) if !matches!(request.payload, Some(v1::produce_request::Payload::Records(_))) => {
            produce_to_one(forwarder, request, until).await
        }
        (Ok(()), None) => produce_to_many(forwarder, request, until).await,
    };
    match answer {
        Err(error) if without_acks => {
            tracing::debug!(%error, "a produce request without acks was refused");
            let empty_result = v1::ProduceResult {
                partition,
                base_offset: Offset::NONE.get(),
                last_offset: Offset::NONE.get(),
                log_append_time_ms: -1,
                ..Default::default()
            };
            Ok(v1::ProduceResponse { results: vec![empty_result], ..Default::default() })
        }
        answer => answer,
    }
}

/// Whether this broker validates a request that it does not append. Plain records may become several requests, and an
/// invalid one must refuse all. Delayed records do not go to their leader.
pub fn needs_early_validation(request: &v1::ProduceRequest) -> bool {
    request.delay.is_some() || matches!(request.payload, Some(v1::produce_request::Payload::Records(_)))
}

/// Whether this broker handles the request itself, because it leads the partitions and the records fit one
/// batch, or because the request is invalid.
pub fn is_local(forwarder: &Forwarder, request: &v1::ProduceRequest) -> bool {
    use v1::produce_request::Payload;
    let any = v1::Routing::try_from(request.routing).is_ok_and(|routing| routing != v1::Routing::LeaderOnly);
    if ProduceOptions::of(request).is_err() || (!any && request.delay.is_none()) {
        return true;
    }
    if request.delay.is_some() || oversized(forwarder, request).is_some() {
        return false;
    }
    match (&request.payload, request.partition) {
        (None, _) | (Some(Payload::RecordBatch(_)), None) => true,
        (_, Some(partition)) => {
            let route = route_by_id(forwarder, &request.topic, &request.topic_id, partition);
            matches!(route, Route::Local | Route::Invalid(_))
        }
        (Some(Payload::Records(set)), None) => {
            crate::produce::records::check(&set.records).is_err()
                || forwarder.engine.metadata.partition_count(&request.topic).is_none()
                || leads_all(forwarder, &request.topic)
        }
    }
}

/// Sends a request that names its partition to the leader, as one batch. Retries until `until` while no leader
/// has done anything. An idempotent request is also retried if its leader changes or stops.
pub async fn send(
    forwarder: &Forwarder,
    mut request: v1::ProduceRequest,
    until: Instant,
) -> Result<v1::ProduceResponse, ApiError> {
    if request.expected_offset.is_some() {
        crate::delay::check_level(&forwarder.engine)?;
    }
    let partition = request.partition.unwrap_or(-1);
    request.routing = v1::Routing::LeaderOnly as i32;
    let encoded = idempotent::encode(forwarder, &mut request)?;
    let names_id = !request.topic_id.is_empty();
    let is_repeatable = is_idempotent(&request);
    // The error of an earlier attempt that may have written the batch.
    let mut earlier = None;
    let mut retry = LeaderRetry::new(&forwarder.engine, until);
    loop {
        retry.begin_attempt();
        if !names_id {
            // A leader that has not learned of a deletion yet would write to the deleted topic.
            let known = forwarder.engine.known_topic(&request.topic);
            request.topic_id = known.map(|known| known.id.0.to_vec().into()).unwrap_or_default();
        }
        let outcome = match route_by_id(forwarder, &request.topic, &request.topic_id, partition) {
            Route::Local => {
                match unary::produce(
                    &forwarder.writes,
                    request.clone(),
                    Writer::Client(Access::Unlimited),
                    Some(until),
                )
                .await
                {
                    Err(error) if can_retry(&error) => Err(Failure::NotDone(error)),
                    Err(error) => Err(Failure::Rejected(error)),
                    Ok(answer) => Ok(answer),
                }
            }
            Route::Remote(leader) => {
                request.timeout_ms = remaining_ms(until);
                if forwarder.engine.is_in_other_rack(leader) {
                    forwarder
                        .engine
                        .cross_rack
                        .forwarded_writes
                        .fetch_add(weight(&request) as u64, Ordering::Relaxed);
                }
                forwarder
                    .peers
                    .call(leader, until, request.clone(), |channel, request| async move {
                        ProducerServiceClient::new(channel).produce(request).await
                    })
                    .await
            }
            Route::NoLeader(error) => Err(Failure::NotDone(error)),
            Route::Invalid(error) => Err(Failure::Rejected(error)),
        };
        let (error, may_retry) = match outcome {
            Ok(mut answer) => {
                if let Some(count) = encoded {
                    idempotent::add_positions(&mut answer, count);
                }
                return Ok(answer);
            }
            Err(Failure::NotDone(error)) => (without_routing(error), true),
            Err(Failure::Unknown(error)) if Instant::now() < until => (interrupted(error), is_repeatable),
            Err(Failure::Unknown(error) | Failure::Rejected(error)) => {
                let is_interrupted = error.code == ErrorCode::NotLeader;
                (without_routing(error), is_interrupted && is_repeatable)
            }
        };
        if !may_retry || !retry.wait(&forwarder.engine).await {
            // Only these errors tell what has become of an earlier attempt.
            let is_certain = matches!(error.code, ErrorCode::DuplicateSequence | ErrorCode::OffsetConflict)
                && !error.may_fit_later();
            let mut error = earlier.filter(|_| !is_certain).unwrap_or(error);
            if encoded.is_some() && error.field.as_deref() == Some("record_batch") {
                error = error.with_field("records");
            }
            return Err(error);
        }
        if error.maybe_written() {
            earlier = Some(error);
        }
    }
}

/// Splits a request without a partition by the keys of its records.
async fn produce_to_many(
    forwarder: &Forwarder,
    request: v1::ProduceRequest,
    until: Instant,
) -> Result<v1::ProduceResponse, ApiError> {
    let parts = split(forwarder, request)?;
    let (requests, places) = (parts.requests, parts.places);
    let mut answers: Vec<_> = stream::iter(requests.into_iter().enumerate())
        .map(|(at, request)| async move {
            let partition = request.partition.unwrap_or(-1);
            (at, partition, produce_to_one(forwarder, request, until).await)
        })
        .buffer_unordered(PARTS_AT_ONCE)
        .collect()
        .await;
    answers.sort_unstable_by_key(|(at, ..)| *at);
    merge(answers.into_iter().map(|(_, partition, answer)| (partition, answer)).collect(), &places)
}

/// The time that is left, for `timeout_ms`. At least 1, because 0 means the default.
fn remaining_ms(until: Instant) -> u32 {
    let left = until.saturating_duration_since(Instant::now()).as_millis();
    u32::try_from(left).unwrap_or(u32::MAX).clamp(1, crate::produce::request::MAX_TIMEOUT_MS)
}
