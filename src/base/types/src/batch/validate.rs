//! The checks that a leader makes before it appends a batch.

use super::header::{HEADER_LEN, TimestampType, check_crc, seal};
use super::record::take_record;
use super::{BatchError, BatchHeader, BatchRef, RecordView, Retained};
use crate::compression::Compression;
use crate::{ProducerId, Timestamp, message_id};
use bytes::Bytes;
use std::cell::RefCell;

/// The limits for a batch.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The maximum size of the batch as it is sent, in bytes: `max.message.bytes`.
    pub max_batch_bytes: usize,
    /// The maximum size of the decompressed records, in bytes.
    pub max_inflated_bytes: usize,
    /// The maximum number of records.
    pub max_records: usize,
    /// Whether each record must have a key, as in a compacted topic.
    pub keys_required: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            max_batch_bytes: 1_048_588,
            max_inflated_bytes: 64 << 20,
            max_records: 1 << 20,
            keys_required: false,
        }
    }
}

/// The maximum size of the buffer that a thread keeps between two batches. The memory of a larger buffer is
/// freed.
const MAX_KEPT_SCRATCH: usize = 1 << 20;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A batch that has passed all checks. A leader only appends such batches.
#[derive(Debug, Clone)]
pub struct ValidBatch {
    pub(super) header: BatchHeader,
    pub(super) bytes: Bytes,
    pub(super) has_message_ids: bool,
}

/// The sender of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    Producer,
    Internal,
}

impl ValidBatch {
    /// Checks that `bytes` is exactly one valid batch of a producer: size, magic, checksum, codec, flags,
    /// producer fields and counts. Also checks that the records fill the batch and have consecutive offsets.
    ///
    /// These are the checks of Kafka's brokers (`LogValidator`, `DefaultRecord#readFrom`). Some of Kafka's clients
    /// send a wrong largest timestamp. Then the header is corrected in a copy of the batch. Epoch and sequence
    /// mean nothing without a producer id, and are not checked then.
    ///
    /// Errors: a [`BatchError`], whose [`code`](BatchError::code) is one of `CORRUPT_BATCH`,
    /// `MESSAGE_TOO_LARGE`, `INVALID_TIMESTAMP`, `INVALID_REQUEST` (a record without a key where keys are
    /// required) and `UNSUPPORTED_COMPRESSION`.
    pub fn check(bytes: Bytes, limits: &Limits) -> Result<ValidBatch, BatchError> {
        Self::check_from(Sender::Producer, bytes, limits)
    }

    /// Like [`check`](Self::check), for a batch that a service of the cluster wrote. Control batches
    /// (transaction markers) are accepted too.
    pub fn check_internal(bytes: Bytes, limits: &Limits) -> Result<ValidBatch, BatchError> {
        Self::check_from(Sender::Internal, bytes, limits)
    }

    fn check_from(sender: Sender, bytes: Bytes, limits: &Limits) -> Result<ValidBatch, BatchError> {
        if bytes.len() > limits.max_batch_bytes {
            return Err(BatchError::TooLarge { size: bytes.len(), limit: limits.max_batch_bytes });
        }
        let header = check_crc(&bytes)?;
        let codec = check_header(sender, &header, limits)?;
        let body = &bytes[HEADER_LEN..];
        let (max_timestamp, has_message_ids) = match codec {
            Compression::None => check_records(&header, body, limits)?,
            codec => {
                let check = |records: &[u8]| check_records(&header, records, limits);
                inflated(codec, body, limits.max_inflated_bytes, check)?
            }
        };
        if max_timestamp == header.max_timestamp {
            return Ok(ValidBatch { header, bytes, has_message_ids });
        }
        let mut bytes = bytes.to_vec();
        let header = seal(&mut bytes, BatchHeader { max_timestamp, ..header });
        Ok(ValidBatch { header, bytes: bytes.into(), has_message_ids })
    }

    /// The header as it was sent.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Whether a record had a message id when the batch was checked.
    pub fn has_message_ids(&self) -> bool {
        self.has_message_ids
    }

    /// All bytes of the batch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The bytes after the header.
    pub fn body(&self) -> &[u8] {
        &self.bytes[HEADER_LEN..]
    }

