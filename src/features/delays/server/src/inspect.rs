//! Counts, lists and cancels the records of a shard that this broker leads.

use super::Delays;
use super::find::{IdSearch, Match};
use super::repeats::{digests_of_waiting, free_id};
use super::shard::{LedShard, StoredRecord};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_delay_rules::stored::Change;
use thalweg_delay_rules::{IdDigest, Place, Shard, Target, Waiting};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::internal::v1::{
    CancelInShardRequest, CancelInShardResponse, DescribeShardRequest, DescribeShardResponse,
    ListShardRequest, ListShardResponse,
};
use thalweg_proto::{ApiError, v1};
use thalweg_types::delay::TimeRange;
use thalweg_types::feature_level::REPLACED_DELAYS_LEVEL;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, Offset, PartitionId, Timestamp};
use tokio::time::Instant;
use tonic_prost::prost::Message as _;

/// The size at which a list ends, in bytes.
pub const MAX_LIST_BYTES: usize = 1 << 20;
/// The most records that a list takes from the index at a time.
const LISTED_AT_ONCE: usize = 1_024;

/// The topic that records wait for. `None` if they are undeliverable. Set-aside data can return under another name
/// than the records have.
pub fn topic_of(image: &MetadataImage, target: Target) -> Option<&Arc<TopicImage>> {
    image.topic_by_id(target.topic_id).filter(|topic| topic.partition(target.partition).is_some())
}

/// Waits for the current metadata. A broker that lacks a new topic would take its records for undeliverable.
pub async fn confirm_topics(delays: &Delays) -> Result<(), ApiError> {
    if delays.local.wait_for_current_metadata().await {
        return Ok(());
    }
    let message = "the controllers do not confirm which topics exist; retry";
    Err(ApiError::new(ErrorCode::ControllerNotAvailable, message))
}

/// The records for a topic, or for one of its partitions. Deleted topics with its name count too.
pub fn of_topic<'a>(
    state: &'a Shard,
    topic: &'a str,
    partition: Option<i32>,
) -> impl Iterator<Item = (Target, &'a Waiting)> {
    state.partitions().filter(move |(target, waiting)| {
        waiting.topic.as_str() == topic
            && partition.is_none_or(|partition| partition == target.partition.get())
    })
}

/// Adds up counts with the same topic.
pub fn sum(counts: impl IntoIterator<Item = v1::TopicDelays>) -> Vec<v1::TopicDelays> {
    let mut sums = BTreeMap::<String, v1::TopicDelays>::new();
    for one in counts {
        let Some(sum) = sums.get_mut(&one.topic) else {
            sums.insert(one.topic.clone(), one);
            continue;
        };
        sum.records += one.records;
        sum.bytes += one.bytes;
        sum.undeliverable_records += one.undeliverable_records;
        sum.lateness_ms = sum.lateness_ms.max(one.lateness_ms);
        sum.next_due_ms = sum.next_due_ms.into_iter().chain(one.next_due_ms).min();
    }
    sums.into_values().collect()
}

/// Counts the records of a topic, or of all if its name is empty.
pub fn count(state: &Shard, image: &MetadataImage, now: TimeRange, topic: &str) -> Vec<v1::TopicDelays> {
    let wanted =
        state.partitions().filter(|(_, waiting)| topic.is_empty() || waiting.topic.as_str() == topic);
    sum(wanted.map(|(target, waiting)| {
        let topic = topic_of(image, target);
        let is_deliverable = topic.is_some();
        let is_delivered_here = topic.is_some_and(|topic| !topic.is_read_only());
        let next = if is_deliverable { waiting.next() } else { None };
        v1::TopicDelays {
            topic: waiting.topic.to_string(),
            records: waiting.records(),
            bytes: waiting.bytes(),
            next_due_ms: next.map(|next| next.due.as_millis()),
            // By the latest clock, because one that is behind holds records back.
            lateness_ms: next
                .filter(|_| is_delivered_here)
                .and_then(|next| now.latest.millis_since(waiting.late_from(next)).try_into().ok())
                .unwrap_or(0),
            undeliverable_records: if is_deliverable { 0 } else { waiting.records() },
        }
    }))
}

