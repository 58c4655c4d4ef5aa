//! Kafka's producer snapshot, version 1: `<20 digits>.snapshot`. It contains the state before the offset in
//! its name.
//!
//! ```text
//!   i16 version (1) | u32 CRC-32C of all that follows | i32 count | count entries of 46 bytes, big-endian:
//!   i64 producer id, i16 epoch, i32 last sequence, i64 last offset, i32 offset delta, i64 timestamp,
//!   i32 coordinator epoch, i64 first offset of the open transaction (-1: none)
//! ```

use crate::state_file::{self, StateFileError};
use crate::storage::Storage;
use std::path::Path;
use thalweg_types::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, crc32c};

const VERSION: i16 = 1;
/// The start of the checksummed part, after the version and the checksum.
const CHECKED_FROM: usize = 6;
const HEADER_LEN: usize = 10;
const ENTRY_LEN: usize = 46;
const SUFFIX: &str = ".snapshot";
const NAME_DIGITS: usize = 20;

/// Why a snapshot is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The file is shorter than the header.
    #[error("the producer snapshot is cut short: {0} bytes")]
    Short(usize),
    /// The version is not 1.
    #[error("the producer snapshot has version {0}, this program reads 1")]
    Version(i16),
    /// The number of entries does not match the file's length.
    #[error("the producer snapshot announces {announced} entries in {bytes} bytes")]
    Count {
        /// The number of entries in the header.
        announced: i32,
        /// The number of bytes after the header.
        bytes: usize,
    },
    /// The checksum does not match.
    #[error("the producer snapshot's checksum is {found:#010x}, its content gives {expected:#010x}")]
    Checksum {
        /// The checksum of the content.
        expected: u32,
        /// The stored checksum.
        found: u32,
    },
    /// The snapshot is intact, but is not the one that was written under this name.
    #[error("the producer snapshot is a copy of another one")]
    Replaced,
}

/// One producer in a snapshot, with the values as stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotEntry {
    /// The producer.
    pub producer_id: ProducerId,
    /// The producer's newest epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of its last record. -1 if no batch of the epoch is known.
    pub last_sequence: Sequence,
    /// The offset of its last record. -1 if no batch of the epoch is known.
    pub last_offset: Offset,
    /// The last offset of the last batch minus its first offset.
    pub offset_delta: i32,
    /// The timestamp of the last batch or marker.
    pub timestamp: Timestamp,
    /// The coordinator epoch of the last marker. -1 before the first marker.
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction. -1 if there is none.
    pub current_txn_first_offset: Offset,
}

/// Encodes a snapshot.
pub fn encode_snapshot(entries: &[SnapshotEntry]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_LEN + entries.len() * ENTRY_LEN);
    bytes.extend_from_slice(&VERSION.to_be_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&(entries.len() as i32).to_be_bytes());
    for entry in entries {
        bytes.extend_from_slice(&entry.producer_id.get().to_be_bytes());
        bytes.extend_from_slice(&entry.producer_epoch.get().to_be_bytes());
        bytes.extend_from_slice(&entry.last_sequence.get().to_be_bytes());
        bytes.extend_from_slice(&entry.last_offset.get().to_be_bytes());
        bytes.extend_from_slice(&entry.offset_delta.to_be_bytes());
        bytes.extend_from_slice(&entry.timestamp.as_millis().to_be_bytes());
        bytes.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
        bytes.extend_from_slice(&entry.current_txn_first_offset.get().to_be_bytes());
    }
    let crc = crc32c::of(&bytes[CHECKED_FROM..]);
    bytes[2..CHECKED_FROM].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Removes the next `N` bytes. The caller has checked the length.
fn take<const N: usize>(bytes: &mut &[u8]) -> [u8; N] {
    let (head, rest) = bytes.split_first_chunk().expect("the length was checked against the layout");
    *bytes = rest;
    *head
}

/// Decodes a snapshot. Checks the number of entries against the length before it allocates memory.
pub fn decode_snapshot(bytes: &[u8]) -> Result<Vec<SnapshotEntry>, SnapshotError> {
    if bytes.len() < HEADER_LEN {
        return Err(SnapshotError::Short(bytes.len()));
    }
    let mut rest = bytes;
    let version = i16::from_be_bytes(take(&mut rest));
    if version != VERSION {
        return Err(SnapshotError::Version(version));
    }
    let found = u32::from_be_bytes(take(&mut rest));
    let announced = i32::from_be_bytes(take(&mut rest));
    if usize::try_from(announced).ok().and_then(|n| n.checked_mul(ENTRY_LEN)) != Some(rest.len()) {
        return Err(SnapshotError::Count { announced, bytes: rest.len() });
    }
    let expected = crc32c::of(&bytes[CHECKED_FROM..]);
    if found != expected {
        return Err(SnapshotError::Checksum { expected, found });
    }
    let mut entries = Vec::with_capacity(rest.len() / ENTRY_LEN);
    while !rest.is_empty() {
        entries.push(SnapshotEntry {
            producer_id: ProducerId(i64::from_be_bytes(take(&mut rest))),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(take(&mut rest))),
            last_sequence: Sequence(i32::from_be_bytes(take(&mut rest))),
            last_offset: Offset(i64::from_be_bytes(take(&mut rest))),
            offset_delta: i32::from_be_bytes(take(&mut rest)),
            timestamp: Timestamp(i64::from_be_bytes(take(&mut rest))),
            coordinator_epoch: i32::from_be_bytes(take(&mut rest)),
            current_txn_first_offset: Offset(i64::from_be_bytes(take(&mut rest))),
        });
    }
    Ok(entries)
}

