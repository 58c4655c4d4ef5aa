//! Clients go on after damage, compaction, lost metadata and forgotten producers.

use super::{Kafka, connect, start};
use crate::harness::{Api, Cluster, Dev, Setup, batch, eventually, stamped, within};
use bytes::Bytes;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::{ListOffsetsRequest, MetadataRequest, OffsetFetchRequest};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;
use thalweg_tests::kafka::{code, codes, commit_request, fetch_request, produce_request};
use thalweg_tests::kafka_message as message;
use thalweg_types::Timestamp;
use thalweg_types::batch::{BatchBuilder, BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;

/// Writes a batch with `acks=1`. Returns the error codes.
async fn produce(kafka: &mut Kafka, topic: &str, batch: Bytes) -> Vec<i16> {
    codes(&kafka.call(12, &produce_request(topic, 0, 1, batch)).await.unwrap())
}

/// The offset and the leader epoch that ListOffsets finds in `t`.
async fn list(kafka: &mut Kafka, timestamp: i64) -> (i64, i32) {
    let partitions = vec![message!(ListOffsetsPartition { timestamp: timestamp })];
    let topics = vec![message!(ListOffsetsTopic { name: "t".into(), partitions: partitions })];
    let answer = kafka.call(11, &message!(ListOffsetsRequest { topics: topics })).await.unwrap();
    (answer.topics[0].partitions[0].offset, answer.topics[0].partitions[0].leader_epoch)
}

/// Reads a topic. Returns the error code, and the offset and the number of records of each batch. A
/// marker has none.
async fn read(kafka: &mut Kafka, topic: &str, offset: i64) -> (i16, Vec<(i64, i32)>) {
    let mut answer = kafka.call(12, &fetch_request(topic, 0, offset)).await.unwrap();
    let data = answer.responses.remove(0).partitions.remove(0);
    let records = data.records.unwrap_or_default();
    let headers = BatchIter::new(&records).map(|batch| batch.unwrap().header);
    let batches = headers.map(|header| {
        let count = if header.attributes.is_control() { 0 } else { header.record_count };
        (header.base_offset.get(), count)
    });
    (data.error_code, batches.collect())
}

fn with_keys(keys: &[Option<&str>], value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1 << 20);
    for key in keys {
        builder.append(Timestamp(1), key.map(str::as_bytes), Some(&vec![0; value_bytes]), &[]);
    }
    builder.finish(ProducerStamp::NONE)
}

/// The entries of a folder whose names contain a text.
fn entries(folder: &std::path::Path, text: &str) -> Vec<PathBuf> {
    let all = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
    all.filter(|entry| entry.file_name().to_string_lossy().contains(text)).map(|entry| entry.path()).collect()
}

#[tokio::test]
async fn a_producer_goes_on_in_a_partition_that_does_not_know_it_and_offsets_have_their_epochs() {
    let (mut dev, api) = start().await;
    let mut kafka = connect(&api).await;
    for sequence in 5..25 {
        assert_eq!(produce(&mut kafka, "t", stamped(9, 0, sequence, &[b"v"])).await, [0; 0]);
        assert_eq!(list(&mut kafka, -1).await.0, i64::from(sequence - 4), "the end follows acks=1");
    }
    let (_, first_epoch) = list(&mut kafka, -1).await;
    dev.kill();
    dev.restart();
    let mut kafka = connect(&Api::connect(&dev).await).await;
    assert!(list(&mut kafka, -1).await.1 > first_epoch);
    assert_eq!([list(&mut kafka, -2).await, list(&mut kafka, 0).await], [(0, first_epoch); 2]);
}

#[tokio::test]
async fn a_batch_that_changes_after_it_was_read_is_not_delivered() {
    let (dev, api) = start().await;
    let mut kafka = connect(&api).await;
    for n in 0..40 {
        api.produce_batch("t", 0, batch(&[&vec![n; 300_000]])).await.unwrap();
    }
    assert_eq!(read(&mut kafka, "t", 0).await, (0, vec![(0, 1), (1, 1), (2, 1)]));
    let segment = entries(&dev.data_dir().join("logs/t-0"), ".log").remove(0);
    std::fs::File::options().write(true).open(segment).unwrap().write_all_at(b"x", 450_000).unwrap();
    assert!(read(&mut kafka, "t", 0).await.1.len() <= 1);
    assert_eq!(read(&mut kafka, "t", 1).await, (code::KAFKA_STORAGE_ERROR, vec![]));
}

