//! `thalweg-load transactions`: transactions, each compared with the same work without them.

use super::Suite;
use super::cases::Cases;
use crate::args::TransactionsBench;
use serde_json::json;
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::{Common, FetchBench};
use thalweg_cli_args::records::IsolationArg;
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::print_json;
use thalweg_cli_records::bench::report::{CpuMeter, Report, Samples};
use thalweg_cli_records::bench::{BenchTopic, fetch};
use thalweg_client::{
    Acks, Client, Producer, ProducerConfig, ProducerRecord, SendError, Transaction, TransactionError,
    TransactionalProducer, TransactionalProducerConfig,
};
use thalweg_types::compression::Compression;
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;

/// Buffer size of the producers, in bytes: enough for five batches in flight.
const BUFFER_MEMORY: usize = 4 << 20;
/// Time between two commits of the throughput measurement.
const COMMIT_EVERY: Duration = Duration::from_millis(100);
/// The two sides of a comparison take turns of this many seconds, because the speed of a machine changes.
const TURN_SECONDS: f64 = 1.0;
/// The same for reading, which has no writes in flight at the end of a turn.
const READ_TURN_SECONDS: f64 = 0.25;
/// Number of records between two checks of the time.
const CLOCK_EVERY: u64 = 256;
/// Number of producers that share their connections.
const PRODUCERS_OF_A_CONNECTION: usize = 32;
/// Time limit until a new topic has a leader.
const OPENS_WITHIN: Duration = Duration::from_secs(10);

/// The two sides of a comparison.
#[derive(Default)]
struct Sides {
    plain: Side,
    transactional: Side,
}

/// The sum of all rounds of one side.
#[derive(Default)]
struct Side {
    records: u64,
    seconds: f64,
    commits: Samples,
}

impl Side {
    fn rate(&self) -> f64 {
        self.records as f64 / self.seconds.max(f64::MIN_POSITIVE)
    }
}

/// Runs all measurements against the brokers of `--bootstrap`. The brokers should have no other load.
pub async fn run(global: &Global, args: &TransactionsBench) -> Result<(), CliError> {
    let mut suite = Suite {
        global,
        client: connect(global).await?,
        seconds: args.seconds,
        replication_factor: args.replication_factor,
        partitions: args.partitions,
        idle_partitions: 0,
        before_each: None,
        results: Vec::new(),
    };
    suite.throughput(args.rounds, args.commit_in_background).await?;
    suite.one_by_one(args.rounds).await?;
    suite.many_producers(args.producers).await?;
    suite.isolation(args.rounds).await?;
    match global.output {
        OutputFormat::Text => Ok(()),
        OutputFormat::Json => print_json(&json!({"cases": suite.results})),
    }
}

