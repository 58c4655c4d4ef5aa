use super::*;
use thalweg_types::ErrorCode;
use thalweg_types::Timestamp;
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;

fn key() -> Key {
    (TopicName::new("t").unwrap(), PartitionId(0))
}

fn endpoint() -> Arc<str> {
    Arc::from("b:1")
}

/// A batch with base offset `base`, as a leader stores it.
fn batch(base: i64, values: &[&[u8]], codec: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec, 1 << 16);
    for value in values {
        builder.append(Timestamp(5), None, Some(value), &[]);
    }
    let mut bytes = builder.finish(ProducerStamp::NONE).to_vec();
    bytes[..8].copy_from_slice(&base.to_be_bytes());
    bytes
}

fn data(tag: u64, next: i64, bytes: Vec<u8>) -> proto::PartitionData {
    proto::PartitionData {
        topic: "t".into(),
        next_offset: next,
        high_watermark: next,
        tag,
        data: Some(Data::RecordBatches(bytes.into())),
        ..Default::default()
    }
}

fn reading(offset: i64) -> (Assignments, u64) {
    let mut assignments = Assignments::default();
    assignments.assign(key(), Offset(offset));
    let (at, tag) = assignments.attach(&key(), &endpoint(), &FoundPosition::default()).unwrap();
    assert_eq!(at, Offset(offset));
    (assignments, tag)
}

fn offsets(chunk: &Chunk) -> Vec<(i64, Vec<u8>)> {
    let mut lent = Vec::new();
    let mut scratch = Vec::new();
    let mut records = chunk.records(&mut scratch);
    while let Some(record) = records.next_record() {
        let record = record.unwrap();
        lent.push((record.offset.get(), record.value.unwrap().to_vec()));
    }
    let mut called = Vec::new();
    let each = |record: thalweg_types::batch::RecordView<'_>| {
        called.push((record.offset.get(), record.value.unwrap().to_vec()));
    };
    chunk.for_each_record(&mut Vec::new(), each).unwrap();
    assert_eq!(lent, called);
    lent
}

#[test]
fn records_below_the_wanted_offset_are_left_out_with_every_codec() {
    for codec in Compression::ALL {
        let (mut assignments, tag) = reading(11);
        let mut bytes = batch(10, &[b"a", b"b", b"c"], codec);
        bytes.extend(batch(13, &[b"d"], Compression::None));
        bytes.extend(batch(14, &[b"e", b"f"], codec));
        let Accepted::Chunk(chunk) = assignments.accept(&data(tag, 16, bytes), true) else {
            panic!("{codec}")
        };
        assert_eq!((chunk.first_wanted, chunk.next_offset), (Offset(11), Offset(16)));
        let expected: Vec<(i64, Vec<u8>)> =
            (11..16).map(|at| (at, vec![b"abcdef"[at as usize - 10]])).collect();
        assert_eq!(offsets(&chunk), expected);
        assert_eq!(assignments.position(&key()), Some(Offset(16)));
    }
}

#[test]
fn data_from_before_a_seek_a_pause_or_another_leader_is_dropped() {
    let (mut assignments, old) = reading(0);
    let stale = || data(old, 1, batch(0, &[b"a"], Compression::None));
    assert_eq!(assignments.detach(&key()), Some(endpoint()));
    assert!(matches!(assignments.accept(&stale(), true), Accepted::Nothing));
    assignments.assign(key(), Offset(50));
    let (_, new) = assignments.attach(&key(), &endpoint(), &FoundPosition::default()).unwrap();
    assert!(matches!(assignments.accept(&stale(), true), Accepted::Nothing));
    assert_eq!(assignments.position(&key()), Some(Offset(50)));
    assert!(
        assignments.attach(&key(), &endpoint(), &FoundPosition::default()).is_none(),
        "it is read already"
    );
    assignments.lost(&endpoint(), "reset");
    let late = data(new, 51, batch(50, &[b"b"], Compression::None));
    assert!(matches!(assignments.accept(&late, true), Accepted::Nothing));
    assert_eq!(assignments.wanted(), [(key(), SearchMode::Refresh)]);
    assert!(matches!(assignments.accept(&data(9, 1, Vec::new()), true), Accepted::Nothing));
}

#[test]
fn the_leader_of_a_paused_partition_is_not_searched() {
    let (mut assignments, _) = reading(7);
    assignments.pause(&key());
    assignments.search(&key(), SearchMode::Refresh);
    assignments.lost(&endpoint(), "reset");
    assert!(assignments.wanted().is_empty());
    assignments.resume(&key());
    assert_eq!(assignments.wanted(), [(key(), SearchMode::Cached)]);
    assert_eq!(assignments.position(&key()), Some(Offset(7)));
}

