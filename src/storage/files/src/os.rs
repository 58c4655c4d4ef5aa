//! [`Storage`] on the file system of the operating system.
//!
//! The calls in this file exist on Linux and macOS. `linux.rs` has those that only Linux has. If the standard
//! library lacks a call, `rustix` provides it without `unsafe`. Only the memory map needs `unsafe`.
//!
//! Always sync with the standard library's `sync_data` and `sync_all`. On macOS they use `F_FULLFSYNC`. A
//! plain `fsync` there leaves the data in the disk's cache.

use super::{DirEntry, DirLock, LogFile, Mapping, OpenFiles, OpenMode, Storage};
#[cfg(target_os = "linux")]
use super::{SyncBatch, linux};
use rustix::fs::{FlockOperation, Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use thalweg_types::Timestamp;

/// The most buffers that the kernel accepts in one vectored write (`IOV_MAX`). More buffers fail with `EINVAL`.
const MAX_IO_SLICES: usize = 1024;

/// The unit in which `stat` counts the blocks of a file, in bytes.
const BLOCK_BYTES: u64 = 512;

/// A modification time before 2020 counts as unknown, in milliseconds. Archives may not store the time, and
/// some machines start with a clock in 1970 or 2000.
const OLDEST_FILE_TIME_MS: i64 = 1_577_836_800_000;

/// The open files of this process that belong to logs.
static OPEN_FILES: AtomicUsize = AtomicUsize::new(0);
/// The most files that logs may have open: three quarters of what the process may open. `None` if there is no
/// limit.
static MAX_OPEN_FILES: LazyLock<Option<usize>> = LazyLock::new(|| {
    let limit = getrlimit(Resource::Nofile).current?;
    Some(usize::try_from(limit / 4 * 3).unwrap_or(usize::MAX))
});

/// The file system of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct OsStorage {
    /// Whether the calls that only Linux has are left out on Linux too.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "other systems have only one form"))]
    is_portable: bool,
}

impl OsStorage {
    /// The file system of this machine, with the fastest calls that the machine has.
    pub fn new() -> Self {
        OsStorage { is_portable: false }
    }

    /// The file system of this machine as it is used on macOS: without batches, direct I/O, reserved space
    /// and reads that do not wait. Tests run this form on Linux too.
    pub fn portable() -> Self {
        OsStorage { is_portable: true }
    }
}

/// Repeats a system call that a signal interrupted.
pub(super) fn retry<T>(mut call: impl FnMut() -> Result<T, Errno>) -> io::Result<T> {
    loop {
        match call() {
            Err(Errno::INTR) => {}
            other => return Ok(other?),
        }
    }
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let dir = retry(|| rustix::fs::open(dir, flags, Mode::empty()))?;
    File::from(dir).sync_all()
}

/// The directory that contains `path`. This is the working directory if `path` is only a name.
fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => path,
    }
}

impl Storage for OsStorage {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if dir.as_os_str().is_empty() || dir.is_dir() {
            return Ok(());
        }
        let parent = parent_of(dir);
        if parent != dir {
            self.create_dir_all(parent)?;
        }
        match fs::create_dir(dir) {
            Ok(()) => sync_dir(parent),
            // Another thread created the directory first. Its name must be stable for this caller too.
            Err(err) if err.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => sync_dir(parent),
            Err(err) => Err(err),
        }
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir(dir)
    }

    #[cfg(target_os = "linux")]
    fn begin_batch(&self, dir: &Path) -> io::Result<Option<Box<dyn SyncBatch>>> {
        if self.is_portable { Ok(None) } else { linux::begin_batch(dir) }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let mut is_dir = entry.file_type()?.is_dir();
                if entry.file_type()?.is_symlink() {
                    is_dir = entry.path().is_dir();
                }
                entries.push(DirEntry { name, is_dir });
            }
        }
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn LogFile>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite => options.write(true),
            OpenMode::Create => options.write(true).create(true).truncate(false),
            OpenMode::Truncate => options.write(true).create(true).truncate(true),
        };
        let file = options.open(path)?;
        // Linux can open a directory for reading, and fails only at the first read.
        if mode == OpenMode::Read && file.metadata()?.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        Ok(Arc::new(OsFile::new(*self, file, path)))
    }

    fn is_link(&self, dir: &Path) -> bool {
        fs::symlink_metadata(dir).is_ok_and(|metadata| metadata.is_symlink())
    }

    fn open_files(&self) -> Option<OpenFiles> {
        let most = (*MAX_OPEN_FILES)?;
        Some(OpenFiles { open: OPEN_FILES.load(Ordering::Relaxed), most })
    }

    #[cfg(target_os = "linux")]
    fn open_direct(&self, path: &Path) -> io::Result<Option<Arc<dyn LogFile>>> {
        let file = if self.is_portable { None } else { linux::open_direct(path)? };
        Ok(file.map(|file| Arc::new(OsFile::new(*self, file, path)) as Arc<dyn LogFile>))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        sync_dir(dir)
    }

    fn available_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = retry(|| rustix::fs::statvfs(dir))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn capacity_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = retry(|| rustix::fs::statvfs(dir))?;
        // Space that is reserved for root does not count, because nobody else can use it.
        let reserved = stat.f_bfree.saturating_sub(stat.f_bavail);
        Ok(stat.f_blocks.saturating_sub(reserved).saturating_mul(stat.f_frsize))
    }

    fn file_system(&self, dir: &Path) -> io::Result<u64> {
        Ok(fs::metadata(dir)?.dev())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        // An flock belongs to the open file description. So a second attempt in the same process fails too.
        retry(|| rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive))?;
        Ok(Box::new(OsLock { _file: file, path: path.to_owned() }))
    }
}

