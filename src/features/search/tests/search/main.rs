//! The rules of a search, with logs in memory. The clock is paused, so no search reaches its time limit by
//! accident.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{CallFuture, ClusterLogs};
use thalweg_memory_logs::{MemoryBroker, MemoryLogs, append_values, client, client_denied, no_hooks};
use thalweg_proto::v1::RecordOutcome;
use thalweg_proto::{ApiError, v1};
use thalweg_schema_rules::{AllRights, Codecs, RecordReader, Registry};
use thalweg_search::{DecodingSearch, Matches, SchemaDecoder, Searches};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::batch::BatchError;
use thalweg_types::transaction::Outcome;
use thalweg_types::{ErrorCode, Offset, ProducerId};
use tokio::time::Instant;

/// A registry without schemas, in which everything is allowed.
struct EmptyRegistry {
    exists: bool,
}

impl SchemaDecoder for EmptyRegistry {
    fn has_registry(&self) -> bool {
        self.exists
    }

    fn run<'a>(
        &'a self,
        _: &'a Caller,
        search: DecodingSearch,
    ) -> CallFuture<'a, Result<Matches, BatchError>> {
        let registry = Registry::default();
        let codecs = Codecs::default();
        let found = search(&mut RecordReader::new(&registry, &codecs), &AllRights);
        Box::pin(async move { Ok(found) })
    }
}

/// A broker with the topic `events`, which has two partitions.
struct Fixture<L> {
    broker: MemoryBroker,
    logs: Arc<L>,
    searches: Searches,
    caller: Caller,
}

/// A client's searches, on the real partition engine.
async fn for_client() -> Fixture<ClusterLogs> {
    let broker = MemoryBroker::start().await;
    broker.create_topic("events", 2, &[]);
    let logs = broker.logs(no_hooks());
    let searches = Searches::new(broker.local(), logs.clone(), Arc::new(EmptyRegistry { exists: false }));
    Fixture { broker, logs, searches, caller: client() }
}

/// Searches that another broker has forwarded. They are not routed again, so they can use [`MemoryLogs`].
async fn for_peer() -> Fixture<MemoryLogs> {
    let broker = MemoryBroker::start().await;
    let logs = MemoryLogs::new();
    logs.create_topic("events", 2, &[]);
    let searches = Searches::new(broker.local(), logs.clone(), Arc::new(EmptyRegistry { exists: false }));
    Fixture { broker, logs, searches, caller: Caller::server(None, None, None) }
}

/// The value and the outcome of a match.
type Hit = (String, RecordOutcome);

impl<L> Fixture<L> {
    async fn search(&self, request: v1::SearchRequest) -> Result<Vec<v1::SearchResult>, ApiError> {
        let (response, _) = self.searches.search(&self.caller, request).await?;
        Ok(response.results)
    }

    /// Searches one range to its end. Returns the matches in the order of the log, and the number of calls.
    async fn search_to_end(&self, mut request: v1::SearchRequest) -> (Vec<Hit>, usize) {
        let mut hits = Vec::new();
        let mut calls = 0;
        loop {
            let result = self.search(request.clone()).await.unwrap().remove(0);
            calls += 1;
            assert_eq!(result.error, None);
            hits.extend(result.records.iter().map(|found| (value(found).to_owned(), found.outcome())));
            let rest = result.rest.unwrap();
            assert_ne!(rest, request.ranges[0], "each call advances");
            if rest.first_offset >= rest.end_offset() {
                break;
            }
            request.ranges = vec![rest];
        }
        if request.backwards {
            hits.reverse();
        }
        (hits, calls)
    }
}

/// A search for "hit" in the whole of these partitions.
fn request(partitions: &[i32]) -> v1::SearchRequest {
    let ranges = partitions.iter().map(|&partition| v1::SearchRange { partition, ..Default::default() });
    v1::SearchRequest {
        topic: "events".into(),
        ranges: ranges.collect(),
        filter: "HIT".into(),
        ..Default::default()
    }
}

/// A range of partition 0.
fn range(first_offset: i64, end_offset: i64) -> v1::SearchRange {
    v1::SearchRange { partition: 0, first_offset, end_offset: Some(end_offset) }
}

fn value(found: &v1::FoundRecord) -> &str {
    str::from_utf8(found.record.as_ref().unwrap().value()).unwrap()
}

fn values(result: &v1::SearchResult) -> Vec<&str> {
    result.records.iter().map(value).collect()
}

