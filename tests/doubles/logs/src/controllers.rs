//! [`MemoryControllers`]: the metadata, the clock and the configuration of a cluster with one broker.

use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::config::{BrokerLimits, Intervals, LogsConfig};
use thalweg_cluster_logs::local::{ControllerCalls, InternalTopic};
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_metadata::backup::BackupChange;
use thalweg_metadata::command::{
    AllocateProducerIds, BeginLeadership, BrokerRef, CreateTopic, DeleteTopic, InitCluster, PlacementSpec,
    RegisterBroker, TopicRef,
};
use thalweg_metadata::mirror::MirrorCommand;
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_metadata::{Command, LeadershipId, Response, dry_run};
use thalweg_partition::replicas::ReplicaManager;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::AccessChange;
use thalweg_types::internal_topics::{DELAYED_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, is_reserved};
use thalweg_types::limits::PRODUCER_ID_BLOCK;
use thalweg_types::{BrokerId, Clock, ClusterId, Endpoint, MetadataVersion, Timestamp, TopicId, TopicName};
use tokio::time::Instant;

/// The only broker of a cluster in memory.
pub const BROKER_ID: BrokerId = BrokerId(1);

/// The time at which a cluster in memory starts.
pub const START_TIME: Timestamp = Timestamp(1_800_000_000_000);

/// Controllers in the process. The broker has each change when its call returns.
/// The internal topics that they create have one partition.
pub struct MemoryControllers {
    pub(super) metadata: Arc<MetadataStore>,
    pub(super) clock: Arc<ClusterClock>,
    /// The replicas that follow the metadata. The lock is held during a change.
    replicas: Mutex<Option<Arc<ReplicaManager>>>,
}

impl MemoryControllers {
    /// Founds a cluster with an active broker.
    pub(super) fn new(
        cluster_id: ClusterId,
        feature_level: u16,
        replicas: Option<Arc<ReplicaManager>>,
    ) -> MemoryControllers {
        let clock = Arc::new(ClusterClock::new(Arc::new(TokioClock { started: Instant::now() })));
        clock.heard(Some(clock.now().as_millis()), Instant::now());
        let controllers =
            MemoryControllers { metadata: Arc::default(), clock, replicas: Mutex::new(replicas) };

        let endpoint = Endpoint::new("broker.invalid", 1).expect("the endpoint is valid");
        let registration = RegisterBroker {
            id: BROKER_ID,
            cluster_id: Some(cluster_id.clone()),
            incarnation: [1; 16],
            endpoint: endpoint.clone(),
            internal_endpoint: endpoint,
            rack: None,
            log_dirs: vec!["memory".to_owned()],
            clean_shutdown_epoch: None,
            damaged: false,
            requires_access: false,
            kafka_endpoints: Vec::new(),
        };
        controllers.apply(Command::InitCluster(InitCluster { cluster_id, feature_level }));
        controllers.apply(Command::BeginLeadership(BeginLeadership { id: LeadershipId(rand::random()) }));
        controllers.apply(Command::RegisterBroker(registration));
        controllers.apply(Command::UnfenceBroker(controllers.broker()));
        controllers
    }

    /// Applies a command that must succeed.
    pub fn apply(&self, command: Command) {
        self.try_apply(command).expect("the controllers accept the command");
    }

    pub(super) fn try_apply(&self, command: Command) -> Result<Response, ApiError> {
        let replicas = self.replicas.lock();
        let (response, image) = dry_run(&self.metadata.snapshot(), &command)?;
        let image = Arc::new(image);
        self.metadata.publish(Arc::clone(&image));
        if let Some(replicas) = replicas.as_ref() {
            replicas.reconcile(&image, &self.clock);
        }
        Ok(response)
    }

    /// The broker's registration.
    pub fn broker(&self) -> BrokerRef {
        let image = self.metadata.snapshot();
        BrokerRef { id: BROKER_ID, epoch: image.broker(BROKER_ID).expect("the broker is registered").epoch }
    }

