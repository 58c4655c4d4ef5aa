//! The settings of a coordinator. Read once in `main` and passed by value.

mod error;
mod groups;
mod transactions;

pub use error::ConfigError;
pub use groups::GroupConfig;
pub use transactions::TransactionConfig;

pub(crate) use transactions::DEFAULT_TIMEOUT;

use std::net::SocketAddr;
use std::time::Duration;
use thalweg_runtime::config::HostPort;
use thalweg_runtime::{ServerConfig, ServerTls};
use thalweg_types::backoff::Backoff;
use thalweg_types::{ClusterId, CoordinatorId};

/// All settings of a coordinator.
#[derive(Debug, Clone)]
pub struct CoordinatorConfig {
    /// The coordinator's id, unique among the coordinators of the cluster. If another process registers with
    /// the same id, this one stops.
    pub node_id: CoordinatorId,
    /// The address to listen on for brokers. Port 0 takes a free port.
    pub listen: SocketAddr,
    /// The address that brokers connect to, `host:port`. Default: the listener's own address.
    pub advertise: Option<String>,
    /// The addresses of the controllers, `host:port` each. At least one.
    pub controllers: Vec<String>,
    /// The rack or zone of the coordinator. Default: none.
    pub rack: Option<String>,
    /// Refuse to join any other cluster. Default: join the cluster of the controllers.
    pub cluster_id: Option<ClusterId>,
    /// Limits and timeouts of consumer groups.
    pub groups: GroupConfig,
    /// Limits and timeouts of transactions.
    pub transactions: TransactionConfig,
    /// Limits on memory and parallel work.
    pub limits: CoordinatorLimits,
    /// Intervals and timeouts.
    pub intervals: CoordinatorIntervals,
    /// HTTP/2 and connection limits of the port.
    pub server: ServerConfig,
    /// Encrypts connections. Default: none are encrypted.
    pub tls: Option<ServerTls>,
}

impl CoordinatorConfig {
    /// A configuration with defaults, listening on a free loopback port.
    pub fn new(node_id: CoordinatorId, controllers: Vec<String>) -> CoordinatorConfig {
        CoordinatorConfig {
            node_id,
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            controllers,
            rack: None,
            cluster_id: None,
            groups: GroupConfig::default(),
            transactions: TransactionConfig::default(),
            limits: CoordinatorLimits::default(),
            intervals: CoordinatorIntervals::default(),
            server: ServerConfig::default(),
            tls: None,
        }
    }

    /// Checks the settings without opening files or sockets.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let wrong = |setting, problem: String| Err(ConfigError { setting, problem });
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
        self.groups.validate()?;
        self.transactions.validate()?;
        self.limits.validate()?;
        self.intervals.validate()
    }
}

/// Maximum size in bytes of a message from a broker.
pub const DEFAULT_MAX_REQUEST_BYTES: usize = 16 * 1024 * 1024;
/// Maximum number of bytes of calls without a response, over all brokers.
pub const DEFAULT_IN_FLIGHT_BYTES: usize = 256 * 1024 * 1024;
/// Number of shards that are loaded at the same time.
pub const DEFAULT_LOADS_AT_ONCE: usize = 16;
/// Bytes that one read of a shard's log asks for.
pub const DEFAULT_LOAD_FETCH_BYTES: usize = 2 * 1024 * 1024;

/// Maximum number of bytes of calls that wait while their shard is loaded, for each shard.
pub const DEFAULT_EARLY_BYTES: usize = 16 * 1024 * 1024;
/// Maximum number of bytes of records and responses that wait while a shard's log accepts no writes, for each
/// shard.
pub const DEFAULT_BACKLOG_BYTES: usize = 32 * 1024 * 1024;

/// Limits on memory and parallel work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoordinatorLimits {
    /// Maximum size in bytes of a message from a broker. Default 16 MiB.
    pub max_request_bytes: usize,
    /// Maximum number of bytes of calls without a response, over all brokers. Beyond it, the brokers'
    /// streams are not read. Must be at least twice `max_request_bytes`. Default 256 MiB.
    pub in_flight_bytes: usize,
    /// Number of shards that are loaded at the same time. Each load holds up to four reads in memory. Default
    /// 16.
    pub loads_at_once: usize,
    /// Bytes that one read of a shard's log asks for. Default 2 MiB.
    pub load_fetch_bytes: usize,
    /// Maximum number of bytes of calls that wait while their shard is loaded, for each shard. Further calls
    /// are refused at once with COORDINATOR_NOT_AVAILABLE. Default 16 MiB.
    pub early_bytes: usize,
    /// Approximate maximum number of bytes of records and responses that wait while a shard's log accepts no
    /// writes, for each shard. Beyond it, calls that need a write are refused with COORDINATOR_NOT_AVAILABLE.
    /// Default 32 MiB.
    pub backlog_bytes: usize,
}

impl Default for CoordinatorLimits {
    fn default() -> CoordinatorLimits {
        CoordinatorLimits {
            max_request_bytes: DEFAULT_MAX_REQUEST_BYTES,
            in_flight_bytes: DEFAULT_IN_FLIGHT_BYTES,
            loads_at_once: DEFAULT_LOADS_AT_ONCE,
            load_fetch_bytes: DEFAULT_LOAD_FETCH_BYTES,
            early_bytes: DEFAULT_EARLY_BYTES,
            backlog_bytes: DEFAULT_BACKLOG_BYTES,
        }
    }
}

