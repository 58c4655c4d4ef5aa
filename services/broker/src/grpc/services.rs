//! The services of the public API. Each method finds its caller, calls an operation, and returns the answer.

use super::failed_items::OnFailedItem;
use super::ignored;
use super::measured::note_item_errors;
use super::requests::{all_normalized, normalized, prepared_writes};
use super::times;
use super::{Handler, address, deadline};
use crate::access::CallOrigin;
use crate::operations::Answer;
use std::sync::Arc;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::v1;
use thalweg_proto::v1::access_service_server::AccessService;
use thalweg_proto::v1::admin_service_server::AdminService;
use thalweg_proto::v1::backup_service_server::BackupService;
use thalweg_proto::v1::cluster_service_server::ClusterService;
use thalweg_proto::v1::consumer_service_server::ConsumerService;
use thalweg_proto::v1::delay_service_server::DelayService;
use thalweg_proto::v1::group_service_server::GroupService;
use thalweg_proto::v1::login_service_server::LoginService;
use thalweg_proto::v1::mirror_service_server::MirrorService;
use thalweg_proto::v1::producer_service_server::ProducerService;
use thalweg_proto::v1::queue_service_server::QueueService;
use thalweg_proto::v1::schema_service_server::SchemaService;
use thalweg_proto::v1::transaction_service_server::TransactionService;
use tonic::{Request, Response, Status, Streaming};

/// Implements a service. Each method in the `unary` list calls the operation of its name. The functions after a
/// method refuse the [`ignored`] fields and the wrong [`times`] of a client's request. The items after the list become a part of the
/// implementation as they are.
macro_rules! service {
    (impl $Service:ident {
        unary { $($method:ident($Request:ty) -> v1::$Answer:ident $(, $check:path)*;)+ }
        $($other:tt)*
    }) => {
        #[tonic::async_trait]
        impl $Service for Handler {
            $(async fn $method(&self, request: Request<$Request>) -> Result<Response<v1::$Answer>, Status> {
                let mut caller = self.caller_of(&request)?;
                let on_failed = OnFailedItem::of(&caller, request.metadata().as_ref())?;
                caller.fails_on_any_error = on_failed == OnFailedItem::Fail;
                // A broker's request may come from Kafka's port, which has other rules.
                $(if caller.source == CallOrigin::Client {
                    $check(request.get_ref())?;
                })*
                let answer = self.operations.$method(&caller, normalized(caller.source, request.into_inner())).await?;
                let warning = on_failed.check(stringify!($Answer), &answer.message)?;
                Ok(respond(answer, Vec::from_iter(warning)))
            })+

            $($other)*
        }
    };
}

/// The response with an answer. The head holds the answer's charge. From then on, the server counts the body.
pub(super) fn respond<T: 'static>(answer: Answer<T>, warnings: ignored::Warnings) -> Response<T> {
    let mut response = Response::new(answer.message);
    if let Some(charge) = answer.charge {
        response.extensions_mut().insert(Arc::new(charge));
    }
    note_item_errors(&mut response);
    ignored::warn(&mut response, warnings);
    response
}

