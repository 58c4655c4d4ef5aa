//! Tests of the balancer's calls, with brokers that only send reports.

use crate::group::{Group, code, heartbeat, settled, until};
use futures_util::stream;
use std::time::Duration;
use thalweg_controller::ControllerConfig;
use thalweg_proto::internal::v1 as wire;
use thalweg_proto::v1::{self, BalancerState, MoveReason, ObstacleKind};
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::{BrokerId, ErrorCode};

const GIB: u64 = 1 << 30;
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

fn long_sessions(config: &mut ControllerConfig) {
    config.broker_session = Duration::from_secs(600);
}

/// A disk of 100 GiB with these replicas. Other replicas take the rest of the used space.
fn disk(free_gib: u64, replicas: Vec<wire::ReplicaLoad>) -> wire::LoadReport {
    let directory = wire::DirectoryLoad { capacity_bytes: 100 * GIB, free_bytes: free_gib * GIB };
    let listed: u64 = replicas.iter().map(|replica| replica.local_bytes).sum();
    let others = wire::OtherReplicas { local_bytes: (100 - free_gib) * GIB - listed, ..Default::default() };
    wire::LoadReport { directories: vec![directory], replicas, others: Some(others) }
}

/// Reports an empty disk to the current leader, for as long as it leads.
pub async fn keep_reporting(group: &Group, broker: i32, epoch: i64) {
    report(group, broker, epoch, disk(100, Vec::new())).await;
}

async fn report(group: &Group, broker: i32, epoch: i64, load: wire::LoadReport) {
    repeat(group, broker, epoch, wire::BrokerReport { load: Some(load), ..Default::default() }).await;
}

/// Repeats a report to the current leader, for as long as it leads. Returns when the leader has the first one.
async fn repeat(group: &Group, broker: i32, epoch: i64, report: wire::BrokerReport) {
    let request =
        wire::BrokerSessionRequest { heartbeat: Some(heartbeat(broker, epoch)), report: Some(report) };
    let requests = stream::unfold(Duration::ZERO, move |pause| {
        let request = request.clone();
        async move {
            tokio::time::sleep(pause).await;
            Some((request, REPORT_INTERVAL))
        }
    });
    let mut client = group.internal(group.leader().await);
    let mut responses = client.broker_session(requests).await.unwrap().into_inner();
    responses.message().await.unwrap();
    tokio::spawn(async move { while let Ok(Some(_)) = responses.message().await {} });
}

/// Creates topic `events` on broker 0, which reports 30 GiB of it. The brokers from 1 on report this much free space.
async fn with_large_partition(group: &Group, free_gib: &[u64]) {
    let epoch = group.register(1, 0).await;
    let assignments = vec![v1::ReplicaAssignment { broker_ids: vec![0] }];
    let topic = v1::NewTopic { name: "events".into(), assignments, ..Default::default() };
    let request = v1::CreateTopicsRequest { topics: vec![topic], validate_only: false };
    group.admin(1).create_topics(request).await.unwrap();
    let replica = wire::ReplicaLoad {
        topic_id: group.image_in_the_end(1).await.topic("events").unwrap().id.0.to_vec().into(),
        local_bytes: 30 * GIB,
        bytes_in_per_second: 7,
        bytes_out_per_second: 9,
        ..Default::default()
    };
    report(group, 0, epoch, disk(70, vec![replica])).await;
    for (broker, free) in (1..).zip(free_gib) {
        let epoch = group.register(1, broker).await;
        report(group, broker, epoch, disk(*free, Vec::new())).await;
    }
}

async fn describe(group: &Group, by: u64) -> v1::DescribeBalancerResponse {
    let request = v1::DescribeBalancerRequest { dry_run: true, check_drains: true };
    settled(|| async { group.admin(by).describe_balancer(request).await }).await.unwrap().into_inner()
}

async fn await_obstacle(group: &Group, kind: ObstacleKind) -> v1::BalancerObstacle {
    until("the obstacle", || async {
        describe(group, 1).await.obstacles.into_iter().find(|obstacle| obstacle.kind() == kind)
    })
    .await
}

