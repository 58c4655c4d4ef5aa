//! Tests of transactional ids. A test with a number is about a bug that another system had: see the bug
//! catalogue.

use crate::fake::{Fake, at};
use crate::harness::*;
use std::sync::atomic::Ordering;
use thalweg_metadata::command::{DeleteTopic, TopicRef};
use thalweg_metadata::{Command, ShardLease};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_proto::v1::TransactionOutcome::{self, Abort, Commit};
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;
use thalweg_types::{BrokerId, ErrorCode, LeaseEpoch, TopicName};

/// A producer id and an epoch.
type Producer = (i64, i32);

/// A cluster with two topics, and a coordinator that serves one shard of transactions.
async fn serving() -> (Fake, Running) {
    let fake = Fake::start(0).await;
    fake.create("t", 2, false);
    fake.create("u", 1, false);
    fake.create(TRANSACTIONS_TOPIC, 1, true);
    let running = Running::serving(&fake, 1, 1).await;
    (fake, running)
}

fn lease(fake: &Fake) -> ShardLease {
    *fake.image().lease(&at(TRANSACTIONS_TOPIC, 0)).unwrap()
}

fn init_call(id: &str, fresh: i64) -> Call {
    let request = Some(v1::InitProducerRequest { transactional_id: id.into(), ..Default::default() });
    Call::InitProducer(internal::InitTransactionalProducer { request, fresh_producer_id: fresh })
}

fn join_call(fake: &Fake, id: &str, (producer_id, producer_epoch): Producer, topic: &str) -> Call {
    let partitions = vec![0];
    Call::JoinTransaction(internal::JoinTransaction {
        transactional_id: id.into(),
        producer_id,
        producer_epoch,
        topics: vec![v1::TopicPartitions { topic: topic.into(), partitions, ..Default::default() }],
        metadata_version: fake.image().version().get(),
        only_verifies: false,
    })
}

fn end_call(id: &str, (producer_id, producer_epoch): Producer, outcome: TransactionOutcome) -> Call {
    let request = Some(v1::EndTransactionRequest {
        transactional_id: id.into(),
        producer_id,
        producer_epoch,
        outcome: outcome as i32,
    });
    Call::EndTransaction(internal::EndTransaction {
        request,
        fresh_producer_id: -1,
        leader_markers: None,
        open_after: None,
        needs_all_writes: true,
    })
}

fn producer(reply: Result<Reply, ErrorCode>) -> Result<Producer, ErrorCode> {
    match reply? {
        Reply::InitProducer(reply) => Ok((reply.producer_id, reply.producer_epoch)),
        Reply::EndTransaction(reply) => Ok((reply.producer_id, reply.producer_epoch)),
        other => panic!("{other:?}"),
    }
}

impl Peer {
    async fn init(&mut self, id: &str, fresh: i64) -> Result<Producer, ErrorCode> {
        producer(self.ask(init_call(id, fresh)).await)
    }

    async fn join(&mut self, fake: &Fake, id: &str, who: Producer, topic: &str) -> Result<(), ErrorCode> {
        self.ask(join_call(fake, id, who, topic)).await.map(drop)
    }

    async fn end(
        &mut self,
        id: &str,
        who: Producer,
        outcome: TransactionOutcome,
    ) -> Result<Producer, ErrorCode> {
        producer(self.ask(end_call(id, who, outcome)).await)
    }
}

/// The markers that partitions have taken: partition, producer epoch, and whether the transaction is
/// committed.
fn markers(fake: &Fake) -> Vec<(String, i32, bool)> {
    let markers = fake.markers.lock();
    markers.iter().map(|(at, marker)| (at.to_string(), marker.producer_epoch, marker.commit)).collect()
}

#[tokio::test]
async fn transactions_are_committed_one_after_the_other() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let first = peer.init("a", 500).await.unwrap();
    assert_eq!(first, (500, 0));
    peer.join(&fake, "a", first, "t").await.unwrap();
    peer.join(&fake, "a", first, "u").await.unwrap();
    let second = peer.end("a", first, Commit).await.unwrap();
    assert_eq!(second, (500, 1));
    peer.join(&fake, "a", second, "t").await.unwrap();
    until(|| markers(&fake).len() == 2).await;
    assert_eq!(markers(&fake), [("t-0".to_owned(), 1, true), ("u-0".to_owned(), 1, true)]);
    assert_eq!(peer.end("a", first, Commit).await, Ok(second), "repeated");
    let third = peer.end("a", second, Abort).await.unwrap();
    assert_eq!(peer.init("a", 501).await, Ok((500, third.1 + 1)));
    assert_eq!(markers(&fake)[2..], [("t-0".to_owned(), 2, false)]);
    assert_eq!(peer.end("a", third, Commit).await, Err(ErrorCode::ProducerFenced));
}

