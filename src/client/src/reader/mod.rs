//! [`PartitionReader`]: reads partitions from their leaders or from followers nearby, without a consumer group.

mod assignments;
mod bookmark;
mod changes;
mod chunk;
mod error;
mod leader_watch;
mod link;
mod search;
mod topic_watch;

pub use bookmark::Bookmark;
pub use changes::TopicChange;
pub use chunk::{Chunk, ChunkRecords, ChunkTopic};
pub use error::ReadError;

pub(crate) use assignments::Move;

use crate::admin::{in_present_topic, resolve};
use crate::client::Client;
use crate::trace::{Receiver, Receiving};
use crate::{ClientError, ConfigError, Isolation, Start};
use assignments::{Accepted, Assignments, Key, SearchMode};
use changes::Changes;
use leader_watch::LeaderWatch;
use link::Link;
use search::Search;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use thalweg_proto::{ApiError, Detail};
use thalweg_types::backoff::Backoff;
use thalweg_types::follower_reads::STAY_AT_LEADER;
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, TopicId, TopicName, TopicPartition};
use tokio::time::{Instant, Sleep};
use topic_watch::TopicWatch;

/// The largest chunk that a broker accepts, in bytes.
const MAX_CHUNK_BYTES: u32 = 8 << 20;
/// How long a batch with a wrong checksum is requested again before the caller gets the error. In that time a
/// broker can repair its stored records.
const REPAIR_WITHIN: Duration = Duration::from_secs(30);
/// The most messages to take from one stream before the others are polled.
const MAX_MESSAGES_PER_TURN: usize = 64;

/// What to do when an offset is outside the log (`auto.offset.reset`).
///
/// If records were deleted before they were read, `Earliest` and `Latest` both continue at the first
/// remaining record. A [`TopicChange`] tells which records were missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// Fail with [`ReadError::OffsetOutOfRange`]. The partition waits for a new `assign` or `seek`.
    #[default]
    None,
    /// Continue at the first offset that still exists.
    Earliest,
    /// Continue at the high watermark.
    Latest,
}

/// Settings of a [`PartitionReader`]. The name of Kafka's setting stands in parentheses.
#[derive(Debug, Clone)]
pub struct ReaderConfig {
    /// Which records the reader gets (`isolation.level`). Default [`Isolation::ReadCommitted`].
    pub isolation: Isolation,
    /// The number of bytes that each leader may send before the caller asks for them. Default 16 MiB.
    pub credit_bytes: u64,
    /// The size of one chunk in bytes (`max.partition.fetch.bytes`). Default 1 MiB, at most 8 MiB. A larger
    /// batch arrives whole.
    pub max_chunk_bytes: u32,
    /// Whether the reader verifies the checksum of each batch (`check.crcs`). Default true.
    pub check_crcs: bool,
    /// What to do when an offset is outside the log (`auto.offset.reset`). Default [`OffsetReset::None`].
    pub offset_reset: OffsetReset,
}

crate::setters::setters!(ReaderConfig {
    isolation: Isolation,
    credit_bytes: u64,
    max_chunk_bytes: u32,
    check_crcs: bool,
    offset_reset: OffsetReset,
});

impl Default for ReaderConfig {
    fn default() -> ReaderConfig {
        ReaderConfig {
            isolation: Isolation::default(),
            credit_bytes: 16 << 20,
            max_chunk_bytes: 1 << 20,
            check_crcs: true,
            offset_reset: OffsetReset::default(),
        }
    }
}

