//! [`Logs`]: the interface through which features use the partitions of the cluster.

use crate::{BrokerContext, CallFuture};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use thalweg_partition::{ReadBound, errors};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::stored_read::Ends;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, Timestamp, TopicId};
use tokio::time::Instant;

/// The most partitions of one read or one lookup of offsets.
pub const MAX_PARTITIONS: usize = 10_000;

/// The logs of all partitions in the cluster.
///
/// ```text
///       log start           last stable offset       high watermark        log end
///   ────────┼───────────────────────┼───────────────────────┼─────────────────┼──► offsets
///   deleted │ all transactions have │ may belong to an open │ not replicated  │
///           │ ended                 │ transaction           │ yet: not visible│
/// ```
///
/// # Contract
///
/// - **Any partition.** A call finds the leader, and retries until its deadline while the leader changes. A
///   read retries at most for its `max_wait` or 5 s, whichever is longer, and only while it has no batches. A
///   read of several partitions may also report a change of the leader during its wait as an error.
/// - **Order.** An append that begins after another one has returned gets higher offsets.
/// - **Gaps.** Not every offset has a record: compaction, transaction markers and aborted transactions leave
///   gaps. Always continue at [`ReadBatches::next_offset`].
/// - **Topic ids.** With a [`topic_id`](PartitionRef::topic_id), a call never reaches another topic of the
///   same name. It fails with `UNKNOWN_TOPIC`.
/// - **Errors.** A partition that fails has the error in its own result, and does not fail the others. Each
///   [`ApiError`] says whether a retry can help.
/// - **Permissions.** The calls act for the broker. A feature checks its caller's permissions first.
/// - **Cancellation.** A dropped read or lookup has no effect. A dropped append may still be written.
///
/// `thalweg_memory_logs::contract` checks an implementation.
pub trait Logs: Send + Sync {
    /// The broker that makes the calls.
    fn context(&self) -> &BrokerContext;

    /// Appends records, and returns their offsets when all in-sync replicas have them (`acks=all`).
    ///
    /// The records pass the same checks as those of a client, and internal topics refuse them. After an error
    /// with [`ApiError::maybe_written`], they may be in the log. The call never writes them twice.
    fn append(&self, request: AppendRequest) -> CallFuture<'_, Range<Offset>>;

    /// Reads whole batches, without transaction markers. Waits for `min_bytes`, at most for `max_wait`.
    ///
    /// A partition with nothing at its offset yet has no result. An offset below the log start or above the
    /// log end gives `OFFSET_OUT_OF_RANGE`, and a negative one `INVALID_REQUEST`. A partition's error ends
    /// the wait. A follower can lack the newest acknowledged records for a moment.
    ///
    /// Errors of the whole call: `THROTTLED`, `INVALID_REQUEST`.
    fn read(&self, request: ReadRequest) -> CallFuture<'_, ReadResponse>;

    /// Looks up one offset in each partition, at its leader. The results are in the order of the request, and
    /// reflect every append that has returned.
    ///
    /// Errors of the whole call: `INVALID_REQUEST`.
    fn offsets(&self, request: OffsetsRequest) -> CallFuture<'_, Vec<Result<FoundOffset, ApiError>>>;

    /// The log start of a partition, if this broker leads it.
    fn local_log_start(&self, partition: &PartitionRef) -> Option<Offset>;

    /// Whether the controllers may have lost a topic that the metadata lacks, so that its data is set aside.
    fn may_be_set_aside<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, bool>;
}

/// Those of `topics` that are deleted. After a loss of metadata, coordinators describe their state in all missing
/// topics, because only brokers know which of them are set aside.
pub async fn deleted_topics(logs: &dyn Logs, topics: BTreeSet<&String>) -> BTreeSet<String> {
    let image = logs.context().metadata.snapshot();
    let mut deleted = BTreeSet::new();
    for topic in topics {
        if image.was_recovered() && image.topic(topic).is_none() && !logs.may_be_set_aside(topic).await {
            deleted.insert(topic.clone());
        }
    }
    deleted
}

/// A partition as a caller names it. It need not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRef {
    /// The topic's name.
    pub topic: String,
    /// The topic's id. `None` stands for any topic with this name.
    pub topic_id: Option<TopicId>,
    /// The partition's index.
    pub index: PartitionId,
}

impl PartitionRef {
    /// A partition of whichever topic has this name.
    pub fn named(topic: impl Into<String>, index: PartitionId) -> PartitionRef {
        PartitionRef { topic: topic.into(), topic_id: None, index }
    }

    /// Reads the fields of a message, in which an empty id means none.
    ///
    /// Errors: `INVALID_REQUEST`.
    pub fn from_fields(topic: &str, topic_id: &[u8], index: i32) -> Result<PartitionRef, ApiError> {
        let topic_id = match topic_id.try_into() {
            Ok(id) => Some(TopicId(id)),
            Err(_) if topic_id.is_empty() => None,
            Err(_) => return Err(ApiError::invalid("topic_id", "a topic's id has 16 bytes")),
        };
        Ok(PartitionRef { topic: topic.to_owned(), topic_id, index: PartitionId(index) })
    }

