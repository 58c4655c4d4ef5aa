//! The classes of requests and of their outcomes. They are few, so that all their series can always exist.

use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode as E;

/// What an operation does with records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Write,
    Read,
    Other,
}

impl Kind {
    pub(super) fn of(operation: &str) -> Kind {
        match operation {
            "Produce" | "ProduceStream" => Kind::Write,
            "Fetch" | "FetchStream" | "Tail" | "Search" | "Poll" | "Subscribe" => Kind::Read,
            "Receive" | "Work" | "ShareFetch" => Kind::Read,
            _ => Kind::Other,
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Kind::Write => "write",
            Kind::Read => "read",
            Kind::Other => "other",
        }
    }
}

/// How a request has ended. A later one needs more attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Ok,
    /// The client has given up.
    Cancelled,
    /// A healthy client meets this error and recovers, for example when a leader or a group changes.
    Retry,
    Throttled,
    /// The client must change its request.
    Refused,
    /// The client lacks a credential or a right.
    Denied,
    /// The cluster could not serve a valid request.
    Failed,
}

impl Outcome {
    pub(super) const ALL: [Outcome; 7] = [
        Outcome::Ok,
        Outcome::Cancelled,
        Outcome::Retry,
        Outcome::Throttled,
        Outcome::Refused,
        Outcome::Denied,
        Outcome::Failed,
    ];

    pub(super) fn of(code: E) -> Outcome {
        match code {
            E::NotLeader
            | E::FencedLeaderEpoch
            | E::UnknownLeaderEpoch
            | E::InvalidPartitionEpoch
            | E::OffsetNotAvailable
            | E::ShuttingDown
            | E::NotCoordinator
            | E::OutOfOrderSequence
            | E::DuplicateSequence
            | E::UnknownProducerId
            | E::UnknownMember
            | E::FencedMemberEpoch
            | E::StaleMemberEpoch
            | E::UnreleasedInstance
            | E::ConcurrentTransactions
            | E::UnstableOffsets
            | E::OffsetConflict
            | E::AccessChanged => Outcome::Retry,
            E::Throttled => Outcome::Throttled,
            E::Unauthenticated | E::PermissionDenied => Outcome::Denied,
            E::Internal
            | E::StorageError
            | E::RequestTimedOut
            | E::WriteInterrupted
            | E::NotEnoughReplicas
            | E::NotEnoughReplicasAfterAppend
            | E::LeaderNotAvailable
            | E::ControllerNotAvailable
            | E::CoordinatorNotAvailable => Outcome::Failed,
            _ => Outcome::Refused,
        }
    }

    /// The outcome of a refused write without acks. Its client does not get the error, so it never retries.
    pub(super) fn without_acks(code: E) -> Outcome {
        match Outcome::of(code) {
            Outcome::Retry => Outcome::Failed,
            outcome => outcome,
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Cancelled => "cancelled",
            Outcome::Retry => "retry",
            Outcome::Throttled => "throttled",
            Outcome::Refused => "refused",
            Outcome::Denied => "denied",
            Outcome::Failed => "failed",
        }
    }
}

/// The error by which a request with several errors counts.
pub fn worst(errors: impl IntoIterator<Item = ApiError>) -> Option<ApiError> {
    errors.into_iter().max_by_key(|error| Outcome::of(error.code))
}

/// Like [`worst`], for the errors of the items in an answer.
pub fn worst_item<'a>(errors: impl IntoIterator<Item = &'a v1::Error>) -> Option<ApiError> {
    worst(errors.into_iter().map(ApiError::from_proto))
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::Retriable;

    #[test]
    fn an_error_that_passes_is_not_blamed_on_the_client() {
        let blamed = E::ALL.iter().copied().filter(|code| Outcome::of(*code) == Outcome::Refused);
        let passing = Vec::from_iter(blamed.filter(|code| code.retriable() != Retriable::No));
        assert_eq!(passing, [E::UnknownTopic, E::UnknownPartition]);
    }

    #[test]
    fn a_harmless_error_does_not_hide_a_failure() {
        let errors = [E::NotLeader, E::StorageError, E::UnknownTopic].map(|code| ApiError::new(code, ""));
        assert_eq!(worst(errors).unwrap().code, E::StorageError);
    }
}