    pub(super) fn create_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> TopicId {
        let id = TopicId(rand::random());
        self.apply(Command::CreateTopic(CreateTopic {
            name: TopicName::new(name).expect("the topic's name is valid"),
            id,
            placement: PlacementSpec::Counts { partitions, replication_factor: 1 },
            overrides: settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
            seed: 0,
            internal: is_reserved(name),
        }));
        id
    }

    pub(super) fn delete_topic(&self, name: &str) {
        let name = TopicName::new(name).expect("the topic's name is valid");
        self.apply(Command::DeleteTopic(DeleteTopic { topic: TopicRef::Name(name) }));
    }
}

impl ControllerCalls for MemoryControllers {
    fn current_version(&self) -> CallFuture<'_, MetadataVersion> {
        Box::pin(async move { Ok(self.metadata.snapshot().version()) })
    }

    fn is_confirmed(&self) -> bool {
        true
    }

    fn change_mirror(&self, command: MirrorCommand, _: Duration) -> CallFuture<'_, MetadataVersion> {
        let applied = self.try_apply(Command::Mirror(command)).map(|_| self.metadata.snapshot().version());
        Box::pin(std::future::ready(applied))
    }

    fn change_access(&self, changes: Vec<AccessChange>, _: Duration) -> CallFuture<'_, MetadataVersion> {
        let applied =
            self.try_apply(Command::ChangeAccess(changes)).map(|_| self.metadata.snapshot().version());
        Box::pin(async { applied })
    }

    fn change_backup(&self, change: BackupChange, _: Duration) -> CallFuture<'_, MetadataVersion> {
        let applied = self.try_apply(Command::Backup(change)).map(|_| self.metadata.snapshot().version());
        Box::pin(async { applied })
    }

    fn set_aside_data(&self, _: Duration) -> CallFuture<'_, v1::ListSetAsideResponse> {
        Box::pin(async { Ok(v1::ListSetAsideResponse::default()) })
    }

    fn may_have_old_data(&self, _: Duration) -> CallFuture<'_, bool> {
        Box::pin(async { Ok(false) })
    }

    fn create_internal_topic(&self, topic: InternalTopic, _: Duration) -> CallFuture<'_, MetadataVersion> {
        let name = match topic {
            InternalTopic::Transactions => TRANSACTIONS_TOPIC,
            InternalTopic::Delayed => DELAYED_TOPIC,
            InternalTopic::Schemas { .. } => SCHEMAS_TOPIC,
        };
        Box::pin(async move {
            if self.metadata.partition_count(name).is_none() {
                self.create_topic(name, 1, &FIXED_SETTINGS);
            }
            Ok(self.metadata.snapshot().version())
        })
    }

    fn allocate_producer_ids(&self, _: BrokerId, _: Duration) -> CallFuture<'_, Range<i64>> {
        Box::pin(async move {
            let wanted = AllocateProducerIds { broker: self.broker(), count: PRODUCER_ID_BLOCK };
            let Response::ProducerIds(block) = self.try_apply(Command::AllocateProducerIds(wanted))? else {
                unreachable!("the command returns a block of ids");
            };
            let first = block.first.get();
            Ok(first..first + i64::from(block.count))
        })
    }
}

/// The configuration of a broker that has no settings of its own.
pub(super) fn default_config() -> LogsConfig {
    let intervals = Intervals {
        controller_call: Duration::from_secs(5),
        answer_grace: Duration::from_secs(3),
        marker_delay: Duration::from_millis(5),
        metadata_wait: Duration::from_secs(30),
    };
    LogsConfig { node_id: BROKER_ID, rack: None, limits: BrokerLimits::default(), intervals }
}

/// A wall clock that follows tokio's time.
struct TokioClock {
    started: Instant,
}

impl Clock for TokioClock {
    fn now(&self) -> Timestamp {
        START_TIME.saturating_add_millis(self.started.elapsed().as_millis().try_into().unwrap_or(i64::MAX))
    }
}
