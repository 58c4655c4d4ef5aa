//! Measures a producer alone, and beside other work: the creation of topics, a reader of old data, the
//! deletion of segments, and compaction.

use super::{create_one, delete};
use crate::args::ScaleBench;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::{Common, LatencyBench};
use thalweg_cli_common::error::CliError;
use thalweg_cli_records::bench::fetch::STALL;
use thalweg_cli_records::bench::report::Samples;
use thalweg_cli_records::bench::{BenchTopic, latency};
use thalweg_client::{Acks, Client, ProducerConfig, ProducerRecord, ReaderConfig, Start};
use thalweg_types::compression::Compression;
use thalweg_types::{Offset, PartitionId};
use tokio::sync::watch;

/// Size of all records, in bytes.
const RECORD_SIZE: usize = 1024;
/// The only partition of each topic.
const PARTITION: PartitionId = PartitionId(0);
/// How long to wait for the first compacted segment.
const COMPACTS_WITHIN: Duration = Duration::from_secs(300);
/// The longest turn of one side of a comparison, in seconds.
const TURN_SECONDS: f64 = 1.0;
/// The longest wait for the end of a case's work, which the brokers continue in the background.
const SETTLES_WITHIN: Duration = Duration::from_secs(60);
/// The brokers count as idle again if the p99 of this many turns in a row is near the earlier one.
const SETTLED_TURNS: u32 = 3;
/// A p99 is near another one up to this factor.
const SETTLED_FACTOR: f64 = 1.2;
/// Time between two looks at the compacted topic.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The 99th percentile of a write with acks=all, in microseconds.
#[derive(Clone, Copy)]
pub(super) struct P99 {
    /// Without other work. It is measured for each case, because the speed of a disk changes.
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
        // The brokers free the space of a deleted topic slowly. That would disturb the next case.
        let mut topics = Vec::new();
        let (reader, read) = probe.beside_reader(&mut topics).await?;
        let deletion = probe.beside_deletion(&mut topics).await?;
        let compaction = probe.beside_compaction(&mut topics, deletion.alone).await?;
        probe.settle(deletion.alone).await?;
        beside_data = Some(BesideData { reader, read, deletion, compaction });
        for topic in topics.into_iter().filter(|_| !args.keep) {
            topic.close().await?;
        }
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
        let (_, run) = latency::Load::open(self.client, &load, &self.topic.name).await?.run().await?;
        Ok(run.samples)
    }

    /// Waits until the p99 is near `idle` again. Otherwise the rest of one case's work would raise the next
    /// baseline.
    async fn settle(&self, idle: f64) -> Result<(), CliError> {
        let (begun, seconds) = (Instant::now(), self.turns().1);
        // A short benchmark waits for a short time.
        let limit = SETTLES_WITHIN.min(Duration::from_secs_f64(self.args.seconds).saturating_mul(8));
        let mut settled = 0;
        while settled < SETTLED_TURNS && begun.elapsed() < limit {
            let is_near = p99(self.samples(seconds).await?) <= idle * SETTLED_FACTOR;
            settled = if is_near { settled + 1 } else { 0 };
        }
        Ok(())
    }

    /// The number of turns of each side, and the seconds of one. The sides take turns where the other work
    /// can be interrupted, because the speed of a machine changes.
    fn turns(&self) -> (u64, f64) {
        let turns = (self.args.seconds / TURN_SECONDS).ceil().max(1.0);
        (turns as u64, self.args.seconds / turns)
    }

    /// Also returns the topics per second.
    async fn beside_creation(&self, prefix: &str) -> Result<(P99, f64), CliError> {
        let (turns, seconds) = self.turns();
        let (admin, mut names, mut took) = (self.client.admin(), Vec::new(), Duration::ZERO);
        let (mut alone, mut beside) = (Samples::default(), Samples::default());
        for _ in 0..turns {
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
    async fn beside_reader(&self, topics: &mut Vec<BenchTopic>) -> Result<(P99, f64), CliError> {
        let (topic, records) = self.filled(&[], self.args.data).await?;
        let (client, name) = (self.client.clone(), topic.name.clone());
        topics.push(topic);
        let (reads, may_read) = watch::channel(false);
        // The reader has its own thread and connections, like another program. So it does not delay the
        // probe's tasks.
        let reader = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.map_err(CliError::failed)?.block_on(read(&client, &name, records, may_read))
        });
        let (turns, seconds) = self.turns();
        let (mut alone, mut beside, mut took) = (Samples::default(), Samples::default(), Duration::ZERO);
        for _ in 0..turns {
            alone.merge(self.samples(seconds).await?);
            let begun = Instant::now();
            reads.send_replace(true);
            beside.merge(self.samples(seconds).await?);
            reads.send_replace(false);
            took += begun.elapsed();
            // The broker goes on until the reader's credit is used. This time counts for neither side.
            self.samples(seconds).await?;
        }
        drop(reads);
        let bytes = reader
            .await
            .map_err(|error| CliError::failed(format_args!("the reader panicked: {error}")))??;
        Ok((P99 { alone: p99(alone), beside: p99(beside) }, bytes as f64 / took.as_secs_f64()))
    }

    /// Retention runs only every few minutes, so this deletes the records by a call. Both delete segments in
    /// the same way.
    async fn beside_deletion(&self, topics: &mut Vec<BenchTopic>) -> Result<P99, CliError> {
        let (topic, _) = self.filled(&["segment.bytes=1048576"], self.args.data / 8 * 3).await?;
        let (admin, alone) = (self.client.admin(), self.p99().await?);
        let (beside, deleted) =
            tokio::join!(self.p99(), admin.delete_records(&topic.name, PARTITION, Offset::NONE));
        deleted.map_err(CliError::failed)?;
        topics.push(topic);
        Ok(P99 { alone, beside: beside? })
    }

    /// Begins when the first of many segments is compacted. `idle` is the p99 before the previous case.
    async fn beside_compaction(&self, topics: &mut Vec<BenchTopic>, idle: f64) -> Result<P99, CliError> {
        let bytes = self.args.data / 2;
        let segments = format!("segment.bytes={}", (bytes / 32).clamp(1 << 20, 1 << 30));
        // At least one segment must be closed.
        let (topic, _) = self.filled(&[&segments], bytes.max(2 << 20)).await?;
        self.settle(idle).await?;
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
        topics.push(topic);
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

    /// A new topic with about this many bytes, which are on disk. Each key has two records. Also returns
    /// their number.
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

/// Reads the `records` of a topic again and again, while `may_read` is true. Ends when its sender is dropped,
/// and returns the number of bytes.
async fn read(
    client: &Client,
    topic: &str,
    records: u64,
    mut may_read: watch::Receiver<bool>,
) -> Result<u64, CliError> {
    let client = client.fresh().await.map_err(CliError::failed)?;
    let mut reader = client.reader(ReaderConfig::default()).await.map_err(CliError::failed)?;
    let (mut bytes, mut is_at_end) = (0, true);
    while may_read.wait_for(|may_read| *may_read).await.is_ok() && may_read.has_changed().is_ok() {
        if is_at_end {
            reader.assign(topic, PARTITION, Start::Earliest).await.map_err(CliError::failed)?;
        }
        let chunk = tokio::time::timeout(STALL, reader.next())
            .await
            .map_err(|_| CliError::failed(format_args!("no data for {} s", STALL.as_secs())))?
            .map_err(CliError::failed)?;
        bytes += chunk.data.len() as u64;
        is_at_end = chunk.next_offset.get().unsigned_abs() >= records;
    }
    Ok(bytes)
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
