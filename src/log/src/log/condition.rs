//! Tells whether anybody has written after the offset that a conditional write expects.

use super::{AbortedWalk, Log, ReadBound};
use thalweg_core::Offset;
use thalweg_core::batch::BatchIter;
use thalweg_core::planted::{Bug, planted};

/// The size of one read. Its first batch may be larger.
const READ_BYTES: usize = 16 << 10;
/// The most bytes that one call reads.
const MAX_BYTES: usize = 16 << 20;
/// The disk is used only for so many offsets, because the caller's thread should not wait for long.
const MAX_UNCACHED_OFFSETS: i64 = 1_000;

impl Log {
    /// Whether all offsets from `from` up to `to` belong to markers and aborted transactions. `false` if that cannot be
    /// found out quickly, or if compaction or retention have removed some.
    pub fn has_no_records(&self, mut from: Offset, to: Offset) -> bool {
        let (mut aborted, mut bytes) = (AbortedWalk::default(), 0);
        while from < to && bytes < MAX_BYTES {
            let is_near = to.get() - from.get() <= MAX_UNCACHED_OFFSETS;
            let from_disk =
                || is_near.then(|| self.read(from, READ_BYTES, ReadBound::LogEnd, true).ok()).flatten();
            let read = self.read_cached(from, READ_BYTES, ReadBound::LogEnd, true).or_else(from_disk);
            let Some(read) = read.filter(|read| !read.data.is_empty()) else { return false };
            bytes += read.data.len();
            for batch in BatchIter::new(&read.data) {
                let Ok(header) = batch.map(|batch| batch.header) else { return false };
                let is_ignored = header.attributes.is_control()
                    || aborted.contains(self, &header).unwrap_or(false)
                    || (planted(Bug::ConditionIgnoresUncommitted) && from >= self.high_watermark());
                if from < to && (header.base_offset > from || !is_ignored) {
                    return false;
                }
                from = header.next_offset();
            }
        }
        from >= to
    }
}
