//! The log of one partition.
//!
//! One lock serialises appends. It covers only the append itself and segment rolls. Reads take no lock during
//! I/O. They stop at published offsets, and an offset is published only after the records below it are
//! written.
//!
//! ```text
//!  log start          high watermark      flushed         log end
//!      ├──── readable ──────┤                │               │
//!      ├──────────── stable on this disk ────┤               │
//!      [ segment ][ segment ][ active segment               ]──► append
//! ```

mod aborts;
mod append;
mod clean;
mod cleaning_limit;
mod cleaning_permit;
mod condition;
mod cut;
mod damage;
mod dedup;
mod deleted_ids;
mod detached;
mod fence;
mod flush;
mod foreign;
mod lookup;
mod lost_markers;
mod markers;
mod missed_deletes;
mod next_segment;
mod open;
mod pieces;
mod producers;
mod read;
mod read_tail;
mod recover;
mod retention;
mod roll;
mod segment_list;
mod summaries;
mod tier;
mod truncate;
mod undecided;

pub(crate) use aborts::AbortedWalk;
pub use append::Appended;
pub(crate) use clean::{Cleanable, LastBatch};
pub use cleaning_limit::CleaningLimit;
pub use cleaning_permit::PendingCleaning;
pub use condition::Found;
pub use cut::CutFile;
pub use damage::{DamagedRange, SegmentRepair};
pub use deleted_ids::IdPage;
pub use fence::{Fenced, LogMode, LogPosition};
use flush::SyncPosition;
pub(crate) use flush::{JournalAttempt, JournaledLog};
pub(crate) use open::OpenLog;
pub use open::RecoveryReport;
pub use read::{LogRead, MAX_READ_BYTES, ReadBound};
pub use read_tail::{TailRead, TailReader};
pub use tier::NextUpload;

use crate::committer::FlushListener;
use crate::config::LogConfig;
use crate::error::StorageError;
use crate::leader_epoch::LeaderEpochFile;
use crate::message_ids::MessageIds;
use crate::pool::Memory;
use crate::producer_state::ProducerStates;
use crate::segment::{Location, Segment};
use crate::tail::Tail;
use crate::unsynced::UnsyncedPart;
use crate::volume::Volume;
use fence::Fence;
use next_segment::NextSegment;
use parking_lot::{Mutex, RwLock};
use read::{Hints, OPTIMISTIC_READS};
use segment_list::{SegmentList, Segments};
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TopicId, TopicPartition};
use undecided::Undecided;

/// The log of one partition. All methods may be called from any thread. Methods that use files block.
pub struct Log {
    me: Weak<Log>,
    location: Location,
    topic_id: OnceLock<TopicId>,
    volume: Arc<Volume>,
    memory: Arc<Memory>,
    config: RwLock<Arc<LogConfig>>,
    segments: RwLock<Segments>,
    appender: Mutex<Appender>,
    condition_cache: condition::ConditionCache,
    /// Held by retention, delete-records and close, which run one at a time.
    maintenance: Mutex<()>,
    /// Segments that are no longer part of the log, but whose files still exist. Oldest first.
    detached: Mutex<VecDeque<Arc<Segment>>>,
    /// Recently appended batches, kept in memory for followers. Cleared under the append lock whenever
    /// written data changes.
    tail: Tail,
    /// Held during a sync. Only one sync runs at a time, because a second one could report bytes as stable
    /// that the first one is still writing.
    flushing: Mutex<SyncPosition>,
    log_start: AtomicI64,
    /// The start in the directory's checkpoint, as far as it is known.
    checkpointed_start: AtomicI64,
    log_end: AtomicI64,
    flushed: AtomicI64,
    /// Records below this offset are stable in the segment files, without the journal.
    segments_flushed: AtomicI64,
    /// Whether the journal may have records that are not stable in the segment files.
    journaled: AtomicBool,
    high_watermark: AtomicI64,
    undecided: Undecided,
    /// The start offset of the first leader epoch that is not in the epoch file. `i64::MAX` if all are.
    epochs_unwritten: AtomicI64,
    /// Odd while the log is truncated or compacted segments are swapped in. A read during which this value
    /// changes is repeated.
    generation: AtomicU64,
    /// Records below this offset are compacted. [`clean::NEVER_CLEANED`] if the log was never compacted.
    cleaned: AtomicI64,
    /// Whether a cleaning is in progress. Only one runs at a time.
    cleaning: AtomicBool,
    /// Whether compaction failed for a permanent reason.
    uncleanable: AtomicBool,
    /// Whether compaction has met a message id within the deduplication window.
    protects_message_ids: AtomicBool,
    /// Other logs are compacted first until this time, in milliseconds.
    cleaning_postponed_until: AtomicI64,
    /// Whether the policy contained `compact` at any time since the log was opened.
    was_compacted: AtomicBool,
    /// Whether the directory's registry lists the log as one with transactions.
    is_transactional: AtomicBool,
    /// Closed segments that are damaged or missing: base offset and reason.
    damaged: Mutex<BTreeMap<Offset, String>>,
    /// Whether the log may lack records at its end that it had acknowledged.
    incomplete: AtomicBool,
    /// A lower bound of the log's previous end, from what is left on the disk.
    known_end: AtomicI64,
    /// Where the log ended when it was opened after a crash. `i64::MIN` if it was closed cleanly.
    recovered_end: i64,
    /// Whether the log was recovered after a crash and its end is not confirmed yet.
    unconfirmed: AtomicBool,
    hints: Mutex<Hints>,
    queued: AtomicBool,
    /// A [`Lifecycle`] value.
    lifecycle: AtomicU8,
    listener: RwLock<Option<Weak<dyn FlushListener>>>,
    report: RecoveryReport,
    deleted_ids: deleted_ids::DeletedIds,
    cut: cut::CutRecords,
    tier: tier::TierProgress,
    /// The end of the last segment that compaction has replaced since the log was opened.
    swapped_end: AtomicI64,
    /// The offsets of all [`CleaningLimit`]s.
    cleaning_limits: Mutex<Vec<Offset>>,
    cleaning_holds: Mutex<cleaning_permit::Holds>,
}

