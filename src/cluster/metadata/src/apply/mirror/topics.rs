//! Commands that create and change the topics of a mirror.

use super::{active, existing, refusal, update_origin};
use crate::apply::{TopicChanges, partitions, put_changes, topics};
use crate::command::{AlterTopicConfig, CreatePartitions, CreateTopic};
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::mirror::{
    COPIED_SETTINGS, MAX_LISTED_ABORTS, MAX_SET_ASIDE, MAX_SOURCE_EPOCH, MAX_WARNINGS, PROMOTION_EPOCH_STEP,
    Phase, Promotion, TopicChange, TopicMirror, keep_former_counts,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::config::Overrides;
use thalweg_types::successor::REPLACED_BY;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionEpoch, PartitionId, Refusal, TopicId};

pub(super) fn add(
    image: &mut MetadataImage,
    name: &str,
    command: &CreateTopic,
    origin: &TopicMirror,
    epochs: &[LeaderEpoch],
) -> Result<(), Refusal> {
    if active(image, name)?.promoted.contains(&command.name) {
        return Err(refusal(format!("topic \"{}\" was promoted", command.name)));
    }
    if image.topic_by_id(command.id).is_some() {
        return Ok(());
    }
    topics::create(image, command)?;
    let Some(topic) = image.topics.get_mut(&command.name).map(Arc::make_mut) else { return Ok(()) };
    let count = topic.partitions.len();
    if epochs.len() != count || origin.first_offsets.len() != count {
        return Err(invalid("a mirror topic needs a first offset and a leader epoch for each partition"));
    }
    check_offsets(&origin.first_offsets)?;
    for (partition, epoch) in topic.partitions.iter_mut().zip(epochs) {
        check_epoch(*epoch)?;
        Arc::make_mut(partition).leader_epoch = *epoch;
    }
    topic.mirror = Some(Arc::new(origin.clone()));
    Ok(())
}

pub(super) fn change(
    image: &mut MetadataImage,
    name: &str,
    id: TopicId,
    change: &TopicChange,
) -> Result<(), Refusal> {
    // A topic that was deleted meanwhile must not hold up the others.
    let Some(topic) = image.topic_by_id(id).cloned() else { return Ok(()) };
    let origin = topic.mirror.as_ref().filter(|origin| origin.mirror == name);
    match (change, origin.map(|origin| &origin.phase)) {
        (TopicChange::Adopt(origin), _) => adopt(image, name, &topic, origin)?,
        (TopicChange::SetAside, phase) => {
            if !(phase.is_some_and(Phase::is_read_only) || topic.config.replaced_by.is_some()) {
                return Err(refusal(format!("mirror {name} does not copy topic \"{}\"", topic.name)));
            }
            set_aside(image, &topic);
        }
        (_, None | Some(Phase::Released)) => {
            return Err(refusal(format!("topic \"{}\" does not belong to mirror {name}", topic.name)));
        }
        (TopicChange::Warn(text), _) => update_origin(image, &topic, |origin| warn(origin, text)),
        (TopicChange::Extend { first_offsets, seed }, Some(Phase::Copying)) => {
            extend(image, &topic, first_offsets, *seed)?
        }
        (TopicChange::Configure(settings), Some(Phase::Copying)) => configure(image, &topic, settings)?,
        (TopicChange::SetCanFence, Some(Phase::Copying)) => {
            update_origin(image, &topic, |origin| origin.can_fence = true)
        }
        (TopicChange::RaiseEpochs(epochs), Some(Phase::Copying)) => {
            epochs.iter().try_for_each(|(_, epoch)| check_epoch(*epoch))?;
            let wanted = BTreeMap::from_iter(epochs.iter().copied());
            let raised = |index, own: LeaderEpoch| own.max(wanted.get(&index).copied().unwrap_or(own));
            put_changes(image, vec![with_epochs(&topic, raised)]);
        }
        (TopicChange::CaughtUp(time), Some(Phase::Copying)) => {
            update_origin(image, &topic, |origin| origin.caught_up_at = origin.caught_up_at.max(*time))
        }
        (TopicChange::Fail { partition, leader_epoch, reason }, Some(Phase::Copying))
            if topic.partition(*partition).is_some_and(|state| state.leader_epoch == *leader_epoch) =>
        {
            set_phase(image, &topic, Phase::Failed(reason.clone()));
        }
        (TopicChange::Stop { is_forced }, Some(phase)) => stop(image, &topic, phase, *is_forced)?,
        (TopicChange::Resume, Some(Phase::Promoting { is_forced: false, .. })) => {
            set_phase(image, &topic, Phase::Copying);
            // A late Finish is then refused.
            put_changes(image, vec![with_epochs(&topic, |_, own| own.next())]);
        }
        (TopicChange::Finish { .. }, Some(Phase::Promoted(_))) => {}
        (TopicChange::Finish { leader_epochs, promotion }, Some(phase)) => {
            if !matches!(phase, Phase::Promoting { .. }) || topic.leader_epochs() != *leader_epochs {
                let message = format!("topic \"{}\" has changed during its promotion; retry", topic.name);
                return Err(Refusal::new(ErrorCode::FencedLeaderEpoch, message));
            }
            finish(image, name, &topic, promotion)?;
        }
        (TopicChange::SourceFenced, Some(Phase::Promoted(promotion))) => {
            let fenced = Promotion { is_source_fenced: true, ..promotion.clone() };
            set_phase(image, &topic, Phase::Promoted(fenced));
        }
        // The change was decided in an earlier phase.
        _ => {}
    }
    Ok(())
}

