//! A simulated broker: the real service on a simulated machine.

use super::store::SimStore;
use crate::credentials::ADMIN_TOKEN;
use crate::net;
use crate::workload::rack;
use crate::{determinism, net::ADDRESS};
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use thalweg_broker::replicas::ReplicaManager;
use thalweg_broker::{
    AccessConfig, AccessMode, BackupStore, Broker, BrokerConfig, BrokerSeams, Port, SecretHash,
};
use thalweg_controller_client::MetadataStore;
use thalweg_log::CommitMode;
use thalweg_runtime::Shutdown;
use thalweg_sim_disk::SimStorage;
use thalweg_types::{BrokerId, Clock, Timestamp};
use tokio::time::sleep;

/// Port for clients.
pub const PUBLIC_PORT: u16 = 9092;
/// Port for clients with Kafka's protocol.
pub const KAFKA_PORT: u16 = 9094;
/// Port for clients of the HTTP API. A broker has it together with that for Kafka's protocol.
pub const HTTP_PORT: u16 = 9095;
/// Port for other services.
pub const INTERNAL_PORT: u16 = 9093;
/// Time until a process that has ended by itself is started again, as a cluster manager does.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// The parts of a broker that survive a crash, and what the simulation may read.
#[derive(Clone)]
pub struct BrokerNode {
    id: i32,
    name: String,
    controllers: Vec<String>,
    /// Whether it has a port for Kafka's protocol.
    has_kafka: bool,
    /// Whether it checks the rights of callers.
    pub access: AccessMode,
    /// The object store, if the topics use one.
    pub store: Option<SimStore>,
    /// The store for restore points, if the run has one. A process keeps the store of its start.
    pub backup: Rc<RefCell<Option<SimStore>>>,
    /// A lower rate for replicas that catch up, in bytes per second.
    pub throttled_rate: Option<u64>,
    /// The size that the disk reports, in bytes.
    pub disk_size: Option<u64>,
    /// How long the first start waits, unless a fault restarts the machine earlier.
    pub joins_after: Rc<Cell<Option<Duration>>>,
    /// Set by a workload that makes its own faults: whether to start the process or to kill it.
    pub switch: Rc<Cell<Option<bool>>>,
    disk: Rc<RefCell<SimStorage>>,
    clock: SimClock,
    running: Rc<RefCell<Option<Running>>>,
    /// How many of its processes have become ready.
    processes: Rc<Cell<usize>>,
}

/// The parts of the running process that the simulation may read.
#[derive(Clone)]
pub struct Running {
    /// Distinguishes the processes of one broker.
    pub number: usize,
    /// The replicas.
    pub replicas: Arc<ReplicaManager>,
    /// The broker's view of the cluster metadata.
    pub metadata: Arc<MetadataStore>,
}

/// The simulated wall clock of one machine. Clones share the clock.
#[derive(Debug, Clone, Default)]
pub struct SimClock {
    /// Error of the clock in milliseconds.
    wrong_by: Arc<AtomicI64>,
}

