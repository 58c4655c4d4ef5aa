//! The recent message ids of a partition, in the memory of its leader (design/writes.md).

use crate::id_files::StoredId;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_types::batch::{BatchError, BatchHeader, BatchRef, Limits};
use thalweg_types::message_id::{ID_REUSED, IdFingerprint};
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ErrorCode, Offset, ProducerId, Timestamp, message_id};

/// The default for the most message ids that a broker remembers.
pub const DEFAULT_MAX_MESSAGE_IDS: u64 = 4_000_000;

/// Why a batch with message ids was not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// The caller must read the ids from the log first.
    #[error("the partition's leader is reading its recent message ids; retry")]
    NotLoaded,
    /// The partition has used its share of the [`IdBudget`].
    #[error(
        "the partition has no memory for more message ids until old ones expire; retry, lower the topic's \
         dedup.window.ms, or raise the broker's --max-message-ids"
    )]
    Full,
    /// The outcome of another transaction decides whether a record is a repeat.
    #[error("an open transaction has written the same message id at offset {0}; retry when it has ended")]
    Undecided(Offset),
    /// A conditional write could only be stored in part.
    #[error("a conditional write stores all its records or none, but some of its message ids are repeats")]
    PartlyRepeated,
    /// The first record with an id has another fingerprint.
    #[error("{ID_REUSED}")]
    Reused,
}

impl IdError {
    /// The error code for API clients.
    pub fn code(self) -> ErrorCode {
        match self {
            IdError::NotLoaded => ErrorCode::LeaderNotAvailable,
            IdError::Full | IdError::Undecided(_) => ErrorCode::Throttled,
            IdError::PartlyRepeated | IdError::Reused => ErrorCode::InvalidRequest,
        }
    }
}

/// Counts and limits the message ids of all logs of a broker.
#[derive(Debug, Default)]
pub struct IdBudget {
    limit: u64,
    used: AtomicU64,
    repeats: AtomicU64,
    refusals: AtomicU64,
}

impl IdBudget {
    pub(crate) fn new(limit: u64) -> Arc<IdBudget> {
        Arc::new(IdBudget { limit, ..IdBudget::default() })
    }

    /// The number of ids from which on no partition accepts new ones.
    pub fn limit(&self) -> u64 {
        self.limit
    }

    /// The number of ids in memory.
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// The number of records that were recognised as repeats.
    pub fn repeats(&self) -> u64 {
        self.repeats.load(Ordering::Relaxed)
    }

    /// How often [`IdError::Full`] has occurred.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Ordering::Relaxed)
    }

    pub(crate) fn count_repeats(&self, count: usize) {
        self.repeats.fetch_add(count as u64, Ordering::Relaxed);
    }

    fn refuse(&self) -> IdError {
        self.refusals.fetch_add(1, Ordering::Relaxed);
        IdError::Full
    }
}

/// The hash of an id. Collisions do not happen in practice: it has 128 bits, and its seeds are random.
pub(crate) type IdHash = [u64; 2];

/// The hashes under which a record is found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IdHashes {
    id: IdHash,
    alias: Option<Alias>,
}

/// The second hash of a record that belongs to a request or file.
#[derive(Debug, Clone, Copy)]
enum Alias {
    /// That of its [position](IdFingerprint::position_name).
    Position(IdHash),
    /// The record has no position: it is a copy, or its numbered id came without a fingerprint. All such records
    /// of a request have the same hash.
    Unplaced(IdHash),
}

impl IdHashes {
    /// The hash that tells the record from all others.
    pub fn identity(self) -> IdHash {
        match self.alias {
            Some(Alias::Position(hash)) => hash,
            Some(Alias::Unplaced(_)) | None => self.id,
        }
    }

    fn all(self) -> impl Iterator<Item = IdHash> {
        let alias = self.alias.map(|(Alias::Position(hash) | Alias::Unplaced(hash))| hash);
        alias.into_iter().chain([self.id])
    }
}

/// The id of a record that is being appended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewId {
    pub hashes: IdHashes,
    pub offset: Offset,
    pub fingerprint: Option<IdFingerprint>,
}

/// The first record with an id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    hashes: IdHashes,
    pub offset: Offset,
    pub fingerprint: Option<IdFingerprint>,
    /// The time of its append, by the steady clock.
    stored: Timestamp,
    /// Its producer if it belongs to a transaction, and otherwise [`ProducerId::NONE`].
    transaction: ProducerId,
}

