//! Finds the aborted transactions in a range of the log, for readers of committed records and for compaction.
//! Keeps their indexes complete.

use super::producers::Unread;
use super::segment_list::SegmentList;
use super::{Appender, Log, producers};
use crate::error::{ReadError, StorageError};
use crate::index::aborted::AbortedTransaction;
use crate::segment::{Location, Segment};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};
use thalweg_types::batch::BatchHeader;
use thalweg_types::transaction::Outcome;
use thalweg_types::{Offset, ProducerId};

/// The aborted transactions with records in a range of offsets.
#[derive(Debug, Default)]
pub(crate) struct Aborted {
    /// Ordered by producer and marker. The transactions of a producer do not overlap.
    transactions: Vec<AbortedTransaction>,
}

impl Aborted {
    pub(super) fn new(mut transactions: Vec<AbortedTransaction>) -> Aborted {
        transactions.sort_unstable_by_key(|aborted| (aborted.producer_id, aborted.last_offset));
        Aborted { transactions }
    }

    /// The transactions.
    pub fn into_list(self) -> Vec<AbortedTransaction> {
        self.transactions
    }

    /// Whether no transaction was aborted in the range.
    pub fn is_empty(&self) -> bool {
        self.transactions.is_empty()
    }

    /// Whether the batch belongs to one of the transactions.
    pub fn contains(&self, header: &BatchHeader) -> bool {
        if !header.attributes.is_transactional() || header.attributes.is_control() {
            return false;
        }
        let key = (header.producer_id, header.base_offset);
        let next =
            self.transactions.partition_point(|aborted| (aborted.producer_id, aborted.last_offset) < key);
        self.transactions.get(next).is_some_and(|aborted| {
            aborted.producer_id == header.producer_id && aborted.first_offset <= header.base_offset
        })
    }
}

/// Finds the batches of aborted transactions on a walk through the log. It may miss a transaction whose
/// marker is appended after the walk has begun.
#[derive(Debug, Default)]
pub(crate) struct AbortedWalk {
    /// The end of the range for which the aborted transactions are known.
    known_to: Offset,
    aborted: Aborted,
}

/// The number of offsets for which aborted transactions are looked up at a time. This limits the memory of a
/// walk.
const WALK_OFFSETS: i64 = 1 << 16;

impl AbortedWalk {
    /// Whether the next batch belongs to an aborted transaction. The batches must be in order.
    pub fn contains(&mut self, log: &Log, header: &BatchHeader) -> Result<bool, ReadError> {
        if !header.attributes.is_transactional() {
            return Ok(false);
        }
        let from = header.base_offset;
        if from >= self.known_to {
            let segments = log.segments();
            let first = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
            self.known_to = from.advance(WALK_OFFSETS);
            self.aborted = log.aborted_between(&segments, first, from, self.known_to)?;
        }
        Ok(self.aborted.contains(header))
    }
}

/// Finds the outcomes of batches on a walk through the log. Markers above the high watermark count too: a
/// coordinator never changes a commit after it has sent the first marker.
#[derive(Debug)]
pub(super) struct OutcomeWalk {
    /// The first offset of each transaction that had no marker when the walk began.
    open: BTreeMap<ProducerId, Offset>,
    aborted: AbortedWalk,
}

impl OutcomeWalk {
    /// Begins a walk through the batches that the log has now.
    pub fn new(log: &Log) -> OutcomeWalk {
        let open = log.open_transactions().into_iter();
        let open = open.filter_map(|entry| Some((entry.producer_id, entry.current_txn_first_offset?)));
        OutcomeWalk { open: open.collect(), aborted: AbortedWalk::default() }
    }

    /// The outcome of the next batch, or `None` if its transaction is open. A batch outside of transactions counts
    /// as committed. The batches must be in order.
    pub fn outcome(&mut self, log: &Log, header: &BatchHeader) -> Result<Option<Outcome>, ReadError> {
        let is_open = self.open.get(&header.producer_id).is_some_and(|first| *first <= header.base_offset);
        if is_open && header.attributes.is_transactional() {
            return Ok(None);
        }
        let is_aborted = self.aborted.contains(log, header)?;
        Ok(Some(if is_aborted { Outcome::Abort } else { Outcome::Commit }))
    }
}

impl Log {
    /// The aborted transactions with records in `[from, to)` whose markers are in the log. `first` is the index
    /// of the segment that contains `from`.
    ///
    /// Their markers may be in later segments. The search ends at the first marker after which no transaction
    /// that began below `to` was open.
    pub(super) fn aborted_between(
        &self,
        segments: &SegmentList,
        first: usize,
        from: Offset,
        to: Offset,
    ) -> Result<Aborted, ReadError> {
        let mut found = Vec::new();
        for at in segments.with_aborts_from(first) {
            if !self.each_aborted(segments, *at, from, to, |aborted| found.push(aborted))? {
                break;
            }
        }
        Ok(Aborted::new(found))
    }

    /// [`Segment::aborted_between`] for the segment `segments[at]`. Builds an index again that is lost or not
    /// checked. If that needs batches which are damaged, nobody knows which records count, and the error says so.
    fn each_aborted(
        &self,
        segments: &SegmentList,
        at: usize,
        from: Offset,
        to: Offset,
        mut each: impl FnMut(AbortedTransaction),
    ) -> Result<bool, ReadError> {
        let segment = &segments[at];
        segment.aborted_between(from, to, &mut each).or_else(|err| {
            if segment.base() >= to && self.open_before(segments, at)? >= to {
                return Ok(false);
            }
            if self.is_damaged_at(segment.base()) {
                return Err(self.damaged_from(from.min(segment.base()), segment.base()));
            }
            self.volume.run_long(|| self.rebuild_aborts(segments, at, from, &err))?;
            let again = segment.aborted_between(from, to, &mut each);
            Ok(again
                .map_err(|err| StorageError::io("read the aborted transactions of", &segment.path(), err))?)
        })
    }

