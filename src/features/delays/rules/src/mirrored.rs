//! [`Difference`]: the changes that make the waiting records of a mirror equal to those of its source
//! (design/mirror.md). Records are compared by their content, because each cluster gives them other offsets.

use super::stored::{self, Change, Changes};
use super::transfer::{MAX_INFLATED, PartitionImport, copy, is_left, new_batch};
use super::{IdDigest, Place, Shard, Target};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use thalweg_types::batch::{BatchError, BatchRef, ProducerStamp, RecordView};
use thalweg_types::{Offset, Sequence, Timestamp};

/// The most records that one write removes.
const MAX_REMOVED: usize = 5_000;
/// The size of the records at which a write sets no further ones aside.
const SET_ASIDE_BYTES: usize = 64 << 10;

/// A batch for [`PartitionImport`]. It can also remove records.
#[derive(Debug)]
pub struct Write {
    /// The changes.
    pub batch: Bytes,
    /// Whether the removed records may be the only copy, and must be kept.
    pub sets_aside: bool,
}

/// The difference in one partition.
#[derive(Debug, Default)]
pub struct Difference {
    /// The sequence of the first write.
    first_sequence: Sequence,
    /// This cluster's records that the source has not shown yet, by their time and the hash of their content.
    records: BTreeMap<(Timestamp, u64, Offset), OwnRecord>,
    /// The same for message ids.
    ids: BTreeMap<IdDigest, u64>,
    /// Whether this cluster has a delivery, and the source has not shown one yet.
    has_delivery: bool,
    writes: Vec<Write>,
}

#[derive(Debug, Clone, Copy)]
struct OwnRecord {
    bytes: usize,
    /// Whether it may never have reached the source.
    may_be_only_copy: bool,
}

/// The differences of all partitions.
#[derive(Debug, Default)]
pub struct Differences(pub BTreeMap<Target, Difference>);

/// Covers all but the key, which has an offset and the topic's id.
fn content_hash(record: &RecordView<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    record.value.hash(&mut hasher);
    record.headers.iter().for_each(|header| (header.key, header.value).hash(&mut hasher));
    hasher.finish()
}

impl Differences {
    /// Begins with one of this cluster's shards.
    pub fn add_shard(&mut self, shard: &Shard, is_wanted: impl Fn(Target) -> bool) {
        for (target, last) in shard.last_sequences(PartitionImport::PRODUCER).filter(|(at, _)| is_wanted(*at))
        {
            self.0.entry(target).or_default().first_sequence = last.advance(1);
        }
        for (target, waiting) in shard.partitions().filter(|(at, _)| is_wanted(*at)) {
            self.0.entry(target).or_default().has_delivery = waiting.delivery.is_some();
        }
    }

    /// Takes the next record of that shard's log. For each wanted partition, `copied_since` tells the time before which
    /// stored records may never have reached the source.
    pub fn add_own(
        &mut self,
        shard: &Shard,
        record: &RecordView<'_>,
        copied_since: impl Fn(Target) -> Option<Timestamp>,
    ) {
        let Some((target, change)) = stored::decode(record) else { return };
        let Some(since) = copied_since(target).filter(|_| is_left(shard, target, &change)) else { return };
        let difference = self.0.entry(target).or_default();
        let hash = content_hash(record);
        match change {
            Change::Waiting(Place { due, offset }, _) => {
                let headers =
                    record.headers.iter().map(|one| one.key.len() + one.value.map_or(0, <[u8]>::len));
                let bytes = record.value.map_or(0, <[u8]>::len) + headers.sum::<usize>();
                let own = OwnRecord { bytes, may_be_only_copy: record.timestamp < since };
                difference.records.insert((due, hash, offset), own);
            }
            Change::MessageId(id, _) => _ = difference.ids.insert(id, hash),
            Change::Delivery(_) | Change::Producer(..) => {}
        }
    }
}

