//! A compacted segment, and how it replaces one or more old segments.
//!
//! ```text
//!   write and sync *.cleaned ─► rename to *.swap ─► old files become *.deleted ─► *.swap gets its final name
//!       a crash undoes it            from here on a crash finishes it at the next start
//! ```
//!
//! The folder is synced after each step, because after a crash any of the names changed since the last sync
//! may exist. A `.log.swap` file decides what happens after a crash. It is complete, and it replaces every
//! segment that begins in its range. It ends where the old segments ended, because compaction keeps the last
//! batch of a group, if necessary without records.
//!
//! The offset and time indexes can be rebuilt from this segment alone. The index of aborted transactions also
//! needs earlier segments. So each rename of that index is synced before the `.log` file is renamed.
//!
//! The file is written with direct I/O if the file system supports it. Otherwise hundreds of megabytes would
//! wait in the page cache, and the next sync of an append would wait for them (design/storage.md).

use super::aligned_buffer::AlignedBuffer;
use super::{BatchScan, LOG_EXTENSION, Location, Scanned, Segment, index::SegmentIndex, summary::Known};
use crate::cleaner::DutyCycle;
use crate::config::LogConfig;
use crate::error::{ReadError, StorageError};
use crate::index::aborted::{self, AbortedTransaction};
use crate::index::{IndexFile, offset, path_of, time};
use crate::storage::{LogFile, OpenMode};
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_types::Offset;
use thalweg_types::batch::BatchHeader;

/// The end of the names of files that are being written.
const CLEANED: &str = ".cleaned";
/// The end of the names of complete files that will get their final names.
const SWAP: &str = ".swap";
/// The end of the names of replaced files.
const DELETED: &str = ".deleted";

/// The extensions of a segment's files. The index of aborted transactions is first, because it must not be
/// missing after a crash. The file with the batches is last, because it decides what happens after a crash.
const EXTENSIONS: [&str; 4] = [aborted::EXTENSION, time::EXTENSION, offset::EXTENSION, LOG_EXTENSION];

/// Bytes that are buffered for one write. Larger writes are not faster.
const WRITE_BYTES: usize = 128 << 10;
/// The size of one direct write while logs are synced, in bytes. A concurrent sync waits until the disk has
/// taken the write. Smaller writes would cost more than they save.
const WRITE_BYTES_DURING_SYNCS: usize = 32 << 10;
/// The file is synced after this many bytes. So no other sync has to wait for a gigabyte of data, neither in
/// the page cache nor in the disk's cache.
const SYNC_BYTES: u64 = 8 << 20;
/// The same limit while no log is synced. Then the first sync waits for at most this much.
const SYNC_BYTES_WHEN_IDLE: u64 = 32 << 20;

/// A compacted segment that is being written.
#[derive(Debug)]
pub(crate) struct CleanedSegment {
    location: Location,
    base: Offset,
    index_interval: u64,
    file: Arc<dyn LogFile>,
    /// The same file opened for direct I/O. `None` if direct I/O is not supported.
    direct: Option<Arc<dyn LogFile>>,
    index: SegmentIndex,
    aborts: IndexFile<AbortedTransaction>,
    /// Whether the segment gets a file for the aborted transactions. It does if it has entries, or to replace
    /// such a file of an old segment.
    has_abort_file: bool,
    buffer: AlignedBuffer,
    written: u64,
    synced: u64,
    duty_cycle: DutyCycle,
}

/// Why the old segments were not replaced.
#[derive(Debug)]
pub(crate) enum SwapFailure {
    /// Nothing has changed.
    Undone(ReadError),
    /// Some files are already renamed. The next start finishes the swap.
    Halfway(StorageError),
}

