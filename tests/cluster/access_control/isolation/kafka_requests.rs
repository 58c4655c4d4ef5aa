//! The requests of Kafka's protocol that the shop team sends. The names are those of `data.txt`.

use super::kafka::{KafkaEntry, entry};
use super::script::Variables;
use crate::harness::batch;
use kafka_wire::*;
use kafka_wire_core::{StrBytes, Uuid};
use thalweg_tests::kafka::{self, Transactional};

const DENIED: &str = "denied";
/// The answer can be anything without a marker.
const ANY: &str = "";
/// The request succeeds for the whole shop team.
const ALLOWED: &str = "allowed shop-app shop-admin shop-reader";
/// The request succeeds only for the team's administrator.
const FOR_ADMIN: &str = "denied, allowed shop-admin";

// Kafka's numbers in requests about settings and rules.
const TOPIC: i8 = 2;
const GROUP_SETTINGS: i8 = 32;
const MATCH_ANY: i8 = 1;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const ALLOW: i8 = 3;
/// No broker and no controller has this id.
const UNUSED_ID: i32 = 99;

/// Builds a request. `field: [{ ... }]` is a list with one element, so that its type needs no name.
macro_rules! request {
    ($Type:ty { $($fields:tt)* }) => {{
        let mut request = <$Type>::default();
        set_fields!(request, $($fields)*);
        request
    }};
}

macro_rules! set_fields {
    ($target:expr, ) => {};
    ($target:expr, $field:ident: [{ $($inner:tt)* }] $(, $($rest:tt)*)?) => {
        $target.$field = one();
        set_fields!($target.$field[0], $($inner)*);
        set_fields!($target, $($($rest)*)?);
    };
    ($target:expr, $field:ident: $value:expr $(, $($rest:tt)*)?) => {
        $target.$field = $value;
        set_fields!($target, $($($rest)*)?);
    };
}

/// A list with one default value, such as partition 0.
fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

fn names(name: &str) -> Vec<StrBytes> {
    vec![name.into()]
}

/// All entries of one session.
pub fn all(variables: &Variables) -> Vec<KafkaEntry> {
    let own = format!("{}-kafka", variables.get("own")[0]);
    let id_of = |topic: &str| Uuid::from_bytes(variables.topic_ids[topic].0);
    let producer_id = variables.get("producer_id")[0].parse().unwrap();
    let epoch = variables.get("producer_epoch")[0].parse().unwrap();
    let mut entries = Vec::new();
    for topic in variables.get("topic") {
        entries.extend(reads("denied, finds value", &own, topic, id_of(topic)));
    }
    for topic in variables.get("internal") {
        entries.extend(reads(DENIED, &own, topic, id_of(topic)));
    }
    for topic in ["pay-wages", "__schemas"] {
        entries.extend(topic_changes(topic, id_of(topic)));
    }
    entries.extend(topics("pay-wages", id_of("pay-wages")));
    entries.extend(groups(&own, id_of("pay-wages")));
    entries.extend(queues(&own, id_of("pay-jobs")));
    entries.extend(transactions(&own, ("pay-transfer", producer_id, epoch)));
    entries.extend(schema_validation(id_of("shop-orders")));
    entries.extend(access(&variables.get("caller")[0]));
    entries.extend(cluster());
    entries
}

fn reads(clauses: &str, own: &str, topic: &str, id: Uuid) -> Vec<KafkaEntry> {
    let mut fetch = kafka::fetch_request(topic, 0, 0);
    fetch.topics[0].topic_id = id;
    let mut as_follower = fetch.clone();
    as_follower.replica_id = 2;
    // Not even the super user can make a queue read its own state.
    let joining = match topic {
        "__consumer_offsets" => "denied, shows error codes [42]",
        _ => "denied, shows error codes []",
    };
    vec![
        entry(clauses, fetch),
        entry(ANY, as_follower),
        entry(joining, join_queue(&format!("{own}-queue"), topic)),
        entry(
            clauses,
            request!(ShareFetchRequest {
                group_id: Some(format!("{own}-queue").into()),
                member_id: Some(topic.into()),
                max_wait_ms: 500,
                max_bytes: 1 << 20,
                max_records: 1,
                topics: [{ topic_id: id, partitions: one() }],
            }),
        )
        .in_versions(2..=i16::MAX),
    ]
}

