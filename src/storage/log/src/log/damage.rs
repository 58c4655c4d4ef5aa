//! Lost records, and how a log gets them back from another replica.
//!
//! There are two kinds of loss. Each has its own repair:
//! - **The end may be missing** ([`Log::is_incomplete`]). The partition's folder, its newest segment or a
//!   whole disk is gone or was replaced by an older copy. A follower copies the missing records as usual. A
//!   broker may lead from such a log only after it has asked other replicas ([`Log::lead_when_complete`]).
//! - **A closed segment is damaged or missing** ([`Log::damaged`]). A bit flipped, or a file was cut, deleted
//!   or swapped, also with a file of another partition. The rest of the log stays in use. The segment is
//!   copied again from another replica ([`Log::begin_repair`]).

use super::producers::Unread;
use super::{Lifecycle, Log, producers};
use crate::cleaner::CleanError;
use crate::error::{ReadError, StorageError};
use crate::leader_epoch::LeaderEpochs;
use crate::producer_state::ProducerStates;
use crate::segment::{BatchScan, CleanedSegment, IntactBatches, Segment};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::batch::{BatchIter, BatchRef, check_crc, empty_batch, lost_batch};
use thalweg_types::planted::{Bug, planted, safeguards_disabled};
use thalweg_types::{LeaderEpoch, Offset, Timestamp};

/// The place of the base offset in a batch.
const OFFSET_BYTES: Range<usize> = 0..8;
/// The place of the leader epoch in a batch.
const EPOCH_BYTES: Range<usize> = 12..16;

/// A range of records that cannot be read here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedRange {
    /// The first offset of the range.
    pub from: Offset,
    /// The offset after the last one.
    pub to: Offset,
    /// What is wrong.
    pub reason: String,
}

impl Log {
    /// Whether the log may lack records at its end that it had acknowledged.
    pub fn is_incomplete(&self) -> bool {
        self.incomplete.load(Ordering::Acquire)
    }

    /// Whether the log was recovered after a crash and neither another replica nor a leader has confirmed its
    /// end since. Records may be missing without a trace if the disk was replaced by a slightly older copy.
    pub fn is_unconfirmed(&self) -> bool {
        self.unconfirmed.load(Ordering::Acquire)
    }

    /// Whether no further record was committed since the log was recovered after a crash. Then another
    /// replica may have a few more records.
    pub fn is_unchanged_since_recovery(&self) -> bool {
        self.high_watermark().get() <= self.recovered_end && !safeguards_disabled()
    }

    /// Whether a broker may lead from this log without asking other replicas.
    pub fn may_lead(&self) -> bool {
        !self.is_incomplete() && !self.is_unconfirmed()
    }

    /// Requires that other replicas confirm the log's end before a broker leads from it. For a new log of a
    /// partition that already existed.
    pub fn require_confirmation(&self) {
        if !safeguards_disabled() {
            self.unconfirmed.store(true, Ordering::Release);
            self.volume.ask_for_repair();
        }
    }

    /// Marks the log's end as confirmed. For a partition without another replica that could confirm it.
    pub fn confirm_end(&self) {
        self.unconfirmed.store(false, Ordering::Release);
    }

    /// Marks the log as complete. Call this when another replica confirms that the log has all committed
    /// records.
    pub fn set_complete(&self) {
        self.unconfirmed.store(false, Ordering::Release);
        self.forget_cut();
        if self.incomplete.swap(false, Ordering::AcqRel) {
            tracing::info!(partition = %self.topic_partition(), end = %self.log_end_offset(), "the log is complete again");
        }
    }

    /// Marks the log's end as possibly missing, because another replica has committed records up to
    /// `known_end`. Call this before the log [begins](Log::begin_epoch) to follow.
    pub fn mark_end_missing(&self, known_end: Offset) {
        if planted(Bug::InSyncWithoutEnd) {
            return;
        }
        self.known_end.fetch_max(known_end.get(), Ordering::AcqRel);
        self.incomplete.store(true, Ordering::Release);
        self.volume.note_damage();
    }

    /// A lower bound of the log's end before it lost records, from what is left on the disk. At least the
    /// present end.
    pub fn known_end(&self) -> Offset {
        Offset(self.known_end.load(Ordering::Acquire)).max(self.log_end_offset())
    }