#[tokio::test]
async fn a_next_coordinator_ends_what_was_decided_and_what_was_open() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let (a, b) = (peer.init("a", 500).await.unwrap(), peer.init("b", 600).await.unwrap());
    peer.join(&fake, "a", a, "t").await.unwrap();
    peer.join(&fake, "b", b, "t").await.unwrap();
    fake.markerless.send_replace(Some(BrokerId(0)));
    let next = peer.end("a", a, Commit).await.unwrap();
    running.stop().await.unwrap();
    assert!(markers(&fake).is_empty());
    fake.markerless.send_replace(None);
    let second = Running::serving(&fake, 2, 1).await;
    let mut peer = second.peer().await;
    peer.join(&fake, "a", next, "u").await.unwrap();
    assert!(markers(&fake).contains(&("t-0".to_owned(), 1, true)));
    peer.end("b", b, Commit).await.unwrap();
}

#[tokio::test]
async fn markers_follow_the_leader_and_a_silent_one_delays_no_other() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let (a, b) = (peer.init("a", 500).await.unwrap(), peer.init("b", 600).await.unwrap());
    peer.join(&fake, "a", a, "t").await.unwrap();
    fake.markerless.send_replace(Some(BrokerId(0)));
    let next = peer.end("a", a, Commit).await.unwrap();
    let waiting = peer.send(join_call(&fake, "a", next, "u")).await;
    assert!(!peer.has_response(waiting).await);
    // The other broker leads now. It gets the marker at once, although the former one has not responded.
    fake.fence(0);
    peer.response(waiting).await.unwrap();
    peer.join(&fake, "b", b, "t").await.unwrap();
    peer.end("b", b, Commit).await.unwrap();
    until(|| markers(&fake).len() == 2).await;
}

#[tokio::test]
async fn a_deleted_topic_does_not_hold_a_transaction_back() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let a = peer.init("a", 500).await.unwrap();
    peer.join(&fake, "a", a, "t").await.unwrap();
    peer.join(&fake, "a", a, "u").await.unwrap();
    let delete = DeleteTopic { topic: TopicRef::Name(TopicName::new("t").unwrap()) };
    fake.propose(Command::DeleteTopic(delete)).unwrap();
    let next = peer.end("a", a, Commit).await.unwrap();
    peer.join(&fake, "a", next, "u").await.unwrap();
    until(|| !markers(&fake).is_empty()).await;
    assert_eq!(markers(&fake), [("u-0".to_owned(), 1, true)]);
}

#[tokio::test]
async fn a_held_call_is_refused_at_its_deadline_and_not_executed_later() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let a = peer.init("a", 500).await.unwrap();
    peer.join(&fake, "a", a, "t").await.unwrap();
    fake.markerless.send_replace(Some(BrokerId(0)));
    let next = peer.end("a", a, Commit).await.unwrap();
    let late = peer.send_within(init_call("a", 501), 60).await;
    assert_eq!(peer.response(late).await, Err(ErrorCode::ConcurrentTransactions));
    fake.markerless.send_replace(None);
    peer.join(&fake, "a", next, "t").await.unwrap();
}

#[tokio::test]
async fn many_transactions_share_a_request_to_a_leader() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let ids: Vec<String> = (0..200).map(|n| format!("id-{n}")).collect();
    let mut producers = Vec::new();
    for (id, fresh) in ids.iter().zip(500..) {
        let producer = peer.init(id, fresh).await.unwrap();
        peer.join(&fake, id, producer, "t").await.unwrap();
        producers.push(producer);
    }
    let ends = ids.iter().zip(&producers).map(|(id, who)| (Some(end_call(id, *who, Commit)), 0)).collect();
    let first = peer.send_all(ends).await;
    for call in first..first + 200 {
        peer.response(call).await.unwrap();
    }
    until(|| markers(&fake).len() == 200).await;
    let requests = fake.marker_requests.load(Ordering::Relaxed);
    assert!(requests < 50, "{requests} requests for 200 transactions");
}

