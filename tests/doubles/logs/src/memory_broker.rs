//! [`MemoryBroker`]: the real partition engine on a disk in memory.

use super::controllers::{BROKER_ID, MemoryControllers, START_TIME, default_config};
use futures_util::FutureExt;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::hooks::WriteHooks;
use thalweg_cluster_logs::{ClusterLogs, LocalBroker};
use thalweg_metadata::Command;
use thalweg_object_store::ObjectStore;
use thalweg_partition::connections::Connections;
use thalweg_partition::replicas::ReplicaManager;
use thalweg_partition::tier::{self, BrokerTier, TierContext};
use thalweg_partition::{CommitMode, Engine, LogManager, LogManagerConfig, recovery, repair, upkeep};
use thalweg_runtime::{Dialer, Shutdown, Supervisor, blocking};
use thalweg_sim_disk::SimStorage;
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::{ClusterId, TopicId};
use tokio::sync::{Notify, watch};

/// The memory for reads from the object store.
const TIER_MEMORY_BYTES: usize = 256 << 20;
/// The interval of uploads and retention.
const TIER_INTERVAL: Duration = Duration::from_secs(1);

/// A cluster of one broker, for a runtime with one thread. Syncs take no time. It has no log cleaner, and it
/// cannot connect to other servers. Its tasks run until its shutdown or the end of the runtime.
pub struct MemoryBroker {
    local: Arc<LocalBroker>,
    controllers: Arc<MemoryControllers>,
    supervisor: Supervisor,
}

impl MemoryBroker {
    /// Starts a broker without an object store and without retention.
    pub async fn start() -> MemoryBroker {
        MemoryBroker::start_with_id("memory").await
    }

    /// Like [`start`](Self::start), for tests with several clusters.
    pub async fn start_with_id(cluster_id: &str) -> MemoryBroker {
        MemoryBroker::new(ClusterId(cluster_id.into()), FEATURE_LEVEL, None)
    }

    /// Like [`start`](Self::start), with another feature level than the newest.
    pub async fn start_at_level(feature_level: u16) -> MemoryBroker {
        MemoryBroker::new(ClusterId("memory".into()), feature_level, None)
    }

    /// Starts a broker with an object store. Uploads and retention run once per second.
    pub async fn start_with_store(cluster_id: &str, objects: Arc<dyn ObjectStore>) -> MemoryBroker {
        let cluster_id = ClusterId(cluster_id.into());
        let tier = BrokerTier::new(objects, cluster_id.clone(), TIER_MEMORY_BYTES, TIER_INTERVAL);
        let broker = MemoryBroker::new(cluster_id, FEATURE_LEVEL, Some(tier));
        let engine = &broker.local.engine;
        let housekeeping = upkeep::housekeeping(
            Arc::clone(engine.replicas.logs()),
            Arc::clone(&engine.clock),
            TIER_INTERVAL,
            engine.shutdown.clone(),
        );
        broker.supervisor.spawn_critical("housekeeping", housekeeping);
        // A restored partition leads only after the repair has moved its log to the end of the tier.
        broker.supervisor.spawn_critical("repair", repair::repair_logs(Arc::clone(&broker.local.tier)));
        broker.supervisor.spawn_critical("tier", tier::run(Arc::clone(&broker.local.tier)));
        broker
    }

