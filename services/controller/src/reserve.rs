//! Reserves disk space for the metadata. The space is released step by step when the disk is full. Topics can
//! then still be deleted, and the controller can start again.
//!
//! A Raft node ends if it cannot write to its store. If other processes fill the same disk, as brokers do in
//! `thalweg dev`, refusing commands is not enough to prevent that.

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::FallocateFlags;
use std::fmt;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_raft::{Identity, LogEntry, RaftStore, Snapshot, StoreError, Summary, WriteBatch};
use thalweg_types::ClusterId;

/// The name of the reserve file in the controller's folder.
const FILE: &str = "reserve";
/// The reserve takes 1/16 of the disk's capacity.
const DISK_DIVISOR: u64 = 16;
/// The maximum size of the reserve in bytes.
const MAX_BYTES: u64 = 16 << 20;
/// Bytes that must be available before each write, in addition to the written data. The reserve shrinks to
/// provide them.
const HEADROOM_BYTES: u64 = 1 << 20;

/// The reserved space.
pub struct Reserve {
    folder: PathBuf,
    /// `None` for a controller without a disk.
    held: Option<Mutex<Held>>,
}

#[derive(Debug, Default)]
struct Held {
    file: Option<File>,
    bytes: u64,
    /// Whether the file system has shown that it cannot hold space.
    is_unsupported: bool,
}

impl fmt::Debug for Reserve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reserve").field("folder", &self.folder).field("held", &self.held).finish()
    }
}

impl Reserve {
    /// The reserve in a controller's folder. Releases the space that an earlier process reserved, until
    /// [`Reserve::fill`] is called.
    pub fn of(folder: &Path) -> Reserve {
        match std::fs::remove_file(folder.join(FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(folder = %folder.display(), %error, "cannot release the disk space that is held for the metadata");
            }
            _ => {}
        }
        Reserve { folder: folder.to_owned(), held: Some(Mutex::default()) }
    }

    /// No reserve, for a controller without a disk.
    pub fn none() -> Reserve {
        Reserve { folder: PathBuf::new(), held: None }
    }

    /// The reserved bytes.
    pub fn bytes(&self) -> u64 {
        self.lock().map_or(0, |held| held.bytes)
    }

    /// The available bytes and the capacity of the disk; `None` if they are not known.
    pub fn space(&self) -> Option<(u64, u64)> {
        self.held.as_ref()?;
        let found = rustix::fs::statvfs(&self.folder).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Some((bytes(found.f_bavail), bytes(found.f_blocks)))
    }

    /// Reserves the wanted size, or as much as three quarters of the available space allow.
    pub fn fill(&self) {
        let (Some(mut held), Some((available, capacity))) = (self.lock(), self.space()) else { return };
        let wanted = (capacity / DISK_DIVISOR).min(MAX_BYTES);
        let more = wanted.saturating_sub(held.bytes).min(available / 4 * 3);
        if more > 0
            && !held.is_unsupported
            && let Err(error) = held.grow(&self.folder.join(FILE), more)
        {
            held.is_unsupported = error.kind() == io::ErrorKind::Unsupported;
            tracing::warn!(folder = %self.folder.display(), %error, "no disk space is held for the metadata");
        }
    }

    /// Releases reserved space if `len` bytes could not be written otherwise. Fills the reserve again if
    /// there is plenty of space.
    pub fn make_room(&self, len: u64) {
        let Some((available, capacity)) = self.space() else { return };
        let needed = len.saturating_add(HEADROOM_BYTES);
        if available < needed {
            let Some(mut held) = self.lock().filter(|held| held.bytes > 0) else { return };
            let left = remaining(held.bytes, available, needed);
            match held.shrink(left) {
                Ok(()) => tracing::warn!(
                    folder = %self.folder.display(), left,
                    "the disk is full; the metadata is written to space that was held for it: free some"
                ),
                Err(error) => {
                    tracing::error!(folder = %self.folder.display(), %error, "cannot release held disk space");
                }
            }
        } else if available > needed.saturating_add((capacity / DISK_DIVISOR).min(MAX_BYTES) * 2)
            && self.bytes() < (capacity / DISK_DIVISOR).min(MAX_BYTES)
        {
            self.fill();
        }
    }

    fn lock(&self) -> Option<MutexGuard<'_, Held>> {
        self.held.as_ref().map(|held| held.lock())
    }
}

/// The size to which the reserve shrinks so that `needed` bytes are available. Releases a little more than is
/// missing, so that the next writes have space too.
fn remaining(held: u64, available: u64, needed: u64) -> u64 {
    held.saturating_sub(needed.saturating_sub(available).max(HEADROOM_BYTES / 2))
}

/// Extends the file with allocated blocks, without writing them.
fn fallocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, FallocateFlags::empty(), offset, len)?)
}

/// The portable form of [`fallocate`]. On macOS, that call would allocate `offset` bytes too many.
fn write_zeros(file: &File, offset: u64, len: u64) -> io::Result<()> {
    file.write_all_at(&vec![0; len as usize], offset)?;
    file.sync_data()
}

