//! The files that keep the message ids of deleted records (design/writes.md).
//!
//! `OFFSET.ids` is named by the offset of its first id, and holds one record batch. Each record has an id as
//! its key, the id's offset as its value (8 bytes, big-endian), and the time of the append as its timestamp.
//! The id's fingerprint is a header, as in the deleted record.

use crate::error::StorageError;
use crate::segment::Location;
use crate::state_file::{self, StateFileError, StateFileErrorKind};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use thalweg_types::batch::{BatchBuilder, BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::message_id::{IdFingerprint, stored_fingerprint_header};
use thalweg_types::{Offset, Timestamp};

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
    /// The fingerprint of the record, if its producer has sent one.
    pub fingerprint: Option<IdFingerprint>,
}

impl StoredId {
    /// Encodes ids for a file or for another replica.
    pub fn encode_all(ids: &[StoredId]) -> Bytes {
        if ids.is_empty() {
            return Bytes::new();
        }
        let mut batch = BatchBuilder::new(Compression::None, 0);
        for StoredId { id, offset, stored, fingerprint } in ids {
            let fingerprint = fingerprint.as_ref().map(ToString::to_string);
            let header = fingerprint.as_deref().map(stored_fingerprint_header);
            batch.append(*stored, Some(id), Some(&offset.get().to_be_bytes()), header.as_slice());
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
                let fingerprint = IdFingerprint::stored(record.headers.iter());
                ids.push(StoredId { id: record.key?.into(), offset, stored: record.timestamp, fingerprint });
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
    /// After a failed write: the offset from which on `unsaved` counts instead of the files.
    unsaved_from: Option<Offset>,
    unsaved: Vec<StoredId>,
}

impl IdFiles {
    pub fn new(location: Location, starts: BTreeSet<Offset>) -> IdFiles {
        IdFiles { location, starts, unsaved_from: None, unsaved: Vec::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.starts.is_empty() && self.unsaved.is_empty()
    }

    /// Whether there is an id below `offset`.
    pub fn has_ids_below(&self, offset: Offset) -> bool {
        let first_unsaved = self.unsaved.first().map(|id| &id.offset);
        self.starts.first().into_iter().chain(first_unsaved).any(|first| *first < offset)
    }

    /// Whether the last change is only in memory.
    pub fn has_unsaved(&self) -> bool {
        self.unsaved_from.is_some()
    }

    /// At most one file's worth of ids around `offset`, and the offset from which on they are incomplete.
    pub fn read_at(&self, offset: Offset) -> Result<(Vec<StoredId>, Option<Offset>), StorageError> {
        if self.unsaved_from.is_some_and(|from| from <= offset) {
            let rest = &self.unsaved[self.unsaved.partition_point(|id| id.offset < offset)..];
            let ids = rest.iter().take(IDS_PER_FILE).cloned().collect();
            return Ok((ids, rest.get(IDS_PER_FILE).map(|id| id.offset)));
        }
        let next_file = self.starts.range(offset.advance(1)..).next().copied();
        Ok((self.read_file_at(offset)?, next_file.into_iter().chain(self.unsaved_from).min()))
    }

    /// The ids of the file that covers `offset`.
    fn read_file_at(&self, offset: Offset) -> Result<Vec<StoredId>, StorageError> {
        match self.starts.range(..=offset).next_back() {
            Some(start) => self.read(*start),
            None => Ok(Vec::new()),
        }
    }

    /// All ids, sorted by offset.
    pub fn read_all(&self) -> Result<Vec<StoredId>, StorageError> {
        let mut all = Vec::new();
        for start in &self.starts {
            all.extend(self.read(*start)?);
        }
        all.retain(|id| self.unsaved_from.is_none_or(|from| id.offset < from));
        all.extend_from_slice(&self.unsaved);
        Ok(all)
    }

    /// Replaces all ids from the offset `from` on. The change is stable when this returns. After an error, it
    /// stays in memory until this method or [`IdFiles::save`] has written it.
    pub fn replace_from(&mut self, from: Offset, new: Vec<StoredId>) -> Result<(), StorageError> {
        self.unsaved_from = Some(self.unsaved_from.unwrap_or(from).min(from));
        self.unsaved.retain(|id| id.offset < from);
        self.unsaved.extend(new);
        self.save()
    }

    /// Writes the change that is only in memory, if there is one.
    pub fn save(&mut self) -> Result<(), StorageError> {
        let Some(from) = self.unsaved_from else { return Ok(()) };
        while let Some(&start) = self.starts.range(from..).next_back() {
            self.remove_stably(start)?;
        }
        // The last file is filled up, so that frequent small deletions do not leave many files.
        let mut ids = self.read_file_at(from)?;
        let kept = ids.partition_point(|id| id.offset < from);
        let outdated_file = (kept < ids.len()).then(|| ids[0].offset);
        self.unsaved_from = None;
        if outdated_file.is_none() && self.unsaved.is_empty() {
            return Ok(());
        }
        ids.truncate(kept);
        ids.extend(std::mem::take(&mut self.unsaved));
        for first in (0..ids.len()).step_by(IDS_PER_FILE) {
            let Err(error) = self.write(&ids[first..ids.len().min(first + IDS_PER_FILE)]) else { continue };
            match outdated_file {
                Some(start) if first == 0 => {
                    self.keep_unsaved(ids);
                    // Its replaced ids would make new records count as repeats.
                    self.remove_stably(start)?;
                }
                _ => self.keep_unsaved(ids.split_off(first.max(kept))),
            }
            return Err(error);
        }
        Ok(())
    }

    fn keep_unsaved(&mut self, ids: Vec<StoredId>) {
        self.unsaved_from = ids.first().map(|id| id.offset);
        self.unsaved = ids;
    }

    /// Writes one file.
    fn write(&mut self, ids: &[StoredId]) -> Result<(), StorageError> {
        let start = ids[0].offset;
        state_file::replace(&*self.location.storage, &self.path(start), &StoredId::encode_all(ids))?;
        self.starts.insert(start);
        Ok(())
    }

    /// Removes the oldest files while all their ids are expired, and the expired ids that are in memory.
    pub fn remove_expired(&mut self, is_expired: impl Fn(Timestamp) -> bool) -> Result<(), StorageError> {
        self.unsaved.retain(|id| !is_expired(id.stored));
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
