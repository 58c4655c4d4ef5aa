//! [`LiveCut`]: reads the state of the running cluster.

use crate::{CALL_TIME, Cut, OpenTransaction};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use thalweg_cluster_logs::logs::{
    Deadlines, Isolation, OffsetQuery, OffsetsRequest, PartitionRef, ReadRequest, ReadSource,
};
use thalweg_cluster_logs::{CallFuture, Logs};
use thalweg_metadata::MetadataImage;
use thalweg_proto::ApiError;
use thalweg_types::access::AccessRule;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::shard::shard_of;
use thalweg_types::transaction::Outcome;
use thalweg_types::{ErrorCode, Offset, PartitionId, Timestamp, TopicId};
use tokio::time::Instant;

/// The size of one read.
const READ_BYTES: usize = 1 << 20;
/// The pause between two reads that an open transaction holds back.
const TRANSACTION_PAUSE: Duration = Duration::from_millis(100);

/// Decides [`Cut::has_reader`].
type ReaderChoice<'a> = &'a (dyn Fn(&str) -> Result<bool, ApiError> + Sync);

/// The committed state of this cluster. Each log is read up to the end that it has at that time, so the state is
/// consistent only with ends of the topics that are looked up afterwards.
pub struct LiveCut<'a> {
    logs: &'a dyn Logs,
    image: Arc<MetadataImage>,
    read_bytes: AtomicUsize,
    has_reader: ReaderChoice<'a>,
    /// The only shard of `__consumer_offsets` that the cut has. `None`: it has all.
    only_shard: Option<PartitionId>,
}

impl<'a> LiveCut<'a> {
    /// Reads nothing yet.
    pub fn new(logs: &'a dyn Logs, image: Arc<MetadataImage>) -> LiveCut<'a> {
        LiveCut { logs, image, read_bytes: AtomicUsize::new(0), has_reader: &|_| Ok(true), only_shard: None }
    }

    /// The same cut with only some groups and queues.
    #[must_use]
    pub fn with_readers(self, has_reader: ReaderChoice<'a>) -> LiveCut<'a> {
        LiveCut { has_reader, ..self }
    }

    /// The same cut with the groups and queues of one shard, which can be read while others cannot.
    #[must_use]
    pub fn with_shard(self, shard: PartitionId) -> LiveCut<'a> {
        LiveCut { only_shard: Some(shard), ..self }
    }

    fn has_shard(&self, topic: &str, shard: PartitionId) -> bool {
        topic != OFFSETS_TOPIC || self.only_shard.is_none_or(|only| only == shard)
    }

    /// The bytes that exports have read so far.
    pub fn read_bytes(&self) -> usize {
        self.read_bytes.load(Ordering::Relaxed)
    }

    /// The end of a shard, with its open transactions.
    async fn high_watermark(&self, partition: PartitionRef) -> Result<Offset, ApiError> {
        let request = OffsetsRequest {
            partitions: vec![partition],
            query: OffsetQuery::Latest,
            isolation: Isolation::ReadUncommitted,
            deadlines: Deadlines::at(Instant::now() + CALL_TIME),
        };
        let found = self.logs.offsets(request).await?.pop().transpose()?;
        Ok(found.and_then(|found| found.offset).unwrap_or_default())
    }

    /// Returns the batches at the start of `offsets`, and the offsets that are left. Waits for an open transaction,
    /// because it hides acknowledged records.
    async fn read_next(
        &self,
        partition: PartitionRef,
        offsets: Range<Offset>,
    ) -> Result<Option<(Bytes, Range<Offset>)>, ApiError> {
        if offsets.is_empty() {
            return Ok(None);
        }
        let until = Instant::now() + CALL_TIME;
        while Instant::now() < until {
            let request = ReadRequest {
                isolation: Isolation::ReadCommitted,
                source: ReadSource::Leader,
                deadline: Some(Instant::now() + CALL_TIME),
                ..ReadRequest::one(partition.clone(), offsets.start, READ_BYTES)
            };
            if let Some(read) = self.logs.read(request).await?.take_one()? {
                self.read_bytes.fetch_add(read.bytes.len(), Ordering::Relaxed);
                // Compaction can replace any record with a later one, so a fixed end could leave out both.
                let end = offsets.end.max(read.ends.last_stable_offset);
                return Ok(Some((read.bytes, read.next_offset..end)));
            }
            tokio::time::sleep(TRANSACTION_PAUSE).await;
        }
        let message = format!("a transaction stays open in {}-{}", partition.topic, partition.index);
        Err(ApiError::new(ErrorCode::OffsetNotAvailable, message))
    }
}

impl Cut for LiveCut<'_> {
    fn cluster_id(&self) -> &str {
        self.image.cluster_id().map_or("", |id| &id.0)
    }

    fn restored_at(&self) -> Timestamp {
        Timestamp::NONE
    }

    fn access_rules(&self) -> Vec<AccessRule> {
        self.image.access().rules().iter().collect()
    }

    fn has_reader(&self, id: &str) -> Result<bool, ApiError> {
        let shards = i32::try_from(self.shard_count(OFFSETS_TOPIC)).unwrap_or(i32::MAX);
        if self.only_shard.is_some_and(|only| only != shard_of(id, shards)) {
            return Ok(false);
        }
        (self.has_reader)(id)
    }

    fn shard_count(&self, topic: &str) -> usize {
        self.image.topic(topic).map_or(0, |topic| topic.partitions.len())
    }

    fn read<'a>(&'a self, topic: &'a str, shard: PartitionId) -> BoxStream<'a, Result<Bytes, ApiError>> {
        if !self.has_shard(topic, shard) {
            return stream::empty().boxed();
        }
        let partition = move || PartitionRef::named(topic, shard);
        let read_to =
            move |end| stream::try_unfold(Offset::ZERO..end, move |rest| self.read_next(partition(), rest));
        stream::once(self.high_watermark(partition())).map_ok(read_to).try_flatten().boxed()
    }

    /// The reads have no markers, and no batches of aborted or open transactions. But pending offsets are plain
    /// records, whose transaction may still abort.
    fn outcome<'a>(&'a self, topic: &'a str, _: PartitionId, _: OpenTransaction) -> CallFuture<'a, Outcome> {
        Box::pin(async move { Ok(if topic == OFFSETS_TOPIC { Outcome::Abort } else { Outcome::Commit }) })
    }

    fn early_end(&self, _: &str, _: PartitionId) -> Option<(TopicId, Offset)> {
        None
    }
}
