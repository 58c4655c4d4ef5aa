//! `thalweg-load group queue`: measures the SDK's workers, and compares them with a consumer of a group.

use super::{default_fetch, delete_groups, unique_name};
use crate::args::ConsumerBench;
use crate::detailed_report::DetailedReport;
use futures_util::future::try_join_all;
use futures_util::stream::{self, BoxStream, StreamExt};
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::Common;
use thalweg_cli_common::error::CliError;
use thalweg_cli_records::bench::report::{CpuMeter, Report, Samples, Usage};
use thalweg_cli_records::bench::{BenchTopic, fetch, require_temporary};
use thalweg_client::{
    Client, Consumer, ConsumerConfig, JobError, OffsetReset, ProducerConfig, ProducerRecord, WorkerConfig,
};
use thalweg_types::access::{Operation, Resource};
use tokio::sync::mpsc;

/// The records of a new topic if the command does not say.
const DEFAULT_RECORDS: u64 = 400_000;
/// The concurrency of the worker whose throughput is measured: the default limit on the locks of a partition.
const CONCURRENCY: usize = 2_000;
/// The number of workers with slow jobs, and the duration of each job.
const SLOW_WORKERS: (u64, Duration) = (200, Duration::from_millis(100));

/// Runs the benchmark on a new topic.
pub async fn run(client: &Client, args: &ConsumerBench) -> Result<DetailedReport, CliError> {
    if args.common.topic.is_some() || args.common.seconds.is_some() {
        return Err(CliError::usage("this benchmark writes to its own topic; set its size with --records"));
    }
    let common = Common { records: args.common.records.or(Some(DEFAULT_RECORDS)), ..args.common.clone() };
    let groups = ["consumer", "queue", "retries", "slow"].map(unique_name);
    for group in &groups {
        require_temporary(client, Operation::Read, Resource::group(group)).await?;
    }
    let topic = BenchTopic::open(client, &common).await?;
    let report = measure(client, &common, &topic, &groups).await;
    topic.close().await?;
    let deleted = delete_groups(&client.admin(), &groups).await;
    report.and_then(|report| deleted.map(|()| report))
}

async fn measure(
    client: &Client,
    common: &Common,
    topic: &BenchTopic,
    [group, queue, retries, slow]: &[String; 4],
) -> Result<DetailedReport, CliError> {
    let records = fetch::fill_if_empty(client, &default_fetch(common), topic).await?;
    let worker = |queue: &String| WorkerConfig::new(queue, [&topic.name]);
    let mut config = ConsumerConfig::new(group);
    config.offset_reset = OffsetReset::Earliest;
    let mut consumer = client.consumer(config).map_err(CliError::failed)?;
    consumer.subscribe([&topic.name]).map_err(CliError::failed)?;
    let of_group = consume(&mut consumer, records).await?;
    let usage = work(client, worker(queue), records, Ok(())).await?;

    // A quarter of the records wait for a retry, while the others are accepted.
    let (paused, others) = (records / 4, records - records / 4);
    work(client, worker(retries), paused, Err(JobError::retry_after(Duration::from_secs(3_600)))).await?;
    let beside_retries = others as f64 / work(client, worker(retries), others, Ok(())).await?.seconds;
    let busy = busy_share(client, worker(slow), records).await?;

    let samples = (records / 200).clamp(1, 2_000);
    let read = consumer.records().map(|record| record.map(drop).map_err(CliError::failed)).boxed();
    let to_group = latency(client, common, topic, samples, read).await?;
    consumer.close().await.map_err(CliError::failed)?;
    // The worker has to get the records of that case too.
    work(client, worker(queue), samples, Ok(())).await?;
    let (arrivals, mut arrived) = mpsc::unbounded_channel();
    let idle = client.worker(worker(queue).concurrency(8).max_jobs(samples));
    let working = async {
        idle.run(|_| ready(arrivals.send(()).map_err(JobError::from))).await.map_err(CliError::failed)
    };
    let next = stream::poll_fn(move |context| arrived.poll_recv(context)).map(Ok).boxed();
    let ((), to_worker) = tokio::try_join!(working, latency(client, common, topic, samples, next))?;

    let bytes = records * common.record_size as u64;
    let details = vec![
        ("consumer_records_per_second", of_group),
        ("records_per_second_beside_retries", beside_retries),
        ("slow_workers_busy_percent", 100.0 * busy),
        ("consumer_end_to_end_p99_us", to_group.percentiles().map_or(f64::NAN, |all| all.p99)),
    ];
    let report =
        Report { case: "queue", records, bytes, usage, latency: None, end_to_end: to_worker.percentiles() };
    Ok(DetailedReport { report, details })
}

