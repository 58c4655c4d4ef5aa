//! The configuration of a broker. `main` reads it once and passes it by value.

use crate::access::{AccessConfig, AccessMode};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
pub use thalweg_cluster_logs::config::{
    BrokerLimits, DEFAULT_FETCH_ANSWERS_BYTES, DEFAULT_FETCH_SESSIONS_BYTES, DEFAULT_HALF_RECEIVED_BYTES,
    DEFAULT_IN_FLIGHT_BYTES, DEFAULT_MAX_CHUNK_BYTES, DEFAULT_MAX_FETCH_BYTES, DEFAULT_MAX_INFLATED_BYTES,
    DEFAULT_MAX_REQUEST_BYTES, DEFAULT_PARTITION_FETCH_BYTES, DEFAULT_STREAM_IN_FLIGHT_BYTES,
    DEFAULT_STREAM_IN_FLIGHT_REQUESTS,
};
use thalweg_cluster_logs::config::{Intervals, LogsConfig};
use thalweg_object_store::StoreLocation;
pub use thalweg_partition::upkeep::{
    CleanerConfig, DEFAULT_CLEANER_BACKOFF, DEFAULT_CLEANER_THREADS, MAX_CLEANER_THREADS,
};
use thalweg_runtime::config::HostPort;
use thalweg_runtime::{ServerConfig, ServerTls};
use thalweg_types::backoff::Backoff;
use thalweg_types::{BrokerId, ClusterId, TopicName};

/// How many bytes of stored records are checked each second, unless another rate is configured.
pub const DEFAULT_SCAN_RATE: u64 = 8 << 20;
pub use thalweg_partition::{DEFAULT_MAX_MESSAGE_IDS, DEFAULT_MAX_UNSYNCED_BYTES};
/// All settings of a broker.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    /// The broker's id. It is unique in the cluster and never changes.
    pub node_id: BrokerId,
    /// The address that the broker listens on for clients. Port 0 takes a free port.
    pub listen: SocketAddr,
    /// The `host:port` that clients are told to connect to. Default: the address of the listener, which only
    /// works if clients can reach the broker under that address.
    pub advertise: Option<String>,
    /// The address that the broker listens on for other services. Port 0 takes a free port.
    pub internal_listen: SocketAddr,
    /// The `host:port` that other services are told to connect to. Default: the host of `advertise` with the
    /// port of the internal listener, or the address of that listener.
    pub internal_advertise: Option<String>,
    /// The addresses of the controllers, each as `host:port`. At least one.
    pub controllers: Vec<String>,
    /// The data directories. At least one. Each partition lives in one of them.
    pub data_dirs: Vec<PathBuf>,
    /// The rack or zone of the broker. Default: none.
    pub rack: Option<String>,
    /// The only cluster that the broker may join. Default: the cluster that the controllers name. The data
    /// directories then store the id of that cluster.
    pub cluster_id: Option<ClusterId>,
    /// The limits on what callers may ask for.
    pub limits: BrokerLimits,
    /// How followers replicate, and when they count as in sync.
    pub replication: ReplicationConfig,
    /// How logs are compacted.
    pub cleaner: CleanerConfig,
    /// How many bytes of stored records are checked each second. This finds damage while another replica
    /// still has the records. 0 turns the check off.
    pub scan_rate: u64,
    /// The most bytes of all logs that are not synced. From half of it on, writers are slowed down.
    pub max_unsynced_bytes: u64,
    /// The most message ids that the partitions of this broker remember together.
    pub max_message_ids: u64,
    /// Topics whose damaged records are given up if no replica that answers has them.
    pub drop_damaged_records: Vec<TopicName>,
    /// Intervals and timeouts.
    pub intervals: BrokerIntervals,
    /// The HTTP/2 and connection limits of both ports. Those for each address apply only to the port for
    /// clients.
    pub server: ServerConfig,
    /// Encrypts connections. Default: none are encrypted.
    pub tls: Option<ServerTls>,
    /// Who may do what. Default: everyone may do everything.
    pub access: AccessConfig,
    /// The port for Kafka's protocol. Default: there is none.
    pub kafka: Option<KafkaConfig>,
    /// The port for the web console and the HTTP API. Default: there is none.
    pub http: Option<HttpConfig>,
    /// The object store for old records.
    pub store: StoreConfig,
    /// The object stores and the schedule of backups.
    pub backup: BackupConfig,
}

