//! The segment's index of aborted transactions. See [`AbortedTransaction`].
//!
//! Readers of committed records skip the transactions in this index, so it must be complete. The entries of
//! the active segment are in memory until they are written. After a crash, the index is built again from the
//! log. The file has no checksum and may be missing, so it is used only if it has the checksum that the segment
//! knows: see [`SegmentSummary`](crate::summary::SegmentSummary).

use super::Segment;
use crate::error::{ReadError, StorageError};
use crate::index::aborted::{self, AbortedTransaction};
use crate::index::{IndexFile, checksum_with, path_of};
use crate::storage::Storage;
use parking_lot::MutexGuard;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use thalweg_types::Offset;
use thalweg_types::planted::{Bug, planted};

pub(super) type AbortIndex = IndexFile<AbortedTransaction>;

impl Segment {
    /// Whether the segment has an index of aborted transactions, or must have one.
    pub fn has_aborts(&self) -> bool {
        self.has_aborts.load(Ordering::Acquire)
    }

    /// Whether the index can be checked without reading the batches.
    pub fn are_aborts_known(&self) -> bool {
        self.known.lock().aborts.is_some() || planted(Bug::TrustsAbortIndex)
    }

    /// Whether the segment may have a marker of an aborted transaction.
    pub fn may_have_aborts(&self) -> bool {
        self.has_aborts() || !self.are_aborts_known()
    }

    /// Notes that a segment without an index has no abort marker.
    pub fn note_no_aborts(&self) {
        self.known.lock().aborts = Some(0);
    }

    /// Takes what is known about the index from the segment that had the same files.
    pub fn inherit_aborts(&self, from: &Segment) {
        self.has_aborts.store(from.has_aborts(), Ordering::Release);
        let checksum = from.known.lock().aborts;
        self.known.lock().aborts = checksum;
    }

    /// Notes that the index may lack entries.
    pub fn doubt_aborts(&self) {
        self.known.lock().aborts = None;
    }

    /// Notes that the segment has an index file. It is read when it is needed.
    pub fn found_abort_index(&self) {
        self.has_aborts.store(true, Ordering::Release);
    }

    /// Adds a transaction whose abort marker was appended. The entry is in memory until
    /// [`Segment::store_aborts`].
    pub fn note_aborted(&self, aborted: AbortedTransaction) {
        let mut guard = self.aborts.lock();
        // The index of an active segment is loaded when the log is opened.
        let index = guard.get_or_insert_with(|| AbortIndex::empty(self.abort_index_path()));
        // An index that was just built from the log may have the entry.
        if index.last().is_none_or(|last| last.last_offset < aborted.last_offset) {
            index.push(aborted);
            let mut known = self.known.lock();
            known.aborts = known.aborts.map(|checksum| checksum_with(checksum, &[aborted]));
        }
        self.has_aborts.store(true, Ordering::Release);
    }

    /// Adds the entries of a lost segment in the range of this one, if that segment's index still exists.
    /// They tell which records of earlier segments do not count if the segment is given up.
    pub fn adopt_aborts(&self, lost: Offset) {
        let storage = &*self.location.storage;
        let path = path_of(&self.location.dir, lost.get(), aborted::EXTENSION);
        let adopted = self.read_aborts(path).and_then(|mut index| {
            (0..index.len()).map(|i| index.get(storage, i)).collect::<io::Result<Vec<_>>>()
        });
        match adopted {
            Ok(adopted) => adopted.into_iter().for_each(|aborted| self.note_aborted(aborted)),
            Err(err) => {
                tracing::warn!(
                    partition = %self.location.partition, segment = %lost, error = %err,
                    "the aborted transactions of a lost segment are not known"
                );
            }
        }
    }

    /// Writes the entries in memory to the file. Can be repeated after an error.
    pub fn store_aborts(&self) -> Result<(), StorageError> {
        match &mut *self.aborts.lock() {
            Some(index) if self.has_aborts() => index.store(&*self.location.storage).map_err(|err| {
                StorageError::io("store the aborted transactions in", &self.abort_index_path(), err)
            }),
            _ => Ok(()),
        }
    }

    /// Makes the index stable. Returns whether there was anything to sync.
    pub fn sync_aborts(&self, storage: &dyn Storage) -> Result<bool, StorageError> {
        match &mut *self.aborts.lock() {
            Some(index) if self.has_aborts() => index.sync(storage).map_err(|err| {
                StorageError::io("sync the aborted transactions in", &self.abort_index_path(), err)
            }),
            _ => Ok(false),
        }
    }

    /// Passes the aborted transactions to `each` that have a marker here and may have records in `[from,
    /// to)`. Returns whether markers in later segments may belong to such transactions.
    ///
    /// An error means that the index is lost or not checked yet, and that `each` was not called. See
    /// [`Segment::rebuild_aborts`].
    pub fn aborted_between(
        &self,
        from: Offset,
        to: Offset,
        each: impl FnMut(AbortedTransaction),
    ) -> io::Result<bool> {
        if !self.are_aborts_known() {
            return Err(io::Error::other("the index was not compared with the batches yet"));
        }
        self.listed_between(from, to, each)
    }

