//! The partitions of a Subscribe stream's member, with their state and topic names.

use crate::start_offsets;
use std::collections::{BTreeMap, HashMap, HashSet};
use thalweg_metadata::MetadataImage;
use thalweg_proto::v1;
use thalweg_types::group::Partitions;
use thalweg_types::{PartitionId, TopicIdPartition, TopicName};

/// The most names of deleted partitions that are remembered. Beyond it all are forgotten.
const MAX_DELETED: usize = 100_000;

/// The state of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The start offset is looked up as soon as the metadata of this broker has the topic.
    New,
    /// The start offset is being looked up. The value is the number of the lookup.
    Finding(u64),
    /// Something failed and will be tried again.
    Failed,
    /// The partition is being read.
    Reading,
    /// There is no offset to start from. The client must seek.
    NoOffset,
    /// The client was asked to give the partition back.
    Revoking,
}

/// One partition.
#[derive(Debug, Clone)]
pub struct MemberPartition {
    /// The topic's name, if it is known.
    pub topic: Option<TopicName>,
    /// The state.
    pub state: State,
    /// The next offset to send. It has no meaning before [`State::Reading`].
    pub next: i64,
    /// The leader epoch of the last records that were sent, if it is known.
    pub epoch: Option<i32>,
    /// Whether the client has paused the partition.
    pub is_paused: bool,
    /// Whether the client knows that it has the partition.
    pub is_announced: bool,
    /// The offset of a seek that came before the start offset was found.
    pub seek_to: Option<i64>,
    /// The offset at which this assignment of the partition began. The client may not commit an earlier
    /// offset, because another member may have continued from what it read in an earlier assignment. `None`
    /// after a seek: then any offset may be committed.
    pub first_offset: Option<i64>,
}

/// All partitions of the member.
#[derive(Debug, Default)]
pub struct MemberPartitions {
    partitions: BTreeMap<TopicIdPartition, MemberPartition>,
    by_name: HashMap<(String, i32), TopicIdPartition>,
    // The partitions in [`State::New`].
    new: Partitions,
    // The names of partitions whose topics were deleted. Late commands of the client for them must not apply
    // to a new topic with the same name.
    deleted: HashSet<(String, i32)>,
}

impl MemberPartitions {
    /// Adds newly assigned partitions.
    pub fn add(&mut self, partitions: &Partitions) {
        let new = MemberPartition {
            topic: None,
            state: State::New,
            next: -1,
            epoch: None,
            is_paused: false,
            is_announced: false,
            seek_to: None,
            first_offset: None,
        };
        self.partitions.extend(partitions.iter().map(|at| (*at, new.clone())));
        self.new.extend(partitions);
    }

    /// Removes a partition.
    pub fn remove(&mut self, at: &TopicIdPartition) -> Option<MemberPartition> {
        let part = self.partitions.remove(at)?;
        self.new.remove(at);
        if let Some(name) = part.key(at)
            && self.by_name.get(&name) == Some(at)
        {
            self.by_name.remove(&name);
        }
        Some(part)
    }

    /// Remembers the names of partitions whose topics were deleted.
    pub fn note_deleted(&mut self, partitions: &Partitions) {
        let keys = partitions.iter().filter_map(|at| self.partitions.get(at)?.key(at));
        self.deleted.extend(keys);
        if self.deleted.len() > MAX_DELETED {
            self.deleted.clear();
        }
    }

    /// Whether the member had a partition with this name whose topic was deleted.
    pub fn had_deleted(&self, topic: &str, partition: i32) -> bool {
        !self.deleted.is_empty() && self.deleted.contains(&(topic.to_owned(), partition))
    }

    /// A partition.
    pub fn get(&self, at: &TopicIdPartition) -> Option<&MemberPartition> {
        self.partitions.get(at)
    }

    /// A partition, to change it.
    pub fn get_mut(&mut self, at: &TopicIdPartition) -> Option<&mut MemberPartition> {
        self.partitions.get_mut(at)
    }

    /// All partitions, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicIdPartition, &MemberPartition)> {
        self.partitions.iter()
    }

    /// The number of partitions that the member may read.
    pub fn count(&self) -> usize {
        self.partitions.values().filter(|part| part.state != State::Revoking).count()
    }

    /// Finds a partition by its topic's name.
    pub fn find(&self, topic: &str, partition: i32) -> Option<TopicIdPartition> {
        self.by_name.get(&(topic.to_owned(), partition)).copied()
    }

    /// Looks up the topic names of new partitions. Returns those that the metadata has, and marks them as
    /// being looked up by `job`.
    pub fn look_up_names(&mut self, image: &MetadataImage, job: u64) -> Vec<(TopicIdPartition, TopicName)> {
        let mut named = Vec::new();
        let parts = &mut self.partitions;
        let by_name = &mut self.by_name;
        self.new.retain(|at| {
            let Some(part) = parts.get_mut(at).filter(|part| part.state == State::New) else { return false };
            let Some(topic) = image.topic_by_id(at.topic) else { return true };
            part.topic = Some(topic.name.clone());
            part.state = State::Finding(job);
            by_name.insert((topic.name.to_string(), at.partition.get()), *at);
            named.push((*at, topic.name.clone()));
            false
        });
        named
    }

    /// Whether the topic of a new partition is still unknown.
    pub fn has_new(&self) -> bool {
        !self.new.is_empty()
    }

    /// Tries failed partitions again. Returns those that have a position: they continue there.
    pub fn retry_failed(&mut self) -> Vec<TopicIdPartition> {
        let mut placed = Vec::new();
        for (at, part) in self.partitions.iter_mut().filter(|(_, part)| part.state == State::Failed) {
            if part.has_position() {
                part.state = State::Reading;
                placed.push(*at);
            } else {
                part.state = State::New;
                self.new.insert(*at);
            }
        }
        placed
    }

    /// The member's partitions among those that the client has named.
    pub fn find_all(&self, topics: &[v1::TopicPartitions]) -> Vec<TopicIdPartition> {
        let at = |topic: &v1::TopicPartitions, index: i32| {
            if !topic.topic.is_empty() {
                return self.find(&topic.topic, index);
            }
            let topic = thalweg_types::TopicId(topic.topic_id.as_ref().try_into().ok()?);
            let at = TopicIdPartition { topic, partition: PartitionId(index) };
            self.partitions.contains_key(&at).then_some(at)
        };
        let each = topics.iter().flat_map(|topic| topic.partitions.iter().filter_map(move |p| at(topic, *p)));
        each.collect()
    }

    /// The partitions as the client gets them, grouped by topic.
    pub fn describe<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
    ) -> Vec<v1::TopicPartitions> {
        start_offsets::group_by_topic(partitions, |at| self.partitions.get(at)?.topic.clone())
    }
}

impl MemberPartition {
    /// Whether the client can have read up to this offset in the current assignment.
    pub fn may_commit(&self, offset: i64) -> bool {
        self.is_announced && self.first_offset.is_none_or(|first_offset| offset >= first_offset)
    }

    /// Whether the client has sought, and nothing has been read since.
    pub fn is_at_seek_target(&self) -> bool {
        self.first_offset.is_none() && self.epoch.is_none()
    }

    /// Whether the client knows at which offset the partition is read.
    pub fn has_position(&self) -> bool {
        self.is_announced && self.next >= 0
    }

    /// The topic's name and the partition, as the relay uses them.
    pub fn key(&self, at: &TopicIdPartition) -> Option<(String, i32)> {
        Some((self.topic.as_ref()?.to_string(), at.partition.get()))
    }
}
