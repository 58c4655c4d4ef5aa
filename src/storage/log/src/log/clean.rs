//! The log's part of compaction: which segments may be cleaned, and the swap of old segments for new ones.

use super::roll::first_written;
use super::{Lifecycle, Log, summaries};
use crate::cleaner::{CleanError, Syncs};
use crate::config::LogConfig;
use crate::error::{ReadError, StorageError};
use crate::producer_state::{ProducerEntry, ProducerStates};
use crate::segment::{CleanedSegment, Segment, SwapFailure};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::retention::ExpiredSegment;
use thalweg_types::{Offset, ProducerEpoch, ProducerId, Timestamp};

/// The value of the cleaned offset for a log that was never cleaned.
pub(super) const NEVER_CLEANED: i64 = -1;
/// How long other logs are compacted first after a compaction failed for a temporary reason such as a full
/// disk, in milliseconds.
const POSTPONED_MS: i64 = 5 * 60 * 1000;
/// The time starts at the next check.
const POSTPONED_FROM_NEXT_CHECK: i64 = i64::MAX;

/// The segments of a log that may be cleaned now. They are the first ones, and are closed, stable and
/// committed.
#[derive(Debug)]
pub(crate) struct Cleanable {
    pub segments: Vec<Arc<Segment>>,
    /// Records from this offset on were not cleaned yet.
    pub first_dirty: Offset,
    /// The end offset of the last segment.
    pub end: Offset,
    /// Bytes of segments that were cleaned before.
    pub clean_bytes: u64,
    /// Bytes of the other segments.
    pub dirty_bytes: u64,
    /// The end of the last segment with a record for which `max.compaction.lag.ms` has passed.
    pub overdue_end: Option<Offset>,
    /// Tombstones from this offset on stay, because a consumer group has not read them.
    pub unread: Offset,
    /// The [`Log::clean_generation`] for which this is valid.
    pub generation: u64,
}

/// The last batch of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastBatch {
    /// Records: the epoch and the last offset.
    Records(ProducerEpoch, Offset),
    /// A marker with this epoch.
    Marker(ProducerEpoch),
}

impl Cleanable {
    /// The share of dirty bytes, from 0 to 1.
    pub fn ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    /// Whether the dirty part is large or old enough for a cleaning.
    pub fn is_due(&self, config: &LogConfig) -> bool {
        self.ratio() > f64::from(config.min_cleanable_dirty_permille) / 1000.0 || self.overdue_end.is_some()
    }

    /// The segments that were not cleaned yet.
    pub fn dirty_segments(&self) -> Vec<ExpiredSegment> {
        let ends = self.segments.iter().skip(1).map(|segment| segment.base()).chain([self.end]);
        let all = self
            .segments
            .iter()
            .zip(ends)
            .map(|(segment, end)| ExpiredSegment { end, bytes: segment.size() });
        all.filter(|segment| segment.end > self.first_dirty).collect()
    }

    /// Only the segments that have no record from `limit` on. `None` if none of them is dirty.
    pub fn below(mut self, limit: Offset) -> Option<Cleanable> {
        let mut dirty = self.dirty_segments();
        dirty.retain(|segment| segment.end <= limit);
        let end = dirty.last()?.end;
        self.segments.retain(|segment| segment.base() < end);
        Some(Cleanable { end, dirty_bytes: dirty.iter().map(|segment| segment.bytes).sum(), ..self })
    }
}

impl Log {
    /// Records below this offset are compacted. `None` if the log was never compacted.
    pub fn cleaned_offset(&self) -> Option<Offset> {
        let at = self.cleaned.load(Ordering::Acquire);
        (at != NEVER_CLEANED).then_some(Offset(at))
    }

    /// An offset from which on this replica has compacted nothing, also in a round that has not ended.
    pub fn compacted_end(&self) -> Offset {
        Offset(self.swapped_end.load(Ordering::Acquire)).max(self.cleaned_offset().unwrap_or_default())
    }

