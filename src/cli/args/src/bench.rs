//! The arguments of `thalweg bench`.

use super::records::{IsolationArg, acks, compression};
use crate::values::{bytes, millis, seconds, size};
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::Acks;
use thalweg_core::compression::Compression;
use thalweg_runtime::config::HostPort;

/// Default duration of a benchmark, in seconds.
const DEFAULT_SECONDS: f64 = 10.0;
/// Maximum of `--record-size`.
const MAX_RECORD_SIZE: usize = 64 << 20;

/// Arguments of `bench`.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// The benchmark to run
    #[command(subcommand)]
    pub command: BenchCommand,
}

/// The benchmarks.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure write throughput and the time to the acknowledgement
    #[command(after_help = "Examples:
  thalweg bench produce --record-size 1024 --seconds 10 --acks 1 --config write.caching=true
  thalweg bench produce --record-size 100 --records 10000000 --acks 1 -o json")]
    Produce(ProduceBench),
    /// Measure read throughput. An empty topic is filled first
    #[command(after_help = "Examples:
  thalweg bench fetch --record-size 1024 --records 2000000
  thalweg bench fetch --topic events --seconds 10")]
    Fetch(FetchBench),
    /// Measure the latency of single requests: to the acknowledgement, and to a waiting reader
    #[command(after_help = "Examples:
  thalweg bench latency --record-size 1024 --rate 1000 --acks 1 --config write.caching=true
  thalweg bench latency --record-size 4096 --in-flight 64 --acks all --seconds 5")]
    Latency(LatencyBench),
    /// Measure unary calls with one record each, and compare them with empty calls
    Unary(UnaryBench),
    /// Measure consumer groups: joins, heartbeats, commits and reads
    #[command(
        subcommand,
        after_help = "Examples:
  thalweg bench group members --members 1000 --partitions 1000
  thalweg bench group heartbeats --members 10000 --groups 100 --pid $(pidof -s thalweg)
  thalweg bench group commits --callers 64 --seconds 10
  thalweg bench group subscribe --records 2000000
  thalweg bench group consumer --records 2000000"
    )]
    Group(GroupBench),
    /// Measure transactions, and compare them with the same work without transactions
    #[command(after_help = "Example:
  thalweg bench transactions --replication-factor 3 --partitions 3")]
    Transactions(TransactionsBench),
    /// Measure how the cluster works with 1, 10 and 100 times as many topics
    #[command(after_help = "Examples:
  thalweg bench scale --topics 100
  thalweg bench scale --topics 1000 --metrics 127.0.0.1:9690")]
    Scale(ScaleBench),
    /// Measure this machine without a broker: memory copy, page cache, loopback TCP and fdatasync
    Limits(LimitsBench),
    /// Run the measurements of produce, fetch and latency, and compare them with the limits of this machine
    #[command(after_help = "Examples:
  thalweg bench suite                                          one replica
  thalweg bench suite --replication-factor 3 --partitions 3    acks=all from three brokers")]
    Suite(SuiteBench),
}

/// Arguments of most benchmarks.
#[derive(Debug, Clone, Args)]
pub struct Common {
    /// Existing topic to use [default: a new topic, deleted at the end]
    #[arg(long, env = "THALWEG_TOPIC", value_name = "T")]
    pub topic: Option<String>,
    /// Number of partitions of the new topic
    #[arg(long, env = "THALWEG_PARTITIONS", value_name = "N", default_value_t = 1)]
    pub partitions: i32,
    /// Replication factor of the new topic
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "R", default_value_t = 1)]
    pub replication_factor: i32,
    /// Setting of the new topic, for example write.caching=true. Can be repeated
    #[arg(long = "config", env = "THALWEG_CONFIG", value_name = "K=V")]
    pub configs: Vec<String>,
    /// Size of a record's value, in bytes
    #[arg(long, env = "THALWEG_RECORD_SIZE", value_name = "B", default_value_t = 1024, value_parser = bytes)]
    pub record_size: usize,
    /// Duration in seconds [default: 10, unless --records is set]
    #[arg(long, env = "THALWEG_SECONDS", value_name = "S", value_parser = seconds, conflicts_with = "records")]
    pub seconds: Option<f64>,
    /// Stop after this number of records
    #[arg(long, env = "THALWEG_RECORDS", value_name = "N")]
    pub records: Option<u64>,
}

/// Arguments of `bench produce`.
#[derive(Debug, Clone, Args)]
pub struct ProduceBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
    /// Acknowledgement to wait for. 0: none. 1: the leader has appended the record. all: all in-sync replicas
    /// have stored it
    #[arg(long, env = "THALWEG_ACKS", value_name = "0|1|all", value_parser = acks, default_value = "all")]
    pub acks: Acks,
    /// Compression codec of batches: none, gzip, snappy, lz4 or zstd
    #[arg(long, env = "THALWEG_COMPRESSION", value_name = "C", value_parser = compression, default_value = "none")]
    pub compression: Compression,
    /// Maximum number of records per second [default: no limit]
    #[arg(long, env = "THALWEG_RATE", value_name = "R")]
    pub rate: Option<f64>,
    /// Maximum size of a batch
    #[arg(long, env = "THALWEG_BATCH_SIZE", value_name = "SIZE", default_value = "256KiB", value_parser = size)]
    pub batch_size: usize,
    /// Milliseconds to wait for more records before a batch is sent
    #[arg(long, env = "THALWEG_LINGER_MS", value_name = "MS", default_value_t = 0, value_parser = millis)]
    pub linger_ms: u64,
    /// Maximum number of unacknowledged batches per partition
    #[arg(long, env = "THALWEG_IN_FLIGHT", value_name = "N", default_value_t = 5)]
    pub in_flight: usize,
    /// Maximum size of the unsent records of a producer. A few megabytes fit into the processor's
    /// caches
    #[arg(long, env = "THALWEG_BUFFER_MEMORY", value_name = "SIZE", default_value = "32MiB", value_parser = size)]
    pub buffer_memory: usize,
    /// Number of producers, each with its own connection
    #[arg(long, env = "THALWEG_PRODUCERS", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub producers: u32,
}

