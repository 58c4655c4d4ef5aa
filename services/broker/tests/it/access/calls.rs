//! One request for each method of the public API, and the rights that it needs.

use bytes::Bytes;
use thalweg_proto::v1;
use thalweg_types::access::Operation::{
    self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Operate, Read, Write,
};
use thalweg_types::access::ResourceType::{self, Cluster, Group, Subject, Topic, TransactionalId};
use thalweg_types::queue::settings::DEAD_LETTER_TOPIC;
use tonic_prost::prost::Message;

/// A call, and the rights without which it is refused.
pub struct Call {
    /// `/package.Service/Method`.
    pub path: String,
    /// The messages of the request.
    pub messages: Vec<Bytes>,
    /// All rights that the call needs.
    pub rights: Vec<(Operation, ResourceType)>,
    /// Whether it needs them on all names, so that only a wildcard gives them.
    pub needs_wildcards: bool,
    /// Whether no rule allows it.
    pub needs_super_user: bool,
}

fn call(service: &str, method: &str, rights: &[(Operation, ResourceType)], message: impl Message) -> Call {
    let path = format!("/thalweg.v1.{service}/{method}");
    Call {
        path,
        messages: vec![message.encode_to_vec().into()],
        rights: rights.to_vec(),
        needs_wildcards: false,
        needs_super_user: false,
    }
}

