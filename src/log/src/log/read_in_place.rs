//! Finds batches that the kernel can send from the page cache, so that the broker need not copy them (ADR 44).
//!
//! Only the usual case is handled here. Whatever else is found ends the result, and [`Log::read`] then deals
//! with it.

use super::read::{Hint, MAX_READ_BYTES, ReadBound};
use super::{Lifecycle, Log};
use crate::segment::Segment;
use crate::storage::LogFile;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_core::Offset;
use thalweg_core::batch::{BatchHeader, HEADER_LEN};
use thalweg_core::stored_read::FileRange;

/// Fewer bytes than this are cheaper to copy.
const MIN_BYTES: usize = 64 << 10;
/// Reading one header by itself costs about as much as copying this many bytes.
const BYTES_PER_HEADER: usize = 4 << 10;

/// Whole batches without a gap, which are still in their file.
#[derive(Debug)]
pub struct BatchesInPlace {
    /// The offset after the batches.
    pub next_offset: Offset,
    /// The number of their records.
    pub records: u64,
    /// Keeps the file from being shortened after its deletion.
    segment: Arc<Segment>,
    file: Arc<dyn LogFile>,
    /// [`Segment::cuts`] before the headers were read.
    cuts: u64,
    position: u64,
    len: usize,
    has_transactions: bool,
}

impl FileRange for BatchesInPlace {
    fn size(&self) -> usize {
        self.len
    }

    fn send(&self, sent: usize, socket: BorrowedFd<'_>) -> io::Result<usize> {
        if self.segment.cuts() != self.cuts {
            return Err(io::Error::other("the log was cut while its records were sent"));
        }
        self.file.send(socket, self.position + sent as u64, self.len - sent)
    }
}

impl BatchesInPlace {
    /// Adds the following batches, as long as they end below `below` and within `max_bytes`. `None` if the batches
    /// are too small.
    fn extend(&mut self, below: Offset, max_bytes: usize) -> Option<()> {
        let (mut bytes, mut headers) = ([0; HEADER_LEN], 0);
        while self.len + HEADER_LEN <= max_bytes
            && self.file.read_cached(&mut bytes, self.position + self.len as u64)
            && let Ok(header) = BatchHeader::parse(&bytes)
            && header.base_offset == self.next_offset
            && header.last_offset() < below
            && header.size() <= max_bytes - self.len
        {
            self.len += header.size();
            self.next_offset = header.next_offset();
            self.records += u64::from(header.record_count.unsigned_abs());
            self.has_transactions |= header.attributes.is_transactional();
            headers += 1;
            if headers * BYTES_PER_HEADER > self.len + MIN_BYTES {
                return None;
            }
        }
        (self.len >= MIN_BYTES).then_some(())
    }
}

impl Log {
    /// Like [`Log::read`] with [`ReadBound::Stored`] or [`ReadBound::StoredStable`], but reads only the headers.
    ///
    /// `None` unless many bytes of large batches begin at `from`, have their headers in the page cache, and had
    /// their checksums checked. With [`ReadBound::StoredStable`] also if one of them is aborted.
    pub fn read_in_place(&self, from: Offset, max_bytes: usize, bound: ReadBound) -> Option<BatchesInPlace> {
        let generation = self.generation.load(Ordering::Acquire);
        // Read the bound before the list of segments, so that the segments contain all records below it.
        let below = match bound {
            ReadBound::Stored => self.high_watermark(),
            ReadBound::StoredStable => self.last_stable_offset(),
            _ => return None,
        };
        let segments = self.segments();
        let at = segments.partition_point(|segment| segment.base() <= from).checked_sub(1)?;
        let (segment, next) = (&segments[at], segments.get(at + 1));
        let is_readable = self.lifecycle() != Lifecycle::Deleted && !segment.is_foreign();
        if !is_readable || from < self.log_start_offset() || from >= below {
            return None;
        }
        self.make_room_for_files();
        let position = match self.take_hint(generation, segment.base(), from) {
            Some(position) => position,
            None => segment.locate(from).ok()??.position,
        };
        let mut found = BatchesInPlace {
            next_offset: from,
            records: 0,
            segment: Arc::clone(segment),
            file: segment.file().ok()?,
            cuts: segment.cuts(),
            position,
            len: 0,
            has_transactions: false,
        };
        let checked = segment.verified().min(segment.size()).saturating_sub(position);
        let max_bytes = max_bytes.min(MAX_READ_BYTES).min(checked.try_into().unwrap_or(usize::MAX));
        found.extend(next.map_or(below, |next| below.min(next.base())), max_bytes)?;
        let has_aborted = bound == ReadBound::StoredStable
            && found.has_transactions
            && !self.aborted_between(&segments, at, from, found.next_offset).ok()?.is_empty();
        let is_unchanged =
            generation.is_multiple_of(2) && self.generation.load(Ordering::Acquire) == generation;
        let (offset, position) = (found.next_offset, position + found.len as u64);
        self.leave_hint(Hint { generation, segment: segment.base(), offset, position });
        (is_unchanged && !has_aborted).then_some(found)
    }
}
