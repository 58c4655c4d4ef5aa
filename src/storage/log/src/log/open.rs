//! Opens a log after a clean shutdown, or recovers it after a crash.

use super::deleted_ids::{DeletedIds, FoundIdFiles, MARKER_FILE};
use super::producers::{self, Restored, Unread};
use super::recover::{self, Recovered, RecoveryInput};
use super::segment_list::SegmentList;
use super::summaries::{self, StoredSummaries};
use super::undecided::Undecided;
use super::{Appender, CutFile, Log, aborts, cut, foreign};
use crate::config::LogConfig;
use crate::data_dir;
use crate::error::{OpenError, ReadError, StorageError};
use crate::id_files;
use crate::index::{aborted, offset, path_of, time};
use crate::journal::JournaledRecords;
use crate::leader_epoch::{self, EpochStart, LeaderEpochFile, LeaderEpochs};
use crate::pool::Memory;
use crate::producer_state::{EndedTransaction, ProducerStates};
use crate::segment::{BatchScan, LOG_EXTENSION, Location, Segment, finish_swaps};
use crate::tail::Tail;
use crate::unsynced::UnsyncedPart;
use crate::volume::Volume;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64};
use std::sync::{Arc, OnceLock};
use thalweg_types::batch::BatchIter;
use thalweg_types::planted::safeguards_disabled;
use thalweg_types::{Offset, Timestamp, TopicId};

/// Digits of the base offset in a segment's file name.
const NAME_DIGITS: usize = 20;

/// What was found and repaired when a log was opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Whether the log was scanned.
    pub recovered: bool,
    /// Number of segments whose batches were checked.
    pub scanned_segments: usize,
    /// Number of segments that were removed as a whole.
    pub removed_segments: usize,
    /// Bytes that were removed, including whole segments.
    pub cut_bytes: u64,
    /// The first damage that was found.
    pub reason: Option<String>,
    /// Records that were stable and are missing: `[from, to)`. The disk lost or changed them. `None` after an
    /// ordinary crash.
    pub lost_stable: Option<(Offset, Offset)>,
    /// The records below this offset were committed and stable.
    pub committed: Offset,
    /// The files that keep the stable records that were cut off, in the order of their offsets.
    pub cut_files: Vec<CutFile>,
}

/// Everything that is needed to open a log.
pub(crate) struct OpenLog {
    pub location: Location,
    pub topic_id: Option<TopicId>,
    pub volume: Arc<Volume>,
    pub memory: Arc<Memory>,
    pub config: LogConfig,
    /// From the checkpoint. Zero for a new log.
    pub log_start: Offset,
    /// From the checkpoint. `None` if the checkpoint does not contain the log.
    pub recovery_point: Option<Offset>,
    /// From the checkpoint.
    pub high_watermark: Offset,
    /// Records below this offset are compacted. From the checkpoint. `None` if the checkpoint does not
    /// contain the log.
    pub cleaned: Option<Offset>,
    /// The log's records in the journal, if the directory was not closed cleanly.
    pub journaled: Vec<JournaledRecords>,
    /// Whether the directory was closed cleanly.
    pub clean: bool,
    /// Whether the log may lack records at its end that it had acknowledged, because the directory lost data
    /// or is an older copy.
    pub incomplete: bool,
    /// A lower bound of the log's previous end, if the log was lost.
    pub known_end: Offset,
    pub now: Timestamp,
}

