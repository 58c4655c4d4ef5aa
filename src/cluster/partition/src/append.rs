//! Appends one batch to a partition that this broker leads: checks the batch, appends it, and tells when the
//! write is acknowledged.

use crate::replicas::{Partition, Role};
use crate::topic_settings::TopicSettings;
use crate::trace::AppendSpan;
use crate::{Engine, errors, message_ids, transaction};
use bytes::Bytes;
use std::sync::Arc;
pub use thalweg_log::Found;
use thalweg_log::{AppendError, Appended, IdError, SequenceError};
use thalweg_proto::ApiError;
use thalweg_types::batch::{BatchError, BatchIter, Limits, Records, TimestampType, ValidBatch};
use thalweg_types::message_id::{self, Repeat};
use thalweg_types::{ErrorCode, LeaderEpoch, Moment, Offset, Timestamp};

pub use thalweg_log::producer_state::{SequenceRules, SharedEpochRules};

/// The most records that one batch may have. It is the limit for plain records in one request, plus room for
/// clients that build larger batches.
pub const MAX_BATCH_RECORDS: usize = 1 << 20;

/// The most records that [`invalid_records`] names.
pub const MAX_NAMED_RECORDS: usize = 1_000;

/// What must hold before a write is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// Nothing: the producer asked for no acknowledgement.
    None,
    /// The leader has appended the batch.
    Leader,
    /// Every replica in the ISR has the batch, and has synced it unless the topic has `write.caching`.
    All,
}

/// A batch that is in the leader's log.
#[derive(Debug)]
pub struct Write {
    /// The partition.
    pub partition: Arc<Partition>,
    /// The first record's offset.
    pub base_offset: Offset,
    /// The last record's offset.
    pub last_offset: Offset,
    /// The time that the records got, if the topic uses `LogAppendTime`.
    pub log_append_time: Timestamp,
    /// The log start offset at the time of the append.
    pub log_start: Offset,
    /// Whether the log already had the batch, because the producer sent it again.
    pub duplicate: bool,
    /// The records that were left out, because they repeat a message id. Sorted by index.
    pub repeats: Vec<Repeat>,
    /// The leader epoch of the append.
    pub leader_epoch: LeaderEpoch,
}

/// Whether a write has reached what its `acks` ask for.
#[derive(Debug)]
pub enum Progress {
    /// It has.
    Done,
    /// Not yet.
    Waiting,
    /// It will not, or this broker cannot tell.
    Failed(ApiError),
}

/// A batch to append.
#[derive(Debug)]
pub struct BatchToAppend<'a> {
    /// The batch.
    pub bytes: Bytes,
    /// The name of the batch's field in the request, for error messages.
    pub field: &'a str,
    /// What must hold before the write is acknowledged.
    pub acks: Acks,
    /// The largest size that the records may have after decompression, in bytes.
    pub max_inflated_bytes: usize,
    /// Whether the coordinator has added the partition to the batch's transaction. Only needed if
    /// [`must_join`](crate::transaction::must_join) says so.
    pub joined: bool,
    /// How the sequence is checked. In a shared epoch, the log also checks whether the partition has joined.
    pub rules: SequenceRules,
    /// The offset from which on the partition must have no records. Markers and aborted transactions do not count.
    pub expected: Option<Offset>,
    /// The span of this append, if the batch is traced.
    pub span: Option<&'a AppendSpan>,
    /// The engine that deduplicates by message id. With `None`, the ids are stored like any other header.
    pub dedup: Option<&'a Engine>,
}

/// How to append a batch that is checked. The fields are as in [`BatchToAppend`].
#[derive(Debug, Clone, Copy)]
pub struct AppendOptions<'a> {
    /// What must hold before the write is acknowledged.
    pub acks: Acks,
    /// How the sequence is checked.
    pub rules: SequenceRules,
    /// The offset at which the log must end.
    pub end: Option<Offset>,
    /// The span of this append.
    pub span: Option<&'a AppendSpan>,
    /// The engine that deduplicates by message id. With `None`, the ids are stored like any other header.
    pub dedup: Option<&'a Engine>,
}

