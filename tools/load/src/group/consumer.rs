//! `thalweg-load group consumer`: measures one consumer of the SDK, and compares it with `thalweg bench fetch`.

use super::{default_fetch, delete_groups, group_name};
use crate::args::ConsumerBench;
use crate::detailed_report::DetailedReport;
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::Until;
use thalweg_cli_common::error::CliError;
use thalweg_cli_records::bench::report::{CpuMeter, Report, Samples};
use thalweg_cli_records::bench::{BenchTopic, fetch};
use thalweg_client::{Client, Consumer, ConsumerConfig, OffsetReset, Start};
use thalweg_types::batch::BatchIter;

/// Maximum time without data.
const STALL: Duration = Duration::from_secs(30);

/// Runs the benchmark on a new topic, or on the topic of `--topic`.
pub async fn run(client: &Client, args: &ConsumerBench) -> Result<DetailedReport, CliError> {
    let topic = BenchTopic::open(client, &args.common).await?;
    let report = measure(client, args, &topic).await;
    topic.close().await?;
    report
}

async fn measure(
    client: &Client,
    args: &ConsumerBench,
    topic: &BenchTopic,
) -> Result<DetailedReport, CliError> {
    let bare = default_fetch(&args.common);
    let available = fetch::fill_if_empty(client, &bare, topic).await?;
    // Run this twice: the first run loads the pages into the page cache.
    fetch::measure(client, &bare, topic).await?;
    let bare = fetch::measure(client, &bare, topic).await?;

    let group = group_name(client, "consumer").await?;
    let mut config = ConsumerConfig::new(&group);
    config.offset_reset = OffsetReset::Earliest;
    let fresh = client.fresh().await.map_err(CliError::failed)?;
    let mut consumer = fresh.consumer(config).map_err(CliError::failed)?;
    consumer.subscribe([&topic.name]).map_err(CliError::failed)?;
    let opened = Instant::now();
    // The first chunk arrives after the member has joined and read its start offsets.
    let first = next(&mut consumer).await?;
    let joined = opened.elapsed();
    let until = args.common.until()?;
    let admin = client.admin();
    let meter = CpuMeter::start(&admin).await?;
    let (begun, mut samples) = (Instant::now(), Samples::default());
    let (mut records, mut bytes, mut round) = (0u64, 0u64, first.0);
    loop {
        let finished = match until {
            Until::Records(wanted) => records >= wanted,
            Until::Elapsed(time) => begun.elapsed() >= time,
        };
        if finished {
            break;
        }
        if round >= available {
            // All records were read: start again at the first one.
            round = 0;
            for at in consumer.assignment() {
                consumer.seek(&at, Start::Earliest).await.map_err(CliError::failed)?;
            }
        }
        let asked = Instant::now();
        let (count, size) = next(&mut consumer).await?;
        samples.add(asked.elapsed());
        (records, bytes, round) = (records + count, bytes + size, round + count);
    }
    let usage = meter.stop().await?;
    consumer.close().await.map_err(CliError::failed)?;
    delete_groups(&admin, &[group]).await?;
    let report =
        Report { case: "consumer", records, bytes, usage, latency: samples.percentiles(), end_to_end: None };
    let details = vec![
        ("first_chunk_after_seconds", joined.as_secs_f64()),
        ("bare_fetch_mb_per_second", bare.mb_per_second()),
        ("ratio_to_fetch", report.mb_per_second() / bare.mb_per_second()),
    ];
    Ok(DetailedReport { report, details })
}

/// Reads the next chunk. Returns its number of records and bytes.
async fn next(consumer: &mut Consumer) -> Result<(u64, u64), CliError> {
    let chunk = tokio::time::timeout(STALL, consumer.next_chunk()).await;
    let chunk = chunk.map_err(|_| CliError::failed(format_args!("no data for {} s", STALL.as_secs())))?;
    let chunk = chunk.map_err(CliError::failed)?;
    let (mut records, mut bytes) = (0, 0);
    for batch in BatchIter::new(&chunk.data) {
        let batch = batch.map_err(CliError::failed)?;
        records += u64::from(batch.header.record_count.unsigned_abs());
        bytes += batch.bytes.len() as u64;
    }
    Ok((records, bytes))
}
