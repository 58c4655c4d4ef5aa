//! Tests of the feature level: which processes are accepted, and how it is raised.

use crate::group::{Group, code, heartbeat, settled, until};
use futures_util::{StreamExt, stream};
use thalweg_proto::internal::v1 as wire;
use thalweg_proto::internal::v1::deliver_request::Kind;
use thalweg_proto::internal::v1::raft_service_client::RaftServiceClient;
use thalweg_proto::v1;
use thalweg_runtime::Shutdown;
use thalweg_types::ErrorCode;
use thalweg_types::feature_level::{FEATURE_LEVEL, MIN_SERVING_LEVEL};
use tonic::{Code, Status};

const ALL: [u64; 3] = [1, 2, 3];
const NEWEST: u32 = FEATURE_LEVEL as u32;
const SERVING: u32 = MIN_SERVING_LEVEL as u32;
/// The levels of the previous release.
const PREVIOUS: wire::FeatureLevels = wire::FeatureLevels { min: 1, max: SERVING };
/// The levels of a release that is too old for a rolling upgrade.
const OLD: wire::FeatureLevels = wire::FeatureLevels { min: 1, max: SERVING - 1 };
const REFUSED: ErrorCode = ErrorCode::IncompatibleFeatureLevel;

fn registration(broker: i32, incarnation: u8, levels: wire::FeatureLevels) -> wire::RegisterBrokerRequest {
    wire::RegisterBrokerRequest {
        broker_id: broker,
        incarnation_id: vec![incarnation; 16].into(),
        endpoint: "127.0.0.1:9000".into(),
        internal_endpoint: "127.0.0.1:9500".into(),
        log_directory_ids: vec![format!("dir-{broker}")],
        feature_levels: Some(levels),
        ..Default::default()
    }
}

async fn register(group: &Group, by: u64, request: &wire::RegisterBrokerRequest) -> Result<i64, Status> {
    let call = || async { group.internal(by).register_broker(request.clone()).await };
    settled(call).await.map(|answer| answer.into_inner().broker_epoch)
}

async fn describe(group: &Group, by: u64) -> v1::DescribeFeaturesResponse {
    let call = || async { group.admin(by).describe_features(v1::DescribeFeaturesRequest {}).await };
    settled(call).await.unwrap().into_inner()
}

async fn upgrade(group: &Group, by: u64, level: u32, validate_only: bool) -> Result<(u32, u32), Status> {
    let request = v1::UpgradeFeaturesRequest { level, validate_only };
    let answer = settled(|| async { group.admin(by).upgrade_features(request).await }).await?.into_inner();
    Ok((answer.previous_level, answer.level))
}

/// An introduction in the name of a controller that does not run.
fn introduction(group: &Group, to: u64, cluster: &str, from: u64, max_level: u32) -> wire::DeliverRequest {
    let voter = |id: u64| wire::FoundingVoter { node_id: id, endpoint: String::new() };
    let hello = wire::RaftHello {
        cluster_id: cluster.to_owned(),
        from,
        to,
        founding_voters: ALL.map(voter).to_vec(),
        endpoint: group.address(from),
        min_feature_level: 1,
        max_feature_level: max_level,
    };
    wire::DeliverRequest { kind: Some(Kind::Hello(hello)) }
}

/// Sends an introduction on a stream that ends afterwards.
async fn hello(group: &Group, to: u64, introduction: wire::DeliverRequest) -> Result<(), Status> {
    RaftServiceClient::new(group.channel(to)).deliver(stream::iter([introduction])).await.map(drop)
}

