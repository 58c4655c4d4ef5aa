//! Tests of transactional producers, with faults of the leader and of the transaction coordinator.

use super::cluster::{Cluster, Fault, TOPIC};
use super::transactions::CallFault;
use super::wire::Wire;
use proptest::prelude::*;
use std::time::Duration;
use thalweg_client::{
    AbortReason, Client, ClientError, Consumer, ConsumerConfig, Isolation, OffsetReset, ProducerConfig,
    ProducerRecord, ReaderConfig, Start, Transaction, TransactionError, TransactionalProducer,
    TransactionalProducerConfig,
};
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicPartition};

pub const ID: &str = "copier";

pub fn config() -> TransactionalProducerConfig {
    let producer = ProducerConfig {
        linger: Duration::from_millis(1),
        batch_size: 300,
        max_block: Duration::from_secs(20),
        retry_backoff: Duration::from_millis(5),
        retry_backoff_max: Duration::from_millis(20),
        ..ProducerConfig::default()
    };
    TransactionalProducerConfig::new(ID).producer(producer)
}

pub async fn start(cluster: &Cluster) -> TransactionalProducer {
    cluster.client().await.transactional_producer(config()).await.unwrap()
}

pub fn record(value: &str) -> ProducerRecord<'_> {
    ProducerRecord::new(TOPIC).partition(PartitionId(0)).value(value.as_bytes())
}

pub async fn send_all(transaction: &Transaction<'_>, values: &[&str]) {
    for value in values {
        drop(transaction.send(record(value)).await.unwrap());
    }
}

/// The values of the committed records of partition 0.
pub fn committed(cluster: &Cluster) -> Vec<String> {
    let values = cluster.lock().logs[0].committed_values();
    values.into_iter().map(|value| String::from_utf8(value).unwrap()).collect()
}

#[tokio::test]
async fn only_committed_records_are_read_and_in_order() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    for (values, commit) in [(["a", "b"], true), (["c", "d"], false), (["e", "f"], true)] {
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &values).await;
        match commit {
            true => transaction.commit().await.unwrap(),
            false => transaction.abort().await.unwrap(),
        }
    }
    producer.close().await.unwrap();
    assert_eq!(committed(&cluster), ["a", "b", "e", "f"]);

    let config = ReaderConfig::default().isolation(Isolation::ReadCommitted);
    let mut reader = cluster.client().await.reader(config).await.unwrap();
    reader.assign(TOPIC, PartitionId(0), Start::Earliest).await.unwrap();
    let (mut read, mut scratch) = (Vec::new(), Vec::new());
    while read.len() < 4 {
        let chunk = reader.next().await.unwrap();
        chunk.for_each_record(&mut scratch, |record| read.push(record.value.unwrap().to_vec())).unwrap();
    }
    assert_eq!(read, [b"a", b"b", b"e", b"f"]);
}

#[tokio::test]
async fn an_empty_transaction_needs_no_call() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    producer.begin().await.unwrap().commit().await.unwrap();
    producer.begin().await.unwrap().abort().await.unwrap();
    drop(producer.begin().await.unwrap());
    // A record that the producer refuses prevents the commit, and leaves nothing to abort.
    let mut transaction = producer.begin().await.unwrap();
    transaction.send(record("a").partition(PartitionId(7))).await.unwrap_err();
    assert!(matches!(transaction.commit().await, Err(TransactionError::Send(_))));
    drop(transaction);
    let mut transaction = producer.begin().await.unwrap();
    assert_eq!(cluster.lock().transactions.end_calls, 0);
    send_all(&transaction, &["a"]).await;
    transaction.commit().await.unwrap();
    assert_eq!(cluster.lock().transactions.end_calls, 1);
}

#[tokio::test]
async fn an_ended_transaction_keeps_its_result() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["a"]).await;
    transaction.commit().await.unwrap();
    transaction.commit().await.unwrap();
    let ended = |outcome: Result<(), TransactionError>| match outcome {
        Err(TransactionError::Ended { committed }) => committed,
        other => panic!("{other:?}"),
    };
    assert!(ended(transaction.abort().await));
    assert!(ended(transaction.send(record("late")).await.map(drop)));
    drop(transaction);
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["b"]).await;
    transaction.abort().await.unwrap();
    transaction.abort().await.unwrap();
    assert!(!ended(transaction.commit().await));
    drop(transaction);
    producer.close().await.unwrap();
    assert_eq!(committed(&cluster), ["a"]);
}