impl Log {
    pub(crate) fn open(open: OpenLog) -> Result<Arc<Log>, OpenError> {
        let OpenLog { location, config, now, .. } = &open;
        let mut report = RecoveryReport::default();
        let mut ids = FoundIdFiles::default();
        let (mut segments, lost_aborts) = find_segments(&open, &mut report.cut_files, &mut ids)?;
        // After a crash, the file that the foreign one replaced may have had records above the recovery
        // point.
        let lacks_end = foreign::mark(&open, &mut segments) && !open.clean;
        let stored = StoredSummaries::apply(&open, &segments);
        let trusted = if open.clean { trusted_end(&segments, open.recovery_point) } else { None };
        let recovery_point = open.recovery_point.unwrap_or(Offset::ZERO);
        let known_start = known_start(location, open.clean, open.log_start, segments[0].base())?;
        // Committed records were stable, so a missing one counts as lost. This does not hold with write
        // caching, or if the journal may still restore records.
        let high_watermark_counts = !config.write_caching && open.journaled.is_empty();
        let stable =
            if high_watermark_counts { recovery_point.max(open.high_watermark) } else { recovery_point };
        report.committed = stable.min(open.high_watermark);
        let found = match trusted {
            Some(end) => Recovered::unscanned(segments, end),
            None => {
                report.recovered = true;
                let may_skip = config.cleanup_compact || open.cleaned.is_some();
                let journaled = !open.journaled.is_empty();
                let known = RecoveryInput { recovery_point, stable, may_skip, journaled };
                let unscanned = foreign::take_unscannable(&mut segments);
                let found = recover::recover(location, config, segments, &known, &mut report)?;
                let mut found = match recover::restore(location, config, &found, &open.journaled)? {
                    // Scan again to get the indexes, the epochs and the end of the restored log.
                    Some(segments) => recover::recover(location, config, segments, &known, &mut report)?,
                    None => found,
                };
                found.segments.splice(..0, unscanned);
                found
            }
        };
        cut::keep_journaled(location, &open.journaled, found.end, &mut report.cut_files);
        report.cut_files.sort();
        report.cut_files.dedup();
        let before_cuts = report.cut_files.iter().map(|file| file.stable);
        let known_stable = before_cuts.fold(stable.max(end_of(&open.journaled)), Offset::max);
        if found.end < known_stable {
            report.lost_stable = Some((found.end, known_stable));
            tracing::error!(
                partition = %location.partition, from = %found.end, to = %known_stable, reason = report.reason,
                "records that were stable are lost: the disk is damaged"
            );
        }
        let mut epochs = open_epochs(location, &found, recovery_point, &stored)?;
        let Recovered { mut segments, mut end, scanned, scanned_from, damaged: unscanned, .. } = found;
        if end < open.log_start {
            // The remaining records were deleted before the crash.
            segments = start_at(location, config, &segments, open.log_start)?;
            end = open.log_start;
            epochs.clear()?;
        }
        let (segments, mut damaged) = check_segments(segments, &open, known_start, &lost_aborts, &stored)?;
        let is_left = |base: Offset| segments.iter().any(|segment| segment.base() == base);
        let noted = unscanned.into_iter().filter(|part| part.must_be_noted && is_left(part.segment));
        damaged.extend(noted.map(|part| (part.segment, part.reason)));
        remove_unused(location, &segments, &lost_aborts)?;
        let log_start = open.log_start.max(segments[0].base());
        epochs.truncate_from_start(log_start)?;
        let high_watermark = open.high_watermark.clamp(log_start, end);
        if report.recovered {
            producers::renew_snapshots(location, &segments, scanned_from)?;
        }
        let unwritten_abort = build_aborts(location, &segments, &scanned)?;
        let Restored { producers, uncommitted, unread } =
            open_producers(location, &segments, end, high_watermark, *now)?;
        if let Some(Unread { segment, error: Some(error) }) = unread {
            damaged.insert(0, (segment, error.to_string()));
        }
        let ends = segments.iter().skip(1).map(|next| next.base()).chain([end]);
        segments
            .iter()
            .zip(ends)
            .for_each(|(segment, end)| summaries::note_closed(segment, end, epochs.epochs()));
        for segment in &segments[..segments.len() - 1] {
            // Call this twice, because the first call only clears the mark for recent use.
            segment.release_if_unused();
            segment.release_if_unused();
        }
        let active = Arc::clone(&segments[segments.len() - 1]);
        active.load_index()?;
        if open.topic_id.is_some() && active.first_batch().is_none() {
            // The background scan reads the first batches of the other segments.
            active.check_first_batch(None);
        }
        // Most partitions get few writes.
        active.close_file();
        let appender = Appender {
            active,
            epochs,
            fence: None,
            led_from: Offset::ZERO,
            message_ids: None,
            id_bound: super::dedup::IdBound::unknown(*now),
            copying: super::missed_deletes::Copying::load(&open),
            producers,
            unsynced: Vec::new(),
            since_flush: 0,
            bytes_since_flush: UnsyncedPart::new(&open.memory.unsynced),
            next_segment: Default::default(),
            dirty_since: None,
            is_listed_as_cached: false,
            busy: false,
            active_since: *now,
            first_written: None,
            now: *now,
        };
        let log =
            assemble(open, segments, appender, &uncommitted, [log_start, end, high_watermark], report, ids);
        if let Some(unwritten) = unwritten_abort {
            log.undecided.abort_unwritten(unwritten);
        }
        if let Some((_, known_end)) = log.report.lost_stable {
            log.mark_end_missing(known_end);
        }
        if lacks_end || !log.report.cut_files.is_empty() {
            log.mark_end_missing(known_stable);
        }
        for (base, reason) in damaged {
            log.report_damage(base, &reason);
        }
        Ok(log)
    }
}

