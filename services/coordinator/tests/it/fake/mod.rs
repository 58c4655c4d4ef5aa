//! A fake cluster in memory.

mod broker;
mod controller;
mod log;

pub use log::Log;

use broker::FakeBroker;
use controller::FakeController;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use thalweg_metadata::command::{
    BrokerRef, CoordinatorRef, CreateTopic, InitCluster, PlacementSpec, PutController, RegisterBroker,
    RegisterCoordinator,
};
use thalweg_metadata::{Command, MetadataImage, Response, ShardLease, apply, codec};
use thalweg_proto::internal::v1::TransactionMarker;
use thalweg_proto::internal::v1::controller_service_server::ControllerServiceServer;
use thalweg_proto::internal::v1::group_log_service_server::GroupLogServiceServer;
use thalweg_proto::internal::v1::transaction_marker_service_server::TransactionMarkerServiceServer;
use thalweg_proto::v1::consumer_service_server::ConsumerServiceServer;
use thalweg_proto::v1::producer_service_server::ProducerServiceServer;
use thalweg_runtime::{GrpcServer, Shutdown};
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{
    BrokerId, ClusterId, CoordinatorId, ErrorCode, MetadataVersion, NodeId, PartitionId, Refusal, TopicId,
    TopicName, TopicPartition,
};
use tokio::sync::watch;

/// Two brokers and a controller, shared with the test.
#[derive(Clone)]
pub struct Fake(Arc<Shared>);

pub struct Shared {
    state: Mutex<MetadataImage>,
    commands: watch::Sender<Vec<(u64, Vec<u8>)>>,
    pub controller_address: Mutex<String>,
    /// The logs of the groups' shards, the same on every replica.
    pub logs: Mutex<BTreeMap<i32, Log>>,
    /// The logs of the transactions' shards.
    pub transaction_logs: Mutex<BTreeMap<i32, Log>>,
    /// The markers that partitions have taken, in order.
    pub markers: Mutex<Vec<(TopicPartition, TransactionMarker)>>,
    /// The errors for the next markers.
    pub marker_refusals: Mutex<VecDeque<ErrorCode>>,
    /// The newest coordinator epoch that a partition knows of a producer id.
    pub coordinator_epochs: Mutex<BTreeMap<(TopicPartition, i64), i32>>,
    /// The broker that does not respond to markers.
    pub markerless: watch::Sender<Option<BrokerId>>,
    pub marker_requests: AtomicUsize,
    /// The high watermarks of other partitions.
    pub ends: Mutex<BTreeMap<(String, i32), i64>>,
    /// The start offsets of other partitions, if brokers tell them.
    pub starts: Mutex<BTreeMap<(String, i32), i64>>,
    /// The errors for the next writes. These writes are not appended.
    pub refusals: Mutex<VecDeque<ErrorCode>>,
    /// If true, writes are appended but not acknowledged.
    pub silent: watch::Sender<bool>,
    /// Incremented to cut all write streams.
    pub cuts: watch::Sender<u64>,
    /// If true, reads of the shards' logs wait.
    pub unreadable: watch::Sender<bool>,
    pub fetches: AtomicUsize,
    pub questions: AtomicUsize,
    /// The highest number of batches of one shard that were in flight at the same time.
    pub max_in_flight: AtomicUsize,
    /// The error for streams that all shards share.
    pub append_stream_error: Mutex<Option<tonic::Code>>,
    /// If true, heartbeats get no response.
    pub deaf: AtomicBool,
    beats: AtomicU64,
    shutdown: Shutdown,
}

