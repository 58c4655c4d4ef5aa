//! Finds segment files that belong to another partition, by their [first batches](crate::first_batches).
//!
//! Such a segment counts as damaged. Its file is neither read nor changed until another replica's records
//! replace it.

use super::{Lifecycle, Log, OpenLog};
use crate::error::ReadError;
use crate::first_batches::FirstBatch;
use crate::segment::Segment;
use std::sync::Arc;
use thalweg_types::Offset;

/// The cause of the damage, for users.
pub(super) const REASON: &str = "the segment's file holds the records of another partition or topic";

impl Log {
    /// The known first batches that a crash cannot remove.
    pub(crate) fn stable_first_batches(&self) -> Vec<FirstBatch> {
        let stable = self.recovery_point();
        let segments = self.segments();
        segments.iter().filter_map(|segment| segment.first_batch()).filter(|at| at.offset < stable).collect()
    }

    /// Returns the error for a read from `from` on if the segment is foreign.
    pub(super) fn refuse_foreign(&self, segment: &Segment, from: Offset) -> Result<(), ReadError> {
        if segment.is_foreign() {
            return Err(self.damaged_from(from.max(segment.base()), segment.base()));
        }
        Ok(())
    }

    /// Checks the first batch and the indexes of the segment that starts at `from`, or of the oldest segment if the
    /// log starts there. Remembers the batch if it was not known.
    pub(super) fn check_segment_at(&self, from: Offset) {
        let starts_here = || {
            let segments = self.segments();
            let at = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
            (segments[at].base() == from || self.log_start_offset() == from)
                .then(|| Arc::clone(&segments[at]))
        };
        if starts_here().is_none() {
            return;
        }
        self.make_room_for_files();
        // Truncation, compaction and deletion change the files under this lock.
        let maintenance = self.maintenance.lock();
        let Some(segment) = starts_here().filter(|_| self.lifecycle() == Lifecycle::Open) else { return };
        segment.check_first_batch(segment.first_batch());
        if segment.is_foreign() {
            self.report_damage(segment.base(), REASON);
        }
        // This may read the whole segment, as a reader does.
        drop(maintenance);
        self.check_indexes(&segment);
    }
}

/// Compares the segments of a log that is being opened with the checkpoint, and marks the foreign ones.
///
/// The end of a foreign last segment says nothing about the log's end. So an empty segment is added at the
/// recovery point, and the foreign one is repaired like any closed segment. Returns whether that happened.
pub(super) fn mark(open: &OpenLog, segments: &mut Vec<Arc<Segment>>) -> bool {
    let (Some(topic_id), Some(stable)) = (open.topic_id, open.recovery_point) else { return false };
    let location = &open.location;
    let known = open.volume.first_batches.of(topic_id, location.partition.partition);
    for segment in segments.iter().filter(|segment| segment.base() < stable) {
        if let Ok(at) = known.binary_search_by_key(&segment.base(), |batch| batch.offset) {
            segment.check_first_batch(Some(known[at]));
        }
    }
    if !segments.last().is_some_and(|last| last.is_foreign()) {
        return false;
    }
    let created = Segment::create(location.clone(), stable, &open.config);
    match created.and_then(|created| location.storage.sync_dir(&location.dir).map(|()| created)) {
        Ok(created) => {
            segments.push(Arc::new(created));
            true
        }
        Err(err) => {
            // A full disk must not prevent the start. The segment is still reported.
            tracing::warn!(partition = %location.partition, error = %err, "cannot close a foreign segment");
            false
        }
    }
}

/// Takes the segments up to the last closed foreign one out of the list. A recovery must not scan them: it
/// would take the leader epochs and the end of another partition.
pub(super) fn take_unscannable(segments: &mut Vec<Arc<Segment>>) -> Vec<Arc<Segment>> {
    let closed = &segments[..segments.len() - 1];
    let count = closed.iter().rposition(|segment| segment.is_foreign()).map_or(0, |last| last + 1);
    segments.drain(..count).collect()
}
