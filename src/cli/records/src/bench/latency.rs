//! `bench latency`: measures the time from sending a record to its acknowledgement, and to a waiting reader.

use super::report::{CpuMeter, Report, Samples};
use super::{BenchTopic, Until};
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::LatencyBench;
use thalweg_cli_common::error::CliError;
use thalweg_client::{Acks, Client, RawProduceStream, ReaderConfig, Start};
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::{Offset, PartitionId};
use tokio::sync::mpsc;

/// Default number of requests per second with one request in flight.
const DEFAULT_RATE: f64 = 1000.0;
/// The partition that is written to.
const PARTITION: PartitionId = PartitionId(0);
/// Maximum of `--in-flight`.
const MAX_IN_FLIGHT: usize = 4096;
/// Time limit until a new topic has a leader.
const OPENS_WITHIN: Duration = Duration::from_secs(10);
/// Time between two attempts.
const OPEN_AGAIN: Duration = Duration::from_millis(50);
/// Maximum time between the last acknowledgement and the last record at the reader.
const READER_GRACE: Duration = Duration::from_secs(5);

/// Runs the benchmark on a new topic, or on the topic of `--topic`.
pub async fn run(client: &Client, args: &LatencyBench) -> Result<Report, CliError> {
    if args.acks == Acks::None {
        return Err(CliError::usage("--acks 0 has no acknowledgement to measure: use 1 or all"));
    }
    if args.in_flight == 0 || args.in_flight > MAX_IN_FLIGHT {
        return Err(CliError::usage(format_args!("--in-flight must be between 1 and {MAX_IN_FLIGHT}")));
    }
    let topic = BenchTopic::open(client, &args.common).await?;
    let report = measure(client, args, &topic.name).await;
    topic.close().await?;
    report
}

/// Runs the benchmark on partition 0 of a topic, with one record per batch.
pub async fn measure(client: &Client, args: &LatencyBench, topic: &str) -> Result<Report, CliError> {
    let load = Load::open(client, args, topic).await?;
    let admin = client.admin();
    let meter = CpuMeter::start(&admin).await?;
    let (load, run) = load.run().await?;
    let usage = meter.stop().await?;
    // Measure the reader in a second run, because waking up a reader for each record slows down the first
    // measurement.
    let end_to_end = if args.in_flight == 1 {
        let reader = Reader::start(client, topic, PARTITION).await?;
        let (_, run) = load.run().await?;
        reader.finish(&run.sent_at).await?.percentiles()
    } else {
        None
    };
    Ok(Report {
        case: "latency",
        records: run.acknowledged,
        bytes: run.acknowledged * args.common.record_size as u64,
        usage,
        latency: run.samples.percentiles(),
        end_to_end,
    })
}

/// Opens a stream and sends a first batch. Retries, because the leader of a new topic may not be ready yet.
async fn open(
    client: &Client,
    topic: &str,
    partition: PartitionId,
    acks: Acks,
    batch: &bytes::Bytes,
) -> Result<RawProduceStream, CliError> {
    let begun = Instant::now();
    loop {
        let tried = async {
            let mut stream = client.produce_stream(topic, partition, acks).await?;
            stream.send(batch.clone()).await?;
            stream.next_ack().await.map(|_| stream)
        };
        match tried.await {
            Err(error) if error.retriable() && begun.elapsed() < OPENS_WITHIN => {
                tokio::time::sleep(OPEN_AGAIN).await;
            }
            tried => return tried.map_err(CliError::failed),
        }
    }
}

/// Sends requests on one stream, with a limited rate and number in flight.
pub struct Load {
    stream: RawProduceStream,
    batch: bytes::Bytes,
    until: Until,
    rate: Option<f64>,
    in_flight: usize,
}

/// Result of one run.
#[derive(Default)]
pub struct Run {
    acknowledged: u64,
    /// The time until each acknowledgement.
    pub samples: Samples,
    /// When the record at each offset was sent. Only filled with one request in flight.
    sent_at: Vec<(Offset, Instant)>,
}