fn adopt(
    image: &mut MetadataImage,
    name: &str,
    topic: &TopicImage,
    origin: &TopicMirror,
) -> Result<(), Refusal> {
    let spec = Arc::clone(&active(image, name)?.spec);
    if topic.mirror.as_deref() == Some(origin) {
        return Ok(());
    }
    let successor = topic.config.replaced_by.as_ref();
    if !successor.is_some_and(|one| one.cluster == spec.source_cluster && one.topic == origin.source) {
        return Err(refusal(format!(
            "the source of mirror {name} has not replaced topic \"{}\"",
            topic.name
        )));
    }
    let points = origin.fork.as_ref().map_or(&[][..], |fork| &fork.points);
    let is_current = points.len() == topic.partitions.len()
        && topic.partitions.iter().zip(points).all(|(partition, point)| {
            partition.leader_epoch == point.last_epoch
                && partition.tier.as_ref().is_none_or(|tier| !tier.is_outdated && tier.end <= point.offset)
        });
    if !is_current {
        let message = format!("topic \"{}\" has changed since it was compared; retry", topic.name);
        return Err(Refusal::new(ErrorCode::FencedLeaderEpoch, message));
    }
    let remove = vec![REPLACED_BY.to_owned()];
    topics::reconfigure(
        image,
        &AlterTopicConfig { name: topic.name.clone(), set: Overrides::new(), remove },
    )?;
    let Some(topic) = image.topics.get_mut(&topic.name).map(Arc::make_mut) else { return Ok(()) };
    topic.mirror = Some(Arc::new(origin.clone()));
    let raised = with_epochs(topic, |_, own| own.next());
    put_changes(image, vec![raised]);
    Ok(())
}

fn set_aside(image: &mut MetadataImage, topic: &TopicImage) {
    topics::take_out(image, topic);
    let ids = &mut Arc::make_mut(&mut image.mirrors).set_aside;
    if ids.len() == MAX_SET_ASIDE {
        ids.pop_front();
    }
    ids.push_back(topic.id);
}

fn extend(
    image: &mut MetadataImage,
    topic: &TopicImage,
    first_offsets: &[Offset],
    seed: u64,
) -> Result<(), Refusal> {
    let present = topic.partitions.len();
    let Some(added) = first_offsets.get(present..).filter(|added| !added.is_empty()) else { return Ok(()) };
    check_offsets(added)?;
    let new_total = i32::try_from(first_offsets.len()).unwrap_or(i32::MAX);
    partitions::extend(
        image,
        &CreatePartitions { name: topic.name.clone(), new_total, assignments: None, seed },
    )?;
    update_origin(image, topic, |origin| {
        origin.first_offsets.resize(present, Offset::ZERO);
        origin.first_offsets.extend(added);
    });
    Ok(())
}

fn configure(image: &mut MetadataImage, topic: &TopicImage, settings: &Overrides) -> Result<(), Refusal> {
    let mut set = settings.clone();
    keep_former_counts(topic, &mut set);
    // A key that the feature level does not have cannot be removed.
    let is_surplus = |key: &&str| topic.overrides.contains_key(*key) && !set.contains_key(*key);
    let remove = COPIED_SETTINGS.into_iter().filter(is_surplus).map(str::to_owned).collect();
    topics::reconfigure(image, &AlterTopicConfig { name: topic.name.clone(), set, remove }).map(drop)
}