    /// Like [`Segment::aborted_between`], also for an index that may be incomplete.
    pub fn listed_between(
        &self,
        from: Offset,
        to: Offset,
        mut each: impl FnMut(AbortedTransaction),
    ) -> io::Result<bool> {
        if !self.has_aborts() {
            return Ok(true);
        }
        let storage = &*self.location.storage;
        let mut guard = self.abort_index()?;
        let index = guard.as_mut().ok_or(ErrorKind::InvalidData)?;
        let first = index.partition_point(storage, |aborted| aborted.last_offset < from)?;
        // Nothing can fail after the stored entries are mapped.
        index.pin(storage)?;
        for i in first..index.len() {
            let aborted = index.get(storage, i)?;
            if aborted.first_offset < to {
                each(aborted);
            }
            if aborted.next_undecided >= to {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Loads the index, so that entries can be added to it. An error means that the index is lost.
    pub fn load_aborts(&self) -> io::Result<()> {
        self.abort_index().map(drop)
    }

    /// Removes the entries of markers at or above `end`, also from the file.
    pub fn truncate_aborts(&self, end: Offset) -> io::Result<()> {
        if !self.has_aborts() {
            return Ok(());
        }
        let storage = &*self.location.storage;
        let mut guard = self.abort_index()?;
        let index = guard.as_mut().ok_or(ErrorKind::InvalidData)?;
        let keep = index.partition_point(storage, |aborted| aborted.last_offset < end)?;
        index.truncate(storage, keep)?;
        let mut known = self.known.lock();
        known.aborts = known.aborts.and(index.checksum());
        Ok(())
    }

    /// Replaces the index by the result of `build`, which reads the log and tells whether it could read
    /// all that is needed. Stores the index if the disk allows.
    /// Returns the marker of the first entry if the index could not be made stable.
    pub fn rebuild_aborts(
        &self,
        build: impl FnOnce() -> Result<(Vec<AbortedTransaction>, bool), ReadError>,
    ) -> Result<Option<Offset>, ReadError> {
        // Hold the lock while the log is read. An entry for a marker that is appended meanwhile is added
        // later.
        let mut guard = self.aborts.lock();
        let (entries, is_complete) = build()?;
        let first = entries.first().map(|aborted| aborted.last_offset);
        let mut index = AbortIndex::empty(self.abort_index_path());
        entries.into_iter().for_each(|aborted| index.push(aborted));
        let storage = &*self.location.storage;
        // A file with this name belongs to another segment by now.
        let stored = if self.is_retired() {
            Ok(())
        } else if first.is_some() {
            index.sync(storage).and_then(|_| storage.sync_dir(&self.location.dir))
        } else {
            match storage.remove_file(&self.abort_index_path()) {
                Err(err) if err.kind() == ErrorKind::NotFound => Ok(()),
                removed => removed.and_then(|()| storage.sync_dir(&self.location.dir)),
            }
        };
        // If an old file could not be removed, it is emptied later.
        self.has_aborts.store(first.is_some() || stored.is_err(), Ordering::Release);
        self.known.lock().aborts = index.checksum().filter(|_| is_complete);
        *guard = Some(index);
        if let Err(err) = stored {
            tracing::warn!(
                partition = %self.location.partition, segment = %self.base, error = %err,
                "cannot store the index of aborted transactions yet"
            );
            return Ok(Some(first.unwrap_or(self.base)));
        }
        Ok(None)
    }

    /// Maps the index, so that lookups work after the file is renamed or deleted.
    /// An index that is lost is built again by the reader that needs it.
    pub(super) fn pin_aborts(&self) {
        let pin = |index: &mut AbortIndex| index.pin(&*self.location.storage);
        if self.has_aborts()
            && self.abort_index().and_then(|mut guard| guard.as_mut().map_or(Ok(()), pin)).is_err()
        {
            self.doubt_aborts();
        }
    }

    /// The index, loaded from its file if necessary.
    fn abort_index(&self) -> io::Result<MutexGuard<'_, Option<AbortIndex>>> {
        let mut guard = self.aborts.lock();
        if guard.is_none() {
            let path = self.abort_index_path();
            let index = if self.has_aborts() { self.read_aborts(path)? } else { AbortIndex::empty(path) };
            if self.known.lock().aborts.is_some_and(|expected| index.checksum() != Some(expected)) {
                return Err(io::Error::new(ErrorKind::InvalidData, "the file is not as it was written"));
            }
            *guard = Some(index);
        }
        Ok(guard)
    }

    /// Opens the file and checks that its entries can be right.
    fn read_aborts(&self, path: PathBuf) -> io::Result<AbortIndex> {
        let storage = &*self.location.storage;
        let mut index = AbortIndex::open(storage, path)?
            .ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "the file is missing or cut"))?;
        let end = self.base.advance(i64::from(i32::MAX) + 1);
        let mut before = None;
        for i in 0..index.len() {
            let aborted = index.get(storage, i)?;
            if !aborted.is_plausible(before, self.base, end) {
                return Err(ErrorKind::InvalidData.into());
            }
            before = Some(aborted.last_offset);
        }
        Ok(index)
    }

    fn abort_index_path(&self) -> PathBuf {
        path_of(&self.location.dir, self.base.get(), aborted::EXTENSION)
    }
}
