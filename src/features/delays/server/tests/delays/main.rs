//! The rules of delayed records, on one broker in memory with a paused clock.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod headers;
mod message_ids;
mod replace;
mod reschedule;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use thalweg_cluster_logs::caller::{Access, Caller};
use thalweg_cluster_logs::hooks::{RecordValidator, WriteHooks};
use thalweg_cluster_logs::{CallFuture, ClusterLogs};
use thalweg_delays::Delays;
use thalweg_memory_logs::{MemoryBroker, START_TIME, client, client_denied, no_hooks, read_values, records};
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::internal_topics::DELAYED_TOPIC;

const TOPIC: &str = "mails";

/// A broker with [`TOPIC`], which has three partitions.
struct Fixture {
    broker: MemoryBroker,
    delays: Arc<Delays>,
    logs: Arc<ClusterLogs>,
}

impl Fixture {
    async fn start(settings: &[(&str, &str)]) -> Fixture {
        Fixture::on(MemoryBroker::start().await, settings)
    }

    fn on(broker: MemoryBroker, settings: &[(&str, &str)]) -> Fixture {
        broker.create_topic(TOPIC, 3, settings);
        let delays = Arc::new(Delays::new(broker.local(), no_hooks().transactions, broker.supervisor()));
        tokio::spawn(Arc::clone(&delays).watch());
        let logs = broker.logs(WriteHooks { delays: delays.clone(), ..no_hooks() });
        Fixture { broker, delays, logs }
    }

    async fn write(&self, request: v1::ProduceRequest) -> Result<v1::ProduceResponse, ApiError> {
        self.logs.produce(&client(), request).await
    }

    /// The values in partition 0.
    async fn delivered(&self) -> Vec<String> {
        read_values(&*self.logs, TOPIC, 0).await
    }

    /// The values on all pages of a list.
    async fn list(&self, mut request: v1::ListDelayedRecordsRequest) -> Result<Vec<String>, ApiError> {
        let mut values = Vec::new();
        loop {
            let (page, _) = self.delays.list_delayed_records(&client(), request.clone()).await?;
            assert!(page.records.len() <= request.limit as usize);
            for delayed in page.records {
                let value = delayed.record.unwrap().value.unwrap();
                values.push(String::from_utf8(value.to_vec()).unwrap());
            }
            if page.next_page_token.is_empty() {
                return Ok(values);
            }
            assert_ne!(page.next_page_token, request.page_token);
            request.page_token = page.next_page_token;
        }
    }

    async fn waiting(&self) -> Vec<String> {
        self.list(list_request()).await.unwrap()
    }

    async fn cancel(&self, request: v1::CancelDelayedRecordsRequest) -> Result<u64, ApiError> {
        Ok(self.delays.cancel_delayed_records(&client(), request).await?.cancelled)
    }

    async fn counts(&self, caller: &Caller) -> Vec<v1::TopicDelays> {
        self.delays.describe_delays(caller, Default::default()).await.unwrap().topics
    }
}

/// A write to partition 0 that is due `seconds` after the start of the test.
fn due_at(seconds: i64, values: &[&str]) -> v1::ProduceRequest {
    let due = v1::delay::Due::AtMs(START_TIME.as_millis() + seconds * 1_000);
    v1::ProduceRequest {
        topic: TOPIC.into(),
        partition: Some(0),
        payload: Some(Payload::Records(v1::RecordSet { records: records(values) })),
        delay: Some(v1::Delay { due: Some(due), ..Default::default() }),
        ..Default::default()
    }
}

fn with_id(id: &str, mut request: v1::ProduceRequest) -> v1::ProduceRequest {
    request.delay.as_mut().unwrap().id = id.to_owned();
    request
}

fn list_request() -> v1::ListDelayedRecordsRequest {
    v1::ListDelayedRecordsRequest { topic: TOPIC.into(), limit: 1_000, ..Default::default() }
}

fn cancel_request(ids: &[&str]) -> v1::CancelDelayedRecordsRequest {
    let ids = ids.iter().map(|&id| id.to_owned()).collect();
    v1::CancelDelayedRecordsRequest { topic: TOPIC.into(), ids, ..Default::default() }
}

