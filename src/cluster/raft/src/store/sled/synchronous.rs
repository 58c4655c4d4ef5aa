//! Makes each write of sled durable before it returns.
//!
//! On Linux, sled follows a write with `sync_file_range`, which syncs neither the file's size nor the disk's
//! cache. sled still treats the write as durable: it reuses the segments that the write replaces, and each new
//! segment states up to where the log is durable. If a power failure keeps such a segment and loses an earlier
//! one, sled's recovery finds no valid end, and erases the whole log. A sync after each batch does not help,
//! because one batch can fill several segments.
//!
//! sled has no option for this and does not expose its file. `O_DSYNC` cannot be set on an open file either.
//! So the file is opened again with this flag, and takes the place of sled's descriptor.

use rustix::fs::OFlags;
use rustix::io::DupFlags;
use std::fs::{self, File};
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

/// Makes sled's writes to its file at `path` synchronous. The caller holds the store's lock and keeps sled
/// open during the call.
pub(super) fn make_writes_durable(path: &Path) -> io::Result<()> {
    let descriptor = descriptor_of(path)?;
    let flags = OFlags::DSYNC.bits().cast_signed();
    let file = File::options().read(true).write(true).custom_flags(flags).open(path)?;
    #[allow(unsafe_code, reason = "sled does not expose its file")]
    // SAFETY: sled keeps the descriptor open until the caller drops it. This code never closes it. `dup3`
    // replaces it in one step, and sled reads and writes only at explicit positions.
    let mut target = ManuallyDrop::new(unsafe { OwnedFd::from_raw_fd(descriptor) });
    rustix::io::dup3(&file, &mut target, DupFlags::CLOEXEC)?;
    // sled's lock belonged to the replaced file. The next open waits for this lock until sled has closed.
    file.lock()
}

/// The only descriptor with which this process has opened the file at `path`.
fn descriptor_of(path: &Path) -> io::Result<RawFd> {
    let identity = |path: &Path| fs::metadata(path).map(|file| (file.dev(), file.ino()));
    let wanted = identity(path)?;
    let descriptors = fs::read_dir("/proc/self/fd")
        .map_err(|error| io::Error::new(error.kind(), format!("/proc must be mounted: {error}")))?;
    let mut found = Vec::new();
    for entry in descriptors {
        let entry = entry?;
        // Other threads close their descriptors meanwhile, so an error only means that this is not the file.
        if identity(&entry.path()).is_ok_and(|file| file == wanted) {
            found.extend(entry.file_name().to_str().and_then(|name| name.parse::<RawFd>().ok()));
        }
    }
    match found[..] {
        [descriptor] => Ok(descriptor),
        _ => Err(io::Error::other(format!("the file is open {} times in this process", found.len()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Identity;
    use crate::store::sled::SledStore;
    use thalweg_types::NodeId;

    #[test]
    fn sled_writes_synchronously_and_keeps_its_lock() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("sled/db");
        for _ in ["a new store", "an existing store"] {
            let _store =
                SledStore::open(folder.path(), Identity { cluster_id: None, node_id: NodeId(1) }).unwrap();
            let info =
                fs::read_to_string(format!("/proc/self/fdinfo/{}", descriptor_of(&path).unwrap())).unwrap();
            let flags = info.lines().find_map(|line| line.strip_prefix("flags:")).unwrap();
            let flags = OFlags::from_bits_retain(u32::from_str_radix(flags.trim(), 8).unwrap());
            assert!(flags.contains(OFlags::DSYNC | OFlags::RDWR | OFlags::CLOEXEC), "{flags:?}");
            assert!(File::open(&path).unwrap().try_lock().is_err());
        }
    }
}