/// Reads any number of partitions, with one stream to each leader. With a [rack](crate::ClientConfig::rack), it reads
/// from the replicas in that rack.
///
/// Each record from the start position on is returned once, and in order within its partition, even if
/// streams break or leaders change. The caller keeps the positions: to continue after a restart, store a
/// [`bookmark`](Self::bookmark) after each chunk, and pass it to [`assign_bookmark`](Self::assign_bookmark).
///
/// If a topic is deleted and created again, the reader continues at the beginning of the new topic.
/// [`take_changes`](Self::take_changes) reports this.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use thalweg_client::{ReaderConfig, Start};
/// use thalweg_types::{Offset, PartitionId};
///
/// let mut reader = client.reader(ReaderConfig::default()).await?;
/// reader.assign("orders", PartitionId(0), Start::Offset(Offset(1_000))).await?;
/// reader.assign("orders", PartitionId(1), Start::Latest).await?;
/// let chunk = reader.next().await?;
/// println!("{}-{}: next offset {}", chunk.topic, chunk.partition, chunk.next_offset);
/// # Ok(())
/// # }
/// ```
pub struct PartitionReader {
    client: Client,
    config: ReaderConfig,
    rack: Option<Arc<str>>,
    assignments: Assignments,
    links: HashMap<Arc<str>, Link>,
    /// Errors of partitions that the caller has not seen yet. At most one for each partition.
    errors: VecDeque<ReadError>,
    /// The running search for leaders.
    search: Option<Search>,
    search_not_before: Pin<Box<Sleep>>,
    leader_watch: LeaderWatch,
    /// New positions that were not reported yet. At most one for each partition.
    resets: VecDeque<Reset>,
    /// The topics whose partitions are all read, as last seen.
    whole_topics: BTreeMap<TopicName, KnownTopic>,
    /// Reports changes of the topics in `whole_topics`.
    topic_watch: Option<TopicWatch>,
    changes: Changes,
    backoff: Backoff,
    /// The index of the link to poll first. It changes with each poll, so that all links get their turn.
    turn: usize,
    /// Whether a consumer group manages the partitions. Then a broker that does not know a partition only
    /// lags behind.
    group_managed: bool,
}

/// What the reader reports to its caller.
pub(crate) enum ReaderEvent {
    Chunk(Chunk),
    Reset(Reset),
    Move(Move),
}

/// A partition continues at another position. No data has arrived from there yet.
pub(crate) struct Reset {
    pub(crate) at: TopicPartition,
    pub(crate) offset: Offset,
    /// The id of the new topic, if the topic was deleted and created again. `None` if the position was
    /// outside the log.
    pub(crate) new_topic: Option<TopicId>,
}

impl PartitionReader {
    pub(crate) fn new(
        client: Client,
        config: ReaderConfig,
        rack: Option<Arc<str>>,
    ) -> Result<PartitionReader, ClientError> {
        if config.credit_bytes == 0 {
            return Err(ConfigError::new(
                "credit_bytes",
                "without credit the brokers send nothing; raise it",
            )
            .into());
        }
        if config.max_chunk_bytes == 0 || config.max_chunk_bytes > MAX_CHUNK_BYTES {
            let reason = format!("it must be between 1 and {MAX_CHUNK_BYTES}");
            return Err(ConfigError::new("max_chunk_bytes", reason).into());
        }
        // A reader with a rack must notice soon when a follower there is in sync again, or is not any more.
        let max_age = client.config().metadata_max_age;
        let leader_watch =
            LeaderWatch::new(if rack.is_some() { max_age.min(STAY_AT_LEADER / 2) } else { max_age });
        let backoff = Backoff::new(client.config().retry_backoff, client.config().retry_backoff_max);
        Ok(PartitionReader {
            client,
            config,
            rack,
            assignments: Assignments::default(),
            links: HashMap::new(),
            errors: VecDeque::new(),
            search: None,
            search_not_before: Box::pin(tokio::time::sleep_until(Instant::now())),
            leader_watch,
            resets: VecDeque::new(),
            whole_topics: BTreeMap::new(),
            topic_watch: None,
            changes: Changes::default(),
            backoff,
            turn: 0,
            group_managed: false,
        })
    }

