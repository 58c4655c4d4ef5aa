//! Classic groups beside Thalweg's own.

use super::{Kafka, connect, start};
use crate::harness::{Api, batch, refused, within};
use bytes::Bytes;
use kafka_wire::leave_group_request::MemberIdentity;
use kafka_wire::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_wire::{ConsumerGroupHeartbeatRequest, LeaveGroupRequest, OffsetDeleteRequest, OffsetFetchRequest};
use thalweg_group_rules::classic::{ConsumerAssignment, ConsumerSubscription};
use thalweg_proto::v1;
use thalweg_tests::kafka::{code, codes, commit_request, heartbeat_request, join_request, sync_request};
use thalweg_tests::kafka_message as message;
use thalweg_types::ErrorCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Partition 0 of the topic `t`, as a consumer's assignment.
const ASSIGNMENT: Bytes =
    Bytes::from_static(&[0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 0, 255, 255, 255, 255]);

/// Makes a member the only one of the group `g`. Returns its id.
async fn join(kafka: &mut Kafka) -> String {
    let offered = kafka.call(9, &join_request("g", "")).await.unwrap();
    assert_eq!(offered.error_code, code::MEMBER_ID_REQUIRED);
    let id = offered.member_id.to_string();
    let joined = kafka.call(9, &join_request("g", &id)).await.unwrap();
    assert_eq!((joined.error_code, joined.generation_id, &*joined.leader), (0, 1, &*id));
    let synced = kafka.call(5, &sync_request(("g", &id, 1), vec![(&id, ASSIGNMENT)])).await.unwrap();
    assert_eq!((synced.error_code, synced.assignment), (0, ASSIGNMENT));
    id
}

async fn commit(kafka: &mut Kafka, member: &str, generation: i32, offset: i64) -> i16 {
    kafka.call(9, &commit_request(("g", member, generation), "t", 0, offset)).await.unwrap().topics[0]
        .partitions[0]
        .error_code
}

fn join_with_the_new_protocol() -> ConsumerGroupHeartbeatRequest {
    message!(ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topic_partitions: Some(Vec::new()),
        subscribed_topic_names: Some(vec!["t".into()])
    })
}

