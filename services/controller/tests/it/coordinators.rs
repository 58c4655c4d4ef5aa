//! Tests of coordinators: registration, sessions and shards.

use crate::group::{Group, TEST_TIMEOUT, code, heartbeat, until};
use std::time::Duration;
use thalweg_controller::ControllerConfig;
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1 as wire;
use thalweg_proto::v1;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::{CoordinatorId, ErrorCode};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

const ALL: [u64; 3] = [1, 2, 3];
const SHARDS: i32 = 6;

/// Sessions are long, so that missing heartbeats fence nobody. One broker is enough for the topic.
fn tuned(config: &mut ControllerConfig) {
    config.broker_session = Duration::from_secs(600);
    config.coordinator_session = Duration::from_secs(600);
    config.offsets_topic_partitions = SHARDS;
    config.offsets_topic_replication_factor = 1;
}

fn short_sessions(config: &mut ControllerConfig) {
    tuned(config);
    config.coordinator_session = Duration::from_secs(4);
}

fn registration(coordinator: i32, incarnation: u8) -> wire::RegisterCoordinatorRequest {
    wire::RegisterCoordinatorRequest {
        coordinator_id: coordinator,
        incarnation_id: vec![incarnation; 16].into(),
        endpoint: format!("127.0.0.1:{}", 9700 + coordinator),
        feature_levels: Some(wire::FeatureLevels::SUPPORTED),
        ..Default::default()
    }
}

async fn register(group: &Group, by: u64, coordinator: i32, incarnation: u8) -> i64 {
    let request = registration(coordinator, incarnation);
    let registered = until("the registration", || async {
        match group.internal(by).register_coordinator(request.clone()).await {
            Ok(registered) => Some(registered.into_inner()),
            Err(status) if status.code() == tonic::Code::Unavailable => None,
            Err(status) => panic!("{status}"),
        }
    })
    .await;
    assert!(!registered.cluster_id.is_empty() && registered.metadata_version > 0);
    registered.coordinator_epoch
}

fn sign(coordinator: i32, epoch: i64) -> wire::CoordinatorSessionRequest {
    wire::CoordinatorSessionRequest {
        coordinator_id: coordinator,
        coordinator_epoch: epoch,
        want_shutdown: false,
        feature_levels: Some(wire::FeatureLevels::SUPPORTED),
    }
}

struct Session {
    requests: mpsc::Sender<wire::CoordinatorSessionRequest>,
    answers: Streaming<wire::CoordinatorSessionResponse>,
}

impl Session {
    async fn open(group: &Group, id: u64) -> Result<Session, Status> {
        let (requests, receiver) = mpsc::channel(4);
        let outbound = futures_util::stream::unfold(receiver, |mut receiver| async {
            receiver.recv().await.map(|request| (request, receiver))
        });
        let answers = group.internal(id).coordinator_session(outbound).await?.into_inner();
        Ok(Session { requests, answers })
    }

    async fn next(&mut self) -> Result<wire::CoordinatorSessionResponse, Status> {
        let answer = tokio::time::timeout(TEST_TIMEOUT, self.answers.message()).await.unwrap()?;
        Ok(answer.expect("the controller says why it ends a session"))
    }

    async fn beat(
        &mut self,
        sign: wire::CoordinatorSessionRequest,
    ) -> Result<wire::CoordinatorSessionResponse, Status> {
        self.requests.send(sign).await.unwrap();
        self.next().await
    }
}

/// Opens a session for a coordinator.
async fn alive(group: &Group, leader: u64, coordinator: i32, epoch: i64) -> Session {
    let mut session = Session::open(group, leader).await.unwrap();
    let answer = session.beat(sign(coordinator, epoch)).await.unwrap();
    assert_eq!((answer.fenced, answer.may_shutdown), (false, false));
    assert!(answer.controller_time_ms.is_some_and(|time| time > 1_577_836_800_000), "{answer:?}");
    session
}

/// The number of shards of each coordinator.
fn shards<const N: usize>(image: &MetadataImage, coordinators: [i32; N]) -> [usize; N] {
    coordinators
        .map(|id| image.leases().filter(|(_, lease)| lease.coordinator == Some(CoordinatorId(id))).count())
}

