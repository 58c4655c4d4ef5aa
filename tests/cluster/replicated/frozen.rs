//! A leading broker is frozen (SIGSTOP), and still considers itself the leader when it continues.

use crate::harness::{Acknowledged, Cluster, ContinuousProducer, Pace, eventually, refused, within};
use std::time::Duration;
use thalweg_proto::v1::{self, produce_request::Payload};
use thalweg_types::ErrorCode;
use tonic::Code;

/// Value of a record that only the old leader has.
const TAIL: &str = "written by the old leader alone";

#[test]
#[ignore = "slow"]
fn a_leader_that_freezes_is_replaced_and_comes_back_as_a_follower() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 3, &[]);
    let mut producer = ContinuousProducer::start(&cluster.bootstrap(), None, "t", 3, "steady", Pace::EVEN);
    let partitions = producer.partitions();
    producer.await_acks(300);
    let old = cluster.describe("t")[0].leader;
    cluster.broker(old).freeze();
    cluster.await_topic("t", "led by others", |partitions| {
        partitions.iter().all(|one| one.leader >= 0 && one.leader != old)
    });
    producer.next_acks(&partitions);
    cluster.broker(old).thaw();
    cluster.await_in_sync("t");
    producer.next_acks(&partitions);
    let sent = producer.finish(false);

    let described = cluster.await_in_sync("t");
    let stored = cluster.read_all("t");
    let mut acknowledged = Acknowledged::default();
    acknowledged.add(&sent);
    acknowledged.check(&stored);
    sent.check(&stored, false);
    for broker in cluster.broker_ids() {
        cluster.broker(broker).stop();
    }
    cluster.check_replicas("t", &described, |partition| stored[&partition].len() as i64);
}

