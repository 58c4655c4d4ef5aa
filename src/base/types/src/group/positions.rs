//! The progress of a member in each of its partitions, and the offsets that it may commit.
//!
//! ```text
//!   committed ≤ done ≤ given ≤ fetched            (a seek sets all except `committed` to its offset)
//!       │         │       └ delivered to the application
//!       │         └ delivered, and the application has polled again since: automatic commits use this
//!       └ durable
//! ```
//! Delivery is at least once: records that were delivered but are not done are delivered again to the next
//! owner of the partition.

#[cfg(test)]
mod tests;

use crate::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// A position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The next offset.
    pub offset: Offset,
    /// The leader epoch of the record before this offset; `NONE` if it is not known.
    pub leader_epoch: LeaderEpoch,
}

/// The progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionProgress {
    /// The next offset to fetch.
    pub fetched: Offset,
    /// The next position to deliver to the application.
    pub given: Position,
    /// All records before this position were delivered and handled.
    pub done: Position,
    /// The last offset that is known to be durable; `None`: no offset.
    pub committed: Option<Offset>,
    /// Whether delivery is paused.
    pub paused: bool,
}

/// The progress in all partitions of a member. `K` identifies a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Positions<K> {
    partitions: BTreeMap<K, PartitionProgress>,
}

impl Position {
    /// An offset with a leader epoch.
    pub const fn new(offset: Offset, leader_epoch: LeaderEpoch) -> Position {
        Position { offset, leader_epoch }
    }

    /// An offset without a leader epoch.
    pub const fn at(offset: Offset) -> Position {
        Position { offset, leader_epoch: LeaderEpoch::NONE }
    }
}

impl<K> Default for Positions<K> {
    fn default() -> Positions<K> {
        Positions { partitions: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Positions<K> {
    /// Adds a partition. `committed` is the durable offset, if there is one.
    pub fn assign(&mut self, key: K, start: Position, committed: Option<Offset>) {
        let progress =
            PartitionProgress { fetched: start.offset, given: start, done: start, committed, paused: false };
        self.partitions.insert(key, progress);
    }

    /// Adds a partition with its previous progress.
    pub fn restore(&mut self, key: K, progress: PartitionProgress) {
        self.partitions.insert(key, progress);
    }

    /// Removes a partition and returns its progress.
    pub fn remove(&mut self, key: &K) -> Option<PartitionProgress> {
        self.partitions.remove(key)
    }

    /// The progress in one partition.
    pub fn get(&self, key: &K) -> Option<&PartitionProgress> {
        self.partitions.get(key)
    }

    /// All partitions, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &PartitionProgress)> {
        self.partitions.iter()
    }

    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Whether there are no partitions.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Records below `next` were fetched.
    pub fn fetched(&mut self, key: &K, next: Offset) {
        if let Some(progress) = self.partitions.get_mut(key) {
            progress.fetched = progress.fetched.max(next);
        }
    }

    /// Records below `next` are about to be delivered to the application. Returns false if the member does
    /// not have the partition, or if these records have already been delivered.
    pub fn given(&mut self, key: &K, next: Position) -> bool {
        let Some(progress) =
            self.partitions.get_mut(key).filter(|progress| next.offset > progress.given.offset)
        else {
            return false;
        };
        progress.given = next;
        progress.fetched = progress.fetched.max(next.offset);
        true
    }

    /// The application has polled again: it has handled all delivered records.
    pub fn all_done(&mut self) {
        for progress in self.partitions.values_mut() {
            progress.done = progress.given;
        }
    }

    /// The application has handled all delivered records of one partition.
    pub fn done(&mut self, key: &K) {
        if let Some(progress) = self.partitions.get_mut(key) {
            progress.done = progress.given;
        }
    }

    /// The application has handled the delivered records of one partition up to this position.
    pub fn done_to(&mut self, key: &K, to: Position) {
        if let Some(progress) = self.partitions.get_mut(key)
            && (progress.done.offset..=progress.given.offset).contains(&to.offset)
        {
            progress.done = to;
        }
    }

    /// Continues at another offset. Returns whether the member has the partition.
    pub fn seek(&mut self, key: &K, to: Offset) -> bool {
        let Some(progress) = self.partitions.get_mut(key) else { return false };
        progress.fetched = to;
        progress.given = Position::at(to);
        progress.done = progress.given;
        true
    }

    /// Pauses or resumes a partition. Returns whether the member has the partition.
    pub fn pause(&mut self, key: &K, paused: bool) -> bool {
        let Some(progress) = self.partitions.get_mut(key) else { return false };
        progress.paused = paused;
        true
    }

    /// The positions for an automatic commit: all that are done but not durable, in order.
    pub fn to_commit(&self) -> Vec<(K, Position)> {
        let behind = self.partitions.iter().filter(|(_, progress)| progress.has_uncommitted());
        behind.map(|(key, progress)| (key.clone(), progress.done)).collect()
    }

    /// A commit is durable.
    pub fn committed(&mut self, key: &K, offset: Offset) {
        if let Some(progress) = self.partitions.get_mut(key) {
            progress.committed = Some(offset);
        }
    }
}

impl PartitionProgress {
    /// Whether a position is done but not durable. The start position counts too, even if no record was
    /// delivered: otherwise the next owner could start at a later end of the log. A partition without a
    /// position ([`Offset::NONE`]) has nothing to commit.
    fn has_uncommitted(&self) -> bool {
        self.done.offset >= Offset::ZERO && self.committed != Some(self.done.offset)
    }
}
