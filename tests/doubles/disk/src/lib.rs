//! [`Storage`] in memory, for tests and the simulation. It knows which data is synced, can simulate a power
//! failure at any call, and can fail calls as planned.
//!
//! After a power failure all synced data is there. The seed decides what is left of the unsynced changes. An
//! unsynced write can survive completely, not at all, up to a sector, or in random 512-byte sectors. An
//! unsynced creation, rename or removal survives or not. POSIX allows all this, although ext4 loses less. So
//! code that passes these tests does not depend on a special file system.
#![forbid(unsafe_code)]

mod crash;
mod damage;
mod fault;
mod file;
mod rng;
mod state;
#[cfg(test)]
mod suite;
#[cfg(test)]
mod tests;

pub use damage::DiskCopy;
pub use fault::{FaultError, OpKind, PowerCut, is_power_cut};

use file::{Shared, SimFile, SimLock};
use parking_lot::{Mutex, MutexGuard};
use state::{Dir, File, FileChange, Inode, InodeId, NameChange, ROOT, State};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};
use thalweg_files::{DirEntry, DirLock, LogFile, OpenMode, Storage, SyncBatch};
use thalweg_types::Timestamp;

/// The result of [`Storage::available_bytes`] without a capacity limit: 1 TiB.
const UNLIMITED_BYTES: u64 = 1 << 40;

/// A disk in memory. Clones share the same disk, so that a test can keep one while the log uses another.
#[derive(Clone)]
pub struct SimStorage {
    shared: Shared,
}

impl fmt::Debug for SimStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimStorage")
    }
}

impl SimStorage {
    /// An empty disk without limits or faults. The seed decides what survives a power failure.
    pub fn new(seed: u64) -> Self {
        SimStorage { shared: Arc::new(Mutex::new(State::new(seed))) }
    }

    /// Simulates a power failure and a restart of the machine. All synced data is there, and the seed decides
    /// about the rest. Existing handles and locks no longer work. Planned faults stay, but a planned power
    /// failure is cancelled.
    pub fn power_cut(&self) {
        self.shared.lock().power_cut(false);
    }

    /// Like [`SimStorage::power_cut`], but no unsynced data survives.
    pub fn power_cut_strict(&self) {
        self.shared.lock().power_cut(true);
    }

    /// Restarts the machine after a planned power failure ([`SimStorage::cut_after_ops`]). Same as
    /// [`SimStorage::power_cut`].
    pub fn restart(&self) {
        self.power_cut();
    }

    /// The number of calls so far that changed something: created, wrote, cut, reserved, synced, renamed or
    /// removed.
    pub fn op_count(&self) -> u64 {
        self.shared.lock().plan.changes()
    }

    /// Plans a power failure after `n` more changing calls. All later calls fail with [`PowerCut`] until
    /// [`SimStorage::restart`] or [`SimStorage::power_cut`].
    pub fn cut_after_ops(&self, n: u64) {
        self.shared.lock().plan.cut_after(n);
    }

    /// Whether a planned power failure has happened and the machine was not restarted yet.
    pub fn is_off(&self) -> bool {
        self.shared.lock().plan.is_off()
    }

    /// Makes the `n`-th of the next calls of these kinds fail once, counted from 1. A failed write may have
    /// written any first part. A failed `sync_data` loses the unsynced bytes permanently, as on Linux.
    pub fn fail_nth(&self, ops: &[OpKind], n: u64, error: FaultError) {
        self.fail_nth_on("", ops, n, error);
    }

    /// Like [`SimStorage::fail_nth`], but counts only calls with a path that contains `path_part`.
    pub fn fail_nth_on(&self, path_part: &str, ops: &[OpKind], n: u64, error: FaultError) {
        self.shared.lock().plan.add(ops, path_part, n, error);
    }

    /// Makes the next `sync_data` fail with `EIO`.
    pub fn fail_next_sync(&self) {
        self.fail_nth(&[OpKind::SyncData], 1, FaultError::Io);
    }

    /// Cancels all planned faults.
    pub fn clear_faults(&self) {
        self.shared.lock().plan.clear();
    }

