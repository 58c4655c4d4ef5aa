//! The calls of `DelayService`. Each asks all shards that may have records for it.

use super::Delays;
use super::inspect::{self, MAX_LIST_BYTES};
use super::route::{self, Destination, ShardClient};
use crate::access::Caller;
use crate::byte_budget::Charge;
use futures_util::future::{join_all, try_join_all};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::delay::{Delay, shard_of};
use thalweg_core::{ErrorCode, Offset, TopicName};
use thalweg_partition::errors::unknown_topic;
use thalweg_proto::internal::v1::{CancelInShardRequest, DescribeShardRequest, ListShardRequest};
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;
use tonic_prost::prost::Message as _;

/// The time limit of a call without a deadline.
const CALL_TIME: Duration = Duration::from_secs(30);
/// The default and the highest number of records in a list.
const LIST_LIMITS: (u32, u32) = (100, 1_000);
/// The most ids of one cancellation.
const MAX_IDS: usize = 1_000;

/// The position of a record in a list: its time, its shard and its offset there.
type Position = (i64, i32, i64);

/// Serves DescribeDelays.
pub async fn describe(
    delays: &Arc<Delays>,
    caller: &Caller,
    request: v1::DescribeDelaysRequest,
) -> Result<v1::DescribeDelaysResponse, ApiError> {
    let (until, topic) = (until(caller), request.topic);
    if !topic.is_empty() {
        check_topic(&topic, None)?;
    }
    let ask = |shard| {
        let there = |mut client: ShardClient, request| async move { client.describe_shard(request).await };
        let request = DescribeShardRequest { shard, topic: topic.clone() };
        route::call(
            delays,
            Destination::shard(shard, until),
            request,
            |request| inspect::describe(delays, request),
            there,
        )
    };
    let answers = try_join_all(shards(known_shards(delays).await, &topic, None).map(ask)).await?;
    let mut topics = inspect::sum(answers.into_iter().flat_map(|answer| answer.topics));
    topics.retain(|one| caller.access.may(Operation::Describe, Resource::topic(&one.topic)));
    Ok(v1::DescribeDelaysResponse { topics })
}

/// Serves ListDelayedRecords.
pub async fn list(
    delays: &Arc<Delays>,
    caller: &Caller,
    mut request: v1::ListDelayedRecordsRequest,
) -> Result<(v1::ListDelayedRecordsResponse, Charge), ApiError> {
    check_topic(&request.topic, request.partition)?;
    check_ids("id", Some(&request.id).filter(|id| !id.is_empty()))?;
    request.limit = match request.limit {
        0 => LIST_LIMITS.0,
        limit if limit <= LIST_LIMITS.1 => limit,
        _ => return Err(ApiError::invalid("limit", format!("a list has at most {} records", LIST_LIMITS.1))),
    };
    let from = parse_token(&request.page_token)
        .ok_or_else(|| ApiError::invalid("page_token", "pass the next_page_token of an answer"))?;
    let (until, wanted) = (until(caller), &request);
    let numbers = Vec::from_iter(shards(known_shards(delays).await, &wanted.topic, wanted.partition));
    let Some(_reading) = delays.transactions.answers.try_charge(numbers.len() * MAX_LIST_BYTES) else {
        return Err(ApiError::new(
            ErrorCode::Throttled,
            "the memory limit for answers is reached; retry after a pause",
        ));
    };
    let ask = |&shard: &i32| {
        let (from_due_ms, from_offset) = match from {
            (due, first, _) if shard < first => (due.saturating_add(1), 0),
            (due, first, offset) => (due, if shard == first { offset } else { 0 }),
        };
        let there = |mut client: ShardClient, request| async move { client.list_shard(request).await };
        let request = ListShardRequest { shard, wanted: Some(wanted.clone()), from_due_ms, from_offset };
        route::call(
            delays,
            Destination::shard(shard, until),
            request,
            |request| inspect::list(delays, request),
            there,
        )
    };
    // The first position of which it is not known whether it has a record.
    let (mut all, mut unknown) = (Vec::new(), None::<Position>);
    for (shard, answer) in numbers.iter().zip(try_join_all(numbers.iter().map(ask)).await?) {
        for mut one in answer.records {
            let offset = one
                .record
                .as_mut()
                .map_or(0, |record| std::mem::replace(&mut record.offset, Offset::NONE.get()));
            all.push(((one.due_ms, *shard, offset), one));
        }
        let after = all
            .last()
            .filter(|_| answer.has_more)
            .map(|((due, shard, offset), _)| (*due, *shard, offset + 1));
        unknown = unknown.into_iter().chain(after).min();
    }
    all.sort_unstable_by_key(|(position, _)| *position);
    let (mut records, mut bytes) = (Vec::new(), 0);
    for (position, record) in
        all.into_iter().filter(move |(position, _)| unknown.is_none_or(|unknown| *position < unknown))
    {
        bytes += record.encoded_len();
        if records.len() == wanted.limit as usize || (bytes > MAX_LIST_BYTES && !records.is_empty()) {
            unknown = Some(position);
            break;
        }
        records.push(record);
    }
    if records.is_empty() && from == Position::default() {
        check_exists(delays, &wanted.topic).await?;
    }
    let next_page_token =
        unknown.map(|(due, shard, offset)| format!("{due}.{shard}.{offset}")).unwrap_or_default();
    Ok((
        v1::ListDelayedRecordsResponse { records, next_page_token },
        delays.transactions.answers.charge(bytes),
    ))
}

