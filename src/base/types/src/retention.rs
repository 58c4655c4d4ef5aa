//! Retention and compaction that wait for readers: which segments must stay as they are.

use crate::Offset;

/// A segment with records that would be removed or compacted if no reader needed them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpiredSegment {
    /// The offset after its last record.
    pub end: Offset,
    /// The size of these records.
    pub bytes: u64,
}

/// The decision about the expired segments of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hold {
    /// The records before this offset are deleted. `None`: all segments stay.
    pub delete_before: Option<Offset>,
    /// The size of the expired segments that stay.
    pub bytes: u64,
}

impl Hold {
    /// Keeps the segments that have records from `needed` on. As with `retention.bytes`, the oldest of them
    /// is deleted nevertheless if the others have at least `max_bytes`. `expired` is ordered by offset.
    pub fn decide(expired: &[ExpiredSegment], needed: Offset, max_bytes: u64) -> Hold {
        let bytes = expired.iter().map(|segment| segment.bytes).sum();
        let mut hold = Hold { delete_before: None, bytes };
        for segment in expired {
            let remaining = hold.bytes - segment.bytes;
            if segment.end > needed && remaining < max_bytes {
                break;
            }
            hold = Hold { delete_before: Some(segment.end), bytes: remaining };
        }
        hold
    }
}

/// What the compaction of a partition could do if it had no readers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CompactionWork {
    /// The segments that are ready for their first compaction, ordered by offset.
    pub dirty: Vec<ExpiredSegment>,
    /// The end of the last of them that has exceeded `max.compaction.lag.ms`.
    pub overdue_end: Option<Offset>,
    /// The tombstones that the last compaction has kept only for consumer groups, ordered by offset.
    pub tombstones: Vec<ExpiredSegment>,
}

/// The decision about the next compaction of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactionHold {
    /// The records from this offset on are not compacted.
    pub end: Offset,
    /// The size of the dirty segments that this leaves.
    pub dirty_bytes: u64,
    /// The tombstones from this offset on stay, even after `delete.retention.ms`.
    pub tombstones_from: Offset,
    /// The size of the expired tombstones that stay.
    pub tombstone_bytes: u64,
}

impl CompactionWork {
    /// Leaves alone the jobs from `unfinished` on, unless they are overdue, and keeps the tombstones from `unread` on.
    /// Each of the two has the limit of [`Hold::decide`].
    pub fn hold(&self, unfinished: Offset, unread: Offset, max_bytes: u64) -> CompactionHold {
        let jobs = Hold::decide(
            &self.dirty,
            self.overdue_end.map_or(unfinished, |end| end.max(unfinished)),
            max_bytes,
        );
        let tombstones = Hold::decide(&self.tombstones, unread, max_bytes);
        CompactionHold {
            end: jobs.delete_before.unwrap_or(Offset::ZERO),
            dirty_bytes: jobs.bytes,
            tombstones_from: tombstones.delete_before.map_or(unread, |end| end.max(unread)),
            tombstone_bytes: tombstones.bytes,
        }
    }
}
