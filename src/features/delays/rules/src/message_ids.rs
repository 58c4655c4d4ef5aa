//! The message ids of a shard's recent writes. They are stored apart from their records, so that a repeat is
//! also recognised after a cancellation or a delivery.

use super::Target;
use std::collections::BTreeMap;
use thalweg_types::delay::Due;
use thalweg_types::message_id::IdFingerprint;
use thalweg_types::transaction::Outcome;
use thalweg_types::{PartitionId, ProducerId, Timestamp, TopicId, crc32c};

/// About the memory of one id, in bytes.
const ID_MEMORY: usize = 100;

/// The hash of a message id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdDigest(pub [u64; 2]);

/// Tells a retry from another write with the same message id. Shards store it, so it must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContentChecksum(pub u32);

impl ContentChecksum {
    /// Covers the key, the value, and the delay or time that the write asks for. A retry can have other headers.
    pub fn of(key: Option<&[u8]>, value: Option<&[u8]>, due: Option<Due>) -> ContentChecksum {
        let (after, at) = match due {
            Some(Due::After(millis)) => (Some(millis.to_be_bytes()), None),
            Some(Due::At(time)) => (None, Some(time.as_millis().to_be_bytes())),
            None => (None, None),
        };
        let parts =
            [key, value, after.as_ref().map(<[u8; 8]>::as_slice), at.as_ref().map(<[u8; 8]>::as_slice)];
        ContentChecksum(parts.into_iter().fold(0, |checksum, bytes| {
            let length = bytes.map_or(u64::MAX, |bytes| bytes.len() as u64);
            crc32c::append(crc32c::append(checksum, &length.to_be_bytes()), bytes.unwrap_or_default())
        }))
    }
}

/// The result of looking up a message id for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdStatus {
    /// The id is unknown, or its window has ended.
    New,
    /// An earlier write has the id.
    Repeat,
    /// The earlier write belongs to another producer's open transaction.
    Undecided,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    window_end: Timestamp,
    fingerprint: Option<IdFingerprint>,
    content: Option<ContentChecksum>,
    /// The producer whose open transaction has written the id, or [`ProducerId::NONE`].
    transaction: ProducerId,
}

/// The message ids of one shard. Each partition has its own.
#[derive(Debug, Default)]
pub struct RecentIds {
    entries: BTreeMap<(Target, IdDigest), Entry>,
    /// The ids of each open transaction.
    uncommitted: BTreeMap<ProducerId, Vec<(Target, IdDigest)>>,
}

impl RecentIds {
    /// Looks up an id for a write of this producer.
    pub fn status(&self, target: Target, id: IdDigest, writer: ProducerId, now: Timestamp) -> IdStatus {
        match self.entries.get(&(target, id)) {
            Some(entry) if entry.transaction.is_some() && entry.transaction != writer => IdStatus::Undecided,
            Some(entry) if now < entry.window_end => IdStatus::Repeat,
            _ => IdStatus::New,
        }
    }

    /// The fingerprint of the first record with this id.
    pub fn fingerprint(&self, target: Target, id: IdDigest) -> Option<IdFingerprint> {
        self.entries.get(&(target, id))?.fingerprint
    }

    /// The checksum of the committed write with this id, and the end of its window. Versions before 0.12 stored no
    /// checksum.
    pub fn committed_write(&self, target: Target, id: IdDigest) -> Option<(ContentChecksum, Timestamp)> {
        let entry = self.entries.get(&(target, id)).filter(|entry| !entry.transaction.is_some())?;
        Some((entry.content?, entry.window_end))
    }

    /// The end of the window of an id, if its write is committed.
    pub(super) fn window_end(&self, target: Target, id: IdDigest) -> Option<Timestamp> {
        self.entries
            .get(&(target, id))
            .filter(|entry| !entry.transaction.is_some())
            .map(|entry| entry.window_end)
    }

    /// Whether the topic has an id whose window has not ended.
    pub fn has_any(&self, topic_id: TopicId, now: Timestamp) -> bool {
        let first = (Target { topic_id, partition: PartitionId(0) }, IdDigest([0, 0]));
        let mut of_topic =
            self.entries.range(first..).take_while(|((target, _), _)| target.topic_id == topic_id);
        of_topic.any(|(_, entry)| now < entry.window_end)
    }

    /// The ids that should be removed.
    pub fn expired(&self, now: Timestamp) -> Vec<(Target, IdDigest)> {
        let is_expired = |entry: &Entry| entry.window_end <= now && !entry.transaction.is_some();
        self.entries.iter().filter(|(_, entry)| is_expired(entry)).map(|(key, _)| *key).collect()
    }

    pub(super) fn memory(&self) -> usize {
        ID_MEMORY * self.entries.len()
    }

    pub(super) fn insert(
        &mut self,
        key: (Target, IdDigest),
        window_end: Timestamp,
        fingerprint: Option<IdFingerprint>,
        content: Option<ContentChecksum>,
        transaction: ProducerId,
    ) {
        self.entries.insert(key, Entry { window_end, fingerprint, content, transaction });
        if transaction.is_some() {
            self.uncommitted.entry(transaction).or_default().push(key);
        }
    }

    pub(super) fn remove(&mut self, key: (Target, IdDigest)) {
        self.entries.remove(&key);
    }

    /// An abort frees the ids of the transaction.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, outcome: Outcome) {
        for key in self.uncommitted.remove(&producer).unwrap_or_default() {
            if outcome == Outcome::Commit {
                self.entries.entry(key).and_modify(|entry| entry.transaction = ProducerId::NONE);
            } else {
                self.remove(key);
            }
        }
    }
}
