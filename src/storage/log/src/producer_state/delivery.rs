//! The last batch of delayed records that a partition has got. Its shard repeats it until it learns that the partition has
//! it, and may be down for any time. So the producers of the last deliveries do not expire
//! (design/writes.md).

use super::{ProducerStates, SnapshotEntry, decode_snapshot, encode_snapshot};
use thalweg_types::{Offset, ProducerId};

/// The number of these producers. Each leader of the shard has another, and a former leader may still send its batch.
pub(super) const KEPT_DELIVERIES: usize = 16;

/// The state of the last delivery's producer, for a replica that cannot copy the batch because it is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeletedDelivery(SnapshotEntry);

impl DeletedDelivery {
    /// A producer snapshot with one entry.
    pub fn encode(self) -> Vec<u8> {
        encode_snapshot(&[self.0])
    }

    /// `None` unless the bytes are a result of [`encode`](Self::encode).
    pub fn decode(bytes: &[u8]) -> Option<DeletedDelivery> {
        let [entry] = decode_snapshot(bytes).ok()?.try_into().ok()?;
        entry.producer_id.is_for_deliveries().then_some(DeletedDelivery(entry))
    }
}

impl ProducerStates {
    /// The producers of the last deliveries, the newest first.
    pub(super) fn last_deliveries(&self) -> Vec<ProducerId> {
        let mut all = Vec::from_iter(self.iter().filter(|entry| entry.producer_id.is_for_deliveries()));
        all.sort_unstable_by_key(|entry| entry.batches.back().map(|batch| batch.last_offset));
        all.iter().rev().take(KEPT_DELIVERIES).map(|entry| entry.producer_id).collect()
    }

    /// The last delivery, if a log that begins at `start` does not have it.
    pub fn delivery_below(&self, start: Offset) -> Option<DeletedDelivery> {
        let entry = self.get(*self.last_deliveries().first()?)?.to_snapshot(false);
        let is_deleted = entry.last_offset < start && entry.current_txn_first_offset == Offset::NONE;
        is_deleted.then_some(DeletedDelivery(entry))
    }
}
