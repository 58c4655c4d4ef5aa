//! The partitions of a reader, their positions, and what to do with received data. It does not use the
//! network.

use super::Bookmark;
use super::chunk::{Chunk, ChunkTopic};
use super::error::ReadError;
use crate::proto::partition_data::Data;
use crate::{ClientError, Start, proto};
use bytes::Bytes;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::batch::{BatchError, BatchIter};
use thalweg_types::follower_reads::STAY_AT_LEADER;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, TopicId, TopicName, TopicPartition};
use tokio::time::Instant;

pub(super) type Key = (TopicName, PartitionId);

/// How to search for a partition's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchMode {
    /// Use the cached leader.
    Cached,
    /// Fetch the metadata first.
    Refresh,
    /// Fetch a new position too, because the old one was outside the log.
    Reset(Start),
}

#[derive(Debug)]
enum Stage {
    /// The reader searches for the leader.
    Searching(SearchMode),
    /// The reader reads from this endpoint.
    Reading(Arc<str>),
    /// The partition is paused or has failed, and waits for the caller.
    Parked,
}

/// What a search found out about a partition's topic and position.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FoundPosition {
    /// The topic of the assignment's offsets. `None` if unknown.
    pub(super) previous_topic: Option<TopicId>,
    /// The topic that has the name at present.
    pub(super) topic: Option<TopicId>,
    /// A new position, if the old one is outside the log or belongs to a deleted topic.
    pub(super) reset: Option<Offset>,
}

impl FoundPosition {
    /// Whether the topic was deleted and created again since the last search.
    pub(super) fn is_recreated(&self) -> bool {
        self.previous_topic.is_some() && self.previous_topic != self.topic
    }
}

#[derive(Debug)]
struct Assignment {
    /// The topic that `next` belongs to, once it is known.
    topic: Option<TopicId>,
    next: Offset,
    /// The leader epoch of the record before `next`. `NONE` if unknown.
    epoch: LeaderEpoch,
    /// Identifies the current fetch. Data with another tag comes from before a seek, a pause or a change of
    /// leader.
    tag: u64,
    stage: Stage,
    /// The time of the first failure since the last success.
    failing_since: Option<Instant>,
    /// The last failure. Removed when data arrives.
    failure: Option<Arc<str>>,
    /// Until this time the last failure counts although the stream is open.
    doubt_until: Option<Instant>,
    /// Whether the broker could not read the records at `next`. The failure then counts until they arrive.
    is_unreadable: bool,
    /// Whether the endpoint was chosen as a follower.
    is_at_follower: bool,
    /// Until this time the partition is read from its leader, because a follower has not served it.
    at_leader_until: Option<Instant>,
}

impl Assignment {
    /// Returns whether the partition was read from a follower. If so, it goes to the leader for a while.
    fn leave_follower(&mut self) -> bool {
        let was_at_follower = std::mem::take(&mut self.is_at_follower);
        if was_at_follower {
            self.at_leader_until = Some(Instant::now() + STAY_AT_LEADER);
        }
        was_at_follower
    }
}

/// The partitions of one reader.
#[derive(Debug, Default)]
pub(super) struct Assignments {
    partitions: HashMap<Key, Assignment>,
    last_tag: u64,
    /// If false, no leader is being searched. So an idle reader need not look at all its partitions.
    may_search: bool,
}

/// The position of a partition has moved without records.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) at: TopicPartition,
    pub(crate) from: Offset,
    pub(crate) to: Offset,
}

/// The result of a received message.
#[derive(Debug)]
pub(super) enum Accepted {
    /// Data for the caller.
    Chunk(Chunk),
    /// Nothing to return: the message was out of date or empty.
    Nothing,
    /// The position has moved over offsets without records: those of aborted transactions, of the ends of
    /// transactions, and of records that were compacted.
    Moved(Move),
    /// The leader has stopped sending the partition.
    Refused(Key, ApiError),
    /// The message itself is damaged.
    Broken(Key, ReadError),
}

impl Assignments {
    pub(super) fn assign(&mut self, key: Key, next: Offset) {
        self.assign_in_topic(key, None, next, LeaderEpoch::NONE);
    }

