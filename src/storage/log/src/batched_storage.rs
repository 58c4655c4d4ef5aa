//! [`BatchedStorage`]: writes many small files with two syncs of the file system instead of several for each file.

use crate::parallel::for_all;
use crate::storage::{DirEntry, DirLock, LogFile, Mapping, OpenMode, Storage};
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_types::Timestamp;

/// A storage whose syncs do nothing and whose renames wait. [`BatchedStorage::finish`] makes everything
/// stable:
///
/// ```text
///   write files ─► sync all ─► rename them ─► sync all
/// ```
/// So a state file that is replaced by a rename has its old or its new content after a crash, as without a
/// batch.
#[derive(Debug)]
pub(crate) struct BatchedStorage {
    storage: Arc<dyn Storage>,
    renames: Mutex<Vec<(PathBuf, PathBuf)>>,
}

impl BatchedStorage {
    /// Writes to `storage`.
    pub fn new(storage: Arc<dyn Storage>) -> BatchedStorage {
        BatchedStorage { storage, renames: Mutex::default() }
    }

    /// Runs `write`, and makes everything below `dir` stable that it has written. Returns `None` without a
    /// call of `write` if the storage does not support batches. Up to `threads` threads rename the files.
    pub fn finish(&self, dir: &Path, threads: usize, write: impl FnOnce()) -> io::Result<Option<()>> {
        let Some(batch) = self.storage.begin_batch(dir)? else { return Ok(None) };
        write();
        batch.sync()?;
        let renames = std::mem::take(&mut *self.renames.lock());
        if renames.is_empty() {
            return Ok(Some(()));
        }
        let Some(batch) = self.storage.begin_batch(dir)? else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        for_all(&renames, threads, |(from, to)| self.storage.rename(from, to))?;
        batch.sync().map(Some)
    }
}

impl Storage for BatchedStorage {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.storage.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.storage.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.storage.exists(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn LogFile>> {
        Ok(Arc::new(BatchedFile(self.storage.open(path, mode)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut renames = self.renames.lock();
        renames.push((from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.storage.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.storage.remove_dir_all(dir)
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn available_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.storage.available_bytes(dir)
    }

    fn capacity_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.storage.capacity_bytes(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        self.storage.lock(path)
    }
}

/// A file of a batch. Only the batch syncs it.
#[derive(Debug)]
struct BatchedFile(Arc<dyn LogFile>);

impl LogFile for BatchedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn write_all_at(&self, bufs: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bufs, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        self.0.reserve(offset, len)
    }

    fn is_nameless(&self) -> io::Result<bool> {
        self.0.is_nameless()
    }

    fn release_reserved(&self) -> io::Result<()> {
        self.0.release_reserved()
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        self.0.modified()
    }

    fn set_modified(&self, at: Timestamp) -> io::Result<()> {
        self.0.set_modified(at)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn map(&self, len: usize) -> io::Result<Mapping> {
        self.0.map(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_file::{read, replace};
    use crate::storage::OsStorage;

    #[test]
    fn replaced_files_have_their_new_content_after_the_batch() {
        let folder = tempfile::tempdir().unwrap();
        let (storage, path) = (Arc::new(OsStorage::new()), folder.path().join("state"));
        replace(&*storage, &path, b"old").unwrap();
        let batched = BatchedStorage::new(storage.clone());
        let done = batched.finish(folder.path(), 2, || {
            replace(&batched, &path, b"new").unwrap();
            assert_eq!(read(&*storage, &path).unwrap().unwrap(), b"old", "nothing is stable yet");
        });
        assert_eq!(done.unwrap(), Some(()));
        assert_eq!(read(&*storage, &path).unwrap().unwrap(), b"new");
    }
}