#[tokio::test]
async fn a_group_refuses_members_that_cannot_mix_and_keeps_its_offsets_when_it_changes() {
    let (dev, api) = start().await;
    api.produce_batch("t", 0, batch(&[b"a", b"b", b"c"])).await.unwrap();
    let mut kafka = connect(&api).await;
    let id = join(&mut kafka).await;
    assert_eq!(commit(&mut kafka, &id, 1, 1).await, 0);
    for (member, generation, code) in [
        (&*id, 2, code::ILLEGAL_GENERATION),
        ("other", 1, code::UNKNOWN_MEMBER_ID),
        ("", -1, code::UNKNOWN_MEMBER_ID),
    ] {
        assert_eq!(commit(&mut kafka, member, generation, 2).await, code);
    }
    let as_member = message!(OffsetFetchRequestGroup {
        group_id: "g".into(),
        member_id: Some((*id).into()),
        member_epoch: 1,
        topics: None
    });
    let fetched = kafka.call(9, &message!(OffsetFetchRequest { groups: vec![as_member] })).await.unwrap();
    assert_eq!(fetched.groups[0].topics[0].partitions[0].committed_offset, 1);

    let described = dev.cli(&["group", "describe", "g", "-o", "json"]).run().ok().text();
    let described: serde_json::Value = serde_json::from_str(&described).unwrap();
    assert_eq!(
        (&described["protocol_type"], &described["state"], &described["lag"]),
        (&"consumer".into(), &"stable".into(), &2.into())
    );
    assert!(described["partitions"][0].to_string().contains(&id), "{described}");
    // The classic member has sent no subscription that the coordinator could read.
    assert_eq!(
        kafka.call(1, &join_with_the_new_protocol()).await.unwrap().error_code,
        code::GROUP_ID_NOT_FOUND
    );
    dev.cli(&["group", "delete", "g"]).run().refused(&["classic protocol"]);

    let members = vec![message!(MemberIdentity { member_id: id.into() })];
    let left =
        kafka.call(5, &message!(LeaveGroupRequest { group_id: "g".into(), members: members })).await.unwrap();
    assert_eq!((left.error_code, left.members[0].error_code), (0, 0));
    assert_eq!(dev.cli(&["consume", "t", "--group", "g", "--until-end"]).run().ok().text(), "b\nc\n");
    assert_eq!(kafka.call(1, &join_with_the_new_protocol()).await.unwrap().error_code, 0);
    assert_eq!(
        kafka.call(9, &join_request("g", "")).await.unwrap().error_code,
        code::INCONSISTENT_GROUP_PROTOCOL
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_cannot_commit_its_position_in_another_topic_to_an_undeleted_one() {
    let (dev, api) = start().await;
    let mut kafka = connect(&api).await;
    let member = join(&mut kafka).await;
    assert_eq!(commit(&mut kafka, &member, 1, 0).await, 0);
    dev.cli(&["topic", "delete", "t"]).run().ok();
    dev.cli(&["topic", "create", "t"]).run().ok();
    within("a commit to the new topic", async { while commit(&mut kafka, &member, 1, 7).await != 0 {} })
        .await;
    dev.cli(&["topic", "delete", "t", "--purge"]).run().ok();
    dev.cli(&["topic", "undelete", "t"]).run().ok();
    let is_removed = async { while commit(&mut kafka, &member, 1, 7).await != code::UNKNOWN_MEMBER_ID {} };
    within("the removal of the member", is_removed).await;
    dev.cli(&["produce", "t"]).input("first\n").run().ok();
    assert_eq!(dev.cli(&["consume", "t", "--group", "g", "--until-end"]).run().ok().text(), "first\n");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_keeps_its_generation_when_all_servers_are_killed() {
    let (mut dev, api) = start().await;
    let id = join(&mut connect(&api).await).await;
    dev.kill();
    dev.restart();
    let mut kafka = connect(&Api::connect(&dev).await).await;
    assert_eq!(kafka.call(4, &heartbeat_request(("g", &id, 1))).await.unwrap().error_code, 0);
    assert_eq!(kafka.call(5, &sync_request(("g", &id, 1), Vec::new())).await.unwrap().assignment, ASSIGNMENT);
    assert_eq!(commit(&mut kafka, &id, 1, 0).await, 0);
}

#[tokio::test]
async fn a_member_may_have_no_topics_and_any_poll_interval_and_commits_after_it_has_left() {
    let (_dev, api) = start().await;
    let mut kafka = connect(&api).await;
    let mut request = join_with_the_new_protocol();
    (request.subscribed_topic_names, request.rebalance_timeout_ms) = (Some(Vec::new()), i32::MAX);
    let joined = kafka.call(1, &request).await.unwrap();
    assert_eq!(joined.error_code, 0, "{joined:?}");
    assert!(joined.assignment.is_none_or(|assigned| assigned.topic_partitions.is_empty()));
    request.member_epoch = -1;
    assert_eq!(kafka.call(1, &request).await.unwrap().error_code, 0);
    assert_eq!(commit(&mut kafka, "m", -1, 0).await, 0);
}

#[tokio::test]
async fn a_commit_that_has_not_begun_when_its_connection_is_closed_is_dropped() {
    let (_dev, api) = start().await;
    let mut kafka = connect(&api).await;
    assert_eq!(commit(&mut kafka, "", -1, 2).await, 0);
    let mut socket = tokio::net::TcpStream::connect(super::address(&api).await).await.unwrap();
    let mut given_up = thalweg_tests::kafka::KafkaConnection::new(&mut socket);
    let mut waits = thalweg_tests::kafka::fetch_request("t", 0, 0);
    (waits.min_bytes, waits.max_wait_ms) = (1, 300_000);
    given_up.send(12, &waits).await.unwrap();
    given_up.send(9, &commit_request(("g", "", -1), "t", 0, 1)).await.unwrap();
    socket.shutdown().await.unwrap();
    api.produce_batch("t", 0, batch(&[b"a"])).await.unwrap();
    socket.read_to_end(&mut Vec::new()).await.unwrap();
    let all = message!(OffsetFetchRequest { group_id: "g".into(), topics: None });
    assert_eq!(kafka.call(7, &all).await.unwrap().topics[0].partitions[0].committed_offset, 2);
}

#[tokio::test]
async fn the_offset_of_a_deleted_topic_does_not_count_for_its_successor() {
    let (dev, api) = start().await;
    api.produce_batch("t", 0, batch(&[b"a", b"b"])).await.unwrap();
    let mut kafka = connect(&api).await;
    let id = join(&mut kafka).await;
    assert_eq!(commit(&mut kafka, &id, 1, 2).await, 0);
    dev.cli(&["topic", "delete", "t"]).run().ok();
    api.create_topic("t", 1, &[]).await;
    api.produce_batch("t", 0, batch(&[b"c", b"d", b"e"])).await.unwrap();
    let topic = message!(OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0] });
    let group = message!(OffsetFetchRequestGroup { group_id: "g".into(), topics: Some(vec![topic]) });
    let fetched = kafka.call(9, &message!(OffsetFetchRequest { groups: vec![group] })).await.unwrap();
    assert_eq!(fetched.groups[0].topics[0].partitions[0].committed_offset, 0);
}

/// Takes a classic consumer of `t` through a round. If it leads, it takes partition 0. Returns its generation and its
/// number of partitions.
async fn rejoin(kafka: &mut Kafka, id: &mut String) -> (i32, usize) {
    let mut request = join_request("g", id);
    request.session_timeout_ms = 120_000;
    request.protocols[0].metadata = ConsumerSubscription { topics: vec!["t"], owned: Vec::new() }.encode();
    let joined = kafka.call(3, &request).await.unwrap();
    assert_eq!(joined.error_code, 0);
    *id = joined.member_id.to_string();
    let own = Vec::from_iter((joined.leader == joined.member_id).then_some((&**id, ASSIGNMENT)));
    let synced = kafka.call(3, &sync_request(("g", id, joined.generation_id), own)).await.unwrap();
    assert_eq!(synced.error_code, 0);
    let assigned = ConsumerAssignment::decode(&synced.assignment).unwrap().partitions;
    (joined.generation_id, assigned.iter().map(|(_, partitions)| partitions.len()).sum())
}

#[tokio::test]
#[ignore = "slow"]
async fn a_classic_consumer_keeps_its_partition_while_a_member_of_the_other_protocol_comes_and_goes() {
    let (mut dev, api) = start().await;
    api.create_topic("unread", 1, &[]).await;
    let (mut kafka, mut id) = (connect(&api).await, String::new());
    let (generation, _) = rejoin(&mut kafka, &mut id).await;
    for topic in ["t", "unread"] {
        let committed = kafka.call(9, &commit_request(("g", &id, generation), topic, 0, -2)).await.unwrap();
        assert_eq!(codes(&committed), [0; 0], "any partition and any offset");
    }
    let offsets = vec![v1::OffsetToCommit { topic: "t".into(), offset: -2, ..Default::default() }];
    let over_grpc = v1::CommitOffsetsRequest { group_id: "other".into(), offsets, ..Default::default() };
    refused(
        api.groups.clone().commit_offsets(over_grpc).await,
        tonic::Code::InvalidArgument,
        ErrorCode::InvalidRequest,
    );
    let mut other = join_with_the_new_protocol();
    let joined = kafka.call(1, &other).await.unwrap();
    assert_eq!(joined.error_code, 0, "{joined:?}");
    assert!(joined.assignment.is_none_or(|assigned| assigned.topic_partitions.is_empty()));
    let committed =
        kafka.call(9, &commit_request(("g", "m", joined.member_epoch), "unread", 0, 1)).await.unwrap();
    assert_eq!(codes(&committed), [0; 0]);

    dev.kill();
    dev.restart();
    let mut kafka = connect(&Api::connect(&dev).await).await;
    let (generation, partitions) = rejoin(&mut kafka, &mut id).await;
    assert_eq!(partitions, 1);
    for (name, wanted) in [("t", vec![86]), ("unread", vec![])] {
        let topics = vec![message!(OffsetDeleteRequestTopic {
            name: name.into(),
            partitions: vec![Default::default()]
        })];
        let request = message!(OffsetDeleteRequest { group_id: "g".into(), topics: topics });
        let answer = kafka.call(0, &request).await.unwrap();
        assert_eq!((answer.error_code, codes(&answer)), (0, wanted), "{name}");
    }
    // The other member restarts before the classic one has noticed, and then leaves for good.
    for member_epoch in [-1, 0, -1] {
        other.member_epoch = member_epoch;
        let answer = kafka.call(1, &other).await.unwrap();
        assert_eq!(answer.error_code, 0);
        assert!(answer.assignment.is_none_or(|assigned| assigned.topic_partitions.is_empty()));
        let described = dev.cli(&["group", "describe", "g", "-o", "json"]).run().ok().text();
        let described: serde_json::Value = serde_json::from_str(&described).unwrap();
        assert!(described["partitions"][0].to_string().contains(&id), "{described}");
    }
    dev.kill();
    dev.restart();
    let mut kafka = connect(&Api::connect(&dev).await).await;
    within("the round begins again", async {
        while kafka.call(4, &heartbeat_request(("g", &id, generation))).await.unwrap().error_code == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    })
    .await;
    let (generation, partitions) = rejoin(&mut kafka, &mut id).await;
    assert_eq!((partitions, commit(&mut kafka, &id, generation, 0).await), (1, 0));
}