#[tokio::test]
async fn a_lost_answer_does_not_change_the_result() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    for (value, fault) in [("a", CallFault::LoseAnswer), ("b", CallFault::Lose)] {
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &[value]).await;
        let concurrent = CallFault::Refuse(ErrorCode::ConcurrentTransactions);
        cluster.lock().transactions.faults.extend([fault, concurrent, fault]);
        transaction.commit().await.unwrap();
    }
    assert_eq!(committed(&cluster), ["a", "b"]);
}

#[tokio::test]
async fn a_commit_whose_answer_is_lost_in_a_takeover_is_found_in_the_log() {
    for (fault, expected) in [(CallFault::LoseAnswerAndTakeOver, true), (CallFault::LoseAndTakeOver, false)] {
        let cluster = Cluster::start(1).await;
        let mut producer = start(&cluster).await;
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &["a"]).await;
        cluster.lock().transactions.faults.push_back(fault);
        match transaction.commit().await {
            Ok(()) => assert!(expected),
            Err(TransactionError::Fenced { .. }) => assert!(!expected),
            Err(error) => panic!("{error}"),
        }
        drop(transaction);
        assert_eq!(committed(&cluster).len(), usize::from(expected));
        let next = producer.begin().await.map(drop);
        assert!(matches!(next, Err(TransactionError::Fenced { .. })), "{next:?}");
        producer.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_commit_that_the_coordinator_has_forgotten_is_found_in_the_log() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    for (value, fault) in [("a", CallFault::LoseAnswerAndId), ("b", CallFault::None)] {
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &[value]).await;
        cluster.lock().transactions.faults.push_back(fault);
        transaction.commit().await.unwrap();
    }
    assert_eq!(committed(&cluster), ["a", "b"]);
}

#[tokio::test]
async fn without_a_server_the_result_is_found_later() {
    for commits in [true, false] {
        let (cluster, wire) = (Cluster::start(1).await, Wire::default());
        let client = cluster.client_over(wire.clone()).await;
        let mut config = config();
        config.producer.max_block = Duration::from_millis(300);
        let mut producer = client.transactional_producer(config).await.unwrap();
        let mut transaction = producer.begin().await.unwrap();
        transaction.send(record("a")).await.unwrap().await.unwrap();
        wire.cut();
        let undecided = transaction.commit().await.unwrap_err();
        assert!(matches!(undecided, TransactionError::Undecided(_)), "{undecided}");
        assert!(matches!(transaction.send(record("late")).await, Err(TransactionError::Committing)));
        wire.mend();
        if commits {
            transaction.commit().await.unwrap();
        } else {
            // The first commit never reached a server, so the transaction can still be aborted.
            transaction.abort().await.unwrap();
        }
        drop(transaction);
        assert_eq!(committed(&cluster).len(), usize::from(commits));
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &["b"]).await;
        transaction.commit().await.unwrap();
    }
}

#[tokio::test]
async fn an_abort_finds_out_that_a_commit_has_succeeded() {
    let (cluster, wire) = (Cluster::start(1).await, Wire::default());
    let client = cluster.client_over(wire.clone()).await;
    let mut config = config();
    config.producer.max_block = Duration::from_millis(300);
    let mut producer = client.transactional_producer(config).await.unwrap();
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["a"]).await;
    cluster.lock().transactions.faults.extend([CallFault::LoseAnswer; 1_000]);
    assert!(matches!(transaction.commit().await, Err(TransactionError::Undecided(_))));
    cluster.lock().transactions.faults.clear();
    assert!(matches!(transaction.abort().await, Err(TransactionError::Ended { committed: true })));
    drop(transaction);
    producer.begin().await.unwrap();
    assert_eq!(committed(&cluster), ["a"]);
}

