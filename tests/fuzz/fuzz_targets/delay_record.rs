//! Fuzzes the records of a shard of delayed records, and the headers that delay a record. Each record is one byte with
//! the length of its key, one with the length of its value, and then both.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_types::Timestamp;
use thalweg_types::batch::{BatchBuilder, BatchIter, Header, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::delay::{AFTER_HEADER, AT_HEADER, Delay, ID_HEADER};
use thalweg_delay_rules::{Place, Shard};

fuzz_target!(|data: &[u8]| {
    let (now, mut shard, mut rest) = (Timestamp(1_800_000_000_000), Shard::default(), data);
    let _ = str::from_utf8(data).map(thalweg_types::units::parse_duration);
    for key in [AFTER_HEADER, AT_HEADER, ID_HEADER] {
        let header = Header { key: key.as_bytes(), value: Some(data) };
        let _ = Delay::default().of([header].into_iter()).and_then(|delay| delay.time(now.into()));
    }
    let _ = thalweg_types::message_id::parse_stored_at(data);
    while let Some(([key_len, value_len], after)) = rest.split_first_chunk() {
        let Some((key, after)) = after.split_at_checked(usize::from(*key_len)) else { break };
        let Some((value, after)) = after.split_at_checked(usize::from(*value_len)) else { break };
        rest = after;
        let mut batch = BatchBuilder::new(Compression::None, 0);
        batch.append(now, Some(key), Some(value).filter(|value| !value.is_empty()), &[]);
        let bytes = batch.finish(ProducerStamp::NONE);
        let mut batch = BatchIter::new(&bytes).next().unwrap().unwrap();
        batch.header.base_offset = shard.next_offset();
        let _ = shard.apply(&batch);
    }
    for (_, waiting) in shard.partitions() {
        let all = Vec::from_iter(waiting.from(Place::FIRST));
        assert!(all.is_sorted() && all.len() as u64 == waiting.records());
        assert_eq!(waiting.next().as_ref(), all.first());
    }
});
