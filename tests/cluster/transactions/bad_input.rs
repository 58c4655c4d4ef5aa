//! Wrong, late and repeated calls of producers with a transactional id.

use crate::harness::{Api, Dev, Transactional, committed_values, refused, repeated};
use std::time::{Duration, Instant};
use thalweg_proto::v1::{self, TransactionOutcome};
use thalweg_types::ErrorCode;
use tonic::Code;

const TOPIC: &str = "t";

async fn start(configs: &[(&str, &str)]) -> (Dev, Api) {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 2, configs).await;
    (dev, api)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_timeout_of_zero_or_above_the_maximum_is_refused() {
    let (_dev, api) = start(&[]).await;
    for millis in [0, 900_001, u32::MAX] {
        let request = v1::InitProducerRequest {
            transactional_id: "a".into(),
            transaction_timeout_ms: Some(millis),
            ..Default::default()
        };
        let answer = repeated(async || api.producer.clone().init_producer(request.clone()).await).await;
        let error = refused(answer, Code::InvalidArgument, ErrorCode::InvalidRequest);
        assert_eq!(error.field.as_deref(), Some("transaction_timeout_ms"), "{error:?}");
    }
    // The refused calls have no effect, and the maximum itself is valid.
    let mut producer = Transactional::open_for(&api, "a", Duration::from_secs(900)).await.unwrap();
    producer.write(TOPIC, 0, &["x"]).await.unwrap();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["x"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_unknown_transactional_id_is_refused() {
    let (_dev, api) = start(&[]).await;
    let mut producer = Transactional::open(&api, "known").await;
    producer.transactional_id = "unknown".into();
    let written = producer.write(TOPIC, 0, &["x"]).await;
    refused(written, Code::NotFound, ErrorCode::UnknownTransactionalId);
    for outcome in [TransactionOutcome::Commit, TransactionOutcome::Abort] {
        refused(producer.ask(outcome).await, Code::NotFound, ErrorCode::UnknownTransactionalId);
    }
    assert_eq!(api.end_offset(TOPIC, 0).await, 0, "nothing was written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_replaced_producer_is_fenced_and_its_transaction_aborted() {
    let (_dev, api) = start(&[]).await;
    let mut old = Transactional::open(&api, "a").await;
    old.write(TOPIC, 0, &["old"]).await.unwrap();
    let mut new = Transactional::open(&api, "a").await;
    let failed = Code::FailedPrecondition;
    for partition in [0, 1] {
        let written = old.write(TOPIC, partition, &["late"]).await;
        refused(written, failed, ErrorCode::ProducerFenced);
    }
    for outcome in [TransactionOutcome::Commit, TransactionOutcome::Abort] {
        refused(old.ask(outcome).await, failed, ErrorCode::ProducerFenced);
    }
    // A producer that names its identity does not take over again.
    let request = v1::InitProducerRequest {
        transactional_id: "a".into(),
        producer_id: Some(old.producer_id),
        producer_epoch: Some(old.producer_epoch),
        ..Default::default()
    };
    let answer = repeated(async || api.producer.clone().init_producer(request.clone()).await).await;
    refused(answer, failed, ErrorCode::ProducerFenced);
    new.write(TOPIC, 0, &["new"]).await.unwrap();
    new.commit().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["new"]);
    assert_eq!(committed_values(&api, TOPIC, 1).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_transaction_without_records_can_be_committed_or_aborted() {
    let (_dev, api) = start(&[]).await;
    let mut producer = Transactional::open(&api, "a").await;
    producer.commit().await.unwrap();
    let unspecified = producer.ask(TransactionOutcome::Unspecified).await;
    refused(unspecified, Code::InvalidArgument, ErrorCode::InvalidRequest);
    // An abort is valid, and the producer can go on (KAFKA-18464).
    producer.abort().await.unwrap();
    producer.write(TOPIC, 0, &["x"]).await.unwrap();
    producer.commit().await.unwrap();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["x"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_commits_at_once_commit_once() {
    let (_dev, api) = start(&[]).await;
    let mut producer = Transactional::open(&api, "a").await;
    for round in 0..5 {
        producer.write(TOPIC, 0, &[&round.to_string()]).await.unwrap();
        let commit = TransactionOutcome::Commit;
        let (one, other) = tokio::join!(producer.ask(commit), producer.ask(commit));
        let next = one.unwrap();
        assert_eq!(next, other.unwrap(), "both get the identity for the next transaction");
        // The same answer, also later.
        assert_eq!(producer.ask(commit).await.unwrap(), next);
        producer.commit().await.unwrap();
    }
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["0", "1", "2", "3", "4"]);
    assert_eq!(api.end_offset(TOPIC, 0).await, 10, "five records and five markers");
}

/// KAFKA-17754, and Jepsen's analysis of Bufstream.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_late_call_of_an_ended_transaction_does_not_touch_the_next_one() {
    let (_dev, api) = start(&[]).await;
    let mut producer = Transactional::open(&api, "a").await;
    let mut late = producer.clone();
    producer.write(TOPIC, 0, &["first"]).await.unwrap();
    producer.commit().await.unwrap();
    producer.write(TOPIC, 0, &["second"]).await.unwrap();
    for outcome in [TransactionOutcome::Commit, TransactionOutcome::Abort] {
        // Whatever the answer is, the open transaction must stay open.
        drop(late.ask(outcome).await);
    }
    for partition in [0, 1] {
        late.write(TOPIC, partition, &["late"]).await.unwrap_err();
    }
    let stable = v1::FetchRequest {
        isolation_level: v1::IsolationLevel::ReadCommitted.into(),
        ..crate::harness::fetch_request(TOPIC, 0, 0)
    };
    let data = api.consumer.clone().fetch(stable).await.unwrap().into_inner().partitions.remove(0);
    assert_eq!((data.last_stable_offset, data.high_watermark), (2, 3), "{data:?}");
    producer.abort().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["first"]);
    assert_eq!(committed_values(&api, TOPIC, 1).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn the_transaction_of_a_client_that_died_is_aborted_after_its_timeout() {
    let (_dev, api) = start(&[]).await;
    let mut producer = Transactional::open_for(&api, "a", Duration::from_secs(1)).await.unwrap();
    producer.write(TOPIC, 0, &["lost"]).await.unwrap();
    producer.write(TOPIC, 1, &["lost too"]).await.unwrap();
    api.produce_values(TOPIC, 0, &["after it"]).await.unwrap();
    // Waits until the server has aborted the transaction.
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["after it"]);
    assert_eq!(committed_values(&api, TOPIC, 1).await, [""; 0]);
    // The client was only slow.
    for partition in [0, 1] {
        let written = producer.write(TOPIC, partition, &["late"]).await;
        refused(written, Code::Aborted, ErrorCode::TransactionTimedOut);
    }
    let commit = producer.ask(TransactionOutcome::Commit).await;
    refused(commit, Code::Aborted, ErrorCode::TransactionTimedOut);
    producer.abort().await.unwrap();
    producer.write(TOPIC, 0, &["again"]).await.unwrap();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["after it", "again"]);
}

/// An aborted value must not replace the committed value of its key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_compacted_topic_keeps_the_committed_values() {
    let dev = Dev::start_with_variables(vec![("THALWEG_CLEANER_BACKOFF", "100ms".to_owned())]);
    let api = Api::connect(&dev).await;
    let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "200")];
    api.create_topic(TOPIC, 1, &configs).await;
    let mut producer = Transactional::open(&api, "a").await;
    for (round, commits) in [true, true, false, true, false].into_iter().enumerate() {
        producer.write_keyed(TOPIC, 0, &[("k", &round.to_string()), ("l", "same")]).await.unwrap();
        if commits { producer.commit().await.unwrap() } else { producer.abort().await.unwrap() }
    }
    // Each further record may begin a new segment, so that the ones before can be cleaned.
    let begun = Instant::now();
    while committed_values(&api, TOPIC, 0).await.iter().filter(|value| *value != "tick").count() > 2 {
        assert!(begun.elapsed() < Duration::from_secs(60), "the topic is not compacted");
        producer.write_keyed(TOPIC, 0, &[("tick", "tick")]).await.unwrap();
        producer.commit().await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let mut values = committed_values(&api, TOPIC, 0).await;
    values.retain(|value| value != "tick");
    assert_eq!(values, ["3", "same"]);
}

/// The server is killed in the middle of many transactions. Each one counts completely or not at all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_server_keeps_what_was_committed() {
    let (mut dev, mut api) = start(&[]).await;
    let mut expected: Vec<String> = Vec::new();
    for round in 0..3 {
        let mut producers = Vec::new();
        for id in 0..4 {
            let mut producer = Transactional::open(&api, &format!("p{id}")).await;
            let value = format!("{round}-{id}");
            producer.write(TOPIC, 0, &[&value]).await.unwrap();
            producer.write(TOPIC, 1, &[&value]).await.unwrap();
            producers.push((producer, value));
        }
        for (producer, value) in &mut producers[..2] {
            producer.commit().await.unwrap();
            expected.push(value.clone());
        }
        dev.kill();
        dev.restart();
        api = Api::connect(&dev).await;
        // The other transactions are still open. Their producers begin again.
        for id in 2..4 {
            Transactional::open(&api, &format!("p{id}")).await;
        }
        assert_eq!(committed_values(&api, TOPIC, 0).await, expected);
        assert_eq!(committed_values(&api, TOPIC, 1).await, expected);
    }
}
