//! `thalweg.internal.v1.ControllerService`: the calls of brokers and coordinators.

use super::{Features, access, coordinators, hand_over, unexpected};
use crate::background::internal_topics::TopicsOnDemand;
use crate::broker_heartbeats::BrokerHeartbeats;
use crate::coordinator_heartbeats::CoordinatorHeartbeats;
use crate::quorum::{Quorum, no_leader};
use crate::recovery::Recoveries;
use crate::reports::Reports;
use crate::router::{Route, Router, routed};
use crate::service::Voters;
use crate::service::watch::ImageWatch;
use crate::session_stream;
use futures_util::stream::BoxStream;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::convert::position;
use thalweg_metadata::command::{AllocateProducerIds, AlterPartitions, BrokerRef, IsrChange, RegisterBroker};
use thalweg_metadata::{Command, Continuity, Response as Applied};
use thalweg_proto::ApiError;
use thalweg_proto::features::levels;
use thalweg_proto::internal::v1 as wire;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_proto::internal::v1::controller_service_server::ControllerService;
use thalweg_runtime::Shutdown;
use thalweg_types::limits::{
    MAX_KAFKA_ENDPOINTS, MAX_PARTITION_CHANGES, MAX_REPLICATION_FACTOR, PRODUCER_ID_BLOCK,
};
use thalweg_types::{
    BrokerEpoch, BrokerId, ClusterId, Endpoint, ErrorCode, LeaderEpoch, PartitionEpoch, PartitionId, TopicId,
};
use tonic::{Request, Response, Status};

/// How long to wait for the leader's list of silent voters. The rest of the answer does not depend on it.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// The gRPC service.
pub struct Internal {
    quorum: Quorum,
    router: Router,
    heartbeats: BrokerHeartbeats,
    coordinators: CoordinatorHeartbeats,
    reports: Reports,
    voters: Voters,
    features: Arc<Features>,
    recoveries: Recoveries,
    on_demand: TopicsOnDemand,
    offsets_topic_replication_factor: u32,
    may_have_old_data: bool,
    shutdown: Shutdown,
}

impl Internal {
    /// Serves this group's metadata until the shutdown.
    #[allow(clippy::too_many_arguments, reason = "each is a different part, put together once")]
    pub fn new(
        router: Router,
        heartbeats: BrokerHeartbeats,
        coordinators: CoordinatorHeartbeats,
        voters: Voters,
        features: Arc<Features>,
        recoveries: Recoveries,
        on_demand: TopicsOnDemand,
        shutdown: Shutdown,
    ) -> Internal {
        Internal {
            quorum: voters.quorum().clone(),
            router,
            reports: heartbeats.reports().clone(),
            heartbeats,
            coordinators,
            voters,
            features,
            recoveries,
            on_demand,
            offsets_topic_replication_factor: 0,
            may_have_old_data: false,
            shutdown,
        }
    }

    /// Sets the replication factor of `__consumer_offsets` that `DescribeQuorum` reports.
    pub fn with_offsets_topic_replicas(self, replicas: i32) -> Internal {
        Internal { offsets_topic_replication_factor: u32::try_from(replicas).unwrap_or(0), ..self }
    }

    /// Sets whether `DescribeQuorum` reports that brokers may have data from before the metadata began.
    pub fn with_old_data(self, may_have_old_data: bool) -> Internal {
        Internal { may_have_old_data, ..self }
    }

    /// What only the leading controller knows: the voters that do not answer it, the last index of each member, and
    /// the balancer's obstacles. `None` if no leader answers in time.
    async fn leaders_view(
        &self,
        request: Request<wire::DescribeQuorumRequest>,
    ) -> Option<wire::DescribeQuorumResponse> {
        match self.router.route(request).await.ok()? {
            Route::Here(_) => {
                let progress = self.quorum.progress().await.unwrap_or_default();
                Some(wire::DescribeQuorumResponse {
                    silent_voters: self.voters.known_silent().iter().map(|id| id.get()).collect(),
                    last_indexes: progress.iter().map(|member| (member.id.get(), member.matched)).collect(),
                    balancer_obstacles: self.heartbeats.balancer().obstacles(),
                    ..Default::default()
                })
            }
            Route::There(leader, channel, request) => {
                let mut client = ControllerServiceClient::new(channel);
                let answer = self.router.answer(leader, client.describe_quorum(request));
                Some(tokio::time::timeout(LEADER_TIMEOUT, answer).await.ok()?.ok()?.into_inner())
            }
        }
    }

