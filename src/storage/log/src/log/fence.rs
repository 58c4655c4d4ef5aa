//! Only one leader epoch may write the log at a time, either as its leader or as its follower.
//! ```text
//!   metadata ─► begin_epoch(7, Following) ─► from here on: append_as_follower(.., 7, ..), truncate_to(.., 7)
//!               (waits for an append in progress; whatever still comes from epoch 6 is refused)
//! ```

use super::{Appender, Log};
use crate::error::{AppendError, StorageError};
use std::fmt;
use std::sync::atomic::Ordering;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

/// In which role a log is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogMode {
    /// This broker leads the partition. Producers append.
    Leading,
    /// Another broker leads the partition. Only records of the leader are appended, and records that the
    /// leader lacks are removed.
    Following,
}

impl fmt::Display for LogMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LogMode::Leading => "leading",
            LogMode::Following => "following",
        })
    }
}

/// The epoch and mode of the last [`Log::begin_epoch`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fence {
    pub epoch: LeaderEpoch,
    pub mode: LogMode,
}

/// The epoch or mode of the caller is not that of the log. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the log {partition} is {current_mode} in epoch {current}, so it cannot be written {wanted_mode} in epoch {wanted}"
)]
pub struct Fenced {
    /// The partition.
    pub partition: TopicPartition,
    /// The epoch of the log.
    pub current: LeaderEpoch,
    /// The mode of the log.
    pub current_mode: LogMode,
    /// The caller's epoch.
    pub wanted: LeaderEpoch,
    /// The caller's mode.
    pub wanted_mode: LogMode,
}

impl Fenced {
    /// The error code for API clients: `NotLeader` if the log follows another leader, otherwise whether the
    /// epoch is over or not known yet.
    pub fn code(&self) -> ErrorCode {
        match (self.wanted_mode, self.current_mode) {
            (LogMode::Leading, LogMode::Following) => ErrorCode::NotLeader,
            _ if self.wanted > self.current => ErrorCode::UnknownLeaderEpoch,
            _ => ErrorCode::FencedLeaderEpoch,
        }
    }
}

