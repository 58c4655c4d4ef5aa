//! A FetchStream that reads partitions from their leaders, and follows each partition when its leader
//! changes.
//!
//! ```text
//!   client ◄── in any order, ── relay ◄── LeaderStream: this broker
//!              within its credit      ◄── LeaderStream: broker 1     each may be one message ahead
//!                                     ◄── LeaderStream: broker 2
//! ```
//!
//! Each leader gets credit for one message. It gets credit for the next message when the client has taken the
//! previous one. Each assignment has a number of its own on these streams. So the relay can distinguish the
//! messages of an old leader from those of the new one.
//!
//! A nearer follower takes the place of a leader. The client notices nothing when a partition moves between
//! them.
//!
//! An offset belongs to one topic. If an assignment names the topic by its id, the assignment ends when that
//! topic is deleted. Otherwise the assignment follows the topic's name: if the topic is deleted and created
//! again, reading continues at the beginning of the new topic.
//!
//! With a filter, the relay removes records from each message before the client's credit counts it.

use super::arrivals::Event;
use super::leader_stream::LeaderStream;
use super::route::{Nearest, follower_refused, nearest};
use super::skip_notices::skipped_records;
use crate::ClusterLogs;
use crate::peers::failure::PeerError;
use crate::read::credit::Credit;
use crate::read::{decode, partition_error};
use crate::retry::LeaderBackoff;
use crate::retry::Route;
use crate::selection::ReaderFilter;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, SelectAll};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::errors::another_topic;
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, v1};
use thalweg_types::topic_changes::Skipped;
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, Offset, PartitionId, TopicId};
use tokio::sync::watch;
use tokio::time::Instant;

/// A stream has no deadline. The relay looks for leaders as long as the stream is open.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);
/// How long to wait for a replaced leader to report the change itself. Also how often to look whether a
/// nearer follower serves again.
const REPLACED_LEADER_GRACE: Duration = Duration::from_secs(1);

/// How long to wait for a deleted topic to be created again.
const RECREATE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a filtered stream looks whether its reader is within its quota again.
const QUOTA_CHECK_INTERVAL: Duration = Duration::from_millis(100);

type Key = (String, i32);

/// Where a partition is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The topic that the offset belongs to.
    pub topic: TopicId,
    /// The next offset.
    pub next: i64,
    /// The leader epoch of the last records that were read.
    pub epoch: Option<i32>,
}

/// Which deleted records are skipped if they were deleted before they were read. If they are not skipped, the
/// partition gets an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Skips {
    /// Skip none.
    Never,
    /// Skip them if something was read from the partition. The offset of the assignment itself must exist.
    OnceRead,
    /// Skip all.
    Always,
}

/// The partitions of one stream.
pub struct Relay {
    logs: Arc<ClusterLogs>,
    start: v1::FetchStreamStart,
    skips: Skips,
    credit: Credit,
    leader_streams: BTreeMap<BrokerId, LeaderStream>,
    events: SelectAll<BoxStream<'static, (u64, Event)>>,
    assigned: HashMap<Key, Assigned>,
    by_number: HashMap<u64, Key>,
    // Partitions that wait for a leader.
    without_leader: Vec<Key>,
    retry: LeaderBackoff,
    versions: watch::Receiver<MetadataVersion>,
    // When to check for replaced leaders, after the metadata changed.
    check_leaders_at: Option<Instant>,
    // The leader of each message that waits for the client's credit.
    undelivered: VecDeque<BrokerId>,
    // Errors and notices about skipped records. They cost no credit.
    notices: VecDeque<v1::PartitionData>,
    next_number: u64,
    filter: Option<ReaderFilter>,
    // The message that the filter works on, with its leader.
    filtering: Option<(BrokerId, BoxFuture<'static, v1::PartitionData>)>,
}

struct Assigned {
    // `tag` is the client's number for the assignment, and `number` the relay's.
    tag: u64,
    number: u64,
    next: i64,
    // The leader epoch of the last records that were read.
    epoch: Option<i32>,
    at: Option<BrokerId>,
    // Whether `at` was chosen as a follower.
    is_at_follower: bool,
    // The topic that the offsets belong to. `None` before the first lookup.
    topic: Option<TopicId>,
    // The assignment ends when this topic is deleted.
    is_bound_to_topic: bool,
    has_read: bool,
    // Since when no topic has this name.
    topic_missing_since: Option<Instant>,
}

/// What to do with an assignment after a lookup of its topic.
enum FollowAction {
    /// Look for the leader.
    Proceed,
    /// The topic was deleted. Wait, because it may be created again soon.
    Wait,
    /// End the assignment: its name belongs to another topic.
    End,
}

impl Assigned {
    fn new(wanted: &v1::FetchStreamPartition, number: u64) -> Assigned {
        Assigned {
            tag: wanted.tag,
            number,
            next: wanted.offset,
            epoch: wanted.last_leader_epoch,
            at: None,
            is_at_follower: false,
            topic: wanted.topic_id.as_ref().try_into().ok().map(TopicId),
            is_bound_to_topic: !wanted.topic_id.is_empty(),
            has_read: false,
            topic_missing_since: None,
        }
    }

