//! The store on disk, with sled 0.34.
//!
//! Some properties of sled determine this design:
//! - sled's recovery and its reuse of segments assume that each finished write is durable. On Linux sled does
//!   not ensure that, so the store does: see the module `synchronous`.
//! - A batch is atomic only within one tree, so the store uses a single tree.
//! - sled stores a large value or a large tree node in a separate file, and nobody syncs that file. A node
//!   has about 16 values, so values are split into parts of [`CHUNK_BYTES`].
//!
//! The keys are `M*` for single records, `E` + index for entries, `X` + index + part for the further parts of
//! a long entry, and `S` + generation + part for the data of a snapshot. The data of a snapshot is written
//! first, with a new generation number. Then one batch sets this generation as the current one, together with
//! all related changes.

mod files;
mod keys;
#[cfg(test)]
mod power_cut_tests;
#[cfg(target_os = "linux")]
mod synchronous;

use super::record::Reader;
use super::{
    EntryKind, HardState, Identity, LogEntry, RaftStore, Snapshot, SnapshotMeta, Summary, WriteBatch,
};
use crate::error::StoreError;
use bytes::Bytes;
use files::Files;
use keys::Key;
use sled::{Batch, Db, Tree};
use std::path::Path;
use thalweg_types::{ClusterId, NodeId};

/// The format of the stored records. A store with another format is rejected.
pub const FORMAT: u32 = 1;
/// The size of sled's page cache in bytes.
const CACHE_BYTES: u64 = 8 << 20;
/// The largest stored value in bytes. A tree node with 16 or a few more such values is still stored in the
/// main file (limit 128 KiB).
const CHUNK_BYTES: usize = 4 << 10;
/// Parts of a snapshot that are written in one batch: 1 MiB. Each batch needs one sync.
const STAGED_PARTS: usize = 256;
/// Keys that are removed in one batch. Each batch needs a sync, which blocks the Raft node.
const REMOVED_KEYS: usize = 16 << 10;
/// The largest length of an entry or snapshot that is accepted when it is read.
const MAX_VALUE_BYTES: u64 = 1 << 30;

/// A [`RaftStore`] in its own folder.
pub struct SledStore {
    identity: Identity,
    // Fields are dropped in this order. The lock file must be released last, after sled has closed its files.
    tree: Tree,
    _db: Db,
    _files: Files,
    state: State,
    staged: Staged,
}

/// The parts of the next snapshot that are written already.
#[derive(Debug, Clone, Copy, Default)]
struct Staged {
    parts: u32,
    bytes: usize,
}

/// Frequently used values, so that they need not be read from the disk.
#[derive(Debug, Clone, Default)]
struct State {
    summary: Summary,
    generation: u64,
}

/// The record that identifies the current snapshot.
struct SnapshotPointer {
    meta: SnapshotMeta,
    generation: u64,
    bytes: u64,
}

impl SledStore {
    /// Opens the store in `folder`. Creates it if the folder is empty or missing.
    pub fn open(folder: &Path, identity: Identity) -> Result<SledStore, StoreError> {
        let (files, db) = Files::open(folder, CACHE_BYTES)?;
        let tree: Tree = (*db).clone();
        let mut store = SledStore {
            identity,
            tree,
            _db: db,
            _files: files,
            state: State::default(),
            staged: Staged::default(),
        };
        store.check_identity()?;
        store.state = store.load()?;
        store.remove_leftovers()?;
        Ok(store)
    }

    fn check_identity(&mut self) -> Result<(), StoreError> {
        let Some(bytes) = self.get(Key::Identity)? else {
            if !self.tree.is_empty() {
                return Err(damaged("the identity record is missing"));
            }
            return self.put_identity(&self.identity);
        };
        let mut reader = Reader::new("identity record", &bytes);
        let found = reader.u32()?;
        if found != FORMAT {
            return Err(StoreError::Format { found, supported: FORMAT });
        }
        let node_id = NodeId(reader.u64()?);
        let cluster_id = String::from_utf8_lossy(reader.rest());
        let cluster_id = Some(ClusterId(cluster_id.into())).filter(|id| !id.0.is_empty());
        let found = Identity { cluster_id, node_id };
        let identity = found.opened_as(&self.identity)?;
        if identity != found {
            self.put_identity(&identity)?;
        }
        self.identity = identity;
        Ok(())
    }

