//! Warnings about topics that are less durable than the cluster allows, or than their settings suggest.

use arc_swap::ArcSwap;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::v1;
use thalweg_types::{MetadataVersion, TopicName};

const MIN_INSYNC_KEY: &str = "min.insync.replicas";
/// A cluster with this many brokers is expected to survive the loss of one.
const REDUNDANT_BROKERS: usize = 3;
/// The most topics that a warning about the cluster names.
const MAX_NAMED_TOPICS: usize = 10;

/// A reason why a topic can lose acknowledged records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Risk {
    SingleReplica,
    TwoReplicas,
    MinInsyncAboveReplicas,
}

impl Risk {
    /// The remedy for all the topics that have this risk.
    fn remedy(self) -> String {
        match self {
            Risk::SingleReplica | Risk::TwoReplicas => {
                format!(
                    "add replicas to all topics: thalweg topic reassign --min-replicas {REDUNDANT_BROKERS}"
                )
            }
            Risk::MinInsyncAboveReplicas => {
                "lower the setting, or add replicas: thalweg topic reassign TOPIC --min-replicas N".to_owned()
            }
        }
    }

    /// The warning about all the topics that have this risk.
    fn summary(self, topics: &[&str]) -> v1::DurabilityWarning {
        let subject = match topics.len() {
            1 => "1 topic has".to_owned(),
            count => format!("{count} topics have"),
        };
        let (risk, problem) = match self {
            Risk::SingleReplica => {
                (v1::DurabilityRisk::SingleReplica, "a single replica, so one lost disk loses records")
            }
            Risk::TwoReplicas => {
                (v1::DurabilityRisk::TwoReplicas, "two replicas, so a broker's failure leaves a single copy")
            }
            Risk::MinInsyncAboveReplicas => (
                v1::DurabilityRisk::MinInsyncAboveReplicas,
                "fewer replicas than min.insync.replicas, so writes are acknowledged with fewer copies",
            ),
        };
        v1::DurabilityWarning {
            risk: risk.into(),
            topic_count: u32::try_from(topics.len()).unwrap_or(u32::MAX),
            topics: topics.iter().take(MAX_NAMED_TOPICS).map(ToString::to_string).collect(),
            message: format!("{subject} {problem}"),
            remedy: self.remedy(),
        }
    }
}

/// The numbers that decide how durable a topic is.
#[derive(Debug, Clone, Copy)]
pub struct Durability {
    brokers: usize,
    /// The fewest replicas of any partition. A reassignment in progress counts as completed.
    replicas: usize,
    /// The topic's own `min.insync.replicas`, or 1. The default never exceeds the replicas.
    min_insync: usize,
}

impl Durability {
    /// The numbers of an existing topic.
    pub fn of(image: &MetadataImage, topic: &TopicImage) -> Durability {
        let replicas = topic.partitions.iter().map(|partition| partition.target_replicas().count());
        Durability {
            brokers: broker_count(image),
            replicas: replicas.min().unwrap_or(0),
            min_insync: topic.config.min_insync_replicas.unwrap_or(1),
        }
    }

    /// The numbers of a topic that the controllers have accepted with this replication factor.
    pub fn of_new(image: &MetadataImage, topic: &v1::NewTopic, replication_factor: i32) -> Durability {
        let assigned = topic.assignments.iter().map(|partition| partition.broker_ids.len());
        Durability {
            brokers: broker_count(image),
            replicas: assigned.min().unwrap_or(replication_factor.unsigned_abs() as usize),
            min_insync: min_insync_in(&topic.configs),
        }
    }

    /// The numbers after a change of settings that the controllers have accepted.
    pub fn after(mut self, change: &v1::AlterConfigsRequest) -> Durability {
        if change.set.keys().chain(&change.unset).any(|key| key == MIN_INSYNC_KEY) {
            self.min_insync = min_insync_in(&change.set);
        }
        self
    }

    fn risks(self) -> impl Iterator<Item = Risk> {
        [Risk::SingleReplica, Risk::TwoReplicas, Risk::MinInsyncAboveReplicas].into_iter().filter(
            move |risk| match risk {
                Risk::SingleReplica => self.replicas == 1 && self.brokers >= REDUNDANT_BROKERS,
                Risk::TwoReplicas => self.replicas == 2 && self.brokers >= REDUNDANT_BROKERS,
                Risk::MinInsyncAboveReplicas => (1..self.min_insync).contains(&self.replicas),
            },
        )
    }

