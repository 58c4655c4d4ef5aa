//! [`StoreTurns`]: decides which partitions of a reader may download from the object store.
//!
//! A download can be much larger than a read. If a reader took a little from each of many partitions, their
//! downloads would be evicted before it came back. So only a few partitions have a turn, and each keeps it
//! until its download is used up.

use super::reader::Key;
use std::collections::{BTreeSet, VecDeque};
use thalweg_partition::read::ReadSource;

/// How many partitions of one reader have a turn at the same time.
const TURNS: usize = 8;

/// The partitions of one reader whose next records are only in the object store.
#[derive(Default)]
pub struct StoreTurns {
    all: BTreeSet<Key>,
    /// The partitions that have a turn. A partition that finds its records downloaded has one in any case.
    active: BTreeSet<Key>,
    /// The partitions that wait for a turn, in order.
    waiting: VecDeque<Key>,
}

impl StoreTurns {
    /// Notes where the next records of a partition are.
    pub fn update(&mut self, key: Key, source: ReadSource) {
        self.remove(key);
        if source != ReadSource::Local {
            self.all.insert(key);
        }
        if source == ReadSource::Download {
            self.active.insert(key);
        }
    }

    /// Forgets a partition, and ends its turn.
    pub fn remove(&mut self, key: Key) {
        self.all.remove(&key);
        self.active.remove(&key);
    }

    /// Whether the next read of a partition needs a new download.
    pub fn needs_turn(&self, key: Key) -> bool {
        self.all.contains(&key) && !self.active.contains(&key)
    }

    /// Lets a partition wait for a turn.
    pub fn enqueue(&mut self, key: Key) {
        self.waiting.push_back(key);
    }

    /// Ends the wait of a partition. Returns whether it was waiting.
    pub fn dequeue(&mut self, key: Key) -> bool {
        let place = self.waiting.iter().position(|other| *other == key);
        place.and_then(|place| self.waiting.remove(place)).is_some()
    }

    /// Gives a free turn to the partition that has waited longest.
    pub fn grant(&mut self) -> Option<Key> {
        if self.active.len() >= TURNS {
            return None;
        }
        let key = self.waiting.pop_front()?;
        self.active.insert(key);
        Some(key)
    }

    /// Whether there is a turn for each partition. Otherwise one that reads ahead would keep its turn for ever.
    pub fn may_read_ahead(&self) -> bool {
        self.all.len() <= TURNS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_keeps_its_turn_until_its_download_is_used_up() {
        let mut turns = StoreTurns::default();
        for key in 0..20 {
            turns.update(key, ReadSource::Store);
            turns.enqueue(key);
        }
        assert_eq!(std::iter::from_fn(|| turns.grant()).count(), TURNS);
        assert!(!turns.may_read_ahead());

        turns.update(0, ReadSource::Download);
        assert_eq!(turns.grant(), None);
        turns.update(0, ReadSource::Store);
        turns.enqueue(0);
        assert_eq!(turns.grant(), Some(8));
        turns.update(1, ReadSource::Local);
        assert!(turns.dequeue(9));
        assert_eq!(turns.grant(), Some(10));
        assert_eq!(turns.grant(), None);
    }
}
