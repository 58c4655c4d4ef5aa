//! Replacing a record, and setting a cancelled one again.

use super::{Fixture, cancel_request, due_at, pass_seconds, with_id};
use thalweg_memory_logs::MemoryBroker;
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_types::ErrorCode;
use thalweg_types::delay::AFTER_HEADER;
use thalweg_types::feature_level::REPLACED_DELAYS_LEVEL;
use thalweg_types::internal_topics::DELAYED_TOPIC;
use thalweg_types::message_id::ID_HEADER;

fn records_of(request: &mut v1::ProduceRequest) -> &mut [v1::Record] {
    let Some(Payload::Records(set)) = &mut request.payload else { panic!("the request has plain records") };
    &mut set.records
}

/// A write with a key, and the delay id `r`.
fn reminder(key: &'static str, seconds: i64, values: &[&str]) -> v1::ProduceRequest {
    let mut request = with_id("r", due_at(seconds, values));
    for record in records_of(&mut request) {
        record.key = Some(key.into());
    }
    request
}

fn replacing(mut request: v1::ProduceRequest) -> v1::ProduceRequest {
    request.delay.as_mut().unwrap().replace = true;
    request
}

fn with_message_id(mut request: v1::ProduceRequest) -> v1::ProduceRequest {
    for record in records_of(&mut request) {
        record.headers.push(v1::Header::new(ID_HEADER.as_bytes(), Some("once".into())));
    }
    request
}

/// Writes records that all have the same message id. Returns for each whether it is a repeat.
async fn write_once(fixture: &Fixture, request: v1::ProduceRequest) -> Vec<bool> {
    let response = fixture.write(with_message_id(request)).await.unwrap();
    response.positions.iter().map(|position| position.repeat).collect()
}

