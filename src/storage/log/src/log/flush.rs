//! Makes appended records stable: syncs them to the disk.

use super::roll::sync_rolls;
use super::{Appender, Lifecycle, Log};
use crate::batched_storage::BatchedStorage;
use crate::committer::FlushListener;
use crate::error::StorageError;
use crate::journal::Frame;
use crate::producer_state::Snapshot;
use crate::segment::Segment;
use crate::storage::Storage;
use crate::unsynced::UnsyncedPart;
use parking_lot::MutexGuard;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Instant;
use thalweg_types::{Offset, Timestamp};

/// The position up to which the active segment is stable, by its own sync or by the journal: the segment's
/// base offset and a byte position. `None` if the position is not known. Then the segment must be synced
/// first.
#[derive(Debug, Default)]
pub(super) struct SyncPosition(Option<(Offset, u64)>);

/// The result of [`Log::add_to_journal`].
pub(crate) enum JournalAttempt<'a> {
    /// The log's new records are in the frame.
    Added(JournaledLog<'a>),
    /// The log has no new records.
    Flushed,
    /// The log needs its own sync. It has too many new bytes, or changes that the journal alone cannot
    /// restore, such as the end of a closed segment.
    NeedsSync,
    /// Another thread holds a lock of the log. Try again. If it is still busy, sync the log itself, which
    /// waits for the lock.
    Busy,
}

/// A log whose new records are in a journal frame. While this exists, nothing else can sync or truncate the
/// log.
pub(crate) struct JournaledLog<'a> {
    log: &'a Log,
    sync_position: MutexGuard<'a, SyncPosition>,
    reached: (Offset, u64),
    target: Offset,
    _bytes: UnsyncedPart,
}

impl JournaledLog<'_> {
    /// Releases the lock and returns the log.
    pub fn log(self) -> Arc<Log> {
        self.log.me.upgrade().expect("the caller holds the log in an Arc, or it had no reference to it")
    }

    /// Reports the records as stable. Call this when the frame is stable.
    pub fn stable(mut self) {
        self.sync_position.0 = Some(self.reached);
        self.log.report_flushed(self.target);
    }
}

impl Log {
    /// Adds the log to its directory's committer, unless it is already queued. Returns at once.
    pub fn request_flush(&self) {
        if !self.queued.swap(true, Ordering::AcqRel)
            && let Some(me) = self.me.upgrade()
        {
            self.volume.queue.push(me);
        }
    }

    /// Sets the listener that is called when records are stable. The committer's thread calls it.
    pub fn set_flush_listener(&self, listener: Weak<dyn FlushListener>) {
        *self.listener.write() = Some(listener);
    }

    fn listener(&self) -> Option<Arc<dyn FlushListener>> {
        let listener = self.listener.read();
        listener.as_ref().and_then(Weak::upgrade)
    }

    pub(crate) fn report_failed(&self) {
        // A panic in one listener must not prevent the others from being called.
        let tell = || self.listener().map(|listener| listener.failed());
        if catch_unwind(AssertUnwindSafe(tell)).is_err() {
            tracing::error!(partition = %self.topic_partition(), "a flush listener panicked");
        }
    }

    /// Called when the committer has taken the log from its queue. A later append queues the log again.
    pub(crate) fn dequeued(&self) {
        // A thread that found the flag set before this call relies on the next sync to include its records.
        self.queued.swap(false, Ordering::AcqRel);
    }

    /// Syncs a log that the committer took from its queue. With `must` the log is synced even if it has no
    /// new records, so that the journal no longer needs to keep its records.
    pub(crate) fn flush_queued(&self, must: bool) -> Result<(), StorageError> {
        if self.lifecycle() == Lifecycle::Deleted {
            return Ok(());
        }
        self.flush_if(must).inspect_err(|_| self.report_failed())?;
        self.prepare_next_segment();
        Ok(())
    }

    /// Syncs all records appended so far and calls the listener. Blocks. Appends go on meanwhile.
    pub(crate) fn flush(&self) -> Result<(), StorageError> {
        self.flush_if(true)
    }

    /// Like [`Log::flush`]. If there is nothing new and `must` is false, only reports the current flushed
    /// offset.
    fn flush_if(&self, must: bool) -> Result<(), StorageError> {
        // A truncation waits for this lock, so the log still has all records below `target` when they are
        // reported as stable.
        let mut sync_position = self.flushing.lock();
        let is_new =
            || !self.appender.lock().unsynced.is_empty() || self.flushed_offset() < self.log_end_offset();
        // Bytes still count if their records were truncated.
        if !must && !is_new() && self.appender.lock().bytes_since_flush.bytes() == 0 {
            self.report_flushed(self.flushed_offset());
            return Ok(());
        }
        let target = self.sync_segments(&mut sync_position)?;
        self.report_flushed(target);
        // Do this last. It may wait for a journal frame that is being written, and callers that wait for this
        // sync should not wait for that.
        self.release_journal();
        Ok(())
    }

