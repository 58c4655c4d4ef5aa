//! Stores the delayed records of a producer's batch in their shard.

use super::Delays;
use super::route::{self, Destination, ShardClient};
use super::shard::LedShard;
use crate::access::Caller;
use crate::local::acks::timed_out;
use crate::transaction::join::{Transaction, join_in_shared_epoch, write_markers};
use ring::digest::{SHA256, digest};
use std::fmt::Write as _;
use std::sync::Arc;
use thalweg_core::batch::{
    BatchHeader, BatchRef, ProducerStamp, RecordView, Records, check_crc, record_size_bound,
};
use thalweg_core::config::TopicConfig;
use thalweg_core::delay::stored::{Change, Changes, Fingerprint, LastSequence, Message};
use thalweg_core::delay::{
    Delay, DelayError, Due, MAX_RECORD_BYTES, MAX_SHARD_MEMORY, Place, Shard, Target, TimeRange, id_prefix,
    shard_of,
};
use thalweg_core::metadata::shards::DELAYED_TOPIC;
use thalweg_core::{ErrorCode, Offset, PartitionId, Timestamp};
use thalweg_partition::append::{Acks, AppendOptions, SequenceRules, SharedEpochRules};
use thalweg_partition::errors;
use thalweg_partition::transaction::must_confirm;
use thalweg_proto::internal::v1::{StoreDelayedRequest, StoreDelayedResponse};
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The size at which a batch of the shard ends. A delivery may have to read a whole batch for one record.
const BATCH_BYTES: usize = 32 << 10;
/// About the bytes that a stored record has more than the user's.
const RECORD_OVERHEAD: usize = 90;
/// The bytes that a segment must have more than a record: for its batch, and the headers of its delivery.
const SEGMENT_MARGIN: usize = 1 << 10;

/// The delay of a request.
///
/// Errors: `INVALID_REQUEST`.
pub fn delay_of(delay: &v1::Delay) -> Result<Delay<'_>, ApiError> {
    let due = delay.due.map(|due| match due {
        v1::delay::Due::AfterMs(millis) => Due::After(millis),
        v1::delay::Due::AtMs(time) => Due::At(Timestamp(time)),
    });
    let delay = Delay { due, id: Some(delay.id.as_str()).filter(|id| !id.is_empty()) };
    delay.checked().map_err(|error| ApiError::invalid("delay", error.to_string()))
}

/// A number that differs for different parts.
pub fn hash(parts: &[&[u8]]) -> u64 {
    u64::from_be_bytes(
        *digest(&SHA256, &parts.concat()).as_ref().first_chunk().expect("SHA-256 has 32 bytes"),
    )
}

/// Has the shard's leader store records that have passed the checks of their topic. The request needs no `shard`.
/// Returns when they are durable.
///
/// Errors: `DELAY_LIMIT_REACHED`, `INVALID_RECORD`, `MESSAGE_TOO_LARGE`, and those of a write.
pub async fn store(
    delays: &Arc<Delays>,
    mut request: StoreDelayedRequest,
    until: Instant,
) -> Result<v1::ProduceResult, ApiError> {
    request.shard = shard_of(&request.topic, request.partition, route::create_topic(delays, until).await?);
    let is_repeatable = BatchHeader::parse(&request.batch).is_ok_and(|header| header.producer_id.is_some());
    let to = Destination { is_repeatable, ..Destination::shard(request.shard, until) };
    let there = |mut client: ShardClient, request| async move { client.store_delayed(request).await };
    let answer =
        route::call(delays, to, request, |request| store_here(delays, request, until), there).await?;
    Ok(answer.result.unwrap_or_default())
}

