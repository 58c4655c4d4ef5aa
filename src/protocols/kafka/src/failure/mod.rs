//! The errors that a client gets, in Thalweg's codes, for metrics and the log.

mod fields;

pub(crate) use fields::ErrorFields;

use crate::codes;
use crate::frame::ProtocolError;
use kafka_wire_core::StrBytes;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode as E;

/// Codes that are steps of the protocol, or only follow from the error of another item.
const NO_FAILURES: [i16; 4] =
    [codes::NONE, codes::MEMBER_ID_REQUIRED, codes::ELECTION_NOT_NEEDED, codes::OPERATION_NOT_ATTEMPTED];

/// Kafka's error codes in a response, each once and with its first message.
#[derive(Debug, Default)]
pub struct Failures(Vec<(i16, Option<StrBytes>)>);

impl Failures {
    pub(crate) fn add(&mut self, code: i16, message: Option<&StrBytes>) {
        if !NO_FAILURES.contains(&code) && self.0.iter().all(|(known, _)| *known != code) {
            self.0.push((code, message.cloned()));
        }
    }

    /// Whether the request has succeeded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The error for each code. `causes` are the errors that operations have returned during the request. They
    /// are preferred, because one code of Kafka stands for several errors, and often has no message.
    pub fn errors(&self, causes: &[ApiError]) -> Vec<ApiError> {
        let mut errors = Vec::new();
        for (code, message) in &self.0 {
            let known = errors.len();
            errors.extend(causes.iter().filter(|cause| can_become(cause, *code)).cloned());
            if errors.len() == known {
                let message = match message {
                    Some(message) if !message.is_empty() => message.to_string(),
                    _ => format!("the answer has Kafka's error code {code}"),
                };
                errors.push(ApiError::new(nearest(*code), message));
            }
        }
        errors
    }
}

impl ProtocolError {
    /// Like [`Failures::errors`], for the end of a connection.
    pub fn errors(&self, causes: &[ApiError]) -> Vec<ApiError> {
        let code = match self {
            ProtocolError::RefusedWithoutAcks(failures) => return failures.errors(causes),
            ProtocolError::LoginRefused(error) => error.code,
            ProtocolError::Login(_) => E::Unauthenticated,
            ProtocolError::Length { len, max } if usize::try_from(*len).is_ok_and(|len| len > *max) => {
                E::MessageTooLarge
            }
            ProtocolError::Length { .. } | ProtocolError::Malformed(_) => E::InvalidRequest,
            ProtocolError::OtherProtocol(_) | ProtocolError::Tls | ProtocolError::Unsupported { .. } => {
                E::Unsupported
            }
            ProtocolError::Unencodable(_) => E::Internal,
        };
        vec![ApiError::new(code, self.to_string())]
    }
}

/// Whether some API answers this error with this code.
fn can_become(error: &ApiError, code: i16) -> bool {
    let converted = [
        codes::of_produce(error),
        codes::of_read(error),
        codes::of_cluster(error),
        codes::of_group(error),
        codes::of_transaction(error, true),
    ];
    nearest(code) == error.code || converted.contains(&code)
}