/// The message ids that one partition has stored within its window.
#[derive(Debug)]
pub struct MessageIds {
    window_ms: i64,
    /// Sorted by offset. Entries of aborted transactions stay until they expire.
    entries: VecDeque<Entry>,
    /// The number of the first entry. Entries are numbered in the order of their insertion.
    first_number: usize,
    /// The number of the valid entry of each id and alias.
    numbers: BTreeMap<IdHash, usize>,
    /// The offset of the first entry of each open transaction.
    open: BTreeMap<ProducerId, Offset>,
    seeds: [RandomState; 2],
    budget: Arc<IdBudget>,
}

impl MessageIds {
    pub(crate) fn new(window_ms: i64, budget: Arc<IdBudget>) -> MessageIds {
        MessageIds {
            window_ms,
            entries: VecDeque::new(),
            first_number: 0,
            numbers: BTreeMap::new(),
            open: BTreeMap::new(),
            seeds: [RandomState::new(), RandomState::new()],
            budget,
        }
    }

    /// Whether an id that was stored at this time is outside the window.
    pub fn is_expired(&self, stored: Timestamp, now: Timestamp) -> bool {
        now.millis_since(stored).max(0) >= self.window_ms
    }

    /// Applies the next stored batch of the log. `now` is by the steady clock.
    pub fn replay(&mut self, batch: &BatchRef<'_>, now: Timestamp) -> Result<(), BatchError> {
        if batch.header.attributes.is_control() {
            if let Ok(marker) = EndMarker::decode(batch) {
                self.end_transaction(marker.producer_id, marker.outcome);
            }
            return Ok(());
        }
        each_stored_id(batch, |id, offset, stored, fingerprint| {
            let transaction = transaction_of(&batch.header);
            let hashes = self.hashes(id, fingerprint);
            self.replay_entry(Entry { hashes, offset, fingerprint, stored, transaction }, now);
        })
    }

    /// Applies the next id of a deleted record.
    pub fn replay_deleted(&mut self, deleted: &StoredId, now: Timestamp) {
        let StoredId { ref id, offset, stored, fingerprint } = *deleted;
        let hashes = self.hashes(id, fingerprint);
        self.replay_entry(Entry { hashes, offset, fingerprint, stored, transaction: ProducerId::NONE }, now);
    }

    fn replay_entry(&mut self, entry: Entry, now: Timestamp) {
        // The log's first batch also has deleted records.
        let is_known = self.entries.back().is_some_and(|last| last.offset >= entry.offset);
        if !is_known && !self.is_expired(entry.stored, now) {
            // A time in the future comes from a wrong clock.
            self.push(Entry { stored: entry.stored.min(now), ..entry });
        }
    }

    /// Whether a stored batch has an expired id. The ids of all earlier batches are then expired too.
    pub fn has_expired_id(&self, batch: &BatchRef<'_>, now: Timestamp) -> Result<bool, BatchError> {
        let mut found = false;
        each_stored_id(batch, |_, _, stored, _| found |= self.is_expired(stored, now))?;
        Ok(found)
    }

    /// Checks that there is room for ids that are acknowledged already: those of an earlier leader. They may
    /// use twice the limit.
    pub fn check_reserve(&self) -> Result<(), IdError> {
        if self.budget.used() > self.budget.limit.saturating_mul(2) {
            return Err(self.budget.refuse());
        }
        Ok(())
    }

    /// Checks that `count` new ids fit. A partition may hold as many ids as the broker has left, so that busy
    /// partitions always leave room for the others.
    pub(crate) fn check_room(&self, count: usize) -> Result<(), IdError> {
        let own = (self.entries.len() + count) as u64;
        let left = self.budget.limit.saturating_sub(self.budget.used() + count as u64);
        if count > 0 && own > left { Err(self.budget.refuse()) } else { Ok(()) }
    }

    pub(crate) fn window_ms(&self) -> i64 {
        self.window_ms
    }

    pub(crate) fn hashes(&self, id: &[u8], fingerprint: Option<IdFingerprint>) -> IdHashes {
        let is_numbered = || str::from_utf8(id).is_ok_and(|id| message_id::unnumbered(id) != id);
        let alias = match fingerprint.and_then(|fingerprint| fingerprint.position_name(id)) {
            Some(name) => Some(Alias::Position(self.hash(name.as_slice()))),
            None if fingerprint.is_some() || is_numbered() => {
                Some(Alias::Unplaced(self.hash_of_unplaced(id)))
            }
            None => None,
        };
        IdHashes { id: self.hash(id), alias }
    }

    fn hash(&self, name: impl Hash) -> IdHash {
        self.seeds.each_ref().map(|seed| seed.hash_one(&name))
    }

    fn hash_of_unplaced(&self, id: &[u8]) -> IdHash {
        self.hash(("unplaced", message_id::unnumbered(&String::from_utf8_lossy(id))))
    }

