//! Arguments of the long-running commands `dev`, `controller`, `broker` and `coordinator`, and the flags that
//! they share with `operator`. Each flag can also be set in a settings file.

use super::access::AccessArgs;
use super::backup::BackupFlags;
use super::cleaner::CleanerArgs;
use super::connection_limits::ConnectionLimitArgs;
use super::group_config::GroupConfigArgs;
use super::http::HttpArgs;
use super::store::StoreArgs;
use super::tls::TlsMode;
use super::transaction_config::TransactionConfigArgs;
use clap::Args;
use clap::builder::BoolishValueParser;
use std::path::PathBuf;
use std::time::Duration;
use thalweg_broker::config as broker;
use thalweg_cli_args::BrokerCommand;
use thalweg_cli_common::global::OutputFormat;
use thalweg_controller as controller;
use thalweg_controller::Voter;
use thalweg_runtime::config::HostPort;
use thalweg_types::TopicName;
use thalweg_types::units::{parse_bytes, parse_duration, parse_size};

/// The commands that read a settings file.
pub const WITH_SETTINGS_FILE: [&str; 5] = ["dev", "controller", "broker", "coordinator", "operator"];
/// Clap's id of the argument that names the settings file.
pub const SETTINGS_FILE: &str = "settings_file";

/// Maximum number of brokers, of controllers and of coordinators in `thalweg dev`.
const MAX_DEV_NODES: i64 = 9;

/// Flags of all servers.
#[derive(Debug, Args)]
pub struct ServerArgs {
    /// TOML file with values for these flags. Environment variables win over the file, and flags win over
    /// both
    #[arg(id = SETTINGS_FILE, long = "config", env = "THALWEG_CONFIG_FILE", value_name = "FILE")]
    pub settings_file: Option<PathBuf>,
    /// Format of the log on standard error
    #[arg(long, env = "THALWEG_LOG_FORMAT", value_enum, default_value_t = OutputFormat::Text)]
    pub log_format: OutputFormat,
    /// Log level, or a filter such as "info,thalweg_log=debug" [default: info; for dev: warn]
    #[arg(long, env = "THALWEG_LOG_LEVEL", value_name = "FILTER")]
    pub log_level: Option<String>,
    /// Address for Prometheus metrics (GET /metrics), gRPC health checks and the log filter (GET and PUT
    /// /log-filter). It has no authentication: do not expose it [default: off]
    #[arg(long, env = "THALWEG_METRICS_LISTEN", value_name = "HOST:PORT")]
    pub metrics_listen: Option<HostPort>,
    /// Whether connections are encrypted. permissive accepts both kinds, for the time in which a cluster
    /// changes to TLS. Must be set if other machines can reach the server [default on loopback addresses: off]
    #[arg(long, env = "THALWEG_TLS", value_enum, value_name = "off|permissive|required")]
    pub tls: Option<TlsMode>,
    /// Whether connections to the port of --metrics-listen are encrypted, with the certificate
    /// of --tls-cert-file. Health probes of Kubernetes cannot use TLS: permissive accepts them too
    #[arg(long, env = "THALWEG_METRICS_TLS", value_enum, value_name = "off|permissive|required", default_value_t = TlsMode::Off)]
    pub metrics_tls: TlsMode,
    /// Names that make a certificate a server's: host names, *.DOMAIN, IP addresses or SPIFFE ids. Must be set
    /// unless the servers' certificates are from `thalweg cert` or have the same SPIFFE id
    #[arg(long, env = "THALWEG_TLS_SERVER_NAMES", value_name = "NAME,...", value_delimiter = ',')]
    pub tls_server_names: Vec<String>,
    /// File with further CAs that sign the certificates of clients. What they sign never counts as a server's
    #[arg(long, env = "THALWEG_TLS_CLIENT_CA_FILE", value_name = "FILE")]
    pub tls_client_ca_file: Option<PathBuf>,
    /// Permissions that new files and folders do not get, in octal. 027 lets the group read them
    #[arg(long, env = "THALWEG_UMASK", value_name = "MASK", default_value = "077", value_parser = umask)]
    pub umask: u16,
}

impl ServerArgs {
    /// The mode of `--tls`, or its default.
    pub fn tls_mode(&self) -> TlsMode {
        self.tls.unwrap_or(TlsMode::Off)
    }
}