/// The backups of a cluster. All its brokers need the same values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    /// The store to which restore points are written. Default: there is none.
    pub location: Option<StoreLocation>,
    /// A further store from which restores read.
    pub restore_from: Option<StoreLocation>,
    /// The time between two scheduled points, at least 100 ms. `None`: points are only taken on request.
    pub interval: Option<Duration>,
    /// How far back a restore can go.
    pub retention: Duration,
}

impl Default for BackupConfig {
    fn default() -> BackupConfig {
        BackupConfig {
            location: None,
            restore_from: None,
            interval: Some(Duration::from_secs(5 * 60)),
            retention: Duration::from_secs(7 * 24 * 3600),
        }
    }
}

/// The object store for topics with `remote.storage.enable`. All brokers of a cluster need the same values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreConfig {
    /// Where it is. Default: there is none.
    pub location: Option<StoreLocation>,
    /// Whether new topics use it, unless they are compacted or their settings say otherwise.
    pub is_default: bool,
    /// The memory for records that are read from it, in bytes.
    pub cache_bytes: usize,
    /// How many partitions upload at the same time. At least 1.
    pub uploads: usize,
    /// How often each partition looks for closed segments and expired records. All other work follows a multiple of it.
    pub interval: Duration,
}

impl Default for StoreConfig {
    fn default() -> StoreConfig {
        StoreConfig {
            location: None,
            is_default: false,
            cache_bytes: 256 << 20,
            uploads: 4,
            interval: Duration::from_secs(10),
        }
    }
}

/// A port for the web console and the HTTP API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpConfig {
    /// The address to listen on. Port 0 takes a free port.
    pub listen: SocketAddr,
    /// Whether a free port is taken if that of `listen` is in use.
    pub or_free_port: bool,
    /// The host names that requests may have, besides IP addresses, `localhost` and the advertised host. `*` allows
    /// all.
    pub hosts: Vec<String>,
    /// The origins whose pages may use the HTTP API, as browsers write them.
    pub origins: Vec<String>,
    /// A path that a proxy leaves before the paths of requests. May be empty.
    pub path_prefix: String,
}

/// A port for Kafka's protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaConfig {
    /// The address to listen on. Port 0 takes a free port.
    pub listen: SocketAddr,
    /// Whether a free port is taken if that of `listen` is in use.
    pub or_free_port: bool,
    /// The `host:port` that Kafka's clients are told to connect to. Default: the host of
    /// [`BrokerConfig::advertise`] with the port of the listener, or the address of the listener.
    pub advertise: Option<String>,
    /// Whether a topic is created when a client asks for it and allows that.
    pub auto_create_topics: bool,
    /// A second port, for clients in another network: its address, and the `host:port` that they are told to
    /// connect to. Clients learn the addresses of the kind of port that they have called.
    pub external: Option<(SocketAddr, String)>,
}

impl KafkaConfig {
    /// The address of each port, with the one to advertise if that is set.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (SocketAddr, Option<&String>)> {
        let external = self.external.iter().map(|(listen, advertise)| (*listen, Some(advertise)));
        [(self.listen, self.advertise.as_ref())].into_iter().chain(external)
    }
}

