//! Commits on a ProduceStream.

use super::*;
use crate::produce_stream::Stream;
use thalweg_types::ErrorCode;

fn commit_of(producer: &Producer) -> v1::ProduceStreamCommit {
    let (producer_id, producer_epoch) = (producer.producer_id, producer.epoch);
    let transactional_id = producer.id.clone();
    v1::ProduceStreamCommit { transactional_id, producer_id, producer_epoch, next_transaction_follows: false }
}

/// The first batch of the producer's transaction for this partition, which must not be forwarded.
fn to_leader(producer: &Producer, partition: i32) -> v1::ProduceRequest {
    v1::ProduceRequest {
        routing: v1::Routing::LeaderOnly.into(),
        ..producer.batch_request("t", partition, 0)
    }
}

/// Sends the commit of the producer's transaction, and at once a batch of its next transaction to partition
/// 1.
async fn commit_with_next(stream: &mut Stream, producer: &mut Producer) {
    stream
        .commit(v1::ProduceStreamCommit { next_transaction_follows: true, ..commit_of(producer) }, None)
        .await;
    producer.epoch += 1;
    stream.send_if_open(to_leader(producer, 1)).await;
}

#[tokio::test]
async fn the_next_transaction_may_follow_a_commit_at_once() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    let (mut stream, opened) = Stream::open_on(&setup.cluster.channel).await;
    assert!(opened.accepts_next_transaction);
    stream.send(to_leader(&producer, 0)).await;
    assert_eq!(stream.ack().await, (0, Ok(0)));
    commit_with_next(&mut stream, &mut producer).await;
    assert_eq!(stream.commit_ack().await, (1, Ok(producer.epoch)));
    assert_eq!(stream.ack().await, (2, Ok(0)));
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 1).await, ["0"]);
}

#[tokio::test]
async fn the_next_transaction_is_not_read_behind_a_commit_that_fails() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    stream.send(to_leader(&producer, 0)).await;
    assert_eq!(stream.ack().await, (0, Ok(0)));
    // The abort makes the next higher epoch valid, so the partition would accept the batch.
    producer.abort().await.unwrap();
    producer.epoch -= 1;
    commit_with_next(&mut stream, &mut producer).await;
    assert_eq!(stream.commit_ack().await, (1, Err(ErrorCode::InvalidTransactionState)));
    assert_eq!(stream.error().await, ErrorCode::InvalidTransactionState);
}

#[tokio::test]
async fn the_next_transaction_is_not_read_behind_an_invalid_commit() {
    let setup = setup().await;
    let producer = setup.producer("p").await;
    let commit = || v1::ProduceStreamCommit { next_transaction_follows: true, ..commit_of(&producer) };
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    stream.send(to_leader(&producer, 0)).await;
    assert_eq!(stream.ack().await, (0, Ok(0)));
    stream.commit(commit(), Some(to_leader(&producer, 1))).await;
    assert_eq!(stream.commit_ack().await, (1, Err(ErrorCode::InvalidRequest)));
    assert_eq!(stream.error().await, ErrorCode::InvalidTransactionState);

    // A stream that begins with a commit forwards writes.
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    stream.commit(commit(), None).await;
    assert_eq!(stream.error().await, ErrorCode::InvalidRequest);
    assert_eq!(setup.groups.transactions.get("p").state.decided(), None);
}

#[tokio::test]
async fn a_commit_on_a_stream_can_be_repeated_there_and_as_a_call() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    let (mut stream, opened) = Stream::open_on(&setup.cluster.channel).await;
    assert!(opened.accepts_commits);
    stream.send(producer.batch_request("t", 0, 0)).await;
    assert_eq!(stream.ack().await, (0, Ok(0)));
    let next = producer.epoch + 1;
    for number in [1, 2] {
        stream.commit(commit_of(&producer), None).await;
        assert_eq!(stream.commit_ack().await, (number, Ok(next)));
    }
    producer.commit().await.unwrap();
    assert_eq!(producer.epoch, next);
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["0"]);
}

#[tokio::test]
async fn a_request_behind_a_commit_is_answered_after_it() {
    let setup = setup().await;
    let producer = setup.producer("p").await;
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    stream.commit(commit_of(&producer), None).await;
    stream.send(produce_batch("t", 1, batch(&["plain"]), v1::Acks::Leader)).await;
    assert_eq!(stream.commit_ack().await, (0, Ok(1)));
    assert_eq!(stream.ack().await, (1, Ok(0)));
}

#[tokio::test]
async fn a_commit_with_records_is_refused_and_does_nothing() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    let (mut stream, _) = Stream::open_on(&setup.cluster.channel).await;
    stream.commit(commit_of(&producer), Some(producer.request("t", 0, "b"))).await;
    assert_eq!(stream.commit_ack().await, (0, Err(ErrorCode::InvalidRequest)));
    let retried = producer.produce(producer.request("t", 0, "b")).await.unwrap();
    assert!(!retried.results[0].duplicate);
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(committed(&setup.cluster.channel, "t", 0).await, ["a", "b"]);
}

#[tokio::test]
async fn a_commit_does_not_overtake_a_record_whether_or_not_that_is_forwarded() {
    let (brokers, groups, _coordinator) = setup_brokers().await;
    let (channel, transactions) = (brokers.members[&0].channel.clone(), &groups.transactions);
    for partition in 0..2 {
        let id = format!("p{partition}");
        let producer = Producer::init(&channel, &id).await.unwrap();
        let (mut stream, _) = Stream::open_on(&channel).await;
        transactions.holds_joins.send_replace(true);
        // The record stays unanswered until its time is over.
        let (routing, timeout_ms) = (v1::Routing::AnyBroker.into(), 1_000);
        stream
            .send(v1::ProduceRequest { routing, timeout_ms, ..producer.request("t", partition, "a") })
            .await;
        stream.commit(commit_of(&producer), None).await;
        assert!(stream.ack().await.1.is_err());
        assert_eq!(stream.commit_ack().await, (1, Err(ErrorCode::InvalidRequest)));
        assert_eq!(transactions.get(&id).state.decided(), None);
        transactions.holds_joins.send_replace(false);
    }
}

#[tokio::test]
async fn a_stream_that_begins_with_a_commit_forwards_later_writes() {
    let (brokers, _groups, _coordinator) = setup_brokers().await;
    let channel = &brokers.members[&0].channel;
    let mut producer = Producer::init(channel, "p").await.unwrap();
    producer.send("t", 0, "a").await.unwrap();
    let (mut stream, _) = Stream::open_on(channel).await;
    stream.commit(commit_of(&producer), None).await;
    assert_eq!(stream.commit_ack().await, (0, Ok(producer.epoch + 1)));
    // Broker 1 leads this partition.
    stream.send(produce_records("t", Some(1), vec![record(None, "plain")])).await;
    assert_eq!(stream.ack().await, (1, Ok(0)));
}
