//! The transactions that hold back the last stable offset. Readers look here without the append lock.
//!
//! ```text
//!   first batch ──► open ──(marker)──► ended ──(high watermark passes the marker)──► decided
//!                   └─ the last stable offset is not above its first offset ─┘
//! ```
//! After a restart or a truncation, a transaction that was committed before the newest producer snapshot
//! counts as decided, whether or not its marker is below the high watermark. This is safe for readers: a
//! coordinator never changes the result of a transaction after it has sent the first marker. Compaction waits
//! for these markers, because it would remove older values that readers need if a marker is truncated. An
//! aborted transaction stays undecided until the high watermark passes its marker, because an operator can
//! abort one without the coordinator, and that marker may be lost. The index of aborted transactions
//! identifies them.

use crate::producer_state::{EndedTransaction, ProducerStates};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use thalweg_types::Offset;

const NONE: Offset = Offset(i64::MAX);

/// The undecided transactions of one log.
#[derive(Debug)]
pub(super) struct Undecided {
    /// The first offset of the oldest one. May be too low until the next call of [`Undecided::first_below`].
    /// [`NONE`] if there is none.
    first: AtomicI64,
    state: Mutex<State>,
    /// The first abort marker that is not in the index file of its segment. [`NONE`] if all are.
    unwritten_abort: AtomicI64,
    /// Commit markers below this offset may be unknown here.
    unknown_commits_end: AtomicI64,
}

#[derive(Debug)]
struct State {
    /// The first offset of the oldest open transaction.
    open: Offset,
    /// Transactions whose markers may be above the high watermark: the first offset, and the marker.
    ended: BTreeMap<Offset, Offset>,
}

impl State {
    /// Removes the oldest transactions whose markers are below `decided`. Returns the first offset of the
    /// oldest undecided one.
    fn advance(&mut self, decided: Offset) -> Offset {
        while let Some(oldest) = self.ended.first_entry()
            && *oldest.get() < decided
        {
            oldest.remove();
        }
        let ended = self.ended.first_key_value().map_or(NONE, |(first, _)| *first);
        self.open.min(ended)
    }
}

impl Undecided {
    /// The state of a log that was just read. `open` is the first offset of its oldest open transaction.
    pub fn new(open: Option<Offset>, ended: &[EndedTransaction]) -> Undecided {
        let undecided = Undecided {
            first: AtomicI64::new(0),
            state: Mutex::new(State { open: NONE, ended: BTreeMap::new() }),
            unwritten_abort: AtomicI64::new(NONE.get()),
            unknown_commits_end: AtomicI64::new(0),
        };
        undecided.update(open, ended, Offset::ZERO);
        undecided
    }

    /// Replaces the state after a truncation.
    pub fn reset(&self, open: Option<Offset>, ended: &[EndedTransaction]) {
        self.state.lock().ended.clear();
        self.update(open, ended, Offset::ZERO);
    }

    /// Notes that the producers of a log that ends at `end` were read from a snapshot, which does not list
    /// the transactions that ended before it.
    pub fn note_restored(&self, producers: &ProducerStates, end: Offset) {
        let has_markers = producers.iter().any(|producer| producer.coordinator_epoch >= 0);
        self.unknown_commits_end.store(if has_markers { end.get() } else { 0 }, Ordering::Release);
    }

    /// Whether a transaction may count as decided although its marker is not below the high watermark.
    pub fn may_lack_commits(&self, high_watermark: Offset) -> bool {
        high_watermark.get() < self.unknown_commits_end.load(Ordering::Acquire)
    }

    /// Updates the state after an append. Call this before the new log end is published: the high watermark
    /// must not pass a batch whose transaction is not known here.
    pub fn update(&self, open: Option<Offset>, ended: &[EndedTransaction], high_watermark: Offset) {
        let mut state = self.state.lock();
        state.open = open.unwrap_or(NONE);
        state.ended.extend(ended.iter().map(|ended| (ended.first_offset, ended.marker)));
        let first = state.advance(high_watermark.min(self.unwritten_abort()));
        self.first.store(first.get(), Ordering::Release);
    }

