//! [`Cut`]: the state of a cluster at one moment, as exports read it.

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use std::fmt::Display;
use thalweg_cluster_logs::CallFuture;
use thalweg_proto::ApiError;
use thalweg_types::access::AccessRule;
use thalweg_types::batch::{BatchError, BatchIter, BatchRef, RecordView};
use thalweg_types::shard::{LEASE_MARKER, RecordError};
use thalweg_types::transaction::Outcome;
use thalweg_types::{ErrorCode, Offset, PartitionId, ProducerEpoch, ProducerId, Timestamp, TopicId};

/// The largest size of an internal topic's batch after decompression.
const MAX_INFLATED_BYTES: usize = 64 << 20;

/// The internal topics and the access rules of a cluster, as a power failure could have left them.
pub trait Cut: Send + Sync {
    /// The id of the cluster.
    fn cluster_id(&self) -> &str;

    /// The time at which this cluster has begun to restore it.
    fn restored_at(&self) -> Timestamp;

    /// The access rules.
    fn access_rules(&self) -> Vec<AccessRule>;

    /// Whether a group or queue belongs to the cut. Fails if it should, but its state must not be shown.
    fn has_reader(&self, _id: &str) -> Result<bool, ApiError> {
        Ok(true)
    }

    /// The number of partitions of an internal topic. 0 if there is no such topic.
    fn shard_count(&self, topic: &str) -> usize;

    /// The batches of a partition of an internal topic, in order.
    fn read<'a>(&'a self, topic: &'a str, shard: PartitionId) -> BoxStream<'a, Result<Bytes, ApiError>>;

    /// How a transaction ends that is open in a partition of an internal topic.
    fn outcome<'a>(
        &'a self,
        topic: &'a str,
        shard: PartitionId,
        open: OpenTransaction,
    ) -> CallFuture<'a, Outcome>;

    /// The id of the topic with this name and the end of its partition, if the cut lacks records after that end.
    fn early_end(&self, topic: &str, partition: PartitionId) -> Option<(TopicId, Offset)>;
}

/// A transaction without a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// The epoch of its batches.
    pub producer_epoch: ProducerEpoch,
    /// The number of the producer's marker before it.
    pub last_marker: i32,
}

/// The partitions of an internal topic.
pub fn shards(cut: &dyn Cut, topic: &str) -> impl Iterator<Item = PartitionId> + use<> {
    (0..).map(PartitionId).take(cut.shard_count(topic))
}

/// Passes the key and the value of each record of a shard to `apply`, in order. Skips the markers of leases, and
/// records of unknown kinds.
pub async fn replay(
    cut: &dyn Cut,
    topic: &str,
    shard: PartitionId,
    mut apply: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), RecordError> + Send,
) -> Result<(), ApiError> {
    let mut reads = cut.read(topic, shard);
    while let Some(bytes) = reads.try_next().await? {
        for batch in BatchIter::new(&bytes) {
            let mut malformed = None;
            let each = |record: &RecordView<'_>| {
                if let Some(Err(error @ RecordError::Malformed(_))) = record
                    .key
                    .filter(|key| *key != LEASE_MARKER.to_be_bytes())
                    .map(|key| apply(key, record.value))
                {
                    malformed = Some(error);
                }
            };
            batch
                .and_then(|batch| records_of(&batch, each))
                .map_err(|error| unreadable(topic, shard, error))?;
            malformed.map_or(Ok(()), |error| Err(unreadable(topic, shard, error)))?;
            tokio::task::consume_budget().await;
        }
    }
    Ok(())
}

/// Passes each record of an internal topic's batch to `each`. A marker has none.
pub fn records_of(batch: &BatchRef<'_>, mut each: impl FnMut(&RecordView<'_>)) -> Result<(), BatchError> {
    if !batch.header.attributes.is_control() {
        for record in batch.records(&mut Vec::new(), MAX_INFLATED_BYTES)? {
            each(&record?);
        }
    }
    Ok(())
}

/// The error for a shard whose saved records make no sense.
pub fn unreadable(topic: &str, shard: PartitionId, cause: impl Display) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, format!("the saved {topic}-{shard} cannot be read: {cause}"))
}
