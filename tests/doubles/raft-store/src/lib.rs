//! A store in memory for tests and simulations. Its disk survives the node, and a test can simulate a power
//! failure at any step.
#![forbid(unsafe_code)]

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use thalweg_raft::{HardState, Identity, LogEntry, RaftStore, Snapshot, StoreError, Summary, WriteBatch};
use thalweg_types::ClusterId;

/// A step of a write at which a test can simulate a power failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritePoint {
    /// The node requested a write. Nothing is on disk.
    BeforeWrite,
    /// The write is on disk, but the node does not know that.
    AfterWrite,
    /// The node requested a compaction. No entry is removed.
    BeforeCompact,
    /// The entries are removed, but the node does not know that.
    AfterCompact,
}

type Hook = Box<dyn FnMut(WritePoint) -> bool + Send>;

#[derive(Clone, Default)]
struct Contents {
    incarnation: u64,
    hard_state: HardState,
    snapshot: Option<Snapshot>,
    log_start: (u64, u64),
    entries: BTreeMap<u64, LogEntry>,
}

#[derive(Default)]
struct Disk {
    identity: Option<Identity>,
    open: bool,
    contents: Contents,
    writes: u64,
    hook: Option<Hook>,
}

/// A disk that survives the nodes that use it. Clones share the same disk.
///
/// There is no cache: a batch is on disk completely or not at all. At each [`WritePoint`] a hook decides
/// whether the machine is still running.
#[derive(Clone, Default)]
pub struct MemDisk(Arc<Mutex<Disk>>);

impl MemDisk {
    /// Returns a function that opens the store on this disk.
    pub fn opener(&self) -> impl Fn(Identity) -> Result<Box<dyn RaftStore>, StoreError> + use<> {
        let disk = self.clone();
        move |identity| Ok(Box::new(MemStore::open(&disk, identity)?))
    }

    /// An empty disk.
    pub fn new() -> MemDisk {
        MemDisk::default()
    }

    /// Another disk with a copy of this disk's present content.
    pub fn copy(&self) -> MemDisk {
        let disk = self.0.lock();
        let (identity, contents) = (disk.identity.clone(), disk.contents.clone());
        MemDisk(Arc::new(Mutex::new(Disk { identity, contents, ..Disk::default() })))
    }

    /// The number of synced writes.
    pub fn writes(&self) -> u64 {
        self.0.lock().writes
    }

    /// Sets a hook that is called at each step of each write. If it returns `false`, the power fails at that
    /// step.
    pub fn set_hook(&self, hook: impl FnMut(WritePoint) -> bool + Send + 'static) {
        self.0.lock().hook = Some(Box::new(hook));
    }

    /// Removes the hook.
    pub fn clear_hook(&self) {
        self.0.lock().hook = None;
    }

    /// The present content of the disk, as a node would find it after a crash.
    pub fn summary(&self) -> Summary {
        self.0.lock().contents.summary()
    }

    /// The log entries on the disk.
    pub fn log(&self) -> Vec<LogEntry> {
        self.0.lock().contents.entries.values().cloned().collect()
    }

    fn at(&self, point: WritePoint) -> Result<(), StoreError> {
        // The hook may read the disk, so call it without the lock.
        let Some(mut hook) = self.0.lock().hook.take() else { return Ok(()) };
        let runs = hook(point);
        self.0.lock().hook.get_or_insert(hook);
        if runs { Ok(()) } else { Err(StoreError::SimulatedPowerFailure) }
    }
}

impl Contents {
    fn summary(&self) -> Summary {
        Summary {
            hard_state: self.hard_state,
            snapshot: self.snapshot.as_ref().map(|snapshot| snapshot.meta.clone()),
            log_start: self.log_start,
            last_index: self.entries.last_key_value().map_or(self.log_start.0, |(index, _)| *index),
        }
    }

    fn write(&mut self, batch: WriteBatch) {
        if let Some(snapshot) = batch.snapshot {
            if batch.reset_log {
                self.entries.clear();
                self.log_start = (snapshot.meta.index, snapshot.meta.term);
            }
            self.snapshot = Some(snapshot);
        }
        if let Some(first) = batch.entries.first() {
            self.entries.split_off(&first.index);
        }
        self.entries.extend(batch.entries.into_iter().map(|entry| (entry.index, entry)));
        if let Some(hard_state) = batch.hard_state {
            self.hard_state = hard_state;
        }
    }
}