    /// Waits until the image is current, then checks that the caller belongs to this cluster.
    async fn check_cluster(&self, theirs: &str) -> Result<ClusterId, ApiError> {
        let image = self.quorum.current_image().await?;
        let Some(ours) = image.cluster_id() else {
            return Err(ApiError::new(
                ErrorCode::ControllerNotAvailable,
                "the cluster is being founded; try again",
            ));
        };
        if !theirs.is_empty() && theirs != &*ours.0 {
            let message = format!("this is cluster {ours}, the caller belongs to cluster {theirs}");
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, message).with_field("cluster_id"));
        }
        Ok(ours.clone())
    }

    async fn register(
        &self,
        request: wire::RegisterBrokerRequest,
    ) -> Result<wire::RegisterBrokerResponse, ApiError> {
        let cluster_id = self.check_cluster(&request.cluster_id).await?;
        let endpoint = |text: &str, field: &str| {
            text.parse::<Endpoint>().map_err(|error| ApiError::invalid(field, format!("{text:?}: {error}")))
        };
        let incarnation = <[u8; 16]>::try_from(&request.incarnation_id[..])
            .map_err(|_| ApiError::invalid("incarnation_id", "an incarnation id has 16 bytes"))?;
        if request.kafka_endpoints.len() > MAX_KAFKA_ENDPOINTS {
            return Err(ApiError::invalid("kafka_endpoints", format!("name at most {MAX_KAFKA_ENDPOINTS}")));
        }
        let (id, kafka_endpoints) = (BrokerId(request.broker_id), request.kafka_endpoints.iter());
        let command = Command::RegisterBroker(RegisterBroker {
            id,
            cluster_id: (!request.cluster_id.is_empty()).then(|| cluster_id.clone()),
            incarnation,
            endpoint: endpoint(&request.endpoint, "endpoint")?,
            internal_endpoint: endpoint(&request.internal_endpoint, "internal_endpoint")?,
            rack: Some(request.rack).filter(|rack| !rack.is_empty()),
            log_dirs: request.log_directory_ids,
            clean_shutdown_epoch: request.clean_shutdown_epoch.map(BrokerEpoch),
            damaged: request.damaged,
            requires_access: request.requires_access,
            kafka_endpoints: kafka_endpoints
                .map(|text| endpoint(text, "kafka_endpoints"))
                .collect::<Result<_, _>>()?,
        });
        let supported = levels(request.feature_levels)?;
        let admitted = self.features.admit(&format!("broker {id}"), supported).await?;
        let (version, applied) = self.quorum.propose(&command).await?;
        drop(admitted);
        let Applied::BrokerRegistered { epoch } = applied else {
            return Err(unexpected("a registration"));
        };
        tracing::info!(broker = %id, %epoch, endpoint = request.endpoint, "broker registered");
        Ok(wire::RegisterBrokerResponse {
            broker_epoch: epoch.get(),
            cluster_id: cluster_id.to_string(),
            metadata_version: version.get(),
        })
    }

    async fn register_coordinator(
        &self,
        request: wire::RegisterCoordinatorRequest,
    ) -> Result<wire::RegisterCoordinatorResponse, ApiError> {
        let cluster_id = self.check_cluster(&request.cluster_id).await?;
        coordinators::register(&self.quorum, &self.features, cluster_id, request).await
    }

    async fn create_transactions_topic(
        &self,
        _: wire::CreateTransactionsTopicRequest,
    ) -> Result<wire::CreateTransactionsTopicResponse, ApiError> {
        let version = self.on_demand.transactions.create(&self.quorum).await?;
        Ok(wire::CreateTransactionsTopicResponse { metadata_version: version.get() })
    }

    async fn create_schemas_topic(
        &self,
        request: wire::CreateSchemasTopicRequest,
    ) -> Result<wire::CreateSchemasTopicResponse, ApiError> {
        if request.is_forced {
            self.on_demand.schemas.give_up_earlier();
        }
        let version = self.on_demand.schemas.create(&self.quorum).await?;
        Ok(wire::CreateSchemasTopicResponse { metadata_version: version.get() })
    }

    async fn create_delayed_topic(
        &self,
        _: wire::CreateDelayedTopicRequest,
    ) -> Result<wire::CreateDelayedTopicResponse, ApiError> {
        let version = self.on_demand.delayed.create(&self.quorum).await?;
        Ok(wire::CreateDelayedTopicResponse { metadata_version: version.get() })
    }

    async fn allocate(
        &self,
        request: wire::AllocateProducerIdsRequest,
    ) -> Result<wire::AllocateProducerIdsResponse, ApiError> {
        let broker = BrokerRef { id: BrokerId(request.broker_id), epoch: BrokerEpoch(request.broker_epoch) };
        crate::producer_ids::choose_first(&self.quorum).await?;
        let command = Command::AllocateProducerIds(AllocateProducerIds { broker, count: PRODUCER_ID_BLOCK });
        match self.quorum.propose(&command).await? {
            (_, Applied::ProducerIds(block)) => {
                Ok(wire::AllocateProducerIdsResponse { first_id: block.first.get(), count: block.count })
            }
            _ => Err(unexpected("an allocation")),
        }
    }

    async fn alter(
        &self,
        request: wire::AlterPartitionsRequest,
    ) -> Result<wire::AlterPartitionsResponse, ApiError> {
        let count = request.changes.len();
        if !(1..=MAX_PARTITION_CHANGES).contains(&count) {
            let message = format!("a request changes 1 to {MAX_PARTITION_CHANGES} partitions, not {count}");
            return Err(ApiError::invalid("changes", message));
        }
        let broker = BrokerRef { id: BrokerId(request.broker_id), epoch: BrokerEpoch(request.broker_epoch) };
        let changes = request.changes.into_iter().map(isr_change).collect::<Result<Vec<_>, _>>()?;
        let command = Command::AlterPartitions(AlterPartitions { broker, changes });
        match self.quorum.propose(&command).await? {
            (version, Applied::Partitions(results)) => Ok(wire::AlterPartitionsResponse {
                results: results.into_iter().map(hand_over::partition_result).collect(),
                metadata_version: version.get(),
            }),
            _ => Err(unexpected("a change of ISR")),
        }
    }
}

