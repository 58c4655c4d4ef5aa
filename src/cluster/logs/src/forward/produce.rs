//! The unary Produce for partitions on any broker: forwards the records to their leaders.

use super::idempotent::is_idempotent;
use super::pieces::{oversized, produce_to_one};
use super::route::leads_all;
use super::split_request::{merge, split};
use crate::ClusterLogs;
use crate::caller::Access;
use crate::peers::failure::{PeerError, results_without_routing, without_routing};
use crate::produce::admission::Validated;
use crate::produce::fence::Writer;
use crate::produce::records::has_message_ids;
use crate::produce::request::{ProduceOptions, has_no_answer};
use crate::produce::{admission, unary, weight};
use crate::retry::{Leader, LeaderCall, PARTS_AT_ONCE, Route};
use futures_util::{FutureExt, StreamExt, stream};
use std::sync::atomic::Ordering;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tokio::time::Instant;

/// Serves the call of a client whose right to write is checked.
pub async fn produce_as(
    logs: &ClusterLogs,
    access: Access,
    request: v1::ProduceRequest,
    deadline: Option<Instant>,
) -> Result<v1::ProduceResponse, ApiError> {
    admission::refuse_hidden_request(&request)?;
    if !has_no_answer(&request) && admission::needs_callers_rights(&logs.writes, &access, &request.topic) {
        admission::validate_request(&logs.writes, &access, &request).await?;
    }
    produce(logs, request, deadline).await
}