    /// Reads a partition from `next` on, after a record with leader epoch `epoch`. `topic` is the id of the
    /// topic; `None` selects the present topic of that name.
    pub(super) fn assign_in_topic(
        &mut self,
        key: Key,
        topic: Option<TopicId>,
        next: Offset,
        epoch: LeaderEpoch,
    ) {
        let stage = Stage::Searching(SearchMode::Cached);
        let assignment = Assignment {
            topic,
            next,
            epoch,
            tag: 0,
            stage,
            failing_since: None,
            failure: None,
            doubt_until: None,
            is_unreadable: false,
            is_at_follower: false,
            at_leader_until: None,
        };
        self.partitions.insert(key, assignment);
        self.may_search = true;
    }

    /// The id of the topic that is read under this name, if known.
    pub(super) fn topic(&self, key: &Key) -> Option<TopicId> {
        self.partitions.get(key)?.topic
    }

    /// All assigned partitions of a topic.
    pub(super) fn of(&self, topic: &TopicName) -> Vec<Key> {
        self.partitions.keys().filter(|(name, _)| name == topic).cloned().collect()
    }

    /// The positions in a topic. `None` if no partition knows the topic's id.
    pub(super) fn bookmark(&self, topic: &TopicName) -> Option<Bookmark> {
        let assigned = || self.partitions.iter().filter(|(key, _)| key.0 == *topic);
        let topic_id = assigned().find_map(|(_, assignment)| assignment.topic)?;
        // The partitions notice one by one that their topic was created again.
        let positions = assigned()
            .filter(|(_, assignment)| assignment.topic.is_none_or(|id| id == topic_id))
            .map(|(key, assignment)| (key.1, (assignment.next, assignment.epoch)))
            .collect();
        Some(Bookmark { topic_id, positions })
    }

    /// The leader epoch of the last read record, for the request to the next leader.
    pub(super) fn epoch(&self, key: &Key) -> Option<i32> {
        let epoch = self.partitions.get(key)?.epoch;
        (epoch > LeaderEpoch::NONE).then_some(epoch.get())
    }

    pub(super) fn remove(&mut self, key: &Key) {
        self.partitions.remove(key);
    }

    pub(super) fn position(&self, key: &Key) -> Option<Offset> {
        self.partitions.get(key).map(|assignment| assignment.next)
    }

    /// Stops reading the partition until [`resume`](Self::resume) or a new assignment.
    pub(super) fn park(&mut self, key: &Key) {
        if let Some(assignment) = self.partitions.get_mut(key) {
            assignment.stage = Stage::Parked;
            assignment.tag = 0;
            assignment.failure = None;
        }
    }

    pub(super) fn pause(&mut self, key: &Key) {
        self.park(key);
    }

    pub(super) fn resume(&mut self, key: &Key) {
        if let Some(assignment) = self.partitions.get_mut(key)
            && matches!(assignment.stage, Stage::Parked)
        {
            assignment.stage = Stage::Searching(SearchMode::Cached);
            self.may_search = true;
        }
    }

    /// Starts a search for the partition's leader, unless the partition is paused.
    pub(super) fn search(&mut self, key: &Key, mode: SearchMode) {
        if let Some(assignment) = self.partitions.get_mut(key)
            && !matches!(assignment.stage, Stage::Parked)
        {
            assignment.stage = Stage::Searching(mode);
            self.may_search = true;
            assignment.tag = 0;
        }
    }

    /// The time since the partition's first failure after the last success. Counts the current call as a
    /// failure.
    pub(super) fn failing_for(&mut self, key: &Key, now: Instant) -> Duration {
        let Some(assignment) = self.partitions.get_mut(key) else { return Duration::ZERO };
        now.duration_since(*assignment.failing_since.get_or_insert(now))
    }

    /// Remembers why the partition cannot be read at the moment.
    pub(super) fn failed(&mut self, key: &Key, why: String) {
        if let Some(assignment) = self.partitions.get_mut(key)
            && !matches!(assignment.stage, Stage::Parked)
        {
            assignment.failure = Some(why.into());
        }
    }

