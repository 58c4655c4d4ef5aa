//! Each locked record is either delivered or given back to the coordinator.

use crate::{Fixture, partition, receive_request, settlement, values};
use futures_util::{StreamExt, stream};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_memory_logs::{client, records};
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LockRecords, LockedRange, LockedRecords, Undelivered};
use thalweg_proto::v1::work_response::Event;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::BatchIter;
use thalweg_types::{ErrorCode, Offset};
use tokio::sync::mpsc;

fn range(offsets: Range<i64>, delivery_count: u32) -> LockedRange {
    LockedRange { offset: offsets.start, end_offset: offsets.end, delivery_count, bytes: 0 }
}

/// Locks for the first delivery of these offsets.
fn locks(index: i32, offsets: Range<i64>) -> LockedRecords {
    LockedRecords { partition: Some(partition(index)), ranges: vec![range(offsets, 1)], log_version: 1 }
}

async fn receive(fixture: &Fixture, request: v1::ReceiveRequest) -> Result<Vec<v1::Delivery>, ApiError> {
    let (response, _) = fixture.queues.receive(&client(), request).await?;
    Ok(response.deliveries)
}

/// Lets the background tasks finish. The paused clock advances only when all tasks are idle.
async fn run_background_tasks() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// The reason, the partition and the offsets of the records that the broker has given back.
async fn given_back(fixture: &Fixture) -> Vec<(Undelivered, i32, Range<i64>)> {
    run_background_tasks().await;
    let mut all = Vec::new();
    for step in fixture.take_steps() {
        let Step::Settle(settle) = step else { continue };
        for one in &settle.settlements {
            all.push((settle.undelivered(), one.partition, one.offset..one.last_offset() + 1));
        }
    }
    all
}

fn first_message(credit: u32) -> v1::WorkRequest {
    let topics = vec!["jobs".into(), "missing".into()];
    let start = v1::WorkStart { group_id: "workers".into(), topics, ..Default::default() };
    v1::WorkRequest { start: Some(start), credit, ..Default::default() }
}

async fn next_event(events: &mut MessageStream<v1::WorkResponse>) -> Event {
    events.next().await.unwrap().unwrap().event.unwrap()
}

