//! [`LedShard`]: the log and the state of a shard during one leader epoch.

use super::statistics::ShardStatistics;
use arc_swap::ArcSwap;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_cluster_logs::local::acks::timed_out;
use thalweg_cluster_logs::{BrokerContext, LocalBroker};
use thalweg_delay_rules::stored::{self, Change, Changes, Message};
use thalweg_delay_rules::{Place, Shard, Target};
use thalweg_partition::append::{AppendOptions, Write, append_valid};
use thalweg_partition::errors;
use thalweg_partition::read::{self, Batches, Read, ReadBound, ReadLimits};
use thalweg_partition::replicas::{Partition, Role};
use thalweg_proto::ApiError;
use thalweg_types::batch::{
    BatchHeader, BatchIter, HEADER_LEN, HeadersView, Limits, ProducerStamp, Records, RecordsPosition,
    ValidBatch,
};
use thalweg_types::delay::TimeRange;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, ProducerId, Timestamp, TopicId};
use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard};
use tokio::time::Instant;

/// The size of a read that updates the state.
const REPLAY_BYTES: usize = 1 << 20;
/// Stands for no partition.
const NO_TARGET: Target = Target { topic_id: TopicId([0; 16]), partition: PartitionId(-1) };

/// A shard that this broker leads.
pub struct LedShard {
    local: Arc<LocalBroker>,
    /// The partition of `__delayed`.
    pub partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// Held from a decision until its append, and while the log is replayed. Nobody waits for replicas under
    /// it.
    state: Mutex<Shard>,
    /// The locks of [`lock_topic`](Self::lock_topic) that are in use.
    topic_locks: parking_lot::Mutex<BTreeMap<String, Arc<Mutex<()>>>>,
    /// The statistics for the metrics.
    pub statistics: ArcSwap<ShardStatistics>,
}

/// A waiting record as it is stored.
pub struct StoredRecord<'a> {
    pub message: Message<'a>,
    pub headers: HeadersView<'a>,
    /// When it was stored.
    pub stored: Timestamp,
}

impl LedShard {
    pub fn new(local: Arc<LocalBroker>, partition: Arc<Partition>) -> Result<LedShard, ApiError> {
        let epoch = partition.leading().ok_or_else(leadership_ended)?.leader_epoch;
        Ok(LedShard {
            local,
            partition,
            epoch,
            state: Mutex::default(),
            topic_locks: parking_lot::Mutex::default(),
            statistics: ArcSwap::default(),
        })
    }

    /// Whether this is the shard of the partition's present leader epoch.
    pub fn serves(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(partition, &self.partition) && self.role().is_ok()
    }

    /// The role of the partition, until the leader epoch ends.
    pub fn role(&self) -> Result<Arc<Role>, ApiError> {
        let role = self
            .partition
            .leading()
            .filter(|role| role.leader_epoch == self.epoch && !self.partition.is_retired());
        role.map(|role| Arc::clone(&role)).ok_or_else(leadership_ended)
    }

    /// The present time.
    pub fn now(&self) -> Result<TimeRange, ApiError> {
        present_time(&self.local.context)
    }

