//! Gives records of a shard a new time. One batch has their copies and the tombstones of the originals, so
//! each leader of the shard has either all originals or all copies.

use super::Delays;
use super::find::{IdSearch, Match};
use super::inspect::{confirm_topics, of_topic, topic_of};
use super::shard::{LedShard, StoredRecord};
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_cluster_logs::errors::unknown_topic;
use thalweg_cluster_logs::local::acks::timed_out;
use thalweg_delay_rules::stored::{Change, Changes, Message};
use thalweg_delay_rules::{Place, Target};
use thalweg_partition::append::AppendOptions;
use thalweg_proto::internal::v1::{RescheduleInShardRequest, RescheduleInShardResponse};
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{Header, ProducerStamp, record_size_bound};
use thalweg_types::compression::Compression;
use thalweg_types::delay::MAX_RECORD_BYTES;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, Timestamp};
use tokio::time::Instant;

/// The most records that one call moves in a shard.
const MAX_RECORDS: usize = 10_000;
/// Their largest total size. Any single record fits.
const MAX_BYTES: usize = MAX_RECORD_BYTES;

/// A record that was read from the shard, in order to be written again.
struct Original {
    target: Target,
    place: Place,
    id: String,
    codec: Compression,
    timestamp: Timestamp,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Original {
    fn new(target: Target, place: Place, record: &StoredRecord<'_>) -> Original {
        let message = record.message;
        let headers = record.headers.iter().map(|header| (header.key.to_vec(), header.value.map(Vec::from)));
        Original {
            target,
            place,
            id: message.id.to_owned(),
            codec: message.codec,
            timestamp: message.timestamp,
            key: message.key.map(Vec::from),
            value: message.value.map(Vec::from),
            headers: headers.collect(),
        }
    }

    fn message<'a>(&'a self, topic: &'a str) -> Message<'a> {
        Message {
            topic,
            id: &self.id,
            codec: self.codec,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
        }
    }

    fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect()
    }

    fn bytes(&self) -> usize {
        record_size_bound(self.key.as_deref(), self.value.as_deref(), &self.headers())
    }
}

/// Serves RescheduleInShard.
pub async fn reschedule(
    delays: &Arc<Delays>,
    request: RescheduleInShardRequest,
    until: Instant,
) -> Result<RescheduleInShardResponse, ApiError> {
    let shard = delays.shard(request.shard)?;
    let wanted = request.wanted.unwrap_or_default();
    let room = delays.local.partitions.room_on_disks();
    tokio::time::timeout_at(until, room).await.map_err(|_| timed_out())?;
    let targets = deliverable_targets(delays, &shard, &wanted).await?;

    let topic_lock = shard.lock_topic(&wanted.topic, until).await?;
    let originals = read_originals(&shard, targets, &wanted.ids).await?;
    let response = replace(&shard, &wanted.topic, originals, Timestamp(request.due_ms)).await?;
    drop(topic_lock);

    if response.rescheduled == 0 {
        shard.append_no_change().await?;
    }
    shard.committed(until).await?;
    Ok(response)
}

/// The partitions to search. Those of a deleted topic with the same name are left out: the caller would
/// expect their records to arrive.
async fn deliverable_targets(
    delays: &Delays,
    shard: &LedShard,
    wanted: &v1::RescheduleDelayedRecordsRequest,
) -> Result<Vec<Target>, ApiError> {
    let metadata = &delays.context.metadata;
    let state = shard.state().await?;
    let has_undeliverable = of_topic(&state, &wanted.topic, wanted.partition)
        .any(|(target, _)| topic_of(&metadata.image(), target).is_none());
    drop(state);
    if has_undeliverable {
        confirm_topics(delays).await?;
    }
    let state = shard.state().await?;
    let image = metadata.image();
    if has_undeliverable && image.topic(&wanted.topic).is_none() {
        return Err(unknown_topic(&wanted.topic));
    }
    let deliverable = of_topic(&state, &wanted.topic, wanted.partition)
        .filter(|(target, _)| topic_of(&image, *target).is_some());
    Ok(deliverable.map(|(target, _)| target).collect())
}

/// Reads the records with these ids, and sorts them in the order of their delivery.
async fn read_originals(
    shard: &LedShard,
    targets: Vec<Target>,
    ids: &[String],
) -> Result<Vec<Original>, ApiError> {
    let end = shard.state().await?.next_offset();
    let mut reader = shard.reader();
    let mut originals = Vec::new();
    let mut bytes = 0;
    for target in targets {
        let mut search = IdSearch::new(shard, target, ids, end);
        while let Some(matches) = search.next_matches().await? {
            for Match { place, .. } in matches {
                let Some(record) = reader.read(place).await? else { continue };
                let original = Original::new(target, place, &record);
                bytes += original.bytes();
                if originals.len() == MAX_RECORDS || bytes > MAX_BYTES {
                    return Err(too_many());
                }
                originals.push(original);
            }
        }
    }
    originals.sort_unstable_by_key(|original| original.place);
    Ok(originals)
}

fn too_many() -> ApiError {
    let message = format!(
        "at most {MAX_RECORDS} records with {} MiB can be rescheduled at once; name fewer ids, or a partition",
        MAX_BYTES >> 20
    );
    ApiError::invalid("ids", message)
}

/// Moves those of the records that still wait, and whose delivery has not begun.
async fn replace(
    shard: &LedShard,
    topic: &str,
    originals: Vec<Original>,
    due: Timestamp,
) -> Result<RescheduleInShardResponse, ApiError> {
    let state = shard.state().await?;
    let mut response = RescheduleInShardResponse::default();
    let mut movable = Vec::new();
    let mut found_ids = BTreeSet::new();
    for original in originals {
        let place = original.place;
        let waiting = state.waiting(original.target).filter(|waiting| waiting.contains(place));
        let Some(waiting) = waiting else { continue };
        shard.check_not_read_only(original.target)?;
        if !waiting.is_committed(place) {
            // The copy would survive an abort.
            let message = format!(
                "the record {:?} belongs to an open transaction; retry when that has ended",
                original.id
            );
            return Err(ApiError::new(ErrorCode::ConcurrentTransactions, message));
        }
        found_ids.insert(original.id.clone());
        if waiting.is_being_delivered(place) && !planted(Bug::RescheduleTooLate) {
            response.too_late += 1;
        } else {
            response.rescheduled += 1;
            response.written_bytes += original.bytes() as u64;
            movable.push(original);
        }
    }
    if !movable.is_empty() {
        append_copies(shard, topic, &movable, due)?;
    }
    response.found_ids = found_ids.into_iter().collect();
    Ok(response)
}

/// Appends the copies and the tombstones as one batch. Hold the shard's state meanwhile.
fn append_copies(
    shard: &LedShard,
    topic: &str,
    originals: &[Original],
    due: Timestamp,
) -> Result<(), ApiError> {
    loop {
        let end = shard.partition.log().log_end_offset();
        let mut changes = Changes::new(shard.now()?.earliest, 0);
        for original in originals {
            let place = Place { due, offset: end.advance(changes.count().into()) };
            let copy = Change::Waiting(place, Some(original.message(topic)));
            changes.add(original.target, &copy, &original.headers());
        }
        for original in originals {
            changes.add(original.target, &Change::Waiting(original.place, None), &[]);
        }
        let options = AppendOptions { end: Some(end), ..AppendOptions::OWN };
        match shard.append(changes.finish(ProducerStamp::NONE), options) {
            // The key of each copy has its offset, and a transaction marker has taken the first one.
            Err(error) if error.code == ErrorCode::OffsetConflict => {}
            appended => return appended.map(drop),
        }
    }
}
