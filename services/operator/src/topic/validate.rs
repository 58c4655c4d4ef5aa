//! Validates Topic resources.

use crate::crd::{ConfigValue, DeletionPolicy, Topic};
use crate::status::StatusReason;
use kube::ResourceExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::{TopicName, config};

/// Maximum number of partitions in a topic.
const MAX_PARTITIONS: i32 = 10_000;
/// Maximum replication factor.
const MAX_FACTOR: i32 = 1_000;
/// The prefix of internal topics.
const INTERNAL: &str = "__";

/// The requested topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredTopic {
    /// The topic's name.
    pub name: String,
    /// The number of partitions, if given.
    pub partitions: Option<i32>,
    /// Whether the topic may grow to that number although records depend on the partition of their key.
    pub forces_partitions: bool,
    /// The replication factor, if given.
    pub replication_factor: Option<i32>,
    /// The configuration overrides.
    pub configs: BTreeMap<String, String>,
    /// Whether the topic is deleted with the resource.
    pub deletion_policy: DeletionPolicy,
    /// Whether only to report the changes.
    pub dry_run: bool,
}

/// The name of the resource's topic.
pub fn topic_name(topic: &Topic) -> String {
    topic.spec.topic_name.clone().unwrap_or_else(|| topic.name_any())
}

/// Validates a resource. The API server has already checked most of this, unless its schema is older or was
/// changed.
pub fn validate(topic: &Topic) -> Result<DesiredTopic, StatusReason> {
    let spec = &topic.spec;
    let name = topic_name(topic);
    TopicName::new(&name).map_err(|error| {
        StatusReason::new("InvalidTopicName", format!("{name:?}: {error}; choose another spec.topicName"))
    })?;
    if name.starts_with(INTERNAL) {
        let why = format!("{name}: topics whose names begin with {INTERNAL} are the system's own");
        return Err(StatusReason::new("InvalidTopicName", why));
    }
    if spec.cluster_ref.is_some() == spec.bootstrap.is_some() {
        let why = "name the cluster once: with spec.clusterRef or with spec.bootstrap";
        return Err(StatusReason::new("InvalidReference", why));
    }
    let within = |field: &str, reason: &str, value: Option<i32>, most: i32| match value {
        Some(value) if !(1..=most).contains(&value) => {
            Err(StatusReason::new(reason, format!("spec.{field} is {value}: choose 1 to {most}")))
        }
        _ => Ok(()),
    };
    within("partitions", "InvalidPartitions", spec.partitions, MAX_PARTITIONS)?;
    within("replicationFactor", "InvalidReplicationFactor", spec.replication_factor, MAX_FACTOR)?;
    Ok(DesiredTopic {
        name,
        partitions: spec.partitions,
        forces_partitions: spec.force_partitions.is_some() && spec.force_partitions == spec.partitions,
        replication_factor: spec.replication_factor,
        configs: spec.config.iter().map(|(key, value)| (key.clone(), normalized(key, value))).collect(),
        deletion_policy: spec.deletion_policy,
        dry_run: spec.dry_run,
    })
}

/// Normalizes a value in the same way as the cluster. For example, the cluster stores `delete,compact` as
/// `compact,delete`, and the values would never be equal. Unknown keys and invalid values stay as they are,
/// so that the cluster can refuse them.
fn normalized(key: &str, value: &ConfigValue) -> String {
    let given = config::expand_unit(key, &value.to_string());
    config::normalize(key, &given).unwrap_or(given)
}

/// Another resource that owns the same topic, by its id. Ignores resources that are deleting the topic too.
pub(super) fn other_owner<'a>(topic: &Topic, id: &str, all: &'a [Arc<Topic>]) -> Option<&'a Topic> {
    let has = |other: &Topic| other.status.as_ref().and_then(|status| status.topic_id.as_deref()) == Some(id);
    let deletes = |other: &Topic| {
        other.metadata.deletion_timestamp.is_some() && other.spec.deletion_policy == DeletionPolicy::Delete
    };
    all.iter().map(Arc::as_ref).find(|other| other.uid() != topic.uid() && has(other) && !deletes(other))
}

/// An older resource for the same topic. It owns the topic. If both were created in the same second, the
/// first by namespace and name owns it.
pub fn older_duplicate<'a>(topic: &Topic, cluster: &str, all: &'a [Arc<Topic>]) -> Option<&'a Topic> {
    let name = topic_name(topic);
    let before = |other: &Topic| age(other) < age(topic);
    all.iter()
        .map(Arc::as_ref)
        .filter(|other| other.uid() != topic.uid() && topic_name(other) == name)
        .filter(|other| same_cluster(topic, other, cluster) && before(other))
        .min_by_key(|other| age(other))
}

fn age(topic: &Topic) -> (Option<k8s_openapi::jiff::Timestamp>, Option<String>, String) {
    (topic.creation_timestamp().map(|time| time.0), topic.namespace(), topic.name_any())
}

