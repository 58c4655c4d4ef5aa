//! Updates the producer state from stored batches.

use crate::error::{ReadError, StorageError};
use crate::index::aborted::AbortedTransaction;
use crate::producer_state::{EndedTransaction, ProducerBatch, ProducerStates};
use crate::segment::{BatchScan, Location, ScanError, Segment};
use std::sync::Arc;
use thalweg_core::batch::{BatchHeader, BatchRef};
use thalweg_core::transaction::{EndMarker, Outcome};
use thalweg_core::{Offset, Timestamp};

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

/// Updates the producer state with all batches from its end offset to `end`. Passes each transaction that
/// ends there to `ended`, with the segment of its marker.
pub(super) fn replay(
    producers: &mut ProducerStates,
    segments: &[Arc<Segment>],
    end: Offset,
    now: Timestamp,
    mut ended: impl FnMut(&Segment, EndedTransaction),
) -> Result<(), ReadError> {
    let from = producers.map_end_offset();
    let first = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
    for segment in segments[first..].iter().filter(|segment| !segment.is_foreign()) {
        let start = match segment.locate(from) {
            Ok(Some(start)) => start,
            Ok(None) => continue,
            Err(err @ ReadError::Corrupt { .. }) => {
                // The producers in this segment are only forgotten. They continue with a new epoch.
                tracing::warn!(error = %err, "a damaged segment says nothing of its producers");
                continue;
            }
            Err(err) => return Err(err),
        };
        let file = segment.open_file()?;
        let mut scan = segment.scan_headers(&*file, start.position);
        loop {
            let next = scan.next().and_then(|batch| {
                let Some(batch) = batch else { return Ok(None) };
                let is_control = batch.header.attributes.is_control();
                let marker = if is_control { marker_in(&batch.header, scan.batch(&batch)?) } else { None };
                Ok(Some((batch.header, marker)))
            });
            let (header, marker) = match next {
                Ok(Some(next)) => next,
                Ok(None) => break,
                Err(err @ ScanError::Io(_)) => return Err(segment.scan_error(err)),
                Err(err @ ScanError::Bad { .. }) => {
                    let err = segment.scan_error(err);
                    tracing::warn!(error = %err, "a damaged segment does not tell of all its producers");
                    break;
                }
            };
            if header.next_offset() <= end
                && let Some(transaction) = apply(producers, &header, marker.as_ref(), now)
            {
                ended(segment, transaction);
            }
        }
    }
    producers.advance_map_end(end);
    Ok(())
}

/// The producer state of a log that was opened or truncated.
pub(super) struct Restored {
    pub producers: ProducerStates,
    /// The transactions whose markers are not below the high watermark. Those that were committed before the
    /// newest snapshot are missing.
    pub uncommitted: Vec<EndedTransaction>,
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
    let loaded = ProducerStates::load(storage, dir, before_first(segments), end, now);
    let mut producers = loaded.map_err(StorageError::from)?;
    let mut uncommitted = Vec::new();
    replay(&mut producers, segments, end, now, |_, ended| {
        if ended.marker >= high_watermark {
            uncommitted.push(ended);
        }
    })?;
    uncommitted.extend(uncommitted_aborts(segments, end, high_watermark));
    restore_older_batches(&mut producers, segments)?;
    Ok(Restored { producers, uncommitted })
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
        let listed = segment.aborted_between(high_watermark, Offset(i64::MAX), |aborted| {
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

/// The producer state before the first batch of the segment `segments[at]`.
pub(super) fn producers_before(
    location: &Location,
    segments: &[Arc<Segment>],
    at: usize,
    now: Timestamp,
) -> Result<ProducerStates, ReadError> {
    let (storage, dir, base) = (&*location.storage, &location.dir, segments[at].base());
    let loaded = ProducerStates::load_before(storage, dir, before_first(segments), base, now);
    let mut producers = loaded.map_err(StorageError::from)?;
    if producers.map_end_offset() < base {
        replay(&mut producers, &segments[..at], base, now, |_, _| {})?;
    }
    Ok(producers)
}

/// Reads the index of aborted transactions of the segment `segments[at]` from the log.
pub(super) fn find_aborted(
    location: &Location,
    segments: &[Arc<Segment>],
    at: usize,
    now: Timestamp,
) -> Result<Vec<AbortedTransaction>, ReadError> {
    let mut producers = producers_before(location, segments, at, now)?;
    let mut found = Vec::new();
    replay(&mut producers, &segments[at..=at], Offset(i64::MAX), now, |_, ended| {
        found.extend(index_entry(&ended))
    })?;
    Ok(found)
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
