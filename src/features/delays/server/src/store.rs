//! Stores the delayed records of a producer's batch in their shard.

use super::Delays;
use super::repeats::{CheckedIds, IncomingIds};
use super::replace::{self, NamedRecords, Replaced};
use super::route::{self, ShardClient};
use super::shard::LedShard;
use std::fmt::Write as _;
use std::sync::Arc;
use thalweg_cluster_logs::api::{delay_of, stable_hash};
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::hooks::JoinMode;
use thalweg_cluster_logs::local::acks::timed_out;
use thalweg_cluster_logs::retry::LeaderCall;
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_delay_rules::stored::{Change, Changes, Fingerprint, LastSequence, Message};
use thalweg_delay_rules::{MAX_SHARD_MEMORY, Place, Shard, Target, shard_of};
use thalweg_partition::append::{Acks, AppendOptions, SequenceRules, SharedEpochRules};
use thalweg_partition::errors;
use thalweg_partition::topic_settings::TopicSettings;
use thalweg_partition::transaction::must_confirm;
use thalweg_proto::internal::v1::{StoreDelayedRequest, StoreDelayedResponse};
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{
    BatchHeader, BatchRef, ProducerStamp, RecordView, Records, check_crc, record_size_bound,
};
use thalweg_types::config::TopicConfig;
use thalweg_types::delay::{Delay, DelayError, MAX_RECORD_BYTES, TimeRange, id_prefix};
use thalweg_types::feature_level::REPLACED_DELAYS_LEVEL;
use thalweg_types::internal_topics::DELAYED_TOPIC;
use thalweg_types::message_id::WRITE_ENDED;
use thalweg_types::{ErrorCode, Offset, PartitionId, ProducerId, Timestamp};
use tokio::time::Instant;

/// The size at which a batch of the shard ends. A delivery may have to read a whole batch for one record.
const BATCH_BYTES: usize = 32 << 10;
/// The approximate number of bytes that a shard adds to each record.
const RECORD_OVERHEAD: usize = 90;
/// The space that a segment needs besides a record: for its batch and for the headers of its delivery.
const SEGMENT_MARGIN: usize = 1 << 10;

/// Sends records to the leader of their shard. See [`DelayStore`](thalweg_cluster_logs::hooks::DelayStore).
pub async fn store(
    delays: &Arc<Delays>,
    mut request: StoreDelayedRequest,
    until: Instant,
) -> Result<v1::ProduceResult, ApiError> {
    // The shard's leader may run an older version, which would store the record and replace nothing.
    let level = delays.context.metadata.image().feature_level();
    if level < REPLACED_DELAYS_LEVEL && asks_to_replace(delays, &request)? {
        replace::check_level(level)?;
    }
    request.shard = shard_of(&request.topic, request.partition, route::create_topic(delays, until).await?);
    let is_idempotent = BatchHeader::parse(&request.batch).is_ok_and(|header| header.producer_id.is_some());
    let to = LeaderCall { is_idempotent, ..route::to_shard(request.shard, until) };
    let here = |request| delays.store_in_shard(request, until);
    let there = |mut client: ShardClient, request| async move { client.store_delayed(request).await };
    let answer = route::call(&delays.local, to, request, here, there).await?;
    Ok(answer.result.unwrap_or_default())
}

/// Whether the request's delay, or a header of one of its records, asks to replace records.
fn asks_to_replace(delays: &Delays, request: &StoreDelayedRequest) -> Result<bool, ApiError> {
    let of_batch = |error| errors::of_batch(&error, "record_batch");
    let batch = BatchRef { header: check_crc(&request.batch).map_err(of_batch)?, bytes: &request.batch };
    let default = request.delay.as_ref().map(delay_of).transpose()?;
    let search = |records: Records<'_>| Ok(replace::is_requested(records, default));
    batch.walk_with_permit(&mut Vec::new(), delays.max_inflated_bytes, search).map_err(of_batch)
}

