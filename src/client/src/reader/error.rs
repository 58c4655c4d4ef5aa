//! [`ReadError`]: why a partition cannot be read.

use super::assignments::Key;
use crate::ClientError;
use thalweg_proto::ApiError;
use thalweg_types::batch::BatchError;
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicName, TopicPartition};

/// Why a partition cannot be read. The reader's other partitions continue.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The offset is outside the log, and `offset_reset` is [`OffsetReset::None`](crate::OffsetReset::None).
    #[error(
        "offset {requested} of {topic}-{partition} is out of range: {log_start} to {high_watermark} can be read; ask for \
         one of those"
    )]
    OffsetOutOfRange {
        /// The topic.
        topic: TopicName,
        /// The partition.
        partition: PartitionId,
        /// The requested offset.
        requested: Offset,
        /// The first offset that still exists.
        log_start: Offset,
        /// The partition's high watermark.
        high_watermark: Offset,
    },
    /// Records that were already read are lost: a replica without them became the leader in an unclean
    /// election.
    #[error(
        "records of {topic}-{partition} that were read, below offset {requested}, are lost in an unclean election; the log \
         differs from offset {parted_at} on: continue there"
    )]
    Parted {
        /// The topic.
        topic: TopicName,
        /// The partition.
        partition: PartitionId,
        /// The requested offset.
        requested: Offset,
        /// The offset where the new leader's log differs from the records that were read. Continue there.
        parted_at: Offset,
    },
    /// The leader refused the partition, and a retry would not help.
    #[error("{topic}-{partition} cannot be read: {source}")]
    Refused {
        /// The topic.
        topic: TopicName,
        /// The partition.
        partition: PartitionId,
        /// The leader's error.
        source: Box<ApiError>,
    },
    /// The leader sent damaged data. None of it is returned.
    #[error("what was read of {topic}-{partition} from offset {offset} on is damaged: {source}")]
    Corrupt {
        /// The topic.
        topic: TopicName,
        /// The partition.
        partition: PartitionId,
        /// The requested offset.
        offset: Offset,
        /// The damage.
        source: BatchError,
    },
    /// A call to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl ReadError {
    pub(super) fn out_of_range(key: &Key, requested: Offset, range: (Offset, Offset)) -> ReadError {
        let (log_start, high_watermark) = range;
        ReadError::OffsetOutOfRange {
            topic: key.0.clone(),
            partition: key.1,
            requested,
            log_start,
            high_watermark,
        }
    }

    pub(super) fn refused(key: &Key, error: ApiError) -> ReadError {
        ReadError::Refused { topic: key.0.clone(), partition: key.1, source: Box::new(error) }
    }

    pub(super) fn corrupt(key: &Key, offset: Offset, source: BatchError) -> ReadError {
        ReadError::Corrupt { topic: key.0.clone(), partition: key.1, offset, source }
    }

    /// The partition that cannot be read. `None` if the error is not about one.
    pub(crate) fn partition(&self) -> Option<TopicPartition> {
        match self {
            ReadError::OffsetOutOfRange { topic, partition, .. }
            | ReadError::Parted { topic, partition, .. }
            | ReadError::Refused { topic, partition, .. }
            | ReadError::Corrupt { topic, partition, .. } => {
                Some(TopicPartition::new(topic.clone(), *partition))
            }
            ReadError::Client(_) => None,
        }
    }

    /// The error code, if there is a matching one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ReadError::OffsetOutOfRange { .. } | ReadError::Parted { .. } => {
                Some(ErrorCode::OffsetOutOfRange)
            }
            ReadError::Refused { source, .. } => Some(source.code),
            ReadError::Corrupt { source, .. } => Some(source.code()),
            ReadError::Client(error) => error.code(),
        }
    }

    /// Whether assigning the partition again may succeed later.
    pub fn retriable(&self) -> bool {
        match self {
            ReadError::Client(error) => error.retriable(),
            // Another replica may send undamaged data. So may the same one, if the network damaged the data.
            ReadError::Corrupt { .. } => true,
            ReadError::OffsetOutOfRange { .. } | ReadError::Parted { .. } | ReadError::Refused { .. } => {
                false
            }
        }
    }
}