/// State that only one append at a time may use.
struct Appender {
    active: Arc<Segment>,
    epochs: LeaderEpochFile,
    /// The epoch and mode in which the log may be written. `None` before the first [`Log::begin_epoch`]: then
    /// any write is allowed.
    fence: Option<Fence>,
    /// The log's end when it last began to lead.
    led_from: Offset,
    producers: ProducerStates,
    /// The recent message ids. `None` until a write in this leader epoch has needed them.
    message_ids: Option<Box<MessageIds>>,
    id_bound: dedup::IdBound,
    copying: missed_deletes::Copying,
    /// Closed segments that are not synced yet, oldest first.
    unsynced: Vec<Arc<Segment>>,
    /// Number of records since the last sync started.
    since_flush: u64,
    /// The bytes of these records.
    bytes_since_flush: UnsyncedPart,
    next_segment: NextSegment,
    /// When the oldest unsynced record was appended.
    dirty_since: Option<Timestamp>,
    /// Whether the directory's registry lists the log as one that waits for `flush.ms`.
    is_listed_as_cached: bool,
    /// Whether anything was appended since the last housekeeping.
    busy: bool,
    /// When the active segment was created, or when the log was opened.
    active_since: Timestamp,
    /// When the first record of the active segment was written. After the log is opened this is `None` until
    /// it is needed.
    first_written: Option<Timestamp>,
    /// The latest time that a caller passed.
    now: Timestamp,
}

impl Appender {
    /// Notes that a sync begins. Keep the result until it has ended.
    fn begin_sync(&mut self) -> UnsyncedPart {
        (self.since_flush, self.dirty_since) = (0, None);
        self.bytes_since_flush.take()
    }
}

/// The stages of a log's life. A log never returns to an earlier stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Lifecycle {
    Open = 0,
    /// A failed append left bytes that could not be removed.
    Failed = 1,
    Closed = 2,
    Deleted = 3,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log")
            .field("partition", self.topic_partition())
            .field("start", &self.log_start_offset())
            .field("high_watermark", &self.high_watermark())
            .field("flushed", &self.flushed_offset())
            .field("end", &self.log_end_offset())
            .finish_non_exhaustive()
    }
}

