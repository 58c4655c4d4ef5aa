//! Measures a producer alone, and beside other work: the creation of topics, a reader of old data, the deletion of
//! segments, and compaction.

use super::super::args::{Common, FetchBench, LatencyBench, ScaleBench};
use super::super::report::Samples;
use super::super::{BenchTopic, fetch, latency};
use super::{create_one, delete};
use crate::args::IsolationArg;
use crate::error::CliError;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use thalweg_client::{Acks, Client, ProducerConfig, ProducerRecord, ReaderConfig, Start};
use thalweg_core::compression::Compression;
use thalweg_core::{Offset, PartitionId};

/// Size of all records, in bytes.
const RECORD_SIZE: usize = 1024;
/// The only partition of each topic.
const PARTITION: PartitionId = PartitionId(0);
/// How long to wait for the first compacted segment.
const COMPACTS_WITHIN: Duration = Duration::from_secs(300);
/// The longest turn of one side of a comparison, in seconds.
const TURN_SECONDS: f64 = 1.0;
/// Time between two looks at the compacted topic.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The 99th percentile of a write with acks=all, in microseconds.
#[derive(Clone, Copy)]
pub(super) struct P99 {
    /// Without other work. It is measured just before each case, because the speed of a disk changes.
    pub(super) alone: f64,
    /// Beside the other work.
    pub(super) beside: f64,
}

impl P99 {
    /// By which factor the other work slows the producer.
    pub(super) fn ratio(self) -> f64 {
        self.beside / self.alone.max(f64::MIN_POSITIVE)
    }
}

/// The latencies beside all kinds of work.
pub(super) struct Latencies {
    pub(super) creation: P99,
    /// Topics per second that one caller created one by one meanwhile.
    pub(super) created: f64,
    /// `None` with `--data 0`.
    pub(super) beside_data: Option<BesideData>,
}

/// The latencies beside work on stored data.
pub(super) struct BesideData {
    pub(super) reader: P99,
    /// Bytes per second that the reader got meanwhile.
    pub(super) read: f64,
    pub(super) deletion: P99,
    pub(super) compaction: P99,
}

/// A producer that sends 1,000 records a second, one at a time.
struct Probe<'a> {
    client: &'a Client,
    args: &'a ScaleBench,
    topic: BenchTopic,
}

/// Runs all measurements. The names of the topics that are created meanwhile begin with `prefix`.
pub(super) async fn measure(client: &Client, args: &ScaleBench, prefix: &str) -> Result<Latencies, CliError> {
    let probe = Probe { client, args, topic: BenchTopic::open(client, &common(args, &[])).await? };
    let (creation, created) = probe.beside_creation(prefix).await?;
    let mut beside_data = None;
    if args.data > 0 {
        let (reader, read) = probe.beside_reader().await?;
        let (deletion, compaction) = (probe.beside_deletion().await?, probe.beside_compaction().await?);
        beside_data = Some(BesideData { reader, read, deletion, compaction });
    }
    probe.topic.close().await?;
    Ok(Latencies { creation, created, beside_data })
}