/// Founds a cluster with controllers 1 and 2. Controller 3 supports only `levels`, and has introduced itself to both.
/// It counts as running until the returned shutdown is triggered.
async fn found_with_older_controller(levels: wire::FeatureLevels) -> (Group, Shutdown) {
    let mut group = Group::prepare(&ALL, |_| {});
    group.net.isolate(2, &ALL);
    let stop = Shutdown::new();
    for id in [1, 2] {
        group.boot(id).await;
        let introduction = introduction(&group, id, "", 3, levels.max);
        let mut client = RaftServiceClient::new(group.channel(id));
        let stop = stop.clone();
        let open = stream::iter([introduction.clone()]).chain(stream::pending());
        let open = open.take_until(async move { stop.triggered().await });
        tokio::spawn(async move { client.deliver(open).await });
        hello(&group, id, introduction).await.unwrap();
    }
    group.net.heal();
    (group, stop)
}

/// Registers a broker and waits until it is unfenced. Returns its heartbeat.
async fn join(group: &Group, broker: i32, levels: wire::FeatureLevels) -> wire::BrokerHeartbeatRequest {
    let epoch = register(group, 1, &registration(broker, 1, levels)).await.unwrap();
    let beat = wire::BrokerHeartbeatRequest { feature_levels: Some(levels), ..heartbeat(broker, epoch) };
    let alive = || async {
        let response = group.internal(1).broker_heartbeat(beat).await;
        response.ok().filter(|response| !response.get_ref().fenced).map(drop)
    };
    until("the broker to be unfenced", alive).await;
    beat
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_has_the_newest_level_and_refuses_processes_without_it() {
    let group = Group::start(&ALL).await;
    group.register(1, 0).await;
    let newer = wire::FeatureLevels { min: NEWEST + 1, max: NEWEST + 9 };
    for old in [registration(1, 1, PREVIOUS), registration(1, 1, newer)] {
        let refused = register(&group, 2, &old).await.unwrap_err();
        assert_eq!((code(&refused), refused.code()), (REFUSED, Code::FailedPrecondition), "{refused}");
        assert!(
            refused
                .message()
                .contains(&format!("the cluster is at feature level {NEWEST}, broker 1 supports")),
            "{refused}"
        );
    }
    let nonsense = registration(1, 1, wire::FeatureLevels { min: 2, max: 1 });
    assert_eq!(code(&register(&group, 1, &nonsense).await.unwrap_err()), ErrorCode::InvalidRequest);
    let coordinator = wire::RegisterCoordinatorRequest {
        coordinator_id: 5,
        incarnation_id: vec![5; 16].into(),
        endpoint: "127.0.0.1:9700".into(),
        feature_levels: Some(PREVIOUS),
        ..Default::default()
    };
    let call = || async { group.internal(3).register_coordinator(coordinator.clone()).await };
    assert_eq!(code(&settled(call).await.unwrap_err()), REFUSED);
    let ours = group.image_in_the_end(1).await.cluster_id().unwrap().to_string();
    let previous = introduction(&group, 1, &ours, 5, PREVIOUS.max);
    assert_eq!(code(&hello(&group, 1, previous).await.unwrap_err()), REFUSED, "nor as a controller");

    let described = until("everyone to be heard", || async {
        let described = describe(&group, 2).await;
        described.processes.iter().all(|one| one.known).then_some(described)
    })
    .await;
    assert_eq!((described.level, described.newest_level), (NEWEST, NEWEST));
    let found: Vec<_> = described.processes.iter().map(|one| (one.kind(), one.id, one.max_level)).collect();
    let controller = |id| (v1::ProcessKind::Controller, id, NEWEST);
    assert_eq!(found, [controller(1), controller(2), controller(3), (v1::ProcessKind::Broker, 0, NEWEST)]);

    assert_eq!(upgrade(&group, 1, 0, false).await.unwrap(), (NEWEST, NEWEST), "it is there already");
    for (level, why) in
        [(1, "never lowered"), (NEWEST + 1, "install a newer version first"), (u32::MAX, "not known here")]
    {
        let refused = upgrade(&group, 3, level, false).await.unwrap_err();
        assert_eq!(code(&refused), REFUSED);
        assert!(refused.message().contains(why), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controllers_raise_an_old_level_once_no_old_process_runs() {
    let (group, old_controller) = found_with_older_controller(OLD).await;
    let old_broker = join(&group, 0, OLD).await;
    assert_eq!(describe(&group, 2).await.level, OLD.max);

    // Neither the controller nor the broker returns.
    old_controller.trigger();
    until("the level to be raised", || async { (describe(&group, 2).await.level == SERVING).then_some(()) })
        .await;
    let image = group.image_in_the_end(1).await;
    assert!(
        image.brokers().all(|broker| broker.fenced),
        "the old broker blocked the raise until it was fenced"
    );
    let call = || async { group.internal(1).broker_heartbeat(old_broker).await };
    assert_eq!(code(&settled(call).await.unwrap_err()), REFUSED);
    join(&group, 1, PREVIOUS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_raises_the_level_once_the_last_process_is_new() {
    let (mut group, previous_controller) = found_with_older_controller(PREVIOUS).await;
    join(&group, 0, PREVIOUS).await;
    assert_eq!(describe(&group, 2).await.level, SERVING);
    let refused = upgrade(&group, 2, 0, false).await.unwrap_err();
    assert_eq!(code(&refused), REFUSED);
    for who in ["controller 3", "broker 0"] {
        assert!(refused.message().contains(&format!("{who} supports levels 1 to {SERVING}")), "{refused}");
    }

    let pause = v1::AlterBalancerRequest { paused: Some(true), ..Default::default() };
    let refused = group.admin(2).alter_balancer(pause).await.unwrap_err();
    assert_eq!(code(&refused), REFUSED);
    assert!(refused.message().contains("thalweg cluster features upgrade"), "{refused}");

    // The controller is replaced, then the broker.
    previous_controller.trigger();
    group.boot(3).await;
    until("the new controller to be heard", || async {
        let refused = upgrade(&group, 1, 0, false).await.unwrap_err();
        (!refused.message().contains("controller 3")).then_some(())
    })
    .await;
    let epoch = register(&group, 3, &registration(0, 2, wire::FeatureLevels::SUPPORTED)).await.unwrap();
    settled(|| async { group.internal(1).broker_heartbeat(heartbeat(0, epoch)).await }).await.unwrap();
    assert_eq!(upgrade(&group, 3, NEWEST, true).await.unwrap(), (SERVING, NEWEST));
    assert_eq!(describe(&group, 2).await.level, SERVING, "that was a dry run");
    assert_eq!(upgrade(&group, 3, 0, false).await.unwrap(), (SERVING, NEWEST));
    for id in ALL {
        let raised =
            || async { (group.image(id).await.ok()?.feature_level() == FEATURE_LEVEL).then_some(()) };
        until("the level to be known", raised).await;
    }
    assert_eq!(code(&register(&group, 1, &registration(0, 3, PREVIOUS)).await.unwrap_err()), REFUSED);
    let old = wire::BrokerHeartbeatRequest { feature_levels: Some(PREVIOUS), ..heartbeat(0, epoch) };
    let call = || async { group.internal(1).broker_heartbeat(old).await };
    assert_eq!(
        code(&settled(call).await.unwrap_err()),
        REFUSED,
        "nor does one that is in go on as an old one"
    );

    // All controllers continue with the new level, also after a restart, and a new controller can join.
    for id in ALL {
        group.kill(id);
    }
    for id in ALL {
        group.boot(id).await;
    }
    group.boot(4).await;
    let request = v1::AddVoterRequest { node_id: 4, endpoint: group.address(4) };
    settled(|| async { group.admin(1).add_voter(request.clone()).await }).await.unwrap();
    // This may have taken longer than the broker's session.
    let beat = heartbeat(0, epoch);
    let active = || async {
        let answer = group.internal(1).broker_heartbeat(beat).await;
        answer.ok().filter(|answer| !answer.get_ref().fenced).map(drop)
    };
    until("the broker to be active again", active).await;
    group.create_in_the_end(4, "events").await;
    assert_eq!(group.image_in_the_end(4).await.feature_level(), FEATURE_LEVEL);
}
