//! The state of one producer.

use super::{NO_COORDINATOR_EPOCH, SnapshotEntry};
use std::collections::VecDeque;
use thalweg_types::batch::BatchHeader;
use thalweg_types::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// The number of batches that are remembered for each producer. An idempotent producer may have this many
/// batches in flight (`max.in.flight.requests.per.connection`).
pub const REMEMBERED_BATCHES: usize = 5;

/// The fields of a batch that the producer state needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerBatch {
    /// The producer id. [`ProducerId::NONE`] for a batch without idempotence.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The first record's sequence.
    pub first_sequence: Sequence,
    /// The last record's sequence.
    pub last_sequence: Sequence,
    /// The offset of the first record. Not used by `check`.
    pub base_offset: Offset,
    /// The offset of the last record. Not used by `check`.
    pub last_offset: Offset,
    /// The largest timestamp of the batch's records, as stored.
    pub timestamp: Timestamp,
    /// Whether the batch has records of a transaction.
    pub transactional: bool,
}

impl From<&BatchHeader> for ProducerBatch {
    /// For a stored batch, or a batch with its final offsets and, with LogAppendTime, its final timestamp.
    fn from(header: &BatchHeader) -> Self {
        ProducerBatch {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp,
            // Only compaction empties a batch, after its transaction has ended. Its marker may be gone.
            transactional: header.attributes.is_transactional() && header.record_count > 0,
        }
    }
}

/// A remembered batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchMetadata {
    /// The first record's sequence.
    pub first_sequence: Sequence,
    /// The last record's sequence.
    pub last_sequence: Sequence,
    /// The last record's offset.
    pub last_offset: Offset,
    /// The last offset minus the first offset.
    pub offset_delta: i32,
    /// The batch's largest timestamp, as stored.
    pub timestamp: Timestamp,
}

impl BatchMetadata {
    fn of(batch: &ProducerBatch) -> Self {
        let delta = batch.last_offset.get().saturating_sub(batch.base_offset.get());
        BatchMetadata {
            first_sequence: batch.first_sequence,
            last_sequence: batch.last_sequence,
            last_offset: batch.last_offset,
            offset_delta: i32::try_from(delta).unwrap_or(i32::MAX),
            timestamp: batch.timestamp,
        }
    }

    /// The first record's offset.
    pub fn base_offset(&self) -> Offset {
        Offset(self.last_offset.get().saturating_sub(i64::from(self.offset_delta)))
    }
}

/// The state of one producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerEntry {
    /// The producer.
    pub producer_id: ProducerId,
    /// The producer's newest epoch.
    pub producer_epoch: ProducerEpoch,
    /// The last batches of this epoch, oldest first. At most [`REMEMBERED_BATCHES`].
    pub batches: VecDeque<BatchMetadata>,
    /// The largest timestamp of the last batch or marker.
    pub last_timestamp: Timestamp,
    /// When the producer last wrote, by the broker's clock. Not stored: after a restart it is the time of the
    /// restart.
    pub last_seen: Timestamp,
    /// The epoch of the coordinator that wrote the producer's last marker. -1 before the first marker.
    pub coordinator_epoch: i32,
    /// Whether a later marker may be missing in this log, because retention or compaction had removed it.
    pub may_lack_marker: bool,
    /// The first offset of the producer's open transaction.
    pub current_txn_first_offset: Option<Offset>,
}

impl ProducerEntry {
    pub(super) fn new(producer_id: ProducerId) -> Self {
        ProducerEntry {
            producer_id,
            producer_epoch: ProducerEpoch::NONE,
            batches: VecDeque::new(),
            last_timestamp: Timestamp::NONE,
            last_seen: Timestamp::NONE,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            may_lack_marker: false,
            current_txn_first_offset: None,
        }
    }

    /// The sequence of the last record. `None` if no batch of this epoch is known.
    pub fn last_sequence(&self) -> Option<Sequence> {
        self.batches.back().map(|batch| batch.last_sequence)
    }

    /// The remembered batch with exactly these sequences.
    pub fn find_batch(&self, first: Sequence, last: Sequence) -> Option<&BatchMetadata> {
        self.batches.iter().find(|batch| batch.first_sequence == first && batch.last_sequence == last)
    }

    /// Whether a remembered batch belongs to the open transaction.
    pub(super) fn is_in_transaction(&self, batch: &BatchMetadata) -> bool {
        self.current_txn_first_offset.is_some_and(|first| first <= batch.last_offset)
    }

    /// Whether a transaction is open, and all its batches are below this offset.
    pub(crate) fn is_open_only_below(&self, offset: Offset) -> bool {
        self.current_txn_first_offset.is_some()
            && self.batches.back().is_none_or(|last| last.last_offset < offset)
    }