    /// Whether a segment waits for its repair.
    pub fn has_damage(&self) -> bool {
        !self.damaged.lock().is_empty()
    }

    /// The segments with records that cannot be read.
    pub fn damaged(&self) -> Vec<DamagedRange> {
        let known = self.damaged.lock().clone();
        if known.is_empty() {
            return Vec::new();
        }
        let segments = self.segments();
        let range = |(base, reason): (Offset, String)| {
            let next = segments.partition_point(|segment| segment.base() <= base);
            let to = segments.get(next).map_or(self.log_end_offset(), |next| next.base());
            DamagedRange { from: base.max(self.log_start_offset()), to, reason }
        };
        known.into_iter().map(range).filter(|range| range.from < range.to).collect()
    }

    /// Notes that a reader found the batch at `offset` damaged.
    pub fn report_damage(&self, offset: Offset, reason: &str) {
        let segments = self.segments();
        let at = segments.partition_point(|segment| segment.base() <= offset).saturating_sub(1);
        self.note_damage(segments[at].base(), reason);
    }

    /// Checks about `max_bytes` of batches from `from` on, even if they were checked before. Returns where to
    /// continue and the number of bytes read. Returns `None` at the end of the committed records. Damage is
    /// recorded and skipped.
    pub fn verify(&self, from: Offset, max_bytes: usize) -> Option<(Offset, usize)> {
        let from = from.max(self.log_start_offset());
        if from >= self.high_watermark() || self.lifecycle() != Lifecycle::Open {
            return None;
        }
        self.check_segment_at(from);
        match self.read(from, max_bytes, super::ReadBound::Stored, true) {
            Ok(read) if read.data.is_empty() => None,
            Ok(read) => {
                let epochs = self.appender.lock().epochs.epochs().clone();
                let mut at = from;
                for batch in BatchIter::new(&read.data) {
                    match batch.map_err(|error| error.to_string()).and_then(|batch| check(&batch, &epochs)) {
                        Ok(next) => at = next,
                        Err(reason) => {
                            self.report_damage(at, &reason);
                            break;
                        }
                    }
                }
                Some((read.next_offset, read.data.len()))
            }
            Err(ReadError::Damaged { to, .. }) => Some((to.advance(1), max_bytes)),
            // Retention removed the records, or the disk returned an error. The next round tries again.
            Err(_) => None,
        }
    }

    /// The path of the active segment, if no file is there. `None` also while the log's files are being
    /// changed.
    pub(crate) fn missing_active_segment(&self) -> Result<Option<PathBuf>, StorageError> {
        let Some(_maintenance) = self.maintenance.try_lock() else { return Ok(None) };
        let segments = self.segments();
        let Some(active) = segments.last().filter(|_| self.lifecycle() == Lifecycle::Open) else {
            return Ok(None);
        };
        let path = active.path();
        let exists =
            self.location.storage.exists(&path).map_err(|err| StorageError::io("find", &path, err))?;
        Ok((!exists).then_some(path))
    }

    /// Starts to replace the first damaged segment. `None` if no segment is damaged, or if another change of
    /// the log is in progress.
    pub fn begin_repair(self: &Arc<Self>) -> Result<Option<SegmentRepair>, StorageError> {
        let Some(base) = self.first_damaged() else { return Ok(None) };
        self.close_segment(base)?;
        let segments = self.segments();
        let at = segments.iter().position(|segment| segment.base() == base);
        let Some((at, old, next)) =
            at.and_then(|at| Some((at, Arc::clone(&segments[at]), segments.get(at + 1)?.base())))
        else {
            // Retention or a truncation removed the segment.
            self.damaged.lock().remove(&base);
            return Ok(None);
        };
        if !self.claim_cleaning() {
            return Ok(None);
        }
        let generation = self.clean_generation();
        // The new segment gets a new index of aborted transactions. They may have begun before it.
        let producers =
            producers::producers_before(&self.location, &segments, at).and_then(|found| match found {
                // That segment is repaired first.
                (_, Some(Unread { segment, error: Some(error) })) => Err(self.with_damage(segment, error)),
                (producers, _) => Ok(producers),
            });
        let begun = producers
            .map_err(CleanError::from)
            .and_then(|producers| Ok((producers, self.begin_cleaned(base, old.size(), generation)?)));
        match begun {
            Ok((producers, new)) => Ok(Some(SegmentRepair {
                producers,
                log: Arc::clone(self),
                old,
                new: Some(new),
                generation,
                next: base,
                end: next,
                last_epoch: LeaderEpoch::NONE,
                has_dropped: false,
            })),
            Err(err) => {
                self.release_cleaning();
                Err(self.repair_error(err))
            }
        }
    }