fn umask(text: &str) -> Result<u16, &'static str> {
    u16::from_str_radix(text, 8).ok().filter(|mask| *mask <= 0o77).ok_or("expected 000 to 077")
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg dev
  thalweg dev --data-dir /tmp/thalweg --listen 127.0.0.1:9300
  thalweg dev --brokers 3 --controllers 3      three brokers, on ports 9292 to 9294

SIGTERM and Ctrl-C stop it cleanly. Start it with the same folder to use the same data again.")]
pub struct DevArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// Folder for all data
    #[arg(long, env = "THALWEG_DATA_DIR", value_name = "DIR", default_value = "thalweg-data")]
    pub data_dir: PathBuf,
    /// Address of the first broker. Each further broker uses the next port. Port 0 selects free ports
    #[arg(long, env = "THALWEG_LISTEN", value_name = "HOST:PORT", default_value = "127.0.0.1:9292")]
    pub listen: HostPort,
    /// Address that clients use to reach the first broker, if it differs from --listen. Each further broker
    /// uses the next port
    #[arg(long, env = "THALWEG_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<HostPort>,
    /// Address of the first broker for clients with Kafka's protocol. Each further broker uses the next port
    /// [default: 127.0.0.1:9092, or a free port if that is in use]
    #[arg(long, env = "THALWEG_KAFKA_LISTEN", value_name = "HOST:PORT")]
    pub kafka_listen: Option<HostPort>,
    /// Address that Kafka's clients use to reach the first broker, if it differs from --kafka-listen. Each
    /// further broker uses the next port
    #[arg(long, env = "THALWEG_KAFKA_ADVERTISE", value_name = "HOST:PORT", requires = "kafka_listen")]
    pub kafka_advertise: Option<HostPort>,
    /// Whether a topic is created when one of Kafka's clients asks for it
    #[arg(long, env = "THALWEG_KAFKA_AUTO_CREATE_TOPICS", value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set, value_parser = clap::builder::BoolishValueParser::new())]
    pub kafka_auto_create_topics: bool,
    /// Address of the web console and the HTTP API [default: 127.0.0.1:9790, or a free port if that is in use]
    #[arg(long, env = "THALWEG_HTTP_LISTEN", value_name = "HOST:PORT")]
    pub http_listen: Option<HostPort>,
    /// Who may use --http-listen, and under which path
    #[command(flatten)]
    pub http: HttpArgs,
    /// Number of brokers. New topics get one replica per broker by default, but at most 3. Brokers can be
    /// added at a later start, but not removed [default: as many as the data folder has, or 1]
    #[arg(long, env = "THALWEG_DEV_BROKERS", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=MAX_DEV_NODES))]
    pub brokers: Option<u16>,
    /// Number of controllers. It cannot be changed after the data folder was created [default: as many as the
    /// data folder has, or 1]
    #[arg(long, env = "THALWEG_DEV_CONTROLLERS", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=MAX_DEV_NODES))]
    pub controllers: Option<u16>,
    /// Number of coordinators, which manage consumer groups
    #[arg(long, env = "THALWEG_DEV_COORDINATORS", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=MAX_DEV_NODES))]
    pub coordinators: u16,
    /// How long a deleted topic can be undeleted. Its data is kept for this time. 0s: deletions are final
    #[arg(long, env = "THALWEG_DELETED_TOPIC_RETENTION", value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    pub deleted_topic_retention: Duration,
    #[command(flatten)]
    pub connection_limits: ConnectionLimitArgs,
    #[command(flatten)]
    pub access: AccessArgs,
    #[command(flatten)]
    pub cleaner: CleanerArgs,
    #[command(flatten)]
    pub store: StoreArgs,
    #[command(flatten)]
    pub backup: BackupFlags,
    #[command(flatten)]
    pub repair: RepairArgs,
    #[command(flatten)]
    pub dedup: DedupArgs,
    #[command(flatten)]
    pub groups: GroupConfigArgs,
    #[command(flatten)]
    pub transactions: TransactionConfigArgs,
}

/// Arguments of `thalweg coordinator`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg coordinator --node-id 1 --listen 0.0.0.0:9590 --advertise coordinator-1:9590 \\
      --controllers controller-1:9490,controller-2:9490,controller-3:9490 \\
      --tls required --tls-ca-file ca.crt --tls-cert-file coordinator-1.crt --tls-key-file coordinator-1.key
  thalweg coordinator --config /etc/thalweg/coordinator.toml

