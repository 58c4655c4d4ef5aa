//! Reads the files of a log without a server. Lists their entries and checks them for damage.
//!
//! Files are only read, in pieces of limited size. A server may write to them meanwhile. The length of a file
//! is read once, and later bytes are ignored. A batch that a running server has only partly written is
//! reported as [`FindingKind::IncompleteTail`]. This is less severe than damage ([`Severity::Torn`]).
//!
//! | file | entries | what is checked |
//! |---|---|---|
//! | `.log` | batches | header, CRC and records; offsets and epochs increase; gaps only where the partition was compacted; no offset below the file's name; no bytes after the last batch |
//! | `.index` | offset, position | both increase; an undamaged batch that ends at the offset begins at the position |
//! | `.timeindex` | timestamp, offset | both increase; the batch with the offset is the first with the timestamp |
//! | `.txnindex` | aborted transactions | the offsets increase; each entry has an abort marker, and each aborted transaction with records in the segment has an entry |
//! | `.snapshot` | producers | checksum, length |
//! | `leader-epoch-checkpoint` | epochs | format; both values increase |
//! | the other `-checkpoint` files | partitions, offsets | format |

mod aborted;
mod finding;
mod index;
mod segment;
#[cfg(test)]
mod tests;
mod verify;

pub use finding::{Finding, FindingKind, MAX_FINDINGS, Report, Severity};
pub use segment::{BatchEntry, Batches};
pub use verify::verify;

use crate::checkpoint::{self, PartitionOffset};
use crate::leader_epoch::EpochStart;
use crate::producer_state::{SnapshotEntry, decode_snapshot};
use crate::state_file::{self, StateFileError};
use crate::storage::Storage;
use index::IndexEntries;
use std::io;
use std::path::{Path, PathBuf};
use thalweg_types::{ErrorCode, Offset, ProducerId, Timestamp};

/// The kind of a file, as its name says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    /// `<20 digits>.log`.
    Log,
    /// `<20 digits>.index`.
    OffsetIndex,
    /// `<20 digits>.timeindex`.
    TimeIndex,
    /// `<20 digits>.txnindex`.
    AbortedTransactions,
    /// `<20 digits>.snapshot`.
    ProducerSnapshot,
    /// `leader-epoch-checkpoint`.
    LeaderEpochs,
    /// `recovery-point-offset-checkpoint` and similar files.
    OffsetCheckpoint,
}

/// The end of the names of offset checkpoints.
const OFFSET_CHECKPOINT_SUFFIX: &str = "-offset-checkpoint";
/// The number of digits in the name of a segment's file.
const NAME_DIGITS: usize = 20;

impl FileKind {
    /// The kind of the file at `path`. `None` if the name is unknown.
    pub fn of(path: &Path) -> Option<FileKind> {
        let name = path.file_name()?.to_str()?;
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("log") => Some(FileKind::Log),
            Some("index") => Some(FileKind::OffsetIndex),
            Some("timeindex") => Some(FileKind::TimeIndex),
            Some("txnindex") => Some(FileKind::AbortedTransactions),
            Some("snapshot") => Some(FileKind::ProducerSnapshot),
            _ if name == crate::leader_epoch::LEADER_EPOCH_CHECKPOINT => Some(FileKind::LeaderEpochs),
            _ if name.ends_with(OFFSET_CHECKPOINT_SUFFIX) => Some(FileKind::OffsetCheckpoint),
            _ => None,
        }
    }
}

/// The base offset in the name of a segment's file. `None` if the name does not consist of 20 digits.
pub fn base_offset_of(path: &Path) -> Option<Offset> {
    let stem = path.file_stem()?.to_str()?;
    let all_digits = stem.len() == NAME_DIGITS && stem.bytes().all(|b| b.is_ascii_digit());
    all_digits.then(|| stem.parse().ok().map(Offset)).flatten()
}

/// Why a file cannot be read at all.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// The file system returned an error.
    #[error("cannot read {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file does not belong to a log.
    #[error(
        "{} is none of a log's files; expected .log, .index, .timeindex, .txnindex, .snapshot or a checkpoint",
        .0.display()
    )]
    UnknownKind(PathBuf),
    /// The name of an index does not consist of 20 digits. The offsets in its entries are relative to the
    /// offset in its name.
    #[error("the name of {} must be 20 digits, the segment's base offset", .0.display())]
    NoBaseOffset(PathBuf),
    /// A checkpoint or snapshot is damaged, so that its entries cannot be listed.
    #[error(transparent)]
    StateFile(#[from] StateFileError),
}

