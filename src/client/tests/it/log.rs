//! One partition of a leader: whole batches, with Kafka's rules for sequences and transactions.

use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_types::ErrorCode;
use thalweg_types::batch::{BatchIter, Limits, ValidBatch};

#[derive(Default)]
pub struct Log {
    pub batches: Vec<(i64, Bytes)>,
    pub start: i64,
    pub end: i64,
    producers: BTreeMap<i64, Producer>,
    /// The producer id, first offset and end of each aborted transaction.
    aborted: Vec<(i64, i64, i64)>,
}

#[derive(Default)]
struct Producer {
    epoch: i16,
    next_sequence: i32,
    recent: Vec<(i32, i32, i64)>,
    /// The first offset of the open transaction.
    open: Option<i64>,
}

pub struct Appended {
    pub base: i64,
    pub last: i64,
    pub duplicate: bool,
}

impl Log {
    pub fn append(&mut self, bytes: &Bytes) -> Result<Appended, ErrorCode> {
        let batch = ValidBatch::check(bytes.clone(), &Limits::default()).map_err(|error| error.code())?;
        let header = *batch.header();
        let (sequence, count) = (header.base_sequence.get(), header.record_count);
        if header.producer_id.is_some() {
            let (id, epoch) = (header.producer_id.get(), header.producer_epoch.get());
            if self.producers.get(&id).is_none_or(|known| known.epoch != epoch) {
                if self.producers.get(&id).is_some_and(|known| known.epoch > epoch) {
                    return Err(ErrorCode::InvalidProducerEpoch);
                }
                if sequence != 0 {
                    return Err(ErrorCode::OutOfOrderSequence);
                }
                self.producers.insert(id, Producer { epoch, ..Producer::default() });
            }
            let producer = self.producers.get_mut(&id).unwrap();
            if let Some((_, _, base)) =
                producer.recent.iter().find(|known| (known.0, known.1) == (sequence, count))
            {
                return Ok(Appended { base: *base, last: base + i64::from(count) - 1, duplicate: true });
            }
            if header.attributes.is_transactional() && sequence + count <= producer.next_sequence {
                return Err(ErrorCode::DuplicateSequence);
            }
            if sequence != producer.next_sequence {
                return Err(ErrorCode::OutOfOrderSequence);
            }
            producer.next_sequence += count;
            producer.recent.push((sequence, count, self.end));
            if producer.recent.len() > 5 {
                producer.recent.remove(0);
            }
            if header.attributes.is_transactional() {
                producer.open.get_or_insert(self.end);
            }
        }
        let base = self.end;
        let mut stored = bytes.to_vec();
        stored[..8].copy_from_slice(&base.to_be_bytes());
        self.batches.push((base, stored.into()));
        self.end += i64::from(count);
        Ok(Appended { base, last: self.end - 1, duplicate: false })
    }

    /// Ends a producer's transaction with a marker, which takes one offset. `epoch` is that of the next
    /// transaction.
    pub fn mark(&mut self, id: i64, epoch: i16, commit: bool) {
        let open = self.producers.insert(id, Producer { epoch, ..Producer::default() });
        if let Some(first) = open.and_then(|producer| producer.open)
            && !commit
        {
            self.aborted.push((id, first, self.end));
        }
        self.end += 1;
    }

    /// The first offset of the oldest open transaction. Without one, the end.
    pub fn stable_end(&self) -> i64 {
        self.producers.values().filter_map(|producer| producer.open).min().unwrap_or(self.end)
    }

    fn is_aborted(&self, base: i64, batch: &[u8]) -> bool {
        let header = BatchIter::new(batch).next().unwrap().unwrap().header;
        let is_in = |(id, first, end): &(i64, i64, i64)| {
            header.attributes.is_transactional()
                && header.producer_id.get() == *id
                && (*first..*end).contains(&base)
        };
        self.aborted.iter().any(is_in)
    }

    /// The values of all records, in order.
    pub fn values(&self) -> Vec<Vec<u8>> {
        self.values_of(|_, _| true)
    }

    /// The values of the records that do not belong to an open or aborted transaction, in order.
    pub fn committed_values(&self) -> Vec<Vec<u8>> {
        self.values_of(|base, bytes| base < self.stable_end() && !self.is_aborted(base, bytes))
    }

    fn values_of(&self, which: impl Fn(i64, &[u8]) -> bool) -> Vec<Vec<u8>> {
        let mut values = Vec::new();
        for (_, bytes) in self.batches.iter().filter(|(base, bytes)| which(*base, bytes)) {
            let batch = BatchIter::new(bytes).next().unwrap().unwrap();
            let mut scratch = Vec::new();
            let records = batch.records(&mut scratch, 1 << 20).unwrap();
            values.extend(records.map(|record| record.unwrap().value.unwrap_or_default().to_vec()));
        }
        values
    }

    /// Whole batches from the one with `offset` on: at least one, and up to about `max` bytes. With
    /// `committed`, only those of committed transactions. Also returns the next offset, which may be behind
    /// offsets without records.
    pub fn read(&self, offset: i64, max: usize, committed: bool) -> (Bytes, i64) {
        let end = if committed { self.stable_end() } else { self.end };
        let first = self.batches.partition_point(|(base, _)| *base <= offset).saturating_sub(1);
        let (mut bytes, mut next) = (Vec::new(), end);
        for (base, batch) in self.batches[first..].iter().take_while(|(base, _)| *base < end) {
            let count = BatchIter::new(batch).next().unwrap().unwrap().header.record_count;
            if base + i64::from(count) <= offset || (committed && self.is_aborted(*base, batch)) {
                continue;
            }
            if !bytes.is_empty() && bytes.len() + batch.len() > max {
                next = *base;
                break;
            }
            bytes.extend_from_slice(batch);
        }
        (bytes.into(), next)
    }
}
