//! Changes a segment: append, close, sync, truncate, delete.

use super::{LOG_EXTENSION, Scanned, Segment, WriteFailure, index::SegmentIndex, loaded};
use crate::config::LogConfig;
use crate::error::{ReadError, StorageError};
use crate::first_batches::FirstBatch;
use crate::index::{self as index_file, aborted, offset, time};
use crate::storage::Storage;
use std::io::{self, IoSlice};
use std::sync::atomic::Ordering;
use thalweg_types::Offset;

/// The largest size of a [tiny](Segment::is_tiny) segment, in bytes.
const TINY_BYTES: u64 = 32 << 10;
/// A disk writes a segment of this size in a few milliseconds.
const LARGE_BYTES: u64 = 4 << 20;
/// The size of a block in common file systems, in bytes.
const BLOCK_BYTES: u64 = 4 << 10;

/// The caller of these methods holds the append lock.
impl Segment {
    /// Reserves disk space for `len` more bytes. Ignores errors, because the write itself reports a full
    /// disk.
    pub fn reserve_for(&self, len: u64, config: &LogConfig) {
        let (size, reserved) = (self.size(), self.reserved.load(Ordering::Relaxed));
        if size + len <= reserved {
            return;
        }
        let step = config.reserve_step(size);
        // Many partitions never fill their first block. Reserved space would have to be released again for
        // each.
        if size + len <= BLOCK_BYTES && step > BLOCK_BYTES {
            return;
        }
        // Never reserve more than the segment may use.
        let want = (size + len.max(step)).min(config.segment_limit().max(size + len));
        if step > 0 && want > size + len {
            let done = self.file().and_then(|file| file.reserve(reserved, want - reserved));
            self.reserved.store(if done.is_ok() { want } else { size + len }, Ordering::Relaxed);
        }
    }