/// Arguments of `bench fetch`.
#[derive(Debug, Clone, Args)]
pub struct FetchBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
    /// Acknowledgement to wait for when an empty topic is filled: 0, 1 or all
    #[arg(long, env = "THALWEG_ACKS", value_name = "0|1|all", value_parser = acks, default_value = "1")]
    pub acks: Acks,
    /// Maximum number of records per second to read [default: no limit]
    #[arg(long, env = "THALWEG_RATE", value_name = "R")]
    pub rate: Option<f64>,
    /// Compression codec when an empty topic is filled: none, gzip, snappy, lz4 or zstd
    #[arg(long, env = "THALWEG_COMPRESSION", value_name = "C", value_parser = compression, default_value = "none")]
    pub compression: Compression,
    /// Decode every record, not only the batch headers
    #[arg(long, env = "THALWEG_DECODE", value_parser = FalseyValueParser::new())]
    pub decode: bool,
    /// Do not verify the checksums of batches
    #[arg(long, env = "THALWEG_SKIP_CRC", value_parser = FalseyValueParser::new())]
    pub skip_crc: bool,
    /// Which records to read: all, or without those of open and aborted transactions
    #[arg(long, env = "THALWEG_ISOLATION", value_enum, default_value = "read_uncommitted")]
    pub isolation: IsolationArg,
}

/// Arguments of `bench latency`.
#[derive(Debug, Clone, Args)]
pub struct LatencyBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
    /// Acknowledgement to wait for. 1: the leader has appended the record. all: all in-sync replicas have
    /// stored it
    #[arg(long, env = "THALWEG_ACKS", value_name = "1|all", value_parser = acks, default_value = "1")]
    pub acks: Acks,
    /// Compression codec of batches: none, gzip, snappy, lz4 or zstd
    #[arg(long, env = "THALWEG_COMPRESSION", value_name = "C", value_parser = compression, default_value = "none")]
    pub compression: Compression,
    /// Maximum number of requests per second [default: 1000 with --in-flight 1, else no limit]
    #[arg(long, env = "THALWEG_RATE", value_name = "R")]
    pub rate: Option<f64>,
    /// Maximum number of unacknowledged requests
    #[arg(long, env = "THALWEG_IN_FLIGHT", value_name = "N", default_value_t = 1)]
    pub in_flight: usize,
}

/// Arguments of `bench unary`.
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

/// Arguments of `bench group`.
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
    /// Measure one consumer of the Rust SDK, and compare it with `bench fetch`
    Consumer(ConsumerBench),
    /// Measure the workers of a queue, and compare them with a consumer of a group
    Queue(ConsumerBench),
}

/// Arguments of `bench group members`.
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

/// Arguments of `bench group heartbeats`.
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

/// Arguments of `bench group commits`.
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

/// Arguments of `bench group subscribe`.
#[derive(Debug, Clone, Args)]
pub struct SubscribeBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
    /// Maximum number of records that the server may send ahead
    #[arg(long, env = "THALWEG_CREDIT_RECORDS", value_name = "N", default_value_t = 16_384, value_parser = clap::value_parser!(u64).range(4..))]
    pub credit_records: u64,
}

/// Arguments of `bench group consumer` and `bench group queue`.
#[derive(Debug, Clone, Args)]
pub struct ConsumerBench {
    /// The topic, the records and the duration.
    #[command(flatten)]
    pub common: Common,
}

/// Arguments of `bench transactions`.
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

/// Arguments of `bench scale`.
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

/// Arguments of `bench limits`.
#[derive(Debug, Clone, Args)]
pub struct LimitsBench {
    /// Folder for temporary files. Needs 1 GiB of free space
    #[arg(long, env = "THALWEG_SCRATCH_DIR", value_name = "DIR", default_value = ".")]
    pub scratch_dir: std::path::PathBuf,
}

/// Arguments of `bench suite`.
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

/// When a benchmark ends.
#[derive(Debug, Clone, Copy)]
pub enum Until {
    /// After this number of records.
    Records(u64),
    /// After this time.
    Elapsed(Duration),
}

impl Common {
    /// Returns when the benchmark ends.
    pub fn until(&self) -> Result<Until, CliError> {
        match (self.records, self.seconds) {
            (Some(records), _) => Ok(Until::Records(records)),
            (None, seconds) => {
                let seconds = seconds.unwrap_or(DEFAULT_SECONDS);
                if !(0.01..=86_400.0).contains(&seconds) {
                    return Err(CliError::usage("--seconds must be between 0.01 and 86400"));
                }
                Ok(Until::Elapsed(Duration::from_secs_f64(seconds)))
            }
        }
    }

    /// Returns the value of every record. The bytes can be compressed, but not to almost nothing.
    pub fn value(&self) -> Result<Vec<u8>, CliError> {
        if self.record_size > MAX_RECORD_SIZE {
            return Err(CliError::usage(format_args!("--record-size cannot be above {MAX_RECORD_SIZE}")));
        }
        let mut state = 0x9e37_79b9_7f4a_7c15u64;
        let next = |state: &mut u64| {
            *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            b"0123456789abcdef"[(*state >> 60) as usize]
        };
        Ok((0..self.record_size).map(|_| next(&mut state)).collect())
    }
}
