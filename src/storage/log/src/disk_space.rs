//! The disk space of a data directory: how much of it records may use, and what is kept for a start and a
//! shutdown on a full disk.
//!
//! ```text
//!   |<------------------------------ capacity ------------------------------>|
//!   | records, indexes, ...                        | kept free of records | reserve file |
//! ```
//!
//! Records never fill the disk completely. So records can still be deleted, which needs space for
//! checkpoints. Other users of the disk, such as a controller, can continue too. Other programs may also fill
//! the part that records leave free. Then the reserve file still provides the space that a start or a
//! shutdown needs.
//!
//! The records of coordinators may use a little of the free part. A coordinator must write before it serves, and
//! retention needs its answer to free the disk (design/queues.md).

use crate::committer::Callback;
use crate::storage::{LogFile, OpenMode, Storage};
use std::fmt;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use thalweg_types::limits::UNMOVED_DISK_PART;

/// The part of the disk that stays free of records: 1 / `KEPT_PART`.
const KEPT_PART: u64 = 16;
/// The most bytes that stay free of records.
const MAX_KEPT_BYTES: u64 = 64 << 20;
/// The part of these bytes that coordinators may use on a full disk: 1 / `SPARE_PART`.
const SPARE_PART: u64 = 8;
/// The part of the disk that the reserve file uses: 1 / `RESERVE_PART`.
const RESERVE_PART: u64 = 64;
/// The largest reserve file in bytes.
const MAX_RESERVE_BYTES: u64 = 16 << 20;
/// The name of the reserve file in each data directory. Not in Kafka.
const RESERVE_FILE: &str = ".thalweg_reserve";
/// The largest part of the disk that one segment, or one half of the commit journal, may use: 1 /
/// `SEGMENT_PART`. Only whole segments can be deleted.
const SEGMENT_PART: u64 = 32;
/// The lower bound of that limit in bytes.
const MIN_SEGMENT_BYTES: u64 = 256 << 10;
/// Disk space is short if less than 1 / `SHORT_PART` of the disk and less than [`SHORT_BYTES`] are free.
/// Deleted partitions are then removed at once.
const SHORT_PART: u64 = 4;
/// See [`SHORT_PART`].
const SHORT_BYTES: u64 = 1 << 30;
/// The free space is read again after at most this many bytes of records.
const ASK_AFTER_BYTES: u64 = 64 << 20;

/// The disk space that a data directory has for records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskSpaceState {
    /// The data directory.
    pub path: PathBuf,
    /// Free bytes on the disk. `None` if the file system does not report them.
    pub available_bytes: Option<u64>,
    /// Bytes that stay free of records.
    pub kept_bytes: u64,
    /// How many of them the records of coordinators may still use.
    pub spare_bytes: u64,
    /// How many writes were refused because of too little space.
    pub refusals: u64,
}

/// The size of a file system, and the space that records can still use. Both are 0 if they are not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// The size in bytes.
    pub capacity_bytes: u64,
    /// The free bytes, without those that stay free of records. While the disk keeps deleted topics, also without
    /// those whose use would remove these topics.
    pub free_bytes: u64,
}

impl DiskUsage {
    /// How many more bytes the replicas that move here may use.
    pub(crate) fn room_for_moves(self) -> u64 {
        if self.capacity_bytes == 0 {
            return u64::MAX;
        }
        self.free_bytes.saturating_sub(self.capacity_bytes / UNMOVED_DISK_PART)
    }
}

/// Tracks the disk space of one data directory.
pub(crate) struct DiskSpace {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    /// 0 if the file system does not report its size.
    capacity: u64,
    /// Bytes that records may use before the free space is read again.
    left: AtomicI64,
    /// Bytes that coordinators have asked for since the disk is full.
    spare_taken: AtomicU64,
    /// Whether there is enough space that segments may reserve some in advance.
    is_ample: AtomicBool,
    refusals: AtomicU64,
    /// Called when a write is refused.
    callback: OnceLock<Callback>,
}

