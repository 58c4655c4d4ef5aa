//! Recovery after a crash: checks every batch from the recovery point on. The newest segment then ends
//! before its first damaged batch. `cut.rs` keeps stable records that follow it.

use super::roll::sync_rolls;
use super::{CutFile, RecoveryReport, cut};
use crate::config::LogConfig;
use crate::error::{OpenError, StorageError};
use crate::journal::JournaledRecords;
use crate::leader_epoch::EpochStart;
use crate::segment::{BatchScan, IntactBatches, Location, ScanError, Scanned, Segment};
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;
use thalweg_types::Offset;
use thalweg_types::batch::BatchIter;

/// Bytes that are read and written again at a time.
const REWRITE_CHUNK: usize = 256 << 10;
/// The index of a segment up to this size usually has less than a page of entries.
const SMALL_SEGMENT_BYTES: u64 = 1 << 20;

/// The result of a scan.
pub(super) struct Recovered {
    /// The remaining segments. The last one is cut after its last undamaged batch.
    pub segments: Vec<Arc<Segment>>,
    /// The offset after the last undamaged batch.
    pub end: Offset,
    /// The first offset that was scanned.
    pub scanned_from: Offset,
    /// The start offset of each leader epoch in the scanned part.
    pub epochs: Vec<EpochStart>,
    /// The scanned segments that are undamaged now, and whether they have control batches. Their indexes of
    /// aborted transactions must be built again.
    pub scanned: Vec<(Offset, bool)>,
    /// The damage in closed segments that stay.
    pub damaged: Vec<DamagedPart>,
}

impl Recovered {
    /// A log that needs no scan.
    pub fn unscanned(segments: Vec<Arc<Segment>>, end: Offset) -> Recovered {
        let (epochs, scanned, damaged) = Default::default();
        Recovered { segments, end, scanned_from: end, epochs, scanned, damaged }
    }
}

/// The part of a closed segment from its first damaged batch on.
pub(super) struct DamagedPart {
    /// The base offset of the segment.
    pub segment: Offset,
    pub offsets: Range<Offset>,
    pub reason: String,
    /// Whether the segment's end may not show the damage.
    pub must_be_noted: bool,
}

/// How much of one segment is undamaged.
struct Scan {
    /// Bytes of undamaged batches.
    size: u64,
    /// Position of the first batch that may never have been synced.
    unsynced: u64,
    end: Offset,
    /// Why the rest of the segment is not valid.
    damage: Option<String>,
    has_control_batches: bool,
}

/// What is known about a log besides its segments.
pub(super) struct RecoveryInput {
    /// Records below this offset are stable in their segments, and their epochs are in the epoch file.
    pub recovery_point: Offset,
    /// Records below this offset were stable. Never below the recovery point.
    pub stable: Offset,
    /// Whether the log may have been compacted by other software, which does not keep the end of a segment.
    pub may_skip: bool,
    /// Whether the journal has records of the log.
    pub journaled: bool,
}

