//! Takes old segments out of a log, and deletes their files: at once, or with pauses while producers use the
//! disk.
//!
//! The next start deletes files that are left at a stop or a crash, if the new log start was stored.
//! Otherwise they are segments of the log again, until retention removes them.

use super::flush::SyncPosition;
use super::roll::sync_rolls;
use super::{Appender, Lifecycle, Log};
use crate::error::StorageError;
use crate::producer_state::ProducerStates;
use crate::reclaim::Reclaimer;
use crate::segment::Segment;
use crate::storage::LogFile;
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::Offset;

impl Log {
    /// Makes the rolls up to `start` stable. Call this before the log start moves there: the snapshots of these
    /// rolls then hold all that is left of the producers of the deleted records.
    pub(super) fn sync_rolls_up_to(&self, appender: &Appender, start: Offset) -> Result<(), StorageError> {
        let segments = appender.unsynced.iter().chain([&appender.active]);
        let rolls = segments.skip(1).map(|segment| segment.base()).take_while(|base| *base <= start);
        sync_rolls(&self.location, rolls).inspect_err(|err| self.volume.fail(err))
    }

    /// Takes the first `count` segments out of the log. Returns the base offsets of those that are not
    /// synced. Readers that hold the segments can continue. The files are deleted later.
    pub(super) fn detach_segments(&self, appender: &mut Appender, count: usize) -> Vec<Offset> {
        let mut detached = self.segments().to_vec();
        let kept = detached.split_off(count);
        let Some(first) = kept.first().map(|segment| segment.base()) else { return Vec::new() };
        if count > 0 {
            self.log_start.fetch_max(first.get(), Ordering::AcqRel);
            self.set_segments(kept);
            self.forget_damage_below(first);
            self.detached.lock().extend(detached);
        }
        let unsynced = appender.unsynced.extract_if(.., |segment| segment.base() < first);
        unsynced.map(|segment| segment.base()).collect()
    }

    /// Deletes the files of segments that were taken out of the log. If some of them are `unsynced`, later
    /// records are reported as stable only after these files are deleted or synced. Otherwise a crash could
    /// leave one of them shorter, and recovery would end the log there.
    ///
    /// If more than `few` segments wait and producers use the disk, the reclaimer deletes the files later.
    pub(super) fn remove_detached(
        &self,
        unsynced: Vec<Offset>,
        flushing: MutexGuard<'_, SyncPosition>,
        few: usize,
    ) -> Result<(), StorageError> {
        let flushing = (!unsynced.is_empty()).then_some(flushing);
        let sync = || if flushing.is_some() { self.sync_detached(&unsynced) } else { Ok(()) };
        let (volume, waiting) = (&self.volume, self.detached.lock().len());
        let is_for_later = waiting > few && volume.reclaimer.takes_deletions() && volume.is_syncing();
        let synced = is_for_later.then(sync);
        if let Some(Ok(())) = synced {
            let log = self.me.clone();
            volume
                .reclaimer
                .delete_later(Box::new(move || log.upgrade().is_some_and(|log| log.delete_next())));
            return Ok(());
        }
        let removed = self.delete_detached_files();
        if removed.is_err() {
            // A sync that has failed is not repeated, because it could succeed without writing anything.
            synced.unwrap_or_else(sync).inspect_err(|err| volume.fail(err))?;
        }
        removed
    }

    /// Syncs the remaining files of the `unsynced` segments, and the deletion of the others.
    fn sync_detached(&self, unsynced: &[Offset]) -> Result<(), StorageError> {
        let (storage, dir) = (&self.location.storage, &self.location.dir);
        let mut left = self.detached.lock().clone();
        left.retain(|segment| unsynced.contains(&segment.base()));
        for segment in left {
            if storage.exists(&segment.path()).unwrap_or(true) {
                segment.sync()?;
                segment.sync_index(&*self.location.storage)?;
            }
        }
        storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))
    }

    /// Deletes the files of segments that were taken out of the log, oldest first, so that a crash leaves no
    /// gap. The caller holds the maintenance lock. After an error the next call deletes the rest.
    pub(super) fn delete_detached_files(&self) -> Result<(), StorageError> {
        while self.delete_oldest_detached(Reclaimer::take_segment)? {}
        Ok(())
    }

    /// One step of the reclaimer. Returns whether it must go on.
    fn delete_next(&self) -> bool {
        let _maintenance = self.maintenance.lock();
        // The paths of a log that was deleted or set aside may belong to a new log.
        if self.lifecycle() != Lifecycle::Open || self.volume.failure().is_some() {
            return false;
        }
        // Each segment may have a snapshot. They must not all be left for the last step.
        let oldest = self.detached.lock().front().map(|segment| segment.base());
        if let Some(base) = oldest {
            // Errors are reported in the last step, which deletes the snapshots that are left.
            let _ = ProducerStates::delete_snapshot(&*self.location.storage, &self.location.dir, base);
        }
        self.delete_oldest_detached(Reclaimer::take_deleted_segment).unwrap_or_else(|err| {
            tracing::warn!(partition = %self.topic_partition(), error = %err, "cannot delete a segment yet");
            false
        })
    }

    /// Deletes the files of the oldest segment that was taken out of the log. Returns whether more are left.
    /// The caller holds the maintenance lock. `reclaim` gives the open file to the reclaimer.
    fn delete_oldest_detached(
        &self,
        reclaim: fn(&Reclaimer, Arc<Segment>, Arc<dyn LogFile>),
    ) -> Result<bool, StorageError> {
        let Some(segment) = self.detached.lock().front().cloned() else { return Ok(false) };
        // Keep the file open, so that its space is not freed at once. But not if readers hold the
        // segment, because they may hold it for long.
        let file = (Arc::strong_count(&segment) == 2).then(|| segment.file());
        segment.remove()?;
        self.detached.lock().pop_front();
        tracing::info!(
            partition = %self.topic_partition(), segment = %segment.base(), bytes = segment.size(),
            "segment removed"
        );
        if let Some(Ok(file)) = file {
            reclaim(&self.volume.reclaimer, segment, file);
        }
        if !self.detached.lock().is_empty() {
            return Ok(true);
        }
        let first = self.segments()[0].base();
        ProducerStates::delete_snapshots_before(&*self.location.storage, &self.location.dir, first)?;
        Ok(false)
    }
}

#[cfg(test)]
mod tests;