/// Serves StoreDelayed.
pub async fn store_here(
    delays: &Arc<Delays>,
    request: StoreDelayedRequest,
    until: Instant,
) -> Result<StoreDelayedResponse, ApiError> {
    let (shard, delays) = (delays.shard(request.shard)?, Arc::clone(delays));
    // A stream whose client does not read is not polled, and must not keep the shard locked.
    let stored = tokio::spawn(async move {
        let appending = tokio::time::timeout_at(until, append(&delays, &shard, &request, until));
        let mut result = appending.await.map_err(|_| timed_out())??;
        let write = shard.committed(until).await?;
        result.durability = write.durability(Acks::All).map(|(replicas, fsynced)| v1::Durability {
            replicas: i32::try_from(replicas).unwrap_or(i32::MAX),
            fsynced,
            leader_epoch: -1,
        });
        Ok(StoreDelayedResponse { result: Some(result) })
    });
    stored.await.map_err(|error| errors::internal("the records could not be stored", error))?
}

/// Appends the records that an earlier attempt has not appended.
async fn append(
    delays: &Delays,
    shard: &LedShard,
    request: &StoreDelayedRequest,
    until: Instant,
) -> Result<v1::ProduceResult, ApiError> {
    let of_batch = |error| errors::of_batch(&error, "record_batch");
    let batch = BatchRef { header: check_crc(&request.batch).map_err(of_batch)?, bytes: &request.batch };
    let header = &batch.header;
    let (topic_id, config) = match delays.engine.metadata.image().topic(&request.topic) {
        Some(topic) if topic.id.0 == *request.topic_id => (topic.id, Arc::clone(&topic.config)),
        Some(_) => return Err(errors::another_topic(&request.topic)),
        None => return Err(errors::unknown_topic(&request.topic)),
    };
    let target = Target { topic_id, partition: PartitionId(request.partition) };
    delays.engine.replicas.room_on_disks().await;

    // The request may be so late that the producer has begun its next transaction, in the same epoch.
    let has_marker_after =
        |known: Option<i32>| known.is_some() && shard.partition.log().last_marker(header.producer_id) > known;
    let (mut rules, mut _markers, mut open_after) = (SequenceRules::FromZero, Vec::new(), request.open_after);
    if header.attributes.is_transactional() {
        let (transactions, own) = (&delays.transactions, [(DELAYED_TOPIC, request.shard)]);
        let of = Transaction::named(
            &request.transactional_id,
            header.producer_id.get(),
            header.producer_epoch.get().into(),
        )?;
        let mut shared =
            SharedEpochRules { confirmed_after: None, began_after: None, may_start_anywhere: true };
        if must_confirm(&shard.partition, of.producer_id, of.producer_epoch)
            || transactions.is_unconfirmed(&of)
            || has_marker_after(open_after)
        {
            let joined =
                join_in_shared_epoch(transactions, &Caller::of_broker(until), &of, &own, false).await?;
            if open_after.is_some() && joined.began_after > open_after {
                return Err(transaction_ended());
            }
            // The number also grows during a transaction, when its coordinator changes.
            open_after = open_after.map(|number| number.max(joined.last_marker));
            // They are synced together with the records.
            _markers = write_markers(transactions, &of, &joined, &own).await?;
            (shared.confirmed_after, shared.began_after) = (Some(joined.last_marker), joined.began_after);
        }
        rules = SequenceRules::SharedEpoch(shared);
    }

    // No transaction begins in the shard while its state is locked.
    let state = shard.state().await?;
    if has_marker_after(open_after) {
        return Err(transaction_ended());
    }
    let (default, now) = (request.delay.as_ref().map(delay_of).transpose()?, shard.now()?);
    let prefix = id_prefix(write_number(header, target));
    let write = |records: Records<'_>| {
        let fingerprint = default
            .is_none()
            .then(|| Fingerprint::of(header.base_sequence, records.clone().map_while(Result::ok)));
        let repeated = state.repeated_records(target, header, fingerprint);
        let repeated = repeated.map_err(|fault| ApiError::new(fault.code(), fault.to_string()))?;
        let (topic, prefix) = (request.topic.as_str(), prefix.as_str());
        let incoming =
            Incoming { shard, topic, target, header, fingerprint, default, repeated, prefix, now, rules };
        incoming.check(records.clone(), &state, &config)?;
        incoming.append(records).map(|()| repeated)
    };
    let max_inflated = delays.transactions.config.limits.max_inflated_bytes;
    let repeated = batch
        .walk_with_permit(&mut Vec::new(), max_inflated, |records| Ok(write(records)))
        .map_err(of_batch)??;
    Ok(v1::ProduceResult {
        partition: request.partition,
        base_offset: Offset::NONE.get(),
        last_offset: Offset::NONE.get(),
        log_append_time_ms: -1,
        log_start_offset: Offset::NONE.get(),
        duplicate: repeated >= header.record_count.unsigned_abs() as usize,
        delay_id_prefix: prefix,
        ..Default::default()
    })
}