    fn new(cluster_id: ClusterId, feature_level: u16, tier: Option<Arc<BrokerTier>>) -> MemoryBroker {
        blocking::run_inline_on_this_thread();
        let config = default_config();
        let shutdown = Shutdown::new();
        let supervisor = Supervisor::new(shutdown.clone());
        let logs = open_logs(cluster_id.clone());
        supervisor.spawn_critical("commits", sync_logs(Arc::clone(&logs), shutdown.clone()));

        let replicas = Arc::new(ReplicaManager::new(BROKER_ID, logs).with_tier(tier));
        let controllers =
            Arc::new(MemoryControllers::new(cluster_id, feature_level, Some(Arc::clone(&replicas))));
        let engine = Arc::new(Engine {
            me: BROKER_ID,
            metadata: Arc::clone(&controllers.metadata),
            replicas,
            clock: Arc::clone(&controllers.clock),
            problems: Arc::default(),
            connections: Arc::new(Connections::new(Dialer::from_fn(refuse_connection))),
            isr_checks: Default::default(),
            hand_overs: Default::default(),
            bulk_reads: Arc::default(),
            drop_damaged_records: Vec::new(),
            scanned: Default::default(),
            answer_grace: config.intervals.answer_grace,
            cross_rack: Default::default(),
            shutdown,
        });
        let tier = tier_context(Arc::clone(&engine), Arc::clone(&controllers));
        let local = Arc::new(LocalBroker::new(config, engine, controllers.clone(), tier));
        MemoryBroker { local, controllers, supervisor }
    }

    /// The broker.
    pub fn local(&self) -> Arc<LocalBroker> {
        Arc::clone(&self.local)
    }

    /// The supervisor of its tasks.
    pub fn supervisor(&self) -> &Supervisor {
        &self.supervisor
    }

    /// The controllers, for any other change of the metadata.
    pub fn controllers(&self) -> &MemoryControllers {
        &self.controllers
    }

    /// The cluster's logs, with these features in their writes.
    pub fn logs(&self, hooks: WriteHooks) -> Arc<ClusterLogs> {
        Arc::new(ClusterLogs::new(self.local(), hooks))
    }

    /// Creates a topic. It is internal if it has the name of an internal topic.
    pub fn create_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> TopicId {
        self.controllers.create_topic(name, partitions, settings)
    }

    /// Deletes a topic.
    pub fn delete_topic(&self, name: &str) {
        self.controllers.delete_topic(name);
    }

    /// Fences the broker, so that no partition has a leader.
    pub fn fence(&self) {
        self.controllers.apply(Command::FenceBroker(self.controllers.broker()));
    }

    /// Lets the broker lead all partitions again, in new leader epochs.
    pub fn unfence(&self) {
        self.controllers.apply(Command::UnfenceBroker(self.controllers.broker()));
    }

    /// Ends the leadership of all partitions, and begins a new one.
    pub fn restart_leaderships(&self) {
        self.fence();
        self.unfence();
    }
}

fn open_logs(cluster_id: ClusterId) -> Arc<LogManager> {
    let mut config = LogManagerConfig::new(vec!["/data".into()], cluster_id, BROKER_ID);
    config.commit_mode = CommitMode::Manual;
    let opened = recovery::open_logs(Arc::new(SimStorage::new(0)), config, &Arc::default(), START_TIME);
    let (logs, _) = opened.expect("an empty disk can be opened");
    logs
}

/// Like [`upkeep::run_committers`], without its random delays.
async fn sync_logs(logs: Arc<LogManager>, shutdown: Shutdown) {
    let requested = Arc::new(Notify::new());
    let notify = Arc::clone(&requested);
    logs.on_sync_request(Arc::new(move || notify.notify_one()));
    loop {
        logs.run_committers();
        tokio::select! {
            () = requested.notified() => {}
            () = shutdown.triggered() => return,
        }
    }
}

async fn refuse_connection(_address: String) -> io::Result<tokio::io::DuplexStream> {
    Err(io::ErrorKind::ConnectionRefused.into())
}

fn tier_context(engine: Arc<Engine>, controllers: Arc<MemoryControllers>) -> TierContext {
    let (_, own_epoch) = watch::channel(Some(controllers.broker().epoch));
    let propose = move |change| {
        let controllers = Arc::clone(&controllers);
        async move { controllers.try_apply(Command::Tier(change)).map(drop) }.boxed()
    };
    TierContext { engine, own_epoch, propose: Box::new(propose), before_upload: None }
}
