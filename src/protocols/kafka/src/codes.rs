//! Kafka's error codes. Clients expect only a few codes from each API, and give up or drop records on others.
//! So each kind of API has its own conversion.

use kafka_wire_core::StrBytes;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode as E, Retriable};

pub const UNKNOWN_SERVER_ERROR: i16 = -1;
pub const NONE: i16 = 0;
pub const OFFSET_OUT_OF_RANGE: i16 = 1;
pub const CORRUPT_MESSAGE: i16 = 2;
pub const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
pub const LEADER_NOT_AVAILABLE: i16 = 5;
pub const NOT_LEADER_OR_FOLLOWER: i16 = 6;
pub const REQUEST_TIMED_OUT: i16 = 7;
pub const MESSAGE_TOO_LARGE: i16 = 10;
pub const OFFSET_METADATA_TOO_LARGE: i16 = 12;
pub const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
pub const COORDINATOR_NOT_AVAILABLE: i16 = 15;
pub const NOT_COORDINATOR: i16 = 16;
pub const INVALID_TOPIC_EXCEPTION: i16 = 17;
pub const NOT_ENOUGH_REPLICAS: i16 = 19;
pub const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i16 = 20;
pub const INVALID_REQUIRED_ACKS: i16 = 21;
pub const ILLEGAL_GENERATION: i16 = 22;
pub const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
pub const INVALID_GROUP_ID: i16 = 24;
pub const UNKNOWN_MEMBER_ID: i16 = 25;
pub const INVALID_SESSION_TIMEOUT: i16 = 26;
pub const REBALANCE_IN_PROGRESS: i16 = 27;
pub const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
pub const GROUP_AUTHORIZATION_FAILED: i16 = 30;
pub const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
pub const INVALID_TIMESTAMP: i16 = 32;
pub const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
pub const ILLEGAL_SASL_STATE: i16 = 34;
pub const UNSUPPORTED_VERSION: i16 = 35;
pub const TOPIC_ALREADY_EXISTS: i16 = 36;
pub const INVALID_PARTITIONS: i16 = 37;
pub const INVALID_REPLICATION_FACTOR: i16 = 38;
pub const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
pub const INVALID_CONFIG: i16 = 40;
pub const INVALID_REQUEST: i16 = 42;
pub const POLICY_VIOLATION: i16 = 44;
pub const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
pub const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
pub const INVALID_PRODUCER_EPOCH: i16 = 47;
pub const INVALID_TXN_STATE: i16 = 48;
pub const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
pub const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
pub const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
pub const SECURITY_DISABLED: i16 = 54;
pub const OPERATION_NOT_ATTEMPTED: i16 = 55;
pub const KAFKA_STORAGE_ERROR: i16 = 56;
pub const LOG_DIR_NOT_FOUND: i16 = 57;
pub const SASL_AUTHENTICATION_FAILED: i16 = 58;
pub const UNKNOWN_PRODUCER_ID: i16 = 59;
pub const DELEGATION_TOKEN_AUTH_DISABLED: i16 = 61;
pub const NON_EMPTY_GROUP: i16 = 68;
pub const GROUP_ID_NOT_FOUND: i16 = 69;
pub const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
pub const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
pub const FETCH_SESSION_TOPIC_ID_ERROR: i16 = 106;
pub const LISTENER_NOT_FOUND: i16 = 72;
pub const FENCED_LEADER_EPOCH: i16 = 74;
pub const UNKNOWN_LEADER_EPOCH: i16 = 75;
pub const UNSUPPORTED_COMPRESSION_TYPE: i16 = 76;
pub const OFFSET_NOT_AVAILABLE: i16 = 78;
pub const MEMBER_ID_REQUIRED: i16 = 79;
pub const PREFERRED_LEADER_NOT_AVAILABLE: i16 = 80;
pub const GROUP_MAX_SIZE_REACHED: i16 = 81;
pub const FENCED_INSTANCE_ID: i16 = 82;
pub const ELIGIBLE_LEADERS_NOT_AVAILABLE: i16 = 83;
pub const ELECTION_NOT_NEEDED: i16 = 84;
pub const NO_REASSIGNMENT_IN_PROGRESS: i16 = 85;
pub const GROUP_SUBSCRIBED_TO_TOPIC: i16 = 86;
pub const INVALID_RECORD: i16 = 87;
pub const UNSTABLE_OFFSET_COMMIT: i16 = 88;
pub const PRODUCER_FENCED: i16 = 90;
pub const RESOURCE_NOT_FOUND: i16 = 91;
pub const DUPLICATE_RESOURCE: i16 = 92;
pub const UNACCEPTABLE_CREDENTIAL: i16 = 93;
pub const UNKNOWN_TOPIC_ID: i16 = 100;
pub const BROKER_ID_NOT_REGISTERED: i16 = 102;
pub const INCONSISTENT_CLUSTER_ID: i16 = 104;
pub const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
pub const FENCED_MEMBER_EPOCH: i16 = 110;
pub const UNRELEASED_INSTANCE_ID: i16 = 111;
pub const UNSUPPORTED_ASSIGNOR: i16 = 112;
pub const STALE_MEMBER_EPOCH: i16 = 113;
pub const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
pub const UNSUPPORTED_ENDPOINT_TYPE: i16 = 115;
pub const TRANSACTION_ABORTABLE: i16 = 120;
pub const INVALID_RECORD_STATE: i16 = 121;
pub const SHARE_SESSION_NOT_FOUND: i16 = 122;
pub const INVALID_SHARE_SESSION_EPOCH: i16 = 123;
pub const INVALID_REGULAR_EXPRESSION: i16 = 128;
pub const REBOOTSTRAP_REQUIRED: i16 = 129;
pub const SHARE_SESSION_LIMIT_REACHED: i16 = 133;

