//! Updates the producer state from stored batches.

use crate::error::{ReadError, StorageError};
use crate::index::aborted::AbortedTransaction;
use crate::producer_state::{EndedTransaction, ProducerBatch, ProducerStates, snapshot_file_name};
use crate::segment::{BatchScan, Location, ScanError, Segment};
use crate::state_file;
use std::sync::Arc;
use thalweg_types::batch::{BatchHeader, BatchRef, check_crc};
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{Offset, ProducerId, Timestamp};

/// Index entries per step of a backward scan. Each entry covers about `index.interval.bytes` of the log.
const SCAN_STEP_ENTRIES: usize = 64;
/// The most bytes of a log whose headers are read to find older batches of the producers.
const MAX_SCANNED_BYTES: u64 = 64 << 20;

/// The marker in a stored batch. `None` for a batch with records, and for a control batch without a marker.
pub(super) fn marker_in(header: &BatchHeader, bytes: &[u8]) -> Option<EndMarker> {
    if !header.attributes.is_control() || header.record_count == 0 {
        return None;
    }
    let marker = EndMarker::decode(&BatchRef { header: *header, bytes });
    marker
        .inspect_err(
            |err| tracing::warn!(offset = %header.base_offset, error = %err, "unknown control batch"),
        )
        .ok()
}

/// Updates the producer state with a stored batch. `marker` is the result of [`marker_in`]. Returns the
/// transaction that the batch ends.
pub(super) fn apply(
    producers: &mut ProducerStates,
    header: &BatchHeader,
    marker: Option<&EndMarker>,
    now: Timestamp,
) -> Option<EndedTransaction> {
    if header.record_count == 0 || header.base_offset > producers.map_end_offset().max(Offset::ZERO) {
        producers.note_gap();
    }
    match marker {
        Some(marker) => producers.apply_end_marker(marker, header.last_offset(), header.max_timestamp, now),
        None if header.attributes.is_control() => {
            producers.advance_map_end(header.next_offset());
            None
        }
        None => {
            producers.apply(&ProducerBatch::from(header), now);
            None
        }
    }
}

/// A segment of which not all batches could be read.
pub(super) struct Unread {
    /// Its base offset.
    pub segment: Offset,
    /// What was found in it. `None` if the segment is missing or foreign, which is known since the log was opened.
    pub error: Option<ReadError>,
}

/// Updates the producer state with all batches from its end offset to `end`. Passes each transaction that
/// ends there to `ended`. Skips damage, and returns the first one.
fn replay(
    producers: &mut ProducerStates,
    segments: &[Arc<Segment>],
    end: Offset,
    now: Timestamp,
    checks_all: bool,
    mut ended: impl FnMut(EndedTransaction),
) -> Result<Option<Unread>, ReadError> {
    let from = producers.map_end_offset();
    let first = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
    let mut unread = None;
    for segment in segments[first..].iter().filter(|segment| segment.base() < end) {
        let error = if segment.is_foreign() || segment.size() == 0 {
            None
        } else {
            let read = each_batch(segment, from, checks_all, |header, marker| {
                if header.next_offset() <= end
                    && let Some(transaction) = apply(producers, header, marker, now)
                {
                    ended(transaction);
                }
            });
            match read {
                Ok(()) => continue,
                Err(err @ ReadError::Corrupt { .. }) => Some(err),
                Err(err) => return Err(err),
            }
        };
        unread.get_or_insert(Unread { segment: segment.base(), error });
    }
    producers.advance_map_end(end);
    Ok(unread)
}

/// Passes the batches of a segment from `from` on to `each`, with their markers. Checks the checksums of the
/// markers, and with `checks_all` of all batches. Goes on after a damaged marker, and reports it at the end.
pub(super) fn each_batch(
    segment: &Segment,
    from: Offset,
    checks_all: bool,
    mut each: impl FnMut(&BatchHeader, Option<&EndMarker>),
) -> Result<(), ReadError> {
    let Some(start) = segment.locate(from)? else { return Ok(()) };
    let file = segment.open_file()?;
    let mut scan = match checks_all {
        true => BatchScan::checked(&*file, start.position, segment.size()),
        false => segment.scan_headers(&*file, start.position),
    };
    let mut result = Ok(());
    while let Some(batch) = scan.next().map_err(|err| segment.scan_error(err))? {
        if !batch.header.attributes.is_control() {
            each(&batch.header, None);
            continue;
        }
        let bytes = scan.batch(&batch).map_err(|err| segment.scan_error(err.into()))?;
        match check_crc(bytes) {
            Ok(_) => each(&batch.header, marker_in(&batch.header, bytes).as_ref()),
            Err(reason) => {
                result = Err(segment.scan_error(ScanError::Bad { position: batch.position, reason }))
            }
        }
    }
    result
}

/// The producer state of a log that was opened or truncated.
pub(super) struct Restored {
    pub producers: ProducerStates,
    /// The transactions whose markers are not below the high watermark. Those that were committed before the
    /// newest snapshot are missing.
    pub uncommitted: Vec<EndedTransaction>,
    /// The first segment that is missing from the state.
    pub unread: Option<Unread>,
}

