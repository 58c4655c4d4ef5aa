//! Tests of commits that run while the next transaction is filled.

use super::cluster::{Cluster, Fault, TOPIC};
use super::transacting::{
    ID, call_fault, committed, config, consumer, fill, read, record, record_fault, send_all, start,
};
use super::transactions::CallFault;
use super::wire::Wire;
use proptest::prelude::*;
use std::time::Duration;
use thalweg_client::{AbortReason, ProducerRecord, TransactionError, TransactionalProducer};
use thalweg_types::{ErrorCode, PartitionId};

/// A producer whose commits are undecided after a short time without an answer.
async fn start_with_short_limit(cluster: &Cluster, wire: &Wire) -> TransactionalProducer {
    let mut config = config();
    config.producer.max_block = Duration::from_millis(300);
    cluster.client_over(wire.clone()).await.transactional_producer(config).await.unwrap()
}

#[tokio::test]
async fn the_next_transaction_gets_no_record_of_the_previous_one() {
    let cluster = Cluster::start(1).await;
    let mut config = config();
    // The records of both transactions would fit into one batch.
    config.producer.linger = Duration::from_secs(20);
    let mut producer = cluster.client().await.transactional_producer(config).await.unwrap();
    for aborts in [true, false] {
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &["a", "b"]).await;
        transaction.commit_and_begin().await.unwrap();
        send_all(&transaction, &["c"]).await;
        if aborts {
            transaction.abort().await.unwrap();
            transaction.previous_commit().await.unwrap();
        }
    }
    producer.close().await.unwrap();
    assert_eq!(committed(&cluster), ["a", "b", "a", "b"]);
}

#[tokio::test]
async fn held_records_are_sent_after_the_commit_without_a_further_call() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["a"]).await;
    transaction.commit_and_begin().await.unwrap();
    transaction.send(record("b")).await.unwrap().await.unwrap();
    assert_eq!(committed(&cluster), ["a"]);
    transaction.commit_and_begin().await.unwrap();
    // Empty transactions need no call.
    transaction.commit_and_begin().await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(committed(&cluster), ["a", "b"]);
    assert_eq!(cluster.lock().transactions.end_calls, 2);
}

#[tokio::test]
async fn a_failed_commit_fails_the_next_transaction_and_names_the_reason() {
    for code in [ErrorCode::InvalidTimestamp, ErrorCode::TransactionTimedOut] {
        let cluster = Cluster::start(1).await;
        let mut producer = start(&cluster).await;
        let mut transaction = producer.begin().await.unwrap();
        if code == ErrorCode::InvalidTimestamp {
            cluster.faults([Fault::Refuse(code)]);
            send_all(&transaction, &["a"]).await;
        } else {
            transaction.send(record("a")).await.unwrap().await.unwrap();
            cluster.lock().abort_for(ID, code);
        }
        transaction.commit_and_begin().await.unwrap();
        let held = transaction.send(record("held")).await.unwrap();
        assert_eq!(held.await.unwrap_err().code(), Some(ErrorCode::TransactionAborted));
        assert_eq!(transaction.send(record("late")).await.unwrap_err().code(), Some(code));
        assert_eq!(transaction.previous_commit().await.unwrap_err().code(), Some(code));
        assert_eq!(transaction.commit_and_begin().await.unwrap_err().code(), Some(code));
        assert_eq!(transaction.commit().await.unwrap_err().code(), Some(code));
        drop(transaction);
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &["next"]).await;
        transaction.commit().await.unwrap();
        assert_eq!(committed(&cluster), ["next"]);
        assert!(!cluster.lock().logs[0].values().contains(&b"held".to_vec()));
    }
}

#[tokio::test]
async fn records_stay_held_until_an_undecided_commit_is_decided() {
    let cluster = Cluster::start(1).await;
    let mut producer = start_with_short_limit(&cluster, &Wire::default()).await;
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["a"]).await;
    cluster.lock().transactions.faults.extend([CallFault::Lose; 1_000]);
    transaction.commit_and_begin().await.unwrap();
    let held = transaction.send(record("b")).await.unwrap();
    assert!(matches!(transaction.previous_commit().await, Err(TransactionError::PreviousUndecided(_))));
    assert!(matches!(transaction.commit().await, Err(TransactionError::PreviousUndecided(_))));
    assert_eq!(cluster.lock().logs[0].values(), [b"a"]);
    cluster.lock().transactions.faults.clear();
    // The commit goes on without a further call.
    held.await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(committed(&cluster), ["a", "b"]);
}

#[tokio::test]
async fn dropping_the_next_transaction_does_not_stop_an_undecided_commit() {
    for fault in [CallFault::LoseAnswer, CallFault::Lose] {
        let cluster = Cluster::start(1).await;
        let mut producer = start_with_short_limit(&cluster, &Wire::default()).await;
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &["a"]).await;
        cluster.lock().transactions.faults.extend([fault; 1_000]);
        transaction.commit_and_begin().await.unwrap();
        let held = transaction.send(record("held")).await.unwrap();
        assert!(matches!(transaction.previous_commit().await, Err(TransactionError::PreviousUndecided(_))));
        drop(transaction);
        assert!(matches!(producer.begin().await.map(drop), Err(TransactionError::PreviousUndecided(_))));
        cluster.lock().transactions.faults.clear();
        assert_eq!(held.await.unwrap_err().code(), Some(ErrorCode::TransactionAborted));
        producer.begin().await.unwrap();
        assert_eq!(committed(&cluster), ["a"]);
    }
}