impl std::ops::Deref for Fake {
    type Target = Shared;
    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Fake {
    /// A cluster with two brokers and this number of shards. 0: without the topic for groups.
    pub async fn start(shards: i32) -> Fake {
        let shared = Shared {
            state: Mutex::default(),
            commands: watch::Sender::new(Vec::new()),
            controller_address: Mutex::default(),
            logs: Mutex::default(),
            transaction_logs: Mutex::default(),
            markers: Mutex::default(),
            marker_refusals: Mutex::default(),
            coordinator_epochs: Mutex::default(),
            markerless: watch::Sender::new(None),
            marker_requests: AtomicUsize::new(0),
            ends: Mutex::default(),
            starts: Mutex::default(),
            refusals: Mutex::default(),
            silent: watch::Sender::new(false),
            cuts: watch::Sender::new(0),
            unreadable: watch::Sender::new(false),
            fetches: AtomicUsize::new(0),
            questions: AtomicUsize::new(0),
            max_in_flight: AtomicUsize::new(0),
            append_stream_error: Mutex::default(),
            deaf: AtomicBool::new(false),
            beats: AtomicU64::new(0),
            shutdown: Shutdown::new(),
        };
        let fake = Fake(Arc::new(shared));
        let init = InitCluster { cluster_id: ClusterId("the-cluster".into()), feature_level: FEATURE_LEVEL };
        fake.propose(Command::InitCluster(init)).unwrap();
        let address = fake.serve_controller().await;
        let put = PutController { id: NodeId(1), endpoint: address.parse().unwrap() };
        fake.propose(Command::PutController(put)).unwrap();
        *fake.controller_address.lock() = address;
        for id in 0..2 {
            fake.add_broker(id).await;
        }
        if shards > 0 {
            fake.create(OFFSETS_TOPIC, shards, true);
        }
        fake
    }

    async fn serve_controller(&self) -> String {
        let listener = thalweg_runtime::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let controller = FakeController { fake: self.clone() };
        let server = GrpcServer::builder("controller")
            .service(ControllerServiceServer::new(controller))
            .build()
            .unwrap();
        tokio::spawn(server.serve_listener(listener, self.shutdown.clone()));
        address
    }

    async fn add_broker(&self, id: i32) {
        let listener = thalweg_runtime::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let broker = FakeBroker { fake: self.clone(), id: BrokerId(id) };
        let server = GrpcServer::builder("broker-internal")
            .service(GroupLogServiceServer::new(broker.clone()))
            .service(ProducerServiceServer::new(broker.clone()))
            .service(TransactionMarkerServiceServer::new(broker.clone()))
            .service(ConsumerServiceServer::new(broker))
            .build()
            .unwrap();
        tokio::spawn(server.serve_listener(listener, self.shutdown.clone()));
        let id = BrokerId(id);
        let register = RegisterBroker {
            id,
            cluster_id: None,
            incarnation: [1; 16],
            // No connection is ever made to this address.
            endpoint: "127.0.0.1:1".parse().unwrap(),
            internal_endpoint: address.parse().unwrap(),
            rack: None,
            log_dirs: vec![format!("dir-{id}")],
            clean_shutdown_epoch: None,
            damaged: false,
            requires_access: false,
            kafka_endpoints: Vec::new(),
        };
        self.propose(Command::RegisterBroker(register)).unwrap();
        self.unfence(id.get());
    }

    pub fn propose(&self, command: Command) -> Result<(u64, Response), Refusal> {
        let mut image = self.state.lock();
        let version = MetadataVersion(image.version().get() + 1);
        let outcome = apply(&mut image, version, &command);
        let encoded = codec::encode_command(&command).unwrap();
        self.commands.send_modify(|commands| commands.push((version.get(), encoded)));
        outcome.map(|response| (version.get(), response))
    }

    pub fn image(&self) -> MetadataImage {
        self.state.lock().clone()
    }

    /// Creates a topic on both brokers. Broker 0 leads.
    pub fn create(&self, name: &str, partitions: i32, internal: bool) {
        let mut id = [0; 16];
        id[..name.len().min(16)].copy_from_slice(&name.as_bytes()[..name.len().min(16)]);
        let replicas = vec![vec![BrokerId(0), BrokerId(1)]; usize::try_from(partitions).unwrap()];
        let create = CreateTopic {
            name: TopicName::new(name).unwrap(),
            id: TopicId(id),
            placement: PlacementSpec::Explicit(replicas),
            overrides: Default::default(),
            seed: 0,
            internal,
        };
        self.propose(Command::CreateTopic(create)).unwrap();
    }

    fn broker(&self, id: i32) -> BrokerRef {
        let epoch = self.image().broker(BrokerId(id)).unwrap().epoch;
        BrokerRef { id: BrokerId(id), epoch }
    }

    /// Fences a broker. The other one leads all partitions.
    pub fn fence(&self, broker: i32) {
        self.propose(Command::FenceBroker(self.broker(broker))).unwrap();
    }

    pub fn unfence(&self, broker: i32) {
        self.propose(Command::UnfenceBroker(self.broker(broker))).unwrap();
    }

    /// Fences a coordinator.
    pub fn fence_coordinator(&self, id: i32) {
        let id = CoordinatorId(id);
        let epoch = self.image().coordinator(id).unwrap().epoch;
        self.propose(Command::FenceCoordinator(CoordinatorRef { id, epoch })).unwrap();
    }

    /// Registers a coordinator that does not run.
    pub fn register_ghost(&self, id: i32) {
        let register = RegisterCoordinator {
            id: CoordinatorId(id),
            cluster_id: None,
            incarnation: [9; 16],
            endpoint: "127.0.0.1:1".parse().unwrap(),
            rack: None,
        };
        self.propose(Command::RegisterCoordinator(register)).unwrap();
    }

    pub fn lease(&self, shard: i32) -> ShardLease {
        *self.image().lease(&shard_at(shard)).unwrap()
    }

    pub fn leader_of(&self, shard: i32) -> BrokerId {
        self.image().partition(&shard_at(shard)).unwrap().leader
    }

    /// The logs of the shards of that topic.
    fn logs_of(&self, shard: &TopicPartition) -> &Mutex<BTreeMap<i32, Log>> {
        if shard.topic.as_str() == OFFSETS_TOPIC { &self.logs } else { &self.transaction_logs }
    }

    /// The number of batches in a shard's log.
    pub fn batches(&self, shard: i32) -> usize {
        self.logs.lock().get(&shard).map_or(0, Log::batches)
    }

    /// Cuts all write streams to the brokers.
    pub fn cut(&self) {
        self.cuts.send_modify(|cuts| *cuts += 1);
    }
}

pub fn shard_at(shard: i32) -> TopicPartition {
    at(OFFSETS_TOPIC, shard)
}

pub fn at(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic).unwrap(), PartitionId(partition))
}
