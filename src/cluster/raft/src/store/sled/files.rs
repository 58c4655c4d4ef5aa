//! The files of the store: the lock file, the syncs that sled does not do, and the folder entries.

use crate::error::StoreError;
use sled::Db;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;
use std::thread;
use std::time::Duration;

/// sled's threads may hold its files for a short time after this process has dropped the last handle. The
/// store already holds its own lock then, so only this process can hold sled's lock, and it is safe to wait.
const SLED_LOCK_TRIES: u32 = 100;
const SLED_LOCK_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Files {
    /// Locked while the store is open.
    _lock: File,
}

impl Files {
    /// Locks `folder` and opens sled in it. Creates the folder if it does not exist.
    pub(super) fn open(folder: &Path, cache_bytes: u64) -> Result<(Files, Db), StoreError> {
        let created = !folder.exists();
        fs::create_dir_all(folder).map_err(io_failed("creating the folder"))?;
        if created && let Some(parent) = folder.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            sync_folder(parent)?;
        }
        let lock = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(folder.join("lock"))
            .map_err(io_failed("opening the lock file"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(StoreError::InUse { path: folder.to_owned() }),
            Err(TryLockError::Error(source)) => {
                return Err(StoreError::Io { action: "locking", source });
            }
        }
        let inner = folder.join("sled");
        sync_leftovers(&inner)?;
        let db = open_sled(&inner, cache_bytes)?;
        #[cfg(target_os = "linux")]
        super::synchronous::make_writes_durable(&inner.join("db"))
            .map_err(io_failed("switching to synchronous writes"))?;
        // What sled has written while it opened, and the names of the files, must be durable too.
        db.flush().map_err(super::failed("flushing"))?;
        for name in ["db", "conf"] {
            File::open(inner.join(name)).and_then(|file| file.sync_all()).map_err(io_failed("syncing"))?;
        }
        sync_folder(&inner)?;
        sync_folder(folder)?;
        Ok((Files { _lock: lock }, db))
    }
}

/// Syncs data that a killed process has left in the page cache. sled reads this data when it opens its files,
/// and then overwrites segments that are no longer needed.
fn sync_leftovers(folder: &Path) -> Result<(), StoreError> {
    match File::open(folder.join("db")) {
        Ok(db) => db.sync_all().map_err(io_failed("syncing"))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io_failed("opening")(error)),
    }
    sync_folder(folder)
}

fn open_sled(folder: &Path, cache_bytes: u64) -> Result<Db, StoreError> {
    let config = sled::Config::new()
        .path(folder)
        .cache_capacity(cache_bytes)
        .mode(sled::Mode::LowSpace)
        // The store flushes after each batch. A second flusher would only use CPU time on an idle machine.
        .flush_every_ms(None);
    let mut tries = 0;
    loop {
        match config.open() {
            Ok(db) => return Ok(db),
            Err(sled::Error::Io(error)) if is_sled_lock(&error) && tries < SLED_LOCK_TRIES => {
                tries += 1;
                thread::sleep(SLED_LOCK_PAUSE);
            }
            Err(sled::Error::Io(error)) if is_sled_lock(&error) => {
                return Err(StoreError::InUse { path: folder.to_owned() });
            }
            Err(error) => return Err(super::failed("opening")(error)),
        }
    }
}

fn is_sled_lock(error: &io::Error) -> bool {
    error.to_string().starts_with("could not acquire lock")
}

fn sync_folder(folder: &Path) -> Result<(), StoreError> {
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(io_failed("syncing a folder"))
}

fn io_failed(action: &'static str) -> impl Fn(io::Error) -> StoreError {
    move |source| StoreError::Io { action, source }
}
