//! Commands that add partitions and change their ISR.

use super::coordinators::reassign_shards;
use super::{
    TopicChanges, current_broker, existing_partition, existing_topic, is_active_in, put_changes, rules,
};
use crate::balancer_state::Shortage;
use crate::command::{
    AlterPartition, AlterPartitions, BrokerRef, CreatePartitions, IsrChange, PartitionState, Response,
};
use crate::election;
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::placement::{Candidate, Placer};
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_types::config::TopicConfig;
use thalweg_types::feature_level::FORMER_COUNTS_LEVEL;
use thalweg_types::limits::{
    MAX_PARTITION_CHANGES, MAX_PARTITIONS_PER_TOPIC, MAX_REPLICATION_FACTOR, sizes_at,
};
use thalweg_types::partitioner::{FORMER_COUNTS, MAX_FORMER_COUNTS};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, Refusal};

pub(super) fn create(image: &mut MetadataImage, command: &CreatePartitions) -> Result<Response, Refusal> {
    super::mirror::check_not_read_only(existing_topic(image, &command.name, "topic")?)?;
    extend(image, command)
}

/// Adds partitions, also to a topic that is read-only.
pub(super) fn extend(image: &mut MetadataImage, command: &CreatePartitions) -> Result<Response, Refusal> {
    let topic = existing_topic(image, &command.name, "topic")?;
    super::backup::check_not_restoring(topic)?;
    let (name, id, current) = (topic.name.clone(), topic.id, topic.partitions.len());
    if topic.internal {
        let message = format!("topic \"{name}\" is internal, so no partitions can be added");
        return Err(Refusal::field(ErrorCode::PolicyViolation, "topic", message));
    }
    let total = check_total(command.new_total, "total_partitions")?;
    if total <= current {
        let message = format!(
            "topic \"{name}\" has {current} partitions and partitions never shrink; ask for more than {current}"
        );
        return Err(Refusal::field(ErrorCode::InvalidPartitions, "total_partitions", message));
    }
    let added = total - current;
    check_room(image, added, "total_partitions")?;
    let factor = topic.replication_factor();
    let replicas = match &command.assignments {
        Some(assignments) if assignments.len() != added => {
            let message = format!(
                "{added} partitions are added, so {added} assignments are needed, not {}",
                assignments.len()
            );
            return Err(Refusal::field(ErrorCode::InvalidRequest, "assignments", message));
        }
        Some(assignments) => {
            check_assignments(image, assignments, Some(factor))?;
            assignments.clone()
        }
        None => {
            let last = topic.partitions.last().map(|partition| partition.preferred_leader());
            choose_replicas(image, added, factor, command.seed, last)?
        }
    };

    let new: Vec<_> = replicas.into_iter().map(|replicas| Arc::new(new_partition(image, replicas))).collect();
    let mut grown = before_growth(image, topic);
    image.counts.add(&new);
    grown.partitions.extend(new);
    image.topics.insert(name.clone(), Arc::new(grown));
    reassign_shards(image, None);
    Ok(Response::Topic { name, id })
}

/// The topic with its present number of partitions as the last of its former ones. A full list loses its oldest.
pub(super) fn before_growth(image: &MetadataImage, topic: &TopicImage) -> TopicImage {
    let mut counts = topic.config.former_partition_counts.clone();
    // A mirror or a recovery can bring the setting before the partitions.
    let is_noted = counts.contains(&topic.partitions.len());
    if is_noted || topic.internal || image.feature_level < FORMER_COUNTS_LEVEL {
        return topic.clone();
    }
    if counts.len() == MAX_FORMER_COUNTS {
        counts.remove(0);
    }
    counts.push(topic.partitions.len());
    let mut overrides = topic.overrides.as_ref().clone();
    overrides.insert(FORMER_COUNTS.to_owned(), Vec::from_iter(counts.iter().map(usize::to_string)).join(","));
    let config = Arc::new(TopicConfig::resolve_lossy(&overrides));
    TopicImage { overrides: Arc::new(overrides), config, configured: image.version, ..topic.clone() }
}

pub(super) fn alter(image: &mut MetadataImage, command: &AlterPartition) -> Result<Response, Refusal> {
    current_broker(image, command.broker)?;
    alter_one(image, command).map(Response::Partition)
}

pub(super) fn alter_many(image: &mut MetadataImage, command: &AlterPartitions) -> Result<Response, Refusal> {
    current_broker(image, command.broker)?;
    if command.changes.len() > MAX_PARTITION_CHANGES {
        let message = format!("at most {MAX_PARTITION_CHANGES} partitions can be changed at once");
        return Err(Refusal::field(ErrorCode::InvalidRequest, "changes", message));
    }
    let one = |change: &IsrChange| {
        let IsrChange { topic_id, partition, leader_epoch, partition_epoch, ref isr } = *change;
        let (broker, isr) = (command.broker, isr.clone());
        alter_one(image, &AlterPartition { broker, topic_id, partition, leader_epoch, partition_epoch, isr })
    };
    Ok(Response::Partitions(command.changes.iter().map(one).collect()))
}

