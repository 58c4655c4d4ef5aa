//! Finds the intact batches of a damaged file, also those after the damage.

use super::{BatchScan, ScanError, Scanned};
use crate::storage::LogFile;
use std::io;
use std::ops::Range;
use thalweg_types::Offset;
use thalweg_types::batch::{BatchHeader, HEADER_LEN};

/// Bytes that are searched at a time for the start of a batch.
const SEARCH_BYTES: usize = 256 << 10;

/// A batch with a correct checksum at a plausible offset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Intact {
    pub batch: Scanned,
    /// No record is missing from this offset up to the batch. It is below the batch if compaction left a gap.
    pub from: Offset,
}

/// Reads a file in order, and skips what is damaged.
pub(crate) struct IntactBatches<'a> {
    file: &'a dyn LogFile,
    size: u64,
    scan: BatchScan<'a>,
    /// From the end of the last batch to the offset below which records may be missing.
    offsets: Range<Offset>,
    may_have_gaps: bool,
    /// Whether bytes were skipped since the last batch.
    has_skipped: bool,
}

impl<'a> IntactBatches<'a> {
    /// Reads these `bytes` of a file. They begin with the first of `offsets`. A batch above `offsets` must
    /// follow the previous one without a gap. `may_have_gaps` says whether the records may have been
    /// compacted.
    pub fn new(
        file: &'a dyn LogFile,
        bytes: Range<u64>,
        offsets: Range<Offset>,
        may_have_gaps: bool,
    ) -> Self {
        let scan = BatchScan::checked(file, bytes.start, bytes.end);
        IntactBatches { file, size: bytes.end, scan, offsets, may_have_gaps, has_skipped: false }
    }

    /// The next intact batch. `None` at the end.
    pub fn next(&mut self) -> io::Result<Option<Intact>> {
        loop {
            match self.scan.next() {
                Ok(None) => return Ok(None),
                Ok(Some(batch)) if self.is_in_place(&batch)? => {
                    let from = if self.has_skipped { batch.header.base_offset } else { self.offsets.start };
                    (self.offsets.start, self.has_skipped) = (batch.header.next_offset(), false);
                    return Ok(Some(Intact { batch, from }));
                }
                Ok(Some(_)) => {}
                Err(ScanError::Io(err)) => return Err(err),
                Err(ScanError::Bad { position, .. }) => {
                    self.scan = BatchScan::checked(self.file, self.after_damage(position)?, self.size);
                }
            }
            self.has_skipped = true;
        }
    }

    /// The bytes of the batch that [`IntactBatches::next`] has just returned.
    pub fn bytes(&mut self, intact: &Intact) -> io::Result<&[u8]> {
        self.scan.batch(&intact.batch)
    }

    /// No checksum covers the offset of a batch. So after a gap, the next batch must not contradict it.
    fn is_in_place(&self, batch: &Scanned) -> io::Result<bool> {
        let (base, end) = (batch.header.base_offset, batch.header.next_offset());
        if base == self.offsets.start {
            return Ok(true);
        }
        if !(self.has_skipped || self.may_have_gaps) || !self.offsets.contains(&base) {
            return Ok(false);
        }
        let next = self.header_at(batch.end())?.map(|next| next.header.base_offset);
        Ok(next.is_none_or(|next| next == end || (self.may_have_gaps && next > end)))
    }

    /// Where the next batch may begin after the damaged one at `position`. The end if there is none.
    fn after_damage(&self, position: u64) -> io::Result<u64> {
        let is_wanted = |header: &BatchHeader| self.offsets.contains(&header.base_offset);
        // Trust the length first, because a record may contain a batch.
        if let Some(damaged) = self.header_at(position)?
            && (damaged.end() == self.size || self.header_at(damaged.end())?.is_some())
        {
            return Ok(damaged.end());
        }
        let (mut window, mut start) = (Vec::new(), position + 1);
        while self.size.saturating_sub(start) >= HEADER_LEN as u64 {
            let left = usize::try_from(self.size - start).unwrap_or(usize::MAX);
            window.resize(left.min(SEARCH_BYTES), 0);
            self.file.read_exact_at(&mut window, start)?;
            let is_start = |bytes: &[u8]| BatchHeader::parse(bytes).is_ok_and(|header| is_wanted(&header));
            if let Some(found) = window.windows(HEADER_LEN).position(is_start) {
                return Ok(start + found as u64);
            }
            start += (window.len() - HEADER_LEN + 1) as u64;
        }
        Ok(self.size)
    }

    fn header_at(&self, position: u64) -> io::Result<Option<Scanned>> {
        match BatchScan::headers(self.file, position, self.size).next() {
            Ok(found) => Ok(found),
            Err(ScanError::Bad { .. }) => Ok(None),
            Err(ScanError::Io(err)) => Err(err),
        }
    }
}
