//! Reads whole batches from the file into a pooled buffer. Removes the batches that the reader must not see.

use super::aborts::Aborted;
use super::{Lifecycle, Log, LogMode};
use crate::error::{ReadError, StorageError};
use crate::index::aborted::AbortedTransaction;
use crate::pool::PooledBuffer;
use crate::segment::{ScanError, Scanned, Segment};
use crate::storage::LogFile;
use bytes::Bytes;
use std::io;
use std::sync::atomic::Ordering;
use thalweg_types::batch::{Attributes, BatchError, BatchHeader, HEADER_LEN, check_crc};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};

/// How far a read may go, and which batches it returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadBound {
    /// Committed batches, without transaction markers. For consumers with `read_uncommitted`.
    HighWatermark,
    /// Committed batches of no transaction or a committed one, without markers. For consumers with
    /// `read_committed`.
    LastStable,
    /// All committed batches, as they are stored. For comparisons of replicas.
    Stored,
    /// The batches below the last stable offset, as they are stored, and which transactions among them are
    /// aborted. For consumers with `read_committed` that leave those out themselves.
    StoredStable,
    /// All batches, as they are stored. For followers.
    LogEnd,
}

impl ReadBound {
    /// Whether the reader stops before the first open transaction.
    pub fn is_stable(self) -> bool {
        matches!(self, ReadBound::LastStable | ReadBound::StoredStable)
    }

    /// Whether batches that the reader must not see are removed.
    pub fn hides(self) -> bool {
        matches!(self, ReadBound::HighWatermark | ReadBound::LastStable)
    }
}

/// The result of a read.
#[derive(Debug, Clone)]
pub struct LogRead {
    /// Whole batches, one after the other. The first one contains the requested offset. In a compacted log it
    /// may be the next batch after that offset. Empty if the offset is at the bound, if the first batch is
    /// larger than allowed, or if the reader must not see any of the batches. Only in the last case
    /// `next_offset` is above the requested offset.
    pub data: Bytes,
    /// The offset after the batches that were read, where the next read starts.
    pub next_offset: Offset,
    /// The leader epoch of the last batch that was read. [`LeaderEpoch::NONE`] if there was none.
    pub last_epoch: LeaderEpoch,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The first offset of the log.
    pub log_start_offset: Offset,
    /// The log's end.
    pub log_end_offset: Offset,
    /// With [`ReadBound::StoredStable`]: the aborted transactions with records or their marker in `data`.
    pub aborted: Vec<AbortedTransaction>,
}

/// How often a read is repeated because the log changed meanwhile. After that the read takes the append lock
/// and waits.
pub(super) const OPTIMISTIC_READS: usize = 3;

/// How many read positions are remembered for each log. That many sequential readers need no index lookup.
const HINTS: usize = 4;

/// Where earlier reads ended, and where those began that needed the index. The next read of a sequential reader
/// starts there.
#[derive(Debug, Default)]
pub(super) struct Hints {
    entries: [Option<Hint>; HINTS],
    next: usize,
}

/// The batch that contains `offset` is at `position` of the segment with this base offset.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hint {
    pub generation: u64,
    pub segment: Offset,
    pub offset: Offset,
    pub position: u64,
    /// The records before the position end at this offset.
    pub least: Offset,
}

/// The largest result of one read in bytes, unless a single batch is larger. It limits the buffer, whatever a
/// caller asks for.
pub const MAX_READ_BYTES: usize = 64 << 20;

/// From this size on, it is much cheaper to read a batch's header by itself than to read the batch in vain.
const LARGE_BATCH: usize = 64 << 10;

/// What was read from one segment.
struct SegmentRead {
    buffer: Option<PooledBuffer>,
    /// Bytes of whole batches in the buffer.
    len: usize,
    next_offset: Offset,
    last_epoch: LeaderEpoch,
    /// The flags that at least one of the batches has.
    attributes: Attributes,
}

impl SegmentRead {
    /// There is nothing to return at `from`.
    fn nothing(from: Offset) -> SegmentRead {
        SegmentRead {
            buffer: None,
            len: 0,
            next_offset: from,
            last_epoch: LeaderEpoch::NONE,
            attributes: Attributes::default(),
        }
    }