/// Scans the segments, starting with the one that contains the recovery point. The log is cut at the first
/// damage in a segment that was not completely stable, because offsets must not have holes. A damaged segment
/// that was completely stable stays, and is later copied again from another replica. If stable records are
/// cut off, their bytes are [kept](cut).
///
/// Inside a segment offsets may be missing: compaction removed the batches, here or on the replica from which
/// they were copied. The topic's policy does not show this: it may have changed. Damage by the disk leaves
/// bytes that are not a batch. Or it leaves a wrong offset, which no checksum covers, but which the next
/// batch or the recovery point contradicts.
///
/// Between two segments offsets may be missing only in the stable part, because a segment begins where the
/// previous one ended, and compaction keeps that end. Missing stable records are copied again from another
/// replica.
pub(super) fn recover(
    location: &Location,
    config: &LogConfig,
    mut segments: Vec<Arc<Segment>>,
    known: &RecoveryInput,
    report: &mut RecoveryReport,
) -> Result<Recovered, OpenError> {
    let RecoveryInput { recovery_point, stable, may_skip, journaled } = *known;
    // Also scan a segment that ends exactly at the recovery point. Its last sync may have been before it was
    // closed, and its indexes are synced only after that.
    let first = segments.partition_point(|segment| segment.base() < recovery_point).saturating_sub(1);
    let scanned_from = segments[first].base();
    let mut end = scanned_from;
    let (mut epochs, mut scanned, mut damaged) = (Vec::new(), Vec::new(), Vec::new());
    let mut i = first;
    while i < segments.len() {
        let segment = Arc::clone(&segments[i]);
        let base = segment.base();
        // Missing stable records are copied again from another replica.
        let follows = base == end || (base > end && base <= stable);
        if i > first && !follows {
            let reason = format!("the segment {} does not continue the log", segment.base());
            if end < stable {
                keep_segments(location, &segments[i..], stable, report);
            }
            remove_from(location, &mut segments, i, &reason, report)?;
            break;
        }
        if segment.size() == 0 {
            // Most partitions are empty. An empty segment needs neither a sync nor an index.
            segment.recovered(0, segment.new_index());
            // An empty segment before others stands for a lost one, and may have the index of that one.
            if i + 1 == segments.len() {
                scanned.push((base, false));
            }
            end = segment.base();
            i += 1;
            continue;
        }
        let next = segments.get(i + 1).map(|next| next.base());
        let size = segment.size();
        let scan = scan(&segment, next, known, &mut epochs)?;
        report.scanned_segments += 1;
        end = scan.end;
        let is_last = i + 1 == segments.len();
        if let Some(reason) = &scan.damage
            && let Some(next) = next.filter(|next| *next <= stable)
        {
            // This segment was completely stable, and so was the start of the next one.
            report.reason.get_or_insert_with(|| reason.clone());
            let offsets = scan.end..next;
            let has_more =
                epochs_after_damage(&segment, scan.size..size, offsets.clone(), may_skip, &mut epochs)?;
            if has_more {
                segments[i] = reopen(location, config, &segment)?;
                segments[i].distrust_headers();
            }
            let must_be_noted = has_more || (may_skip && scan.end < next);
            damaged.push(DamagedPart { segment: base, offsets, reason: reason.clone(), must_be_noted });
            i += 1;
            continue;
        }
        if let Some(reason) = &scan.damage {
            if scan.end < stable {
                keep(location, &segment, scan.size, CutFile { offset: scan.end, stable }, report);
                keep_segments(location, &segments[i + 1..], stable, report);
            }
            cut(location, &segment, &scan, reason, report)?;
            remove_from(location, &mut segments, i + 1, reason, report)?;
        }
        scanned.push((base, scan.has_control_batches));
        write_again(&segment, &scan, journaled)?;
        // The small index of the active segment stays in memory, as it does after appends. Its files do not
        // count until they are written again.
        if !is_last || scan.damage.is_some() || scan.size > SMALL_SEGMENT_BYTES {
            store_index(location, &segment, is_last || scan.damage.is_some());
        }
        i += 1;
    }
    // After a kill, the files of a roll may be only in the page cache.
    sync_rolls(location, segments.iter().skip(first + 1).map(|segment| segment.base()))?;
    Ok(Recovered { segments, end, scanned_from, epochs, scanned, damaged })
}

/// Adds the leader epochs of the intact batches in a damaged part. Returns whether there is such a batch.
fn epochs_after_damage(
    segment: &Segment,
    bytes: Range<u64>,
    offsets: Range<Offset>,
    may_skip: bool,
    epochs: &mut Vec<EpochStart>,
) -> Result<bool, OpenError> {
    let (file, end) = (segment.open_file()?, offsets.end);
    let mut batches = IntactBatches::new(&*file, bytes, offsets, may_skip);
    let mut has_any = false;
    while let Some(intact) = batches.next().map_err(|err| StorageError::io("scan", &segment.path(), err))? {
        let header = intact.batch.header;
        if header.next_offset() > end {
            // The file has the name of another segment.
            break;
        }
        has_any = true;
        if epochs.last().is_none_or(|last| last.epoch < header.leader_epoch) {
            epochs.push(EpochStart { epoch: header.leader_epoch, start: header.base_offset });
        }
    }
    Ok(has_any)
}

/// Opens a segment again, with all bytes of its file.
fn reopen(location: &Location, config: &LogConfig, segment: &Segment) -> Result<Arc<Segment>, OpenError> {
    segment.close_file();
    let opened = Segment::open(location.clone(), segment.base(), config);
    let opened = opened.map_err(|err| StorageError::io("open a segment in", &location.dir, err))?;
    opened.inherit_aborts(segment);
    Ok(Arc::new(opened))
}

/// Keeps the bytes of a segment from `position` on. A full disk must not prevent the log from opening.
fn keep(location: &Location, segment: &Segment, position: u64, file: CutFile, report: &mut RecoveryReport) {
    let partition = &location.partition;
    match cut::keep(location, segment, position, &file) {
        Ok(()) => {
            tracing::warn!(%partition, file = file.name(), "the records after the damage are kept in a file");
            report.cut_files.push(file);
        }
        Err(err) => tracing::error!(%partition, error = %err, "cannot keep the records after the damage"),
    }
}

