//! Tests of the stored format. The bytes are those that Kafka's own classes write and read.

use super::*;
use crate::records::encode;
use proptest::prelude::*;
use thalweg_types::shard::RecordError;

fn id() -> TransactionalId {
    TransactionalId::new("app").unwrap()
}

/// A committed transaction, whose producer gets another id next.
fn committed() -> TransactionMetadata {
    TransactionMetadata {
        producer: who(0x0102, i16::MAX),
        next_producer_id: ProducerId(0x0304),
        last: who(0x0102, i16::MAX - 1),
        change: EpochChange::Committed,
        earlier: None,
        recreated: None,
        history: History::default(),
        topic_ids: TopicIds::new(),
        timeout_ms: 60_000,
        state: TransactionState::PrepareCommit,
        partitions: partitions("t", &[1, 258]),
        metadata_version: MetadataVersion(77),
        updated_at: Timestamp(0x0A0B),
        started_at: Timestamp(0x0A00),
        shared: None,
        markers: Default::default(),
        refused: Default::default(),
    }
}

#[test]
fn values_have_kafkas_layout_of_version_1() {
    let (key, value) = encode(&id(), Some(&committed()));
    assert_eq!(key, b"\0\0\0\x03app");
    #[rustfmt::skip]
    let wanted = [
        0, 1, // version
        0, 0, 0, 0, 0, 0, 1, 2, // producer id
        0x7f, 0xff, // producer epoch
        0, 0, 0xea, 0x60, // timeout
        2, // state
        2, 2, b't', 3, 0, 0, 0, 1, 0, 0, 1, 2, 0, // partitions of one topic
        0, 0, 0, 0, 0, 0, 0x0a, 0x0b, // last update
        0, 0, 0, 0, 0, 0, 0x0a, 0, // start
        6, // tagged fields
        0, 8, 0, 0, 0, 0, 0, 0, 1, 2, // previous producer id
        1, 8, 0, 0, 0, 0, 0, 0, 3, 4, // next producer id
        2, 2, 0, 2, // client's transaction version
        0xe8, 7, 2, 0x7f, 0xfe, // last epoch
        0xe9, 7, 1, 2, // why the epoch was raised
        0xea, 7, 8, 0, 0, 0, 0, 0, 0, 0, 77, // metadata version
    ];
    assert_eq!(value.as_deref(), Some(&wanted[..]));
    let record = TransactionRecord { id: id(), metadata: Some(committed()) };
    assert_eq!(TransactionRecord::decode(&key, value.as_deref()), Ok(record));

    let (_, value) = encode(&id(), Some(&TransactionMetadata::new(ProducerId(7), 1, Timestamp(2))));
    #[rustfmt::skip]
    let wanted = [
        0, 1, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 1, 0,
        0, // no list of partitions
        0, 0, 0, 0, 0, 0, 0, 2, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        1, 2, 2, 0, 2,
    ];
    assert_eq!(value.as_deref(), Some(&wanted[..]));
    assert_eq!(encode(&id(), None).1, None);
}

#[test]
fn values_of_version_0_decode() {
    #[rustfmt::skip]
    let value = [
        0, 0, // version
        0, 0, 0, 0, 0, 0, 1, 2, // producer id
        0, 9, // producer epoch
        0, 0, 0xea, 0x60, // timeout
        1, // state
        0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 1, 2, // partitions of one topic
        0, 0, 0, 0, 0, 0, 0x0a, 0x0b, // last update
        0, 0, 0, 0, 0, 0, 0x0a, 0, // start
    ];
    let wanted = TransactionMetadata {
        producer: who(0x0102, 9),
        state: TransactionState::Ongoing,
        partitions: partitions("t", &[1, 258]),
        started_at: Timestamp(0x0A00),
        ..TransactionMetadata::new(ProducerId(0), 60_000, Timestamp(0x0A0B))
    };
    let decoded = TransactionRecord::decode(b"\0\0\0\x03app", Some(&value)).unwrap();
    assert_eq!(decoded, TransactionRecord { id: id(), metadata: Some(wanted) });
    let empty = [&value[..16], &[0, 0xff, 0xff, 0xff, 0xff], &value[36..]].concat();
    let decoded = TransactionRecord::decode(b"\0\0\0\x03app", Some(&empty)).unwrap().metadata.unwrap();
    assert_eq!((decoded.state, decoded.partition_count()), (TransactionState::Empty, 0));
}

#[test]
fn unknown_kinds_and_tags_are_skipped_and_damage_is_an_error() {
    let (key, value) = encode(&id(), Some(&committed()));
    let value = value.unwrap();
    let (marker, _) =
        thalweg_types::shard::lease_marker(thalweg_types::LeaseEpoch(1), thalweg_types::CoordinatorId(1));
    let decode = TransactionRecord::decode;
    assert_eq!(
        decode(&marker, Some(&value)),
        Err(RecordError::UnknownKind(thalweg_types::shard::LEASE_MARKER))
    );
    for cut in 0..value.len() {
        assert!(decode(&key, Some(&value[..cut])).is_err(), "{cut}");
    }
    assert!(decode(&key[..4], None).is_err() && decode(&[&key[..], &[0]].concat(), None).is_err());
    // A newer version has written a field with tag 3.
    let at = value.iter().rposition(|byte| *byte == 6).unwrap();
    let mut newer = value.clone();
    newer[at] = 7;
    newer.extend([3, 2, 0, 9]);
    let record = TransactionRecord { id: id(), metadata: Some(committed()) };
    assert_eq!(decode(&key, Some(&newer)), Ok(record));
}

proptest! {
    #[test]
    fn decoding_survives_any_bytes(
        bytes in prop::collection::vec(any::<u8>(), 0..100),
        at in 0usize..200,
        to: u8,
    ) {
        let key = b"\0\0\0\x03app";
        let _ = TransactionRecord::decode(&bytes, None);
        let _ = TransactionRecord::decode(key, Some(&[&[0, 0], &bytes[..]].concat()));
        let _ = TransactionRecord::decode(key, Some(&[&[0, 1], &bytes[..]].concat()));
        let mut value = encode(&id(), Some(&committed())).1.unwrap();
        let at = at % value.len();
        value[at] = to;
        if let Ok(record) = TransactionRecord::decode(key, Some(&value)) {
            let (key, value) = record.encode();
            prop_assert_eq!(TransactionRecord::decode(&key, value.as_deref()), Ok(record));
        }
    }
}