service!(impl AccessService {
    unary {
        create_token(v1::CreateTokenRequest) -> v1::CreateTokenResponse;
        list_tokens(v1::ListTokensRequest) -> v1::ListTokensResponse;
        delete_token(v1::DeleteTokenRequest) -> v1::DeleteTokenResponse;
        create_user(v1::CreateUserRequest) -> v1::CreateUserResponse;
        list_users(v1::ListUsersRequest) -> v1::ListUsersResponse;
        set_password(v1::SetPasswordRequest) -> v1::SetPasswordResponse;
        delete_user(v1::DeleteUserRequest) -> v1::DeleteUserResponse;
        add_access_rules(v1::AddAccessRulesRequest) -> v1::AddAccessRulesResponse;
        remove_access_rules(v1::RemoveAccessRulesRequest) -> v1::RemoveAccessRulesResponse;
        list_access_rules(v1::ListAccessRulesRequest) -> v1::ListAccessRulesResponse;
        alter_roles(v1::AlterRolesRequest) -> v1::AlterRolesResponse;
        list_roles(v1::ListRolesRequest) -> v1::ListRolesResponse;
        set_quota(v1::SetQuotaRequest) -> v1::SetQuotaResponse;
        list_quotas(v1::ListQuotasRequest) -> v1::ListQuotasResponse;
        check_access(v1::CheckAccessRequest) -> v1::CheckAccessResponse;
        describe_caller(v1::DescribeCallerRequest) -> v1::DescribeCallerResponse;
        logout(v1::LogoutRequest) -> v1::LogoutResponse;
    }
});

service!(impl AdminService {
    unary {
        create_topics(v1::CreateTopicsRequest) -> v1::CreateTopicsResponse;
        delete_topics(v1::DeleteTopicsRequest) -> v1::DeleteTopicsResponse;
        list_deleted_topics(v1::ListDeletedTopicsRequest) -> v1::ListDeletedTopicsResponse;
        undelete_topic(v1::UndeleteTopicRequest) -> v1::UndeleteTopicResponse;
        purge_deleted_topic(v1::PurgeDeletedTopicRequest) -> v1::PurgeDeletedTopicResponse;
        list_topics(v1::ListTopicsRequest) -> v1::ListTopicsResponse;
        describe_topics(v1::DescribeTopicsRequest) -> v1::DescribeTopicsResponse;
        create_partitions(v1::CreatePartitionsRequest) -> v1::CreatePartitionsResponse;
        describe_configs(v1::DescribeConfigsRequest) -> v1::DescribeConfigsResponse;
        alter_configs(v1::AlterConfigsRequest) -> v1::AlterConfigsResponse;
        delete_records(v1::DeleteRecordsRequest) -> v1::DeleteRecordsResponse;
        elect_leaders(v1::ElectLeadersRequest) -> v1::ElectLeadersResponse;
        reassign_partitions(v1::ReassignPartitionsRequest) -> v1::ReassignPartitionsResponse;
        list_reassignments(v1::ListReassignmentsRequest) -> v1::ListReassignmentsResponse;
        drain_broker(v1::DrainBrokerRequest) -> v1::DrainBrokerResponse;
        describe_balancer(v1::DescribeBalancerRequest) -> v1::DescribeBalancerResponse;
        alter_balancer(v1::AlterBalancerRequest) -> v1::AlterBalancerResponse;
        unregister_broker(v1::UnregisterBrokerRequest) -> v1::UnregisterBrokerResponse;
        unregister_coordinator(v1::UnregisterCoordinatorRequest) -> v1::UnregisterCoordinatorResponse;
        add_voter(v1::AddVoterRequest) -> v1::AddVoterResponse;
        remove_voter(v1::RemoveVoterRequest) -> v1::RemoveVoterResponse;
        list_set_aside(v1::ListSetAsideRequest) -> v1::ListSetAsideResponse;
        restore_set_aside(v1::RestoreSetAsideRequest) -> v1::RestoreSetAsideResponse;
        delete_set_aside(v1::DeleteSetAsideRequest) -> v1::DeleteSetAsideResponse;
        list_stored_topics(v1::ListStoredTopicsRequest) -> v1::ListStoredTopicsResponse;
        restore_stored_topic(v1::RestoreStoredTopicRequest) -> v1::RestoreStoredTopicResponse;
        restore_stored_topics(v1::RestoreStoredTopicsRequest) -> v1::RestoreStoredTopicsResponse, times::restore_stored_topics;
        claim_store(v1::ClaimStoreRequest) -> v1::ClaimStoreResponse;
        skip_lost_segment(v1::SkipLostSegmentRequest) -> v1::SkipLostSegmentResponse;
        describe_features(v1::DescribeFeaturesRequest) -> v1::DescribeFeaturesResponse;
        upgrade_features(v1::UpgradeFeaturesRequest) -> v1::UpgradeFeaturesResponse;
    }
});

