//! The only function that changes the metadata. Each handler first checks everything, then changes the image.
//! So a refused command has no effect.

mod awaited_offsets;
mod backup;
mod brokers;
mod controllers;
mod coordinators;
mod deletion;
mod elect_leaders;
mod hand_over;
mod mirror;
mod partitions;
mod reassignments;
mod recovery;
mod shard_loss;
mod tier;
mod topics;

use super::command::{
    AllocateProducerIds, BrokerRef, Command, FinalizeFeatureLevel, InitCluster, ProducerIdBlock, Response,
};
use super::election::Rules;
use super::history;
use super::image::{BrokerRegistration, MetadataImage, PartitionImage, TopicImage};
use crate::access::AccessRestore;
use crate::{balancer_state, features};
use std::sync::Arc;
use thalweg_types::feature_level::{FEATURE_LEVEL, OWNERS_LEVEL, TRANSACTIONS_LEVEL};
use thalweg_types::limits::{MAX_CLUSTER_ID_LEN, MAX_PRODUCER_ID_BLOCK};
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, PartitionId, ProducerId, Refusal, TopicName};

/// Applies the command at Raft index `index`. Deterministic: the same image and command give the same result
/// on every machine.
///
/// A refused command only changes the version. If `index` is not greater than the image's version, nothing
/// changes and the command is refused with [`ErrorCode::Internal`]: the caller must not apply a command
/// twice.
pub fn apply(
    image: &mut MetadataImage,
    index: MetadataVersion,
    command: &Command,
) -> Result<Response, Refusal> {
    if index <= image.version {
        return Err(already_applied(index, image.version));
    }
    let before = std::mem::replace(&mut image.version, index);
    match command {
        Command::InitCluster(command) => init_cluster(image, command),
        _ if image.cluster_id.is_none() => Err(Refusal::new(
            ErrorCode::ControllerNotAvailable,
            "the cluster is not initialised yet; try again",
        )),
        Command::RegisterBroker(command) => brokers::register(image, command),
        Command::FenceBroker(broker) => brokers::fence(image, *broker),
        Command::UnfenceBroker(broker) => brokers::unfence(image, *broker),
        Command::BeginControlledShutdown(broker) => brokers::begin_shutdown(image, *broker),
        Command::UnregisterBroker(broker) => brokers::unregister(image, *broker),
        Command::CreateTopic(command) => topics::create(image, command),
        Command::DeleteTopic(command) => topics::delete(image, command),
        Command::Deletion(command) => deletion::change(image, command),
        Command::Backup(command) => backup::change(image, command),
        Command::Mirror(command) => mirror::change(image, command),
        Command::Balancer(change) => Ok(balancer_state::change(image, change)),
        Command::SetSlowBrokers(ids) => Ok(brokers::set_slow(image, ids)),
        Command::CreatePartitions(command) => partitions::create(image, command),
        Command::AlterTopicConfig(command) => topics::alter_config(image, command),
        Command::AllocateProducerIds(command) => allocate_producer_ids(image, *command),
        Command::AlterPartition(command) => partitions::alter(image, command),
        Command::AlterPartitions(command) => partitions::alter_many(image, command),
        Command::ElectLeaders(command) => elect_leaders::elect(image, command),
        Command::ReassignPartitions(command) => reassignments::reassign(image, command),
        Command::DrainBroker(command) => brokers::drain(image, *command),
        Command::PutController(command) => controllers::put(image, command),
        Command::RemoveController(id) => controllers::remove(image, *id),
        Command::RegisterCoordinator(command) => coordinators::register(image, command),
        Command::FenceCoordinator(coordinator) => coordinators::fence(image, *coordinator),
        Command::BeginCoordinatorShutdown(coordinator) => coordinators::begin_shutdown(image, *coordinator),
        Command::UnregisterCoordinator(coordinator) => coordinators::unregister(image, *coordinator),
        Command::RenewShardLease(command) => coordinators::renew_lease(image, command),
        Command::FinalizeFeatureLevel(command) => finalize_level(image, command),
        Command::BeginLeadership(command) => Ok(history::begin_leadership(image, *command, before)),
        Command::Recovery(command) => recovery::recover(image, command),
        Command::HandOverPartitions(command) => hand_over::hand_over(image, command),
        Command::ChangeAccess(changes) => image.access.change(index, changes).map(|()| Response::Done),
        Command::RestoreAccess(step) => restore_access(image, index, step),
        Command::Tier(change) => tier::change(image, change),
        Command::SkipProducerIds(count) => {
            recovery::skip_producer_ids(image, *count).map(|()| Response::Done)
        }
    }
}

