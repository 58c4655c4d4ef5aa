//! Nothing takes a part out of a transaction, and nothing brings deleted keys back.

use super::lost_outcomes::await_committed;
use crate::harness::{Api, Cluster, Dev, Setup, Transactional, eventually};
use std::fs;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_fails_if_a_topic_was_created_again() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "stays"]).run().ok();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let api = Api::connect(&dev).await;
    let mut producer = Transactional::open(&api, "a").await;
    producer.write("stays", 0, &["half"]).await.unwrap();
    producer.write("t", 0, &["half"]).await.unwrap();
    dev.cli(&["topic", "delete", "t"]).run().ok();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t"]).input("plain\n").run().ok();
    let error = ApiError::from_status(&producer.commit().await.unwrap_err()).unwrap();
    assert_eq!(error.code, ErrorCode::TransactionAborted);
    assert!(error.message.contains("topic t was deleted and created again"), "{error}");
    producer.abort().await.unwrap();
    producer.write("stays", 0, &["whole"]).await.unwrap();
    producer.write("t", 0, &["whole"]).await.unwrap();
    producer.commit().await.unwrap();
    await_committed(&dev, "stays", "whole\n");
    await_committed(&dev, "t", "plain\nwhole\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_forced_trim_cuts_into_an_open_transaction() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "2"]).run().ok();
    for partition in ["0", "1"] {
        dev.cli(&["produce", "t", "--partition", partition]).input("plain\n").run().ok();
    }
    let api = Api::connect(&dev).await;
    let mut producer = Transactional::open(&api, "a").await;
    producer.write("t", 1, &["one", "two"]).await.unwrap();
    dev.cli(&["topic", "trim", "t", "--all"]).run().refused(&["t-1 since offset 1", "--force"]);
    let untrimmed = dev.cli(&["consume", "t", "--from-beginning", "--max-records", "2"]).run().ok();
    assert_eq!(untrimmed.text(), "plain\nplain\n");
    let partitions = vec![v1::DeleteRecordsPartition { topic: "t".into(), partition: 1, before_offset: 2 }];
    let refused =
        api.admin.clone().delete_records(v1::DeleteRecordsRequest { partitions, ..Default::default() }).await;
    assert_eq!(
        ApiError::from_status(&refused.unwrap_err()).unwrap().code,
        ErrorCode::InvalidTransactionState
    );
    dev.cli(&["topic", "trim", "t", "--offset", "1"]).run().ok();
    dev.cli(&["topic", "trim", "t", "--partition", "1", "--offset", "2", "--force"]).run().ok();
    producer.commit().await.unwrap();
    await_committed(&dev, "t", "two\n");
}

#[test]
#[ignore = "slow"]
fn a_broker_that_was_away_for_longer_than_the_tombstones_brings_no_key_back() {
    let mut cluster =
        Cluster::start_with(Setup { broker_flags: vec!["--cleaner-backoff", "100ms"], ..Setup::default() });
    let configs = [
        "cleanup.policy=compact",
        "delete.retention.ms=200",
        "segment.ms=100",
        "min.cleanable.dirty.ratio=0",
    ];
    cluster.create_topic("t", 1, &configs);
    let produce = |cluster: &Cluster, line: &str| {
        drop(cluster.cli(&["produce", "t", "--input", "json"]).input(line).run().ok())
    };
    let has_key = |cluster: &Cluster, id| {
        let files =
            fs::read_dir(cluster.broker_dir(id).join("t-0")).unwrap().map(|file| file.unwrap().path());
        let mut contents = files
            .filter(|path| path.extension().is_some_and(|end| end == "log"))
            .filter_map(|path| fs::read(path).ok());
        contents.any(|content| content.windows(6).any(|bytes| bytes == b"secret"))
    };
    produce(&cluster, r#"{"key":"secret","value":"1"}"#);
    cluster.await_in_sync("t");
    eventually("the broker has the key", || has_key(&cluster, 3).then_some(()));
    cluster.broker(3).stop();
    produce(&cluster, r#"{"key":"secret","value":null}"#);
    eventually("the tombstone is removed", || {
        produce(&cluster, r#"{"key":"other","value":"1"}"#);
        (!has_key(&cluster, 1) && !has_key(&cluster, 2)).then_some(())
    });
    cluster.broker(3).start();
    cluster.await_in_sync("t");
    assert!(!has_key(&cluster, 3));
}