    /// The topic's id as a field of a message.
    pub fn topic_id_field(&self) -> Bytes {
        self.topic_id.map(|id| Bytes::copy_from_slice(&id.0)).unwrap_or_default()
    }
}

/// The isolation level of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// All records below the high watermark.
    ReadUncommitted,
    /// The records below the last stable offset, without those of aborted transactions.
    ReadCommitted,
}

impl Isolation {
    /// Reads the field `isolation_level` of a request.
    ///
    /// Errors: `INVALID_REQUEST`.
    pub fn from_field(number: i32) -> Result<Isolation, ApiError> {
        Ok(match crate::read::read_bound(number)? {
            ReadBound::LastStable => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        })
    }

    /// The value for the field `isolation_level`.
    pub fn to_field(self) -> i32 {
        match self {
            Isolation::ReadUncommitted => v1::IsolationLevel::ReadUncommitted.into(),
            Isolation::ReadCommitted => v1::IsolationLevel::ReadCommitted.into(),
        }
    }

    /// The offset at which a log ends for such a reader.
    pub fn end(self, ends: &Ends) -> Offset {
        match self {
            Isolation::ReadUncommitted => ends.high_watermark,
            Isolation::ReadCommitted => ends.last_stable_offset,
        }
    }
}

/// The arguments of [`Logs::append`].
#[derive(Debug, Clone)]
pub struct AppendRequest {
    /// The partition.
    pub partition: PartitionRef,
    /// The records.
    pub records: NewRecords,
    /// When to give up, if that is earlier than the default timeout of a write.
    pub deadline: Option<Instant>,
}

/// Records to append. There is at least one.
#[derive(Debug, Clone)]
pub enum NewRecords {
    /// Records that the leader encodes with the topic's codec. If they exceed `max.message.bytes` together,
    /// they become several batches, and other writers' records can come between those.
    Plain(Vec<v1::Record>),
    /// One encoded batch. It is appended whole or not at all.
    Batch(Bytes),
}

/// The arguments of [`Logs::read`].
#[derive(Debug, Clone)]
pub struct ReadRequest {
    /// The partitions, from 1 to [`MAX_PARTITIONS`]. Earlier ones get their share of `max_bytes` first.
    pub partitions: Vec<ReadPosition>,
    /// The isolation level.
    pub isolation: Isolation,
    /// The replicas that may serve the read.
    pub source: ReadSource,
    /// Whether the batches that are for one queue are returned. Otherwise they are gaps.
    pub with_redriven_jobs: bool,
    /// The bytes to wait for.
    pub min_bytes: usize,
    /// The size limit of the response. The first batch is returned whatever its size.
    pub max_bytes: usize,
    /// The longest wait for `min_bytes`.
    pub max_wait: Duration,
    /// When the call must have ended.
    pub deadline: Option<Instant>,
}

impl ReadRequest {
    /// A read of one partition at the nearest replica, with `read_uncommitted` and without a wait.
    pub fn one(partition: PartitionRef, offset: Offset, max_bytes: usize) -> ReadRequest {
        ReadRequest {
            partitions: vec![ReadPosition {
                partition,
                offset,
                last_epoch: None,
                max_bytes: Some(max_bytes),
            }],
            isolation: Isolation::ReadUncommitted,
            source: ReadSource::Nearest,
            with_redriven_jobs: false,
            min_bytes: 1,
            max_bytes,
            max_wait: Duration::ZERO,
            deadline: None,
        }
    }
}

/// The position from which one partition is read.
#[derive(Debug, Clone)]
pub struct ReadPosition {
    /// The partition.
    pub partition: PartitionRef,
    /// The first wanted offset.
    pub offset: Offset,
    /// The leader epoch of the last batch that the reader has. If an unclean election has removed that batch,
    /// the read fails with `OFFSET_OUT_OF_RANGE`, which names the offset at which the logs diverge.
    pub last_epoch: Option<LeaderEpoch>,
    /// The size limit for this partition. `None`: the broker's default.
    pub max_bytes: Option<usize>,
}

/// The replicas that may serve a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadSource {
    /// An in-sync replica on this broker, or else one in its rack, or else the leader.
    Nearest,
    /// The leader, on whichever broker it is.
    Leader,
    /// Only this broker, as the leader: otherwise the result is `NOT_LEADER` or `LEADER_NOT_AVAILABLE`. This
    /// is for readers that track every offset, so markers and aborted records end the wait too. A read of
    /// 0 bytes returns no batch: it only checks that the log has the position. Such reads are for coordinators,
    /// so they use the memory for other servers.
    LocalLeader,
}