    /// Bytes of closed segments that were not cleaned yet. Reads no file.
    pub fn dirty_bytes(&self) -> u64 {
        let (segments, cleaned) = (self.segments(), self.cleaned_offset());
        // A segment ends where the next one begins. The last segment is active.
        let dirty = segments.windows(2).filter(|pair| cleaned.is_none_or(|cleaned| pair[1].base() > cleaned));
        dirty.map(|pair| pair[0].size()).sum()
    }

    /// Whether compaction failed for a permanent reason, which was logged. Compaction is not tried again
    /// until the log is reopened.
    pub fn is_uncleanable(&self) -> bool {
        self.uncleanable.load(Ordering::Acquire)
    }

    /// Whether the last compaction failed for a reason that may last, such as a full disk. Other logs are
    /// then compacted first.
    pub(crate) fn is_cleaning_postponed(&self, now: Timestamp) -> bool {
        match self.cleaning_postponed_until.load(Ordering::Acquire) {
            POSTPONED_FROM_NEXT_CHECK => {
                let until = now.saturating_add_millis(POSTPONED_MS);
                self.cleaning_postponed_until.store(until.as_millis(), Ordering::Release);
                true
            }
            until => now.as_millis() < until,
        }
    }

    /// Lets other logs be compacted first. The time starts at the next check.
    pub(crate) fn postpone_cleaning(&self) {
        self.cleaning_postponed_until.store(POSTPONED_FROM_NEXT_CHECK, Ordering::Release);
    }

    /// The base offset of the first segment. Only retention, delete-records and a restart of the log at
    /// another offset change it.
    pub(crate) fn first_base(&self) -> Offset {
        self.segments()[0].base()
    }

    pub(super) fn resume_cleaning(&self) {
        self.uncleanable.store(false, Ordering::Release);
    }

    pub(crate) fn give_up_cleaning(&self) {
        self.uncleanable.store(true, Ordering::Release);
    }

    /// Whether missing offsets are expected: the log is or was compacted, or is a mirror.
    /// Other logs can have gaps too, if they were copied from a compacted log.
    pub fn may_have_gaps(&self) -> bool {
        let config = self.config();
        config.cleanup_compact
            || config.is_mirrored
            || self.cleaned_offset().is_some()
            || self.was_compacted.load(Ordering::Acquire)
    }

    /// Whether producers use the disk, and deleted files come faster than they can be freed without delaying
    /// them.
    pub(crate) fn is_freeing_behind(&self) -> bool {
        self.volume.is_syncing() && self.volume.reclaimer.is_behind()
    }

    /// All syncs so far of the logs in this data directory.
    pub(crate) fn syncs(&self) -> Syncs {
        self.volume.syncs()
    }