impl BrokerConfig {
    /// What makes the broker unsafe in an open network, one sentence each. None if only this machine can
    /// reach it.
    pub fn security_warnings(&self) -> Vec<&'static str> {
        let mut ports = [self.listen, self.internal_listen]
            .into_iter()
            .chain(self.kafka.iter().flat_map(KafkaConfig::ports).map(|(listen, _)| listen))
            .chain(self.http.iter().map(|http| http.listen));
        if ports.all(|port| port.ip().is_loopback()) {
            return Vec::new();
        }
        let unencrypted = match &self.tls {
            None => Some("connections are not encrypted; turn on TLS (docs/guides/secure.md)"),
            Some(tls) => (!tls.is_required()).then_some(
                "TLS is permissive, so the ports between servers accept everyone; require TLS (docs/guides/secure.md)",
            ),
        };
        let open = (self.access.mode != AccessMode::Required).then_some(
            "everyone who reaches the broker may read, change and delete everything; turn on access control \
             (docs/guides/access-control.md)",
        );
        unencrypted.into_iter().chain(open).collect()
    }

    /// A configuration with default values that listens on free loopback ports.
    pub fn new(node_id: BrokerId, controllers: Vec<String>, data_dirs: Vec<PathBuf>) -> BrokerConfig {
        BrokerConfig {
            node_id,
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            internal_listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            internal_advertise: None,
            controllers,
            data_dirs,
            rack: None,
            cluster_id: None,
            limits: BrokerLimits::default(),
            replication: ReplicationConfig::default(),
            cleaner: CleanerConfig::default(),
            scan_rate: DEFAULT_SCAN_RATE,
            max_unsynced_bytes: DEFAULT_MAX_UNSYNCED_BYTES,
            max_message_ids: DEFAULT_MAX_MESSAGE_IDS,
            drop_damaged_records: Vec::new(),
            intervals: BrokerIntervals::default(),
            server: ServerConfig::default(),
            tls: None,
            access: AccessConfig::default(),
            kafka: None,
            http: None,
            store: StoreConfig::default(),
            backup: BackupConfig::default(),
        }
    }

    /// The settings that the logs and the features need.
    pub(crate) fn of_logs(&self) -> LogsConfig {
        let BrokerIntervals { controller_call, answer_grace, marker_delay, metadata_wait, .. } =
            self.intervals;
        LogsConfig {
            node_id: self.node_id,
            rack: self.rack.clone(),
            limits: self.limits,
            intervals: Intervals { controller_call, answer_grace, marker_delay, metadata_wait },
        }
    }

    /// Checks everything that can be checked without access to disks or the network.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let wrong = |setting, problem| Err(ConfigError { setting, problem });
        if self.node_id.get() < 0 {
            return wrong("node_id", "must not be negative".to_owned());
        }
        if self.controllers.is_empty() {
            return wrong("controllers", "name at least one controller as host:port".to_owned());
        }
        if let Some(bad) = self.controllers.iter().find(|address| !HostPort::is_valid(address)) {
            return wrong("controllers", format!("{bad:?} is not host:port"));
        }
        if let Some(bad) = self.advertise.iter().find(|address| !HostPort::is_valid(address)) {
            return wrong("advertise", format!("{bad:?} is not host:port"));
        }
        if let Some(bad) = self.internal_advertise.iter().find(|address| !HostPort::is_valid(address)) {
            return wrong("internal_advertise", format!("{bad:?} is not host:port"));
        }
        if let Some(bad) = self
            .kafka
            .iter()
            .flat_map(KafkaConfig::ports)
            .filter_map(|(_, advertise)| advertise)
            .find(|address| !HostPort::is_valid(address))
        {
            return wrong("kafka.advertise", format!("{bad:?} is not host:port"));
        }
        if self.data_dirs.is_empty() {
            return wrong("data_dirs", "name at least one folder".to_owned());
        }
        if !(Duration::from_millis(10)..=Duration::from_secs(3600)).contains(&self.store.interval) {
            return wrong("store.interval", "must be between 10 ms and one hour".to_owned());
        }
        let backup_intervals = Duration::from_millis(100)..=Duration::from_secs(365 * 24 * 3600);
        if self.backup.interval.is_some_and(|interval| !backup_intervals.contains(&interval)) {
            return wrong("backup.interval", "must be between 100 ms and one year".to_owned());
        }
        if self.store.is_default && self.store.location.is_none() {
            return wrong("store.is_default", "needs an object store".to_owned());
        }
        if let Some(setting) = self.limits.first_zero() {
            return wrong(setting, "must be above 0".to_owned());
        }
        self.replication.validate()?;
        self.cleaner.validate().map_err(|(setting, problem)| ConfigError { setting, problem })?;
        self.intervals.validate()
    }
}