impl CleanedSegment {
    /// Starts a new segment with the base offset of the first segment that it replaces. Overwrites the files
    /// of an earlier attempt.
    pub fn create(
        location: Location,
        base: Offset,
        config: &LogConfig,
    ) -> Result<CleanedSegment, StorageError> {
        let path = name(&location.dir, base, LOG_EXTENSION, CLEANED);
        let opened = location.storage.open(&path, OpenMode::Truncate);
        let file = opened.map_err(|err| StorageError::io("create", &path, err))?;
        let direct = match location.storage.open_direct(&path) {
            Ok(direct) => direct,
            Err(err) => {
                tracing::debug!(path = %path.display(), error = %err, "no direct writes");
                None
            }
        };
        let index = SegmentIndex::empty_at(&location.dir, base, CLEANED);
        let aborts = IndexFile::empty(name(&location.dir, base, aborted::EXTENSION, CLEANED));
        let index_interval = config.index_interval_bytes;
        Ok(CleanedSegment {
            location,
            base,
            index_interval,
            file,
            direct,
            index,
            aborts,
            has_abort_file: false,
            buffer: AlignedBuffer::new(WRITE_BYTES),
            written: 0,
            synced: 0,
            duty_cycle: DutyCycle::new(1.0),
        })
    }

    /// Bytes of batches in the segment.
    pub fn size(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// The duty cycle, for pauses between writes and between other work of the cleaner.
    pub fn duty_cycle(&mut self) -> &mut DutyCycle {
        &mut self.duty_cycle
    }

    /// Adds a batch. Its offsets must be above those of the earlier batches.
    pub fn append(&mut self, header: &BatchHeader, bytes: &[u8]) -> Result<(), StorageError> {
        self.index.note(&Scanned { header: *header, position: self.size() }, self.base, self.index_interval);
        let mut rest = bytes;
        while !rest.is_empty() {
            rest = self.buffer.take(rest);
            if self.buffer.is_full() {
                self.write_out()?;
                let stored = self.index.store_if_large(&*self.location.storage);
                stored.map_err(|err| self.error("store the index of", err))?;
                // The buffer is empty here, so the next direct write is aligned even after a sync.
                let most = if self.duty_cycle.is_unlimited() { SYNC_BYTES_WHEN_IDLE } else { SYNC_BYTES };
                if self.written - self.synced >= most {
                    self.sync()?;
                }
                self.duty_cycle.pause();
            }
        }
        Ok(())
    }

    /// Adds an entry to the index of aborted transactions. The marker must be in this segment.
    pub fn note_aborted(&mut self, aborted: AbortedTransaction) -> Result<(), StorageError> {
        self.aborts.push(aborted);
        if self.aborts.wants_store() {
            let stored = self.aborts.store(&*self.location.storage);
            stored.map_err(|err| self.error("store the aborted transactions of", err))?;
        }
        Ok(())
    }

    /// Writes the buffered bytes. A partly filled buffer may be written only at the end. Otherwise the next
    /// direct write would not be aligned.
    fn write_out(&mut self) -> Result<(), StorageError> {
        let (mut whole, rest) = self.buffer.parts();
        let mut at = self.written;
        if let Some(direct) = &self.direct
            && !whole.is_empty()
        {
            let most = if self.duty_cycle.is_unlimited() { WRITE_BYTES } else { WRITE_BYTES_DURING_SYNCS };
            let written = whole.chunks(most).enumerate().try_for_each(|(i, part)| {
                if i > 0 {
                    self.duty_cycle.pause();
                }
                direct.write_all_at(&mut [IoSlice::new(part)], at).inspect(|()| at += part.len() as u64)
            });
            match written {
                Ok(()) => whole = &[],
                // Some file systems open a file for direct I/O but reject the writes, or need larger blocks.
                Err(err) if err.kind() == ErrorKind::InvalidInput || err.kind() == ErrorKind::Unsupported => {
                    tracing::debug!(partition = %self.location.partition, error = %err, "no direct writes");
                    // Write everything again, including the parts that succeeded.
                    at = self.written;
                    self.direct = None;
                }
                Err(err) => return Err(self.error("write", err)),
            }
        }
        let done = self.file.write_all_at(&mut [IoSlice::new(whole), IoSlice::new(rest)], at);
        done.map_err(|err| self.error("write", err))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Makes the batches stable.
    pub fn sync(&mut self) -> Result<(), StorageError> {
        if self.buffer.len() > 0 {
            self.write_out()?;
        }
        if self.synced < self.written {
            self.file.sync_data().map_err(|err| self.error("sync", err))?;
            self.synced = self.written;
        }
        Ok(())
    }

    /// Deletes the files. The caller makes sure that they still belong to this segment. Returns the open file
    /// with the batches, whose disk space is still in use.
    pub fn discard(self) -> Arc<dyn LogFile> {
        for extension in EXTENSIONS {
            for suffix in [CLEANED, SWAP] {
                // Ignore errors: the files are deleted when the log is opened.
                let _ = self.location.storage.remove_file(&name(
                    &self.location.dir,
                    self.base,
                    extension,
                    suffix,
                ));
            }
        }
        self.file
    }

    /// Replaces the segments `old`, which must follow one another and start at the same base offset. The
    /// change is stable when this returns. Readers that hold the old segments can continue.
    pub fn swap_in(mut self, old: &[Arc<Segment>], config: &LogConfig) -> Result<Segment, SwapFailure> {
        let prepared = self.prepare(old);
        if let Err(err) = prepared {
            old.iter().for_each(|segment| segment.unretire());
            drop(self.discard());
            return Err(SwapFailure::Undone(err));
        }
        self.replace(old).map_err(SwapFailure::Halfway)?;
        let CleanedSegment { location, base, file, written, aborts, .. } = self;
        for segment in old {
            for extension in EXTENSIONS {
                let path = name(&location.dir, segment.base(), extension, DELETED);
                // Ignore errors: the files are deleted when the log is opened.
                if let Err(err) = location.storage.remove_file(&path)
                    && err.kind() != ErrorKind::NotFound
                {
                    tracing::warn!(path = %path.display(), error = %err, "cannot remove a compacted segment yet");
                }
            }
        }
        let new = Segment::adopt(location, base, config, written, file);
        *new.known.lock() = Known::written(aborts.checksum());
        if aborts.len() > 0 {
            new.found_abort_index();
        }
        Ok(new)
    }

    /// Does all that may fail without harm.
    fn prepare(&mut self, old: &[Arc<Segment>]) -> Result<(), ReadError> {
        self.sync()?;
        let storage = Arc::clone(&self.location.storage);
        self.index.finish(self.base);
        self.index.sync(&*storage).map_err(|err| self.error("sync the index of", err))?;
        self.has_abort_file = self.aborts.len() > 0 || old.iter().any(|segment| segment.has_aborts());
        if self.has_abort_file {
            self.aborts.sync(&*storage).map_err(|err| self.error("sync the aborted transactions of", err))?;
        }
        // Sync the content before the files are renamed, so that a `.swap` file is always complete.
        self.sync_dir()?;
        for segment in old {
            match segment.retire() {
                // The segment is replaced because it is damaged. Its readers get an error in any case, and
                // then read the new segment.
                Ok(()) | Err(ReadError::Corrupt { .. }) => {}
                Err(err) => return Err(err),
            }
        }
        for extension in self.extensions() {
            let from = name(&self.location.dir, self.base, extension, CLEANED);
            let to = name(&self.location.dir, self.base, extension, SWAP);
            storage.rename(&from, &to).map_err(|err| StorageError::io("rename", &from, err))?;
            if *extension == aborted::EXTENSION {
                self.sync_dir()?;
            }
        }
        Ok(())
    }

    fn replace(&self, old: &[Arc<Segment>]) -> Result<(), StorageError> {
        let storage = &*self.location.storage;
        let rename = |from: &Path, to: &Path| match storage.rename(from, to) {
            // An index file may be missing, because it is created only when it is needed.
            Err(err) if err.kind() != ErrorKind::NotFound => Err(StorageError::io("rename", from, err)),
            _ => Ok(()),
        };
        self.sync_dir()?;
        for segment in old.iter().rev() {
            for extension in EXTENSIONS {
                let path = path_of(&self.location.dir, segment.base().get(), extension);
                rename(&path, &name(&self.location.dir, segment.base(), extension, DELETED))?;
            }
        }
        // After a crash none of the old files may exist beside the new one.
        self.sync_dir()?;
        for extension in self.extensions() {
            let to = path_of(&self.location.dir, self.base.get(), extension);
            rename(&name(&self.location.dir, self.base, extension, SWAP), &to)?;
            if *extension == aborted::EXTENSION {
                self.sync_dir()?;
            }
        }
        self.sync_dir()
    }

    /// The extensions of the files that this segment has.
    fn extensions(&self) -> &'static [&'static str] {
        if self.has_abort_file { &EXTENSIONS } else { &EXTENSIONS[1..] }
    }

    fn sync_dir(&self) -> Result<(), StorageError> {
        let dir = &self.location.dir;
        self.location.storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))
    }

    fn error(&self, action: &'static str, err: io::Error) -> StorageError {
        StorageError::io(action, &name(&self.location.dir, self.base, LOG_EXTENSION, CLEANED), err)
    }
}

