//! Why a forwarded call failed, and whether the caller may send it again.

use thalweg_partition::errors::leader_unreachable;
use thalweg_proto::calls::was_not_sent;
use thalweg_proto::{ApiError, Detail, v1};
use thalweg_types::{BrokerId, ErrorCode};
use tonic::{Code, Status};

/// Why a forwarded call returned no answer.
#[derive(Debug, Clone)]
pub enum PeerError {
    /// The broker did nothing. The caller may look up the leader again and retry.
    NotDone(ApiError),
    /// The leader rejected the call. Pass this error to the client.
    Rejected(ApiError),
    /// The leader may or may not have executed the call.
    Unknown(ApiError),
}

impl PeerError {
    /// Interprets a gRPC status that broker `id` returned.
    pub fn of(id: BrokerId, status: &Status) -> PeerError {
        match ApiError::from_status(status) {
            Some(error) if can_retry(&error) => PeerError::NotDone(error),
            Some(error) if error.code == ErrorCode::ShuttingDown => PeerError::Unknown(error),
            Some(error) => PeerError::Rejected(error),
            None if was_not_sent(status) => PeerError::NotDone(leader_unreachable(id, status.message())),
            None if status.code() == Code::DeadlineExceeded => PeerError::Unknown(ApiError::new(
                ErrorCode::RequestTimedOut,
                format!("broker {id}, the leader, did not answer in time"),
            )),
            None => PeerError::Unknown(ApiError::new(
                ErrorCode::RequestTimedOut,
                format!("the connection to broker {id}, the leader, broke: {}", status.message()),
            )),
        }
    }

    /// Interprets an error that is a field of an answer.
    pub fn of_error(error: ApiError) -> PeerError {
        if can_retry(&error) { PeerError::NotDone(error) } else { PeerError::Rejected(error) }
    }

    /// The error for the client.
    pub fn into_error(self) -> ApiError {
        match self {
            PeerError::NotDone(error) => without_routing(error),
            PeerError::Rejected(error) | PeerError::Unknown(error) => error,
        }
    }
}

/// Replaces NOT_LEADER, whose status looks final, for a client that leaves the routing to the broker.
pub fn without_routing(error: ApiError) -> ApiError {
    match error.code {
        ErrorCode::NotLeader if error.maybe_written() => interrupted(error),
        ErrorCode::NotLeader => {
            ApiError::new(ErrorCode::LeaderNotAvailable, "the partition's leader is changing; retry")
        }
        _ => error,
    }
}

/// The error for a write that may have happened, with the message of its cause.
pub fn interrupted(cause: ApiError) -> ApiError {
    ApiError::new(ErrorCode::WriteInterrupted, cause.message)
}

/// Applies [`without_routing`] to an error that is a field of an answer.
pub fn field_without_routing(error: &mut v1::Error) {
    if error.code() == v1::ErrorCode::NotLeader {
        *error = without_routing(ApiError::from_proto(error)).to_proto();
    }
}

/// Applies [`without_routing`] to the results of a write to several partitions.
pub fn results_without_routing(answer: &mut v1::ProduceResponse) {
    answer.results.iter_mut().filter_map(|result| result.error.as_mut()).for_each(field_without_routing);
}

/// Whether the broker refused before it did anything, because it does not lead the partition or does not lead
/// it yet.
///
/// NOT_LEADER without the leader's name does not count: a broker returns it for a write that it appended
/// before the leader changed.
pub fn can_retry(error: &ApiError) -> bool {
    match error.code {
        ErrorCode::NotLeader => matches!(error.detail, Some(Detail::NotLeader { .. })),
        ErrorCode::LeaderNotAvailable | ErrorCode::OffsetNotAvailable => true,
        // This broker knows the topic. The metadata of the other broker is older or newer.
        ErrorCode::UnknownTopic | ErrorCode::UnknownPartition => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::LeaderEpoch;

    #[test]
    fn only_errors_from_before_the_append_allow_a_retry() {
        let detail = Detail::NotLeader { leader: BrokerId(2), endpoint: "x:1".into(), epoch: LeaderEpoch(3) };
        let before = ApiError::new(ErrorCode::NotLeader, "broker 2 leads").with_detail(detail);
        assert!(matches!(PeerError::of(BrokerId(1), &before.to_status()), PeerError::NotDone(_)));
        let after = ApiError::new(ErrorCode::NotLeader, "the leader changed before the ack");
        assert!(matches!(PeerError::of(BrokerId(1), &after.to_status()), PeerError::Rejected(_)));
        let stopping = ApiError::new(ErrorCode::ShuttingDown, "bye");
        assert!(matches!(PeerError::of(BrokerId(1), &stopping.to_status()), PeerError::Unknown(_)));
        assert!(matches!(PeerError::of(BrokerId(1), &Status::unavailable("broke")), PeerError::Unknown(_)));
        let full = ApiError::new(ErrorCode::StorageError, "full");
        assert!(matches!(PeerError::of_error(full), PeerError::Rejected(_)));
    }
}