/// Reads the producer state of a log that ends at `end`: the newest snapshot, and the batches after it.
pub(super) fn restore(
    location: &Location,
    segments: &[Arc<Segment>],
    end: Offset,
    high_watermark: Offset,
    now: Timestamp,
) -> Result<Restored, ReadError> {
    let (storage, dir) = (&*location.storage, &location.dir);
    let loaded =
        ProducerStates::load(storage, dir, before_first(segments), end, now, &|at| checksum_at(segments, at));
    let mut producers = loaded.map_err(StorageError::from)?;
    let mut uncommitted = Vec::new();
    let unread = replay(&mut producers, segments, end, now, false, |ended| {
        if ended.marker >= high_watermark {
            uncommitted.push(ended);
        }
    })?;
    producers.set_incomplete(unread.is_some());
    uncommitted.extend(uncommitted_aborts(segments, end, high_watermark));
    restore_older_batches(&mut producers, segments)?;
    Ok(Restored { producers, uncommitted, unread })
}

/// Writes the snapshots of the rolls above `after` again, or builds them from the log. A power cut may have
/// damaged them, and after a failed sync only a new write makes them stable. A full disk is no error.
pub(super) fn renew_snapshots(
    location: &Location,
    segments: &[Arc<Segment>],
    after: Offset,
) -> Result<(), ReadError> {
    let (storage, dir) = (&*location.storage, &location.dir);
    for at in (1..segments.len()).filter(|at| segments[*at].base() > after) {
        // This deletes a damaged snapshot.
        let (mut producers, None) = producers_before(location, segments, at)? else { continue };
        let path = dir.join(snapshot_file_name(segments[at].base()));
        let written = state_file::read(storage, &path).and_then(|found| match found {
            Some(bytes) => state_file::replace(storage, &path, &bytes),
            None => producers.take_snapshot(storage, dir).map(|taken| segments[at - 1].note_snapshot(taken)),
        });
        match written.map_err(StorageError::from) {
            Err(err) if !err.is_full() => return Err(err.into()),
            _ => {}
        }
    }
    Ok(())
}

/// The checksum of the snapshot that was written at `offset`, if it is known.
fn checksum_at(segments: &[Arc<Segment>], offset: Offset) -> Option<u32> {
    let before = segments.partition_point(|segment| segment.base() < offset).checked_sub(1)?;
    segments[before].snapshot().filter(|(at, _)| *at == offset).map(|(_, checksum)| checksum)
}

/// The aborted transactions whose markers are in `[high_watermark, end)`.
fn uncommitted_aborts(
    segments: &[Arc<Segment>],
    end: Offset,
    high_watermark: Offset,
) -> Vec<EndedTransaction> {
    let first = segments.partition_point(|segment| segment.base() <= high_watermark).saturating_sub(1);
    let mut found = Vec::new();
    for segment in &segments[first..] {
        let listed = segment.listed_between(high_watermark, Offset(i64::MAX), |aborted| {
            found.push(EndedTransaction {
                producer_id: aborted.producer_id,
                outcome: Outcome::Abort,
                first_offset: aborted.first_offset,
                marker: aborted.last_offset,
                next_undecided: aborted.next_undecided,
            });
        });
        if let Err(err) = listed {
            // The first reader builds the index again.
            tracing::warn!(segment = %segment.base(), error = %err, "the index of aborted transactions is lost");
        }
    }
    found.retain(|ended| ended.marker < end);
    found
}

/// A snapshot at the base offset of the first segment is still valid. It has the producers whose records were
/// deleted. All older snapshots are not needed.
fn before_first(segments: &[Arc<Segment>]) -> Offset {
    Offset(segments[0].base().get().saturating_sub(1))
}

/// The producer state before the first batch of the segment `segments[at]`, and the first segment that is missing
/// from it.
pub(super) fn producers_before(
    location: &Location,
    segments: &[Arc<Segment>],
    at: usize,
) -> Result<(ProducerStates, Option<Unread>), ReadError> {
    let (storage, dir, base) = (&*location.storage, &location.dir, segments[at].base());
    // The time only matters for the expiry of producers.
    let now = Timestamp::NONE;
    let loaded = ProducerStates::load_before(storage, dir, before_first(segments), base, now, &|at| {
        checksum_at(segments, at)
    });
    let mut producers = loaded.map_err(StorageError::from)?;
    let mut unread = None;
    if producers.map_end_offset() < base {
        unread = replay(&mut producers, &segments[..at], base, now, true, drop)?;
    }
    Ok((producers, unread))
}

