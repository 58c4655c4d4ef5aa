//! Checks the derived files of a log with the [summaries](crate::summary) of its segments, and keeps the summaries
//! current.

use super::producers::each_batch;
use super::{Appender, Log, OpenLog};
use crate::error::ReadError;
use crate::leader_epoch::LeaderEpochs;
use crate::producer_state::Snapshot;
use crate::segment::Segment;
use crate::state_file::StateFileError;
use crate::summary::SegmentSummary;
use std::sync::Arc;
use thalweg_types::Offset;
use thalweg_types::crc32c;
use thalweg_types::planted::{Bug, planted};

impl Log {
    /// The summaries that a crash cannot make wrong.
    pub(crate) fn stable_summaries(&self) -> Vec<SegmentSummary> {
        let (stable, end, segments) = (self.recovery_point(), self.log_end_offset(), self.segments());
        let ends = segments.iter().skip(1).map(|next| next.base()).chain([end]);
        let current =
            segments.iter().zip(ends).filter(|(segment, end)| segment.base() < *end && *end <= stable);
        current.filter_map(|(segment, end)| segment.summary().filter(|summary| summary.end == end)).collect()
    }

    /// Completes the summary of the active segment before a roll or a close. Writes a snapshot of the producers with
    /// `write_snapshot`, if that is given.
    pub(super) fn summarize_active(
        &self,
        appender: &mut Appender,
        write_snapshot: Option<impl FnOnce(&Snapshot) -> Result<(), StateFileError>>,
    ) -> Result<(), StateFileError> {
        if self.first_damaged().is_none() {
            // Retention may have removed the damaged segment. What it said of its producers is gone for good.
            appender.producers.set_incomplete(false);
        }
        if let Some(write) = write_snapshot {
            appender.active.note_snapshot(appender.producers.take_snapshot_with(write)?);
        }
        note_closed(&appender.active, self.log_end_offset(), appender.epochs.epochs());
        Ok(())
    }

    /// Checks the indexes of a segment, and builds them again if necessary. Afterwards the segment has a summary.
    /// Errors are ignored, because the reads of the background scan meet them too.
    pub(super) fn check_indexes(&self, segment: &Arc<Segment>) {
        if !segment.is_foreign() && segment.check_time_index().is_ok() {
            let _ = self.aborts_in(segment, Offset(i64::MAX), drop);
        }
    }
}

/// Notes that a segment ends at `end`, with these leader epochs.
pub(super) fn note_closed(segment: &Segment, end: Offset, epochs: &LeaderEpochs) {
    segment.note_closed(end, checksum(epochs, segment.base(), end));
}

/// The checksum of the leader epochs of the records in `[from, to)`.
fn checksum(epochs: &LeaderEpochs, from: Offset, to: Offset) -> u32 {
    epochs.between(from, to).fold(0, |checksum, entry| {
        let checksum = crc32c::append(checksum, &entry.epoch.get().to_be_bytes());
        crc32c::append(checksum, &entry.start.get().to_be_bytes())
    })
}

/// The summaries of a log that is being opened, sorted by base offset.
pub(super) struct StoredSummaries(Vec<SegmentSummary>);

impl StoredSummaries {
    /// Reads the summaries from the checkpoint, and gives each segment its own.
    pub fn apply(open: &OpenLog, segments: &[Arc<Segment>]) -> StoredSummaries {
        let topic_id = open.topic_id.filter(|_| !planted(Bug::TrustsAbortIndex));
        let stored = topic_id.map(|id| open.volume.summaries.of(id, open.location.partition.partition));
        let stored = StoredSummaries(stored.unwrap_or_default());
        let mut may_be_uncompacted = false;
        for (at, segment) in segments.iter().enumerate() {
            let Some(summary) = stored.covering(segment.base(), segment.base()) else { continue };
            segment.note_snapshot((summary.snapshot != 0).then_some((summary.end, summary.snapshot)));
            let is_current = match segments.get(at + 1) {
                Some(next) => summary.end >= next.base(),
                None => open.clean && Some(summary.end) == open.recovery_point,
            };
            // A file from before a compaction has aborted records again, which this index and the later compacted
            // ones no longer list.
            let is_compacted = open.cleaned.is_some_and(|cleaned| segment.base() < cleaned);
            may_be_uncompacted |= is_compacted && summary.bytes != segment.size();
            if is_current && !(may_be_uncompacted && is_compacted) {
                segment.expect(summary);
            }
        }
        stored
    }

    /// The summary of the segment at `base`, if it covers the records up to `end`.
    pub fn covering(&self, base: Offset, end: Offset) -> Option<&SegmentSummary> {
        let at = self.0.binary_search_by_key(&base, |summary| summary.base).ok()?;
        Some(&self.0[at]).filter(|summary| summary.end >= end)
    }

    /// The leader epochs below `end`: those in `listed`, and those of the batches where `listed` is wrong. `None` if
    /// it is right everywhere. Without a summary, only a list that lacks a segment's epochs is noticed.
    pub fn correct_epochs(
        &self,
        listed: &LeaderEpochs,
        segments: &[Arc<Segment>],
        end: Offset,
    ) -> Result<Option<LeaderEpochs>, ReadError> {
        let ends = segments.iter().skip(1).map(|next| next.base().min(end)).chain([end]);
        let ranges = segments.iter().zip(ends).filter(|(segment, end)| segment.base() < *end);
        let (mut epochs, mut is_wrong) = (LeaderEpochs::default(), false);
        for (segment, end) in ranges {
            let base = segment.base();
            let is_right = match self.covering(base, end) {
                Some(summary) => summary.epochs == checksum(listed, base, summary.end),
                None => listed.between(base, end).next().is_some(),
            };
            if is_right || segment.size() == 0 || segment.is_foreign() {
                listed.between(base, end).for_each(|entry| _ = epochs.assign(entry.epoch, entry.start));
                continue;
            }
            is_wrong = true;
            match each_batch(segment, base, false, |header, _| {
                _ = epochs.assign(header.leader_epoch, header.base_offset)
            }) {
                // Damage must not prevent the log from opening.
                Ok(()) | Err(ReadError::Corrupt { .. }) => {}
                Err(err) => return Err(err),
            }
        }
        Ok(is_wrong.then_some(epochs))
    }
}
