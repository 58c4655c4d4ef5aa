//! Fuzzes the leader's validation of a producer's batch, and the batch of saved message ids.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use thalweg_types::batch::{BatchHeader, CRC_START, HEADER_LEN, LOG_OVERHEAD, Limits, MAGIC, ValidBatch};
use thalweg_types::compression::Compression;

const LIMITS: Limits = Limits {
    max_batch_bytes: 1 << 20,
    max_inflated_bytes: 4 << 20,
    max_records: 1 << 16,
    keys_required: false,
};

fuzz_target!(|data: &[u8]| {
    // The unchanged bytes are nearly always refused.
    let _ = ValidBatch::check(Bytes::copy_from_slice(data), &LIMITS);
    let Some(batch) = sealed(data) else { return };
    let _ = thalweg_log::StoredId::decode_all(&batch);
    let Ok(batch) = ValidBatch::check(batch, &LIMITS) else { return };
    assert_eq!(walk(&batch), batch.header().record_count);
    for codec in Compression::ALL {
        // Compression may fail only if the batch becomes larger than allowed.
        if let Ok(other) = batch.recompressed(codec, &LIMITS) {
            let again =
                ValidBatch::check(other.bytes().clone(), &LIMITS).expect("it was valid under another codec");
            assert_eq!(walk(&again), batch.header().record_count);
        }
    }
});

/// Sets a valid magic byte, length and checksum, so that the fuzzer does not have to find them.
fn sealed(data: &[u8]) -> Option<Bytes> {
    let mut bytes = data.to_vec();
    if bytes.len() < HEADER_LEN {
        return None;
    }
    let length = i32::try_from(bytes.len() - LOG_OVERHEAD).ok()?;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[16] = MAGIC as u8;
    let (header, body) = bytes.split_first_chunk::<HEADER_LEN>()?;
    let crc = thalweg_types::batch::crc_of(header, body);
    bytes[CRC_START - 4..CRC_START].copy_from_slice(&crc.to_be_bytes());
    BatchHeader::parse(&bytes).ok()?;
    Some(Bytes::from(bytes))
}

fn walk(batch: &ValidBatch) -> i32 {
    let mut scratch = Vec::new();
    let records =
        batch.as_ref().records(&mut scratch, LIMITS.max_inflated_bytes).expect("a valid batch inflates");
    let mut count = 0;
    for (delta, record) in (0..).zip(records) {
        let record = record.expect("a valid batch has valid records");
        assert_eq!(record.offset, batch.header().base_offset.advance(delta));
        assert_eq!(record.headers.iter().count(), record.headers.len());
        count += 1;
    }
    count
}
