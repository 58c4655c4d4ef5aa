//! [`TransactionError`]: what to do when a transaction fails.

use crate::{ClientError, CommitError, DeliveryError, SendError};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::{ErrorCode, TopicPartition};

/// Why a call of a transaction failed. The variants differ by what the application does next. The SDK has
/// already repeated what can be repeated.
///
/// If [`retriable`](Self::retriable) is true, drop the transaction and begin another one with the same input.
/// A consumer first goes back with [`seek_to_committed`](crate::Consumer::seek_to_committed).
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// The producer did not accept a record. The commit then fails with the same error, unless
    /// [`try_send`](crate::Transaction::try_send) has only declined to wait.
    #[error(transparent)]
    Send(#[from] SendError),
    /// The transaction cannot be committed. Abort it, and begin another one.
    #[error("the transaction cannot be committed and must be aborted: {0}")]
    MustAbort(AbortReason),
    /// The transaction was open for longer than its [timeout](crate::TransactionalProducerConfig::timeout),
    /// and the server has aborted it. Begin another one.
    #[error(
        "the transaction was open for longer than its timeout of {timeout:?}, and the server has aborted it; commit more \
         often, or raise the timeout"
    )]
    TimedOut {
        /// The configured timeout.
        timeout: Duration,
    },
    /// Another producer with the same transactional id has taken over. The transaction is aborted. Stop this
    /// producer.
    #[error(
        "another producer has taken over the transactional id {id}; stop this one, or give each producer its own id"
    )]
    Fenced {
        /// The transactional id.
        id: Arc<str>,
    },
    /// No server gave the result of a commit in time. Call [`commit`](crate::Transaction::commit) again to
    /// find out whether the transaction is committed.
    #[error("it is not known whether the transaction is committed; commit again to find out: {0}")]
    Undecided(ClientError),
    /// The commit that [`commit_and_begin`](crate::Transaction::commit_and_begin) started has failed, for
    /// this reason. Neither that transaction nor the one after it counts. If the error is retriable, begin
    /// again with the input of both.
    #[error("the previous transaction is not committed, so the next one cannot be: {0}")]
    Previous(Box<TransactionError>),
    /// No server has given the result of the commit that
    /// [`commit_and_begin`](crate::Transaction::commit_and_begin) started. That commit goes on, and this call
    /// has changed nothing. Repeat it.
    #[error("it is not known yet whether the previous transaction is committed; repeat the call: {0}")]
    PreviousUndecided(ClientError),
    /// A commit has begun. Call [`commit`](crate::Transaction::commit) again for its result.
    #[error("the transaction is being committed; commit again for the result")]
    Committing,
    /// The transaction has ended already, and not in the requested way.
    #[error("the transaction is already {}", if *committed { "committed" } else { "aborted" })]
    Ended {
        /// Whether the transaction is committed. Otherwise it is aborted.
        committed: bool,
    },
    /// The call failed for another reason, such as an invalid setting, or because no server answered.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Why a transaction cannot be committed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AbortReason {
    /// A record was not delivered. This is the first one.
    #[error("a record was not delivered: {0}")]
    Delivery(DeliveryError),
    /// The group did not accept the consumer's offsets.
    #[error("the offsets were not accepted: {0}")]
    Offsets(CommitError),
    /// The consumer returned records of these partitions and lost the partitions before their offsets were
    /// sent. Another consumer processes these records again.
    #[error("the consumer lost {} before the offsets were sent", list(.0))]
    Lost(Vec<TopicPartition>),
    /// A server refuses the transaction, for example because an operator has aborted it.
    #[error(transparent)]
    Refused(ClientError),
    /// A call of [`send_offsets`](crate::Transaction::send_offsets) was cancelled, so the transaction may
    /// lack the offsets.
    #[error("the sending of its offsets was cancelled")]
    OffsetsCancelled,
}

