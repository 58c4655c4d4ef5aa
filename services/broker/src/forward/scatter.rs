//! Calls that name many partitions, each with its own result: ListOffsets and DeleteRecords.

use super::PARTS_AT_ONCE;
use super::route::{Route, route_by_id};
use crate::forward::Forwarder;
use crate::peers::LeaderRetry;
use crate::peers::failure::{Failure, can_retry};
use crate::read::list_offsets::{self, MAX_PARTITIONS};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::{BrokerId, Offset, Timestamp};
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// How long a listing of several partitions waits for those that have no leader.
const LISTING_LEADER_WAIT: Duration = Duration::from_secs(3);

/// Until when a listing that ends at `until` looks for leaders, and until when it waits for their answers.
/// With several partitions, both limits are earlier: one partition must not use up the time of the call.
pub fn listing_limits(partitions: usize, until: Instant) -> (Instant, Instant) {
    if partitions <= 1 {
        return (until, until);
    }
    let now = Instant::now();
    let half = until.saturating_duration_since(now) / 2;
    (now + half.min(LISTING_LEADER_WAIT), now + half)
}

/// Serves ListOffsets for a listing. Retries temporary errors within the [`listing_limits`].
pub async fn list_available_offsets(
    forwarder: Arc<Forwarder>,
    request: v1::ListOffsetsRequest,
    until: Instant,
) -> Result<v1::ListOffsetsResponse, ApiError> {
    let (leader_until, until) = listing_limits(request.partitions.len(), until);
    list_offsets_with_leader_limit(forwarder, request, leader_until, until).await
}

/// Looks up offsets. Retries temporary errors until `until`.
pub async fn list_offsets(
    forwarder: Arc<Forwarder>,
    request: v1::ListOffsetsRequest,
    until: Instant,
) -> Result<v1::ListOffsetsResponse, ApiError> {
    list_offsets_with_leader_limit(forwarder, request, until, until).await
}

/// Like `list_offsets`, but waits only until `leader_until` for partitions that have no leader. Leaders
/// have until `until` to answer.
pub async fn list_offsets_with_leader_limit(
    forwarder: Arc<Forwarder>,
    request: v1::ListOffsetsRequest,
    leader_until: Instant,
    until: Instant,
) -> Result<v1::ListOffsetsResponse, ApiError> {
    let v1::ListOffsetsRequest { partitions, isolation_level, routing } = &request;
    if !is_forwarded(*routing, partitions.len(), MAX_PARTITIONS) {
        return list_offsets::list_offsets(Arc::clone(&forwarder.local), request).await;
    }
    let isolation_level = *isolation_level;
    let ask =
        |forwarder: Arc<Forwarder>, leader: Option<BrokerId>, partitions: Vec<v1::ListOffsetsPartition>| {
            let routing = v1::Routing::LeaderOnly as i32;
            let request = v1::ListOffsetsRequest { partitions, isolation_level, routing };
            async move {
                let answer = match leader {
                    None => list_offsets::list_offsets(Arc::clone(&forwarder.local), request)
                        .await
                        .map_err(local_failure)?,
                    Some(leader) => {
                        let call = |channel, request| async move {
                            ConsumerServiceClient::new(channel).list_offsets(request).await
                        };
                        forwarder.peers.call(leader, until, request, call).await?
                    }
                };
                Ok(answer.results)
            }
            .boxed()
        };
    let results = scatter(&forwarder, request.partitions, leader_until, ask).await?;
    Ok(v1::ListOffsetsResponse { results })
}

/// Serves DeleteRecords. Retries temporary errors until `until`.
pub async fn delete_records(
    forwarder: Arc<Forwarder>,
    request: v1::DeleteRecordsRequest,
    until: Instant,
) -> Result<v1::DeleteRecordsResponse, ApiError> {
    let v1::DeleteRecordsRequest { partitions, routing, force } = &request;
    let force = *force;
    if !is_forwarded(*routing, partitions.len(), MAX_PARTITIONS) {
        return list_offsets::delete_records(Arc::clone(&forwarder.local), request).await;
    }
    let ask =
        |forwarder: Arc<Forwarder>, leader: Option<BrokerId>, partitions: Vec<v1::DeleteRecordsPartition>| {
            let routing = v1::Routing::LeaderOnly as i32;
            let request = v1::DeleteRecordsRequest { partitions, routing, force };
            async move {
                let answer = match leader {
                    None => list_offsets::delete_records(Arc::clone(&forwarder.local), request)
                        .await
                        .map_err(local_failure)?,
                    Some(leader) => {
                        let call = |channel, request| async move {
                            AdminServiceClient::new(channel).delete_records(request).await
                        };
                        forwarder.peers.call(leader, until, request, call).await?
                    }
                };
                Ok(answer.results)
            }
            .boxed()
        };
    let results = scatter(&forwarder, request.partitions, until, ask).await?;
    Ok(v1::DeleteRecordsResponse { results })
}

pub(super) fn local_failure(error: ApiError) -> Failure {
    if can_retry(&error) { Failure::NotDone(error) } else { Failure::Rejected(error) }
}

/// Whether to forward a request for so many partitions. The local handler reports what is wrong with an
/// invalid one.
pub(super) fn is_forwarded(routing: i32, partitions: usize, most: usize) -> bool {
    let any = v1::Routing::try_from(routing).is_ok_and(|routing| routing != v1::Routing::LeaderOnly);
    any && (1..=most).contains(&partitions)
}