    /// The first offset of the oldest undecided transaction, if it is below `bound`. `high_watermark` must
    /// return the present high watermark.
    pub fn first_below(&self, bound: Offset, high_watermark: impl Fn() -> Offset) -> Option<Offset> {
        let below = |first: Offset| (first < bound).then_some(first);
        below(Offset(self.first.load(Ordering::Acquire)))?;
        let mut state = self.state.lock();
        // Read the high watermark under the lock, so that it is not from before a truncation.
        let first = state.advance(high_watermark().min(self.unwritten_abort()));
        self.first.store(first.get(), Ordering::Release);
        below(first)
    }

    /// The first abort marker that is not in the index file of its segment. A recovery must read it again.
    /// The largest offset if all markers are there.
    pub fn unwritten_abort(&self) -> Offset {
        Offset(self.unwritten_abort.load(Ordering::Acquire))
    }

    /// Whether the index entries of all abort markers are written.
    pub fn are_aborts_written(&self) -> bool {
        self.unwritten_abort() == NONE
    }

    /// Notes an abort marker whose index entry is not written yet. Its transaction stays undecided until
    /// [`Undecided::aborts_written`].
    pub fn abort_unwritten(&self, marker: Offset) {
        self.unwritten_abort.fetch_min(marker.get(), Ordering::AcqRel);
    }

    /// Notes that the index entries are written that were missing when [`Undecided::unwritten_abort`] was
    /// `from`.
    pub fn aborts_written(&self, from: Offset) {
        // A reader may have found a lost index meanwhile.
        let _ = self.unwritten_abort.compare_exchange(
            from.get(),
            NONE.get(),
            Ordering::AcqRel,
            Ordering::Acquire,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::ProducerId;
    use thalweg_types::transaction::Outcome;

    fn ended(first: i64, marker: i64) -> EndedTransaction {
        EndedTransaction {
            producer_id: ProducerId(first),
            outcome: Outcome::Commit,
            first_offset: Offset(first),
            marker: Offset(marker),
            next_undecided: Offset(marker + 1),
        }
    }

    fn first(undecided: &Undecided, high_watermark: i64) -> Option<i64> {
        undecided.first_below(Offset(high_watermark), || Offset(high_watermark)).map(Offset::get)
    }

    #[test]
    fn a_transaction_counts_until_the_high_watermark_has_passed_its_marker() {
        let undecided = Undecided::new(None, &[]);
        assert_eq!(first(&undecided, 100), None);
        undecided.update(Some(Offset(10)), &[], Offset(5));
        assert_eq!((first(&undecided, 10), first(&undecided, 11)), (None, Some(10)));
        // The second one ended first.
        undecided.update(Some(Offset(10)), &[ended(12, 14)], Offset(14));
        undecided.update(None, &[ended(10, 20)], Offset(15));
        assert_eq!((first(&undecided, 15), first(&undecided, 20)), (Some(10), Some(10)));
        assert_eq!(first(&undecided, 21), None);
        // Nobody has to read for the memory to be freed.
        undecided.update(None, &[ended(30, 40)], Offset(30));
        undecided.update(None, &[ended(41, 50)], Offset(41));
        assert_eq!(undecided.state.lock().ended.len(), 1);
    }

    #[test]
    fn an_unwritten_index_entry_holds_its_transaction_back() {
        let undecided = Undecided::new(Some(Offset(30)), &[ended(10, 20), ended(5, 9)]);
        undecided.abort_unwritten(Offset(20));
        undecided.abort_unwritten(Offset(25));
        assert_eq!((first(&undecided, 28), undecided.unwritten_abort()), (Some(10), Offset(20)));
        undecided.aborts_written(Offset(20));
        assert_eq!((first(&undecided, 28), first(&undecided, 31)), (None, Some(30)));
        undecided.reset(None, &[]);
        assert_eq!(first(&undecided, 31), None);
    }
}
