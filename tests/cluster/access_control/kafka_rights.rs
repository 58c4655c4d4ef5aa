//! The rights that each API of Kafka's protocol needs. An API without a line in the table fails the test.

use super::{ADMIN_TOKEN, Secured};
use crate::harness::batch;
use crate::kafka::Kafka;
use kafka_wire::*;
use kafka_wire_core::{KafkaDecode, KafkaEncode, StrBytes};
use std::collections::BTreeMap;
use std::fmt::Debug;
use thalweg_tests::kafka::{code, codes};
use thalweg_tests::{kafka, kafka_message as message};

/// The codes of refusals for a topic, a group, the cluster and a transactional id.
const REFUSALS: [(&str, i16); 4] = [
    ("topic", code::TOPIC_AUTHORIZATION_FAILED),
    ("group", code::GROUP_AUTHORIZATION_FAILED),
    ("cluster", code::CLUSTER_AUTHORIZATION_FAILED),
    ("transactional-id", code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
];
/// The name of a topic, a group and a transactional id that exist.
const PRESENT: &str = "present";
/// A name that nothing has.
const MISSING: &str = "missing";

/// A connection of a user whose rights change.
struct Caller {
    secured: Secured,
    kafka: Kafka,
    /// The newest version of each API that is not checked yet, by its key.
    left: BTreeMap<i16, i16>,
}

impl Caller {
    /// Adds or removes a right such as `read topic`.
    fn change(&self, how: &str, right: &str) {
        let (operation, kind) = right.split_once(' ').unwrap();
        let resource = if kind == "cluster" { kind.to_owned() } else { format!("{kind}:{PRESENT}") };
        self.secured.admin(&["acl", how, "user", operation, &resource]);
    }

    /// Checks that a request needs each of the rights and no other. The request is built for a name.
    async fn check<R>(&mut self, rights: &[&str], request: impl Fn(&str) -> R)
    where
        R: KafkaRequest + RequestResponsePair<Response: KafkaDecode + Debug> + KafkaEncode,
    {
        let (api, version) = (R::NAME, self.left.remove(&R::API_KEY.value()).unwrap());
        // A list leaves out what the caller may not see.
        let is_list = api.starts_with("ListG") || api.starts_with("ListT");
        let present = self.kafka.call(version, &request(PRESENT)).await.unwrap();
        let missing = self.kafka.call(version, &request(MISSING)).await.unwrap();
        if !rights.is_empty() {
            assert_eq!(
                format!("{present:?}").replace(PRESENT, MISSING),
                format!("{missing:?}"),
                "{api} tells what exists"
            );
        }
        rights.iter().for_each(|right| self.change("add", right));
        for right in rights {
            self.change("remove", right);
            let answer = self.kafka.call(version, &request(PRESENT)).await.unwrap();
            let (_, code) = REFUSALS.into_iter().find(|(kind, _)| right.ends_with(kind)).unwrap();
            let is_refused = if is_list {
                !format!("{answer:?}").contains(PRESENT)
            } else {
                codes(&answer).contains(&code)
            };
            assert!(is_refused, "{api} without {right}: {answer:?}");
            self.change("add", right);
        }
        let answer = self.kafka.call(version, &request(PRESENT)).await.unwrap();
        assert!(REFUSALS.iter().all(|(_, code)| !codes(&answer).contains(code)), "{api}: {answer:?}");
        assert!(!is_list || format!("{answer:?}").contains(PRESENT), "{api}: {answer:?}");
        rights.iter().for_each(|right| self.change("remove", right));
    }
}

/// A request with one entry in a list.
macro_rules! with_one {
    ($Request:ident . $list:ident, $($field:ident: $value:expr),*) => {{
        let mut request = $Request::default();
        request.$list.resize_with(1, Default::default);
        $(request.$list[0].$field = $value;)*
        request
    }};
}

fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

fn names(name: &str) -> Vec<StrBytes> {
    vec![name.into()]
}

async fn check_topics(caller: &mut Caller) {
    caller
        .check(
            &["describe topic"],
            |name| with_one!(DescribeTopicPartitionsRequest.topics, name: name.into()),
        )
        .await;
    caller.check(&["write topic"], |name| kafka::produce_request(name, 0, -1, batch(&[b"v"]))).await;
    caller.check(&["read topic"], |name| kafka::fetch_request(name, 0, 0)).await;
    caller
        .check(
            &["describe topic"],
            |name| with_one!(ListOffsetsRequest.topics, name: name.into(), partitions: one()),
        )
        .await;
    let topics =
        |name: &str| Some(vec![message!(metadata_request::MetadataRequestTopic { name: Some(name.into()) })]);
    caller
        .check(&["describe topic"], |name| {
            message!(MetadataRequest { topics: topics(name), allow_auto_topic_creation: false })
        })
        .await;
    caller
        .check(
            &["describe topic"],
            |name| with_one!(OffsetForLeaderEpochRequest.topics, topic: name.into(), partitions: one()),
        )
        .await;
    caller
        .check(
            &["read topic"],
            |name| with_one!(DescribeProducersRequest.topics, name: name.into(), partition_indexes: one()),
        )
        .await;
    caller.check(&["create topic"], |name| with_one!(CreateTopicsRequest.topics, name: name.into(), num_partitions: -1, replication_factor: -1)).await;
    caller
        .check(
            &["alter topic"],
            |name| with_one!(CreatePartitionsRequest.topics, name: name.into(), count: 2, assignments: None),
        )
        .await;
    caller
        .check(
            &["delete topic"],
            |name| with_one!(DeleteRecordsRequest.topics, name: name.into(), partitions: one()),
        )
        .await;
    caller
        .check(
            &["describe-configs topic"],
            |name| with_one!(DescribeConfigsRequest.resources, resource_type: 2, resource_name: name.into()),
        )
        .await;
    caller
        .check(
            &["alter-configs topic"],
            |name| with_one!(AlterConfigsRequest.resources, resource_type: 2, resource_name: name.into()),
        )
        .await;
    caller.check(&["alter-configs topic"], |name| with_one!(IncrementalAlterConfigsRequest.resources, resource_type: 2, resource_name: name.into())).await;
}

/// An id gives no right, and does not tell its topic's name.
async fn check_topic_ids(caller: &mut Caller, admin: &mut Kafka) {
    let all = admin.call(13, &message!(MetadataRequest { topics: None })).await.unwrap().topics;
    let topic_id = all.iter().find(|topic| topic.name.as_deref() == Some(PRESENT)).unwrap().topic_id;
    let (mut write, mut read) =
        (kafka::produce_request("", 0, -1, batch(&[b"v"])), kafka::fetch_request("", 0, 0));
    (write.topic_data[0].topic_id, read.topics[0].topic_id) = (topic_id, topic_id);
    let topics =
        Some(vec![message!(metadata_request::MetadataRequestTopic { topic_id: topic_id, name: None })]);
    let delete = with_one!(DeleteTopicsRequest.topics, topic_id: topic_id, name: None);
    let written = caller.kafka.call(13, &write).await.unwrap();
    assert_eq!(codes(&written), [code::TOPIC_AUTHORIZATION_FAILED]);
    for answer in [
        format!("{written:?}"),
        format!("{:?}", caller.kafka.call(18, &read).await.unwrap()),
        format!("{:?}", caller.kafka.call(13, &message!(MetadataRequest { topics: topics })).await.unwrap()),
        format!("{:?}", caller.kafka.call(6, &delete).await.unwrap()),
    ] {
        assert!(answer.contains("error_code: 29") && !answer.contains(PRESENT), "{answer}");
    }
}

async fn check_groups(caller: &mut Caller) {
    caller
        .check(&["read group", "read topic"], |name| kafka::commit_request((name, "", -1), name, 0, 1))
        .await;
    caller
        .check(
            &["describe group"],
            |name| with_one!(OffsetFetchRequest.groups, group_id: name.into(), topics: None),
        )
        .await;
    caller
        .check(&["describe group"], |name| message!(FindCoordinatorRequest { coordinator_keys: names(name) }))
        .await;
    caller.check(&["describe group"], |_| ListGroupsRequest::default()).await;
    caller.check(&["describe group"], |name| message!(DescribeGroupsRequest { groups: names(name) })).await;
    caller
        .check(&["describe group"], |name| message!(ConsumerGroupDescribeRequest { group_ids: names(name) }))
        .await;
    let delete_offsets = |name: &str| {
        let mut request = with_one!(OffsetDeleteRequest.topics, name: name.into(), partitions: one());
        request.group_id = name.into();
        request
    };
    caller.check(&["delete group", "read topic"], delete_offsets).await;
    caller.check(&["read group"], |name| kafka::join_request(name, "")).await;
    caller.check(&["read group"], |name| kafka::sync_request((name, "m", 1), Vec::new())).await;
    caller.check(&["read group"], |name| kafka::heartbeat_request((name, "m", 1))).await;
    caller
        .check(&["read group"], |name| message!(LeaveGroupRequest { group_id: name.into(), members: one() }))
        .await;
    let leave = |name: &str| {
        message!(ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: 60_000,
            topic_partitions: Some(Vec::new()),
            group_id: name.into(),
            member_id: "m".into(),
            member_epoch: -1
        })
    };
    caller.check(&["read group"], leave).await;
    caller.check(&["delete group"], |name| message!(DeleteGroupsRequest { groups_names: names(name) })).await;
}

