//! Transactions whose markers, records and coordinator's state are lost with the disks.

use super::*;
use crate::harness::{Transactional, committed_values};
use std::fs;
use std::time::Duration;
use thalweg_client::{Client, Record, Transaction, TransactionError, TransactionalProducer};

const TRANSACTIONS: &str = "__transaction_state";
const SMALL_SEGMENTS: [&str; 2] = ["remote.storage.enable=true", "segment.bytes=1048576"];

/// Lets the store's records of `t` end inside a committed and an aborted transaction.
async fn upload_without_markers(cluster: &Cluster) {
    create(cluster, 1, &SMALL_SEGMENTS);
    let api = cluster.api(1).await;
    let mut commits = Transactional::open(&api, "commits").await;
    let mut aborts = Transactional::open(&api, "aborts").await;
    commits.write("t", 0, &["committed"]).await.unwrap();
    // The second record begins the next segment.
    let large = "x".repeat(600_000);
    aborts.write("t", 0, &[&large]).await.unwrap();
    aborts.write("t", 0, &[&large]).await.unwrap();
    commits.commit().await.unwrap();
    aborts.abort().await.unwrap();
    await_offset(cluster, OffsetSpec::UploadedEnd, 2);
}

fn lose_broker_disk(cluster: &mut Cluster) {
    cluster.broker(1).kill();
    fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    cluster.broker(1).start();
    await_problem(cluster, "--unclean");
}

fn lose_all_disks(cluster: &mut Cluster) {
    cluster.broker(1).kill();
    cluster.coordinator(1).kill();
    cluster.controller(1).kill();
    fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).start();
    cluster.broker(1).start();
    cluster.coordinator(1).start();
}

fn elect(cluster: &Cluster, topic: &str) {
    eventually("the topic has leaders", || {
        cluster.cli(&["topic", "elect-leaders", topic, "--unclean"]).run();
        cluster.describe(topic).iter().all(|partition| partition.leader == 1).then_some(())
    });
}

/// Begins a transaction with one acknowledged record in `t`.
async fn begin_with<'a>(producer: &'a mut TransactionalProducer, value: &str) -> Transaction<'a> {
    let transaction = producer.begin().await.unwrap();
    let delivery = transaction.send(Record::new("t").value(value)).await.unwrap();
    delivery.await.unwrap();
    transaction
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_transaction_hangs_after_the_elections_in_either_order() {
    for topics in [[TRANSACTIONS, "t"], ["t", TRANSACTIONS]] {
        let store = Store::folder();
        let mut cluster = start(&store, 1);
        upload_without_markers(&cluster).await;
        let api = cluster.api(1).await;
        let mut retries = Transactional::open(&api, "retries").await;
        retries.clone().write("t", 0, &["lost"]).await.unwrap();

        lose_broker_disk(&mut cluster);
        for topic in topics {
            elect(&cluster, topic);
            // The coordinator must not admit this batch because of what it has in memory.
            let retried =
                tokio::time::timeout(Duration::from_secs(2), retries.write("t", 0, &["lost"])).await;
            assert!(!matches!(retried, Ok(Ok(_))), "{retried:?}");
        }
        cluster.cli(&["produce", "t"]).input("later\n").run().ok();
        assert_eq!(committed_values(&cluster.api(1).await, "t", 0).await, ["committed", "later"]);
    }
}

/// Commits two transactions whose records `disaster` has lost. Another record has the offset of the first.
async fn check_lost_commits(disaster: impl FnOnce(&mut Cluster)) {
    let store = Store::folder();
    let mut cluster = start(&store, 1);
    create(&cluster, 1, &SMALL_SEGMENTS);
    eventually("the topic is saved", || json(&cluster, &["cluster", "store"]).get(0).map(|_| ()));
    let client = Client::connect(cluster.bootstrap().as_str()).await.unwrap();
    let mut first = client.transactional_producer("first").await.unwrap();
    let mut second = client.transactional_producer("second").await.unwrap();
    let replaced = begin_with(&mut first, "one").await;
    let beyond_end = begin_with(&mut second, "two").await;

    disaster(&mut cluster);
    cluster.cli(&["produce", "t"]).input("other\n").run().ok();
    for mut transaction in [replaced, beyond_end] {
        let error = transaction.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::MustAbort(_)) && error.retriable(), "{error}");
    }
    begin_with(&mut first, "one").await.commit().await.unwrap();
    begin_with(&mut second, "two").await.commit().await.unwrap();
    assert_eq!(committed_values(&cluster.api(1).await, "t", 0).await, ["other", "one", "two"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_producer_repeats_a_transaction_that_the_elections_have_lost() {
    let disaster = |cluster: &mut Cluster| {
        lose_broker_disk(cluster);
        elect(cluster, TRANSACTIONS);
        elect(cluster, "t");
    };
    check_lost_commits(disaster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_producer_repeats_a_transaction_that_a_restored_topic_lacks() {
    let disaster = |cluster: &mut Cluster| {
        lose_all_disks(cluster);
        cluster.cli(&["cluster", "store", "restore", "t"]).run().ok();
    };
    check_lost_commits(disaster).await;
}