#[tokio::test]
async fn a_record_that_fails_fails_the_commit() {
    let cluster = Cluster::start(2).await;
    let mut producer = start(&cluster).await;
    cluster.faults([Fault::None, Fault::Refuse(ErrorCode::InvalidTimestamp)]);
    let mut transaction = producer.begin().await.unwrap();
    for index in 0..200 {
        let value = format!("{index:030}");
        let to = record(&value).partition(PartitionId(index % 2));
        // At some point the first failure arrives, and the producer accepts no more records.
        if transaction.send(to).await.is_err() {
            break;
        }
    }
    let error = transaction.commit().await.unwrap_err();
    assert!(matches!(error, TransactionError::MustAbort(AbortReason::Delivery(_))), "{error}");
    assert_eq!(error.code(), Some(ErrorCode::InvalidTimestamp));
    assert!(!error.retriable(), "the same records would fail again");
    assert!(transaction.send(record("late")).await.is_err());
    transaction.abort().await.unwrap();
    drop(transaction);
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["next"]).await;
    transaction.commit().await.unwrap();
    assert_eq!(committed(&cluster), ["next"]);
}

#[tokio::test]
async fn a_dropped_transaction_is_aborted_with_its_buffered_records() {
    let cluster = Cluster::start(1).await;
    let mut config = config();
    config.producer.linger = Duration::from_secs(20);
    let mut producer = cluster.client().await.transactional_producer(config).await.unwrap();
    let transaction = producer.begin().await.unwrap();
    // Some records are sent, and one waits for its linger.
    let sent = format!("{:0300}", 1);
    transaction.send(record(&sent)).await.unwrap().await.unwrap();
    let buffered = transaction.send(record("buffered")).await.unwrap();
    assert!(cluster.lock().has_open(ID));
    drop(transaction);
    assert_eq!(buffered.await.unwrap_err().code(), Some(ErrorCode::TransactionAborted));
    let mut transaction = producer.begin().await.unwrap();
    assert!(!cluster.lock().has_open(ID));
    send_all(&transaction, &["next"]).await;
    transaction.commit().await.unwrap();
    assert_eq!(committed(&cluster), ["next"]);
    assert_eq!(cluster.lock().logs[0].values().len(), 2);
}

#[tokio::test]
async fn the_next_transaction_does_not_wait_for_a_silent_leader() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    cluster.faults([Fault::Hang]);
    let transaction = producer.begin().await.unwrap();
    let silent = transaction.send(record("silent")).await.unwrap();
    tokio::time::sleep(Duration::from_millis(50)).await;
    drop(transaction);
    silent.await.unwrap_err();
    // Only the partition of the silent leader waits, until its request times out.
    let begun = tokio::time::timeout(Duration::from_secs(10), producer.begin()).await;
    begun.expect("the producer waits for the leader").unwrap();
}

#[tokio::test]
async fn after_a_timeout_or_an_operators_abort_the_producer_continues() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    for code in [ErrorCode::TransactionTimedOut, ErrorCode::TransactionAborted] {
        for sends_again in [true, false] {
            let mut transaction = producer.begin().await.unwrap();
            transaction.send(record("old")).await.unwrap().await.unwrap();
            cluster.lock().abort_for(ID, code);
            if sends_again {
                let late = transaction.send(record("late")).await.unwrap();
                assert_eq!(late.await.unwrap_err().code(), Some(code));
            }
            let error = transaction.commit().await.unwrap_err();
            assert_eq!(error.code(), Some(code), "{error}");
            assert!(error.retriable());
        }
    }
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["new"]).await;
    transaction.commit().await.unwrap();
    assert_eq!(committed(&cluster), ["new"]);
}

#[tokio::test]
async fn a_second_producer_with_the_same_id_fences_the_first() {
    let cluster = Cluster::start(1).await;
    let mut first = start(&cluster).await;
    let mut transaction = first.begin().await.unwrap();
    transaction.send(record("zombie")).await.unwrap().await.unwrap();
    let mut second = start(&cluster).await;
    let late = transaction.send(record("late")).await.unwrap();
    assert_eq!(late.await.unwrap_err().code(), Some(ErrorCode::ProducerFenced));
    let error = transaction.commit().await.unwrap_err();
    assert!(matches!(error, TransactionError::Fenced { .. }) && !error.retriable(), "{error}");
    drop(transaction);
    assert!(matches!(first.begin().await.map(drop), Err(TransactionError::Fenced { .. })));
    // The first one must not fence the second.
    let mut transaction = second.begin().await.unwrap();
    send_all(&transaction, &["mine"]).await;
    transaction.commit().await.unwrap();
    assert_eq!(committed(&cluster), ["mine"]);
}