/// Serves DescribeShard.
pub async fn describe(
    delays: &Arc<Delays>,
    request: DescribeShardRequest,
) -> Result<DescribeShardResponse, ApiError> {
    let shard = delays.shard(request.shard)?;
    let state = shard.state().await?;
    let image = delays.context.metadata.image();
    let now = shard.now()?;
    let has_message_ids =
        image.topic(&request.topic).is_some_and(|topic| state.message_ids().has_any(topic.id, now.earliest));
    Ok(DescribeShardResponse { topics: count(&state, &image, now, &request.topic), has_message_ids })
}

/// Serves ListShard.
pub async fn list(delays: &Arc<Delays>, request: ListShardRequest) -> Result<ListShardResponse, ApiError> {
    let shard = delays.shard(request.shard)?;
    let wanted = request.wanted.unwrap_or_default();
    let mut from = Place { due: Timestamp(request.from_due_ms), offset: Offset(request.from_offset) };
    let limit = wanted.limit as usize;
    let mut reader = shard.reader();
    let mut answer = ListShardResponse::default();
    let mut bytes = 0;
    // Another round is needed if records have another id with the same hash.
    loop {
        let candidates =
            next_candidates(&*shard.state().await?, &delays.context.metadata.image(), &wanted, from);
        for &Candidate { place, partition, undeliverable } in &candidates {
            if answer.records.len() == limit || bytes >= MAX_LIST_BYTES {
                return Ok(ListShardResponse { has_more: true, ..answer });
            }
            if let Some(found) = reader
                .read(place)
                .await?
                .filter(|found| wanted.id.is_empty() || found.message.id == wanted.id)
            {
                let record = v1::DelayedRecord {
                    partition: partition.get(),
                    undeliverable,
                    ..to_proto(place, &found)
                };
                bytes += record.encoded_len();
                answer.records.push(record);
            }
            from = Place { offset: place.offset.advance(1), ..place };
        }
        if candidates.len() < LISTED_AT_ONCE {
            return Ok(answer);
        }
    }
}

/// A record that may belong to a list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    place: Place,
    partition: PartitionId,
    undeliverable: bool,
}

/// The first candidates for a list, starting at `from`.
fn next_candidates(
    state: &Shard,
    image: &MetadataImage,
    wanted: &v1::ListDelayedRecordsRequest,
    from: Place,
) -> Vec<Candidate> {
    let mut first = BinaryHeap::new();
    for (target, waiting) in of_topic(state, &wanted.topic, wanted.partition) {
        let undeliverable = topic_of(image, target).is_none();
        let places: Box<dyn Iterator<Item = Place>> = match wanted.id.as_str() {
            "" => Box::new(waiting.from(from)),
            id => Box::new(waiting.with_id(id, from)),
        };
        for place in places.filter(|place| waiting.is_committed(*place)) {
            first.push(Candidate { place, partition: target.partition, undeliverable });
            if first.len() > LISTED_AT_ONCE && first.pop().is_some_and(|last| last.place == place) {
                break;
            }
        }
    }
    first.into_sorted_vec()
}

fn to_proto(place: Place, StoredRecord { message, headers, stored }: &StoredRecord<'_>) -> v1::DelayedRecord {
    let record = v1::Record {
        key: message.key.map(Bytes::copy_from_slice),
        value: message.value.map(Bytes::copy_from_slice),
        headers: headers
            .iter()
            .map(|header| v1::Header::new(header.key, header.value.map(Bytes::copy_from_slice)))
            .collect(),
        timestamp_ms: Some(message.timestamp.as_millis()),
        offset: place.offset.get(),
        timestamp_type: v1::TimestampType::CreateTime as i32,
        key_schema: None,
        value_schema: None,
    };
    v1::DelayedRecord {
        id: message.id.to_owned(),
        due_ms: place.due.as_millis(),
        stored_ms: stored.as_millis(),
        record: Some(record),
        ..Default::default()
    }
}

