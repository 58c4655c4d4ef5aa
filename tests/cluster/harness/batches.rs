//! Encodes record batches for tests.

use bytes::Bytes;
use thalweg_types::batch::{BatchBuilder, HEADER_LEN, ProducerStamp, crc_of};
use thalweg_types::compression::Compression;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence, Timestamp};

/// The timestamp of all batches.
const TIME: Timestamp = Timestamp(1_750_000_000_000);
/// Position of the checksum in a batch header.
const CRC_AT: std::ops::Range<usize> = 17..21;

/// Encodes a batch with these values, without keys, compression and producer id.
pub fn batch(values: &[&[u8]]) -> Bytes {
    batch_of(Compression::None, ProducerStamp::NONE, values)
}

/// Encodes a batch of an idempotent producer.
pub fn stamped(producer_id: i64, epoch: i32, sequence: i32, values: &[&[u8]]) -> Bytes {
    let stamp = ProducerStamp {
        producer_id: ProducerId(producer_id),
        producer_epoch: ProducerEpoch(epoch.try_into().unwrap()),
        base_sequence: Sequence(sequence),
        transactional: false,
    };
    batch_of(Compression::None, stamp, values)
}

/// Encodes a batch with these values.
pub fn batch_of(compression: Compression, stamp: ProducerStamp, values: &[&[u8]]) -> Bytes {
    let mut builder = BatchBuilder::new(compression, 1 << 20);
    for value in values {
        builder.append(TIME, None, Some(value), &[]);
    }
    builder.finish(stamp)
}

/// Corrects the length and the checksum of a batch, after other bytes were changed on purpose.
pub fn reseal(mut batch: Vec<u8>) -> Bytes {
    let length = i32::try_from(batch.len() - 12).unwrap();
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let header = batch.first_chunk::<HEADER_LEN>().expect("a whole header");
    let crc = crc_of(header, &batch[HEADER_LEN..]);
    batch[CRC_AT].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}