impl Log {
    /// Creates a log in a new, empty folder that belongs to a batch. The log may be used once the batch is
    /// synced. The segment's file is opened at its first use, so that thousands of new partitions need no
    /// file handles.
    pub(crate) fn create_in_batch(open: OpenLog) -> Result<Arc<Log>, OpenError> {
        let OpenLog { location, config, now, .. } = &open;
        let create = |err| StorageError::io("create a segment in", &location.dir, err);
        let active = Arc::new(Segment::create(location.clone(), Offset::ZERO, config).map_err(create)?);
        active.close_file();
        let appender = Appender {
            active: Arc::clone(&active),
            epochs: LeaderEpochFile::empty(Arc::clone(&location.storage), &location.dir),
            fence: None,
            led_from: Offset::ZERO,
            message_ids: None,
            id_bound: super::dedup::IdBound::unknown(*now),
            copying: Default::default(),
            producers: ProducerStates::new(Offset::ZERO),
            unsynced: Vec::new(),
            since_flush: 0,
            bytes_since_flush: UnsyncedPart::new(&open.memory.unsynced),
            next_segment: Default::default(),
            dirty_since: None,
            is_listed_as_cached: false,
            busy: false,
            active_since: *now,
            first_written: None,
            now: *now,
        };
        Ok(assemble(
            open,
            vec![active],
            appender,
            &[],
            [Offset::ZERO; 3],
            RecoveryReport::default(),
            FoundIdFiles::default(),
        ))
    }
}

