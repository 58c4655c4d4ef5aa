//! Commands about the records of partitions in the object store.

use super::topics::{self, config_refusal};
use super::{
    TopicChanges, awaited_offsets, current_broker, existing_partition, find_changes_of, put_changes,
};
use crate::command::{CreateTopic, PlacementSpec, Response};
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::tier::{PartitionLeader, TierChange};
use std::sync::Arc;
use thalweg_types::config::ConfigError;
use thalweg_types::tier::TierState;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionEpoch, Refusal};

pub(super) fn change(image: &mut MetadataImage, change: &TierChange) -> Result<Response, Refusal> {
    match change {
        TierChange::RaiseStart { by, start } => update(image, by, |before| Ok(before.starting_at(*start))),
        TierChange::Commit { by, replaces, state } => update(image, by, |before| {
            check(state)?;
            if before.manifest == state.manifest {
                return Ok(before);
            }
            if before.manifest != *replaces {
                let message = "another manifest was committed meanwhile";
                return Err(Refusal::field(ErrorCode::InvalidRequest, "replaces", message));
            }
            Ok(state.starting_at(before.start))
        }),
        TierChange::Restore { topic, partitions } => restore(image, topic, partitions),
        TierChange::OffsetsRestored(id) => Ok(awaited_offsets::end_restore(image, *id)),
        TierChange::OffsetsRecovered { topics, lost_at } => {
            Ok(awaited_offsets::end_recovery(image, topics, *lost_at))
        }
        TierChange::RecordsDropped(shard) => {
            super::shard_loss::note(image, shard);
            Ok(Response::Done)
        }
        TierChange::Purged(id) => {
            Arc::make_mut(&mut image.to_purge).remove(id);
            Ok(Response::Done)
        }
    }
}

fn check(state: &TierState) -> Result<(), Refusal> {
    if (Offset::ZERO..=state.end).contains(&state.start) && state.manifest.is_some() && !state.is_outdated {
        return Ok(());
    }
    Err(Refusal::field(
        ErrorCode::InvalidRequest,
        "state",
        format!("{state:?} is not the state of a manifest"),
    ))
}

/// Changes the state of a partition, if its present leader asks for that. The partition epoch stays, so that a change
/// of the ISR at the same time still succeeds.
fn update(
    image: &mut MetadataImage,
    by: &PartitionLeader,
    change: impl FnOnce(TierState) -> Result<TierState, Refusal>,
) -> Result<Response, Refusal> {
    current_broker(image, by.broker)?;
    let topic = image.topic_by_id(by.topic_id).ok_or_else(|| {
        let message = format!("there is no topic of id {}; it may have been deleted", by.topic_id);
        Refusal::field(ErrorCode::UnknownTopic, "topic_id", message)
    })?;
    let before = existing_partition(topic, by.partition, "partition")?;
    if (before.leader, before.leader_epoch) != (by.broker.id, by.leader_epoch) {
        let message =
            format!("broker {} does not lead the partition in epoch {}", by.broker.id, by.leader_epoch);
        return Err(Refusal::field(ErrorCode::FencedLeaderEpoch, "leader_epoch", message));
    }
    let state = change(before.tier.as_deref().copied().unwrap_or(TierState::EMPTY))?;
    if state.has_records() && topic.config.cleanup_policy.compact {
        return Err(config_refusal(&ConfigError::CompactedInStore, "configs"));
    }
    let mut after = PartitionImage { tier: Some(Box::new(state)), ..before.as_ref().clone() };
    // Uploads of a lost history can have epochs that no disk remembers. New records must have a later one.
    if before.tier.as_ref().is_some_and(|tier| tier.is_outdated) && state.last_epoch >= after.leader_epoch {
        after.leader_epoch = LeaderEpoch(state.last_epoch.get().saturating_add(1));
        after.partition_epoch = PartitionEpoch(after.partition_epoch.get().saturating_add(1));
    }
    // The partition exists, so its index is not negative.
    let index = usize::try_from(by.partition.get()).unwrap_or(usize::MAX);
    let changes = TopicChanges { topic: topic.name.clone(), partitions: vec![(index, after)] };
    put_changes(image, vec![changes]);
    Ok(Response::Done)
}

fn restore(
    image: &mut MetadataImage,
    topic: &CreateTopic,
    states: &[TierState],
) -> Result<Response, Refusal> {
    states.iter().try_for_each(check)?;
    let is_enabled = topic.overrides.get("remote.storage.enable").is_some_and(|value| value == "true");
    let count = i32::try_from(states.len()).ok();
    if !is_enabled
        || !matches!(topic.placement, PlacementSpec::Counts { partitions, .. } if Some(partitions) == count)
    {
        let message = "a restored topic needs remote.storage.enable, and one state for each partition";
        return Err(Refusal::field(ErrorCode::InvalidRequest, "partitions", message));
    }
    let created = topics::create(image, topic)?;
    awaited_offsets::begin_restore(image, topic.id);
    let Some(new) = image.topic_by_id(topic.id) else { return Ok(created) };
    let with_state = |(before, state): (&Arc<PartitionImage>, &TierState)| PartitionImage {
        // New records must have a later epoch than the restored ones.
        leader_epoch: LeaderEpoch(state.last_epoch.get().saturating_add(1).max(0)),
        tier: Some(Box::new(*state)),
        ..before.as_ref().clone()
    };
    let partitions = new.partitions.iter().zip(states).map(with_state).enumerate().collect();
    put_changes(image, vec![TopicChanges { topic: topic.name.clone(), partitions }]);
    Ok(created)
}

/// The changes after a loss of metadata: each partition that may have uploaded records is marked as outdated.
pub(super) fn mark_outdated(topic: &TopicImage, is_meant: impl Fn(&PartitionImage) -> bool) -> TopicChanges {
    find_changes_of(topic, |partition| {
        let state =
            partition.tier.as_deref().or(topic.config.remote_storage_enable.then_some(&TierState::EMPTY))?;
        let tier = Some(Box::new(TierState { is_outdated: true, ..*state }));
        is_meant(partition).then(|| PartitionImage { tier, ..partition.clone() })
    })
}
