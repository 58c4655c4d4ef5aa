//! Tracks the batches without an outcome, for which `flush` waits, and what became of the others.

use super::delivery::{BatchState, UnreadFailures};
use super::error::DeliveryError;
use super::failure_log::FailureLog;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use thalweg_types::{Offset, TopicPartition};
use tokio::sync::Notify;

/// All batches without an outcome. Bounded by the buffer memory.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    state: Mutex<State>,
    /// Notified when the last batch gets its outcome.
    pub(crate) emptied: Notify,
    unread_failures: Arc<UnreadFailures>,
}

/// The outcomes of all records, or of the records of one transaction.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    failed: AtomicU64,
    first_failure: OnceLock<DeliveryError>,
    has_failed: Notify,
    written: OnceLock<(TopicPartition, Offset)>,
    /// The partition of a delayed record, with [`Offset::NONE`].
    delayed: OnceLock<(TopicPartition, Offset)>,
    /// Whether the records must not be sent yet, because the previous transaction is being committed.
    is_held: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    next: u64,
    open: BTreeMap<u64, Arc<BatchState>>,
    outcomes: Arc<Outcomes>,
    /// The outcomes of the transaction that gets new records while the one of `outcomes` is being committed.
    held: Option<Arc<Outcomes>>,
}

/// The entry of one batch. Dropping it removes the entry.
#[derive(Debug)]
pub(crate) struct Tracked {
    tracker: Arc<Tracker>,
    outcomes: Arc<Outcomes>,
    id: u64,
}

impl Tracker {
    pub(crate) fn new(log: Arc<FailureLog>) -> Tracker {
        let unread_failures = Arc::new(UnreadFailures { first: Mutex::default(), log });
        Tracker { state: Mutex::default(), emptied: Notify::new(), unread_failures }
    }

    pub(crate) fn track(self: &Arc<Tracker>, batch: &Arc<BatchState>) -> Tracked {
        batch.report_unread_to(&self.unread_failures);
        let mut state = self.lock();
        let id = state.next;
        state.next += 1;
        state.open.insert(id, Arc::clone(batch));
        let outcomes = Arc::clone(state.held.as_ref().unwrap_or(&state.outcomes));
        Tracked { tracker: Arc::clone(self), outcomes, id }
    }

    /// The first failure since the last call whose delivery was dropped unread.
    pub(crate) fn take_unread_failure(&self) -> Option<DeliveryError> {
        self.unread_failures.first.lock().take()
    }

    /// The batches that have no outcome at this moment.
    pub(crate) fn snapshot(&self) -> Vec<Arc<BatchState>> {
        self.lock().open.values().cloned().collect()
    }

    /// Notes that a commit waits for all batches. They must get no more records.
    pub(crate) fn note_commit(&self) {
        self.lock().open.values().for_each(BatchState::note_commit);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().open.is_empty()
    }

    /// Whether a transaction has begun whose batches are held.
    pub(crate) fn has_held(&self) -> bool {
        self.lock().held.is_some()
    }

    /// The outcomes of the transaction whose records may be sent. Without transactions: those of all records.
    pub(crate) fn outcomes(&self) -> Arc<Outcomes> {
        Arc::clone(&self.lock().outcomes)
    }

    /// Counts the outcomes of the records that are sent from now on separately. Returns them.
    pub(crate) fn begin_transaction(&self) -> Arc<Outcomes> {
        let outcomes = Arc::<Outcomes>::default();
        let mut state = self.lock();
        (state.outcomes, state.held) = (Arc::clone(&outcomes), None);
        outcomes
    }

    /// Like [`begin_transaction`](Self::begin_transaction), but the new batches are held until
    /// [`release_held`](Self::release_held).
    pub(crate) fn begin_held_transaction(&self) -> Arc<Outcomes> {
        let outcomes = Arc::new(Outcomes { is_held: AtomicBool::new(true), ..Outcomes::default() });
        self.lock().held = Some(Arc::clone(&outcomes));
        outcomes
    }

    /// Lets the held transaction fail, so that it must be aborted.
    pub(crate) fn fail_held(&self) {
        if let Some(outcomes) = &self.lock().held {
            outcomes.fail(1, &DeliveryError::TransactionAborted);
        }
    }

    /// Lets the held batches be sent.
    pub(crate) fn release_held(&self) {
        let mut state = self.lock();
        if let Some(outcomes) = state.held.take() {
            outcomes.is_held.store(false, Ordering::Release);
            state.outcomes = outcomes;
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Drop for Tracker {
    /// The producer has ended, so no later failure may come that would log the last ones.
    fn drop(&mut self) {
        self.unread_failures.log.flush();
    }
}

impl Tracked {
    /// Whether the batch must not be sent yet.
    pub(crate) fn is_held(&self) -> bool {
        self.outcomes.is_held.load(Ordering::Acquire)
    }

    /// Counts records of the batch that were not delivered.
    pub(crate) fn failed(&self, records: u32, error: &DeliveryError) {
        self.outcomes.fail(records, error);
    }

    /// Remembers that a delayed record is stored.
    pub(crate) fn delayed(&self, at: impl FnOnce() -> TopicPartition) {
        self.outcomes.delayed.get_or_init(|| (at(), Offset::NONE));
    }

    /// Remembers the position of a written record, unless one is known already.
    pub(crate) fn written(&self, at: impl FnOnce() -> (TopicPartition, Offset)) {
        self.outcomes.written.get_or_init(at);
    }
}

impl Outcomes {
    fn fail(&self, records: u32, error: &DeliveryError) {
        self.first_failure.get_or_init(|| error.clone());
        self.failed.fetch_add(u64::from(records), Ordering::Release);
        self.has_failed.notify_waiters();
    }

    /// The number of records that were not delivered.
    pub(crate) fn failed_records(&self) -> u64 {
        self.failed.load(Ordering::Acquire)
    }

    /// The error of the first record that was not delivered.
    pub(crate) fn first_failure(&self) -> Option<&DeliveryError> {
        self.first_failure.get()
    }

    /// Waits until a record fails.
    pub(crate) async fn failure(&self) {
        let failed = self.has_failed.notified();
        if self.failed_records() == 0 {
            failed.await;
        }
    }

    /// The position of one of the written records. It has no offset if all are delayed.
    pub(crate) fn written(&self) -> Option<&(TopicPartition, Offset)> {
        self.written.get().or(self.delayed.get())
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        let mut state = self.tracker.lock();
        state.open.remove(&self.id);
        if state.open.is_empty() {
            drop(state);
            self.tracker.emptied.notify_one();
        }
    }
}