fn keep_segments(
    location: &Location,
    segments: &[Arc<Segment>],
    stable: Offset,
    report: &mut RecoveryReport,
) {
    for segment in segments.iter().filter(|segment| segment.size() > 0) {
        keep(location, segment, 0, CutFile { offset: segment.base(), stable }, report);
    }
}

/// Appends the records from the journal that are beyond the log's end, because the segment file lost them.
/// Returns the segments, of which the last one must be scanned again. `None` if nothing was missing.
pub(super) fn restore(
    location: &Location,
    config: &LogConfig,
    found: &Recovered,
    journaled: &[JournaledRecords],
) -> Result<Option<Vec<Arc<Segment>>>, OpenError> {
    let Some((last, before)) = found.segments.split_last() else { return Ok(None) };
    let (mut end, mut position) = (found.end, last.size());
    for piece in journaled {
        if piece.from > end {
            // The segment lacks records that were stable without the journal. The caller reports the loss.
            break;
        }
        for batch in BatchIter::new(&piece.batches) {
            let batch = batch.map_err(|reason| last.scan_error(ScanError::Bad { position, reason }))?;
            if batch.header.next_offset() <= end {
                continue;
            }
            let file = last.open_file()?;
            let written = file.write_all_at(&mut [IoSlice::new(batch.bytes)], position);
            written.map_err(|err| StorageError::io("write back", &last.path(), err))?;
            (end, position) = (batch.header.next_offset(), position + batch.bytes.len() as u64);
        }
    }
    if end == found.end {
        return Ok(None);
    }
    tracing::info!(
        partition = %location.partition, from = %found.end, to = %end, "records were put back from the commit journal"
    );
    Ok(Some(before.iter().cloned().chain([reopen(location, config, last)?]).collect()))
}

/// Checks the batches of a segment. If a batch reaches into the next segment, the file has the name of
/// another segment.
fn scan(
    segment: &Segment,
    next_segment: Option<Offset>,
    known: &RecoveryInput,
    epochs: &mut Vec<EpochStart>,
) -> Result<Scan, OpenError> {
    let RecoveryInput { recovery_point, stable, may_skip, .. } = *known;
    let file = segment.open_file()?;
    let mut index = segment.new_index();
    let mut scan =
        Scan { size: 0, unsynced: 0, end: segment.base(), damage: None, has_control_batches: false };
    let mut accept = |scan: &mut Scan, batch: &Scanned| {
        let (epoch, start) = (batch.header.leader_epoch, batch.header.base_offset);
        if epochs.last().is_none_or(|last| last.epoch != epoch) {
            epochs.push(EpochStart { epoch, start });
        }
        segment.note_in(&mut index, batch);
        scan.has_control_batches |= batch.header.attributes.is_control();
        (scan.size, scan.end) = (batch.end(), batch.header.next_offset());
        if scan.end <= recovery_point {
            scan.unsynced = scan.size;
        }
    };
    // A batch after a gap. No checksum covers its offset, so it is accepted only if the next batch does not
    // contradict it.
    let mut after_gap: Option<Scanned> = None;
    let mut batches = BatchScan::checked(&*file, 0, segment.size());
    loop {
        let next = batches.next();
        if let Some(doubted) = after_gap.take() {
            let is_in_place = match &next {
                Ok(Some(batch)) => batch.header.base_offset >= doubted.header.next_offset(),
                // Nothing confirms the last batch of the log. With a wrong offset, this replica would look
                // like the most complete one. If the gap is real, the batch is copied again.
                _ => may_skip || next_segment.is_some() || doubted.header.next_offset() <= stable,
            };
            if !is_in_place {
                scan.damage = Some(out_of_place(&doubted, scan.end));
                break;
            }
            accept(&mut scan, &doubted);
        }
        match next {
            Ok(None) => break,
            Ok(Some(batch)) if next_segment.is_some_and(|next| batch.header.next_offset() > next) => {
                scan.damage = Some(out_of_place(&batch, scan.end));
                break;
            }
            Ok(Some(batch)) if batch.header.base_offset == scan.end => accept(&mut scan, &batch),
            Ok(Some(batch)) if may_follow_a_gap(&batch, scan.end, recovery_point, may_skip) => {
                after_gap = Some(batch);
            }
            Ok(Some(batch)) => {
                scan.damage = Some(out_of_place(&batch, scan.end));
                break;
            }
            Err(ScanError::Bad { reason, .. }) => {
                scan.damage = Some(reason.to_string());
                break;
            }
            Err(ScanError::Io(err)) => {
                return Err(StorageError::io("scan", &segment.path(), err).into());
            }
        }
    }
    let file_size = segment.size();
    segment.recovered(scan.size, index);
    if scan.damage.is_some() {
        tracing::debug!(file_size, good = scan.size, "scan ended early");
    }
    Ok(scan)
}

