//! Writes in transactions: streams, and brokers that forward.

use super::*;
use crate::produce_stream::Stream;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_types::ErrorCode;

#[tokio::test]
async fn a_stream_adds_many_partitions_at_once_and_keeps_the_order() {
    let setup = setup().await;
    let transactions = &setup.groups.transactions;
    let mut producer = setup.producer("p").await;
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    transactions.holds_joins.send_replace(true);
    for sequence in 0..3 {
        for partition in 0..3 {
            stream.send(producer.batch_request("t", partition, sequence)).await;
        }
    }
    // A record without a transaction waits behind the others of its partition.
    stream.send(produce_batch("t", 0, batch(&["plain"]), v1::Acks::Leader)).await;
    transactions.holds_joins.send_replace(false);
    for number in 0..10u64 {
        assert_eq!(stream.ack().await, (number, Ok(i64::try_from(number / 3).unwrap())));
    }
    let joined: Vec<String> = transactions.joins.lock().unwrap().concat();
    assert_eq!(joined.len(), 3, "each partition is added once: {joined:?}");
    producer.commit().await.unwrap();
    transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["0", "1", "2", "plain"]);
    assert_eq!(committed(&setup.cluster.channel, "t", 2).await, ["0", "1", "2"]);
}

#[tokio::test]
async fn other_partitions_and_streams_do_not_wait_for_a_join() {
    let setup = setup().await;
    let transactions = &setup.groups.transactions;
    let producer = setup.producer("p").await;
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    stream.send(producer.batch_request("t", 0, 0)).await;
    assert_eq!(stream.ack().await, (0, Ok(0)));
    transactions.holds_joins.send_replace(true);
    stream.send(producer.batch_request("t", 1, 0)).await;
    // Partition 0 has joined already.
    stream.send(producer.batch_request("t", 0, 1)).await;
    let other = setup.cluster.produce(produce_batch("t", 1, batch(&["other"]), v1::Acks::All)).await.unwrap();
    assert_eq!(other.results[0].base_offset, 0);
    let appended = async {
        while setup.cluster.end_offset("t", 0).await < 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, appended).await.expect("partition 0 does not wait");
    transactions.holds_joins.send_replace(false);
    assert_eq!(stream.ack().await, (1, Ok(1)));
    assert_eq!(stream.ack().await, (2, Ok(1)));
}

#[tokio::test]
async fn a_join_that_takes_too_long_appends_nothing() {
    let setup = setup().await;
    let transactions = &setup.groups.transactions;
    let producer = setup.producer("p").await;
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    transactions.holds_joins.send_replace(true);
    let short = v1::ProduceRequest { timeout_ms: 50, ..producer.batch_request("t", 0, 0) };
    stream.send(short.clone()).await;
    assert_eq!(stream.ack().await, (0, Err(ErrorCode::CoordinatorNotAvailable)));
    assert_eq!(code(producer.produce(short).await), ErrorCode::CoordinatorNotAvailable);
    transactions.holds_joins.send_replace(false);
    stream.send(producer.batch_request("t", 0, 0)).await;
    assert_eq!(stream.ack().await, (1, Ok(0)));
}

#[tokio::test]
async fn a_transaction_continues_on_the_stream_after_an_abort() {
    let setup = setup().await;
    let transactions = &setup.groups.transactions;
    let mut producer = setup.producer("p").await;
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    transactions.holds_joins.send_replace(true);
    stream.send(producer.batch_request("t", 0, 0)).await;
    while transactions.joins.lock().unwrap().is_empty() {
        tokio::task::yield_now().await;
    }
    producer.abort().await.unwrap();
    // This request waits behind the one of the aborted transaction.
    stream.send(producer.batch_request("t", 0, 0)).await;
    transactions.completed("p").await;
    transactions.holds_joins.send_replace(false);
    assert_eq!(stream.ack().await, (0, Err(ErrorCode::InvalidTransactionState)));
    assert_eq!(stream.ack().await.0, 1);
    producer.commit().await.unwrap();
    transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["0"]);
}

#[tokio::test]
async fn any_broker_serves_a_whole_transaction() {
    let (brokers, groups, _coordinator) = setup_brokers().await;
    let mut producer = Producer::init(&brokers.members[&0].channel, "p").await.unwrap();
    for (via, value) in [(0, "a"), (1, "b"), (2, "c")] {
        producer.channel = brokers.members[&via].channel.clone();
        for partition in 0..3 {
            let request = producer.request("t", partition, value);
            let first = producer.produce(request.clone()).await.unwrap();
            let again = producer.produce(request).await.unwrap();
            assert!(again.results[0].duplicate, "partition {partition} by broker {via}");
            assert_eq!(again.positions, first.positions);
            producer.sent("t", partition);
        }
    }
    let (mut stream, _) = Stream::open_on(&brokers.members[&0].channel).await;
    for partition in 0..3 {
        stream.send(producer.batch_request("t", partition, 3)).await;
    }
    for number in 0..3 {
        assert_eq!(stream.ack().await, (number, Ok(3)));
    }
    producer.commit().await.unwrap();
    groups.transactions.completed("p").await;
    for via in 0..3 {
        for partition in 0..3 {
            assert_eq!(committed(&brokers.members[&via].channel, "t", partition).await, ["a", "b", "c", "3"]);
        }
    }
}

#[tokio::test]
async fn calls_whose_answer_was_lost_are_repeated() {
    let setup = setup().await;
    let breaks = |count| setup.coordinator.shared.breaks.store(count, Ordering::SeqCst);
    breaks(1);
    let mut producer = setup.producer("p").await;
    breaks(1);
    producer.send("t", 0, "a").await.unwrap();
    breaks(1);
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a"]);
    producer.send("t", 0, "b").await.unwrap();
}

#[tokio::test]
async fn a_transaction_continues_at_the_next_coordinator() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    let _next = setup.groups.coordinator(2).await;
    setup.coordinator.kill();
    producer.send("t", 1, "b").await.unwrap();
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 1).await, ["b"]);
}