/// The longest message of an error, in bytes.
const MAX_MESSAGE_BYTES: usize = 2_000;

/// The code for a write.
pub fn of_produce(error: &ApiError) -> i16 {
    match error.code {
        E::UnknownTopic | E::UnknownPartition => UNKNOWN_TOPIC_OR_PARTITION,
        E::RequestTimedOut => REQUEST_TIMED_OUT,
        E::MessageTooLarge => MESSAGE_TOO_LARGE,
        E::InvalidTopicName | E::PolicyViolation => INVALID_TOPIC_EXCEPTION,
        E::NotEnoughReplicas => NOT_ENOUGH_REPLICAS,
        E::NotEnoughReplicasAfterAppend => NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        E::PermissionDenied => TOPIC_AUTHORIZATION_FAILED,
        E::InvalidTimestamp => INVALID_TIMESTAMP,
        E::OutOfOrderSequence => OUT_OF_ORDER_SEQUENCE_NUMBER,
        E::DuplicateSequence => DUPLICATE_SEQUENCE_NUMBER,
        E::InvalidProducerEpoch | E::ProducerFenced | E::TransactionTimedOut | E::TransactionAborted => {
            INVALID_PRODUCER_EPOCH
        }
        E::UnknownTransactionalId => INVALID_PRODUCER_ID_MAPPING,
        // Clients repeat the batch at the same leader.
        E::ConcurrentTransactions | E::CoordinatorNotAvailable | E::Throttled => NOT_ENOUGH_REPLICAS,
        E::InvalidTransactionState => INVALID_TXN_STATE,
        E::DelayLimitReached => POLICY_VIOLATION,
        E::StorageError => KAFKA_STORAGE_ERROR,
        E::UnknownProducerId => UNKNOWN_PRODUCER_ID,
        E::UnsupportedCompression => UNSUPPORTED_COMPRESSION_TYPE,
        E::CorruptBatch | E::InvalidRequest | E::InvalidRecord => INVALID_RECORD,
        _ if error.retriable() == Retriable::No => UNKNOWN_SERVER_ERROR,
        _ => NOT_LEADER_OR_FOLLOWER,
    }
}

/// The code for a read of records or of their offsets.
pub fn of_read(error: &ApiError) -> i16 {
    match error.code {
        E::OffsetOutOfRange => OFFSET_OUT_OF_RANGE,
        E::UnknownTopic | E::UnknownPartition | E::InvalidTopicName => UNKNOWN_TOPIC_OR_PARTITION,
        E::PermissionDenied => TOPIC_AUTHORIZATION_FAILED,
        E::StorageError => KAFKA_STORAGE_ERROR,
        E::FencedLeaderEpoch => FENCED_LEADER_EPOCH,
        E::UnknownLeaderEpoch => UNKNOWN_LEADER_EPOCH,
        E::OffsetNotAvailable => OFFSET_NOT_AVAILABLE,
        _ if error.retriable() == Retriable::No => UNKNOWN_SERVER_ERROR,
        _ => NOT_LEADER_OR_FOLLOWER,
    }
}

/// The code for a change or a description of topics.
pub fn of_topic(error: &ApiError) -> i16 {
    match error.code {
        E::UnknownTopic | E::UnknownPartition => UNKNOWN_TOPIC_OR_PARTITION,
        E::InvalidTopicName => INVALID_TOPIC_EXCEPTION,
        E::PermissionDenied => TOPIC_AUTHORIZATION_FAILED,
        E::TopicAlreadyExists => TOPIC_ALREADY_EXISTS,
        _ if error.field.as_ref().is_some_and(|field| field.contains("assignments")) => {
            INVALID_REPLICA_ASSIGNMENT
        }
        E::InvalidPartitions => INVALID_PARTITIONS,
        E::InvalidReplicationFactor => INVALID_REPLICATION_FACTOR,
        E::InvalidConfig => INVALID_CONFIG,
        E::InvalidRequest => INVALID_REQUEST,
        E::PolicyViolation => POLICY_VIOLATION,
        _ if error.retriable() == Retriable::No => UNKNOWN_SERVER_ERROR,
        _ => REQUEST_TIMED_OUT,
    }
}

