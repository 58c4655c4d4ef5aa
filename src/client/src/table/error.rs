//! [`TableError`]: why a table has failed, or a wait for it.

use crate::{ClientError, ReadError};
use thalweg_types::{ErrorCode, Offset, TopicName, TopicPartition};

/// Why a [`Table`](super::Table) has failed, or a wait for it.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum TableError {
    /// The records need more than [`max_bytes`](super::TableConfig::max_bytes).
    #[error(
        "the table of {topic} needs more than {max_bytes} bytes; raise max_bytes. Deleted keys count too, until \
         compaction removes their tombstones. A topic that has grown keeps them: to drop them, write all keys again, \
         trim the earlier records, and then remove the setting former.partition.counts. \
         With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1"
    )]
    Full {
        /// The topic.
        topic: TopicName,
        /// The limit.
        max_bytes: usize,
    },
    /// The callback has panicked.
    #[error("on_change of the table of {topic} has panicked")]
    CallbackPanicked {
        /// The topic.
        topic: TopicName,
    },
    /// The object store has lost records, which may have replaced earlier values.
    #[error(
        "the object store has lost records of {at}, so values may be outdated; trim the partition to offset {next}"
    )]
    RecordsLost {
        /// The partition.
        at: TopicPartition,
        /// The offset after the lost records.
        next: Offset,
    },
    /// The order of writes contradicts the timestamps, by which a new table would choose.
    #[error(
        "offset {offset} of {at} has an older timestamp than an earlier record of its key in another partition; write \
         the right value with a newer timestamp"
    )]
    OlderTimestamp {
        /// The partition of the later record.
        at: TopicPartition,
        /// Its offset.
        offset: Offset,
    },
    /// A key has moved between partitions, and the table cannot tell its latest record.
    #[error("{message}")]
    UnknownOrder {
        /// One such record, with the cause and the remedy.
        message: String,
    },
    /// Several loads in a row may have missed tombstones.
    #[error("loading {topic} takes longer than its delete.retention.ms; raise that setting")]
    SlowLoad {
        /// The topic.
        topic: TopicName,
    },
    /// A wait has reached the client's `request_timeout`. The table goes on.
    #[error("the table of {topic} lacks the records: {cause}")]
    TimedOut {
        /// The topic.
        topic: TopicName,
        /// The likely cause, for people.
        cause: String,
    },
    /// The table's task has ended with its runtime.
    #[error("the table is closed, because its runtime has ended")]
    Closed,
    /// The topic cannot be read, or its retention would delete keys.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl From<ClientError> for TableError {
    fn from(error: ClientError) -> TableError {
        TableError::Read(error.into())
    }
}

impl TableError {
    /// The error code, if there is a matching one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            TableError::RecordsLost { .. } => Some(ErrorCode::StorageError),
            TableError::OlderTimestamp { .. } | TableError::UnknownOrder { .. } => {
                Some(ErrorCode::InvalidRecord)
            }
            TableError::SlowLoad { .. } => Some(ErrorCode::InvalidConfig),
            TableError::Read(error) => error.code(),
            TableError::Full { .. }
            | TableError::CallbackPanicked { .. }
            | TableError::TimedOut { .. }
            | TableError::Closed => None,
        }
    }

    /// Whether the same wait, or a new table, may succeed later.
    pub fn retriable(&self) -> bool {
        match self {
            TableError::TimedOut { .. } => true,
            TableError::Read(error) => error.retriable(),
            _ => false,
        }
    }
}
