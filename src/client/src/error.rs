//! Errors of calls to a cluster.

use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Retriable};
use tonic::{Code, Status};

/// Why a call failed. [`retriable`](Self::retriable) tells whether the same call may succeed later.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A broker refused the request. The error holds the broker's code and message.
    #[error("{0}")]
    Refused(Box<ApiError>),
    /// No broker answered.
    #[error("no broker answered within {after:.1?}; tried {tried}; the last error: {last}")]
    Unreachable {
        /// The endpoints that were tried.
        tried: String,
        /// How long the client tried.
        after: Duration,
        /// The last failure.
        last: String,
    },
    /// The call failed with a gRPC status that Thalweg's brokers do not send. Possible causes are a proxy, or
    /// a broker whose version lacks the call.
    #[error("the call failed: {}", describe(.0))]
    Transport(Arc<Status>),
    /// The time limit passed. Until then, brokers answered with retriable errors.
    #[error("not done within {after:.1?}; the last answer: {last}")]
    TimedOut {
        /// How long the client tried.
        after: Duration,
        /// The last answer of a broker.
        last: Box<ApiError>,
    },
    /// A setting is invalid or contradicts another setting.
    #[error("{0}")]
    Config(#[from] ConfigError),
    /// The broker's answer violates the protocol.
    #[error("the broker's answer violates the protocol: {0}")]
    Protocol(&'static str),
}

/// Why a configuration is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {reason}")]
pub struct ConfigError {
    /// The name of the wrong setting.
    pub setting: &'static str,
    /// What is wrong, and how to change the setting.
    pub reason: String,
}

impl ConfigError {
    pub(crate) fn new(setting: &'static str, reason: impl Into<String>) -> ConfigError {
        ConfigError { setting, reason: reason.into() }
    }
}

impl ClientError {
    /// The broker's error, if a broker has refused the call.
    pub fn api_error(&self) -> Option<&ApiError> {
        if let ClientError::Refused(error) = self { Some(error) } else { None }
    }

    /// The broker's error code, if a broker refused the request.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused(error) | ClientError::TimedOut { last: error, .. } => Some(error.code),
            _ => None,
        }
    }

    /// Whether the same call may succeed later.
    pub fn retriable(&self) -> bool {
        match self {
            ClientError::Refused(error) => error.retriable() != Retriable::No,
            ClientError::Unreachable { .. } | ClientError::TimedOut { .. } => true,
            ClientError::Transport(status) => transient(status),
            ClientError::Config(_) | ClientError::Protocol(_) => false,
        }
    }

    /// Converts a gRPC status.
    pub(crate) fn from_status(status: Status) -> ClientError {
        match ApiError::from_status(&status) {
            Some(error) => ClientError::Refused(Box::new(error)),
            None => ClientError::Transport(Arc::new(status)),
        }
    }
}

impl From<ApiError> for ClientError {
    fn from(error: ApiError) -> ClientError {
        ClientError::Refused(Box::new(error))
    }
}

/// Whether a status without a Thalweg error code means a broken connection or a stopped broker. Other such
/// statuses concern the request itself.
pub(crate) fn transient(status: &Status) -> bool {
    // A connection that breaks during a call appears as Unknown, Internal or Cancelled, depending on the
    // call's progress.
    matches!(
        status.code(),
        Code::Unavailable
            | Code::Unknown
            | Code::Internal
            | Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Aborted
    )
}

/// The status with its causes as one line.
pub(crate) fn describe(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    if text.is_empty() { status.code().to_string() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_call_shows_the_message_of_its_status() {
        let error = ClientError::Transport(Arc::new(Status::unavailable("Connection refused")));
        assert_eq!(error.to_string(), "the call failed: Connection refused");
    }
}
