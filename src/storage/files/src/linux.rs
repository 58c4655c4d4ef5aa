//! The system calls of [`OsStorage`](super::OsStorage) that only Linux has. They make the log faster. It is
//! correct without them.

use super::SyncBatch;
use super::os::retry;
use rustix::fs::{FallocateFlags, Mode, OFlags};
use rustix::io::ReadWriteFlags;
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::path::Path;
use std::sync::LazyLock;

/// Whether `syncfs` of the running kernel reports failed writes.
static SYNCFS_REPORTS_ERRORS: LazyLock<bool> =
    LazyLock::new(|| syncfs_reports_errors(&rustix::system::uname().release().to_string_lossy()));

/// Whether `syncfs` reports failed writes in this release of the kernel. It does since Linux 5.8.
fn syncfs_reports_errors(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse::<u32>);
    matches!((numbers.next(), numbers.next()), (Some(Ok(major)), Some(Ok(minor))) if (major, minor) >= (5, 8))
}

/// Starts a batch that syncs the whole file system of `dir`. `None` if the kernel would hide failed writes.
pub(super) fn begin_batch(dir: &Path) -> io::Result<Option<Box<dyn SyncBatch>>> {
    if !*SYNCFS_REPORTS_ERRORS {
        return Ok(None);
    }
    // Open the directory before anything is written, because the kernel reports to this handle only write
    // errors that occur after this.
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let dir = retry(|| rustix::fs::open(dir, flags, Mode::empty()))?;
    Ok(Some(Box::new(FileSystemBatch { dir: File::from(dir) })))
}

/// A batch that syncs the whole file system of a directory. This needs one journal commit instead of one for
/// each file.
struct FileSystemBatch {
    dir: File,
}

impl SyncBatch for FileSystemBatch {
    fn sync(self: Box<Self>) -> io::Result<()> {
        retry(|| rustix::fs::syncfs(&self.dir))
    }
}

/// Opens an existing file for direct I/O. `None` if the file system does not support that.
pub(super) fn open_direct(path: &Path) -> io::Result<Option<File>> {
    let flags = OFlags::RDWR | OFlags::DIRECT | OFlags::CLOEXEC;
    match retry(|| rustix::fs::open(path, flags, Mode::empty())) {
        Ok(file) => Ok(Some(File::from(file))),
        Err(err) if err.kind() == io::ErrorKind::InvalidInput => Ok(None),
        Err(err) => Err(err),
    }
}

/// Reads from the page cache. Returns `false` unless all bytes were there, and if the file system cannot tell.
pub(super) fn read_cached(file: &File, buf: &mut [u8], offset: u64) -> bool {
    let len = buf.len();
    rustix::io::preadv2(file, &mut [IoSliceMut::new(buf)], offset, ReadWriteFlags::NOWAIT) == Ok(len)
}

/// Reserves disk space without a change of the file's length. Does nothing if the file system does not
/// support that.
pub(super) fn reserve(file: &File, offset: u64, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    match retry(|| rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, offset, len)) {
        Err(err) if err.kind() == io::ErrorKind::Unsupported => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncfs_is_used_only_on_kernels_that_report_its_errors() {
        for release in ["5.8.0", "5.10.0-28-amd64", "6.1", "10.0-rc1"] {
            assert!(syncfs_reports_errors(release), "{release}");
        }
        for release in ["5.7.19", "5.4.0-150-generic", "4.18.0-513.el8.x86_64", "6", ""] {
            assert!(!syncfs_reports_errors(release), "{release}");
        }
    }
}