/// Takes each record from a consumer, as a worker gets them. Returns the records per second, without the join.
async fn consume(consumer: &mut Consumer, records: u64) -> Result<f64, CliError> {
    consumer.next().await.map_err(CliError::failed)?;
    let begun = Instant::now();
    for _ in 1..records {
        consumer.next().await.map_err(CliError::failed)?;
    }
    Ok(records as f64 / begun.elapsed().as_secs_f64())
}

/// Settles so many records with one outcome.
async fn work(
    client: &Client,
    config: WorkerConfig,
    records: u64,
    outcome: Result<(), JobError>,
) -> Result<Usage, CliError> {
    let (admin, worker) = (client.admin(), client.worker(config.concurrency(CONCURRENCY).max_jobs(records)));
    let meter = CpuMeter::start(&admin).await?;
    worker.run(|_| ready(outcome.clone())).await.map_err(CliError::failed)?;
    meter.stop().await
}

/// The share of their time in which workers with one slow job at a time have a job, between their first and last one.
async fn busy_share(client: &Client, config: WorkerConfig, records: u64) -> Result<f64, CliError> {
    let (workers, job) = SLOW_WORKERS;
    let (workers, jobs) = (workers.min(records), (records / workers).clamp(1, 50));
    let (begun, idle_micros) = (Instant::now(), AtomicU64::new(0));
    let one = || async {
        let ended_at = Arc::new(AtomicU64::new(0));
        let handler = |_| {
            let (ended_at, micros) = (Arc::clone(&ended_at), move || begun.elapsed().as_micros() as u64);
            let last = ended_at.load(Relaxed);
            idle_micros.fetch_add(if last == 0 { 0 } else { micros() - last }, Relaxed);
            async move {
                tokio::time::sleep(job).await;
                ended_at.store(micros(), Relaxed);
                Ok(())
            }
        };
        client.fresh().await?.worker(config.clone().max_jobs(jobs)).run(handler).await
    };
    try_join_all(Vec::from_iter((0..workers).map(|_| one()))).await.map_err(CliError::failed)?;
    let busy = (workers * jobs) as f64 * job.as_secs_f64();
    Ok(busy / (busy + idle_micros.load(Relaxed) as f64 / 1e6))
}

/// Writes single records, each after a short pause, and measures the time until it arrives.
async fn latency(
    client: &Client,
    common: &Common,
    topic: &BenchTopic,
    count: u64,
    mut arrivals: BoxStream<'_, Result<(), CliError>>,
) -> Result<Samples, CliError> {
    let producer = client.producer(ProducerConfig::default()).await.map_err(CliError::failed)?;
    let (value, mut samples) = (vec![0; common.record_size], Samples::default());
    for _ in 0..count {
        tokio::time::sleep(Duration::from_millis(3)).await;
        let begun = Instant::now();
        let written =
            producer.send(ProducerRecord::new(&topic.name).value(&value)).await.map_err(CliError::failed)?;
        arrivals.next().await.ok_or_else(|| CliError::failed("the reader has ended"))??;
        samples.add(begun.elapsed());
        written.await.map_err(CliError::failed)?;
    }
    Ok(samples)
}
