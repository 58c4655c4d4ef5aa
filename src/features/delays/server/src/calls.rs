//! The calls of `DelayService`. Each asks all shards that may have records for it.

use super::Delays;
use super::inspect::{self, MAX_LIST_BYTES};
use super::route::{self, ShardClient};
use super::shard::present_time;
use futures_util::future::{join_all, try_join_all};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors::unknown_topic;
use thalweg_cluster_logs::retry::LeaderCall;
use thalweg_delay_rules::shard_of;
use thalweg_proto::internal::v1::{
    CancelInShardRequest, DescribeShardRequest, ListShardRequest, RescheduleInShardRequest,
};
use thalweg_proto::v1::reschedule_delayed_records_request::Due as NewDue;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::delay::{Delay, DelayError, Due};
use thalweg_types::internal_topics::DELAYED_TOPIC;
use thalweg_types::{ErrorCode, Offset, Timestamp, TopicName};
use tokio::time::Instant;
use tonic_prost::prost::Message as _;

/// The time limit of a call without a deadline.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The default number of records in a list.
const DEFAULT_LIST_LIMIT: u32 = 100;
/// The maximum number of records in a list.
const MAX_LIST_LIMIT: u32 = 1_000;
/// The most ids of one call.
const MAX_IDS: usize = 1_000;
/// The most ids that an error names.
const MAX_NAMED_IDS: usize = 3;

/// The position of a record in a list. Lists are sorted by these fields, in this order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    due_ms: i64,
    shard: i32,
    /// The record's offset in its shard.
    offset: i64,
}

impl Position {
    /// Parses a page token. The empty token stands for the start of the list.
    fn from_token(token: &str) -> Option<Position> {
        if token.is_empty() {
            return Some(Position::default());
        }
        let (due_ms, rest) = token.split_once('.')?;
        let (shard, offset) = rest.split_once('.')?;
        Some(Position {
            due_ms: due_ms.parse().ok()?,
            shard: shard.parse().ok()?,
            offset: offset.parse().ok()?,
        })
    }

    fn to_token(self) -> String {
        format!("{}.{}.{}", self.due_ms, self.shard, self.offset)
    }

    /// The first position in `shard` that is not before this one.
    fn first_in(self, shard: i32) -> Position {
        match shard.cmp(&self.shard) {
            Ordering::Less => Position { due_ms: self.due_ms.saturating_add(1), shard, offset: 0 },
            Ordering::Equal => self,
            Ordering::Greater => Position { due_ms: self.due_ms, shard, offset: 0 },
        }
    }
}

/// Serves DescribeDelays.
pub async fn describe(
    delays: &Arc<Delays>,
    caller: &Caller,
    request: v1::DescribeDelaysRequest,
) -> Result<v1::DescribeDelaysResponse, ApiError> {
    let until = until(caller);
    let topic = request.topic;
    if !topic.is_empty() {
        check_topic(&topic, None)?;
    }
    let ask = |shard| {
        let there = |mut client: ShardClient, request| async move { client.describe_shard(request).await };
        let request = DescribeShardRequest { shard, topic: topic.clone() };
        let here = move |request| delays.describe_shard(request);
        route::call(&delays.local, route::to_shard(shard, until), request, here, there)
    };
    let answers = try_join_all(shards(known_shards(delays).await?, &topic, None).map(ask)).await?;
    let has_message_ids = answers.iter().any(|shard| shard.has_message_ids)
        && caller.access.may(Operation::Describe, Resource::topic(&topic));
    let mut topics = inspect::sum(answers.into_iter().flat_map(|answer| answer.topics));
    topics.retain(|one| caller.access.may(Operation::Describe, Resource::topic(&one.topic)));
    Ok(v1::DescribeDelaysResponse { topics, has_message_ids })
}