/// Whether a batch may follow missing offsets. A log that is not compacted now has no gap across its recovery
/// point. A gap may end exactly there, if the first record of a new leader epoch follows the gap and the
/// epoch was not in the epoch file yet.
fn may_follow_a_gap(batch: &Scanned, expected: Offset, recovery_point: Offset, may_skip: bool) -> bool {
    let base = batch.header.base_offset;
    base > expected && (may_skip || expected >= recovery_point || base <= recovery_point)
}

fn out_of_place(batch: &Scanned, expected: Offset) -> String {
    format!("a batch at offset {} where {expected} is due", batch.header.base_offset)
}

/// Makes the undamaged batches stable. After a process was killed, some batches may exist only in the page
/// cache. A sync is not always enough to save them: if an earlier sync failed, the kernel dropped the pages
/// or marked them as clean, and the next sync succeeds without writing them. Writing the bytes again marks
/// the pages as dirty.
fn write_again(segment: &Segment, scan: &Scan, was_journaled: bool) -> Result<(), OpenError> {
    let io = |err| StorageError::io("write again", &segment.path(), err);
    let file = segment.open_file()?;
    let (mut chunk, mut at) = (Vec::new(), scan.unsynced);
    while at < scan.size {
        let left = usize::try_from(scan.size - at).unwrap_or(usize::MAX);
        chunk.resize(left.min(REWRITE_CHUNK), 0);
        let part = &mut chunk[..];
        file.read_exact_at(part, at).map_err(io)?;
        match file.write_all_at(&mut [IoSlice::new(part)], at) {
            // On some file systems even overwriting needs new space. A full disk must not prevent the log
            // from opening. But if only the journal has the records, the error counts, because the journal is
            // emptied next.
            Err(err) if crate::error::is_full(&err) && !was_journaled => break,
            written => written.map_err(io)?,
        }
        at += part.len() as u64;
    }
    Ok(segment.sync()?)
}

/// Cuts a segment after its last undamaged batch.
fn cut(
    location: &Location,
    segment: &Segment,
    scan: &Scan,
    reason: &str,
    report: &mut RecoveryReport,
) -> Result<(), OpenError> {
    let io = |err| StorageError::io("cut", &segment.path(), err);
    let file = segment.open_file()?;
    let lost = file.len().map_err(io)?.saturating_sub(scan.size);
    file.set_len(scan.size).map_err(io)?;
    report.cut_bytes += lost;
    report.reason.get_or_insert_with(|| reason.to_owned());
    tracing::warn!(
        partition = %location.partition, segment = %segment.base(), bytes = lost, end = %scan.end, reason,
        "cut the log behind its last whole batch"
    );
    Ok(())
}

/// Removes the segments from index `at` on, the last one first.
fn remove_from(
    location: &Location,
    segments: &mut Vec<Arc<Segment>>,
    at: usize,
    reason: &str,
    report: &mut RecoveryReport,
) -> Result<(), OpenError> {
    for removed in segments.split_off(at).iter().rev() {
        tracing::error!(
            partition = %location.partition, segment = %removed.base(), bytes = removed.size(), reason,
            "removing a whole segment behind a damaged one"
        );
        report.cut_bytes += removed.size();
        report.removed_segments += 1;
        report.reason.get_or_insert_with(|| reason.to_owned());
        removed.remove()?;
    }
    Ok(())
}

/// Stores a rebuilt index. A full disk must not prevent the log from opening, and the index is in memory
/// anyway. An incomplete index file must not be found at the next start, so after an error the files are
/// deleted.
fn store_index(location: &Location, segment: &Segment, active: bool) {
    let stored = if active {
        segment.store_index()
    } else {
        segment.seal().and_then(|()| segment.sync_index(&*location.storage)).map(drop)
    };
    if let Err(err) = stored {
        tracing::warn!(partition = %location.partition, error = %err, "cannot store a rebuilt index");
        segment.discard_stored_index();
    }
}