/// The last broker of the ISR accepts records only with acks=1. They are truncated when it returns, because
/// the new leader was in sync before them. They were never acknowledged with acks=all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn unreplicated_records_of_an_old_leader_are_truncated() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 1, &[]);
    let before = cluster.describe("t").remove(0);
    let old = before.leader;
    let others: Vec<i32> = before.replicas.iter().copied().filter(|broker| *broker != old).collect();
    let api = cluster.api(old).await;
    for value in ["a", "b", "c"] {
        api.produce_values("t", 0, &[value]).await.unwrap();
    }

    for broker in &others {
        cluster.broker(*broker).kill();
    }
    // With acks=all, the old leader may append the record and wait, or refuse it. It must never acknowledge
    // the record.
    let mut waiting = api.producer.clone();
    let alone = v1::ProduceRequest { timeout_ms: 120_000, ..produce(v1::Acks::All, "never acknowledged") };
    let alone = tokio::spawn(async move { waiting.produce(alone).await });
    let written = api.produce(produce(v1::Acks::Leader, TAIL)).await.unwrap();
    assert!(written.results[0].error.is_none(), "{written:?}");
    cluster.broker(old).freeze();
    for broker in &others {
        cluster.broker(*broker).start();
    }
    cluster.await_topic("t", "led by a replica that was in sync", |partitions| {
        others.contains(&partitions[0].leader) && partitions[0].isr.len() >= 2
    });
    let leader = cluster.describe("t")[0].leader;
    let new = cluster.api(leader).await;
    new.produce_values("t", 0, &["d", "e"]).await.unwrap();

    cluster.broker(old).thaw();
    let outcome = within("the old leader's answer", alone).await.unwrap();
    let acknowledged = outcome
        .as_ref()
        .is_ok_and(|answer| answer.get_ref().results.iter().any(|result| result.error.is_none()));
    assert!(!acknowledged, "a leader without followers acknowledged acks=all: {outcome:?}");
    let described = cluster.await_in_sync("t");
    let values = new.values("t", 0).await;
    assert_eq!(values, [b"a", b"b", b"c", b"d", b"e"], "only the unreplicated records are gone");
    for broker in cluster.broker_ids() {
        cluster.broker(broker).stop();
    }
    cluster.check_replicas("t", &described, |_| 5);
    let log = std::fs::read(crate::harness::segments(&cluster.broker_dir(old), "t", 0).remove(0)).unwrap();
    assert!(
        !log.windows(TAIL.len()).any(|bytes| bytes == TAIL.as_bytes()),
        "the unreplicated records are truncated"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn without_controllers_a_leader_reports_its_end_only_while_the_other_replicas_answer() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 1, &[]);
    let leader = cluster.await_in_sync("t")[0].leader;
    let api = cluster.api(leader).await;
    api.produce_values("t", 0, &["a"]).await.unwrap();
    for controller in cluster.controller_ids() {
        cluster.controller(controller).kill();
    }
    let misses_controllers = async {
        let mut client = api.cluster.clone();
        while !client.metadata(v1::MetadataRequest::default()).await.unwrap().get_ref().maybe_outdated {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    within("the leader misses its controllers", misses_controllers).await;
    assert_eq!(api.end_offset("t", 0).await, 1);

    // For all that the leader knows, this broker leads by now.
    let other = cluster.broker_ids().into_iter().find(|broker| *broker != leader).unwrap();
    cluster.broker(other).freeze();
    let request = v1::ListOffsetsRequest {
        partitions: vec![v1::ListOffsetsPartition { topic: "t".to_owned(), ..Default::default() }],
        routing: v1::Routing::LeaderOnly.into(),
        ..Default::default()
    };
    let answer = within("ListOffsets", api.consumer.clone().list_offsets(request)).await;
    let error = refused(answer, Code::Unavailable, ErrorCode::LeaderNotAvailable);
    assert!(error.message.contains(&format!("broker {other} does not answer")), "{error}");
    let all = v1::DeleteRecordsPartition { topic: "t".to_owned(), partition: 0, before_offset: -1 };
    let request = v1::DeleteRecordsRequest {
        partitions: vec![all],
        routing: v1::Routing::LeaderOnly.into(),
        ..Default::default()
    };
    let answer = within("DeleteRecords", api.admin.clone().delete_records(request)).await;
    refused(answer, Code::Unavailable, ErrorCode::LeaderNotAvailable);
    let fetched = api.fetch("t", 0, 0).await.unwrap();
    assert_eq!(fetched.log_start_offset, 0);
    assert_eq!(fetched.high_watermark, 1);

    cluster.broker(other).thaw();
    assert_eq!(api.end_offset("t", 0).await, 1);
}

#[test]
#[ignore = "slow"]
fn a_frozen_leader_hides_no_offsets_of_other_leaders_in_a_description() {
    let mut cluster = Cluster::start();
    cluster.cli(&["topic", "create", "t", "--partitions", "3", "--replication-factor", "1"]).run().ok();
    let frozen = cluster.await_in_sync("t")[0].leader;
    // Without controllers, the frozen broker stays a leader.
    for controller in cluster.controller_ids() {
        cluster.controller(controller).kill();
    }
    cluster.broker(frozen).freeze();
    let other = cluster.broker_ids().into_iter().find(|broker| *broker != frozen).unwrap();
    eventually("the offsets of two partitions", || {
        let output = cluster.cli_at(other, &["topic", "describe", "t", "-o", "json"]).run().ok();
        let described: serde_json::Value = serde_json::from_str(&output.text()).unwrap();
        let partitions = described["partitions"].as_array().unwrap();
        (partitions.iter().filter(|partition| partition["high_watermark"] == 0).count() == 2).then_some(())
    });
}

fn produce(acks: v1::Acks, value: &str) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: "t".to_owned(),
        partition: Some(0),
        payload: Some(Payload::Records(crate::harness::records(&[value]))),
        acks: acks.into(),
        routing: v1::Routing::LeaderOnly.into(),
        ..Default::default()
    }
}

/// A frozen follower delays writes for at most `--replica-lag-time-max`.
#[test]
#[ignore = "slow"]
fn a_frozen_follower_leaves_the_isr_and_catches_up() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 1, &[]);
    let follower = cluster.describe("t")[0].replicas[2];
    cluster.broker(follower).freeze();
    let mut producer = ContinuousProducer::start(&cluster.bootstrap(), None, "t", 1, "steady", Pace::EVEN);
    producer.await_acks(300);
    assert!(
        !cluster.describe("t")[0].isr.contains(&follower),
        "acks=all succeeds after the follower has left the ISR"
    );
    cluster.broker(follower).thaw();
    eventually("the follower is in sync again", || {
        cluster.describe("t")[0].isr.contains(&follower).then_some(())
    });
    std::thread::sleep(Duration::from_millis(200));
    producer.finish(false);
}
