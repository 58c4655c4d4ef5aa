//! The settings of a controller.

use crate::error::StartError;
use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use thalweg_metadata::balance::BalanceLimits;
use thalweg_runtime::ServerTls;
use thalweg_types::limits::{MAX_CONTROLLERS, MAX_PARTITIONS_PER_TOPIC, MAX_REPLICATION_FACTOR};
use thalweg_types::{ClusterId, Endpoint, NodeId};

/// Partitions of a new topic if the request names no number (`num.partitions`).
pub const DEFAULT_PARTITIONS: i32 = 1;
/// The leader fences a broker that sends no heartbeat for this long (`broker.session.timeout.ms`).
pub const BROKER_SESSION: Duration = Duration::from_secs(9);
/// The leader fences a coordinator that sends no heartbeat for this long.
pub const COORDINATOR_SESSION: Duration = Duration::from_secs(6);
/// How long a fenced coordinator stays in the metadata.
const COORDINATOR_FORGET_AFTER: Duration = Duration::from_secs(600);
/// How long a deleted topic can be undeleted.
const DELETED_TOPIC_RETENTION: Duration = Duration::from_secs(24 * 60 * 60);
/// Partitions of `__consumer_offsets` (`offsets.topic.num.partitions`).
pub const OFFSETS_TOPIC_PARTITIONS: i32 = 50;
/// Replicas of `__consumer_offsets` (`offsets.topic.replication.factor`).
pub const OFFSETS_TOPIC_REPLICATION_FACTOR: i32 = 3;
/// Partitions of `__transaction_state` (`transaction.state.log.num.partitions`).
pub const TRANSACTIONS_TOPIC_PARTITIONS: i32 = 50;
/// Replicas of `__transaction_state` (`transaction.state.log.replication.factor`).
pub const TRANSACTIONS_TOPIC_REPLICATION_FACTOR: i32 = 3;
/// If a process's session stream ends and the process does not open a new one within this time, the leader
/// fences it.
pub const SESSION_GRACE: Duration = Duration::from_millis(500);
/// How often the leader checks whether too many partitions are led by another than their preferred replica
/// (`leader.imbalance.check.interval.seconds`).
pub const LEADER_BALANCE_INTERVAL: Duration = Duration::from_secs(300);
/// Percentage of a broker's preferred leaderships that may be on other brokers
/// (`leader.imbalance.per.broker.percentage`).
pub const LEADER_IMBALANCE_PERCENT: u32 = 10;
/// How long a new controller may take to answer and to receive the Raft log.
pub const CATCH_UP: Duration = Duration::from_secs(45);
/// How long a request waits for the Raft group.
pub const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long open calls may take to end when the controller stops.
pub const DRAIN: Duration = Duration::from_secs(5);

/// A controller's id and address: `1@controller-1:9490`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    /// The id in the Raft group, 1 or more.
    pub id: NodeId,
    /// The address at which services reach the controller.
    pub endpoint: Endpoint,
}

/// The text is not `ID@HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no controller; write ID@HOST:PORT, for example 1@controller-1:9490")]
pub struct VoterError(String);

impl FromStr for Voter {
    type Err = VoterError;

    fn from_str(text: &str) -> Result<Voter, VoterError> {
        let wrong = || VoterError(text.to_owned());
        let (id, endpoint) = text.split_once('@').ok_or_else(wrong)?;
        let id: u64 = id.parse().map_err(|_| wrong())?;
        if id == 0 {
            return Err(wrong());
        }
        Ok(Voter { id: NodeId(id), endpoint: endpoint.parse().map_err(|_| wrong())? })
    }
}

impl fmt::Display for Voter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.id, self.endpoint)
    }
}