    /// One sentence for each risk of the topic, with its remedy.
    pub fn warnings(self, topic: &str) -> Vec<String> {
        let Durability { brokers, replicas, min_insync } = self;
        let add_replicas =
            |count: usize| format!("add replicas: thalweg topic reassign {topic} --min-replicas {count}");
        let sentence = |risk: Risk| match risk {
            Risk::SingleReplica => Some(format!(
                "topic {topic} has a single replica in a cluster of {brokers} brokers, so one lost disk loses \
                 records; {}",
                add_replicas(REDUNDANT_BROKERS)
            )),
            // Two replicas are a common choice, so only the cluster's health names them.
            Risk::TwoReplicas => None,
            Risk::MinInsyncAboveReplicas => Some(format!(
                "topic {topic} has min.insync.replicas={min_insync} but a replication factor of {replicas}, so \
                 writes are acknowledged with fewer than {min_insync} copies; lower the setting, or {}",
                add_replicas(min_insync)
            )),
        };
        self.risks().filter_map(sentence).collect()
    }
}

/// Brokers that are down count too, so that a warning does not disappear during an outage.
fn broker_count(image: &MetadataImage) -> usize {
    image.brokers().filter(|broker| !broker.draining).count()
}

/// The value of `min.insync.replicas` in these valid settings, or 1.
fn min_insync_in(settings: &BTreeMap<String, String>) -> usize {
    let set = settings.get(MIN_INSYNC_KEY).and_then(|text| text.trim().parse().ok());
    set.unwrap_or(1)
}

/// Logs the warnings of one request in one line. Kafka's protocol has no field for them.
pub fn log<'a>(mut warnings: impl Iterator<Item = &'a String>) {
    if let Some(first) = warnings.next() {
        let further_warnings = warnings.count();
        tracing::warn!(further_warnings, "{first}");
    }
}

/// Caches the topics that have a risk. Every client describes the cluster when it connects, and finding
/// these topics visits all partitions.
#[derive(Default)]
pub struct TopicsAtRisk(ArcSwap<Scan>);

/// The topics with each risk at one version of the metadata.
#[derive(Default)]
struct Scan {
    version: MetadataVersion,
    topics: BTreeMap<Risk, Vec<TopicName>>,
}

impl Scan {
    fn of(image: &MetadataImage) -> Scan {
        let mut topics: BTreeMap<Risk, Vec<TopicName>> = BTreeMap::new();
        for topic in image.topics() {
            for risk in Durability::of(image, topic).risks() {
                topics.entry(risk).or_default().push(topic.name.clone());
            }
        }
        Scan { version: image.version(), topics }
    }
}

impl TopicsAtRisk {
    /// One warning for each risk of the topics that `may_see` selects.
    pub fn warnings(
        &self,
        image: &MetadataImage,
        may_see: impl Fn(&str) -> bool,
    ) -> Vec<v1::DurabilityWarning> {
        let mut scan = self.0.load_full();
        if scan.version != image.version() {
            scan = Arc::new(Scan::of(image));
            self.0.store(Arc::clone(&scan));
        }
        let mut warnings = Vec::new();
        for (risk, topics) in &scan.topics {
            let visible = Vec::from_iter(topics.iter().map(TopicName::as_str).filter(|name| may_see(name)));
            if !visible.is_empty() {
                warnings.push(risk.summary(&visible));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::Risk::{MinInsyncAboveReplicas, SingleReplica, TwoReplicas};
    use super::*;

    #[test]
    fn risks_follow_from_brokers_replicas_and_the_setting() {
        for (brokers, replicas, min_insync, risks) in [
            (2, 1, 1, vec![]),
            (2, 2, 2, vec![]),
            (3, 2, 2, vec![TwoReplicas]),
            (3, 3, 2, vec![]),
            (3, 1, 1, vec![SingleReplica]),
            (1, 1, 2, vec![MinInsyncAboveReplicas]),
            (3, 3, 4, vec![MinInsyncAboveReplicas]),
            (3, 1, 2, vec![SingleReplica, MinInsyncAboveReplicas]),
        ] {
            let durability = Durability { brokers, replicas, min_insync };
            assert_eq!(Vec::from_iter(durability.risks()), risks, "{durability:?}");
        }
    }

    #[test]
    fn a_summary_counts_all_topics_and_names_a_few() {
        let summary = SingleReplica.summary(&["t"; 25]);
        assert_eq!((summary.topic_count, summary.topics.len()), (25, MAX_NAMED_TOPICS));
    }
}
