//! The operations with one request and one answer.

use super::admin::Admin;
use super::cluster::Cluster;
use super::users::Users;
use super::{Answer, Operations, checked};
use crate::access::Caller;
use thalweg_backup::Backups;
use thalweg_cluster_logs::{CallFuture, ClusterLogs};
use thalweg_delays::Delays;
use thalweg_groups::Groups;
use thalweg_mirror::Mirrors;
use thalweg_proto::v1;
use thalweg_queues::Queues;
use thalweg_schemas::Schemas;
use thalweg_tiering::Tiering;
use thalweg_transactions::Transactions;

/// Defines a method of [`Operations`] for each line: its name, its request and answer, the part that it works
/// on, and the function that does the work. The method runs that function only through [`checked`]. Its
/// future is boxed, so that each front end does not compile it again.
macro_rules! operations {
    ($($name:ident($Request:ident) -> $Answer:ident, $part:ident: $work:path;)+) => {
        impl Operations {
            $(
                #[doc = concat!("Serves a [`v1::", stringify!($Request), "`], if the caller has the rights for it.")]
                pub fn $name<'a>(&'a self, caller: &'a Caller, request: v1::$Request) -> CallFuture<'a, Answer<v1::$Answer>> {
                    Box::pin(checked(caller, stringify!($name), request, |request| $work(&self.$part, caller, request)))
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
    list_deleted_topics(ListDeletedTopicsRequest) -> ListDeletedTopicsResponse, admin: Admin::list_deleted_topics;
    undelete_topic(UndeleteTopicRequest) -> UndeleteTopicResponse, admin: Admin::undelete_topic;
    purge_deleted_topic(PurgeDeletedTopicRequest) -> PurgeDeletedTopicResponse, admin: Admin::purge_deleted_topic;
    list_topics(ListTopicsRequest) -> ListTopicsResponse, admin: Admin::list_topics;
    describe_topics(DescribeTopicsRequest) -> DescribeTopicsResponse, admin: Admin::describe_topics;
    create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse, admin: Admin::create_partitions;
    describe_configs(DescribeConfigsRequest) -> DescribeConfigsResponse, admin: Admin::describe_configs;
    alter_configs(AlterConfigsRequest) -> AlterConfigsResponse, admin: Admin::alter_configs;
    delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse, logs: ClusterLogs::delete_records;
    elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse, admin: Admin::elect_leaders;
    reassign_partitions(ReassignPartitionsRequest) -> ReassignPartitionsResponse, admin: Admin::reassign_partitions;
    list_reassignments(ListReassignmentsRequest) -> ListReassignmentsResponse, admin: Admin::list_reassignments;
    drain_broker(DrainBrokerRequest) -> DrainBrokerResponse, admin: Admin::drain_broker;
    describe_balancer(DescribeBalancerRequest) -> DescribeBalancerResponse, admin: Admin::describe_balancer;
    alter_balancer(AlterBalancerRequest) -> AlterBalancerResponse, admin: Admin::alter_balancer;
    unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerResponse, admin: Admin::unregister_broker;
    unregister_coordinator(UnregisterCoordinatorRequest) -> UnregisterCoordinatorResponse, admin: Admin::unregister_coordinator;
    add_voter(AddVoterRequest) -> AddVoterResponse, admin: Admin::add_voter;
    remove_voter(RemoveVoterRequest) -> RemoveVoterResponse, admin: Admin::remove_voter;
    list_set_aside(ListSetAsideRequest) -> ListSetAsideResponse, admin: Admin::list_set_aside;
    restore_set_aside(RestoreSetAsideRequest) -> RestoreSetAsideResponse, admin: Admin::restore_set_aside;
    delete_set_aside(DeleteSetAsideRequest) -> DeleteSetAsideResponse, admin: Admin::delete_set_aside;
    describe_features(DescribeFeaturesRequest) -> DescribeFeaturesResponse, admin: Admin::describe_features;
    upgrade_features(UpgradeFeaturesRequest) -> UpgradeFeaturesResponse, admin: Admin::upgrade_features;
    list_stored_topics(ListStoredTopicsRequest) -> ListStoredTopicsResponse, tiering: Tiering::list_stored_topics;
    restore_stored_topic(RestoreStoredTopicRequest) -> RestoreStoredTopicResponse, tiering: Tiering::restore_stored_topic;
    restore_stored_topics(RestoreStoredTopicsRequest) -> RestoreStoredTopicsResponse, tiering: Tiering::restore_stored_topics;
    claim_store(ClaimStoreRequest) -> ClaimStoreResponse, tiering: Tiering::claim_store;
    skip_lost_segment(SkipLostSegmentRequest) -> SkipLostSegmentResponse, tiering: Tiering::skip_lost_segment;

    create_restore_point(CreateRestorePointRequest) -> CreateRestorePointResponse, backups: Backups::create_restore_point;
    list_restore_points(ListRestorePointsRequest) -> ListRestorePointsResponse, backups: Backups::list_restore_points;
    restore_backup(RestoreBackupRequest) -> RestoreBackupResponse, backups: Backups::restore_backup;
    describe_restore(DescribeRestoreRequest) -> DescribeRestoreResponse, backups: Backups::describe_restore;
    cancel_restore(CancelRestoreRequest) -> CancelRestoreResponse, backups: Backups::cancel_restore;

    create_mirror(CreateMirrorRequest) -> CreateMirrorResponse, mirrors: Mirrors::create_mirror;
    alter_mirror(AlterMirrorRequest) -> AlterMirrorResponse, mirrors: Mirrors::alter_mirror;
    describe_mirrors(DescribeMirrorsRequest) -> DescribeMirrorsResponse, mirrors: Mirrors::describe_mirrors;
    promote_mirror(PromoteMirrorRequest) -> PromoteMirrorResponse, mirrors: Mirrors::promote_mirror;
    recopy_mirror_topic(RecopyMirrorTopicRequest) -> RecopyMirrorTopicResponse, mirrors: Mirrors::recopy_mirror_topic;
    delete_mirror(DeleteMirrorRequest) -> DeleteMirrorResponse, mirrors: Mirrors::delete_mirror;

    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse, cluster: Cluster::describe_cluster;
    describe_broker(DescribeBrokerRequest) -> DescribeBrokerResponse, cluster: Cluster::describe_broker;
    describe_usage(DescribeUsageRequest) -> DescribeUsageResponse, cluster: Cluster::describe_usage;
    metadata(MetadataRequest) -> MetadataResponse, cluster: Cluster::metadata;

    init_producer(InitProducerRequest) -> InitProducerResponse, transactions: Transactions::init_producer;

    list_offsets(ListOffsetsRequest) -> ListOffsetsResponse, logs: ClusterLogs::list_offsets;

    end_transaction(EndTransactionRequest) -> EndTransactionResponse, transactions: Transactions::end_transaction;
    list_transactions(ListTransactionsRequest) -> ListTransactionsResponse, transactions: Transactions::list_transactions;
    describe_transactions(DescribeTransactionsRequest) -> DescribeTransactionsResponse, transactions: Transactions::describe_transactions;
    abort_transaction(AbortTransactionRequest) -> AbortTransactionResponse, transactions: Transactions::abort_transaction;
    resolve_transaction(ResolveTransactionRequest) -> ResolveTransactionResponse, transactions: Transactions::resolve_transaction;
    describe_producers(DescribeProducersRequest) -> DescribeProducersResponse, transactions: Transactions::describe_producers;

    join(JoinRequest) -> JoinResponse, groups: Groups::join;
    heartbeat(HeartbeatRequest) -> HeartbeatResponse, groups: Groups::heartbeat;
    leave(LeaveRequest) -> LeaveResponse, groups: Groups::leave;
    commit_offsets(CommitOffsetsRequest) -> CommitOffsetsResponse, groups: Groups::commit_offsets;
    fetch_offsets(FetchOffsetsRequest) -> FetchOffsetsResponse, groups: Groups::fetch_offsets;
    list_groups(ListGroupsRequest) -> ListGroupsResponse, groups: Groups::list_groups;
    describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse, groups: Groups::describe_groups;
    delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse, groups: Groups::delete_groups;
    delete_offsets(DeleteOffsetsRequest) -> DeleteOffsetsResponse, groups: Groups::delete_offsets;
    reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse, groups: Groups::reset_offsets;
    configure_group(ConfigureGroupRequest) -> ConfigureGroupResponse, groups: Groups::configure_group;

    settle(SettleRequest) -> SettleResponse, queues: Queues::settle;
    configure_queue(ConfigureQueueRequest) -> ConfigureQueueResponse, queues: Queues::configure_queue;
    describe_queue(DescribeQueueRequest) -> DescribeQueueResponse, queues: Queues::describe_queue;
    list_dead_records(ListDeadRecordsRequest) -> ListDeadRecordsResponse, queues: Queues::list_dead_records;
    retry_dead_records(RetryDeadRecordsRequest) -> RetryDeadRecordsResponse, queues: Queues::retry_dead_records;
    redrive_dead_letters(RedriveDeadLettersRequest) -> RedriveDeadLettersResponse, queues: Queues::redrive_dead_letters;
    get_dead_record(GetDeadRecordRequest) -> GetDeadRecordResponse, queues: Queues::get_dead_record;
    discard_dead_records(DiscardDeadRecordsRequest) -> DiscardDeadRecordsResponse, queues: Queues::discard_dead_records;

    describe_delays(DescribeDelaysRequest) -> DescribeDelaysResponse, delays: Delays::describe_delays;
    list_delayed_records(ListDelayedRecordsRequest) -> ListDelayedRecordsResponse, delays: Delays::list_delayed_records;
    cancel_delayed_records(CancelDelayedRecordsRequest) -> CancelDelayedRecordsResponse, delays: Delays::cancel_delayed_records;
    reschedule_delayed_records(RescheduleDelayedRecordsRequest) -> RescheduleDelayedRecordsResponse, delays: Delays::reschedule_delayed_records;

    register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse, schemas: Schemas::register_schema;
    find_schema(FindSchemaRequest) -> FindSchemaResponse, schemas: Schemas::find_schema;
    check_schema(CheckSchemaRequest) -> CheckSchemaResponse, schemas: Schemas::check_schema;
    get_schema(GetSchemaRequest) -> GetSchemaResponse, schemas: Schemas::get_schema;
    get_schema_version(GetSchemaVersionRequest) -> GetSchemaVersionResponse, schemas: Schemas::get_schema_version;
    list_schema_versions(ListSchemaVersionsRequest) -> ListSchemaVersionsResponse, schemas: Schemas::list_schema_versions;
    delete_schema_versions(DeleteSchemaVersionsRequest) -> DeleteSchemaVersionsResponse, schemas: Schemas::delete_schema_versions;
    describe_subject(DescribeSubjectRequest) -> DescribeSubjectResponse, schemas: Schemas::describe_subject;
    configure_subject(ConfigureSubjectRequest) -> ConfigureSubjectResponse, schemas: Schemas::configure_subject;
    decode_records(DecodeRecordsRequest) -> DecodeRecordsResponse, schemas: Schemas::decode_records;
    encode_values(EncodeValuesRequest) -> EncodeValuesResponse, schemas: Schemas::encode_values;
    describe_registry(DescribeRegistryRequest) -> DescribeRegistryResponse, schemas: Schemas::describe_registry;
    import_schemas(ImportSchemasRequest) -> ImportSchemasResponse, schemas: Schemas::import_schemas;
}
