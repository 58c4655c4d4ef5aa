//! The state files of a data directory: the `.lock` file, the marker of a clean shutdown, and the notes about
//! damage and registration.

use crate::state_file::{self, StateFileError, TEMP_SUFFIX};
use crate::storage::{DirLock, Storage};
use std::io;
use std::path::{Path, PathBuf};
use thalweg_types::{BrokerEpoch, ErrorCode};

/// The name of the lock file in each data directory.
pub const LOCK_FILE: &str = ".lock";
/// The name of the clean-shutdown marker in each data directory. The file exists only between a clean
/// shutdown and the next start.
pub const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";

/// The name of the file that marks lost stable records. It exists until the records are copied again. Not in
/// Kafka.
pub const DAMAGE_FILE: &str = ".thalweg_damaged";

/// The name of the file with the broker epoch of the last registration. Not in Kafka.
pub const REGISTRATION_FILE: &str = ".thalweg_registration";

/// Why a data directory could not be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process, or another part of this process, uses the directory.
    #[error("the data folder {} is in use by another process; stop it or choose another folder", .0.display())]
    InUse(PathBuf),
    /// The lock file could not be opened.
    #[error("cannot lock the data folder {}: {source}", dir.display())]
    Io {
        /// The directory.
        dir: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl LockError {
    /// The error code for API clients.
    pub fn code(&self) -> ErrorCode {
        ErrorCode::StorageError
    }
}

/// Locks a data directory for this process until the result is dropped.
pub fn lock(storage: &dyn Storage, dir: &Path) -> Result<Box<dyn DirLock>, LockError> {
    storage.lock(&dir.join(LOCK_FILE)).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => LockError::InUse(dir.to_owned()),
        _ => LockError::Io { dir: dir.to_owned(), source },
    })
}

/// How the data directory was last closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastShutdown {
    /// All logs were closed, so no recovery is needed. The value is the broker epoch at that time, if it was
    /// stored.
    Clean(Option<BrokerEpoch>),
    /// All logs must be recovered.
    Unclean,
}

/// Reads the clean-shutdown marker and deletes it. The deletion is stable **before** this returns: after a
/// crash or a full disk during the recovery, the next start must not find a marker (catalogue 13).
pub fn take_clean_shutdown(storage: &dyn Storage, dir: &Path) -> Result<LastShutdown, StateFileError> {
    let path = dir.join(CLEAN_SHUTDOWN_FILE);
    let found = state_file::read(storage, &path)?;
    let Some(bytes) = found else { return Ok(LastShutdown::Unclean) };
    storage.remove_file(&path).map_err(|err| StateFileError::new(&path, err))?;
    storage.sync_dir(dir).map_err(|err| StateFileError::new(dir, err))?;
    Ok(LastShutdown::Clean(broker_epoch(&bytes)))
}

/// Writes the clean-shutdown marker. This must be the last write to the directory, after every log is closed
/// and synced.
pub fn write_clean_shutdown(
    storage: &dyn Storage,
    dir: &Path,
    broker_epoch: Option<BrokerEpoch>,
) -> Result<(), StateFileError> {
    let epoch = broker_epoch.map_or(-1, BrokerEpoch::get);
    let text = format!("{{\"version\":0,\"brokerEpoch\":{epoch}}}");
    state_file::replace(storage, &dir.join(CLEAN_SHUTDOWN_FILE), text.as_bytes())
}

/// Whether the directory lost stable records that were not copied again yet.
pub fn is_damaged(storage: &dyn Storage, dir: &Path) -> Result<bool, StateFileError> {
    let path = dir.join(DAMAGE_FILE);
    storage.exists(&path).map_err(|err| StateFileError::new(&path, err))
}

/// Marks the directory as one that lost stable records. Call this before the recovery points are lowered:
/// they show the loss, and a crash after that must not hide it.
pub fn mark_damaged(storage: &dyn Storage, dir: &Path) -> Result<(), StateFileError> {
    state_file::replace(storage, &dir.join(DAMAGE_FILE), b"records that were stable are gone\n")
}

/// Reads the broker epoch under which the directory was last used. `None` if no epoch was stored.
pub fn read_registration(storage: &dyn Storage, dir: &Path) -> Result<Option<BrokerEpoch>, StateFileError> {
    let found = state_file::read(storage, &dir.join(REGISTRATION_FILE))?;
    let text = found.as_deref().and_then(|bytes| std::str::from_utf8(bytes).ok());
    Ok(text.and_then(|text| text.trim().parse().ok()).map(BrokerEpoch))
}

/// Stores the broker epoch under which the directory is used from now on. An older copy of the directory can
/// then be recognised.
pub fn write_registration(
    storage: &dyn Storage,
    dir: &Path,
    broker_epoch: BrokerEpoch,
) -> Result<(), StateFileError> {
    let text = format!("{}\n", broker_epoch.get());
    state_file::replace(storage, &dir.join(REGISTRATION_FILE), text.as_bytes())
}

