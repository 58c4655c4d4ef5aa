//! Compares a segment's file with the first batch that the segment is known to have.

use super::Segment;
use crate::first_batches::FirstBatch;
use std::sync::atomic::Ordering;
use thalweg_types::batch::{BatchHeader, HEADER_LEN, check_crc};

impl Segment {
    /// The first batch that the segment must have, if it is known.
    pub fn first_batch(&self) -> Option<FirstBatch> {
        *self.first_batch.lock()
    }

    /// Whether the file belongs to another partition. Then none of its batches may be used.
    pub fn is_foreign(&self) -> bool {
        self.foreign.load(Ordering::Acquire)
    }

    /// Sets the first batch after it was written or removed.
    pub(super) fn set_first_batch(&self, batch: Option<FirstBatch>) {
        *self.first_batch.lock() = batch;
        self.foreign.store(false, Ordering::Release);
    }

    /// Compares the file with `expected`, and marks the segment as foreign if they contradict each other.
    /// Otherwise remembers the first batch of the file. Does nothing if that batch is damaged or compacted.
    /// The log must not be truncated meanwhile.
    pub fn check_first_batch(&self, expected: Option<FirstBatch>) {
        let Some(found) = self.read_first_batch(expected) else { return };
        if expected.is_some_and(|expected| expected.contradicts(found)) {
            *self.first_batch.lock() = expected;
            self.foreign.store(true, Ordering::Release);
        } else {
            *self.first_batch.lock() = Some(found);
        }
    }

    /// Reads only the header if it matches `expected`. Otherwise checks the whole batch, so that a flipped
    /// bit is not taken for another batch. Errors are left to the reads of the records, which report them.
    fn read_first_batch(&self, expected: Option<FirstBatch>) -> Option<FirstBatch> {
        let size = self.size();
        if size < HEADER_LEN as u64 {
            return None;
        }
        let file = self.file().ok()?;
        let mut bytes = vec![0; HEADER_LEN];
        file.read_exact_at(&mut bytes, 0).ok()?;
        let header = BatchHeader::parse(&bytes).ok().filter(|header| header.size() as u64 <= size)?;
        let found = FirstBatch::of(&header, self.base)?;
        if Some(found) != expected {
            bytes.resize(header.size(), 0);
            file.read_exact_at(&mut bytes, 0).ok()?;
            check_crc(&bytes).ok()?;
        }
        Some(found)
    }
}
