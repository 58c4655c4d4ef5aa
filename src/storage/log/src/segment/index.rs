//! Both indexes of a segment, and the largest timestamp so far.

use super::Scanned;
use crate::index::offset::{self, OffsetEntry};
use crate::index::time::{self, TimeEntry};
use crate::index::{IndexFile, path_of};
use crate::storage::Storage;
use std::io;
use std::path::Path;
use thalweg_types::{Offset, Timestamp};

/// The largest timestamp up to a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MaxTimestamp {
    pub timestamp: Timestamp,
    /// The last offset of the first batch with this timestamp.
    pub last_offset: Offset,
}

#[derive(Debug)]
pub(crate) struct SegmentIndex {
    offsets: IndexFile<OffsetEntry>,
    times: IndexFile<TimeEntry>,
    /// Bytes of the log since the last index entry.
    since_entry: u64,
    max: Option<MaxTimestamp>,
}

impl SegmentIndex {
    pub fn empty(dir: &Path, base: Offset) -> Self {
        SegmentIndex {
            offsets: IndexFile::empty(path_of(dir, base.get(), offset::EXTENSION)),
            times: IndexFile::empty(path_of(dir, base.get(), time::EXTENSION)),
            since_entry: 0,
            max: None,
        }
    }

    /// Like [`SegmentIndex::empty`], with `suffix` at the end of the file names.
    pub fn empty_at(dir: &Path, base: Offset, suffix: &str) -> Self {
        let path = |extension: &str| path_of(dir, base.get(), &format!("{extension}{suffix}"));
        SegmentIndex {
            offsets: IndexFile::empty(path(offset::EXTENSION)),
            times: IndexFile::empty(path(time::EXTENSION)),
            ..SegmentIndex::empty(dir, base)
        }
    }

    /// Maps the index files, so that lookups work after the files are renamed or deleted.
    pub fn pin(&mut self, storage: &dyn Storage) -> io::Result<()> {
        self.offsets.pin(storage)?;
        self.times.pin(storage)
    }

    /// Opens the index files. `None` if one is missing, or if they cannot belong to a log of `size` bytes.
    pub fn open(storage: &dyn Storage, dir: &Path, base: Offset, size: u64) -> io::Result<Option<Self>> {
        let offsets = IndexFile::<OffsetEntry>::open(storage, path_of(dir, base.get(), offset::EXTENSION))?;
        let times = IndexFile::<TimeEntry>::open(storage, path_of(dir, base.get(), time::EXTENSION))?;
        let (Some(offsets), Some(times)) = (offsets, times) else { return Ok(None) };
        let in_range = offsets
            .last()
            .is_none_or(|last| last.relative <= i32::MAX as u32 && u64::from(last.position) < size);
        // The time index of a closed segment ends with its largest timestamp, so it is empty only if the log
        // is empty.
        let has_time = times.last().map_or(size == 0, |last| last.relative <= i32::MAX as u32 && size > 0);
        if !in_range || !has_time {
            return Ok(None);
        }
        let max = times.last().filter(|last| last.timestamp >= 0).map(|last| MaxTimestamp {
            timestamp: Timestamp(last.timestamp),
            last_offset: base.advance(i64::from(last.relative)),
        });
        Ok(Some(SegmentIndex { offsets, times, since_entry: 0, max }))
    }

    /// Adds the next batch of the log. As in Kafka, a batch gets an index entry if more than `interval` bytes
    /// were written since the last entry.
    pub fn note(&mut self, batch: &Scanned, base: Offset, interval: u64) {
        let header = &batch.header;
        let last_offset = header.last_offset();
        // Lookups by time find records, not transaction markers.
        let has_time = header.max_timestamp.0 >= 0 && !header.attributes.is_control();
        if has_time && self.max.is_none_or(|max| header.max_timestamp > max.timestamp) {
            self.max = Some(MaxTimestamp { timestamp: header.max_timestamp, last_offset });
        }
        if self.since_entry > interval
            && let Some(relative) = relative(base, last_offset)
            && let Ok(position) = u32::try_from(batch.position)
        {
            self.offsets.push(OffsetEntry { relative, position });
            self.note_time(base);
            self.since_entry = 0;
        }
        self.since_entry += header.size() as u64;
    }

    /// Adds the largest timestamp to the time index, if it is larger than the last entry there.
    fn note_time(&mut self, base: Offset) {
        let Some(max) = self.max else { return };
        let Some(relative) = relative(base, max.last_offset) else { return };
        let timestamp = max.timestamp.as_millis();
        if self.times.last().is_none_or(|last| timestamp > last.timestamp) {
            self.times.push(TimeEntry { timestamp, relative });
        }
    }

    /// Adds the last entry of the time index. Call this before the segment is closed. Like Kafka, writes an
    /// entry without a time if no batch has one. Otherwise the index would look lost.
    pub fn finish(&mut self, base: Offset) {
        self.note_time(base);
        if self.times.last().is_none() && self.since_entry > 0 {
            self.times.push(TimeEntry { timestamp: Timestamp::NONE.as_millis(), relative: 0 });
        }
    }

