//! Removes records from the end of the log. A follower does this when its leader's log differs.

use super::producers::Unread;
use super::{Appender, Lifecycle, Log, LogMode, producers};
use crate::error::{ReadError, StorageError};
use crate::producer_state::{DeletedDelivery, ProducerStates, encode_snapshot, snapshot_file_name};
use crate::segment::Segment;
use crate::state_file::{self, StateFileError};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::{LeaderEpoch, Offset};

/// Where a log is cut.
struct CutPoint {
    /// How many segments stay.
    keep: usize,
    /// The new size of the last segment.
    position: u64,
    /// The new end of the log.
    end: Offset,
}

impl Log {
    /// Removes all records at or above `offset`. Removes the batch that contains `offset` as a whole. Returns
    /// the new log end. The change is stable when this returns. A concurrent reader sees the log before or
    /// after the change, never between.
    ///
    /// After the first call of [`Log::begin_epoch`] this returns [`ReadError::Fenced`] and changes nothing
    /// unless the log follows in `epoch`. An error while the checkpoints are written, such as a full disk,
    /// changes nothing, and the call can be repeated. An error while segments are changed takes the data
    /// directory out of use.
    pub fn truncate_to(&self, offset: Offset, epoch: LeaderEpoch) -> Result<Offset, ReadError> {
        let _maintenance = self.maintenance.lock();
        if offset < self.log_start_offset() {
            return self.start_over(offset, epoch);
        }
        if offset >= self.log_end_offset() {
            let mut appender = self.appender.lock();
            self.check_fence(&appender, epoch, LogMode::Following)?;
            // An epoch without records must be removed too, because the leader may not know it.
            if appender.epochs.truncate_from_end(self.log_end_offset()).map_err(StorageError::from)? {
                self.update_unwritten_epochs(&appender);
            }
            return Ok(self.log_end_offset());
        }
        let prepare = |appender: &mut Appender| self.prepare_cut(appender, offset);
        self.rewrite(epoch, prepare, |appender, place| self.cut(appender, place))
    }

    /// Removes what the leader does not have (KIP-101, KIP-279). `leaders` is the leader's answer: the
    /// largest epoch that it knows and that is not above this log's last epoch, and the end of that epoch in
    /// the leader's log.
    ///
    /// If this log knows the epoch, it is cut where the epoch ends in the shorter of the two logs. Otherwise
    /// it is cut where its next lower epoch ends, and the leader must be asked again. Returns the new log
    /// end. In all other respects like [`Log::truncate_to`].
    pub fn truncate_by_epoch(
        &self,
        leaders: (LeaderEpoch, Offset),
        epoch: LeaderEpoch,
    ) -> Result<Offset, ReadError> {
        let target = self.divergence_offset(leaders);
        let high_watermark = self.high_watermark();
        if target < high_watermark {
            // The leader was elected uncleanly, or lost synced records. This replica must follow it in any
            // case.
            tracing::error!(
                partition = %self.topic_partition(), %target, %high_watermark,
                "the leader lacks committed records; they are cut off here, too"
            );
        }
        self.truncate_to(target.max(Offset::ZERO), epoch)
    }

    /// Where [`Log::truncate_by_epoch`] would cut the log, if that removes committed records. Then the leader
    /// lost these records, or was elected uncleanly. Always `None` with write caching, where a power failure
    /// may remove committed records.
    pub fn cuts_committed(&self, leaders: (LeaderEpoch, Offset)) -> Option<Offset> {
        let target = self.divergence_offset(leaders);
        (target < self.high_watermark() && !self.config().write_caching).then_some(target)
    }

    fn divergence_offset(&self, (leader_epoch, leader_end): (LeaderEpoch, Offset)) -> Offset {
        match self.epoch_end_offset(leader_epoch) {
            Some((own_epoch, own_end)) if own_epoch == leader_epoch => own_end.min(leader_end),
            Some((_, own_end)) => own_end,
            None => leader_end,
        }
    }

