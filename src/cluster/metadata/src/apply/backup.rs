//! Commands that note restore points, and restore topics from one.

use super::coordinators::reassign_shards;
use super::{TopicChanges, find_changes_of, put_changes, shard_loss, topics};
use crate::backup::{
    BackupChange, MAX_NAMED_TOPICS, MAX_RESTORE_WARNINGS, Restore, RestoreEnd, RestoreScope, RestoreSpec,
    RestoreStep, Restoring,
};
use crate::command::{CreateTopic, PlacementSpec, Response};
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::shards::shards_of;
use std::sync::Arc;
use thalweg_types::access::AccessChange;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionEpoch, Refusal, TopicName};

/// The internal topics that an empty cluster may have. Without other topics, their records mean nothing.
const OF_EMPTY_CLUSTER: [&str; 2] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC];
/// The most topics that a refusal names.
const MAX_LISTED: usize = 5;

pub(super) fn change(image: &mut MetadataImage, change: &BackupChange) -> Result<Response, Refusal> {
    match change {
        BackupChange::PointTaken(time) => image.backup.newest_complete = Some(*time),
        BackupChange::BeginRestore(spec) => begin(image, spec)?,
        BackupChange::Step(id, step) => {
            // A step can fail after its first change.
            let mut next = image.clone();
            take_step(&mut next, *id, step)?;
            *image = next;
        }
    }
    Ok(Response::Done)
}

fn begin(image: &mut MetadataImage, spec: &RestoreSpec) -> Result<(), Refusal> {
    if image.backup.restore.as_ref().is_some_and(|restore| restore.spec.id == spec.id) {
        return Ok(());
    }
    if image.running_restore().is_some() {
        return Err(Refusal::field(ErrorCode::PolicyViolation, "restore", "another restore is in progress"));
    }
    let named = match &spec.scope {
        RestoreScope::Cluster { except, .. } => {
            check_empty(image)?;
            except.len()
        }
        RestoreScope::Topics(chosen) => {
            if let Some(taken) = chosen.iter().find(|topic| image.topic(topic.name.as_str()).is_some()) {
                let message = format!("topic \"{}\" exists, and a restore overwrites nothing", taken.name);
                return Err(Refusal::field(ErrorCode::TopicAlreadyExists, "topics", message));
            }
            chosen.len()
        }
    };
    if named > MAX_NAMED_TOPICS {
        let message = format!("a restore can name at most {MAX_NAMED_TOPICS} topics");
        return Err(Refusal::field(ErrorCode::InvalidRequest, "topics", message));
    }
    image.backup.restore = Some(Arc::new(Restore { spec: spec.clone(), access_parts: 0, end: None }));
    Ok(())
}

fn check_empty(image: &MetadataImage) -> Result<(), Refusal> {
    let existing = image.topics().filter(|topic| !(topic.internal && is_of_empty_cluster(&topic.name)));
    let existing = existing.map(|topic| topic.name.to_string());
    let deleted =
        image.deleted_topics().map(|deleted| format!("{} (deleted, not purged)", deleted.topic.name));
    let mut names = Vec::from_iter(existing.chain(deleted).take(MAX_LISTED + 1));
    if names.is_empty() {
        return Ok(());
    }
    if let Some(more) = names.get_mut(MAX_LISTED) {
        *more = "and more".to_owned();
    }
    let message =
        format!("a whole restore needs an empty cluster, and this one has topics: {}", names.join(", "));
    Err(Refusal::field(ErrorCode::PolicyViolation, "cluster", message))
}

fn is_of_empty_cluster(name: &TopicName) -> bool {
    OF_EMPTY_CLUSTER.contains(&name.as_str())
}

/// Refuses a new topic whose name the restore in progress may need.
pub(super) fn check_name_is_free(image: &MetadataImage, name: &TopicName) -> Result<(), Refusal> {
    let is_reserved = image.running_restore().is_some_and(|restore| match &restore.spec.scope {
        RestoreScope::Cluster { .. } => !is_of_empty_cluster(name),
        RestoreScope::Topics(chosen) => chosen.iter().any(|topic| topic.name == *name),
    });
    if is_reserved {
        let message = format!("topic \"{name}\" cannot be created until the restore from a backup has ended");
        return Err(Refusal::field(ErrorCode::PolicyViolation, "name", message));
    }
    Ok(())
}

/// Refuses a change of a topic that is being restored.
pub(super) fn check_not_restoring(topic: &TopicImage) -> Result<(), Refusal> {
    if topic.is_restoring() {
        let message = format!(
            "topic \"{}\" is being restored from a backup; wait, or run: thalweg backup restore --cancel",
            topic.name
        );
        return Err(Refusal::field(ErrorCode::PolicyViolation, "name", message));
    }
    Ok(())
}

