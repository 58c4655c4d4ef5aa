//! The sparse indexes of a segment: files with entries of fixed size, in strictly increasing order.
//!
//! New entries are kept in memory and written a page at a time. They are never written through a memory map,
//! because a full disk would cause a SIGBUS. Stored entries are mapped read-only at the first lookup. Indexes
//! contain nothing that the log does not contain. A damaged index is rebuilt from the log.

pub(crate) mod aborted;
pub(crate) mod offset;
pub(crate) mod time;

use crate::storage::{Mapping, OpenMode, Storage};
use std::fmt;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use thalweg_types::crc32c;

/// Entries in memory are written to the file when they have this size, in bytes.
const STORE_BYTES: usize = 4096;
/// An index with a checksum is copied instead of mapped up to this size, in bytes. A later change of the file
/// then cannot change what was checked.
const COPY_BYTES: usize = 64 << 10;

/// An index entry of fixed size.
pub(crate) trait IndexEntry: Copy + fmt::Debug {
    /// The size of an entry in the file, in bytes.
    const SIZE: usize;
    /// Whether the entries are checked with a checksum, because they cannot be compared with the log when they
    /// are used.
    const HAS_CHECKSUM: bool = false;
    fn encode(&self, out: &mut Vec<u8>);
    /// Decodes exactly `SIZE` bytes.
    fn decode(bytes: &[u8]) -> Self;
}

/// One index file.
pub(crate) struct IndexFile<E> {
    path: PathBuf,
    /// Number of entries in the file.
    stored: usize,
    /// Later entries, which are only in memory.
    tail: Vec<E>,
    last: Option<E>,
    mapping: Option<Mapping>,
    /// The checksum of the stored entries, once they were read or written.
    checksum: Option<u32>,
    /// Whether the file was compared with the checksum since it was last unmapped.
    is_checked: bool,
    /// Whether the content of the file is ignored. The first store then empties the file.
    fresh: bool,
    /// Whether some stored entries are not synced.
    dirty: bool,
}

impl<E: fmt::Debug> fmt::Debug for IndexFile<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let IndexFile { path, stored, tail, last, .. } = self;
        let mut out = f.debug_struct("IndexFile");
        out.field("path", path)
            .field("stored", stored)
            .field("tail", &tail.len())
            .field("last", last)
            .finish()
    }
}

impl<E: IndexEntry> IndexFile<E> {
    /// An index without entries. The first store replaces the content of the file.
    pub fn empty(path: PathBuf) -> Self {
        IndexFile {
            path,
            stored: 0,
            tail: Vec::new(),
            last: None,
            mapping: None,
            checksum: Some(0),
            is_checked: false,
            fresh: true,
            dirty: false,
        }
    }

    /// Opens an index file. `None` if it does not exist, or if its length is not a multiple of the entry
    /// size.
    pub fn open(storage: &dyn Storage, path: PathBuf) -> io::Result<Option<Self>> {
        let file = match storage.open(&path, OpenMode::Read) {
            Ok(file) => file,
            Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(err) => return Err(err),
        };
        let len = file.len()?;
        let size = E::SIZE as u64;
        // An index never has more entries than the segment's file has bytes.
        if len % size != 0 || len / size > i32::MAX as u64 {
            return Ok(None);
        }
        let mut last = None;
        if len > 0 {
            let mut entry = vec![0; E::SIZE];
            file.read_exact_at(&mut entry, len - size)?;
            last = Some(E::decode(&entry));
        }
        let stored = (len / size) as usize;
        Ok(Some(IndexFile {
            path,
            stored,
            tail: Vec::new(),
            last,
            mapping: None,
            checksum: (stored == 0).then_some(0),
            is_checked: false,
            fresh: false,
            dirty: false,
        }))
    }

    pub fn len(&self) -> usize {
        self.stored + self.tail.len()
    }

    pub fn last(&self) -> Option<E> {
        self.last
    }

    /// Whether another entry would make the file larger than `max_bytes`.
    pub fn is_full(&self, max_bytes: u64) -> bool {
        (self.len() as u64 + 1) * E::SIZE as u64 > max_bytes
    }

    /// Adds an entry in memory. The caller keeps the order.
    pub fn push(&mut self, entry: E) {
        self.tail.push(entry);
        self.last = Some(entry);
    }

    /// Whether the entries in memory fill a page.
    pub fn wants_store(&self) -> bool {
        self.tail.len() * E::SIZE >= STORE_BYTES
    }

    /// Writes the entries in memory to the file. Creates the file even if there are none. After an error
    /// nothing has changed, and the call can be repeated.
    pub fn store(&mut self, storage: &dyn Storage) -> io::Result<()> {
        self.write(storage)?;
        self.written();
        Ok(())
    }