async fn check_transactions(caller: &mut Caller, id: i64, epoch: i16) {
    const WRITE: &str = "write transactional-id";
    caller
        .check(&[WRITE, "write topic"], |name| kafka::add_partition_request((name, id, epoch), name, 0))
        .await;
    caller.check(&[WRITE, "read group"], |name| kafka::add_group_request((name, id, epoch), name)).await;
    let commit = |name: &str| kafka::commit_in_transaction_request((name, id, epoch), name, (name, 0), 1);
    caller.check(&[WRITE, "read group", "read topic"], commit).await;
    caller.check(&["describe transactional-id"], |_| ListTransactionsRequest::default()).await;
    caller
        .check(&["describe transactional-id"], |name| {
            message!(DescribeTransactionsRequest { transactional_ids: names(name) })
        })
        .await;
    caller.check(&[WRITE], |name| kafka::end_request((name, id, epoch), false)).await;
    caller.check(&[WRITE], |name| kafka::init_request(name, 60_000)).await;
}

async fn check_share_groups(caller: &mut Caller) {
    let join = |name: &str| {
        message!(ShareGroupHeartbeatRequest {
            group_id: name.into(),
            member_id: "m".into(),
            subscribed_topic_names: Some(names(name))
        })
    };
    caller.check(&["read group", "read topic"], join).await;
    caller
        .check(&["describe group"], |name| message!(ShareGroupDescribeRequest { group_ids: names(name) }))
        .await;
    caller
        .check(&["read group"], |name| {
            message!(ShareFetchRequest { group_id: Some(name.into()), member_id: Some("m".into()) })
        })
        .await;
    caller
        .check(&["read group"], |name| {
            message!(ShareAcknowledgeRequest { group_id: Some(name.into()), member_id: Some("m".into()) })
        })
        .await;
    caller
        .check(
            &["describe group"],
            |name| with_one!(DescribeShareGroupOffsetsRequest.groups, group_id: name.into()),
        )
        .await;
    let alter = |name: &str| {
        let mut request =
            with_one!(AlterShareGroupOffsetsRequest.topics, topic_name: name.into(), partitions: one());
        request.group_id = name.into();
        request
    };
    caller.check(&["read group", "read topic"], alter).await;
    caller
        .check(&["delete group"], |name| message!(DeleteShareGroupOffsetsRequest { group_id: name.into() }))
        .await;
}