A coordinator stores nothing on disk. You can run any number of them: they share the consumer groups.
SIGTERM and Ctrl-C stop it cleanly: its groups move to other coordinators first.")]
pub struct CoordinatorArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// Id of this coordinator: 0 or more, unique among the running coordinators
    #[arg(long, env = "THALWEG_NODE_ID", value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub node_id: i32,
    /// Address to listen on for brokers. Port 0 selects a free port
    #[arg(long, env = "THALWEG_LISTEN", value_name = "HOST:PORT", default_value = "127.0.0.1:9590")]
    pub listen: HostPort,
    /// Address that brokers use to reach this coordinator [default: the address of --listen]
    #[arg(long, env = "THALWEG_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<HostPort>,
    /// Addresses of the controllers. One reachable controller is enough
    #[arg(
        long,
        env = "THALWEG_CONTROLLERS",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        required = true
    )]
    pub controllers: Vec<HostPort>,
    /// Rack or zone of this coordinator
    #[arg(long, env = "THALWEG_RACK", value_name = "R")]
    pub rack: Option<String>,
    /// Id of the cluster. The coordinator refuses to join another cluster [default: the id that the
    /// controllers report]
    #[arg(long, env = "THALWEG_CLUSTER_ID", value_name = "ID")]
    pub cluster_id: Option<String>,
    #[command(flatten)]
    pub groups: GroupConfigArgs,
    #[command(flatten)]
    pub transactions: TransactionConfigArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg controller --node-id 1 --listen 10.0.0.1:9490 --data-dir /var/lib/thalweg/controller \\
      --voters 1@10.0.0.1:9490,2@10.0.0.2:9490,3@10.0.0.3:9490 \\
      --tls required --tls-ca-file ca.crt --tls-cert-file controller-1.crt --tls-key-file controller-1.key
  thalweg controller --config /etc/thalweg/controller.toml
  thalweg controller --config /etc/thalweg/controller.toml --node-id 4 --listen 10.0.0.4:9490 --join
                                            then: thalweg cluster add-voter 4@10.0.0.4:9490