fn transaction_ended() -> ApiError {
    ApiError::new(
        ErrorCode::ConcurrentTransactions,
        "a transaction has ended since the batch was admitted; retry",
    )
}

/// The number in the generated ids of a batch. A retry has the same.
fn write_number(header: &BatchHeader, target: Target) -> u64 {
    if !header.producer_id.is_some() {
        return rand::random();
    }
    let (id, epoch, sequence) =
        (header.producer_id.get(), header.producer_epoch.get(), header.base_sequence.get());
    let numbers = [id, epoch.into(), sequence.into(), target.partition.get().into()].map(i64::to_be_bytes);
    hash(&[numbers.as_flattened(), &target.topic_id.0])
}

/// A producer's batch at its shard.
struct Incoming<'a> {
    shard: &'a LedShard,
    topic: &'a str,
    target: Target,
    header: &'a BatchHeader,
    fingerprint: Option<Fingerprint>,
    /// For records without their own. `None`: they are not delayed.
    default: Option<Delay<'a>>,
    /// So many of the first records are stored already.
    repeated: usize,
    prefix: &'a str,
    now: TimeRange,
    rules: SequenceRules,
}

/// A record to store.
#[derive(Clone, Copy)]
struct Timed<'a> {
    index: i32,
    record: RecordView<'a>,
    due: Timestamp,
    id: Option<&'a str>,
}