/// Waits until the shards are distributed like this.
async fn until_shards<const N: usize>(
    group: &Group,
    coordinators: [i32; N],
    wanted: [usize; N],
) -> MetadataImage {
    until("the shards to be spread", || async {
        let image = group.image(*group.running().first()?).await.ok()?;
        (shards(&image, coordinators) == wanted).then_some(image)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_move_when_coordinators_join_leave_or_fail() {
    let group = Group::start_tuned(&ALL, tuned).await;
    let leader = group.leader().await;
    let follower = group.followers().await[0];
    group.register(follower, 0).await;
    let mut epochs = Vec::new();
    let mut sessions = Vec::new();
    for coordinator in [5, 6, 7] {
        let epoch = register(&group, follower, coordinator, 1).await;
        sessions.push(alive(&group, leader, coordinator, epoch).await);
        epochs.push(epoch);
    }
    let image = until_shards(&group, [5, 6, 7], [2, 2, 2]).await;
    let topic = image.topic(OFFSETS_TOPIC).unwrap();
    assert!(topic.internal);
    assert_eq!((topic.partitions.len(), topic.replication_factor()), (6, 1));
    assert_eq!(topic.overrides["cleanup.policy"], "compact");

    // Coordinator 5 is killed.
    drop(sessions.remove(0));
    until_shards(&group, [5, 6, 7], [0, 3, 3]).await;
    // Coordinator 6 stops. It may stop once it has no shards, and is then removed.
    let goodbye = wire::CoordinatorSessionRequest { want_shutdown: true, ..sign(6, epochs[1]) };
    let mut answer = sessions[0].beat(goodbye).await.unwrap();
    while !answer.may_shutdown {
        answer = sessions[0].next().await.unwrap();
    }
    until_shards(&group, [5, 6, 7], [0, 0, 6]).await;
    drop(sessions.remove(0));
    tokio::time::sleep(Duration::from_secs(1)).await;
    let image = group.image(leader).await.unwrap();
    let fenced = [5, 6, 7].map(|id| image.coordinator(CoordinatorId(id)).map(|it| it.fenced));
    assert_eq!(fenced, [Some(true), None, Some(false)], "killed, gone with a goodbye, alive");
    // Coordinator 5 comes back.
    let back = register(&group, follower, 5, 2).await;
    assert!(back > epochs[0]);
    until_shards(&group, [5, 6, 7], [3, 0, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_with_the_same_id_takes_over_and_the_former_one_is_told() {
    let group = Group::start_tuned(&[1], tuned).await;
    group.register(1, 0).await;
    let epoch = register(&group, 1, 0, 1).await;
    assert_eq!(register(&group, 1, 0, 1).await, epoch, "the same process, asking twice");
    let mut former = alive(&group, 1, 0, epoch).await;
    let before = until_shards(&group, [0], [6]).await;
    let next = register(&group, 1, 0, 2).await;
    let told = former.next().await.unwrap_err();
    assert_eq!(code(&told), ErrorCode::StaleCoordinatorEpoch);
    let mut now = alive(&group, 1, 0, next).await;
    let after = group.image(1).await.unwrap();
    assert!(after.leases().zip(before.leases()).all(|((_, after), (_, before))| {
        after.coordinator == before.coordinator
            && after.epoch.get() == before.epoch.get() + 1
            && after.producer_epoch.get() == before.producer_epoch.get() + 1
    }));
    // The broken stream belongs to an earlier registration, so it does not matter.
    drop(former);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!now.beat(sign(0, next)).await.unwrap().fenced);
    let image = group.image(1).await.unwrap();
    assert!(image.leases().eq(after.leases()), "nothing has moved");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_coordinator_is_fenced_and_registers_again() {
    let group = Group::start_tuned(&[1], short_sessions).await;
    group.register(1, 0).await;
    let epoch = register(&group, 1, 3, 1).await;
    let mut session = alive(&group, 1, 3, epoch).await;
    until_shards(&group, [3], [6]).await;
    // The stream stays open without heartbeats. The controller sends the news on its own.
    let told = session.next().await.unwrap();
    assert_eq!((told.fenced, told.may_shutdown), (true, false));
    until_shards(&group, [3], [0]).await;
    assert!(
        session.beat(sign(3, epoch)).await.unwrap().fenced,
        "a sign of life alone does not bring it back"
    );
    let next = register(&group, 1, 3, 1).await;
    assert!(next > epoch, "the same process, newly");
    let mut session = alive(&group, 1, 3, next).await;
    until_shards(&group, [3], [6]).await;
    // While it sends heartbeats, it stays registered.
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert!(!session.beat(sign(3, next)).await.unwrap().fenced);
    }
    until_shards(&group, [3], [6]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_gives_coordinators_a_whole_session() {
    let mut group = Group::start_tuned(&ALL, |config| {
        tuned(config);
        config.coordinator_session = Duration::from_secs(8);
    })
    .await;
    let leader = group.leader().await;
    group.register(leader, 0).await;
    let epoch = register(&group, leader, 0, 1).await;
    let session = alive(&group, leader, 0, epoch).await;
    until_shards(&group, [0], [6]).await;
    group.kill(leader);
    let next = group.leader().await;
    let image = group.image_in_the_end(next).await;
    assert_eq!(shards(&image, [0]), [6], "that a controller is gone says nothing of the coordinator");
    drop(session);
    // It connects to the new leader with the same registration.
    let mut session = alive(&group, next, 0, epoch).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!session.beat(sign(0, epoch)).await.unwrap().fenced);
    assert_eq!(shards(&group.image(next).await.unwrap(), [0]), [6]);
    // No other coordinator connects. The new leader fences silent coordinators too.
    drop(session);
    until_shards(&group, [0], [0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn impossible_changes_are_refused() {
    let group = Group::start_tuned(&ALL, tuned).await;
    let leader = group.leader().await;
    let follower = group.followers().await[0];
    let epoch = register(&group, follower, 0, 1).await;
    for (request, expected) in [
        (
            wire::RegisterCoordinatorRequest { cluster_id: "other".into(), ..registration(1, 1) },
            ErrorCode::InconsistentClusterId,
        ),
        (
            wire::RegisterCoordinatorRequest { endpoint: "nowhere".into(), ..registration(1, 1) },
            ErrorCode::InvalidRequest,
        ),
        (
            wire::RegisterCoordinatorRequest { incarnation_id: vec![1].into(), ..registration(1, 1) },
            ErrorCode::InvalidRequest,
        ),
        (registration(-1, 1), ErrorCode::InvalidRequest),
    ] {
        let status = group.internal(follower).register_coordinator(request).await.unwrap_err();
        assert_eq!(code(&status), expected, "{status}");
    }
    let refused = Session::open(&group, follower).await.err().expect("it does not lead");
    assert_eq!(code(&refused), ErrorCode::ControllerNotAvailable);
    for (signs, expected) in [
        (vec![sign(0, epoch - 1)], ErrorCode::StaleCoordinatorEpoch),
        (vec![sign(9, epoch)], ErrorCode::StaleCoordinatorEpoch),
        (vec![sign(0, epoch), sign(1, epoch)], ErrorCode::InvalidRequest),
    ] {
        let mut session = Session::open(&group, leader).await.unwrap();
        let (last, first) = signs.split_last().unwrap();
        for sign in first {
            session.beat(*sign).await.unwrap();
        }
        assert_eq!(code(&session.beat(*last).await.unwrap_err()), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_internal_topic_waits_for_brokers_and_is_protected_from_users() {
    let group = Group::start_tuned(&[1], |config| {
        tuned(config);
        config.offsets_topic_replication_factor = 2;
    })
    .await;
    group.leader().await;
    for name in [OFFSETS_TOPIC, TRANSACTIONS_TOPIC] {
        let refused = group.create(1, name, 1).await.unwrap_err();
        assert_eq!(code(&refused), ErrorCode::InvalidTopicName, "{refused}");
    }
    let first = group.register(1, 0).await;
    group.create(1, "__mine", 1).await.unwrap();
    let epoch = register(&group, 1, 0, 1).await;
    let session = alive(&group, 1, 0, epoch).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(group.image(1).await.unwrap().topic(OFFSETS_TOPIC).is_none(), "one broker is too few");
    group.register(1, 1).await;
    until_shards(&group, [0], [6]).await;

    let delete = v1::DeleteTopicsRequest { names: vec![OFFSETS_TOPIC.into()], ..Default::default() };
    let refused = group.admin(1).delete_topics(delete).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::PolicyViolation);
    let grow = v1::CreatePartitionsRequest {
        topic: OFFSETS_TOPIC.into(),
        total_partitions: 60,
        ..Default::default()
    };
    let refused = group.admin(1).create_partitions(grow).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::PolicyViolation);
    let alter = v1::AlterConfigsRequest {
        topic: OFFSETS_TOPIC.into(),
        set: [("segment.bytes".to_owned(), "1048576".to_owned())].into(),
        ..Default::default()
    };
    group.admin(1).alter_configs(alter).await.unwrap();
    // The controller continues to serve brokers as before.
    assert!(!group.internal(1).broker_heartbeat(heartbeat(0, first)).await.unwrap().into_inner().fenced);
    drop(session);
}

/// Whether the leader's image contains the coordinator.
async fn knows(group: &Group, by: u64, coordinator: i32) -> bool {
    group.image(by).await.unwrap().coordinator(CoordinatorId(coordinator)).is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_or_long_fenced_coordinator_is_removed() {
    let group = Group::start_tuned(&[1], |config| {
        tuned(config);
        config.coordinator_forget_after = Duration::from_secs(3600);
    })
    .await;
    group.leader().await;
    group.register(1, 0).await;
    let stays = register(&group, 1, 0, 1).await;
    let _session = alive(&group, 1, 0, stays).await;
    let leaves = register(&group, 1, 1, 1).await;
    let mut leaving = alive(&group, 1, 1, leaves).await;
    let lost = register(&group, 1, 2, 1).await;
    let losing = alive(&group, 1, 2, lost).await;
    until_shards(&group, [0, 1, 2], [2, 2, 2]).await;
    let remove = |id| v1::UnregisterCoordinatorRequest { coordinator_id: id };
    for alive in [0, 1] {
        let refused = group.admin(1).unregister_coordinator(remove(alive)).await.unwrap_err();
        assert_eq!(code(&refused), ErrorCode::PolicyViolation, "{refused}");
    }
    let refused = group.admin(1).unregister_coordinator(remove(9)).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::InvalidRequest);

    // It asks to stop, gets permission, and is removed.
    let goodbye = wire::CoordinatorSessionRequest { want_shutdown: true, ..sign(1, leaves) };
    let answer = leaving.beat(goodbye).await.unwrap();
    assert!(answer.may_shutdown);
    assert!(knows(&group, 1, 1).await, "its process is still there");
    drop(leaving);
    until("the goodbye", || async { (!knows(&group, 1, 1).await).then_some(()) }).await;
    // A coordinator that fails stays in the metadata until a user removes it.
    drop(losing);
    until_shards(&group, [0], [6]).await;
    assert!(knows(&group, 1, 2).await);
    group.admin(1).unregister_coordinator(remove(2)).await.unwrap();
    assert!(!knows(&group, 1, 2).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_of_transactions_is_created_when_a_broker_asks_for_it() {
    let group = Group::start_tuned(&ALL, |config| {
        tuned(config);
        config.transactions_topic_partitions = 4;
        config.transactions_topic_replication_factor = 1;
    })
    .await;
    let leader = group.leader().await;
    let follower = group.followers().await[0];
    let ask = || async {
        let request = wire::CreateTransactionsTopicRequest {};
        group.internal(follower).create_transactions_topic(request).await
    };
    let refused = ask().await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::CoordinatorNotAvailable, "{refused}");
    group.register(leader, 0).await;
    let epoch = register(&group, leader, 0, 1).await;
    let _session = alive(&group, leader, 0, epoch).await;
    let before = until_shards(&group, [0], [6]).await;
    assert!(before.topic(TRANSACTIONS_TOPIC).is_none(), "nobody has asked for it");
    let (one, other) = futures_util::future::join(ask(), ask()).await;
    let created = [one, other].map(|answer| answer.unwrap().into_inner().metadata_version);
    assert!(created.iter().all(|version| *version > before.version().get()));
    let image = until_shards(&group, [0], [10]).await;
    assert!(image.topic(TRANSACTIONS_TOPIC).unwrap().internal);
    ask().await.unwrap();
}