/// A setting with an unusable value. A retry does not help.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("broker setting `{setting}`: {problem}")]
pub struct ConfigError {
    /// The name of the field in [`BrokerConfig`].
    pub setting: &'static str,
    /// What is wrong with the value.
    pub problem: String,
}

/// The default of `replica.lag.time.max.ms`.
pub const DEFAULT_REPLICA_LAG_TIME_MAX: Duration = Duration::from_secs(30);
/// The default of `replication.throttled.rate`, in bytes per second.
pub const DEFAULT_REPLICATION_THROTTLED_RATE: u64 = 50 * 1024 * 1024;

/// How followers replicate, and when they count as in sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicationConfig {
    /// `replica.lag.time.max.ms`: a follower that has not caught up for this long leaves the ISR. Default 30
    /// s.
    pub lag_time_max: Duration,
    /// `replication.throttled.rate`: how many bytes per second this broker, as a follower, fetches from all
    /// leaders together for partitions that are being added or are far behind. Default 50 MiB/s.
    pub throttled_rate: u64,
}

impl Default for ReplicationConfig {
    fn default() -> ReplicationConfig {
        ReplicationConfig {
            lag_time_max: DEFAULT_REPLICA_LAG_TIME_MAX,
            throttled_rate: DEFAULT_REPLICATION_THROTTLED_RATE,
        }
    }
}

impl ReplicationConfig {
    fn validate(&self) -> Result<(), ConfigError> {
        let zero = |setting| Err(ConfigError { setting, problem: "must be above 0".to_owned() });
        if self.lag_time_max.is_zero() {
            return zero("replication.lag_time_max");
        }
        if self.throttled_rate == 0 {
            return zero("replication.throttled_rate");
        }
        Ok(())
    }
}

/// Intervals and timeouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerIntervals {
    /// The time between two heartbeats. Default 2 s.
    pub heartbeat: Duration,
    /// How long to wait for the answer to a heartbeat before trying another controller. Default 3 s.
    pub heartbeat_answer: Duration,
    /// The controllers' `broker.session.timeout.ms`: they fence a broker that sends no heartbeat for this
    /// long. The broker uses its own copy of the value only for a warning and for validation. Default 9 s.
    pub session: Duration,
    /// The time between two rounds of retention, time-based segment rolls, time-based flushes and
    /// checkpoints. Default 5 s.
    pub housekeeping: Duration,
    /// The time between two attempts to open a log that could not be opened. Default 3 s.
    pub reopen: Duration,
    /// The timeout of a call to a controller. Default 5 s.
    pub controller_call: Duration,
    /// The first pause after a controller could not be reached. Each further pause is twice as long. Default
    /// 50 ms.
    pub retry_first: Duration,
    /// The longest such pause. Default 1 s.
    pub retry_most: Duration,
    /// How long a controlled shutdown waits for the controllers' permission to stop. Default 2 s.
    pub controlled_shutdown: Duration,
    /// How long a shutdown waits for the acks of appended requests before it refuses them. Default 3 s. Must
    /// be shorter than the server's drain deadline.
    pub answer_grace: Duration,
    /// If a transaction began within this time after the previous commit on its stream, its markers wait up
    /// to this time for the next transaction, and are replicated with its records. Default 5 ms.
    pub marker_delay: Duration,
    /// How often a leader asks the coordinators about transactions that were open at its last look already.
    /// Default 3 s.
    pub transaction_check: Duration,
    /// How long a shutdown waits for calls and streams to end, and then again for the logs to close. Default
    /// 20 s.
    pub shutdown: Duration,
    /// How long a call waits for a topic change to reach this broker, if the call has no deadline. Default 30
    /// s.
    pub metadata_wait: Duration,
    /// How long the start waits for the first metadata, and then again, once the logs are open, for the
    /// registration. Default 60 s.
    pub start: Duration,
    /// How long the start waits until the cluster releases this broker's id from an earlier process. If the
    /// id is still taken after this time, another live broker uses it. Default 25 s: two sessions, and the
    /// grace period of a session whose stream ended.
    pub predecessor: Duration,
}

