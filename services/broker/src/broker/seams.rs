//! The clock, disks and network of a broker. A simulation replaces them with its own.

use crate::BackupStore;
use crate::access::AccessMode;
use crate::config::{BrokerConfig, HttpConfig, KafkaConfig};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use thalweg_object_store::{ObjectStore, StoreLocation};
use thalweg_partition::CommitMode;
use thalweg_partition::storage::{OsStorage, Storage};
use thalweg_runtime::tls::PortTls;
use thalweg_runtime::{Dialer, Incoming, ServerTls, SystemClock, bind};
use thalweg_types::{Clock, Timestamp};

use super::StartError;

/// The clock, disks and network for one run of a broker. [`Broker::start`](super::Broker::start) uses those
/// of the machine.
pub struct BrokerSeams {
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The disks.
    pub storage: Arc<dyn Storage>,
    /// The object store, if there is one. [`StoreConfig::location`](crate::StoreConfig::location) is ignored.
    pub objects: Option<Arc<dyn ObjectStore>>,
    /// The store for restore points. [`BackupConfig::location`](crate::BackupConfig::location) is ignored.
    pub backup: Option<BackupStore>,
    /// A further store for restores. [`BackupConfig::restore_from`](crate::BackupConfig::restore_from) is ignored.
    pub restore_from: Option<BackupStore>,
    /// Opens connections to controllers and other brokers.
    pub dialer: Dialer,
    /// The port for clients. [`BrokerConfig::listen`] is ignored.
    pub public: Port,
    /// The port for other services. [`BrokerConfig::internal_listen`] is ignored.
    pub internal: Port,
    /// The ports for Kafka's protocol that the configuration has. The external one is the second.
    pub kafka: Vec<Port>,
    /// The port for HTTP, if the configuration has one.
    pub http: Option<Port>,
    /// How the logs are synced. With [`CommitMode::Manual`] the broker runs the committers in a task, so that
    /// a simulation decides when they run.
    pub commit_mode: CommitMode,
}

/// A port that accepts connections.
#[derive(Debug)]
pub struct Port {
    /// The incoming connections.
    pub incoming: Incoming,
    /// The port's address. Others are told to connect to it unless the configuration sets another address.
    pub address: SocketAddr,
}

impl Port {
    fn listen(address: SocketAddr, nodelay: bool, tls: Option<PortTls>) -> Result<Port, StartError> {
        let listener = bind(address)?;
        let address = listener.local_addr().map_err(StartError::Address)?;
        Ok(Port { incoming: Incoming::from_listener(listener, nodelay).with_tls(tls), address })
    }

    /// Like [`Port::listen`]. With `or_free_port`, takes a free port if that fails.
    fn listen_or(
        address: SocketAddr,
        or_free_port: bool,
        nodelay: bool,
        tls: Option<PortTls>,
    ) -> Result<Port, StartError> {
        match Port::listen(address, nodelay, tls.clone()) {
            Err(_) if or_free_port => Port::listen(SocketAddr::new(address.ip(), 0), nodelay, tls),
            listening => listening,
        }
    }
}

impl BrokerSeams {
    /// Uses TCP on the configured addresses, and threads that sync the logs. Must be called inside a tokio
    /// runtime.
    pub fn new(
        config: &BrokerConfig,
        clock: Arc<dyn Clock>,
        storage: Arc<dyn Storage>,
    ) -> Result<BrokerSeams, StartError> {
        let (tls, nodelay) = (config.tls.as_ref(), config.server.tcp_nodelay);
        let checks_access = config.access.mode != AccessMode::Off;
        let public_tls = tls.map(|tls| tls.public_port().asking_clients(checks_access));
        let or_free_port = config.kafka.as_ref().is_some_and(|kafka| kafka.or_free_port);
        let kafka_port = |(address, _)| Port::listen_or(address, or_free_port, nodelay, public_tls.clone());
        let http_port = |http: &HttpConfig| {
            Port::listen_or(http.listen, http.or_free_port, nodelay, tls.map(ServerTls::web_port))
        };
        let objects = config.store.location.as_ref().map(StoreLocation::open).transpose();
        Ok(BrokerSeams {
            clock,
            storage,
            objects: objects.map_err(|error| StartError::ObjectStore(error.to_string()))?,
            backup: config.backup.location.as_ref().map(backup_store),
            restore_from: config.backup.restore_from.as_ref().map(backup_store),
            dialer: Dialer::tcp().with_tls(tls.map(ServerTls::client)),
            public: Port::listen(config.listen, nodelay, public_tls.clone())?,
            internal: Port::listen(config.internal_listen, nodelay, tls.map(ServerTls::internal_port))?,
            kafka: config
                .kafka
                .iter()
                .flat_map(KafkaConfig::ports)
                .map(kafka_port)
                .collect::<Result<_, _>>()?,
            http: config.http.as_ref().map(http_port).transpose()?,
            commit_mode: CommitMode::Threads,
        })
    }

    /// Uses the machine's clock, disks and network.
    pub fn machine(config: &BrokerConfig) -> Result<BrokerSeams, StartError> {
        BrokerSeams::new(config, Arc::new(WallClock), Arc::new(OsStorage::new()))
    }
}

/// A broker also starts while the store for backups is down.
fn backup_store(location: &StoreLocation) -> BackupStore {
    BackupStore { location: location.to_string().into(), objects: location.open_lazily() }
}

impl fmt::Debug for BrokerSeams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerSeams")
            .field("public", &self.public)
            .field("internal", &self.internal)
            .field("commit_mode", &self.commit_mode)
            .finish_non_exhaustive()
    }
}

/// The machine's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct WallClock;

impl Clock for WallClock {
    fn now(&self) -> Timestamp {
        Timestamp(SystemClock.now_millis())
    }
}