    /// Locks the state, and applies the batches that it lacks. They need not be committed: a decision based
    /// on them takes effect only when a later offset is committed.
    pub async fn state(&self) -> Result<MutexGuard<'_, Shard>, ApiError> {
        let mut state = self.state.lock().await;
        state.skip_to(self.partition.log_start());
        while state.next_offset() < self.partition.log().log_end_offset() {
            let from = state.next_offset();
            let read = self.read(from, REPLAY_BYTES).await?;
            for batch in read.pieces.iter().flat_map(|piece| BatchIter::new(piece)) {
                if let Err(error) = batch.and_then(|batch| state.apply(&batch)) {
                    *state = Shard::default();
                    return Err(self.unreadable(error));
                }
            }
            state.skip_to(read.next_offset);
            if state.next_offset() == from {
                break;
            }
            if read.bytes() > REPLAY_BYTES / 2 {
                tokio::task::yield_now().await;
            }
        }
        // After the epoch, the log may have been truncated.
        self.role()?;
        Ok(state)
    }

    async fn read(&self, from: Offset, max_bytes: usize) -> Result<Batches, ApiError> {
        let wanted = Read {
            from,
            bound: ReadBound::LogEnd,
            with_redriven_jobs: true,
            limits: ReadLimits { max_bytes, whole_first: true },
        };
        let read = read::read(&self.partition, wanted, || async {}).await;
        self.role()?;
        read.map_err(|error| self.unreadable(error))
    }

    fn unreadable(&self, cause: impl std::fmt::Display) -> ApiError {
        ApiError::new(
            ErrorCode::StorageError,
            format!("{} cannot be read: {cause}", self.partition.topic_partition()),
        )
    }

    /// Appends a batch. Hold the [`state`](Self::state) meanwhile.
    pub fn append(&self, batch: Bytes, options: AppendOptions<'_>) -> Result<Write, ApiError> {
        let role = self.role()?;
        let limits = Limits { max_batch_bytes: usize::MAX, ..Limits::default() };
        let batch = ValidBatch::check(batch, &limits)
            .map_err(|error| errors::internal("a shard has built a wrong batch", error))?;
        append_valid(&self.partition, &role, &batch, options, self.local.context.clock.moment()).map_err(
            |error| match error.code {
                ErrorCode::FencedLeaderEpoch => leadership_ended(),
                _ => error,
            },
        )
    }

    /// Appends the batch that `build` makes for the log's end. Hold the [`state`](Self::state) meanwhile.
    pub fn append_at_end(&self, build: impl Fn(Offset) -> Result<Bytes, ApiError>) -> Result<(), ApiError> {
        loop {
            let end = self.partition.log().log_end_offset();
            match self.append(build(end)?, AppendOptions { end: Some(end), ..AppendOptions::OWN }) {
                // The key of each record has its offset, and a transaction marker has taken the first one.
                Err(error) if error.code == ErrorCode::OffsetConflict => {}
                appended => return appended.map(drop),
            }
        }
    }

    /// Refuses a change of the records of a mirror topic or a fenced topic. Another cluster decides about these. Hold the
    /// [`state`](Self::state) meanwhile, so that a promotion either sees the change, or it is refused.
    pub fn check_not_read_only(&self, target: Target) -> Result<(), ApiError> {
        let image = self.local.context.metadata.image();
        let reason = image.topic_by_id(target.topic_id).and_then(|topic| topic.read_only_reason());
        reason.map_or(Ok(()), |reason| Err(ApiError::new(ErrorCode::PolicyViolation, reason)))
    }

    /// Appends changes that belong to no transaction. Hold the [`state`](Self::state) meanwhile.
    pub fn change<'a>(&self, all: impl IntoIterator<Item = (Target, Change<'a>)>) -> Result<Write, ApiError> {
        let mut changes = Changes::new(self.local.context.clock.now(), 0);
        for (target, change) in all {
            changes.add(target, &change, &[]);
        }
        self.append(changes.finish(ProducerStamp::NONE), AppendOptions::OWN)
    }

    /// Appends a change without an effect, for a call that has found nothing to change. A former leader does
    /// not know all records, and cannot commit it.
    pub async fn append_no_change(&self) -> Result<(), ApiError> {
        let _state = self.state().await?;
        self.change([(NO_TARGET, Change::Producer(ProducerId::NONE, None))]).map(drop)
    }

    /// Lets one call at a time search and change the records of a topic. A rescheduled record gets a new
    /// offset, so a concurrent search would miss it. Take this lock before the [`state`](Self::state).
    pub async fn lock_topic(&self, topic: &str, until: Instant) -> Result<OwnedMutexGuard<()>, ApiError> {
        let lock = {
            let mut locks = self.topic_locks.lock();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(locks.entry(topic.to_owned()).or_default())
        };
        tokio::time::timeout_at(until, lock.lock_owned()).await.map_err(|_| timed_out())
    }

    /// Waits until all present records of the shard are committed.
    pub async fn committed(&self, until: Instant) -> Result<Write, ApiError> {
        let write = Write::newest(&self.partition, &*self.role()?);
        self.local.partitions.acknowledged(&write, until).await.map(|()| write)
    }

    /// A reader for waiting records.
    pub fn reader(&self) -> Reader<'_> {
        Reader { shard: self, batch: None }
    }
}

/// The present time, by the clocks of this broker and of the controllers.
pub fn present_time(context: &BrokerContext) -> Result<TimeRange, ApiError> {
    let message = "the broker has not compared its clock with the controllers' yet; retry";
    context.clock.range().ok_or_else(|| ApiError::new(ErrorCode::LeaderNotAvailable, message))
}

fn leadership_ended() -> ApiError {
    ApiError::new(ErrorCode::NotLeader, "the leader of the delayed records has changed; retry")
}

/// Reads waiting records. It keeps the last batch, so neighbours are cheap.
pub struct Reader<'a> {
    shard: &'a LedShard,
    batch: Option<OpenBatch>,
}

struct OpenBatch {
    header: BatchHeader,
    body: Bytes,
    /// The offset of the last returned record, and the position after it.
    last: Option<(Offset, RecordsPosition)>,
}

impl Reader<'_> {
    /// The record. `None` if the log does not have it: it is cancelled and compacted, or damaged and given
    /// up.
    pub async fn read(&mut self, Place { offset, .. }: Place) -> Result<Option<StoredRecord<'_>>, ApiError> {
        let shard = self.shard;
        let has_it =
            |batch: &OpenBatch| (batch.header.base_offset..batch.header.next_offset()).contains(&offset);
        if !self.batch.as_ref().is_some_and(has_it) {
            tokio::task::consume_budget().await;
            let bytes = shard.read(offset.max(shard.partition.log_start()), 1).await?.take_joined();
            let header = BatchHeader::parse(&bytes).ok();
            self.batch = header.map(|header| OpenBatch {
                header,
                body: bytes.slice(HEADER_LEN..header.size()),
                last: None,
            });
        }
        let Some(OpenBatch { header, body, last }) = self.batch.as_mut().filter(|batch| has_it(batch)) else {
            return Ok(None);
        };
        let mut records = match last.filter(|(last, _)| *last < offset) {
            Some((_, position)) => Records::resume(header, body, position),
            None => Records::of(*header, body),
        };
        let found = records.find(|record| record.as_ref().map_or(true, |record| record.offset >= offset));
        let Some(record) = found.transpose().map_err(|error| shard.unreadable(error))? else {
            return Ok(None);
        };
        *last = Some((record.offset, records.position()));
        if record.offset != offset {
            return Ok(None);
        }
        Ok(match stored::decode(&record) {
            Some((_, Change::Waiting(_, Some(message)))) => {
                Some(StoredRecord { message, headers: record.headers, stored: record.timestamp })
            }
            _ => None,
        })
    }
}
