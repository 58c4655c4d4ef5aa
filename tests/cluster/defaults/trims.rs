//! A trim is confirmed only when no crash can bring its records back.

use crate::harness::{
    Cluster, Setup, Transactional, committed_values, copy_folder, eventually, records, refused, within,
};
use crate::{kafka, tiered};
use kafka_wire::DeleteRecordsRequest;
use kafka_wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_proto::v1;
use thalweg_tests::kafka_message as message;
use thalweg_types::ErrorCode;
use thalweg_types::message_id::ID_HEADER;
use tonic::{Code, Status};

/// The first record that the trims keep.
const START: i64 = 7;

/// Starts three brokers with these topics, which have ten records each.
fn start(topics: &[&str]) -> Cluster {
    let broker_flags = vec!["--kafka-listen", "127.0.0.1:0"];
    let cluster = Cluster::start_with(Setup { controllers: 1, broker_flags, ..Setup::default() });
    for topic in topics {
        cluster.create_topic(topic, 1, &[]);
        cluster.cli(&["produce", topic]).input("record\n".repeat(10)).run().ok();
    }
    cluster
}

fn leader_of(cluster: &Cluster, topic: &str) -> i32 {
    cluster.await_in_sync(topic)[0].leader
}

/// Trims at the leader, which does not retry.
async fn trim(cluster: &Cluster, leader: i32, topic: &str) -> Result<v1::DeleteRecordsResponse, Status> {
    let partition = v1::DeleteRecordsPartition { topic: topic.into(), partition: 0, before_offset: START };
    let routing = v1::Routing::LeaderOnly.into();
    let request = v1::DeleteRecordsRequest { partitions: vec![partition], routing, ..Default::default() };
    let mut admin = cluster.api(leader).await.admin;
    Ok(within("DeleteRecords", admin.delete_records(request)).await?.into_inner())
}

/// Whether the checkpoint on a broker's disk has the new start of a topic.
fn has_stored_start(cluster: &Cluster, broker: i32, topic: &str) -> bool {
    let path = cluster.broker_dir(broker).join("log-start-offset-checkpoint");
    std::fs::read_to_string(path).unwrap().lines().any(|line| line == format!("{topic} 0 {START}"))
}