    /// Notes a refusal by a broker that forwards. Its stream is open also while it tries the leader again, so
    /// the partition counts as failing until data arrives or that attempt must have ended.
    pub(super) fn doubt(&mut self, key: &Key) {
        const ATTEMPT: Duration = Duration::from_secs(4);
        if let Some(assignment) = self.partitions.get_mut(key) {
            assignment.doubt_until = Some(Instant::now() + ATTEMPT);
        }
    }

    /// The first partition by name that should be read but is not, and the reason. `open` tells whether the
    /// stream to an endpoint is open. A partition with an open stream counts as read, even without data,
    /// unless its broker has reported a storage error.
    pub(super) fn failure(&self, open: impl Fn(&Arc<str>) -> bool) -> Option<(&Key, &str)> {
        let down = self.partitions.iter().filter(|(_, assignment)| match &assignment.stage {
            Stage::Searching(_) => true,
            Stage::Reading(endpoint) => {
                assignment.is_unreadable
                    || !open(endpoint)
                    || assignment.doubt_until.is_some_and(|until| Instant::now() < until)
            }
            Stage::Parked => false,
        });
        let failed = down.filter_map(|(key, assignment)| Some((key, assignment.failure.as_deref()?)));
        failed.min_by_key(|(key, _)| *key)
    }

    /// The partitions whose leader is being searched, and how.
    pub(super) fn wanted(&mut self) -> Vec<(Key, SearchMode)> {
        if !self.may_search {
            return Vec::new();
        }
        let searching = self.partitions.iter().filter_map(|(key, assignment)| match assignment.stage {
            Stage::Searching(mode) => Some((key.clone(), mode)),
            Stage::Reading(_) | Stage::Parked => None,
        });
        let searching = Vec::from_iter(searching);
        self.may_search = !searching.is_empty();
        searching
    }

    /// Whether a follower may serve the partition.
    pub(super) fn may_use_follower(&self, key: &Key) -> bool {
        self.partitions
            .get(key)
            .is_some_and(|at| at.at_leader_until.is_none_or(|until| until <= Instant::now()))
    }

    /// Notes whether the endpoint of the partition was chosen as a follower.
    pub(super) fn set_at_follower(&mut self, key: &Key, is_at_follower: bool) {
        if let Some(assignment) = self.partitions.get_mut(key) {
            assignment.is_at_follower = is_at_follower;
        }
    }

    /// Returns whether the partition was read from a follower. If so, it goes to the leader for a while.
    pub(super) fn leave_follower(&mut self, key: &Key) -> bool {
        self.partitions.get_mut(key).is_some_and(Assignment::leave_follower)
    }

    /// The partitions that are being read.
    pub(super) fn read(&self) -> Vec<Key> {
        let is_read = |assignment: &Assignment| matches!(assignment.stage, Stage::Reading(_));
        self.partitions.iter().filter(|(_, at)| is_read(at)).map(|(key, _)| key.clone()).collect()
    }

    /// Whether the partition is being read from another endpoint than this one.
    pub(super) fn is_read_elsewhere(&self, key: &Key, endpoint: &Arc<str>) -> bool {
        let stage = self.partitions.get(key).map(|assignment| &assignment.stage);
        matches!(stage, Some(Stage::Reading(at)) if at != endpoint)
    }

    /// Starts to read from the leader that was found. Returns the offset and the tag for the request. `None`
    /// if the search is out of date.
    pub(super) fn attach(
        &mut self,
        key: &Key,
        endpoint: &Arc<str>,
        place: &FoundPosition,
    ) -> Option<(Offset, u64)> {
        let assignment = self.partitions.get_mut(key)?;
        let Stage::Searching(mode) = assignment.stage else { return None };
        // If the caller has changed the position during the search, the caller's position counts.
        let is_recreated = place.is_recreated() && assignment.topic == place.previous_topic;
        if let Some(offset) = place.reset
            && (is_recreated || matches!(mode, SearchMode::Reset(_)))
        {
            (assignment.next, assignment.epoch) = (offset, LeaderEpoch::NONE);
            assignment.is_unreadable = false;
        }
        assignment.topic = place.topic;
        self.last_tag += 1;
        assignment.tag = self.last_tag;
        assignment.stage = Stage::Reading(Arc::clone(endpoint));
        Some((assignment.next, assignment.tag))
    }