fn alter_one(image: &mut MetadataImage, command: &AlterPartition) -> Result<PartitionState, Refusal> {
    let topic = image.topic_by_id(command.topic_id).ok_or_else(|| {
        let message = format!("there is no topic of id {}; it may have been deleted", command.topic_id);
        Refusal::field(ErrorCode::UnknownTopic, "topic_id", message)
    })?;
    let before = existing_partition(topic, command.partition, "partition")?;
    if !planted(Bug::IsrWithoutEpochs) {
        check_epochs(command, topic, before)?;
    }
    check_isr(image, command, before)?;

    // In the order of the replicas, so that equal sets are equal lists.
    let wanted: BTreeSet<BrokerId> = command.isr.iter().map(|member| member.id).collect();
    let isr = before.replicas.iter().copied().filter(|id| wanted.contains(id)).collect();
    let active = is_active_in(image);
    let after = election::after_isr_change(before, isr, rules(image, topic, &active));
    drop(active);
    let now = after.as_ref().unwrap_or(before);
    let state = PartitionState {
        leader_epoch: now.leader_epoch,
        partition_epoch: now.partition_epoch,
        isr: now.isr.clone(),
    };
    if let Some(partition) = after {
        // The partition exists, so its index is not negative.
        let index = usize::try_from(command.partition.get()).unwrap_or(usize::MAX);
        let change = TopicChanges { topic: topic.name.clone(), partitions: vec![(index, partition)] };
        put_changes(image, vec![change]);
    }
    Ok(state)
}

fn check_epochs(command: &AlterPartition, topic: &TopicImage, now: &PartitionImage) -> Result<(), Refusal> {
    let at = format!("{}-{}", topic.name, command.partition);
    let leads = format!("{at} is led by broker {} in epoch {}", now.leader, now.leader_epoch);
    if command.leader_epoch < now.leader_epoch {
        let message = format!("{leads}; epoch {} has ended", command.leader_epoch);
        return Err(Refusal::field(ErrorCode::FencedLeaderEpoch, "leader_epoch", message));
    }
    if command.leader_epoch > now.leader_epoch {
        let message = format!("{leads}; epoch {} is not known", command.leader_epoch);
        return Err(Refusal::field(ErrorCode::UnknownLeaderEpoch, "leader_epoch", message));
    }
    if command.broker.id != now.leader {
        let message = format!("{leads}, not by broker {}", command.broker.id);
        return Err(Refusal::field(ErrorCode::NotLeader, "broker_id", message));
    }
    if command.partition_epoch != now.partition_epoch {
        let message = format!(
            "{at} is at partition epoch {}, not {}; refresh the metadata and try again",
            now.partition_epoch, command.partition_epoch
        );
        return Err(Refusal::field(ErrorCode::InvalidPartitionEpoch, "partition_epoch", message));
    }
    Ok(())
}

/// Each member must be an active replica, named once, and have the epoch with which it caught up. A broker
/// that has restarted since then, perhaps with an empty disk, has another epoch (KIP-903).
fn check_isr(image: &MetadataImage, command: &AlterPartition, now: &PartitionImage) -> Result<(), Refusal> {
    let invalid = |message: String| Err(Refusal::field(ErrorCode::InvalidRequest, "isr", message));
    let mut seen = BTreeSet::new();
    for &BrokerRef { id, epoch } in command.isr.iter().take(MAX_REPLICATION_FACTOR + 1) {
        if !now.replicas.contains(&id) {
            return invalid(format!("broker {id} has no replica of the partition"));
        }
        if !seen.insert(id) {
            return invalid(format!("broker {id} is named twice"));
        }
        match image.broker(id) {
            Some(broker) if planted(Bug::IsrWithoutEpochs) && broker.is_active() => {}
            Some(broker) if broker.epoch == epoch && broker.is_active() => {}
            // A leader that has asked to stop may still remove others from its ISR.
            Some(broker) if broker.epoch == epoch && id == now.leader && !broker.fenced => {}
            _ => {
                let message =
                    format!("broker {id} with epoch {epoch} is not active; leave it out of the ISR for now");
                return invalid(message);
            }
        }
    }
    if !seen.contains(&now.leader) {
        return invalid(format!("the ISR must contain the leader, broker {}", now.leader));
    }
    Ok(())
}

/// Checks the total number of partitions of a topic.
pub(super) fn check_total(given: i32, field: &str) -> Result<usize, Refusal> {
    let total = usize::try_from(given).unwrap_or(0);
    if (1..=MAX_PARTITIONS_PER_TOPIC).contains(&total) {
        return Ok(total);
    }
    let message = format!("a topic has 1 to {MAX_PARTITIONS_PER_TOPIC} partitions, not {given}");
    Err(Refusal::field(ErrorCode::InvalidPartitions, field, message))
}

