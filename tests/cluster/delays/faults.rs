//! Delayed records when brokers and controllers fail, and when their shards are compacted.

use super::{delivered, now_ms, texts, waiting};
use crate::harness::{Cluster, Dev, copy_folder, eventually, segments};
use std::fs;
use thalweg_client::{Client, Delay, ProducerConfig, Record, Timestamp};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_record_comes_once_and_in_order_while_all_brokers_are_killed_in_turn() {
    const RECORDS: i64 = 20_000;
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 3, &[]);
    let client = Client::connect(cluster.bootstrap().as_str()).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    cluster.cli(&["produce", "t", "--delay", "1d"]).input("far\n").run().ok();
    let start = now_ms();
    let writing = tokio::spawn(async move {
        for number in 0..RECORDS {
            // Later records never have an earlier time, and a hundred have the same.
            let (delay, value) = (Delay::at(Timestamp(start + 500 + number / 100 * 25)), number.to_string());
            producer
                .send_delayed(Record::new("t").partition((number % 3) as i32).value(&value), delay)
                .await
                .unwrap();
            if number % 100 == 0 {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        }
        producer.flush().await.unwrap();
        producer.first_failure()
    });
    for id in cluster.broker_ids() {
        cluster.broker(id).kill();
        cluster.broker(id).start();
        cluster.await_in_sync("t");
        cluster.await_in_sync("__delayed");
    }
    assert!(writing.await.unwrap().is_none());
    let records = delivered(|args| cluster.cli(args), "t", 1);
    for partition in 0..3 {
        let own = records.iter().filter(|record| record["partition"] == partition);
        assert!(
            own.map(|record| record["value"].as_str().unwrap().parse::<i64>().unwrap())
                .eq((partition..RECORDS).step_by(3))
        );
    }
}

#[test]
#[ignore = "slow"]
fn records_wait_through_compaction_and_the_loss_of_the_controller() {
    let mut dev = Dev::start();
    let (folder, copy) = (dev.data_dir().join("controller"), tempfile::tempdir().unwrap());
    dev.stop();
    copy_folder(&folder, &copy.path().join("controller"));
    dev.restart_on_same_port();
    dev.cli(&["topic", "create", "t", "--partitions", "1", "--config", "retention.ms=1"]).run().ok();
    dev.cli(&["produce", "t", "--delay", "300d"]).input("far\n").run().ok();
    dev.cli(&[
        "topic",
        "alter",
        "__delayed",
        "--config",
        "segment.ms=200",
        "--config",
        "delete.retention.ms=1",
    ])
    .run()
    .ok();
    dev.cli(&["produce", "t", "--delay", "0s"]).input(("x".repeat(1_000) + "\n").repeat(2_000)).run().ok();
    let shards = (0..8)
        .flat_map(|shard| segments(&dev.data_dir().join("logs"), "__delayed", shard).into_iter().take(1));
    let folders = Vec::from_iter(shards.map(|segment| segment.parent().unwrap().to_owned()));
    eventually("the delivered records have left the shard", || {
        dev.cli(&["delayed", "cancel", "t", "rolls the segments"]).run().ok();
        let files = folders.iter().flat_map(|folder| fs::read_dir(folder).unwrap()).flatten();
        let logs = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
        (logs.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>() < 500_000).then_some(())
    });
    dev.cli(&["topic", "create", "u", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "u", "--delay", "1s"]).input("soon\n").run().ok();
    dev.stop();

    // The copy has neither the topics nor the shards.
    fs::remove_dir_all(&folder).unwrap();
    copy_folder(&copy.path().join("controller"), &folder);
    dev.restart_on_same_port();
    eventually("the shards are back", || {
        (dev.cli(&["delayed", "list", "t"]).run().text().contains("undeliverable")).then_some(())
    });
    for topic in ["t", "u"] {
        dev.cli(&["cluster", "set-aside", "restore", topic]).run().ok();
    }
    assert_eq!(texts(&delivered(|args| dev.cli(args), "u", 0), "value"), ["soon"]);
    assert_eq!(texts(&waiting(dev.cli(&[]), "t"), "value"), ["far"]);
}

#[test]
fn a_record_is_delivered_that_is_larger_than_a_segment_by_then() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1", "--config", "max.message.bytes=3000000"])
        .run()
        .ok();
    dev.cli(&["produce", "t", "--delay", "2s", "--max-request-size", "3000000"])
        .input("x".repeat(2_000_000) + "\nsmall\n")
        .run()
        .ok();
    dev.cli(&[
        "topic",
        "alter",
        "t",
        "--config",
        "segment.bytes=1048576",
        "--config",
        "max.message.bytes=1000",
    ])
    .run()
    .ok();
    let records = delivered(|args| dev.cli(args), "t", 0);
    assert_eq!(Vec::from_iter(texts(&records, "value").iter().map(String::len)), [2_000_000, 5]);
}