    /// Changes whenever written data changes. Odd during such a change.
    pub(crate) fn clean_generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Claims the log for one cleaning. Returns false if another cleaning has it.
    pub(crate) fn claim_cleaning(&self) -> bool {
        !self.cleaning.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn release_cleaning(&self) {
        self.cleaning.store(false, Ordering::Release);
    }

    /// Whether a cleaning that started at this generation may continue.
    pub(crate) fn may_clean(&self, generation: u64) -> bool {
        self.lifecycle() == Lifecycle::Open
            && self.volume.failure().is_none()
            && generation.is_multiple_of(2)
            && self.clean_generation() == generation
    }

    /// What may be cleaned now: closed segments that are synced together with their indexes, are below the
    /// high watermark and the last stable offset, and have only records older than `min.compaction.lag.ms`.
    /// `None` if none of them is dirty.
    pub(crate) fn cleanable(&self, now: Timestamp) -> Result<Option<Cleanable>, ReadError> {
        let config = self.config();
        let generation = self.clean_generation();
        if !config.cleanup_compact || !self.may_clean(generation) {
            return Ok(None);
        }
        if self.undecided.may_lack_commits(self.high_watermark()) {
            return Ok(None);
        }
        let (segments, unsynced) = {
            let appender = self.appender.lock();
            (self.segments(), appender.unsynced.first().map(|segment| segment.base()))
        };
        let bound = self.high_watermark().min(self.last_stable_offset()).min(self.flushed_offset());
        let bound = unsynced.map_or(bound, |unsynced| bound.min(unsynced));
        let bound = self.cleaning_limit().map_or(bound, |limit| bound.min(limit));
        let ends: Vec<_> = segments.iter().skip(1).map(|segment| segment.base()).collect();
        let mut count = ends.iter().take_while(|end| **end <= bound).count();
        // Damaged segments are repaired first, because compaction would hide the damage.
        if let Some(damaged) = self.first_damaged() {
            count = count.min(segments.partition_point(|segment| segment.base() < damaged));
        }
        let lag_ms = self.compaction_lag_ms();
        if lag_ms > 0 {
            let youngest = now.as_millis().saturating_sub(lag_ms);
            let young = |segment: &Arc<Segment>| segment.last_written(now).as_millis() > youngest;
            count = segments[..count].iter().position(young).unwrap_or(count);
        }
        let Some(end) = count.checked_sub(1).map(|last| ends[last]) else { return Ok(None) };
        let start = self.log_start_offset().max(segments[0].base());
        let first_dirty = self.cleaned_offset().map_or(start, |cleaned| cleaned.max(start));
        if first_dirty >= end {
            return Ok(None);
        }
        let clean = ends[..count].partition_point(|end| *end <= first_dirty);
        let bytes = |segments: &[Arc<Segment>]| segments.iter().map(|segment| segment.size()).sum::<u64>();
        let mut overdue_end = None;
        if let Some(lag) = config.max_compaction_lag_ms {
            for (at, end) in ends.iter().enumerate().take(count).skip(clean) {
                if now.millis_since(first_written(&segments, at, now)?) > lag {
                    overdue_end = Some(*end);
                }
            }
        }
        Ok(Some(Cleanable {
            first_dirty,
            end,
            clean_bytes: bytes(&segments[..clean]),
            dirty_bytes: bytes(&segments[clean..count]),
            overdue_end,
            unread: Offset(i64::MAX),
            generation,
            segments: segments[..count].to_vec(),
        }))
    }

    /// The first offset that a follower with an open stream, or a backup, may not have read yet.
    pub(crate) fn first_unreplicated(&self) -> Offset {
        if self.cleaning_limit().is_some() {
            return Offset::ZERO;
        }
        self.tail.slowest_reader().unwrap_or(Offset(i64::MAX))
    }

    /// The last batch of each known producer. These batches must stay in the log.
    pub(crate) fn last_batches(&self) -> HashMap<ProducerId, LastBatch> {
        let appender = self.appender.lock();
        let last = |entry: &ProducerEntry| {
            let epoch = entry.producer_epoch;
            let records = entry.batches.back().map(|batch| LastBatch::Records(epoch, batch.last_offset));
            (entry.producer_id, records.unwrap_or(LastBatch::Marker(epoch)))
        };
        appender.producers.iter().map(last).collect()
    }

    /// Creates the segment that replaces segments from `base` on. It may need `needed` bytes, as many as the
    /// old segments have.
    pub(crate) fn begin_cleaned(
        &self,
        base: Offset,
        needed: u64,
        generation: u64,
    ) -> Result<CleanedSegment, CleanError> {
        // If the file system does not report its free space, the writes show whether there is enough.
        if let Ok(available) = self.location.storage.available_bytes(&self.volume.path)
            && available < needed
        {
            return Err(CleanError::NoSpace { needed, available });
        }
        // After this log is deleted, another log may get a folder with the same name. The deletion takes this
        // lock.
        let _maintenance = self.maintenance.lock();
        if !self.may_clean(generation) {
            return Err(CleanError::Interrupted);
        }
        Ok(CleanedSegment::create(self.location.clone(), base, &self.config())?)
    }

    /// Deletes the files of a segment that is not needed, if this log still owns them.
    pub(crate) fn discard_cleaned(&self, cleaned: CleanedSegment) {
        let _maintenance = self.maintenance.lock();
        if self.lifecycle() == Lifecycle::Open {
            self.volume.reclaimer.take_file(cleaned.discard());
        }
    }

    /// Replaces the segments `old` by a cleaned segment. Returns the log's new generation.
    ///
    /// Returns an error if the log was truncated, closed or deleted, or if retention removed some of the
    /// segments. After any error the log is as before. If an error occurs when some files are already
    /// renamed, the data directory is taken out of use.
    pub(crate) fn swap_cleaned(
        &self,
        mut cleaned: CleanedSegment,
        old: &[Arc<Segment>],
        generation: u64,
    ) -> Result<u64, CleanError> {
        // The sync is most of the work, and needs no lock.
        if let Err(err) = cleaned.sync() {
            self.discard_cleaned(cleaned);
            return Err(err.into());
        }
        let _maintenance = self.maintenance.lock();
        let place = self.place_of(old).filter(|_| self.may_clean(generation));
        let Some(at) = place else {
            if self.lifecycle() == Lifecycle::Open {
                self.volume.reclaimer.take_file(cleaned.discard());
            }
            return Err(CleanError::Interrupted);
        };
        let new = match cleaned.swap_in(old, &self.config()) {
            Ok(new) => new,
            Err(SwapFailure::Undone(err)) => return Err(err.into()),
            Err(SwapFailure::Halfway(err)) => {
                self.volume.fail(&err);
                return Err(err.into());
            }
        };
        {
            // A concurrent roll changes the list of segments too.
            let appender = self.appender.lock();
            new.inherit_last_write(old);
            new.note_snapshot(old.last().and_then(|last| last.snapshot()));
            let mut segments = self.segments().to_vec();
            summaries::note_closed(&new, segments[at + old.len()].base(), appender.epochs.epochs());
            self.swapped_end.fetch_max(segments[at + old.len()].base().get(), Ordering::AcqRel);
            segments.splice(at..at + old.len(), [Arc::new(new)]);
            // Remembered positions in the old file are not valid in the new one. Reads notice the new
            // generation and start again.
            self.generation.fetch_add(1, Ordering::AcqRel);
            // The tail may have records that the cleaned segments no longer have.
            self.tail.clear();
            self.set_segments(segments);
            self.generation.fetch_add(1, Ordering::AcqRel);
        }
        for segment in old {
            // The file of a retired segment is open.
            if let Ok(file) = segment.file() {
                self.volume.reclaimer.take_segment(Arc::clone(segment), file);
            }
        }
        let bases: Vec<_> = old[1..].iter().map(|segment| segment.base()).collect();
        let (storage, dir) = (&*self.location.storage, &self.location.dir);
        if let Err(err) = ProducerStates::delete_snapshots_at(storage, dir, &bases) {
            tracing::warn!(partition = %self.topic_partition(), error = %err, "cannot remove producer snapshots yet");
        }
        Ok(self.clean_generation())
    }

    /// The index of these segments in the log. `None` if one of them is missing or active.
    fn place_of(&self, old: &[Arc<Segment>]) -> Option<usize> {
        let segments = self.segments();
        let at = segments.iter().position(|segment| Arc::ptr_eq(segment, &old[0]))?;
        let there = segments.get(at..at + old.len())?;
        let same = there.iter().zip(old).all(|(there, old)| Arc::ptr_eq(there, old));
        (same && at + old.len() < segments.len()).then_some(at)
    }

    /// Notes, also on disk, that everything below `to` is cleaned.
    pub(crate) fn finish_cleaning(&self, to: Offset, generation: u64) -> Result<(), CleanError> {
        let _maintenance = self.maintenance.lock();
        if !self.may_clean(generation) {
            return Err(CleanError::Interrupted);
        }
        self.cleaned.fetch_max(to.get(), Ordering::AcqRel);
        self.volume.write_cleaner_offsets().map_err(StorageError::from)?;
        Ok(())
    }
}
