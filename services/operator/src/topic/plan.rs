//! Decides what to change, from the requested and the existing topic. Pure functions.

use super::validate::DesiredTopic;
use crate::status::StatusReason;
use crate::thalweg::TopicView;
use std::collections::BTreeMap;
use std::fmt;

/// What the resource's status contains about the topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordedStatus {
    /// The topic's id.
    pub topic_id: Option<String>,
    /// The cluster's id.
    pub cluster_id: Option<String>,
}

/// A difference between the existing and the requested topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The topic does not exist.
    Create {
        /// The requested number of partitions, if any.
        partitions: Option<i32>,
        /// The requested replication factor, if any.
        replication_factor: Option<i32>,
    },
    /// The number of partitions differs.
    Partitions {
        /// The existing number.
        from: i32,
        /// The requested number.
        to: i32,
    },
    /// The replication factor differs.
    Factor {
        /// The existing factor.
        from: i32,
        /// The requested factor.
        to: i32,
    },
    /// A configuration key has another value, or none.
    Set {
        /// The key.
        key: String,
        /// The existing value.
        from: Option<String>,
        /// The requested value.
        to: String,
    },
    /// A configuration key is set but not requested.
    Unset {
        /// The key.
        key: String,
        /// The existing value.
        from: String,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let default = |value: &Option<i32>| value.map_or("default".to_owned(), |value| value.to_string());
        match self {
            Change::Create { partitions, replication_factor } => write!(
                f,
                "create: partitions {}, replicationFactor {}",
                default(partitions),
                default(replication_factor)
            ),
            Change::Partitions { from, to } => write!(f, "partitions: {from} -> {to}"),
            Change::Factor { from, to } => write!(f, "replicationFactor: {from} -> {to}"),
            Change::Set { key, from: Some(from), to } => write!(f, "config {key}: {from} -> {to}"),
            Change::Set { key, from: None, to } => write!(f, "config {key}: default -> {to}"),
            Change::Unset { key, from } => write!(f, "config {key}: {from} -> default"),
        }
    }
}

/// What to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Plan {
    /// Nothing: the topic has the requested state.
    Nothing,
    /// Nothing, because the resource requests a dry run.
    DryRun,
    /// Create the topic.
    Create,
    /// Change the topic. The configuration is changed first, because that can be undone. Adding partitions
    /// cannot.
    Alter {
        /// Keys to set.
        set: BTreeMap<String, String>,
        /// Keys to reset to their default.
        unset: Vec<String>,
        /// The new total number of partitions, if there shall be more.
        grow: Option<i32>,
    },
    /// Nothing, because the request is not possible.
    Refuse(StatusReason),
}

/// A plan, and all differences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// What to do.
    pub plan: Plan,
    /// All differences.
    pub changes: Vec<Change>,
}

/// Decides what to do. `brokers` is the number of brokers that are not fenced. `found` is the existing topic
/// with that name.
///
/// If the topic was not created by this resource, the resource takes it over only if nothing changes except
/// that partitions are added. The records were written by somebody who relies on the topic's configuration.
pub fn decide(
    wanted: &DesiredTopic,
    known: &RecordedStatus,
    cluster_id: &str,
    brokers: usize,
    found: Option<&TopicView>,
) -> Decision {
    let changes = differences(wanted, found);
    let plan = match refusal(wanted, known, cluster_id, brokers, found, &changes) {
        Some(refusal) => Plan::Refuse(refusal),
        None if changes.is_empty() => Plan::Nothing,
        None if wanted.dry_run => Plan::DryRun,
        None if found.is_none() => Plan::Create,
        None => alter(&changes),
    };
    Decision { plan, changes }
}