    /// Removes the batches for which `is_hidden` is true.
    fn remove(&mut self, is_hidden: impl Fn(&BatchHeader) -> bool) {
        let Some(buffer) = &mut self.buffer else { return };
        let bytes = &mut buffer.bytes_mut()[..self.len];
        let (mut at, mut end) = (0, 0);
        while let Ok(header) = BatchHeader::parse(&bytes[at..]) {
            let next = at + header.size();
            if !is_hidden(&header) {
                if at > end {
                    bytes.copy_within(at..next, end);
                }
                end += header.size();
            }
            at = next;
        }
        self.len = end;
    }

    fn into_data(self) -> Bytes {
        match self.buffer {
            Some(buffer) if self.len > 0 => buffer.freeze(0..self.len),
            _ => Bytes::new(),
        }
    }
}

/// What to read from a log.
#[derive(Debug, Clone, Copy)]
struct Request {
    from: Offset,
    max_bytes: usize,
    bound: ReadBound,
    min_one_batch: bool,
    /// If false, the read fails where it would need the disk.
    may_wait: bool,
}

/// How far a read may go in one segment.
struct Limits {
    /// Only batches that end below this offset are returned.
    below: Offset,
    max_bytes: usize,
    min_one_batch: bool,
    /// The end offset of the segment. No batch may exceed it. `None` for the active segment.
    segment_end: Option<Offset>,
    /// If false, the read fails where it would need the disk.
    may_wait: bool,
}

impl Limits {
    fn read(&self, file: &dyn LogFile, bytes: &mut [u8], position: u64) -> io::Result<()> {
        if self.may_wait { file.read_exact_at(bytes, position) } else { file.read_cached_at(bytes, position) }
    }

    /// Call this before a step that may need the disk.
    fn check_wait(&self, segment: &Segment) -> Result<(), StorageError> {
        if self.may_wait { Ok(()) } else { Err(would_wait(segment)) }
    }
}

fn would_wait(segment: &Segment) -> StorageError {
    StorageError::io("read", &segment.path(), io::ErrorKind::WouldBlock.into())
}