/// Serves StoreDelayed.
pub async fn store_here(
    delays: &Arc<Delays>,
    request: StoreDelayedRequest,
    until: Instant,
) -> Result<StoreDelayedResponse, ApiError> {
    let shard = delays.shard(request.shard)?;
    let delays = Arc::clone(delays);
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
    let (topic_id, config) = match delays.context.metadata.image().topic(&request.topic) {
        Some(topic) if topic.is_restoring() => return Err(errors::being_restored(&request.topic)),
        Some(topic) if topic.id.0 == *request.topic_id => {
            TopicSettings::of(topic).check_not_read_only()?;
            (topic.id, Arc::clone(&topic.config))
        }
        Some(_) => return Err(errors::another_topic(&request.topic)),
        None => return Err(errors::unknown_topic(&request.topic)),
    };
    let target = Target { topic_id, partition: PartitionId(request.partition) };
    delays.local.partitions.room_on_disks().await;

    // The request may be so late that the producer has begun its next transaction, in the same epoch.
    let has_marker_after =
        |known: Option<i32>| known.is_some() && shard.partition.log().last_marker(header.producer_id) > known;
    let mut rules = SequenceRules::FromZero;
    let mut _markers = Vec::new();
    let mut open_after = request.open_after;
    if header.attributes.is_transactional() {
        let transactions = &delays.transactions;
        let partitions = [(DELAYED_TOPIC, request.shard)];
        let transaction = Transaction::named(
            &request.transactional_id,
            header.producer_id.get(),
            header.producer_epoch.get().into(),
        )?;
        let mut shared =
            SharedEpochRules { confirmed_after: None, began_after: None, may_start_anywhere: true };
        if must_confirm(&shard.partition, transaction.producer_id, transaction.producer_epoch)
            || transactions.is_unconfirmed(&transaction)
            || has_marker_after(open_after)
        {
            let caller = Caller::of_broker(until);
            let mode = JoinMode::SharedEpoch { only_verifies: false };
            let joined = transactions.join(&caller, &transaction, &partitions, mode).await?;
            if open_after.is_some() && joined.began_after > open_after {
                return Err(transaction_ended());
            }
            // The number also grows during a transaction, when its coordinator changes.
            open_after = open_after.map(|number| number.max(joined.last_marker));
            // The markers are synced together with the records.
            _markers = transactions.write_markers(&transaction, &joined, &partitions).await?;
            shared.confirmed_after = Some(joined.last_marker);
            shared.began_after = joined.began_after;
        }
        rules = SequenceRules::SharedEpoch(shared);
    }

    let default = request.delay.as_ref().map(delay_of).transpose()?;
    let max_inflated = delays.max_inflated_bytes;
    let collect = |records: Records<'_>| {
        let ids = (config.dedup_window_ms > 0).then(|| IncomingIds::of(records.clone(), default));
        Ok((ids.unwrap_or_default(), NamedRecords::of(records, default)))
    };
    let (ids, named) = batch.walk_with_permit(&mut Vec::new(), max_inflated, collect).map_err(of_batch)?;
    named.check(header, delays.context.metadata.image().feature_level())?;
    let _topic_lock =
        if named.replaces_any() { Some(shard.lock_topic(&request.topic, until).await?) } else { None };

    // No transaction begins in the shard while its state is locked.
    let state = shard.state().await?;
    if has_marker_after(open_after) {
        return Err(transaction_ended());
    }
    shard.check_not_read_only(target)?;
    let now = shard.now()?;
    let checked = ids.check(state.message_ids(), target, header.producer_id, now)?;
    let replaced = named.find_replaced(shard, state.waiting(target), &checked.repeats).await?;
    let sequenced = BatchHeader { producer_id: sequence_owner(request, header.producer_id), ..*header };
    let prefix = id_prefix(write_number(&sequenced, target));
    let write = |records: Records<'_>| {
        let fingerprint = default
            .is_none()
            .then(|| Fingerprint::of(header.base_sequence, records.clone().map_while(Result::ok)));
        let repeated = state.repeated_records(target, &sequenced, fingerprint);
        let repeated = repeated.map_err(|fault| ApiError::new(fault.code(), fault.to_string()))?;
        let topic = request.topic.as_str();
        let prefix = prefix.as_str();
        let incoming = IncomingBatch {
            shard,
            topic,
            target,
            header,
            sequence_owner: sequenced.producer_id,
            fingerprint,
            default,
            repeated,
            ids: &ids,
            window_end: now.latest.saturating_add_millis(config.dedup_window_ms),
            checked: &checked,
            replaced: &replaced,
            prefix,
            now,
            rules,
        };
        incoming.check(records.clone(), &state, &config)?;
        incoming.append(records).map(|()| repeated)
    };
    let repeated = batch
        .walk_with_permit(&mut Vec::new(), max_inflated, |records| Ok(write(records)))
        .map_err(of_batch)??;
    // The records of an earlier attempt have found themselves.
    let repeats =
        checked.repeats.iter().map(|index| index.unsigned_abs()).filter(|index| *index as usize >= repeated);
    Ok(v1::ProduceResult {
        partition: request.partition,
        base_offset: Offset::NONE.get(),
        last_offset: Offset::NONE.get(),
        log_append_time_ms: -1,
        log_start_offset: Offset::NONE.get(),
        duplicate: repeated >= header.record_count.unsigned_abs() as usize,
        delay_id_prefix: prefix,
        repeats: repeats.map(|index| v1::Repeat { index, offset: Offset::NONE.get() }).collect(),
        ..Default::default()
    })
}