fn stop(
    image: &mut MetadataImage,
    topic: &TopicImage,
    phase: &Phase,
    is_forced: bool,
) -> Result<(), Refusal> {
    let epoch = match phase {
        Phase::Promoted(_) | Phase::Released => return Ok(()),
        Phase::Failed(reason) if !is_forced => {
            return Err(refusal(format!("the copy of topic \"{}\" has failed: {reason}", topic.name)));
        }
        Phase::Promoting { is_forced: true, .. } => return Ok(()),
        Phase::Promoting { epoch, .. } => *epoch,
        Phase::Copying | Phase::Failed(_) => {
            let highest = topic.partitions.iter().map(|partition| partition.leader_epoch.get()).max();
            LeaderEpoch(highest.unwrap_or(0).saturating_add(PROMOTION_EPOCH_STEP))
        }
    };
    put_changes(image, vec![with_epochs(topic, |_, own| own.max(epoch))]);
    update_origin(image, topic, |origin| {
        if let Phase::Failed(reason) = phase {
            warn(origin, &format!("its copy had failed before the promotion: {reason}"));
        }
        origin.phase = Phase::Promoting { epoch, is_forced };
    });
    Ok(())
}

fn finish(
    image: &mut MetadataImage,
    name: &str,
    topic: &TopicImage,
    promotion: &Promotion,
) -> Result<(), Refusal> {
    let mut promotion = promotion.clone();
    promotion.aborted.truncate(MAX_LISTED_ABORTS);
    // The new epoch lets the logs take the writes of clients.
    put_changes(image, vec![with_epochs(topic, |_, own| own.next())]);
    set_phase(image, topic, Phase::Promoted(promotion));
    Arc::make_mut(&mut existing(image, name)?.promoted).insert(topic.name.clone());
    Ok(())
}

fn warn(origin: &mut TopicMirror, text: &str) {
    if origin.warnings.iter().any(|known| known == text) {
        return;
    }
    // The first ones say since when the copy is incomplete.
    origin.warnings.truncate(MAX_WARNINGS - 1);
    origin.warnings.push(text.to_owned());
}

fn set_phase(image: &mut MetadataImage, topic: &TopicImage, phase: Phase) {
    update_origin(image, topic, |origin| origin.phase = phase);
}

/// The changes that give each partition the leader epoch that `epoch` returns for its index and present epoch.
pub(in crate::apply) fn with_epochs(
    topic: &TopicImage,
    epoch: impl Fn(PartitionId, LeaderEpoch) -> LeaderEpoch,
) -> TopicChanges {
    let changed = topic.partitions().enumerate().filter_map(|(place, (index, before))| {
        let leader_epoch = epoch(index, before.leader_epoch);
        let partition_epoch = PartitionEpoch(before.partition_epoch.get().saturating_add(1));
        let after = || PartitionImage { leader_epoch, partition_epoch, ..before.as_ref().clone() };
        (leader_epoch != before.leader_epoch).then(|| (place, after()))
    });
    TopicChanges { topic: topic.name.clone(), partitions: changed.collect() }
}

/// Refuses a user's change of a topic that only its source changes, or that was replaced.
pub(in crate::apply) fn check_not_read_only(topic: &TopicImage) -> Result<(), Refusal> {
    topic.read_only_reason().map_or(Ok(()), |reason| Err(refusal(reason)))
}

/// Refuses a user's change of the settings that a topic gets from its source. `after` has the new settings.
pub(in crate::apply) fn check_not_copied(topic: &TopicImage, after: &Overrides) -> Result<(), Refusal> {
    let changes = |key: &&str| topic.overrides.get(*key) != after.get(*key);
    if topic.internal && changes(&REPLACED_BY) {
        return Err(refusal(format!("topic \"{}\" is internal, and cannot be replaced", topic.name)));
    }
    let Some(origin) = topic.unpromoted_mirror() else { return Ok(()) };
    match COPIED_SETTINGS.into_iter().chain([REPLACED_BY]).find(changes) {
        Some(key) => Err(refusal(format!(
            "{key} of topic \"{}\" follows the source of mirror {}; change it there, or in the mirror's settings",
            topic.name, origin.mirror
        ))),
        None => Ok(()),
    }
}

/// Makes an undeleted topic an ordinary one, if its mirror no longer copies anything.
pub(in crate::apply) fn release_if_orphaned(image: &MetadataImage, topic: &mut TopicImage) {
    let Some(origin) = &mut topic.mirror else { return };
    let mirror = image.mirrors().get(&origin.mirror);
    if mirror.is_none_or(|mirror| mirror.is_promoted && origin.phase.is_read_only()) {
        Arc::make_mut(origin).phase = Phase::Released;
    }
}

fn check_epoch(epoch: LeaderEpoch) -> Result<(), Refusal> {
    if (LeaderEpoch(0)..=MAX_SOURCE_EPOCH).contains(&epoch) {
        return Ok(());
    }
    Err(invalid("the leader epoch of the source is out of range"))
}

fn check_offsets(offsets: &[Offset]) -> Result<(), Refusal> {
    if offsets.iter().all(|offset| *offset >= Offset::ZERO) {
        return Ok(());
    }
    Err(invalid("a first offset is negative"))
}

fn invalid(message: &str) -> Refusal {
    Refusal::field(ErrorCode::InvalidRequest, "partitions", message)
}
