//! Errors of a consumer.

use crate::{ClientError, ConfigError, ReadError};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::batch::BatchError;
use thalweg_types::{ErrorCode, Offset, Refusal, TopicPartition};

/// Why a call for records failed. The next call continues, unless [`is_fatal`](Self::is_fatal) is true.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumerError {
    /// The consumer is not subscribed, and no partitions are assigned to it.
    #[error("the consumer has nothing to read; subscribe to topics or a pattern, or assign partitions")]
    NotSubscribed,
    /// The consumer is subscribed, so partitions cannot be assigned to it.
    #[error("the consumer is subscribed to topics; unsubscribe before you assign partitions")]
    AlreadySubscribed,
    /// The application has assigned partitions, so the consumer cannot subscribe.
    #[error("the consumer was assigned partitions; unsubscribe before you subscribe to topics")]
    AlreadyAssigned,
    /// The group refuses the member, for example because another process uses its `instance_id`, or because
    /// of a setting.
    #[error("the consumer cannot be in the group: {0}")]
    Rejected(Refusal),
    /// The application did not ask for records within `max_poll_interval`, and the member left the group. The
    /// next call joins the group again.
    #[error(
        "more than {interval:?} (max.poll.interval.ms) passed between two calls for records, and the member left the group; do \
         less with each batch, ask for fewer records, or raise it"
    )]
    PollInterval {
        /// The configured interval.
        interval: Duration,
    },
    /// The partition has no committed offset, and `offset_reset` is `None`. The partition waits for a
    /// [`seek`](super::Consumer::seek).
    #[error("nothing is committed for {at}, and auto.offset.reset is none; seek to a start offset")]
    NoOffset {
        /// The partition.
        at: TopicPartition,
    },
    /// The start offset of the partition could not be determined. The partition is not reset. It waits for a
    /// [`seek`](super::Consumer::seek).
    #[error("the start offset of {at} could not be determined: {source}")]
    NoPosition {
        /// The partition.
        at: TopicPartition,
        /// The reason.
        source: ClientError,
    },
    /// A partition cannot be read. It waits for a [`seek`](super::Consumer::seek); the other partitions
    /// continue.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A batch is damaged. Its partition waits for a [`seek`](super::Consumer::seek).
    #[error("what was read of {at} from offset {offset} on is damaged: {source}")]
    Corrupt {
        /// The partition.
        at: TopicPartition,
        /// The offset of the next expected record.
        offset: Offset,
        /// The damage.
        source: BatchError,
    },
    /// The deserializer refuses a key or value. The next call continues after this record.
    #[error("the {part} of the record at offset {offset} of {at} is not understood: {source}")]
    Deserialize {
        /// The partition.
        at: TopicPartition,
        /// The record's offset.
        offset: Offset,
        /// `key` or `value`.
        part: &'static str,
        /// The deserializer's error.
        source: super::typed::DeserializeError,
    },
    /// The consumer does not have this partition.
    #[error("the consumer does not have {at}")]
    NotAssigned {
        /// The partition.
        at: TopicPartition,
    },
    /// The last commit before leaving the group failed.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// A call to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Why offsets were not committed. Offsets that were committed earlier are kept.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CommitError {
    /// The consumer is not a member of the group at the moment. Other members may have its partitions.
    #[error("the consumer is not in the group at the moment; its partitions may be another's")]
    NotMember,
    /// The consumer's settings name no group.
    #[error("the consumer has no group to commit to; name one in its settings")]
    NoGroup,
    /// Too many commits are waiting. Holds their number.
    #[error("{0} commits wait already; wait for some of them")]
    TooMany(usize),
    /// These partitions were not committed. All others were.
    #[error("{}", describe(.0))]
    Partitions(Vec<(TopicPartition, ApiError)>),
    /// The group refused the whole commit, or the call failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

fn describe(failures: &[(TopicPartition, ApiError)]) -> String {
    match failures {
        [] => "no partition was committed".to_owned(),
        [(at, error)] => format!("1 partition was not committed; {at}: {error}"),
        [(at, error), ..] => format!("{} partitions were not committed; {at}: {error}", failures.len()),
    }
}

impl CommitError {
    /// The error code, if there is a matching one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            CommitError::NotMember => Some(ErrorCode::UnknownMember),
            CommitError::NoGroup => None,
            CommitError::TooMany(_) => Some(ErrorCode::Throttled),
            CommitError::Partitions(failures) => failures.first().map(|(_, error)| error.code),
            CommitError::Client(error) => error.code(),
        }
    }

    /// Whether the same commit may succeed later. False if the member has lost a partition: its new member
    /// continues at the offset that was committed before.
    pub fn retriable(&self) -> bool {
        match self {
            CommitError::NotMember | CommitError::NoGroup => false,
            CommitError::TooMany(_) => true,
            CommitError::Partitions(failures) => {
                let no = thalweg_types::Retriable::No;
                failures.iter().all(|(_, error)| error.retriable() != no)
            }
            CommitError::Client(error) => error.retriable(),
        }
    }
}

impl ConsumerError {
    /// The error code, if there is a matching one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ConsumerError::Rejected(refusal) => Some(refusal.code),
            ConsumerError::PollInterval { .. } => Some(ErrorCode::UnknownMember),
            ConsumerError::NoOffset { .. } => Some(ErrorCode::OffsetOutOfRange),
            ConsumerError::Read(error) => error.code(),
            ConsumerError::Corrupt { source, .. } => Some(source.code()),
            ConsumerError::NoPosition { source, .. } | ConsumerError::Client(source) => source.code(),
            ConsumerError::Commit(error) => error.code(),
            ConsumerError::NotSubscribed
            | ConsumerError::AlreadySubscribed
            | ConsumerError::AlreadyAssigned
            | ConsumerError::Deserialize { .. }
            | ConsumerError::NotAssigned { .. } => None,
        }
    }

    /// Whether the same call may succeed later without any change by the caller.
    pub fn retriable(&self) -> bool {
        match self {
            ConsumerError::PollInterval { .. } => true,
            // The partition waits for a seek by the caller.
            ConsumerError::Read(ReadError::Corrupt { .. }) => false,
            ConsumerError::Read(error) => error.retriable(),
            ConsumerError::NoPosition { source, .. } | ConsumerError::Client(source) => source.retriable(),
            ConsumerError::Commit(error) => error.retriable(),
            ConsumerError::NotSubscribed
            | ConsumerError::AlreadySubscribed
            | ConsumerError::AlreadyAssigned
            | ConsumerError::Rejected(_)
            | ConsumerError::NoOffset { .. }
            | ConsumerError::Corrupt { .. }
            | ConsumerError::Deserialize { .. }
            | ConsumerError::NotAssigned { .. } => false,
        }
    }

    /// Whether every further call for records fails with the same error.
    pub fn is_fatal(&self) -> bool {
        matches!(self, ConsumerError::NotSubscribed | ConsumerError::Rejected(_))
    }
}

impl From<ConfigError> for ConsumerError {
    fn from(error: ConfigError) -> ConsumerError {
        ConsumerError::Client(error.into())
    }
}
