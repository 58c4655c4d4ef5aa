//! Bugs of transactions in other systems, where the broker takes part in what prevents them.

use super::*;
use crate::produce_stream::Stream;
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use thalweg_transaction_rules::TransactionState;
use thalweg_types::ErrorCode;

async fn open_transactions(setup: &Setup) -> usize {
    let partition =
        |partition| v1::ProducersPartition { topic: "t".into(), partition, from_producer_id: None };
    let request = v1::DescribeProducersRequest {
        partitions: (0..3).map(partition).collect(),
        only_open_transactions: true,
        ..Default::default()
    };
    let answer = within(setup.service().describe_producers(request)).await.unwrap();
    answer.partitions.iter().map(|partition| partition.producers.len()).sum()
}

#[tokio::test]
async fn t01_a_late_commit_does_not_end_the_next_transaction() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    let first = producer.ending(v1::TransactionOutcome::Commit);
    producer.commit().await.unwrap();
    producer.send("t", 0, "b").await.unwrap();
    let late = end(&setup.cluster.channel, first).await.unwrap();
    assert_eq!((late.producer_id, late.producer_epoch), (producer.producer_id, producer.epoch));
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a"]);
    producer.abort().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a"]);
}

#[tokio::test]
async fn t02_a_late_write_opens_no_transaction_that_nobody_ends() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    let late = [producer.request("t", 0, "late"), producer.request("t", 1, "late")];
    producer.abort().await.unwrap();
    setup.groups.transactions.completed("p").await;
    for request in late {
        assert_eq!(code(producer.produce(request).await), ErrorCode::InvalidTransactionState);
    }
    assert_eq!(open_transactions(&setup).await, 0);
}

#[tokio::test]
async fn t03_a_write_that_joined_before_the_abort_is_refused_after_it() {
    let setup = setup().await;
    let transactions = &setup.groups.transactions;
    let producer = setup.producer("p").await;
    transactions.holds_joins.send_replace(true);
    let writing = producer.produce(producer.request("t", 0, "old"));
    let meanwhile = async {
        while transactions.get("p").state != TransactionState::Ongoing {
            tokio::task::yield_now().await;
        }
        let request = v1::AbortTransactionRequest { transactional_id: "p".into(), partition: None };
        within(setup.service().abort_transaction(request)).await.unwrap();
        transactions.completed("p").await;
        transactions.holds_joins.send_replace(false);
    };
    let (refused, ()) = tokio::join!(writing, meanwhile);
    assert_eq!(code(refused), ErrorCode::TransactionAborted);
    assert_eq!(open_transactions(&setup).await, 0);
    let mut producer = producer;
    producer.abort().await.unwrap();
    producer.send("t", 0, "new").await.unwrap();
    producer.commit().await.unwrap();
    transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["new"]);
}

#[tokio::test]
async fn t04_the_next_transaction_waits_for_the_markers_of_the_last_one() {
    let setup = setup().await;
    let transactions = &setup.groups.transactions;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    transactions.holds_markers.send_replace(true);
    producer.commit().await.unwrap();
    let impatient = v1::ProduceRequest { timeout_ms: 100, ..producer.request("t", 0, "b") };
    // A plain stub would wait: the coordinator stores its refusal only after the markers.
    let mut impatient = tonic::Request::new(impatient);
    impatient.metadata_mut().insert(ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE.parse().unwrap());
    let refused = within(ProducerServiceClient::new(setup.cluster.channel.clone()).produce(impatient)).await;
    assert_eq!(code(refused), ErrorCode::ConcurrentTransactions);
    let writing = producer.send("t", 0, "b");
    let (offset, _) = tokio::join!(writing, async { transactions.holds_markers.send_replace(false) });
    assert_eq!(offset, Ok(2), "the marker of the first transaction has offset 1");
    producer.abort().await.unwrap();
    transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a"]);
}

#[tokio::test]
async fn t05_nothing_is_written_out_of_order_after_a_refused_join() {
    let setup = setup().await;
    let producer = setup.producer("p").await;
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    setup.coordinator.shared.refusals.lock().unwrap().push(ErrorCode::Throttled);
    for sequence in [0, 1] {
        stream.send(producer.batch_request("t", 0, sequence)).await;
    }
    assert_eq!(stream.ack().await, (0, Err(ErrorCode::Throttled)));
    assert!(stream.ack().await.1.is_err());
    for sequence in [0, 1] {
        stream.send(producer.batch_request("t", 0, sequence)).await;
    }
    assert_eq!(stream.ack().await, (2, Ok(0)));
    assert_eq!(stream.ack().await, (3, Ok(1)));
}

#[tokio::test]
async fn t06_a_producer_learns_that_its_transaction_timed_out() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    setup.groups.transactions.time_out("p").await;
    assert_eq!(code(producer.send("t", 0, "b").await), ErrorCode::TransactionTimedOut);
    assert_eq!(code(producer.send("t", 1, "b").await), ErrorCode::TransactionTimedOut);
    assert_eq!(code(producer.commit().await), ErrorCode::TransactionTimedOut);
    producer.abort().await.unwrap();
    producer.send("t", 0, "c").await.unwrap();
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["c"]);
}

#[tokio::test]
async fn t07_a_producer_gets_a_new_id_when_its_epochs_are_used_up() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    let last = thalweg_types::transaction::LAST_PRODUCER_EPOCH;
    setup.groups.transactions.change("p", |known| known.producer.epoch = last);
    producer.epoch = last.get().into();
    let before = producer.producer_id;
    producer.send("t", 0, "a").await.unwrap();
    producer.commit().await.unwrap();
    assert!(producer.producer_id != before && producer.epoch == 0);
    producer.send("t", 0, "b").await.unwrap();
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a", "b"]);
}

#[tokio::test]
async fn t08_an_abort_without_records_does_not_fence_the_producer() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.abort().await.unwrap();
    producer.send("t", 0, "a").await.unwrap();
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a"]);
}

#[tokio::test]
async fn t09_records_of_a_transaction_are_acknowledged_when_all_replicas_have_them() {
    let setup = setup().await;
    let producer = setup.producer("p").await;
    for acks in [v1::Acks::None, v1::Acks::Leader] {
        let weak = v1::ProduceRequest { acks: acks as i32, ..producer.request("t", 0, "a") };
        let refused = producer.produce(weak).await.unwrap_err();
        assert_eq!((refused.code, refused.field.as_deref()), (ErrorCode::InvalidRequest, Some("acks")));
    }
    assert_eq!(setup.groups.transactions.get("p").partition_count(), 0, "nothing was written");
}

#[tokio::test]
async fn t10_a_repeated_write_is_stored_once() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    for value in ["a", "b"] {
        let request = producer.request("t", 0, value);
        let first = producer.produce(request.clone()).await.unwrap();
        let again = producer.produce(request).await.unwrap();
        assert!(again.results[0].duplicate && !first.results[0].duplicate, "{value}");
        assert_eq!(again.positions, first.positions);
        producer.sent("t", 0);
    }
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a", "b"]);
}