impl AppendOptions<'_> {
    /// For a batch that the broker has built itself.
    pub const OWN: AppendOptions<'static> =
        AppendOptions { acks: Acks::All, rules: SequenceRules::FromZero, end: None, span: None, dedup: None };
}

/// Appends a batch. Does not wait, unless the process has so many open files that some must be closed first.
///
/// Errors: those of the batch (`CORRUPT_BATCH` and similar), `NOT_ENOUGH_REPLICAS`, `INVALID_TIMESTAMP`, a
/// wrong producer sequence or epoch, `OFFSET_CONFLICT`, `STORAGE_ERROR`. For a batch of a transaction also
/// `CONCURRENT_TRANSACTIONS`, if the coordinator must add the partition first or the previous transaction has
/// no marker yet, and `INVALID_REQUEST` without [`Acks::All`]. After an error nothing was appended.
pub fn append_batch(
    partition: &Arc<Partition>,
    role: &Role,
    incoming: BatchToAppend<'_>,
    now: Moment,
) -> Result<Write, ApiError> {
    let BatchToAppend { acks, rules, expected, span, dedup, .. } = incoming;
    let batch = admit(partition, role, incoming, now.wall)?;
    let mut options = AppendOptions { acks, rules, end: expected, span, dedup };
    loop {
        let appended = append_valid(partition, role, &batch, options, now);
        match options.end.zip(appended.as_ref().err().and_then(ApiError::end_offset)) {
            Some((from, end))
                if from < end
                    && partition.log().look(role.leader_epoch, from..end) == Some(Found::Nothing) =>
            {
                options.end = Some(end)
            }
            _ => return appended,
        }
    }
}

/// Checks that the partition can take a batch at the moment.
fn check_writable(partition: &Partition, role: &Role, acks: Acks) -> Result<(), ApiError> {
    if acks == Acks::All {
        check_isr(partition, role)?;
    }
    // The disk may be new, and the store may have records at these offsets.
    if role.tier.as_ref().is_some_and(|tier| tier.is_outdated) && partition.log().size_bytes() == 0 {
        let at = partition.topic_partition();
        let message = format!(
            "metadata was lost, and the leader of {at} is looking for its records in the object store; retry"
        );
        return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message));
    }
    Ok(())
}

/// Refuses a batch for a read-only topic. A fenced source still acknowledges the retry of a batch that it has,
/// because its mirror gets that batch.
fn check_not_read_only(
    partition: &Partition,
    role: &Role,
    batch: &ValidBatch,
    rules: SequenceRules,
) -> Result<(), ApiError> {
    role.settings.check_not_read_only().or_else(|error| {
        let is_retry = matches!(partition.log().is_duplicate(batch.header(), rules), Ok(true));
        if is_retry && !role.settings.is_mirror { Ok(()) } else { Err(error) }
    })
}

/// The first half of [`append_batch`]: checks the batch against its topic, and converts it to the topic's codec.
pub fn admit(
    partition: &Partition,
    role: &Role,
    incoming: BatchToAppend<'_>,
    now: Timestamp,
) -> Result<ValidBatch, ApiError> {
    let BatchToAppend { bytes, field, acks, max_inflated_bytes, joined, rules, .. } = incoming;
    let settings = &role.settings;
    check_writable(partition, role, acks)?;
    let limits = limits(settings, max_inflated_bytes);
    let mut batch = ValidBatch::check(bytes, &limits).map_err(|error| errors::of_batch(&error, field))?;
    check_not_read_only(partition, role, &batch, rules)?;
    let header = *batch.header();
    if header.attributes.is_transactional() {
        transaction::check(
            partition,
            &header,
            acks,
            joined || matches!(rules, SequenceRules::SharedEpoch(_)),
        )?;
    }
    if settings.timestamp_type == TimestampType::CreateTime {
        check_timestamps(&batch, settings, max_inflated_bytes, now, field)?;
    }
    if let Some(codec) = settings.compression
        && header.attributes.compression().is_ok_and(|sent| sent != codec)
    {
        batch = batch.recompressed(codec, &limits).map_err(|error| errors::of_batch(&error, field))?;
    }
    partition
        .log()
        .check_batch_size(batch.header().size() as u64)
        .map_err(|error| errors::of_append(&error))?;
    Ok(batch)
}

