//! The rules for idempotent and transactional producers: whether a batch or a marker may be appended. Has no
//! I/O.

use super::{BatchMetadata, MAX_OPEN_TRANSACTIONS, ProducerBatch, ProducerEntry};
use std::cmp::Ordering;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// What to do with a valid batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    /// Append the batch.
    Accept,
    /// The log already has the batch. Answer with its offsets.
    Duplicate {
        /// The first record's offset.
        base_offset: Offset,
        /// The last record's offset.
        last_offset: Offset,
        /// The batch's largest timestamp, as stored.
        timestamp: Timestamp,
    },
}

/// What to do with a valid marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerCheck {
    /// Append the marker.
    Append,
    /// The log already has the marker, or does not need it.
    Repeated,
}

/// How to check the sequence of a batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SequenceRules {
    /// Each epoch begins at sequence 0. So a producer notices that its earlier records are lost.
    #[default]
    FromZero,
    /// Kafka's rules, for a batch outside of transactions. A lower sequence is then not certainly in the log.
    Kafka {
        /// Whether any sequence is accepted if the partition does not know the producer.
        may_start_anywhere: bool,
    },
    /// Kafka's rules, for a batch of a transaction.
    SharedEpoch(SharedEpochRules),
}

/// How to check a batch of a producer that may have several transactions in one epoch. Its sequences continue from
/// one to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharedEpochRules {
    /// The number of the producer's last marker when the coordinator confirmed that the partition is part of the
    /// transaction. Without it, the transaction must have a batch from this leadership.
    pub confirmed_after: Option<i32>,
    /// The number of the marker before the transaction, if that had the same epoch. A partition whose last marker is
    /// older has an earlier transaction open.
    pub began_after: Option<i32>,
    /// Whether any sequence is accepted if the partition knows no batch of the producer.
    pub may_start_anywhere: bool,
}

/// Why a batch or a marker may not be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// The sequence has a gap, or the batch overlaps an earlier batch without being the same.
    #[error("producer {producer_id} at epoch {epoch}: expected sequence {expected}, the batch has {found}")]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's epoch.
        epoch: ProducerEpoch,
        /// The expected first sequence.
        expected: Sequence,
        /// The batch's first sequence.
        found: Sequence,
    },
    /// The log already has the batch, but its offsets are no longer remembered.
    #[error(
        "producer {producer_id}: sequences {first} to {last} were appended before, too long ago to tell their offsets"
    )]
    DuplicateSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's first sequence.
        first: Sequence,
        /// The batch's last sequence.
        last: Sequence,
        /// The offset of the producer's newest record. The batch ends there or before.
        newest_offset: Offset,
    },
    /// Another instance of the producer has a newer epoch.
    #[error("producer {producer_id}: epoch {found} is fenced, the current one is {current}")]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The newest epoch known.
        current: ProducerEpoch,
        /// The batch's epoch.
        found: ProducerEpoch,
    },
    /// The producer is unknown and the batch does not start at sequence 0. The producer's state expired, or
    /// the log lost records.
    #[error(
        "producer {producer_id} is not known to this partition and the batch starts at sequence {found}, not 0; take a new producer epoch"
    )]
    UnknownProducerId {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's first sequence.
        found: Sequence,
    },
    /// The batch has a producer id, but a negative epoch or sequence.
    #[error("producer {producer_id}: the batch's epoch {epoch} and sequence {sequence} must not be negative")]
    Malformed {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's epoch.
        epoch: ProducerEpoch,
        /// The batch's first sequence.
        sequence: Sequence,
    },
    /// A batch without a transaction, from a producer with an open transaction.
    #[error(
        "producer {producer_id} has a transaction open since offset {since}; the batch is not part of it"
    )]
    TransactionOpen {
        /// The producer.
        producer_id: ProducerId,
        /// The transaction's first offset.
        since: Offset,
    },
    /// A batch of the producer's next transaction or next instance. The marker of the open transaction must
    /// be written first.
    #[error(
        "producer {producer_id}: the transaction that is open since offset {since} is still being completed"
    )]
    PreviousTransactionOpen {
        /// The producer.
        producer_id: ProducerId,
        /// The first offset of the open transaction.
        since: Offset,
    },
    /// The batch would begin a transaction that may have ended, so that no marker would follow.
    #[error("producer {producer_id}: a transaction has ended since the batch was admitted; retry")]
    NotConfirmed {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The partition has as many open transactions as it may have.
    #[error(
        "the partition has {MAX_OPEN_TRANSACTIONS} open transactions; producer {producer_id} cannot begin another"
    )]
    TooManyTransactions {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The marker comes from a coordinator that was replaced.
    #[error(
        "producer {producer_id}: the marker of coordinator epoch {found} is outdated, the latest had {current}"
    )]
    StaleCoordinator {
        /// The producer.
        producer_id: ProducerId,
        /// The coordinator epoch of the producer's last marker.
        current: i32,
        /// The coordinator epoch of this marker.
        found: i32,
    },
    /// The marker ended an earlier transaction than the present one.
    #[error(
        "producer {producer_id}: the marker with epoch {found} is for an earlier transaction than that of epoch {current}"
    )]
    EarlierTransaction {
        /// The producer.
        producer_id: ProducerId,
        /// The producer's newest epoch.
        current: ProducerEpoch,
        /// The marker's epoch.
        found: ProducerEpoch,
    },
    /// The producer has not had a transaction open since this offset.
    #[error("producer {producer_id} has no transaction open since offset {since}")]
    NoSuchTransaction {
        /// The producer.
        producer_id: ProducerId,
        /// The offset.
        since: Offset,
    },
}