impl SimClock {
    /// Sets the error of the clock in milliseconds. Negative: the clock is behind.
    pub fn set_wrong_by(&self, millis: i64) {
        self.wrong_by.store(millis, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn now(&self) -> Timestamp {
        Timestamp(determinism::wall_millis() + self.wrong_by.load(Ordering::Relaxed))
    }
}

impl BrokerNode {
    /// Creates a broker with an empty disk.
    pub fn new(id: i32, name: String, controllers: Vec<String>, has_kafka: bool, seed: u64) -> BrokerNode {
        let disk = Rc::new(RefCell::new(SimStorage::new(seed)));
        BrokerNode {
            id,
            name,
            controllers,
            has_kafka,
            access: AccessMode::Required,
            store: None,
            backup: Rc::default(),
            throttled_rate: None,
            disk_size: None,
            joins_after: Rc::default(),
            switch: Rc::default(),
            disk,
            clock: SimClock::default(),
            running: Rc::default(),
            processes: Rc::default(),
        }
    }

    /// Returns the wall clock.
    pub fn clock(&self) -> &SimClock {
        &self.clock
    }

    /// Returns the id.
    pub fn id(&self) -> BrokerId {
        BrokerId(self.id)
    }

    /// Returns the disk.
    pub fn disk(&self) -> SimStorage {
        self.disk.borrow().clone()
    }

    /// Sets the disk's time to the machine's clock, for the timestamps of new files.
    pub fn tick(&self) {
        self.disk.borrow().set_time(self.clock.now());
    }

    /// Replaces the disk with an empty one.
    pub fn replace_disk(&self, seed: u64) {
        self.disk.replace(SimStorage::new(seed));
    }

    /// Returns the process, if it is ready.
    pub fn running(&self) -> Option<Running> {
        self.running.borrow().clone()
    }

    /// Records that the process has ended.
    pub fn crashed(&self) {
        self.running.replace(None);
    }

    /// Runs the process, and restarts it whenever it ends by itself.
    pub async fn run(self) -> turmoil::Result {
        self.crashed();
        if let Some(delay) = self.joins_after.take() {
            sleep(delay).await;
        }
        if let Some(size) = self.disk_size {
            self.disk().set_size(size);
        }
        loop {
            if let Err(error) = self.run_once().await {
                tracing::warn!(target: "thalweg_simulation", node = self.name, error, "broker ended");
            }
            self.crashed();
            sleep(RESTART_PAUSE).await;
        }
    }

    async fn run_once(&self) -> Result<(), String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let mut config =
            BrokerConfig::new(BrokerId(self.id), self.controllers.clone(), vec![PathBuf::from("/data")]);
        config.access = AccessConfig {
            mode: self.access,
            super_users: Vec::new(),
            oidc: None,
            ignores_other_brokers: false,
            admin_token: (self.access != AccessMode::Off).then(|| SecretHash::of(ADMIN_TOKEN)),
        };
        config.rack = Some(rack(self.id.unsigned_abs().into()));
        // The writers of one broker in three must sometimes wait for its disk.
        if self.id % 3 == 0 {
            config.max_unsynced_bytes = 32 << 10;
        }
        // Two brokers in three watch the partitions of all members that poll.
        if self.id % 3 != 1 {
            config.limits.min_watched_partitions = 1;
        }
        if let Some(rate) = self.throttled_rate {
            config.replication.throttled_rate = rate;
        }
        // A sweep follows 30 s after a commit.
        config.store.interval = Duration::from_millis(500);
        config.backup.interval = Some(Duration::from_secs(15));
        // This is longer than the delay of a late write to the store.
        config.backup.retention = Duration::from_secs(45);
        // Messages take much longer than in a real network.
        config.intervals.marker_delay = Duration::from_millis(400);
        config.advertise = Some(format!("{}:{PUBLIC_PORT}", self.name));
        config.internal_advertise = Some(format!("{}:{INTERNAL_PORT}", self.name));
        let port = async |number| {
            let incoming = net::listen(number).await.map_err(|error| text(&error))?;
            Ok::<Port, String>(Port { incoming, address: (ADDRESS, number).into() })
        };
        let backup = self.backup.borrow().clone();
        let seams = BrokerSeams {
            kafka: if self.has_kafka { vec![port(KAFKA_PORT).await?] } else { Vec::new() },
            http: if self.has_kafka { Some(port(HTTP_PORT).await?) } else { None },
            clock: Arc::new(self.clock.clone()),
            storage: Arc::new(self.disk()),
            objects: self.store.clone().map(|store| Arc::new(store) as _),
            backup: backup
                .map(|store| BackupStore { location: "simulation".into(), objects: Arc::new(store) }),
            restore_from: None,
            dialer: net::dialer(),
            public: port(PUBLIC_PORT).await?,
            internal: port(INTERNAL_PORT).await?,
            commit_mode: CommitMode::Manual,
        };
        let broker =
            Broker::start_with(config, seams, Shutdown::new()).await.map_err(|error| text(&error))?;
        let (replicas, metadata) = (Arc::clone(broker.replicas()), Arc::clone(broker.metadata()));
        self.processes.set(self.processes.get() + 1);
        self.running.replace(Some(Running { number: self.processes.get(), replicas, metadata }));
        broker.join().await.map_err(|error| text(&error))
    }
}
