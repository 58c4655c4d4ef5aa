use super::stored::{Change, Changes, Fingerprint, LastSequence, Message};
use super::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use thalweg_types::Sequence;
use thalweg_types::batch::{BatchBuilder, BatchHeader, BatchIter, Header, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::delay::*;
use thalweg_types::transaction::{EndMarker, Outcome};

const NOW: Timestamp = Timestamp(1_800_000_000_000);
const DAY: i64 = 86_400_000;
const TARGET: Target = Target { topic_id: TopicId([1; 16]), partition: PartitionId(2) };

fn at(millis: i64) -> Timestamp {
    NOW.saturating_add_millis(millis)
}

fn stamp(id: i64, epoch: i16, sequence: i32, transactional: bool) -> ProducerStamp {
    let (producer_id, producer_epoch) = (ProducerId(id), ProducerEpoch(epoch));
    ProducerStamp { producer_id, producer_epoch, base_sequence: Sequence(sequence), transactional }
}

/// Applies a batch at the shard's next offset.
fn apply(shard: &mut Shard, bytes: &[u8]) {
    let mut batch = BatchIter::new(bytes).next().unwrap().unwrap();
    batch.header.base_offset = shard.next_offset();
    shard.apply(&batch).unwrap();
}

fn change(shard: &mut Shard, all: &[Change<'_>], stamp: ProducerStamp) {
    let mut changes = Changes::new(NOW, 0);
    all.iter().for_each(|change| changes.add(TARGET, change, &[]));
    apply(shard, &changes.finish(stamp));
}

fn store(shard: &mut Shard, records: &[(Timestamp, String)], stamp: ProducerStamp) -> Vec<Place> {
    let places = (0..)
        .zip(records)
        .map(|(index, (due, _))| Place { due: *due, offset: shard.next_offset().advance(index) });
    let places = Vec::from_iter(places);
    let message = |id| Message {
        topic: "t",
        id,
        codec: Compression::None,
        timestamp: NOW,
        key: None,
        value: Some(b"v"),
    };
    let all = places.iter().zip(records).map(|(place, (_, id))| Change::Waiting(*place, Some(message(id))));
    change(shard, &Vec::from_iter(all), stamp);
    places
}

fn end(shard: &mut Shard, id: i64, outcome: Outcome) {
    let marker = EndMarker { outcome, ..EndMarker::before_transaction(ProducerId(id), ProducerEpoch(0), 0) };
    apply(shard, &marker.encode(NOW));
}

#[test]
fn the_index_agrees_with_a_sorted_map() {
    for seed in 0..4 {
        let (mut rng, mut shard) = (StdRng::seed_from_u64(seed), Shard::default());
        // Each record with its id and its open transaction.
        let mut model = BTreeMap::<Place, (String, Option<i64>)>::new();
        for step in 0..200 {
            match rng.random_range(0..10) {
                0..5 => {
                    let (is_chosen, prefix) = (rng.random_bool(0.5), id_prefix(step));
                    let records = Vec::from_iter((0..rng.random_range(1..400)).map(|index| {
                        let id = if is_chosen {
                            format!("id{}", rng.random_range(0..500))
                        } else {
                            format!("{prefix}{index}")
                        };
                        (at(rng.random_range(-5_000..5_000)), id)
                    }));
                    let producer = rng.random_bool(0.3).then(|| rng.random_range(0..3));
                    let places = store(
                        &mut shard,
                        &records,
                        producer.map_or(ProducerStamp::NONE, |id| stamp(id, 0, 0, true)),
                    );
                    model.extend(
                        places.into_iter().zip(records).map(|(place, (_, id))| (place, (id, producer))),
                    );
                }
                5 | 6 if !model.is_empty() => {
                    let gone =
                        Vec::from_iter(model.keys().copied().step_by(rng.random_range(1..40)).take(300));
                    change(
                        &mut shard,
                        &Vec::from_iter(gone.iter().map(|place| Change::Waiting(*place, None))),
                        ProducerStamp::NONE,
                    );
                    model.retain(|place, _| gone.binary_search(place).is_err());
                }
                7 => shard.skip_to(shard.next_offset().advance(rng.random_range(0..1 << 21))),
                _ => {
                    let (id, outcome) =
                        (rng.random_range(0..3), [Outcome::Abort, Outcome::Commit][rng.random_range(0..2)]);
                    end(&mut shard, id, outcome);
                    model.retain(|_, (_, of)| {
                        of.take_if(|of| *of == id).is_none() || outcome == Outcome::Commit
                    });
                }
            }
            let Some(waiting) = shard.waiting(TARGET) else {
                assert_eq!((model.len(), shard.memory()), (0, 0));
                continue;
            };
            assert_eq!(waiting.records(), model.len() as u64);
            assert_eq!(
                waiting.next(),
                model.iter().find(|(_, (_, of))| of.is_none()).map(|(place, _)| *place)
            );
            let (from, (id, _)) = model.iter().nth(rng.random_range(0..model.len())).unwrap();
            assert!(waiting.from(*from).take(500).eq(model.range(from..).map(|(place, _)| *place).take(500)));
            let found = Vec::from_iter(waiting.with_id(id, Place::FIRST));
            assert!(found.is_sorted() && waiting.with_id(id, *from).next() == Some(*from));
            let in_parts = |ids| {
                let parts = std::iter::successors(waiting.next_part(Offset::ZERO, ids), |(_, next)| {
                    waiting.next_part(*next, ids)
                });
                let mut all = Vec::from_iter(parts.flat_map(|(places, _)| places));
                all.sort_unstable();
                all
            };
            assert_eq!(in_parts(std::slice::from_ref(id)), found);
            assert!(step % 20 != 0 || in_parts(&[]).iter().eq(model.keys()));
            assert!(model.iter().all(|(place, (own, _))| own != id || found.contains(place)));
            assert!(found.len() <= 100 && found.iter().all(|place| waiting.contains(*place)));
        }
    }
}

#[test]
fn the_memory_follows_the_records_that_still_wait() {
    let mut shard = Shard::default();
    for write in 0..100 {
        let ids = (0..1_000).map(|index| (at(index), format!("{}{index}", id_prefix(write))));
        store(&mut shard, &Vec::from_iter(ids), ProducerStamp::NONE);
    }
    assert!(shard.memory() < 100_000 * 9, "{}", shard.memory());

    let mut shard = Shard::default();
    for write in 0..100 {
        let ids = (0..1_000).map(|index| (at(index), format!("{write} {index}")));
        let places = store(&mut shard, &Vec::from_iter(ids), ProducerStamp::NONE);
        change(
            &mut shard,
            &Vec::from_iter(places[1..].iter().map(|place| Change::Waiting(*place, None))),
            ProducerStamp::NONE,
        );
    }
    assert!(shard.memory() < 100 * 100, "{}", shard.memory());
}

#[test]
fn a_record_is_not_late_before_it_is_stored() {
    let mut shard = Shard::default();
    let places = store(&mut shard, &[(at(-DAY), "a".into()), (at(DAY), "b".into())], ProducerStamp::NONE);
    assert_eq!(
        Vec::from_iter(places.iter().map(|place| shard.waiting(TARGET).unwrap().late_from(*place))),
        [NOW, at(DAY)]
    );
}

fn batch_of(stamp: ProducerStamp, timestamp: Timestamp, values: &[&str]) -> (BatchHeader, Fingerprint) {
    let mut batch = BatchBuilder::new(Compression::None, 0);
    for value in values {
        batch.append(timestamp, None, Some(value.as_bytes()), &[]);
    }
    let (bytes, mut scratch) = (batch.finish(stamp), Vec::new());
    let batch = BatchIter::new(&bytes).next().unwrap().unwrap();
    let records = batch.records(&mut scratch, 0).unwrap().map(Result::unwrap);
    (batch.header, Fingerprint::of(stamp.base_sequence, records))
}

#[test]
fn other_records_with_the_sequences_of_the_last_batch_are_no_retry() {
    let (mut shard, mut changes) = (Shard::default(), Changes::new(NOW, 0));
    let last = LastSequence { epoch: ProducerEpoch(1), sequence: Sequence(6) };
    changes.add_producer(
        TARGET,
        ProducerId(7),
        last,
        Some(batch_of(stamp(7, 1, 5, false), NOW, &["a", "b"]).1),
    );
    apply(&mut shard, &changes.finish(ProducerStamp::NONE));
    for (first, values, repeated) in [
        (5, &["a", "b"][..], 2),
        (5, &["a", "c"], 0),
        (5, &["ab", ""], 0),
        (6, &["c"], 0),
        (3, &["x", "y"], 4),
    ] {
        let (header, fingerprint) = batch_of(stamp(7, 1, first, false), at(1), values);
        assert_eq!(shard.repeated_records(TARGET, &header, Some(fingerprint)), Ok(repeated), "{values:?}");
    }
}

#[test]
fn a_retry_is_recognised_until_the_producer_is_forgotten() {
    let mut shard = Shard::default();
    let repeated = |shard: &Shard, stamp, allows_gaps: bool| {
        let (header, fingerprint) = batch_of(stamp, NOW, &["a"]);
        shard.repeated_records(TARGET, &header, allows_gaps.then_some(fingerprint))
    };
    let wrote = |shard: &mut Shard, sequence, stamp| {
        let last = LastSequence { epoch: ProducerEpoch(1), sequence: Sequence(sequence) };
        change(shard, &[Change::Producer(ProducerId(7), Some(last))], stamp);
    };
    assert_eq!(repeated(&shard, stamp(7, 1, 5, false), false), Err(SequenceFault::Unknown));
    assert_eq!(repeated(&shard, stamp(7, 1, 5, true), false), Err(SequenceFault::Gap(Sequence(0))));
    wrote(&mut shard, 9, ProducerStamp::NONE);
    let fenced = Err(SequenceFault::Fenced(ProducerEpoch(1)));
    for (epoch, sequence, strict, with_gaps) in [
        (1, 10, Ok(0), Ok(0)),
        (1, 7, Ok(3), Ok(3)),
        (1, 11, Err(SequenceFault::Gap(Sequence(10))), Ok(0)),
        (2, 0, Ok(0), Ok(0)),
        (2, 3, Err(SequenceFault::Gap(Sequence(0))), Ok(0)),
        (0, 10, fenced, fenced),
        (1, i32::MAX, Ok(11), Ok(11)),
    ] {
        let found = [false, true].map(|gaps| repeated(&shard, stamp(7, epoch, sequence, false), gaps));
        assert_eq!(found, [strict, with_gaps], "{epoch} {sequence}");
    }
    assert_eq!([DAY, DAY + 1].map(|age| shard.expired_producers(at(age)).len()), [0, 1]);

    wrote(&mut shard, 20, stamp(7, 1, 0, true));
    assert_eq!(shard.expired_producers(at(2 * DAY)), []);
    end(&mut shard, 7, Outcome::Abort);
    assert_eq!(repeated(&shard, stamp(7, 1, 10, true), true), Ok(0));
}

#[test]
fn the_stored_format_does_not_change() {
    let place = Place { due: Timestamp(0x0102), offset: Offset(0) };
    let message = Message {
        topic: "t",
        id: "i",
        codec: Compression::Lz4,
        timestamp: Timestamp(5),
        key: None,
        value: Some(b"v"),
    };
    let delivery =
        Delivery { producer_id: ProducerId(7), producer_epoch: ProducerEpoch(3), places: vec![place] };
    let last = LastSequence { epoch: ProducerEpoch(3), sequence: Sequence(9) };
    let place_hex = "00000000000001020000000000000000";
    for (change, kind, key, value) in [
        (
            Change::Waiting(place, Some(message)),
            1,
            place_hex,
            "03000000000000000501740169ffffffff0000000176".to_owned(),
        ),
        (Change::Waiting(place, None), 1, place_hex, String::new()),
        (Change::Delivery(Some(delivery)), 2, "", format!("00000000000000070003{place_hex}")),
        (Change::Producer(ProducerId(7), Some(last)), 3, "0000000000000007", "000300000009".to_owned()),
    ] {
        let mut changes = Changes::new(NOW, 0);
        changes.add(TARGET, &change, &[]);
        let (bytes, mut scratch) = (changes.finish(ProducerStamp::NONE), Vec::new());
        let batch = BatchIter::new(&bytes).next().unwrap().unwrap();
        let record = batch.records(&mut scratch, 0).unwrap().next().unwrap().unwrap();
        let hex = |bytes: Option<&[u8]>| {
            String::from_iter(bytes.unwrap_or_default().iter().map(|byte| format!("{byte:02x}")))
        };
        assert_eq!(
            (hex(record.key), hex(record.value)),
            (format!("0{kind}{}00000002{key}", "01".repeat(16)), value)
        );
        assert_eq!(stored::decode(&record), Some((TARGET, change)));
    }
}

#[test]
fn headers_name_the_time_or_the_error_names_the_cause() {
    let time = |headers: &[(&str, &[u8])]| {
        let headers = headers.iter().map(|(key, value)| Header { key: key.as_bytes(), value: Some(value) });
        Delay::default().of(headers)?.time(NOW.into())
    };
    assert_eq!(time(&[(AFTER_HEADER, b"1500")]), Ok(at(1_500)));
    assert_eq!(time(&[(AFTER_HEADER, b"1"), (AFTER_HEADER, b" 10m\n")]), Ok(at(600_000)));
    assert_eq!(time(&[(AFTER_HEADER, b"1us")]), Ok(at(1)));
    assert_eq!(time(&[(AFTER_HEADER, b"366d")]), Ok(at(366 * DAY)));
    assert_eq!(time(&[(AT_HEADER, b"1700000000000")]), Ok(Timestamp(1_700_000_000_000)));
    assert_eq!(time(&[(AFTER_HEADER, b"367d")]), Err(DelayError::TooFar));
    assert_eq!(time(&[(AT_HEADER, b"1900000000000")]), Err(DelayError::TooFar));
    assert_eq!(time(&[(AT_HEADER, b"1800000000")]), Err(DelayError::TooOld(Timestamp(1_800_000_000))));
    assert_eq!(time(&[(AFTER_HEADER, b"-1")]), Err(DelayError::NoDuration));
    assert_eq!(time(&[(AT_HEADER, &NOW.0.to_be_bytes())]), Err(DelayError::NoTime));
    assert_eq!(time(&[(AFTER_HEADER, b"1"), (AT_HEADER, b"1800000000000")]), Err(DelayError::DelayAndTime));
    assert_eq!(time(&[(AFTER_HEADER, b"1"), (ID_HEADER, &[b'a'; 250])]), Err(DelayError::BadId));
    assert_eq!(time(&[(ID_HEADER, b"a")]), Err(DelayError::NoDelayOrTime));

    assert_eq!(time(&[(AFTER_HEADER, b"10m;replace")]), Ok(at(600_000)));
    assert_eq!(time(&[(AT_HEADER, b"1700000000000;replace")]), Ok(Timestamp(1_700_000_000_000)));
    assert_eq!(time(&[(AFTER_HEADER, b"10m;replce")]), Err(DelayError::NoDuration));

    let old = [AFTER_HEADER, ID_HEADER].map(|key| Header { key: key.as_bytes(), value: Some(b"1") });
    let of_request = Delay { due: Some(Due::After(5)), ..Delay::default() };
    assert_eq!(of_request.of(old.into_iter()), Ok(of_request));
}

#[test]
fn no_delay_is_counted_from_a_wrong_clock() {
    let now = TimeRange::from(NOW).with(at(DAY));
    let time = |due| Delay { due: Some(due), ..Delay::default() }.time(now);
    assert_eq!([time(Due::After(1)), time(Due::At(at(5)))], [Err(DelayError::WrongClock), Ok(at(5))]);
}

#[test]
fn a_jump_of_all_clocks_is_believed_only_after_a_while() {
    for jump in [365 * DAY, -365 * DAY] {
        let mut guard = JumpGuard::default();
        // A clock that is wrong from the start is no jump when it is corrected.
        guard.widen(TimeRange::from(NOW).with(at(jump)), 0);
        assert_eq!(guard.widen(at(1).into(), 1), at(1).into());
        assert_eq!(guard.widen(at(5_000).into(), 2), at(5_000).into());
        for elapsed in [3, 17 * 3_600_000] {
            let clocks = TimeRange::from(at(4_998 + jump + elapsed));
            assert_eq!(
                (guard.widen(clocks, elapsed), guard.doubts()),
                (clocks.with(at(4_998 + elapsed)), true)
            );
        }
        let clocks = TimeRange::from(at(jump + DAY));
        assert_eq!((guard.widen(clocks, DAY), guard.doubts()), (clocks, false));
    }
}

#[test]
fn a_message_id_counts_from_its_commit_until_the_end_of_its_window() {
    let id = IdDigest([1, 2]);
    let status = |shard: &Shard, writer, now| shard.message_ids().status(TARGET, id, ProducerId(writer), now);
    let mut shard = Shard::default();
    for (outcome, afterwards) in [(Outcome::Abort, IdStatus::New), (Outcome::Commit, IdStatus::Repeat)] {
        change(&mut shard, &[Change::MessageId(id, Some(at(10)))], stamp(7, 0, 0, true));
        assert_eq!(status(&shard, 7, NOW), IdStatus::Repeat);
        assert_eq!(status(&shard, 8, NOW), IdStatus::Undecided);
        assert!(shard.message_ids().expired(at(10)).is_empty());
        end(&mut shard, 7, outcome);
        assert_eq!(status(&shard, 8, NOW), afterwards);
    }
    assert_eq!(status(&shard, 8, at(10)), IdStatus::New);
    assert_eq!(shard.message_ids().expired(at(10)), [(TARGET, id)]);
    change(&mut shard, &[Change::MessageId(id, None)], ProducerStamp::NONE);
    assert_eq!(shard.memory(), 0);
}