    pub fn is_full(&self, max_bytes: u64) -> bool {
        self.offsets.is_full(max_bytes) || self.times.is_full(max_bytes)
    }

    /// The last offset and the position of the batch in the last index entry.
    pub fn last_batch(&self, base: Offset) -> Option<(Offset, u64)> {
        let last = self.offsets.last()?;
        Some((base.advance(i64::from(last.relative)), u64::from(last.position)))
    }

    pub fn max(&self) -> Option<MaxTimestamp> {
        self.max
    }

    /// Writes both index files. Entries are removed from memory only after both writes succeeded. After an
    /// error the caller can delete the files without losing entries, if nothing was stored before.
    pub fn store(&mut self, storage: &dyn Storage) -> io::Result<()> {
        self.offsets.write(storage)?;
        self.times.write(storage)?;
        self.offsets.written();
        self.times.written();
        Ok(())
    }

    /// Whether all entries are in memory, so that the files may be deleted.
    pub fn is_fresh(&self) -> bool {
        self.offsets.is_fresh() && self.times.is_fresh()
    }

    pub fn store_if_large(&mut self, storage: &dyn Storage) -> io::Result<()> {
        if self.offsets.wants_store() { self.store(storage) } else { Ok(()) }
    }

    /// Makes both files stable. Returns whether there was anything to sync.
    pub fn sync(&mut self, storage: &dyn Storage) -> io::Result<bool> {
        // The index never had an entry, so its files need not exist.
        if self.since_entry == 0 && self.offsets.is_untouched() && self.times.is_untouched() {
            return Ok(false);
        }
        let offsets = self.offsets.sync(storage)?;
        Ok(self.times.sync(storage)? || offsets)
    }

    pub fn unmap(&mut self) {
        self.offsets.unmap();
        self.times.unmap();
    }

    /// The last entry at or below `offset`: the last offset and the position of a batch.
    pub fn lookup_offset(
        &mut self,
        storage: &dyn Storage,
        base: Offset,
        offset: Offset,
    ) -> io::Result<Option<(Offset, u64)>> {
        let relative = offset.get().saturating_sub(base.get());
        let after = self.offsets.partition_point(storage, |entry| i64::from(entry.relative) <= relative)?;
        let Some(i) = after.checked_sub(1) else { return Ok(None) };
        let entry = self.offsets.get(storage, i)?;
        Ok(Some((base.advance(i64::from(entry.relative)), u64::from(entry.position))))
    }

    /// The last entry at or before the time `at`. Every record of an earlier batch is older than `at`.
    pub fn lookup_time(
        &mut self,
        storage: &dyn Storage,
        base: Offset,
        at: Timestamp,
    ) -> io::Result<Option<MaxTimestamp>> {
        let after = self.times.partition_point(storage, |entry| entry.timestamp <= at.as_millis())?;
        let Some(i) = after.checked_sub(1) else { return Ok(None) };
        let entry = self.times.get(storage, i)?;
        let last_offset = base.advance(i64::from(entry.relative));
        // A segment without timestamps has one entry without a time.
        Ok((entry.timestamp >= 0)
            .then_some(MaxTimestamp { timestamp: Timestamp(entry.timestamp), last_offset }))
    }

    /// The position in the entry that is `back` entries before the end.
    pub fn position_from_end(&mut self, storage: &dyn Storage, back: usize) -> io::Result<u64> {
        let Some(i) = self.offsets.len().checked_sub(back) else { return Ok(0) };
        if i >= self.offsets.len() {
            return Ok(0);
        }
        Ok(u64::from(self.offsets.get(storage, i)?.position))
    }
}

/// The offset relative to the base offset. Kafka stores it as an `i32`.
fn relative(base: Offset, offset: Offset) -> Option<u32> {
    u32::try_from(offset.get() - base.get()).ok().filter(|relative| *relative <= i32::MAX as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_sim_disk::{FaultError, OpKind, SimStorage};

    #[test]
    fn half_a_store_leaves_everything_in_memory() {
        let sim = SimStorage::new(1);
        let mut index = SegmentIndex::empty(Path::new("/"), Offset(0));
        index.offsets.push(OffsetEntry { relative: 1, position: 100 });
        index.times.push(TimeEntry { timestamp: 7, relative: 1 });
        sim.fail_nth_on(".timeindex", &[OpKind::Write], 1, FaultError::NoSpace);
        assert!(index.store(&sim).is_err() && index.is_fresh());
        // After the error the caller deletes both files.
        for extension in [offset::EXTENSION, time::EXTENSION] {
            sim.remove_file(&path_of(Path::new("/"), 0, extension)).unwrap();
        }
        index.store(&sim).unwrap();
        let stored = SegmentIndex::open(&sim, Path::new("/"), Offset(0), 200).unwrap().unwrap();
        assert_eq!((stored.offsets.len(), stored.times.len()), (1, 1));
    }
}
