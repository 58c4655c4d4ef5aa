//! The errors of a log. Each error has the error code that API clients get.

use crate::log::Fenced;
use crate::meta_properties::PropertiesError;
use crate::state_file::{StateFileError, StateFileErrorKind};
use rustix::io::Errno;
use std::io;
use std::path::{Path, PathBuf};
use thalweg_types::batch::BatchError;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition};

/// An error of the file system or of the data directory.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file operation failed. The log is as it was before.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A checkpoint or snapshot could not be read or written.
    #[error(transparent)]
    StateFile(#[from] StateFileError),
    /// An earlier append failed, and the bytes that it left could not be removed. Reads go on. Appends are
    /// refused until the log is reopened.
    #[error("the log {partition} failed earlier and takes no appends until it is opened again")]
    LogFailed {
        /// The log.
        partition: TopicPartition,
    },
    /// A sync in the data directory failed. The kernel may have dropped the written data, so the directory
    /// takes no writes until a restart.
    #[error("the data directory {} failed and takes no writes until a restart: {reason}", dir.display())]
    DirFailed {
        /// The data directory.
        dir: PathBuf,
        /// The first failure.
        reason: String,
    },
    /// The log was closed, for example at shutdown.
    #[error("the log {partition} is closed")]
    Closed {
        /// The log.
        partition: TopicPartition,
    },
    /// The partition was deleted from this broker.
    #[error("the log {partition} was deleted")]
    Deleted {
        /// The log.
        partition: TopicPartition,
    },
}

impl StorageError {
    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        StorageError::Io { action, path: path.to_owned(), source }
    }

    /// The error code for API clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            StorageError::Deleted { .. } => ErrorCode::UnknownPartition,
            StorageError::Closed { .. } => ErrorCode::ShuttingDown,
            _ => ErrorCode::StorageError,
        }
    }

    /// Whether the cause is a temporary shortage of disk space or file handles.
    pub(crate) fn is_shortage(&self) -> bool {
        if self.is_full() {
            return true;
        }
        let StorageError::Io { source, .. } = self else { return false };
        matches!(Errno::from_io_error(source), Some(Errno::MFILE | Errno::NFILE))
    }

    /// Whether an existing file is missing, shorter than expected, or unreadable.
    pub(crate) fn is_lost_file(&self) -> bool {
        let StorageError::Io { source, .. } = self else { return false };
        matches!(source.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound)
            || Errno::from_io_error(source) == Some(Errno::IO)
    }

    /// Whether the disk or its quota is full.
    pub fn is_full(&self) -> bool {
        self.io_error().is_some_and(is_full)
    }

    /// Whether a write failed because the disk or the folder is broken, gone or read-only. Errors that could
    /// hit all replicas at once, such as a shortage or a file that is too large, do not count.
    pub(crate) fn is_broken_disk(&self) -> bool {
        use Errno as E;
        let Some(source) = self.io_error() else { return false };
        // ext4 and XFS report damage of their own structures in this way.
        #[cfg(target_os = "linux")]
        if Errno::from_io_error(source) == Some(E::UCLEAN) {
            return true;
        }
        matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
            || matches!(
                Errno::from_io_error(source),
                Some(E::IO | E::ROFS | E::NODEV | E::NXIO | E::STALE | E::NOTCONN | E::NOTDIR | E::BADMSG)
            )
    }

    fn io_error(&self) -> Option<&io::Error> {
        match self {
            StorageError::Io { source, .. }
            | StorageError::StateFile(StateFileError { kind: StateFileErrorKind::Io(source), .. }) => {
                Some(source)
            }
            _ => None,
        }
    }
}

/// Whether the disk or its quota is full.
pub(crate) fn is_full(err: &io::Error) -> bool {
    err.kind() == io::ErrorKind::StorageFull || Errno::from_io_error(err) == Some(Errno::DQUOT)
}

