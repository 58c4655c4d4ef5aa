//! [`AccessRule`]: allows or denies one operation.

use super::{MAX_RESOURCE_NAME_LEN, Principal};
use crate::TopicName;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What a principal does with a resource. The Raft log stores the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// In a rule: every operation.
    All,
    /// Read records, or be a member of a group.
    Read,
    /// Write records, or use a transactional id.
    Write,
    /// Create a topic.
    Create,
    /// Delete a topic, its records, or a group.
    Delete,
    /// Add partitions, or change the cluster and who may use it.
    Alter,
    /// See that something exists, and describe it.
    Describe,
    /// Read a topic's configuration.
    DescribeConfigs,
    /// Change a topic's configuration.
    AlterConfigs,
    /// Run the cluster: drain brokers, move partitions and elect leaders.
    Operate,
    /// Has no effect. Kafka's tools store rules with it.
    IdempotentWrite,
    /// Has no effect. Kafka's tools store rules with it.
    ClusterAction,
}

impl Operation {
    /// All operations, in the order in which they are listed.
    pub const EACH: [Operation; 12] = [
        Operation::All,
        Operation::Read,
        Operation::Write,
        Operation::Create,
        Operation::Delete,
        Operation::Alter,
        Operation::Describe,
        Operation::DescribeConfigs,
        Operation::AlterConfigs,
        Operation::Operate,
        Operation::IdempotentWrite,
        Operation::ClusterAction,
    ];

    /// Whether only the cluster has this operation.
    pub const fn is_for_cluster(self) -> bool {
        matches!(self, Operation::Operate) || !self.has_effect()
    }

    /// Whether anything needs this operation.
    pub const fn has_effect(self) -> bool {
        !matches!(self, Operation::IdempotentWrite | Operation::ClusterAction)
    }

    /// The operations that are allowed to everyone who is allowed this one. A denial implies nothing.
    pub const fn implies(self) -> &'static [Operation] {
        match self {
            Operation::Read | Operation::Write | Operation::Delete | Operation::Operate => {
                &[Operation::Describe]
            }
            Operation::Alter => &[Operation::Describe, Operation::Operate],
            Operation::AlterConfigs => &[Operation::DescribeConfigs],
            _ => &[],
        }
    }

    /// The operation in the spelling of the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Operation::All => "all",
            Operation::Read => "read",
            Operation::Write => "write",
            Operation::Create => "create",
            Operation::Delete => "delete",
            Operation::Alter => "alter",
            Operation::Describe => "describe",
            Operation::DescribeConfigs => "describe-configs",
            Operation::AlterConfigs => "alter-configs",
            Operation::Operate => "operate",
            Operation::IdempotentWrite => "idempotent-write",
            Operation::ClusterAction => "cluster-action",
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The kind of a resource. The Raft log stores the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ResourceType {
    /// A topic.
    Topic,
    /// A consumer group.
    Group,
    /// A transactional id.
    TransactionalId,
    /// The cluster, which has no name.
    Cluster,
    /// A subject of the schema registry.
    Subject,
}

impl ResourceType {
    /// The operations that some call needs on a resource of this kind.
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Operate, Read, Write,
        };
        match self {
            ResourceType::Topic => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::TransactionalId => &[Write, Describe],
            ResourceType::Subject => &[Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => &[Alter, Describe, DescribeConfigs, AlterConfigs, Operate],
        }
    }

    const fn plural(self) -> &'static str {
        match self {
            ResourceType::Topic => "topics",
            ResourceType::Group => "groups",
            ResourceType::TransactionalId => "transactional ids",
            ResourceType::Subject => "subjects",
            ResourceType::Cluster => "clusters",
        }
    }
}

/// How the name in a rule selects resources. The Raft log stores the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PatternType {
    /// The resource with this name; `*`: all resources of the type.
    Literal,
    /// All resources whose names begin with this text.
    Prefixed,
}