    /// Removes all records and starts an empty log at `offset`. In all other respects like
    /// [`Log::truncate_to`].
    pub fn truncate_fully_and_start_at(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> Result<Offset, ReadError> {
        let _maintenance = self.maintenance.lock();
        self.start_over(offset, epoch)
    }

    fn start_over(&self, offset: Offset, epoch: LeaderEpoch) -> Result<Offset, ReadError> {
        let prepare = |appender: &mut Appender| self.prepare_empty(appender, offset);
        self.rewrite(epoch, prepare, |appender, new| self.empty(appender, offset, new, Offset(i64::MAX)))
    }

    /// Like [`Log::truncate_fully_and_start_at`], with the state that the producers had at `offset`: the result of
    /// [`Log::producers_at`] on any replica, or no bytes for no producers.
    pub fn start_with_producers(
        &self,
        offset: Offset,
        snapshot: &[u8],
        epoch: LeaderEpoch,
    ) -> Result<Offset, ReadError> {
        let _maintenance = self.maintenance.lock();
        let prepare = |appender: &mut Appender| {
            // First, so that no crash leaves the new log without it.
            let (path, none) = (self.location.dir.join(snapshot_file_name(offset)), encode_snapshot(&[]));
            let bytes = if snapshot.is_empty() { &none } else { snapshot };
            state_file::replace(&*self.location.storage, &path, bytes).map_err(StorageError::from)?;
            self.prepare_empty(appender, offset)
        };
        self.rewrite(epoch, prepare, |appender, new| {
            self.empty(appender, offset, new, offset)?;
            self.reload_producers(appender, offset).map(|()| offset)
        })
    }

    /// The last delivery of delayed records, if a log that begins at `start` does not have it.
    pub fn delivery_below(&self, start: Offset) -> Option<DeletedDelivery> {
        self.appender.lock().producers.delivery_below(start)
    }

    /// Like [`Log::truncate_fully_and_start_at`], with the result of [`Log::delivery_below`] on any replica.
    pub fn start_after_delivery(
        &self,
        offset: Offset,
        delivery: Option<DeletedDelivery>,
        epoch: LeaderEpoch,
    ) -> Result<Offset, ReadError> {
        match delivery {
            Some(delivery) => self.start_with_producers(offset, &delivery.encode(), epoch),
            None => self.truncate_fully_and_start_at(offset, epoch),
        }
    }

    /// Changes written data while readers are warned by an odd generation. `prepare` runs first and may fail
    /// without harm. `change` then changes the segments.
    fn rewrite<T>(
        &self,
        epoch: LeaderEpoch,
        prepare: impl FnOnce(&mut Appender) -> Result<T, ReadError>,
        change: impl FnOnce(&mut Appender, T) -> Result<Offset, ReadError>,
    ) -> Result<Offset, ReadError> {
        // No sync may be in progress, because it would report the removed records as stable.
        let mut flushing = self.flushing.lock();
        // Another log may already have the name of a deleted log, and the journal may have its records.
        self.check_writable()?;
        // A crash must not restore the removed records.
        self.forget_in_journal(&mut flushing)?;
        let mut appender = self.appender.lock();
        self.check_writable()?;
        self.check_fence(&appender, epoch, LogMode::Following)?;
        self.generation.fetch_add(1, Ordering::AcqRel);
        // Clear the tail only after readers are warned. A reader that still finds batches there reads again.
        self.tail.clear();
        self.deleted_ids.forget_wanted_start();
        let result = prepare(&mut appender).and_then(|prepared| {
            let changed = change(&mut appender, prepared);
            if let Err(err) = &changed {
                self.set_lifecycle(Lifecycle::Failed);
                // Only a recovery can repair an incomplete change. A restart does that.
                if matches!(err, ReadError::Storage(_)) {
                    self.volume.fail(err);
                }
            }
            changed
        });
        // A lost segment is repaired without a restart.
        if let Err(ReadError::Storage(err)) = &result
            && !err.is_lost_file()
        {
            self.volume.watch.note(err);
        }
        self.update_unwritten_epochs(&appender);
        self.generation.fetch_add(1, Ordering::AcqRel);
        drop(appender);
        if self.flushed_offset() < self.log_end_offset() && !self.config().write_caching {
            self.request_flush();
        }
        result
    }

    fn prepare_cut(&self, appender: &mut Appender, offset: Offset) -> Result<CutPoint, ReadError> {
        let segments = self.segments();
        let keep = segments.partition_point(|segment| segment.base() <= offset).max(1);
        let segment = &segments[keep - 1];
        if segment.is_foreign() {
            // The file has no record of this log, so none of it can stay. The leader sends the records again.
            let end = segment.base();
            self.lower(end, end, || appender.epochs.truncate_from_end(end))?;
            return Ok(CutPoint { keep, position: 0, end });
        }
        let found = segment.locate(offset)?;
        let position = found.map_or(segment.size(), |batch| batch.position);
        let end = found.map_or(offset, |batch| batch.header.base_offset.min(offset));
        let end = if self.may_have_gaps() || is_after_gap(segment, end)? {
            // If compaction left a gap before this position, the log ends after the batch before the gap. It
            // also does so after a restart.
            segment.end_before(position)?.min(offset)
        } else {
            end
        };
        // The log start is lowered too if the batch that contains it is removed as a whole.
        self.lower(end, end, || appender.epochs.truncate_from_end(end))?;
        Ok(CutPoint { keep, position, end })
    }

    fn cut(&self, appender: &mut Appender, place: CutPoint) -> Result<Offset, ReadError> {
        let CutPoint { keep, position, end } = place;
        let segments = self.segments();
        let segment = &segments[keep - 1];
        self.set_segments(segments[..keep].to_vec());
        // Delete from the end, so that a crash leaves no gap.
        for removed in segments[keep..].iter().rev() {
            removed.remove()?;
        }
        segment.truncate(position)?;
        segment.load_index()?;
        if let Err(err) = segment.truncate_aborts(end) {
            self.rebuild_active_aborts(&err)?;
        }
        appender.active = Arc::clone(segment);
        appender.first_written = None;
        appender.unsynced.retain(|unsynced| unsynced.base() < segment.base());
        self.reload_producers(appender, end)?;
        tracing::info!(partition = %self.topic_partition(), end = %end, "log truncated");
        Ok(end)
    }

    /// Returns the new segment, if it can be created while the old ones exist.
    fn prepare_empty(
        &self,
        appender: &mut Appender,
        offset: Offset,
    ) -> Result<Option<Arc<Segment>>, ReadError> {
        // The new segment may get the name of a segment whose file is not deleted yet.
        self.delete_detached_files()?;
        // Lower the offsets even if the new start is higher. Otherwise a crash between two deletions would
        // look like a loss of records.
        let end = offset.min(self.log_start_offset());
        // Create the new segment now only if it is outside the range of the old ones. Inside it, a crash
        // would leave what looks like a gap.
        let segments = self.segments();
        let is_outside = offset < segments[0].base()
            || offset > segments[segments.len() - 1].base() && offset >= self.log_end_offset();
        let new = if is_outside { Some(self.create_segment(offset, &self.config())?) } else { None };
        if let Err(err) = self.lower(end, offset, || appender.epochs.clear()) {
            if let Some(new) = new {
                // Ignore errors: an empty segment is deleted when the log is opened.
                let _ = new.remove();
            }
            return Err(err.into());
        }
        Ok(new)
    }

    /// Replaces all segments. Deletes the producers' snapshots before `first_snapshot`.
    fn empty(
        &self,
        appender: &mut Appender,
        offset: Offset,
        new: Option<Arc<Segment>>,
        first_snapshot: Offset,
    ) -> Result<Offset, ReadError> {
        let segments = self.segments();
        // Delete from the end, so that a crash leaves a shorter log and never a gap.
        for removed in segments.iter().rev() {
            removed.remove()?;
        }
        let new = match new {
            Some(new) => new,
            None => self.create_segment(offset, &self.config())?,
        };
        self.set_segments(vec![Arc::clone(&new)]);
        self.forget_damage_below(Offset(i64::MAX));
        appender.active = new;
        appender.active_since = appender.now;
        appender.unsynced.clear();
        // A higher start need not be written, because the name of the first segment contains it.
        for at in
            [&self.log_end, &self.log_start, &self.flushed, &self.segments_flushed, &self.high_watermark]
        {
            at.store(offset.get(), Ordering::Release);
        }
        let (storage, dir) = (&*self.location.storage, &self.location.dir);
        ProducerStates::delete_snapshots_before(storage, dir, first_snapshot).map_err(StorageError::from)?;
        appender.producers = ProducerStates::new(offset);
        appender.reset_message_ids();
        self.undecided.reset(None, &[]);
        self.undecided.note_restored(&appender.producers, offset);
        self.undecided.aborts_written(self.undecided.unwritten_abort());
        tracing::info!(partition = %self.topic_partition(), start = %offset, "log emptied");
        Ok(offset)
    }

    /// Lowers all offsets of the log that are above the new end, and the log start if it is above `start`.
    /// Does so in memory and in the checkpoints, and writes the remaining `epochs`. The recovery point on
    /// disk is lowered first, because it must not cover records that are written again later.
    ///
    /// After an error, such as a full disk, the offsets in memory are as before. The files may have lower
    /// offsets, which at most make a recovery longer.
    fn lower(
        &self,
        end: Offset,
        start: Offset,
        epochs: impl FnOnce() -> Result<bool, StateFileError>,
    ) -> Result<(), StorageError> {
        let all =
            [&self.log_end, &self.high_watermark, &self.flushed, &self.log_start, &self.segments_flushed];
        let before = all.map(|at| at.load(Ordering::Acquire));
        for (at, to) in all.into_iter().zip([end, end, end, start, end]) {
            at.fetch_min(to.get(), Ordering::AcqRel);
        }
        let cleaned = self.cleaned.fetch_min(end.get(), Ordering::AcqRel);
        let name = self.topic_partition();
        let written = (|| {
            self.volume.lower_recovery_point(name, end)?;
            // The high watermark on disk must not cover the removed records either.
            self.volume.lower_high_watermark(name, end)?;
            // The cleaned offset must not cover the records that replace the removed ones.
            self.volume.lower_cleaner_offset(name, end)?;
            self.volume.forget_segments_from(self, end)?;
            if before[3] > start.get() {
                self.volume.lower_log_start(name, start)?;
            }
            epochs()
        })();
        if written.is_err() {
            for (at, before) in all.into_iter().zip(before) {
                at.fetch_max(before, Ordering::AcqRel);
            }
            self.cleaned.fetch_max(cleaned, Ordering::AcqRel);
        }
        written?;
        Ok(())
    }

    /// Reads the producer state of the log that ends at `end` again.
    pub(super) fn reload_producers(&self, appender: &mut Appender, end: Offset) -> Result<(), ReadError> {
        let (segments, high_watermark) = (self.segments(), self.high_watermark());
        let restored = producers::restore(&self.location, &segments, end, high_watermark, appender.now)?;
        appender.producers = restored.producers;
        appender.reset_message_ids();
        if let Some(Unread { segment, error: Some(error) }) = restored.unread {
            self.report_damage(segment, &error.to_string());
        }
        self.undecided.note_restored(&appender.producers, end);
        self.undecided.reset(appender.producers.first_undecided_offset(), &restored.uncommitted);
        self.list_if_transactional(appender);
        Ok(())
    }
}

/// Whether no batch of the segment contains the offset before this one.
fn is_after_gap(segment: &Segment, offset: Offset) -> Result<bool, ReadError> {
    let before = Offset(offset.get() - 1);
    Ok(before >= segment.base()
        && segment.locate(before)?.is_none_or(|batch| batch.header.base_offset > before))
}