/// Serves one call. `deadline` is the time by which the answer must leave, if the call has a deadline.
pub async fn produce(
    logs: &ClusterLogs,
    request: v1::ProduceRequest,
    deadline: Option<Instant>,
) -> Result<v1::ProduceResponse, ApiError> {
    if request.routing() == v1::Routing::LeaderOnly && request.delay.is_none() {
        return unary::produce(&logs.writes, request, Writer::Client(Access::Unlimited), deadline).await;
    }
    // If this broker loses the leadership before the acks, it repeats an idempotent write at the next leader.
    let is_repeatable = request.partition.is_some() && is_idempotent(&request) && !has_no_answer(&request);
    let has_ids = has_message_ids(&request);
    // Records with ids take the way of forwarded ones, which is retried while a new leader loads its ids.
    let is_local = !has_ids && is_local(logs, &request);
    if is_local && !is_repeatable {
        let answer = unary::produce(&logs.writes, request, Writer::Client(Access::Unlimited), deadline).await;
        let mut answer = answer.map_err(without_routing)?;
        results_without_routing(&mut answer);
        return Ok(answer);
    }
    // A local write charges its memory by itself.
    let Some(_charge) = logs.local.in_flight.try_charge(if is_local { 0 } else { weight(&request) }) else {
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
    let validated = if !is_local && needs_early_validation(&request) {
        admission::validate_request(&logs.writes, &Access::Unlimited, &request).await.map(Some)
    } else {
        Ok(None)
    };
    let is_plain = matches!(request.payload, Some(v1::produce_request::Payload::Records(_)));
    let answer = match validated {
        Err(error) => Err(error),
        Ok(validated) if is_plain && request.partition.is_none() => {
            produce_to_many(logs, request, validated, until).await
        }
        Ok(validated) => produce_to_one(logs, request, validated, until).await,
    };
    match answer {
        Err(error) if without_acks => {
            logs.local.refused_without_acks(&error);
            Ok(unary::response_without_acks(partition))
        }
        answer => answer,
    }
}

/// Whether a forwarded request is validated before it is split. Plain records may become several requests,
/// and an invalid record must refuse all of them. Delayed records do not go to their leader.
pub fn needs_early_validation(request: &v1::ProduceRequest) -> bool {
    let is_plain = matches!(request.payload, Some(v1::produce_request::Payload::Records(_)));
    is_plain || request.delay.is_some()
}

/// Whether this broker handles the request itself, because it leads the partitions and the records fit one
/// batch, or because the request is invalid.
pub fn is_local(logs: &ClusterLogs, request: &v1::ProduceRequest) -> bool {
    use v1::produce_request::Payload;
    let any = v1::Routing::try_from(request.routing).is_ok_and(|routing| routing != v1::Routing::LeaderOnly);
    if ProduceOptions::of(request).is_err() || (!any && request.delay.is_none()) {
        return true;
    }
    if request.delay.is_some() || oversized(logs, request).is_some() {
        return false;
    }
    match (&request.payload, request.partition) {
        (None, _) | (Some(Payload::RecordBatch(_)), None) => true,
        (_, Some(partition)) => {
            let route = logs.local.route_by_id(&request.topic, &request.topic_id, partition);
            matches!(route, Route::Local | Route::Invalid(_))
        }
        (Some(Payload::Records(set)), None) => {
            crate::produce::records::check(&set.records).is_err()
                || logs.local.engine.metadata.partition_count(&request.topic).is_none()
                || leads_all(logs, &request.topic)
        }
    }
}

/// Sends a request that names its partition to the leader, as one batch. Retries until `until` while no
/// leader has done anything. An idempotent request is also retried if its leader changes or stops.
pub async fn send(
    logs: &ClusterLogs,
    mut request: v1::ProduceRequest,
    until: Instant,
) -> Result<v1::ProduceResponse, ApiError> {
    let partition = request.partition.unwrap_or(-1);
    request.routing = v1::Routing::LeaderOnly as i32;
    // The answer may be merged with those of other pieces and partitions, which needs its positions.
    request.positions_optional = false;
    let call = LeaderCall {
        topic: &request.topic,
        topic_id: &request.topic_id,
        partition,
        is_idempotent: is_idempotent(&request),
        if_invalid: PeerError::Rejected,
        until,
    };
    logs.local.at_leader(call, |leader| send_once(logs, leader, request.clone(), until).boxed()).await
}

/// Makes one attempt of [`send`].
async fn send_once(
    logs: &ClusterLogs,
    leader: Leader,
    mut request: v1::ProduceRequest,
    until: Instant,
) -> Result<v1::ProduceResponse, PeerError> {
    let engine = &logs.local.engine;
    if request.topic_id.is_empty() {
        // A leader that has not learned of a deletion yet would write to the deleted topic.
        let known = engine.known_topic(&request.topic);
        let known = known.ok_or_else(|| PeerError::Rejected(engine.unknown_topic(&request.topic)))?;
        request.topic_id = known.id.0.to_vec().into();
    }
    let Leader::Remote(leader) = leader else {
        let writer = Writer::Client(Access::Unlimited);
        return unary::produce(&logs.writes, request, writer, Some(until)).await.map_err(PeerError::of_error);
    };
    request.timeout_ms = remaining_ms(until);
    if engine.is_in_other_rack(leader) {
        engine.cross_rack.forwarded_writes.fetch_add(weight(&request) as u64, Ordering::Relaxed);
    }
    let call = |channel, request| async move { ProducerServiceClient::new(channel).produce(request).await };
    logs.local.peers.call(leader, until, request, call).await
}

/// Splits a request without a partition by the keys of its records.
async fn produce_to_many(
    logs: &ClusterLogs,
    request: v1::ProduceRequest,
    validated: Option<Validated>,
    until: Instant,
) -> Result<v1::ProduceResponse, ApiError> {
    let parts = split(logs, request)?;
    let requests = parts.requests;
    let places = parts.places;
    let mut answers: Vec<_> = stream::iter(requests.into_iter().enumerate())
        .map(|(at, request)| async move {
            let partition = request.partition.unwrap_or(-1);
            (at, partition, produce_to_one(logs, request, validated, until).await)
        })
        .buffer_unordered(PARTS_AT_ONCE)
        .collect()
        .await;
    answers.sort_unstable_by_key(|(at, ..)| *at);
    let answers = answers.into_iter().map(|(_, partition, answer)| (partition, answer));
    merge(answers.collect(), &places)
}

/// The time that is left, for `timeout_ms`. At least 1, because 0 means the default.
fn remaining_ms(until: Instant) -> u32 {
    let left = until.saturating_duration_since(Instant::now()).as_millis();
    u32::try_from(left).unwrap_or(u32::MAX).clamp(1, crate::produce::request::MAX_TIMEOUT_MS)
}
