//! Delay headers in the requests of gRPC and HTTP.

use super::{Fixture, due_at, pass_seconds};
use futures_util::{StreamExt, stream};
use thalweg_memory_logs::{client, records};
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_types::delay::AFTER_HEADER;

const ALLOWED: &[(&str, &str)] = &[("delay.header.enable", "true")];

/// A write to partition 0. A value that begins with a digit is also the delay header of its record.
fn request(values: &[&str]) -> v1::ProduceRequest {
    let mut records = records(values);
    for record in &mut records {
        if record.value.as_ref().unwrap()[0].is_ascii_digit() {
            record.headers.push(v1::Header::new(AFTER_HEADER.as_bytes(), record.value.clone()));
        }
    }
    let payload = Some(Payload::Records(v1::RecordSet { records }));
    v1::ProduceRequest { payload, delay: None, ..due_at(0, &[]) }
}

#[tokio::test(start_paused = true)]
async fn a_header_delays_its_record_only_if_the_topic_allows_it() {
    let fixture = Fixture::start(&[]).await;
    fixture.write(request(&["5s"])).await.unwrap();
    assert_eq!(fixture.delivered().await, ["5s"]);

    let fixture = Fixture::start(ALLOWED).await;
    let response = fixture.write(request(&["now", "5s"])).await.unwrap();
    assert_eq!(Vec::from_iter(response.positions.iter().map(|position| position.offset)), [0, -1]);
    assert_eq!(Vec::from_iter(response.delay_ids.iter().map(String::is_empty)), [true, false]);
    assert_eq!(fixture.delivered().await, ["now"]);
    pass_seconds(10).await;
    assert_eq!(fixture.delivered().await, ["now", "5s"]);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_header_or_a_condition_refuses_all_records() {
    let fixture = Fixture::start(ALLOWED).await;
    let conditional = v1::ProduceRequest { expected_offset: Some(0), ..request(&["now", "1h"]) };
    for (wrong, field) in [(request(&["now", "1h", "1 moon"]), "delay"), (conditional, "expected_offset")] {
        assert_eq!(fixture.write(wrong).await.unwrap_err().field.as_deref(), Some(field));
    }
    assert!(fixture.delivered().await.is_empty());
    assert!(fixture.waiting().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn headers_and_delays_of_one_producer_have_separate_sequences() {
    let fixture = Fixture::start(ALLOWED).await;
    for sequence in [0, 0, 1, 1] {
        let producer = Some(v1::ProducerSequence { producer_id: 7, producer_epoch: 0, sequence });
        for write in [request(&["1h"]), due_at(60, &["option"])] {
            fixture.write(v1::ProduceRequest { producer, ..write }).await.unwrap();
        }
    }
    assert_eq!(fixture.waiting().await, ["option", "option", "1h", "1h"]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_keeps_its_order_with_and_without_acks() {
    for (acks, answers) in [(v1::Acks::All, 3), (v1::Acks::None, 0)] {
        let fixture = Fixture::start(ALLOWED).await;
        let requests = [request(&["a", "1h"]), request(&["b"]), request(&["2h", "c"])].map(|write| {
            let produce = Some(v1::ProduceRequest { acks: acks.into(), ..write });
            v1::ProduceStreamRequest { produce, ..Default::default() }
        });
        let responses = fixture.logs.produce_stream(client(), stream::iter(requests).map(Ok).boxed());
        assert_eq!(responses.skip(1).count().await, answers);
        pass_seconds(5).await;
        assert_eq!(fixture.delivered().await, ["a", "b", "c"]);
        assert_eq!(fixture.waiting().await, ["1h", "2h"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_learns_that_its_delayed_record_is_a_repeat() {
    let fixture = Fixture::start(ALLOWED).await;
    for (sequence, is_repeat) in [(0, false), (1, true)] {
        let mut write = request(&["1h"]);
        write.producer = Some(v1::ProducerSequence { producer_id: 7, producer_epoch: 0, sequence });
        let Some(Payload::Records(set)) = &mut write.payload else { unreachable!() };
        set.records[0].headers.push(v1::Header::new(b"thalweg-message-id", Some("a".into())));
        assert_eq!(fixture.write(write).await.unwrap().positions[0].repeat, is_repeat);
    }
    assert_eq!(fixture.waiting().await, ["1h"]);
}
