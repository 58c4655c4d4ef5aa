//! Fuzzes the decoders of Kafka's protocol with the bytes of a connection, and those of consumers' subscriptions, assignments and patterns.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use thalweg_group_rules::classic::{ConsumerAssignment, ConsumerSubscription};
use thalweg_types::pattern::from_re2;
use thalweg_kafka::{check_request, frame_len};

fuzz_target!(|data: &[u8]| {
    if let Ok(Some(len)) = frame_len(data) {
        assert_eq!(frame_len(&data[..8]).ok(), Some(Some(len)), "the first bytes decide");
    }
    // With the right length, the fuzzer gets to the bodies.
    let len = u32::try_from(data.len()).expect("inputs are small");
    let _ = check_request(Bytes::from([&len.to_be_bytes()[..], data].concat()));
    let assigned = ConsumerAssignment::decode(data).unwrap_or_default().partitions;
    assert!(assigned.iter().map(|(_, partitions)| 1 + partitions.len()).sum::<usize>() <= data.len() / 4);
    if let Some(wanted) = ConsumerSubscription::decode(data) {
        assert_eq!(ConsumerSubscription::decode(&wanted.encode()).as_ref(), Some(&wanted));
    }
    let pattern = String::from_utf8_lossy(data);
    assert!(from_re2(&pattern).len() <= 8 * pattern.len());
});