    /// The base offset of the first damaged segment.
    pub(super) fn first_damaged(&self) -> Option<Offset> {
        self.damaged.lock().keys().next().copied()
    }

    /// Forgets the damage of segments that were removed.
    pub(super) fn forget_damage_below(&self, first: Offset) {
        self.damaged.lock().retain(|base, _| *base >= first);
    }

    pub(super) fn is_damaged_at(&self, base: Offset) -> bool {
        self.damaged.lock().contains_key(&base)
    }

    /// The error for a read at `from` in the damaged segment at `base`.
    pub(super) fn damaged_from(&self, from: Offset, base: Offset) -> ReadError {
        let segments = self.segments();
        let next = segments.partition_point(|segment| segment.base() <= base);
        let end = segments.get(next).map_or(self.log_end_offset(), |next| next.base());
        let reason = self.damaged.lock().get(&base).cloned().unwrap_or_default();
        ReadError::Damaged {
            partition: self.topic_partition().clone(),
            from,
            to: Offset(end.get() - 1).max(from),
            reason,
        }
    }

    /// Notes the damage if a failed read shows one, and returns the error for the caller.
    pub(super) fn with_damage(&self, from: Offset, err: ReadError) -> ReadError {
        match err {
            ReadError::Corrupt { segment, position, reason, .. } => {
                self.note_damage(segment, &reason.to_string());
                let damaged = self.damaged_from(from, segment);
                match (self.next_intact_offset(segment, position), damaged) {
                    // Only one batch is damaged, so the records after it can be read.
                    (Some(next), ReadError::Damaged { partition, from, to, reason }) => {
                        let to = Offset(next.get() - 1).max(from).min(to);
                        ReadError::Damaged { partition, from, to, reason }
                    }
                    (_, damaged) => damaged,
                }
            }
            ReadError::Storage(err)
                if err.is_lost_file()
                    && self.lifecycle() == Lifecycle::Open
                    && from >= self.log_start_offset() =>
            {
                let segments = self.segments();
                let at = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
                let base = segments[at].base();
                self.note_damage(base, &err.to_string());
                self.damaged_from(from, base)
            }
            err => err,
        }
    }

    /// The offset of the undamaged batch after a damaged batch whose header is intact.
    fn next_intact_offset(&self, base: Offset, position: u64) -> Option<Offset> {
        let segments = self.segments();
        let segment = segments.iter().find(|segment| segment.base() == base)?;
        let file = segment.file().ok()?;
        let mut scan = BatchScan::headers(&*file, position, segment.size());
        let damaged = scan.next().ok()??;
        let next = scan.next().ok()??;
        (next.header.base_offset == damaged.header.next_offset()).then_some(next.header.base_offset)
    }

    fn note_damage(&self, base: Offset, reason: &str) {
        if planted(Bug::ReadsSkipGaps) || planted(Bug::DamageIsServed) {
            return;
        }
        if self.damaged.lock().insert(base, reason.to_owned()).is_none() {
            tracing::error!(
                partition = %self.topic_partition(), segment = %base, reason,
                "a stored segment is damaged or missing; it is to be copied again from another replica"
            );
            self.volume.note_damage();
        }
    }

    /// Closes the active segment if its base offset is `base`, because only closed segments can be replaced.
    fn close_segment(&self, base: Offset) -> Result<(), StorageError> {
        let _maintenance = self.maintenance.lock();
        let mut appender = self.appender.lock();
        self.check_writable()?;
        if appender.active.base() == base && base < self.log_end_offset() {
            self.roll(&mut appender, &self.config())?;
        }
        Ok(())
    }

    /// Reads the producer state again if it lacks the batches of a segment that was damaged.
    fn complete_producers(&self) -> Result<(), ReadError> {
        let _maintenance = self.maintenance.lock();
        let mut appender = self.appender.lock();
        if !appender.producers.is_incomplete() || self.lifecycle() != Lifecycle::Open {
            return Ok(());
        }
        self.generation.fetch_add(1, Ordering::AcqRel);
        let reloaded = self.reload_producers(&mut appender, self.log_end_offset());
        self.generation.fetch_add(1, Ordering::AcqRel);
        reloaded
    }

