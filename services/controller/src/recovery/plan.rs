//! Decides what to recover from the brokers' reports. Pure functions.

use super::report::{Report, SetAsideTopic, topic_id};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_metadata::command::{RecoveredPartition, RestoreTopic};
use thalweg_metadata::recovery::{Choice, ElectionConditions, choose, has_enough_logs};
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_metadata::{MetadataImage, PartitionImage};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::KnownPartition;
use thalweg_types::config::Overrides;
use thalweg_types::internal_topics::{
    DELAYED_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, is_reserved,
};
use thalweg_types::{BrokerId, ErrorCode, PartitionId, TopicId, TopicName, TopicPartition};

/// A partition that waits, the broker that reports it, and the brokers that it waits for.
pub type Waiting = (TopicPartition, BrokerId, Vec<BrokerId>);

/// Chooses leaders for the partitions without an ISR for which `is_asked` returns true.
pub fn choose_leaders(
    image: &MetadataImage,
    reports: &BTreeMap<BrokerId, Report>,
    is_asked: impl Fn(&TopicPartition, &PartitionImage) -> bool,
    unclean: bool,
) -> (Vec<RecoveredPartition>, Vec<Waiting>) {
    let reports: BTreeMap<BrokerId, &Report> = reports
        .iter()
        .filter(|(id, report)| report.is_current(image, **id))
        .map(|(id, report)| (*id, report))
        .collect();
    let all_reported = image.brokers().all(|broker| reports.contains_key(&broker.id));
    let active = |id: BrokerId| image.broker(id).is_some_and(|broker| broker.is_active());
    let (mut elected, mut waiting) = (Vec::new(), Vec::new());
    for topic in image.topics() {
        for (index, partition) in topic.partitions().filter(|(_, partition)| partition.isr.is_empty()) {
            let at = TopicPartition::new(topic.name.clone(), index);
            if !is_asked(&at, partition) {
                continue;
            }
            let reported: BTreeMap<_, _> = partition
                .replicas
                .iter()
                .filter_map(|id| Some((*id, *reports.get(id)?.replicas.get(&(topic.id, index))?)))
                .collect();
            let circumstances = ElectionConditions {
                min_insync: partition.min_insync(image.enforced_min_insync(topic)),
                active: &active,
                is_new: all_reported && !reports.values().any(|report| report.has_aside(topic.id, index)),
                unclean,
            };
            let reporter = reported.keys().next().copied();
            match choose(partition, &reported, circumstances) {
                Choice::Lead(leader, leader_epoch) => {
                    elected.push(RecoveredPartition {
                        topic_id: topic.id,
                        partition: index,
                        leader,
                        leader_epoch,
                        may_lack_records: !has_enough_logs(partition, &reported, circumstances.min_insync),
                    });
                }
                Choice::WaitFor(brokers) => waiting.extend(reporter.map(|reporter| (at, reporter, brokers))),
                Choice::NoData => waiting.extend(reporter.map(|reporter| (at, reporter, Vec::new()))),
            }
        }
    }
    (elected, waiting)
}

/// Plans how topics get back the partitions that were added in a lost history.
///
/// A partition with a replica on an unknown broker is placed like the one before it. It then has no leader until
/// its set-aside data is restored, like a partition that was moved to that broker.
pub fn plan_added_partitions(image: &MetadataImage, added: &[KnownPartition]) -> Vec<RestoreTopic> {
    let mut planned = Vec::new();
    for of_topic in added.chunk_by(|one, other| one.topic_id == other.topic_id) {
        let Some(topic) = topic_id(&of_topic[0].topic_id).ok().and_then(|id| image.topic_by_id(id)) else {
            continue;
        };
        let mut replicas: Vec<_> =
            topic.partitions.iter().map(|partition| partition.replicas.clone()).collect();
        for partition in of_topic {
            // Another broker may have reported it already.
            if usize::try_from(partition.partition) != Ok(replicas.len()) {
                continue;
            }
            let mut brokers: Vec<_> = partition.replicas.iter().copied().map(BrokerId).collect();
            if brokers.iter().any(|id| image.broker(*id).is_none()) {
                brokers = replicas.last().cloned().unwrap_or_default();
            }
            replicas.push(brokers);
        }
        if replicas.len() > topic.partitions.len() {
            planned.push(RestoreTopic {
                id: topic.id,
                name: topic.name.clone(),
                internal: topic.internal,
                overrides: Overrides::clone(&topic.overrides),
                replicas,
                skip_producer_ids: 0,
            });
        }
    }
    planned
}