    /// Reads a partition from `start` on. If the partition is already assigned, its position changes.
    pub async fn assign(
        &mut self,
        topic: &str,
        partition: PartitionId,
        start: Start,
    ) -> Result<(), ReadError> {
        let metadata = self.client.metadata(topic).await?;
        if metadata.partition(partition).is_none() {
            let metadata = self.client.refresh(topic).await?;
            if metadata.partition(partition).is_none() {
                return Err(ClientError::from(crate::client::unknown_partition(&metadata, partition)).into());
            }
        }
        let (offset, topic_id) = match start {
            // The caller's offset belongs to the present topic, whatever its id is.
            Start::Offset(offset) => (offset, None),
            _ => {
                let isolation = self.config.isolation;
                let find = |id| resolve(&self.client, topic, id, partition, start, isolation);
                in_present_topic(&self.client, topic, find).await?
            }
        };
        let key = (metadata.name.clone(), partition);
        self.release(key.clone());
        self.assignments.assign_in_topic(key, topic_id, offset, LeaderEpoch::NONE);
        // A new partition does not wait for the retry pause of another one.
        self.search_at(Instant::now());
        Ok(())
    }

    /// Reads all partitions of a topic from `start` on. Partitions that are added later are read from their
    /// beginning.
    pub async fn assign_topic(&mut self, topic: &str, start: Start) -> Result<(), ReadError> {
        let metadata = self.client.refresh(topic).await?;
        for partition in &metadata.partitions {
            self.assign(topic, partition.partition, start).await?;
        }
        self.whole_topics.insert(metadata.name.clone(), metadata.known());
        self.topic_watch = Some(topic_watch::watch_topics(self.client.clone(), self.whole_topics.keys()));
        Ok(())
    }

    /// Returns the positions in a topic after the last chunk of [`next`](Self::next). `None` if the topic is not
    /// assigned, and possibly before the first chunk if it was assigned at an offset.
    pub fn bookmark(&self, topic: &str) -> Option<Bookmark> {
        self.assignments.bookmark(&TopicName::new(topic).ok()?)
    }

    /// Like [`assign_topic`](Self::assign_topic), but resumes at a [`bookmark`](Self::bookmark). Partitions that were
    /// added since start at offset 0. Fails with `OFFSET_OUT_OF_RANGE` if the topic has another id. Records that were
    /// deleted or replaced since are handled as [`ReaderConfig::offset_reset`] says.
    pub async fn assign_bookmark(&mut self, topic: &str, bookmark: &Bookmark) -> Result<(), ReadError> {
        let Bookmark { topic_id, positions } = bookmark;
        let metadata = self.client.refresh(topic).await?;
        if metadata.id != *topic_id {
            let message = format!(
                "the bookmark is not from the present topic {topic}, which may have been created again; start with a new one"
            );
            return Err(ClientError::from(ApiError::new(ErrorCode::OffsetOutOfRange, message)).into());
        }
        if let Some(unknown) = positions.keys().find(|partition| metadata.partition(**partition).is_none()) {
            return Err(ClientError::from(crate::client::unknown_partition(&metadata, *unknown)).into());
        }
        self.assign_topic(topic, Start::Earliest).await?;
        for partition in metadata.partitions.iter().map(|one| one.partition) {
            let (offset, epoch) =
                positions.get(&partition).copied().unwrap_or((Offset(0), LeaderEpoch::NONE));
            let at = TopicPartition::new(metadata.name.clone(), partition);
            self.read_from(&at, Some(*topic_id), offset, epoch);
        }
        Ok(())
    }

    /// Stops reading all partitions of a topic, and drops their data that was read ahead.
    pub fn unassign_topic(&mut self, topic: &str) {
        let Ok(topic) = TopicName::new(topic) else { return };
        for key in self.assignments.of(&topic) {
            self.release(key.clone());
            self.assignments.remove(&key);
        }
        if self.whole_topics.remove(&topic).is_some() {
            let has_more = !self.whole_topics.is_empty();
            self.topic_watch =
                has_more.then(|| topic_watch::watch_topics(self.client.clone(), self.whole_topics.keys()));
        }
    }

    /// Returns the changes in the topics since the last call, in order: records that were deleted before they
    /// were read, topics that were deleted and created again, and new partitions.
    ///
    /// All returned changes happened before the last chunk of [`next`](Self::next). If the application does
    /// not ask, the oldest changes are dropped.
    pub fn take_changes(&mut self) -> Vec<TopicChange> {
        self.changes.take()
    }

