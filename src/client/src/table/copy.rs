//! The records of a table, and the rules by which they change.

use super::TableError;
use super::order::{Order, has_same_data};
use super::progress::Offsets;
use crate::{ConsumerRecord, RecordHeader};
use bytes::Bytes;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_types::TopicName;

/// The bytes that a record counts beside its data.
const RECORD_BYTES: usize = 256;
/// The bytes that a header counts beside its data.
const HEADER_BYTES: usize = 128;

/// The record of each key.
pub(super) type Records = HashMap<Bytes, Arc<ConsumerRecord>>;

/// A change of one key of a [`Table`](super::Table).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableChange {
    /// The key.
    pub key: Bytes,
    /// The key's new record. `None` if the key is deleted.
    pub record: Option<Arc<ConsumerRecord>>,
    /// The key's record until now. `None` if the key is new.
    pub previous: Option<Arc<ConsumerRecord>>,
}

/// The last record of a key in each partition.
struct Candidates {
    records: Vec<Arc<ConsumerRecord>>,
    /// The round of the last change.
    round: u64,
}

/// The latest record of each key, from one pass over a topic.
pub(super) struct TableCopy {
    topic: TopicName,
    max_bytes: usize,
    pub(super) order: Order,
    pub(super) records: Arc<RwLock<Records>>,
    /// The keys that are deleted, or in several partitions.
    candidates: HashMap<Bytes, Candidates>,
    round: u64,
    /// The offsets that were read before the running round.
    before_round: Offsets,
    /// The same for the last complete round. All unread records were written after those below these offsets.
    settled: Offsets,
    bytes: usize,
    has_warned: bool,
}

impl TableCopy {
    pub(super) fn new(topic: TopicName, max_bytes: usize, order: Order) -> TableCopy {
        TableCopy {
            topic,
            max_bytes,
            order,
            records: Arc::default(),
            candidates: HashMap::new(),
            round: 0,
            before_round: Offsets::new(),
            settled: Offsets::new(),
            bytes: 0,
            has_warned: false,
        }
    }

    /// Applies the next records of a partition, and adds the changes to the list.
    pub(super) fn apply(
        &mut self,
        records: Vec<ConsumerRecord>,
        mut changes: Option<&mut Vec<TableChange>>,
    ) -> Result<(), TableError> {
        let shared = Arc::clone(&self.records);
        let mut held = shared.write();
        for record in records {
            if record.key.is_none() {
                if !std::mem::replace(&mut self.has_warned, true) {
                    tracing::warn!(at = %record.at(), offset = %record.offset, "a table ignores records without a key");
                }
                continue;
            }
            let (key, record) = detach(record);
            let previous = held.get(&key).cloned();
            self.bytes += size(&record);
            let has_moved = previous.as_ref().is_some_and(|one| one.partition != record.partition);
            let latest = if has_moved || record.value.is_none() || self.candidates.contains_key(&key) {
                let candidates = self.note(&key, &record, previous.as_ref());
                self.choose(&key, &record, &candidates)?
            } else {
                self.bytes -= previous.as_deref().map_or(0, size);
                Some(record)
            };
            if self.bytes > self.max_bytes {
                return Err(TableError::Full { topic: self.topic.clone(), max_bytes: self.max_bytes });
            }
            let Some(latest) = latest else { continue };
            if let Some(previous) = &previous {
                if Arc::ptr_eq(previous, &latest) {
                    continue;
                }
                // A key shares its memory with its record's value, so the map must have the key of the latest record.
                held.remove(&key);
            }
            let key = latest.key.clone().unwrap_or(key);
            let current = latest.value.is_some().then_some(latest);
            if let Some(current) = &current {
                held.insert(key.clone(), Arc::clone(current));
            }
            let is_change = previous.is_some() || current.is_some();
            if is_change && let Some(changes) = changes.as_deref_mut() {
                changes.push(TableChange { key, record: current, previous });
            }
        }
        Ok(())
    }

    /// Makes a record the last one of its key in its partition. Returns the last ones of all partitions.
    fn note(
        &mut self,
        key: &Bytes,
        record: &Arc<ConsumerRecord>,
        previous: Option<&Arc<ConsumerRecord>>,
    ) -> Vec<Arc<ConsumerRecord>> {
        let mut records = match self.candidates.remove(key) {
            Some(known) => known.records,
            None => Vec::from_iter(previous.cloned()),
        };
        for replaced in records.extract_if(.., |one| one.partition == record.partition) {
            self.bytes -= size(&replaced);
        }
        records.push(Arc::clone(record));
        if records.len() > 1 || record.value.is_none() {
            self.candidates.insert(key.clone(), Candidates { records: records.clone(), round: self.round });
        }
        records
    }

