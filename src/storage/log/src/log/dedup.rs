//! Appends batches with message ids, and leaves out the repeated records (design/writes.md).
//!
//! The lookup and the write happen under one append lock, so of two concurrent records exactly one is stored.

use super::append::stamp;
use super::{Appended, Appender, Log, LogMode};
use crate::error::AppendError;
use crate::message_ids::{IdError, MessageIds, NewId};
use crate::producer_state::{ProducerStates, SequenceCheck, SequenceRules};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::batch::{BatchHeader, ValidBatch};
use thalweg_types::message_id::{IdFingerprint, Repeat};
use thalweg_types::transaction::Outcome;
use thalweg_types::{LeaderEpoch, Moment, Offset, ProducerId, Timestamp};

/// The records of a batch that have a message id.
#[derive(Debug, Default)]
struct Classified {
    /// The records that are the first with their ids.
    new: Vec<NewId>,
    repeats: Vec<Repeat>,
    /// The offset of a first record that belongs to another open transaction.
    undecided: Option<Offset>,
    /// Whether a record has the id of an earlier record with another fingerprint.
    has_reused_id: bool,
}

/// Upper bounds for the offsets and times of all message ids in the log. A leader knows which of its own
/// appends had ids, so it need not read the others.
#[derive(Debug, Clone, Copy)]
pub(super) struct IdBound {
    end: Offset,
    /// By the steady clock.
    stored: Timestamp,
}

impl IdBound {
    /// For a log in which any record may have an id.
    pub fn unknown(now: Timestamp) -> IdBound {
        IdBound { end: Offset(i64::MAX), stored: now }
    }
}

impl Log {
    /// Like [`Log::append_with`], for a batch with message ids. Also returns the records that were left out.
    /// `stored_at` is the time from which the next leader counts the window of the new ids.
    ///
    /// Errors: also [`IdError`]. After [`IdError::NotLoaded`], call [`Log::install_message_ids`].
    pub fn append_deduplicated(
        &self,
        batch: &ValidBatch,
        rules: SequenceRules,
        end: Option<Offset>,
        epoch: LeaderEpoch,
        now: Moment,
        stored_at: Timestamp,
    ) -> Result<(Appended, Vec<Repeat>), AppendError> {
        let config = self.config();
        self.make_room_for_files();
        let mut appender = self.appender.lock();
        let base = self.next_offset(&mut appender, batch.header().last_offset_delta, epoch, now.steady)?;
        let header = BatchHeader { base_offset: base, ..*batch.header() };
        let sequence = appender.check_producer(&header, rules)?;
        let ids = appender.current_message_ids(config.dedup_window_ms, now.steady)?;
        if let SequenceCheck::Duplicate { base_offset, last_offset, timestamp } = sequence {
            let repeats = classify(ids, batch, base_offset, now.steady)?.repeats;
            return Ok((self.earlier_append(&config, base_offset..=last_offset, timestamp), repeats));
        }
        let Classified { new, repeats, undecided, has_reused_id } = classify(ids, batch, base, now.steady)?;
        if let Some(first) = undecided {
            return Err(appender.refuse_undecided(first).into());
        }
        if has_reused_id {
            return Err(IdError::Reused.into());
        }
        let count = header.last_offset_delta as usize + 1;
        if let Some(end) = end {
            check_condition(end, base, repeats.len(), count)?;
        }
        ids.check_room(new.len())?;
        // The batch of an idempotent producer is appended even if it is empty, to store its sequences.
        if !header.producer_id.is_some()
            && let Some(first) = Repeat::of_whole_batch(&repeats, count)
        {
            self.memory.message_ids.count_repeats(count);
            let offsets = first..=first.advance(header.last_offset_delta.into());
            return Ok((self.earlier_append(&config, offsets, Timestamp::NONE), repeats));
        }

        self.raise_message_ids_end(&appender, header.next_offset())?;
        let stored = batch.with_stored_ids(&repeats, base, stored_at)?;
        let stamped = stamp(&stored, base, epoch, config.message_timestamp_type, now.wall);
        let wants_flush = self.write_as_leader(&mut appender, &config, &stamped, None, now.steady)?;
        appender.id_bound = IdBound { end: header.next_offset(), stored: appender.now };
        if let Some(ids) = &mut appender.message_ids {
            for id in new {
                ids.insert(id, &header, now.steady);
            }
        }
        self.memory.message_ids.count_repeats(repeats.len());
        Ok((self.finish_append(appender, &stamped.header, rules, wants_flush), repeats))
    }

    /// An empty set of ids, into which the caller replays the recent batches of the partition.
    pub fn new_message_ids(&self) -> Box<MessageIds> {
        Box::new(MessageIds::new(self.config().dedup_window_ms, Arc::clone(&self.memory.message_ids)))
    }

    /// An offset from which on this leader has no message id. `None` if it has none in the window of `ids`.
    pub fn recent_ids_end(&self, ids: &MessageIds, now: Timestamp) -> Option<Offset> {
        let bound = self.appender.lock().id_bound;
        (!ids.is_expired(bound.stored, now)).then(|| bound.end.min(self.log_end_offset()))
    }

    /// The first offset of the first segment on the disk that was written within the window of `ids`.
    pub fn first_recent_segment(&self, ids: &MessageIds, now: Timestamp) -> Offset {
        let end = self.log_end_offset();
        let segments = self.segments();
        let mut start = self.log_start_offset();
        // An empty segment stands for a missing one, and is as old as the next segment.
        for (index, segment) in segments.iter().enumerate().filter(|(_, segment)| segment.size() > 0) {
            if !ids.is_expired(segment.last_written(now), now) {
                break;
            }
            start = start.max(segments.get(index + 1).map_or(end, |next| next.base()));
        }
        start
    }

