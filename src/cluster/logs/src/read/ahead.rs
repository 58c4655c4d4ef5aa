//! [`ReadAhead`]: reads the next batches of a reader that is behind, while it works on the last ones.
//!
//! Kafka's clients send their next request only when they have decoded an answer. Without this, client and
//! broker would take turns.

use crate::local::LocalBroker;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::ReadBound;
use thalweg_partition::read::{Batches, Read, ReadLimits, is_local, read};
use thalweg_partition::replicas::Partition;
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::{LeaderEpoch, Offset};
use tokio::sync::Notify;

/// Batches that nobody asks for are dropped after this time.
const KEPT: Duration = Duration::from_secs(1);

/// Where a read begins.
pub(super) struct Position {
    pub partition: Arc<Partition>,
    /// The leader epoch in which the partition is read.
    pub epoch: LeaderEpoch,
    pub offset: Offset,
    pub bound: ReadBound,
    pub with_redriven_jobs: bool,
}

impl Position {
    pub fn to_read(&self, limits: ReadLimits) -> Read {
        Read { from: self.offset, bound: self.bound, with_redriven_jobs: self.with_redriven_jobs, limits }
    }
}

/// What is read ahead for one connection.
#[derive(Default)]
pub struct ReadAhead {
    state: Mutex<State>,
    begun: Notify,
}

#[derive(Default)]
struct State {
    /// What to read next, each with its most bytes.
    planned: Vec<(Position, usize)>,
    /// By the address of the partition, which the entry keeps alive.
    read: HashMap<usize, (Position, Batches, Charge)>,
}

impl ReadAhead {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Notes what to read after [`begin`](Self::begin). Drops what the last request has not used.
    pub(super) fn plan(&self, planned: Vec<(Position, usize)>) {
        *self.state() = State { planned, read: HashMap::new() };
    }

    /// Begins the planned reads. Call this when the answer is sent.
    pub fn begin(&self) {
        if !self.state().planned.is_empty() {
            self.begun.notify_one();
        }
    }

    /// The batches at a position, if they were read, have at most `max_bytes` and are not deleted since. The
    /// caller must check that the broker still serves the partition in the position's epoch.
    pub(super) fn take(&self, at: &Position, max_bytes: usize) -> Option<Batches> {
        let (read_at, mut batches, _) = self.state().read.remove(&Arc::as_ptr(&at.partition).addr())?;
        batches.update_ends(&at.partition, at.bound);
        let key = |at: &Position| (at.epoch, at.offset, at.bound, at.with_redriven_jobs);
        let fits = key(&read_at) == key(at) && batches.bytes() <= max_bytes;
        (fits && batches.ends.log_start_offset <= at.offset).then_some(batches)
    }

    /// Does the reads, and drops old batches, so that an idle reader holds no memory. Never returns.
    pub async fn run(&self, local: &LocalBroker) {
        loop {
            self.begun.notified().await;
            loop {
                self.fill(local).await;
                if tokio::time::timeout(KEPT, self.begun.notified()).await.is_err() {
                    break;
                }
            }
            self.state().read.clear();
        }
    }

    /// Reads what is planned, while most of the memory for answers is free.
    async fn fill(&self, local: &LocalBroker) {
        let planned = std::mem::take(&mut self.state().planned);
        for (at, max_bytes) in planned {
            if local.answers.used() > local.config.limits.fetch_answers_bytes / 4 {
                return;
            }
            // Downloads from the object store are left to the reader, which gives its partitions turns.
            if !is_local(&at.partition, at.offset) {
                continue;
            }
            let limits = ReadLimits { max_bytes, whole_first: false };
            let turn = || local.room_for_disk_read(max_bytes);
            // After an error, the request reads by itself and gets the error.
            let batches = read(&at.partition, at.to_read(limits), turn).await;
            if let Some(batches) = batches.ok().filter(|batches| batches.records > 0) {
                let key = Arc::as_ptr(&at.partition).addr();
                let charge = local.answers.charge(batches.bytes());
                self.state().read.insert(key, (at, batches, charge));
            }
        }
    }
}
