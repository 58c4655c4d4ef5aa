//! Delayed records when brokers and controllers fail, and when their shards are compacted.

use super::{batch_with_delays, delivered, now_ms, shard_client, texts, topic_id, waiting};
use crate::harness::{Api, Cluster, Dev, Setup, copy_folder, eventually, fetch_request, segments, within};
use crate::kafka::connect;
use bytes::Bytes;
use std::fs;
use thalweg_client::{Client, Delay, ProducerConfig, Record, Timestamp};
use thalweg_proto::internal::v1::{AppendDueRequest, StoreDelayedRequest};
use thalweg_proto::v1;
use thalweg_tests::kafka::{codes, produce_request};
use thalweg_types::batch::ProducerStamp;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence};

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

/// Starts a cluster with one shard, and with the topic `t` on broker 1.
async fn start_with_one_shard(brokers: i32) -> (Cluster, Api) {
    let cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers,
        controller_flags: vec![
            "--offsets-topic-partitions=1",
            "--offsets-topic-replication-factor=1",
            "--auto-balance=false",
        ],
        broker_flags: vec!["--kafka-listen", "127.0.0.1:0"],
        ..Setup::default()
    });
    let api = cluster.api(1).await;
    api.create_topic("t", 1, &[("delay.header.enable", "true")]).await;
    cluster.cli(&["topic", "reassign", "t", "--replicas", "1", "--wait"]).run().ok();
    (cluster, api)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_batch_that_its_producer_may_renumber_stores_no_delayed_record() {
    let (mut cluster, api) = start_with_one_shard(3).await;
    first_delivery(&cluster, &api).await;
    let follower = if cluster.describe("__delayed")[0].leader == 2 { 3 } else { 2 };
    cluster.cli(&["topic", "reassign", "t", "--replicas", &format!("1,{follower}"), "--wait"]).run().ok();
    cluster.cli(&["topic", "alter", "t", "--config", "min.insync.replicas=2"]).run().ok();
    let write = async |epoch, sequence, delay, timeout_ms| {
        let stamp = ProducerStamp {
            producer_id: ProducerId(77),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(sequence),
            transactional: false,
        };
        let payload =
            Some(v1::produce_request::Payload::RecordBatch(batch_with_delays(stamp, &[("job", delay)])));
        let request = v1::ProduceRequest {
            topic: "t".into(),
            partition: Some(0),
            payload,
            timeout_ms,
            ..Default::default()
        };
        api.produce(request).await
    };

    cluster.broker(follower).freeze();
    write(0, 0, None, 100).await.unwrap_err();
    write(0, 1, Some("1h"), 500).await.unwrap_err();
    cluster.broker(follower).thaw();
    cluster.await_in_sync("t");
    // A producer does this if a failover has lost its first batch, and that batch has timed out.
    write(1, 0, Some("1h"), 30_000).await.unwrap();
    assert_eq!(waiting(cluster.cli(&[]), "t").len(), 1);
}

/// Has the first record delivered to `t`, and returns its batch.
async fn first_delivery(cluster: &Cluster, api: &Api) -> Bytes {
    cluster.cli(&["produce", "t", "--delay", "0s"]).input("first\n").run().ok();
    delivered(|args| cluster.cli(args), "t", 0);
    let fetch = v1::FetchRequest { format: v1::RecordFormat::Batches.into(), ..fetch_request("t", 0, 0) };
    let data = api.consumer.clone().fetch(fetch).await.unwrap().into_inner().partitions.remove(0).data;
    let Some(v1::partition_data::Data::RecordBatches(batch)) = data else { panic!("{data:?}") };
    batch
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_copy_of_a_delivered_batch_is_not_taken_for_a_delivery_to_its_new_partition() {
    let (cluster, api) = start_with_one_shard(1).await;
    api.create_topic("copy", 1, &[]).await;
    api.produce_batch("copy", 0, first_delivery(&cluster, &api).await).await.unwrap();
    cluster.cli(&["produce", "copy", "--delay", "0s"]).input("own\n").run().ok();
    assert_eq!(texts(&delivered(|args| cluster.cli(args), "copy", 0), "value"), ["first", "own"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_batch_with_the_sequences_of_a_failed_one_is_stored() {
    let (mut cluster, api) = start_with_one_shard(1).await;
    first_delivery(&cluster, &api).await;
    let stamp = ProducerStamp {
        producer_id: ProducerId(api.init_producer(None).await.0),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        transactional: false,
    };
    let batch = |value| batch_with_delays(stamp, &[(value, Some("1h"))]);
    // The partition's leader has stored a batch and its retry in the shard, and has failed to append them.
    let mut kafka = connect(&api).await;
    let (topic_id, mut shard) = (topic_id(&mut kafka, "t").await, shard_client(&mut cluster, 1).await);
    for value in ["failed", "failed"] {
        let (topic, topic_id, batch) = ("t".into(), topic_id.clone(), batch(value));
        shard
            .store_delayed(StoreDelayedRequest { topic, topic_id, batch, ..Default::default() })
            .await
            .unwrap();
    }
    let answer = kafka.call(9, &produce_request("t", 0, -1, batch("next"))).await.unwrap();
    assert_eq!(codes(&answer), [0; 0]);
    assert_eq!(texts(&waiting(cluster.cli(&[]), "t"), "value"), ["failed", "next"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_replica_recognises_the_last_delivery_although_it_is_deleted() {
    let (mut cluster, api) = start_with_one_shard(2).await;
    let batch = first_delivery(&cluster, &api).await;
    api.produce_values("t", 0, &["a", "b"]).await.unwrap();
    // The log starts inside a batch, and then after it.
    for (start, broker) in [("2", 2), ("3", 1)] {
        cluster.cli(&["topic", "trim", "t", "--partition", "0", "--offset", start]).run().ok();
        cluster.cli(&["topic", "reassign", "t", "--replicas", &broker.to_string(), "--wait"]).run().ok();
        cluster.broker(broker).kill();
        cluster.broker(broker).start();
        cluster.await_in_sync("t");
        // A shard that was down in the middle of the delivery does this.
        let again = AppendDueRequest { topic: "t".into(), batch: batch.clone(), ..Default::default() };
        let client = shard_client(&mut cluster, broker).await;
        let repeat = async {
            while client.clone().append_due(again.clone()).await.is_err() {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        within("the repeated delivery", repeat).await;
        assert_eq!(cluster.api(broker).await.end_offset("t", 0).await, 3);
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
        dev.cli(&["delayed", "cancel", "t", "rolls the segments"]).run().refused(&["no record waits"]);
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
#[ignore = "slow"]
fn a_record_is_delivered_that_is_larger_than_a_segment_by_then() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1", "--config", "max.message.bytes=3000000"])
        .run()
        .ok();
    dev.cli(&["produce", "t", "--delay", "2s", "--max-request-size", "3MB"])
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