    /// Adapts the assignment to the topic that has the name at this moment.
    fn follow(&mut self, found: Option<TopicId>, now: Instant) -> FollowAction {
        let Some(found) = found else {
            let waits = self.topic.is_some() && !self.is_bound_to_topic;
            let since = *self.topic_missing_since.get_or_insert(now);
            return if waits && now - since < RECREATE_TIMEOUT {
                FollowAction::Wait
            } else {
                FollowAction::Proceed
            };
        };
        self.topic_missing_since = None;
        if self.topic != Some(found) {
            if self.is_bound_to_topic {
                return FollowAction::End;
            }
            if self.topic.replace(found).is_some() {
                self.next = 0;
                self.epoch = None;
                self.has_read = true;
            }
        }
        FollowAction::Proceed
    }
}

impl Relay {
    /// A relay without partitions. The caller has checked `start`.
    pub fn new(logs: Arc<ClusterLogs>, start: v1::FetchStreamStart, skips: Skips) -> Relay {
        let retry = LeaderBackoff::new(&logs.local.engine, Instant::now() + FOREVER);
        let versions = logs.local.engine.replicas.watch();
        Relay {
            logs,
            start,
            skips,
            credit: Credit::default(),
            leader_streams: BTreeMap::new(),
            events: SelectAll::new(),
            assigned: HashMap::new(),
            by_number: HashMap::new(),
            without_leader: Vec::new(),
            retry,
            versions,
            check_leaders_at: None,
            undelivered: VecDeque::new(),
            notices: VecDeque::new(),
            next_number: 0,
            filter: None,
            filtering: None,
        }
    }

    /// Sets the filter of a relay for plain records. A partition fails if the filter cannot decide yet.
    pub fn set_filter(&mut self, filter: Option<ReaderFilter>) {
        self.filter = filter;
    }

    /// How many partitions are assigned.
    pub fn len(&self) -> usize {
        self.assigned.len()
    }

    /// Whether no partition is assigned.
    pub fn is_empty(&self) -> bool {
        self.assigned.is_empty()
    }

    /// Whether this partition is assigned.
    pub fn has(&self, topic: &str, partition: i32) -> bool {
        self.assigned.contains_key(&(topic.to_owned(), partition))
    }

    /// Starts to read these partitions. A partition that is already assigned continues at the new offset.
    pub fn assign(&mut self, partitions: Vec<v1::FetchStreamPartition>) {
        self.add(partitions);
        self.assign_to_leaders();
    }

    /// Where a partition is read, if it is assigned and its topic is known.
    pub(crate) fn place(&self, topic: &str, partition: i32) -> Option<Place> {
        let assigned = self.assigned.get(&(topic.to_owned(), partition))?;
        Some(Place { topic: assigned.topic?, next: assigned.next, epoch: assigned.epoch })
    }

    /// Reads a partition from a place on. Unless it `is_bound` to that topic, the assignment follows the name.
    pub(crate) fn resume(&mut self, topic: &str, partition: i32, place: Place, is_bound: bool) {
        self.add(vec![v1::FetchStreamPartition {
            topic: topic.to_owned(),
            partition,
            offset: place.next,
            last_leader_epoch: place.epoch,
            ..Default::default()
        }]);
        if let Some(assigned) = self.assigned.get_mut(&(topic.to_owned(), partition)) {
            assigned.topic = Some(place.topic);
            assigned.is_bound_to_topic = is_bound;
        }
        self.assign_to_leaders();
    }