#[tokio::test]
async fn a_quiet_producer_goes_on_after_its_id_has_expired_but_never_replaces_a_successor() {
    let cluster = Cluster::start(1).await;
    let config = config().renew_after(Duration::ZERO);
    let mut producer = cluster.client().await.transactional_producer(config).await.unwrap();
    // With a further id, the model gives the expired one a new producer id.
    cluster.lock().take_over("other");
    for value in ["before", "after"] {
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &[value]).await;
        transaction.commit().await.unwrap();
        cluster.lock().transactions.ids.remove(ID);
    }
    assert_eq!(committed(&cluster), ["before", "after"]);
    let (_, epoch) = cluster.lock().take_over(ID);
    assert!(matches!(producer.begin().await, Err(TransactionError::Fenced { .. })));
    assert_eq!(cluster.lock().transactions.ids[ID].epoch, epoch);
    // The successor's id expires too.
    cluster.lock().transactions.ids.remove(ID);
    assert!(matches!(producer.begin().await, Err(TransactionError::Fenced { .. })));
}

#[tokio::test]
async fn lists_have_the_entries_of_all_pages() {
    let cluster = Cluster::start(1).await;
    let ids = ["a", "b", "c", "d"];
    for id in ids {
        cluster.lock().take_over(id);
    }
    let admin = cluster.client().await.admin();
    let listed = admin.list_transactions(&[], Duration::ZERO).await.unwrap();
    assert_eq!(listed.iter().map(|one| &*one.transactional_id).collect::<Vec<_>>(), ids);
    let partitions = [0, 1].map(|partition| (TOPIC.to_owned(), PartitionId(partition)));
    let described = admin.describe_producers(&partitions, false).await.unwrap();
    let found: Vec<Vec<i64>> =
        described.iter().map(|one| one.producers.iter().map(|one| one.producer_id).collect()).collect();
    assert_eq!(found, [[0, 1, 2, 3, 4]; 2]);
}

#[tokio::test]
async fn invalid_settings_are_refused() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    let refused = client.transactional_producer("").await.map(drop).unwrap_err();
    assert!(matches!(refused, TransactionError::Client(ClientError::Config(_))), "{refused}");
    cluster.lock().transactions.faults.push_back(CallFault::Refuse(ErrorCode::IncompatibleFeatureLevel));
    let refused = client.transactional_producer(ID).await.map(drop).unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::IncompatibleFeatureLevel));
}

// === with a consumer ===

fn at(partition: i32) -> TopicPartition {
    format!("{TOPIC}-{partition}").parse().unwrap()
}

pub fn consumer(client: &Client) -> Consumer {
    let config = ConsumerConfig::new("g")
        .isolation(Isolation::ReadCommitted)
        .enable_auto_commit(false)
        .offset_reset(OffsetReset::Earliest);
    let mut consumer = client.consumer(config).unwrap();
    consumer.subscribe([TOPIC]).unwrap();
    consumer
}

/// Writes numbered records to partition 0.
pub async fn fill(client: &Client, count: usize) {
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    for index in 0..count {
        drop(producer.send(record(&index.to_string())).await.unwrap());
    }
    producer.close().await.unwrap();
}

/// Reads this number of records.
pub async fn read(consumer: &mut Consumer, count: usize) -> Vec<String> {
    let mut values = Vec::new();
    while values.len() < count {
        let records = consumer.poll(Duration::from_secs(20)).await.unwrap();
        assert!(!records.is_empty(), "only {values:?} came");
        let text = |value: &[u8]| String::from_utf8(value.to_vec()).unwrap();
        values.extend(records.iter().map(|record| text(record.value.as_ref().unwrap())));
    }
    values
}

