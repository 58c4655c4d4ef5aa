//! The commands that recover metadata after it was lost or was restored from an older copy.
//!
//! ```text
//!   begin     the ISRs are outdated: every partition loses its ISR and its leader
//!   elect     the replicas have reported the ends of their logs: the one with all committed records
//!             becomes the leader, with an epoch above all epochs in its log
//!   restore   a topic that only brokers know gets its metadata back, with its id;
//!             the leaders of its partitions are elected as above
//! ```

use super::partitions::{check_room, check_total};
use super::tier::mark_outdated;
use super::topics::{check_level, check_topic_count, config_refusal, normalized};
use super::{TopicChanges, find_changes, is_active_in, put_changes, rules};
use crate::command::{BeginRecovery, ElectRecovered, Recovery, RefreshedConfig, Response, RestoreTopic};
use crate::election::finish;
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::shards::ShardLease;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_types::config::TopicConfig;
use thalweg_types::feature_level::RECOVERY_ENDS_REASSIGNMENTS_LEVEL;
use thalweg_types::limits::{MAX_PARTITION_CHANGES, MAX_REPLICATION_FACTOR};
use thalweg_types::{
    BrokerId, ErrorCode, LeaderEpoch, MetadataVersion, PartitionEpoch, ProducerEpoch, ProducerId, Refusal,
    TopicId, TopicPartition,
};

pub(super) fn recover(image: &mut MetadataImage, command: &Recovery) -> Result<Response, Refusal> {
    match command {
        Recovery::Begin(command) => begin(image, command),
        Recovery::Elect(command) => elect(image, command),
        Recovery::Restore(command) => restore(image, command),
    }
}

fn begin(image: &mut MetadataImage, command: &BeginRecovery) -> Result<Response, Refusal> {
    // Several brokers may notice the outdated metadata at the same time.
    if image.recovered > command.outdated {
        return Ok(Response::Done);
    }
    skip_producer_ids(image, command.skip_producer_ids)?;
    renew_leases(image);
    command.configs.iter().for_each(|config| refresh_config(image, config, command.parted));
    let changes = find_changes(image, |partition, _| with_isr_removed(partition));
    put_changes(image, changes);
    let changes = image.topics().map(|topic| mark_outdated(topic, |_| true)).collect();
    put_changes(image, changes);
    super::mirror::pause_all(image);
    image.recovered = image.version;
    Ok(Response::Done)
}

/// Skips producer ids that were given out in the lost history. If they were given out again, a log would
/// treat the first batches of a new producer as duplicates, and acknowledge them without writing them.
pub(super) fn skip_producer_ids(image: &mut MetadataImage, skipped: i64) -> Result<(), Refusal> {
    let next = image.next_producer_id.checked_add(skipped).filter(|_| skipped >= 0);
    image.next_producer_id = next.ok_or_else(|| {
        let message = format!("{skipped} producer ids cannot be skipped");
        Refusal::field(ErrorCode::InvalidRequest, "skip_producer_ids", message)
    })?;
    Ok(())
}

/// Gives every shard a new producer id, because the logs of the shards may contain newer producer epochs than
/// the metadata.
fn renew_leases(image: &mut MetadataImage) {
    let mut next_producer_id = image.next_producer_id;
    for lease in Arc::make_mut(&mut image.leases).values_mut() {
        let unwritten =
            ShardLease { producer_id: ProducerId::NONE, producer_epoch: ProducerEpoch::NONE, ..*lease };
        *lease = match lease.coordinator {
            Some(owner) => unwritten.granted(owner, &mut next_producer_id),
            None => unwritten,
        };
    }
    image.next_producer_id = next_producer_id;
}

/// Restores the latest known configuration of a topic, unless the configuration has been changed in the
/// current history since.
fn refresh_config(image: &mut MetadataImage, newer: &RefreshedConfig, parted: MetadataVersion) {
    let Some(topic) = image.topic_by_id(newer.topic_id).filter(|topic| topic.configured <= parted) else {
        return;
    };
    // The other history may have accepted keys of another version. Such a configuration is ignored as a
    // whole.
    let (Ok(config), Ok(())) =
        (TopicConfig::resolve(&newer.overrides), check_level(image, &newer.overrides, "configs"))
    else {
        return;
    };
    let topic = TopicImage {
        overrides: Arc::new(newer.overrides.clone()),
        config: Arc::new(config),
        configured: image.version,
        ..topic.as_ref().clone()
    };
    image.topics.insert(topic.name.clone(), Arc::new(topic));
}