fn differences(wanted: &DesiredTopic, found: Option<&TopicView>) -> Vec<Change> {
    let Some(found) = found else {
        let create =
            Change::Create { partitions: wanted.partitions, replication_factor: wanted.replication_factor };
        let set =
            |(key, to): (&String, &String)| Change::Set { key: key.clone(), from: None, to: to.clone() };
        return std::iter::once(create).chain(wanted.configs.iter().map(set)).collect();
    };
    let mut changes = Vec::new();
    if let Some(to) = wanted.partitions.filter(|to| *to != found.partitions) {
        changes.push(Change::Partitions { from: found.partitions, to });
    }
    if let Some(to) = wanted.replication_factor.filter(|to| *to != found.replication_factor) {
        changes.push(Change::Factor { from: found.replication_factor, to });
    }
    for (key, to) in &wanted.configs {
        let from = found.configs.get(key);
        if from != Some(to) {
            changes.push(Change::Set { key: key.clone(), from: from.cloned(), to: to.clone() });
        }
    }
    // The brokers set the first on new topics if it is the cluster's default. A promoted mirror sets the second,
    // and new partitions the third.
    let set_by_brokers = [
        "remote.storage.enable",
        thalweg_types::successor::REPLACED_BY,
        thalweg_types::partitioner::FORMER_COUNTS,
    ];
    let is_surplus =
        |key: &String| !wanted.configs.contains_key(key) && !set_by_brokers.contains(&key.as_str());
    let surplus = found.configs.iter().filter(|(key, _)| is_surplus(key));
    changes.extend(surplus.map(|(key, from)| Change::Unset { key: key.clone(), from: from.clone() }));
    changes
}

fn refusal(
    wanted: &DesiredTopic,
    known: &RecordedStatus,
    cluster_id: &str,
    brokers: usize,
    found: Option<&TopicView>,
    changes: &[Change],
) -> Option<StatusReason> {
    if let Some(before) = known.cluster_id.as_deref().filter(|before| *before != cluster_id) {
        let why = format!(
            "this resource's topic is in cluster {before}, and the reference leads to cluster {cluster_id}: restore the reference, or \
             make another resource"
        );
        return Some(StatusReason::new("OtherCluster", why));
    }
    for change in changes {
        match change {
            Change::Partitions { from, to } if to < from => {
                let why = format!(
                    "{} has {from} partitions and partitions never shrink: set spec.partitions to at least {from}",
                    wanted.name
                );
                return Some(StatusReason::new("PartitionsShrink", why));
            }
            Change::Factor { from, to } => {
                let why = format!(
                    "{} has replication factor {from}, not {to}, and that does not change here: move its partitions with \
                     `thalweg topic reassign`",
                    wanted.name
                );
                return Some(StatusReason::new("ReplicationFactorChanged", why));
            }
            Change::Create { replication_factor: Some(factor), .. }
                if usize::try_from(*factor).unwrap_or(0) > brokers =>
            {
                let why = format!(
                    "spec.replicationFactor is {factor} and {brokers} brokers are alive: the topic is created when there are enough"
                );
                return Some(StatusReason::new("FactorAboveBrokers", why));
            }
            _ => {}
        }
    }
    let stranger = found.is_some_and(|found| known.topic_id.as_deref() != Some(found.id.as_str()));
    let reconfigures =
        changes.iter().any(|change| matches!(change, Change::Set { .. } | Change::Unset { .. }));
    if stranger && reconfigures {
        let why = format!(
            "topic {} is there already, with another configuration: write that into spec.config to take the topic over, or choose \
             another spec.topicName",
            wanted.name
        );
        return Some(StatusReason::new("TopicExists", why));
    }
    None
}