impl DumpError {
    fn io(path: &Path) -> impl Fn(io::Error) -> DumpError + '_ {
        |source| DumpError::Io { path: path.to_owned(), source }
    }

    /// The error code for a tool's exit status.
    pub fn code(&self) -> ErrorCode {
        match self {
            DumpError::Io { .. } | DumpError::StateFile(_) => ErrorCode::StorageError,
            DumpError::UnknownKind(_) | DumpError::NoBaseOffset(_) => ErrorCode::InvalidRequest,
        }
    }
}

/// One entry of a file.
#[derive(Debug, Clone)]
pub enum Entry {
    /// An entry of a `.log`.
    Batch(BatchEntry),
    /// An entry of an `.index`: the batch that ends at `offset` begins at `position`.
    Position {
        /// The batch's last offset.
        offset: Offset,
        /// The start of the batch in the `.log`, in bytes.
        position: u64,
    },
    /// An entry of a `.timeindex`: no record up to `offset` has a later timestamp than `timestamp`.
    Time {
        /// The largest timestamp so far.
        timestamp: Timestamp,
        /// The last offset of the first batch with this timestamp.
        offset: Offset,
    },
    /// An entry of a `.txnindex`: an aborted transaction.
    Aborted {
        /// The version of the entry.
        version: i16,
        /// The transaction's producer.
        producer_id: ProducerId,
        /// The transaction's first offset.
        first_offset: Offset,
        /// The offset of its marker.
        last_offset: Offset,
        /// The last stable offset after the marker.
        last_stable_offset: Offset,
    },
    /// An entry of a `.snapshot`.
    Producer(SnapshotEntry),
    /// An entry of a `leader-epoch-checkpoint`.
    Epoch(EpochStart),
    /// An entry of an offset checkpoint.
    Partition(PartitionOffset),
}

/// The entries of a file, in the file's order. Stops at the first entry that cannot be read. [`verify`]
/// reports the reason.
pub enum Entries {
    /// The entries of a `.log`.
    Batches(Batches),
    /// The entries of an index.
    Index(IndexEntries),
    /// The entries of a small file, which is read as a whole.
    Small(std::vec::IntoIter<Entry>),
}

impl std::fmt::Debug for Entries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Entries")
    }
}

/// Opens a file to list its entries.
pub fn open(storage: &dyn Storage, path: &Path) -> Result<Entries, DumpError> {
    match FileKind::of(path).ok_or_else(|| DumpError::UnknownKind(path.to_owned()))? {
        FileKind::Log => Ok(Entries::Batches(Batches::open(storage, path)?)),
        kind @ (FileKind::OffsetIndex | FileKind::TimeIndex | FileKind::AbortedTransactions) => {
            Ok(Entries::Index(IndexEntries::open(storage, path, kind)?))
        }
        kind => Ok(Entries::Small(small_entries(storage, path, kind)?.into_iter())),
    }
}

fn small_entries(storage: &dyn Storage, path: &Path, kind: FileKind) -> Result<Vec<Entry>, DumpError> {
    let bytes = state_file::read(storage, path)?
        .ok_or_else(|| DumpError::io(path)(io::ErrorKind::NotFound.into()))?;
    match kind {
        FileKind::ProducerSnapshot => {
            let entries = decode_snapshot(&bytes).map_err(|err| StateFileError::new(path, err))?;
            Ok(entries.into_iter().map(Entry::Producer).collect())
        }
        FileKind::LeaderEpochs => {
            Ok(checkpoint_entries(path, &bytes)?.into_iter().map(Entry::Epoch).collect())
        }
        _ => Ok(checkpoint_entries(path, &bytes)?.into_iter().map(Entry::Partition).collect()),
    }
}

fn checkpoint_entries<E: checkpoint::CheckpointEntry>(
    path: &Path,
    bytes: &[u8],
) -> Result<Vec<E>, DumpError> {
    Ok(checkpoint::decode(bytes).map_err(|err| StateFileError::new(path, err))?)
}

impl Iterator for Entries {
    type Item = Result<Entry, DumpError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Entries::Batches(batches) => Some(batches.next()?.map(Entry::Batch)),
            Entries::Index(index) => Some(index.next()?.map(|entry| entry.shown)),
            Entries::Small(entries) => entries.next().map(Ok),
        }
    }
}
