//! Rewrites a batch with message ids into the form in which it is stored (design/writes.md).

use super::header::{HEADER_LEN, seal};
use super::record::put_record;
use super::{BatchError, BatchHeader, Header, RecordView, Records, ValidBatch};
use crate::compression::Compression;
use crate::message_id::{self, IdFingerprint, Repeat, STORED_AT_HEADER, STORED_ID_HEADER};
use crate::{Offset, Timestamp};

/// The largest batch that all readers accept, with and without compression.
const MAX_BYTES: usize = 64 << 20;
/// The base timestamp of a batch that is empty because all its records were repeats.
const ONLY_REPEATS: Timestamp = Timestamp(-2);

impl BatchHeader {
    /// Whether the batch never had a stored record, because all were repeats.
    pub fn has_only_repeats(&self) -> bool {
        self.record_count == 0 && self.base_timestamp == ONLY_REPEATS
    }
}

impl ValidBatch {
    /// Passes the index, the id and the fingerprint of each record with a message id to `each`.
    pub fn each_message_id(
        &self,
        mut each: impl FnMut(u32, &str, Option<IdFingerprint>),
    ) -> Result<(), BatchError> {
        self.walk_from_zero(|records| {
            for record in records {
                let record = record?;
                if let Ok(Some(id)) = message_id::requested(record.headers.iter()) {
                    each(record.offset.get() as u32, id, IdFingerprint::requested(record.headers.iter()));
                }
            }
            Ok(())
        })
    }

    /// The batch as it is stored at offset `base` and time `now`. The `repeats` leave gaps, so that the other
    /// records keep their offsets and sequences.
    ///
    /// Errors: [`BatchError::TooLarge`] if the added headers make the batch too large for readers.
    pub fn with_stored_ids(
        &self,
        repeats: &[Repeat],
        base: Offset,
        now: Timestamp,
    ) -> Result<ValidBatch, BatchError> {
        self.walk_from_zero(|records| {
            let mut header = BatchHeader { record_count: 0, max_timestamp: Timestamp::NONE, ..self.header };
            let mut body = Vec::with_capacity(self.bytes.len());
            for record in records {
                let record = record?;
                if Repeat::find(repeats, record.offset.get() as u32).is_none() {
                    put_stored(&mut body, &header, &record, base, now);
                    check_size(body.len())?;
                    header.record_count += 1;
                    header.max_timestamp = header.max_timestamp.max(record.timestamp);
                }
            }
            assemble(header, &body)
        })
    }

    /// Passes the records to `walk`, with their indexes as offsets. A producer can send any base offset.
    fn walk_from_zero<T>(
        &self,
        walk: impl FnOnce(Records<'_>) -> Result<T, BatchError>,
    ) -> Result<T, BatchError> {
        let mut batch = self.as_ref();
        batch.header.base_offset = Offset::ZERO;
        batch.walk_with_permit(&mut Vec::new(), MAX_BYTES, walk)
    }
}

/// Appends a record whose offset is its index. Its message id is replaced with the headers of a stored id.
fn put_stored(
    body: &mut Vec<u8>,
    batch: &BatchHeader,
    record: &RecordView<'_>,
    base: Offset,
    now: Timestamp,
) {
    let index = record.offset.get();
    let stored_at = message_id::stored_at(now, base.advance(index));
    let fingerprint = IdFingerprint::requested(record.headers.iter()).as_ref().map(ToString::to_string);
    let mut headers = Vec::from_iter(record.headers.iter());
    if let Ok(Some(id)) = message_id::requested(record.headers.iter()) {
        headers.retain(|header| !message_id::is_own(header));
        headers.push(Header { key: STORED_ID_HEADER.as_bytes(), value: Some(id.as_bytes()) });
        headers.push(Header { key: STORED_AT_HEADER.as_bytes(), value: Some(stored_at.as_bytes()) });
        headers.extend(fingerprint.as_deref().map(message_id::stored_fingerprint_header));
    }
    let timestamp_delta = record.timestamp.as_millis().wrapping_sub(batch.base_timestamp.as_millis());
    put_record(body, timestamp_delta, index as i32, record.key, record.value, &headers);
}

/// Builds a batch from its header and its uncompressed records.
fn assemble(mut header: BatchHeader, body: &[u8]) -> Result<ValidBatch, BatchError> {
    if header.record_count == 0 {
        header.attributes = header.attributes.with_compression(Compression::None);
        header.base_timestamp = ONLY_REPEATS;
    }
    let mut bytes = vec![0; HEADER_LEN];
    match header.attributes.compression()? {
        Compression::None => bytes.extend_from_slice(body),
        codec => codec.compress(body, &mut bytes).expect("compressing into memory does no I/O"),
    }
    check_size(bytes.len())?;
    let header = seal(&mut bytes, header);
    Ok(ValidBatch { header, bytes: bytes.into(), has_message_ids: false })
}

fn check_size(size: usize) -> Result<(), BatchError> {
    if size > MAX_BYTES { Err(BatchError::TooLarge { size, limit: MAX_BYTES }) } else { Ok(()) }
}