service!(impl SchemaService {
    unary {
        register_schema(v1::RegisterSchemaRequest) -> v1::RegisterSchemaResponse;
        find_schema(v1::FindSchemaRequest) -> v1::FindSchemaResponse;
        check_schema(v1::CheckSchemaRequest) -> v1::CheckSchemaResponse;
        get_schema(v1::GetSchemaRequest) -> v1::GetSchemaResponse;
        get_schema_version(v1::GetSchemaVersionRequest) -> v1::GetSchemaVersionResponse;
        list_schema_versions(v1::ListSchemaVersionsRequest) -> v1::ListSchemaVersionsResponse;
        delete_schema_versions(v1::DeleteSchemaVersionsRequest) -> v1::DeleteSchemaVersionsResponse;
        describe_subject(v1::DescribeSubjectRequest) -> v1::DescribeSubjectResponse;
        configure_subject(v1::ConfigureSubjectRequest) -> v1::ConfigureSubjectResponse;
        decode_records(v1::DecodeRecordsRequest) -> v1::DecodeRecordsResponse;
        encode_values(v1::EncodeValuesRequest) -> v1::EncodeValuesResponse;
        describe_registry(v1::DescribeRegistryRequest) -> v1::DescribeRegistryResponse;
        import_schemas(v1::ImportSchemasRequest) -> v1::ImportSchemasResponse;
    }
});

service!(impl DelayService {
    unary {
        describe_delays(v1::DescribeDelaysRequest) -> v1::DescribeDelaysResponse;
        list_delayed_records(v1::ListDelayedRecordsRequest) -> v1::ListDelayedRecordsResponse;
        cancel_delayed_records(v1::CancelDelayedRecordsRequest) -> v1::CancelDelayedRecordsResponse;
        reschedule_delayed_records(v1::RescheduleDelayedRecordsRequest) -> v1::RescheduleDelayedRecordsResponse;
    }
});

service!(impl BackupService {
    unary {
        create_restore_point(v1::CreateRestorePointRequest) -> v1::CreateRestorePointResponse;
        list_restore_points(v1::ListRestorePointsRequest) -> v1::ListRestorePointsResponse;
        restore_backup(v1::RestoreBackupRequest) -> v1::RestoreBackupResponse;
        describe_restore(v1::DescribeRestoreRequest) -> v1::DescribeRestoreResponse;
        cancel_restore(v1::CancelRestoreRequest) -> v1::CancelRestoreResponse;
    }
});

service!(impl MirrorService {
    unary {
        create_mirror(v1::CreateMirrorRequest) -> v1::CreateMirrorResponse;
        alter_mirror(v1::AlterMirrorRequest) -> v1::AlterMirrorResponse;
        describe_mirrors(v1::DescribeMirrorsRequest) -> v1::DescribeMirrorsResponse;
        promote_mirror(v1::PromoteMirrorRequest) -> v1::PromoteMirrorResponse;
        recopy_mirror_topic(v1::RecopyMirrorTopicRequest) -> v1::RecopyMirrorTopicResponse;
        delete_mirror(v1::DeleteMirrorRequest) -> v1::DeleteMirrorResponse;
    }
});

