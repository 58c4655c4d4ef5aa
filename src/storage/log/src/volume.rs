//! The state of an open data directory: whether it failed, its logs, and the logs that wait for a sync.

use crate::caught_up::CaughtUp;
use crate::checkpoint::{
    self, CLEANER_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, LOG_START_CHECKPOINT, PartitionOffset,
    RECOVERY_POINT_CHECKPOINT,
};
use crate::cleaner::Syncs;
use crate::committer::{Callback, CommitQueue};
use crate::data_dir;
use crate::deleted_logs::DeletedLogs;
use crate::disk_space::DiskSpace;
use crate::disk_watch::DiskWatch;
use crate::error::{ReadError, StorageError};
use crate::first_batches::FirstBatch;
use crate::journal::{Journal, WriteError};
use crate::log::Log;
use crate::manager::LongWork;
use crate::open_files::FileRoom;
use crate::reclaim::Reclaimer;
use crate::registry::Registry;
use crate::segment_checkpoint::SegmentCheckpoint;
use crate::state_file::StateFileError;
use crate::storage::Storage;
use crate::summary::SegmentSummary;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{Offset, TopicPartition};

/// After this time without a sync, the disk counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Called with the duration of each sync of a log's file, from any thread. It must return at once.
pub type FlushObserver = Arc<dyn Fn(Duration) + Send + Sync>;

pub(crate) struct Volume {
    pub storage: Arc<dyn Storage>,
    pub path: PathBuf,
    pub queue: CommitQueue,
    pub reclaimer: Reclaimer,
    pub journal: Journal,
    pub disk_space: DiskSpace,
    pub deleted_logs: DeletedLogs,
    pub watch: DiskWatch,
    pub caught_up: SegmentCheckpoint<CaughtUp>,
    pub first_batches: SegmentCheckpoint<FirstBatch>,
    /// Runs work that takes long, for a reader. Not set: the work is called directly.
    pub long_work: OnceLock<LongWork>,
    pub summaries: SegmentCheckpoint<SegmentSummary>,
    pub file_room: Arc<FileRoom>,
    pub registry: Registry,
    failure: OnceLock<String>,
    observer: OnceLock<FlushObserver>,
    syncs: Mutex<Syncs>,
    /// When a file of a log was last synced.
    last_sync: Mutex<Option<Instant>>,
    /// Called when the directory fails.
    failure_callback: Mutex<Option<Callback>>,
    /// Whether logs in this directory may lack records that they had acknowledged. Also stored on disk.
    damaged: AtomicBool,
    /// Whether the checkpoints on disk may contain logs that were deleted.
    has_deleted: AtomicBool,
    /// Held while deleted logs are removed from the checkpoints.
    forgetting: Mutex<()>,
    /// Called when damage is found.
    damage_callback: OnceLock<Callback>,
    /// The checkpoints as they were last written. The lock also makes sure that an older state never replaces
    /// a newer one.
    checkpoints: Mutex<BTreeMap<&'static str, Vec<PartitionOffset>>>,
}

impl std::fmt::Debug for Volume {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut out = f.debug_struct("Volume");
        out.field("path", &self.path).field("failure", &self.failure.get()).finish_non_exhaustive()
    }
}

