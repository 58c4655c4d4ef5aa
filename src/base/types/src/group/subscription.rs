//! What a member wants to read, and what it gets.

use crate::access::Reader;
use crate::{TopicIdPartition, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A set of partitions.
pub type Partitions = BTreeSet<TopicIdPartition>;

/// The topics that a member wants to read, and its preferences.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Subscription {
    /// Topics by name. The topics need not exist yet.
    pub topics: BTreeSet<TopicName>,
    /// Topics by a regular expression. The caller resolves it.
    #[serde(default)]
    pub pattern: Option<String>,
    /// The member's rack or zone.
    #[serde(default)]
    pub rack: Option<Arc<str>>,
    /// The assignor that the member prefers. The group uses the one that most members prefer.
    #[serde(default)]
    pub assignor: Option<String>,
    /// Whom the member belongs to, and whose access rules limit the topics. `None`: the member may read all topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader: Option<Reader>,
}

/// A pattern that matches no topic. It stands for an empty subscription, which only Kafka's clients may have.
pub const NO_TOPIC: &str = "^$";

/// The protocol type of consumers, and of Kafka Streams.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";