service!(impl TransactionService {
    unary {
        end_transaction(v1::EndTransactionRequest) -> v1::EndTransactionResponse;
        list_transactions(v1::ListTransactionsRequest) -> v1::ListTransactionsResponse;
        describe_transactions(v1::DescribeTransactionsRequest) -> v1::DescribeTransactionsResponse;
        abort_transaction(v1::AbortTransactionRequest) -> v1::AbortTransactionResponse;
        resolve_transaction(v1::ResolveTransactionRequest) -> v1::ResolveTransactionResponse;
        describe_producers(v1::DescribeProducersRequest) -> v1::DescribeProducersResponse;
    }

    async fn add_offsets(
        &self,
        request: Request<v1::AddOffsetsRequest>,
    ) -> Result<Response<v1::AddOffsetsResponse>, Status> {
        let mut caller = self.caller_of(&request)?;
        let on_failed = OnFailedItem::of(&caller, request.metadata().as_ref())?;
        caller.fails_on_any_error = on_failed == OnFailedItem::Fail;
        let request = normalized(caller.source, request.into_inner());
        if let Err(error) = ignored::add_offsets(&request) {
            // The transaction must learn of the refusal, or it would commit without its offsets.
            return Err(self.operations.refuse_offsets(&caller, &request, error).await.into());
        }
        let answer = self.operations.add_offsets(&caller, request).await?;
        let warning = on_failed.check("AddOffsetsResponse", &answer.message)?;
        Ok(respond(answer, Vec::from_iter(warning)))
    }
});

service!(impl ClusterService {
    unary {
        describe_cluster(v1::DescribeClusterRequest) -> v1::DescribeClusterResponse;
        describe_broker(v1::DescribeBrokerRequest) -> v1::DescribeBrokerResponse;
        describe_usage(v1::DescribeUsageRequest) -> v1::DescribeUsageResponse;
        metadata(v1::MetadataRequest) -> v1::MetadataResponse;
    }

    type WatchMetadataStream = MessageStream<v1::WatchMetadataResponse>;

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<MessageStream<v1::WatchMetadataResponse>>, Status> {
        let caller = self.caller_of(&request)?;
        Ok(Response::new(self.operations.watch_metadata(&caller, request.into_inner())?))
    }
});

service!(impl ProducerService {
    unary {
        init_producer(v1::InitProducerRequest) -> v1::InitProducerResponse, ignored::init_producer;
    }

    async fn produce(
        &self,
        request: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        self.write(request, None).await
    }

    type ProduceStreamStream = MessageStream<v1::ProduceStreamResponse>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<MessageStream<v1::ProduceStreamResponse>>, Status> {
        let caller = self.caller_of(&request)?;
        let on_failed = OnFailedItem::of(&caller, request.metadata().as_ref())?;
        let inbound = prepared_writes(request.into_inner());
        Ok(Response::new(on_failed.check_writes(self.operations.produce_stream(caller, Box::pin(inbound)))))
    }
});

service!(impl ConsumerService {
    unary {
        fetch(v1::FetchRequest) -> v1::FetchResponse;
        search(v1::SearchRequest) -> v1::SearchResponse;
        list_offsets(v1::ListOffsetsRequest) -> v1::ListOffsetsResponse, ignored::list_offsets, times::list_offsets;
    }

    type FetchStreamStream = MessageStream<v1::FetchStreamResponse>;

    async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<MessageStream<v1::FetchStreamResponse>>, Status> {
        let caller = self.caller_of(&request)?;
        let inbound = all_normalized(caller.source, request.into_inner());
        Ok(Response::new(self.operations.fetch_stream(caller, Box::pin(inbound))))
    }

    type TailStream = MessageStream<v1::TailResponse>;

    async fn tail(
        &self,
        request: Request<v1::TailRequest>,
    ) -> Result<Response<MessageStream<v1::TailResponse>>, Status> {
        let caller = self.caller_of(&request)?;
        times::tail(request.get_ref())?;
        ignored::tail(request.get_ref())?;
        let is_for_http_api = request.extensions().get::<thalweg_http::Admission>().is_some();
        let request = normalized(caller.source, request.into_inner());
        let message = if is_for_http_api {
            self.operations.uncounted_tail(&caller, request).await?
        } else {
            self.operations.tail(&caller, request).await?
        };
        Ok(Response::new(message))
    }
});