fn isr_change(change: wire::PartitionChange) -> Result<IsrChange, ApiError> {
    let topic_id = <[u8; 16]>::try_from(&change.topic_id[..])
        .map_err(|_| ApiError::invalid("topic_id", "a topic's id has 16 bytes"))?;
    if change.isr.len() > MAX_REPLICATION_FACTOR {
        let message = format!("an ISR has at most {MAX_REPLICATION_FACTOR} members");
        return Err(ApiError::invalid("isr", message));
    }
    let member = |member: wire::IsrMember| BrokerRef {
        id: BrokerId(member.broker_id),
        epoch: BrokerEpoch(member.broker_epoch),
    };
    Ok(IsrChange {
        topic_id: TopicId(topic_id),
        partition: PartitionId(change.partition),
        leader_epoch: LeaderEpoch(change.leader_epoch),
        partition_epoch: PartitionEpoch(change.partition_epoch),
        isr: change.isr.into_iter().map(member).collect(),
    })
}

#[tonic::async_trait]
impl ControllerService for Internal {
    async fn register_broker(
        &self,
        request: Request<wire::RegisterBrokerRequest>,
    ) -> Result<Response<wire::RegisterBrokerResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::register_broker, |r| self.register(r))
    }

    async fn broker_heartbeat(
        &self,
        request: Request<wire::BrokerHeartbeatRequest>,
    ) -> Result<Response<wire::BrokerHeartbeatResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::broker_heartbeat, |r| self
            .heartbeats
            .take_single(r))
    }

    type BrokerSessionStream = BoxStream<'static, Result<wire::BrokerSessionResponse, Status>>;

    async fn broker_session(
        &self,
        request: Request<tonic::Streaming<wire::BrokerSessionRequest>>,
    ) -> Result<Response<Self::BrokerSessionStream>, Status> {
        if !self.quorum.is_serving() {
            return Err(no_leader().to_status());
        }
        Ok(Response::new(session_stream::serve(
            self.heartbeats.clone(),
            request.into_inner(),
            self.shutdown.clone(),
        )))
    }

    async fn register_coordinator(
        &self,
        request: Request<wire::RegisterCoordinatorRequest>,
    ) -> Result<Response<wire::RegisterCoordinatorResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::register_coordinator, |r| self
            .register_coordinator(r))
    }

    type CoordinatorSessionStream = BoxStream<'static, Result<wire::CoordinatorSessionResponse, Status>>;

    async fn coordinator_session(
        &self,
        request: Request<tonic::Streaming<wire::CoordinatorSessionRequest>>,
    ) -> Result<Response<Self::CoordinatorSessionStream>, Status> {
        if !self.quorum.is_serving() {
            return Err(no_leader().to_status());
        }
        Ok(Response::new(session_stream::serve(
            self.coordinators.clone(),
            request.into_inner(),
            self.shutdown.clone(),
        )))
    }

    async fn renew_shard_lease(
        &self,
        request: Request<wire::RenewShardLeaseRequest>,
    ) -> Result<Response<wire::RenewShardLeaseResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::renew_shard_lease, |r| {
            coordinators::renew_lease(&self.quorum, r)
        })
    }

    async fn report_data(
        &self,
        request: Request<wire::ReportDataRequest>,
    ) -> Result<Response<wire::ReportDataResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::report_data, |r| self.recoveries.report(r))
    }

    async fn alter_partitions(
        &self,
        request: Request<wire::AlterPartitionsRequest>,
    ) -> Result<Response<wire::AlterPartitionsResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::alter_partitions, |r| self.alter(r))
    }

    async fn hand_over_partitions(
        &self,
        request: Request<wire::HandOverPartitionsRequest>,
    ) -> Result<Response<wire::HandOverPartitionsResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::hand_over_partitions, |r| {
            hand_over::hand_over(&self.quorum, &self.reports, r)
        })
    }

    async fn change_tier(
        &self,
        request: Request<wire::ChangeTierRequest>,
    ) -> Result<Response<wire::ChangeTierResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::change_tier, |r| super::tier::change(
            &self.quorum,
            r
        ))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<wire::AllocateProducerIdsRequest>,
    ) -> Result<Response<wire::AllocateProducerIdsResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::allocate_producer_ids, |r| self.allocate(r))
    }

    async fn create_transactions_topic(
        &self,
        request: Request<wire::CreateTransactionsTopicRequest>,
    ) -> Result<Response<wire::CreateTransactionsTopicResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::create_transactions_topic, |r| {
            self.create_transactions_topic(r)
        })
    }

    async fn create_schemas_topic(
        &self,
        request: Request<wire::CreateSchemasTopicRequest>,
    ) -> Result<Response<wire::CreateSchemasTopicResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::create_schemas_topic, |r| {
            self.create_schemas_topic(r)
        })
    }

    async fn create_delayed_topic(
        &self,
        request: Request<wire::CreateDelayedTopicRequest>,
    ) -> Result<Response<wire::CreateDelayedTopicResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::create_delayed_topic, |r| {
            self.create_delayed_topic(r)
        })
    }

    async fn change_access(
        &self,
        request: Request<wire::ChangeAccessRequest>,
    ) -> Result<Response<wire::ChangeAccessResponse>, Status> {
        routed!(self.router, request, ControllerServiceClient::change_access, |r| {
            access::change(&self.quorum, r)
        })
    }

    type WatchImageStream = BoxStream<'static, Result<wire::WatchImageResponse, Status>>;

    async fn watch_image(
        &self,
        request: Request<wire::WatchImageRequest>,
    ) -> Result<Response<Self::WatchImageStream>, Status> {
        let request = request.into_inner();
        // An outdated image could lack an existing topic, or contain a deleted one.
        self.check_cluster(&request.cluster_id).await?;
        let from = position(request.from_version, &request.leadership_id);
        let watch = ImageWatch::new(self.quorum.clone(), from, self.shutdown.clone());
        Ok(Response::new(watch.into_stream()))
    }

    async fn describe_quorum(
        &self,
        request: Request<wire::DescribeQuorumRequest>,
    ) -> Result<Response<wire::DescribeQuorumResponse>, Status> {
        // The answer "other history" would stop the caller.
        self.router.check_cluster(&request)?;
        let asked = request.get_ref().clone();
        let of_leader = if asked.silent_voters { self.leaders_view(request).await } else { None };
        let wire::DescribeQuorumResponse { silent_voters, last_indexes, balancer_obstacles, .. } =
            of_leader.unwrap_or_default();
        let image = match asked.current {
            true => Some(self.quorum.current_image().await?),
            false => None,
        };
        let ends = asked.known_leaderships.iter().map(|end| position(end.last_version, &end.leadership_id));
        let mut known = ends.chain([position(asked.known_version, &asked.known_leadership_id)]);
        let other_history = image
            .as_ref()
            .is_some_and(|image| known.any(|known| image.continues(known) == Continuity::OtherHistory));
        let status = self.quorum.status().borrow().clone();
        let leader_endpoint = status.leader.and_then(|leader| self.voters.peers().endpoint(leader));
        Ok(Response::new(wire::DescribeQuorumResponse {
            node_id: status.node_id.get(),
            leader_id: status.leader.map_or(0, |id| id.get()),
            term: status.term,
            voters: status.voters.iter().map(|id| id.get()).collect(),
            commit_index: status.commit,
            applied_index: status.applied,
            learners: status.learners.iter().map(|id| id.get()).collect(),
            leader_endpoint: leader_endpoint.map(|endpoint| endpoint.to_string()).unwrap_or_default(),
            metadata_version: image.map(|image| image.version().get()),
            other_history,
            offsets_topic_replication_factor: self.offsets_topic_replication_factor,
            silent_voters,
            last_indexes,
            may_have_old_data: self.may_have_old_data,
            balancer_obstacles,
        }))
    }
}
