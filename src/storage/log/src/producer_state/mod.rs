//! What a partition remembers of each idempotent producer. With this state the leader answers a repeated
//! batch with the offsets of the first one, and rejects a batch that leaves a gap.
//!
//! The state is checked and updated in two calls, with the write to the log between them:
//!
//! ```text
//!   check(batch) ──► write to the log ──(it succeeded)──► apply(batch)
//! ```
//!
//! So a failed append does not change the state, and a snapshot is never ahead of the log (catalogue 15).
//! After a restart the state is loaded from the newest snapshot that is not above the log's end. Then all
//! later batches are applied.
//!
//! Different from Kafka:
//! - In Kafka an unknown producer may start at any sequence, because retention may have removed its state. A
//!   gap after a loss of records is then not noticed. Here such a batch is rejected with
//!   [`SequenceError::UnknownProducerId`]. The producer takes a new epoch and starts again at 0, so that no
//!   record is lost silently.
//! - Kafka rejects an old duplicate with OUT_OF_ORDER_SEQUENCE. Here the error is
//!   [`SequenceError::DuplicateSequence`]. The log has the batch, so the producer may treat the error as a
//!   success without an offset.
//! - In Kafka a producer id expires by the timestamp of its last batch, which the producer chose. Here the
//!   broker's clock counts too. So a producer that writes old records does not expire between two batches.

mod check;
mod delivery;
mod entry;
mod snapshot;
#[cfg(test)]
mod tests;

pub use check::{MarkerCheck, SequenceCheck, SequenceError, SequenceRules, SharedEpochRules};
pub use delivery::DeletedDelivery;
pub use entry::{BatchMetadata, ProducerBatch, ProducerEntry, REMEMBERED_BATCHES};
pub use snapshot::{
    ChecksumAt, Snapshot, SnapshotEntry, SnapshotError, decode_snapshot, encode_snapshot, snapshot_file_name,
    snapshot_offset,
};

use crate::state_file::StateFileError;
use crate::storage::Storage;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{Offset, ProducerId, Timestamp};

/// The most producers that one partition remembers. Above it the producers that were idle the longest are
/// removed as if they had expired. Producers with an open transaction stay, and so do those of the last deliveries of
/// delayed records.
pub const MAX_PRODUCER_IDS: usize = 100_000;

/// The most transactions that may be open in one partition. Above it, the leader begins no other. The state
/// of these producers cannot be removed.
pub const MAX_OPEN_TRANSACTIONS: usize = MAX_PRODUCER_IDS / 2;

/// `producer.id.expiration.ms`: the state of a producer that wrote nothing for a day is removed.
pub const DEFAULT_EXPIRATION_MS: i64 = 86_400_000;

/// A transaction that a marker has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// How it ended.
    pub outcome: Outcome,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of the marker.
    pub marker: Offset,
    /// The first offset of the oldest transaction that was open after the marker. The offset after the marker
    /// if there was none.
    pub next_undecided: Offset,
}

/// The state of all producers of one partition.
#[derive(Debug, Clone, Default)]
pub struct ProducerStates {
    producers: HashMap<ProducerId, ProducerEntry>,
    /// Open transactions by their first offset.
    open_transactions: BTreeMap<Offset, ProducerId>,
    /// The offset after the last applied batch. A new snapshot covers the log up to here.
    map_end: Offset,
    /// The offset up to which the newest snapshot on disk covers the log.
    snapshot_end: Offset,
    /// Whether batches are missing from the state, because a segment was damaged when they were read.
    is_incomplete: bool,
    /// The producers that have had a marker since the last gap in the applied batches. `None` without a gap.
    marked_since_gap: Option<HashSet<ProducerId>>,
}

impl ProducerStates {
    /// An empty state for a log that was read up to `map_end`.
    pub fn new(map_end: Offset) -> Self {
        let marked_since_gap = (map_end > Offset::ZERO).then(HashSet::new);
        ProducerStates { map_end, snapshot_end: map_end, marked_since_gap, ..ProducerStates::default() }
    }