    /// Changes the position of an assigned partition. The same as [`assign`](Self::assign).
    pub async fn seek(&mut self, topic: &str, partition: PartitionId, start: Start) -> Result<(), ReadError> {
        self.assign(topic, partition, start).await
    }

    /// Stops reading a partition, and drops its data that was read ahead.
    pub async fn unassign(&mut self, topic: &str, partition: PartitionId) -> Result<(), ReadError> {
        if let Some(key) = self.key(topic, partition) {
            self.release(key.clone());
            self.assignments.remove(&key);
        }
        Ok(())
    }

    /// Stops reading a partition until [`resume`](Self::resume). The partition keeps its position. Data that
    /// was read ahead is dropped, and read again later.
    pub fn pause(&mut self, topic: &str, partition: PartitionId) {
        if let Some(key) = self.key(topic, partition) {
            self.release(key.clone());
            self.assignments.pause(&key);
        }
    }

    /// Continues to read a paused partition.
    pub fn resume(&mut self, topic: &str, partition: PartitionId) {
        if let Some(key) = self.key(topic, partition) {
            self.assignments.resume(&key);
            self.search_at(Instant::now());
        }
    }

    /// The offset at which the partition's next chunk starts. `None` if the partition is not assigned.
    pub fn position(&self, topic: &str, partition: PartitionId) -> Option<Offset> {
        let key = self.key(topic, partition)?;
        self.assignments.position(&key)
    }

    /// Explains why an assigned partition cannot be read at the moment, for example because its broker is
    /// down, it has no leader, or the object store fails. `None` while every stream is open and without an
    /// error, even if no data arrives.
    ///
    /// The state changes only during [`next`](Self::next), so call this after waiting there.
    pub fn last_failure(&self) -> Option<String> {
        let open = |endpoint: &Arc<str>| self.links.get(endpoint).is_some_and(Link::is_open);
        let ((topic, partition), why) = self.assignments.failure(open)?;
        Some(format!("{topic}-{partition} is not read at the moment: {why}"))
    }

    /// Waits for the next chunk of any assigned partition. The chunk is never empty. Without assigned
    /// partitions this waits for ever. Cancel safe.
    ///
    /// The reader itself handles broken streams and changes of leaders. After an error that names a
    /// partition, that partition waits for a new [`assign`](Self::assign), and the others continue.
    pub async fn next(&mut self) -> Result<Chunk, ReadError> {
        let receiving = Receiving::begin(self.client.tracing());
        loop {
            if let ReaderEvent::Chunk(chunk) = self.next_event().await? {
                receiving.chunk(self.receiver(), &chunk);
                return Ok(chunk);
            }
        }
    }

    /// Like [`next`](Self::next), for a consumer: without a span, and with resets of positions.
    pub(crate) async fn next_event(&mut self) -> Result<ReaderEvent, ReadError> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    fn receiver(&self) -> Receiver<'_> {
        let client = &self.client;
        Receiver { tracing: client.tracing(), client_id: &client.config().client_id, group: None }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<ReaderEvent, ReadError>> {
        loop {
            if let Some(error) = self.errors.pop_front() {
                return Poll::Ready(Err(error));
            }
            if let Some(reset) = self.resets.pop_front() {
                return Poll::Ready(Ok(ReaderEvent::Reset(reset)));
            }
            if let Some(event) = self.poll_links(cx) {
                return Poll::Ready(Ok(event));
            }
            let searched = self.poll_search(cx) | self.poll_leader_watch(cx) | self.poll_topic_watch(cx);
            if self.errors.is_empty() && !searched {
                return Poll::Pending;
            }
        }
    }

