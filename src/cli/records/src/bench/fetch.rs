//! `bench fetch`: measures read throughput.

use super::report::{CpuMeter, Report, Samples};
use super::{BenchTopic, Until, produce};
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::{FetchBench, ProduceBench};
use thalweg_cli_common::error::CliError;
use thalweg_client::{Client, PartitionReader, ReaderConfig, Start};
use thalweg_types::PartitionId;
use thalweg_types::batch::BatchIter;

/// Number of bytes to write to an empty topic, if `--records` is not set.
const FILL_BYTES: u64 = 2 << 30;
/// Maximum time without data.
pub const STALL: Duration = Duration::from_secs(30);
/// Time between two checks whether the written records can be read.
const CHECK_AGAIN: Duration = Duration::from_millis(10);

/// Runs the benchmark on a new topic, or on the topic of `--topic`.
pub async fn run(client: &Client, args: &FetchBench) -> Result<Report, CliError> {
    let topic = BenchTopic::open(client, &args.common).await?;
    let report = measure(client, args, &topic).await;
    topic.close().await?;
    report
}

/// Runs the benchmark on a topic. An empty topic is filled first.
pub async fn measure(client: &Client, args: &FetchBench, topic: &BenchTopic) -> Result<Report, CliError> {
    let available = fill_if_empty(client, args, topic).await?;
    read(client, args, topic, available).await
}

/// Reads the `available` records of a topic again and again.
pub async fn read(
    client: &Client,
    args: &FetchBench,
    topic: &BenchTopic,
    available: u64,
) -> Result<Report, CliError> {
    let until = args.common.until()?;
    let isolation = args.isolation.into();
    let config = ReaderConfig { check_crcs: !args.skip_crc, isolation, ..ReaderConfig::default() };
    let mut reader = client.reader(config).await.map_err(CliError::failed)?;
    let admin = client.admin();
    let meter = CpuMeter::start(&admin).await?;
    let start = Instant::now();
    let (mut records, mut bytes, mut round) = (0u64, 0u64, 0u64);
    let (mut scratch, mut samples) = (Vec::new(), Samples::default());
    rewind(&mut reader, topic).await?;
    loop {
        let finished = match until {
            Until::Records(wanted) => records >= wanted,
            Until::Elapsed(time) => start.elapsed() >= time,
        };
        if finished {
            break;
        }
        if round >= available {
            // All records were read: start again at the first one.
            round = 0;
            rewind(&mut reader, topic).await?;
        }
        if let Some(rate) = args.rate {
            let due = start + Duration::from_secs_f64(records as f64 / rate);
            tokio::time::sleep_until(due.into()).await;
        }
        let asked = Instant::now();
        let chunk = tokio::time::timeout(STALL, reader.next())
            .await
            .map_err(|_| CliError::failed(format_args!("no data for {} s", STALL.as_secs())))?
            .map_err(CliError::failed)?;
        samples.add(asked.elapsed());
        let mut count = 0u64;
        if args.decode {
            let mut walk = chunk.records(&mut scratch);
            while let Some(record) = walk.next_record() {
                let record = record.map_err(CliError::failed)?;
                bytes += (record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len)) as u64;
                count += 1;
            }
        } else {
            for batch in BatchIter::new(&chunk.data) {
                let batch = batch.map_err(CliError::failed)?;
                count += u64::from(batch.header.record_count.unsigned_abs());
                bytes += batch.bytes.len() as u64;
            }
        }
        records += count;
        round += count;
    }
    let usage = meter.stop().await?;
    Ok(Report { case: "fetch", records, bytes, usage, latency: samples.percentiles(), end_to_end: None })
}

async fn rewind(reader: &mut PartitionReader, topic: &BenchTopic) -> Result<(), CliError> {
    for partition in 0..topic.partitions {
        let partition = PartitionId(partition as i32);
        reader.assign(&topic.name, partition, Start::Earliest).await.map_err(CliError::failed)?;
    }
    Ok(())
}

async fn records_in(client: &Client, topic: &BenchTopic) -> Result<u64, CliError> {
    let first = sum_of_offsets(client, topic, Start::Earliest).await?;
    Ok(sum_of_offsets(client, topic, Start::Latest).await?.saturating_sub(first))
}

/// Adds up the offsets of all partitions at this position.
async fn sum_of_offsets(client: &Client, topic: &BenchTopic, at: Start) -> Result<u64, CliError> {
    let admin = client.admin();
    let mut sum = 0;
    for partition in 0..topic.partitions {
        let offset = admin.offset_of(&topic.name, PartitionId(partition as i32), at).await;
        sum += offset.map_err(CliError::failed)?.get().max(0) as u64;
    }
    Ok(sum)
}

/// Returns the number of records in a topic. An empty topic is filled first.
pub async fn fill_if_empty(client: &Client, args: &FetchBench, topic: &BenchTopic) -> Result<u64, CliError> {
    let available = records_in(client, topic).await?;
    if available > 0 {
        return Ok(available);
    }
    fill(client, args, topic).await?;
    records_in(client, topic).await
}

/// Writes records, and waits until they can be read. Without acks=all, that is later than their
/// acknowledgement.
async fn fill(client: &Client, args: &FetchBench, topic: &BenchTopic) -> Result<(), CliError> {
    let mut common = args.common.clone();
    common.seconds = None;
    common.records = Some(args.common.records.unwrap_or(FILL_BYTES / common.record_size.max(1) as u64));
    let fill = ProduceBench {
        common,
        acks: args.acks,
        compression: args.compression,
        rate: None,
        batch_size: 262_144,
        linger_ms: 0,
        in_flight: 5,
        buffer_memory: 32 << 20,
        producers: 1,
    };
    let before = sum_of_offsets(client, topic, Start::Latest).await?;
    let written = produce::measure(client, &fill, &topic.name).await?.records;
    let begun = Instant::now();
    while sum_of_offsets(client, topic, Start::Latest).await? < before + written {
        if begun.elapsed() > STALL {
            let seconds = STALL.as_secs();
            return Err(CliError::failed(format_args!(
                "not all written records can be read after {seconds} s"
            )));
        }
        tokio::time::sleep(CHECK_AGAIN).await;
    }
    Ok(())
}
