//! [`ReadAhead`]: reads the next batches of a reader that is behind, while it works on the last ones.
//!
//! Kafka's clients send their next request only when they have decoded an answer. Without this, client and
//! broker would take turns.

use crate::byte_budget::Charge;
use crate::local::Local;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use thalweg_core::stored_read::StoredPartition;
use thalweg_core::{LeaderEpoch, Offset};
use thalweg_partition::read::{ReadLimits, StoredRead, read_stored, update_ends};
use thalweg_partition::replicas::Partition;
use tokio::sync::Notify;

/// Batches that nobody asks for are dropped after this time at the latest.
const KEPT: Duration = Duration::from_secs(1);

/// Where a reader will probably go on.
pub(super) struct Position {
    pub partition: Arc<Partition>,
    /// The epoch in which this broker led at the last read.
    pub epoch: LeaderEpoch,
    pub offset: Offset,
    pub committed_only: bool,
}

/// Batches that were read before their request.
pub(super) struct Ahead {
    at: Position,
    pub found: StoredPartition,
    pub read: StoredRead,
    _bytes: Charge,
}

/// What is read ahead for one connection.
#[derive(Default)]
pub struct ReadAhead {
    state: Mutex<State>,
    filled: Notify,
}

#[derive(Default)]
struct State {
    /// What to read next, each with its most bytes.
    planned: Vec<(Position, usize)>,
    /// By the address of the partition, which the entry keeps alive.
    read: HashMap<usize, Ahead>,
}

impl ReadAhead {
    fn state(&self) -> MutexGuard<'_, State> {
        // Each entry is valid by itself, so a poisoned lock still guards valid data.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes what [`fill`](Self::fill) reads. Drops what the last request has not used.
    pub(super) fn plan(&self, planned: Vec<(Position, usize)>) {
        *self.state() = State { planned, read: HashMap::new() };
    }

    /// Reads what is planned, while most of the memory for answers is free. Blocks for file I/O.
    pub fn fill(&self, local: &Local) {
        let mut state = self.state();
        for (at, max_bytes) in std::mem::take(&mut state.planned) {
            if local.answers.used() > local.config.limits.fetch_answers_bytes / 4 {
                return;
            }
            let limits = ReadLimits { max_bytes, whole_first: false };
            let mut found = StoredPartition::unknown();
            let Position { partition, offset, committed_only, .. } = &at;
            // After an error, the request reads by itself and gets the error.
            let read = read_stored(partition, *offset, *committed_only, limits, &mut found).ok();
            if let Some(read) = read.filter(|read| read.records > 0) {
                let (key, _bytes) = (Arc::as_ptr(&at.partition).addr(), local.answers.charge(read.bytes));
                state.read.insert(key, Ahead { at, found, read, _bytes });
                self.filled.notify_one();
            }
        }
    }

    /// The batches at a position, if they were read, have at most `max_bytes` and are not deleted since. The
    /// caller must check that the broker still leads in the position's epoch.
    pub(super) fn take(&self, at: &Position, max_bytes: usize) -> Option<Ahead> {
        let mut ahead = self.state().read.remove(&Arc::as_ptr(&at.partition).addr())?;
        let end = update_ends(&at.partition, at.committed_only, &mut ahead.found);
        ahead.read.has_more = ahead.read.next_offset < end;
        let key = |at: &Position| (at.epoch, at.offset, at.committed_only);
        let fits = key(&ahead.at) == key(at) && ahead.read.bytes <= max_bytes;
        (fits && ahead.found.log_start_offset <= at.offset).then_some(ahead)
    }

    /// Drops old batches, so that an idle reader holds no memory. Never returns.
    pub async fn expire(&self) {
        loop {
            self.filled.notified().await;
            tokio::time::sleep(KEPT).await;
            self.state().read.clear();
        }
    }
}