/// Deletes the mark of lost records once nothing is missing. A crash may restore the mark. The next start
/// then reports damage again, and the broker may have to leave the ISR of its partitions.
pub fn forget_damage(storage: &dyn Storage, dir: &Path) -> Result<(), StateFileError> {
    let path = dir.join(DAMAGE_FILE);
    storage.remove_file(&path).map_err(|err| StateFileError::new(&path, err))
}

/// The broker epoch in the marker's JSON. `None` if the marker is empty, as older Kafka versions wrote it, or
/// malformed.
fn broker_epoch(bytes: &[u8]) -> Option<BrokerEpoch> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (_, rest) = text.split_once("\"brokerEpoch\"")?;
    let rest = rest.trim_start().strip_prefix(':')?.trim_start();
    let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
    digits.parse().ok().map(BrokerEpoch)
}

/// Deletes incomplete replacement files that a crash left in a folder. Returns their number.
pub fn remove_leftovers(storage: &dyn Storage, dir: &Path) -> Result<usize, StateFileError> {
    let io = |err| StateFileError::new(dir, err);
    let mut count = 0;
    for entry in storage.list(dir).map_err(io)? {
        if !entry.is_dir && entry.name.ends_with(TEMP_SUFFIX) {
            storage.remove_file(&dir.join(&entry.name)).map_err(io)?;
            count += 1;
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::OpenMode;
    use thalweg_sim_disk::{FaultError, OpKind, SimStorage};

    const DIR: &str = "/data";

    fn folder(seed: u64) -> SimStorage {
        let sim = SimStorage::new(seed);
        sim.create_dir_all(Path::new(DIR)).unwrap();
        sim
    }

    #[test]
    fn a_folder_in_use_is_refused_with_the_reason() {
        let sim = folder(1);
        let held = lock(&sim, Path::new(DIR)).unwrap();
        let err = lock(&sim, Path::new(DIR)).unwrap_err();
        assert!(matches!(err, LockError::InUse(_)) && err.to_string().contains("in use"), "{err}");
        drop(held);
        lock(&sim, Path::new(DIR)).unwrap();
        assert!(matches!(lock(&sim, Path::new("/none")), Err(LockError::Io { .. })));
    }

    #[test]
    fn the_marker_counts_once() {
        let sim = folder(1);
        let dir = Path::new(DIR);
        assert_eq!(take_clean_shutdown(&sim, dir).unwrap(), LastShutdown::Unclean);
        write_clean_shutdown(&sim, dir, Some(BrokerEpoch(42))).unwrap();
        sim.power_cut_strict();
        let text = state_file::read(&sim, &dir.join(CLEAN_SHUTDOWN_FILE)).unwrap().unwrap();
        assert_eq!(text, b"{\"version\":0,\"brokerEpoch\":42}");
        assert_eq!(take_clean_shutdown(&sim, dir).unwrap(), LastShutdown::Clean(Some(BrokerEpoch(42))));
        assert_eq!(take_clean_shutdown(&sim, dir).unwrap(), LastShutdown::Unclean);
    }

    #[test]
    fn a_crash_after_the_marker_was_taken_finds_none() {
        for seed in 0..50 {
            let sim = folder(seed);
            write_clean_shutdown(&sim, Path::new(DIR), None).unwrap();
            assert_eq!(take_clean_shutdown(&sim, Path::new(DIR)).unwrap(), LastShutdown::Clean(None));
            sim.power_cut();
            assert_eq!(take_clean_shutdown(&sim, Path::new(DIR)).unwrap(), LastShutdown::Unclean);
        }
    }

    #[test]
    fn a_marker_that_cannot_be_removed_for_good_stops_the_start() {
        for op in [OpKind::Remove, OpKind::SyncDir] {
            let sim = folder(1);
            write_clean_shutdown(&sim, Path::new(DIR), None).unwrap();
            sim.fail_nth(&[op], 1, FaultError::Io);
            assert!(take_clean_shutdown(&sim, Path::new(DIR)).is_err(), "{op:?}");
        }
    }

    #[test]
    fn odd_markers_are_clean_without_an_epoch() {
        for text in
            ["", "{", "{\"brokerEpoch\":}", "{\"brokerEpoch\":-1}", "{\"brokerEpoch\":99999999999999999999}"]
        {
            assert_eq!(broker_epoch(text.as_bytes()), None, "{text}");
        }
        assert_eq!(broker_epoch(b"{ \"version\" : 0, \"brokerEpoch\" : 7 }"), Some(BrokerEpoch(7)));
        assert_eq!(broker_epoch(b"\xff"), None);
    }

    #[test]
    fn unfinished_replacements_are_removed() {
        let sim = folder(1);
        for name in ["checkpoint.tmp", "checkpoint"] {
            sim.open(&Path::new(DIR).join(name), OpenMode::Create).unwrap();
        }
        sim.create_dir_all(&Path::new(DIR).join("topic.tmp")).unwrap();
        assert_eq!(remove_leftovers(&sim, Path::new(DIR)).unwrap(), 1);
        assert_eq!(sim.list(Path::new(DIR)).unwrap().len(), 2);
    }
}