    /// Limits the disk space for written and reserved bytes together. Writes above the limit are incomplete
    /// and fail with `StorageFull`. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.shared.lock().capacity = bytes;
    }

    /// Gives the disk a size, from which it reports its free space. Only a [capacity](Self::set_capacity) refuses
    /// writes. Without a size, [`Storage::capacity_bytes`] is unsupported.
    pub fn set_size(&self, bytes: u64) {
        self.shared.lock().size = Some(bytes);
    }

    /// Sets the clock for the modification times of files. Before the first call files have no modification
    /// time.
    pub fn set_time(&self, now: Timestamp) {
        self.shared.lock().time = Some(now);
    }

    /// Used bytes, including reserved ones.
    pub fn used_bytes(&self) -> u64 {
        self.shared.lock().used()
    }

    fn begin(&self, op: OpKind, path: &Path, changes: bool) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.shared.lock();
        state.plan.before(op, path, changes)?;
        Ok(state)
    }

    fn handle(&self, state: &mut State, id: InodeId, path: &Path, writable: bool) -> io::Result<SimFile> {
        state.file_mut(id)?.handles += 1;
        let shared = Arc::clone(&self.shared);
        let (generation, path) = (state.generation, path.to_owned());
        Ok(SimFile { shared, inode: id, generation, writable, direct: false, path })
    }
}

fn create_file(state: &mut State, path: &Path) -> io::Result<InodeId> {
    let (dir, name) = state.lookup_parent(path)?;
    let id = state.insert(Inode::File(File::default()));
    state.change_names(NameChange { remove: None, add: Some((dir, name, id)) });
    Ok(id)
}

impl Storage for SimStorage {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.shared.lock().plan.alive()?;
        let mut path = PathBuf::new();
        let mut parent = ROOT;
        for name in state::names(dir)? {
            path.push(&name);
            let existing = self.shared.lock().dir(parent)?.written.get(&name).copied();
            parent = match existing {
                Some(id) if self.shared.lock().is_dir(id) => id,
                Some(_) => return Err(io::ErrorKind::NotADirectory.into()),
                None => {
                    let mut state = self.begin(OpKind::CreateDir, &path, true)?;
                    let id = state.insert(Inode::Dir(Dir::default()));
                    state.change_names(NameChange { remove: None, add: Some((parent, name, id)) });
                    state.sync_names(parent);
                    id
                }
            };
        }
        Ok(())
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.begin(OpKind::CreateDir, dir, true)?;
        let (parent, name) = state.lookup_parent(dir)?;
        if state.dir(parent)?.written.contains_key(&name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let id = state.insert(Inode::Dir(Dir::default()));
        state.change_names(NameChange { remove: None, add: Some((parent, name, id)) });
        Ok(())
    }