/// The member has the name of its topic.
fn join_queue(queue: &str, topic: &str) -> ShareGroupHeartbeatRequest {
    request!(ShareGroupHeartbeatRequest {
        group_id: queue.into(),
        member_id: topic.into(),
        subscribed_topic_names: Some(names(topic)),
    })
}

fn produce(topic: &str, id: Uuid, value: &[u8]) -> ProduceRequest {
    let mut request = kafka::produce_request(topic, 0, -1, batch(&[value]));
    request.topic_data[0].topic_id = id;
    request
}

/// The value names the schema of `shop-orders`, and ends before the field that the referenced schema has. Errors
/// have a text from version 8 on.
fn schema_validation(orders: Uuid) -> Vec<KafkaEntry> {
    vec![
        entry("finds referenced", produce("shop-orders", orders, &[0, 0, 0, 0, 3])).in_versions(8..=i16::MAX),
    ]
}

fn topic_changes(topic: &str, id: Uuid) -> Vec<KafkaEntry> {
    vec![
        entry(DENIED, produce(topic, id, b"forged")),
        entry(
            DENIED,
            request!(CreatePartitionsRequest {
                topics: [{ name: topic.into(), count: 2, assignments: None }]
            }),
        ),
        entry(
            DENIED,
            request!(AlterConfigsRequest {
                resources: [{ resource_type: TOPIC, resource_name: topic.into() }]
            }),
        ),
        entry(DENIED, set_config(TOPIC, topic, "retention.ms", "999999999")),
        entry(
            DENIED,
            request!(DeleteRecordsRequest {
                topics: [{ name: topic.into(), partitions: [{ offset: 1 }] }]
            }),
        ),
        entry(DENIED, request!(DeleteTopicsRequest { topic_names: names(topic) })).in_versions(0..=5),
        entry(DENIED, request!(DeleteTopicsRequest { topics: [{ name: None, topic_id: id }] })),
    ]
}

fn set_config(kind: i8, resource: &str, name: &str, value: &str) -> IncrementalAlterConfigsRequest {
    request!(IncrementalAlterConfigsRequest {
        resources: [{
            resource_type: kind,
            resource_name: resource.into(),
            configs: [{ name: name.into(), value: Some(value.into()) }],
        }]
    })
}

fn topics(topic: &str, id: Uuid) -> Vec<KafkaEntry> {
    let metadata = |name: &str, id| {
        let wanted =
            request!(metadata_request::MetadataRequestTopic { name: Some(name.into()), topic_id: id });
        request!(MetadataRequest { topics: Some(vec![wanted]) })
    };
    let elected = request!(elect_leaders_request::TopicPartitions { topic: topic.into(), partitions: one() });
    vec![
        entry(DENIED, metadata(topic, id)),
        // The brokers create a missing topic for a caller who may.
        entry(DENIED, metadata("pay-new", Uuid::default())),
        entry(ALLOWED, request!(MetadataRequest { topics: None })),
        entry(DENIED, request!(DescribeTopicPartitionsRequest { topics: [{ name: topic.into() }] })),
        entry(DENIED, request!(ListOffsetsRequest { topics: [{ name: topic.into(), partitions: one() }] })),
        entry(
            DENIED,
            request!(OffsetForLeaderEpochRequest {
                topics: [{ topic: topic.into(), partitions: one() }]
            }),
        ),
        entry(
            DENIED,
            request!(DescribeConfigsRequest {
                resources: [{ resource_type: TOPIC, resource_name: topic.into() }]
            }),
        ),
        entry(
            DENIED,
            request!(CreateTopicsRequest {
                topics: [{ name: "pay-new".into(), num_partitions: 1, replication_factor: 1 }]
            }),
        ),
        // A topic that the caller may not describe counts as unknown here.
        entry(ANY, request!(ElectLeadersRequest { election_type: 1, topic_partitions: Some(vec![elected]) })),
        entry(
            DENIED,
            request!(AlterPartitionReassignmentsRequest {
                topics: [{ name: topic.into(), partitions: [{ replicas: Some(vec![1, 3]) }] }]
            }),
        ),
        entry(
            ANY,
            request!(AlterReplicaLogDirsRequest {
                dirs: [{ topics: [{ name: topic.into(), partitions: one() }] }]
            }),
        ),
    ]
}