    /// Passes the index entries of a segment to `each` whose markers are at or above `from`. Afterwards the
    /// index is loaded and complete.
    pub(crate) fn aborts_in(
        &self,
        segment: &Arc<Segment>,
        from: Offset,
        each: impl FnMut(AbortedTransaction),
    ) -> Result<(), ReadError> {
        let segments = self.segments();
        if segment.may_have_aborts()
            && let Some(at) = segments.iter().position(|other| Arc::ptr_eq(other, segment))
        {
            self.each_aborted(&segments, at, from, Offset(i64::MAX), each)?;
        }
        Ok(())
    }

    /// The first offset of the oldest transaction that may have been open when the segment `segments[at]` began.
    fn open_before(&self, segments: &SegmentList, at: usize) -> Result<Offset, ReadError> {
        segments[at].open_before(|| {
            let (producers, unread) = producers::producers_before(&self.location, segments, at)?;
            let open = producers.first_undecided_offset().unwrap_or(segments[at].base());
            Ok(unread.map_or(open, |_| Offset::ZERO))
        })
    }

    /// Builds the index of the segment `segments[at]` again from the log, for a reader at `from`. `cause` is what
    /// was wrong with it. If batches are damaged, the index stays as it is.
    fn rebuild_aborts(
        &self,
        segments: &SegmentList,
        at: usize,
        from: Offset,
        cause: &io::Error,
    ) -> Result<(), ReadError> {
        let segment = &segments[at];
        if segment.are_aborts_known() {
            tracing::warn!(
                partition = %self.topic_partition(), segment = %segment.base(), error = %cause,
                "building the index of aborted transactions again"
            );
        }
        // This waits for another reader that builds the index.
        let mut listed = Vec::new();
        if segment.listed_between(Offset::ZERO, Offset(i64::MAX), |entry| listed.push(entry)).is_ok()
            && segment.are_aborts_known()
        {
            return Ok(());
        }
        let build = || match producers::find_aborted(&self.location, segments, at, &listed)? {
            (found, None) => Ok((found, true)),
            (_, Some(Unread { segment, error })) => {
                Err(error.unwrap_or_else(|| self.damaged_from(from.min(segment), segment)))
            }
        };
        if let Some(unwritten) = segment.rebuild_aborts(build)? {
            self.undecided.abort_unwritten(unwritten);
        }
        Ok(())
    }

    /// Builds the index of the active segment again, so that entries can be added to it. The caller holds the
    /// append lock.
    pub(super) fn rebuild_active_aborts(&self, cause: &dyn fmt::Display) -> Result<(), ReadError> {
        let segments = self.segments();
        tracing::warn!(partition = %self.topic_partition(), error = %cause, "building the index of aborted transactions again");
        if let Some(unwritten) = build_what_is_readable(&self.location, &segments, segments.len() - 1)? {
            self.undecided.abort_unwritten(unwritten);
        }
        self.set_segments(segments.to_vec());
        Ok(())
    }

    /// Writes the index entries that are only in memory. After an error the next append or housekeeping tries
    /// again. Until then readers of committed records do not pass these transactions, and a recovery reads
    /// their markers again.
    pub(super) fn write_aborts(&self, appender: &Appender) {
        if self.undecided.are_aborts_written() {
            return;
        }
        let from = self.undecided.unwritten_abort();
        let written = self.try_write_aborts(appender, from).or_else(|error| {
            let is_missing =
                matches!(&error, StorageError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound);
            let is_rebuilt = is_missing && self.rebuild_active_aborts(&error).is_ok();
            if is_rebuilt { self.try_write_aborts(appender, from) } else { Err(error) }
        });
        match written {
            Ok(()) => self.undecided.aborts_written(from),
            Err(error) => {
                tracing::warn!(partition = %self.topic_partition(), %error, "cannot store aborted transactions yet");
                self.volume.watch.note(&error);
            }
        }
    }

    fn try_write_aborts(&self, appender: &Appender, from: Offset) -> Result<(), StorageError> {
        let segments = self.segments();
        let first = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
        let mut is_any_closed = false;
        for at in segments.with_aborts_from(first) {
            let segment = &segments[*at];
            if Arc::ptr_eq(segment, &appender.active) {
                segment.store_aborts()?;
            } else {
                // A recovery will not read this segment.
                is_any_closed |= segment.sync_index(&*self.location.storage)?;
            }
        }
        if is_any_closed {
            let dir = &self.location.dir;
            self.location.storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))?;
        }
        Ok(())
    }

    /// Tries again to write index entries that are only in memory. Tells readers if that succeeded.
    pub(crate) fn retry_aborts(&self) {
        if self.undecided.are_aborts_written() {
            return;
        }
        let appender = self.appender.lock();
        if self.check_writable().is_ok() {
            self.write_aborts(&appender);
            drop(appender);
            self.tell_listener();
        }
    }
}

/// Builds the index of the segment `segments[at]` from the log. If batches are damaged, the index gets the entries
/// of the others, and readers do not use it. Returns the first marker whose entry could not be stored.
pub(super) fn build_what_is_readable(
    location: &Location,
    segments: &[Arc<Segment>],
    at: usize,
) -> Result<Option<Offset>, ReadError> {
    segments[at].rebuild_aborts(|| {
        producers::find_aborted(location, segments, at, &[]).map(|(found, unread)| (found, unread.is_none()))
    })
}