/// Plans how to restore a topic from the data that brokers have set aside.
///
/// Errors: `POLICY_VIOLATION` if parts of the topic are missing, unless `without_missing`.
pub fn plan_restore(
    image: &MetadataImage,
    id: TopicId,
    holders: &[(BrokerId, &SetAsideTopic)],
    new_name: Option<TopicName>,
    without_missing: bool,
) -> Result<RestoreTopic, ApiError> {
    let Some((_, newest)) = holders.iter().max_by_key(|(_, topic)| topic.known_at) else {
        return Err(ApiError::new(ErrorCode::UnknownTopic, "no broker has data of this topic"));
    };
    let name = &newest.name;
    if newest.is_restoring && !without_missing {
        let message = format!(
            "topic \"{name}\" was being restored from a backup, and may lack records: delete its data and repeat that \
             restore, or restore the topic without its missing parts"
        );
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    let refuse = |message: String| {
        let advice =
            "start the brokers that have it; if they are gone for good, restore the topic without them";
        Err(ApiError::new(ErrorCode::PolicyViolation, format!("{message}: {advice}")))
    };
    let held = holders.iter().flat_map(|(_, topic)| &topic.partitions);
    let last = held.map(|one| one.partition.get()).max().unwrap_or(0);
    let exists = image.topic_by_id(id);
    let known = exists.map_or(0, |topic| topic.partitions.len());
    let count = newest.partition_count.max(usize::try_from(last).unwrap_or(0) + 1).max(known);

    // If only removed records were set aside, a partition that had none has no folder.
    let are_removed_records =
        newest.known_at.get() == 0 && newest.partitions.iter().all(|one| !one.replicas.is_empty());
    let may_be_empty =
        without_missing || (are_removed_records && image.brokers().all(|broker| broker.is_active()));

    let mut replicas: Vec<Vec<BrokerId>> = Vec::with_capacity(count);
    // Indexes are below `MAX_PARTITIONS_PER_TOPIC`, so they fit.
    for index in (0..count).map(|index| PartitionId(index as i32)) {
        let of_partition = holders.iter().flat_map(|(broker, topic)| {
            let mine = topic.partitions.iter().filter(move |one| one.partition == index);
            mine.map(move |one| (topic.known_at, *broker, &one.replicas))
        });
        let of_partition: Vec<_> = of_partition.collect();
        let brokers: BTreeSet<BrokerId> = of_partition.iter().map(|(_, broker, _)| *broker).collect();
        let described = of_partition.iter().filter(|(.., replicas)| !replicas.is_empty());
        let wanted = match described.max_by_key(|(known_at, ..)| *known_at) {
            Some((.., replicas)) => (*replicas).clone(),
            None => brokers.iter().copied().collect(),
        };
        let wanted = match exists.and_then(|topic| topic.partition(index)) {
            Some(existing) if wanted.is_empty() => existing.replicas.clone(),
            // No broker has this partition. It starts empty on the replicas of the partition before it.
            None if wanted.is_empty() && may_be_empty => replicas.last().cloned().unwrap_or_default(),
            None if wanted.is_empty() => {
                return refuse(format!("no broker that is alive has partition {index} of topic \"{name}\""));
            }
            _ => wanted,
        };
        let registered = |id: &BrokerId| image.broker(*id).is_some();
        match wanted.iter().find(|id| !registered(id)) {
            None => replicas.push(wanted),
            Some(missing) if !without_missing => {
                return refuse(format!(
                    "broker {missing} has a replica of {name}-{index} and is not registered"
                ));
            }
            Some(_) => {
                let left: Vec<BrokerId> = wanted.into_iter().filter(registered).collect();
                replicas.push(if left.is_empty() { brokers.iter().copied().collect() } else { left });
            }
        }
    }
    // The first partitions may be among those that no broker has.
    let somewhere = replicas.iter().find(|replicas| !replicas.is_empty()).cloned().unwrap_or_default();
    replicas.iter_mut().filter(|replicas| replicas.is_empty()).for_each(|empty| *empty = somewhere.clone());
    let is_known = newest.known_at.get() > 0;
    // A broker may have stopped before it saved metadata with this topic.
    let internal = newest.internal || (!is_known && new_name.is_none() && is_reserved(name.as_str()));
    Ok(RestoreTopic {
        id,
        name: new_name.unwrap_or_else(|| name.clone()),
        internal,
        overrides: if is_known { newest.overrides.clone() } else { keep_all(name) },
        replicas,
        skip_producer_ids: 0,
    })
}

/// The configuration of a topic whose configuration is not known. It keeps all records, because a default
/// retention could delete them.
fn keep_all(name: &TopicName) -> Overrides {
    let keys: &[(&str, &str)] = match name.as_str() {
        OFFSETS_TOPIC => &[("cleanup.policy", "compact"), ("max.message.bytes", "8388608")],
        TRANSACTIONS_TOPIC => &[("cleanup.policy", "compact")],
        SCHEMAS_TOPIC | DELAYED_TOPIC => &FIXED_SETTINGS,
        _ => &[("retention.ms", "-1"), ("retention.bytes", "-1")],
    };
    keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::report::SetAsidePartition;
    use thalweg_metadata::command::{InitCluster, Recovery, RegisterBroker};
    use thalweg_metadata::{Command, apply};
    use thalweg_types::feature_level::FEATURE_LEVEL;
    use thalweg_types::{ClusterId, MetadataVersion};

    const ID: TopicId = TopicId([7; 16]);

    fn image(brokers: &[i32]) -> MetadataImage {
        let mut image = MetadataImage::new();
        let mut run = |command: Command| {
            let version = MetadataVersion(image.version().get() + 1);
            apply(&mut image, version, &command).unwrap();
        };
        run(Command::InitCluster(InitCluster {
            cluster_id: ClusterId("c".into()),
            feature_level: FEATURE_LEVEL,
        }));
        for id in brokers {
            run(Command::RegisterBroker(RegisterBroker {
                id: BrokerId(*id),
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
            }));
        }
        image
    }

    /// What a broker has set aside of a topic with two partitions. The replicas are those at metadata version
    /// `known_at`.
    fn aside(known_at: u64, partitions: &[(i32, &[i32])]) -> SetAsideTopic {
        let partition = |(index, replicas): &(i32, &[i32])| SetAsidePartition {
            partition: PartitionId(*index),
            replicas: replicas.iter().copied().map(BrokerId).collect(),
            path: String::new(),
            log_bytes: 0,
        };
        SetAsideTopic {
            id: ID,
            name: TopicName::new("t").unwrap(),
            internal: false,
            overrides: [("retention.ms".to_owned(), known_at.to_string())].into(),
            is_restoring: false,
            partition_count: if known_at > 0 { 2 } else { 0 },
            known_at: MetadataVersion(known_at),
            partitions: partitions.iter().map(partition).collect(),
        }
    }

    fn replicas(topic: &RestoreTopic) -> Vec<Vec<i32>> {
        topic.replicas.iter().map(|ids| ids.iter().map(|id| id.get()).collect()).collect()
    }

    #[test]
    fn the_newest_report_counts_and_missing_parts_are_refused() {
        let (one, two) = (aside(5, &[(0, &[1, 2])]), aside(9, &[(0, &[2, 1]), (1, &[2, 3])]));
        let holders = [(BrokerId(1), &one), (BrokerId(2), &two)];
        let planned = plan_restore(&image(&[1, 2, 3]), ID, &holders, None, false).unwrap();
        assert_eq!(replicas(&planned), [[2, 1], [2, 3]]);
        assert_eq!(planned.overrides["retention.ms"], "9");

        let refused = plan_restore(&image(&[1, 2]), ID, &holders, None, false).unwrap_err();
        assert!(refused.message.contains("broker 3 has a replica of t-1"), "{refused}");
        let without = plan_restore(&image(&[1, 2]), ID, &holders, None, true).unwrap();
        assert_eq!(replicas(&without), [vec![2, 1], vec![2]]);
        let refused = plan_restore(&image(&[1, 2]), ID, &holders[..1], None, false).unwrap_err();
        assert!(refused.message.contains("partition 1 of topic"), "{refused}");
        assert_eq!(
            replicas(&plan_restore(&image(&[1, 2]), ID, &holders[..1], None, true).unwrap()),
            [[1, 2], [1, 2]]
        );
    }

    #[test]
    fn added_partitions_return_once_and_only_on_known_brokers() {
        let mut image = image(&[1, 2]);
        let run = |image: &mut MetadataImage, topic: RestoreTopic| {
            let version = MetadataVersion(image.version().get() + 1);
            apply(image, version, &Command::Recovery(Recovery::Restore(topic))).unwrap();
        };
        let older = aside(5, &[(0, &[1]), (1, &[1])]);
        let topic = plan_restore(&image, ID, &[(BrokerId(1), &older)], None, false).unwrap();
        run(&mut image, topic);
        let known = |partition, broker| KnownPartition {
            topic_id: ID.0.to_vec().into(),
            partition,
            replicas: vec![broker],
        };
        let added = [known(1, 2), known(2, 2), known(3, 9)];

        let planned = plan_added_partitions(&image, &added).remove(0);
        assert_eq!(replicas(&planned), [[1], [1], [2], [2]]);
        run(&mut image, planned);
        assert!(plan_added_partitions(&image, &added).is_empty());
    }

    #[test]
    fn a_topic_is_restored_from_folders_alone_without_default_retention() {
        let (one, two) = (aside(0, &[(0, &[])]), aside(0, &[(0, &[]), (1, &[])]));
        let holders = [(BrokerId(1), &one), (BrokerId(2), &two)];
        let planned = plan_restore(&image(&[1, 2]), ID, &holders, None, false).unwrap();
        assert_eq!(replicas(&planned), [vec![1, 2], vec![2]]);
        assert_eq!(planned.overrides["retention.ms"], "-1");
    }

    #[test]
    fn an_internal_topic_without_saved_metadata_is_restored_as_internal() {
        let is_internal = |name: &str, new_name: Option<&str>| {
            let topic =
                SetAsideTopic { name: TopicName::new(name).unwrap(), ..aside(0, &[(0, &[]), (1, &[])]) };
            let new_name = new_name.map(|name| TopicName::new(name).unwrap());
            plan_restore(&image(&[1]), ID, &[(BrokerId(1), &topic)], new_name, false).unwrap().internal
        };
        assert!(is_internal(OFFSETS_TOPIC, None) && is_internal(TRANSACTIONS_TOPIC, None));
        assert!(!is_internal("t", None) && !is_internal(OFFSETS_TOPIC, Some("copy")));
    }
}