    /// Polls each link for data. The first link changes with each call.
    fn poll_links(&mut self, cx: &mut Context<'_>) -> Option<ReaderEvent> {
        let endpoints: Vec<Arc<str>> = self.links.keys().cloned().collect();
        let count = endpoints.len();
        self.turn = self.turn.wrapping_add(1);
        for index in 0..count {
            let endpoint = &endpoints[(self.turn.wrapping_add(index)) % count];
            for polled in 0.. {
                if polled == MAX_MESSAGES_PER_TURN {
                    // The link may have more data, so it has not registered the waker. The task must wake
                    // itself.
                    cx.waker().wake_by_ref();
                    break;
                }
                let Some(link) = self.links.get_mut(endpoint) else { break };
                let Poll::Ready(event) = link.poll(cx) else { break };
                let is_forwarded = link.is_forwarded;
                match event {
                    Ok(data) => {
                        let taken = self.assignments.accept(&data, self.config.check_crcs);
                        if matches!(taken, Accepted::Chunk(_) | Accepted::Moved(_)) {
                            self.changes.note_lost(&data.lost);
                        }
                        match taken {
                            Accepted::Chunk(chunk) => {
                                self.backoff.reset();
                                return Some(ReaderEvent::Chunk(chunk));
                            }
                            Accepted::Moved(moved) => return Some(ReaderEvent::Move(moved)),
                            Accepted::Nothing => {}
                            Accepted::Refused(key, error) => {
                                if is_forwarded && error.code == ErrorCode::LeaderNotAvailable {
                                    self.assignments.doubt(&key);
                                }
                                if data.skipped.is_some() {
                                    // The broker has not stopped sending the partition.
                                    self.release(key.clone());
                                }
                                self.refused(&key, error);
                            }
                            // The broker verifies the first batch of each assignment. So a new assignment
                            // lets the broker notice the damage and copy the records from another replica.
                            Accepted::Broken(key, error @ ReadError::Corrupt { .. })
                                if self.assignments.failing_for(&key, Instant::now()) < REPAIR_WITHIN =>
                            {
                                self.release(key.clone());
                                self.assignments.leave_follower(&key);
                                self.assignments.failed(&key, error.to_string());
                                self.assignments.search(&key, SearchMode::Cached);
                                self.pause_search();
                            }
                            Accepted::Broken(key, error) => {
                                self.release(key.clone());
                                self.assignments.park(&key);
                                self.errors.push_back(error);
                            }
                        }
                    }
                    Err(why) => {
                        tracing::info!(%endpoint, reason = why, "fetch stream ended");
                        self.links.remove(endpoint);
                        self.assignments.lost(endpoint, &why);
                        self.pause_search();
                        break;
                    }
                }
            }
        }
        if count > 0 && !self.errors.is_empty() {
            cx.waker().wake_by_ref();
        }
        None
    }

    /// Handles a leader's error for a partition. The leader has stopped sending the partition.
    fn refused(&mut self, key: &Key, error: ApiError) {
        // If a broker has forwarded the stream, the error is the leader's.
        let is_about_follower = matches!(error.code, ErrorCode::NotLeader | ErrorCode::LeaderNotAvailable);
        if is_about_follower && self.assignments.leave_follower(key) {
            self.assignments.search(key, SearchMode::Cached);
            return;
        }
        match (error.code, &error.detail) {
            // Records that were read are lost, and the log has other records in their place. With an
            // `offset_reset`, continue with those, so that none is missed.
            (
                ErrorCode::OffsetOutOfRange,
                Some(Detail::OffsetRange { requested, parted_at: Some(at), .. }),
            ) => {
                let (topic, partition, parted_at) = (key.0.clone(), key.1, *at);
                if self.config.offset_reset == OffsetReset::None {
                    self.assignments.park(key);
                    let requested = *requested;
                    self.errors.push_back(ReadError::Parted { topic, partition, requested, parted_at });
                    return;
                }
                tracing::warn!(%topic, %partition, offset = %at, "records that were read are lost; reading on from there");
                self.assignments.search(key, SearchMode::Reset(Start::Offset(parted_at)));
            }
            (ErrorCode::OffsetOutOfRange, _)
                if self.config.offset_reset != OffsetReset::None && error.deleted_records().is_some() =>
            {
                let Some(skipped) = error.deleted_records() else { return };
                let at = TopicPartition::new(key.0.clone(), key.1);
                self.changes.note(TopicChange::RecordsDeleted {
                    at,
                    first: skipped.first,
                    next: skipped.next,
                });
                self.assignments.search(key, SearchMode::Reset(Start::Offset(skipped.next)));
            }
            (ErrorCode::OffsetOutOfRange, detail) => match self.config.offset_reset {
                OffsetReset::None => {
                    let range = match detail {
                        Some(Detail::OffsetRange { log_start, high_watermark, .. }) => {
                            (*log_start, *high_watermark)
                        }
                        _ => (Offset::NONE, Offset::NONE),
                    };
                    let requested = self.assignments.position(key).unwrap_or(Offset::NONE);
                    self.assignments.park(key);
                    self.errors.push_back(ReadError::out_of_range(key, requested, range));
                }
                OffsetReset::Earliest => self.assignments.search(key, SearchMode::Reset(Start::Earliest)),
                OffsetReset::Latest => self.assignments.search(key, SearchMode::Reset(Start::Latest)),
            },
            (ErrorCode::NotLeader, Some(Detail::NotLeader { leader, endpoint, epoch })) => {
                let cache = self.client.cache();
                if cache.apply_leader_hint(key.0.as_str(), key.1, *leader, endpoint, *epoch)
                    && self.backoff.is_fresh()
                {
                    self.backoff.next_pause(rand::random());
                    self.assignments.search(key, SearchMode::Cached);
                } else {
                    self.assignments.search(key, SearchMode::Refresh);
                    self.pause_search();
                }
            }
            _ if error.retriable() != thalweg_types::Retriable::No => {
                tracing::debug!(topic = %key.0, partition = %key.1, %error, "fetch refused; it is tried again");
                self.retry(key, error.into());
            }
            _ => {
                self.assignments.park(key);
                self.errors.push_back(ReadError::refused(key, error));
            }
        }
    }