#[track_caller]
fn assert_stored_everywhere(cluster: &Cluster, topic: &str) {
    for broker in cluster.broker_ids() {
        assert!(has_stored_start(cluster, broker, topic), "{topic} on broker {broker}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn trimmed_records_stay_deleted_after_a_crash_of_all_brokers() {
    let topics = ["grpc", "kafka", "command"];
    let mut cluster = start(&topics);

    trim(&cluster, leader_of(&cluster, "grpc"), "grpc").await.unwrap();
    assert_stored_everywhere(&cluster, "grpc");

    let leader = leader_of(&cluster, "kafka");
    let mut connection = kafka::connect_to(&cluster.api(leader).await, leader).await;
    let partition = message!(DeleteRecordsPartition { offset: START });
    let topic = message!(DeleteRecordsTopic { name: "kafka".into(), partitions: vec![partition] });
    let answer = connection.call(2, &message!(DeleteRecordsRequest { topics: vec![topic] })).await.unwrap();
    assert_eq!(answer.topics[0].partitions[0].low_watermark, START);
    assert_stored_everywhere(&cluster, "kafka");

    cluster.cli(&["topic", "trim", "command", "--offset", &START.to_string()]).run().ok();
    assert_stored_everywhere(&cluster, "command");

    cluster.broker_ids().into_iter().for_each(|broker| cluster.broker(broker).kill());
    cluster.broker_ids().into_iter().for_each(|broker| cluster.broker(broker).spawn());
    cluster.broker_ids().into_iter().for_each(|broker| drop(cluster.broker(broker).await_ready()));
    for topic in topics {
        let earliest = || tiered::offset(cluster.endpoint(1), topic, 0, v1::OffsetSpec::Earliest);
        assert_eq!(eventually("the topic has a leader", earliest), START, "{topic}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_trim_needs_enough_replicas_and_the_others_store_it_before_they_are_in_sync() {
    let mut cluster = start(&["t"]);
    let leader = leader_of(&cluster, "t");
    let followers = Vec::from_iter(cluster.broker_ids().into_iter().filter(|broker| *broker != leader));
    followers.iter().for_each(|broker| cluster.broker(*broker).stop());
    cluster.await_topic("t", "only the leader is in sync", |partitions| partitions[0].isr.len() == 1);
    let answer = trim(&cluster, leader, "t").await;
    let error = refused(answer, Code::Unavailable, ErrorCode::NotEnoughReplicasAfterAppend);
    assert!(error.message.contains("not durable yet"), "{error}");

    cluster.broker(followers[0]).start();
    cluster.await_topic("t", "one follower is back", |partitions| partitions[0].isr.len() == 2);
    cluster.cli(&["topic", "trim", "t", "--offset", &START.to_string()]).run().ok();
    cluster.broker(followers[1]).start();
    cluster.await_in_sync("t");
    assert_stored_everywhere(&cluster, "t");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_stores_the_trim_before_it_joins_a_leader_that_cannot_commit_alone() {
    let mut cluster = start(&["t"]);
    let leader = leader_of(&cluster, "t");
    let followers = Vec::from_iter(cluster.broker_ids().into_iter().filter(|broker| *broker != leader));
    cluster.broker(followers[0]).stop();
    cluster.await_topic("t", "one follower has left", |partitions| partitions[0].isr.len() == 2);
    trim(&cluster, leader, "t").await.unwrap();
    cluster.broker(followers[1]).stop();
    cluster.await_topic("t", "only the leader is in sync", |partitions| partitions[0].isr.len() == 1);
    // The leader's next epoch begins above the high watermark.
    cluster.cli_at(leader, &["produce", "t", "--acks", "1"]).input("uncommitted\n").run().ok();
    cluster.broker(leader).stop();
    cluster.broker(leader).start();

    cluster.broker(followers[0]).start();
    cluster.await_topic("t", "the follower is back", |partitions| partitions[0].isr.len() == 2);
    assert!(has_stored_start(&cluster, followers[0], "t"));
}

/// One record, whose value is also its message id.
fn with_id(id: &str) -> v1::RecordSet {
    let mut set = records(&[id]);
    let value = Some(id.to_owned().into());
    set.records[0].headers.push(v1::Header { key: ID_HEADER.to_owned(), value, ..Default::default() });
    set
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_of_a_crashed_leader_keeps_the_ids_of_a_transaction_that_spans_a_trim() {
    let controller_flags = vec!["--offsets-topic-partitions", "1", "--transactions-topic-partitions", "1"];
    let setup = Setup { controllers: 1, coordinators: 1, controller_flags, ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.create_topic("t", 1, &[]);
    let leader = leader_of(&cluster, "t");
    let followers = Vec::from_iter(cluster.broker_ids().into_iter().filter(|broker| *broker != leader));
    let api = cluster.api(leader).await;
    let mut producer = Transactional::open(&api, "spanning").await;
    for offset in 0..=START {
        producer.write_records("t", 0, with_id(&format!("id-{offset}"))).await.unwrap();
    }

    // This follower misses the marker, and will get it several messages after the new start.
    cluster.broker(followers[0]).stop();
    let large = "x".repeat(900_000);
    for _ in 0..4 {
        producer.write("t", 0, &[&large]).await.unwrap();
    }
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, "t", 0).await.len(), 12);
    trim(&cluster, leader, "t").await.unwrap();
    cluster.broker(followers[1]).stop();
    cluster.await_topic("t", "only the leader is in sync", |partitions| partitions[0].isr.len() == 1);
    // A crash loses the latest high watermark, and the leader cannot raise it again alone.
    cluster.broker(leader).stop();
    std::fs::remove_file(cluster.broker_dir(leader).join("replication-offset-checkpoint")).unwrap();
    cluster.broker(leader).start();

    cluster.broker(followers[0]).start();
    cluster.await_topic("t", "the follower is back", |partitions| partitions[0].isr.len() == 2);
    cluster.broker(leader).stop();
    cluster.broker(followers[1]).start();
    cluster.await_topic("t", "the follower leads", |partitions| {
        partitions[0].leader == followers[0] && partitions[0].isr.len() == 2
    });
    let api = cluster.api(followers[0]).await;
    let payload = Some(v1::produce_request::Payload::Records(with_id("id-0")));
    let repeat = v1::ProduceRequest { topic: "t".into(), partition: Some(0), payload, ..Default::default() };
    let response = api.produce(repeat).await.unwrap();
    assert_eq!(response.results[0].base_offset, 0, "{response:?}");
}

#[test]
#[ignore = "slow"]
fn a_leader_with_an_old_disk_follows_a_trim_of_all_records() {
    let mut cluster = start(&["t"]);
    let leader = leader_of(&cluster, "t");
    let folder = cluster.broker_dir(leader);
    copy_folder(&folder, &folder.with_extension("copy"));
    cluster.cli(&["produce", "t"]).input("record\n".repeat(10)).run().ok();
    cluster.cli(&["topic", "trim", "t", "--offset", "20"]).run().ok();

    // The leader stops last, so it leads again.
    let followers = Vec::from_iter(cluster.broker_ids().into_iter().filter(|id| *id != leader));
    for id in followers.iter().chain([&leader]) {
        cluster.broker(*id).stop();
    }
    copy_folder(&folder.with_extension("copy"), &folder);
    for id in [&leader].into_iter().chain(&followers) {
        cluster.broker(*id).start();
    }
    cluster.await_in_sync("t");
    cluster.cli(&["produce", "t"]).input("new\n").run().ok();
    let read = cluster.cli(&["consume", "t", "--until-end", "--format", "%o %s\n"]).run().ok();
    assert_eq!(read.text(), "20 new\n");
}
