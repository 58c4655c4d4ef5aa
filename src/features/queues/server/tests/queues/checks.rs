//! Requests that the broker refuses or changes before it calls the coordinator.

use crate::{Fixture, receive_request, settlement};
use thalweg_cluster_logs::caller::{Caller, Protocol};
use thalweg_memory_logs::client;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::v1;
use thalweg_types::ErrorCode;
use thalweg_types::queue::settings::DEAD_LETTER_TOPIC;

#[tokio::test(start_paused = true)]
async fn invalid_requests_name_their_field() {
    let fixture = Fixture::new();
    for (field, request) in [
        ("topics", v1::ReceiveRequest { topics: Vec::new(), ..receive_request() }),
        ("topics", v1::ReceiveRequest { topics: vec!["jobs".into(); 1_001], ..receive_request() }),
        ("max_records", v1::ReceiveRequest { max_records: Some(10_001), ..receive_request() }),
        ("max_bytes", v1::ReceiveRequest { max_bytes: Some(0), ..receive_request() }),
        ("max_wait_ms", v1::ReceiveRequest { max_wait_ms: Some(60_001), ..receive_request() }),
        ("lock_ms", v1::ReceiveRequest { lock_ms: Some(999), ..receive_request() }),
    ] {
        let error = fixture.queues.receive(&client(), request).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest);
        assert_eq!(error.field.as_deref(), Some(field));
    }
    let missing = v1::ReceiveRequest { topics: vec!["missing".into()], ..receive_request() };
    assert_eq!(fixture.queues.receive(&client(), missing).await.unwrap_err().code, ErrorCode::UnknownTopic);

    for (field, settlements) in [
        ("settlements", vec![settlement(); 10_001]),
        ("settlements[0].offset", vec![v1::Settlement { offset: 2, last_offset: Some(1), ..settlement() }]),
        ("settlements[0].duration_ms", vec![v1::Settlement { duration_ms: Some(1_000), ..settlement() }]),
        ("settlements[1].outcome", vec![settlement(), v1::Settlement { outcome: 9, ..settlement() }]),
    ] {
        let request = v1::SettleRequest { group_id: "workers".into(), settlements };
        let error = fixture.queues.settle(&client(), request).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest);
        assert_eq!(error.field.as_deref(), Some(field));
    }
    assert!(fixture.take_steps().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_long_reason_is_truncated_between_characters() {
    let fixture = Fixture::new();
    let settlements = vec![v1::Settlement { reason: "€".repeat(100), ..settlement() }];
    let request = v1::SettleRequest { group_id: "workers".into(), settlements };
    fixture.queues.settle(&client(), request).await.unwrap();

    let steps = fixture.take_steps();
    let [Step::Settle(sent)] = steps.as_slice() else { panic!("{steps:?}") };
    // Each character has 3 bytes, and the limit is 256.
    assert_eq!(sent.settlements[0].reason, "€".repeat(85));
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_topic_must_accept_and_keep_all_letters() {
    let fixture = Fixture::new();
    fixture.logs.create_topic("plain", 1, &[]);
    fixture.logs.create_topic("compacted", 1, &[("cleanup.policy", "compact")]);
    fixture.logs.create_topic("validated", 1, &[("value.schema.validation", "id")]);
    for (topic, protocol, expected) in [
        ("plain", Protocol::Grpc, None),
        ("compacted", Protocol::Grpc, Some(ErrorCode::InvalidConfig)),
        ("validated", Protocol::Grpc, Some(ErrorCode::InvalidConfig)),
        ("__consumer_offsets", Protocol::Kafka, Some(ErrorCode::InvalidConfig)),
        ("missing", Protocol::Grpc, Some(ErrorCode::UnknownTopic)),
        ("missing", Protocol::Kafka, None),
    ] {
        let request = v1::ConfigureQueueRequest {
            group_id: "workers".into(),
            set: [(DEAD_LETTER_TOPIC.to_owned(), topic.to_owned())].into(),
            ..Default::default()
        };
        let result = fixture.queues.configure_queue(&Caller { protocol, ..client() }, request).await;
        assert_eq!(result.err().map(|error| error.code), expected, "{topic}");
    }
}
