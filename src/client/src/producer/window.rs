//! A partition's sent batches without an answer, and the sequences of its batches. Pure: no clock, no
//! network.
//!
//! ```text
//!               send_new                answer(Written | Fatal)
//!   queue ───────────────▶ in_flight ───────────────────────────▶ out
//!                            ▲  │ answer(Retry | Sequence): halted, nothing more is sent
//!                    resend  │  ▼
//!                          retry ◀── failed     requeue_failed(), once nothing is in flight: failed ++ retry
//! ```
//!
//! Batches are sent in this order: first those in `in_flight`, then those in `retry`, then new ones. Within
//! each list the sequences rise. After a failure nothing is sent until every batch in flight has its answer.
//! So failed batches are sent again in their old order, before newer ones.

use super::config::MAX_IDEMPOTENT_IN_FLIGHT;
use std::collections::VecDeque;
use thalweg_types::batch::ProducerStamp;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence};

/// The most batches of one partition in flight while a commit waits for them.
const MAX_IN_FLIGHT_AT_COMMIT: usize = 32;

/// A producer's id and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    /// Whether the batches are part of a transaction. Each transaction has its own epoch.
    pub(crate) transactional: bool,
}

/// A batch, as the window sees it.
pub(crate) trait Item {
    /// The number of records.
    fn count(&self) -> i32;
    /// Whether the batch's caller has an outcome, so that the batch need not be sent again.
    fn settled(&self) -> bool;
    /// Whether only the commit of the batch's transaction waits for it. No caller then gets its offset.
    fn only_commit_waits(&self) -> bool;
}

/// A batch and its sequence. The sequence changes only with a new producer epoch.
#[derive(Debug)]
pub(crate) struct Entry<B> {
    pub(crate) batch: B,
    pub(crate) stamp: ProducerStamp,
    /// Whether the batch is in the log, whatever its own answer says. This is known when a later batch is
    /// written.
    in_log: bool,
    /// Whether an attempt has ended without telling if it was written.
    in_doubt: bool,
}

/// The leader's answer to the oldest batch in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The batch is written.
    Written,
    /// The batch is not written, and a retry would not help.
    Fatal,
    /// The batch may be written by a retry.
    Retry,
    /// The leader expects another sequence, epoch or producer id.
    Sequence,
}

/// What an answer means for the batch.
#[derive(Debug)]
pub(crate) enum Verdict<B> {
    /// The answer is the batch's outcome.
    Settled(B),
    /// An earlier attempt has written the batch. Its offset is unknown.
    AlreadyWritten(B),
    /// The window keeps the batch for a retry.
    Kept,
}

/// One partition's batches between the queue and their outcome.
#[derive(Debug)]
pub(crate) struct Window<B> {
    identity: Option<Identity>,
    next_sequence: Sequence,
    in_flight: VecDeque<Entry<B>>,
    /// Batches that failed since the last [`requeue_failed`](Self::requeue_failed).
    failed: VecDeque<Entry<B>>,
    /// Batches to send again before new ones.
    retry: VecDeque<Entry<B>>,
    halted: bool,
    needs_epoch: bool,
}

impl<B: Item> Window<B> {
    /// An empty window. Without an identity, batches carry no sequences.
    pub(crate) fn new(identity: Option<Identity>) -> Window<B> {
        Window {
            identity,
            next_sequence: Sequence(0),
            in_flight: VecDeque::new(),
            failed: VecDeque::new(),
            retry: VecDeque::new(),
            halted: false,
            needs_epoch: false,
        }
    }

    /// Whether another batch may be sent.
    pub(crate) fn may_send(&self, max_in_flight: usize) -> bool {
        let has_room = self.in_flight.len() < max_in_flight
            || (max_in_flight == MAX_IDEMPOTENT_IN_FLIGHT && self.has_room_for_commit());
        !self.halted && !self.needs_epoch && has_room
    }

    /// Whether a commit may send more batches than the leader remembers, so that they share one sync.
    ///
    /// The leader still recognises a forgotten batch as a duplicate, but no longer knows its offset.
    fn has_room_for_commit(&self) -> bool {
        let forgotten_next = self.in_flight.iter().nth_back(MAX_IDEMPOTENT_IN_FLIGHT - 1);
        self.in_flight.len() < MAX_IN_FLIGHT_AT_COMMIT
            && forgotten_next.is_some_and(|entry| entry.batch.only_commit_waits())
    }