fn list(partitions: &[TopicPartition]) -> String {
    partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl TransactionError {
    /// The error code, if there is a matching one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            TransactionError::Send(error) => error.code(),
            TransactionError::MustAbort(AbortReason::Delivery(error)) => error.code(),
            TransactionError::MustAbort(AbortReason::Offsets(error)) => error.code(),
            TransactionError::MustAbort(AbortReason::Lost(_)) => Some(ErrorCode::StaleMemberEpoch),
            TransactionError::MustAbort(AbortReason::Refused(error)) => error.code(),
            TransactionError::MustAbort(AbortReason::OffsetsCancelled) => None,
            TransactionError::TimedOut { .. } => Some(ErrorCode::TransactionTimedOut),
            TransactionError::Fenced { .. } => Some(ErrorCode::ProducerFenced),
            TransactionError::Previous(error) => error.code(),
            TransactionError::Undecided(error)
            | TransactionError::PreviousUndecided(error)
            | TransactionError::Client(error) => error.code(),
            TransactionError::Ended { .. } | TransactionError::Committing => {
                Some(ErrorCode::InvalidTransactionState)
            }
        }
    }

    /// Whether another transaction with the same input may succeed.
    pub fn retriable(&self) -> bool {
        match self {
            TransactionError::Send(error) => error.retriable(),
            TransactionError::MustAbort(AbortReason::Delivery(error)) => {
                error.retriable() || is_about_this_transaction(error.code())
            }
            // The consumer joins its group again, and reads what is still its own.
            TransactionError::MustAbort(AbortReason::Offsets(error)) => {
                let code = error.code();
                let is_temporary =
                    error.retriable() || is_about_member(code) || is_about_this_transaction(code);
                is_temporary && !matches!(error, CommitError::NoGroup)
            }
            TransactionError::MustAbort(AbortReason::Refused(error)) => {
                error.retriable() || is_about_this_transaction(error.code())
            }
            TransactionError::MustAbort(AbortReason::Lost(_) | AbortReason::OffsetsCancelled)
            | TransactionError::TimedOut { .. }
            | TransactionError::Undecided(_)
            | TransactionError::PreviousUndecided(_) => true,
            TransactionError::Previous(error) => error.retriable(),
            TransactionError::Fenced { .. }
            | TransactionError::Ended { .. }
            | TransactionError::Committing => false,
            TransactionError::Client(error) => error.retriable(),
        }
    }
}

/// Whether the code concerns the state of this transaction, which the next one does not have.
fn is_about_this_transaction(code: Option<ErrorCode>) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        Some(
            E::TransactionAborted
                | E::InvalidTransactionState
                | E::UnknownTransactionalId
                | E::InvalidProducerEpoch
                | E::OutOfOrderSequence
                | E::UnknownProducerId
        )
    )
}

fn is_about_member(code: Option<ErrorCode>) -> bool {
    use ErrorCode as E;
    matches!(code, Some(E::UnknownMember | E::FencedMemberEpoch | E::StaleMemberEpoch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_proto::ApiError;

    fn delivery(code: ErrorCode) -> TransactionError {
        let error = DeliveryError::Refused(Arc::new(ApiError::new(code, "refused")));
        TransactionError::MustAbort(AbortReason::Delivery(error))
    }

    #[test]
    fn the_same_input_may_succeed_unless_the_input_is_the_reason() {
        assert!(delivery(ErrorCode::OutOfOrderSequence).retriable());
        assert!(!delivery(ErrorCode::MessageTooLarge).retriable());
        let offsets = |error| TransactionError::MustAbort(AbortReason::Offsets(error));
        assert!(offsets(CommitError::NotMember).retriable());
        let forgotten = ClientError::from(ApiError::new(ErrorCode::UnknownTransactionalId, "refused"));
        assert!(offsets(forgotten.into()).retriable());
        assert!(!offsets(CommitError::NoGroup).retriable());
        assert!(!TransactionError::Fenced { id: "t".into() }.retriable());
    }
}
