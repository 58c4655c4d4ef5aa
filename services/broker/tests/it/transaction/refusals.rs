//! Invalid input, and failures that a producer can meet.

use super::*;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::transaction_marker_service_client::TransactionMarkerServiceClient;
use thalweg_types::ErrorCode;

fn init(id: &str) -> v1::InitProducerRequest {
    v1::InitProducerRequest { transactional_id: id.into(), ..Default::default() }
}

#[tokio::test]
async fn the_timeout_of_a_transaction_has_limits() {
    let setup = setup().await;
    let channel = &setup.cluster.channel;
    for timeout in [0, 900_001] {
        let request = v1::InitProducerRequest { transaction_timeout_ms: Some(timeout), ..init("p") };
        let error = Producer::init_with(channel, request).await.unwrap_err();
        let field = error.field.as_deref();
        assert_eq!((error.code, field), (ErrorCode::InvalidRequest, Some("transaction_timeout_ms")));
    }
    let without_id = v1::InitProducerRequest { transaction_timeout_ms: Some(1_000), ..init("") };
    assert_eq!(code(Producer::init_with(channel, without_id).await), ErrorCode::InvalidRequest);
    assert_eq!(code(Producer::init(channel, "\n").await), ErrorCode::InvalidRequest);
}

#[tokio::test]
async fn unknown_replaced_and_expired_ids_are_told_apart() {
    let setup = setup().await;
    let nobody = v1::EndTransactionRequest {
        transactional_id: "nobody".into(),
        outcome: v1::TransactionOutcome::Commit as i32,
        ..Default::default()
    };
    let channel = &setup.cluster.channel;
    assert_eq!(code(end(channel, nobody.clone()).await), ErrorCode::UnknownTransactionalId, "no id exists");
    let mut former = setup.producer("p").await;
    assert_eq!(code(end(channel, nobody).await), ErrorCode::UnknownTransactionalId);
    former.send("t", 0, "a").await.unwrap();
    // A client that died in the middle is replaced, which aborts its transaction.
    let mut producer = setup.producer("p").await;
    assert_eq!(code(former.send("t", 0, "b").await), ErrorCode::ProducerFenced);
    assert_eq!(code(former.send("t", 1, "b").await), ErrorCode::ProducerFenced);
    assert_eq!(code(former.commit().await), ErrorCode::ProducerFenced);
    producer.send("t", 0, "c").await.unwrap();
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(channel, "t", 0).await, ["c"]);
    setup.groups.transactions.forget("p");
    assert_eq!(code(producer.send("t", 0, "d").await), ErrorCode::UnknownTransactionalId);
}

#[tokio::test]
async fn two_commits_at_once_have_the_same_result() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.commit().await.expect("an empty transaction can be committed");
    producer.send("t", 0, "a").await.unwrap();
    let commit = producer.ending(v1::TransactionOutcome::Commit);
    let channel = &setup.cluster.channel;
    let (first, second) = tokio::join!(end(channel, commit.clone()), end(channel, commit.clone()));
    assert_eq!(first.unwrap(), second.unwrap());
    let abort = v1::EndTransactionRequest { outcome: v1::TransactionOutcome::Abort as i32, ..commit.clone() };
    assert_eq!(code(end(channel, abort).await), ErrorCode::InvalidTransactionState);
    let unset = v1::EndTransactionRequest { outcome: 0, ..commit };
    assert_eq!(code(end(channel, unset).await), ErrorCode::InvalidRequest);
}

#[tokio::test]
async fn a_transaction_has_a_limit_of_partitions() {
    let setup = setup().await;
    setup.cluster.topic("wide", 3_000, &[]).await;
    let mut producer = setup.producer("p").await;
    let (mut stream, _) = crate::produce_stream::Stream::open_on(&setup.cluster.channel).await;
    let mut refused = None;
    for partition in 0..3_000 {
        stream.send(producer.batch_request("wide", partition, 0)).await;
        if let Err(code) = stream.ack().await.1 {
            refused = Some(code);
            break;
        }
    }
    assert_eq!(refused, Some(ErrorCode::InvalidRequest));
    assert_eq!(code(producer.commit().await), ErrorCode::TransactionAborted);
}

#[tokio::test]
async fn a_compacted_topic_takes_transactions_with_keys() {
    let setup = setup().await;
    setup.cluster.topic("c", 1, &[("cleanup.policy", "compact")]).await;
    let mut producer = setup.producer("p").await;
    let without_key = producer.batch_request("c", 0, 0);
    assert!(producer.produce(without_key).await.is_err());
    producer.abort().await.unwrap();
    producer.send("c", 0, "a").await.unwrap();
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "c", 0).await, ["a"]);
}

/// Calls the broker as a coordinator does. Returns the error code of each partition.
async fn write_markers(
    cluster: &Cluster,
    markers: Vec<internal::TransactionMarker>,
) -> Result<Vec<Option<v1::ErrorCode>>, ApiError> {
    let address = cluster.broker.as_ref().unwrap().internal_addr().to_string();
    let mut client = TransactionMarkerServiceClient::new(crate::brokers::connect(&address).await);
    let answer = within(client.write_markers(internal::WriteMarkersRequest { markers })).await?;
    Ok(answer.results.into_iter().map(|result| result.error.map(|error| error.code())).collect())
}

#[tokio::test]
async fn each_marker_has_its_own_result() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    let marker = |topic: &str, partitions: &[i32], coordinator_epoch| internal::TransactionMarker {
        producer_id: producer.producer_id,
        producer_epoch: producer.epoch + 1,
        commit: true,
        coordinator_epoch,
        topics: vec![v1::TopicPartitions {
            topic: topic.into(),
            partitions: partitions.to_vec(),
            ..Default::default()
        }],
        keeps_epoch: false,
        began_after: None,
    };
    let markers = vec![
        marker("t", &[0, 9], 5),
        marker("nowhere", &[0], 5),
        marker("__consumer_offsets", &[1, 0], 5),
        marker("t", &[0], 5),
        marker("t", &[0], 4),
    ];
    let results = write_markers(&setup.cluster, markers).await.unwrap();
    let expected = [
        None,
        Some(v1::ErrorCode::UnknownPartition),
        Some(v1::ErrorCode::UnknownTopic),
        None,
        None,
        None,
        Some(v1::ErrorCode::StaleCoordinatorEpoch),
    ];
    assert_eq!(results, expected);
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a"]);
    assert_eq!(code(write_markers(&setup.cluster, Vec::new()).await), ErrorCode::InvalidRequest);
    let too_many = marker("t", &[0; 10_001], 5);
    assert_eq!(code(write_markers(&setup.cluster, vec![too_many]).await), ErrorCode::InvalidRequest);
}