    /// The state of one producer.
    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&id)
    }

    /// All producers, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &ProducerEntry> {
        self.producers.values()
    }

    /// The number of producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Whether batches are missing from the state, because a segment was damaged when they were read. Such a
    /// state has no snapshot, so that the batches are read again after the repair.
    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// Sets [`ProducerStates::is_incomplete`].
    pub fn set_incomplete(&mut self, is_incomplete: bool) {
        self.is_incomplete = is_incomplete;
    }

    /// The offset after the last applied batch.
    pub fn map_end_offset(&self) -> Offset {
        self.map_end
    }

    /// The producers with an open transaction, the oldest transaction first.
    pub fn open_transactions(&self) -> impl Iterator<Item = &ProducerEntry> {
        self.open_transactions.values().filter_map(|id| self.producers.get(id))
    }

    /// The first offset of the oldest open transaction. The last stable offset is not above it.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.open_transactions.keys().next().copied()
    }

    /// Whether a leader may append the batch. Does not change the state.
    pub fn check(&self, batch: &ProducerBatch) -> Result<SequenceCheck, SequenceError> {
        self.check_with(batch, SequenceRules::FromZero, Offset::ZERO)
    }

    /// Like [`ProducerStates::check`]. A batch with `rules` must be part of a transaction. `led_from` is
    /// where the log ended when it began to lead.
    pub fn check_with(
        &self,
        batch: &ProducerBatch,
        rules: SequenceRules,
        led_from: Offset,
    ) -> Result<SequenceCheck, SequenceError> {
        let entry = self.producers.get(&batch.producer_id);
        let checked = match rules {
            SequenceRules::SharedEpoch(rules) => check::check_in_shared_epoch(entry, batch, rules, led_from)?,
            SequenceRules::Kafka { may_start_anywhere } => {
                check::check_as_kafka(entry, batch, may_start_anywhere)?
            }
            SequenceRules::FromZero => check::check(entry, batch)?,
        };
        let begins =
            batch.transactional && entry.is_none_or(|entry| entry.current_txn_first_offset.is_none());
        if begins && checked == SequenceCheck::Accept && self.open_transactions.len() >= MAX_OPEN_TRANSACTIONS
        {
            return Err(SequenceError::TooManyTransactions { producer_id: batch.producer_id });
        }
        Ok(checked)
    }

    /// Whether a leader must append the marker. Does not change the state.
    pub fn check_marker(&self, marker: &EndMarker) -> Result<MarkerCheck, SequenceError> {
        match self.producers.get(&marker.producer_id) {
            Some(entry) if marker.ends_nothing() => {
                Ok(check::check_marker_before_transaction(entry, marker, self.may_lack_marker(entry)))
            }
            entry => check::check_marker(entry, marker),
        }
    }

    /// The marker that ends a transaction without its coordinator. The producer must have the transaction
    /// open since `first_offset`.
    pub fn marker_for(
        &self,
        id: ProducerId,
        first_offset: Offset,
        outcome: Outcome,
    ) -> Result<EndMarker, SequenceError> {
        check::marker_for(self.producers.get(&id), id, first_offset, outcome)
    }

    /// Adds a batch that is in the log. A leader calls this after [`ProducerStates::check`] and the write. A
    /// follower and a recovery need no check, because the leader did it.
    ///
    /// `now` is the broker's clock. It is only used for the expiry.
    pub fn apply(&mut self, batch: &ProducerBatch, now: Timestamp) {
        self.advance_map_end(batch.last_offset.advance(1));
        if !batch.producer_id.is_some() {
            return;
        }
        let id = batch.producer_id;
        let is_after_gap = self.has_gap_since_marker(id);
        let entry = self.entry(id);
        let begins = batch.transactional && entry.current_txn_first_offset.is_none();
        if begins {
            let has_missed_batches =
                entry.producer_epoch != batch.producer_epoch && batch.first_sequence.get() > 0;
            entry.may_lack_marker |= is_after_gap || has_missed_batches;
        }
        entry.add(batch, now);
        if begins {
            entry.current_txn_first_offset = Some(batch.base_offset);
            self.open_transactions.insert(batch.base_offset, id);
        }
    }

    /// Notes that the log lacks batches, or their records, between those that were applied and the next one.
    pub fn note_gap(&mut self) {
        self.marked_since_gap = Some(HashSet::new());
    }

    fn has_gap_since_marker(&self, id: ProducerId) -> bool {
        self.marked_since_gap.as_ref().is_some_and(|marked| !marked.contains(&id))
    }

    /// [`ProducerEntry::may_lack_marker`], also for a producer without an open transaction.
    fn may_lack_marker(&self, entry: &ProducerEntry) -> bool {
        entry.may_lack_marker
            || (entry.current_txn_first_offset.is_none() && self.has_gap_since_marker(entry.producer_id))
    }

    /// Notes that the producer's markers up to this number belong to earlier transactions than its open one. Below
    /// feature level 11 the partition may have missed them, and then a late copy must not end this transaction.
    pub fn note_earlier_markers(&mut self, id: ProducerId, number: i32) {
        if let Some(entry) = self.producers.get_mut(&id) {
            entry.coordinator_epoch = entry.coordinator_epoch.max(number);
        }
    }

    /// Applies the marker at `offset`. Returns the transaction that it ends. `None` if the transaction has no
    /// records in this partition.
    pub fn apply_end_marker(
        &mut self,
        marker: &EndMarker,
        offset: Offset,
        timestamp: Timestamp,
        now: Timestamp,
    ) -> Option<EndedTransaction> {
        self.advance_map_end(offset.advance(1));
        if !marker.producer_id.is_some() {
            return None;
        }
        self.marked_since_gap.iter_mut().for_each(|marked| _ = marked.insert(marker.producer_id));
        let entry = self.entry(marker.producer_id);
        entry.may_lack_marker = false;
        entry.set_epoch(marker.producer_epoch);
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp = timestamp;
        entry.last_seen = entry.last_seen.max(now);
        let first_offset = entry.current_txn_first_offset.take()?;
        self.open_transactions.remove(&first_offset);
        Some(EndedTransaction {
            producer_id: marker.producer_id,
            outcome: marker.outcome,
            first_offset,
            marker: offset,
            next_undecided: self.first_undecided_offset().unwrap_or(offset.advance(1)),
        })
    }

    /// Restores older batches of the producers. A snapshot has only one batch for each producer. `batches`
    /// are the last batches of the log in offset order, as far back as the caller wants to read headers.
    /// Batches that do not directly precede the known ones are ignored.
    ///
    /// Without this call, a producer that repeats several batches after a clean restart gets
    /// `DuplicateSequence` for all but the last one.
    pub fn restore_older(&mut self, batches: &[ProducerBatch]) {
        for batch in batches.iter().rev() {
            self.restore_older_batch(batch);
        }
    }

    /// The producers for which the log may have older batches than the known ones, and the oldest known
    /// offset of each.
    pub fn lacking_older_batches(&self) -> HashMap<ProducerId, Offset> {
        let wanting = self.producers.values().filter(|entry| entry.may_have_older_batches());
        let oldest = |entry: &ProducerEntry| entry.batches.front().map(BatchMetadata::base_offset);
        wanting.filter_map(|entry| Some((entry.producer_id, oldest(entry)?))).collect()
    }

    /// [`ProducerStates::restore_older`] for one batch. Returns whether a still older batch of its producer
    /// can be added.
    pub fn restore_older_batch(&mut self, batch: &ProducerBatch) -> bool {
        self.producers.get_mut(&batch.producer_id).is_some_and(|entry| entry.restore_older(batch))
    }

    /// Notes that the log continues to `offset` with batches without a producer.
    pub fn advance_map_end(&mut self, offset: Offset) {
        self.map_end = self.map_end.max(offset);
    }

    /// Removes producers that wrote nothing for `expiration_ms`, except those with an open transaction and those of
    /// the last deliveries. Returns their number.
    pub fn expire(&mut self, now: Timestamp, expiration_ms: i64) -> usize {
        let (before, kept) = (self.producers.len(), self.last_deliveries());
        self.producers.retain(|id, entry| {
            // The clock may have been ahead when the producer last wrote.
            entry.last_seen = entry.last_seen.min(now);
            !entry.is_expired(now, expiration_ms) || kept.contains(id)
        });
        self.marked_since_gap
            .iter_mut()
            .for_each(|marked| marked.retain(|id| self.producers.contains_key(id)));
        before - self.producers.len()
    }

    /// The state of a producer. Creates it if it does not exist.
    fn entry(&mut self, id: ProducerId) -> &mut ProducerEntry {
        if self.producers.len() >= MAX_PRODUCER_IDS && !self.producers.contains_key(&id) {
            self.forget_oldest();
        }
        self.producers.entry(id).or_insert_with(|| ProducerEntry::new(id))
    }

    /// Removes a sixteenth of the producers at once, so that the search is not repeated for every new
    /// producer.
    fn forget_oldest(&mut self) {
        let kept = self.last_deliveries();
        let mut seen: Vec<_> = (self.producers.values())
            .filter(|entry| entry.current_txn_first_offset.is_none() && !kept.contains(&entry.producer_id))
            .map(|entry| (entry.last_seen, entry.producer_id))
            .collect();
        seen.sort_unstable();
        for (_, id) in seen.into_iter().take(MAX_PRODUCER_IDS / 16) {
            self.producers.remove(&id);
            self.marked_since_gap.iter_mut().for_each(|marked| _ = marked.remove(&id));
        }
    }

    /// A snapshot of the present state. `None` if the log did not continue since the last snapshot. Create it
    /// under the log's lock, write it without the lock, and then call [`ProducerStates::snapshot_written`].
    pub fn snapshot(&self) -> Option<Snapshot> {
        (self.map_end > self.snapshot_end && !self.is_incomplete).then(|| self.encode())
    }

    /// The snapshot of the present state, also if it was written before.
    pub(crate) fn encode(&self) -> Snapshot {
        let entries = self.producers.values().map(|entry| entry.to_snapshot(self.may_lack_marker(entry)));
        Snapshot::new(self.map_end, entries.collect())
    }

    /// Notes that a snapshot is on disk.
    pub fn snapshot_written(&mut self, offset: Offset) {
        self.snapshot_end = self.snapshot_end.max(offset);
    }

    /// Creates and writes a snapshot in one call. Returns its offset and its checksum.
    pub fn take_snapshot(
        &mut self,
        storage: &dyn Storage,
        dir: &Path,
    ) -> Result<Option<(Offset, u32)>, StateFileError> {
        self.take_snapshot_with(|snapshot| snapshot.write(storage, dir))
    }

    /// Like [`ProducerStates::take_snapshot`], but `write` stores it.
    pub(crate) fn take_snapshot_with(
        &mut self,
        write: impl FnOnce(&Snapshot) -> Result<(), StateFileError>,
    ) -> Result<Option<(Offset, u32)>, StateFileError> {
        let Some(snapshot) = self.snapshot() else { return Ok(None) };
        write(&snapshot)?;
        self.snapshot_written(snapshot.offset());
        Ok(Some((snapshot.offset(), snapshot.checksum())))
    }

    /// Loads the newest valid snapshot of the log `[log_start, log_end]`. Deletes snapshots above the log's
    /// end and at or below its start. Also deletes damaged snapshots, and then uses the next older one. The
    /// caller must then apply all batches from [`ProducerStates::map_end_offset`] to `log_end`.
    pub fn load(
        storage: &dyn Storage,
        dir: &Path,
        log_start: Offset,
        log_end: Offset,
        now: Timestamp,
        checksum_at: ChecksumAt<'_>,
    ) -> Result<ProducerStates, StateFileError> {
        snapshot::delete(storage, dir, |offset| offset > log_end || offset <= log_start)?;
        Self::load_before(storage, dir, log_start, log_end, now, checksum_at)
    }

    /// Like [`ProducerStates::load`], for the state at an earlier offset of the log. Deletes only damaged
    /// snapshots.
    pub fn load_before(
        storage: &dyn Storage,
        dir: &Path,
        log_start: Offset,
        offset: Offset,
        now: Timestamp,
        checksum_at: ChecksumAt<'_>,
    ) -> Result<ProducerStates, StateFileError> {
        let found = snapshot::load_newest(storage, dir, log_start, offset, checksum_at)?;
        let Some((offset, entries)) = found else { return Ok(ProducerStates::new(log_start)) };
        // A log that has begun with a `DeletedDelivery` knows nothing of the other producers before its start.
        let is_partial = offset == log_start.advance(1)
            && matches!(&entries[..], [only] if only.producer_id.is_for_deliveries());
        let marked_since_gap = is_partial.then(HashSet::new);
        let mut states = ProducerStates { marked_since_gap, ..ProducerStates::new(offset) };
        for entry in entries {
            let entry = ProducerEntry::from_snapshot(&entry, now);
            if let Some(first) = entry.current_txn_first_offset {
                states.open_transactions.insert(first, entry.producer_id);
            }
            states.producers.insert(entry.producer_id, entry);
        }
        Ok(states)
    }

    /// Deletes the snapshots below `offset`, after the segments with these base offsets were deleted.
    pub fn delete_snapshots_before(
        storage: &dyn Storage,
        dir: &Path,
        offset: Offset,
    ) -> Result<usize, StateFileError> {
        snapshot::delete(storage, dir, |found| found < offset)
    }

    /// Deletes the snapshot at `offset`. Fails if there is none.
    pub(crate) fn delete_snapshot(storage: &dyn Storage, dir: &Path, offset: Offset) -> std::io::Result<()> {
        storage.remove_file(&dir.join(snapshot::snapshot_file_name(offset)))
    }

    /// Deletes the snapshots at these offsets, except the newest, after segments were merged.
    pub fn delete_snapshots_at(
        storage: &dyn Storage,
        dir: &Path,
        gone: &[Offset],
    ) -> Result<usize, StateFileError> {
        if gone.is_empty() {
            return Ok(0);
        }
        let newest = snapshot::offsets(storage, dir)?.into_iter().max();
        snapshot::delete(storage, dir, |found| Some(found) != newest && gone.contains(&found))
    }

    /// Deletes all snapshots that are not at one of the offsets `keep`, except the newest.
    pub fn delete_stray_snapshots(
        storage: &dyn Storage,
        dir: &Path,
        keep: &[Offset],
    ) -> Result<usize, StateFileError> {
        let newest = snapshot::offsets(storage, dir)?.into_iter().max();
        snapshot::delete(storage, dir, |found| Some(found) != newest && !keep.contains(&found))
    }
}

/// The coordinator epoch of a producer without a marker.
pub const NO_COORDINATOR_EPOCH: i32 = -1;
