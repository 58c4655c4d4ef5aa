//! The errors of batches.

use crate::compression::InflateError;
use crate::{ErrorCode, Offset};

/// The reason why a batch is refused. Never retriable: the bytes themselves must change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BatchError {
    /// The batch is incomplete.
    #[error("the batch is cut off: it needs {needed} bytes, but has {available}")]
    Truncated {
        /// The expected size, in bytes.
        needed: usize,
        /// The actual size, in bytes.
        available: usize,
    },
    /// The magic byte is not 2.
    #[error("record format version (magic) {0} is not supported, only 2")]
    Magic(i8),
    /// The value of the length field is impossible.
    #[error("the batch's length field has the impossible value {0}")]
    Length(i32),
    /// The checksum does not match.
    #[error("the batch's checksum is {actual:#010x}, its header says {expected:#010x}")]
    Crc {
        /// The checksum in the header.
        expected: u32,
        /// The checksum of the data.
        actual: u32,
    },
    /// The batch is larger than allowed.
    #[error("the batch has {size} bytes, more than the {limit} that are allowed (max.message.bytes)")]
    TooLarge {
        /// The size of the batch, in bytes.
        size: usize,
        /// The limit.
        limit: usize,
    },
    /// The codec is unknown.
    #[error("compression codec {0} is not known")]
    Codec(i16),
    /// The counts in the header are impossible.
    #[error("the batch's header says {count} records and a last offset delta of {last_offset_delta}")]
    Count {
        /// The record count.
        count: i32,
        /// The last offset delta.
        last_offset_delta: i32,
    },
    /// The batch has too many records.
    #[error("the batch has {count} records, more than the {limit} that are allowed")]
    TooManyRecords {
        /// The number of records.
        count: i32,
        /// The limit.
        limit: usize,
    },
    /// The offsets of the batch do not fit its position in the log. The checksum does not cover them.
    #[error(
        "the batch's header has the offsets {first} to {last}, but only {from} to {to} are possible at its position"
    )]
    OutOfPlace {
        /// The first offset in the header.
        first: Offset,
        /// The last offset in the header.
        last: Offset,
        /// The first offset that is possible at this position.
        from: Offset,
        /// The last offset that is possible at this position.
        to: Offset,
    },
    /// The records cannot be decompressed.
    #[error(transparent)]
    Inflate(#[from] InflateError),
    /// A record is malformed.
    #[error("record {index} is malformed: {what}")]
    Record {
        /// The index of the record in the batch.
        index: i32,
        /// What is wrong with the record.
        what: &'static str,
    },
    /// Bytes follow the last record.
    #[error("{0} bytes follow the last record")]
    TrailingBytes(usize),
    /// A record in a compacted topic has no key.
    #[error("record {0} has no key, which a compacted topic (cleanup.policy) requires")]
    NoKey(i32),
    /// The message id of a record is not valid.
    #[error("record {0} is not valid: {rule}", rule = crate::message_id::InvalidId)]
    MessageId(i32),
    /// Producer id, epoch and sequence are inconsistent.
    #[error("producer id, epoch and sequence are inconsistent")]
    ProducerFields,
    /// Only brokers write control batches.
    #[error("control batches cannot be produced")]
    Control,
    /// Only the leader sets LogAppendTime.
    #[error("a batch cannot be produced with the timestamp type LogAppendTime")]
    LogAppendTime,
    /// Only the cleaner sets the delete horizon.
    #[error("a batch cannot be produced with a delete horizon")]
    DeleteHorizon,
}

impl BatchError {
    /// The error code for the caller.
    pub fn code(&self) -> ErrorCode {
        match self {
            BatchError::TooLarge { .. }
            | BatchError::TooManyRecords { .. }
            | BatchError::Inflate(InflateError::TooLarge { .. }) => ErrorCode::MessageTooLarge,
            BatchError::Codec(_) => ErrorCode::UnsupportedCompression,
            BatchError::LogAppendTime => ErrorCode::InvalidTimestamp,
            BatchError::NoKey(_) | BatchError::MessageId(_) => ErrorCode::InvalidRequest,
            _ => ErrorCode::CorruptBatch,
        }
    }
}