fn alter(changes: &[Change]) -> Plan {
    let (mut set, mut unset, mut grow) = (BTreeMap::new(), Vec::new(), None);
    for change in changes {
        match change {
            Change::Set { key, to, .. } => drop(set.insert(key.clone(), to.clone())),
            Change::Unset { key, .. } => unset.push(key.clone()),
            Change::Partitions { to, .. } => grow = Some(*to),
            Change::Create { .. } | Change::Factor { .. } => {}
        }
    }
    Plan::Alter { set, unset, grow }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::DeletionPolicy;

    fn wanted() -> DesiredTopic {
        DesiredTopic {
            name: "t".to_owned(),
            partitions: Some(6),
            forces_partitions: false,
            replication_factor: Some(3),
            configs: BTreeMap::from([("retention.ms".to_owned(), "1000".to_owned())]),
            deletion_policy: DeletionPolicy::Retain,
            dry_run: false,
        }
    }

    fn found() -> TopicView {
        TopicView {
            id: "id".to_owned(),
            partitions: 6,
            replication_factor: 3,
            configs: wanted().configs,
            warnings: Vec::new(),
        }
    }

    fn ours() -> RecordedStatus {
        RecordedStatus { topic_id: Some("id".to_owned()), cluster_id: Some("c".to_owned()) }
    }

    fn plan(wanted: &DesiredTopic, known: &RecordedStatus, found: Option<&TopicView>) -> Plan {
        decide(wanted, known, "c", 3, found).plan
    }

    fn reason(plan: Plan) -> String {
        match plan {
            Plan::Refuse(refusal) => refusal.reason,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn missing_topics_are_created_and_matching_ones_left_alone() {
        assert_eq!(plan(&wanted(), &RecordedStatus::default(), None), Plan::Create);
        assert_eq!(plan(&wanted(), &ours(), Some(&found())), Plan::Nothing);
        // The topic was deleted by somebody else, so it is created again.
        assert_eq!(plan(&wanted(), &ours(), None), Plan::Create);
    }

    #[test]
    fn an_owned_topic_gets_partitions_and_its_configuration_is_set_and_reset() {
        let mut found = found();
        found.partitions = 3;
        found.configs = BTreeMap::from(
            [("retention.ms", "5"), ("cleanup.policy", "compact")].map(|(k, v)| (k.into(), v.into())),
        );
        let decision = decide(&wanted(), &ours(), "c", 3, Some(&found));
        let set = BTreeMap::from([("retention.ms".to_owned(), "1000".to_owned())]);
        let unset = vec!["cleanup.policy".to_owned()];
        assert_eq!(decision.plan, Plan::Alter { set, unset, grow: Some(6) });
        let told: Vec<String> = decision.changes.iter().map(ToString::to_string).collect();
        let lines = [
            "partitions: 3 -> 6",
            "config retention.ms: 5 -> 1000",
            "config cleanup.policy: compact -> default",
        ];
        assert_eq!(told, lines);
    }

    #[test]
    fn unspecified_settings_stay_as_they_are() {
        let wanted = DesiredTopic { partitions: None, replication_factor: None, ..wanted() };
        let found = TopicView { partitions: 17, replication_factor: 1, ..found() };
        assert_eq!(plan(&wanted, &ours(), Some(&found)), Plan::Nothing);
    }

    #[test]
    fn impossible_requests_are_refused() {
        let more = TopicView { partitions: 7, ..found() };
        assert_eq!(reason(plan(&wanted(), &ours(), Some(&more))), "PartitionsShrink");
        let factor = TopicView { replication_factor: 2, ..found() };
        assert_eq!(reason(plan(&wanted(), &ours(), Some(&factor))), "ReplicationFactorChanged");
        assert_eq!(
            reason(decide(&wanted(), &RecordedStatus::default(), "c", 2, None).plan),
            "FactorAboveBrokers"
        );
        assert_eq!(reason(decide(&wanted(), &ours(), "other", 3, Some(&found())).plan), "OtherCluster");
        // If one change is not possible, none is made.
        let mixed = TopicView { partitions: 7, configs: BTreeMap::new(), ..found() };
        let decision = decide(&wanted(), &ours(), "c", 3, Some(&mixed));
        assert_eq!((decision.changes.len(), reason(decision.plan).as_str()), (2, "PartitionsShrink"));
    }

    #[test]
    fn an_existing_topic_is_taken_over_only_unchanged_or_with_more_partitions() {
        let stranger = RecordedStatus::default();
        assert_eq!(plan(&wanted(), &stranger, Some(&found())), Plan::Nothing);
        let smaller = TopicView { partitions: 1, ..found() };
        assert!(matches!(plan(&wanted(), &stranger, Some(&smaller)), Plan::Alter { grow: Some(6), .. }));
        let other = TopicView { configs: BTreeMap::new(), ..found() };
        assert_eq!(reason(plan(&wanted(), &stranger, Some(&other))), "TopicExists");
        // Somebody else deleted the topic and created another one with the same name.
        let reborn = TopicView { id: "id-2".to_owned(), ..other };
        assert_eq!(reason(plan(&wanted(), &ours(), Some(&reborn))), "TopicExists");
    }

    #[test]
    fn a_dry_run_reports_changes_and_makes_none() {
        let wanted = DesiredTopic { dry_run: true, ..wanted() };
        let decision = decide(&wanted, &RecordedStatus::default(), "c", 3, None);
        assert_eq!((decision.plan, decision.changes.len()), (Plan::DryRun, 2));
        assert_eq!(plan(&wanted, &ours(), Some(&found())), Plan::Nothing);
    }
}