impl Log {
    /// Reads batches from the one that contains `from`, at most `max_bytes`. With `min_one_batch` the first
    /// batch may be larger.
    ///
    /// A read never crosses the end of a segment, so it may return less than there is. If the result is empty
    /// and its `next_offset` is above `from`, continue to read there. `from` may be equal to the bound.
    /// Blocks for file I/O.
    pub fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: ReadBound,
        min_one_batch: bool,
    ) -> Result<LogRead, ReadError> {
        self.make_room_for_files();
        let request = Request { from, max_bytes, bound, min_one_batch, may_wait: true };
        for _ in 0..OPTIMISTIC_READS {
            let generation = self.generation.load(Ordering::Acquire);
            let result = self.read_once(request, generation);
            if generation.is_multiple_of(2) && self.generation.load(Ordering::Acquire) == generation {
                return result.map_err(|err| self.with_damage(from, err));
            }
        }
        // A truncation holds this lock.
        let appender = self.appender.lock();
        let generation = self.generation.load(Ordering::Acquire);
        let result = self.read_once(request, generation);
        drop(appender);
        result.map_err(|err| self.with_damage(from, err))
    }

    /// Like [`Log::read`], but never waits for the disk. `None` if it would have to, and after any error. Call
    /// [`Log::read`] then.
    pub fn read_cached(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: ReadBound,
        min_one_batch: bool,
    ) -> Option<LogRead> {
        let generation = self.generation.load(Ordering::Acquire);
        let read =
            self.read_once(Request { from, max_bytes, bound, min_one_batch, may_wait: false }, generation);
        read.ok()
            .filter(|_| generation.is_multiple_of(2) && self.generation.load(Ordering::Acquire) == generation)
    }

    fn read_once(&self, request: Request, generation: u64) -> Result<LogRead, ReadError> {
        let Request { from, max_bytes, bound, min_one_batch, may_wait } = request;
        if self.lifecycle() == Lifecycle::Deleted {
            return Err(StorageError::Deleted { partition: self.topic_partition().clone() }.into());
        }
        // Read the bound before the list of segments, so that the segments contain all records below it.
        let high_watermark = self.high_watermark();
        let log_end_offset = self.log_end_offset();
        let last_stable_offset = self.stable_below(high_watermark);
        let segments = self.segments();
        let log_start_offset = self.log_start_offset();
        let below = match bound {
            ReadBound::HighWatermark | ReadBound::Stored => high_watermark,
            ReadBound::LastStable | ReadBound::StoredStable => last_stable_offset,
            ReadBound::LogEnd => log_end_offset,
        };
        // With `may_wait`, the caller may hold the append lock.
        let is_planted = planted(Bug::FollowerServesUncommitted) && !may_wait && !bound.is_stable();
        let below =
            match is_planted && self.appender.lock().fence.is_some_and(|at| at.mode == LogMode::Following) {
                true => log_end_offset,
                false => below,
            };
        if from < log_start_offset || from > log_end_offset {
            return Err(ReadError::OffsetOutOfRange {
                requested: from,
                log_start: log_start_offset,
                log_end: log_end_offset,
            });
        }
        let mut read = LogRead {
            data: Bytes::new(),
            next_offset: from,
            last_epoch: LeaderEpoch::NONE,
            high_watermark,
            last_stable_offset,
            log_start_offset,
            log_end_offset,
            aborted: Vec::new(),
        };
        let max_bytes = max_bytes.min(MAX_READ_BYTES);
        let first = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
        for (i, segment) in segments.iter().enumerate().skip(first) {
            let segment_end = segments.get(i + 1).map(|next| next.base());
            let limits = Limits { below, max_bytes, min_one_batch, segment_end, may_wait };
            if from >= below || segment.base() >= below || (max_bytes == 0 && !min_one_batch) {
                break;
            }
            self.refuse_foreign(segment, from)?;
            let visible = self.read_segment(segment, from, &limits, generation).and_then(|piece| {
                let Some(mut piece) = piece else { return Ok(None) };
                let mut aborted = Aborted::default();
                if bound.is_stable() && piece.attributes.is_transactional() {
                    // Only the index of the active segment is certain to be loaded.
                    if segments.with_aborts_from(i).first().is_some_and(|at| at + 1 < segments.len()) {
                        limits.check_wait(segment)?;
                    }
                    aborted = self.aborted_between(&segments, i, from, piece.next_offset)?;
                }
                if !bound.hides() {
                    read.aborted = aborted.into_list();
                } else if piece.attributes.is_control() || !aborted.is_empty() {
                    piece.remove(|header| header.attributes.is_control() || aborted.contains(header));
                }
                Ok::<_, ReadError>(Some(piece))
            });
            let piece = match visible {
                Err(err) if self.log_start_offset() > from && err.code() == ErrorCode::StorageError => {
                    // Retention deleted the file meanwhile.
                    return Err(ReadError::OffsetOutOfRange {
                        requested: from,
                        log_start: self.log_start_offset(),
                        log_end: log_end_offset,
                    });
                }
                other => other?,
            };
            if let Some(piece) = piece {
                (read.next_offset, read.last_epoch) = (piece.next_offset, piece.last_epoch);
                read.data = piece.into_data();
                break;
            }
            // A segment ends where the next one begins, unless other software compacted the log.
            if segment_end.is_some_and(|end| from < end) && self.is_damaged_at(segment.base()) {
                return Err(self.damaged_from(from, segment.base()));
            }
        }
        Ok(read)
    }

    /// Reads batches of one segment, from the one that contains `from`. `None` if no batch of the segment
    /// ends at or after `from`.
    fn read_segment(
        &self,
        segment: &Segment,
        from: Offset,
        limits: &Limits,
        generation: u64,
    ) -> Result<Option<SegmentRead>, ReadError> {
        let size = segment.size();
        // The first batch of a segment needs no index.
        let start = (from == segment.base()).then_some((0, from));
        if let Some(hint) = self.take_hint(generation, segment.base(), from).or(start)
            && let Some(found) = self.read_batches(segment, hint, size, from, limits, generation)?
        {
            return Ok(Some(found));
        }
        limits.check_wait(segment)?;
        let Some(Scanned { position, .. }) = segment.locate(from)? else { return Ok(None) };
        // A reader that does not wait for the result finds it in the page cache next time.
        let base = segment.base();
        self.leave_hint(Hint { generation, segment: base, offset: from, position, least: base });
        self.read_batches(segment, (position, base), size, from, limits, generation)
    }

    /// Reads batches at a byte position. The records before that position end at `least`. `None` if no batch that ends
    /// at or after `from` begins there.
    fn read_batches(
        &self,
        segment: &Segment,
        (position, least): (u64, Offset),
        size: u64,
        from: Offset,
        limits: &Limits,
        generation: u64,
    ) -> Result<Option<SegmentRead>, ReadError> {
        let io = |err| StorageError::io("read", &segment.path(), err);
        let file = match limits.may_wait {
            true => segment.open_file()?,
            false => segment.file_if_open().ok_or_else(|| would_wait(segment))?,
        };
        let available = usize::try_from(size.saturating_sub(position)).unwrap_or(usize::MAX);
        let mut want = limits.max_bytes.max(HEADER_LEN).min(available);
        if (LARGE_BATCH..available).contains(&want) {
            want = without_cut_batch(&*file, position, want, limits);
        }
        loop {
            let mut buffer = self.memory.pool.take(want);
            let bytes = &mut buffer.bytes_mut()[..want];
            limits.read(&*file, bytes, position).map_err(io)?;
            let Ok(first) = BatchHeader::parse(bytes) else { return Ok(None) };
            if first.last_offset() < from || first.size() > available {
                return Ok(None);
            }
            if first.base_offset < least {
                let (first, last) = (first.base_offset, first.last_offset());
                let reason = BatchError::OutOfPlace { first, last, from: least, to: Offset(i64::MAX) };
                return Err(segment.scan_error(ScanError::Bad { position, reason }));
            }
            let CheckedBatches { end, next_offset, last_epoch, attributes, is_after_gap, damage } =
                check_batches(bytes, from, limits);
            if let Some((at, reason)) = damage.filter(|_| end == 0) {
                return Err(segment.scan_error(ScanError::Bad { position: position + at as u64, reason }));
            }
            if is_after_gap
                && next_batch_overlaps(&*file, position + end as u64, size, next_offset, limits)
                    .map_err(io)?
            {
                let reason = BatchError::OutOfPlace {
                    first: first.base_offset,
                    last: first.last_offset(),
                    from,
                    to: limits.segment_end.unwrap_or(limits.below),
                };
                return Err(segment.scan_error(ScanError::Bad { position, reason }));
            }
            // The first batch ends at or above the bound.
            if end == 0 && first.last_offset() >= limits.below {
                // All records below the bound exist, so the base offset of this batch is wrong.
                if first.base_offset > from && from < limits.below && !self.may_have_gaps() {
                    let (first, last, to) = (first.base_offset, first.last_offset(), limits.below);
                    let reason = BatchError::OutOfPlace { first, last, from, to };
                    return Err(segment.scan_error(ScanError::Bad { position, reason }));
                }
                return Ok(Some(SegmentRead::nothing(from)));
            }
            let too_large = first.size() > limits.max_bytes.min(want);
            if too_large && !limits.min_one_batch {
                return Ok(Some(SegmentRead::nothing(from)));
            }
            if first.size() > want {
                want = first.size();
                continue;
            }
            let position = position + end as u64;
            let (segment, least) = (segment.base(), next_offset);
            self.leave_hint(Hint { generation, segment, offset: next_offset, position, least });
            let buffer = Some(buffer);
            return Ok(Some(SegmentRead { buffer, len: end, next_offset, last_epoch, attributes }));
        }
    }

    fn take_hint(&self, generation: u64, segment: Offset, offset: Offset) -> Option<(u64, Offset)> {
        let hints = self.hints.lock();
        let fits =
            |hint: &&Hint| hint.generation == generation && hint.segment == segment && hint.offset == offset;
        hints.entries.iter().flatten().find(fits).map(|hint| (hint.position, hint.least))
    }

    fn leave_hint(&self, hint: Hint) {
        let mut hints = self.hints.lock();
        let known = |old: &Option<Hint>| {
            old.is_some_and(|old| old.segment == hint.segment && old.offset == hint.offset)
        };
        let slot = match hints.entries.iter().position(known) {
            Some(slot) => slot,
            None => {
                hints.next = (hints.next + 1) % HINTS;
                hints.next
            }
        };
        hints.entries[slot] = Some(hint);
    }
}