impl SequenceError {
    /// The error code for API clients. It also says whether a retry can help.
    pub fn code(&self) -> ErrorCode {
        match self {
            SequenceError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequence,
            SequenceError::DuplicateSequence { .. } => ErrorCode::DuplicateSequence,
            SequenceError::InvalidProducerEpoch { .. } | SequenceError::EarlierTransaction { .. } => {
                ErrorCode::InvalidProducerEpoch
            }
            SequenceError::UnknownProducerId { .. } => ErrorCode::UnknownProducerId,
            SequenceError::Malformed { .. } | SequenceError::TransactionOpen { .. } => {
                ErrorCode::InvalidRequest
            }
            SequenceError::PreviousTransactionOpen { .. } | SequenceError::NotConfirmed { .. } => {
                ErrorCode::ConcurrentTransactions
            }
            SequenceError::TooManyTransactions { .. } => ErrorCode::Throttled,
            SequenceError::StaleCoordinator { .. } => ErrorCode::StaleCoordinatorEpoch,
            SequenceError::NoSuchTransaction { .. } => ErrorCode::InvalidTransactionState,
        }
    }
}

/// Whether the sequences `first..=last` were certainly appended before.
///
/// A producer may count such a batch as written, so this returns true only if it is certain. An epoch starts
/// at sequence 0, so all sequences up to the newest one were written. Higher sequences were written only if
/// the remembered batches show that the sequence wrapped around.
fn is_past(entry: &ProducerEntry, newest: Sequence, first: Sequence, last: Sequence) -> bool {
    let behind = |sequence: Sequence| (newest.get() as u32).wrapping_sub(sequence.get() as u32) & CIRCLE;
    let near = behind(first) < PAST && behind(last) <= behind(first);
    let wrapped = entry.batches.front().is_some_and(|oldest| oldest.first_sequence > newest);
    near && ((first <= last && last <= newest) || wrapped)
}

/// Mask for the 2^31 possible sequences.
const CIRCLE: u32 = i32::MAX as u32;
/// Half of the possible sequences. A larger distance is more likely a gap after a wraparound.
const PAST: u32 = 1 << 30;