impl Load {
    /// Opens the stream to partition 0 of a topic.
    pub async fn open(client: &Client, args: &LatencyBench, topic: &str) -> Result<Load, CliError> {
        let until = args.common.until()?;
        let value = args.common.value()?;
        let rate = args.rate.or((args.in_flight == 1).then_some(DEFAULT_RATE));
        let batch = {
            let mut builder = BatchBuilder::new(args.compression, value.len() + 1024);
            builder.append(thalweg_cli_common::time::now(), None, Some(&value), &[]);
            builder.finish(ProducerStamp::NONE)
        };
        let fresh = client.fresh().await.map_err(CliError::failed)?;
        let stream = open(&fresh, topic, PARTITION, args.acks, &batch).await?;
        Ok(Load { stream, batch, until, rate, in_flight: args.in_flight })
    }

    /// Runs in a task of its own, so that a response wakes no other code of the command.
    pub async fn run(mut self) -> Result<(Load, Run), CliError> {
        let task = tokio::spawn(async move { self.send_all().await.map(|run| (self, run)) });
        task.await.map_err(CliError::failed)?
    }

    async fn send_all(&mut self) -> Result<Run, CliError> {
        let start = Instant::now();
        let mut pending: VecDeque<Instant> = VecDeque::with_capacity(self.in_flight);
        let (mut run, mut sent) = (Run::default(), 0u64);
        loop {
            let more = match self.until {
                Until::Records(records) => sent < records,
                Until::Elapsed(time) => start.elapsed() < time,
            };
            if more && pending.len() < self.in_flight {
                if let Some(rate) = self.rate {
                    let due = start + Duration::from_secs_f64(sent as f64 / rate);
                    if pending.is_empty() && due > Instant::now() {
                        tokio::time::sleep_until(due.into()).await;
                    }
                }
                pending.push_back(Instant::now());
                self.stream.send(self.batch.clone()).await.map_err(CliError::failed)?;
                sent += 1;
                continue;
            }
            let Some(begun) = pending.pop_front() else { return Ok(run) };
            let ack = self.stream.next_ack().await.map_err(CliError::failed)?;
            run.samples.add(begun.elapsed());
            if self.in_flight == 1 {
                run.sent_at.push((ack.base_offset, begun));
            }
            run.acknowledged += 1;
        }
    }
}

/// A reader that waits at the end of the partition and stores the arrival time of each record.
struct Reader {
    arrivals: mpsc::UnboundedReceiver<(Offset, Instant)>,
    task: tokio::task::JoinHandle<Result<(), CliError>>,
}

impl Reader {
    async fn start(client: &Client, topic: &str, partition: PartitionId) -> Result<Reader, CliError> {
        let fresh = client.fresh().await.map_err(CliError::failed)?;
        let mut reader = fresh.reader(ReaderConfig::default()).await.map_err(CliError::failed)?;
        reader.assign(topic, partition, Start::Latest).await.map_err(CliError::failed)?;
        // Unbounded, but the run is short and each record adds one small entry.
        let (sender, arrivals) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            loop {
                let chunk = reader.next().await.map_err(CliError::failed)?;
                let now = Instant::now();
                let mut offset = chunk.first_wanted;
                while offset < chunk.next_offset {
                    if sender.send((offset, now)).is_err() {
                        return Ok(());
                    }
                    offset = offset.advance(1);
                }
            }
        });
        Ok(Reader { arrivals, task })
    }

    /// Returns the times from sending to arrival.
    async fn finish(mut self, sent_at: &[(Offset, Instant)]) -> Result<Samples, CliError> {
        let mut samples = Samples::default();
        let mut sent = sent_at.iter().peekable();
        while sent.peek().is_some() {
            let arrival = tokio::time::timeout(READER_GRACE, self.arrivals.recv()).await;
            let Ok(Some((offset, at))) = arrival else {
                self.task.abort();
                return Err(CliError::failed("the reader did not receive all acknowledged records"));
            };
            if let Some((_, begun)) = sent.next_if(|(sent, _)| *sent == offset) {
                samples.add(at.saturating_duration_since(*begun));
            }
        }
        self.task.abort();
        Ok(samples)
    }
}
