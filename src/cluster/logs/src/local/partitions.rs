//! [`LocalPartitions`]: the partitions on this broker, for features that work on their own replicas. This module
//! also exports the types in its signatures.

pub use thalweg_partition::compaction::Compacted;
pub use thalweg_partition::replicas::{CommitHold, Partition};
pub use thalweg_partition::retention::Expired;
pub use thalweg_partition::tier::{BrokerTier, Work};

use super::acks;
use bytes::Bytes;
use std::sync::Arc;
use thalweg_metadata::tier::TierChange;
use thalweg_partition::append::Write;
use thalweg_partition::replicas::Lookup;
use thalweg_partition::tier::TierContext;
use thalweg_partition::{DiskUsage, Engine, compaction, copy, retention};
use thalweg_proto::ApiError;
use thalweg_types::{LeaderEpoch, MetadataVersion, Offset, PartitionId};
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::Instant;

/// Finds the replicas on this broker, and does the work on them that needs more than one [`Partition`].
///
/// No call goes to another broker: use [`Logs`](crate::Logs) or [`at_leader`](super::LocalBroker::at_leader) for
/// a partition that any broker may lead. A leadership can end at any time after a lookup. So note the leader epoch
/// of a partition, and compare it again after each wait.
pub struct LocalPartitions {
    engine: Arc<Engine>,
    tier: Arc<TierContext>,
}

/// Lookups.
impl LocalPartitions {
    pub(super) fn new(engine: Arc<Engine>, tier: Arc<TierContext>) -> LocalPartitions {
        LocalPartitions { engine, tier }
    }

    /// Finds a partition that this broker leads and serves to clients.
    ///
    /// Errors: those of [`not_led`](Self::not_led), and `STORAGE_ERROR`.
    pub fn led(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ApiError> {
        self.engine.led_here(topic, index)
    }

    /// Finds a replica that may serve readers, as the leader or as a follower.
    pub fn readable(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.engine.served_as_follower(topic, index).or_else(|| self.led(topic, index).ok())
    }

    /// Finds an open replica in any role. It may belong to a topic that is being restored, or to a deleted topic
    /// with this name.
    pub fn find(&self, topic: &str, index: PartitionId) -> Option<Arc<Partition>> {
        match self.engine.replicas.find(topic, index) {
            Lookup::Found(partition) => Some(partition),
            Lookup::Failed(_) | Lookup::NotFound => None,
        }
    }

    /// All open replicas.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.engine.replicas.served()
    }

    /// The number of open replicas.
    pub fn count(&self) -> usize {
        self.engine.replicas.len()
    }

    /// All partitions that this broker leads, including those that are being restored.
    pub fn all_led(&self) -> Vec<Arc<Partition>> {
        self.engine.replicas.led_partitions()
    }

    /// The [`led`](Self::led) partitions that may have open transactions. Other partitions cost no time.
    pub fn led_with_transactions(&self) -> Vec<Arc<Partition>> {
        let mut partitions = Vec::new();
        for log in self.engine.replicas.logs().transactional_logs() {
            let at = log.topic_partition();
            let led = self.led(at.topic.as_str(), at.partition.get()).ok();
            partitions.extend(led.filter(|led| Arc::ptr_eq(led.log(), &log)));
        }
        partitions
    }

    /// Watches the metadata version that the replicas have applied. It follows the broker's metadata a moment
    /// later.
    pub fn watch(&self) -> watch::Receiver<MetadataVersion> {
        self.engine.replicas.watch()
    }

    /// The error for a partition that this broker does not lead: `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`,
    /// `LEADER_NOT_AVAILABLE`, or `NOT_LEADER` with the leader.
    pub fn not_led(&self, topic: &str, index: i32) -> ApiError {
        self.engine.not_led_here(topic, index)
    }

    /// The error for a topic that the metadata lacks. It says if the topic's data may be set aside.
    pub fn unknown_topic(&self, topic: &str) -> ApiError {
        self.engine.unknown_topic(topic)
    }
}

/// Writes.
impl LocalPartitions {
    /// The usage of each file system that has data directories.
    pub fn disk_usages(&self) -> Vec<DiskUsage> {
        self.engine.replicas.logs().disk_usages()
    }

    /// Waits while the disks have too many unsynced bytes. Call it before an append.
    pub async fn room_on_disks(&self) {
        self.engine.replicas.room_on_disks().await;
    }

    /// Appends batches with their offsets, leader epochs and producers to a partition that is being restored or
    /// mirrored, as its leader in `epoch`. The batches must not begin below the log's end. Retention counts them as
    /// written `age_ms` ago.
    ///
    /// Errors: `NOT_LEADER`, `CORRUPT_BATCH`, `STORAGE_ERROR`. Some of the batches may then be appended.
    pub async fn append_copies(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        batches: Vec<Bytes>,
        age_ms: i64,
    ) -> Result<(), ApiError> {
        copy::append(&self.engine, partition, epoch, batches, age_ms).await
    }

    /// Waits until all in-sync replicas have a write.
    ///
    /// Errors: `REQUEST_TIMED_OUT` at `until`, `SHUTTING_DOWN`, and those of the write. The write may still
    /// survive.
    pub async fn acknowledged(&self, write: &Write, until: Instant) -> Result<(), ApiError> {
        acks::acknowledged(&self.engine, write, until).await
    }

    /// Completes when a stopping broker no longer waits for the acknowledgements of appended writes.
    pub async fn shutdown_grace_ended(&self) {
        self.engine.answers_due().await;
    }

    /// Stops the high watermarks of all led partitions until the result is dropped. Producers and consumers wait
    /// meanwhile.
    pub fn hold_commits(&self) -> CommitHold {
        CommitHold::begin(&self.engine.replicas)
    }
}

/// Deletion.
impl LocalPartitions {
    /// Finds the replicas with segments that exceed `retention.ms` or `retention.bytes`. A tiered partition counts
    /// only at its leader.
    pub async fn find_expired(&self) -> Result<Vec<Expired>, JoinError> {
        retention::find_expired(&self.engine).await
    }

    /// Deletes expired segments of these replicas, each up to its offset. Errors of single replicas are logged.
    pub async fn delete_expired(&self, deletions: Vec<(Arc<Partition>, Offset)>) -> Result<(), JoinError> {
        retention::delete_expired(&self.tier, deletions).await
    }

    /// Deletes the records before an offset in a led partition, on the disk and in the object store.
    pub async fn delete_before(&self, partition: &Arc<Partition>, before: Offset) -> Result<(), ApiError> {
        retention::delete_before(&self.tier, partition, before).await
    }

    /// Finds the replicas that are compacted only with a permit.
    pub async fn find_compacted(&self) -> Result<Vec<Compacted>, JoinError> {
        compaction::find_compacted(&self.engine).await
    }
}

/// Tiered storage.
impl LocalPartitions {
    /// The object store of the partitions, if this broker has one.
    pub fn tier(&self) -> Option<&Arc<BrokerTier>> {
        self.engine.replicas.tier()
    }

    /// Commits a change of the tiered partitions at the controllers.
    pub async fn change_tier(&self, change: TierChange) -> Result<(), ApiError> {
        (self.tier.propose)(change).await
    }
}