/// The file name of the snapshot at an offset.
pub fn snapshot_file_name(offset: Offset) -> String {
    format!("{:0NAME_DIGITS$}{SUFFIX}", offset.get())
}

/// The offset in the file name of a snapshot. `None` for other names.
pub fn snapshot_offset(name: &str) -> Option<Offset> {
    let digits = name.strip_suffix(SUFFIX)?;
    let all_digits = digits.len() == NAME_DIGITS && digits.bytes().all(|b| b.is_ascii_digit());
    all_digits.then(|| digits.parse().ok().map(Offset)).flatten()
}

/// An encoded snapshot. It can be written without the log's lock.
#[derive(Debug, Clone)]
pub struct Snapshot {
    offset: Offset,
    bytes: Vec<u8>,
}

impl Snapshot {
    pub(super) fn new(offset: Offset, mut entries: Vec<SnapshotEntry>) -> Self {
        // The order of the map is random. Sorted entries give the same file for the same state.
        entries.sort_unstable_by_key(|entry| entry.producer_id);
        Snapshot { offset, bytes: encode_snapshot(&entries) }
    }

    /// The snapshot covers every batch below this offset.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The checksum in the file.
    pub fn checksum(&self) -> u32 {
        crc32c::of(&self.bytes[CHECKED_FROM..])
    }

    /// The file's content.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Writes the file to the partition's folder. The file is stable when this returns.
    pub fn write(&self, storage: &dyn Storage, dir: &Path) -> Result<(), StateFileError> {
        state_file::replace(storage, &dir.join(snapshot_file_name(self.offset)), &self.bytes)
    }

    /// Like [`Snapshot::write`], without syncs. A power cut can leave the file damaged.
    pub(crate) fn write_unsynced(&self, storage: &dyn Storage, dir: &Path) -> Result<(), StateFileError> {
        state_file::replace_unsynced(storage, &dir.join(snapshot_file_name(self.offset)), &self.bytes)
    }
}

/// The offsets of all snapshots in a folder, in no particular order.
pub(super) fn offsets(storage: &dyn Storage, dir: &Path) -> Result<Vec<Offset>, StateFileError> {
    let entries = storage.list(dir).map_err(|err| StateFileError::new(dir, err))?;
    Ok(entries.iter().filter_map(|entry| snapshot_offset(&entry.name)).collect())
}

/// Deletes the snapshots for whose offset `should_delete` returns true, and makes the deletion stable.
/// Returns their number.
pub(super) fn delete(
    storage: &dyn Storage,
    dir: &Path,
    should_delete: impl Fn(Offset) -> bool,
) -> Result<usize, StateFileError> {
    let mut count = 0;
    for offset in offsets(storage, dir)?.into_iter().filter(|offset| should_delete(*offset)) {
        let path = dir.join(snapshot_file_name(offset));
        storage.remove_file(&path).map_err(|err| StateFileError::new(&path, err))?;
        count += 1;
    }
    if count > 0 {
        // If a crash restored a snapshot above the log's end, the snapshot would be ahead of later appends.
        storage.sync_dir(dir).map_err(|err| StateFileError::new(dir, err))?;
    }
    Ok(count)
}

/// Returns the checksum of the snapshot that was written at an offset, if it is known.
pub type ChecksumAt<'a> = &'a dyn Fn(Offset) -> Option<u32>;

/// The newest valid snapshot above `log_start` and not above `end`. Deletes damaged snapshots.
pub(super) fn load_newest(
    storage: &dyn Storage,
    dir: &Path,
    log_start: Offset,
    end: Offset,
    checksum_at: ChecksumAt<'_>,
) -> Result<Option<(Offset, Vec<SnapshotEntry>)>, StateFileError> {
    let mut found = offsets(storage, dir)?;
    found.retain(|offset| *offset > log_start && *offset <= end);
    found.sort_unstable();
    while let Some(offset) = found.pop() {
        let path = dir.join(snapshot_file_name(offset));
        let decoded = match state_file::read(storage, &path) {
            Ok(Some(bytes)) => {
                let is_other = |known| known != crc32c::of(&bytes[CHECKED_FROM..]);
                let decoded = decode_snapshot(&bytes).and_then(|entries| {
                    match checksum_at(offset).is_some_and(is_other) {
                        true => Err(SnapshotError::Replaced),
                        false => Ok(entries),
                    }
                });
                decoded.map_err(|err| StateFileError::new(&path, err))
            }
            Ok(None) => continue,
            Err(err) => Err(err),
        };
        match decoded {
            Ok(entries) => return Ok(Some((offset, entries))),
            Err(err) if err.is_corrupt() => {
                tracing::warn!(path = %path.display(), error = %err, "damaged producer snapshot removed");
                delete(storage, dir, |found| found == offset)?;
            }
            Err(err) => return Err(err),
        }
    }
    Ok(None)
}
