//! The lists of records that a coordinator gets.

use crate::{Fixture, partition};
use thalweg_memory_logs::{START_TIME, records};
use thalweg_proto::internal::v1::scan_request::From as Start;
use thalweg_proto::internal::v1::{ScanRequest, ScanResponse};
use thalweg_proto::v1;
use thalweg_types::queue::NO_TENANT;
use thalweg_types::transaction::Outcome;
use thalweg_types::{Offset, ProducerId};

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

/// Appends one batch. Each record has the header `tenant`, unless its tenant is empty.
async fn append_of_tenants(fixture: &Fixture, tenants: &[&'static str]) {
    let mut written = records(tenants);
    for (record, tenant) in written.iter_mut().zip(tenants).filter(|(_, tenant)| !tenant.is_empty()) {
        record.headers.push(v1::Header::new(b"tenant", Some(tenant.as_bytes().into())));
    }
    fixture.append(0, written).await;
}

fn from_start(max_records: u32) -> ScanRequest {
    ScanRequest {
        partition: Some(partition(0)),
        from: Some(Start::Offset(0)),
        max_records,
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn skipped_records_are_counted_once_and_do_not_use_up_the_limit() {
    let fixture = Fixture::new();
    append_of_tenants(&fixture, &["big", "big", "small", "", "small", "big", "small"]).await;
    let request = ScanRequest { filter: "header.tenant=small".into(), counted_end: 1, ..from_start(2) };
    let response = fixture.queues.scan(request, None).await.unwrap();
    assert_eq!(offsets(&response), [2, 4]);
    assert_eq!((response.next_offset, response.skipped_records, response.is_at_end), (5, 2, false));
    assert!(response.skipped_bytes > 0);
}

#[tokio::test]
async fn a_record_that_the_filter_cannot_decide_is_listed() {
    let fixture = Fixture::new();
    fixture.append(0, records(&[r#"{"kg": 1}"#, r#"{"kg": {}}"#, r#"{"kg": 9}"#])).await;
    let request = ScanRequest { filter: "value.kg>5".into(), ..from_start(10) };
    assert_eq!(offsets(&fixture.queues.scan(request, None).await.unwrap()), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn neighbours_of_one_tenant_are_listed_together() {
    let fixture = Fixture::new();
    append_of_tenants(&fixture, &["big", "big", "small", "", "big"]).await;
    let request = ScanRequest { fair_by: "header.tenant".into(), ..from_start(10) };
    let listed = fixture.queues.scan(request, None).await.unwrap().records;
    assert_eq!(Vec::from_iter(listed.iter().map(|one| one.count)), [2, 1, 1, 1]);
    assert_eq!((listed[2].tenant_hash, listed[3].tenant_hash), (NO_TENANT, listed[0].tenant_hash));
    assert_ne!(listed[0].tenant_hash, listed[1].tenant_hash);
}