/// Serves CancelInShard.
pub async fn cancel(
    delays: &Arc<Delays>,
    request: CancelInShardRequest,
    until: Instant,
) -> Result<CancelInShardResponse, ApiError> {
    let shard = delays.shard(request.shard)?;
    let wanted = request.wanted.unwrap_or_default();
    if wanted.undeliverable {
        confirm_topics(delays).await?;
    }
    let topic_lock = shard.lock_topic(&wanted.topic, until).await?;
    let state = shard.state().await?;
    let is_chosen = |(target, _): &(Target, &Waiting)| {
        !wanted.undeliverable || topic_of(&delays.context.metadata.image(), *target).is_none()
    };
    let chosen = of_topic(&state, &wanted.topic, wanted.partition).filter(is_chosen);
    // Records that are stored during the cancellation stay.
    let targets = Vec::from_iter(chosen.map(|(target, _)| target));
    let end = state.next_offset();
    drop(state);
    let mut counts = v1::CancelDelayedRecordsResponse::default();
    let mut found_ids = BTreeSet::new();
    for target in targets {
        let mut search = IdSearch::new(&shard, target, &wanted.ids, end);
        while let Some(matches) = search.next_matches().await? {
            let counted = remove(delays, &shard, target, matches, wanted.undeliverable, &mut counts).await?;
            found_ids.extend(counted.into_iter().filter_map(|found| found.id));
        }
    }
    drop(topic_lock);
    if counts.cancelled == 0 {
        shard.append_no_change().await?;
    }
    shard.committed(until).await?;
    let found_ids = found_ids.into_iter().map(str::to_owned).collect();
    Ok(CancelInShardResponse { counts: Some(counts), found_ids })
}

/// The message ids of these records, if a cancellation can free them.
async fn message_ids_of(
    delays: &Delays,
    shard: &LedShard,
    target: Target,
    matches: &[Match<'_>],
) -> Result<BTreeMap<Place, Vec<IdDigest>>, ApiError> {
    let mut ids = BTreeMap::new();
    let level = delays.context.metadata.image().feature_level();
    let now = delays.context.clock.now();
    if level < REPLACED_DELAYS_LEVEL || !shard.state().await?.message_ids().has_any(target.topic_id, now) {
        return Ok(ids);
    }
    let mut reader = shard.reader();
    for found in matches {
        if let Some(record) = reader.read(found.place).await? {
            ids.insert(found.place, digests_of_waiting(&record.headers));
        }
    }
    Ok(ids)
}

/// Appends tombstones for those of the records that still wait, and whose delivery has not begun. If their
/// topic is deleted, a delivery would never end, so its records are removed too. Returns the records that it has counted.
async fn remove<'a>(
    delays: &Delays,
    shard: &LedShard,
    target: Target,
    mut matches: Vec<Match<'a>>,
    is_topic_deleted: bool,
    counts: &mut v1::CancelDelayedRecordsResponse,
) -> Result<Vec<Match<'a>>, ApiError> {
    let message_ids = message_ids_of(delays, shard, target, &matches).await?;
    let state = shard.state().await?;
    let Some(waiting) = state.waiting(target) else { return Ok(Vec::new()) };
    shard.check_not_read_only(target)?;
    matches.retain(|found| waiting.contains(found.place));
    let mut places = Vec::from_iter(matches.iter().map(|found| found.place));
    let is_late = |place: &Place| waiting.is_being_delivered(*place) && !planted(Bug::CancelTooLate);
    let late = places.iter().filter(|place| is_late(place)).count();
    let cancelled = (places.len() - late) as u64;
    places.retain(|place| is_topic_deleted || !is_late(place));
    if !places.is_empty() {
        let ends_delivery = places.len() as u64 == waiting.records() && waiting.delivery.is_some();
        let tombstones = places.iter().map(|place| Change::Waiting(*place, None));
        let ids = places.iter().filter_map(|place| message_ids.get(place)).flatten();
        let freed = ids.filter_map(|id| free_id(state.message_ids(), target, *id)).flatten();
        let changes = tombstones.chain(freed).chain(ends_delivery.then_some(Change::Delivery(None)));
        shard.change(changes.map(|change| (target, change)))?;
    }
    counts.cancelled += cancelled;
    counts.too_late += late as u64;
    delays.cancelled.fetch_add(cancelled, Ordering::Relaxed);
    Ok(matches)
}