/// Whether both resources are for the same cluster. Compares the cluster ids if the other resource knows its
/// own, otherwise the references.
fn same_cluster(topic: &Topic, other: &Topic, cluster: &str) -> bool {
    match other.status.as_ref().and_then(|status| status.cluster_id.as_deref()) {
        Some(id) => id == cluster,
        None if topic.spec.cluster_ref.is_some() => {
            topic.namespace() == other.namespace() && topic.spec.cluster_ref == other.spec.cluster_ref
        }
        None => topic.spec.bootstrap == other.spec.bootstrap,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::{NamedRef, TopicSpec, TopicStatus};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;

    fn topic(name: &str, created: i64) -> Topic {
        let spec = TopicSpec {
            cluster_ref: Some(NamedRef { name: "demo".to_owned() }),
            bootstrap: None,
            topic_name: None,
            partitions: Some(3),
            force_partitions: None,
            replication_factor: None,
            config: BTreeMap::new(),
            deletion_policy: DeletionPolicy::Retain,
            dry_run: false,
        };
        let mut topic = Topic::new(name, spec);
        topic.metadata.namespace = Some("apps".to_owned());
        topic.metadata.uid = Some(format!("uid-{name}"));
        topic.metadata.creation_timestamp = Some(Time(Timestamp::from_second(created).unwrap()));
        topic
    }

    fn refused(change: impl FnOnce(&mut TopicSpec)) -> String {
        let mut topic = topic("events", 1);
        change(&mut topic.spec);
        validate(&topic).unwrap_err().reason
    }

    #[test]
    fn invalid_resources_are_refused_with_a_reason() {
        assert_eq!(refused(|spec| spec.topic_name = Some("a b".to_owned())), "InvalidTopicName");
        assert_eq!(
            refused(|spec| spec.topic_name = Some("__consumer_offsets".to_owned())),
            "InvalidTopicName"
        );
        assert_eq!(refused(|spec| spec.topic_name = Some("x".repeat(250))), "InvalidTopicName");
        assert_eq!(refused(|spec| spec.cluster_ref = None), "InvalidReference");
        assert_eq!(refused(|spec| spec.bootstrap = Some(vec!["b:1".to_owned()])), "InvalidReference");
        assert_eq!(refused(|spec| spec.partitions = Some(0)), "InvalidPartitions");
        assert_eq!(refused(|spec| spec.partitions = Some(10_001)), "InvalidPartitions");
        assert_eq!(refused(|spec| spec.replication_factor = Some(-1)), "InvalidReplicationFactor");
    }

    #[test]
    fn the_topic_has_the_name_of_the_resource_by_default() {
        let mut resource = topic("events", 1);
        assert_eq!(validate(&resource).unwrap().name, "events");
        resource.spec.topic_name = Some("Events_v2".to_owned());
        assert_eq!(validate(&resource).unwrap().name, "Events_v2");
    }

    #[test]
    fn values_are_normalized_like_in_the_cluster() {
        let mut resource = topic("events", 1);
        let given = [
            ("cleanup.policy", "delete, compact", "compact,delete"),
            ("retention.ms", "007", "7"),
            ("min.insync.replicas", "many", "many"),
            ("later.key", " x", " x"),
        ];
        for (key, value, _) in given {
            resource.spec.config.insert(key.to_owned(), ConfigValue::Text(value.to_owned()));
        }
        let wanted = validate(&resource).unwrap();
        for (key, _, kept) in given {
            assert_eq!(wanted.configs[key], kept);
        }
    }

    #[test]
    fn the_older_of_two_resources_owns_the_topic() {
        let mut old = topic("old", 100);
        old.spec.topic_name = Some("events".to_owned());
        let young = topic("events", 200);
        let all = vec![Arc::new(old.clone()), Arc::new(young.clone())];
        assert_eq!(older_duplicate(&young, "c-1", &all).unwrap().name_any(), "old");
        assert!(older_duplicate(&old, "c-1", &all).is_none());
        // A topic in another cluster is another topic, even with the same reference.
        let mut elsewhere = old.clone();
        elsewhere.status = Some(TopicStatus { cluster_id: Some("c-2".to_owned()), ..TopicStatus::default() });
        assert!(older_duplicate(&young, "c-1", &[Arc::new(elsewhere.clone())]).is_none());
        // A topic in the same cluster is the same topic, whatever the reference.
        elsewhere.status = Some(TopicStatus { cluster_id: Some("c-1".to_owned()), ..TopicStatus::default() });
        elsewhere.spec.cluster_ref = None;
        elsewhere.spec.bootstrap = Some(vec!["b:1".to_owned()]);
        assert!(older_duplicate(&young, "c-1", &[Arc::new(elsewhere)]).is_some());
        // If both were created in the same second, exactly one owns the topic.
        let (a, b) = (topic("a", 5), topic("b", 5));
        let named = |mut topic: Topic| {
            topic.spec.topic_name = Some("t".to_owned());
            Arc::new(topic)
        };
        let all = [named(a), named(b)];
        let losers = all.iter().filter(|one| older_duplicate(one, "c-1", &all).is_some()).count();
        assert_eq!(losers, 1);
    }
}
