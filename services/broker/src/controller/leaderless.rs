//! Partitions without a leader: the reason for each, and what users can do.

use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cluster_tasks::elected;
use thalweg_metadata::{MetadataImage, PartitionImage};
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{BrokerId, TopicPartition};
use tokio::time::Instant;

/// A partition without a leader is not a problem until this time has passed, because brokers start one after
/// the other.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// The most partitions of stopped brokers that are listed one by one.
const MAX_LISTED: usize = 100;

/// Why a partition has no leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// The metadata was recovered, and these brokers have not reported yet. They may have records that the
    /// others lack.
    NotReported(Vec<BrokerId>),
    /// The metadata was recovered, and no replica has data.
    NoData,
    /// Only these brokers have all records, and none of them is running.
    Stopped(Vec<BrokerId>),
    /// Only these brokers had all records, and they came back without the log directory.
    LostDirectory(Vec<BrokerId>),
}

/// The reason for each partition that has no leader.
pub type Reasons = BTreeMap<TopicPartition, Reason>;

/// Finds partitions that no running broker can lead, according to the metadata. Only the elected broker
/// reports them. Returns the partitions to list one by one, and the number of further ones.
pub fn offline_partitions(image: &MetadataImage, me: BrokerId) -> (Reasons, usize) {
    let (mut reasons, mut more) = (Reasons::new(), 0);
    if image.counts().offline == 0 || elected(image) != Some(me) {
        return (reasons, more);
    }
    for topic in image.topics() {
        for (index, partition) in topic.partitions().filter(|(_, partition)| !partition.is_online()) {
            match reason(image, partition) {
                Some(reason) if reasons.len() < MAX_LISTED => {
                    reasons.insert(TopicPartition::new(topic.name.clone(), index), reason);
                }
                Some(_) => more += 1,
                None => {}
            }
        }
    }
    (reasons, more)
}

fn reason(image: &MetadataImage, partition: &PartitionImage) -> Option<Reason> {
    let is_active = |id: &BrokerId| image.broker(*id).is_some_and(|broker| broker.is_active());
    if partition.isr.is_empty() {
        // Replicas that run report their data, and the controllers answer with what is missing.
        let nobody_runs = !partition.replicas.iter().any(is_active);
        return nobody_runs.then(|| Reason::NotReported(partition.replicas.clone()));
    }
    let complete = partition.isr.iter().chain(&partition.elr).copied().collect();
    Some(if partition.lost { Reason::LostDirectory(complete) } else { Reason::Stopped(complete) })
}

/// The reasons that the controllers gave for partitions whose replicas they compare.
pub fn reasons_from_controllers(waiting: &[internal::WaitingPartition]) -> Reasons {
    let read = |one: &internal::WaitingPartition| {
        let partition = format!("{}-{}", one.topic, one.partition).parse().ok()?;
        let brokers: Vec<_> = one.brokers.iter().copied().map(BrokerId).collect();
        Some((partition, if brokers.is_empty() { Reason::NoData } else { Reason::NotReported(brokers) }))
    };
    waiting.iter().filter_map(read).collect()
}

impl Reason {
    /// The reason in one sentence, and what users can do.
    pub fn describe(&self, partition: &TopicPartition) -> (String, String) {
        let TopicPartition { topic, partition: index } = partition;
        let unclean = format!("thalweg topic elect-leaders {topic} --partition {index} --unclean");
        let join = |brokers: &[BrokerId], word: &str| {
            let names: Vec<String> = brokers.iter().map(BrokerId::to_string).collect();
            names.join(word)
        };
        let (cause, remedy) = match self {
            Reason::NotReported(brokers) => {
                let names = join(brokers, " and ");
                (
                    format!(
                        "the metadata was recovered, and broker {names} may have records that the others lack"
                    ),
                    format!(
                        "start broker {names}; if it is gone for good, with the records that only it has: {unclean}"
                    ),
                )
            }
            Reason::NoData => (
                "none of its replicas has data, and other brokers may have set it aside".to_owned(),
                format!(
                    "thalweg cluster set-aside restore {topic}; to begin with an empty partition: {unclean}"
                ),
            ),
            Reason::Stopped(brokers) => {
                let names = join(brokers, " or ");
                (
                    format!("all its records are only on broker {names}, which does not run"),
                    format!(
                        "start broker {names}; if it is gone for good, go on with what other replicas have: {unclean}"
                    ),
                )
            }
            Reason::LostDirectory(brokers) => {
                let names = join(brokers, " or ");
                (
                    format!(
                        "only broker {names} had all its records, and came back without their log directory"
                    ),
                    format!(
                        "start broker {names} with that directory; if it is gone for good, go on with what is left: {unclean}"
                    ),
                )
            }
        };
        (format!("{partition} has no leader: {cause}"), remedy)
    }
}

/// Since when each partition has had no leader.
#[derive(Debug, Default)]
pub struct LeaderlessSince(BTreeMap<TopicPartition, Instant>);

