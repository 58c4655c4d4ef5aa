//! The class of each RPC, which decides how quotas apply to it. HTTP requests use the same RPCs.

use crate::access::Method;

/// The class of a request to this path, such as `/thalweg.v1.GroupService/Poll`. An RPC without a class waits
/// for all quotas.
pub(super) fn method_of(path: &str) -> Method {
    path.rsplit('/').next().and_then(class_of).unwrap_or(Method::Exchange)
}

/// The class of the RPC with this name. An RPC that moves records or schemas must not be `Small`.
fn class_of(name: &str) -> Option<Method> {
    Some(match name {
        "Produce" => Method::Write,
        "Fetch" | "Search" | "Receive" | "ListDeadRecords" | "GetDeadRecord" | "ListDelayedRecords" => {
            Method::Read
        }
        "GetSchema" | "GetSchemaVersion" | "ListSchemaVersions" => Method::Lookup,
        "RegisterSchema" | "FindSchema" | "CheckSchema" | "DecodeRecords" | "EncodeValues" => {
            Method::Exchange
        }
        "ImportSchemas" | "RedriveDeadLetters" => Method::Exchange,
        "Poll" => Method::Poll,
        "Heartbeat" | "Settle" => Method::Heartbeat,
        "ProduceStream" => Method::Upload,
        "FetchStream" | "Tail" | "Subscribe" => Method::Download,
        "Work" | "WatchMetadata" => Method::ControlStream,

        // AccessService
        "CreateToken" | "ListTokens" | "DeleteToken" | "CreateUser" | "ListUsers" | "SetPassword"
        | "DeleteUser" | "AddAccessRules" | "RemoveAccessRules" | "ListAccessRules" | "AlterRoles"
        | "ListRoles" | "SetQuota" | "ListQuotas" | "CheckAccess" | "DescribeCaller" | "Logout" => {
            Method::Small
        }
        // AdminService
        "CreateTopics"
        | "DeleteTopics"
        | "ListDeletedTopics"
        | "UndeleteTopic"
        | "PurgeDeletedTopic"
        | "ListTopics"
        | "DescribeTopics"
        | "CreatePartitions"
        | "DescribeConfigs"
        | "AlterConfigs"
        | "DeleteRecords"
        | "ElectLeaders"
        | "ReassignPartitions"
        | "ListReassignments"
        | "DrainBroker"
        | "DescribeBalancer"
        | "AlterBalancer"
        | "UnregisterBroker"
        | "UnregisterCoordinator"
        | "AddVoter"
        | "RemoveVoter"
        | "ListSetAside"
        | "RestoreSetAside"
        | "DeleteSetAside"
        | "ListStoredTopics"
        | "RestoreStoredTopic"
        | "RestoreStoredTopics"
        | "ClaimStore"
        | "SkipLostSegment"
        | "DescribeFeatures"
        | "UpgradeFeatures" => Method::Small,
        // BackupService
        "CreateRestorePoint" | "ListRestorePoints" | "RestoreBackup" | "DescribeRestore"
        | "CancelRestore" => Method::Small,
        // MirrorService
        "CreateMirror" | "AlterMirror" | "DescribeMirrors" | "PromoteMirror" | "RecopyMirrorTopic"
        | "DeleteMirror" => Method::Small,
        // ClusterService
        "DescribeCluster" | "DescribeBroker" | "DescribeUsage" | "Metadata" => Method::Small,
        // ConsumerService
        "ListOffsets" => Method::Small,
        // DelayService
        // It writes the records again.
        "RescheduleDelayedRecords" => Method::Write,
        "DescribeDelays" | "CancelDelayedRecords" => Method::Small,
        // GroupService
        "Join" | "Leave" | "CommitOffsets" | "FetchOffsets" | "ListGroups" | "DescribeGroups"
        | "DeleteGroups" | "DeleteOffsets" | "ResetOffsets" | "ConfigureGroup" => Method::Small,
        // LoginService
        "Login" | "ChangePassword" => Method::Small,
        // ProducerService
        "InitProducer" => Method::Small,
        // QueueService
        "ConfigureQueue" | "DescribeQueue" | "RetryDeadRecords" | "DiscardDeadRecords" => Method::Small,
        // SchemaService
        "DeleteSchemaVersions" | "DescribeSubject" | "ConfigureSubject" | "DescribeRegistry" => Method::Small,
        // TransactionService
        "AddOffsets"
        | "EndTransaction"
        | "ListTransactions"
        | "DescribeTransactions"
        | "AbortTransaction"
        | "ResolveTransaction"
        | "DescribeProducers" => Method::Small,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Use;
    use tonic_prost::prost::Message;

    #[test]
    fn every_public_rpc_has_a_class_and_every_stream_ends_when_its_rights_end() {
        let all = prost_types::FileDescriptorSet::decode(thalweg_proto::FILE_DESCRIPTOR_SET).unwrap();
        let public = all.file.iter().filter(|file| file.package() == "thalweg.v1");
        let mut streams = 0;
        for rpc in public.flat_map(|file| &file.service).flat_map(|service| &service.method) {
            let class = class_of(rpc.name()).unwrap_or_else(|| panic!("add {} to class_of", rpc.name()));
            assert_eq!(class.is_stream(), rpc.server_streaming(), "{}", rpc.name());
            streams += usize::from(class.is_stream());
        }
        assert_eq!(streams, 6);
    }

    #[test]
    fn an_rpc_without_a_class_waits_for_both_quotas_of_bytes() {
        assert_eq!(method_of("/thalweg.v1.NewService/New").byte_quotas(), [Use::BytesIn, Use::BytesOut]);
    }
}