/// A resource that a caller names. It need not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resource<'a> {
    /// Its kind.
    pub kind: ResourceType,
    /// Its name; empty for the cluster.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster.
    pub const CLUSTER: Resource<'static> = Resource { kind: ResourceType::Cluster, name: "" };

    /// All topics but the internal ones. A right on them needs a wildcard, and no rule that denies it for any topic.
    pub const ALL_TOPICS: Resource<'static> = Resource::topic("*");

    /// All subjects, in the same way.
    pub const ALL_SUBJECTS: Resource<'static> = Resource::subject("*");

    /// Whether this stands for all resources of its kind.
    pub fn is_all(self) -> bool {
        self.name == "*"
    }

    /// A topic.
    pub const fn topic(name: &'a str) -> Resource<'a> {
        Resource { kind: ResourceType::Topic, name }
    }

    /// A consumer group.
    pub const fn group(name: &'a str) -> Resource<'a> {
        Resource { kind: ResourceType::Group, name }
    }

    /// A subject of the schema registry.
    pub const fn subject(name: &'a str) -> Resource<'a> {
        Resource { kind: ResourceType::Subject, name }
    }

    /// A transactional id.
    pub const fn transactional_id(name: &'a str) -> Resource<'a> {
        Resource { kind: ResourceType::TransactionalId, name }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            kind if self.is_all() => write!(f, "all {}", kind.plural()),
            ResourceType::Topic => write!(f, "topic {:?}", self.name),
            ResourceType::Group => write!(f, "group {:?}", self.name),
            ResourceType::TransactionalId => write!(f, "transactional id {:?}", self.name),
            ResourceType::Subject => write!(f, "subject {:?}", self.name),
            ResourceType::Cluster => f.write_str("the cluster"),
        }
    }
}

/// Allows or denies an operation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AccessRule {
    /// Whom the rule is for: a caller, a role or everyone.
    pub principal: Principal,
    /// Whether the rule denies the operation.
    pub deny: bool,
    /// The operation.
    pub operation: Operation,
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// How `name` selects resources.
    pub pattern_type: PatternType,
    /// The name or the beginning of the names. Empty for the cluster.
    pub name: String,
}

impl AccessRule {
    /// Whether the rule is about this resource.
    pub fn selects(&self, resource: Resource<'_>) -> bool {
        self.resource_type == resource.kind
            && match self.pattern_type {
                PatternType::Literal => self.name == "*" || self.name == resource.name,
                PatternType::Prefixed => resource.name.starts_with(&self.name),
            }
    }

    /// Why the rule can never apply, if so.
    pub fn mistake(&self) -> Option<String> {
        let is_cluster = self.resource_type == ResourceType::Cluster;
        if is_cluster && (!self.name.is_empty() || self.pattern_type != PatternType::Literal) {
            return Some("a rule for the cluster has no name and no prefix".to_owned());
        }
        if !is_cluster && self.operation == Operation::Operate {
            return Some("only the cluster can be operated".to_owned());
        }
        if !is_cluster && self.operation.is_for_cluster() {
            return Some(format!("only the cluster has the operation {}", self.operation));
        }
        if !is_cluster && self.name.is_empty() {
            return Some("name the resource, or * for all".to_owned());
        }
        if self.name.len() > MAX_RESOURCE_NAME_LEN {
            return Some(format!("names have at most {MAX_RESOURCE_NAME_LEN} bytes"));
        }
        None
    }

    /// Why the rule applies to no call, if so. A deny rule would then be a leak. Such a rule cannot be added, but a
    /// stored one can still be read and removed.
    pub fn why_ineffective(&self) -> Option<String> {
        self.name_mistake().or_else(|| self.operation_mistake()).or_else(|| self.pattern_mistake())
    }

    /// Why the rule denies less than its pattern suggests, if so. Allowing a name with a `*` in it is harmless.
    fn pattern_mistake(&self) -> Option<String> {
        if !self.deny {
            return None;
        }
        let names = [self.principal.as_str(), self.name.as_str()];
        let pattern = names.into_iter().find(|name| *name != "*" && name.contains('*'))?;
        Some(format!(
            "denying {pattern:?} would protect nothing, because * is a wildcard only as the whole name; use a prefix \
             rule, or one rule for each name"
        ))
    }

    /// Why the rule denies an operation that no call needs, if so. Allowing one is harmless, and lets one command
    /// grant `read,write` on a topic and a group.
    fn operation_mistake(&self) -> Option<String> {
        let operations = self.resource_type.operations();
        let is_needed = self.operation == Operation::All || operations.contains(&self.operation);
        // Kafka's tools store the operations without effect. Denying them takes nothing away in Kafka either.
        if !self.deny || is_needed || !self.operation.has_effect() {
            return None;
        }
        let names: Vec<_> = operations.iter().map(|operation| operation.as_str()).collect();
        Some(format!(
            "denying {} on {} would protect nothing, because no call needs it; deny all, or one of: {}",
            self.operation,
            self.resource_type.plural(),
            names.join(", ")
        ))
    }

    /// Why the rule matches no name that a resource or a caller is meant to have, if so.
    fn name_mistake(&self) -> Option<String> {
        let name = self.name.as_str();
        let is_prefix = self.pattern_type == PatternType::Prefixed;
        if let Some(why) = principal_mistake(&self.principal) {
            return Some(format!("a rule for {:?} would match no caller: {why}", self.principal.as_str()));
        }
        let why = if self.resource_type == ResourceType::Cluster || (name == "*" && !is_prefix) {
            return None;
        } else if name.ends_with('*') {
            "* is a wildcard only as the whole name; use a prefix rule without the *".to_owned()
        } else if name.contains(char::is_control) {
            "no name has control characters".to_owned()
        } else if name.trim() != name {
            "it begins or ends with white space".to_owned()
        } else if name.contains(',') {
            "a comma makes no list; write one rule for each name".to_owned()
        } else if self.resource_type == ResourceType::Topic && !(is_prefix && matches!(name, "." | "..")) {
            format!("{}; write one rule for each topic", TopicName::new(name).err()?)
        } else {
            return None;
        };
        Some(format!("a rule for the name {name:?} would match no {}: {why}", self.resource_type.plural()))
    }
}

fn principal_mistake(principal: &Principal) -> Option<&'static str> {
    let (_, name) = principal.as_str().split_once(':')?;
    if name.trim() != name {
        Some("the name begins or ends with white space")
    } else if name.ends_with('*') {
        Some("principals have no prefixes; use a role, or * for everyone")
    } else if principal.is_user() && name.contains(',') {
        // Names from other systems have commas, such as those of LDAP groups.
        Some("a comma makes no list; write one rule for each user")
    } else {
        None
    }
}

impl fmt::Display for AccessRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = if self.deny { "deny" } else { "allow" };
        write!(f, "{effect} {} {} on ", self.principal, self.operation)?;
        let (kind, name) = (self.resource_type, &self.name);
        match self.pattern_type {
            PatternType::Prefixed => write!(f, "{} that begin with {name:?}", kind.plural()),
            PatternType::Literal => Resource { kind, name }.fmt(f),
        }
    }
}

/// A principal's membership in a role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RoleMember {
    /// The role: `role:NAME`.
    pub role: Principal,
    /// The member: a single caller.
    pub principal: Principal,
}