/// An `flock`. The kernel releases it when the file is closed, even if the process is killed.
struct OsLock {
    _file: File,
    path: PathBuf,
}

impl DirLock for OsLock {}

impl std::fmt::Debug for OsLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("OsLock").field(&self.path).finish()
    }
}

// === impl OsFile ===

struct OsFile {
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "other systems have only one form"))]
    storage: OsStorage,
    file: File,
    path: PathBuf,
}

impl OsFile {
    fn new(storage: OsStorage, file: File, path: &Path) -> OsFile {
        OPEN_FILES.fetch_add(1, Ordering::Relaxed);
        OsFile { storage, file, path: path.to_owned() }
    }
}

impl Drop for OsFile {
    fn drop(&mut self) {
        OPEN_FILES.fetch_sub(1, Ordering::Relaxed);
    }
}

impl std::fmt::Debug for OsFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("OsFile").field(&self.path).finish()
    }
}

impl LogFile for OsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn is_nameless(&self) -> io::Result<bool> {
        Ok(self.file.metadata()?.nlink() == 0)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(buf, offset) {
                Err(err) if err.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    #[cfg(target_os = "linux")]
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let is_read = !self.storage.is_portable && linux::read_cached(&self.file, buf, offset);
        if is_read { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    fn write_all_at(&self, mut bufs: &mut [IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        // This removes empty slices at the front. A write of 0 bytes below then always means that there was
        // no progress.
        IoSlice::advance_slices(&mut bufs, 0);
        while !bufs.is_empty() {
            let batch = &bufs[..bufs.len().min(MAX_IO_SLICES)];
            let written = retry(|| rustix::io::pwritev(&self.file, batch, offset))?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            offset += written as u64;
            IoSlice::advance_slices(&mut bufs, written);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    #[cfg(target_os = "linux")]
    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        if self.storage.is_portable { Ok(()) } else { linux::reserve(&self.file, offset, len) }
    }

    #[cfg(not(target_os = "linux"))]
    fn reserve(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn allocated_bytes(&self) -> io::Result<Option<u64>> {
        Ok(Some(self.file.metadata()?.blocks().saturating_mul(BLOCK_BYTES)))
    }

    /// Sets the file's length to its present value. Linux then frees the reserved blocks after the end. Must
    /// not run at the same time as a write.
    fn release_reserved(&self) -> io::Result<()> {
        self.file.set_len(self.file.metadata()?.len())
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        let since = self.file.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let millis = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
        Ok((millis >= OLDEST_FILE_TIME_MS).then_some(Timestamp(millis)))
    }

    fn set_modified(&self, at: Timestamp) -> io::Result<()> {
        let since = Duration::from_millis(u64::try_from(at.as_millis()).unwrap_or(0));
        self.file.set_modified(UNIX_EPOCH.checked_add(since).unwrap_or_else(SystemTime::now))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn map(&self, len: usize) -> io::Result<Mapping> {
        if len == 0 {
            return Ok(Box::new(Vec::new()));
        }
        // Access to pages after the end of the file raises SIGBUS.
        if self.len()? < len as u64 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        #[allow(unsafe_code, reason = "no safe interface maps a file; the invariant below makes it sound")]
        // SAFETY: the caller of `LogFile::map` guarantees that the file is not shortened while it is mapped.
        // The lock of the data directory excludes other Thalweg processes. The mapping is read-only and
        // private to the readers in this process.
        let map = unsafe { memmap2::MmapOptions::new().len(len).map(&self.file)? };
        Ok(Box::new(map))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_space_is_taken_on_the_disk_and_given_back() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.log");
        let file = OsStorage::new().open(&path, OpenMode::Create).unwrap();
        file.write_all_at(&mut [IoSlice::new(b"abc")], 0).unwrap();
        file.reserve(3, 1 << 20).unwrap();
        assert_eq!(file.len().unwrap(), 3);
        let reserved = fs::metadata(&path).unwrap().blocks();
        file.release_reserved().unwrap();
        assert_eq!(file.len().unwrap(), 3);
        let released = fs::metadata(&path).unwrap().blocks();
        // A file system without reservations shows no difference. Others must release the megabyte.
        assert!(released <= reserved && released < 1024, "{reserved} -> {released}");
    }

    #[test]
    fn more_slices_than_one_call_takes_are_all_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = OsStorage::new().open(&dir.path().join("a"), OpenMode::Create).unwrap();
        let pieces: Vec<[u8; 3]> = (0..3000u32).map(|i| [i as u8, (i >> 8) as u8, 7]).collect();
        let mut slices: Vec<IoSlice<'_>> = Vec::new();
        for piece in &pieces {
            slices.push(IoSlice::new(piece));
            slices.push(IoSlice::new(&[]));
        }
        // More empty slices in a row than one call accepts must not look like a write without progress.
        slices.extend((0..2 * MAX_IO_SLICES).map(|_| IoSlice::new(&[])));
        slices.push(IoSlice::new(b"end"));
        file.write_all_at(&mut slices, 5).unwrap();
        let mut back = vec![0; 9003];
        file.read_exact_at(&mut back, 5).unwrap();
        assert_eq!(back, [pieces.concat(), b"end".to_vec()].concat());
        assert_eq!(file.len().unwrap(), 9008);
    }
}