    /// Sets the epoch. A change of the epoch removes the batches of the old one.
    pub(super) fn set_epoch(&mut self, epoch: ProducerEpoch) {
        if self.producer_epoch != epoch {
            self.batches.clear();
            self.producer_epoch = epoch;
        }
    }

    pub(super) fn add(&mut self, batch: &ProducerBatch, now: Timestamp) {
        self.set_epoch(batch.producer_epoch);
        if batch.transactional && batch.first_sequence.get() == 0 && self.current_txn_first_offset.is_none() {
            // A transaction starts its own sequences, also after writes outside of it.
            self.batches.clear();
        }
        if self.batches.len() == REMEMBERED_BATCHES {
            self.batches.pop_front();
        }
        self.batches.push_back(BatchMetadata::of(batch));
        self.last_timestamp = batch.timestamp;
        self.last_seen = self.last_seen.max(now);
    }

    /// Whether the log may have older batches to remember: fewer than the maximum are known, and the oldest
    /// known one is not the first.
    pub(super) fn may_have_older_batches(&self) -> bool {
        let oldest = self.batches.front();
        self.batches.len() < REMEMBERED_BATCHES
            && oldest.is_some_and(|oldest| oldest.first_sequence.get() > 0)
    }

    /// Adds an older batch if it directly precedes the oldest remembered batch. Returns whether a still older
    /// batch can be added.
    pub(super) fn restore_older(&mut self, batch: &ProducerBatch) -> bool {
        let Some(oldest) = self.batches.front() else { return false };
        if batch.last_offset >= oldest.base_offset() {
            return self.may_have_older_batches();
        }
        let precedes = batch.producer_epoch == self.producer_epoch
            && batch.last_sequence.get() >= 0
            && batch.last_sequence.advance(1) == oldest.first_sequence;
        if precedes && self.batches.len() < REMEMBERED_BATCHES {
            self.batches.push_front(BatchMetadata::of(batch));
        }
        precedes && self.may_have_older_batches()
    }

    pub(super) fn is_expired(&self, now: Timestamp, expiration_ms: i64) -> bool {
        self.current_txn_first_offset.is_none() && now.millis_since(self.last_seen) >= expiration_ms
    }

    /// Kafka's format has no field for `may_lack_marker`, so the coordinator epoch is then below -1.
    pub(super) fn to_snapshot(&self, may_lack_marker: bool) -> SnapshotEntry {
        let last = self.batches.back();
        SnapshotEntry {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            last_sequence: last.map_or(Sequence::NONE, |batch| batch.last_sequence),
            last_offset: last.map_or(Offset::NONE, |batch| batch.last_offset),
            offset_delta: last.map_or(0, |batch| batch.offset_delta),
            timestamp: self.last_timestamp,
            coordinator_epoch: if may_lack_marker {
                mirrored(self.coordinator_epoch)
            } else {
                self.coordinator_epoch
            },
            current_txn_first_offset: self.current_txn_first_offset.unwrap_or(Offset::NONE),
        }
    }

    pub(super) fn from_snapshot(stored: &SnapshotEntry, now: Timestamp) -> Self {
        let mut entry = ProducerEntry::new(stored.producer_id);
        entry.producer_epoch = stored.producer_epoch;
        entry.last_timestamp = stored.timestamp;
        entry.last_seen = now;
        entry.may_lack_marker = stored.coordinator_epoch < NO_COORDINATOR_EPOCH;
        entry.coordinator_epoch = stored.coordinator_epoch.max(mirrored(stored.coordinator_epoch));
        entry.current_txn_first_offset =
            (stored.current_txn_first_offset.get() >= 0).then_some(stored.current_txn_first_offset);
        // Kafka stores -1 if no batch is known. Other invalid values can only come from a faulty program.
        if stored.last_offset.get() >= 0 && stored.last_sequence.get() >= 0 && stored.offset_delta >= 0 {
            entry.batches.push_back(BatchMetadata {
                first_sequence: retreat(stored.last_sequence, stored.offset_delta),
                last_sequence: stored.last_sequence,
                last_offset: stored.last_offset,
                offset_delta: stored.offset_delta,
                timestamp: stored.timestamp,
            });
        }
        entry
    }
}

/// Turns -1, 0, 1 into -2, -3, -4, and back.
fn mirrored(coordinator_epoch: i32) -> i32 {
    (-3_i32).saturating_sub(coordinator_epoch)
}

/// The sequence `n` records before. Wraps from 0 to `i32::MAX`. The inverse of `Sequence::advance`.
pub(super) fn retreat(sequence: Sequence, n: i32) -> Sequence {
    if sequence.get() < n {
        Sequence(i32::MAX - (n - sequence.get()) + 1)
    } else {
        Sequence(sequence.get() - n)
    }
}