/// A call of each method. Every resource in it has the name `name`. No call changes anything, even if it is
/// allowed.
pub fn all(name: &str) -> Vec<Call> {
    let name = || name.to_owned();
    let names = || vec![name()];
    let subscription = || Some(v1::GroupSubscription { topics: names(), ..Default::default() });
    let options =
        || Some(v1::MemberOptions { group_id: name(), subscription: subscription(), ..Default::default() });
    let topic_partitions =
        || vec![v1::TopicPartitions { topic: name(), partitions: vec![0], ..Default::default() }];
    let offset = || v1::OffsetToCommit { topic: name(), ..Default::default() };
    let write = || v1::ProduceRequest {
        topic: name(),
        partition: Some(0),
        transactional_id: name(),
        ..Default::default()
    };
    let commit =
        || v1::CommitOffsetsRequest { group_id: name(), offsets: vec![offset()], ..Default::default() };
    // Requests without any field. The calls fail or change nothing.
    let empty = || v1::DescribeCallerRequest {};
    let mut calls = vec![
        call(
            "AdminService",
            "CreateTopics",
            &[(Create, Topic)],
            v1::CreateTopicsRequest {
                topics: vec![v1::NewTopic { name: name(), ..Default::default() }],
                validate_only: true,
            },
        ),
        call(
            "AdminService",
            "DeleteTopics",
            &[(Delete, Topic)],
            v1::DeleteTopicsRequest { names: names(), validate_only: true, purge: false },
        ),
        call("AdminService", "ListDeletedTopics", &[], v1::ListDeletedTopicsRequest {}),
        call(
            "AdminService",
            "UndeleteTopic",
            &[(Read, Topic), (Create, Topic), (Write, Topic)],
            v1::UndeleteTopicRequest { name: names().remove(0), ..Default::default() },
        ),
        call(
            "AdminService",
            "PurgeDeletedTopic",
            &[(Delete, Topic)],
            v1::PurgeDeletedTopicRequest { name: names().remove(0), ..Default::default() },
        ),
        call("AdminService", "ListTopics", &[], v1::ListTopicsRequest::default()),
        call(
            "AdminService",
            "DescribeTopics",
            &[(Describe, Topic)],
            v1::DescribeTopicsRequest { names: names() },
        ),
        call(
            "AdminService",
            "CreatePartitions",
            &[(Alter, Topic)],
            v1::CreatePartitionsRequest { topic: name(), validate_only: true, ..Default::default() },
        ),
        call(
            "AdminService",
            "DescribeConfigs",
            &[(DescribeConfigs, Topic)],
            v1::DescribeConfigsRequest { topic: name() },
        ),
        call(
            "AdminService",
            "AlterConfigs",
            &[(AlterConfigs, Topic)],
            v1::AlterConfigsRequest { topic: name(), validate_only: true, ..Default::default() },
        ),
        call(
            "AdminService",
            "DeleteRecords",
            &[(Delete, Topic)],
            v1::DeleteRecordsRequest {
                partitions: vec![v1::DeleteRecordsPartition {
                    topic: name(),
                    partition: 99,
                    ..Default::default()
                }],
                ..Default::default()
            },
        ),
        call(
            "AdminService",
            "SkipLostSegment",
            &[(Alter, Cluster), (Delete, Topic)],
            v1::SkipLostSegmentRequest { topic: name(), ..Default::default() },
        ),
        call("ClusterService", "DescribeCluster", &[], v1::DescribeClusterRequest {}),
        call("ClusterService", "DescribeBroker", &[(Describe, Cluster)], v1::DescribeBrokerRequest {}),
        call(
            "ClusterService",
            "DescribeUsage",
            &[(Describe, Topic), (Describe, Cluster)],
            v1::DescribeUsageRequest { topics: names(), include_brokers: true },
        ),
        call("ClusterService", "Metadata", &[(Describe, Topic)], v1::MetadataRequest { topics: names() }),
        call(
            "ClusterService",
            "WatchMetadata",
            &[(Describe, Topic)],
            v1::WatchMetadataRequest { topics: names() },
        ),
        call("ProducerService", "Produce", &[(Write, Topic), (Write, TransactionalId)], write()),
        call(
            "ProducerService",
            "ProduceStream",
            &[(Write, Topic), (Write, TransactionalId)],
            v1::ProduceStreamRequest { correlation_id: 1, produce: Some(write()), ..Default::default() },
        ),
        call(
            "ProducerService",
            "ProduceStream",
            &[(Write, TransactionalId)],
            v1::ProduceStreamRequest {
                commit: Some(v1::ProduceStreamCommit { transactional_id: name(), ..Default::default() }),
                ..Default::default()
            },
        ),
        call(
            "ProducerService",
            "InitProducer",
            &[(Write, TransactionalId)],
            v1::InitProducerRequest { transactional_id: name(), ..Default::default() },
        ),
        call(
            "ConsumerService",
            "Fetch",
            &[(Read, Topic)],
            v1::FetchRequest {
                partitions: vec![v1::FetchPartition { topic: name(), ..Default::default() }],
                ..Default::default()
            },
        ),
        call(
            "ConsumerService",
            "Tail",
            &[(Read, Topic)],
            v1::TailRequest { topic: name(), ..Default::default() },
        ),
        call(
            "ConsumerService",
            "Search",
            &[(Read, Topic)],
            v1::SearchRequest { topic: name(), ranges: vec![Default::default()], ..Default::default() },
        ),
        call(
            "ConsumerService",
            "ListOffsets",
            &[(Describe, Topic)],
            v1::ListOffsetsRequest {
                partitions: vec![v1::ListOffsetsPartition { topic: name(), ..Default::default() }],
                ..Default::default()
            },
        ),
        call(
            "GroupService",
            "Subscribe",
            &[(Read, Group), (Read, Topic)],
            v1::SubscribeRequest {
                command: Some(v1::subscribe_request::Command::Start(v1::SubscribeStart {
                    options: options(),
                    ..Default::default()
                })),
                ..Default::default()
            },
        ),
        call("GroupService", "Join", &[(Read, Group), (Read, Topic)], v1::JoinRequest { options: options() }),
        call(
            "GroupService",
            "Poll",
            &[(Read, Group), (Read, Topic)],
            v1::PollRequest { group_id: name(), subscription: subscription(), ..Default::default() },
        ),
        call(
            "GroupService",
            "Heartbeat",
            &[(Read, Group), (Read, Topic)],
            v1::HeartbeatRequest { group_id: name(), subscription: subscription(), ..Default::default() },
        ),
        call(
            "GroupService",
            "Leave",
            &[(Read, Group)],
            v1::LeaveRequest { group_id: name(), ..Default::default() },
        ),
        call("GroupService", "CommitOffsets", &[(Read, Group), (Read, Topic)], commit()),
        call(
            "GroupService",
            "FetchOffsets",
            &[(Describe, Group)],
            v1::FetchOffsetsRequest { group_id: name(), ..Default::default() },
        ),
        call("GroupService", "ListGroups", &[], v1::ListGroupsRequest::default()),
        call(
            "GroupService",
            "DescribeGroups",
            &[(Describe, Group)],
            v1::DescribeGroupsRequest { group_ids: names() },
        ),
        call(
            "GroupService",
            "DeleteGroups",
            &[(Delete, Group)],
            v1::DeleteGroupsRequest { group_ids: names() },
        ),
        call(
            "GroupService",
            "DeleteOffsets",
            &[(Delete, Group)],
            v1::DeleteOffsetsRequest { group_id: name(), topics: topic_partitions() },
        ),
        call(
            "GroupService",
            "ConfigureGroup",
            &[(AlterConfigs, Group)],
            v1::ConfigureGroupRequest { group_id: name(), filter: None },
        ),
        call(
            "GroupService",
            "ResetOffsets",
            &[(Read, Group), (Read, Topic)],
            v1::ResetOffsetsRequest {
                kind: 0,
                group_id: name(),
                topics: topic_partitions(),
                to: Some(v1::reset_offsets_request::To::Offset(0)),
                dry_run: true,
            },
        ),
        call(
            "TransactionService",
            "AddOffsets",
            &[(Write, TransactionalId), (Read, Group), (Read, Topic)],
            v1::AddOffsetsRequest { transactional_id: name(), commit: Some(commit()), ..Default::default() },
        ),
        call(
            "TransactionService",
            "EndTransaction",
            &[(Write, TransactionalId)],
            v1::EndTransactionRequest { transactional_id: name(), ..Default::default() },
        ),
        call("TransactionService", "ListTransactions", &[], v1::ListTransactionsRequest::default()),
        call(
            "TransactionService",
            "DescribeTransactions",
            &[(Describe, TransactionalId)],
            v1::DescribeTransactionsRequest { transactional_ids: names() },
        ),
        call(
            "TransactionService",
            "AbortTransaction",
            &[(Write, TransactionalId)],
            v1::AbortTransactionRequest { transactional_id: name(), partition: None },
        ),
        Call {
            needs_wildcards: true,
            ..call(
                "TransactionService",
                "ResolveTransaction",
                &[(Alter, Cluster), (Write, Topic)],
                v1::ResolveTransactionRequest::default(),
            )
        },
        call(
            "TransactionService",
            "DescribeProducers",
            &[(Read, Topic)],
            v1::DescribeProducersRequest {
                partitions: vec![v1::ProducersPartition { topic: name(), ..Default::default() }],
                ..Default::default()
            },
        ),
        call(
            "QueueService",
            "Work",
            &[(Read, Group), (Read, Topic)],
            v1::WorkRequest {
                start: Some(v1::WorkStart {
                    group_id: name(),
                    topics: names(),
                    lock_ms: Some(0),
                    ..Default::default()
                }),
                ..Default::default()
            },
        ),
        call(
            "QueueService",
            "Receive",
            &[(Read, Group), (Read, Topic)],
            v1::ReceiveRequest { group_id: name(), topics: names(), lock_ms: Some(0), ..Default::default() },
        ),
        call(
            "QueueService",
            "Settle",
            &[(Read, Group), (Read, Topic)],
            v1::SettleRequest {
                group_id: name(),
                settlements: vec![v1::Settlement { topic: name(), ..Default::default() }],
            },
        ),
        call(
            "QueueService",
            "ConfigureQueue",
            &[(AlterConfigs, Group), (Write, Topic)],
            v1::ConfigureQueueRequest {
                group_id: name(),
                set: [(DEAD_LETTER_TOPIC.to_owned(), name())].into(),
                validate_only: true,
                ..Default::default()
            },
        ),
        call(
            "QueueService",
            "DescribeQueue",
            &[(Describe, Group)],
            v1::DescribeQueueRequest { group_id: name(), ..Default::default() },
        ),
        call(
            "QueueService",
            "DescribeQueue",
            &[(DescribeConfigs, Group)],
            v1::DescribeQueueRequest { group_id: name(), settings_only: true, ..Default::default() },
        ),
        call(
            "QueueService",
            "ListDeadRecords",
            &[(Describe, Group), (Read, Topic)],
            v1::ListDeadRecordsRequest { group_id: name(), topic: name(), ..Default::default() },
        ),
        call(
            "QueueService",
            "RetryDeadRecords",
            &[(Read, Group), (Read, Topic)],
            v1::RetryDeadRecordsRequest { group_id: name(), topic: name(), ..Default::default() },
        ),
        call(
            "QueueService",
            "RedriveDeadLetters",
            &[(Read, Group), (Write, Topic)],
            v1::RedriveDeadLettersRequest { group_id: name(), topic: name(), ..Default::default() },
        ),
        call(
            "QueueService",
            "GetDeadRecord",
            &[(Describe, Group), (Read, Topic)],
            v1::GetDeadRecordRequest { group_id: name(), topic: name(), ..Default::default() },
        ),
        call(
            "QueueService",
            "DiscardDeadRecords",
            &[(Read, Group), (Read, Topic)],
            v1::DiscardDeadRecordsRequest { group_id: name(), topic: name(), ..Default::default() },
        ),
        call("AccessService", "DescribeCaller", &[], v1::DescribeCallerRequest {}),
        call("AccessService", "Logout", &[], v1::LogoutRequest {}),
        call("LoginService", "Login", &[], v1::LoginRequest::default()),
        call("LoginService", "ChangePassword", &[], v1::ChangePasswordRequest::default()),
        call(
            "AccessService",
            "CheckAccess",
            &[(Describe, Cluster)],
            v1::CheckAccessRequest { principal: "user:someone".to_owned(), ..Default::default() },
        ),
        call(
            "AccessService",
            "AddAccessRules",
            &[(Alter, Cluster)],
            v1::AddAccessRulesRequest { rules: Vec::new() },
        ),
    ];
    // The other requests of the registry have the subject in the same field. This one names a version that is not the next.
    let schema = Some(v1::Schema { text: "\"int\"".to_owned(), ..Default::default() });
    let register =
        v1::RegisterSchemaRequest { subject: name(), schema, version: Some(2), ..Default::default() };
    calls.push(call("SchemaService", "RegisterSchema", &[(Write, Subject)], register));
    for (method, operation) in [
        ("FindSchema", Read),
        ("CheckSchema", Read),
        ("GetSchemaVersion", Read),
        ("ListSchemaVersions", Describe),
        ("DescribeSubject", DescribeConfigs),
        ("EncodeValues", Read),
        ("DeleteSchemaVersions", Delete),
        ("ConfigureSubject", AlterConfigs),
    ] {
        calls.push(call(
            "SchemaService",
            method,
            &[(operation, Subject)],
            v1::DescribeSubjectRequest { subject: name() },
        ));
    }
    let topic = || v1::DescribeDelaysRequest { topic: name() };
    for (method, right) in [
        ("DescribeDelays", Describe),
        ("ListDelayedRecords", Read),
        ("CancelDelayedRecords", Write),
        ("RescheduleDelayedRecords", Write),
    ] {
        calls.push(call("DelayService", method, &[(right, Topic)], topic()));
    }
    calls.push(call("SchemaService", "GetSchema", &[], empty()));
    calls.push(call("SchemaService", "DecodeRecords", &[], empty()));
    calls.push(call("SchemaService", "DescribeRegistry", &[(Describe, Cluster)], empty()));
    calls.push(call("SchemaService", "ImportSchemas", &[(Alter, Cluster)], empty()));
    let with_schemas =
        v1::ListSchemaVersionsRequest { subject: name(), with_schemas: true, ..Default::default() };
    calls.push(call("SchemaService", "ListSchemaVersions", &[(Read, Subject)], with_schemas));
    let set_aside = || v1::DeleteSetAsideRequest { topics: names() };
    let to_restore = [(Alter, Cluster), (Read, Topic), (Create, Topic), (Write, Topic)];
    calls.push(call("AdminService", "RestoreSetAside", &to_restore, set_aside()));
    calls.push(call("AdminService", "DeleteSetAside", &[(Alter, Cluster), (Delete, Topic)], set_aside()));
    let alter = &[(Alter, Cluster)];
    for method in [
        "CreateToken",
        "DeleteToken",
        "CreateUser",
        "SetPassword",
        "DeleteUser",
        "RemoveAccessRules",
        "AlterRoles",
        "SetQuota",
    ] {
        calls.push(call("AccessService", method, alter, empty()));
    }
    for method in ["ListTokens", "ListUsers", "ListAccessRules", "ListRoles", "ListQuotas"] {
        calls.push(call("AccessService", method, &[(Describe, Cluster)], empty()));
    }
    for method in
        ["CreateRestorePoint", "ListRestorePoints", "RestoreBackup", "DescribeRestore", "CancelRestore"]
    {
        calls.push(Call { needs_super_user: true, ..call("BackupService", method, alter, empty()) });
    }
    for method in ["CreateMirror", "AlterMirror", "PromoteMirror", "RecopyMirrorTopic", "DeleteMirror"] {
        calls.push(Call { needs_super_user: true, ..call("MirrorService", method, alter, empty()) });
    }
    calls.push(call("MirrorService", "DescribeMirrors", &[(Describe, Cluster)], empty()));
    let operate = &[(Operate, Cluster)];
    for method in ["ElectLeaders", "ReassignPartitions", "UnregisterCoordinator", "AlterBalancer"] {
        calls.push(call("AdminService", method, operate, empty()));
    }
    for method in [
        "AddVoter",
        "RemoveVoter",
        "ListStoredTopics",
        "RestoreStoredTopic",
        "RestoreStoredTopics",
        "ClaimStore",
    ] {
        calls.push(call("AdminService", method, alter, empty()));
    }
    for method in ["ListReassignments", "ListSetAside", "DescribeFeatures", "DescribeBalancer"] {
        calls.push(call("AdminService", method, &[(Describe, Cluster)], empty()));
    }
    let upgrade = v1::UpgradeFeaturesRequest { validate_only: true, ..Default::default() };
    calls.push(call("AdminService", "UpgradeFeatures", operate, upgrade));
    let unknown = v1::DrainBrokerRequest { broker_id: 99, cancel: true };
    calls.push(call("AdminService", "DrainBroker", operate, unknown));
    calls.push(call(
        "AdminService",
        "UnregisterBroker",
        operate,
        v1::UnregisterBrokerRequest { broker_id: 99 },
    ));
    let start = v1::FetchStreamStart { format: 1, ..Default::default() };
    let assign = v1::FetchStreamAssign {
        rack: String::new(),
        partitions: vec![v1::FetchStreamPartition { topic: name(), ..Default::default() }],
    };
    let commands =
        [v1::fetch_stream_request::Command::Start(start), v1::fetch_stream_request::Command::Assign(assign)];
    let messages = commands
        .map(|command| Bytes::from(v1::FetchStreamRequest { command: Some(command) }.encode_to_vec()));
    calls.push(Call {
        needs_wildcards: false,
        needs_super_user: false,
        path: "/thalweg.v1.ConsumerService/FetchStream".to_owned(),
        messages: messages.to_vec(),
        rights: vec![(Read, Topic)],
    });
    calls
}