fn assemble(
    open: OpenLog,
    segments: Vec<Arc<Segment>>,
    appender: Appender,
    uncommitted: &[EndedTransaction],
    [log_start, end, high_watermark]: [Offset; 3],
    report: RecoveryReport,
    ids: FoundIdFiles,
) -> Arc<Log> {
    let OpenLog { location, topic_id, volume, memory, config, cleaned, incomplete, known_end, .. } = open;
    let recovered_end = if report.recovered { end.get() } else { i64::MIN };
    // If the log ends below this offset, it was truncated since. Its present records were never cleaned.
    let cleaned = cleaned.filter(|cleaned| *cleaned <= end).map_or(super::clean::NEVER_CLEANED, Offset::get);
    let was_compacted = config.cleanup_compact;
    let epochs_unwritten = appender.epochs.unwritten_from().map_or(i64::MAX, Offset::get);
    let undecided = Undecided::new(appender.producers.first_undecided_offset(), uncommitted);
    undecided.note_restored(&appender.producers, end);
    let log = Arc::new_cyclic(|me| Log {
        me: me.clone(),
        deleted_ids: DeletedIds::new(location.clone(), ids, end),
        location,
        topic_id: topic_id.map_or_else(OnceLock::new, OnceLock::from),
        volume: Arc::clone(&volume),
        tail: Tail::new(Arc::clone(&memory.tails)),
        memory,
        config: RwLock::new(Arc::new(config)),
        segments: RwLock::new(Arc::new(SegmentList::new(segments))),
        undecided,
        appender: Mutex::new(appender),
        condition_cache: Default::default(),
        maintenance: Mutex::default(),
        detached: Mutex::default(),
        flushing: Mutex::default(),
        log_start: AtomicI64::new(log_start.get()),
        checkpointed_start: AtomicI64::new(0),
        log_end: AtomicI64::new(end.get()),
        flushed: AtomicI64::new(end.get()),
        segments_flushed: AtomicI64::new(end.get()),
        journaled: AtomicBool::new(false),
        high_watermark: AtomicI64::new(high_watermark.get()),
        epochs_unwritten: AtomicI64::new(epochs_unwritten),
        generation: AtomicU64::new(0),
        cleaned: AtomicI64::new(cleaned),
        cleaning: AtomicBool::new(false),
        protects_message_ids: AtomicBool::new(false),
        uncleanable: AtomicBool::new(false),
        cleaning_postponed_until: AtomicI64::new(i64::MIN),
        was_compacted: AtomicBool::new(was_compacted),
        is_transactional: AtomicBool::new(false),
        damaged: Mutex::default(),
        incomplete: AtomicBool::new(incomplete),
        known_end: AtomicI64::new(known_end.get()),
        recovered_end,
        unconfirmed: AtomicBool::new(report.recovered && !safeguards_disabled()),
        hints: Mutex::default(),
        queued: AtomicBool::new(false),
        lifecycle: AtomicU8::new(super::Lifecycle::Open as u8),
        listener: RwLock::new(None),
        report,
        cut: Default::default(),
        tier: Default::default(),
        swapped_end: Default::default(),
        cleaning_limits: Default::default(),
        cleaning_holds: Default::default(),
    });
    volume.registry.all.insert(log.topic_partition(), &log.me);
    if was_compacted {
        volume.registry.compacted.insert(log.topic_partition(), &log.me);
    }
    log.list_if_transactional(&log.appender.lock());
    if log.is_unconfirmed() {
        volume.ask_for_repair();
    }
    log
}

/// The end offset of the last record in the journal.
pub(super) fn end_of(journaled: &[JournaledRecords]) -> Offset {
    let last =
        |piece: &JournaledRecords| Some(BatchIter::new(&piece.batches).last()?.ok()?.header.next_offset());
    journaled.last().and_then(last).unwrap_or(Offset::ZERO)
}

/// Opens the segments of the folder, oldest first, and removes what a crash left over. Returns at least one
/// segment. Also returns the base offsets of segments that are missing, but whose indexes of aborted
/// transactions exist. Adds the files that an earlier recovery has left to `cut_files`, and those for
/// message ids to `ids`.
fn find_segments(
    open: &OpenLog,
    cut_files: &mut Vec<CutFile>,
    ids: &mut FoundIdFiles,
) -> Result<(Vec<Arc<Segment>>, BTreeSet<Offset>), OpenError> {
    let (location, config, log_start) = (&open.location, &open.config, open.log_start);
    let (storage, dir) = (&*location.storage, &location.dir);
    let io = |action, err| StorageError::io(action, dir, err);
    data_dir::remove_leftovers(storage, dir)?;
    finish_swaps(location)?;
    let mut bases = BTreeSet::new();
    let (mut indexes, mut aborts) = (Vec::new(), BTreeSet::new());
    for entry in storage.list(dir).map_err(|err| io("list", err))? {
        match parse_name(&entry.name) {
            Some((base, LOG_EXTENSION)) => drop(bases.insert(base)),
            Some((base, offset::EXTENSION | time::EXTENSION)) => indexes.push((base, entry.name)),
            Some((base, aborted::EXTENSION)) => drop(aborts.insert(base)),
            Some((start, id_files::EXTENSION)) => drop(ids.starts.insert(start)),
            None if entry.name == MARKER_FILE => ids.has_marker = true,
            _ => cut_files.extend(CutFile::named(&entry.name)),
        }
    }
    for (_, name) in indexes.iter().filter(|(base, _)| !bases.contains(base)) {
        storage.remove_file(&dir.join(name)).map_err(|err| io("clean", err))?;
    }
    let mut segments = Vec::new();
    for base in bases {
        let segment =
            Segment::open(location.clone(), base, config).map_err(|err| io("open a segment in", err))?;
        if aborts.remove(&base) {
            segment.found_abort_index();
        }
        segments.push(Arc::new(segment));
    }
    // A crash or a full disk during a roll may leave an empty last segment. It is not needed, and may be
    // inside the range of another segment. But after an empty segment for lost records, it shows where they
    // end. And after a file with the batches of a later segment, it shows that they are out of place.
    while let [.., before, last] = &segments[..]
        && last.size() == 0
        && !(before.size() == 0 && Some(last.base()) <= open.recovery_point)
        && first_offset(before).is_none_or(|first| first < last.base())
    {
        last.remove()?;
        segments.pop();
    }
    // The deletion of these segments was not finished.
    while let [first, second, ..] = &segments[..]
        && second.base() <= log_start
    {
        first.remove()?;
        segments.remove(0);
    }
    if segments.is_empty() {
        segments = start_at(location, config, &[], log_start)?;
    }
    Ok((segments, aborts))
}