/// How many of the `most` bytes at `position` are worth reading. Of a large batch that does not fit, only the header
/// is.
fn without_cut_batch(file: &dyn LogFile, position: u64, most: usize, limits: &Limits) -> usize {
    let (mut end, mut bytes) = (0, [0; HEADER_LEN]);
    while end + HEADER_LEN <= most
        && limits.read(file, &mut bytes, position + end as u64).is_ok()
        && let Ok(header) = BatchHeader::parse(&bytes)
        && header.size() >= LARGE_BATCH
    {
        if header.size() > most - end {
            return end + HEADER_LEN;
        }
        end += header.size();
    }
    most
}

/// Whether the batch at `position` begins below `least`. Then the offsets of the batch before it are wrong.
fn next_batch_overlaps(
    file: &dyn LogFile,
    position: u64,
    size: u64,
    least: Offset,
    limits: &Limits,
) -> io::Result<bool> {
    if position + HEADER_LEN as u64 > size {
        return Ok(false);
    }
    let mut bytes = [0; HEADER_LEN];
    limits.read(file, &mut bytes, position)?;
    Ok(BatchHeader::parse(&bytes).is_ok_and(|next| next.base_offset < least))
}

/// The valid batches in a buffer that begins with a batch.
struct CheckedBatches {
    /// Bytes of whole, undamaged batches below the bound.
    end: usize,
    /// The offset after them.
    next_offset: Offset,
    /// The leader epoch of the last one.
    last_epoch: LeaderEpoch,
    /// The flags that at least one of them has.
    attributes: Attributes,
    /// Whether offsets are missing before the last of these batches, and no later batch in the buffer
    /// confirms its offsets.
    is_after_gap: bool,
    /// The position of a damaged batch that ended the check, and the reason.
    damage: Option<(usize, BatchError)>,
}

