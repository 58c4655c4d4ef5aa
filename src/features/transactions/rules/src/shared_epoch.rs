//! Several transactions in one producer epoch, as in Kafka's older protocol (design/transactions.md).
//!
//! The epoch cannot tell these transactions apart, so their markers are numbered. A marker's number is above the
//! coordinator's lease epoch and above all earlier numbers. It is stored in the place of the coordinator epoch, so
//! each partition knows the number of its last marker, also after a restart.

use super::refused_writes::RefusedWrites;
use super::state::{ProducerIdentity, TransactionMetadata, TransactionState};
use thalweg_types::transaction::{Outcome, UNKNOWN_MARKER};
use thalweg_types::{LeaseEpoch, Timestamp};

/// Above this number, the next producer of a transactional id gets a new producer id, and the numbers begin again.
const MANY_MARKERS: i32 = 3 << 29;

/// The newest epoch of a transactional id in which a transaction has ended without a new epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharedEpoch {
    /// The producer id and the epoch.
    pub who: ProducerIdentity,
    /// The number of the epoch's last marker.
    pub last_marker: i32,
    /// The outcome in that marker.
    pub outcome: Outcome,
    /// All markers of the epoch with a higher number than this have the same outcome.
    pub same_after: i32,
}

/// What has become of a transaction that is open in a partition, and whose epoch may be shared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InSharedEpoch {
    /// The partition will get a marker.
    Pending,
    /// It has ended. The partition needs a marker with this outcome and number.
    Ended(Outcome, i32),
    /// It is one of several transactions that may have different outcomes.
    Unknown,
}

impl TransactionMetadata {
    /// Whether the last transaction that has ended had the present epoch.
    pub fn keeps_epoch(&self) -> bool {
        self.shared.is_some_and(|shared| shared.who == self.producer)
    }

    /// The highest coordinator epoch that a marker of this id can have so far. `lease` is that of the shard's
    /// present owner.
    pub fn last_marker(&self, lease: LeaseEpoch) -> i32 {
        self.shared.map_or(lease.get(), |shared| shared.last_marker.max(lease.get()))
    }

    /// The number of the marker before the open transaction, if that had the same epoch. A partition must have a
    /// marker with at least this number before the transaction's first batch.
    pub fn began_after(&self) -> Option<i32> {
        self.markers.last_of(self.producer).filter(|_| self.state == TransactionState::Ongoing)
    }

    /// In `Prepare*`: whether the decision has the newest numbered marker.
    pub(super) fn has_numbered_decision(&self) -> bool {
        self.shared.is_some_and(|shared| shared.who == self.producer || shared.who == self.last)
    }

    /// Adds the newest marker to the history, unless it is that of the state `before`.
    #[must_use]
    pub fn with_marker_history(mut self, before: Option<&TransactionMetadata>) -> TransactionMetadata {
        let before = before.and_then(|before| before.shared);
        if let Some(marker) = self.shared.filter(|marker| Some(*marker) != before) {
            self.markers = self.markers.with(marker, before.is_none());
        }
        self
    }

    /// Whether the numbers of markers will soon be used up.
    pub(super) fn has_many_markers(&self) -> bool {
        self.shared.is_some_and(|shared| shared.last_marker > MANY_MARKERS)
    }

    /// The state after the decision about an open transaction whose producer keeps its epoch.
    pub(super) fn decide_in_epoch(&self, outcome: Outcome, lease: LeaseEpoch, now: Timestamp) -> Self {
        let shared = Some(self.with_marker(self.producer, outcome, lease));
        TransactionMetadata {
            shared,
            refused: RefusedWrites::default(),
            state: TransactionState::preparing(outcome),
            updated_at: now,
            ..self.clone()
        }
    }

    /// Numbers the marker of a decision that has just ended a shared epoch. Changes no other state.
    #[must_use]
    pub fn numbered(self, lease: LeaseEpoch) -> TransactionMetadata {
        let outcome =
            self.state.decided().filter(|_| self.shared.is_some_and(|shared| shared.who == self.last));
        let shared = outcome.map(|outcome| self.with_marker(self.last, outcome, lease)).or(self.shared);
        TransactionMetadata { shared, ..self }
    }

    fn with_marker(&self, who: ProducerIdentity, outcome: Outcome, lease: LeaseEpoch) -> SharedEpoch {
        let before = self.last_marker(lease);
        let same_after = match self.shared.filter(|shared| shared.who == who) {
            None => i32::MIN,
            Some(shared) if shared.outcome == outcome => shared.same_after,
            Some(_) => before,
        };
        SharedEpoch { who, last_marker: before.saturating_add(1), outcome, same_after }
    }

    /// What has become of the transaction that `who` has open in a partition. `last_marker` is the number of the
    /// producer's last marker there. `has_joined`: the partition is in this state's transaction. `None` if the
    /// epoch alone tells which transaction it is.
    pub fn find_in_shared_epoch(
        &self,
        who: ProducerIdentity,
        last_marker: i32,
        has_joined: bool,
    ) -> Option<InSharedEpoch> {
        let shared = self.shared?;
        if last_marker != UNKNOWN_MARKER && self.markers.reaches(who) {
            let run = self.markers.run_after(who, last_marker)?;
            if let Some(outcome) = run.outcome {
                // A higher number could also end a later transaction with the other outcome.
                return Some(InSharedEpoch::Ended(outcome, run.last_marker));
            }
        }
        // It may be any transaction after that marker.
        let is_later = match who.id == shared.who.id {
            true => who.epoch > shared.who.epoch || (who == shared.who && last_marker >= shared.last_marker),
            false => who.id == self.producer.id,
        };
        if is_later {
            return None;
        }
        let has_new_epoch = self.state.decided().is_some() && !self.keeps_epoch();
        Some(if has_joined && who == if has_new_epoch { self.last } else { self.producer } {
            InSharedEpoch::Pending
        } else if who == shared.who && last_marker >= shared.same_after {
            InSharedEpoch::Ended(shared.outcome, shared.last_marker)
        } else {
            InSharedEpoch::Unknown
        })
    }
}