async fn check_cluster(caller: &mut Caller) {
    caller.check(&[], |_| crate::kafka::software()).await;
    caller.check(&[], |_| DescribeClusterRequest::default()).await;
    caller.check(&[], |_| CreateDelegationTokenRequest::default()).await;
    caller.check(&[], |_| RenewDelegationTokenRequest::default()).await;
    caller.check(&[], |_| ExpireDelegationTokenRequest::default()).await;
    caller.check(&[], |_| DescribeDelegationTokenRequest::default()).await;
    caller.check(&["describe-configs cluster"], |_| ListConfigResourcesRequest::default()).await;
    caller.check(&["describe cluster"], |_| DescribeQuorumRequest::default()).await;
    caller.check(&["describe cluster"], |_| ListPartitionReassignmentsRequest::default()).await;
    caller.check(&["operate cluster"], |_| AlterPartitionReassignmentsRequest::default()).await;
    caller.check(&["operate cluster"], |_| ElectLeadersRequest::default()).await;
    caller.check(&["operate cluster"], |_| message!(UnregisterBrokerRequest { broker_id: 9 })).await;
    let topic = |name: &str| {
        message!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
            name: name.into(),
            partitions: one()
        })
    };
    caller
        .check(
            &["operate cluster"],
            |name| with_one!(AlterReplicaLogDirsRequest.dirs, topics: vec![topic(name)]),
        )
        .await;
    caller.check(&["alter cluster"], |_| message!(AddRaftVoterRequest { cluster_id: None })).await;
    caller
        .check(&["alter cluster"], |_| message!(RemoveRaftVoterRequest { cluster_id: None, voter_id: 9 }))
        .await;
    caller.check(&["describe cluster"], |_| message!(DescribeLogDirsRequest { topics: None })).await;
    caller.check(&["describe cluster"], |_| DescribeAclsRequest::default()).await;
    caller.check(&["describe cluster"], |_| DescribeClientQuotasRequest::default()).await;
    caller.check(&["describe cluster"], |_| DescribeUserScramCredentialsRequest::default()).await;
    caller.check(&["alter cluster"], |_| with_one!(CreateAclsRequest.creations, host: "*".into())).await;
    caller.check(&["alter cluster"], |_| with_one!(DeleteAclsRequest.filters, operation: 0)).await;
    caller.check(&["alter cluster"], |_| with_one!(AlterClientQuotasRequest.entries, entity: one())).await;
    caller
        .check(
            &["alter cluster"],
            |_| with_one!(AlterUserScramCredentialsRequest.deletions, name: "x".into()),
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_api_needs_its_rights_and_hides_what_exists() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", PRESENT, "--partitions", "1"]);
    let mut admin = secured.kafka_as("admin", ADMIN_TOKEN).await;
    let producer = admin.call(5, &kafka::init_request(PRESENT, 60_000)).await.unwrap();
    assert_eq!(producer.error_code, 0);
    let mut left = BTreeMap::from_iter(thalweg_kafka::APIS.iter().map(|api| (api.key, *api.versions.end())));
    // The newer versions of these have ids in place of names, or are only for Kafka's brokers.
    left.extend([(0, 12), (1, 12), (8, 9), (9, 9), (24, 3)]);
    let mut caller = Caller { kafka: secured.kafka_as("user", &secured.user("user")).await, secured, left };

    check_topic_ids(&mut caller, &mut admin).await;
    check_topics(&mut caller).await;
    check_groups(&mut caller).await;
    check_transactions(&mut caller, producer.producer_id, producer.producer_epoch).await;
    check_share_groups(&mut caller).await;
    check_cluster(&mut caller).await;
    caller
        .check(&["delete topic"], |name| with_one!(DeleteTopicsRequest.topics, name: Some(name.into())))
        .await;
    let logins = [SaslHandshakeRequest::API_KEY.value(), SaslAuthenticateRequest::API_KEY.value()];
    assert_eq!(Vec::from_iter(caller.left.into_keys()), logins, "add the other APIs to the test");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_that_matches_a_foreign_rule_is_refused_as_a_whole() {
    /// In a filter: every value.
    const ANY: i8 = 1;
    let secured = Secured::start(&[]);
    secured.admin(&["acl", "add", "carol", "alter", "cluster", "shop"]);
    secured.admin(&["acl", "add", "bank", "read", "bank"]);
    let before = secured.admin(&["acl", "list"]).text();
    let mut carol = secured.kafka_as("carol", &secured.user("carol")).await;
    let request = with_one!(
        DeleteAclsRequest.filters,
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY
    );
    let result = carol.call(3, &request).await.unwrap().filter_results.remove(0);
    assert_eq!((result.error_code, result.matching_acls.len()), (31, 0), "CLUSTER_AUTHORIZATION_FAILED");
    assert_eq!(secured.admin(&["acl", "list"]).text(), before);
}