    fn repair_error(&self, err: CleanError) -> StorageError {
        match err {
            CleanError::Storage(err) | CleanError::Read(ReadError::Storage(err)) => err,
            err => StorageError::io("repair", &self.location.dir, std::io::Error::other(err.to_string())),
        }
    }
}

/// A damaged segment that is being copied again. The log does not change before [`SegmentRepair::finish`].
#[derive(Debug)]
pub struct SegmentRepair {
    log: Arc<Log>,
    /// The producer state at `next`.
    producers: ProducerStates,
    old: Arc<Segment>,
    /// `None` after the segment was swapped in or discarded.
    new: Option<CleanedSegment>,
    generation: u64,
    next: Offset,
    end: Offset,
    last_epoch: LeaderEpoch,
    /// Whether some records were given up.
    has_dropped: bool,
}

impl SegmentRepair {
    /// The first offset that is still missing.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Whether the copy reaches the next segment.
    pub fn is_complete(&self) -> bool {
        self.next >= self.end
    }

    /// Adds whole batches that another replica has from [`next_offset`](SegmentRepair::next_offset) on.
    /// Checks each batch. Ignores batches after the end of the segment. `source_next` is the offset of the
    /// next batch on the other replica, which may have compacted its log.
    pub fn append(&mut self, batches: &[u8], source_next: Offset) -> Result<(), ReadError> {
        for batch in BatchIter::new(batches) {
            let batch = batch.and_then(|batch| check_crc(batch.bytes).map(|_| batch));
            let batch = batch.map_err(|reason| self.refused(reason))?;
            let header = &batch.header;
            if header.base_offset >= self.end {
                break;
            }
            if header.next_offset() <= self.next {
                continue;
            }
            if header.base_offset < self.next || header.next_offset() > self.end {
                let (first, last) = (header.base_offset, header.last_offset());
                let reason = thalweg_types::batch::BatchError::OutOfPlace {
                    first,
                    last,
                    from: self.next,
                    to: self.end,
                };
                return Err(self.refused(reason));
            }
            if let Some(new) = &mut self.new {
                new.append(header, batch.bytes)?;
                let marker = producers::marker_in(header, batch.bytes);
                let ended = producers::apply(&mut self.producers, header, marker.as_ref(), Timestamp::NONE);
                if let Some(aborted) = ended.as_ref().and_then(producers::index_entry) {
                    new.note_aborted(aborted)?;
                }
            }
            (self.next, self.last_epoch) = (header.next_offset(), header.leader_epoch);
        }
        if source_next >= self.end && self.next < self.end {
            // The other replica removed the rest by compaction. The segment must still end where the next one
            // begins.
            self.fill_to_end()?;
        }
        Ok(())
    }

    /// Adds an empty batch for each leader epoch of the missing offsets. A follower or a restore would refuse a batch
    /// whose epoch is below that of the segment before it.
    fn fill_to_end(&mut self) -> Result<(), ReadError> {
        let epochs = self.log.appender.lock().epochs.epochs().clone();
        while self.next < self.end {
            let epoch = epochs.epoch_at(self.next).unwrap_or(self.last_epoch).max(LeaderEpoch(0));
            let later = epochs.between(self.next, self.end).find(|entry| entry.start > self.next);
            let end = later.map_or(self.end, |entry| entry.start);
            let filler = empty_batch(self.next, end.advance(-1), epoch);
            let header = check_crc(&filler).map_err(|reason| self.refused(reason))?;
            if let Some(new) = &mut self.new {
                new.append(&header, &filler)?;
            }
            self.next = end;
        }
        Ok(())
    }

