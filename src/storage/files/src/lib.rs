//! The interface between the log and the file system.
//!
//! The log never uses `std::fs` directly. It uses a [`Storage`]. There are two implementations, and one
//! conformance suite tests both: `OsStorage` uses real disks, and `SimStorage` of `tests/doubles` is in memory. `SimStorage`
//! knows which data is synced, so that a test can simulate a power failure at any call.
//!
//! ```text
//!   write_all_at ──► page cache ──(sync_data)──► stable
//!   open(Create) / rename / remove_file ──► directory ──(sync_dir)──► stable
//! ```
//!
//! Written bytes can be read at once. A caller must not assume that:
//! - written bytes, or a created or renamed file, survive a power failure before the matching `sync_data`
//!   **and** `sync_dir`;
//! - writes reach the disk in order;
//! - a failed `sync_data` can be repeated. The kernel may have dropped the dirty pages.

#[cfg(target_os = "linux")]
mod linux;
mod os;

pub use os::OsStorage;

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use thalweg_types::Timestamp;

/// How to open a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file for reading.
    Read,
    /// An existing file for reading and writing.
    ReadWrite,
    /// A file for reading and writing. Created if it does not exist.
    Create,
    /// A file for reading and writing. Its old content is removed.
    Truncate,
}

/// For direct I/O the memory address, the file position and the length of a write must be multiples of this
/// number of bytes.
pub const DIRECT_ALIGN: usize = 4096;

/// An entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    /// The name without the directory. Names that are not UTF-8 are not listed.
    pub name: String,
    /// Whether the entry is a directory.
    pub is_dir: bool,
}

/// A part of a file that can be read without a copy: a memory map or a buffer.
pub type Mapping = Box<dyn AsRef<[u8]> + Send + Sync>;

/// A batch of changes below a directory. One call makes all files and names that were created or written
/// since the start of the batch stable.
pub trait SyncBatch: Send {
    /// Makes all files, their content and all names below the directory stable. An error is final, as for
    /// [`LogFile::sync_data`].
    fn sync(self: Box<Self>) -> io::Result<()>;
}

/// The open files of this process, and how many log files may be open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenFiles {
    /// The files that are open through the storage.
    pub open: usize,
    /// The most that may be open. Connections need the rest of the process's limit.
    pub most: usize,
}

impl OpenFiles {
    /// Whether no more may be opened.
    pub fn is_full(self) -> bool {
        self.open >= self.most
    }

    /// Whether files should be closed soon.
    pub fn are_many(self) -> bool {
        self.open >= self.most / 8 * 7
    }

    /// Whether enough files are closed.
    pub fn are_few(self) -> bool {
        self.open <= self.most / 2
    }
}

/// The lock of a data directory. Dropping it unlocks the directory.
pub trait DirLock: Debug + Send + Sync {}

/// The file system operations that the log needs.
pub trait Storage: Debug + Send + Sync + 'static {
    /// Creates a directory and its parents, and syncs them. No error if it exists.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Creates a directory in an existing parent. Its name is stable only after the parent is synced. Fails
    /// with `AlreadyExists` if it exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if self.exists(dir)? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.create_dir_all(dir)
    }
    /// Starts a batch of changes below `dir`. One call then makes them stable, instead of one call for each
    /// file and directory. `None` if the storage does not support this. Then each file and directory must be
    /// synced.
    fn begin_batch(&self, dir: &Path) -> io::Result<Option<Box<dyn SyncBatch>>> {
        let _ = dir;
        Ok(None)
    }
    /// The entries of a directory, in no particular order.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Whether a file or directory with this name exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn LogFile>>;
    /// Opens an existing file for direct I/O, so that writes do not use the page cache. Such writes must be
    /// aligned to [`DIRECT_ALIGN`]. They are stable after [`LogFile::sync_data`] on any handle of the file.
    /// `None` if the storage does not support direct I/O. The first write may also fail with `InvalidInput`
    /// for that reason.
    fn open_direct(&self, path: &Path) -> io::Result<Option<Arc<dyn LogFile>>> {
        let _ = path;
        Ok(None)
    }
    /// Whether the directory may be on another file system than its parent, because its name is a link.
    fn is_link(&self, dir: &Path) -> bool {
        let _ = dir;
        false
    }
    /// The number of open files, and its limit. `None` if there is no limit.
    fn open_files(&self) -> Option<OpenFiles> {
        None
    }
    /// Renames a file or directory. Replaces an existing file with the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and everything below it.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes created, renamed and removed names in `dir` stable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Free bytes for files below `dir`.
    fn available_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// The size of the file system of `dir` in bytes. Fails with `Unsupported` if it is not known.
    fn capacity_bytes(&self, dir: &Path) -> io::Result<u64> {
        let _ = dir;
        Err(io::ErrorKind::Unsupported.into())
    }
    /// A number that is equal for directories on the same file system. By default the storage has only one.
    fn file_system(&self, dir: &Path) -> io::Result<u64> {
        let _ = dir;
        Ok(0)
    }
    /// Locks the lock file `path` exclusively. Fails with `ErrorKind::WouldBlock` if another process or this
    /// one holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>>;
}

/// An open file. Reads and writes have an explicit position, so that threads can share a handle without a
/// lock.
pub trait LogFile: Debug + Send + Sync {
    /// The length of the file in bytes, without reserved space.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Reads up to `buf.len()` bytes at `offset`. Returns 0 at the end of the file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills `buf` from `offset` on, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, mut buf: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buf.is_empty() {
            match self.read_at(buf, offset)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => {
                    buf = &mut buf[n..];
                    offset += n as u64;
                }
            }
        }
        Ok(())
    }
    /// Like [`LogFile::read_exact_at`], but never waits for the disk. Fails with `WouldBlock` if the bytes may
    /// not be in memory.
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let _ = (buf, offset);
        Err(io::ErrorKind::WouldBlock.into())
    }
    /// Writes all of `bufs`, one after another, from `offset` on. After an error any first part may be
    /// written.
    fn write_all_at(&self, bufs: &mut [IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Shortens the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves disk space for `len` bytes from `offset` on. Does **not** change the file's length, so that a
    /// crash leaves no garbage at the end. Fails with `StorageFull` if there is too little space. Does
    /// nothing if the file system does not support it.
    fn reserve(&self, offset: u64, len: u64) -> io::Result<()>;
    /// The disk space that the file uses, including reserved space. `None` if this is not known.
    fn allocated_bytes(&self) -> io::Result<Option<u64>> {
        Ok(None)
    }
    /// Whether no name leads to the file, so that nobody can open it. `false` if this is not known.
    fn is_nameless(&self) -> io::Result<bool> {
        Ok(false)
    }
    /// Releases the disk space that is reserved after the end of the file.
    fn release_reserved(&self) -> io::Result<()>;
    /// When the file was last modified, by the file system's clock. `None` if this is not known.
    fn modified(&self) -> io::Result<Option<Timestamp>> {
        Ok(None)
    }
    /// Sets the time that [`LogFile::modified`] returns, until the file is changed again. A power failure may
    /// restore the old time.
    fn set_modified(&self, at: Timestamp) -> io::Result<()> {
        let _ = at;
        Ok(())
    }
    /// Makes the file's content and length stable. An error is final: the caller must not repeat the call,
    /// because the kernel may have dropped the data.
    fn sync_data(&self) -> io::Result<()>;
    /// The first `len` bytes, without a copy if possible. The file must not be shortened while it is mapped.
    fn map(&self, len: usize) -> io::Result<Mapping>;
}