    /// The first half of [`IndexFile::store`]: writes the entries to the file, but also keeps them in memory
    /// so that the write can be repeated.
    pub fn write(&self, storage: &dyn Storage) -> io::Result<()> {
        if self.tail.is_empty() && !self.fresh {
            return Ok(());
        }
        let mode = if self.fresh { OpenMode::Truncate } else { OpenMode::ReadWrite };
        let file = storage.open(&self.path, mode)?;
        let mut bytes = Vec::with_capacity(self.tail.len() * E::SIZE);
        self.tail.iter().for_each(|entry| entry.encode(&mut bytes));
        file.write_all_at(&mut [IoSlice::new(&bytes)], (self.stored * E::SIZE) as u64)
    }

    /// The second half of [`IndexFile::store`]: removes the written entries from memory.
    pub fn written(&mut self) {
        if self.tail.is_empty() && !self.fresh {
            return;
        }
        if E::HAS_CHECKSUM {
            self.checksum = self.checksum.map(|checksum| checksum_with(checksum, &self.tail));
        }
        self.stored += self.tail.len();
        self.tail = Vec::new();
        self.fresh = false;
        self.dirty = true;
        self.mapping = None;
    }

    /// Whether all entries are in memory and the content of the file is ignored.
    pub fn is_fresh(&self) -> bool {
        self.fresh
    }

    /// Stores the entries and syncs the file. Returns whether there was anything to sync.
    pub fn sync(&mut self, storage: &dyn Storage) -> io::Result<bool> {
        self.store(storage)?;
        let dirty = self.dirty;
        if dirty {
            storage.open(&self.path, OpenMode::ReadWrite)?.sync_data()?;
            self.dirty = false;
        }
        Ok(dirty)
    }

    /// Whether the index has no entries and its file was not written.
    pub fn is_untouched(&self) -> bool {
        self.fresh && self.tail.is_empty()
    }

    /// The entry with this index, which must be below `len()`.
    pub fn get(&mut self, storage: &dyn Storage, i: usize) -> io::Result<E> {
        if let Some(entry) = i.checked_sub(self.stored).and_then(|i| self.tail.get(i)) {
            return Ok(*entry);
        }
        let bytes = self.map(storage)?;
        let entry = bytes.get(i * E::SIZE..(i + 1) * E::SIZE).ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(E::decode(entry))
    }

    /// The number of entries at the front for which `below` is true. It must be false for all later entries.
    pub fn partition_point(
        &mut self,
        storage: &dyn Storage,
        below: impl Fn(&E) -> bool,
    ) -> io::Result<usize> {
        if self.stored == 0 || self.tail.first().is_some_and(&below) {
            return Ok(self.stored + self.tail.partition_point(below));
        }
        let stored = self.stored;
        let bytes = self.map(storage)?;
        let (mut low, mut high) = (0, stored);
        while low < high {
            let mid = low + (high - low) / 2;
            let entry = bytes.get(mid * E::SIZE..(mid + 1) * E::SIZE).ok_or(io::ErrorKind::UnexpectedEof)?;
            if below(&E::decode(entry)) {
                low = mid + 1;
            } else {
                high = mid;
            }
        }
        Ok(low)
    }

    /// Removes all entries from index `len` on, also from the file, and makes that stable.
    pub fn truncate(&mut self, storage: &dyn Storage, len: usize) -> io::Result<()> {
        if len >= self.len() {
            return Ok(());
        }
        let last = match len.checked_sub(1) {
            Some(last) => Some(self.get(storage, last)?),
            None => None,
        };
        if len < self.stored {
            let checksum = E::HAS_CHECKSUM.then(|| self.map(storage)).transpose()?;
            let checksum = checksum.map(|bytes| crc32c::of(&bytes[..len * E::SIZE]));
            // The file must not be shortened while it is mapped.
            self.mapping = None;
            let file = storage.open(&self.path, OpenMode::ReadWrite)?;
            file.set_len((len * E::SIZE) as u64)?;
            file.sync_data()?;
            (self.stored, self.checksum) = (len, checksum);
        }
        self.tail.truncate(len - self.stored);
        self.last = last;
        Ok(())
    }

    /// Maps the stored entries, so that lookups no longer need the file's name.
    pub fn pin(&mut self, storage: &dyn Storage) -> io::Result<()> {
        if self.stored > 0 { self.map(storage).map(drop) } else { Ok(()) }
    }

    /// Removes the memory map. The next lookup creates it again.
    pub fn unmap(&mut self) {
        (self.mapping, self.is_checked) = (None, false);
    }

    /// The checksum of all entries. `None` before the stored ones were read, and for entries without a checksum.
    pub fn checksum(&self) -> Option<u32> {
        self.checksum.filter(|_| E::HAS_CHECKSUM).map(|stored| checksum_with(stored, &self.tail))
    }

