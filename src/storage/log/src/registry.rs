//! The logs of a data directory, and those of them that periodic work must look at. So the frequent work
//! costs nothing for idle logs.

use crate::log::Log;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Weak};
use thalweg_types::TopicPartition;

/// The most logs that are copied while the lock is held. The committer needs the same lock.
const COPIED_AT_ONCE: usize = 256;

/// Logs by partition. It does not keep a log alive.
#[derive(Default)]
pub(crate) struct LogSet(Mutex<BTreeMap<TopicPartition, Weak<Log>>>);

impl LogSet {
    /// Adds a log, or replaces the log of the same partition.
    pub fn insert(&self, partition: &TopicPartition, log: &Weak<Log>) {
        self.0.lock().insert(partition.clone(), Weak::clone(log));
    }

    /// Removes the log of a partition.
    pub fn remove(&self, partition: &TopicPartition) {
        self.0.lock().remove(partition);
    }

    /// The entry of a partition.
    pub fn get(&self, partition: &TopicPartition) -> Option<Weak<Log>> {
        self.0.lock().get(partition).cloned()
    }

    /// The number of logs.
    pub fn len(&self) -> usize {
        self.0.lock().len()
    }

    /// The logs, ordered by partition. A log that is added or removed meanwhile may or may not be among them.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        let (mut logs, mut after) = (Vec::with_capacity(self.len()), Bound::Unbounded);
        loop {
            let all = self.0.lock();
            let mut last = None;
            for (partition, log) in all.range((after, Bound::Unbounded)).take(COPIED_AT_ONCE) {
                logs.extend(log.upgrade());
                last = Some(partition);
            }
            match last {
                Some(last) => after = Bound::Excluded(last.clone()),
                None => return logs,
            }
        }
    }
}

/// The logs of one data directory.
#[derive(Default)]
pub(crate) struct Registry {
    /// All logs.
    pub all: LogSet,
    /// The logs whose policy has contained `compact` since they were opened.
    pub compacted: LogSet,
    /// The logs that have had an open transaction since they were opened.
    pub transactional: LogSet,
    /// The logs that have `flush.ms` and may have unsynced records. A log knows whether it is in the list, so
    /// it is there once.
    cached: Mutex<Vec<Weak<Log>>>,
}

impl Registry {
    /// Removes the log of a partition.
    pub fn forget(&self, partition: &TopicPartition) {
        self.all.remove(partition);
        self.compacted.remove(partition);
        self.transactional.remove(partition);
    }

    /// Adds a log that must be synced when its `flush.ms` has passed.
    pub fn add_cached(&self, log: &Weak<Log>) {
        self.cached.lock().push(Weak::clone(log));
    }

    /// Removes and returns the logs of [`Registry::add_cached`].
    pub fn take_cached(&self) -> Vec<Arc<Log>> {
        let taken = std::mem::take(&mut *self.cached.lock());
        taken.iter().filter_map(Weak::upgrade).collect()
    }
}