/// Serves ListDelayedRecords.
pub async fn list(
    delays: &Arc<Delays>,
    caller: &Caller,
    mut request: v1::ListDelayedRecordsRequest,
) -> Result<(v1::ListDelayedRecordsResponse, Charge), ApiError> {
    check_topic(&request.topic, request.partition)?;
    if !request.id.is_empty() {
        check_ids("id", std::slice::from_ref(&request.id))?;
    }
    request.limit = match request.limit {
        0 => DEFAULT_LIST_LIMIT,
        limit if limit <= MAX_LIST_LIMIT => limit,
        _ => return Err(ApiError::invalid("limit", format!("a list has at most {MAX_LIST_LIMIT} records"))),
    };
    let from = Position::from_token(&request.page_token)
        .ok_or_else(|| ApiError::invalid("page_token", "pass the next_page_token of an answer"))?;
    let until = until(caller);
    let wanted = &request;
    let numbers = Vec::from_iter(shards(known_shards(delays).await?, &wanted.topic, wanted.partition));
    let Some(_reading) = delays.context.answers.try_charge(numbers.len() * MAX_LIST_BYTES) else {
        return Err(ApiError::new(
            ErrorCode::Throttled,
            "the memory limit for answers is reached; retry after a pause",
        ));
    };
    let ask = |&shard: &i32| {
        let Position { due_ms: from_due_ms, offset: from_offset, .. } = from.first_in(shard);
        let there = |mut client: ShardClient, request| async move { client.list_shard(request).await };
        let request = ListShardRequest { shard, wanted: Some(wanted.clone()), from_due_ms, from_offset };
        let here = move |request| delays.list_shard(request);
        route::call(&delays.local, route::to_shard(shard, until), request, here, there)
    };
    let answers = try_join_all(numbers.iter().map(ask)).await?;
    let read_bytes: usize = answers.iter().map(|answer| answer.encoded_len()).sum();
    let mut all = Vec::new();
    // The page must end before the first position at which a shard has more records.
    let mut next_page: Option<Position> = None;
    for (&shard, answer) in numbers.iter().zip(answers) {
        for mut delayed in answer.records {
            // Clients do not see the offset in the shard.
            let offset = match &mut delayed.record {
                Some(record) => std::mem::replace(&mut record.offset, Offset::NONE.get()),
                None => 0,
            };
            all.push((Position { due_ms: delayed.due_ms, shard, offset }, delayed));
        }
        if answer.has_more
            && let Some((last, _)) = all.last()
        {
            let after = Position { offset: last.offset + 1, ..*last };
            next_page = Some(next_page.map_or(after, |next| next.min(after)));
        }
    }
    all.retain(|(position, _)| next_page.is_none_or(|next| *position < next));
    all.sort_unstable_by_key(|(position, _)| *position);
    let mut records = Vec::new();
    let mut bytes = 0;
    for (position, record) in all {
        bytes += record.encoded_len();
        if records.len() == wanted.limit as usize || (bytes > MAX_LIST_BYTES && !records.is_empty()) {
            next_page = Some(position);
            break;
        }
        records.push(record);
    }
    if records.is_empty() && from == Position::default() {
        check_exists(delays, &wanted.topic).await?;
    }
    let next_page_token = next_page.map(Position::to_token).unwrap_or_default();
    let response = v1::ListDelayedRecordsResponse { records, next_page_token };
    // Each shard has read up to a whole page. The response itself counts against the quota when it is sent.
    caller.access.charge_read_quota(read_bytes.saturating_sub(response.encoded_len()));
    Ok((response, delays.context.answers.charge(bytes)))
}

/// Serves CancelDelayedRecords.
pub async fn cancel(
    delays: &Arc<Delays>,
    caller: &Caller,
    request: v1::CancelDelayedRecordsRequest,
) -> Result<v1::CancelDelayedRecordsResponse, ApiError> {
    check_topic(&request.topic, request.partition)?;
    let selectors = [!request.ids.is_empty(), request.all, request.undeliverable];
    if selectors.into_iter().filter(|is_set| *is_set).count() != 1 {
        return Err(ApiError::invalid(
            "ids",
            "say what to cancel: records by their ids, or all, or the undeliverable ones",
        ));
    }
    check_ids("ids", &request.ids)?;
    // If the controllers were restored, this waits until they have the shards again.
    let until = until(caller);
    let wanted = &request;
    let count = route::create_topic(delays, until).await?;
    let ask = |shard| {
        let there = |mut client: ShardClient, request| async move { client.cancel_in_shard(request).await };
        let request = CancelInShardRequest { shard, wanted: Some(wanted.clone()) };
        // A second attempt would not count the records of the first one.
        let to = LeaderCall { is_idempotent: false, ..route::to_shard(shard, until) };
        let here = move |request| delays.cancel_in_shard(request, until);
        route::call(&delays.local, to, request, here, there)
    };
    let mut sum = v1::CancelDelayedRecordsResponse::default();
    let mut missing = MissingIds(wanted.ids.clone());
    for answer in join_all(shards(count, &wanted.topic, wanted.partition).map(ask)).await {
        let answer = answer?;
        let counts = answer.counts.unwrap_or_default();
        missing.remove(answer.found_ids, counts.cancelled + counts.too_late);
        sum.cancelled += counts.cancelled;
        sum.too_late += counts.too_late;
    }
    if sum == v1::CancelDelayedRecordsResponse::default() && !wanted.undeliverable {
        check_exists(delays, &wanted.topic).await?;
    }
    sum.missing_ids = missing.0;
    sum.error = not_pending(&sum.missing_ids, sum.too_late);
    Ok(sum)
}

