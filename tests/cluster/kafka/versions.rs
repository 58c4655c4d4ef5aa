//! Every version that is announced is answered.

use super::{connect, software, start};
use crate::harness::batch;
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_wire::*;
use std::collections::BTreeMap;
use thalweg_tests::{kafka, kafka_message as message};

#[tokio::test]
async fn every_announced_version_of_every_api_is_answered() {
    let (_dev, api) = start().await;
    let mut connection = connect(&api).await;
    let announced = connection.call(3, &software()).await.unwrap().api_keys;
    let mut left =
        BTreeMap::from_iter(announced.iter().map(|api| (api.api_key, api.min_version..=api.max_version)));
    assert_eq!(left.insert(0, 3..=13), Some(0..=13), "old versions of librdkafka do not compress otherwise");
    macro_rules! each_version {
        ($($Request:ident: |$version:pat_param| $request:expr;)+) => {$(
            for version in left.remove(&$Request::API_KEY.value()).unwrap() {
                let request: $Request = { let $version = version; $request };
                connection.call(version, &request).await.unwrap_or_else(|error| panic!("{} {version}: {error}", $Request::NAME));
            }
        )+};
    }
    // Each request names something that exists and something that does not, if it can.
    let names = || vec!["t".into(), "missing".into(), "not a name".into()];
    let groups = || vec!["g".into(), "missing".into(), "".into()];
    let who = ("g", "m", 1);
    let producer = connection.call(5, &kafka::init_request("g", 60_000)).await.unwrap();
    let producer = ("g", producer.producer_id, producer.producer_epoch);
    each_version! {
        ProduceRequest: |_| kafka::produce_request("t", 0, -1, batch(&[b"v"]));
        FetchRequest: |_| kafka::fetch_request("t", 0, 0);
        ListOffsetsRequest: |_| message!(ListOffsetsRequest {
            topics: names().into_iter().map(|name| message!(ListOffsetsTopic { name: name, partitions: vec![ListOffsetsPartition::default()] })).collect(),
        });
        MetadataRequest: |_| message!(MetadataRequest {
            topics: Some(names().into_iter().map(|name| message!(MetadataRequestTopic { name: Some(name) })).collect()),
        });
        OffsetCommitRequest: |_| kafka::commit_request(("g", "", -1), "t", 0, 1);
        OffsetFetchRequest: |version| match version {
            1 => message!(OffsetFetchRequest { group_id: "g".into() }),
            2..8 => message!(OffsetFetchRequest { group_id: "g".into(), topics: None }),
            _ => message!(OffsetFetchRequest { groups: vec![message!(OffsetFetchRequestGroup { group_id: "g".into(), topics: None })] }),
        };
        FindCoordinatorRequest: |version| match version {
            ..4 => message!(FindCoordinatorRequest { key: "g".into() }),
            _ => message!(FindCoordinatorRequest { coordinator_keys: groups() }),
        };
        JoinGroupRequest: |version| kafka::join_request(&format!("joined-{version}"), "");
        HeartbeatRequest: |_| kafka::heartbeat_request(who);
        LeaveGroupRequest: |_| message!(LeaveGroupRequest { group_id: "g".into() });
        SyncGroupRequest: |_| kafka::sync_request(who, Vec::new());
        DescribeGroupsRequest: |_| message!(DescribeGroupsRequest { groups: [groups(), vec!["joined-3".into()]].concat() });
        ListGroupsRequest: |_| ListGroupsRequest::default();
        ApiVersionsRequest: |_| software();
        CreateTopicsRequest: |version| message!(CreateTopicsRequest {
            topics: [format!("new-{version}"), "t".to_owned()]
                .map(|name| message!(create_topics_request::CreatableTopic { name: name.into(), num_partitions: -1, replication_factor: -1 }))
                .to_vec(),
        });
        DeleteTopicsRequest: |version| match version {
            ..6 => message!(DeleteTopicsRequest { topic_names: vec![format!("new-{version}").into()] }),
            _ => message!(DeleteTopicsRequest { topics: vec![Default::default()] }),
        };
        DeleteRecordsRequest: |_| message!(DeleteRecordsRequest {
            topics: vec![message!(delete_records_request::DeleteRecordsTopic { name: "t".into(), partitions: vec![Default::default()] })],
        });
        InitProducerIdRequest: |_| message!(InitProducerIdRequest { transactional_id: None });
        OffsetForLeaderEpochRequest: |_| message!(OffsetForLeaderEpochRequest {
            topics: vec![message!(offset_for_leader_epoch_request::OffsetForLeaderTopic { topic: "t".into(), partitions: vec![Default::default()] })],
        });
        DescribeConfigsRequest: |_| message!(DescribeConfigsRequest {
            resources: [(2, "t"), (2, "gone"), (4, "0"), (8, "0")]
                .map(|(kind, name)| message!(DescribeConfigsResource { resource_type: kind, resource_name: name.into() }))
                .to_vec(),
            include_synonyms: true,
        });
        AlterConfigsRequest: |_| message!(AlterConfigsRequest { resources: vec![Default::default()] });
        DescribeLogDirsRequest: |_| message!(DescribeLogDirsRequest { topics: None });
        CreatePartitionsRequest: |_| message!(CreatePartitionsRequest { topics: vec![Default::default()] });
        ConsumerGroupHeartbeatRequest: |version| message!(ConsumerGroupHeartbeatRequest {
            group_id: "new-protocol".into(),
            rebalance_timeout_ms: 60_000,
            topic_partitions: Some(Vec::new()),
            member_id: if version == 0 { "" } else { "m" }.into(),
            subscribed_topic_names: Some(vec!["t".into()]),
        });
        ConsumerGroupDescribeRequest: |_| message!(ConsumerGroupDescribeRequest { group_ids: [groups(), vec!["new-protocol".into()]].concat() });
        ShareGroupHeartbeatRequest: |_| message!(ShareGroupHeartbeatRequest { group_id: "q".into(), member_id: "m".into(), subscribed_topic_names: Some(names()) });
        ShareGroupDescribeRequest: |_| message!(ShareGroupDescribeRequest { group_ids: [groups(), vec!["q".into()]].concat() });
        ShareFetchRequest: |_| message!(ShareFetchRequest { group_id: Some("q".into()), member_id: Some("m".into()), topics: vec![Default::default()] });
        ShareAcknowledgeRequest: |version| message!(ShareAcknowledgeRequest { group_id: Some("q".into()), member_id: Some("m".into()), share_session_epoch: version.into() });
        DescribeShareGroupOffsetsRequest: |_| message!(DescribeShareGroupOffsetsRequest {
            groups: vec![message!(describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup { group_id: "q".into(), topics: None })],
        });
        AlterShareGroupOffsetsRequest: |_| message!(AlterShareGroupOffsetsRequest { group_id: "q".into(), topics: vec![Default::default()] });
        DeleteShareGroupOffsetsRequest: |_| message!(DeleteShareGroupOffsetsRequest { group_id: "q".into(), topics: vec![Default::default()] });
        OffsetDeleteRequest: |_| message!(OffsetDeleteRequest { group_id: "g".into() });
        DeleteGroupsRequest: |_| message!(DeleteGroupsRequest { groups_names: groups() });
        IncrementalAlterConfigsRequest: |_| message!(IncrementalAlterConfigsRequest { resources: vec![Default::default()] });
        DescribeClusterRequest: |_| DescribeClusterRequest::default();
        AddPartitionsToTxnRequest: |version| match version {
            ..4 => kafka::add_partition_request(producer, "t", 0),
            _ => Default::default(),
        };
        AddOffsetsToTxnRequest: |_| kafka::add_group_request(producer, "g");
        TxnOffsetCommitRequest: |_| kafka::commit_in_transaction_request(producer, "g", ("t", 0), 1);
        DescribeProducersRequest: |_| message!(DescribeProducersRequest {
            topics: names().into_iter().map(|name| message!(describe_producers_request::TopicRequest { name: name, partition_indexes: vec![0] })).collect(),
        });
        DescribeTransactionsRequest: |_| message!(DescribeTransactionsRequest { transactional_ids: groups() });
        ListTransactionsRequest: |_| ListTransactionsRequest::default();
        EndTxnRequest: |_| kafka::end_request(producer, true);
        DescribeAclsRequest: |_| DescribeAclsRequest::default();
        CreateAclsRequest: |_| message!(CreateAclsRequest { creations: vec![Default::default()] });
        DeleteAclsRequest: |_| message!(DeleteAclsRequest { filters: vec![Default::default()] });
        DescribeClientQuotasRequest: |_| DescribeClientQuotasRequest::default();
        AlterClientQuotasRequest: |_| message!(AlterClientQuotasRequest { entries: vec![Default::default()] });
        DescribeUserScramCredentialsRequest: |_| DescribeUserScramCredentialsRequest::default();
        AlterUserScramCredentialsRequest: |_| message!(AlterUserScramCredentialsRequest { deletions: vec![Default::default()] });
        ListConfigResourcesRequest: |_| Default::default();
        DescribeTopicPartitionsRequest: |_| Default::default();
        AlterReplicaLogDirsRequest: |_| message!(AlterReplicaLogDirsRequest { dirs: vec![Default::default()] });
        ElectLeadersRequest: |_| message!(ElectLeadersRequest { topic_partitions: None });
        AlterPartitionReassignmentsRequest: |_| Default::default();
        ListPartitionReassignmentsRequest: |_| Default::default();
        DescribeQuorumRequest: |_| message!(DescribeQuorumRequest { topics: vec![Default::default()] });
        UnregisterBrokerRequest: |_| message!(UnregisterBrokerRequest { broker_id: 9 });
        AddRaftVoterRequest: |_| Default::default();
        RemoveRaftVoterRequest: |_| Default::default();
        CreateDelegationTokenRequest: |_| Default::default();
        RenewDelegationTokenRequest: |_| Default::default();
        ExpireDelegationTokenRequest: |_| Default::default();
        DescribeDelegationTokenRequest: |_| Default::default();
        // Without access control, these end the connection.
        SaslHandshakeRequest: |_| { connection = connect(&api).await; SaslHandshakeRequest::default() };
        SaslAuthenticateRequest: |_| { connection = connect(&api).await; SaslAuthenticateRequest::default() };
    }
    assert!(left.is_empty(), "add these APIs to the test: {left:?}");
}