/// The result of [`Logs::read`].
#[derive(Debug)]
pub struct ReadResponse {
    /// The partitions that have failed, or whose position has advanced.
    pub partitions: Vec<PartitionRead>,
    /// The memory of the batches. Keep it as long as them.
    pub charge: Charge,
}

impl ReadResponse {
    /// Takes the result of a read of one partition. `None` if it has nothing at the offset yet.
    pub fn take_one(&mut self) -> Result<Option<ReadBatches>, ApiError> {
        self.partitions.pop().map(|read| read.result).transpose()
    }
}

/// The result of a read for one partition.
#[derive(Debug)]
pub struct PartitionRead {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub index: PartitionId,
    /// The batches, or the reason why the partition cannot be read.
    pub result: Result<ReadBatches, ApiError>,
}

/// Consecutive batches of one partition.
#[derive(Debug, Clone)]
pub struct ReadBatches {
    /// The batches as they are stored. The first one can begin before the wanted offset. Empty if the read
    /// has only passed a gap.
    pub bytes: Bytes,
    /// The offset at which the next read continues.
    pub next_offset: Offset,
    /// The [`last_epoch`](ReadPosition::last_epoch) of the next read.
    pub last_epoch: Option<LeaderEpoch>,
    /// The gaps before `next_offset` whose records the object store has lost.
    pub lost: Vec<thalweg_proto::v1::SkippedRecords>,
    /// The start and the ends of the log.
    pub ends: Ends,
}

/// The arguments of [`Logs::offsets`].
#[derive(Debug, Clone)]
pub struct OffsetsRequest {
    /// The partitions, from 1 to [`MAX_PARTITIONS`].
    pub partitions: Vec<PartitionRef>,
    /// The offset to look up.
    pub query: OffsetQuery,
    /// The isolation level. It decides where the logs end.
    pub isolation: Isolation,
    /// The time limits.
    pub deadlines: Deadlines,
}

/// The time limits of a call to the leaders of several partitions.
#[derive(Debug, Clone, Copy)]
pub struct Deadlines {
    /// When to stop waiting for partitions that have no leader.
    pub find_leaders: Instant,
    /// When the leaders must have responded.
    pub respond: Instant,
}

impl Deadlines {
    /// How long a listing of several partitions waits for those that have no leader.
    const LISTING_LEADER_WAIT: Duration = Duration::from_secs(3);

    /// The limits of a call that needs all partitions, and ends at `until`.
    pub fn at(until: Instant) -> Deadlines {
        Deadlines { find_leaders: until, respond: until }
    }

    /// The limits of a listing that ends at `until`. With several partitions, both limits are earlier, so
    /// that one unavailable partition does not use up the time of the call.
    pub fn of_listing(partitions: usize, until: Instant) -> Deadlines {
        if partitions <= 1 {
            return Deadlines::at(until);
        }
        let now = Instant::now();
        let half = until.saturating_duration_since(now) / 2;
        Deadlines { find_leaders: now + half.min(Self::LISTING_LEADER_WAIT), respond: now + half }
    }
}

/// An offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start.
    Earliest,
    /// The end of the log for the isolation level.
    Latest,
    /// The first record whose timestamp is not earlier than this one.
    AtTime(Timestamp),
    /// The first record with the highest timestamp of the whole log. Nothing is found if that record is
    /// beyond the end for the isolation level.
    MaxTimestamp,
}

/// The result of a lookup in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset. `None` if a lookup by time finds no record.
    pub offset: Option<Offset>,
    /// The offset after the last acknowledged record, if the leader reports it. It can be above the high watermark.
    pub acknowledged_end: Option<Offset>,
    /// The log start, if the leader reports it.
    pub log_start: Option<Offset>,
    /// The epoch of the leader that has answered.
    pub leader_epoch: LeaderEpoch,
}

impl FoundOffset {
    /// The offset of [`OffsetQuery::Earliest`] or [`OffsetQuery::Latest`], which always exists.
    pub fn required(self) -> Result<Offset, ApiError> {
        self.offset.ok_or_else(|| errors::internal("an offset is missing", "the leader has sent none"))
    }
}

/// The end of each of any number of partitions. `None` if its leader does not report it within five seconds.
pub async fn find_ends(
    logs: &dyn Logs,
    partitions: &[PartitionRef],
    isolation: Isolation,
) -> Vec<Option<FoundOffset>> {
    const LOOKUP_TIME: Duration = Duration::from_secs(5);
    let mut ends = Vec::new();
    for some in partitions.chunks(MAX_PARTITIONS) {
        let request = OffsetsRequest {
            partitions: some.to_vec(),
            query: OffsetQuery::Latest,
            isolation,
            deadlines: Deadlines::of_listing(some.len(), Instant::now() + LOOKUP_TIME),
        };
        let mut results = logs.offsets(request).await.unwrap_or_default().into_iter();
        ends.extend(some.iter().map(|_| results.next().and_then(Result::ok)));
    }
    ends
}
