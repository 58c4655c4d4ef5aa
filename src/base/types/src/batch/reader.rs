//! Iterators over batches, and over the records of a batch.

use super::header::{HEADER_LEN, TimestampType, check_crc};
use super::record::{RecordView, take_record};
use super::{BatchError, BatchHeader};
use crate::compression::{Compression, INFLATED_BYTES_WITHOUT_PERMIT};

/// Iterates over consecutive batches, as in a log file or a fetch response. Ends after the first error. An
/// incomplete last batch is a [`BatchError::Truncated`].
#[derive(Debug, Clone)]
pub struct BatchIter<'a> {
    bytes: &'a [u8],
}

/// A complete batch, borrowed.
#[derive(Debug, Clone, Copy)]
pub struct BatchRef<'a> {
    /// The header.
    pub header: BatchHeader,
    /// All bytes of the batch.
    pub bytes: &'a [u8],
}

impl<'a> BatchIter<'a> {
    /// Iterates over the batches in `bytes`.
    pub const fn new(bytes: &'a [u8]) -> BatchIter<'a> {
        BatchIter { bytes }
    }

    /// The bytes that have not been processed yet.
    pub const fn remaining(&self) -> &'a [u8] {
        self.bytes
    }
}

impl<'a> Iterator for BatchIter<'a> {
    type Item = Result<BatchRef<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.bytes.is_empty() {
            return None;
        }
        let parsed = BatchHeader::parse(self.bytes).and_then(|header| {
            let truncated = BatchError::Truncated { needed: header.size(), available: self.bytes.len() };
            let (bytes, rest) = self.bytes.split_at_checked(header.size()).ok_or(truncated)?;
            Ok((BatchRef { header, bytes }, rest))
        });
        match parsed {
            Ok((batch, rest)) => {
                self.bytes = rest;
                Some(Ok(batch))
            }
            Err(error) => {
                self.bytes = &[];
                Some(Err(error))
            }
        }
    }
}

impl<'a> BatchRef<'a> {
    /// Checks the checksum.
    pub fn verify(&self) -> Result<(), BatchError> {
        check_crc(self.bytes).map(drop)
    }

    /// Iterates over the records. A compressed batch is decompressed into `scratch`, with at most
    /// `max_inflated` bytes; the previous contents are lost. The checksum is not checked: see
    /// [`BatchRef::verify`].
    ///
    /// Errors: the codec is unknown, or the records are larger than `max_inflated` when decompressed.
    pub fn records<'s>(
        &self,
        scratch: &'s mut Vec<u8>,
        max_inflated: usize,
    ) -> Result<Records<'s>, BatchError>
    where
        'a: 's,
    {
        let body = &self.bytes[HEADER_LEN..];
        let rest: &'s [u8] = match self.header.attributes.compression()? {
            Compression::None => body,
            codec => {
                codec.inflate(body, scratch, max_inflated)?;
                scratch
            }
        };
        Ok(Records { header: self.header, rest, next: 0, least_delta: 0 })
    }

    /// Passes the records to `walk`. For servers with many callers: large batches need a permit
    /// ([`Compression::inflate_with_permit`]), and the memory of `scratch` is freed afterwards. `walk` must
    /// not wait for anything.
    pub fn walk_with_permit<T>(
        &self,
        scratch: &mut Vec<u8>,
        max_inflated: usize,
        walk: impl FnOnce(Records<'_>) -> Result<T, BatchError>,
    ) -> Result<T, BatchError> {
        let body = &self.bytes[HEADER_LEN..];
        let records = |rest| Records { header: self.header, rest, next: 0, least_delta: 0 };
        match self.header.attributes.compression()? {
            Compression::None => walk(records(body)),
            codec => {
                let _permit = codec.inflate_with_permit(body, scratch, max_inflated)?;
                let done = walk(records(scratch));
                // Free the memory before the permit is dropped.
                scratch.clear();
                scratch.shrink_to(INFLATED_BYTES_WITHOUT_PERMIT);
                done
            }
        }
    }
}

/// Iterates over the records of one batch, in order. Ends after the first malformed record.
#[derive(Debug, Clone)]
pub struct Records<'a> {
    header: BatchHeader,
    rest: &'a [u8],
    next: i32,
    /// The minimum offset delta of the next record. Compaction leaves gaps, but keeps the order.
    least_delta: i32,
}

/// The position of an iteration over a batch's records, without the bytes. For a caller that owns the bytes
/// and borrows one record at a time.
#[derive(Debug, Clone, Copy)]
pub struct RecordsPosition {
    remaining: usize,
    next: i32,
    least_delta: i32,
}

impl<'a> Records<'a> {
    /// Iterates over the records in `body`, which is already decompressed.
    pub const fn of(header: BatchHeader, body: &'a [u8]) -> Records<'a> {
        Records { header, rest: body, next: 0, least_delta: 0 }
    }

    /// The number of processed bytes of `body`, with which the iteration started.
    pub(super) const fn walked(&self, body: &[u8]) -> usize {
        body.len() - self.rest.len()
    }

    /// The current position.
    #[inline]
    pub fn position(&self) -> RecordsPosition {
        RecordsPosition { remaining: self.rest.len(), next: self.next, least_delta: self.least_delta }
    }

    /// Continues an iteration. `records` must be the bytes with which the iteration started, decompressed if
    /// necessary.
    #[inline]
    pub fn resume(header: &BatchHeader, records: &'a [u8], position: RecordsPosition) -> Records<'a> {
        let walked = records.len().saturating_sub(position.remaining);
        let rest = &records[walked..];
        Records { header: *header, rest, next: position.next, least_delta: position.least_delta }
    }
}

impl Records<'_> {
    /// Ends the iteration. After a malformed record, the start of the next record is unknown.
    #[cold]
    fn stop(&mut self, index: i32, what: &'static str) -> BatchError {
        self.next = i32::MAX;
        self.rest = &[];
        BatchError::Record { index, what }
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let index = self.next;
        if index >= self.header.record_count {
            let trailing = std::mem::take(&mut self.rest).len();
            return (trailing > 0).then_some(Err(BatchError::TrailingBytes(trailing)));
        }
        self.next += 1;
        let record = match take_record(&mut self.rest) {
            Ok(record)
                if record.offset_delta < self.least_delta
                    || record.offset_delta > self.header.last_offset_delta =>
            {
                return Some(Err(self.stop(index, "its offset is out of order")));
            }
            Ok(record) => record,
            Err(what) => return Some(Err(self.stop(index, what))),
        };
        self.least_delta = record.offset_delta.saturating_add(1);
        let timestamp = match self.header.attributes.timestamp_type() {
            TimestampType::LogAppendTime => self.header.max_timestamp,
            TimestampType::CreateTime => record.timestamp(&self.header),
        };
        Some(Ok(RecordView {
            offset: self.header.base_offset.advance(i64::from(record.offset_delta)),
            timestamp,
            key: record.key,
            value: record.value,
            headers: record.headers,
        }))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        // The count cannot be trusted, so it must not determine an allocation.
        (0, usize::try_from(self.header.record_count.saturating_sub(self.next)).ok())
    }
}
