//! Finds batches in a segment with the help of its index.

use super::{BatchScan, MaxTimestamp, ScanError, Scanned, Segment, index::SegmentIndex, loaded};
use crate::error::{ReadError, StorageError};
use parking_lot::MutexGuard;
use thalweg_types::{Offset, Timestamp};

impl Segment {
    /// The first batch that ends at or after `offset`. `None` if this segment has none.
    pub fn locate(&self, offset: Offset) -> Result<Option<Scanned>, ReadError> {
        let start = self.index_position(offset)?;
        let file = self.open_file()?;
        let mut scan = BatchScan::headers(&*file, start, self.size()).in_order(self.base);
        while let Some(batch) = scan.next().map_err(|err| self.scan_error(err))? {
            if batch.header.last_offset() >= offset {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// A position at or before the first batch that ends at or after `offset`.
    fn index_position(&self, offset: Offset) -> Result<u64, ReadError> {
        let storage = &*self.location.storage;
        for _ in 0..2 {
            let found = {
                let mut guard = self.index()?;
                loaded(&mut guard).lookup_offset(storage, self.base, offset)
            };
            match found {
                Ok(None) => return Ok(0),
                Ok(Some((last, position))) if self.is_batch_at(position, last) => return Ok(position),
                // The entry does not match the log, or the file could not be read. An index can always be
                // rebuilt.
                _ => self.rebuild_index()?,
            }
        }
        Ok(0)
    }

    fn is_batch_at(&self, position: u64, last: Offset) -> bool {
        let Ok(file) = self.file() else { return false };
        let mut scan = BatchScan::headers(&*file, position, self.size());
        matches!(scan.next(), Ok(Some(batch)) if batch.header.last_offset() == last)
    }

    /// The offset where a search for the first record at or after the time `at` starts.
    pub fn time_start(&self, at: Timestamp) -> Result<Offset, ReadError> {
        let storage = &*self.location.storage;
        let found = {
            let mut guard = self.index()?;
            loaded(&mut guard).lookup_time(storage, self.base, at)
        };
        let is_in_log = |entry: MaxTimestamp| {
            let batch = self.locate(entry.last_offset)?.map(|batch| batch.header);
            let found = batch.map(|header| (header.last_offset(), header.max_timestamp));
            Ok::<_, ReadError>(found == Some((entry.last_offset, entry.timestamp)))
        };
        match found {
            Ok(None) => Ok(self.base),
            Ok(Some(entry)) if is_in_log(entry)? => Ok(entry.last_offset),
            _ => self.rebuild_index().map(|()| self.base),
        }
    }

    /// The largest timestamp, and the last offset of the first batch that has it. `None` if there is no
    /// timestamp.
    pub fn max_timestamp(&self) -> Result<Option<MaxTimestamp>, ReadError> {
        let mut guard = self.index()?;
        Ok(loaded(&mut guard).max())
    }

    /// The largest timestamp of the first batch, which decides when the segment rolls. `None` if the segment
    /// is empty.
    pub fn first_timestamp(&self) -> Result<Option<Timestamp>, ReadError> {
        if let Some(found) = *self.first_timestamp.lock() {
            return Ok(Some(found));
        }
        let file = self.open_file()?;
        let first = BatchScan::headers(&*file, 0, self.size()).next();
        let found = first.map_err(|err| self.scan_error(err))?.map(|batch| batch.header.max_timestamp);
        *self.first_timestamp.lock() = found;
        Ok(found)
    }

    /// The offset after the last batch.
    pub fn next_offset(&self) -> Result<Offset, ReadError> {
        let start = self.index_position(Offset(i64::MAX))?;
        let file = self.open_file()?;
        let mut scan = BatchScan::headers(&*file, start, self.size()).in_order(self.base);
        let mut next = self.base;
        while let Some(batch) = scan.next().map_err(|err| self.scan_error(err))? {
            next = batch.header.next_offset();
        }
        Ok(next)
    }

    /// The offset after the last batch that begins below `position`. Reads all batch headers up to there.
    pub fn end_before(&self, position: u64) -> Result<Offset, ReadError> {
        let file = self.open_file()?;
        let mut scan = BatchScan::headers(&*file, 0, position);
        let mut end = self.base;
        while let Some(batch) = scan.next().map_err(|err| self.scan_error(err))? {
            end = batch.header.next_offset();
        }
        Ok(end)
    }

    /// The position of the index entry that is `back` entries before the end.
    pub fn tail_position(&self, back: usize) -> Result<u64, ReadError> {
        let mut guard = self.index()?;
        let found = loaded(&mut guard).position_from_end(&*self.location.storage, back);
        Ok(found.unwrap_or(0).min(self.size()))
    }

    pub fn scan_error(&self, err: ScanError) -> ReadError {
        match err {
            ScanError::Io(err) => StorageError::io("read", &self.path(), err).into(),
            ScanError::Bad { position, reason } => ReadError::Corrupt {
                partition: (*self.location.partition).clone(),
                segment: self.base,
                position,
                reason,
            },
        }
    }

    /// The index, loaded from its files or rebuilt.
    pub(super) fn index(&self) -> Result<MutexGuard<'_, Option<SegmentIndex>>, ReadError> {
        let mut guard = self.index.lock();
        if guard.is_none() && self.size() == 0 {
            *guard = Some(self.new_index());
            self.known.lock().is_time_checked = true;
        }
        if guard.is_none() {
            let found =
                SegmentIndex::open(&*self.location.storage, &self.location.dir, self.base, self.size());
            let found = found.map_err(|err| StorageError::io("read the index of", &self.path(), err))?;
            let expected = self.known.lock().expected_max.take();
            let max = |index: &SegmentIndex| index.max().map_or(Timestamp::NONE, |max| max.timestamp);
            let is_expected = |index: &SegmentIndex| expected.is_none_or(|expected| expected == max(index));
            *guard = match found.filter(|index| is_expected(index) && self.fits(index)) {
                Some(index) => Some(index),
                None => Some(self.build_index()?),
            };
        }
        Ok(guard)
    }

    /// Whether the end of an index file agrees with the log. Other entries are checked when they are used.
    fn fits(&self, index: &SegmentIndex) -> bool {
        let last = index.last_batch(self.base);
        if last.is_some_and(|(offset, position)| !self.is_batch_at(position, offset)) {
            return false;
        }
        let Some(max) = index.max() else { return true };
        let Ok(file) = self.file() else { return false };
        // The batch with the largest timestamp is usually after the last entry. Otherwise it cannot be found
        // quickly, and is not checked.
        let start = match last {
            Some((offset, _)) if max.last_offset < offset => return true,
            Some((_, position)) => position,
            None => 0,
        };
        let mut scan = BatchScan::headers(&*file, start, self.size());
        while let Ok(Some(batch)) = scan.next() {
            if batch.header.last_offset() == max.last_offset {
                return batch.header.max_timestamp == max.timestamp;
            }
        }
        false
    }

    /// Builds the index from the log, only in memory.
    pub(super) fn scan_index(&self) -> Result<SegmentIndex, ReadError> {
        let mut index = SegmentIndex::empty(&self.location.dir, self.base);
        let file = self.open_file()?;
        let mut scan = BatchScan::headers(&*file, 0, self.size());
        let mut least = self.base;
        while let Some(batch) = scan.next().map_err(|err| self.scan_error(err))? {
            // A batch that overlaps the one before it gets no entry. A search then passes both, and finds the damage.
            let interval = if batch.header.base_offset < least { u64::MAX } else { self.index_interval };
            index.note(&batch, self.base, interval);
            least = batch.header.next_offset();
        }
        Ok(index)
    }

    /// Builds the index from the log, and stores it if the disk allows.
    fn build_index(&self) -> Result<SegmentIndex, ReadError> {
        let mut index = self.scan_index()?;
        // An empty segment has no index files before its first roll or recovery.
        if self.size() > 0 {
            tracing::info!(partition = %self.location.partition, segment = %self.base, "rebuilt the index");
        }
        self.known.lock().is_time_checked = true;
        index.finish(self.base);
        // Files with these names belong to another segment now.
        if self.is_retired() {
            return Ok(index);
        }
        if let Err(err) = index.store(&*self.location.storage) {
            tracing::warn!(partition = %self.location.partition, error = %err, "cannot store a rebuilt index");
            // After a failed store all entries are still in memory.
            self.remove_index_files();
        }
        Ok(index)
    }

    pub(super) fn rebuild_index(&self) -> Result<(), ReadError> {
        let mut guard = self.index.lock();
        let built = self.build_index()?;
        *guard = Some(built);
        Ok(())
    }

    /// An empty index for a scan to fill.
    pub fn new_index(&self) -> SegmentIndex {
        SegmentIndex::empty(&self.location.dir, self.base)
    }

    /// Adds a batch to an index during a scan.
    pub fn note_in(&self, index: &mut SegmentIndex, batch: &Scanned) {
        index.note(batch, self.base, self.index_interval);
    }
}
