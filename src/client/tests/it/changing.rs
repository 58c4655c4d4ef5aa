//! Tests of changes whose first answer is lost. The retry is refused because the change is already made, and
//! the call still succeeds.

use crate::server::Server;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::proto::admin_service_server::{AdminService, AdminServiceServer};
use thalweg_client::proto::cluster_service_server::{ClusterService, ClusterServiceServer};
use thalweg_client::proto::*;
use thalweg_client::{Admin, Client, ClientConfig, ClientError, NewTopic};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tokio::net::TcpListener;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The state of the cluster.
#[derive(Default)]
struct State {
    /// Topics by name, with their number of partitions.
    topics: BTreeMap<String, usize>,
    /// The id of the last request that was to create a topic.
    last_request_id: String,
    brokers: Vec<i32>,
    coordinators: Vec<i32>,
    controllers: Vec<u64>,
    moving: bool,
    /// The number of answers that are still to be lost.
    lost: usize,
}

#[derive(Clone, Default)]
struct Fake(Arc<Mutex<State>>);

type Answer<T> = Result<Response<T>, Status>;

fn refused(code: ErrorCode) -> Status {
    ApiError::new(code, "refused").to_status()
}

impl Fake {
    /// Makes a change. The answer is lost if `lost` is not 0.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> Result<T, ErrorCode>) -> Answer<T> {
        let mut state = self.0.lock();
        let answer = change(&mut state).map_err(refused)?;
        match state.lost.checked_sub(1) {
            Some(left) => {
                state.lost = left;
                Err(Status::unavailable("the connection broke"))
            }
            None => Ok(Response::new(answer)),
        }
    }

    async fn admin(&self) -> Admin {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = ClientConfig::new([listener.local_addr().unwrap().to_string()]);
        config.retry_backoff = Duration::from_millis(1);
        Server::default()
            .with(AdminServiceServer::new(self.clone()))
            .with(ClusterServiceServer::new(self.clone()))
            .spawn(listener);
        Client::connect(config).await.unwrap().admin()
    }
}

fn topic(name: &str, partitions: usize) -> Topic {
    let partitions = (0..partitions as i32).map(|partition| Partition { partition, ..Default::default() });
    Topic {
        name: name.to_owned(),
        partitions: partitions.collect(),
        replication_factor: 1,
        ..Default::default()
    }
}

fn gone<T: PartialEq>(members: &mut Vec<T>, id: &T, code: ErrorCode) -> Result<(), ErrorCode> {
    let at = members.iter().position(|member| member == id).ok_or(code)?;
    members.remove(at);
    Ok(())
}

