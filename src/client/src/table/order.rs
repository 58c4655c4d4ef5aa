//! Orders the records that a key has in different partitions.

use super::bounds::Bounds;
use super::copy::Records;
use super::progress::{Offsets, Outdated};
use crate::ConsumerRecord;
use bytes::Bytes;
use std::collections::HashMap;
use thalweg_types::partitioner::partition_for_key;
use thalweg_types::{Offset, PartitionId, Timestamp, TopicPartition};

const NO_COUNTS: &str = "the key is also in another partition; if the topic has grown, list its earlier numbers of \
    partitions in its setting former.partition.counts";
const AGAINST_MOVES: &str = "its timestamp contradicts the key's moves between partitions; write the key again, or \
    set message.timestamp.type=LogAppendTime to let timestamps decide";
const DELETED: &str =
    "the key belongs to another partition, whose first records are deleted; write the key again";

/// Which of two records was written later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Later {
    Read,
    Held,
    Unknown,
}

/// The newest record of an undecided key.
struct Doubt {
    at: TopicPartition,
    offset: Offset,
    timestamp: Timestamp,
    cause: &'static str,
}

/// Decides between the records of a key, and remembers the keys for which it cannot.
pub(super) struct Order {
    counts: Vec<u32>,
    has_broker_times: bool,
    doubts: HashMap<Bytes, Doubt>,
}

impl Order {
    pub(super) fn new(first: &Bounds) -> Order {
        Order {
            counts: first.counts.clone(),
            has_broker_times: first.has_broker_times,
            doubts: HashMap::new(),
        }
    }

    /// Decides between two records in different partitions. If it cannot, it notes a doubt.
    pub(super) fn later(&mut self, key: &[u8], read: &ConsumerRecord, held: &ConsumerRecord) -> Later {
        let homes = self.homes(key);
        let rank = |one: &ConsumerRecord| (one.timestamp, homes.ends_with(&[one.partition]), one.partition);
        let later = if rank(read) > rank(held) { Later::Read } else { Later::Held };
        let (older, newer) = if later == Later::Read { (held, read) } else { (read, held) };
        if !self.has_grown() {
            self.doubt(key, newer, NO_COUNTS);
            return Later::Unknown;
        }
        if !self.has_broker_times && !can_follow(&homes, older.partition, newer.partition) {
            self.doubt(key, newer, AGAINST_MOVES);
            return Later::Unknown;
        }
        later
    }

    /// Ends the doubt about a key if this record is newer, and in the key's present partition.
    pub(super) fn note_stored(&mut self, key: &[u8], record: &ConsumerRecord) {
        let is_newer = self.doubts.get(key).is_some_and(|doubt| record.timestamp >= doubt.timestamp);
        if is_newer && self.has_grown() && self.homes(key).ends_with(&[record.partition]) {
            self.doubts.remove(key);
        }
    }

    /// Doubts the records whose successor in another partition may be deleted.
    pub(super) fn note_loaded(&mut self, records: &Records, starts: &Offsets) {
        if !self.has_grown() || starts.values().all(|start| *start == Offset::ZERO) {
            return;
        }
        for (key, record) in records {
            let homes = self.homes(key);
            let has_deletions = |home: &PartitionId| {
                *home != record.partition && starts.get(home).is_some_and(|start| *start > Offset::ZERO)
            };
            if !homes.ends_with(&[record.partition]) && homes.iter().any(has_deletions) {
                self.doubt(key, record, DELETED);
            }
        }
    }

    /// Fails if there is a doubt.
    pub(super) fn check(&self) -> Result<(), Outdated> {
        let Some(Doubt { at, offset, cause, .. }) = self.doubts.values().next() else { return Ok(()) };
        let count = self.doubts.len();
        Err(Outdated::UnknownOrder(format!(
            "offset {offset} of {at} may not be the latest record of its key (undecided keys: {count}): {cause}"
        )))
    }

    fn doubt(&mut self, key: &[u8], record: &ConsumerRecord, cause: &'static str) {
        if self.doubts.get(key).is_none_or(|known| known.timestamp < record.timestamp) {
            let doubt = Doubt { at: record.at(), offset: record.offset, timestamp: record.timestamp, cause };
            self.doubts.insert(Bytes::copy_from_slice(key), doubt);
        }
    }

    fn has_grown(&self) -> bool {
        self.counts.len() > 1
    }

    /// The partitions that the key has had, with its present one last.
    fn homes(&self, key: &[u8]) -> Vec<PartitionId> {
        self.counts.iter().map(|count| partition_for_key(key, *count)).collect()
    }
}

/// Whether a key with these partitions can be written to `later` after `earlier`.
fn can_follow(homes: &[PartitionId], earlier: PartitionId, later: PartitionId) -> bool {
    let mut from_earlier = homes.iter().skip_while(|home| **home != earlier);
    homes.ends_with(&[later]) || from_earlier.any(|home| *home == later)
}
