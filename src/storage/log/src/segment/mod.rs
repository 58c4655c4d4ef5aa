//! One segment: a `.log` file with batches, two sparse indexes, and the index of aborted transactions.
//!
//! The log's append lock allows one appender at a time. Any number of readers may read meanwhile. A reader
//! first reads `size()`: the bytes below it are written, and change only if the log is truncated.

mod aborts;
mod aligned_buffer;
mod cleaned;
mod first_batch;
mod index;
mod intact;
mod last_write;
mod lookup;
mod scan;
mod summary;
mod write;

pub(crate) use cleaned::{CleanedSegment, SwapFailure, finish_swaps};
pub(crate) use index::MaxTimestamp;
pub(crate) use intact::IntactBatches;
pub(crate) use scan::{BatchScan, ScanError, Scanned};

use crate::config::{FIRST_RESERVE_BYTES, LogConfig};
use crate::error::{ReadError, StorageError};
use crate::first_batches::FirstBatch;
use crate::index as index_file;
use crate::storage::{LogFile, OpenMode, Storage};
use aborts::AbortIndex;
use index::SegmentIndex;
use last_write::LastWrite;
use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use summary::Known;
use thalweg_types::{Offset, Timestamp, TopicPartition};

/// The extension of the file with the batches.
pub(crate) const LOG_EXTENSION: &str = "log";

/// The storage, folder and name of a partition.
#[derive(Debug, Clone)]
pub(crate) struct Location {
    pub storage: Arc<dyn Storage>,
    pub dir: Arc<Path>,
    pub partition: Arc<TopicPartition>,
}

/// A failed write.
#[derive(Debug)]
pub(crate) struct WriteFailure {
    pub error: io::Error,
    /// Whether the partly written bytes could not be removed. Then the file may end in garbage.
    pub torn: bool,
}

#[derive(Debug)]
pub(crate) struct Segment {
    location: Location,
    base: Offset,
    index_interval: u64,
    /// Bytes of whole batches.
    size: AtomicU64,
    /// Disk space is reserved up to this position.
    reserved: AtomicU64,
    /// Whether some bytes are not synced.
    dirty: AtomicBool,
    file: Mutex<Option<Arc<dyn LogFile>>>,
    /// `None` until the index is needed.
    index: Mutex<Option<SegmentIndex>>,
    /// `None` until the index is needed.
    aborts: Mutex<Option<AbortIndex>>,
    /// Whether the index of aborted transactions may have entries.
    has_aborts: AtomicBool,
    /// What is known about the derived files.
    known: Mutex<Known>,
    /// The largest timestamp of the first batch, once it is known.
    first_timestamp: Mutex<Option<Timestamp>>,
    /// The first batch that the file must have, once it is known.
    first_batch: Mutex<Option<FirstBatch>>,
    /// Whether the file belongs to another partition.
    foreign: AtomicBool,
    /// Whether the file is known to have a damaged batch, whose header may look right.
    has_damaged_batch: AtomicBool,
    last_write: LastWrite,
    /// Whether the segment was used since the last [`Segment::release_if_unused`].
    used: AtomicBool,
    /// Whether compaction takes the names of the segment's files away. From then on only the open files and
    /// maps may be used.
    retired: AtomicBool,
}

impl Segment {
    /// Creates an empty segment and its file. The file's name is stable only after the folder is synced.
    pub fn create(location: Location, base: Offset, config: &LogConfig) -> io::Result<Segment> {
        let path = index_file::path_of(&location.dir, base.get(), LOG_EXTENSION);
        let file = location.storage.open(&path, OpenMode::Truncate)?;
        Ok(Segment::empty(location, base, config, file))
    }

    /// Like [`Segment::create`], from an empty file in the same folder that has `reserved` bytes of disk space.
    pub fn create_from(
        location: Location,
        base: Offset,
        config: &LogConfig,
        prepared: &Path,
        reserved: u64,
    ) -> io::Result<Segment> {
        let path = index_file::path_of(&location.dir, base.get(), LOG_EXTENSION);
        location.storage.rename(prepared, &path)?;
        let file = location.storage.open(&path, OpenMode::ReadWrite)?;
        let new = Segment::empty(location, base, config, file);
        new.reserved.store(reserved, Ordering::Relaxed);
        Ok(new)
    }

    fn empty(location: Location, base: Offset, config: &LogConfig, file: Arc<dyn LogFile>) -> Segment {
        let index = SegmentIndex::empty(&location.dir, base);
        let new = Segment::assemble(location, base, config, 0, file, Some(index), LastWrite::never());
        *new.known.lock() = Known::written(Some(0));
        new
    }

    /// Opens the segment in an existing file.
    pub fn open(location: Location, base: Offset, config: &LogConfig) -> io::Result<Segment> {
        let path = index_file::path_of(&location.dir, base.get(), LOG_EXTENSION);
        let file = location.storage.open(&path, OpenMode::ReadWrite)?;
        let size = file.len()?;
        let last_write = LastWrite::of(file.modified()?);
        // A crash leaves reserved space, which must be released later. A little more than the size is normal.
        let reserved =
            file.allocated_bytes()?.filter(|allocated| *allocated > size + size / 8 + FIRST_RESERVE_BYTES);
        let segment = Segment::assemble(location, base, config, size, file, None, last_write);
        segment.reserved.store(reserved.unwrap_or(size), Ordering::Relaxed);
        Ok(segment)
    }

