//! The operations with one request and one answer.

use super::admin::Admin;
use super::cluster::Cluster;
use super::records::Records;
use super::transactions::TransactionCalls;
use super::users::Users;
use super::{Answer, Operations, checked};
use crate::access::Caller;
use crate::delay::calls as delay;
use crate::group::{in_transaction, list, member, poll, reset};
use crate::queue::calls as queue;
use crate::schemas::Schemas;
use crate::search::Searches;
use crate::store;
use thalweg_proto::{ApiError, v1};

/// Defines a method of [`Operations`] for each line: its name, its request and answer, the part that it works
/// on, and the function that does the work. The method runs that function only through [`checked`].
macro_rules! operations {
    ($($name:ident($Request:ident) -> $Answer:ident, $part:ident: $work:path;)+) => {
        impl Operations {
            $(
                #[doc = concat!("Serves a [`v1::", stringify!($Request), "`], if the caller has the rights for it.")]
                pub async fn $name(&self, caller: &Caller, request: v1::$Request) -> Result<Answer<v1::$Answer>, ApiError> {
                    checked(caller, stringify!($name), request, |request| $work(&self.$part, caller, request)).await
                }
            )+
        }
    };
}

operations! {
    create_token(CreateTokenRequest) -> CreateTokenResponse, users: Users::create_token;
    list_tokens(ListTokensRequest) -> ListTokensResponse, users: Users::list_tokens;
    delete_token(DeleteTokenRequest) -> DeleteTokenResponse, users: Users::delete_token;
    create_user(CreateUserRequest) -> CreateUserResponse, users: Users::create_user;
    list_users(ListUsersRequest) -> ListUsersResponse, users: Users::list_users;
    set_password(SetPasswordRequest) -> SetPasswordResponse, users: Users::set_password;
    delete_user(DeleteUserRequest) -> DeleteUserResponse, users: Users::delete_user;
    add_access_rules(AddAccessRulesRequest) -> AddAccessRulesResponse, users: Users::add_access_rules;
    remove_access_rules(RemoveAccessRulesRequest) -> RemoveAccessRulesResponse, users: Users::remove_access_rules;
    list_access_rules(ListAccessRulesRequest) -> ListAccessRulesResponse, users: Users::list_access_rules;
    alter_roles(AlterRolesRequest) -> AlterRolesResponse, users: Users::alter_roles;
    list_roles(ListRolesRequest) -> ListRolesResponse, users: Users::list_roles;
    set_quota(SetQuotaRequest) -> SetQuotaResponse, users: Users::set_quota;
    list_quotas(ListQuotasRequest) -> ListQuotasResponse, users: Users::list_quotas;
    check_access(CheckAccessRequest) -> CheckAccessResponse, users: Users::check_access;
    describe_caller(DescribeCallerRequest) -> DescribeCallerResponse, users: Users::describe_caller;
    logout(LogoutRequest) -> LogoutResponse, users: Users::logout;

    create_topics(CreateTopicsRequest) -> CreateTopicsResponse, admin: Admin::create_topics;
    delete_topics(DeleteTopicsRequest) -> DeleteTopicsResponse, admin: Admin::delete_topics;
    list_topics(ListTopicsRequest) -> ListTopicsResponse, admin: Admin::list_topics;
    describe_topics(DescribeTopicsRequest) -> DescribeTopicsResponse, admin: Admin::describe_topics;
    create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse, admin: Admin::create_partitions;
    describe_configs(DescribeConfigsRequest) -> DescribeConfigsResponse, admin: Admin::describe_configs;
    alter_configs(AlterConfigsRequest) -> AlterConfigsResponse, admin: Admin::alter_configs;
    delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse, admin: Admin::delete_records;
    elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse, admin: Admin::elect_leaders;
    reassign_partitions(ReassignPartitionsRequest) -> ReassignPartitionsResponse, admin: Admin::reassign_partitions;
    list_reassignments(ListReassignmentsRequest) -> ListReassignmentsResponse, admin: Admin::list_reassignments;
    drain_broker(DrainBrokerRequest) -> DrainBrokerResponse, admin: Admin::drain_broker;
    unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerResponse, admin: Admin::unregister_broker;
    unregister_coordinator(UnregisterCoordinatorRequest) -> UnregisterCoordinatorResponse, admin: Admin::unregister_coordinator;
    add_voter(AddVoterRequest) -> AddVoterResponse, admin: Admin::add_voter;
    remove_voter(RemoveVoterRequest) -> RemoveVoterResponse, admin: Admin::remove_voter;
    list_set_aside(ListSetAsideRequest) -> ListSetAsideResponse, admin: Admin::list_set_aside;
    restore_set_aside(RestoreSetAsideRequest) -> RestoreSetAsideResponse, admin: Admin::restore_set_aside;
    delete_set_aside(DeleteSetAsideRequest) -> DeleteSetAsideResponse, admin: Admin::delete_set_aside;
    describe_features(DescribeFeaturesRequest) -> DescribeFeaturesResponse, admin: Admin::describe_features;
    upgrade_features(UpgradeFeaturesRequest) -> UpgradeFeaturesResponse, admin: Admin::upgrade_features;
    list_stored_topics(ListStoredTopicsRequest) -> ListStoredTopicsResponse, groups: store::list_stored_topics;
    restore_stored_topic(RestoreStoredTopicRequest) -> RestoreStoredTopicResponse, groups: store::restore_stored_topic;
    claim_store(ClaimStoreRequest) -> ClaimStoreResponse, groups: store::claim_store;

    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse, cluster: Cluster::describe_cluster;
    describe_broker(DescribeBrokerRequest) -> DescribeBrokerResponse, cluster: Cluster::describe_broker;
    describe_usage(DescribeUsageRequest) -> DescribeUsageResponse, cluster: Cluster::describe_usage;
    metadata(MetadataRequest) -> MetadataResponse, cluster: Cluster::metadata;

    produce(ProduceRequest) -> ProduceResponse, records: Records::produce;
    init_producer(InitProducerRequest) -> InitProducerResponse, records: Records::init_producer;

    fetch(FetchRequest) -> FetchResponse, records: Records::fetch;
    search(SearchRequest) -> SearchResponse, searches: Searches::search;
    list_offsets(ListOffsetsRequest) -> ListOffsetsResponse, records: Records::list_offsets;

    add_offsets(AddOffsetsRequest) -> AddOffsetsResponse, groups: in_transaction::add;
    end_transaction(EndTransactionRequest) -> EndTransactionResponse, transactions: TransactionCalls::end_transaction;
    list_transactions(ListTransactionsRequest) -> ListTransactionsResponse, transactions: TransactionCalls::list_transactions;
    describe_transactions(DescribeTransactionsRequest) -> DescribeTransactionsResponse, transactions: TransactionCalls::describe_transactions;
    abort_transaction(AbortTransactionRequest) -> AbortTransactionResponse, transactions: TransactionCalls::abort_transaction;
    resolve_transaction(ResolveTransactionRequest) -> ResolveTransactionResponse, transactions: TransactionCalls::resolve_transaction;
    describe_producers(DescribeProducersRequest) -> DescribeProducersResponse, transactions: TransactionCalls::describe_producers;

    join(JoinRequest) -> JoinResponse, groups: poll::join;
    poll(PollRequest) -> PollResponse, groups: poll::poll;
    heartbeat(HeartbeatRequest) -> HeartbeatResponse, groups: member::heartbeat;
    leave(LeaveRequest) -> LeaveResponse, groups: member::leave;
    commit_offsets(CommitOffsetsRequest) -> CommitOffsetsResponse, groups: member::commit_at_once;
    fetch_offsets(FetchOffsetsRequest) -> FetchOffsetsResponse, groups: member::fetch_offsets;
    list_groups(ListGroupsRequest) -> ListGroupsResponse, groups: list::list;
    describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse, groups: list::describe;
    delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse, groups: list::delete;
    delete_offsets(DeleteOffsetsRequest) -> DeleteOffsetsResponse, groups: list::delete_offsets;
    reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse, groups: reset::reset;

    receive(ReceiveRequest) -> ReceiveResponse, queues: queue::receive;
    settle(SettleRequest) -> SettleResponse, queues: queue::settle;
    configure_queue(ConfigureQueueRequest) -> ConfigureQueueResponse, queues: queue::configure;
    describe_queue(DescribeQueueRequest) -> DescribeQueueResponse, queues: queue::describe;
    list_dead_records(ListDeadRecordsRequest) -> ListDeadRecordsResponse, queues: queue::list_dead;
    retry_dead_records(RetryDeadRecordsRequest) -> RetryDeadRecordsResponse, queues: queue::retry_dead;

    describe_delays(DescribeDelaysRequest) -> DescribeDelaysResponse, delays: delay::describe;
    list_delayed_records(ListDelayedRecordsRequest) -> ListDelayedRecordsResponse, delays: delay::list;
    cancel_delayed_records(CancelDelayedRecordsRequest) -> CancelDelayedRecordsResponse, delays: delay::cancel;

    register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse, schemas: Schemas::register;
    find_schema(FindSchemaRequest) -> FindSchemaResponse, schemas: Schemas::find;
    check_schema(CheckSchemaRequest) -> CheckSchemaResponse, schemas: Schemas::check;
    get_schema(GetSchemaRequest) -> GetSchemaResponse, schemas: Schemas::get;
    get_schema_version(GetSchemaVersionRequest) -> GetSchemaVersionResponse, schemas: Schemas::get_version;
    list_schema_versions(ListSchemaVersionsRequest) -> ListSchemaVersionsResponse, schemas: Schemas::list;
    delete_schema_versions(DeleteSchemaVersionsRequest) -> DeleteSchemaVersionsResponse, schemas: Schemas::delete;
    describe_subject(DescribeSubjectRequest) -> DescribeSubjectResponse, schemas: Schemas::describe;
    configure_subject(ConfigureSubjectRequest) -> ConfigureSubjectResponse, schemas: Schemas::configure;
    decode_records(DecodeRecordsRequest) -> DecodeRecordsResponse, schemas: Schemas::decode;
    encode_values(EncodeValuesRequest) -> EncodeValuesResponse, schemas: Schemas::encode;
}
