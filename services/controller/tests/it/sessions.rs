//! Tests of brokers' sessions.

use crate::group::{Group, TEST_TIMEOUT, code, heartbeat, until};
use std::time::Duration;
use thalweg_controller::ControllerConfig;
use thalweg_metadata::PartitionImage;
use thalweg_proto::internal::v1::{
    BrokerHeartbeatRequest, BrokerReport, BrokerSessionRequest, BrokerSessionResponse, HandOverPartition,
    HandOverPartitionsRequest,
};
use thalweg_proto::{ApiError, v1};
use thalweg_types::{BrokerId, ErrorCode};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

const ALL: [u64; 3] = [1, 2, 3];

/// Sessions are long, so that missing heartbeats fence nobody.
fn long_sessions(config: &mut ControllerConfig) {
    config.broker_session = Duration::from_secs(600);
}

struct Session {
    requests: mpsc::Sender<BrokerSessionRequest>,
    answers: Streaming<BrokerSessionResponse>,
}

impl Session {
    async fn open(group: &Group, id: u64) -> Result<Session, Status> {
        let (requests, receiver) = mpsc::channel(4);
        let outbound = futures_util::stream::unfold(receiver, |mut receiver| async {
            receiver.recv().await.map(|request| (request, receiver))
        });
        let answers = group.internal(id).broker_session(outbound).await?.into_inner();
        Ok(Session { requests, answers })
    }

    async fn beat(&mut self, heartbeat: BrokerHeartbeatRequest) -> Result<bool, Status> {
        self.report(heartbeat, BrokerReport::default()).await
    }

    async fn report(
        &mut self,
        heartbeat: BrokerHeartbeatRequest,
        report: BrokerReport,
    ) -> Result<bool, Status> {
        let request = BrokerSessionRequest { heartbeat: Some(heartbeat), report: Some(report) };
        self.requests.send(request).await.unwrap();
        let answer = tokio::time::timeout(TEST_TIMEOUT, self.answers.message()).await.unwrap()?;
        Ok(answer.unwrap().heartbeat.unwrap().fenced)
    }
}

