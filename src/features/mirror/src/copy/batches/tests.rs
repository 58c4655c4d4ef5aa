use super::*;
use thalweg_types::batch::{BatchBuilder, ProducerStamp, Retained, placed};
use thalweg_types::compression::Compression;
use thalweg_types::{ProducerEpoch, Timestamp};

const EPOCH: LeaderEpoch = LeaderEpoch(3);

/// Five records, whose values are `text` and their number.
fn batch(base: i64, text: &str) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::Lz4, 1 << 10);
    for number in 0..5 {
        builder.append(
            Timestamp(100 + number),
            Some(b"key"),
            Some(format!("{text}{number}").as_bytes()),
            &[],
        );
    }
    placed(&builder.finish(ProducerStamp::NONE), Offset(base), EPOCH)
}

fn log(end: i64) -> LogEnd {
    LogEnd {
        end: Offset(end),
        last_epoch: Some(EPOCH),
        last_batch: None,
        source_start: None,
        source_epoch: LeaderEpoch(5),
        fork: None,
    }
}

fn appended(log: &LogEnd, batches: &[&[u8]]) -> Result<Vec<u8>, Unfit> {
    continuation(log, &batches.concat().into()).map(|next| next.pieces.concat())
}

fn headers(batches: &[u8]) -> Vec<BatchHeader> {
    BatchIter::new(batches)
        .map(|batch| batch.and_then(|batch| batch.verify().map(|()| batch.header)).unwrap())
        .collect()
}

fn is_incompatible<T>(result: Result<T, Unfit>) -> bool {
    matches!(result, Err(Unfit::Incompatible(_)))
}

#[test]
fn whole_batches_are_appended_without_a_copy() {
    let response =
        Bytes::from([&batch(0, "a")[..], &batch(5, "b"), &batch(10, "c"), &batch(15, "d")[..70]].concat());
    let next = continuation(&log(5), &response).unwrap();
    assert_eq!(next.pieces, [[batch(5, "b"), batch(10, "c")].concat()]);
    assert_eq!(next.pieces[0].as_ptr(), response[batch(0, "a").len()..].as_ptr());
    assert_eq!((next.end, next.lacks_records), (Offset(15), false));
}

/// Mirror bug 5.
#[test]
fn compacted_batches_keep_their_range() {
    let whole = batch(5, "a");
    let whole = BatchIter::new(&whole).next().unwrap().unwrap();
    let kept = whole.retain(None, 1 << 20, &mut Vec::new(), |record| record.offset == Offset(6));
    let Ok(Retained::Some(compacted)) = kept else { panic!("{kept:?}") };
    for bytes in [compacted, whole.emptied()] {
        let next = continuation(&log(2), &bytes).unwrap();
        assert_eq!((next.pieces, next.end, next.lacks_records), (vec![bytes], Offset(10), true));
    }
}

/// Mirror bug 9.
#[test]
fn a_log_start_inside_a_batch_hides_the_records_before_it() {
    for end in [7, 2] {
        let log = LogEnd { source_start: Some(Offset(7)), ..log(end) };
        let bytes = appended(&log, &[&batch(5, "a"), &batch(10, "b")]).unwrap();
        assert!(bytes.ends_with(&batch(10, "b")));
        assert_eq!(headers(&bytes)[0].base_offset, Offset(7));
        let (first, mut scratch) = (BatchIter::new(&bytes).next().unwrap().unwrap(), Vec::new());
        let records = first.records(&mut scratch, 1 << 20).unwrap().flatten();
        let records = records.map(|record| (record.offset.get(), record.timestamp.0, record.value.unwrap()));
        assert_eq!(Vec::from_iter(records), [(7, 102, &b"a2"[..]), (8, 103, b"a3"), (9, 104, b"a4")]);
    }
    assert!(is_incompatible(appended(&log(7), &[&batch(5, "a")])), "the log did not begin there");
}

/// Mirror bug 8.
#[test]
fn no_segment_spans_a_huge_gap() {
    let far = batch(5 << 31, "a");
    let bytes = appended(&log(10), &[&far]).unwrap();
    assert!(bytes.ends_with(&far));
    let mut end = 10;
    for header in headers(&bytes) {
        assert!((0..=MAX_SPAN).contains(&(header.last_offset().get() - end)));
        end = header.next_offset().get();
    }
    assert!(is_incompatible(appended(&log(10), &[&batch(1 << 50, "a")])));
    assert_eq!(skip_to(&log(10), Offset(50), LeaderEpoch::NONE).unwrap().end, Offset(50));
}

#[test]
fn a_source_with_another_last_batch_is_noticed() {
    let log = LogEnd { last_batch: Some(headers(&batch(5, "a"))[0]), ..log(10) };
    assert_eq!(appended(&log, &[&batch(5, "a"), &batch(10, "b")]).unwrap(), batch(10, "b"));
    assert_eq!(appended(&log, &[&batch(20, "b")]).unwrap(), batch(20, "b"), "it was compacted away");
    for other in
        [batch(5, "x"), batch(3, "a"), batch(8, "a"), placed(&batch(5, "a"), Offset(5), LeaderEpoch(4))]
    {
        assert!(is_incompatible(appended(&log, &[&other])));
    }
}

#[test]
fn what_the_log_cannot_store_is_refused() {
    let with_epoch = |epoch| placed(&batch(0, "a"), Offset(10), LeaderEpoch(epoch));
    let mut old_format = batch(10, "a").to_vec();
    old_format[MAGIC_AT] = 1;
    let overlapping = [batch(10, "a"), batch(12, "a")].concat();
    let backwards = [batch(10, "a"), batch(0, "a")].concat();
    let unfit: [&[u8]; 8] = [
        &with_epoch(-1),
        &with_epoch(2),
        &with_epoch(6),
        &old_format[..30],
        &overlapping,
        &backwards,
        &batch(-7, "a"),
        &batch(i64::MAX - 2, "a"),
    ];
    for (index, bytes) in unfit.into_iter().enumerate() {
        assert!(is_incompatible(appended(&log(10), &[bytes])), "case {index}");
    }
    let fork = Some(ForkPoint { offset: Offset(10), last_epoch: EPOCH });
    assert!(is_incompatible(appended(&LogEnd { fork, ..log(10) }, &[&batch(10, "a")])));
}

#[test]
fn only_real_markers_are_stored() {
    let marker = |id| {
        placed(
            &EndMarker::before_transaction(id, ProducerEpoch(0), 0).encode(Timestamp(0)),
            Offset(12),
            EPOCH,
        )
    };
    assert_eq!(appended(&log(10), &[&marker(ProducerId(7))]).unwrap(), marker(ProducerId(7)));
    let bytes = appended(&log(10), &[&marker(GAP_PRODUCER), &batch(13, "a")]).unwrap();
    assert_eq!(bytes, [empty_batch(Offset(12), Offset(12), EPOCH), batch(13, "a")].concat());
}
