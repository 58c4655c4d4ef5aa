//! Fuzzes the decoders of Kafka's protocol with the bytes of a connection, and that of consumers' assignments.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use thalweg_core::group::classic::assigned_partitions;
use thalweg_kafka::{check_request, frame_len};

fuzz_target!(|data: &[u8]| {
    if let Ok(Some(len)) = frame_len(data) {
        assert_eq!(frame_len(&data[..8]).ok(), Some(Some(len)), "the first bytes decide");
    }
    // With the right length, the fuzzer gets to the bodies.
    let len = u32::try_from(data.len()).expect("inputs are small");
    let _ = check_request(Bytes::from([&len.to_be_bytes()[..], data].concat()));
    let partitions: usize = assigned_partitions(data).iter().map(|(_, partitions)| 1 + partitions.len()).sum();
    assert!(partitions <= data.len() / 4);
});
