//! The records of a table, and the rules by which they change.

use super::TableError;
use super::order::{Later, Order};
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

/// The latest record of each key, from one pass over a topic.
pub(super) struct TableCopy {
    topic: TopicName,
    max_bytes: usize,
    pub(super) order: Order,
    pub(super) records: Arc<RwLock<Records>>,
    /// The recent tombstones, with the number of their round. Another partition may still bring an older value.
    tombstones: HashMap<Bytes, (Arc<ConsumerRecord>, u64)>,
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
        let (records, tombstones, before_round, settled) = Default::default();
        TableCopy {
            topic,
            max_bytes,
            order,
            records,
            tombstones,
            round: 0,
            before_round,
            settled,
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
        let mut held = self.records.write();
        for record in records {
            let Some(key) = &record.key else {
                if !std::mem::replace(&mut self.has_warned, true) {
                    tracing::warn!(at = %record.at(), offset = %record.offset, "a table ignores records without a key");
                }
                continue;
            };
            let latest = held.get(key).or_else(|| self.tombstones.get(key).map(|(tombstone, _)| tombstone));
            if let Some(other) = latest.filter(|one| one.partition != record.partition) {
                let is_settled = self.settled.get(&other.partition).is_some_and(|end| other.offset < *end);
                match self.order.later(key, &record, other) {
                    Later::Read => {}
                    Later::Held if is_settled => {
                        return Err(TableError::OlderTimestamp { at: record.at(), offset: record.offset });
                    }
                    Later::Held | Later::Unknown => continue,
                }
            }
            self.order.note_stored(key, &record);
            self.bytes = self.bytes + size(&record) - latest.map_or(0, |one| size(one));
            if self.bytes > self.max_bytes {
                return Err(TableError::Full { topic: self.topic.clone(), max_bytes: self.max_bytes });
            }
            // An insertion would keep the old key, which shares its memory with the old value.
            let previous = latest.is_some().then(|| held.remove(key)).flatten();
            self.tombstones.remove(key);
            let (key, record) = detach(record);
            let current = record.value.is_some().then(|| Arc::clone(&record));
            let is_change = previous.is_some() || current.is_some();
            if is_change && let Some(changes) = changes.as_deref_mut() {
                changes.push(TableChange { key: key.clone(), record: current, previous });
            }
            if record.value.is_some() {
                held.insert(key, record);
            } else {
                self.tombstones.insert(key, (record, self.round));
            }
        }
        Ok(())
    }

    /// Removes the records that the topic no longer has.
    pub(super) fn drop_before(&mut self, starts: &Offsets) -> Vec<TableChange> {
        let mut held = self.records.write();
        let gone =
            held.extract_if(|_, one| starts.get(&one.partition).is_some_and(|start| one.offset < *start));
        let change = |(key, previous): (Bytes, Arc<ConsumerRecord>)| {
            self.bytes -= size(&previous);
            TableChange { key, record: None, previous: Some(previous) }
        };
        gone.map(change).collect()
    }

    /// Notes that the ends of a new round are looked up after all records so far.
    pub(super) fn begin_round(&mut self, read: &Offsets) {
        self.round += 1;
        self.before_round.clone_from(read);
    }

    /// Forgets the tombstones from before this round. All older values have been read.
    pub(super) fn end_round(&mut self) {
        self.settled.clone_from(&self.before_round);
        for (_, (tombstone, _)) in self.tombstones.extract_if(|_, (_, round)| *round < self.round) {
            self.bytes -= size(&tombstone);
        }
    }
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