fn transaction_ended() -> ApiError {
    ApiError::new(
        ErrorCode::ConcurrentTransactions,
        "a transaction has ended since the batch was admitted; retry",
    )
}

/// The id under which the shard remembers the sequences of a batch. A producer counts its writes with `delay`
/// apart from those with delay headers. If it can make both, the latter get an id that no producer has.
fn sequence_owner(request: &StoreDelayedRequest, producer_id: ProducerId) -> ProducerId {
    if request.has_second_sequence && producer_id.is_some() {
        ProducerId::for_deliveries(stable_hash(&[&producer_id.get().to_be_bytes()]))
    } else {
        producer_id
    }
}

/// The number in the generated ids of a batch. A retry gets the same number.
fn write_number(header: &BatchHeader, target: Target) -> u64 {
    if !header.producer_id.is_some() {
        return rand::random();
    }
    let id = header.producer_id.get();
    let epoch = header.producer_epoch.get();
    let sequence = header.base_sequence.get();
    let numbers = [id, epoch.into(), sequence.into(), target.partition.get().into()].map(i64::to_be_bytes);
    stable_hash(&[numbers.as_flattened(), &target.topic_id.0])
}

/// A producer's batch at its shard.
struct IncomingBatch<'a> {
    shard: &'a LedShard,
    topic: &'a str,
    target: Target,
    header: &'a BatchHeader,
    /// See [`sequence_owner`].
    sequence_owner: ProducerId,
    fingerprint: Option<Fingerprint>,
    /// The delay of records without a delay header. `None`: they are not delayed.
    default: Option<Delay<'a>>,
    /// The number of records at the start of the batch that an earlier attempt has stored.
    repeated: usize,
    ids: &'a IncomingIds,
    /// The end of the deduplication window of the new message ids.
    window_end: Timestamp,
    checked: &'a CheckedIds,
    replaced: &'a Replaced,
    prefix: &'a str,
    now: TimeRange,
    rules: SequenceRules,
}

/// A record to store.
#[derive(Clone, Copy)]
struct DelayedRecord<'a> {
    index: i32,
    record: RecordView<'a>,
    due: Timestamp,
    id: Option<&'a str>,
}

