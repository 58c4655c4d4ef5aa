//! Appends the markers that end transactions, and tells which transactions are open.

use super::Log;
use super::append::{Appended, stamp};
use crate::error::AppendError;
use crate::producer_state::{MarkerCheck, ProducerEntry, ProducerStates, SequenceError};
use std::cmp::Reverse;
use thalweg_types::batch::{Limits, ValidBatch};
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{LeaderEpoch, Moment, Offset, ProducerEpoch, ProducerId, Timestamp};

/// When the sync of a marker is requested.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flush {
    Now,
    WithNextAppend,
}

impl Log {
    /// Appends a marker as the leader of the partition. In all other respects like [`Log::append_as_leader`].
    ///
    /// A repeated marker is not appended again. The result then has the last offset of the log, because the
    /// offset of the first marker is not remembered. When that offset is committed, the marker is committed
    /// too.
    pub fn append_marker(
        &self,
        marker: &EndMarker,
        epoch: LeaderEpoch,
        now: impl Into<Moment>,
    ) -> Result<Appended, AppendError> {
        self.append_checked_marker(epoch, now.into(), Flush::Now, |producers| {
            Ok((*marker, producers.check_marker(marker)?))
        })
    }

    /// Like [`Log::append_marker`], but leaves the sync to the next append, so that one sync covers both. If
    /// no append follows, call [`Log::request_flush`], unless the log has `write.caching`.
    pub fn append_marker_before_records(
        &self,
        marker: &EndMarker,
        epoch: LeaderEpoch,
        now: impl Into<Moment>,
    ) -> Result<Appended, AppendError> {
        self.append_checked_marker(epoch, now.into(), Flush::WithNextAppend, |producers| {
            Ok((*marker, producers.check_marker(marker)?))
        })
    }

    /// Ends the transaction that the producer has had open since `first_offset`, without its coordinator's marker.
    /// The producer must take a new epoch.
    pub fn end_transaction(
        &self,
        id: ProducerId,
        first_offset: Offset,
        outcome: Outcome,
        epoch: LeaderEpoch,
        now: impl Into<Moment>,
    ) -> Result<Appended, AppendError> {
        self.append_checked_marker(epoch, now.into(), Flush::Now, |producers| {
            Ok((producers.marker_for(id, first_offset, outcome)?, MarkerCheck::Append))
        })
    }

    /// Like [`Log::append_marker`], but only while the producer has had a transaction open since `first_offset`.
    pub fn append_missing_marker(
        &self,
        marker: &EndMarker,
        first_offset: Offset,
        epoch: LeaderEpoch,
        now: impl Into<Moment>,
    ) -> Result<Appended, AppendError> {
        self.append_checked_marker(epoch, now.into(), Flush::Now, |producers| {
            producers.marker_for(marker.producer_id, first_offset, marker.outcome)?;
            Ok((*marker, producers.check_marker(marker)?))
        })
    }

    fn append_checked_marker(
        &self,
        epoch: LeaderEpoch,
        now: Moment,
        flush: Flush,
        check: impl FnOnce(&ProducerStates) -> Result<(EndMarker, MarkerCheck), SequenceError>,
    ) -> Result<Appended, AppendError> {
        let Moment { wall, steady: now } = now;
        let config = self.config();
        self.make_room_for_files();
        let mut appender = self.appender.lock();
        let base = self.next_offset(&mut appender, 0, epoch, now)?;
        let (marker, check) = check(&appender.producers)?;
        let batch = ValidBatch::check_internal(marker.encode(wall), &Limits::default())?;
        let log_start_offset = self.log_start_offset();
        let at = match check {
            MarkerCheck::Append => base,
            MarkerCheck::Repeated => Offset(base.get() - 1),
        };
        let duplicate = check == MarkerCheck::Repeated;
        if !duplicate {
            let stamped = stamp(&batch, base, epoch, config.message_timestamp_type, wall);
            let wants_flush = self.write_as_leader(&mut appender, &config, &stamped, Some(&marker), now)?;
            drop(appender);
            // With `write.caching`, this is the sync of `flush.messages`, which the caller does not know
            // about.
            if wants_flush && (flush == Flush::Now || config.write_caching) {
                self.request_flush();
            }
        }
        let log_append_time = Timestamp::NONE;
        Ok(Appended { base_offset: at, last_offset: at, log_append_time, log_start_offset, duplicate })
    }

    /// The number of the producer's last marker; `None` if the producer is not known.
    pub fn last_marker(&self, id: ProducerId) -> Option<i32> {
        self.appender.lock().producers.get(id).map(|entry| entry.coordinator_epoch)
    }

    /// Whether the producer has a transaction of this epoch open here.
    pub fn has_open_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        let appender = self.appender.lock();
        appender
            .producers
            .get(id)
            .is_some_and(|entry| entry.producer_epoch == epoch && entry.current_txn_first_offset.is_some())
    }

    /// Whether the producer's open transaction has had no batch since this log began to lead.
    pub fn has_inherited_transaction(&self, id: ProducerId) -> bool {
        let appender = self.appender.lock();
        appender.producers.get(id).is_some_and(|entry| entry.is_open_only_below(appender.led_from))
    }

    /// The first offset of the oldest open transaction. It may be below the log's start.
    pub fn first_open_offset(&self) -> Option<Offset> {
        self.appender.lock().producers.first_undecided_offset()
    }

    /// Lets [`LogManager::transactional_logs`](crate::LogManager::transactional_logs) return this log, if it has an
    /// undecided transaction.
    pub(super) fn list_if_transactional(&self, appender: &super::Appender) {
        let has_any = appender.producers.first_undecided_offset().is_some();
        if has_any
            && !self.is_deleted()
            && !self.is_transactional.swap(true, std::sync::atomic::Ordering::AcqRel)
        {
            self.volume.registry.transactional.insert(self.topic_partition(), &self.me);
        }
    }

    /// The producers with an open transaction, the oldest transaction first.
    pub fn open_transactions(&self) -> Vec<ProducerEntry> {
        self.appender.lock().producers.open_transactions().cloned().collect()
    }

    /// The first `limit` producers from the id `from` on, ordered by id.
    pub fn producers_from(&self, only_open: bool, from: ProducerId, limit: usize) -> Vec<ProducerEntry> {
        if limit == 0 {
            return Vec::new();
        }
        let appender = self.appender.lock();
        let is_wanted = |entry: &&ProducerEntry| {
            entry.producer_id >= from && (!only_open || entry.current_txn_first_offset.is_some())
        };
        let mut found: Vec<_> = appender.producers.iter().filter(is_wanted).collect();
        found.sort_unstable_by_key(|entry| entry.producer_id);
        found.into_iter().take(limit).cloned().collect()
    }

    /// The producers that the log knows, ordered by id. If there are more than `limit`, those with an open
    /// transaction come first.
    pub fn producers(&self, only_open: bool, limit: usize) -> Vec<ProducerEntry> {
        let appender = self.appender.lock();
        let is_open = |entry: &&ProducerEntry| entry.current_txn_first_offset.is_some();
        let mut found: Vec<_> =
            appender.producers.iter().filter(|entry| !only_open || is_open(entry)).collect();
        if found.len() > limit {
            found.sort_unstable_by_key(|entry| (Reverse(is_open(entry)), entry.producer_id));
            found.truncate(limit);
        }
        found.sort_unstable_by_key(|entry| entry.producer_id);
        found.into_iter().cloned().collect()
    }
}