/// Why a batch was not appended. The log is as it was before.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The file system returned an error.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The sequence or epoch of the batch does not fit the producer's state.
    #[error(transparent)]
    Producer(#[from] crate::producer_state::SequenceError),
    /// The batch's message ids cannot be accepted.
    #[error(transparent)]
    MessageIds(#[from] crate::IdError),
    /// The batch is larger than a segment may be.
    #[error("a batch of {size} bytes is larger than segment.bytes ({limit})")]
    LargerThanSegment {
        /// The batch's size in bytes.
        size: u64,
        /// The limit in bytes.
        limit: u64,
    },
    /// The log does not end where the caller expects.
    #[error("the log ends at offset {end}, and not where the write expects")]
    EndsElsewhere {
        /// The log's end.
        end: Offset,
    },
    /// A replicated batch does not continue the log.
    #[error("a batch at offset {found} does not continue the log, which ends at {expected}")]
    NotContinuous {
        /// The log's end.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// The follower was away for longer than `delete.retention.ms`, and must copy the whole log again.
    #[error("the log is older than delete.retention.ms and may have missed deletions")]
    MissedDeletes,
    /// The caller's leader epoch is over.
    #[error("the leader epoch {found} is over, the log has records of epoch {current}")]
    StaleEpoch {
        /// The newest epoch in the log.
        current: LeaderEpoch,
        /// The caller's epoch.
        found: LeaderEpoch,
    },
    /// A replicated batch is malformed, or its checksum does not match.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The epoch of a replicated batch is below the log's latest epoch or above the leader's epoch.
    #[error("a replicated batch is of epoch {found}, which is not between {latest} and {leader}")]
    EpochOutOfOrder {
        /// The latest epoch in the log.
        latest: LeaderEpoch,
        /// The leader's epoch.
        leader: LeaderEpoch,
        /// The batch's epoch.
        found: LeaderEpoch,
    },
    /// The log is written in another mode or epoch.
    #[error(transparent)]
    Fenced(#[from] Fenced),
    /// The log has reached the largest offset, `i64::MAX`.
    #[error("the log has no offsets left")]
    OffsetsExhausted,
}

impl AppendError {
    /// The error code for API clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            AppendError::Storage(err) => err.code(),
            AppendError::Producer(err) => err.code(),
            AppendError::MessageIds(err) => err.code(),
            AppendError::EndsElsewhere { .. } => ErrorCode::OffsetConflict,
            AppendError::LargerThanSegment { .. } => ErrorCode::MessageTooLarge,
            AppendError::NotContinuous { .. } | AppendError::MissedDeletes => ErrorCode::InvalidRequest,
            AppendError::StaleEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            AppendError::Batch(err) => err.code(),
            AppendError::EpochOutOfOrder { .. } => ErrorCode::FencedLeaderEpoch,
            AppendError::Fenced(err) => err.code(),
            AppendError::OffsetsExhausted => ErrorCode::InvalidRequest,
        }
    }
}

/// Why a read, lookup or delete-records failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is outside the log.
    #[error("offset {requested} is outside the log, which holds {log_start} to {log_end}")]
    OffsetOutOfRange {
        /// The requested offset.
        requested: Offset,
        /// The first offset of the log.
        log_start: Offset,
        /// The end of the allowed range, exclusive.
        log_end: Offset,
    },
    /// The log is written in another mode or epoch.
    #[error(transparent)]
    Fenced(#[from] Fenced),
    /// The file system returned an error.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Stored records are damaged or missing here. They are copied again from another replica that has them.
    #[error(
        "the records {from} to {to} of {partition} are damaged or missing on this broker ({reason}); they are copied again from \
         another replica if one has them"
    )]
    Damaged {
        /// The log.
        partition: TopicPartition,
        /// The first offset that cannot be read.
        from: Offset,
        /// The last such offset.
        to: Offset,
        /// What is wrong.
        reason: String,
    },
    /// The stored bytes are damaged.
    #[error("the log {partition} is damaged at byte {position} of the segment {segment}: {reason}")]
    Corrupt {
        /// The log.
        partition: TopicPartition,
        /// The segment's base offset.
        segment: Offset,
        /// The position in the segment's file.
        position: u64,
        /// What is wrong.
        reason: BatchError,
    },
}

impl ReadError {
    /// The error code for API clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Fenced(err) => err.code(),
            ReadError::Storage(err) => err.code(),
            ReadError::Corrupt { .. } | ReadError::Damaged { .. } => ErrorCode::StorageError,
        }
    }
}

/// Why a data directory or a log in it could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process uses the data directory.
    #[error("the data directory {} is in use by another process", dir.display())]
    InUse {
        /// The data directory.
        dir: PathBuf,
    },
    /// No data directory was configured, or one of them twice.
    #[error("data directories must be named, each once")]
    NoDirs,
    /// `meta.properties` belongs to another cluster or node, or has an unknown version.
    #[error("the data directory {} cannot be used: meta.properties: {source}", dir.display())]
    Foreign {
        /// The data directory.
        dir: PathBuf,
        /// What is wrong with the file.
        #[source]
        source: PropertiesError,
    },
    /// Two data directories contain the same partition.
    #[error("the partition {partition} lies both in {} and in {}", first.display(), second.display())]
    Twice {
        /// The partition.
        partition: TopicPartition,
        /// One folder.
        first: PathBuf,
        /// The other folder.
        second: PathBuf,
    },
    /// The folder belongs to a partition of another topic with the same name.
    #[error("the folder of {partition} belongs to the topic id {found:?}, not to {wanted:?}")]
    OtherTopic {
        /// The partition.
        partition: TopicPartition,
        /// The topic id in the folder.
        found: Option<TopicId>,
        /// The topic id that was asked for.
        wanted: Option<TopicId>,
    },
    /// The file system returned an error.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A closed segment is damaged where a scan needs it.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The log manager is closed, for example at shutdown.
    #[error("the logs are closed")]
    Closed,
    /// All data directories failed.
    #[error("no data directory takes writes")]
    AllFailed,
}

impl OpenError {
    /// The error code for API clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            OpenError::Read(err) => err.code(),
            OpenError::Storage(err) => err.code(),
            OpenError::Foreign { .. } => ErrorCode::InconsistentClusterId,
            OpenError::Closed => ErrorCode::ShuttingDown,
            _ => ErrorCode::StorageError,
        }
    }
}

impl From<StateFileError> for OpenError {
    fn from(err: StateFileError) -> Self {
        OpenError::Storage(err.into())
    }
}

impl From<StateFileError> for AppendError {
    fn from(err: StateFileError) -> Self {
        AppendError::Storage(err.into())
    }
}
