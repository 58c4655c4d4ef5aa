//! When the groups of a topic wait for their offsets from the object store (ADR 55).

use super::command::Refusal;
use super::image::{MetadataImage, TopicImage};
use crate::group::OFFSETS_TOPIC;
use crate::{ErrorCode, MetadataVersion, PartitionId, TopicPartition};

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

    /// Whether the groups of a shard wait for their offsets in a topic.
    pub fn offsets_wait(&self, topic: &TopicImage, shard: PartitionId) -> Option<OffsetsWait> {
        if topic.awaits_offsets {
            return Some(OffsetsWait::Restore);
        }
        let shard = TopicPartition::new(self.topic(OFFSETS_TOPIC)?.name.clone(), shard);
        topic.lacks_offsets_lost_at(self.lease(&shard)?.lost_at).then_some(OffsetsWait::LostShard)
    }
}