/// Serves RescheduleDelayedRecords.
pub async fn reschedule(
    delays: &Arc<Delays>,
    caller: &Caller,
    request: v1::RescheduleDelayedRecordsRequest,
) -> Result<v1::RescheduleDelayedRecordsResponse, ApiError> {
    check_topic(&request.topic, request.partition)?;
    if request.ids.is_empty() {
        return Err(ApiError::invalid("ids", "name the ids of the records to reschedule"));
    }
    check_ids("ids", &request.ids)?;
    let due_ms = new_time(delays, request.due)?.as_millis();
    check_exists(delays, &request.topic).await?;
    let until = until(caller);
    let wanted = &request;
    let count = route::create_topic(delays, until).await?;
    let ask = |shard| async move {
        let there =
            |mut client: ShardClient, request| async move { client.reschedule_in_shard(request).await };
        let request = RescheduleInShardRequest { shard, wanted: Some(wanted.clone()), due_ms };
        // A second attempt would not count the records that the first one has made due.
        let to = LeaderCall { is_idempotent: false, ..route::to_shard(shard, until) };
        let here = move |request| delays.reschedule_in_shard(request, until);
        let answer = route::call(&delays.local, to, request, here, there).await;
        answer.inspect(|counts| caller.access.charge_write_quota(counts.written_bytes as usize))
    };
    let mut sum = v1::RescheduleDelayedRecordsResponse { due_ms, ..Default::default() };
    let mut missing = MissingIds(wanted.ids.clone());
    for answer in join_all(shards(count, &wanted.topic, wanted.partition).map(ask)).await {
        let counts = answer?;
        sum.rescheduled += counts.rescheduled;
        sum.too_late += counts.too_late;
        missing.remove(counts.found_ids, counts.rescheduled + counts.too_late);
    }
    sum.missing_ids = missing.0;
    sum.error = not_pending(&sum.missing_ids, sum.too_late);
    Ok(sum)
}

/// The ids of a request that no shard has found so far.
struct MissingIds(Vec<String>);

impl MissingIds {
    /// Removes the ids of the `record_count` records that a shard has found.
    fn remove(&mut self, found_ids: Vec<String>, record_count: u64) {
        // During a rolling upgrade, a broker of 0.11 only counts them. Each id may then have been found.
        if found_ids.is_empty() && record_count > 0 {
            self.0.clear();
        }
        let found_ids = BTreeSet::from_iter(found_ids);
        self.0.retain(|id| !found_ids.contains(id));
    }
}

/// The error of a change that has not reached all of its records. A shard forgets a record that is delivered or
/// cancelled, so it cannot tell which of the two has happened.
fn not_pending(missing_ids: &[String], too_late: u64) -> Option<v1::Error> {
    let mut reasons = Vec::new();
    if !missing_ids.is_empty() {
        let mut named = Vec::from_iter(missing_ids.iter().take(MAX_NAMED_IDS).map(|id| format!("{id:?}")));
        if missing_ids.len() > MAX_NAMED_IDS {
            named.push(format!("{} more", missing_ids.len() - MAX_NAMED_IDS));
        }
        reasons.push(format!(
            "no record waits with the id {}: it is delivered, an earlier call or attempt has cancelled it, or the \
             id is wrong",
            named.join(", ")
        ));
    }
    if too_late > 0 {
        reasons.push(format!("the delivery of {too_late} of the records has begun, so they are not changed"));
    }
    if reasons.is_empty() {
        return None;
    }
    Some(ApiError::new(ErrorCode::RecordNotPending, reasons.join("; ")).to_proto())
}

/// The time that a rescheduling asks for.
fn new_time(delays: &Delays, due: Option<NewDue>) -> Result<Timestamp, ApiError> {
    let due = due.map(|due| match due {
        NewDue::AfterMs(millis) => Due::After(millis),
        NewDue::AtMs(time) => Due::At(Timestamp(time)),
    });
    let delay = Delay { due, ..Delay::default() };
    delay.time(present_time(&delays.context)?).map_err(|error| match error {
        DelayError::WrongClock => ApiError::new(ErrorCode::LeaderNotAvailable, error.to_string()),
        _ => ApiError::invalid("due", error.to_string()),
    })
}

fn until(caller: &Caller) -> Instant {
    caller.clone().with_timeout(CALL_TIMEOUT).until()
}

/// The number of shards. 0 before the first delayed record.
async fn known_shards(delays: &Delays) -> Result<u32, ApiError> {
    delays.local.has_internal_topic(DELAYED_TOPIC).await?;
    Ok(route::shard_count(delays).unwrap_or(0))
}

/// The shards that can have records for a partition, or for any. An earlier topic may have had more
/// partitions.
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

fn check_ids(field: &str, ids: &[String]) -> Result<(), ApiError> {
    if ids.len() > MAX_IDS {
        return Err(ApiError::invalid(field, format!("name at most {MAX_IDS} ids")));
    }
    let checked =
        ids.iter().try_for_each(|id| Delay { id: Some(id), ..Delay::default() }.checked().map(drop));
    checked.map_err(|error| ApiError::invalid(field, error.to_string()))
}

/// Fails with `UNKNOWN_TOPIC` unless the topic exists, or records wait for a deleted topic with this name.
async fn check_exists(delays: &Arc<Delays>, topic: &str) -> Result<(), ApiError> {
    let exists = || delays.context.known_topic(topic).is_some();
    // Without current metadata, it may exist.
    if exists() || !delays.local.wait_for_current_metadata().await || exists() {
        return Ok(());
    }
    let caller = Caller::of_broker(Instant::now() + CALL_TIMEOUT);
    let counts = describe(delays, &caller, v1::DescribeDelaysRequest { topic: topic.to_owned() }).await?;
    if counts.topics.is_empty() { Err(unknown_topic(topic)) } else { Ok(()) }
}