#[tokio::test]
async fn a_failed_commit_is_reported_although_the_next_transaction_is_given_up() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    let is_previous = |result| matches!(result, Err(TransactionError::Previous(_)));
    for way in ["abort", "drop", "close"] {
        cluster.faults([Fault::Refuse(ErrorCode::InvalidTimestamp)]);
        let mut transaction = producer.begin().await.unwrap();
        send_all(&transaction, &["a"]).await;
        transaction.commit_and_begin().await.unwrap();
        if way == "abort" {
            transaction.abort().await.unwrap();
        }
        drop(transaction);
        if way != "close" {
            assert!(is_previous(producer.begin().await.map(drop)));
        }
    }
    assert!(is_previous(producer.close().await));
}

#[tokio::test]
async fn a_commit_counts_although_another_producer_takes_over_before_its_answer() {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    let mut transaction = producer.begin().await.unwrap();
    send_all(&transaction, &["a"]).await;
    cluster.lock().transactions.faults.push_back(CallFault::LoseAnswerAndTakeOver);
    transaction.commit_and_begin().await.unwrap();
    send_all(&transaction, &["b"]).await;
    transaction.previous_commit().await.unwrap();
    assert!(matches!(transaction.commit().await, Err(TransactionError::Fenced { .. })));
    drop(transaction);
    assert!(matches!(producer.begin().await.map(drop), Err(TransactionError::Fenced { .. })));
    assert_eq!(committed(&cluster), ["a"]);
}

#[tokio::test]
async fn offsets_count_with_their_own_transaction() {
    let cluster = Cluster::start(2).await;
    let client = cluster.client().await;
    let (mut consumer, mut producer) = (consumer(&client), start(&cluster).await);
    let mut transaction = producer.begin().await.unwrap();
    for (count, commits) in [(2, true), (3, true), (4, false)] {
        fill(&client, count).await;
        read(&mut consumer, count).await;
        transaction.send_offsets(&consumer).await.unwrap();
        if commits {
            transaction.commit_and_begin().await.unwrap();
        }
    }
    transaction.abort().await.unwrap();
    assert_eq!(cluster.groups.lock().committed()[&0], 5);
}

#[tokio::test]
async fn a_transaction_whose_offsets_met_an_undecided_commit_must_be_aborted() {
    let (cluster, wire) = (Cluster::start(2).await, Wire::default());
    let client = cluster.client().await;
    fill(&client, 1).await;
    let (mut consumer, mut producer) = (consumer(&client), start_with_short_limit(&cluster, &wire).await);
    read(&mut consumer, 1).await;
    let mut transaction = producer.begin().await.unwrap();
    let result = ProducerRecord::new(TOPIC).partition(PartitionId(1)).value(b"result");
    transaction.send(result).await.unwrap().await.unwrap();
    wire.cut();
    transaction.commit_and_begin().await.unwrap();
    let must_abort = |result| matches!(result, Err(TransactionError::MustAbort(AbortReason::Offsets(_))));
    assert!(must_abort(transaction.send_offsets(&consumer).await));
    wire.mend();
    while let Err(error) = transaction.previous_commit().await {
        assert!(matches!(error, TransactionError::PreviousUndecided(_)), "{error}");
    }
    assert!(must_abort(transaction.commit().await));
    assert_eq!(cluster.lock().logs[1].committed_values(), [b"result"]);
}

/// Runs rows of transactions with these numbers of records. A row ends at its first error. Readers must see
/// exactly the transactions whose commit succeeded, whole and in order.
async fn all_or_nothing(rows: Vec<Vec<usize>>, faults: Vec<Fault>, calls: Vec<CallFault>) {
    let cluster = Cluster::start(1).await;
    let mut producer = start(&cluster).await;
    cluster.faults(faults);
    cluster.lock().transactions.faults.extend(calls);
    let (mut expected, mut next) = (Vec::new(), 0..);
    for row in rows {
        let mut transaction = producer.begin().await.unwrap();
        let mut previous = Vec::new();
        // The last transaction of a row is dropped.
        for count in row {
            let values: Vec<String> =
                next.by_ref().take(count).map(|index: u32| format!("{index:040}")).collect();
            for value in &values {
                // An error means that an earlier record has failed. Then the commit fails too.
                let _ = transaction.send(record(value)).await;
            }
            if transaction.previous_commit().await.is_err() {
                previous.clear();
                break;
            }
            expected.append(&mut previous);
            transaction.commit_and_begin().await.unwrap();
            previous = values;
        }
        let _ = transaction.send(record("dropped")).await;
        if transaction.previous_commit().await.is_ok() {
            expected.append(&mut previous);
        }
    }
    producer.close().await.unwrap();
    assert_eq!(committed(&cluster), expected);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn any_sequence_of_faults_keeps_transactions_whole(
        rows in proptest::collection::vec(proptest::collection::vec(0..40usize, 1..6), 1..5),
        faults in proptest::collection::vec(record_fault(), 0..60),
        calls in proptest::collection::vec(call_fault(), 0..20),
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(all_or_nothing(rows, faults, calls));
    }
}