/// The second half of [`append_batch`]: appends a batch without the checks of its topic.
pub fn append_valid(
    partition: &Arc<Partition>,
    role: &Role,
    batch: &ValidBatch,
    options: AppendOptions<'_>,
    now: Moment,
) -> Result<Write, ApiError> {
    let AppendOptions { acks, span, .. } = options;
    check_writable(partition, role, acks)?;
    check_not_read_only(partition, role, batch, options.rules)?;
    let log = partition.log();
    let result = append_to_log(partition, role.leader_epoch, batch, options, now)?;
    let (appended, repeats) = result.map_err(|error| {
        if let AppendError::Producer(SequenceError::DuplicateSequence { newest_offset, .. }) = &error
            && let Err(error) = check_acknowledged(partition, role, *newest_offset, acks)
        {
            return error;
        }
        // Only the leader appends, so this broker is the leader.
        errors::of_append_on(&error, role.leader, &log.data_dir())
    })?;
    if let Some(span) = span {
        span.appended(partition, role, &appended);
    }
    partition.appended();
    if !appended.duplicate {
        let stored = u64::from(batch.header().record_count.unsigned_abs()) - repeats.len() as u64;
        partition.traffic().appended(stored, batch.header().size());
    }
    let write = Write { repeats, ..Write::new(partition, role, &appended) };
    if acks == Acks::Leader {
        partition.acknowledge_early(write.last_offset.advance(1));
    }
    Ok(write)
}

/// Appends a batch without its repeats, and returns the log's result. Fails while the message ids are loaded.
fn append_to_log(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    batch: &ValidBatch,
    options: AppendOptions<'_>,
    now: Moment,
) -> Result<Result<(Appended, Vec<Repeat>), AppendError>, ApiError> {
    let AppendOptions { acks, rules, end, dedup, .. } = options;
    let log = partition.log();
    let append_all = || log.append_with(batch, rules, end, epoch, now).map(|appended| (appended, Vec::new()));
    let engine = match dedup {
        Some(engine) if batch.has_message_ids() => engine,
        _ => return Ok(append_all()),
    };
    // By the latest of all clocks, so that a wrong one cannot shorten the window.
    let stored_at = engine.clock.latest().wall.max(now.steady);
    let append_new = || log.append_deduplicated(batch, rules, end, epoch, now, stored_at);
    let mut result = append_new();
    if matches!(result, Err(AppendError::MessageIds(IdError::NotLoaded))) {
        match message_ids::load(engine, partition, epoch) {
            Ok(()) => result = append_new(),
            Err(_) if acks == Acks::None => {}
            Err(error) => return Err(error),
        }
    }
    match result {
        // This producer would not see the error and retry. A second record is better than none.
        Err(AppendError::MessageIds(reason)) if acks == Acks::None => {
            message_ids::report_unchecked(partition, epoch, &reason);
            Ok(append_all())
        }
        result => Ok(result),
    }
}

/// Checks that the records up to `offset` have reached what `acks` ask for. Producers count
/// `DUPLICATE_SEQUENCE` as a success, so they must not get it earlier.
fn check_acknowledged(
    partition: &Arc<Partition>,
    role: &Role,
    offset: Offset,
    acks: Acks,
) -> Result<(), ApiError> {
    match Write::earlier(partition, role, offset).progress(acks) {
        Progress::Done => Ok(()),
        Progress::Failed(error) => Err(error),
        Progress::Waiting => Err(ApiError::new(
            ErrorCode::RequestTimedOut,
            "the batch was appended before, but may not be stored on all in-sync replicas yet; send it again",
        )),
    }
}

/// Checks that enough replicas are in sync for a write with `acks=all`.
pub(crate) fn check_isr(partition: &Partition, role: &Role) -> Result<(), ApiError> {
    if role.isr.len() >= role.min_isr() {
        return Ok(());
    }
    Err(not_enough_replicas(ErrorCode::NotEnoughReplicas, partition, role, "; nothing was appended"))
}