/// One partition of a request.
pub trait PartitionRequest: Clone + Send {
    /// The result for one partition.
    type Result: Send;
    /// Topic and partition.
    fn partition(&self) -> (&str, i32);
    /// The topic's id; empty if only the name counts.
    fn topic_id(&self) -> &[u8] {
        &[]
    }
    /// A result that holds this error.
    fn failed(&self, error: &ApiError) -> Self::Result;
    /// The error of a result, if it has one.
    fn error(result: &Self::Result) -> Option<&v1::Error>;
}

/// The answer of one leader, with a result for each of its partitions.
pub type Answering<R> = BoxFuture<'static, Result<Vec<R>, Failure>>;

/// Asks each leader for its partitions and repeats this for partitions that moved. Returns the results in the
/// order of the request.
pub async fn scatter<W: PartitionRequest>(
    forwarder: &Arc<Forwarder>,
    wanted: Vec<W>,
    until: Instant,
    ask: impl Fn(Arc<Forwarder>, Option<BrokerId>, Vec<W>) -> Answering<W::Result>,
) -> Result<Vec<W::Result>, ApiError> {
    let is_single = wanted.len() == 1;
    let mut results: Vec<Option<Result<W::Result, ApiError>>> = wanted.iter().map(|_| None).collect();
    let mut open: Vec<usize> = (0..wanted.len()).collect();
    let mut retry = LeaderRetry::new(&forwarder.engine, until);
    loop {
        retry.begin_attempt();
        let mut retriable = Vec::new();
        let mut by_leader: BTreeMap<Option<BrokerId>, Vec<usize>> = BTreeMap::new();
        for at in open {
            let (topic, partition) = wanted[at].partition();
            match route_by_id(forwarder, topic, wanted[at].topic_id(), partition) {
                Route::Local => by_leader.entry(None).or_default().push(at),
                Route::Remote(leader) => by_leader.entry(Some(leader)).or_default().push(at),
                Route::Invalid(error) => results[at] = Some(Err(error)),
                Route::NoLeader(error) => {
                    results[at] = Some(Err(error));
                    retriable.push(at);
                }
            }
        }
        let asked: Vec<_> = by_leader
            .into_iter()
            .map(|(leader, asked)| {
                let partitions = asked.iter().map(|at| wanted[*at].clone()).collect();
                let answer = ask(Arc::clone(forwarder), leader, partitions);
                async move { (asked, answer.await) }
            })
            .collect();
        let mut answers = stream::iter(asked).buffer_unordered(PARTS_AT_ONCE);
        while let Some((asked, answer)) = answers.next().await {
            record_answer::<W>(&asked, answer, &mut results, &mut retriable);
        }
        if retriable.is_empty() || !retry.wait(&forwarder.engine).await {
            break;
        }
        open = retriable;
    }
    let whole = wanted.iter().zip(results).map(|(wanted, result)| match result {
        Some(Ok(result)) => Ok(result),
        Some(Err(error)) if is_single => Err(error),
        Some(Err(error)) => Ok(wanted.failed(&error)),
        None => Ok(wanted.failed(&thalweg_partition::errors::internal(
            "a partition was left out",
            "the leader answered for fewer partitions",
        ))),
    });
    whole.collect()
}

/// Stores the answer of one leader. Adds the partitions that may be asked for again to `retriable`. That is
/// safe even if nobody knows whether the leader did anything: a read can be repeated, and so can moving the
/// start of a log to the same offset.
fn record_answer<W: PartitionRequest>(
    asked: &[usize],
    answer: Result<Vec<W::Result>, Failure>,
    results: &mut [Option<Result<W::Result, ApiError>>],
    retriable: &mut Vec<usize>,
) {
    match answer {
        Ok(answers) => {
            for (at, result) in asked.iter().zip(answers) {
                let error = W::error(&result).map(ApiError::from_proto);
                match error.map(Failure::of_error) {
                    Some(failure @ Failure::NotDone(_)) => {
                        retriable.push(*at);
                        results[*at] = Some(Err(failure.into_error()));
                    }
                    _ => results[*at] = Some(Ok(result)),
                }
            }
        }
        Err(failure) => {
            if !matches!(failure, Failure::Rejected(_)) {
                retriable.extend(asked);
            }
            let error = failure.into_error();
            asked.iter().for_each(|at| results[*at] = Some(Err(error.clone())));
        }
    }
}

impl PartitionRequest for v1::ListOffsetsPartition {
    type Result = v1::ListOffsetsResult;

    fn partition(&self) -> (&str, i32) {
        (&self.topic, self.partition)
    }

    fn topic_id(&self) -> &[u8] {
        &self.topic_id
    }

    fn failed(&self, error: &ApiError) -> v1::ListOffsetsResult {
        v1::ListOffsetsResult {
            topic: self.topic.clone(),
            partition: self.partition,
            offset: Offset::NONE.get(),
            timestamp_ms: Timestamp::NONE.as_millis(),
            leader_epoch: -1,
            error: Some(error.to_proto()),
            log_start_offset: None,
            ..Default::default()
        }
    }

    fn error(result: &v1::ListOffsetsResult) -> Option<&v1::Error> {
        result.error.as_ref()
    }
}

impl PartitionRequest for v1::DeleteRecordsPartition {
    type Result = v1::DeleteRecordsResult;

    fn partition(&self) -> (&str, i32) {
        (&self.topic, self.partition)
    }

    fn failed(&self, error: &ApiError) -> v1::DeleteRecordsResult {
        v1::DeleteRecordsResult {
            topic: self.topic.clone(),
            partition: self.partition,
            log_start_offset: Offset::NONE.get(),
            error: Some(error.to_proto()),
        }
    }

    fn error(result: &v1::DeleteRecordsResult) -> Option<&v1::Error> {
        result.error.as_ref()
    }
}
