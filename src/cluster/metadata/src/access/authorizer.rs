//! [`Authorizer`]: makes every decision about who may do what (design/security.md).

use super::{AccessImage, AccessRules};
use crate::MetadataImage;
use thalweg_types::MetadataVersion;
use thalweg_types::access::SUBJECT_SUFFIXES;
use thalweg_types::access::{Decision, Operation, Reader, Resource, ResourceType};
use thalweg_types::internal_topics::{INTERNAL_TOPICS, InternalTopic, OpenTo};

/// Decides by one version of the metadata. Get it from [`MetadataImage::authorizer`].
#[derive(Debug, Clone, Copy)]
pub struct Authorizer<'a> {
    pub(super) access: &'a AccessImage,
    pub(super) metadata: &'a MetadataImage,
}

/// Stands for all facts behind the decisions of an [`Authorizer`]. A decision may be cached while this is equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Revision {
    version: MetadataVersion,
    /// Restored controllers can use a version again.
    generation: u64,
    /// For each internal topic, whether a user's topic has its name.
    taken_names: [bool; INTERNAL_TOPICS.len()],
}

impl MetadataImage {
    /// The authorizer for this version of the metadata.
    pub fn authorizer(&self) -> Authorizer<'_> {
        Authorizer { access: self.access(), metadata: self }
    }
}

impl<'a> Authorizer<'a> {
    /// Decides whether a caller may do something with a resource, which need not exist.
    pub fn decide(&self, caller: &Reader, operation: Operation, resource: Resource<'_>) -> Decision {
        if caller.is_super_user {
            return Decision::SuperUser;
        }
        self.rights_of(caller).decide(operation, resource)
    }

    /// Changes whenever a decision can change, and when a token or a password does.
    pub fn revision(&self) -> Revision {
        Revision {
            version: self.access.version,
            generation: self.access.generation,
            taken_names: INTERNAL_TOPICS.map(|topic| self.metadata.internal_topic(topic.name).is_none()),
        }
    }

    pub(super) fn rights_of(&self, caller: &'a Reader) -> Rights<'a> {
        let principals = self.access.names_of(&caller.principal, &caller.roles).collect();
        Rights { rules: self.access.rules(), principals, metadata: self.metadata }
    }
}

/// What a set of rules allows to some principals together.
pub(super) struct Rights<'a> {
    pub rules: &'a AccessRules,
    pub principals: Vec<&'a str>,
    pub metadata: &'a MetadataImage,
}

impl Rights<'_> {
    /// The rules for the resource come first, so one that denies also wins over what other rights imply.
    pub fn decide(&self, operation: Operation, resource: Resource<'_>) -> Decision {
        match self.by_own_rules(operation, resource) {
            Decision::Denied(None) => self.implied(operation, resource).unwrap_or(Decision::Denied(None)),
            // A rule for a topic can deny this, but only one for the cluster allows it.
            Decision::Allowed(_)
                if (resource.kind, operation) == (ResourceType::Topic, Operation::Operate) =>
            {
                self.decide(operation, Resource::CLUSTER)
            }
            decision => decision,
        }
    }

    fn by_own_rules(&self, operation: Operation, resource: Resource<'_>) -> Decision {
        if resource.is_all() {
            return match self.rules.any_denial(&self.principals, operation, resource.kind) {
                Some(denial) => Decision::Denied(Some(denial)),
                None => self.rules.decide_by_name(&self.principals, operation, resource),
            };
        }
        match self.protected_topic(operation, resource) {
            Some(topic) => self.for_internal_topic(operation, topic),
            None => self.rules.decide(&self.principals, operation, resource),
        }
    }

    /// The internal topic whose records or settings the operation would read or change.
    pub fn protected_topic(&self, operation: Operation, resource: Resource<'_>) -> Option<&InternalTopic> {
        let is_open =
            matches!(operation, Operation::Describe | Operation::DescribeConfigs | Operation::Operate);
        if is_open || resource.kind != ResourceType::Topic {
            return None;
        }
        self.metadata.internal_topic(resource.name)
    }

    fn for_internal_topic(&self, operation: Operation, topic: &InternalTopic) -> Decision {
        let reads = matches!(operation, Operation::Read | Operation::All);
        if reads && topic.readers == OpenTo::SuperUsers {
            return Decision::InternalTopic(OpenTo::SuperUsers);
        }
        match self.rules.decide_by_name(&self.principals, operation, Resource::topic(topic.name)) {
            Decision::Denied(None) => Decision::InternalTopic(OpenTo::NamedInRule),
            allowed @ Decision::Allowed(_) if reads => {
                let denial = |&(revealed, kind)| self.rules.any_denial(&self.principals, revealed, kind);
                topic.reveals.iter().find_map(denial).map_or(allowed, |rule| Decision::Denied(Some(rule)))
            }
            decision => decision,
        }
    }

    /// The decision for another right that the caller has, and that includes this one. [`Operation::implies`] has the
    /// implications that hold for every kind of resource.
    fn implied(&self, operation: Operation, resource: Resource<'_>) -> Option<Decision> {
        use Operation::{Describe, DescribeConfigs, Operate, Read, Write};
        let by = |operation, resource| Some(self.decide(operation, resource)).filter(Decision::is_allowed);
        match (resource.kind, operation) {
            (ResourceType::Subject, Read) => by(Write, resource).or_else(|| {
                let topic = SUBJECT_SUFFIXES.iter().find_map(|suffix| resource.name.strip_suffix(suffix))?;
                by(Read, Resource::topic(topic)).or_else(|| by(Write, Resource::topic(topic)))
            }),
            (ResourceType::Subject, Describe | DescribeConfigs) => by(Read, resource),
            (ResourceType::Group, DescribeConfigs) => by(Describe, resource),
            (ResourceType::Topic, Operate) => by(Operate, Resource::CLUSTER),
            _ => None,
        }
    }
}