/// Checks the size, keys and timestamps of a batch, as [`append_batch`] does, and appends nothing.
pub fn check_batch(
    bytes: Bytes,
    settings: &TopicSettings,
    max_inflated_bytes: usize,
    now: Timestamp,
    field: &str,
) -> Result<ValidBatch, ApiError> {
    let batch = ValidBatch::check(bytes, &limits(settings, max_inflated_bytes))
        .map_err(|error| errors::of_batch(&error, field))?;
    if settings.timestamp_type == TimestampType::CreateTime {
        check_timestamps(&batch, settings, max_inflated_bytes, now, field)?;
    }
    Ok(batch)
}

/// The records for which a batch was refused: the index and the error of each, at most [`MAX_NAMED_RECORDS`].
/// Empty if the batch is invalid as a whole.
pub fn invalid_records(
    bytes: &[u8],
    settings: &TopicSettings,
    max_inflated_bytes: usize,
    now: Timestamp,
) -> Vec<(i32, ApiError)> {
    let checks_time = settings.timestamp_type == TimestampType::CreateTime;
    let list = |records: Records<'_>| {
        let invalid =
            (0..).zip(records.map_while(Result::ok)).filter_map(|(index, record)| match record.key {
                None if settings.keys_required => {
                    Some((index, errors::of_batch(&BatchError::NoKey(index), "records")))
                }
                _ if message_id::requested(record.headers.iter()).is_err() => {
                    Some((index, errors::of_batch(&BatchError::MessageId(index), "records")))
                }
                _ if checks_time && !settings.allows(record.timestamp, now) => {
                    Some((index, wrong_timestamp(record.timestamp, now)))
                }
                _ => None,
            });
        Ok(invalid.take(MAX_NAMED_RECORDS).collect())
    };
    let Some(Ok(batch)) = BatchIter::new(bytes).next() else { return Vec::new() };
    batch.walk_with_permit(&mut Vec::new(), max_inflated_bytes, list).unwrap_or_default()
}

fn wrong_timestamp(at: Timestamp, now: Timestamp) -> ApiError {
    let message = format!(
        "a record's timestamp, {at}, is too far from the broker's time, {now} \
         (message.timestamp.before.max.ms, message.timestamp.after.max.ms)"
    );
    ApiError::new(ErrorCode::InvalidTimestamp, message)
}

fn limits(settings: &TopicSettings, max_inflated_bytes: usize) -> Limits {
    Limits {
        max_batch_bytes: settings.max_message_bytes,
        max_inflated_bytes,
        max_records: MAX_BATCH_RECORDS,
        keys_required: settings.keys_required,
    }
}

fn check_timestamps(
    batch: &ValidBatch,
    settings: &TopicSettings,
    max_inflated_bytes: usize,
    now: Timestamp,
    field: &str,
) -> Result<(), ApiError> {
    let refused = |at| wrong_timestamp(at, now).with_field(field);
    let latest = batch.header().max_timestamp;
    if !settings.allows(latest, now) {
        return Err(refused(latest));
    }
    // The header has only the latest timestamp. For a limit on the age, every record must be read.
    if settings.timestamp_before_max_ms.is_some() {
        let mut scratch = Vec::new();
        for batch in BatchIter::new(batch.bytes()) {
            let batch = batch.map_err(|error| errors::of_batch(&error, field))?;
            let records = batch.records(&mut scratch, max_inflated_bytes);
            for record in records.map_err(|error| errors::of_batch(&error, field))? {
                let at = record.map_err(|error| errors::of_batch(&error, field))?.timestamp;
                if !settings.allows(at, now) {
                    return Err(refused(at));
                }
            }
        }
    }
    Ok(())
}

fn not_enough_replicas(code: ErrorCode, partition: &Partition, role: &Role, what: &str) -> ApiError {
    let (in_sync, wanted) = (role.isr.len(), role.min_isr());
    let mut message = format!("{in_sync} replicas are in sync, min.insync.replicas requires {wanted}{what}");
    for why in partition.pauses() {
        message.push_str("; ");
        message.push_str(&why);
    }
    ApiError::new(code, message)
}

// === impl Write ===

