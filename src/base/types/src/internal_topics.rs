//! The topics that the cluster creates for itself. Each holds the data of all users, so access control treats
//! them differently from other topics (design/security.md). An entry here also reserves the topic's name.

use crate::access::Operation::{Describe, Read};
use crate::access::ResourceType::{Group, Subject, Topic, TransactionalId};
use crate::access::{Operation, ResourceType};

/// The internal topic with the groups and their offsets. Its partitions are the shards.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The internal topic with the transactional ids and their transactions. Its partitions are shards.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The internal topic with the schema registry. It has one partition.
pub const SCHEMAS_TOPIC: &str = "__schemas";

/// The internal topic with the delayed records. The leaders of its partitions serve it, and no coordinator.
pub const DELAYED_TOPIC: &str = "__delayed";

/// The declaration of an internal topic.
#[derive(Debug)]
pub struct InternalTopic {
    /// Its name.
    pub name: &'static str,
    /// Who can be allowed to read it.
    pub readers: OpenTo,
    /// The operations whose results its records reveal. A rule that denies one of them, for any name, also denies
    /// reading the topic.
    pub reveals: &'static [(Operation, ResourceType)],
}

/// Who can be allowed to use an internal topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenTo {
    /// Only super users.
    SuperUsers,
    /// Also callers with a rule that has the topic's exact name.
    NamedInRule,
}

/// All internal topics.
pub const INTERNAL_TOPICS: [InternalTopic; 4] = [
    InternalTopic {
        name: OFFSETS_TOPIC,
        readers: OpenTo::NamedInRule,
        // Queues store the reasons of dead records, which only readers of their topic may list.
        reveals: &[(Describe, Group), (Describe, Topic), (Read, Topic)],
    },
    InternalTopic {
        name: TRANSACTIONS_TOPIC,
        readers: OpenTo::NamedInRule,
        reveals: &[(Describe, TransactionalId), (Describe, Topic)],
    },
    InternalTopic {
        name: SCHEMAS_TOPIC,
        readers: OpenTo::NamedInRule,
        reveals: &[(Read, Subject), (Describe, Subject)],
    },
    InternalTopic { name: DELAYED_TOPIC, readers: OpenTo::SuperUsers, reveals: &[(Read, Topic)] },
];

/// Whether the name is reserved for an internal topic. Users cannot create such a topic.
pub fn is_reserved(topic: &str) -> bool {
    INTERNAL_TOPICS.iter().any(|internal| internal.name == topic)
}