fn take_step(image: &mut MetadataImage, id: u64, step: &RestoreStep) -> Result<(), Refusal> {
    let not_running = || Refusal::field(ErrorCode::PolicyViolation, "restore", "this restore has ended");
    let known = image.backup.restore.as_deref().filter(|restore| restore.spec.id == id);
    let mut restore = known.ok_or_else(not_running)?.clone();
    match (&restore.end, step) {
        (Some(RestoreEnd::Finished(_)), RestoreStep::Finish { .. })
        | (Some(RestoreEnd::Cancelled), RestoreStep::Cancel) => {}
        (Some(_), _) => return Err(not_running()),
        (None, RestoreStep::AddTopic { topic, restoring }) => add_topic(image, topic, restoring)?,
        (None, RestoreStep::AddAccess { index, changes }) => {
            add_access(image, &mut restore, *index, changes)?
        }
        (None, RestoreStep::Finish { leader_epochs, warnings }) => {
            finish(image, *leader_epochs)?;
            if matches!(restore.spec.scope, RestoreScope::Cluster { .. }) {
                image.backup.restored_from = Some(restore.spec.source_cluster.clone());
                image.backup.restored_at = Some(image.version);
            }
            let warnings = warnings.iter().take(MAX_RESTORE_WARNINGS).cloned().collect();
            restore.end = Some(RestoreEnd::Finished(warnings));
        }
        (None, RestoreStep::Cancel) => {
            for topic in Vec::from_iter(image.restoring_topics().cloned()) {
                topics::take_out(image, &topic);
                topics::purge_objects(image, &topic);
            }
            restore.end = Some(RestoreEnd::Cancelled);
        }
    }
    image.backup.restore = Some(Arc::new(restore));
    Ok(())
}

fn add_topic(image: &mut MetadataImage, command: &CreateTopic, restoring: &Restoring) -> Result<(), Refusal> {
    let leader_epochs = &restoring.first_epochs;
    let count = leader_epochs.len();
    let has_count = matches!(command.placement, PlacementSpec::Counts { partitions, .. } if usize::try_from(partitions) == Ok(count));
    if !has_count
        || restoring.first_offsets.len() != count
        || restoring.first_offsets.iter().any(|first| *first < Offset::ZERO)
        || leader_epochs.iter().any(|epoch| epoch.get() < 0)
    {
        let message = "a restored topic needs a first offset and a leader epoch for each partition";
        return Err(Refusal::field(ErrorCode::InvalidRequest, "partitions", message));
    }
    match image.topic(command.name.as_str()).cloned() {
        Some(existing) if existing.is_restoring() => return Ok(()),
        // Every cluster creates it at its start. Only a restore into an empty cluster adds it.
        Some(existing) if existing.name.as_str() == OFFSETS_TOPIC => topics::take_out(image, &existing),
        _ => {}
    }
    // The objects of an earlier topic with this id are not purged, because the new one uploads there too.
    Arc::make_mut(&mut image.to_purge).remove(&command.id);
    topics::insert(image, command, Some(Arc::new(restoring.clone())))?;
    let Some(topic) = image.topic_by_id(command.id) else { return Ok(()) };
    let with_epoch = |(before, epoch): (&Arc<PartitionImage>, &LeaderEpoch)| PartitionImage {
        leader_epoch: *epoch,
        ..before.as_ref().clone()
    };
    let partitions = topic.partitions.iter().zip(leader_epochs).map(with_epoch).enumerate().collect();
    put_changes(image, vec![TopicChanges { topic: command.name.clone(), partitions }]);
    Ok(())
}

fn add_access(
    image: &mut MetadataImage,
    restore: &mut Restore,
    index: u32,
    changes: &[AccessChange],
) -> Result<(), Refusal> {
    if index < restore.access_parts {
        return Ok(());
    }
    if index > restore.access_parts {
        let message = "this part of the access data is not the next one";
        return Err(Refusal::field(ErrorCode::InvalidRequest, "index", message));
    }
    if index == 0 {
        image.access.clear(image.version);
    }
    image.access.change(image.version, changes)?;
    restore.access_parts += 1;
    Ok(())
}

fn finish(image: &mut MetadataImage, leader_epochs: i64) -> Result<(), Refusal> {
    if image.restoring_epochs() != leader_epochs {
        let message = "a restored partition has a new leader, which may lack records; retry";
        return Err(Refusal::new(ErrorCode::FencedLeaderEpoch, message));
    }
    let restored = Vec::from_iter(image.restoring_topics().cloned());
    // The new epoch lets the logs take the writes of clients.
    let with_next_epoch = |partition: &PartitionImage| {
        Some(PartitionImage {
            leader_epoch: LeaderEpoch(partition.leader_epoch.get().saturating_add(1)),
            partition_epoch: PartitionEpoch(partition.partition_epoch.get().saturating_add(1)),
            ..partition.clone()
        })
    };
    put_changes(image, restored.iter().map(|topic| find_changes_of(topic, with_next_epoch)).collect());
    for topic in &restored {
        if let Some(topic) = image.topics.get_mut(&topic.name) {
            Arc::make_mut(topic).restoring = None;
        }
    }
    reassign_shards(image, None);
    // Producers may know the ids of schemas that were registered after the point.
    if restored.iter().any(|topic| topic.name.as_str() == SCHEMAS_TOPIC) {
        for shard in Vec::from_iter(shards_of(image, SCHEMAS_TOPIC)) {
            shard_loss::note(image, &shard);
        }
    }
    Ok(())
}
