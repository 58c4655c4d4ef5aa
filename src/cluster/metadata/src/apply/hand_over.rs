//! The command that replaces leaders that are alive but cannot serve their partitions.

use super::{TopicChanges, current_broker, existing_partition, is_active_in, put_changes, rules};
use crate::command::{BrokerRef, HandOver, HandOverPartitions, PartitionState, Response};
use crate::election::{self, Rules};
use crate::image::MetadataImage;
use thalweg_types::limits::MAX_PARTITION_CHANGES;
use thalweg_types::{ErrorCode, Refusal};

pub(super) fn hand_over(
    image: &mut MetadataImage,
    command: &HandOverPartitions,
) -> Result<Response, Refusal> {
    current_broker(image, command.broker)?;
    if command.partitions.len() > MAX_PARTITION_CHANGES {
        let message = format!("at most {MAX_PARTITION_CHANGES} partitions can be handed over at once");
        return Err(Refusal::field(ErrorCode::InvalidRequest, "partitions", message));
    }
    let outcomes = command.partitions.iter().map(|one| hand_over_one(image, command.broker, one));
    Ok(Response::Partitions(outcomes.collect()))
}

/// Refused with `LEADER_NOT_AVAILABLE` if none of the successors may lead.
fn hand_over_one(
    image: &mut MetadataImage,
    broker: BrokerRef,
    command: &HandOver,
) -> Result<PartitionState, Refusal> {
    let topic = image.topic_by_id(command.topic_id).ok_or_else(|| {
        let message = format!("there is no topic of id {}; it may have been deleted", command.topic_id);
        Refusal::field(ErrorCode::UnknownTopic, "topic_id", message)
    })?;
    let before = existing_partition(topic, command.partition, "partition")?;
    let at = format!("{}-{}", topic.name, command.partition);
    if (before.leader, before.leader_epoch) != (broker.id, command.leader_epoch) {
        let message = format!(
            "{at} is led by broker {} in epoch {}, not by broker {} in epoch {}",
            before.leader, before.leader_epoch, broker.id, command.leader_epoch
        );
        return Err(Refusal::field(ErrorCode::FencedLeaderEpoch, "leader_epoch", message));
    }
    let active = is_active_in(image);
    // Never an unclean election, even if the topic allows it: the leader is alive and has the records.
    let rules = Rules { unclean: false, ..rules(image, topic, &active) };
    let after = election::after_hand_over(before, &command.successors, command.damaged, rules);
    drop(active);
    let Some(after) = after else {
        let message =
            format!("no other replica can lead {at} at the moment, so broker {} stays the leader", broker.id);
        return Err(Refusal::new(ErrorCode::LeaderNotAvailable, message));
    };
    let state = PartitionState {
        leader_epoch: after.leader_epoch,
        partition_epoch: after.partition_epoch,
        isr: after.isr.clone(),
    };
    // The partition exists, so its index is not negative.
    let index = usize::try_from(command.partition.get()).unwrap_or(usize::MAX);
    let change = TopicChanges { topic: topic.name.clone(), partitions: vec![(index, after)] };
    put_changes(image, vec![change]);
    Ok(state)
}