    fn add(&mut self, partitions: Vec<v1::FetchStreamPartition>) {
        self.forget(partitions.iter().map(|wanted| (wanted.topic.clone(), wanted.partition)).collect());
        for wanted in partitions {
            let number = self.new_number();
            let assigned = Assigned::new(&wanted, number);
            let key = (wanted.topic, wanted.partition);
            self.by_number.insert(number, key.clone());
            // If a command names a partition twice, the last entry counts.
            if let Some(before) = self.assigned.insert(key.clone(), assigned) {
                self.by_number.remove(&before.number);
            } else {
                self.without_leader.push(key);
            }
        }
    }

    /// Stops reading partitions. Partitions that are not assigned are ignored.
    pub fn unassign(&mut self, partitions: impl IntoIterator<Item = (String, i32)>) {
        self.forget(partitions.into_iter().collect());
    }

    fn forget(&mut self, keys: HashSet<Key>) {
        self.unassign_at_leaders(&keys);
        let mut had_no_leader = false;
        for key in &keys {
            let Some(assigned) = self.assigned.remove(key) else { continue };
            self.by_number.remove(&assigned.number);
            had_no_leader |= assigned.at.is_none();
        }
        // These notices belong to the previous assignment.
        self.notices.retain(|data| !keys.contains(&(data.topic.clone(), data.partition)));
        if had_no_leader {
            self.without_leader.retain(|key| !keys.contains(key));
        }
    }

    /// Tells the leaders that these partitions are not read any more. Each leader gets one command for all of
    /// its partitions.
    fn unassign_at_leaders<'a>(&mut self, keys: impl IntoIterator<Item = &'a Key>) {
        let mut by_leader: BTreeMap<BrokerId, Vec<v1::UnassignedPartition>> = BTreeMap::new();
        for key in keys {
            if let Some(at) = self.assigned.get(key).and_then(|assigned| assigned.at) {
                let partition = v1::UnassignedPartition { topic: key.0.clone(), partition: key.1 };
                by_leader.entry(at).or_default().push(partition);
            }
        }
        for (at, partitions) in by_leader {
            if let Some(leader_stream) = self.leader_streams.get_mut(&at) {
                leader_stream.send(Command::Unassign(v1::FetchStreamUnassign { partitions }));
            }
        }
    }

    /// Adds credit.
    pub fn allow(&mut self, more: v1::FetchStreamCredit) {
        self.credit.add(more);
        self.grant_all();
    }

    /// Whether there is room for another command.
    pub fn has_room(&self) -> bool {
        self.leader_streams.values().all(LeaderStream::has_room)
    }

    /// Returns the next data or error. If records were skipped, the message has neither, and `skipped` names
    /// them. After an error the partition is not assigned any more. Waits for ever if there is nothing to
    /// read. It is safe to drop the future and call again.
    pub async fn next(&mut self) -> v1::PartitionData {
        loop {
            if let Some(notice) = self.notices.pop_front() {
                return notice;
            }
            if let Some((from, filtering)) = &mut self.filtering {
                let from = *from;
                let data = filtering.await;
                self.filtering = None;
                if let Some(data) = self.deliver(from, data) {
                    return data;
                }
                continue;
            }
            if self.credit.is_left()
                && let Some(from) = self.undelivered.pop_front()
            {
                if let Some(data) = self.take(from) {
                    return data;
                }
                continue;
            }
            let broken = self
                .leader_streams
                .iter()
                .find(|(_, leader_stream)| leader_stream.is_broken)
                .map(|(at, _)| *at);
            if let Some(broken) = broken {
                self.drop_stream(broken);
            }
            let logs = &self.logs;
            let any_without_leader = !self.without_leader.is_empty();
            let check_at = self.check_leaders_at;
            tokio::select! {
                Some((number, event)) = self.events.next() => self.handle_event(number, event),
                true = self.retry.wait(&logs.local.engine), if any_without_leader => self.assign_to_leaders(),
                Ok(()) = self.versions.changed(), if check_at.is_none() => {
                    self.check_leaders_at = Some(Instant::now() + REPLACED_LEADER_GRACE);
                }
                () = tokio::time::sleep_until(check_at.unwrap_or_else(Instant::now)),
                    if check_at.is_some() =>
                {
                    self.check_leaders_at = None;
                    self.leave_replaced_leaders();
                }
                // Nothing is assigned, or the broker stops. The caller watches for the stop.
                else => std::future::pending().await,
            }
        }
    }