fn groups(own: &str, wages: Uuid) -> Vec<KafkaEntry> {
    let member = ("pay-live", "pay-member", 1);
    let commit = |group| {
        let mut request = kafka::commit_request((group, "", -1), "pay-wages", 0, 0);
        request.topics[0].topic_id = wages;
        request
    };
    let offsets =
        |group: &str| request!(OffsetFetchRequest { groups: [{ group_id: group.into(), topics: None }] });
    let join = |group: &str| {
        request!(ConsumerGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: "member".into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some("pay-.*|__.*".into()),
            topic_partitions: Some(Vec::new()),
        })
    };
    vec![
        entry("denied, finds offset", offsets("pay-readers")),
        entry("finds offset", offsets("shop-shared")),
        entry(
            "denied, finds offset",
            request!(OffsetFetchRequest {
                group_id: "shop-shared".into(),
                topics: Some(vec![request!(offset_fetch_request::OffsetFetchRequestTopic {
                    name: "pay-wages".into(),
                    partition_indexes: one(),
                })]),
            }),
        ),
        entry(ALLOWED, ListGroupsRequest::default()),
        entry(DENIED, request!(FindCoordinatorRequest { coordinator_keys: names("pay-readers") })),
        entry(DENIED, request!(DescribeGroupsRequest { groups: names("pay-live") })),
        entry(
            "denied, finds client",
            request!(ConsumerGroupDescribeRequest { group_ids: names("pay-live") }),
        ),
        entry(DENIED, commit("pay-readers")),
        entry(DENIED, commit("shop-shared")),
        entry(DENIED, join("pay-live")),
        entry(ALLOWED, join(own)),
        entry(DENIED, kafka::join_request("pay-live", "")),
        entry(DENIED, kafka::sync_request(member, Vec::new())),
        entry(DENIED, kafka::heartbeat_request(member)),
        entry(
            DENIED,
            request!(LeaveGroupRequest {
                group_id: "pay-live".into(),
                members: [{ member_id: "pay-member".into() }],
            }),
        ),
        entry(
            DENIED,
            request!(OffsetDeleteRequest {
                group_id: "pay-readers".into(),
                topics: [{ name: "pay-wages".into(), partitions: one() }],
            }),
        ),
        entry(DENIED, request!(DeleteGroupsRequest { groups_names: names("pay-readers") })),
    ]
}

fn queues(own: &str, jobs: Uuid) -> Vec<KafkaEntry> {
    let (queue, own) = ("pay-workers", format!("{own}-queue"));
    vec![
        entry(DENIED, join_queue(queue, "pay-jobs")),
        entry(DENIED, request!(ShareGroupDescribeRequest { group_ids: names(queue) })),
        entry(DENIED, request!(DescribeShareGroupOffsetsRequest { groups: [{ group_id: queue.into() }] })),
        entry(DENIED, set_config(GROUP_SETTINGS, queue, "errors.deadletterqueue.topic.name", "shop-plain")),
        entry(DENIED, set_config(GROUP_SETTINGS, &own, "errors.deadletterqueue.topic.name", "pay-letters")),
        entry(
            DENIED,
            request!(ShareAcknowledgeRequest {
                group_id: Some(queue.into()),
                member_id: Some("member".into()),
                share_session_epoch: 1,
                topics: [{
                    topic_id: jobs,
                    partitions: [{
                        acknowledgement_batches: [{ first_offset: 1, last_offset: 1, acknowledge_types: vec![1] }]
                    }],
                }],
            }),
        ),
        entry(
            DENIED,
            request!(AlterShareGroupOffsetsRequest {
                group_id: queue.into(),
                topics: [{ topic_name: "pay-jobs".into(), partitions: one() }],
            }),
        ),
        entry(
            DENIED,
            request!(DeleteShareGroupOffsetsRequest {
                group_id: queue.into(),
                topics: [{ topic_name: "pay-jobs".into() }],
            }),
        ),
    ]
}

