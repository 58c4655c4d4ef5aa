//! `thalweg-load group tail`: measures the servers' CPU time for live readers that each want one key.

use super::{MEMBERS_OF_A_CONNECTION, connection};
use crate::args::TailBench;
use crate::credential::authenticated;
use crate::detailed_report::DetailedReport;
use futures_util::future::try_join_all;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_records::bench::BenchTopic;
use thalweg_cli_records::bench::report::{CpuMeter, Report};
use thalweg_client::proto::consumer_service_client::ConsumerServiceClient;
use thalweg_client::{Client, ProducerConfig, ProducerRecord, proto};
use tonic::Streaming;

/// The number of records if the command does not say.
const DEFAULT_RECORDS: u64 = 10_000;
/// The records that are written together, and the time between two such writes: 5,000 records per second.
const BURST: (u64, Duration) = (50, Duration::from_millis(10));
/// Maximum time that a reader waits for a message.
const STALL: Duration = Duration::from_secs(30);

/// Runs the benchmark on a new topic.
pub async fn run(global: &Global, client: &Client, args: &TailBench) -> Result<DetailedReport, CliError> {
    if args.common.topic.is_some() || args.common.seconds.is_some() {
        return Err(CliError::usage("this benchmark writes to its own topic; set its size with --records"));
    }
    if args.readers > args.keys {
        return Err(CliError::usage("each reader needs its own key, so --keys must be at least --readers"));
    }
    let topic = BenchTopic::open(client, &args.common).await?;
    let report = measure(global, client, args, &topic).await;
    topic.close().await?;
    report
}

async fn measure(
    global: &Global,
    client: &Client,
    args: &TailBench,
    topic: &BenchTopic,
) -> Result<DetailedReport, CliError> {
    let records = args.common.records.unwrap_or(DEFAULT_RECORDS);
    let (numbers, mut readers) = (Vec::from_iter(0..args.readers), Vec::new());
    for (numbers, endpoint) in numbers.chunks(MEMBERS_OF_A_CONNECTION).zip(global.bootstrap.iter().cycle()) {
        let mut stub = ConsumerServiceClient::new(authenticated(connection(global, endpoint)?, client));
        for &number in numbers {
            let request = proto::TailRequest {
                topic: topic.name.clone(),
                filter: format!("key={}", key(number)),
                report_position: true,
                ..Default::default()
            };
            let mut stream = stub.tail(request).await.map_err(CliError::failed)?.into_inner();
            // After the message with its position, the reader misses no record.
            next(&mut stream).await?;
            let expected = records.saturating_sub(number).div_ceil(args.keys);
            readers.push(read(stream, key(number), expected));
        }
    }

    let admin = client.admin();
    let meter = CpuMeter::start(&admin).await?;
    // The streams stay open until the measurement ends.
    let (_streams, ()) = tokio::try_join!(try_join_all(readers), write(client, args, topic, records))?;
    let usage = meter.stop().await?;
    let bytes = records * args.common.record_size as u64;
    let report = Report { case: "tail", records, bytes, usage, latency: None, end_to_end: None };
    Ok(DetailedReport { report, details: vec![("server_cpu_percent", 100.0 * usage.server / usage.seconds)] })
}

fn key(number: u64) -> String {
    format!("key-{number}")
}

/// Writes the records at a steady rate. The keys take turns.
async fn write(client: &Client, args: &TailBench, topic: &BenchTopic, records: u64) -> Result<(), CliError> {
    let producer = client.producer(ProducerConfig::default()).await.map_err(CliError::failed)?;
    let (burst, pause) = BURST;
    let (value, mut ticks) = (vec![0; args.common.record_size], tokio::time::interval(pause));
    for first in (0..records).step_by(burst as usize) {
        ticks.tick().await;
        let mut deliveries = Vec::new();
        for number in first..records.min(first + burst) {
            let key = key(number % args.keys);
            let record = ProducerRecord::new(&topic.name).key(key.as_bytes()).value(&value);
            deliveries.push(producer.send(record).await.map_err(CliError::failed)?);
        }
        for delivery in deliveries {
            delivery.await.map_err(CliError::failed)?;
        }
    }
    Ok(())
}

/// Waits for so many records, and returns the stream. Fails if a record has another key, or comes twice.
async fn read(
    mut stream: Streaming<proto::TailResponse>,
    key: String,
    expected: u64,
) -> Result<Streaming<proto::TailResponse>, CliError> {
    let (mut received, mut last_offset) = (0, -1);
    while received < expected {
        for record in next(&mut stream).await?.records {
            if record.key.as_deref() != Some(key.as_bytes()) || record.offset <= last_offset {
                let offset = record.offset;
                return Err(CliError::failed(format_args!(
                    "the reader of {key} must not get offset {offset}"
                )));
            }
            (received, last_offset) = (received + 1, record.offset);
        }
    }
    Ok(stream)
}

async fn next(stream: &mut Streaming<proto::TailResponse>) -> Result<proto::TailResponse, CliError> {
    let message = tokio::time::timeout(STALL, stream.message()).await;
    let message = message.map_err(|_| CliError::failed("no data for 30 s"))?.map_err(CliError::failed)?;
    message.ok_or_else(|| CliError::failed("the server ended the stream"))
}
