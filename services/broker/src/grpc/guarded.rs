//! [`Guarded`]: checks the rights of each call before its handler runs, and filters the answer.

use super::access::AccessHandler;
use super::admin::Admin;
use super::cluster::Cluster;
use super::consumer::Consumer;
use super::group::Group;
use super::ignored;
use super::producer::Producer;
use super::transaction::Transaction;
use crate::access::{Access, AccessControl, CheckedRequest, FilteredAnswer, filter_metadata};
use crate::message_stream::MessageStream;
use futures_util::{StreamExt, future};
use std::sync::Arc;
use thalweg_core::ErrorCode;
use thalweg_proto::v1::access_service_server::AccessService;
use thalweg_proto::v1::admin_service_server::AdminService;
use thalweg_proto::v1::cluster_service_server::ClusterService;
use thalweg_proto::v1::consumer_service_server::ConsumerService;
use thalweg_proto::v1::group_service_server::GroupService;
use thalweg_proto::v1::producer_service_server::ProducerService;
use thalweg_proto::v1::transaction_service_server::TransactionService;
use thalweg_proto::{ApiError, v1};
use tonic::{Extensions, Request, Response, Status, Streaming};

/// A service whose callers are checked.
pub struct Guarded<T> {
    inner: Arc<T>,
    /// `None` on the port for other servers, which have checked their clients.
    control: Option<Arc<AccessControl>>,
}

impl<T> Guarded<T> {
    /// Checks the callers of `inner` if `control` is set.
    pub fn new(inner: Arc<T>, control: Option<&Arc<AccessControl>>) -> Guarded<T> {
        Guarded { inner, control: control.map(Arc::clone) }
    }

    /// The rights of the caller.
    fn access(&self, extensions: &Extensions) -> Result<Access, ApiError> {
        let is_checked = self.control.as_ref().is_some_and(|control| control.is_on());
        match extensions.get::<Access>() {
            Some(access) => Ok(access.clone()),
            None if !is_checked => Ok(Access::Unlimited),
            None => Err(ApiError::new(ErrorCode::Internal, "the caller was not authenticated")),
        }
    }
}

/// Implements a service for a [`Guarded`] handler. Each method in the `checked` list checks the request, calls
/// the handler, and filters the answer. A function after a method finds the [`ignored`] fields of its request. The
/// items after the list become a part of the implementation as they are.
macro_rules! guarded_service {
    (impl $Service:ident for $Guarded:ty {
        checked { $($method:ident($Request:ty) -> $Answer:ty $(, $ignored:path)?;)+ }
        $($other:tt)*
    }) => {
        #[tonic::async_trait]
        impl $Service for $Guarded {
            $(async fn $method(&self, request: Request<$Request>) -> Result<Response<$Answer>, Status> {
                let access = self.access(request.extensions())?;
                let asked = request.get_ref();
                asked.check(&access)?;
                let change =
                    if asked.is_change() { access.begin_change(stringify!($method), asked) } else { None };
                let warnings = [$($ignored(asked))?].into_iter().next();
                let outcome = self.inner.$method(request).await;
                if let Some(change) = change {
                    change.end(outcome.as_ref().map(|_| ()));
                }
                let mut answer = outcome?;
                answer.get_mut().filter(&access)?;
                ignored::warn(&mut answer, warnings.unwrap_or_default());
                Ok(answer)
            })+

            $($other)*
        }
    };
}