/// The settings of one controller.
#[derive(Debug, Clone)]
pub struct ControllerConfig {
    /// This controller's id in the Raft group.
    pub node_id: NodeId,
    /// The founding voters of the group, including this controller. All founding voters must get the same
    /// list. If empty and `join` is false, this controller founds a cluster alone. With `join`, the list
    /// names controllers of the running group.
    pub voters: Vec<Voter>,
    /// The id of a new cluster. Default: a random id. The start fails if the data folder belongs to another
    /// cluster.
    pub cluster_id: Option<ClusterId>,
    /// Join a running group instead of founding one: wait until the group adds this controller
    /// (`AdminService.AddVoter`).
    pub join: bool,
    /// The address to listen on. Port 0 takes a free port.
    pub listen: SocketAddr,
    /// The address at which other processes reach this controller. Default: its entry in `voters`, else the
    /// address that it listens on.
    pub advertise: Option<Endpoint>,
    /// The data folder.
    pub data_dir: PathBuf,
    /// Partitions of a new topic if the request names no number.
    pub default_partitions: i32,
    /// Replicas of a new topic if the request names no number. Default: one for each registered broker, up to three.
    pub default_replication_factor: Option<i32>,
    /// How long a deleted topic can be undeleted. Default 1 day; zero: deletions are final.
    pub deleted_topic_retention: Duration,
    /// The leader fences a broker that sends no heartbeat for this long. Default 9 s.
    pub broker_session: Duration,
    /// The leader fences a coordinator that sends no heartbeat for this long. Default 6 s.
    pub coordinator_session: Duration,
    /// A coordinator that has been fenced for this long is removed from the metadata. Coordinators store no
    /// data of their own, so nothing is lost. Default 10 min; zero: never.
    pub coordinator_forget_after: Duration,
    /// If the session stream of a broker or coordinator ends and no new one opens within this time, the
    /// leader fences the process. Default 500 ms.
    pub session_grace: Duration,
    /// Partitions of `__consumer_offsets`. Their number is fixed when the topic is created. Default 50.
    pub offsets_topic_partitions: i32,
    /// Replicas of `__consumer_offsets`. The topic is created once there are as many brokers. Default 3.
    pub offsets_topic_replication_factor: i32,
    /// Partitions of `__transaction_state`. Their number is fixed when the topic is created. Default 50.
    pub transactions_topic_partitions: i32,
    /// Replicas of `__transaction_state`. Transactions need as many brokers. Default 3.
    pub transactions_topic_replication_factor: i32,
    /// How often leaderships are moved back to the preferred replicas. Default 300 s; zero: never.
    pub leader_balance_interval: Duration,
    /// Percentage of a broker's preferred leaderships that may be on other brokers before they are moved
    /// back. Default 10.
    pub leader_imbalance_percent: u32,
    /// Whether replicas and leaders move for disk space, racks and an even load. Drains and repairs work either way.
    /// Default true.
    pub auto_balance: bool,
    /// Partitions of which a broker gets new replicas at the same time. Default 5.
    pub max_moves_per_broker: usize,
    /// Partitions that get new replicas at the same time in the whole cluster. Default 20.
    pub max_moves: usize,
    /// The replicas of a broker that has been down for this long are rebuilt on others. Default 15 min; zero: never.
    pub repair_after: Duration,
    /// How long the load must be uneven before replicas move, unless the brokers have changed. Default 5 min.
    pub rebalance_after: Duration,
    /// How long the balancer keeps the replicas that a user has chosen. Default 30 min.
    pub manual_assignment_hold: Duration,
    /// A move without progress for this long gets another destination. Default 5 min.
    pub stalled_move_after: Duration,
    /// How long a new controller may take to answer and to receive the Raft log. Default 45 s.
    pub catch_up: Duration,
    /// The length of a Raft tick. An election begins after 10 to 20 ticks without a leader. Default 100 ms.
    pub raft_tick: Duration,
    /// Encrypts connections. Default: none are encrypted.
    pub tls: Option<ServerTls>,
}

impl ControllerConfig {
    /// The default settings, listening on a free port of the loopback address.
    pub fn new(node_id: NodeId, voters: Vec<Voter>, data_dir: PathBuf) -> ControllerConfig {
        let balance = BalanceLimits::default();
        ControllerConfig {
            node_id,
            voters,
            cluster_id: None,
            join: false,
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            data_dir,
            default_partitions: DEFAULT_PARTITIONS,
            default_replication_factor: None,
            deleted_topic_retention: DELETED_TOPIC_RETENTION,
            broker_session: BROKER_SESSION,
            coordinator_session: COORDINATOR_SESSION,
            coordinator_forget_after: COORDINATOR_FORGET_AFTER,
            session_grace: SESSION_GRACE,
            offsets_topic_partitions: OFFSETS_TOPIC_PARTITIONS,
            offsets_topic_replication_factor: OFFSETS_TOPIC_REPLICATION_FACTOR,
            transactions_topic_partitions: TRANSACTIONS_TOPIC_PARTITIONS,
            transactions_topic_replication_factor: TRANSACTIONS_TOPIC_REPLICATION_FACTOR,
            leader_balance_interval: LEADER_BALANCE_INTERVAL,
            leader_imbalance_percent: LEADER_IMBALANCE_PERCENT,
            auto_balance: balance.automatic,
            max_moves_per_broker: balance.max_moves_per_broker,
            max_moves: balance.max_moves,
            repair_after: balance.repair_after.unwrap_or_default(),
            rebalance_after: balance.drift_after,
            manual_assignment_hold: balance.rest,
            stalled_move_after: balance.stalled_after,
            catch_up: CATCH_UP,
            raft_tick: Duration::from_millis(100),
            tls: None,
        }
    }