fn name(dir: &Path, base: Offset, extension: &str, suffix: &str) -> PathBuf {
    path_of(dir, base.get(), &format!("{extension}{suffix}"))
}

/// Finishes or undoes swaps that a crash interrupted. Runs before a folder's segments are opened. May itself
/// be interrupted at any point.
pub(crate) fn finish_swaps(location: &Location) -> Result<(), StorageError> {
    let (storage, dir) = (&*location.storage, &*location.dir);
    let io = |action, err| StorageError::io(action, dir, err);
    let names: Vec<_> =
        storage.list(dir).map_err(|err| io("list", err))?.into_iter().map(|entry| entry.name).collect();
    let wanted = format!(".{LOG_EXTENSION}{SWAP}");
    let swaps = names.iter().filter_map(|name| name.strip_suffix(&wanted)?.parse().ok().map(Offset));
    for base in swaps {
        finish_swap(location, base, &names)?;
    }
    for left in storage.list(dir).map_err(|err| io("list", err))? {
        if [CLEANED, SWAP, DELETED].iter().any(|suffix| left.name.ends_with(suffix)) {
            storage.remove_file(&dir.join(&left.name)).map_err(|err| io("clean", err))?;
        }
    }
    Ok(())
}

/// Deletes the segments that the swap replaces, and gives the new segment its final name.
fn finish_swap(location: &Location, base: Offset, names: &[String]) -> Result<(), StorageError> {
    let (storage, dir) = (&*location.storage, &*location.dir);
    let sync_dir = || storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err));
    let swap = name(dir, base, LOG_EXTENSION, SWAP);
    let io = |err| StorageError::io("read", &swap, err);
    let file = storage.open(&swap, OpenMode::Read).map_err(io)?;
    let mut scan = BatchScan::headers(&*file, 0, file.len().map_err(io)?);
    let mut end = base;
    while let Ok(Some(batch)) = scan.next() {
        end = batch.header.next_offset();
    }
    tracing::info!(partition = %location.partition, segment = %base, %end, "finishing the swap of a compacted segment");
    // The new index of aborted transactions has its final name already if it has no other one.
    let new_aborts = name(dir, base, aborted::EXTENSION, SWAP);
    let is_abort_index_new = !storage.exists(&new_aborts).map_err(io)?;
    // This includes the files with the same base offset, because an index of the old segment must not stay.
    for old in names {
        let Some((digits, extension)) = old.split_once('.') else { continue };
        let replaced =
            digits.parse().is_ok_and(|at| base.get() == at || (base.get()..end.get()).contains(&at));
        let is_new = is_abort_index_new
            && extension == aborted::EXTENSION
            && digits.parse().is_ok_and(|at: i64| at == base.get());
        if replaced && !is_new && EXTENSIONS.contains(&extension) {
            storage.remove_file(&dir.join(old)).map_err(|err| StorageError::io("remove", dir, err))?;
        }
    }
    sync_dir()?;
    for extension in EXTENSIONS {
        let from = name(dir, base, extension, SWAP);
        match storage.rename(&from, &path_of(dir, base.get(), extension)) {
            Err(err) if err.kind() != ErrorKind::NotFound => {
                return Err(StorageError::io("rename", &from, err));
            }
            Ok(()) if extension == aborted::EXTENSION => sync_dir()?,
            _ => {}
        }
    }
    sync_dir()
}