impl<'a> Incoming<'a> {
    /// The records that must be stored.
    fn timed<'r>(&self, records: Records<'r>) -> impl Iterator<Item = Result<Timed<'r>, ApiError>> + Clone
    where
        'a: 'r,
    {
        (0..).zip(records).skip(self.repeated).filter_map(|(index, record): (i32, _)| {
            let record = match record {
                Ok(record) => record,
                Err(error) => return Some(Err(errors::of_batch(&error, "record_batch"))),
            };
            let default =
                self.default.or_else(|| Delay::is_named(record.headers.iter()).then(Delay::default))?;
            let timed = default
                .of(record.headers.iter())
                .and_then(|delay| Ok(Timed { index, record, due: delay.time(self.now)?, id: delay.id }));
            Some(timed.map_err(|error| match error {
                DelayError::WrongClock => ApiError::new(ErrorCode::LeaderNotAvailable, error.to_string()),
                _ => ApiError::of_record(index.unsigned_abs() as usize, &error.to_string()),
            }))
        })
    }

    /// Checks all records and the limits, so that a refused batch stores nothing.
    fn check(&self, records: Records<'_>, state: &Shard, config: &TopicConfig) -> Result<(), ApiError> {
        let largest = MAX_RECORD_BYTES.min(config.segment_bytes as usize - SEGMENT_MARGIN);
        let (mut count, mut bytes, mut headers) = (0, 0, Vec::new());
        for timed in self.timed(records) {
            let record = timed?.record;
            headers.clear();
            headers.extend(record.headers.iter().filter(|header| !Delay::is_own(header)));
            let size = record_size_bound(record.key, record.value, &headers);
            if size > largest {
                let message = format!(
                    "a delayed record has at most {largest} bytes without compression, and this one has {size}"
                );
                return Err(ApiError::new(ErrorCode::MessageTooLarge, message));
            }
            (count, bytes) = (count + 1, bytes + (size + RECORD_OVERHEAD) as u64);
        }
        let (have, have_bytes) =
            state.waiting(self.target).map_or((0, 0), |waiting| (waiting.records(), waiting.bytes()));
        let limit = match () {
            () if count == 0 => return Ok(()),
            () if have + count > config.delay_max_records => {
                format!("delay.max.records is {}", config.delay_max_records)
            }
            () if have_bytes + bytes > config.delay_max_bytes => {
                format!("delay.max.bytes is {}", config.delay_max_bytes)
            }
            () if state.memory() > MAX_SHARD_MEMORY => {
                format!(
                    "the index of {} has its limit of {} MiB",
                    self.shard.partition.topic_partition(),
                    MAX_SHARD_MEMORY >> 20
                )
            }
            () => return Ok(()),
        };
        let (topic, partition) = (self.topic, self.target.partition);
        let message = format!(
            "no room for {count} more delayed records: {have} with {have_bytes} bytes wait for {topic}-{partition}, and {limit}; cancel \
             some, or write later"
        );
        Err(ApiError::new(ErrorCode::DelayLimitReached, message))
    }

    /// Appends the records in small batches.
    fn append(&self, records: Records<'_>) -> Result<(), ApiError> {
        let (mut left, mut is_partial) = (self.timed(records).peekable(), false);
        while left.peek().is_some() {
            // The key of each record has its offset. If a marker takes the first one, the batch is built again.
            let (mut rest, end) = (left.clone(), self.shard.partition.log().log_end_offset());
            let batch = self.next_batch(&mut rest, end)?;
            match self
                .shard
                .append(batch, AppendOptions { rules: self.rules, end: Some(end), ..AppendOptions::OWN })
            {
                Ok(_) => (left, is_partial) = (rest, true),
                Err(error) if error.code == ErrorCode::OffsetConflict => {}
                Err(error) if is_partial => {
                    return Err(ApiError::new(ErrorCode::WriteInterrupted, error.message));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The next batch for a shard's log that ends at `end`.
    fn next_batch<'r>(
        &self,
        records: &mut impl Iterator<Item = Result<Timed<'r>, ApiError>>,
        end: Offset,
    ) -> Result<bytes::Bytes, ApiError> {
        let Incoming { target, header, .. } = *self;
        let codec = header.attributes.compression().unwrap_or_default();
        let mut changes = Changes::new(
            self.now.earliest,
            BATCH_BYTES.min(header.size() + 256 * header.record_count.unsigned_abs() as usize) + 1_024,
        );
        let (mut generated, mut headers, mut last) = (self.prefix.to_owned(), Vec::new(), 0);
        while changes.bytes() < BATCH_BYTES
            && let Some(Timed { index, record, due, id }) = records.next().transpose()?
        {
            let id = id.unwrap_or_else(|| {
                generated.truncate(self.prefix.len());
                let _ = write!(generated, "{index}");
                &generated
            });
            headers.clear();
            headers.extend(record.headers.iter().filter(|header| !Delay::is_own(header)));
            let RecordView { timestamp, key, value, .. } = record;
            let message = Message { topic: self.topic, id, codec, timestamp, key, value };
            let place = Place { due, offset: end.advance(changes.count().into()) };
            changes.add(target, &Change::Waiting(place, Some(message)), &headers);
            last = index;
        }
        let BatchHeader { producer_id, producer_epoch, base_sequence, attributes, .. } = *header;
        if producer_id.is_some() {
            let last = LastSequence { epoch: producer_epoch, sequence: base_sequence.advance(last) };
            changes.add_producer(target, producer_id, last, self.fingerprint);
        }
        if !attributes.is_transactional() {
            return Ok(changes.finish(ProducerStamp::NONE));
        }
        // A shard has the records of several partitions, so its log needs other sequences.
        let base_sequence = self.shard.partition.log().next_sequence(producer_id, producer_epoch);
        Ok(changes.finish(ProducerStamp { producer_id, producer_epoch, base_sequence, transactional: true }))
    }
}
