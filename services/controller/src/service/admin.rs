//! `thalweg.v1.AdminService` as brokers use it: the calls that change metadata. Brokers serve the other calls
//! themselves.

use crate::balancer::Balancer;
use crate::config::ControllerConfig;
use crate::quorum::Quorum;
use crate::recovery::Recoveries;
use crate::router::{Router, routed};
use crate::service::balancer::{self, InternalReplicas};
use crate::service::brokers;
use crate::service::coordinators;
use crate::service::deleted_topics;
use crate::service::features::Features;
use crate::service::partitions::Partitions;
use crate::service::topics::Topics;
use crate::service::voters::Voters;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::v1;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::admin_service_server::AdminService;
use thalweg_types::ErrorCode;
use tonic::{Request, Response, Status};

/// The gRPC service.
pub struct Admin {
    quorum: Quorum,
    router: Router,
    topics: Topics,
    partitions: Partitions,
    balancer: Arc<Balancer>,
    internal_replicas: InternalReplicas,
    voters: Voters,
    features: Arc<Features>,
    recoveries: Recoveries,
}

impl Admin {
    /// Serves changes of this group's metadata.
    pub fn new(
        quorum: Quorum,
        router: Router,
        membership: Voters,
        features: Arc<Features>,
        recoveries: Recoveries,
        balancer: Arc<Balancer>,
        config: &ControllerConfig,
    ) -> Admin {
        Admin {
            quorum: quorum.clone(),
            router,
            topics: Topics::new(quorum.clone(), Arc::clone(&balancer), config),
            partitions: Partitions::new(quorum, recoveries.clone(), Arc::clone(&balancer)),
            balancer,
            internal_replicas: InternalReplicas::of(config),
            voters: membership,
            features,
            recoveries,
        }
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl AdminService for Admin {
    async fn create_topics(
        &self,
        request: Request<v1::CreateTopicsRequest>,
    ) -> Answer<v1::CreateTopicsResponse> {
        routed!(self.router, request, AdminServiceClient::create_topics, |r| self.topics.create(r))
    }

    async fn delete_topics(
        &self,
        request: Request<v1::DeleteTopicsRequest>,
    ) -> Answer<v1::DeleteTopicsResponse> {
        routed!(self.router, request, AdminServiceClient::delete_topics, |r| self.topics.delete(r))
    }

    async fn list_deleted_topics(
        &self,
        _: Request<v1::ListDeletedTopicsRequest>,
    ) -> Answer<v1::ListDeletedTopicsResponse> {
        Err(ask_a_broker())
    }

    async fn undelete_topic(
        &self,
        request: Request<v1::UndeleteTopicRequest>,
    ) -> Answer<v1::UndeleteTopicResponse> {
        routed!(self.router, request, AdminServiceClient::undelete_topic, |r| {
            deleted_topics::undelete(&self.quorum, r)
        })
    }

    async fn purge_deleted_topic(
        &self,
        request: Request<v1::PurgeDeletedTopicRequest>,
    ) -> Answer<v1::PurgeDeletedTopicResponse> {
        routed!(self.router, request, AdminServiceClient::purge_deleted_topic, |r| {
            deleted_topics::purge(&self.quorum, r)
        })
    }

    async fn create_partitions(
        &self,
        request: Request<v1::CreatePartitionsRequest>,
    ) -> Answer<v1::CreatePartitionsResponse> {
        routed!(self.router, request, AdminServiceClient::create_partitions, |r| self.topics.grow(r))
    }

    async fn alter_configs(
        &self,
        request: Request<v1::AlterConfigsRequest>,
    ) -> Answer<v1::AlterConfigsResponse> {
        routed!(self.router, request, AdminServiceClient::alter_configs, |r| self.topics.alter(r))
    }

    async fn list_topics(&self, _: Request<v1::ListTopicsRequest>) -> Answer<v1::ListTopicsResponse> {
        Err(ask_a_broker())
    }

    async fn describe_topics(
        &self,
        _: Request<v1::DescribeTopicsRequest>,
    ) -> Answer<v1::DescribeTopicsResponse> {
        Err(ask_a_broker())
    }

    async fn describe_configs(
        &self,
        _: Request<v1::DescribeConfigsRequest>,
    ) -> Answer<v1::DescribeConfigsResponse> {
        Err(ask_a_broker())
    }

    async fn delete_records(
        &self,
        _: Request<v1::DeleteRecordsRequest>,
    ) -> Answer<v1::DeleteRecordsResponse> {
        Err(ask_a_broker())
    }

    async fn elect_leaders(
        &self,
        request: Request<v1::ElectLeadersRequest>,
    ) -> Answer<v1::ElectLeadersResponse> {
        routed!(self.router, request, AdminServiceClient::elect_leaders, |r| self.partitions.elect(r))
    }

    async fn reassign_partitions(
        &self,
        request: Request<v1::ReassignPartitionsRequest>,
    ) -> Answer<v1::ReassignPartitionsResponse> {
        routed!(self.router, request, AdminServiceClient::reassign_partitions, |r| self
            .partitions
            .reassign(r))
    }

    async fn list_reassignments(
        &self,
        request: Request<v1::ListReassignmentsRequest>,
    ) -> Answer<v1::ListReassignmentsResponse> {
        // Only the leader knows which moves make no progress.
        routed!(self.router, request, AdminServiceClient::list_reassignments, |r| {
            self.partitions.reassignments(r)
        })
    }

    async fn drain_broker(
        &self,
        request: Request<v1::DrainBrokerRequest>,
    ) -> Answer<v1::DrainBrokerResponse> {
        routed!(self.router, request, AdminServiceClient::drain_broker, |r| {
            brokers::drain(&self.quorum, &self.balancer, r)
        })
    }

    async fn describe_balancer(
        &self,
        request: Request<v1::DescribeBalancerRequest>,
    ) -> Answer<v1::DescribeBalancerResponse> {
        routed!(self.router, request, AdminServiceClient::describe_balancer, |r| {
            balancer::describe(&self.quorum, &self.balancer, self.internal_replicas, r)
        })
    }

    async fn alter_balancer(
        &self,
        request: Request<v1::AlterBalancerRequest>,
    ) -> Answer<v1::AlterBalancerResponse> {
        routed!(self.router, request, AdminServiceClient::alter_balancer, |r| {
            balancer::alter(&self.quorum, &self.balancer, r)
        })
    }

    async fn unregister_broker(
        &self,
        request: Request<v1::UnregisterBrokerRequest>,
    ) -> Answer<v1::UnregisterBrokerResponse> {
        routed!(self.router, request, AdminServiceClient::unregister_broker, |r| {
            crate::unregister::unregister(&self.quorum, r)
        })
    }

    async fn unregister_coordinator(
        &self,
        request: Request<v1::UnregisterCoordinatorRequest>,
    ) -> Answer<v1::UnregisterCoordinatorResponse> {
        routed!(self.router, request, AdminServiceClient::unregister_coordinator, |r| {
            coordinators::unregister(&self.quorum, r)
        })
    }

    async fn add_voter(&self, request: Request<v1::AddVoterRequest>) -> Answer<v1::AddVoterResponse> {
        routed!(self.router, request, AdminServiceClient::add_voter, |r| self.voters.add(r))
    }

    async fn remove_voter(
        &self,
        mut request: Request<v1::RemoveVoterRequest>,
    ) -> Answer<v1::RemoveVoterResponse> {
        // If the leader itself is to be removed, it hands leadership over, and the new leader removes it.
        if self.voters.hand_over_if_leading(request.get_ref().node_id).await {
            Router::allow_again(&mut request);
        }
        routed!(self.router, request, AdminServiceClient::remove_voter, |r| self.voters.remove(r))
    }

    async fn list_set_aside(
        &self,
        request: Request<v1::ListSetAsideRequest>,
    ) -> Answer<v1::ListSetAsideResponse> {
        // Only the leader receives the brokers' reports.
        routed!(self.router, request, AdminServiceClient::list_set_aside, |_| self.recoveries.list())
    }

    async fn restore_set_aside(
        &self,
        request: Request<v1::RestoreSetAsideRequest>,
    ) -> Answer<v1::RestoreSetAsideResponse> {
        routed!(self.router, request, AdminServiceClient::restore_set_aside, |r| self.recoveries.restore(r))
    }

    async fn delete_set_aside(
        &self,
        request: Request<v1::DeleteSetAsideRequest>,
    ) -> Answer<v1::DeleteSetAsideResponse> {
        routed!(self.router, request, AdminServiceClient::delete_set_aside, |r| self.recoveries.delete(r))
    }

    async fn list_stored_topics(
        &self,
        _: Request<v1::ListStoredTopicsRequest>,
    ) -> Answer<v1::ListStoredTopicsResponse> {
        Err(ask_a_broker())
    }

    async fn restore_stored_topic(
        &self,
        _: Request<v1::RestoreStoredTopicRequest>,
    ) -> Answer<v1::RestoreStoredTopicResponse> {
        Err(ask_a_broker())
    }

    async fn restore_stored_topics(
        &self,
        _: Request<v1::RestoreStoredTopicsRequest>,
    ) -> Answer<v1::RestoreStoredTopicsResponse> {
        Err(ask_a_broker())
    }

    async fn skip_lost_segment(
        &self,
        _: Request<v1::SkipLostSegmentRequest>,
    ) -> Answer<v1::SkipLostSegmentResponse> {
        Err(ask_a_broker())
    }

    async fn claim_store(&self, _: Request<v1::ClaimStoreRequest>) -> Answer<v1::ClaimStoreResponse> {
        Err(ask_a_broker())
    }

    async fn describe_features(
        &self,
        request: Request<v1::DescribeFeaturesRequest>,
    ) -> Answer<v1::DescribeFeaturesResponse> {
        // Only the leader receives heartbeats.
        routed!(self.router, request, AdminServiceClient::describe_features, |r| self.features.describe(r))
    }

    async fn upgrade_features(
        &self,
        request: Request<v1::UpgradeFeaturesRequest>,
    ) -> Answer<v1::UpgradeFeaturesResponse> {
        routed!(self.router, request, AdminServiceClient::upgrade_features, |r| self.features.upgrade(r))
    }
}

fn ask_a_broker() -> Status {
    ApiError::new(ErrorCode::Unsupported, "the controller serves changes of metadata only: ask a broker")
        .to_status()
}