    /// The batch, borrowed.
    pub fn as_ref(&self) -> BatchRef<'_> {
        BatchRef { header: self.header, bytes: &self.bytes }
    }

    /// The batch with only the records for which `keep` is true, as compaction would leave it. It keeps its offsets and
    /// sequences, also if no record is left.
    pub fn retained(
        &self,
        max_inflated: usize,
        keep: impl FnMut(&RecordView<'_>) -> bool,
    ) -> Result<ValidBatch, BatchError> {
        let bytes = match self.as_ref().retain(None, max_inflated, &mut Vec::new(), keep)? {
            Retained::All => return Ok(self.clone()),
            Retained::Some(bytes) => bytes,
            Retained::None => self.as_ref().emptied(),
        };
        Ok(ValidBatch { header: BatchHeader::parse(&bytes)?, bytes, has_message_ids: self.has_message_ids })
    }

    /// Compresses the records with another codec. Only the length, the codec and the checksum of the batch
    /// change.
    ///
    /// Errors: [`BatchError::TooLarge`] if the result is larger than allowed.
    pub fn recompressed(&self, to: Compression, limits: &Limits) -> Result<ValidBatch, BatchError> {
        let from = self.header.attributes.compression()?;
        if from == to {
            return Ok(self.clone());
        }
        let mut bytes = vec![0; HEADER_LEN];
        let mut pack = |records: &[u8]| {
            to.compress(records, &mut bytes)
                .expect("compressing memory into memory does no I/O that could fail");
            Ok(())
        };
        match from {
            Compression::None => pack(self.body())?,
            from => inflated(from, self.body(), limits.max_inflated_bytes, pack)?,
        }
        if bytes.len() > limits.max_batch_bytes {
            return Err(BatchError::TooLarge { size: bytes.len(), limit: limits.max_batch_bytes });
        }
        let attributes = self.header.attributes.with_compression(to);
        let header = seal(&mut bytes, BatchHeader { attributes, ..self.header });
        Ok(ValidBatch { header, bytes: Bytes::from(bytes), has_message_ids: self.has_message_ids })
    }
}

/// Decompresses into this thread's buffer and passes the result to `use_records`. Waits for a permit if the
/// data is large.
fn inflated<T>(
    codec: Compression,
    body: &[u8],
    limit: usize,
    use_records: impl FnOnce(&[u8]) -> Result<T, BatchError>,
) -> Result<T, BatchError> {
    SCRATCH.with_borrow_mut(|scratch| {
        let permit = codec.inflate_with_permit(body, scratch, limit);
        let done = match &permit {
            Ok(_) => use_records(scratch),
            Err(error) => Err(error.clone().into()),
        };
        // Free the memory before the permit is dropped.
        scratch.clear();
        scratch.shrink_to(MAX_KEPT_SCRATCH);
        done
    })
}

fn check_header(sender: Sender, header: &BatchHeader, limits: &Limits) -> Result<Compression, BatchError> {
    let codec = header.attributes.compression()?;
    let (count, last_offset_delta) = (header.record_count, header.last_offset_delta);
    // The parser has checked that neither value is negative.
    if count < 1 || count - 1 != last_offset_delta {
        return Err(BatchError::Count { count, last_offset_delta });
    }
    if count as usize > limits.max_records {
        return Err(BatchError::TooManyRecords { count, limit: limits.max_records });
    }
    if header.attributes.is_control() && sender == Sender::Producer {
        return Err(BatchError::Control);
    }
    if header.attributes.has_delete_horizon() {
        return Err(BatchError::DeleteHorizon);
    }
    if header.attributes.timestamp_type() == TimestampType::LogAppendTime {
        return Err(BatchError::LogAppendTime);
    }
    let (epoch, sequence) = (header.producer_epoch, header.base_sequence);
    let coherent = if header.producer_id.is_some() {
        // A transaction marker has its producer's id and epoch, but no sequence number.
        epoch.get() >= 0 && (sequence.get() >= 0 || header.attributes.is_control())
    } else {
        header.producer_id == ProducerId::NONE && !header.attributes.is_transactional()
    };
    if coherent { Ok(codec) } else { Err(BatchError::ProducerFields) }
}

/// Checks the records. Returns their largest timestamp, and whether any has a message id.
fn check_records(
    header: &BatchHeader,
    mut rest: &[u8],
    limits: &Limits,
) -> Result<(Timestamp, bool), BatchError> {
    let mut has_message_ids = false;
    let mut max_timestamp = Timestamp(i64::MIN);
    for index in 0..header.record_count {
        let record = take_record(&mut rest).map_err(|what| BatchError::Record { index, what })?;
        if record.offset_delta != index {
            return Err(BatchError::Record { index, what: "its offset is out of order" });
        }
        if limits.keys_required && record.key.is_none() && !header.attributes.is_control() {
            return Err(BatchError::NoKey(index));
        }
        if !record.headers.is_empty() {
            let id =
                message_id::requested(record.headers.iter()).map_err(|_| BatchError::MessageId(index))?;
            has_message_ids |= id.is_some();
        }
        max_timestamp = max_timestamp.max(record.timestamp(header));
    }
    if !rest.is_empty() {
        return Err(BatchError::TrailingBytes(rest.len()));
    }
    Ok((max_timestamp, has_message_ids))
}