/// Fails if the file uses less disk space than its length. On ZFS, `fallocate` only checks that the space is
/// free.
fn check_is_allocated(file: &File) -> io::Result<()> {
    const BLOCK_BYTES: u64 = 512;
    let metadata = file.metadata()?;
    if metadata.blocks().saturating_mul(BLOCK_BYTES) < metadata.len() {
        return Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "the file system does not hold reserved space",
        ));
    }
    Ok(())
}

impl Held {
    fn grow(&mut self, path: &Path, more: u64) -> io::Result<()> {
        if self.file.is_none() {
            let options = File::options().create(true).truncate(false).write(true).open(path)?;
            self.file = Some(options);
        }
        let Some(file) = &self.file else { return Ok(()) };
        let allocate = if cfg!(target_os = "linux") { fallocate } else { write_zeros };
        match allocate(file, self.bytes, more).and_then(|()| check_is_allocated(file)) {
            Ok(()) => {
                self.bytes += more;
                Ok(())
            }
            Err(error) => {
                // Release what was allocated before the disk was full.
                file.set_len(self.bytes)?;
                Err(error)
            }
        }
    }

    fn shrink(&mut self, to: u64) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        file.set_len(to)?;
        self.bytes = to;
        Ok(())
    }
}

/// A Raft store that releases reserved space before each write, if the disk is full.
pub struct ReservedStore<S> {
    store: S,
    reserve: Arc<Reserve>,
}

impl<S: RaftStore> ReservedStore<S> {
    /// `reserve` must be on the disk that holds the store.
    pub fn new(store: S, reserve: Arc<Reserve>) -> ReservedStore<S> {
        ReservedStore { store, reserve }
    }
}

impl<S: RaftStore> RaftStore for ReservedStore<S> {
    fn identity(&self) -> &Identity {
        self.store.identity()
    }

    fn learn_cluster(&mut self, cluster_id: &ClusterId) -> Result<(), StoreError> {
        self.reserve.make_room(0);
        self.store.learn_cluster(cluster_id)
    }

    fn begin_incarnation(&mut self) -> Result<u64, StoreError> {
        self.reserve.make_room(0);
        self.store.begin_incarnation()
    }

    fn summary(&self) -> Result<Summary, StoreError> {
        self.store.summary()
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError> {
        self.store.entries(low, high, max_bytes)
    }

    fn term(&self, index: u64) -> Result<u64, StoreError> {
        self.store.term(index)
    }

    fn snapshot(&self) -> Result<Option<Snapshot>, StoreError> {
        self.store.snapshot()
    }

    fn stage(&mut self, part: &[u8]) -> Result<(), StoreError> {
        self.reserve.make_room(part.len() as u64);
        self.store.stage(part)
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        let entries: usize = batch.entries.iter().map(|entry| entry.data.len()).sum();
        let snapshot = batch.snapshot.as_ref().map_or(0, |snapshot| snapshot.data.len());
        self.reserve.make_room((entries + snapshot) as u64);
        self.store.write(batch)
    }

    fn compact(&mut self, index: u64) -> Result<(), StoreError> {
        self.reserve.make_room(0);
        self.store.compact(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_shrinks_step_by_step() {
        let (held, mib) = (4 << 20, 1 << 20);
        assert_eq!(remaining(held, 0, mib), 3 * mib);
        assert_eq!(remaining(held, mib - 1, mib), held - mib / 2, "not for a single byte");
        assert_eq!(remaining(held, 0, 9 * mib), 0);
    }

    #[test]
    fn both_forms_extend_the_file_with_allocated_blocks() {
        for allocate in [fallocate, write_zeros] {
            let file = tempfile::tempfile().unwrap();
            allocate(&file, 0, 1 << 20).unwrap();
            allocate(&file, 1 << 20, 1 << 20).unwrap();
            assert_eq!(file.metadata().unwrap().len(), 2 << 20);
            check_is_allocated(&file).unwrap();
        }
    }

    #[test]
    fn a_file_without_blocks_does_not_count_as_reserved() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(1 << 20).unwrap();
        assert_eq!(check_is_allocated(&file).unwrap_err().kind(), io::ErrorKind::Unsupported);
    }

    #[test]
    fn the_reserve_takes_and_releases_disk_space() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = Reserve::of(folder.path());
        reserve.fill();
        let held = reserve.bytes();
        assert!(held > 0 && held <= MAX_BYTES, "{held}");
        let file = folder.path().join(FILE);
        assert_eq!(std::fs::metadata(&file).unwrap().len(), held);
        reserve.make_room(0);
        assert_eq!(reserve.bytes(), held, "there is enough room without it");
        reserve.make_room(u64::MAX);
        assert_eq!((reserve.bytes(), std::fs::metadata(&file).unwrap().len()), (0, 0));
        reserve.make_room(0);
        assert_eq!(reserve.bytes(), held, "there is plenty of room again");
        drop(reserve);
        let next = Reserve::of(folder.path());
        assert!(next.bytes() == 0 && !file.exists(), "a start may use it");
    }
}
