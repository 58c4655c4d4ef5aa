//! Tells whether anybody has written after the offset that a conditional write expects.

use super::aborts::Aborted;
use super::{AbortedWalk, Log, LogRead, ReadBound};
use crate::AbortedTransaction;
use parking_lot::Mutex;
use std::ops::Range;
use thalweg_types::batch::BatchIter;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{LeaderEpoch, Offset};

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

/// The cached result of [`Log::look_thoroughly`] and [`Log::skip_in_copy`].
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
        self.note_empty(epoch, start..reached);
        found
    }

    /// Skips the markers and aborted batches from `from` on, in a copy of batches that have left this log.
    /// Returns the offset after them. A later `look` skips them too.
    pub fn skip_in_copy(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        batches: &[u8],
        aborted: Vec<AbortedTransaction>,
    ) -> Offset {
        let aborted = Aborted::new(aborted);
        let mut reached = from;
        for header in BatchIter::new(batches).map_while(Result::ok).map(|batch| batch.header) {
            let is_ignored = header.attributes.is_control()
                || header.attributes.is_for_one_queue()
                || header.has_only_repeats()
                || aborted.contains(&header);
            if header.base_offset > reached || !is_ignored {
                break;
            }
            reached = header.next_offset();
        }
        self.note_empty(epoch, from..reached);
        reached
    }

    /// The first offset from `from` on that is not known to be without a record.
    pub fn skip_known_empty(&self, epoch: LeaderEpoch, from: Offset) -> Offset {
        match &*self.condition_cache.empty.lock() {
            Some((of, empty)) if *of == epoch && empty.contains(&from) => empty.end,
            _ => from,
        }
    }

    /// Remembers offsets without a record. They extend the known range if they touch it, and else replace it.
    fn note_empty(&self, epoch: LeaderEpoch, mut offsets: Range<Offset>) {
        if offsets.is_empty() {
            return;
        }
        let mut known = self.condition_cache.empty.lock();
        if let Some((of, empty)) = &*known
            && *of == epoch
            && empty.start <= offsets.end
            && offsets.start <= empty.end
        {
            offsets = empty.start.min(offsets.start)..empty.end.max(offsets.end);
        }
        *known = Some((epoch, offsets));
    }

    /// Also returns the offset up to which there is no record.
    fn walk(
        &self,
        epoch: LeaderEpoch,
        Range { start: mut from, end }: Range<Offset>,
        mut read: impl FnMut(Offset) -> Option<LogRead>,
    ) -> (Option<Found>, Offset) {
        from = self.skip_known_empty(epoch, from);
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
                    || header.attributes.is_for_one_queue()
                    || header.has_only_repeats()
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