#[tokio::test]
async fn offsets_count_with_the_transaction() {
    let cluster = Cluster::start(2).await;
    let client = cluster.client().await;
    fill(&client, 5).await;
    let (mut consumer, mut producer) = (consumer(&client), start(&cluster).await);
    assert_eq!(read(&mut consumer, 5).await, ["0", "1", "2", "3", "4"]);
    let to = |value| ProducerRecord::new(TOPIC).partition(PartitionId(1)).value(value);

    let mut transaction = producer.begin().await.unwrap();
    drop(transaction.send(to(b"lost")).await.unwrap());
    transaction.send_offsets(&consumer).await.unwrap();
    transaction.abort().await.unwrap();
    drop(transaction);
    assert!(cluster.groups.lock().committed().is_empty());
    consumer.seek_to_committed();
    assert_eq!(read(&mut consumer, 5).await, ["0", "1", "2", "3", "4"], "they are returned again");

    let mut transaction = producer.begin().await.unwrap();
    drop(transaction.send(to(b"kept")).await.unwrap());
    // The future can move to another thread, although the consumer cannot be shared between threads.
    fn assert_send<T: Send>(future: T) -> T {
        future
    }
    assert_send(transaction.send_offsets(&consumer)).await.unwrap();
    assert!(cluster.groups.lock().committed().is_empty());
    transaction.commit().await.unwrap();
    drop(transaction);
    assert_eq!(cluster.groups.lock().committed()[&0], 5);

    // The consumer does not send the same offsets again, and returns only new records.
    assert_eq!(read(&mut consumer, 1).await, ["kept"]);
    let mut transaction = producer.begin().await.unwrap();
    transaction.send_offsets(&consumer).await.unwrap();
    transaction.commit().await.unwrap();
    consumer.close().await.unwrap();
    assert_eq!(cluster.lock().logs[1].committed_values(), [b"kept"]);
}

#[tokio::test]
async fn a_transaction_is_not_committed_if_the_sending_of_its_offsets_was_cancelled() {
    let cluster = Cluster::start(2).await;
    let client = cluster.client().await;
    fill(&client, 5).await;
    let (mut consumer, mut producer) = (consumer(&client), start(&cluster).await);
    let result = ProducerRecord::new(TOPIC).partition(PartitionId(1)).value(b"result");
    for is_polled in [false, true] {
        read(&mut consumer, 5).await;
        let mut transaction = producer.begin().await.unwrap();
        drop(transaction.send(result).await.unwrap());
        let sending = transaction.send_offsets(&consumer);
        match is_polled {
            true => assert!(futures_util::FutureExt::now_or_never(sending).is_none()),
            false => drop(sending),
        }
        // Other offsets do not replace them.
        transaction.send_chosen_offsets(&consumer, []).await.unwrap();
        for error in
            [transaction.commit().await.unwrap_err(), transaction.commit_and_begin().await.unwrap_err()]
        {
            assert!(matches!(error, TransactionError::MustAbort(AbortReason::OffsetsCancelled)), "{error}");
            assert!(error.retriable());
        }
        transaction.abort().await.unwrap();
        consumer.seek_to_committed();
    }
    read(&mut consumer, 5).await;
    let mut transaction = producer.begin().await.unwrap();
    drop(transaction.send(result).await.unwrap());
    transaction.send_offsets(&consumer).await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(cluster.groups.lock().committed()[&0], 5);
    assert_eq!(cluster.lock().logs[1].committed_values(), [b"result"]);
}

#[tokio::test]
async fn without_committed_offsets_the_consumer_goes_back_to_where_it_began() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    fill(&client, 3).await;
    let config = ConsumerConfig::new("g").enable_auto_commit(false).offset_reset(OffsetReset::Latest);
    let mut consumer = client.consumer(config).unwrap();
    consumer.subscribe([TOPIC]).unwrap();
    while consumer.position(&at(0)).is_none() {
        assert!(consumer.poll(Duration::from_millis(20)).await.unwrap().is_empty());
    }
    fill(&client, 2).await;
    assert_eq!(read(&mut consumer, 2).await, ["0", "1"]);
    consumer.seek_to_committed();
    assert_eq!(read(&mut consumer, 2).await, ["0", "1"]);
}