    fn begin_batch(&self, dir: &Path) -> io::Result<Option<Box<dyn SyncBatch>>> {
        let state = self.begin(OpKind::List, dir, false)?;
        state.dir(state.lookup(dir)?)?;
        let (disk, generation) = (self.clone(), state.generation);
        Ok(Some(Box::new(SimBatch { disk, dir: dir.to_owned(), generation })))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let state = self.begin(OpKind::List, dir, false)?;
        let entries = &state.dir(state.lookup(dir)?)?.written;
        let entry =
            |(name, id): (&String, &InodeId)| DirEntry { name: name.clone(), is_dir: state.is_dir(*id) };
        Ok(entries.iter().map(entry).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let state = self.begin(OpKind::List, path, false)?;
        match state.lookup(path) {
            Ok(_) => Ok(true),
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(err) => Err(err),
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn LogFile>> {
        let found = {
            let state = self.shared.lock();
            state.plan.alive()?;
            state.lookup(path).is_ok()
        };
        let changes = match mode {
            OpenMode::Read | OpenMode::ReadWrite => false,
            OpenMode::Create => !found,
            OpenMode::Truncate => true,
        };
        let mut state = self.begin(OpKind::Open, path, changes)?;
        let id = match state.lookup(path) {
            Ok(id) => id,
            Err(err) if err.kind() != io::ErrorKind::NotFound => return Err(err),
            Err(_) if matches!(mode, OpenMode::Create | OpenMode::Truncate) => create_file(&mut state, path)?,
            Err(err) => return Err(err),
        };
        let handle = self.handle(&mut state, id, path, mode != OpenMode::Read)?;
        if mode == OpenMode::Truncate {
            let file = state.file_mut(id)?;
            file.reserved_end = 0;
            if !file.written.is_empty() {
                file.written.clear();
                file.pending.push(FileChange::SetLen(0));
            }
        }
        drop(state);
        Ok(Arc::new(handle))
    }

    fn open_direct(&self, path: &Path) -> io::Result<Option<Arc<dyn LogFile>>> {
        let mut state = self.begin(OpKind::Open, path, false)?;
        let id = state.lookup(path)?;
        let mut handle = self.handle(&mut state, id, path, true)?;
        handle.direct = true;
        drop(state);
        Ok(Some(Arc::new(handle)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.begin(OpKind::Rename, from, true)?;
        let id = state.lookup(from)?;
        let (from_dir, from_name) = state.lookup_parent(from)?;
        let (to_dir, to_name) = state.lookup_parent(to)?;
        if state.is_dir(id) && state::names(to)?.starts_with(&state::names(from)?) && from != to {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        if let Some(&target) = state.dir(to_dir)?.written.get(&to_name) {
            match (state.is_dir(id), state.is_dir(target)) {
                _ if target == id => return Ok(()),
                (true, false) => return Err(io::ErrorKind::NotADirectory.into()),
                (false, true) => return Err(io::ErrorKind::IsADirectory.into()),
                (true, true) if !state.dir(target)?.written.is_empty() => {
                    return Err(io::ErrorKind::DirectoryNotEmpty.into());
                }
                _ => {}
            }
        }
        let (remove, add) = (Some((from_dir, from_name, id)), Some((to_dir, to_name, id)));
        state.change_names(NameChange { remove, add });
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.begin(OpKind::Remove, path, true)?;
        let id = state.lookup(path)?;
        if state.is_dir(id) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let (dir, name) = state.lookup_parent(path)?;
        state.change_names(NameChange { remove: Some((dir, name, id)), add: None });
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.begin(OpKind::Remove, dir, true)?;
        let top = state.lookup(dir)?;
        state.dir(top)?;
        let mut todo = vec![top];
        while let Some(id) = todo.pop() {
            for (name, child) in state.dir(id)?.written.clone() {
                if state.is_dir(child) {
                    todo.push(child);
                }
                state.change_names(NameChange { remove: Some((id, name, child)), add: None });
            }
        }
        let (parent, name) = state.lookup_parent(dir)?;
        state.change_names(NameChange { remove: Some((parent, name, top)), add: None });
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.begin(OpKind::SyncDir, dir, true)?;
        let id = state.lookup(dir)?;
        state.dir(id)?;
        state.sync_names(id);
        Ok(())
    }

    fn available_bytes(&self, dir: &Path) -> io::Result<u64> {
        let state = self.shared.lock();
        state.plan.alive()?;
        state.lookup(dir)?;
        let of_size = state.size.map(|size| size.saturating_sub(state.used()));
        Ok(state.available().into_iter().chain(of_size).min().unwrap_or(UNLIMITED_BYTES))
    }

    fn capacity_bytes(&self, _: &Path) -> io::Result<u64> {
        self.shared.lock().size.ok_or_else(|| io::ErrorKind::Unsupported.into())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        let found = self.shared.lock().lookup(path).is_ok();
        let mut state = self.begin(OpKind::Lock, path, !found)?;
        let id = match state.lookup(path) {
            Ok(id) => id,
            Err(_) => create_file(&mut state, path)?,
        };
        state.file_mut(id)?;
        if !state.locks.insert(id) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let shared = Arc::clone(&self.shared);
        Ok(Box::new(SimLock { shared, inode: id, generation: state.generation, path: path.to_owned() }))
    }
}

struct SimBatch {
    disk: SimStorage,
    dir: PathBuf,
    generation: u64,
}

impl SyncBatch for SimBatch {
    fn sync(self: Box<Self>) -> io::Result<()> {
        let mut state = self.disk.begin(OpKind::SyncBatch, &self.dir, true)?;
        if state.generation != self.generation {
            return Err(io::Error::other(PowerCut));
        }
        let top = state.lookup(&self.dir)?;
        state.sync_below(top)
    }
}