    /// Writes bytes at the end: all or nothing. Readers do not see them before [`Segment::publish`].
    pub fn write(&self, bytes: &mut [IoSlice<'_>]) -> Result<(), WriteFailure> {
        let size = self.size();
        let file = self.file().map_err(|error| WriteFailure { error, torn: false })?;
        self.dirty.store(true, Ordering::Release);
        file.write_all_at(bytes, size).map_err(|error| {
            let torn = file.set_len(size).is_err();
            self.reserved.store(size, Ordering::Relaxed);
            WriteFailure { error, torn }
        })?;
        // Set the mark again after the write. A concurrent sync may have cleared the mark and run without
        // these bytes. The next sync must not treat the segment as clean.
        self.dirty.store(true, Ordering::Release);
        Ok(())
    }

    /// Makes batches visible to readers after [`Segment::write`], and adds them to the index.
    pub fn publish(&self, batches: impl Iterator<Item = Scanned>) {
        let mut end = self.size();
        let mut guard = self.index.lock();
        for batch in batches {
            if batch.position == 0 {
                *self.first_timestamp.lock() = Some(batch.header.max_timestamp);
                self.set_first_batch(FirstBatch::of(&batch.header, self.base));
            }
            if let Some(index) = &mut *guard {
                index.note(&batch, self.base, self.index_interval);
            }
            end = batch.end();
        }
        // After an error the entries stay in memory. The next call or the roll tries again.
        if let Some(index) = &mut *guard
            && let Err(err) = index.store_if_large(&*self.location.storage)
        {
            tracing::warn!(partition = %self.location.partition, error = %err, "cannot store index entries yet");
        }
        // Publish the size while holding the index lock, so that a concurrent rebuild sees both the entry and
        // the bytes, or neither.
        self.size.store(end, Ordering::Release);
    }

    /// Loads the index if it is not loaded. The index of the active segment is always loaded, because
    /// `publish` needs it.
    pub fn load_index(&self) -> Result<(), ReadError> {
        let mut index = self.index.lock();
        if index.is_none() && self.size() > 0 && self.is_tiny() {
            *index = Some(self.scan_index()?);
            self.known.lock().is_time_checked = true;
        }
        drop(index);
        self.index().map(drop)
    }

    /// Whether the segment is read faster than files about it are written, and has no index files. The active
    /// segment of a closed log may stay like that.
    pub fn is_tiny(&self) -> bool {
        let is_missing = |extension| {
            let path = index_file::path_of(&self.location.dir, self.base.get(), extension);
            self.location.storage.exists(&path).is_ok_and(|exists| !exists)
        };
        self.size() <= TINY_BYTES && is_missing(offset::EXTENSION) && is_missing(time::EXTENSION)
    }

    /// Whether an index has no space for another entry, or the offset `last` is too far from the base offset.
    pub fn is_index_full(&self, max_bytes: u64, last: Offset) -> Result<bool, ReadError> {
        if last.get() - self.base.get() > i64::from(i32::MAX) {
            return Ok(true);
        }
        let mut guard = self.index()?;
        Ok(loaded(&mut guard).is_full(max_bytes))
    }

    /// Closes the segment for appends: completes and stores the indexes, and releases reserved disk space.
    /// Can be repeated after an error.
    pub fn seal(&self) -> Result<(), StorageError> {
        self.finish_index()?;
        self.seal_without_index()
    }

    /// Like [`Segment::seal`], but a large segment keeps its reserved space. A file system writes the file's
    /// unsynced bytes before it releases space, which can take seconds. Release it after the next sync.
    pub fn seal_without_waiting(&self) -> Result<(), StorageError> {
        self.finish_index()?;
        if self.size() > LARGE_BYTES { self.store_aborts() } else { self.seal_without_index() }
    }

    fn finish_index(&self) -> Result<(), StorageError> {
        let io = |action, err| StorageError::io(action, &self.path(), err);
        // An index that is not loaded is already on disk. The index of an empty segment has no content.
        if let Some(index) = &mut *self.index.lock()
            && self.size() > 0
        {
            index.finish(self.base);
            index.store(&*self.location.storage).map_err(|err| io("store the index of", err))?;
        }
        Ok(())
    }

    /// Like [`Segment::seal`], but the offset and time indexes stay in memory.
    pub fn seal_without_index(&self) -> Result<(), StorageError> {
        self.store_aborts()?;
        self.release_reserved()
            .map_err(|err| StorageError::io("release reserved space of", &self.path(), err))
    }

    /// Releases the disk space that is reserved after the end. Must not run at the same time as a write.
    pub fn release_reserved(&self) -> io::Result<()> {
        if self.reserved.load(Ordering::Relaxed) > self.size() {
            let file = self.file()?;
            let modified = file.modified().ok().flatten();
            file.release_reserved()?;
            // The time of the file is the age of the records after a restart.
            if modified.is_none_or(|at| file.set_modified(at).is_err()) {
                self.file_time_changed();
            }
            self.reserved.store(self.size(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Clears the mark for unsynced bytes and returns its old value. The caller syncs next.
    pub fn take_dirty(&self) -> bool {
        self.dirty.swap(false, Ordering::AcqRel)
    }

    /// Makes the batches stable.
    pub fn sync(&self) -> Result<(), StorageError> {
        let done = self.file().and_then(|file| file.sync_data());
        done.map_err(|err| StorageError::io("sync", &self.path(), err))
    }

    /// Makes the indexes stable, for a segment that a recovery will not scan. Returns whether there was
    /// anything to sync.
    pub fn sync_index(&self, storage: &dyn Storage) -> Result<bool, StorageError> {
        let synced = self.sync_aborts(storage)?;
        match &mut *self.index.lock() {
            Some(index) => index
                .sync(storage)
                .map(|others| synced || others)
                .map_err(|err| StorageError::io("sync the index of", &self.path(), err)),
            None => Ok(synced),
        }
    }

    /// Writes the index entries in memory to the files.
    pub fn store_index(&self) -> Result<(), StorageError> {
        match &mut *self.index.lock() {
            Some(index) => index
                .store(&*self.location.storage)
                .map_err(|err| StorageError::io("store the index of", &self.path(), err)),
            None => Ok(()),
        }
    }

    /// Deletes index files that may be incomplete. The index in memory stays in use if it needs no file.
    /// Otherwise it is rebuilt from the log at its next use.
    pub fn discard_stored_index(&self) {
        let mut index = self.index.lock();
        self.remove_index_files();
        if index.as_ref().is_some_and(|index| !index.is_fresh()) {
            *index = None;
        }
    }

    /// Deletes the index files. All entries must be in memory.
    pub(super) fn remove_index_files(&self) {
        for extension in [offset::EXTENSION, time::EXTENSION] {
            let path = index_file::path_of(&self.location.dir, self.base.get(), extension);
            if let Err(err) = self.location.storage.remove_file(&path)
                && err.kind() != io::ErrorKind::NotFound
            {
                tracing::error!(path = %path.display(), error = %err, "cannot remove an incomplete index");
            }
        }
    }

    /// Cuts the file at a batch boundary, rebuilds the indexes, and makes both stable. The caller keeps
    /// readers away from the removed part.
    pub fn truncate(&self, position: u64) -> Result<(), ReadError> {
        let io = |err| StorageError::io("cut", &self.path(), err);
        let file = self.file().map_err(io)?;
        if position < self.size() || position < file.len().map_err(io)? {
            self.size.store(position, Ordering::Release);
            file.set_len(position).map_err(io)?;
            self.file_time_changed();
            self.reserved.store(position, Ordering::Relaxed);
            file.sync_data().map_err(io)?;
            self.rebuild_index()?;
            if position == 0 {
                *self.first_timestamp.lock() = None;
                self.set_first_batch(None);
            }
        }
        Ok(())
    }

    /// Sets the result of a scan: the size of the whole batches, and their index.
    pub fn recovered(&self, size: u64, index: SegmentIndex) {
        self.size.store(size, Ordering::Release);
        if size == 0 {
            self.set_first_batch(None);
        }
        // Recovery writes the undamaged batches again, which changes the modification time.
        self.file_time_changed();
        *self.index.lock() = Some(index);
        self.known.lock().is_time_checked = true;
    }

    /// Deletes the files. The file with the batches is first, so that remaining index files are recognised as
    /// left over.
    pub fn remove(&self) -> Result<(), StorageError> {
        let storage = &*self.location.storage;
        for extension in [LOG_EXTENSION, offset::EXTENSION, time::EXTENSION, aborted::EXTENSION] {
            let path = index_file::path_of(&self.location.dir, self.base.get(), extension);
            match storage.remove_file(&path) {
                Err(err) if err.kind() != io::ErrorKind::NotFound => {
                    return Err(StorageError::io("remove", &path, err));
                }
                _ => {}
            }
            // The deletion of a segment must be stable before the next segment is deleted. Otherwise a crash
            // could leave a gap, which looks like a loss.
            if extension == LOG_EXTENSION {
                let dir = &self.location.dir;
                storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))?;
            }
        }
        Ok(())
    }
}