#[tokio::test(start_paused = true)]
async fn locked_records_are_grouped_by_their_delivery_count() {
    let fixture = Fixture::new();
    fixture.append(0, records(&["a", "b", "c", "d", "e"])).await;
    let ranges = vec![range(0..1, 3), range(1..2, 1), range(3..5, 1)];
    fixture.grant(vec![LockedRecords { ranges, ..locks(0, 0..5) }]);

    let deliveries = receive(&fixture, receive_request()).await.unwrap();
    let [redelivered, new] = deliveries.as_slice() else { panic!("{deliveries:?}") };
    assert_eq!(values(&redelivered.records), ["a"]);
    assert!(redelivered.is_last_delivery);
    assert_eq!(values(&new.records), ["b", "d", "e"]);
    assert!(!new.is_last_delivery);
    assert!(given_back(&fixture).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn records_beyond_the_size_limit_are_given_back() {
    let fixture = Fixture::new();
    fixture.append(0, records(&["a", "b", "c"])).await;
    fixture.append(1, records(&["d"])).await;
    fixture.grant(vec![locks(0, 0..3), locks(1, 0..1)]);

    let request = v1::ReceiveRequest { max_bytes: Some(1), ..receive_request() };
    let deliveries = receive(&fixture, request).await.unwrap();
    assert_eq!(deliveries.len(), 1);
    assert_eq!(values(&deliveries[0].records), ["a"]);
    assert_eq!(given_back(&fixture).await, [(Undelivered::NoRoom, 0, 1..3), (Undelivered::NoRoom, 1, 0..1)]);
}

#[tokio::test(start_paused = true)]
async fn a_call_continues_after_deleted_records() {
    let fixture = Fixture::new();
    fixture.append(0, records(&["a", "b", "c", "d"])).await;
    fixture.logs.delete_records("jobs", 0, Offset(3));
    fixture.grant(vec![locks(0, 0..2)]);
    fixture.grant(vec![locks(0, 2..4)]);

    let deliveries = receive(&fixture, receive_request()).await.unwrap();
    assert_eq!(values(&deliveries[0].records), ["d"]);
    assert_eq!(
        given_back(&fixture).await,
        [(Undelivered::Deleted, 0, 0..2), (Undelivered::Deleted, 0, 2..3)]
    );
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_partition_fails_a_call_only_if_it_has_no_other_records() {
    let fixture = Fixture::new();
    fixture.append(1, records(&["a"])).await;
    fixture.logs.fail("jobs", 0, ApiError::new(ErrorCode::StorageError, "the disk has failed"));

    fixture.grant(vec![locks(0, 0..2), locks(1, 0..1)]);
    let deliveries = receive(&fixture, receive_request()).await.unwrap();
    assert_eq!(values(&deliveries[0].records), ["a"]);
    assert_eq!(given_back(&fixture).await, [(Undelivered::Unreadable, 0, 0..2)]);

    fixture.grant(vec![locks(0, 0..2)]);
    assert_eq!(receive(&fixture, receive_request()).await.unwrap_err().code, ErrorCode::StorageError);
    assert_eq!(given_back(&fixture).await, [(Undelivered::Unreadable, 0, 0..2)]);
}

#[tokio::test(start_paused = true)]
async fn the_cache_serves_one_version_of_a_log_until_it_expires() {
    let fixture = Fixture::new();
    fixture.append(0, records(&["a", "b", "c"])).await;
    fixture.grant(vec![locks(0, 0..1)]);
    receive(&fixture, receive_request()).await.unwrap();
    // From now on, only the cache has the records.
    fixture.logs.fail("jobs", 0, ApiError::new(ErrorCode::StorageError, "the disk has failed"));

    fixture.grant(vec![locks(0, 1..2)]);
    let deliveries = receive(&fixture, receive_request()).await.unwrap();
    assert_eq!(values(&deliveries[0].records), ["b"]);

    fixture.grant(vec![LockedRecords { log_version: 2, ..locks(0, 2..3) }]);
    assert_eq!(receive(&fixture, receive_request()).await.unwrap_err().code, ErrorCode::StorageError);

    tokio::time::sleep(Duration::from_secs(3)).await;
    fixture.grant(vec![locks(0, 2..3)]);
    assert_eq!(receive(&fixture, receive_request()).await.unwrap_err().code, ErrorCode::StorageError);
}

#[tokio::test(start_paused = true)]
async fn a_share_consumer_gets_each_batch_with_locked_records_once() {
    let fixture = Fixture::new();
    for _ in 0..3 {
        fixture.append(0, records(&["a", "b", "c"])).await;
    }
    let ranges = vec![range(0..1, 2), range(2..3, 2), range(7..9, 1)];
    fixture.grant(vec![LockedRecords { ranges: ranges.clone(), ..locks(0, 0..9) }]);

    let wanted = LockRecords { max_records: 10, max_bytes: 1 << 20, ..Default::default() };
    let mut delivered = fixture.queues.share_fetch(&client(), "workers", wanted).await.unwrap();
    let (locked, batches) = delivered.take_batches().pop().unwrap();
    assert_eq!(locked.ranges, ranges);
    let bases: Vec<_> = BatchIter::new(&batches).map(|batch| batch.unwrap().header.base_offset).collect();
    assert_eq!(bases, [Offset(0), Offset(6)]);
}

#[tokio::test(start_paused = true)]
async fn a_preview_changes_neither_the_delivery_nor_what_is_given_back() {
    let fixture = Fixture::new();
    fixture.append(0, records(&["a", "b", "c", "d"])).await;
    fixture.logs.delete_records("jobs", 0, Offset(1));
    let request = v1::ReceiveRequest { max_records: Some(100), ..receive_request() };
    for preview in [vec![locks(0, 0..3)], vec![locks(0, 0..4)], Vec::new()] {
        fixture.grant(vec![locks(0, 0..3)]);
        fixture.coordinator.lock().preview = preview;
        let deliveries = receive(&fixture, request.clone()).await.unwrap();
        assert!(fixture.coordinator.lock().preview.is_empty(), "the broker has asked for the preview");
        assert_eq!(values(&deliveries[0].records), ["b", "c"]);
        assert_eq!(given_back(&fixture).await, [(Undelivered::Deleted, 0, 0..1)]);
    }

    fixture.grant(Vec::new());
    fixture.coordinator.lock().preview = vec![locks(0, 0..3)];
    assert!(receive(&fixture, request).await.unwrap().is_empty());
    assert!(given_back(&fixture).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stream_keeps_to_its_credit_and_returns_its_locks_at_the_end() {
    let fixture = Fixture::new();
    fixture.append(0, records(&["a", "b", "c"])).await;
    fixture.grant(vec![locks(0, 0..2)]);
    let (sender, mut receiver) = mpsc::unbounded_channel::<v1::WorkRequest>();
    let inbound = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok).boxed();
    let mut events = Arc::clone(&fixture.queues).work(client(), inbound, |_, _| Ok(()));

    sender.send(first_message(2)).unwrap();
    let Event::Started(started) = next_event(&mut events).await else { panic!("expected the start") };
    assert_eq!(started.missing_topics, ["missing"]);
    let Event::Delivered(delivered) = next_event(&mut events).await else { panic!("expected records") };
    assert_eq!(values(&delivered.deliveries[0].records), ["a", "b"]);
    // Without credit, the stream is idle.
    assert!(tokio::time::timeout(Duration::from_secs(1), events.next()).await.is_err());

    sender
        .send(v1::WorkRequest { settlements: vec![settlement()], settle_id: 7, ..Default::default() })
        .unwrap();
    drop(sender);
    let settled = v1::WorkSettled { settle_id: 7, ..Default::default() };
    assert_eq!(next_event(&mut events).await, Event::Settled(settled));
    assert!(events.next().await.is_none());

    run_background_tasks().await;
    let steps = fixture.take_steps();
    let [Step::Heartbeat(_), Step::Lock(_), Step::Lock(wanted), Step::Settle(_), Step::Leave(leave)] =
        steps.as_slice()
    else {
        panic!("{steps:?}")
    };
    assert_eq!(wanted.max_records, 2);
    assert_eq!(leave.locks, Some(Locks::Returned(wanted.holder.unwrap())));
}

#[tokio::test(start_paused = true)]
async fn an_unauthorized_message_ends_the_stream_and_settles_nothing() {
    let fixture = Fixture::new();
    let settling = v1::WorkRequest { settlements: vec![settlement()], ..Default::default() };
    let inbound = stream::iter([first_message(0), settling]).map(Ok).boxed();
    let mut events = Arc::clone(&fixture.queues).work(client(), inbound, |message, _| {
        if message.settlements.is_empty() {
            return Ok(());
        }
        Err(ApiError::new(ErrorCode::PermissionDenied, "the caller may not settle"))
    });

    assert!(matches!(next_event(&mut events).await, Event::Started(_)));
    assert_eq!(events.next().await.unwrap().unwrap_err().code(), tonic::Code::PermissionDenied);
    drop(events);

    run_background_tasks().await;
    let steps = fixture.take_steps();
    let [Step::Heartbeat(heartbeat), Step::Lock(_), Step::Leave(leave)] = steps.as_slice() else {
        panic!("{steps:?}")
    };
    assert_eq!(leave.worker_id, heartbeat.worker_id);
    assert_eq!(leave.locks, None, "the worker may still be processing its records");
}