fn restore_access(
    image: &mut MetadataImage,
    index: MetadataVersion,
    step: &AccessRestore,
) -> Result<Response, Refusal> {
    let was_restoring = image.access.restoring().is_some();
    image.access.restore(index, step)?;
    if let AccessRestore::Part { owners_key: Some(key), .. } = step
        && was_restoring
        && image.owners_key.is_some()
    {
        image.owners_key = Some(*key);
    }
    Ok(Response::Done)
}

fn finalize_level(image: &mut MetadataImage, command: &FinalizeFeatureLevel) -> Result<Response, Refusal> {
    let done = features::apply_level(image, command)?;
    history::choose_owners_key(image);
    if image.feature_level >= OWNERS_LEVEL {
        image.access.respell(image.version);
    }
    // A topic of transactions that was restored below this level has no leases yet. Below the level, the
    // image must be the one that older controllers compute.
    if image.feature_level >= TRANSACTIONS_LEVEL {
        coordinators::reassign_shards(image, None);
    }
    Ok(done)
}

/// Returns the result of a command without applying it, for `validate_only` requests. The returned image is
/// the one that the command would produce as the next command.
pub fn dry_run(image: &MetadataImage, command: &Command) -> Result<(Response, MetadataImage), Refusal> {
    let mut next = image.clone();
    let index = MetadataVersion(image.version.get().saturating_add(1));
    let response = apply(&mut next, index, command)?;
    Ok((response, next))
}

fn init_cluster(image: &mut MetadataImage, command: &InitCluster) -> Result<Response, Refusal> {
    let id = &command.cluster_id.0;
    if id.is_empty() || id.len() > MAX_CLUSTER_ID_LEN || !id.bytes().all(|b| b.is_ascii_graphic()) {
        let message = format!("a cluster id is 1 to {MAX_CLUSTER_ID_LEN} visible ASCII characters");
        return Err(Refusal::field(ErrorCode::InvalidRequest, "cluster_id", message));
    }
    match &image.cluster_id {
        Some(ours) if *ours == command.cluster_id => return Ok(Response::Done),
        Some(ours) => {
            let message =
                format!("this cluster is {ours}, not {}; use its own data folder", command.cluster_id);
            return Err(Refusal::field(ErrorCode::InconsistentClusterId, "cluster_id", message));
        }
        None => {}
    }
    if command.feature_level == 0 || command.feature_level > FEATURE_LEVEL {
        let message = format!(
            "feature level {} is not known here; use one from 1 to {FEATURE_LEVEL}, or a newer program",
            command.feature_level
        );
        return Err(Refusal::field(ErrorCode::Unsupported, "feature_level", message));
    }
    image.cluster_id = Some(command.cluster_id.clone());
    image.feature_level = command.feature_level;
    Ok(Response::Done)
}

fn allocate_producer_ids(
    image: &mut MetadataImage,
    command: AllocateProducerIds,
) -> Result<Response, Refusal> {
    current_broker(image, command.broker)?;
    if !(1..=MAX_PRODUCER_ID_BLOCK).contains(&command.count) {
        let message = format!("a block has 1 to {MAX_PRODUCER_ID_BLOCK} producer ids, not {}", command.count);
        return Err(Refusal::field(ErrorCode::InvalidRequest, "count", message));
    }
    let first = image.next_producer_id;
    image.next_producer_id = first
        .checked_add(i64::from(command.count))
        .ok_or_else(|| Refusal::new(ErrorCode::Internal, "all producer ids are used up"))?;
    Ok(Response::ProducerIds(ProducerIdBlock { first: ProducerId(first), count: command.count }))
}

/// The broker's registration. Refuses the command if the caller does not have the current epoch.
fn current_broker(image: &MetadataImage, broker: BrokerRef) -> Result<&Arc<BrokerRegistration>, Refusal> {
    let registration = image.broker(broker.id).ok_or_else(|| {
        Refusal::field(
            ErrorCode::BrokerNotRegistered,
            "broker_id",
            format!("broker {} is not registered; register it first", broker.id),
        )
    })?;
    if registration.epoch != broker.epoch {
        let message = format!(
            "broker {} is registered with epoch {}, not {}; this process was replaced and must register again",
            broker.id, registration.epoch, broker.epoch
        );
        return Err(Refusal::field(ErrorCode::StaleBrokerEpoch, "broker_epoch", message));
    }
    Ok(registration)
}