guarded_service!(impl AccessService for Guarded<AccessHandler> {
    checked {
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

guarded_service!(impl AdminService for Guarded<Admin> {
    checked {
        create_topics(v1::CreateTopicsRequest) -> v1::CreateTopicsResponse;
        delete_topics(v1::DeleteTopicsRequest) -> v1::DeleteTopicsResponse;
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
        unregister_broker(v1::UnregisterBrokerRequest) -> v1::UnregisterBrokerResponse;
        unregister_coordinator(v1::UnregisterCoordinatorRequest) -> v1::UnregisterCoordinatorResponse;
        add_voter(v1::AddVoterRequest) -> v1::AddVoterResponse;
        remove_voter(v1::RemoveVoterRequest) -> v1::RemoveVoterResponse;
        list_set_aside(v1::ListSetAsideRequest) -> v1::ListSetAsideResponse;
        restore_set_aside(v1::RestoreSetAsideRequest) -> v1::RestoreSetAsideResponse;
        delete_set_aside(v1::DeleteSetAsideRequest) -> v1::DeleteSetAsideResponse;
        describe_features(v1::DescribeFeaturesRequest) -> v1::DescribeFeaturesResponse;
        upgrade_features(v1::UpgradeFeaturesRequest) -> v1::UpgradeFeaturesResponse;
    }
});

guarded_service!(impl TransactionService for Guarded<Transaction> {
    checked {
        add_offsets(v1::AddOffsetsRequest) -> v1::AddOffsetsResponse, ignored::add_offsets;
        end_transaction(v1::EndTransactionRequest) -> v1::EndTransactionResponse;
        list_transactions(v1::ListTransactionsRequest) -> v1::ListTransactionsResponse;
        describe_transactions(v1::DescribeTransactionsRequest) -> v1::DescribeTransactionsResponse;
        abort_transaction(v1::AbortTransactionRequest) -> v1::AbortTransactionResponse;
        resolve_transaction(v1::ResolveTransactionRequest) -> v1::ResolveTransactionResponse;
        describe_producers(v1::DescribeProducersRequest) -> v1::DescribeProducersResponse;
    }
});

guarded_service!(impl ClusterService for Guarded<Cluster> {
    checked {
        describe_cluster(v1::DescribeClusterRequest) -> v1::DescribeClusterResponse;
        describe_broker(v1::DescribeBrokerRequest) -> v1::DescribeBrokerResponse;
    }

    type WatchMetadataStream = MessageStream<v1::WatchMetadataResponse>;

    async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> Result<Response<v1::MetadataResponse>, Status> {
        let access = self.access(request.extensions())?;
        request.get_ref().check(&access)?;
        let are_named = !request.get_ref().topics.is_empty();
        let mut answer = self.inner.metadata(request).await?;
        filter_metadata(&access, answer.get_mut(), are_named);
        Ok(answer)
    }

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<MessageStream<v1::WatchMetadataResponse>>, Status> {
        let access = self.access(request.extensions())?;
        request.get_ref().check(&access)?;
        let are_named = !request.get_ref().topics.is_empty();
        let answers = self.inner.watch_metadata(request).await?;
        Ok(answers.map(|answers| visible_changes(answers, access, are_named)))
    }
});

/// Removes from a metadata watch what the caller may not see.
fn visible_changes(
    answers: MessageStream<v1::WatchMetadataResponse>,
    access: Access,
    are_named: bool,
) -> MessageStream<v1::WatchMetadataResponse> {
    if matches!(access, Access::Unlimited) {
        return answers;
    }
    // A change that the caller may not see must not cause a message.
    let mut last = None;
    Box::pin(answers.filter_map(move |answer| {
        let seen = answer.map(|mut answer| {
            let metadata = answer.metadata.as_mut()?;
            filter_metadata(&access, metadata, are_named);
            let shown = v1::MetadataResponse { version: 0, ..metadata.clone() };
            let is_new = last.as_ref() != Some(&shown);
            last = Some(shown);
            is_new.then_some(answer)
        });
        future::ready(seen.transpose())
    }))
}

guarded_service!(impl ProducerService for Guarded<Producer> {
    checked {
        produce(v1::ProduceRequest) -> v1::ProduceResponse, ignored::produce;
        init_producer(v1::InitProducerRequest) -> v1::InitProducerResponse, ignored::init_producer;
    }

    type ProduceStreamStream = MessageStream<v1::ProduceStreamResponse>;

    /// The handler checks each request of the stream.
    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<MessageStream<v1::ProduceStreamResponse>>, Status> {
        self.access(request.extensions())?;
        self.inner.produce_stream(request).await
    }
});

guarded_service!(impl ConsumerService for Guarded<Consumer> {
    checked {
        fetch(v1::FetchRequest) -> v1::FetchResponse;
        list_offsets(v1::ListOffsetsRequest) -> v1::ListOffsetsResponse, ignored::list_offsets;
    }

    type FetchStreamStream = MessageStream<v1::FetchStreamResponse>;
    type TailStream = MessageStream<v1::TailResponse>;

    /// The handler checks each partition that is assigned to the stream.
    async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<MessageStream<v1::FetchStreamResponse>>, Status> {
        self.access(request.extensions())?;
        self.inner.fetch_stream(request).await
    }

    async fn tail(
        &self,
        request: Request<v1::TailRequest>,
    ) -> Result<Response<MessageStream<v1::TailResponse>>, Status> {
        request.get_ref().check(&self.access(request.extensions())?)?;
        let warnings = ignored::tail(request.get_ref());
        let mut answer = self.inner.tail(request).await?;
        ignored::warn(&mut answer, warnings);
        Ok(answer)
    }
});

guarded_service!(impl GroupService for Guarded<Group> {
    checked {
        join(v1::JoinRequest) -> v1::JoinResponse;
        poll(v1::PollRequest) -> v1::PollResponse;
        heartbeat(v1::HeartbeatRequest) -> v1::HeartbeatResponse;
        leave(v1::LeaveRequest) -> v1::LeaveResponse, ignored::leave;
        commit_offsets(v1::CommitOffsetsRequest) -> v1::CommitOffsetsResponse, ignored::commit_offsets;
        fetch_offsets(v1::FetchOffsetsRequest) -> v1::FetchOffsetsResponse, ignored::fetch_offsets;
        list_groups(v1::ListGroupsRequest) -> v1::ListGroupsResponse;
        describe_groups(v1::DescribeGroupsRequest) -> v1::DescribeGroupsResponse;
        delete_groups(v1::DeleteGroupsRequest) -> v1::DeleteGroupsResponse;
        delete_offsets(v1::DeleteOffsetsRequest) -> v1::DeleteOffsetsResponse;
        reset_offsets(v1::ResetOffsetsRequest) -> v1::ResetOffsetsResponse, ignored::reset_offsets;
    }

    type SubscribeStream = MessageStream<v1::SubscribeResponse>;

    /// The handler checks each command of the stream.
    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<MessageStream<v1::SubscribeResponse>>, Status> {
        self.access(request.extensions())?;
        self.inner.subscribe(request).await
    }
});
