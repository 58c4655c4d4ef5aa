//! Functions for a log whose old segments are also in an object store. The log itself knows only its own disk: its start
//! is the first local offset.

use super::producers::{self, Unread};
use super::{Log, aborts::Aborted};
use crate::error::ReadError;
use crate::leader_epoch::LeaderEpochs;
use crate::{LogConfig, LogRead, ReadBound, RetentionLimits};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use thalweg_types::batch::{BatchHeader, BatchIter};
use thalweg_types::retention::ExpiredSegment;
use thalweg_types::{Moment, Offset, Timestamp};

/// The state of the copies in the store.
#[derive(Debug, Default)]
pub(super) struct TierProgress {
    /// Whether the store has older records. Retention must then leave no gap behind them.
    has_older_records: AtomicBool,
    /// The records below this offset are safe in the store.
    end: AtomicI64,
}

/// The rest of a closed segment whose transactions are all decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NextUpload {
    /// The offset after its last record.
    pub end: Offset,
    /// When that record was written.
    pub last_written: Timestamp,
}

impl Log {
    /// Says whether the object store has records of the partition, or may have some.
    pub fn set_has_tiered_records(&self, has_some: bool) {
        self.tier.has_older_records.store(has_some, Ordering::Release);
    }

    /// Lets retention delete the segments below `end`, because the object store has their records.
    pub fn set_uploaded_end(&self, end: Offset) {
        self.tier.end.store(end.get(), Ordering::Release);
    }

    /// Retention deletes no record from this offset on. No queue needs those below `needed`.
    pub(super) fn kept_from(&self, config: &LogConfig, needed: Offset) -> Offset {
        match config.local_retention.is_some() || self.tier.has_older_records.load(Ordering::Acquire) {
            true => Offset(self.tier.end.load(Ordering::Acquire)).max(self.log_start_offset()),
            false if config.waits_for_queues => needed.max(self.log_start_offset()),
            false => Offset(i64::MAX),
        }
    }

    /// The oldest segments, as far as they exceed the limits of the whole partition, uploaded or not.
    pub fn expired_segments(
        &self,
        limits: RetentionLimits,
        now: Moment,
    ) -> Result<Vec<ExpiredSegment>, ReadError> {
        let _maintenance = self.maintenance.lock();
        let _appender = self.appender.lock();
        let count = self.beyond_retention(limits, Offset(i64::MAX), now)?;
        let segments = self.segments();
        let expired = (0..count).map(|index| ExpiredSegment {
            end: segments.get(index + 1).map_or(self.log_end_offset(), |next| next.base()),
            bytes: segments[index].size(),
        });
        Ok(expired.collect())
    }

    /// The records that can be uploaded from `from` on, if any.
    pub fn next_upload(&self, from: Offset, now: Timestamp) -> Option<NextUpload> {
        self.next_closed(from, now).filter(|next| next.end <= self.last_stable_offset())
    }

    /// Like [`Log::next_upload`], also if the segment has open transactions or is not committed.
    pub fn next_closed(&self, from: Offset, now: Timestamp) -> Option<NextUpload> {
        let segments = self.segments();
        let next = segments.partition_point(|segment| segment.base() <= from);
        let (segment, end) = (segments.get(next.checked_sub(1)?)?, segments.get(next)?.base());
        Some(NextUpload { end, last_written: segment.last_written(now) })
    }

    /// The size of the segments that have records from `from` on.
    pub fn bytes_from(&self, from: Offset) -> u64 {
        let segments = self.segments();
        let first = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
        segments[first..].iter().map(|segment| segment.size()).sum()
    }

    /// The size of the records from `from` on. If `from` lies inside a segment, that segment's share is estimated
    /// from its offsets, so no file is read.
    pub fn estimate_bytes_from(&self, from: Offset) -> u64 {
        let segments = self.segments();
        let next = segments.partition_point(|segment| segment.base() < from);
        let whole: u64 = segments[next..].iter().map(|segment| segment.size()).sum();
        let Some(split) = segments[..next].last() else { return whole };
        let end = segments.get(next).map_or(self.log_end_offset(), |segment| segment.base());
        if from >= end {
            return whole;
        }
        let share = (end.get() - from.get()) as f64 / (end.get() - split.base().get()) as f64;
        whole + (split.size() as f64 * share).round() as u64
    }

    /// The leader epochs of the records on this disk.
    pub fn epochs(&self) -> LeaderEpochs {
        self.appender.lock().epochs.epochs().clone()
    }

    /// The state of the producers at the start of a segment, as the bytes of a snapshot. Blocks for file I/O.
    pub fn producers_at(&self, base: Offset) -> Result<Vec<u8>, ReadError> {
        let _maintenance = self.maintenance.lock();
        let segments = self.segments();
        let at = segments.binary_search_by_key(&base, |segment| segment.base()).map_err(|_| {
            let (log_start, log_end) = (self.log_start_offset(), self.log_end_offset());
            ReadError::OffsetOutOfRange { requested: base, log_start, log_end }
        })?;
        match producers::producers_before(&self.location, &segments, at)? {
            (producers, None) => Ok(producers.encode().bytes().to_vec()),
            (_, Some(Unread { segment, error: Some(error) })) => Err(self.with_damage(segment, error)),
            (_, Some(Unread { segment, error: None })) => Err(self.damaged_from(segment, segment)),
        }
    }
}

impl LogRead {
    /// Removes what a reader with this bound must not see, from batches as they are stored. `aborted` must have their
    /// aborted transactions if the bound is stable.
    pub fn hide(&mut self, bound: ReadBound) {
        if !bound.hides() {
            return;
        }
        let aborted = Aborted::new(std::mem::take(&mut self.aborted));
        let is_hidden = |header: &BatchHeader| header.attributes.is_control() || aborted.contains(header);
        let batches = || BatchIter::new(&self.data).flatten();
        if batches().any(|batch| is_hidden(&batch.header)) {
            let visible = batches().filter(|batch| !is_hidden(&batch.header));
            self.data = Vec::from_iter(visible.map(|batch| batch.bytes)).concat().into();
        }
    }
}
