//! Rescheduling.

use super::{Fixture, TOPIC, cancel_request, due_at, pass_seconds, with_id};
use thalweg_memory_logs::{START_TIME, client};
use thalweg_proto::v1::reschedule_delayed_records_request::Due;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

impl Fixture {
    /// Moves records to `seconds` after the start of the test, and returns their number.
    async fn reschedule(&self, ids: &[&str], seconds: i64) -> Result<u64, ApiError> {
        let request = v1::RescheduleDelayedRecordsRequest {
            topic: TOPIC.into(),
            ids: ids.iter().map(|&id| id.to_owned()).collect(),
            partition: None,
            due: Some(Due::AtMs(START_TIME.as_millis() + seconds * 1_000)),
        };
        Ok(self.delays.reschedule_delayed_records(&client(), request).await?.rescheduled)
    }
}

#[tokio::test(start_paused = true)]
async fn records_come_once_at_their_new_time_and_keep_their_order() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(with_id("pair", due_at(6, &["second"]))).await.unwrap();
    fixture.write(with_id("pair", due_at(5, &["first"]))).await.unwrap();
    let ids = fixture.write(due_at(3_600, &["stays", "sooner"])).await.unwrap().delay_ids;
    for _ in 0..2 {
        assert_eq!(fixture.reschedule(&["pair"], 20).await.unwrap(), 2);
        assert_eq!(fixture.reschedule(&[ids[1].as_str()], 10).await.unwrap(), 1);
    }
    fixture.broker.restart_leaderships();
    pass_seconds(15).await;
    assert_eq!(fixture.delivered().await, ["sooner"]);
    pass_seconds(10).await;
    assert_eq!(fixture.delivered().await, ["sooner", "first", "second"]);
    assert_eq!(fixture.reschedule(&["pair"], 60).await.unwrap(), 0);
    assert_eq!(fixture.waiting().await, ["stays"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_finds_records_that_are_being_rescheduled() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(with_id("many", due_at(60, &["x"; 9_000]))).await.unwrap();
    fixture.write(with_id("one", due_at(60, &["y"]))).await.unwrap();
    let (moved, cancelled) =
        tokio::join!(fixture.reschedule(&["one"], 90), fixture.cancel(cancel_request(&["many", "one"])));
    moved.unwrap();
    assert_eq!(cancelled.unwrap(), 9_001);
    assert!(fixture.waiting().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_refused_call_moves_nothing() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(with_id("many", due_at(60, &["x"; 10_001]))).await.unwrap();
    let large = "x".repeat(900_000);
    fixture.write(with_id("large", due_at(60, &[large.as_str(); 5]))).await.unwrap();
    for ids in [&["many"][..], &["large"], &[], &[""]] {
        assert_eq!(fixture.reschedule(ids, 0).await.unwrap_err().field.as_deref(), Some("ids"));
    }
    assert_eq!(fixture.reschedule(&["a"], 400 * 86_400).await.unwrap_err().field.as_deref(), Some("due"));
    pass_seconds(5).await;
    assert!(fixture.delivered().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn records_of_a_deleted_topic_are_not_rescheduled() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(with_id("a", due_at(60, &["old"]))).await.unwrap();
    fixture.broker.delete_topic(TOPIC);
    assert_eq!(fixture.reschedule(&["a"], 1).await.unwrap_err().code, ErrorCode::UnknownTopic);
    fixture.broker.create_topic(TOPIC, 1, &[]);
    assert_eq!(fixture.reschedule(&["a"], 1).await.unwrap(), 0);
}