    fn map(&mut self, storage: &dyn Storage) -> io::Result<&[u8]> {
        if self.mapping.is_none() {
            let file = storage.open(&self.path, OpenMode::Read)?;
            let len = self.stored * E::SIZE;
            let is_copied = E::HAS_CHECKSUM && len <= COPY_BYTES;
            let mapping: Mapping = if is_copied {
                let mut bytes = vec![0; len];
                file.read_exact_at(&mut bytes, 0)?;
                Box::new(bytes)
            } else {
                file.map(len)?
            };
            // A large index is mapped again after each new entry. Checking it each time would take too long.
            if E::HAS_CHECKSUM && (is_copied || !self.is_checked) {
                let found = crc32c::of((*mapping).as_ref());
                if *self.checksum.get_or_insert(found) != found {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "the file has changed"));
                }
                self.is_checked = true;
            }
            self.mapping = Some(mapping);
        }
        Ok(self.mapping.as_ref().map_or(&[], |mapping| (**mapping).as_ref()))
    }
}

/// The checksum of an index after these entries are added.
pub(crate) fn checksum_with<E: IndexEntry>(checksum: u32, entries: &[E]) -> u32 {
    let mut bytes = Vec::with_capacity(entries.len() * E::SIZE);
    entries.iter().for_each(|entry| entry.encode(&mut bytes));
    crc32c::append(checksum, &bytes)
}

/// The path of a segment's file with this base offset and extension.
pub(crate) fn path_of(dir: &Path, base: i64, extension: &str) -> PathBuf {
    dir.join(format!("{base:020}.{extension}"))
}

#[cfg(test)]
mod tests {
    use super::offset::OffsetEntry;
    use super::*;
    use thalweg_sim_disk::{FaultError, OpKind, SimStorage};

    fn entry(i: u32) -> OffsetEntry {
        OffsetEntry { relative: i * 10, position: i * 100 }
    }

    #[test]
    fn lookups_see_stored_and_unstored_entries_alike() {
        let sim = SimStorage::new(1);
        let path = PathBuf::from("/00.index");
        let mut index = IndexFile::<OffsetEntry>::empty(path.clone());
        for i in 0..1500 {
            index.push(entry(i));
            if index.wants_store() {
                index.store(&sim).unwrap();
            }
            let wanted = i / 2;
            let at = index.partition_point(&sim, |e| e.relative <= wanted * 10).unwrap();
            assert_eq!(at as u32, wanted + 1);
            assert_eq!(index.get(&sim, at - 1).unwrap(), entry(wanted));
        }
        assert!(index.stored > 1000 && !index.tail.is_empty());
        index.sync(&sim).unwrap();
        let mut again = IndexFile::<OffsetEntry>::open(&sim, path).unwrap().unwrap();
        assert_eq!((again.len(), again.last()), (1500, Some(entry(1499))));
        assert_eq!(again.get(&sim, 3).unwrap(), entry(3));
    }

    #[test]
    fn a_truncated_index_ends_with_the_entry_before() {
        for (stored, len) in [(0, 3), (10, 3), (10, 10), (10, 12), (10, 0), (15, 15)] {
            let sim = SimStorage::new(1);
            let path = PathBuf::from("/00.index");
            let mut index = IndexFile::<OffsetEntry>::empty(path.clone());
            for i in 0..15 {
                if i == stored {
                    index.store(&sim).unwrap();
                }
                index.push(entry(i));
            }
            index.partition_point(&sim, |_| true).unwrap();
            index.truncate(&sim, len).unwrap();
            assert_eq!((index.len(), index.last()), (len, len.checked_sub(1).map(|i| entry(i as u32))));
            index.push(entry(99));
            index.store(&sim).unwrap();
            let mut again = IndexFile::<OffsetEntry>::open(&sim, path).unwrap().unwrap();
            assert_eq!((again.len(), again.get(&sim, len).unwrap()), (len + 1, entry(99)));
        }
    }

    #[test]
    fn a_failed_store_is_tried_again() {
        let sim = SimStorage::new(1);
        let mut index = IndexFile::<OffsetEntry>::empty(PathBuf::from("/00.index"));
        index.push(entry(1));
        index.push(entry(2));
        sim.fail_nth(&[OpKind::Write], 1, FaultError::NoSpace);
        assert!(index.store(&sim).is_err());
        index.store(&sim).unwrap();
        let mut again = IndexFile::<OffsetEntry>::open(&sim, PathBuf::from("/00.index")).unwrap().unwrap();
        assert_eq!((again.len(), again.get(&sim, 0).unwrap()), (2, entry(1)));
    }

    #[test]
    fn an_old_life_is_replaced_and_a_torn_file_refused() {
        let sim = SimStorage::new(1);
        let path = PathBuf::from("/00.index");
        let file = sim.open(&path, OpenMode::Create).unwrap();
        file.write_all_at(&mut [IoSlice::new(&[7; 21])], 0).unwrap();
        assert!(IndexFile::<OffsetEntry>::open(&sim, path.clone()).unwrap().is_none());
        let mut index = IndexFile::<OffsetEntry>::empty(path.clone());
        index.store(&sim).unwrap();
        assert_eq!(IndexFile::<OffsetEntry>::open(&sim, path).unwrap().unwrap().len(), 0);
    }
}