macro_rules! unsupported {
    ($($name:ident($request:ident) -> $response:ident;)*) => {
        fn unsupported() -> Status {
            refused(ErrorCode::Unsupported)
        }

        #[tonic::async_trait]
        impl AdminService for Fake {
            $(async fn $name(&self, _: Request<$request>) -> Answer<$response> {
                Err(unsupported())
            })*

            async fn create_topics(&self, request: Request<CreateTopicsRequest>) -> Answer<CreateTopicsResponse> {
                self.change(|state| {
                    let wanted = request.into_inner().topics.remove(0);
                    assert!(!wanted.request_id.is_empty());
                    let is_retry = state.last_request_id == wanted.request_id;
                    state.last_request_id = wanted.request_id;
                    if state.topics.contains_key(&wanted.name) && !is_retry {
                        return Err(ErrorCode::TopicAlreadyExists);
                    }
                    let partitions = wanted.partitions.unwrap_or(1) as usize;
                    state.topics.insert(wanted.name.clone(), partitions);
                    let topic = Some(topic(&wanted.name, partitions));
                    let results = vec![CreateTopicResult { name: wanted.name, topic, ..Default::default() }];
                    Ok(CreateTopicsResponse { results, metadata_version: 1 })
                })
            }

            async fn delete_topics(&self, request: Request<DeleteTopicsRequest>) -> Answer<DeleteTopicsResponse> {
                self.change(|state| {
                    let name = request.into_inner().names.remove(0);
                    state.topics.remove(&name).ok_or(ErrorCode::UnknownTopic)?;
                    let results = vec![DeleteTopicResult { name, error: None }];
                    Ok(DeleteTopicsResponse { results, metadata_version: 1 })
                })
            }

            async fn describe_topics(
                &self,
                request: Request<DescribeTopicsRequest>,
            ) -> Answer<DescribeTopicsResponse> {
                let (state, name) = (self.0.lock(), request.into_inner().names.remove(0));
                let partitions = *state.topics.get(&name).ok_or_else(|| refused(ErrorCode::UnknownTopic))?;
                let topic = Some(topic(&name, partitions));
                let results = vec![DescribeTopicResult { name, topic, error: None }];
                Ok(Response::new(DescribeTopicsResponse { results }))
            }

            async fn create_partitions(
                &self,
                request: Request<CreatePartitionsRequest>,
            ) -> Answer<CreatePartitionsResponse> {
                self.change(|state| {
                    let CreatePartitionsRequest { topic: name, total_partitions, .. } = request.into_inner();
                    let partitions = state.topics.get_mut(&name).ok_or(ErrorCode::UnknownTopic)?;
                    if *partitions >= total_partitions as usize {
                        return Err(ErrorCode::InvalidPartitions);
                    }
                    *partitions = total_partitions as usize;
                    let topic = Some(topic(&name, *partitions));
                    Ok(CreatePartitionsResponse { topic, metadata_version: 1, warnings: Vec::new() })
                })
            }

            async fn reassign_partitions(
                &self,
                _: Request<ReassignPartitionsRequest>,
            ) -> Answer<ReassignPartitionsResponse> {
                self.change(|state| {
                    let was_moving = std::mem::take(&mut state.moving);
                    was_moving.then(ReassignPartitionsResponse::default).ok_or(ErrorCode::NoReassignmentInProgress)
                })
            }

            async fn unregister_broker(
                &self,
                request: Request<UnregisterBrokerRequest>,
            ) -> Answer<UnregisterBrokerResponse> {
                let id = request.into_inner().broker_id;
                self.change(|state| gone(&mut state.brokers, &id, ErrorCode::UnknownBroker).map(|()| Default::default()))
            }

            async fn unregister_coordinator(
                &self,
                request: Request<UnregisterCoordinatorRequest>,
            ) -> Answer<UnregisterCoordinatorResponse> {
                let id = request.into_inner().coordinator_id;
                self.change(|state| {
                    gone(&mut state.coordinators, &id, ErrorCode::InvalidRequest).map(|()| Default::default())
                })
            }

            async fn remove_voter(&self, request: Request<RemoveVoterRequest>) -> Answer<RemoveVoterResponse> {
                let id = request.into_inner().node_id;
                self.change(|state| {
                    gone(&mut state.controllers, &id, ErrorCode::InvalidVoters)?;
                    Ok(RemoveVoterResponse { voters: state.controllers.clone() })
                })
            }
        }
    };
}

unsupported! {
    list_deleted_topics(ListDeletedTopicsRequest) -> ListDeletedTopicsResponse;
    undelete_topic(UndeleteTopicRequest) -> UndeleteTopicResponse;
    purge_deleted_topic(PurgeDeletedTopicRequest) -> PurgeDeletedTopicResponse;
    list_topics(ListTopicsRequest) -> ListTopicsResponse;
    describe_configs(DescribeConfigsRequest) -> DescribeConfigsResponse;
    alter_configs(AlterConfigsRequest) -> AlterConfigsResponse;
    delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse;
    elect_leaders(ElectLeadersRequest) -> ElectLeadersResponse;
    list_reassignments(ListReassignmentsRequest) -> ListReassignmentsResponse;
    drain_broker(DrainBrokerRequest) -> DrainBrokerResponse;
    describe_balancer(DescribeBalancerRequest) -> DescribeBalancerResponse;
    alter_balancer(AlterBalancerRequest) -> AlterBalancerResponse;
    add_voter(AddVoterRequest) -> AddVoterResponse;
    describe_features(DescribeFeaturesRequest) -> DescribeFeaturesResponse;
    upgrade_features(UpgradeFeaturesRequest) -> UpgradeFeaturesResponse;
    list_set_aside(ListSetAsideRequest) -> ListSetAsideResponse;
    restore_set_aside(RestoreSetAsideRequest) -> RestoreSetAsideResponse;
    delete_set_aside(DeleteSetAsideRequest) -> DeleteSetAsideResponse;
    list_stored_topics(ListStoredTopicsRequest) -> ListStoredTopicsResponse;
    restore_stored_topic(RestoreStoredTopicRequest) -> RestoreStoredTopicResponse;
    restore_stored_topics(RestoreStoredTopicsRequest) -> RestoreStoredTopicsResponse;
    claim_store(ClaimStoreRequest) -> ClaimStoreResponse;
    skip_lost_segment(SkipLostSegmentRequest) -> SkipLostSegmentResponse;
}