    fn assemble(
        location: Location,
        base: Offset,
        config: &LogConfig,
        size: u64,
        file: Arc<dyn LogFile>,
        index: Option<SegmentIndex>,
        last_write: LastWrite,
    ) -> Segment {
        Segment {
            location,
            base,
            index_interval: config.index_interval_bytes,
            size: AtomicU64::new(size),
            reserved: AtomicU64::new(size),
            dirty: AtomicBool::new(false),
            file: Mutex::new(Some(file)),
            index: Mutex::new(index),
            aborts: Mutex::default(),
            has_aborts: AtomicBool::new(false),
            known: Mutex::default(),
            first_timestamp: Mutex::new(None),
            first_batch: Mutex::new(None),
            foreign: AtomicBool::new(false),
            has_damaged_batch: AtomicBool::new(false),
            last_write,
            used: AtomicBool::new(false),
            retired: AtomicBool::new(false),
        }
    }

    /// Creates the segment for an open file that now has the segment's name.
    pub fn adopt(
        location: Location,
        base: Offset,
        config: &LogConfig,
        size: u64,
        file: Arc<dyn LogFile>,
    ) -> Segment {
        Segment::assemble(location, base, config, size, file, None, LastWrite::of(None))
    }

    /// Opens everything that readers may need and keeps it open. Readers that hold the segment can then
    /// continue after its files are renamed or deleted.
    pub fn retire(&self) -> Result<(), ReadError> {
        // Set this first, so that [`Segment::release_if_unused`] no longer closes anything.
        self.retired.store(true, Ordering::Release);
        self.pin_aborts();
        let opened = (|| {
            let mut guard = self.index()?;
            let pinned = loaded(&mut guard).pin(&*self.location.storage);
            drop(guard);
            pinned.map_err(|err| StorageError::io("map the index of", &self.path(), err))?;
            self.open_file().map(drop)?;
            Ok(())
        })();
        if opened.is_err() {
            self.unretire();
        }
        opened
    }

    /// Reverses [`Segment::retire`], because the files keep their names.
    pub fn unretire(&self) {
        self.retired.store(false, Ordering::Release);
    }

    fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// Notes that the file has a damaged batch.
    pub fn distrust_headers(&self) {
        self.has_damaged_batch.store(true, Ordering::Relaxed);
    }

    /// Scans the headers in the segment's `file` from `position` on. After [`Segment::distrust_headers`], the
    /// scan also checks the checksums.
    pub fn scan_headers<'a>(&self, file: &'a dyn LogFile, position: u64) -> BatchScan<'a> {
        match self.has_damaged_batch.load(Ordering::Relaxed) {
            true => BatchScan::checked(file, position, self.size()),
            false => BatchScan::headers(file, position, self.size()),
        }
    }

    pub fn base(&self) -> Offset {
        self.base
    }

    /// Bytes of whole batches in the file.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// Bytes of disk space that are reserved after the end.
    pub fn reserved_left(&self) -> u64 {
        self.reserved.load(Ordering::Relaxed).saturating_sub(self.size())
    }

    pub fn path(&self) -> PathBuf {
        index_file::path_of(&self.location.dir, self.base.get(), LOG_EXTENSION)
    }

    /// The file. Opens it if it is closed.
    pub fn file(&self) -> io::Result<Arc<dyn LogFile>> {
        self.used.store(true, Ordering::Relaxed);
        let mut file = self.file.lock();
        if let Some(file) = &*file {
            return Ok(Arc::clone(file));
        }
        let opened = self.location.storage.open(&self.path(), OpenMode::ReadWrite)?;
        *file = Some(Arc::clone(&opened));
        Ok(opened)
    }

    /// Like [`Segment::file`], with an error that names the file.
    pub fn open_file(&self) -> Result<Arc<dyn LogFile>, StorageError> {
        self.file().map_err(|err| StorageError::io("open", &self.path(), err))
    }

    /// The file, unless it must be opened first.
    pub fn file_if_open(&self) -> Option<Arc<dyn LogFile>> {
        self.used.store(true, Ordering::Relaxed);
        self.file.try_lock()?.clone()
    }

    /// Whether the file is open.
    pub fn is_open(&self) -> bool {
        self.file.lock().is_some()
    }

    /// Whether some bytes are not synced.
    pub fn is_dirty(&self) -> bool {
        self.dirty.load(Ordering::Acquire)
    }

    /// Closes the file. The next use opens it again.
    pub fn close_file(&self) {
        *self.file.lock() = None;
    }

    /// Whether the segment was used since the last call.
    pub fn take_used(&self) -> bool {
        self.used.swap(false, Ordering::Relaxed)
    }

    /// Closes the file of an active segment if it was not used since the last call. The caller holds the
    /// append lock. A file with unsynced bytes stays open, because its handle reports failed write-backs.
    pub fn close_if_unused(&self) {
        if !self.used.swap(false, Ordering::Relaxed) && !self.dirty.load(Ordering::Acquire) {
            self.close_file();
        }
    }

    /// Closes the file and unmaps the indexes if the segment was not used since the last call. Only for
    /// segments that take no more appends.
    pub fn release_if_unused(&self) {
        if !self.used.swap(false, Ordering::Relaxed) {
            // Check the mark while holding each lock, because [`Segment::retire`] sets the mark before it
            // takes the locks.
            let mut file = self.file.lock();
            if !self.is_retired() {
                *file = None;
            }
            drop(file);
            if let Some(index) = &mut *self.index.lock()
                && !self.is_retired()
            {
                index.unmap();
            }
            if let Some(aborts) = &mut *self.aborts.lock()
                && !self.is_retired()
            {
                aborts.unmap();
            }
        }
    }
}

fn loaded<'a>(guard: &'a mut MutexGuard<'_, Option<SegmentIndex>>) -> &'a mut SegmentIndex {
    guard.as_mut().expect("Segment::index fills the slot before it returns the guard")
}