pub(super) fn check(
    entry: Option<&ProducerEntry>,
    batch: &ProducerBatch,
) -> Result<SequenceCheck, SequenceError> {
    let ProducerBatch {
        producer_id, producer_epoch: epoch, first_sequence: first, last_sequence: last, ..
    } = *batch;
    if !producer_id.is_some() || planted(Bug::NoDeduplication) {
        return Ok(SequenceCheck::Accept);
    }
    if epoch.get() < 0 || first.get() < 0 || last.get() < 0 {
        return Err(SequenceError::Malformed { producer_id, epoch, sequence: first });
    }
    let Some(entry) = entry else {
        if first.get() == 0 {
            return Ok(SequenceCheck::Accept);
        }
        if batch.transactional {
            // A producer cannot change its epoch inside a transaction. The batch that comes first was
            // refused, and the producer sends both again.
            return Err(SequenceError::OutOfOrderSequence {
                producer_id,
                epoch,
                expected: Sequence(0),
                found: first,
            });
        }
        return Err(SequenceError::UnknownProducerId { producer_id, found: first });
    };
    if epoch < entry.producer_epoch && !(batch.transactional && planted(Bug::WriteAfterEnd)) {
        let current = entry.producer_epoch;
        return Err(SequenceError::InvalidProducerEpoch { producer_id, current, found: epoch });
    }
    let same_epoch = epoch == entry.producer_epoch;
    // Writes inside and outside a transaction may have the same sequences. One is no duplicate of the other.
    let is_same_kind = |known: &&BatchMetadata| entry.is_in_transaction(known) == batch.transactional;
    if same_epoch && let Some(found) = entry.find_batch(first, last).filter(is_same_kind) {
        return Ok(duplicate(found));
    }
    if let (Some(since), false) = (entry.current_txn_first_offset, same_epoch) {
        return Err(SequenceError::PreviousTransactionOpen { producer_id, since });
    }
    if let (Some(since), false) = (entry.current_txn_first_offset, batch.transactional) {
        return Err(SequenceError::TransactionOpen { producer_id, since });
    }
    // A new epoch starts at 0. So does an epoch of which only a transaction marker is known.
    let newest = if same_epoch { entry.last_sequence() } else { None };
    let expected = newest.map_or(Sequence(0), |last| last.advance(1));
    let begins_transaction = batch.transactional && entry.current_txn_first_offset.is_none();
    if first == expected || (begins_transaction && first.get() == 0) {
        return Ok(SequenceCheck::Accept);
    }
    let newest = newest.filter(|_| entry.batches.iter().all(|known| is_same_kind(&known)));
    match newest.zip(entry.batches.back().map(|batch| batch.last_offset)) {
        Some((newest, newest_offset)) if is_past(entry, newest, first, last) => {
            Err(SequenceError::DuplicateSequence { producer_id, first, last, newest_offset })
        }
        _ => Err(SequenceError::OutOfOrderSequence { producer_id, epoch, expected, found: first }),
    }
}

/// Like [`check`], with [`SequenceRules::Kafka`].
pub(super) fn check_as_kafka(
    entry: Option<&ProducerEntry>,
    batch: &ProducerBatch,
    may_start_anywhere: bool,
) -> Result<SequenceCheck, SequenceError> {
    match check(entry, batch) {
        Err(SequenceError::UnknownProducerId { .. }) if may_start_anywhere => Ok(SequenceCheck::Accept),
        Err(SequenceError::DuplicateSequence { producer_id, first: found, .. }) => {
            let expected =
                entry.and_then(ProducerEntry::last_sequence).map_or(Sequence(0), |last| last.advance(1));
            Err(SequenceError::OutOfOrderSequence {
                producer_id,
                epoch: batch.producer_epoch,
                expected,
                found,
            })
        }
        checked => checked,
    }
}

/// Like [`check`], for a batch of a transaction with these rules.
pub(super) fn check_in_shared_epoch(
    entry: Option<&ProducerEntry>,
    batch: &ProducerBatch,
    rules: SharedEpochRules,
    led_from: Offset,
) -> Result<SequenceCheck, SequenceError> {
    let ProducerBatch { producer_id, producer_epoch: epoch, first_sequence: first, .. } = *batch;
    let of_epoch = entry.filter(|entry| entry.producer_epoch == epoch);
    // The batch may be of an earlier transaction.
    if let Some(found) = of_epoch.and_then(|entry| entry.find_batch(first, batch.last_sequence)) {
        return Ok(duplicate(found));
    }
    let is_open = of_epoch
        .is_some_and(|entry| entry.current_txn_first_offset.is_some() && !entry.is_open_only_below(led_from));
    let number = of_epoch.map(|entry| entry.coordinator_epoch);
    let is_confirmed = rules.confirmed_after.is_some()
        && number <= rules.confirmed_after
        && (number >= rules.began_after || of_epoch.is_some_and(|entry| entry.may_lack_marker));
    if !is_open && !is_confirmed && entry.is_none_or(|entry| entry.producer_epoch <= epoch) {
        return Err(SequenceError::NotConfirmed { producer_id });
    }
    // A marker before the batch does not tell where the producer is.
    let is_new = entry.is_none() || rules.began_after.is_some();
    match of_epoch.and_then(ProducerEntry::last_sequence).map(|newest| newest.advance(1)) {
        Some(expected) if first == expected => Ok(SequenceCheck::Accept),
        // The epoch may not have begun at 0 here, so a lower sequence is not certainly in the log.
        Some(expected) => {
            Err(SequenceError::OutOfOrderSequence { producer_id, epoch, expected, found: first })
        }
        None => match check(entry, batch) {
            Err(SequenceError::OutOfOrderSequence { .. }) if is_new && rules.may_start_anywhere => {
                Ok(SequenceCheck::Accept)
            }
            checked => checked,
        },
    }
}