    /// The record within the window that a new one repeats or contradicts.
    pub(crate) fn find(&self, hashes: IdHashes, now: Timestamp) -> Option<Entry> {
        let lacks_position = |entry: &Entry| !matches!(entry.hashes.alias, Some(Alias::Position(_)));
        match hashes.alias {
            Some(Alias::Position(position)) => self
                .find_hash(position, now)
                .or_else(|| self.find_hash(hashes.id, now).filter(lacks_position)),
            Some(Alias::Unplaced(_)) | None => self.find_hash(hashes.id, now),
        }
    }

    /// Whether a record with an unknown `id` may be one without a position whose line has moved.
    pub(crate) fn may_have_moved(&self, id: &[u8], hashes: IdHashes, now: Timestamp) -> bool {
        matches!(hashes.alias, Some(Alias::Position(_)))
            && self.find_hash(self.hash_of_unplaced(id), now).is_some()
    }

    fn find_hash(&self, hash: IdHash, now: Timestamp) -> Option<Entry> {
        let entry = self.entries[self.numbers.get(&hash)? - self.first_number];
        (!self.is_expired(entry.stored, now)).then_some(entry)
    }

    /// Whether the entry belongs to an open transaction, and `batch` does not belong to the same one.
    pub(crate) fn is_undecided(&self, entry: Entry, batch: &BatchHeader) -> bool {
        let is_open = self.open.get(&entry.transaction).is_some_and(|first| *first <= entry.offset);
        is_open && entry.transaction != transaction_of(batch)
    }

    /// Adds the id of a record of `batch`.
    pub(crate) fn insert(&mut self, id: NewId, batch: &BatchHeader, stored: Timestamp) {
        let NewId { hashes, offset, fingerprint } = id;
        self.push(Entry { hashes, offset, fingerprint, stored, transaction: transaction_of(batch) });
    }

    fn push(&mut self, entry: Entry) {
        if entry.transaction.is_some() {
            self.open.entry(entry.transaction).or_insert(entry.offset);
        }
        for hash in entry.hashes.all() {
            self.numbers.insert(hash, self.first_number + self.entries.len());
        }
        self.entries.push_back(entry);
        self.budget.used.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether some ids wait for the marker of their transaction.
    pub fn has_open_transaction(&self) -> bool {
        !self.open.is_empty()
    }

    /// The producer and the first offset with an id of each open transaction.
    pub(crate) fn open_transactions(&self) -> impl Iterator<Item = (ProducerId, Offset)> {
        self.open.iter().map(|(producer, first)| (*producer, *first))
    }

    /// Applies the outcome of a transaction. After an abort its ids are free again.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, outcome: Outcome) {
        let Some(first) = self.open.remove(&producer) else { return };
        if outcome == Outcome::Commit {
            return;
        }
        for index in self.entries.partition_point(|entry| entry.offset < first)..self.entries.len() {
            if self.entries[index].transaction == producer {
                self.invalidate(index);
            }
        }
    }

    /// Removes the expired ids. The window can only shrink: a longer one needs a new replay.
    pub(crate) fn expire(&mut self, window_ms: i64, now: Timestamp) {
        self.window_ms = self.window_ms.min(window_ms);
        while self.entries.front().is_some_and(|oldest| self.is_expired(oldest.stored, now)) {
            self.invalidate(0);
            self.entries.pop_front();
            self.first_number += 1;
            self.budget.used.fetch_sub(1, Ordering::Relaxed);
        }
        if self.entries.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    /// Frees the id and the alias of an entry, unless a later entry has taken them.
    fn invalidate(&mut self, index: usize) {
        for hash in self.entries[index].hashes.all() {
            if self.numbers.get(&hash) == Some(&(self.first_number + index)) {
                self.numbers.remove(&hash);
            }
        }
    }
}

impl Drop for MessageIds {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.entries.len() as u64, Ordering::Relaxed);
    }
}

fn transaction_of(batch: &BatchHeader) -> ProducerId {
    if batch.attributes.is_transactional() { batch.producer_id } else { ProducerId::NONE }
}

/// Passes the id, offset, time and fingerprint of each record with a stored id to `each`.
pub(crate) fn each_stored_id(
    batch: &BatchRef<'_>,
    mut each: impl FnMut(&[u8], Offset, Timestamp, Option<IdFingerprint>),
) -> Result<(), BatchError> {
    batch.walk_with_permit(&mut Vec::new(), Limits::default().max_inflated_bytes, |records| {
        for record in records {
            let record = record?;
            if let Some((id, stored)) = message_id::stored(&record) {
                // A leader of 0.11 has stored the producer's fingerprint like any other header.
                let fingerprint = IdFingerprint::stored(record.headers.iter())
                    .or_else(|| IdFingerprint::requested(record.headers.iter()));
                each(id, record.offset, stored, fingerprint);
            }
        }
        Ok(())
    })
}
