//! The topics that the cluster creates for itself. Each holds the data of all users, so access control treats
//! them differently from other topics (ADR 54). An entry here also reserves the topic's name.

use super::MetadataImage;
use super::shards::{DELAYED_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use crate::access::Operation::{Describe, Read};
use crate::access::ResourceType::{Group, Subject, Topic, TransactionalId};
use crate::access::{Operation, ResourceType};
use crate::group::OFFSETS_TOPIC;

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

impl MetadataImage {
    /// The internal topic that has this name, or will have it. `None` also if a user's topic has the name, which
    /// it can have from a version that did not reserve it yet.
    pub fn internal_topic(&self, name: &str) -> Option<&'static InternalTopic> {
        let declared = INTERNAL_TOPICS.iter().find(|topic| topic.name == name)?;
        self.topic(name).is_none_or(|topic| topic.internal).then_some(declared)
    }
}
