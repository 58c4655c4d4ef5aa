//! [`TierError`].

use object_store::path::Path;
use thalweg_log::ReadError;
use thalweg_types::{ErrorCode, Offset, Retriable};

/// Why an upload or a read has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// The store has failed, or has not answered.
    #[error("the object store is not available: {0}")]
    Unavailable(String),
    /// The request fails until somebody acts: a credential or setting is wrong, a permission is missing, or
    /// the object is archived or locked.
    #[error("the object store refuses the access: {0}")]
    Refused(String),
    /// The object does not exist. A newer manifest may name its successor.
    #[error("the object {0} does not exist")]
    Missing(Path),
    /// The object has other bytes than were written.
    #[error("the object {0} is damaged")]
    Damaged(Path),
    /// The object is intact, but has a format that this version does not know.
    #[error("a newer version has written the object {0}")]
    NewerFormat(Path),
    /// The manifest has no record at this offset.
    #[error(
        "the offset {requested} is not in the object store, which has those from {start} to before {end}"
    )]
    OutOfRange {
        /// The offset.
        requested: Offset,
        /// The manifest's first offset.
        start: Offset,
        /// The manifest's end.
        end: Offset,
    },
    /// The local log could not be read.
    #[error("the log cannot be read: {message}")]
    Log {
        /// The code of the log's error.
        code: ErrorCode,
        /// Its text.
        message: String,
    },
    /// The local log has returned something that must not be uploaded.
    #[error("the records at {at} cannot be uploaded: {reason}")]
    Source {
        /// Where the read began.
        at: Offset,
        /// The cause.
        reason: String,
    },
    /// A segment would overlap another one, or leave a gap.
    #[error("a segment with the offsets from {base} to before {end} does not fit into the manifest")]
    Misplaced {
        /// The segment's first offset.
        base: Offset,
        /// The segment's end.
        end: Offset,
    },
}

impl From<ReadError> for TierError {
    fn from(error: ReadError) -> TierError {
        TierError::Log { code: error.code(), message: error.to_string() }
    }
}

impl TierError {
    /// Whether an object is missing or damaged.
    pub fn is_loss(&self) -> bool {
        matches!(self, TierError::Missing(_) | TierError::Damaged(_))
    }

    /// Whether to retry. After [`Retriable::AfterRefresh`], get the newest manifest first.
    pub fn retriable(&self) -> Retriable {
        match self {
            TierError::Log { code, .. } => code.retriable(),
            TierError::Unavailable(_) | TierError::Refused(_) => Retriable::Yes,
            TierError::Missing(_) | TierError::Damaged(_) => Retriable::AfterRefresh,
            TierError::NewerFormat(_)
            | TierError::Source { .. }
            | TierError::OutOfRange { .. }
            | TierError::Misplaced { .. } => Retriable::No,
        }
    }
}
