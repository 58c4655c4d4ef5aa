//! The files that keep the message ids of deleted records (ADR 59).
//!
//! `OFFSET.ids` is named by the offset of its first id, and holds one record batch. Each record has an id as
//! its key, the id's offset as its value (8 bytes, big-endian), and the time of the append as its timestamp.

use crate::error::StorageError;
use crate::segment::Location;
use crate::state_file::{self, StateFileError, StateFileErrorKind};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use thalweg_core::batch::{BatchBuilder, BatchIter, ProducerStamp};
use thalweg_core::compression::Compression;
use thalweg_core::{Offset, Timestamp};

pub(crate) const EXTENSION: &str = "ids";
/// The most ids in one file, which then has little more than 1 MiB.
pub(crate) const IDS_PER_FILE: usize = 4096;
/// The error number of a failed read from the device.
const EIO: i32 = 5;

/// The message id of a committed record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredId {
    /// The id.
    pub id: Box<[u8]>,
    /// The record's offset.
    pub offset: Offset,
    /// The time from which its window counts.
    pub stored: Timestamp,
}

impl StoredId {
    /// Encodes ids for a file or for another replica.
    pub fn encode_all(ids: &[StoredId]) -> Bytes {
        if ids.is_empty() {
            return Bytes::new();
        }
        let mut batch = BatchBuilder::new(Compression::None, 0);
        for StoredId { id, offset, stored } in ids {
            batch.append(*stored, Some(id), Some(&offset.get().to_be_bytes()), &[]);
        }
        batch.finish(ProducerStamp::NONE)
    }

    /// Decodes the result of [`StoredId::encode_all`]. `None` if it is damaged.
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<StoredId>> {
        let mut ids = Vec::new();
        let mut scratch = Vec::new();
        for batch in BatchIter::new(bytes) {
            let batch = batch.ok()?;
            batch.verify().ok()?;
            for record in batch.records(&mut scratch, batch.bytes.len()).ok()? {
                let record = record.ok()?;
                let offset = Offset(i64::from_be_bytes(record.value?.try_into().ok()?));
                ids.push(StoredId { id: record.key?.into(), offset, stored: record.timestamp });
            }
        }
        Some(ids)
    }
}

/// The files of one log.
#[derive(Debug)]
pub(crate) struct IdFiles {
    location: Location,
    /// The offsets in their names.
    starts: BTreeSet<Offset>,
}

impl IdFiles {
    pub fn new(location: Location, starts: BTreeSet<Offset>) -> IdFiles {
        IdFiles { location, starts }
    }

    pub fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// The ids of the file that covers `offset`, and the start of the next file.
    pub fn read_at(&self, offset: Offset) -> Result<(Vec<StoredId>, Option<Offset>), StorageError> {
        let ids = match self.starts.range(..=offset).next_back() {
            Some(start) => self.read(*start)?,
            None => Vec::new(),
        };
        Ok((ids, self.starts.range(offset.advance(1)..).next().copied()))
    }

    /// The ids of all files, sorted by offset.
    pub fn read_all(&self) -> Result<Vec<StoredId>, StorageError> {
        let mut all = Vec::new();
        for start in &self.starts {
            all.extend(self.read(*start)?);
        }
        Ok(all)
    }

    /// Replaces all ids from the offset `from` on. The change is stable when this returns.
    pub fn replace_from(&mut self, from: Offset, new: Vec<StoredId>) -> Result<(), StorageError> {
        while let Some(&start) = self.starts.range(from..).next_back() {
            self.remove_stably(start)?;
        }
        // The last file is filled up, so that frequent small deletions do not leave many files.
        let (mut ids, _) = self.read_at(from)?;
        let kept = ids.partition_point(|id| id.offset < from);
        let outdated_file = (kept < ids.len()).then(|| ids[0].offset);
        if outdated_file.is_none() && new.is_empty() {
            return Ok(());
        }
        ids.truncate(kept);
        ids.extend(new);
        let written = self.write(&ids);
        // Its replaced ids would make new records count as repeats.
        if let Some(start) = outdated_file
            && written.is_err()
        {
            self.remove_stably(start)?;
        }
        written
    }

    fn write(&mut self, ids: &[StoredId]) -> Result<(), StorageError> {
        for ids in ids.chunks(IDS_PER_FILE) {
            let start = ids[0].offset;
            state_file::replace(&*self.location.storage, &self.path(start), &StoredId::encode_all(ids))?;
            self.starts.insert(start);
        }
        Ok(())
    }

    /// Removes the oldest files while all their ids are expired.
    pub fn remove_expired(&mut self, is_expired: impl Fn(Timestamp) -> bool) -> Result<(), StorageError> {
        while let Some(&start) = self.starts.first()
            && self.read(start)?.iter().all(|id| is_expired(id.stored))
        {
            self.remove(start)?;
        }
        Ok(())
    }

    /// A damaged file counts as empty. Otherwise it would stop all writes with ids.
    fn read(&self, start: Offset) -> Result<Vec<StoredId>, StorageError> {
        let path = self.path(start);
        let bytes = match state_file::read(&*self.location.storage, &path) {
            Err(err) if is_unreadable(&err) => Vec::new(),
            read => read?.unwrap_or_default(),
        };
        match StoredId::decode_all(&bytes) {
            Some(ids) if ids.first().is_some_and(|first| first.offset == start) => Ok(ids),
            _ => {
                let file = path.display();
                tracing::error!(%file, "saved message ids are damaged or lost; their repeats can be stored");
                Ok(Vec::new())
            }
        }
    }

    fn remove_stably(&mut self, start: Offset) -> Result<(), StorageError> {
        self.remove(start)?;
        let dir = &self.location.dir;
        self.location.storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))
    }

    fn remove(&mut self, start: Offset) -> Result<(), StorageError> {
        let path = self.path(start);
        if let Err(err) = self.location.storage.remove_file(&path)
            && err.kind() != ErrorKind::NotFound
        {
            return Err(StorageError::io("remove", &path, err));
        }
        self.starts.remove(&start);
        Ok(())
    }

    fn path(&self, start: Offset) -> PathBuf {
        self.location.dir.join(format!("{:020}.{EXTENSION}", start.get()))
    }
}

/// Whether the file itself is the cause of an error, so that a retry would not help.
fn is_unreadable(err: &StateFileError) -> bool {
    match &err.kind {
        StateFileErrorKind::Io(err) => err.raw_os_error() == Some(EIO),
        _ => true,
    }
}