/// Deletes the reserve file of a data directory, so that a start or a shutdown has space.
pub(crate) fn release_reserve(storage: &dyn Storage, dir: &Path) {
    if storage.capacity_bytes(dir).is_err() {
        return;
    }
    match storage.remove_file(&dir.join(RESERVE_FILE)) {
        Err(err) if err.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(dir = %dir.display(), error = %err, "cannot release the disk space that is held for starts and stops");
        }
        _ => {}
    }
}

/// Makes the file use `len` bytes of the disk. Fails if the file system does not hold them, as ZFS with
/// compression does not.
fn hold_space(file: &dyn LogFile, len: u64) -> io::Result<()> {
    let is_held = || file.allocated_bytes().map(|allocated| allocated.is_none_or(|bytes| bytes >= len));
    file.reserve(0, len)?;
    if is_held()? {
        return Ok(());
    }
    // The system cannot reserve space, or it only checks that the space is free.
    file.write_all_at(&mut [IoSlice::new(&vec![0; len as usize])], 0)?;
    file.sync_data()?;
    if is_held()? {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::Unsupported, "the file system does not hold reserved space"))
}

impl fmt::Debug for DiskSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskSpace").field("capacity", &self.capacity).finish_non_exhaustive()
    }
}

impl DiskSpace {
    /// Tracks the space of an existing directory.
    pub fn new(storage: Arc<dyn Storage>, dir: &Path) -> DiskSpace {
        DiskSpace {
            capacity: storage.capacity_bytes(dir).unwrap_or(0),
            storage,
            dir: dir.to_owned(),
            left: AtomicI64::new(0),
            spare_taken: AtomicU64::new(0),
            is_ample: AtomicBool::new(true),
            refusals: AtomicU64::new(0),
            callback: OnceLock::new(),
        }
    }

    fn kept(&self) -> u64 {
        (self.capacity / KEPT_PART).min(MAX_KEPT_BYTES)
    }

    /// The largest size of a segment, regardless of the topic's limit, and of one half of the commit journal.
    pub fn largest_file(&self) -> u64 {
        if self.capacity == 0 { u64::MAX } else { (self.capacity / SEGMENT_PART).max(MIN_SEGMENT_BYTES) }
    }

    /// Whether segments may reserve disk space in advance.
    pub fn is_ample(&self) -> bool {
        self.is_ample.load(Ordering::Relaxed)
    }

    /// Takes space for `len` bytes of records. The free space is read only once for many appends, so records
    /// may exceed the limit slightly. Returns `StorageFull` if there is too little space.
    pub fn take(&self, len: u64) -> io::Result<()> {
        if self.capacity == 0 {
            return Ok(());
        }
        let taken = i64::try_from(len).unwrap_or(i64::MAX);
        if self.left.fetch_sub(taken, Ordering::Relaxed) >= taken {
            return Ok(());
        }
        let Ok(available) = self.storage.available_bytes(&self.dir) else { return Ok(()) };
        let kept = self.kept();
        let Some(free) = available.checked_sub(kept + len) else {
            self.left.store(0, Ordering::Relaxed);
            self.is_ample.store(false, Ordering::Relaxed);
            let message = format!("{available} bytes are left, and records leave {kept} free");
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        };
        self.spare_taken.store(0, Ordering::Relaxed);
        // Use only a small part of the free space, because other programs write to the disk too.
        let next = (free / 8).min(ASK_AFTER_BYTES);
        self.left.store(i64::try_from(next).unwrap_or(i64::MAX), Ordering::Relaxed);
        self.is_ample.store(next == ASK_AFTER_BYTES, Ordering::Relaxed);
        Ok(())
    }

    /// Takes space for a coordinator's records after [`take`](Self::take) has refused them. Returns whether there
    /// is some.
    pub fn take_spare(&self, len: u64) -> bool {
        let has_room = len <= self.spare();
        self.spare_taken.fetch_add(len, Ordering::Relaxed);
        has_room
    }

