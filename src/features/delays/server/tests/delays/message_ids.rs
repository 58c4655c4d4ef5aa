//! Delayed records with message ids.

use super::{Fixture, cancel_request, due_at, pass_seconds};
use thalweg_core::message_id::ID_HEADER;
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;

/// Writes records whose values are also their message ids. Returns for each whether it is a repeat.
async fn write(fixture: &Fixture, seconds: i64, values: &[&str]) -> Vec<bool> {
    let mut request = due_at(seconds, values);
    if let Some(Payload::Records(set)) = &mut request.payload {
        for record in &mut set.records {
            record.headers.push(v1::Header::new(ID_HEADER.as_bytes(), record.value.clone()));
        }
    }
    let response = fixture.write(request).await.unwrap();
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
    assert_eq!(write(&fixture, 15, &["a", "b", "c"]).await, [true, true, false]);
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