/// The offset of the first batch in a segment's file, if it can be read.
fn first_offset(segment: &Segment) -> Option<Offset> {
    let file = segment.open_file().ok()?;
    Some(BatchScan::headers(&*file, 0, segment.size()).next().ok()??.header.base_offset)
}

/// The base offset and the extension in the name of a segment's file.
fn parse_name(name: &str) -> Option<(Offset, &str)> {
    let (digits, extension) = name.split_once('.')?;
    let plain = digits.len() == NAME_DIGITS && digits.bytes().all(|b| b.is_ascii_digit());
    Some((Offset(plain.then(|| digits.parse().ok())??), extension))
}

/// Replaces all segments by one empty segment.
fn start_at(
    location: &Location,
    config: &LogConfig,
    old: &[Arc<Segment>],
    base: Offset,
) -> Result<Vec<Arc<Segment>>, OpenError> {
    for segment in old.iter().rev() {
        segment.remove()?;
    }
    let dir = &location.dir;
    let new = Segment::create(location.clone(), base, config)
        .map_err(|err| StorageError::io("create a segment in", dir, err))?;
    location.storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))?;
    Ok(vec![Arc::new(new)])
}

/// The known start of the log. If it is below `first`, the base offset of the oldest segment on disk, then
/// the log's oldest segment is missing. After a clean shutdown the checkpoint is exact.
fn known_start(
    location: &Location,
    clean: bool,
    log_start: Offset,
    first: Offset,
) -> Result<Offset, OpenError> {
    if clean || log_start >= first {
        return Ok(log_start);
    }
    let stored = leader_epoch::stored_start(&*location.storage, &location.dir)?;
    Ok(stored.map_or(first, |stored| stored.max(log_start)))
}

/// Damaged closed segments: base offset and reason.
type Damaged = Vec<(Offset, String)>;

