//! The system calls of [`OsStorage`](super::OsStorage) that only Linux has. They make the log faster. It is
//! correct without them.

use super::SyncBatch;
use super::os::retry;
use rustix::fs::{FallocateFlags, Mode, OFlags};
use rustix::io::ReadWriteFlags;
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether this process has sent bytes from the page cache to a socket.
static HAS_SENT: AtomicBool = AtomicBool::new(false);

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

/// Fills `buf` from the page cache. Returns `false` if the bytes are not there, or the file system cannot tell.
pub(super) fn read_cached(file: &File, buf: &mut [u8], offset: u64) -> bool {
    let len = buf.len();
    rustix::io::preadv2(file, &mut [IoSliceMut::new(buf)], offset, ReadWriteFlags::NOWAIT) == Ok(len)
}

/// Sends bytes of a file to a socket without a copy.
pub(super) fn send(file: &File, socket: BorrowedFd<'_>, mut offset: u64, len: usize) -> io::Result<usize> {
    HAS_SENT.store(true, Ordering::Release);
    retry(|| rustix::fs::sendfile(socket, file, Some(&mut offset), len))
}

/// A file that is shortened loses whole blocks of the page cache, and a socket keeps their content. But the rest of
/// the block with the new end is set to zero. A block is at most a huge page, and begins at a multiple of its size.
pub(super) fn safe_cut_unit() -> u64 {
    let page = rustix::param::page_size() as u64;
    let pages_in_huge_page = page / size_of::<u64>() as u64;
    if HAS_SENT.load(Ordering::Acquire) { page * pages_in_huge_page } else { 1 }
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