impl Write {
    pub(crate) fn new(partition: &Arc<Partition>, role: &Role, appended: &Appended) -> Write {
        Write {
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            log_append_time: appended.log_append_time,
            log_start: partition.log_start(),
            duplicate: appended.duplicate,
            repeats: Vec::new(),
            leader_epoch: role.leader_epoch,
            partition: Arc::clone(partition),
        }
    }

    /// The offset of the record with this index. For a repeat, that of the first record with its message id.
    pub fn offset_of(&self, index: u32) -> Offset {
        Repeat::find(&self.repeats, index).unwrap_or(self.base_offset.advance(index.into()))
    }

    /// The first and last offset for clients that count from the batch's start: those of an earlier write if
    /// the whole batch repeats it.
    pub fn reported_offsets(&self) -> (Offset, Offset) {
        let delta = self.last_offset.get() - self.base_offset.get();
        let base = Repeat::of_whole_batch(&self.repeats, delta as usize + 1).unwrap_or(self.base_offset);
        (base, base.advance(delta))
    }

    /// The last record of a partition as a write, if readers cannot see it yet and no other replica is in sync.
    pub fn newest_if_alone(partition: &Arc<Partition>) -> Option<Write> {
        let (role, log) = (partition.leading()?, partition.log());
        let end = log.log_end_offset();
        (role.isr.len() == 1 && log.high_watermark() < end).then(|| Write::newest(partition, &role))
    }

    /// All present records of a partition as a write.
    pub fn newest(partition: &Arc<Partition>, role: &Role) -> Write {
        Write::earlier(partition, role, Offset(partition.log().log_end_offset().get() - 1))
    }

    /// A write that ends at an offset which the log has already.
    fn earlier(partition: &Arc<Partition>, role: &Role, offset: Offset) -> Write {
        let earlier = Appended {
            base_offset: offset,
            last_offset: offset,
            log_append_time: Timestamp::NONE,
            log_start_offset: partition.log().log_start_offset(),
            duplicate: true,
        };
        Write::new(partition, role, &earlier)
    }

    /// Whether the write has reached what `acks` ask for.
    pub fn progress(&self, acks: Acks) -> Progress {
        if acks != Acks::All {
            return Progress::Done;
        }
        let log = self.partition.log();
        // Read both values before the role. If the role still has the leader epoch of the append, no later
        // leader has changed them.
        let (high_watermark, isr_flushed) = (log.high_watermark(), self.partition.isr_flushed_offset());
        let Some(role) = self.partition.leading().filter(|role| role.leader_epoch == self.leader_epoch)
        else {
            // Only the next leader knows whether it has the batch.
            return Progress::Failed(ApiError::new(
                ErrorCode::NotLeader,
                "the leader changed before the write was acknowledged; it may or may not have survived",
            ));
        };
        // With a smaller ISR the high watermark does not move, or it covers fewer replicas than
        // `min.insync.replicas` asks for (KIP-966).
        if role.isr.len() < role.min_isr() {
            let error = not_enough_replicas(
                ErrorCode::NotEnoughReplicasAfterAppend,
                &self.partition,
                &role,
                " after the append",
            );
            return Progress::Failed(error);
        }
        // The high watermark alone is not enough. It may have passed the batch while write caching was on,
        // before the batch was flushed.
        let is_flushed = role.settings.write_caching || isr_flushed > self.last_offset;
        if high_watermark > self.last_offset && is_flushed {
            return Progress::Done;
        }
        if log.log_is_failed() {
            return Progress::Failed(ApiError::new(
                ErrorCode::StorageError,
                "the log's directory failed before the write was on stable storage",
            ));
        }
        Progress::Waiting
    }

    /// Whether the write can still be acknowledged.
    pub fn is_waiting(&self, acks: Acks) -> bool {
        matches!(self.progress(acks), Progress::Waiting)
    }

    /// On how many replicas the write is stored, and whether it is on stable storage there. `None` if the
    /// caller asked for no acknowledgement.
    pub fn durability(&self, acks: Acks) -> Option<(usize, bool)> {
        match acks {
            Acks::None => None,
            Acks::Leader => Some((1, self.partition.log().flushed_offset() > self.last_offset)),
            Acks::All => {
                Some((self.partition.in_sync(), self.partition.isr_flushed_offset() > self.last_offset))
            }
        }
    }
}