    /// Takes the ids that were replayed up to `reached` while the log led in `epoch`. No id can have been
    /// appended meanwhile, but a marker can. Returns the ids if the caller must replay the later batches too.
    pub fn install_message_ids(
        &self,
        mut ids: Box<MessageIds>,
        reached: Offset,
        epoch: LeaderEpoch,
    ) -> Result<Option<Box<MessageIds>>, AppendError> {
        let mut appender = self.appender.lock();
        self.check_fence(&appender, epoch, LogMode::Leading)?;
        let ended = ended_transactions(&ids, &appender.producers);
        if !ended.is_empty() && reached < self.log_end_offset() {
            return Ok(Some(ids));
        }
        // Their markers are lost. A second record is better than none.
        for producer in ended {
            ids.end_transaction(producer, Outcome::Abort);
        }
        appender.message_ids = Some(ids);
        Ok(None)
    }

    /// Whether the log has its message ids in memory.
    pub fn has_message_ids_loaded(&self) -> bool {
        self.appender.lock().message_ids.is_some()
    }

    /// Keeps compaction out of the deduplication window from now on. The next leader needs its records.
    pub(crate) fn protect_message_ids(&self) {
        self.protects_message_ids.store(true, Ordering::Release);
    }

    /// The minimum age of the segments that are compacted, in milliseconds.
    pub(super) fn compaction_lag_ms(&self) -> i64 {
        let config = self.config();
        if self.protects_message_ids.load(Ordering::Acquire) {
            config.min_compaction_lag_ms.max(config.dedup_window_ms)
        } else {
            config.min_compaction_lag_ms
        }
    }
}

impl Appender {
    /// Drops the ids before an epoch begins at `end`. A follower does not know which of its records have ids.
    pub(super) fn unload_message_ids(&mut self, end: Offset) {
        self.message_ids = None;
        if self.fence.is_none_or(|fence| !fence.is_leading()) {
            self.id_bound = IdBound { end, stored: self.now };
        }
    }

    /// Drops all knowledge about the ids, because the log's records have changed.
    pub(super) fn reset_message_ids(&mut self) {
        self.message_ids = None;
        self.id_bound = IdBound::unknown(self.now);
    }

    /// The ids of the window. They must be loaded again if the window has grown.
    fn current_message_ids(&mut self, window_ms: i64, now: Timestamp) -> Result<&MessageIds, IdError> {
        self.message_ids.take_if(|ids| ids.window_ms() < window_ms);
        let ids = self.message_ids.as_deref_mut().ok_or(IdError::NotLoaded)?;
        ids.expire(window_ms, now);
        Ok(ids)
    }

    /// The error for a record whose first write is in an open transaction. A repair can end a transaction
    /// without a marker. The retry then loads the ids again, so that it is not refused for ever.
    fn refuse_undecided(&mut self, first: Offset) -> IdError {
        self.message_ids.take_if(|ids| !ended_transactions(ids, &self.producers).is_empty());
        IdError::Undecided(first)
    }
}

/// Finds the repeats in a batch that is or will be stored at `base`.
fn classify(
    ids: &MessageIds,
    batch: &ValidBatch,
    base: Offset,
    now: Timestamp,
) -> Result<Classified, AppendError> {
    let mut found = Classified::default();
    if ids.window_ms() == 0 {
        return Ok(found);
    }
    let mut in_batch = BTreeMap::new();
    batch.each_message_id(|index, id, fingerprint| {
        let hashes = ids.hashes(id.as_bytes(), fingerprint);
        let offset = base.advance(index.into());
        let earlier = ids.find(hashes, now).filter(|entry| entry.offset < base);
        let first = earlier
            .map_or_else(|| *in_batch.entry(hashes.identity()).or_insert(offset), |entry| entry.offset);
        if earlier.is_some_and(|entry| ids.is_undecided(entry, batch.header())) {
            found.undecided = Some(first);
        }
        found.has_reused_id |= match earlier {
            Some(entry) => IdFingerprint::differ(entry.fingerprint, fingerprint),
            None => ids.may_have_moved(id.as_bytes(), hashes, now),
        };
        if first == offset {
            found.new.push(NewId { hashes, offset, fingerprint });
        } else {
            found.repeats.push(Repeat { index, first });
        }
    })?;
    Ok(found)
}

/// Checks a conditional write. If all its records are repeats, it has succeeded before.
fn check_condition(expected: Offset, end: Offset, repeats: usize, records: usize) -> Result<(), AppendError> {
    match repeats {
        0 if expected != end => Err(AppendError::EndsElsewhere { end }),
        1.. if repeats < records => Err(IdError::PartlyRepeated.into()),
        _ => Ok(()),
    }
}

/// The transactions that are open in `ids`, but not in the log.
fn ended_transactions(ids: &MessageIds, producers: &ProducerStates) -> Vec<ProducerId> {
    let has_ended = |(producer, offset): &(ProducerId, Offset)| {
        let open_from = producers.get(*producer).and_then(|entry| entry.current_txn_first_offset);
        open_from.is_none_or(|first| first > *offset)
    };
    ids.open_transactions().filter(has_ended).map(|(producer, _)| producer).collect()
}
