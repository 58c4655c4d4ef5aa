//! What is known about the derived files of a segment. See [`SegmentSummary`].

use super::Segment;
use crate::error::ReadError;
use crate::summary::SegmentSummary;
use thalweg_types::{Offset, Timestamp};

/// What was written to the derived files, was read from the batches, or comes from a summary.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// The checksum that the index of aborted transactions must have. Without it the index is not used.
    pub aborts: Option<u32>,
    /// Whether the time index is known to end with the largest timestamp.
    pub is_time_checked: bool,
    /// The largest timestamp from the summary, until the time index is loaded.
    pub expected_max: Option<Timestamp>,
    /// The end offset and the checksum of the leader epochs from when the segment was last closed.
    closed: Option<(Offset, u32)>,
    /// The offset and the checksum of the last producer snapshot in this segment or at its end.
    snapshot: Option<(Offset, u32)>,
    /// The first offset of the oldest transaction that was open when the segment began.
    open_before: Option<Offset>,
}

impl Known {
    /// For a segment whose files this process has written.
    pub fn written(aborts: Option<u32>) -> Known {
        Known { aborts, is_time_checked: true, ..Known::default() }
    }
}

impl Segment {
    /// Lets the indexes be compared with a summary when they are loaded.
    pub fn expect(&self, summary: &SegmentSummary) {
        let mut known = self.known.lock();
        (known.aborts, known.expected_max) = (Some(summary.aborts), Some(summary.max_timestamp));
        known.is_time_checked = true;
        if summary.aborts != 0 {
            self.found_abort_index();
        }
    }

    /// Notes that the segment ends at `end`, and the checksum of its leader epochs.
    pub fn note_closed(&self, end: Offset, epochs: u32) {
        self.known.lock().closed = Some((end, epochs));
    }

    /// The offset and the checksum of the last producer snapshot in this segment or at its end.
    pub fn snapshot(&self) -> Option<(Offset, u32)> {
        self.known.lock().snapshot
    }

    /// Remembers the offset and the checksum of a producer snapshot, if there is one.
    pub fn note_snapshot(&self, snapshot: Option<(Offset, u32)>) {
        let mut known = self.known.lock();
        known.snapshot = snapshot.or(known.snapshot);
    }

    /// The first offset of the oldest transaction that was open when the segment began. `find` reads it from the
    /// log at the first call.
    pub fn open_before(&self, find: impl FnOnce() -> Result<Offset, ReadError>) -> Result<Offset, ReadError> {
        if let Some(known) = self.known.lock().open_before {
            return Ok(known);
        }
        let found = find()?;
        self.known.lock().open_before = Some(found);
        Ok(found)
    }

    /// Whether the time index is known to end with the largest timestamp.
    pub fn is_time_checked(&self) -> bool {
        self.known.lock().is_time_checked
    }

    /// Compares the end of the time index with all batches, unless it is known to be right. Appends can go on.
    pub fn check_time_index(&self) -> Result<(), ReadError> {
        if self.is_time_checked() {
            return Ok(());
        }
        let size = self.size();
        let scanned = self.scan_index()?.max().map(|max| max.timestamp);
        let stored = self.max_timestamp()?.map(|max| max.timestamp);
        if stored < scanned || (stored > scanned && self.size() == size) {
            self.rebuild_index()?;
        }
        self.known.lock().is_time_checked = true;
        Ok(())
    }

    /// The summary of the segment as it was last closed. `None` if its indexes were not checked yet.
    pub fn summary(&self) -> Option<SegmentSummary> {
        let known = self.known.lock();
        let ((end, epochs), aborts) = known.closed.zip(known.aborts).filter(|_| known.is_time_checked)?;
        let snapshot =
            known.snapshot.filter(|(offset, _)| *offset == end).map_or(0, |(_, checksum)| checksum);
        drop(known);
        // A damaged segment keeps its summary, because its index of aborted transactions is still needed.
        let max = if self.is_foreign() { None } else { self.max_timestamp().ok().flatten() };
        let max_timestamp = max.map_or(Timestamp::NONE, |max| max.timestamp);
        Some(SegmentSummary {
            base: self.base,
            end,
            bytes: self.size(),
            max_timestamp,
            aborts,
            epochs,
            snapshot,
        })
    }
}