    fn report_flushed(&self, target: Offset) {
        self.flushed.fetch_max(target.get(), Ordering::AcqRel);
        if let Some(listener) = self.listener() {
            listener.flushed(target);
        }
    }

    /// Calls the listener because the last stable offset may have moved without a sync.
    pub(super) fn tell_listener(&self) {
        self.report_flushed(self.flushed_offset());
    }

    /// Makes all records appended so far stable in the segment files. Returns their end offset.
    fn sync_segments(&self, sync_position: &mut SyncPosition) -> Result<Offset, StorageError> {
        self.volume.check()?;
        let (target, closed, active, size, _bytes) = {
            let mut appender = self.appender.lock();
            let active = Arc::clone(&appender.active);
            let size = active.size();
            (self.log_end_offset(), appender.unsynced.clone(), active, size, appender.begin_sync())
        };
        // The order does not matter for safety, because the flushed offset moves only after all syncs. With
        // the oldest segment first, a crash loses only records at the end.
        let sync = |segment: &Segment| {
            // This measures real time, also in a simulation. Cleaners derive their pauses from it, but do not
            // pause if a step takes no time.
            let (begun, _syncing) = (Instant::now(), self.volume.watch.syncing());
            segment.sync().inspect(|()| self.volume.synced_in(begun.elapsed()))
        };
        let synced = (|| {
            for segment in &closed {
                if segment.take_dirty() {
                    sync(segment)?;
                }
                // Recovery will not scan this segment, so its indexes must be stable too.
                segment.sync_index(&*self.location.storage)?;
                // After an error, the space stays reserved until the segment is deleted.
                let _ = segment.release_reserved();
            }
            if !closed.is_empty() {
                let _syncing = self.volume.watch.syncing();
                sync_rolls(&self.location, closed[1..].iter().chain([&active]).map(|next| next.base()))?;
            }
            if active.take_dirty() { sync(&active) } else { Ok(()) }
        })();
        if let Err(err) = synced {
            // If the log was deleted meanwhile, the file may be missing.
            if self.lifecycle() != Lifecycle::Deleted {
                self.volume.fail(&err);
            }
            return Err(err);
        }
        let mut appender = self.appender.lock();
        appender.unsynced.retain(|segment| !closed.iter().any(|done| Arc::ptr_eq(done, segment)));
        drop(appender);
        sync_position.0 = Some((active.base(), size));
        self.segments_flushed.fetch_max(target.get(), Ordering::AcqRel);
        Ok(target)
    }

    /// Tells the journal that it need not keep the log's records.
    pub(super) fn release_journal(&self) {
        if self.journaled.swap(false, Ordering::AcqRel) {
            self.volume.journal.segments_synced(self.topic_partition());
        }
    }