fn with_isr_removed(partition: &PartitionImage) -> Option<PartitionImage> {
    if partition.isr.is_empty() {
        return None;
    }
    let led = i32::from(partition.is_online());
    Some(PartitionImage {
        leader: BrokerId::NONE,
        leader_epoch: LeaderEpoch(partition.leader_epoch.get().saturating_add(led)),
        partition_epoch: PartitionEpoch(partition.partition_epoch.get().saturating_add(1)),
        isr: Vec::new(),
        elr: Vec::new(),
        lost: false,
        ..partition.clone()
    })
}

/// Each partition is handled on its own. A partition that has got a leader since, or whose best replica is
/// down again, does not change.
fn elect(image: &mut MetadataImage, command: &ElectRecovered) -> Result<Response, Refusal> {
    if command.partitions.len() > MAX_PARTITION_CHANGES {
        let message = format!("at most {MAX_PARTITION_CHANGES} partitions can be changed at once");
        return Err(Refusal::field(ErrorCode::InvalidRequest, "partitions", message));
    }
    let active = is_active_in(image);
    let (mut changes, mut elected, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut incomplete = Vec::new();
    for one in &command.partitions {
        let Some(topic) = image.topic_by_id(one.topic_id) else { continue };
        let Some(before) = topic.partition(one.partition).filter(|partition| partition.isr.is_empty()) else {
            continue;
        };
        let may_lead = before.replicas.contains(&one.leader) && active(one.leader);
        if !may_lead || !seen.insert((one.topic_id, one.partition)) {
            continue;
        }
        let next_epoch = before.leader_epoch.get().saturating_add(1);
        let elected_now =
            PartitionImage { leader: one.leader, isr: vec![one.leader], ..before.as_ref().clone() };
        // Below this level, the image must be the one that older controllers compute. There, a reassignment
        // whose new replicas are in sync ends with the next change of the ISR.
        let completed = (image.feature_level >= RECOVERY_ENDS_REASSIGNMENTS_LEVEL)
            .then(|| finish(before, elected_now.clone(), rules(image, topic, &active)))
            .flatten();
        let partition = PartitionImage {
            leader_epoch: one.leader_epoch.max(LeaderEpoch(next_epoch)),
            partition_epoch: PartitionEpoch(before.partition_epoch.get().saturating_add(1)),
            ..completed.unwrap_or(elected_now)
        };
        // The partition exists, so its index is not negative.
        let index = usize::try_from(one.partition.get()).unwrap_or(usize::MAX);
        changes.push(TopicChanges { topic: topic.name.clone(), partitions: vec![(index, partition)] });
        let at = TopicPartition::new(topic.name.clone(), one.partition);
        if one.may_lack_records {
            incomplete.push(at.clone());
        }
        elected.push(at);
    }
    drop(active);
    put_changes(image, changes);
    incomplete.iter().for_each(|partition| super::shard_loss::note(image, partition));
    Ok(Response::Elected(elected))
}

fn restore(image: &mut MetadataImage, command: &RestoreTopic) -> Result<Response, Refusal> {
    if command.id == TopicId::default() {
        return Err(Refusal::field(ErrorCode::InvalidRequest, "topic_id", "a topic's id is not all zeros"));
    }
    let total = i32::try_from(command.replicas.len()).unwrap_or(i32::MAX);
    let total = check_total(total, "partitions")?;
    check_replicas(image, &command.replicas)?;
    let before = match (image.topic_by_id(command.id), image.topic(command.name.as_str())) {
        (Some(known), _) if known.name == command.name => Some(Arc::clone(known)),
        (Some(known), _) => {
            let message = format!("this topic exists under the name \"{}\"", known.name);
            return Err(Refusal::field(ErrorCode::TopicAlreadyExists, "name", message));
        }
        (None, Some(_)) => {
            let message = format!("another topic has the name \"{}\"; choose a new name", command.name);
            return Err(Refusal::field(ErrorCode::TopicAlreadyExists, "name", message));
        }
        (None, None) => None,
    };
    let known = before.as_ref().map_or(0, |topic| topic.partitions.len());
    check_room(image, total.saturating_sub(known), "partitions")?;
    if before.is_none() {
        check_topic_count(image)?;
    }
    let mut topic = match before {
        Some(before) if total > known => super::partitions::before_growth(image, &before),
        Some(before) => before.as_ref().clone(),
        None => {
            let overrides = normalized(&command.overrides, "configs")?;
            check_level(image, &overrides, "configs")?;
            let config =
                TopicConfig::resolve(&overrides).map_err(|error| config_refusal(&error, "configs"))?;
            TopicImage {
                id: command.id,
                name: command.name.clone(),
                partitions: Vec::new(),
                overrides: Arc::new(overrides),
                config: Arc::new(config),
                internal: command.internal,
                configured: image.version,
                awaits_offsets: false,
                offsets_recovered: MetadataVersion(0),
                restoring: None,
                mirror: None,
            }
        }
    };
    skip_producer_ids(image, command.skip_producer_ids)?;
    for (index, replicas) in command.replicas.iter().enumerate() {
        match topic.partitions.get_mut(index) {
            None => topic.partitions.push(Arc::new(partition_without_isr(replicas.clone(), None))),
            // The partition has no leader, so nothing is written to it. Its replicas can be changed to the
            // brokers that have the data.
            Some(partition) if partition.isr.is_empty() && partition.replicas != *replicas => {
                *partition = Arc::new(partition_without_isr(replicas.clone(), Some(partition)));
            }
            Some(_) => {}
        }
    }
    image.counts.add(&topic.partitions);
    if let Some(before) = image.topic_by_id(topic.id).map(Arc::clone) {
        image.counts.remove(&before.partitions);
    }
    image.topic_names.insert(topic.id, topic.name.clone());
    let outdated = mark_outdated(&topic, |partition| partition.isr.is_empty());
    image.topics.insert(topic.name.clone(), Arc::new(topic));
    put_changes(image, vec![outdated]);
    Arc::make_mut(&mut image.to_purge).remove(&command.id);
    image.deleted.remove(command.id);
    if image.mirrors.set_aside.contains(&command.id) {
        Arc::make_mut(&mut image.mirrors).set_aside.retain(|id| *id != command.id);
    }
    super::coordinators::reassign_shards(image, None);
    Ok(Response::Topic { name: command.name.clone(), id: command.id })
}

/// A partition without an ISR. Its replicas must report their logs before a leader is elected.
fn partition_without_isr(replicas: Vec<BrokerId>, before: Option<&PartitionImage>) -> PartitionImage {
    PartitionImage {
        leader: BrokerId::NONE,
        leader_epoch: before.map_or(LeaderEpoch(0), |before| before.leader_epoch),
        partition_epoch: PartitionEpoch(
            before.map_or(0, |before| before.partition_epoch.get().saturating_add(1)),
        ),
        replicas,
        isr: Vec::new(),
        elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
        lost: false,
        tier: before.and_then(|before| before.tier.clone()),
    }
}

fn check_replicas(image: &MetadataImage, all: &[Vec<BrokerId>]) -> Result<(), Refusal> {
    for (index, replicas) in all.iter().enumerate() {
        let field = format!("replicas[{index}]");
        let distinct: BTreeSet<&BrokerId> = replicas.iter().collect();
        if !(1..=MAX_REPLICATION_FACTOR).contains(&replicas.len()) || distinct.len() != replicas.len() {
            let message =
                format!("a partition has 1 to {MAX_REPLICATION_FACTOR} replicas, each on its own broker");
            return Err(Refusal::field(ErrorCode::InvalidRequest, field, message));
        }
        if let Some(unknown) = replicas.iter().find(|id| image.broker(**id).is_none()) {
            let message = format!("broker {unknown} is not registered; start it first");
            return Err(Refusal::field(ErrorCode::UnknownBroker, field, message));
        }
    }
    Ok(())
}