impl CoordinatorLimits {
    fn validate(&self) -> Result<(), ConfigError> {
        let wrong = |setting, problem: &str| Err(ConfigError { setting, problem: problem.to_owned() });
        if self.max_request_bytes == 0 {
            return wrong("limits.max_request_bytes", "must be above 0");
        }
        // The largest message must always fit. The factor 2 covers the overhead that is counted for each
        // call.
        if self.in_flight_bytes / 2 < self.max_request_bytes {
            return wrong("limits.in_flight_bytes", "must be at least twice the largest message");
        }
        if self.loads_at_once == 0 {
            return wrong("limits.loads_at_once", "must be above 0");
        }
        if self.early_bytes == 0 || self.backlog_bytes == 0 {
            return wrong("limits", "early_bytes and backlog_bytes must be above 0");
        }
        // The broker's own limit for a Fetch.
        if self.load_fetch_bytes == 0 || self.load_fetch_bytes > 50 << 20 {
            return wrong("limits.load_fetch_bytes", "must be above 0 and at most 50 MiB");
        }
        Ok(())
    }
}

/// The longest time between two writes of a shard. A shard that has nothing to write writes a marker. The
/// brokers forget an idle producer after a day, and the producer epoch that fences former owners with it. The
/// marker prevents that.
pub const DEFAULT_MARKER: Duration = Duration::from_secs(3600);

/// Intervals and timeouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoordinatorIntervals {
    /// Interval between two heartbeats. Default 1 s.
    pub heartbeat: Duration,
    /// Timeout for the response to a heartbeat. Afterwards another controller is tried. Default 2 s.
    pub heartbeat_timeout: Duration,
    /// The session timeout that the controllers use for coordinators. After it they give the shards to
    /// others. Default 6 s.
    pub session: Duration,
    /// Timeout for a call to a controller. Default 5 s.
    pub controller_call: Duration,
    /// The first pause before a retry. The pause doubles with each further one. Default 50 ms.
    pub retry_first: Duration,
    /// The longest pause before a retry. Default 1 s.
    pub retry_most: Duration,
    /// Timeout for the acks of a write. Afterwards the write is sent again. Default 5 s.
    pub write_acks: Duration,
    /// Timeout for a call to a partition leader. Default 5 s.
    pub leader_call: Duration,
    /// How long a shard that moves to another coordinator waits for the acks of its last writes. Default 500
    /// ms.
    pub hand_over: Duration,
    /// How long a shutdown waits until the cluster has moved the shards to others. Default 3 s.
    pub controlled_shutdown: Duration,
    /// How long a shutdown waits for open calls and streams. Default 10 s.
    pub shutdown: Duration,
    /// How long a start waits for the first metadata, and then again for the registration. Default 60 s.
    pub start: Duration,
    /// Interval between two measurements of the lag of all groups. Default 10 s.
    pub lag: Duration,
    /// The longest time between two writes of a shard: a shard without changes writes a marker. Must be far
    /// below the brokers' `producer.id.expiration.ms`. Default 1 h.
    pub marker: Duration,
}

impl Default for CoordinatorIntervals {
    fn default() -> CoordinatorIntervals {
        CoordinatorIntervals {
            heartbeat: Duration::from_secs(1),
            heartbeat_timeout: Duration::from_secs(2),
            session: Duration::from_secs(6),
            controller_call: Duration::from_secs(5),
            retry_first: Duration::from_millis(50),
            retry_most: Duration::from_secs(1),
            write_acks: Duration::from_secs(5),
            leader_call: Duration::from_secs(5),
            hand_over: Duration::from_millis(500),
            controlled_shutdown: Duration::from_secs(3),
            shutdown: Duration::from_secs(10),
            start: Duration::from_secs(60),
            lag: Duration::from_secs(10),
            marker: DEFAULT_MARKER,
        }
    }
}

impl CoordinatorIntervals {
    /// The pauses after failures.
    pub fn backoff(&self) -> Backoff {
        Backoff::new(self.retry_first, self.retry_most)
    }

    fn validate(&self) -> Result<(), ConfigError> {
        let wrong = |setting, problem: &str| Err(ConfigError { setting, problem: problem.to_owned() });
        if self.heartbeat.is_zero() || self.retry_first.is_zero() {
            return wrong("intervals", "heartbeat and retry_first must be above 0");
        }
        if self.lag.is_zero() || self.marker.is_zero() {
            return wrong("intervals", "lag and marker must be above 0");
        }
        if self.heartbeat >= self.session {
            return wrong(
                "intervals.heartbeat",
                "must be less than the session, or the coordinator is fenced",
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_an_invalid_setting_names_it() {
        let config = || CoordinatorConfig::new(CoordinatorId(0), vec!["127.0.0.1:1".into()]);
        assert_eq!(config().validate(), Ok(()));
        let named = |change: &dyn Fn(&mut CoordinatorConfig)| {
            let mut config = config();
            change(&mut config);
            config.validate().map_err(|error| error.setting)
        };
        assert_eq!(named(&|c| c.node_id = CoordinatorId(-1)), Err("node_id"));
        assert_eq!(named(&|c| c.controllers.clear()), Err("controllers"));
        assert_eq!(named(&|c| c.controllers[0] = "nowhere".into()), Err("controllers"));
        assert_eq!(named(&|c| c.advertise = Some(":".into())), Err("advertise"));
        assert_eq!(named(&|c| c.groups.max_groups = 0), Err("groups.max_groups"));
        assert_eq!(named(&|c| c.limits.in_flight_bytes = 1), Err("limits.in_flight_bytes"));
        assert_eq!(named(&|c| c.limits.loads_at_once = 0), Err("limits.loads_at_once"));
        assert_eq!(named(&|c| c.intervals.heartbeat = c.intervals.session), Err("intervals.heartbeat"));
    }
}