    /// Writes the identity record. An empty cluster id means that the cluster is not known.
    fn put_identity(&self, identity: &Identity) -> Result<(), StoreError> {
        let mut record = FORMAT.to_be_bytes().to_vec();
        record.extend_from_slice(&identity.node_id.get().to_be_bytes());
        record.extend_from_slice(identity.cluster_id.as_ref().map_or(&[], |id| id.0.as_bytes()));
        let mut batch = Batch::default();
        batch.insert(Key::Identity.encode(), record);
        self.apply(batch)
    }

    fn load(&self) -> Result<State, StoreError> {
        let hard_state = match self.get(Key::HardState)? {
            Some(bytes) => HardState::decode(&bytes)?,
            None => HardState::default(),
        };
        let log_start = match self.get(Key::LogStart)? {
            Some(bytes) => decode_log_start(&bytes)?,
            None => (0, 0),
        };
        let pointer = self.pointer()?;
        let last_index = match self.tree.scan_prefix(Key::ENTRIES).next_back() {
            Some(last) => Key::entry_index(&last.map_err(failed("reading"))?.0)?.max(log_start.0),
            None => log_start.0,
        };
        let generation = pointer.as_ref().map_or(0, |pointer| pointer.generation);
        let snapshot = pointer.map(|pointer| pointer.meta);
        Ok(State { summary: Summary { hard_state, snapshot, log_start, last_index }, generation })
    }

    /// Removes unused snapshots and entries before the log start, which a crash may leave.
    fn remove_leftovers(&mut self) -> Result<(), StoreError> {
        self.remove_other_snapshots()?;
        self.remove_entries_through(self.state.summary.log_start.0)
    }

    fn remove_other_snapshots(&self) -> Result<(), StoreError> {
        let current = self.state.generation;
        self.remove_range(Key::snapshot_parts(0), Key::snapshot_parts(current))?;
        self.remove_range(Key::snapshot_parts(current + 1), Key::snapshot_parts(u64::MAX))
    }

    fn remove_entries_through(&self, index: u64) -> Result<(), StoreError> {
        self.remove_range(Key::Entry(0).encode(), Key::Entry(index + 1).encode())?;
        self.remove_range(Key::entry_parts(0), Key::entry_parts(index + 1))
    }

    /// Removes the keys from `from` up to but not including `to`, in several batches. The next start removes
    /// what a crash leaves.
    fn remove_range(&self, from: Vec<u8>, to: Vec<u8>) -> Result<(), StoreError> {
        if from >= to {
            return Ok(());
        }
        loop {
            let mut batch = Batch::default();
            let mut count = 0;
            for key in self.tree.range(from.clone()..to.clone()).keys().take(REMOVED_KEYS) {
                batch.remove(key.map_err(failed("reading"))?);
                count += 1;
            }
            if count == 0 {
                return Ok(());
            }
            self.apply(batch)?;
        }
    }

    fn get(&self, key: Key) -> Result<Option<sled::IVec>, StoreError> {
        self.tree.get(key.encode()).map_err(failed("reading"))
    }

    fn pointer(&self) -> Result<Option<SnapshotPointer>, StoreError> {
        let Some(bytes) = self.get(Key::Snapshot)? else { return Ok(None) };
        let mut reader = Reader::new("snapshot record", &bytes);
        let (generation, bytes) = (reader.u64()?, reader.u64()?);
        let meta = SnapshotMeta::decode(&mut reader)?;
        reader.end()?;
        Ok(Some(SnapshotPointer { meta, generation, bytes }))
    }