async fn set_paused(group: &Group, by: u64, paused: bool) {
    let request = v1::AlterBalancerRequest { paused: Some(paused), ..Default::default() };
    let response = settled(|| async { group.admin(by).alter_balancer(request).await }).await.unwrap();
    assert_eq!(response.get_ref().paused, paused);
}

async fn drain(group: &Group, broker_id: i32) -> Vec<String> {
    let request = v1::DrainBrokerRequest { broker_id, cancel: false };
    group.admin(1).drain_broker(request).await.unwrap().into_inner().obstacles
}

fn move_to(broker: i32) -> v1::ReassignPartitionsRequest {
    let one = v1::PartitionReassignment { topic: "events".into(), partition: 0, replicas: vec![broker] };
    v1::ReassignPartitionsRequest { reassignments: vec![one], ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_balancer_shows_its_plan_and_starts_it_when_resumed() {
    let group = Group::start_tuned(&[1], long_sessions).await;
    with_large_partition(&group, &[100]).await;
    set_paused(&group, 1, true).await;
    assert!(drain(&group, 0).await[0].contains("paused"));
    assert_eq!(await_obstacle(&group, ObstacleKind::Paused).await.broker_id, Some(0));
    let paused = describe(&group, 1).await;
    assert_eq!((paused.state(), paused.moves.len()), (BalancerState::Paused, 0));
    let planned = &paused.planned_moves[0];
    assert_eq!((&planned.from_replicas[..], &planned.to_replicas[..]), (&[0][..], &[1][..]));
    assert_eq!((planned.reason(), planned.size_bytes), (MoveReason::Drain, 30 * GIB));
    let load = &paused.brokers[0];
    assert_eq!((load.capacity_bytes, load.free_bytes, load.log_bytes), (100 * GIB, 70 * GIB, 30 * GIB));
    assert_eq!((load.bytes_in_per_second, load.bytes_out_per_second), (7, 9));

    set_paused(&group, 1, false).await;
    let moving = until("the move", || async {
        let described = describe(&group, 1).await;
        let has_cause = described.moves.first()?.reason() == MoveReason::Drain;
        (has_cause && described.state() == BalancerState::Moving).then_some(described)
    })
    .await;
    assert_eq!(moving.moves[0].message, "broker 0 is being drained");
    assert!(moving.planned_moves.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_are_checked_and_survive_a_change_of_leader() {
    let mut group = Group::start(&[1, 2, 3]).await;
    let follower = group.followers().await[0];
    until("the first feature level", || async {
        (group.image_in_the_end(follower).await.feature_level() == FEATURE_LEVEL).then_some(())
    })
    .await;
    set_paused(&group, follower, true).await;
    let throttle = async |group: &Group, throttle_bytes_per_second, reset_throttle| {
        let request = v1::AlterBalancerRequest { paused: None, throttle_bytes_per_second, reset_throttle };
        let response = settled(|| async { group.admin(follower).alter_balancer(request).await }).await;
        response.map(|response| response.get_ref().throttle_bytes_per_second).map_err(|status| code(&status))
    };
    assert_eq!(throttle(&group, Some(50), false).await, Err(ErrorCode::InvalidRequest));
    assert_eq!(throttle(&group, Some(GIB), true).await, Err(ErrorCode::InvalidRequest));
    assert_eq!(throttle(&group, Some(0), false).await, Ok(Some(0)));
    assert_eq!(throttle(&group, None, true).await, Ok(None));
    assert_eq!(throttle(&group, Some(GIB), false).await, Ok(Some(GIB)));
    let leader = group.leader().await;
    group.kill(leader);
    let described = describe(&group, group.leader().await).await;
    assert_eq!((described.state(), described.throttle_bytes_per_second), (BalancerState::Paused, Some(GIB)));
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_drain_nor_a_user_fills_a_disk() {
    let group = Group::start_tuned(&[1], long_sessions).await;
    with_large_partition(&group, &[32]).await;
    let refused = group.admin(1).reassign_partitions(move_to(1)).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::PolicyViolation);
    assert!(refused.message().contains("would fill the disk of broker 1"), "{refused}");
    assert_ne!(describe(&group, 1).await.brokers[0].drain_obstacle, "");

    assert!(drain(&group, 0).await[0].contains("room"));
    let obstacle = await_obstacle(&group, ObstacleKind::NoRoom).await;
    assert_eq!((obstacle.broker_id, obstacle.replica_count), (Some(0), 1));
    let request = wire::DescribeQuorumRequest { silent_voters: true, ..Default::default() };
    let quorum = group.internal(1).describe_quorum(request).await.unwrap().into_inner();
    assert_eq!(quorum.balancer_obstacles, [obstacle]);
    assert_eq!(describe(&group, 1).await.state(), BalancerState::Stalled);

    keep_reporting(&group, 2, group.register(1, 2).await).await;
    let started = until("the move", || async { describe(&group, 1).await.moves.pop() }).await;
    assert_eq!(started.to_replicas, [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_without_progress_says_so() {
    let group =
        Group::start_tuned(&[1], |config| config.stalled_move_after = Duration::from_millis(100)).await;
    with_large_partition(&group, &[100]).await;
    group.admin(1).reassign_partitions(move_to(1)).await.unwrap();
    assert_eq!(await_obstacle(&group, ObstacleKind::StalledMove).await.broker_id, Some(1));
    let stalled = describe(&group, 1).await.moves.pop().unwrap();
    assert_eq!(stalled.reason(), MoveReason::Manual);
    assert!(stalled.obstacle.contains("broker 1 makes no progress"), "{stalled:?}");
    let listed = group.admin(1).list_reassignments(v1::ListReassignmentsRequest::default()).await.unwrap();
    assert_eq!(listed.get_ref().reassignments[0].obstacle, stalled.obstacle);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_topics_avoid_a_nearly_full_disk() {
    let group = Group::start_tuned(&[1], |config| config.default_replication_factor = Some(1)).await;
    with_large_partition(&group, &[3, 100]).await;
    until("the shortage to be recorded", || async {
        group.image(1).await.ok()?.balancer().short_of_space.get(&BrokerId(1)).copied()
    })
    .await;
    group.create(1, "fresh", 6).await.unwrap();
    assert_eq!(group.image_in_the_end(1).await.replicas_of(BrokerId(1)), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_cannot_put_a_new_partition_on_a_full_disk() {
    let group = Group::start_tuned(&[1], long_sessions).await;
    with_large_partition(&group, &[]).await;
    let chosen = group.image_in_the_end(1).await.balancer().chosen.len();
    assert_eq!(chosen, 1, "the next leader must know the user's choice");
    let full = wire::BrokerReport { has_full_disk: true, ..Default::default() };
    repeat(&group, 1, group.register(1, 1).await, full).await;
    until("the shortage to be recorded", || async {
        group.image(1).await.ok()?.balancer().short_of_space.get(&BrokerId(1)).copied()
    })
    .await;
    let assignments = vec![v1::ReplicaAssignment { broker_ids: vec![1] }];
    for (name, expected) in [("fresh", ErrorCode::PolicyViolation), ("events", ErrorCode::TopicAlreadyExists)]
    {
        let topic =
            v1::NewTopic { name: name.into(), assignments: assignments.clone(), ..Default::default() };
        let request = v1::CreateTopicsRequest { topics: vec![topic], validate_only: false };
        assert_eq!(code(&group.admin(1).create_topics(request).await.unwrap_err()), expected);
    }
    let request = v1::CreatePartitionsRequest {
        topic: "events".into(),
        total_partitions: 2,
        assignments,
        ..Default::default()
    };
    let refused = group.admin(1).create_partitions(request).await.unwrap_err();
    assert!(refused.message().contains("broker 1 has a full disk"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_is_needed_for_the_configured_replicas_of_an_internal_topic() {
    let group = Group::start_tuned(&[1], |config| config.offsets_topic_replication_factor = 2).await;
    for broker in 0..2 {
        keep_reporting(&group, broker, group.register(1, broker).await).await;
    }
    group.internal(1).create_delayed_topic(wire::CreateDelayedTopicRequest {}).await.unwrap();
    let obstacle = describe(&group, 1).await.brokers.remove(0).drain_obstacle;
    assert!(obstacle.contains("2 replicas of __delayed"), "{obstacle}");
    keep_reporting(&group, 2, group.register(1, 2).await).await;
    assert_eq!(describe(&group, 1).await.brokers[0].drain_obstacle, "");
}