    /// Checks the settings before any file or socket is opened.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let wrong = |message: String| Err(StartError::Config(message));
        if self.node_id.get() == 0 {
            return wrong("a controller's id is 1 or more".to_owned());
        }
        if self.voters.len() > MAX_CONTROLLERS {
            return wrong(format!("a cluster has at most {MAX_CONTROLLERS} controllers"));
        }
        let ids: BTreeSet<NodeId> = self.voters.iter().map(|voter| voter.id).collect();
        if ids.len() != self.voters.len() || ids.contains(&NodeId(0)) {
            return wrong("each voter is listed once, with an id of 1 or more".to_owned());
        }
        let endpoints: BTreeSet<&Endpoint> = self.voters.iter().map(|voter| &voter.endpoint).collect();
        if endpoints.len() != self.voters.len() {
            return wrong("two voters have the same address".to_owned());
        }
        if !self.join && !ids.is_empty() && !ids.contains(&self.node_id) {
            return wrong(format!(
                "controller {} is not among the founding voters; list it, or let it join a running group",
                self.node_id
            ));
        }
        if self.join && self.voters.is_empty() {
            return wrong("a controller that joins must be told where the running group is".to_owned());
        }
        if [self.broker_session, self.coordinator_session, self.raft_tick].iter().any(Duration::is_zero) {
            return wrong("the sessions and the raft tick must be longer than 0".to_owned());
        }
        let within = |given: i32, most| (1..=most).contains(&usize::try_from(given).unwrap_or(0));
        let partitions = [self.offsets_topic_partitions, self.transactions_topic_partitions];
        let factors = [self.offsets_topic_replication_factor, self.transactions_topic_replication_factor];
        if partitions.into_iter().any(|given| !within(given, MAX_PARTITIONS_PER_TOPIC))
            || factors.into_iter().any(|given| !within(given, MAX_REPLICATION_FACTOR))
        {
            return wrong(format!(
                "an internal topic has 1 to {MAX_PARTITIONS_PER_TOPIC} partitions and 1 to {MAX_REPLICATION_FACTOR} replicas"
            ));
        }
        if self.max_moves == 0 || self.max_moves_per_broker == 0 {
            return wrong("at least one partition must be allowed to move at a time".to_owned());
        }
        if self.stalled_move_after.is_zero() {
            return wrong("the time after which a move counts as stalled must be longer than 0".to_owned());
        }
        Ok(())
    }

    /// The planner's settings.
    pub(crate) fn balance_limits(&self) -> BalanceLimits {
        BalanceLimits {
            max_moves: self.max_moves,
            max_moves_per_broker: self.max_moves_per_broker,
            automatic: self.auto_balance,
            repair_after: Some(self.repair_after).filter(|after| !after.is_zero()),
            drift_after: self.rebalance_after,
            rest: self.manual_assignment_hold,
            stalled_after: self.stalled_move_after,
        }
    }

    /// The voters with which the Raft group is founded. Empty for a controller that joins.
    pub(crate) fn founding(&self) -> Vec<NodeId> {
        match (self.join, self.voters.is_empty()) {
            (true, _) => Vec::new(),
            (false, true) => vec![self.node_id],
            (false, false) => self.voters.iter().map(|voter| voter.id).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(text: &str) -> Voter {
        text.parse().unwrap()
    }

    #[test]
    fn a_voter_is_an_id_and_an_address() {
        for good in ["1@localhost:9490", "3@[::1]:1", "18446744073709551615@10.0.0.1:65535"] {
            assert_eq!(voter(good).to_string(), good);
        }
        for bad in ["", "1", "1@", "@h:1", "0@h:1", "x@h:1", "1@h", "1@h:0", "-1@h:1", "1@h:70000", "1@h:1@"]
        {
            assert!(bad.parse::<Voter>().is_err(), "{bad}");
        }
    }

    #[test]
    fn invalid_voter_lists_are_refused() {
        let config = |voters: &[&str], join: bool| ControllerConfig {
            join,
            ..ControllerConfig::new(NodeId(1), voters.iter().map(|text| voter(text)).collect(), "x".into())
        };
        assert_eq!(config(&[], false).founding(), [NodeId(1)]);
        assert_eq!(config(&["2@b:1"], true).founding(), []);
        assert_eq!(config(&["2@b:1", "1@a:1"], false).founding(), [NodeId(2), NodeId(1)]);
        for good in [config(&[], false), config(&["2@b:1"], true), config(&["1@a:1", "2@b:1"], false)] {
            good.check().unwrap();
        }
        for bad in [
            config(&[], true),
            config(&["2@b:1"], false),
            config(&["1@a:1", "1@b:1"], false),
            config(&["1@a:1", "2@a:1"], false),
            ControllerConfig { node_id: NodeId(0), ..config(&[], false) },
            ControllerConfig { offsets_topic_partitions: 0, ..config(&[], false) },
            ControllerConfig { offsets_topic_partitions: 10_001, ..config(&[], false) },
            ControllerConfig { offsets_topic_replication_factor: -1, ..config(&[], false) },
            ControllerConfig { transactions_topic_partitions: 0, ..config(&[], false) },
            ControllerConfig { transactions_topic_replication_factor: 33, ..config(&[], false) },
            ControllerConfig { stalled_move_after: Duration::ZERO, ..config(&[], false) },
            ControllerConfig { coordinator_session: Duration::ZERO, ..config(&[], false) },
        ] {
            assert!(matches!(bad.check(), Err(StartError::Config(_))), "{bad:?}");
        }
    }
}