    /// Applies a batch atomically. Returns when the batch would survive a power failure.
    fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.tree.apply_batch(batch).map_err(failed("writing"))?;
        self.tree.flush().map_err(failed("flushing"))?;
        #[cfg(test)]
        power_cut_tests::after_batch();
        Ok(())
    }

    fn entry(&self, index: u64) -> Result<LogEntry, StoreError> {
        let head =
            self.get(Key::Entry(index))?.ok_or_else(|| damaged(format!("log entry {index} is missing")))?;
        let (term, kind, bytes, first) = decode_entry_head(&head)?;
        let data = if first.len() == bytes {
            Bytes::copy_from_slice(first)
        } else {
            let mut data = Vec::with_capacity(bytes);
            data.extend_from_slice(first);
            self.read_parts(&Key::entry_parts(index), bytes, &mut data)?;
            data.into()
        };
        Ok(LogEntry { index, term, kind, data })
    }

    /// Appends the values with the prefix `prefix` to `data`. `data` must then have exactly `bytes` bytes.
    fn read_parts(&self, prefix: &[u8], bytes: usize, data: &mut Vec<u8>) -> Result<(), StoreError> {
        for part in self.tree.scan_prefix(prefix).values() {
            let part = part.map_err(failed("reading"))?;
            if data.len() + part.len() > bytes {
                return Err(damaged("a long value has too many parts"));
            }
            data.extend_from_slice(&part);
        }
        if data.len() == bytes { Ok(()) } else { Err(damaged("a long value has lost a part")) }
    }

    fn put_entry(batch: &mut Batch, entry: &LogEntry) {
        let first = entry.data.len().min(CHUNK_BYTES);
        let mut head = Vec::with_capacity(ENTRY_HEAD_BYTES + first);
        head.extend_from_slice(&entry.term.to_be_bytes());
        head.push(entry.kind as u8);
        head.extend_from_slice(&(entry.data.len() as u64).to_be_bytes());
        head.extend_from_slice(&entry.data[..first]);
        batch.insert(Key::Entry(entry.index).encode(), head);
        for (part, bytes) in entry.data[first..].chunks(CHUNK_BYTES).enumerate() {
            batch.insert(Key::EntryPart(entry.index, part as u32).encode(), bytes);
        }
    }

    /// Adds the removal of all log entries from `index` on to the batch.
    fn cut_log(&self, batch: &mut Batch, index: u64) -> Result<(), StoreError> {
        if index > self.state.summary.last_index {
            return Ok(());
        }
        for prefix in [Key::ENTRIES, Key::PARTS] {
            let mut from = prefix.to_vec();
            from.extend_from_slice(&index.to_be_bytes());
            for key in self.tree.range(from..).keys() {
                let key = key.map_err(failed("reading"))?;
                if !key.starts_with(prefix) {
                    break;
                }
                batch.remove(key);
            }
        }
        Ok(())
    }

    /// The generation of the next snapshot. It is not in use yet.
    fn next_generation(&self) -> u64 {
        self.state.generation + 1
    }
}

impl RaftStore for SledStore {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn learn_cluster(&mut self, cluster_id: &ClusterId) -> Result<(), StoreError> {
        let expected = Identity { cluster_id: Some(cluster_id.clone()), ..self.identity.clone() };
        let learned = self.identity.opened_as(&expected)?;
        if learned != self.identity {
            self.put_identity(&learned)?;
            self.identity = learned;
        }
        Ok(())
    }

    fn begin_incarnation(&mut self) -> Result<u64, StoreError> {
        let last = match self.get(Key::Incarnation)? {
            Some(bytes) => {
                let mut reader = Reader::new("incarnation record", &bytes);
                reader.u64()?
            }
            None => 0,
        };
        let next = last + 1;
        let mut batch = Batch::default();
        batch.insert(Key::Incarnation.encode(), next.to_be_bytes().to_vec());
        self.apply(batch)?;
        Ok(next)
    }

