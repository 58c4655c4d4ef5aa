//! Notes that the log of a shard may have lost records, so that brokers restore its saved state
//! (design/tiering.md).

use super::TopicChanges;
use crate::image::{MetadataImage, PartitionImage};
use crate::shards::{SAVED_TOPICS, ShardLease, shards_of};
use std::sync::Arc;
use thalweg_types::feature_level::SHARD_LOSS_LEVEL;
use thalweg_types::{PartitionId, TopicName, TopicPartition};

/// Notes a possible loss, if the partition is a shard with saved state. Also renews its lease, so that only a
/// coordinator that knows of the loss can write to the log.
pub(super) fn note(image: &mut MetadataImage, shard: &TopicPartition) {
    if image.feature_level < SHARD_LOSS_LEVEL || !SAVED_TOPICS.contains(&shard.topic.as_str()) {
        return;
    }
    let Some(before) = image.lease(shard) else { return };
    let mut lease = ShardLease { lost_at: image.version, ..*before };
    let mut next_producer_id = image.next_producer_id;
    if let Some(owner) = lease.coordinator {
        lease = lease.granted(owner, &mut next_producer_id);
    }
    Arc::make_mut(&mut image.leases).insert(shard.clone(), lease);
    image.next_producer_id = next_producer_id;
}

/// Notes a loss for a new internal topic if the metadata was recovered: it may have lost an earlier topic.
pub(super) fn note_new_topic(image: &mut MetadataImage, topic: &TopicName) {
    if image.was_recovered() {
        for shard in Vec::from_iter(shards_of(image, topic.as_str())) {
            note(image, &shard);
        }
    }
}

/// Notes the unclean elections among changes that are about to be applied.
pub(super) fn note_unclean_elections(image: &mut MetadataImage, changes: &[TopicChanges]) {
    for changes in changes.iter().filter(|changes| SAVED_TOPICS.contains(&changes.topic.as_str())) {
        for (index, after) in &changes.partitions {
            // Indexes are below `MAX_PARTITIONS_PER_TOPIC`, so they fit.
            let shard = TopicPartition::new(changes.topic.clone(), PartitionId(*index as i32));
            if image.partition(&shard).is_some_and(|before| is_unclean_election(before, after)) {
                note(image, &shard);
            }
        }
    }
}

fn is_unclean_election(before: &PartitionImage, after: &PartitionImage) -> bool {
    // Without an ISR, only the proposer knows what the new leader has.
    let is_recovery = before.isr.is_empty();
    // The new leader has joined the ISR in the same command.
    let ends_reassignment = before.is_online() && before.is_reassigning() && !after.is_reassigning();
    after.is_online() && !before.is_eligible(after.leader) && !is_recovery && !ends_reassignment
}
