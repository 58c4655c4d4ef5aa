//! The arguments of `thalweg-load`.

use clap::builder::FalseyValueParser;
use clap::{Args, Parser, Subcommand};
use thalweg_cli_args::bench::Common;
use thalweg_cli_args::records::acks;
use thalweg_cli_args::{millis, seconds, size};
use thalweg_cli_common::global::Global;
use thalweg_client::Acks;
use thalweg_runtime::config::HostPort;

/// Benchmarks for Thalweg's developers. `thalweg bench` measures writes, reads and latency
#[derive(Debug, Parser)]
#[command(name = "thalweg-load", version, arg_required_else_help = true)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub benchmark: Benchmark,
}

/// The benchmarks.
#[derive(Debug, Subcommand)]
pub enum Benchmark {
    /// Measure unary calls with one record each, and compare them with empty calls
    Unary(UnaryBench),
    /// Measure consumer groups: joins, heartbeats, commits and reads
    #[command(
        subcommand,
        after_help = "Examples:
  thalweg-load group members --members 1000 --partitions 1000
  thalweg-load group heartbeats --members 10000 --groups 100 --pid $(pidof -s thalweg)
  thalweg-load group commits --callers 64 --seconds 10
  thalweg-load group subscribe --records 2000000
  thalweg-load group consumer --records 2000000"
    )]
    Group(GroupBench),
    /// Measure transactions, and compare them with the same work without transactions
    #[command(after_help = "Example:
  thalweg-load transactions --replication-factor 3 --partitions 3")]
    Transactions(TransactionsBench),
    /// Measure how the cluster works with 1, 10 and 100 times as many topics
    #[command(after_help = "Examples:
  thalweg-load scale --topics 100
  thalweg-load scale --topics 1000 --metrics 127.0.0.1:9690")]
    Scale(ScaleBench),
    /// Measure this machine without a broker: memory copy, page cache, loopback TCP and fdatasync
    Limits(LimitsBench),
    /// Run the measurements of `thalweg bench`, and compare them with the limits of this machine
    #[command(after_help = "Examples:
  thalweg-load suite                                          one replica
  thalweg-load suite --replication-factor 3 --partitions 3    acks=all from three brokers")]
    Suite(SuiteBench),
}

/// Arguments of `unary`.
#[derive(Debug, Clone, Args)]
pub struct UnaryBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
    /// Acknowledgement to wait for. 0: none. 1: the leader has appended the record. all: all in-sync replicas
    /// have stored it
    #[arg(long, env = "THALWEG_ACKS", value_name = "0|1|all", value_parser = acks, default_value = "1")]
    pub acks: Acks,
    /// Number of concurrent callers
    #[arg(long, env = "THALWEG_CALLERS", value_name = "N", default_value_t = 64)]
    pub callers: usize,
}

/// Arguments of `group`.
#[derive(Debug, Clone, Subcommand)]
pub enum GroupBench {
    /// Measure how fast a group with many members becomes stable after the last join, and after members leave
    Members(MembersBench),
    /// Measure the load that the heartbeats of many idle members put on the coordinator
    Heartbeats(HeartbeatsBench),
    /// Measure offset commits of one partition each, from many concurrent callers
    Commits(CommitsBench),
    /// Measure one member that reads decoded records on a Subscribe stream. An empty topic is filled first
    Subscribe(SubscribeBench),
    /// Measure one consumer of the Rust SDK, and compare it with `thalweg bench fetch`
    Consumer(ConsumerBench),
    /// Measure the workers of a queue, and compare them with a consumer of a group
    Queue(ConsumerBench),
    /// Measure the servers' CPU time for live readers without a group, each with a filter for one key
    Tail(TailBench),
}