fn duplicate(found: &BatchMetadata) -> SequenceCheck {
    let BatchMetadata { last_offset, timestamp, .. } = *found;
    SequenceCheck::Duplicate { base_offset: found.base_offset(), last_offset, timestamp }
}

/// A marker that ends nothing is needed unless every replica has its number. A replica that knows a batch of the
/// epoch notices if it lacks the marker after that.
pub(super) fn check_marker_before_transaction(
    entry: &ProducerEntry,
    marker: &EndMarker,
    may_lack_marker: bool,
) -> MarkerCheck {
    let is_late =
        marker.producer_epoch < entry.producer_epoch || marker.coordinator_epoch < entry.coordinator_epoch;
    let is_known =
        marker.number() == Some(entry.coordinator_epoch) && !entry.batches.is_empty() && !may_lack_marker;
    let is_needed = entry.current_txn_first_offset.is_none() && !is_late && !is_known;
    if is_needed { MarkerCheck::Append } else { MarkerCheck::Repeated }
}

/// A marker has the epoch after its transaction, or a higher number than all before it. So a marker with a known
/// epoch and number was written before.
pub(super) fn check_marker(
    entry: Option<&ProducerEntry>,
    marker: &EndMarker,
) -> Result<MarkerCheck, SequenceError> {
    let EndMarker { producer_id, producer_epoch: found, coordinator_epoch, .. } = *marker;
    if !producer_id.is_some() || found.get() < 0 {
        return Err(SequenceError::Malformed { producer_id, epoch: found, sequence: Sequence::NONE });
    }
    // A marker also fences the producer if the partition has no record of the transaction. A late first batch
    // must not begin a transaction that nobody ends.
    let Some(entry) = entry else { return Ok(MarkerCheck::Append) };
    let is_open = entry.current_txn_first_offset.is_some();
    if coordinator_epoch < entry.coordinator_epoch {
        let (current, found) = (entry.coordinator_epoch, coordinator_epoch);
        return Err(SequenceError::StaleCoordinator { producer_id, current, found });
    }
    let current = entry.producer_epoch;
    // The marker of the open transaction was lost. This one ends a later transaction, whose batches were refused
    // here, and says nothing about the open one.
    let ended_epoch = found.get() - i16::from(!marker.keeps_epoch);
    let has_later_number = !entry.may_lack_marker && marker.is_for_later_than(entry.coordinator_epoch);
    let is_for_later = is_open && (ended_epoch > current.get() || has_later_number);
    match found.cmp(&current) {
        Ordering::Greater | Ordering::Equal if is_for_later && !planted(Bug::NextMarkerDecides) => {
            Ok(MarkerCheck::Repeated)
        }
        Ordering::Greater => Ok(MarkerCheck::Append),
        Ordering::Equal if marker.keeps_epoch && coordinator_epoch > entry.coordinator_epoch => {
            Ok(MarkerCheck::Append)
        }
        // The producer's next transaction may have begun since.
        Ordering::Equal => Ok(MarkerCheck::Repeated),
        Ordering::Less => Err(SequenceError::EarlierTransaction { producer_id, current, found }),
    }
}

pub(super) fn marker_for(
    entry: Option<&ProducerEntry>,
    producer_id: ProducerId,
    since: Offset,
    outcome: Outcome,
) -> Result<EndMarker, SequenceError> {
    let entry = entry.filter(|entry| entry.current_txn_first_offset == Some(since));
    // Coordinators change the producer id before its epochs are used up.
    let next = entry.and_then(|entry| Some((entry, entry.producer_epoch.get().checked_add(1)?)));
    let (entry, epoch) = next.ok_or(SequenceError::NoSuchTransaction { producer_id, since })?;
    Ok(EndMarker {
        producer_id,
        producer_epoch: ProducerEpoch(epoch),
        outcome,
        coordinator_epoch: entry.coordinator_epoch,
        keeps_epoch: false,
        began_after: None,
    })
}
