//! Infers the leader epochs of stored offsets that have none.
//!
//! Brokers add the epoch to a commit. They cannot while neither the partition's leader nor a controller responds, and
//! while the topic is a mirror or is being restored.

use super::Shard;
use super::call::{Now, Output};
use super::topics::ImageTopics;
use thalweg_group_rules::{Change, CommittedOffset, Group, OffsetEpoch, latest_record_epoch};
use thalweg_types::group::GroupId;
use thalweg_types::{Offset, PartitionId, TopicName};

impl Shard {
    /// Gives offsets without an epoch that of their partition.
    pub(super) fn add_missing_epochs(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let ids: Vec<GroupId> = self.groups.keys().cloned().collect();
        for id in ids {
            let changes = self.with_epochs(self.group(&id), topics, now);
            self.apply(&id, changes, topics, now, out);
        }
    }

    fn with_epochs(&self, group: &Group, topics: &dyn ImageTopics, now: Now) -> Vec<Change> {
        // Only after this time is the image certain to be as new as the records before the offset.
        let is_settled = |offset: &CommittedOffset| {
            let age = u128::try_from(now.steady.millis_since(offset.at));
            age.is_ok_and(|age| age >= self.config.image_settles.as_millis())
        };
        let with_epoch = |(at, offset): (&(TopicName, PartitionId), &CommittedOffset)| {
            let is_missing = OffsetEpoch::decode(offset.leader_epoch) == OffsetEpoch::Unknown;
            // A new value would supersede the offset of an open transaction.
            if !is_missing || offset.offset < Offset::ZERO || !is_settled(offset) || group.pending.is_open(at)
            {
                return None;
            }
            let (name, partition) = at;
            let topic = topics.image().topic(name.as_str()).filter(|topic| offset.is_of(topic.id))?;
            let leader_epoch = OffsetEpoch::Inferred(latest_record_epoch(topic, *partition)?).encode();
            Some(Change::Offset(
                name.clone(),
                *partition,
                Some(CommittedOffset { leader_epoch, ..offset.clone() }),
            ))
        };
        group.offsets.iter().filter_map(with_epoch).collect()
    }
}