    /// Sets whether a consumer group manages the partitions. If so, the reader searches for an unknown
    /// partition until the group takes it away.
    pub(crate) fn set_group_managed(&mut self, group_managed: bool) {
        self.group_managed = group_managed;
    }

    /// Tries a partition again after a pause. If the partition has been unknown for `request_timeout`,
    /// reports the error instead.
    fn retry(&mut self, key: &Key, error: ClientError) {
        self.assignments.leave_follower(key);
        self.assignments.failed(key, error.to_string());
        let limit = self.client.config().request_timeout;
        let unknown = matches!(error.code(), Some(ErrorCode::UnknownTopic | ErrorCode::UnknownPartition));
        if unknown && !self.group_managed && self.assignments.failing_for(key, Instant::now()) >= limit {
            self.assignments.park(key);
            self.errors.push_back(error.into());
            return;
        }
        self.assignments.search(key, SearchMode::Refresh);
        self.pause_search();
    }

    /// Tells the current leader to stop sending a partition.
    fn release(&mut self, key: Key) {
        // Drops a waiting reset, because it belongs to the old position.
        self.resets.retain(|reset| (&reset.at.topic, reset.at.partition) != (&key.0, key.1));
        if let Some(endpoint) = self.assignments.detach(&key)
            && let Some(link) = self.links.get_mut(&endpoint)
        {
            link.unassign(&key);
        }
    }

    /// Reads a partition from an offset on, after a record with leader epoch `epoch`. `topic` is the topic's
    /// id. If the partition is already assigned, its position changes. Does not wait.
    pub(crate) fn read_from(
        &mut self,
        at: &TopicPartition,
        topic: Option<TopicId>,
        offset: Offset,
        epoch: LeaderEpoch,
    ) {
        let key = (at.topic.clone(), at.partition);
        self.release(key.clone());
        let topic = topic.filter(|id| *id != TopicId::default());
        self.assignments.assign_in_topic(key, topic, offset, epoch);
        self.search_at(Instant::now());
    }

    /// Stops reading a partition, and drops its data that was read ahead.
    pub(crate) fn forget(&mut self, at: &TopicPartition) {
        let key = (at.topic.clone(), at.partition);
        self.release(key.clone());
        self.assignments.remove(&key);
    }

    fn key(&self, topic: &str, partition: PartitionId) -> Option<Key> {
        Some((TopicName::new(topic).ok()?, partition))
    }
}