impl Default for BrokerIntervals {
    fn default() -> BrokerIntervals {
        BrokerIntervals {
            heartbeat: Duration::from_secs(2),
            heartbeat_answer: Duration::from_secs(3),
            session: Duration::from_secs(9),
            housekeeping: Duration::from_secs(5),
            reopen: Duration::from_secs(3),
            controller_call: Duration::from_secs(5),
            retry_first: Duration::from_millis(50),
            retry_most: Duration::from_secs(1),
            controlled_shutdown: Duration::from_secs(2),
            answer_grace: Duration::from_secs(3),
            marker_delay: Duration::from_millis(5),
            transaction_check: Duration::from_secs(3),
            shutdown: Duration::from_secs(20),
            metadata_wait: Duration::from_secs(30),
            start: Duration::from_secs(60),
            predecessor: Duration::from_secs(25),
        }
    }
}

impl BrokerIntervals {
    /// The pauses after failures.
    pub fn backoff(&self) -> Backoff {
        Backoff::new(self.retry_first, self.retry_most)
    }

    fn validate(&self) -> Result<(), ConfigError> {
        let wrong = |setting, problem: &str| Err(ConfigError { setting, problem: problem.to_owned() });
        if self.heartbeat.is_zero() {
            return wrong("intervals.heartbeat", "must be above 0");
        }
        if self.heartbeat >= self.session {
            return wrong(
                "intervals.heartbeat",
                "must be less than the session timeout, or the broker is fenced",
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> BrokerConfig {
        BrokerConfig::new(BrokerId(0), vec!["127.0.0.1:1".into()], vec!["data".into()])
    }

    #[test]
    fn a_broker_that_others_can_reach_asks_for_security() {
        assert!(config().security_warnings().is_empty());
        let mut open = BrokerConfig { listen: SocketAddr::from(([0, 0, 0, 0], 9292)), ..config() };
        assert_eq!(open.security_warnings().len(), 2);
        open.access.mode = AccessMode::Permissive;
        assert_eq!(open.security_warnings().len(), 2, "nothing is refused yet");
        open.access.mode = AccessMode::Required;
        assert_eq!(open.security_warnings().len(), 1);
    }

    #[test]
    fn a_bad_setting_is_named() {
        assert_eq!(config().validate(), Ok(()));
        let named = |change: &dyn Fn(&mut BrokerConfig)| {
            let mut config = config();
            change(&mut config);
            config.validate().map_err(|error| error.setting)
        };
        assert_eq!(named(&|c| c.node_id = BrokerId(-1)), Err("node_id"));
        assert_eq!(named(&|c| c.controllers.clear()), Err("controllers"));
        assert_eq!(named(&|c| c.controllers[0] = "nowhere".into()), Err("controllers"));
        assert_eq!(named(&|c| c.advertise = Some(":".into())), Err("advertise"));
        assert_eq!(named(&|c| c.data_dirs.clear()), Err("data_dirs"));
        assert_eq!(named(&|c| c.limits.in_flight_bytes = 0), Err("limits.in_flight_bytes"));
        assert_eq!(named(&|c| c.internal_advertise = Some("x".into())), Err("internal_advertise"));
        assert_eq!(named(&|c| c.replication.throttled_rate = 0), Err("replication.throttled_rate"));
        assert_eq!(named(&|c| c.cleaner.threads = 0), Err("cleaner.threads"));
        assert_eq!(named(&|c| c.cleaner.dedupe_buffer_bytes = 1 << 19), Err("cleaner.dedupe_buffer_bytes"));
        assert_eq!(named(&|c| c.cleaner.max_bytes_per_second = Some(0)), Err("cleaner.max_bytes_per_second"));
        assert_eq!(named(&|c| c.intervals.heartbeat = c.intervals.session), Err("intervals.heartbeat"));
    }
}
