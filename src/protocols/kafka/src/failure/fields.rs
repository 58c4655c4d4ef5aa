//! Where each response has its error codes.

use super::Failures;

/// A response. Only those that name their error codes can be sent.
pub(crate) trait ErrorFields {
    /// Adds the errors of the response and of its items.
    fn find_errors(&self, found: &mut Failures);
}

/// Adds the errors in some fields of a value: `code`, `code + message`, or `list { fields of its entries }`.
macro_rules! find {
    ($found:ident, $value:ident: $code:ident) => { $found.add($value.$code, None) };
    ($found:ident, $value:ident: $code:ident + $message:ident) => {
        $found.add($value.$code, $value.$message.as_ref())
    };
    ($found:ident, $value:ident: $list:ident { $($fields:tt)+ }) => {
        for entry in &$value.$list {
            find!($found, entry: $($fields)+);
        }
    };
    ($found:ident, $value:ident: $($field:ident $(+ $message:ident)? $({ $($fields:tt)+ })?),+) => {{
        $(find!($found, $value: $field $(+ $message)? $({ $($fields)+ })?);)+
    }};
}

macro_rules! error_fields {
    ($($Response:ident { $($fields:tt)+ })+) => {
        $(impl ErrorFields for kafka_wire::$Response {
            fn find_errors(&self, found: &mut Failures) {
                find!(found, self: $($fields)+);
            }
        })+
    };
}

// The codes of partitions in Metadata and DescribeTopicPartitions are left out. They describe the cluster, and
// the request has succeeded.
error_fields! {
    AddOffsetsToTxnResponse { error_code }
    AddPartitionsToTxnResponse {
        error_code,
        results_by_transaction { topic_results { results_by_partition { partition_error_code } } },
        results_by_topic_v3_and_below { results_by_partition { partition_error_code } }
    }
    AddRaftVoterResponse { error_code + error_message }
    AlterClientQuotasResponse { entries { error_code + error_message } }
    AlterConfigsResponse { responses { error_code + error_message } }
    AlterPartitionReassignmentsResponse {
        error_code + error_message,
        responses { partitions { error_code + error_message } }
    }
    AlterReplicaLogDirsResponse { results { partitions { error_code } } }
    AlterShareGroupOffsetsResponse {
        error_code + error_message,
        responses { partitions { error_code + error_message } }
    }
    AlterUserScramCredentialsResponse { results { error_code + error_message } }
    ApiVersionsResponse { error_code }
    ConsumerGroupDescribeResponse { groups { error_code + error_message } }
    ConsumerGroupHeartbeatResponse { error_code + error_message }
    CreateAclsResponse { results { error_code + error_message } }
    CreateDelegationTokenResponse { error_code }
    CreatePartitionsResponse { results { error_code + error_message } }
    CreateTopicsResponse { topics { error_code + error_message } }
    DeleteAclsResponse {
        filter_results { error_code + error_message, matching_acls { error_code + error_message } }
    }
    DeleteGroupsResponse { results { error_code + error_message } }
    DeleteRecordsResponse { topics { partitions { error_code } } }
    DeleteShareGroupOffsetsResponse { error_code + error_message, responses { error_code + error_message } }
    DeleteTopicsResponse { responses { error_code + error_message } }
    DescribeAclsResponse { error_code + error_message }
    DescribeClientQuotasResponse { error_code + error_message }
    DescribeClusterResponse { error_code + error_message }
    DescribeConfigsResponse { results { error_code + error_message } }
    DescribeDelegationTokenResponse { error_code }
    DescribeGroupsResponse { groups { error_code + error_message } }
    DescribeLogDirsResponse { error_code, results { error_code } }
    DescribeProducersResponse { topics { partitions { error_code + error_message } } }
    DescribeQuorumResponse {
        error_code + error_message,
        topics { partitions { error_code + error_message } }
    }
    DescribeShareGroupOffsetsResponse {
        groups { topics { partitions { error_code + error_message } }, error_code + error_message }
    }
    DescribeTopicPartitionsResponse { topics { error_code } }
    DescribeTransactionsResponse { transaction_states { error_code } }
    DescribeUserScramCredentialsResponse {
        error_code + error_message,
        results { error_code + error_message }
    }
    ElectLeadersResponse {
        error_code,
        replica_election_results { partition_result { error_code + error_message } }
    }
    EndTxnResponse { error_code }
    ExpireDelegationTokenResponse { error_code }
    FetchResponse { error_code, responses { partitions { error_code } } }
    FindCoordinatorResponse { error_code + error_message, coordinators { error_code + error_message } }
    HeartbeatResponse { error_code }
    IncrementalAlterConfigsResponse { responses { error_code + error_message } }
    InitProducerIdResponse { error_code }
    JoinGroupResponse { error_code }
    LeaveGroupResponse { error_code, members { error_code } }
    ListConfigResourcesResponse { error_code }
    ListGroupsResponse { error_code }
    ListOffsetsResponse { topics { partitions { error_code } } }
    ListPartitionReassignmentsResponse { error_code + error_message }
    ListTransactionsResponse { error_code }
    // A topic has no message here, so its name stands for it.
    MetadataResponse { topics { error_code + name }, error_code }
    OffsetCommitResponse { topics { partitions { error_code } } }
    OffsetDeleteResponse { error_code, topics { partitions { error_code } } }
    OffsetFetchResponse {
        topics { partitions { error_code } },
        error_code,
        groups { topics { partitions { error_code } }, error_code }
    }
    OffsetForLeaderEpochResponse { topics { partitions { error_code } } }
    ProduceResponse { responses { partition_responses { error_code + error_message } } }
    RemoveRaftVoterResponse { error_code + error_message }
    RenewDelegationTokenResponse { error_code }
    SaslAuthenticateResponse { error_code + error_message }
    SaslHandshakeResponse { error_code }
    ShareAcknowledgeResponse {
        error_code + error_message,
        responses { partitions { error_code + error_message } }
    }
    ShareFetchResponse {
        error_code + error_message,
        responses { partitions { error_code + error_message, acknowledge_error_code + acknowledge_error_message } }
    }
    ShareGroupDescribeResponse { groups { error_code + error_message } }
    ShareGroupHeartbeatResponse { error_code + error_message }
    SyncGroupResponse { error_code }
    TxnOffsetCommitResponse { topics { partitions { error_code } } }
    UnregisterBrokerResponse { error_code + error_message }
}