#[tokio::test]
async fn the_results_of_a_lost_partition_are_not_committed() {
    let cluster = Cluster::start(2).await;
    let client = cluster.client().await;
    fill(&client, 5).await;
    let (mut consumer, mut producer) = (consumer(&client), start(&cluster).await);
    read(&mut consumer, 5).await;
    let mut transaction = producer.begin().await.unwrap();
    let result = ProducerRecord::new(TOPIC).partition(PartitionId(1)).value(b"result");
    drop(transaction.send(result).await.unwrap());
    // The session ends. When the consumer asks for records, it learns of that, joins again and gets the same
    // ones.
    cluster.groups.expire_session(consumer.member_id());
    read(&mut consumer, 5).await;
    let error = transaction.send_offsets(&consumer).await.unwrap_err();
    assert!(
        matches!(&error, TransactionError::MustAbort(AbortReason::Lost(lost)) if *lost == [at(0)]),
        "{error}"
    );
    assert!(error.retriable());
    assert!(transaction.commit().await.is_err(), "the result would count twice");
    drop(transaction);
    // The records came again, so their offsets can be sent with another transaction.
    let mut transaction = producer.begin().await.unwrap();
    transaction.send_offsets(&consumer).await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(cluster.groups.lock().committed()[&0], 5);
    assert!(cluster.lock().logs[1].committed_values().is_empty());
}

#[tokio::test]
async fn offsets_that_were_sent_count_although_the_partition_is_lost() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    fill(&client, 5).await;
    let (mut consumer, mut producer) = (consumer(&client), start(&cluster).await);
    read(&mut consumer, 5).await;
    let mut transaction = producer.begin().await.unwrap();
    transaction.send_offsets(&consumer).await.unwrap();
    cluster.groups.expire_session(consumer.member_id());
    let begun = std::time::Instant::now();
    while consumer.position(&at(0)).is_some() {
        assert!(
            begun.elapsed() < Duration::from_secs(20),
            "the consumer does not learn that its session ended"
        );
        assert!(consumer.poll(Duration::from_millis(10)).await.unwrap().is_empty());
    }
    // Nobody continues in the partition before the transaction has ended.
    assert!(consumer.poll(Duration::from_millis(200)).await.unwrap().is_empty());
    transaction.send_offsets(&consumer).await.unwrap();
    transaction.commit().await.unwrap();
    while consumer.position(&at(0)) != Some(Offset(5)) {
        assert!(begun.elapsed() < Duration::from_secs(40), "the consumer does not continue");
        assert!(consumer.poll(Duration::from_millis(10)).await.unwrap().is_empty());
    }
}

#[tokio::test]
async fn a_consumer_that_commits_by_itself_is_refused() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    let consumer = cluster.client().await.consumer(ConsumerConfig::new("g")).unwrap();
    let mut transaction = producer.begin().await.unwrap();
    let error = transaction.send_offsets(&consumer).await.unwrap_err();
    assert!(error.to_string().contains("enable_auto_commit"), "{error}");
}

#[tokio::test]
async fn a_group_that_has_read_everything_has_no_lag() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    let mut producer = start(&cluster).await;
    let mut consumer = consumer(&client);
    for commits in [true, false] {
        let mut transaction = producer.begin().await.unwrap();
        transaction.send(record("a")).await.unwrap().await.unwrap();
        if commits { transaction.commit().await.unwrap() } else { transaction.abort().await.unwrap() }
    }
    assert_eq!(read(&mut consumer, 1).await, ["a"]);
    // Behind the record are a marker, an aborted record and its marker.
    let begun = std::time::Instant::now();
    while consumer.position(&at(0)) != Some(Offset(4)) {
        assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", consumer.position(&at(0)));
        assert!(consumer.poll(Duration::from_millis(20)).await.unwrap().is_empty());
    }
    consumer.commit().await.unwrap();
    assert_eq!(cluster.groups.lock().committed()[&0], 4);
}

// === any faults ===

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Commit,
    Abort,
    Drop,
}