Start all initial controllers with the same --voters. SIGTERM and Ctrl-C stop it cleanly.")]
pub struct ControllerArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// Id of this controller: 1 or more. The id of a removed controller cannot be used again
    #[arg(long, env = "THALWEG_NODE_ID", value_name = "N")]
    pub node_id: u64,
    /// Address to listen on. Port 0 selects a free port
    #[arg(long, env = "THALWEG_LISTEN", value_name = "HOST:PORT", default_value = "127.0.0.1:9490")]
    pub listen: HostPort,
    /// Address that other processes use to reach this controller [default: its entry in --voters, or the
    /// address of --listen]
    #[arg(long, env = "THALWEG_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<HostPort>,
    /// Ids and addresses of the initial controllers [default: only this controller]
    #[arg(long, env = "THALWEG_VOTERS", value_name = "ID@HOST:PORT,...", value_delimiter = ',')]
    pub voters: Vec<Voter>,
    /// Join an existing cluster: wait until `thalweg cluster add-voter` adds this controller to the group of
    /// --voters
    #[arg(long, env = "THALWEG_JOIN", value_parser = BoolishValueParser::new())]
    pub join: bool,
    /// Folder for the cluster metadata
    #[arg(long, env = "THALWEG_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Id for a new cluster. If all controllers were lost, set the id that the brokers' data belongs to
    /// [default: a random id]
    #[arg(long, env = "THALWEG_CLUSTER_ID", value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Default number of partitions of new topics
    #[arg(long, env = "THALWEG_DEFAULT_PARTITIONS", value_name = "N", default_value_t = controller::DEFAULT_PARTITIONS, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub default_partitions: i32,
    /// Default replication factor of new topics [default: one replica per registered broker, up to 3]
    #[arg(long, env = "THALWEG_DEFAULT_REPLICATION_FACTOR", value_name = "R", value_parser = clap::value_parser!(i32).range(1..=1_000))]
    pub default_replication_factor: Option<i32>,
    /// How long a deleted topic can be undeleted. Its data is kept for this time. 0s: deletions are final
    #[arg(long, env = "THALWEG_DELETED_TOPIC_RETENTION", value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    pub deleted_topic_retention: Duration,
    /// A broker that sends no heartbeat for this time is considered dead
    #[arg(long, env = "THALWEG_BROKER_SESSION", value_name = "TIME", default_value = "9s", value_parser = parse_duration)]
    pub broker_session: Duration,
    /// A broker or coordinator whose connection breaks is considered dead if it does not reconnect within
    /// this time
    #[arg(long, env = "THALWEG_SESSION_GRACE", value_name = "TIME", default_value = "500ms", value_parser = parse_duration)]
    pub session_grace: Duration,
    /// A coordinator that sends no heartbeat for this time is considered dead
    #[arg(long, env = "THALWEG_COORDINATOR_SESSION", value_name = "TIME", default_value = "6s", value_parser = parse_duration)]
    pub coordinator_session: Duration,
    /// A coordinator that has been dead for this time is removed from the metadata. 0s: never
    #[arg(long, env = "THALWEG_COORDINATOR_FORGET_AFTER", value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    pub coordinator_forget_after: Duration,
    /// Number of partitions of __consumer_offsets, the topic that stores consumer groups. Used when the topic
    /// is created
    #[arg(long, env = "THALWEG_OFFSETS_TOPIC_PARTITIONS", value_name = "N", default_value_t = controller::OFFSETS_TOPIC_PARTITIONS, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub offsets_topic_partitions: i32,
    /// Replication factor of __consumer_offsets. The topic is created when this number of brokers is
    /// available. With three or more brokers it gets at least three replicas, unless --auto-balance is false
    #[arg(long, env = "THALWEG_OFFSETS_TOPIC_REPLICATION_FACTOR", value_name = "R", default_value_t = controller::OFFSETS_TOPIC_REPLICATION_FACTOR, value_parser = clap::value_parser!(i32).range(1..=1_000))]
    pub offsets_topic_replication_factor: i32,
    /// Number of partitions of __transaction_state, the topic that stores transactions. Used when the topic
    /// is created: when the first transactional id is used
    #[arg(long, env = "THALWEG_TRANSACTIONS_TOPIC_PARTITIONS", value_name = "N", default_value_t = controller::TRANSACTIONS_TOPIC_PARTITIONS, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub transactions_topic_partitions: i32,
    /// Replication factor of __transaction_state. Transactions need this number of brokers.
    /// With three or more brokers it gets at least three replicas, unless --auto-balance is false
    #[arg(long, env = "THALWEG_TRANSACTIONS_TOPIC_REPLICATION_FACTOR", value_name = "R", default_value_t = controller::TRANSACTIONS_TOPIC_REPLICATION_FACTOR, value_parser = clap::value_parser!(i32).range(1..=1_000))]
    pub transactions_topic_replication_factor: i32,
    /// How often leadership is moved back to the preferred replicas. 0s: never
    #[arg(long, env = "THALWEG_LEADER_BALANCE_INTERVAL", value_name = "TIME", default_value = "300s", value_parser = parse_duration)]
    pub leader_balance_interval: Duration,
    /// Leadership is moved back only if other brokers lead more than this percentage of a broker's preferred
    /// partitions
    #[arg(long, env = "THALWEG_LEADER_IMBALANCE_PERCENT", value_name = "P", default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=100))]
    pub leader_imbalance_percent: u32,
    /// Move replicas and leaders for disk space, racks and an even load. Drains and repairs happen either way
    #[arg(long, env = "THALWEG_AUTO_BALANCE", value_name = "true|false", default_value_t = true, action = clap::ArgAction::Set)]
    pub auto_balance: bool,
    /// Maximum number of partitions that are moved to one broker at the same time
    #[arg(long, env = "THALWEG_MAX_MOVES_PER_BROKER", value_name = "N", default_value_t = 5)]
    pub max_moves_per_broker: usize,
    /// Maximum number of partitions that are moved at the same time in the whole cluster
    #[arg(long, env = "THALWEG_MAX_MOVES", value_name = "N", default_value_t = 20)]
    pub max_moves: usize,
    /// The replicas of a broker that has been dead for this time are rebuilt on other brokers. 0s: never
    #[arg(long, env = "THALWEG_REPAIR_AFTER", value_name = "TIME", default_value = "15m", value_parser = parse_duration)]
    pub repair_after: Duration,
    /// The load must be uneven for this time before replicas move. New and draining brokers need no wait
    #[arg(long, env = "THALWEG_REBALANCE_AFTER", value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub rebalance_after: Duration,
    /// How long the balancer keeps replicas where a user has put them, unless a broker is drained, dead or full
    #[arg(long, env = "THALWEG_MANUAL_ASSIGNMENT_HOLD", value_name = "TIME", default_value = "30m", value_parser = parse_duration)]
    pub manual_assignment_hold: Duration,
    /// A move that makes no progress for this time gets another destination
    #[arg(long, env = "THALWEG_STALLED_MOVE_AFTER", value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub stalled_move_after: Duration,
    /// Interval of the Raft clock. An election starts after 10 to 20 intervals without a leader
    #[arg(long, env = "THALWEG_RAFT_TICK", value_name = "TIME", default_value = "100ms", value_parser = parse_duration)]
    pub raft_tick: Duration,
}