/// Arguments of `group members`.
#[derive(Debug, Clone, Args)]
pub struct MembersBench {
    /// Number of members in the group
    #[arg(long, env = "THALWEG_MEMBERS", value_name = "N", default_value_t = 1_000)]
    pub members: usize,
    /// Number of partitions of the new topic
    #[arg(long, env = "THALWEG_PARTITIONS", value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub partitions: i32,
    /// Replication factor of the new topic
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "R", default_value_t = 1)]
    pub replication_factor: i32,
    /// Number of members that leave, one after the other
    #[arg(long, env = "THALWEG_LEAVES", value_name = "N", default_value_t = 10)]
    pub leaves: usize,
}

/// Arguments of `group heartbeats`.
#[derive(Debug, Clone, Args)]
pub struct HeartbeatsBench {
    /// Total number of members in all groups
    #[arg(long, env = "THALWEG_MEMBERS", value_name = "N", default_value_t = 10_000)]
    pub members: usize,
    /// Number of groups
    #[arg(long, env = "THALWEG_GROUPS", value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub groups: u32,
    /// Number of partitions of the topic that all groups read
    #[arg(long, env = "THALWEG_PARTITIONS", value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub partitions: i32,
    /// Replication factor of the new topic
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "R", default_value_t = 1)]
    pub replication_factor: i32,
    /// Milliseconds that the server holds a heartbeat without news. The next heartbeat follows at once
    #[arg(long, env = "THALWEG_INTERVAL_MS", value_name = "MS", default_value_t = 3_000, value_parser = millis)]
    pub interval_ms: u64,
    /// Duration of the measurement, in seconds
    #[arg(long, env = "THALWEG_SECONDS", value_name = "S", value_parser = seconds, default_value_t = 20.0)]
    pub seconds: f64,
    /// Process id of a coordinator or a `thalweg dev` on this machine, to measure its CPU time and memory.
    /// Can be repeated
    #[arg(long = "pid", env = "THALWEG_PID", value_name = "PID", value_delimiter = ',')]
    pub pids: Vec<u32>,
}

/// Arguments of `group commits`.
#[derive(Debug, Clone, Args)]
pub struct CommitsBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
    /// Number of concurrent callers
    #[arg(long, env = "THALWEG_CALLERS", value_name = "N", default_value_t = 64)]
    pub callers: usize,
    /// Number of groups to commit for [default: one per caller]
    #[arg(long, env = "THALWEG_GROUPS", value_name = "N")]
    pub groups: Option<usize>,
    /// Commit as group members, each on its own Subscribe stream, instead of by unary calls
    #[arg(long, env = "THALWEG_MEMBERS")]
    pub members: bool,
    /// Number of connections that the callers share
    #[arg(long, env = "THALWEG_CONNECTIONS", value_name = "N", default_value_t = 4)]
    pub connections: usize,
}

/// Arguments of `group subscribe`.
#[derive(Debug, Clone, Args)]
pub struct SubscribeBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
    /// Maximum number of records that the server may send ahead
    #[arg(long, env = "THALWEG_CREDIT_RECORDS", value_name = "N", default_value_t = 16_384, value_parser = clap::value_parser!(u64).range(4..))]
    pub credit_records: u64,
    /// Filter of the group. --records then counts the records that match
    #[arg(long, env = "THALWEG_FILTER", value_name = "FILTER", requires_all = ["topic", "records"])]
    pub filter: Option<String>,
}

/// Arguments of `group tail`.
#[derive(Debug, Clone, Args)]
pub struct TailBench {
    /// The topic and the records.
    #[command(flatten)]
    pub common: Common,
    /// Number of readers, each with its own Tail stream
    #[arg(long, env = "THALWEG_READERS", value_name = "N", default_value_t = 200)]
    pub readers: u64,
    /// Number of different keys that are written
    #[arg(long, env = "THALWEG_KEYS", value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: u64,
}

/// Arguments of `group consumer` and `group queue`.
#[derive(Debug, Clone, Args)]
pub struct ConsumerBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
}

