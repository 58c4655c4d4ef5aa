//! Sends commit and abort markers to the partitions of transactions. All shards of this coordinator share one
//! queue for each broker, so that the markers of many transactions go into one request.
//!
//! ```text
//!   shard ─┐                        ┌─► queue of broker 1 ─► WriteMarkers ─┐
//!   shard ─┼─► orders ─► by leader ─┼─► queue of broker 2 ─► WriteMarkers ─┼─► Marked, to the shard
//!   shard ─┘        ▲               └─► ...                                │
//!                   └────── repeated after a pause, or at once at a new leader
//! ```
//! A partition accepts a repeated marker, so an unanswered request can be repeated anywhere.

mod queues;
mod sender;
#[cfg(test)]
mod tests;

pub use queues::{MarkerQueues, MarkerRequest, Pauses, Receipt};
pub use sender::run;

use thalweg_core::transaction::{EndMarker, Outcome, TransactionalId};
use thalweg_core::{LeaseEpoch, MetadataVersion, PartitionId, TopicPartition};
use thalweg_proto::internal::v1 as internal;
use tokio::sync::mpsc;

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

/// Takes the orders of the shards. Their number is bounded by the number of transactional ids.
#[derive(Debug, Clone)]
pub struct MarkerSender(mpsc::UnboundedSender<MarkerOrder>);

impl MarkerSender {
    /// The sender, and the receiving end for [`run`].
    pub fn new() -> (MarkerSender, mpsc::UnboundedReceiver<MarkerOrder>) {
        let (orders, queued) = mpsc::unbounded_channel();
        (MarkerSender(orders), queued)
    }

    /// Sends the markers until every partition has its own, or the shard's lease ends.
    pub fn send(&self, order: MarkerOrder) {
        // The receiver only ends with the coordinator.
        let _ = self.0.send(order);
    }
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