/// Whether a text from a caller is a valid name for a rack or a directory: visible ASCII characters, at most
/// `max_len` bytes.
fn is_visible_ascii(text: &str, max_len: usize) -> bool {
    !text.is_empty() && text.len() <= max_len && text.bytes().all(|b| b.is_ascii_graphic())
}

/// Whether a broker may lead, by its registration.
fn is_active_in(image: &MetadataImage) -> impl Fn(BrokerId) -> bool + use<'_> {
    |id| image.broker(id).is_some_and(|broker| broker.is_active())
}

/// The topic with this name, or a refusal if it does not exist.
fn existing_topic<'a>(
    image: &'a MetadataImage,
    name: &TopicName,
    field: &str,
) -> Result<&'a Arc<TopicImage>, Refusal> {
    image.topic(name.as_str()).ok_or_else(|| {
        let message = format!("there is no topic \"{name}\"; create it first or check its name");
        Refusal::field(ErrorCode::UnknownTopic, field, message)
    })
}

/// The partition with this index, or a refusal if it does not exist.
fn existing_partition<'a>(
    topic: &'a TopicImage,
    partition: PartitionId,
    field: &str,
) -> Result<&'a Arc<PartitionImage>, Refusal> {
    topic.partition(partition).ok_or_else(|| {
        let message = format!("topic \"{}\" has no partition {partition}", topic.name);
        Refusal::field(ErrorCode::UnknownPartition, field, message)
    })
}

/// The configuration and the broker states for an election. `active` comes from [`is_active_in`].
fn rules<'a>(image: &MetadataImage, topic: &TopicImage, active: &'a dyn Fn(BrokerId) -> bool) -> Rules<'a> {
    Rules {
        active,
        unclean: topic.config.unclean_leader_election_enable,
        min_insync_replicas: image.enforced_min_insync(topic),
    }
}

/// Changes of one topic's partitions. They are computed from an image and applied to it later.
struct TopicChanges {
    topic: TopicName,
    /// The changed partitions, with their indexes.
    partitions: Vec<(usize, PartitionImage)>,
}

/// Applies `rule` to every partition of every topic and collects the changes.
fn find_changes(
    image: &MetadataImage,
    rule: impl Fn(&PartitionImage, &TopicImage) -> Option<PartitionImage>,
) -> Vec<TopicChanges> {
    let changes = image.topics().map(|topic| find_changes_of(topic, |partition| rule(partition, topic)));
    changes.filter(|changes| !changes.partitions.is_empty()).collect()
}

/// Applies `rule` to every partition of one topic and collects the changes.
fn find_changes_of(
    topic: &TopicImage,
    rule: impl Fn(&PartitionImage) -> Option<PartitionImage>,
) -> TopicChanges {
    let partitions = topic.partitions.iter().enumerate();
    let changed = partitions.filter_map(|(index, before)| Some((index, rule(before)?)));
    TopicChanges { partitions: changed.collect(), topic: topic.name.clone() }
}

/// Applies the changes to the image from which they were computed. Each topic is copied at most once, and
/// only if it is shared.
fn put_changes(image: &mut MetadataImage, changes: Vec<TopicChanges>) {
    if changes.iter().all(|changes| changes.partitions.is_empty()) {
        return;
    }
    shard_loss::note_unclean_elections(image, &changes);
    for TopicChanges { topic, partitions } in changes.into_iter().filter(|one| !one.partitions.is_empty()) {
        let Some(topic) = image.topics.get_mut(&topic) else { continue };
        let topic = Arc::make_mut(topic);
        for (index, partition) in partitions {
            if let Some(place) = topic.partitions.get_mut(index) {
                image.counts.replace(place, &partition);
                *place = Arc::new(partition);
            }
        }
    }
}

fn already_applied(index: MetadataVersion, version: MetadataVersion) -> Refusal {
    Refusal::new(ErrorCode::Internal, format!("the command of version {index} came after version {version}"))
}