pub fn record_fault() -> impl Strategy<Value = Fault> {
    prop_oneof![
        10 => Just(Fault::None),
        1 => Just(Fault::Break),
        1 => Just(Fault::WriteAndBreak),
        1 => Just(Fault::Move),
        1 => Just(Fault::Refuse(ErrorCode::ConcurrentTransactions)),
        1 => Just(Fault::Refuse(ErrorCode::InvalidTimestamp)),
        1 => Just(Fault::WriteAndRefuse(ErrorCode::RequestTimedOut)),
    ]
}

pub fn call_fault() -> impl Strategy<Value = CallFault> {
    prop_oneof![
        6 => Just(CallFault::None),
        2 => Just(CallFault::LoseAnswer),
        1 => Just(CallFault::Lose),
        1 => Just(CallFault::Refuse(ErrorCode::ConcurrentTransactions)),
    ]
}

/// Runs transactions of numbered records. Readers must see exactly the transactions whose commit succeeded,
/// whole and in order.
async fn all_or_nothing(ways: Vec<(Way, usize)>, faults: Vec<Fault>, calls: Vec<CallFault>) {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    cluster.faults(faults);
    cluster.lock().transactions.faults.extend(calls);
    let (mut expected, mut next) = (Vec::new(), 0..);
    for (way, count) in ways {
        let values: Vec<String> =
            next.by_ref().take(count).map(|index: u32| format!("{index:040}")).collect();
        let mut transaction = producer.begin().await.unwrap();
        for value in &values {
            // An error means that an earlier record has failed. Then the commit fails too.
            let _ = transaction.send(record(value)).await;
        }
        match way {
            Way::Commit => match transaction.commit().await {
                Ok(()) => expected.extend(values),
                Err(TransactionError::MustAbort(AbortReason::Delivery(_))) => {}
                Err(error) => panic!("{error}"),
            },
            Way::Abort => transaction.abort().await.unwrap(),
            Way::Drop => drop(transaction),
        }
    }
    producer.close().await.unwrap();
    assert_eq!(committed(&cluster), expected);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn any_sequence_of_faults_keeps_transactions_whole(
        ways in proptest::collection::vec(
            (prop_oneof![3 => Just(Way::Commit), 1 => Just(Way::Abort), 1 => Just(Way::Drop)], 0..60usize),
            1..12,
        ),
        faults in proptest::collection::vec(record_fault(), 0..60),
        calls in proptest::collection::vec(call_fault(), 0..20),
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(all_or_nothing(ways, faults, calls));
    }
}

/// Commits 20 batches of one record, with these faults after the first batch. Returns the number of produce
/// requests, and the offsets if they are wanted.
async fn commit_many(faults: impl Iterator<Item = Fault>, wants_offsets: bool) -> (usize, Vec<i64>) {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    cluster.faults([Fault::Wait(300)].into_iter().chain(faults));
    let values: Vec<String> = (0..20).map(|number| format!("{number:200}")).collect();
    let (mut transaction, mut deliveries) = (producer.begin().await.unwrap(), Vec::new());
    for value in &values {
        let delivery = transaction.send(record(value)).await.unwrap();
        deliveries.extend(wants_offsets.then_some(delivery));
    }
    transaction.commit().await.unwrap();
    assert_eq!(committed(&cluster), values);
    let offsets = deliveries.iter().map(|delivery| delivery.try_outcome().unwrap().unwrap().offset.get());
    (cluster.lock().requests, offsets.collect())
}

#[tokio::test]
async fn a_commit_sends_all_batches_at_once_if_nobody_wants_their_offsets() {
    // All batches in flight behind a refused one are sent again.
    let refusal = || std::iter::once(Fault::Refuse(ErrorCode::NotEnoughReplicas));
    assert_eq!(commit_many(refusal(), false).await.0, 20 + 19);
    assert!(commit_many(refusal(), true).await.0 <= 20 + 5);
}

#[tokio::test]
async fn repeated_batches_of_a_commit_count_once_and_keep_wanted_offsets() {
    let timeouts = || (0..19).map(|_| Fault::WriteAndRefuse(ErrorCode::RequestTimedOut));
    commit_many(timeouts(), false).await;
    assert_eq!(commit_many(timeouts(), true).await.1, Vec::from_iter(0..20));
}