service!(impl GroupService {
    unary {
        poll(v1::PollRequest) -> v1::PollResponse;
        heartbeat(v1::HeartbeatRequest) -> v1::HeartbeatResponse;
        leave(v1::LeaveRequest) -> v1::LeaveResponse;
        commit_offsets(v1::CommitOffsetsRequest) -> v1::CommitOffsetsResponse, ignored::commit_offsets;
        fetch_offsets(v1::FetchOffsetsRequest) -> v1::FetchOffsetsResponse, ignored::fetch_offsets;
        list_groups(v1::ListGroupsRequest) -> v1::ListGroupsResponse;
        describe_groups(v1::DescribeGroupsRequest) -> v1::DescribeGroupsResponse;
        delete_groups(v1::DeleteGroupsRequest) -> v1::DeleteGroupsResponse;
        delete_offsets(v1::DeleteOffsetsRequest) -> v1::DeleteOffsetsResponse;
        reset_offsets(v1::ResetOffsetsRequest) -> v1::ResetOffsetsResponse, ignored::reset_offsets, times::reset_offsets;
        configure_group(v1::ConfigureGroupRequest) -> v1::ConfigureGroupResponse;
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinResponse>, Status> {
        let caller = self.caller_of(&request)?;
        let warnings = ignored::join(&self.operations, &caller, request.get_ref());
        let request = normalized(caller.source, request.into_inner());
        Ok(respond(self.operations.join(&caller, request).await?, warnings))
    }

    type SubscribeStream = MessageStream<v1::SubscribeResponse>;

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<MessageStream<v1::SubscribeResponse>>, Status> {
        let caller = self.caller_of(&request)?;
        let inbound = all_normalized(caller.source, request.into_inner());
        Ok(Response::new(self.operations.subscribe(caller, Box::pin(inbound))))
    }
});

service!(impl QueueService {
    unary {
        receive(v1::ReceiveRequest) -> v1::ReceiveResponse;
        settle(v1::SettleRequest) -> v1::SettleResponse;
        configure_queue(v1::ConfigureQueueRequest) -> v1::ConfigureQueueResponse;
        describe_queue(v1::DescribeQueueRequest) -> v1::DescribeQueueResponse;
        list_dead_records(v1::ListDeadRecordsRequest) -> v1::ListDeadRecordsResponse;
        retry_dead_records(v1::RetryDeadRecordsRequest) -> v1::RetryDeadRecordsResponse;
        redrive_dead_letters(v1::RedriveDeadLettersRequest) -> v1::RedriveDeadLettersResponse;
        get_dead_record(v1::GetDeadRecordRequest) -> v1::GetDeadRecordResponse;
        discard_dead_records(v1::DiscardDeadRecordsRequest) -> v1::DiscardDeadRecordsResponse;
    }

    type WorkStream = MessageStream<v1::WorkResponse>;

    async fn work(&self, request: Request<Streaming<v1::WorkRequest>>) -> Result<Response<MessageStream<v1::WorkResponse>>, Status> {
        let caller = self.caller_of(&request)?;
        Ok(Response::new(self.operations.work(caller, Box::pin(request.into_inner()))))
    }
});

#[tonic::async_trait]
impl LoginService for Handler {
    async fn login(&self, request: Request<v1::LoginRequest>) -> Result<Response<v1::LoginResponse>, Status> {
        let (address, deadline) = (address(request.extensions()), deadline(request.extensions()));
        Ok(Response::new(self.operations.login(address, deadline, request.into_inner()).await?))
    }

    async fn change_password(
        &self,
        request: Request<v1::ChangePasswordRequest>,
    ) -> Result<Response<v1::ChangePasswordResponse>, Status> {
        let (address, deadline) = (address(request.extensions()), deadline(request.extensions()));
        Ok(Response::new(self.operations.change_password(address, deadline, request.into_inner()).await?))
    }
}