/// Thalweg's code that is nearest to one of Kafka.
fn nearest(code: i16) -> E {
    match code {
        codes::OFFSET_OUT_OF_RANGE => E::OffsetOutOfRange,
        codes::CORRUPT_MESSAGE => E::CorruptBatch,
        codes::UNKNOWN_TOPIC_OR_PARTITION | codes::UNKNOWN_TOPIC_ID => E::UnknownTopic,
        codes::LEADER_NOT_AVAILABLE
        | codes::LISTENER_NOT_FOUND
        | codes::PREFERRED_LEADER_NOT_AVAILABLE
        | codes::ELIGIBLE_LEADERS_NOT_AVAILABLE => E::LeaderNotAvailable,
        codes::NOT_LEADER_OR_FOLLOWER | codes::REBOOTSTRAP_REQUIRED => E::NotLeader,
        codes::REQUEST_TIMED_OUT => E::RequestTimedOut,
        codes::MESSAGE_TOO_LARGE => E::MessageTooLarge,
        codes::COORDINATOR_LOAD_IN_PROGRESS | codes::COORDINATOR_NOT_AVAILABLE => E::CoordinatorNotAvailable,
        codes::INVALID_TOPIC_EXCEPTION => E::InvalidTopicName,
        codes::NOT_ENOUGH_REPLICAS => E::NotEnoughReplicas,
        codes::NOT_ENOUGH_REPLICAS_AFTER_APPEND => E::NotEnoughReplicasAfterAppend,
        codes::ILLEGAL_GENERATION | codes::FENCED_MEMBER_EPOCH => E::FencedMemberEpoch,
        codes::UNKNOWN_MEMBER_ID | codes::FETCH_SESSION_ID_NOT_FOUND | codes::SHARE_SESSION_NOT_FOUND => {
            E::UnknownMember
        }
        codes::REBALANCE_IN_PROGRESS
        | codes::STALE_MEMBER_EPOCH
        | codes::INVALID_FETCH_SESSION_EPOCH
        | codes::FETCH_SESSION_TOPIC_ID_ERROR
        | codes::INVALID_SHARE_SESSION_EPOCH => E::StaleMemberEpoch,
        codes::TOPIC_AUTHORIZATION_FAILED
        | codes::GROUP_AUTHORIZATION_FAILED
        | codes::CLUSTER_AUTHORIZATION_FAILED
        | codes::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => E::PermissionDenied,
        codes::UNSUPPORTED_SASL_MECHANISM | codes::ILLEGAL_SASL_STATE | codes::SASL_AUTHENTICATION_FAILED => {
            E::Unauthenticated
        }
        codes::INVALID_TIMESTAMP => E::InvalidTimestamp,
        codes::UNSUPPORTED_VERSION
        | codes::SECURITY_DISABLED
        | codes::DELEGATION_TOKEN_AUTH_DISABLED
        | codes::UNSUPPORTED_ASSIGNOR
        | codes::UNSUPPORTED_ENDPOINT_TYPE => E::Unsupported,
        codes::TOPIC_ALREADY_EXISTS => E::TopicAlreadyExists,
        codes::INVALID_PARTITIONS => E::InvalidPartitions,
        codes::INVALID_REPLICATION_FACTOR => E::InvalidReplicationFactor,
        codes::INVALID_CONFIG => E::InvalidConfig,
        codes::POLICY_VIOLATION => E::PolicyViolation,
        codes::OUT_OF_ORDER_SEQUENCE_NUMBER => E::OutOfOrderSequence,
        codes::DUPLICATE_SEQUENCE_NUMBER => E::DuplicateSequence,
        codes::INVALID_PRODUCER_EPOCH => E::InvalidProducerEpoch,
        codes::INVALID_TXN_STATE | codes::TRANSACTION_ABORTABLE => E::InvalidTransactionState,
        codes::INVALID_PRODUCER_ID_MAPPING | codes::TRANSACTIONAL_ID_NOT_FOUND => E::UnknownTransactionalId,
        codes::KAFKA_STORAGE_ERROR => E::StorageError,
        codes::UNKNOWN_PRODUCER_ID => E::UnknownProducerId,
        codes::NON_EMPTY_GROUP | codes::GROUP_SUBSCRIBED_TO_TOPIC => E::GroupNotEmpty,
        codes::GROUP_ID_NOT_FOUND => E::UnknownGroup,
        codes::FENCED_LEADER_EPOCH => E::FencedLeaderEpoch,
        codes::UNKNOWN_LEADER_EPOCH => E::UnknownLeaderEpoch,
        codes::UNSUPPORTED_COMPRESSION_TYPE => E::UnsupportedCompression,
        codes::OFFSET_NOT_AVAILABLE => E::OffsetNotAvailable,
        codes::GROUP_MAX_SIZE_REACHED | codes::SHARE_SESSION_LIMIT_REACHED => E::Throttled,
        codes::FENCED_INSTANCE_ID => E::FencedInstance,
        codes::NO_REASSIGNMENT_IN_PROGRESS => E::NoReassignmentInProgress,
        codes::INVALID_RECORD => E::InvalidRecord,
        codes::UNSTABLE_OFFSET_COMMIT => E::UnstableOffsets,
        codes::PRODUCER_FENCED => E::ProducerFenced,
        codes::BROKER_ID_NOT_REGISTERED => E::UnknownBroker,
        codes::INCONSISTENT_CLUSTER_ID => E::InconsistentClusterId,
        codes::UNRELEASED_INSTANCE_ID => E::UnreleasedInstance,
        codes::INVALID_RECORD_STATE => E::LockLost,
        codes::UNKNOWN_SERVER_ERROR => E::Internal,
        _ => E::InvalidRequest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_stands_for_its_cause_and_else_for_the_nearest_error() {
        let mut failures = Failures::default();
        for code in [codes::NONE, codes::NOT_ENOUGH_REPLICAS, codes::NOT_ENOUGH_REPLICAS] {
            failures.add(code, None);
        }
        let found = |cause| {
            Vec::from_iter(failures.errors(&[ApiError::new(cause, "")]).iter().map(|error| error.code))
        };
        assert_eq!(found(E::Throttled), [E::Throttled]);
        assert_eq!(found(E::UnknownTopic), [E::NotEnoughReplicas]);
    }
}
