//! The message ids of a shard's recent writes. They are stored apart from their records, so that a repeat is
//! also recognised after a cancellation or a delivery.

use super::Target;
use crate::transaction::Outcome;
use crate::{ProducerId, Timestamp};
use std::collections::BTreeMap;

/// About the memory of one id, in bytes.
const ID_MEMORY: usize = 100;

/// The hash of a message id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdDigest(pub [u64; 2]);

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

    /// The ids that should be removed.
    pub fn expired(&self, now: Timestamp) -> Vec<(Target, IdDigest)> {
        let is_expired = |entry: &Entry| entry.window_end <= now && !entry.transaction.is_some();
        self.entries.iter().filter(|(_, entry)| is_expired(entry)).map(|(key, _)| *key).collect()
    }

    pub(super) fn memory(&self) -> usize {
        ID_MEMORY * self.entries.len()
    }

    pub(super) fn insert(&mut self, key: (Target, IdDigest), window_end: Timestamp, transaction: ProducerId) {
        self.entries.insert(key, Entry { window_end, transaction });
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
