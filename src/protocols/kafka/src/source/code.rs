//! [`Code`]: an error in a source's response.

use crate::codes;
use std::fmt;

/// One of Kafka's error codes. It is never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Code(i16);

impl Code {
    /// The offset is not in the log.
    pub const OUT_OF_RANGE: Code = Code(codes::OFFSET_OUT_OF_RANGE);
    /// The topic or the partition does not exist.
    pub const UNKNOWN_TOPIC: Code = Code(codes::UNKNOWN_TOPIC_OR_PARTITION);
    /// The group does not exist.
    pub const UNKNOWN_GROUP: Code = Code(codes::GROUP_ID_NOT_FOUND);
    /// The cluster has no access control.
    pub const SECURITY_DISABLED: Code = Code(codes::SECURITY_DISABLED);

    /// The result that a field of a response stands for.
    pub(super) fn check(number: i16) -> Result<(), Code> {
        if number == codes::NONE { Ok(()) } else { Err(Code(number)) }
    }

    /// Whether a setting cannot have the requested value.
    pub fn is_refused_setting(self) -> bool {
        matches!(self.0, codes::INVALID_CONFIG | codes::POLICY_VIOLATION)
    }

    /// Whether the user lacks a right.
    pub fn is_denial(self) -> bool {
        (codes::TOPIC_AUTHORIZATION_FAILED..=codes::CLUSTER_AUTHORIZATION_FAILED).contains(&self.0)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let meaning = match self.0 {
            codes::OFFSET_OUT_OF_RANGE => "the offset is out of range",
            codes::UNKNOWN_TOPIC_OR_PARTITION | codes::UNKNOWN_TOPIC_ID => "the topic is not known",
            codes::LEADER_NOT_AVAILABLE => "the partition has no leader",
            codes::NOT_LEADER_OR_FOLLOWER
            | codes::FENCED_LEADER_EPOCH
            | codes::UNKNOWN_LEADER_EPOCH
            | codes::OFFSET_NOT_AVAILABLE => "the partition's leader is changing",
            codes::REQUEST_TIMED_OUT => "the request has timed out",
            codes::COORDINATOR_LOAD_IN_PROGRESS..=codes::NOT_COORDINATOR => "the coordinator is changing",
            codes::TOPIC_AUTHORIZATION_FAILED => "the mirror's user lacks a right on the topic",
            codes::GROUP_AUTHORIZATION_FAILED => "the mirror's user lacks a right on the group",
            codes::CLUSTER_AUTHORIZATION_FAILED => "the mirror's user lacks a right on the cluster",
            codes::UNSUPPORTED_SASL_MECHANISM => "the mechanism is not enabled",
            codes::ILLEGAL_SASL_STATE => "the port expects no login",
            codes::SASL_AUTHENTICATION_FAILED => "the user or the password is wrong",
            codes::INVALID_CONFIG | codes::POLICY_VIOLATION => "the setting is refused",
            codes::KAFKA_STORAGE_ERROR => "a disk or the object store has failed",
            codes::UNSTABLE_OFFSET_COMMIT => "an open transaction has offsets of the group",
            _ => "the request is refused",
        };
        write!(f, "{meaning} (Kafka's error {})", self.0)
    }
}