    /// The latest candidate, if that is known. Refuses one that was written before the record just read.
    fn choose(
        &mut self,
        key: &[u8],
        read: &ConsumerRecord,
        candidates: &[Arc<ConsumerRecord>],
    ) -> Result<Option<Arc<ConsumerRecord>>, TableError> {
        if let [only] = candidates {
            return Ok(Some(Arc::clone(only)));
        }
        let Some(latest) = self.order.latest(key, candidates) else { return Ok(None) };
        if is_before(&latest, &self.settled) && !has_same_data(&latest, read) {
            return Err(TableError::OlderTimestamp { at: read.at(), offset: read.offset });
        }
        Ok(Some(latest))
    }

    /// Removes the records that the topic no longer has. A candidate with the same data takes the place of one.
    pub(super) fn drop_before(&mut self, starts: &Offsets) -> Vec<TableChange> {
        let mut held = self.records.write();
        let mut changes = Vec::new();
        for (key, previous) in held.extract_if(|_, one| is_before(one, starts)) {
            let record = if let Some(known) = self.candidates.get(&key) {
                let kept = known.records.iter().filter(|one| !is_before(one, starts));
                kept.filter(|one| has_same_data(one, &previous)).max_by_key(|one| one.timestamp).cloned()
            } else {
                self.bytes -= size(&previous);
                None
            };
            changes.push(TableChange { key, record, previous: Some(previous) });
        }
        for twin in changes.iter().filter_map(|change| change.record.as_ref()) {
            held.insert(twin.key.clone().unwrap_or_default(), Arc::clone(twin));
        }
        self.candidates.retain(|_, known| {
            for deleted in known.records.extract_if(.., |one| is_before(one, starts)) {
                self.bytes -= size(&deleted);
            }
            !known.records.is_empty()
        });
        changes
    }

    /// Notes that the ends of a new round are looked up after all records so far.
    pub(super) fn begin_round(&mut self, read: &Offsets) {
        self.round += 1;
        self.before_round.clone_from(read);
    }

    /// Forgets the tombstones from before this round, unless the topic has grown and keeps them too.
    pub(super) fn end_round(&mut self) {
        self.settled.clone_from(&self.before_round);
        if self.order.has_grown() {
            return;
        }
        for (_, known) in self.candidates.extract_if(|_, known| known.round < self.round) {
            self.bytes -= known.records.iter().map(|one| size(one)).sum::<usize>();
        }
    }
}

fn is_before(record: &ConsumerRecord, offsets: &Offsets) -> bool {
    offsets.get(&record.partition).is_some_and(|offset| record.offset < *offset)
}

/// The changes that lead from the old records to the new ones.
pub(super) fn differences(old: &Records, new: &Records) -> Vec<TableChange> {
    let deleted = old.keys().filter(|key| !new.contains_key(*key));
    let written = new.iter().filter(|(key, record)| old.get(*key) != Some(record)).map(|(key, _)| key);
    let change = |key: &Bytes| TableChange {
        key: key.clone(),
        record: new.get(key).cloned(),
        previous: old.get(key).cloned(),
    };
    deleted.chain(written).map(change).collect()
}

fn size(record: &ConsumerRecord) -> usize {
    let len = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
    let headers: usize =
        record.headers.iter().map(|one| HEADER_BYTES + one.key.len() + len(&one.value)).sum();
    RECORD_BYTES + len(&record.key) + len(&record.value) + headers
}

/// Copies the data of a record, which would keep its whole batch in memory. Also returns the key.
fn detach(mut record: ConsumerRecord) -> (Bytes, Arc<ConsumerRecord>) {
    let (key, value) =
        (record.key.as_deref().unwrap_or_default(), record.value.as_deref().unwrap_or_default());
    let mut data = Bytes::from([key, value].concat());
    let key = data.split_to(key.len());
    record.key = Some(key.clone());
    record.value = record.value.map(|_| data);
    for RecordHeader { key, value } in &mut record.headers {
        *key = Bytes::copy_from_slice(key);
        *value = value.as_deref().map(Bytes::copy_from_slice);
    }
    (key, Arc::new(record))
}