impl Log {
    /// The partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.location.partition
    }

    /// The topic id, if the partition's folder has one.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id.get().copied()
    }

    /// Sets the topic id of a log whose folder had none.
    pub(crate) fn adopt_topic_id(&self, id: TopicId) {
        let _ = self.topic_id.set(id);
    }

    /// The folder of the partition.
    pub fn dir(&self) -> PathBuf {
        self.location.dir.to_path_buf()
    }

    /// The data directory that contains the folder.
    pub fn data_dir(&self) -> PathBuf {
        self.volume.path.clone()
    }

    /// The first readable offset on this disk.
    pub fn log_start_offset(&self) -> Offset {
        Offset(self.log_start.load(Ordering::Acquire))
    }

    /// The offset of the next record (LEO).
    pub fn log_end_offset(&self) -> Offset {
        Offset(self.log_end.load(Ordering::Acquire))
    }

    /// Records below this offset are stable on this disk.
    pub fn flushed_offset(&self) -> Offset {
        Offset(self.flushed.load(Ordering::Acquire))
    }

    /// Records below this offset are committed, as far as this replica knows.
    pub fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    /// Records below this offset are committed and belong to no undecided transaction (LSO). A transaction is
    /// undecided until the high watermark has passed its marker. Takes the append lock only while the log is
    /// truncated.
    pub fn last_stable_offset(&self) -> Offset {
        for _ in 0..OPTIMISTIC_READS {
            let generation = self.generation.load(Ordering::Acquire);
            let found = self.stable_below(self.high_watermark());
            if generation.is_multiple_of(2) && self.generation.load(Ordering::Acquire) == generation {
                return found;
            }
        }
        let _appender = self.appender.lock();
        self.stable_below(self.high_watermark())
    }

    /// The last stable offset of a reader that has read the high watermark before.
    fn stable_below(&self, high_watermark: Offset) -> Offset {
        if planted(Bug::ReadsOpenTransactions) {
            return high_watermark;
        }
        match self.undecided.first_below(high_watermark, || self.high_watermark()) {
            // Records of an open transaction may be deleted.
            Some(first) => first.max(self.log_start_offset()).min(high_watermark),
            None => high_watermark,
        }
    }

    /// Raises the high watermark. It never falls here, and never exceeds the log's end.
    pub fn set_high_watermark(&self, to: Offset) {
        let to = to.min(self.log_end_offset());
        self.high_watermark.fetch_max(to.get(), Ordering::AcqRel);
        // A concurrent truncation lowers the end first and then the high watermark. So either this line or
        // the truncation corrects the value.
        self.high_watermark.fetch_min(self.log_end.load(Ordering::Acquire), Ordering::AcqRel);
    }

    /// The configuration.
    pub fn config(&self) -> Arc<LogConfig> {
        Arc::clone(&self.config.read())
    }

    /// Replaces the configuration. The new values apply from the next append or housekeeping on, except
    /// `index.interval.bytes`, which applies from the next segment on.
    pub fn update_config(&self, config: LogConfig) {
        if config.cleanup_compact && !self.was_compacted.swap(true, Ordering::AcqRel) && !self.is_deleted() {
            self.volume.registry.compacted.insert(self.topic_partition(), &self.me);
        }
        let flush_ms = config.flush_ms;
        let before = std::mem::replace(&mut *self.config.write(), Arc::new(config));
        if before.flush_ms.is_none() && flush_ms.is_some() {
            self.list_as_cached(&mut self.appender.lock());
        }
    }

    /// Bytes of batches in all segments.
    pub fn size_bytes(&self) -> u64 {
        self.segments().iter().map(|segment| segment.size()).sum()
    }

    /// The number of segments: at least 1.
    pub fn segment_count(&self) -> usize {
        self.segments().len()
    }

    /// What was found and repaired when the log was opened.
    pub fn recovery_report(&self) -> &RecoveryReport {
        &self.report
    }

    /// The latest leader epoch in this log.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.appender.lock().epochs.epochs().latest().map(|latest| latest.epoch)
    }

    /// The leader epoch in which the record at `offset` was written. `None` if it is not known.
    pub fn epoch_of_record(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.appender.lock().epochs.epochs().epoch_at(offset).filter(|_| offset < self.log_end_offset())
    }

    /// The largest known epoch that is not above `epoch`, and its end offset. `None` if no such epoch is
    /// known.
    pub fn epoch_end_offset(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let appender = self.appender.lock();
        appender.epochs.epochs().end_offset_for(epoch, self.log_end_offset())
    }

    /// Whether appends are refused until the log is reopened.
    pub fn log_is_failed(&self) -> bool {
        self.lifecycle() == Lifecycle::Failed || self.volume.failure().is_some()
    }

    /// Whether the log was deleted.
    pub(crate) fn is_deleted(&self) -> bool {
        self.lifecycle() == Lifecycle::Deleted
    }

    fn lifecycle(&self) -> Lifecycle {
        match self.lifecycle.load(Ordering::Acquire) {
            0 => Lifecycle::Open,
            1 => Lifecycle::Failed,
            2 => Lifecycle::Closed,
            _ => Lifecycle::Deleted,
        }
    }

    fn set_lifecycle(&self, lifecycle: Lifecycle) {
        // A log never returns to an earlier stage.
        self.lifecycle.fetch_max(lifecycle as u8, Ordering::AcqRel);
    }

    /// Returns an error if the log does not accept writes.
    fn check_writable(&self) -> Result<(), StorageError> {
        let partition = || self.topic_partition().clone();
        match self.lifecycle() {
            Lifecycle::Open => self.volume.check(),
            Lifecycle::Failed => Err(StorageError::LogFailed { partition: partition() }),
            Lifecycle::Closed => Err(StorageError::Closed { partition: partition() }),
            Lifecycle::Deleted => Err(StorageError::Deleted { partition: partition() }),
        }
    }

    fn segments(&self) -> Segments {
        Arc::clone(&self.segments.read())
    }

    fn set_segments(&self, segments: Vec<Arc<Segment>>) {
        let segments = Arc::new(SegmentList::new(segments));
        *self.segments.write() = segments;
    }
}
