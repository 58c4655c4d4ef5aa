//! The arguments of `thalweg bench`.

use super::records::{IsolationArg, acks, compression};
use crate::values::{bytes, millis, seconds, size};
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::Acks;
use thalweg_types::compression::Compression;

/// Default duration of a benchmark, in seconds.
const DEFAULT_SECONDS: f64 = 10.0;
/// Maximum of `--record-size`.
const MAX_RECORD_SIZE: usize = 64 << 20;

/// Arguments of `bench`.
#[derive(Debug, Args)]
#[command(after_help = "The program thalweg-load measures groups, queues, transactions and many topics:
  cargo install --locked --path tools/load    in a checkout of the repository")]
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
