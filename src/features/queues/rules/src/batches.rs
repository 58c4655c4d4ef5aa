//! [`StoredBatches`]: where the batches of a partition's log begin and end.

use std::collections::VecDeque;
use std::ops::Range;
use thalweg_types::queue::MAX_RECORDS;

/// The most batches that a partition remembers.
const MAX_BATCHES: usize = 10_000;

/// The offsets of stored batches, in order. A worker that downloads whole batches gets whole batches locked, so that
/// none is sent twice. This is only a hint: it is not stored, and it can lack batches.
#[derive(Debug, Default)]
pub(super) struct StoredBatches(VecDeque<Range<i64>>);

impl StoredBatches {
    /// Adds the batches of a scan, without those that are known, and those that are too large for one delivery.
    pub(super) fn extend(&mut self, batches: Vec<Range<i64>>) {
        for batch in batches {
            let is_new = self.0.back().is_none_or(|last| last.end <= batch.start);
            let is_deliverable =
                (2..=i64::from(MAX_RECORDS)).contains(&batch.end.saturating_sub(batch.start));
            if is_new && is_deliverable && self.0.len() < MAX_BATCHES {
                self.0.push_back(batch);
            }
        }
    }

    /// Forgets the batches that have no record from this offset on.
    pub(super) fn forget_below(&mut self, offset: i64) {
        let count = self.0.partition_point(|batch| batch.end <= offset);
        self.0.drain(..count);
    }

    /// The number of offsets from `offset` to the end of its batch. 0 if the batch begins there, or is not known.
    pub(super) fn rest_from(&self, offset: i64) -> i64 {
        match self.0.get(self.0.partition_point(|batch| batch.end <= offset)) {
            Some(batch) if batch.start < offset => batch.end - offset,
            _ => 0,
        }
    }
}