/// What brokers do with damaged records.
#[derive(Debug, Clone, Args)]
pub struct RepairArgs {
    /// Give up the damaged records of these topics if no replica that answers has them. Readers then skip
    /// them. Remove this flag afterwards
    #[arg(long, env = "THALWEG_DROP_DAMAGED_RECORDS", value_name = "TOPIC,...", value_delimiter = ',', value_parser = TopicName::new)]
    pub drop_damaged_records: Vec<TopicName>,
}

/// The flags of deduplication.
#[derive(Debug, Clone, Args)]
pub struct DedupArgs {
    /// Most message ids that the broker remembers for deduplication, about 150 bytes each. One partition can use
    /// half of them. Above that, writes with new ids wait until old ones expire
    #[arg(long, env = "THALWEG_MAX_MESSAGE_IDS", value_name = "N", default_value_t = broker::DEFAULT_MAX_MESSAGE_IDS)]
    pub max_message_ids: u64,
}

/// `thalweg broker` runs a broker; `thalweg broker list`, `drain` and `unregister` manage running ones.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "Examples:
  thalweg broker --node-id 1 --listen 0.0.0.0:9292 --advertise broker-1:9292 --internal-listen 0.0.0.0:9392 \\
      --controllers controller-1:9490,controller-2:9490,controller-3:9490 --data-dir /var/lib/thalweg --rack eu-1a \\
      --tls required --tls-ca-file ca.crt --tls-cert-file broker-1.crt --tls-key-file broker-1.key \\
      --access-control required --admin-token-file admin.token
  thalweg broker --config /etc/thalweg/broker.toml
  thalweg broker list

