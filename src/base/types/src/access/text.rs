//! The text form of operations and resources, on the command line and in Kubernetes.

use super::{AccessRule, Operation, PatternType, Principal, ResourceType};
use std::str::FromStr;

/// The text is not an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected one of: all, read, write, create, delete, alter, describe, describe-configs, alter-configs, operate"
)]
pub struct OperationError;

impl FromStr for Operation {
    type Err = OperationError;

    /// Accepts Kafka's spellings too, such as `DescribeConfigs` and `ALTER_CONFIGS`.
    fn from_str(text: &str) -> Result<Operation, OperationError> {
        let plain = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
        Operation::EACH.into_iter().find(|known| plain(known.as_str()) == plain(text)).ok_or(OperationError)
    }
}

/// The resources of a rule: one, or all whose names begin with a text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourcePattern {
    /// Their kind.
    pub kind: ResourceType,
    /// How `name` selects resources.
    pub pattern: PatternType,
    /// The name or the beginning of the names. Empty for the cluster.
    pub name: String,
}

impl ResourcePattern {
    /// The rule that allows or denies an operation on these resources.
    pub fn rule(&self, principal: &Principal, operation: Operation, deny: bool) -> AccessRule {
        AccessRule {
            principal: principal.clone(),
            deny,
            operation,
            resource_type: self.kind,
            pattern_type: self.pattern,
            name: self.name.clone(),
        }
    }
}

/// The text does not name resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a topic, topic:NAME, group:NAME, transactional-id:NAME, subject:NAME or cluster")]
pub struct ResourcePatternError;

impl FromStr for ResourcePattern {
    type Err = ResourcePatternError;

    /// A name alone is a topic. `NAME*` selects all names that begin with `NAME`.
    fn from_str(text: &str) -> Result<ResourcePattern, ResourcePatternError> {
        if text == "cluster" {
            let (kind, pattern) = (ResourceType::Cluster, PatternType::Literal);
            return Ok(ResourcePattern { kind, pattern, name: String::new() });
        }
        let (kind, name) = match text.split_once(':') {
            Some(("topic", name)) => (ResourceType::Topic, name),
            Some(("group", name)) => (ResourceType::Group, name),
            Some(("transactional-id", name)) => (ResourceType::TransactionalId, name),
            Some(("subject", name)) => (ResourceType::Subject, name),
            Some(_) => return Err(ResourcePatternError),
            None => (ResourceType::Topic, text),
        };
        let (pattern, name) = match name.strip_suffix('*') {
            Some(prefix) if !prefix.is_empty() => (PatternType::Prefixed, prefix),
            _ => (PatternType::Literal, name),
        };
        match name.is_empty() {
            true => Err(ResourcePatternError),
            false => Ok(ResourcePattern { kind, pattern, name: name.to_owned() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_topics_unless_they_say_otherwise() {
        let parse =
            |text: &str| text.parse::<ResourcePattern>().map(|found| (found.kind, found.pattern, found.name));
        let topic = |pattern, name: &str| Ok((ResourceType::Topic, pattern, name.to_owned()));
        assert_eq!(parse("events"), topic(PatternType::Literal, "events"));
        assert_eq!(parse("topic:cluster"), topic(PatternType::Literal, "cluster"));
        assert_eq!(parse("events-*"), topic(PatternType::Prefixed, "events-"));
        assert_eq!(parse("*"), topic(PatternType::Literal, "*"));
        assert_eq!(parse("cluster"), Ok((ResourceType::Cluster, PatternType::Literal, String::new())));
        assert_eq!(parse("group:a:b"), Ok((ResourceType::Group, PatternType::Literal, "a:b".to_owned())));
        for bad in ["", "group:", "user:x", "groups:x"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn operations_are_read_as_kafka_writes_them() {
        for text in ["describe-configs", "DescribeConfigs", "DESCRIBE_CONFIGS"] {
            assert_eq!(text.parse(), Ok(Operation::DescribeConfigs));
        }
        assert_eq!("reading".parse::<Operation>(), Err(OperationError));
        let listed = OperationError.to_string();
        assert!(
            Operation::EACH
                .iter()
                .filter(|known| known.has_effect())
                .all(|known| listed.contains(known.as_str())),
            "{listed}"
        );
    }
}
