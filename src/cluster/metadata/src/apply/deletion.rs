//! Commands that delete a topic with a grace period, and undelete or purge it.

use super::partitions::check_room;
use super::tier::mark_outdated;
use super::topics::{self, check_topic_count};
use super::{current_broker, is_active_in, put_changes, rules};
use crate::command::{Response, TopicRef};
use crate::deleted::{DeletedTopic, Deletion, GracePeriod};
use crate::election;
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use std::sync::Arc;
use thalweg_types::{
    BrokerId, ErrorCode, LeaderEpoch, MetadataVersion, PartitionEpoch, PartitionId, Refusal, TopicId,
    TopicName,
};

pub(super) fn change(image: &mut MetadataImage, command: &Deletion) -> Result<Response, Refusal> {
    match command {
        Deletion::Begin { name, grace } => begin(image, name, *grace),
        Deletion::LoseCopies { broker, compared, topics } => {
            current_broker(image, *broker)?;
            for (id, partitions) in topics {
                lose_copies(image, broker.id, *compared, *id, partitions);
            }
            Ok(Response::Done)
        }
        Deletion::Undo { id, accept_loss } => undo(image, *id, *accept_loss),
        Deletion::Purge(ids) => {
            ids.iter().for_each(|id| purge(image, *id));
            Ok(Response::Done)
        }
    }
}

fn begin(image: &mut MetadataImage, name: &TopicName, grace: GracePeriod) -> Result<Response, Refusal> {
    let topic = topics::remove(image, &TopicRef::Name(name.clone()))?;
    let id = topic.id;
    image.deleted.insert(DeletedTopic { topic, version: image.version, grace });
    while let Some(oldest) = image.deleted.excess() {
        purge(image, oldest);
    }
    Ok(Response::Topic { name: name.clone(), id })
}

fn purge(image: &mut MetadataImage, id: TopicId) {
    if let Some(deleted) = image.deleted.remove(id) {
        topics::purge_objects(image, &deleted.topic);
    }
}

/// Stops counting on a restarted broker's copies of the topics whose ends it may have lost. The last copy of
/// a partition still counts, as in a topic that exists.
pub(super) fn distrust_copies(
    image: &mut MetadataImage,
    broker: BrokerId,
    is_uncertain: impl Fn(&TopicImage) -> bool,
) {
    let uncertain = image.deleted_topics().map(|deleted| &deleted.topic).filter(|topic| is_uncertain(topic));
    for topic in Vec::from_iter(uncertain.cloned()) {
        let redundant = topic.partitions().filter(|(_, one)| one.complete_copies(image).len() > 1);
        let partitions = Vec::from_iter(redundant.map(|(index, _)| index));
        let version = image.version;
        lose_copies(image, broker, version, topic.id, &partitions);
    }
}

fn lose_copies(
    image: &mut MetadataImage,
    broker: BrokerId,
    compared: MetadataVersion,
    id: TopicId,
    partitions: &[PartitionId],
) {
    let Some(deleted) = image.deleted_topic(id).filter(|deleted| deleted.version <= compared) else { return };
    let mut deleted = DeletedTopic::clone(deleted);
    let topic = Arc::make_mut(&mut deleted.topic);
    for index in partitions.iter().filter_map(|index| usize::try_from(index.get()).ok()) {
        if let Some(partition) = topic.partitions.get_mut(index)
            && partition.is_eligible(broker)
        {
            let partition = Arc::make_mut(partition);
            partition.isr.retain(|id| *id != broker);
            partition.elr.retain(|id| *id != broker);
            partition.lost = partition.isr.is_empty() && partition.elr.is_empty();
        }
    }
    image.deleted.insert(deleted);
}

