//! [`MarkerOrder`]: a shard's request to send the markers of a decided transaction.

use thalweg_proto::internal::v1 as internal;
use thalweg_types::transaction::{EndMarker, Outcome, TransactionalId};
use thalweg_types::{LeaseEpoch, MetadataVersion, PartitionId, TopicPartition};

/// The markers of one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkerOrder {
    /// The shard of the transactional id.
    pub shard: PartitionId,
    /// The lease under which this coordinator owns the shard.
    pub lease: LeaseEpoch,
    /// The transactional id.
    pub id: TransactionalId,
    /// The marker.
    pub marker: EndMarker,
    /// The partitions that need it.
    pub partitions: Vec<TopicPartition>,
    /// The metadata in which the partitions were found. Only newer metadata can show that a topic was
    /// deleted.
    pub metadata_version: MetadataVersion,
}

/// The message with this marker, without partitions.
pub fn to_message(marker: &EndMarker) -> internal::TransactionMarker {
    internal::TransactionMarker {
        producer_id: marker.producer_id.get(),
        producer_epoch: marker.producer_epoch.get().into(),
        commit: marker.outcome == Outcome::Commit,
        coordinator_epoch: marker.coordinator_epoch,
        topics: Vec::new(),
        keeps_epoch: marker.keeps_epoch,
        began_after: marker.began_after,
    }
}
