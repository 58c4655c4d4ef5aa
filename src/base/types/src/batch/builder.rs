//! Builds a batch in the stored format, one record at a time.

use super::header::{Attributes, HEADER_LEN, check_size, seal};
use super::record::{Header, body_len, put_record};
use super::{BatchError, BatchHeader, varint};
use crate::compression::Compression;
use crate::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use bytes::Bytes;

/// The maximum size of the buffer that is allocated in advance, in bytes.
const MAX_RESERVE: usize = 1 << 20;

/// The producer fields of a batch, for idempotence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerStamp {
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the first record.
    pub base_sequence: Sequence,
    /// Whether the batch is part of a transaction.
    pub transactional: bool,
}

impl ProducerStamp {
    /// No idempotent producer.
    pub const NONE: ProducerStamp = ProducerStamp {
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        transactional: false,
    };
}

/// Collects records. Each record is encoded once, into a buffer with room for the header at its start.
#[derive(Debug)]
pub struct BatchBuilder {
    compression: Compression,
    size_limit: usize,
    buffer: Vec<u8>,
    count: i32,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
}

impl BatchBuilder {
    /// A builder for a batch with about `size_limit` uncompressed bytes. The first record always fits,
    /// whatever its size.
    pub fn new(compression: Compression, size_limit: usize) -> BatchBuilder {
        BatchBuilder::with_buffer(compression, size_limit, Vec::with_capacity(size_limit.min(MAX_RESERVE)))
    }

    /// Like [`new`](Self::new), but reuses a buffer.
    pub fn with_buffer(compression: Compression, size_limit: usize, mut buffer: Vec<u8>) -> BatchBuilder {
        buffer.clear();
        buffer.resize(HEADER_LEN, 0);
        BatchBuilder {
            compression,
            size_limit,
            buffer,
            count: 0,
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
        }
    }

    /// Whether the record fits into the batch. Always true for the first record.
    #[inline]
    pub fn has_room_for(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header<'_>]) -> bool {
        // Assumes the maximum length of the deltas. A few bytes do not matter here.
        self.count == 0
            || (self.count < i32::MAX
                && self.buffer.len() + 5 + body_len(i64::MAX, i32::MAX, key, value, headers)
                    <= self.size_limit)
    }

    /// Appends a record and returns its index in the batch.
    #[inline]
    pub fn append(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header<'_>],
    ) -> i32 {
        let delta = self.count;
        if delta == 0 {
            self.base_timestamp = timestamp;
            self.max_timestamp = timestamp;
        } else if timestamp > self.max_timestamp {
            self.max_timestamp = timestamp;
        }
        // The subtraction wraps, as in Kafka's clients. The addition in the reader wraps back, so a batch can
        // hold any two timestamps.
        let timestamp_delta = timestamp.as_millis().wrapping_sub(self.base_timestamp.as_millis());
        put_record(&mut self.buffer, timestamp_delta, delta, key, value, headers);
        self.count += 1;
        delta
    }

    /// The current uncompressed size including the header, in bytes.
    pub fn len(&self) -> usize {
        self.buffer.len()
    }

    /// The current number of records.
    pub const fn record_count(&self) -> i32 {
        self.count
    }

    /// Whether the batch has no records.
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Finishes the batch, with base offset 0 and without a leader epoch. Without records the result is a
    /// batch that no leader accepts.
    ///
    /// Panics if the batch has 2 GiB or more. Callers limit records and batches to much less with
    /// `max.request.size`.
    pub fn finish(self, stamp: ProducerStamp) -> Bytes {
        let attributes = Attributes::new(self.compression, stamp.transactional);
        self.finish_as(attributes, stamp)
    }

    /// Like [`finish`](Self::finish), for a control batch. Only brokers write control batches.
    pub fn finish_control(self, stamp: ProducerStamp) -> Bytes {
        let attributes = Attributes::new(self.compression, stamp.transactional).with_control();
        self.finish_as(attributes, stamp)
    }

    fn finish_as(self, attributes: Attributes, stamp: ProducerStamp) -> Bytes {
        let mut bytes = self.buffer;
        if self.compression != Compression::None {
            // Text usually shrinks to half its size or less. If not, the buffer grows.
            let mut packed = Vec::with_capacity(HEADER_LEN + bytes.len() / 2);
            packed.resize(HEADER_LEN, 0);
            self.compression
                .compress(&bytes[HEADER_LEN..], &mut packed)
                .expect("compressing memory into memory does no I/O that could fail");
            bytes = packed;
        }
        let header = BatchHeader {
            base_offset: Offset::ZERO,
            batch_length: 0,
            leader_epoch: LeaderEpoch::NONE,
            crc: 0,
            attributes,
            last_offset_delta: (self.count - 1).max(0),
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id: stamp.producer_id,
            producer_epoch: stamp.producer_epoch,
            base_sequence: stamp.base_sequence,
            record_count: self.count,
        };
        seal(&mut bytes, header);
        Bytes::from(bytes)
    }
}

/// Replaces the producer id, the epoch, the sequence and the transactional flag of a batch. Computes a new
/// checksum without checking the old one, because this process has built `batch`.
///
/// Errors: `batch` is not exactly one batch.
pub fn restamp(batch: &Bytes, stamp: ProducerStamp) -> Result<Bytes, BatchError> {
    let mut header = BatchHeader::parse(batch)?;
    check_size(&header, batch)?;
    header.producer_id = stamp.producer_id;
    header.producer_epoch = stamp.producer_epoch;
    header.base_sequence = stamp.base_sequence;
    header.attributes = header.attributes.with_transactional(stamp.transactional);
    let mut bytes = batch.to_vec();
    seal(&mut bytes, header);
    Ok(Bytes::from(bytes))
}

/// The maximum number of bytes that a record with these fields adds to a batch.
#[inline]
pub fn record_size_bound(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header<'_>]) -> usize {
    let length = body_len(i64::MAX, i32::MAX, key, value, headers);
    varint::len(length as i64) + length
}