/// Finds closed segments that are missing, cut, or do not match their names. Each segment ends where the next
/// one begins, even after compaction. An empty segment takes the place of a missing one until the records are
/// copied from another replica.
fn check_segments(
    segments: Vec<Arc<Segment>>,
    open: &OpenLog,
    known_start: Offset,
    lost_aborts: &BTreeSet<Offset>,
    stored: &StoredSummaries,
) -> Result<(Vec<Arc<Segment>>, Damaged), OpenError> {
    let OpenLog { location, config, .. } = open;
    // Other software compacts a log without keeping the end of each segment.
    let may_skip = config.cleanup_compact && open.cleaned.is_none();
    let (mut whole, mut damaged) = (Vec::with_capacity(segments.len()), Damaged::new());
    let missing =
        |from: Offset, to: Offset| format!("the segment with the records {from} to {to} is missing");
    // `before` is the segment whose end is missing, if there is one.
    let placeholder = |base, end, before: Option<&Segment>| {
        let created = Segment::create(location.clone(), base, config)?;
        let cut = before.filter(|before| stored.covering(before.base(), end).is_some());
        let adopt =
            |cut: &Segment| cut.aborted_between(base, Offset(i64::MAX), |entry| created.note_aborted(entry));
        if cut.is_none_or(|cut| adopt(cut).is_err()) {
            match lost_aborts.range(base..end).copied().collect::<Vec<_>>()[..] {
                // The file has the right name already.
                [lost] if lost == base => created.found_abort_index(),
                ref lost => lost.iter().for_each(|lost| created.adopt_aborts(*lost)),
            }
            match stored
                .covering(base, end)
                .filter(|_| lost_aborts.range(base.advance(1)..end).next().is_none())
            {
                Some(summary) => created.expect(summary),
                None => created.doubt_aborts(),
            }
        }
        Ok::<_, std::io::Error>(Arc::new(created))
    };
    let first = segments[0].base();
    if known_start < first {
        damaged.push((known_start, missing(known_start, Offset(first.get() - 1))));
        let created = placeholder(known_start, first, None);
        whole.push(created.map_err(|err| StorageError::io("create a segment in", &location.dir, err))?);
    }
    for (i, segment) in segments.iter().enumerate() {
        whole.push(Arc::clone(segment));
        if segment.is_foreign() {
            damaged.push((segment.base(), foreign::REASON.to_owned()));
            continue;
        }
        let (base, Some(next)) = (segment.base(), segments.get(i + 1).map(|next| next.base())) else { break };
        let end = if segment.size() == 0 { Ok(base) } else { segment.next_offset() };
        match end {
            Ok(end) if end == next || (may_skip && end > base && end < next) => {}
            Ok(end) if end == base => damaged.push((base, missing(base, Offset(next.get() - 1)))),
            Ok(end) if end > base && end < next => {
                let reason = missing(end, Offset(next.get() - 1));
                match placeholder(end, next, Some(segment)) {
                    Ok(created) => {
                        whole.push(created);
                        damaged.push((end, reason));
                    }
                    // The disk is full, so no empty segment can be created. Mark the segment before the gap
                    // as damaged instead.
                    Err(_) => damaged.push((base, reason)),
                }
            }
            Ok(end) => {
                damaged.push((base, format!("the segment ends at {end}, and the next one begins at {next}")))
            }
            Err(ReadError::Storage(err)) if err.is_shortage() => return Err(err.into()),
            Err(err) => damaged.push((base, err.to_string())),
        }
        // Call this twice, because the first call only clears the mark for recent use.
        segment.release_if_unused();
        segment.release_if_unused();
    }
    Ok((whole, damaged))
}

/// The log's end after a clean shutdown. `None` if the files contradict each other, so that a scan is needed.
fn trusted_end(segments: &[Arc<Segment>], recovery_point: Option<Offset>) -> Option<Offset> {
    let active = segments.last()?;
    let end = active.load_index().and_then(|()| active.next_offset());
    match end {
        Ok(end) if Some(end) == recovery_point => Some(end),
        Ok(end) => {
            tracing::warn!(path = %active.path().display(), end = %end, "the log does not end where it was closed");
            None
        }
        Err(err) => {
            tracing::warn!(path = %active.path().display(), error = %err, "the log is not as it was closed");
            None
        }
    }
}