impl LeaderlessSince {
    /// Updates the set of partitions without a leader. Returns those that have a leader again.
    pub fn update(&mut self, reasons: &Reasons) -> Vec<TopicPartition> {
        let now = Instant::now();
        reasons.keys().for_each(|partition| {
            self.0.entry(partition.clone()).or_insert(now);
        });
        let over: Vec<_> =
            self.0.keys().filter(|partition| !reasons.contains_key(*partition)).cloned().collect();
        over.iter().for_each(|partition| {
            self.0.remove(partition);
        });
        over
    }

    /// Whether all partitions have a leader.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a partition has been without a leader for so long that users should know.
    pub fn is_long(&self, partition: &TopicPartition) -> bool {
        self.0.get(partition).is_some_and(|since| since.elapsed() >= GRACE_PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::command::{
        BeginRecovery, BrokerRef, CreateTopic, InitCluster, PlacementSpec, Recovery, RegisterBroker,
    };
    use thalweg_metadata::{Command, apply};
    use thalweg_types::feature_level::FEATURE_LEVEL;
    use thalweg_types::{ClusterId, MetadataVersion, TopicId, TopicName};

    fn run(image: &mut MetadataImage, command: Command) {
        let version = MetadataVersion(image.version().get() + 1);
        apply(image, version, &command).unwrap();
    }

    fn fence(image: &mut MetadataImage, id: i32) {
        let id = BrokerId(id);
        let epoch = image.broker(id).unwrap().epoch;
        run(image, Command::FenceBroker(BrokerRef { id, epoch }));
    }

    /// A cluster of three active brokers, with a topic whose partitions all have their only replica on broker
    /// 3.
    fn cluster(partitions: usize) -> MetadataImage {
        let mut image = MetadataImage::new();
        let init = InitCluster { cluster_id: ClusterId("c".into()), feature_level: FEATURE_LEVEL };
        run(&mut image, Command::InitCluster(init));
        for id in [1, 2, 3].map(BrokerId) {
            run(
                &mut image,
                Command::RegisterBroker(RegisterBroker {
                    id,
                    cluster_id: None,
                    incarnation: [1; 16],
                    endpoint: "b:1".parse().unwrap(),
                    internal_endpoint: "b:2".parse().unwrap(),
                    rack: None,
                    log_dirs: vec![format!("disk-{id}")],
                    clean_shutdown_epoch: None,
                    damaged: false,
                    requires_access: false,
                    kafka_endpoints: Vec::new(),
                }),
            );
            let epoch = image.broker(id).unwrap().epoch;
            run(&mut image, Command::UnfenceBroker(BrokerRef { id, epoch }));
        }
        run(
            &mut image,
            Command::CreateTopic(CreateTopic {
                name: TopicName::new("t").unwrap(),
                id: TopicId([7; 16]),
                placement: PlacementSpec::Explicit(vec![vec![BrokerId(3)]; partitions]),
                overrides: Default::default(),
                seed: 0,
                internal: false,
            }),
        );
        image
    }

    #[test]
    fn one_broker_reports_partitions_that_cannot_be_led() {
        let mut image = cluster(MAX_LISTED + 5);
        assert_eq!(offline_partitions(&image, BrokerId(1)), (Reasons::new(), 0));
        fence(&mut image, 3);
        let (told, more) = offline_partitions(&image, BrokerId(1));
        assert_eq!((told.len(), more), (MAX_LISTED, 5));
        let first: TopicPartition = "t-0".parse().unwrap();
        assert_eq!(told[&first], Reason::Stopped(vec![BrokerId(3)]));
        assert_eq!(offline_partitions(&image, BrokerId(2)), (Reasons::new(), 0), "broker 1 does");
        fence(&mut image, 1);
        assert_eq!(offline_partitions(&image, BrokerId(2)).1, 5);

        // After a recovery, the metadata does not show which replica has all records, and the broker that
        // could report it is not running.
        let begin = BeginRecovery {
            outdated: image.version(),
            parted: image.version(),
            skip_producer_ids: 0,
            configs: Vec::new(),
        };
        run(&mut image, Command::Recovery(Recovery::Begin(begin)));
        assert_eq!(offline_partitions(&image, BrokerId(2)).0[&first], Reason::NotReported(vec![BrokerId(3)]));
    }

    #[test]
    fn every_reason_names_the_cause_and_a_command() {
        let partition: TopicPartition = "t-7".parse().unwrap();
        let two = || vec![BrokerId(2), BrokerId(3)];
        for (reason, cause) in [
            (Reason::NotReported(two()), "broker 2 and 3 may have"),
            (Reason::NoData, "none of its replicas has data"),
            (Reason::Stopped(two()), "only on broker 2 or 3"),
            (Reason::LostDirectory(two()), "without their log directory"),
        ] {
            let (message, remedy) = reason.describe(&partition);
            assert!(message.starts_with("t-7 has no leader: ") && message.contains(cause), "{message}");
            assert!(remedy.contains("thalweg topic elect-leaders t --partition 7 --unclean"), "{remedy}");
        }
    }
}