    /// Takes the oldest message of a leader, and delivers it or gives it to the filter.
    fn take(&mut self, from: BrokerId) -> Option<v1::PartitionData> {
        let data = self.leader_streams.get(&from)?.arrivals.take()?;
        match &self.filter {
            Some(filter) if self.by_number.contains_key(&data.tag) => {
                self.filtering = Some((from, Box::pin(filtered(filter.clone(), data))));
                None
            }
            _ => self.deliver(from, data),
        }
    }

    /// Returns a message if its partition is still assigned, and allows its leader to send another one.
    fn deliver(&mut self, from: BrokerId, mut data: v1::PartitionData) -> Option<v1::PartitionData> {
        // Only the filter's errors come this way.
        if let Some(error) = data.error.as_ref().map(ApiError::from_proto)
            && let Some(key) = self.by_number.get(&data.tag).cloned()
        {
            self.unassign_at_leaders([&key]);
            self.reject(key, &error);
        }
        let wanted = self.by_number.get(&data.tag).and_then(|key| self.assigned.get_mut(key));
        let all_have_leaders = self.without_leader.is_empty();
        let wanted = wanted.map(|assigned| {
            if all_have_leaders {
                self.retry.reset();
            }
            assigned.next = data.next_offset;
            assigned.epoch = data.last_leader_epoch;
            assigned.has_read = true;
            data.tag = assigned.tag;
        });
        if wanted.is_some() {
            let (bytes, records) = weight(&data);
            self.credit.spend(bytes, || records);
        }
        let records = self.records_for_leaders();
        if self.credit.is_left()
            && let Some(leader_stream) = self.leader_streams.get_mut(&from)
        {
            leader_stream.grant(records);
        }
        wanted.map(|()| data)
    }

    /// How many records a leader may send. With a filter, nobody knows how many of them the client will get.
    fn records_for_leaders(&self) -> Option<i64> {
        if self.filter.is_some() { None } else { self.credit.records() }
    }

    fn grant_all(&mut self) {
        if !self.credit.is_left() {
            return;
        }
        let records = self.records_for_leaders();
        // If a leader's message is still undelivered, the leader gets new credit when the client takes that
        // message.
        for (at, leader_stream) in &mut self.leader_streams {
            if !self.undelivered.contains(at) {
                leader_stream.grant(records);
            }
        }
    }

    fn handle_event(&mut self, number: u64, event: Event) {
        let from = self
            .leader_streams
            .iter()
            .find(|(_, leader_stream)| leader_stream.number == number)
            .map(|(at, _)| *at);
        let Some(from) = from else { return };
        match event {
            Event::Data { bytes, records } => {
                if let Some(leader_stream) = self.leader_streams.get_mut(&from) {
                    leader_stream.received(bytes, records);
                }
                self.undelivered.push_back(from);
            }
            Event::Error(data) => self.handle_error(*data),
            Event::Reclaimed => {
                self.close_stream(from).into_iter().for_each(|key| self.look_up_again(key));
                self.assign_to_leaders();
            }
            Event::Ended(status) => {
                tracing::debug!(leader = %from, ?status, "a relayed stream ended");
                self.drop_stream(from);
            }
        }
    }

    fn handle_error(&mut self, mut data: v1::PartitionData) {
        let Some(key) = self.by_number.get(&data.tag).cloned() else { return };
        let error = data.error.as_ref().map(ApiError::from_proto);
        if let Some(skipped) = error.as_ref().and_then(ApiError::deleted_records)
            && self.skip(&key, skipped)
        {
            return;
        }
        let moved =
            error.map(PeerError::of_error).is_some_and(|failure| matches!(failure, PeerError::NotDone(_)));
        // Only the leader's errors count.
        if moved || self.assigned.get(&key).is_some_and(|assigned| assigned.is_at_follower) {
            self.release(key);
            return;
        }
        if let Some(assigned) = self.assigned.remove(&key) {
            self.by_number.remove(&assigned.number);
            data.tag = assigned.tag;
            self.notices.push_back(data);
        }
    }