fn error_code(result: &v1::SearchResult) -> Option<ErrorCode> {
    result.error.as_ref().map(|error| ApiError::from_proto(error).code)
}

/// Writes plain batches of growing sizes, each followed by a transaction. Returns the matches.
async fn write_batches_and_transactions(logs: &MemoryLogs) -> Vec<Hit> {
    use RecordOutcome::{Aborted, Committed, Pending, Unspecified};
    let producer = ProducerId(1);
    let mut hits = Vec::new();
    for (round, outcome) in [Committed, Aborted, Aborted, Committed, Aborted, Pending].into_iter().enumerate()
    {
        let first = format!("hit {round}");
        let filler = "x".repeat(10 + 300 * round);
        let mut plain = vec![first.as_str()];
        plain.extend([filler.as_str(); 60]);
        plain.push("hit again");
        append_values(logs, "events", 0, &plain).await;
        hits.extend([first.as_str(), "hit again"].map(|value| (value.to_owned(), Unspecified)));

        logs.append_in_transaction("events", 0, producer, &["hit a", "miss", "hit b"]);
        match outcome {
            Committed => logs.end_transaction("events", 0, producer, Outcome::Commit),
            Aborted => logs.end_transaction("events", 0, producer, Outcome::Abort),
            _ => {}
        }
        hits.extend(["hit a", "hit b"].map(|value| (value.to_owned(), outcome)));
    }
    hits
}