/// Checks the checksums of the batches, and their order, because no checksum covers the offsets. Every read does
/// that: bytes can change at any time, and many readers check nothing.
fn check_batches(bytes: &[u8], from: Offset, limits: &Limits) -> CheckedBatches {
    let (mut end, mut next) = (0, None);
    let (mut last_epoch, mut attributes) = (LeaderEpoch::NONE, Attributes::default());
    // The last batch, if offsets are missing before it. Compaction leaves such gaps. A wrong offset looks the
    // same, but the next batch contradicts it.
    let mut after_gap: Option<(usize, Offset)> = None;
    let mut damage = None;
    while let Ok(header) = BatchHeader::parse(&bytes[end..]) {
        let (first, last) = (header.base_offset, header.last_offset());
        let least = next.unwrap_or(first);
        let out_of_place = |from, to| BatchError::OutOfPlace { first, last, from, to };
        if let Some(segment_end) = limits.segment_end.filter(|segment_end| last >= *segment_end) {
            damage = Some((end, out_of_place(least, segment_end)));
            break;
        }
        if first < least {
            damage = Some(match after_gap {
                Some((at, before)) => {
                    end = at;
                    next = Some(before);
                    (at, out_of_place(before, first))
                }
                None => (end, out_of_place(least, Offset(i64::MAX))),
            });
            break;
        }
        if header.size() > bytes.len() - end || last >= limits.below {
            break;
        }
        if !planted(Bug::DamageIsServed)
            && let Err(reason) = check_crc(&bytes[end..end + header.size()])
        {
            damage = Some((end, reason));
            break;
        }
        let expected = next.unwrap_or(from);
        after_gap = (first > expected).then_some((end, expected));
        end += header.size();
        next = Some(header.next_offset());
        last_epoch = header.leader_epoch;
        attributes.0 |= header.attributes.0;
    }
    let (next_offset, is_after_gap) = (next.unwrap_or(from), after_gap.is_some());
    CheckedBatches { end, next_offset, last_epoch, attributes, is_after_gap, damage }
}