async fn assert_needs_new_message_id(fixture: &Fixture, request: v1::ProduceRequest) {
    let error = fixture.write(with_message_id(request)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidRecord);
    assert!(error.message.contains("use a new message id"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_record_replaces_those_with_its_key_and_its_id() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(replacing(reminder("a", 5, &["first"]))).await.unwrap();
    fixture.write(reminder("a", 6, &["second"])).await.unwrap();
    fixture.write(reminder("b", 7, &["other key"])).await.unwrap();
    fixture.write(with_id("other", reminder("a", 8, &["other id"]))).await.unwrap();
    fixture.write(replacing(reminder("a", 9, &["same batch", "last"]))).await.unwrap();
    fixture.broker.restart_leaderships();
    pass_seconds(15).await;
    assert_eq!(fixture.delivered().await, ["other key", "other id", "last"]);
}

#[tokio::test(start_paused = true)]
async fn a_replacing_record_needs_a_key_and_an_id() {
    let fixture = Fixture::start(&[]).await;
    for request in [with_id("r", due_at(5, &["no key"])), with_id("", reminder("a", 5, &["no id"]))] {
        let error = fixture.write(replacing(request)).await.unwrap_err();
        assert!(error.message.contains("needs a key and a delay id"), "{error:?}");
    }
    assert!(fixture.waiting().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_frees_the_message_id_but_the_same_write_is_refused() {
    let fixture = Fixture::start(&[]).await;
    let all = v1::CancelDelayedRecordsRequest { all: true, ..cancel_request(&[]) };
    let first = reminder("a", 60, &["depot A"]);
    let other_value = reminder("a", 60, &["depot B"]);
    let other_time = reminder("a", 30, &["depot A"]);
    for (request, cancellation) in [(&first, cancel_request(&["r"])), (&other_value, all)] {
        assert_eq!(write_once(&fixture, request.clone()).await, [false]);
        assert_eq!(fixture.cancel(cancellation).await.unwrap(), 1);
    }
    fixture.broker.restart_leaderships();
    pass_seconds(2).await;
    for retry in [first, other_value] {
        assert_needs_new_message_id(&fixture, retry).await;
    }
    for is_repeat in [false, true] {
        assert_eq!(write_once(&fixture, other_time.clone()).await, [is_repeat]);
    }
    pass_seconds(70).await;
    assert_eq!(fixture.delivered().await, ["depot A"]);
}

#[tokio::test(start_paused = true)]
async fn a_replacing_record_takes_the_message_id_over_but_no_retry_takes_it_back() {
    let fixture = Fixture::start(&[]).await;
    let version = |values: &[&str]| replacing(reminder("a", 60, values));
    assert_eq!(write_once(&fixture, reminder("a", 60, &["1"])).await, [false]);
    assert_eq!(write_once(&fixture, version(&["2", "3", "3"])).await, [false, false, true]);
    for replaced in ["1", "2"] {
        assert_needs_new_message_id(&fixture, version(&[replaced])).await;
    }
    assert_eq!(write_once(&fixture, version(&["3"])).await, [true]);
    assert_eq!(fixture.waiting().await, ["3"]);
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_record_that_took_its_message_id_back_is_a_repeat() {
    let fixture = Fixture::start(&[]).await;
    let version = |values: &[&str]| replacing(reminder("a", 60, values));
    assert_eq!(write_once(&fixture, version(&["1", "2", "1"])).await, [false; 3]);
    assert_eq!(write_once(&fixture, version(&["1"])).await, [true]);
    assert_eq!(fixture.waiting().await, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_sequence_tells_the_retry_of_a_cancelled_write_from_a_new_one() {
    let fixture = Fixture::start(&[]).await;
    let with_sequence = |sequence| v1::ProduceRequest {
        producer: Some(v1::ProducerSequence { producer_id: 7, producer_epoch: 0, sequence }),
        ..reminder("a", 60, &["depot A"])
    };
    assert_eq!(write_once(&fixture, with_sequence(0)).await, [false]);
    assert_eq!(fixture.cancel(cancel_request(&["r"])).await.unwrap(), 1);
    let retry = fixture.write(with_message_id(with_sequence(0))).await.unwrap();
    assert!(retry.results[0].duplicate);
    assert_needs_new_message_id(&fixture, with_sequence(1)).await;
    assert!(fixture.waiting().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_delay_id_that_too_many_records_share_cannot_replace() {
    let fixture = Fixture::start(&[]).await;
    for _ in 0..11 {
        fixture.write(reminder("other", 60, &["x"; 1_000])).await.unwrap();
    }
    let request = replacing(reminder("a", 60, &["new"]));
    let error = fixture.write(request.clone()).await.unwrap_err();
    assert!(error.message.contains("give each reminder its own delay id"), "{error}");
    fixture.write(with_id("r-a", request)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn below_its_feature_level_a_replacement_reaches_no_shard() {
    let broker = MemoryBroker::start_at_level(REPLACED_DELAYS_LEVEL - 1).await;
    let fixture = Fixture::on(broker, &[("delay.header.enable", "true")]);
    let by_field = replacing(reminder("a", 60, &["field"]));
    let mut by_header = v1::ProduceRequest { delay: None, ..reminder("a", 60, &["header"]) };
    let header = v1::Header::new(AFTER_HEADER.as_bytes(), Some("1h;replace".into()));
    records_of(&mut by_header)[0].headers.push(header);
    for request in [by_field, with_message_id(by_header)] {
        assert_eq!(fixture.write(request).await.unwrap_err().code, ErrorCode::IncompatibleFeatureLevel);
    }
    assert!(fixture.broker.local().context.metadata.image().topic(DELAYED_TOPIC).is_none());
    fixture.write(reminder("a", 60, &["replaces nothing"])).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn replaced_records_do_not_count_against_the_limit() {
    let fixture = Fixture::start(&[("delay.max.records", "1")]).await;
    fixture.write(reminder("a", 60, &["1"])).await.unwrap();
    fixture.write(replacing(reminder("a", 60, &["2", "3"]))).await.unwrap();
    let error = fixture.write(replacing(reminder("b", 60, &["other key"]))).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::DelayLimitReached);
    assert_eq!(fixture.waiting().await, ["3"]);
}