#[tokio::test(start_paused = true)]
async fn each_match_is_found_once_with_its_outcome_within_any_limits() {
    let fixture = for_peer().await;
    let expected = write_batches_and_transactions(&fixture.logs).await;
    for backwards in [false, true] {
        let unlimited = v1::SearchRequest { backwards, ..request(&[0]) };
        assert_eq!(fixture.search_to_end(unlimited.clone()).await, (expected.clone(), 1));
        for limited in [
            v1::SearchRequest { max_records: Some(1), ..unlimited.clone() },
            v1::SearchRequest { max_records: Some(3), ..unlimited.clone() },
            v1::SearchRequest { max_bytes: Some(1), ..unlimited.clone() },
            v1::SearchRequest { max_searched_bytes: Some(1), ..unlimited.clone() },
        ] {
            let (hits, calls) = fixture.search_to_end(limited.clone()).await;
            assert_eq!(hits, expected, "{limited:?}");
            assert!(calls > 3, "{calls} calls for {limited:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn read_committed_hides_aborted_and_open_transactions() {
    let fixture = for_peer().await;
    let mut expected = write_batches_and_transactions(&fixture.logs).await;
    expected.retain(|(_, outcome)| matches!(outcome, RecordOutcome::Unspecified | RecordOutcome::Committed));
    for backwards in [false, true] {
        let isolation_level = v1::IsolationLevel::ReadCommitted.into();
        let committed = v1::SearchRequest { backwards, isolation_level, ..request(&[0]) };
        let (hits, _) = fixture.search_to_end(committed).await;
        assert_eq!(hits, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_range_is_limited_to_the_offsets_that_exist() {
    let fixture = for_peer().await;
    append_values(&*fixture.logs, "events", 0, &["hit 0", "hit 1", "hit 2", "hit 3"]).await;
    fixture.logs.delete_records("events", 0, Offset(2));

    let ranges = vec![range(0, 3), range(3, 100)];
    let results = fixture.search(v1::SearchRequest { ranges, ..request(&[]) }).await.unwrap();
    assert_eq!(values(&results[0]), ["hit 2"]);
    assert_eq!(results[0].deleted_offsets, 2);
    assert_eq!(values(&results[1]), ["hit 3"]);
    assert_eq!(results[1].end_offset, Some(4));
}

#[tokio::test(start_paused = true)]
async fn a_search_without_time_still_advances_by_one_batch() {
    let mut fixture = for_peer().await;
    append_values(&*fixture.logs, "events", 0, &["hit 0"]).await;
    append_values(&*fixture.logs, "events", 0, &["hit 1"]).await;
    append_values(&*fixture.logs, "events", 1, &["hit 2"]).await;
    fixture.caller.deadline = Some(Instant::now());

    let results = fixture.search(request(&[0, 1])).await.unwrap();
    assert_eq!(values(&results[0]), ["hit 0"]);
    assert_eq!(results[0].rest, Some(range(1, 2)));
    assert!(results[1].records.is_empty());
    assert_eq!(results[1].rest, Some(v1::SearchRange { partition: 1, ..Default::default() }));
}

#[tokio::test(start_paused = true)]
async fn a_result_that_does_not_fit_is_left_for_the_next_call() {
    let fixture = for_client().await;
    let large = "hit ".repeat(1_000);
    append_values(&*fixture.logs, "events", 0, &["hit"]).await;
    append_values(&*fixture.logs, "events", 1, &[large.as_str()]).await;

    let both = v1::SearchRequest { max_bytes: Some(1_000), ..request(&[0, 1]) };
    let results = fixture.search(both.clone()).await.unwrap();
    assert_eq!(values(&results[0]), ["hit"]);
    assert!(results[1].records.is_empty());

    let next = v1::SearchRequest { ranges: vec![results[1].rest.unwrap()], ..both };
    let results = fixture.search(next).await.unwrap();
    assert_eq!(values(&results[0]), [large.as_str()], "the first record may exceed the limit");
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_the_error_of_a_partition_in_its_result() {
    let fixture = for_client().await;
    append_values(&*fixture.logs, "events", 0, &["hit"]).await;

    let results = fixture.search(request(&[7, 0])).await.unwrap();
    assert_eq!(error_code(&results[0]), Some(ErrorCode::UnknownPartition));
    assert_eq!(values(&results[1]), ["hit"]);
    let results = fixture.search(request(&[7])).await.unwrap();
    assert_eq!(error_code(&results[0]), Some(ErrorCode::UnknownPartition));
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_search_fails_as_a_whole_only_with_a_single_range() {
    let fixture = for_peer().await;
    append_values(&*fixture.logs, "events", 1, &["hit"]).await;
    fixture.logs.fail("events", 0, ApiError::new(ErrorCode::StorageError, "the disk has failed"));

    let results = fixture.search(request(&[0, 1])).await.unwrap();
    assert_eq!(error_code(&results[0]), Some(ErrorCode::StorageError));
    assert_eq!(values(&results[1]), ["hit"]);
    assert_eq!(fixture.search(request(&[0])).await.unwrap_err().code, ErrorCode::StorageError);
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_are_refused() {
    let fixture = for_client().await;
    for (field, invalid) in [
        ("ranges", request(&[])),
        ("ranges", v1::SearchRequest { ranges: vec![range(-1, 5)], ..request(&[]) }),
        ("isolation_level", v1::SearchRequest { isolation_level: 9, ..request(&[0]) }),
        ("max_time_ms", v1::SearchRequest { max_time_ms: Some(10_001), ..request(&[0]) }),
        ("max_bytes", v1::SearchRequest { max_bytes: Some(9 << 20), ..request(&[0]) }),
        ("max_searched_bytes", v1::SearchRequest { max_searched_bytes: Some(0), ..request(&[0]) }),
        ("filter", v1::SearchRequest { filter: "x".repeat(2_000), ..request(&[0]) }),
        ("max_records", v1::SearchRequest { max_records: Some(0), ..request(&[0]) }),
    ] {
        let error = fixture.search(invalid).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest);
        assert_eq!(error.field.as_deref(), Some(field));
    }
    for unknown in [
        v1::SearchRequest { topic: "missing".into(), ..request(&[0]) },
        v1::SearchRequest { topic_id: vec![7_u8; 16].into(), ..request(&[0]) },
    ] {
        assert_eq!(fixture.search(unknown).await.unwrap_err().code, ErrorCode::UnknownTopic);
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_may_not_read_the_topic_gets_no_records() {
    let mut fixture = for_client().await;
    append_values(&*fixture.logs, "events", 0, &["hit"]).await;
    fixture.caller = client_denied(Operation::Read, Resource::topic("events"));
    assert_eq!(fixture.search(request(&[0])).await.unwrap_err().code, ErrorCode::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn records_are_decoded_only_on_request_and_with_a_registry() {
    let mut fixture = for_peer().await;
    append_values(&*fixture.logs, "events", 0, &["hit"]).await;
    for exists in [false, true] {
        let registry = Arc::new(EmptyRegistry { exists });
        fixture.searches = Searches::new(fixture.broker.local(), fixture.logs.clone(), registry);
        for decode in [false, true] {
            let results = fixture.search(v1::SearchRequest { decode, ..request(&[0]) }).await.unwrap();
            assert_eq!(results[0].records[0].decoded.is_some(), exists && decode);
        }
    }
}