/// The leader epochs from the file, corrected by the results of the scan.
fn open_epochs(
    location: &Location,
    found: &Recovered,
    recovery_point: Offset,
    stored: &StoredSummaries,
) -> Result<LeaderEpochFile, OpenError> {
    let open = LeaderEpochFile::open(Arc::clone(&location.storage), &location.dir);
    let mut known = match open {
        Ok(file) => Some(file),
        Err(err) if err.is_corrupt() => {
            tracing::warn!(partition = %location.partition, error = %err, "the leader epochs are damaged");
            None
        }
        Err(err) => return Err(err.into()),
    };
    let mut epochs = known.as_ref().map_or_else(LeaderEpochs::default, |file| file.epochs().clone());
    if let Some(corrected) = stored.correct_epochs(&epochs, &found.segments, found.scanned_from)? {
        tracing::info!(partition = %location.partition, "read leader epochs from the batches again");
        (epochs, known) = (corrected, None);
    }
    // From `scanned_from` on the scan is right, and below it the file is right. In a damaged part, the file
    // knows where an epoch began.
    let is_unread =
        |epoch: &&EpochStart| found.damaged.iter().any(|part| part.offsets.contains(&epoch.start));
    let mut starts: Vec<_> =
        epochs.entries().iter().filter(is_unread).chain(&found.epochs).copied().collect();
    starts.sort_by_key(|epoch| epoch.start);
    epochs.truncate_from_end(found.scanned_from);
    for start in &starts {
        epochs.assign(start.epoch, start.start);
    }
    epochs.truncate_from_end(found.end);
    // Epochs from the recovery point on were only in memory before the crash, and may stay there. So the
    // recovery of thousands of logs need not create a file for each.
    if let Some(mut file) = known
        && let Some(new) = epochs.entries().strip_prefix(file.epochs().entries())
        && new.first().is_none_or(|first| first.start >= recovery_point)
    {
        for epoch in new {
            file.assign(epoch.epoch, epoch.start);
        }
        return Ok(file);
    }
    Ok(LeaderEpochFile::rebuilt(Arc::clone(&location.storage), &location.dir, epochs)?)
}

/// Removes the indexes of aborted transactions that belong to no segment. The empty segments that stand for
/// lost ones have their entries.
fn remove_unused(
    location: &Location,
    segments: &[Arc<Segment>],
    lost_aborts: &BTreeSet<Offset>,
) -> Result<(), OpenError> {
    if let Err(err) = segments.iter().try_for_each(|segment| segment.store_aborts()) {
        // The disk may be full. The next start tries again.
        tracing::warn!(partition = %location.partition, error = %err, "cannot move aborted transactions yet");
        return Ok(());
    }
    for lost in lost_aborts.iter().filter(|lost| segments.iter().all(|segment| segment.base() != **lost)) {
        let path = path_of(&location.dir, lost.get(), aborted::EXTENSION);
        location.storage.remove_file(&path).map_err(|err| StorageError::io("remove", &path, err))?;
    }
    Ok(())
}

/// Builds the indexes of aborted transactions of the `scanned` segments again. The last segment must also
/// have its index for the next append. Returns the first marker whose entry could not be stored.
fn build_aborts(
    location: &Location,
    segments: &[Arc<Segment>],
    scanned: &[(Offset, bool)],
) -> Result<Option<Offset>, OpenError> {
    let mut unwritten = None;
    let active = segments.len() - 1;
    if segments[active].size() == 0 && !segments[active].has_aborts() {
        segments[active].note_no_aborts();
    }
    for (at, segment) in segments.iter().enumerate() {
        // The scanned segments are in order too.
        let has_markers = match scanned.binary_search_by_key(&segment.base(), |(base, _)| *base) {
            Ok(found) => scanned[found].1,
            Err(_) if at < active => continue,
            Err(_) => {
                let Err(error) = segment.load_aborts() else { continue };
                tracing::warn!(
                    partition = %location.partition, segment = %segment.base(), %error,
                    "building the index of aborted transactions again"
                );
                true
            }
        };
        let built = match has_markers {
            true => aborts::build_what_is_readable(location, segments, at)?,
            false if segment.has_aborts() => segment.rebuild_aborts(|| Ok((Vec::new(), true)))?,
            false => {
                segment.note_no_aborts();
                None
            }
        };
        unwritten = unwritten.or(built);
    }
    Ok(unwritten)
}

/// The producer state: the newest snapshot, and the batches after it.
fn open_producers(
    location: &Location,
    segments: &[Arc<Segment>],
    end: Offset,
    high_watermark: Offset,
    now: Timestamp,
) -> Result<Restored, OpenError> {
    let restored = producers::restore(location, segments, end, high_watermark, now)?;
    let keep: Vec<_> = segments.iter().map(|segment| segment.base()).collect();
    ProducerStates::delete_stray_snapshots(&*location.storage, &location.dir, &keep)?;
    Ok(restored)
}