impl Volume {
    /// `secret` is a random number, different for each start.
    pub fn new(storage: Arc<dyn Storage>, path: PathBuf, secret: u64) -> Arc<Volume> {
        let queue = CommitQueue::default();
        let reclaimer = Reclaimer::new(Arc::clone(&storage), path.clone());
        let disk_space = DiskSpace::new(Arc::clone(&storage), &path);
        let journal = Journal::new(Arc::clone(&storage), &path, secret, disk_space.largest_file());
        let (failure, observer, failure_callback) = (OnceLock::new(), OnceLock::new(), Mutex::default());
        let (syncs, checkpoints) = (Mutex::default(), Mutex::default());
        Arc::new(Volume {
            caught_up: SegmentCheckpoint::new(Arc::clone(&storage), &path),
            first_batches: SegmentCheckpoint::new(Arc::clone(&storage), &path),
            long_work: OnceLock::new(),
            summaries: SegmentCheckpoint::new(Arc::clone(&storage), &path),
            storage,
            path,
            queue,
            reclaimer,
            journal,
            disk_space,
            deleted_logs: DeletedLogs::default(),
            watch: DiskWatch::default(),
            file_room: Arc::default(),
            failure,
            observer,
            syncs,
            last_sync: Mutex::default(),
            failure_callback,
            damaged: AtomicBool::new(false),
            has_deleted: AtomicBool::new(false),
            forgetting: Mutex::default(),
            damage_callback: OnceLock::new(),
            registry: Registry::default(),
            checkpoints,
        })
    }

    /// Takes disk space for `len` bytes of records. The records of deleted topics make room if necessary.
    pub fn take_space(&self, len: u64) -> std::io::Result<()> {
        self.disk_space.take(len).or_else(|_| {
            self.deleted_logs.free_until(&*self.storage, || self.disk_space.has_room_for(len));
            self.disk_space.take(len)
        })
    }

    /// Sets the observer of all later syncs. Only the first call has an effect.
    pub fn observe(&self, observer: FlushObserver) {
        let _ = self.observer.set(observer);
    }

    /// Notes that a file of a log was synced in the time `took`.
    pub fn synced_in(&self, took: Duration) {
        self.syncs.lock().add(Syncs { count: 1, took });
        *self.last_sync.lock() = Some(Instant::now());
        if let Some(observer) = self.observer.get() {
            observer(took);
        }
    }

    /// Whether a log was synced a moment ago, so that other work on the disk would probably delay producers.
    pub fn is_syncing(&self) -> bool {
        let last_sync = *self.last_sync.lock();
        last_sync.is_some_and(|at| at.elapsed() < IDLE_AFTER)
    }

    /// All syncs so far.
    pub fn syncs(&self) -> Syncs {
        *self.syncs.lock()
    }

    /// The first failure, if the directory failed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Returns an error if the directory failed.
    pub fn check(&self) -> Result<(), StorageError> {
        match self.failure.get() {
            None => Ok(()),
            Some(reason) => Err(StorageError::DirFailed { dir: self.path.clone(), reason: reason.clone() }),
        }
    }

    /// Takes the directory out of use until a restart, and reports the failure to everyone who waits for a
    /// sync of its logs.
    pub fn fail(&self, reason: &dyn std::fmt::Display) {
        if self.failure.set(reason.to_string()).is_ok() {
            tracing::error!(dir = %self.path.display(), error = %reason, "data directory failed, no more writes");
            let failure_callback = self.failure_callback.lock().clone();
            if let Some(callback) = failure_callback {
                callback();
            }
        }
        for log in self.logs() {
            log.report_failed();
        }
    }

    /// Sets the callback for a failure of the directory. Calls it at once if the directory has already
    /// failed. The last call replaces earlier ones.
    pub fn on_failure(&self, callback: &Callback) {
        // Set the callback while holding the lock, so that a concurrent failure is never missed.
        *self.failure_callback.lock() = Some(Arc::clone(callback));
        if self.failure().is_some() {
            callback();
        }
    }

