//! The lists of records that a coordinator gets.

use crate::{Fixture, partition};
use thalweg_cluster_logs::testing::{START_TIME, records};
use thalweg_core::transaction::Outcome;
use thalweg_core::{Offset, ProducerId};
use thalweg_proto::internal::v1::scan_request::From as Start;
use thalweg_proto::internal::v1::{ScanRequest, ScanResponse};

async fn scan(fixture: &Fixture, start: Start, max_records: u32) -> ScanResponse {
    let request = ScanRequest {
        partition: Some(partition(0)),
        from: Some(start),
        is_read_committed: true,
        max_records,
        ..Default::default()
    };
    fixture.queues.scan(request, None).await.unwrap()
}

fn offsets(response: &ScanResponse) -> Vec<i64> {
    response.records.iter().flat_map(|run| run.offset..run.offset + i64::from(run.count)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_scan_lists_committed_records_up_to_its_limit() {
    let fixture = Fixture::new();
    fixture.append(0, records(&["a", "b", "c"])).await;
    // The records have the offsets 3 and 5, and their markers 4 and 6.
    for outcome in [Outcome::Abort, Outcome::Commit] {
        fixture.logs.append_in_transaction("jobs", 0, ProducerId(1), &["ended"]);
        fixture.logs.end_transaction("jobs", 0, ProducerId(1), outcome);
    }
    fixture.logs.append_in_transaction("jobs", 0, ProducerId(1), &["open"]);

    let first = scan(&fixture, Start::Offset(0), 2).await;
    assert_eq!(offsets(&first), [0, 1]);
    assert!(!first.is_at_end);
    let second = scan(&fixture, Start::Offset(first.next_offset), 10).await;
    assert_eq!(offsets(&second), [2, 5]);
    assert_eq!(second.next_offset, 7);
    assert!(second.is_at_end);
}

#[tokio::test(start_paused = true)]
async fn a_timestamp_or_an_offset_out_of_range_gives_a_position_in_the_log() {
    let fixture = Fixture::new();
    let now = START_TIME.as_millis();
    let mut written = records(&["a", "b", "c", "d"]);
    for (record, age) in written.iter_mut().zip([40, 30, 20, 10]) {
        record.timestamp_ms = Some(now - age);
    }
    fixture.append(0, written).await;
    fixture.logs.delete_records("jobs", 0, Offset(1));

    for (start, expected) in [
        (Start::Offset(0), 1),
        (Start::Offset(9), 4),
        (Start::TimestampMs(0), 1),
        (Start::TimestampMs(now - 25), 2),
        (Start::TimestampMs(now), 4),
        (Start::TimestampMs(i64::MAX), 4),
    ] {
        let response = scan(&fixture, start, 10).await;
        assert_eq!(response.next_offset, expected, "{start:?}");
        assert!(response.records.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_names_the_whole_batches_with_several_records() {
    let fixture = Fixture::new();
    for values in [&["a", "b"][..], &["c"], &["d", "e", "f"]] {
        fixture.append(0, records(values)).await;
    }
    let response = scan(&fixture, Start::Offset(1), 3).await;
    assert_eq!(offsets(&response), [1, 2, 3]);
    assert_eq!(
        Vec::from_iter(response.batches.iter().map(|batch| batch.offset..batch.end_offset)),
        [0..2, 3..6]
    );
}