impl Suite<'_> {
    /// The topic and the records of the standard case for producers.
    fn common(&self, is_cached: bool) -> Common {
        let cases = Cases::standard();
        self.scaled(&if is_cached { cases.produce_cached } else { cases.produce_synced }.arguments.common)
    }

    /// One producer sends as fast as it can, and commits every 100 ms. With `in_background`, it goes on
    /// sending during a commit.
    async fn throughput(&mut self, rounds: u32, in_background: bool) -> Result<(), CliError> {
        let mut transactional = start(&self.client, "throughput").await?;
        let common = self.common(self.has_cached_state().await?);
        let topic = self.ready_topic(&common).await?;
        let value = common.value()?;
        let record = ProducerRecord::new(&topic.name).value(&value);
        let producer = self.client.producer(config()).await.map_err(|error| refused(error, None))?;
        let admin = self.client.admin();
        let meter = CpuMeter::start(&admin).await?;
        let (mut sides, (time, turns)) = (Sides::default(), turns(self.seconds, rounds, TURN_SECONDS));
        for is_plain in turns {
            if is_plain {
                let begun = Instant::now();
                sides.plain.records += send_for(Sender::Producer(&producer), record, time).await?;
                producer.flush().await.map_err(CliError::failed)?;
                sides.plain.seconds += begun.elapsed().as_secs_f64();
                continue;
            }
            let begun = Instant::now();
            while begun.elapsed() < time {
                let mut transaction = transactional.begin().await.map_err(CliError::failed)?;
                loop {
                    sides.transactional.records +=
                        send_for(Sender::Transaction(&transaction), record, COMMIT_EVERY).await?;
                    // A turn ends only when all of its transactions are committed.
                    if !in_background || begun.elapsed() >= time {
                        break;
                    }
                    transaction.commit_and_begin().await.map_err(CliError::failed)?;
                }
                let sent = Instant::now();
                commit(&mut transaction).await?;
                sides.transactional.commits.add(sent.elapsed());
            }
            sides.transactional.seconds += begun.elapsed().as_secs_f64();
        }
        let usage = meter.stop().await?;
        if let Some(error) = producer.first_failure() {
            return Err(CliError::failed(error));
        }
        producer.close().await.map_err(CliError::failed)?;
        transactional.close().await.map_err(CliError::failed)?;
        topic.close().await?;
        let Sides { plain, transactional } = sides;
        let (plain_rate, rate) = (plain.rate(), transactional.rate());
        let records = plain.records + transactional.records;
        let report = Report {
            case: "transactions",
            records,
            bytes: records * value.len() as u64,
            usage,
            latency: None,
            end_to_end: None,
        };
        let details = vec![
            ("plain_records_per_second", plain_rate),
            ("transactional_records_per_second", rate),
            ("commit_p50_us", transactional.commits.percentiles().map_or(0.0, |commits| commits.p50)),
        ];
        self.show("produce 1 KiB, a commit every 100 ms, alternating with none", report, details)?;
        self.ratio("the same without transactions", rate / plain_rate, 0.95)
    }

    /// One producer writes one record after the other, each in its own transaction.
    async fn one_by_one(&mut self, rounds: u32) -> Result<(), CliError> {
        let mut transactional = start(&self.client, "latency").await?;
        let common = self.common(self.has_cached_state().await?);
        let topic = self.ready_topic(&common).await?;
        let value = common.value()?;
        let record = ProducerRecord::new(&topic.name).value(&value);
        let producer = self.client.producer(config()).await.map_err(|error| refused(error, None))?;
        let admin = self.client.admin();
        let meter = CpuMeter::start(&admin).await?;
        let (mut plain, mut samples, mut records) = (Samples::default(), Samples::default(), 0);
        let (time, turns) = turns(self.seconds, rounds, TURN_SECONDS);
        for is_plain in turns {
            let turn = Instant::now();
            while turn.elapsed() < time {
                let begun = Instant::now();
                if is_plain {
                    write_one(&producer, record).await?;
                    plain.add(begun.elapsed());
                } else {
                    commit_one(&mut transactional, record).await?;
                    samples.add(begun.elapsed());
                    records += 1;
                }
            }
        }
        let usage = meter.stop().await?;
        producer.close().await.map_err(CliError::failed)?;
        transactional.close().await.map_err(CliError::failed)?;
        topic.close().await?;
        let plain = plain.percentiles().map_or(0.0, |latency| latency.p50);
        let latency = samples.percentiles();
        let p50 = latency.map_or(0.0, |latency| latency.p50);
        let (case, bytes) = ("transactions", records * value.len() as u64);
        let details = vec![("plain_write_p50_us", plain)];
        let report = Report { case, records, bytes, usage, latency, end_to_end: None };
        self.show("transactions of one record, one after the other", report, details)?;
        self.at_most("p50 to that of a plain acks=all write", p50 / plain, 4.0)
    }

    /// Whether the coordinators' records are acknowledged before they are on disk. The records of a
    /// comparison are written in the same way.
    async fn has_cached_state(&self) -> Result<bool, CliError> {
        let configs = self.client.admin().describe_configs(TRANSACTIONS_TOPIC).await;
        let configs = configs.map_err(CliError::failed)?;
        Ok(configs.iter().any(|entry| entry.name == "write.caching" && entry.value == "true"))
    }

    /// Many producers write one record in each transaction.
    async fn many_producers(&mut self, producers: u32) -> Result<(), CliError> {
        let common = self.common(self.has_cached_state().await?);
        let topic = self.ready_topic(&common).await?;
        let value = common.value()?;
        let mut started = Vec::new();
        let mut client = self.client.clone();
        for index in 0..producers as usize {
            if index.is_multiple_of(PRODUCERS_OF_A_CONNECTION) {
                client = self.client.fresh().await.map_err(CliError::failed)?;
            }
            started.push(start(&client, &index.to_string()).await?);
        }
        let admin = self.client.admin();
        let meter = CpuMeter::start(&admin).await?;
        let time = Duration::from_secs_f64(self.seconds);
        let tasks: Vec<_> = started
            .into_iter()
            .map(|mut producer| {
                let (topic, value) = (topic.name.clone(), value.clone());
                tokio::spawn(async move {
                    let (begun, mut samples) = (Instant::now(), Samples::default());
                    let mut records = 0;
                    while begun.elapsed() < time {
                        let asked = Instant::now();
                        commit_one(&mut producer, ProducerRecord::new(&topic).value(&value)).await?;
                        samples.add(asked.elapsed());
                        records += 1;
                    }
                    Ok::<_, CliError>((producer, samples, records))
                })
            })
            .collect();
        let (mut samples, mut records, mut open) = (Samples::default(), 0, Vec::new());
        for task in tasks {
            let done =
                task.await.map_err(|error| CliError::failed(format_args!("a producer panicked: {error}")))?;
            let (producer, own, count) = done?;
            samples.merge(own);
            records += count;
            open.push(producer);
        }
        let usage = meter.stop().await?;
        for producer in open {
            producer.close().await.map_err(CliError::failed)?;
        }
        topic.close().await?;
        let report = Report {
            case: "transactions",
            records,
            bytes: records * value.len() as u64,
            usage,
            latency: samples.percentiles(),
            end_to_end: None,
        };
        let details = vec![
            ("producers", f64::from(producers)),
            ("transactions_per_second", records as f64 / usage.seconds),
        ];
        self.show("transactions of one record, many producers", report, details)
    }

    /// Reads the same committed transactions with and without isolation.
    async fn isolation(&mut self, rounds: u32) -> Result<(), CliError> {
        let mut common = self.common(true);
        let (time, turns) = turns(self.seconds, rounds, READ_TURN_SECONDS);
        common.seconds = Some(time.as_secs_f64());
        let topic = self.ready_topic(&common).await?;
        let available = self.fill(&common, &topic).await?;
        let mut args = FetchBench {
            common,
            acks: Acks::All,
            rate: None,
            compression: Compression::None,
            decode: false,
            skip_crc: false,
            isolation: IsolationArg::ReadUncommitted,
        };
        // The first run loads the pages into the page cache.
        fetch::read(&self.client, &args, &topic, available).await?;
        let mut sides = Sides::default();
        let mut last = None;
        for is_plain in turns {
            args.isolation =
                if is_plain { IsolationArg::ReadUncommitted } else { IsolationArg::ReadCommitted };
            let report = fetch::read(&self.client, &args, &topic, available).await?;
            let side = if is_plain { &mut sides.plain } else { &mut sides.transactional };
            side.records += report.records;
            side.seconds += report.usage.seconds;
            if !is_plain {
                last = Some(report);
            }
        }
        topic.close().await?;
        let Some(report) = last else { return Ok(()) };
        let (plain, committed) = (sides.plain.rate(), sides.transactional.rate());
        let details = vec![
            ("read_uncommitted_records_per_second", plain),
            ("read_committed_records_per_second", committed),
        ];
        self.show("fetch committed transactions, alternating with read_uncommitted", report, details)?;
        self.ratio("read_uncommitted", committed / plain, 0.97)
    }

    /// Writes committed transactions for one measurement. Returns the number of records.
    async fn fill(&self, common: &Common, topic: &BenchTopic) -> Result<u64, CliError> {
        let value = common.value()?;
        let record = ProducerRecord::new(&topic.name).value(&value);
        let mut producer = start(&self.client, "fill").await?;
        let (begun, mut records) = (Instant::now(), 0);
        while begun.elapsed().as_secs_f64() < self.seconds {
            let mut transaction = producer.begin().await.map_err(CliError::failed)?;
            records += send_for(Sender::Transaction(&transaction), record, COMMIT_EVERY).await?;
            transaction.commit().await.map_err(CliError::failed)?;
        }
        producer.close().await.map_err(CliError::failed)?;
        Ok(records)
    }

    /// Creates a topic, and waits until it accepts records.
    async fn ready_topic(&self, common: &Common) -> Result<BenchTopic, CliError> {
        let topic = BenchTopic::open(&self.client, common).await?;
        let config =
            ProducerConfig { delivery_timeout: OPENS_WITHIN, request_timeout: OPENS_WITHIN / 2, ..config() };
        let producer = self.client.producer(config).await.map_err(|error| refused(error, None))?;
        for partition in 0..topic.partitions {
            let record =
                ProducerRecord::new(&topic.name).partition(thalweg_types::PartitionId(partition as i32));
            write_one(&producer, record).await?;
        }
        producer.close().await.map_err(CliError::failed)?;
        Ok(topic)
    }
}

