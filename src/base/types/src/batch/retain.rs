//! Removes records from a batch, for compaction. Offsets, producer fields and epoch of the batch do not
//! change. So readers, followers and retries of the producer see the same batch with gaps.

use super::header::{Attributes, HEADER_LEN, seal};
use super::reader::{BatchRef, Records};
use super::record::{RecordView, put_record};
use super::{BatchError, BatchHeader};
use crate::compression::{Compression, INFLATED_BYTES_WITHOUT_PERMIT};
use crate::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use bytes::Bytes;
use std::ops::Range;

/// The result of removing records from a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Retained {
    /// All records are kept: the batch does not change.
    All,
    /// Some records are kept, in this new batch.
    Some(Bytes),
    /// No record is kept.
    None,
}

impl BatchRef<'_> {
    /// Keeps the records for which `keep` returns true. They are copied unchanged where possible. If
    /// `horizon` is set and the result contains a tombstone (a record without a value) or a transaction
    /// marker, the batch stores the time from which it may be removed, in place of its base timestamp
    /// (KIP-534). An existing horizon is kept. Large batches need a permit to be decompressed, and the memory
    /// of `scratch` is freed afterwards.
    ///
    /// Errors: the batch is malformed, or larger than `max_inflated` when decompressed. The checksum is not
    /// checked.
    pub fn retain(
        &self,
        horizon: Option<Timestamp>,
        max_inflated: usize,
        scratch: &mut Vec<u8>,
        keep: impl FnMut(&RecordView<'_>) -> bool,
    ) -> Result<Retained, BatchError> {
        let codec = self.header.attributes.compression()?;
        let body = &self.bytes[HEADER_LEN..];
        if codec == Compression::None {
            return self.retain_of(body, codec, horizon, keep);
        }
        let _permit = codec.inflate_with_permit(body, scratch, max_inflated)?;
        let done = self.retain_of(scratch, codec, horizon, keep);
        // Free the memory before the permit is dropped.
        scratch.clear();
        scratch.shrink_to(INFLATED_BYTES_WITHOUT_PERMIT);
        done
    }

    fn retain_of(
        &self,
        body: &[u8],
        codec: Compression,
        horizon: Option<Timestamp>,
        mut keep: impl FnMut(&RecordView<'_>) -> bool,
    ) -> Result<Retained, BatchError> {
        let header = self.header;
        // The kept parts of the body. Adjacent records are one part.
        let mut pieces: Vec<Range<usize>> = Vec::new();
        let (mut count, mut tombstones) = (0, false);
        let mut max_timestamp = Timestamp::NONE;
        let mut records = Records::of(header, body);
        let mut from = 0;
        while let Some(record) = records.next() {
            let record = record?;
            let to = records.walked(body);
            if keep(&record) {
                count += 1;
                tombstones |= record.value.is_none();
                max_timestamp = max_timestamp.max(record.timestamp);
                match pieces.last_mut() {
                    Some(last) if last.end == from => last.end = to,
                    _ => pieces.push(from..to),
                }
            }
            from = to;
        }
        if count == 0 {
            return Ok(Retained::None);
        }
        let can_expire = tombstones || header.attributes.is_control();
        let horizon = horizon.filter(|_| can_expire && !header.attributes.has_delete_horizon());
        if count == header.record_count && horizon.is_none() {
            return Ok(Retained::All);
        }
        let size = pieces.iter().map(ExactSizeIterator::len).sum::<usize>();
        let mut kept = Vec::with_capacity(HEADER_LEN + size);
        kept.resize(HEADER_LEN, 0);
        match horizon {
            None => pieces.into_iter().for_each(|piece| kept.extend_from_slice(&body[piece])),
            // Timestamps are relative to the base timestamp, which changes.
            Some(horizon) => put_with_base_timestamp(&mut kept, &header, body, &pieces, horizon)?,
        }
        if codec != Compression::None {
            let mut packed = Vec::with_capacity(kept.len());
            packed.resize(HEADER_LEN, 0);
            codec
                .compress(&kept[HEADER_LEN..], &mut packed)
                .expect("compressing memory into memory does no I/O that could fail");
            kept = packed;
        }
        let (attributes, base_timestamp) = match horizon {
            Some(horizon) => (header.attributes.with_delete_horizon(), horizon),
            None => (header.attributes, header.base_timestamp),
        };
        let header = BatchHeader { attributes, base_timestamp, max_timestamp, record_count: count, ..header };
        seal(&mut kept, header);
        Ok(Retained::Some(Bytes::from(kept)))
    }

    /// The part of the batch from the offset `first` on, which must be within it. The records keep their offsets.
    ///
    /// Errors: as [`BatchRef::retain`].
    pub fn starting_at(&self, first: Offset, max_inflated: usize) -> Result<Bytes, BatchError> {
        let old = self.header;
        let mut body = Vec::new();
        let mut record_count = 0;
        let delta_of = |offset: Offset| i32::try_from(offset.get() - first.get()).unwrap_or(i32::MAX);
        self.walk_with_permit(&mut Vec::new(), max_inflated, |records| {
            for record in records {
                let record = record?;
                if record.offset >= first {
                    let age = record.timestamp.as_millis().wrapping_sub(old.base_timestamp.as_millis());
                    let headers = Vec::from_iter(record.headers.iter());
                    put_record(&mut body, age, delta_of(record.offset), record.key, record.value, &headers);
                    record_count += 1;
                }
            }
            Ok(())
        })?;
        if record_count == 0 {
            return Ok(empty_batch(first, old.last_offset(), old.leader_epoch));
        }
        let mut bytes = vec![0; HEADER_LEN];
        match old.attributes.compression()? {
            Compression::None => bytes.extend(body),
            codec => codec.compress(&body, &mut bytes).expect("compressing into memory does no I/O"),
        }
        let last_offset_delta = delta_of(old.last_offset());
        let base_sequence = match old.base_sequence {
            Sequence::NONE => Sequence::NONE,
            sequence => sequence.advance(old.last_offset_delta - last_offset_delta),
        };
        seal(
            &mut bytes,
            BatchHeader { base_offset: first, last_offset_delta, base_sequence, record_count, ..old },
        );
        Ok(Bytes::from(bytes))
    }

    /// The batch without its records. It preserves the producer's last sequence number and the offsets.
    pub fn emptied(&self) -> Bytes {
        let mut bytes = vec![0; HEADER_LEN];
        // There is nothing to compress, and no tombstone that needs a horizon.
        let attributes = self.header.attributes.with_compression(Compression::None);
        seal(&mut bytes, BatchHeader { attributes, record_count: 0, ..self.header });
        Bytes::from(bytes)
    }
}

/// Gives a batch that this process has built its offset and its leader epoch.
pub fn placed(batch: &[u8], base_offset: Offset, leader_epoch: LeaderEpoch) -> Bytes {
    let header = BatchHeader::parse(batch).expect("a batch that was just built has a valid header");
    let header = BatchHeader { base_offset, leader_epoch, ..header };
    [&header.encode()[..], &batch[HEADER_LEN..]].concat().into()
}

/// The base timestamp of a [`lost_batch`].
const LOST_RECORDS: Timestamp = Timestamp(-3);

/// A batch without records, in place of the removed records from offset `first` to `last`.
pub fn empty_batch(first: Offset, last: Offset, leader_epoch: LeaderEpoch) -> Bytes {
    batch_without_records(first, last, leader_epoch, Timestamp::NONE)
}

/// Like [`empty_batch`], for records that were dropped because no intact copy was left.
pub fn lost_batch(first: Offset, last: Offset, leader_epoch: LeaderEpoch) -> Bytes {
    batch_without_records(first, last, leader_epoch, LOST_RECORDS)
}

impl BatchHeader {
    /// Whether this is the header of a [`lost_batch`].
    pub fn stands_for_lost_records(&self) -> bool {
        self.record_count == 0 && self.base_timestamp == LOST_RECORDS
    }
}

fn batch_without_records(
    first: Offset,
    last: Offset,
    leader_epoch: LeaderEpoch,
    base_timestamp: Timestamp,
) -> Bytes {
    let mut bytes = vec![0; HEADER_LEN];
    let header = BatchHeader {
        base_offset: first,
        batch_length: 0,
        leader_epoch,
        crc: 0,
        attributes: Attributes::new(Compression::None, false),
        // A segment never spans more offsets than this.
        last_offset_delta: i32::try_from(last.get() - first.get()).unwrap_or(i32::MAX),
        base_timestamp,
        max_timestamp: Timestamp::NONE,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        record_count: 0,
    };
    seal(&mut bytes, header);
    Bytes::from(bytes)
}

/// A batch without records that has the offsets of `header`, and an empty gzip stream as its body.
pub fn compressed_empty_batch(header: BatchHeader) -> Bytes {
    const EMPTY_GZIP: [u8; 20] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let plain = empty_batch(header.base_offset, header.last_offset(), header.leader_epoch);
    let header = BatchHeader::parse(&plain).expect("the batch was just built");
    let mut bytes = [&plain[..], &EMPTY_GZIP].concat();
    seal(&mut bytes, BatchHeader { attributes: Attributes::new(Compression::Gzip, false), ..header });
    Bytes::from(bytes)
}

impl Attributes {
    /// These attributes with the delete horizon flag.
    #[must_use]
    const fn with_delete_horizon(self) -> Attributes {
        Attributes(self.0 | Self::DELETE_HORIZON)
    }
}

/// Encodes the records in these parts of the body again, with another base timestamp.
fn put_with_base_timestamp(
    out: &mut Vec<u8>,
    header: &BatchHeader,
    body: &[u8],
    pieces: &[Range<usize>],
    base_timestamp: Timestamp,
) -> Result<(), BatchError> {
    let mut records = Records::of(*header, body);
    let mut headers = Vec::new();
    let mut pieces = pieces.iter().peekable();
    while let Some(record) = records.next() {
        let record = record?;
        let end = records.walked(body);
        while pieces.next_if(|piece| piece.end < end).is_some() {}
        if pieces.peek().is_none_or(|piece| end <= piece.start) {
            continue;
        }
        headers.clear();
        headers.extend(record.headers.iter());
        // With LogAppendTime the deltas have no meaning: the timestamp of a record is that of the header.
        let delta = record.timestamp.as_millis().wrapping_sub(base_timestamp.as_millis());
        // The reader has checked that the record is within its batch.
        let offset = i32::try_from(record.offset.get() - header.base_offset.get()).unwrap_or(i32::MAX);
        put_record(out, delta, offset, record.key, record.value, &headers);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, BatchIter, Header, ProducerStamp};
    use crate::{Offset, ProducerEpoch, ProducerId, Sequence};

    fn batch(codec: Compression) -> Bytes {
        let mut builder = BatchBuilder::new(codec, 1 << 16);
        for n in 0..10i64 {
            let key = format!("k{n}");
            let header = Header { key: b"h", value: Some(b"v") };
            // The sixth record is a tombstone.
            let value = (n != 5).then_some(&b"value"[..]);
            builder.append(Timestamp(1_000 + n), Some(key.as_bytes()), value, &[header]);
        }
        builder.finish(ProducerStamp {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(1),
            base_sequence: Sequence(40),
            transactional: false,
        })
    }

    fn only(bytes: &Bytes) -> BatchRef<'_> {
        let mut batches = BatchIter::new(bytes);
        let batch = batches.next().unwrap().unwrap();
        assert!(batches.next().is_none());
        batch.verify().unwrap();
        batch
    }

    #[test]
    fn kept_records_keep_their_offsets_and_timestamps() {
        for codec in
            [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
        {
            let bytes = batch(codec);
            let before = only(&bytes);
            let mut scratch = Vec::new();
            for horizon in [None, Some(Timestamp(99_999))] {
                let odd = |record: &RecordView<'_>| record.offset.get() % 2 == 1;
                let Retained::Some(after) = before.retain(horizon, 1 << 20, &mut scratch, odd).unwrap()
                else {
                    panic!("some stay");
                };
                let after = only(&after);
                let header = after.header;
                assert_eq!((header.base_offset, header.last_offset()), (Offset(0), Offset(9)));
                assert_eq!((header.last_sequence(), header.record_count), (Sequence(49), 5));
                assert_eq!(
                    (header.max_timestamp, header.attributes.compression()),
                    (Timestamp(1_009), Ok(codec))
                );
                assert_eq!(header.attributes.has_delete_horizon(), horizon.is_some());
                let mut inflated = Vec::new();
                let records: Vec<_> =
                    after.records(&mut inflated, 1 << 20).unwrap().map(Result::unwrap).collect();
                for (record, n) in records.iter().zip([1i64, 3, 5, 7, 9]) {
                    assert_eq!((record.offset, record.timestamp), (Offset(n), Timestamp(1_000 + n)));
                    assert_eq!(record.key, Some(format!("k{n}").as_bytes()));
                    assert_eq!(record.headers.len(), 1);
                }
                // An existing horizon is kept.
                let all = after.retain(Some(Timestamp(5)), 1 << 20, &mut Vec::new(), |_| true).unwrap();
                assert_eq!(all == Retained::All, horizon.is_some());
            }
        }
    }

    #[test]
    fn only_a_kept_tombstone_sets_a_horizon() {
        for codec in [Compression::None, Compression::Zstd] {
            let bytes = batch(codec);
            let batch = only(&bytes);
            let horizon = Some(Timestamp(99_999));
            let retain = |keep: fn(&RecordView<'_>) -> bool| {
                batch.retain(horizon, 1 << 20, &mut Vec::new(), keep).unwrap()
            };
            let Retained::Some(without) = retain(|record| record.value.is_some()) else {
                panic!("nine stay")
            };
            assert!(!only(&without).header.attributes.has_delete_horizon());
            let Retained::Some(with) = retain(|_| true) else { panic!("it is rewritten") };
            let with = only(&with);
            assert_eq!((with.header.base_timestamp, with.header.record_count), (Timestamp(99_999), 10));
            assert!(with.header.attributes.has_delete_horizon());
            let mut inflated = Vec::new();
            let times: Vec<_> = with
                .records(&mut inflated, 1 << 20)
                .unwrap()
                .map(|record| record.unwrap().timestamp.as_millis())
                .collect();
            assert_eq!(times, (1_000..1_010).collect::<Vec<_>>());
        }
    }

    #[test]
    fn all_or_nothing_needs_no_new_batch() {
        let bytes = batch(Compression::None);
        let batch = only(&bytes);
        let retain = |keep: bool| batch.retain(None, 1 << 20, &mut Vec::new(), |_| keep).unwrap();
        assert_eq!((retain(true), retain(false)), (Retained::All, Retained::None));
        let empty = batch.emptied();
        let empty = only(&empty);
        assert_eq!((empty.header.record_count, empty.header.last_sequence()), (0, Sequence(49)));
        assert_eq!(empty.records(&mut Vec::new(), 0).unwrap().count(), 0);
    }
}
