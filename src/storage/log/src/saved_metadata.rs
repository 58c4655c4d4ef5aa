//! A copy of the cluster's metadata, saved in each data directory beside the logs.
//!
//! After a restart the copy shows which partitions belonged to this broker, and whether the controllers'
//! metadata continues it. The content is defined elsewhere; this file only adds a checksum. Kafka has no such
//! file, and older versions ignore it.

use crate::state_file::{self, StateFileError};
use crate::storage::Storage;
use std::path::{Path, PathBuf};
use thalweg_types::crc32c;

/// The name of the file in each data directory.
pub const SAVED_METADATA: &str = "cluster-metadata.image";

/// The largest file that is read, in bytes. The metadata of the largest cluster fits.
const MAX_BYTES: u64 = 512 << 20;

/// Length of the checksum at the start of the file: a big-endian CRC-32C of the metadata.
const CHECKSUM_BYTES: usize = 4;

/// Reads the copies of all data directories. A missing or damaged copy is skipped. It is only needed as
/// evidence, so nothing else is lost.
pub fn read_saved_metadata(storage: &dyn Storage, dirs: &[PathBuf]) -> Vec<Vec<u8>> {
    let read = |dir: &PathBuf| match state_file::read_up_to(storage, &dir.join(SAVED_METADATA), MAX_BYTES) {
        Ok(None) => None,
        Ok(Some(bytes)) => match bytes.split_first_chunk::<CHECKSUM_BYTES>() {
            Some((checksum, metadata)) if u32::from_be_bytes(*checksum) == crc32c::of(metadata) => {
                Some(metadata.to_vec())
            }
            _ => {
                tracing::warn!(dir = %dir.display(), "the saved metadata is damaged; it is ignored");
                None
            }
        },
        Err(error) => {
            tracing::warn!(%error, "the saved metadata cannot be read; it is ignored");
            None
        }
    };
    dirs.iter().filter_map(read).collect()
}

/// Replaces the copy in a data directory. The file is stable when this returns.
pub(crate) fn write(storage: &dyn Storage, dir: &Path, metadata: &[u8]) -> Result<(), StateFileError> {
    let mut bytes = crc32c::of(metadata).to_be_bytes().to_vec();
    bytes.extend_from_slice(metadata);
    state_file::replace(storage, &dir.join(SAVED_METADATA), &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::OpenMode;
    use thalweg_sim_disk::SimStorage;

    #[test]
    fn it_survives_a_power_cut_and_damage_is_noticed() {
        let sim = SimStorage::new(1);
        let dirs = [PathBuf::from("/a"), PathBuf::from("/b"), PathBuf::from("/c")];
        for dir in &dirs {
            sim.create_dir_all(dir).unwrap();
        }
        write(&sim, &dirs[0], b"one").unwrap();
        write(&sim, &dirs[1], b"another").unwrap();
        sim.power_cut_strict();
        assert_eq!(read_saved_metadata(&sim, &dirs), [b"one".to_vec(), b"another".to_vec()]);
        sim.flip_bit(&dirs[1].join(SAVED_METADATA), 6, 1).unwrap();
        sim.open(&dirs[2].join(SAVED_METADATA), OpenMode::Create).unwrap();
        assert_eq!(read_saved_metadata(&sim, &dirs), [b"one".to_vec()]);
    }
}
