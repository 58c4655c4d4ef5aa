//! Orders the records that a key has in different partitions.

use super::bounds::Bounds;
use super::copy::Records;
use super::progress::{Offsets, Outdated};
use crate::ConsumerRecord;
use bytes::Bytes;
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_types::partitioner::partition_for_key;
use thalweg_types::{Offset, PartitionId};

const NO_COUNTS: &str = "the key is also in another partition; if the topic has grown, list its earlier numbers of \
    partitions in its setting former.partition.counts";
const AGAINST_MOVES: &str =
    "the key's moves between partitions do not confirm its timestamp; write the key again";
const NO_WITNESS: &str = "the key has moved back to a former partition, or a writer has another partitioner; set \
    message.timestamp.type=LogAppendTime to let timestamps decide, also those that writers gave the existing records";
const DELETED: &str =
    "the key belongs to another partition, whose first records are deleted; write the key again";
const DELETED_NO_WITNESS: &str = "the key may have been in another partition, whose first records are deleted; \
    write all keys again, each to one partition, trim the earlier records, and then remove the setting \
    former.partition.counts. \
    With cleanup.policy=compact, first set compact,delete together with retention.ms=-1 and retention.bytes=-1";

/// A record of an undecided key.
struct Doubt {
    record: Arc<ConsumerRecord>,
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

    /// The latest of a key's last records in several partitions. If that is unknown, it notes a doubt.
    pub(super) fn latest(
        &mut self,
        key: &[u8],
        records: &[Arc<ConsumerRecord>],
    ) -> Option<Arc<ConsumerRecord>> {
        let homes = self.homes(key);
        let arrival = |partition: PartitionId| homes.iter().rposition(|home| *home == partition);
        let newest =
            records.iter().max_by_key(|one| (one.timestamp, arrival(one.partition), one.partition))?;
        let rivals = records.iter().filter(|one| self.is_rival(one, newest)).map(|one| one.partition);
        let cause = if !self.has_grown() {
            NO_COUNTS
        } else if follows(&homes, newest.partition, rivals) {
            self.doubts.remove(key);
            return Some(Arc::clone(newest));
        } else if self.has_broker_times || can_rewrite(&homes, records.iter().map(|one| one.partition)) {
            AGAINST_MOVES
        } else {
            NO_WITNESS
        };
        self.doubts.insert(Bytes::copy_from_slice(key), Doubt { record: Arc::clone(newest), cause });
        None
    }

    /// Whether the key's moves must prove that this record is older than the newest.
    fn is_rival(&self, one: &ConsumerRecord, newest: &ConsumerRecord) -> bool {
        let is_older = self.has_broker_times && one.timestamp < newest.timestamp;
        !is_older && !has_same_data(one, newest)
    }

    /// Doubts the records whose successor in another partition may be deleted.
    pub(super) fn note_loaded(&mut self, records: &Records, starts: &Offsets) {
        let is_trimmed =
            |partition: &PartitionId| starts.get(partition).is_some_and(|start| *start > Offset::ZERO);
        let trimmed = Vec::from_iter(starts.keys().copied().filter(is_trimmed));
        if !self.has_grown() || trimmed.is_empty() {
            return;
        }
        for (key, record) in records {
            let homes = self.homes(key);
            // A writer with another partitioner may have used any partition.
            let used = if homes.contains(&record.partition) { &homes } else { &trimmed };
            let rivals = used.iter().copied().filter(is_trimmed);
            if !follows(&homes, record.partition, rivals.clone()) {
                let partitions = rivals.chain([record.partition]);
                let cause = if can_rewrite(&homes, partitions) { DELETED } else { DELETED_NO_WITNESS };
                self.doubts.insert(key.clone(), Doubt { record: Arc::clone(record), cause });
            }
        }
    }

    /// Fails if there is a doubt.
    pub(super) fn check(&self) -> Result<(), Outdated> {
        let Some(Doubt { record, cause }) = self.doubts.values().next() else { return Ok(()) };
        let place = format!("offset {} of {}", record.offset, record.at());
        let count = self.doubts.len();
        Err(Outdated::UnknownOrder(format!(
            "{place} may not be the latest record of its key (undecided keys: {count}): {cause}"
        )))
    }

    pub(super) fn has_grown(&self) -> bool {
        self.counts.len() > 1
    }

    /// The partitions that the key has had, with its present one last.
    fn homes(&self, key: &[u8]) -> Vec<PartitionId> {
        self.counts.iter().map(|count| partition_for_key(key, *count)).collect()
    }
}

/// Whether both records are tombstones, or have the same value and headers.
pub(super) fn has_same_data(one: &ConsumerRecord, other: &ConsumerRecord) -> bool {
    one.value == other.value && (one.value.is_none() || one.headers == other.headers)
}

/// Whether a key with these homes had left all other partitions for good when it came to `partition`.
fn follows(
    homes: &[PartitionId],
    partition: PartitionId,
    mut others: impl Iterator<Item = PartitionId>,
) -> bool {
    let (before, since) = homes.split_at(homes.iter().position(|home| *home == partition).unwrap_or(0));
    others.all(|other| other == partition || (before.contains(&other) && !since.contains(&other)))
}

/// Whether a new record in the key's present partition would follow those in these partitions.
fn can_rewrite(homes: &[PartitionId], partitions: impl Iterator<Item = PartitionId>) -> bool {
    homes.last().is_some_and(|present| follows(homes, *present, partitions))
}
