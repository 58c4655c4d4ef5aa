//! Controllers are added and removed, and the majority is lost for some time.

use crate::harness::{Cluster, ContinuousProducer, Pace, Setup, eventually, refused};
use std::time::Duration;
use thalweg_proto::v1;
use thalweg_types::ErrorCode;
use tonic::Code;

#[test]
fn a_controller_without_its_disk_is_replaced() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 1, &[]);
    let lost = cluster.leading_controller();
    cluster.controller(lost).kill();
    let left: Vec<u64> = cluster.controller_ids().into_iter().filter(|id| *id != lost).collect();
    eventually("another leads", || {
        let leader = cluster.describe_cluster()["controller_leader_id"].as_u64()?;
        left.contains(&leader).then_some(())
    });
    let endpoint = cluster.join_controller(4);
    let added = cluster.cli(&["cluster", "add-voter", &format!("4@{endpoint}"), "-o", "json"]).run().ok();
    assert!(added.text().contains('4'), "{}", added.text());
    let removed = cluster.cli(&["cluster", "remove-voter", &lost.to_string(), "-o", "json"]).run().ok();
    let removed: serde_json::Value = serde_json::from_slice(&removed.stdout).unwrap();
    let mut voters: Vec<u64> =
        removed["voters"].as_array().unwrap().iter().filter_map(|id| id.as_u64()).collect();
    voters.sort_unstable();
    assert_eq!(voters, [left[0], left[1], 4]);

    // The new controller votes: together with one old controller it is a majority.
    cluster.controller(left[0]).kill();
    cluster.cli(&["topic", "create", "after"]).run().ok();
    let described = cluster.cli(&["cluster", "describe"]).run().text();
    assert!(described.contains("Controller: 4"), "{described}");
    cluster.controller(left[0]).start();
    let listed = cluster.cli(&["topic", "list"]).run().ok().text();
    assert_eq!(listed, "after\nt\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn without_a_quorum_produce_and_fetch_continue() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 3, &[]);
    let mut producer = ContinuousProducer::start(&cluster.bootstrap(), None, "t", 3, "steady", Pace::EVEN);
    let partitions = producer.partitions();
    producer.await_acks(200);
    let leader = cluster.leading_controller();
    let other = cluster.controller_ids().into_iter().find(|id| *id != leader).unwrap();
    // In this order, the third one cannot be elected with the vote of the second.
    for controller in [other, leader] {
        cluster.controller(controller).kill();
    }
    // Until the last controller notices that the leader is dead, it forwards calls. These can fail with
    // REQUEST_TIMED_OUT instead of CONTROLLER_NOT_AVAILABLE.
    eventually("the last controller knows that none leads", || {
        let described = cluster.describe_cluster();
        let has_answered = !described["controllers"].as_array()?.is_empty();
        (has_answered && described["controller_leader_id"] == 0).then_some(())
    });
    let api = cluster.api(1).await;
    let mut request = tonic::Request::new(v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic { name: "new".into(), ..Default::default() }],
        validate_only: false,
    });
    request.set_timeout(Duration::from_secs(40));
    let answer = crate::harness::within("CreateTopics", api.admin.clone().create_topics(request)).await;
    refused(answer, Code::Unavailable, ErrorCode::ControllerNotAvailable);
    // Wait longer than a broker's session. Without a quorum, no broker may be fenced.
    producer.longest_gaps(Duration::from_secs(11));
    producer.next_acks(&partitions);
    api.produce_values("t", 0, &["still served"]).await.unwrap();
    assert!(api.end_offset("t", 0).await > 0);
    let health = cluster.cli(&["cluster", "health"]).run();
    assert_eq!(health.code, 1, "{}", health.text());

    cluster.controller(leader).start();
    cluster.cli(&["topic", "create", "new"]).run().ok();
    cluster.controller(other).start();
    producer.next_acks(&partitions);
    producer.finish(false);
}

#[test]
#[ignore = "slow"]
fn health_reports_a_dead_controller() {
    let mut cluster = Cluster::start_with(Setup { metrics: true, ..Setup::default() });
    let leader = cluster.leading_controller();
    let follower = cluster.controller_ids().into_iter().find(|id| *id != leader).unwrap();
    for dead in [follower, leader] {
        cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
        cluster.controller(dead).kill();
        eventually("health names the dead controller", || {
            let health = cluster.cli(&["cluster", "health"]).run();
            (health.code == 1 && health.text().contains(&format!("controller {dead} at 127.0.0.1:")))
                .then_some(())
        });
        eventually("it is named in JSON too", || {
            let health = cluster.cli(&["cluster", "health", "-o", "json"]).run();
            let health: serde_json::Value = serde_json::from_slice(&health.stdout).ok()?;
            let complaints = health["complaints"].as_array()?.iter().filter_map(|one| one.as_str());
            let named = complaints.filter(|one| one.starts_with(&format!("controller {dead} "))).count();
            let described = cluster.describe_cluster();
            let silent = described["controllers"].as_array()?.iter().filter(|one| one["silent"] == true);
            let silent: Vec<u64> = silent.filter_map(|one| one["id"].as_u64()).collect();
            (health["healthy"] == false && named == 1 && silent == [dead]).then_some(())
        });
        cluster.controller(dead).start();
        cluster.controller(dead).await_health();
    }
    cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
}