    /// Continues after records that were deleted before they were read. Returns `false` if they may not be
    /// skipped.
    fn skip(&mut self, key: &Key, skipped: Skipped) -> bool {
        let skips = self.skips;
        let is_wanted = |assigned: &&mut Assigned| {
            skips == Skips::Always || (skips == Skips::OnceRead && assigned.has_read)
        };
        let Some(assigned) = self.assigned.get_mut(key).filter(is_wanted) else { return false };
        // Messages that the leader sent before and that the client has not taken are dropped, so their
        // records count as skipped too.
        let skipped = Skipped { first: Offset(assigned.next), ..skipped };
        assigned.next = skipped.next.get();
        assigned.epoch = None;
        let tag = assigned.tag;
        self.notices.push_back(v1::PartitionData {
            topic: key.0.clone(),
            partition: key.1,
            next_offset: skipped.next.get(),
            tag,
            skipped: Some(skipped_records(&key.0, key.1, skipped)),
            ..Default::default()
        });
        self.release(key.clone());
        self.assign_to_leaders();
        true
    }

    /// Takes a partition from its leader, so that the relay looks for a new one. Messages of the old leader
    /// that the client has not taken are dropped.
    fn release(&mut self, key: Key) {
        if self.assigned.get(&key).is_some_and(|assigned| assigned.is_at_follower) {
            follower_refused(&self.logs, &key.0, key.1);
        } else if self.start.report_failures {
            let message = "the partition's leader has changed, or cannot be reached";
            return self.reject(key, &ApiError::new(ErrorCode::LeaderNotAvailable, message));
        }
        self.look_up_again(key);
    }

    fn look_up_again(&mut self, key: Key) {
        let number = self.new_number();
        if let Some(assigned) = self.assigned.get_mut(&key) {
            self.by_number.remove(&assigned.number);
            assigned.number = number;
            assigned.at = None;
            self.by_number.insert(number, key.clone());
            self.without_leader.push(key);
        }
    }

    /// Takes partitions from brokers that are not their leaders any more but have not said so. A broker
    /// without a connection to the controllers does not know that it was replaced, and would stay silent for
    /// ever. Also moves partitions to and from followers.
    fn leave_replaced_leaders(&mut self) {
        // Each with whether it has only a better place.
        let mut left: Vec<(Key, bool)> = Vec::new();
        let image = self.logs.local.engine.metadata.snapshot();
        for (key, assigned) in &self.assigned {
            let Some((at, found)) = assigned.at.zip(image.topic(&key.0)) else { continue };
            let leader = found.partition(PartitionId(key.1)).map(|partition| partition.leader);
            let is_replaced = assigned.topic != Some(found.id)
                || (!assigned.is_at_follower
                    && leader.is_some_and(|leader| leader != at && leader != BrokerId::NONE));
            let has_better_place = match nearest(&self.logs, &key.0, key.1) {
                Nearest::Follower(follower) => follower != at,
                Nearest::Leader => assigned.is_at_follower,
                Nearest::LeaderForNow => {
                    self.check_leaders_at = Some(Instant::now() + REPLACED_LEADER_GRACE);
                    false
                }
            };
            if is_replaced || has_better_place {
                left.push((key.clone(), !is_replaced));
            }
        }
        if left.is_empty() {
            return;
        }
        // Sort, so that the order does not depend on the hash map.
        left.sort_unstable();
        tracing::debug!(partitions = left.len(), "partitions move to other brokers");
        self.unassign_at_leaders(left.iter().map(|(key, _)| key));
        for (key, has_better_place) in left {
            if has_better_place { self.look_up_again(key) } else { self.release(key) }
        }
        self.assign_to_leaders();
    }

    fn drop_stream(&mut self, leader: BrokerId) {
        self.close_stream(leader).into_iter().for_each(|key| self.release(key));
    }

    /// Forgets the stream to a leader and its messages. Returns its partitions.
    fn close_stream(&mut self, leader: BrokerId) -> Vec<Key> {
        self.leader_streams.remove(&leader);
        self.undelivered.retain(|from| *from != leader);
        let mut lost: Vec<_> = self
            .assigned
            .iter()
            .filter(|(_, assigned)| assigned.at == Some(leader))
            .map(|(key, _)| key.clone())
            .collect();
        // Sort, so that the order does not depend on the hash map.
        lost.sort_unstable();
        lost
    }

