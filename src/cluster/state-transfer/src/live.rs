//! [`LiveCut`]: reads the state of the running cluster.

use crate::{CALL_TIME, Cut, OpenTransaction};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use thalweg_cluster_logs::logs::{Isolation, PartitionRef, ReadRequest, ReadSource};
use thalweg_cluster_logs::{CallFuture, Logs};
use thalweg_metadata::MetadataImage;
use thalweg_proto::ApiError;
use thalweg_types::access::AccessRule;
use thalweg_types::transaction::Outcome;
use thalweg_types::{Offset, PartitionId, Timestamp, TopicId};
use tokio::time::Instant;

/// The size of one read.
const READ_BYTES: usize = 1 << 20;

/// The committed state of this cluster. Each log is read up to the end that it has at that time, so the state is
/// consistent only with ends of the topics that are looked up afterwards.
pub struct LiveCut<'a> {
    logs: &'a dyn Logs,
    image: Arc<MetadataImage>,
    read_bytes: AtomicUsize,
}

impl<'a> LiveCut<'a> {
    /// Reads nothing yet.
    pub fn new(logs: &'a dyn Logs, image: Arc<MetadataImage>) -> LiveCut<'a> {
        LiveCut { logs, image, read_bytes: AtomicUsize::new(0) }
    }

    /// The bytes that exports have read so far.
    pub fn read_bytes(&self) -> usize {
        self.read_bytes.load(Ordering::Relaxed)
    }

    /// Returns the batches from an offset on, and the next offset unless the log ends there.
    async fn read_from(
        &self,
        partition: PartitionRef,
        offset: Option<Offset>,
    ) -> Result<Option<(Bytes, Option<Offset>)>, ApiError> {
        let Some(offset) = offset else { return Ok(None) };
        let request = ReadRequest {
            isolation: Isolation::ReadCommitted,
            source: ReadSource::Leader,
            deadline: Some(Instant::now() + CALL_TIME),
            ..ReadRequest::one(partition, offset, READ_BYTES)
        };
        let Some(read) = self.logs.read(request).await?.take_one()? else { return Ok(None) };
        self.read_bytes.fetch_add(read.bytes.len(), Ordering::Relaxed);
        // Compaction can replace any record with a later one, so an end that was noted earlier could leave out both.
        let next = Some(read.next_offset).filter(|next| *next < read.ends.last_stable_offset);
        Ok(Some((read.bytes, next)))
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

    fn shard_count(&self, topic: &str) -> usize {
        self.image.topic(topic).map_or(0, |topic| topic.partitions.len())
    }

    fn read<'a>(&'a self, topic: &'a str, shard: PartitionId) -> BoxStream<'a, Result<Bytes, ApiError>> {
        let read = move |offset| self.read_from(PartitionRef::named(topic, shard), offset);
        stream::try_unfold(Some(Offset::ZERO), read).boxed()
    }

    /// The reads have no markers, and no batches of aborted or open transactions.
    fn outcome<'a>(&'a self, _: &'a str, _: PartitionId, _: OpenTransaction) -> CallFuture<'a, Outcome> {
        Box::pin(async { Ok(Outcome::Commit) })
    }

    fn early_end(&self, _: &str, _: PartitionId) -> Option<(TopicId, Offset)> {
        None
    }
}