    /// Continues without another replica. Adds the intact batches of the damaged segment from
    /// [`next_offset`](SegmentRepair::next_offset) up to the next damage. If there is none, gives up the
    /// records up to the next intact batch, and returns their offsets. Readers skip them like compacted
    /// records. Transactions whose markers are among them get new ones.
    pub fn continue_alone(&mut self) -> Result<Option<Range<Offset>>, ReadError> {
        let (start, old) = (self.next, Arc::clone(&self.old));
        let epochs = self.log.appender.lock().epochs.epochs().clone();
        let mut gap_end = self.end;
        let file = match old.open_file() {
            Err(err) if !err.is_lost_file() => return Err(err.into()),
            file => file.ok().filter(|_| !old.is_foreign()),
        };
        if let Some(file) = file {
            let io = |err| StorageError::io("read", &old.path(), err);
            let size = old.size().min(file.len().map_err(io)?);
            let mut batches =
                IntactBatches::new(&*file, 0..size, old.base()..self.end, self.log.may_have_gaps());
            while let Some(intact) = batches.next().map_err(io)? {
                let header = intact.batch.header;
                if header.base_offset < self.next || header.next_offset() > self.end {
                    continue;
                }
                if intact.from > self.next {
                    gap_end = header.base_offset;
                    break;
                }
                // No checksum covers the leader epoch, so it may be what is damaged.
                let mut batch = batches.bytes(&intact).map_err(io)?.to_vec();
                let epoch = epochs.epoch_at(header.base_offset).unwrap_or(header.leader_epoch);
                batch[EPOCH_BYTES].copy_from_slice(&epoch.get().to_be_bytes());
                self.append(&batch, Offset::ZERO)?;
            }
        }
        if self.next > start {
            return Ok(None);
        }
        let epoch = epochs.epoch_at(start).unwrap_or(self.last_epoch).max(LeaderEpoch(0));
        // One batch spans at most this many offsets.
        let gap_end = gap_end.min(start.advance(i32::MAX.into()));
        for (marker, at) in self.log.lost_markers(&old, &self.producers, start..gap_end)? {
            let mut batch = marker.encode(at).to_vec();
            batch[OFFSET_BYTES].copy_from_slice(&self.next.get().to_be_bytes());
            batch[EPOCH_BYTES]
                .copy_from_slice(&epochs.epoch_at(self.next).unwrap_or(epoch).get().to_be_bytes());
            self.append(&batch, Offset::ZERO)?;
        }
        if self.next < gap_end {
            let epoch = epochs.epoch_at(self.next).unwrap_or(epoch);
            self.append(&lost_batch(self.next, Offset(gap_end.get() - 1), epoch), Offset::ZERO)?;
        }
        self.has_dropped = true;
        Ok(Some(start..gap_end))
    }

    /// Replaces the damaged segment by the copy. The change is stable when this returns. Readers see either
    /// the old segment or the new one.
    pub fn finish(mut self) -> Result<(), StorageError> {
        let Some(new) = self.new.take() else { return Ok(()) };
        if !self.is_complete() {
            self.log.discard_cleaned(new);
            return Ok(());
        }
        let bytes = new.size();
        let old = [Arc::clone(&self.old)];
        self.log.swap_cleaned(new, &old, self.generation).map_err(|err| self.log.repair_error(err))?;
        self.log.complete_producers().map_err(|err| self.log.repair_error(err.into()))?;
        self.log.damaged.lock().remove(&self.old.base());
        self.log.check_segment_at(self.old.base());
        self.log.resume_cleaning();
        let copy =
            if self.has_dropped { "a copy without the dropped records" } else { "another replica's copy" };
        tracing::info!(
            partition = %self.log.topic_partition(), segment = %self.old.base(), bytes,
            "a damaged segment was replaced by {copy}"
        );
        Ok(())
    }

    fn refused(&self, reason: thalweg_types::batch::BatchError) -> ReadError {
        let partition = self.log.topic_partition().clone();
        ReadError::Corrupt { partition, segment: self.old.base(), position: 0, reason }
    }
}

impl Drop for SegmentRepair {
    fn drop(&mut self) {
        if let Some(new) = self.new.take() {
            self.log.discard_cleaned(new);
        }
        self.log.release_cleaning();
    }
}

/// Checks one stored batch. Returns the offset after it. The checksum does not cover the leader epoch, so
/// that is compared with the log's list of epochs.
fn check(batch: &BatchRef<'_>, epochs: &LeaderEpochs) -> Result<Offset, String> {
    batch.verify().map_err(|error| error.to_string())?;
    let (found, expected) = (batch.header.leader_epoch, epochs.epoch_at(batch.header.base_offset));
    if expected.is_some_and(|expected| expected != found) {
        return Err(format!("the batch at {} has the wrong leader epoch {found}", batch.header.base_offset));
    }
    Ok(batch.header.next_offset())
}
