//! When the groups of a topic wait for their offsets from the object store (design/tiering.md).

use super::image::{MetadataImage, TopicImage};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{ErrorCode, MetadataVersion, PartitionId, Refusal, TopicPartition};

/// The reason why groups wait for their saved offsets in a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetsWait {
    /// The topic is being restored. Nobody starts to read or commits, and saved offsets replace all others.
    Restore,
    /// The groups' shard has lost records. Offsets that it still has are valid, and saved ones fill the gaps.
    LostShard,
}

impl OffsetsWait {
    /// The retriable error for a consumer.
    pub fn refusal(self) -> Refusal {
        let message = "the group's offsets are being restored from the object store; retry, and see \
            `thalweg cluster health` if this lasts";
        Refusal::field(ErrorCode::UnstableOffsets, "topics", message)
    }
}

impl TopicImage {
    /// Whether a restore from tiered storage or from a backup is still to commit the offsets of its groups.
    pub fn awaits_restored_offsets(&self) -> bool {
        self.awaits_offsets || self.is_restoring()
    }

    /// Whether the offsets that a shard has lost at this version are still to be recovered.
    pub fn lacks_offsets_lost_at(&self, lost_at: MetadataVersion) -> bool {
        self.config.remote_storage_enable && self.offsets_recovered < lost_at
    }
}

impl MetadataImage {
    /// The last version at which any shard of `__consumer_offsets` may have lost records; 0 if none has.
    pub fn last_loss_of_offsets(&self) -> MetadataVersion {
        let leases = self.leases().filter(|(shard, _)| shard.topic.as_str() == OFFSETS_TOPIC);
        leases.map(|(_, lease)| lease.lost_at).max().unwrap_or_default()
    }

    /// The shards of `__consumer_offsets` that may have lost records since the image `before`. Offsets that
    /// were read from them in between must not be saved: the coordinator may have answered from the emptied
    /// log, or from its memory with offsets whose output is lost too.
    pub fn unreliable_offset_shards(&self, before: &MetadataImage) -> Vec<PartitionId> {
        let Some(old) = before.topic(OFFSETS_TOPIC) else { return Vec::new() };
        let mut unreliable = Vec::new();
        for (index, old_state) in old.partitions() {
            let state = self.topic_by_id(old.id).and_then(|topic| topic.partition(index));
            let has_same_leader =
                state.is_some_and(|state| state.is_online() && state.leader_epoch == old_state.leader_epoch);
            // A leader drops damaged records without a new epoch.
            let shard = TopicPartition::new(old.name.clone(), index);
            let has_new_loss = self.lease(&shard).is_some_and(|lease| lease.lost_at > before.version());
            if !has_same_leader || has_new_loss {
                unreliable.push(index);
            }
        }
        unreliable
    }

    /// Whether the groups of a shard wait for their offsets in a topic.
    pub fn offsets_wait(&self, topic: &TopicImage, shard: PartitionId) -> Option<OffsetsWait> {
        if topic.awaits_restored_offsets() {
            return Some(OffsetsWait::Restore);
        }
        let shard = TopicPartition::new(self.topic(OFFSETS_TOPIC)?.name.clone(), shard);
        topic.lacks_offsets_lost_at(self.lease(&shard)?.lost_at).then_some(OffsetsWait::LostShard)
    }
}
