//! Tells whether anybody has written after the offset that a conditional write expects.

use super::{AbortedWalk, Log, LogRead, ReadBound};
use parking_lot::Mutex;
use std::ops::Range;
use thalweg_core::batch::BatchIter;
use thalweg_core::planted::{Bug, planted};
use thalweg_core::{LeaderEpoch, Offset};

/// The size of one read. Its first batch may be larger.
const READ_BYTES: usize = 16 << 10;
/// The most bytes that a quick look reads.
const QUICK_BYTES: usize = 1 << 20;
/// A quick look uses the disk only for so many offsets.
const QUICK_OFFSETS: i64 = 1_000;

/// The contents of a range of offsets. Markers and aborted transactions do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Found {
    /// No record.
    Nothing,
    /// A record, or an offset whose record was removed.
    Record,
    /// Its first record belongs to a transaction that may still be aborted.
    Undecided,
}

/// The cached result of [`Log::look_thoroughly`].
#[derive(Debug, Default)]
pub(super) struct ConditionCache {
    /// Held during a look, so that the next one can use its result.
    turn: Mutex<()>,
    /// Offsets without a record, in a leader epoch.
    empty: Mutex<Option<(LeaderEpoch, Range<Offset>)>>,
}

impl Log {
    /// Checks whether the range contains a record. The log must lead in `epoch`. Returns `None` if the check
    /// would have to read too much.
    pub fn look(&self, epoch: LeaderEpoch, offsets: Range<Offset>) -> Option<Found> {
        let (end, mut bytes) = (offsets.end, 0);
        let read = |from: Offset| {
            let is_near = end.get() - from.get() <= QUICK_OFFSETS;
            let from_disk = || is_near.then(|| self.read(from, READ_BYTES, ReadBound::LogEnd, true).ok())?;
            let read = (bytes < QUICK_BYTES)
                .then(|| self.read_cached(from, READ_BYTES, ReadBound::LogEnd, true).or_else(from_disk))??;
            bytes += read.data.len();
            Some(read)
        };
        self.walk(epoch, offsets, read).0
    }

    /// Like [`Log::look`], but reads as much as it must. A later `look` skips the offsets that it has passed. `None` if the
    /// log cannot be read.
    pub fn look_thoroughly(&self, epoch: LeaderEpoch, offsets: Range<Offset>) -> Option<Found> {
        let _turn = self.condition_cache.turn.lock();
        let (start, read) =
            (offsets.start, |from| self.read(from, QUICK_BYTES, ReadBound::LogEnd, true).ok());
        let (found, reached) = self.walk(epoch, offsets, read);
        if start < reached {
            *self.condition_cache.empty.lock() = Some((epoch, start..reached));
        }
        found
    }

    /// Also returns the offset up to which there is no record.
    fn walk(
        &self,
        epoch: LeaderEpoch,
        Range { start: mut from, end }: Range<Offset>,
        mut read: impl FnMut(Offset) -> Option<LogRead>,
    ) -> (Option<Found>, Offset) {
        let known = self.condition_cache.empty.lock().clone();
        if let Some((_, empty)) = known.filter(|(of, empty)| *of == epoch && empty.contains(&from)) {
            from = empty.end;
        }
        // Taken first, because a transaction may be aborted during the walk.
        let (stable, mut aborted) = (self.last_stable_offset(), AbortedWalk::default());
        while from < end {
            if from < self.log_start_offset() {
                return (Some(Found::Record), from);
            }
            let Some(read) = read(from).filter(|read| !read.data.is_empty()) else { return (None, from) };
            for batch in BatchIter::new(&read.data) {
                let Ok(header) = batch.map(|batch| batch.header) else { return (None, from) };
                let Ok(is_aborted) = aborted.contains(self, &header) else { return (None, from) };
                let is_ignored = header.attributes.is_control()
                    || is_aborted
                    || (planted(Bug::ConditionIgnoresUncommitted) && from >= self.high_watermark());
                match () {
                    () if from >= end => break,
                    () if header.base_offset > from => return (Some(Found::Record), from),
                    () if is_ignored => from = header.next_offset(),
                    () if header.attributes.is_transactional() && from >= stable => {
                        return (Some(Found::Undecided), from);
                    }
                    () => return (Some(Found::Record), from),
                }
            }
        }
        (Some(Found::Nothing), from)
    }
}