    /// Whether no batch is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Whether the window has no batches.
    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty() && self.failed.is_empty() && self.retry.is_empty()
    }

    /// Whether a batch has failed, and has not been requeued yet.
    pub(crate) fn is_halted(&self) -> bool {
        self.halted
    }

    /// Whether a failure halted the window and all batches in flight have been answered since.
    pub(crate) fn can_requeue(&self) -> bool {
        self.halted && self.in_flight.is_empty()
    }

    /// Marks the next batch of `retry` as in flight. The caller sends it.
    pub(crate) fn resend(&mut self) -> Option<&mut Entry<B>> {
        let entry = self.retry.pop_front()?;
        self.in_flight.push_back(entry);
        self.in_flight.back_mut()
    }

    /// Gives a new batch its sequence and marks it as in flight. The caller sends it. `retry` must be empty.
    /// `current` is the producer's identity: an empty window takes it over.
    pub(crate) fn send_new(&mut self, batch: B, current: Option<Identity>) -> &mut Entry<B> {
        assert!(self.retry.is_empty() && self.failed.is_empty(), "failed batches are sent before new ones");
        if self.in_flight.is_empty() && self.identity != current {
            self.identity = current;
            self.next_sequence = Sequence(0);
        }
        let stamp = self.next_stamp(batch.count());
        self.in_flight.push_back(Entry { batch, stamp, in_log: false, in_doubt: false });
        self.in_flight.back_mut().expect("an entry was pushed just now")
    }

    /// Notes whether the answer to the oldest batch in flight leaves open if it is written. Returns whether any has.
    pub(crate) fn doubt_oldest(&mut self, maybe_written: bool) -> bool {
        self.in_flight.front_mut().is_some_and(|entry| {
            entry.in_doubt |= maybe_written;
            entry.in_doubt
        })
    }

    /// Handles the answer to the oldest batch in flight. The caller reports the outcome, if there is one.
    pub(crate) fn answer(&mut self, answer: Answer) -> Verdict<B> {
        let Some(entry) = self.in_flight.pop_front() else { return Verdict::Kept };
        match answer {
            Answer::Written => {
                // A leader writes the batches of an idempotent producer without gaps, so the earlier batches
                // are in the log too.
                self.failed
                    .iter_mut()
                    .for_each(|before| before.in_log |= before.stamp.base_sequence.get() >= 0);
                return Verdict::Settled(entry.batch);
            }
            Answer::Fatal => return Verdict::Settled(entry.batch),
            Answer::Retry => {}
            // The leader remembers only a few batches.
            Answer::Sequence if entry.in_log => return Verdict::AlreadyWritten(entry.batch),
            // A transaction keeps its epoch, so the gap stays, and the transaction must be aborted.
            Answer::Sequence
                if !self.halted && self.identity.is_some_and(|identity| identity.transactional) =>
            {
                return Verdict::Settled(entry.batch);
            }
            // After a failure the leader sees a gap. The gap closes when the failed batch is written. A gap
            // without a failure means that the leader's state and the window's state differ. Only a new epoch
            // resolves that.
            Answer::Sequence => self.needs_epoch |= !self.halted && self.identity.is_some(),
        }
        self.halted = true;
        self.failed.push_back(entry);
        Verdict::Kept
    }

    /// Replaces the oldest batch in flight, which was too large, with its parts. Together they keep its
    /// sequences.
    pub(crate) fn replace(&mut self, split: impl FnOnce(B) -> Result<[B; 2], B>) -> Option<B> {
        let entry = self.in_flight.pop_front()?;
        let parts = match self.divide(entry, split) {
            Ok(parts) => parts,
            Err(batch) => return Some(batch),
        };
        self.failed.extend(parts);
        self.halted = true;
        None
    }

    /// Removes the newest batch in flight, because it could not be sent.
    pub(crate) fn take_newest(&mut self) -> Option<B> {
        self.in_flight.pop_back().map(|entry| entry.batch)
    }

    /// Like [`replace`](Self::replace), for the newest batch in flight, which could not be sent. Its parts
    /// are sent next.
    pub(crate) fn replace_newest(&mut self, split: impl FnOnce(B) -> Result<[B; 2], B>) -> Option<B> {
        let entry = self.in_flight.pop_back()?;
        match self.divide(entry, split) {
            Ok(parts) => {
                parts.into_iter().rev().for_each(|part| self.retry.push_front(part));
                None
            }
            Err(batch) => Some(batch),
        }
    }

    /// Splits an entry. Together the parts keep its sequences.
    fn divide(
        &self,
        entry: Entry<B>,
        split: impl FnOnce(B) -> Result<[B; 2], B>,
    ) -> Result<[Entry<B>; 2], B> {
        let mut stamp = entry.stamp;
        Ok(split(entry.batch)?.map(|batch| {
            let entry = Entry { stamp, batch, in_log: false, in_doubt: false };
            if self.identity.is_some() {
                stamp.base_sequence = stamp.base_sequence.advance(entry.batch.count());
            }
            entry
        }))
    }

    /// Handles a broken stream: batches in flight get no answer.
    pub(crate) fn disconnect(&mut self) {
        self.in_flight.iter_mut().for_each(|entry| entry.in_doubt = true);
        self.failed.append(&mut self.in_flight);
        self.halted = true;
    }

    /// Moves all failed batches to `retry`, in order. Nothing may be in flight. Batches that have an outcome
    /// are dropped. If the leader then sees a gap in the sequences, it answers with a sequence error.
    pub(crate) fn requeue_failed(&mut self) {
        assert!(self.in_flight.is_empty(), "batches can be requeued only when none is in flight");
        self.failed.append(&mut self.retry);
        std::mem::swap(&mut self.failed, &mut self.retry);
        let count = self.retry.len();
        self.retry.retain(|entry| !entry.batch.settled());
        if self.retry.len() < count {
            self.forget_transaction();
        }
        self.halted = false;
    }

    /// Drops the batches that wait for a retry, because their transaction is over. Batches in flight stay
    /// until they are answered.
    pub(crate) fn drop_retries(&mut self) {
        self.failed.clear();
        self.retry.clear();
        self.halted &= !self.in_flight.is_empty();
        self.forget_transaction();
    }

    /// Lets the next transaction begin at sequence 0, because this one has lost batches and cannot be
    /// committed. If they followed a commit that has failed, the next transaction may get the same epoch.
    fn forget_transaction(&mut self) {
        self.identity.take_if(|identity| identity.transactional);
    }

    /// Asks for a new epoch at once, because the last batch was refused and the next one would meet a gap. Its sequences
    /// are not used again: an earlier attempt may still arrive, and the next batch would pass for its duplicate.
    pub(crate) fn leave_gap(&mut self) {
        if self.is_empty() && self.identity.is_some_and(|identity| !identity.transactional) {
            (self.halted, self.needs_epoch) = (true, true);
        }
    }

    /// Whether the window needs a new producer epoch to continue.
    pub(crate) fn needs_epoch(&self) -> bool {
        self.needs_epoch
    }

    /// The producer id and epoch of the next batch.
    pub(crate) fn identity(&self) -> Option<Identity> {
        self.identity
    }

    /// Continues with another producer id or epoch, and numbers the batches in `retry` from 0. Nothing may be
    /// in flight. Returns the batches that are already in the log: with a new epoch they would be written
    /// twice.
    pub(crate) fn adopt(&mut self, identity: Identity) -> Vec<B> {
        assert!(
            self.in_flight.is_empty() && self.failed.is_empty(),
            "batches can be numbered again only when none is in flight"
        );
        self.identity = Some(identity);
        self.next_sequence = Sequence(0);
        self.needs_epoch = false;
        let mut written = Vec::new();
        for mut entry in std::mem::take(&mut self.retry) {
            if entry.in_log {
                written.push(entry.batch);
            } else {
                entry.stamp = self.next_stamp(entry.batch.count());
                self.retry.push_back(entry);
            }
        }
        written
    }

    /// All batches, in order.
    pub(crate) fn batches_mut(&mut self) -> impl Iterator<Item = &mut B> {
        let all = self.failed.iter_mut().chain(&mut self.in_flight).chain(&mut self.retry);
        all.map(|entry| &mut entry.batch)
    }

    fn next_stamp(&mut self, count: i32) -> ProducerStamp {
        let Some(identity) = self.identity else { return ProducerStamp::NONE };
        let base_sequence = self.next_sequence;
        self.next_sequence = base_sequence.advance(count);
        ProducerStamp {
            producer_id: identity.id,
            producer_epoch: identity.epoch,
            base_sequence,
            transactional: identity.transactional,
        }
    }
}

#[cfg(test)]
#[path = "window_tests.rs"]
mod tests;
