//! Reads the batches of a segment's file one after another, with or without their checksums.

use crate::storage::LogFile;
use std::io;
use thalweg_types::Offset;
use thalweg_types::batch::{BatchError, BatchHeader, HEADER_LEN, check_crc};

/// Bytes that are read at a time if whole batches are needed.
const WINDOW_CHECKED: usize = 1 << 20;
/// Bytes that are read at a time if only headers are needed. This is enough for many small batches, and
/// wastes little on a large one.
const WINDOW_HEADERS: usize = 16 << 10;

/// A batch that the scan found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scanned {
    pub header: BatchHeader,
    /// The start of the batch in the file.
    pub position: u64,
}

impl Scanned {
    /// The end of the batch in the file.
    pub fn end(&self) -> u64 {
        self.position + self.header.size() as u64
    }
}

/// Why the scan stopped before the end.
#[derive(Debug)]
pub(crate) enum ScanError {
    Io(io::Error),
    /// No whole, undamaged batch begins at `position`.
    Bad {
        position: u64,
        reason: BatchError,
    },
}

impl From<io::Error> for ScanError {
    fn from(err: io::Error) -> Self {
        ScanError::Io(err)
    }
}

/// A scan. Its memory is limited by the largest batch that fits into the file.
pub(crate) struct BatchScan<'a> {
    file: &'a dyn LogFile,
    position: u64,
    end: u64,
    checked: bool,
    /// The lowest allowed base offset of the next batch. `None` if the order is not checked.
    least: Option<Offset>,
    window: Vec<u8>,
    window_start: u64,
}

impl<'a> BatchScan<'a> {
    /// Scans the headers of the batches in `[start, end)`.
    pub fn headers(file: &'a dyn LogFile, start: u64, end: u64) -> Self {
        BatchScan {
            file,
            position: start,
            end,
            checked: false,
            least: None,
            window: Vec::new(),
            window_start: 0,
        }
    }

    /// Also rejects batches that begin below `least` or below the end of the previous batch.
    pub fn in_order(self, least: Offset) -> Self {
        BatchScan { least: Some(least), ..self }
    }

    /// Scans the batches in `[start, end)` and checks their checksums.
    pub fn checked(file: &'a dyn LogFile, start: u64, end: u64) -> Self {
        BatchScan { checked: true, ..BatchScan::headers(file, start, end) }
    }

    /// The next batch. `None` only at the exact end.
    pub fn next(&mut self) -> Result<Option<Scanned>, ScanError> {
        let position = self.position;
        if position >= self.end {
            return Ok(None);
        }
        let left = self.end - position;
        let bad = |reason| ScanError::Bad { position, reason };
        if left < HEADER_LEN as u64 {
            return Err(bad(BatchError::Truncated { needed: HEADER_LEN, available: left as usize }));
        }
        let header = BatchHeader::parse(self.bytes(position, HEADER_LEN)?).map_err(bad)?;
        if header.size() as u64 > left {
            return Err(bad(BatchError::Truncated { needed: header.size(), available: left as usize }));
        }
        if let Some(least) = self.least {
            if header.base_offset < least {
                let (first, last) = (header.base_offset, header.last_offset());
                return Err(bad(BatchError::OutOfPlace { first, last, from: least, to: Offset(i64::MAX) }));
            }
            self.least = Some(header.next_offset());
        }
        if self.checked {
            check_crc(self.bytes(position, header.size())?).map_err(bad)?;
        }
        let scanned = Scanned { header, position };
        self.position = scanned.end();
        Ok(Some(scanned))
    }

    /// The bytes of the batch that [`BatchScan::next`] has just returned.
    pub fn batch(&mut self, scanned: &Scanned) -> io::Result<&[u8]> {
        self.bytes(scanned.position, scanned.header.size())
    }

    /// `len` bytes at `position`. They must be before the end.
    fn bytes(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        let held = self.window_start..self.window_start + self.window.len() as u64;
        if position < held.start || position + len as u64 > held.end {
            let window = if self.checked { WINDOW_CHECKED } else { WINDOW_HEADERS };
            let want = (self.end - position).min(len.max(window) as u64) as usize;
            self.window.resize(want, 0);
            self.window_start = position;
            if let Err(err) = self.file.read_exact_at(&mut self.window, position) {
                self.window.clear();
                return Err(err);
            }
        }
        let at = (position - self.window_start) as usize;
        Ok(&self.window[at..at + len])
    }
}