/// The code for a call about a group.
pub fn of_group(error: &ApiError) -> i16 {
    match (error.code, error.field.as_deref().unwrap_or_default()) {
        (E::UnknownTopic | E::UnknownPartition, _) => UNKNOWN_TOPIC_OR_PARTITION,
        (E::UnknownMember, _) => UNKNOWN_MEMBER_ID,
        (E::FencedMemberEpoch, "generation") => ILLEGAL_GENERATION,
        (E::StaleMemberEpoch, "generation") => REBALANCE_IN_PROGRESS,
        (E::FencedMemberEpoch | E::StaleMemberEpoch, _) => STALE_MEMBER_EPOCH,
        (E::FencedInstance, _) => FENCED_INSTANCE_ID,
        (E::UnknownGroup | E::WrongGroupKind, _) => GROUP_ID_NOT_FOUND,
        (E::InvalidConfig, _) => INVALID_CONFIG,
        (E::GroupNotEmpty, "topic") => GROUP_SUBSCRIBED_TO_TOPIC,
        (E::GroupNotEmpty, _) => NON_EMPTY_GROUP,
        (E::PermissionDenied, _) => GROUP_AUTHORIZATION_FAILED,
        (E::InvalidRequest, "group_id" | "group_ids") => INVALID_GROUP_ID,
        (E::InvalidRequest, "member_id") => UNKNOWN_MEMBER_ID,
        (E::InvalidRequest, "metadata") => OFFSET_METADATA_TOO_LARGE,
        (E::InvalidRequest, _) => INVALID_REQUEST,
        // The client then looks for another broker.
        (E::ShuttingDown, _) => COORDINATOR_NOT_AVAILABLE,
        _ if error.retriable() == Retriable::No => UNKNOWN_SERVER_ERROR,
        _ => COORDINATOR_LOAD_IN_PROGRESS,
    }
}

/// The code for a call about a transaction. `knows_fenced`: the version of the request has the code 90.
pub fn of_transaction(error: &ApiError, knows_fenced: bool) -> i16 {
    match (error.code, error.field.as_deref().unwrap_or_default()) {
        (E::ProducerFenced | E::TransactionTimedOut | E::TransactionAborted, _) if knows_fenced => {
            PRODUCER_FENCED
        }
        (E::ProducerFenced | E::TransactionTimedOut | E::TransactionAborted, _) => INVALID_PRODUCER_EPOCH,
        (E::InvalidTransactionState, _) => INVALID_TXN_STATE,
        (E::UnknownTransactionalId, _) | (E::InvalidRequest, "producer_id") => INVALID_PRODUCER_ID_MAPPING,
        (E::PermissionDenied, _) => TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        (E::InvalidRequest, "transaction_timeout_ms") => INVALID_TRANSACTION_TIMEOUT,
        (E::InvalidRequest, _) => INVALID_REQUEST,
        (E::ShuttingDown, _) => COORDINATOR_NOT_AVAILABLE,
        _ if error.retriable() == Retriable::No => UNKNOWN_SERVER_ERROR,
        _ => COORDINATOR_LOAD_IN_PROGRESS,
    }
}

/// The code for a call that needs a right on the cluster.
pub fn of_cluster(error: &ApiError) -> i16 {
    match error.code {
        E::PermissionDenied => CLUSTER_AUTHORIZATION_FAILED,
        E::UnknownBroker => BROKER_ID_NOT_REGISTERED,
        _ => of_topic(error),
    }
}

/// The text of an error, for the APIs that have a field for it.
pub fn message(error: &ApiError) -> Option<StrBytes> {
    let text = &error.message;
    let end = (0..=text.len().min(MAX_MESSAGE_BYTES)).rfind(|end| text.is_char_boundary(*end))?;
    Some(text[..end].into())
}

/// The code and the text of an outcome. `code` converts an error.
pub fn of<T>(outcome: &Result<T, ApiError>, code: fn(&ApiError) -> i16) -> (i16, Option<StrBytes>) {
    outcome.as_ref().map_or_else(|error| (code(error), message(error)), |_| (NONE, None))
}

/// The outcome of one entry of an answer.
pub fn outcome(error: Option<&v1::Error>) -> Result<(), ApiError> {
    error.map_or(Ok(()), |error| Err(ApiError::from_proto(error)))
}