async fn fenced(group: &Group, broker: i32) -> Option<bool> {
    let image = group.image(group.leader().await).await.ok()?;
    image.broker(BrokerId(broker)).map(|known| known.fenced)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_session_stream_fences_unless_the_broker_was_stopping() {
    let group = Group::start_tuned(&ALL, long_sessions).await;
    let leader = group.leader().await;
    let mut epochs = Vec::new();
    let mut sessions = Vec::new();
    for broker in 0..4 {
        let epoch = group.register(leader, broker).await;
        let mut session = Session::open(&group, leader).await.unwrap();
        assert!(!session.beat(heartbeat(broker, epoch)).await.unwrap());
        epochs.push(epoch);
        sessions.push(session);
    }
    // Broker 0 says that it stops, 1 reconnects at once, 2 is gone, 3 stays.
    let goodbye = BrokerHeartbeatRequest { want_shutdown: true, ..heartbeat(0, epochs[0]) };
    sessions[0].beat(goodbye).await.unwrap();
    let mut again = Session::open(&group, leader).await.unwrap();
    again.beat(heartbeat(1, epochs[1])).await.unwrap();
    let kept = sessions.pop().unwrap();
    drop(sessions);
    until("the broker that is gone to be fenced", || async { (fenced(&group, 2).await?).then_some(()) })
        .await;
    // Enough time to fence the others too.
    tokio::time::sleep(Duration::from_secs(1)).await;
    for broker in [0, 1, 3] {
        assert_eq!(fenced(&group, broker).await, Some(false), "broker {broker}");
    }
    drop((again, kept));
    until("the rest to be fenced", || async {
        (fenced(&group, 1).await? && fenced(&group, 3).await?).then_some(())
    })
    .await;
    // It comes back with a heartbeat, with or without a stream.
    let mut back = Session::open(&group, leader).await.unwrap();
    assert!(!back.beat(heartbeat(2, epochs[2])).await.unwrap());
    assert_eq!(fenced(&group, 2).await, Some(false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_needs_the_leader_and_ends_with_its_leadership() {
    let mut group = Group::start_tuned(&ALL, long_sessions).await;
    let leader = group.leader().await;
    let follower = group.followers().await[0];
    let epoch = group.register(follower, 0).await;
    let refused = Session::open(&group, follower).await.err().expect("it does not lead");
    assert_eq!(code(&refused), ErrorCode::ControllerNotAvailable);
    let mut session = Session::open(&group, leader).await.unwrap();
    session.beat(heartbeat(0, epoch)).await.unwrap();
    let mut stale = Session::open(&group, leader).await.unwrap();
    let refused = stale.beat(heartbeat(0, epoch - 1)).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::StaleBrokerEpoch);
    let mut unknown = Session::open(&group, leader).await.unwrap();
    assert_eq!(code(&unknown.beat(heartbeat(7, 1)).await.unwrap_err()), ErrorCode::BrokerNotRegistered);
    let mut two = Session::open(&group, leader).await.unwrap();
    two.beat(heartbeat(0, epoch)).await.unwrap();
    assert_eq!(code(&two.beat(heartbeat(1, epoch)).await.unwrap_err()), ErrorCode::InvalidRequest);
    drop(two);

    group.stop(leader).await;
    let end = tokio::time::timeout(TEST_TIMEOUT, session.answers.message()).await.unwrap().unwrap_err();
    assert!(matches!(code(&end), ErrorCode::ControllerNotAvailable | ErrorCode::ShuttingDown), "{end}");
    let next = group.leader().await;
    let mut session = Session::open(&group, next).await.unwrap();
    assert!(!session.beat(heartbeat(0, epoch)).await.unwrap(), "the end of a leadership is no evidence");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_is_told_without_a_heartbeat_that_it_may_stop() {
    let group = Group::start_tuned(&[1], long_sessions).await;
    let leader = group.leader().await;
    let mut sessions = Vec::new();
    for broker in [0, 1] {
        let epoch = group.register(leader, broker).await;
        let mut session = Session::open(&group, leader).await.unwrap();
        session.beat(heartbeat(broker, epoch)).await.unwrap();
        sessions.push((epoch, session));
    }
    group.create(leader, "events", 1).await.unwrap();
    let (epoch, session) = &mut sessions[0];
    let goodbye = BrokerHeartbeatRequest { want_shutdown: true, ..heartbeat(0, *epoch) };
    session.requests.send(BrokerSessionRequest { heartbeat: Some(goodbye), report: None }).await.unwrap();
    loop {
        let answer =
            tokio::time::timeout(TEST_TIMEOUT, session.answers.message()).await.unwrap().unwrap().unwrap();
        if answer.heartbeat.unwrap().may_shutdown {
            break;
        }
    }
}

/// Three brokers with sessions, and a topic with one partition on all of them, led by broker 0.
async fn partition_on_three(group: &Group, leader: u64) -> Vec<(i64, Session)> {
    let mut sessions = Vec::new();
    for broker in 0..3 {
        let epoch = group.register(leader, broker).await;
        let mut session = Session::open(group, leader).await.unwrap();
        session.beat(heartbeat(broker, epoch)).await.unwrap();
        sessions.push((epoch, session));
    }
    let topic = v1::NewTopic {
        name: "t".into(),
        assignments: vec![v1::ReplicaAssignment { broker_ids: vec![0, 1, 2] }],
        configs: [("min.insync.replicas".to_owned(), "2".to_owned())].into(),
        ..Default::default()
    };
    let request = v1::CreateTopicsRequest { topics: vec![topic], validate_only: false };
    group.admin(leader).create_topics(request).await.unwrap();
    sessions
}

async fn partition(group: &Group, leader: u64) -> PartitionImage {
    group.image_in_the_end(leader).await.topic("t").unwrap().partitions[0].as_ref().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_its_followers_cannot_reach_is_replaced() {
    let group = Group::start_tuned(&[1], long_sessions).await;
    let leader = group.leader().await;
    let mut sessions = partition_on_three(&group, leader).await;
    let cut_off = |from: i32, to: &[i32]| (from, to.to_vec());
    // No broker reaches another, so the leader stays. Then brokers 1 and 2 reach each other again.
    for reports in [
        [cut_off(0, &[1, 2]), cut_off(1, &[0, 2]), cut_off(2, &[0, 1])],
        [cut_off(0, &[1, 2]), cut_off(1, &[0]), cut_off(2, &[0])],
    ] {
        assert_eq!(partition(&group, leader).await.leader, BrokerId(0));
        for (broker, unreachable_broker_ids) in reports {
            let (epoch, session) = &mut sessions[broker as usize];
            let report = BrokerReport { unreachable_broker_ids, ..Default::default() };
            session.report(heartbeat(broker, *epoch), report).await.unwrap();
        }
        // Several checks of the leading controller.
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    // The new leader depends on whose report came first.
    let now = partition(&group, leader).await;
    assert_eq!((now.leader != BrokerId(0), now.isr), (true, vec![BrokerId(1), BrokerId(2)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_write_is_replaced() {
    let group = Group::start_tuned(&[1], long_sessions).await;
    let leader = group.leader().await;
    let mut sessions = partition_on_three(&group, leader).await;
    let topic_id = group.image_in_the_end(leader).await.topic("t").unwrap().id;
    let epochs: Vec<i64> = sessions.iter().map(|(epoch, _)| *epoch).collect();
    let ask = async |broker: i32, leader_epoch| {
        let partition =
            HandOverPartition { topic_id: topic_id.0.to_vec().into(), leader_epoch, ..Default::default() };
        let request = HandOverPartitionsRequest {
            broker_id: broker,
            broker_epoch: epochs[broker as usize],
            partitions: vec![partition],
        };
        let answer = group.internal(leader).hand_over_partitions(request).await.unwrap().into_inner();
        answer.results[0].error.as_ref().map(|error| ApiError::from_proto(error).code)
    };
    let has_full_disk = BrokerReport { has_full_disk: true, ..Default::default() };
    for broker in [1, 2] {
        let (epoch, session) = &mut sessions[broker as usize];
        session.report(heartbeat(broker, *epoch), has_full_disk.clone()).await.unwrap();
    }
    let version = until("the full disks to be recorded", || async {
        let image = group.image(leader).await.ok()?;
        (image.balancer().short_of_space.len() == 2).then(|| image.version())
    })
    .await;
    assert_eq!(ask(0, 0).await, Some(ErrorCode::LeaderNotAvailable));
    assert_eq!(group.image_in_the_end(leader).await.version(), version, "that costs the Raft log nothing");
    let (epoch, session) = &mut sessions[2];
    session.beat(heartbeat(2, *epoch)).await.unwrap();
    assert_eq!(ask(0, 0).await, None);
    assert_eq!(partition(&group, leader).await.leader, BrokerId(2));
    assert_eq!(ask(0, 0).await, Some(ErrorCode::LeaderNotAvailable), "it is late");
    assert_eq!(partition(&group, leader).await.leader, BrokerId(2));
}