    fn summary(&self) -> Result<Summary, StoreError> {
        Ok(self.state.summary.clone())
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError> {
        let mut found = Vec::new();
        let mut bytes = 0u64;
        for index in low..high {
            let entry = self.entry(index)?;
            bytes = bytes.saturating_add(entry.data.len() as u64);
            if bytes > max_bytes && !found.is_empty() {
                break;
            }
            found.push(entry);
        }
        Ok(found)
    }

    fn term(&self, index: u64) -> Result<u64, StoreError> {
        let head =
            self.get(Key::Entry(index))?.ok_or_else(|| damaged(format!("log entry {index} is missing")))?;
        Ok(decode_entry_head(&head)?.0)
    }

    fn snapshot(&self) -> Result<Option<Snapshot>, StoreError> {
        let Some(pointer) = self.pointer()? else { return Ok(None) };
        let bytes = checked_length(pointer.bytes)?;
        let mut data = Vec::with_capacity(bytes);
        self.read_parts(&Key::snapshot_parts(pointer.generation), bytes, &mut data)?;
        Ok(Some(Snapshot { meta: pointer.meta, data: data.into() }))
    }

    fn stage(&mut self, data: &[u8]) -> Result<(), StoreError> {
        for parts in data.chunks(CHUNK_BYTES * STAGED_PARTS) {
            let mut batch = Batch::default();
            for bytes in parts.chunks(CHUNK_BYTES) {
                let key = Key::SnapshotPart(self.next_generation(), self.staged.parts);
                batch.insert(key.encode(), bytes);
                self.staged.parts += 1;
                self.staged.bytes += bytes.len();
            }
            self.apply(batch)?;
        }
        Ok(())
    }

    fn write(&mut self, write: WriteBatch) -> Result<(), StoreError> {
        let mut next = self.state.clone();
        let mut batch = Batch::default();
        if let Some(snapshot) = &write.snapshot {
            next.generation = self.next_generation();
            if write.reset_log && self.staged.parts > 0 {
                self.remove_other_snapshots()?;
                self.staged = Staged::default();
            }
            self.stage(&snapshot.data)?;
            let bytes = std::mem::take(&mut self.staged).bytes;
            let mut pointer = next.generation.to_be_bytes().to_vec();
            pointer.extend_from_slice(&(bytes as u64).to_be_bytes());
            snapshot.meta.encode(&mut pointer);
            batch.insert(Key::Snapshot.encode(), pointer);
            if write.reset_log {
                next.summary.log_start = (snapshot.meta.index, snapshot.meta.term);
                next.summary.last_index = snapshot.meta.index;
                batch.insert(Key::LogStart.encode(), encode_log_start(next.summary.log_start));
                // Entries up to the snapshot are removed later. Entries after it must be removed in this
                // batch.
                self.cut_log(&mut batch, snapshot.meta.index + 1)?;
            }
            next.summary.snapshot = Some(snapshot.meta.clone());
        }
        if let (Some(first), Some(last)) = (write.entries.first(), write.entries.last()) {
            self.cut_log(&mut batch, first.index)?;
            write.entries.iter().for_each(|entry| Self::put_entry(&mut batch, entry));
            next.summary.last_index = last.index;
        }
        if let Some(hard_state) = write.hard_state {
            batch.insert(Key::HardState.encode(), hard_state.encode());
            next.summary.hard_state = hard_state;
        }
        self.apply(batch)?;
        self.state = next;
        if write.snapshot.is_some() {
            self.remove_other_snapshots()?;
            if write.reset_log {
                self.remove_entries_through(self.state.summary.log_start.0)?;
            }
        }
        Ok(())
    }

    fn compact(&mut self, index: u64) -> Result<(), StoreError> {
        if index <= self.state.summary.log_start.0 {
            return Ok(());
        }
        let log_start = (index, self.term(index)?);
        let mut batch = Batch::default();
        batch.insert(Key::LogStart.encode(), encode_log_start(log_start));
        self.apply(batch)?;
        self.state.summary.log_start = log_start;
        self.remove_entries_through(index)
    }
}

const ENTRY_HEAD_BYTES: usize = 8 + 1 + 8;

fn decode_entry_head(bytes: &[u8]) -> Result<(u64, EntryKind, usize, &[u8]), StoreError> {
    let mut reader = Reader::new("log entry", bytes);
    let term = reader.u64()?;
    let kind = EntryKind::decode(reader.u8()?)?;
    let length = checked_length(reader.u64()?)?;
    let first = reader.rest();
    if first.len() != length.min(CHUNK_BYTES) {
        return Err(damaged("a log entry's length is wrong"));
    }
    Ok((term, kind, length, first))
}

fn encode_log_start((index, term): (u64, u64)) -> Vec<u8> {
    [index.to_be_bytes(), term.to_be_bytes()].concat()
}

fn decode_log_start(bytes: &[u8]) -> Result<(u64, u64), StoreError> {
    let mut reader = Reader::new("log start record", bytes);
    let start = (reader.u64()?, reader.u64()?);
    reader.end()?;
    Ok(start)
}

fn checked_length(bytes: u64) -> Result<usize, StoreError> {
    if bytes > MAX_VALUE_BYTES {
        return Err(damaged("a stored length is too large"));
    }
    usize::try_from(bytes).map_err(|_| damaged("a stored length is too large"))
}

fn damaged(what: impl Into<String>) -> StoreError {
    StoreError::Damaged { what: what.into() }
}

fn failed(action: &'static str) -> impl Fn(sled::Error) -> StoreError {
    move |error| match error {
        sled::Error::Io(source) => StoreError::Io { action, source },
        other => StoreError::Damaged { what: other.to_string() },
    }
}