fn to(offset: i64) -> FoundPosition {
    FoundPosition { reset: Some(Offset(offset)), ..FoundPosition::default() }
}

#[test]
fn a_reset_moves_the_position_unless_a_seek_came_first() {
    let (mut assignments, _) = reading(7);
    assignments.search(&key(), SearchMode::Reset(Start::Earliest));
    assert_eq!(assignments.attach(&key(), &endpoint(), &to(20)).unwrap().0, Offset(20));
    assignments.search(&key(), SearchMode::Reset(Start::Earliest));
    assignments.assign(key(), Offset(90));
    assert_eq!(assignments.attach(&key(), &endpoint(), &to(20)).unwrap().0, Offset(90));
}

#[test]
fn offsets_of_a_deleted_topic_do_not_apply_to_a_new_one() {
    let (old, new) = (Some(TopicId([1; 16])), Some(TopicId([2; 16])));
    let mut assignments = Assignments::default();
    let attach = |assignments: &mut Assignments, place: &FoundPosition| {
        let at = assignments.attach(&key(), &endpoint(), place).unwrap().0.get();
        assignments.search(&key(), SearchMode::Refresh);
        at
    };
    assignments.assign(key(), Offset(7));
    let found =
        |was, topic| FoundPosition { previous_topic: was, topic, reset: (was != topic).then_some(Offset(0)) };
    assert_eq!(attach(&mut assignments, &found(None, old)), 7);
    assert_eq!(attach(&mut assignments, &found(old, old)), 7);
    assert_eq!(attach(&mut assignments, &found(old, new)), 0);
    assert_eq!(assignments.topic(&key()), new);
    // A seek during the search already refers to the new topic.
    assignments.assign(key(), Offset(9));
    assert_eq!(attach(&mut assignments, &found(old, new)), 9);
}

#[test]
fn damaged_data_is_reported_and_keeps_the_position() {
    let mut bytes = batch(0, &[b"abcdef"], Compression::None);
    let last = bytes.len() - 2;
    bytes[last] ^= 1;
    let (mut assignments, tag) = reading(0);
    let broken = assignments.accept(&data(tag, 1, bytes.clone()), true);
    let Accepted::Broken(_, error) = broken else { panic!("a bad checksum") };
    assert_eq!(error.code(), Some(ErrorCode::CorruptBatch));
    assert_eq!(assignments.position(&key()), Some(Offset(0)));
    assert!(
        matches!(assignments.accept(&data(tag, 1, bytes), false), Accepted::Chunk(_)),
        "unless nobody checks"
    );
    let back = assignments.accept(&data(tag, 0, Vec::new()), true);
    assert!(matches!(back, Accepted::Broken(..)), "a leader cannot go back");
    let Accepted::Moved(moved) = assignments.accept(&data(tag, 4, Vec::new()), true) else {
        panic!("it moves")
    };
    assert_eq!((moved.from, moved.to), (Offset(1), Offset(4)));
    assert_eq!(assignments.position(&key()), Some(Offset(4)), "an empty stretch is passed over");
}

#[test]
fn a_leaders_error_is_returned() {
    let (mut assignments, tag) = reading(0);
    let error = ApiError::new(ErrorCode::NotLeader, "moved").to_proto();
    let refused = proto::PartitionData { error: Some(error), ..data(tag, 0, Vec::new()) };
    let Accepted::Refused(_, error) = assignments.accept(&refused, true) else {
        panic!("an error is no data")
    };
    assert_eq!(error.code, ErrorCode::NotLeader);
}

#[test]
fn a_failure_is_reported_until_the_stream_is_open_or_data_arrives() {
    let (mut assignments, _) = reading(0);
    let told = |assignments: &Assignments, open| assignments.failure(|_| open).map(|(_, why)| why.to_owned());
    assert_eq!(told(&assignments, false), None, "a stream that opens has not failed");
    assignments.lost(&endpoint(), "reset");
    let why = Some("broker at b:1: reset".to_owned());
    assert_eq!(told(&assignments, true), why);
    let (_, tag) = assignments.attach(&key(), &endpoint(), &FoundPosition::default()).unwrap();
    assert_eq!((told(&assignments, false), told(&assignments, true)), (why, None));
    let _ = assignments.accept(&data(tag, 4, Vec::new()), true);
    assert_eq!(told(&assignments, false), None);
    assignments.failed(&key(), "no leader".to_owned());
    assert!(told(&assignments, false).is_some());
    assignments.pause(&key());
    assignments.failed(&key(), "no leader".to_owned());
    assignments.resume(&key());
    assert_eq!(told(&assignments, false), None, "nobody wanted to read it");
}