    fn spare(&self) -> u64 {
        (self.kept() / SPARE_PART).saturating_sub(self.spare_taken.load(Ordering::Relaxed))
    }

    /// Whether `len` bytes of records fit, with a margin for the next ones.
    pub fn has_room_for(&self, len: u64) -> bool {
        let needed = len.saturating_add(2 * self.kept());
        self.storage.available_bytes(&self.dir).ok().is_none_or(|available| available >= needed)
    }

    /// Whether so little space is free that deleted partitions are removed without their usual delay.
    pub fn is_short(&self) -> bool {
        self.storage.available_bytes(&self.dir).is_ok_and(|available| available < self.short_below())
    }

    fn short_below(&self) -> u64 {
        (self.capacity / SHORT_PART).min(SHORT_BYTES)
    }

    /// Notes that a write was refused because of too little space.
    pub fn refused(&self) {
        self.refusals.fetch_add(1, Ordering::Relaxed);
        if let Some(callback) = self.callback.get() {
            callback();
        }
    }

    /// Sets the callback for refused writes. Only the first call has an effect.
    pub fn on_disk_full(&self, callback: Callback) {
        let _ = self.callback.set(callback);
    }

    pub fn state(&self) -> DiskSpaceState {
        DiskSpaceState {
            path: self.dir.clone(),
            available_bytes: self.storage.available_bytes(&self.dir).ok(),
            kept_bytes: self.kept(),
            spare_bytes: self.spare(),
            refusals: self.refusals.load(Ordering::Relaxed),
        }
    }

    /// Reads the size too, because a disk may be resized while it is in use.
    pub fn usage(&self, keeps_deleted_topics: bool) -> DiskUsage {
        let kept = if keeps_deleted_topics { self.short_below() } else { self.kept() };
        match (self.storage.capacity_bytes(&self.dir), self.storage.available_bytes(&self.dir)) {
            (Ok(capacity_bytes), Ok(available)) => {
                DiskUsage { capacity_bytes, free_bytes: available.saturating_sub(kept) }
            }
            _ => DiskUsage::default(),
        }
    }