impl<'a> IncomingBatch<'a> {
    /// The records that must be stored.
    fn delayed_records<'r>(
        &self,
        records: Records<'r>,
    ) -> impl Iterator<Item = Result<DelayedRecord<'r>, ApiError>> + Clone
    where
        'a: 'r,
    {
        (0..).zip(records).skip(self.repeated).filter_map(|(index, record): (i32, _)| {
            let record = match record {
                Ok(record) => record,
                Err(error) => return Some(Err(errors::of_batch(&error, "record_batch"))),
            };
            if self.checked.repeats_of_ended.contains(&index) {
                return Some(Err(ApiError::of_record(index.unsigned_abs() as usize, WRITE_ENDED)));
            }
            // The repeats of an idempotent producer are left out later, because they use sequences.
            if self.checked.repeats.contains(&index) && !self.header.producer_id.is_some() {
                return None;
            }
            let default =
                self.default.or_else(|| Delay::is_named(record.headers.iter()).then(Delay::default))?;
            let delayed = default.of(record.headers.iter()).and_then(|delay| {
                delay.check_key(record.key)?;
                Ok(DelayedRecord { index, record, due: delay.time(self.now)?, id: delay.id })
            });
            Some(delayed.map_err(|error| match error {
                DelayError::WrongClock => ApiError::new(ErrorCode::LeaderNotAvailable, error.to_string()),
                _ => {
                    ApiError::of_record(index.unsigned_abs() as usize, &error.to_string()).with_field("delay")
                }
            }))
        })
    }

    /// Checks all records and the limits, so that a refused batch stores nothing.
    fn check(&self, records: Records<'_>, state: &Shard, config: &TopicConfig) -> Result<(), ApiError> {
        let largest = MAX_RECORD_BYTES.min(config.segment_bytes as usize - SEGMENT_MARGIN);
        let mut count = 0_u64;
        let mut bytes = 0_u64;
        let mut replaced_count = 0_u64;
        let mut replaced_bytes = 0_u64;
        let mut headers = Vec::new();
        for delayed in self.delayed_records(records) {
            let DelayedRecord { index, record, .. } = delayed?;
            if self.checked.repeats.contains(&index) {
                continue;
            }
            headers.clear();
            headers.extend(record.headers.iter().filter(|header| !Delay::is_own(header)));
            let size = record_size_bound(record.key, record.value, &headers);
            if size > largest {
                let message = format!(
                    "a delayed record has at most {largest} bytes without compression, and this one has {size}"
                );
                return Err(ApiError::new(ErrorCode::MessageTooLarge, message));
            }
            if self.replaced.in_batch.contains(&index) {
                continue;
            }
            count += 1;
            bytes += (size + RECORD_OVERHEAD) as u64;
            for old in self.replaced.waiting.get(&index).into_iter().flatten() {
                replaced_count += 1;
                replaced_bytes += (old.size + RECORD_OVERHEAD) as u64;
            }
        }
        if count == 0 {
            return Ok(());
        }
        let waiting = state.waiting(self.target);
        let waiting_count = waiting.map_or(0, |waiting| waiting.records());
        let waiting_bytes = waiting.map_or(0, |waiting| waiting.bytes());
        let added_count = count.saturating_sub(replaced_count);
        let added_bytes = bytes.saturating_sub(replaced_bytes);
        let limit = if added_count > config.delay_max_records.saturating_sub(waiting_count) {
            format!("delay.max.records is {}", config.delay_max_records)
        } else if added_bytes > config.delay_max_bytes.saturating_sub(waiting_bytes) {
            format!("delay.max.bytes is {}", config.delay_max_bytes)
        } else if state.memory() > MAX_SHARD_MEMORY {
            let shard = self.shard.partition.topic_partition();
            format!("the index of {shard} has its limit of {} MiB", MAX_SHARD_MEMORY >> 20)
        } else {
            return Ok(());
        };
        let topic = self.topic;
        let partition = self.target.partition;
        let message = format!(
            "no room for {count} more delayed records: {waiting_count} with {waiting_bytes} bytes wait for \
             {topic}-{partition}, and {limit}; cancel some, or write later"
        );
        Err(ApiError::new(ErrorCode::DelayLimitReached, message))
    }

    /// Appends the records in small batches.
    fn append(&self, records: Records<'_>) -> Result<(), ApiError> {
        let mut left = self.delayed_records(records).peekable();
        let mut is_partial = false;
        while left.peek().is_some() {
            // The key of each record has its offset. If a marker takes the first one, the batch is built
            // again.
            let mut rest = left.clone();
            let end = self.shard.partition.log().log_end_offset();
            let batch = self.next_batch(&mut rest, end)?;
            let options = AppendOptions { rules: self.rules, end: Some(end), ..AppendOptions::OWN };
            match self.shard.append(batch, options) {
                Ok(_) => {
                    left = rest;
                    is_partial = true;
                }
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
        records: &mut impl Iterator<Item = Result<DelayedRecord<'r>, ApiError>>,
        end: Offset,
    ) -> Result<bytes::Bytes, ApiError> {
        let IncomingBatch { target, header, .. } = *self;
        let codec = header.attributes.compression().unwrap_or_default();
        let estimated_bytes = header.size() + 256 * header.record_count.unsigned_abs() as usize;
        let mut changes = Changes::new(self.now.earliest, BATCH_BYTES.min(estimated_bytes) + 1_024);
        let mut generated = self.prefix.to_owned();
        let mut headers = Vec::new();
        let mut last = 0;
        while changes.bytes() < BATCH_BYTES
            && let Some(DelayedRecord { index, record, due, id }) = records.next().transpose()?
        {
            last = index;
            if self.checked.repeats.contains(&index) {
                continue;
            }
            self.ids.remember(index, target, self.window_end, &mut changes);
            if let Some(&ended) = self.checked.ended.get(&index) {
                changes.add(target, &Change::MessageId(ended, Some(self.window_end)), &[]);
            }
            if self.replaced.in_batch.contains(&index) {
                continue;
            }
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
            for old in self.replaced.waiting.get(&index).into_iter().flatten() {
                changes.add(target, &Change::Waiting(old.place, None), &[]);
            }
        }
        let BatchHeader { producer_id, producer_epoch, base_sequence, attributes, .. } = *header;
        if producer_id.is_some() {
            let last = LastSequence { epoch: producer_epoch, sequence: base_sequence.advance(last) };
            changes.add_producer(target, self.sequence_owner, last, self.fingerprint);
        }
        if !attributes.is_transactional() {
            return Ok(changes.finish(ProducerStamp::NONE));
        }
        // A shard has the records of several partitions, so its log needs other sequences.
        let base_sequence = self.shard.partition.log().next_sequence(producer_id, producer_epoch);
        Ok(changes.finish(ProducerStamp { producer_id, producer_epoch, base_sequence, transactional: true }))
    }
}
