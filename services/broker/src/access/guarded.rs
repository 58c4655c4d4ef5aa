//! [`Guarded`]: checks the rights of each call before its handler runs, and filters the answer.

use super::answers::{FilteredAnswer, filter_metadata};
use super::authenticate::AccessControl;
use super::requests::CheckedRequest;
use super::rights::Access;
use futures_util::{Stream, StreamExt, future};
use std::pin::Pin;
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
use tonic::{Request, Response, Status, Streaming};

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
    fn access<R>(&self, request: &Request<R>) -> Result<Access, ApiError> {
        let is_checked = self.control.as_ref().is_some_and(|control| control.is_on());
        match request.extensions().get::<Access>() {
            Some(access) => Ok(access.clone()),
            None if !is_checked => Ok(Access::Unlimited),
            None => Err(ApiError::new(ErrorCode::Internal, "the caller was not authenticated")),
        }
    }
}

/// Checks one call: the request, then the answer.
macro_rules! checked {
    ($self:ident.$method:ident($request:ident)) => {{
        let access = $self.access(&$request)?;
        let asked = $request.get_ref();
        asked.check(&access)?;
        let change = if asked.is_change() { access.begin_change(stringify!($method), asked) } else { None };
        let outcome = $self.inner.$method($request).await;
        if let Some(change) = change {
            change.end(outcome.as_ref().map(|_| ()));
        }
        let mut answer = outcome?;
        answer.get_mut().filter(&access)?;
        Ok(answer)
    }};
}

/// The unary methods of a service.
macro_rules! unary {
    ($( $method:ident($Request:ident) -> $Answer:ident; )+) => {
        $(
            fn $method<'life0, 'async_trait>(
                &'life0 self,
                request: Request<v1::$Request>,
            ) -> Answering<'async_trait, v1::$Answer>
            where
                'life0: 'async_trait,
                Self: 'async_trait,
            {
                Box::pin(async move { checked!(self.$method(request)) })
            }
        )+
    };
}

/// The future of a generated service method.
type Answering<'a, A> = Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send + 'a>>;
/// The answers of a stream.
type Answers<A> = Pin<Box<dyn Stream<Item = Result<A, Status>> + Send>>;

impl<T: AccessService> AccessService for Guarded<T> {
    unary! {
        create_token(CreateTokenRequest) -> CreateTokenResponse;
        list_tokens(ListTokensRequest) -> ListTokensResponse;
        delete_token(DeleteTokenRequest) -> DeleteTokenResponse;
        create_user(CreateUserRequest) -> CreateUserResponse;
        list_users(ListUsersRequest) -> ListUsersResponse;
        set_password(SetPasswordRequest) -> SetPasswordResponse;
        delete_user(DeleteUserRequest) -> DeleteUserResponse;
        add_access_rules(AddAccessRulesRequest) -> AddAccessRulesResponse;
        remove_access_rules(RemoveAccessRulesRequest) -> RemoveAccessRulesResponse;
        list_access_rules(ListAccessRulesRequest) -> ListAccessRulesResponse;
        alter_roles(AlterRolesRequest) -> AlterRolesResponse;
        list_roles(ListRolesRequest) -> ListRolesResponse;
        set_quota(SetQuotaRequest) -> SetQuotaResponse;
        list_quotas(ListQuotasRequest) -> ListQuotasResponse;
        check_access(CheckAccessRequest) -> CheckAccessResponse;
        describe_caller(DescribeCallerRequest) -> DescribeCallerResponse;
        logout(LogoutRequest) -> LogoutResponse;
    }
}

impl<T: AdminService> AdminService for Guarded<T> {
    unary! {
        create_topics(CreateTopicsRequest) -> CreateTopicsResponse;
        delete_topics(DeleteTopicsRequest) -> DeleteTopicsResponse;
        list_topics(ListTopicsRequest) -> ListTopicsResponse;
        describe_topics(DescribeTopicsRequest) -> DescribeTopicsResponse;
        create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse;
        describe_configs(DescribeConfigsRequest) -> DescribeConfigsResponse;
        alter_configs(AlterConfigsRequest) -> AlterConfigsResponse;
        delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse;
        elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse;
        reassign_partitions(ReassignPartitionsRequest) -> ReassignPartitionsResponse;
        list_reassignments(ListReassignmentsRequest) -> ListReassignmentsResponse;
        drain_broker(DrainBrokerRequest) -> DrainBrokerResponse;
        unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerResponse;
        unregister_coordinator(UnregisterCoordinatorRequest) -> UnregisterCoordinatorResponse;
        add_voter(AddVoterRequest) -> AddVoterResponse;
        remove_voter(RemoveVoterRequest) -> RemoveVoterResponse;
        list_set_aside(ListSetAsideRequest) -> ListSetAsideResponse;
        restore_set_aside(RestoreSetAsideRequest) -> RestoreSetAsideResponse;
        delete_set_aside(DeleteSetAsideRequest) -> DeleteSetAsideResponse;
        describe_features(DescribeFeaturesRequest) -> DescribeFeaturesResponse;
        upgrade_features(UpgradeFeaturesRequest) -> UpgradeFeaturesResponse;
    }
}

