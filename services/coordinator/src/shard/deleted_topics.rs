//! Keeps the offsets of deleted topics for as long as the topics can be undeleted.
//!
//! Offsets are stored by the topic's name, so those of a new topic replace those of a deleted one. A replaced
//! offset is stored by the topic's id, and moves back when that topic exists again.

use super::Shard;
use super::call::{Now, Output};
use super::topics::ImageTopics;
use thalweg_group_rules::classic::Sender;
use thalweg_group_rules::{Change, CommittedOffset, Group};
use thalweg_metadata::MetadataImage;
use thalweg_types::TopicName;
use thalweg_types::group::GroupId;

/// The state of deleted topics is kept while a shard uses less than this share of a limit, in percent.
const MAX_USE_PERCENT: usize = 90;

/// Whether a shard that uses `used` of `limit` can afford the state of deleted topics.
pub(super) fn can_keep_deleted(used: usize, limit: usize) -> bool {
    used.saturating_mul(100) < limit.saturating_mul(MAX_USE_PERCENT)
}

impl Shard {
    /// Whether a topic may be missing only because the controllers have lost it. Brokers then have set its data aside.
    pub(super) fn may_be_set_aside(&self, name: &TopicName, topics: &dyn ImageTopics) -> bool {
        topics.image().was_recovered() && topics.topic(name).is_none() && !self.deleted_topics.contains(name)
    }

    /// Whether the offset must be kept, because its topic can be undeleted.
    pub(super) fn keeps_for_undelete(&self, offset: &CommittedOffset, image: &MetadataImage) -> bool {
        offset.topic.is_some_and(|id| image.deleted_topic(id).is_some())
            && can_keep_deleted(self.offsets, self.config.max_offsets)
    }

    /// Adds the changes that save those offsets of deleted topics that `changes` replace. They come first, so
    /// that each prefix of the log has the offsets.
    pub(super) fn save_replaced_offsets(
        &self,
        id: &GroupId,
        changes: &mut Vec<Change>,
        image: &MetadataImage,
    ) {
        if !image.has_deleted_topics() {
            return;
        }
        let group = self.group(id);
        let save = |change: &Change| {
            let Change::Offset(name, partition, _) = change else { return None };
            let before = group.offsets.get(&(name.clone(), *partition))?;
            let topic = before.topic?;
            let is_replaced = self.keeps_for_undelete(before, image) && image.topic(name.as_str()).is_some();
            is_replaced.then(|| Change::Replaced(topic, *partition, Some(before.clone())))
        };
        let room = self.config.max_offsets.saturating_sub(self.offsets);
        let saved = Vec::from_iter(changes.iter().filter_map(save).take(room));
        changes.splice(..0, saved);
    }

    /// Moves the replaced offsets of undeleted topics back, and removes those that are no longer kept. Offsets also
    /// follow a set-aside topic that has returned under another name.
    pub(super) fn settle_replaced_offsets(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let may_be_renamed = topics.image().was_recovered();
        let affected =
            self.groups.iter().filter(|(_, entry)| may_be_renamed || !entry.group.replaced.is_empty());
        for id in Vec::from_iter(affected.map(|(id, _)| id.clone())) {
            let mut changes = self.settle_group(self.group(&id), topics.image());
            changes.extend(follow_renamed_topics(self.group(&id), topics.image()));
            if changes.iter().any(|change| matches!(change, Change::Offset(..))) {
                self.remove_classic_members(&id, topics, now, out);
            }
            self.apply(&id, changes, topics, now, out);
        }
    }

    /// Makes the members with Kafka's classic protocol join again and fetch their offsets. They know topics
    /// only by name, so they would use and commit their position in the other topic.
    pub(super) fn remove_classic_members(
        &mut self,
        id: &GroupId,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let mixed = self.group(id).members.iter().filter(|(_, member)| member.is_classic());
        let mixed = Vec::from_iter(mixed.map(|(member, _)| member.clone()));
        if !mixed.is_empty() {
            self.remove_members(id, &mixed, topics, now, out);
        }
        let Some(generation) = self.group(id).classic.clone() else { return };
        self.with_classic(id, topics, now, out, |classic, limits, effects| {
            for member in generation.members.keys() {
                let sender =
                    Sender { member: member.as_str(), instance: None, generation: generation.number };
                // It fails only if the member has left already.
                let _ = classic.leave(sender, limits, now.mono, effects);
            }
        });
    }

    fn settle_group(&self, group: &Group, image: &MetadataImage) -> Vec<Change> {
        let mut changes = Vec::new();
        for (&(id, partition), offset) in &group.replaced {
            if self.keeps_for_undelete(offset, image) {
                continue;
            }
            if let Some(topic) = image.topic_by_id(id) {
                let current = group.offsets.get(&(topic.name.clone(), partition));
                if current.is_none_or(|current| current.topic != Some(id)) {
                    changes.push(Change::Offset(topic.name.clone(), partition, Some(offset.clone())));
                }
            }
            changes.push(Change::Replaced(id, partition, None));
        }
        changes
    }
}

fn follow_renamed_topics(group: &Group, image: &MetadataImage) -> Vec<Change> {
    let mut changes = Vec::new();
    for ((name, partition), offset) in &group.offsets {
        if let Some(topic) = offset.topic.and_then(|id| image.topic_by_id(id))
            && topic.name != *name
        {
            changes.push(Change::Offset(topic.name.clone(), *partition, Some(offset.clone())));
            changes.push(Change::Offset(name.clone(), *partition, None));
        }
    }
    changes
}
