//! Delayed records with single requests: retries, streams, and the readers that must not notice them.

use super::{delivered, now_ms, texts, waiting};
use crate::harness::{Api, Dev, records, refused, within};
use crate::kafka::connect;
use bytes::Bytes;
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_tests::kafka::{self, code, codes};
use thalweg_types::batch::{BatchBuilder, BatchIter, Header, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tonic::Code;

fn request(values: &[&str], after_ms: Option<u64>) -> v1::ProduceRequest {
    let delay =
        after_ms.map(|millis| v1::Delay { due: Some(v1::delay::Due::AfterMs(millis)), ..Default::default() });
    v1::ProduceRequest {
        topic: "t".into(),
        partition: Some(0),
        payload: Some(Payload::Records(records(values))),
        delay,
        ..Default::default()
    }
}

/// A batch in which each record has a value, and perhaps a header with its delay.
pub fn batch_with_delays(stamp: ProducerStamp, records: &[(&str, Option<&str>)]) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::Lz4, 1 << 10);
    for (value, delay) in records {
        let header = delay.map(|delay| Header { key: b"thalweg-delay", value: Some(delay.as_bytes()) });
        batch.append(Timestamp(now_ms()), None, Some(value.as_bytes()), header.as_slice());
    }
    batch.finish(stamp)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_retry_stores_nothing_also_after_the_delivery_and_a_kill() {
    let mut dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    let (producer_id, producer_epoch) = api.init_producer(None).await;
    let from = |sequence, values: &[&str], delay| v1::ProduceRequest {
        producer: Some(v1::ProducerSequence { producer_id, producer_epoch, sequence }),
        ..request(values, delay)
    };
    // The shard needs several batches for these.
    let large = "x".repeat(20_000);
    let first = from(0, &[large.as_str(); 5], Some(0));
    let ids = api.produce(first.clone()).await.unwrap().delay_ids;
    api.produce(from(0, &["plain"], None)).await.unwrap();
    refused(
        api.produce(from(6, &["gap"], Some(0))).await,
        Code::FailedPrecondition,
        ErrorCode::OutOfOrderSequence,
    );
    assert_eq!(delivered(|args| dev.cli(args), "t", 0).len(), 6);
    dev.kill();
    dev.restart();
    let api = Api::connect(&dev).await;
    let again = api.produce(first).await.unwrap();
    assert_eq!((again.results[0].duplicate, again.delay_ids), (true, ids));
    api.produce(from(5, &["next"], Some(0))).await.unwrap();
    assert_eq!(texts(&delivered(|args| dev.cli(args), "t", 0)[6..], "value"), ["next"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_answers_delays_and_conflicts_in_the_order_of_its_requests() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    for routing in [v1::Routing::LeaderOnly, v1::Routing::AnyBroker] {
        api.create_topic("t", 1, &[]).await;
        let requests = [
            request(&["a"], None),
            request(&["later"], Some(600_000)),
            v1::ProduceRequest { expected_offset: Some(0), ..request(&["loses"], None) },
            v1::ProduceRequest { acks: v1::Acks::None.into(), ..request(&["silent"], Some(1)) },
            request(&["still later"], Some(600_000)),
            v1::ProduceRequest { expected_offset: Some(1), ..request(&["wins"], None) },
        ];
        let requests = (0..).zip(requests).map(move |(correlation_id, request)| {
            let produce = Some(v1::ProduceRequest { routing: routing.into(), ..request });
            v1::ProduceStreamRequest { correlation_id, produce, ..Default::default() }
        });
        let mut answers = api
            .producer
            .clone()
            .produce_stream(futures_util::stream::iter(requests))
            .await
            .unwrap()
            .into_inner();
        let mut outcomes = Vec::new();
        while let Some(answer) = within("an answer", answers.message()).await.unwrap() {
            let Some(Event::Ack(ack)) = answer.event else { continue };
            assert_eq!(ack.correlation_id, outcomes.len() as u64);
            outcomes.push(match ack.outcome.unwrap() {
                Outcome::Response(response) => Ok(response.results[0].base_offset),
                Outcome::Error(error) => Err((error.field, error.end_offset)),
            });
        }
        let (conflict, without_acks) = (Err(("expected_offset".into(), Some(1))), Err(("acks".into(), None)));
        assert_eq!(outcomes, [Ok(0), Ok(-1), conflict, without_acks, Ok(-1), Ok(1)]);
        assert_eq!(texts(&waiting(dev.cli(&[]), "t"), "value"), ["later", "still later"]);
        dev.cli(&["delayed", "cancel", "t", "--all"]).run().ok();
        dev.cli(&["topic", "delete", "t"]).run().ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_header_delays_records_of_kafkas_producers_and_a_consumer_and_a_queue_get_them_at_their_time() {
    let mut dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[("delay.header.enable", "true")]).await;
    api.create_topic("other", 1, &[]).await;
    let producer_id = ProducerId(api.init_producer(None).await.0);
    let write = async |api: &Api, topic, sequence, records: &[(&str, Option<&str>)]| {
        let stamp = ProducerStamp {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(sequence),
            transactional: false,
        };
        let request = kafka::produce_request(topic, 0, -1, batch_with_delays(stamp, records));
        codes(&connect(api).await.call(9, &request).await.unwrap())
    };
    assert_eq!(write(&api, "other", 0, &[("at once", Some("1h"))]).await, [0; 0]);
    assert_eq!(api.values("other", 0).await, [b"at once"]);

    let mixed = [("far", Some("1h")), ("a", None), ("far too", Some("3600000ms"))];
    for _ in 0..2 {
        assert_eq!(write(&api, "t", 0, &mixed).await, [0; 0]);
        assert_eq!(write(&api, "t", 3, &[("only", Some("2h"))]).await, [0; 0]);
    }
    assert_eq!(
        write(&api, "t", 4, &[("valid", Some("1h")), ("b", Some("soon"))]).await,
        [code::INVALID_RECORD]
    );
    assert_eq!(write(&api, "t", 9, &[("gap", Some("1h"))]).await, [code::OUT_OF_ORDER_SEQUENCE_NUMBER]);
    dev.kill();
    dev.restart();
    let api = Api::connect(&dev).await;
    assert_eq!(write(&api, "t", 3, &[("only", Some("2h"))]).await, [0; 0]);
    assert_eq!(texts(&waiting(dev.cli(&[]), "t"), "value"), ["far", "far too", "only"]);

    // librdkafka needs a marker, and kafka-go an empty batch with a body.
    for (version, size) in [(4, 61), (10, 81), (11, 78)] {
        let answer = connect(&api).await.call(version, &kafka::fetch_request("t", 0, 3)).await.unwrap();
        assert_eq!(answer.responses[0].partitions[0].records.as_deref().unwrap().len(), size);
    }

    dev.cli(&["queue", "configure", "q", "--start", "earliest"]).run().ok();
    let due = now_ms() + 1_000;
    assert_eq!(write(&api, "t", 4, &[("soon", Some("1s"))]).await, [0; 0]);
    let worker = dev.cli(&["queue", "work", "q", "t", "--max-records", "2"]);
    let worker = std::thread::spawn(move || (worker.run().ok().text(), now_ms()));
    let (mut kafka, mut next, mut values) = (connect(&api).await, 0, Vec::new());
    let read = async {
        while values.len() < 2 {
            let answer = kafka.call(12, &kafka::fetch_request("t", 0, next)).await.unwrap();
            for batch in
                BatchIter::new(answer.responses[0].partitions[0].records.as_deref().unwrap_or_default())
            {
                let (batch, mut scratch) = (batch.unwrap(), Vec::new());
                next = batch.header.next_offset().get();
                if batch.header.attributes.is_control() {
                    continue;
                }
                values.extend(
                    batch
                        .records(&mut scratch, 1 << 20)
                        .unwrap()
                        .map(|record| record.unwrap().value.unwrap().to_vec()),
                );
            }
        }
    };
    within("the delayed record", read).await;
    assert!(now_ms() >= due && values == [&b"a"[..], b"soon"], "{values:?}");
    let (worked, ended) = worker.join().unwrap();
    assert!(ended >= due && worked == "a\nsoon\n", "{worked}");
    dev.stop();
    crate::harness::dump_verify_all(dev.data_dir());
}

#[test]
#[ignore = "slow"]
fn thousands_of_records_with_one_id_are_listed_in_order_and_cancelled() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    let numbers = Vec::from_iter((0..5_000).map(|number| number.to_string()));
    for (id, delay) in [("late", "2h"), ("early", "1h")] {
        dev.cli(&["produce", "t", "--delay", delay, "--delay-id", id]).input(numbers.join("\n")).run().ok();
    }
    let with_id = super::json_lines(dev.cli(&["delayed", "list", "t", "--id", "late", "--limit", "0"]));
    assert_eq!(texts(&with_id, "value"), numbers);
    dev.cli(&["delayed", "cancel", "t", "late"]).run().ok();
    assert_eq!(texts(&waiting(dev.cli(&[]), "t"), "delay_id"), ["early"; 5_000]);
    dev.cli(&["delayed", "cancel", "t", "--all"]).run().ok();
    assert_eq!(waiting(dev.cli(&[]), "t").len(), 0);
}