/// Arguments of `transactions`.
#[derive(Debug, Clone, Args)]
pub struct TransactionsBench {
    /// Duration of each measurement, in seconds
    #[arg(long, env = "THALWEG_SECONDS", value_name = "S", value_parser = seconds, default_value_t = 5.0)]
    pub seconds: f64,
    /// How often the measurements with and without transactions are repeated
    #[arg(long, env = "THALWEG_ROUNDS", value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub rounds: u32,
    /// Replication factor of the new topics
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "R", default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=100))]
    pub replication_factor: i32,
    /// Number of partitions of the new topics
    #[arg(long, env = "THALWEG_PARTITIONS", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub partitions: i32,
    /// Number of producers that commit at the same time
    #[arg(long, env = "THALWEG_PRODUCERS", value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub producers: u32,
    /// In the throughput measurement, fill the next transaction during a commit. By default, the producer
    /// waits for each commit
    #[arg(long, env = "THALWEG_COMMIT_IN_BACKGROUND", value_parser = FalseyValueParser::new())]
    pub commit_in_background: bool,
}

/// Arguments of `scale`.
#[derive(Debug, Clone, Args)]
pub struct ScaleBench {
    /// Number of topics in the first step. Each further step has ten times as many
    #[arg(long, env = "THALWEG_TOPICS", value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub topics: u32,
    /// Number of steps
    #[arg(long, env = "THALWEG_STEPS", value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=3))]
    pub steps: u32,
    /// Replication factor of the topics, which have one partition each
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "R", default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=100))]
    pub replication_factor: i32,
    /// Number of calls at the same time that create or delete topics
    #[arg(long, env = "THALWEG_CALLERS", value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub callers: u32,
    /// Address of a server's metrics, to measure how long they take
    #[arg(long, env = "THALWEG_METRICS", value_name = "HOST:PORT")]
    pub metrics: Option<HostPort>,
    /// Duration of each measurement of producers, in seconds
    #[arg(long, env = "THALWEG_SECONDS", value_name = "S", value_parser = seconds, default_value_t = 3.0)]
    pub seconds: f64,
    /// Size of the topic that is read beside the producer. Deletion and compaction use less. 0: skip these
    /// three
    #[arg(long, env = "THALWEG_DATA", value_name = "SIZE", default_value = "5GB", value_parser = size)]
    pub data: usize,
    /// Keep the topics
    #[arg(long, env = "THALWEG_KEEP", value_parser = FalseyValueParser::new())]
    pub keep: bool,
}

/// Arguments of `limits`.
#[derive(Debug, Clone, Args)]
pub struct LimitsBench {
    /// Folder for temporary files. Needs 1 GiB of free space
    #[arg(long, env = "THALWEG_SCRATCH_DIR", value_name = "DIR", default_value = ".")]
    pub scratch_dir: std::path::PathBuf,
}

/// Arguments of `suite`.
#[derive(Debug, Clone, Args)]
pub struct SuiteBench {
    /// Where the machine's limits are measured.
    #[command(flatten)]
    pub limits: LimitsBench,
    /// Duration of each measurement, in seconds
    #[arg(long, env = "THALWEG_SECONDS", value_name = "S", value_parser = seconds, default_value_t = 5.0)]
    pub seconds: f64,
    /// Replication factor of the new topics. Above 1, the measurements of a replicated cluster run
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "R", default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=100))]
    pub replication_factor: i32,
    /// Number of partitions of the topics for the throughput measurements
    #[arg(long, env = "THALWEG_PARTITIONS", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub partitions: i32,
    /// Number of partitions of the topic that measures an idle cluster. 0: skip this measurement
    #[arg(long, env = "THALWEG_IDLE_PARTITIONS", value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(i32).range(0..=10_000))]
    pub idle_partitions: i32,
    /// Shell command to run before each measurement, for example to warm up the page cache
    #[arg(long, env = "THALWEG_BEFORE_EACH", value_name = "COMMAND")]
    pub before_each: Option<String>,
}