    /// Whether logs in this directory may lack records that they had acknowledged.
    pub fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire) && !planted(Bug::InSyncWithoutEnd)
    }

    /// Sets the state that was read from the directory.
    pub fn set_damaged(&self, damaged: bool) {
        self.damaged.store(damaged, Ordering::Release);
    }

    /// Notes, also on disk, that a log lacks acknowledged records, and starts the repair.
    pub fn note_damage(&self) {
        if !self.damaged.swap(true, Ordering::AcqRel)
            && let Err(err) = data_dir::mark_damaged(&*self.storage, &self.path)
        {
            tracing::warn!(dir = %self.path.display(), error = %err, "cannot note a damage; a restart will find it again");
        }
        self.ask_for_repair();
    }

    /// Runs work that reads whole segments for a reader.
    pub fn run_long(&self, mut work: impl FnMut() -> Result<(), ReadError>) -> Result<(), ReadError> {
        let Some(run) = self.long_work.get() else { return work() };
        let mut result = Ok(());
        run(&mut || result = work());
        result
    }

    /// Calls the callback that repairs logs.
    pub fn ask_for_repair(&self) {
        if let Some(callback) = self.damage_callback.get() {
            callback();
        }
    }

    /// Sets the callback for found damage. Only the first call has an effect. The callback must return at
    /// once.
    pub fn on_damage(&self, callback: &Callback) {
        let _ = self.damage_callback.set(Arc::clone(callback));
    }

    pub fn forget(&self, partition: &TopicPartition) {
        self.registry.forget(partition);
    }

    /// The number of logs.
    pub fn log_count(&self) -> usize {
        self.registry.all.len()
    }

    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.registry.all.logs()
    }

    /// Writes the offsets below which all records are stable.
    pub fn write_recovery_points(&self) -> Result<(), StateFileError> {
        self.write_some(RECOVERY_POINT_CHECKPOINT, |log| Some(log.recovery_point()))
    }

    /// Writes the first readable offsets. A log that is left out starts at 0.
    pub fn write_log_starts(&self) -> Result<(), StateFileError> {
        let mut written = self.checkpoints.lock();
        let logs = self.logs();
        let starts = Vec::from_iter(logs.iter().map(|log| (log, log.log_start_offset())));
        let entries = starts
            .iter()
            .filter(|(_, start)| *start > Offset::ZERO)
            .map(|(log, start)| PartitionOffset { partition: log.topic_partition().clone(), offset: *start });
        self.write_entries(&mut written, LOG_START_CHECKPOINT, entries.collect())?;
        for (log, start) in starts {
            log.note_checkpointed_start(start);
        }
        Ok(())
    }

    /// Writes the high watermarks. That of a log that is left out is 0.
    pub fn write_high_watermarks(&self) -> Result<(), StateFileError> {
        self.write_some(HIGH_WATERMARK_CHECKPOINT, |log| {
            Some(log.stable_high_watermark()).filter(|offset| *offset > Offset::ZERO)
        })
    }

    /// The number of high watermarks that were last written.
    pub fn stored_high_watermarks(&self) -> usize {
        let written = self.checkpoints.lock();
        written.get(HIGH_WATERMARK_CHECKPOINT).map_or(0, Vec::len)
    }

    /// Writes the offsets below which the logs are compacted. Logs that were never compacted are left out.
    pub fn write_cleaner_offsets(&self) -> Result<(), StateFileError> {
        self.write_some(CLEANER_CHECKPOINT, Log::cleaned_offset)
    }

    /// Writes the first batches and the summaries of the segments, and when the logs had caught up, if they have changed.
    pub fn write_segment_checkpoints(&self) -> Result<(), StateFileError> {
        let first_batches = self.first_batches.write(|| self.logs());
        let caught_up = self.caught_up.write(|| self.logs());
        self.summaries.write(|| self.logs()).and(first_batches).and(caught_up)
    }

    /// Removes the first batches and the summaries of segments that are gone.
    pub fn forget_segments(&self) -> Result<(), StateFileError> {
        let first_batches = self.first_batches.forget_removed(|| self.logs());
        self.summaries.forget_removed(|| self.logs()).and(first_batches)
    }

    /// Makes sure that no first batch and no summary on disk describes records of the log from `end` on. Does no
    /// I/O if none does.
    pub fn forget_segments_from(&self, log: &Log, end: Offset) -> Result<(), StateFileError> {
        let (Some(id), partition) = (log.topic_id(), log.topic_partition().partition) else { return Ok(()) };
        if self.first_batches.may_reach(id, partition, end) || self.summaries.may_reach(id, partition, end) {
            self.forget_segments()?;
        }
        Ok(())
    }

    /// Notes that there is no cleaner checkpoint. So no such file is written before a log is compacted.
    pub fn note_no_cleaner_offsets(&self) {
        let mut written = self.checkpoints.lock();
        written.insert(CLEANER_CHECKPOINT, Vec::new());
    }

    fn write_some(
        &self,
        name: &'static str,
        offset: impl Fn(&Log) -> Option<Offset>,
    ) -> Result<(), StateFileError> {
        let mut written = self.checkpoints.lock();
        let entry = |log: &Arc<Log>| {
            Some(PartitionOffset { partition: log.topic_partition().clone(), offset: offset(log)? })
        };
        self.write_entries(&mut written, name, self.logs().iter().filter_map(entry).collect())
    }

    /// Writes a checkpoint, unless it has these entries already.
    fn write_entries(
        &self,
        written: &mut BTreeMap<&'static str, Vec<PartitionOffset>>,
        name: &'static str,
        entries: Vec<PartitionOffset>,
    ) -> Result<(), StateFileError> {
        if written.get(name) != Some(&entries) {
            // After an error the file may have the old or the new content. It counts as unknown until a write
            // succeeds.
            written.remove(name);
            checkpoint::write(&*self.storage, &self.path.join(name), &entries)?;
            written.insert(name, entries);
        }
        Ok(())
    }

    /// Makes sure that the recovery point on disk is not above `end`. Does no I/O if it is not.
    pub fn lower_recovery_point(
        &self,
        partition: &TopicPartition,
        end: Offset,
    ) -> Result<(), StateFileError> {
        if self.may_exceed(RECOVERY_POINT_CHECKPOINT, partition, end) {
            self.write_recovery_points()?;
        }
        Ok(())
    }

    /// Makes sure that the high watermark on disk is not above `end`. Does no I/O if it is not.
    pub fn lower_high_watermark(
        &self,
        partition: &TopicPartition,
        end: Offset,
    ) -> Result<(), StateFileError> {
        if self.may_exceed(HIGH_WATERMARK_CHECKPOINT, partition, end) {
            self.write_high_watermarks()?;
        }
        Ok(())
    }

    /// Makes sure that the cleaned offset on disk is not above `end`. Does no I/O if it is not.
    pub fn lower_cleaner_offset(
        &self,
        partition: &TopicPartition,
        end: Offset,
    ) -> Result<(), StateFileError> {
        if self.may_exceed(CLEANER_CHECKPOINT, partition, end) {
            self.write_cleaner_offsets()?;
        }
        Ok(())
    }

    /// Makes sure that the log start on disk is not above `start`. Does no I/O if it is not.
    pub fn lower_log_start(&self, partition: &TopicPartition, start: Offset) -> Result<(), StateFileError> {
        if self.may_exceed(LOG_START_CHECKPOINT, partition, start) {
            self.write_log_starts()?;
        }
        Ok(())
    }

    /// Whether a checkpoint on disk may have an offset above `offset` for the partition.
    fn may_exceed(&self, name: &'static str, partition: &TopicPartition, offset: Offset) -> bool {
        let written = self.checkpoints.lock();
        written.get(name).is_none_or(|entries| {
            // The entries are sorted like the registry.
            let found = entries.binary_search_by(|entry| entry.partition.cmp(partition));
            found.is_ok_and(|at| entries[at].offset > offset)
        })
    }

    /// Notes that logs were deleted, which the checkpoints still contain.
    pub fn note_deleted(&self) {
        self.has_deleted.store(true, Ordering::Release);
    }

    /// Writes all checkpoints if logs were deleted. Returns whether they no longer contain these logs. An
    /// error only causes a warning, because the next call tries again.
    pub fn forget_deleted(&self) -> bool {
        let _forgetting = self.forgetting.lock();
        if !self.has_deleted.swap(false, Ordering::AcqRel) {
            return true;
        }
        let all = [
            self.write_recovery_points(),
            self.write_log_starts(),
            self.write_high_watermarks(),
            self.write_cleaner_offsets(),
            self.forget_segments(),
        ];
        for err in all.iter().filter_map(|written| written.as_ref().err()) {
            tracing::warn!(dir = %self.path.display(), error = %err, "cannot write a checkpoint yet");
            self.note_deleted();
        }
        all.iter().all(Result::is_ok)
    }

    /// Removes partitions without a log here from the checkpoints and the journal. Otherwise a new log with
    /// the same name would use the old offsets and records. Does no I/O if the last writes succeeded and none
    /// of them contains the partitions.
    pub fn forget_on_disk(&self, partitions: &[&TopicPartition]) -> Result<(), StorageError> {
        self.forget_journaled(partitions)?;
        let is_known = |name| {
            let written = self.checkpoints.lock();
            // The entries are sorted like the registry.
            written.get(name).is_none_or(|entries: &Vec<PartitionOffset>| {
                let is_in = |partition: &&TopicPartition| {
                    entries.binary_search_by(|entry| entry.partition.cmp(partition)).is_ok()
                };
                partitions.iter().any(is_in)
            })
        };
        if self.has_deleted.load(Ordering::Acquire) && is_known(RECOVERY_POINT_CHECKPOINT) {
            self.forget_deleted();
        }
        if is_known(RECOVERY_POINT_CHECKPOINT) {
            self.write_recovery_points()?;
        }
        if is_known(LOG_START_CHECKPOINT) {
            self.write_log_starts()?;
        }
        if is_known(HIGH_WATERMARK_CHECKPOINT) {
            self.write_high_watermarks()?;
        }
        if is_known(CLEANER_CHECKPOINT) {
            self.write_cleaner_offsets()?;
        }
        Ok(())
    }

    /// Removes logs from the journal. Their segments must be stable or deleted.
    pub fn forget_journaled(&self, partitions: &[&TopicPartition]) -> Result<(), StorageError> {
        self.journal.forget(partitions).map_err(|err| self.journal_failed(err))
    }

    /// Converts a journal error. After a failed sync the directory is taken out of use.
    pub fn journal_failed(&self, err: WriteError) -> StorageError {
        if let WriteError::Unsynced(err) = &err {
            self.fail(err);
        }
        err.into()
    }

    /// The logs with these names. Names without a log are marked as synced in the journal. Also returns
    /// whether this helps the journal. It does not while all these logs are being deleted. The deletion wakes
    /// the committer later.
    pub fn logs_to_sync(&self, names: &[TopicPartition]) -> (Vec<Arc<Log>>, bool) {
        let (mut logs, mut helps_journal) = (Vec::with_capacity(names.len()), false);
        for name in names {
            match self.registry.all.get(name).map(|log| log.upgrade()) {
                Some(Some(log)) if !log.is_deleted() => logs.push(log),
                Some(_) => continue,
                None => self.journal.segments_synced(name),
            }
            helps_journal = true;
        }
        (logs, helps_journal)
    }

    /// Reads the offsets of a checkpoint. A damaged checkpoint counts as missing, which only makes the
    /// recovery longer.
    pub fn read_offsets(&self, name: &str) -> Result<BTreeMap<TopicPartition, Offset>, StateFileError> {
        let path: &Path = &self.path.join(name);
        match checkpoint::read::<PartitionOffset>(&*self.storage, path) {
            Ok(entries) => Ok(entries.into_iter().map(|entry| (entry.partition, entry.offset)).collect()),
            Err(err) if err.is_corrupt() => {
                tracing::warn!(error = %err, "damaged checkpoint ignored");
                Ok(BTreeMap::new())
            }
            Err(err) => Err(err),
        }
    }
}