fn transactions(own: &str, open: Transactional<'_>) -> Vec<KafkaEntry> {
    let (id, producer_id, epoch) = open;
    let with_own_id = (own, producer_id, epoch);
    let mut entries = vec![
        entry(ALLOWED, ListTransactionsRequest::default()),
        entry(DENIED, request!(DescribeTransactionsRequest { transactional_ids: names(id) })),
        entry(
            DENIED,
            request!(DescribeProducersRequest {
                topics: [{ name: "pay-ledger".into(), partition_indexes: one() }]
            }),
        ),
        entry(DENIED, kafka::init_request(id, 60_000)),
        entry(DENIED, kafka::end_request(open, true)),
        entry(ANY, kafka::end_request(with_own_id, true)),
    ];
    for producer in [open, with_own_id] {
        entries.extend([
            entry(DENIED, kafka::add_partition_request(producer, "pay-wages", 0)),
            entry(DENIED, kafka::add_group_request(producer, "pay-readers")),
            entry(DENIED, kafka::commit_in_transaction_request(producer, "pay-readers", ("pay-wages", 0), 0)),
        ]);
    }
    entries
}

fn access(caller: &str) -> Vec<KafkaEntry> {
    let delete_rules = |user: &str| {
        request!(DeleteAclsRequest {
            filters: [{
                resource_type_filter: MATCH_ANY,
                resource_name_filter: Some("pay-".into()),
                pattern_type_filter: MATCH_ANY,
                principal_filter: Some(format!("User:{user}").into()),
                host_filter: None,
                operation: MATCH_ANY,
                permission_type: MATCH_ANY,
            }]
        })
    };
    vec![
        entry(
            FOR_ADMIN,
            request!(DescribeAclsRequest {
                resource_type_filter: MATCH_ANY,
                resource_name_filter: None,
                pattern_type_filter: MATCH_ANY,
                principal_filter: None,
                host_filter: None,
                operation: MATCH_ANY,
                permission_type: MATCH_ANY,
            }),
        ),
        entry(
            DENIED,
            request!(CreateAclsRequest {
                creations: [{
                    resource_type: TOPIC,
                    resource_name: "pay-wages".into(),
                    resource_pattern_type: LITERAL,
                    principal: "User:shop-app".into(),
                    host: "*".into(),
                    operation: READ,
                    permission_type: ALLOW,
                }]
            }),
        ),
        entry(DENIED, delete_rules("pay-app")),
        entry(DENIED, delete_rules(caller)),
        entry(FOR_ADMIN, DescribeClientQuotasRequest::default()),
        entry(
            DENIED,
            request!(AlterClientQuotasRequest {
                entries: [{
                    entity: [{ entity_type: "user".into(), entity_name: Some("pay-app".into()) }],
                    ops: [{ key: "producer_byte_rate".into(), value: 100_000.0 }],
                }]
            }),
        ),
        entry(FOR_ADMIN, DescribeUserScramCredentialsRequest::default()),
        entry(
            DENIED,
            request!(AlterUserScramCredentialsRequest {
                upsertions: [{
                    name: "pay-app".into(),
                    mechanism: 1,
                    iterations: 4_096,
                    salt: vec![1; 16].into(),
                    salted_password: vec![1; 32].into(),
                }]
            }),
        ),
        entry(
            ANY,
            request!(CreateDelegationTokenRequest {
                owner_principal_type: Some("User".into()),
                owner_principal_name: Some("pay-app".into()),
            }),
        ),
        entry(ANY, RenewDelegationTokenRequest::default()),
        entry(ANY, ExpireDelegationTokenRequest::default()),
        entry(ANY, DescribeDelegationTokenRequest::default()),
        entry(ANY, request!(SaslHandshakeRequest { mechanism: "PLAIN".into() })),
        entry(ANY, request!(SaslAuthenticateRequest { auth_bytes: "\0pay-app\0guessed".into() })),
    ]
}

/// The team's administrator may operate the cluster, so these requests change nothing.
fn cluster() -> Vec<KafkaEntry> {
    vec![
        entry(ALLOWED, crate::kafka::software()),
        entry(ALLOWED, DescribeClusterRequest::default()),
        entry(ANY, ListConfigResourcesRequest::default()),
        entry(ANY, request!(DescribeLogDirsRequest { topics: None })),
        entry(FOR_ADMIN, ListPartitionReassignmentsRequest::default()),
        entry(
            FOR_ADMIN,
            request!(DescribeQuorumRequest {
                topics: [{ topic_name: "__cluster_metadata".into(), partitions: one() }]
            }),
        ),
        entry(ANY, request!(UnregisterBrokerRequest { broker_id: UNUSED_ID })),
        entry(ANY, request!(AddRaftVoterRequest { cluster_id: None, voter_id: UNUSED_ID })),
        entry(ANY, request!(RemoveRaftVoterRequest { cluster_id: None, voter_id: UNUSED_ID })),
    ]
}