SIGTERM and Ctrl-C stop it cleanly: its leaderships move to other brokers first.")]
pub struct BrokerArgs {
    #[command(subcommand)]
    pub command: Option<BrokerCommand>,
    #[command(flatten)]
    pub server: ServerArgs,
    /// Id of this broker: 0 or more, unique in the cluster. It must never change
    #[arg(long, env = "THALWEG_NODE_ID", value_name = "N", required = true, value_parser = clap::value_parser!(i32).range(0..))]
    pub node_id: Option<i32>,
    /// Address to listen on for clients. Port 0 selects a free port
    #[arg(long, env = "THALWEG_LISTEN", value_name = "HOST:PORT", default_value = "127.0.0.1:9292")]
    pub listen: HostPort,
    /// Address that clients use to reach this broker [default: the address of --listen]
    #[arg(long, env = "THALWEG_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<HostPort>,
    /// Address to listen on for other brokers. Port 0 selects a free port
    #[arg(long, env = "THALWEG_INTERNAL_LISTEN", value_name = "HOST:PORT", default_value = "127.0.0.1:9392")]
    pub internal_listen: HostPort,
    /// Address that other brokers use to reach this broker [default: the host of --advertise, or the address
    /// of --internal-listen]
    #[arg(long, env = "THALWEG_INTERNAL_ADVERTISE", value_name = "HOST:PORT")]
    pub internal_advertise: Option<HostPort>,
    /// Address to listen on for clients with Kafka's protocol. Port 0 selects a free port [default: no such port]
    #[arg(long, env = "THALWEG_KAFKA_LISTEN", value_name = "HOST:PORT")]
    pub kafka_listen: Option<HostPort>,
    /// Address that Kafka's clients use to reach this broker [default: the host of --advertise, or the address of
    /// --kafka-listen]
    #[arg(long, env = "THALWEG_KAFKA_ADVERTISE", value_name = "HOST:PORT", requires = "kafka_listen")]
    pub kafka_advertise: Option<HostPort>,
    /// Address of a second port for Kafka's protocol, for clients in another network. They are told only the brokers'
    /// external addresses [default: no such port]
    #[arg(long, env = "THALWEG_KAFKA_EXTERNAL_LISTEN", value_name = "HOST:PORT", requires_all = ["kafka_listen", "kafka_external_advertise"])]
    pub kafka_external_listen: Option<HostPort>,
    /// Address that Kafka's clients use to reach --kafka-external-listen
    #[arg(
        long,
        env = "THALWEG_KAFKA_EXTERNAL_ADVERTISE",
        value_name = "HOST:PORT",
        requires = "kafka_external_listen"
    )]
    pub kafka_external_advertise: Option<HostPort>,
    /// Whether a topic is created when one of Kafka's clients asks for it
    #[arg(long, env = "THALWEG_KAFKA_AUTO_CREATE_TOPICS", value_name = "BOOL", default_value_t = false, action = clap::ArgAction::Set, value_parser = clap::builder::BoolishValueParser::new())]
    pub kafka_auto_create_topics: bool,
    /// Address to listen on for the web console and the HTTP API. Port 0 selects a free port [default: no such port]
    #[arg(long, env = "THALWEG_HTTP_LISTEN", value_name = "HOST:PORT")]
    pub http_listen: Option<HostPort>,
    /// Who may use --http-listen, and under which path
    #[command(flatten)]
    pub http: HttpArgs,
    /// Addresses of the controllers. One reachable controller is enough
    #[arg(
        long,
        env = "THALWEG_CONTROLLERS",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        required = true
    )]
    pub controllers: Vec<HostPort>,
    /// Folders for partitions, one per disk
    #[arg(long, env = "THALWEG_DATA_DIR", value_name = "DIR,...", value_delimiter = ',', required = true)]
    pub data_dir: Vec<PathBuf>,
    /// Rack or zone of this broker. The replicas of a partition are spread over racks, and consumers can read in
    /// their own rack
    #[arg(long, env = "THALWEG_RACK", value_name = "R")]
    pub rack: Option<String>,
    /// Id of the cluster. The broker refuses to join another cluster [default: the id that the controllers
    /// report]
    #[arg(long, env = "THALWEG_CLUSTER_ID", value_name = "ID")]
    pub cluster_id: Option<String>,
    /// A follower that has not caught up for this time is removed from the ISR
    #[arg(long, env = "THALWEG_REPLICA_LAG_TIME_MAX", value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub replica_lag_time_max: Duration,
    /// Bytes per second at which this broker copies the backlog of replicas that are new or far behind, on top of
    /// the live writes. `thalweg cluster balancer throttle` overrides it
    #[arg(long, env = "THALWEG_REPLICATION_THROTTLED_RATE", value_name = "SIZE", default_value = "50MiB", value_parser = parse_size)]
    pub replication_throttled_rate: u64,
    /// Bytes per second of stored records that are checked for damage in the background, for example 1MiB. 0:
    /// no checks
    #[arg(long, env = "THALWEG_SCAN_RATE", value_name = "SIZE", default_value = "8MiB", value_parser = parse_size)]
    pub scan_rate: u64,
    /// Most bytes of records that are not on disk yet, for example 256MiB. From half of it on, producers and
    /// replication are slowed down to the speed of the disks. With 0, each write waits until the earlier ones are on disk
    #[arg(long, env = "THALWEG_MAX_UNSYNCED_BYTES", value_name = "BYTES", default_value_t = broker::DEFAULT_MAX_UNSYNCED_BYTES, value_parser = parse_bytes)]
    pub max_unsynced_bytes: u64,
    /// Session timeout of brokers. Set the same value as --broker-session of the controllers
    #[arg(long, env = "THALWEG_BROKER_SESSION", value_name = "TIME", default_value = "9s", value_parser = parse_duration)]
    pub broker_session: Duration,
    /// Time between two heartbeats to the controllers
    #[arg(long, env = "THALWEG_HEARTBEAT_INTERVAL", value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    pub heartbeat_interval: Duration,
    #[command(flatten)]
    pub connection_limits: ConnectionLimitArgs,
    #[command(flatten)]
    pub access: AccessArgs,
    #[command(flatten)]
    pub cleaner: CleanerArgs,
    #[command(flatten)]
    pub store: StoreArgs,
    #[command(flatten)]
    pub backup: BackupFlags,
    #[command(flatten)]
    pub repair: RepairArgs,
    #[command(flatten)]
    pub dedup: DedupArgs,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cli, Command};
    use clap::Parser;

    #[test]
    fn default_rates_match_the_broker() {
        let line = "thalweg broker --node-id 1 --controllers a:1 --data-dir d";
        let Command::Broker(args) = Cli::parse_from(line.split(' ')).command else { panic!("not broker") };
        assert_eq!(args.replication_throttled_rate, broker::DEFAULT_REPLICATION_THROTTLED_RATE);
        assert_eq!(args.scan_rate, broker::DEFAULT_SCAN_RATE);
    }
}