async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn records_are_delivered_when_due_in_the_order_of_their_times() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(due_at(20, &["c"])).await.unwrap();
    fixture.write(due_at(10, &["a", "b"])).await.unwrap();
    pass_seconds(9).await;
    assert!(fixture.delivered().await.is_empty());
    pass_seconds(3).await;
    assert_eq!(fixture.delivered().await, ["a", "b"]);
    assert_eq!(fixture.waiting().await, ["c"]);
    pass_seconds(10).await;
    assert_eq!(fixture.delivered().await, ["a", "b", "c"]);
    assert_eq!(fixture.delays.delivered(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_delivers_only_the_records_that_still_wait() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(due_at(1, &["before"])).await.unwrap();
    fixture.write(due_at(10, &["after"])).await.unwrap();
    pass_seconds(5).await;
    fixture.broker.restart_leaderships();
    pass_seconds(10).await;
    assert_eq!(fixture.delivered().await, ["before", "after"]);
}

#[tokio::test(start_paused = true)]
async fn cancelled_records_are_not_delivered() {
    let fixture = Fixture::start(&[]).await;
    let ids = fixture.write(due_at(10, &["a", "b", "c"])).await.unwrap().delay_ids;
    fixture.write(with_id("pair", due_at(10, &["d", "e"]))).await.unwrap();
    assert_eq!(fixture.cancel(cancel_request(&[ids[1].as_str(), "pair"])).await.unwrap(), 3);
    pass_seconds(15).await;
    assert_eq!(fixture.delivered().await, ["a", "c"]);
    assert_eq!(fixture.cancel(cancel_request(&[ids[0].as_str()])).await.unwrap(), 0);
    assert_eq!(fixture.delays.cancelled(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_retry_stores_nothing_even_after_the_delivery() {
    let fixture = Fixture::start(&[]).await;
    let with_sequence = |sequence| v1::ProduceRequest {
        producer: Some(v1::ProducerSequence { producer_id: 7, producer_epoch: 0, sequence }),
        ..due_at(1, &["a", "b"])
    };
    let first = fixture.write(with_sequence(0)).await.unwrap();
    assert!(!first.results[0].duplicate);
    pass_seconds(5).await;
    let retry = fixture.write(with_sequence(0)).await.unwrap();
    assert!(retry.results[0].duplicate);
    assert_eq!(retry.delay_ids, first.delay_ids);
    assert_eq!(fixture.write(with_sequence(3)).await.unwrap_err().code, ErrorCode::OutOfOrderSequence);
    pass_seconds(5).await;
    assert_eq!(fixture.delivered().await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_write_above_the_record_limit_stores_nothing() {
    let fixture = Fixture::start(&[("delay.max.records", "3")]).await;
    fixture.write(due_at(60, &["a", "b"])).await.unwrap();
    let error = fixture.write(due_at(60, &["x", "y"])).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::DelayLimitReached);
    assert!(error.message.contains("wait for mails-0, and delay.max.records is 3"), "{error}");
    fixture.write(due_at(60, &["c"])).await.unwrap();
    assert_eq!(fixture.waiting().await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn deliveries_keep_the_rate_of_the_topic() {
    let fixture = Fixture::start(&[("delay.max.rate", "10")]).await;
    fixture.write(due_at(1, &["x"; 50])).await.unwrap();
    pass_seconds(3).await;
    let count = fixture.delivered().await.len();
    assert!((1..=21).contains(&count), "{count} records in two seconds");
    pass_seconds(10).await;
    assert_eq!(fixture.delivered().await.len(), 50);
}

#[tokio::test(start_paused = true)]
async fn records_of_a_deleted_topic_do_not_reach_a_new_topic_with_its_name() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(due_at(5, &["old"])).await.unwrap();
    fixture.broker.delete_topic(TOPIC);
    fixture.broker.create_topic(TOPIC, 1, &[]);
    fixture.write(due_at(60, &["new"])).await.unwrap();
    pass_seconds(10).await;
    assert!(fixture.delivered().await.is_empty());
    let counts = fixture.counts(&client()).await;
    assert_eq!(counts[0].records, 2);
    assert_eq!(counts[0].undeliverable_records, 1);

    let request = v1::CancelDelayedRecordsRequest { undeliverable: true, ..cancel_request(&[]) };
    assert_eq!(fixture.cancel(request).await.unwrap(), 1);
    assert_eq!(fixture.waiting().await, ["new"]);
}

#[tokio::test(start_paused = true)]
async fn pages_merge_the_shards_without_gaps_or_duplicates() {
    let fixture = Fixture::start(&[]).await;
    fixture.broker.create_topic(DELAYED_TOPIC, 3, &FIXED_SETTINGS);
    for partition in 0..3 {
        for seconds in [30, 10, 20] {
            let first = format!("{seconds}-{partition}-a");
            let second = format!("{seconds}-{partition}-b");
            let request = due_at(seconds, &[first.as_str(), second.as_str()]);
            fixture.write(v1::ProduceRequest { partition: Some(partition), ..request }).await.unwrap();
        }
    }
    let one_page = fixture.waiting().await;
    assert_eq!(one_page.len(), 18);
    assert!(one_page.iter().map(|value| &value[..2]).is_sorted(), "{one_page:?}");
    for limit in [1, 2, 5] {
        let request = v1::ListDelayedRecordsRequest { limit, ..list_request() };
        assert_eq!(fixture.list(request).await.unwrap(), one_page, "limit {limit}");
    }
}

#[tokio::test(start_paused = true)]
async fn thousands_of_records_with_one_id_are_listed_in_order_and_cancelled() {
    let fixture = Fixture::start(&[]).await;
    let numbers: Vec<String> = (0..5_000).map(|number| number.to_string()).collect();
    let values: Vec<&str> = numbers.iter().map(String::as_str).collect();
    fixture.write(with_id("late", due_at(7_200, &values))).await.unwrap();
    fixture.write(with_id("early", due_at(3_600, &["early"; 5_000]))).await.unwrap();
    let request = v1::ListDelayedRecordsRequest { id: "late".into(), ..list_request() };
    assert_eq!(fixture.list(request).await.unwrap(), numbers);

    assert_eq!(fixture.cancel(cancel_request(&["late"])).await.unwrap(), 5_000);
    assert_eq!(fixture.waiting().await, ["early"; 5_000]);
    let request = v1::CancelDelayedRecordsRequest { all: true, ..cancel_request(&[]) };
    assert_eq!(fixture.cancel(request).await.unwrap(), 5_000);
    assert!(fixture.waiting().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn counts_omit_topics_that_the_caller_may_not_describe() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(due_at(60, &["a"])).await.unwrap();
    assert_eq!(fixture.counts(&client()).await.len(), 1);
    let denied = client_denied(Operation::Describe, Resource::topic(TOPIC));
    assert!(fixture.counts(&denied).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn invalid_lists_and_cancellations_are_refused() {
    let fixture = Fixture::start(&[]).await;
    for (field, request) in [
        ("limit", v1::ListDelayedRecordsRequest { limit: 1_001, ..list_request() }),
        ("page_token", v1::ListDelayedRecordsRequest { page_token: "1.2".into(), ..list_request() }),
        ("partition", v1::ListDelayedRecordsRequest { partition: Some(-1), ..list_request() }),
    ] {
        assert_eq!(fixture.list(request).await.unwrap_err().field.as_deref(), Some(field));
    }
    let unknown = v1::ListDelayedRecordsRequest { topic: "unknown".into(), ..list_request() };
    assert_eq!(fixture.list(unknown).await.unwrap_err().code, ErrorCode::UnknownTopic);

    let ambiguous = v1::CancelDelayedRecordsRequest { all: true, ..cancel_request(&["a"]) };
    for request in [cancel_request(&[]), cancel_request(&["a"; 1_001]), ambiguous] {
        assert_eq!(fixture.cancel(request).await.unwrap_err().field.as_deref(), Some("ids"));
    }
}

/// Accepts all records, and counts its calls.
#[derive(Default)]
struct CountingValidator(AtomicUsize);

impl RecordValidator for CountingValidator {
    fn is_required(&self, _: &str) -> bool {
        true
    }

    fn validate<'a>(&'a self, _: &'a Access, _: &'a str, _: &'a Payload) -> CallFuture<'a, ()> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_write_is_validated_once() {
    let mut fixture = Fixture::start(&[]).await;
    let validator = Arc::new(CountingValidator::default());
    let hooks = WriteHooks { validator: validator.clone(), delays: fixture.delays.clone(), ..no_hooks() };
    fixture.logs = fixture.broker.logs(hooks);

    fixture.write(due_at(10, &["a"])).await.unwrap();
    pass_seconds(20).await;
    assert_eq!(fixture.delivered().await, ["a"]);
    assert_eq!(validator.0.load(Ordering::Relaxed), 1);
}
