//! Spreads the retries of records that fail together. The jitter follows from a record's place, so the rules need no
//! random numbers.

use std::ops::Range;
use std::time::Duration;
use thalweg_types::PartitionId;

/// The number of different pauses.
const SLOTS: i64 = 31;
/// The distance between the slots of neighbours. It spreads even a few of them over the whole time.
const STRIDE: i64 = 12;
/// So many neighbours get the same pause, which saves ranges.
const NEIGHBOURS: i64 = 4;
/// A pause is shortened by less than its length divided by this.
const DIVISOR: u32 = 4;

/// Divides failed records into parts, each with the slot of its pause. There are at most [`SLOTS`] + 1 parts.
pub(super) fn parts(partition: PartitionId, offsets: Range<i64>) -> Vec<(Range<i64>, Slot)> {
    let length = NEIGHBOURS.max((offsets.end - offsets.start + SLOTS - 1) / SLOTS);
    let part = |index: i64| {
        let start = index * length;
        let slot = (index % SLOTS + i64::from(partition.get())) * STRIDE % SLOTS;
        (start.max(offsets.start)..start.saturating_add(length).min(offsets.end), Slot(slot as u32))
    };
    (offsets.start / length..=(offsets.end - 1) / length).map(part).collect()
}

/// One of the pauses. The default is the whole pause.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Slot(u32);

impl Slot {
    /// The pause with jitter. It is never longer, so the setting for the longest pause holds.
    pub(super) fn shorten(self, pause: Duration) -> Duration {
        pause - pause / DIVISOR * self.0 / SLOTS as u32
    }
}