/// Checks whether the cluster has room for this number of additional partitions.
pub(super) fn check_room(image: &MetadataImage, added: usize, field: &str) -> Result<(), Refusal> {
    let (held, (_, most)) = (image.partition_count(), sizes_at(image.feature_level));
    if added <= most.saturating_sub(held) {
        return Ok(());
    }
    let message = format!("the cluster has {held} partitions and can have {most}; {added} more do not fit");
    Err(Refusal::field(ErrorCode::InvalidPartitions, field, message))
}

/// Chooses the replicas of new partitions: spread evenly over the active brokers. Brokers that are short of disk space
/// only get replicas if there are too few others.
pub(super) fn choose_replicas(
    image: &MetadataImage,
    partitions: usize,
    replication_factor: usize,
    seed: u64,
    last_leader: Option<BrokerId>,
) -> Result<Vec<Vec<BrokerId>>, Refusal> {
    let receivers = image.brokers().filter(|broker| broker.takes_replicas());
    let mut candidates: Vec<Candidate<'_>> =
        receivers.map(|broker| Candidate { id: broker.id, rack: broker.rack.as_deref() }).collect();
    if replication_factor > candidates.len() {
        let message = match candidates.len() {
            0 if image.active_brokers().next().is_some() => {
                "all active brokers are being drained; cancel a drain or start another broker".to_owned()
            }
            0 => "no broker is active; start one and try again".to_owned(),
            live => format!(
                "replication factor {replication_factor} needs as many active brokers and there are {live}{}; \
                 use {live} or less, or start more brokers",
                if image.active_brokers().count() > live { " that are not being drained" } else { "" }
            ),
        };
        return Err(Refusal::field(ErrorCode::InvalidReplicationFactor, "replication_factor", message));
    }
    let shortage = |id: BrokerId| image.balancer.short_of_space.get(&id).copied();
    let mut shortages: Vec<Option<Shortage>> = candidates.iter().map(|one| shortage(one.id)).collect();
    shortages.sort_unstable();
    let worst_needed = shortages.iter().take(replication_factor).max().copied().flatten();
    candidates.retain(|one| shortage(one.id) <= worst_needed);
    let mut placer = Placer::new(&candidates, seed, last_leader);
    let place = |_| {
        let mut replicas = placer.place(replication_factor);
        // A broker that refuses records cannot lead.
        replicas.sort_by_key(|id| shortage(*id) == Some(Shortage::Full));
        replicas
    };
    Ok((0..partitions).map(place).collect())
}

/// Checks replicas that the caller has chosen.
pub(super) fn check_assignments(
    image: &MetadataImage,
    assignments: &[Vec<BrokerId>],
    replication_factor: Option<usize>,
) -> Result<(), Refusal> {
    let factor = replication_factor.or(assignments.first().map(Vec::len)).unwrap_or(0);
    let active = is_active_in(image);
    for (index, replicas) in assignments.iter().enumerate() {
        let field = format!("assignments[{index}]");
        if replicas.len() != factor || factor == 0 || factor > MAX_REPLICATION_FACTOR {
            let wanted = match replication_factor {
                Some(factor) => format!("{factor} replicas, as many as the topic's other partitions"),
                None => format!("the same number of replicas, from 1 to {MAX_REPLICATION_FACTOR}"),
            };
            let message = format!("every partition needs {wanted}; this one has {}", replicas.len());
            return Err(Refusal::field(ErrorCode::InvalidReplicationFactor, field, message));
        }
        let invalid =
            |message: String| Err(Refusal::field(ErrorCode::InvalidRequest, field.clone(), message));
        if replicas.iter().collect::<BTreeSet<_>>().len() != replicas.len() {
            return invalid("a broker is named twice; each holds one replica of a partition".to_owned());
        }
        if let Some(unknown) = replicas.iter().find(|id| image.broker(**id).is_none()) {
            return invalid(format!("broker {unknown} is not registered"));
        }
        let draining = |id: &&BrokerId| image.broker(**id).is_some_and(|broker| broker.draining);
        if let Some(draining) = replicas.iter().find(draining) {
            return invalid(format!(
                "broker {draining} is being drained; cancel the drain or choose another broker"
            ));
        }
        if !replicas.iter().any(|id| active(*id)) {
            return invalid(
                "none of its brokers is active, so the partition could not have a leader".to_owned(),
            );
        }
    }
    Ok(())
}

/// The initial state of a partition. At least one replica is active; the caller has checked this.
pub(super) fn new_partition(image: &MetadataImage, replicas: Vec<BrokerId>) -> PartitionImage {
    let active = is_active_in(image);
    // A replica that is down does not join the ISR before it is back, although the log is still empty.
    let isr: Vec<BrokerId> = replicas.iter().copied().filter(|id| active(*id)).collect();
    PartitionImage {
        leader: isr.first().copied().unwrap_or(BrokerId::NONE),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        replicas,
        isr,
        elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
        lost: false,
        tier: None,
    }
}