impl<T: TransactionService> TransactionService for Guarded<T> {
    unary! {
        add_offsets(AddOffsetsRequest) -> AddOffsetsResponse;
        end_transaction(EndTransactionRequest) -> EndTransactionResponse;
        list_transactions(ListTransactionsRequest) -> ListTransactionsResponse;
        describe_transactions(DescribeTransactionsRequest) -> DescribeTransactionsResponse;
        abort_transaction(AbortTransactionRequest) -> AbortTransactionResponse;
        describe_producers(DescribeProducersRequest) -> DescribeProducersResponse;
    }
}

#[tonic::async_trait]
impl<T: ClusterService> ClusterService for Guarded<T> {
    unary! {
        describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse;
        describe_broker(DescribeBrokerRequest) -> DescribeBrokerResponse;
    }

    async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> Result<Response<v1::MetadataResponse>, Status> {
        let access = self.access(&request)?;
        request.get_ref().check(&access)?;
        let are_named = !request.get_ref().topics.is_empty();
        let mut answer = self.inner.metadata(request).await?;
        filter_metadata(&access, answer.get_mut(), are_named);
        Ok(answer)
    }

    type WatchMetadataStream = Answers<v1::WatchMetadataResponse>;

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<Self::WatchMetadataStream>, Status> {
        let access = self.access(&request)?;
        request.get_ref().check(&access)?;
        let are_named = !request.get_ref().topics.is_empty();
        let answers = self.inner.watch_metadata(request).await?;
        Ok(answers.map(|answers| -> Self::WatchMetadataStream {
            if matches!(access, Access::Unlimited) {
                return Box::pin(answers);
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
        }))
    }
}

#[tonic::async_trait]
impl<T: ProducerService> ProducerService for Guarded<T> {
    unary! {
        produce(ProduceRequest) -> ProduceResponse;
        init_producer(InitProducerRequest) -> InitProducerResponse;
    }

    type ProduceStreamStream = T::ProduceStreamStream;

    /// The handler checks each request of the stream.
    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        self.access(&request)?;
        self.inner.produce_stream(request).await
    }
}

#[tonic::async_trait]
impl<T: ConsumerService> ConsumerService for Guarded<T> {
    unary! {
        fetch(FetchRequest) -> FetchResponse;
        list_offsets(ListOffsetsRequest) -> ListOffsetsResponse;
    }

    type FetchStreamStream = T::FetchStreamStream;

    /// The handler checks each partition that is assigned to the stream.
    async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<Self::FetchStreamStream>, Status> {
        self.access(&request)?;
        self.inner.fetch_stream(request).await
    }

    type TailStream = T::TailStream;

    async fn tail(&self, request: Request<v1::TailRequest>) -> Result<Response<Self::TailStream>, Status> {
        request.get_ref().check(&self.access(&request)?)?;
        self.inner.tail(request).await
    }
}

#[tonic::async_trait]
impl<T: GroupService> GroupService for Guarded<T> {
    unary! {
        join(JoinRequest) -> JoinResponse;
        poll(PollRequest) -> PollResponse;
        heartbeat(HeartbeatRequest) -> HeartbeatResponse;
        leave(LeaveRequest) -> LeaveResponse;
        commit_offsets(CommitOffsetsRequest) -> CommitOffsetsResponse;
        fetch_offsets(FetchOffsetsRequest) -> FetchOffsetsResponse;
        list_groups(ListGroupsRequest) -> ListGroupsResponse;
        describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse;
        delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse;
        delete_offsets(DeleteOffsetsRequest) -> DeleteOffsetsResponse;
        reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse;
    }

    type SubscribeStream = T::SubscribeStream;

    /// The handler checks each command of the stream.
    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        self.access(&request)?;
        self.inner.subscribe(request).await
    }
}