#[tokio::test]
#[ignore = "slow"]
async fn each_fetch_in_a_compacted_topic_brings_a_record_and_invalid_records_are_named() {
    let dev = Dev::start_with_variables(vec![("THALWEG_CLEANER_BACKOFF", "100ms".to_owned())]);
    let api = Api::connect(&dev).await;
    let settings =
        [("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.01")];
    api.create_topic("t", 1, &settings).await;
    let mut kafka = connect(&api).await;
    let mixed = produce_request("t", 0, -1, with_keys(&[Some("a"), None, Some("b"), None], 1));
    let refused = kafka.call(12, &mixed).await.unwrap().responses.remove(0).partition_responses.remove(0);
    let invalid = Vec::from_iter(refused.record_errors.iter().map(|one| one.batch_index));
    assert_eq!((refused.error_code, invalid), (code::INVALID_RECORD, vec![1, 3]));
    // Each segment ends with a record that is replaced later.
    for n in 0..9 {
        api.produce_batch("t", 0, with_keys(&[Some(&n.to_string())], 240_000)).await.unwrap();
        api.produce_batch("t", 0, with_keys(&[Some("counter")], 1)).await.unwrap();
    }
    within("the first segment is compacted", async {
        while read(&mut kafka, "t", 7).await.1.first() == Some(&(7, 1)) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    for offset in 0..18 {
        let (code, batches) = read(&mut kafka, "t", offset).await;
        assert!(
            code == 0 && batches[0].0 >= offset && batches.iter().all(|(_, count)| *count == 1),
            "{offset}: {batches:?}"
        );
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_topic_that_is_set_aside_is_unavailable_and_keeps_its_offsets() {
    let (mut dev, api) = start().await;
    api.produce_batch("t", 0, batch(&[b"a", b"b"])).await.unwrap();
    connect(&api).await.call(9, &commit_request(("g", "", -1), "t", 0, 1)).await.unwrap();
    dev.stop();
    entries(dev.data_dir(), "controller").iter().for_each(|folder| std::fs::remove_dir_all(folder).unwrap());
    dev.restart();
    let mut kafka = connect(&Api::connect(&dev).await).await;
    let topics = Some(vec![message!(MetadataRequestTopic { name: Some("t".into()) })]);
    let creating = message!(MetadataRequest { topics: topics, allow_auto_topic_creation: true });
    assert_eq!(codes(&kafka.call(13, &creating).await.unwrap()), [code::LEADER_NOT_AVAILABLE]);
    assert_eq!(read(&mut kafka, "t", 1).await.0, code::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(produce(&mut kafka, "t", batch(&[b"c"])).await, [code::NOT_LEADER_OR_FOLLOWER]);
    let all = message!(OffsetFetchRequest { group_id: "g".into(), topics: None });
    let committed = within("the group is loaded", async {
        loop {
            match kafka.call(7, &all).await.unwrap() {
                answer if answer.error_code == 0 => break answer.topics[0].partitions[0].committed_offset,
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    });
    assert_eq!(committed.await, 1);
    dev.cli(&["cluster", "set-aside", "restore"]).run().ok();
    assert_eq!(dev.cli(&["consume", "t", "--group", "g", "--until-end"]).run().ok().text(), "b\n");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_copy_of_records_that_an_unclean_election_removed_does_not_keep_a_deleted_topic() {
    let setup = Setup { broker_flags: vec!["--kafka-listen", "127.0.0.1:0"], ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.cli(&["topic", "create", "t", "--replication-factor", "2"]).run().ok();
    cluster.cli(&["topic", "reassign", "t", "--partition", "0", "--replicas", "3,2", "--wait"]).run().ok();
    cluster.broker(2).kill();
    cluster.await_topic("t", "in sync on broker 3 alone", |partitions| partitions[0].isr == [3]);
    cluster.cli(&["produce", "t"]).input("lost\n").run().ok();
    cluster.broker(3).stop();
    cluster.broker(2).start();
    cluster.await_topic("t", "without a leader", |partitions| partitions[0].leader < 0);
    cluster.cli(&["topic", "elect-leaders", "t", "--partition", "0", "--unclean"]).run().ok();
    // Until broker 2 has written a record, it could still copy the lost one.
    cluster.await_topic("t", "led by broker 2", |partitions| partitions[0].leader == 2);
    cluster.cli(&["produce", "t"]).input("new\n").run().ok();
    cluster.broker(3).start();
    eventually("broker 3 has set the record aside", || {
        cluster.cli(&["cluster", "set-aside"]).run().ok().text().contains("t-0").then_some(())
    });
    cluster.cli_at(1, &["topic", "delete", "t"]).run().ok();
    let topics = Some(vec![message!(MetadataRequestTopic { name: Some("t".into()) })]);
    let answer =
        connect(&cluster.api(1).await).await.call(13, &message!(MetadataRequest { topics: topics })).await;
    assert_eq!(codes(&answer.unwrap()), [code::UNKNOWN_TOPIC_OR_PARTITION]);
}