#[tokio::test]
async fn epochs_of_lost_metadata_are_exceeded_before_markers_are_sent() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let a = peer.init("a", 500).await.unwrap();
    peer.join(&fake, "a", a, "t").await.unwrap();
    let before = lease(&fake).epoch;
    // The partition has heard of lease 9 of this shard, which the metadata does not know any more.
    fake.coordinator_epochs.lock().insert((at("t", 0), 500), 9);
    let next = peer.end("a", a, Commit).await.unwrap();
    until(|| lease(&fake).epoch > LeaseEpoch(before.get() + 1)).await;
    running.serves(1).await;
    peer.join(&fake, "a", next, "t").await.unwrap();
    assert_eq!(markers(&fake), [("t-0".to_owned(), 1, true)]);
}

#[tokio::test]
async fn transactional_ids_of_all_shards_are_listed() {
    let fake = Fake::start(2).await;
    fake.create(TRANSACTIONS_TOPIC, 3, true);
    let running = Running::serving(&fake, 1, 5).await;
    let mut peer = running.peer().await;
    for (id, fresh) in ["c", "a", "d", "b"].into_iter().zip(500..) {
        peer.init(id, fresh).await.unwrap();
    }
    let list = |shards| {
        let request = Some(v1::ListTransactionsRequest::default());
        Call::ListTransactions(internal::ListShardTransactions { shards, request })
    };
    let Ok(Reply::ListTransactions(listed)) = peer.ask(list(vec![0, 1, 2])).await else { panic!("no list") };
    let ids: Vec<_> = listed.transactions.iter().map(|one| one.transactional_id.as_str()).collect();
    assert_eq!(ids, ["a", "b", "c", "d"]);
    assert_eq!(peer.ask(list(vec![0, 7])).await, Err(ErrorCode::NotCoordinator));
    assert_eq!(peer.ask(list(vec![0; 4])).await, Err(ErrorCode::InvalidRequest));
}

#[tokio::test]
async fn t11_a_refused_write_to_the_log_blocks_no_transactional_id() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let a = peer.init("a", 500).await.unwrap();
    peer.join(&fake, "a", a, "t").await.unwrap();
    fake.refusals.lock().push_back(ErrorCode::OutOfOrderSequence);
    let before = lease(&fake).epoch;
    assert_eq!(peer.end("a", a, Commit).await, Err(ErrorCode::NotCoordinator));
    until(|| lease(&fake).epoch > before).await;
    running.serves(1).await;
    let next = peer.end("a", a, Commit).await.unwrap();
    peer.join(&fake, "a", next, "t").await.unwrap();
}

#[tokio::test]
async fn t14_a_marker_whose_response_was_lost_is_repeated() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let a = peer.init("a", 500).await.unwrap();
    peer.join(&fake, "a", a, "t").await.unwrap();
    let errors = [ErrorCode::NotLeader, ErrorCode::RequestTimedOut, ErrorCode::StorageError];
    fake.marker_refusals.lock().extend(errors);
    let next = peer.end("a", a, Commit).await.unwrap();
    // Another partition joins when the transaction is complete.
    peer.join(&fake, "a", next, "u").await.unwrap();
    assert_eq!(markers(&fake), [("t-0".to_owned(), 1, true)]);
}

/// A transaction timed out, and the partition has forgotten its producer. Then a former coordinator of the
/// shard sends its marker.
#[tokio::test]
async fn t16_a_former_coordinator_does_not_take_a_refused_marker_for_written() {
    let (fake, running) = serving().await;
    let mut peer = running.peer().await;
    let a = peer.init("a", 500).await.unwrap();
    peer.join(&fake, "a", a, "t").await.unwrap();
    // The next coordinator has ended the transaction, and this one does not know of it.
    fake.coordinator_epochs.lock().insert((at("t", 0), 500), 9);
    fake.markerless.send_replace(Some(BrokerId(0)));
    peer.end("a", a, Commit).await.unwrap();
    let mut usurper = lease(&fake);
    usurper.producer_epoch = thalweg_types::ProducerEpoch(usurper.producer_epoch.get() + 1);
    crate::writing::write_marker_to(&fake.transaction_logs, &usurper);
    let before = fake.transaction_logs.lock()[&0].batches();
    fake.markerless.send_replace(None);
    until(|| running.handle.shards_served() == 0).await;
    assert!(markers(&fake).is_empty());
    assert_eq!(fake.transaction_logs.lock()[&0].batches(), before, "it has not completed anything");
}