impl Probe<'_> {
    async fn p99(&self) -> Result<f64, CliError> {
        self.samples(self.args.seconds).await.map(p99)
    }

    async fn samples(&self, seconds: f64) -> Result<Samples, CliError> {
        let load = LatencyBench {
            common: Common { seconds: Some(seconds), ..common(self.args, &[]) },
            acks: Acks::All,
            compression: Compression::None,
            rate: None,
            in_flight: 1,
        };
        latency::acknowledgements(self.client, &load, &self.topic.name).await
    }

    /// The two sides take turns, because the speed of a disk changes. Also returns the topics per second.
    async fn beside_creation(&self, prefix: &str) -> Result<(P99, f64), CliError> {
        let turns = (self.args.seconds / TURN_SECONDS).ceil().max(1.0);
        let seconds = self.args.seconds / turns;
        let (admin, mut names, mut took) = (self.client.admin(), Vec::new(), Duration::ZERO);
        let (mut alone, mut beside) = (Samples::default(), Samples::default());
        for _ in 0..turns as u64 {
            alone.merge(self.samples(seconds).await?);
            let (begun, is_measured) = (Instant::now(), AtomicBool::new(false));
            let probe = async {
                let samples = self.samples(seconds).await;
                is_measured.store(true, Ordering::Relaxed);
                samples
            };
            let create = async {
                while !is_measured.load(Ordering::Relaxed) {
                    let name = format!("{prefix}-{}", names.len());
                    create_one(&admin, self.args, &name).await?;
                    names.push(name);
                }
                Ok(())
            };
            beside.merge(tokio::try_join!(probe, create)?.0);
            took += begun.elapsed();
        }
        delete(&admin, self.args, &names).await?;
        Ok((P99 { alone: p99(alone), beside: p99(beside) }, names.len() as f64 / took.as_secs_f64()))
    }

    /// Also returns the bytes per second of the reader.
    async fn beside_reader(&self) -> Result<(P99, f64), CliError> {
        let (topic, records) = self.filled(&[], self.args.data).await?;
        let alone = self.p99().await?;
        let args = FetchBench {
            common: common(self.args, &[]),
            acks: Acks::All,
            rate: None,
            compression: Compression::None,
            decode: false,
            skip_crc: false,
            isolation: IsolationArg::ReadUncommitted,
        };
        let client = self.client.clone();
        // The reader has its own thread and connections, like another program. So it does not delay the probe's tasks.
        let reader = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let report = runtime.map_err(CliError::failed)?.block_on(async {
                let client = client.fresh().await.map_err(CliError::failed)?;
                fetch::read(&client, &args, &topic, records).await
            })?;
            Ok::<_, CliError>((topic, report.bytes as f64 / report.usage.seconds))
        });
        let beside = self.p99().await?;
        let (topic, read) = reader
            .await
            .map_err(|error| CliError::failed(format_args!("the reader panicked: {error}")))??;
        topic.close().await?;
        Ok((P99 { alone, beside }, read))
    }

    /// Retention runs only every few minutes, so this deletes the records by a call. Both delete segments in the same way.
    async fn beside_deletion(&self) -> Result<P99, CliError> {
        let (topic, _) = self.filled(&["segment.bytes=1048576"], self.args.data / 8 * 3).await?;
        let (admin, alone) = (self.client.admin(), self.p99().await?);
        let (beside, deleted) =
            tokio::join!(self.p99(), admin.delete_records(&topic.name, PARTITION, Offset::NONE));
        deleted.map_err(CliError::failed)?;
        topic.close().await?;
        Ok(P99 { alone, beside: beside? })
    }

    /// Begins when the first of many segments is compacted.
    async fn beside_compaction(&self) -> Result<P99, CliError> {
        let bytes = self.args.data / 2;
        let segments = format!("segment.bytes={}", (bytes / 32).clamp(1 << 20, 1 << 30));
        // At least one segment must be closed.
        let (topic, _) = self.filled(&[&segments], bytes.max(2 << 20)).await?;
        let alone = self.p99().await?;
        let compact = BTreeMap::from([("cleanup.policy".to_owned(), "compact".to_owned())]);
        self.client
            .admin()
            .alter_configs(&topic.name, compact, Vec::new())
            .await
            .map_err(CliError::failed)?;
        let begun = Instant::now();
        while self.first_offset(&topic.name).await? == Some(Offset::ZERO) {
            if begun.elapsed() > COMPACTS_WITHIN {
                return Err(CliError::failed(format_args!("the brokers do not compact {}", topic.name)));
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        let beside = self.p99().await?;
        topic.close().await?;
        Ok(P99 { alone, beside })
    }

    /// The offset of the first record that a topic still has.
    async fn first_offset(&self, topic: &str) -> Result<Option<Offset>, CliError> {
        let mut reader = self.client.reader(ReaderConfig::default()).await.map_err(CliError::failed)?;
        reader.assign(topic, PARTITION, Start::Earliest).await.map_err(CliError::failed)?;
        let (chunk, mut scratch) = (reader.next().await.map_err(CliError::failed)?, Vec::new());
        let mut records = chunk.records(&mut scratch);
        let first = records.next_record().transpose().map_err(CliError::failed)?;
        Ok(first.map(|record| record.offset))
    }

    /// A new topic with about this many bytes, which are on disk. Each key has two records. Also returns their number.
    async fn filled(&self, configs: &[&str], bytes: usize) -> Result<(BenchTopic, u64), CliError> {
        let common = common(self.args, configs);
        let (topic, value) = (BenchTopic::open(self.client, &common).await?, common.value()?);
        let producer = self.client.producer(ProducerConfig::default()).await.map_err(CliError::failed)?;
        let records = bytes.div_ceil(RECORD_SIZE).max(1) as u64;
        for number in 0..records {
            let key = (number / 2).to_be_bytes();
            let record = ProducerRecord::new(&topic.name).key(&key).value(&value);
            drop(producer.send(record).await.map_err(CliError::failed)?);
        }
        producer.flush().await.map_err(CliError::failed)?;
        if let Some(error) = producer.first_failure() {
            return Err(CliError::failed(error));
        }
        producer.close().await.map_err(CliError::failed)?;
        Ok((topic, records))
    }
}

fn p99(samples: Samples) -> f64 {
    samples.percentiles().map_or(0.0, |latency| latency.p99)
}

/// The arguments for a new topic with these settings.
fn common(args: &ScaleBench, configs: &[&str]) -> Common {
    Common {
        topic: None,
        partitions: 1,
        replication_factor: args.replication_factor,
        // Otherwise the files of one measurement would be removed during a later one.
        configs: ["file.delete.delay.ms=0"]
            .iter()
            .chain(configs)
            .map(|config| (*config).to_owned())
            .collect(),
        record_size: RECORD_SIZE,
        seconds: Some(args.seconds),
        records: None,
    }
}