/// The offsets of a log, all read at the same moment. A follower reports them to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogPosition {
    /// The first offset.
    pub log_start: Offset,
    /// The first offset after a crash.
    pub stable_log_start: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The leader epoch of the last record. `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// Records below this offset are stable.
    pub flushed: Offset,
}

impl Fence {
    pub(super) fn is_leading(self) -> bool {
        self.mode == LogMode::Leading
    }
}

impl Log {
    /// Starts an epoch. From then on the log accepts writes only in this mode and epoch. Appends and
    /// truncations in any other epoch or mode are refused. Waits for an append in progress. Does no I/O.
    /// Returns the start offset of the epoch, which is the log's end for a new leader.
    ///
    /// A repeated call with the same values changes nothing. Returns an error for an older epoch, and for
    /// another mode in the same epoch, except that a leader may become a follower. Also returns an error if a
    /// record in the log has a later epoch than a new leader.
    pub fn begin_epoch(&self, epoch: LeaderEpoch, mode: LogMode) -> Result<Offset, AppendError> {
        self.begin(&mut self.appender.lock(), epoch, mode)
    }

    /// Lets the log lead in `epoch` after it got back its missing records. The log must have
    /// [begun](Log::begin_epoch) that epoch as a follower, so that records of earlier leaders could be
    /// appended.
    pub fn lead_when_complete(&self, epoch: LeaderEpoch) -> Result<Offset, AppendError> {
        let mut appender = self.appender.lock();
        self.check_fence(&appender, epoch, LogMode::Following)?;
        let fence = appender.fence.take();
        let begun = self.begin(&mut appender, epoch, LogMode::Leading);
        match &begun {
            Ok(_) => self.set_complete(),
            Err(_) => appender.fence = fence,
        }
        begun
    }

    fn begin(
        &self,
        appender: &mut Appender,
        epoch: LeaderEpoch,
        mode: LogMode,
    ) -> Result<Offset, AppendError> {
        let end = self.log_end_offset();
        if let Some(fence) = appender.fence {
            if fence == (Fence { epoch, mode }) {
                let start = appender.epochs.epochs().latest().filter(|latest| latest.epoch == epoch);
                return Ok(start.map_or(end, |latest| latest.start));
            }
            let resigns = fence.epoch == epoch && mode == LogMode::Following;
            if fence.epoch > epoch || (fence.epoch == epoch && !resigns) {
                return Err(self.fenced(fence, epoch, mode).into());
            }
        }
        if mode == LogMode::Leading {
            let latest = appender.epochs.epochs().latest();
            if let Some(latest) = latest.filter(|latest| latest.epoch > epoch) {
                return Err(AppendError::StaleEpoch { current: latest.epoch, found: epoch });
            }
            self.note_epoch(appender, epoch, end);
            appender.led_from = end;
        }
        if mode == LogMode::Following {
            // No other replica follows this one from now on.
            self.tail.clear();
        }
        appender.unload_message_ids(end);
        appender.fence = Some(Fence { epoch, mode });
        appender.copying.end_epoch(self.high_watermark());
        let start = appender.epochs.epochs().latest().filter(|latest| latest.epoch == epoch);
        Ok(start.map_or(end, |latest| latest.start))
    }

    /// The current offsets of the log, read at the same moment.
    pub fn position(&self) -> LogPosition {
        let appender = self.appender.lock();
        let (log_start, log_end) = (self.log_start_offset(), self.log_end_offset());
        // Records after a damaged segment do not count as stable on this replica.
        let whole = self.first_damaged().unwrap_or(log_end);
        LogPosition {
            log_start,
            stable_log_start: self.stable_log_start(),
            log_end,
            last_epoch: self.last_epoch(&appender),
            flushed: self.flushed_offset().min(log_end).min(whole),
        }
    }

    /// Raises the log's start to the leader's log start, but not above the high watermark. Records below it
    /// are no longer readable. The next retention deletes their files. A crash may restore the old start,
    /// until [`Log::flush_log_start`] is called.
    ///
    /// Returns true if message ids must be saved first. Call [`Log::finish_raising_log_start`] then.
    pub fn raise_log_start(&self, to: Offset) -> bool {
        if to.min(self.high_watermark()) <= self.log_start_offset() {
            return false;
        }
        // Take the lock, so that a concurrent truncation sees either the old start or the new one.
        let _appender = self.appender.lock();
        let to = to.min(self.high_watermark());
        if self.may_have_unsaved_ids() {
            return self.deleted_ids.want_start(to);
        }
        self.log_start.fetch_max(to.get(), Ordering::AcqRel);
        false
    }

    /// The committed offset up to which a missing record counts as lost after a crash. Without write caching
    /// only records that are also stable here count.
    pub(crate) fn stable_high_watermark(&self) -> Offset {
        let committed = self.high_watermark();
        if self.config().write_caching { committed } else { committed.min(self.flushed_offset()) }
    }

    /// Below this offset all records are stable in their segments, all epochs are in the epoch file, and all
    /// aborted transactions are in their indexes. A recovery may start here.
    pub(crate) fn recovery_point(&self) -> Offset {
        // Read the values in this order, because an epoch is recorded before its first record is flushed.
        let segments_flushed = Offset(self.segments_flushed.load(Ordering::Acquire));
        let epochs_unwritten = Offset(self.epochs_unwritten.load(Ordering::Acquire));
        segments_flushed.min(epochs_unwritten).min(self.undecided.unwritten_abort())
    }

    /// Whether flushed records belong to epochs that are only in memory.
    pub(crate) fn has_unwritten_epochs(&self) -> bool {
        self.epochs_unwritten.load(Ordering::Acquire) < self.flushed_offset().get()
    }

    /// Writes the epochs that are only in memory, if flushed records belong to them.
    pub(crate) fn persist_epochs(&self) -> Result<(), StorageError> {
        if self.has_unwritten_epochs() {
            let mut appender = self.appender.lock();
            if self.check_writable().is_ok() {
                let persisted = appender.epochs.persist().map_err(StorageError::from);
                persisted.inspect_err(|err| self.volume.watch.note(err))?;
                self.update_unwritten_epochs(&appender);
            }
        }
        Ok(())
    }

    pub(super) fn check_fence(
        &self,
        appender: &Appender,
        epoch: LeaderEpoch,
        mode: LogMode,
    ) -> Result<(), Fenced> {
        match appender.fence {
            Some(fence) if fence != (Fence { epoch, mode }) => Err(self.fenced(fence, epoch, mode)),
            _ => Ok(()),
        }
    }

    fn fenced(&self, current: Fence, wanted: LeaderEpoch, wanted_mode: LogMode) -> Fenced {
        Fenced {
            partition: self.topic_partition().clone(),
            current: current.epoch,
            current_mode: current.mode,
            wanted,
            wanted_mode,
        }
    }

    /// The epoch of the last record. An epoch without records does not count.
    pub(super) fn last_epoch(&self, appender: &Appender) -> Option<LeaderEpoch> {
        let end = self.log_end_offset();
        let has_records = self.log_start_offset() < end;
        appender.epochs.epochs().epoch_at(Offset(end.get().saturating_sub(1))).filter(|_| has_records)
    }

    /// Updates `epochs_unwritten`. Call this under the append lock after each change of the epochs.
    pub(super) fn update_unwritten_epochs(&self, appender: &Appender) {
        let from = appender.epochs.unwritten_from().map_or(i64::MAX, Offset::get);
        self.epochs_unwritten.store(from, Ordering::Release);
    }
}