impl Difference {
    /// Takes a part of the source's export, and returns the size of what must be written for it. Without `has_room`, it
    /// keeps no such write, and only notes what must stay.
    pub fn add_part(
        &mut self,
        target: Target,
        part: &BatchRef<'_>,
        has_room: bool,
    ) -> Result<usize, BatchError> {
        let mut scratch = Vec::new();
        let mut changes = Vec::new();
        for (index, record) in (0..).zip(part.records(&mut scratch, MAX_INFLATED)?) {
            let record = record?;
            let (_, change) = stored::decode(&record)
                .ok_or(BatchError::Record { index, what: "it is no record of a shard" })?;
            changes.push((change, record));
        }
        // A delivery names its records by their offsets in the part, so all of them are stored again.
        let is_delivery = changes.iter().any(|(change, _)| matches!(change, Change::Delivery(_)));
        self.has_delivery &= !is_delivery;

        let mut batch = new_batch();
        let mut replaced = Vec::new();
        for (change, record) in changes {
            let hash = content_hash(&record);
            let is_present = match change {
                Change::Waiting(place, _) => match self.take_record(place.due, hash) {
                    // The new copy shows later rounds that the source has had it.
                    Some((own_place, own)) if is_delivery || own.may_be_only_copy => {
                        replaced.push(own_place);
                        false
                    }
                    found => found.is_some(),
                },
                Change::MessageId(id, _) => self.ids.remove(&id) == Some(hash),
                Change::Delivery(_) | Change::Producer(..) => false,
            };
            if !is_present {
                copy(&mut batch, Offset::ZERO, target, change, &record);
            }
        }
        if batch.count() == 0 {
            return Ok(0);
        }
        replaced.into_iter().for_each(|place| batch.add(target, &Change::Waiting(place, None), &[]));
        let bytes = batch.bytes();
        if has_room {
            self.push(batch, false);
        }
        Ok(bytes)
    }

    /// The number of records that the writes set aside, after the last part.
    pub fn records_to_set_aside(&self) -> usize {
        self.records.values().filter(|own| own.may_be_only_copy).count()
    }

    fn take_record(&mut self, due: Timestamp, hash: u64) -> Option<(Place, OwnRecord)> {
        let equal = (due, hash, Offset::ZERO)..=(due, hash, Offset(i64::MAX));
        let ((_, _, offset), own) = self.records.extract_if(equal, |_, _| true).next()?;
        Some((Place { due, offset }, own))
    }

    fn push(&mut self, batch: Changes, sets_aside: bool) {
        self.writes.push(Write { batch: batch.finish(ProducerStamp::NONE), sets_aside });
    }

    /// The writes with their sequences, after the last part. Removals come last, so no prefix loses a record.
    pub fn into_writes(mut self, target: Target) -> impl Iterator<Item = (Sequence, Write)> {
        let mut removed = Vec::new();
        let mut set_aside = new_batch();
        let mut bytes = 0;
        for ((due, _, offset), own) in std::mem::take(&mut self.records) {
            let tombstone = Change::Waiting(Place { due, offset }, None);
            if !own.may_be_only_copy {
                removed.push(tombstone);
                continue;
            }
            set_aside.add(target, &tombstone, &[]);
            bytes += own.bytes;
            if bytes >= SET_ASIDE_BYTES {
                self.push(std::mem::replace(&mut set_aside, new_batch()), true);
                bytes = 0;
            }
        }
        if set_aside.count() > 0 {
            self.push(set_aside, true);
        }
        removed.extend(self.ids.keys().map(|id| Change::MessageId(*id, None)));
        removed.extend(self.has_delivery.then_some(Change::Delivery(None)));
        for some in removed.chunks(MAX_REMOVED) {
            let mut batch = new_batch();
            some.iter().for_each(|change| batch.add(target, change, &[]));
            self.push(batch, false);
        }
        let sequences = std::iter::successors(Some(self.first_sequence), |last| Some(last.advance(1)));
        sequences.zip(self.writes)
    }
}

#[cfg(test)]
mod tests;