fn undo(image: &mut MetadataImage, id: TopicId, accept_loss: bool) -> Result<Response, Refusal> {
    let deleted = image.deleted_topic(id).map(Arc::clone).ok_or_else(|| {
        let message = format!("there is no deleted topic of id {id}; it may have been purged");
        Refusal::field(ErrorCode::UnknownTopic, "topic_id", message)
    })?;
    check_undo(image, &deleted, accept_loss)?;
    let mut topic = TopicImage::clone(&deleted.topic);
    for (index, partition) in topic.partitions.iter_mut().enumerate() {
        let replicas = replicas_after_undo(image, partition, index)?;
        *partition = Arc::new(undeleted_partition(image, &deleted, partition, replicas));
    }

    super::mirror::release_if_orphaned(image, &mut topic);
    let name = topic.name.clone();
    let outdated = mark_outdated(&topic, |_| is_outdated(image, &deleted));
    image.deleted.remove(id);
    image.counts.add(&topic.partitions);
    image.topic_names.insert(id, name.clone());
    image.topics.insert(name.clone(), Arc::new(topic));
    put_changes(image, vec![outdated]);
    Ok(Response::Topic { name, id })
}

/// Whether metadata was lost since the deletion. The topic may have been in use again in the lost history.
fn is_outdated(image: &MetadataImage, deleted: &DeletedTopic) -> bool {
    image.recovered > deleted.version
}

fn check_undo(image: &MetadataImage, deleted: &DeletedTopic, accept_loss: bool) -> Result<(), Refusal> {
    let TopicImage { name, partitions, .. } = &*deleted.topic;
    if image.topics.contains_key(name) {
        let message = format!("a new topic has the name \"{name}\"; delete it first");
        return Err(Refusal::field(ErrorCode::TopicAlreadyExists, "name", message));
    }
    let lost = deleted.lost_partitions(image);
    if !lost.is_empty() && !accept_loss {
        let message = format!(
            "no broker has a complete copy of {} of the {} partitions of topic \"{name}\", because disks \
             have filled up or were lost",
            lost.len(),
            partitions.len()
        );
        return Err(Refusal::field(ErrorCode::PolicyViolation, "accept_loss", message));
    }
    check_topic_count(image)?;
    check_room(image, partitions.len(), "name")
}

/// The replicas without a reassignment that was in progress. Brokers that were unregistered since are
/// replaced, as far as there are others.
fn replicas_after_undo(
    image: &MetadataImage,
    partition: &PartitionImage,
    index: usize,
) -> Result<Vec<BrokerId>, Refusal> {
    let mut replicas = Vec::from_iter(partition.settled_replicas().filter(|id| image.broker(*id).is_some()));
    let missing = partition.settled_replicas().count() - replicas.len();
    if missing > 0 {
        let spare = image.brokers().filter(|one| one.takes_replicas() && !replicas.contains(&one.id));
        let mut spare = Vec::from_iter(spare.map(|broker| broker.id));
        let first = index.checked_rem(spare.len()).unwrap_or(0);
        spare.rotate_left(first);
        replicas.extend(spare.into_iter().take(missing));
    }
    if replicas.is_empty() {
        let message = "no broker can take the topic's replicas; start one first";
        return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    }
    Ok(replicas)
}

/// One complete copy leads in a new epoch, and the others join the ISR by following it. Without a known
/// complete copy, the ISR stays empty, so that the replicas are compared as after a loss of metadata.
fn undeleted_partition(
    image: &MetadataImage,
    deleted: &DeletedTopic,
    before: &PartitionImage,
    replicas: Vec<BrokerId>,
) -> PartitionImage {
    let copies = if is_outdated(image, deleted) { Vec::new() } else { before.complete_copies(image) };
    let mut copies = copies.into_iter();
    let offline = PartitionImage {
        leader: BrokerId::NONE,
        leader_epoch: LeaderEpoch(before.leader_epoch.get().saturating_add(1)),
        partition_epoch: PartitionEpoch(before.partition_epoch.get().saturating_add(1)),
        replicas,
        isr: Vec::from_iter(copies.next()),
        elr: copies.collect(),
        adding: Vec::new(),
        removing: Vec::new(),
        lost: false,
        tier: before.tier.clone(),
    };
    let active = is_active_in(image);
    election::elect_if_offline(&offline, rules(image, &deleted.topic, &active)).unwrap_or(offline)
}
