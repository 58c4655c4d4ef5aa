//! Delayed records with message ids.

use super::{Fixture, cancel_request, due_at, pass_seconds};
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_types::message_id::ID_HEADER;

/// A write of records whose values are also their message ids.
fn request(seconds: i64, values: &[&str]) -> v1::ProduceRequest {
    let mut request = due_at(seconds, values);
    if let Some(Payload::Records(set)) = &mut request.payload {
        for record in &mut set.records {
            record.headers.push(v1::Header::new(ID_HEADER.as_bytes(), record.value.clone()));
        }
    }
    request
}

/// Writes the [`request`]. Returns for each record whether it is a repeat.
async fn write(fixture: &Fixture, seconds: i64, values: &[&str]) -> Vec<bool> {
    let response = fixture.write(request(seconds, values)).await.unwrap();
    response.positions.iter().map(|position| position.repeat).collect()
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_knows_the_ids_of_cancelled_and_delivered_records() {
    let fixture = Fixture::start(&[]).await;
    assert_eq!(write(&fixture, 5, &["a", "b", "a"]).await, [false, false, true]);
    assert_eq!(fixture.cancel(cancel_request(&["a"])).await.unwrap(), 1);
    pass_seconds(10).await;
    fixture.broker.restart_leaderships();
    pass_seconds(2).await;
    let error = fixture.write(request(5, &["a"])).await.unwrap_err();
    assert!(error.message.contains("cancelled or replaced"), "{error}");
    assert_eq!(write(&fixture, 15, &["b", "c"]).await, [true, false]);
    pass_seconds(10).await;
    assert_eq!(fixture.delivered().await, ["b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn the_window_counts_from_the_write_even_if_records_are_due_together() {
    let fixture = Fixture::start(&[("dedup.window.ms", "10000")]).await;
    for _ in 0..2 {
        assert_eq!(write(&fixture, 30, &["a"]).await, [false]);
        pass_seconds(20).await;
    }
    assert_eq!(fixture.delivered().await, ["a", "a"]);
}