#[tonic::async_trait]
impl ClusterService for Fake {
    async fn describe_usage(
        &self,
        _: Request<DescribeUsageRequest>,
    ) -> Result<Response<DescribeUsageResponse>, Status> {
        Err(Status::unimplemented("no test here asks for it"))
    }

    type WatchMetadataStream = ReceiverStream<Result<WatchMetadataResponse, Status>>;

    async fn describe_cluster(&self, _: Request<DescribeClusterRequest>) -> Answer<DescribeClusterResponse> {
        let state = self.0.lock();
        let brokers = state.brokers.iter().map(|id| Broker { id: *id, ..Default::default() });
        let coordinators = state.coordinators.iter().map(|id| Coordinator { id: *id, ..Default::default() });
        let controllers =
            state.controllers.iter().map(|id| Controller { id: *id, voter: true, ..Default::default() });
        Ok(Response::new(DescribeClusterResponse {
            brokers: brokers.collect(),
            coordinators: coordinators.collect(),
            controllers: controllers.collect(),
            ..Default::default()
        }))
    }

    async fn describe_broker(&self, _: Request<DescribeBrokerRequest>) -> Answer<DescribeBrokerResponse> {
        Err(unsupported())
    }

    async fn metadata(&self, request: Request<MetadataRequest>) -> Answer<MetadataResponse> {
        let (state, name) = (self.0.lock(), request.into_inner().topics.remove(0));
        let found = state.topics.get(&name).map(|partitions| topic(&name, *partitions));
        let error = || ApiError::new(ErrorCode::UnknownTopic, "no such topic").to_proto();
        let error = found.is_none().then(error);
        let topics = vec![DescribeTopicResult { name, topic: found, error }];
        Ok(Response::new(MetadataResponse { topics, ..Default::default() }))
    }

    async fn watch_metadata(&self, _: Request<WatchMetadataRequest>) -> Answer<Self::WatchMetadataStream> {
        Err(Status::unimplemented("not needed"))
    }
}

fn code<T>(result: Result<T, ClientError>) -> Option<ErrorCode> {
    result.err()?.code()
}

#[tokio::test]
async fn a_change_with_a_lost_answer_succeeds() {
    let fake = Fake::default();
    let admin = fake.admin().await;
    let lose = |answers| fake.0.lock().lost = answers;
    *fake.0.lock() = State {
        brokers: vec![1, 2],
        coordinators: vec![7],
        controllers: vec![1, 2, 3],
        moving: true,
        ..State::default()
    };
    let wanted = NewTopic { partitions: Some(3), ..NewTopic::new("t") };
    lose(1);
    assert_eq!(admin.create_topic(wanted.clone()).await.unwrap().partitions.len(), 3);
    lose(1);
    assert_eq!(admin.create_partitions("t", 5).await.unwrap().partitions.len(), 5);
    lose(1);
    let cancel = PartitionReassignment { topic: "t".to_owned(), ..Default::default() };
    assert!(admin.reassign(vec![cancel]).await.unwrap().is_empty());
    lose(1);
    admin.delete_topic("t").await.unwrap();
    lose(1);
    admin.unregister_broker(2).await.unwrap();
    lose(1);
    admin.unregister_coordinator(7).await.unwrap();
    lose(1);
    assert_eq!(admin.remove_voter(3).await.unwrap(), [1, 2]);
    assert_eq!(fake.0.lock().lost, 0, "each was lost once");
}

#[tokio::test]
async fn a_change_that_was_already_made_is_refused() {
    let fake = Fake::default();
    let admin = fake.admin().await;
    let wanted = NewTopic { partitions: Some(3), ..NewTopic::new("t") };
    admin.create_topic(wanted.clone()).await.unwrap();
    assert_eq!(code(admin.create_topic(wanted).await), Some(ErrorCode::TopicAlreadyExists));
    assert_eq!(code(admin.create_partitions("t", 3).await), Some(ErrorCode::InvalidPartitions));
    assert_eq!(code(admin.delete_topic("u").await), Some(ErrorCode::UnknownTopic));
    assert_eq!(code(admin.unregister_broker(2).await), Some(ErrorCode::UnknownBroker));
    assert_eq!(code(admin.remove_voter(3).await), Some(ErrorCode::InvalidVoters));
}
