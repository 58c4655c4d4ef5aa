//! Takes what a saved shard has for some topics out of its log, and stores it in the shards of the restored topics.
//!
//! A *part* is a batch of a shard for one partition. Its offsets begin at 0.

use super::stored::{self, Change, Changes, LastSequence, Message};
use super::{Delivery, Place, Shard, Target};
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_types::batch::{BatchError, BatchRef, ProducerStamp, RecordView};
use thalweg_types::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// The size at which a part is full. A delivery may have to read a whole batch for one record.
const PART_BYTES: usize = 64 << 10;
/// Parts are not compressed.
pub(super) const MAX_INFLATED: usize = 0;

/// A part of an export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The partition in the saved shard.
    pub target: Target,
    /// The number of the part among those of its partition, from 0 on.
    pub sequence: Sequence,
    /// The records.
    pub batch: Bytes,
}

/// Makes parts of the records that are left at the end of a shard's log. The log is read a second time for that.
#[derive(Debug)]
pub struct Export {
    /// The state at the end of the log, without open transactions.
    shard: Shard,
    partitions: BTreeMap<Target, OfPartition>,
    full: Vec<Part>,
}

#[derive(Debug, Default)]
struct OfPartition {
    sent_parts: i32,
    next_part: Option<Changes>,
    /// The records of the open delivery, and their new places by the old ones. They share a part with it.
    delivered: Option<(Changes, BTreeMap<Place, Place>)>,
}

pub(super) fn new_batch() -> Changes {
    Changes::new(Timestamp(0), 0)
}

/// Whether a change of the log still holds at its end, where the state is `shard`.
pub(super) fn is_left(shard: &Shard, target: Target, change: &Change<'_>) -> bool {
    match *change {
        Change::Waiting(place, Some(_)) => {
            shard.waiting(target).is_some_and(|waiting| waiting.contains(place))
        }
        Change::MessageId(id, Some(end)) => shard.message_ids().window_end(target, id) == Some(end),
        _ => false,
    }
}

/// Adds a change for another batch, which begins at `base`. Returns the new place of a waiting record.
pub(super) fn copy(
    to: &mut Changes,
    base: Offset,
    target: Target,
    change: Change<'_>,
    record: &RecordView<'_>,
) -> Option<Place> {
    let headers = Vec::from_iter(record.headers.iter());
    let Change::Waiting(place, message @ Some(_)) = change else {
        to.add(target, &change, &headers);
        return None;
    };
    let place = Place { offset: base.advance(to.count().into()), ..place };
    to.add(target, &Change::Waiting(place, message), &headers);
    Some(place)
}

impl OfPartition {
    fn finish(&mut self, target: Target, changes: Changes) -> Part {
        self.sent_parts += 1;
        Part { target, sequence: Sequence(self.sent_parts - 1), batch: changes.finish(ProducerStamp::NONE) }
    }
}

impl Export {
    /// The export of a shard whose transactions have ended.
    pub fn new(shard: Shard) -> Export {
        Export { shard, partitions: BTreeMap::new(), full: Vec::new() }
    }

    /// Takes the next record of the log.
    pub fn add(&mut self, record: &RecordView<'_>, is_wanted: impl Fn(Target) -> bool) {
        let Some((target, change)) = stored::decode(record).filter(|(target, _)| is_wanted(*target)) else {
            return;
        };
        let waiting = self.shard.waiting(target);
        if !is_left(&self.shard, target, &change) {
            return;
        }
        let partition = self.partitions.entry(target).or_default();
        if let Change::Waiting(old, _) = change
            && waiting.is_some_and(|waiting| waiting.is_being_delivered(old))
        {
            let (changes, places) = partition.delivered.get_or_insert_with(|| (new_batch(), BTreeMap::new()));
            places.extend(copy(changes, Offset::ZERO, target, change, record).map(|new| (old, new)));
            return;
        }
        copy(partition.next_part.get_or_insert_with(new_batch), Offset::ZERO, target, change, record);
        if let Some(changes) = partition.next_part.take_if(|changes| changes.bytes() >= PART_BYTES) {
            self.full.push(partition.finish(target, changes));
        }
    }

    /// The parts that have become full.
    pub fn take_parts(&mut self) -> Vec<Part> {
        std::mem::take(&mut self.full)
    }

    /// The remaining parts, after the last record.
    pub fn finish(mut self) -> Vec<Part> {
        for (target, mut partition) in self.partitions {
            if let Some(changes) = partition.next_part.take() {
                self.full.push(partition.finish(target, changes));
            }
            // The restored partition may have this batch already. It then recognises the producer id and the epoch.
            let delivery = self.shard.waiting(target).and_then(|waiting| waiting.delivery.as_ref());
            if let Some((delivery, (mut changes, new_places))) = delivery.zip(partition.delivered.take()) {
                let places = delivery.places.iter().filter_map(|old| new_places.get(old).copied()).collect();
                changes.add(target, &Change::Delivery(Some(Delivery { places, ..*delivery })), &[]);
                self.full.push(partition.finish(target, changes));
            }
        }
        self.full
    }
}

/// The import of parts into one partition of a restored topic.
#[derive(Debug, Clone, Copy)]
pub struct PartitionImport<'a> {
    /// The partition.
    pub target: Target,
    /// The name of its topic.
    pub topic: &'a str,
}

impl PartitionImport<'_> {
    /// The shard counts the parts as the sequences of this id, which no producer gets.
    pub(super) const PRODUCER: ProducerId = ProducerId(ProducerId::OF_WRITES.start);

    /// The number of the part that the shard needs next.
    pub fn next_sequence(&self, shard: &Shard) -> Sequence {
        shard.last_sequence(Self::PRODUCER, self.target).map_or(Sequence(0), |last| last.advance(1))
    }

    /// The batch that stores a part in a log that ends at `end`.
    pub fn batch(
        &self,
        part: &BatchRef<'_>,
        sequence: Sequence,
        end: Offset,
        now: Timestamp,
    ) -> Result<Bytes, BatchError> {
        let mut changes = Changes::new(now, part.bytes.len());
        for (index, record) in (0..).zip(part.records(&mut Vec::new(), MAX_INFLATED)?) {
            let record = record?;
            let (_, mut change) = stored::decode(&record)
                .ok_or(BatchError::Record { index, what: "it is no record of a shard" })?;
            match &mut change {
                Change::Waiting(_, Some(message)) => *message = Message { topic: self.topic, ..*message },
                Change::Delivery(Some(delivery)) => {
                    delivery
                        .places
                        .iter_mut()
                        .for_each(|place| place.offset = end.advance(place.offset.get()));
                }
                _ => {}
            }
            copy(&mut changes, end, self.target, change, &record);
        }
        let last = LastSequence { epoch: ProducerEpoch(0), sequence };
        changes.add_producer(self.target, Self::PRODUCER, last, None);
        Ok(changes.finish(ProducerStamp::NONE))
    }
}