/// A node's access to a [`MemDisk`]. Dropping it closes the disk.
pub struct MemStore {
    identity: Identity,
    disk: MemDisk,
    /// The staged parts of the next snapshot.
    staged: Vec<u8>,
}

impl MemStore {
    /// Opens the disk. Sets its identity if it is empty.
    pub fn open(disk: &MemDisk, identity: Identity) -> Result<MemStore, StoreError> {
        let mut inner = disk.0.lock();
        if inner.open {
            return Err(StoreError::InUse { path: PathBuf::from("memory") });
        }
        let identity = match &inner.identity {
            Some(found) => found.opened_as(&identity)?,
            None => identity,
        };
        inner.identity = Some(identity.clone());
        inner.open = true;
        drop(inner);
        Ok(MemStore { identity, disk: disk.clone(), staged: Vec::new() })
    }
}

impl Drop for MemStore {
    fn drop(&mut self) {
        self.disk.0.lock().open = false;
    }
}

impl RaftStore for MemStore {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn learn_cluster(&mut self, cluster_id: &ClusterId) -> Result<(), StoreError> {
        let expected = Identity { cluster_id: Some(cluster_id.clone()), ..self.identity.clone() };
        let learned = self.identity.opened_as(&expected)?;
        if learned != self.identity {
            self.disk.at(WritePoint::BeforeWrite)?;
            {
                let mut disk = self.disk.0.lock();
                disk.identity = Some(learned.clone());
                disk.writes += 1;
            }
            self.disk.at(WritePoint::AfterWrite)?;
            self.identity = learned;
        }
        Ok(())
    }

    fn begin_incarnation(&mut self) -> Result<u64, StoreError> {
        self.disk.at(WritePoint::BeforeWrite)?;
        let incarnation = {
            let mut disk = self.disk.0.lock();
            disk.contents.incarnation += 1;
            disk.writes += 1;
            disk.contents.incarnation
        };
        self.disk.at(WritePoint::AfterWrite)?;
        Ok(incarnation)
    }

    fn summary(&self) -> Result<Summary, StoreError> {
        Ok(self.disk.summary())
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError> {
        let disk = self.disk.0.lock();
        let mut found: Vec<LogEntry> = Vec::new();
        let mut bytes = 0u64;
        for index in low..high {
            let entry = disk.contents.entries.get(&index).ok_or_else(|| missing(index))?;
            bytes = bytes.saturating_add(entry.data.len() as u64);
            if bytes > max_bytes && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Ok(found)
    }

    fn term(&self, index: u64) -> Result<u64, StoreError> {
        self.disk.0.lock().contents.entries.get(&index).map(|entry| entry.term).ok_or_else(|| missing(index))
    }

    fn snapshot(&self) -> Result<Option<Snapshot>, StoreError> {
        Ok(self.disk.0.lock().contents.snapshot.clone())
    }

    fn stage(&mut self, part: &[u8]) -> Result<(), StoreError> {
        self.staged.extend_from_slice(part);
        Ok(())
    }

    fn write(&mut self, mut batch: WriteBatch) -> Result<(), StoreError> {
        self.disk.at(WritePoint::BeforeWrite)?;
        if let Some(snapshot) = &mut batch.snapshot {
            let mut data = std::mem::take(&mut self.staged);
            if !batch.reset_log && !data.is_empty() {
                data.extend_from_slice(&snapshot.data);
                snapshot.data = data.into();
            }
        }
        {
            let mut disk = self.disk.0.lock();
            disk.contents.write(batch);
            disk.writes += 1;
        }
        self.disk.at(WritePoint::AfterWrite)
    }

    fn compact(&mut self, index: u64) -> Result<(), StoreError> {
        let term = {
            let disk = self.disk.0.lock();
            if index <= disk.contents.log_start.0 {
                return Ok(());
            }
            disk.contents.entries.get(&index).map(|entry| entry.term).ok_or_else(|| missing(index))?
        };
        self.disk.at(WritePoint::BeforeCompact)?;
        {
            let mut disk = self.disk.0.lock();
            disk.contents.entries = disk.contents.entries.split_off(&(index + 1));
            disk.contents.log_start = (index, term);
        }
        self.disk.at(WritePoint::AfterCompact)
    }
}

fn missing(index: u64) -> StoreError {
    StoreError::Damaged { what: format!("log entry {index} is missing") }
}
