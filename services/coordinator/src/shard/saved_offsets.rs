//! Takes saved offsets from a broker, and holds consumers back until then (design/tiering.md).

use super::call::{CallId, Now, Output, Rules};
use super::topics::{ImageTopics, TopicsOfShard};
use super::{Shard, wire};
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_group_rules::classic::ClassicGroup;
use thalweg_group_rules::records::GroupValue;
use thalweg_group_rules::{Change, Committer, Group, TopicLookup, UNCHOSEN_FILTER};
use thalweg_metadata::{OffsetsWait, TopicImage};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_types::group::GroupId;
use thalweg_types::{ErrorCode, PartitionId, Refusal, TopicName};

impl Shard {
    /// Commits those of the offsets for which the group waits, also if it has members. The others count as
    /// done, so a late or repeated call never moves a group back.
    pub(super) fn restore_offsets(
        &mut self,
        call: CallId,
        request: internal::RestoreOffsets,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let group = match self.check_restore(&request, topics) {
            Ok(group) => group,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        let has_only_filter = request.offsets.is_empty();
        let mut changes = Vec::new();
        let mut results = Vec::new();
        let mut new = BTreeSet::new();
        for offset in request.offsets {
            let partition = offset.partition;
            let mut result = v1::CommitResult { topic: offset.topic.clone(), partition, error: None };
            let topic = topics.image().topic(&offset.topic);
            let is_wanted = |topic: &Arc<TopicImage>| {
                let state = self.group(&group);
                self.waits(state, topic, partition, topics).is_some() && !has_read_on(state, topic, &offset)
            };
            if topic.is_some_and(is_wanted) {
                let by = Committer::Outside;
                match self.commit_one(&group, &by, offset, (Rules::Own, None), &mut new, topics, now) {
                    Ok((_, change)) => changes.push(change),
                    Err(refusal) => result.error = Some(wire::error(refusal)),
                }
            }
            results.push(result);
        }
        // Classic members would notice the restored topic only with their next refresh of the metadata.
        let subscribed = self.subscribed_topics(&group, topics);
        let restored_topic = |change: &Change| match change {
            Change::Offset(name, ..) if subscribed.contains(name) => topics.image().topic(name.as_str()),
            _ => None,
        };
        let restored = Vec::from_iter(changes.iter().filter_map(restored_topic));
        if restored.iter().any(|topic| topic.awaits_restored_offsets()) {
            self.remove_classic_members(&group, topics, now, out);
        }
        // A restore can replace a topic within one heartbeat, and librdkafka then keeps its position in the other one.
        let members = Vec::from_iter(self.group(&group).members.keys().cloned());
        if restored.iter().any(|topic| topic.is_restoring()) && !members.is_empty() {
            self.remove_members(&group, &members, topics, now, out);
        }
        if let Some(filter) = request.filter
            && (self.takes_saved_filter(&group, &filter, &changes, topics)
                || (has_only_filter && self.may_have_lost(&group, topics)))
        {
            self.restore_filter(&group, filter, topics, now, out);
        }
        self.apply(&group, changes, topics, now, out);
        self.respond(&group, call, Ok(Reply::CommitOffsets(v1::CommitOffsetsResponse { results })), out);
    }

    /// Whether this shard's readers wait for their saved state in a topic.
    pub(super) fn awaits_saved_state(&self, name: &TopicName, topics: &dyn ImageTopics) -> bool {
        TopicsOfShard { topics, shard: self.at }.awaits_saved_state(name)
    }

    /// Whether a group gets its saved filter with these offsets. If it reads other topics, its present filter applies
    /// to all of them, unless it has lost its filter with its offsets, or the filter for these offsets is unknown.
    fn takes_saved_filter(
        &self,
        id: &GroupId,
        saved: &str,
        changes: &[Change],
        topics: &dyn ImageTopics,
    ) -> bool {
        let Some(Change::Offset(name, ..)) = changes.first() else { return false };
        let group = self.group(id);
        if topics.image().topic(name.as_str()).is_some_and(|topic| !topic.awaits_restored_offsets()) {
            let has_never_had_one = group.filter.is_empty() && !group.has_changed_filter;
            let has_first_one = group.offsets.is_empty() && !group.has_changed_filter;
            return has_never_had_one || (saved.starts_with(UNCHOSEN_FILTER) && !has_first_one);
        }
        let is_in_use =
            |name: &TopicName| topics.topic(name).is_some() && !self.awaits_saved_state(name, topics);
        !group.offsets.keys().any(|(name, _)| is_in_use(name))
            && !self.subscribed_topics(id, topics).iter().any(is_in_use)
    }

    /// Whether a group has neither a filter nor offsets, and this shard waits for the state that it has lost.
    fn may_have_lost(&self, id: &GroupId, topics: &dyn ImageTopics) -> bool {
        let group = self.group(id);
        let image = topics.image();
        group.filter.is_empty()
            && group.offsets.is_empty()
            && image.topics().any(|topic| image.offsets_wait(topic, self.at) == Some(OffsetsWait::LostShard))
    }

    fn restore_filter(
        &mut self,
        id: &GroupId,
        filter: String,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        if self.group(id).filter == filter {
            return;
        }
        self.remove_classic_members(id, topics, now, out);
        let members = Vec::from_iter(self.group(id).members.keys().cloned());
        if !members.is_empty() {
            self.remove_members(id, &members, topics, now, out);
        }
        let value = GroupValue { filter, ..self.group(id).value() };
        self.apply(id, vec![Change::Group(Some(value))], topics, now, out);
    }

    pub(super) fn check_restore(
        &self,
        request: &internal::RestoreOffsets,
        topics: &dyn ImageTopics,
    ) -> Result<GroupId, Refusal> {
        let group = wire::group_id(&request.group_id)?;
        if request.offsets.len() > self.config.max_commit {
            return Err(wire::invalid("offsets", format!("at most {}", self.config.max_commit)));
        }
        check_metadata(request.metadata_version, topics)?;
        self.room_for_group(&group)?;
        Ok(group)
    }

    /// Refuses a consumer that would read or commit a partition without its saved offset. No partitions stand
    /// for all.
    pub(super) fn check_no_wait(
        &self,
        group: &Group,
        name: &str,
        partitions: &[i32],
        topics: &dyn ImageTopics,
    ) -> Result<(), Refusal> {
        let Some(topic) = topics.image().topic(name) else { return Ok(()) };
        if !topic.config.remote_storage_enable && !topic.is_restoring() {
            return Ok(());
        }
        let waits = |partition| self.waits(group, topic, partition, topics);
        let wait = match partitions {
            [] => topic.partitions().find_map(|(index, _)| waits(index.get())),
            named => named.iter().copied().find_map(waits),
        };
        wait.map_or(Ok(()), |wait| Err(wait.refusal()))
    }

    /// Like [`check_no_wait`](Self::check_no_wait), for all topics that the members read.
    pub(super) fn check_no_member_waits(
        &self,
        id: &GroupId,
        topics: &dyn ImageTopics,
    ) -> Result<(), Refusal> {
        let group = self.group(id);
        let subscribed = self.subscribed_topics(id, topics);
        subscribed.iter().try_for_each(|name| self.check_no_wait(group, name.as_str(), &[], topics))
    }

    fn subscribed_topics(&self, id: &GroupId, topics: &dyn ImageTopics) -> BTreeSet<TopicName> {
        let of_classic = self.classic_members(id).and_then(ClassicGroup::subscribed);
        of_classic.unwrap_or_else(|| self.group(id).subscribed(topics))
    }

    /// Whether the group waits for its saved offset in a partition.
    fn waits(
        &self,
        group: &Group,
        topic: &TopicImage,
        partition: i32,
        topics: &dyn ImageTopics,
    ) -> Option<OffsetsWait> {
        let wait = topics.image().offsets_wait(topic, self.at)?;
        let committed = group.offsets.get(&(topic.name.clone(), PartitionId(partition)));
        let has_offset = committed.is_some_and(|offset| offset.is_of(topic.id));
        (wait == OffsetsWait::Restore || !has_offset).then_some(wait)
    }
}

/// Checks that the shard has the broker's metadata. Older metadata may not say yet that a topic is being restored.
pub(super) fn check_metadata(version: u64, topics: &dyn ImageTopics) -> Result<(), Refusal> {
    if topics.image().version().get() < version {
        let message = "the coordinator's metadata is older than the broker's";
        return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message));
    }
    Ok(())
}

/// Whether the group has reached its saved offset in a topic that a backup restores. The topic's id is new, so the
/// call is a repeated one, or the controllers were restored to a moment during the restore.
fn has_read_on(group: &Group, topic: &TopicImage, saved: &v1::OffsetToCommit) -> bool {
    let committed = group.offsets.get(&(topic.name.clone(), PartitionId(saved.partition)));
    topic.is_restoring()
        && committed.is_some_and(|own| own.topic == Some(topic.id) && own.offset.get() >= saved.offset)
}
