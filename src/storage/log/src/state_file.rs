//! Small state files. They are read and replaced as a whole.
//!
//! A replacement is written to a temporary file and synced. Then it is renamed over the old file, and the
//! folder is synced. After a power failure the file has either the old content or the new one, never a
//! mixture (catalogue 14).

use crate::checkpoint::CheckpointError;
use crate::meta_properties::PropertiesError;
use crate::producer_state::SnapshotError;
use crate::storage::{OpenMode, Storage};
use std::ffi::OsString;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use thalweg_types::ErrorCode;

/// The largest state file that is read, in bytes. It has room for a million entries. A larger file cannot be
/// valid.
pub const MAX_STATE_FILE_BYTES: u64 = 64 << 20;

/// The end of the name of an incomplete replacement. After a crash such a file may be deleted.
pub const TEMP_SUFFIX: &str = ".tmp";

/// Why a state file could not be read or replaced.
#[derive(Debug, thiserror::Error)]
#[error("{}: {kind}", path.display())]
pub struct StateFileError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    #[source]
    pub kind: StateFileErrorKind,
}

/// What is wrong with a state file.
#[derive(Debug, thiserror::Error)]
pub enum StateFileErrorKind {
    /// The file system returned an error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is larger than [`MAX_STATE_FILE_BYTES`].
    #[error("the file has {0} bytes, more than any state file of this version")]
    TooLarge(u64),
    /// A checkpoint is damaged.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// A producer snapshot is damaged.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// `meta.properties` or `partition.metadata` is damaged, has another version, or has another owner.
    #[error(transparent)]
    Properties(#[from] PropertiesError),
}

impl StateFileError {
    pub(crate) fn new(path: &Path, kind: impl Into<StateFileErrorKind>) -> Self {
        StateFileError { path: path.to_owned(), kind: kind.into() }
    }

    /// The error code for API clients. All these errors concern the server, not the request.
    pub fn code(&self) -> ErrorCode {
        ErrorCode::StorageError
    }

    /// Whether the content is damaged, so that the file may be rebuilt. False for an error of the file
    /// system.
    pub fn is_corrupt(&self) -> bool {
        !matches!(self.kind, StateFileErrorKind::Io(_))
    }
}

/// Reads a whole state file. `None` if there is no file.
pub(crate) fn read(storage: &dyn Storage, path: &Path) -> Result<Option<Vec<u8>>, StateFileError> {
    read_up_to(storage, path, MAX_STATE_FILE_BYTES)
}

/// Like [`read`], for a file that may have `most` bytes.
pub(crate) fn read_up_to(
    storage: &dyn Storage,
    path: &Path,
    most: u64,
) -> Result<Option<Vec<u8>>, StateFileError> {
    let io = |err: io::Error| StateFileError::new(path, err);
    let file = match storage.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(err) => return Err(io(err)),
    };
    let len = file.len().map_err(io)?;
    if len > most {
        return Err(StateFileError::new(path, StateFileErrorKind::TooLarge(len)));
    }
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0).map_err(io)?;
    Ok(Some(bytes))
}

/// Replaces a state file. After a crash at any point the file has either the old or the new content.
pub(crate) fn replace(storage: &dyn Storage, path: &Path, bytes: &[u8]) -> Result<(), StateFileError> {
    write_and_rename(storage, path, bytes, true)?;
    storage.sync_dir(path.parent().unwrap_or(Path::new("."))).map_err(|err| StateFileError::new(path, err))
}

/// Like [`replace`], without waiting for the disk. A power cut can leave the file damaged until the file and
/// its folder are synced.
pub(crate) fn replace_unsynced(
    storage: &dyn Storage,
    path: &Path,
    bytes: &[u8],
) -> Result<(), StateFileError> {
    write_and_rename(storage, path, bytes, false)
}

fn write_and_rename(
    storage: &dyn Storage,
    path: &Path,
    bytes: &[u8],
    sync: bool,
) -> Result<(), StateFileError> {
    let io = |err: io::Error| StateFileError::new(path, err);
    let mut temp = OsString::from(path);
    temp.push(TEMP_SUFFIX);
    let temp = PathBuf::from(temp);
    let file = storage.open(&temp, OpenMode::Truncate).map_err(io)?;
    file.write_all_at(&mut [IoSlice::new(bytes)], 0).map_err(io)?;
    if sync {
        file.sync_data().map_err(io)?;
    }
    storage.rename(&temp, path).map_err(io)
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_sim_disk::SimStorage;

    #[test]
    fn a_power_cut_at_any_call_leaves_the_old_or_the_new_content() {
        let path = Path::new("/d/checkpoint");
        for cut in 0..8 {
            for seed in 0..40 {
                let sim = SimStorage::new(seed);
                sim.create_dir_all(Path::new("/d")).unwrap();
                replace(&sim, path, &[1; 2000]).unwrap();
                sim.cut_after_ops(cut);
                let done = replace(&sim, path, &[2; 3000]).is_ok();
                sim.restart();
                let found = read(&sim, path).unwrap().unwrap();
                if done {
                    assert_eq!(found, [2; 3000]);
                } else {
                    assert!(found == [1; 2000] || found == [2; 3000], "cut {cut}, seed {seed}");
                }
            }
        }
    }

    #[test]
    fn an_oversized_file_is_refused_before_it_is_read() {
        let sim = SimStorage::new(1);
        let path = Path::new("/big");
        sim.open(path, OpenMode::Create).unwrap().set_len(MAX_STATE_FILE_BYTES + 1).unwrap();
        let err = read(&sim, path).unwrap_err();
        assert!(matches!(err.kind, StateFileErrorKind::TooLarge(_)) && err.is_corrupt());
        assert!(read(&sim, Path::new("/none")).unwrap().is_none());
    }
}