/// Reads the index of aborted transactions of the segment `segments[at]` from the log. Also returns the first
/// segment that was needed and could not be read.
///
/// An earlier release left no marker where it gave up damaged records. So a transaction also ends if `listed`, the
/// present index, has its marker in an empty batch, or if its producer writes with a later epoch.
pub(super) fn find_aborted(
    location: &Location,
    segments: &[Arc<Segment>],
    at: usize,
    listed: &[AbortedTransaction],
) -> Result<(Vec<AbortedTransaction>, Option<Unread>), ReadError> {
    if at + 1 == segments.len() && segments[at].size() == 0 {
        return Ok((Vec::new(), None));
    }
    let (mut producers, before) = producers_before(location, segments, at)?;
    let (segment, now) = (&segments[at], Timestamp::NONE);
    if segment.is_foreign() || segment.size() == 0 {
        return Ok((Vec::new(), Some(Unread { segment: segment.base(), error: None })));
    }
    let (mut found, mut has_abort) = (Vec::new(), false);
    let end_open = |producers: &mut ProducerStates, id: ProducerId, outcome, at: Offset| {
        let first = producers.get(id)?.current_txn_first_offset?;
        producers.apply_end_marker(&producers.marker_for(id, first, outcome).ok()?, at, now, now)
    };
    let read = each_batch(segment, segment.base(), true, |header, marker| {
        has_abort |= marker.is_some_and(|marker| marker.outcome == Outcome::Abort);
        if header.record_count == 0 && !header.producer_id.is_some() {
            let from = listed.partition_point(|entry| entry.last_offset < header.base_offset);
            for entry in listed[from..].iter().take_while(|entry| entry.last_offset <= header.last_offset()) {
                let ended = end_open(&mut producers, entry.producer_id, Outcome::Abort, entry.last_offset);
                found.extend(ended.as_ref().and_then(index_entry));
            }
        } else if !header.attributes.is_control()
            && producers
                .get(header.producer_id)
                .is_some_and(|open| open.producer_epoch < header.producer_epoch)
        {
            end_open(&mut producers, header.producer_id, Outcome::Commit, header.base_offset);
        }
        found.extend(apply(&mut producers, header, marker, now).as_ref().and_then(index_entry));
    });
    let unread = match read {
        Ok(()) => None,
        Err(error @ ReadError::Corrupt { .. }) => {
            Some(Unread { segment: segment.base(), error: Some(error) })
        }
        Err(error) => return Err(error),
    };
    // Earlier damage matters only if a transaction is aborted here, which may have begun there.
    Ok((found, unread.or(before.filter(|_| has_abort))))
}

/// The index entry of a transaction. `None` if it was committed.
pub(super) fn index_entry(ended: &EndedTransaction) -> Option<AbortedTransaction> {
    (ended.outcome == Outcome::Abort).then_some(AbortedTransaction {
        producer_id: ended.producer_id,
        first_offset: ended.first_offset,
        last_offset: ended.marker,
        next_undecided: ended.next_undecided,
    })
}

/// Restores the older batches of the producers, which a snapshot does not contain. Scans backward from the
/// newest place where one can be, until every producer has its batches or [`MAX_SCANNED_BYTES`] are read.
/// Reads nothing if no producer lacks batches.
pub(super) fn restore_older_batches(
    producers: &mut ProducerStates,
    segments: &[Arc<Segment>],
) -> Result<(), ReadError> {
    match scan_backward(producers, segments) {
        Err(err @ ReadError::Corrupt { .. }) => {
            // Damage must not prevent the log from opening. A producer that repeats an older batch then gets
            // an answer without offsets.
            tracing::warn!(error = %err, "cannot look for the producers' older batches");
            Ok(())
        }
        done => done,
    }
}

fn scan_backward(producers: &mut ProducerStates, segments: &[Arc<Segment>]) -> Result<(), ReadError> {
    let mut lacking = producers.lacking_older_batches();
    let Some(newest) = lacking.values().max().copied() else { return Ok(()) };
    let mut budget = MAX_SCANNED_BYTES;
    for segment in segments.iter().rev().filter(|segment| segment.base() < newest && !segment.is_foreign()) {
        let file = segment.open_file()?;
        // Batches at or above the newest wanted offset are already known.
        let mut end = segment.locate(newest)?.map_or(segment.size(), |batch| batch.position);
        let mut back = SCAN_STEP_ENTRIES;
        while end > 0 {
            let start = segment.tail_position(back)?;
            back += SCAN_STEP_ENTRIES;
            if start >= end {
                continue;
            }
            let mut found = Vec::new();
            let mut scan = BatchScan::headers(&*file, start, end);
            while let Some(batch) = scan.next().map_err(|err| segment.scan_error(err))? {
                if lacking.contains_key(&batch.header.producer_id) && !batch.header.attributes.is_control() {
                    found.push(ProducerBatch::from(&batch.header));
                }
            }
            for batch in found.iter().rev() {
                if lacking.contains_key(&batch.producer_id) && !producers.restore_older_batch(batch) {
                    lacking.remove(&batch.producer_id);
                }
            }
            budget = budget.saturating_sub(end - start);
            if lacking.is_empty() || budget == 0 {
                return Ok(());
            }
            end = start;
        }
    }
    Ok(())
}
