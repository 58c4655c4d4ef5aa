//! The error codes that callers can receive. Clients get them by name, so the meaning of a code never
//! changes. A new code needs its reason in `docs/internals/design/`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Whether the same request may succeed when it is sent again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retriable {
    /// Never: the request itself must change.
    No,
    /// Yes, after a pause.
    Yes,
    /// Yes, after the caller has refreshed its metadata, because the leader may have moved.
    AfterRefresh,
}

macro_rules! codes {
    ($( $(#[$doc:meta])* $name:ident = $number:literal, $text:literal, $retriable:ident; )*) => {
        /// An error code for callers. The number and the text (in `google.rpc.ErrorInfo.reason`) are part of
        /// the protocol.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $( $(#[$doc])* $name = $number, )*
        }

        impl ErrorCode {
            /// All codes, ordered by number.
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$name),*];

            /// The code's name in upper snake case, as in `ErrorInfo.reason`.
            pub const fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => $text,)* }
            }

            /// Whether the request may be sent again.
            pub const fn retriable(self) -> Retriable {
                match self { $(ErrorCode::$name => Retriable::$retriable,)* }
            }
        }
    };
}

codes! {
    /// An internal error of the server. The server's log has the details.
    Internal = 1, "INTERNAL", No;
    /// A field of the request has an invalid value.
    InvalidRequest = 2, "INVALID_REQUEST", No;
    /// The topic does not exist.
    UnknownTopic = 3, "UNKNOWN_TOPIC", AfterRefresh;
    /// The topic has no such partition.
    UnknownPartition = 4, "UNKNOWN_PARTITION", AfterRefresh;
    /// A topic with that name already exists.
    TopicAlreadyExists = 5, "TOPIC_ALREADY_EXISTS", No;
    /// The topic's name is not allowed.
    InvalidTopicName = 6, "INVALID_TOPIC_NAME", No;
    /// The number of partitions is not allowed, or is lower than the current number.
    InvalidPartitions = 7, "INVALID_PARTITIONS", No;
    /// The replication factor is not allowed, or is higher than the number of live brokers.
    InvalidReplicationFactor = 8, "INVALID_REPLICATION_FACTOR", No;
    /// A configuration key is unknown, or its value is invalid.
    InvalidConfig = 9, "INVALID_CONFIG", No;
    /// A batch is malformed: bad checksum, length, count, varint or codec.
    CorruptBatch = 10, "CORRUPT_BATCH", No;
    /// A record or batch is larger than `max.message.bytes`.
    MessageTooLarge = 11, "MESSAGE_TOO_LARGE", No;
    /// A record's timestamp is outside the topic's limits.
    InvalidTimestamp = 12, "INVALID_TIMESTAMP", No;
    /// The compression codec is unknown.
    UnsupportedCompression = 13, "UNSUPPORTED_COMPRESSION", No;
    /// The offset is outside the log. The details give the valid range.
    OffsetOutOfRange = 14, "OFFSET_OUT_OF_RANGE", No;
    /// This broker does not lead the partition. The details name the leader.
    NotLeader = 15, "NOT_LEADER", AfterRefresh;
    /// The partition has no leader at the moment.
    LeaderNotAvailable = 16, "LEADER_NOT_AVAILABLE", AfterRefresh;
    /// The caller's leader epoch is older than the leader's.
    FencedLeaderEpoch = 17, "FENCED_LEADER_EPOCH", AfterRefresh;
    /// The caller's leader epoch is newer than this broker's.
    UnknownLeaderEpoch = 18, "UNKNOWN_LEADER_EPOCH", AfterRefresh;
    /// A gap in the producer's sequence numbers.
    OutOfOrderSequence = 19, "OUT_OF_ORDER_SEQUENCE", No;
    /// A duplicate of a batch that is so old that the broker does not remember its offset.
    DuplicateSequence = 20, "DUPLICATE_SEQUENCE", No;
    /// The producer's epoch is old: another instance has taken over the producer id.
    InvalidProducerEpoch = 21, "INVALID_PRODUCER_EPOCH", No;
    /// The broker does not know this producer id, and the sequence does not start at 0.
    UnknownProducerId = 22, "UNKNOWN_PRODUCER_ID", No;
    /// The ISR is smaller than `min.insync.replicas`. Nothing was appended.
    NotEnoughReplicas = 23, "NOT_ENOUGH_REPLICAS", Yes;
    /// The ISR shrank below `min.insync.replicas` after the append.
    NotEnoughReplicasAfterAppend = 24, "NOT_ENOUGH_REPLICAS_AFTER_APPEND", Yes;
    /// The request timed out. A write may or may not have happened.
    RequestTimedOut = 25, "REQUEST_TIMED_OUT", Yes;
    /// The log directory failed or is full. If it failed, a write may have happened.
    StorageError = 26, "STORAGE_ERROR", Yes;
    /// The server has reached one of its limits (memory, requests in flight).
    Throttled = 27, "THROTTLED", Yes;
    /// The server is shutting down.
    ShuttingDown = 28, "SHUTTING_DOWN", AfterRefresh;
    /// The controllers have no leader at the moment.
    ControllerNotAvailable = 29, "CONTROLLER_NOT_AVAILABLE", Yes;
    /// The broker's registration is not the current one.
    StaleBrokerEpoch = 30, "STALE_BROKER_EPOCH", No;
    /// Another live broker has this id.
    DuplicateBrokerId = 31, "DUPLICATE_BROKER_ID", No;
    /// The broker is not registered.
    BrokerNotRegistered = 32, "BROKER_NOT_REGISTERED", No;
    /// The caller belongs to another cluster.
    InconsistentClusterId = 33, "INCONSISTENT_CLUSTER_ID", No;
    /// The topic's configuration does not allow the operation.
    PolicyViolation = 34, "POLICY_VIOLATION", No;
    /// The partition's epoch is not the current one.
    InvalidPartitionEpoch = 35, "INVALID_PARTITION_EPOCH", AfterRefresh;
    /// This version does not support the operation.
    Unsupported = 36, "UNSUPPORTED", No;
    /// A newly elected leader does not know the high watermark of its partition yet.
    OffsetNotAvailable = 37, "OFFSET_NOT_AVAILABLE", Yes;
    /// No broker with that id is registered.
    UnknownBroker = 38, "UNKNOWN_BROKER", No;
    /// The partition has no reassignment in progress.
    NoReassignmentInProgress = 39, "NO_REASSIGNMENT_IN_PROGRESS", No;
    /// The change of voters is not possible.
    InvalidVoters = 40, "INVALID_VOTERS", No;
    /// The group has no such member: the member left, or its session expired. The member must join again.
    UnknownMember = 41, "UNKNOWN_MEMBER", No;
    /// The member's epoch is not the current one. The member was fenced, gives up its partitions and joins
    /// again.
    FencedMemberEpoch = 42, "FENCED_MEMBER_EPOCH", No;
    /// The member commits an offset of a partition that is not assigned to it, or that another member has had
    /// since.
    StaleMemberEpoch = 43, "STALE_MEMBER_EPOCH", No;
    /// Another process uses this instance id.
    FencedInstance = 44, "FENCED_INSTANCE", No;
    /// The group does not exist.
    UnknownGroup = 45, "UNKNOWN_GROUP", No;
    /// The group has members, but the operation needs an empty group.
    GroupNotEmpty = 46, "GROUP_NOT_EMPTY", No;
    /// The group has no coordinator at the moment.
    CoordinatorNotAvailable = 47, "COORDINATOR_NOT_AVAILABLE", Yes;
    /// Another coordinator serves the group. The details name it.
    NotCoordinator = 48, "NOT_COORDINATOR", AfterRefresh;
    /// The coordinator's registration, or its lease of a shard, is not the current one.
    StaleCoordinatorEpoch = 49, "STALE_COORDINATOR_EPOCH", No;
    /// A process or an operation does not match the cluster's feature level.
    IncompatibleFeatureLevel = 50, "INCOMPATIBLE_FEATURE_LEVEL", No;
    /// The process that used this instance id does not answer. The id is free when its session expires.
    UnreleasedInstance = 51, "UNRELEASED_INSTANCE", Yes;
    /// The producer's previous transaction is still being completed.
    ConcurrentTransactions = 52, "CONCURRENT_TRANSACTIONS", Yes;
    /// The transaction's state does not allow the operation: there is nothing to commit, or the transaction
    /// has ended with the other outcome.
    InvalidTransactionState = 53, "INVALID_TRANSACTION_STATE", No;
    /// The transaction cannot be committed any more. Abort it and begin again.
    TransactionAborted = 54, "TRANSACTION_ABORTED", No;
    /// Another producer uses the transactional id. This producer must stop.
    ProducerFenced = 55, "PRODUCER_FENCED", No;
    /// The transaction was open for longer than its timeout, and the server has aborted it. Call InitProducer
    /// and begin again.
    TransactionTimedOut = 56, "TRANSACTION_TIMED_OUT", No;
    /// The transactional id does not exist, or has expired. Call InitProducer.
    UnknownTransactionalId = 57, "UNKNOWN_TRANSACTIONAL_ID", No;
    /// The group's offsets are part of a transaction that is still open.
    UnstableOffsets = 58, "UNSTABLE_OFFSETS", Yes;
    /// The call has no valid credential: it is missing, wrong, revoked or expired.
    Unauthenticated = 59, "UNAUTHENTICATED", No;
    /// The caller may not do this. The answer is the same whether or not the resource exists.
    PermissionDenied = 60, "PERMISSION_DENIED", No;
    /// The rights of the caller have changed while a stream was open. A new stream uses the new rights.
    AccessChanged = 61, "ACCESS_CHANGED", Yes;
    /// The leader changed or stopped before it acknowledged a write. The write may or may not have happened.
    WriteInterrupted = 62, "WRITE_INTERRUPTED", AfterRefresh;
    /// A record of a queue is not locked for the caller: the lock has expired, or the record is settled.
    LockLost = 63, "LOCK_LOST", No;
    /// The id belongs to a queue and the call is for consumer groups, or the reverse.
    WrongGroupKind = 64, "WRONG_GROUP_KIND", No;
    /// The subject does not exist, or is deleted.
    UnknownSubject = 65, "UNKNOWN_SUBJECT", No;
    /// The schema or the version does not exist, or is deleted.
    UnknownSchema = 66, "UNKNOWN_SCHEMA", No;
    /// The schema cannot be parsed, has a wrong reference, or is too complex.
    InvalidSchema = 67, "INVALID_SCHEMA", No;
    /// The schema is not compatible with the versions of its subject.
    IncompatibleSchema = 68, "INCOMPATIBLE_SCHEMA", No;
    /// The version cannot be deleted, because another schema has a reference to it.
    SchemaInUse = 69, "SCHEMA_IN_USE", No;
    /// A record does not fit its schema.
    InvalidRecord = 70, "INVALID_RECORD", No;
    /// The partition does not end at the offset that the write expects.
    OffsetConflict = 71, "OFFSET_CONFLICT", No;
    /// As many delayed records wait as a limit allows.
    DelayLimitReached = 72, "DELAY_LIMIT_REACHED", No;
    /// The change would break a guarantee, which the message names. The request needs `force`.
    ForceRequired = 73, "FORCE_REQUIRED", No;
    /// A delayed record cannot be cancelled or rescheduled, because it does not wait, or its delivery has begun.
    RecordNotPending = 74, "RECORD_NOT_PENDING", No;
}

impl ErrorCode {
    /// The code with this name.
    pub fn from_name(name: &str) -> Option<ErrorCode> {
        Self::ALL.iter().copied().find(|code| code.as_str() == name)
    }

    /// The code with this number.
    pub fn from_number(number: i32) -> Option<ErrorCode> {
        Self::ALL.iter().copied().find(|code| *code as i32 == number)
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The reason why a command was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The error code for the caller. The code defines whether to retry.
    pub code: ErrorCode,
    /// The field of the request that caused the refusal, if there is one.
    pub field: Option<String>,
    /// A sentence that tells the caller what to do.
    pub message: String,
}

impl Refusal {
    /// A refusal that is not caused by a single field.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, field: None, message: message.into() }
    }

    /// A refusal that is caused by one field.
    pub fn field(code: ErrorCode, field: impl Into<String>, message: impl Into<String>) -> Refusal {
        Refusal { code, field: Some(field.into()), message: message.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_unique_and_parse_back() {
        for code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_name(code.as_str()), Some(*code));
            assert_eq!(ErrorCode::from_number(*code as i32), Some(*code));
        }
    }
}