fn parse_token(token: &str) -> Option<Position> {
    let Some((due, rest)) = token.split_once('.') else { return token.is_empty().then(Position::default) };
    let (shard, offset) = rest.split_once('.')?;
    Some((due.parse().ok()?, shard.parse().ok()?, offset.parse().ok()?))
}

/// Serves CancelDelayedRecords.
pub async fn cancel(
    delays: &Arc<Delays>,
    caller: &Caller,
    request: v1::CancelDelayedRecordsRequest,
) -> Result<v1::CancelDelayedRecordsResponse, ApiError> {
    check_topic(&request.topic, request.partition)?;
    if [!request.ids.is_empty(), request.all, request.undeliverable]
        .into_iter()
        .filter(|is_set| *is_set)
        .count()
        != 1
    {
        return Err(ApiError::invalid(
            "ids",
            "say what to cancel: records by their ids, or all, or the undeliverable ones",
        ));
    }
    if request.ids.len() > MAX_IDS {
        return Err(ApiError::invalid("ids", format!("name at most {MAX_IDS} ids")));
    }
    check_ids("ids", &request.ids)?;
    // If the controllers were restored, this waits until they have the shards again.
    let (until, wanted) = (until(caller), &request);
    let count = route::create_topic(delays, until).await?;
    let ask = |shard| {
        let there = |mut client: ShardClient, request| async move { client.cancel_in_shard(request).await };
        let request = CancelInShardRequest { shard, wanted: Some(wanted.clone()) };
        // A second attempt would not count the records of the first one.
        let to = Destination { is_repeatable: false, ..Destination::shard(shard, until) };
        route::call(delays, to, request, move |request| inspect::cancel(delays, request, until), there)
    };
    let mut sum = v1::CancelDelayedRecordsResponse::default();
    for answer in join_all(shards(count, &wanted.topic, wanted.partition).map(ask)).await {
        let counts = answer?.counts.unwrap_or_default();
        sum.cancelled += counts.cancelled;
        sum.too_late += counts.too_late;
    }
    if sum == v1::CancelDelayedRecordsResponse::default() && !wanted.undeliverable {
        check_exists(delays, &wanted.topic).await?;
    }
    Ok(sum)
}

fn until(caller: &Caller) -> Instant {
    caller.clone().with_timeout(CALL_TIME).until()
}

/// The number of shards. 0 before the first delayed record.
async fn known_shards(delays: &Delays) -> u32 {
    if route::shard_count(delays).is_none() {
        // Another broker may have stored the first record a moment ago.
        delays.transactions.local.wait_for_current_metadata().await;
    }
    route::shard_count(delays).unwrap_or(0)
}

/// The shards that can have records for a partition, or for any. An earlier topic may have had more partitions.
fn shards(count: u32, topic: &str, partition: Option<i32>) -> impl Iterator<Item = i32> {
    (0..count.cast_signed())
        .filter(move |shard| partition.is_none_or(|partition| shard_of(topic, partition, count) == *shard))
}

fn check_topic(topic: &str, partition: Option<i32>) -> Result<(), ApiError> {
    TopicName::new(topic).map_err(|error| ApiError::invalid("topic", error.to_string()))?;
    match partition {
        Some(..0) => Err(ApiError::invalid("partition", "partitions count from 0")),
        _ => Ok(()),
    }
}

fn check_ids<'a>(field: &str, ids: impl IntoIterator<Item = &'a String>) -> Result<(), ApiError> {
    let checked = ids.into_iter().try_for_each(|id| Delay { due: None, id: Some(id) }.checked().map(drop));
    checked.map_err(|error| ApiError::invalid(field, error.to_string()))
}

/// Tells a caller who has found nothing that the topic's name is wrong, unless records of a deleted topic have it.
async fn check_exists(delays: &Arc<Delays>, topic: &str) -> Result<(), ApiError> {
    let exists = || delays.engine.known_topic(topic).is_some();
    if exists() || !delays.transactions.local.wait_for_current_metadata().await || exists() {
        return Ok(());
    }
    let caller = Caller::of_broker(Instant::now() + CALL_TIME);
    let counts = describe(delays, &caller, v1::DescribeDelaysRequest { topic: topic.to_owned() }).await?;
    if counts.topics.is_empty() { Err(unknown_topic(topic)) } else { Ok(()) }
}
