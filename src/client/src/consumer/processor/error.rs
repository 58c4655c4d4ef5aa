//! The errors of a handler and of a processor.

use crate::trace::SpanFailure;
use crate::{
    ClientError, CommitError, ConfigError, ConsumerError, DeliveryError, SendError, TransactionError,
};
use std::any::Any;
use std::fmt;
use std::time::Duration;
use thalweg_types::{ErrorCode, Offset, TopicPartition};

/// Why a handler has not finished its records. Each error converts to [`HandlerError::failed`], so a handler can
/// use `?`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandlerError {
    reason: String,
    pub(super) is_permanent: bool,
    /// The code, if the cause is an error of the SDK.
    pub(super) code: Option<ErrorCode>,
    /// Whether the cause is an error of the SDK that may pass.
    pub(super) is_transient: bool,
}

/// Why a processor has stopped. The group gets its unfinished records again.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessorError {
    /// A record or a batch has failed in all attempts, and there is no dead-letter topic.
    #[error("the handler has failed for {at} at offset {offset}{}: {error}", and_more(*records))]
    HandlerFailed {
        /// The partition of the first record.
        at: TopicPartition,
        /// The offset of the first record.
        offset: Offset,
        /// The number of records.
        records: usize,
        /// The error of the last attempt.
        error: HandlerError,
    },
    /// The application has failed to handle a [`PartitionChange`](super::PartitionChange).
    #[error("the listener for changed partitions has failed: {0}")]
    ListenerFailed(HandlerError),
    /// A handler or the listener has exceeded the [`job_timeout`](super::ProcessorConfig::job_timeout), or the
    /// application has taken no work from its session for that long.
    #[error("the work on {at} was not finished within the job_timeout of {timeout:?}")]
    JobTimedOut {
        /// The first partition of the work.
        at: TopicPartition,
        /// The configured timeout.
        timeout: Duration,
    },
    /// The dead-letter topic does not exist, or refuses a record.
    #[error("cannot write to the dead-letter topic {topic}: {reason}")]
    DeadLetter {
        /// The dead-letter topic.
        topic: String,
        /// The error code, if there is a matching one.
        code: Option<ErrorCode>,
        /// The reason, as a sentence.
        reason: String,
    },
    /// A setting is invalid, the group refuses the member or a commit, or a partition cannot be read.
    #[error(transparent)]
    Consumer(#[from] ConsumerError),
    /// A transaction has failed, and a further one would fail too.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The processor was started before.
    #[error("a processor runs only once; make a new one")]
    AlreadyStarted,
    /// The processor's task has panicked, or its runtime has ended.
    #[error("the task of the processor has ended without a result")]
    TaskGone,
}

fn and_more(records: usize) -> String {
    if records > 1 { format!(" and {} more", records - 1) } else { String::new() }
}

/// Whether a further attempt may succeed without any change. A missing topic would fail each of them.
pub(super) fn is_transient(is_retriable: bool, code: Option<ErrorCode>) -> bool {
    is_retriable && code != Some(ErrorCode::UnknownTopic)
}

impl HandlerError {
    /// The handler gets the records again after a pause, until their attempts are used up.
    pub fn failed(reason: impl fmt::Display) -> HandlerError {
        HandlerError { reason: reason.to_string(), is_permanent: false, code: None, is_transient: false }
    }

    /// No further attempt would succeed.
    pub fn permanent(reason: impl fmt::Display) -> HandlerError {
        HandlerError { is_permanent: true, ..HandlerError::failed(reason) }
    }

    /// The error for a handler's panic.
    pub(super) fn panicked(panic: Box<dyn Any + Send>) -> HandlerError {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
        HandlerError::failed(format_args!("panic: {}", text.unwrap_or("without a message")))
    }
}

impl<E: std::error::Error + 'static> From<E> for HandlerError {
    fn from(error: E) -> HandlerError {
        let (is_retriable, code) = classify(&error).unwrap_or_default();
        HandlerError { code, is_transient: is_transient(is_retriable, code), ..HandlerError::failed(error) }
    }
}

/// Whether an error of the SDK is retriable, and its code.
fn classify(error: &dyn Any) -> Option<(bool, Option<ErrorCode>)> {
    macro_rules! any_of {
        ($($type:ty),*) => {$(
            if let Some(error) = error.downcast_ref::<$type>() {
                return Some((error.retriable(), error.code()));
            }
        )*};
    }
    any_of!(TransactionError, DeliveryError, SendError, ClientError, ConsumerError, CommitError);
    None
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl SpanFailure for HandlerError {
    fn as_failure(&self) -> Option<(&'static str, &str)> {
        Some((if self.is_permanent { "rejected" } else { "failed" }, &self.reason))
    }
}

impl ProcessorError {
    /// The error code, if there is a matching one. A handler's error has one if it comes from the SDK.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ProcessorError::HandlerFailed { error, .. } | ProcessorError::ListenerFailed(error) => error.code,
            ProcessorError::DeadLetter { code, .. } => *code,
            ProcessorError::Consumer(error) => error.code(),
            ProcessorError::Transaction(error) => error.code(),
            ProcessorError::JobTimedOut { .. }
            | ProcessorError::AlreadyStarted
            | ProcessorError::TaskGone => None,
        }
    }

    /// Whether a new processor may succeed without any change.
    pub fn retriable(&self) -> bool {
        match self {
            ProcessorError::Consumer(error) => error.retriable(),
            _ => false,
        }
    }
}

impl From<ClientError> for ProcessorError {
    fn from(error: ClientError) -> ProcessorError {
        ProcessorError::Consumer(error.into())
    }
}

impl From<ConfigError> for ProcessorError {
    fn from(error: ConfigError) -> ProcessorError {
        ProcessorError::Consumer(error.into())
    }
}