/// Divides `rounds` measurements of `seconds` for each side into turns of at most `most` seconds. Returns the
/// time of a turn, and for each turn whether it is the side without transactions. The order within each pair
/// alternates, so that a machine that becomes slower favours neither.
fn turns(seconds: f64, rounds: u32, most: f64) -> (Duration, impl Iterator<Item = bool>) {
    let parts = (seconds / most).ceil().max(1.0);
    let pairs = 0..u64::from(rounds).saturating_mul(parts as u64);
    (Duration::from_secs_f64(seconds / parts), pairs.flat_map(|pair| [pair % 2 == 0, pair % 2 == 1]))
}

/// Takes the records of a measurement.
enum Sender<'a, 't> {
    Producer(&'a Producer),
    Transaction(&'a Transaction<'t>),
}

/// Sends a record again and again for this time. Returns how often.
async fn send_for(to: Sender<'_, '_>, record: ProducerRecord<'_>, time: Duration) -> Result<u64, CliError> {
    let (begun, mut sent) = (Instant::now(), 0);
    while begun.elapsed() < time {
        for _ in 0..CLOCK_EVERY {
            let tried = match &to {
                Sender::Producer(producer) => producer.try_send(record).map_err(TransactionError::from),
                Sender::Transaction(transaction) => transaction.try_send(record),
            };
            match tried {
                Ok(_) => {}
                Err(TransactionError::Send(
                    SendError::BufferFull { .. } | SendError::MetadataNotReady { .. },
                )) => {
                    let sent = match &to {
                        Sender::Producer(producer) => {
                            producer.send(record).await.map_err(TransactionError::from)
                        }
                        Sender::Transaction(transaction) => transaction.send(record).await,
                    };
                    drop(sent.map_err(CliError::failed)?);
                }
                Err(error) => return Err(CliError::failed(error)),
            }
            sent += 1;
        }
    }
    Ok(sent)
}

/// Commits a transaction.
async fn commit(transaction: &mut Transaction<'_>) -> Result<(), CliError> {
    transaction.commit().await.map_err(CliError::failed)
}

/// Writes one record without a transaction, and waits for its acknowledgement.
async fn write_one(producer: &Producer, record: ProducerRecord<'_>) -> Result<(), CliError> {
    let delivery = producer.send(record).await.map_err(CliError::failed)?;
    delivery.await.map(drop).map_err(CliError::failed)
}

/// Writes one record in a transaction.
async fn commit_one(
    producer: &mut TransactionalProducer,
    record: ProducerRecord<'_>,
) -> Result<(), CliError> {
    let mut transaction = producer.begin().await.map_err(CliError::failed)?;
    drop(transaction.send(record).await.map_err(CliError::failed)?);
    transaction.commit().await.map_err(CliError::failed)
}

fn config() -> ProducerConfig {
    ProducerConfig { buffer_memory: BUFFER_MEMORY, ..ProducerConfig::default() }
}

/// Starts a producer whose transactional id nobody else has.
async fn start(client: &Client, name: &str) -> Result<TransactionalProducer, CliError> {
    let since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let id = format!("bench-{name}-{}-{}", std::process::id(), since_epoch.as_micros());
    let config = TransactionalProducerConfig::new(id).producer(config());
    client.transactional_producer(config).await.map_err(CliError::failed)
}