    /// Adds the log's unsynced records to a journal frame, if they are at most `most` bytes.
    pub(crate) fn add_to_journal(&self, frame: &mut Frame, most: u64) -> JournalAttempt<'_> {
        let Some(sync_position) = self.flushing.try_lock() else {
            // The other thread is syncing or truncating the log.
            return JournalAttempt::Busy;
        };
        let Some((segment, from)) = sync_position.0 else { return JournalAttempt::NeedsSync };
        let (target, active, size, _bytes) = {
            let Some(mut appender) = self.appender.try_lock() else {
                // The other thread may be rolling a segment, which writes several files.
                return JournalAttempt::Busy;
            };
            if self.lifecycle() == Lifecycle::Deleted
                || !appender.unsynced.is_empty()
                || appender.active.base() != segment
            {
                return JournalAttempt::NeedsSync;
            }
            let active = Arc::clone(&appender.active);
            let size = active.size();
            match size.checked_sub(from) {
                Some(0) => {
                    drop(appender);
                    return JournalAttempt::Flushed;
                }
                Some(len) if len <= most => {}
                _ => return JournalAttempt::NeedsSync,
            }
            (self.log_end_offset(), active, size, appender.begin_sync())
        };
        let Ok(file) = active.file() else { return JournalAttempt::NeedsSync };
        let read = |bytes: &mut [u8]| file.read_exact_at(bytes, from);
        let added = frame.add(self.topic_partition(), self.flushed_offset(), (size - from) as usize, read);
        if added.is_err() {
            return JournalAttempt::NeedsSync;
        }
        // Set this now, so that it is correct whether or not the frame is written.
        self.journaled.store(true, Ordering::Release);
        JournalAttempt::Added(JournaledLog {
            log: self,
            sync_position,
            reached: (segment, size),
            target,
            _bytes,
        })
    }

    /// Makes sure that a crash cannot restore records from the journal that are truncated next. Records that
    /// are stable stay stable without the journal.
    pub(super) fn forget_in_journal(&self, sync_position: &mut SyncPosition) -> Result<(), StorageError> {
        if self.journaled.load(Ordering::Acquire) {
            let target = self.sync_segments(sync_position)?;
            self.release_journal();
            self.flushed.fetch_max(target.get(), Ordering::AcqRel);
            // The committer calls the listener later, because the caller of this method holds locks.
            self.request_flush();
        }
        sync_position.0 = None;
        self.volume.forget_journaled(&[self.topic_partition()])
    }

    /// Lets the periodic work call [`Log::flush_if_due`], if the log has `flush.ms` and unsynced records.
    pub(super) fn list_as_cached(&self, appender: &mut Appender) {
        if !appender.is_listed_as_cached && appender.dirty_since.is_some() && self.config().flush_ms.is_some()
        {
            appender.is_listed_as_cached = true;
            self.volume.registry.add_cached(&self.me);
        }
    }

    /// Requests a sync if the oldest unsynced record is older than `flush.ms`. Call this for each log that is
    /// taken from the registry's cached logs. The log returns to them until it is synced.
    pub(crate) fn flush_if_due(&self, now: Timestamp) {
        let mut appender = self.appender.lock();
        appender.is_listed_as_cached = false;
        if self.lifecycle() == Lifecycle::Deleted || self.flushed_offset() >= self.log_end_offset() {
            // The unsynced records may have been truncated.
            appender.dirty_since = None;
        }
        self.list_as_cached(&mut appender);
        let waited = appender.dirty_since.map(|since| now.millis_since(since));
        drop(appender);
        if waited.zip(self.config().flush_ms).is_some_and(|(waited, limit)| waited >= limit) {
            self.request_flush();
        }
    }

    /// Requests a sync if closed segments are not synced. Recovery then scans only the active segment. Also requests
    /// one if the unsynced bytes of all logs are many: quiet logs must leave room for busy ones.
    pub(crate) fn flush_closed(&self) {
        let (appender, all) = (self.appender.lock(), &self.memory.unsynced);
        let holds_room = appender.bytes_since_flush.bytes() > 0 && all.bytes() > all.limit() / 8;
        if !appender.unsynced.is_empty() || holds_room {
            drop(appender);
            self.request_flush();
        }
    }

    /// Releases the reserved disk space if nothing was appended since the last call. Also closes unused files
    /// and removes the state of idle producers.
    pub(crate) fn release_idle(&self, now: Timestamp) {
        let segments = self.segments();
        let config = self.config();
        let mut appender = self.appender.lock();
        appender.now = appender.now.max(now);
        let expired = appender.producers.expire(now, config.producer_id_expiration_ms);
        if expired > 0 {
            tracing::debug!(partition = %self.topic_partition(), count = expired, "forgot idle producers");
        }
        if let Some(ids) = &mut appender.message_ids {
            ids.expire(config.dedup_window_ms, now);
        }
        if !std::mem::take(&mut appender.busy) {
            self.release_space(&mut appender);
        }
        for segment in segments.iter() {
            if Arc::ptr_eq(segment, &appender.active) {
                segment.close_if_unused();
            } else {
                segment.release_if_unused();
            }
        }
    }

    /// Waits until the process may open more files. Call this before an append or a read, without a lock.
    pub(super) fn make_room_for_files(&self) {
        self.volume.file_room.make_room(&*self.location.storage);
    }

    /// Closes the log's files: those that were not used since the last call or the last checkpoint, or all of
    /// them. Unsynced records are synced first.
    pub(crate) fn close_files(&self, in_use: bool) {
        let segments = self.segments();
        if !segments.iter().any(|segment| segment.is_open()) {
            return;
        }
        let Some((active, closed)) = segments.split_last() else { return };
        for segment in closed.iter().filter(|segment| !segment.is_dirty()) {
            segment.release_if_unused();
            if in_use {
                // The first call may have cleared only the mark for recent use.
                segment.release_if_unused();
            }
        }
        if !active.is_open() || (!in_use && active.take_used()) {
            return;
        }
        if active.is_dirty() && self.flush_queued(true).is_err() {
            // The directory has failed and said so.
            return;
        }
        let appender = self.appender.lock();
        if !appender.active.is_dirty() {
            appender.active.close_file();
        }
    }

    /// Releases the reserved disk space, whether or not the log is in use.
    pub(crate) fn release_reserved(&self) {
        self.release_space(&mut self.appender.lock());
    }

    fn release_space(&self, appender: &mut Appender) {
        if self.lifecycle() != Lifecycle::Open {
            return;
        }
        self.discard_next_segment(appender);
        if let Err(err) = appender.active.release_reserved() {
            tracing::warn!(partition = %self.topic_partition(), error = %err, "cannot release reserved space");
        }
    }

    /// Stores and syncs everything, and refuses later appends. Reads go on.
    pub(crate) fn close(&self) -> Result<(), StorageError> {
        self.make_room_for_files();
        self.retry_saving_ids();
        let _maintenance = self.maintenance.lock();
        if self.store_state(None)?.is_none() {
            return Ok(());
        }
        self.flush()?;
        let active = Arc::clone(&self.appender.lock().active);
        if !active.sync_index(&*self.location.storage)? {
            // Nothing was written since the log was opened, so no file name is new. Without this sync
            // thousands of idle logs close quickly.
            return Ok(());
        }
        let dir = &self.location.dir;
        self.location.storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))
    }

    /// Like [`Log::close`], without syncs. The log is closed after the batch and a [`Log::flush`].
    ///
    /// A tiny active segment gets neither indexes nor a snapshot of the producers. The next start reads its
    /// batches instead, which is faster than creating three files for each of thousands of logs.
    pub(crate) fn close_in_batch(&self, batch: &BatchedStorage) -> Result<(), StorageError> {
        self.make_room_for_files();
        self.retry_saving_ids();
        let _maintenance = self.maintenance.lock();
        let Some(is_complete) = self.store_state(Some(batch))? else { return Ok(()) };
        let active = Arc::clone(&self.appender.lock().active);
        if is_complete {
            active.sync_index(batch)?;
        } else {
            active.sync_aborts(batch)?;
        }
        Ok(())
    }

    /// Refuses later appends, and writes what the next start needs. In a batch, it leaves out what can be
    /// read from a tiny active segment. Returns whether it left out nothing, or `None` if the log was not
    /// open.
    fn store_state(&self, batch: Option<&BatchedStorage>) -> Result<Option<bool>, StorageError> {
        let storage: &dyn Storage = match batch {
            Some(batch) => batch,
            None => &*self.location.storage,
        };
        let mut appender = self.appender.lock();
        match self.lifecycle() {
            Lifecycle::Open => {}
            Lifecycle::Closed | Lifecycle::Deleted => return Ok(None),
            Lifecycle::Failed => self.check_writable()?,
        }
        self.volume.check()?;
        self.discard_next_segment(&mut appender);
        let is_complete = !(batch.is_some() && appender.active.size() > 0 && appender.active.is_tiny());
        if is_complete {
            appender.active.seal()?;
        } else {
            appender.active.seal_without_index()?;
        }
        self.write_aborts(&appender);
        let write_snapshot = |snapshot: &Snapshot| snapshot.write(storage, &self.location.dir);
        self.summarize_active(&mut appender, is_complete.then_some(write_snapshot))?;
        // An epoch without records need not be stored, because it starts at the log's end.
        if appender.epochs.unwritten_from().is_some_and(|from| from < self.log_end_offset()) {
            match batch {
                Some(batch) => appender.epochs.persist_in_batch(batch)?,
                None => appender.epochs.persist()?,
            }
        }
        self.update_unwritten_epochs(&appender);
        self.set_lifecycle(Lifecycle::Closed);
        self.tail.clear();
        Ok(Some(is_complete))
    }

    /// Deletes the log. `rename` removes the folder's name. It runs while nothing is written or synced,
    /// because code that opens a file by its path would fail. After success the log refuses appends and
    /// reads. After an error nothing has changed.
    pub(crate) fn delete_with<E>(&self, rename: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let _maintenance = self.maintenance.lock();
        let _flushing = self.flushing.lock();
        let mut appender = self.appender.lock();
        self.discard_next_segment(&mut appender);
        rename()?;
        appender.begin_sync();
        self.set_lifecycle(Lifecycle::Deleted);
        // The journal keeps the records until the rename is stable. By then another log may have this name,
        // so this log must not change the journal's entry.
        self.journaled.store(false, Ordering::Release);
        self.tail.clear();
        Ok(())
    }
}
