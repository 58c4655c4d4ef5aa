//! Errors of sending: [`SendError`] for records that were not accepted, and [`DeliveryError`] for accepted
//! records that were not delivered.

use crate::ClientError;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicName};

/// Why the producer did not accept a record, so that no part of it was sent. Also the error of `flush` and `close`.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The buffer is full: records arrive faster than brokers answer.
    #[error(
        "the producer's buffer of {buffer_memory} bytes is full (waited {waited:?}); send more slowly or raise buffer_memory"
    )]
    BufferFull {
        /// The size of the buffer, in bytes.
        buffer_memory: usize,
        /// How long the call waited.
        waited: Duration,
    },
    /// The topic's metadata is not in the cache, or its partition count is too old. `try_send` does not wait for it; `send` does.
    #[error("the metadata of topic {topic} is not there yet; use send, or call prepare first")]
    MetadataNotReady {
        /// The topic.
        topic: String,
    },
    /// The topic's metadata could not be fetched.
    #[error("the metadata of topic {topic} could not be fetched: {source}")]
    Metadata {
        /// The topic.
        topic: String,
        /// The reason.
        source: Box<ClientError>,
    },
    /// The record names a partition that the topic does not have.
    #[error("topic {topic} has no partition {partition}; it has {partitions}")]
    UnknownPartition {
        /// The topic.
        topic: String,
        /// The partition that the record names.
        partition: i32,
        /// The topic's number of partitions.
        partitions: usize,
    },
    /// The record is larger than `max_request_size` or than the whole buffer.
    #[error(
        "the record has {size} bytes in its batch, more than the {limit} that are allowed (max_request_size, buffer_memory)"
    )]
    RecordTooLarge {
        /// The record's size, in bytes.
        size: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// The timestamp, the delay or the condition is not valid, or the producer's settings do not allow it.
    #[error("{0}")]
    Invalid(String),
    /// The producer was closed, or its tasks have ended.
    #[error("the producer is closed")]
    Closed,
    /// From `flush` and `close`: a record has failed, and its [`Delivery`](super::Delivery) was dropped unread.
    #[error("an earlier record was not delivered: {0}")]
    NotDelivered(DeliveryError),
}

impl SendError {
    /// The error code, if there is a matching one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            SendError::Metadata { source, .. } => source.code(),
            SendError::NotDelivered(error) => error.code(),
            SendError::UnknownPartition { .. } => Some(ErrorCode::UnknownPartition),
            SendError::RecordTooLarge { .. } => Some(ErrorCode::MessageTooLarge),
            SendError::Invalid(_) => Some(ErrorCode::InvalidRequest),
            SendError::BufferFull { .. } | SendError::MetadataNotReady { .. } | SendError::Closed => None,
        }
    }

    /// Whether the producer may accept the same record later.
    pub fn retriable(&self) -> bool {
        match self {
            SendError::BufferFull { .. } | SendError::MetadataNotReady { .. } => true,
            SendError::Metadata { source, .. } => source.retriable(),
            SendError::UnknownPartition { .. }
            | SendError::RecordTooLarge { .. }
            | SendError::Invalid(_)
            | SendError::NotDelivered(_)
            | SendError::Closed => false,
        }
    }
}

/// Why an accepted record was not delivered.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum DeliveryError {
    /// The leader refused the record's batch, and a retry would not help.
    #[error("{0}")]
    Refused(Arc<ApiError>),
    /// The record had no outcome within `delivery_timeout`. It may have been written or not.
    #[error("not delivered within {after:?}; {last}")]
    TimedOut {
        /// The time limit.
        after: Duration,
        /// The last failure, as a sentence.
        last: Arc<str>,
        /// The last error code of a broker, if a broker answered.
        code: Option<ErrorCode>,
    },
    /// The topic was deleted and created again with fewer partitions. The record may have been written to the
    /// deleted topic.
    #[error(
        "topic {topic} was deleted and created again with {partitions} partitions; partition {partition} is gone, and \
         the record with it"
    )]
    TopicRecreated {
        /// The topic.
        topic: TopicName,
        /// The record's partition.
        partition: PartitionId,
        /// The new topic's number of partitions.
        partitions: usize,
    },
    /// The record's transaction was aborted before the record was delivered, or must be aborted because
    /// another record of it was not delivered.
    #[error("the transaction of the record is aborted")]
    TransactionAborted,
    /// The producer's sender task ended before the record had an outcome. The record may have been written or
    /// not.
    #[error("the producer's sender ended before the record was delivered")]
    SenderGone,
}

impl DeliveryError {
    /// The error of a batch, for the record at this place in it. Only the invalid record keeps the [`ApiError::record`].
    pub(crate) fn of_record(&self, place: u32) -> DeliveryError {
        match self {
            DeliveryError::Refused(error)
                if error.record().is_some_and(|(invalid, _)| invalid != place as usize) =>
            {
                let message = format!("another record of the batch is not valid; {}", error.message);
                DeliveryError::Refused(Arc::new(ApiError::new(error.code, message)))
            }
            _ => self.clone(),
        }
    }

    /// The offset that the partition's next record gets, if a conditional write has failed with `OFFSET_CONFLICT`.
    pub fn end_offset(&self) -> Option<Offset> {
        if let DeliveryError::Refused(error) = self { error.end_offset() } else { None }
    }

    /// The broker's error code, if a broker answered.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            DeliveryError::Refused(error) => Some(error.code),
            DeliveryError::TimedOut { code, .. } => *code,
            DeliveryError::TopicRecreated { .. } => Some(ErrorCode::UnknownPartition),
            DeliveryError::TransactionAborted => Some(ErrorCode::TransactionAborted),
            DeliveryError::SenderGone => None,
        }
    }

    /// Whether sending the record again may succeed. After [`TimedOut`](Self::TimedOut) and
    /// [`SenderGone`](Self::SenderGone), this can write the record twice.
    pub fn retriable(&self) -> bool {
        match self {
            DeliveryError::Refused(error) => error.retriable() != thalweg_types::Retriable::No,
            DeliveryError::TimedOut { .. }
            | DeliveryError::SenderGone
            | DeliveryError::TransactionAborted => true,
            DeliveryError::TopicRecreated { .. } => false,
        }
    }
}