    /// Assigns each partition without a leader to its current leader.
    fn assign_to_leaders(&mut self) {
        self.retry.begin_attempt();
        let mut by_leader: BTreeMap<BrokerId, Vec<v1::FetchStreamPartition>> = BTreeMap::new();
        for key in std::mem::take(&mut self.without_leader) {
            let Some(assigned) = self.assigned.get_mut(&key) else { continue };
            let topic = self.logs.local.engine.known_topic(&key.0).map(|topic| topic.id);
            match assigned.follow(topic, Instant::now()) {
                FollowAction::Proceed => {}
                FollowAction::Wait => {
                    self.without_leader.push(key);
                    continue;
                }
                FollowAction::End => {
                    let error = another_topic(&key.0);
                    self.reject(key, &error);
                    continue;
                }
            }
            let leader = match self.logs.local.route(&key.0, key.1) {
                Route::Local => self.logs.local.config.node_id,
                Route::Remote(leader) => leader,
                Route::NoLeader(_) if !self.start.report_failures => {
                    self.without_leader.push(key);
                    continue;
                }
                Route::NoLeader(error) | Route::Invalid(error) => {
                    self.reject(key, &error);
                    continue;
                }
            };
            let place = nearest(&self.logs, &key.0, key.1);
            if place == Nearest::LeaderForNow {
                self.check_leaders_at.get_or_insert(Instant::now() + REPLACED_LEADER_GRACE);
            }
            let (at, accepts_follower) =
                if let Nearest::Follower(at) = place { (at, true) } else { (leader, false) };
            assigned.is_at_follower = accepts_follower;
            by_leader.entry(at).or_default().push(v1::FetchStreamPartition {
                accepts_follower,
                topic: key.0,
                partition: key.1,
                offset: assigned.next,
                tag: assigned.number,
                last_leader_epoch: assigned.epoch,
                topic_id: topic.map(|id| id.0.to_vec().into()).unwrap_or_default(),
            });
        }
        for (leader, partitions) in by_leader {
            self.send_to(leader, partitions);
        }
    }

    fn send_to(&mut self, leader: BrokerId, partitions: Vec<v1::FetchStreamPartition>) {
        if !self.leader_streams.contains_key(&leader) {
            let number = self.new_number();
            match LeaderStream::open(&self.logs, leader, number, &self.start) {
                Ok((leader_stream, events)) => {
                    self.events.push(events);
                    self.leader_streams.insert(leader, leader_stream);
                }
                Err(error) => {
                    tracing::debug!(%leader, %error, "cannot open a stream to a leader");
                    self.without_leader.extend(partitions.into_iter().map(|p| (p.topic, p.partition)));
                    return;
                }
            }
        }
        for partition in &partitions {
            if let Some(assigned) = self.assigned.get_mut(&(partition.topic.clone(), partition.partition)) {
                assigned.at = Some(leader);
            }
        }
        if let Some(leader_stream) = self.leader_streams.get_mut(&leader) {
            let rack = self.logs.local.config.rack.clone().unwrap_or_default();
            leader_stream.send(Command::Assign(v1::FetchStreamAssign { partitions, rack }));
        }
        self.grant_all();
    }

    fn reject(&mut self, key: Key, error: &ApiError) {
        let Some(assigned) = self.assigned.remove(&key) else { return };
        self.by_number.remove(&assigned.number);
        self.notices.push_back(partition_error(key.0, key.1, assigned.tag, error));
    }

    fn new_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }
}

/// Removes the records that the reader does not want. The message becomes an error if that is not known yet.
async fn filtered(filter: ReaderFilter, mut data: v1::PartitionData) -> v1::PartitionData {
    // A port slows down only the messages that it sends.
    while filter.access().is_over_read_quota() {
        tokio::time::sleep(QUOTA_CHECK_INTERVAL).await;
    }
    let Some(Data::Records(set)) = &mut data.data else { return data };
    let selected = filter.select(&data.topic, &mut set.records).await;
    match selected {
        Ok(()) => data,
        Err(error) => partition_error(data.topic, data.partition, data.tag, &error),
    }
}

/// The bytes and records that a message costs, as the leader counts them.
pub fn weight(data: &v1::PartitionData) -> (usize, u64) {
    match &data.data {
        Some(Data::RecordBatches(batches)) => (batches.len(), decode::count_records(batches)),
        Some(Data::Records(set)) => (set.records.iter().map(decode::weight).sum(), set.records.len() as u64),
        // A message with only offsets.
        None => (1, 0),
    }
}