    /// Creates the reserve file, smaller if there is too little space.
    pub fn take_reserve(&self) {
        let wanted = (self.capacity / RESERVE_PART).min(MAX_RESERVE_BYTES);
        let available = self.storage.available_bytes(&self.dir).unwrap_or(0);
        let path = self.dir.join(RESERVE_FILE);
        if wanted == 0 {
            return;
        }
        let taken = self.storage.open(&path, OpenMode::Create).and_then(|file| {
            // The file system may need the last blocks for the list of blocks.
            hold_space(&*file, wanted.min(available / 4 * 3))
        });
        if let Err(err) = taken {
            tracing::warn!(dir = %self.dir.display(), error = %err, "no disk space is held for starts and stops");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::OsStorage;
    use thalweg_sim_disk::SimStorage;

    /// A disk of 64 MiB with this many free bytes.
    #[derive(Debug)]
    struct SmallDisk(SimStorage, AtomicU64);

    impl Storage for SmallDisk {
        fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
            self.0.create_dir_all(dir)
        }
        fn list(&self, dir: &Path) -> io::Result<Vec<crate::storage::DirEntry>> {
            self.0.list(dir)
        }
        fn exists(&self, path: &Path) -> io::Result<bool> {
            self.0.exists(path)
        }
        fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn crate::storage::LogFile>> {
            self.0.open(path, mode)
        }
        fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
            self.0.rename(from, to)
        }
        fn remove_file(&self, path: &Path) -> io::Result<()> {
            self.0.remove_file(path)
        }
        fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
            self.0.remove_dir_all(dir)
        }
        fn sync_dir(&self, dir: &Path) -> io::Result<()> {
            self.0.sync_dir(dir)
        }
        fn available_bytes(&self, _: &Path) -> io::Result<u64> {
            Ok(self.1.load(Ordering::Relaxed).saturating_sub(self.0.used_bytes()))
        }
        fn capacity_bytes(&self, _: &Path) -> io::Result<u64> {
            Ok(64 << 20)
        }
        fn lock(&self, path: &Path) -> io::Result<Box<dyn crate::storage::DirLock>> {
            self.0.lock(path)
        }
    }

    fn small_disk(available: u64) -> (Arc<SmallDisk>, DiskSpace) {
        let disk = Arc::new(SmallDisk(SimStorage::new(1), AtomicU64::new(available)));
        disk.create_dir_all(Path::new("/d")).unwrap();
        let disk_space = DiskSpace::new(Arc::clone(&disk) as Arc<dyn Storage>, Path::new("/d"));
        (disk, disk_space)
    }

    #[test]
    fn coordinators_get_a_little_space_each_time_the_disk_is_full() {
        let (disk, disk_space) = small_disk(1 << 20);
        assert!(disk_space.take(1).is_err());
        assert!(disk_space.take_spare(512 << 10));
        assert!(!disk_space.take_spare(1));
        disk.1.store(10 << 20, Ordering::Relaxed);
        disk_space.take(1).unwrap();
        assert_eq!(disk_space.state().spare_bytes, 512 << 10);
    }

    #[test]
    fn records_leave_a_part_of_the_disk_free() {
        let (disk, disk_space) = small_disk(10 << 20);
        assert_eq!((disk_space.state().kept_bytes, disk_space.largest_file()), (4 << 20, 2 << 20));
        let mut taken = 0;
        while disk_space.take(10_000).is_ok() {
            taken += 10_000;
            disk.1.fetch_sub(10_000, Ordering::Relaxed);
        }
        assert!((6 << 20) - taken < 20_000, "{taken}");
        assert_eq!(disk_space.take(1_000_000).unwrap_err().kind(), io::ErrorKind::StorageFull);
        disk.1.store(60 << 20, Ordering::Relaxed);
        disk_space.take(10_000).unwrap();
        assert!(!disk_space.is_ample(), "nothing is reserved ahead on a small disk");
        assert!(!disk_space.is_short());
        disk.1.store(15 << 20, Ordering::Relaxed);
        assert!(disk_space.is_short());
    }

    #[test]
    fn the_reserve_is_there_for_the_next_start() {
        let (disk, disk_space) = small_disk(10 << 20);
        release_reserve(&*disk, Path::new("/d"));
        disk_space.take_reserve();
        assert_eq!(disk_space.state().available_bytes, Some(9 << 20));
        // Other data fills the disk. The reserve file then provides space.
        disk.1.store(1 << 20, Ordering::Relaxed);
        assert_eq!(disk_space.state().available_bytes, Some(0));
        release_reserve(&*disk, Path::new("/d"));
        assert_eq!(disk_space.state().available_bytes, Some(1 << 20));
        disk_space.take_reserve();
        assert!(disk_space.state().available_bytes < Some(1 << 19));
    }

    #[test]
    fn the_reserve_uses_disk_space_even_if_the_system_cannot_reserve_any() {
        for storage in [OsStorage::new(), OsStorage::portable()] {
            let dir = tempfile::tempdir().unwrap();
            let file = storage.open(&dir.path().join(RESERVE_FILE), OpenMode::Create).unwrap();
            hold_space(&*file, 1 << 20).unwrap();
            assert!(file.allocated_bytes().unwrap() >= Some(1 << 20), "{storage:?}");
        }
    }

    #[test]
    fn where_nobody_knows_the_size_nothing_is_kept() {
        let storage: Arc<dyn Storage> = Arc::new(SimStorage::new(1));
        storage.create_dir_all(Path::new("/d")).unwrap();
        let disk_space = DiskSpace::new(storage, Path::new("/d"));
        disk_space.take_reserve();
        assert!(disk_space.take(u64::MAX).is_ok());
        assert_eq!((disk_space.state().kept_bytes, disk_space.largest_file()), (0, u64::MAX));
    }
}