    /// Stops the current fetch, and returns its endpoint.
    pub(super) fn detach(&mut self, key: &Key) -> Option<Arc<str>> {
        let assignment = self.partitions.get_mut(key)?;
        (assignment.tag, self.may_search) = (0, true);
        match std::mem::replace(&mut assignment.stage, Stage::Searching(SearchMode::Cached)) {
            Stage::Reading(endpoint) => Some(endpoint),
            Stage::Searching(_) | Stage::Parked => None,
        }
    }

    /// Handles a broken stream: searches for the leaders of its partitions again. They continue at the
    /// caller's positions.
    pub(super) fn lost(&mut self, endpoint: &Arc<str>, why: &str) {
        let why: Arc<str> = Arc::from(format!("broker at {endpoint}: {why}"));
        for assignment in self.partitions.values_mut() {
            if matches!(&assignment.stage, Stage::Reading(at) if at == endpoint) {
                assignment.leave_follower();
                assignment.stage = Stage::Searching(SearchMode::Refresh);
                self.may_search = true;
                assignment.tag = 0;
                assignment.failure = Some(Arc::clone(&why));
            }
        }
    }

    /// Handles a received message and moves the partition's position.
    pub(super) fn accept(&mut self, data: &proto::PartitionData, check_crcs: bool) -> Accepted {
        let found = TopicName::new(&data.topic).ok().map(|topic| (topic, PartitionId(data.partition)));
        let Some(key) = found else { return Accepted::Nothing };
        let Some(assignment) = self.partitions.get_mut(&key) else { return Accepted::Nothing };
        if assignment.tag != data.tag || !matches!(assignment.stage, Stage::Reading(_)) {
            return Accepted::Nothing;
        }
        if let Some(error) = &data.error {
            let error = ApiError::from_proto(error);
            if error.code == ErrorCode::StorageError
                && !std::mem::replace(&mut assignment.is_unreadable, true)
            {
                tracing::warn!(topic = %key.0, partition = %key.1, %error, "records cannot be read; retrying");
            }
            return Accepted::Refused(key, error);
        }
        let bytes = match &data.data {
            Some(Data::RecordBatches(bytes)) => bytes.clone(),
            None => Bytes::new(),
            Some(Data::Records(_)) => {
                let error = ClientError::Protocol("plain records came where encoded batches were asked for");
                return Accepted::Broken(key, error.into());
            }
        };
        let wanted = assignment.next;
        let next = Offset(data.next_offset);
        if next < wanted {
            let error = ClientError::Protocol("a leader went back behind the offset that was asked for");
            return Accepted::Broken(key, error.into());
        }
        if check_crcs && let Err(error) = verify(&bytes) {
            let error = ReadError::corrupt(&key, wanted, error);
            return Accepted::Broken(key, error);
        }
        assignment.next = next;
        assignment.epoch = data.last_leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch);
        assignment.failing_since = None;
        assignment.is_unreadable = false;
        assignment.failure = None;
        if next == wanted {
            return Accepted::Nothing;
        }
        if bytes.is_empty() {
            let at = TopicPartition::new(key.0, key.1);
            return Accepted::Moved(Move { at, from: wanted, to: next });
        }
        Accepted::Chunk(Chunk {
            topic: ChunkTopic(key.0),
            partition: key.1,
            data: bytes,
            first_wanted: wanted,
            next_offset: next,
            high_watermark: Offset(data.high_watermark),
        })
    }
}

/// The size of a message's record data, in bytes. This is what the message costs in credit.
pub(super) fn data_len(data: &proto::PartitionData) -> u64 {
    match &data.data {
        Some(Data::RecordBatches(bytes)) => bytes.len() as u64,
        Some(Data::Records(_)) | None => 0,
    }
}

fn verify(batches: &[u8]) -> Result<(), BatchError> {
    BatchIter::new(batches).try_for_each(|batch| batch?.verify())
}

#[cfg(test)]
#[path = "assignments_tests.rs"]
mod tests;
